//! DescribeLogDirs: the sizes of the followed replicas, and whole directories while a view shows them.

use klar_base::ids::PartitionIndex;
use klar_client::CallError;
use klar_client::admin_requests::describe_log_dirs;
use klar_inspect::{LogDir, LogSize, one_line};
use klar_wire::messages::describe_log_dirs::{DescribeLogDirsResponse, DescribeLogDirsResult};
use klar_wire::{DecodeError, ErrorCode};

use super::offsets::derive_replicas;
use super::{Asking, Read, Reading, Written, size};
use crate::findings::{Findings, update};

/// Before this version a refusal is an empty answer (KIP-784).
const FIRST_WITH_ERROR: i16 = 3;

pub fn ask_followed(found: &mut Findings, asking: Asking<'_>) -> Written {
    let topics = found.followed_where(|_, partition| partition.replica(asking.broker).is_some())?;
    let request = describe_log_dirs(Some(topics));
    Some(request.encode(asking.writer, asking.version))
}

pub fn ask_all(found: &mut Findings, asking: Asking<'_>) -> Written {
    let request = describe_log_dirs(None);
    found
        .sight
        .sizes
        .then(|| request.encode(asking.writer, asking.version))
}

pub fn read_followed(found: &mut Findings, reading: &mut Reading) -> Read {
    take_sizes(found, reading).map(drop)
}

pub fn read_all(found: &mut Findings, reading: &mut Reading) -> Read {
    let dirs: Vec<LogDir> = take_sizes(found, reading)?.iter().map(log_dir).collect();
    if let Some(broker) = found.brokers.get_mut(&reading.broker) {
        broker.shown.log_bytes = dirs
            .iter()
            .map(|dir| dir.bytes)
            .fold(0, u64::saturating_add);
        update(&mut broker.log_dirs, dirs, &mut found.changes);
    }
    Ok(())
}

fn take_sizes(
    found: &mut Findings,
    reading: &mut Reading,
) -> Result<Vec<DescribeLogDirsResult>, DecodeError> {
    let answer = DescribeLogDirsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    reading.fails(answer.error_code);
    if reading.version < FIRST_WITH_ERROR && answer.results.is_empty() {
        reading.fails(ErrorCode::ClusterAuthorizationFailed.code());
    }
    for topic in answer.results.iter().flat_map(|dir| &dir.topics) {
        // A future log is a copy on its way to another directory.
        for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
            found.edit(
                &topic.name,
                PartitionIndex(log.partition_index),
                |partition| {
                    let mut replicas = partition.replicas.iter_mut();
                    if let Some(replica) = replicas.find(|replica| replica.broker == reading.broker)
                    {
                        replica.size =
                            size(log.partition_size).map(|bytes| LogSize { bytes, segments: 0 });
                    }
                    derive_replicas(partition);
                },
            );
        }
    }
    Ok(answer.results)
}

fn log_dir(dir: &DescribeLogDirsResult) -> LogDir {
    let logs = dir.topics.iter().flat_map(|topic| &topic.partitions);
    LogDir {
        path: one_line(&dir.log_dir).into(),
        error: (dir.error_code != 0).then(|| CallError::broker(dir.error_code, None).name()),
        replicas: logs.clone().count() as u64,
        bytes: logs
            .filter_map(|log| size(log.partition_size))
            .fold(0, u64::saturating_add),
        total_bytes: size(dir.total_bytes),
        usable_bytes: size(dir.usable_bytes),
    }
}
