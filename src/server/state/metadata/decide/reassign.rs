//! Partition reassignment: moves replicas to other brokers.
//!
//! A reassignment first adds replicas: the partition has the old and the new ones until every added one is in the ISR.
//! The change that brings that about, usually an AlterPartition, removes the old ones; see `change_builder`. Until then
//! it can be cancelled or replaced by another.

use klar_base::ids::{BrokerId, PartitionIndex};

use super::change_builder::{
    ElectionMode, LiveBrokers, PartitionChangeBuilder, TopicElectionConfig,
};
use super::topics::check_assignment;
use super::{ControllerError, DecisionContext};
use crate::metadata::{MetadataImage, MetadataRecord, PartitionImage};

/// A partition that is being reassigned, for ListPartitionReassignments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OngoingReassignment<'a> {
    pub topic: &'a str,
    pub index: PartitionIndex,
    pub partition: &'a PartitionImage,
}

/// Decides on one partition of AlterPartitionReassignments. `replicas` is where it shall be, the preferred leader
/// first; `None` cancels. `may_change_factor` is the request's `allow_replication_factor_change`.
///
/// # Errors
/// UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICA_ASSIGNMENT, INVALID_REPLICATION_FACTOR,
/// NO_REASSIGNMENT_IN_PROGRESS for a cancellation of nothing.
pub fn reassign(
    context: DecisionContext,
    topic: &str,
    index: PartitionIndex,
    replicas: Option<&[BrokerId]>,
    may_change_factor: bool,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let topic = context
        .image
        .topic_by_name(topic)
        .ok_or(ControllerError::UnknownTopic)?;
    let partition = topic
        .partition(index)
        .ok_or(ControllerError::UnknownTopic)?;
    let mut builder = PartitionChangeBuilder::new(
        LiveBrokers::from_image(context),
        TopicElectionConfig::for_topic(context, topic),
        partition,
    );
    match replicas {
        Some(target) => {
            check_assignment(context, target)?;
            let have = original_replicas(partition).len();
            if !may_change_factor && target.len() != have {
                return Err(ControllerError::InvalidReplicationFactor(format!(
                    "The replication factor is changed from {have} to {}",
                    target.len()
                )));
            }
            begin(&mut builder, partition, target);
        }
        None if !partition.is_reassigning() => {
            return Err(ControllerError::NoReassignmentInProgress);
        }
        None => cancel(&mut builder, partition),
    }
    if loses_candidates(&builder, partition) {
        require_unclean_election(context, &mut builder, topic, index)?;
    }
    let change = builder.build();
    let record = change.map(|change| MetadataRecord::PartitionChange {
        topic: topic.id,
        index,
        change,
    });
    Ok(record.into_iter().collect())
}

/// Every reassignment under way, in the order of topics' names.
pub fn reassignments(image: &MetadataImage) -> impl Iterator<Item = OngoingReassignment<'_>> {
    let moving = image.partitions().filter(|(_, _, p)| p.is_reassigning());
    moving.map(|(topic, index, partition)| OngoingReassignment {
        topic: &topic.name,
        index,
        partition,
    })
}

/// The replicas without those a reassignment is adding: where the partition is if it is cancelled.
fn original_replicas(partition: &PartitionImage) -> Vec<BrokerId> {
    let mut replicas = partition.replicas.clone();
    replicas.retain(|replica| !partition.adding.contains(replica));
    replicas
}

fn begin(builder: &mut PartitionChangeBuilder, partition: &PartitionImage, target: &[BrokerId]) {
    let from = original_replicas(partition);
    let mut leaving = from.clone();
    leaving.retain(|replica| !target.contains(replica));
    let mut coming = target.to_vec();
    coming.retain(|replica| !from.contains(replica));
    builder.replicas = target.to_vec();
    builder.replicas.extend(&leaving);
    builder.adding = coming;
    builder.removing = leaving;
    // Another reassignment may have been adding replicas that this one does not want.
    let replicas = builder.replicas.clone();
    builder.isr.retain(|member| replicas.contains(member));
}

fn cancel(builder: &mut PartitionChangeBuilder, partition: &PartitionImage) {
    builder.replicas = original_replicas(partition);
    builder
        .isr
        .retain(|member| !partition.adding.contains(member));
    builder.adding.clear();
    builder.removing.clear();
}

/// Whether the change removes all of the best leader candidates: the ISR, or else the ELR, or else the last known
/// leader (KIP-966).
fn loses_candidates(builder: &PartitionChangeBuilder, partition: &PartitionImage) -> bool {
    let ranks = [&partition.isr, &partition.elr, &partition.last_known_elr];
    let first = ranks.into_iter().find(|rank| !rank.is_empty());
    first.is_some_and(|rank| !rank.iter().any(|broker| builder.replicas.contains(broker)))
}

