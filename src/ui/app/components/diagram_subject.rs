//! Which topic and group the diagram of brokers and a topic's Overview show.

use crate::context::state::{SelectedItem, UiState, ViewKey};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum ClusterTopicChoice {
    /// The only topic, else that of the newest demo, else all.
    #[default]
    Automatic,
    Topic(String),
    AllTopics,
}

#[derive(Debug, Clone, Default)]
pub struct DiagramSubject {
    /// The topic that the diagram of brokers last drew; `None` if it drew several.
    pub topic: Option<String>,
    pub group: Option<String>,
}

/// The topic that the user is looking at, if that is clear.
pub fn topic_in_view(state: &UiState) -> Option<&str> {
    let shown = match state.location.view {
        ViewKey::Cluster => state.features.get::<DiagramSubject>().topic.as_deref(),
        ViewKey::Topics => state.location.open_topic.as_deref(),
        _ => None,
    };
    shown.or(state.location.selection.topic())
}

/// Makes the diagram of brokers draw this topic.
pub fn show_topic(state: &mut UiState, name: &str) {
    *state.features.get_mut() = ClusterTopicChoice::Topic(name.to_owned());
    if state
        .location
        .selection
        .topic()
        .is_some_and(|selected| selected != name)
    {
        state.location.selection = SelectedItem::Nothing;
    }
}

/// Opens the diagram of brokers on this topic.
pub fn show_brokers(state: &mut UiState, topic: &str) {
    show_topic(state, topic);
    state.go_to(ViewKey::Cluster);
    state.location.open_broker = None;

    // An open topic counts as selected, and its inspector would take the diagram's room.
    if matches!(state.location.selection, SelectedItem::Topic(_)) {
        state.location.selection = SelectedItem::Nothing;
    }
}
