//! The transaction coordinator: the partitions of `__transaction_state` that this broker leads.
//!
//! A decision to commit or abort is appended to the partition and takes effect once it is below the high watermark.
//! Then the producer gets its response, and the leaders of the transaction's partitions are asked to write markers. The
//! requests are repeated until every partition has one, over `PeerChannel::Markers`, one request at a time per broker.
//! Only then is the transaction complete. The partition's next leader finds the decision in the log and continues.
//!
//! A request that arrives while a transaction is completing waits briefly, because its producer cannot continue before
//! that.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klar_base::ids::{Offset, ProducerId, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::EventKind;
use klar_protocol::{ApiKey, ErrorCode};
use klar_state::txn::{
    MarkerQueue, TRANSACTION_STATE_TOPIC, TransactionConfig, TxnError, TxnNotice, TxnOutput,
    TxnRecord, TxnShard,
};

use super::epoch_recovery::EpochRecovery;
use super::group_responses::group_error_code;
use super::groups::ShardLookupError;
use super::loading::{CoordinatorShards, ShardState};
use super::lookup::local_shard_index;
use super::txn_responses::txn_error_code;
use super::waits::{CommitBarrier, CoordinatorWaits};
use super::writing::{can_write_shard, write_coordinator_records};
use crate::event_rate::EventRateLimiter;
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;
use crate::request::RequestContext;

/// How long a client's request waits for the previous transaction to complete.
const CLIENT_COMPLETION_WAIT_MS: i64 = 100;
/// The same for a broker's request. It is shorter because other requests queue behind it.
const BROKER_COMPLETION_WAIT_MS: i64 = 20;
/// The first version that brokers send. It carries several transactions.
pub(crate) const FIRST_BATCHED_VERSION: i16 = 4;

/// Everything this broker coordinates, by partition of `__transaction_state`.
#[derive(Debug, Default)]
pub(crate) struct TxnCoordinator {
    pub shards: CoordinatorShards<TxnShard>,
    /// The transactions may have changed since the last snapshot.
    pub unshown: bool,
    /// Decided transactions by partition, each with the offset that the high watermark must reach before its markers
    /// are sent.
    decided: BTreeMap<i32, VecDeque<(Offset, String)>>,
    pub markers: MarkerQueue,
    /// Whether there may be markers to send.
    pub(crate) markers_due: bool,
    pub(crate) recovery: EpochRecovery,
    fenced_event_limiter: EventRateLimiter,
    timeout_event_limiter: EventRateLimiter,
}

/// A request's result, and the barriers that must be committed before the response is sent.
pub(crate) type TxnOutcome<T> = (Result<T, ErrorCode>, Vec<CommitBarrier>);

impl ShardState for TxnShard {
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;
    const SUBJECT: &'static str = "transactions";

