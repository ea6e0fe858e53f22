//! Playback of recorded snapshots, with the rates, curves and request animations of that time.
//!
//! Playback starts at the chosen moment and continues snapshot by snapshot. Nothing is interpolated between two
//! snapshots; only the clock advances.

use std::sync::Arc;

use klar_base::ids::Time;
use klar_base::wall_clock::WallTime;
use klar_model::ClusterSnapshot;
use klar_query::history::MetricsHistory;
use klar_source::recorded::RecordedSource;
use klar_source::recording::{RecordedFrame, SnapshotRecording};

use crate::context::state::PlaybackPosition;

/// Rates are computed from the snapshots in this much wall time before a moment.
const RATE_WINDOW_US: u64 = 2_000_000;
/// Within that window, one snapshot per this interval is enough.
const RATE_SAMPLE_INTERVAL_US: u64 = 250_000;
/// A longer jump forward rebuilds the state instead of playing up to the target.
const MAX_CATCH_UP_US: u64 = 2_000_000;

/// The playback state, which is empty while the present is shown.
#[derive(Default)]
pub struct SnapshotPlayer {
    current: Option<PastMoment>,
    /// The wall time of the last frame.
    last_frame_at: Option<WallTime>,
}

/// One past moment, with everything that a view needs to draw it.
pub struct PastMoment {
    pub snapshot: Arc<ClusterSnapshot>,
    pub history: MetricsHistory,
    /// Cluster time.
    pub now: Time,
    /// The wall time at that moment, against which rates are measured.
    pub recorded_wall_time: WallTime,
    pub source: RecordedSource,
    /// The time of `snapshot`.
    snapshot_time: Time,
}

impl SnapshotPlayer {
    /// Advances `looking` if it is playing and returns the moment to draw; `None` means the present. Call once per
    /// frame.
    pub fn update(
        &mut self,
        looking: &mut Option<PlaybackPosition>,
        recording: &SnapshotRecording,
        present: &MetricsHistory,
        wall: WallTime,
    ) -> Option<&PastMoment> {
        let passed_us = self.last_frame_at.map_or(0, |drawn| wall.since_us(drawn));
        self.last_frame_at = Some(wall);
        let nth = looking
            .as_mut()
            .and_then(|looking| advance_position(looking, recording, passed_us));
        let (Some(looking), Some(nth)) = (looking.as_ref(), nth) else {
            *looking = None;
            self.current = None;
            return None;
        };
        let moment = recording.frame(nth)?;
        let follows = |shown: &PastMoment| {
            let near = moment.seen.since_us(shown.recorded_wall_time) <= MAX_CATCH_UP_US;
            shown.snapshot_time <= moment.at && near
        };
        let mut shown = match self.current.take().filter(follows) {
            Some(shown) => shown,
            None => PastMoment::seek(recording, nth, present)?,
        };
        shown.advance_to(recording, nth);
        shown.now = looking.at;
        shown.recorded_wall_time = wall_time_at(recording, nth, looking.at);
        shown
            .history
            .observe(shown.now, shown.recorded_wall_time, &shown.snapshot);
        Some(self.current.insert(shown))
    }

    pub fn current(&self) -> Option<&PastMoment> {
        self.current.as_ref()
    }
}

impl PastMoment {
    /// Builds a moment without playing up to it.
    fn seek(
        recording: &SnapshotRecording,
        nth: usize,
        present: &MetricsHistory,
    ) -> Option<PastMoment> {
        let mut before = rate_snapshot_indices(recording, nth);
        let first = before.pop()?;
        let (moment, snapshot) = (recording.frame(first)?, recording.snapshot(first)?);
        let mut shown = PastMoment {
            history: present.as_of(moment.at, snapshot.event_number),
            now: moment.at,
            recorded_wall_time: moment.seen,
            source: RecordedSource::new(Arc::clone(&snapshot)),
            snapshot_time: moment.at,
            snapshot,
        };
        while let Some(nth) = before.pop() {
            shown.apply_snapshot(recording, nth);
        }
        Some(shown)
    }

    /// Applies every snapshot up to this one.
    fn advance_to(&mut self, recording: &SnapshotRecording, nth: usize) {
        let next = recording
            .index_at(self.snapshot_time)
            .map_or(0, |shown| shown + 1);
        for nth in next..=nth {
            self.apply_snapshot(recording, nth);
        }
    }

    fn apply_snapshot(&mut self, recording: &SnapshotRecording, nth: usize) {
        let (Some(moment), Some(snapshot)) = (recording.frame(nth), recording.snapshot(nth)) else {
            return;
        };
        self.history.observe(moment.at, moment.seen, &snapshot);
        self.source = RecordedSource::new(Arc::clone(&snapshot));
        self.snapshot = snapshot;
        self.snapshot_time = moment.at;
    }
}

/// Advances the playback position by the elapsed time, within the recording, and returns the index of the snapshot to
/// show.
fn advance_position(
    looking: &mut PlaybackPosition,
    recording: &SnapshotRecording,
    passed_us: u64,
) -> Option<usize> {
    let (first, last) = recording.span()?;
    if looking.is_playing {
        let passed_us = passed_us / u64::from(looking.slowdown.max(1));
        looking.at = looking.at.plus_us(passed_us);
    }
    if looking.at >= last {
        looking.is_playing = false;
    }
    looking.at = looking.at.clamp(first, last);
    let nth = recording.index_at(looking.at)?;
    // Skip gaps in which nothing was recorded.
    let next = recording.frame(nth + 1).filter(|next| next.unseen_before);
    if let Some(next) = next.filter(|_| looking.is_playing) {
        looking.at = next.at;
        return Some(nth + 1);
    }
    Some(nth)
}

/// The indices of the snapshots from which rates are computed, newest first. Always includes `nth`.
pub fn rate_snapshot_indices(recording: &SnapshotRecording, nth: usize) -> Vec<usize> {
    let mut leading = vec![nth];
    let seen = |nth: usize| {
        recording
            .frame(nth)
            .map_or(WallTime(0), |moment| moment.seen)
    };
    let mut last = seen(nth);
    for before in (0..nth).rev() {
        if last.since_us(seen(before)) >= RATE_SAMPLE_INTERVAL_US {
            last = seen(before);
            leading.push(before);
        }
        if seen(nth).since_us(last) >= RATE_WINDOW_US {
            break;
        }
    }
    leading
}

/// The wall time that corresponds to `at`, between snapshot `nth` and the next one.
fn wall_time_at(recording: &SnapshotRecording, nth: usize, at: Time) -> WallTime {
    let Some(moment) = recording.frame(nth) else {
        return WallTime::default();
    };
    let seen = moment.seen.plus_us(at.since_us(moment.at));
    let next = recording.frame(nth + 1);
    next.map_or(seen, |next: &RecordedFrame| seen.min(next.seen))
}
