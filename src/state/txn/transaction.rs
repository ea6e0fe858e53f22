//! One transactional id with its newest transaction, and how each step changes it.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{ProducerEpoch, ProducerId, Time};
use klar_base::plants::{Plant, planted};

use super::{BUMPS_EPOCHS, Refusal};

/// No producer is given a later epoch: the one after it is for fencing.
pub(super) const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);
/// Of a transaction that has not begun.
pub(super) const NEVER: i64 = -1;
/// The timeout of a transaction that somebody else decides about (KIP-939): it has none.
pub(super) const NO_TIMEOUT: i32 = i32::MAX;

/// Partitions by topic; no topic without partitions.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// What a transactional id is doing, with the numbers Kafka writes. `Dead` and `PrepareEpochFence` are never written: here an
/// id is forgotten, and a producer fenced, in one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

/// A producer in one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// One transactional id, with its newest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub state: TransactionState,
    /// Who may use it. While a transaction ends, the epoch is that of its markers.
    pub producer: Producer,
    /// The epoch its producer had before, so that a repeated request is known for one. It is not written down.
    pub last_epoch: ProducerEpoch,
    /// The producer id before the last change.
    pub previous_id: ProducerId,
    /// The id its producer goes on with after this transaction, if the epochs of the present one ran out.
    pub next_id: ProducerId,
    pub timeout_ms: i32,
    /// What the transaction under way writes to.
    pub partitions: Partitions,
    /// When it began, milliseconds since the Unix epoch; -1 if there was none.
    pub began_ms: i64,
    pub updated_ms: i64,
    /// The transaction version its producer speaks.
    pub version: i16,
}

impl TransactionState {
    const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// By Kafka's number.
    pub(super) fn from_number(number: i8) -> Option<TransactionState> {
        let mut all = TransactionState::ALL.into_iter();
        all.find(|state| *state as i8 == number)
    }

    /// Kafka's name for it.
    pub fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether it is decided how the transaction ends, and not every partition knows yet.
    pub fn is_ending(self) -> bool {
        matches!(
            self,
            TransactionState::PrepareCommit | TransactionState::PrepareAbort
        )
    }
}

impl Producer {
    pub(super) fn is_exhausted(self) -> bool {
        self.epoch >= LAST_EPOCH
    }
}

impl Transaction {
    /// A transactional id that nobody used before.
    pub(super) fn fresh(now: Time, id: ProducerId, timeout_ms: i32) -> Transaction {
        Transaction {
            state: TransactionState::Empty,
            producer: Producer {
                id,
                epoch: ProducerEpoch(0),
            },
            last_epoch: ProducerEpoch::NONE,
            previous_id: ProducerId::NONE,
            next_id: ProducerId::NONE,
            timeout_ms,
            partitions: Partitions::new(),
            began_ms: NEVER,
            updated_ms: now.as_ms(),
            version: 0,
        }
    }

    /// Whom its producer is from the end of the transaction on.
    pub fn goes_on_as(&self) -> Producer {
        match self.next_id {
            ProducerId::NONE => self.producer,
            id => Producer {
                id,
                epoch: ProducerEpoch(0),
            },
        }
    }

    /// When its coordinator aborts it, milliseconds since the Unix epoch.
    pub fn deadline_ms(&self) -> Option<i64> {
        let timed = self.state == TransactionState::Ongoing && self.timeout_ms != NO_TIMEOUT;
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
    pub(super) fn has(&self, partitions: &Partitions) -> bool {
        partitions.iter().all(|(topic, indexes)| {
            let own = self.partitions.get(topic);
            own.is_some_and(|own| own.is_superset(indexes))
        })
    }

    /// Whether a new producer id is needed to end it, or to give it to another producer.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer.is_exhausted()
    }

    /// Whether a producer that says who it was may go on with the transactional id. One whose last answer was lost may
    /// still say the id before.
    pub(super) fn knows(&self, said: Producer) -> bool {
        said.id == self.producer.id || (said.id == self.previous_id && said.is_exhausted())
    }

