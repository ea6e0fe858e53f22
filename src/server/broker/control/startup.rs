//! Gives each partition its preferred leader when a whole cluster starts.
//!
//! Brokers register one after the other, and each registration takes its broker out of the ISRs, so one broker ends up
//! leading everything. Apache Kafka leaves it so until its next check for imbalance. Here the controller elects each
//! preferred leader as soon as it is in sync again, and the cluster waits a few seconds for that before it is ready.

use klar_base::ids::{Offset, Time};
use klar_state::metadata::MetadataImage;

use super::ControlPlane;
use crate::node::BrokerNode;

/// How long preferred leaders are waited for once all brokers are back. One that has much to catch up with takes over
/// at the next regular check.
const CATCH_UP_MS: i64 = 3_000;

/// The start of a whole cluster, until the preferred leaders lead.
#[derive(Debug)]
pub(crate) struct ClusterStartup {
    /// How many brokers start together.
    brokers: usize,
    /// Registrations before this offset are from earlier runs.
    log_end_at_start: Offset,
    /// The applied metadata offset at the last check.
    checked: Option<Offset>,
    /// Set once all brokers are back.
    pub(super) deadline: Option<Time>,
}

impl ClusterStartup {
    fn all_brokers_registered(&self, image: &MetadataImage) -> bool {
        let live = image.brokers().filter(|broker| broker.is_live());
        let registered_anew = live.filter(|broker| broker.epoch.0 >= self.log_end_at_start.0);
        registered_anew.count() >= self.brokers
    }
}

fn preferred_leaders_lead(image: &MetadataImage) -> bool {
    image.partitions().all(|(_, _, partition)| {
        let preferred = partition.preferred_leader().filter(|id| image.is_live(*id));
        preferred.is_none() || partition.leader == preferred
    })
}

impl ControlPlane {
    /// Starts to track the startup of a cluster with this many brokers.
    pub(crate) fn start_with_cluster(&mut self, brokers: usize) {
        self.startup = (brokers > 1).then(|| ClusterStartup {
            brokers,
            log_end_at_start: self.metadata_log.log().log_end(),
            checked: None,
            deadline: None,
        });
    }

    pub(crate) fn is_starting_with_cluster(&self) -> bool {
        self.startup.is_some()
    }

    /// Ends the startup once it is complete or has timed out. Returns whether this broker should elect preferred
    /// leaders now.
    pub(crate) fn advance_startup(&mut self, node: &BrokerNode, now: Time) -> bool {
        let Some(startup) = &mut self.startup else {
            return false;
        };
        // An uncommitted end of the log may be truncated, and the new registrations take its place.
        let log_end = self.metadata_log.log().log_end();
        startup.log_end_at_start = startup.log_end_at_start.min(log_end);
        let is_late = startup.deadline.is_some_and(|deadline| deadline <= now);
        let applied = Some(self.applied);
        let is_unchanged = std::mem::replace(&mut startup.checked, applied) == applied;
        let image = &node.image;
        if !is_late && (is_unchanged || !startup.all_brokers_registered(image)) {
            return false;
        }
        startup.deadline.get_or_insert(now.plus_ms(CATCH_UP_MS));
        let is_enabled =
            node.config_flag("auto.leader.rebalance.enable") && !node.settings.is_strict;
        if is_late || !is_enabled || preferred_leaders_lead(image) {
            self.startup = None;
            return false;
        }
        self.is_controller()
    }

    /// When the wait for preferred leaders ends.
    pub(crate) fn startup_deadline(&self) -> Option<Time> {
        self.startup.as_ref()?.deadline
    }
}
