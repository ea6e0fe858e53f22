//! A producer that writes in transactions and ends them in every way there is: commit, abort, too late, not at all.
//!
//! One that transforms reads the first topic as a member of a group, writes a record for each it is given, and commits its
//! offsets in the same transaction. What it read counts once the transaction has committed, and is read again if not.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{
    Delivery, GroupMetadata, Producer, ProducerConfig, ProducerRecord, SendId, TransactionEvent,
    TransactionPhase,
};
use klar_inspect::{Acks, Compression, PartitionBy, ProducerSettings};
use rand::Rng as _;
use rand::rngs::SmallRng;

use super::clients::{Books, links_config};
use super::dice::between;
use super::history::{Ended, Place, Sent};
use super::payload;
use super::process::Process;
use super::schedule::{Schedule, TransactorPlan};
use super::transforming::{self, Taken};
use super::writer::{COUNT_BITS, refused};

/// Bytes of a value: from, to.
const VALUE_BYTES: (u64, u64) = (8, 200);
/// Milliseconds before a producer that takes nothing any more is begun anew.
const AGAIN_MS: i64 = 100;
/// Milliseconds a late producer waits beyond its transaction's timeout, at most.
const LATE_MS: u64 = 2_000;

/// A producer at work, with the member of a group that feeds it if it transforms.
pub(super) struct Transactor {
    pub process: Process,
    plan: TransactorPlan,
    number: u32,
    dice: SmallRng,
    written: u64,
    until: Time,
    places: Vec<(Place, String, PartitionIndex)>,
    stage: Stage,
    /// The transaction under way, as the history knows it.
    open: Option<usize>,
    /// Records under way: their index in the history, and where they go.
    pending: BTreeMap<SendId, (usize, Place)>,
    /// What the transaction under way has read, and as whom.
    taken: Vec<Taken>,
    reads_as: Option<GroupMetadata>,
    /// Its member lost partitions during the transaction. Unlike Kafka's consumer, it rejoins and fetches offsets without a
    /// poll, so it may hold positions from before the transaction's commit.
    lost_positions: bool,
    /// When another process takes its place.
    again: Option<Time>,
    /// What no record of the lab looks like.
    pub damage: Vec<String>,
    /// What it was given of transactions that cannot have committed.
    pub early: Vec<String>,
}

/// What it does now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// It waits for its producer id, or for how a transaction ended.
    Waiting,
    /// It begins a transaction then, or as soon as there is something to do.
    Resting(Time),
    Writing {
        until: Time,
        end: End,
    },
    Done,
}

/// How a transaction is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Commit,
    Abort,
    Crash,
}

impl Transactor {
    pub fn new(schedule: &Schedule, plan: &TransactorPlan, number: u32, until: Time) -> Transactor {
        let name = format!("transactor-{number}");
        let links = links_config(schedule.brokers, &name, plan.request_timeout_ms);
        let settings = ProducerSettings {
            compression: Compression::None,
            acks: Acks::All,
            idempotence: true,
            partition: PartitionBy::Automatic,
        };
        let mut dice = super::dice::stream(schedule.seed, 1_000 + u64::from(number));
        let mut config = ProducerConfig::new(links, &settings)
            .expect("transactions need what these settings say");
        config.linger_ms = 5;
        config.delivery_timeout_ms = plan.delivery_timeout_ms;
        config.seed = dice.random();
        let id = format!("transactional-{}", plan.id);
        let producer = Producer::transactional(config, &id, plan.timeout_ms);
        let member = plan
            .transforms
            .map(|group| transforming::member(schedule, plan, group, number));
        Transactor {
            process: Process {
                producer: producer.expect("the lab's settings do not contradict each other"),
                member,
            },
            plan: plan.clone(),
            number,
            dice,
            written: 0,
            until,
            places: Vec::new(),
            stage: Stage::Waiting,
            open: None,
            pending: BTreeMap::new(),
            taken: Vec::new(),
            reads_as: None,
            lost_positions: false,
            again: None,
            damage: Vec::new(),
            early: Vec::new(),
        }
    }

    /// Writes to this partition, too.
    pub fn add_place(&mut self, place: Place, topic: &str, partition: PartitionIndex) {
        self.places.push((place, topic.to_owned(), partition));
    }

    /// Writes to a topic's partitions no more.
    pub fn drop_topic(&mut self, topic: &str) {
        self.places.retain(|(_, name, _)| name != topic);
    }

    /// When it wants to do something by itself. One that has nothing to read is woken by its member.
    pub fn due(&self) -> Option<Time> {
        let stage = match self.stage {
            Stage::Resting(at) if !self.transforms() => {
                if self.places.is_empty() {
                    Some(at.max(self.until))
                } else {
                    Some(at)
                }
            }
            Stage::Writing { until, .. } => Some(until),
            _ => None,
        };
        stage.into_iter().chain(self.again).min()
    }

    /// Whether its process has ended, and another one is to take its place.
    pub fn is_over(&self, now: Time) -> bool {
        self.again.is_some_and(|at| at <= now)
    }

