//! Fetch sessions (KIP-227): a client names its partitions once and then only what changed; the response has only
//! partitions that have something new.
//!
//! The number of sessions is limited by `max.incremental.fetch.session.cache.slots`, and their partitions in total by
//! [`MAX_CACHED_PARTITIONS`]. When the cache is full, a client gets session id 0 and fetches without a session. A
//! session can be evicted when it was not used for [`EVICT_UNUSED_MS`]. Only the principal that created a session
//! can use or close it. This module knows nothing of logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::{Time, TopicId};

use crate::partition_key::PartitionKey;
use crate::principal::KafkaPrincipal;

/// The limit on cached partitions across all sessions.
const MAX_CACHED_PARTITIONS: usize = 200_000;
/// Milliseconds after which an unused session may make room for a new one.
const EVICT_UNUSED_MS: i64 = 120_000;
/// How often a follower's session reads its idle partitions anyway, so that it also learns of a log that has failed silently.
const SWEEP_INTERVAL_MS: i64 = 60_000;

/// How a request names a topic: by id since Fetch 13.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum FetchTopicRef {
    Name(Arc<str>),
    Id(TopicId),
}

/// One partition of a fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestedPartition {
    pub topic: FetchTopicRef,
    /// The name of a topic that is requested by id, if the broker knew it. A session keeps it after the topic's deletion.
    pub name_of_id: Option<Arc<str>>,
    pub partition: i32,
    pub fetch_offset: i64,
    pub max_bytes: i32,
    pub leader_epoch: i32,
    pub last_fetched_epoch: i32,
    /// The follower's log start offset; −1 from consumers.
    pub log_start: i64,
    /// The high watermark that a follower knows (KIP-1166); the largest number from consumers.
    pub high_watermark: i64,
    /// Set before each read if the ACLs do not let the client read it.
    pub is_denied: bool,
}

/// The parts of a partition's result that decide whether an incremental response includes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionResultSummary {
    pub high_watermark: i64,
    pub log_start: i64,
    pub has_records: bool,
    /// Whether there is an error or a diverging epoch, which is always included.
    pub must_include: bool,
}

/// Why a request does not fit its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchSessionError {
    /// FETCH_SESSION_ID_NOT_FOUND.
    NotFound,
    /// INVALID_FETCH_SESSION_EPOCH.
    WrongEpoch,
    /// FETCH_SESSION_TOPIC_ID_ERROR.
    NamesAndIdsMixed,
}

/// Which session a request belongs to; 0 is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchContext {
    pub session_id: i32,
    /// Whether the response includes every partition, changed or not.
    pub is_full: bool,
    /// Whether the request reads only the busy partitions.
    pub skips_idle_partitions: bool,
}

/// How far back the list of busy partitions reaches (`replicas/busy`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BusyGenerations {
    /// The list has every partition that was marked in this generation or later.
    pub oldest_complete: u64,
    pub current: u64,
}

/// The session part of a Fetch request.
#[derive(Debug, Clone)]
pub struct FetchSessionRequest {
    pub principal: KafkaPrincipal,
    pub session_id: i32,
    pub session_epoch: i32,
    /// Topics are named by id (version 13 on).
    pub by_id: bool,
    /// Set if the request may skip idle partitions.
    pub busy_generations: Option<BusyGenerations>,
}

/// All sessions of one broker.
#[derive(Debug)]
pub struct FetchSessionCache {
    slots: usize,
    sessions: BTreeMap<i32, CachedFetchSession>,
    partitions: usize,
}

#[derive(Debug)]
struct CachedFetchSession {
    owner: KafkaPrincipal,
    /// The epoch the next incremental request must have.
    epoch: i32,
    by_id: bool,
    last_used: Time,
    /// When a request last read all partitions.
    last_sweep: Time,
    /// The generation of busy partitions in which a response last covered every change.
    read_generation: Option<u64>,
    next_position: u64,
    positions: BTreeMap<(FetchTopicRef, i32), u64>,
    /// The partitions in read order. One that has just returned records moves to the end.
    entries: BTreeMap<u64, CachedPartition>,
}

#[derive(Debug)]
struct CachedPartition {
    requested: RequestedPartition,
    sent_high_watermark: i64,
    sent_log_start: i64,
}

const NO_SESSION: i32 = 0;
/// Session epoch of a request that creates a session.
const INITIAL_EPOCH: i32 = 0;
/// Session epoch of a request without a session.
const NO_EPOCH: i32 = -1;

