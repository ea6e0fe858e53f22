//! How a partition of an internal topic becomes the state of its coordinator, whatever is kept in it.
//!
//! When this broker starts to lead a partition, it reads it from its start, one piece per verb, before it answers
//! anything ([`Shards::take_up`], [`Shards::load`]). Then it serves the partition's state until another broker leads
//! ([`Shards::resign`]). What differs from one internal topic to the next is a [`State`].

use std::collections::{BTreeMap, BTreeSet};

use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::partition::Topic;
use crate::replicas::roles::partition_of;
use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Time};
use klar_base::plants::{Plant, planted};
use klar_inspect::{CoordinatorLoad, EventKind};
use klar_storage::Log;
use klar_wire::records::{BatchView, ControlType, batches};

/// Bytes read in one verb.
const LOAD_BYTES: usize = 4 * 1024 * 1024;
/// Bytes one batch of records unpacks to at most.
const MAX_BATCH_BYTES: usize = 64 * 1024 * 1024;
/// Milliseconds after which a partition that could not be read or written is tried again.
const RETRY_MS: i64 = 200;

/// What a coordinator keeps of one partition.
pub(crate) trait State {
    /// The internal topic whose records rebuild it.
    const TOPIC: &'static str;
    /// What those records are about, for events.
    const ABOUT: &'static str;

    /// Takes a record of the log in. Records of another kind are passed over.
    ///
    /// # Errors
    /// Why the record cannot be read.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String>;

    /// Takes in a record that counts once its producer's transaction commits.
    ///
    /// # Errors
    /// Why the record cannot be read.
    fn replay_pending(
        &mut self,
        producer: ProducerId,
        _key: &[u8],
        _value: Option<&[u8]>,
    ) -> Result<(), String> {
        let topic = Self::TOPIC;
        Err(format!(
            "producer {producer} wrote to {topic} in a transaction, and nobody may"
        ))
    }

    /// A transaction's marker: what it wrote counts from now on, or never will.
    fn end_transaction(&mut self, _producer: ProducerId, _committed: bool) {}

    /// The whole log has been read: from now on things expire.
    fn begin(&mut self, now: Time);

    /// When the next thing expires.
    fn expires_at(&self) -> Option<Time>;
}

/// The partitions of one internal topic that this broker coordinates.
#[derive(Debug)]
pub(crate) struct Shards<S> {
    pub by_partition: BTreeMap<i32, Coordinator<S>>,
    /// Partitions that are being read.
    loading: BTreeSet<i32>,
    /// Leaderships may have changed. True at the start, so that a broker reads the partitions it leads unasked.
    pub stale: bool,
    /// When the next partition is to be read or something expires.
    wakeup: Option<Time>,
    /// Something happened that may have moved `wakeup`.
    pub restless: bool,
    /// After a coordinator could not write, the next attempt waits until then.
    not_before: Option<Time>,
}

/// One partition of an internal topic that this broker leads.
#[derive(Debug)]
pub(crate) struct Coordinator<S> {
    pub key: PartitionKey,
    pub epoch: LeaderEpoch,
    pub stage: Stage,
    pub shard: S,
    /// Everything before it is applied.
    pub applied: Offset,
    /// After it could not be read or written it is not read before this moment.
    not_before: Option<Time>,
    /// Why it cannot be read, as reported.
    trouble: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// It is read up to there.
    Loading(Offset),
    Active,
}

impl<S> Default for Shards<S> {
    fn default() -> Shards<S> {
        Shards {
            by_partition: BTreeMap::new(),
            loading: BTreeSet::new(),
            stale: true,
            wakeup: None,
            restless: false,
            not_before: None,
        }
    }
}

impl<S: State> Shards<S> {
    /// The state of every partition that is served.
    pub fn served(&self) -> impl Iterator<Item = (i32, &S)> {
        let served = self.by_partition.iter();
        let served = served.filter(|(_, coordinator)| coordinator.stage == Stage::Active);
        served.map(|(index, coordinator)| (*index, &coordinator.shard))
    }

    /// The state of a partition, if it is served.
    pub fn served_mut(&mut self, index: i32) -> Option<&mut S> {
        let coordinator = self.by_partition.get_mut(&index)?;
        (coordinator.stage == Stage::Active).then_some(&mut coordinator.shard)
    }

    /// Whether some of what this broker coordinates is not known yet.
    pub fn is_loading(&self) -> bool {
        let mut coordinators = self.by_partition.values();
        // What cannot be read is nobody's, as in Kafka: it does not keep the others from being listed.
        self.stale || coordinators.any(|c| c.stage != Stage::Active && c.trouble.is_none())
    }

