//! Keeps a stall of the coordinator from counting against the members of its groups.

use klar_base::ids::Time;

use super::GroupShard;
use super::kind::GroupKind;
use super::timers::GroupTimer;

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
