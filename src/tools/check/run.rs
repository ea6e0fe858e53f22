//! One run of the program: passes its requests on, holds those at a breakpoint, and keeps the history and the recording.
//!
//! Everything happens on the caller's thread, in [`ScenarioRun::step`]. Whatever waits calls that in a loop, so the
//! program's other requests continue while a scenario kills a broker.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant, UNIX_EPOCH};

use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time, TopicId};
use klar_cluster::{Cluster, ClusterError, TopicRecord};
use klar_model::{ClusterSnapshot, Command, CommandSuccess, EventKind, ShareCommand};
use klar_runtime::{HeldRequest, HoldPoint};
use klar_source::recording::SnapshotRecorder;

use crate::baseline::BaselineRun;
use crate::history::{HistoryEntry, HistoryEvent, PartitionOffsets, RequestOutcome};
use crate::plan::{CheckError, CheckPlan, CheckProgress};
use crate::program::{RunEnvironment, SupervisedProgram, exit_text};
use crate::requests::{MAX_HISTORY_BYTES, ProgramRequest, RequestTracker};

/// How long a step waits for a request.
const STEP_INTERVAL: Duration = Duration::from_millis(5);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// A fault strikes once the program has passed this fraction of its records, so that work lies on both sides of it.
const STRIKE_DIVISOR: usize = 3;

/// What all runs of a check share.
#[derive(Clone, Copy)]
pub struct CheckContext<'a> {
    pub cluster: &'a Cluster,
    pub plan: &'a CheckPlan,
    pub interrupted: &'a AtomicBool,
    pub on_progress: &'a dyn Fn(CheckProgress<'_>),
}

/// A dangerous point at which requests are held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestBreakpoint {
    /// Before the broker appends output.
    Write,
    /// After it has appended output, before the program knows.
    WriteResponse,
    /// Before the program gets input.
    ReadResponse,
    /// Before it gets input that it has acquired in a share group.
    Acquisition,
    /// Before an OffsetCommit or TxnOffsetCommit request for the input.
    Offsets,
    /// Before the request that makes input offsets count: OffsetCommit, or EndTxn if they are in a transaction. In a share
    /// group, that is a request which accepts or rejects input.
    Commit,
    /// After that request, before the program knows.
    CommitResponse,
    /// Before an EndTxn request that commits.
    TransactionCommit,
}

/// The input as it was when the run began.
#[derive(Debug, Default)]
pub struct RunInput {
    /// Sorted by partition and offset.
    pub records: Vec<TopicRecord>,
    /// The offset after the last record of each partition that has records.
    pub ends: PartitionOffsets,
}

impl RunInput {
    pub fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for record in &self.records {
            (&record.key, &record.value).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// How many records lie before these offsets.
    pub fn count_before(&self, offsets: &PartitionOffsets) -> usize {
        let index_of = |position: (PartitionIndex, Offset)| {
            let records = &self.records;
            records.partition_point(|record| (record.partition, record.offset) < position)
        };
        let counts = offsets.iter().map(|(partition, offset)| {
            index_of((*partition, *offset)).saturating_sub(index_of((*partition, Offset(0))))
        });
        counts.sum()
    }
}

pub struct ScenarioRun<'a> {
    pub context: CheckContext<'a>,
    /// `None` in the first run without faults.
    pub baseline: Option<&'a BaselineRun>,
    pub environment: RunEnvironment,
    pub input: RunInput,
    pub tracker: RequestTracker,
    pub program: SupervisedProgram,
    pub recorder: SnapshotRecorder,
    /// It may be a few steps old.
    pub snapshot: Arc<ClusterSnapshot>,
    /// The time of the run at which it times out.
    pub deadline: Duration,
    title: &'a str,
    began: Instant,
    last_progress: Duration,
    requests: Receiver<HeldRequest>,
    breakpoint: Option<RequestBreakpoint>,
    /// The requests at the breakpoint, with their entries in the history.
    held: Vec<(HeldRequest, Range<usize>)>,
    seeded_groups: BTreeSet<String>,
}

