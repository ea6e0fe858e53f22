//! Measurements of share groups: who holds which record, how often it was delivered, and what is left to do.
//!
//! Record states come from the partition's leader. A record is named by its group, partition and offset:
//! `mailers emails-0@3`.

use klar_base::ids::Offset;
use klar_model::{
    ShareBehaviour, ShareConsumerSnapshot, ShareGroupSnapshot, SharePartitionSnapshot,
    ShareRecordRange, ShareRecordState,
};

use super::probes::{SnapshotPair, parse_partition};

/// Splits a record's name into its group, its partition's name and its offset.
pub(super) fn parse_share_record(name: &str) -> Option<(&str, &str, Offset)> {
    let (group, record) = name.rsplit_once(' ')?;
    let (partition, offset) = record.split_once('@')?;
    Some((group, partition, Offset(offset.parse().ok()?)))
}

/// The members that have a partition. Many of them may have the same one.
pub(super) fn assigned_members(group: &ShareGroupSnapshot) -> usize {
    let members = group.members.iter();
    members
        .filter(|member| member.assigned.iter().any(|one| !one.partitions.is_empty()))
        .count()
}

impl<'a> SnapshotPair<'a> {
    /// The members that hold at least one record.
    pub(super) fn holders(&self, group: &str) -> Option<usize> {
        let group = self.now.share_group(group)?;
        let holds = |id: &str| {
            let mut activities = group.partitions.iter().flat_map(|one| &one.members);
            activities.any(|one| one.member == id && one.locked_count > 0)
        };
        Some(group.members.iter().filter(|one| holds(&one.id)).count())
    }

    /// The id of klar's own consumer that holds a record. For a group, it is the consumer of the first record that is
    /// being worked on.
    pub(super) fn holder(&self, subject: &str) -> Option<u64> {
        if let Some(group) = self.now.share_group(subject) {
            let mut holders = group.partitions.iter().flat_map(|partition| {
                let ranges = partition.ranges.iter();
                ranges.filter_map(|range| self.own_holder(partition, range))
            });
            return Some(holders.find(|one| !is_hanging(one))?.id);
        }
        let (partition, offset) = self.share_record(subject)?;
        Some(self.own_holder(partition, partition.range_at(offset)?)?.id)
    }

    /// A record's delivery count; 0 if the leader has not delivered it, or no longer lists it.
    pub(super) fn deliveries(&self, subject: &str) -> Option<i16> {
        let (partition, offset) = self.share_record(subject)?;
        let range = partition.range_at(offset);
        Some(range.map_or(0, |range| range.delivery_count))
    }

    /// The records that are not finished and that nobody works on: they are available, or locked to a hanging consumer.
    pub(super) fn unattended(&self, group: &str) -> Option<i64> {
        let group = self.now.share_group(group)?;
        let activities = group.partitions.iter().flat_map(|one| &one.members);
        let working = activities.filter(|one| {
            let own = self.now.own_share_member(&group.group, &one.member);
            !own.is_some_and(is_hanging)
        });
        let attended: i64 = working.map(|one| i64::from(one.locked_count)).sum();
        Some(group.lag(self.now)? - attended)
    }

    /// The records that members have rejected since the step began.
    pub(super) fn rejected(&self, group: &str) -> Option<u64> {
        let count = |group: &ShareGroupSnapshot| -> u64 {
            group.partitions.iter().map(|one| one.counts.rejected).sum()
        };
        let before = self.before.share_group(group).map_or(0, |one| count(one));
        Some(count(self.now.share_group(group)?).saturating_sub(before))
    }

    fn share_record(&self, subject: &str) -> Option<(&'a SharePartitionSnapshot, Offset)> {
        let (group, partition, offset) = parse_share_record(subject)?;
        let (topic, index) = parse_partition(partition)?;
        let partition = self.now.share_group(group)?.partition(topic, index)?;
        Some((partition, offset))
    }

    /// klar's own consumer to which a range is locked, once its records have arrived there.
    fn own_holder(
        &self,
        partition: &SharePartitionSnapshot,
        range: &ShareRecordRange,
    ) -> Option<&'a ShareConsumerSnapshot> {
        let ShareRecordState::Acquired { member, .. } = &range.state else {
            return None;
        };
        let consumer = self.now.own_share_member(&partition.group, member)?;
        let has_arrived = consumer.held.iter().any(|held| {
            (held.record.partition, held.delivery_count)
                == (partition.partition, range.delivery_count)
                && held.record.topic == partition.topic
                && (range.first..=range.last).contains(&held.record.offset)
        });
        has_arrived.then_some(consumer)
    }
}

fn is_hanging(consumer: &ShareConsumerSnapshot) -> bool {
    consumer.plan.behaviour == ShareBehaviour::Hang
}
