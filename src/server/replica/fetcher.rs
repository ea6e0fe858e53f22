//! One Fetch request for all partitions that follow the same broker, with an incremental session (KIP-227).
//!
//! Usage: call [`ReplicaFetcher::set_position`] whenever a follower's fetch position changes;
//! [`ReplicaFetcher::remove`] for a partition that has nothing to fetch or follows another leader;
//! [`ReplicaFetcher::remove_until_synced`] for one that may fetch again after its sync;
//! [`ReplicaFetcher::next_request`] when nothing is in flight; and exactly one of [`ReplicaFetcher::on_response`],
//! [`ReplicaFetcher::on_lost`] and [`ReplicaFetcher::abandon`] for each request.
//!
//! Guarantees: one request is in flight at a time. A partition's response is returned with the position that was sent,
//! and not at all if the partition was removed or its position was replaced by then. After any doubt about the session,
//! the next request begins a new one and names every partition. The cost grows with what changed, not with the number
//! of partitions. Topics are known by id only (Fetch 13 and up; KIP-903's replica state needs 15).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Time, TopicId};
use klar_protocol::ErrorCode;
use klar_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
    ReplicaState,
};

use super::follower::{FetchPosition, LeaderFetchReply};

/// Identifies a partition: topic id and index.
pub type FetcherPartitionKey = (TopicId, PartitionIndex);

/// The backoff after the first failure.
const FIRST_BACKOFF_MS: i64 = 20;
/// The backoff after many failures (`replica.fetch.backoff.ms` in Kafka).
const MAX_BACKOFF_MS: i64 = 1_000;
/// How long the next request waits for syncs, so that a stuck one does not keep the other partitions from fetching.
const MAX_SYNC_WAIT_MS: i64 = 500;
const NO_SESSION: i32 = 0;
/// Session epoch of a request that begins a session.
const FIRST_EPOCH: i32 = 0;

/// How much a request may return and how long it may wait; Kafka's `replica.fetch.*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaFetchLimits {
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub max_bytes: i32,
    /// `replica.fetch.max.bytes`.
    pub partition_max_bytes: i32,
}

impl Default for ReplicaFetchLimits {
    /// Kafka's defaults.
    fn default() -> ReplicaFetchLimits {
        ReplicaFetchLimits {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 10 * 1024 * 1024,
            partition_max_bytes: 1024 * 1024,
        }
    }
}

/// The leader's response for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedPartition {
    pub key: FetcherPartitionKey,
    /// The position that was sent.
    pub position: FetchPosition,
    pub reply: LeaderFetchReply,
    pub records: Bytes,
}

/// Fetches from one leader for all partitions that follow it.
#[derive(Debug, Clone)]
pub struct ReplicaFetcher {
    leader: BrokerId,
    entries: BTreeMap<FetcherPartitionKey, FetcherEntry>,
    /// The entries whose current position the leader's session does not have.
    changed: BTreeSet<FetcherPartitionKey>,
    /// The partitions to remove from the leader's session.
    forgotten: BTreeSet<FetcherPartitionKey>,
    session_id: i32,
    /// The session epoch of the next request.
    session_epoch: i32,
    in_flight_since: Option<Time>,
    failures: u32,
    retry_at: Option<Time>,
    /// The partitions whose syncs the next request waits for, at most until `sync_deadline`.
    syncing: BTreeSet<FetcherPartitionKey>,
    sync_deadline: Time,
}

#[derive(Debug, Clone, Copy)]
struct FetcherEntry {
    position: FetchPosition,
    /// The position last sent in this session.
    sent: Option<FetchPosition>,
}

impl ReplicaFetcher {
    pub fn new(leader: BrokerId) -> ReplicaFetcher {
        ReplicaFetcher {
            leader,
            entries: BTreeMap::new(),
            changed: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            session_id: NO_SESSION,
            session_epoch: FIRST_EPOCH,
            in_flight_since: None,
            failures: 0,
            retry_at: None,
            syncing: BTreeSet::new(),
            sync_deadline: Time(0),
        }
    }

    pub fn leader(&self) -> BrokerId {
        self.leader
    }

