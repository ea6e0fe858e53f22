//! Where a connection's fetches began and which of them it repeated. Brokers record this for every fetch of an external
//! client, so it does not depend on which requests are traced.

use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex, Time};
use serde::{Deserialize, Serialize};

/// The most partitions in [`ReadHistory::partitions`].
pub const MAX_REPORTED_READS: usize = 64;

/// For how long skipped records are reported, once the consumer has received others.
pub const SKIP_REPORTED_MS: i64 = 600_000;

/// The part of a connection's reading that can explain why a consumer gets nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadHistory {
    /// The partitions with a repeated fetch, and those that began behind their records, recently or without
    /// returning any. Once the connection is closed, those that returned records instead.
    pub partitions: Vec<PartitionRead>,
    pub fresh_starts: Vec<FreshGroupStart>,
    /// Transaction markers and aborted records at the end of what was sent. Most clients never commit past them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub marker_spans: Vec<OffsetSpan>,
    /// From an offset that was out of range to the one that the client fetched next, which may be lower.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resets: Vec<OffsetSpan>,
    /// Each log as it was when the client first asked for its end.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub end_lookups: Vec<OffsetSpan>,
}

impl ReadHistory {
    pub fn is_empty(&self) -> bool {
        *self == ReadHistory::default()
    }
}

/// One connection's fetches of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRead {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    pub first_offset: Offset,
    pub first_fetch: Time,
    pub has_received: bool,
    /// The offset that it last went back to.
    pub repeated: Option<RepeatedFetch>,
}

/// Fetches that went back to the same offset, and returned records each time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepeatedFetch {
    pub offset: Offset,
    /// How often the record was sent, including the time before the consumer first went back.
    pub deliveries: u64,
    pub first: Time,
    pub last: Time,
    /// The longest time between two of them.
    pub longest_pause_us: u64,
}

/// An OffsetFetch response without any committed offset for a topic, after which `auto.offset.reset` applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreshGroupStart {
    pub group: String,
    pub topic: String,
    pub time: Time,
}

/// The offsets of one partition from `from` up to, but not including, `to`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetSpan {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    pub from: Offset,
    pub to: Offset,
    pub time: Time,
}