impl FetchSessionCache {
    pub fn new(slots: usize) -> FetchSessionCache {
        FetchSessionCache {
            slots,
            sessions: BTreeMap::new(),
            partitions: 0,
        }
    }

    /// Resolves a request to its session and all its partitions, in read order. `fresh_id` is used if a session is
    /// created. If the context skips idle ones, the partitions come from [`FetchSessionCache::busy_partitions`] instead.
    pub fn new_fetch_context(
        &mut self,
        now: Time,
        request: FetchSessionRequest,
        wanted: Vec<RequestedPartition>,
        forgotten: &[(FetchTopicRef, i32)],
        fresh_id: i32,
    ) -> Result<(FetchContext, Vec<RequestedPartition>), FetchSessionError> {
        let is_own = |session: &CachedFetchSession| session.owner == request.principal;
        if matches!(request.session_epoch, NO_EPOCH | INITIAL_EPOCH) {
            if self.sessions.get(&request.session_id).is_some_and(is_own) {
                self.remove_session(request.session_id);
            }
            let wanted = without_duplicates(wanted);
            let created = request.session_epoch == INITIAL_EPOCH
                && self.create_session(now, &request, &wanted, fresh_id);
            let session_id = if created { fresh_id } else { NO_SESSION };
            let context = FetchContext {
                session_id,
                is_full: true,
                skips_idle_partitions: false,
            };
            return Ok((context, wanted));
        }
        let session = self.sessions.get_mut(&request.session_id);
        let session = session.filter(|session| is_own(session));
        let session = session.ok_or(FetchSessionError::NotFound)?;
        if session.epoch != request.session_epoch {
            return Err(FetchSessionError::WrongEpoch);
        }
        if session.by_id != request.by_id {
            return Err(FetchSessionError::NamesAndIdsMixed);
        }
        session.epoch = if session.epoch == i32::MAX {
            1
        } else {
            session.epoch + 1
        };
        session.last_used = now;
        let before = session.entries.len();
        for (topic, partition) in forgotten {
            session.remove(topic, *partition);
        }
        // Partitions over the limit are not cached; such a client starts a new session when it misses them.
        let capacity = MAX_CACHED_PARTITIONS.saturating_sub(self.partitions);
        let limit = before + capacity;
        for wanted in wanted {
            if session.entries.len() < limit || session.contains(&wanted) {
                session.insert(wanted);
            }
        }
        let after = session.entries.len();
        let swept = session.sweep_if_due(now, request.busy_generations);
        self.partitions = self.partitions - before + after;
        let session_id = request.session_id;
        let is_full = after == 0;
        if is_full {
            self.remove_session(session_id);
        }
        let session_id = if is_full { NO_SESSION } else { session_id };
        let context = FetchContext {
            session_id,
            is_full,
            skips_idle_partitions: swept.is_none(),
        };
        Ok((context, swept.unwrap_or_default()))
    }

    /// Call it once per response, with the generations in which its partitions were read.
    pub fn on_fetch_response(&mut self, context: FetchContext, generations: BusyGenerations) {
        if let Some(session) = self.sessions.get_mut(&context.session_id)
            && (!context.skips_idle_partitions || session.has_missed_no_mark(generations))
        {
            session.read_generation = Some(generations.current);
        }
    }

    /// Those of `busy` that a session has, in read order.
    pub fn busy_partitions(
        &self,
        context: FetchContext,
        busy: impl ExactSizeIterator<Item = PartitionKey>,
    ) -> Vec<RequestedPartition> {
        let Some(session) = self.sessions.get(&context.session_id) else {
            return Vec::new();
        };
        if busy.len() >= session.entries.len() {
            return session.all_partitions();
        }
        let keys = busy.map(|(topic, index)| (FetchTopicRef::Id(topic), index));
        let mut positions: Vec<&u64> = keys.filter_map(|key| session.positions.get(&key)).collect();
        positions.sort_unstable();
        let entries = positions.into_iter().map(|at| &session.entries[at]);
        entries.map(|entry| entry.requested.clone()).collect()
    }

