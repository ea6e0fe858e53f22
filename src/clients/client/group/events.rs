//! The events that a group member reports to its caller.

use std::collections::VecDeque;

use klar_base::ids::{BrokerId, Offset, PartitionIndex};

use crate::ClientError;
use crate::consumer::PartitionKey;

/// The most events that are queued. Beyond that, the oldest are dropped.
const MAX_EVENTS: usize = 10_000;

/// A partition and an offset in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionOffset {
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// What happened to a member of a group.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupEvent {
    /// This broker coordinates the group (from now on).
    Coordinator {
        broker: BrokerId,
    },
    /// The coordinator is unreachable or has moved. The member looks it up again.
    CoordinatorLost {
        why: String,
    },
    /// The member has to join (again).
    RebalanceBegan {
        why: String,
    },
    /// The member is in this generation (or at this member epoch).
    Joined {
        generation: i32,
        member_id: String,
        /// Whether this member is the group leader; always false with KIP-848.
        leader: bool,
        /// The assignor all members share; `None` with KIP-848.
        assignor: Option<String>,
    },
    /// Partitions that were added to the member's assignment.
    Assigned {
        partitions: Vec<PartitionKey>,
    },
    /// Partitions that the member revoked in an orderly way.
    Revoked {
        partitions: Vec<PartitionKey>,
    },
    /// Partitions that were taken from the member; others may read them already.
    Lost {
        partitions: Vec<PartitionKey>,
    },
    Committed {
        offsets: Vec<PartitionOffset>,
    },
    /// These offsets are not committed, and will not be tried again as they are.
    CommitFailed {
        offsets: Vec<PartitionOffset>,
        error: ClientError,
    },
    /// A commit's connection was lost before its response arrived, so the commit is retried. Until the generation ends,
    /// the first attempt may still take effect, even after a later commit, because requests on different connections
    /// are not ordered.
    CommitLost {
        offsets: Vec<PartitionOffset>,
    },
    /// The position was out of range. Reading continues at `to`.
    Moved {
        topic: String,
        partition: PartitionIndex,
        from: Offset,
        to: Offset,
    },
    /// A partition cannot be read at the moment, or (`NoOffset`) without a seek.
    PartitionFailed {
        topic: String,
        partition: PartitionIndex,
        error: ClientError,
    },
    /// The member left because its caller was busy too long; the next poll joins again.
    Left {
        why: String,
    },
    /// The member has failed permanently.
    Failed {
        error: ClientError,
    },
    /// The member has left after [`close`](super::GroupConsumer::close).
    Closed,
    /// This many older events were dropped because the caller did not take them.
    Missed {
        events: u64,
    },
}

/// A bounded queue of events.
#[derive(Default)]
pub(super) struct GroupEventQueue {
    queue: VecDeque<GroupEvent>,
    missed: u64,
}

impl GroupEventQueue {
    pub fn add(&mut self, event: GroupEvent) {
        if self.queue.len() == MAX_EVENTS {
            self.queue.pop_front();
            self.missed += 1;
        }
        self.queue.push_back(event);
    }

    pub fn take(&mut self) -> Option<GroupEvent> {
        if self.missed > 0 {
            let events = std::mem::take(&mut self.missed);
            return Some(GroupEvent::Missed { events });
        }
        self.queue.pop_front()
    }
}

/// Converts offsets to the form used in events.
pub(super) fn offsets_of(
    offsets: impl IntoIterator<Item = (PartitionKey, Offset)>,
) -> Vec<PartitionOffset> {
    let one = |((topic, partition), offset)| PartitionOffset {
        topic,
        partition,
        offset,
    };
    offsets.into_iter().map(one).collect()
}
