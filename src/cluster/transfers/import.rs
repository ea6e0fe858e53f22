//! Writes the records of a file to a topic, with klar's own producer.
//!
//! The records of a partition keep the order they have in the file. With acks from all replicas each is written once
//! (idempotence). The whole file is checked before anything is written. If a broker refuses a record all the same, the
//! outcome says how to continue. In a transaction, either the whole file is committed or nothing.

mod check;
mod whole;

use std::io;
use std::time::{Duration, Instant};

use klar_base::ids::{PartitionIndex, Time};
use klar_client::{CallError, Producer, ProducerConfig, ProducerRecord};
use klar_formats::{FileRecord, Wrong, sample};
use klar_inspect::amounts::{count, counted};
use klar_inspect::{Acks, Command, Done, Failure, ImportPlan, ProducerSettings};
use klar_wire::ErrorCode;
use tokio::sync::mpsc;

pub use self::check::{FileCheck, left_out};
pub use self::whole::InTransaction;
use self::whole::WholeEnd;
use super::limits::{MAX_RECORD_BYTES, RecordRefusal, TopicLimits};
use super::pieces::{End, OpenFile, Piece};
use super::tally::{Refused, Tally};
use super::{Cancelled, Meter, cancelled_failure, name_of};
use crate::link::{Progress, TransferEnd};
use crate::way::{Driver, Way};

/// A batch this large is sent without waiting, bytes.
const BATCH_BYTES: usize = 512 * 1024;
/// Records that wait to be acknowledged take at most this, bytes.
const BUFFER_BYTES: usize = 32 * 1024 * 1024;
/// How long a cancelled import goes on with the records that its producer has.
const SETTLING: Duration = Duration::from_millis(500);
/// Partitions that the outcome names one by one.
const PARTITIONS_NAMED: usize = 8;

/// Imports a file.
pub async fn import(
    way: &Way,
    plan: &ImportPlan,
    transaction: Option<&InTransaction>,
    meter: &mut Meter<'_>,
    mut cancelled: Cancelled,
) -> TransferEnd {
    let opened = async {
        let (plan, of) = detect(plan)?;
        meter.is_at(Progress {
            of,
            ..Progress::default()
        });
        let snapshot = way.picture().await?;
        let limits = TopicLimits::of(&snapshot, &plan.topic);
        let checked = check(&plan, &limits, of, meter).await?;
        let highest = checked.highest_partition;
        if let Some(partitions) = highest.and_then(|highest| limits.partitions_to_create(highest)) {
            create_topic(way, &plan.topic, partitions).await?;
        }
        let pieces = spawn_reader(&plan, &limits)?;
        let driver = way.driver().await?.in_cluster_time();
        let import = Import::new(plan, &limits, transaction, &driver, of)?;
        Ok::<_, Failure>((import, driver, pieces))
    };
    let opened = tokio::select! {
        biased;
        _ = &mut cancelled => {
            let what = format!("the import of {} was cancelled", name_of(&plan.file));
            return cancelled_failure(what, "Nothing was written".into());
        }
        opened = opened => opened,
    };
    match opened {
        Ok((mut import, driver, pieces)) => {
            import.run(driver, pieces, meter, cancelled).await;
            if let Some(Over::Whole(notes)) = &mut import.over {
                notes.extend(retention_note(way, &plan.topic, import.oldest_ms).await);
            }
            match transaction {
                Some(transaction) => import.conclude_whole(transaction),
                None => import.conclude(),
            }
        }
        Err(failure) => TransferEnd::Failed(failure),
    }
}

/// The plan with everything that the beginning of the file shows about how to read it, and the size of the file.
fn detect(plan: &ImportPlan) -> Result<(ImportPlan, u64), Failure> {
    let file = OpenFile::open(&plan.file).map_err(|error| unreadable(plan, &error))?;
    let sample = sample(
        &name_of(&plan.file),
        &file.beginning,
        file.is_whole,
        &plan.reading,
    );
    let reading = sample
        .map_err(|wrong| nothing_written(plan, &wrong.into()))?
        .reading;
    Ok((
        ImportPlan {
            reading,
            ..plan.clone()
        },
        file.bytes,
    ))
}

fn spawn_reader(plan: &ImportPlan, limits: &TopicLimits) -> Result<mpsc::Receiver<Piece>, Failure> {
    let pieces = check::pieces_of(plan, limits)?.spawn();
    pieces.map_err(|error| unreadable(plan, &error))
}

/// Checks the whole file, which is the first half of an import's progress.
async fn check(
    plan: &ImportPlan,
    limits: &TopicLimits,
    of: u64,
    meter: &mut Meter<'_>,
) -> Result<FileCheck, Failure> {
    let (mut pieces, mut check) = (spawn_reader(plan, limits)?, FileCheck::default());
    while !check.is_complete() {
        let piece = pieces.recv().await.ok_or_else(|| reader_gone(plan))?;
        check.take(plan, piece)?;
        meter.is_at(Progress {
            records: 0,
            done: check.read.min(of) / 2,
            of,
        });
    }
    Ok(check)
}

