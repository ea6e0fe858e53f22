//! Whether a group moves on in each of its partitions, judged by its committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, Time};
use klar_model::{
    ConsumerSnapshot, ConsumerState, EventKind, GroupLag, GroupSnapshot, PartitionMemory,
    RemoteState,
};

use super::positions::ReadPositions;
use super::{HealthState, PartitionProgress};
use crate::flow::{FlowDirection, FlowGraph, retried_name};
use crate::problems::search::{ProblemSearch, duration_text};

/// How long progress counts as evidence that a consumer works.
pub(super) const RECENT_MS: i64 = 20_000;
/// A consumer that commits once a minute is healthy.
pub(super) const STALL_MS: i64 = 75_000;
/// The limit if there is more evidence than silence. Spring's default retries take a quarter of it.
const EVIDENT_STALL_MS: i64 = 20_000;
/// The highest limit for a group that commits rarely, and the limit of a retry topic, whose records wait on purpose.
const MAX_STALL_MS: i64 = 900_000;
/// Two intervals of the default auto-commit.
const ORDINARY_COMMIT_MS: i64 = 10_000;
/// A remote partition has a backlog if it has at least this part of its member's largest lag.
const REMOTE_BACKLOG_DIVISOR: i64 = 10;

pub(super) struct PartitionVerdict<'a> {
    pub lag: GroupLag<'a>,
    pub memory: Option<&'a PartitionMemory>,
    pub progress: PartitionProgress,
    /// The first record that waits.
    pub next: Option<Offset>,
    /// Since when it has been stuck or falling behind, or without a commit that was due.
    pub since: Option<Time>,
}

impl PartitionVerdict<'_> {
    pub fn waiting(&self) -> i64 {
        self.next.map_or(0, |next| self.lag.end - next)
    }

    pub fn has_odd_record(&self) -> bool {
        let odd = self.memory.and_then(|memory| memory.odd_record.as_ref());
        odd.is_some_and(|odd| !odd.is_tombstone)
    }

    pub fn set(&mut self, state: HealthState, label: &str) {
        (self.progress.state, self.progress.label) = (state, label.to_owned());
    }
}

/// What one member has done in all its partitions.
#[derive(Default, Clone, Copy)]
struct MemberActivity {
    last_commit: Time,
    largest_lag: i64,
    /// It works through a backlog, during which clients leave their other partitions waiting.
    is_busy: bool,
}

pub(super) struct PartitionJudge<'a> {
    search: &'a ProblemSearch<'a>,
    positions: ReadPositions<'a>,
    /// When each topic was created or last got a new leader.
    topic_changes: BTreeMap<&'a str, Time>,
    /// Records per second, for the topics that were written recently.
    write_rates: BTreeMap<&'a str, f64>,
    retry_topics: BTreeSet<&'a str>,
    own_consumers: BTreeMap<&'a str, &'a ConsumerSnapshot>,
}

