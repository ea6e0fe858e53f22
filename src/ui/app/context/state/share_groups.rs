//! What the user has chosen on the page of a share group.

use std::collections::BTreeMap;

use klar_model::{NamedPartition, ShareBehaviour};

use super::ShareGroupTab;

#[derive(Debug, Clone, Default)]
pub struct ShareGroupViewState {
    pub tab: ShareGroupTab,
    /// A group, and the partition that its diagram shows.
    pub partition: Option<(String, NamedPartition)>,
    /// What klar's own consumers did before they were made to hang, by their id.
    pub behaviour_before_hang: BTreeMap<u64, ShareBehaviour>,
}
