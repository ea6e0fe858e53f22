//! A broker's copy of a partition is damaged, and another has the records.
//!
//! The broker leaves ISR and ELR, and a new leader epoch begins even if the leader stays. The leader does not count the
//! broker until it has fetched in that epoch, so it may discard its copy and fetch everything again.

use klar_base::ids::{BrokerId, PartitionIndex, TopicId};

use super::change_builder::{
    ElectionMode, LiveBrokers, PartitionChangeBuilder, TopicElectionConfig,
};
use super::{ControllerError, DecisionContext};
use crate::metadata::MetadataRecord;

/// Decides on one replica that its broker reports as lost with AssignReplicasToDirs, after
/// [`super::check_broker_epoch`]. Returns no records if no other live replica is in sync, because then this copy is the
/// best one, even if damaged.
///
/// # Errors
/// UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, INVALID_REQUEST when the broker has no replica of it.
pub fn lose_replica(
    context: DecisionContext,
    broker: BrokerId,
    topic: TopicId,
    index: PartitionIndex,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let image = context
        .image
        .topic(topic)
        .ok_or(ControllerError::UnknownTopicId)?;
    let partition = image
        .partition(index)
        .ok_or(ControllerError::UnknownTopic)?;
    if !partition.replicas.contains(&broker) {
        let why = format!("Broker {broker} has no replica of the partition.");
        return Err(ControllerError::InvalidRequest(why));
    }
    let others = partition.isr.iter().filter(|member| **member != broker);
    let mut others = others.filter(|member| context.image.is_live(**member));
    if others.next().is_none() {
        return Ok(Vec::new());
    }
    let live = LiveBrokers {
        leaving: Some(broker),
        ..LiveBrokers::from_image(context)
    };
    let mut builder = PartitionChangeBuilder::new(
        live,
        TopicElectionConfig::for_topic(context, image),
        partition,
    );
    builder.isr.retain(|member| *member != broker);
    builder.election = ElectionMode::Needed;
    builder.lost_records_on = Some(broker);
    builder.bump_leader_epoch = true;
    let change = builder.build().unwrap_or_default();
    Ok(vec![MetadataRecord::PartitionChange {
        topic,
        index,
        change,
    }])
}

#[cfg(test)]
mod tests {
    use super::super::rig::{ControllerFixture, id, ids};
    use super::*;

    fn lose(rig: &mut ControllerFixture, broker: i32) -> usize {
        let topic = rig.image().topic_by_name("t").expect("made").id;
        let records = lose_replica(rig.context(), id(broker), topic, PartitionIndex(0));
        let records = records.expect("it has a replica");
        rig.apply(&records);
        records.len()
    }

    fn rig() -> ControllerFixture {
        let mut rig = ControllerFixture::with_brokers(4);
        rig.topic("t", &[&[1, 2, 3]], 2);
        rig
    }

    #[test]
    fn a_follower_that_lost_its_records_leaves_the_isr_in_a_new_leader_epoch() {
        let mut rig = rig();
        lose(&mut rig, 2);
        let partition = rig.partition("t", 0);
        assert_eq!(partition.isr, ids(&[1, 3]));
        assert_eq!(
            (partition.leader, partition.leader_epoch.0),
            (Some(id(1)), 1)
        );
        rig.isr("t", 0, &[1]).expect("3 falls out");
        assert_eq!(rig.partition("t", 0).elr, ids(&[3]));
        lose(&mut rig, 2);
        let partition = rig.partition("t", 0);
        assert_eq!(partition.leader_epoch.0, 2, "also when it is out of sync");
    }

    #[test]
    fn a_leader_that_lost_records_is_followed_by_one_that_has_them() {
        let mut rig = rig();
        lose(&mut rig, 1);
        let partition = rig.partition("t", 0);
        assert_eq!(partition.leader, Some(id(2)));
        assert_eq!(partition.isr, ids(&[2, 3]));
        assert!(partition.elr.is_empty(), "it is not eligible");
    }

    #[test]
    fn the_only_copy_stays_damaged_or_not() {
        let mut rig = rig();
        rig.isr("t", 0, &[1]).expect("2 and 3 fall out");
        assert_eq!(lose(&mut rig, 1), 0);
        rig.isr("t", 0, &[1, 2]).expect("2 is back");
        rig.fence(1);
        rig.fence(2);
        assert_eq!(rig.partition("t", 0).leader, None);
        assert_eq!(lose(&mut rig, 1), 0);
        assert_eq!(lose(&mut rig, 2), 0);
    }

    #[test]
    fn a_broker_without_a_replica_is_rejected() {
        let rig = rig();
        let topic = rig.image().topic_by_name("t").expect("made").id;
        let refused = lose_replica(rig.context(), id(4), topic, PartitionIndex(0));
        assert!(matches!(refused, Err(ControllerError::InvalidRequest(_))));
        let refused = lose_replica(rig.context(), id(1), topic, PartitionIndex(5));
        assert_eq!(refused, Err(ControllerError::UnknownTopic));
    }
}
