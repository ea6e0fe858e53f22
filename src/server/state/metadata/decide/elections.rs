//! Elections that a request or a timer starts. Those caused by brokers joining and leaving are in `brokers`.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, PartitionIndex};

use super::change_builder::{
    ElectionMode, LiveBrokers, PartitionChangeBuilder, TopicElectionConfig, change_partitions,
};
use super::{ControllerError, DecisionContext};
use crate::metadata::{MetadataRecord, PartitionImage};

/// How many leaderships one imbalance check moves. The rest waits for the next check, which may follow at once.
pub const MAX_REBALANCED_AT_ONCE: usize = 1_000;

/// Which election ElectLeaders asks for, with the protocol's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionType {
    Preferred = 0,
    /// Any live replica may lead, records may be lost.
    Unclean = 1,
}

/// Decides on one partition of ElectLeaders. For "all partitions" ask for each and leave ELECTION_NOT_NEEDED out.
///
/// An unclean election's record says so: its change has `recovery: Some(Recovering)`.
///
/// # Errors
/// UNKNOWN_TOPIC_OR_PARTITION; ELECTION_NOT_NEEDED when the preferred replica leads, or for an unclean one when
/// any does; PREFERRED_LEADER_NOT_AVAILABLE; ELIGIBLE_LEADERS_NOT_AVAILABLE.
pub fn elect_leader(
    context: DecisionContext,
    topic: &str,
    index: PartitionIndex,
    kind: ElectionType,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let topic = context
        .image
        .topic_by_name(topic)
        .ok_or(ControllerError::UnknownTopic)?;
    let partition = topic
        .partition(index)
        .ok_or(ControllerError::UnknownTopic)?;
    let (election, unavailable) = match kind {
        ElectionType::Preferred if is_balanced(partition) => {
            return Err(ControllerError::ElectionNotNeeded);
        }
        ElectionType::Unclean if partition.leader.is_some() => {
            return Err(ControllerError::ElectionNotNeeded);
        }
        ElectionType::Preferred => (
            ElectionMode::Preferred,
            ControllerError::PreferredLeaderNotAvailable,
        ),
        ElectionType::Unclean => (
            ElectionMode::Unclean,
            ControllerError::EligibleLeadersNotAvailable,
        ),
    };
    let mut builder = PartitionChangeBuilder::new(
        LiveBrokers::from_image(context),
        TopicElectionConfig::for_topic(context, topic),
        partition,
    );
    builder.election = election;
    let change = builder.build().filter(|change| {
        let leader = change.leader.flatten();
        leader.is_some()
            && (election == ElectionMode::Unclean || leader == partition.preferred_leader())
    });
    let change = change.ok_or(unavailable)?;
    Ok(vec![MetadataRecord::PartitionChange {
        topic: topic.id,
        index,
        change,
    }])
}

/// Elects leaders for leaderless partitions that have a candidate (unclean where the topic allows it), and clears ELRs
/// that the current min.insync.replicas no longer justifies. Call it when a controller becomes active; configuration
/// and broker changes include it.
pub fn reconcile_partitions(context: DecisionContext) -> Vec<MetadataRecord> {
    change_partitions(
        LiveBrokers::from_image(context),
        |partition| partition.leader.is_none() || !partition.elr.is_empty(),
        |_| {},
    )
}

/// The automatic preferred leader election (every leader.imbalance.check.interval.seconds, if
/// auto.leader.rebalance.enable). A broker whose imbalance exceeds leader.imbalance.per.broker.percentage gets its
/// leaderships back where it is live and in sync. Returns at most [`MAX_REBALANCED_AT_ONCE`] records; if that many,
/// check again soon.
pub fn rebalance_leaders(context: DecisionContext) -> Vec<MetadataRecord> {
    let number = |name| context.settings.number(context.image, name);
    let allowed = number("leader.imbalance.per.broker.percentage");
    let mut preferred: BTreeMap<BrokerId, (i64, i64)> = BTreeMap::new();
    for (_, _, partition) in context.image.partitions() {
        if let Some(broker) = partition.preferred_leader() {
            let (all, away) = preferred.entry(broker).or_default();
            *all += 1;
            *away += i64::from(!is_balanced(partition));
        }
    }
    let unbalanced = |broker: BrokerId| {
        let (all, away) = preferred.get(&broker).copied().unwrap_or_default();
        away * 100 > all * allowed
    };
    elect_preferred(context, unbalanced)
}

/// Gives the brokers that are `wanted` their leaderships back where they are live and in sync. At most
/// [`MAX_REBALANCED_AT_ONCE`] records.
pub fn elect_preferred(
    context: DecisionContext,
    wanted: impl Fn(BrokerId) -> bool,
) -> Vec<MetadataRecord> {
    let mut records = change_partitions(
        LiveBrokers::from_image(context),
        |partition| {
            let ready = |broker: &BrokerId| {
                context.image.is_live(*broker) && partition.isr.contains(broker)
            };
            let preferred = partition.preferred_leader().filter(ready);
            !is_balanced(partition) && preferred.is_some_and(&wanted)
        },
        |builder| builder.election = ElectionMode::Preferred,
    );
    records.truncate(MAX_REBALANCED_AT_ONCE);
    records
}