    /// Sets the position to fetch a partition from, starting with the next request.
    pub fn set_position(&mut self, key: FetcherPartitionKey, position: FetchPosition) {
        let new = FetcherEntry {
            position,
            sent: None,
        };
        let entry = self.entries.entry(key).or_insert(new);
        entry.position = position;
        if entry.sent == Some(position) {
            self.changed.remove(&key)
        } else {
            self.changed.insert(key)
        };
        // A partition that is added again is replaced in the session instead of removed.
        self.forgotten.remove(&key);
        self.syncing.remove(&key);
    }

    /// Stops fetching a partition. Its part of a response in flight is dropped.
    pub fn remove(&mut self, key: FetcherPartitionKey) {
        self.changed.remove(&key);
        self.syncing.remove(&key);
        if self.entries.remove(&key).is_some_and(|e| e.sent.is_some()) {
            self.forgotten.insert(key);
        }
    }

    /// Stops fetching a partition while its records are synced, and lets the next request wait for its new position. A
    /// request without it would have to be abandoned a moment later, and a new connection costs a round trip.
    pub fn remove_until_synced(&mut self, now: Time, key: FetcherPartitionKey) {
        if self.entries.contains_key(&key) {
            self.remove(key);
            self.syncing.insert(key);
            self.sync_deadline = now.plus_ms(MAX_SYNC_WAIT_MS);
        }
    }

    /// The next request, if there is something to fetch, nothing is in flight, and it waits for no backoff or sync.
    pub fn next_request(
        &mut self,
        now: Time,
        me: BrokerId,
        broker_epoch: BrokerEpoch,
        limits: ReplicaFetchLimits,
    ) -> Option<FetchRequest> {
        let waits = self.in_flight_since.is_some() || self.next_wakeup().is_some_and(|at| now < at);
        if waits || self.entries.is_empty() {
            return None;
        }
        let full = self.session_epoch == FIRST_EPOCH;
        let mut topics = Vec::new();
        if full {
            self.forgotten.clear();
            for (key, entry) in &mut self.entries {
                entry.sent = Some(entry.position);
                add_fetch_partition(&mut topics, *key, entry.position, limits);
            }
        }
        for key in std::mem::take(&mut self.changed) {
            let entry = self
                .entries
                .get_mut(&key)
                .expect("every changed partition has an entry");
            if !full {
                entry.sent = Some(entry.position);
                add_fetch_partition(&mut topics, key, entry.position, limits);
            }
        }
        self.in_flight_since = Some(now);
        self.retry_at = None;
        self.syncing.clear();
        Some(FetchRequest {
            replica_state: ReplicaState {
                replica_id: me.0,
                replica_epoch: broker_epoch.0,
            },
            max_wait_ms: limits.max_wait_ms,
            min_bytes: limits.min_bytes,
            max_bytes: limits.max_bytes,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            topics,
            forgotten_topics_data: forgotten_topics(std::mem::take(&mut self.forgotten)),
            ..FetchRequest::default()
        })
    }

    /// Handles the response. Returns the result for each partition, or the top-level error. After such an error
    /// [`ReplicaFetcher::next_request`] retries, at once if only the session was lost.
    pub fn on_response(
        &mut self,
        now: Time,
        response: FetchResponse,
    ) -> Result<Vec<FetchedPartition>, ErrorCode> {
        self.in_flight_since = None;
        match ErrorCode::from_code_or_unknown(response.error_code) {
            ErrorCode::None => {}
            error => {
                self.reset_session();
                match error {
                    ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch => {}
                    _ => self.back_off(now),
                }
                return Err(error);
            }
        }
        self.failures = 0;
        self.update_session(response.session_id);
        let mut fetched = Vec::new();
        for topic in response.responses {
            for partition in topic.partitions {
                let key = (topic.topic_id, PartitionIndex(partition.partition_index));
                if let Some(sent_position) = self.entries.get(&key).and_then(|entry| entry.sent) {
                    fetched.push(to_fetched_partition(key, sent_position, partition));
                }
            }
        }
        Ok(fetched)
    }

    /// Call it when the connection was lost or the response could not be decoded.
    pub fn on_lost(&mut self, now: Time) {
        self.abandon();
        self.back_off(now);
    }

    /// Abandons the request in flight; the caller drops the connection. The next request may be sent at once.
    pub fn abandon(&mut self) {
        self.in_flight_since = None;
        self.reset_session();
    }

