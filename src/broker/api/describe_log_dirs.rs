//! DescribeLogDirs (35): how large the partitions hosted here are, and how far followers are behind.
//!
//! Differs from Apache Kafka: there is one directory; a follower's lag is counted from the high watermark it knows.

use super::named_partitions;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_wire::Reader;
use klar_wire::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeLogDirsRequest::decode(reader, asked.version)?;
    let named = request.topics.as_ref();
    check_lists(named.into_iter().flatten().map(|t| t.partitions.len()))?;
    let named = named.map(|topics| named_partitions(topics, |t| (&t.topic, &t.partitions)));
    let is_wanted = |name: &str, index| {
        let wanted = named.as_ref();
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
    let room = broker.node.disk.room(&path).ok().flatten();
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let response = DescribeLogDirsResponse {
        results: vec![DescribeLogDirsResult {
            log_dir: path.display().to_string(),
            topics,
            total_bytes: room.map_or(-1, |room| bytes(room.total_bytes)),
            usable_bytes: room.map_or(-1, |room| bytes(room.usable_bytes)),
            ..DescribeLogDirsResult::default()
        }],
        ..DescribeLogDirsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}
