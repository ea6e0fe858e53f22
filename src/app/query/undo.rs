//! Taking back what was done last, offered for a while.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_inspect::{ClusterSnapshot, Command, GroupSnapshot, ResetRow};

/// Milliseconds during which an election or a move can be taken back.
pub const MOVE_MS: i64 = 10_000;
/// Milliseconds during which moved offsets can be moved back by one click.
pub const RESET_MS: i64 = 20_000;
/// Milliseconds during which another consumer is offered in place of one that crashed or left.
pub const CONSUMER_MS: i64 = 20_000;
/// Milliseconds during which a scene can be removed by one click where its effect is seen.
pub const SCENE_MS: i64 = 20_000;

/// A group, and what a reset does to each of its partitions.
pub type Moved = (String, Vec<ResetRow>);

/// The way back from something that leaves no fault behind to be mended.
#[derive(Debug, Clone, PartialEq)]
pub struct Undo {
    pub what: String,
    pub command: Command,
    /// The moment it is not offered any more.
    pub until: Time,
    /// The offsets that a reset moved; empty for anything else.
    pub moved: Vec<ResetRow>,
}

impl Undo {
    /// A reset can be taken back only while its group exists, has no members and has committed nothing since: that
    /// progress would be lost. The topics and clients of a start file can be removed once.
    pub fn still_holds(&self, picture: &ClusterSnapshot) -> bool {
        match &self.command {
            Command::CommitOffsets { group, .. } | Command::DeleteOffsets { group, .. } => picture
                .group(group)
                .is_some_and(|group| group.members.is_empty() && !self.is_overtaken(group)),
            Command::RemoveMade { name } => picture.made.iter().any(|made| made.name == *name),
            _ => true,
        }
    }

    /// Whether somebody else has committed one of the moved offsets. A picture may still have the offset from before.
    fn is_overtaken(&self, group: &GroupSnapshot) -> bool {
        let offsets = group.offsets.iter();
        let committed: BTreeMap<_, _> = offsets
            .map(|offset| ((offset.topic.as_str(), offset.partition), offset.committed))
            .collect();
        self.moved.iter().any(|row| {
            let committed = committed.get(&(row.topic.as_str(), row.partition)).copied();
            committed.is_some() && committed != row.becomes && committed != row.now
        })
    }

    /// The election that takes this one back.
    pub fn of_election(picture: &ClusterSnapshot, command: &Command, now: Time) -> Option<Undo> {
        let Command::ElectLeader {
            topic,
            partition,
            broker,
            unclean: false,
        } = command
        else {
            return None;
        };
        let before = picture.partition(topic, *partition)?.leader?;
        Some(Undo {
            what: format!("{topic}-{partition}: broker {broker} instead of {before}"),
            command: Command::ElectLeader {
                topic: topic.clone(),
                partition: *partition,
                broker: before,
                unclean: false,
            },
            until: now.plus_ms(MOVE_MS),
            moved: Vec::new(),
        })
    }
}
