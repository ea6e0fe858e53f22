//! Resets of consumer groups whose application is running, and how far the application has followed them.

use klar_base::ids::{Offset, PartitionIndex, Time};
use serde::{Deserialize, Serialize};

use crate::{ClusterSnapshot, Command, Failure};

/// How a reset deals with the group's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupResetMode {
    /// klar's coordinator writes the offsets and moves them through a rebalance. Kafka Streams is removed instead.
    Live,
    /// klar's coordinator removes them as it writes the offsets.
    RemoveMembers,
    /// The reset waits until they have left.
    WhenStopped,
}

/// The latest [`Command::ResetGroup`] of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReset {
    pub group: String,
    pub mode: GroupResetMode,
    pub started: Time,
    /// When it entered its state.
    pub since: Time,
    /// How many members the group had when the offsets were written.
    #[serde(default)]
    pub members: usize,
    pub removed_members: usize,
    pub partitions: Vec<MovedOffset>,
    pub state: GroupResetState,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedOffset {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The committed offset that was replaced. It is unknown until the reset is applied.
    pub before: Option<Offset>,
    /// [`Offset::NONE`] deletes the committed offset.
    pub after: Offset,
    /// Set until the reset is applied, if `after` is only a preview.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relative: Option<RelativeMove>,
}

/// A target that depends on the commit that it replaces. A running group changes that commit until the very moment of the
/// reset, so whatever writes the offset also computes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelativeMove {
    /// `None` moves to `end`.
    pub by: Option<i64>,
    /// The commit at the time when `log_start` and `end` were read.
    pub previewed_commit: Option<Offset>,
    pub log_start: Offset,
    pub end: Offset,
}

impl RelativeMove {
    pub fn target(&self, commit: Offset) -> Offset {
        // A newer commit shows that the log has grown. An old one beyond the end may be that of a deleted topic.
        let is_newer = self.previewed_commit != Some(commit);
        let end = if is_newer {
            self.end.max(commit)
        } else {
            self.end
        };

        let wanted = self
            .by
            .map_or(end, |by| Offset(commit.0.saturating_add(by)));
        wanted.min(end).max(self.log_start)
    }
}

impl MovedOffset {
    /// Lets a shift reach the records that were written since its preview. A move to the end skips no more than the
    /// preview has shown.
    pub fn update_log_range(&mut self, snapshot: &ClusterSnapshot) {
        if let Some(relative) = self
            .relative
            .as_mut()
            .filter(|relative| relative.by.is_some())
            && let Some(log) = snapshot.partition(&self.topic, self.partition)
        {
            relative.log_start = relative.log_start.max(log.log_start);
            relative.end = relative.end.max(log.high_watermark);
        }
    }

    /// Records the commit that the reset replaces, which decides a relative target.
    pub fn set_replaced(&mut self, commit: Option<Offset>) {
        self.before = commit;
        if let Some((relative, commit)) = self.relative.take().zip(commit) {
            self.after = relative.target(commit);
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum GroupResetState {
    WaitingForStop,
    WaitingForFetch,
    /// The members have got each moved partition again, and fetched it at its new offset.
    Confirmed {
        after_ms: u64,
    },
    /// The offsets are written, and no running consumer is expected to fetch from them.
    Stored,
    /// The application has rejoined, but reads elsewhere.
    OwnOffsets {
        topic: String,
        partition: PartitionIndex,
        fetched: Offset,
    },
    /// The members have not got the partitions again, and the application is not known to have exited.
    NotRejoined,
    NotFetching {
        topic: String,
        partition: PartitionIndex,
    },
    /// The application's processes have exited.
    Disconnected,
    /// klar cannot tell the group's fetches from those of another consumer.
    Unknown {
        topic: String,
        partition: PartitionIndex,
    },
    /// A reset that waited could not be applied.
    Failed {
        failure: Failure,
    },
}

impl GroupResetState {
    pub fn is_waiting(&self) -> bool {
        matches!(self, Self::WaitingForStop | Self::WaitingForFetch)
    }

    /// An application that is only slow can still turn this into `Confirmed`.
    pub fn is_trouble(&self) -> bool {
        !self.is_waiting() && !matches!(self, Self::Confirmed { .. } | Self::Stored)
    }
}

impl GroupReset {
    pub fn is_applied(&self) -> bool {
        !matches!(
            self.state,
            GroupResetState::WaitingForStop | GroupResetState::Failed { .. }
        )
    }

    /// The command that restores the replaced offsets, and deletes those that did not exist.
    pub fn put_back(&self) -> Option<Command> {
        let offsets = self.partitions.iter().map(|moved| {
            let before = moved.before.unwrap_or(Offset::NONE);
            (moved.topic.clone(), moved.partition, before)
        });
        self.is_applied().then(|| Command::ResetGroup {
            group: self.group.clone(),
            offsets: offsets.collect(),
            mode: self.mode,
            relative: Vec::new(),
        })
    }
}

impl ClusterSnapshot {
    pub fn group_reset(&self, group: &str) -> Option<&GroupReset> {
        let mut resets = self.group_resets.iter().map(AsRef::as_ref);
        resets.find(|reset| reset.group == group)
    }
}
