//! What producers and consumers have in common: whether they reach the brokers, and which of their requests are refused.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_libraries::AdvisedClient;
use klar_model::{ConnectionSnapshot, RefusalKind, RequestRefusal};

use super::partitions::RECENT_MS;
use super::refusals::{LastingRefusal, is_consumer};
use super::{ProgressStep, StepOutcome, StepReport};
use crate::AvailabilityCheck;
use crate::flow::{ClientPlace, FlowDirection, FlowGraph, chosen_name, place_of};
use crate::problems::search::{ProblemSearch, client_name};
use crate::problems::{
    DAMAGED_LOG, DENIED, DiagnosedProblem, ISOLATED_LEADER, OFFLINE_PARTITIONS, ProblemSeverity,
    REJECTED, UNDER_MIN_ISR, UNREACHABLE_BROKERS, UNUSABLE_LOG, UNWRITABLE_DISK,
};
use crate::stranded::serving_stale_leader;

pub(crate) const OR_METADATA_ONLY: &str =
    " It may also be a tool that only needs metadata, or a producer that has nothing to send yet.";
pub(super) const MAYBE_UNREACHABLE: &str = "may be cut off";

pub(super) struct ClientAccess<'a> {
    /// In the graph's order, followed by the refused clients that the graph does not show.
    pub applications: Vec<ApplicationAccess<'a>>,
}

#[derive(Default)]
pub(super) struct ApplicationAccess<'a> {
    id: String,
    name: String,
    pub connections: Vec<&'a ConnectionSnapshot>,
    pub refusals: Vec<LastingRefusal<'a>>,
    /// The first step and its label, if a problem holds it up.
    blocked_reach_step: Option<(StepReport, String)>,
    /// All its open connections are those of a rejected client, such as one whose heartbeats work but whose fetches are too old.
    is_rejected_at_work: bool,
}

impl<'a> ClientAccess<'a> {
    /// `problems` has those of the detectors, and gets one for each lasting refusal that none of them explains.
    pub fn find(
        search: &ProblemSearch<'a>,
        graph: &FlowGraph,
        problems: &mut Vec<DiagnosedProblem>,
    ) -> ClientAccess<'a> {
        let mut access = ClientAccess::of_connections(search, graph);
        for application in &mut access.applications {
            application.blocked_reach_step = application.find_blocked_reach_step(search, problems);
            application.is_rejected_at_work = problems.iter().any(|problem| {
                let mut open = application
                    .connections
                    .iter()
                    .filter(|connection| connection.contact.ended.is_none());
                problem.kind == REJECTED && open.all(|connection| is_about(problem, connection))
            });
            application.refusals = LastingRefusal::by_brokers(search, &application.connections);
        }
        access.add_registry_refusals(search);