    /// Whether no transaction is open and none will be, unless there is more to transform.
    pub fn is_settled(&self) -> bool {
        let rests = if self.transforms() {
            matches!(self.stage, Stage::Resting(_))
        } else {
            self.stage == Stage::Done
        };
        rests && self.again.is_none()
    }

    /// What it transforms, and how far it has read: its group, and positions by partition.
    pub fn has_read(&self) -> Option<(u32, Vec<(PartitionIndex, Offset)>)> {
        let (group, member) = (self.plan.transforms?, self.process.member.as_ref()?);
        let owned = member.assignment().into_iter();
        let read = owned.map(|view| (view.partition, view.position.unwrap_or(Offset::NONE)));
        Some((group, read.collect()))
    }

    /// How it stands, for whoever wants to know why a run does not end.
    pub fn describe(&self) -> String {
        let (name, stage) = (self.number, self.stage);
        let producer = &self.process.producer;
        let (phase, trouble) = (producer.transaction_phase(), producer.coordinator_trouble());
        let read = self.has_read();
        format!("transactor {name} is {stage:?} and {phase:?}: {trouble}; it has read {read:?}")
    }

    fn transforms(&self) -> bool {
        self.plan.transforms.is_some()
    }

    pub fn work(&mut self, books: &mut Books<'_>) -> bool {
        let mut any = false;
        while let Some(delivery) = self.process.producer.poll_delivery() {
            any = true;
            self.take(delivery, books);
        }
        while let Some(event) = self.process.producer.poll_transaction() {
            any = true;
            self.take_event(event, books);
        }
        if let Some(member) = &mut self.process.member {
            let reported = transforming::watch(member, books);
            any |= reported.anything;
            self.lost_positions |= reported.lost_partitions && !self.taken.is_empty();
            if reported.over {
                self.end_process(books.now.plus_ms(AGAIN_MS));
            }
        }
        any | match self.stage {
            _ if self.again.is_some() => false,
            Stage::Resting(at) if at <= books.now => self.begin(books),
            Stage::Writing { until, end } if until <= books.now => {
                self.end(end, books);
                true
            }
            _ => false,
        }
    }

    /// Its process is gone from then on.
    fn end_process(&mut self, at: Time) {
        self.stage = Stage::Waiting;
        self.again.get_or_insert(at);
    }

    /// Begins a transaction, if there is something to write.
    fn begin(&mut self, books: &mut Books<'_>) -> bool {
        let last = books.now >= self.until;
        if !self.transforms() && last {
            self.stage = Stage::Done;
            return true;
        }
        let ready = self.process.producer.transaction_phase() == Some(TransactionPhase::Ready);
        if self.places.is_empty() || !ready {
            return false;
        }
        let mut inputs = Vec::new();
        if let Some(member) = &mut self.process.member {
            let read = transforming::read(member, books);
            self.taken = read.taken;
            self.damage.extend(read.damage);
            self.early.extend(read.early);
            if self.taken.is_empty() {
                return false;
            }
            if read.values.is_empty() {
                // Nothing to write, so nothing to commit: whoever reads it again finds the same.
                transforming::go_on(member, &std::mem::take(&mut self.taken));
                return true;
            }
            (inputs, self.reads_as) = (read.values, Some(member.metadata()));
        }
        if self.process.producer.begin().is_err() {
            return false;
        }
        let open_until = books.now.plus_ms(self.plan.timeout_ms.into());
        let (who, era) = ((self.plan.id, self.number), books.history.era);
        self.open = Some(books.history.transactions.begin(who, era, open_until));
        match self.plan.transforms {
            Some(group) => {
                for value in inputs {
                    self.write(Some((group, value)), books);
                }
            }
            None => self.write_some(books),
        }
        self.stage = self.plan_end(books.now, last);
        true
    }

    /// When and how the transaction is to end that begins now.
    fn plan_end(&mut self, now: Time, last: bool) -> Stage {
        let open_ms = between(&mut self.dice, self.plan.open_ms);
        let throw = self.dice.random_range(0..100);
        let late_ms = self.dice.random_range(0..LATE_MS);
        let TransactorPlan {
            aborted,
            late,
            crashed,
            ..
        } = self.plan;
        let at = |ms: u64| now.plus_ms(ms.cast_signed());
        let (until, end) = match throw {
            _ if last => (now, End::Commit),
            throw if throw < aborted => (at(open_ms), End::Abort),
            throw if throw < aborted + late => {
                let timeout_ms = u64::from(self.plan.timeout_ms.unsigned_abs());
                (at(timeout_ms + late_ms), End::Commit)
            }
            throw if throw < aborted + late + crashed => (at(open_ms), End::Crash),
            _ => (at(open_ms), End::Commit),
        };
        Stage::Writing { until, end }
    }

    fn write_some(&mut self, books: &mut Books<'_>) {
        for _ in 0..between(&mut self.dice, self.plan.records) {
            self.write(None, books);
        }
    }

