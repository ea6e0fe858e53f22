//! Fetch (1): whole batches from offsets on, waiting for them if there are none yet.
//!
//! Answers carry whole batches beginning with the one that holds the offset, the first even when it is larger
//! than the limits. Sessions follow KIP-227. A fetch that finds less than `min_bytes` waits until there is more or
//! `max_wait_ms` is over. If `min_bytes` is more than its partitions may return, it always waits that long.
//! From version 12 on, the answer names the epoch at which the logs diverge (KIP-595).
//!
//! A fetch that says which replica asks reads up to the log end and tells the leader how far the follower is; one
//! of the metadata topic goes to the quorum (`quorum_log`).
//!
//! A reader of committed records gets those below the last stable offset, and the transactions among them that were
//! aborted.
//!
//! Differs from Apache Kafka: only leaders serve clients; a negative partition_max_bytes counts as 0 instead of causing
//! an internal error. Consumers get no batches that compaction has emptied; where no record follows removed offsets, they
//! get a commit marker without a producer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fetch_bytes::counted_bytes;
use super::fetch_log::read_log;
use super::metadata::{Reached, brokers_for};
use super::replica_fetch::{asking_replica, judge_replica};
use super::{check_epoch, check_leads};
use crate::connections::Connections;
use crate::control_steps::quorum_log::answer_metadata_fetch;
use crate::fetch_sessions::{self, Context, SessionError, Told, TopicRef, Wanted};
use crate::node::Node;
use crate::parked::Waiting;
use crate::parked::fetch::{FetchWait, Limits, Replica};
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use crate::replicas::roles::partition_of;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{BrokerId, ConnectionId, LeaderEpoch, Offset, PartitionIndex, Time, TopicId};
use klar_base::plants::{Plant, planted};
use klar_inspect::Isolation;
use klar_state::quorum::FetchAsked;
use klar_storage::ConsumerRead;
use klar_wire::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse,
    LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use klar_wire::records::GapMarker;
use klar_wire::{ErrorCode, Reader, RecordRanges};

/// First version that names topics by id.
const BY_ID: i16 = 13;
/// First version with sessions.
const SESSIONS: i16 = 7;
/// First version whose clients all keep markers from the application: the reader of kafka-go uses version 10 at most.
const FIRST_VERSION_SKIPPING_MARKERS: i16 = 11;
/// First version whose clients understand epochs as the reason for a truncation.
const DIVERGENCE: i16 = 12;
/// First version that says who leads instead, and where that broker is (KIP-951).
const SAYS_LEADER: i16 = 16;
/// Isolation level of consumers that read committed transactions alone.
const READ_COMMITTED: i8 = 1;

/// What one partition has for a fetch.
#[derive(Debug, Default)]
pub(super) struct Part {
    pub error: Option<ErrorCode>,
    pub high_watermark: i64,
    pub last_stable: i64,
    /// Up to where whoever asked may read.
    pub readable: Offset,
    pub log_start: i64,
    pub diverging: Option<(LeaderEpoch, Offset)>,
    pub records: RecordRanges,
    /// How many records a consumer gets. Those for followers are not counted.
    pub record_count: u64,
    /// Who leads instead.
    pub leader: Option<(BrokerId, LeaderEpoch)>,
    /// The answer has a list of aborted transactions.
    pub lists_aborted: bool,
    pub aborted: Vec<klar_storage::AbortedTransaction>,
}

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = FetchRequest::decode(reader, asked.version)?;
    check_lists(request.topics.iter().map(|topic| topic.partitions.len()))?;
    if let Some(fetch) = FetchAsked::from_request(&request) {
        let cluster_id = request.cluster_id.as_deref();
        return answer_metadata_fetch(broker, asked, cluster_id, request.max_wait_ms, fetch);
    }
    let replica = asking_replica(asked.version, &request);
    if replica.is_none() {
        note_isolation(
            &mut broker.connections,
            asked.connection,
            request.isolation_level,
        );
    }
    let by_id = asked.version >= BY_ID;
    let (wanted, forgotten) = named_partitions(&broker.node, &broker.replicas, &request, by_id);
    let session = fetch_sessions::Asked {
        session_id: request.session_id,
        session_epoch: if asked.version < SESSIONS {
            -1
        } else {
            request.session_epoch
        },
        by_id,
    };
    let fresh_id = fresh_session_id(&mut broker.node);
    let begun = broker
        .sessions
        .begin(asked.now, session, wanted, &forgotten, fresh_id);
    let (context, wanted) = match begun {
        Ok(begun) => begun,
        Err(error) => return refuse_session(asked, error),
    };
    let limits = limits_of(
        &request,
        asked.version,
        broker.node.number("fetch.max.bytes"),
    );
    let (node, replicas) = (&mut broker.node, &mut broker.replicas);
    let (parts, bytes) = read_all(node, replicas, asked.now, &wanted, limits, replica);
    let at_once =
        wanted.is_empty() || request.max_wait_ms <= 0 || parts.iter().any(Part::must_tell);
    let counted = if at_once || bytes >= limits.min_bytes {
        bytes
    } else {
        counted_bytes(node, replicas, &wanted, &parts)
    };
    if at_once || counted >= limits.min_bytes {
        return fetched(broker, asked, context, &wanted, parts);
    }
    let deadline = asked.now.plus_ms(i64::from(request.max_wait_ms));
    let watched = watch(node, replicas, asked.connection, &wanted);
    let wait = FetchWait {
        asked: asked.clone(),
        context,
        wanted,
        limits,
        replica,
        more_bytes: counted,
        watched,
    };
    let waiting = Waiting::Fetch(Box::new(wait));
    broker.parked.put(asked.connection, Some(deadline), waiting);
    Ok(Answer::Parked)
}

