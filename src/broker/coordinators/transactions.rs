//! The transactions this broker coordinates: the partitions of `__transaction_state` it leads.
//!
//! A decision to commit or to abort is appended to the partition and takes effect once it is below the high watermark: then
//! its producer is answered, and the leaders of the transaction's partitions are asked to write end markers. They are asked
//! until every partition has one, over `PeerLane::Markers`, one request at a time for each broker. Only then the
//! transaction is complete. Whoever leads the partition next finds the decision there and goes on.
//!
//! What comes while a transaction ends waits a moment, because its producer cannot go on before that.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klar_base::ids::{Offset, ProducerId, Time};
use klar_base::plants::{Plant, planted};
use klar_inspect::EventKind;
use klar_state::txn::{
    Caller, Markers, News, Record, Refusal, STATE_TOPIC, Shard, TransactionConfig, Turn,
};
use klar_wire::{ApiKey, ErrorCode};

use super::answers::refusal_code;
use super::epoch_recovery::EpochRecovery;
use super::groups::NotHere;
use super::loading::{Shards, State};
use super::transaction_answers::transaction_code;
use super::waits::Gate;
use crate::Broker;
use crate::api::add_partitions_to_txn::BATCHED;
use crate::dispatch::Asked;
use crate::event_rate::EventRate;
use crate::node::Node;

/// Milliseconds a client's request waits for the transaction before to end.
const ENDING_MS: i64 = 100;
/// The same for a broker's request, which others wait behind.
const ENDING_BROKER_MS: i64 = 20;

/// Everything this broker coordinates, by partition of `__transaction_state`.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    pub(super) led: Shards<Shard>,
    /// Decided transactions by partition, each with the offset below which everything is to be committed first.
    decided: BTreeMap<i32, VecDeque<(Offset, String)>>,
    pub(super) markers: Markers,
    /// There may be markers to be sent.
    pub(crate) markers_due: bool,
    pub(crate) recovery: EpochRecovery,
    fenced: EventRate,
    timed_out: EventRate,
}

/// A request's outcome, and what must be committed before it is told.
pub(crate) type Outcome<T> = (Result<T, ErrorCode>, Vec<Gate>);

impl State for Shard {
    const TOPIC: &'static str = STATE_TOPIC;
    const ABOUT: &'static str = "transactions";

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        match Record::decode(key, value) {
            Ok(Some(read)) => self.apply(&read),
            // Of another kind.
            Ok(None) => {}
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    fn begin(&mut self, now: Time) {
        Shard::begin(self, now);
    }

    fn expires_at(&self) -> Option<Time> {
        self.next_wakeup()
    }
}

impl Transactions {
    /// Has leaderships checked before the verb is over.
    pub fn look_again(&mut self) {
        self.led.stale = true;
        self.markers_due = true;
    }

    /// Whether some transactions this broker coordinates are not known yet.
    pub fn is_loading(&self) -> bool {
        self.led.is_loading()
    }

    /// The transactional ids of every partition that is read.
    pub fn shards(&self) -> impl Iterator<Item = (i32, &Shard)> {
        self.led.served()
    }

    /// The producer ids that transactional ids have, now or next.
    pub fn producers(&self) -> impl Iterator<Item = ProducerId> {
        let known = self.shards().flat_map(|(_, shard)| shard.ids().values());
        known.flat_map(|known| [known.transaction.producer.id, known.transaction.next_id])
    }

    /// What must hold at any moment.
    pub fn check(&self) {
        self.markers.check();
        for (_, shard) in self.shards() {
            shard.check();
        }
    }

