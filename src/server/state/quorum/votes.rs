//! Elections: requesting, granting and counting votes.
//!
//! A voter first runs a pre-vote (KIP-996), which changes no state anywhere; with a majority it enters a new epoch,
//! votes for itself and requests real votes. A vote is granted once per epoch, and only to a candidate whose log is not
//! behind. A voter that is in contact with its leader rejects pre-votes, so a single isolated voter does not unseat the
//! leader.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, LeaderEpoch, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::ErrorCode;
use klar_protocol::messages::begin_quorum_epoch::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse,
};
use klar_protocol::messages::end_quorum_epoch::{EndQuorumEpochRequest, EndQuorumEpochResponse};
use klar_protocol::messages::vote::{VoteRequest, VoteResponse};
use rand::RngExt as _;

use super::requests::{self, ElectionResponse, EpochAnnouncement, VoteSolicitation};
use super::{
    ElectionRound, LeaderRoleState, LogView, QuorumAction, QuorumChannel, QuorumNode, QuorumRole,
    UnattachedState, channels::SentQuorumRequest,
};

impl QuorumNode {
    /// Handles a Vote request.
    pub fn on_vote(&mut self, now: Time, log: &dyn LogView, request: &VoteRequest) -> VoteResponse {
        let addressed = self.check_addressee(request.cluster_id.as_deref(), request.voter_id);
        let ballot = addressed.and_then(|()| requests::parse_vote_request(request));
        let granted = ballot.and_then(|ballot| self.decide_vote(now, log, ballot));
        let reply = match granted {
            Ok(granted) => self.election_response(ErrorCode::None, granted),
            Err(error) => self.election_response(error, false),
        };
        self.poll(now, log);
        requests::vote_response(&reply)
    }

    pub fn on_vote_response(
        &mut self,
        now: Time,
        log: &dyn LogView,
        from: BrokerId,
        response: &VoteResponse,
    ) {
        let in_flight = self.channels.on_response(from, QuorumChannel::Election);
        let reply = requests::parse_vote_response(response);
        self.update_epoch_and_leader(now, reply.epoch, reply.leader);
        if let Some(SentQuorumRequest::Vote { round }) = in_flight {
            self.count_vote(now, log, from, round, &reply);
        }
        self.poll(now, log);
    }

    /// Handles a BeginQuorumEpoch request.
    pub fn on_begin_quorum_epoch(
        &mut self,
        now: Time,
        log: &dyn LogView,
        request: &BeginQuorumEpochRequest,
    ) -> BeginQuorumEpochResponse {
        let addressed = self.check_addressee(request.cluster_id.as_deref(), request.voter_id);
        let announcement = addressed.and_then(|()| requests::parse_begin_epoch_request(request));
        let taken =
            announcement.and_then(|announcement| self.handle_begin_epoch(now, &announcement));
        let reply = self.election_response(taken.err().unwrap_or(ErrorCode::None), false);
        self.poll(now, log);
        requests::begin_epoch_response(&reply)
    }

    pub fn on_begin_response(
        &mut self,
        now: Time,
        log: &dyn LogView,
        from: BrokerId,
        response: &BeginQuorumEpochResponse,
    ) {
        self.channels.on_response(from, QuorumChannel::Election);
        let reply = requests::parse_begin_epoch_response(response);
        self.update_epoch_and_leader(now, reply.epoch, reply.leader);
        self.poll(now, log);
    }

    /// Handles an EndQuorumEpoch request.
    pub fn on_end_quorum_epoch(
        &mut self,
        now: Time,
        log: &dyn LogView,
        request: &EndQuorumEpochRequest,
    ) -> EndQuorumEpochResponse {
        let addressed = self.check_addressee(request.cluster_id.as_deref(), -1);
        let announcement = addressed.and_then(|()| requests::parse_end_epoch_request(request));
        let taken = announcement.and_then(|announcement| self.handle_end_epoch(now, &announcement));
        let reply = self.election_response(taken.err().unwrap_or(ErrorCode::None), false);
        self.poll(now, log);
        requests::end_epoch_response(&reply)
    }

    pub fn on_end_response(
        &mut self,
        now: Time,
        log: &dyn LogView,
        from: BrokerId,
        response: &EndQuorumEpochResponse,
    ) {
        let in_flight = self.channels.on_response(from, QuorumChannel::Election);
        let reply = requests::parse_end_epoch_response(response);
        if let (QuorumRole::Resigned(resigned), Some(SentQuorumRequest::End { epoch })) =
            (&mut self.role, in_flight)
            && epoch == self.epoch
        {
            // Any response shows that the request arrived.
            resigned.unnotified.remove(&from);
        }
        self.update_epoch_and_leader(now, reply.epoch, reply.leader);
        self.poll(now, log);
    }

