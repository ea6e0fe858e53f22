//! The connection doctor's verdicts. Its own diagnosis says only whether a client got in; the health model says whether it
//! works.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_model::{ClientDiagnosis, ClientFinding, ClusterSnapshot, ConnectionSnapshot};
use serde::Serialize;

use super::access::is_about;
use super::producers::RECENT_RECORD_MS;
use super::refusals::REFUSED_REQUEST;
use super::{HealthReport, HealthState, worst};
use crate::flow::FlowDirection;
use crate::problems::DiagnosedProblem;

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
        verdicts
            .sort_by_key(|verdict| (!verdict.state.needs_attention(), verdict.diagnosis.finding));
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
            overrule(diagnosis, Some(problem));
            return (HealthState::Blocked, &problem.label);
        } else if finding.is_trouble() {
            return (HealthState::Blocked, finding.label());
        }

        let activities = || {
            connections
                .iter()
                .map(|connection| &connection.contact.activity)
        };
        let entry =
            worst(
                self.progress
                    .iter()
                    .filter(|entry| match (&entry.group, &entry.topic) {
                        (Some(group), _) => {
                            activities().any(|activity| activity.groups.contains(group))
                        }
                        (None, topic) => self.problem_of(entry).is_some_and(|problem| {
                            let writes = || {
                                activities()
                                    .flat_map(|activity| &activity.produced)
                                    .any(|written| Some(&*written.topic) == topic.as_deref())
                            };
                            connections
                                .iter()
                                .any(|connection| is_about(problem, connection))
                                || entry.direction == FlowDirection::Write
                                    && problem.subject.connections.is_empty()
                                    && writes()
                        }),
                    }),
            );
        let topics =
            activities().flat_map(|activity| activity.produced.iter().chain(&activity.fetched));
        let last_record = topics.filter_map(|topic| topic.last_record).max();

        match (entry.filter(|_| diagnosis.open > 0), last_record) {
            (Some(entry), _) if entry.state.needs_attention() => {
                overrule(diagnosis, self.problem_of(entry));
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

    fn problem_of(&self, entry: &super::TopicProgress) -> Option<&DiagnosedProblem> {
        entry
            .steps
            .iter()
            .rev()
            .find_map(|step| self.problem(step.problem.as_ref()?))
    }
}

/// Corrects the diagnosis of a client that got in, but does not work.
fn overrule(diagnosis: &mut ClientDiagnosis, problem: Option<&DiagnosedProblem>) {
    diagnosis.finding = diagnosis.finding.min(ClientFinding::Errors);
    if let Some(problem) = problem {
        (diagnosis.means, diagnosis.remedy) = (problem.text.clone(), problem.fix.clone());
    }
}
