//! The share session with one leader: its epoch, its partitions and its one request in flight.
//!
//! A ShareFetch with epoch 0 opens the session, every later request carries the next epoch, and epoch −1 closes it. A
//! session belongs to its connection. When either is lost, so are the records that it held, and the next fetch opens a
//! new session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use klar_base::ids::{PartitionIndex, Time, TopicId};
use klar_protocol::messages::share_acknowledge::{
    self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use klar_protocol::messages::share_fetch::{
    self, FetchPartition, FetchTopic, ForgottenTopic, PartitionData, ShareFetchRequest,
    ShareFetchResponse,
};
use klar_protocol::{ApiKey, EncodeError, ErrorCode, WireWriter};

use super::acknowledgements::{
    AcknowledgedRange, AcknowledgementSet, HeldDeliveries, outcome_of, ranges_by_partition,
};
use super::acquired::are_ranges_valid;
use super::config::ShareConsumerConfig;
use super::events::{AcknowledgeOutcome, ShareEvent};
use super::membership::TopicIdPartition;
use crate::connections::{ClientRequestId, ClientResponse, ConnectionPool};
use crate::consumer::budget::{IN_FLIGHT_BYTES, response_bytes};
use crate::find_coordinator::backoff_ms;
use crate::{ClientError, LinkId};

/// The epoch of the fetch that opens a session.
const OPENING: i32 = 0;
/// The epoch of the request that closes a session.
const CLOSING: i32 = -1;
/// The first version of ShareAcknowledge that can renew a lock (KIP-1222).
const FIRST_RENEWING_VERSION: i16 = 2;
/// `fetch.max.bytes`, for all leaders together.
const MAX_FETCH_BYTES: i32 = IN_FLIGHT_BYTES as i32;

#[derive(Default)]
pub(super) struct LeaderSession {
    /// The connection of the session; `None` while there is no session.
    pub link: Option<LinkId>,
    pub deliveries: HeldDeliveries,
    pub in_flight: Option<SessionRequest>,
    pub fetch_not_before: Option<Time>,
    /// The epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
    failures: u32,
}

pub(super) struct SessionRequest {
    pub id: ClientRequestId,
    pub sent_at: Time,
    /// How long the broker may hold a fetch; `None` for a ShareAcknowledge.
    pub max_wait_ms: Option<i32>,
    closes: bool,
    acknowledgements: AcknowledgementSet,
}

/// What a session needs to send a request.
pub(super) struct SessionContext<'a> {
    pub now: Time,
    pub request_id: ClientRequestId,
    pub links: &'a mut ConnectionPool,
    pub config: &'a ShareConsumerConfig,
    pub events: &'a mut VecDeque<ShareEvent>,
}

/// The part of a response that concerns more than the session.
#[derive(Default)]
pub(super) struct SessionResponse {
    pub throttle_ms: i32,
    pub lock_timeout_ms: i32,
    /// The partitions of a fetch that have acquired records, in valid ranges.
    pub acquired: BTreeMap<TopicIdPartition, PartitionData>,
    /// The errors of partitions.
    pub errors: Vec<ClientError>,
}

/// A decoded response, with the outcome for each partition that it mentions.
type DecodedResponse = (
    SessionResponse,
    BTreeMap<TopicIdPartition, AcknowledgeOutcome>,
);

impl LeaderSession {
    /// Fetches these partitions, and sends the queued acknowledgements along. An error is permanent.
    pub fn send_fetch(
        &mut self,
        context: &mut SessionContext<'_>,
        link: LinkId,
        partitions: &BTreeSet<TopicIdPartition>,
        max_wait_ms: i32,
    ) -> Result<(), ClientError> {
        let version = context.links.version(link, ApiKey::ShareFetch, i16::MAX);
        let version = version.ok_or_else(ClientError::no_share_groups)?;
        let acknowledgements = self.deliveries.take_queued();
        let mut named = ranges_by_partition(&acknowledgements);
        for added in partitions.difference(&self.partitions) {
            named.entry(*added).or_default();
        }
        let forgotten = self.partitions.difference(partitions).map(|one| (*one, ()));
        let forgotten = group_by_topic_id(forgotten, |index, ()| index).into_iter();
        let config = context.config;
        let max_records = i32::try_from(config.max_poll_records).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            group_id: Some(config.group_id.clone()),
            member_id: Some(config.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: response_bytes(MAX_FETCH_BYTES, context.links.cluster.brokers.len()),
            max_records,
            batch_size: max_records,
            share_acquire_mode: config.acquire_mode as i8,
            is_renew_ack: false,
            topics: fetch_topics(named),
            forgotten_topics_data: forgotten
                .map(|(topic_id, partitions)| ForgottenTopic {
                    topic_id,
                    partitions,
                })
                .collect(),
        };
        self.link = Some(link);
        self.partitions.clone_from(partitions);
        self.in_flight = Some(SessionRequest {
            id: context.request_id,
            sent_at: context.now,
            max_wait_ms: Some(max_wait_ms),
            closes: false,
            acknowledgements,
        });
        context.send(link, (ApiKey::ShareFetch, version), |w, v| {
            request.encode(w, v)
        })
    }