async fn create_topic(way: &Way, name: &str, partitions: i32) -> Result<(), Failure> {
    let create = Command::CreateTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: -1,
        configs: Vec::new(),
    };
    match way.run(create).await {
        // Somebody else was faster. Each record's partition is checked again when it is sent.
        Err(failure)
            if !failure
                .name
                .starts_with(ErrorCode::TopicAlreadyExists.name()) =>
        {
            Err(failure)
        }
        _ => Ok(()),
    }
}

/// An import under way.
struct Import {
    plan: ImportPlan,
    producer: Producer,
    tally: Tally,
    /// Records read and not handed over yet.
    waiting: std::vec::IntoIter<FileRecord>,
    read: u64,
    of: u64,
    wrong: u64,
    first_wrong: Option<Wrong>,
    /// The earliest timestamp that the file gave a record.
    oldest_ms: i64,
    over: Option<Over>,
    /// How its transaction ended, and what it failed with.
    whole: Option<WholeEnd>,
    transaction_error: Option<CallError>,
}

/// Why no more records are taken.
enum Over {
    Whole(Vec<String>),
    Cancelled,
    /// A broker refused some, as the tally knows.
    Refused,
    Failed(Failure),
}

impl Import {
    fn new(
        plan: ImportPlan,
        limits: &TopicLimits,
        transaction: Option<&InTransaction>,
        driver: &Driver,
        of: u64,
    ) -> Result<Import, Failure> {
        let settings = ProducerSettings {
            idempotence: plan.settings.acks == Acks::All,
            ..plan.settings.clone()
        };
        let mut links = driver.links("klar-import");
        // As every producer: writing to a topic that is not there makes it.
        links.create_topics = true;
        let config = ProducerConfig::new(links, &settings).map_err(|error| error.to_failure())?;
        let config = ProducerConfig {
            batch_bytes: limits.batch_bytes(BATCH_BYTES),
            max_request_bytes: MAX_RECORD_BYTES,
            buffer_bytes: BUFFER_BYTES,
            ..config
        };
        let producer = match transaction {
            Some(InTransaction {
                transactional_id,
                timeout_ms,
            }) => Producer::transactional(config, transactional_id, *timeout_ms),
            None => Ok(Producer::new(config)),
        };
        Ok(Import {
            plan,
            producer: producer.map_err(|error| error.to_failure())?,
            tally: Tally::default(),
            waiting: Vec::new().into_iter(),
            read: 0,
            of,
            wrong: 0,
            first_wrong: None,
            oldest_ms: i64::MAX,
            over: None,
            whole: None,
            transaction_error: None,
        })
    }

    async fn run(
        &mut self,
        mut driver: Driver,
        mut pieces: mpsc::Receiver<Piece>,
        meter: &mut Meter<'_>,
        mut cancelled: Cancelled,
    ) {
        let mut until: Option<Instant> = None;
        loop {
            self.take_deliveries();
            if self.takes_records() {
                self.hand_over(driver.now());
            }
            meter.is_at(self.progress());
            let is_read = self.over.is_some() && self.waiting.as_slice().is_empty();
            if is_read {
                self.producer.flush();
            }
            if is_read && self.producer.is_idle() && self.is_settled() {
                return;
            }
            if until.is_some_and(|until| until <= Instant::now()) {
                self.producer.abandon();
                return;
            }
            let wants_more = self.over.is_none() && self.waiting.as_slice().is_empty();
            tokio::select! {
                biased;
                _ = &mut cancelled, if until.is_none() => {
                    until = Some(Instant::now() + SETTLING);
                    // What was handed over is still sent: otherwise partitions would lack records before those that others
                    // have, and whoever goes on would write some twice.
                    if !is_read {
                        self.end(Over::Cancelled);
                    }
                }
                () = driver.next_event(&mut self.producer) => {}
                piece = pieces.recv(), if wants_more => self.take(piece),
            }
            // The connections have their turn, too.
            tokio::task::yield_now().await;
        }
    }

    fn take_deliveries(&mut self) {
        while let Some(delivery) = self.producer.poll_delivery() {
            self.tally.take(&delivery);
            if delivery.outcome.is_err() {
                self.producer.abandon();
                self.end(Over::Refused);
            }
        }
    }

    /// Takes no more records, those that were read included.
    fn end(&mut self, over: Over) {
        self.waiting = Vec::new().into_iter();
        self.over = Some(over);
    }

