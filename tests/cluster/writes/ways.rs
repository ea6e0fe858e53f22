//! The rows: how a write begins, is interrupted and reports, as its user does and sees that.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Stdio;
use std::sync::Arc;
use std::thread::JoinHandle;

use klar::cluster::TopicRecord;
use klar::{Cluster, ClusterError};
use klar_cluster::clients::WritePath;
use klar_model::{ClusterSnapshot, Command, CommandId, WriteCounts, WriteOutcome};
use klar_testing::{ServerProcess, eventually};
use regex::Regex;
use serde_json::Value;

use super::WriteCell;
use crate::program::command;

/// A batch of this size holds one value.
const ONE_VALUE_BATCH_BYTES: usize = 400;
const PADDING_BYTES: usize = 250;

#[derive(Debug, Clone, Copy)]
pub struct WriteWay {
    pub path: WritePath,
    pub layout: RecordLayout,
    pub entry: WriteEntry,
}

#[derive(Debug, Clone, Copy)]
pub enum WriteEntry {
    /// The arguments of klar. Words in capitals are filled in.
    Program(&'static str),
    /// The same, with the records as lines on standard input.
    Piped(&'static str),
    /// `Cluster::produce`.
    Library,
    /// The command that the produce panel makes from its form.
    #[cfg(feature = "window")]
    Window { in_transactions: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordLayout {
    One,
    /// A batch for each record, in one partition.
    Ordered,
    /// A batch for each record, in two partitions.
    Spread,
    /// Records from a template in two partitions, in batches of the producer's own size.
    Many,
}

impl RecordLayout {
    pub fn records(self) -> u64 {
        match self {
            RecordLayout::One => 1,
            RecordLayout::Ordered => 5,
            RecordLayout::Spread => 12,
            RecordLayout::Many => 600,
        }
    }

    pub fn partitions(self) -> i32 {
        match self {
            RecordLayout::One | RecordLayout::Ordered => 1,
            RecordLayout::Spread | RecordLayout::Many => 2,
        }
    }

    /// The request to partition 0 at which a fault begins. Where there must be an earlier one, that succeeds.
    pub fn first_hit(self) -> u64 {
        match self {
            RecordLayout::One | RecordLayout::Many => 1,
            RecordLayout::Ordered | RecordLayout::Spread => 2,
        }
    }

    pub fn topic_configs(self) -> Vec<(String, String)> {
        let limit = (
            "max.message.bytes".into(),
            ONE_VALUE_BATCH_BYTES.to_string(),
        );
        Vec::from_iter((self != RecordLayout::Many).then_some(limit))
    }
}

fn padded(number: impl std::fmt::Display) -> String {
    format!("{number}-{}", "x".repeat(PADDING_BYTES))
}

/// A record's position among those that were given. An example has it in a header, because klar makes up its value.
pub fn record_number(record: &TopicRecord) -> u64 {
    let text = match record.headers.iter().find(|(name, _)| name == b"number") {
        Some((_, number)) => String::from_utf8(number.clone().unwrap()).unwrap(),
        None => record.value_text(),
    };
    text.split('-').next().unwrap().parse().unwrap()
}

impl WriteWay {
    pub fn command_line(self) -> Option<&'static str> {
        match self.entry {
            WriteEntry::Program(line) | WriteEntry::Piped(line) => Some(line),
            _ => None,
        }
    }

    fn has_option(self, option: &str) -> bool {
        self.command_line()
            .is_some_and(|line| line.contains(option))
    }

    pub fn is_idempotent(self) -> bool {
        !self.has_option("--no-idempotence") && !self.has_option("--acks 1")
    }

    pub fn is_transactional(self) -> bool {
        match self.entry {
            #[cfg(feature = "window")]
            WriteEntry::Window { in_transactions } => in_transactions,
            _ => self.has_option("--transactional-id"),
        }
    }

    /// The faults hit only this client, so a row fails if it stands under another path than it takes.
    pub fn client_id(self) -> Option<String> {
        let id = match self.path {
            WritePath::SingleRecord => "klar-produce",
            WritePath::Import => "klar-import",
            WritePath::Resend => "klar-resend",
            WritePath::Copy => "klar-copy",
            WritePath::StartFile => "klar-start-file",
            // These producers are numbered as they start.
            WritePath::Transaction | WritePath::Generated | WritePath::Unpaced => return None,
        };
        Some(id.to_owned())
    }

    /// Writes the records to the topic `source`, if this way reads them from there.
    pub fn fill_source(self, cluster: &Cluster) {
        if self.has_option("source") {
            let partitions = self.layout.partitions();
            cluster.create_topic("source", partitions).unwrap();
            for number in 0..self.layout.records() {
                let key = number.to_string();
                cluster.produce("source", key, padded(number)).unwrap();
            }
        }
    }
}

#[derive(Debug)]
pub struct WriteReport {
    pub is_success: bool,
    pub counts: Option<WriteCounts>,
    pub text: String,
}

#[cfg_attr(not(feature = "window"), expect(dead_code))]
pub enum RunningWrite {
    Process(ServerProcess),
    Library(JoinHandle<Result<(), ClusterError>>),
    Send(CommandId),
    Producer(u64),
}

impl WriteCell {
    /// Begins to write, as the advice of an earlier report says. Advice without details means to do the same again.
    pub fn begin(&self, advice: &str) -> RunningWrite {
        match self.way.entry {
            WriteEntry::Program(line) => self.spawn(line, advice, Stdio::null()),
            WriteEntry::Piped(line) => self.spawn(line, advice, Stdio::piped()),
            WriteEntry::Library => {
                let (cluster, topic) = (Arc::clone(&self.cluster), self.topic.clone());
                let produce = move || cluster.produce(&topic, "k", padded(0));
                RunningWrite::Library(std::thread::spawn(produce))
            }
            #[cfg(feature = "window")]
            WriteEntry::Window { in_transactions } => self.send_form(in_transactions),
        }
    }

    fn spawn(&self, line: &str, advice: &str, input: Stdio) -> RunningWrite {
        let records = self.way.layout.records();
        let values = Vec::from_iter((0..records).map(padded));
        let (topic, partitions) = (&self.topic, self.way.layout.partitions());
        let start = format!(
            "[[topic]]\nname = {topic:?}\npartitions = {partitions}\nrecords = {values:?}\n"
        );
        let path = |name: &str| self.dir.path().join(name);
        fs::write(path("start.toml"), start).unwrap();
        fs::write(path("lines.txt"), values.join("\n")).unwrap();

        let line = line
            .replace("TOPIC", topic)
            .replace("COUNT", &records.to_string())
            .replace("VALUE", &values[0])
            .replace("TEMPLATE", &padded("{n}"))
            .replace("LINES", "lines.txt")
            .replace("START", "start.toml");
        let advised = |pattern| Some(Regex::new(pattern).unwrap().captures(advice)?[1].to_owned());
        let options =
            advised(r"(--skip \d+|(--(offsets|already-sent) [\d:,-]*\d ?)+)").unwrap_or_default();
        let first_line: usize = advised(r"from line (\d+) on").map_or(1, |n| n.parse().unwrap());

        let mut klar = command();
        klar.args(line.split(' ').chain(options.split_whitespace()));
        klar.args(["--json", "--data-dir"])
            .arg(&self.cluster.facts.dir);
        klar.current_dir(self.dir.path()).stdin(input);
        klar.stdout(File::create(path("stdout")).unwrap());
        klar.stderr(File::create(path("stderr")).unwrap());
        let mut process = ServerProcess::new(klar.spawn().unwrap());

        if let Some(mut input) = process.child.stdin.take() {
            let lines = values[first_line - 1..].join("\n") + "\n";
            input.write_all(lines.as_bytes()).unwrap();
        }
        RunningWrite::Process(process)
    }

    /// *Send* for one record, and *Send many* for more.
    #[cfg(feature = "window")]
    fn send_form(&self, in_transactions: bool) -> RunningWrite {
        use klar_app::{BytesField, ProduceForm, ProduceMode, ValueField};

        let mut form = ProduceForm {
            topic: self.topic.clone(),
            value: ValueField::from_text(&padded(0)),
            ..ProduceForm::default()
        };
        if self.way.layout == RecordLayout::One {
            return RunningWrite::Send(
                self.cluster
                    .link
                    .send(Command::write_raw(form.record().unwrap()))
                    .unwrap(),
            );
        }

        form.mode = ProduceMode::AtRate;
        form.key = BytesField::from_text("{n}");
        form.value = ValueField::from_text(&padded("{n}"));
        (form.rate, form.count) = (String::new(), self.way.layout.records().to_string());
        form.transactions.enabled = in_transactions;
        let started = self
            .cluster
            .run(Command::write_raw(form.stream().unwrap()))
            .unwrap();
        RunningWrite::Producer(started.producer.unwrap())
    }

    fn printed(&self, stream: &str) -> String {
        fs::read_to_string(self.dir.path().join(stream)).unwrap()
    }

    /// Waits until the snapshot has something, and returns it.
    fn find<T>(&self, what: &str, find: impl Fn(&ClusterSnapshot) -> Option<T>) -> T {
        let snapshot = self.cluster.wait_until(what, |now| find(now).is_some());
        find(&snapshot.unwrap()).unwrap()
    }
}

impl RunningWrite {
    pub fn assert_running(&mut self, cell: &WriteCell) {
        if let RunningWrite::Process(process) = self {
            let status = process.child.try_wait().unwrap();
            assert_eq!(status, None, "{}", cell.printed("stderr"));
        }
    }

    /// Returns whether the write still waits for its responses, as a producer does after *Stop*.
    pub fn interrupt(&self, cell: &WriteCell) -> bool {
        match self {
            RunningWrite::Process(process) => {
                let mut kill = std::process::Command::new("kill");
                kill.args(["-INT", &process.child.id().to_string()]);
                assert!(kill.status().unwrap().success());
            }
            RunningWrite::Library(_) | RunningWrite::Send(_) => {
                let cancel = cell.find("a record waits", |snapshot| {
                    Some(snapshot.waiting_sends.first()?.cancel_command())
                });
                cell.cluster.run(cancel).unwrap();
            }
            RunningWrite::Producer(id) => {
                cell.cluster.run(Command::StopProducer { id: *id }).unwrap();
            }
        }
        matches!(self, RunningWrite::Producer(_))
    }

    pub fn finish(self, cell: &WriteCell) -> WriteReport {
        let (is_success, counts, text) = match self {
            RunningWrite::Process(mut process) => {
                let status = eventually("klar exits", || process.child.try_wait().unwrap());
                let printed = cell.printed("stdout");
                let last: Value = printed.lines().last().unwrap_or("{}").parse().unwrap();
                let counts = last.get("error").unwrap_or(&last)["writes"].clone();
                let counts = serde_json::from_value(counts).unwrap();
                (
                    status.success(),
                    counts,
                    format!("{last}\n{}", cell.printed("stderr")),
                )
            }
            RunningWrite::Library(thread) => {
                // The library's error is a text.
                let error = thread.join().unwrap().err().map(|error| error.to_string());
                let outcome = match &error {
                    None => WriteOutcome::Written,
                    Some(text) if text.contains("may have been written") => WriteOutcome::Unknown,
                    Some(_) => WriteOutcome::NotWritten,
                };
                let counts = Some(WriteCounts::of(outcome, 1));
                (error.is_none(), counts, error.unwrap_or_default())
            }
            RunningWrite::Send(id) => {
                let outcome = cell.find("the send ends", |now| now.outcome(id).cloned());
                let text = match &outcome.result {
                    Ok(success) => success.sentence.clone(),
                    Err(failure) => failure.sentence(),
                };
                let counts = match &outcome.result {
                    Ok(success) => success.writes.as_deref().copied(),
                    Err(failure) => failure.writes.as_ref().map(|writes| writes.counts),
                };
                (outcome.result.is_ok(), counts, text)
            }
            RunningWrite::Producer(id) => {
                let counts = cell.find("the producer ends", |snapshot| {
                    snapshot.producer(id).filter(|one| !one.running)?.writes
                });
                (counts.is_complete(), Some(counts), counts.sentence(None))
            }
        };

        WriteReport {
            is_success,
            counts,
            text,
        }
    }
}