    /// Whether the response must include a partition, given what was sent in this session before, and records what is
    /// sent. Call it once per partition, when the response is certain to be sent.
    pub fn update_and_should_include(
        &mut self,
        context: FetchContext,
        wanted: &RequestedPartition,
        result: PartitionResultSummary,
    ) -> bool {
        let Some(session) = self.sessions.get_mut(&context.session_id) else {
            return true;
        };
        let key = (wanted.topic.clone(), wanted.partition);
        let Some(position) = session.positions.get(&key).copied() else {
            return true;
        };
        let entry = session
            .entries
            .get_mut(&position)
            .expect("every position has an entry");
        let changed = entry.sent_high_watermark != result.high_watermark
            || entry.sent_log_start != result.log_start;
        entry.sent_high_watermark = result.high_watermark;
        entry.sent_log_start = result.log_start;
        if result.must_include {
            // This makes the next response include the partition, too, so that the client sees when the error is over.
            entry.sent_high_watermark = -1;
        }
        if result.has_records {
            session.move_to_end(key, position);
        }
        context.is_full || result.has_records || result.must_include || changed
    }

    /// The session id for a throttled response, which has no partitions. A client that gets no full response does not begin
    /// the session that it asked for, so that session is removed.
    pub fn throttled_session_id(&mut self, context: FetchContext) -> i32 {
        if context.is_full {
            self.remove_session(context.session_id);
            return NO_SESSION;
        }
        context.session_id
    }

    fn create_session(
        &mut self,
        now: Time,
        request: &FetchSessionRequest,
        wanted: &[RequestedPartition],
        id: i32,
    ) -> bool {
        let fits = self.partitions.saturating_add(wanted.len()) <= MAX_CACHED_PARTITIONS;
        if !fits || id <= 0 || self.sessions.contains_key(&id) {
            return false;
        }
        if self.sessions.len() >= self.slots && !self.evict_oldest_session(now) {
            return false;
        }
        let mut session = CachedFetchSession {
            epoch: INITIAL_EPOCH + 1,
            owner: request.principal.clone(),
            by_id: request.by_id,
            last_used: now,
            last_sweep: now,
            read_generation: None,
            next_position: 0,
            positions: BTreeMap::new(),
            entries: BTreeMap::new(),
        };
        for wanted in wanted {
            session.insert(wanted.clone());
        }
        self.partitions += session.entries.len();
        self.sessions.insert(id, session);
        true
    }

    fn evict_oldest_session(&mut self, now: Time) -> bool {
        let oldest = self
            .sessions
            .iter()
            .min_by_key(|(_, session)| session.last_used);
        let Some((id, session)) = oldest else {
            return false;
        };
        if session.last_used.plus_ms(EVICT_UNUSED_MS) > now {
            return false;
        }
        let id = *id;
        self.remove_session(id);
        true
    }

    fn remove_session(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.partitions -= session.entries.len();
        }
    }

    /// Asserts that every position has its entry and that the partition count is right.
    pub fn check_session_invariants(&self) {
        let counted: usize = self.sessions.values().map(|s| s.entries.len()).sum();
        assert_eq!(counted, self.partitions);
        for session in self.sessions.values() {
            assert_eq!(session.positions.len(), session.entries.len());
        }
    }
}

impl CachedFetchSession {
    /// Returns all partitions, unless the busy ones are enough.
    fn sweep_if_due(
        &mut self,
        now: Time,
        generations: Option<BusyGenerations>,
    ) -> Option<Vec<RequestedPartition>> {
        let may_skip = generations.is_some_and(|generations| self.has_missed_no_mark(generations));
        if may_skip && now < self.last_sweep.plus_ms(SWEEP_INTERVAL_MS) && !self.entries.is_empty()
        {
            return None;
        }

        self.last_sweep = now;
        Some(self.all_partitions())
    }

    fn has_missed_no_mark(&self, generations: BusyGenerations) -> bool {
        self.read_generation >= Some(generations.oldest_complete)
    }

    fn all_partitions(&self) -> Vec<RequestedPartition> {
        let entries = self.entries.values();
        entries.map(|entry| entry.requested.clone()).collect()
    }

    pub(crate) fn contains(&self, wanted: &RequestedPartition) -> bool {
        self.positions
            .contains_key(&(wanted.topic.clone(), wanted.partition))
    }

    fn insert(&mut self, mut requested: RequestedPartition) {
        let key = (requested.topic.clone(), requested.partition);
        match self.positions.get(&key) {
            Some(position) => {
                let entry = self.entries.get_mut(position);
                let entry = entry.expect("every position has an entry");
                if requested.name_of_id.is_none() {
                    requested.name_of_id = entry.requested.name_of_id.take();
                }
                entry.requested = requested;
            }
            None => {
                let position = self.next_position;
                self.next_position += 1;
                self.positions.insert(key, position);
                let entry = CachedPartition {
                    requested,
                    sent_high_watermark: -1,
                    sent_log_start: -1,
                };
                self.entries.insert(position, entry);
            }
        }
    }

