//! Keeps a client's metadata fresh: which topics it wants, when it requests them, and what it does with the response.

use std::collections::BTreeSet;

use klar_base::ids::{Time, TopicId};
use klar_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use klar_protocol::{ApiKey, WireReader, WireWriter};

use super::{
    ConnectionPool, ExpectedPartitions, INITIAL_BACKOFF_MS, LinkId, RequestPurpose, backoff_ms,
};
use crate::TopicView;

/// First version of Metadata in which topics can be asked for by their ids (KIP-516).
const FIRST_METADATA_BY_ID: i16 = 12;
/// The most topics that are requested by id at once.
const MAX_WANTED_IDS: usize = 1_000;
const MAX_GROWING_TOPICS: usize = 1_000;
/// How long a client keeps asking for partitions that it expects. Their topic may have been deleted.
const EXPECTED_PARTITIONS_TIMEOUT_MS: i64 = 10_000;

impl ConnectionPool {
    /// Keeps metadata of this topic fresh from now on.
    pub fn want_topic(&mut self, now: Time, topic: &str) {
        if !self.wanted.contains(topic) {
            self.wanted.insert(topic.to_owned());
            self.refresh.due = Some(now);
            self.refresh.failures = 0;
        }
    }

    /// Asks for the topic with this id until it is known; there is room for [`MAX_WANTED_IDS`].
    pub fn want_topic_id(&mut self, now: Time, id: TopicId) {
        if self.wanted_ids.len() < MAX_WANTED_IDS && self.wanted_ids.insert(id) {
            self.refresh.due = Some(now);
            self.refresh.failures = 0;
        }
    }

    /// Stops asking for topics by id. One that was deleted would never become known.
    pub fn forget_topic_ids(&mut self) {
        self.wanted_ids.clear();
    }

    /// Asks for all topics from now on.
    pub fn want_all_topics(&mut self) {
        self.wants_all = true;
    }

    /// The number of Metadata responses received.
    pub fn metadata_response_count(&self) -> u64 {
        self.metadata_responses
    }

    /// Stops asking for this topic.
    pub fn forget_topic(&mut self, topic: &str) {
        self.wanted.remove(topic);
        self.cluster.topics.remove(topic);
    }

    /// Sets the age at which metadata is refreshed.
    pub fn refresh_every(&mut self, max_age_ms: i64) {
        self.metadata_max_age_ms = max_age_ms.max(INITIAL_BACKOFF_MS);
    }

    /// Schedules a metadata refresh after a short backoff.
    pub fn refresh_soon(&mut self, now: Time) {
        let at = now.plus_ms(INITIAL_BACKOFF_MS);
        self.refresh.due = Some(self.refresh.due.map_or(at, |due| due.min(at)));
    }

    /// Refreshes the metadata of a wanted topic until it has this many partitions.
    pub fn expect_partitions(&mut self, now: Time, topic: &str, total: usize) {
        let is_wanted = self.wants_all || self.wanted.contains(topic);
        if is_wanted && self.refresh.growth.len() < MAX_GROWING_TOPICS {
            let until = now.plus_ms(EXPECTED_PARTITIONS_TIMEOUT_MS);
            self.refresh
                .growth
                .insert(topic.to_owned(), ExpectedPartitions { total, until });
            self.refresh.due = Some(now);
            self.refresh.failures = 0;
        }
    }

    pub(super) fn wanted_topics(&self) -> Vec<MetadataRequestTopic> {
        let topic = |name: &String| MetadataRequestTopic {
            name: Some(name.clone()),
            ..MetadataRequestTopic::default()
        };
        self.wanted.iter().map(topic).collect()
    }

    pub(super) fn request_metadata(&mut self, now: Time) {
        let Some(id) = self.bootstrap_link(now) else {
            return;
        };
        let Some(version) = self.version(id, ApiKey::Metadata, i16::MAX) else {
            self.close(now, id, "the broker does not support Metadata");
            return;
        };
        let by_id = |id: &TopicId| MetadataRequestTopic {
            topic_id: *id,
            name: None,
        };
        // Brokers ignore the names in a request that has ids, so the two take turns.
        let has_ids = !self.wanted_ids.is_empty() && !self.wants_all;
        self.refresh.by_id = has_ids && version >= FIRST_METADATA_BY_ID && !self.refresh.by_id;
        let topics = if self.refresh.by_id {
            self.wanted_ids.iter().map(by_id).collect()
        } else {
            self.wanted_topics()
        };
        let request = MetadataRequest {
            topics: (!self.wants_all).then_some(topics),
            allow_auto_topic_creation: self.config.create_topics,
            ..MetadataRequest::default()
        };
        let write = |writer: &mut WireWriter, version| request.encode(writer, version);
        let purpose = Some(RequestPurpose::Metadata);
        match self.transmit(now, id, ApiKey::Metadata, version, purpose, write) {
            Ok(()) => self.refresh.in_flight = true,
            Err(_) => self.refresh_failed(now),
        }
    }

    pub(super) fn on_metadata(
        &mut self,
        now: Time,
        id: LinkId,
        mut reader: WireReader,
        version: i16,
    ) {
        let Ok(decoded) = MetadataResponse::decode(&mut reader, version) else {
            self.refresh_failed(now);
            self.close(now, id, "a malformed Metadata response");
            return;
        };
        self.cluster.apply(&decoded, self.wants_all);
        let known: BTreeSet<TopicId> = self.cluster.topics.values().map(|t| t.id).collect();
        self.wanted_ids.retain(|id| !known.contains(id));
        self.refresh.in_flight = false;
        if self.refresh.by_id {
            self.refresh.due = Some(now);
            return;
        }
        self.metadata_responses += 1;
        self.refresh.growth.retain(|name, expected| {
            let count = self
                .cluster
                .topics
                .get(name)
                .map_or(0, |topic| topic.partitions.len());
            count < expected.total && now < expected.until
        });
        if self.is_complete() && self.refresh.growth.is_empty() {
            self.refresh.failures = 0;
            self.refresh.due = Some(now.plus_ms(self.metadata_max_age_ms));
        } else {
            self.refresh_failed(now);
        }
    }

    /// Whether every wanted topic is known with all its leaders.
    fn is_complete(&self) -> bool {
        let topics = &self.cluster.topics;
        let led = |topic: &TopicView| topic.partitions.iter().all(|p| p.leader.is_some());
        // If all topics were requested, a missing one does not exist.
        let known = |name: &String| match topics.get(name) {
            Some(topic) => topic.error == 0 && led(topic),
            None => self.wants_all,
        };
        self.wanted_ids.is_empty() && self.wanted.iter().all(known)
    }

    pub(super) fn refresh_failed(&mut self, now: Time) {
        self.refresh.in_flight = false;
        self.refresh.due = Some(now.plus_ms(backoff_ms(self.refresh.failures)));
        self.refresh.failures = self.refresh.failures.saturating_add(1);
    }
}