    /// The progress of each partition that is still loading. One that cannot be read is reported as an event instead.
    pub fn loads(&self, node: &Node, replicas: &Replicas) -> impl Iterator<Item = CoordinatorLoad> {
        let broker = node.config.id;
        self.loading.iter().filter_map(move |index| {
            let coordinator = self
                .by_partition
                .get(index)
                .filter(|c| c.trouble.is_none())?;
            let log = replicas.partition(coordinator.key)?.log.as_ref()?;
            Some(CoordinatorLoad {
                broker,
                topic: S::TOPIC.to_owned(),
                partition: PartitionIndex(*index),
                read: (coordinator.applied - log.log_start()).max(0),
                of: log.log_end() - log.log_start(),
            })
        })
    }

    /// When there is something to read on, or something expires.
    pub fn next_wakeup(&self) -> Option<Time> {
        if self.stale {
            Some(Time::default())
        } else {
            self.wakeup.max(self.not_before)
        }
    }

    /// A coordinator cannot write now and tries again after a pause.
    pub fn retry_later(&mut self, now: Time) {
        self.not_before = Some(now.plus_ms(RETRY_MS));
    }

    /// Works out the next wake-up if it may have moved. To be called at the end of every verb.
    pub fn plan_wakeup(&mut self) {
        if !std::mem::take(&mut self.restless) {
            return;
        }
        let coordinators = self.by_partition.values();
        let wakeups = coordinators.filter_map(|coordinator| match coordinator.stage {
            // At once, unless it has just failed: reading goes on.
            Stage::Loading(_) => Some(coordinator.not_before.unwrap_or_default()),
            Stage::Active => coordinator.shard.expires_at(),
        });
        self.wakeup = wakeups.min();
    }

    /// Returns the partitions in which something expires by now.
    pub fn on_tick(&mut self, now: Time) -> Vec<i32> {
        self.restless |= self.not_before.take_if(|at| *at <= now).is_some();
        if self.wakeup.is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.restless = true;
        let expired = self.served();
        let expired = expired.filter(|(_, shard)| shard.expires_at().is_some_and(|at| at <= now));
        expired.map(|(index, _)| index).collect()
    }

    /// Gives up the partitions that this broker does not lead any more, and returns their states.
    pub fn resign(&mut self, replicas: &Replicas) -> Vec<S> {
        let gone = self.by_partition.iter();
        let gone = gone.filter(|(_, coordinator)| !coordinator.still_leads(replicas));
        let gone: Vec<i32> = gone.map(|(index, _)| *index).collect();
        let gone = gone
            .iter()
            .filter_map(|index| self.by_partition.remove(index));
        gone.map(|coordinator| coordinator.shard).collect()
    }

    /// Begins to read the partitions that this broker came to lead.
    pub fn take_up(&mut self, topic: &Topic, fresh: impl Fn() -> S) {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let leads = partition.role.leads();
            let log = partition.log.as_ref().filter(|_| leads);
            let Some(start) = log.map(Log::log_start) else {
                continue;
            };
            if self.by_partition.contains_key(&index) {
                continue;
            }
            let coordinator = Coordinator {
                key: (topic.id, index),
                epoch: partition.leader_epoch,
                stage: Stage::Loading(start),
                shard: fresh(),
                applied: start,
                not_before: None,
                trouble: None,
            };
            self.by_partition.insert(index, coordinator);
            self.loading.insert(index);
        }
    }

    /// Reads on in the partitions that are being read. One that cannot be read holds no other up. Returns those that are
    /// served from now on.
    pub fn load(&mut self, node: &mut Node, replicas: &mut Replicas, now: Time) -> Vec<i32> {
        let mut served = Vec::new();
        let mut budget = LOAD_BYTES;
        let loading: Vec<i32> = self.loading.iter().copied().collect();
        for index in loading {
            let Some(coordinator) = self.by_partition.get_mut(&index) else {
                self.loading.remove(&index);
                continue;
            };
            if coordinator.not_before.is_some_and(|at| at > now) {
                continue;
            }
            self.restless = true;
            loop {
                let Some(used) = coordinator.load_piece(node, replicas, now, budget) else {
                    coordinator.not_before = Some(now.plus_ms(RETRY_MS));
                    break;
                };
                budget = budget.saturating_sub(used);
                if coordinator.stage == Stage::Active {
                    self.loading.remove(&index);
                    served.push(index);
                    break;
                }
                if budget == 0 {
                    return served;
                }
            }
        }
        served
    }

    /// Reads a partition again, because its state differs from the log. Returns the old state.
    pub fn read_again(&mut self, now: Time, index: i32, fresh: S) -> Option<S> {
        let coordinator = self.by_partition.get_mut(&index)?;
        let start = Offset::ZERO;
        coordinator.stage = Stage::Loading(start);
        coordinator.applied = start;
        // The next write may fail as well, and the partition is not read again for each of them.
        coordinator.not_before = Some(now.plus_ms(RETRY_MS));
        self.loading.insert(index);
        Some(std::mem::replace(&mut coordinator.shard, fresh))
    }
}