    fn take(&mut self, piece: Option<Piece>) {
        let Some(piece) = piece else {
            return self.end(Over::Failed(reader_gone(&self.plan)));
        };
        self.waiting = piece.records.into_iter();
        self.read = piece.read;
        self.wrong += piece.wrong;
        self.first_wrong = self.first_wrong.take().or(piece.first_wrong);
        self.over = piece.end.map(|end| match end {
            End::Whole(notes) => Over::Whole(notes),
            End::Wrong(refusal) => Over::Failed(wrong_failure(&self.plan, &refusal)),
            End::Unreadable(error) => Over::Failed(unreadable(&self.plan, &error)),
        });
    }

    /// Hands over what was read, as far as there is room.
    fn hand_over(&mut self, now: Time) {
        let partitions = self.producer.partitions(&self.plan.topic);
        while self.producer.has_room() {
            // A first record makes the topic known. The others wait for that.
            if partitions.is_none() && !self.producer.is_idle() {
                return;
            }
            let Some(record) = self.waiting.next() else {
                return;
            };
            let partition = record.partition;
            let is_missing =
                |p: PartitionIndex| partitions.is_some_and(|count| !(0..count).contains(&p.0));
            if let Some(missing) = partition.filter(|partition| is_missing(*partition)) {
                let failure = no_partition(&self.plan, record.line, missing, partitions);
                return self.end(Over::Failed(failure));
            }
            let line = record.line;
            self.oldest_ms = self.oldest_ms.min(record.dated_ms().unwrap_or(i64::MAX));
            let sent = self.producer.send(
                now,
                ProducerRecord {
                    topic: self.plan.topic.clone(),
                    partition,
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                    timestamp_ms: record.timestamp_ms,
                },
            );
            match sent {
                Ok(_) => self.tally.hand_over(line),
                Err(error) => {
                    let failure = not_taken(&self.plan, line, &error.to_string());
                    return self.end(Over::Failed(failure));
                }
            }
        }
    }

    fn progress(&self) -> Progress {
        Progress {
            records: self.tally.written(),
            done: self.of.max(self.read).midpoint(self.read),
            of: self.of.max(self.read),
        }
    }

    fn conclude(self) -> TransferEnd {
        let before = self.tally.in_order();
        let go_on = self.how_to_go_on(before);
        if let Some(refused) = self.tally.refused() {
            return TransferEnd::Failed(self.refusal(refused, &go_on));
        }
        let written = self.tally.written();
        let open = self.tally.handed_over() - written;
        match self.over {
            Some(Over::Whole(ref notes)) if open == 0 => TransferEnd::Complete(self.done(notes)),
            Some(Over::Failed(mut failure)) => {
                let so_far = match before {
                    0 => "Nothing before it was written".to_owned(),
                    1 => "The record before it was written".to_owned(),
                    many => format!("The {} records before it were written", count(many)),
                };
                failure.what = format!("{}. {so_far}", failure.what);
                failure.what_to_do = match failure.what_to_do.as_str() {
                    "" => format!("To go on there: {go_on}"),
                    remedy => format!("{remedy}. To go on there: {go_on}"),
                };
                TransferEnd::Failed(failure)
            }
            Some(Over::Whole(_) | Over::Cancelled | Over::Refused) | None => {
                let file = name_of(&self.plan.file);
                let records = counted(written, "record");
                let mut what = format!("the import of {file} was cancelled after {records}");
                if !self.producer.is_idle() {
                    what += "; some more were sent and not confirmed yet";
                }
                cancelled_failure(what, format!("To go on: {go_on}"))
            }
        }
    }

    /// What a broker refused, and what became of the rest.
    fn refusal(&self, refused: &Refused, go_on: &str) -> Failure {
        let before = self.tally.in_order();
        let mut so_far = match before {
            0 => "None of the records before it were written".to_owned(),
            1 => "The first record of the file was written".to_owned(),
            many => format!("The first {} records of the file were written", count(many)),
        };
        match self.tally.written() - before {
            0 => {}
            after => so_far += &format!(", and {} after them", count(after)),
        }
        let failure = refused.error.to_failure();
        let (file, line) = (name_of(&self.plan.file), refused.line);
        let what = failure.what.trim_end_matches('.');
        Failure {
            what: format!("{file}, line {line}: {what}. {so_far}"),
            what_to_do: format!("{} To go on: {go_on}", failure.what_to_do),
            ..failure
        }
    }

    fn how_to_go_on(&self, before: u64) -> String {
        let again = match self.plan.skip + before {
            0 => "import the file again".to_owned(),
            skip => format!(
                "import the file without its first {} (--skip {skip})",
                counted(skip, "record")
            ),
        };
        // Other partitions may be further than the first record that is missing.
        match self.tally.written() - before {
            0 => again,
            twice => format!(
                "{again}, which writes {} a second time",
                counted(twice, "record")
            ),
        }
    }

