//! Compares the brokers' views of the in-sync replicas at one moment: E4 and H3.
//!
//! A partition's committed state comes from the broker that has applied the most changes to it.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use klar_broker::BrokerStateSnapshot;
use klar_model::{PartitionSnapshot, ReplicaState};

use crate::checkers::invariants::{InvariantFailure, SimPartitionName};

/// All brokers' views of one partition.
#[derive(Default)]
struct IsrObservation {
    /// The newest partition epoch that any broker has applied.
    partition_epoch: Option<i32>,
    leader_epoch: LeaderEpoch,
    isr: Vec<BrokerId>,
    leaders: Vec<LeaderIsrView>,
    /// The log end offset of each replica on a registered broker.
    log_ends: BTreeMap<BrokerId, Offset>,
}

/// A leader in an epoch, with the replicas that its high watermark waits for.
struct LeaderIsrView {
    broker: BrokerId,
    epoch: LeaderEpoch,
    high_watermark: Offset,
    maximal_isr: Vec<BrokerId>,
}

/// Returns the first violation, if any.
pub(crate) fn check<'a>(
    snapshots: impl Iterator<Item = (BrokerId, &'a BrokerStateSnapshot)> + Clone,
) -> Option<InvariantFailure> {
    let mut registered: BTreeMap<BrokerId, BrokerEpoch> = BTreeMap::new();
    for shown in snapshots
        .clone()
        .flat_map(|(_, snapshot)| &snapshot.registrations)
    {
        let newest = registered.entry(shown.broker).or_insert(shown.epoch);
        *newest = shown.epoch.max(*newest);
    }
    let mut observations: BTreeMap<SimPartitionName, IsrObservation> = BTreeMap::new();
    for (id, snapshot) in snapshots {
        let known = snapshot
            .broker_epoch
            .is_some_and(|own| registered.get(&id) == Some(&own));
        for topic in snapshot.topics.iter() {
            for partition in &topic.partitions {
                let name = (topic.name.clone(), partition.index);
                observations
                    .entry(name)
                    .or_default()
                    .add(id, known, partition);
            }
        }
    }
    observations.iter().find_map(|(name, observation)| {
        let (invariant, what) = observation
            .check_maximal_isr()
            .or_else(|| observation.check_isr_has_committed())?;
        Some((invariant, format!("{}-{}: {what}", name.0, name.1)))
    })
}

impl IsrObservation {
    /// Adds one broker's view. Its log end counts only if the metadata knows its incarnation, because otherwise its log
    /// may have lost records.
    fn add(&mut self, id: BrokerId, known: bool, shown: &PartitionSnapshot) {
        self.learn(shown.partition_epoch, shown.leader_epoch, &shown.isr);
        let own = shown.replicas.iter().find(|replica| replica.broker == id);
        let Some(own) = own.filter(|own| own.state != ReplicaState::Failed) else {
            return;
        };
        if known && shown.trouble.is_none() {
            self.log_ends.insert(id, own.log_end);
        }
        if own.in_maximal_isr {
            let waited_for = shown.replicas.iter().filter(|r| r.in_maximal_isr);
            self.leaders.push(LeaderIsrView {
                broker: id,
                epoch: own.leader_epoch,
                high_watermark: own.high_watermark,
                maximal_isr: waited_for.map(|replica| replica.broker).collect(),
            });
        }
    }

    /// Adopts an ISR if it is newer than the known one. It may be empty while there is no leader.
    fn learn(&mut self, partition_epoch: i32, leader_epoch: LeaderEpoch, isr: &[BrokerId]) {
        if self
            .partition_epoch
            .is_none_or(|known| partition_epoch > known)
        {
            self.partition_epoch = Some(partition_epoch);
            self.leader_epoch = leader_epoch;
            self.isr = isr.to_vec();
        }
    }

    fn current_leaders(&self) -> impl Iterator<Item = &LeaderIsrView> {
        let of_now = |leader: &&LeaderIsrView| leader.epoch == self.leader_epoch;
        self.leaders.iter().filter(of_now)
    }

    /// E4, E7: a leader waits for every replica in the controller's ISR.
    fn check_maximal_isr(&self) -> Option<InvariantFailure> {
        self.current_leaders().find_map(|leader| {
            let mut isr = self.isr.iter();
            let missing = isr.find(|member| !leader.maximal_isr.contains(member))?;
            let (broker, epoch) = (leader.broker, leader.epoch);
            let what = format!(
                "broker {missing} is in sync, and broker {broker} leads epoch {epoch} without waiting for it"
            );
            Some(("E4", what))
        })
    }

    /// H3: every replica in the controller's ISR has all committed records.
    fn check_isr_has_committed(&self) -> Option<InvariantFailure> {
        self.current_leaders().find_map(|leader| {
            let ends = self.isr.iter();
            let mut ends = ends.filter_map(|member| Some((member, self.log_ends.get(member)?)));
            let (member, end) = ends.find(|(_, end)| **end < leader.high_watermark)?;
            let LeaderIsrView {
                broker,
                epoch,
                high_watermark,
                ..
            } = leader;
            let what = format!(
                "broker {member} is in sync with a log that ends at {end}, and broker {broker} has {high_watermark} as high watermark in epoch {epoch}"
            );
            Some(("H3", what))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observation(
        isr: &[i32],
        maximal_isr: &[i32],
        high_watermark: i64,
        ends: &[i64],
    ) -> IsrObservation {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let ends = (1..).map(BrokerId).zip(ends.iter().copied().map(Offset));
        IsrObservation {
            partition_epoch: Some(7),
            leader_epoch: LeaderEpoch(2),
            isr: ids(isr),
            leaders: vec![LeaderIsrView {
                broker: BrokerId(1),
                epoch: LeaderEpoch(2),
                high_watermark: Offset(high_watermark),
                maximal_isr: ids(maximal_isr),
            }],
            log_ends: ends.collect(),
        }
    }

    #[test]
    fn e4_a_leader_waits_for_all_that_are_in_sync() {
        assert!(
            observation(&[1, 2], &[1, 2, 3], 5, &[])
                .check_maximal_isr()
                .is_none()
        );
        let mut small = observation(&[1, 2, 3], &[1, 2], 5, &[]);
        assert_eq!(small.check_maximal_isr().map(|(name, _)| name), Some("E4"));
        // A former leader may not know the current ISR.
        small.leader_epoch = LeaderEpoch(3);
        assert!(small.check_maximal_isr().is_none());
    }

    #[test]
    fn older_isr_is_ignored_once_the_isr_is_empty() {
        let mut sight = observation(&[1], &[1], 5, &[]);
        sight.learn(8, LeaderEpoch(3), &[]);
        sight.learn(6, LeaderEpoch(2), &[BrokerId(1), BrokerId(2)]);
        assert!(sight.isr.is_empty() && sight.check_maximal_isr().is_none());
    }

    #[test]
    fn h3_isr_members_have_all_committed_records() {
        assert!(
            observation(&[1, 2], &[1, 2], 5, &[9, 5, 0])
                .check_isr_has_committed()
                .is_none()
        );
        let behind = observation(&[1, 2, 3], &[1, 2], 5, &[9, 5, 4]).check_isr_has_committed();
        assert_eq!(behind.map(|(name, _)| name), Some("H3"));
        // The log of a broker that is down or not registered is unknown.
        assert!(
            observation(&[1, 2, 3], &[1, 2], 5, &[9, 5])
                .check_isr_has_committed()
                .is_none()
        );
    }
}