    fn write(&mut self, input: Option<(u32, u64)>, books: &mut Books<'_>) {
        let Some(transaction) = self.open.filter(|_| !self.places.is_empty()) else {
            return;
        };
        let at = self.dice.random_range(0..self.places.len());
        let (place, topic, partition) = self.places[at].clone();
        self.written += 1;
        let value = (u64::from(self.number) << COUNT_BITS) | self.written;
        let bytes = between(&mut self.dice, VALUE_BYTES);
        let record = ProducerRecord {
            topic,
            partition: Some(partition),
            value: Some(payload::value(value, usize::try_from(bytes).unwrap_or(0))),
            ..ProducerRecord::default()
        };
        let Ok(id) = self.process.producer.send(books.now, record) else {
            // The transaction has just failed; its event comes next.
            return;
        };
        let history = &mut books.history;
        let index = history.send(Sent {
            writer: self.number,
            place,
            value,
            all: true,
            idempotent: true,
            asked: 0,
            ended: None,
        });
        history.transactions.write(transaction, value, input);
        self.pending.insert(id, (index, place));
    }

    /// Ends the transaction under way as planned.
    fn end(&mut self, end: End, books: &mut Books<'_>) {
        self.stage = Stage::Waiting;
        if end == End::Crash {
            books.tally.count("transactional producer died");
            return self.end_process(books.now);
        }
        if !self.transforms() {
            self.write_some(books);
        }
        let offsets = self.taken.iter().map(Taken::commit);
        let offsets: Vec<_> = offsets.collect();
        let producer = &mut self.process.producer;
        let asked = match (end, &self.reads_as) {
            (End::Abort, _) => producer.abort(),
            (_, Some(member)) => producer
                .send_offsets(books.now, member, offsets)
                .and_then(|()| producer.commit()),
            (_, None) => producer.commit(),
        };
        // One that failed meanwhile says so by its event.
        if let (Ok(()), Some(transaction)) = (asked, self.open) {
            let told = &mut books.history.transactions.all[transaction];
            told.ended = true;
            told.commits = end == End::Commit;
        }
    }

    fn take_event(&mut self, event: TransactionEvent, books: &mut Books<'_>) {
        let counted = match &event {
            TransactionEvent::Ready => "transactional producer ready",
            TransactionEvent::Committed => "transactions committed",
            TransactionEvent::Aborted => "transactions aborted",
            TransactionEvent::Failed(_) => "transactions failed",
            TransactionEvent::Over { .. } => "transactional producer fenced",
        };
        books.tally.count(counted);
        books
            .history
            .transactions
            .started(self.plan.id, self.number);
        match event {
            TransactionEvent::Ready => self.rest(books.now),
            TransactionEvent::Committed => self.concluded(Some(true), books),
            TransactionEvent::Aborted => self.concluded(Some(false), books),
            TransactionEvent::Failed(_) => {
                self.stage = Stage::Waiting;
                if let Some(transaction) = self.open {
                    books.history.transactions.all[transaction].ended = true;
                }
                if self.process.producer.abort().is_err() {
                    self.end_process(books.now.plus_ms(AGAIN_MS));
                }
            }
            TransactionEvent::Over {
                may_be_committed, ..
            } => {
                let committed = (!may_be_committed).then_some(false);
                self.concluded(committed, books);
                self.end_process(books.now.plus_ms(AGAIN_MS));
            }
        }
    }

    /// The transaction under way has its end, and whether it committed may be known.
    fn concluded(&mut self, committed: Option<bool>, books: &mut Books<'_>) {
        if let Some(transaction) = self.open.take() {
            let told = &mut books.history.transactions.all[transaction];
            (told.ended, told.committed) = (true, committed);
        }
        let taken = std::mem::take(&mut self.taken);
        if let Some(member) = &mut self.process.member {
            match committed {
                Some(true) => {
                    books.tally.count("offsets committed in a transaction");
                    transforming::go_on(member, &taken);
                }
                _ => transforming::go_back(member, books.now, &taken),
            }
        }
        self.rest(books.now);
        if self.lost_positions {
            self.end_process(books.now.plus_ms(AGAIN_MS));
        }
    }

    fn rest(&mut self, now: Time) {
        let pause_ms = between(&mut self.dice, self.plan.pause_ms);
        self.stage = Stage::Resting(if self.transforms() || now >= self.until {
            now
        } else {
            now.plus_ms(pause_ms.cast_signed())
        });
    }

    fn take(&mut self, delivery: Delivery, books: &mut Books<'_>) {
        let mut offset = delivery.outcome.as_ref().ok().copied();
        for id in delivery.records {
            let Some((index, place)) = self.pending.remove(&id) else {
                continue;
            };
            let ended = match (&delivery.outcome, offset) {
                (Ok(_), Some(at)) if at >= Offset::ZERO => {
                    offset = Some(at + 1);
                    let value = books.history.sent[index].value;
                    if let Some(transaction) = books.history.transactions.of(value) {
                        books.history.transactions.acked(transaction, place, at);
                    }
                    Ended::Acked(Some(at))
                }
                (Ok(_), _) => Ended::Acked(None),
                (Err(error), _) if refused(error) => Ended::Refused,
                (Err(_), _) => Ended::Unknown,
            };
            books.history.end(index, ended);
        }
    }
}
