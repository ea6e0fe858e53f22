//! Elects the best log of a partition for which no replica is known to be complete (E9).
//!
//! That happens when the ISR and the ELR are empty, because their members have restarted after a crash or are damaged.
//! Brokers then describe their logs in their heartbeats, and the controller compares them by leader epoch and length, as
//! KIP-966 proposes. The descriptions are soft state, like the sessions.
//!
//! The last ISR, which `last_known_elr` keeps, had every committed record. While one of its members shows no loss, the
//! election needs only its members and the brokers that are running. Otherwise it waits for every replica, because any may
//! be the best.

use std::collections::BTreeMap;

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, Time, TopicId};

use super::DecisionContext;
use super::change_builder::{ElectionMode, change_partition};
use super::liveness::BrokerSessions;
use crate::metadata::{MetadataRecord, PartitionImage};

/// A broker's description of one of its logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaLogReport {
    /// The partition's leader epoch as the broker knows it. A log does not change during an epoch without a leader.
    pub leader_epoch: LeaderEpoch,
    /// False if the log cannot be opened, so that nothing else is known of it.
    pub is_open: bool,
    /// Whether it has lost its end, or all of its records.
    pub is_cut: bool,
    /// Whether it had every committed record before it was cut. What is left of it is then still right.
    pub was_complete: bool,
    /// Whether it has offsets that cannot be read.
    pub has_holes: bool,
    /// The end of its last readable batch.
    pub end: Offset,
    /// Its newest leader epochs with their first offsets, oldest first.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

/// The logs that one heartbeat describes.
pub type ReplicaLogReports = BTreeMap<(TopicId, PartitionIndex), ReplicaLogReport>;

/// The logs of each broker's last heartbeat, with the registration that sent it.
#[derive(Debug, Default)]
pub struct ReportedLogs(BTreeMap<BrokerId, (BrokerEpoch, ReplicaLogReports)>);

impl ReplicaLogReport {
    pub fn is_intact(&self) -> bool {
        self.is_open && !self.is_cut && !self.has_holes
    }

    fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |last| last.0)
    }

    /// Whether this log has a newer epoch at offsets where `complete` has older records. An earlier leader wrote those
    /// and never committed them, while a later one may have committed the older records.
    fn contradicts(&self, complete: &ReplicaLogReport) -> bool {
        let mut epochs = self.epochs.iter();
        epochs.any(|(epoch, start)| *epoch > complete.last_epoch() && *start < complete.end)
    }
}

impl ReportedLogs {
    pub fn on_heartbeat(&mut self, broker: BrokerId, epoch: BrokerEpoch, logs: ReplicaLogReports) {
        self.0.insert(broker, (epoch, logs));
    }

    /// What the registered incarnation of a broker has reported of a log in the partition's current leader epoch.
    fn current(
        &self,
        context: DecisionContext,
        broker: BrokerId,
        key: (TopicId, PartitionIndex),
        partition: &PartitionImage,
    ) -> Option<&ReplicaLogReport> {
        let (epoch, logs) = self.0.get(&broker)?;
        if context.image.broker(broker)?.epoch != *epoch {
            return None;
        }
        logs.get(&key)
            .filter(|log| log.leader_epoch == partition.leader_epoch)
    }
}

/// Takes a broker's damaged replicas out of the ELR, and those that have lost their end out of the last ISR too. Apply
/// the records before the heartbeat that unfences the broker, which would elect it.
pub fn exclude_damaged(
    context: DecisionContext,
    broker: BrokerId,
    logs: &ReplicaLogReports,
) -> Vec<MetadataRecord> {
    let damaged = logs.iter().filter(|(_, log)| !log.is_intact());
    let changes = damaged.filter_map(|(key, log)| {
        change_partition(context, *key, |builder| {
            builder.lost_records_on = Some(broker);
            if log.is_cut {
                builder.last_known_elr.retain(|member| *member != broker);
            }
        })
    });
    changes.collect()
}

