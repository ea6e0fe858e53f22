//! DescribeLogDirs: the sizes of the followed replicas, and whole directories while a view shows them.

use klar_base::ids::PartitionIndex;
use klar_client::ClientError;
use klar_client::admin_requests::describe_log_dirs;
use klar_model::{LogDir, LogSize, one_line};
use klar_protocol::messages::describe_log_dirs::{DescribeLogDirsResponse, DescribeLogDirsResult};
use klar_protocol::{DecodeError, ErrorCode};

use super::offsets::derive_replicas;
use super::{ProbeDecodeResult, ProbeDecoder, ProbeEncodeResult, ProbeEncoder, valid_size};
use crate::model::{RemoteClusterModel, update};

/// Before this version, an error appears as an empty response (KIP-784).
const FIRST_VERSION_WITH_ERROR: i16 = 3;

pub fn request_followed(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let topics =
        model.followed_where(|_, partition| partition.replica(encoder.broker).is_some())?;
    let request = describe_log_dirs(Some(topics));
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn request_all(model: &mut RemoteClusterModel, encoder: ProbeEncoder<'_>) -> ProbeEncodeResult {
    let request = describe_log_dirs(None);
    model
        .visible_rows
        .sizes
        .then(|| request.encode(encoder.writer, encoder.version))
}

pub fn handle_followed(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    update_sizes(model, decoder).map(drop)
}

pub fn handle_all(model: &mut RemoteClusterModel, decoder: &mut ProbeDecoder) -> ProbeDecodeResult {
    let dirs: Vec<LogDir> = update_sizes(model, decoder)?.iter().map(log_dir).collect();
    if let Some(broker) = model.brokers.get_mut(&decoder.broker) {
        broker.snapshot.log_bytes = dirs
            .iter()
            .map(|dir| dir.bytes)
            .fold(0, u64::saturating_add);
        update(&mut broker.log_dirs, dirs, &mut model.changes);
    }
    Ok(())
}

fn update_sizes(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> Result<Vec<DescribeLogDirsResult>, DecodeError> {
    let response = DescribeLogDirsResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    decoder.record_error(response.error_code);
    if decoder.version < FIRST_VERSION_WITH_ERROR && response.results.is_empty() {
        decoder.record_error(ErrorCode::ClusterAuthorizationFailed.code());
    }
    for topic in response.results.iter().flat_map(|dir| &dir.topics) {
        // A future log is a replica that is being moved to another directory.
        for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
            model.edit_partition(
                &topic.name,
                PartitionIndex(log.partition_index),
                |partition| {
                    let mut replicas = partition.replicas.iter_mut();
                    if let Some(replica) = replicas.find(|replica| replica.broker == decoder.broker)
                    {
                        replica.size = valid_size(log.partition_size)
                            .map(|bytes| LogSize { bytes, segments: 0 });
                    }
                    derive_replicas(partition);
                },
            );
        }
    }
    Ok(response.results)
}

fn log_dir(dir: &DescribeLogDirsResult) -> LogDir {
    let logs = dir.topics.iter().flat_map(|topic| &topic.partitions);
    LogDir {
        path: one_line(&dir.log_dir).into(),
        error: (dir.error_code != 0).then(|| ClientError::broker(dir.error_code, None).name()),
        replicas: logs.clone().count() as u64,
        bytes: logs
            .filter_map(|log| valid_size(log.partition_size))
            .fold(0, u64::saturating_add),
        total_bytes: valid_size(dir.total_bytes),
        usable_bytes: valid_size(dir.usable_bytes),
    }
}
