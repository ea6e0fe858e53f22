//! The part of a log that consumers get: everything below the high watermark, or only committed records.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex};
use klar_inspect::{
    CellKind, ClusterSnapshot, GroupSnapshot, Isolation, Lane, PartitionSnapshot,
    TransactionOutcome,
};
use serde::{Deserialize, Serialize};

/// The reader that a log is drawn for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SeenBy {
    /// All there is, markers included.
    #[default]
    Everyone,
    ReadCommitted,
    ReadUncommitted,
}

impl SeenBy {
    pub const ALL: [SeenBy; 3] = [
        SeenBy::Everyone,
        SeenBy::ReadCommitted,
        SeenBy::ReadUncommitted,
    ];

    /// As the window and `isolation.level` have it.
    pub fn name(self) -> &'static str {
        self.isolation().map_or("everyone", Isolation::name)
    }

    /// The isolation level of that reader; `None` keeps nothing from it.
    pub fn isolation(self) -> Option<Isolation> {
        match self {
            SeenBy::Everyone => None,
            SeenBy::ReadCommitted => Some(Isolation::ReadCommitted),
            SeenBy::ReadUncommitted => Some(Isolation::ReadUncommitted),
        }
    }

    /// The next one, in the order of the window.
    pub fn next(self) -> SeenBy {
        let at = SeenBy::ALL.iter().position(|one| *one == self);
        SeenBy::ALL[(at.unwrap_or(0) + 1) % SeenBy::ALL.len()]
    }
}

/// Which records of a lane a reader is not given.
pub struct Kept {
    /// Batches of aborted transactions, in the order of the log.
    aborted: Vec<(Offset, Offset)>,
    /// How far it reads.
    pub below: Offset,
}

impl Kept {
    pub fn from(partition: &PartitionSnapshot, lane: Option<&Lane>, level: Isolation) -> Kept {
        if level == Isolation::ReadUncommitted {
            return Kept {
                aborted: Vec::new(),
                below: partition.high_watermark,
            };
        }
        let spans = lane.into_iter().flat_map(|lane| &lane.transactions);
        let aborted = spans.filter(|span| span.outcome == TransactionOutcome::Aborted);
        let mut aborted: Vec<(Offset, Offset)> = aborted
            .flat_map(|span| span.batches.iter().copied())
            .collect();
        aborted.sort_unstable();
        Kept {
            aborted,
            below: partition.last_stable.min(partition.high_watermark),
        }
    }

    /// Whether the record at this offset was aborted, if that matters to the reader.
    pub fn is_aborted(&self, offset: Offset) -> bool {
        let after = self.aborted.partition_point(|(_, end)| *end <= offset);
        let batch = self.aborted.get(after);
        batch.is_some_and(|(first, _)| *first <= offset)
    }

    /// Whether the record at this offset is kept from the reader.
    pub fn has(&self, offset: Offset) -> bool {
        offset >= self.below || self.is_aborted(offset)
    }
}

/// What a group was given of the records in a range of a lane, and why not of the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Given {
    pub given: u64,
    pub aborted: u64,
    /// Above what it may read yet.
    pub waiting: u64,
    /// It may read them, and has not committed so far.
    pub to_come: u64,
}

impl Given {
    pub fn of(
        lane: &Lane,
        range: std::ops::Range<Offset>,
        committed: Offset,
        kept: &Kept,
    ) -> Given {
        let mut given = Given::default();
        let from = lane.cells.partition_point(|cell| cell.offset < range.start);
        let to = lane.cells.partition_point(|cell| cell.offset < range.end);
        for cell in &lane.cells[from..to.max(from)] {
            if !is_record(cell.kind) {
                continue;
            }
            let sort = match cell.offset {
                at if at >= kept.below => &mut given.waiting,
                at if kept.is_aborted(at) => &mut given.aborted,
                at if at >= committed => &mut given.to_come,
                _ => &mut given.given,
            };
            *sort += 1;
        }
        given
    }

    pub fn all(&self) -> u64 {
        self.given + self.aborted + self.waiting + self.to_come
    }
}

/// Whether consumers are given such a thing at all.
pub fn is_record(kind: CellKind) -> bool {
    matches!(kind, CellKind::Record | CellKind::Tombstone)
}

/// The isolation level that the consumers with a client id fetch with, if they agree and it is known.
fn level_of(picture: &ClusterSnapshot, client_id: &str) -> Option<Isolation> {
    let mut own = picture.consumers.iter();
    if let Some(own) = own.find(|one| one.client_id == client_id) {
        return Some(own.isolation);
    }
    let same = picture.connections.iter();
    let same = same.filter(|one| one.client_id == client_id);
    agreed(same.filter_map(|one| one.contact.isolation))
}

