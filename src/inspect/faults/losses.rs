//! Which records a fault lost, and whether they may have been acknowledged.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};

use crate::amounts::count;
use crate::{Acks, ClusterSnapshot, PartitionSnapshot};

/// Offsets of a partition whose records are gone. Other records may have them since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lost {
    pub topic: String,
    pub partition: PartitionIndex,
    pub from: Offset,
    /// One past the last of them.
    pub below: Offset,
}

impl Lost {
    pub fn records(&self) -> u64 {
        u64::try_from(self.below - self.from).unwrap_or(0)
    }

    /// `1,204 to 1,250 lost`.
    pub fn words(&self) -> String {
        let number = |offset: Offset| count(u64::try_from(offset.0).unwrap_or(0));
        match self.records() {
            0 | 1 => format!("offset {} lost", number(self.from)),
            _ => format!("{} to {} lost", number(self.from), number(self.below + -1)),
        }
    }

    /// One range for each partition, by name.
    pub(super) fn joined(all: Vec<Lost>) -> Vec<Lost> {
        let mut joined: BTreeMap<(String, PartitionIndex), Lost> = BTreeMap::new();
        for lost in all {
            let range = (lost.from, lost.below);
            let known = joined.entry((lost.topic.clone(), lost.partition));
            let known = known.or_insert(lost);
            known.from = known.from.min(range.0);
            known.below = known.below.max(range.1);
        }
        joined.into_values().collect()
    }
}

/// Whether records that one replica alone had may have been acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Writers {
    /// All of them wait for every replica in sync.
    Careful,
    /// One of them does not.
    Careless,
    /// Other programs write, or nobody is known to.
    Unknown,
}

impl Writers {
    pub fn of(picture: &ClusterSnapshot, topic: &str, others_write: bool) -> Writers {
        let producers = picture.producers.iter();
        let mut own = producers.filter(|one| one.running && one.plan.topic == topic);
        let Some(first) = own.next() else {
            return Writers::Unknown;
        };
        let careful = |acks: Acks| acks == Acks::All;
        let all = careful(first.plan.settings.acks) && own.all(|p| careful(p.plan.settings.acks));
        match (all, others_write) {
            (false, _) => Writers::Careless,
            (true, true) => Writers::Unknown,
            (true, false) => Writers::Careful,
        }
    }
}

/// What an old leader had and its successor has not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Tail {
    /// Where the records of the new leader begin.
    start: Option<Offset>,
    /// One past the last record of the old one, as far as it reported.
    end: Option<Offset>,
    /// It had no more than that.
    whole: bool,
}

impl Tail {
    /// Nothing more can be learned.
    pub fn is_known(&self) -> bool {
        self.whole && self.start.is_some()
    }

    pub fn range(&self) -> Option<(Offset, Offset)> {
        let (start, end) = (self.start?, self.end?);
        (start < end).then_some((start, end))
    }

    pub fn records(&self) -> u64 {
        let range = self.range();
        range.map_or(0, |(start, end)| u64::try_from(end - start).unwrap_or(0))
    }

    /// Compares the logs of the old leader and of whoever leads since `epoch`.
    pub fn look(
        &mut self,
        partition: &PartitionSnapshot,
        old: Option<BrokerId>,
        epoch: LeaderEpoch,
    ) {
        let leader = partition.leader.and_then(|id| partition.replica(id));
        // Its broker's picture may be from before it led.
        let leader = leader.filter(|leader| leader.leader_epoch >= epoch);
        if let Some(leader) = leader.filter(|_| self.start.is_none()) {
            let mut epochs = leader.epochs.iter();
            let begun = epochs.find(|(begun, _)| *begun >= epoch);
            self.start = Some(begun.map_or(leader.log_end, |(_, start)| *start));
        }
        let Some(old) = old.and_then(|id| partition.replica(id)) else {
            return;
        };
        let newest = old.epochs.last();
        let follows = newest.is_some_and(|(newest, _)| *newest >= epoch);
        if !follows && old.log_end >= Offset::ZERO {
            self.end = self.end.max(Some(old.log_end));
        }
        // Back in sync, it has cut what its leader lacks, and an event told of that.
        let is_back = old.in_sync && old.leader_epoch >= epoch;
        self.whole |= old.from_files || is_back;
    }

    /// The old leader, or another replica, has cut what its leader lacks.
    pub fn cut(&mut self, to: Offset, end: Offset, was_leader: bool) {
        self.start = Some(self.start.map_or(to, |start| start.min(to)));
        self.end = self.end.max(Some(end));
        self.whole |= was_leader;
    }

    /// The old leader has followed the new one before it ended: it would have reported what it cut.
    pub fn trust(&mut self) {
        self.start.get_or_insert(Offset::ZERO);
        self.whole = true;
    }
}
