//! The cards that faults leave: which one is visible, and how much of it.
//!
//! A fault's outcome is known only after a while. So its earlier states are kept, and the past shows those.

use std::collections::VecDeque;
use std::sync::Arc;

use klar_base::ids::{PartitionIndex, Time};
use klar_inspect::ClusterSnapshot;
use klar_inspect::faults::{Fault, Faults, Lost};

/// Cluster time after which a change is kept that no event came with, microseconds.
const KEPT_EVERY_US: u64 = 250_000;
/// Changes that are kept; one more replaces the oldest.
const KEPT: usize = 2_000;

/// What faults did, the newest first, until somebody dismisses it.
#[derive(Debug, Clone, Default)]
pub struct FaultCards {
    faults: Faults,
    /// What was known of them, oldest first.
    known: VecDeque<Known>,
    /// The moment of the past that is shown; `None` is the present.
    moment: Option<Time>,
    /// The one in sight, by its number; `None` is the newest.
    shown: Option<u64>,
    newest: u64,
    /// Where there is little room: more than its headline is shown.
    pub open: bool,
}

/// What was known of all faults from some moment on.
#[derive(Debug, Clone)]
struct Known {
    since: Time,
    /// Number of the newest event then.
    event: u64,
    faults: Vec<Arc<Fault>>,
}

impl FaultCards {
    /// Reads the newest picture, once a frame. A new fault comes into sight.
    pub fn see(&mut self, picture: &Arc<ClusterSnapshot>) {
        // A card needs the brokers' own events.
        if picture.remote.is_some() {
            return;
        }
        if self.faults.see(picture) {
            self.keep(picture);
        }
        let newest = self.faults.told().next().map_or(0, |fault| fault.number);
        if newest > self.newest {
            self.newest = newest;
            self.shown = None;
        }
    }

    /// Keeps what is known now, if that has changed.
    fn keep(&mut self, picture: &ClusterSnapshot) {
        let last = self.known.back();
        let since = last.map_or(picture.time, |last| last.since.max(picture.time));
        let is_early = last.is_some_and(|last| {
            picture.event_number == last.event && since.since_us(last.since) < KEPT_EVERY_US
        });
        if is_early {
            return;
        }
        let before = last.map_or(&[][..], |last| &last.faults);
        let same = |fault: &Fault| before.iter().find(|one| ***one == *fault).cloned();
        let faults = self.faults.told();
        let faults = faults.map(|fault| same(fault).unwrap_or_else(|| Arc::new(fault.clone())));
        let faults: Vec<Arc<Fault>> = faults.collect();
        if faults == before {
            return;
        }
        if self.known.len() == KEPT {
            self.known.pop_front();
        }
        self.known.push_back(Known {
            since,
            event: picture.event_number,
            faults,
        });
    }

    /// Shows what was known at this moment of the past; `None` shows what is known now.
    pub fn look_at(&mut self, moment: Option<Time>) {
        self.moment = moment;
    }

    /// What was known at a moment.
    fn known_at(&self, moment: Time) -> &[Arc<Fault>] {
        let next = self.known.partition_point(|known| known.since <= moment);
        let last = next.checked_sub(1).and_then(|nth| self.known.get(nth));
        last.map_or(&[], |known| &known.faults)
    }

    /// All that have a card at the moment that is shown, the newest first. One that was dismissed has none in the past
    /// either.
    fn told(&self) -> impl Iterator<Item = &Fault> {
        let then = self.moment.map(|moment| self.known_at(moment));
        let now = self.faults.told().filter(move |_| then.is_none());
        let is_left = |fault: &&Fault| self.faults.told().any(|one| one.number == fault.number);
        let then = then.unwrap_or_default().iter().map(AsRef::as_ref);
        then.filter(is_left).chain(now)
    }

    /// The fault in sight.
    pub fn fault(&self) -> Option<&Fault> {
        self.told().nth(self.place())
    }

    /// Its place among all of them, from 0, the newest first.
    pub fn place(&self) -> usize {
        let mut all = self.told();
        let shown = self.shown.and_then(|n| all.position(|one| one.number == n));
        shown.unwrap_or(0)
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.told().count()
    }

    /// What is gone of a topic, the newest first.
    pub fn lost_of(&self, topic: &str) -> impl Iterator<Item = &Lost> {
        let lost = self.told().flat_map(|fault| &fault.lost);
        lost.filter(move |lost| lost.topic == topic)
    }

    /// What was lost last of a partition.
    pub fn lost(&self, topic: &str, partition: PartitionIndex) -> Option<&Lost> {
        self.lost_of(topic).find(|lost| lost.partition == partition)
    }

    /// Shows the one before it in time, and after the oldest the newest again.
    pub fn show_next(&mut self) {
        let next = self.told().nth(self.place() + 1);
        self.shown = next.map(|fault| fault.number);
    }

    /// Forgets all of which this is true.
    pub fn forget(&mut self, is_it: impl Fn(&Fault) -> bool) {
        self.faults.forget(is_it);
        self.open &= self.count() > 0;
    }

    /// Forgets the one in sight, with the records it has marked as lost.
    pub fn dismiss(&mut self) {
        let Some(number) = self.fault().map(|fault| fault.number) else {
            return;
        };
        self.faults.dismiss(number);
        self.shown = None;
        self.open &= self.count() > 0;
    }
}
