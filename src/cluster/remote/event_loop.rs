//! The event loop of one remote cluster. It handles the window's requests, the brokers' responses, and timers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klar_base::ids::Time;
use klar_base::wall_clock::WallTime;
use klar_client::ClientMachine as _;
use klar_diagnosis::health::HealthMonitor;
use klar_model::{
    ClusterSnapshot, Command, CommandEffect, CommandId, Failure, PaceSnapshot, RemoteState,
};
use klar_remote::Survey;
use klar_runtime::ClusterClock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::RemoteClusterConfig;
use super::lock::{WriteLock, local_only_failure};
use crate::clients::browse::SearchPlan;
use crate::clients::commands::{BrowseCommand, ClientCommand, CommandRunner};
use crate::clients::connections::{
    ClientConnections, ConnectionEvent, EVENT_QUEUE_CAPACITY, LinkEvent, OwnClientId, deliver_event,
};
use crate::clients::registry_client::SchemaService;
use crate::command_result::CommandResult;
use crate::intended::IntendedList;
use crate::jobs::group_resets::GroupResets;
use crate::jobs::transfers::RunningTransfers;
use crate::jobs::write_queue::{QueuedOutcome, WriteQueue};
use crate::link::{ClusterRequest, ConnectInfo, FreshSnapshot, stopping_failure};
use crate::routing::{RoutedCommand, route};
use crate::snapshot::merge::EventLog;
use crate::snapshot::publisher::SnapshotPublisher;
use crate::waiters::CommandWaiters;

/// The survey is suspended once a snapshot has been unread for this long.
const IDLE_AFTER_MS: i64 = 5_000;
/// How long closing waits for consumers to leave their groups and for transfers to end.
const CLOSE_TIMEOUT_MS: i64 = 2_000;
/// The controller acknowledges a change before every broker knows it, so the survey refreshes again after this delay.
const REFRESH_DELAY_MS: i64 = 700;
const MAX_SLEEP: Duration = Duration::from_secs(1);

pub struct RemoteLoop {
    remote: RemoteClusterConfig,
    clock: ClusterClock,
    survey: Survey,
    health: HealthMonitor,
    intended: IntendedList,
    /// The survey's connections.
    connections: ClientConnections,
    commands: CommandRunner,
    schemas: SchemaService,
    transfers: RunningTransfers,
    group_resets: GroupResets,
    write_queue: WriteQueue,
    waiters: CommandWaiters,
    event_log: EventLog,
    publisher: SnapshotPublisher,
    lock: WriteLock,
    /// Commands under way.
    running: BTreeMap<CommandId, CommandEffect>,
    refresh_at: Option<Time>,
    /// When a snapshot was last wanted.
    last_wanted: Time,
    /// Deadline for closing.
    closing: Option<Time>,
}

impl RemoteLoop {
    /// Creates the loop, and returns it with the receiver of its connection events.
    pub fn new(
        remote: RemoteClusterConfig,
        survey: Survey,
        mut publisher: SnapshotPublisher,
        waiters: CommandWaiters,
        requests: mpsc::Sender<ClusterRequest>,
    ) -> (RemoteLoop, mpsc::Receiver<ConnectionEvent>) {
        let (events, incoming) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        let connections = ClientConnections::new(events, Some(remote.access.clone()));
        let clock = ClusterClock::new();
        // The budget usage is published once a second.
        publisher.set_counters_watched(true);
        let event_loop = RemoteLoop {
            commands: CommandRunner::new(remote.access.servers.clone(), connections.sibling()),
            connections,
            last_wanted: clock.now(),
            schemas: SchemaService::for_remote_cluster(
                requests.clone(),
                remote.access.registry.clone(),
            ),
            intended: IntendedList::load(remote.intended_file.clone()),
            remote,
            clock,
            survey,
            health: HealthMonitor::default(),
            group_resets: GroupResets::new(requests.clone()),
            write_queue: WriteQueue::new(requests.clone()),
            transfers: RunningTransfers::new(requests),
            waiters,
            event_log: EventLog::default(),
            publisher,
            lock: WriteLock::default(),
            running: BTreeMap::new(),
            refresh_at: None,
            closing: None,
        };
        (event_loop, incoming)
    }

    /// Runs until `closed` resolves.
    pub async fn run(
        mut self,
        mut requests: mpsc::Receiver<ClusterRequest>,
        mut events: mpsc::Receiver<ConnectionEvent>,
        mut closed: oneshot::Receiver<()>,
    ) {
        while self.step(self.clock.now()) {
            tokio::select! {
                Some(request) = requests.recv() => self.on_request(self.clock.now(), request),
                Some(event) = events.recv() => self.on_event(self.clock.now(), event),
                _ = &mut closed, if self.closing.is_none() => self.close(self.clock.now()),
                () = tokio::time::sleep_until(self.next_due()) => {
                    let now = self.clock.now();
                    // Remote brokers do not report their locks.
                    self.commands.follow_share_locks(now, &[]);
                    self.commands.on_time(now);
                }
            }
        }
    }

