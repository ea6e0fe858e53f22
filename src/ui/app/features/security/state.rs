//! What is open and selected in the Security view.

use klar_model::{AclBinding, ClusterEvent, ClusterSnapshot, EventKind, QuotaEntity};

use crate::context::state::{SelectedItem, UiState, ViewKey};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecurityTab {
    Denials,
    Acls,
    Users,
    Quotas,
    Listeners,
}

/// A row of the ACLs, users or quotas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecurityItem {
    Acl(AclBinding),
    User(String),
    /// The entity and the quota's key.
    Quota(QuotaEntity, String),
}

#[derive(Debug, Clone, Default)]
pub struct SecurityViewState {
    /// `None` until the view is first shown: it opens on the denials if there are any.
    pub tab: Option<SecurityTab>,
    /// A row of the open tab.
    pub selected: Option<SecurityItem>,
}

impl UiState {
    pub fn open_security(&mut self, tab: SecurityTab) {
        self.go_to(ViewKey::Security);
        if self.security.tab.replace(tab) != Some(tab) {
            self.security.selected = None;
        }
    }

    /// Selects what an event is about. A denial is shown in the Security view, where it can be allowed.
    pub fn follow_event(&mut self, snapshot: &ClusterSnapshot, event: &ClusterEvent) {
        self.select(SelectedItem::for_event(snapshot, event));
        if matches!(event.kind, EventKind::AccessDenied { .. }) {
            self.open_security(SecurityTab::Denials);
        }
    }
}
