//! The steps of a consumer group in one topic: it joins, gets partitions, receives records and moves on.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::OFFSETS_TOPIC;
use klar_model::amounts::pluralize;
use klar_model::{GroupSnapshot, GroupState, RecordCount, short_position};

use super::HealthState::{Blocked, FallingBehind, Idle, Stopped, Unknown, Waiting, Working};
use super::ProgressStep::{GetPartitions, JoinGroup, MoveOn, ReceiveRecords};
use super::StepOutcome::{Passed, Pending, Slow};
use super::consumers::{ConsumerChecklist, ConsumerSurvey};
use super::intended::is_intended;
use super::partitions::PartitionVerdict;
use super::{StepOutcome, StepReport, explanations};
use crate::AvailabilityCheck;
use crate::problems::search::{duration_text, has_left_group};
use crate::problems::{
    DiagnosedProblem, EXPELLED_MEMBER, IDLE_MEMBER, MISSING_TOPIC, OFFLINE_PARTITIONS,
    OPEN_TRANSACTION, ProblemSeverity, REBALANCE_LOOP, REBALANCE_WAITS, SKIPPED_RECORDS,
    SLOW_PROCESSING, STARTED_AT_END, STUCK_CONSUMER, UNDER_MIN_ISR,
};

const EXPULSIONS: &[&str] = &[EXPELLED_MEMBER, SLOW_PROCESSING];