    /// Whether the request in flight, perhaps a long poll, delays a partition's first fetch in its leader epoch. A new
    /// leader commits nothing until that fetch, so it is worth calling [`ReplicaFetcher::abandon`].
    pub fn delays_first_fetch(&self) -> bool {
        let epoch_of = |position: FetchPosition| position.leader_epoch;
        let mut changed = self.changed.iter().filter_map(|key| self.entries.get(key));
        self.in_flight_since.is_some()
            && changed.any(|entry| entry.sent.map(epoch_of) != Some(entry.position.leader_epoch))
    }

    /// When the request in flight was made; `None` without one.
    pub fn in_flight_since(&self) -> Option<Time> {
        self.in_flight_since
    }

    /// When to call [`ReplicaFetcher::next_request`] again after a failure, or if a sync does not end.
    pub fn next_wakeup(&self) -> Option<Time> {
        if self.entries.is_empty() {
            return None;
        }
        let sync_deadline = (!self.syncing.is_empty()).then_some(self.sync_deadline);
        self.retry_at.max(sync_deadline)
    }

    /// The partitions that are being fetched.
    pub fn partitions(&self) -> impl Iterator<Item = FetcherPartitionKey> {
        self.entries.keys().copied()
    }

    pub fn partition_count(&self) -> usize {
        self.entries.len()
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        assert!(
            self.changed
                .iter()
                .all(|key| self.entries.contains_key(key))
        );
        let mut forgotten = self.forgotten.iter();
        assert!(forgotten.all(|key| !self.entries.contains_key(key)));
        assert!(self.session_id != NO_SESSION || self.session_epoch == FIRST_EPOCH);
    }

    fn update_session(&mut self, session_id: i32) {
        if session_id == NO_SESSION {
            // The leader has no room for a session, or has removed its last partition.
            self.session_id = NO_SESSION;
            self.session_epoch = FIRST_EPOCH;
        } else if self.session_epoch == FIRST_EPOCH || session_id == self.session_id {
            self.session_id = session_id;
            self.session_epoch = match self.session_epoch {
                i32::MAX => FIRST_EPOCH + 1,
                epoch => epoch + 1,
            };
        } else {
            self.reset_session();
        }
    }

    /// Makes the next request a full one. It keeps the session id, so that the leader closes the old session.
    fn reset_session(&mut self) {
        self.session_epoch = FIRST_EPOCH;
    }

    fn back_off(&mut self, now: Time) {
        let wait_ms = (FIRST_BACKOFF_MS << self.failures.min(10)).min(MAX_BACKOFF_MS);
        self.failures = self.failures.saturating_add(1);
        self.retry_at = Some(now.plus_ms(wait_ms));
    }
}

/// Adds a partition to the topics of a request. Keys must come in order.
fn add_fetch_partition(
    topics: &mut Vec<FetchTopic>,
    key: FetcherPartitionKey,
    position: FetchPosition,
    limits: ReplicaFetchLimits,
) {
    if topics.last().is_none_or(|topic| topic.topic_id != key.0) {
        topics.push(FetchTopic {
            topic_id: key.0,
            ..FetchTopic::default()
        });
    }
    let topic = topics.last_mut().expect("a topic was just pushed");
    topic.partitions.push(FetchPartition {
        partition: key.1.0,
        current_leader_epoch: position.leader_epoch.0,
        fetch_offset: position.fetch_offset.0,
        last_fetched_epoch: position.last_fetched_epoch.0,
        log_start_offset: position.log_start.0,
        partition_max_bytes: limits.partition_max_bytes,
        high_watermark: position.high_watermark.0,
        ..FetchPartition::default()
    });
}

fn forgotten_topics(keys: BTreeSet<FetcherPartitionKey>) -> Vec<ForgottenTopic> {
    let mut topics: Vec<ForgottenTopic> = Vec::new();
    for (topic_id, index) in keys {
        if topics.last().is_none_or(|topic| topic.topic_id != topic_id) {
            topics.push(ForgottenTopic {
                topic_id,
                ..ForgottenTopic::default()
            });
        }
        let topic = topics.last_mut().expect("a topic was just pushed");
        topic.partitions.push(index.0);
    }
    topics
}