/// Elects a leader for each partition that `broker` has reported, if enough is known of the other replicas.
pub fn elect_best_logs(
    context: DecisionContext,
    now: Time,
    sessions: &BrokerSessions,
    reported: &ReportedLogs,
    broker: BrokerId,
) -> Vec<MetadataRecord> {
    let Some((_, own_logs)) = reported.0.get(&broker) else {
        return Vec::new();
    };
    // A broker that was unregistered has no session, and does not return.
    let is_awaited = |id, partition: &PartitionImage| {
        let session_end = sessions.expires_at(id);
        session_end.is_some_and(|end| now < end || partition.last_known_elr.contains(&id))
    };

    let elect = |key: &(TopicId, PartitionIndex)| {
        let partition = context.image.topic(key.0)?.partition(key.1)?;
        if !partition.awaits_best_log() {
            return None;
        }

        let mut logs = Vec::new();
        for id in partition.replicas.iter().copied() {
            match reported.current(context, id, *key, partition) {
                Some(log) if log.is_open => logs.push((id, log)),
                Some(_) => {}
                None if is_awaited(id, partition) => return None,
                None => {}
            }
        }

        let best = choose_leader(context, partition, &logs)?;
        change_partition(context, *key, |builder| {
            builder.election = ElectionMode::BestLog(best);
        })
    };
    own_logs.keys().filter_map(elect).collect()
}

/// Chooses among the open logs, which are in the order of the replicas. Returns `None` if a missing one may be better.
fn choose_leader(
    context: DecisionContext,
    partition: &PartitionImage,
    logs: &[(BrokerId, &ReplicaLogReport)],
) -> Option<BrokerId> {
    let was_in_sync = |id: &BrokerId| partition.last_known_elr.contains(id);
    let in_sync = logs.iter().filter(|(id, _)| was_in_sync(id));
    let complete = in_sync
        .map(|(_, log)| *log)
        .max_by_key(|log| (!log.has_holes, log.last_epoch(), log.end));
    if complete.is_none() && logs.len() < partition.replicas.len() {
        return None;
    }

    // A log can lose its end without a trace, so a longer one wins even against a member of the last ISR.
    let mut cut = logs.iter().map(|(_, log)| *log);
    let reference = complete.or_else(|| cut.find(|log| log.was_complete));
    let has_whole_member = complete.is_some_and(|complete| !complete.has_holes);
    let candidates = logs.iter().filter(|(_, log)| {
        let is_stale = reference.is_some_and(|reference| log.contradicts(reference));
        let is_passed_over = log.has_holes && has_whole_member;
        !is_stale && !is_passed_over
    });

    // `max_by_key` returns the last of equals, which in reverse is the preferred leader.
    let best = candidates.rev().max_by_key(|(id, log)| {
        let among_equals = (context.image.is_live(*id), log.is_intact(), was_in_sync(id));
        (log.last_epoch(), log.end, among_equals)
    });
    best.map(|(id, _)| *id)
}

#[cfg(test)]
mod tests {
    use super::super::fence_earlier_runs;
    use super::super::rig::{ControllerFixture, id, ids};
    use super::*;

    /// A partition on three brokers, and the reports that its controller has.
    struct RestartedCluster {
        rig: ControllerFixture,
        reported: ReportedLogs,
    }