impl<S> Coordinator<S> {
    /// Whether this broker leads the partition in the epoch it was taken up in.
    pub fn still_leads(&self, replicas: &Replicas) -> bool {
        leads(replicas, self.key, self.epoch)
    }
}

/// Whether this broker leads a partition in this epoch.
pub(super) fn leads(replicas: &Replicas, key: PartitionKey, epoch: LeaderEpoch) -> bool {
    if planted(Plant::CoordinatesOn) {
        return true;
    }
    let partition = replicas.partition(key);
    partition.is_some_and(|partition| {
        partition.role.leads() && partition.log.is_some() && partition.leader_epoch == epoch
    })
}

impl<S: State> Coordinator<S> {
    /// Reads the next piece; the bytes it took, `None` if it could not be read now.
    fn load_piece(
        &mut self,
        node: &mut Node,
        replicas: &mut Replicas,
        now: Time,
        budget: usize,
    ) -> Option<usize> {
        let Stage::Loading(at) = self.stage else {
            return Some(0);
        };
        let partition = partition_of(&mut replicas.topics, self.key)?;
        let log = partition.log.as_mut()?;
        let at = at.max(log.log_start());
        let end = log.log_end();
        let mut taken = 0;
        let mut next = at;
        let mut unread = None;
        if at < end {
            match log.read(&mut *node.disk, at, end, budget, true) {
                Ok(pieces) => {
                    for piece in &pieces {
                        taken += piece.len();
                        next = apply_piece(piece, next, &mut self.shard, &mut unread);
                    }
                }
                Err(error) => return self.cannot_load(node, &error.to_string()),
            }
            if next <= at {
                return self.cannot_load(node, "a batch does not end behind its start");
            }
        }
        (self.not_before, self.trouble) = (None, None);
        self.applied = next;
        self.stage = Stage::Loading(next);
        if next >= end {
            self.stage = Stage::Active;
            self.shard.begin(now);
        }
        if let Some(why) = unread {
            let about = S::ABOUT;
            let cause = format!("what cannot be read of its {about} is passed over: {why}");
            self.note_trouble(node, cause);
        }
        Some(taken)
    }

    /// It cannot be read now. It will be tried again, and the reason is reported once.
    fn cannot_load(&mut self, node: &mut Node, why: &str) -> Option<usize> {
        let cause = format!("{} cannot be read: {why}", S::ABOUT);
        if self.trouble.replace(cause.clone()).as_ref() != Some(&cause) {
            self.note_trouble(node, cause);
        }
        None
    }

    fn note_trouble(&self, node: &mut Node, cause: String) {
        let path = format!("{}-{}", S::TOPIC, self.key.1);
        node.note(EventKind::StorageFailed { path, cause });
    }
}

/// Applies the records of a piece of log, and returns where it ends. `unread` gets the first reason why a record could
/// not be read.
fn apply_piece(
    piece: &[u8],
    from: Offset,
    shard: &mut impl State,
    unread: &mut Option<String>,
) -> Offset {
    let mut next = from;
    for batch in batches(piece).flatten() {
        let applied = if batch.header().is_control() {
            apply_marker(&batch, shard)
        } else {
            apply_batch(&batch, shard)
        };
        if let Err(why) = applied {
            unread.get_or_insert_with(|| format!("at offset {next} and later: {why}"));
        }
        next = batch.header().next_offset();
    }
    next
}

/// Applies what can be read of a batch; why the first record that cannot be is not.
fn apply_batch(batch: &BatchView, shard: &mut impl State) -> Result<(), String> {
    let mut outcome = Ok(());
    let header = *batch.header();
    let records = batch.records(MAX_BATCH_BYTES);
    let mut records = records.map_err(|error| error.to_string())?;
    while let Some(record) = records.next_record().map_err(|error| error.to_string())? {
        let key = record.key.unwrap_or_default();
        let replayed = if header.is_transactional() {
            shard.replay_pending(header.producer_id, key, record.value)
        } else {
            shard.replay(key, record.value)
        };
        outcome = outcome.and(replayed);
    }
    outcome
}

/// Ends the transaction whose marker this is. Other control records mean nothing to coordinators.
fn apply_marker(batch: &BatchView<'_>, shard: &mut impl State) -> Result<(), String> {
    let records = batch.records(MAX_BATCH_BYTES);
    let mut records = records.map_err(|error| error.to_string())?;
    let record = records.next_record().map_err(|error| error.to_string())?;
    let producer = batch.header().producer_id;
    match record.and_then(|record| record.control_type()) {
        Some(ControlType::Commit) => shard.end_transaction(producer, true),
        Some(ControlType::Abort) => shard.end_transaction(producer, false),
        _ => {}
    }
    Ok(())
}
