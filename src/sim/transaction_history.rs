//! The producers' transactional requests and answers, as far as they constrain what others may read.
//!
//! A transaction cannot have committed unless its producer asked for that. It cannot have ended, either, until somebody
//! asked for its end, another producer began with its id, or its time was over.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, PartitionIndex, Time};

use super::history::Place;

/// One transaction, as its producer knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Told {
    /// Stands for its `transactional.id`.
    pub id: u32,
    pub era: u32,
    /// Before this moment its coordinator does not abort it by itself.
    pub open_until: Time,
    /// Its producer asked for its commit.
    pub commits: bool,
    /// It may have ended.
    pub ended: bool,
    /// Whether it committed, if that was told.
    pub committed: Option<bool>,
    pub values: Vec<u64>,
    /// The first offset acknowledged in each place.
    first: BTreeMap<Place, Offset>,
    /// Values it read as a member of a group and wrote records for.
    pub transformed: Vec<(u32, u64)>,
}

/// Every transaction of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionHistory {
    pub all: Vec<Told>,
    /// The transaction each value was written in.
    of: BTreeMap<u64, usize>,
    /// Values that were written for others: nobody transforms them again.
    made: BTreeSet<u64>,
    /// The producer that was the last to begin with each id.
    newest: BTreeMap<u32, u32>,
    /// Ids and their producers whose InitProducerId is not answered yet. It may arrive after that of a later producer.
    starting: BTreeSet<(u32, u32)>,
    /// Groups that transform everything in the first topic.
    pub groups: BTreeSet<u32>,
    /// The name of that topic. It is the first of the schedule, and another one may be created before it.
    pub source: Option<String>,
    /// `__transaction_state` may have lost records to an election that was allowed to.
    pub unclean: bool,
    /// Topics that had an unclean election. If it lost an abort marker, the producer's next commit marker ends the aborted
    /// records, too; and a reader beyond the new log end starts again.
    pub elected_uncleanly: BTreeSet<String>,
    /// When a partition last had an election that its topic allows to lose records.
    pub cut: BTreeMap<(String, PartitionIndex), Time>,
}

impl TransactionHistory {
    /// A producer begins a transaction; its place in [`TransactionHistory::all`].
    pub fn begin(&mut self, (id, producer): (u32, u32), era: u32, open_until: Time) -> usize {
        // A producer with the same id may end it at any moment, if that one began later or is still starting.
        let mut starting = self.starting.range((id, 0)..=(id, u32::MAX));
        let ended = self.newest.get(&id) != Some(&producer) || starting.next().is_some();
        self.all.push(Told {
            id,
            era,
            open_until,
            commits: false,
            ended,
            committed: None,
            values: Vec::new(),
            first: BTreeMap::new(),
            transformed: Vec::new(),
        });
        self.all.len() - 1
    }

    /// A producer begins with this id, which ends what others left open.
    pub fn fence(&mut self, id: u32, producer: u32) {
        self.newest.insert(id, producer);
        self.starting.insert((id, producer));
        for told in self.all.iter_mut().filter(|told| told.id == id) {
            told.ended = true;
        }
    }

    /// A producer's InitProducerId was answered, whatever the answer.
    pub fn started(&mut self, id: u32, producer: u32) {
        self.starting.remove(&(id, producer));
    }

    /// A value is handed over in a transaction, for another one that a group read.
    pub fn write(&mut self, transaction: usize, value: u64, input: Option<(u32, u64)>) {
        self.of.insert(value, transaction);
        let told = &mut self.all[transaction];
        told.values.push(value);
        if let Some(input) = input {
            told.transformed.push(input);
            self.made.insert(value);
        }
    }

    /// Whether this value was written for another one.
    pub fn is_made(&self, value: u64) -> bool {
        self.made.contains(&value)
    }

    /// A record of a transaction was acknowledged.
    pub fn acked(&mut self, transaction: usize, place: Place, offset: Offset) {
        let first = self.all[transaction].first.entry(place).or_insert(offset);
        *first = offset.min(*first);
    }

    /// The transaction a value was written in.
    pub fn of(&self, value: u64) -> Option<usize> {
        self.of.get(&value).copied()
    }

    /// Whether a value of a topic was written in a transaction that cannot have committed.
    pub fn is_uncommitted(&self, topic: &str, value: u64, era: u32) -> bool {
        if self.elected_uncleanly.contains(topic) {
            return false;
        }
        let told = self.of(value).map(|transaction| &self.all[transaction]);
        // What a power loss took may have been what aborted it.
        told.is_some_and(|told| told.era == era && !told.may_have_committed())
    }

    /// Where the first transaction begins in each place that is certainly open.
    pub fn first_open(&self, now: Time, era: u32) -> BTreeMap<Place, Offset> {
        let mut found = BTreeMap::new();
        let open = |told: &&Told| told.era == era && !told.ended && now < told.open_until;
        for (place, offset) in self.all.iter().filter(open).flat_map(|told| &told.first) {
            let first = found.entry(*place).or_insert(*offset);
            *first = (*offset).min(*first);
        }
        found
    }
}

impl Told {
    /// Whether it was asked for, and nobody said that it was aborted.
    pub fn may_have_committed(&self) -> bool {
        self.commits && self.committed != Some(false)
    }
}
