//! Pictures of the last minutes: what a window has seen.
//!
//! A [`Recorder`] keeps them within limits of time and memory. A [`Recording`] gives each back as it was, but for the
//! results of searches, which are the only part that brokers are asked for again and again.

mod discard;
mod file;
mod recorder;
mod weight;

use std::collections::VecDeque;
use std::sync::Arc;

use klar_base::ids::Time;
use klar_inspect::{ClusterSnapshot, EVENTS_KEPT, Event, EventGroup, Severity};

pub use self::file::RecordingError;
pub use self::recorder::{KEPT_BYTES, KEPT_US, Recorder};

/// Names, values and whether they are the default: one broker's settings.
type Settings = Vec<(String, String, bool)>;

/// One kept picture.
#[derive(Debug)]
pub struct Moment {
    /// The picture's time in the cluster, and later than that of each picture before: time may stand still while
    /// messages are let through one by one.
    pub at: Time,
    /// When the window saw it, in the user's time.
    pub seen: Time,
    /// Nobody looked between the picture before and this one.
    pub unseen_before: bool,
    /// Without its events, which the recording has once for all pictures, and without settings.
    picture: ClusterSnapshot,
    /// By broker. They change so rarely that most pictures share them.
    settings: Arc<Vec<Settings>>,
    /// Memory of what no picture shares.
    own_bytes: usize,
}

/// Kept pictures, oldest first. A clone shares them.
#[derive(Debug, Clone, Default)]
pub struct Recording {
    moments: VecDeque<Arc<Moment>>,
    /// What happened up to the newest picture, oldest first.
    events: VecDeque<Arc<Event>>,
    bytes: usize,
    /// What is wrong with the rest of the file that it was read from.
    damage: Option<String>,
}

impl Recording {
    pub fn is_empty(&self) -> bool {
        self.moments.is_empty()
    }

    /// Pictures in it.
    pub fn len(&self) -> usize {
        self.moments.len()
    }

    /// Memory it takes. What pictures share is counted once.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// What is wrong with the file behind the last picture; `None` if it was read to its end.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// All pictures' moments, oldest first.
    pub fn moments(&self) -> impl DoubleEndedIterator<Item = &Moment> + ExactSizeIterator {
        self.moments.iter().map(AsRef::as_ref)
    }

    /// A picture's moment by its place.
    pub fn moment(&self, nth: usize) -> Option<&Moment> {
        self.moments.get(nth).map(AsRef::as_ref)
    }

    /// The first and the last moment; `None` of nothing.
    pub fn span(&self) -> Option<(Time, Time)> {
        Some((self.moments.front()?.at, self.moments.back()?.at))
    }

    /// The place of the picture that showed the cluster at a time; `None` before the first.
    pub fn nth_at(&self, time: Time) -> Option<usize> {
        let until = self.moments.partition_point(|moment| moment.at <= time);
        until.checked_sub(1)
    }

    /// The moment of the first picture that tells of an event, by its number; `None` if no picture does.
    pub fn told_at(&self, event: u64) -> Option<Time> {
        let is_before = |moment: &Arc<Moment>| moment.picture.event_number < event;
        let first = self.moments.partition_point(is_before);
        Some(self.moment(first)?.at)
    }

    /// The moment of the first picture that tells of a fault, beyond those that the very first one knows of.
    pub fn first_fault(&self) -> Option<Time> {
        let known = self.moments.front()?.picture.event_number;
        let is_fault = |event: &&Arc<Event>| {
            let (group, severity) = (event.kind.group(), event.kind.severity());
            let is_bad = matches!(severity, Severity::Warning | Severity::Bad);
            event.number > known && group == EventGroup::Faults && is_bad
        };
        self.told_at(self.events.iter().find(is_fault)?.number)
    }

    /// Stretches of time in which somebody looked, oldest first.
    pub fn stretches(&self) -> Vec<(Time, Time)> {
        let mut stretches: Vec<(Time, Time)> = Vec::new();
        for moment in self.moments() {
            match stretches.last_mut() {
                Some((_, end)) if !moment.unseen_before => *end = moment.at,
                _ => stretches.push((moment.at, moment.at)),
            }
        }
        stretches
    }

    /// A picture as it was, by its place.
    pub fn picture(&self, nth: usize) -> Option<Arc<ClusterSnapshot>> {
        let moment = self.moments.get(nth)?;
        let mut picture = moment.picture.clone();
        for (broker, settings) in picture.brokers.iter_mut().zip(moment.settings.iter()) {
            broker.settings.clone_from(settings);
        }
        let newest = picture.event_number;
        let end = self.events.partition_point(|event| event.number <= newest);
        let first = end.saturating_sub(EVENTS_KEPT);
        picture.events = self.events.range(first..end).cloned().collect();
        Some(Arc::new(picture))
    }

    /// Adds a picture that is newer than all others.
    fn push(&mut self, picture: Arc<ClusterSnapshot>, seen: Time, unseen_before: bool) {
        self.take_events(&picture.events);
        let last = self.moments.back();
        let mut picture = Arc::unwrap_or_clone(picture);
        picture.events = Vec::new();
        picture.browse = None;
        let settings = picture.brokers.iter_mut();
        let settings: Vec<Settings> = settings
            .map(|broker| std::mem::take(&mut broker.settings))
            .collect();
        let settings = match last {
            Some(last) if *last.settings == settings => Arc::clone(&last.settings),
            _ => Arc::new(settings),
        };
        let at = last.map_or(picture.time, |last| picture.time.max(last.at.plus_us(1)));
        self.add(Moment {
            at,
            seen,
            unseen_before: unseen_before && last.is_some(),
            own_bytes: weight::of_own(&picture),
            picture,
            settings,
        });
    }

    fn add(&mut self, moment: Moment) {
        let last = self.moments.back();
        self.bytes += moment.apart_from(last.map(AsRef::as_ref));
        self.moments.push_back(Arc::new(moment));
    }

    fn take_events(&mut self, events: &[Arc<Event>]) {
        let known = self.events.back().map_or(0, |event| event.number);
        let new = events.partition_point(|event| event.number <= known);
        for event in &events[new..] {
            self.bytes += weight::of(event);
            self.events.push_back(Arc::clone(event));
        }
    }

    /// Forgets the oldest picture, and the events that no other one shows.
    fn pop(&mut self) -> Option<Arc<Moment>> {
        let oldest = self.moments.pop_front()?;
        let next = self.moments.front().map(AsRef::as_ref);
        self.bytes = self.bytes.saturating_sub(oldest.apart_from(next));
        let shown = next.map_or(u64::MAX, |next| next.picture.event_number);
        let shown_from = shown.saturating_sub(EVENTS_KEPT as u64);
        let first = self
            .events
            .partition_point(|event| event.number <= shown_from);
        for event in self.events.drain(..first) {
            self.bytes = self.bytes.saturating_sub(weight::of(&event));
        }
        Some(oldest)
    }
}

impl Moment {
    /// Memory of what this picture does not share with the one beside it.
    fn apart_from(&self, beside: Option<&Moment>) -> usize {
        let settings = match beside {
            Some(beside) if Arc::ptr_eq(&self.settings, &beside.settings) => 0,
            _ => weight::of(&*self.settings),
        };
        let none = ClusterSnapshot::default();
        let picture = beside.map_or(&none, |beside| &beside.picture);
        self.own_bytes + settings + weight::of_shared(&self.picture, picture)
    }
}

#[cfg(test)]
mod tests;
