//! The follower's side: fetching the metadata log from the leader, and handling the responses.
//!
//! The next fetch is sent only when everything before it is synced, because its offset confirms that this voter has the
//! records. If the leader's log diverges, this log is truncated to the common prefix, but never below what is
//! committed. If the leader's log starts after the end of this one, a snapshot replaces this log.

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::ErrorCode;

use super::channels::SentQuorumRequest;
use super::log_view::epoch_end;
use super::role::{FollowerRoleState, UnattachedState};
use super::snapshots::SnapshotFetchProgress;
use super::{FollowerStep, LogView, QuorumChannel, QuorumFetchResponse, QuorumNode, QuorumRole};

/// The backoff after a peer responded with an error.
pub(super) const REFUSED_BACKOFF_MS: i64 = 20;
/// After this many lost connections without a response in between, the leader is considered dead. The first may be its
/// restart; the second shows that nothing is listening.
const MAX_CONNECTION_LOSSES: u32 = 2;

impl FollowerRoleState {
    /// Whether lost connections indicate that the leader is dead.
    pub(super) fn is_leader_unreachable(&self) -> bool {
        self.connection_losses >= MAX_CONNECTION_LOSSES
    }

    pub(super) fn on_leader_response(&mut self, now: Time, wait_ms: i64) {
        self.last_response = Some(now);
        self.connection_losses = 0;
        self.deadline = now.plus_ms(wait_ms);
    }
}

impl QuorumNode {
    /// Handles a Fetch response. The owner must execute the returned step before anything else.
    pub fn on_fetch_response(
        &mut self,
        now: Time,
        log: &dyn LogView,
        from: BrokerId,
        response: &QuorumFetchResponse,
    ) -> FollowerStep {
        let step = match self.channels.on_response(from, QuorumChannel::Fetch) {
            Some(SentQuorumRequest::Fetch { epoch, offset }) => {
                let follows = self.leader() == Some(from) && epoch == self.epoch;
                if follows && response.error == ErrorCode::None {
                    self.handle_fetched(now, log, offset, response)
                } else {
                    self.handle_fetch_error(
                        now,
                        from,
                        response.error,
                        response.epoch,
                        response.leader,
                    );
                    FollowerStep::Nothing
                }
            }
            _ => FollowerStep::Nothing,
        };
        self.poll(now, log);
        step
    }

    /// Handles the leader's response to a fetch at `offset`.
    fn handle_fetched(
        &mut self,
        now: Time,
        log: &dyn LogView,
        offset: Offset,
        response: &QuorumFetchResponse,
    ) -> FollowerStep {
        let wait_ms = self.config.fetch_timeout_ms + self.random_backoff_ms();
        let committed = self.high_watermark.max(log.snapshot().map(|id| id.end));
        let QuorumRole::Follower(follower) = &mut self.role else {
            return FollowerStep::Nothing;
        };
        follower.on_leader_response(now, wait_ms);
        self.has_round_timed_out = false;
        if offset != log.end() {
            return FollowerStep::Nothing;
        }
        let diverges_at = response.diverging;
        let diverges_at = diverges_at.map(|(epoch, end)| common_end(log, epoch, end));
        if let Some(truncate_at) = diverges_at.or(response.snapshot.map(|id| id.end)) {
            if let Some(high_watermark) = committed.filter(|committed| truncate_at < *committed) {
                let (leader, channel) = (follower.leader, QuorumChannel::Fetch);
                self.channels.back_off(now, leader, channel, wait_ms);
                return FollowerStep::TruncatesCommitted {
                    truncate_at,
                    high_watermark,
                };
            }
            follower.leader_high_watermark = None;
            if let Some(id) = response.snapshot.filter(|_| diverges_at.is_none()) {
                follower.download = Some(SnapshotFetchProgress::new(id));
                return FollowerStep::Nothing;
            }
            follower.pending_step = Some(log.end());
            return FollowerStep::Truncate(truncate_at);
        }
        follower.leader_high_watermark = response.high_watermark;
        if response.has_records {
            follower.pending_step = Some(log.end());
            return FollowerStep::Append;
        }
        self.raise_follower_high_watermark(log);
        FollowerStep::Nothing
    }

