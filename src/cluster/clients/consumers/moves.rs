//! Follows a member's starts and seeks until they have really happened, and then reports them.
//!
//! A seek to the start, the end or a time has an offset only when the leader has responded. The group's offset has moved
//! only when the coordinator has acknowledged the commit, which it does not while time is paused.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::Offset;
use klar_client::GroupConsumer;
use klar_model::{
    AutoOffsetReset, ConsumedPartition, NamedPartition, SeekDirection, TopicEventKind,
};

use super::input::ConsumerNotice;

/// Its lists hold only partitions that the member owns.
#[derive(Default)]
pub struct PositionMoves {
    /// The partitions that have had no position since their assignment.
    starting: BTreeSet<NamedPartition>,
    /// The seeks that have no offset yet.
    seeking: BTreeMap<NamedPartition, PendingSeek>,
    /// The committed offset before each seek whose commit is under way, and the seek's target.
    committing: BTreeMap<NamedPartition, (Offset, Offset)>,
    /// The consumer's owner takes these after each step.
    pub finished: Vec<(NamedPartition, TopicEventKind)>,
}

struct PendingSeek {
    position: Option<Offset>,
    committed: Option<Offset>,
    commits: bool,
}

impl PositionMoves {
    pub fn on_notice(&mut self, notice: &ConsumerNotice) {
        match notice {
            ConsumerNotice::Assigned(partitions) => {
                self.starting.extend(partitions.iter().cloned())
            }
            ConsumerNotice::Unassigned { partitions, .. } => {
                for partition in partitions {
                    self.forget(partition);
                }
            }
            ConsumerNotice::Committed(offsets) if !self.committing.is_empty() => {
                for committed in offsets {
                    self.on_committed(
                        &(committed.topic.clone(), committed.partition),
                        committed.offset,
                    );
                }
            }
            _ => {}
        }
    }

    fn forget(&mut self, partition: &NamedPartition) {
        self.starting.remove(partition);
        self.seeking.remove(partition);
        self.committing.remove(partition);
    }

    /// Call it with the partition as it was before the seek.
    pub fn on_seek(&mut self, before: &ConsumedPartition, commits: bool) {
        let partition = (before.topic.clone(), before.partition);
        self.forget(&partition);

        let seek = PendingSeek {
            position: before.position,
            committed: before.committed,
            commits,
        };
        self.seeking.insert(partition, seek);
    }

    /// Reports the partitions that have got their position, and commits it where a seek asks for that.
    pub fn follow(&mut self, member: &mut GroupConsumer, consumer: u64, reset: AutoOffsetReset) {
        if self.starting.is_empty() && self.seeking.is_empty() {
            return;
        }

        for owned in member.assignment() {
            let Some(position) = owned.position else {
                continue;
            };
            let partition = (owned.topic, owned.partition);
            if self.starting.remove(&partition) && owned.committed.is_none() {
                let kind = TopicEventKind::StartedWithoutOffset { consumer, reset };
                self.finished.push((partition.clone(), kind));
            }
            let Some(seek) = self.seeking.remove(&partition) else {
                continue;
            };

            let direction = seek
                .position
                .and_then(|from| SeekDirection::between(from, position));
            if let Some(direction) = direction {
                let consumer = Some(consumer);
                let kind = TopicEventKind::Sought {
                    consumer,
                    direction,
                };
                self.finished.push((partition.clone(), kind));
            }
            if seek.commits {
                member.commit();
                if let Some(from) = seek.committed {
                    self.committing.insert(partition, (from, position));
                }
            }
        }
    }

    fn on_committed(&mut self, partition: &NamedPartition, offset: Offset) {
        let Some(&(from, target)) = self.committing.get(partition) else {
            return;
        };

        // The commit that was in flight during the seek is acknowledged first.
        let direction = SeekDirection::between(from, target);
        let is_of_seek = match direction {
            Some(SeekDirection::Back) => offset < from,
            Some(SeekDirection::Forward) | None => offset >= target,
        };
        if is_of_seek {
            self.committing.remove(partition);
            let kind = direction.map(|direction| TopicEventKind::OffsetMoved { direction });
            self.finished
                .extend(kind.map(|kind| (partition.clone(), kind)));
        }
    }
}
