//! Records where clients fetch after a group's reset, as evidence that the application has moved. It draws no conclusion.
//!
//! A fetch counts when it arrives, because one that was parked before the reset proves nothing.

use std::collections::BTreeMap;

use klar_base::ids::{ConnectionId, Offset, Time};
use klar_state::group::ResetOffset;
use klar_state::metadata::MetadataImage;

use crate::connections::{ConnectionRecord, ConnectionTable};
use crate::partition_key::PartitionKey;

/// A watch ends when it has not been read for this long.
const WATCH_TIMEOUT_MS: i64 = 60_000;
/// A further watch replaces the one with the lowest id.
const MAX_WATCHES: usize = 64;
/// Further fetches and offset fetches of one watch are not recorded.
const MAX_ENTRIES: usize = 20_000;

/// What one broker has seen since a watch began.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchEvidence {
    pub offset_fetches: Vec<WatchedOffsetFetch>,
    pub fetches: Vec<WatchedFetch>,
}

/// A client's first OffsetFetch for the group after its reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchedOffsetFetch {
    pub client_id: String,
    pub client_host: String,
    pub first: Time,
}

/// One connection's fetches of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchedFetch {
    pub topic: String,
    pub partition: i32,
    pub connection: ConnectionId,
    pub client_id: String,
    pub client_host: String,
    /// The latest fetch at exactly the target.
    pub at_target: Option<Time>,
    /// The latest fetch at a lower offset.
    pub below_target: Option<Time>,
    pub last_offset: Offset,
    pub last_fetch: Time,
}

#[derive(Debug, Default)]
struct FetchWatch {
    group: String,
    deadline: Time,
    targets: BTreeMap<PartitionKey, ResetOffset>,
    offset_fetches: Vec<WatchedOffsetFetch>,
    fetches: BTreeMap<(PartitionKey, ConnectionId), WatchedFetch>,
}

#[derive(Debug, Default)]
pub(crate) struct FetchWatches(BTreeMap<u64, FetchWatch>);

impl FetchWatches {
    /// Begins the watch unless it exists, and returns what it has seen.
    pub fn poll_watch(
        &mut self,
        now: Time,
        image: &MetadataImage,
        connections: &mut ConnectionTable,
        (id, group): (u64, &str),
        targets: &[ResetOffset],
    ) -> FetchEvidence {
        if self.0.len() >= MAX_WATCHES && !self.0.contains_key(&id) {
            self.0.pop_first();
        }

        let watch = self.0.entry(id).or_default();
        group.clone_into(&mut watch.group);
        watch.deadline = now.plus_ms(WATCH_TIMEOUT_MS);
        // A broker that has just started may not know the topics at the first call.
        for target in targets {
            let topic = image.topic_by_name(&target.topic);
            if let Some(key) = topic.map(|topic| (topic.id, target.partition))
                && watch.targets.insert(key, target.clone()).is_none()
            {
                connections.forget_repeated_fetches(key);
            }
        }

        FetchEvidence {
            offset_fetches: watch.offset_fetches.clone(),
            fetches: watch.fetches.values().cloned().collect(),
        }
    }

    pub fn has_watches(&self) -> bool {
        !self.0.is_empty()
    }

    pub fn expire_watches(&mut self, now: Time) {
        self.0.retain(|_, watch| now < watch.deadline);
    }

    pub fn on_group_reset(&mut self, group: &str) {
        for watch in self.0.values_mut().filter(|watch| watch.group == group) {
            watch.offset_fetches.clear();
        }
    }

    pub fn on_offset_fetch(&mut self, now: Time, client: &ConnectionRecord, group: &str) {
        for watch in self.0.values_mut().filter(|watch| watch.group == group) {
            let (client_id, client_host) = (client.client_id().to_owned(), client.client_host());
            let mut known = watch.offset_fetches.iter();
            if known.len() < MAX_ENTRIES
                && !known.any(|seen| seen.client_id == client_id && seen.client_host == client_host)
            {
                watch.offset_fetches.push(WatchedOffsetFetch {
                    client_id,
                    client_host,
                    first: now,
                });
            }
        }
    }

    pub fn on_fetch_arrived(
        &mut self,
        now: Time,
        (connection, client): (ConnectionId, &ConnectionRecord),
        key: PartitionKey,
        offset: Offset,
    ) {
        for FetchWatch {
            targets, fetches, ..
        } in self.0.values_mut()
        {
            let has_room = fetches.len() < MAX_ENTRIES || fetches.contains_key(&(key, connection));
            let Some(target) = targets.get(&key).filter(|_| has_room) else {
                continue;
            };

            let entry = fetches.entry((key, connection));
            let fetch = entry.or_insert_with(|| WatchedFetch {
                topic: target.topic.clone(),
                partition: target.partition,
                connection,
                client_id: client.client_id().to_owned(),
                client_host: client.client_host(),
                at_target: None,
                below_target: None,
                last_offset: offset,
                last_fetch: now,
            });
            (fetch.last_offset, fetch.last_fetch) = (offset, now);
            if Some(offset) == target.offset {
                fetch.at_target = Some(now);
            } else if Some(offset) < target.offset {
                fetch.below_target = Some(now);
            }
        }
    }
}
