//! Appends the coordinators' records to the partitions of internal topics.

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Time};
use klar_protocol::EncodeError;
use klar_protocol::records::BatchBuilder;
use klar_state::group::GroupRecord;
use klar_state::share_state::ShareStateRecord;
use klar_state::txn::TxnRecord;

use super::loading::CoordinatorShards;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::PartitionRole;
use crate::wall_history::WallHistory;

/// The size after which a batch ends at the next allowed record.
const BATCH_BYTES: usize = 512 * 1024;

/// The sequence of batches that a coordinator writes in a producer's transaction. It needs none, because it writes each
/// record once.
const NO_SEQUENCE: i32 = -1;

/// Where records go: a partition this broker leads in an epoch, as part of a producer's transaction if there is one.
type AppendTarget = (
    PartitionKey,
    LeaderEpoch,
    Option<(ProducerId, ProducerEpoch)>,
);

/// A record's key, and its value unless it is a tombstone.
type KeyValue = (Bytes, Option<Bytes>);

/// A record of an internal topic.
pub(super) trait CoordinatorRecord: Clone {
    fn key_and_value(&self) -> Result<KeyValue, EncodeError>;

    /// Moves the timestamps in the value from cluster time to the wall clock.
    fn move_to_wall_clock(&mut self, history: &WallHistory);
}

impl CoordinatorRecord for GroupRecord {
    fn key_and_value(&self) -> Result<KeyValue, EncodeError> {
        self.encode()
    }

    fn move_to_wall_clock(&mut self, history: &WallHistory) {
        self.convert_timestamps(|ms| history.to_timestamp_ms(ms));
    }
}

impl CoordinatorRecord for TxnRecord {
    fn key_and_value(&self) -> Result<KeyValue, EncodeError> {
        self.encode()
    }

    fn move_to_wall_clock(&mut self, history: &WallHistory) {
        self.convert_timestamps(|ms| history.to_timestamp_ms(ms));
    }
}

impl CoordinatorRecord for ShareStateRecord {
    fn key_and_value(&self) -> Result<KeyValue, EncodeError> {
        self.encode()
    }

    fn move_to_wall_clock(&mut self, history: &WallHistory) {
        self.convert_timestamps(|ms| history.to_timestamp_ms(ms));
    }
}

fn encode_record(
    record: &impl CoordinatorRecord,
    history: &WallHistory,
) -> Result<KeyValue, EncodeError> {
    if history.is_always_zero() {
        return record.key_and_value();
    }
    let mut record = record.clone();
    record.move_to_wall_clock(history);
    record.key_and_value()
}

/// Whether a partition of an internal topic accepts appends now.
pub(crate) fn can_write_shard<S>(
    replicas: &ReplicaManager,
    shards: &CoordinatorShards<S>,
    index: i32,
) -> bool {
    let coordinator = shards.by_partition.get(&index);
    let partition = coordinator.and_then(|c| replicas.partition(c.key));
    match partition.map(|partition| &partition.role) {
        Some(PartitionRole::Leader(leader)) => leader.check_min_isr().is_ok(),
        _ => false,
    }
}

/// Appends records to a partition and returns their end offset. A batch may only end before a record for which
/// `may_end` is true.
pub(super) fn write_coordinator_records(
    node: &mut BrokerNode,
    replicas: &mut ReplicaManager,
    now: Time,
    (key, epoch, transaction): AppendTarget,
    records: &[impl CoordinatorRecord],
    may_end: impl Fn(usize) -> bool,
) -> Result<Option<Offset>, String> {
    node.disk.check_before_write(now);
    let (mut from, mut end) = (0, None);
    let timestamp_ms = node.wall_time(now).as_ms();
    while from < records.len() {
        let mut batch = match transaction {
            Some((id, epoch)) => {
                let batch = BatchBuilder::new().transactional();
                batch.producer(id, epoch, NO_SEQUENCE)
            }
            None => BatchBuilder::new(),
        };
        let mut taken = 0;
        for record in &records[from..] {
            let (key, value) =
                encode_record(record, &node.wall_history).map_err(|error| error.to_string())?;
            batch.push(timestamp_ms, Some(&key), value.as_deref(), &[]);
            taken += 1;
            if batch.bytes() >= BATCH_BYTES && may_end(from + taken) {
                break;
            }
        }
        from += taken;
        let batch = Bytes::from(batch.build().map_err(|error| error.to_string())?);
        end = Some(append_coordinator_batch(
            node,
            replicas,
            now,
            (key, epoch),
            batch,
            taken,
        )?);
    }
    Ok(end)
}

fn append_coordinator_batch(
    node: &mut BrokerNode,
    replicas: &mut ReplicaManager,
    now: Time,
    (key, epoch): (PartitionKey, LeaderEpoch),
    batch: Bytes,
    count: usize,
) -> Result<Offset, String> {
    let topic = replicas.topics.get_mut(&key.0);
    let partition = topic.and_then(|topic| topic.partition_mut(key.1));
    let log = partition.and_then(|partition| partition.log.as_mut());
    let log = log.ok_or("its log no longer exists")?;
    let bytes = batch.len();
    let wall_time = node.wall_time(now);
    let appended = log.append(&mut *node.disk, wall_time, batch, epoch);
    replicas.report_log_events(node, now, key);
    let appended = appended.map_err(|error| error.to_string())?;
    replicas.on_leader_append(node, now, key, count as u64, bytes);
    Ok(appended.last + 1)
}
