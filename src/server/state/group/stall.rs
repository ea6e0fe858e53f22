//! Keeps a stall of the coordinator from counting against the members of its groups.

use super::GroupShard;
use super::kind::GroupKind;
use super::timers::GroupTimer;

impl GroupShard {
    /// Gives every member so much more time for its next heartbeat and for its part in a rebalance.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        // Member timers reschedule themselves when they find a later deadline.
        for (name, group) in &mut self.groups {
            if let Some(reset) = &mut group.reset {
                reset.postpone_lease(by_us);
            }
            match &mut group.kind {
                GroupKind::Classic(classic) => {
                    for member in classic.members.values_mut() {
                        member.session_deadline = member.session_deadline.plus_us(by_us);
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
                    for deadlines in consumer.deadlines.values_mut() {
                        deadlines.session_deadline = deadlines.session_deadline.plus_us(by_us);
                        deadlines.rebalance_deadline =
                            deadlines.rebalance_deadline.map(|by| by.plus_us(by_us));
                    }
                }
            }
        }
    }
}
