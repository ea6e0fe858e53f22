//! Writes of given records and of streams, while they wait for their schemas and for the sample of their topic.
//!
//! A topic's writes are answered one at a time. So records that a user sends one after another keep their order, and
//! a topic that cannot be read holds up no other.

use std::collections::BTreeMap;

use klar_files::import::TopicLimits;
use klar_files::{FileRecord, RecordPreparer, TimeWarnings, example_records};
use klar_model::amounts::pluralize;
use klar_model::{
    CommandId, CommandSuccess, Failure, FailureKind, MAX_WAITING_SENDS, RecordSubjects,
    WaitingSend, WriteChoice, WriteCounts, WriteOutcome, WriteRecords, WriteRequest,
};
use tokio::sync::{mpsc, oneshot};

use super::{JobContext, spawn_job};
use crate::clients::commands::{ClientCommand, ProducerCommand};
use crate::clients::producers::{prepare_given, typed_record};
use crate::command_result::CommandResult;
use crate::link::{ClusterRequest, WriteTarget};

const MAX_WAITING_WRITES: usize = 256;

pub enum WriteCommand {
    Send(Box<WriteRequest>),
    /// Gives up the single record with this fingerprint.
    Cancel(u32),
}

/// What a command has become.
pub enum QueuedOutcome {
    Ready(CommandId, ClientCommand),
    Finished(Box<CommandResult>),
    /// The record of a hold. The later writes to its topic wait until [`WriteQueue::release_topic`].
    Held(
        CommandId,
        Result<(Box<WriteRequest>, Box<RecordPreparer>), Failure>,
    ),
}

pub struct WriteQueue {
    requests: mpsc::Sender<ClusterRequest>,
    /// In the order of their arrival.
    waiting: Vec<WaitingWrite>,
    /// The write that is to be held, until it leaves the queue.
    held_write: Option<CommandId>,
    held_topic: Option<String>,
    /// For the writes that have left the queue, until they finish.
    retention_notes: BTreeMap<CommandId, String>,
}

struct WaitingWrite {
    id: CommandId,
    request: Box<WriteRequest>,
    /// The first write of each topic has a job, which ends when this is dropped.
    job: Option<oneshot::Sender<()>>,
}

impl WriteQueue {
    pub fn new(requests: mpsc::Sender<ClusterRequest>) -> WriteQueue {
        WriteQueue {
            requests,
            waiting: Vec::new(),
            held_write: None,
            held_topic: None,
            retention_notes: BTreeMap::new(),
        }
    }

    pub fn run(&mut self, id: CommandId, command: WriteCommand) -> Vec<QueuedOutcome> {
        match command {
            WriteCommand::Send(request) if self.waiting.len() == MAX_WAITING_WRITES => {
                let what = format!(
                    "{MAX_WAITING_WRITES} writes are waiting for the records or the schemas of their topics"
                );
                let failure = Failure::new(
                    "BUSY",
                    what,
                    "Check that the brokers and the registry respond",
                );
                vec![self.finish(id, request, Err(failure))]
            }
            WriteCommand::Send(request) => {
                let topic = request.topic().to_owned();
                self.waiting.push(WaitingWrite {
                    id,
                    request,
                    job: None,
                });
                self.advance(&topic)
            }
            WriteCommand::Cancel(fingerprint) => self.cancel(id, fingerprint),
        }
    }

    /// Queues the record of a hold, which comes back as [`QueuedOutcome::Held`].
    pub fn run_held(&mut self, id: CommandId, request: Box<WriteRequest>) -> Vec<QueuedOutcome> {
        self.held_write = Some(id);
        self.run(id, WriteCommand::Send(request))
    }

    /// Ends a hold. Its record is dropped if it still waits here, and the writes behind it go on.
    pub fn release_topic(&mut self) -> Vec<QueuedOutcome> {
        let topic = self.take_held_topic();
        topic.map_or_else(Vec::new, |topic| self.advance(&topic))
    }

    /// Ends a hold whose topic is about to go. The writes behind it fail, because they would create it again.
    pub fn cancel_held_topic(&mut self) -> Vec<QueuedOutcome> {
        let Some(topic) = self.take_held_topic() else {
            return Vec::new();
        };
        let what = format!("{topic} was being deleted while the write waited for a held record");
        let failure = Failure::new(FailureKind::Cancelled, what, "Send it again.");

        let is_behind = |write: &mut WaitingWrite| write.request.topic() == topic;
        let behind = self.waiting.extract_if(.., is_behind);
        Vec::from_iter(behind.map(|write| outcome(write.id, write.request, Err(failure.clone()))))
    }

