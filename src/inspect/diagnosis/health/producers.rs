//! A producer's steps: it reaches the brokers, reaches its partitions' leaders, and has its records acknowledged.

use std::collections::BTreeMap;

use klar_model::amounts::pluralize;
use klar_model::{Requester, WaitReason};

use super::ProgressStep::{GetAcknowledged, ReachLeader};
use super::StepOutcome::{Blocked, Passed, Pending, Slow};
use super::access::{ClientAccess, blocked_by, is_about};
use super::partitions::RECENT_MS;
use super::refusals::is_consumer;
use super::{HealthState, StepReport, TopicProgress};
use crate::AvailabilityCheck;
use crate::flow::{FlowDirection, FlowEdge, FlowGraph, is_admin_client};
use crate::problems::search::{ProblemSearch, SETTLING_MS, is_closed_by_client};
use crate::problems::{
    DiagnosedProblem, ISOLATED_LEADER, MISSING_TOPIC, OFFLINE_PARTITIONS, UNDER_MIN_ISR,
    UNWRITABLE_DISK,
};

/// Adds the entries of all producers, and one for each held-up application that no other entry shows as such.
pub(super) fn add_progress(
    search: &ProblemSearch<'_>,
    graph: &FlowGraph,
    access: &ClientAccess<'_>,
    problems: &[DiagnosedProblem],
    progress: &mut Vec<TopicProgress>,
) {
    let steps = ProducerSteps {
        search,
        graph,
        access,
        problems,
        availability: AvailabilityCheck::new(search.snapshot),
    };
    for ((application, topic), edge) in steps.written_topics() {
        progress.push(steps.progress(application, topic, edge));
    }
    for application in 0..graph.applications.len() {
        progress.extend(steps.blocked_without_topic(application, progress));
    }
}

fn held_state(step: &StepReport) -> HealthState {
    match step.outcome {
        Slow => HealthState::Waiting,
        _ => HealthState::Blocked,
    }
}

struct ProducerSteps<'a> {
    search: &'a ProblemSearch<'a>,
    graph: &'a FlowGraph,
    access: &'a ClientAccess<'a>,
    problems: &'a [DiagnosedProblem],
    availability: AvailabilityCheck,
}

