//! Keeps the pictures that a window sees: a few while little happens, and all of them around an event.

use std::collections::VecDeque;
use std::sync::Arc;

use klar_base::ids::Time;
use klar_inspect::{ClusterSnapshot, Event, EventGroup};

use super::Recording;
use super::discard::{Discard, Old};

/// How long pictures are kept, microseconds of the user's time.
pub const KEPT_US: u64 = 5 * 60 * 1_000_000;
/// Memory they may take.
pub const KEPT_BYTES: usize = 128 * 1024 * 1024;

/// While little happens, one picture is kept of so many microseconds.
const SPARSE_US: u64 = 250_000;
/// Every picture is kept from so long before something happens, microseconds …
const BEFORE_US: u64 = 1_000_000;
/// … until so long after it.
const AFTER_US: u64 = 3_000_000;
/// Pictures that wait for what happens next.
const WAITING_MOST: usize = 64;
/// A picture that waited so long to be seen tells that nobody looked, microseconds.
const LATE_US: u64 = 1_000_000;

/// Pictures of the last minutes, and those that are not decided about.
#[derive(Debug)]
pub struct Recorder {
    kept: Recording,
    waiting: VecDeque<Waiting>,
    newest: Option<Arc<ClusterSnapshot>>,
    /// When something happened last, among the pictures that are decided about.
    told: Option<Time>,
    /// Nobody looked after the newest picture.
    unseen: bool,
    /// A picture was left out for want of room.
    left_out: bool,
    held: bool,
    most_us: u64,
    most_bytes: usize,
    /// A remote picture with this many topics exceeded the limit alone. Weighing each next one would stall the window.
    too_many_topics: usize,
    discard: Discard,
}

/// A picture that may be left out.
#[derive(Debug)]
struct Waiting {
    picture: Arc<ClusterSnapshot>,
    seen: Time,
    unseen_before: bool,
    /// It is the first to tell of something.
    tells: bool,
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder::within(KEPT_US, KEPT_BYTES)
    }
}

impl Recorder {
    /// A recorder with these limits: microseconds and bytes.
    pub fn within(most_us: u64, most_bytes: usize) -> Recorder {
        Recorder {
            kept: Recording::default(),
            waiting: VecDeque::new(),
            newest: None,
            told: None,
            unseen: false,
            left_out: false,
            held: false,
            most_us,
            most_bytes,
            too_many_topics: usize::MAX,
            discard: Discard::default(),
        }
    }

    /// A recorder that has kept this.
    pub fn of(kept: Recording) -> Recorder {
        Recorder {
            kept,
            ..Recorder::default()
        }
    }

    /// What is kept. The pictures of the last second are in it once it is held.
    pub fn kept(&self) -> &Recording {
        &self.kept
    }

    /// Takes note of the newest picture. Call once a frame, with the same picture as often as you like.
    ///
    /// `late_us` says how long the picture waited to be seen. While somebody looks at the past it is `held`: nothing is
    /// forgotten, and what there is no room for is left out.
    pub fn see(&mut self, wall: Time, late_us: u64, picture: &Arc<ClusterSnapshot>, held: bool) {
        let is_known = |newest: &Arc<ClusterSnapshot>| Arc::ptr_eq(newest, picture);
        if !self.newest.as_ref().is_some_and(is_known) && !picture.brokers.is_empty() {
            self.take(wall, late_us, picture);
        }
        let begins = held && !self.held;
        self.held = held;
        let is_due = |one: &Waiting| wall.since_us(one.seen) >= BEFORE_US;
        while self.waiting.len() > WAITING_MOST
            || !self.waiting.is_empty() && begins
            || self.waiting.front().is_some_and(is_due)
        {
            self.decide(begins);
        }
        if !held {
            self.forget(wall);
        }
    }

    fn take(&mut self, wall: Time, late_us: u64, picture: &Arc<ClusterSnapshot>) {
        if let Some(newest) = &self.newest
            && (picture.time < newest.time || picture.event_number < newest.event_number)
        {
            // Another cluster, or a test that goes back in time.
            *self = Recorder::within(self.most_us, self.most_bytes);
        }
        let known = self.newest.as_ref().unwrap_or(picture).event_number;
        let new = picture.events.iter().rev();
        let mut new = new.take_while(|event| event.number > known);
        let late_us = if late_us < LATE_US { 0 } else { late_us };
        self.waiting.push_back(Waiting {
            picture: Arc::clone(picture),
            seen: Time(wall.0.saturating_sub_unsigned(late_us)),
            unseen_before: std::mem::replace(&mut self.unseen, late_us > 0),
            tells: new.any(|event| is_told(event)),
        });
        self.newest = Some(Arc::clone(picture));
    }

    /// Keeps the oldest picture that waits, or leaves it out.
    fn decide(&mut self, keeps: bool) {
        let Some(one) = self.waiting.pop_front() else {
            return;
        };
        if one.tells {
            self.told = Some(one.seen);
        }
        let is_after = |told: Time| one.seen.since_us(told) <= AFTER_US;
        let near = self.told.is_some_and(is_after) || self.waiting.iter().any(|next| next.tells);
        let apart = |from: Time, to: Time| to.since_us(from) >= SPARSE_US;
        let last = self.kept.moments.back();
        let is_due = last.is_none_or(|last| apart(last.seen, one.seen));
        // What things came to stays in sight for as long as they rest.
        let next = self.waiting.front();
        let rests = next.is_none_or(|next| apart(one.seen, next.seen));
        let is_too_large = one.picture.topics.len() >= self.too_many_topics;
        if is_too_large || self.held && self.kept.bytes() >= self.most_bytes {
            self.left_out = true;
        } else if keeps || near || is_due || rests || one.unseen_before {
            let unseen_before = one.unseen_before | std::mem::take(&mut self.left_out);
            self.kept.push(one.picture, one.seen, unseen_before);
            return;
        }
        self.discard.take(Old::Picture(one.picture));
    }

    /// Forgets what is too old or too much. The picture that shows how the time that is kept began stays.
    fn forget(&mut self, wall: Time) {
        let is_old = |kept: &Recording| {
            let second = kept.moment(1);
            second.is_some_and(|second| wall.since_us(second.seen) >= self.most_us)
        };
        let is_much = |kept: &Recording| !kept.is_empty() && kept.bytes() > self.most_bytes;
        while is_old(&self.kept) || is_much(&self.kept) {
            if let Some(oldest) = self.kept.pop() {
                if self.kept.is_empty() && oldest.picture.remote.is_some() {
                    self.too_many_topics = oldest.picture.topics.len();
                }
                self.discard.take(Old::Moment(oldest));
            }
        }
    }
}

/// Whether something happened that is worth every picture around it.
fn is_told(event: &Event) -> bool {
    !matches!(
        event.kind.group(),
        EventGroup::Topics | EventGroup::Logs | EventGroup::Clients
    )
}
