//! Finds the partitions that hold dead letters, from the headers of the first record in their newest batch.
//!
//! This runs before a snapshot, never in a request. A topic with ordinary records costs at most one read a second.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{Offset, Time, TopicId};
use klar_libraries::DeadLetter;
use klar_model::{DeadLetterSample, DeadLetterSummary};
use klar_protocol::records::BatchView;
use klar_state::metadata::decide::is_internal;
use klar_storage::{Disk, Log};

use crate::replicas::ReplicaManager;
use crate::replicas::partition::HostedTopic;

const MAX_READS_PER_SNAPSHOT: usize = 32;
const ORDINARY_TOPIC_INTERVAL_MS: i64 = 1_000;
const MAX_SKIPPED_MARKERS: usize = 4;
const MAX_DECOMPRESSED_BYTES: usize = 4 * 1024 * 1024;

#[derive(Debug, Default)]
pub(crate) struct DeadLetterSampler {
    has_started: bool,
    /// The topics that have changed since they were sampled.
    pending: BTreeSet<TopicId>,
    /// The topics in which an ordinary record was just found, and when they may be read again.
    paused_until: BTreeMap<TopicId, Time>,
}

impl DeadLetterSampler {
    /// Returns whether the budget has left work for another snapshot.
    pub fn sample(
        &mut self,
        now: Time,
        replicas: &mut ReplicaManager,
        disk: &mut dyn Disk,
    ) -> bool {
        let changes = &mut replicas.snapshot_changes;
        if !std::mem::replace(&mut self.has_started, true) || changes.list_changed {
            self.pending.extend(replicas.topics.keys());
        }
        self.pending.extend(&changes.topics);
        self.paused_until.retain(|_, until| now < *until);

        let mut reads_left = MAX_READS_PER_SNAPSHOT;
        self.pending.retain(|id| {
            if reads_left == 0 || self.paused_until.contains_key(id) {
                return true;
            }
            let Some(topic) = replicas
                .topics
                .get_mut(id)
                .filter(|topic| !is_internal(&topic.name))
            else {
                return false;
            };

            let (has_changed, is_ordinary) = sample_topic(now, topic, disk, &mut reads_left);
            if has_changed {
                changes.mark_topic_changed(*id);
            } else if is_ordinary {
                self.paused_until
                    .insert(*id, now.plus_ms(ORDINARY_TOPIC_INTERVAL_MS));
            }
            reads_left == 0
        });
        reads_left == 0
    }
}

/// Returns whether a sample has changed, and whether an ordinary record was found.
fn sample_topic(
    now: Time,
    topic: &mut HostedTopic,
    disk: &mut dyn Disk,
    reads_left: &mut usize,
) -> (bool, bool) {
    let (mut has_changed, mut is_ordinary) = (false, false);
    for partition in &mut topic.partitions {
        let Some(log) = partition
            .log
            .as_mut()
            .filter(|_| partition.role.is_leader())
        else {
            continue;
        };
        let (probe, records_in) = (&mut partition.dead_letters, partition.counters.records_in);
        if log.log_start() == log.log_end() {
            has_changed |= probe.sample.take().is_some();
            continue;
        }
        if *reads_left == 0 || (probe.log_end, probe.records_in) == (log.log_end(), records_in) {
            continue;
        }

        let arrived_at = if records_in > probe.records_in {
            Some(now)
        } else {
            probe.sample.as_ref().and_then(|sample| sample.arrived_at)
        };
        (probe.log_end, probe.records_in) = (log.log_end(), records_in);
        // One ordinary record stands for the topic's other partitions.
        if is_ordinary && probe.sample.is_none() {
            continue;
        }

        // A record that was sent back with its headers does not make its topic a dead-letter topic.
        let letter = newest_letter(log, disk)
            .filter(|letter| letter.origin.as_deref() != Some(&*topic.name));
        let sample = letter.map(|letter| Arc::new(DeadLetterSample { letter, arrived_at }));
        *reads_left -= 1;
        is_ordinary |= sample.is_none();
        has_changed |= sample != probe.sample;
        probe.sample = sample;
    }
    (has_changed, is_ordinary)
}

fn newest_letter(log: &mut Log, disk: &mut dyn Disk) -> Option<DeadLetterSummary> {
    let end = log.log_end();
    for offset in (log.log_start().0..end.0)
        .rev()
        .take(MAX_SKIPPED_MARKERS + 1)
    {
        let pieces = log.read(disk, Offset(offset), end, 1, true).ok()?;
        let batch = BatchView::first(pieces.first()?).ok()?;

        if !batch.header().is_control() {
            let mut records = batch.records(MAX_DECOMPRESSED_BYTES).ok()?;
            let record = records.next_record().ok()??;
            return DeadLetter::parse(record.headers()).map(|letter| letter.summary());
        }
    }
    None
}
