//! Gives a test and its window the snapshots of a running cluster or of a recording.
//!
//! While a recording is made, the test sees only the snapshots that are stored, one for each try of a wait. So its replay
//! draws the same frames. A window that later needs more frames gets them, because a snapshot waits for the commands and
//! the focus that came before it.

use std::fmt::Display;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use klar_cluster::{Cluster, ClusterLink};
use klar_model::{ClusterSnapshot, Command, CommandId, SnapshotFocus};
use klar_source::{SnapshotSource, SourceCapabilities};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::recording::{RENEWAL, RecordedCall, RecordedSnapshot, TestRecording, shortened};

/// Without a new event or outcome, the pause before the next snapshot doubles up to its limit. That keeps recordings small.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(40);

#[derive(Clone, Copy, PartialEq)]
enum ClusterMode {
    Running,
    Recording,
    Replaying,
}

/// The lock is for the window's `egui::Context`, through which a wait finds its cluster. Only the test's thread takes it.
#[derive(Clone)]
pub struct ClusterSource(Arc<Mutex<TimelineState>>);

struct TimelineState {
    mode: ClusterMode,
    /// `None` in a replay, and after the test.
    cluster: Option<Cluster>,
    link: Option<ClusterLink>,
    recording: TestRecording,
    /// How far the test has come.
    waits: usize,
    calls: usize,
    moments: usize,
    focus: String,
    started: Instant,
    pause: Duration,
}

impl TimelineState {
    fn cluster(&self) -> &Cluster {
        self.cluster.as_ref().expect("the cluster is running")
    }

    fn moment(&self) -> Option<&RecordedSnapshot> {
        self.recording.moments[..self.moments].last()
    }

    fn latest(&self) -> Arc<ClusterSnapshot> {
        match (self.moment(), &self.link) {
            (Some(moment), _) => Arc::clone(&moment.snapshot),
            (None, Some(link)) if self.mode == ClusterMode::Running => link.latest(),
            (None, _) => Arc::default(),
        }
    }

    fn record_moment(&mut self) {
        self.store_moment(self.cluster().snapshot().unwrap());
    }

    fn store_moment(&mut self, snapshot: Arc<ClusterSnapshot>) {
        self.recording.moments.push(RecordedSnapshot {
            waits: self.waits,
            calls: self.calls,
            focus: self.focus.clone(),
            snapshot,
            elapsed_ms: self.started.elapsed().as_millis() as u64,
        });
        self.moments += 1;
    }

    fn sleep_until_change(&mut self) {
        let seen = self.latest();
        let deadline = Instant::now() + self.pause;
        self.pause = MAX_PAUSE.min(2 * self.pause);

        while Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
            let now = self.cluster().link.latest();
            let has_outcome = now.time >= seen.time && now.outcomes.last() != seen.outcomes.last();
            if has_outcome || now.event_number > seen.event_number {
                return;
            }
        }
    }

    /// Goes to the next snapshot, or says what that waits for.
    fn replay_moment(&mut self) -> Result<(), String> {
        let next = self.recording.moments.get(self.moments);
        let Some(next) = next.filter(|next| next.waits <= self.waits) else {
            return Err("The recording has no more snapshots for this wait.".to_owned());
        };

        if self.calls < next.calls {
            let awaited = &self.recording.calls[self.calls].what;
            return Err(format!("The recording waits for {awaited}."));
        }
        // A window that is ahead of its recording may have left that focus already.
        if next.waits == self.waits && next.focus != self.focus {
            return Err(format!("The recording waits for the focus {}.", next.focus));
        }

        self.moments += 1;
        Ok(())
    }
}

impl ClusterSource {
    pub(super) fn running(cluster: Cluster) -> ClusterSource {
        ClusterSource::new(
            ClusterMode::Running,
            Some(cluster),
            TestRecording::default(),
        )
    }

    pub(super) fn recording(cluster: Cluster) -> ClusterSource {
        ClusterSource::new(
            ClusterMode::Recording,
            Some(cluster),
            TestRecording::default(),
        )
    }

