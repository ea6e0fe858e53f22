//! What a producer does with transactions: the next record begins one, and a timer or a command ends it.
//!
//! A transaction that fails is aborted at once, as a loop around Kafka's own producer does, and the next record begins
//! another one. A command that ends a transaction gets its outcome.

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{Delivery, Producer, TransactionEvent, TransactionPhase};
use klar_inspect::amounts::counted;
use klar_inspect::{
    CommandId, Done, EndTransaction, Failure, TransactionalPlan, TransactionalSnapshot,
};

use crate::concluded::Concluded;

/// How long somebody waits for the end of a transaction, milliseconds (`max.block.ms`).
const PATIENCE_MS: i64 = 60_000;
/// A coordinator looks so often for transactions that are open for too long, milliseconds. After that the producer asks
/// what became of its own.
const COORDINATOR_LOOKS_MS: i64 = 15_000;
/// An abort waits so long for records on their way, milliseconds: what is aborted is to be seen in the log.
const ABORT_WAITS_MS: i64 = 1_000;

/// The transactions of one producer.
pub struct Transacting {
    id: String,
    timeout_ms: i32,
    ends_after_ms: Option<u32>,
    aborts_one_in: u32,
    began: Option<Time>,
    /// Its end is under way.
    ending: bool,
    /// It is aborted once its records are delivered, by then at the latest.
    abort_by: Option<Time>,
    written: Written,
    /// Transactions that ended by themselves.
    ended: u64,
    committed: u64,
    aborted: u64,
    asked: Option<Asked>,
    /// What was asked of the producer may let it do more at once.
    again: Option<Time>,
    trouble: Option<Failure>,
    pub concluded: Vec<Concluded>,
}

/// What the newest transaction has in its partitions.
#[derive(Default)]
struct Written {
    records: u64,
    last: Option<(String, PartitionIndex, Offset)>,
}

/// Somebody waits for what becomes of the transaction.
struct Asked {
    id: CommandId,
    /// `None`: it stays open.
    how: Option<EndTransaction>,
    since: Time,
}

impl Transacting {
    pub fn new(plan: &TransactionalPlan) -> Transacting {
        Transacting {
            id: plan.transactional_id.clone(),
            timeout_ms: plan.timeout_ms,
            ends_after_ms: plan.ends_after_ms,
            aborts_one_in: plan.aborts_one_in,
            began: None,
            ending: false,
            abort_by: None,
            written: Written::default(),
            ended: 0,
            committed: 0,
            aborted: 0,
            asked: None,
            again: None,
            trouble: None,
            concluded: Vec::new(),
        }
    }

    /// One transaction alone, for whose end a command waits.
    pub fn once(
        now: Time,
        id: CommandId,
        how: Option<EndTransaction>,
        plan: &TransactionalPlan,
    ) -> Transacting {
        let since = now;
        Transacting {
            asked: Some(Asked { id, how, since }),
            ..Transacting::new(plan)
        }
    }

    pub fn picture(&self) -> TransactionalSnapshot {
        TransactionalSnapshot {
            id: self.id.clone(),
            began: self.began,
            committed: self.committed,
            aborted: self.aborted,
            timeout_ms: self.timeout_ms,
            ends_after_ms: self.ends_after_ms,
            aborts_one_in: self.aborts_one_in,
        }
    }

    /// Whether a record may be handed over now. The first one begins a transaction.
    pub fn takes_record(&mut self, now: Time, machine: &mut Producer) -> bool {
        if machine.begin().is_ok() {
            self.began = Some(now);
            self.ending = false;
            self.written = Written::default();
        }
        self.abort_by.is_none() && is_open(machine)
    }

    pub fn delivered(&mut self, delivery: &Delivery) {
        let (Ok(first), Some(partition)) = (&delivery.outcome, delivery.partition) else {
            return;
        };
        let records = delivery.records.len() as u64;
        self.written.records += records;
        let last = *first + (i64::try_from(records).unwrap_or(1) - 1);
        self.written.last = Some((delivery.topic.clone(), partition, last));
    }

