//! The queue of end markers to send to the leaders of the partitions that transactions wrote to.
//!
//! Each partition gets the marker of its transaction's one outcome (T3), resent until its leader confirms the write. A
//! partition whose topic is deleted needs none. Nothing is sent before the decision is committed: the owner adds a
//! transaction only then.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, LeaderEpoch, Time};

use super::transaction::{TransactionMetadata, TxnProducer, TxnState};

/// The most partitions in one request.
const MAX_PER_REQUEST: usize = 2_000;
/// Milliseconds after which a partition whose marker could not be written is tried again.
const RETRY_MS: i64 = 50;

/// A partition, by its topic's name and its index.
pub type MarkerTarget = (String, i32);

/// A transactional id, with the partition of `__transaction_state` it belongs to.
type TxnKey = (i32, String);

/// A partition's current leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerDestination {
    Leader(BrokerId),
    NoLeader,
    TopicDeleted,
}

/// A transaction's end marker, for some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnMarker {
    /// The partition of `__transaction_state` that has the decision.
    pub partition: i32,
    pub transactional_id: String,
    /// The coordinator's leader epoch of that partition. An earlier coordinator's markers are rejected.
    pub coordinator_epoch: LeaderEpoch,
    pub producer: TxnProducer,
    pub commits: bool,
    /// Its producer's transaction version.
    pub version: i16,
    pub targets: Vec<MarkerTarget>,
}

/// A decided transaction whose markers are being written.
#[derive(Debug)]
struct PendingTxnEnd {
    /// The marker to write, without its target partitions.
    marker: TxnMarker,
    /// The partitions that have not confirmed the marker.
    remaining: BTreeSet<MarkerTarget>,
}

/// The markers that this broker has to get written.
#[derive(Debug, Default)]
pub struct MarkerQueue {
    pending: BTreeMap<TxnKey, PendingTxnEnd>,
    /// For each partition, the transactions whose markers are neither written nor in flight.
    unsent: BTreeMap<MarkerTarget, BTreeSet<TxnKey>>,
    /// The retry times of partitions whose last marker failed.
    not_before: BTreeMap<MarkerTarget, Time>,
    /// The transactions whose markers are all written.
    ended: BTreeSet<TxnKey>,
}

impl MarkerQueue {
    /// Queues the markers of a decided transaction.
    pub fn add(
        &mut self,
        partition: i32,
        epoch: LeaderEpoch,
        id: &str,
        decided: &TransactionMetadata,
    ) {
        let key = (partition, id.to_owned());
        let partitions = decided.partitions.iter();
        let left = partitions.flat_map(|(topic, indexes)| {
            let targets = indexes.iter();
            targets.map(|index| (topic.clone(), *index))
        });
        let ending = PendingTxnEnd {
            marker: TxnMarker {
                partition,
                transactional_id: id.to_owned(),
                coordinator_epoch: epoch,
                producer: decided.producer,
                commits: decided.state == TxnState::PrepareCommit,
                version: decided.version,
                targets: Vec::new(),
            },
            remaining: left.collect(),
        };
        if ending.remaining.is_empty() {
            self.ended.insert(key.clone());
        }
        for target in &ending.remaining {
            let waiting = self.unsent.entry(target.clone()).or_default();
            waiting.insert(key.clone());
        }
        self.pending.insert(key, ending);
    }

    /// Forgets the transactions of a `__transaction_state` partition that this broker no longer leads.
    pub fn forget(&mut self, partition: i32) {
        self.pending.retain(|(of, _), _| *of != partition);
        self.ended.retain(|(of, _)| *of != partition);
        self.unsent.retain(|_, waiting| {
            waiting.retain(|(of, _)| *of != partition);
            !waiting.is_empty()
        });
    }

