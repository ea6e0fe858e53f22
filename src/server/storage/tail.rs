//! The tail cache: the newest batches of a log, kept in memory as they were written.
//!
//! Followers and consumers that keep up are served from here without touching the file. It is bounded per log and
//! across all logs that share a [`TailBudget`]; what does not fit is read from the file.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use klar_base::ids::Offset;

/// The largest batch that stays cached. Larger ones are just as cheap to read through a memory map, and their buffers
/// are better reused while warm: caching them cost a producer a fifth of its CPU.
const MAX_CACHED_BATCH_BYTES: usize = 64 * 1024;
const DEFAULT_BUDGET_BYTES: usize = 64 * 1024 * 1024;

/// A byte limit that several tail caches share.
#[derive(Debug, Clone)]
pub struct TailBudget {
    used: Arc<AtomicUsize>,
    limit: usize,
}

impl Default for TailBudget {
    fn default() -> Self {
        TailBudget::new(DEFAULT_BUDGET_BYTES)
    }
}

impl TailBudget {
    pub fn new(limit_bytes: usize) -> TailBudget {
        TailBudget {
            used: Arc::default(),
            limit: limit_bytes,
        }
    }

    /// Bytes held by all tails now.
    pub fn used_bytes(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    fn try_reserve(&self, bytes: usize) -> bool {
        let fits = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= self.limit);
        let relaxed = Ordering::Relaxed;
        self.used.try_update(relaxed, relaxed, fits).is_ok()
    }

    fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The newest batches of one log, contiguous and up to its end, or nothing.
#[derive(Debug)]
pub struct TailCache {
    batches: VecDeque<(Offset, Bytes)>,
    bytes: usize,
    large_batches: usize,
    budget: TailBudget,
}

impl TailCache {
    pub fn new(budget: TailBudget) -> TailCache {
        TailCache {
            batches: VecDeque::new(),
            bytes: 0,
            large_batches: 0,
            budget,
        }
    }

    /// Adds the batch that was just appended; `limit` is this log's cache size. A large batch is cached only if
    /// followers are about to fetch it, until [`TailCache::evict_large`]. Only the
    /// batch's length is counted: the caller ensures that it is at least half of its allocation.
    pub fn push(&mut self, base: Offset, batch: Bytes, limit: usize, has_followers: bool) {
        let bytes = batch.len();
        let large = bytes > MAX_CACHED_BATCH_BYTES;
        if bytes > limit || large && !has_followers {
            // The cache must stay contiguous.
            return self.clear();
        }
        while !self.batches.is_empty() && self.bytes + bytes > limit {
            self.evict_oldest();
        }
        while !self.budget.try_reserve(bytes) {
            if !self.evict_oldest() {
                return;
            }
        }
        self.bytes += bytes;
        self.large_batches += usize::from(large);
        self.batches.push_back((base, batch));
    }

    /// Evicts the large batches that end at or below `replicated`, and the small ones before them.
    pub fn evict_large(&mut self, replicated: Offset, log_end: Offset) {
        while self.large_batches > 0
            && self.batches.get(1).map_or(log_end, |(base, _)| *base) <= replicated
        {
            self.evict_oldest();
        }
    }

    /// Batches from the one that holds `from` on: first offset and bytes. `None` if it is not here.
    pub fn batches_from(&self, from: Offset) -> Option<impl Iterator<Item = &(Offset, Bytes)>> {
        let after = self.batches.partition_point(|(base, _)| *base <= from);
        let first = after.checked_sub(1)?;
        Some(self.batches.range(first..))
    }

    /// The first cached offset.
    pub fn first_offset(&self) -> Option<Offset> {
        self.batches.front().map(|(base, _)| *base)
    }

    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Empties the cache, after a truncation or when the log is idle.
    pub fn clear(&mut self) {
        self.budget.release(self.bytes);
        (self.bytes, self.large_batches) = (0, 0);
        self.batches = VecDeque::new();
    }

    fn evict_oldest(&mut self) -> bool {
        let Some((_, batch)) = self.batches.pop_front() else {
            return false;
        };
        self.bytes -= batch.len();
        self.large_batches -= usize::from(batch.len() > MAX_CACHED_BATCH_BYTES);
        self.budget.release(batch.len());
        true
    }
}

impl Drop for TailCache {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(len: usize) -> Bytes {
        Bytes::from(vec![0; len])
    }

    #[test]
    fn the_oldest_go_first_and_the_budget_is_given_back() {
        let budget = TailBudget::new(100);
        let mut tail = TailCache::new(budget.clone());
        for n in 0..5 {
            tail.push(Offset(n * 10), batch(30), 90, false);
        }
        assert_eq!(budget.used_bytes(), 90);
        assert!(tail.batches_from(Offset(19)).is_none());
        assert_eq!(tail.batches_from(Offset(29)).map(Iterator::count), Some(3));
        let mut other = TailCache::new(budget.clone());
        other.push(Offset(0), batch(30), 90, false);
        assert_eq!(other.bytes(), 0);
        drop(tail);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn large_batches_are_held_only_until_the_followers_have_them() {
        const LARGE: usize = MAX_CACHED_BATCH_BYTES + 1;
        let budget = TailBudget::new(4 * LARGE);
        let mut tail = TailCache::new(budget.clone());
        tail.push(Offset(0), batch(30), 3 * LARGE, false);
        tail.push(Offset(1), batch(LARGE), 3 * LARGE, false);
        assert_eq!(tail.bytes(), 0);
        for (base, bytes) in [(2, 30), (3, LARGE), (5, LARGE), (7, 30)] {
            tail.push(Offset(base), batch(bytes), 3 * LARGE, true);
        }
        for (replicated, first) in [(2, 2), (4, 3), (5, 5), (6, 5), (8, 7)] {
            tail.evict_large(Offset(replicated), Offset(8));
            assert_eq!(tail.first_offset(), Some(Offset(first)));
        }
        assert_eq!(budget.used_bytes(), 30);
        tail.push(Offset(8), batch(LARGE), 3 * LARGE, true);
        tail.evict_large(Offset(9), Offset(9));
        assert_eq!(budget.used_bytes(), 0);
    }
}