/// The limits of a request, within the broker's own limit of `max_bytes`.
fn limits_of(request: &FetchRequest, version: i16, max_bytes: i64) -> Limits {
    Limits {
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
        max_bytes: usize::try_from(i64::from(request.max_bytes).min(max_bytes)).unwrap_or(0),
        read_committed: request.isolation_level == READ_COMMITTED,
        gap_marker: match version {
            FIRST_VERSION_SKIPPING_MARKERS.. => GapMarker::AtEnd,
            _ => GapMarker::BeforeStart,
        },
    }
}

fn refuse_session(asked: &Asked, error: SessionError) -> Answered {
    let error = match error {
        SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
        SessionError::WrongEpoch => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::NamesAndIdsMixed => ErrorCode::FetchSessionTopicIdError,
    };
    let response = FetchResponse {
        error_code: asked.code(error),
        ..FetchResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Where this log parts from the one a client read its last record from, if it does (KIP-320).
fn parted(partition: &Partition, one: &Wanted) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    if one.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let ended = partition.end_of_epoch(LeaderEpoch(one.last_fetched_epoch));
    let (epoch, end) = ended.ok_or(ErrorCode::OffsetOutOfRange)?;
    let parts = epoch.0 < one.last_fetched_epoch || end.0 < one.fetch_offset;
    Ok(parts.then_some((epoch, end)))
}

/// Remembers for pictures which records a client wants to be given.
fn note_isolation(connections: &mut Connections, id: ConnectionId, level: i8) {
    let isolation = match level {
        READ_COMMITTED => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    };
    if let Some(connection) = connections.get_mut(id) {
        connection.on_fetch(isolation);
    }
}

/// The partitions a request names, and those it forgets. Names are shared, not copied per partition.
fn named_partitions(
    node: &Node,
    replicas: &Replicas,
    request: &FetchRequest,
    by_id: bool,
) -> (Vec<Wanted>, Vec<(TopicRef, i32)>) {
    let named = |name: &str, id: TopicId| {
        if by_id {
            TopicRef::Id(id)
        } else {
            let known = node
                .image
                .topic_named(name)
                .and_then(|t| replicas.topics.get(&t.id));
            TopicRef::Name(known.map_or_else(|| Arc::from(name), |t| Arc::clone(&t.name)))
        }
    };
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let name = named(&topic.topic, topic.topic_id);
        wanted.extend(topic.partitions.iter().map(|partition| Wanted {
            topic: name.clone(),
            partition: partition.partition,
            fetch_offset: partition.fetch_offset,
            max_bytes: partition.partition_max_bytes,
            leader_epoch: partition.current_leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start: partition.log_start_offset,
        }));
    }
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let name = named(&topic.topic, topic.topic_id);
        forgotten.extend(topic.partitions.iter().map(|index| (name.clone(), *index)));
    }
    (wanted, forgotten)
}

fn fresh_session_id(node: &mut Node) -> i32 {
    use rand::Rng as _;
    node.random.random_range(1..=i32::MAX)
}

pub(super) fn fetched_topic(
    node: &Node,
    replicas: &Replicas,
    topic: &TopicRef,
) -> Result<TopicId, ErrorCode> {
    match topic {
        TopicRef::Id(id) if replicas.topics.contains_key(id) => Ok(*id),
        TopicRef::Id(_) => Err(ErrorCode::UnknownTopicId),
        TopicRef::Name(name) => {
            let image = node.image.topic_named(name);
            image
                .map(|topic| topic.id)
                .ok_or(ErrorCode::UnknownTopicOrPartition)
        }
    }
}

