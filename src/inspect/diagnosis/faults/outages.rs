//! What a fault did to the users' partitions, and how far other brokers have taken them over.

use std::collections::BTreeSet;

use klar_base::ids::{BrokerId, Time};
use klar_model::{NamedPartition, TopicSnapshot};

use super::fault::{FaultKind, PartitionOutage, TrackedFault};

impl TrackedFault {
    pub(super) fn is_power_loss(&self) -> bool {
        matches!(self.kind, FaultKind::Plug { .. })
    }

    /// The users' partitions that lost their leader.
    pub(super) fn user_outages(&self) -> impl Iterator<Item = (&NamedPartition, &PartitionOutage)> {
        self.outages.iter().filter(|(_, outage)| !outage.internal)
    }

    /// The user partitions that were leaderless for a while.
    pub(super) fn interrupted_outages(
        &self,
    ) -> impl Iterator<Item = (&NamedPartition, &PartitionOutage)> {
        self.user_outages().filter(|(_, outage)| outage.was_down)
    }

    /// The user partitions that still have no leader.
    pub(super) fn leaderless(&self) -> Vec<&NamedPartition> {
        let none = self
            .user_outages()
            .filter(|(_, outage)| outage.leader.is_none());
        none.map(|(place, _)| place).collect()
    }

    /// When the last of these partitions had a leader again.
    pub(super) fn last_election_time<'a>(
        &self,
        of: impl Iterator<Item = (&'a NamedPartition, &'a PartitionOutage)>,
    ) -> Option<Time> {
        let elected =
            of.map(|(_, outage)| Some(self.failures.rebased(outage.elected?, outage.since)));
        let all: Option<Vec<Time>> = elected.collect();
        all?.into_iter()
            .max()
            .filter(|_| !self.failures.has_pending())
    }

    /// Whether the affected brokers themselves lead their partitions again, because no other could.
    pub(super) fn is_leader_again(&self) -> bool {
        let mut outages = self.user_outages().peekable();
        outages.peek().is_some() && outages.all(|(_, outage)| outage.needed_return)
    }

    /// Whether the broker was back before the controller noticed.
    pub(super) fn returned_undetected(&self) -> bool {
        self.back.is_some() && self.failures.is_undetected()
    }

    /// Whether none of the broker's partitions is still waiting for the controller.
    pub(super) fn is_taken_over(&self) -> bool {
        let decided = self.failures.fenced().is_some() || self.failures.ended().is_some();
        self.kind == FaultKind::Stopped || self.back.is_some() || decided && self.led.is_empty()
    }

    pub(super) fn is_known_lossless<'a>(
        &self,
        outages: impl Iterator<Item = (&'a NamedPartition, &'a PartitionOutage)>,
    ) -> bool {
        if self.is_power_loss() {
            return self.back.is_some();
        }
        let mut users = outages.peekable();
        users.peek().is_some()
            && !self.failures.has_pending()
            && self.untracked_partitions == 0
            && users.all(|(_, outage)| outage.is_lossless())
    }

    /// The brokers that lead the user partitions which lost their leader.
    pub(super) fn new_leaders(&self) -> Vec<BrokerId> {
        let leaders = self.user_outages().filter_map(|(_, outage)| outage.leader);
        Vec::from_iter(BTreeSet::from_iter(leaders))
    }

    /// Whether a partition has a new leader but takes no writes.
    pub(super) fn has_stalled_writes(&self) -> bool {
        let mut partitions = self.user_outages().map(|(partition, _)| partition);
        let has_outage = self.user_outages().next().is_some();
        let has_write = self.user_outages().any(|(_, one)| one.acked.is_some());
        partitions.any(|partition| self.unavailable.contains_key(partition))
            || self.stranded.has_producers()
            || self.failures.keeps_clients() && has_outage && !has_write
    }

    /// The leaderless user partitions that had a single replica, and those that had more.
    pub(super) fn leaderless_by_replicas(&self) -> (Vec<&NamedPartition>, Vec<&NamedPartition>) {
        let leaderless = self.leaderless().into_iter();
        leaderless.partition(|place| self.outages[*place].had_single_replica)
    }

    /// Whether the brokers are still out, and are known to have led no partition of the topic.
    pub(super) fn has_spared(&self, topic: &TopicSnapshot) -> bool {
        let mut leaders = topic.partitions.iter().map(|partition| partition.leader);
        self.is_open()
            && self.untracked_partitions == 0
            && self.led.iter().all(|(name, _)| *name != topic.name)
            && leaders.all(|leader| leader.is_some_and(|id| !self.is_active_on(id)))
    }

    /// When one of its brokers last failed or returned.
    pub fn changed_at(&self) -> Time {
        let returns = self.failures.iter().filter_map(|failure| failure.back);
        returns.fold(self.began, Time::max)
    }
}
