//! The state of the Flow view: which part of the graph it shows, and which key or id it follows.

use klar_diagnosis::flow::FlowGraph;
use klar_query::flow_nodes::{FlowNodeId, GraphIndex};
use klar_query::followed_id::FollowedId;
use klar_query::key_colours::RecordKey;

use super::path::KeyPath;
use crate::context::state::{SelectedItem, UiState, ViewKey};

#[derive(Debug, Clone, Default)]
pub struct FlowViewState {
    /// The node whose neighbours are shown instead of the whole graph.
    pub focus: Option<FlowNodeId>,
    pub filter: String,
    /// Whether a diagram that is larger than the view is shrunk to fit.
    pub fits_window: bool,
    /// What the view has found of the followed key, for the inspector.
    pub report: PathReport,
    /// Set to make the view repeat its search.
    pub searches_again: bool,
    followed: Option<FollowedId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PathReport {
    pub path: KeyPath,
    /// The search's progress, or why it has none.
    pub status: String,
    /// Whether every record has been searched.
    pub is_complete: bool,
}