    fn log(epochs: &[(i32, i64)], end: i64) -> ReplicaLogReport {
        let epochs = epochs.iter();
        ReplicaLogReport {
            leader_epoch: LeaderEpoch::NONE,
            is_open: true,
            is_cut: false,
            was_complete: false,
            has_holes: false,
            end: Offset(end),
            epochs: epochs
                .map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start)))
                .collect(),
        }
    }

    fn whole(end: i64) -> ReplicaLogReport {
        log(&[(0, 0)], end)
    }

    fn cut(end: i64) -> ReplicaLogReport {
        ReplicaLogReport {
            is_cut: true,
            ..whole(end)
        }
    }

    fn with_holes(end: i64) -> ReplicaLogReport {
        ReplicaLogReport {
            has_holes: true,
            ..whole(end)
        }
    }

    impl RestartedCluster {
        /// All brokers have crashed while these were in sync.
        fn after_crash(isr: &[i32]) -> RestartedCluster {
            let mut rig = ControllerFixture::with_brokers(3);
            rig.topic("t", &[&[1, 2, 3]], 1);
            for broker in (1..=3).filter(|broker| !isr.contains(broker)) {
                rig.fence(broker);
            }
            let records = fence_earlier_runs(rig.context(), rig.end);
            rig.apply(&records);
            assert_eq!(rig.partition("t", 0).last_known_elr, ids(isr));

            let reported = ReportedLogs::default();
            RestartedCluster { rig, reported }
        }

        fn register(&mut self, brokers: &[i32]) {
            for broker in brokers {
                let again = self.rig.new_incarnation(*broker, None);
                self.rig.register(&again).expect("it is fenced");
            }
        }

        /// Handles a broker's heartbeat, and returns the leader. The sessions of all other brokers have expired.
        fn report(&mut self, broker: i32, mut log: ReplicaLogReport) -> Option<BrokerId> {
            let topic = self.rig.image().topic_by_name("t").expect("made").id;
            log.leader_epoch = self.rig.partition("t", 0).leader_epoch;
            let logs = ReplicaLogReports::from([((topic, PartitionIndex(0)), log)]);

            let records = exclude_damaged(self.rig.context(), id(broker), &logs);
            self.rig.apply(&records);
            self.rig.unfence(broker);

            let epoch = self.rig.epoch(broker);
            self.reported.on_heartbeat(id(broker), epoch, logs);
            let sessions = BrokerSessions::new(Time(0), self.rig.image(), 0);
            let context = self.rig.context();
            let records = elect_best_logs(context, Time(0), &sessions, &self.reported, id(broker));
            self.rig.apply(&records);
            self.rig.partition("t", 0).leader
        }
    }

    #[test]
    fn e9_the_best_log_leads_in_whatever_order_the_brokers_return() {
        let unopened = ReplicaLogReport {
            is_open: false,
            ..log(&[], 0)
        };
        let newer_epoch = log(&[(0, 0), (1, 5)], 6);
        for (logs, best) in [
            ([whole(9), whole(9), whole(9)], 1),
            ([whole(8), whole(9), whole(9)], 2),
            ([cut(0), whole(8), whole(9)], 3),
            ([cut(9), whole(8), whole(8)], 1),
            ([with_holes(9), whole(8), whole(8)], 2),
            ([unopened, whole(8), whole(9)], 3),
            ([whole(9), newer_epoch, whole(5)], 2),
            ([cut(3), cut(5), cut(4)], 2),
        ] {
            for order in [[1, 2, 3], [3, 1, 2], [2, 3, 1]] {
                let mut cluster = RestartedCluster::after_crash(&[1, 2, 3]);
                cluster.register(&order);
                let leaders =
                    order.map(|broker| cluster.report(broker, logs[broker as usize - 1].clone()));
                assert_eq!(leaders, [None, None, Some(id(best))], "{logs:?} {order:?}");
            }
        }
    }

    #[test]
    fn a_last_leader_without_a_sign_of_loss_does_not_wait_for_brokers_that_are_down() {
        let mut cluster = RestartedCluster::after_crash(&[2]);
        cluster.register(&[2]);
        assert_eq!(cluster.report(2, whole(9)), Some(id(2)));
    }

    #[test]
    fn a_last_leader_that_is_cut_waits_for_every_replica_even_after_another_restart() {
        let mut cluster = RestartedCluster::after_crash(&[2]);
        cluster.register(&[2]);
        assert_eq!(cluster.report(2, cut(0)), None);

        cluster.register(&[1, 2, 3]);
        assert_eq!(cluster.report(2, whole(0)), None);
        assert_eq!(cluster.report(1, whole(4)), None);
        assert_eq!(cluster.report(3, whole(7)), Some(id(3)));
    }

    #[test]
    fn a_replica_outside_the_last_isr_leads_only_if_it_continues_the_log_of_a_member() {
        let continues = log(&[(0, 0), (1, 9)], 12);
        let never_committed = log(&[(0, 0), (1, 7)], 12);
        for (outside, best) in [(whole(12), 1), (continues, 1), (never_committed, 2)] {
            let mut cluster = RestartedCluster::after_crash(&[2]);
            cluster.register(&[1, 2]);
            assert_eq!(cluster.report(1, outside), None);
            assert_eq!(cluster.report(2, whole(9)), Some(id(best)));
        }
    }

    #[test]
    fn a_last_leader_with_a_torn_write_still_rules_out_records_that_were_never_committed() {
        let mut cluster = RestartedCluster::after_crash(&[2]);
        cluster.register(&[1, 2, 3]);
        let torn = ReplicaLogReport {
            was_complete: true,
            ..cut(9)
        };
        cluster.report(1, log(&[(0, 0), (1, 7)], 12));
        cluster.report(2, torn);
        assert_eq!(cluster.report(3, whole(7)), Some(id(2)));
    }

    #[test]
    fn after_a_clean_stop_a_damaged_replica_leaves_the_election_to_an_intact_one() {
        let mut cluster = RestartedCluster::after_crash(&[1, 2, 3]);
        for broker in 1..=3 {
            let mut again = cluster.rig.new_incarnation(broker, None);
            again.previous_epoch = cluster.rig.epoch(broker);
            cluster.rig.register(&again).expect("it is fenced");
        }

        assert_eq!(cluster.report(1, cut(8)), None);
        assert_eq!(cluster.report(2, with_holes(9)), None);
        assert_eq!(cluster.rig.partition("t", 0).elr, ids(&[3]));
        assert_eq!(cluster.report(3, whole(9)), Some(id(3)));
    }
}
