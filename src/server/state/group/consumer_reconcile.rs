//! Reconciles a member's current assignment with its target assignment (KIP-848).
//!
//! The member first revokes the partitions that are not in its target, and stays in its epoch until it confirms that.
//! Then it moves to the target epoch and gets the free partitions; it gets the others once their owners have revoked
//! them. So a partition never has two owners (C3), and every member reaches its target after enough heartbeats from all
//! (C4).

use klar_base::ids::TopicId;

use super::consumer_record::{AssignmentEpochs, CurrentAssignment, ReconciliationState};
use super::partitions::PartitionSet;

/// A member's target assignment.
pub(super) struct TargetAssignment<'a> {
    pub epoch: i32,
    pub partitions: &'a PartitionSet,
}

/// Computes a member's next assignment. `owned` is what it reports as owned, if it does.
pub(super) fn reconcile(
    current: &CurrentAssignment,
    target: &TargetAssignment,
    is_free: impl Fn(TopicId, i32) -> bool,
    owned: Option<&PartitionSet>,
) -> CurrentAssignment {
    let still_owns = |revoking: &PartitionSet| owned.is_none_or(|owned| owned.overlaps(revoking));
    let waits = match current.state {
        ReconciliationState::Stable => current.epoch == target.epoch,
        ReconciliationState::UnrevokedPartitions => still_owns(&current.revoking),
        ReconciliationState::UnreleasedPartitions => false,
    };
    if waits {
        return current.clone();
    }
    let mut assigned = current.assigned.intersection(target.partitions);
    let revoking = current.assigned.difference(&assigned);
    if !revoking.is_empty() && still_owns(&revoking) {
        let next = CurrentAssignment {
            epoch: current.epoch,
            previous_epoch: current.epoch,
            state: ReconciliationState::UnrevokedPartitions,
            assigned,
            revoking,
            assignment_epochs: AssignmentEpochs::new(),
        };
        return next.with_assignment_epochs(&current.assignment_epochs, target.epoch);
    }
    let mut state = ReconciliationState::Stable;
    for (topic, index) in target.partitions.difference(&assigned).iter() {
        // The target may give back what the member has just revoked.
        if is_free(topic, index) || current.revoking.contains(topic, index) {
            assigned.insert(topic, index)
        } else {
            state = ReconciliationState::UnreleasedPartitions
        }
    }
    let next = CurrentAssignment {
        epoch: target.epoch,
        previous_epoch: current.epoch,
        state,
        assigned,
        revoking: PartitionSet::default(),
        assignment_epochs: AssignmentEpochs::new(),
    };
    let mut since = current.assignment_epochs.clone();
    since.retain(|(topic, index), _| !current.revoking.contains(*topic, *index));
    next.with_assignment_epochs(&since, target.epoch)
}

