//! All transactional ids of one partition of `__transaction_state`, and the verbs on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{ProducerEpoch, ProducerId, Time};
use klar_base::plants::{Plant, planted};

use super::transaction::{
    LAST_EPOCH, NO_TIMEOUT, Partitions, Producer, Transaction, TransactionState,
};
use super::turn::{Caller, News, Turn};
use super::{BUMPS_EPOCHS, Record, Refusal};

/// Transactional ids one shard keeps; nobody adds more.
const MAX_IDS: usize = 100_000;
/// Partitions one transaction may write to: they are written down with every change of it.
const MAX_PARTITIONS: usize = 10_000;
/// Bytes a transactional id may have: its length is an int16.
const MAX_ID_BYTES: usize = i16::MAX as usize;

/// The settings a coordinator works by.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionConfig {
    /// The longest timeout a producer may choose.
    pub max_timeout_ms: i32,
    /// How long an id is kept that nobody uses.
    pub id_expiration_ms: i64,
    /// Milliseconds between two looks for such ids.
    pub expiry_check_ms: i64,
    /// Whether producers may leave their transactions open for as long as they like (KIP-939).
    pub two_phase_commit: bool,
}

/// What a producer says when it begins.
#[derive(Debug, Clone, Copy)]
pub struct Init {
    pub timeout_ms: i32,
    /// Who it was, if it goes on after an error (KIP-360).
    pub was: Option<Producer>,
    /// Somebody else decides when its transactions end.
    pub two_phase_commit: bool,
    /// A partition may have batches of the next epoch, so a new producer needs a new producer id.
    pub next_epoch_may_be_used: bool,
}

/// One transactional id as its coordinator has it.
#[derive(Debug, Clone)]
pub struct Known {
    pub transaction: Transaction,
    /// The client that used it last, since this broker coordinates it.
    pub client_id: String,
    /// A number that is another after every change of it.
    pub changed: u64,
    /// Its transaction was aborted because another producer began, which was reported then.
    taken_over: bool,
}

/// All transactional ids of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct Shard {
    /// All shards of a broker share it.
    config: Arc<TransactionConfig>,
    ids: BTreeMap<String, Known>,
    /// When open transactions are aborted, milliseconds since the Unix epoch.
    deadlines: BTreeSet<(i64, String)>,
    /// When ids are next looked through for old ones; `None` until it coordinates.
    expiry: Option<Time>,
    /// Everything due before this moment was done.
    looked: Time,
    changed: u64,
}

impl TransactionConfig {
    /// How long a producer's transactions may be open.
    ///
    /// # Errors
    /// What it asks for is not allowed.
    pub fn timeout_ms(&self, init: &Init) -> Result<i32, Refusal> {
        let allowed = 1..=self.max_timeout_ms;
        match init.two_phase_commit {
            true if self.two_phase_commit => Ok(NO_TIMEOUT),
            true => Err(Refusal::TwoPhaseDisabled),
            false if allowed.contains(&init.timeout_ms) => Ok(init.timeout_ms),
            false => Err(Refusal::InvalidTimeout),
        }
    }
}

impl Shard {
    /// Nobody is known yet: the partition's records are to be applied, in order, then [`Shard::begin`] called.
    pub fn new(config: Arc<TransactionConfig>) -> Shard {
        Shard {
            config,
            ids: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            expiry: None,
            looked: Time::default(),
            changed: 0,
        }
    }

    /// Puts settings in force.
    pub fn set_config(&mut self, config: Arc<TransactionConfig>) {
        self.config = config;
    }

    /// Takes over what was written.
    pub fn apply(&mut self, record: &Record) {
        self.changed += 1;
        let id = &record.transactional_id;
        let before = self.ids.get(id);
        if let Some(at) = before.and_then(|known| known.transaction.deadline_ms()) {
            self.deadlines.remove(&(at, id.clone()));
        }
        let Some(transaction) = &record.transaction else {
            self.ids.remove(id);
            return;
        };
        if let Some(at) = transaction.deadline_ms() {
            self.deadlines.insert((at, id.clone()));
        }
        let known = self.ids.entry(id.clone()).or_insert_with(|| Known {
            transaction: transaction.clone(),
            client_id: String::new(),
            changed: 0,
            taken_over: false,
        });
        known.transaction.clone_from(transaction);
        known.changed = self.changed;
        known.taken_over &= transaction.state != TransactionState::Ongoing;
    }