    fn take_held_topic(&mut self) -> Option<String> {
        let held = self.held_write.take();
        let position = self.waiting.iter().position(|write| Some(write.id) == held);
        match position {
            Some(position) => Some(self.waiting.remove(position).request.topic().to_owned()),
            None => self.held_topic.take(),
        }
    }

    fn finish(
        &mut self,
        id: CommandId,
        request: Box<WriteRequest>,
        preparer: Result<RecordPreparer, Failure>,
    ) -> QueuedOutcome {
        if self.held_write.take_if(|held| *held == id).is_none() {
            return outcome(id, request, preparer);
        }
        self.held_topic = Some(request.topic().to_owned());
        QueuedOutcome::Held(id, preparer.map(|preparer| (request, Box::new(preparer))))
    }

    fn is_held(&self, topic: &str) -> bool {
        self.held_topic.as_deref() == Some(topic)
    }

    /// Takes the result of [`ClusterRequest::TopicFollowed`], unless its write has been cancelled.
    pub fn on_followed(
        &mut self,
        id: CommandId,
        followed: Result<WriteTarget, Failure>,
    ) -> Vec<QueuedOutcome> {
        let Some(position) = self.waiting.iter().position(|write| write.id == id) else {
            return Vec::new();
        };
        let request = self.waiting.remove(position).request;
        let topic = request.topic().to_owned();

        let preparer = followed.map(|followed| {
            self.retention_notes
                .extend(followed.retention_note.map(|note| (id, note)));
            followed.preparer
        });
        let mut outcomes = vec![self.finish(id, request, preparer)];
        outcomes.extend(self.advance(&topic));
        outcomes
    }

    /// Call it with the result of every command.
    pub fn add_retention_note(&mut self, finished: &mut CommandResult) {
        let note = self.retention_notes.remove(&finished.id);
        if let Ok(done) = &mut finished.result
            && note.is_some()
        {
            done.retention_note = note;
        }
    }

    /// Adds the single records that wait here to those that wait in a producer.
    pub fn list_waiting(&self, listed: &mut Vec<WaitingSend>) {
        let records = self
            .waiting
            .iter()
            .filter_map(|write| write.request.single_record());
        listed.extend(records.map(|record| {
            let topic = &record.topic;
            let reason = if self.is_held(topic) {
                format!("Waiting until the held record of {topic} is released.")
            } else {
                format!("Reading {topic} to see how its records are written.")
            };
            WaitingSend::new(record.fingerprint(), reason)
        }));
        listed.truncate(MAX_WAITING_SENDS);
    }

    fn cancel(&mut self, id: CommandId, fingerprint: u32) -> Vec<QueuedOutcome> {
        let is_meant = |write: &&WaitingWrite| {
            let record = write.request.single_record();
            record.is_some_and(|record| record.fingerprint() == fingerprint)
        };
        let Some(write) = self.waiting.iter().find(is_meant) else {
            let command = ClientCommand::Producer(ProducerCommand::Cancel(fingerprint));
            return vec![QueuedOutcome::Ready(id, command)];
        };

        let failure = Failure::new(FailureKind::Cancelled, "The send was cancelled", "");
        let mut outcomes = self.on_followed(write.id, Err(failure));
        outcomes.push(QueuedOutcome::Finished(Box::new(CommandResult::done(
            id,
            "Cancelled.",
        ))));
        outcomes
    }

    /// A dry run writes nothing, so it does not wait for a held record.
    fn first_unheld(&self, topic: &str) -> Option<usize> {
        let mut requests = self.waiting.iter().map(|write| &write.request);
        requests.position(|it| it.topic() == topic && (it.dry_run || !self.is_held(topic)))
    }

    /// Answers the first writes of a topic, up to one that needs a job.
    fn advance(&mut self, topic: &str) -> Vec<QueuedOutcome> {
        let mut outcomes = Vec::new();
        while let Some(position) = self.first_unheld(topic)
            && self.waiting[position].job.is_none()
            && let Some(preparer) = self.waiting[position].follow(&self.requests)
        {
            let write = self.waiting.remove(position);
            outcomes.push(self.finish(write.id, write.request, preparer));
        }
        outcomes
    }
}

