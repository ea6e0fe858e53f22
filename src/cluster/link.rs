//! How other threads communicate with the cluster: a watch channel for snapshots, and a bounded queue for everything
//! else.
//!
//! Only [`ClusterLink::run`] and `hold_requests` block.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use klar_base::event_cause::GroupResetChange;
use klar_base::ids::{BrokerId, Time, TopicId};
use klar_client::BrokerAddress;
use klar_connection::ClusterAccess;
use klar_decode::SchemaLookup;
use klar_diagnosis::health::{ConnectStatus, StandstillOwner, StatusSpan};
use klar_model::{
    AuthorizerSettings, BrokerFiles, CheckStatus, ClusterSnapshot, Command, CommandId,
    CommandSuccess, CompatibilityLevel, ConnectionOwner, CreatedResources, EventKind,
    ExportRequest, Failure, FailureKind, GroupReset, InspectedRecord, OWN_WINDOW, ReadOmission,
    RegistrySnapshot, ResolvedSchema, SnapshotFocus, StartFrom, SubjectSnapshot, TrafficSnapshot,
    VisibleRows, WriteCounts,
};
use klar_registry::{RegistryClient, RegistryClientError};
use klar_runtime::{
    BrokerThreadCommand, ClusterClock, HeldRequest, NewClientConnection, RequestHolder, TimeScale,
    hold_channel,
};
use klar_source::recording::SnapshotRecording;
use tokio::sync::{mpsc, oneshot, watch};

use super::blocking;
use super::command_result::CommandResult;

/// The capacity of the request queue to the cluster's thread.
pub const REQUEST_QUEUE_CAPACITY: usize = 1_024;

/// Sends a command's result to the caller that waits for it.
pub type CommandReply = oneshot::Sender<CommandResult>;

/// Sends either a receiver for a broker's file listing, or the reason why there is none.
pub type FilesReply = oneshot::Sender<Result<oneshot::Receiver<BrokerFiles>, Failure>>;

/// What a client on another thread needs to connect: the brokers' addresses and the time scale.
#[derive(Debug)]
pub struct ConnectInfo {
    pub addresses: Vec<BrokerAddress>,
    pub time_scale: watch::Receiver<TimeScale>,
    /// The connection settings of a remote cluster; `None` for klar's own.
    pub access: Option<ClusterAccess>,
}

impl ConnectInfo {
    /// Connects to any cluster as an ordinary external client.
    pub fn from_access(access: ClusterAccess) -> ConnectInfo {
        ConnectInfo {
            addresses: access.servers.clone(),
            time_scale: ClusterClock::new().time_scales(),
            access: Some(access),
        }
    }
}

/// The result of a start-file job.
pub struct StartFileJobResult {
    pub result: Result<CommandSuccess, Failure>,
    /// What became of the file's records, if the job got as far as writing them.
    pub writes: Option<WriteCounts>,
    /// The resources that the job created, even if it failed.
    pub created: CreatedResources,
    /// Set if the file has changed the authorizer; the inner `None` means that it was off.
    pub authorizer_before: Option<Option<AuthorizerSettings>>,
    /// The topics that now have all of the file's records.
    pub written: Vec<WrittenTopic>,
    /// The empty topics in which a producer of the file has started with the default hash.
    pub first_produced: Vec<TopicId>,
    /// The groups that the file has prepared for its consumers.
    pub own_groups: Vec<String>,
    /// The warning, if topics differ from the file.
    pub change_warning: Option<String>,
    /// The file that counts as applied from now on.
    pub applied: Option<StartFrom>,
    /// All previously created resources were removed.
    pub cleared: bool,
}

/// What a write has learned about its topic.
pub struct WriteTarget {
    pub preparer: klar_files::RecordPreparer,
    /// Set if the topic was created to keep old records.
    pub retention_note: Option<String>,
}

/// What a start file has written to a topic. `demos.json` stores it in this form.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct WrittenTopic {
    /// The start file's name, without its directory.
    pub file: String,
    pub topic: String,
    pub topic_id: TopicId,
    /// How many records the file had for the topic.
    pub records: usize,
    /// The digest of those records before they were encoded.
    pub sha256: String,
    /// For each partition, the offset after the last of them.
    pub ends: Vec<usize>,
}

