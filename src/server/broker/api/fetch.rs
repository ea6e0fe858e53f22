//! Fetch (1): returns record batches from the requested offsets, and waits if there are none yet.
//!
//! A response carries whole batches, starting with the one that contains the offset. The first batch is returned even
//! if it exceeds the limits. Sessions follow KIP-227. A fetch that finds less than `min_bytes` waits until there is
//! more or `max_wait_ms` has passed. If `min_bytes` is more than its partitions may return, it always waits that long.
//! From version 12 on, the response names the epoch at which the logs diverge (KIP-595). A session that holds the id
//! of a topic that was deleted and created again gets INCONSISTENT_TOPIC_ID (KIP-516).
//!
//! A fetch with a replica id reads up to the log end and reports the follower's position to the leader. A fetch of the
//! metadata topic goes to the quorum (`quorum_log`).
//!
//! A `read_committed` consumer gets the records below the last stable offset, and the aborted transactions among them.
//!
//! With `replica.selector.class`, the leader sends a consumer to a follower in its rack (`fetch_from_follower`), which
//! serves it up to its own high watermark.
//!
//! Differs from Apache Kafka: a follower serves only consumers that name a rack, and only if `replica.selector.class` is
//! set. Only records count towards `consumer_byte_rate`. A negative partition_max_bytes counts as 0 instead of causing
//! an internal error. Consumers get no batches that compaction has emptied; where no record follows removed offsets,
//! they get a commit marker without a producer.

use klar_base::ids::{BrokerId, ConnectionId, LeaderEpoch, Offset, PartitionIndex, Time, TopicId};
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::Isolation;
use klar_protocol::messages::fetch::{FetchRequest, FetchResponse};
use klar_protocol::records::{CompressionCodec, GapMarker};
use klar_protocol::{ErrorCode, RecordRanges, WireReader};
use klar_state::quorum::QuorumFetchRequest;
use klar_storage::ConsumerRead;

use super::fetch_bytes::bytes_towards_min_bytes;
use super::fetch_from_follower::redirect_to_rack;
use super::fetch_log::{
    VisibleRecords, first_batch, first_compressed, read_log_for_fetch, visible_records,
};
use super::fetch_partitions::{is_topic_recreated, parse_fetch_partitions};
use super::fetch_response::{build_fetch_response, track_waiting_fetch};
use super::replica_fetch::{fetching_follower, validate_follower_fetch};
use super::{check_is_leader, check_leader_epoch};
use crate::authorization::mark_denied_partitions;
use crate::control_steps::quorum_log::handle_metadata_fetch;
use crate::delivery_tracking::record_watched_fetch;
use crate::fetch_sessions::{
    self, FetchContext, FetchSessionError, FetchTopicRef, RequestedPartition,
};
use crate::node::BrokerNode;
use crate::parked::ParkedRequest;
use crate::parked::fetch::{DelayedFetch, FetchReadLimits, FetchingFollower};
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::{HostedPartition, PartitionRole};
use crate::replicas::roles::find_partition_mut;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 13;
const FIRST_VERSION_WITH_SESSIONS: i16 = 7;
/// The first version whose clients all hide markers from the application. The reader of kafka-go, which does not, uses
/// at most version 10.
const FIRST_VERSION_SKIPPING_MARKERS: i16 = 11;
const READ_COMMITTED: i8 = 1;

