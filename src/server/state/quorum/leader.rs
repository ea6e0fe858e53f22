//! The leader's side: followers' fetches, the high watermark, and when to resign.
//!
//! A follower's fetch offset says what it has durably; a position counts only when its log agrees with the
//! leader's up to there, in this epoch. The high watermark is what a majority has, and moves only once it passes
//! the epoch's start (Raft §5.4.2). The leader itself counts with what it has synced.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::ErrorCode;

use super::log_view::epoch_end;
use super::role::{LeaderRoleState, QuorumReplicaProgress, ResignedState};
use super::{
    LogView, QuorumAction, QuorumFetchDecision, QuorumFetchRequest, QuorumNode, QuorumRole,
};

/// Observers a leader keeps count of; those that fetched longest ago are forgotten first.
const MAX_OBSERVERS: usize = 64;
/// Milliseconds of silence after which an observer is no longer shown, as in Kafka.
const OBSERVER_SESSION_MS: i64 = 300_000;

impl LeaderRoleState {
    pub(super) fn new(now: Time, log_end: Offset) -> LeaderRoleState {
        LeaderRoleState {
            epoch_start: log_end,
            since: now,
            begin_sent_at: BTreeMap::new(),
            progress: BTreeMap::new(),
        }
    }

    /// Since when a replica's silence counts; the epoch's start if it has never fetched.
    fn silent_since(&self, replica: BrokerId) -> Time {
        let progress = self.progress.get(&replica);
        progress.map_or(self.since, |progress| progress.silent_since)
    }
}

impl QuorumNode {
    /// Evaluates a replica's Fetch and records its progress. Call it once per request; use
    /// [`QuorumNode::evaluate_fetch`] to evaluate a delayed request again.
    pub fn on_fetch(
        &mut self,
        now: Time,
        log: &dyn LogView,
        request: &QuorumFetchRequest,
    ) -> QuorumFetchDecision {
        let decision = self.evaluate_fetch(log, request);
        let end = match decision {
            QuorumFetchDecision::Read { from, .. } => Some(from),
            QuorumFetchDecision::Diverging { .. } | QuorumFetchDecision::Snapshot { .. } => None,
            QuorumFetchDecision::Refused { .. } => {
                self.poll(now, log);
                return decision;
            }
        };
        let reported = request.high_watermark;
        self.record_progress(now, log.end(), request.replica, reported, end);
        self.raise_leader_high_watermark(log);
        self.poll(now, log);
        self.evaluate_fetch(log, request)
    }

    /// Decides on the response to a Fetch without changing anything.
    pub fn evaluate_fetch(
        &self,
        log: &dyn LogView,
        request: &QuorumFetchRequest,
    ) -> QuorumFetchDecision {
        let refused = |error| QuorumFetchDecision::Refused {
            error,
            leader: self.leader(),
            epoch: self.epoch,
        };
        if let Some(error) = self.fetch_error(request.replica, request.leader_epoch) {
            return refused(error);
        }
        let (leader, leader_epoch) = (self.config.local_id, self.epoch);
        if let Some(id) = self.required_snapshot(log, request) {
            return QuorumFetchDecision::Snapshot {
                id,
                leader,
                leader_epoch,
            };
        }
        let (epoch, end) = epoch_end(log, request.last_fetched_epoch);
        let agrees = epoch == request.last_fetched_epoch && request.fetch_offset <= end;
        let begins = request.fetch_offset == log.start() && log.start() == Offset::ZERO;
        let overlooks = is_planted(PlantedBug::OverlooksMetadataDivergence)
            && request.fetch_offset <= log.end();
        if !agrees && !begins && !overlooks {
            return QuorumFetchDecision::Diverging {
                epoch,
                end,
                leader,
                leader_epoch,
            };
        }
        if request.fetch_offset < log.start() {
            return refused(ErrorCode::OffsetOutOfRange);
        }
        let reported = request.high_watermark;
        let behind =
            reported.is_some_and(|reported| self.high_watermark.is_some_and(|hw| hw > reported));
        QuorumFetchDecision::Read {
            from: request.fetch_offset,
            below: log.end(),
            high_watermark: self.high_watermark,
            has_updates: behind || request.fetch_offset < log.end(),
            leader,
            leader_epoch,
        }
    }

    /// The error for a fetch by a replica in `epoch`, if there is one.
    pub(super) fn fetch_error(&self, replica: BrokerId, epoch: LeaderEpoch) -> Option<ErrorCode> {
        if epoch < self.epoch {
            return Some(ErrorCode::FencedLeaderEpoch);
        }
        if epoch > self.epoch {
            return Some(ErrorCode::UnknownLeaderEpoch);
        }
        if !self.is_leader() {
            return Some(ErrorCode::NotLeaderOrFollower);
        }
        (replica == self.config.local_id).then_some(ErrorCode::InvalidRequest)
    }

