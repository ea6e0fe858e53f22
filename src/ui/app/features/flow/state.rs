//! The state of the Flow view: which part of the graph it shows, and which key or id it follows.

use klar_diagnosis::flow::FlowGraph;
use klar_query::followed_id::FollowedId;
use klar_query::key_colours::RecordKey;

use super::diagram::{FlowNodeId, GraphIndex};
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

impl UiState {
    /// Shows the Flow view with this item selected.
    pub fn show_in_flow(&mut self, item: SelectedItem) {
        self.go_to(ViewKey::Flow);
        self.select(item);
    }

    /// What the Flow view follows: the key that is followed in every view, or else an id.
    pub fn followed_id(&self) -> Option<FollowedId> {
        let key = self.key_palette.followed();
        let own = self.flow.followed.clone();
        own.filter(|own| own.key_hash == key.map(|key| key.hash))
            .or_else(|| key.map(FollowedId::of_key))
    }

    /// Follows an id, or with `key` a key, and shows its path. An experiment keeps its view.
    pub fn follow(&mut self, id: FollowedId, key: Option<RecordKey>) {
        match key {
            Some(key) => self.key_palette.follow(key),
            None => _ = self.key_palette.unfollow(),
        }
        self.flow.followed = Some(id);
        self.flow.searches_again = true;
        if self.lessons.visible().is_none() || self.open_incident().is_some() {
            self.show_path();
        }
    }

    pub fn show_path(&mut self) {
        self.show_in_flow(SelectedItem::Nothing);
        self.preferences.inspector_open = true;
    }

    /// Returns false if nothing was followed.
    pub fn stop_following(&mut self) -> bool {
        let was_following = self.followed_id().is_some();
        self.key_palette.unfollow();
        self.flow.followed = None;
        was_following
    }

    /// Handles `Esc` in the Flow view: clears the selection, else stops following, else shows the whole graph. Returns
    /// false if it is for something else.
    pub fn go_up_in_flow(&mut self) -> bool {
        if self.view != ViewKey::Flow || self.dialog.is_some() || self.form_panel.is_some() {
            return false;
        }
        std::mem::take(&mut self.selection) != SelectedItem::Nothing
            || self.stop_following()
            || self.flow.focus.take().is_some()
    }
}

impl SelectedItem {
    pub fn of_flow_node(id: FlowNodeId) -> SelectedItem {
        match id {
            FlowNodeId::Application(id) => SelectedItem::Application(id),
            FlowNodeId::Topic(name) => SelectedItem::Topic(name),
        }
    }

    /// The node of the Flow view that this item is or belongs to.
    pub fn flow_node(&self, graph: &FlowGraph) -> Option<FlowNodeId> {
        let mut applications = graph.applications.iter();
        let application = match self {
            SelectedItem::Application(id) => graph.application_index(id),
            SelectedItem::Group(group) | SelectedItem::Member(group, _) => {
                graph.application_of_group(group)
            }
            SelectedItem::Connection(broker, id) => graph.application_of_connection(*broker, *id),
            SelectedItem::Producer(id) => {
                applications.position(|one| one.own_producers.contains(id))
            }
            SelectedItem::Consumer(id) => {
                applications.position(|one| one.own_consumers.contains(id))
            }
            _ => return Some(FlowNodeId::Topic(self.topic()?.to_owned())),
        };
        Some(GraphIndex::Application(application?).id(graph))
    }
}
