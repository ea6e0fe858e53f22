//! The quorum's state, for DescribeQuorum and for cluster snapshots.

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};

use super::{LogView, QuorumNode, QuorumRole, QuorumRoleName};

/// One broker's view of the quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumView {
    pub role: QuorumRoleName,
    pub leader: Option<BrokerId>,
    pub epoch: LeaderEpoch,
    pub voted_for: Option<BrokerId>,
    pub high_watermark: Option<Offset>,
    /// Sorted by id. Only a leader knows the others' progress.
    pub voters: Vec<QuorumReplicaView>,
    /// Sorted by id. Only a leader knows of them.
    pub observers: Vec<QuorumReplicaView>,
}

/// How far a replica of the metadata log is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuorumReplicaView {
    pub id: BrokerId,
    /// Everything below is durable there and agrees with the leader's log.
    pub log_end: Option<Offset>,
    pub last_fetch: Option<Time>,
    /// When it last had everything the leader had.
    pub last_caught_up: Option<Time>,
}

impl QuorumNode {
    pub fn describe(&self, now: Time, log: &dyn LogView) -> QuorumView {
        let view = |id: BrokerId| self.replica(now, log, id);
        let voters = self.config.voters.iter().map(|id| view(*id)).collect();
        let observers = match &self.role {
            QuorumRole::Leader(leader_state) => {
                let known = leader_state.progress.keys();
                let observers = known.filter(|id| !self.config.voters.contains(id));
                observers.map(|id| view(*id)).collect()
            }
            _ => Vec::new(),
        };
        QuorumView {
            role: self.role.name(),
            leader: self.leader(),
            epoch: self.epoch,
            voted_for: self.voted_for,
            high_watermark: self.high_watermark,
            voters,
            observers,
        }
    }

    /// Whether a member has everything below `end` and knows that it is committed. Only a leader knows this of others.
    pub fn has_committed(&self, member: BrokerId, end: Offset) -> bool {
        if member == self.config.local_id {
            return self.high_watermark.is_some_and(|known| known >= end);
        }
        let QuorumRole::Leader(leader_state) = &self.role else {
            return false;
        };
        let progress = leader_state.progress.get(&member);
        progress.is_some_and(|progress| {
            progress.end.is_some_and(|has| has >= end)
                && progress.high_watermark.is_some_and(|known| known >= end)
        })
    }

    fn replica(&self, now: Time, log: &dyn LogView, id: BrokerId) -> QuorumReplicaView {
        let leads = self.is_leader();
        if id == self.config.local_id {
            return QuorumReplicaView {
                id,
                log_end: Some(log.end()),
                last_fetch: leads.then_some(now),
                last_caught_up: leads.then_some(now),
            };
        }
        let progress = match &self.role {
            QuorumRole::Leader(leader_state) => leader_state.progress.get(&id),
            _ => None,
        };
        QuorumReplicaView {
            id,
            log_end: progress.and_then(|progress| progress.end),
            last_fetch: progress.map(|progress| progress.last_fetch),
            last_caught_up: progress.and_then(|progress| progress.caught_up),
        }
    }
}
