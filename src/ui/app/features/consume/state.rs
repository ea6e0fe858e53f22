//! The state of the consume panel, and the ways to open it.

use std::collections::{BTreeMap, BTreeSet};

use klar_model::ClusterSnapshot;
use klar_model::ShareBehaviour;
use klar_query::any_group::AnyGroup;

use super::form::ConsumeForm;
use crate::context::sent_command::SentCommand;
use crate::context::state::{FormPanel, UiState, ViewKey};

#[derive(Debug, Clone, Default)]
pub struct ConsumePanelState {
    /// What is typed in the consume panel; kept while it is closed.
    pub form: ConsumeForm,
    /// The newest command sent from the consume panel, whose outcome it shows.
    pub sent: Option<SentCommand>,
    /// What klar's own consumers did before they were made to hang, by their id.
    pub behaviour_before_hang: BTreeMap<u64, ShareBehaviour>,
    /// The fields that show while their fold is closed. They stay when typing passes through their default.
    pub unfolded_fields: BTreeSet<&'static str>,
}

impl UiState {
    /// Opens the consume panel, prefilled with the open or selected group or topic if there is one.
    pub fn open_consume_panel(&mut self, snapshot: &ClusterSnapshot) {
        let group = self
            .location
            .open_group
            .as_deref()
            .or(self.location.selection.group());
        let group = group.filter(|_| self.location.view == ViewKey::Groups);
        let topic = self
            .location
            .open_topic
            .as_deref()
            .or(self.location.selection.topic());
        if let Some(group) = group.and_then(|group| AnyGroup::find(snapshot, group)) {
            self.features
                .get_mut::<ConsumePanelState>()
                .form
                .prefill_for_group(group);
        } else if let Some(topic) = topic.map(str::to_owned) {
            self.features
                .get_mut::<ConsumePanelState>()
                .form
                .prefill_for_topic(&topic);
        }
        self.show_consume_panel();
    }

    /// Opens the consume panel on this topic.
    pub fn consume_from(&mut self, topic: &str) {
        self.features
            .get_mut::<ConsumePanelState>()
            .form
            .prefill_for_topic(topic);
        self.show_consume_panel();
    }

    /// Opens the consume panel for one more member of this group.
    pub fn add_member(&mut self, snapshot: &ClusterSnapshot, group: &str) {
        if let Some(group) = AnyGroup::find(snapshot, group) {
            self.features
                .get_mut::<ConsumePanelState>()
                .form
                .prefill_for_group(group);
        }
        self.show_consume_panel();
    }

    fn show_consume_panel(&mut self) {
        self.show_form(FormPanel::Consume);
        let panel = self.features.get_mut::<ConsumePanelState>();
        panel.sent = None;
        panel.unfolded_fields.clear();
    }
}

/// Picks up the outcome of the panel's command.
pub fn observe(state: &mut UiState, snapshot: &ClusterSnapshot) {
    if let Some(sent) = &mut state.features.get_mut::<ConsumePanelState>().sent {
        sent.observe(snapshot);
    }
}
