//! Produce (0): appends record batches to partitions.
//!
//! Records are validated and appended as the bytes that arrived; only base offset and leader epoch are
//! written into them, and the latest timestamp where the producer's header is wrong about it. acks=0 gets no answer
//! and on an error loses its connection; acks=all is answered once all in-sync replicas have the records, or
//! `timeout_ms` is over. With durability `batch` the answer waits for the sync.
//! A partition named twice in one request counts once, as the last one said. Topics are named by id from
//! version 13 on (KIP-516) and never made here. A topic with a `compression.type` has batches of another codec packed
//! anew. Batches of a transaction first go through `produce_transactional`.
//!
//! Differs from Apache Kafka: a partition's records have to be exactly one batch, as all of Kafka's clients send them. A
//! request's batches are decompressed up to 32 MiB in total: beyond that klar trusts their headers. Compacted topics need
//! every key, so they decompress up to 128 MiB and answer MESSAGE_TOO_LARGE beyond that. For topics with a codec, 32 MiB
//! are compressed again, and the rest is stored as it came. Records that cannot be decompressed get INVALID_RECORD
//! instead of an internal error, and so does a batch with a delete horizon, which Kafka accepts. `record_errors` names at
//! most 100 records of a request.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::append_code;
use super::metadata::brokers_for;
use super::produce_acks::wait_for_replicas;
use super::produce_refused::Refused;
use super::produce_transactional::{check_joined, produce_in_transaction, transaction_of};
use crate::connections::Connections;
use crate::joining::Joined;
use crate::node::Node;
use crate::parked::Waiting;
use crate::parked::produce::{Pending, ProduceWait, Sent};
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::partition::Role;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use klar_base::plants::{Plant, planted};
use klar_state::metadata::TopicSettings;
use klar_state::metadata::decide::is_internal;
use klar_storage::{COPIED_BYTES, Log};
use klar_wire::messages::produce::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData, PartitionProduceResponse, ProduceRequest,
    ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use klar_wire::records::{
    CheckBudget, Codec, ProducedRules, only_batch, repacked, validate_within, with_latest_timestamp,
};
use klar_wire::{ErrorCode, Reader};

/// First version that names topics by id.
const BY_ID: i16 = 13;
/// First version whose clients know zstd (KIP-110).
const KNOWS_ZSTD: i16 = 7;
/// acks=all: all in-sync replicas.
const ALL_IN_SYNC: i16 = -1;
/// First version that can say who leads instead (KIP-951).
const SAYS_LEADER: i16 = 10;

/// One partition's batch as it is in the log.
struct Stored {
    base_offset: i64,
    log_append_time_ms: i64,
    log_start_offset: i64,
    leader_epoch: LeaderEpoch,
    /// Where it ends.
    next: Offset,
    /// Its bytes are not synced yet.
    unsynced: bool,
}

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let frame_bytes = reader.remaining();
    let mut request = ProduceRequest::decode(reader, asked.version)?;
    check_lists(
        request
            .topic_data
            .iter()
            .map(|topic| topic.partition_data.len()),
    )?;
    // Lets go of the frame, so that records nobody else holds are changed in place instead of copied.
    *reader = Reader::new(Bytes::new());
    drop_repeats(&mut request.topic_data);
    let transaction = transaction_of(&broker.node, &broker.replicas, &request, asked.version);
    let sent = Sent {
        request,
        frame_bytes,
    };
    match transaction {
        Ok(None) => produce(broker, asked, sent, &Joined::default()),
        Ok(Some(who)) => produce_in_transaction(broker, asked, sent, who),
        Err(refused) => {
            let acks = sent.request.acks;
            let response = sent.refused(asked, &refused);
            finish_produce(broker, asked, acks, &response)
        }
    }
}

impl Sent {
    /// The answer to a request that is refused as a whole.
    fn refused(self, asked: &Asked, refused: &Refused) -> ProduceResponse {
        let refuse = |one: PartitionProduceData| refused.clone().response(asked, one.index);
        let topics = self.request.topic_data.into_iter();
        let topics = topics.map(|topic| TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: topic.partition_data.into_iter().map(refuse).collect(),
        });
        ProduceResponse {
            responses: topics.collect(),
            ..ProduceResponse::default()
        }
    }
}

