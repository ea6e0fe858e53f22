//! The admin workload of a run: creates, expands and deletes topics, reassigns partitions and requests leader
//! elections.
//!
//! Requests that the end of the run depends on (creating, expanding and deleting topics) are retried until their
//! outcome is known. All others may fail, as long as no invariant breaks.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_client::{AdminClient, AdminRequest, ClientError, GroupChange, OperationId};
use klar_protocol::ErrorCode;

use crate::clients::{WorkloadContext, client_config};
use crate::plan::cluster::MAX_REPLICAS;
use crate::plan::share_groups::{DEAD_LETTER_PARTITIONS, DEAD_LETTER_TOPIC, share_group_id};
use crate::schedule::SimSchedule;

/// The wait before a retry, in milliseconds.
const RETRY_BACKOFF_MS: i64 = 100;

/// An admin operation. Topics are given by their index in the schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AdminTask {
    Make(u32),
    /// Adds partitions up to this total.
    Grow(u32, i32),
    Delete(u32),
    /// Creates the dead-letter topic, or configures a share group.
    PrepareShareGroups,
    /// A best-effort operation. Successes are counted under this name.
    Try(&'static str),
}

/// What a task asks of the admin client.
#[derive(Clone)]
enum AdminCall {
    Request(AdminRequest),
    ChangeGroup(String, GroupChange),
}

/// The admin client of a run, with its pending tasks.
pub(crate) struct AdminWorkload {
    admin: AdminClient,
    in_flight: BTreeMap<OperationId, (AdminTask, AdminCall)>,
    retries: Vec<(Time, AdminTask, AdminCall)>,
    /// The tasks completed since this list was last taken, except [`AdminTask::Try`].
    pub done: Vec<AdminTask>,
    /// Required tasks that failed.
    pub failed: Vec<String>,
}

/// What a response means for a task.
enum AdminTaskOutcome {
    Done,
    Retry,
    /// It will not be done, and need not be.
    Dropped,
    Failed(String),
}

impl AdminWorkload {
    pub fn new(brokers: u32) -> AdminWorkload {
        AdminWorkload {
            admin: AdminClient::new(client_config(brokers, "chores", 2_000)),
            in_flight: BTreeMap::new(),
            retries: Vec::new(),
            done: Vec::new(),
            failed: Vec::new(),
        }
    }

    pub fn admin(&mut self) -> &mut AdminClient {
        &mut self.admin
    }

    /// Starts a task.
    pub fn submit(&mut self, now: Time, task: AdminTask, request: AdminRequest) {
        self.start(now, task, AdminCall::Request(request));
    }

    fn start(&mut self, now: Time, task: AdminTask, call: AdminCall) {
        let id = match call.clone() {
            AdminCall::Request(request) => self.admin.request(now, request),
            AdminCall::ChangeGroup(group, change) => self.admin.change_group(now, group, change),
        };
        self.in_flight.insert(id, (task, call));
    }

    /// The required tasks that are not complete.
    pub fn pending(&self) -> Vec<AdminTask> {
        let asked = self.in_flight.values().map(|(task, _)| *task);
        let again = self.retries.iter().map(|(_, task, _)| *task);
        let open = asked.chain(again);
        open.filter(|task| !matches!(task, AdminTask::Try(_)))
            .collect()
    }

    pub fn is_idle(&self) -> bool {
        self.pending().is_empty()
    }

    /// The time of the next retry.
    pub fn due(&self) -> Option<Time> {
        self.retries.iter().map(|(at, ..)| *at).min()
    }

    pub fn work(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        let mut any = self.send_retries(context.now);
        while let Some((id, answer)) = self.admin.poll_answer() {
            any = true;
            let Some((task, request)) = self.in_flight.remove(&id) else {
                continue;
            };
            match classify_result(task, &answer.map(|_| ())) {
                AdminTaskOutcome::Done => {
                    context.counters.count(task.name());
                    if !matches!(task, AdminTask::Try(_)) {
                        self.done.push(task);
                    }
                }
                AdminTaskOutcome::Retry => {
                    let at = context.now.plus_ms(RETRY_BACKOFF_MS);
                    self.retries.push((at, task, request));
                }
                AdminTaskOutcome::Dropped => context.counters.count("chores failed"),
                AdminTaskOutcome::Failed(why) => self.failed.push(why),
            }
        }
        any
    }

