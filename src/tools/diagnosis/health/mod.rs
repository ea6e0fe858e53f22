//! The health model: how far each application has got with each topic, and then why it gets no further.
//!
//! Views and `klar ctl` only render a [`HealthReport`]; none of them has a threshold of its own.

mod progress;

use klar_base::ids::{PartitionIndex, Time};
use klar_model::ClusterSnapshot;

use crate::flow::FlowDirection;
use crate::problems::{DiagnosedProblem, DiagnosisScope, ProblemReport};
pub use progress::*;

#[derive(Debug, Clone, Default)]
pub struct HealthReport {
    /// By application, direction, topic and group. It covers klar's own clients too, whatever the scope.
    pub progress: Vec<TopicProgress>,
    /// The most severe first, and otherwise by id, so that they keep their places.
    pub problems: Vec<DiagnosedProblem>,
    /// The problems that have ended, the latest first.
    pub ended: Vec<DiagnosedProblem>,
    /// When the report may change although the snapshot does not, in cluster time.
    pub next_check: Option<Time>,
}

impl HealthReport {
    pub fn of(snapshot: &ClusterSnapshot, now: Time, scope: DiagnosisScope) -> HealthReport {
        let report = ProblemReport::of(snapshot, now, scope);
        HealthReport {
            problems: report.problems,
            next_check: report.next_check,
            ..HealthReport::default()
        }
    }

    pub fn of_application(&self, id: &str) -> impl Iterator<Item = &TopicProgress> {
        let all = self.progress.iter();
        all.filter(move |progress| progress.application == id)
    }

    pub fn of_group(&self, group: &str) -> impl Iterator<Item = &TopicProgress> {
        let all = self.progress.iter();
        all.filter(move |progress| progress.group.as_deref() == Some(group))
    }

    pub fn of_topic(&self, topic: &str) -> impl Iterator<Item = &TopicProgress> {
        let all = self.progress.iter();
        all.filter(move |progress| progress.topic.as_deref() == Some(topic))
    }

    pub fn of_edge(
        &self,
        application: &str,
        direction: FlowDirection,
        topic: &str,
    ) -> Option<&TopicProgress> {
        worst(self.of_application(application).filter(|progress| {
            progress.direction == direction && progress.topic.as_deref() == Some(topic)
        }))
    }

    pub fn of_partition(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<&PartitionProgress> {
        self.of_group(group)
            .filter(|progress| progress.topic.as_deref() == Some(topic))
            .flat_map(|progress| &progress.partitions)
            .find(|progress| progress.partition == partition)
    }

    pub fn problem(&self, id: &str) -> Option<&DiagnosedProblem> {
        self.problems.iter().find(|problem| problem.id == id)
    }
}

/// The entry that decides the state of an application, a group or a topic.
pub fn worst<'a>(progress: impl Iterator<Item = &'a TopicProgress>) -> Option<&'a TopicProgress> {
    progress.min_by_key(|progress| progress.state)
}