    /// Takes in what became of the transaction and ends it when its time has come; true when a picture would differ.
    pub fn step(&mut self, now: Time, machine: &mut Producer, number: u64) -> bool {
        self.again = None;
        let mut changed = false;
        while let Some(event) = machine.poll_transaction() {
            changed = true;
            self.take(now, machine, number, event);
        }
        let is_over = |by: &mut Time| *by <= now || machine.is_idle();
        if self.abort_by.take_if(is_over).is_some() {
            self.verb(now, machine.abort().is_ok());
        }
        if self.due().is_some_and(|due| due <= now) {
            match self.ends_after_ms {
                Some(_) => self.end_by_itself(now, machine),
                // Its coordinator has aborted it; asking for the same tells the producer.
                None => self.verb(now, machine.abort().is_ok()),
            }
        }
        if let Some(asked) = &self.asked
            && asked.since.plus_ms(PATIENCE_MS) <= now
        {
            let trouble = match machine.coordinator_trouble() {
                "" => "the brokers did not answer".to_owned(),
                trouble => format!("the coordinator's last answer is {trouble}"),
            };
            self.conclude(Err(Failure {
                name: "TIMED_OUT".into(),
                what: format!(
                    "producer {number} waited {} s for the end of its transaction: {trouble}",
                    PATIENCE_MS / 1_000
                ),
                what_to_do: "It goes on asking. See whether the brokers run.".into(),
            }));
        }
        changed
    }

    fn take(&mut self, now: Time, machine: &mut Producer, number: u64, event: TransactionEvent) {
        match event {
            TransactionEvent::Ready => {}
            TransactionEvent::Committed => {
                self.committed += 1;
                self.began = None;
                self.conclude(Ok(self.done(number, "committed", "")));
            }
            TransactionEvent::Aborted => {
                self.aborted += 1;
                self.began = None;
                let asked = self.asked.as_ref().and_then(|asked| asked.how);
                match self.trouble.take() {
                    Some(trouble) if asked != Some(EndTransaction::Abort) => {
                        self.conclude(Err(trouble));
                    }
                    _ => {
                        let seen = " Only consumers with read_uncommitted see what it wrote.";
                        self.conclude(Ok(self.done(number, "aborted", seen)));
                    }
                }
            }
            TransactionEvent::Failed(error) => {
                let failure = error.to_failure();
                self.trouble = Some(Failure {
                    what: format!("the transaction was aborted: {}", failure.what),
                    ..failure
                });
                self.verb(now, machine.abort().is_ok());
            }
            TransactionEvent::Over {
                error,
                may_be_committed,
            } => {
                let mut failure = error.to_failure();
                if may_be_committed {
                    failure.what +=
                        " Nobody said whether the transaction was committed before that";
                }
                self.began = None;
                self.trouble = Some(failure.clone());
                self.conclude(Err(failure));
            }
        }
    }

    /// What went wrong last, for as long as the transaction that it hit is not aborted.
    pub fn trouble(&self) -> Option<&Failure> {
        self.trouble.as_ref()
    }

    /// When [`step`](Self::step) has something to do.
    pub fn next_wakeup(&self) -> Option<Time> {
        let asked = self.asked.as_ref();
        let patience = asked.map(|asked| asked.since.plus_ms(PATIENCE_MS));
        let all = [self.again, self.abort_by, self.due(), patience];
        all.into_iter().flatten().min()
    }

    /// When the open transaction is over, one way or another.
    fn due(&self) -> Option<Time> {
        let after_ms = match self.ends_after_ms {
            Some(ms) => i64::from(ms),
            None => i64::from(self.timeout_ms) + COORDINATOR_LOOKS_MS,
        };
        let began = self.began.filter(|_| !self.ending);
        began.map(|began| began.plus_ms(after_ms))
    }

    /// Ends the open transaction as the plan has it.
    pub fn end_by_itself(&mut self, now: Time, machine: &mut Producer) {
        if !is_open(machine) || self.abort_by.is_some() {
            return;
        }
        self.ended += 1;
        let one_in = u64::from(self.aborts_one_in);
        if one_in > 0 && self.ended.is_multiple_of(one_in) {
            self.abort_soon(now, machine)
        } else {
            self.verb(now, machine.commit().is_ok())
        }
    }

    fn abort_soon(&mut self, now: Time, machine: &mut Producer) {
        machine.flush();
        self.abort_by = Some(now.plus_ms(ABORT_WAITS_MS));
        self.verb(now, true);
    }