impl<'a> ScenarioRun<'a> {
    pub fn new(
        context: CheckContext<'a>,
        title: &'a str,
        baseline: Option<&'a BaselineRun>,
        environment: RunEnvironment,
    ) -> ScenarioRun<'a> {
        let (plan, link) = (context.plan, &context.cluster.link);
        ScenarioRun {
            context,
            baseline,
            environment,
            input: RunInput::default(),
            tracker: RequestTracker::new(plan.input.as_deref(), plan.output_topic()),
            program: SupervisedProgram::default(),
            recorder: SnapshotRecorder::default(),
            snapshot: link.latest(),
            deadline: plan.timeout,
            title,
            began: Instant::now(),
            last_progress: Duration::ZERO,
            requests: link.hold_requests(),
            breakpoint: None,
            held: Vec::new(),
            seeded_groups: BTreeSet::new(),
        }
    }

    /// Starts the run's clock and its recording, once the cluster is in its initial state.
    pub fn begin(&mut self) -> Result<(), CheckError> {
        self.refresh_snapshot()?;
        (self.began, self.last_progress) = (Instant::now(), Duration::ZERO);
        self.recorder = SnapshotRecorder::default();
        self.record_snapshot(false);
        Ok(())
    }

    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Handles at most one request, and whatever else is due.
    pub fn step(&mut self) -> Result<(), CheckError> {
        if self.context.interrupted.load(Ordering::Relaxed) {
            return Err(CheckError::Interrupted);
        }
        if let Ok(request) = self.requests.recv_timeout(STEP_INTERVAL) {
            self.on_request(request);
        }
        if self.tracker.bytes > MAX_HISTORY_BYTES {
            return Err(CheckError::new(format!(
                "The program sent more than {} MiB in one run. Give it less input.",
                MAX_HISTORY_BYTES >> 20
            )));
        }
        let elapsed = self.elapsed();
        if let Some(status) = self.program.poll_exit(elapsed)? {
            let (how, is_success) = (exit_text(status), status.success());
            self.log_step(&format!("The program exited {how}."), false);
            self.tracker
                .on_event(elapsed, HistoryEvent::ProgramExited { how, is_success });
        }
        let latest = self.context.cluster.link.latest();
        if latest.time > self.snapshot.time {
            self.snapshot = latest;
        }
        self.record_snapshot(false);
        if elapsed >= self.last_progress + PROGRESS_INTERVAL {
            self.last_progress = elapsed;
            (self.context.on_progress)(CheckProgress::Running {
                title: self.title,
                elapsed,
                requests: self.tracker.request_count,
            });
        }
        Ok(())
    }

    /// With `is_last`, the recorder keeps the snapshots that it has not decided on yet.
    pub fn record_snapshot(&mut self, is_last: bool) {
        let wall_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
        let wall = Time(i64::try_from(wall_us).unwrap_or(i64::MAX));
        self.recorder.observe(wall, 0, &self.snapshot, is_last);
    }

    /// Steps until the condition holds or the time is over.
    pub fn step_until(
        &mut self,
        limit: Duration,
        is_met: impl Fn(&Self) -> bool,
    ) -> Result<(), CheckError> {
        let deadline = Instant::now() + limit;
        while !is_met(self) && Instant::now() < deadline {
            self.step()?;
        }
        Ok(())
    }

    /// Makes a blocking call on another thread, and steps until it returns. An error in a step stops the cluster, which ends
    /// the call.
    pub fn call<T: Send>(
        &mut self,
        call: impl FnOnce(&Cluster) -> Result<T, ClusterError> + Send,
    ) -> Result<T, CheckError> {
        let cluster = self.context.cluster;
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| call(cluster));
            while !thread.is_finished() {
                if let Err(error) = self.step() {
                    self.program.kill();
                    cluster.link.stop("the check has ended");
                    return Err(error);
                }
            }
            let result = thread.join();
            Ok(result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?)
        })
    }

    pub fn command(&mut self, command: Command) -> Result<CommandSuccess, CheckError> {
        let result = self.call(|cluster| Ok(cluster.link.run(command)))?;
        result.map_err(|failure| CheckError::new(failure.sentence()))
    }

    pub fn refresh_snapshot(&mut self) -> Result<(), CheckError> {
        let snapshot = self.call(Cluster::snapshot)?;
        if snapshot.time >= self.snapshot.time {
            self.snapshot = snapshot;
        }
        Ok(())
    }

    /// Adds a sentence to the cluster's events and to the program's output.
    pub fn log_step(&mut self, step: &str, is_fault: bool) {
        self.program.output.add_note(self.began.elapsed(), step);
        let step = step.to_owned();
        let link = &self.context.cluster.link;
        link.record_event(EventKind::CheckStep { step, is_fault });
    }

    /// Ends the requests of a broker that has just been killed, including those that it reported as it died.
    pub fn on_broker_down(&mut self, broker: BrokerId) {
        for request in self.requests.try_iter().collect::<Vec<_>>() {
            self.on_request(request);
        }
        self.tracker.on_broker_down(broker);
    }

    /// Holds every request that reaches this point from now on.
    pub fn set_breakpoint(&mut self, breakpoint: RequestBreakpoint) {
        self.breakpoint = Some(breakpoint);
    }

    /// The first request at the breakpoint, and the index of its first entry in the history.
    pub fn first_held(&self) -> Option<(&HeldRequest, usize)> {
        let (request, entries) = self.held.first()?;
        Some((request, entries.start))
    }

    /// Removes the breakpoint, and lets its requests continue.
    pub fn release(&mut self) {
        self.breakpoint = None;
        self.held.clear();
    }

    /// Removes the breakpoint, and closes the connections of its requests.
    pub fn discard_held(&mut self) {
        self.breakpoint = None;
        for (request, _) in self.held.drain(..) {
            self.tracker.on_discarded(&request.captured);
            request.discard();
        }
    }

    fn on_request(&mut self, held: HeldRequest) {
        let process = self.tracker.process_of(&held.captured);
        let is_of_killed = process.is_none_or(|process| self.program.was_killed(process));
        if held.point == HoldPoint::Arrived && is_of_killed {
            return held.discard();
        }
        let cluster = self.context.cluster;
        let snapshot = RefCell::new(Arc::clone(&self.snapshot));
        let topic_names = |id: TopicId| {
            let find = || {
                Some(
                    (snapshot.borrow().topics.iter().find(|t| t.id == id)?)
                        .name
                        .clone(),
                )
            };
            // The program may have created the topic a moment ago.
            find().or_else(|| {
                snapshot.replace(cluster.snapshot().ok()?);
                find()
            })
        };
        let Some(request) = ProgramRequest::new(&held.captured, &topic_names) else {
            return;
        };
        let entries = match held.point {
            HoldPoint::Arrived => {
                self.seed_offsets(request.consumer_groups(), false);
                self.seed_offsets(Vec::from_iter(request.joined_share_group()), true);
                self.tracker.on_arrival(self.began.elapsed(), &request)
            }
            HoldPoint::Handled => self.tracker.on_outcome(self.began.elapsed(), &request),
        };
        let mut new = self.tracker.history.entries[entries.clone()].iter();
        if new.any(|entry| self.is_at_breakpoint(held.point, entry)) {
            self.held.push((held, entries));
        }
    }

    /// Commits the start of the input for the program's groups, so that it finds a backlog, whatever its
    /// `auto.offset.reset`. A group that first appears after a restart gets none, as in production.
    fn seed_offsets(&mut self, groups: Vec<String>, are_share_groups: bool) {
        let Some(topic) = &self.context.plan.input else {
            return;
        };
        for group in groups {
            let is_first = self.tracker.process.number == 1;
            if !is_first || !self.seeded_groups.insert(group.clone()) {
                continue;
            }
            let (known, shared) = (
                self.snapshot.group(&group),
                self.snapshot.share_group(&group),
            );
            let has_offset = |index: PartitionIndex| {
                let shared = shared.and_then(|group| group.partition(topic, index));
                known.is_some_and(|group| group.offset(topic, index).is_some())
                    || shared.is_some_and(|partition| partition.start_offset.is_some())
            };
            let partitions = self.snapshot.topic(topic).into_iter();
            let partitions = partitions.flat_map(|topic| &topic.partitions);
            let offsets: Vec<_> = partitions
                .filter(|partition| !has_offset(partition.index))
                .map(|partition| (topic.clone(), partition.index, partition.log_start))
                .collect();
            if !offsets.is_empty() {
                let link = &self.context.cluster.link;
                // If this is rejected, the group has members already, and its own setting decides.
                let _ = link.run(if are_share_groups {
                    Command::Share(Box::new(ShareCommand::ResetOffsets { group, offsets }))
                } else {
                    Command::CommitOffsets { group, offsets }
                });
            }
        }
    }

    /// How many input records the program has tried to commit, accept or reject.
    pub fn committed_records(&self) -> usize {
        let committed = self.input.count_before(&self.tracker.requested_offsets);
        committed.max(self.tracker.shares.completed_count)
    }

    fn is_at_breakpoint(&self, point: HoldPoint, entry: &HistoryEntry) -> bool {
        let (Some(breakpoint), Some(baseline)) = (self.breakpoint, self.baseline) else {
            return false;
        };
        let tracker = &self.tracker;
        let has_sent_enough = tracker.sent_records > baseline.sent_records / STRIKE_DIVISOR;
        let committed = self.committed_records();
        let has_committed_enough = committed > baseline.committed_records / STRIKE_DIVISOR;
        let is_commit = match &entry.event {
            HistoryEvent::Commit(commit) => commit.transactional_id.is_none(),
            HistoryEvent::Acknowledge(sent) => sent.completed_ranges().next().is_some(),
            _ => entry.is_transaction_commit() && tracker.has_transactional_offsets,
        };
        let is_before = point == HoldPoint::Arrived;
        let is_after = !is_before && entry.outcome == RequestOutcome::Succeeded;
        match breakpoint {
            RequestBreakpoint::Write => is_before && entry.write().is_some() && has_sent_enough,
            RequestBreakpoint::WriteResponse => {
                is_after && entry.write().is_some() && has_sent_enough
            }
            RequestBreakpoint::ReadResponse => matches!(entry.event, HistoryEvent::Read { .. }),
            RequestBreakpoint::Acquisition => entry.delivery_count().is_some(),
            RequestBreakpoint::Offsets => {
                is_before && entry.commit().is_some() && has_committed_enough
            }
            RequestBreakpoint::Commit => is_before && is_commit && has_committed_enough,
            RequestBreakpoint::CommitResponse => is_after && is_commit && has_committed_enough,
            RequestBreakpoint::TransactionCommit => {
                is_before && entry.is_transaction_commit() && has_sent_enough
            }
        }
    }
}