    fn replay(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        to_cluster_ms: impl Fn(i64) -> i64,
    ) -> Result<(), String> {
        match TxnRecord::decode(key, value) {
            Ok(Some(mut read)) => {
                read.convert_timestamps(to_cluster_ms);
                self.apply(&read);
            }
            // The record is of another type.
            Ok(None) => {}
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    fn on_loaded(&mut self, now: Time) {
        TxnShard::activate(self, now);
    }

    fn expires_at(&self) -> Option<Time> {
        self.next_wakeup()
    }
}

impl TxnCoordinator {
    /// Requests a check of partition leaderships before the current input is finished.
    pub fn recheck_txn_leaderships(&mut self) {
        self.shards.leaderships_stale = true;
        self.markers_due = true;
    }

    /// Whether some of this broker's transactions are still loading.
    pub fn is_loading_transactions(&self) -> bool {
        self.shards.is_loading()
    }

    /// The transactional ids of every loaded partition.
    pub fn txn_shards(&self) -> impl Iterator<Item = (i32, &TxnShard)> {
        self.shards.active()
    }

    /// The current and next producer ids of all transactional ids.
    pub fn txn_producer_ids(&self) -> impl Iterator<Item = ProducerId> {
        let known = self
            .txn_shards()
            .flat_map(|(_, shard)| shard.ids().values());
        known.flat_map(|known| [known.transaction.producer.id, known.transaction.next_id])
    }

    /// Asserts the coordinator's invariants.
    pub fn check_txn_invariants(&self) {
        self.markers.check_invariants();
        for (_, shard) in self.txn_shards() {
            shard.check_invariants();
        }
    }

    /// Drops a partition's pending decisions and markers. Its next coordinator completes them.
    pub(crate) fn drop_pending_txn_work(&mut self, index: i32) {
        self.decided.remove(&index);
        self.markers.forget(index);
    }

    /// Reads the shard of a transactional id. `None` means that the request should wait.
    pub(crate) fn read_txn_shard<T>(
        &self,
        node: &BrokerNode,
        replicas: &ReplicaManager,
        context: &RequestContext,
        (id, position): (&str, usize),
        read: impl Fn(&TxnShard) -> Result<T, TxnError>,
    ) -> Option<TxnOutcome<T>> {
        let index = match local_shard_index(node, replicas, &self.shards, context, id) {
            Ok(index) => index,
            Err(ShardLookupError::RetryLater) => return None,
            Err(ShardLookupError::Rejected(error)) => {
                return Some((Err(group_error_code(error)), vec![]));
            }
        };
        let coordinator = self.shards.by_partition.get(&index)?;
        match read(&coordinator.shard) {
            Err(TxnError::ConcurrentTransactions) if may_wait_for_txn_completion(context) => None,
            result => {
                let barrier = CommitBarrier::at_current_state(coordinator, position);
                Some((result.map_err(txn_error_code), vec![barrier]))
            }
        }
    }

    /// Writes an operation's output. Returns the barrier that must be committed before the response is sent, or `None`
    /// if the write failed.
    pub(crate) fn apply_txn_output(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
        index: i32,
        output: TxnOutput,
    ) -> Option<CommitBarrier> {
        if !output.records.is_empty() {
            self.shards.wakeup_stale = true;
            self.unshown = true;
            if let Err(why) = self.write_txn_records(node, replicas, now, index, &output) {
                self.on_txn_write_failed(node, now, index, &why);
                return None;
            }
        }
        for item in output.events {
            self.report_txn_event(node, now, item);
        }
        let coordinator = self.shards.by_partition.get(&index)?;
        Some(CommitBarrier::at_current_state(coordinator, 0))
    }

    fn write_txn_records(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
        index: i32,
        output: &TxnOutput,
    ) -> Result<(), String> {
        let coordinator = self.shards.by_partition.get(&index);
        let (key, epoch) = coordinator
            .map(|c| (c.key, c.epoch))
            .ok_or("the coordinator has moved")?;
        let end = write_coordinator_records(
            node,
            replicas,
            now,
            (key, epoch, None),
            &output.records,
            |_| true,
        )?;
        if let (Some(coordinator), Some(end)) = (self.shards.by_partition.get_mut(&index), end) {
            coordinator.applied = end;
            let decided = output.decided.iter().map(|id| (end, id.clone()));
            self.decided.entry(index).or_default().extend(decided);
        }
        Ok(())
    }

    /// Reloads a partition after a failed write, because a change that is not in the log must not take effect.
    fn on_txn_write_failed(&mut self, node: &mut BrokerNode, now: Time, index: i32, why: &str) {
        let path = format!("{TRANSACTION_STATE_TOPIC}-{index}");
        let cause = format!("reloading its transactions after a failed write: {why}");
        node.emit_event(EventKind::StorageFailed { path, cause });
        let fresh = TxnShard::new(transaction_config(node));
        self.shards.reload(now, index, fresh);
        self.drop_pending_txn_work(index);
    }

    /// Finds out which partitions of `__transaction_state` this broker leads now.
    fn update_txn_leaderships(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        waits: &mut CoordinatorWaits,
        now: Time,
    ) {
        let shards = self.shards.by_partition.iter();
        let resigned = shards.filter(|(_, coordinator)| !coordinator.still_leads(replicas));
        let resigned: Vec<i32> = resigned.map(|(index, _)| *index).collect();
        for index in resigned {
            self.drop_pending_txn_work(index);
        }
        self.shards.resign(replicas);
        self.unshown = true;
        let image = node.image.topic_by_name(TRANSACTION_STATE_TOPIC);
        let topic = image.and_then(|image| replicas.topics.get(&image.id));
        let Some(topic) = topic else {
            return;
        };
        let config = transaction_config(node);
        let shards = &mut self.shards;
        shards.start_loading(topic, || TxnShard::new(Arc::clone(&config)));
        for coordinator in shards.by_partition.values_mut() {
            coordinator.shard.set_config(Arc::clone(&config));
        }
        self.load_transactions(node, replicas, waits, now);
    }

    /// Continues to load partitions, and resumes the transactions that an earlier coordinator decided there.
    fn load_transactions(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        waits: &mut CoordinatorWaits,
        now: Time,
    ) {
        let loaded = self.shards.continue_loading(node, replicas, now);
        for index in loaded {
            self.unshown = true;
            waits.should_retry = true;
            let Some(coordinator) = self.shards.by_partition.get(&index) else {
                continue;
            };
            if !coordinator.shard.ids().is_empty() {
                self.recovery.on_loaded(now, index, &node.image);
            }
            if is_planted(PlantedBug::ForgetsDecided) {
                continue;
            }
            let ending = coordinator.shard.ending();
            let ending = ending.map(|id| (coordinator.applied, id.to_owned()));
            self.decided.entry(index).or_default().extend(ending);
        }
    }

    /// Runs the transaction coordinator's pending work. Call it after every input.
    pub(crate) fn drive_transactions(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        waits: &mut CoordinatorWaits,
        now: Time,
    ) {
        if std::mem::take(&mut self.shards.leaderships_stale) {
            self.update_txn_leaderships(node, replicas, waits, now);
            waits.should_retry = true;
        }
        self.load_transactions(node, replicas, waits, now);
        self.queue_markers_for_decided_txns(replicas);
        if std::mem::take(&mut self.markers_due) {
            self.send_txn_markers(node, now);
        }
        self.complete_marked_txns(node, replicas, waits, now);
        self.recover_producer_epochs(node, replicas, waits, now);
        self.shards.update_wakeup();
    }

    /// Queues the markers of the transactions whose decision is now committed.
    fn queue_markers_for_decided_txns(&mut self, replicas: &ReplicaManager) {
        let early = is_planted(PlantedBug::MarksUndecided);
        self.decided.retain(|index, decided| {
            let Some(coordinator) = self.shards.by_partition.get(index) else {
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

    /// Writes the completion of transactions that have markers in all their partitions.
    fn complete_marked_txns(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        waits: &mut CoordinatorWaits,
        now: Time,
    ) {
        if !self.markers.has_ended() {
            return;
        }
        let mut markers = std::mem::take(&mut self.markers);
        let ended = markers.take_ended(|index| can_write_shard(replicas, &self.shards, index));
        if markers.has_ended() {
            self.shards.retry_later(now);
        }
        self.markers = markers;
        for (index, ids) in ended {
            let mut output = TxnOutput::default();
            if let Some(coordinator) = self.shards.by_partition.get_mut(&index) {
                for id in ids {
                    coordinator.shard.complete(&mut output, now, &id);
                }
            }
            self.apply_txn_output(node, replicas, now, index, output);
            waits.should_retry = true;
        }
    }

    /// When the transaction coordinator next has timed work.
    pub(crate) fn transactions_wakeup(&self) -> Option<Time> {
        let wakeup = self.shards.next_shard_wakeup();
        let markers = self.markers.next_wakeup();
        let recovery = self.recovery.next_recovery_wakeup();
        [wakeup, markers, recovery].into_iter().flatten().min()
    }

    fn report_txn_event(&mut self, node: &mut BrokerNode, now: Time, event: TxnNotice) {
        let count = |partitions: usize| u32::try_from(partitions).unwrap_or(u32::MAX);
        match event {
            TxnNotice::Fenced {
                transactional_id,
                producer_id,
                epoch,
                partitions,
            } => {
                if self.fenced_event_limiter.admit(now, "").is_some() {
                    node.emit_event(EventKind::ProducerFenced {
                        transactional_id,
                        producer_id,
                        producer_epoch: epoch,
                        partitions: count(partitions),
                    });
                }
            }
            TxnNotice::TimedOut {
                transactional_id,
                producer_id,
                partitions,
                timeout_ms,
            } => {
                let cause = format!("its producer did not end it within {timeout_ms} ms");
                if let Some(cause) = self.timeout_event_limiter.admit(now, &cause) {
                    node.emit_event(EventKind::TransactionAborted {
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
pub(crate) fn transaction_config(node: &BrokerNode) -> Arc<TransactionConfig> {
    let max_timeout_ms = node.config_number("transaction.max.timeout.ms");
    Arc::new(TransactionConfig {
        max_timeout_ms: i32::try_from(max_timeout_ms).unwrap_or(i32::MAX),
        id_expiration_ms: node.config_number("transactional.id.expiration.ms"),
        expiry_check_ms: node
            .config_number("transaction.remove.expired.transaction.cleanup.interval.ms"),
        timeout_check_ms: if node.settings.is_strict {
            node.config_number("transaction.abort.timed.out.transaction.cleanup.interval.ms")
        } else {
            1
        },
        two_phase_commit: node.config_flag("transaction.two.phase.commit.enable"),
    })
}

/// Whether a request may wait for a transaction to complete. Shortens the request's deadline accordingly.
pub(crate) fn may_wait_for_txn_completion(context: &RequestContext) -> bool {
    let from_broker =
        context.api == ApiKey::AddPartitionsToTxn && context.version >= FIRST_BATCHED_VERSION;
    let until = context.now.plus_ms(if from_broker {
        BROKER_COMPLETION_WAIT_MS
    } else {
        CLIENT_COMPLETION_WAIT_MS
    });
    let timeout = context.wait_deadline.get();
    context
        .wait_deadline
        .set(timeout.map(|before| before.min(until)));
    context.may_wait()
}
