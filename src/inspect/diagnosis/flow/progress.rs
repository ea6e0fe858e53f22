//! Matches the health model's entries to the applications and edges of a graph.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::graph::FlowGraph;
use crate::health::{HealthReport, HealthState, TopicProgress, worst};

/// The worst entry of each application and edge. The report may be of an earlier snapshot than the graph.
#[derive(Debug, Clone)]
pub struct FlowProgress {
    pub health: Arc<HealthReport>,
    /// These index the report's entries.
    applications: Vec<Option<usize>>,
    edges: Vec<Option<usize>>,
}

impl FlowProgress {
    pub fn new(graph: &FlowGraph, health: Arc<HealthReport>) -> FlowProgress {
        let mut by_id: BTreeMap<&str, Vec<(HealthState, usize)>> = BTreeMap::new();
        for (index, progress) in health.progress.iter().enumerate() {
            by_id
                .entry(&progress.application)
                .or_default()
                .push((progress.state, index));
        }
        by_id
            .values_mut()
            .for_each(|entries| entries.sort_unstable());
        let worst_first = |application: usize| {
            let entries = by_id.get(graph.applications[application].id.as_str());
            entries.into_iter().flatten().map(|(_, index)| *index)
        };

        let applications = (0..graph.applications.len()).map(|index| worst_first(index).next());
        let edges = graph.edges.iter().map(|edge| {
            worst_first(edge.application).find(|index| {
                let progress = &health.progress[*index];
                progress.direction == edge.direction
                    && progress.topic.as_ref() == Some(&graph.topics[edge.topic].name)
                    && (edge.group.is_none()
                        || progress.group.is_none()
                        || progress.group == edge.group)
            })
        });
        FlowProgress {
            applications: applications.collect(),
            edges: edges.collect(),
            health,
        }
    }

    pub fn of_application(&self, application: usize) -> Option<&TopicProgress> {
        Some(&self.health.progress[self.applications[application]?])
    }

    pub fn of_edge(&self, edge: usize) -> Option<&TopicProgress> {
        Some(&self.health.progress[self.edges[edge]?])
    }

    pub fn of_edges(&self, edges: Range<usize>) -> Option<&TopicProgress> {
        worst(edges.filter_map(|edge| self.of_edge(edge)))
    }
}

/// The state of an application or an edge, which is unknown without an entry.
pub fn state_of(progress: Option<&TopicProgress>) -> HealthState {
    progress.map_or(HealthState::Unknown, |progress| progress.state)
}

/// The symptom of what is blocked or falls behind.
pub fn symptom_of(progress: Option<&TopicProgress>) -> Option<&str> {
    Some(
        &progress
            .filter(|progress| progress.state.needs_attention())?
            .label,
    )
}
