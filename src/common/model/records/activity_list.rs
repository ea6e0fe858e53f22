//! The records of all topics in the order of their arrival, as the Activity view and `klar ctl activity` request them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex};
use serde::{Deserialize, Serialize};

use crate::{BrowseRow, ClusterSnapshot, Command, RunId, SCHEMAS_TOPIC, TopicSnapshot};

/// A list keeps its newest entries.
pub const MAX_ACTIVITY_ENTRIES: usize = 5_000;
/// The entries that have their record, on each side of the one in view.
pub const LOADED_ACTIVITY_ENTRIES: usize = 100;
/// The viewer that a window is in its own snapshots. To the cluster, attached windows count from 1.
pub const OWN_WINDOW: u64 = 0;

/// Which records a list has. Another query begins a new list.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ActivityQuery {
    /// All times here are on the wall clock.
    pub since_us: Option<i64>,
    /// Also reads the records whose arrival klar does not know, however many they are.
    pub reads_earlier: bool,
    pub application: Option<String>,
    pub run: Option<RunId>,
    pub topic: Option<String>,
    pub filter: String,
    pub expands_bursts: bool,
    /// Unless it is empty, only these offsets of the topic.
    pub offsets: Vec<(PartitionIndex, Range<Offset>)>,
}

/// The request of [`Command::Activity`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ActivityRequest {
    /// `None` closes the list.
    pub query: Option<ActivityQuery>,
    /// Later records wait until this is `None` again.
    pub until_us: Option<i64>,
    /// The entry in view; `None` follows the end.
    pub around: Option<ActivityPosition>,
    /// The cluster sets it, because each viewer has its own list.
    #[serde(skip)]
    pub viewer: u64,
    /// The entries are taken out from the oldest on, with their whole records.
    #[serde(skip)]
    pub is_printed: bool,
}

impl ActivityRequest {
    pub fn into_command(self) -> Command {
        Command::Activity(Box::new(self))
    }
}

/// Identifies an entry, and orders the list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct ActivityPosition {
    pub time_us: i64,
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ActivityProducer {
    pub run: Option<RunId>,
    /// Its name when the record was listed. A run may get a better one, and may be forgotten.
    pub name: Arc<str>,
    /// The name is that of a connector, and the run is the worker of Kafka Connect in which it runs.
    #[serde(default)]
    pub is_connector: bool,
}

/// One record, or a burst that begins with it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ActivityEntry {
    pub position: ActivityPosition,
    /// If false, the position has the record's timestamp.
    pub is_arrival_known: bool,
    pub producer: Option<ActivityProducer>,
    /// How many of its records were aborted; `None` if some may have been.
    pub aborted: Option<u64>,
    /// Whether one of its records is known to belong to a transaction that has not ended.
    #[serde(default)]
    pub has_open_transaction: bool,
    pub content: ActivityContent,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActivityContent {
    /// The record is out of view, or its partition is unavailable.
    #[default]
    NotLoaded,
    Record(Arc<BrowseRow>),
    /// The log no longer has the record, or it is damaged.
    Missing,
    Burst(RecordBurst),
}

/// Many records that one producer has written to one topic in quick succession.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RecordBurst {
    pub records: u64,
    pub last_us: i64,
    /// From the first to the last record in each partition. Other records may lie between them.
    pub offsets: BTreeMap<PartitionIndex, Range<Offset>>,
    /// Some records of its topic were not read, so it may have had more.
    pub is_partial: bool,
}

impl ActivityEntry {
    pub fn burst(&self) -> Option<&RecordBurst> {
        match &self.content {
            ActivityContent::Burst(burst) => Some(burst),
            _ => None,
        }
    }

    pub fn record_count(&self) -> u64 {
        self.burst().map_or(1, |burst| burst.records)
    }

    pub fn is_aborted(&self) -> bool {
        self.aborted == Some(self.record_count())
    }

    pub fn last_us(&self) -> i64 {
        self.burst()
            .map_or(self.position.time_us, |burst| burst.last_us)
    }

    pub fn offsets(&self) -> Vec<(PartitionIndex, Range<Offset>)> {
        let ActivityPosition {
            partition, offset, ..
        } = self.position;
        match self.burst() {
            Some(burst) => Vec::from_iter(burst.offsets.clone()),
            None => vec![(partition, offset..offset + 1)],
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ActivityList {
    pub query: ActivityQuery,
    /// The entries are sorted by position.
    pub entries: Vec<Arc<ActivityEntry>>,
    /// The offsets that are still to be searched in available partitions.
    pub offsets_to_search: u64,
    /// The offsets that only [`ActivityQuery::reads_earlier`] would read.
    pub omitted_offsets: u64,
    /// Whether old entries were dropped for new ones.
    pub has_dropped: bool,
    /// The list is full and does not follow its end, so it takes no new records.
    pub is_held: bool,
    /// Some of the topics whose offsets a remote cluster has not reported yet.
    pub unreported_topics: Vec<String>,
    /// Sentences about records that could not be read or checked.
    pub warnings: Vec<String>,
}

impl TopicSnapshot {
    /// False for Kafka's internal topics and for that of the schema registry.
    pub fn is_of_applications(&self) -> bool {
        !self.internal && self.name != SCHEMAS_TOPIC
    }
}

impl ClusterSnapshot {
    pub fn own_activity(&self) -> Option<&Arc<ActivityList>> {
        self.activity.get(&OWN_WINDOW)
    }
}