    pub(super) fn replaying(recording: TestRecording) -> ClusterSource {
        ClusterSource::new(ClusterMode::Replaying, None, recording)
    }

    fn new(mode: ClusterMode, cluster: Option<Cluster>, recording: TestRecording) -> ClusterSource {
        ClusterSource(Arc::new(Mutex::new(TimelineState {
            mode,
            link: cluster.as_ref().map(|cluster| cluster.link.clone()),
            cluster,
            recording,
            waits: 0,
            calls: 0,
            moments: 0,
            focus: String::new(),
            started: Instant::now(),
            pause: FIRST_PAUSE,
        })))
    }

    fn timeline(&self) -> MutexGuard<'_, TimelineState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The time of the window's clock, or `None` if that runs by itself.
    pub fn elapsed(&self) -> Option<Duration> {
        let timeline = self.timeline();
        let elapsed_ms = timeline.moment().map_or(0, |moment| moment.elapsed_ms);
        (timeline.mode != ClusterMode::Running).then_some(Duration::from_millis(elapsed_ms))
    }

    /// A story plays by frames, and each frame of a wait needs a snapshot.
    pub fn shorten_pause(&self) {
        self.timeline().pause = FIRST_PAUSE;
    }

    pub(super) fn call<T: Serialize + DeserializeOwned>(
        &self,
        what: &str,
        action: impl FnOnce(&Cluster) -> T,
    ) -> T {
        let mut timeline = self.timeline();
        let index = timeline.calls;
        timeline.calls += 1;
        timeline.pause = FIRST_PAUSE;
        let what = shortened(what);

        match timeline.mode {
            ClusterMode::Running => action(timeline.cluster()),
            ClusterMode::Recording => {
                let returned = action(timeline.cluster());
                let result = serde_json::to_value(&returned).unwrap();
                timeline.recording.calls.push(RecordedCall { what, result });
                returned
            }
            ClusterMode::Replaying => {
                let recorded = timeline.recording.calls.get(index);
                assert_eq!(Some(&what), recorded.map(|call| &call.what), "{RENEWAL}");
                serde_json::from_value(recorded.unwrap().result.clone()).expect(RENEWAL)
            }
        }
    }

    /// Records a snapshot that another source makes of the cluster. A recording has one list of events, so only one of
    /// its sources may report any.
    pub fn capture(
        &self,
        what: &str,
        take: impl FnOnce(&Cluster) -> Arc<ClusterSnapshot>,
    ) -> Arc<ClusterSnapshot> {
        let mut taken = None;
        self.call(what, |cluster| taken = Some(take(cluster)));

        match self.begin_wait() {
            ClusterMode::Running => return taken.unwrap(),
            ClusterMode::Recording => self.timeline().store_moment(taken.unwrap()),
            ClusterMode::Replaying => while self.timeline().replay_moment().is_ok() {},
        }
        self.latest()
    }

    /// The first try has the present snapshot, and each later one has the next.
    #[track_caller]
    pub fn eventually_ok<T, E: Display>(
        &self,
        what: &str,
        mut probe: impl FnMut() -> Result<T, E>,
    ) -> T {
        let mode = self.begin_wait();
        let mut is_first = true;

        klar_testing::eventually_ok(what, || {
            if mode == ClusterMode::Recording && !std::mem::take(&mut is_first) {
                let mut timeline = self.timeline();
                timeline.sleep_until_change();
                timeline.record_moment();
            }

            // A replay sleeps only if it is held up, for instance by a thread of the window.
            loop {
                let state = match probe() {
                    Ok(value) => return Ok(value),
                    Err(state) => state,
                };
                if mode != ClusterMode::Replaying {
                    return Err(state.to_string());
                }
                if let Err(obstacle) = self.timeline().replay_moment() {
                    return Err(format!("{state}\n{obstacle}\n{RENEWAL}"));
                }
            }
        })
    }