        let applications = access.applications.iter_mut();
        let added: Vec<_> = applications
            .flat_map(|application| application.explain_refusals(search, problems))
            .collect();
        problems.extend(added);
        access
    }

    fn of_connections(search: &ProblemSearch<'a>, graph: &FlowGraph) -> ClientAccess<'a> {
        let snapshot = search.snapshot;
        let lost = snapshot.lost_connections.iter().map(|lost| &**lost);
        let all = lost.chain(&snapshot.gone).chain(&snapshot.connections);
        let mut unclaimed: BTreeMap<_, _> = all
            .map(|connection| ((connection.broker, connection.id), connection))
            .collect();
        let applications = graph
            .applications
            .iter()
            .map(|application| ApplicationAccess {
                id: application.id.clone(),
                name: application.name.clone(),
                connections: application
                    .connections
                    .iter()
                    .filter_map(|key| {
                        let activity = &unclaimed.get(key)?.contact.activity;
                        let is_of_other = activity.groups.last().is_some_and(|group| {
                            !activity.refusals.is_empty()
                                && application.groups.is_empty()
                                && graph.application_of_group(group).is_some()
                        });
                        (!is_of_other).then(|| unclaimed.remove(key))?
                    })
                    .collect(),
                ..ApplicationAccess::default()
            });
        let mut access = ClientAccess {
            applications: applications.collect(),
        };

        unclaimed.retain(|_, connection| {
            !connection.own && !connection.contact.activity.refusals.is_empty()
        });
        for connection in unclaimed.into_values() {
            // A group whose only join was refused does not exist, so the graph may not know its connection.
            if let Some(group) = connection.contact.activity.groups.last() {
                let index = graph
                    .application_of_group(group)
                    .unwrap_or_else(|| access.index_of("group", group));
                access.applications[index].connections.push(connection);
                continue;
            }

            let index = match (
                chosen_name(&connection.client_id),
                &connection.contact.process,
            ) {
                (Some(name), _) => access.index_of("client", name),
                (None, Some(process)) => access.index_of("program", &process.program),
                (None, None) => access.index_of("unnamed", client_name(&connection.client_id)),
            };
            access.applications[index].connections.push(connection);
        }
        access
    }

    /// Whether an application still writes or reads all offline partitions of a topic, at leaders that were fenced.
    pub fn uses_stale_leaders(
        &self,
        search: &ProblemSearch<'_>,
        index: usize,
        topic: &str,
        direction: FlowDirection,
    ) -> bool {
        let is_recent = |last: Time| !search.has_reached(last.plus_ms(RECENT_MS));
        let uses = |broker| {
            let connections = self.applications[index].connections.iter();
            let to_broker = connections.filter(|connection| connection.broker == broker);
            let mut counts = to_broker.flat_map(|connection| match direction {
                FlowDirection::Write => &connection.contact.activity.produced,
                FlowDirection::Read => &connection.contact.activity.fetched,
            });
            counts.any(|count| *count.topic == *topic && count.last_record.is_some_and(is_recent))
        };

        let snapshot = search.snapshot;
        let availability = AvailabilityCheck::new(snapshot);
        let partitions = snapshot
            .topic(topic)
            .into_iter()
            .flat_map(|topic| &topic.partitions);
        let mut offline = partitions.filter(|partition| availability.is_offline(partition));
        offline.all(|partition| serving_stale_leader(snapshot, partition).is_some_and(uses))
    }

    /// Finds or adds an application, with the id that the graph would give it.
    fn index_of(&mut self, prefix: &str, name: &str) -> usize {
        let id = format!("{prefix}:{name}");
        let known = self.applications.iter().position(|known| known.id == id);
        known.unwrap_or_else(|| {
            self.applications.push(ApplicationAccess {
                id,
                name: name.to_owned(),
                ..ApplicationAccess::default()
            });
            self.applications.len() - 1
        })
    }

    fn add_registry_refusals(&mut self, search: &ProblemSearch<'a>) {
        for recorded in &search.snapshot.registry_refusals {
            let is_sender = |connection: &&ConnectionSnapshot| {
                !connection.own
                    && connection.contact.process.as_deref() == recorded.process.as_ref()
                    && (recorded.process.is_some()
                        || place_of(connection) == Some(ClientPlace::Host(&recorded.host)))
            };
            let mut senders = (0..self.applications.len())
                .filter(|index| self.applications[*index].connections.iter().any(is_sender));
            let index = match (senders.next(), senders.next(), &recorded.process) {
                (Some(only), None, _) => only,
                (.., Some(process)) => self.index_of("program", &process.program),
                (.., None) => self.index_of("host", &recorded.host),
            };

            let application = &mut self.applications[index];
            application.refusals.extend(LastingRefusal::by_registry(
                search,
                recorded,
                &application.connections,
            ));
        }
    }

    /// The first step and its label; `None` if no connection is known.
    pub fn reach_step(
        &self,
        application: usize,
        group: Option<&str>,
    ) -> Option<(StepReport, String)> {
        let application = self.applications.get(application)?;
        let mut connections = application.connections.iter();
        let dialed = &application.connections.first()?.contact.dialed;
        let arrived = connections.find(|connection| {
            connection.own || connection.did_real_work() && may_serve(connection, group)
        });

        let report = |outcome, title, address: &str| {
            StepReport::new(ProgressStep::ReachBrokers, outcome, title, address)
        };
        Some(match (arrived, &application.blocked_reach_step) {
            (_, Some(blocked))
                if application.is_rejected_at_work
                    || arrived.is_none_or(|connection| connection.contact.ended.is_some()) =>
            {
                blocked.clone()
            }
            (Some(connection), _) => (
                report(
                    StepOutcome::Passed,
                    "Reached the brokers",
                    &connection.contact.dialed,
                ),
                String::new(),
            ),
            _ if application
                .connections
                .iter()
                .any(|connection| connection.is_local_program()) =>
            {
                (
                    report(StepOutcome::Passed, "Reached the brokers", dialed),
                    String::new(),
                )
            }
            _ => (
                report(
                    StepOutcome::Pending,
                    "Has reached only its bootstrap address",
                    dialed,
                ),
                "connecting".to_owned(),
            ),
        })
    }

    /// The step and its label, if a refusal blocks it.
    pub fn refused_step(
        &self,
        application: usize,
        step: ProgressStep,
        group: Option<&str>,
        topic: Option<&str>,
    ) -> Option<(StepReport, String)> {
        let mut refusals = self.applications.get(application)?.refusals.iter();
        let refusal = refusals.find(|refusal| {
            refusal.step() == Some(step)
                && refusal
                    .series
                    .topic
                    .as_deref()
                    .zip(topic)
                    .is_none_or(|(refused, topic)| refused == topic)
                && refusal
                    .connections
                    .iter()
                    .any(|connection| may_serve(connection, group))
        })?;
        Some(refusal.report(step))
    }
}

