//! Keeps a stall of the coordinator from counting against the members of its groups.

use super::Shard;
use super::alarms::Alarm;
use super::kind::GroupKind;

impl Shard {
    /// Gives every member so much more time for its next heartbeat and for its part in a rebalance.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        // The alarms of members set themselves again when they find a later deadline.
        for (name, group) in &mut self.groups {
            match &mut group.kind {
                GroupKind::Classic(classic) => {
                    for member in classic.members.values_mut() {
                        member.session_until = member.session_until.plus_us(by_us);
                    }
                    if let Some(until) = &mut classic.rebalance_until {
                        *until = until.plus_us(by_us);
                        self.alarms.set(*until, name, Alarm::Rebalance);
                    }
                }
                GroupKind::Consumer(consumer) => {
                    for clock in consumer.clocks.values_mut() {
                        clock.session_until = clock.session_until.plus_us(by_us);
                        clock.step_by = clock.step_by.map(|by| by.plus_us(by_us));
                    }
                }
            }
        }
    }
}