    /// Runs the work that is due. Returns false once closing is complete.
    fn step(&mut self, now: Time) -> bool {
        self.commands.set_wall_offset(self.clock.wall_offset());
        self.commands.supply_schemas(now, &mut self.schemas);
        for result in self.commands.take_results() {
            self.complete_command(now, result);
        }
        self.step_survey(now);
        if let RemoteState::Refused(failure) = self.survey.state().clone() {
            self.abandon_commands(now, &failure);
        }
        if self.check_is_open().is_err() {
            self.lock.unlocked_until = self.lock.unlocked_until.map(|_| now);
        }
        let has_relocked = self.lock.relock_if_expired(now);
        if has_relocked {
            self.commands.stop_clients(now);
            for event in self.group_resets.on_locked(now) {
                self.event_log.push_event(None, now, event);
            }
            self.transfers.cancel_imports();
            self.publisher.mark_changed();
        }
        if self.commands.take_changed() {
            self.publisher.mark_changed();
        }
        // Publish even if the snapshot is unread: a copy takes the lock state from the cluster's last snapshot.
        if has_relocked
            || self
                .publisher
                .due()
                .is_some_and(|due| due <= Instant::now())
        {
            let snapshot = self.snapshot(now);
            self.publisher.publish(snapshot);
        }
        let is_busy = self.commands.is_finishing()
            || self.commands.is_producing()
            || self.transfers.any_running();
        self.closing
            .is_none_or(|deadline| is_busy && now < deadline)
    }

    /// Another cluster may respond at these addresses, so not even the requests under way are retried.
    fn abandon_commands(&mut self, now: Time, failure: &Failure) {
        self.commands = CommandRunner::new(
            self.remote.access.servers.clone(),
            self.connections.sibling(),
        );
        self.transfers.cancel_all();
        while let Some((id, _)) = self.running.pop_first() {
            self.complete_command(now, CommandResult::failed(id, failure.clone()));
        }
    }

    fn step_survey(&mut self, now: Time) {
        if self.publisher.is_wanted() {
            self.last_wanted = now;
        }
        // While klar may write, it has to notice if another cluster responds.
        self.survey.set_suspended(
            self.lock.unlocked_until.is_none() && self.last_wanted.plus_ms(IDLE_AFTER_MS) <= now,
        );
        if self.refresh_at.take_if(|at| *at <= now).is_some() {
            self.survey.refresh();
        }
        while let Some(action) = self.survey.poll_action(now) {
            self.connections.execute(OwnClientId::Survey, action);
        }
        for event in self.survey.take_events() {
            self.event_log.push_event(None, now, event);
        }
        if self.survey.take_changed() {
            self.publisher.mark_changed();
        } else if self.survey.next_wakeup().is_some() {
            self.publisher.mark_idle_traffic();
        }
    }

    fn next_due(&self) -> Instant {
        let wakeups = [self.survey.next_wakeup(), self.commands.next_wakeup()];
        let wakeups = wakeups
            .into_iter()
            .filter_map(|time| self.clock.instant_of(time?));
        let deadlines = wakeups.map(Instant::from_std).chain(self.publisher.due());
        deadlines.fold(Instant::now() + MAX_SLEEP, Instant::min)
    }

    fn on_event(&mut self, now: Time, incoming: ConnectionEvent) {
        if incoming.0 != OwnClientId::Survey {
            return self.commands.on_event(now, incoming);
        }
        if !self.connections.accept_event(&incoming) {
            return;
        }
        match incoming {
            (
                _,
                link,
                LinkEvent::Disconnected {
                    access_error: Some(trouble),
                    ..
                },
            ) => {
                self.survey
                    .on_dial_failed(now, link, trouble.failure, trouble.is_final);
            }
            (_, link, event) => deliver_event(&mut self.survey, now, link, event),
        }
    }