    /// No more records come: a plan that ends its transactions ends this one.
    pub fn all_made(&mut self, now: Time, machine: &mut Producer) {
        if self.ends_after_ms.is_some() {
            self.end_by_itself(now, machine);
        }
    }

    /// The producer is to end: what is open ends as the plan has it. One that nobody ends is aborted, as Kafka's own
    /// producer does when it is closed.
    pub fn close(&mut self, now: Time, machine: &mut Producer) {
        match self.ends_after_ms {
            Some(_) => self.end_by_itself(now, machine),
            None if is_open(machine) => self.abort_soon(now, machine),
            None => {}
        }
    }

    /// Ends the open transaction because a command asks for it, which hears what becomes of it.
    ///
    /// # Errors
    /// There is none, or it is being ended.
    pub fn end(
        &mut self,
        now: Time,
        machine: &mut Producer,
        id: CommandId,
        how: EndTransaction,
    ) -> Result<(), Failure> {
        if self.asked.is_some() || self.abort_by.is_some() {
            return Err(Failure {
                name: "BUSY".into(),
                what: "the transaction is ending already".into(),
                what_to_do: "The next record begins another one.".into(),
            });
        }
        let ended = match how {
            EndTransaction::Commit => machine.commit(),
            _ if is_open(machine) => {
                self.abort_soon(now, machine);
                Ok(())
            }
            _ => machine.abort(),
        };
        ended.map_err(|error| Failure {
            name: "NO_OPEN_TRANSACTION".into(),
            what: error.to_string(),
            what_to_do: "The next record begins one.".into(),
        })?;
        self.verb(now, true);
        self.asked = Some(Asked {
            id,
            how: Some(how),
            since: now,
        });
        Ok(())
    }

    /// All records of the one transaction are written; true if its producer is to crash now.
    pub fn all_written(&mut self, now: Time, machine: &mut Producer, number: u64) -> bool {
        let asked = self.asked.as_ref().filter(|_| self.trouble.is_none());
        let Some(asked) = asked else {
            return false;
        };
        match asked.how {
            Some(EndTransaction::Commit) => self.verb(now, machine.commit().is_ok()),
            Some(EndTransaction::Abort) => self.verb(now, machine.abort().is_ok()),
            Some(EndTransaction::Crash) => {
                let most_s = self.timeout_ms / 1_000;
                let open = format!(
                    " Then it crashed. Its transaction stays open until its coordinator aborts it: {most_s} s \
                     after it began."
                );
                self.conclude(Ok(self.done(number, "wrote", &open)));
                return true;
            }
            None => {
                let most_s = self.timeout_ms / 1_000;
                let open = format!(" The transaction stays open, for {most_s} s at most.");
                self.conclude(Ok(self.done(number, "wrote", &open)));
            }
        }
        false
    }

    /// What there is to say of a producer that is gone with a transaction open.
    pub fn crashed(&self, number: u64) -> Done {
        let mut sentence = format!("Producer {number} crashed.");
        if self.began.is_some() {
            sentence += &format!(
                " Its transaction stays open until its coordinator aborts it: {} s after it began.",
                self.timeout_ms / 1_000
            );
        }
        Done {
            sentence,
            producer: Some(number),
            ..Done::default()
        }
    }

    /// `Producer 3 committed 1 record: orders-0, offset 5.`
    fn done(&self, number: u64, did: &str, more: &str) -> Done {
        let Written { records, last } = &self.written;
        let (what, produced) = match (records, last) {
            (1, Some((topic, partition, offset))) => (
                format!("1 record: {topic}-{partition}, offset {offset}"),
                last.clone(),
            ),
            _ => (counted(*records, "record"), None),
        };
        Done {
            sentence: format!("Producer {number} {did} {what}.{more}"),
            produced,
            producer: Some(number),
            ..Done::default()
        }
    }

    fn verb(&mut self, now: Time, taken: bool) {
        if taken {
            self.again = Some(now);
            self.ending = true;
        }
    }

    fn conclude(&mut self, result: Result<Done, Failure>) {
        if let Some(Asked { id, .. }) = self.asked.take() {
            self.concluded.push(Concluded { id, result });
        }
    }
}

fn is_open(machine: &Producer) -> bool {
    machine.transaction_phase() == Some(TransactionPhase::Open)
}
