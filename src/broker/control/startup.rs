//! Gives each partition its preferred leader when a whole cluster starts.
//!
//! Brokers register one after the other, and each registration takes its broker out of the ISRs, so one broker ends up leading
//! everything. Apache Kafka leaves it so until its next check for imbalance. Here the controller elects each preferred leader
//! as soon as it is in sync again, and the cluster waits a few seconds for that before it is ready.

use klar_base::ids::{Offset, Time};
use klar_state::metadata::{Image, decide};

use super::Control;
use crate::Broker;

/// How long preferred leaders are waited for once all brokers are back. One that has much to catch up with takes over at the
/// next regular check.
const CATCH_UP_MS: i64 = 3_000;

/// The start of a whole cluster, until the preferred leaders lead.
#[derive(Debug)]
pub(crate) struct ClusterStartup {
    /// How many brokers start together.
    brokers: usize,
    /// Registrations before this offset are from earlier runs.
    log_end_at_start: Offset,
    /// The metadata that was last looked at.
    checked: Option<Offset>,
    /// Set once all brokers are back.
    pub(super) deadline: Option<Time>,
}

impl ClusterStartup {
    fn all_are_back(&self, image: &Image) -> bool {
        let live = image.brokers().filter(|broker| broker.is_live());
        let registered_anew = live.filter(|broker| broker.epoch.0 >= self.log_end_at_start.0);
        registered_anew.count() >= self.brokers
    }
}

fn preferred_leaders_lead(image: &Image) -> bool {
    image.partitions().all(|(_, _, partition)| {
        let preferred = partition.preferred_leader().filter(|id| image.is_live(*id));
        preferred.is_none() || partition.leader == preferred
    })
}

impl Control {
    /// When the wait for preferred leaders ends.
    pub(crate) fn startup_deadline(&self) -> Option<Time> {
        self.startup.as_ref()?.deadline
    }
}

impl Broker {
    /// This broker starts together with others, so many in all. Call it before any other input.
    pub fn start_with_cluster(&mut self, brokers: usize) {
        self.control.startup = (brokers > 1).then(|| ClusterStartup {
            brokers,
            log_end_at_start: self.control.metadata_log.log().log_end(),
            checked: None,
            deadline: None,
        });
    }

    /// Whether the cluster that this broker started with may still move leaders by itself.
    pub fn is_starting_with_cluster(&self) -> bool {
        self.control.startup.is_some()
    }

    pub(super) fn elect_preferred_at_startup(&mut self, now: Time) {
        let Some(startup) = &mut self.control.startup else {
            return;
        };
        // An uncommitted end of the log may be truncated, and the new registrations take its place.
        let log_end = self.control.metadata_log.log().log_end();
        startup.log_end_at_start = startup.log_end_at_start.min(log_end);
        let is_late = startup.deadline.is_some_and(|deadline| deadline <= now);
        let applied = Some(self.control.applied);
        let is_unchanged = std::mem::replace(&mut startup.checked, applied) == applied;
        let image = &self.node.image;
        if !is_late && (is_unchanged || !startup.all_are_back(image)) {
            return;
        }
        startup.deadline.get_or_insert(now.plus_ms(CATCH_UP_MS));
        let is_enabled = self.node.flag("auto.leader.rebalance.enable");
        if is_late || !is_enabled || preferred_leaders_lead(image) {
            self.control.startup = None;
        } else if self.control.is_controller() {
            let records = decide::elect_preferred(self.control.facts(&self.node), |_| true);
            self.decide_by_itself(now, &records, "a cluster starts with its preferred leaders");
        }
    }
}
