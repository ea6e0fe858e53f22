//! Regular work on every partition: deletes by retention, frees idle memory, and retries logs that could not be opened.
//!
//! A round begins when it is due and is spread over ticks, so that no tick is long however many partitions there are.

use super::Replicas;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use klar_base::ids::{Time, TopicId};
use klar_inspect::EventKind;
use klar_storage::LEARN_BYTES;

/// Milliseconds between two ticks of upkeep.
pub(crate) const UPKEEP_INTERVAL_MS: i64 = 1_000;
/// Milliseconds between two looks for idle memory and for logs that can be opened again.
const TEND_INTERVAL_MS: i64 = 10_000;
/// Milliseconds from a broker's start to its first look for what retention deletes, as in Apache Kafka; less where looks
/// follow each other faster.
pub(crate) const FIRST_RETENTION_MS: i64 = 30_000;
/// Partitions that have their turn in one tick, or more if the round would not end before the next one.
const TURNS: usize = 100;

/// A walk over all partitions that begins anew regularly.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Round {
    /// When the next one begins.
    due: Time,
    /// Where the one under way goes on.
    at: Option<PartitionKey>,
}

impl Round {
    pub fn first_at(due: Time) -> Round {
        Round { due, at: None }
    }

    /// Whether a round is due: then it begins, and the next one so much later.
    fn begins(&mut self, now: Time, interval_ms: i64) -> bool {
        if now < self.due {
            return false;
        }
        self.due = now.plus_ms(interval_ms);
        self.at = self.at.or(Some((TopicId::ZERO, 0)));
        true
    }
}

impl Replicas {
    /// Gives the next few partitions their turn. Retention deletes only where it `may_delete`.
    pub(crate) fn keep_up(&mut self, node: &mut Node, now: Time, may_delete: bool) {
        let mut round = self.tending;
        if round.begins(now, TEND_INTERVAL_MS) {
            node.disk.release_idle();
        }
        for key in self.turns(node, &mut round, TEND_INTERVAL_MS) {
            self.tend(node, now, key);
        }
        self.tending = round;

        if !may_delete {
            return;
        }
        let interval_ms = node.number("log.retention.check.interval.ms");
        let mut round = self.retention;
        round.begins(now, interval_ms);
        let mut learn_bytes = LEARN_BYTES;
        for key in self.turns(node, &mut round, interval_ms) {
            if learn_bytes == 0 {
                // Old segments take time to read: the others have their turn in the next tick.
                round.at = Some(key);
                break;
            }
            self.retain(node, now, key, &mut learn_bytes);
        }
        self.retention = round;
    }

    /// Applies retention at once, to one topic or to all; the bytes deleted, `None` if there is no such topic.
    pub(crate) fn retain_now(
        &mut self,
        node: &mut Node,
        now: Time,
        topic: Option<&str>,
        may_delete: bool,
    ) -> Option<u64> {
        let wanted = |name: &str| topic.is_none_or(|wanted| wanted == name);
        let topics = self.topics.iter().filter(|(_, topic)| wanted(&topic.name));
        let mut keys: Vec<PartitionKey> = Vec::new();
        for (id, topic) in topics {
            keys.extend((0..).zip(&topic.partitions).map(|(index, _)| (*id, index)));
        }
        let known = topic.is_none() || !keys.is_empty();
        let mut learn_bytes = LEARN_BYTES;
        let keys = keys.into_iter().filter(|_| may_delete);
        let bytes = keys
            .map(|key| self.retain(node, now, key, &mut learn_bytes))
            .sum();
        if learn_bytes == 0 {
            // The next ticks read the old segments for which this one had no time.
            self.retention = Round::first_at(now);
        }
        known.then_some(bytes)
    }

    /// Those that have their turn in this tick, if a round is under way.
    fn turns(&self, node: &Node, round: &mut Round, interval_ms: i64) -> Vec<PartitionKey> {
        let ticks = usize::try_from(interval_ms / UPKEEP_INTERVAL_MS).unwrap_or(1);
        let share = node.image.partition_count().div_ceil(ticks.max(1));
        let mut turns = Vec::new();
        while let Some(at) = round.at
            && turns.len() < share.max(TURNS)
        {
            let next = self.partition_from(at);
            turns.extend(next);
            round.at = next.map(|(id, index)| (id, index + 1));
        }
        turns
    }

    /// The partition with this key, or the next one there is.
    fn partition_from(&self, key: PartitionKey) -> Option<PartitionKey> {
        let mut from = key.1;
        for (id, topic) in self.topics.range(key.0..) {
            let from = if *id == key.0 {
                std::mem::take(&mut from)
            } else {
                0
            };
            if usize::try_from(from).is_ok_and(|from| from < topic.partitions.len()) {
                return Some((*id, from));
            }
        }
        None
    }

    /// Gives up a partition's idle memory, or opens its log if that failed before.
    fn tend(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let Some(topic) = self.topics.get_mut(&key.0) else {
            return;
        };
        match topic.partition_mut(key.1).map(|p| p.log.as_mut()) {
            Some(Some(log)) => log.forget_idle(now),
            // Whatever kept it from opening may be over: a disk that was full, a file that was put back.
            Some(None) => self.reopen_partition(node, now, key),
            None => {}
        }
    }

    /// Applies retention to one partition; the bytes deleted.
    pub(crate) fn retain(
        &mut self,
        node: &mut Node,
        now: Time,
        key: PartitionKey,
        learn_bytes: &mut u64,
    ) -> u64 {
        let Some(topic) = self.topics.get_mut(&key.0) else {
            return 0;
        };
        let name = topic.name.clone();
        let Some(partition) = topic.partition_mut(key.1) else {
            return 0;
        };
        let high_watermark = partition.high_watermark;
        let Some(log) = partition.log.as_mut() else {
            return 0;
        };
        let result = log.apply_retention_within(&mut *node.disk, now, high_watermark, learn_bytes);
        let bytes = result.unwrap_or_else(|error| {
            let path = format!("{name}-{}", key.1);
            let cause = format!("retention could not delete: {error}");
            node.note(EventKind::StorageFailed { path, cause });
            0
        });
        if bytes > 0 {
            self.unshown.touch(key.0);
            self.flushes.note_dirty(now, key);
        }
        self.take_quiet_log_notes(node, now, key);
        bytes
    }
}
