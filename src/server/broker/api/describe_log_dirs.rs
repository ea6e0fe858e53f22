//! DescribeLogDirs (35): how large the partitions hosted here are, and how far followers are behind.
//!
//! Differs from Apache Kafka: there is one directory; a follower's lag is counted from the high watermark it knows.

use klar_protocol::WireReader;
use klar_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
use klar_storage::Disk as _;

use super::requested_partition_set;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeLogDirsRequest::decode(reader, context.version)?;
    let requested = request.topics.as_ref();
    check_nested_entry_count(requested.into_iter().flatten().map(|t| t.partitions.len()))?;
    let requested =
        requested.map(|topics| requested_partition_set(topics, |t| (&t.topic, &t.partitions)));
    let is_wanted = |name: &str, index| {
        let wanted = requested.as_ref();
        wanted.is_none_or(|wanted| wanted.contains(&(name, index)))
    };
    let mut topics = Vec::new();
    for topic in broker.replicas.topics.values() {
        let hosted = (0..).zip(&topic.partitions);
        let hosted = hosted.filter(|(index, _)| is_wanted(&topic.name, *index));
        let partitions: Vec<DescribeLogDirsPartition> = hosted
            .filter_map(|(index, partition)| {
                let log = partition.log.as_ref()?;
                Some(DescribeLogDirsPartition {
                    partition_index: index,
                    partition_size: i64::try_from(log.bytes()).unwrap_or(i64::MAX),
                    offset_lag: (partition.high_watermark - log.log_end()).max(0),
                    is_future_key: false,
                })
            })
            .collect();
        if !partitions.is_empty() {
            topics.push(DescribeLogDirsTopic {
                name: topic.name.to_string(),
                partitions,
            });
        }
    }
    let path = broker.node.dir.path().to_owned();
    let space = broker.node.disk.volume_space(&path).ok().flatten();
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let response = DescribeLogDirsResponse {
        results: vec![DescribeLogDirsResult {
            log_dir: path.display().to_string(),
            topics,
            total_bytes: space.map_or(-1, |space| bytes(space.total_bytes)),
            usable_bytes: space.map_or(-1, |space| bytes(space.usable_bytes)),
            ..DescribeLogDirsResult::default()
        }],
        ..DescribeLogDirsResponse::default()
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}
