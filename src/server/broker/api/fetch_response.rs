//! Builds a Fetch response from the results of its partitions, and leaves out those that its session need not repeat.
//! A throttled fetch gets no partitions, and its session does not count them as sent.
//!
//! Differs from Apache Kafka: nothing known.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, Offset, PartitionIndex, TopicId};
use klar_model::{FirstFetch, SentRecords};
use klar_protocol::ErrorCode;
use klar_protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};

use super::fetch::{PartitionFetchResult, resolve_fetch_topic};
use super::metadata::{AdvertisedEndpoint, advertised_endpoints};
use crate::delivery_facts::{DeliveryFact, SentOffsets};
use crate::fetch_sessions::{
    FetchContext, FetchTopicRef, PartitionResultSummary, RequestedPartition,
};
use crate::parked::fetch::DelayedFetch;
use crate::read_tracker::FetchedPartition;
use crate::replicas::roles::find_partition_mut;
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::run_tracking::record_fetch;
use crate::state::Broker;

/// First version whose clients understand epochs as the reason for a truncation.
const FIRST_VERSION_WITH_DIVERGING_EPOCH: i16 = 12;
/// The first version whose errors include the current leader and its address (KIP-951).
const FIRST_VERSION_WITH_CURRENT_LEADER: i16 = 16;

pub(super) fn build_fetch_response(
    broker: &mut Broker,
    context: &RequestContext,
    fetch_context: FetchContext,
    wanted: &[RequestedPartition],
    results: Vec<PartitionFetchResult>,
) -> HandlerResult {
    let mut response = FetchResponse {
        session_id: fetch_context.session_id,
        ..FetchResponse::default()
    };
    let record_bytes = results.iter().map(|result| result.records.len()).sum();
    if broker
        .quotas
        .charge_fetch(context.now, context.connection, record_bytes)
    {
        response.session_id = broker.sessions.throttled_session_id(fetch_context);
        let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
        return Ok(Disposition::Reply(parts));
    }
    let generations = broker.replicas.busy.generations;
    broker
        .sessions
        .on_fetch_response(fetch_context, generations);
    track_reads(broker, context, wanted, &results);
    track_run(broker, context, wanted, &results, true);
    let mut positions: BTreeMap<FetchTopicRef, usize> = BTreeMap::new();
    let leaders = results
        .iter()
        .filter_map(|result| Some(result.current_leader?.0));
    let leaders: BTreeSet<BrokerId> = leaders.collect();
    if !leaders.is_empty() && context.version >= FIRST_VERSION_WITH_CURRENT_LEADER {
        let brokers = advertised_endpoints(&broker.node, &broker.connections, context).into_iter();
        let live = brokers.filter(|broker| !broker.fenced && leaders.contains(&broker.id));
        response.node_endpoints = live.map(node_endpoint).collect();
    }
    for (requested, result) in wanted.iter().zip(results) {
        let sent = PartitionResultSummary {
            high_watermark: result.high_watermark,
            log_start: result.log_start,
            has_records: !result.records.is_empty(),
            must_include: result.needs_immediate_response(),
        };
        if !broker
            .sessions
            .update_and_should_include(fetch_context, requested, sent)
        {
            continue;
        }
        count_sent_records(broker, requested, &result);
        // Sessions reorder partitions, so a topic may come up again.
        let position = *positions.entry(requested.topic.clone()).or_insert_with(|| {
            response.responses.push(topic_response(&requested.topic));
            response.responses.len() - 1
        });
        let data = result.into_data(context, requested.partition);
        response.responses[position].partitions.push(data);
    }
    let results = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(results))
}

fn count_sent_records(
    broker: &mut Broker,
    requested: &RequestedPartition,
    result: &PartitionFetchResult,
) {
    let bytes = result.records.len() as u64;
    // Only followers send their log start offset; their fetches do not count as consumed.
    let is_consumer = requested.log_start < 0;
    if let Some(key) = result.read_from.filter(|_| bytes > 0)
        && let Some(partition) = find_partition_mut(&mut broker.replicas.topics, key)
    {
        if is_consumer {
            partition.counters.bytes_out += bytes;
        }
        broker.replicas.snapshot_changes.mark_topic_changed(key.0);
    }
    if is_consumer {
        broker.totals.bytes_out += bytes;
        broker.totals.records_out += result.visible.count;
    }
}

/// A consumer may end before its fetch has a response, so its position counts from the fetch's arrival.
pub(super) fn track_waiting_fetch(
    broker: &mut Broker,
    wait: &DelayedFetch,
    results: &[PartitionFetchResult],
) {
    if wait.is_from_follower() {
        return;
    }

    track_run(broker, &wait.context, &wait.partitions, results, false);
    if results.iter().any(|result| result.visible.count > 0) {
        wait.report_held_records(wait.context.now, &mut broker.connections);
    }
}

