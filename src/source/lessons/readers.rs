//! What pictures say of consumer groups: who reads what, their progress, and what became of its records.

use std::collections::BTreeSet;

use klar_base::ids::Time;
use klar_inspect::faults::list;
use klar_inspect::{
    ClusterSnapshot, ConsumerSnapshot, ConsumerState, EventKind, GroupMember, GroupSnapshot,
};

use super::facts::Fact;
use super::findings::{Pictures, partition_of};

/// Kafka's name for a group whose members have agreed on who reads what.
const AGREED: &str = "Stable";
/// The one for a group without members.
const EMPTY: &str = "Empty";

impl Pictures<'_> {
    /// Members that have agreed, or none at all.
    pub(super) fn members(&self, group: &str) -> Option<usize> {
        let group = self.now.group(group)?;
        let agreed = [AGREED, EMPTY].contains(&group.state.as_str());
        agreed.then_some(group.members.len())
    }

    /// Members that have something to read.
    pub(super) fn busy(&self, group: &str) -> Option<usize> {
        let members = self.agreed(group)?.members.iter();
        Some(members.filter(|member| !is_idle(member)).count())
    }

    /// The client id of a member that has nothing to read.
    pub(super) fn idle(&self, group: &str) -> Option<Fact> {
        let mut members = self.agreed(group)?.members.iter();
        let idle = members.find(|member| is_idle(member))?;
        Some(Fact::Text(idle.client_id.clone()))
    }

    /// `None` while nothing is known of how far it is.
    pub(super) fn lag(&self, group: &str) -> Option<i64> {
        let lags = self.now.group(group)?.lags(self.now);
        let lag = lags.iter().map(|lag| lag.lag()).sum();
        if lags.is_empty() { None } else { lag }
    }

    /// What klar's own members have processed, each by itself, those that ended among them.
    fn shares(&self, group: &str) -> impl Iterator<Item = u64> {
        let all = self.now.consumers.iter();
        let members = all.filter(move |consumer| consumer.plan.group() == Some(group));
        members.map(move |now| {
            let before = self.before.consumer(now.id);
            now.records
                .saturating_sub(before.map_or(0, |before| before.records))
        })
    }

    pub(super) fn read(&self, group: &str) -> u64 {
        self.shares(group).sum()
    }

    /// `34 and 26`.
    pub(super) fn shared(&self, group: &str) -> Option<Fact> {
        let shares = self.shares(group).filter(|records| *records > 0);
        let shares: Vec<String> = shares.map(|records| records.to_string()).collect();
        (!shares.is_empty()).then(|| Fact::Text(list(&shares)))
    }

    /// Records processed beyond those by which the group has got on; below 0 it got on by more than was processed.
    pub(super) fn surplus(&self, group: &str) -> Option<i64> {
        let committed = |picture: &ClusterSnapshot| -> i64 {
            let offsets = picture.group(group).map(|group| group.offsets.as_slice());
            let offsets = offsets.unwrap_or_default().iter();
            offsets.map(|offset| offset.committed.0.max(0)).sum()
        };
        self.now.group(group)?;
        let went_on = committed(self.now) - committed(self.before);
        Some(i64::try_from(self.read(group)).ok()? - went_on)
    }

    pub(super) fn rebalance(&self, of: &str) -> Option<u64> {
        self.agreed(of)?;
        let mut left = None;
        let mut took = None;
        for (time, from, to) in self.changes(of) {
            if from == AGREED {
                left = Some(time);
            }
            if to == AGREED {
                let since = |left: Time| time.since_us(left).div_ceil(1_000);
                took = left.take().map(since).or(took);
            }
        }
        took
    }

    /// Partitions whose owner is another one, by name.
    pub(super) fn moved(&self, of: &str) -> Option<Fact> {
        let now = self.agreed(of)?;
        let before = self.before.group(of);
        let mut moved = BTreeSet::new();
        for member in &now.members {
            for assigned in &member.assigned {
                for partition in &assigned.partitions {
                    let owner = before.and_then(|group| group.owner(&assigned.topic, *partition));
                    if owner.is_some_and(|owner| owner.id != member.id) {
                        moved.insert(format!("{}-{partition}", assigned.topic));
                    }
                }
            }
        }
        let moved: Vec<String> = moved.into_iter().collect();
        Some(Fact::Text(list(&moved)))
    }

    /// The number of klar's own consumer that reads a partition; `of` is `alerts cars-1`.
    pub(super) fn reader(&self, of: &str) -> Option<u64> {
        let (group, _) = of.rsplit_once(' ')?;
        self.agreed(group)?;
        reader(self.now, of)
    }

    /// The same, once it is another one than before.
    pub(super) fn new_reader(&self, of: &str) -> Option<u64> {
        let before = reader(self.before, of);
        self.reader(of).filter(|now| Some(*now) != before)
    }

    /// Milliseconds from a member's crash until the others had shared out what it read.
    pub(super) fn unread(&self, of: &str) -> Option<u64> {
        let group = self.agreed(of)?;
        let crashed = |consumer: &&ConsumerSnapshot| {
            consumer.plan.group() == Some(of) && consumer.state == ConsumerState::Crashed
        };
        let dead = self.now.consumers.iter().rev().find(crashed)?;
        let id = &dead.member.as_ref()?.id;
        if dead.since < self.before.time || group.members.iter().any(|member| member.id == *id) {
            return None;
        }
        let agreed = self.changes(of).filter(|(_, _, to)| *to == AGREED);
        let (time, ..) = agreed.last()?;
        (time > dead.since).then(|| time.since_us(dead.since).div_ceil(1_000))
    }

    fn agreed(&self, group: &str) -> Option<&GroupSnapshot> {
        let group = self.now.group(group)?;
        (group.state == AGREED).then_some(group)
    }

    /// When a group went over to another state, from which, and to which.
    fn changes(&self, of: &str) -> impl Iterator<Item = (Time, &str, &str)> {
        self.events().filter_map(move |(time, kind)| match kind {
            EventKind::GroupChanged {
                group, from, to, ..
            } if group == of => Some((time, from.as_str(), to.as_str())),
            _ => None,
        })
    }
}

fn is_idle(member: &GroupMember) -> bool {
    let mut assigned = member.assigned.iter();
    assigned.all(|topic| topic.partitions.is_empty())
}

fn reader(picture: &ClusterSnapshot, of: &str) -> Option<u64> {
    let (group, partition) = of.rsplit_once(' ')?;
    let (topic, index) = partition_of(partition)?;
    let owner = picture.group(group)?.owner(topic, index)?;
    Some(picture.own_member(group, &owner.id)?.id)
}
