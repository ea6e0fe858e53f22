//! Reconciles a member's current assignment with its target assignment (KIP-848).
//!
//! The member first revokes the partitions that are not in its target, and stays in its epoch until it confirms that. Then
//! it moves to the target epoch and gets the free partitions; it gets the others once their owners have revoked them. So a
//! partition never has two owners (C3), and every member reaches its target after enough heartbeats from all (C4).

use klar_base::ids::TopicId;

use super::consumer_record::{Current, MemberState, Since};
use super::partitions::Partitions;

/// Where a member is to go.
pub(super) struct Target<'a> {
    pub epoch: i32,
    pub partitions: &'a Partitions,
}

/// What a member owns from now on. `owned` is what it says it owns, if it says so.
pub(super) fn reconcile(
    current: &Current,
    target: &Target,
    is_free: impl Fn(TopicId, i32) -> bool,
    owned: Option<&Partitions>,
) -> Current {
    let still_owns = |revoking: &Partitions| owned.is_none_or(|owned| owned.overlaps(revoking));
    let waits = match current.state {
        MemberState::Stable => current.epoch == target.epoch,
        MemberState::UnrevokedPartitions => still_owns(&current.revoking),
        MemberState::UnreleasedPartitions => false,
    };
    if waits {
        return current.clone();
    }
    let mut assigned = current.assigned.in_both(target.partitions);
    let revoking = current.assigned.without(&assigned);
    if !revoking.is_empty() && still_owns(&revoking) {
        let next = Current {
            epoch: current.epoch,
            previous_epoch: current.epoch,
            state: MemberState::UnrevokedPartitions,
            assigned,
            revoking,
            since: Since::new(),
        };
        return next.dated(&current.since, target.epoch);
    }
    let mut state = MemberState::Stable;
    for (topic, index) in target.partitions.without(&assigned).iter() {
        // The target may give back what the member has just revoked.
        if is_free(topic, index) || current.revoking.contains(topic, index) {
            assigned.insert(topic, index)
        } else {
            state = MemberState::UnreleasedPartitions
        }
    }
    let next = Current {
        epoch: target.epoch,
        previous_epoch: current.epoch,
        state,
        assigned,
        revoking: Partitions::default(),
        since: Since::new(),
    };
    let mut since = current.since.clone();
    since.retain(|(topic, index), _| !current.revoking.contains(*topic, *index));
    next.dated(&since, target.epoch)
}

/// A member that is still revoking partitions also revokes those of the topics that it has unsubscribed from meanwhile.
pub(super) fn revoke_unsubscribed(
    mut current: Current,
    is_subscribed: impl Fn(TopicId) -> bool,
) -> Current {
    let assigned = current.assigned.iter();
    let unsubscribed: Partitions = assigned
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

    fn set(indexes: &[i32]) -> Partitions {
        indexes.iter().map(|index| (T, *index)).collect()
    }

    fn at(epoch: i32, state: MemberState, assigned: &[i32], revoking: &[i32]) -> Current {
        Current {
            epoch,
            previous_epoch: 0,
            state,
            assigned: set(assigned),
            revoking: set(revoking),
            since: Since::new(),
        }
    }

    /// A member, its target, what is free, what it says it owns; where it comes to.
    type Case<'a> = (Current, &'a [i32], &'a [i32], Option<&'a [i32]>, Current);

    fn check(target_epoch: i32, cases: &[Case]) {
        for (current, target, free, owned, wanted) in cases {
            let (free, owned) = (set(free), owned.map(set));
            let target = Target {
                epoch: target_epoch,
                partitions: &set(target),
            };
            let is_free = |topic, index| free.contains(topic, index);
            let got = reconcile(current, &target, is_free, owned.as_ref());
            let expected = Current {
                previous_epoch: got.previous_epoch,
                since: got.since.clone(),
                ..wanted.clone()
            };
            assert_eq!(got, expected, "{current:?} towards {target_epoch}");
        }
    }

    fn stable(epoch: i32, assigned: &[i32]) -> Current {
        at(epoch, MemberState::Stable, assigned, &[])
    }

    fn waits(epoch: i32, assigned: &[i32]) -> Current {
        at(epoch, MemberState::UnreleasedPartitions, assigned, &[])
    }

    fn gives_up(epoch: i32, assigned: &[i32], revoking: &[i32]) -> Current {
        at(epoch, MemberState::UnrevokedPartitions, assigned, revoking)
    }

    #[test]
    fn a_member_goes_on_at_once_where_it_has_nothing_to_give_up() {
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
        let has = stable(3, &[1, 2]).dated(&Since::from([((T, 1), 2)]), 3);
        let target = Target {
            epoch: 5,
            partitions: &set(&[1, 7]),
        };
        let asked = reconcile(&has, &target, |_, _| true, None);
        assert_eq!(asked.since, Since::from([((T, 1), 2), ((T, 2), 3)]));
        let owned = set(&[1]);
        let next = reconcile(&asked, &target, |_, _| true, Some(&owned));
        assert_eq!(next.since, Since::from([((T, 1), 2), ((T, 7), 5)]));
    }

    #[test]
    fn a_member_that_unsubscribes_while_it_revokes_gives_up_the_rest_too() {
        let asked = gives_up(3, &[1], &[2]);
        assert_eq!(revoke_unsubscribed(asked.clone(), |_| true), asked);
        let next = revoke_unsubscribed(asked, |_| false);
        assert_eq!((next.assigned, next.revoking), (set(&[]), set(&[1, 2])));
    }

    #[test]
    fn a_member_stays_in_its_epoch_and_gets_nothing_until_it_says_that_it_gave_up_the_rest() {
        let (has, target): (&[i32], &[i32]) = (&[1, 2], &[1, 3]);
        let asked = gives_up(3, &[1], &[2]);
        check(
            4,
            &[
                (stable(3, has), target, &[3], None, asked.clone()),
                (stable(3, has), target, &[3], Some(has), asked.clone()),
                (asked.clone(), target, &[3], None, asked.clone()),
                (asked.clone(), target, &[3], Some(&[2]), asked.clone()),
                (asked.clone(), target, &[3], Some(&[1]), stable(4, &[1, 3])),
            ],
        );
        // The target has moved on meanwhile: there is more to give up, or the partition comes back.
        check(
            5,
            &[
                (asked.clone(), &[], &[], Some(&[1]), gives_up(3, &[], &[1])),
                (asked.clone(), has, &[], Some(&[1]), stable(5, has)),
                (waits(4, &[1]), &[], &[], None, gives_up(4, &[], &[1])),
            ],
        );
    }
}