    /// Another broker carries out what was decided in a partition.
    fn leave(&mut self, index: i32) {
        self.decided.remove(&index);
        self.markers.forget(index);
    }
}

/// The settings of all coordinators on this broker.
pub(crate) fn transaction_config(node: &Node) -> Arc<TransactionConfig> {
    let max_timeout_ms = node.number("transaction.max.timeout.ms");
    Arc::new(TransactionConfig {
        max_timeout_ms: i32::try_from(max_timeout_ms).unwrap_or(i32::MAX),
        id_expiration_ms: node.number("transactional.id.expiration.ms"),
        expiry_check_ms: node.number("transaction.remove.expired.transaction.cleanup.interval.ms"),
        two_phase_commit: node.flag("transaction.two.phase.commit.enable"),
    })
}

/// Whether a request may wait on for a transaction to end.
fn may_wait(asked: &Asked) -> bool {
    let from_broker = asked.api == ApiKey::AddPartitionsToTxn && asked.version >= BATCHED;
    let until = asked.now.plus_ms(if from_broker {
        ENDING_BROKER_MS
    } else {
        ENDING_MS
    });
    let patience = asked.patience.get();
    asked.patience.set(patience.map(|before| before.min(until)));
    patience.is_some()
}

impl Broker {
    /// Carries a verb out on the coordinator of a transactional id. `None`: it will be there, or able to, soon.
    pub(crate) fn on_transaction<T>(
        &mut self,
        asked: &Asked,
        id: &str,
        verb: impl Fn(&mut Shard, &mut Turn, &Caller) -> Result<T, Refusal>,
    ) -> Option<Outcome<T>> {
        if id.is_empty() {
            return Some((Err(ErrorCode::InvalidRequest), vec![]));
        }
        let index = match self.found_here(&self.transactions.led, asked, id) {
            Ok(index) => index,
            Err(NotHere::Later) => return None,
            Err(NotHere::Refused(refusal)) => return Some((Err(refusal_code(refusal)), vec![])),
        };
        if !self.may_write(&self.transactions.led, index) {
            return Some((Err(ErrorCode::CoordinatorNotAvailable), vec![]));
        }
        let (mut result, mut gate) = self.try_on_transaction(asked, index, &verb);
        if matches!(result, Err(Refusal::NeedsProducerId)) && self.refill_producer_ids(asked.now) {
            (result, gate) = self.try_on_transaction(asked, index, &verb);
        }
        let waits = match &result {
            Err(Refusal::StillEnding) => may_wait(asked),
            Err(Refusal::NeedsProducerId | Refusal::Recovering) => asked.patience.get().is_some(),
            _ => false,
        };
        match (waits, gate) {
            (true, Some(_)) => None,
            (false, Some(gate)) => Some((result.map_err(transaction_code), vec![gate])),
            (_, None) => Some((Err(ErrorCode::CoordinatorNotAvailable), vec![])),
        }
    }

    /// As [`Broker::on_transaction`], once; without a gate if what was decided could not be written.
    fn try_on_transaction<T>(
        &mut self,
        asked: &Asked,
        index: i32,
        verb: impl Fn(&mut Shard, &mut Turn, &Caller) -> Result<T, Refusal>,
    ) -> (Result<T, Refusal>, Option<Gate>) {
        let connection = self.connections.get(asked.connection);
        let client_id = connection.map(|c| c.client_id().to_owned());
        let caller = Caller {
            now: asked.now,
            client_id: client_id.as_deref().unwrap_or_default(),
            spare: self.spare_producer_id(),
        };
        let coordinator = self.transactions.led.by_partition.get_mut(&index);
        let coordinator = coordinator.expect("whoever calls has just found it");
        let mut turn = Turn::default();
        let result = verb(&mut coordinator.shard, &mut turn, &caller);
        (result, self.carry_transactions_out(asked.now, index, turn))
    }

    /// Reads what a transactional id's coordinator has. `None`: it will be there soon.
    pub(crate) fn read_transaction<T>(
        &self,
        asked: &Asked,
        (id, place): (&str, usize),
        read: impl Fn(&Shard) -> Result<T, Refusal>,
    ) -> Option<Outcome<T>> {
        let index = match self.found_here(&self.transactions.led, asked, id) {
            Ok(index) => index,
            Err(NotHere::Later) => return None,
            Err(NotHere::Refused(refusal)) => return Some((Err(refusal_code(refusal)), vec![])),
        };
        let coordinator = self.transactions.led.by_partition.get(&index)?;
        match read(&coordinator.shard) {
            Err(Refusal::StillEnding) if may_wait(asked) => None,
            result => {
                let gate = Gate::of(coordinator, place);
                Some((result.map_err(transaction_code), vec![gate]))
            }
        }
    }

    /// A producer id nobody has, without taking it.
    fn spare_producer_id(&self) -> Option<ProducerId> {
        let ids = &self.control.producer_ids;
        (!ids.is_empty()).then_some(ProducerId(ids.start))
    }

