//! Finds the producer epochs that a power loss took from `__transaction_state`.
//!
//! Each log loses its own unsynced end, so a partition may keep batches of an epoch that the coordinator has forgotten.
//! If the coordinator gave that epoch out again, the partition would acknowledge the new producer's batches as
//! duplicates. So a broker that did not stop cleanly asks the in-sync replicas of all partitions for their producers
//! (DescribeProducers) when it first loads a transactional id, and moves every id past the epochs that they have seen.
//! Where nothing was lost, nothing changes.
//!
//! InitProducerId waits for that. If a partition stays offline, a new producer gets a new producer id, which no
//! partition can know. A clean stop before the check is complete leaves a file, so that the next run checks again.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId, Time};
use klar_protocol::WireReader;
use klar_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, TopicRequest,
};
use klar_state::metadata::MetadataImage;
use klar_state::txn::{MarkerTarget, TRANSACTION_STATE_TOPIC, TxnOutput};
use klar_storage::{BrokerDir, Disk};

use super::transactions::TxnCoordinator;
use super::waits::CoordinatorWaits;
use super::writing::can_write_shard;
use crate::effect::PeerChannel;
use crate::node::BrokerNode;
use crate::peers::PeerRequestPurpose;
use crate::replicas::ReplicaManager;

/// An empty marker file: the check was not complete at the last shutdown.
const UNCHECKED_FILE: &str = "producer-epochs-unchecked";
const VERSION: i16 = 0;
const MAX_PARTITIONS_PER_REQUEST: usize = 1_000;
/// How often replicas that have not responded yet are asked again.
const RETRY_MS: i64 = 100;
/// How long InitProducerId waits for partitions that are offline.
const MAX_WAIT_MS: i64 = 2_000;

/// What this broker knows of the epochs in all partitions.
#[derive(Debug, Default)]
pub(crate) struct EpochRecovery {
    /// Whether the last run did not stop cleanly, and no replica has been asked yet.
    is_needed: bool,
    /// Whether the last run left [`UNCHECKED_FILE`].
    has_file: bool,
    /// Partitions that are not fully known, each with the replicas that have reported.
    pending: BTreeMap<MarkerTarget, BTreeSet<BrokerId>>,
    retry_at: Time,
    wait_until: Time,
    highest: BTreeMap<ProducerId, ProducerEpoch>,
    /// Partitions of `__transaction_state` that were not compared with `highest` yet.
    unchecked: BTreeSet<i32>,
}

/// Whether the next epoch of a transactional id is known to be unused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EpochSafety {
    Safe,
    /// Replicas are being asked.
    Pending,
    /// Some replicas have not reported in time.
    Unknown,
}

impl EpochRecovery {
    pub fn open(
        disk: &mut dyn Disk,
        dir: &BrokerDir,
        may_have_lost_records: bool,
    ) -> EpochRecovery {
        let has_file = !matches!(dir.read_file(disk, UNCHECKED_FILE), Ok(None));
        EpochRecovery {
            is_needed: may_have_lost_records || has_file,
            has_file,
            ..EpochRecovery::default()
        }
    }

    /// Extends the time that InitProducerId waits for the replicas.
    pub fn postpone_recovery_deadline(&mut self, by_us: u64) {
        self.wait_until = self.wait_until.plus_us(by_us);
    }

    pub fn epoch_safety(&self, now: Time) -> EpochSafety {
        if self.pending.is_empty() {
            EpochSafety::Safe
        } else if now < self.wait_until {
            EpochSafety::Pending
        } else {
            EpochSafety::Unknown
        }
    }

    pub fn next_recovery_wakeup(&self) -> Option<Time> {
        (!self.pending.is_empty()).then_some(self.retry_at)
    }

    /// Call it when a partition of `__transaction_state` that has transactional ids was loaded.
    pub fn on_loaded(&mut self, now: Time, index: i32, image: &MetadataImage) {
        self.unchecked.insert(index);
        if std::mem::take(&mut self.is_needed) {
            let topics = image.topics_by_name();
            let partitions = topics.flat_map(|topic| {
                let indexes = (0..).zip(&topic.partitions);
                indexes.map(|(index, _)| ((topic.name.clone(), index), BTreeSet::new()))
            });
            self.pending = partitions.collect();
            self.wait_until = now.plus_ms(MAX_WAIT_MS);
        }
    }

