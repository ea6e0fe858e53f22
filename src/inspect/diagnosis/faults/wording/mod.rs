//! Puts the facts of a fault into words.
//!
//! The wording reads a [`TrackedFault`], and is private to this module, so no fact can depend on a sentence.

mod headline;
mod leaderless;
mod outcome;
pub(super) mod report;
pub(super) mod steps;
mod stranded;
pub(super) mod timeline;
pub(super) mod topic_failover;

use std::ops::Deref;

use klar_base::ids::Time;
use klar_model::{ClusterSnapshot, TopicSnapshot};

use super::{FailoverProgress, FaultReport, TopicFailover, TrackedFault};

struct FaultWording<'a>(&'a TrackedFault);

impl Deref for FaultWording<'_> {
    type Target = TrackedFault;

    fn deref(&self) -> &TrackedFault {
        self.0
    }
}

impl TrackedFault {
    /// What was done: `Broker 2 was killed.`
    pub fn summary(&self) -> String {
        FaultWording(self).summary()
    }

    pub fn report(&self) -> FaultReport {
        FaultWording(self).report()
    }

    /// The failover's progress at `now`. `snapshot` is the newest one at that time.
    pub fn progress(&self, snapshot: &ClusterSnapshot, now: Time) -> FailoverProgress {
        FaultWording(self).progress(snapshot, now)
    }

    pub fn for_topic(&self, topic: &TopicSnapshot) -> TopicFailover {
        FaultWording(self).for_topic(topic)
    }
}
