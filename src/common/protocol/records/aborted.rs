//! Identifies the batches of aborted transactions, using the list in a Fetch response (KIP-98).

use std::collections::BTreeSet;

use klar_base::ids::{Offset, ProducerId};

use super::BatchHeader;
use crate::messages::fetch::AbortedTransaction;

/// An aborted transaction with records at or after the offset that was fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchedAbortedTxn {
    producer: ProducerId,
    /// Its first record in the partition.
    first: Offset,
}

/// Converts the response's list and sorts it by first offset.
pub fn sort_by_first_offset(listed: Vec<AbortedTransaction>) -> Vec<FetchedAbortedTxn> {
    let mut all: Vec<FetchedAbortedTxn> = listed
        .into_iter()
        .map(|one| FetchedAbortedTxn {
            producer: ProducerId(one.producer_id),
            first: Offset(one.first_offset),
        })
        .collect();
    all.sort_unstable_by_key(|one| one.first);
    all
}

/// Classifies the batches of one response, which must be passed in order.
pub struct AbortedBatchFilter<'a> {
    /// The aborted transactions that begin after the current batch.
    upcoming: &'a [FetchedAbortedTxn],
    /// Producers whose aborted transaction has begun and not ended.
    aborted_producers: BTreeSet<ProducerId>,
}

impl<'a> AbortedBatchFilter<'a> {
    pub fn new(aborted: &'a [FetchedAbortedTxn]) -> AbortedBatchFilter<'a> {
        AbortedBatchFilter {
            upcoming: aborted,
            aborted_producers: BTreeSet::new(),
        }
    }

    /// Whether the next batch was aborted. Its producer's marker ends the transaction.
    pub fn is_aborted(&mut self, batch: &BatchHeader) -> bool {
        while let Some((next, rest)) = self.upcoming.split_first()
            && next.first <= batch.last_offset()
        {
            self.aborted_producers.insert(next.producer);
            self.upcoming = rest;
        }
        if batch.is_control() {
            self.aborted_producers.remove(&batch.producer_id);
            return false;
        }
        batch.is_transactional() && self.aborted_producers.contains(&batch.producer_id)
    }
}