/// Reads every partition in order until `limits.max_bytes` are together; what was read, and its bytes.
pub(super) fn read_all(
    node: &mut Node,
    replicas: &mut Replicas,
    now: Time,
    wanted: &[Wanted],
    limits: Limits,
    replica: Option<Replica>,
) -> (Vec<Part>, usize) {
    let mut bytes = 0;
    let mut parts = Vec::with_capacity(wanted.len());
    let mut last: Option<(&TopicRef, Result<TopicId, ErrorCode>)> = None;
    for one in wanted {
        let id = match &last {
            Some((topic, id)) if *topic == &one.topic => *id,
            _ => fetched_topic(node, replicas, &one.topic),
        };
        last = Some((&one.topic, id));
        let room = limits.max_bytes.saturating_sub(bytes);
        let mut part = match id {
            Ok(id) => {
                let key = (id, one.partition);
                let judged = match replica {
                    Some(replica) => judge_replica(replicas, now, key, one, replica),
                    None => Ok(None),
                };
                match judged {
                    Ok(below) => {
                        let way = (below, limits);
                        read_part(node, replicas, key, one, room, bytes == 0, way)
                    }
                    Err(part) => *part,
                }
            }
            Err(error) => Part::unknown(error),
        };
        part.lists_aborted |= limits.read_committed && !part.must_tell();
        if let (Ok(id), Some(ErrorCode::CorruptMessage)) = (id, part.error) {
            replicas.take_quiet_log_notes(node, now, (id, one.partition));
        }
        bytes += part.records.len();
        parts.push(part);
    }
    (parts, bytes)
}

/// Reads one partition below the last stable offset or the high watermark, or below `below` for a follower.
fn read_part(
    node: &mut Node,
    replicas: &mut Replicas,
    key: PartitionKey,
    one: &Wanted,
    room: usize,
    first: bool,
    (below, limits): (Option<Offset>, Limits),
) -> Part {
    let Some(topic) = replicas.topics.get_mut(&key.0) else {
        return Part::unknown(ErrorCode::UnknownTopicOrPartition);
    };
    let index = usize::try_from(key.1).ok();
    let Some(partition) = index.and_then(|index| topic.partitions.get_mut(index)) else {
        return Part::unknown(ErrorCode::UnknownTopicOrPartition);
    };
    let checked = check_leads(partition).and_then(|()| check_epoch(partition, one.leader_epoch));
    if let Err(error) = checked {
        let known = node.image.topic(key.0);
        let known = known.and_then(|topic| topic.partition(PartitionIndex(key.1)));
        let known = known.filter(|_| error != ErrorCode::UnknownLeaderEpoch);
        return Part {
            leader: known.and_then(|p| Some((p.leader?, p.leader_epoch))),
            ..Part::failed(error)
        };
    }
    let (high_watermark, last_stable) = (partition.high_watermark, partition.last_stable());
    let follows = below.is_some();
    let parted = parted(partition, one);
    let Some(log) = partition.log.as_mut() else {
        return Part::failed(ErrorCode::KafkaStorageError);
    };
    let below = match below {
        Some(below) => below,
        None if planted(Plant::ReadsUncommitted) => log.log_end(),
        None if limits.read_committed => last_stable,
        None => high_watermark,
    };
    let part = Part {
        high_watermark: high_watermark.0,
        last_stable: last_stable.0,
        readable: below,
        log_start: log.log_start().0,
        ..Part::default()
    };
    // A follower's log was compared when its fetch was judged.
    match parted {
        _ if follows => {}
        Ok(None) => {}
        Ok(diverging) => return Part { diverging, ..part },
        Err(error) => return Part::failed(error),
    }
    let read = ConsumerRead {
        from: Offset(one.fetch_offset),
        below,
        max_bytes: usize::try_from(one.max_bytes).unwrap_or(0).min(room),
        at_least_one: first,
        gap_marker: limits.gap_marker,
    };
    let disk = &mut *node.disk;
    let (batches, aborted) = match read_log(log, disk, read, follows, limits.read_committed) {
        Ok(found) => found,
        Err(error) => return Part::failed(error),
    };
    let records = RecordRanges::from(batches.pieces);
    if !records.is_empty() {
        partition.counters.bytes_out += records.len() as u64;
        replicas.unshown.touch(key.0);
    }
    Part {
        records,
        record_count: batches.record_count,
        aborted,
        ..part
    }
}

