//! The last step of every call: handles expired timeouts and sends the requests that are due.
//!
//! The role alone decides which requests to send, so a lost request is simply due again. Nothing is sent twice, because
//! a channel with a request in flight is not free.

use klar_base::ids::{BrokerId, Offset, Time};

use super::channels::SentQuorumRequest;
use super::requests::{self, VoteSolicitation};
use super::role::{FollowerRoleState, QuorumRole, ResignedState};
use super::snapshots::SnapshotFetchProgress;
use super::{
    LogView, QuorumAction, QuorumChannel, QuorumFetchRequest, QuorumNode, QuorumRequest,
    RECONNECT_TIMEOUT_FACTOR, SnapshotChunkRequest,
};

const IMMEDIATELY: Time = Time(i64::MIN);
/// The leader delays a fetch with nothing new for the fetch timeout divided by this, which gives Kafka's 500 ms. The rest of
/// the timeout is left for the round trip.
const FETCH_WAIT_DIVISOR: i64 = 4;

/// A request to send once it is due and its channel is free.
struct ScheduledSend {
    to: BrokerId,
    channel: QuorumChannel,
    due: Time,
}

/// What happens when a role's timeout expires.
enum RoleTimeoutAction {
    StartPreVote { lost: Option<BrokerId> },
    BackOff,
    LoseLeader(BrokerId),
    StepDown,
}

impl QuorumNode {
    /// Does what is due. Call it when [`QuorumNode::next_wakeup`] has come; earlier does no harm.
    pub fn on_tick(&mut self, now: Time, log: &dyn LogView) {
        self.poll(now, log);
    }

    /// When to call [`QuorumNode::on_tick`] next; `None` when only input changes anything.
    pub fn next_wakeup(&self) -> Option<Time> {
        let wait = self.role_timeout().map(|(until, _)| until);
        let sends = self.scheduled_sends();
        let sends = sends.iter().filter_map(|scheduled| {
            self.channels
                .free_at(scheduled.to, scheduled.channel, scheduled.due)
        });
        let all = sends.chain(wait).chain(self.channels.next_deadline());
        all.min()
    }

    /// Waits so much longer for the leader, for the followers, for votes and for responses.
    pub fn postpone_deadlines(&mut self, now: Time, by_us: u64) {
        self.channels.postpone_deadlines(by_us);
        let postpone = |until: &mut Time| *until = until.plus_us(by_us);
        match &mut self.role {
            QuorumRole::Unattached(unattached) => unattached.deadline.iter_mut().for_each(postpone),
            QuorumRole::Prospective(round) | QuorumRole::Candidate(round) => {
                postpone(&mut round.deadline)
            }
            QuorumRole::Follower(follower) => postpone(&mut follower.deadline),
            QuorumRole::Resigned(resigned) => postpone(&mut resigned.deadline),
            QuorumRole::Leader(leader_state) => {
                let progress = leader_state.progress.values_mut();
                let fetches = progress.map(|progress| &mut progress.silent_since);
                for since in fetches.chain([&mut leader_state.since]) {
                    *since = since.plus_us(by_us).min(now);
                }
            }
        }
    }

