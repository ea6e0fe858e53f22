//! Leaving a group of the new protocol: voluntarily, temporarily, or by timeout.

use klar_base::ids::Time;
use klar_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;

use super::GroupError;
use super::consumer::{MemberDeadlines, STATIC_LEAVE_EPOCH};
use super::consumer_epoch::hash_topics;
use super::consumer_heartbeat::ConsumerHeartbeatResult;
use super::consumer_record::{
    AssignmentEpochs, ConsumerPart, CurrentAssignment, GroupEpoch, ReconciliationState,
};
use super::deadline_after;
use super::kind::GroupKind;
use super::output::{GroupCaller, GroupOutput};
use super::partitions::PartitionSet;
use super::shard::GroupShard;
use super::timers::GroupTimer;
use crate::metadata::MetadataImage;

impl GroupShard {
    pub(super) fn consumer_leave(
        &mut self,
        output: &mut GroupOutput,
        caller: &GroupCaller,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        let (name, id) = (&request.group_id, &request.member_id);
        let group = self.consumer_group(name).ok_or(GroupError::GroupNotFound)?;
        let found = match request.instance_id.as_deref() {
            Some(instance) => group.by_instance(instance),
            None => group.members().get_key_value(id),
        };
        let (known, member) = found.ok_or(GroupError::UnknownMember)?;
        if known != id {
            return Err(GroupError::FencedInstance);
        }
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            let current = member.current.clone();
            self.leave_temporarily(output, name, id, current);
        } else {
            let reason = format!("{} left", super::display_name(&member.info.client_id, id));
            self.end_membership(output, caller.now, caller.topics, name, &[id], reason);
        }
        Ok(ConsumerHeartbeatResult {
            member_id: id.clone(),
            epoch: request.member_epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }

    /// A static member leaves temporarily and keeps its partitions until its session expires.
    fn leave_temporarily(
        &mut self,
        output: &mut GroupOutput,
        name: &str,
        id: &str,
        current: CurrentAssignment,
    ) {
        let current = CurrentAssignment {
            epoch: STATIC_LEAVE_EPOCH,
            state: ReconciliationState::Stable,
            revoking: PartitionSet::default(),
            ..current
        };
        // As in Kafka, the returning member may commit its partitions with any epoch.
        let current = Some(current.with_assignment_epochs(&AssignmentEpochs::new(), 0));
        let part = ConsumerPart::Current {
            id: id.to_owned(),
            current,
        };
        self.write_part(output, name, part);
        if let Some(deadlines) = self.member_deadlines(name, id) {
            deadlines.rebalance_deadline = None;
        }
    }

    /// Removes members and bumps the group epoch. If only classic members remain, the group is downgraded.
    pub(super) fn end_membership(
        &mut self,
        output: &mut GroupOutput,
        now: Time,
        topics: &MetadataImage,
        name: &str,
        ids: &[&String],
        reason: String,
    ) {
        for id in ids {
            self.remove_member(output, name, id);
        }
        self.drop_unused_patterns(output, name);
        if self.may_downgrade(name) {
            return self.downgrade(output, now, topics, name, reason);
        }
        let Some(GroupKind::Consumer(group)) = self.groups.get_mut(name).map(|g| &mut g.kind)
        else {
            return;
        };
        group.rebalance_reason = reason;
        // The next heartbeat resolves the remaining patterns again.
        group.checked_topics_version = 0;
        let is_empty = group.members().is_empty();
        let epoch = Some(GroupEpoch {
            epoch: group.epoch().wrapping_add(1).max(1),
            topics_hash: hash_topics(&group.subscribed_topics(), topics),
        });
        self.write_part(output, name, ConsumerPart::Group(epoch));
        if is_empty {
            // An empty group needs no assignment.
            let epoch = epoch.map(|group| group.epoch);
            self.write_part(output, name, ConsumerPart::TargetEpoch(epoch));
        }
    }

    /// Writes the tombstones of a member.
    pub(super) fn remove_member(&mut self, output: &mut GroupOutput, name: &str, id: &str) {
        let id = || id.to_owned();
        let parts = [
            ConsumerPart::Current {
                id: id(),
                current: None,
            },
            ConsumerPart::Target {
                id: id(),
                partitions: None,
            },
            ConsumerPart::Member {
                id: id(),
                info: None,
            },
        ];
        for part in parts {
            self.write_part(output, name, part);
        }
        self.timers.cancel(name, &GroupTimer::Session(id()));
        self.timers.cancel(name, &GroupTimer::MemberRebalance(id()));
    }

    /// Writes the tombstones of a group; its offsets stay.
    pub(super) fn delete_consumer_group(&mut self, output: &mut GroupOutput, name: &str) {
        self.drop_unused_patterns(output, name);
        self.write_part(output, name, ConsumerPart::TargetEpoch(None));
        self.write_part(output, name, ConsumerPart::Group(None));
    }

    pub(super) fn member_deadlines(
        &mut self,
        name: &str,
        id: &str,
    ) -> Option<&mut MemberDeadlines> {
        match self.groups.get_mut(name).map(|group| &mut group.kind) {
            Some(GroupKind::Consumer(group)) => group.deadlines.get_mut(id),
            _ => None,
        }
    }

    /// Removes a member whose session or rebalance timeout has expired.
    pub(super) fn on_consumer_timer(
        &mut self,
        output: &mut GroupOutput,
        now: Time,
        topics: &MetadataImage,
        name: &str,
        timer: GroupTimer,
    ) {
        let group = self.consumer_group(name);
        let member = |id| group.and_then(|group| group.members().get(id));
        let (session_ms, is_classic, who) = match &timer {
            GroupTimer::Session(id) | GroupTimer::MemberRebalance(id) => member(id)
                .map(|m| {
                    let who = super::display_name(&m.info.client_id, id).to_owned();
                    (self.config.session_timeout_ms(name, m), m.is_classic(), who)
                })
                .unwrap_or_default(),
            // Left over from when it was a classic group.
            GroupTimer::Pending(_) | GroupTimer::Rebalance => return,
        };
        let (id, until, reason) = match &timer {
            GroupTimer::Session(id) => {
                let until = self
                    .member_deadlines(name, id)
                    .map(|deadlines| deadlines.session_deadline);
                let reason = format!("{who} sent no heartbeat for {session_ms} ms");
                (id.clone(), until, reason)
            }
            GroupTimer::MemberRebalance(id) => {
                let until = self
                    .member_deadlines(name, id)
                    .and_then(|deadlines| deadlines.rebalance_deadline);
                let what = if is_classic {
                    "rejoin or sync"
                } else {
                    "revoke its partitions"
                };
                let reason = format!("{who} did not {what} in time");
                (id.clone(), until, reason)
            }
            GroupTimer::Pending(_) | GroupTimer::Rebalance => return,
        };
        match until {
            Some(until) if until > now => self.timers.set(until, name, timer),
            Some(_) => {
                self.end_membership(output, now, topics, name, &[&id], reason);
                self.report_consumer_state(output, now, name);
            }
            None => {}
        }
    }

    /// Starts the members' timers after the group was loaded.
    pub(super) fn resume_consumer(&mut self, now: Time, name: &str) {
        let Some(GroupKind::Consumer(group)) = self.groups.get_mut(name).map(|g| &mut g.kind)
        else {
            return;
        };
        group.reported_state = group.state();
        group.since_ms = now.as_ms();
        for (id, member) in &group.stored.members {
            let until = deadline_after(now, self.config.session_timeout_ms(name, member));
            let revokes = member.current.state == ReconciliationState::UnrevokedPartitions;
            let by = deadline_after(now, member.info.rebalance_timeout_ms);
            let deadlines = MemberDeadlines {
                session_deadline: until,
                rebalance_deadline: revokes.then_some(by),
            };
            group.deadlines.insert(id.clone(), deadlines);
            self.timers
                .set(until, name, GroupTimer::Session(id.clone()));
            if revokes {
                self.timers
                    .set(by, name, GroupTimer::MemberRebalance(id.clone()));
            }
        }
    }
}