    /// Sends the queued acknowledgements on their own. With `may_close`, the last ones close the session.
    pub fn send_acknowledgements(
        &mut self,
        context: &mut SessionContext<'_>,
        link: LinkId,
        may_close: bool,
    ) -> Result<(), ClientError> {
        let key = ApiKey::ShareAcknowledge;
        let version = context.links.version(link, key, i16::MAX);
        let version = version.ok_or_else(ClientError::no_share_groups)?;
        let mut acknowledgements = self.deliveries.take_queued();
        if version < FIRST_RENEWING_VERSION {
            let all = acknowledgements.into_iter();
            let (renewals, others): (AcknowledgementSet, _) =
                all.partition(|(_, one)| one.is_renewal());
            acknowledgements = others;
            let why = "Renewing a lock needs Apache Kafka 4.2 or later.".to_owned();
            let refused = outcome_of(ErrorCode::UnsupportedVersion.code(), Some(why));
            self.deliveries
                .complete(renewals, |_| refused.clone(), context.events);
        }
        let is_renew_ack = acknowledgements.values().any(|one| one.is_renewal());
        let closes = may_close && !self.deliveries.has_queued();
        let request = ShareAcknowledgeRequest {
            group_id: Some(context.config.group_id.clone()),
            member_id: Some(context.config.member_id.clone()),
            share_session_epoch: if closes { CLOSING } else { self.epoch },
            is_renew_ack,
            topics: acknowledge_topics(ranges_by_partition(&acknowledgements)),
        };
        self.in_flight = Some(SessionRequest {
            id: context.request_id,
            sent_at: context.now,
            max_wait_ms: None,
            closes,
            acknowledgements,
        });
        context.send(link, (key, version), |w, v| request.encode(w, v))
    }

    /// Handles the response to the request in flight. After an error, the session is lost.
    pub fn on_response(
        &mut self,
        now: Time,
        raw: ClientResponse,
        events: &mut VecDeque<ShareEvent>,
    ) -> Result<SessionResponse, ClientError> {
        let Some(mut request) = self.in_flight.take() else {
            return Ok(SessionResponse::default());
        };
        let decoded = match request.max_wait_ms {
            Some(_) => decode_fetch(raw, &self.partitions),
            None => decode_acknowledge(raw),
        };
        let (response, outcomes) = decoded.inspect_err(|error| {
            let outcome = match error {
                ClientError::Broker { code, message } => outcome_of(*code, message.clone()),
                _ => AcknowledgeOutcome::Unknown(error.clone()),
            };
            let sent = std::mem::take(&mut request.acknowledgements);
            self.deliveries.complete(sent, |_| outcome.clone(), events);
            self.lose(now, error, events);
        })?;
        let omitted = || {
            let why = "the response omits the partition".to_owned();
            AcknowledgeOutcome::Unknown(ClientError::Malformed(why))
        };
        let outcome = |partition: &_| outcomes.get(partition).cloned().unwrap_or_else(omitted);
        self.deliveries
            .complete(request.acknowledgements, outcome, events);
        self.epoch = self.epoch.checked_add(1).unwrap_or(OPENING + 1);
        if request.closes {
            // The broker has released what was still held.
            *self = LeaderSession::default();
        } else if response.errors.is_empty() || !response.acquired.is_empty() {
            self.failures = 0;
        } else {
            self.back_off(now);
        }
        Ok(response)
    }

    /// Forgets the session. The request in flight may have taken effect.
    pub fn lose(&mut self, now: Time, error: &ClientError, events: &mut VecDeque<ShareEvent>) {
        if let Some(request) = self.in_flight.take() {
            let unknown = |_: &_| AcknowledgeOutcome::Unknown(error.clone());
            self.deliveries
                .complete(request.acknowledgements, unknown, events);
        }
        self.deliveries.lose_all(error, events);
        self.link = None;
        self.epoch = OPENING;
        self.partitions.clear();
        self.back_off(now);
    }

    /// Sends no fetch before this time.
    pub fn delay_fetch(&mut self, until: Time) {
        self.fetch_not_before = self.fetch_not_before.max(Some(until));
    }

    fn back_off(&mut self, now: Time) {
        self.delay_fetch(now.plus_ms(backoff_ms(self.failures)));
        self.failures = self.failures.saturating_add(1);
    }
}