    /// Whether a producer that says this epoch needs a new producer id.
    pub(super) fn needs_new_id(&self, said: Option<Producer>) -> bool {
        self.is_exhausted() && said.is_none_or(|said| said.epoch == self.producer.epoch)
    }

    /// The id given to a producer that begins: to another one, or to the same after an error (KIP-360). `spare` is the new
    /// producer id, if one is needed.
    pub(super) fn begun(
        &self,
        now: Time,
        said: Option<Producer>,
        spare: Option<ProducerId>,
        timeout_ms: i32,
    ) -> Result<Transaction, Refusal> {
        let (id, epoch) = (self.producer.id, self.producer.epoch);
        let (producer, last_epoch) = match (spare, said) {
            (Some(id), said) => {
                let epoch = ProducerEpoch(0);
                let last = said.map_or(ProducerEpoch::NONE, |said| said.epoch);
                (Producer { id, epoch }, last)
            }
            (None, None) => (self.bumped(), ProducerEpoch::NONE),
            (None, Some(said)) if said.id == id && said.epoch == epoch => (self.bumped(), epoch),
            // The answer to the same request was lost.
            (None, Some(said)) if said.epoch == self.last_epoch => (self.producer, self.last_epoch),
            (None, Some(_)) => return Err(Refusal::Fenced),
        };
        Ok(Transaction {
            state: TransactionState::Empty,
            producer,
            last_epoch,
            previous_id: id,
            next_id: ProducerId::NONE,
            timeout_ms,
            partitions: Partitions::new(),
            began_ms: NEVER,
            updated_ms: now.as_ms(),
            version: self.version,
        })
    }

    /// With the epoch after one that a partition has `seen`, which fences the producer that had it; `None` if this id is not
    /// behind, or gets a new producer id next anyway.
    pub(super) fn raised_past(&self, now: Time, seen: ProducerEpoch) -> Option<Transaction> {
        use TransactionState::{CompleteAbort, CompleteCommit, Empty};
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

    fn bumped(&self) -> Producer {
        Producer {
            id: self.producer.id,
            epoch: ProducerEpoch(self.producer.epoch.0.saturating_add(1)),
        }
    }

    /// With more partitions; its first ones begin the transaction.
    pub(super) fn grown(&self, now: Time, partitions: &Partitions, version: i16) -> Transaction {
        let mut grown = self.clone();
        if self.state != TransactionState::Ongoing {
            grown.began_ms = now.as_ms();
        }
        for (topic, indexes) in partitions {
            let own = grown.partitions.entry(topic.clone()).or_default();
            own.extend(indexes);
        }
        grown.state = TransactionState::Ongoing;
        grown.previous_id = self.producer.id;
        grown.updated_ms = now.as_ms();
        grown.version = version;
        grown
    }

    /// Decided to commit or to abort. `next_id` is for a producer whose epochs run out.
    pub(super) fn decided(
        &self,
        now: Time,
        commits: bool,
        version: i16,
        next_id: ProducerId,
    ) -> Transaction {
        let mut decided = self.clone();
        decided.state = if commits {
            TransactionState::PrepareCommit
        } else {
            TransactionState::PrepareAbort
        };
        if version >= BUMPS_EPOCHS && !planted(Plant::KeepsEpochs) {
            (decided.producer, decided.last_epoch) = (self.bumped(), self.producer.epoch);
        }
        if self.state != TransactionState::Ongoing {
            decided.began_ms = now.as_ms();
        }
        decided.previous_id = self.producer.id;
        decided.next_id = next_id;
        decided.updated_ms = now.as_ms();
        decided.version = version;
        decided
    }

    /// Ended in every partition.
    pub(super) fn completed(&self, now: Time) -> Transaction {
        Transaction {
            state: match self.state {
                TransactionState::PrepareCommit => TransactionState::CompleteCommit,
                _ => TransactionState::CompleteAbort,
            },
            producer: self.goes_on_as(),
            previous_id: self.producer.id,
            next_id: ProducerId::NONE,
            partitions: Partitions::new(),
            updated_ms: now.as_ms(),
            ..self.clone()
        }
    }

    /// What must hold at any moment.
    pub(super) fn check(&self) {
        use TransactionState::*;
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
