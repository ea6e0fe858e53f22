//! What is open and selected in the Security view.

use klar_model::{AclBinding, ClusterEvent, ClusterSnapshot, EventKind, QuotaEntity};

use crate::context::state::selection::SecurityItem;
use crate::context::state::tabs::SecurityTab;
use crate::context::state::{SelectedItem, UiState, ViewKey};

#[derive(Debug, Clone, Default)]
pub struct SecurityViewState {
    /// `None` until the view is first shown: it opens on the denials if there are any.
    pub tab: Option<SecurityTab>,
    /// A row of the open tab.
    pub selected: Option<SecurityItem>,
}