impl<'a> PartitionJudge<'a> {
    pub fn new(search: &'a ProblemSearch<'a>, graph: &'a FlowGraph) -> PartitionJudge<'a> {
        let snapshot = search.snapshot;
        let mut topic_changes = BTreeMap::new();
        for event in &snapshot.events {
            if let EventKind::TopicCreated { topic, .. } | EventKind::LeaderElected { topic, .. } =
                &event.kind
            {
                topic_changes.insert(topic.as_str(), event.time);
            }
        }

        let mut write_rates = BTreeMap::new();
        for edge in graph
            .edges
            .iter()
            .filter(|edge| edge.direction == FlowDirection::Write)
            .filter(|edge| edge.last_active > Some(search.now.plus_ms(-STALL_MS)))
        {
            *write_rates
                .entry(graph.topics[edge.topic].name.as_str())
                .or_default() += edge.rate.unwrap_or(0.0);
        }

        let names = graph.topics.iter().map(|topic| topic.name.as_str());
        PartitionJudge {
            search,
            positions: ReadPositions::of(snapshot),
            topic_changes,
            write_rates,
            retry_topics: names.filter(|name| retried_name(name).is_some()).collect(),
            own_consumers: snapshot
                .consumers
                .iter()
                .map(|own| (own.client_id.as_str(), own))
                .collect(),
        }
    }

    /// Since when neither a rebalance nor an election has interrupted the group's reading of a topic.
    pub fn undisturbed_since(&self, group: &GroupSnapshot, topic: &str) -> Time {
        let changed = self.topic_changes.get(topic);
        // The departure of the last member is no rebalance that will end.
        let rebalanced = (!group.members.is_empty()).then_some(group.since);
        changed.copied().max(rebalanced).unwrap_or_default()
    }

    /// By topic and index. `running_since` is `None` if no consumer of the group runs.
    pub fn judge(
        &self,
        group: &'a GroupSnapshot,
        running_since: Option<Time>,
    ) -> Vec<PartitionVerdict<'a>> {
        let snapshot = self.search.snapshot;
        let is_current = snapshot
            .remote
            .as_ref()
            .is_none_or(|remote| matches!(remote.state, RemoteState::Connected));
        let memory = snapshot
            .health_memory
            .group(&group.group)
            .filter(|_| is_current);
        let lags = group.lags(snapshot).into_iter();
        let mut verdicts: Vec<_> = lags
            .map(|lag| {
                let memory = memory.and_then(|memory| memory.partition(lag.topic, lag.partition));
                self.verdict_from_commits(group, lag, memory)
            })
            .collect();

        let Some(running_since) = running_since else {
            for verdict in &mut verdicts {
                verdict.set(HealthState::Idle, "no members");
            }
            return verdicts;
        };

        if verdicts.iter().any(|verdict| verdict.next.is_some()) {
            let members = self.member_activities(group, &verdicts);
            for verdict in verdicts.iter_mut().filter(|verdict| verdict.next.is_some()) {
                let member = members[&owner_id(verdict)];
                self.check_stall(group, verdict, member, running_since);
            }
        }
        verdicts
    }

    fn has_advanced(&self, lag: &GroupLag<'_>, memory: &PartitionMemory, within_ms: i64) -> bool {
        lag.committed > memory.committed
            || memory
                .advanced_at
                .is_some_and(|at| !self.search.has_reached(at.plus_ms(within_ms)))
    }

    fn verdict_from_commits(
        &self,
        group: &GroupSnapshot,
        lag: GroupLag<'a>,
        memory: Option<&'a PartitionMemory>,
    ) -> PartitionVerdict<'a> {
        let next = self.positions.next_record(&group.group, &lag);
        let waits = next.unwrap_or(lag.log_start) < lag.end;
        let is_moving = lag.committed > Some(Offset(0))
            && memory.is_some_and(|memory| {
                let ordinary_wait_ms = if waits {
                    ordinary_wait_ms(memory).min(STALL_MS)
                } else {
                    0
                };
                self.has_advanced(&lag, memory, ordinary_wait_ms.max(RECENT_MS))
            });
        let growth = memory.and_then(|memory| memory.lag_growth.as_ref());
        let growth =
            growth.filter(|_| is_moving && waits && !self.retry_topics.contains(lag.topic));

