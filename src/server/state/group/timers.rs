//! The timers of a shard's groups.
//!
//! A timer only triggers a check. Its subject holds the real deadline; if that has moved, the timer is set again. So a
//! heartbeat updates a number and no timer. Each subject has at most one timer, and a member that has left has none,
//! because clients may choose timeouts of weeks and join and leave as often as they like.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Time;

/// The deadline that a timer checks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GroupTimer {
    /// This member's session timeout.
    Session(String),
    /// The expiry of a member id that was issued and has not joined.
    Pending(String),
    /// The rebalance timeout, for joins or for syncs.
    Rebalance,
    /// The timeout for this member to revoke its partitions, rejoin or sync.
    MemberRebalance(String),
    /// The next step of a live reset.
    Reset,
}

#[derive(Debug, Default)]
pub(super) struct GroupTimers {
    by_time: BTreeSet<(Time, String, GroupTimer)>,
    /// Each timer's time, by group.
    by_group: BTreeMap<String, BTreeMap<GroupTimer, Time>>,
}

impl GroupTimers {
    /// Sets a timer, replacing any for the same subject.
    pub fn set(&mut self, at: Time, group: &str, timer: GroupTimer) {
        self.cancel(group, &timer);
        let of_group = self.by_group.entry(group.to_owned()).or_default();
        of_group.insert(timer.clone(), at);
        self.by_time.insert((at, group.to_owned(), timer));
    }

    pub fn cancel(&mut self, group: &str, timer: &GroupTimer) {
        let Some(of_group) = self.by_group.get_mut(group) else {
            return;
        };
        let Some(at) = of_group.remove(timer) else {
            return;
        };
        if of_group.is_empty() {
            self.by_group.remove(group);
        }
        self.by_time.remove(&(at, group.to_owned(), timer.clone()));
    }

    /// Removes and returns the next timer that is due.
    pub fn take_due(&mut self, now: Time) -> Option<(String, GroupTimer)> {
        let (at, group, timer) = self.by_time.first()?.clone();
        if at > now {
            return None;
        }
        self.cancel(&group, &timer);
        Some((group, timer))
    }

    pub fn next(&self) -> Option<Time> {
        self.by_time.first().map(|(at, ..)| *at)
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.by_time.len()
    }
}