    /// Begins to coordinate: everything written is applied. What [`Shard::ending`] has is to be ended once that is
    /// committed.
    pub fn begin(&mut self, now: Time) {
        self.expiry = Some(now.plus_ms(self.config.expiry_check_ms));
    }

    /// Its transactional ids, by name.
    pub fn ids(&self) -> &BTreeMap<String, Known> {
        &self.ids
    }

    /// The ids whose transactions are decided and not complete.
    pub fn ending(&self) -> impl Iterator<Item = &str> {
        let ending = self.ids.iter();
        let ending = ending.filter(|(_, known)| known.transaction.state.is_ending());
        ending.map(|(id, _)| id.as_str())
    }

    /// When to call [`Shard::on_tick`] next.
    pub fn next_wakeup(&self) -> Option<Time> {
        let deadline = self.deadlines.first().map(|(at, _)| Time::from_ms(*at));
        [deadline, self.expiry].into_iter().flatten().min()
    }

    /// InitProducerId. [`Refusal::StillEnding`] after it had another producer's transaction aborted: ask again.
    pub fn init(
        &mut self,
        turn: &mut Turn,
        caller: &Caller,
        id: &str,
        init: Init,
    ) -> Result<Producer, Refusal> {
        check_id(id)?;
        let timeout_ms = self.config.timeout_ms(&init)?;
        let Some(known) = self.ids.get(id) else {
            if self.ids.len() >= MAX_IDS {
                return Err(Refusal::Full);
            }
            let producer_id = turn.take_spare(caller.spare)?;
            let fresh = Transaction::fresh(caller.now, producer_id, timeout_ms);
            return Ok(self.write_as(turn, caller, id, fresh));
        };
        let before = &known.transaction;
        if before.state.is_ending() {
            return Err(Refusal::StillEnding);
        }
        if init.was.is_some_and(|was| !before.knows(was)) {
            return Err(Refusal::Fenced);
        }
        match before.state {
            TransactionState::Ongoing => {
                self.take_over(turn, caller, id)?;
                Err(Refusal::StillEnding)
            }
            _ => {
                let is_unsafe = init.next_epoch_may_be_used && init.was.is_none();
                let spare = if is_unsafe || before.needs_new_id(init.was) {
                    Some(turn.take_spare(caller.spare)?)
                } else {
                    None
                };
                let begun = before.begun(caller.now, init.was, spare, timeout_ms)?;
                let reported = known.taken_over || init.was.is_some();
                if !reported {
                    turn.news.push(News::Fenced {
                        transactional_id: id.to_owned(),
                        producer_id: before.producer.id,
                        epoch: begun.producer.epoch,
                        partitions: 0,
                    });
                }
                Ok(self.write_as(turn, caller, id, begun))
            }
        }
    }

    /// Has the open transaction aborted because another producer begins.
    fn take_over(&mut self, turn: &mut Turn, caller: &Caller, id: &str) -> Result<(), Refusal> {
        let before = self.known(id)?.transaction.clone();
        let after = self.decide(turn, caller, id, false, BUMPS_EPOCHS)?;
        turn.news.push(News::Fenced {
            transactional_id: id.to_owned(),
            producer_id: before.producer.id,
            // It gets the next epoch when it asks again.
            epoch: if after.id == before.producer.id {
                ProducerEpoch(after.epoch.0.saturating_add(1))
            } else {
                ProducerEpoch(1)
            },
            partitions: before.partition_count(),
        });
        if let Some(known) = self.ids.get_mut(id) {
            known.taken_over = true;
        }
        Ok(())
    }

    /// AddPartitionsToTxn and AddOffsetsToTxn, from a producer of this transaction version.
    pub fn add(
        &mut self,
        turn: &mut Turn,
        caller: &Caller,
        (id, producer): (&str, Producer),
        partitions: &Partitions,
        version: i16,
    ) -> Result<(), Refusal> {
        let before = self.open_to(id, producer)?;
        if before.state == TransactionState::Ongoing && before.has(partitions) {
            return Ok(());
        }
        let grown = before.grown(caller.now, partitions, version);
        if grown.partition_count() > MAX_PARTITIONS {
            return Err(Refusal::TooManyPartitions);
        }
        self.write(turn, id, grown);
        Ok(())
    }

    /// The transaction of a producer that may add to it now.
    pub fn open_to(&self, id: &str, producer: Producer) -> Result<&Transaction, Refusal> {
        check_id(id)?;
        let known = self.ids.get(id).ok_or(Refusal::NotItsProducer)?;
        let transaction = &known.transaction;
        if transaction.state.is_ending() && transaction.goes_on_as() == producer {
            return Err(Refusal::StillEnding);
        }
        if transaction.producer.id != producer.id {
            return Err(Refusal::NotItsProducer);
        }
        if transaction.producer.epoch == producer.epoch {
            Ok(transaction)
        } else {
            Err(Refusal::Fenced)
        }
    }

