//! Resets of consumer groups whose application is running, and how far the application has followed them.

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_base::word_lists::join_at_most;
use serde::{Deserialize, Serialize};

use crate::amounts::pluralize;
use crate::{ClusterSnapshot, Command, Failure, one_line};

const MAX_NAMED_PARTITIONS: usize = 8;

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

    pub fn sentence(&self) -> String {
        use GroupResetState::*;

        let group = one_line(&self.group);
        match &self.state {
            WaitingForStop => format!("The reset will be applied when group {group} has stopped."),
            WaitingForFetch => {
                format!("Waiting for group {group} to rejoin and fetch from the new position.")
            }
            Confirmed { after_ms } => {
                let seconds = *after_ms as f64 / 1_000.0;
                format!("Group {group} fetched from the new position after {seconds:.1} s.")
            }
            Stored => format!(
                "The offsets of group {group} are stored. They apply when a consumer next gets these partitions."
            ),
            OwnOffsets {
                topic,
                partition,
                fetched,
            } => format!(
                "Group {group} rejoined, but did not start at the new position: it reads {topic}-{partition} at offset {fetched}. \
                 The application probably keeps its own offsets, so change them there."
            ),
            NotRejoined if self.members == 0 && self.removed_members == 0 => format!(
                "The application is connected, but has not joined group {group}. Its handler has not returned, or it assigns \
                 its partitions itself and may overwrite the new offsets. Stop it, and reset again."
            ),
            NotRejoined => format!(
                "Group {group} has not taken its partitions again. A handler has not returned yet, or the application has \
                 closed its consumer. The new offsets apply when it polls again or is restarted."
            ),
            NotFetching { topic, partition } => format!(
                "Group {group} rejoined, but has not fetched {topic}-{partition}. Its handler has not returned, or the \
                 partition is paused or unavailable."
            ),
            Disconnected => format!(
                "The application of group {group} has exited. The new offsets apply when it is started again."
            ),
            Unknown { topic, partition } => format!(
                "Group {group} rejoined, but klar cannot tell where it reads {topic}-{partition}, because another consumer has \
                 the same client id. Give each group a client id of its own."
            ),
            Failed { failure } => {
                format!("The reset of group {group} failed: {}", failure.sentence())
            }
        }
    }

    /// Says what was written, for the event log.
    pub fn change_sentence(&self) -> String {
        let text = |offset: Option<Offset>| match offset {
            None | Some(Offset::NONE) => "none".to_owned(),
            Some(offset) => offset.to_string(),
        };
        let moves = Vec::from_iter(self.partitions.iter().map(|moved| {
            let (before, after) = (text(moved.before), text(Some(moved.after)));
            format!("{}-{} {before} → {after}", moved.topic, moved.partition)
        }));
        let removed = match self.removed_members {
            0 => String::new(),
            members => format!(" Removed {}.", pluralize(members as u64, "member")),
        };

        let moves = join_at_most(&moves, MAX_NAMED_PARTITIONS);
        format!("Reset group {}: {moves}.{removed}", one_line(&self.group))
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
        })
    }
}

impl ClusterSnapshot {
    #[doc(hidden)]
    pub fn group_reset(&self, group: &str) -> Option<&GroupReset> {
        let mut resets = self.group_resets.iter().map(AsRef::as_ref);
        resets.find(|reset| reset.group == group)
    }
}
