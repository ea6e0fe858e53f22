//! The requests of one kind of origin, within a limit of count and bytes.
//!
//! A failed or injected request that is pushed out of the recent ones moves to a smaller queue, so it outlives the
//! successful requests around it. Both queues together are sorted by id.

use std::collections::VecDeque;

use klar_model::TraceId;

use crate::entry::LogEntry;

/// The share of a ring's limits that is set aside for older failures, as a divisor.
const FAILURE_SHARE: usize = 8;

/// How much a queue may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrafficLimits {
    pub requests: usize,
    pub bytes: usize,
}

impl TrafficLimits {
    /// One `divisor`th of the limits, and the rest.
    pub(crate) fn split(self, divisor: usize) -> (TrafficLimits, TrafficLimits) {
        let part = TrafficLimits {
            requests: self.requests / divisor,
            bytes: self.bytes / divisor,
        };
        let rest = TrafficLimits {
            requests: self.requests - part.requests,
            bytes: self.bytes - part.bytes,
        };
        (part, rest)
    }
}

#[derive(Debug, Clone)]
struct EntryQueue {
    entries: VecDeque<LogEntry>,
    bytes: usize,
    limits: TrafficLimits,
}

impl EntryQueue {
    fn new(limits: TrafficLimits) -> EntryQueue {
        EntryQueue {
            entries: VecDeque::new(),
            bytes: 0,
            limits,
        }
    }

    fn push(&mut self, entry: LogEntry) {
        self.bytes += entry.memory_bytes();
        self.entries.push_back(entry);
    }

    fn pop_excess(&mut self) -> Option<LogEntry> {
        if self.entries.len() <= self.limits.requests && self.bytes <= self.limits.bytes {
            return None;
        }
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.memory_bytes();
        Some(entry)
    }

    fn between(
        &self,
        after: TraceId,
        before: TraceId,
    ) -> impl DoubleEndedIterator<Item = &LogEntry> {
        let from = self.entries.partition_point(|entry| entry.row.id <= after);
        let to = self.entries.partition_point(|entry| entry.row.id < before);
        self.entries.range(from..to.max(from))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct RequestRing {
    recent: EntryQueue,
    older_failures: EntryQueue,
    /// The id after the last request that was dropped.
    pub complete_from: TraceId,
    /// The id after the last failed or injected request that was dropped.
    pub failures_complete_from: TraceId,
    pub evicted: u64,
}

impl RequestRing {
    pub fn new(limits: TrafficLimits, first_id: TraceId) -> RequestRing {
        let (older_failures, recent) = limits.split(FAILURE_SHARE);
        RequestRing {
            recent: EntryQueue::new(recent),
            older_failures: EntryQueue::new(older_failures),
            complete_from: first_id,
            failures_complete_from: first_id,
            evicted: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.recent.entries.len() + self.older_failures.entries.len()
    }

    /// Adds the newest request, and calls `on_dropped` for each that has to leave.
    pub fn push(&mut self, entry: LogEntry, mut on_dropped: impl FnMut(&LogEntry)) {
        self.recent.push(entry);
        while let Some(oldest) = self.recent.pop_excess() {
            if oldest.is_notable() {
                self.older_failures.push(oldest);
            } else {
                self.count_dropped(&oldest);
                on_dropped(&oldest);
            }
        }
        while let Some(oldest) = self.older_failures.pop_excess() {
            self.failures_complete_from = TraceId(oldest.row.id.0 + 1);
            self.count_dropped(&oldest);
            on_dropped(&oldest);
        }
    }

    fn count_dropped(&mut self, entry: &LogEntry) {
        self.evicted += 1;
        self.complete_from = self.complete_from.max(TraceId(entry.row.id.0 + 1));
    }

    /// The requests with an id between the two, oldest first.
    pub fn between(
        &self,
        after: TraceId,
        before: TraceId,
    ) -> impl DoubleEndedIterator<Item = &LogEntry> {
        let older = self.older_failures.between(after, before);
        older.chain(self.recent.between(after, before))
    }

    pub fn before(&self, id: TraceId) -> impl DoubleEndedIterator<Item = &LogEntry> {
        self.between(TraceId(0), id)
    }

    pub fn after(&self, id: TraceId) -> impl DoubleEndedIterator<Item = &LogEntry> {
        self.between(id, TraceId(u64::MAX))
    }

    pub fn get(&self, id: TraceId) -> Option<&LogEntry> {
        let first = self.after(TraceId(id.0.checked_sub(1)?)).next();
        first.filter(|entry| entry.row.id == id)
    }

    pub fn recent_mut(&mut self, id: TraceId) -> Option<&mut LogEntry> {
        let entries = &mut self.recent.entries;
        let at = entries.binary_search_by_key(&id, |entry| entry.row.id);
        entries.get_mut(at.ok()?)
    }
}
