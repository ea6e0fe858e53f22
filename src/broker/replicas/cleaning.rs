//! Chooses the next log to compact, and handles the result.
//!
//! The dirtiest log is first, one at a time, as in Apache Kafka. The run goes to the driver ([`Effect::Clean`]), because
//! reading segments takes time, and comes back after each piece: its finished segments then replace the old ones. If the
//! log changes in another way meanwhile, it discards the rest of the run and is queued again.

use std::collections::{BTreeMap, BTreeSet};

use rand::Rng as _;

use super::Replicas;
use super::partition::{Partition, Topic};
use super::roles::partition_of;
use crate::effect::Effect;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use klar_base::ids::{Offset, PartitionIndex, Time, TopicId};
use klar_base::plants::{Plant, planted};
use klar_inspect::{CleaningRun, CleaningSnapshot, Durability, EventKind};
use klar_storage::{Cleaning, CleaningRules, Log};

/// Milliseconds before a log that could not be compacted is tried again.
const REST_MS: i64 = 60_000;
/// Milliseconds that what was just written may take to be replicated and synced, where somebody wants it compacted now.
const SETTLE_MS: i64 = 5_000;

/// What the cleaner does and is to do.
#[derive(Debug)]
pub(crate) struct Cleaner {
    /// When to look for a dirty log.
    due: Time,
    /// Runs begun so far.
    runs: u64,
    running: Option<Running>,
    /// Logs to compact now, however little of them is dirty.
    asked: BTreeMap<PartitionKey, Asked>,
    askers: Vec<Asker>,
    last_token: u64,
    /// Logs that could not be compacted, until they are tried again.
    resting: BTreeMap<PartitionKey, Time>,
    /// The broker is about to stop: no run goes on.
    pub closing: bool,
}

#[derive(Debug, Clone, Copy)]
struct Running {
    key: PartitionKey,
    run: u64,
    began: Time,
    /// Somebody wanted it. Another run under way does not reach as far.
    asked: bool,
}

/// A log that somebody wants compacted now.
#[derive(Debug, Clone, Copy)]
struct Asked {
    /// Where it ended then: it is compacted once that much is settled …
    upto: Offset,
    /// … or as far as it is by this moment.
    until: Time,
}

/// Somebody who waits for logs to be compacted.
#[derive(Debug)]
struct Asker {
    token: u64,
    waits_for: BTreeSet<PartitionKey>,
    saved_bytes: u64,
}

/// What the cleaner did to a partition since the broker started.
#[derive(Debug, Default)]
pub(crate) struct Cleaned {
    /// Of the run under way, in thousandths.
    progress: Option<u16>,
    last_run: Option<CleaningRun>,
    saved_bytes: u64,
}

impl Cleaner {
    pub fn new(now: Time, node: &Node) -> Cleaner {
        Cleaner {
            due: now.plus_ms(node.number("log.cleaner.backoff.ms")),
            runs: 0,
            running: None,
            asked: BTreeMap::new(),
            askers: Vec::new(),
            last_token: 0,
            resting: BTreeMap::new(),
            closing: false,
        }
    }

    /// A log that was asked for is compacted, or never will be.
    fn settle(&mut self, node: &mut Node, key: PartitionKey, saved_bytes: u64) {
        if self.asked.remove(&key).is_none() {
            return;
        }
        for asker in &mut self.askers {
            if asker.waits_for.remove(&key) {
                asker.saved_bytes += saved_bytes;
            }
        }
        for done in self.askers.extract_if(.., |a| a.waits_for.is_empty()) {
            let Asker {
                token, saved_bytes, ..
            } = done;
            node.effects.push(Effect::Compacted { token, saved_bytes });
        }
    }

    /// Cuts the cleaner's pause short if metadata has lowered `log.cleaner.backoff.ms`.
    pub fn apply_cleaner_backoff(&mut self, node: &Node, now: Time) {
        let latest = now.plus_ms(node.number("log.cleaner.backoff.ms").max(1));
        self.due = self.due.min(latest);
    }

    /// Begins no run any more and ends the one under way when it comes back.
    pub(crate) fn end_cleaning(&mut self) {
        self.closing = true;
    }

