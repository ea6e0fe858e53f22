//! K5: a broker responds to a client only once it has all metadata that was committed before it started.
//!
//! What any broker has applied is committed. The checker does not ask a broker whether it has joined.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, Offset};

use crate::checkers::invariants::InvariantFailure;
use crate::schedule::SimSchedule;

pub(crate) struct CatchUpChecker {
    /// The only voter applies metadata before it is synced, and may lose it again.
    has_one_voter: bool,
    /// The end of the metadata that any broker has applied.
    committed: Offset,
    brokers: BTreeMap<BrokerId, MetadataProgress>,
}

/// Where a broker's current run is in the metadata log.
#[derive(Clone, Copy)]
struct MetadataProgress {
    committed_at_start: Offset,
    applied: Offset,
}

impl CatchUpChecker {
    pub fn new(schedule: &SimSchedule) -> CatchUpChecker {
        CatchUpChecker {
            has_one_voter: schedule.brokers - schedule.late == 1,
            committed: Offset::ZERO,
            brokers: BTreeMap::new(),
        }
    }

    pub fn on_started(&mut self, id: BrokerId) {
        let progress = MetadataProgress {
            committed_at_start: self.committed,
            applied: Offset::ZERO,
        };
        self.brokers.insert(id, progress);
    }

    /// Call this after each input of a broker, before its effects are executed.
    pub fn on_applied(&mut self, id: BrokerId, applied: Offset) {
        if !self.has_one_voter {
            self.committed = self.committed.max(applied);
        }
        if let Some(progress) = self.brokers.get_mut(&id) {
            progress.applied = applied;
        }
    }

    /// Call this when a broker sends a response to a client.
    pub fn check_response(&self, from: BrokerId) -> Option<InvariantFailure> {
        let MetadataProgress {
            committed_at_start,
            applied,
        } = *self.brokers.get(&from)?;

        if applied >= committed_at_start {
            return None;
        }
        let what = format!(
            "broker {from} responds to a client with the metadata below {applied}, and started when that below {committed_at_start} was committed"
        );
        Some(("K5", what))
    }
}