    /// Whether to grant a vote or a pre-vote.
    fn decide_vote(
        &mut self,
        now: Time,
        log: &dyn LogView,
        ballot: VoteSolicitation,
    ) -> Result<bool, ErrorCode> {
        if !self.may_lead(ballot.candidate) || !self.is_voter() {
            return Err(ErrorCode::InconsistentVoterSet);
        }
        if ballot.epoch < self.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if ballot.epoch > self.epoch {
            self.enter_epoch(now, ballot.epoch, None);
        }
        let behind = (ballot.last_epoch, ballot.end) < (log.last_epoch(), log.end());
        if behind && !is_planted(PlantedBug::VotesForShorterLog) {
            return Ok(false);
        }
        if ballot.pre_vote {
            return Ok(self.grants_pre_vote());
        }
        let may = self.may_vote_for(ballot.candidate);
        if may {
            self.enter_epoch(now, self.epoch, Some(ballot.candidate));
        }
        Ok(may)
    }

    /// Whether to grant a pre-vote: only without contact to a leader.
    fn grants_pre_vote(&self) -> bool {
        match &self.role {
            QuorumRole::Leader(_) => false,
            QuorumRole::Follower(follower) => {
                let has_contact =
                    follower.last_response.is_some() && !follower.is_leader_unreachable();
                !has_contact || is_planted(PlantedBug::IgnoresLeader)
            }
            _ => true,
        }
    }

    /// Whether this epoch's vote is still free, or already the candidate's.
    fn may_vote_for(&self, candidate: BrokerId) -> bool {
        if is_planted(PlantedBug::VotesTwice) && !self.is_leader() {
            return true;
        }
        let free = self.voted_for.is_none() || self.voted_for == Some(candidate);
        match &self.role {
            QuorumRole::Unattached(_) => free,
            QuorumRole::Prospective(round) => free && round.lost_leader.is_none(),
            QuorumRole::Candidate(_)
            | QuorumRole::Follower(_)
            | QuorumRole::Leader(_)
            | QuorumRole::Resigned(_) => false,
        }
    }

    /// Counts a vote, and acts if that decides the round.
    fn count_vote(
        &mut self,
        now: Time,
        log: &dyn LogView,
        from: BrokerId,
        number: u64,
        reply: &ElectionResponse,
    ) {
        let (QuorumRole::Prospective(round) | QuorumRole::Candidate(round)) = &mut self.role else {
            return;
        };
        // A grant from an older epoch was superseded by a vote in this one.
        if round.number != number || (reply.granted && reply.epoch != self.epoch) {
            return;
        }
        if reply.granted {
            round.granted.insert(from)
        } else {
            round.refused.insert(from)
        };
        let lost = round.lost_leader;
        let (granted, refused) = (round.granted.len(), round.refused.len());
        let (majority, voters) = (self.config.majority(), self.config.voters.len());
        let is_candidate = matches!(self.role, QuorumRole::Candidate(_));
        if granted >= majority {
            if is_candidate {
                self.become_leader(now, log)
            } else {
                self.become_candidate(now, log)
            }
        } else if voters - refused < majority {
            match lost {
                Some(leader) => self.become_follower(now, self.epoch, leader),
                None => self.back_off(now),
            }
        }
    }

    /// After a lost round, waits a random time before the next.
    pub(super) fn back_off(&mut self, now: Time) {
        let role = self.unattached_within(now, self.config.election_backoff_max_ms);
        self.transition_to(self.epoch, self.voted_for, role);
    }

    /// Starts a pre-vote.
    pub(super) fn become_prospective(
        &mut self,
        now: Time,
        log: &dyn LogView,
        lost: Option<BrokerId>,
    ) {
        let round = self.new_round(now, lost);
        self.transition_to(self.epoch, self.voted_for, QuorumRole::Prospective(round));
        if self.config.majority() == 1 {
            self.become_candidate(now, log);
        }
    }

    /// Enters a new epoch, votes for itself and asks for votes.
    fn become_candidate(&mut self, now: Time, log: &dyn LogView) {
        // A sole voter that lost its election state can learn its earlier epochs only from its log.
        let known = self.epoch.max(log.last_epoch());
        let epoch = LeaderEpoch(known.0.saturating_add(1));
        if epoch.0 == i32::MAX {
            // The epochs are exhausted, which no correct cluster reaches.
            return self.transition_to(
                self.epoch,
                self.voted_for,
                QuorumRole::Unattached(UnattachedState::default()),
            );
        }
        let round = self.new_round(now, None);
        self.transition_to(
            epoch,
            Some(self.config.local_id),
            QuorumRole::Candidate(round),
        );
        if self.config.majority() == 1 {
            self.become_leader(now, log);
        }
    }

