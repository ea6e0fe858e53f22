//! A Fetch that waits for records.

use crate::fetch_sessions::{Context, Wanted};
use crate::partition_key::PartitionKey;
use crate::request::Asked;
use klar_base::ids::{BrokerEpoch, BrokerId};
use klar_wire::records::GapMarker;

/// A fetch that waits for records.
#[derive(Debug)]
pub(crate) struct FetchWait {
    pub asked: Asked,
    pub context: Context,
    pub wanted: Vec<Wanted>,
    pub limits: Limits,
    pub replica: Option<Replica>,
    /// Bytes that count towards `min_bytes`: those that were readable when it began to wait, and what came since.
    pub more_bytes: usize,
    /// Partitions whose appends wake it.
    pub watched: Vec<PartitionKey>,
}

impl FetchWait {
    /// Whether a follower waits, not a client.
    pub fn is_replicas(&self) -> bool {
        self.replica.is_some()
    }

    /// Whether it waits for the last stable offset, not for the high watermark.
    pub(crate) fn reads_committed(&self) -> bool {
        self.limits.read_committed && self.replica.is_none()
    }

    /// Counts more bytes that can be read; whether they are enough.
    pub(crate) fn has_enough_with(&mut self, bytes: usize) -> bool {
        self.more_bytes = self.more_bytes.saturating_add(bytes);
        self.more_bytes >= self.limits.min_bytes
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub read_committed: bool,
    pub gap_marker: GapMarker,
}

/// The follower that asks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Replica {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    /// It asks now; not so when a fetch that waited is read again.
    pub counts: bool,
}
