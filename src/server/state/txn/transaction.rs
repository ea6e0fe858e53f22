//! One transactional id with its newest transaction, and how each step changes it.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{ProducerEpoch, ProducerId, Time};
use klar_base::plants::{PlantedBug, is_planted};

use super::{EPOCH_BUMP_VERSION, TxnError};

/// No producer is given a later epoch: the one after it is for fencing.
pub(super) const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);
/// The start time of a transaction that has not begun.
pub(super) const NEVER: i64 = -1;
/// The timeout of a two-phase transaction (KIP-939), which has none.
pub(super) const NO_TIMEOUT: i32 = i32::MAX;

/// Partitions by topic; no topic without partitions.
pub type TxnPartitions = BTreeMap<String, BTreeSet<i32>>;

/// What a transactional id is doing, with the numbers Kafka writes. `Dead` and `PrepareEpochFence` are never written:
/// here an id is forgotten, and a producer fenced, in one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TxnState {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

/// A producer in one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// One transactional id, with its newest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionMetadata {
    pub state: TxnState,
    /// The current producer. While a transaction ends, the epoch is that of its markers.
    pub producer: TxnProducer,
    /// The producer's previous epoch, to recognize a retried request. It is not stored.
    pub last_epoch: ProducerEpoch,
    /// The producer id before the last change.
    pub previous_id: ProducerId,
    /// The producer id after this transaction, if the epochs of the current one are exhausted.
    pub next_id: ProducerId,
    pub timeout_ms: i32,
    /// What the transaction under way writes to.
    pub partitions: TxnPartitions,
    /// When it began, in milliseconds of cluster time; -1 if there was none.
    pub began_ms: i64,
    pub updated_ms: i64,
    /// Its producer's transaction version.
    pub version: i16,
}

impl TxnState {
    const ALL: [TxnState; 6] = [
        TxnState::Empty,
        TxnState::Ongoing,
        TxnState::PrepareCommit,
        TxnState::PrepareAbort,
        TxnState::CompleteCommit,
        TxnState::CompleteAbort,
    ];

    /// Returns the state that has this number in Kafka.
    pub(super) fn from_number(number: i8) -> Option<TxnState> {
        let mut all = TxnState::ALL.into_iter();
        all.find(|state| *state as i8 == number)
    }

    /// Kafka's name for it.
    pub fn name(self) -> &'static str {
        match self {
            TxnState::Empty => "Empty",
            TxnState::Ongoing => "Ongoing",
            TxnState::PrepareCommit => "PrepareCommit",
            TxnState::PrepareAbort => "PrepareAbort",
            TxnState::CompleteCommit => "CompleteCommit",
            TxnState::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether it is decided how the transaction ends, and not every partition knows yet.
    pub fn is_ending(self) -> bool {
        matches!(self, TxnState::PrepareCommit | TxnState::PrepareAbort)
    }
}

impl TxnProducer {
    pub(super) fn is_exhausted(self) -> bool {
        self.epoch >= LAST_EPOCH
    }
}

impl TransactionMetadata {
    /// A transactional id that nobody used before.
    pub(super) fn new(now: Time, id: ProducerId, timeout_ms: i32) -> TransactionMetadata {
        TransactionMetadata {
            state: TxnState::Empty,
            producer: TxnProducer {
                id,
                epoch: ProducerEpoch(0),
            },
            last_epoch: ProducerEpoch::NONE,
            previous_id: ProducerId::NONE,
            next_id: ProducerId::NONE,
            timeout_ms,
            partitions: TxnPartitions::new(),
            began_ms: NEVER,
            updated_ms: now.as_ms(),
            version: 0,
        }
    }

    /// The producer's id and epoch after the transaction ends.
    pub fn next_producer(&self) -> TxnProducer {
        match self.next_id {
            ProducerId::NONE => self.producer,
            id => TxnProducer {
                id,
                epoch: ProducerEpoch(0),
            },
        }
    }

    /// When its coordinator aborts it, in milliseconds of cluster time.
    pub fn deadline_ms(&self) -> Option<i64> {
        let timed = self.state == TxnState::Ongoing && self.timeout_ms != NO_TIMEOUT;
        timed.then(|| self.began_ms.saturating_add(self.timeout_ms.into()))
    }

    /// How many partitions it writes to.
    pub fn partition_count(&self) -> usize {
        self.partitions.values().map(BTreeSet::len).sum()
    }

    /// Whether it writes to a partition.
    pub fn writes_to(&self, topic: &str, index: i32) -> bool {
        let indexes = self.partitions.get(topic);
        indexes.is_some_and(|indexes| indexes.contains(&index))
    }

    /// Whether it has all of these partitions.
    pub(super) fn contains_all(&self, partitions: &TxnPartitions) -> bool {
        partitions.iter().all(|(topic, indexes)| {
            let own = self.partitions.get(topic);
            own.is_some_and(|own| own.is_superset(indexes))
        })
    }

    /// Whether a new producer id is needed to end it, or to give it to another producer.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer.is_exhausted()
    }

    /// Whether the producer id in an InitProducerId request belongs to this transactional id. A retry may still have
    /// the previous id.
    pub(super) fn is_valid_producer(&self, requested: TxnProducer) -> bool {
        requested.id == self.producer.id
            || (requested.id == self.previous_id && requested.is_exhausted())
    }

    /// Whether InitProducerId with this previous producer needs a new producer id.
    pub(super) fn needs_new_id(&self, requested: Option<TxnProducer>) -> bool {
        self.is_exhausted()
            && requested.is_none_or(|requested| requested.epoch == self.producer.epoch)
    }

