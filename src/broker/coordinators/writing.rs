//! Appends the coordinators' records to the partitions of internal topics.

use bytes::Bytes;
use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Time};
use klar_wire::EncodeError;
use klar_wire::records::BatchBuilder;

use super::loading::CoordinatorShards;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::PartitionRole;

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
pub(super) fn write_coordinator_records<R>(
    node: &mut BrokerNode,
    replicas: &mut ReplicaManager,
    now: Time,
    (key, epoch, transaction): AppendTarget,
    records: &[R],
    encode: impl Fn(&R) -> Result<KeyValue, EncodeError>,
    may_end: impl Fn(usize) -> bool,
) -> Result<Option<Offset>, String> {
    let (mut from, mut end) = (0, None);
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
            let (key, value) = encode(record).map_err(|error| error.to_string())?;
            batch.push(now.as_ms(), Some(&key), value.as_deref(), &[]);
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
    let appended = log.append(&mut *node.disk, now, batch, epoch);
    replicas.report_log_events(node, now, key);
    let appended = appended.map_err(|error| error.to_string())?;
    replicas.on_leader_append(node, now, key, count as u64, bytes);
    Ok(appended.last + 1)
}