/// The result of reading one partition for a fetch.
#[derive(Debug, Default)]
pub(super) struct PartitionFetchResult {
    pub error: Option<ErrorCode>,
    pub high_watermark: i64,
    pub last_stable: i64,
    /// The offset up to which the requester may read.
    pub readable_end: Offset,
    pub log_start: i64,
    pub diverging: Option<(LeaderEpoch, Offset)>,
    pub records: RecordRanges,
    /// How many records a consumer gets. Those for followers are not counted.
    pub record_count: u64,
    pub records_end: Option<Offset>,
    pub visible: VisibleRecords,
    /// The base offset and the codec of the first batch for a consumer.
    pub first_batch: Option<(Offset, CompressionCodec)>,
    pub first_compressed: Option<(Offset, CompressionCodec)>,
    /// The current leader, if it is another broker.
    pub current_leader: Option<(BrokerId, LeaderEpoch)>,
    /// Whether the response has a list of aborted transactions, as opposed to null.
    pub has_aborted_list: bool,
    pub aborted: Vec<klar_storage::AbortedTransaction>,
    /// The partition, if its log was read.
    pub read_from: Option<PartitionKey>,
    /// The follower from which the consumer should fetch instead.
    pub preferred_replica: Option<BrokerId>,
    /// Whether the fetching follower has yet to learn the high watermark, for which its consumers wait.
    pub has_new_high_watermark: bool,
}

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = FetchRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.topics.iter().map(|topic| topic.partitions.len()))?;
    if let Some(fetch) = QuorumFetchRequest::from_request(&request) {
        broker.quotas.exempt_request(context.connection);
        let cluster_id = request.cluster_id.as_deref();
        return handle_metadata_fetch(broker, context, cluster_id, request.max_wait_ms, fetch);
    }
    let replica = fetching_follower(context.version, &request);
    if replica.is_none() {
        if let Some(connection) = broker.connections.get_mut(context.connection) {
            connection.on_fetch(match request.isolation_level {
                READ_COMMITTED => Isolation::ReadCommitted,
                _ => Isolation::ReadUncommitted,
            });
        }
    } else {
        broker.quotas.exempt_request(context.connection);
    }
    let (fetch_context, mut partitions) = match begin_fetch(broker, context, &request) {
        Ok(begun) => begun,
        Err(error) => return session_error_response(context, error),
    };
    mark_denied_partitions(broker, context, &mut partitions, replica.is_some());
    let limits = limits_of(broker, context, &request, replica.is_some());
    let (node, replicas) = (&mut broker.node, &mut broker.replicas);
    let (mut results, bytes) =
        read_fetch_partitions(node, replicas, context.now, &partitions, limits, replica);
    if limits.is_rack_aware && replica.is_none() {
        redirect_to_rack(node, replicas, &request.rack_id, &partitions, &mut results);
    }
    if broker.fetch_watches.has_watches() && replica.is_none() {
        for (requested, result) in partitions.iter().zip(&results) {
            if let Some(key) = result.read_from {
                record_watched_fetch(broker, context, key, Offset(requested.fetch_offset));
            }
        }
    }

    let (node, replicas) = (&mut broker.node, &mut broker.replicas);
    let immediate = (partitions.is_empty() && !fetch_context.skips_idle_partitions)
        || request.max_wait_ms <= 0
        || results
            .iter()
            .any(PartitionFetchResult::needs_immediate_response);
    let counted = if immediate || bytes >= limits.min_bytes {
        bytes
    } else {
        bytes_towards_min_bytes(node, replicas, &partitions, &results)
    };
    if immediate || counted >= limits.min_bytes {
        return build_fetch_response(broker, context, fetch_context, &partitions, results);
    }
    let deadline = Some(context.now.plus_ms(i64::from(request.max_wait_ms)));
    if fetch_context.skips_idle_partitions {
        replicas.busy.partial_fetches.insert(context.connection);
    }
    let wait = Box::new(DelayedFetch {
        context: context.clone(),
        fetch_context,
        watched: watch_fetch_partitions(node, replicas, context.connection, &partitions),
        partitions,
        limits,
        replica,
        accumulated_bytes: counted,
    });
    track_waiting_fetch(broker, &wait, &results);
    broker
        .parked
        .park(context.connection, deadline, ParkedRequest::Fetch(wait));
    Ok(Disposition::Parked)
}

