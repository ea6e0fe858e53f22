//! A quorum member's current role, and the state that belongs only to that role.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, Offset, Time};

use super::snapshots::SnapshotFetchProgress;

/// A role without its state, for display.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumRoleName {
    /// Knows no leader of its epoch.
    Unattached,
    /// Runs a pre-vote (KIP-996), which changes no other member's state.
    Prospective,
    /// Asks for votes in a new epoch.
    Candidate,
    Follower,
    Leader,
    /// Has resigned the leadership and is notifying the other voters.
    Resigned,
}

#[derive(Debug, Clone)]
pub(super) enum QuorumRole {
    Unattached(UnattachedState),
    Prospective(ElectionRound),
    Candidate(ElectionRound),
    Follower(FollowerRoleState),
    Leader(LeaderRoleState),
    Resigned(ResignedState),
}

/// The state of a member that knows no leader.
#[derive(Debug, Clone, Default)]
pub(super) struct UnattachedState {
    /// When to start an election; never for observers.
    pub deadline: Option<Time>,
}

/// One round of pre-votes or votes.
#[derive(Debug, Clone)]
pub(super) struct ElectionRound {
    /// Unique within this member, so that late responses are not counted in the wrong round.
    pub number: u64,
    pub granted: BTreeSet<BrokerId>,
    pub refused: BTreeSet<BrokerId>,
    /// When the round times out.
    pub deadline: Time,
    /// The leader of this epoch that timed out. It is followed again if the others are still in contact with it.
    pub lost_leader: Option<BrokerId>,
}

#[derive(Debug, Clone)]
pub(super) struct FollowerRoleState {
    pub leader: BrokerId,
    /// When the fetch timeout expires.
    pub deadline: Time,
    /// When it last answered a fetch.
    pub last_response: Option<Time>,
    /// Consecutive lost connections without a response in between.
    pub connection_losses: u32,
    /// The leader's high watermark, of which a part may be above the end of the local log.
    pub leader_high_watermark: Option<Offset>,
    /// The log end when the owner was given a step to execute. The next fetch waits until it is done.
    pub pending_step: Option<Offset>,
    /// The snapshot being fetched, because the leader's log starts after the end of this one.
    pub download: Option<SnapshotFetchProgress>,
    /// The log is not synced: the next fetch waits until it changes.
    pub waits_for_log: bool,
}

#[derive(Debug, Clone)]
pub(super) struct LeaderRoleState {
    /// Where the epoch's first record stands.
    pub epoch_start: Offset,
    pub since: Time,
    /// When BeginQuorumEpoch was last sent to each voter.
    pub begin_sent_at: BTreeMap<BrokerId, Time>,
    /// Voters and observers that fetched in this epoch.
    pub progress: BTreeMap<BrokerId, QuorumReplicaProgress>,
}

/// How far a replica is, by its fetches in this epoch.
#[derive(Debug, Clone, Copy)]
pub(super) struct QuorumReplicaProgress {
    /// Everything below is durable on the replica and matches the leader's log; `None` while its log diverges.
    pub end: Option<Offset>,
    /// What it knows to be committed, if it says.
    pub high_watermark: Option<Offset>,
    pub last_fetch: Time,
    /// Its last fetch, postponed by the time that counts against nobody.
    pub silent_since: Time,
    /// When it last had everything the leader had.
    pub caught_up: Option<Time>,
    /// The leader's log end at its last fetch.
    pub leader_end_at_last_fetch: Offset,
}

#[derive(Debug, Clone)]
pub(super) struct ResignedState {
    /// When to start a new election.
    pub deadline: Time,
    /// The voters that have not acknowledged EndQuorumEpoch yet.
    pub unnotified: BTreeSet<BrokerId>,
    /// Who should lead next, the best first.
    pub successors: Vec<BrokerId>,
}

impl QuorumRoleName {
    /// As Kafka writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            QuorumRoleName::Unattached => "unattached",
            QuorumRoleName::Prospective => "prospective",
            QuorumRoleName::Candidate => "candidate",
            QuorumRoleName::Follower => "follower",
            QuorumRoleName::Leader => "leader",
            QuorumRoleName::Resigned => "resigned",
        }
    }
}

impl QuorumRole {
    pub fn name(&self) -> QuorumRoleName {
        match self {
            QuorumRole::Unattached(_) => QuorumRoleName::Unattached,
            QuorumRole::Prospective(_) => QuorumRoleName::Prospective,
            QuorumRole::Candidate(_) => QuorumRoleName::Candidate,
            QuorumRole::Follower(_) => QuorumRoleName::Follower,
            QuorumRole::Leader(_) => QuorumRoleName::Leader,
            QuorumRole::Resigned(_) => QuorumRoleName::Resigned,
        }
    }
}
