//! End markers on their way to the leaders of the partitions that transactions wrote to.
//!
//! Each partition gets the marker of its transaction's one outcome (T3), resent until its leader confirms the write. A
//! partition whose topic is deleted needs none. Nothing is sent before the decision is committed: its owner adds a
//! transaction only then.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, LeaderEpoch, Time};

use super::transaction::{Producer, Transaction, TransactionState};

/// Partitions one request is about at most.
const MAX_PER_REQUEST: usize = 2_000;
/// Milliseconds after which a partition whose marker could not be written is tried again.
const RETRY_MS: i64 = 50;
/// The same if its replicas were too slow: all markers of a request are answered together, and others must not wait for these
/// all the time.
const SLOW_RETRY_MS: i64 = 1_000;

/// A partition, by its topic's name and its index.
pub type Target = (String, i32);

/// A transactional id, with the partition of `__transaction_state` it belongs to.
type Key = (i32, String);

/// Who leads a partition now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Led {
    By(BrokerId),
    /// Nobody, for the time being.
    ByNobody,
    /// Its topic is deleted.
    Gone,
}

/// What ends one transaction in some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker {
    /// The partition of `__transaction_state` that has the decision.
    pub partition: i32,
    pub transactional_id: String,
    /// In which epoch its coordinator leads that partition: an earlier coordinator's markers are refused.
    pub coordinator_epoch: LeaderEpoch,
    pub producer: Producer,
    pub commits: bool,
    /// The transaction version its producer speaks.
    pub version: i16,
    pub targets: Vec<Target>,
}

/// A transaction that ends.
#[derive(Debug)]
struct Ending {
    /// Without targets.
    marker: Marker,
    /// Partitions that are not known to have it.
    left: BTreeSet<Target>,
}

/// All transactions this broker ends.
#[derive(Debug, Default)]
pub struct Markers {
    endings: BTreeMap<Key, Ending>,
    /// Whose markers are to be sent to a partition. What is in flight is not here.
    unsent: BTreeMap<Target, BTreeSet<Key>>,
    /// Partitions that could not take a marker, until they are tried again.
    not_before: BTreeMap<Target, Time>,
    /// Transactions that have ended everywhere.
    ended: BTreeSet<Key>,
}

impl Markers {
    /// Ends a decided transaction.
    pub fn add(&mut self, partition: i32, epoch: LeaderEpoch, id: &str, decided: &Transaction) {
        let key = (partition, id.to_owned());
        let partitions = decided.partitions.iter();
        let left = partitions.flat_map(|(topic, indexes)| {
            let targets = indexes.iter();
            targets.map(|index| (topic.clone(), *index))
        });
        let ending = Ending {
            marker: Marker {
                partition,
                transactional_id: id.to_owned(),
                coordinator_epoch: epoch,
                producer: decided.producer,
                commits: decided.state == TransactionState::PrepareCommit,
                version: decided.version,
                targets: Vec::new(),
            },
            left: left.collect(),
        };
        if ending.left.is_empty() {
            self.ended.insert(key.clone());
        }
        for target in &ending.left {
            let waiting = self.unsent.entry(target.clone()).or_default();
            waiting.insert(key.clone());
        }
        self.endings.insert(key, ending);
    }

    /// Forgets the transactions of a partition of `__transaction_state`: another broker ends them.
    pub fn forget(&mut self, partition: i32) {
        self.endings.retain(|(of, _), _| *of != partition);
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
        led: impl Fn(&Target) -> Led,
        is_free: impl Fn(BrokerId) -> bool,
    ) -> BTreeMap<BrokerId, Vec<Marker>> {
        self.not_before.retain(|_, at| *at > now);
        let mut due: BTreeMap<BrokerId, (usize, BTreeMap<Key, Vec<Target>>)> = BTreeMap::new();
        let mut gone = Vec::new();
        let not_before = &mut self.not_before;
        self.unsent.retain(|target, waiting| {
            if not_before.contains_key(target) {
                return true;
            }
            match led(target) {
                Led::Gone => {
                    let waiting = std::mem::take(waiting).into_iter();
                    gone.extend(waiting.map(|key| (key, target.clone())));
                }
                Led::ByNobody => {
                    not_before.insert(target.clone(), now.plus_ms(RETRY_MS));
                }
                Led::By(broker) if is_free(broker) => {
                    let (count, markers) = due.entry(broker).or_default();
                    while *count < MAX_PER_REQUEST
                        && let Some(key) = waiting.pop_first()
                    {
                        markers.entry(key).or_default().push(target.clone());
                        *count += 1;
                    }
                }
                Led::By(_) => {}
            }
            !waiting.is_empty()
        });
        for (key, target) in gone {
            self.mark(&key, &target);
        }
        let markers = due.into_iter().map(|(broker, (_, markers))| {
            let markers = markers.into_iter().filter_map(|(key, targets)| {
                let marker = self.endings.get(&key)?.marker.clone();
                Some(Marker { targets, ..marker })
            });
            (broker, markers.collect())
        });
        markers.collect()
    }

