//! AlterReplicaLogDirs (34): moves replicas between a broker's directories.
//!
//! A broker has one directory, so a replica can be moved only to where it is. Any other is LOG_DIR_NOT_FOUND.
//!
//! Differs from Apache Kafka: a broker has only one log directory.

use std::collections::BTreeMap;
use std::path::Path;

use klar_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use klar_protocol::{ErrorCode, WireReader};

use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AlterReplicaLogDirsRequest::decode(reader, context.version)?;
    let topics = request.dirs.iter().flat_map(|dir| &dir.topics);
    check_nested_entry_count(topics.map(|topic| topic.partitions.len()))?;
    // A duplicate partition gets one result.
    let mut topics: BTreeMap<String, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for dir in request.dirs {
        let is_here = Path::new(&dir.path) == broker.node.dir.path();
        for topic in dir.topics {
            for index in topic.partitions {
                let error = match is_here {
                    false => ErrorCode::LogDirNotFound,
                    true if hosts_partition(&broker.node, &broker.replicas, &topic.name, index) => {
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
        error_code: context.error_code(error),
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
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn hosts_partition(node: &BrokerNode, replicas: &ReplicaManager, topic: &str, index: i32) -> bool {
    let topic = node.image.topic_by_name(topic);
    let hosted = topic.and_then(|topic| replicas.topics.get(&topic.id));
    let partition = usize::try_from(index)
        .ok()
        .and_then(|index| hosted?.partitions.get(index));
    partition.is_some_and(|partition| partition.log.is_some())
}