    /// The log with the largest dirty part of those that are dirty enough.
    fn dirtiest(
        &self,
        topics: &BTreeMap<TopicId, Topic>,
        node: &Node,
        now: Time,
    ) -> Option<PartitionKey> {
        if !cleans(node) {
            return None;
        }
        let mut dirtiest: Option<(PartitionKey, f64)> = None;
        for (id, topic) in topics.iter().filter(|(_, t)| t.settings.compact) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let key = (*id, index);
                let Some(log) = &partition.log else {
                    continue;
                };
                let settled = partition.settled(log, syncs(node));
                let Some(cleanable) = log.cleanable(now, settled) else {
                    continue;
                };
                let ratio = cleanable.dirty_ratio();
                let enough = ratio > topic.settings.min_cleanable_dirty_ratio
                    || cleanable.overdue && cleanable.dirty_bytes > 0;
                let dirtier = dirtiest.is_none_or(|(_, most)| ratio > most);
                if enough && dirtier && !self.resting.contains_key(&key) {
                    dirtiest = Some((key, ratio));
                }
            }
        }
        dirtiest.map(|(key, _)| key)
    }
}

impl Partition {
    /// Everything below may be compacted: it is committed, in no open transaction and, where logs are synced, synced.
    fn settled(&self, log: &Log, syncs: bool) -> Offset {
        if planted(Plant::CleansAboveHighWatermark) {
            return log.log_end();
        }
        let stable = log.last_stable(self.high_watermark);
        if syncs {
            stable.min(log.recovery_point())
        } else {
            stable
        }
    }

    /// What the cleaner makes of it; `None` if it is not compacted.
    pub(crate) fn show_cleaning(&self, now: Time) -> Option<CleaningSnapshot> {
        let log = self.log.as_ref()?;
        let cleanable = log.cleanable(now, self.settled(log, false))?;
        Some(CleaningSnapshot {
            first_dirty: cleanable.first_dirty,
            first_uncleanable: cleanable.first_uncleanable.max(cleanable.first_dirty),
            clean_bytes: cleanable.clean_bytes,
            dirty_bytes: cleanable.dirty_bytes,
            progress: self.cleaned.progress,
            last_run: self.cleaned.last_run.clone(),
            saved_bytes: self.cleaned.saved_bytes,
        })
    }
}

impl Replicas {
    /// Begins the next run if it is time and none is under way. Call at the end of every verb.
    pub(crate) fn drive_cleaner(&mut self, node: &mut Node, now: Time) {
        let cleaner = &self.cleaner;
        let wanted = cleaner.due <= now || !cleaner.asked.is_empty();
        if cleaner.running.is_some() || cleaner.closing || !wanted {
            return;
        }
        while let Some(key) = self.next_asked(node, now) {
            if self.begin_cleaning(node, now, key, true) {
                return;
            }
            self.cleaner.settle(node, key, 0);
        }
        if self.cleaner.due > now {
            return;
        }
        self.cleaner.resting.retain(|_, until| *until > now);
        while let Some(key) = self.cleaner.dirtiest(&self.topics, node, now) {
            if self.begin_cleaning(node, now, key, false) {
                return;
            }
            // Such as one whose sync failed: the others must not wait for it.
            self.cleaner.resting.insert(key, now.plus_ms(REST_MS));
        }
        let backoff_ms = node.number("log.cleaner.backoff.ms");
        self.cleaner.due = now.plus_ms(backoff_ms.max(1));
        self.sync_unsettled(now);
    }