/// Switches to an unclean election, if the topic allows it.
fn require_unclean_election(
    context: DecisionContext,
    builder: &mut PartitionChangeBuilder,
    topic: &crate::metadata::TopicImage,
    index: PartitionIndex,
) -> Result<(), ControllerError> {
    if !context
        .settings
        .allows_unclean_election(context.image, topic)
    {
        return Err(ControllerError::InvalidAssignment(format!(
            "Unable to revert partition assignment for {}-{index} because it would require an unclean leader election.",
            topic.name
        )));
    }
    builder.election = ElectionMode::Unclean;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::rig::{ControllerFixture, id, ids};
    use super::*;

    fn moved(rig: &mut ControllerFixture, replicas: Option<&[i32]>) -> Result<(), ControllerError> {
        let replicas = replicas.map(ids);
        let zero = PartitionIndex(0);
        let records = reassign(rig.context(), "t", zero, replicas.as_deref(), true)?;
        rig.apply(&records);
        Ok(())
    }

    fn rig() -> ControllerFixture {
        let mut rig = ControllerFixture::with_brokers(5);
        rig.topic("t", &[&[1, 2, 3]], 2);
        rig
    }

    #[test]
    fn replicas_go_once_all_new_ones_are_in_sync() {
        let mut rig = rig();
        moved(&mut rig, Some(&[4, 2, 5])).expect("fine");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.replicas, ids(&[4, 2, 5, 1, 3]));
        assert_eq!(
            (&partition.adding, &partition.removing),
            (&ids(&[4, 5]), &ids(&[1, 3]))
        );
        assert_eq!(
            (partition.leader, partition.leader_epoch.0),
            (Some(id(1)), 0)
        );
        assert_eq!(reassignments(rig.image()).count(), 1);
        rig.isr("t", 0, &[1, 2, 3, 4]).expect("4 caught up");
        assert!(rig.partition("t", 0).is_reassigning());
        let last = rig.isr("t", 0, &[1, 2, 3, 4, 5]).expect("5 caught up");
        assert!(last.new_leader, "1 is gone");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.replicas, ids(&[4, 2, 5]));
        assert_eq!(partition.isr, ids(&[2, 4, 5]));
        assert_eq!(
            (partition.leader, partition.leader_epoch.0),
            (Some(id(4)), 1)
        );
        assert_eq!(reassignments(rig.image()).count(), 0);
    }

    #[test]
    fn taking_replicas_away_is_done_at_once_and_begins_a_leader_epoch() {
        let mut rig = rig();
        moved(&mut rig, Some(&[1, 2])).expect("fine");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.replicas, ids(&[1, 2]));
        assert_eq!(
            (partition.leader, partition.leader_epoch.0),
            (Some(id(1)), 1)
        );
        moved(&mut rig, Some(&[2, 1])).expect("fine");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.replicas, ids(&[2, 1]));
        assert_eq!(
            (partition.leader, partition.leader_epoch.0),
            (Some(id(1)), 1)
        );
    }

    #[test]
    fn a_reassignment_is_cancelled_or_replaced() {
        let mut rig = rig();
        assert_eq!(
            moved(&mut rig, None),
            Err(ControllerError::NoReassignmentInProgress)
        );
        moved(&mut rig, Some(&[4, 5])).expect("fine");
        rig.isr("t", 0, &[1, 2, 3, 4]).expect("4 caught up");
        moved(&mut rig, Some(&[1, 2, 5])).expect("fine");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.replicas, ids(&[1, 2, 5, 3]));
        assert_eq!(partition.isr, ids(&[1, 2, 3]));
        assert_eq!(
            (&partition.adding, &partition.removing),
            (&ids(&[5]), &ids(&[3]))
        );
        moved(&mut rig, None).expect("fine");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.replicas, ids(&[1, 2, 3]));
        assert!(!partition.is_reassigning());
    }

    #[test]
    fn cancelling_never_loses_the_last_replica_in_sync() {
        let mut rig = rig();
        moved(&mut rig, Some(&[4, 5, 1])).expect("fine");
        rig.isr("t", 0, &[1, 4])
            .expect("4 caught up, others fell behind");
        rig.fence(1);
        assert_eq!(rig.partition("t", 0).leader, Some(id(4)));
        let refused = moved(&mut rig, None).expect_err("only 4 has everything");
        assert!(matches!(refused, ControllerError::InvalidAssignment(_)));
        rig.set_topic("t", "unclean.leader.election.enable", "true");
        moved(&mut rig, None).expect("the topic allows it");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.leader, Some(id(2)));
        assert_eq!(
            partition.recovery,
            crate::metadata::LeaderRecovery::Recovering
        );
    }

    /// Regression: with an empty ISR, removing the only replica that had everything looked harmless.
    #[test]
    fn kip_966_cancelling_never_loses_the_last_eligible_replica() {
        let mut rig = ControllerFixture::with_brokers(5);
        rig.topic("t", &[&[1, 2, 3]], 1);
        moved(&mut rig, Some(&[4, 5, 1])).expect("fine");
        rig.isr("t", 0, &[1, 4])
            .expect("4 caught up, others fell behind");
        rig.fence(1);
        rig.fence(4);
        let partition = rig.partition("t", 0);
        assert_eq!((partition.isr, partition.elr), (ids(&[]), ids(&[4])));
        for replicas in [None, Some(&[1, 2, 3][..])] {
            let refused = moved(&mut rig, replicas).expect_err("only 4 has everything");
            assert!(
                matches!(refused, ControllerError::InvalidAssignment(_)),
                "{refused}"
            );
        }
    }

    #[test]
    fn bad_targets_are_refused() {
        let mut rig = rig();
        for bad in [&[][..], &[1, 1], &[9]] {
            let refused = moved(&mut rig, Some(bad)).expect_err("refused");
            assert!(
                matches!(refused, ControllerError::InvalidAssignment(_)),
                "{refused}"
            );
        }
        let two = ids(&[1, 2]);
        let refused = reassign(rig.context(), "t", PartitionIndex(0), Some(&two), false);
        assert!(matches!(
            refused,
            Err(ControllerError::InvalidReplicationFactor(_))
        ));
        let unknown = reassign(rig.context(), "t", PartitionIndex(1), Some(&two), true);
        assert_eq!(unknown, Err(ControllerError::UnknownTopic));
    }
}