impl<'a> ProducerSteps<'a> {
    /// By application and topic. A producer whose leader is down may have no edge.
    fn written_topics(&self) -> BTreeMap<(usize, &'a str), Option<&'a FlowEdge>> {
        let graph = self.graph;
        let writes = graph
            .edges
            .iter()
            .filter(|edge| edge.direction == FlowDirection::Write);
        let mut topics: BTreeMap<_, _> = writes
            .map(|edge| {
                (
                    (edge.application, &*graph.topics[edge.topic].name),
                    Some(edge),
                )
            })
            .collect();

        for client in &self.search.clients {
            let lost = client
                .lost_connections
                .iter()
                .filter(|connection| !is_closed_by_client(connection))
                .flat_map(|connection| &connection.contact.activity.produced);
            let awaited = client
                .open_connections()
                .flat_map(|connection| &connection.contact.activity.leaderless_topics);
            let awaited = awaited.filter(|_| {
                !client.all_connections().all(is_admin_client)
                    && !client.all_connections().any(is_consumer)
            });
            let names = lost
                .map(|written| &*written.topic)
                .chain(awaited.map(String::as_str));
            for topic in names.filter(|topic| self.offline_partitions(topic) > 0) {
                let application = client.open_connections().find_map(|connection| {
                    graph.application_of_connection(connection.broker, connection.id)
                });
                if let Some(application) = application {
                    topics.entry((application, topic)).or_default();
                }
            }
        }
        topics
    }

    /// Whether the application has done something that only producers do. Consumers request metadata too.
    fn is_producer(&self, index: usize) -> bool {
        let access = &self.access.applications[index];
        let is_producer_api = |api: &str| matches!(api, "Produce" | "InitProducerId");
        let produces = access.connections.iter().any(|connection| {
            let history = &connection.contact;
            !history.activity.produced.is_empty()
                || history
                    .asked
                    .iter()
                    .any(|usage| is_producer_api(&usage.api))
                || history
                    .activity
                    .refusals
                    .iter()
                    .any(|refusal| is_producer_api(&refusal.api))
        });

        produces
            || self.graph.applications[index].is_own
            || access
                .refusals
                .iter()
                .any(|refusal| refusal.series.api == "registry" && refusal.series.topic.is_some())
    }

    fn offline_partitions(&self, topic: &str) -> u64 {
        let partitions = self
            .search
            .snapshot
            .topic(topic)
            .into_iter()
            .flat_map(|topic| &topic.partitions);
        partitions
            .filter(|partition| self.availability.is_offline(partition))
            .count() as u64
    }

    fn progress(&self, index: usize, topic: &str, edge: Option<&FlowEdge>) -> TopicProgress {
        let application = &self.graph.applications[index];
        let refused = |step| self.access.refused_step(index, step, None, Some(topic));
        let mut steps = Vec::from_iter(self.access.reach_step(index, None));
        steps.push(refused(ReachLeader).unwrap_or_else(|| self.leader_step(index, topic)));
        steps.push(
            refused(GetAcknowledged)
                .or_else(|| self.isolated_leader_step(index, topic))
                .unwrap_or_else(|| self.acknowledgement_step(index, topic, edge)),
        );

        let first = |outcome| steps.iter().position(|(step, _)| step.outcome == outcome);
        let last_record = edge.and_then(|edge| edge.last_active);
        let (state, label) = match (first(Blocked).or(first(Slow)), first(Pending), last_record) {
            (Some(held), ..) => {
                steps.truncate(held + 1);
                (held_state(&steps[held].0), &*steps[held].1)
            }
            _ if application.is_stopped => (HealthState::Idle, application.stopped_label()),
            (_, Some(pending), _) => (HealthState::Unknown, &*steps[pending].1),
            (.., None) => (HealthState::Unknown, "has written"),
            (.., Some(last)) if self.search.has_reached(last.plus_ms(RECENT_MS)) => {
                (HealthState::Idle, "idle")
            }
            _ => (HealthState::Working, HealthState::Working.name()),
        };

        TopicProgress {
            application: application.id.clone(),
            topic: Some(topic.to_owned()),
            direction: FlowDirection::Write,
            known_direction: self.is_producer(index).then_some(FlowDirection::Write),
            group: None,
            state,
            label: label.to_owned(),
            says_blocked: false,
            steps: steps.into_iter().map(|(step, _)| step).collect(),
            partitions: Vec::new(),
        }
    }

    /// It is pending until the detector of the cause has waited long enough.
    fn leader_step(&self, index: usize, topic: &str) -> (StepReport, String) {
        let application = &self.graph.applications[index];
        let offline = self.offline_partitions(topic);
        if offline > 0
            && self
                .access
                .uses_stale_leaders(self.search, index, topic, FlowDirection::Write)
        {
            let detail = format!("{} offline", pluralize(offline, "partition"));
            let report = StepReport::new(ReachLeader, Pending, "Still writes", detail);
            return (report, "partitions offline".to_owned());
        }

        // An application whose only broker went down looks stopped.
        let was_cut_off = || {
            self.search.snapshot.lost_connections.iter().any(|lost| {
                !is_closed_by_client(lost)
                    && application.connections.contains(&(lost.broker, lost.id))
            })
        };

        let (kind, label, detail) = if self.search.snapshot.topic(topic).is_none() {
            (
                MISSING_TOPIC,
                "topic missing",
                "the topic does not exist".to_owned(),
            )
        } else if offline > 0 && (!application.is_stopped || was_cut_off()) {
            (
                OFFLINE_PARTITIONS,
                "partitions offline",
                format!("{} offline", pluralize(offline, "partition")),
            )
        } else {
            return (
                StepReport::new(ReachLeader, Passed, "Its partitions have leaders", ""),
                String::new(),
            );
        };

        let problem = self.problems.iter().find(|problem| {
            let connections = &problem.subject.connections;
            problem.kind == kind
                && problem.subject.topics().any(|name| name == topic)
                && (connections.is_empty()
                    || connections
                        .iter()
                        .any(|key| application.connections.contains(key)))
        });
        let report = match problem {
            Some(problem) => blocked_by(
                self.search,
                problem,
                ReachLeader,
                "Does not reach a leader",
                &detail,
            ),
            None => StepReport::new(ReachLeader, Pending, "Waits for a leader", detail),
        };
        (report, label.to_owned())
    }

    /// The step and its label, if the application's writes stay on an isolated leader.
    fn isolated_leader_step(&self, index: usize, topic: &str) -> Option<(StepReport, String)> {
        let connections = &self.access.applications[index].connections;
        let problem = self.problems.iter().find(|problem| {
            problem.kind == ISOLATED_LEADER
                && problem.subject.topic.as_deref() == Some(topic)
                && connections
                    .iter()
                    .any(|connection| is_about(problem, connection))
        })?;

        let title = "Its writes are not acknowledged";
        let report = blocked_by(self.search, problem, GetAcknowledged, title, "");
        Some((report, problem.label.clone()))
    }

    fn acknowledgement_step(
        &self,
        index: usize,
        topic: &str,
        edge: Option<&FlowEdge>,
    ) -> (StepReport, String) {
        let pending = |title, label: &str| {
            (
                StepReport::new(GetAcknowledged, Pending, title, ""),
                label.to_owned(),
            )
        };
        let connections = &self.graph.applications[index].connections;
        let waits = self.search.snapshot.in_flight.iter().any(|request| {
            request.waits_for == WaitReason::Replicas
                && request.partitions.iter().any(|(name, _)| name == topic)
                && matches!(request.from, Requester::Client(id) if connections.contains(&(request.to, id)))
                && self.search.has_lasted(request.since, SETTLING_MS)
        });
        if waits {
            // A write that was appended just before the ISR shrank gets no error until it times out.
            let (title, label) = ("Waits for the replicas", "waits for replicas");
            let cause = self.problems.iter().find(|problem| {
                [UNDER_MIN_ISR, UNWRITABLE_DISK].contains(&&*problem.kind)
                    && problem.subject.topics().any(|name| name == topic)
            });
            return match cause {
                Some(cause) => (
                    blocked_by(self.search, cause, GetAcknowledged, title, ""),
                    label.to_owned(),
                ),
                None => pending(title, label),
            };
        }

        let Some((edge, records @ 1..)) = edge.and_then(|edge| Some((edge, edge.records?))) else {
            return if self.is_producer(index) {
                pending("No record acknowledged yet", "nothing written yet")
            } else {
                pending("No records yet", "no records yet")
            };
        };
        let connections = self.access.applications[index].connections.iter();
        let mut refusals = connections.flat_map(|connection| &connection.contact.activity.refusals);
        if refusals.any(|refusal| {
            refusal.is_write()
                && refusal.topic.as_deref() == Some(topic)
                && Some(refusal.last) > edge.last_active
                && !self.search.has_reached(refusal.last.plus_ms(RECENT_MS))
        }) {
            return pending("Its last write was refused", "last write refused");
        }

        let title = format!("{} acknowledged", pluralize(records, "record"));
        (
            StepReport::new(GetAcknowledged, Passed, &title, ""),
            String::new(),
        )
    }

    fn blocked_without_topic(
        &self,
        index: usize,
        progress: &[TopicProgress],
    ) -> Option<TopicProgress> {
        let (application, access) = (
            &self.graph.applications[index],
            &self.access.applications[index],
        );
        let has_entry = |state| {
            progress
                .iter()
                .any(|entry| entry.application == application.id && entry.state == state)
        };

        let (reach, mut label) = self.access.reach_step(index, None)?;
        let mut reads = access
            .connections
            .iter()
            .any(|connection| is_consumer(connection));
        let mut steps = vec![reach];
        if !matches!(steps[0].outcome, Blocked | Slow) {
            // Refused administration does not block an application that moves records.
            let refusal = access
                .refusals
                .iter()
                .find(|refusal| refusal.step().is_some() || !has_entry(HealthState::Working))?;
            let (report, refused) = refusal.report(refusal.step().unwrap_or(ReachLeader));
            (reads, label) = (report.step < ReachLeader, refused);
            steps.push(report);
        }

        let state = held_state(steps.last()?);
        (!has_entry(HealthState::Blocked) && !has_entry(state)).then(|| TopicProgress {
            application: application.id.clone(),
            topic: None,
            direction: if reads {
                FlowDirection::Read
            } else {
                FlowDirection::Write
            },
            known_direction: if reads {
                Some(FlowDirection::Read)
            } else {
                self.is_producer(index).then_some(FlowDirection::Write)
            },
            group: application.groups.first().filter(|_| reads).cloned(),
            state,
            label,
            says_blocked: false,
            steps,
            partitions: Vec::new(),
        })
    }
}
