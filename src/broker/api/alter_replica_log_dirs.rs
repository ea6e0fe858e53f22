//! AlterReplicaLogDirs (34): moves replicas between a broker's directories.
//!
//! A broker has one directory, so a replica can be moved only to where it is. Any other is LOG_DIR_NOT_FOUND.
//!
//! Differs from Apache Kafka: a broker has only one log directory.

use std::collections::BTreeMap;
use std::path::Path;

use crate::node::Node;
use crate::replicas::Replicas;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = AlterReplicaLogDirsRequest::decode(reader, asked.version)?;
    let topics = request.dirs.iter().flat_map(|dir| &dir.topics);
    check_lists(topics.map(|topic| topic.partitions.len()))?;
    // A partition named twice is answered once.
    let mut topics: BTreeMap<String, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for dir in request.dirs {
        let is_here = Path::new(&dir.path) == broker.node.dir.path();
        for topic in dir.topics {
            for index in topic.partitions {
                let error = match is_here {
                    false => ErrorCode::LogDirNotFound,
                    true if hosts(&broker.node, &broker.replicas, &topic.name, index) => {
                        ErrorCode::None
                    }
                    true => ErrorCode::UnknownTopicOrPartition,
                };
                let results = topics.entry(topic.name.clone()).or_default();
                results.insert(index, error);
            }
        }
    }
    let results = topics.into_iter();
    let result = |(partition_index, error)| AlterReplicaLogDirPartitionResult {
        partition_index,
        error_code: asked.code(error),
    };
    let response = AlterReplicaLogDirsResponse {
        results: results
            .map(|(topic_name, partitions)| AlterReplicaLogDirTopicResult {
                topic_name,
                partitions: partitions.into_iter().map(result).collect(),
            })
            .collect(),
        ..AlterReplicaLogDirsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn hosts(node: &Node, replicas: &Replicas, topic: &str, index: i32) -> bool {
    let topic = node.image.topic_named(topic);
    let hosted = topic.and_then(|topic| replicas.topics.get(&topic.id));
    let partition = usize::try_from(index)
        .ok()
        .and_then(|index| hosted?.partitions.get(index));
    partition.is_some_and(|partition| partition.log.is_some())
}
