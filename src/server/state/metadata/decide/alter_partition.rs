//! AlterPartition: a leader changes its ISR.
//!
//! Only the leader of the current epoch may change it, and it must know the partition's last change. Each replica in
//! the proposed ISR must be live under the registration it fetched with (E5, E6). A request that was applied and is
//! retried, because its response was lost, is rejected with INVALID_UPDATE_VERSION: the leader learns the outcome from
//! the metadata log (E7).

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use klar_base::plants::{PlantedBug, is_planted};

use super::change_builder::{LiveBrokers, PartitionChangeBuilder, TopicElectionConfig};
use super::{ControllerError, DecisionContext};
use crate::metadata::{LeaderRecovery, MetadataRecord, PartitionImage};

/// What a leader wants its partition's ISR to be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProposedIsr {
    pub topic: TopicId,
    pub index: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch of the last change the leader knows.
    pub partition_epoch: i32,
    /// Each member with the broker epoch it fetched under. [`BrokerEpoch::NONE`] suffices for a current member, which
    /// cannot have re-registered since it joined.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
    pub recovery: LeaderRecovery,
}

/// An accepted ISR change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterPartitionResult {
    /// Respond once these are committed.
    pub records: Vec<MetadataRecord>,
    /// The partition after the change, for the response (unless `new_leader` is set).
    pub partition: PartitionImage,
    /// The change completed a reassignment that removes the requesting leader. It is applied, and the response is
    /// NEW_LEADER_ELECTED.
    pub new_leader: bool,
}

/// Decides on one partition of AlterPartition, sent by `from`, whose broker epoch
/// [`super::check_broker_epoch`] has compared for the whole request.
///
/// # Errors
/// UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, NOT_CONTROLLER when the leader knows a later state than this
/// controller, FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION, INVALID_REQUEST, INELIGIBLE_REPLICA.
pub fn alter_partition(
    context: DecisionContext,
    from: BrokerId,
    proposed: &ProposedIsr,
) -> Result<AlterPartitionResult, ControllerError> {
    let topic = context.image.topic(proposed.topic);
    let topic = topic.ok_or(ControllerError::UnknownTopicId)?;
    let partition = topic
        .partition(proposed.index)
        .ok_or(ControllerError::UnknownTopic)?;
    check_epochs(partition, from, proposed)?;
    check_members(partition, from, proposed)?;
    check_eligible(context, partition, proposed)?;
    let mut builder = PartitionChangeBuilder::new(
        LiveBrokers::from_image(context),
        TopicElectionConfig::for_topic(context, topic),
        partition,
    );
    builder.isr = proposed.isr.iter().map(|(broker, _)| *broker).collect();
    builder.recovery = proposed.recovery;
    // Write a record even if nothing changes: the new partition epoch proves to a leader that lost a response that none
    // of its earlier requests can still be applied (E7).
    let change = builder.build().unwrap_or_default();
    let after = partition.with_change(&change);
    Ok(AlterPartitionResult {
        new_leader: after.leader != Some(from),
        partition: after,
        records: vec![MetadataRecord::PartitionChange {
            topic: proposed.topic,
            index: proposed.index,
            change,
        }],
    })
}

fn check_epochs(
    partition: &PartitionImage,
    from: BrokerId,
    proposed: &ProposedIsr,
) -> Result<(), ControllerError> {
    if proposed.leader_epoch > partition.leader_epoch
        || proposed.partition_epoch > partition.partition_epoch
    {
        return Err(ControllerError::NotController);
    }
    if is_planted(PlantedBug::NoEpochFence) {
        return Ok(());
    }
    if proposed.leader_epoch < partition.leader_epoch {
        return Err(ControllerError::FencedLeaderEpoch);
    }
    if partition.leader != Some(from) {
        return Err(ControllerError::InvalidRequest(format!(
            "Broker {from} is not the partition's leader."
        )));
    }
    if proposed.partition_epoch < partition.partition_epoch {
        return Err(ControllerError::InvalidUpdateVersion);
    }
    Ok(())
}

fn check_members(
    partition: &PartitionImage,
    from: BrokerId,
    proposed: &ProposedIsr,
) -> Result<(), ControllerError> {
    let refuse = |why: String| Err(ControllerError::InvalidRequest(why));
    let mut members: Vec<BrokerId> = proposed.isr.iter().map(|(broker, _)| *broker).collect();
    if !members.contains(&from) {
        return refuse("The leader is not in the proposed ISR.".to_owned());
    }
    if let Some(other) = members.iter().find(|b| !partition.replicas.contains(b)) {
        return refuse(format!("Broker {other} has no replica of the partition."));
    }
    members.sort_unstable();
    if members.windows(2).any(|two| two[0] == two[1]) {
        return refuse("A broker is in the ISR twice.".to_owned());
    }
    if proposed.recovery == LeaderRecovery::Recovering {
        if partition.recovery == LeaderRecovery::Recovered {
            return refuse("A recovered leader cannot go back to recovering.".to_owned());
        }
        if members.len() > 1 {
            return refuse(
                "While the leader is recovering, it must be the only member of the ISR.".to_owned(),
            );
        }
    }
    Ok(())
}

