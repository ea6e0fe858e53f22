//! One client against one fault, on a topic and in a group of its own.
//!
//! A cell is decided by evidence alone: the rule's hits, the requests that followed them, what the client reported to its
//! application, and what the log or the coordinator holds. Every wait has a deadline.

use std::process::Stdio;
use std::sync::mpsc::channel;
use std::time::Duration;

use klar_testing::holds_within;
use serde_json::Value;

use super::{CellWorkload, ClientRow, FaultColumn};
use crate::broker::ClusterUnderTest;
use crate::driver::{ClientDriver, DriverProcess, forward_lines};
use crate::install;
use crate::records::ProducedRecords;

/// The longest that a step may take on a busy machine. It outlasts a transaction's default timeout of 60 s.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a cell waits for something that need not happen, such as a retry.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// What the application learned about a send or a commit.
#[derive(Debug, Clone, PartialEq)]
enum ClientReport {
    Success,
    Error(String),
    Nothing,
}

/// A send or a commit, as reported and as stored.
#[derive(Debug)]
struct CheckedOperation {
    report: ClientReport,
    /// How often the log holds the record. For a commit, 1 if the coordinator has the offset.
    copies: usize,
}

#[derive(Debug)]
pub struct CellEvidence {
    hits: u64,
    /// Whether a request of the same API followed the hits.
    was_repeated: bool,
    /// The operation that met the fault.
    during: CheckedOperation,
    /// The same producer's next send, after the rule was removed.
    after: Option<CheckedOperation>,
}

/// docs/reference/presets.md explains each of these.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum CellOutcome {
    NotExercised,
    Hung,
    Retried,
    Unnoticed,
    Raised,
    RaisedButStored,
    Duplicated,
    Lost,
}

impl CellEvidence {
    pub fn outcome(&self) -> CellOutcome {
        let is_silent = |operation: &CheckedOperation| operation.report == ClientReport::Nothing;
        match (&self.during.report, self.during.copies) {
            _ if self.hits == 0 => CellOutcome::NotExercised,
            _ if self.operations().any(is_silent) => CellOutcome::Hung,
            (_, 2..) => CellOutcome::Duplicated,
            (ClientReport::Error(_), 0) => CellOutcome::Raised,
            (ClientReport::Error(_), _) => CellOutcome::RaisedButStored,
            (_, 0) => CellOutcome::Lost,
            _ if self.was_repeated => CellOutcome::Retried,
            _ => CellOutcome::Unnoticed,
        }
    }

    pub fn text(&self) -> String {
        let word = match self.outcome() {
            CellOutcome::NotExercised => "not exercised",
            CellOutcome::Hung => "hung",
            CellOutcome::Retried => "retried",
            CellOutcome::Unnoticed => "unnoticed",
            CellOutcome::Raised => "raised",
            CellOutcome::RaisedButStored => "raised but stored",
            CellOutcome::Duplicated => "**duplicated**",
            CellOutcome::Lost => "**lost**",
        };
        match self
            .after
            .as_ref()
            .map(|after| (&after.report, after.copies))
        {
            Some((ClientReport::Error(_), _)) => format!("{word}, next send raised"),
            Some((ClientReport::Success, 0)) => format!("{word}, next send **lost**"),
            _ => word.to_owned(),
        }
    }

    pub fn has_loss(&self) -> bool {
        let mut operations = self.operations();
        operations
            .any(|operation| operation.report == ClientReport::Success && operation.copies == 0)
    }

    pub fn has_duplicate(&self) -> bool {
        self.operations().any(|operation| operation.copies > 1)
    }

    fn operations(&self) -> impl Iterator<Item = &CheckedOperation> {
        [&self.during].into_iter().chain(&self.after)
    }
}

pub struct TableCell<'a> {
    cluster: &'a ClusterUnderTest,
    /// The name of its topic, group, client and transaction.
    name: &'a str,
    row: &'a ClientRow,
    column: &'a FaultColumn,
}

