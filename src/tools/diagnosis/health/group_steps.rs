//! The steps of a consumer group in one topic: it joins, gets partitions, receives records and moves on.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::event_cause::MemberRemoval;
use klar_base::ids::Time;
use klar_model::GroupSnapshot;
use klar_model::amounts::pluralize;

use super::HealthState::{Blocked, FallingBehind, Idle, Unknown, Working};
use super::ProgressStep::{GetPartitions, JoinGroup, MoveOn, ReceiveRecords};
use super::StepOutcome::{Passed, Pending, Slow};
use super::consumers::{ConsumerChecklist, ConsumerSurvey};
use super::partitions::{PartitionVerdict, RECENT_MS, STALL_MS};
use super::{StepOutcome, StepReport, explanations};
use crate::AvailabilityCheck;
use crate::problems::search::{duration_text, place_text};
use crate::problems::{
    DiagnosedProblem, EXPELLED_MEMBER, IDLE_MEMBER, MISSING_TOPIC, OFFLINE_PARTITIONS,
    OPEN_TRANSACTION, ProblemLink, REBALANCE_LOOP, REBALANCE_WAITS, SLOW_PROCESSING,
    STUCK_CONSUMER, UNDER_MIN_ISR,
};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const EXPULSIONS: &[&str] = &[EXPELLED_MEMBER, SLOW_PROCESSING];

pub(super) struct GroupReading<'a> {
    survey: &'a ConsumerSurvey<'a>,
    group: &'a GroupSnapshot,
    verdicts: Vec<PartitionVerdict<'a>>,
    /// The applications that read each topic in this group.
    applications: BTreeMap<Option<&'a str>, Vec<usize>>,
    /// It has no members, although a consumer that did not mean to leave is still connected.
    has_dropped_out: bool,
    /// Its last member left without a reason and is still connected. It may have unsubscribed, or hang.
    has_left_silently: bool,
    /// Its consumers assign their partitions themselves, and only commit to it.
    is_self_assigned: bool,
}

impl<'a> GroupReading<'a> {
    pub fn new(
        survey: &'a ConsumerSurvey<'a>,
        group: &'a GroupSnapshot,
        lists: &[ConsumerChecklist<'a>],
    ) -> GroupReading<'a> {
        let mut applications: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for list in lists {
            applications
                .entry(list.topic)
                .or_default()
                .push(list.application);
        }

        let distinct: BTreeSet<usize> = lists.iter().map(|list| list.application).collect();
        let connections = distinct
            .iter()
            .flat_map(|index| &survey.connections[*index]);
        let connected = connections
            .filter(|connection| connection.contact.activity.groups.contains(&group.group))
            .map(|connection| connection.since)
            .min()
            .filter(|_| {
                group.members.is_empty()
                    && lists
                        .iter()
                        .any(|list| list.edge.is_some_and(|edge| edge.records.is_some()))
            });
        let is_self_assigned =
            connected.is_some() && group.offsets.iter().any(|offset| offset.at > group.since);
        let stays_connected =
            !is_self_assigned && connected.is_some_and(|connected| connected < group.since);

        // librdkafka gives no reason for leaving. After a stall, that is its poll timeout.
        let memory = survey.search.snapshot.health_memory.group(&group.group);
        let had_stalled = (memory.iter().flat_map(|memory| &memory.partitions))
            .filter_map(|partition| Some(partition.waiting_since?.max(connected?)))
            .any(|since| since.plus_ms(STALL_MS) <= group.since);
        let has_left_silently = stays_connected && group.cause.ends_with(" left");
        let has_dropped_out = stays_connected && MemberRemoval::parse(&group.cause).is_some()
            || has_left_silently
                && (had_stalled || lists.iter().any(|list| list.cause(EXPULSIONS).is_some()));

        let running_since = if group.members.is_empty() {
            connected.filter(|_| is_self_assigned || has_dropped_out)
        } else {
            memory
                .and_then(|memory| memory.members_since)
                .or(Some(survey.search.now))
        };
        let mut verdicts = survey.judge.judge(group, running_since);

        // A killed member stays in its group until its session ends.
        if distinct.iter().all(|index| survey.has_disconnected(*index)) {
            for verdict in &mut verdicts {
                if verdict.progress.state == Working {
                    verdict.set(Unknown, "not connected");
                }
            }
        }

        GroupReading {
            survey,
            group,
            verdicts,
            applications,
            has_dropped_out,
            has_left_silently,
            is_self_assigned,
        }
    }

