//! The connection doctor's verdicts. Its own diagnosis says only whether a client got in; the health model says whether it
//! works.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_model::{ClientDiagnosis, ClientFinding, ClusterSnapshot, ConnectionSnapshot};
use serde::Serialize;

use super::access::{
    MAYBE_UNREACHABLE, OR_IDLE_PRODUCER, has_only_connected, is_about, may_be_idle_producer,
};
use super::producers::RECENT_RECORD_MS;
use super::refusals::REFUSED_REQUEST;
use super::{HealthReport, HealthState, TopicProgress, worst};
use crate::flow::FlowDirection;
use crate::problems::DiagnosedProblem;

const IDLE_OR_UNREACHABLE: &str = "It was given the address at which it arrived, so it may just have nothing to send. If it runs in a container or behind port forwarding, it may be unable to reach that address.";

#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ClientVerdict {
    #[serde(flatten)]
    pub diagnosis: ClientDiagnosis,
    pub state: HealthState,
    /// Two or three words, such as `works`.
    pub label: String,
}

impl HealthReport {
    /// Every client that is connected or was recently, the worst first.
    pub fn client_verdicts(&self, snapshot: &ClusterSnapshot, now: Time) -> Vec<ClientVerdict> {
        let mut clients: BTreeMap<_, Vec<&ConnectionSnapshot>> = BTreeMap::new();
        let lost = snapshot.lost_connections.iter().map(|lost| &**lost);
        for connection in snapshot
            .connections
            .iter()
            .chain(&snapshot.gone)
            .chain(lost)
        {
            clients
                .entry((&*connection.client_id, connection.host()))
                .or_default()
                .push(connection);
        }

        let mut verdicts = Vec::new();
        for mut diagnosis in snapshot.client_diagnoses(now) {
            let connections = clients
                .get(&(&*diagnosis.client_id, &*diagnosis.host))
                .cloned()
                .unwrap_or_default();
            let (state, label) = self.judge(now, &mut diagnosis, &connections);
            verdicts.push(ClientVerdict {
                diagnosis,
                state,
                label: label.to_owned(),
            });
        }

        // Cards must not change places whenever a client pauses.
        verdicts.sort_by_key(|verdict| {
            (
                verdict.state.min(HealthState::Unknown),
                verdict.diagnosis.finding,
            )
        });
        verdicts
    }

    fn judge(
        &self,
        now: Time,
        diagnosis: &mut ClientDiagnosis,
        connections: &[&ConnectionSnapshot],
    ) -> (HealthState, &str) {
        let finding = diagnosis.finding;
        let refusal = self.problems.iter().find(|problem| {
            problem.kind == REFUSED_REQUEST
                && connections
                    .iter()
                    .any(|connection| is_about(problem, connection))
        });
        if let Some(problem) = refusal {
            overrule(diagnosis, HealthState::Blocked, Some(problem));
            return (HealthState::Blocked, &problem.label);
        } else if finding == ClientFinding::NeverArrived && may_be_idle_producer(connections) {
            diagnosis.finding = ClientFinding::Looking;
            diagnosis.means = IDLE_OR_UNREACHABLE.to_owned();
            return (HealthState::Unknown, "may be idle");
        } else if finding == ClientFinding::NeverArrived && has_only_connected(connections) {
            diagnosis.means += OR_IDLE_PRODUCER;
            return (HealthState::Blocked, MAYBE_UNREACHABLE);
        } else if finding.is_trouble() {
            return (HealthState::Blocked, finding.label());
        }

        let entries = self.progress.iter();
        let entry = worst(entries.filter(|entry| self.is_entry_of_client(entry, connections)));
        let activities = connections
            .iter()
            .map(|connection| &connection.contact.activity);
        let topics =
            activities.flat_map(|activity| activity.produced.iter().chain(&activity.fetched));
        let last_record = topics.filter_map(|topic| topic.last_record).max();

        match (entry.filter(|_| diagnosis.open > 0), last_record) {
            (Some(entry), _) if entry.state.needs_attention() => {
                overrule(diagnosis, entry.state, self.problem_of(entry));
                (entry.state, &entry.label)
            }
            _ if !matches!(finding, ClientFinding::Fine | ClientFinding::Errors) => {
                (HealthState::Unknown, finding.label())
            }
            (_, None) => (HealthState::Idle, "no records yet"),
            (Some(entry), _) if entry.state == HealthState::Unknown => (entry.state, &entry.label),
            (_, Some(last)) if now < last.plus_ms(RECENT_RECORD_MS) => {
                (HealthState::Working, finding.label())
            }
            _ => (HealthState::Idle, "idle"),
        }
    }

    /// An entry belongs to a client through its group, or else through its problem.
    fn is_entry_of_client(
        &self,
        entry: &TopicProgress,
        connections: &[&ConnectionSnapshot],
    ) -> bool {
        let mut activities = connections
            .iter()
            .map(|connection| &connection.contact.activity);
        if let Some(group) = &entry.group {
            return activities.any(|activity| activity.groups.contains(group));
        }
        let Some(problem) = self.problem_of(entry) else {
            return false;
        };

        // A problem of the cluster names no connection, and affects every producer of the topic.
        if problem.subject.connections.is_empty() {
            let mut produced = activities.flat_map(|activity| &activity.produced);
            return entry.direction == FlowDirection::Write
                && produced.any(|written| Some(&*written.topic) == entry.topic.as_deref());
        }
        connections
            .iter()
            .any(|connection| is_about(problem, connection))
    }

    fn problem_of(&self, entry: &TopicProgress) -> Option<&DiagnosedProblem> {
        entry
            .steps
            .iter()
            .rev()
            .find_map(|step| self.problem(step.problem.as_ref()?))
    }
}

/// Corrects the diagnosis of a client that got in, but is blocked or falls behind.
fn overrule(
    diagnosis: &mut ClientDiagnosis,
    state: HealthState,
    problem: Option<&DiagnosedProblem>,
) {
    // Scripts read the finding, and a growing lag is no error.
    if state == HealthState::Blocked {
        diagnosis.finding = diagnosis.finding.min(ClientFinding::Errors);
    }
    if let Some(problem) = problem {
        (diagnosis.means, diagnosis.remedy) = (problem.text.clone(), problem.fix.clone());
    }
}
