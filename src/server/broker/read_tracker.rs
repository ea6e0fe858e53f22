//! Follows the fetches of one external connection: where they began, and whether they keep going back to one offset.
//!
//! A consumer that retries a record seeks back to it and fetches it again, whatever it had prefetched. One that is slow or
//! paused only stops fetching. The tracker records this and draws no conclusion.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_model::{FreshGroupStart, MAX_REPORTED_READS, PartitionRead, ReadHistory, RepeatedFetch};

use crate::partition_key::PartitionKey;

/// Further partitions of a connection are not followed.
const MAX_TRACKED_READS: usize = 1_024;
const MAX_FRESH_STARTS: usize = 16;
/// A group with a longer id is not followed.
const MAX_GROUP_ID_BYTES: usize = 512;

/// What a fetch returned for one partition, without an error.
pub(crate) struct FetchedPartition {
    pub key: PartitionKey,
    pub fetch_offset: Offset,
    pub log_start: Offset,
    pub has_records: bool,
}

#[derive(Debug)]
struct TrackedRead {
    read: PartitionRead,
    has_skipped_records: bool,
    /// The offset of the last fetch that returned records.
    last_delivered: Option<Offset>,
}

#[derive(Debug, Default)]
pub(crate) struct ReadTracker {
    reads: BTreeMap<PartitionKey, TrackedRead>,
    fresh_starts: Vec<FreshGroupStart>,
}

impl ReadTracker {
    pub fn on_fetch(&mut self, now: Time, topic: &Arc<str>, fetched: &FetchedPartition) {
        if self.reads.len() >= MAX_TRACKED_READS && !self.reads.contains_key(&fetched.key) {
            return;
        }
        let offset = fetched.fetch_offset;
        let tracked = self
            .reads
            .entry(fetched.key)
            .or_insert_with(|| TrackedRead {
                read: PartitionRead {
                    topic: Arc::clone(topic),
                    partition: PartitionIndex(fetched.key.1),
                    first_offset: offset,
                    first_fetch: now,
                    has_received: false,
                    repeated: None,
                },
                has_skipped_records: offset > fetched.log_start,
                last_delivered: None,
            });
        if !fetched.has_records {
            return;
        }
        tracked.read.has_received = true;
        let previous = tracked.last_delivered.replace(offset);
        if previous.is_none_or(|previous| offset > previous) {
            return;
        }
        match &mut tracked.read.repeated {
            Some(repeated) if repeated.offset == offset => {
                let pause_us = now.since_us(repeated.last);
                repeated.longest_pause_us = repeated.longest_pause_us.max(pause_us);
                repeated.deliveries += 1;
                repeated.last = now;
            }
            other => {
                *other = Some(RepeatedFetch {
                    offset,
                    deliveries: 2,
                    first: now,
                    last: now,
                    longest_pause_us: 0,
                });
            }
        }
    }

    /// Records that the client asked for a group's offsets in a topic, and got none.
    pub fn on_no_committed_offsets(&mut self, now: Time, group: &str, topic: &str) {
        let mut known = self.fresh_starts.iter();
        if self.fresh_starts.len() < MAX_FRESH_STARTS
            && group.len() <= MAX_GROUP_ID_BYTES
            && !known.any(|start| start.group == group && start.topic == topic)
        {
            self.fresh_starts.push(FreshGroupStart {
                group: group.to_owned(),
                topic: topic.to_owned(),
                time: now,
            });
        }
    }

    pub fn history_while_open(&self) -> ReadHistory {
        self.history(|tracked| {
            let read = &tracked.read;
            read.repeated.is_some() || tracked.has_skipped_records && !read.has_received
        })
    }

    pub fn history_after_close(&self) -> ReadHistory {
        self.history(|tracked| tracked.read.has_received)
    }

    fn history(&self, is_reported: impl Fn(&TrackedRead) -> bool) -> ReadHistory {
        let reported = self.reads.values().filter(|tracked| is_reported(tracked));
        let reported = reported.take(MAX_REPORTED_READS);
        ReadHistory {
            partitions: reported.map(|tracked| tracked.read.clone()).collect(),
            fresh_starts: self.fresh_starts.clone(),
        }
    }
}