fn agreed(mut levels: impl Iterator<Item = Isolation>) -> Option<Isolation> {
    let first = levels.next()?;
    levels.all(|level| level == first).then_some(first)
}

/// The isolation level of a group's members, if they agree and it is known.
pub fn of_group(picture: &ClusterSnapshot, group: &GroupSnapshot) -> Option<Isolation> {
    let members = group.members.iter();
    agreed(members.filter_map(|member| level_of(picture, &member.client_id)))
}

/// A group that reads a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reader<'a> {
    pub group: &'a str,
    /// `None` where nobody can tell.
    pub level: Option<Isolation>,
    /// What it has committed, by partition.
    pub committed: BTreeMap<PartitionIndex, Offset>,
}

/// The groups that have committed something of a topic: those with members first, then by name.
pub fn readers<'a>(picture: &'a ClusterSnapshot, topic: &str, most: usize) -> Vec<Reader<'a>> {
    let of_topic = |group: &'a GroupSnapshot| {
        let start = group.offsets.partition_point(|o| o.topic.as_str() < topic);
        let offsets = group.offsets[start..].iter();
        offsets.take_while(move |o| o.topic == topic)
    };
    let groups = picture.groups.iter().map(AsRef::as_ref);
    let mut reading: Vec<&GroupSnapshot> = groups
        .filter(|group| of_topic(group).next().is_some())
        .collect();
    reading.sort_by_key(|group| group.members.is_empty());
    let reader = |group: &'a GroupSnapshot| Reader {
        group: &group.group,
        level: of_group(picture, group),
        committed: of_topic(group)
            .map(|offset| (offset.partition, offset.committed))
            .collect(),
    };
    reading.into_iter().take(most).map(reader).collect()
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{ProducerEpoch, ProducerId};
    use klar_inspect::{Cell, TransactionSpan};

    use super::*;

    fn lane(aborted: &[(i64, i64)]) -> Lane {
        let cell = |offset: i64| Cell {
            offset: Offset(offset),
            key_hash: None,
            bytes: 1,
            kind: match offset {
                5 => CellKind::Abort,
                _ => CellKind::Record,
            },
        };
        Lane {
            topic: "payments".into(),
            partition: PartitionIndex(0),
            from: Offset(0),
            to: Offset(12),
            cells: (0..12).map(cell).collect(),
            batches: Vec::new(),
            keys: Vec::new(),
            transactions: aborted
                .iter()
                .map(|(from, to)| TransactionSpan {
                    producer_id: ProducerId(1),
                    producer_epoch: ProducerEpoch(0),
                    outcome: TransactionOutcome::Aborted,
                    batches: vec![(Offset(*from), Offset(*to))],
                    marker: Some(Offset(5)),
                })
                .collect(),
        }
    }

    #[test]
    fn a_reader_of_committed_records_is_kept_from_the_aborted_and_the_open() {
        let partition = PartitionSnapshot {
            last_stable: Offset(9),
            high_watermark: Offset(11),
            log_end: Offset(12),
            ..PartitionSnapshot::default()
        };
        // The second batch lies before the first in the log.
        let lane = lane(&[(3, 5), (1, 2)]);
        for (level, kept) in [
            (Isolation::ReadCommitted, vec![1, 3, 4, 9, 10, 11]),
            (Isolation::ReadUncommitted, vec![11]),
        ] {
            let from = Kept::from(&partition, Some(&lane), level);
            let found: Vec<i64> = (0..12).filter(|at| from.has(Offset(*at))).collect();
            assert_eq!(found, kept, "{level:?}");
        }
        let kept = Kept::from(&partition, Some(&lane), Isolation::ReadCommitted);
        let given = Given::of(&lane, Offset(0)..Offset(12), Offset(8), &kept);
        let expected = Given {
            given: 4,
            aborted: 3,
            waiting: 3,
            to_come: 1,
        };
        assert_eq!(
            (given, given.all()),
            (expected, 11),
            "the marker is no record"
        );
    }

    #[test]
    fn each_reader_follows_the_one_before() {
        let all = [SeenBy::Everyone; 4];
        let mut seen = SeenBy::Everyone;
        let walked = all.map(|_| {
            let next = seen.next();
            std::mem::replace(&mut seen, next).name()
        });
        let names = ["everyone", "read_committed", "read_uncommitted", "everyone"];
        assert_eq!(walked, names);
    }
}
