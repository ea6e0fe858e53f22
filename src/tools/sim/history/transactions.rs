//! The transactional requests and results of producers, as far as they constrain what consumers may read.
//!
//! A transaction cannot have committed unless its producer requested that. It cannot have ended until its end was
//! requested, another producer started with its id, or it timed out.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{LeaderEpoch, Offset, PartitionIndex, Time};

use crate::history::SimPartitionId;

/// One transaction, as its producer knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedTransaction {
    /// Stands for its `transactional.id`.
    pub id: u32,
    pub era: u32,
    pub began: Time,
    /// Before this moment its coordinator does not abort it by itself, unless the wall clock jumps ahead.
    pub open_until: Time,
    pub commit_requested: bool,
    /// Whether it may have ended.
    pub ended: bool,
    /// Whether it committed, if the producer learned that.
    pub committed: Option<bool>,
    pub values: Vec<u64>,
    /// The first acknowledged offset in each partition.
    first: BTreeMap<SimPartitionId, Offset>,
    /// Values it read as a member of a group and wrote records for.
    pub transformed: Vec<(u32, u64)>,
}

/// Every transaction of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionHistory {
    pub all: Vec<RecordedTransaction>,
    /// The transaction each value was written in.
    by_value: BTreeMap<u64, usize>,
    /// The values that transformers wrote, which are not transformed again.
    outputs: BTreeSet<u64>,
    /// The producer that was the last to begin with each id.
    newest: BTreeMap<u32, u32>,
    /// Ids and their producers whose InitProducerId has no response yet. It may arrive after that of a later producer.
    starting: BTreeSet<(u32, u32)>,
    /// Groups that transform everything in the first topic.
    pub groups: BTreeSet<u32>,
    /// The name of that topic. It is the first of the schedule, and another one may be created before it.
    pub source: Option<String>,
    /// Whether `__transaction_state` may have lost records in a permitted unclean election.
    pub unclean: bool,
    /// Topics that had an unclean election. If it lost an abort marker, the producer's next commit marker also commits
    /// the aborted records, and a consumer beyond the new log end starts again.
    pub elected_uncleanly: BTreeSet<String>,
    /// The leader epoch of each partition's last permitted unclean election.
    pub last_unclean_election: BTreeMap<(String, PartitionIndex), LeaderEpoch>,
}

impl TransactionHistory {
    /// Records the start of a transaction and returns its index in [`TransactionHistory::all`].
    pub fn begin(
        &mut self,
        (id, producer): (u32, u32),
        era: u32,
        began: Time,
        timeout_ms: i64,
    ) -> usize {
        // A producer with the same id may end it at any moment, if that one began later or is still starting.
        let mut starting = self.starting.range((id, 0)..=(id, u32::MAX));
        let ended = self.newest.get(&id) != Some(&producer) || starting.next().is_some();
        self.all.push(RecordedTransaction {
            id,
            era,
            began,
            open_until: began.plus_ms(timeout_ms),
            commit_requested: false,
            ended,
            committed: None,
            values: Vec::new(),
            first: BTreeMap::new(),
            transformed: Vec::new(),
        });
        self.all.len() - 1
    }

    /// Records that a producer starts with this id, which ends the transactions that others left open.
    pub fn fence(&mut self, id: u32, producer: u32) {
        self.newest.insert(id, producer);
        self.starting.insert((id, producer));
        for entry in self.all.iter_mut().filter(|entry| entry.id == id) {
            entry.ended = true;
        }
    }

    /// A producer's InitProducerId got a response, successful or not.
    pub fn started(&mut self, id: u32, producer: u32) {
        self.starting.remove(&(id, producer));
    }

    /// Records a value sent in a transaction. `input` is the group and the value that it was transformed from.
    pub fn write(&mut self, transaction: usize, value: u64, input: Option<(u32, u64)>) {
        self.by_value.insert(value, transaction);
        let entry = &mut self.all[transaction];
        entry.values.push(value);
        if let Some(input) = input {
            entry.transformed.push(input);
            self.outputs.insert(value);
        }
    }

    /// Whether this value is the output of a transformation.
    pub fn is_output(&self, value: u64) -> bool {
        self.outputs.contains(&value)
    }

    /// A record of a transaction was acknowledged.
    pub fn acked(&mut self, transaction: usize, partition: SimPartitionId, offset: Offset) {
        let first = self.all[transaction]
            .first
            .entry(partition)
            .or_insert(offset);
        *first = offset.min(*first);
    }

    /// The transaction a value was written in.
    pub fn transaction_of(&self, value: u64) -> Option<usize> {
        self.by_value.get(&value).copied()
    }

    /// Whether a value of a topic was written in a transaction that cannot have committed.
    pub fn is_uncommitted(&self, topic: &str, value: u64, era: u32) -> bool {
        if self.elected_uncleanly.contains(topic) {
            return false;
        }
        let entry = self
            .transaction_of(value)
            .map(|transaction| &self.all[transaction]);
        // A power loss may have destroyed the abort, so only the current era counts.
        entry.is_some_and(|entry| entry.era == era && !entry.may_have_committed())
    }

    /// For each partition, the first offsets of the transactions that are certainly open.
    ///
    /// A new coordinator counts the timeout by the wall clock, as Apache Kafka does. `jumped_ahead_ms` returns how far that
    /// clock has jumped ahead since a given time. That counts even if the coordinator has not changed, which producers
    /// cannot know.
    pub fn first_open(
        &self,
        now: Time,
        era: u32,
        jumped_ahead_ms: impl Fn(Time) -> i64,
    ) -> BTreeMap<SimPartitionId, BTreeSet<Offset>> {
        let mut found = BTreeMap::<_, BTreeSet<_>>::new();
        let open = |entry: &&RecordedTransaction| {
            entry.era == era
                && !entry.ended
                && now.plus_ms(jumped_ahead_ms(entry.began)) < entry.open_until
        };
        for (partition, offset) in self.all.iter().filter(open).flat_map(|entry| &entry.first) {
            found.entry(*partition).or_default().insert(*offset);
        }
        found
    }
}

impl RecordedTransaction {
    /// Whether its commit was requested and it is not known to have aborted.
    pub fn may_have_committed(&self) -> bool {
        self.commit_requested && self.committed != Some(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_not_certainly_open_while_an_earlier_producer_is_still_starting() {
        for has_earlier_started in [false, true] {
            let mut history = TransactionHistory::default();
            history.fence(0, 1);
            history.fence(0, 2);
            history.started(0, 2);
            if has_earlier_started {
                history.started(0, 1);
            }

            let transaction = history.begin((0, 2), 0, Time(0), 1_000);
            history.acked(transaction, SimPartitionId(0), Offset(5));
            let open = history.first_open(Time(0), 0, |_| 0);
            assert_eq!(open.contains_key(&SimPartitionId(0)), has_earlier_started);
        }
    }
}