impl SessionContext<'_> {
    fn send(
        &mut self,
        link: LinkId,
        api: (ApiKey, i16),
        write: impl FnOnce(&mut WireWriter, i16) -> Result<(), EncodeError>,
    ) -> Result<(), ClientError> {
        let sent = self
            .links
            .send(self.now, link, api, Some(self.request_id), write);
        sent.map_err(|error| ClientError::Malformed(error.to_string()))
    }
}

fn group_by_topic_id<T, P>(
    partitions: impl IntoIterator<Item = (TopicIdPartition, T)>,
    entry: impl Fn(i32, T) -> P,
) -> BTreeMap<TopicId, Vec<P>> {
    let mut topics: BTreeMap<TopicId, Vec<P>> = BTreeMap::new();
    for ((topic_id, index), value) in partitions {
        topics
            .entry(topic_id)
            .or_default()
            .push(entry(index.0, value));
    }
    topics
}

fn fetch_topics(partitions: BTreeMap<TopicIdPartition, Vec<AcknowledgedRange>>) -> Vec<FetchTopic> {
    let batch = |(first, last, code): AcknowledgedRange| share_fetch::AcknowledgementBatch {
        first_offset: first.0,
        last_offset: last.0,
        acknowledge_types: vec![code],
    };
    let topics = group_by_topic_id(partitions, |partition_index, ranges| FetchPartition {
        partition_index,
        acknowledgement_batches: ranges.into_iter().map(batch).collect(),
    });
    let topic = |(topic_id, partitions)| FetchTopic {
        topic_id,
        partitions,
    };
    topics.into_iter().map(topic).collect()
}

fn acknowledge_topics(
    partitions: BTreeMap<TopicIdPartition, Vec<AcknowledgedRange>>,
) -> Vec<AcknowledgeTopic> {
    let batch = |(first, last, code): AcknowledgedRange| share_acknowledge::AcknowledgementBatch {
        first_offset: first.0,
        last_offset: last.0,
        acknowledge_types: vec![code],
    };
    let topics = group_by_topic_id(partitions, |partition_index, ranges| AcknowledgePartition {
        partition_index,
        acknowledgement_batches: ranges.into_iter().map(batch).collect(),
    });
    let topic = |(topic_id, partitions)| AcknowledgeTopic {
        topic_id,
        partitions,
    };
    topics.into_iter().map(topic).collect()
}

fn decode_fetch(
    mut raw: ClientResponse,
    requested: &BTreeSet<TopicIdPartition>,
) -> Result<DecodedResponse, ClientError> {
    let decoded = ShareFetchResponse::decode(&mut raw.reader, raw.version);
    let decoded = decoded.map_err(|error| ClientError::Malformed(error.to_string()))?;
    if decoded.error_code != 0 {
        return Err(ClientError::broker(
            decoded.error_code,
            decoded.error_message,
        ));
    }
    let mut response = SessionResponse {
        throttle_ms: decoded.throttle_time_ms,
        lock_timeout_ms: decoded.acquisition_lock_timeout_ms,
        ..SessionResponse::default()
    };
    let mut outcomes = BTreeMap::new();
    for topic in decoded.responses {
        for mut data in topic.partitions {
            let partition = (topic.topic_id, PartitionIndex(data.partition_index));
            if !requested.contains(&partition) {
                continue;
            }
            let message = data.acknowledge_error_message.take();
            outcomes.insert(partition, outcome_of(data.acknowledge_error_code, message));
            if data.error_code != 0 {
                response
                    .errors
                    .push(ClientError::broker(data.error_code, data.error_message));
            } else if !are_ranges_valid(&data.acquired_records) {
                let why = "the acquired offsets of a ShareFetch response do not ascend";
                return Err(ClientError::Malformed(why.to_owned()));
            } else if !data.acquired_records.is_empty() {
                response.acquired.insert(partition, data);
            }
        }
    }
    Ok((response, outcomes))
}

fn decode_acknowledge(mut raw: ClientResponse) -> Result<DecodedResponse, ClientError> {
    let decoded = ShareAcknowledgeResponse::decode(&mut raw.reader, raw.version);
    let decoded = decoded.map_err(|error| ClientError::Malformed(error.to_string()))?;
    if decoded.error_code != 0 {
        return Err(ClientError::broker(
            decoded.error_code,
            decoded.error_message,
        ));
    }
    let mut outcomes = BTreeMap::new();
    for topic in decoded.responses {
        for data in topic.partitions {
            let partition = (topic.topic_id, PartitionIndex(data.partition_index));
            outcomes.insert(partition, outcome_of(data.error_code, data.error_message));
        }
    }
    let response = SessionResponse {
        throttle_ms: decoded.throttle_time_ms,
        ..SessionResponse::default()
    };
    Ok((response, outcomes))
}