    /// EndTxn, from a producer of this transaction version. Returns whom the producer is from now on.
    pub fn end(
        &mut self,
        turn: &mut Turn,
        caller: &Caller,
        (id, producer): (&str, Producer),
        commits: bool,
        version: i16,
    ) -> Result<Producer, Refusal> {
        check_id(id)?;
        let known = self.ids.get(id).ok_or(Refusal::NotItsProducer)?;
        let judged = if version >= BUMPS_EPOCHS {
            judge_end(&known.transaction, producer, commits)
        } else {
            judge_old_end(&known.transaction, producer, commits)
        };
        match judged? {
            Ended::Already(producer) => Ok(producer),
            Ended::Now => self.decide(turn, caller, id, commits, version),
        }
    }

    /// Writes down how a transaction ends. Returns whom its producer is from then on.
    fn decide(
        &mut self,
        turn: &mut Turn,
        caller: &Caller,
        id: &str,
        commits: bool,
        version: i16,
    ) -> Result<Producer, Refusal> {
        let before = &self.known(id)?.transaction;
        let next_id = if version >= BUMPS_EPOCHS && before.is_exhausted() {
            turn.take_spare(caller.spare)?
        } else {
            ProducerId::NONE
        };
        let decided = before.decided(caller.now, commits, version, next_id);
        let producer = decided.goes_on_as();
        turn.decided.push(id.to_owned());
        self.write(turn, id, decided);
        Ok(producer)
    }

    /// Every partition of a decided transaction has its end marker.
    pub fn complete(&mut self, turn: &mut Turn, now: Time, id: &str) {
        let known = self.ids.get(id);
        let decided = known.filter(|known| known.transaction.state.is_ending());
        if let Some(decided) = decided {
            let completed = decided.transaction.completed(now);
            self.write(turn, id, completed);
        }
    }

    /// Moves each transactional id past the `highest` epoch that a partition has of its producer, if a power loss left it
    /// behind. Returns false if one of those has to complete its transaction first: call it again then.
    pub fn raise_epochs(
        &mut self,
        turn: &mut Turn,
        now: Time,
        highest: &BTreeMap<ProducerId, ProducerEpoch>,
    ) -> bool {
        let behind = self.ids.iter().filter_map(|(id, known)| {
            let seen = highest.get(&known.transaction.producer.id)?;
            Some((id.clone(), known.transaction.raised_past(now, *seen)?))
        });
        let (ending, others): (Vec<_>, Vec<_>) =
            behind.partition(|(_, transaction)| transaction.state.is_ending());
        for (id, raised) in others {
            self.write(turn, &id, raised);
        }
        ending.is_empty()
    }

    /// Does what is due: aborts transactions that are open for too long, and forgets ids that nobody uses.
    pub fn on_tick(&mut self, turn: &mut Turn, now: Time, spare: Option<ProducerId>) {
        let caller = Caller {
            now,
            client_id: "",
            spare,
        };
        while let Some((at, id)) = self.deadlines.first().cloned() {
            if at > now.as_ms() {
                break;
            }
            let Ok(known) = self.known(&id) else {
                break;
            };
            let before = known.transaction.clone();
            if self
                .decide(turn, &caller, &id, false, BUMPS_EPOCHS)
                .is_err()
            {
                // Without a producer id for it the transaction waits for the next look.
                return;
            }
            turn.news.push(News::TimedOut {
                transactional_id: id,
                producer_id: before.producer.id,
                partitions: before.partition_count(),
                timeout_ms: before.timeout_ms,
            });
        }
        self.looked = now;
        if self.expiry.is_some_and(|at| at <= now) {
            self.expiry = Some(now.plus_ms(self.config.expiry_check_ms.max(1)));
            self.expire(turn, now);
        }
    }

    /// Forgets the ids that nobody has used for long. One with something open is kept.
    fn expire(&mut self, turn: &mut Turn, now: Time) {
        let before = now.as_ms().saturating_sub(self.config.id_expiration_ms);
        let expires = |transaction: &Transaction| {
            let open = transaction.state == TransactionState::Ongoing;
            let idle = !open || planted(Plant::ExpiresOpen);
            idle && !transaction.state.is_ending() && transaction.updated_ms <= before
        };
        let old = self.ids.iter();
        let old = old.filter(|(_, known)| expires(&known.transaction));
        let old: Vec<String> = old.map(|(id, _)| id.clone()).collect();
        for transactional_id in old {
            let record = Record {
                transactional_id,
                transaction: None,
            };
            self.apply(&record);
            turn.records.push(record);
        }
    }

