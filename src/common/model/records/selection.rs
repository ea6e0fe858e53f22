//! Searches that select records by key or position, and the whole records that they return.

use std::sync::Arc;

use klar_base::ids::Offset;
use serde::{Deserialize, Serialize};

use crate::{BrowseRow, BrowseSnapshot, ClusterSnapshot, RecordAddress};

/// The most versions of a key that are listed before a record, and the most after it.
pub const MAX_KEY_VERSIONS: usize = 50;
/// A larger version is listed without its [`WholeRecord`].
pub const MAX_VERSION_BYTES: usize = 128 * 1024;
/// The most records of a [`RecordSelection::Listed`].
pub const MAX_LISTED_RECORDS: usize = crate::MAX_BROWSE_ROWS;
/// The most bytes of their keys, values and headers together.
pub const MAX_LISTED_BYTES: usize = 16 * 1024 * 1024;
/// Decoded JSON may be this many times as large as the limit for the stored bytes.
pub const MAX_JSON_GROWTH: usize = 3;
/// The most keys that [`RecordSelection::LatestPerKey`] tracks, including deleted ones.
pub const MAX_LATEST_KEYS: usize = 1_000_000;
/// The most bytes of those keys together.
pub const MAX_LATEST_KEY_BYTES: usize = 64 * 1024 * 1024;

/// The two limits above, for a message.
pub fn latest_keys_limit_text() -> String {
    let keys = crate::amounts::pluralize(MAX_LATEST_KEYS as u64, "key");
    format!("{keys} or {} MiB of keys", MAX_LATEST_KEY_BYTES >> 20)
}

/// What a search is for. Each slot has one search, and they run side by side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SearchSlot {
    /// The search of `ClusterSnapshot::browse`.
    #[default]
    Table,
    Versions,
    Shown,
    Compared,
    Copied,
    /// The newest records below Overview's diagram.
    Newest,
}

/// The records that a search considers, before its filter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordSelection {
    #[default]
    All,
    /// The records that compaction would keep. Rows are newest first, wherever the query starts.
    LatestPerKey,
    /// The committed records with exactly this key in the partition of `around`, highest offset first. Earlier
    /// versions are found first, and there is never a version missing between two rows.
    Versions { around: RecordAddress, key: Vec<u8> },
    /// These records, whole and in this order. One that does not exist has no row.
    Listed(Arc<[RecordAddress]>),
}

impl RecordSelection {
    pub fn is_all(&self) -> bool {
        *self == RecordSelection::All
    }
}

/// A record with nothing cut off. A part is `None` if it is null.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WholeRecord {
    pub key: Option<WholePart>,
    pub value: Option<WholePart>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct WholePart {
    pub bytes: Arc<[u8]>,
    /// Compact JSON, if the format is one such as Avro. Plain JSON, text and undecodable bytes have none.
    pub json: Option<Arc<str>>,
}

impl WholePart {
    /// The decoded JSON, or else the bytes if they are UTF-8.
    pub fn text(&self) -> Option<&str> {
        let json = self.json.as_deref();
        json.or_else(|| str::from_utf8(&self.bytes).ok())
    }
}

impl ClusterSnapshot {
    /// The search in a slot other than the table's, if it has this selection.
    pub fn side_search(
        &self,
        slot: SearchSlot,
        selection: &RecordSelection,
    ) -> Option<&Arc<BrowseSnapshot>> {
        let search = self.side_searches.get(&slot);
        search.filter(|search| search.selection == *selection)
    }
}

impl BrowseSnapshot {
    /// Among the versions of a key, the one just before a row or before the record that they are around.
    pub fn version_before(&self, offset: Offset) -> Option<&Arc<BrowseRow>> {
        self.rows.iter().find(|row| row.offset < offset)
    }
}