    fn new_round(&mut self, now: Time, lost_leader: Option<BrokerId>) -> ElectionRound {
        self.rounds += 1;

        // Over slow links the short backoff cannot separate two candidates, so later rounds vary as much as Kafka's.
        let jitter_ms = if self.has_round_timed_out {
            self.rng.random_range(0..=self.config.election_timeout_ms)
        } else {
            self.random_backoff_ms()
        };
        let wait_ms = self.config.election_timeout_ms + jitter_ms;
        ElectionRound {
            number: self.rounds,
            granted: BTreeSet::from([self.config.local_id]),
            refused: BTreeSet::new(),
            deadline: now.plus_ms(wait_ms),
            lost_leader,
        }
    }

    fn become_leader(&mut self, now: Time, log: &dyn LogView) {
        let QuorumRole::Candidate(round) = &mut self.role else {
            unreachable!("only a candidate is elected: {:?}", self.role.name());
        };
        let granting_voters = std::mem::take(&mut round.granted);
        self.has_round_timed_out = false;
        let leader_state = LeaderRoleState::new(now, log.end());
        self.transition_to(self.epoch, self.voted_for, QuorumRole::Leader(leader_state));
        let epoch = self.epoch;
        self.actions.push(QuorumAction::BecameLeader {
            epoch,
            granting_voters,
        });
    }

    /// Handles a leader's announcement that its epoch began.
    fn handle_begin_epoch(
        &mut self,
        now: Time,
        announcement: &EpochAnnouncement,
    ) -> Result<(), ErrorCode> {
        if !self.config.voters.contains(&announcement.leader) {
            return Err(ErrorCode::InconsistentVoterSet);
        }
        if announcement.epoch < self.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if announcement.leader == self.config.local_id {
            return Err(ErrorCode::InvalidRequest);
        }
        if announcement.epoch > self.epoch {
            self.become_follower(now, announcement.epoch, announcement.leader);
            return Ok(());
        }
        match &self.role {
            QuorumRole::Follower(follower) if follower.leader == announcement.leader => {
                // It can be reached again: no reason to wait with the next fetch.
                self.channels
                    .retry_now(announcement.leader, QuorumChannel::Fetch);
                Ok(())
            }
            QuorumRole::Unattached(_) | QuorumRole::Prospective(_) | QuorumRole::Candidate(_) => {
                self.become_follower(now, announcement.epoch, announcement.leader);
                Ok(())
            }
            // A second leader in one epoch is impossible if votes are durable.
            QuorumRole::Follower(_) | QuorumRole::Leader(_) | QuorumRole::Resigned(_) => {
                Err(ErrorCode::InvalidRequest)
            }
        }
    }

    /// Handles a leader's announcement that it resigned.
    fn handle_end_epoch(
        &mut self,
        now: Time,
        announcement: &EpochAnnouncement,
    ) -> Result<(), ErrorCode> {
        if !self.config.voters.contains(&announcement.leader) {
            return Err(ErrorCode::InconsistentVoterSet);
        }
        if announcement.epoch < self.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if announcement.leader == self.config.local_id {
            return Err(ErrorCode::InvalidRequest);
        }
        if announcement.epoch > self.epoch {
            self.enter_epoch(now, announcement.epoch, None);
            return Ok(());
        }
        let concerned = match &self.role {
            QuorumRole::Follower(follower) => follower.leader == announcement.leader,
            QuorumRole::Unattached(_) | QuorumRole::Prospective(_) => true,
            QuorumRole::Candidate(_) | QuorumRole::Leader(_) | QuorumRole::Resigned(_) => false,
        };
        if !concerned {
            return Err(ErrorCode::InvalidRequest);
        }
        let rank = announcement
            .successors
            .iter()
            .position(|id| *id == self.config.local_id);
        let wait_ms = match rank {
            Some(0) => 0,
            // Let the first preferred successor try first.
            Some(_) => self.config.election_backoff_max_ms / 2 + self.random_backoff_ms(),
            None => self.config.election_timeout_ms + self.random_backoff_ms(),
        };
        let role = self.unattached_for(now, wait_ms);
        self.transition_to(self.epoch, self.voted_for, role);
        Ok(())
    }
}
