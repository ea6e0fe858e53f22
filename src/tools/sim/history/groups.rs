//! The responses that groups received, as far as they constrain later responses.
//!
//! C2: a partition's new owner starts reading at or after the last acknowledged commit. One owner's commits increase,
//! and the next owner starts where they ended. A commit that lost its connection may take effect after a later one, as
//! with any Kafka, and then the smaller one counts. C3: a partition has one owner per generation.
//! C5: after a live reset, the group reads on from the target without a gap. This takes the place of C2.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use klar_base::ids::{Offset, PartitionIndex};

use crate::history::{ClientHistory, SimPartitionId};

/// A group of the schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimGroupId(pub u32);

/// The first consumer id for group members. Other consumers have lower ids.
const FIRST_GROUP_READER_ID: u32 = 1_000_000_000;

/// A group generation, with the era in which the member joined it and the era since which the member has owned the
/// partition. After a power loss, the generation number may be reused, and the coordinator may not know of that
/// assignment.
pub type GroupGenerationKey = (SimGroupId, i32, [u32; 2]);

/// The commits and assignments that group members have seen.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupHistory {
    /// The last offset acknowledged in an era.
    accepted: BTreeMap<(SimGroupId, SimPartitionId, u32), Offset>,
    /// The smallest offset of a generation whose commit got no response. It may take effect until that generation ends.
    doubtful: BTreeMap<(SimGroupId, SimPartitionId, u32), (i32, Offset)>,
    owners: BTreeMap<GroupGenerationKey, BTreeMap<(String, PartitionIndex), String>>,
    /// The token of each group's latest live reset, and the last consumer id before it.
    latest_resets: BTreeMap<SimGroupId, (u64, u32)>,
    /// For a confirmed reset, its generation and the offsets from its target to the furthest read since.
    since_reset: BTreeMap<(SimGroupId, SimPartitionId), (i32, RangeInclusive<Offset>)>,
    readers: u32,
    /// Whether `__consumer_offsets` may have lost records in a permitted unclean election.
    pub unclean: bool,
}

impl GroupHistory {
    /// A commit was acknowledged in a generation.
    pub fn record_commit(
        &mut self,
        at: (SimGroupId, SimPartitionId, u32),
        generation: i32,
        offset: Offset,
    ) {
        let floor = match self.doubtful.get(&at) {
            Some((of, min)) if *of == generation => offset.min(*min),
            _ => {
                self.doubtful.remove(&at);
                offset
            }
        };
        self.accepted.insert(at, floor);
    }

    /// Records a commit whose connection was lost. The broker may apply it after later ones.
    pub fn record_doubtful_commit(
        &mut self,
        at: (SimGroupId, SimPartitionId, u32),
        generation: i32,
        offset: Offset,
    ) {
        let doubtful = self.doubtful.entry(at).or_insert((generation, offset));
        let min = if doubtful.0 == generation {
            offset.min(doubtful.1)
        } else {
            offset
        };
        *doubtful = (generation, min);
        if let Some(accepted) = self.accepted.get_mut(&at) {
            *accepted = min.min(*accepted);
        }
    }

    /// The owner of a partition found that its log does not hold what was committed.
    pub fn forget(&mut self, group: SimGroupId, partition: SimPartitionId) {
        let other = |of: &SimGroupId, at: &SimPartitionId| (*of, *at) != (group, partition);
        self.accepted.retain(|(of, at, _), _| other(of, at));
        self.doubtful.retain(|(of, at, _), _| other(of, at));
        self.since_reset.remove(&(group, partition));
    }

    /// A live reset was requested. Nothing is known of the group's offsets until it is confirmed.
    pub fn begin_reset(&mut self, group: SimGroupId, token: u64) {
        let last_consumer = FIRST_GROUP_READER_ID + self.readers;
        self.latest_resets.insert(group, (token, last_consumer));
        self.since_reset.retain(|(of, _), _| *of != group);
    }

    pub fn confirm_reset(
        &mut self,
        group: SimGroupId,
        token: u64,
        generation: i32,
        targets: &BTreeMap<SimPartitionId, Offset>,
    ) {
        if self.is_latest_reset(group, token) {
            for (&partition, &target) in targets {
                self.since_reset
                    .insert((group, partition), (generation, target..=target));
            }
        }
    }

    pub fn is_latest_reset(&self, group: SimGroupId, token: u64) -> bool {
        let latest = self.latest_resets.get(&group);
        latest.is_some_and(|(latest, _)| *latest == token)
    }

    /// How far the group has read a partition since its confirmed reset.
    pub fn read_since_reset(&self, at: (SimGroupId, SimPartitionId)) -> Option<Offset> {
        self.since_reset.get(&at).map(|(_, read)| *read.end())
    }

    /// False if a confirmed reset has moved the partition after this consumer got it.
    pub fn follows_reset(&self, at: (SimGroupId, SimPartitionId), consumer_id: u32) -> bool {
        let latest = self.latest_resets.get(&at.0);
        let is_older = latest.is_some_and(|(_, last_consumer)| consumer_id <= *last_consumer);
        !(is_older && self.since_reset.contains_key(&at))
    }

    pub fn was_reset(&self, group: SimGroupId) -> bool {
        self.latest_resets.contains_key(&group)
    }

    /// Records a poll up to `next` of a partition assigned in `generation`. If that was since a confirmed reset, returns
    /// the offsets at which the poll may begin.
    pub fn record_poll(
        &mut self,
        at: (SimGroupId, SimPartitionId),
        generation: i32,
        next: Offset,
    ) -> Option<RangeInclusive<Offset>> {
        let (reset_in, read) = self.since_reset.get_mut(&at)?;
        let extended = *read.start()..=next.max(*read.end());
        (generation >= *reset_in).then(|| std::mem::replace(read, extended))
    }

    /// What the group has certainly committed in this era.
    pub fn committed_floor(
        &self,
        group: SimGroupId,
        partition: SimPartitionId,
        era: u32,
    ) -> Option<Offset> {
        if self.unclean {
            return None;
        }
        self.accepted.get(&(group, partition, era)).copied()
    }

    /// Records a member's ownership of a partition. Returns any other owner in the same generation.
    pub fn record_owner(
        &mut self,
        generation: GroupGenerationKey,
        key: &(String, PartitionIndex),
        member: &str,
    ) -> Option<String> {
        let owners = self.owners.entry(generation).or_default();
        match owners.get(key) {
            Some(other) if other != member => (!self.unclean).then(|| other.clone()),
            Some(_) => None,
            None => {
                owners.insert(key.clone(), member.to_owned());
                None
            }
        }
    }

    /// Allocates an unused consumer id.
    pub fn next_consumer_id(&mut self) -> u32 {
        self.readers += 1;
        FIRST_GROUP_READER_ID + self.readers
    }
}

impl ClientHistory {
    /// Whether no guarantees apply to a partition's offsets any more.
    pub fn is_exempt(&self, partition: SimPartitionId) -> bool {
        self.deleted.contains(&partition)
            || self.unclean.contains(&partition)
            || self.groups.unclean
    }
}