impl<'a> TableCell<'a> {
    pub fn create(
        cluster: &'a ClusterUnderTest,
        name: &'a str,
        row: &'a ClientRow,
        column: &'a FaultColumn,
    ) -> TableCell<'a> {
        cluster.ctl_ok(&["topics", "create", name, "--partitions", "1"]);
        TableCell {
            cluster,
            name,
            row,
            column,
        }
    }

    pub fn run(&self) -> CellEvidence {
        match self.column.workload {
            CellWorkload::Send => self.produce(self.row.mode),
            CellWorkload::IdempotentSend => self.produce("idempotent"),
            CellWorkload::Transaction => self.produce("transactional"),
            CellWorkload::Consume => self.consume(),
        }
    }

    /// Sends one record before the fault, so that the producer is connected and has its id, one during it and one after.
    fn produce(&self, mode: &str) -> CellEvidence {
        let (name, bootstrap) = (self.name, &self.cluster.bootstrap);
        let mut driver = DriverProcess::start(self.row.driver);
        let mut execute = |command: &str| match driver.execute(command) {
            Some(answer) if answer == "ok" => ClientReport::Success,
            Some(answer) => ClientReport::Error(answer),
            None => ClientReport::Nothing,
        };
        // Once this is acknowledged, the new partition has a leader that knows it.
        self.append_marker();
        for command in [
            &format!("open\t{bootstrap}\t{name}\t{mode}"),
            "send\tbefore",
        ] {
            assert_eq!(execute(command), ClientReport::Success, "{name}: {command}");
        }
        // With acks=0, the record could otherwise arrive after the rule.
        let has_arrived = holds_within(STEP_TIMEOUT, || copies(&self.read_log(), "before") > 0);
        assert!(has_arrived, "{name}: the first record is not in the log");

        self.arm();
        let during = execute("send\tduring");
        let (hits, was_repeated) = self.disarm(&during);
        // A transaction that failed must be resolved first, and how is up to the application.
        let can_continue = during == ClientReport::Success || mode != "transactional";
        let after = can_continue.then(|| execute("send\tafter"));

        let log = self.read_whole_log(after == Some(ClientReport::Success));
        let check = |report, value| CheckedOperation {
            report,
            copies: copies(&log, value),
        };
        CellEvidence {
            hits,
            was_repeated,
            during: check(during, "during"),
            after: after.map(|report| check(report, "after")),
        }
    }

    /// Lets a new member of a group read one record and commit its offset.
    fn consume(&self) -> CellEvidence {
        self.append_marker();
        self.arm();
        let mut member = install::member(self.row.driver)
            .args([&self.cluster.bootstrap, self.name, self.name, self.name])
            .args(["range", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (sender, lines) = channel();
        forward_lines(&mut member, move |line| sender.send(line).is_ok());
        let mut report = ClientReport::Nothing;
        holds_within(STEP_TIMEOUT, || {
            let first_report = lines
                .try_iter()
                .find_map(|line| match line.split(' ').next() {
                    Some("done") => Some(ClientReport::Success),
                    Some("not-done" | "error") => Some(ClientReport::Error(line)),
                    _ => None,
                });
            let exit_status = member.try_wait().unwrap();
            // kcat commits in the background and reports only failures.
            let is_silent_success = || self.row.driver == "kcat" && self.is_committed();
            report = first_report
                .or(exit_status.map(|status| ClientReport::Error(status.to_string())))
                .or_else(|| is_silent_success().then_some(ClientReport::Success))
                .unwrap_or(ClientReport::Nothing);
            report != ClientReport::Nothing
        });
        let is_committed = holds_within(GRACE_PERIOD, || self.is_committed());
        let (hits, was_repeated) = self.disarm(&report);
        // Most members commit again after an error, and then the offset is no evidence about the commit that failed.
        let is_stored = is_committed && (report == ClientReport::Success || !was_repeated);
        // Without its stdin a member exits at once, and commits nothing more.
        drop(member.stdin.take());
        holds_within(GRACE_PERIOD, || member.try_wait().unwrap().is_some());
        let _ = member.kill();
        member.wait().unwrap();
        let copies = usize::from(is_stored);
        CellEvidence {
            hits,
            was_repeated,
            during: CheckedOperation { report, copies },
            after: None,
        }
    }

    /// The option of `klar ctl inject` that selects this cell, and its field in a rule.
    fn selector(&self) -> (&'static str, &'static str) {
        match self.column.workload {
            CellWorkload::Send | CellWorkload::IdempotentSend => ("--topic", "topic"),
            CellWorkload::Transaction => ("--transactional-id", "transactional_id"),
            CellWorkload::Consume => ("--group", "group"),
        }
    }

    /// Adds the column's rule, and behind it a harmless one whose hits count the requests that the first lets through.
    fn arm(&self) {
        let counter = format!("--delay 1 --api {}", self.column.api);
        for options in [self.column.options, &counter] {
            let mut arguments = vec!["inject", self.selector().0, self.name];
            arguments.extend(options.split(' '));
            self.cluster.ctl_ok(&arguments);
        }
    }

    /// This cell's two rules, in the order in which they were added.
    fn rules(&self) -> Vec<Value> {
        let printed = self.cluster.ctl_ok(&["injections", "--json"]);
        let rules = printed
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap());
        let is_own = |rule: &Value| rule["rule"]["selector"][self.selector().1] == self.name;
        rules.filter(is_own).collect()
    }

    /// Removes both rules. Returns the fault's hits, and whether a request followed them.
    fn disarm(&self, report: &ClientReport) -> (u64, bool) {
        let hits = |rule: &Value| rule["hits"].as_u64().unwrap();
        let mut rules = Vec::new();
        holds_within(STEP_TIMEOUT, || {
            rules = self.rules();
            rules.len() == 2 && hits(&rules[0]) > 0
        });
        if *report == ClientReport::Success && hits(&rules[1]) == 0 {
            holds_within(GRACE_PERIOD, || {
                rules = self.rules();
                hits(&rules[1]) > 0
            });
        }
        for rule in &rules {
            self.cluster
                .ctl_ok(&["injections", "--remove", &rule["id"].to_string()]);
        }
        (hits(&rules[0]), hits(&rules[1]) > 0)
    }

    /// Writes a record with `acks=all` that is not the client's.
    fn append_marker(&self) {
        let file = ProducedRecords::regular("franz", 1).write_file(self.name);
        ClientDriver::for_client("franz").produce(self.cluster, self.name, "none", true, &file);
    }

    /// The values of the committed records, in hexadecimal.
    fn read_log(&self) -> Vec<String> {
        let records =
            ClientDriver::for_client("franz").read(self.cluster, self.name, "0", "earliest", 0);
        let lines = records.partitions.values().flatten();
        lines
            .map(|line| line.split('\t').nth(4).unwrap().to_owned())
            .collect()
    }

    /// Reads up to a second marker, which becomes visible only after all that precedes it is replicated and decided.
    fn read_whole_log(&self, expects_last_record: bool) -> Vec<String> {
        if expects_last_record {
            // With acks=0, the last record can still be on its way.
            holds_within(GRACE_PERIOD, || copies(&self.read_log(), "after") > 0);
        }
        self.append_marker();
        let mut log = Vec::new();
        let is_complete = holds_within(STEP_TIMEOUT, || {
            log = self.read_log();
            log.iter().filter(|value| **value == log[0]).count() == 2
        });
        assert!(is_complete, "{}: the log ends early: {log:?}", self.name);
        log
    }

    fn is_committed(&self) -> bool {
        let snapshot = self.cluster.snapshot();
        let mut groups = snapshot["groups"].as_array().unwrap().iter();
        groups.any(|group| group["group"] == self.name && group["offsets"][0]["committed"] == 1)
    }
}

fn copies(log: &[String], value: &str) -> usize {
    let value = crate::records::hex(value.as_bytes());
    log.iter().filter(|found| **found == value).count()
}
