//! Commands about consumer groups: commits and deletes offsets, deletes groups, finds offsets by time.
//!
//! Each command has exactly one outcome. The admin client asks the group's coordinator for changes; klar's own consumer
//! asks the partitions' leaders for offsets by time.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{
    Admin, CallError, Consumer, ConsumerConfig, ConsumerEvent, GroupChange, LinksConfig,
    Machine as _, OffsetQuery, OperationId, Start,
};
use klar_inspect::amounts::counted;
use klar_inspect::{CommandId, Done, Failure, one_line};
use klar_wire::ErrorCode;

use crate::concluded::Concluded;
use crate::wires::Client;

pub enum GroupCommand {
    Change(String, GroupChange),
    /// Looks up the first offset at or after a time in each partition.
    FindOffsets {
        time_ms: i64,
        partitions: Vec<(String, PartitionIndex)>,
    },
}

/// The clients and what they were asked.
pub struct Groups {
    pub admin: Admin,
    /// The command of each change, and its message in case of success.
    changes: BTreeMap<OperationId, (CommandId, String)>,
    pub finder: Consumer,
    asked: BTreeMap<OffsetQuery, CommandId>,
    finding: BTreeMap<CommandId, Finding>,
    concluded: Vec<Concluded>,
}

/// Offsets of one command as far as they came.
#[derive(Default)]
struct Finding {
    awaited: usize,
    found: Vec<(String, PartitionIndex, Offset)>,
    failed: Option<CallError>,
}

impl Groups {
    pub fn new(links: LinksConfig) -> Groups {
        Groups {
            admin: Admin::new(links.clone()),
            changes: BTreeMap::new(),
            finder: Consumer::new(ConsumerConfig::new(links)),
            asked: BTreeMap::new(),
            finding: BTreeMap::new(),
            concluded: Vec::new(),
        }
    }

    /// Starts a command; whose client carries it out.
    pub fn run(&mut self, now: Time, id: CommandId, command: GroupCommand) -> Client {
        match command {
            GroupCommand::Change(group, change) => {
                let message = success_message(&group, &change);
                let operation = self.admin.change_group(now, group, change);
                self.changes.insert(operation, (id, message));
                Client::Groups
            }
            GroupCommand::FindOffsets {
                time_ms,
                partitions,
            } => {
                self.find(now, id, time_ms, partitions);
                Client::Offsets
            }
        }
    }

    pub fn next_wakeup(&self) -> Option<Time> {
        let both = [self.admin.next_wakeup(), self.finder.next_wakeup()];
        both.into_iter().flatten().min()
    }

    /// Commands that ended since the last call; `None` without any.
    pub fn take_concluded(&mut self) -> Option<Vec<Concluded>> {
        while let Some(event) = self.finder.poll_event() {
            if let ConsumerEvent::Offset {
                query,
                topic,
                partition,
                answer,
            } = event
            {
                self.on_found(query, (topic, partition), answer);
            }
        }
        while let Some((operation, result)) = self.admin.poll_answer() {
            if let Some((id, message)) = self.changes.remove(&operation) {
                self.concluded.push(match result {
                    Ok(_) => Concluded::done(id, message),
                    Err(error) => Concluded::failed(id, group_failure(&error)),
                });
            }
        }
        let concluded = std::mem::take(&mut self.concluded);
        (!concluded.is_empty()).then_some(concluded)
    }

    fn find(
        &mut self,
        now: Time,
        id: CommandId,
        time_ms: i64,
        partitions: Vec<(String, PartitionIndex)>,
    ) {
        let finding = Finding {
            awaited: partitions.len(),
            ..Finding::default()
        };
        self.finding.insert(id, finding);
        for (topic, partition) in partitions {
            let start = Start::TimeMs(time_ms);
            let query = self.finder.ask_offset(now, &topic, partition, start);
            self.asked.insert(query, id);
        }
        self.conclude(id);
    }

    fn on_found(
        &mut self,
        query: OffsetQuery,
        (topic, partition): (String, PartitionIndex),
        answer: Result<Offset, CallError>,
    ) {
        let Some(id) = self.asked.remove(&query) else {
            return;
        };
        if let Some(finding) = self.finding.get_mut(&id) {
            finding.awaited -= 1;
            match answer {
                Ok(offset) => finding.found.push((topic, partition, offset)),
                Err(error) => finding.failed = Some(error),
            }
        }
        if !self.asked.values().any(|of| *of == id) {
            self.conclude(id);
        }
    }

    /// Ends a command that waits for nothing more.
    fn conclude(&mut self, id: CommandId) {
        let is_over = |finding: &Finding| finding.awaited == 0;
        if !self.finding.get(&id).is_some_and(is_over) {
            return;
        }
        let Some(Finding {
            mut found, failed, ..
        }) = self.finding.remove(&id)
        else {
            return;
        };
        found.sort();
        let result: Result<Done, Failure> = match failed {
            Some(error) => Err(error.to_failure()),
            None => Ok(Done {
                sentence: format!("Found {} offsets.", found.len()),
                offsets: found,
                ..Done::default()
            }),
        };
        self.concluded.push(Concluded { id, result });
    }
}

fn success_message(group: &str, change: &GroupChange) -> String {
    let group = one_line(group);
    match change {
        GroupChange::CommitOffsets(offsets) => {
            let offsets = counted(offsets.len() as u64, "offset");
            format!("Set {offsets} of group {group}.")
        }
        GroupChange::DeleteOffsets(partitions) => {
            // OffsetDelete does not say whether there were any.
            let partitions = counted(partitions.len() as u64, "partition");
            format!("Deleted the offsets of group {group} for {partitions}, if it had any.")
        }
        GroupChange::DeleteGroup => format!("Group {group} is deleted."),
    }
}

/// Explains why a change of a group failed, and what helps.
pub fn group_failure(error: &CallError) -> Failure {
    let mut failure = error.to_failure();
    let CallError::Broker { code, .. } = error else {
        return failure;
    };
    let remedy = match ErrorCode::from_code(*code) {
        Some(
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::NonEmptyGroup,
        ) => {
            failure.what = "the group still has members".to_owned();
            "Stop its members, or wait until their session timeouts are over, and try again."
        }
        Some(ErrorCode::GroupSubscribedToTopic) => {
            "Stop the members that subscribe to the topic, and try again."
        }
        Some(ErrorCode::UnknownTopicOrPartition) => {
            failure.what =
                "one of the partitions is not there, its topic is gone or has fewer".to_owned();
            "Leave it out, and try again: what is committed for it goes with its topic."
        }
        Some(ErrorCode::GroupIdNotFound) => "It is gone already.",
        _ => return failure,
    };
    remedy.clone_into(&mut failure.what_to_do);
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_reports_how_many_offsets_it_set() {
        let offsets = vec![("orders".to_owned(), PartitionIndex(1), Offset(7))];
        let message = success_message("billing", &GroupChange::CommitOffsets(offsets));
        assert_eq!(message, "Set 1 offset of group billing.");
    }

    #[test]
    fn a_group_with_members_refuses_and_says_what_helps() {
        let failure = group_failure(&CallError::broker(ErrorCode::UnknownMemberId.code(), None));
        assert_eq!(failure.name, "UNKNOWN_MEMBER_ID (25)");
        assert!(
            failure.what_to_do.contains("Stop its members"),
            "{failure:?}"
        );
    }
}