    pub fn add_steps(
        &self,
        list: &mut ConsumerChecklist<'a>,
        problems: &mut Vec<DiagnosedProblem>,
    ) {
        let sharers = &self.applications[&list.topic];
        let client_ids = &self.survey.graph.applications[list.application].client_ids;
        let first = self
            .verdicts
            .partition_point(|verdict| Some(verdict.lag.topic) < list.topic);
        let verdicts: Vec<_> = (self.verdicts[first..].iter())
            .take_while(|verdict| Some(verdict.lag.topic) == list.topic)
            .filter(|verdict| {
                sharers.len() == 1
                    || verdict
                        .lag
                        .owner
                        .is_none_or(|owner| client_ids.contains(&owner.client_id))
            })
            .collect();
        list.entry.partitions = verdicts
            .iter()
            .map(|verdict| verdict.progress.clone())
            .collect();

        self.add_join_step(list, &verdicts);
        let shared = explanations::shared_group(list, self.group, sharers);
        match &shared {
            Some(shared) => {
                let title = "May share the partitions with another program";
                let mut partial = StepReport::new(GetPartitions, Pending, title, "");
                partial.problem = Some(shared.id.clone());
                list.push(partial, "");
            }
            None => self.add_assignment_step(list, &verdicts),
        }

        list.add_receive_step(start_text(&verdicts));

        list.check_refusals(MoveOn);
        let is_moving = verdicts
            .iter()
            .any(|verdict| matches!(verdict.progress.state, Working | FallingBehind));
        // Between its expulsion and its next join, a group that has never committed has no partitions.
        if !is_moving && (verdicts.is_empty() || waiting(&verdicts) > 0) {
            // `slow-processing` also warns of a consumer that still commits just in time.
            let has_failed = self.has_dropped_out || self.group.offsets.is_empty();
            let kinds = if has_failed {
                EXPULSIONS
            } else {
                &[EXPELLED_MEMBER]
            };
            list.block_by(kinds, MoveOn, "Commits nothing");
        }
        if list.is_blocked() {
            block_waiting_partitions(list, &verdicts);
        } else if !add_retry_step(list, &verdicts) {
            problems.extend(self.add_commit_step(list, &verdicts));
        }

        if shared.is_some() && !list.entry.state.needs_attention() {
            list.conclude(Unknown, "may share its group");
        } else if self.has_left_silently && has_work(list, &verdicts) {
            list.conclude(Unknown, "has left its group");
        }
        problems.extend(shared);
    }