    /// A caller may have hung up, so failed replies are ignored.
    fn on_request(&mut self, now: Time, request: ClusterRequest) {
        self.commands.set_wall_offset(self.clock.wall_offset());
        let is_step = matches!(request, ClusterRequest::RunStep(..));
        match request {
            ClusterRequest::Command(id, command) => self.run_command(now, id, command),
            ClusterRequest::Run(command, reply) | ClusterRequest::RunStep(command, reply) => {
                let id = self.waiters.register(reply, is_step);
                self.run_command(now, id, command);
            }
            ClusterRequest::Focus(focus) => {
                self.survey.set_focus(now, focus);
                self.publisher.mark_changed();
            }
            ClusterRequest::VisibleRows(visible_rows) => {
                self.survey.set_visible_rows(now, visible_rows)
            }
            ClusterRequest::NextSnapshot => self.publisher.on_read(std::iter::empty()),
            ClusterRequest::OnUpdate(wake) => self.publisher.on_update(wake),
            ClusterRequest::ConnectInfo(reply) => {
                drop(reply.send(ConnectInfo::from_access(self.remote.access.clone())))
            }
            ClusterRequest::Snapshot(reply) => drop(reply.send(FreshSnapshot {
                snapshot: self.snapshot(now),
                late_broker: None,
            })),
            ClusterRequest::Transfer(id, update) => {
                let result = self.transfers.on_update(id, update);
                self.on_job_progress(now, result);
            }
            ClusterRequest::Schemas(update) => {
                let result = self.schemas.on_update(update);
                self.on_job_progress(now, result);
            }
            ClusterRequest::GroupReset(id, update) => {
                let (event, result) = self.group_resets.on_update(now, id, update);
                if let Some(event) = event {
                    self.event_log.push_event(None, now, event);
                }
                self.on_job_progress(now, result);
            }
            ClusterRequest::TopicFollowed(id, preparer) => {
                let outcomes = self.write_queue.on_followed(id, *preparer);
                self.run_queued(now, outcomes);
            }
            ClusterRequest::Stop { .. } => self.close(now),
            // These come from start files, `klar ctl` and signals, which belong to klar's own cluster.
            ClusterRequest::Files(_, reply) => drop(reply.send(Err(local_only_failure()))),
            ClusterRequest::Read(.., reply) => {
                let id = self.waiters.register(reply, true);
                self.complete_command(now, CommandResult::failed(id, local_only_failure()));
            }
            ClusterRequest::StartFileJobFinished(..)
            | ClusterRequest::BrokerQueues(_)
            | ClusterRequest::Registry(_)
            | ClusterRequest::Traffic(_)
            | ClusterRequest::ClientProcesses(_)
            | ClusterRequest::InspectedRecords(_)
            | ClusterRequest::ConnectStatuses(_)
            | ClusterRequest::Viewer(..)
            | ClusterRequest::Check(_)
            | ClusterRequest::StartRecording(_)
            | ClusterRequest::FinishStartup(_)
            | ClusterRequest::SnapshotTimeout(..)
            | ClusterRequest::Readiness(_)
            | ClusterRequest::Recording(_)
            | ClusterRequest::LastEventBeforeReset(_)
            | ClusterRequest::HandleSignals { .. } => {}
        }
    }

    /// `result` is set if the job has ended.
    fn on_job_progress(&mut self, now: Time, result: Option<CommandResult>) {
        if let Some(result) = result {
            self.complete_command(now, result);
        }
        self.publisher.mark_changed();
    }

    fn run_command(&mut self, now: Time, id: CommandId, mut command: Command) {
        let effect = command.effect();
        if let Err(failure) = self.check_is_open().and(self.lock.check(now, effect)) {
            return self.complete_command(now, CommandResult::failed(id, failure));
        }
        self.running.insert(id, effect);
        if let Command::CreateTopic { name, .. } | Command::DeleteTopic { name, .. } = &command {
            self.survey.expect_change(now, name);
        }
        if let Command::DeleteTopic { now: at_once, .. } = &mut command {
            // A delayed deletion could outlast the unlocked period.
            *at_once = true;
        }
        let result = match route(command) {
            RoutedCommand::Client(command) => {
                self.commands.run(now, id, command);
                None
            }
            RoutedCommand::Search(request) => {
                let (slot, formats) = (request.slot, Arc::clone(self.schemas.formats()));
                let plan = SearchPlan::for_request(request, &formats, || self.snapshot(now));
                let start = BrowseCommand::Start(plan);
                self.commands
                    .run(now, id, ClientCommand::Browse(slot, start));
                None
            }
            RoutedCommand::Count(request) => Some(self.transfers.set_count(
                id,
                request,
                self.schemas.formats(),
            )),
            RoutedCommand::Schemas(command) => self.schemas.run(id, command),
            RoutedCommand::Transfer(command) => self.transfers.run(now, id, command),
            RoutedCommand::GroupReset(command) => self.group_resets.run(now, id, command),
            RoutedCommand::SetIntended(request) => {
                let now = self.clock.wall_offset().wall_time(now);
                Some(self.intended.run(now, id, request))
            }
            RoutedCommand::Write(command) => {
                let outcomes = self.write_queue.run(id, command);
                return self.run_queued(now, outcomes);
            }
            RoutedCommand::Invalid(failure) => Some(CommandResult::failed(id, failure)),
            RoutedCommand::Unlock { minutes } => Some(match self.lock.unlock_for(now, minutes) {
                Ok(sentence) => CommandResult::done(id, sentence),
                Err(failure) => CommandResult::failed(id, failure),
            }),
            RoutedCommand::Local(_) => Some(CommandResult::failed(id, local_only_failure())),
        };
        if let Some(result) = result {
            self.complete_command(now, result);
        }
        self.publisher.mark_changed();
    }