impl ApplicationAccess<'_> {
    fn find_blocked_reach_step(
        &self,
        search: &ProblemSearch<'_>,
        problems: &[DiagnosedProblem],
    ) -> Option<(StepReport, String)> {
        problems.iter().find_map(|problem| {
            let (title, label) = match &*problem.kind {
                UNREACHABLE_BROKERS if problem.severity != ProblemSeverity::Error => {
                    ("May not reach the brokers", MAYBE_UNREACHABLE)
                }
                UNREACHABLE_BROKERS => ("Does not reach the brokers", "can't reach brokers"),
                REJECTED => ("Is rejected by the brokers", "rejected"),
                _ => return None,
            };
            let connection = self
                .connections
                .iter()
                .find(|connection| is_about(problem, connection))?;
            let detail = format!("it got no further than {}", connection.contact.dialed);
            Some((
                blocked_by(search, problem, ProgressStep::ReachBrokers, title, &detail),
                label.to_owned(),
            ))
        })
    }

    /// Gives each refusal its problem, and returns the new ones.
    fn explain_refusals(
        &mut self,
        search: &ProblemSearch<'_>,
        known: &[DiagnosedProblem],
    ) -> Vec<DiagnosedProblem> {
        let mut added = BTreeMap::new();
        self.refusals.retain_mut(|refusal| {
            refusal.problem = known
                .iter()
                .find(|problem| explains(problem, refusal))
                .map(|problem| problem.id.clone());
            if refusal.problem.is_some()
                || refusal
                    .connections
                    .last()
                    .is_some_and(|connection| connection.own)
            {
                return true;
            } else if is_denial(&refusal.series) {
                // The ACLs allow it by now.
                return false;
            }

            let is_refused_program = |connection: &&ConnectionSnapshot| {
                refusal
                    .connections
                    .last()
                    .is_none_or(|refused| !refused.is_of_other_program(connection))
            };
            let client =
                AdvisedClient::of(self.connections.iter().copied().filter(is_refused_program));
            let newcomer = refused_newcomer(refusal, &self.connections);
            let name = newcomer.unwrap_or(&self.name);
            let problem = refusal.to_problem(search, (&self.id, name), client);

            // One cause, such as a fenced producer, fails requests to several APIs and brokers.
            let refused = problem.subject.clone();
            let (error, topic) = refusal.cause();
            let cause = (error.to_owned(), topic.map(str::to_owned), refusal.step());
            let DiagnosedProblem { id, subject, .. } = added.entry(cause).or_insert(problem);
            refusal.problem = Some(id.clone());
            subject.topic = subject.topic.take().or(refused.topic);
            subject
                .connections
                .retain(|key| !refused.connections.contains(key));
            subject.connections.extend(refused.connections);
            // A newcomer has its problem, but blocks no step of the others.
            newcomer.is_none()
        });
        added.into_values().collect()
    }
}

fn is_denial(series: &RequestRefusal) -> bool {
    series.injected_by.is_none() && series.error.ends_with("AUTHORIZATION_FAILED")
}