    fn done(&self, notes: &[String]) -> Done {
        let (file, topic) = (name_of(&self.plan.file), &self.plan.topic);
        let by_partition = self.tally.written_by_partition();
        let places = by_partition.iter();
        let places = places
            .map(|(partition, records)| format!("{} in partition {partition}", count(*records)));
        let places: Vec<String> = places.collect();
        let written = counted(self.tally.written(), "record");
        let mut sentence = match places.len() {
            0 => format!("{file} has no records to write."),
            1 => {
                let partition = by_partition
                    .keys()
                    .next()
                    .map_or(0, |partition| partition.0);
                format!("{written} of {file} written to {topic}-{partition}.")
            }
            2..=PARTITIONS_NAMED => {
                format!(
                    "{written} of {file} written to {topic}: {}.",
                    places.join(", ")
                )
            }
            many => format!("{written} of {file} written to {many} partitions of {topic}."),
        };
        if self.plan.settings.acks == Acks::None {
            sentence += " With acks=0 no broker confirmed them.";
        }
        let left_out = left_out(self.wrong, self.first_wrong.as_ref());
        for note in left_out.iter().chain(notes) {
            sentence += &format!(" {note}");
        }
        Done {
            sentence,
            ..Done::default()
        }
    }
}

/// Retention goes by the records' timestamps, so it may soon delete what was written just now.
async fn retention_note(way: &Way, topic: &str, oldest_ms: i64) -> Option<String> {
    let picture = way.picture().await.ok()?;
    let topic = picture.topic(topic)?;
    let config = |name: &str| {
        let found = topic.configs.iter().find(|config| config.name == name);
        found.map(|config| config.value.as_str())
    };
    let retention_ms: i64 = config("retention.ms")?.parse().ok()?;
    let deletes = retention_ms >= 0 && config("cleanup.policy")?.contains("delete");
    let goes_by_file = config("message.timestamp.type")? == "CreateTime";
    let is_old = oldest_ms < picture.time.as_ms().saturating_sub(retention_ms);
    (deletes && goes_by_file && is_old).then(|| {
        let keep = "To keep them, set retention.ms of the topic to -1.";
        format!("Retention will delete records with timestamps this old within minutes. {keep}")
    })
}

fn unreadable(plan: &ImportPlan, error: &io::Error) -> Failure {
    Failure {
        name: "NOT_IMPORTED".into(),
        what: format!("{}: {error}", plan.file.display()),
        what_to_do: "Check the file's name and whether it may be read".into(),
    }
}

fn reader_gone(plan: &ImportPlan) -> Failure {
    unreadable(plan, &io::Error::other("the thread that reads it is gone"))
}

fn wrong_failure(plan: &ImportPlan, refusal: &RecordRefusal) -> Failure {
    let wrong = &refusal.wrong;
    let about = Wrong {
        remedy: String::new(),
        ..wrong.clone()
    };
    Failure {
        name: refusal.name.to_string(),
        what: format!("{}, {about}", name_of(&plan.file)),
        what_to_do: capitalized(&wrong.remedy),
    }
}

/// The failure of a file that was refused before anything of it was written.
fn nothing_written(plan: &ImportPlan, refusal: &RecordRefusal) -> Failure {
    let failure = wrong_failure(plan, refusal);
    let skip = "import without what is wrong (--skip-wrong)";
    let what_to_do = match (refusal.wrong.line, failure.what_to_do.as_str()) {
        (line, _) if line == 0 || plan.skip_wrong => failure.what_to_do,
        (_, "") => capitalized(skip),
        (_, remedy) => format!("{remedy}, or {skip}"),
    };
    Failure {
        what: format!(
            "{}. Nothing was written",
            failure.what.trim_end_matches('.')
        ),
        what_to_do,
        ..failure
    }
}

fn no_partition(
    plan: &ImportPlan,
    line: u64,
    missing: PartitionIndex,
    partitions: Option<i32>,
) -> Failure {
    let (topic, count) = (&plan.topic, partitions.unwrap_or(0));
    let why = format!("{topic} has no partition {missing}, only {count}");
    Failure {
        what_to_do: "Add partitions to the topic, or do not take them from the file".into(),
        ..not_taken(plan, line, &why)
    }
}

fn not_taken(plan: &ImportPlan, line: u64, why: &str) -> Failure {
    Failure {
        name: "NOT_SENT".into(),
        what: format!("{}, line {line}: {why}", name_of(&plan.file)),
        what_to_do: String::new(),
    }
}

fn capitalized(text: &str) -> String {
    let mut characters = text.chars();
    match characters.next() {
        Some(first) => first.to_uppercase().chain(characters).collect(),
        None => String::new(),
    }
}