        let (state, label) = match (is_moving, waits) {
            _ if growth.is_some() => (HealthState::FallingBehind, "falls behind"),
            (true, true) if self.has_backlog(&lag) => (HealthState::Working, "makes progress"),
            (true, _) => (HealthState::Working, "keeps up"),
            (false, true) => (HealthState::Unknown, "no recent commit"),
            (false, false) => (HealthState::Idle, "nothing to read"),
        };
        PartitionVerdict {
            progress: PartitionProgress {
                partition: lag.partition,
                state,
                label: label.to_owned(),
                position: self.positions.position(&group.group, &lag),
            },
            next: next.filter(|_| waits),
            since: growth.map(|growth| growth.since),
            lag,
            memory,
        }
    }

    /// Whether it has more lag than new records cause between two commits. Without new records, any progress means
    /// that it works through a backlog.
    fn has_backlog(&self, lag: &GroupLag<'_>) -> bool {
        self.write_rates.get(lag.topic).is_none_or(|rate| {
            lag.to_receive().unwrap_or(0) as f64 > rate * ORDINARY_COMMIT_MS as f64 / 1e3
        })
    }

    fn member_activities(
        &self,
        group: &GroupSnapshot,
        verdicts: &[PartitionVerdict<'a>],
    ) -> BTreeMap<Option<&'a str>, MemberActivity> {
        let offsets = group.offsets.iter();
        let commits: BTreeMap<_, _> = offsets
            .map(|offset| ((offset.topic.as_str(), offset.partition), offset.at))
            .collect();
        let mut members: BTreeMap<_, MemberActivity> = BTreeMap::new();
        for verdict in verdicts {
            let member = members.entry(owner_id(verdict)).or_default();
            let commit = commits.get(&(verdict.lag.topic, verdict.lag.partition));
            member.last_commit = member.last_commit.max(commit.copied().unwrap_or_default());
            member.largest_lag = member.largest_lag.max(verdict.waiting());
        }

        for verdict in verdicts {
            let member = members.entry(owner_id(verdict)).or_default();
            member.is_busy |= match verdict.progress.state {
                HealthState::FallingBehind => true,
                HealthState::Working if self.search.snapshot.remote.is_some() => {
                    verdict.waiting() >= member.largest_lag / REMOTE_BACKLOG_DIVISOR
                }
                HealthState::Working => self.has_backlog(&verdict.lag),
                _ => false,
            };
        }
        members
    }

    fn check_stall(
        &self,
        group: &GroupSnapshot,
        verdict: &mut PartitionVerdict<'_>,
        member: MemberActivity,
        running_since: Time,
    ) {
        let (search, lag) = (self.search, &verdict.lag);
        let own = lag
            .owner
            .and_then(|owner| self.own_consumers.get(owner.client_id.as_str()));
        if let Some(own) = own.filter(|own| own.state == ConsumerState::Paused) {
            verdict.since = Some(own.since);
            return verdict.set(HealthState::Blocked, "paused");
        }

        let memory = verdict
            .memory
            .filter(|memory| memory.committed == lag.committed);
        let Some((memory, since)) =
            memory.and_then(|memory| Some((memory, memory.waiting_since?.max(running_since))))
        else {
            return;
        };
        let is_unknown = verdict.progress.state == HealthState::Unknown;
        let turn_ms = if memory.odd_record.is_some() {
            STALL_MS
        } else {
            MAX_STALL_MS
        };
        if member.is_busy && is_unknown && !search.has_reached(since.plus_ms(turn_ms)) {
            return verdict.set(HealthState::Unknown, "waits its turn");
        }

        let undisturbed = since.max(self.undisturbed_since(group, lag.topic));
        let is_odd = verdict.has_odd_record();
        let limit_ms = if self.retry_topics.contains(lag.topic) {
            MAX_STALL_MS
        } else if !member.is_busy
            && member.last_commit >= undisturbed.plus_ms(EVIDENT_STALL_MS)
            && !search.forwards_failures(group, lag.topic)
        {
            EVIDENT_STALL_MS
        } else {
            ordinary_wait_ms(memory).max(if is_odd { EVIDENT_STALL_MS } else { STALL_MS })
        };
        // Rebalances that never end must not excuse it for ever.
        let deadline = undisturbed.min(since.plus_ms(STALL_MS)).plus_ms(limit_ms);
        let is_processing =
            own.is_some_and(|own| own.state == ConsumerState::Running && own.in_hand > 0);

        if !is_processing && search.has_reached(deadline) {
            verdict.since = Some(since);
            let label = format!("stuck for {}", duration_text(search.now.since_us(since)));
            verdict.set(HealthState::Blocked, &label);
        } else if is_unknown && search.has_reached(since.plus_ms(ORDINARY_COMMIT_MS)) {
            verdict.since = Some(since);
        }
    }
}

fn owner_id<'a>(verdict: &PartitionVerdict<'a>) -> Option<&'a str> {
    verdict.lag.owner.map(|owner| owner.id.as_str())
}

/// The wait that is still ordinary for this partition: twice the longest recent one.
pub(super) fn ordinary_wait_ms(memory: &PartitionMemory) -> i64 {
    let pause_ms = memory.usual_pause_us.unwrap_or(0) / 1_000;
    i64::try_from(2 * pause_ms).map_or(MAX_STALL_MS, |ms| ms.min(MAX_STALL_MS))
}