    /// A partition has the marker, or needs none.
    pub fn on_written(&mut self, marker: &Marker, target: &Target) {
        if self.is_current(marker) {
            self.mark(&marker.key(), target);
        }
    }

    fn mark(&mut self, key: &Key, target: &Target) {
        // It may be about to be sent again, because the partition with the decision was read anew meanwhile.
        if let Some(waiting) = self.unsent.get_mut(target) {
            waiting.remove(key);
            if waiting.is_empty() {
                self.unsent.remove(target);
            }
        }
        if let Some(ending) = self.endings.get_mut(key) {
            ending.left.remove(target);
            if ending.left.is_empty() {
                self.ended.insert(key.clone());
            }
        }
    }

    /// Nobody knows whether a partition has the marker, or it has not: it is sent again.
    pub fn on_lost(&mut self, now: Time, marker: &Marker, target: &Target) {
        self.send_again(now.plus_ms(RETRY_MS), marker, target);
    }

    /// A partition's replicas did not have the marker in time: it is sent again after others.
    pub fn on_slow(&mut self, now: Time, marker: &Marker, target: &Target) {
        self.send_again(now.plus_ms(SLOW_RETRY_MS), marker, target);
    }

    fn send_again(&mut self, at: Time, marker: &Marker, target: &Target) {
        let key = marker.key();
        let ending = self.endings.get(&key);
        let wanted = ending.is_some_and(|ending| ending.left.contains(target));
        if wanted && self.is_current(marker) {
            let waiting = self.unsent.entry(target.clone()).or_default();
            waiting.insert(key);
            self.not_before.insert(target.clone(), at);
        }
    }

    /// Whether it is of a transaction that this broker still ends.
    fn is_current(&self, marker: &Marker) -> bool {
        let ending = self.endings.get(&marker.key());
        ending.is_some_and(|ending| {
            let own = &ending.marker;
            (own.coordinator_epoch, own.producer) == (marker.coordinator_epoch, marker.producer)
        })
    }

    /// Takes the transactions out that have ended everywhere, of partitions of `__transaction_state` that `may_write`.
    pub fn take_ended(&mut self, may_write: impl Fn(i32) -> bool) -> BTreeMap<i32, Vec<String>> {
        let mut taken: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        let ended = std::mem::take(&mut self.ended);
        for (partition, id) in ended {
            if taken.contains_key(&partition) || may_write(partition) {
                self.endings.remove(&(partition, id.clone()));
                taken.entry(partition).or_default().push(id);
            } else {
                self.ended.insert((partition, id));
            }
        }
        taken
    }

    /// Whether a transaction has ended everywhere and is not taken out.
    pub fn has_ended(&self) -> bool {
        !self.ended.is_empty()
    }

    /// When a marker that could not be written is tried again.
    pub fn next_wakeup(&self) -> Option<Time> {
        self.not_before.values().min().copied()
    }

    /// What must hold at any moment: what is to be sent belongs to a transaction that ends, and is not known to be written.
    pub fn check(&self) {
        for (target, waiting) in &self.unsent {
            assert!(!waiting.is_empty());
            for key in waiting {
                let ending = self.endings.get(key);
                assert!(ending.is_some_and(|ending| ending.left.contains(target)));
            }
        }
        for (key, ending) in &self.endings {
            assert_eq!(ending.left.is_empty(), self.ended.contains(key), "{key:?}");
        }
        assert!(self.ended.iter().all(|key| self.endings.contains_key(key)));
    }
}

impl Marker {
    fn key(&self) -> Key {
        (self.partition, self.transactional_id.clone())
    }
}