    fn begin_wait(&self) -> ClusterMode {
        let mut timeline = self.timeline();
        timeline.waits += 1;
        timeline.pause = FIRST_PAUSE;
        timeline.mode
    }

    #[track_caller]
    pub(super) fn wait_until(
        &self,
        what: &str,
        test: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Arc<ClusterSnapshot> {
        match self.begin_wait() {
            ClusterMode::Running => {
                return self.timeline().cluster().wait_until(what, test).unwrap();
            }
            ClusterMode::Recording => self.timeline().record_moment(),
            ClusterMode::Replaying => while self.timeline().replay_moment().is_ok() {},
        }
        self.eventually_ok(what, || {
            Some(self.latest()).filter(|now| test(now)).ok_or("")
        })
    }

    pub(super) fn take_cluster(&self) -> Option<Cluster> {
        self.timeline().cluster.take()
    }

    /// Stores a new recording, or checks that a replay has made all its calls.
    pub(super) fn finish(&self, destination: Option<&Path>) {
        let timeline = self.timeline();
        if let Some(missing) = timeline.recording.calls.get(timeline.calls) {
            panic!("the test has ended without {}\n{RENEWAL}", missing.what);
        }
        if let Some(path) = destination {
            timeline.recording.store(path);
        }
    }
}

impl SnapshotSource for ClusterSource {
    fn latest(&self) -> Arc<ClusterSnapshot> {
        self.timeline().latest()
    }

    fn set_focus(&self, focus: SnapshotFocus) {
        let mut timeline = self.timeline();
        timeline.focus = without_layout(&focus);
        if let Some(link) = &timeline.link {
            link.set_focus(focus);
        }
    }

    fn send(&self, command: Command) -> Option<CommandId> {
        let what = serde_json::to_string(&command).unwrap();
        self.call(&what, |cluster| cluster.link.send(command))
    }

    fn abilities(&self) -> SourceCapabilities {
        SourceCapabilities::ALL
    }

    fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>) {
        if let Some(link) = &self.timeline().link {
            link.on_news(wake);
        }
    }
}

/// What a window looks at, without the ranges of its lanes, which depend on the layout.
fn without_layout(focus: &SnapshotFocus) -> String {
    let lanes = focus.lanes.iter().map(|lane| lane.topic.clone());
    let record = focus.record.iter().map(|record| format!("{record:?}"));
    let segment = focus.segment.iter().map(|segment| format!("{segment:?}"));
    let files = focus
        .files
        .iter()
        .map(|broker| format!("files of {broker}"));
    Vec::from_iter(lanes.chain(record).chain(segment).chain(files)).join(", ")
}

/// A replay whose only snapshot follows `FreezeReplication`.
fn replay_of_a_freeze() -> ClusterSource {
    let call = RecordedCall {
        what: serde_json::to_string(&Command::FreezeReplication).unwrap(),
        result: 7.into(),
    };
    let moment = RecordedSnapshot {
        waits: 1,
        calls: 1,
        focus: String::new(),
        elapsed_ms: 250,
        snapshot: Arc::default(),
    };
    ClusterSource::replaying(TestRecording {
        calls: vec![call],
        moments: vec![moment],
    })
}

#[test]
fn a_snapshot_and_its_time_come_only_after_the_recorded_command() {
    let source = replay_of_a_freeze();
    let mut times = Vec::new();
    source.eventually_ok("the snapshot", || {
        times.push(source.elapsed().unwrap().as_millis());
        if times.len() == 3 {
            assert_eq!(source.send(Command::FreezeReplication), Some(CommandId(7)));
        }
        if times.len() == 4 { Ok(()) } else { Err("") }
    });
    assert_eq!(times, [0, 0, 0, 250]);
}

#[test]
#[should_panic(expected = "make recordings")]
fn another_command_fails_a_replay() {
    replay_of_a_freeze().send(Command::ThawReplication);
}

#[test]
#[should_panic(expected = "the test has ended without")]
fn a_missing_command_fails_a_replay() {
    replay_of_a_freeze().finish(None);
}
