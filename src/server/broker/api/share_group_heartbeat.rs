//! ShareGroupHeartbeat (76): a member of a share group joins, receives its assignment, or leaves (KIP-932).
//!
//! A partition is assigned only once a share coordinator has its state. The heartbeat that first needs the state has it
//! created, and a later one brings the partition. The response is sent once everything that it reveals is committed.
//!
//! Differs from Apache Kafka: while partitions are being initialized, the heartbeat interval is 100 ms, and assignments are
//! computed without `share.assignment.interval.ms`. A member that reports its previous epoch gets its assignment again. The
//! assignor balances as Kafka's does, but may choose other members. The metadata of all members takes at most 8 MiB.

use klar_protocol::WireReader;
use klar_protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};
use klar_state::group::{
    ConsumerHeartbeatResult, GroupError, GroupReply, validate_share_heartbeat,
};

use crate::coordinator_steps::groups::{group_shard_index, update_group_shard};
use crate::coordinator_steps::share_groups::initialize_share_partitions;
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::group_responses::group_error_code;
use crate::coordinators::groups::ShardLookupError;
use crate::coordinators::share_responses::{ShareCoordinatorResponse, share_error_message};
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ShareGroupHeartbeatRequest::decode(reader, context.version)?;
    broker
        .connections
        .on_group_request(context.connection, &request.group_id);
    check_entry_count(request.subscribed_topic_names.as_ref().map_or(0, Vec::len))?;
    let name = &request.group_id;
    let index = validate_share_heartbeat(&request).map_err(ShardLookupError::from);
    let index = match index.and_then(|()| group_shard_index(broker, context, name)) {
        Ok(index) => index,
        Err(ShardLookupError::RetryLater) => return Ok(Disposition::RetryLater),
        Err(ShardLookupError::Rejected(error)) => {
            return error_response(&broker.node, &request, error).to_reply(context);
        }
    };
    let reply = update_group_shard(broker, context, index, true, |shard, caller| {
        shard.share_heartbeat(caller, &request)
    });
    let error = match reply {
        Ok((Some(GroupReply::ConsumerHeartbeat(Ok(result))), barrier)) => {
            initialize_share_partitions(broker, context.now, index, name);
            respond_once_committed(broker, context, success_response(result), vec![barrier]);
            return Ok(Disposition::Parked);
        }
        Ok((Some(GroupReply::ConsumerHeartbeat(Err(error))), _)) => error,
        Ok(_) => GroupError::NotAvailable,
        Err(error) => {
            // The heartbeat still counts, because it is not the member's fault that the coordinator cannot write.
            let _result = update_group_shard(broker, context, index, false, |shard, caller| {
                shard.keep_session_alive(caller, name, &request.member_id)
            });
            error
        }
    };
    error_response(&broker.node, &request, error).to_reply(context)
}

fn error_response(
    node: &BrokerNode,
    request: &ShareGroupHeartbeatRequest,
    error: GroupError,
) -> ShareCoordinatorResponse {
    let (group, member) = (&request.group_id, &request.member_id);
    let message = match error {
        GroupError::GroupNotFound if request.member_epoch > 0 => {
            format!("Share group {group} not found.")
        }
        GroupError::UnknownMember => format!("Member {member} is not a member of group {group}."),
        GroupError::GroupFull => format!(
            "The share group has reached its maximum capacity of {} members.",
            node.config_number("group.share.max.size")
        ),
        _ => share_error_message(error, group),
    };
    ShareCoordinatorResponse::Heartbeat(ShareGroupHeartbeatResponse {
        error_code: group_error_code(error).code(),
        error_message: Some(message),
        ..ShareGroupHeartbeatResponse::default()
    })
}

fn success_response(result: ConsumerHeartbeatResult) -> ShareCoordinatorResponse {
    let assignment = result.assignment.map(|partitions| {
        let topics = partitions
            .topics()
            .map(|(topic_id, indexes)| TopicPartitions {
                topic_id,
                partitions: indexes.iter().copied().collect(),
            });
        Assignment {
            topic_partitions: topics.collect(),
        }
    });
    ShareCoordinatorResponse::Heartbeat(ShareGroupHeartbeatResponse {
        member_id: Some(result.member_id),
        member_epoch: result.epoch,
        heartbeat_interval_ms: result.heartbeat_interval_ms,
        assignment,
        ..ShareGroupHeartbeatResponse::default()
    })
}
