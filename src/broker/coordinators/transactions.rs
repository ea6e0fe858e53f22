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

use super::answers::refusal_code;
use super::epoch_recovery::EpochRecovery;
use super::finding::found_here;
use super::groups::NotHere;
use super::loading::{Shards, State};
use super::transaction_answers::transaction_code;
use super::waits::{Gate, Waits};
use super::writing::{may_write, write_state};
use crate::event_rate::EventRate;
use crate::node::Node;
use crate::replicas::Replicas;
use crate::request::Asked;
use klar_base::ids::{Offset, ProducerId, Time};
use klar_base::plants::{Plant, planted};
use klar_inspect::EventKind;
use klar_state::txn::{
    Markers, News, Record, Refusal, STATE_TOPIC, Shard, TransactionConfig, Turn,
};
use klar_wire::{ApiKey, ErrorCode};

/// Milliseconds a client's request waits for the transaction before to end.
const ENDING_MS: i64 = 100;
/// The same for a broker's request, which others wait behind.
const ENDING_BROKER_MS: i64 = 20;
/// First version that brokers ask, for several transactions.
pub(crate) const BATCHED: i16 = 4;

/// Everything this broker coordinates, by partition of `__transaction_state`.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    pub led: Shards<Shard>,
    /// The transactions may have changed since the last snapshot.
    pub unshown: bool,
    /// Decided transactions by partition, each with the offset below which everything is to be committed first.
    decided: BTreeMap<i32, VecDeque<(Offset, String)>>,
    pub markers: Markers,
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
    pub(crate) fn leave(&mut self, index: i32) {
        self.decided.remove(&index);
        self.markers.forget(index);
    }

    /// Reads what a transactional id's coordinator has. `None`: it will be there soon.
    pub(crate) fn read_transaction<T>(
        &self,
        node: &Node,
        replicas: &Replicas,
        asked: &Asked,
        (id, place): (&str, usize),
        read: impl Fn(&Shard) -> Result<T, Refusal>,
    ) -> Option<Outcome<T>> {
        let index = match found_here(node, replicas, &self.led, asked, id) {
            Ok(index) => index,
            Err(NotHere::Later) => return None,
            Err(NotHere::Refused(refusal)) => return Some((Err(refusal_code(refusal)), vec![])),
        };
        let coordinator = self.led.by_partition.get(&index)?;
        match read(&coordinator.shard) {
            Err(Refusal::StillEnding) if may_wait(asked) => None,
            result => {
                let gate = Gate::of(coordinator, place);
                Some((result.map_err(transaction_code), vec![gate]))
            }
        }
    }

    /// Writes down what a verb came to. Returns what must be committed before its outcome is told; `None` if it could not be
    /// written.
    pub(crate) fn carry_transactions_out(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        now: Time,
        index: i32,
        turn: Turn,
    ) -> Option<Gate> {
        if !turn.records.is_empty() {
            self.led.restless = true;
            self.unshown = true;
            if let Err(why) = self.write_transactions(node, replicas, now, index, &turn) {
                self.on_transactions_unwritten(node, now, index, &why);
                return None;
            }
        }
        for one in turn.news {
            self.tell_transaction_news(node, now, one);
        }
        let coordinator = self.led.by_partition.get(&index)?;
        Some(Gate::of(coordinator, 0))
    }

    fn write_transactions(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        now: Time,
        index: i32,
        turn: &Turn,
    ) -> Result<(), String> {
        let coordinator = self.led.by_partition.get(&index);
        let (key, epoch) = coordinator.map(|c| (c.key, c.epoch)).ok_or("it is gone")?;
        let end = write_state(
            node,
            replicas,
            now,
            (key, epoch, None),
            &turn.records,
            Record::encode,
            |_| true,
        )?;
        if let (Some(coordinator), Some(end)) = (self.led.by_partition.get_mut(&index), end) {
            coordinator.applied = end;
            let decided = turn.decided.iter().map(|id| (end, id.clone()));
            self.decided.entry(index).or_default().extend(decided);
        }
        Ok(())
    }

    /// The decision is not in the log, so it must not count: the partition is read again.
    fn on_transactions_unwritten(&mut self, node: &mut Node, now: Time, index: i32, why: &str) {
        let path = format!("{STATE_TOPIC}-{index}");
        let cause = format!("its transactions could not be written down and are read again: {why}");
        node.note(EventKind::StorageFailed { path, cause });
        let fresh = Shard::new(transaction_config(node));
        self.led.read_again(now, index, fresh);
        self.leave(index);
    }

    /// Finds out which partitions of `__transaction_state` this broker leads now.
    fn align_transactions(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        waits: &mut Waits,
        now: Time,
    ) {
        let led = self.led.by_partition.iter();
        let gone = led.filter(|(_, coordinator)| !coordinator.still_leads(replicas));
        let gone: Vec<i32> = gone.map(|(index, _)| *index).collect();
        for index in gone {
            self.leave(index);
        }
        self.led.resign(replicas);
        self.unshown = true;
        let image = node.image.topic_named(STATE_TOPIC);
        let topic = image.and_then(|image| replicas.topics.get(&image.id));
        let Some(topic) = topic else {
            return;
        };
        let config = transaction_config(node);
        let led = &mut self.led;
        led.take_up(topic, || Shard::new(Arc::clone(&config)));
        for coordinator in led.by_partition.values_mut() {
            coordinator.shard.set_config(Arc::clone(&config));
        }
        self.load_transactions(node, replicas, waits, now);
    }

    /// Reads on in the partitions that are being read. What an earlier coordinator decided there is carried out.
    fn load_transactions(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        waits: &mut Waits,
        now: Time,
    ) {
        let served = self.led.load(node, replicas, now);
        for index in served {
            self.unshown = true;
            waits.retry = true;
            let Some(coordinator) = self.led.by_partition.get(&index) else {
                continue;
            };
            if !coordinator.shard.ids().is_empty() {
                self.recovery.on_loaded(now, index, &node.image);
            }
            if planted(Plant::ForgetsDecided) {
                continue;
            }
            let ending = coordinator.shard.ending();
            let ending = ending.map(|id| (coordinator.applied, id.to_owned()));
            self.decided.entry(index).or_default().extend(ending);
        }
    }

    /// What every verb does for transactions at its end.
    pub(crate) fn drive_transactions(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        waits: &mut Waits,
        now: Time,
    ) {
        if std::mem::take(&mut self.led.stale) {
            self.align_transactions(node, replicas, waits, now);
            waits.retry = true;
        }
        self.load_transactions(node, replicas, waits, now);
        self.carry_out_decided(replicas);
        if std::mem::take(&mut self.markers_due) {
            self.send_markers(node, now);
        }
        self.complete_ended(node, replicas, waits, now);
        self.recover_epochs(node, replicas, waits, now);
        self.led.plan_wakeup();
    }

    /// Has the transactions ended whose decision is committed by now.
    fn carry_out_decided(&mut self, replicas: &Replicas) {
        let early = planted(Plant::MarksUndecided);
        self.decided.retain(|index, decided| {
            let Some(coordinator) = self.led.by_partition.get(index) else {
                return false;
            };
            let partition = replicas.partition(coordinator.key);
            let committed = partition.map_or(Offset::ZERO, |partition| partition.high_watermark);
            while let Some((_, id)) = decided.pop_front_if(|(end, _)| *end <= committed || early) {
                let known = coordinator.shard.ids().get(&id);
                if let Some(known) = known.filter(|known| known.transaction.state.is_ending()) {
                    let (markers, epoch) = (&mut self.markers, coordinator.epoch);
                    markers.add(*index, epoch, &id, &known.transaction);
                    self.markers_due = true;
                }
            }
            !decided.is_empty()
        });
    }

    /// Writes down which transactions have ended in all their partitions.
    fn complete_ended(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        waits: &mut Waits,
        now: Time,
    ) {
        if !self.markers.has_ended() {
            return;
        }
        let mut markers = std::mem::take(&mut self.markers);
        let ended = markers.take_ended(|index| may_write(replicas, &self.led, index));
        if markers.has_ended() {
            self.led.retry_later(now);
        }
        self.markers = markers;
        for (index, ids) in ended {
            let mut turn = Turn::default();
            if let Some(coordinator) = self.led.by_partition.get_mut(&index) {
                for id in ids {
                    coordinator.shard.complete(&mut turn, now, &id);
                }
            }
            self.carry_transactions_out(node, replicas, now, index, turn);
            waits.retry = true;
        }
    }

    /// When a coordinator of transactions wants to be looked after.
    pub(crate) fn transactions_wakeup(&self) -> Option<Time> {
        let wakeup = self.led.next_wakeup();
        let markers = self.markers.next_wakeup();
        let recovery = self.recovery.next_wakeup();
        [wakeup, markers, recovery].into_iter().flatten().min()
    }

    fn tell_transaction_news(&mut self, node: &mut Node, now: Time, news: News) {
        let count = |partitions: usize| u32::try_from(partitions).unwrap_or(u32::MAX);
        match news {
            News::Fenced {
                transactional_id,
                producer_id,
                epoch,
                partitions,
            } => {
                if self.fenced.admit(now, "").is_some() {
                    node.note(EventKind::ProducerFenced {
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
                if let Some(cause) = self.timed_out.admit(now, &cause) {
                    node.note(EventKind::TransactionAborted {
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
pub(crate) fn may_wait(asked: &Asked) -> bool {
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