    /// Writes down what a verb came to. Returns what must be committed before its outcome is told; `None` if it could not be
    /// written.
    pub(super) fn carry_transactions_out(
        &mut self,
        now: Time,
        index: i32,
        turn: Turn,
    ) -> Option<Gate> {
        if turn.took_spare {
            self.control.producer_ids.next();
        }
        if !turn.records.is_empty() {
            self.transactions.led.restless = true;
            self.shown.transactions = None;
            if let Err(why) = self.write_transactions(now, index, &turn) {
                self.on_transactions_unwritten(now, index, &why);
                return None;
            }
        }
        for one in turn.news {
            self.tell_transaction_news(now, one);
        }
        let coordinator = self.transactions.led.by_partition.get(&index)?;
        Some(Gate::of(coordinator, 0))
    }

    fn write_transactions(&mut self, now: Time, index: i32, turn: &Turn) -> Result<(), String> {
        let coordinator = self.transactions.led.by_partition.get(&index);
        let (key, epoch) = coordinator.map(|c| (c.key, c.epoch)).ok_or("it is gone")?;
        let end = self.write_state(
            now,
            (key, epoch, None),
            &turn.records,
            Record::encode,
            |_| true,
        )?;
        let transactions = &mut self.transactions;
        if let (Some(coordinator), Some(end)) = (transactions.led.by_partition.get_mut(&index), end)
        {
            coordinator.applied = end;
            let decided = turn.decided.iter().map(|id| (end, id.clone()));
            transactions
                .decided
                .entry(index)
                .or_default()
                .extend(decided);
        }
        Ok(())
    }

    /// The decision is not in the log, so it must not count: the partition is read again.
    fn on_transactions_unwritten(&mut self, now: Time, index: i32, why: &str) {
        let path = format!("{STATE_TOPIC}-{index}");
        let cause = format!("its transactions could not be written down and are read again: {why}");
        self.node.note(EventKind::StorageFailed { path, cause });
        let fresh = Shard::new(transaction_config(&self.node));
        self.transactions.led.read_again(now, index, fresh);
        self.transactions.leave(index);
    }

    /// Finds out which partitions of `__transaction_state` this broker leads now.
    fn align_transactions(&mut self, now: Time) {
        let transactions = &mut self.transactions;
        let led = transactions.led.by_partition.iter();
        let gone = led.filter(|(_, coordinator)| !coordinator.still_leads(&self.replicas));
        let gone: Vec<i32> = gone.map(|(index, _)| *index).collect();
        for index in gone {
            transactions.leave(index);
        }
        transactions.led.resign(&self.replicas);
        self.shown.transactions = None;
        let image = self.node.image.topic_named(STATE_TOPIC);
        let topic = image.and_then(|image| self.replicas.topics.get(&image.id));
        let Some(topic) = topic else {
            return;
        };
        let config = transaction_config(&self.node);
        let led = &mut transactions.led;
        led.take_up(topic, || Shard::new(Arc::clone(&config)));
        for coordinator in led.by_partition.values_mut() {
            coordinator.shard.set_config(Arc::clone(&config));
        }
        self.load_transactions(now);
    }

    /// Reads on in the partitions that are being read. What an earlier coordinator decided there is carried out.
    fn load_transactions(&mut self, now: Time) {
        let transactions = &mut self.transactions;
        let served = transactions
            .led
            .load(&mut self.node, &mut self.replicas, now);
        for index in served {
            self.shown.transactions = None;
            self.waits.retry = true;
            let Some(coordinator) = transactions.led.by_partition.get(&index) else {
                continue;
            };
            if !coordinator.shard.ids().is_empty() {
                transactions
                    .recovery
                    .on_loaded(now, index, &self.node.image);
            }
            if planted(Plant::ForgetsDecided) {
                continue;
            }
            let ending = coordinator.shard.ending();
            let ending = ending.map(|id| (coordinator.applied, id.to_owned()));
            transactions
                .decided
                .entry(index)
                .or_default()
                .extend(ending);
        }
    }

    /// What every verb does for transactions at its end.
    pub(super) fn drive_transactions(&mut self, now: Time) {
        if std::mem::take(&mut self.transactions.led.stale) {
            self.align_transactions(now);
            self.waits.retry = true;
        }
        self.load_transactions(now);
        self.carry_out_decided();
        if std::mem::take(&mut self.transactions.markers_due) {
            self.send_markers(now);
        }
        self.complete_ended(now);
        self.recover_epochs(now);
        self.transactions.led.plan_wakeup();
    }

