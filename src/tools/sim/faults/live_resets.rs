//! Plans and runs live resets, and sends the late commits that klar's own consumer never would (C5).
//!
//! After a confirmed reset, every coordinator is asked for a while to commit offset 0 in the name of the earlier members.
//! It must refuse that for a removed member, and must not write it for any other. `history::groups` checks where the
//! members read on.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{BrokerId, ConnectionId, Offset, PartitionIndex};
use klar_broker::{
    AppliedReset, GuardedPartition, LiveResetError, LiveResetRequest, ResetMethod, ResetOffset,
    SentSinceReset,
};
use klar_model::{GroupMember, GroupSnapshot, SnapshotFocus};
use klar_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireReader, WireWriter, response};
use rand::Rng as _;

use crate::history::SimPartitionId;
use crate::history::groups::SimGroupId;
use crate::rng::stream;
use crate::schedule::{ScheduledFault, SimFault, SimSchedule};
use crate::world::deliver::connection_facts;
use crate::world::{SimEvent, SimPhase, SimWorld};

/// The profile whose runs have live resets.
pub(crate) const PROFILE: &str = "resets";
const PURPOSE: u64 = 900;
const COMMIT_VERSION: i16 = 9;
/// When late commits are sent, counted from a confirmation or from the election of a coordinator.
const LATE_COMMIT_DELAYS_MS: [i64; 6] = [0, 3, 10, 50, 450, 2_000];
/// Late commits bypass the network, whose connections have lower ids.
const FIRST_CONNECTION: u64 = 1 << 40;
const COORDINATOR_DOWN_MS: i64 = 400;
const GUARD_INTERVAL_MS: i64 = 200;
/// Afterwards the coordinator has to end the reset by itself.
const GUARDED_MS: i64 = 6_000;

#[derive(Default)]
pub(crate) struct SimResets {
    /// A reset's token is its index.
    attempts: Vec<ResetAttempt>,
    last_confirmed: Option<u64>,
    /// Each with whether it must be refused.
    late_commits: BTreeMap<ConnectionId, bool>,
}