    /// What to send now, by broker. A broker that `is_free` does not allow gets nothing.
    pub fn take_due(
        &mut self,
        now: Time,
        leader_of: impl Fn(&MarkerTarget) -> MarkerDestination,
        is_free: impl Fn(BrokerId) -> bool,
    ) -> BTreeMap<BrokerId, Vec<TxnMarker>> {
        self.not_before.retain(|_, at| *at > now);
        let mut due: BTreeMap<BrokerId, (usize, BTreeMap<TxnKey, Vec<MarkerTarget>>)> =
            BTreeMap::new();
        let mut deleted = Vec::new();
        let not_before = &mut self.not_before;
        self.unsent.retain(|target, waiting| {
            if not_before.contains_key(target) {
                return true;
            }
            match leader_of(target) {
                MarkerDestination::TopicDeleted => {
                    let waiting = std::mem::take(waiting).into_iter();
                    deleted.extend(waiting.map(|key| (key, target.clone())));
                }
                MarkerDestination::NoLeader => {
                    not_before.insert(target.clone(), now.plus_ms(RETRY_MS));
                }
                MarkerDestination::Leader(broker) if is_free(broker) => {
                    let (count, markers) = due.entry(broker).or_default();
                    while *count < MAX_PER_REQUEST
                        && let Some(key) = waiting.pop_first()
                    {
                        markers.entry(key).or_default().push(target.clone());
                        *count += 1;
                    }
                }
                MarkerDestination::Leader(_) => {}
            }
            !waiting.is_empty()
        });
        for (key, target) in deleted {
            self.mark_written(&key, &target);
        }
        let markers = due.into_iter().map(|(broker, (_, markers))| {
            let markers = markers.into_iter().filter_map(|(key, targets)| {
                let marker = self.pending.get(&key)?.marker.clone();
                Some(TxnMarker { targets, ..marker })
            });
            (broker, markers.collect())
        });
        markers.collect()
    }

    /// Call when a partition has the marker, or needs none.
    pub fn on_written(&mut self, marker: &TxnMarker, target: &MarkerTarget) {
        if self.is_current(marker) {
            self.mark_written(&marker.key(), target);
        }
    }

    fn mark_written(&mut self, key: &TxnKey, target: &MarkerTarget) {
        // It may be queued again, because the `__transaction_state` partition was reloaded meanwhile.
        if let Some(waiting) = self.unsent.get_mut(target) {
            waiting.remove(key);
            if waiting.is_empty() {
                self.unsent.remove(target);
            }
        }
        if let Some(ending) = self.pending.get_mut(key) {
            ending.remaining.remove(target);
            if ending.remaining.is_empty() {
                self.ended.insert(key.clone());
            }
        }
    }

    /// Resends a marker whose write failed or has an unknown outcome.
    pub fn on_failed(&mut self, now: Time, marker: &TxnMarker, target: &MarkerTarget) {
        let key = marker.key();
        let ending = self.pending.get(&key);
        let wanted = ending.is_some_and(|ending| ending.remaining.contains(target));
        if wanted && self.is_current(marker) {
            let waiting = self.unsent.entry(target.clone()).or_default();
            waiting.insert(key);
            self.not_before
                .insert(target.clone(), now.plus_ms(RETRY_MS));
        }
    }

    /// Whether the marker belongs to a transaction that is still pending here.
    fn is_current(&self, marker: &TxnMarker) -> bool {
        let ending = self.pending.get(&marker.key());
        ending.is_some_and(|ending| {
            let own = &ending.marker;
            (own.coordinator_epoch, own.producer) == (marker.coordinator_epoch, marker.producer)
        })
    }

    /// Removes and returns the transactions whose markers are all written, for the `__transaction_state` partitions
    /// that `may_write` allows.
    pub fn take_ended(&mut self, may_write: impl Fn(i32) -> bool) -> BTreeMap<i32, Vec<String>> {
        let mut taken: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        let ended = std::mem::take(&mut self.ended);
        for (partition, id) in ended {
            if taken.contains_key(&partition) || may_write(partition) {
                self.pending.remove(&(partition, id.clone()));
                taken.entry(partition).or_default().push(id);
            } else {
                self.ended.insert((partition, id));
            }
        }
        taken
    }

    /// Whether [`MarkerQueue::take_ended`] has anything to return.
    pub fn has_ended(&self) -> bool {
        !self.ended.is_empty()
    }

    /// When a marker that could not be written is tried again.
    pub fn next_wakeup(&self) -> Option<Time> {
        self.not_before.values().min().copied()
    }

    /// Panics unless every queued marker belongs to a pending transaction and is unconfirmed.
    pub fn check_invariants(&self) {
        for (target, waiting) in &self.unsent {
            assert!(!waiting.is_empty());
            for key in waiting {
                let ending = self.pending.get(key);
                assert!(ending.is_some_and(|ending| ending.remaining.contains(target)));
            }
        }
        for (key, ending) in &self.pending {
            assert_eq!(
                ending.remaining.is_empty(),
                self.ended.contains(key),
                "{key:?}"
            );
        }
        assert!(self.ended.iter().all(|key| self.pending.contains_key(key)));
    }
}

impl TxnMarker {
    fn key(&self) -> TxnKey {
        (self.partition, self.transactional_id.clone())
    }
}
