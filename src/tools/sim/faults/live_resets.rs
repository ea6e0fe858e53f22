//! Plans and runs live resets, and sends the late commits that klar's own consumer never would (C5).

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::{BrokerId, Offset};
use klar_broker::{
    AppliedReset, GuardedPartition, LiveResetError, LiveResetRequest, ResetMethod, ResetOffset,
    SentSinceReset,
};
use klar_model::GroupSnapshot;
use rand::RngExt as _;

use crate::history::SimPartitionId;
use crate::history::groups::SimGroupId;
use crate::rng::stream;
use crate::schedule::{ScheduledFault, SimFault, SimSchedule};
use crate::world::deliver::connection_facts;
use crate::world::queue::{EventQueue, SimEvent};
use crate::world::{SimPhase, SimWorld};

/// The profile whose runs have live resets.
pub(crate) const PROFILE: &str = "resets";
const PURPOSE: u64 = 900;
/// When late commits are sent, counted from a confirmation or from the election of a coordinator.
const LATE_COMMIT_DELAYS_MS: [i64; 6] = [0, 3, 10, 50, 450, 2_000];
const COORDINATOR_DOWN_MS: i64 = 400;
const GUARD_INTERVAL_MS: i64 = 200;
/// Afterwards the coordinator has to end the reset by itself.
const GUARDED_MS: i64 = 6_000;

#[derive(Default)]
pub(crate) struct SimResets {
    /// A reset's token is its index.
    attempts: Vec<ResetAttempt>,
    last_confirmed: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct ResetAttempt {
    pub group: SimGroupId,
    pub before: Arc<GroupSnapshot>,
    pub targets: BTreeMap<SimPartitionId, Offset>,
    pub method: ResetMethod,
    pub confirmed: Option<AppliedReset>,
}

impl SimResets {
    pub fn schedule_late_commits(&self, queue: &mut EventQueue) {
        if let Some(token) = self.last_confirmed {
            for ms in LATE_COMMIT_DELAYS_MS {
                queue.push_in_ms(ms, SimEvent::LateCommits(token));
            }
        }
    }
}

pub(crate) fn plan(schedule: &mut SimSchedule, mut at_ms: i64, last_ms: i64) {
    // A member that commits before processing skips records whenever it dies.
    for member in &mut schedule.members {
        member.commits = member.commits.replace("before", "after");
    }

    let rng = &mut stream(schedule.seed, PURPOSE);
    while at_ms < last_ms {
        let fault = SimFault::LiveReset {
            group: schedule.members[rng.random_range(0..schedule.members.len())].group,
            percent: rng.random_range(0..=100),
            kill_after_ms: rng.random_ratio(1, 3).then(|| {
                // The coordinator dies around the reset's batch, or during its rebalances.
                let latest_ms = if rng.random() { 40 } else { 1_500 };
                rng.random_range(0..latest_ms)
            }),
            rebalances: rng.random_ratio(2, 3),
            is_partial: rng.random_ratio(1, 3),
        };
        schedule.faults.push(ScheduledFault { at_ms, fault });
        at_ms += rng.random_range(1..2_500);
    }
    schedule.faults.sort_by_key(|planned| planned.at_ms);
}

impl SimWorld {
    /// The group as each broker has it that takes itself for the coordinator, including deposed ones.
    fn coordinator_views(&mut self, group: SimGroupId) -> Vec<Arc<GroupSnapshot>> {
        let (now, name) = (self.queue.now, format!("group-{}", group.0));
        let nodes = self.nodes.values_mut();
        let awake = nodes.filter(|node| node.paused_until.is_none_or(|until| until < now));
        let views = awake.filter_map(|node| {
            let groups = node.snapshot(now)?.groups;
            groups.iter().find(|view| view.group == name).cloned()
        });
        views.collect()
    }

