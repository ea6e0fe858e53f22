//! Keeps a stall of the coordinator, or a pause of a member's process, from counting against the members of its groups.

use klar_base::ids::Time;

use super::classic::{ClassicGroup, ClassicState};
use super::kind::GroupKind;
use super::timers::GroupTimer;
use super::{GroupShard, deadline_after};

impl GroupShard {
    /// Whether a member's session rests on time that a stall has added. A heartbeat that was read after the stall may have
    /// been sent before it, so it does not count until that time is over.
    pub fn is_session_postponed(&self, now: Time, group: &str, member: &str) -> bool {
        self.groups.get(group).is_some_and(|group| {
            let added = group.postponed_sessions.get(member);
            let both = added.zip(group.session_deadline(member));
            both.is_some_and(|(added, deadline)| added.end == deadline || added.contains(&now))
        })
    }

    /// The members of one client id and host whose sessions would have expired by now without a stall or a pause. Static
    /// members and those of the consumer protocol are left out, because they return to their old place.
    pub fn overdue_members(
        &self,
        now: Time,
        group: &str,
        client_id: &str,
        client_host: &str,
    ) -> Vec<String> {
        let Some(group) = self.groups.get(group) else {
            return Vec::new();
        };
        let is_of_client = |id: &str| match &group.kind {
            GroupKind::Classic(classic) => classic.members.get(id).is_some_and(|member| {
                member.instance_id.is_none()
                    && member.client_id == client_id
                    && member.client_host == client_host
            }),
            GroupKind::Consumer(consumer) => consumer.members().get(id).is_some_and(|member| {
                member.is_classic()
                    && member.info.instance_id.is_none()
                    && member.info.client_id == client_id
                    && member.info.client_host == client_host
            }),
            GroupKind::Share(_) => false,
        };

        let postponed = group.postponed_sessions.iter();
        postponed
            .filter(|(id, added)| added.contains(&now) && is_of_client(id.as_str()))
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// Lets a member's session timeout begin anew, and the timeout of a rebalance that waits for it.
    pub fn hold_member(&mut self, now: Time, name: &str, id: &str) {
        let Some(group) = self.groups.get_mut(name) else {
            return;
        };

        let (session_deadline, timeout_ms) = match &mut group.kind {
            GroupKind::Classic(classic) => {
                if classic.is_rebalance_waiting_for(id) {
                    let until = deadline_after(now, classic.rebalance_timeout_ms());
                    classic.rebalance_deadline = Some(until);
                    self.timers.set(until, name, GroupTimer::Rebalance);
                }
                let Some(member) = classic.members.get_mut(id) else {
                    return;
                };
                (&mut member.session_deadline, member.session_timeout_ms)
            }
            GroupKind::Consumer(consumer) => {
                let member = consumer.stored.members.get(id);
                let Some((member, deadlines)) = member.zip(consumer.deadlines.get_mut(id)) else {
                    return;
                };
                if let Some(deadline) = &mut deadlines.rebalance_deadline {
                    *deadline =
                        deadline_after(now, member.info.rebalance_timeout_ms).max(*deadline);
                }
                let timeout_ms = self.config.session_timeout_ms(name, member);
                (&mut deadlines.session_deadline, timeout_ms)
            }
            GroupKind::Share(_) => return,
        };

        let before = *session_deadline;
        *session_deadline = deadline_after(now, timeout_ms).max(before);
        let postponed = &mut group.postponed_sessions;
        let continued = postponed.get(id).filter(|added| added.end == before);
        let added = continued.map_or(before, |added| added.start)..*session_deadline;
        postponed.retain(|_, added| added.end >= now);
        postponed.insert(id.to_owned(), added);
    }

    /// Gives every member so much more time for its next heartbeat and for its part in a rebalance.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        // Member timers reschedule themselves when they find a later deadline.
        for (name, group) in &mut self.groups {
            if let Some(reset) = &mut group.reset {
                reset.postpone_deadlines(by_us);
            }

            // A stall may be reported in several parts.
            let earlier = std::mem::take(&mut group.postponed_sessions);
            let mut postpone_session = |id: &String, deadline: &mut Time| {
                let continued = earlier.get(id).filter(|added| added.end == *deadline);
                let start = continued.map_or(*deadline, |added| added.start);
                *deadline = deadline.plus_us(by_us);
                group
                    .postponed_sessions
                    .insert(id.clone(), start..*deadline);
            };

            match &mut group.kind {
                GroupKind::Classic(classic) => {
                    for (id, member) in &mut classic.members {
                        postpone_session(id, &mut member.session_deadline);
                    }
                    if let Some(until) = &mut classic.rebalance_deadline {
                        *until = until.plus_us(by_us);
                        self.timers.set(*until, name, GroupTimer::Rebalance);
                    }
                }
                GroupKind::Share(share) => {
                    for deadline in share.session_deadlines.values_mut() {
                        *deadline = deadline.plus_us(by_us);
                    }
                }
                GroupKind::Consumer(consumer) => {
                    for (id, deadlines) in &mut consumer.deadlines {
                        postpone_session(id, &mut deadlines.session_deadline);
                        deadlines.rebalance_deadline =
                            deadlines.rebalance_deadline.map(|by| by.plus_us(by_us));
                    }
                }
            }
        }
    }
}

impl ClassicGroup {
    /// Whether the rebalance timeout would remove this member.
    fn is_rebalance_waiting_for(&self, id: &str) -> bool {
        let Some(member) = self.members.get(id) else {
            return false;
        };
        let is_awaited = match self.state {
            ClassicState::PreparingRebalance => member.awaits_join.is_none(),
            ClassicState::CompletingRebalance | ClassicState::Stable => {
                !member.synced && member.awaits_sync.is_none()
            }
            ClassicState::Empty | ClassicState::Dead => false,
        };
        is_awaited && self.rebalance_deadline.is_some() && self.initial_delay.is_none()
    }
}
