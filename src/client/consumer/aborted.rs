//! Which batches belong to aborted transactions, by the list in a Fetch answer (KIP-98).

use std::collections::BTreeSet;

use klar_base::ids::{Offset, ProducerId};
use klar_wire::messages::fetch::AbortedTransaction;
use klar_wire::records::BatchHeader;

/// An aborted transaction with records at or after the offset that was fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    producer: ProducerId,
    /// Its first record in the partition.
    first: Offset,
}

/// The list in the order in which the transactions begin.
pub fn in_order(listed: Vec<AbortedTransaction>) -> Vec<Aborted> {
    let mut all: Vec<Aborted> = listed
        .into_iter()
        .map(|one| Aborted {
            producer: ProducerId(one.producer_id),
            first: Offset(one.first_offset),
        })
        .collect();
    all.sort_unstable_by_key(|one| one.first);
    all
}

/// Looks at the batches of one answer in turn.
pub struct Sieve<'a> {
    /// Those that begin later.
    later: &'a [Aborted],
    /// Producers whose aborted transaction has begun and not ended.
    within: BTreeSet<ProducerId>,
}

impl<'a> Sieve<'a> {
    pub fn new(aborted: &'a [Aborted]) -> Sieve<'a> {
        Sieve {
            later: aborted,
            within: BTreeSet::new(),
        }
    }

    /// Whether the next batch was aborted. Its producer's marker ends the transaction.
    pub fn holds_back(&mut self, batch: &BatchHeader) -> bool {
        while let Some((next, rest)) = self.later.split_first()
            && next.first <= batch.last_offset()
        {
            self.within.insert(next.producer);
            self.later = rest;
        }
        if batch.is_control() {
            self.within.remove(&batch.producer_id);
            return false;
        }
        batch.is_transactional() && self.within.contains(&batch.producer_id)
    }
}