    pub(crate) fn reset_live(&mut self, fault: &SimFault) {
        let SimFault::LiveReset {
            group,
            percent,
            kill_after_ms,
            rebalances,
            is_partial,
        } = *fault
        else {
            return;
        };
        let group = SimGroupId(group);
        let Some(before) = self.coordinator_views(group).pop() else {
            return;
        };

        let mut targets = BTreeMap::new();
        let polls = self.history.polls.iter();
        for poll in polls.filter(|poll| !is_partial || poll.partition.0 % 2 == 0) {
            let target = targets.entry(poll.partition).or_insert(Offset::ZERO);
            *target = Offset(poll.next.0 * i64::from(percent) / 100).max(*target);
        }
        let offsets = targets.iter().map(|(id, target)| {
            let (topic, partition) = self.history.partitions[usize::from(id.0)].clone();
            ResetOffset {
                topic,
                partition: partition.0,
                offset: Some(*target),
                relative: None,
            }
        });
        let request = LiveResetRequest {
            group: before.group.clone(),
            offsets: offsets.collect(),
            // klar's own eager members drop their positions, and its cooperative ones claim their partitions.
            method: match (rebalances, percent % 2) {
                (false, _) => ResetMethod::Removal,
                (true, 0) => ResetMethod::Rebalance,
                (true, _) => ResetMethod::EagerRebalance,
            },
        };

        let token = self.resets.attempts.len() as u64;
        let coordinator = before.coordinator;
        self.resets.attempts.push(ResetAttempt {
            group,
            before,
            targets,
            method: request.method,
            confirmed: None,
        });
        self.history.groups.begin_reset(group, token);
        self.drive(coordinator, |broker, now| {
            broker.reset_group(now, token, &request)
        });
        let views = self.coordinator_views(group);
        if let Some(checker) = &mut self.deliveries {
            let own = views.iter().find(|view| view.coordinator == coordinator);
            let has_removed_members = own.is_some_and(|view| view.members.is_empty());
            checker
                .sniffer
                .on_live_reset(&request.group, has_removed_members);
        }
        if let Some(ms) = kill_after_ms {
            self.queue
                .push_in_ms(ms, SimEvent::KillCoordinator(coordinator));
        }
    }

    pub(crate) fn kill_coordinator(&mut self, broker: BrokerId) {
        if self.phase == SimPhase::Faults {
            self.counters.count("coordinator killed after a live reset");
            self.kill(broker, COORDINATOR_DOWN_MS);
        }
    }

    pub(crate) fn on_reset_result(
        &mut self,
        token: u64,
        result: Result<AppliedReset, LiveResetError>,
    ) {
        self.trace
            .text(self.queue.now, &format!("live reset {token}: {result:?}"));
        let Ok(applied) = result else {
            return self.counters.count("live reset failed");
        };

        self.counters.count("live reset confirmed");
        let attempt = &mut self.resets.attempts[token as usize];
        let groups = &mut self.history.groups;
        groups.confirm_reset(attempt.group, token, applied.generation, &attempt.targets);
        attempt.confirmed = Some(applied);
        self.resets.last_confirmed = Some(token);
        self.resets.schedule_late_commits(&mut self.queue);
        self.queue
            .push_in_ms(GUARD_INTERVAL_MS, SimEvent::GuardReset(token));
    }

    /// Does what the cluster's job does with the deliveries, from the members' own polls.
    pub(crate) fn guard_reset(&mut self, token: u64) {
        let attempt = self.resets.attempts[token as usize].clone();
        let applied = attempt.confirmed.expect("reports follow a confirmation");
        if !self.history.groups.is_latest_reset(attempt.group, token) {
            return;
        }

        let guarded = Vec::from_iter(attempt.targets.keys().map(|id| {
            let (topic, partition) = self.history.partitions[usize::from(id.0)].clone();
            let position = self.history.groups.read_since_reset((attempt.group, *id));
            GuardedPartition {
                topic,
                partition: partition.0,
                sent: position.map(|position| SentSinceReset {
                    since: applied.time,
                    position,
                }),
            }
        }));
        for view in self.coordinator_views(attempt.group) {
            self.drive(view.coordinator, |broker, now| {
                broker.guard_reset(now, &view.group, applied.id, &guarded)
            });
        }

        if self.queue.now < applied.time.plus_ms(GUARDED_MS) {
            self.queue
                .push_in_ms(GUARD_INTERVAL_MS, SimEvent::GuardReset(token));
        }
    }

    pub(crate) fn send_late_commits(&mut self, token: u64) {
        let group = self.resets.attempts[token as usize].group;
        for view in self.coordinator_views(group) {
            let attempts = &self.resets.attempts[..=token as usize];
            let (now, checker) = (self.queue.now, &mut self.late_commits);
            let commits = checker.prepare(now, attempts, &view, &self.schedule, &mut self.counters);
            for (id, frame) in commits {
                self.drive(view.coordinator, |broker, now| {
                    broker.on_connected(now, id, connection_facts(view.coordinator, id));
                    broker.on_frame(now, id, frame);
                });
            }
        }
    }
}