    /// Handles an error response, or one from a broker that is no longer the leader.
    pub(super) fn handle_fetch_error(
        &mut self,
        now: Time,
        from: BrokerId,
        error: ErrorCode,
        epoch: LeaderEpoch,
        leader: Option<BrokerId>,
    ) {
        let channel = QuorumChannel::Fetch;
        self.channels
            .back_off(now, from, channel, REFUSED_BACKOFF_MS);
        let before = self.epoch;
        self.update_epoch_and_leader(now, epoch, leader);
        let leads_no_more = error == ErrorCode::NotLeaderOrFollower
            && epoch == before
            && self.epoch == before
            && self.leader() == Some(from);
        if leads_no_more {
            let role = self.unattached_within(now, self.config.election_backoff_max_ms);
            self.transition_to(self.epoch, self.voted_for, role);
        }
    }

    pub(super) fn after_log_changed(&mut self, now: Time, log: &dyn LogView) {
        let mut restored = None;
        let wait_ms = self.config.fetch_timeout_ms + self.random_backoff_ms();
        if let QuorumRole::Follower(follower) = &mut self.role {
            if std::mem::take(&mut follower.waits_for_log) && !follower.is_leader_unreachable() {
                follower.deadline = follower.deadline.max(now.plus_ms(wait_ms));
            }
            let unchanged = follower.pending_step.take() == Some(log.end());
            let snapshot = follower.download.take_if(|download| download.complete);
            restored = snapshot.filter(|snapshot| log.snapshot() == Some(snapshot.id));
            if unchanged && restored.is_none() {
                // The owner failed to execute the step, so back off before the next fetch.
                let (leader, channel) = (follower.leader, QuorumChannel::Fetch);
                self.channels
                    .back_off(now, leader, channel, REFUSED_BACKOFF_MS);
            }
        }
        if let Some(snapshot) = restored {
            self.raise_high_watermark(snapshot.id.end);
        }
        self.raise_follower_high_watermark(log);
        self.raise_leader_high_watermark(log);
    }

    /// Handles the loss of the fetch connection to a peer.
    pub(super) fn on_fetch_connection_lost(&mut self, now: Time, peer: BrokerId) {
        let soon = now.plus_ms(self.random_backoff_ms());
        let QuorumRole::Follower(follower) = &mut self.role else {
            return;
        };
        if follower.leader == peer && self.config.counts_lost_connections {
            follower.connection_losses = follower.connection_losses.saturating_add(1);
            if follower.is_leader_unreachable() {
                follower.deadline = follower.deadline.min(soon);
            }
        }
    }

    /// Handles the expiry of the fetch timeout.
    pub(super) fn on_fetch_timeout(&mut self, now: Time, log: &dyn LogView, leader: BrokerId) {
        if self.is_voter() && !self.stopping {
            self.become_prospective(now, log, Some(leader));
        } else {
            let role = QuorumRole::Unattached(UnattachedState::default());
            self.transition_to(self.epoch, self.voted_for, role);
        }
    }

    /// Adopts the leader's high watermark up to the local log end. The last good response matched the log up to there.
    fn raise_follower_high_watermark(&mut self, log: &dyn LogView) {
        if let QuorumRole::Follower(follower) = &self.role
            && follower.pending_step.is_none()
            && let Some(committed) = follower.leader_high_watermark
        {
            self.raise_high_watermark(committed.min(log.end()));
        }
    }

    /// Whether the log is synced, so that its end may be reported to the leader.
    pub(super) fn may_fetch(&self, log: &dyn LogView) -> bool {
        let synced = log.durable_end() >= log.end();
        synced || is_planted(PlantedBug::FetchesBeforeSync)
    }
}

/// Where the local log diverges from a leader's log in which `epoch` ends at `end`.
pub(super) fn common_end(log: &dyn LogView, epoch: LeaderEpoch, end: Offset) -> Offset {
    let (own_epoch, own_end) = epoch_end(log, epoch);
    if own_epoch == epoch {
        own_end.min(end)
    } else {
        // The local log has no records of that epoch, so everything after the previous epoch diverges.
        own_end
    }
}