/// Whether a detector's problem is the cause of a refusal, which then needs no problem of its own.
fn explains(problem: &DiagnosedProblem, refusal: &LastingRefusal<'_>) -> bool {
    let series = &refusal.series;
    let is_of_client = || {
        let mut connections = refusal.connections.iter();
        connections.any(|connection| is_about(problem, connection))
    };
    let is_of_topic = || {
        problem.subject.topics().any(|topic| {
            Some(topic) == series.topic.as_deref()
                || topic.starts_with("__") && series.error.contains("COORDINATOR")
        })
    };
    let is_outage = series.injected_by.is_none() && series.kind >= RefusalKind::Retriable;

    match &*problem.kind {
        DENIED => is_denial(series) && is_of_client(),
        ISOLATED_LEADER => series.is_replication_timeout() && is_of_client() && is_of_topic(),
        OFFLINE_PARTITIONS | UNDER_MIN_ISR | UNUSABLE_LOG => is_outage && is_of_topic(),
        DAMAGED_LOG => series.is_storage_error() && !series.is_write() && is_of_topic(),
        // Coordinators and the controller fail too, with errors that name no existing topic.
        UNWRITABLE_DISK => is_outage && !series.is_read(),
        _ => false,
    }
}

/// The refused program, if another program of the application is connected and is not refused, as in a shared group.
fn refused_newcomer<'a>(
    refusal: &LastingRefusal<'a>,
    all: &[&ConnectionSnapshot],
) -> Option<&'a str> {
    let mut open = all
        .iter()
        .filter(|connection| connection.contact.ended.is_none());
    let has_other = open.any(|other| {
        refusal
            .connections
            .iter()
            .all(|refused| refused.is_of_other_program(other))
    });
    refusal.connections.last().filter(|_| has_other)?.program()
}

/// How certain it is that a client which got no further than Metadata is cut off; `None` if nothing suggests it.
///
/// Tools such as `kcat -L` and `klar copy` connect only for metadata, and often exit before their process is found. Only
/// a client that looked up a group has shown that it needs an advertised address.
pub(crate) fn unreachable_severity(connections: &[&ConnectionSnapshot]) -> Option<ProblemSeverity> {
    let any = |test: fn(&ConnectionSnapshot) -> bool| connections.iter().copied().any(test);
    if any(ConnectionSnapshot::is_local_program) {
        return None;
    }

    // Behind port forwarding, even the address at which it arrived may be out of its reach.
    let is_address_plausible = any(ConnectionSnapshot::was_given_dialed_address);
    let stays = any(|connection| connection.contact.ended.is_none());
    match (any(is_consumer), is_address_plausible) {
        (false, true) => None,
        (true, _) if stays || !is_address_plausible => Some(ProblemSeverity::Error),
        _ => Some(ProblemSeverity::Warning),
    }
}

/// Whether a client of an unknown process may just have nothing to send. It may also be unable to reach the brokers,
/// because behind port forwarding the dialed address is only the broker's view.
pub(super) fn may_be_idle_producer(connections: &[&ConnectionSnapshot]) -> bool {
    let mut open = connections
        .iter()
        .filter(|connection| connection.contact.ended.is_none());
    open.any(|connection| {
        connection.contact.process.is_none() && connection.was_given_dialed_address()
    }) && !connections
        .iter()
        .any(|connection| connection.did_real_work() || is_consumer(connection))
}

pub(super) fn is_about(problem: &DiagnosedProblem, connection: &ConnectionSnapshot) -> bool {
    problem
        .subject
        .connections
        .contains(&(connection.broker, connection.id))
}

/// Whether the connection is not known to belong to other groups only.
fn may_serve(connection: &ConnectionSnapshot, group: Option<&str>) -> bool {
    let groups = &connection.contact.activity.groups;
    group.is_none_or(|group| groups.is_empty() || groups.iter().any(|known| known == group))
}

/// A step that a problem holds up. Only an error blocks it; anything less is a wait.
pub(super) fn blocked_by(
    search: &ProblemSearch<'_>,
    problem: &DiagnosedProblem,
    step: ProgressStep,
    title: &str,
    detail: &str,
) -> StepReport {
    let outcome = match problem.severity {
        ProblemSeverity::Error => StepOutcome::Blocked,
        _ => StepOutcome::Slow,
    };
    StepReport {
        since: Some(search.snapshot.cluster_time_at(problem.first_seen)),
        problem: Some(problem.id.clone()),
        ..StepReport::new(step, outcome, title, detail)
    }
}
