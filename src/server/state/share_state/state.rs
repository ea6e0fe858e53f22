//! The stored state of one share partition, and the rule by which a write is merged into it.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use klar_base::ids::{Offset, TopicId};

/// Names one partition as one share group consumes it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharePartitionKey {
    pub group: String,
    pub topic: TopicId,
    pub partition: i32,
}

impl SharePartitionKey {
    /// The text whose hash selects the partition of `__share_group_state`: `group:topicId:partition`.
    pub fn coordinator_key(&self) -> String {
        format!("{}:{}:{}", self.group, self.topic, self.partition)
    }

    /// Parses a [`SharePartitionKey::coordinator_key`]. The group may itself contain colons.
    pub fn parse(text: &str) -> Option<SharePartitionKey> {
        let mut parts = text.rsplitn(3, ':');
        Some(SharePartitionKey {
            partition: parts.next()?.parse().ok()?,
            topic: TopicId::parse(parts.next()?)?,
            group: parts.next().filter(|g| !g.trim().is_empty())?.to_owned(),
        })
    }
}

/// A record's state, with Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoredDeliveryState {
    Available = 0,
    Acquired = 1,
    Acknowledged = 2,
    Archiving = 3,
    Archived = 4,
}

/// Consecutive offsets with the same state and delivery count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareStateBatch {
    pub first: Offset,
    /// Inclusive.
    pub last: Offset,
    pub state: StoredDeliveryState,
    pub delivery_count: i16,
}

impl ShareStateBatch {
    /// Checks the fields of a batch from a request or a record. `None` if they make no sense.
    pub fn from_wire(first: i64, last: i64, state: i8, count: i16) -> Option<ShareStateBatch> {
        let state = match state {
            0 => StoredDeliveryState::Available,
            1 => StoredDeliveryState::Acquired,
            2 => StoredDeliveryState::Acknowledged,
            3 => StoredDeliveryState::Archiving,
            4 => StoredDeliveryState::Archived,
            _ => return None,
        };
        (0 <= first && first <= last && last < i64::MAX).then_some(ShareStateBatch {
            first: Offset(first),
            last: Offset(last),
            state,
            delivery_count: count,
        })
    }
}

/// Reads an offset for which a negative value means that there is none.
pub fn optional_offset(offset: i64) -> Option<Offset> {
    (offset >= 0).then_some(Offset(offset))
}

/// What a partition's leader writes to the share coordinator, and what it reads back.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoredShareState {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// `None` until a leader has chosen it. In a write, `None` leaves it unchanged.
    pub start_offset: Option<Offset>,
    /// How many offsets from the start offset on are acknowledged or archived; −1 if that is unknown (KIP-1226).
    pub delivery_complete_count: i32,
    /// Once merged, they are ascending and disjoint, and none lies below the start offset.
    pub batches: Vec<ShareStateBatch>,
}

impl StoredShareState {
    /// Merges a write into this state, without changing the epochs. Progress is never undone, so writes may be repeated
    /// or arrive late.
    pub fn merge_write(&mut self, write: &StoredShareState) {
        let count = write.delivery_complete_count;
        self.delivery_complete_count = match write.start_offset.cmp(&self.start_offset) {
            Ordering::Greater => count,
            Ordering::Equal => count.max(self.delivery_complete_count),
            Ordering::Less => self.delivery_complete_count,
        };
        self.start_offset = self.start_offset.max(write.start_offset);
        let all = self.batches.iter().chain(&write.batches);
        self.batches = merge_batches(all, self.start_offset.unwrap_or(Offset::ZERO));
    }

    /// The same state without its batches.
    #[must_use]
    pub fn summary(&self) -> StoredShareState {
        StoredShareState {
            batches: Vec::new(),
            ..*self
        }
    }
}

/// Makes batches ascending and disjoint, from `start` on. Where they overlap, the higher delivery count wins, and then the
/// later state.
pub(super) fn merge_batches<'a>(
    batches: impl Iterator<Item = &'a ShareStateBatch>,
    start: Offset,
) -> Vec<ShareStateBatch> {
    let mut edges = Vec::new();
    for batch in batches.filter(|batch| batch.last >= start.max(batch.first)) {
        let rank = (batch.delivery_count, batch.state);
        edges.push((batch.first.max(start), rank, 1));
        edges.push((batch.last + 1, rank, -1));
    }
    edges.sort_unstable();
    let mut covering: BTreeMap<(i16, StoredDeliveryState), i32> = BTreeMap::new();
    let mut merged: Vec<ShareStateBatch> = Vec::new();
    let mut first = start;
    for (offset, rank, change) in edges {
        if offset > first
            && let Some((&(delivery_count, state), _)) = covering.last_key_value()
        {
            let last = Offset(offset.0 - 1);
            match merged.last_mut() {
                Some(tail)
                    if (tail.last + 1, tail.delivery_count, tail.state)
                        == (first, delivery_count, state) =>
                {
                    tail.last = last;
                }
                _ => merged.push(ShareStateBatch {
                    first,
                    last,
                    state,
                    delivery_count,
                }),
            }
        }
        first = offset;
        let count = covering.entry(rank).or_default();
        *count += change;
        if *count == 0 {
            covering.remove(&rank);
        }
    }
    merged
}
