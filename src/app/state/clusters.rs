//! The clusters that are open in this window, as each of them sees the list.

use klar_access::Access;

/// A cluster that is open in this window.
#[derive(Debug, Clone)]
pub struct OpenCluster {
    /// Unique in the window.
    pub name: String,
    pub access: Access,
    /// Marked as production.
    pub marked: bool,
    /// klar may only read it.
    pub locked: bool,
    /// klar runs its brokers.
    pub own: bool,
    /// The views show this one.
    pub shown: bool,
}

/// What the user asks of the list of clusters. The window carries it out after the frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterWish {
    /// Shows the list, or the empty form if klar's own cluster is the only one.
    List,
    /// Shows an empty *Open a cluster* dialog.
    New,
    /// Switches to this cluster, opening it if necessary.
    Show(String),
    /// Switches to the next open cluster.
    Next,
    /// Shows this cluster's connection settings.
    Edit(String),
    /// Reads the shown cluster's settings again and connects afresh.
    Reconnect,
    /// Disconnects from this cluster.
    Close(String),
}