    /// Has the transactions ended whose decision is committed by now.
    fn carry_out_decided(&mut self) {
        let transactions = &mut self.transactions;
        let early = planted(Plant::MarksUndecided);
        transactions.decided.retain(|index, decided| {
            let Some(coordinator) = transactions.led.by_partition.get(index) else {
                return false;
            };
            let partition = self.replicas.partition(coordinator.key);
            let committed = partition.map_or(Offset::ZERO, |partition| partition.high_watermark);
            while let Some((_, id)) = decided.pop_front_if(|(end, _)| *end <= committed || early) {
                let known = coordinator.shard.ids().get(&id);
                if let Some(known) = known.filter(|known| known.transaction.state.is_ending()) {
                    let (markers, epoch) = (&mut transactions.markers, coordinator.epoch);
                    markers.add(*index, epoch, &id, &known.transaction);
                    transactions.markers_due = true;
                }
            }
            !decided.is_empty()
        });
    }

    /// Writes down which transactions have ended in all their partitions.
    fn complete_ended(&mut self, now: Time) {
        if !self.transactions.markers.has_ended() {
            return;
        }
        let mut markers = std::mem::take(&mut self.transactions.markers);
        let ended = markers.take_ended(|index| self.may_write(&self.transactions.led, index));
        if markers.has_ended() {
            self.transactions.led.retry_later(now);
        }
        self.transactions.markers = markers;
        for (index, ids) in ended {
            let mut turn = Turn::default();
            if let Some(coordinator) = self.transactions.led.by_partition.get_mut(&index) {
                for id in ids {
                    coordinator.shard.complete(&mut turn, now, &id);
                }
            }
            self.carry_transactions_out(now, index, turn);
            self.waits.retry = true;
        }
    }

    /// What time does to transactions.
    pub(crate) fn tick_transactions(&mut self, now: Time) {
        let markers = self.transactions.markers.next_wakeup();
        self.transactions.markers_due |= markers.is_some_and(|at| at <= now);
        for index in self.transactions.led.on_tick(now) {
            let may_write = self.may_write(&self.transactions.led, index);
            let spare = self.spare_producer_id();
            let coordinator = self.transactions.led.by_partition.get_mut(&index);
            let Some(coordinator) = coordinator.filter(|_| may_write) else {
                self.transactions.led.retry_later(now);
                continue;
            };
            let mut turn = Turn::default();
            coordinator.shard.on_tick(&mut turn, now, spare);
            if turn.needs_producer_id {
                self.transactions.led.retry_later(now);
                self.refill_producer_ids(now);
            }
            self.carry_transactions_out(now, index, turn);
        }
    }

    /// When a coordinator of transactions wants to be looked after.
    pub(crate) fn transactions_wakeup(&self) -> Option<Time> {
        let wakeup = self.transactions.led.next_wakeup();
        let markers = self.transactions.markers.next_wakeup();
        let recovery = self.transactions.recovery.next_wakeup();
        [wakeup, markers, recovery].into_iter().flatten().min()
    }

    fn tell_transaction_news(&mut self, now: Time, news: News) {
        let transactions = &mut self.transactions;
        let count = |partitions: usize| u32::try_from(partitions).unwrap_or(u32::MAX);
        match news {
            News::Fenced {
                transactional_id,
                producer_id,
                epoch,
                partitions,
            } => {
                if transactions.fenced.admit(now, "").is_some() {
                    self.node.note(EventKind::ProducerFenced {
                        transactional_id,
                        producer_id,
                        producer_epoch: epoch,
                        partitions: count(partitions),
                    });
                }
            }
            News::TimedOut {
                transactional_id,
                producer_id,
                partitions,
                timeout_ms,
            } => {
                let cause = format!("its producer did not end it within {timeout_ms} ms");
                if let Some(cause) = transactions.timed_out.admit(now, &cause) {
                    self.node.note(EventKind::TransactionAborted {
                        transactional_id,
                        producer_id,
                        partitions: count(partitions),
                        cause,
                    });
                }
            }
        }
    }
}