    /// Has compacted logs synced that a crash has left unsynced: nobody else does before the next record comes, and what is
    /// not synced is not compacted.
    fn sync_unsettled(&mut self, now: Time) {
        for (id, topic) in self.topics.iter().filter(|(_, t)| t.settings.compact) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.log.as_ref().is_some_and(Log::needs_sync) {
                    self.flushes.note_dirty(now, (*id, index));
                }
            }
        }
    }

    /// A log that somebody wants compacted and that can be now.
    fn next_asked(&self, node: &Node, now: Time) -> Option<PartitionKey> {
        let ready = |(key, asked): &(&PartitionKey, &Asked)| {
            let partition = self.partition(**key);
            let log = partition.and_then(|p| Some((p, p.log.as_ref()?)));
            // One that is gone is done with, too.
            log.is_none_or(|(partition, log)| {
                partition.settled(log, syncs(node)) >= asked.upto.min(log.log_end())
            }) || asked.until <= now
        };
        let found = self.cleaner.asked.iter().find(ready);
        found.map(|(key, _)| *key)
    }

    /// Hands a run over a log to the driver; false if there is nothing to do.
    fn begin_cleaning(
        &mut self,
        node: &mut Node,
        now: Time,
        key: PartitionKey,
        asked: bool,
    ) -> bool {
        let memory_bytes = node.number("log.cleaner.dedupe.buffer.size");
        let load_factor = node.text("log.cleaner.io.buffer.load.factor");
        let run = self.cleaner.runs + 1;
        let rules = CleaningRules {
            run,
            seed: node.random.random(),
            memory_bytes: u64::try_from(memory_bytes).unwrap_or(0),
            load_factor: load_factor
                .and_then(|text| text.parse().ok())
                .unwrap_or(0.9),
            synced: syncs(node),
        };
        let partition = self.partition(key);
        let settled = partition.and_then(|p| Some(p.settled(p.log.as_ref()?, rules.synced)));
        let Some((partition, settled)) = partition_of(&mut self.topics, key).zip(settled) else {
            return false;
        };
        let log = partition.log.as_mut();
        let Some(cleaning) =
            log.and_then(|log| log.begin_cleaning(&mut *node.disk, now, settled, &rules))
        else {
            return false;
        };
        debug_assert!(
            cleaning.limit() <= partition.high_watermark,
            "D1: records that a truncation may take would supersede committed ones"
        );
        partition.cleaned.progress = Some(0);
        self.cleaner.runs = run;
        self.cleaner.running = Some(Running {
            key,
            run,
            began: now,
            asked,
        });
        self.unshown.touch(key.0);
        go_on(node, Box::new(cleaning));
        true
    }

    /// Takes in what a run has ready. It goes on, or it is over.
    pub(crate) fn on_cleaned(&mut self, node: &mut Node, now: Time, mut cleaning: Box<Cleaning>) {
        let running = self.cleaner.running.filter(|r| r.run == cleaning.run());
        let Some(running) = running else {
            return cleaning.discard(&mut *node.disk);
        };
        let key = running.key;
        self.unshown.touch(key.0);
        let partition = partition_of(&mut self.topics, key).filter(|_| !self.cleaner.closing);
        let taken = match partition.and_then(|partition| {
            partition.cleaned.progress = Some(cleaning.progress());
            partition.log.as_mut()
        }) {
            Some(log) => log.take_cleaned(&mut *node.disk, &mut cleaning),
            None => Ok(false),
        };
        if matches!(taken, Ok(true)) && !cleaning.is_over() {
            return go_on(node, cleaning);
        }
        self.cleaner.running = None;
        self.cleaner.due = now;
        if let Some(partition) = partition_of(&mut self.topics, key) {
            partition.cleaned.progress = None;
        }
        let failure = cleaning.failure().map(str::to_owned);
        match (taken, failure) {
            // The log has changed since the run began: what was asked for is tried again.
            (Ok(false), _) => {}
            (Ok(true), None) => self.end_run(node, now, running, &cleaning),
            (Ok(true), Some(why)) => self.give_up(node, now, running, &cleaning, why),
            (Err(error), _) => self.give_up(node, now, running, &cleaning, error.to_string()),
        }
        cleaning.discard(&mut *node.disk);
        self.take_log_notes(node, now, key);
    }

    fn end_run(&mut self, node: &mut Node, now: Time, running: Running, cleaning: &Cleaning) {
        let Running {
            key, began, asked, ..
        } = running;
        let Some(topic) = self.topics.get_mut(&key.0) else {
            return;
        };
        let name = topic.name.to_string();
        let Some(partition) = topic.partition_mut(key.1) else {
            return;
        };
        if let Some(log) = &mut partition.log {
            // Without the checkpoint the next start takes the whole log for dirty.
            let _ = log.end_cleaning(&mut *node.disk, cleaning);
        }
        let tally = cleaning.tally();
        let saved_bytes = tally.bytes_before.saturating_sub(tally.bytes_after);
        partition.cleaned.saved_bytes += saved_bytes;
        partition.cleaned.last_run = Some(CleaningRun {
            ended: now,
            took_ms: now.since_us(began) / 1_000,
            bytes_before: tally.bytes_before,
            bytes_after: tally.bytes_after,
            records_before: tally.records_before,
            records_after: tally.records_after,
        });
        node.note(EventKind::LogCompacted {
            topic: name,
            partition: PartitionIndex(key.1),
            bytes_before: tally.bytes_before,
            bytes_after: tally.bytes_after,
            records_before: tally.records_before,
            records_after: tally.records_after,
        });
        self.flushes.note_dirty(now, key);
        if asked {
            self.cleaner.settle(node, key, saved_bytes);
        }
    }

    /// A log cannot be compacted now.
    fn give_up(
        &mut self,
        node: &mut Node,
        now: Time,
        running: Running,
        cleaning: &Cleaning,
        why: String,
    ) {
        let key = running.key;
        if let Some(log) = self.log_mut(key) {
            // If it is damaged there, the log finds out and says so.
            let _ = log.batch_at(&mut *node.disk, cleaning.position());
        }
        let topic = self.topics.get(&key.0).map(|topic| topic.name.to_string());
        node.note(EventKind::StorageFailed {
            path: format!("{}-{}", topic.unwrap_or_default(), key.1),
            cause: format!("it is not compacted: {why}"),
        });
        self.cleaner.resting.insert(key, now.plus_ms(REST_MS));
        if running.asked {
            self.cleaner.settle(node, key, 0);
        }
    }

    /// Has compacted logs sealed and cleaned at once, of one topic or of all. Returns what [`Effect::Compacted`] will
    /// name, or why nothing is compacted.
    pub(crate) fn compact_now(
        &mut self,
        node: &mut Node,
        now: Time,
        topic: Option<&str>,
    ) -> Result<u64, String> {
        if !cleans(node) {
            return Err("log.cleaner.enable is false or log.cleaner.threads is 0".to_owned());
        }
        let wanted = |name: &str| topic.is_none_or(|wanted| wanted == name);
        let topics = self.topics.iter_mut();
        let topics = topics.filter(|(_, topic)| topic.settings.compact && wanted(&topic.name));
        let (mut ends, mut is_compacted) = (BTreeMap::new(), false);
        for (id, topic) in topics {
            is_compacted = true;
            for (index, partition) in (0..).zip(&mut topic.partitions) {
                if let Some(log) = &mut partition.log {
                    // Where the disk refuses, what is sealed already is compacted.
                    let sealed = log.seal(&mut *node.disk, "it is compacted now");
                    ends.insert((*id, index), sealed.unwrap_or(log.log_start()));
                }
            }
        }
        if ends.is_empty() {
            return Err(match topic {
                _ if is_compacted => "no running broker has a replica to compact".to_owned(),
                None => "no topic has cleanup.policy=compact".to_owned(),
                Some(name) if node.image.topic_named(name).is_none() => {
                    format!("there is no topic {name}")
                }
                Some(name) => format!("topic {name} does not have cleanup.policy=compact"),
            });
        }
        let until = now.plus_ms(SETTLE_MS);
        for (key, upto) in &ends {
            let upto = *upto;
            self.cleaner.asked.insert(*key, Asked { upto, until });
            self.cleaner.resting.remove(key);
            self.flushes.note_dirty(now, *key);
            self.take_log_notes(node, now, *key);
        }
        self.cleaner.last_token += 1;
        let token = self.cleaner.last_token;
        self.cleaner.askers.push(Asker {
            token,
            waits_for: ends.into_keys().collect(),
            saved_bytes: 0,
        });
        Ok(token)
    }
}

/// Whether this broker compacts logs at all.
fn cleans(node: &Node) -> bool {
    node.flag("log.cleaner.enable") && node.number("log.cleaner.threads") > 0
}

fn syncs(node: &Node) -> bool {
    node.config.durability != Durability::Memory
}

/// Has the driver do the next piece.
fn go_on(node: &mut Node, cleaning: Box<Cleaning>) {
    let limit = node.text("log.cleaner.io.max.bytes.per.second");
    let bytes_per_s = limit.and_then(|text| text.parse().ok()).unwrap_or(f64::MAX);
    node.effects.push(Effect::Clean {
        cleaning,
        bytes_per_s,
    });
}