/// A member that is still revoking partitions also revokes those of the topics that it has unsubscribed from meanwhile.
pub(super) fn revoke_unsubscribed(
    mut current: CurrentAssignment,
    is_subscribed: impl Fn(TopicId) -> bool,
) -> CurrentAssignment {
    let assigned = current.assigned.iter();
    let unsubscribed: PartitionSet = assigned
        .filter(|(topic, _)| !is_subscribed(*topic))
        .collect();
    for (topic, index) in unsubscribed.iter() {
        current.assigned.remove(topic, index);
        current.revoking.insert(topic, index);
        current.previous_epoch = current.epoch;
    }
    current
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: TopicId = TopicId([1; 16]);

    fn set(indexes: &[i32]) -> PartitionSet {
        indexes.iter().map(|index| (T, *index)).collect()
    }

    fn at(
        epoch: i32,
        state: ReconciliationState,
        assigned: &[i32],
        revoking: &[i32],
    ) -> CurrentAssignment {
        CurrentAssignment {
            epoch,
            previous_epoch: 0,
            state,
            assigned: set(assigned),
            revoking: set(revoking),
            assignment_epochs: AssignmentEpochs::new(),
        }
    }

    /// The current assignment, the target, the free partitions, the reported ones, and the expected result.
    type Case<'a> = (
        CurrentAssignment,
        &'a [i32],
        &'a [i32],
        Option<&'a [i32]>,
        CurrentAssignment,
    );

    fn check(target_epoch: i32, cases: &[Case]) {
        for (current, target, free, owned, wanted) in cases {
            let (free, owned) = (set(free), owned.map(set));
            let target = TargetAssignment {
                epoch: target_epoch,
                partitions: &set(target),
            };
            let is_free = |topic, index| free.contains(topic, index);
            let got = reconcile(current, &target, is_free, owned.as_ref());
            let expected = CurrentAssignment {
                previous_epoch: got.previous_epoch,
                assignment_epochs: got.assignment_epochs.clone(),
                ..wanted.clone()
            };
            assert_eq!(got, expected, "{current:?} towards {target_epoch}");
        }
    }

    fn stable(epoch: i32, assigned: &[i32]) -> CurrentAssignment {
        at(epoch, ReconciliationState::Stable, assigned, &[])
    }

    fn waits(epoch: i32, assigned: &[i32]) -> CurrentAssignment {
        at(
            epoch,
            ReconciliationState::UnreleasedPartitions,
            assigned,
            &[],
        )
    }

    fn gives_up(epoch: i32, assigned: &[i32], revoking: &[i32]) -> CurrentAssignment {
        at(
            epoch,
            ReconciliationState::UnrevokedPartitions,
            assigned,
            revoking,
        )
    }

    #[test]
    fn a_member_with_nothing_to_revoke_advances_at_once() {
        check(
            4,
            &[
                (stable(4, &[1]), &[1], &[], None, stable(4, &[1])),
                // New partitions that are free, and ones that are not.
                (stable(3, &[1]), &[1, 2], &[2], None, stable(4, &[1, 2])),
                (stable(3, &[1]), &[1, 2], &[], None, waits(4, &[1])),
                (stable(3, &[]), &[1, 2], &[2], None, waits(4, &[2])),
                // They came free.
                (waits(4, &[1]), &[1, 2], &[2], None, stable(4, &[1, 2])),
                (waits(4, &[1]), &[1, 2], &[], None, waits(4, &[1])),
                // It does not have what it would be asked to give up.
                (stable(3, &[1]), &[], &[], Some(&[]), stable(4, &[])),
            ],
        );
    }

    #[test]
    fn a_partition_is_a_members_own_since_the_epoch_in_which_it_got_it() {
        let has =
            stable(3, &[1, 2]).with_assignment_epochs(&AssignmentEpochs::from([((T, 1), 2)]), 3);
        let target = TargetAssignment {
            epoch: 5,
            partitions: &set(&[1, 7]),
        };
        let revoking = reconcile(&has, &target, |_, _| true, None);
        assert_eq!(
            revoking.assignment_epochs,
            AssignmentEpochs::from([((T, 1), 2), ((T, 2), 3)])
        );
        let owned = set(&[1]);
        let next = reconcile(&revoking, &target, |_, _| true, Some(&owned));
        assert_eq!(
            next.assignment_epochs,
            AssignmentEpochs::from([((T, 1), 2), ((T, 7), 5)])
        );
    }

    #[test]
    fn a_member_that_unsubscribes_while_it_revokes_gives_up_the_rest_too() {
        let revoking = gives_up(3, &[1], &[2]);
        assert_eq!(revoke_unsubscribed(revoking.clone(), |_| true), revoking);
        let next = revoke_unsubscribed(revoking, |_| false);
        assert_eq!((next.assigned, next.revoking), (set(&[]), set(&[1, 2])));
    }

    #[test]
    fn a_member_stays_in_its_epoch_and_gets_nothing_until_it_says_that_it_gave_up_the_rest() {
        let (has, target): (&[i32], &[i32]) = (&[1, 2], &[1, 3]);
        let revoking = gives_up(3, &[1], &[2]);
        check(
            4,
            &[
                (stable(3, has), target, &[3], None, revoking.clone()),
                (stable(3, has), target, &[3], Some(has), revoking.clone()),
                (revoking.clone(), target, &[3], None, revoking.clone()),
                (revoking.clone(), target, &[3], Some(&[2]), revoking.clone()),
                (
                    revoking.clone(),
                    target,
                    &[3],
                    Some(&[1]),
                    stable(4, &[1, 3]),
                ),
            ],
        );
        // The target has moved on meanwhile: there is more to give up, or the partition comes back.
        check(
            5,
            &[
                (
                    revoking.clone(),
                    &[],
                    &[],
                    Some(&[1]),
                    gives_up(3, &[], &[1]),
                ),
                (revoking.clone(), has, &[], Some(&[1]), stable(5, has)),
                (waits(4, &[1]), &[], &[], None, gives_up(4, &[], &[1])),
            ],
        );
    }
}
