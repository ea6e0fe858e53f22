//! The start of a whole cluster, in which no broker of an earlier run is left.
//!
//! The first controller fences all earlier registrations, so every partition elects anew. Whichever eligible broker
//! returns first ends up leading everything. Apache Kafka leaves it so until its next check for imbalance. Here the
//! controller elects each preferred leader as soon as it is in sync again, and the cluster waits a few seconds for that
//! before it is ready.

use klar_base::ids::{Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_state::metadata::MetadataImage;

use super::ControlPlane;
use crate::node::BrokerNode;

/// How long replicas and preferred leaders are waited for once all brokers are back. One that has much to catch up with
/// takes over at the next regular check.
const CATCH_UP_MS: i64 = 3_000;
/// How long the other brokers are waited for once this one has joined. Unclean elections wait that long too.
const OTHER_BROKERS_TIMEOUT_MS: i64 = 10_000;

/// The start of a whole cluster, until its partitions are ready.
#[derive(Debug)]
pub(crate) struct ClusterStartup {
    /// How many brokers start together.
    brokers: usize,
    /// Registrations before this offset are from earlier runs.
    log_end_at_start: Offset,
    /// The applied metadata offset at the last check.
    checked: Option<Offset>,
    /// Set once this broker has joined, and brought forward once all have.
    pub(super) deadline: Option<Time>,
}

impl ClusterStartup {
    fn all_brokers_registered(&self, image: &MetadataImage) -> bool {
        let live = image.brokers().filter(|broker| broker.is_live());
        let registered_anew = live.filter(|broker| broker.epoch.0 >= self.log_end_at_start.0);
        registered_anew.count() >= self.brokers
    }
}

/// Whether every live replica is in sync, and the preferred one leads if `elects_preferred` is set.
fn are_partitions_ready(image: &MetadataImage, elects_preferred: bool) -> bool {
    image.partitions().all(|(_, _, partition)| {
        let mut live = partition.replicas.iter().filter(|id| image.is_live(**id));
        let preferred = partition.preferred_leader().filter(|id| image.is_live(*id));
        let has_right_leader =
            !elects_preferred || preferred.is_none() || partition.leader == preferred;
        has_right_leader && live.all(|id| partition.isr.contains(id))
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

    /// While the whole cluster starts: the offset before which registrations are from earlier runs.
    pub(crate) fn log_end_at_start(&self) -> Option<Offset> {
        if is_planted(PlantedBug::ElectsLastLeader) {
            return None;
        }
        Some(self.startup.as_ref()?.log_end_at_start)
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
        if self.registration.has_joined {
            let timeout = now.plus_ms(OTHER_BROKERS_TIMEOUT_MS);
            startup.deadline.get_or_insert(timeout);
        }

        let is_late = startup.deadline.is_some_and(|deadline| deadline <= now);
        let applied = Some(self.applied);
        let is_unchanged = std::mem::replace(&mut startup.checked, applied) == applied;
        let image = &node.image;
        if !is_late && (is_unchanged || !startup.all_brokers_registered(image)) {
            return false;
        }
        let catch_up = now.plus_ms(CATCH_UP_MS);
        startup.deadline = Some(startup.deadline.map_or(catch_up, |at| at.min(catch_up)));
        let is_enabled =
            node.config_flag("auto.leader.rebalance.enable") && !node.settings.is_strict;
        if is_late || are_partitions_ready(image, is_enabled) {
            self.startup = None;
            return false;
        }
        is_enabled && self.is_controller()
    }

    /// When the wait for brokers, replicas and preferred leaders ends.
    pub(crate) fn startup_deadline(&self) -> Option<Time> {
        self.startup.as_ref()?.deadline
    }
}
