//! AssignReplicasToDirs (73): a broker reports to the controller that it lost replicas.
//!
//! The partitions of one request are independent. The response is sent once the resulting changes are committed.
//!
//! Differs from Apache Kafka: a broker has one log directory without an id, so replicas are only ever assigned to the
//! directory that stands for a lost one.

use klar_base::ids::{BrokerEpoch, BrokerId, PartitionIndex};
use klar_protocol::messages::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, DirectoryResult, PartitionResult,
    TopicData, TopicResult,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::ControllerError;

use super::brokers::check_controller_request;
use crate::control::error_codes::{change_error_code_and_message, metadata_error_code};
use crate::control_steps::controller::handle_lost_replica;
use crate::replicas::lost::LOST_DIRECTORY;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AssignReplicasToDirsRequest::decode(reader, context.version)?;
    let topics = request.directories.iter().flat_map(|d| &d.topics);
    check_nested_entry_count(topics.map(|topic| topic.partitions.len()))?;
    let mut response = AssignReplicasToDirsResponse::default();
    let from = BrokerId(request.broker_id);
    let epoch = BrokerEpoch(request.broker_epoch);
    match check_controller_request(&broker.node, &broker.control, from, epoch) {
        Err(error) => response.error_code = context.error_code(metadata_error_code(&error)),
        Ok(()) => {
            for directory in request.directories {
                let lost = directory.id == LOST_DIRECTORY;
                let topics = directory.topics.into_iter();
                let topics = topics
                    .map(|topic| assign_topic_replicas_to_dir(broker, context, from, lost, topic));
                response.directories.push(DirectoryResult {
                    id: directory.id,
                    topics: topics.collect(),
                });
            }
        }
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn assign_topic_replicas_to_dir(
    broker: &mut Broker,
    context: &RequestContext,
    from: BrokerId,
    lost: bool,
    topic: TopicData,
) -> TopicResult {
    let topic_id = topic.topic_id;
    let results = topic.partitions.into_iter().map(|partition| {
        let index = partition.partition_index;
        let result = if lost {
            handle_lost_replica(broker, context.now, from, (topic_id, PartitionIndex(index)))
        } else {
            let why = "klar's log directories have no ids.".to_owned();
            Err(ControllerError::InvalidRequest(why).into())
        };
        let code = result.map_or_else(
            |error| change_error_code_and_message(&error).0,
            |()| ErrorCode::None,
        );
        PartitionResult {
            partition_index: index,
            error_code: context.error_code(code),
        }
    });
    TopicResult {
        topic_id,
        partitions: results.collect(),
    }
}