    /// The cluster may have been locked, or its commands abandoned, while a write has waited.
    fn run_queued(&mut self, now: Time, outcomes: Vec<QueuedOutcome>) {
        for outcome in outcomes {
            match outcome {
                QueuedOutcome::Ready(id, command) if let Some(effect) = self.running.get(&id) => {
                    match self.check_is_open().and(self.lock.check(now, *effect)) {
                        Ok(()) => self.commands.run(now, id, command),
                        Err(failure) => {
                            self.complete_command(now, CommandResult::failed(id, failure))
                        }
                    }
                }
                QueuedOutcome::Finished(result) if self.running.contains_key(&result.id) => {
                    self.complete_command(now, *result)
                }
                _ => {}
            }
        }
        self.publisher.mark_changed();
    }

    fn check_is_open(&self) -> Result<(), Failure> {
        match self.survey.state() {
            RemoteState::Refused(failure) => Err(failure.clone()),
            _ if self.closing.is_some() => Err(stopping_failure()),
            _ => Ok(()),
        }
    }

    fn complete_command(&mut self, now: Time, mut result: CommandResult) {
        if let Some(event) = self.waiters.take_event(&mut result) {
            self.event_log.push_event(None, now, event);
        }
        if self.running.remove(&result.id) == Some(CommandEffect::Writes) {
            self.survey.refresh();
            self.refresh_at = Some(now.plus_ms(REFRESH_DELAY_MS));
        }
        self.write_queue.add_retention_note(&mut result);
        if let Some(outcome) = self.waiters.complete(result) {
            self.event_log.push_outcome(outcome);
        }
        self.publisher.mark_changed();
    }

    fn close(&mut self, now: Time) {
        self.closing.get_or_insert(now.plus_ms(CLOSE_TIMEOUT_MS));
        self.transfers.cancel_all();
    }

    fn snapshot(&mut self, now: Time) -> Arc<ClusterSnapshot> {
        let mut extras = self.commands.snapshot_extras();
        self.write_queue.list_waiting(&mut extras.waiting_sends);
        let wall_offset = self.clock.wall_offset();
        let mut snapshot = ClusterSnapshot {
            pace: PaceSnapshot::with_wall_offset(wall_offset),
            event_number: self.event_log.last_event_number,
            events: self.event_log.events.iter().cloned().collect(),
            outcomes: self.event_log.outcomes.iter().cloned().collect(),
            health_memory: Arc::clone(self.health.memory()),
            intended_problems: Arc::clone(&self.intended.problems),
            browse: extras.browse,
            side_searches: extras.side_searches,
            producers: extras.producers,
            waiting_sends: extras.waiting_sends,
            consumers: extras.consumers,
            share_consumers: extras.share_consumers,
            transfers: self.transfers.snapshots(),
            count: self.transfers.count(),
            group_resets: self.group_resets.snapshots(),
            ..super::snapshot(
                &self.remote,
                &mut self.survey,
                now,
                self.lock.unlocked_until,
            )
        };
        if wall_offset.as_ms() != 0 {
            // Coordinators report a transaction's start by the wall clock.
            for transaction in &mut snapshot.transactions {
                let began = transaction.began.map(|began| WallTime(began.0));
                Arc::make_mut(transaction).began =
                    began.map(|began| wall_offset.cluster_time(began));
            }
        }
        self.commands.topic_events.complete_snapshot(&mut snapshot);
        let mut snapshot = self.schemas.complete_snapshot(snapshot);
        snapshot.record_labels = self.commands.label_lanes(now, &snapshot);
        self.commands
            .add_activity(now, &mut snapshot, None, &mut self.schemas);
        snapshot.consumer_output = self.commands.consumer_output(&mut self.schemas);

        // While the survey runs, there is a snapshot at least once a second.
        let has_offsets = snapshot
            .remote
            .iter()
            .any(|remote| !remote.described.is_empty());
        if (has_offsets || !snapshot.health_memory.is_empty())
            && self.health.is_sample_due(&snapshot)
        {
            let is_current = |group: &str| self.survey.has_current_offsets(now, group);
            self.health.observe_groups(&mut snapshot, &is_current);
        }
        Arc::new(snapshot)
    }
}