    /// The state after InitProducerId, for a new producer or one that recovers from an error (KIP-360). `spare` is the
    /// new producer id, if one is needed.
    pub(super) fn prepare_init(
        &self,
        now: Time,
        requested: Option<TxnProducer>,
        spare: Option<ProducerId>,
        timeout_ms: i32,
    ) -> Result<TransactionMetadata, TxnError> {
        let (id, epoch) = (self.producer.id, self.producer.epoch);
        let (producer, last_epoch) = match (spare, requested) {
            (Some(id), requested) => {
                let epoch = ProducerEpoch(0);
                let last = requested.map_or(ProducerEpoch::NONE, |requested| requested.epoch);
                (TxnProducer { id, epoch }, last)
            }
            (None, None) => (self.bumped(), ProducerEpoch::NONE),
            (None, Some(requested)) if requested.id == id && requested.epoch == epoch => {
                (self.bumped(), epoch)
            }
            // A retry, whose first response was lost.
            (None, Some(requested)) if requested.epoch == self.last_epoch => {
                (self.producer, self.last_epoch)
            }
            (None, Some(_)) => return Err(TxnError::Fenced),
        };
        Ok(TransactionMetadata {
            state: TxnState::Empty,
            producer,
            last_epoch,
            previous_id: id,
            next_id: ProducerId::NONE,
            timeout_ms,
            partitions: TxnPartitions::new(),
            began_ms: NEVER,
            updated_ms: now.as_ms(),
            version: self.version,
        })
    }

    /// With the epoch after one that a partition has `seen`, which fences the producer that had it; `None` if this id
    /// is not behind, or gets a new producer id next anyway.
    pub(super) fn raised_past(
        &self,
        now: Time,
        seen: ProducerEpoch,
    ) -> Option<TransactionMetadata> {
        use TxnState::{CompleteAbort, CompleteCommit, Empty};
        if seen <= self.producer.epoch || self.is_exhausted() {
            return None;
        }
        let mut raised = self.clone();
        raised.producer.epoch = ProducerEpoch(seen.0.saturating_add(1)).min(LAST_EPOCH);
        raised.last_epoch = ProducerEpoch::NONE;
        raised.updated_ms = now.as_ms();
        // Otherwise the fenced producer's EndTxn would look like a retry of the older transaction's, and succeed.
        if matches!(self.state, CompleteCommit | CompleteAbort) {
            (raised.state, raised.began_ms) = (Empty, NEVER);
        }
        Some(raised)
    }

    fn bumped(&self) -> TxnProducer {
        TxnProducer {
            id: self.producer.id,
            epoch: ProducerEpoch(self.producer.epoch.0.saturating_add(1)),
        }
    }

    /// The state with more partitions; the first ones begin the transaction.
    pub(super) fn prepare_add_partitions(
        &self,
        now: Time,
        partitions: &TxnPartitions,
        version: i16,
    ) -> TransactionMetadata {
        let mut grown = self.clone();
        if self.state != TxnState::Ongoing {
            grown.began_ms = now.as_ms();
        }
        for (topic, indexes) in partitions {
            let own = grown.partitions.entry(topic.clone()).or_default();
            own.extend(indexes);
        }
        grown.state = TxnState::Ongoing;
        grown.previous_id = self.producer.id;
        grown.updated_ms = now.as_ms();
        grown.version = version;
        grown
    }

    /// The PrepareCommit or PrepareAbort state. `next_id` is for a producer whose epochs are exhausted.
    pub(super) fn prepare_commit_or_abort(
        &self,
        now: Time,
        commits: bool,
        version: i16,
        next_id: ProducerId,
    ) -> TransactionMetadata {
        let mut decided = self.clone();
        decided.state = if commits {
            TxnState::PrepareCommit
        } else {
            TxnState::PrepareAbort
        };
        if version >= EPOCH_BUMP_VERSION && !is_planted(PlantedBug::KeepsEpochs) {
            (decided.producer, decided.last_epoch) = (self.bumped(), self.producer.epoch);
        }
        if self.state != TxnState::Ongoing {
            decided.began_ms = now.as_ms();
        }
        decided.previous_id = self.producer.id;
        decided.next_id = next_id;
        decided.updated_ms = now.as_ms();
        decided.version = version;
        decided
    }

    /// The state after all markers are written.
    pub(super) fn prepare_complete(&self, now: Time) -> TransactionMetadata {
        TransactionMetadata {
            state: match self.state {
                TxnState::PrepareCommit => TxnState::CompleteCommit,
                _ => TxnState::CompleteAbort,
            },
            producer: self.next_producer(),
            previous_id: self.producer.id,
            next_id: ProducerId::NONE,
            partitions: TxnPartitions::new(),
            updated_ms: now.as_ms(),
            ..self.clone()
        }
    }

    /// Panics if the state is inconsistent.
    pub(super) fn check_invariants(&self) {
        use TxnState::*;
        assert!(self.producer.id >= ProducerId(0) && self.producer.epoch >= ProducerEpoch(0));
        assert!(self.partitions.values().all(|indexes| !indexes.is_empty()));
        match self.state {
            Empty | CompleteCommit | CompleteAbort => {
                assert!(self.partitions.is_empty(), "{self:?}");
                assert_eq!(self.next_id, ProducerId::NONE);
            }
            Ongoing | PrepareCommit | PrepareAbort => assert!(self.began_ms != NEVER, "{self:?}"),
        }
    }
}
