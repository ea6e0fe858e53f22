//! The query of a search through a topic's records.

use klar_base::ids::{Offset, PartitionIndex};
use serde::{Deserialize, Serialize};

/// Where a browse begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BrowseFrom {
    /// The newest records first, going back.
    #[default]
    Newest,
    Earliest,
    Offset(Offset),
    /// Milliseconds since the Unix epoch.
    TimeMs(i64),
    /// Only records that arrive from now on, until paused.
    LiveTail,
}

/// A search through a topic's records, run by klar's own consumer over the Kafka protocol.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BrowseQuery {
    pub topic: String,
    /// `None` is all partitions.
    pub partition: Option<PartitionIndex>,
    pub from: BrowseFrom,
    /// Case-insensitive text looked for; empty matches everything.
    pub filter: String,
    pub in_key: bool,
    pub in_value: bool,
    pub in_headers: bool,
    /// Stops after this many matches (at most [`MAX_BROWSE_ROWS`]); [`crate::SearchAction::Continue`] goes on.
    pub limit: usize,
}

impl BrowseQuery {
    pub fn differs_only_in_start(&self, other: &BrowseQuery) -> bool {
        let mut moved = self.clone();
        moved.from = other.from;
        moved == *other
    }

    /// Whether the search for `next` takes over this one's rows, because only Live was switched on or off.
    pub fn is_live_switch(&self, next: &BrowseQuery) -> bool {
        let is_switch = match self.from {
            BrowseFrom::LiveTail => next.from == BrowseFrom::Newest,
            _ => next.from == BrowseFrom::LiveTail,
        };
        is_switch && self.differs_only_in_start(next)
    }
}

/// The most rows that a browse keeps. A live tail drops its oldest rows beyond this.
pub const MAX_BROWSE_ROWS: usize = 5_000;