/// Finds the request's session, and the partitions to read.
fn begin_fetch(
    broker: &mut Broker,
    context: &RequestContext,
    request: &FetchRequest,
) -> Result<(FetchContext, Vec<RequestedPartition>), FetchSessionError> {
    let by_id = context.version >= FIRST_VERSION_WITH_TOPIC_IDS;
    let (named, forgotten) = parse_fetch_partitions(&broker.node, &broker.replicas, request, by_id);
    let mut session = session_request(request, context, by_id);
    if let Some(follower) = fetching_follower(context.version, request) {
        let busy = &mut broker.replicas.busy;
        busy.expire_idle_partitions(context.now);
        if broker.node.image.broker(follower.id).is_some() {
            busy.last_fetches.insert(follower.id, context.now);
        }

        // A partition that becomes busy completes a fetch that has skipped it, whatever its size.
        let may_skip = by_id && request.min_bytes <= 1;
        session.busy_generations = may_skip.then_some(busy.generations);
    }
    if session.busy_generations.is_some() && request.session_epoch > 0 {
        // The follower's position in these has changed. An unknown one gets its error from a sweep.
        for requested in &named {
            let id = resolve_fetch_topic(&broker.node, &broker.replicas, &requested.topic);
            if !id.is_ok_and(|id| {
                broker
                    .replicas
                    .mark_busy_if_known((id, requested.partition))
            }) {
                session.busy_generations = None;
            }
        }
    }
    let fresh_id = new_fetch_session_id(&mut broker.node);
    let sessions = &mut broker.sessions;
    let (fetch_context, mut partitions) =
        sessions.new_fetch_context(context.now, session, named, &forgotten, fresh_id)?;
    if fetch_context.skips_idle_partitions {
        partitions = sessions.busy_partitions(fetch_context, broker.replicas.busy.busy_keys());
    }
    Ok((fetch_context, partitions))
}

fn session_request(
    request: &FetchRequest,
    context: &RequestContext,
    by_id: bool,
) -> fetch_sessions::FetchSessionRequest {
    let has_sessions = context.version >= FIRST_VERSION_WITH_SESSIONS;
    fetch_sessions::FetchSessionRequest {
        busy_generations: None,
        principal: context.principal.clone(),
        session_id: request.session_id,
        session_epoch: if has_sessions {
            request.session_epoch
        } else {
            -1
        },
        by_id,
    }
}

/// Returns the limits of a request, capped by the broker's own limit and by the client's quota.
fn limits_of(
    broker: &Broker,
    context: &RequestContext,
    request: &FetchRequest,
    is_from_follower: bool,
) -> FetchReadLimits {
    let max_bytes = broker.node.config_number("fetch.max.bytes");
    let max_bytes = i64::from(request.max_bytes).min(max_bytes);
    let quota_bytes = broker.quotas.max_fetch_bytes(context.connection);
    let quota_bytes = quota_bytes.unwrap_or(usize::MAX);
    FetchReadLimits {
        max_wait_ms: request.max_wait_ms,
        min_bytes: usize::try_from(request.min_bytes).map_or(0, |bytes| bytes.min(quota_bytes)),
        max_bytes: usize::try_from(max_bytes).map_or(0, |bytes| bytes.min(quota_bytes)),
        is_rack_aware: broker.node.has_replica_selector
            && (is_from_follower || !request.rack_id.is_empty()),
        read_committed: request.isolation_level == READ_COMMITTED,
        gap_marker: match context.version {
            FIRST_VERSION_SKIPPING_MARKERS.. => GapMarker::AtEnd,
            _ => GapMarker::BeforeStart,
        },
    }
}

fn session_error_response(context: &RequestContext, error: FetchSessionError) -> HandlerResult {
    let error = match error {
        FetchSessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
        FetchSessionError::WrongEpoch => ErrorCode::InvalidFetchSessionEpoch,
        FetchSessionError::NamesAndIdsMixed => ErrorCode::FetchSessionTopicIdError,
    };
    let response = FetchResponse {
        error_code: context.error_code(error),
        ..FetchResponse::default()
    };
    let results = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(results))
}

/// The epoch and offset at which this log diverges from the one that the client last read, if it does (KIP-320).
fn diverging_epoch(
    partition: &HostedPartition,
    requested: &RequestedPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    if requested.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let ended = partition.end_of_epoch(LeaderEpoch(requested.last_fetched_epoch));
    let (epoch, end) = ended.ok_or(ErrorCode::OffsetOutOfRange)?;
    let results = epoch.0 < requested.last_fetched_epoch || end.0 < requested.fetch_offset;
    Ok(results.then_some((epoch, end)))
}

fn new_fetch_session_id(node: &mut BrokerNode) -> i32 {
    use rand::RngExt as _;
    node.rng.random_range(1..=i32::MAX)
}