fn is_balanced(partition: &PartitionImage) -> bool {
    partition.leader.is_some() && partition.leader == partition.preferred_leader()
}

#[cfg(test)]
mod tests {
    use super::super::rig::{ControllerFixture, id, ids};
    use super::*;
    use crate::metadata::LeaderRecovery;

    fn elect(rig: &mut ControllerFixture, kind: ElectionType) -> Result<(), ControllerError> {
        let records = elect_leader(rig.context(), "t", PartitionIndex(0), kind)?;
        rig.apply(&records);
        Ok(())
    }

    #[test]
    fn a_preferred_leader_takes_over_only_when_in_sync() {
        let mut rig = ControllerFixture::with_brokers(3);
        rig.topic("t", &[&[1, 2, 3]], 1);
        use ElectionType::Preferred;
        assert_eq!(
            elect(&mut rig, Preferred),
            Err(ControllerError::ElectionNotNeeded)
        );
        rig.fence(1);
        assert_eq!(rig.partition("t", 0).leader, Some(id(2)));
        let unavailable = Err(ControllerError::PreferredLeaderNotAvailable);
        assert_eq!(elect(&mut rig, Preferred), unavailable);
        rig.unfence(1);
        assert_eq!(elect(&mut rig, Preferred), unavailable, "not in sync yet");
        rig.isr("t", 0, &[2, 3, 1]).expect("it caught up");
        let before = rig.partition("t", 0).leader_epoch;
        elect(&mut rig, Preferred).expect("it can lead");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.leader, Some(id(1)));
        assert_eq!(partition.leader_epoch.0, before.0 + 1);
        let unknown = elect_leader(rig.context(), "u", PartitionIndex(0), Preferred);
        assert_eq!(unknown, Err(ControllerError::UnknownTopic));
    }

    #[test]
    fn e3_an_unclean_election_must_be_requested_and_is_marked() {
        let mut rig = ControllerFixture::with_brokers(2);
        rig.topic("t", &[&[1, 2]], 1);
        let needless = elect(&mut rig, ElectionType::Unclean);
        assert_eq!(needless, Err(ControllerError::ElectionNotNeeded));
        rig.fence(2);
        rig.fence(1);
        rig.unfence(2);
        let partition = rig.partition("t", 0);
        assert_eq!((partition.leader, &partition.elr), (None, &ids(&[1])));
        elect(&mut rig, ElectionType::Unclean).expect("2 is live");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.leader, Some(id(2)));
        assert_eq!(partition.recovery, LeaderRecovery::Recovering);
        assert_eq!(partition.isr, ids(&[2]));
        assert!(partition.elr.is_empty(), "1 has another history now");
        assert!(partition.last_known_elr.is_empty());
        rig.fence(2);
        let unavailable = elect(&mut rig, ElectionType::Unclean);
        assert_eq!(
            unavailable,
            Err(ControllerError::EligibleLeadersNotAvailable)
        );
    }

    #[test]
    fn a_topic_that_allows_unclean_elections_gets_them_by_itself() {
        let mut rig = ControllerFixture::with_brokers(2);
        rig.topic("t", &[&[1, 2]], 1);
        rig.fence(2);
        rig.fence(1);
        rig.unfence(2);
        assert!(reconcile_partitions(rig.context()).is_empty());
        rig.set_topic("t", "unclean.leader.election.enable", "true");
        assert_eq!(rig.partition("t", 0).leader, Some(id(2)));
        assert_eq!(rig.partition("t", 0).recovery, LeaderRecovery::Recovering);
    }

    #[test]
    fn leaders_are_rebalanced_above_the_imbalance_threshold() {
        let mut rig = ControllerFixture::with_brokers(2);
        rig.topic("t", &[&[1, 2], &[1, 2], &[2, 1]], 1);
        assert!(rebalance_leaders(rig.context()).is_empty());
        rig.fence(1);
        rig.unfence(1);
        assert!(
            rebalance_leaders(rig.context()).is_empty(),
            "1 is not in sync"
        );
        for index in 0..3 {
            rig.isr("t", index, &[2, 1]).expect("it caught up");
        }
        let records = rebalance_leaders(rig.context());
        assert_eq!(records.len(), 2);
        rig.apply(&records);
        assert_eq!(rig.partition("t", 1).leader, Some(id(1)));
        assert!(rebalance_leaders(rig.context()).is_empty());
        rig.set("leader.imbalance.per.broker.percentage", "100");
        rig.fence(1);
        rig.unfence(1);
        rig.isr("t", 0, &[2, 1]).expect("it caught up");
        assert!(
            rebalance_leaders(rig.context()).is_empty(),
            "all may be away"
        );
    }
}