    /// Notes how far a replica is.
    pub(super) fn record_progress(
        &mut self,
        now: Time,
        log_end: Offset,
        replica: BrokerId,
        high_watermark: Option<Offset>,
        end: Option<Offset>,
    ) {
        let QuorumRole::Leader(leader_state) = &mut self.role else {
            return;
        };
        let before = leader_state.progress.get(&replica).copied();
        let caught_up = match (end, before) {
            (Some(end), _) if end >= log_end => Some(now),
            // It has what there was at its last fetch, so it was caught up then.
            (Some(end), Some(before)) if end >= before.leader_end_at_last_fetch => {
                before.caught_up.max(Some(before.last_fetch))
            }
            (_, before) => before.and_then(|before| before.caught_up),
        };
        let progress = QuorumReplicaProgress {
            end,
            high_watermark,
            last_fetch: now,
            silent_since: now,
            caught_up,
            leader_end_at_last_fetch: log_end,
        };
        leader_state.progress.insert(replica, progress);
        if !self.config.voters.contains(&replica) {
            self.forget_observers(now);
        }
    }

    /// Forgets observers that are silent or too many.
    fn forget_observers(&mut self, now: Time) {
        let QuorumRole::Leader(leader_state) = &mut self.role else {
            return;
        };
        let voters = &self.config.voters;
        let silent = |progress: &QuorumReplicaProgress| {
            progress.silent_since.plus_ms(OBSERVER_SESSION_MS) <= now
        };
        leader_state
            .progress
            .retain(|id, progress| voters.contains(id) || !silent(progress));
        let observers = leader_state
            .progress
            .iter()
            .filter(|(id, _)| !voters.contains(id));
        let mut by_silence: Vec<(Time, BrokerId)> = observers
            .map(|(id, progress)| (progress.last_fetch, *id))
            .collect();
        by_silence.sort();
        let too_many = by_silence.len().saturating_sub(MAX_OBSERVERS);
        for (_, id) in by_silence.into_iter().take(too_many) {
            leader_state.progress.remove(&id);
        }
    }

    /// Moves the high watermark to what a majority of voters has durably.
    pub(super) fn raise_leader_high_watermark(&mut self, log: &dyn LogView) {
        let QuorumRole::Leader(leader_state) = &self.role else {
            return;
        };
        let own = if is_planted(PlantedBug::CountsUnsynced) {
            log.end()
        } else {
            log.durable_end()
        };
        let position = |voter: &BrokerId| {
            if *voter == self.config.local_id {
                own
            } else {
                leader_state
                    .progress
                    .get(voter)
                    .and_then(|progress| progress.end)
                    .unwrap_or(Offset::NONE)
            }
        };
        let mut positions: Vec<Offset> = self.config.voters.iter().map(position).collect();
        positions.sort();
        positions.reverse();
        let reached = if is_planted(PlantedBug::CommitsAlone) {
            positions[0]
        } else {
            positions[self.config.majority() - 1]
        };
        let counts = reached > leader_state.epoch_start || is_planted(PlantedBug::CountsOldEpochs);
        if counts {
            self.raise_high_watermark(reached.min(log.end()));
        }
    }

    /// Raises and reports the high watermark; it never falls.
    pub(super) fn raise_high_watermark(&mut self, to: Offset) {
        if to >= Offset::ZERO && self.high_watermark.is_none_or(|before| before < to) {
            self.high_watermark = Some(to);
            self.actions.push(QuorumAction::HighWatermark(to));
        }
    }

    /// When the leader resigns unless a majority has fetched (check quorum).
    pub(super) fn check_quorum_deadline(&self, leader_state: &LeaderRoleState) -> Option<Time> {
        // The leader counts towards the majority.
        let needed = self.config.majority() - 1;
        if needed == 0 || is_planted(PlantedBug::LeadsAlone) {
            return None;
        }
        let mut fetch_times: Vec<Time> = self
            .peers()
            .iter()
            .map(|voter| leader_state.silent_since(*voter))
            .collect();
        fetch_times.sort();
        fetch_times.reverse();
        let timeout_ms = self.config.fetch_timeout_ms + self.config.fetch_timeout_ms / 2;
        Some(fetch_times[needed - 1].plus_ms(timeout_ms))
    }

    /// When to send BeginQuorumEpoch to a voter. It is repeated while the voter does not fetch.
    pub(super) fn begin_epoch_due(&self, leader_state: &LeaderRoleState, voter: BrokerId) -> Time {
        let fetched = leader_state
            .progress
            .get(&voter)
            .map(|progress| progress.silent_since);
        let silent = fetched.map(|at| at.plus_ms(self.config.fetch_timeout_ms));
        let again = leader_state.begin_sent_at.get(&voter);
        let again = again.map(|at| at.plus_ms(self.config.fetch_timeout_ms / 2));
        silent.max(again).unwrap_or(leader_state.since)
    }

    /// Resigns and notifies all voters, naming those with the longest logs as preferred successors.
    pub(super) fn step_down(&mut self, now: Time) {
        let QuorumRole::Leader(leader_state) = &self.role else {
            return;
        };
        let unnotified: BTreeSet<BrokerId> = self.peers();
        let mut successors: Vec<BrokerId> = unnotified.iter().copied().collect();
        let end = |id: &BrokerId| {
            leader_state
                .progress
                .get(id)
                .and_then(|progress| progress.end)
        };
        successors.sort_by_key(|id| std::cmp::Reverse(end(id)));
        let wait_ms = self.config.election_timeout_ms + self.random_backoff_ms();
        let deadline = now.plus_ms(wait_ms);
        let resigned = ResignedState {
            deadline,
            unnotified,
            successors,
        };
        self.transition_to(self.epoch, self.voted_for, QuorumRole::Resigned(resigned));
    }
}
