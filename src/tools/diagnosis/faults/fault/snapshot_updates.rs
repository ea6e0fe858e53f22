//! Updates a fault with what only snapshots show: how the logs differ, when the brokers were back, and what was lost.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_model::{BrokerState, ClusterSnapshot, NamedPartition};

use super::{FaultKind, MAX_TRACKED_PARTITIONS, TrackedFault};
use crate::faults::losses::LostRange;
use crate::faults::queries::{is_fully_recovered, lost_majority};
use crate::{AvailabilityCheck, PartitionAvailability};

/// How long after the newest step clients may still be affected, in microseconds of cluster time.
const CLIENT_IMPACT_WINDOW_US: u64 = 5_000_000;
/// The time after which all events of a step have arrived, in microseconds.
const EVENT_DELAY_US: u64 = 1_000_000;

impl TrackedFault {
    /// Updates the fault from a snapshot. Call this after applying the snapshot's events.
    pub(in crate::faults) fn update(&mut self, snapshot: &ClusterSnapshot) {
        if !self.superseded {
            self.compare_logs(snapshot);
        }
        if self.is_open() {
            self.back = self.recovery_time(snapshot);
        }
        if self.fenced.is_some() && snapshot.time.since_us(self.last_event_time) > EVENT_DELAY_US {
            self.forget_moved(snapshot);
        }
        self.votes = self.is_open().then(|| lost_majority(snapshot)).flatten();
        self.unavailable = self.unavailable_partitions(snapshot);
        if !self.clients.is_over() {
            self.clients.update(snapshot);
            if self.has_settled(snapshot.time) {
                self.clients.end();
            }
        }
        self.lost = self.losses();
    }

    fn unavailable_partitions(
        &self,
        snapshot: &ClusterSnapshot,
    ) -> BTreeMap<NamedPartition, PartitionAvailability> {
        let mut found = BTreeMap::new();
        if !self.is_open() {
            return found;
        }
        let check = AvailabilityCheck::new(snapshot);
        for topic in snapshot.topics.iter().filter(|topic| !topic.internal) {
            for (partition, availability) in check.partitions(topic) {
                let is_affected = availability != PartitionAvailability::Available
                    && self
                        .brokers
                        .iter()
                        .any(|id| partition.replica(*id).is_some());
                if is_affected && found.len() < MAX_TRACKED_PARTITIONS {
                    found.insert((topic.name.clone(), partition.index), availability);
                }
            }
        }
        found
    }

    /// Drops partitions whose leadership moved away just before the fault, because no event of this fault will mention
    /// them.
    fn forget_moved(&mut self, snapshot: &ClusterSnapshot) {
        let (outage, brokers) = (&self.outages, &self.brokers);
        self.led.retain(|partition_id| {
            let partition = snapshot.partition(&partition_id.0, partition_id.1);
            let leader = partition.and_then(|partition| partition.leader);
            outage.contains_key(partition_id) || leader.is_some_and(|id| brokers.contains(&id))
        });
    }

    fn compare_logs(&mut self, snapshot: &ClusterSnapshot) {
        let has_followed = self.ended.is_some() || self.back.is_some();
        for ((topic, index), outage) in &mut self.outages {
            if outage.tail.is_known() {
                continue;
            }
            match self.kind {
                FaultKind::Stopped if has_followed => outage.tail.mark_final(),
                FaultKind::Stopped | FaultKind::Plug { .. } => {}
                _ => {
                    if let Some(partition) = snapshot.partition(topic, *index) {
                        outage
                            .tail
                            .update(partition, outage.old_leader, outage.first_epoch);
                    }
                }
            }
        }
    }

    /// When all affected brokers were back in use, if the snapshot shows that they are. Events do not show this for a
    /// broker that returns before it is fenced, because it is never unfenced.
    fn recovery_time(&self, snapshot: &ClusterSnapshot) -> Option<Time> {
        if let FaultKind::Paused | FaultKind::Cut { .. } | FaultKind::Silent = self.kind {
            return None;
        }
        let mut since = self.began;
        for id in &self.brokers {
            let broker = snapshot.broker(*id)?;
            let reregistered = broker.registration.is_some_and(|one| {
                let before = self.epochs.get(id);
                !one.fenced && before.is_none_or(|before| one.epoch > *before)
            });
            let runs = broker.state == BrokerState::Running && broker.started > self.began;
            if !runs || !reregistered {
                return None;
            }
            since = since.max(broker.started);
        }
        match self.kind {
            FaultKind::Plug { durability: None } => None,
            FaultKind::Plug { .. } => {
                is_fully_recovered(snapshot).then_some(since.max(self.last_event_time))
            }
            _ => Some(since),
        }
    }

    /// Whether the fault has settled, so that later client errors have other causes.
    fn has_settled(&self, now: Time) -> bool {
        let noticed = !self.is_undetected() || self.back.is_some();
        let led = self.outages.values().all(|outage| outage.elected.is_some());
        let refuses = self
            .under_min_isr
            .values()
            .any(|shortage| shortage.until.is_none());
        let serves = self.unavailable.is_empty();
        noticed
            && led
            && !refuses
            && serves
            && now.since_us(self.last_event_time) > CLIENT_IMPACT_WINDOW_US
    }

    fn losses(&self) -> Vec<LostRange> {
        let mut lost = self.reported_losses.clone();
        if let FaultKind::Plug { .. } = self.kind {
            return lost;
        }
        for ((topic, partition), outage) in self
            .outages
            .iter()
            .filter(|(_, outage)| outage.tail_counts_as_lost())
        {
            if let Some((from, below)) = outage.tail.range() {
                lost.push(LostRange {
                    topic: topic.clone(),
                    partition: *partition,
                    from,
                    below,
                });
            }
        }
        lost
    }
}
