//! The truth: what the test's clients were acknowledged and received. It uses no code of klar.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use crate::steps::{Group, Outcome, Target, Topic};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub topic: Topic,
    pub index: i32,
}

impl fmt::Display for Partition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.topic.name(), self.index)
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Record {
    pub key: u8,
    /// A record outside a transaction is committed.
    pub outcome: Outcome,
    /// Whether compaction or a deletion has removed it.
    pub is_removed: bool,
}

impl Record {
    /// The records of an open transaction count until it is aborted.
    pub fn is_for(self, group: Group) -> bool {
        self.outcome != Outcome::Aborted || !group.is_read_committed()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordState {
    Committed,
    Fetched,
    Waiting,
    Skipped,
}

/// One group's progress in one partition.
#[derive(Debug, Default)]
pub struct Progress {
    pub committed: Option<i64>,
    /// The records that it has received since klar started.
    pub received: BTreeSet<i64>,
    /// The records that a consumer received and then committed.
    pub finished: BTreeSet<i64>,
    /// The committed offset when klar started. klar does not remember skips, so all below it counts as committed.
    stored: i64,
}

#[derive(Debug, Default)]
pub struct Log {
    pub start: i64,
    pub end: i64,
    /// Every record that was written. The other offsets are markers.
    pub records: BTreeMap<i64, Record>,
    progress: [Progress; 2],
}

impl Log {
    pub fn progress(&self, group: Group) -> &Progress {
        &self.progress[group as usize]
    }

    pub fn progress_mut(&mut self, group: Group) -> &mut Progress {
        &mut self.progress[group as usize]
    }

    pub fn existing(&self) -> impl Iterator<Item = (i64, Record)> {
        let records = self.records.iter();
        let records = records.map(|(offset, record)| (*offset, *record));
        records.filter(|(_, record)| !record.is_removed)
    }

    /// The offsets of the records that the group's consumer gets from this range.
    pub fn readable(&self, group: Group, offsets: Range<i64>) -> Vec<i64> {
        let records = self.existing();
        let records = records.filter(|(at, record)| offsets.contains(at) && record.is_for(group));
        records.map(|(offset, _)| offset).collect()
    }

    pub fn uncommitted(&self, group: Group) -> Vec<i64> {
        let committed = self.progress(group).committed;
        self.readable(group, committed.unwrap_or(0)..self.end)
    }

    pub fn lag(&self, group: Group) -> Option<i64> {
        Some(self.end - self.progress(group).committed?)
    }

    pub fn state(&self, group: Group, offset: i64) -> RecordState {
        let progress = self.progress(group);
        if Some(offset) >= progress.committed {
            if progress.received.contains(&offset) {
                RecordState::Fetched
            } else {
                RecordState::Waiting
            }
        } else if progress.finished.contains(&offset) || offset < progress.stored {
            RecordState::Committed
        } else {
            RecordState::Skipped
        }
    }

    /// The committed offset after a reset. A shift leaves a partition without a commit alone.
    pub fn reset_offset(&self, group: Group, target: Target) -> Option<i64> {
        match target {
            Target::Earliest => Some(self.start),
            Target::Latest => Some(self.end),
            Target::Shift(by) => {
                Some((self.progress(group).committed? + by).clamp(self.start, self.end))
            }
        }
    }

    /// The records that the group gets only with a reset to this offset, and those that it gets only without it.
    pub fn reset_effect(&self, group: Group, offset: i64) -> (Vec<i64>, Vec<i64>) {
        let before = self.progress(group).committed.unwrap_or(self.start);
        let reread = self.readable(group, offset..before);
        (reread, self.readable(group, before..offset))
    }

    pub fn on_write(&mut self, offset: i64, keys: &[u8], outcome: Outcome) {
        assert_eq!(offset, self.end, "a write was not appended at the end");
        for &key in keys {
            let is_removed = false;
            self.records.insert(
                self.end,
                Record {
                    key,
                    outcome,
                    is_removed,
                },
            );
            self.end += 1;
        }
    }

    pub fn on_marker(&mut self, written: &[i64], outcome: Outcome) {
        for offset in written {
            self.records.get_mut(offset).unwrap().outcome = outcome;
        }
        self.end += 1;
    }

    /// Takes over what a read of the whole log has found. Each replica cleans its own log, so a new leader may still
    /// have records that the old one had removed.
    pub fn on_whole_read(&mut self, start: i64, found: &[i64], is_compacted: bool) {
        let is_written = |offset| self.records.contains_key(offset);
        assert!(found.iter().all(is_written), "nobody wrote {found:?}");

        self.start = start;
        for (offset, record) in &mut self.records {
            record.is_removed = !found.contains(offset);
        }

        for (offset, record) in self.records.range(start..) {
            let is_superseded = (self.records.range(offset + 1..))
                .any(|(_, later)| later.key == record.key && later.outcome == Outcome::Committed);
            let may_go = is_compacted && (is_superseded || record.outcome == Outcome::Aborted);
            assert!(may_go || !record.is_removed, "offset {offset} is lost");
        }
    }
}

#[derive(Debug, Default)]
pub struct Model {
    pub logs: BTreeMap<Partition, Log>,
    /// The groups that have a member, which may have crashed.
    pub subscribed: BTreeSet<Group>,
    /// The group whose consumer has just read and committed everything.
    pub caught_up: Option<Group>,
}

impl Model {
    pub fn log_mut(&mut self, partition: Partition) -> &mut Log {
        self.logs.get_mut(&partition).unwrap()
    }

    pub fn logs_of(&self, topic: Topic) -> impl Iterator<Item = (Partition, &Log)> {
        let logs = self.logs.iter().map(|(partition, log)| (*partition, log));
        logs.filter(move |(partition, _)| partition.topic == topic)
    }

    pub fn partition_count(&self, topic: Topic) -> i32 {
        self.logs_of(topic).count() as i32
    }

    pub fn add_partition(&mut self, topic: Topic) {
        let index = self.partition_count(topic);
        self.logs.insert(Partition { topic, index }, Log::default());
    }

    /// The records that exist and are not aborted.
    pub fn record_count(&self, topic: Topic) -> usize {
        let records = self.logs_of(topic).flat_map(|(_, log)| log.existing());
        let records = records.filter(|(_, record)| record.outcome != Outcome::Aborted);
        records.count()
    }

    /// A group has every partition of the topics in which it has a commit or a subscription.
    pub fn logs_of_group(&self, group: Group) -> Vec<(Partition, &Log)> {
        let has_topic = |topic: &Topic| {
            let mut logs = self.logs_of(*topic);
            self.subscribed.contains(&group)
                || logs.any(|(_, log)| log.progress(group).committed.is_some())
        };
        let topics = Topic::ALL.into_iter().filter(has_topic);
        topics.flat_map(|topic| self.logs_of(topic)).collect()
    }

    pub fn on_klar_restart(&mut self) {
        for progress in self.logs.values_mut().flat_map(|log| &mut log.progress) {
            *progress = Progress {
                committed: progress.committed,
                stored: progress.committed.unwrap_or(0),
                ..Progress::default()
            };
        }
    }
}