    fn send_retries(&mut self, now: Time) -> bool {
        let (due, later) = std::mem::take(&mut self.retries)
            .into_iter()
            .partition(|(at, ..)| *at <= now);
        self.retries = later;
        let due: Vec<(Time, AdminTask, AdminCall)> = due;
        for (_, task, request) in &due {
            self.start(now, *task, request.clone());
        }
        !due.is_empty()
    }

    /// Creates the dead-letter topic and configures the groups. The topics of the schedule wait for this. Metadata is
    /// applied in order, so every broker that leads one of their partitions then knows the configurations.
    pub fn prepare_share_groups(&mut self, now: Time, schedule: &SimSchedule) {
        if schedule.has_dead_letters() {
            let replicas = (schedule.brokers - schedule.late).min(MAX_REPLICAS);
            let request = AdminRequest::CreateTopic {
                name: DEAD_LETTER_TOPIC.to_owned(),
                partitions: DEAD_LETTER_PARTITIONS,
                replication_factor: i16::try_from(replicas).unwrap_or(1),
                configs: vec![(
                    "errors.deadletterqueue.group.enable".to_owned(),
                    "true".to_owned(),
                )],
            };
            self.submit(now, AdminTask::PrepareShareGroups, request);
        }
        for (number, group) in schedule.share_groups.iter().enumerate() {
            let change = GroupChange::AlterConfigs(group.configs());
            let call = AdminCall::ChangeGroup(share_group_id(number), change);
            self.start(now, AdminTask::PrepareShareGroups, call);
        }
    }
}

impl AdminTask {
    /// Its name, as counted when it is done.
    fn name(self) -> &'static str {
        match self {
            AdminTask::Make(_) => "topics made",
            AdminTask::Grow(..) => "topics grown",
            AdminTask::Delete(_) => "topics deleted",
            AdminTask::PrepareShareGroups => "share groups prepared",
            AdminTask::Try(name) => name,
        }
    }
}

/// Classifies the result of a task's request.
fn classify_result(task: AdminTask, answer: &Result<(), ClientError>) -> AdminTaskOutcome {
    let error = match answer {
        Ok(()) => return AdminTaskOutcome::Done,
        Err(ClientError::Broker { code, .. }) => ErrorCode::from_code(*code),
        Err(_) => None,
    };
    match (task, error) {
        (AdminTask::Try(_), _) => AdminTaskOutcome::Dropped,
        // An earlier attempt succeeded, and its response was lost.
        (
            AdminTask::Make(_) | AdminTask::PrepareShareGroups,
            Some(ErrorCode::TopicAlreadyExists),
        )
        | (AdminTask::Grow(..), Some(ErrorCode::InvalidPartitions))
        | (AdminTask::Delete(_), Some(ErrorCode::UnknownTopicOrPartition)) => {
            AdminTaskOutcome::Done
        }
        // Deleted meanwhile.
        (AdminTask::Grow(..), Some(ErrorCode::UnknownTopicOrPartition)) => {
            AdminTaskOutcome::Dropped
        }
        (_, None | Some(ErrorCode::UnknownServerError)) => AdminTaskOutcome::Retry,
        (_, Some(error)) if error.retriable() => AdminTaskOutcome::Retry,
        // Too few brokers are registered or up for it.
        (
            AdminTask::Make(_) | AdminTask::Grow(..) | AdminTask::PrepareShareGroups,
            Some(ErrorCode::InvalidReplicationFactor),
        ) => AdminTaskOutcome::Retry,
        (_, Some(_)) => AdminTaskOutcome::Failed(format!("{task:?}: {answer:?}")),
    }
}
