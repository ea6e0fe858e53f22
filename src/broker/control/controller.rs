//! Deciding and applying metadata.
//!
//! The active controller decides on a separate image that holds everything written, committed or not, and drops it with
//! its leadership. A decision is answered once it is applied here (`control_steps/apply`).
//! If leadership is lost before that, the connection is closed, because nobody knows the outcome.

use std::collections::BTreeSet;

use super::{Control, Controller};
use crate::node::Node;
use klar_base::ids::{BrokerId, ConnectionId, Offset, Time};
use klar_state::metadata::decide::{Refusal, Sessions};

/// Why a request for a change was not carried out.
#[derive(Debug)]
pub(crate) enum NotDone {
    Refused(Refusal),
    /// KAFKA_STORAGE_ERROR: the metadata log took nothing.
    NotWritten(String),
    /// REQUEST_TIMED_OUT: the request came with a timeout that left no time for it.
    TooLate,
}

impl From<Refusal> for NotDone {
    fn from(refusal: Refusal) -> NotDone {
        NotDone::Refused(refusal)
    }
}

impl Control {
    /// Whether this broker decides.
    pub(crate) fn is_controller(&self) -> bool {
        self.controller.is_some()
    }

    /// Who decides, as far as this broker knows.
    pub(crate) fn controller_id(&self) -> Option<BrokerId> {
        self.quorum.leader()
    }

    /// The broker to which clients send requests for the controller. Every broker forwards them, so without a controller,
    /// or with one that is no live broker, another one is named: clients look for it among the brokers, and some give up
    /// if it is not there.
    pub(crate) fn controller_for_clients(&self, node: &Node) -> Option<BrokerId> {
        let controller = self.controller_id();
        let is_live = |id: &BrokerId| node.image.is_live(*id);
        let live = node.image.brokers().find(|broker| broker.is_live());
        let live = live.map(|broker| broker.id);
        controller.filter(is_live).or(live).or(controller)
    }

    /// Leads the quorum from now on.
    pub(crate) fn take_up_control(&mut self, node: &mut Node, now: Time) {
        // What the log begins with may not be known to be committed yet, and is decided all the same.
        let (mut decided, from) = match &self.snapshot {
            Some((id, image)) => (image.clone(), id.end),
            None => (node.image.clone(), self.applied),
        };
        let end = self.metadata_log.log().log_end();
        let replayed = self
            .metadata_log
            .replay(&mut *node.disk, from, end, |_, record| {
                decided.apply(record);
            });
        if let Err((offset, error)) = replayed {
            let why = format!("the metadata log cannot be read at offset {offset}: {error}");
            node.note_metadata_trouble(why);
            return self.give_up_control(node, now);
        }
        let every_s = node.number("leader.imbalance.check.interval.seconds");
        let timeout_ms = node.number("broker.session.timeout.ms");
        self.controller = Some(Controller {
            sessions: Sessions::new(now, &decided, timeout_ms),
            decided,
            settled: false,
            balance_at: now.plus_ms(every_s.saturating_mul(1_000)),
            retry_at: now,
        });
        self.registration.due = now;
    }

    pub(crate) fn controller_mut(&mut self) -> Option<&mut Controller> {
        self.controller.as_mut()
    }

    /// When `drive_controller` has something to do.
    pub(crate) fn controller_wakeup(&self) -> Option<Time> {
        let controller = self.controller.as_ref()?;
        self.silence_due()
            .into_iter()
            .chain([controller.balance_at])
            .min()
    }

    pub(crate) fn all_know(&self, node: &Node, end: Offset) -> bool {
        let mut live = node.image.brokers().filter(|broker| broker.is_live());
        self.applied >= end && live.all(|broker| self.quorum.knows(broker.id, end))
    }

    pub(crate) fn forget_spreading(&mut self, connection: ConnectionId, end: Offset) {
        self.spreading.remove(&(end, connection));
    }

    /// Who wanted the record at this offset, if this controller decided it.
    pub(crate) fn cause_of(&mut self, offset: Offset) -> Option<String> {
        let causes = &mut self.causes;
        while causes.front().is_some_and(|one| one.end <= offset) {
            causes.pop_front();
        }
        let decision = causes.front().filter(|one| one.from <= offset)?;
        Some(decision.cause.clone())
    }

    /// Takes out the connections that wait for metadata to be committed.
    pub(crate) fn take_committing(&mut self) -> BTreeSet<(Offset, ConnectionId)> {
        let mut left = std::mem::take(&mut self.committing);
        left.append(&mut self.syncing);
        left
    }
}
