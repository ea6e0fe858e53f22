//! ShareFetch (78): acknowledges records of a share group and acquires the next ones (KIP-932).
//!
//! Session epoch 0 opens a share session and may not acknowledge. Epoch −1 closes it: it may acknowledge, fetches nothing, and
//! releases what the member still holds. A request that renews locks (version 2, KIP-1222) fetches nothing either. The
//! response waits for records, and for its acknowledgements to be stored (`share_acknowledge`).
//!
//! Differs from Apache Kafka: a fetch begins after the partition that delivered first in the last one, and `max_bytes` is
//! not divided among partitions. A throttled response keeps its records, where Kafka leaves them locked and undelivered.
//! The leader archives batches that compaction has emptied, instead of having the consumer acknowledge them as gaps. A start
//! offset from `share.auto.offset.reset` is stored before any record is delivered, and so is the end of an expired lock
//! before its record is delivered again. If the log is shorter than the stored state when that is loaded, the group continues
//! at the log's end with a new state epoch; a leader that dies in the middle of that may have accepted records delivered
//! again. A session has at most 10,000 partitions, and a group id at most 32,767 bytes.

use klar_protocol::messages::share_fetch::ShareFetchRequest;
use klar_protocol::{ErrorCode, WireReader};
use klar_state::share_partition::AcquireLimits;

use super::share_acknowledge::{apply_acknowledgements, identify_member, new_share_request};
use super::share_response::share_error_response;
use super::share_wakeups::park_share_request;
use crate::parked::share::{DelayedShareRequest, PendingShareFetch};
use crate::partition_key::PartitionKey;
use crate::request::{HandlerResult, RequestContext, check_nested_entry_count};
use crate::share_sessions::{CLOSING_EPOCH, OPENING_EPOCH, ShareMemberKey};
use crate::state::Broker;

const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ShareFetchRequest::decode(reader, context.version)?;
    let named = request.topics.iter().map(|topic| topic.partitions.len());
    let forgotten = request.forgotten_topics_data.iter();
    check_nested_entry_count(named.chain(forgotten.map(|topic| topic.partitions.len())))?;
    let partitions = || {
        request.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|one| {
                (
                    (topic.topic_id, one.partition_index),
                    &one.acknowledgement_batches,
                )
            })
        })
    };
    let acknowledges = partitions().any(|(_, batches)| !batches.is_empty());
    let member = identify_member(request.group_id.as_deref(), request.member_id.as_deref());
    let Some(member) = member.filter(|_| is_consistent(&request, acknowledges)) else {
        return share_error_response(context, ErrorCode::InvalidRequest);
    };
    broker
        .connections
        .on_group_request(context.connection, &member.group);
    let added: Vec<PartitionKey> = partitions().map(|(key, _)| key).collect();
    let updated = update_session(broker, context, &request, &member, &added);
    let mut delayed = new_share_request(broker, context, member);
    match updated {
        Ok(()) => {}
        Err(error @ ErrorCode::ShareSessionLimitReached) => {
            delayed.rejection = Some(error);
            delayed.deadline = context.now.plus_ms(request.max_wait_ms.max(0).into());
            return park_share_request(broker, delayed);
        }
        Err(error) => return share_error_response(context, error),
    }
    if acknowledges {
        let acknowledgements = partitions().map(|(key, batches)| {
            let batches = batches.iter();
            (
                key,
                batches.map(|one| {
                    (
                        one.first_offset,
                        one.last_offset,
                        &one.acknowledge_types[..],
                    )
                }),
            )
        });
        apply_acknowledgements(broker, &mut delayed, acknowledgements, request.is_renew_ack);
    }
    if request.share_session_epoch == CLOSING_EPOCH {
        broker.shares.close_session(context.now, &delayed.member);
    } else if request.max_records > 0 && request.max_bytes > 0 {
        delayed.fetch = pending_fetch(broker, &request, &delayed);
    }
    park_share_request(broker, delayed)
}

fn is_consistent(request: &ShareFetchRequest, acknowledges: bool) -> bool {
    let limits = [
        request.max_bytes,
        request.min_bytes,
        request.max_records,
        request.max_wait_ms,
    ];
    (!request.is_renew_ack || limits == [0; 4])
        && (request.share_session_epoch != OPENING_EPOCH || !acknowledges)
        && [BATCH_OPTIMIZED, RECORD_LIMIT].contains(&request.share_acquire_mode)
}

/// Opens or continues the member's session. It keeps its locks in the partitions that leave the session.
fn update_session(
    broker: &mut Broker,
    context: &RequestContext,
    request: &ShareFetchRequest,
    member: &ShareMemberKey,
    added: &[PartitionKey],
) -> Result<(), ErrorCode> {
    let (shares, epoch) = (&mut broker.shares, request.share_session_epoch);
    let mut forgotten = Vec::new();
    if epoch == OPENING_EPOCH {
        let replaced = shares.sessions.remove(member);
        shares.leave_partitions(context.now, member, &replaced, false);
        let limit = broker.node.config_number("group.share.max.share.sessions");
        let limit = usize::try_from(limit).unwrap_or(0);
        shares.sessions.open(member, context.connection, limit)?;
    } else {
        shares.sessions.advance_epoch(member, epoch)?;
        if epoch == CLOSING_EPOCH {
            return Ok(());
        }
        for topic in &request.forgotten_topics_data {
            forgotten.extend(
                topic
                    .partitions
                    .iter()
                    .map(|index| (topic.topic_id, *index)),
            );
        }
    }
    let updated = shares.sessions.update_partitions(member, added, &forgotten);
    match updated {
        Ok(()) => shares.leave_partitions(context.now, member, &forgotten, false),
        Err(_) => shares.close_session(context.now, member),
    }
    updated
}

/// The limits of a request, capped by the broker's own limit and by the client's quota.
fn pending_fetch(
    broker: &mut Broker,
    request: &ShareFetchRequest,
    delayed: &DelayedShareRequest,
) -> Option<PendingShareFetch> {
    let context = &delayed.context;
    let max_bytes = i64::from(request.max_bytes).min(broker.node.config_number("fetch.max.bytes"));
    let quota_bytes = broker.quotas.max_fetch_bytes(context.connection);
    let max_bytes = usize::try_from(max_bytes).unwrap_or(0);
    let max_bytes = max_bytes.min(quota_bytes.unwrap_or(usize::MAX)).max(1);
    let connection = broker.connections.get(context.connection);
    let session = broker.shares.sessions.get_mut(&delayed.member)?;
    Some(PendingShareFetch {
        session_id: session.id,
        client_id: connection
            .map(|known| known.client_id().to_owned())
            .unwrap_or_default(),
        partitions: session.rotated_partitions(),
        limits: AcquireLimits {
            max_records: request.max_records.into(),
            batch_size: request.batch_size.into(),
            is_record_limit: request.share_acquire_mode == RECORD_LIMIT,
        },
        min_bytes: usize::try_from(request.min_bytes).map_or(0, |bytes| bytes.min(max_bytes)),
        max_bytes,
        deadline: context.now.plus_ms(request.max_wait_ms.max(0).into()),
        has_expired: false,
    })
}