    fn known(&self, id: &str) -> Result<&Known, Refusal> {
        self.ids.get(id).ok_or(Refusal::UnknownId)
    }

    fn write(&mut self, turn: &mut Turn, id: &str, transaction: Transaction) {
        let record = Record {
            transactional_id: id.to_owned(),
            transaction: Some(transaction),
        };
        self.apply(&record);
        turn.records.push(record);
    }

    /// Writes down that a producer begins.
    fn write_as(
        &mut self,
        turn: &mut Turn,
        caller: &Caller,
        id: &str,
        transaction: Transaction,
    ) -> Producer {
        let producer = transaction.producer;
        self.write(turn, id, transaction);
        if let Some(known) = self.ids.get_mut(id) {
            caller.client_id.clone_into(&mut known.client_id);
            known.taken_over = false;
        }
        producer
    }

    /// What must hold at any moment. No transaction is open past its timeout (T5).
    pub fn check(&self) {
        let deadlines = self.ids.iter().filter_map(|(id, known)| {
            known.transaction.check();
            Some((known.transaction.deadline_ms()?, id.clone()))
        });
        let deadlines: BTreeSet<(i64, String)> = deadlines.collect();
        assert_eq!(deadlines, self.deadlines);
        let first = self.deadlines.first();
        assert!(
            first.is_none_or(|(at, _)| *at > self.looked.as_ms()),
            "T5: {first:?} is open past {:?}",
            self.looked
        );
    }
}

/// What a request to end a transaction comes to.
enum Ended {
    /// It is decided now.
    Now,
    /// It was decided before: the answer was lost.
    Already(Producer),
}

fn check_id(id: &str) -> Result<(), Refusal> {
    if id.is_empty() || id.len() > MAX_ID_BYTES {
        Err(Refusal::InvalidId)
    } else {
        Ok(())
    }
}

/// Of producers that keep their epoch from one transaction to the next.
fn judge_old_end(known: &Transaction, by: Producer, commits: bool) -> Result<Ended, Refusal> {
    use TransactionState::*;
    if known.producer.id != by.id {
        return Err(Refusal::NotItsProducer);
    }
    if known.producer.epoch != by.epoch {
        return Err(Refusal::Fenced);
    }
    match (known.state, commits) {
        (Ongoing, _) => Ok(Ended::Now),
        (CompleteCommit, true) | (CompleteAbort, false) => Ok(Ended::Already(by)),
        (PrepareCommit, true) | (PrepareAbort, false) => Err(Refusal::StillEnding),
        _ => Err(Refusal::InvalidState),
    }
}

/// Of producers that get a new epoch with the end of each transaction (KIP-890): one that still has the epoch before did
/// not hear the answer to the same request.
fn judge_end(known: &Transaction, by: Producer, commits: bool) -> Result<Ended, Refusal> {
    use TransactionState::*;
    let current = known.producer;
    if known.state.is_ending() && known.goes_on_as() == by {
        // It heard the answer, and is ahead of the markers.
        return Err(Refusal::StillEnding);
    }
    let repeats_last = known.previous_id == by.id && by.epoch == LAST_EPOCH && current.epoch.0 == 0;
    let repeats = by.epoch.0.checked_add(1) == Some(current.epoch.0) || repeats_last;
    if current.id != by.id && !repeats_last {
        return Err(Refusal::NotItsProducer);
    }
    let valid = match known.state {
        Empty | Ongoing => by.epoch == current.epoch,
        PrepareCommit | PrepareAbort => repeats,
        CompleteCommit | CompleteAbort => repeats || by.epoch == current.epoch,
    };
    if !valid {
        return Err(Refusal::Fenced);
    }
    match (known.state, commits) {
        (Ongoing, _) => Ok(Ended::Now),
        (PrepareCommit, true) | (PrepareAbort, false) => Err(Refusal::StillEnding),
        (CompleteCommit, true) | (CompleteAbort, false) if repeats => Ok(Ended::Already(current)),
        // Nothing was written since: the producer gets a new epoch all the same.
        (Empty | CompleteCommit | CompleteAbort, false) if !repeats => Ok(Ended::Now),
        _ => Err(Refusal::InvalidState),
    }
}