    fn remove(&mut self, topic: &FetchTopicRef, partition: i32) {
        if let Some(position) = self.positions.remove(&(topic.clone(), partition)) {
            self.entries.remove(&position);
        }
    }

    fn move_to_end(&mut self, key: (FetchTopicRef, i32), position: u64) {
        if let Some(entry) = self.entries.remove(&position) {
            self.positions.insert(key, self.next_position);
            self.entries.insert(self.next_position, entry);
            self.next_position += 1;
        }
    }
}

/// A duplicate partition is fetched once, with its last entry.
fn without_duplicates(wanted: Vec<RequestedPartition>) -> Vec<RequestedPartition> {
    let mut positions: BTreeMap<(FetchTopicRef, i32), usize> = BTreeMap::new();
    let mut kept: Vec<RequestedPartition> = Vec::with_capacity(wanted.len());
    for one in wanted {
        match positions.entry((one.topic.clone(), one.partition)) {
            std::collections::btree_map::Entry::Occupied(position) => kept[*position.get()] = one,
            std::collections::btree_map::Entry::Vacant(position) => {
                position.insert(kept.len());
                kept.push(one);
            }
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time(0);

    fn requested(partition: i32, fetch_offset: i64) -> RequestedPartition {
        RequestedPartition {
            topic: FetchTopicRef::Name("t".into()),
            name_of_id: None,
            partition,
            fetch_offset,
            max_bytes: 1024,
            leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start: -1,
            high_watermark: i64::MAX,
            is_denied: false,
        }
    }

    fn session_request(session_id: i32, session_epoch: i32) -> FetchSessionRequest {
        FetchSessionRequest {
            principal: KafkaPrincipal::Anonymous,
            session_id,
            session_epoch,
            by_id: false,
            busy_generations: None,
        }
    }

    #[test]
    fn between_sweeps_a_follower_reads_only_busy_partitions() {
        let topic = TopicId([1; 16]);
        let mut sessions = FetchSessionCache::new(1);
        let mut fetch = |ms, epoch, (oldest_complete, current), wanted| {
            let generations = BusyGenerations {
                oldest_complete,
                current,
            };
            let request = FetchSessionRequest {
                by_id: true,
                busy_generations: Some(generations),
                ..session_request(7, epoch)
            };
            let begun = sessions.new_fetch_context(Time::from_ms(ms), request, wanted, &[], 7);
            let (context, mut read) = begun.unwrap();
            if context.skips_idle_partitions {
                read = sessions.busy_partitions(context, [(topic, 2), (topic, 9)].into_iter());
            }
            sessions.on_fetch_response(context, generations);
            read.iter().map(|one| one.partition).collect::<Vec<_>>()
        };
        let all = (0..4).map(|index| RequestedPartition {
            topic: FetchTopicRef::Id(topic),
            ..requested(index, 0)
        });
        assert_eq!(fetch(0, 0, (0, 0), all.collect()), [0, 1, 2, 3]);
        assert_eq!(fetch(1_000, 1, (0, 1), Vec::new()), [2]);
        assert_eq!(fetch(2_000, 2, (1, 2), Vec::new()), [2]);

        // Marks were dropped while the follower was away.
        assert_eq!(fetch(4_000, 3, (3, 4), Vec::new()), [0, 1, 2, 3]);
        assert_eq!(fetch(63_999, 4, (3, 5), Vec::new()), [2]);
        assert_eq!(fetch(64_000, 5, (3, 5), Vec::new()), [0, 1, 2, 3]);
    }

    fn summary(high_watermark: i64, has_records: bool) -> PartitionResultSummary {
        PartitionResultSummary {
            high_watermark,
            log_start: 0,
            has_records,
            must_include: false,
        }
    }

    fn with_session() -> (FetchSessionCache, FetchContext) {
        let mut sessions = FetchSessionCache::new(2);
        let both = vec![requested(0, 0), requested(1, 0)];
        let (context, _) = sessions
            .new_fetch_context(NOW, session_request(0, 0), both, &[], 7)
            .expect("it is new");
        (sessions, context)
    }

    #[test]
    fn trap_5_epochs_minus_one_zero_and_n() {
        let mut sessions = FetchSessionCache::new(2);
        let none =
            sessions.new_fetch_context(NOW, session_request(0, -1), vec![requested(0, 0)], &[], 7);
        assert_eq!(none.expect("no session needed").0.session_id, 0);
        let unknown = sessions.new_fetch_context(NOW, session_request(9, 1), vec![], &[], 7);
        assert_eq!(unknown, Err(FetchSessionError::NotFound));
        let (mut sessions, context) = with_session();
        assert_eq!((context.session_id, context.is_full), (7, true));
        let (context, read) = sessions
            .new_fetch_context(NOW, session_request(7, 1), vec![], &[], 8)
            .expect("it is next");
        assert_eq!((context.session_id, context.is_full), (7, false));
        assert_eq!(read.len(), 2);
        let again = sessions.new_fetch_context(NOW, session_request(7, 1), vec![], &[], 8);
        assert_eq!(again, Err(FetchSessionError::WrongEpoch));
        sessions.check_session_invariants();
    }

    #[test]
    fn an_incremental_response_includes_only_what_changed() {
        let (mut sessions, full) = with_session();
        assert!(sessions.update_and_should_include(full, &requested(0, 0), summary(0, false)));
        assert!(sessions.update_and_should_include(full, &requested(1, 0), summary(0, false)));
        let (context, _) = sessions
            .new_fetch_context(NOW, session_request(7, 1), vec![], &[], 8)
            .expect("it is next");
        assert!(!sessions.update_and_should_include(context, &requested(0, 0), summary(0, false)));
        assert!(sessions.update_and_should_include(context, &requested(1, 0), summary(3, false)));
        assert!(!sessions.update_and_should_include(context, &requested(1, 0), summary(3, false)));
        assert!(sessions.update_and_should_include(context, &requested(0, 0), summary(0, true)));
        let (_, read) = sessions
            .new_fetch_context(NOW, session_request(7, 2), vec![], &[], 8)
            .expect("it is next");
        let order: Vec<i32> = read.iter().map(|w| w.partition).collect();
        assert_eq!(order, [1, 0], "who had records last is read last");
        sessions.check_session_invariants();
    }

    #[test]
    fn partitions_are_added_moved_and_forgotten() {
        let (mut sessions, _) = with_session();
        let forgotten = [(FetchTopicRef::Name("t".into()), 0)];
        let more = vec![requested(1, 5), requested(2, 0)];
        let (_, read) = sessions
            .new_fetch_context(NOW, session_request(7, 1), more, &forgotten, 8)
            .expect("it is next");
        let now: Vec<(i32, i64)> = read.iter().map(|w| (w.partition, w.fetch_offset)).collect();
        assert_eq!(now, [(1, 5), (2, 0)]);
        let rest = [1, 2].map(|p| (FetchTopicRef::Name("t".into()), p));
        let (context, read) = sessions
            .new_fetch_context(NOW, session_request(7, 2), vec![], &rest, 8)
            .expect("it is next");
        assert_eq!((context.session_id, read.len()), (0, 0));
        sessions.check_session_invariants();
    }

    #[test]
    fn names_and_ids_do_not_mix_in_a_session() {
        let (mut sessions, _) = with_session();
        let by_id = FetchSessionRequest {
            by_id: true,
            ..session_request(7, 1)
        };
        let mixed = sessions.new_fetch_context(NOW, by_id, vec![], &[], 8);
        assert_eq!(mixed, Err(FetchSessionError::NamesAndIdsMixed));
    }

    #[test]
    fn a_full_cache_gives_no_session_until_one_is_old() {
        let (mut sessions, _) = with_session();
        let begin = |sessions: &mut FetchSessionCache, now, id| {
            let one = vec![requested(0, 0)];
            let begun = sessions.new_fetch_context(now, session_request(0, 0), one, &[], id);
            begun.expect("always possible").0.session_id
        };
        assert_eq!(begin(&mut sessions, NOW, 8), 8);
        assert_eq!(begin(&mut sessions, NOW, 9), 0);
        assert_eq!(begin(&mut sessions, Time::from_ms(EVICT_UNUSED_MS), 9), 9);
        sessions.check_session_invariants();
    }

    #[test]
    fn a_duplicate_partition_is_fetched_once_with_its_last_entry() {
        let mut sessions = FetchSessionCache::new(2);
        let twice = vec![requested(0, 1), requested(1, 0), requested(0, 2)];
        let (_, read) = sessions
            .new_fetch_context(NOW, session_request(0, -1), twice, &[], 7)
            .expect("fine");
        assert_eq!(read, [requested(0, 2), requested(1, 0)]);
    }
}