    pub(super) fn poll(&mut self, now: Time, log: &dyn LogView) {
        self.expire_requests(now);
        self.handle_role_timeout(now, log);
        for scheduled in self.scheduled_sends() {
            let free = self
                .channels
                .free_at(scheduled.to, scheduled.channel, scheduled.due);
            if free.is_some_and(|at| at <= now) {
                self.send(now, log, &scheduled);
            }
        }
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    fn expire_requests(&mut self, now: Time) {
        for (to, channel) in self.channels.timed_out(now) {
            let max_ms = self.config.election_backoff_max_ms;
            self.channels.on_failure(now, to, channel, max_ms);
            self.actions.push(QuorumAction::Disconnect { to, channel });
        }
    }

    /// When the role's timeout expires, and what happens then.
    fn role_timeout(&self) -> Option<(Time, RoleTimeoutAction)> {
        match &self.role {
            QuorumRole::Unattached(_) if self.stopping => None,
            QuorumRole::Unattached(unattached) => {
                let until = unattached.deadline?;
                Some((until, RoleTimeoutAction::StartPreVote { lost: None }))
            }
            QuorumRole::Prospective(round) => Some((
                round.deadline,
                RoleTimeoutAction::StartPreVote {
                    lost: round.lost_leader,
                },
            )),
            QuorumRole::Candidate(round) => Some((round.deadline, RoleTimeoutAction::BackOff)),
            // A follower does not fetch while its own disk syncs, so the leader's silence means nothing.
            QuorumRole::Follower(follower)
                if follower.waits_for_log && !follower.is_leader_unreachable() =>
            {
                None
            }
            QuorumRole::Follower(follower) => Some((
                follower.deadline,
                RoleTimeoutAction::LoseLeader(follower.leader),
            )),
            QuorumRole::Leader(leader_state) => {
                let until = self.check_quorum_deadline(leader_state)?;
                Some((until, RoleTimeoutAction::StepDown))
            }
            QuorumRole::Resigned(_) if self.stopping => None,
            QuorumRole::Resigned(resigned) => Some((
                resigned.deadline,
                RoleTimeoutAction::StartPreVote { lost: None },
            )),
        }
    }

    fn handle_role_timeout(&mut self, now: Time, log: &dyn LogView) {
        let Some((_, action)) = self.role_timeout().filter(|(until, _)| *until <= now) else {
            return;
        };

        self.has_round_timed_out |= matches!(
            self.role,
            QuorumRole::Prospective(_) | QuorumRole::Candidate(_)
        );
        match action {
            RoleTimeoutAction::StartPreVote { lost } => self.become_prospective(now, log, lost),
            RoleTimeoutAction::BackOff => self.back_off(now),
            RoleTimeoutAction::LoseLeader(leader) => self.on_fetch_timeout(now, log, leader),
            RoleTimeoutAction::StepDown => self.step_down(now),
        }
    }

    /// The requests that the role needs to send.
    fn scheduled_sends(&self) -> Vec<ScheduledSend> {
        let election = |to: BrokerId, due: Time| ScheduledSend {
            to,
            channel: QuorumChannel::Election,
            due,
        };
        match &self.role {
            QuorumRole::Prospective(round) | QuorumRole::Candidate(round) => {
                let answered =
                    |id: &BrokerId| round.granted.contains(id) || round.refused.contains(id);
                let unasked = self.peers().into_iter().filter(|id| !answered(id));
                unasked.map(|to| election(to, IMMEDIATELY)).collect()
            }
            QuorumRole::Leader(leader_state) => {
                let due = |to: BrokerId| election(to, self.begin_epoch_due(leader_state, to));
                self.peers().into_iter().map(due).collect()
            }
            QuorumRole::Resigned(resigned) => {
                let unnotified = resigned.unnotified.iter();
                unnotified.map(|to| election(*to, IMMEDIATELY)).collect()
            }
            QuorumRole::Follower(follower) => {
                let ready = follower.pending_step.is_none() && !follower.waits_for_log;
                let fetch = ready.then_some(ScheduledSend {
                    to: follower.leader,
                    channel: QuorumChannel::Fetch,
                    due: IMMEDIATELY,
                });
                fetch.into_iter().collect()
            }
            QuorumRole::Unattached(_) => self.leader_discovery_fetch().into_iter().collect(),
        }
    }

    /// An observer without a leader fetches from one voter after another.
    fn leader_discovery_fetch(&self) -> Option<ScheduledSend> {
        let channel = QuorumChannel::Fetch;
        let voters = &self.config.voters;
        if self.is_voter() || voters.iter().any(|id| self.channels.is_busy(*id, channel)) {
            return None;
        }
        let free = |id: &BrokerId| (self.channels.free_at(*id, channel, IMMEDIATELY), *id);
        let (_, to) = voters.iter().map(free).min()?;
        let due = IMMEDIATELY;
        Some(ScheduledSend { to, channel, due })
    }

    fn send(&mut self, now: Time, log: &dyn LogView, scheduled: &ScheduledSend) {
        let to = scheduled.to;
        let waits = scheduled.channel == QuorumChannel::Fetch && !self.may_fetch(log);
        if waits && let QuorumRole::Follower(follower) = &mut self.role {
            follower.waits_for_log = true;
            return;
        }
        let (in_flight, request) = self.build_request(log, scheduled);
        if let QuorumRole::Leader(leader_state) = &mut self.role {
            leader_state.begin_sent_at.insert(to, now);
        }
        let is_reconnecting =
            self.has_round_timed_out || self.channels.has_failed(to, scheduled.channel);
        let timeout_ms = match scheduled.channel {
            QuorumChannel::Election if is_reconnecting => {
                self.config.request_timeout_ms * RECONNECT_TIMEOUT_FACTOR
            }
            QuorumChannel::Election => self.config.request_timeout_ms,
            // A follower that has heard from its leader gives up sooner, by its role's timeout.
            QuorumChannel::Fetch => self.first_fetch_timeout_ms(),
        };
        let until = now.plus_ms(timeout_ms);
        self.channels
            .on_sent(to, scheduled.channel, in_flight, until);
        self.actions.push(QuorumAction::Send { to, request });
    }

    /// The request the role sends to this peer.
    fn build_request(
        &self,
        log: &dyn LogView,
        scheduled: &ScheduledSend,
    ) -> (SentQuorumRequest, QuorumRequest) {
        let (cluster_id, epoch) = (self.config.cluster_id.as_str(), self.epoch);
        let to = scheduled.to;
        match &self.role {
            QuorumRole::Prospective(round) | QuorumRole::Candidate(round) => {
                let ballot = VoteSolicitation {
                    candidate: self.config.local_id,
                    epoch,
                    last_epoch: log.last_epoch(),
                    end: log.end(),
                    pre_vote: matches!(self.role, QuorumRole::Prospective(_)),
                };
                let round = round.number;
                let request = requests::vote_request(cluster_id, to, ballot);
                (
                    SentQuorumRequest::Vote { round },
                    QuorumRequest::Vote(request),
                )
            }
            QuorumRole::Leader(_) => {
                let request =
                    requests::begin_epoch_request(cluster_id, to, self.config.local_id, epoch);
                (SentQuorumRequest::Begin, QuorumRequest::BeginEpoch(request))
            }
            QuorumRole::Resigned(ResignedState { successors, .. }) => {
                let request = requests::end_epoch_request(
                    cluster_id,
                    self.config.local_id,
                    epoch,
                    successors,
                );
                (
                    SentQuorumRequest::End { epoch },
                    QuorumRequest::EndEpoch(request),
                )
            }
            QuorumRole::Follower(FollowerRoleState {
                download: Some(download),
                ..
            }) => self.build_chunk_request(*download),
            QuorumRole::Follower(_) | QuorumRole::Unattached(_) => {
                let offset: Offset = log.end();
                let fetch = QuorumFetchRequest {
                    replica: self.config.local_id,
                    leader_epoch: epoch,
                    fetch_offset: offset,
                    last_fetched_epoch: log.last_epoch(),
                    high_watermark: self.high_watermark,
                };
                let request = fetch.to_request(cluster_id, self.fetch_wait_ms());
                (
                    SentQuorumRequest::Fetch { epoch, offset },
                    QuorumRequest::Fetch(request),
                )
            }
        }
    }

    fn build_chunk_request(
        &self,
        download: SnapshotFetchProgress,
    ) -> (SentQuorumRequest, QuorumRequest) {
        let epoch = self.epoch;
        let fetch = SnapshotChunkRequest {
            replica: self.config.local_id,
            leader_epoch: epoch,
            id: download.id,
            position: download.position,
        };
        let request = fetch.to_request(&self.config.cluster_id);
        (
            SentQuorumRequest::Snapshot { epoch, download },
            QuorumRequest::Snapshot(request),
        )
    }

    fn fetch_wait_ms(&self) -> i64 {
        self.config.fetch_timeout_ms / FETCH_WAIT_DIVISOR
    }
}