    fn add_join_step(&self, list: &mut ConsumerChecklist<'a>, verdicts: &[&PartitionVerdict<'_>]) {
        let (group, search) = (self.group, self.survey.search);
        list.check_refusals(JoinGroup);
        if group.orphaned
            && !group.members.is_empty()
            && let Some(cause) = self
                .survey
                .explanations
                .of_topic(OFFLINE_PARTITIONS, OFFSETS_TOPIC)
        {
            let since = search.snapshot.cluster_time_at(cause.first_seen);
            list.block(
                JoinGroup,
                "Has no coordinator",
                String::new(),
                since,
                Some(cause),
            );
        }
        list.block_by(&[REBALANCE_WAITS], JoinGroup, "Waits for a rebalance");

        if self.has_dropped_out
            && has_work(list, verdicts)
            && search.has_reached(group.since.plus_ms(RECENT_MS))
        {
            let detail = "it is still connected, but has not joined again".to_owned();
            list.block(
                JoinGroup,
                "Has left its group",
                detail,
                group.since,
                list.cause(EXPULSIONS),
            );
        }

        let members = pluralize(group.members.len() as u64, "member");
        match group.state.as_str() {
            _ if self.is_self_assigned => {}
            _ if group.members.is_empty() => {
                list.add(JoinGroup, Pending, "Has no members", String::new())
            }
            "Stable" => list.add(JoinGroup, Passed, "Joined its group", members),
            _ => list.add(JoinGroup, Pending, "Its group is rebalancing", members),
        }
    }

    fn add_assignment_step(
        &self,
        list: &mut ConsumerChecklist<'a>,
        verdicts: &[&PartitionVerdict<'_>],
    ) {
        let (group, search) = (self.group, self.survey.search);
        let owned = verdicts
            .iter()
            .filter(|verdict| verdict.lag.owner.is_some())
            .count();
        let topic = list.topic.and_then(|topic| search.snapshot.topic(topic));
        let Some(topic) = topic else {
            return list.block_by(
                &[MISSING_TOPIC, IDLE_MEMBER],
                GetPartitions,
                "Gets no partitions",
            );
        };

        let detail = format!("{owned} of {}", topic.partitions.len());
        if owned > 0 {
            return list.add(GetPartitions, Passed, "Got partitions", detail);
        }

        // A client that may not see the topic assigns none of its partitions.
        list.check_refusals(ReceiveRecords);
        let since = self.survey.judge.undisturbed_since(group, &topic.name);
        if search.snapshot.remote.is_none()
            && group.state == "Stable"
            && !group.members.is_empty()
            && topic.offset_count() > 0
            && search.has_reached(since.plus_ms(RECENT_MS))
        {
            list.block(
                GetPartitions,
                "Gets no partitions",
                detail,
                since,
                list.cause(&[IDLE_MEMBER]),
            );
        }
    }

    /// Concludes from the partitions. Returns the step's problem, unless a detector has found it already.
    fn add_commit_step(
        &self,
        list: &mut ConsumerChecklist<'a>,
        verdicts: &[&PartitionVerdict<'_>],
    ) -> Option<DiagnosedProblem> {
        // A partition whose commit is not due yet says less than one that has just had one. A record that hangs a
        // consumer stops its other partitions too, whatever their lag.
        let worst = verdicts
            .iter()
            .min_by_key(|verdict| match verdict.progress.state {
                Unknown if verdict.since.is_none() => (Working, 1),
                Blocked if verdict.has_odd_record() => (Blocked, i64::MIN),
                state => (state, -verdict.waiting()),
            });
        let Some(worst) = worst else {
            match list.topic {
                _ if self.group.members.is_empty() => list.conclude(Idle, "no members"),
                Some(_) => list.conclude(Unknown, "no partitions yet"),
                None => {}
            }
            return None;
        };

        let detail = format!("{} waiting", pluralize(waiting(verdicts), "record"));
        let mut problem = None;
        match worst.progress.state {
            Blocked => problem = self.add_stall_step(list, worst),
            FallingBehind => {
                let behind =
                    explanations::falling_behind(list, self.group, worst, waiting(verdicts));
                let title = format!("Lag grows in partition {}", worst.lag.partition);
                let slow = StepReport::new(MoveOn, Slow, &title, detail);
                list.push(
                    StepReport {
                        since: worst.since,
                        problem: Some(behind.id.clone()),
                        ..slow
                    },
                    "",
                );
                problem = Some(behind);
            }
            Unknown => list.add(MoveOn, Pending, "No recent commit", detail),
            // Java commits the position at which it began, which is no progress.
            Working | Idle
                if list.has_received_nothing()
                    && waiting(verdicts) == 0
                    && !self.group.members.is_empty() =>
            {
                for partition in list
                    .entry
                    .partitions
                    .iter_mut()
                    .filter(|partition| partition.state == Working)
                {
                    (partition.state, partition.label) = (Idle, "nothing to read".to_owned());
                }
                list.conclude(Idle, "has received nothing");
                return None;
            }
            Working => list.add(MoveOn, Passed, "Commits its progress", detail),
            Idle if waiting(verdicts) == 0 => {
                list.add(MoveOn, Passed, "Has nothing left to read", String::new())
            }
            Idle => {}
        }
        list.conclude(worst.progress.state, &worst.progress.label);
        problem
    }

    fn add_stall_step(
        &self,
        list: &mut ConsumerChecklist<'a>,
        stalled: &PartitionVerdict<'_>,
    ) -> Option<DiagnosedProblem> {
        let place = place_text(stalled.lag.partition, stalled.next?);
        let mut blocked = stuck_step(list, &place, stalled.since?, stalled.waiting());

        let known = (list.cause(EXPULSIONS))
            .or_else(|| {
                self.survey
                    .explanations
                    .of_topic(UNDER_MIN_ISR, OFFSETS_TOPIC)
            })
            .or_else(|| list.cause(&[REBALANCE_LOOP]));
        let found = known
            .is_none()
            .then(|| explanations::stall(list, self.group, stalled, &blocked));
        blocked.problem = known.or(found.as_ref()).map(|problem| problem.id.clone());
        list.push(blocked, &stalled.progress.label);
        found
    }
}

fn start_text(verdicts: &[&PartitionVerdict<'_>]) -> String {
    let passed = verdicts
        .iter()
        .filter_map(|verdict| Some(verdict.progress.position? - verdict.lag.log_start));
    let passed = passed.fold(0, i64::saturating_add).max(0).unsigned_abs();
    match passed {
        0 => String::new(),
        _ => format!("it began after {}", pluralize(passed, "existing record")),
    }
}

fn has_work(list: &ConsumerChecklist<'_>, verdicts: &[&PartitionVerdict<'_>]) -> bool {
    waiting(verdicts) > 0 || verdicts.is_empty() && !list.has_received_nothing()
}

fn waiting(verdicts: &[&PartitionVerdict<'_>]) -> u64 {
    let each = verdicts
        .iter()
        .map(|verdict| verdict.waiting().unsigned_abs());
    each.fold(0, u64::saturating_add)
}

fn stuck_step(list: &ConsumerChecklist<'_>, place: &str, since: Time, waiting: i64) -> StepReport {
    let detail = format!(
        "no progress there for {}; {} waiting",
        duration_text(list.survey.search.now.since_us(since)),
        pluralize(waiting.unsigned_abs(), "record")
    );
    let title = format!("Does not get past {place}");
    StepReport {
        since: Some(since),
        ..StepReport::new(MoveOn, StepOutcome::Blocked, &title, detail)
    }
}

/// Blocks the partitions in which the consumer gets one record again and again. Returns whether there are any.
fn add_retry_step(list: &mut ConsumerChecklist<'_>, verdicts: &[&PartitionVerdict<'_>]) -> bool {
    let Some(cause) = list.cause(&[STUCK_CONSUMER]) else {
        return false;
    };
    let search = list.survey.search;
    let since = search.snapshot.cluster_time_at(cause.first_seen);
    let label = format!("stuck for {}", duration_text(search.now.since_us(since)));

    for link in &cause.links {
        if let ProblemLink::Record {
            topic,
            partition,
            offset,
        } = link
        {
            let end = search
                .snapshot
                .partition(topic, *partition)
                .map_or(*offset, |log| log.high_watermark);
            let blocked = stuck_step(
                list,
                &place_text(*partition, *offset),
                since,
                (end - *offset).max(0),
            );
            list.push(
                StepReport {
                    problem: Some(cause.id.clone()),
                    ..blocked
                },
                &label,
            );

            if let Some(index) = verdicts
                .iter()
                .position(|verdict| verdict.lag.partition == *partition)
            {
                let stuck = &mut list.entry.partitions[index];
                (stuck.state, stuck.label) = (Blocked, label.clone());
            }
        }
    }
    true
}

/// Marks the partitions that a blocked step holds up. An outage or a transaction holds up only its own.
fn block_waiting_partitions(list: &mut ConsumerChecklist<'_>, verdicts: &[&PartitionVerdict<'_>]) {
    let snapshot = list.survey.search.snapshot;
    let problem = list
        .entry
        .steps
        .last()
        .and_then(|step| step.problem.as_ref());
    let is_cause = |kind| {
        list.cause(&[kind])
            .is_some_and(|cause| Some(&cause.id) == problem)
    };
    let outage = is_cause(OFFLINE_PARTITIONS).then(|| AvailabilityCheck::new(snapshot));
    let is_held_back = is_cause(OPEN_TRANSACTION);

    for (partition, verdict) in list.entry.partitions.iter_mut().zip(verdicts) {
        let Some(log) = snapshot.partition(verdict.lag.topic, partition.partition) else {
            continue;
        };
        let label = match &outage {
            Some(outage) => outage.is_offline(log).then_some("cannot read"),
            None if is_held_back => (log.last_stable < log.high_watermark).then_some("held back"),
            None => (verdict.next.is_some() && partition.state != Working).then_some("blocked"),
        };
        if let Some(label) = label {
            (partition.state, partition.label) = (Blocked, label.to_owned());
        }
    }
}