    /// Drops the partitions that are known or deleted, and returns what each broker has yet to report. The leader alone
    /// is not enough: after a power loss any in-sync replica may be elected, and have more.
    fn unreported_partitions(
        &mut self,
        image: &MetadataImage,
    ) -> BTreeMap<BrokerId, Vec<MarkerTarget>> {
        let mut by_broker: BTreeMap<BrokerId, Vec<MarkerTarget>> = BTreeMap::new();
        self.pending.retain(|target, reported| {
            let topic = image.topic_by_name(&target.0);
            let partition = topic.and_then(|topic| topic.partition(PartitionIndex(target.1)));
            let Some(partition) = partition else {
                return false;
            };
            let mut is_pending = partition.leader.is_none();
            for broker in partition.isr.iter().filter(|id| !reported.contains(id)) {
                is_pending = true;
                let targets = by_broker.entry(*broker).or_default();
                if targets.len() < MAX_PARTITIONS_PER_REQUEST {
                    targets.push(target.clone());
                }
            }
            is_pending
        });
        by_broker
    }
}

fn describe_producers_request(targets: &[MarkerTarget]) -> DescribeProducersRequest {
    let topics = targets.chunk_by(|one, next| one.0 == next.0);
    let topics = topics.map(|targets| TopicRequest {
        name: targets[0].0.clone(),
        partition_indexes: targets.iter().map(|(_, index)| *index).collect(),
    });
    DescribeProducersRequest {
        topics: topics.collect(),
    }
}

impl TxnCoordinator {
    /// Must be called before a stop is marked as clean.
    pub(crate) fn save_epoch_recovery(
        &self,
        node: &mut BrokerNode,
        has_joined: bool,
    ) -> Result<(), String> {
        let recovery = &self.recovery;
        let may_have_ids =
            !has_joined || node.image.topic_by_name(TRANSACTION_STATE_TOPIC).is_some();
        let is_under_way = !recovery.pending.is_empty() || !recovery.unchecked.is_empty();
        if is_under_way || recovery.is_needed && may_have_ids {
            let written = node.dir.write_file(&mut *node.disk, UNCHECKED_FILE, &[]);
            return written.map_err(|error| error.to_string());
        }
        if recovery.has_file {
            // If the file cannot be removed, the next run checks once more.
            let _ = node.disk.remove(&node.dir.path().join(UNCHECKED_FILE));
        }
        Ok(())
    }

    /// Queries the replicas that are due, and writes the recovered epochs.
    pub(super) fn recover_producer_epochs(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        waits: &mut CoordinatorWaits,
        now: Time,
    ) {
        let recovery = &mut self.recovery;
        if recovery
            .next_recovery_wakeup()
            .is_some_and(|due| due <= now)
        {
            recovery.retry_at = now.plus_ms(RETRY_MS);
            waits.should_retry = true;
            for (broker, targets) in recovery.unreported_partitions(&node.image) {
                if node.peers.is_channel_free(broker, PeerChannel::Markers) {
                    let (request, purpose) = (
                        describe_producers_request(&targets),
                        PeerRequestPurpose::DescribeProducers,
                    );
                    node.send_peer_request(now, broker, VERSION, purpose, |writer| {
                        request.encode(writer, VERSION)
                    });
                }
            }
        }
        for index in std::mem::take(&mut self.recovery.unchecked) {
            if !self.raise_producer_epochs(node, replicas, now, index) {
                self.recovery.unchecked.insert(index);
            }
        }
    }

    /// Returns whether nothing is left to do for this partition of `__transaction_state`.
    fn raise_producer_epochs(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
        index: i32,
    ) -> bool {
        let may_write = can_write_shard(replicas, &self.shards, index);
        let highest = &self.recovery.highest;
        // A partition that is still loading is checked once it is loaded.
        let Some(shard) = self.shards.active_mut(index) else {
            return true;
        };
        if highest.is_empty() || !may_write {
            return highest.is_empty();
        }
        let mut turn = TxnOutput::default();
        let is_done = shard.raise_epochs(&mut turn, now, highest);
        self.apply_txn_output(node, replicas, now, index, turn);
        is_done
    }

    /// A replica's response to DescribeProducers. A partition with an error is asked again.
    pub(crate) fn on_producers_described(
        &mut self,
        now: Time,
        from: BrokerId,
        mut body: WireReader,
    ) {
        self.markers_due = true;
        let recovery = &mut self.recovery;
        let response = DescribeProducersResponse::decode(&mut body, VERSION).unwrap_or_default();
        for topic in response.topics {
            for partition in topic.partitions.iter().filter(|p| p.error_code == 0) {
                let target = (topic.name.clone(), partition.partition_index);
                if let Some(reported) = recovery.pending.get_mut(&target) {
                    reported.insert(from);
                    recovery.retry_at = now;
                }
                // No coordinator is behind epoch 0, which all producers without transactions have.
                for producer in partition.active_producers.iter() {
                    if let Ok(epoch @ 1..) = i16::try_from(producer.producer_epoch) {
                        let epoch = ProducerEpoch(epoch);
                        let highest = recovery.highest.entry(ProducerId(producer.producer_id));
                        highest.and_modify(|e| *e = epoch.max(*e)).or_insert(epoch);
                    }
                }
            }
        }
        let served = self.shards.active();
        recovery.unchecked.extend(served.map(|(index, _)| index));
    }
}