impl WaitingWrite {
    /// Returns `None` if it has started a job for what must be looked up.
    fn follow(
        &mut self,
        requests: &mpsc::Sender<ClusterRequest>,
    ) -> Option<Result<RecordPreparer, Failure>> {
        let leading = leading_records(&self.request);
        let has_keys = leading.iter().any(|record| record.key.is_some());
        let topic = self.request.topic().to_owned();
        let choice = self.request.choice.clone();
        let sample = self.request.sample.clone();

        // A lesson writes old records on purpose, to show their deletion.
        let times = leading
            .iter()
            .filter_map(FileRecord::retention_timestamp_ms);
        let oldest_ms = if choice == WriteChoice::raw() {
            None
        } else {
            times.min()
        };
        let is_dry_run = self.request.dry_run;
        let is_as_user = self.request.user.is_some();

        let needs_sample = sample.is_none()
            && RecordPreparer::sample_command(&topic, &choice, &leading, has_keys).is_some();
        if !needs_sample && oldest_ms.is_none() && choice.subjects == RecordSubjects::default() {
            return Some(RecordPreparer::new(
                &choice,
                &sample.unwrap_or_default(),
                &[],
                &leading,
            ));
        }

        let (running, cancelled) = oneshot::channel();
        let job = async move |context: &JobContext| {
            let follow = async {
                let mut missing = None;
                if oldest_ms.is_some() {
                    let limits = TopicLimits::from_snapshot(&*context.snapshot().await?, &topic);
                    // The user's ACLs decide whether a topic is created.
                    if limits.is_created_by_write() && !is_as_user {
                        missing = Some(limits);
                    } else {
                        context.check_retention(&limits, oldest_ms).await?;
                    }
                }
                let preparer = context
                    .follow_topic(&topic, &choice, sample, &leading, has_keys)
                    .await?;

                let mut retention_note = None;
                if !is_dry_run && let Some(limits) = missing {
                    // A refused record leaves no topic behind.
                    for record in &leading {
                        preparer.prepare(&mut record.clone(), &mut TimeWarnings::default())?;
                    }
                    retention_note = context.prepare_topic(&limits, None, oldest_ms).await?;
                }
                Ok::<_, Failure>(WriteTarget {
                    preparer,
                    retention_note,
                })
            };
            tokio::select! {
                followed = follow => followed,
                _ = cancelled => Err(internal_failure("it was cancelled")),
            }
        };
        let id = self.id;
        let report = move |followed: Result<_, String>| {
            let followed = followed.unwrap_or_else(|why| Err(internal_failure(&why)));
            ClusterRequest::TopicFollowed(id, Box::new(followed))
        };
        self.job = Some(running);
        let error = spawn_job("follow topic", requests.clone(), job, report).err()?;
        Some(Err(internal_failure(&error.to_string())))
    }
}

fn leading_records(request: &WriteRequest) -> Vec<FileRecord> {
    match &request.records {
        WriteRecords::Given(records) => records.iter().map(typed_record).collect(),
        WriteRecords::Stream(plan) => {
            let now = klar_runtime::wall_time().as_time();
            example_records(plan.key.as_deref(), plan.value.as_deref(), plan.count, now)
        }
        WriteRecords::File(_) => unreachable!("a file is routed to the transfers"),
    }
}

fn outcome(
    id: CommandId,
    request: Box<WriteRequest>,
    preparer: Result<RecordPreparer, Failure>,
) -> QueuedOutcome {
    let result = match preparer {
        Ok(preparer) if request.dry_run => CommandResult::new(id, dry_run(*request, &preparer)),
        Ok(preparer) => {
            let send = ProducerCommand::Send(request, Box::new(preparer));
            return QueuedOutcome::Ready(id, ClientCommand::Producer(send));
        }
        Err(failure) => match &request.records {
            WriteRecords::Given(records) => {
                let counts = WriteCounts::of(WriteOutcome::NotWritten, records.len() as u64);
                CommandResult::failed(id, failure).with_writes(counts)
            }
            _ => CommandResult::failed(id, failure),
        },
    };
    QueuedOutcome::Finished(Box::new(result))
}

fn dry_run(request: WriteRequest, preparer: &RecordPreparer) -> Result<CommandSuccess, Failure> {
    let topic = request.topic().to_owned();
    let mut notes = TimeWarnings::default();
    let records = match request.records {
        WriteRecords::Given(mut records) => {
            for record in &mut records {
                prepare_given(preparer, record, &mut notes)?;
            }
            pluralize(records.len() as u64, "record")
        }
        WriteRecords::Stream(plan) => {
            preparer.check_templates(&plan, klar_runtime::wall_time().as_time(), &mut notes)?;
            "The records".to_owned()
        }
        WriteRecords::File(_) => unreachable!("a file is routed to the transfers"),
    };
    Ok(CommandSuccess {
        sentence: format!("{records} would be written to {topic}."),
        time_warnings: notes.counted(),
        ..CommandSuccess::default()
    })
}

fn internal_failure(why: &str) -> Failure {
    Failure::new(
        "NOT_SENT",
        format!("reading the topic and its schemas was interrupted: {why}"),
        "Try again",
    )
}