/// Notes on an application's connection where it fetches, and with `is_sent` what it gets.
fn track_run(
    broker: &mut Broker,
    context: &RequestContext,
    wanted: &[RequestedPartition],
    results: &[PartitionFetchResult],
    is_sent: bool,
) {
    let connection = broker.connections.get_mut(context.connection);
    let Some(client) =
        connection.filter(|open| open.is_external_client() && open.client_closed_at.is_none())
    else {
        return;
    };
    let at = context.now;
    client.run.on_fetch_ended(at);

    for (requested, result) in wanted.iter().zip(results) {
        let read = result
            .read_from
            .and_then(|(id, _)| broker.replicas.topics.get(&id));
        let Some(topic) = read else {
            continue;
        };
        let offset = Offset(requested.fetch_offset);
        let newest_age_ms = || {
            let newest_ms = topic
                .partition(requested.partition)?
                .log
                .as_ref()?
                .max_timestamp_ms();
            u64::try_from(broker.node.wall_time(at).as_ms().checked_sub(newest_ms)?).ok()
        };
        let first = || FirstFetch {
            at,
            offset,
            log: Offset(result.log_start)..result.readable_end,
            newest_age_ms: newest_age_ms(),
        };

        let markers_from = result.visible.trailing_markers.map(|(from, _)| from);
        let sent = (is_sent && result.visible.count > 0).then(|| SentRecords {
            at,
            offsets: offset..markers_from.unwrap_or(result.sent_end(offset)),
            compressed: result
                .first_compressed
                .map(|(base, codec)| (base.max(offset), codec.name().into())),
            is_codec_known: false,
        });
        if let Some(fetches) =
            client
                .run
                .facts
                .fetches_mut(&topic.name, PartitionIndex(requested.partition), first)
        {
            record_fetch(fetches, at, offset, sent);
        }
    }
}

/// Notes on a consumer's connection how many records it gets of each topic, and where it reads.
fn track_reads(
    broker: &mut Broker,
    context: &RequestContext,
    wanted: &[RequestedPartition],
    results: &[PartitionFetchResult],
) {
    let connection = broker.connections.get_mut(context.connection);
    let consumer =
        connection.filter(|open| !open.is_from_broker() && open.client_closed_at.is_none());
    let Some(connection) = consumer else {
        return;
    };
    for (requested, result) in wanted.iter().zip(results) {
        if let Some(key) = result.read_from
            && let Some(topic) = broker.replicas.topics.get(&key.0)
        {
            connection
                .activity
                .on_fetched(context.now, &topic.name, result.visible.count);
            let (partition, from) = (PartitionIndex(key.1), Offset(requested.fetch_offset));
            let sent = from..result.records_end.unwrap_or(from);
            connection.activity.on_sent(&topic.name, partition, sent);
            let fetched = FetchedPartition {
                key,
                fetch_offset: Offset(requested.fetch_offset),
                log_start: Offset(result.log_start),
                has_records: !result.records.is_empty(),
                trailing_markers: result.visible.trailing_markers,
                is_own: connection.is_own_client(),
            };
            connection
                .reads
                .on_fetch(context.now, &topic.name, &fetched);

            let journal = &mut broker.node.deliveries;
            let offsets = from..result.sent_end(from);
            if connection.reads.advance(key, &offsets)
                && let Some(partition) = topic.partition(key.1)
                && connection.report_once(context.now, context.connection, journal)
            {
                let first = result.first_batch.map_or(from, |(base, _)| base.min(from));
                let sent = SentOffsets {
                    has_gaps: result.record_count < (offsets.end - first).unsigned_abs(),
                    offsets,
                    leader_epoch: partition.leader_epoch,
                    isolation: connection.isolation,
                    codec: result.first_batch.map(|(_, codec)| codec),
                };
                journal.record(
                    context.now,
                    DeliveryFact::Sent(context.connection, key, sent),
                );
            }
        } else if result.error == Some(ErrorCode::OffsetOutOfRange)
            && let Ok(id) = resolve_fetch_topic(&broker.node, &broker.replicas, &requested.topic)
        {
            let offset = Offset(requested.fetch_offset);
            connection
                .reads
                .on_out_of_range((id, requested.partition), offset);
        }
    }
}

impl PartitionFetchResult {
    /// Where the consumer fetches next. A marker that stands for compacted offsets takes it further, too.
    fn sent_end(&self, fetch_offset: Offset) -> Offset {
        let end = self
            .records_end
            .max(self.visible.trailing_markers.map(|(_, end)| end));
        end.map_or(fetch_offset, |end| end.max(fetch_offset))
    }

    fn into_data(self, context: &RequestContext, partition_index: i32) -> PartitionData {
        let aborted = self.aborted.iter().map(|requested| AbortedTransaction {
            producer_id: requested.producer.0,
            first_offset: requested.first_offset.0,
        });
        let mut data = PartitionData {
            partition_index,
            error_code: context.error_code(self.error.unwrap_or(ErrorCode::None)),
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable,
            log_start_offset: self.log_start,
            aborted_transactions: self.has_aborted_list.then_some(aborted.collect()),
            preferred_read_replica: self.preferred_replica.map_or(-1, |id| id.0),
            records: Some(self.records),
            ..PartitionData::default()
        };
        if let Some((leader, epoch)) = self.current_leader
            && context.version >= FIRST_VERSION_WITH_CURRENT_LEADER
        {
            data.current_leader = LeaderIdAndEpoch {
                leader_id: leader.0,
                leader_epoch: epoch.0,
            };
        }
        if let Some((epoch, end)) = self.diverging
            && context.version >= FIRST_VERSION_WITH_DIVERGING_EPOCH
        {
            data.diverging_epoch = EpochEndOffset {
                epoch: epoch.0,
                end_offset: end.0,
            };
        }
        data
    }
}

fn node_endpoint(broker: AdvertisedEndpoint) -> NodeEndpoint {
    NodeEndpoint {
        node_id: broker.id.0,
        host: broker.host,
        port: broker.port,
        rack: broker.rack,
    }
}

fn topic_response(topic: &FetchTopicRef) -> FetchableTopicResponse {
    let (topic, topic_id) = match topic {
        FetchTopicRef::Name(name) => (name.to_string(), TopicId::ZERO),
        FetchTopicRef::Id(id) => (String::new(), *id),
    };
    FetchableTopicResponse {
        topic,
        topic_id,
        partitions: Vec::new(),
    }
}
