//! The history of snapshots that a window has seen in the last minutes.
//!
//! A [`SnapshotRecorder`] keeps them within limits of time and memory. A [`SnapshotRecording`] returns each one
//! unchanged, except that search results, the output of consumers and most traced requests are left out.

mod appendix;
mod deliveries;
mod discard;
mod failed_test;
mod file;
mod health;
mod lines;
mod memory_size;
mod reader;
mod recorder;
mod security;
mod stream;
mod traffic;
mod writer;

use std::collections::VecDeque;
use std::sync::Arc;

use klar_base::ids::Time;
use klar_base::wall_clock::WallTime;
use klar_model::{ClusterEvent, ClusterSnapshot, EVENTS_KEPT, EventCategory, EventSeverity};

pub use self::appendix::{MAX_SAVED_PARTITIONS, MAX_SAVED_REQUEST_DETAILS, RecordingAppendix};
pub use self::failed_test::FailedTest;
pub use self::lines::{MAGIC, RecordingError, to_json};
use self::memory_size::TopicSizes;
pub use self::recorder::{
    DENSE_AFTER_EVENT_US, KEPT_BYTES, KEPT_US, SnapshotRecorder, has_notable_event_after,
};
pub use self::stream::{SnapshotStreamReader, SnapshotStreamWriter};
pub use self::traffic::MAX_RECORDED_REQUESTS;

/// One broker's settings: name, value and whether it is the default.
type BrokerSettingList = Vec<(String, String, bool)>;

/// One recorded snapshot.
#[derive(Debug)]
pub struct RecordedFrame {
    /// The snapshot's cluster time, adjusted to be later than that of every earlier one, because time may be paused
    /// while messages are released one by one.
    pub at: Time,
    /// The wall-clock time at which the window saw it.
    pub seen: WallTime,
    /// Whether the recording has a gap before this snapshot.
    pub unseen_before: bool,
    /// The snapshot without its events, which the recording stores once for all, and without broker settings.
    snapshot: ClusterSnapshot,
    /// The settings of each broker. They change so rarely that most snapshots share them.
    settings: Arc<Vec<BrokerSettingList>>,
    /// The memory that no other snapshot shares.
    own_bytes: usize,
    /// Set when the frame is added to a recording.
    topic_sizes: TopicSizes,
}

/// Recorded snapshots, oldest first. A clone shares them.
#[derive(Debug, Clone, Default)]
pub struct SnapshotRecording {
    frames: VecDeque<Arc<RecordedFrame>>,
    /// The events up to the newest snapshot, oldest first.
    events: VecDeque<Arc<ClusterEvent>>,
    bytes: usize,
    /// What is wrong with the rest of the file that it was read from.
    damage: Option<String>,
    appendix: RecordingAppendix,
}

impl SnapshotRecording {
    pub fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// The number of snapshots.
    pub fn len(&self) -> usize {
        self.frames.len()
    }

    /// The memory in use. Shared parts are counted once.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// What is wrong with the file after the last readable snapshot; `None` if it was read to its end.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// All frames, oldest first.
    pub fn frames(&self) -> impl DoubleEndedIterator<Item = &RecordedFrame> + ExactSizeIterator {
        self.frames.iter().map(AsRef::as_ref)
    }

    /// The frame at this index.
    pub fn frame(&self, nth: usize) -> Option<&RecordedFrame> {
        self.frames.get(nth).map(AsRef::as_ref)
    }

    /// The times of the first and the last frame; `None` if the recording is empty.
    pub fn span(&self) -> Option<(Time, Time)> {
        Some((self.frames.front()?.at, self.frames.back()?.at))
    }

    /// The index of the snapshot that was current at `time`; `None` before the first.
    pub fn index_at(&self, time: Time) -> Option<usize> {
        let until = self.frames.partition_point(|frame| frame.at <= time);
        until.checked_sub(1)
    }

    /// The time of the first snapshot that includes the event with this number.
    pub fn time_of_event(&self, event: u64) -> Option<Time> {
        let is_before = |frame: &Arc<RecordedFrame>| frame.snapshot.event_number < event;
        let first = self.frames.partition_point(is_before);
        Some(self.frame(first)?.at)
    }

    /// The time of the first snapshot with a fault that the very first snapshot does not already include.
    pub fn first_fault(&self) -> Option<Time> {
        let known = self.frames.front()?.snapshot.event_number;
        let is_fault = |event: &&Arc<ClusterEvent>| {
            let (group, severity) = (event.kind.group(), event.kind.severity());
            let is_bad = matches!(severity, EventSeverity::Warning | EventSeverity::Bad);
            event.number > known && group == EventCategory::Faults && is_bad
        };
        self.time_of_event(self.events.iter().find(is_fault)?.number)
    }

