//! Commands about topics and replica placement, executed by klar's own admin client, including delayed deletions that
//! can be undone. Changes of users, ACLs and quotas share that client.
//!
//! Each command has exactly one result. A delayed deletion succeeds when it is scheduled; if the deletion fails later,
//! a second result with the same id reports that.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, PartitionIndex, Time};
use klar_client::{AdminClient, AdminRequest, AdminResponse, ClientConfig, OperationId};
use klar_model::{CommandId, Failure, SecurityCommand, UNDO_DELETE_MS};

use super::batches::PartitionBatch;
use super::placement::{PlacementProgress, PlacementStep};
use super::security::SecurityChanges;
use crate::command_result::CommandResult;

#[derive(Clone)]
pub enum TopicCommand {
    /// A command that is a single admin request.
    Request(AdminRequest),
    /// The first step of a command that takes several requests.
    Place(PlacementStep),
    ReassignAll(Vec<(String, PartitionIndex, Vec<BrokerId>)>),
    ScheduleDelete(String),
    UndoDelete(String),
    Security(SecurityCommand),
}

/// The admin client and its commands in progress.
pub struct TopicCommands {
    pub admin: AdminClient,
    pending: BTreeMap<OperationId, PendingTopicCommand>,
    scheduled_deletions: BTreeMap<String, (Time, CommandId)>,
    security: SecurityChanges,
    /// A request was queued since the admin client was last polled.
    has_unsent_request: bool,
    /// The topics that commands have given more partitions, each with its new total, until they are taken.
    pub grown_topics: Vec<(String, i32)>,
}

struct PendingTopicCommand {
    id: CommandId,
    success_message: String,
    /// Success was already reported when the deletion was scheduled.
    quiet: bool,
    /// The current step of a placement command, whose response may lead to another request.
    placement: Option<PlacementStep>,
    /// The topic that gets more partitions, and its new total.
    growth: Option<(String, i32)>,
}

impl TopicCommands {
    pub fn new(links: ClientConfig) -> TopicCommands {
        TopicCommands {
            admin: AdminClient::new(links),
            pending: BTreeMap::new(),
            scheduled_deletions: BTreeMap::new(),
            security: SecurityChanges::default(),
            has_unsent_request: false,
            grown_topics: Vec::new(),
        }
    }

    /// Starts a topic command. Returns its result if that is known immediately.
    pub fn run(
        &mut self,
        now: Time,
        id: CommandId,
        command: TopicCommand,
    ) -> Option<CommandResult> {
        match command {
            TopicCommand::ScheduleDelete(name) => return Some(self.schedule_delete(now, id, name)),
            TopicCommand::UndoDelete(name) => return Some(self.undo_delete(id, &name)),
            TopicCommand::Place(placement) => self.submit_placement(now, id, placement),
            TopicCommand::ReassignAll(assignments) => {
                return self.advance(now, id, PartitionBatch::reassign(assignments).into());
            }
            TopicCommand::Security(command) => {
                let refused = self.security.run(now, id, command, &mut self.admin).err();
                return refused.map(|failure| CommandResult::failed(id, failure));
            }
            TopicCommand::Request(request) => {
                if let AdminRequest::DeleteTopic { name } = &request {
                    self.scheduled_deletions.remove(name);
                }
                let message = success_message(&request);
                self.submit(now, id, request, message, false);
            }
        }
        None
    }

    /// Starts the scheduled deletions that are due. Returns whether there were any.
    pub fn on_time(&mut self, now: Time) -> bool {
        let due: Vec<String> = self
            .scheduled_deletions
            .iter()
            .filter(|(_, (at, _))| *at <= now)
            .map(|(name, _)| name.clone())
            .collect();
        for name in &due {
            self.delete_now(now, name);
        }
        !due.is_empty()
    }

    /// Starts all scheduled deletions immediately, because the program is exiting.
    pub fn delete_all_now(&mut self, now: Time) {
        let names: Vec<String> = self.scheduled_deletions.keys().cloned().collect();
        for name in names {
            self.delete_now(now, &name);
        }
    }

    /// Whether a response to the admin client is outstanding.
    pub fn is_busy(&self) -> bool {
        !self.pending.is_empty() || self.security.is_busy()
    }

    pub fn next_due(&self) -> Option<Time> {
        self.scheduled_deletions.values().map(|(at, _)| *at).min()
    }

    /// Returns the topics that are scheduled for deletion, with their due times.
    pub fn scheduled_deletions(&self) -> Vec<(String, Time)> {
        self.scheduled_deletions
            .iter()
            .map(|(name, (at, _))| (name.clone(), *at))
            .collect()
    }

    /// Returns the result of the next finished command. A response may have queued another request, so poll the admin
    /// client again afterwards.
    pub fn poll_result(&mut self, now: Time) -> Option<CommandResult> {
        loop {
            let (operation, response) = self.admin.poll_answer()?;
            let Some(pending) = self.pending.remove(&operation) else {
                match self.security.on_result(operation, response.map(drop)) {
                    None => continue,
                    result => return result,
                }
            };
            if let Some(placement) = pending.placement {
                match self.advance(now, pending.id, placement.on_response(response)) {
                    None => continue,
                    result => return result,
                }
            }
            match response {
                Ok(
                    AdminResponse::Done
                    | AdminResponse::LogStarts(_)
                    | AdminResponse::Configs(_)
                    | AdminResponse::Placed(_),
                ) => {
                    self.grown_topics.extend(pending.growth);
                    if !pending.quiet {
                        return Some(CommandResult::done(pending.id, pending.success_message));
                    }
                }
                Err(error) => return Some(CommandResult::failed(pending.id, error.to_failure())),
            }
        }
    }

