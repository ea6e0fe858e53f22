//! A Fetch request that waits for records.

use klar_base::ids::{BrokerEpoch, BrokerId};
use klar_protocol::records::GapMarker;

use crate::fetch_sessions::{FetchContext, RequestedPartition};
use crate::partition_key::PartitionKey;
use crate::request::RequestContext;

/// A fetch that waits for records.
#[derive(Debug)]
pub(crate) struct DelayedFetch {
    pub context: RequestContext,
    pub fetch_context: FetchContext,
    pub partitions: Vec<RequestedPartition>,
    pub limits: FetchReadLimits,
    pub replica: Option<FetchingFollower>,
    /// Bytes that count towards `min_bytes`: those that were readable when it began to wait, and what came since.
    pub accumulated_bytes: usize,
    /// Partitions whose appends wake it.
    pub watched: Vec<PartitionKey>,
}

impl DelayedFetch {
    /// Whether the fetch is from a follower, not from a consumer.
    pub fn is_from_follower(&self) -> bool {
        self.replica.is_some()
    }

    /// Whether it waits for the last stable offset, not for the high watermark.
    pub(crate) fn reads_committed(&self) -> bool {
        self.limits.read_committed && self.replica.is_none()
    }

    /// Adds newly readable bytes and returns whether `min_bytes` is reached.
    pub(crate) fn accumulate_bytes(&mut self, bytes: usize) -> bool {
        self.accumulated_bytes = self.accumulated_bytes.saturating_add(bytes);
        self.accumulated_bytes >= self.limits.min_bytes
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchReadLimits {
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub read_committed: bool,
    pub gap_marker: GapMarker,
    /// Whether fetching from followers (KIP-392) concerns this fetch: a consumer may then read a follower's log, and a follower
    /// learns of each new high watermark at once.
    pub is_rack_aware: bool,
}

/// The follower that sent a fetch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchingFollower {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    /// Whether the leader should record the follower's position. False when a delayed fetch is read again.
    pub updates_position: bool,
}