    /// The time ranges without gaps, oldest first.
    pub fn covered_ranges(&self) -> Vec<(Time, Time)> {
        let mut ranges: Vec<(Time, Time)> = Vec::new();
        for frame in self.frames() {
            match ranges.last_mut() {
                Some((_, end)) if !frame.unseen_before => *end = frame.at,
                _ => ranges.push((frame.at, frame.at)),
            }
        }
        ranges
    }

    /// Restores the snapshot at this index.
    pub fn snapshot(&self, nth: usize) -> Option<Arc<ClusterSnapshot>> {
        let frame = self.frames.get(nth)?;
        let mut snapshot = frame.snapshot.clone();
        for (broker, settings) in snapshot.brokers.iter_mut().zip(frame.settings.iter()) {
            broker.settings.clone_from(settings);
        }
        let newest = snapshot.event_number;
        let end = self.events.partition_point(|event| event.number <= newest);
        let first = end.saturating_sub(EVENTS_KEPT);
        snapshot.events = self.events.range(first..end).cloned().collect();
        self.apply_appendix(&mut snapshot);
        Some(Arc::new(snapshot))
    }

    /// Appends a snapshot, which must be newer than all others.
    fn push(&mut self, snapshot: Arc<ClusterSnapshot>, seen: WallTime, unseen_before: bool) {
        self.append_events(&snapshot.events);
        let last = self.frames.back();
        let mut snapshot = Arc::unwrap_or_clone(snapshot);
        snapshot.events = Vec::new();
        snapshot.browse = None;
        snapshot.side_searches.clear();
        snapshot.count = None;
        snapshot.activity.clear();
        snapshot.record_labels = Vec::new();
        snapshot.consumer_output = Vec::new();
        snapshot.key_names = Default::default();
        traffic::keep_newest_requests(&mut snapshot);
        let settings = snapshot.brokers.iter_mut();
        let settings: Vec<BrokerSettingList> = settings
            .map(|broker| std::mem::take(&mut broker.settings))
            .collect();
        let settings = match last {
            Some(last) if *last.settings == settings => Arc::clone(&last.settings),
            _ => Arc::new(settings),
        };
        let at = last.map_or(snapshot.time, |last| snapshot.time.max(last.at.plus_us(1)));
        self.add(RecordedFrame {
            at,
            seen,
            unseen_before: unseen_before && last.is_some(),
            own_bytes: memory_size::of_own(&snapshot),
            topic_sizes: TopicSizes::default(),
            snapshot,
            settings,
        });
    }

    fn add(&mut self, mut frame: RecordedFrame) {
        let last = self.frames.back();
        if let Some(last) = last {
            frame.topic_sizes = TopicSizes::of_changed(&frame.snapshot, &last.snapshot);
        }

        self.bytes += frame.unshared_bytes(last.map(AsRef::as_ref));
        self.frames.push_back(Arc::new(frame));
    }

    fn append_events(&mut self, events: &[Arc<ClusterEvent>]) {
        let known = self.events.back().map_or(0, |event| event.number);
        let new = events.partition_point(|event| event.number <= known);
        for event in &events[new..] {
            self.bytes += memory_size::of(event);
            self.events.push_back(Arc::clone(event));
        }
    }

    /// Removes the oldest snapshot, and the events that no other one includes.
    fn pop(&mut self) -> Option<Arc<RecordedFrame>> {
        let oldest = self.frames.pop_front()?;
        let next = self.frames.front().map(AsRef::as_ref);
        self.bytes = self.bytes.saturating_sub(oldest.unshared_bytes(next));
        let shown = next.map_or(u64::MAX, |next| next.snapshot.event_number);
        let shown_from = shown.saturating_sub(EVENTS_KEPT as u64);
        let first = self
            .events
            .partition_point(|event| event.number <= shown_from);
        for event in self.events.drain(..first) {
            self.bytes = self.bytes.saturating_sub(memory_size::of(&event));
        }
        Some(oldest)
    }
}

impl RecordedFrame {
    /// The memory that this frame does not share with its neighbour.
    fn unshared_bytes(&self, neighbour: Option<&RecordedFrame>) -> usize {
        let settings = match neighbour {
            Some(neighbour) if Arc::ptr_eq(&self.settings, &neighbour.settings) => 0,
            _ => memory_size::of(&*self.settings),
        };
        let none = ClusterSnapshot::default();
        let snapshot = neighbour.map_or(&none, |neighbour| &neighbour.snapshot);
        let parts = memory_size::of_shared(&self.snapshot, &self.topic_sizes, snapshot);
        self.own_bytes + settings + parts
    }
}

#[cfg(test)]
mod tests;