fn check_eligible(
    context: DecisionContext,
    partition: &PartitionImage,
    proposed: &ProposedIsr,
) -> Result<(), ControllerError> {
    for (broker, epoch) in &proposed.isr {
        let why = match context.image.broker(*broker) {
            None => "is not registered".to_owned(),
            Some(registered) if registered.fenced => "is fenced".to_owned(),
            Some(registered) if registered.in_controlled_shutdown => "is shutting down".to_owned(),
            Some(_) if *epoch == BrokerEpoch::NONE && partition.isr.contains(broker) => continue,
            Some(registered) if registered.epoch == *epoch => continue,
            Some(registered) => format!("is at broker epoch {}, not {epoch}", registered.epoch),
        };
        return Err(ControllerError::IneligibleReplica(format!(
            "Broker {broker} {why}."
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::rig::{ControllerFixture, id, ids};
    use super::*;

    fn proposal(rig: &ControllerFixture, isr: &[i32]) -> ProposedIsr {
        rig.new_isr("t", 0, isr)
    }

    fn refused(rig: &ControllerFixture, proposed: &ProposedIsr) -> ControllerError {
        alter_partition(rig.context(), id(1), proposed).expect_err("refused")
    }

    fn rig() -> ControllerFixture {
        let mut rig = ControllerFixture::with_brokers(4);
        rig.topic("t", &[&[1, 2, 3]], 2);
        rig
    }

    #[test]
    fn the_isr_shrinks_and_grows_without_a_new_leader_epoch() {
        let mut rig = rig();
        rig.isr("t", 0, &[1, 2]).expect("fine");
        rig.isr("t", 0, &[1]).expect("fine");
        let partition = rig.partition("t", 0);
        assert_eq!(partition.elr, ids(&[2]), "3 left while enough were in sync");
        assert_eq!(
            (partition.leader_epoch.0, partition.partition_epoch),
            (0, 2)
        );
        rig.isr("t", 0, &[1, 3]).expect("fine");
        assert!(rig.partition("t", 0).elr.is_empty());
        let before = rig.partition("t", 0).partition_epoch;
        rig.isr("t", 0, &[1, 3]).expect("fine");
        let partition = rig.partition("t", 0);
        assert_eq!(
            partition.partition_epoch,
            before + 1,
            "also without a change"
        );
    }

    #[test]
    fn e7_an_old_or_unknown_state_is_refused() {
        let mut rig = rig();
        let first = proposal(&rig, &[1, 2]);
        rig.isr("t", 0, &[1, 2]).expect("fine");
        assert_eq!(refused(&rig, &first), ControllerError::InvalidUpdateVersion);
        let mut later = proposal(&rig, &[1, 2, 3]);
        later.partition_epoch += 1;
        assert_eq!(refused(&rig, &later), ControllerError::NotController);
        let mut later = proposal(&rig, &[1, 2, 3]);
        later.leader_epoch.0 += 1;
        assert_eq!(refused(&rig, &later), ControllerError::NotController);
        rig.fence(1);
        assert_eq!(
            refused(&rig, &stale_proposal(&rig)),
            ControllerError::FencedLeaderEpoch
        );
        let mut gone = proposal(&rig, &[2]);
        gone.topic = TopicId([99; 16]);
        assert_eq!(refused(&rig, &gone), ControllerError::UnknownTopicId);
        gone = proposal(&rig, &[2]);
        gone.index = PartitionIndex(7);
        assert_eq!(refused(&rig, &gone), ControllerError::UnknownTopic);
    }

    fn stale_proposal(rig: &ControllerFixture) -> ProposedIsr {
        let mut proposed = rig.new_isr("t", 0, &[2]);
        proposed.leader_epoch.0 -= 1;
        proposed
    }

    #[test]
    fn e5_e6_only_live_replicas_under_their_present_registration_join() {
        let mut rig = rig();
        rig.fence(3);
        let refusal = refused(&rig, &proposal(&rig, &[1, 2, 3]));
        assert!(
            matches!(refusal, ControllerError::IneligibleReplica(_)),
            "{refusal}"
        );
        rig.unfence(3);
        let mut stale = proposal(&rig, &[1, 2, 3]);
        stale.isr[2].1.0 -= 1;
        let refusal = refused(&rig, &stale);
        assert!(
            matches!(refusal, ControllerError::IneligibleReplica(_)),
            "{refusal}"
        );
        stale.isr[2].1 = BrokerEpoch::NONE;
        let refusal = refused(&rig, &stale);
        assert!(
            matches!(refusal, ControllerError::IneligibleReplica(_)),
            "{refusal}"
        );
        stale.isr[2].1 = rig.epoch(3);
        stale.isr[1].1 = BrokerEpoch::NONE;
        alter_partition(rig.context(), id(1), &stale).expect("2 is in already, 3 may join");
    }

    #[test]
    fn an_invalid_isr_is_rejected() {
        let rig = rig();
        for isr in [&[2, 3][..], &[1, 4], &[1, 2, 2], &[]] {
            let refusal = refused(&rig, &proposal(&rig, isr));
            assert!(
                matches!(refusal, ControllerError::InvalidRequest(_)),
                "{refusal}"
            );
        }
        let follower = alter_partition(rig.context(), id(2), &proposal(&rig, &[1, 2]));
        assert!(matches!(follower, Err(ControllerError::InvalidRequest(_))));
        let mut recovering = proposal(&rig, &[1]);
        recovering.recovery = LeaderRecovery::Recovering;
        assert!(matches!(
            refused(&rig, &recovering),
            ControllerError::InvalidRequest(_)
        ));
    }
}
