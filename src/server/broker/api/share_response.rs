//! Builds the responses of ShareFetch and ShareAcknowledge, with the current leaders of partitions that have moved (KIP-951).
//!
//! Differs from Apache Kafka: only records count towards `consumer_byte_rate`. A partition that fails for another reason than
//! its leader has the current leader −1, where Kafka has 0.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_protocol::messages::{share_acknowledge, share_fetch};
use klar_protocol::{ApiKey, ErrorCode};

use super::metadata::{AdvertisedEndpoint, advertised_endpoints};
use crate::parked::share::{DelayedShareRequest, SharePartitionResult};
use crate::partition_key::PartitionKey;
use crate::replicas::roles::find_partition_mut;
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::state::Broker;

/// The leaders that a response names.
#[derive(Default)]
struct ShareLeaderHints {
    /// The leader's id and epoch; the id is −1 if there is none.
    by_partition: BTreeMap<PartitionKey, (i32, i32)>,
    endpoints: Vec<AdvertisedEndpoint>,
}

/// The response to a request that fails as a whole.
pub(super) fn share_error_response(context: &RequestContext, error: ErrorCode) -> HandlerResult {
    let error_code = context.error_code(error);
    let parts = context.encode_response(|writer| match context.api {
        ApiKey::ShareFetch => share_fetch::ShareFetchResponse {
            error_code,
            ..Default::default()
        }
        .encode(writer, context.version),
        _ => share_acknowledge::ShareAcknowledgeResponse {
            error_code,
            ..Default::default()
        }
        .encode(writer, context.version),
    })?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn build_share_response(
    broker: &mut Broker,
    request: &mut DelayedShareRequest,
) -> HandlerResult {
    let hints = leader_hints(broker, request);
    let results = std::mem::take(&mut request.results);
    let context = &request.context;
    let parts = if context.api == ApiKey::ShareFetch {
        count_sent_records(broker, context, &results);
        let mut response = fetch_response(context, results, hints);
        response.acquisition_lock_timeout_ms = request.lock_duration_ms;
        context.encode_response(|writer| response.encode(writer, context.version))?
    } else {
        let mut response = acknowledge_response(context, results, hints);
        response.acquisition_lock_timeout_ms = request.lock_duration_ms;
        context.encode_response(|writer| response.encode(writer, context.version))?
    };
    Ok(Disposition::Reply(parts))
}

fn leader_hints(broker: &Broker, request: &DelayedShareRequest) -> ShareLeaderHints {
    let mut hints = ShareLeaderHints::default();
    for (key, result) in &request.results {
        let acknowledge_error = result.acknowledge_error.as_ref().map(|(error, _)| *error);
        if [result.fetch_error, acknowledge_error].contains(&Some(ErrorCode::NotLeaderOrFollower)) {
            let topic = broker.node.image.topic(key.0);
            let image = topic.and_then(|topic| topic.partition(PartitionIndex(key.1)));
            let hint =
                image.map(|image| (image.leader.map_or(-1, |id| id.0), image.leader_epoch.0));
            hints.by_partition.insert(*key, hint.unwrap_or((-1, -1)));
        } else if result.fetch_error.or(acknowledge_error).is_some() {
            // franz-go takes zeros for a move to broker 0, and never fetches the partition again if there is no such broker.
            hints.by_partition.insert(*key, (-1, -1));
        }
    }
    if !hints.by_partition.is_empty() {
        let leaders: BTreeSet<_> = hints
            .by_partition
            .values()
            .map(|(id, _)| BrokerId(*id))
            .collect();
        hints.endpoints = advertised_endpoints(&broker.node, &broker.connections, &request.context);
        hints
            .endpoints
            .retain(|one| !one.fenced && leaders.contains(&one.id));
    }
    hints
}

fn count_sent_records(
    broker: &mut Broker,
    context: &RequestContext,
    results: &BTreeMap<PartitionKey, SharePartitionResult>,
) {
    let mut total_bytes = 0;
    for (key, result) in results
        .iter()
        .filter(|(_, result)| !result.records.is_empty())
    {
        let bytes = result.records.len();
        if let Some(partition) = find_partition_mut(&mut broker.replicas.topics, *key) {
            partition.counters.bytes_out += bytes as u64;
            broker.replicas.snapshot_changes.mark_topic_changed(key.0);
        }
        // A batch may be sent for only some of its records, and an acquired offset may have no record.
        let acquired = result.acquired.iter();
        let acquired: i64 = acquired
            .map(|range| range.offsets.end - range.offsets.start)
            .sum();
        let records = result.record_count.min(acquired.unsigned_abs());
        broker.totals.records_out += records;
        if let Some(topic) = broker.replicas.topics.get(&key.0)
            && let Some(activity) = broker.connections.activity_mut(context.connection)
        {
            activity.on_fetched(context.now, &topic.name, records);
        }
        total_bytes += bytes;
    }
    broker.totals.bytes_out += total_bytes as u64;
    broker
        .quotas
        .charge_delivered_records(context.now, context.connection, total_bytes);
}

fn fetch_response(
    context: &RequestContext,
    results: BTreeMap<PartitionKey, SharePartitionResult>,
    hints: ShareLeaderHints,
) -> share_fetch::ShareFetchResponse {
    use share_fetch::{
        AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse,
        ShareFetchableTopicResponse,
    };
    let mut response = ShareFetchResponse::default();
    for (key, result) in results {
        let (leader_id, leader_epoch) = hints.by_partition.get(&key).copied().unwrap_or_default();
        let (error, message) = result.acknowledge_error.unwrap_or((ErrorCode::None, None));
        let acquired = result.acquired.iter().map(|range| AcquiredRecords {
            first_offset: range.offsets.start.0,
            last_offset: range.offsets.end.0 - 1,
            delivery_count: range.delivery_count,
        });
        let partition = PartitionData {
            partition_index: key.1,
            error_code: context.error_code(result.fetch_error.unwrap_or(ErrorCode::None)),
            error_message: None,
            acknowledge_error_code: context.error_code(error),
            acknowledge_error_message: message,
            current_leader: LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            },
            records: result.records,
            acquired_records: acquired.collect(),
        };
        match response.responses.last_mut() {
            Some(topic) if topic.topic_id == key.0 => topic.partitions.push(partition),
            _ => response.responses.push(ShareFetchableTopicResponse {
                topic_id: key.0,
                partitions: vec![partition],
            }),
        }
    }
    let endpoints = hints.endpoints.into_iter().map(|broker| NodeEndpoint {
        node_id: broker.id.0,
        host: broker.host,
        port: broker.port,
        rack: broker.rack,
    });
    response.node_endpoints = endpoints.collect();
    response
}

