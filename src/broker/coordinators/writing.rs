//! Appends what coordinators decide to the partitions of internal topics.

use bytes::Bytes;

use super::loading::Shards;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::partition::Role;
use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Time};
use klar_wire::EncodeError;
use klar_wire::records::BatchBuilder;

/// Bytes of records put into one batch where it may end.
const BATCH_BYTES: usize = 512 * 1024;

/// The sequence of batches that a coordinator writes in a producer's transaction: it writes each record once.
const NO_SEQUENCE: i32 = -1;

/// Where records go: a partition this broker leads in an epoch, as part of a producer's transaction if there is one.
type Place = (
    PartitionKey,
    LeaderEpoch,
    Option<(ProducerId, ProducerEpoch)>,
);

/// A record's key, and its value unless it says that something is gone.
type KeyValue = (Bytes, Option<Bytes>);

/// Whether what is decided in a partition of an internal topic can be written now.
pub(crate) fn may_write<S>(replicas: &Replicas, led: &Shards<S>, index: i32) -> bool {
    let coordinator = led.by_partition.get(&index);
    let partition = coordinator.and_then(|c| replicas.partition(c.key));
    match partition.map(|partition| &partition.role) {
        Some(Role::Leader(leader)) => leader.judge_append().is_ok(),
        _ => false,
    }
}

/// Appends records to a partition, and returns where they end. A batch may end before the records for which `may_end` says
/// so.
pub(super) fn write_state<R>(
    node: &mut Node,
    replicas: &mut Replicas,
    now: Time,
    (key, epoch, transaction): Place,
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
        end = Some(append_state(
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

fn append_state(
    node: &mut Node,
    replicas: &mut Replicas,
    now: Time,
    (key, epoch): (PartitionKey, LeaderEpoch),
    batch: Bytes,
    count: usize,
) -> Result<Offset, String> {
    let topic = replicas.topics.get_mut(&key.0);
    let partition = topic.and_then(|topic| topic.partition_mut(key.1));
    let log = partition.and_then(|partition| partition.log.as_mut());
    let log = log.ok_or("its log is gone")?;
    let bytes = batch.len();
    let appended = log.append(&mut *node.disk, now, batch, epoch);
    replicas.take_log_notes(node, now, key);
    let appended = appended.map_err(|error| error.to_string())?;
    replicas.on_appended(node, now, key, count as u64, bytes);
    Ok(appended.last + 1)
}
