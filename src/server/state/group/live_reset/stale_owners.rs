//! Members that rejoin after a live reset and still claim their partitions.
//!
//! If franz-go learns of its removal from a commit, it joins as a new member but keeps its positions, and later commits
//! them over the reset. It drops them when SyncGroup fails, so such a member is removed again at its first SyncGroup.
//! JoinGroup has no error that does this and that the Java client survives.

use std::collections::BTreeSet;

use klar_protocol::consumer_protocol::read_subscription;
use klar_protocol::messages::join_group::JoinGroupRequest;
use klar_protocol::messages::sync_group::SyncGroupRequest;

use crate::group::GroupError;
use crate::group::classic_leave::LeavingMember;
use crate::group::kind::GroupKind;
use crate::group::output::{GroupCaller, GroupOutput, GroupReply};
use crate::group::shard::GroupShard;

const LEAVE_REASON: &str = "it still claimed partitions from before the reset";

#[derive(Debug, Default)]
pub(super) struct StaleOwners {
    /// Instance ids of static members, and member ids of the others.
    ids: BTreeSet<String>,
    /// One for each member that the reset removed, so that a client which never drops its claim still gets in.
    pub removals_left: usize,
}

impl StaleOwners {
    pub fn new(removals_left: usize) -> StaleOwners {
        StaleOwners {
            ids: BTreeSet::new(),
            removals_left,
        }
    }
}

impl GroupShard {
    /// Whether a client that a live reset removed claims partitions without being a member.
    pub(in crate::group) fn has_stale_claim(
        &self,
        caller: &GroupCaller,
        request: &JoinGroupRequest,
    ) -> bool {
        if !self.was_removed_by_reset(&request.group_id, caller) {
            return false;
        }

        let is_member = match &self.groups[&request.group_id].kind {
            GroupKind::Classic(classic) => classic.members.contains_key(&request.member_id),
            GroupKind::Consumer(consumer) => consumer.members().contains_key(&request.member_id),
            GroupKind::Share(_) => false,
        };
        let mut claims = (request.protocols.iter())
            .filter_map(|protocol| read_subscription(&protocol.metadata))
            .flat_map(|subscription| subscription.owned_partitions);
        !is_member && claims.any(|claim| !claim.partitions.is_empty())
    }

    pub(in crate::group) fn mark_stale_owner(&mut self, request: &JoinGroupRequest) {
        let id = request
            .group_instance_id
            .as_ref()
            .unwrap_or(&request.member_id);
        let group = self.groups.get_mut(&request.group_id);
        let Some(reset) = group.and_then(|group| group.reset.as_mut()) else {
            return;
        };

        let stale = &mut reset.fence.stale_owners;
        if !id.is_empty() && stale.removals_left > 0 && stale.ids.insert(id.clone()) {
            stale.removals_left -= 1;
        }
    }

    /// Removes the member and fails its SyncGroup, if it is marked.
    pub(in crate::group) fn remove_stale_owner(
        &mut self,
        caller: &GroupCaller,
        request: &SyncGroupRequest,
    ) -> Option<GroupOutput> {
        let id = request
            .group_instance_id
            .as_ref()
            .unwrap_or(&request.member_id);
        let group = self.groups.get_mut(&request.group_id)?;
        group.reset.as_mut()?.fence.stale_owners.ids.take(id)?;

        let leaving = LeavingMember {
            member_id: request.member_id.clone(),
            instance_id: request.group_instance_id.clone(),
            reason: Some(LEAVE_REASON.to_owned()),
        };
        let mut output = self.leave(caller, &request.group_id, &[leaving]);

        output
            .replies
            .retain(|(_, reply)| !matches!(reply, GroupReply::Left(_)));
        output.reply(
            caller.connection,
            GroupReply::Synced(Err(GroupError::UnknownMember)),
        );
        Some(output)
    }
}