fn acknowledge_response(
    context: &RequestContext,
    results: BTreeMap<PartitionKey, SharePartitionResult>,
    hints: ShareLeaderHints,
) -> share_acknowledge::ShareAcknowledgeResponse {
    use share_acknowledge::{
        LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeResponse,
        ShareAcknowledgeTopicResponse,
    };
    let mut response = ShareAcknowledgeResponse::default();
    for (key, result) in results {
        let (leader_id, leader_epoch) = hints.by_partition.get(&key).copied().unwrap_or_default();
        let (error, error_message) = result.acknowledge_error.unwrap_or((ErrorCode::None, None));
        let partition = PartitionData {
            partition_index: key.1,
            error_code: context.error_code(error),
            error_message,
            current_leader: LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            },
        };
        match response.responses.last_mut() {
            Some(topic) if topic.topic_id == key.0 => topic.partitions.push(partition),
            _ => response.responses.push(ShareAcknowledgeTopicResponse {
                topic_id: key.0,
                partitions: vec![partition],
            }),
        }
    }
    let endpoints = hints.endpoints.into_iter().map(|broker| NodeEndpoint {
        node_id: broker.id.0,
        host: broker.host,
        port: broker.port,
        rack: broker.rack,
    });
    response.node_endpoints = endpoints.collect();
    response
}