fn to_fetched_partition(
    key: FetcherPartitionKey,
    sent_position: FetchPosition,
    partition: PartitionData,
) -> FetchedPartition {
    let diverging = &partition.diverging_epoch;
    let reply = LeaderFetchReply {
        error: ErrorCode::from_code_or_unknown(partition.error_code),
        high_watermark: Offset(partition.high_watermark),
        log_start: Offset(partition.log_start_offset),
        diverging: (diverging.end_offset >= 0)
            .then_some((LeaderEpoch(diverging.epoch), Offset(diverging.end_offset))),
    };
    let records = partition.records.map(|records| records.joined());
    FetchedPartition {
        key,
        position: sent_position,
        reply,
        records: records.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use klar_protocol::messages::fetch::FetchableTopicResponse;

    use super::*;

    const ME: BrokerId = BrokerId(2);

    fn key(topic: u8, index: i32) -> FetcherPartitionKey {
        (TopicId([topic; 16]), PartitionIndex(index))
    }

    fn position(epoch: i32, offset: i64) -> FetchPosition {
        FetchPosition {
            leader_epoch: LeaderEpoch(epoch),
            fetch_offset: Offset(offset),
            last_fetched_epoch: LeaderEpoch(epoch - 1),
            log_start: Offset(0),
            high_watermark: Offset(0),
        }
    }

    fn request(fetcher: &mut ReplicaFetcher, now: Time) -> Option<FetchRequest> {
        fetcher.check();
        fetcher.next_request(now, ME, BrokerEpoch(77), ReplicaFetchLimits::default())
    }

    fn named_partitions(request: &FetchRequest) -> Vec<(u8, i32, i64)> {
        let topics = request.topics.iter();
        let partitions = topics.flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
        partitions
            .map(|(t, p)| (t.topic_id.0[0], p.partition, p.fetch_offset))
            .collect()
    }

    fn response(session_id: i32, partitions: &[(u8, i32)]) -> FetchResponse {
        let topic = |(topic, index): &(u8, i32)| FetchableTopicResponse {
            topic_id: TopicId([*topic; 16]),
            partitions: vec![PartitionData {
                partition_index: *index,
                high_watermark: 3,
                ..PartitionData::default()
            }],
            ..FetchableTopicResponse::default()
        };
        FetchResponse {
            session_id,
            responses: partitions.iter().map(topic).collect(),
            ..FetchResponse::default()
        }
    }

    #[test]
    fn kip_227_a_session_gets_everything_once_and_then_what_changed() {
        let mut fetcher = ReplicaFetcher::new(BrokerId(1));
        assert!(request(&mut fetcher, Time(0)).is_none());
        for (topic, index) in [(1, 0), (1, 1), (2, 0)] {
            fetcher.set_position(key(topic, index), position(5, 10));
        }
        let first = request(&mut fetcher, Time(0)).expect("there is something to ask");
        assert_eq!((first.session_id, first.session_epoch), (0, 0));
        assert_eq!(
            named_partitions(&first),
            [(1, 0, 10), (1, 1, 10), (2, 0, 10)]
        );
        assert_eq!(first.replica_state.replica_id, 2);
        assert_eq!(first.replica_state.replica_epoch, 77);
        assert!(request(&mut fetcher, Time(0)).is_none());
        let fetched = fetcher.on_response(Time(1), response(9, &[(1, 1)]));
        let fetched = fetched.expect("no error");
        assert_eq!(fetched[0].key, key(1, 1));
        assert_eq!(fetched[0].position, position(5, 10));
        fetcher.set_position(key(1, 1), position(5, 20));
        fetcher.set_position(key(1, 0), position(5, 10));
        fetcher.remove(key(2, 0));
        let second = request(&mut fetcher, Time(1)).expect("a session goes on");
        assert_eq!((second.session_id, second.session_epoch), (9, 1));
        assert_eq!(named_partitions(&second), [(1, 1, 20)]);
        assert_eq!(second.forgotten_topics_data[0].partitions, [0]);
        // The partition was removed meanwhile, so its response is dropped.
        let late = fetcher.on_response(Time(2), response(9, &[(2, 0)]));
        assert_eq!(late.expect("no error"), []);
        let third = request(&mut fetcher, Time(2)).expect("a session goes on");
        assert_eq!(
            (third.session_epoch, named_partitions(&third).len()),
            (2, 0)
        );
        assert!(third.forgotten_topics_data.is_empty());
    }

    #[test]
    fn a_session_in_doubt_is_followed_by_a_full_request() {
        let mut fetcher = ReplicaFetcher::new(BrokerId(1));
        fetcher.set_position(key(1, 0), position(5, 10));
        let _ = request(&mut fetcher, Time(0));
        let _ = fetcher.on_response(Time(0), response(9, &[]));
        let _ = request(&mut fetcher, Time(0));
        let lost = FetchResponse {
            error_code: ErrorCode::FetchSessionIdNotFound.code(),
            ..FetchResponse::default()
        };
        let lost = fetcher.on_response(Time(0), lost);
        assert_eq!(lost, Err(ErrorCode::FetchSessionIdNotFound));
        let anew = request(&mut fetcher, Time(0)).expect("at once");
        assert_eq!((anew.session_id, anew.session_epoch), (9, 0));
        assert_eq!(named_partitions(&anew), [(1, 0, 10)]);
        fetcher.on_lost(Time(0));
        let due = fetcher.next_wakeup().expect("it tries again");
        assert!(request(&mut fetcher, Time(0)).is_none());
        let anew = request(&mut fetcher, due).expect("it is due");
        assert_eq!((anew.session_epoch, named_partitions(&anew).len()), (0, 1));
        // The leader has no room for a session, so every request is a full one.
        let _ = fetcher.on_response(due, response(0, &[]));
        let again = request(&mut fetcher, due).expect("it goes on");
        assert_eq!((again.session_id, again.session_epoch), (0, 0));
        assert_eq!(named_partitions(&again).len(), 1);
    }

    #[test]
    fn a_new_leader_epoch_abandons_a_long_poll() {
        let mut fetcher = ReplicaFetcher::new(BrokerId(1));
        fetcher.set_position(key(1, 0), position(5, 10));
        assert!(!fetcher.delays_first_fetch());
        let _ = request(&mut fetcher, Time(0));
        fetcher.set_position(key(1, 0), position(5, 11));
        assert!(!fetcher.delays_first_fetch());
        fetcher.set_position(key(1, 1), position(1, 0));
        assert!(fetcher.delays_first_fetch());
        fetcher.abandon();
        let anew = request(&mut fetcher, Time(0)).expect("at once");
        assert_eq!(named_partitions(&anew), [(1, 0, 11), (1, 1, 0)]);
        fetcher.set_position(key(1, 1), position(2, 0));
        assert!(fetcher.delays_first_fetch());
    }

    /// A fetcher of two partitions, of which the second has got records and syncs them.
    fn syncing_fetcher() -> ReplicaFetcher {
        let mut fetcher = ReplicaFetcher::new(BrokerId(1));
        fetcher.set_position(key(1, 0), position(5, 10));
        fetcher.set_position(key(1, 1), position(5, 10));
        let _ = request(&mut fetcher, Time(0));
        fetcher
            .on_response(Time(0), response(9, &[(1, 1)]))
            .unwrap();
        fetcher.remove_until_synced(Time(0), key(1, 1));
        fetcher
    }

    #[test]
    fn the_next_request_waits_for_a_sync_instead_of_being_abandoned() {
        let mut fetcher = syncing_fetcher();
        assert!(request(&mut fetcher, Time(0)).is_none());

        fetcher.set_position(key(1, 1), position(5, 12));
        assert!(!fetcher.delays_first_fetch());
        let next = request(&mut fetcher, Time::from_ms(5)).unwrap();
        assert_eq!(named_partitions(&next), [(1, 1, 12)]);
        assert!(next.forgotten_topics_data.is_empty());
    }

    #[test]
    fn a_stuck_sync_holds_up_the_other_partitions_only_once() {
        let mut fetcher = syncing_fetcher();
        let deadline = Time::from_ms(MAX_SYNC_WAIT_MS);
        assert_eq!(fetcher.next_wakeup(), Some(deadline));
        assert!(request(&mut fetcher, deadline).is_some());

        fetcher.on_response(deadline, response(9, &[])).unwrap();
        fetcher.remove_until_synced(deadline, key(1, 1));
        assert!(request(&mut fetcher, deadline).is_some());
    }

    #[test]
    fn failures_back_off_up_to_a_second() {
        let mut fetcher = ReplicaFetcher::new(BrokerId(1));
        fetcher.set_position(key(1, 0), position(5, 10));
        let mut now = Time(0);
        let mut waits_ms = Vec::new();
        for _ in 0..8 {
            assert!(request(&mut fetcher, now).is_some());
            fetcher.on_lost(now);
            let due = fetcher.next_wakeup().expect("it tries again");
            waits_ms.push(due.since_us(now) / 1000);
            now = due;
        }
        assert_eq!(waits_ms, [20, 40, 80, 160, 320, 640, 1000, 1000]);
    }
}
