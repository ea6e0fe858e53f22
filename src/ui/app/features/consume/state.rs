//! The state of the consume panel, and the ways to open it.

use klar_model::ClusterSnapshot;
use klar_query::any_group::AnyGroup;

use crate::context::state::{FormPanel, UiState};

impl UiState {
    /// Opens the consume panel, prefilled with the open or selected group or topic if there is one.
    pub fn open_consume_panel(&mut self, snapshot: &ClusterSnapshot) {
        let group = self.open_group.as_deref().or(self.selection.group());
        let group = group.filter(|_| self.view == ViewKey::Groups);
        let topic = self.open_topic.as_deref().or(self.selection.topic());
        if let Some(group) = group.and_then(|group| AnyGroup::find(snapshot, group)) {
            self.consume.prefill_for_group(group);
        } else if let Some(topic) = topic.map(str::to_owned) {
            self.consume.prefill_for_topic(&topic);
        }
        self.show_consume_panel();
    }

    /// Opens the consume panel on this topic.
    pub fn consume_from(&mut self, topic: &str) {
        self.consume.prefill_for_topic(topic);
        self.show_consume_panel();
    }

    /// Opens the consume panel for one more member of this group.
    pub fn add_member(&mut self, snapshot: &ClusterSnapshot, group: &str) {
        if let Some(group) = AnyGroup::find(snapshot, group) {
            self.consume.prefill_for_group(group);
        }
        self.show_consume_panel();
    }

    fn show_consume_panel(&mut self) {
        self.show_form(FormPanel::Consume);
        self.consume_sent = None;
    }
}
