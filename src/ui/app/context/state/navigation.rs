//! The ways from one place in the window to another.

use klar_base::ids::BrokerId;
use klar_model::{ClusterEvent, ClusterSnapshot, EventKind};

use super::location::VersionSelection;
use super::tabs::{SecurityTab, TrafficTab};
use super::{ClientsTab, SelectedItem, TopicTab, UiState, ViewKey};

impl UiState {
    /// Shows a view.
    pub fn go_to(&mut self, view: ViewKey) {
        self.view = view;
        if view != ViewKey::Traffic && self.selected_request().is_some() {
            // Its details exist only while the traffic is watched, which makes the brokers trace at full rate.
            self.selection = SelectedItem::Nothing;
        }
        if view != ViewKey::Start {
            self.preferences.view = view;
        }
    }

    /// Selects something without leaving the view. An open form panel closes, keeping its input, so that the inspector
    /// shows the selection.
    pub fn select(&mut self, selection: SelectedItem) {
        self.selection = selection;
        self.close_panels();
    }

    /// Switches from the Start view to the Cluster view, after the user has put something into the cluster.
    pub fn leave_start(&mut self) {
        if self.view == ViewKey::Start {
            self.open_broker = None;
            self.go_to(ViewKey::Cluster);
        }
    }

    /// Opens a topic's page and selects the topic, or keeps what is selected inside it.
    pub fn open_topic(&mut self, topic: &str) {
        self.go_to(ViewKey::Topics);
        self.topic_to_open = None;
        self.record_browser.shows_all_topics = false;
        self.open_topic = Some(topic.to_owned());
        if self.selection.topic() != Some(topic) {
            self.selection = SelectedItem::Topic(topic.to_owned());
        }
    }

    /// Opens a broker's page and selects the broker.
    pub fn open_broker(&mut self, broker: BrokerId) {
        self.go_to(ViewKey::Cluster);
        self.open_broker = Some(broker);
        self.select(SelectedItem::Broker(broker));
    }

    /// Opens a group's page and selects the group, or keeps what is selected inside it.
    pub fn open_group(&mut self, group: &str) {
        self.go_to(ViewKey::Groups);
        self.open_group = Some(group.to_owned());
        if self.selection.group() != Some(group) {
            self.select(SelectedItem::Group(group.to_owned()));
        }
    }

    /// Shows the transactions of the whole cluster.
    pub fn open_transactions(&mut self) {
        self.go_to(ViewKey::Clients);
        self.clients_tab = ClientsTab::Transactions;
    }

    /// Opens a tab of a topic's page and keeps what is selected, wherever that is.
    pub fn open_tab(&mut self, topic: &str, tab: TopicTab) {
        self.go_to(ViewKey::Topics);
        let selection = self.selection.clone();
        self.open_topic(topic);
        self.selection = selection;
        let mut choices = self.topic_options(topic);
        choices.tab = tab;
        self.set_topic_options(topic, choices);
    }

    /// Goes up from a selection on a broker's page to the broker, and from there to the diagram, where it stays
    /// selected.
    fn leave_broker(&mut self, broker: BrokerId) {
        if self.selection == SelectedItem::Broker(broker) {
            self.open_broker = None
        } else {
            self.selection = SelectedItem::Broker(broker)
        }
    }

    /// Goes up from a selection on a group's page to the group, and from there to the list, where it stays selected.
    fn leave_group(&mut self, group: String) {
        let group_selection = SelectedItem::Group(group);
        if self.selection == group_selection {
            self.open_group = None
        } else {
            self.selection = group_selection
        }
    }
}

impl UiState {
    /// Shows the Flow view with this item selected.
    pub fn show_in_flow(&mut self, item: SelectedItem) {
        self.go_to(ViewKey::Flow);
        self.select(item);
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

impl UiState {
    /// Handles `Esc`: stops following a key, else closes the dialog or form panel, else ends presenter mode, else goes
    /// up one level.
    pub fn navigate_up(&mut self) {
        if self.go_up_in_flow() || self.key_palette.unfollow() {
            return;
        }
        if self.dialog.take().is_some() | self.close_panels() {
            return;
        }
        if std::mem::take(&mut self.presenter.is_on) {
            return;
        }
        if self.view == ViewKey::Schemas && self.schemas.go_up() {
            return;
        }
        if self.view == ViewKey::Topics && std::mem::take(&mut self.record_browser.shows_all_topics)
        {
            return;
        }
        if let Some(broker) = self.open_broker.filter(|_| self.view == ViewKey::Cluster) {
            self.leave_broker(broker);
            return;
        }
        if let Some(group) = self.open_group.clone()
            && self.view == ViewKey::Groups
        {
            self.leave_group(group);
            return;
        }
        if let Some(topic) = &self.open_topic
            && self.view == ViewKey::Topics
            && self.selection.is_transaction()
        {
            self.selection = SelectedItem::Topic(topic.clone());
            return;
        }
        match self.selection.parent() {
            SelectedItem::Nothing if self.open_topic.is_some() && self.view == ViewKey::Topics => {
                self.open_topic = None;
                self.selection = SelectedItem::Nothing;
            }
            above => self.selection = above,
        }
    }
}

impl UiState {
    /// Opens a topic on its Log tab, whichever tab was last used.
    pub fn open_log(&mut self, topic: &str) {
        self.open_topic(topic);
        self.preferences.topic_tab = TopicTab::Log;
    }
}

impl UiState {
    /// Opens a subject's page in the Schemas view at this version; `None` is the latest.
    pub fn open_subject(&mut self, subject: &str, version: Option<i32>) {
        self.go_to(ViewKey::Schemas);
        self.schemas.open_subject = Some(subject.to_owned());
        self.schemas.shows_editor = false;
        self.schemas.versions = VersionSelection {
            shown: version,
            compared: None,
        };
    }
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

impl UiState {
    /// Shows a tab of the Traffic view, with its filter as it is.
    pub fn open_traffic_tab(&mut self, tab: TrafficTab) {
        self.go_to(ViewKey::Traffic);
        self.traffic.tab = tab;
    }
}

impl UiState {
    pub fn open_injections(&mut self) {
        self.open_traffic_tab(TrafficTab::Injections);
    }
}