impl Stored {
    fn response(self, index: i32) -> PartitionProduceResponse {
        PartitionProduceResponse {
            index,
            base_offset: self.base_offset,
            log_append_time_ms: self.log_append_time_ms,
            log_start_offset: self.log_start_offset,
            ..PartitionProduceResponse::default()
        }
    }
}

/// A partition named more than once counts once, as the last one said, also if its topic is named more than
/// once. A topic without partitions is dropped.
fn drop_repeats(topics: &mut Vec<TopicProduceData>) {
    topics.retain(|topic| !topic.partition_data.is_empty());
    let mut seen = BTreeSet::new();
    let known = |topic: &TopicProduceData| (topic.name.clone(), topic.topic_id);
    if topics.len() > 1
        && !topics
            .iter()
            .all(|topic| seen.insert((topic.name.as_str(), topic.topic_id)))
    {
        let mut places = BTreeMap::new();
        let mut merged: Vec<TopicProduceData> = Vec::with_capacity(topics.len());
        for topic in std::mem::take(topics) {
            match *places.entry(known(&topic)).or_insert(merged.len()) {
                new if new == merged.len() => merged.push(topic),
                old => merged[old].partition_data.extend(topic.partition_data),
            }
        }
        *topics = merged;
    }
    for topic in topics {
        drop_repeated_partitions(&mut topic.partition_data);
    }
}

fn drop_repeated_partitions(partitions: &mut Vec<PartitionProduceData>) {
    if partitions.len() < 2 {
        return;
    }
    let mut seen = BTreeSet::new();
    if partitions
        .iter()
        .all(|partition| seen.insert(partition.index))
    {
        return;
    }
    seen.clear();
    partitions.reverse();
    partitions.retain(|partition| seen.insert(partition.index));
    partitions.reverse();
}

/// The records on their own, unless they are most of the frame they came in: the log may keep them in memory,
/// and with them the whole frame, of which it knows nothing. What is short it copies itself.
fn apart(records: Bytes, frame_bytes: usize) -> Bytes {
    if records.len() > COPIED_BYTES && records.len() < frame_bytes / 2 {
        Bytes::copy_from_slice(&records)
    } else {
        records
    }
}

/// Appends what may be appended, and answers once that is safe. `joined`: where a transaction may write.
pub(super) fn produce(broker: &mut Broker, asked: &Asked, sent: Sent, joined: &Joined) -> Answered {
    let (request, frame_bytes) = (sent.request, sent.frame_bytes);
    let acks = request.acks;
    let mut response = ProduceResponse::default();
    let mut unsynced = false;
    let mut pending = Vec::new();
    let mut budget = CheckBudget::default();
    for topic in request.topic_data {
        let id = produced_topic(&broker.node, &broker.replicas, asked.version, &topic);
        let mut partition_responses = Vec::with_capacity(topic.partition_data.len());
        for partition in topic.partition_data {
            let index = partition.index;
            let done = id.map_err(Refused::from).and_then(|id| {
                let records = apart(partition.records.unwrap_or_default(), frame_bytes);
                let way = (acks, joined);
                append_produced(broker, asked, (id, index), records, way, &mut budget)
            });
            if let (Ok(stored), Ok(id), ALL_IN_SYNC) = (&done, id, acks) {
                pending.push(Pending {
                    key: (id, index),
                    leader_epoch: stored.leader_epoch,
                    next: stored.next,
                    place: (response.responses.len(), partition_responses.len()),
                });
            }
            unsynced |= done.as_ref().is_ok_and(|stored| stored.unsynced);
            partition_responses.push(match done {
                Ok(stored) => stored.response(index),
                Err(refused) => refused.response(asked, index),
            });
        }
        response.responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses,
        });
    }
    name_the_leader(&broker.node, &broker.connections, asked, &mut response);
    if !pending.is_empty() {
        let mut wait = ProduceWait::new(asked, acks, response);
        wait.waits_at = pending.iter().map(|one| one.key).collect();
        wait.pending = pending;
        let timeout_ms = i64::from(request.timeout_ms.max(0));
        wait.deadline = Some(asked.now.plus_ms(timeout_ms));
        return wait_for_replicas(broker, wait);
    }
    let waits = broker.replicas.flushes.holds_acks() && !planted(Plant::AcksUnsynced);
    if unsynced && acks != 0 && waits {
        let wait = ProduceWait::new(asked, acks, response);
        let waiting = Waiting::Produce(Box::new(wait));
        broker.parked.put(asked.connection, None, waiting);
        broker.replicas.flushes.wait_for_next(asked.connection);
        return Ok(Answer::Parked);
    }
    finish_produce(broker, asked, acks, &response)
}