/// What an export sends to a control client before its result.
pub enum ExportOutput {
    Text(Vec<u8>),
    LeftOut(ReadOmission),
}

/// A report from the job of a group's reset.
pub enum GroupResetUpdate {
    /// The new state, and the sentence for the event log.
    Changed(Box<GroupReset>, GroupResetChange),
    Ended(Result<(), Failure>),
}

/// A report from a record transfer.
pub enum TransferUpdate {
    Progress(TransferProgress),
    /// The offsets that an interrupted resend has left, and those among them that it has written.
    Unsent(klar_model::ResendSpans, String),
    /// The sample of a preview, to be kept for the next ones.
    Sampled(Box<crate::partitioning::PartitioningSample>),
    /// The result of the window's count, which has no other.
    Counted(Box<klar_model::CountState>),
    Finished(Box<TransferResult>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TransferProgress {
    /// The number of records transferred.
    pub records: u64,
    /// Progress: bytes for an import, offsets for an export.
    pub done: u64,
    pub total: u64,
}

/// A message from a task or job that calls the schema registry.
pub enum SchemaUpdate {
    LookedUp {
        generation: u64,
        lookup: SchemaLookup,
        result: Result<Arc<ResolvedSchema>, RegistryClientError>,
    },
    Finished(CommandResult, Vec<RegistryChange>),
    /// The first keys of this topic were read.
    FormatsSampled(String, Box<klar_decode::TopicSample>),
    /// The result of [`Command::SamplePlacement`].
    PlacementSampled(CommandResult),
    /// A job needs the registry for the schema that the text describes.
    ClientNeeded(String, oneshot::Sender<Result<RegistryClient, Failure>>),
}

/// A report from the tracer thread.
pub enum TracerUpdate {
    Snapshot(Arc<TrafficSnapshot>),
    Finished(CommandResult),
    /// A page of requests, which is too large and too frequent to appear among a snapshot's outcomes.
    Read(CommandResult),
}

/// What a command has done to a registry, or learned about it.
pub enum RegistryChange {
    Written,
    /// The default compatibility level and the names of all subjects.
    Listed(Result<(CompatibilityLevel, Vec<String>), Failure>),
    Loaded(SubjectSnapshot),
}

/// What the schema registry keeps while it is off.
#[derive(Clone, Default)]
pub struct RegistryHandover {
    pub history: klar_registry::SchemaHistory,
    /// The `_schemas` that it read last.
    pub topic: Option<TopicId>,
    /// The file that should have this history, but could not be written.
    pub outdated_file: Option<std::path::PathBuf>,
}

/// A message for the host of klar's own schema registry.
pub enum RegistryMessage {
    /// Starts the registry if it was on when the data directory was last used. If its port is taken, this one is tried.
    Resume(Option<u16>),
    /// The registry has loaded its schemas, or they have changed.
    Contents(Arc<RegistrySnapshot>),
    /// An application's request was refused, or has succeeded after that.
    Refusal(Box<klar_model::RegistryRefusal>),
    /// The registry's thread has ended.
    Ended(Result<Box<RegistryHandover>, Failure>),
    /// Makes the registry read its topic now. A reset names the `_schemas` that it has deleted, which a broker may still
    /// serve. The sender is dropped when the registry has read the topic, or is off. It gets a failure if the
    /// history cannot be stored.
    Reload(Option<TopicId>, oneshot::Sender<Failure>),
}

/// A request from `klar check`.
pub enum CheckRequest {
    /// Passes every request of an application to this holder from now on. The sender is dropped once that applies.
    HoldRequests(RequestHolder, oneshot::Sender<()>),
    /// Adds an event that happened outside the cluster to its log.
    Event(Box<EventKind>),
    Status(Arc<CheckStatus>),
}

/// The entries that `klar ctl activity` prints next.
pub struct TakenActivity {
    pub list: klar_model::ActivityList,
    /// Later entries are not older than this.
    pub complete_until_us: i64,
    /// More entries follow as soon as they have been read.
    pub is_busy: bool,
    /// No entry follows until the cluster changes.
    pub is_drained: bool,
}

/// A request from a window.
pub enum ViewerRequest {
    /// Returns the publisher's change count and the time. It builds no snapshot of the cluster, but queries the brokers,
    /// so that the next count includes their changes.
    CountChanges(oneshot::Sender<(u64, Time)>),
    TakeActivity(oneshot::Sender<Option<TakenActivity>>),
    /// Like [`ClusterRequest::NextSnapshot`], but steady traffic waits until the latest snapshot is this old.
    PacedSnapshot(Duration),
    Focus(SnapshotFocus),
    /// Runs a command whose outcome only this viewer gets.
    Run(Box<Command>, CommandReply),
    Leave,
}

/// How a transfer finished.
pub enum TransferResult {
    Complete(CommandSuccess),
    /// The transfer was cancelled. The failure states how far it got.
    Cancelled(Failure),
    Failed(Failure),
}

/// The failure for a request that the cluster cannot serve because it is stopping.
pub fn stopping_failure() -> Failure {
    Failure::new(
        FailureKind::Stopping,
        "klar is shutting down and accepts no more commands",
        "Restart klar and try again.",
    )
}

pub struct RecordingSoFar {
    pub recording: SnapshotRecording,
    /// Why it has only the present moment, unless the cluster is recorded.
    pub missing_history: Option<&'static str>,
}

pub type SnapshotReply = oneshot::Sender<FreshSnapshot>;

/// The response to a request for a fresh snapshot.
#[derive(Debug)]
pub struct FreshSnapshot {
    pub snapshot: Arc<ClusterSnapshot>,
    /// A running broker that did not respond in time. Its part of the snapshot is older than the request.
    pub late_broker: Option<BrokerId>,
}

/// A request to the cluster's thread.
pub enum ClusterRequest {
    /// Runs a command; its outcome appears in a later snapshot.
    Command(CommandId, Command),
    /// Runs a command and replies with its result.
    Run(Command, CommandReply),
    /// Like `Run`, for one step of a larger command. Only the larger command's outcome appears in snapshots.
    RunStep(Command, CommandReply),
    Focus(SnapshotFocus),
    Viewer(u64, ViewerRequest),
    Traffic(TracerUpdate),
    /// Applications have connected. The list has those connections that a local process has opened.
    ClientProcesses(Vec<(NewClientConnection, ConnectionOwner)>),
    InspectedRecords(Vec<(StandstillOwner, InspectedRecord)>),
    ConnectStatuses(Vec<(StatusSpan, Vec<ConnectStatus>)>),
    VisibleRows(VisibleRows),
    /// The latest snapshot was read; publish another when something changes.
    NextSnapshot,
    /// Registers a callback to run after each new snapshot.
    OnUpdate(Box<dyn Fn() + Send + Sync>),
    SnapshotTimeout(Duration, oneshot::Sender<()>),
    /// Lists the files of a broker that is down.
    Files(BrokerId, FilesReply),
    /// Returns what a client on another thread needs to connect.
    ConnectInfo(oneshot::Sender<ConnectInfo>),
    /// Returns the command queues of the running brokers.
    BrokerQueues(oneshot::Sender<Vec<(BrokerId, mpsc::Sender<BrokerThreadCommand>)>>),
    GroupReset(CommandId, GroupResetUpdate),
    /// A start-file job has finished.
    StartFileJobFinished(CommandId, Box<StartFileJobResult>),
    /// Streams records, or the rows of their count, as text to the client, and then replies with the result.
    Read(
        Box<ExportRequest>,
        Option<Box<klar_model::CountBy>>,
        mpsc::Sender<ExportOutput>,
        CommandReply,
    ),
    /// What a waiting write has learned about its topic.
    TopicFollowed(CommandId, Box<Result<WriteTarget, Failure>>),
    /// An update from the transfer with this id.
    Transfer(u64, TransferUpdate),
    Schemas(SchemaUpdate),
    Registry(RegistryMessage),
    Check(CheckRequest),
    /// Keeps the published snapshots from now on. The sender is dropped once that applies.
    StartRecording(oneshot::Sender<()>),
    Recording(oneshot::Sender<RecordingSoFar>),
    LastEventBeforeReset(oneshot::Sender<u64>),
    /// Every command that belongs to the start has been queued. The sender is dropped once that is noted.
    FinishStartup(oneshot::Sender<()>),
    /// The error says why klar is not ready.
    Readiness(oneshot::Sender<Result<(), &'static str>>),
    /// Returns a fresh snapshot.
    Snapshot(SnapshotReply),
    /// Installs handlers that forward stop signals to `requests`. `ack` is dropped once that is done.
    HandleSignals {
        requests: mpsc::Sender<ClusterRequest>,
        ack: oneshot::Sender<()>,
    },
    Stop {
        cause: String,
    },
}

/// Sends a request, waiting for room in the queue, and awaits the reply. Returns `None` if the cluster has stopped.
pub(crate) async fn call<T>(
    requests: &mpsc::Sender<ClusterRequest>,
    request: impl FnOnce(oneshot::Sender<T>) -> ClusterRequest,
) -> Option<T> {
    let (reply, response) = oneshot::channel();
    requests.send(request(reply)).await.ok()?;
    await_reply(requests, response).await
}

/// Awaits the reply to a request in this queue. A request that enters the queue just as the cluster stops stays there for as
/// long as any sender exists, so its reply is neither sent nor dropped.
pub(crate) async fn await_reply<T>(
    requests: &mpsc::Sender<ClusterRequest>,
    mut response: oneshot::Receiver<T>,
) -> Option<T> {
    tokio::select! {
        reply = &mut response => reply.ok(),
        () = requests.closed() => response.try_recv().ok(),
    }
}

/// A cloneable handle to the cluster.
#[derive(Debug, Clone)]
pub struct ClusterLink {
    requests: mpsc::Sender<ClusterRequest>,
    snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
    snapshot_requested: Arc<AtomicBool>,
    next_command: Arc<AtomicU64>,
    is_window_closed: Arc<AtomicBool>,
}

impl ClusterLink {
    pub(super) fn new(
        requests: mpsc::Sender<ClusterRequest>,
        snapshots: watch::Receiver<Arc<ClusterSnapshot>>,
        snapshot_requested: Arc<AtomicBool>,
        next_command: Arc<AtomicU64>,
    ) -> ClusterLink {
        ClusterLink {
            requests,
            snapshots,
            snapshot_requested,
            next_command,
            is_window_closed: Arc::default(),
        }
    }

    /// Returns the latest snapshot and requests the next one.
    pub fn latest(&self) -> Arc<ClusterSnapshot> {
        if !self.snapshot_requested.swap(true, Ordering::AcqRel)
            && !self.try_send(ClusterRequest::NextSnapshot)
        {
            self.snapshot_requested.store(false, Ordering::Release);
        }
        self.peek()
    }

    /// Requests the next snapshot, and waits for room in the queue to do so.
    pub(crate) async fn request_next_snapshot(&self) {
        if let Ok(permit) = self.requests.reserve().await
            && !self.snapshot_requested.swap(true, Ordering::AcqRel)
        {
            permit.send(ClusterRequest::NextSnapshot);
        }
    }

    /// Returns a receiver of the snapshots that are published from now on.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<ClusterSnapshot>> {
        let mut snapshots = self.snapshots.clone();
        snapshots.mark_unchanged();
        snapshots
    }

    /// Returns the latest snapshot without requesting the next one.
    pub(crate) fn peek(&self) -> Arc<ClusterSnapshot> {
        Arc::clone(&self.snapshots.borrow())
    }

    /// Selects the details that later snapshots contain.
    pub fn set_focus(&self, focus: SnapshotFocus) {
        self.try_send(ClusterRequest::Focus(focus));
    }

    pub(crate) fn set_visible_rows(&self, visible_rows: VisibleRows) {
        self.try_send(ClusterRequest::VisibleRows(visible_rows));
    }

    /// Queues a command. Returns `None` if the queue is full or the cluster has stopped.
    pub fn send(&self, command: Command) -> Option<CommandId> {
        let id = CommandId(self.next_command.fetch_add(1, Ordering::Relaxed));
        self.try_send(ClusterRequest::Command(id, command))
            .then_some(id)
    }

    /// Runs a command and blocks until it has finished. Do not call it from a thread that must stay responsive, such as
    /// an event loop's.
    ///
    /// # Errors
    /// The command failed, or the cluster has stopped.
    pub fn run(&self, command: Command) -> Result<CommandSuccess, Failure> {
        let result = blocking::wait(self.call(|reply| ClusterRequest::Run(command, reply)));
        result.map_or_else(|| Err(stopping_failure()), |finished| finished.result)
    }

    /// Makes every request of an application wait in the returned queue, for as long as that exists.
    pub fn hold_requests(&self) -> std::sync::mpsc::Receiver<HeldRequest> {
        let (holder, held) = hold_channel();
        blocking::wait(
            self.call(|ack| ClusterRequest::Check(CheckRequest::HoldRequests(holder, ack))),
        );
        held
    }

    /// Adds an event that happened outside the cluster to its log.
    pub fn record_event(&self, kind: EventKind) {
        self.try_send(ClusterRequest::Check(CheckRequest::Event(Box::new(kind))));
    }

    /// Starts the schema registry if it was left on, without waiting for its schemas. `fallback_port` is used like the
    /// port of `RegistryCommand::Start`, if the registry's last port is taken.
    pub fn resume_registry(&self, fallback_port: Option<u16>) {
        self.try_send(ClusterRequest::Registry(RegistryMessage::Resume(
            fallback_port,
        )));
    }

    /// Lets `klar ctl wait ready` succeed, once the queued start files are applied. Call it after `Cluster::start_with`.
    pub fn finish_startup(&self) {
        blocking::wait(self.call(ClusterRequest::FinishStartup));
    }

    /// Sets how long each published snapshot waits for the brokers' reports; the default is 200 ms. A broker that has not
    /// reported by then appears with its previous state.
    ///
    /// Raise it if current figures matter more than prompt snapshots, as on a busy machine. It has no effect on a remote
    /// cluster.
    pub fn set_snapshot_timeout(&self, timeout: Duration) {
        blocking::wait(self.call(|ack| ClusterRequest::SnapshotTimeout(timeout, ack)));
    }

    /// Sets what later snapshots say about the check.
    pub fn set_check_status(&self, status: CheckStatus) {
        self.try_send(ClusterRequest::Check(CheckRequest::Status(Arc::new(
            status,
        ))));
    }

    pub(super) async fn call<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> ClusterRequest,
    ) -> Option<T> {
        call(&self.requests, request).await
    }

    pub(super) fn requests(&self) -> mpsc::Sender<ClusterRequest> {
        self.requests.clone()
    }

    /// Calls `wake` on the cluster's thread after each new snapshot.
    pub fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.try_send(ClusterRequest::OnUpdate(wake));
    }

    /// Ends what the process's own window was watching, when the cluster goes on without it.
    pub fn on_window_closed(&self) {
        self.is_window_closed.store(true, Ordering::Release);
        self.try_send(ClusterRequest::Viewer(OWN_WINDOW, ViewerRequest::Leave));
    }

    pub(crate) fn is_window_closed(&self) -> bool {
        self.is_window_closed.load(Ordering::Acquire)
    }

    /// Stops the cluster cleanly.
    pub fn stop(&self, cause: &str) {
        self.try_send(ClusterRequest::Stop {
            cause: cause.to_owned(),
        });
    }

    fn try_send(&self, request: ClusterRequest) -> bool {
        self.requests.try_send(request).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_request_that_enters_the_queue_after_the_cluster_has_stopped_ends_its_wait() {
        let (requests, queue) = mpsc::channel(1);
        // Every send takes these two steps, and the cluster's thread can end between them.
        let place = requests.try_reserve().unwrap();
        drop(queue);
        let (reply, response) = oneshot::channel();
        place.send(ClusterRequest::Snapshot(reply));
        let ended = blocking::wait_until(Some(Instant::now()), await_reply(&requests, response));
        assert!(matches!(ended, Some(None)));
    }
}