pub(super) struct GroupReading<'a> {
    survey: &'a ConsumerSurvey<'a>,
    group: &'a GroupSnapshot,
    verdicts: Vec<PartitionVerdict<'a>>,
    /// The applications that read each topic in this group.
    applications: BTreeMap<Option<&'a str>, Vec<usize>>,
    /// It has no members, and a consumer runs outside it.
    runs_outside: bool,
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

        let memory = survey.search.snapshot.health_memory.group(&group.group);
        let runs_outside =
            group.members.is_empty() && memory.is_some_and(|memory| memory.members_since.is_some());

        // A killed member stays in its group until its session ends.
        let distinct: BTreeSet<usize> = lists.iter().map(|list| list.application).collect();
        let has_disconnected = distinct.iter().all(|index| survey.has_disconnected(*index));
        let mut verdicts = survey.judge.judge(group);
        for verdict in &mut verdicts {
            let has_exited = verdict.lag.owner.is_some_and(|owner| {
                let snapshot = survey.search.snapshot;
                snapshot.exited_member(&group.group, &owner.id).is_some()
            });
            if has_exited {
                verdict.early_wait = None;
            }

            match verdict.progress.state {
                // Advice on a wait is for a running program, but an odd record may be why this one has ended.
                Waiting
                    if has_exited && verdict.repeated.is_none() && !verdict.has_odd_record() =>
                {
                    verdict.set(Unknown, "not connected");
                }
                Working | Unknown if has_left_group(group) && verdict.next.is_none() => {
                    verdict.set(Idle, "no members");
                }
                Working | Unknown if has_left_group(group) => {
                    verdict.set(Unknown, "has left its group");
                }
                Working if has_disconnected => verdict.set(Unknown, "not connected"),
                Working => {
                    if let Some(label) = survey.halted_groups.get(&group.group) {
                        verdict.set(Unknown, label);
                    }
                }
                _ => {}
            }
        }

        GroupReading {
            survey,
            group,
            verdicts,
            applications,
            runs_outside,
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

        self.add_join_step(list);
        problems.extend(self.add_assignment_step(list, &verdicts));
        let shared = explanations::shared_group(list, self.group, sharers);
        if let Some(shared) = &shared {
            let title = "May share the partitions with another program";
            let mut partial = StepReport::new(GetPartitions, Pending, title, "");
            partial.problem = Some(shared.id.clone());
            list.entry
                .steps
                .pop_if(|step| step.step == GetPartitions && step.outcome == Passed);
            list.push(partial, "");
        }

        list.add_receive_step(start_text(&verdicts));
        list.check_refusals(MoveOn);
        self.check_expulsions(list, &verdicts);

        hold_up_partitions(list, &verdicts);
        let is_explained = list.entry.state.needs_attention();
        let has_blocked = (verdicts.iter()).any(|verdict| verdict.progress.state == Blocked);
        if !list.is_blocked() && (!is_explained || has_blocked) {
            problems.extend(self.add_commit_step(list, &verdicts));
        }
        add_skip_step(list);
        mention_longest_wait(list, self.group, &verdicts);

        if shared.is_some() {
            list.conclude(Unknown, "may share its group");
        }
        problems.extend(shared);
    }

    fn check_expulsions(
        &self,
        list: &mut ConsumerChecklist<'a>,
        verdicts: &[&PartitionVerdict<'_>],
    ) {
        let is_moving = verdicts
            .iter()
            .any(|verdict| matches!(verdict.progress.state, Working | FallingBehind));
        let is_held_up = !is_moving && !waiting(verdicts).is_zero();

        // `slow-processing` also warns of a consumer that still commits just in time.
        if self.group.offsets.is_empty() || is_held_up && self.runs_outside {
            list.hold_up_by(EXPULSIONS, MoveOn, "Commits nothing");
        } else if is_held_up {
            list.hold_up_by(&[EXPELLED_MEMBER], MoveOn, "Commits nothing");
        }
    }

    fn add_join_step(&self, list: &mut ConsumerChecklist<'a>) {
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
            list.hold_up(
                JoinGroup,
                "Has no coordinator",
                String::new(),
                since,
                Some(cause),
            );
        }
        list.hold_up_by(&[REBALANCE_WAITS], JoinGroup, "Waits for a rebalance");

        let members = pluralize(group.members.len() as u64, "member");
        match group.typed_state() {
            // Its consumers assign their partitions themselves.
            _ if self.runs_outside && !has_left_group(group) => {}
            _ if group.members.is_empty() => {
                list.add(JoinGroup, Pending, "Has no members", String::new())
            }
            GroupState::Stable => list.add(JoinGroup, Passed, "Joined its group", members),
            _ => list.add(JoinGroup, Pending, "Its group is rebalancing", members),
        }
    }

    /// Returns the problem of the partitions that no member reads.
    fn add_assignment_step(
        &self,
        list: &mut ConsumerChecklist<'a>,
        verdicts: &[&PartitionVerdict<'_>],
    ) -> Option<DiagnosedProblem> {
        let snapshot = self.survey.search.snapshot;
        let Some(topic) = list.topic.and_then(|topic| snapshot.topic(topic)) else {
            let kinds = [MISSING_TOPIC, IDLE_MEMBER];
            list.hold_up_by(&kinds, GetPartitions, "Gets no partitions");
            return None;
        };

        let owned = verdicts
            .iter()
            .filter(|verdict| verdict.lag.owner.is_some())
            .count();
        if owned == 0 {
            // A client that may not see the topic assigns none of its partitions.
            list.check_refusals(ReceiveRecords);
        }

        let mut unread = verdicts.to_vec();
        unread.retain(|verdict| verdict.is_unassigned);
        let Some(since) = unread.iter().filter_map(|verdict| verdict.since).min() else {
            if owned > 0 {
                let detail = format!("{owned} of {}", topic.partitions.len());
                list.add(GetPartitions, Passed, "Got partitions", detail);
            }
            return None;
        };

        let problem = explanations::unassigned(list, self.group, &unread, since);
        let title = format!(
            "No member reads {} of {}",
            unread.len(),
            pluralize(topic.partitions.len() as u64, "partition")
        );
        let detail = waiting_text(&unread);
        list.hold_up(GetPartitions, &title, detail, since, Some(&problem));
        Some(problem)
    }

    /// Concludes from the partitions. Returns the step's problem, unless a detector has found it already.
    fn add_commit_step(
        &self,
        list: &mut ConsumerChecklist<'a>,
        verdicts: &[&PartitionVerdict<'_>],
    ) -> Option<DiagnosedProblem> {
        // A partition whose commit is not due yet says less than one that has just had one. A record that hangs a
        // consumer stops its other partitions too, whatever their lag.
        let worst = verdicts.iter().min_by_key(|verdict| {
            let state = match verdict.progress.state {
                Unknown if verdict.is_early() => (Working, true),
                state => (state, false),
            };
            let evidence = (verdict.repeated.is_some(), verdict.has_odd_record());
            (state, std::cmp::Reverse((evidence, verdict.waiting())))
        });
        let Some(worst) = worst else {
            match list.topic {
                _ if self.group.members.is_empty() => list.conclude(Idle, "no members"),
                Some(_) => list.conclude(Unknown, "no partitions yet"),
                None => {}
            }
            return None;
        };

        let detail = waiting_text(verdicts);
        match worst.progress.state {
            Blocked | Stopped | Waiting => return self.add_stall_step(list, worst),
            FallingBehind => {
                let behind =
                    explanations::falling_behind(list, self.group, worst, waiting(verdicts));
                let title = format!("Lag grows in partition {}", worst.lag.partition);
                let step = StepReport {
                    since: worst.since,
                    problem: Some(behind.id.clone()),
                    ..StepReport::new(MoveOn, Slow, &title, detail)
                };
                list.push_failed(FallingBehind, &worst.progress.label, step);
                return Some(behind);
            }
            Unknown if worst.only_fetches => list.add(MoveOn, Pending, "No recent fetch", detail),
            Unknown => list.add(MoveOn, Pending, "No recent commit", detail),
            // Java commits the position at which it began, which is no progress.
            Working | Idle
                if list.has_received_nothing()
                    && waiting(verdicts).is_zero()
                    && !self.group.members.is_empty() =>
            {
                for partition in &mut list.entry.partitions {
                    partition.set(Idle, "nothing to read");
                }
                list.conclude(Idle, "has received nothing");
                return None;
            }
            Working if worst.only_fetches => {
                list.add(MoveOn, Passed, "Fetches without committing", detail);
            }
            Working => list.add(MoveOn, Passed, "Commits its progress", detail),
            Idle if waiting(verdicts).is_zero() => {
                list.add(MoveOn, Passed, "Has nothing left to read", String::new())
            }
            Idle => {}
        }
        list.conclude(worst.progress.state, &worst.progress.label);
        None
    }

    fn add_stall_step(
        &self,
        list: &mut ConsumerChecklist<'a>,
        stalled: &PartitionVerdict<'_>,
    ) -> Option<DiagnosedProblem> {
        let mut place = (stalled.lag.partition, stalled.next?);
        let outage = (self.survey.explanations).of_topic(UNDER_MIN_ISR, OFFSETS_TOPIC);
        let known = (list.cause(EXPULSIONS).or(outage))
            .or_else(|| stalled.repeated.and(list.cause(&[STUCK_CONSUMER])))
            .or_else(|| list.cause(&[REBALANCE_LOOP]));
        let found = (known.is_none() && stalled.repeated.is_none())
            .then(|| explanations::wait(list, self.group, stalled));
        let problem = known.or(found.as_ref());

        // Of several repeated records, the problem names the likeliest.
        let linked = problem.filter(|_| stalled.repeated.is_some());
        place = linked.and_then(explanations::linked_place).unwrap_or(place);
        let place = short_position(place.0, place.1);
        let title = match stalled.repeated {
            Some(_) => format!("Fetches record {place} again and again"),
            None if has_left_group(self.group) => "Has left its group, and still runs".to_owned(),
            None => format!("Records wait from {place}"),
        };
        let detail = format!(
            "for {}; {}",
            self.survey.search.duration_since(stalled.since?),
            waiting_text(&[stalled])
        );

        let is_error = problem.is_some_and(|problem| problem.severity == ProblemSeverity::Error);
        let step = StepReport {
            since: stalled.since,
            problem: problem.map(|problem| problem.id.clone()),
            ..StepReport::new(MoveOn, Slow, &title, detail)
        };
        let progress = &stalled.progress;
        let (state, label, says_blocked) = match progress.state {
            Waiting if is_error => (Blocked, Blocked.name(), true),
            state => (state, progress.label.as_str(), progress.says_blocked),
        };

        // An earlier step that is blocked keeps its label.
        let takes_label = !list.is_blocked();
        list.push_failed(state, label, step);
        list.entry.says_blocked |= takes_label && says_blocked;
        found
    }
}

fn mention_longest_wait(
    list: &mut ConsumerChecklist<'_>,
    group: &GroupSnapshot,
    verdicts: &[&PartitionVerdict<'_>],
) {
    let waits = verdicts
        .iter()
        .filter_map(|verdict| Some((verdict, verdict.early_wait?)));
    let Some((verdict, wait)) = waits.min_by_key(|(_, wait)| wait.since) else {
        return;
    };

    let verb = if verdict.only_fetches {
        "fetched"
    } else {
        "committed"
    };
    let lag = &verdict.lag;
    let symptom = format!("has not {verb} further in {}-{}", lag.topic, lag.partition);
    let pending = group.pending_offset(lag.topic, lag.partition);
    let cause = pending.map(|_| explanations::PENDING_OFFSET_TEXT);
    list.mention_wait(&symptom, cause, verdict.waiting(), wait);
}

/// A skip stays in the checklist until the user accepts it. It is past, so it does not decide the application's state,
/// unless a start at the end is why nothing has arrived.
fn add_skip_step(list: &mut ConsumerChecklist<'_>) {
    let snapshot = list.survey.search.snapshot;
    for (kind, title) in [
        (SKIPPED_RECORDS, "Skipped records"),
        (STARTED_AT_END, "Began at the end"),
    ] {
        let cause = list.cause(&[kind]);
        let Some(cause) = cause.filter(|cause| cause.is_counted() && !is_intended(snapshot, cause))
        else {
            continue;
        };
        if kind == STARTED_AT_END && list.entry.state.needs_attention() {
            continue;
        }

        if kind == STARTED_AT_END && list.has_received_nothing() {
            list.hold_up_by(&[kind], MoveOn, title);
        } else {
            let since = snapshot.cluster_time_at(cause.first_seen);
            let age = duration_text(list.survey.search.now.since_us(since));
            let step = StepReport {
                since: Some(since),
                problem: Some(cause.id.clone()),
                ..StepReport::new(MoveOn, Slow, title, format!("{age} ago"))
            };
            list.push(step, "");
        }
    }
}

fn start_text(verdicts: &[&PartitionVerdict<'_>]) -> String {
    let passed = verdicts.iter().filter_map(|verdict| {
        let lag = &verdict.lag;
        let offsets = lag.log_start..verdict.progress.position?;
        Some(verdict.counter.count(lag.topic, lag.partition, offsets))
    });
    let passed: RecordCount = passed.sum();
    if passed.is_zero() {
        return String::new();
    }
    let records = pluralize(passed.upper_bound(), "existing record");
    format!("it began after {}{records}", passed.prefix())
}

fn waiting(verdicts: &[&PartitionVerdict<'_>]) -> RecordCount {
    verdicts.iter().map(|verdict| verdict.waiting()).sum()
}

fn waiting_text(verdicts: &[&PartitionVerdict<'_>]) -> String {
    format!("{} waiting", waiting(verdicts))
}

/// Marks the partitions that a failed step holds up. An outage or a transaction holds up only its own.
fn hold_up_partitions(list: &mut ConsumerChecklist<'_>, verdicts: &[&PartitionVerdict<'_>]) {
    let (snapshot, state) = (list.survey.search.snapshot, list.entry.state);
    let mut steps = list.entry.steps.iter();
    let failed = steps.rfind(|step| matches!(step.outcome, StepOutcome::Blocked | Slow));
    let Some(failed) = failed else {
        return;
    };
    let is_cause = |kind| {
        list.cause(&[kind])
            .is_some_and(|cause| Some(&cause.id) == failed.problem.as_ref())
    };
    let outage = is_cause(OFFLINE_PARTITIONS).then(|| AvailabilityCheck::new(snapshot));
    let is_held_back = is_cause(OPEN_TRANSACTION);
    let holds_up_all = verdicts.iter().all(|verdict| !verdict.is_unassigned);

    for (partition, verdict) in list.entry.partitions.iter_mut().zip(verdicts) {
        let Some(log) = snapshot.partition(verdict.lag.topic, partition.partition) else {
            continue;
        };
        let waits = verdict.next.is_some() && partition.state != Working;
        let label = match &outage {
            Some(outage) => outage.is_offline(log).then_some("cannot read"),
            None if is_held_back => (log.last_stable < log.high_watermark).then_some("held back"),
            None => (holds_up_all && waits).then_some(state.name()),
        };
        if let Some(label) = label.filter(|_| state <= partition.state) {
            partition.set(state, label);
            partition.says_blocked = state == Blocked && outage.is_none() && !is_held_back;
        }
    }
}