/// The answer to a produce that is done.
pub(super) fn finish_produce(
    broker: &mut Broker,
    asked: &Asked,
    acks: i16,
    response: &ProduceResponse,
) -> Answered {
    let topics = response.responses.iter();
    let partitions = topics.flat_map(|topic| &topic.partition_responses);
    let failed = partitions.filter(|partition| partition.error_code != 0);
    broker.totals.failed_produces += failed.count() as u64;
    if acks != 0 {
        broker
            .replicas
            .tell_first_acks(&mut broker.node, asked.version >= BY_ID, response);
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        return Ok(Answer::Reply(parts));
    }
    let partitions = response
        .responses
        .iter()
        .flat_map(|t| &t.partition_responses);
    let mut failed = partitions.filter(|partition| partition.error_code != 0);
    Ok(match failed.next() {
        Some(partition) => Answer::Close(format!(
            "a produce with acks=0 failed with {}, and closing is the only way to say so",
            ErrorCode::from_code(partition.error_code).map_or("an error", ErrorCode::name)
        )),
        None => Answer::Silent,
    })
}

pub(super) fn produced_topic(
    node: &Node,
    replicas: &Replicas,
    version: i16,
    topic: &TopicProduceData,
) -> Result<TopicId, ErrorCode> {
    if version >= BY_ID {
        let known = replicas.topics.contains_key(&topic.topic_id);
        return known
            .then_some(topic.topic_id)
            .ok_or(ErrorCode::UnknownTopicId);
    }
    let image = node.image.topic_named(&topic.name);
    image
        .map(|topic| topic.id)
        .ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Appends one partition's batch if it may be.
fn append_produced(
    broker: &mut Broker,
    asked: &Asked,
    key: PartitionKey,
    records: Bytes,
    (acks, joined): (i16, &Joined),
    budget: &mut CheckBudget,
) -> Result<Stored, Refused> {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let topic = broker.replicas.topics.get(&key.0).ok_or(unknown)?;
    let partition = topic.partition(key.1).ok_or(unknown)?;
    let batch = only_batch(&records)?;
    let codec = batch.header().codec();
    let transactional = batch.header().is_transactional() && batch.header().has_producer();
    if codec == Ok(Codec::Zstd) && asked.version < KNOWS_ZSTD {
        return Err(ErrorCode::UnsupportedCompressionType.into());
    }
    if !(ALL_IN_SYNC..=1).contains(&acks) {
        return Err(ErrorCode::InvalidRequiredAcks.into());
    }
    if is_internal(&topic.name) {
        let why = format!("Cannot append to internal topic {}", topic.name);
        return Err(Refused::because(ErrorCode::InvalidTopicException, why));
    }
    if !partition.role.leads() {
        return Err(ErrorCode::NotLeaderOrFollower.into());
    }
    if transactional && partition.log.is_some() {
        check_joined(asked, key, joined)?;
    }
    let log_start = partition.log.as_ref().map_or(Offset::NONE, Log::log_start);
    append_as_leader(broker, asked, key, records, acks, budget)
        .map_err(|refused| refused.by_leader(log_start))
}

/// Validates and appends the batch for a partition that this broker leads.
fn append_as_leader(
    broker: &mut Broker,
    asked: &Asked,
    key: PartitionKey,
    records: Bytes,
    acks: i16,
    budget: &mut CheckBudget,
) -> Result<Stored, Refused> {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let topic = broker.replicas.topics.get_mut(&key.0).ok_or(unknown)?;
    let settings = &topic.settings;
    if let Some(Role::Leader(leader)) = topic.partition(key.1).map(|one| &one.role)
        && acks == ALL_IN_SYNC
    {
        let enough = leader.judge_append();
        let code = ErrorCode::NotEnoughReplicas;
        enough.map_err(|too_few| Refused::because(code, too_few.to_string()))?;
    }
    let header = validate_within(&records, &rules(settings, asked.now.as_ms()), budget)?;
    let records = stored(records, settings, budget)?;
    let partition = topic.partition_mut(key.1).ok_or(unknown)?;
    let Some(log) = partition.log.as_mut() else {
        let mut refused = Refused::from(ErrorCode::KafkaStorageError);
        refused.why = partition.trouble.clone();
        return Err(refused);
    };
    let bytes = records.len();
    let records = with_latest_timestamp(records, header.max_timestamp_ms);
    let leader_epoch = partition.leader_epoch;
    let appended = log.append(
        &mut *broker.node.disk,
        asked.now,
        records,
        partition.leader_epoch,
    );
    let (log_start, synced) = (log.log_start().0, log.recovery_point());
    let appended = match appended {
        Ok(appended) => appended,
        Err(error) => {
            broker
                .replicas
                .take_log_notes(&mut broker.node, asked.now, key);
            return Err(Refused::because(append_code(&error), error.to_string()));
        }
    };
    let unsynced = appended.last >= synced;
    if appended.duplicate && unsynced {
        // Its first answer may have been lost with a sync that is still under way.
        broker.replicas.flushes.note_dirty(asked.now, key);
    } else if !appended.duplicate {
        let count = u64::try_from(header.record_count).unwrap_or(0);
        broker.totals.records_in += count;
        broker.totals.bytes_in += bytes as u64;
        broker
            .replicas
            .on_appended(&mut broker.node, asked.now, key, count, bytes);
    }
    Ok(Stored {
        base_offset: appended.base.0,
        log_append_time_ms: appended.log_append_time_ms,
        log_start_offset: log_start,
        leader_epoch,
        next: appended.last + 1,
        unsynced,
    })
}

/// Says who leads where a client asked the wrong broker (KIP-951).
fn name_the_leader(
    node: &Node,
    connections: &Connections,
    asked: &Asked,
    response: &mut ProduceResponse,
) {
    if asked.version < SAYS_LEADER {
        return;
    }
    let not_leader = ErrorCode::NotLeaderOrFollower.code();
    let mut leaders = BTreeSet::new();
    for topic in &mut response.responses {
        let image = if asked.version >= BY_ID {
            node.image.topic(topic.topic_id)
        } else {
            node.image.topic_named(&topic.name)
        };
        for partition in &mut topic.partition_responses {
            let index = PartitionIndex(partition.index);
            let known = image.and_then(|topic| topic.partition(index));
            if partition.error_code == not_leader
                && let Some((leader, epoch)) = known.and_then(|p| Some((p.leader?, p.leader_epoch)))
            {
                leaders.insert(leader);
                partition.current_leader = LeaderIdAndEpoch {
                    leader_id: leader.0,
                    leader_epoch: epoch.0,
                };
            }
        }
    }
    if !leaders.is_empty() {
        let brokers = brokers_for(node, connections, asked).into_iter();
        let brokers = brokers.filter(|one| !one.fenced && leaders.contains(&one.id));
        response.node_endpoints = brokers
            .map(|broker| NodeEndpoint {
                node_id: broker.id.0,
                host: broker.host,
                port: broker.port,
                rack: broker.rack,
            })
            .collect();
    }
}

/// Answers a produce whose sync is over. If it failed, nothing says whether the records survive.
pub(crate) fn answer_produce(
    broker: &mut Broker,
    connection: ConnectionId,
    mut wait: ProduceWait,
    synced: bool,
) {
    debug_assert_eq!(connection, wait.asked.connection);
    for topic in &mut wait.response.responses {
        let id = if wait.asked.version >= BY_ID {
            Some(topic.topic_id)
        } else {
            broker
                .node
                .image
                .topic_named(&topic.name)
                .map(|image| image.id)
        };
        for partition in &mut topic.partition_responses {
            // A sync of this log may have failed between the append and the sync that was waited for.
            let log = id.and_then(|id| {
                broker
                    .replicas
                    .partition((id, partition.index))?
                    .log
                    .as_ref()
            });
            let lost = !synced || log.is_some_and(|log| log.sync_failed());
            if lost && partition.error_code == 0 {
                partition.error_code = wait.asked.code(ErrorCode::KafkaStorageError);
                partition.base_offset = -1;
            }
        }
    }
    let answered = finish_produce(broker, &wait.asked, wait.acks, &wait.response);
    conclude(broker, &wait.asked, answered);
}

/// What a topic demands of batches that come now.
fn rules(topic: &TopicSettings, now_ms: i64) -> ProducedRules {
    let earliest_ms = now_ms.saturating_sub(topic.timestamp_before_max_ms);
    let latest_ms = now_ms.saturating_add(topic.timestamp_after_max_ms);
    ProducedRules {
        max_batch_bytes: topic.max_message_bytes as usize,
        keys_required: topic.compact,
        timestamps_ms: (!topic.log_append_time).then_some((earliest_ms, latest_ms)),
    }
}

/// A checked batch as the topic stores it: in its codec, and within one segment.
fn stored(
    records: Bytes,
    topic: &TopicSettings,
    budget: &mut CheckBudget,
) -> Result<Bytes, Refused> {
    let records = match topic.packing {
        None => records,
        Some(packing) => repacked(records, packing, budget)?,
    };
    let (bytes, limit) = (records.len(), topic.segment_bytes);
    if bytes > limit as usize && bytes <= topic.max_message_bytes as usize {
        let why = format!("the batch has {bytes} bytes, more than segment.bytes = {limit}");
        Err(Refused::because(ErrorCode::RecordListTooLarge, why))
    } else {
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, partitions: &[(i32, &'static [u8])]) -> TopicProduceData {
        let partition = |(index, records): &(i32, &'static [u8])| PartitionProduceData {
            index: *index,
            records: Some(Bytes::from_static(records)),
        };
        TopicProduceData {
            name: name.to_owned(),
            partition_data: partitions.iter().map(partition).collect(),
            ..TopicProduceData::default()
        }
    }

    #[test]
    fn of_a_partition_named_twice_the_last_counts() {
        let mut topics = vec![topic("t", &[(0, b"a"), (1, b"b"), (0, b"c")])];
        drop_repeats(&mut topics);
        assert_eq!(topics, [topic("t", &[(1, b"b"), (0, b"c")])]);
    }

    #[test]
    fn of_a_partition_named_in_two_topic_entries_the_last_counts() {
        let mut topics = vec![
            topic("t", &[(0, b"a"), (1, b"b")]),
            topic("u", &[(0, b"u")]),
            topic("t", &[(0, b"c")]),
        ];
        drop_repeats(&mut topics);
        let left = [
            topic("t", &[(1, b"b"), (0, b"c")]),
            topic("u", &[(0, b"u")]),
        ];
        assert_eq!(topics, left);
    }

    #[test]
    fn small_records_of_a_large_frame_do_not_keep_it() {
        let frame = Bytes::from(vec![0; 100_000]);
        let inside = |records: &Bytes| frame.as_ptr_range().contains(&records.as_ptr());
        assert!(!inside(&apart(frame.slice(50_000..80_000), frame.len())));
        assert!(inside(&apart(frame.slice(100..99_000), frame.len())));
        assert!(inside(&apart(frame.slice(..COPIED_BYTES), frame.len())));
    }
}