/// Builds the answer from what was read.
pub(super) fn fetched(
    broker: &mut Broker,
    asked: &Asked,
    context: Context,
    wanted: &[Wanted],
    parts: Vec<Part>,
) -> Answered {
    let mut response = FetchResponse {
        session_id: context.session_id,
        ..FetchResponse::default()
    };
    let mut places: BTreeMap<TopicRef, usize> = BTreeMap::new();
    let leaders = parts.iter().filter_map(|part| Some(part.leader?.0));
    let leaders: BTreeSet<BrokerId> = leaders.collect();
    if !leaders.is_empty() && asked.version >= SAYS_LEADER {
        let brokers = brokers_for(&broker.node, &broker.connections, asked).into_iter();
        let live = brokers.filter(|broker| !broker.fenced && leaders.contains(&broker.id));
        response.node_endpoints = live.map(node_endpoint).collect();
    }
    for (one, part) in wanted.iter().zip(parts) {
        let told = Told {
            high_watermark: part.high_watermark,
            log_start: part.log_start,
            has_records: !part.records.is_empty(),
            must_tell: part.must_tell(),
        };
        if !broker.sessions.tell(context, one, told) {
            continue;
        }
        // Followers say where their own log begins, and consume nothing.
        if one.log_start < 0 {
            broker.totals.bytes_out += part.records.len() as u64;
            broker.totals.records_out += part.record_count;
        }
        // Sessions reorder partitions, so a topic may come up again.
        let place = *places.entry(one.topic.clone()).or_insert_with(|| {
            response.responses.push(topic_response(&one.topic));
            response.responses.len() - 1
        });
        let data = part.into_data(asked, one.partition);
        response.responses[place].partitions.push(data);
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Has appends to these partitions wake a connection; those that exist.
fn watch(
    node: &Node,
    replicas: &mut Replicas,
    connection: ConnectionId,
    wanted: &[Wanted],
) -> Vec<PartitionKey> {
    let mut watched = Vec::with_capacity(wanted.len());
    for one in wanted {
        let Ok(id) = fetched_topic(node, replicas, &one.topic) else {
            continue;
        };
        let key = (id, one.partition);
        if let Some(partition) = partition_of(&mut replicas.topics, key) {
            partition.watch(connection);
            watched.push(key);
        }
    }
    watched
}

impl Part {
    pub(crate) fn failed(error: ErrorCode) -> Part {
        Part {
            error: Some(error),
            high_watermark: -1,
            last_stable: -1,
            log_start: -1,
            ..Part::default()
        }
    }

    /// There is nothing to read of.
    fn unknown(error: ErrorCode) -> Part {
        Part {
            lists_aborted: true,
            ..Part::failed(error)
        }
    }

    /// Whether it says something that cannot wait.
    pub(super) fn must_tell(&self) -> bool {
        self.error.is_some() || self.diverging.is_some()
    }

    fn into_data(self, asked: &Asked, partition_index: i32) -> PartitionData {
        let aborted = self.aborted.iter().map(|one| AbortedTransaction {
            producer_id: one.producer.0,
            first_offset: one.first.0,
        });
        let mut data = PartitionData {
            partition_index,
            error_code: asked.code(self.error.unwrap_or(ErrorCode::None)),
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable,
            log_start_offset: self.log_start,
            aborted_transactions: self.lists_aborted.then_some(aborted.collect()),
            records: Some(self.records),
            ..PartitionData::default()
        };
        if let Some((leader, epoch)) = self.leader
            && asked.version >= SAYS_LEADER
        {
            data.current_leader = LeaderIdAndEpoch {
                leader_id: leader.0,
                leader_epoch: epoch.0,
            };
        }
        if let Some((epoch, end)) = self.diverging
            && asked.version >= DIVERGENCE
        {
            data.diverging_epoch = EpochEndOffset {
                epoch: epoch.0,
                end_offset: end.0,
            };
        }
        data
    }
}

fn node_endpoint(broker: Reached) -> NodeEndpoint {
    NodeEndpoint {
        node_id: broker.id.0,
        host: broker.host,
        port: broker.port,
        rack: broker.rack,
    }
}

fn topic_response(topic: &TopicRef) -> FetchableTopicResponse {
    let (topic, topic_id) = match topic {
        TopicRef::Name(name) => (name.to_string(), TopicId::ZERO),
        TopicRef::Id(id) => (String::new(), *id),
    };
    FetchableTopicResponse {
        topic,
        topic_id,
        partitions: Vec::new(),
    }
}