    fn submit(
        &mut self,
        now: Time,
        id: CommandId,
        request: AdminRequest,
        message: String,
        quiet: bool,
    ) {
        let growth = match &request {
            AdminRequest::AddPartitions { topic, total } => Some((topic.clone(), *total)),
            _ => None,
        };
        let operation = self.admin.request(now, request);
        let pending = PendingTopicCommand {
            id,
            success_message: message,
            quiet,
            placement: None,
            growth,
        };
        self.pending.insert(operation, pending);
    }

    /// Submits the next step of a placement command, or returns its result.
    fn advance(
        &mut self,
        now: Time,
        id: CommandId,
        progress: PlacementProgress,
    ) -> Option<CommandResult> {
        match progress {
            PlacementProgress::Continue(next) => {
                self.submit_placement(now, id, next);
                None
            }
            PlacementProgress::Done(message) => Some(CommandResult::done(id, message)),
            PlacementProgress::Failed(failure) => Some(CommandResult::failed(id, failure)),
        }
    }

    fn submit_placement(&mut self, now: Time, id: CommandId, placement: PlacementStep) {
        let operation = self.admin.request(now, placement.request());
        let pending = PendingTopicCommand {
            id,
            success_message: String::new(),
            quiet: false,
            placement: Some(placement),
            growth: None,
        };
        self.pending.insert(operation, pending);
        self.has_unsent_request = true;
    }

    /// Returns true once after a response has led to another request.
    pub fn take_unsent(&mut self) -> bool {
        std::mem::take(&mut self.has_unsent_request)
    }

    fn delete_now(&mut self, now: Time, name: &str) {
        if let Some((_, id)) = self.scheduled_deletions.remove(name) {
            let request = AdminRequest::DeleteTopic {
                name: name.to_owned(),
            };
            self.submit(now, id, request, String::new(), true);
        }
    }

    fn schedule_delete(&mut self, now: Time, id: CommandId, name: String) -> CommandResult {
        let due = (now.plus_ms(UNDO_DELETE_MS), id);
        let (at, _) = *self.scheduled_deletions.entry(name.clone()).or_insert(due);
        let seconds = at.since_us(now).div_ceil(1_000_000);
        let message = format!("Deleting {name} in {seconds} s. You can undo this until then.");
        CommandResult::done(id, message)
    }

    fn undo_delete(&mut self, id: CommandId, name: &str) -> CommandResult {
        match self.scheduled_deletions.remove(name) {
            Some(_) => CommandResult::done(id, format!("Cancelled the deletion of {name}.")),
            None => CommandResult::failed(
                id,
                Failure {
                    name: "NOTHING_TO_UNDO".into(),
                    what: format!("topic {name} has no pending deletion"),
                    what_to_do:
                        "If it has already been deleted, create it again. Its records are lost."
                            .into(),
                },
            ),
        }
    }
}

fn success_message(request: &AdminRequest) -> String {
    use AdminRequest as R;
    match request {
        R::CreateTopic {
            name, partitions, ..
        } => match partitions {
            1 => format!("Created {name} with 1 partition."),
            _ => format!("Created {name} with {partitions} partitions."),
        },
        R::DeleteTopic { name } => format!("Deleted {name}."),
        R::EmptyTopic { topic } => format!("Emptied {topic}. Its id and settings are unchanged."),
        R::AddPartitions { topic, total } => format!("Topic {topic} now has {total} partitions."),
        R::AlterTopic { topic, .. } => format!("Updated the settings of {topic}."),
        R::AlterBrokers { .. } => "Updated the broker settings.".to_owned(),
        R::DeleteRecords { .. } | R::DescribeConfigs { .. } | R::Placement(_) => "Done.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics() -> TopicCommands {
        TopicCommands::new(ClientConfig::new("127.0.0.1", 9092, "test"))
    }

    fn delete(name: &str) -> TopicCommand {
        TopicCommand::ScheduleDelete(name.into())
    }

    #[test]
    fn deletion_is_delayed_and_can_be_undone() {
        let mut topics = topics();
        let scheduled = topics.run(Time(0), CommandId(1), delete("a")).unwrap();
        assert!(scheduled.result.is_ok());
        assert_eq!(topics.next_due(), Some(Time::from_ms(UNDO_DELETE_MS)));
        let undo = TopicCommand::UndoDelete("a".into());
        assert!(
            topics
                .run(Time(1), CommandId(2), undo.clone())
                .unwrap()
                .result
                .is_ok()
        );
        let again = topics.run(Time(2), CommandId(3), undo).unwrap();
        assert_eq!(again.result.unwrap_err().name, "NOTHING_TO_UNDO");
        assert!(!topics.on_time(Time::from_ms(UNDO_DELETE_MS)));
    }

    #[test]
    fn due_deletion_is_requested_once() {
        let mut topics = topics();
        topics.run(Time(0), CommandId(1), delete("a"));
        assert!(topics.on_time(Time::from_ms(UNDO_DELETE_MS)));
        assert!(topics.is_busy());
        assert!(!topics.on_time(Time::from_ms(UNDO_DELETE_MS)));
    }
}
