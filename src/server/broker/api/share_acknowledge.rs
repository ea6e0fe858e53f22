//! ShareAcknowledge (79): accepts, releases or rejects acquired records, or renews their locks (KIP-932, KIP-1222).
//!
//! The acknowledgements of one partition take effect together or not at all. They are confirmed once the share coordinator
//! has committed them (S2). Session epoch −1 closes the share session afterwards. ShareFetch acknowledges in the same way.
//!
//! Differs from Apache Kafka: an acknowledgement that cannot be stored is not rolled back. It gets COORDINATOR_NOT_AVAILABLE
//! after 10 s, and still takes effect if the coordinator returns while this broker leads. The stored start offset includes
//! the last acknowledgement, where Kafka stores it with the next one. A broker that does not lead the partition responds
//! with NOT_LEADER_OR_FOLLOWER and the leader instead of UNKNOWN_TOPIC_OR_PARTITION.

use std::collections::BTreeMap;

use klar_protocol::messages::share_acknowledge::ShareAcknowledgeRequest;
use klar_protocol::{ApiKey, ErrorCode, WireReader};
use klar_state::group::{MAX_TEXT_BYTES, is_valid_share_member_id};
use klar_state::share_partition::parse_acknowledgements;

use super::share_response::share_error_response;
use super::share_wakeups::park_share_request;
use crate::authorization::denied_share_topics;
use crate::parked::share::DelayedShareRequest;
use crate::partition_key::PartitionKey;
use crate::request::{HandlerResult, RequestContext, check_nested_entry_count};
use crate::share_sessions::{CLOSING_EPOCH, ShareMemberKey};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ShareAcknowledgeRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.topics.iter().map(|topic| topic.partitions.len()))?;
    let Some(member) = identify_member(request.group_id.as_deref(), request.member_id.as_deref())
    else {
        return share_error_response(context, ErrorCode::InvalidRequest);
    };
    let epoch = request.share_session_epoch;
    if let Err(error) = broker.shares.sessions.advance_epoch(&member, epoch) {
        return share_error_response(context, error);
    }
    let mut delayed = new_share_request(broker, context, member);
    let acknowledgements = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|one| {
                (
                    one.first_offset,
                    one.last_offset,
                    &one.acknowledge_types[..],
                )
            });
            ((topic.topic_id, partition.partition_index), batches)
        })
    });
    apply_acknowledgements(broker, &mut delayed, acknowledgements, request.is_renew_ack);
    if epoch == CLOSING_EPOCH {
        broker.shares.close_session(context.now, &delayed.member);
    }
    park_share_request(broker, delayed)
}

/// The sender of a share request; `None` if its ids are invalid.
pub(super) fn identify_member(group: Option<&str>, member: Option<&str>) -> Option<ShareMemberKey> {
    let group = group.filter(|id| id.len() <= MAX_TEXT_BYTES);
    let member = member.filter(|id| is_valid_share_member_id(id));
    Some(ShareMemberKey {
        group: group?.into(),
        id: member?.into(),
    })
}

pub(super) fn new_share_request(
    broker: &mut Broker,
    context: &RequestContext,
    member: ShareMemberKey,
) -> DelayedShareRequest {
    let settings = broker
        .node
        .settings
        .share_group(&broker.node.image, &member.group);
    if context.api == ApiKey::ShareFetch
        && let Some(connection) = broker.connections.get_mut(context.connection)
    {
        connection.on_fetch(settings.isolation);
    }
    let arrival = broker.shares.next_arrival();
    DelayedShareRequest::new(context, member, settings.lock_duration_ms, arrival)
}

/// Applies each partition's batches: first offset, last offset and acknowledgement types. If a request names a partition
/// twice, the last entry counts.
pub(super) fn apply_acknowledgements<'a, B>(
    broker: &mut Broker,
    request: &mut DelayedShareRequest,
    partitions: impl Iterator<Item = (PartitionKey, B)>,
    may_renew: bool,
) where
    B: Iterator<Item = (i64, i64, &'a [i8])>,
{
    let partitions: BTreeMap<PartitionKey, B> = partitions.collect();
    let denied = denied_share_topics(broker, &request.context, partitions.keys());
    let (mut without_batches, mut has_applied) = (Vec::new(), false);
    for (key, batches) in partitions {
        let result = match parse_acknowledgements(batches, may_renew) {
            _ if !broker.replicas.topics.contains_key(&key.0) => {
                Err((ErrorCode::UnknownTopicId, None))
            }
            Err(error) => Err((error.code(), None)),
            Ok(_) if denied.contains(&key.0) => Err((ErrorCode::TopicAuthorizationFailed, None)),
            Ok(_) if broker.replicas.partition(key).is_none() => {
                Err((ErrorCode::UnknownTopicOrPartition, None))
            }
            Ok(ranges) if ranges.is_empty() => {
                without_batches.push(key);
                continue;
            }
            Ok(ranges) => {
                has_applied = true;
                broker
                    .shares
                    .acknowledge(&broker.replicas, request, key, &ranges)
            }
        };
        request.result_mut(key).acknowledge_error = result.err();
    }
    // As in Kafka, a partition without acknowledgements has a result only beside one that has some.
    for key in without_batches.into_iter().filter(|_| has_applied) {
        request.result_mut(key);
    }
}
