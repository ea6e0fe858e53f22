//! What faults did, each kept until somebody dismisses it.
//!
//! A picture carries only the newest events. So each picture is read as it comes and adds to what is known of a fault:
//! the fault keeps its whole story long after its events are gone. Nothing is guessed: a story has only what pictures
//! reported.

mod clients;
mod fault;
mod losses;
mod pictures;
mod steps;
mod story;
mod words;

use std::collections::VecDeque;
use std::sync::Arc;

pub use fault::{Fault, Kind};
use klar_base::ids::{BrokerId, Time};
pub use losses::Lost;
pub use steps::{Leads, Step, Stretch};
pub use story::{SETTINGS, Story};
pub use words::{list, took};

/// The earlier name of [`count`](super::amounts::count).
pub use super::amounts::count as grouped;
use super::{ClusterSnapshot, Event, EventKind, PULLED};

/// Faults kept; one more replaces the oldest.
pub const FAULTS_KEPT: usize = 16;

/// The faults that nobody has dismissed.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    /// In the order they began.
    kept: VecDeque<Fault>,
    /// Directions between brokers in which nothing arrives: a fault only once they fence somebody.
    cuts: Vec<Cut>,
    seen: Option<Arc<ClusterSnapshot>>,
    /// The newest event that was read.
    read: u64,
}

/// One direction that was cut.
#[derive(Debug, Clone, Copy)]
struct Cut {
    time: Time,
    from: BrokerId,
    to: BrokerId,
}

impl Cut {
    /// The other end, if this is one of its two.
    fn other(&self, broker: BrokerId) -> Option<BrokerId> {
        match broker {
            id if id == self.from => Some(self.to),
            id if id == self.to => Some(self.from),
            _ => None,
        }
    }
}

impl Faults {
    /// Reads the newest picture; `false` for one that was read before. Call once a frame.
    pub fn see(&mut self, picture: &Arc<ClusterSnapshot>) -> bool {
        let same = |seen: &Arc<ClusterSnapshot>| Arc::ptr_eq(seen, picture);
        if self.seen.as_ref().is_some_and(same) || picture.event_number < self.read {
            return false;
        }
        let before = self.seen.replace(Arc::clone(picture));
        let events = &picture.events;
        let new = events.partition_point(|event| event.number <= self.read);
        for event in &events[new..] {
            self.take(event, before.as_deref(), picture);
        }
        self.read = picture.event_number;
        for fault in &mut self.kept {
            fault.look(picture);
        }
        true
    }

    /// Those with something to say, the newest first.
    pub fn told(&self) -> impl Iterator<Item = &Fault> {
        self.kept.iter().rev().filter(|fault| fault.is_told())
    }

    /// Forgets all of which this is true.
    pub fn forget(&mut self, is_it: impl Fn(&Fault) -> bool) {
        self.kept.retain(|fault| !is_it(fault));
    }

    /// Forgets one, by the number of the event it began with.
    pub fn dismiss(&mut self, number: u64) {
        self.kept.retain(|fault| fault.number != number);
    }

    fn take(&mut self, event: &Event, before: Option<&ClusterSnapshot>, picture: &ClusterSnapshot) {
        self.follow_cuts(event);
        if let Some((kind, broker, began)) = self.beginning(event, (before, picture)) {
            self.make_way(broker);
            if self.kept.len() == FAULTS_KEPT {
                self.kept.pop_front();
            }
            let mut fault = Fault::new(event.number, began, kind, (before, picture));
            fault.hit(broker, before.unwrap_or(picture));
            self.kept.push_back(fault);
        }
        for fault in self.kept.iter_mut().rev() {
            if fault.take(event, picture) {
                return;
            }
        }
    }

    fn follow_cuts(&mut self, event: &Event) {
        let Some(from) = event.broker else {
            return;
        };
        let to = match &event.kind {
            EventKind::LinkCut { to, .. } | EventKind::LinkHealed { to, .. } => *to,
            _ => return,
        };
        self.cuts.retain(|cut| (cut.from, cut.to) != (from, to));
        if let EventKind::LinkCut { .. } = event.kind {
            let time = event.time;
            self.cuts.push(Cut { time, from, to });
        }
    }

    /// The fault that an event tells for the first time: what it is, whom it hit, and when it began.
    fn beginning(
        &mut self,
        event: &Event,
        (before, picture): (Option<&ClusterSnapshot>, &ClusterSnapshot),
    ) -> Option<(Kind, BrokerId, Time)> {
        let own = |kind| Some((kind, event.broker?, event.time));
        match &event.kind {
            EventKind::BrokerKilled { cause } if cause == PULLED => {
                let last = self.kept.pop_back_if(|fault| fault.is_being_pulled());
                let Some(mut plug) = last else {
                    return own(Kind::Plug { durability: None });
                };
                if let Some(broker) = event.broker {
                    self.make_way(broker);
                    plug.hit(broker, before.unwrap_or(picture));
                }
                self.kept.push_back(plug);
                None
            }
            EventKind::BrokerKilled { .. } => own(Kind::Killed),
            EventKind::BrokerPaused { .. } => own(Kind::Paused),
            EventKind::BrokerCrashed { message } => own(Kind::Crashed {
                message: message.clone(),
            }),
            EventKind::ShutdownBegan { subject, .. } => Some((Kind::Stopped, *subject, event.time)),
            // One that nobody could take over from has told no controller.
            EventKind::BrokerStopped { .. } if self.open_on(event.broker?).is_none() => {
                own(Kind::Stopped)
            }
            EventKind::BrokerUnheard { subject, .. } | EventKind::BrokerFenced { subject, .. } => {
                self.fenced(event, *subject, before)
            }
            _ => None,
        }
    }

    /// A broker that nobody ended or paused is fenced: a cut link does that, or a machine that is too slow.
    fn fenced(
        &mut self,
        event: &Event,
        subject: BrokerId,
        before: Option<&ClusterSnapshot>,
    ) -> Option<(Kind, BrokerId, Time)> {
        if self.open_on(subject).is_some() {
            return None;
        }
        let mut newest = self.kept.iter_mut().rev();
        if newest.any(|fault| fault.opens_again(subject, event.time)) {
            return None;
        }
        let cut = |cut: &&Cut| cut.other(subject).is_some();
        let to_controller = |cut: &&Cut| cut.other(subject) == event.broker;
        let mut cuts = self.cuts.iter().rev();
        let found = self.cuts.iter().find(to_controller).or(cuts.find(cut));
        if let Some(cut) = found {
            let from = cut.other(subject)?;
            return Some((Kind::Cut { from }, subject, cut.time));
        }
        // While brokers start, the controller may know them from their last run only.
        let served = before?.broker(subject)?.is_in_use();
        served.then_some((Kind::Silent, subject, event.time))
    }

    fn open_on(&self, broker: BrokerId) -> Option<&Fault> {
        let mut newest = self.kept.iter().rev();
        newest.find(|fault| fault.is_about(broker))
    }

    /// Ends what was open on a broker to which something else happens now. What nothing came of is forgotten.
    fn make_way(&mut self, broker: BrokerId) {
        self.kept
            .retain(|fault| !(fault.is_about(broker) && fault.is_idle()));
        for fault in &mut self.kept {
            fault.make_way(broker);
        }
    }
}

#[cfg(test)]
mod tests;