pub(super) fn resolve_fetch_topic(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    topic: &FetchTopicRef,
) -> Result<TopicId, ErrorCode> {
    match topic {
        FetchTopicRef::Id(id) if replicas.topics.contains_key(id) => Ok(*id),
        FetchTopicRef::Id(_) => Err(ErrorCode::UnknownTopicId),
        FetchTopicRef::Name(name) => {
            let image = node.image.topic_by_name(name);
            image
                .map(|topic| topic.id)
                .ok_or(ErrorCode::UnknownTopicOrPartition)
        }
    }
}

/// Reads the partitions in order, up to `limits.max_bytes` in total. Returns the results and their size in bytes.
pub(super) fn read_fetch_partitions(
    node: &mut BrokerNode,
    replicas: &mut ReplicaManager,
    now: Time,
    wanted: &[RequestedPartition],
    limits: FetchReadLimits,
    replica: Option<FetchingFollower>,
) -> (Vec<PartitionFetchResult>, usize) {
    let mut bytes = 0;
    let mut results = Vec::with_capacity(wanted.len());
    let mut last: Option<(&FetchTopicRef, Result<TopicId, ErrorCode>)> = None;
    for requested in wanted {
        let id = match &last {
            Some((topic, id)) if *topic == &requested.topic => *id,
            _ => resolve_fetch_topic(node, replicas, &requested.topic),
        };
        last = Some((&requested.topic, id));
        let remaining_bytes = limits.max_bytes.saturating_sub(bytes);
        let mut result = match id {
            _ if requested.is_denied => {
                PartitionFetchResult::unknown(ErrorCode::TopicAuthorizationFailed)
            }
            Ok(id) => {
                let key = (id, requested.partition);
                let validated = match replica {
                    Some(replica) => {
                        validate_follower_fetch(replicas, now, key, requested, replica)
                    }
                    None => Ok(None),
                };
                match validated {
                    Ok(below) => {
                        let bounds = (below, limits);
                        read_fetch_partition(
                            node,
                            replicas,
                            key,
                            requested,
                            remaining_bytes,
                            bytes == 0,
                            bounds,
                        )
                    }
                    Err(result) => *result,
                }
            }
            Err(_) if is_topic_recreated(node, requested) => {
                PartitionFetchResult::failed(ErrorCode::InconsistentTopicId)
            }
            Err(error) => PartitionFetchResult::unknown(error),
        };
        result.has_aborted_list |= limits.read_committed && !result.needs_immediate_response();
        if let (Ok(id), Some(ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError)) =
            (id, result.error)
        {
            replicas.report_log_events_untouched(node, now, (id, requested.partition));
        }
        if let (Ok(id), Some(_)) = (id, replica)
            && (result.needs_immediate_response() || result.readable_end.0 > requested.fetch_offset)
        {
            replicas.mark_busy_if_known((id, requested.partition));
        }
        bytes += result.records.len();
        results.push(result);
    }
    (results, bytes)
}

