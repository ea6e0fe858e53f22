//! Identifies an application or a topic in the graph of both.

use klar_diagnosis::flow::{FlowDirection, FlowEdge, FlowGraph};
use klar_diagnosis::problems::DiagnosedProblem;
use klar_model::ClusterSnapshot;
use serde::{Deserialize, Serialize};

/// Identifies a node across snapshots: an application by its id, a topic by its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FlowNodeId {
    Application(String),
    Topic(String),
}

/// A node by its index in one [`FlowGraph`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GraphIndex {
    Application(usize),
    Topic(usize),
}

impl GraphIndex {
    pub fn find(graph: &FlowGraph, id: &FlowNodeId) -> Option<GraphIndex> {
        match id {
            FlowNodeId::Application(id) => graph.application_index(id).map(GraphIndex::Application),
            FlowNodeId::Topic(name) => graph.topic_index(name).map(GraphIndex::Topic),
        }
    }

    /// The nodes on which a problem is shown: its applications, or else its topics.
    pub fn of_problem(graph: &FlowGraph, problem: &DiagnosedProblem) -> Vec<GraphIndex> {
        let subject = &problem.subject;
        let applications = graph.applications_of_problem(subject);
        if applications.is_empty() {
            let topics = subject.topics().filter_map(|name| graph.topic_index(name));
            return topics.map(GraphIndex::Topic).collect();
        }
        applications
            .into_iter()
            .map(GraphIndex::Application)
            .collect()
    }

    /// The source and the target of an edge.
    pub fn ends(edge: &FlowEdge) -> (GraphIndex, GraphIndex) {
        let application = GraphIndex::Application(edge.application);
        match edge.direction {
            FlowDirection::Read => (GraphIndex::Topic(edge.topic), application),
            FlowDirection::Write => (application, GraphIndex::Topic(edge.topic)),
        }
    }

    pub fn id(self, graph: &FlowGraph) -> FlowNodeId {
        match self {
            GraphIndex::Application(at) => {
                FlowNodeId::Application(graph.applications[at].id.clone())
            }
            GraphIndex::Topic(at) => FlowNodeId::Topic(graph.topics[at].name.clone()),
        }
    }

    pub fn name(self, graph: &FlowGraph) -> &str {
        match self {
            GraphIndex::Application(at) => &graph.applications[at].name,
            GraphIndex::Topic(at) => &graph.topics[at].name,
        }
    }
}

/// The library of the connections that carry the edge's records, because a process may use several. It is empty unless
/// they agree.
pub fn software_of_edge<'a>(
    snapshot: &'a ClusterSnapshot,
    graph: &FlowGraph,
    edge: &FlowEdge,
    direction: FlowDirection,
) -> &'a str {
    let application = &graph.applications[edge.application];
    let topic = &graph.topics[edge.topic].name;
    let carriers = snapshot.connections.iter().filter(|connection| {
        let activity = &connection.contact.activity;
        let used = match direction {
            FlowDirection::Write => &activity.produced,
            FlowDirection::Read => &activity.fetched,
        };
        used.iter().any(|used| *used.topic == **topic)
            && application
                .connections
                .contains(&(connection.broker, connection.id))
    });

    let mut names = carriers.map(|connection| connection.software.as_str());
    let first = names.next().unwrap_or_default();
    if names.all(|name| name == first) {
        first
    } else {
        ""
    }
}
