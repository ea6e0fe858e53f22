//! Measurements of consumer groups: assignments, progress, and records that were reread or skipped.

use std::collections::BTreeSet;

use klar_base::ids::Time;
use klar_inspect::faults::list;
use klar_inspect::{
    ClusterSnapshot, ConsumerSnapshot, ConsumerState, EventKind, GroupMember, GroupSnapshot,
};

use super::facts::LessonFact;
use super::probes::{SnapshotPair, parse_partition};

const STABLE: &str = "Stable";
const EMPTY: &str = "Empty";

impl SnapshotPair<'_> {
    /// The member count, once the group is stable or empty.
    pub(super) fn members(&self, group: &str) -> Option<usize> {
        let group = self.now.group(group)?;
        let stable = [STABLE, EMPTY].contains(&group.state.as_str());
        stable.then_some(group.members.len())
    }

    /// Members that have something to read.
    pub(super) fn busy(&self, group: &str) -> Option<usize> {
        let members = self.stable_group(group)?.members.iter();
        Some(members.filter(|member| !is_idle(member)).count())
    }

    /// The client id of a member that has nothing to read.
    pub(super) fn idle(&self, group: &str) -> Option<LessonFact> {
        let mut members = self.stable_group(group)?.members.iter();
        let idle = members.find(|member| is_idle(member))?;
        Some(LessonFact::Text(idle.client_id.clone()))
    }

    /// The group's total lag; `None` while it is unknown.
    pub(super) fn lag(&self, group: &str) -> Option<i64> {
        let lags = self.now.group(group)?.lags(self.now);
        let lag = lags.iter().map(|lag| lag.lag()).sum();
        if lags.is_empty() { None } else { lag }
    }

    /// The records that each of klar's own members has processed since the step began, including members that have
    /// stopped.
    fn processed_per_member(&self, group: &str) -> impl Iterator<Item = u64> {
        let all = self.now.consumers.iter();
        let members = all.filter(move |consumer| consumer.plan.group() == Some(group));
        members.map(move |now| {
            let before = self.before.consumer(now.id);
            now.records
                .saturating_sub(before.map_or(0, |before| before.records))
        })
    }

    pub(super) fn processed_total(&self, group: &str) -> u64 {
        self.processed_per_member(group).sum()
    }

    /// `34 and 26`.
    pub(super) fn format_shares(&self, group: &str) -> Option<LessonFact> {
        let shares = self
            .processed_per_member(group)
            .filter(|records| *records > 0);
        let shares: Vec<String> = shares.map(|records| records.to_string()).collect();
        (!shares.is_empty()).then(|| LessonFact::Text(list(&shares)))
    }

    /// Records processed minus the advance of the committed offsets. Positive means reread records, and negative means
    /// skipped ones.
    pub(super) fn surplus(&self, group: &str) -> Option<i64> {
        let committed = |snapshot: &ClusterSnapshot| -> i64 {
            let offsets = snapshot.group(group).map(|group| group.offsets.as_slice());
            let offsets = offsets.unwrap_or_default().iter();
            offsets.map(|offset| offset.committed.0.max(0)).sum()
        };
        self.now.group(group)?;
        let advanced = committed(self.now) - committed(self.before);
        Some(i64::try_from(self.processed_total(group)).ok()? - advanced)
    }

    pub(super) fn rebalance_ms(&self, subject: &str) -> Option<u64> {
        self.stable_group(subject)?;
        let mut left = None;
        let mut took = None;
        for (time, from, to) in self.changes(subject) {
            if from == STABLE {
                left = Some(time);
            }
            if to == STABLE {
                let since = |left: Time| time.since_us(left).div_ceil(1_000);
                took = left.take().map(since).or(took);
            }
        }
        took
    }

    /// The names of the partitions whose owner has changed.
    pub(super) fn moved(&self, subject: &str) -> Option<LessonFact> {
        let now = self.stable_group(subject)?;
        let before = self.before.group(subject);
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
        Some(LessonFact::Text(list(&moved)))
    }

    /// The id of klar's own consumer that reads a partition. `subject` has the form `alerts cars-1`.
    pub(super) fn reader(&self, subject: &str) -> Option<u64> {
        let (group, _) = subject.rsplit_once(' ')?;
        self.stable_group(group)?;
        reader(self.now, subject)
    }

    /// Like [`Self::reader`], once the partition has moved to another consumer.
    pub(super) fn new_reader(&self, subject: &str) -> Option<u64> {
        let before = reader(self.before, subject);
        self.reader(subject).filter(|now| Some(*now) != before)
    }

    /// Milliseconds from a member's crash until its partitions were reassigned.
    pub(super) fn reassignment_delay_ms(&self, subject: &str) -> Option<u64> {
        let group = self.stable_group(subject)?;
        let crashed = |consumer: &&ConsumerSnapshot| {
            consumer.plan.group() == Some(subject) && consumer.state == ConsumerState::Crashed
        };
        let dead = self.now.consumers.iter().rev().find(crashed)?;
        let id = &dead.member.as_ref()?.id;
        if dead.since < self.before.time || group.members.iter().any(|member| member.id == *id) {
            return None;
        }
        let stable = self.changes(subject).filter(|(_, _, to)| *to == STABLE);
        let (time, ..) = stable.last()?;
        (time > dead.since).then(|| time.since_us(dead.since).div_ceil(1_000))
    }

    fn stable_group(&self, group: &str) -> Option<&GroupSnapshot> {
        let group = self.now.group(group)?;
        (group.state == STABLE).then_some(group)
    }

    /// The group's state changes, each with its time, old state and new state.
    fn changes(&self, subject: &str) -> impl Iterator<Item = (Time, &str, &str)> {
        self.events().filter_map(move |(time, kind)| match kind {
            EventKind::GroupChanged {
                group, from, to, ..
            } if group == subject => Some((time, from.as_str(), to.as_str())),
            _ => None,
        })
    }
}

fn is_idle(member: &GroupMember) -> bool {
    let mut assigned = member.assigned.iter();
    assigned.all(|topic| topic.partitions.is_empty())
}

fn reader(snapshot: &ClusterSnapshot, subject: &str) -> Option<u64> {
    let (group, partition) = subject.rsplit_once(' ')?;
    let (topic, index) = parse_partition(partition)?;
    let owner = snapshot.group(group)?.owner(topic, index)?;
    Some(snapshot.own_member(group, &owner.id)?.id)
}