/// Reads one partition below the last stable offset or the high watermark, or below `below` for a follower.
fn read_fetch_partition(
    node: &mut BrokerNode,
    replicas: &mut ReplicaManager,
    key: PartitionKey,
    requested: &RequestedPartition,
    remaining_bytes: usize,
    first: bool,
    (below, limits): (Option<Offset>, FetchReadLimits),
) -> PartitionFetchResult {
    let Some(partition) = find_partition_mut(&mut replicas.topics, key) else {
        return PartitionFetchResult::unknown(ErrorCode::UnknownTopicOrPartition);
    };
    let is_follower = below.is_some();
    let may_read_follower = limits.is_rack_aware && !is_follower;
    if let Err(error) = check_serves_fetch(partition, requested, may_read_follower) {
        return failed_with_leader(node, key, error);
    }
    let (high_watermark, last_stable) = (partition.high_watermark, partition.last_stable());
    let divergence = diverging_epoch(partition, requested);
    let Some(log) = partition.log.as_mut() else {
        return PartitionFetchResult::failed(ErrorCode::KafkaStorageError);
    };
    let below = match below {
        Some(below) => below,
        None if is_planted(PlantedBug::ReadsUncommitted) => log.log_end(),
        None if limits.read_committed => last_stable,
        None => high_watermark,
    };
    // A follower deletes what lies below its leader's log start, and may have the only copy of the lost segments.
    let log_start = match log.lost_start() {
        Some(start) if is_follower => start,
        _ => log.log_start(),
    };
    let result = PartitionFetchResult {
        high_watermark: high_watermark.0,
        last_stable: last_stable.0,
        readable_end: below,
        log_start: log_start.0,
        has_new_high_watermark: limits.is_rack_aware
            && is_follower
            && requested.high_watermark < high_watermark.0,
        ..PartitionFetchResult::default()
    };
    // A follower's log was already checked for divergence when its fetch was validated.
    match divergence {
        _ if is_follower => {}
        Ok(None) => {}
        Ok(diverging) => {
            return PartitionFetchResult {
                diverging,
                ..result
            };
        }
        Err(error) => return PartitionFetchResult::failed(error),
    }
    let read = ConsumerRead {
        from: Offset(requested.fetch_offset),
        below,
        max_bytes: usize::try_from(requested.max_bytes)
            .unwrap_or(0)
            .min(remaining_bytes),
        at_least_one: first,
        gap_marker: limits.gap_marker,
    };
    let disk = &mut *node.disk;
    let (batches, aborted) =
        match read_log_for_fetch(log, disk, read, is_follower, limits.read_committed) {
            Ok(found) => found,
            Err(error) => return PartitionFetchResult::failed(partition.client_read_error(error)),
        };
    PartitionFetchResult {
        read_from: Some(key),
        visible: visible_records(&batches, &aborted, read.from),
        first_batch: (!is_follower).then(|| first_batch(&batches)).flatten(),
        first_compressed: (!is_follower).then(|| first_compressed(&batches)).flatten(),
        records: RecordRanges::from(batches.pieces),
        record_count: batches.record_count,
        records_end: batches.end,
        aborted,
        ..result
    }
}

fn check_serves_fetch(
    partition: &HostedPartition,
    requested: &RequestedPartition,
    may_read_follower: bool,
) -> Result<(), ErrorCode> {
    if !(may_read_follower && matches!(partition.role, PartitionRole::Follower(_))) {
        check_is_leader(partition)?;
    }
    check_leader_epoch(partition, requested.leader_epoch)
}

/// A failed result that names the current leader, so that the client can go there without a Metadata request (KIP-951).
fn failed_with_leader(
    node: &BrokerNode,
    key: PartitionKey,
    error: ErrorCode,
) -> PartitionFetchResult {
    let known = node.image.topic(key.0);
    let known = known.and_then(|topic| topic.partition(PartitionIndex(key.1)));
    let known = known.filter(|_| error != ErrorCode::UnknownLeaderEpoch);
    PartitionFetchResult {
        current_leader: known.and_then(|p| Some((p.leader?, p.leader_epoch))),
        ..PartitionFetchResult::failed(error)
    }
}

/// Registers a connection to be woken by appends to these partitions. Returns those that exist.
fn watch_fetch_partitions(
    node: &BrokerNode,
    replicas: &mut ReplicaManager,
    connection: ConnectionId,
    wanted: &[RequestedPartition],
) -> Vec<PartitionKey> {
    let mut watched = Vec::with_capacity(wanted.len());
    for requested in wanted {
        let Ok(id) = resolve_fetch_topic(node, replicas, &requested.topic) else {
            continue;
        };
        let key = (id, requested.partition);
        if let Some(partition) = find_partition_mut(&mut replicas.topics, key) {
            partition.add_watcher(connection);
            watched.push(key);
        }
    }
    watched
}

impl PartitionFetchResult {
    pub(crate) fn failed(error: ErrorCode) -> PartitionFetchResult {
        PartitionFetchResult {
            error: Some(error),
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            ..PartitionFetchResult::default()
        }
    }

    /// The result for an unknown topic or partition.
    fn unknown(error: ErrorCode) -> PartitionFetchResult {
        PartitionFetchResult {
            has_aborted_list: true,
            ..PartitionFetchResult::failed(error)
        }
    }

    /// Whether the result has something besides records that must be reported without waiting.
    pub(super) fn needs_immediate_response(&self) -> bool {
        self.error.is_some()
            || self.diverging.is_some()
            || self.preferred_replica.is_some()
            || self.has_new_high_watermark
    }
}
