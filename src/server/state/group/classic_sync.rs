//! SyncGroup and Heartbeat: the leader sends the assignment, and every member reports that it is alive.

use bytes::Bytes;
use klar_base::ids::Time;
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::messages::heartbeat::HeartbeatRequest;
use klar_protocol::messages::sync_group::SyncGroupRequest;

use super::classic::{ClassicGroup, ClassicState};
use super::output::{GroupCaller, GroupContext, GroupReply};
use super::{GroupError, MAX_GROUP_BYTES};

/// The result of a successful SyncGroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroupResult {
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignment: Bytes,
}

impl ClassicGroup {
    /// Handles SyncGroup; the leader's request carries all assignments. On success the reply follows once they have
    /// arrived.
    pub(super) fn sync(
        &mut self,
        context: &mut GroupContext,
        caller: &GroupCaller,
        request: &SyncGroupRequest,
    ) -> Result<(), GroupError> {
        let id = &request.member_id;
        self.validate_member(id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let differs = |requested: &Option<String>, is: &Option<String>| {
            requested.is_some() && requested != is
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        match self.state {
            ClassicState::Empty | ClassicState::Dead => return Err(GroupError::UnknownMember),
            ClassicState::PreparingRebalance => return Err(GroupError::RebalanceInProgress),
            ClassicState::CompletingRebalance | ClassicState::Stable => {}
        }
        let brought = request.assignments.iter();
        let brought: usize = brought.map(|one| one.assignment.len()).sum();
        if brought > MAX_GROUP_BYTES {
            return Err(GroupError::InvalidRequest(
                "The assignments of the group are larger than 8 MiB.",
            ));
        }
        self.renew_session(context.now, id);
        let member = self.members.get_mut(id).expect("it is known");
        if let Some(earlier) = member.awaits_sync.replace(caller.connection) {
            let stale = GroupReply::Synced(Err(GroupError::RebalanceInProgress));
            context.output.reply(earlier, stale);
        }
        let leads = self.leader.as_ref() == Some(id);
        if self.state == ClassicState::CompletingRebalance && leads {
            self.assign(context, request);
        }
        if self.state == ClassicState::Stable {
            self.complete_syncs(context);
        }
        Ok(())
    }

    /// Stores the leader's assignment. Members that it omits get an empty one.
    fn assign(&mut self, context: &mut GroupContext, request: &SyncGroupRequest) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
        }
        if is_planted(PlantedBug::SharesAssignments) {
            let mut all = request.assignments.iter();
            let own = all.find(|one| one.member_id == request.member_id);
            let shared = own.map(|one| Bytes::copy_from_slice(&one.assignment));
            for member in self.members.values_mut() {
                member.assignment = shared.clone().unwrap_or_default();
            }
        }
        for one in &request.assignments {
            if is_planted(PlantedBug::SharesAssignments) {
                break;
            }
            if let Some(member) = self.members.get_mut(&one.member_id) {
                member.assignment = Bytes::copy_from_slice(&one.assignment);
            }
        }
        self.transition_to(context, ClassicState::Stable);
        context.output.records.push(self.to_record(context.name));
    }

    fn complete_syncs(&mut self, context: &mut GroupContext) {
        for member in self.members.values_mut() {
            if let Some(to) = member.awaits_sync.take() {
                member.synced = true;
                let synced = SyncGroupResult {
                    protocol_type: self.protocol_type.clone(),
                    protocol: self.protocol.clone(),
                    assignment: member.assignment.clone(),
                };
                context.output.reply(to, GroupReply::Synced(Ok(synced)));
            }
        }
    }

    /// Handles Heartbeat. REBALANCE_IN_PROGRESS tells the member to rejoin.
    pub(super) fn heartbeat(
        &mut self,
        now: Time,
        request: &HeartbeatRequest,
    ) -> Result<(), GroupError> {
        let id = &request.member_id;
        self.validate_member(id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        self.renew_session(now, id);
        match self.state {
            ClassicState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            _ => Ok(()),
        }
    }
}
