//! The state of the Flow view: its scale, and what it has found of the followed key.

use super::path::KeyPath;

#[derive(Debug, Clone, Default)]
pub struct FlowViewState {
    /// Whether a diagram that is larger than the view is shrunk to fit.
    pub fits_window: bool,
    pub shows_retry_topics: bool,
    pub shows_stopped_clients: bool,
    /// What the view has found of the followed key, for the inspector.
    pub report: PathReport,
    /// Set to make the view select the next node with a problem.
    pub selects_next_problem: bool,
    /// Set to make the view repeat its search.
    pub searches_again: bool,
    /// Set by the arrow keys: the selection moves sideways in this frame.
    pub column_step: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PathReport {
    pub path: KeyPath,
    /// The search's progress, or why it has none.
    pub status: String,
    /// Whether every record has been searched.
    pub is_complete: bool,
}