#[derive(Clone)]
struct ResetAttempt {
    group: SimGroupId,
    before: Arc<GroupSnapshot>,
    targets: BTreeMap<SimPartitionId, Offset>,
    method: ResetMethod,
    confirmed: Option<AppliedReset>,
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
        let (now, name) = (self.now, format!("group-{}", group.0));
        let nodes = self.nodes.values_mut();
        let awake = nodes.filter(|node| node.paused_until.is_none_or(|until| until < now));
        let views = awake.filter_map(|node| {
            let broker = node.broker.as_mut()?;
            let groups = broker.build_snapshot(now, &SnapshotFocus::default()).groups;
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
        if let Some(ms) = kill_after_ms {
            self.schedule_after_ms(ms, SimEvent::KillCoordinator(coordinator));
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
            .text(self.now, &format!("live reset {token}: {result:?}"));
        let Ok(applied) = result else {
            return self.counters.count("live reset failed");
        };

        self.counters.count("live reset confirmed");
        let attempt = &mut self.resets.attempts[token as usize];
        let groups = &mut self.history.groups;
        groups.confirm_reset(attempt.group, token, applied.generation, &attempt.targets);
        attempt.confirmed = Some(applied);
        self.resets.last_confirmed = Some(token);
        self.schedule_late_commits();
        self.schedule_after_ms(GUARD_INTERVAL_MS, SimEvent::GuardReset(token));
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

        if self.now < applied.time.plus_ms(GUARDED_MS) {
            self.schedule_after_ms(GUARD_INTERVAL_MS, SimEvent::GuardReset(token));
        }
    }

    pub(crate) fn schedule_late_commits(&mut self) {
        if let Some(token) = self.resets.last_confirmed {
            for ms in LATE_COMMIT_DELAYS_MS {
                self.schedule_after_ms(ms, SimEvent::LateCommits(token));
            }
        }
    }

    pub(crate) fn send_late_commits(&mut self, token: u64) {
        let ResetAttempt {
            group,
            before,
            method,
            confirmed,
            ..
        } = self.resets.attempts[token as usize].clone();
        let applied = confirmed.expect("late commits follow a confirmation");
        let is_removal = method == ResetMethod::Removal;
        let mut earlier = self.resets.attempts[..token as usize].iter();
        let follows_rebalance =
            earlier.any(|attempt| attempt.group == group && attempt.method != ResetMethod::Removal);
        // A new coordinator counts the members' timeouts by the wall clock.
        let is_fence_certain = is_removal && self.schedule.clock_jumps.is_empty();

        for view in self.coordinator_views(group) {
            // As in Kafka, a member that keeps its epoch may commit the partitions of others.
            let owner = before.owner(&self.schedule.topics[0].name, PartitionIndex(0));
            let members = before
                .members
                .iter()
                .filter(|member| is_removal || owner == Some(*member));
            for member in members.filter(|member| member.epoch > 0) {
                // A deposed coordinator that is still in an earlier reset acknowledges the commit, and drops it.
                let is_unaware = view.members.iter().any(|known| known.id == member.id);
                let must_fail = is_removal && !(is_unaware && follows_rebalance);
                self.send_late_commit(&view, member, member.epoch, must_fail);

                let timeout_ms = member.session_timeout_ms.max(member.rebalance_timeout_ms);
                let is_in_time = self.now < applied.time.plus_ms(i64::from(timeout_ms) - 1);
                let is_still_empty = view.generation == applied.generation - 1;
                if is_fence_certain && is_in_time && is_still_empty {
                    self.send_late_commit(&view, member, -1, true);
                    if view.coordinator != before.coordinator {
                        self.counters.count("reset fence tried after a failover");
                    }
                }
            }
        }
    }

    fn send_late_commit(
        &mut self,
        group: &GroupSnapshot,
        member: &GroupMember,
        epoch: i32,
        must_fail: bool,
    ) {
        let header = RequestHeader {
            api_key: ApiKey::OffsetCommit,
            api_version: COMMIT_VERSION,
            correlation_id: 0,
            client_id: Some(member.client_id.clone()),
        };
        let request = OffsetCommitRequest {
            group_id: group.group.clone(),
            member_id: member.id.clone(),
            generation_id_or_member_epoch: epoch,
            topics: vec![OffsetCommitRequestTopic {
                name: self.schedule.topics[0].name.clone(),
                partitions: vec![OffsetCommitRequestPartition::default()],
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        let mut writer = WireWriter::new();
        let encoded = header.encode(&mut writer);
        let encoded = encoded.and(request.encode(&mut writer, COMMIT_VERSION));
        encoded.expect("the simulator's names are short");

        let id = ConnectionId(FIRST_CONNECTION + self.resets.late_commits.len() as u64);
        self.resets.late_commits.insert(id, must_fail);
        self.drive(group.coordinator, |broker, now| {
            broker.on_connected(now, id, connection_facts(group.coordinator, id));
            broker.on_frame(now, id, writer.finish_value());
        });
    }

    /// Checks a response, if it is that of a late commit.
    pub(crate) fn check_late_commit(&mut self, from: BrokerId, to: ConnectionId, frame: &Bytes) {
        let Some(&must_fail) = self.resets.late_commits.get(&to) else {
            return;
        };

        let mut reader = WireReader::new(frame.clone());
        let response = response::decode_header(&mut reader, ApiKey::OffsetCommit, COMMIT_VERSION)
            .and_then(|_| OffsetCommitResponse::decode(&mut reader, COMMIT_VERSION));
        if response.expect("a broker encoded it").topics[0].partitions[0].error_code != 0 {
            self.counters.count("late commits refused");
        } else if !must_fail {
            self.counters.count("late commits acknowledged");
        } else if !self.history.groups.unclean {
            let what = format!("C5: broker {from} accepted a commit of a removed member");
            self.report_violation("C5", what);
        }
        self.schedule_after_ms(0, SimEvent::CloseLateCommit(from, to));
    }
}
