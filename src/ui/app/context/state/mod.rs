//! The UI state shared by all views: what the user has selected, opened, typed and chosen.
//!
//! Views change it through their `ViewContext`.

mod clusters;
mod dialog_kind;
mod fault_cards;
mod following;
mod lesson_status;
pub mod location;
mod navigation;
pub mod notices;
mod playback_position;
mod preferences;
mod presenter;
mod problems;
mod record_colours;
pub mod selection;
mod share_groups;
mod subjects;
pub mod tabs;
mod traffic_filter;

use std::collections::BTreeSet;
use std::path::PathBuf;

use klar_base::ids::{BrokerId, PartitionIndex, ProducerId, Time};
use klar_diagnosis::EventFilter;
use klar_model::TopicFormats;
use klar_model::{BrowseQuery, ClusterSnapshot, Command, CommandId, ProduceOne};
use klar_query::any_group::AnyGroup;
use klar_query::key_colours::KeyPalette;
use klar_query::reassignment::{self, TrackedReassignment};
use klar_query::scenes::DemoScene;
use klar_query::undo::UndoOffer;
use klar_widgets::input::click_guard::DuplicateCommandFilter;

pub use self::clusters::{ClusterListRequest, OpenCluster};
pub use self::dialog_kind::{CopyDialogMode, DialogKind, ImageKind};
pub use self::fault_cards::FaultCards;
pub use self::playback_position::{PLAYBACK_SLOWDOWNS, PlaybackPosition};
pub use self::preferences::*;
pub use self::presenter::PresenterState;
pub use self::problems::ProblemListState;
pub use self::record_colours::RecordColoursState;
pub use self::selection::SelectedItem;
pub use self::share_groups::ShareGroupViewState;
use self::subjects::SchemasState;
pub use self::tabs::{BrokerTab, ClientsTab, ClusterTab, GroupTab, ShareGroupTab};
use super::sent_command::SentCommand;
use super::shortcut_scope::ShortcutScope;
use crate::features::cluster::featured_topic::FeaturedTopic;
use crate::features::consume::form::ConsumeForm;
use crate::features::copying::state::CopyList;
use crate::features::flow::state::FlowViewState;
use crate::features::groups::reset_form::{OffsetResetForm, ResetStrategy};
use crate::features::lessons;
use crate::features::lessons::state::LessonController;
use crate::features::produce::form::{ProduceForm, ProduceMode};
use crate::features::records::state::RecordBrowserState;
use crate::features::security::state::SecurityViewState;
use crate::features::traffic::injection_form::InjectionForm;
use crate::features::traffic::state::TrafficViewState;

/// A form that takes the inspector's place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormPanel {
    Produce,
    Consume,
    /// Resets a group's offsets.
    Reset,
}

/// A pan or zoom of the log lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneMove {
    Follow,
    Fit,
    ZoomIn,
    ZoomOut,
    Earlier,
    Later,
}

/// Everything the views share.
#[derive(Debug, Clone, Default)]
pub struct UiState {
    /// Set if the cluster is a klar in another process.
    pub attachment: Option<klar_source::attached::AttachStatus>,
    pub view: ViewKey,
    pub selection: SelectedItem,
    /// The topic whose page is open in the Topics view; `None` is the list.
    pub open_topic: Option<String>,
    /// The broker whose page is open in the Cluster view; `None` is the diagram of all brokers.
    pub open_broker: Option<BrokerId>,
    pub broker_tab: BrokerTab,
    /// The topic that the cluster diagram draws when it has no room for all.
    pub featured_topic: FeaturedTopic,
    /// The tab of a remote cluster; `None` until the user or the cluster's size has selected one.
    pub cluster_tab: Option<ClusterTab>,
    /// Destructive commands that wait for [`DialogKind::ConfirmDestructive`].
    pub awaiting_confirmation: Vec<Command>,
    pub clients_tab: ClientsTab,
    /// The group whose page is open in the Groups view; `None` is the list.
    pub open_group: Option<String>,
    pub group_tab: GroupTab,
    pub share: ShareGroupViewState,
    pub flow: FlowViewState,
    pub schemas: SchemasState,
    pub traffic: TrafficViewState,
    pub security: SecurityViewState,
    pub problems: ProblemListState,
    pub incident: lessons::incident::IncidentState,
    /// The listener that the programs of the Connect dialog use, once the user has chosen one.
    pub connect_listener: Option<String>,
    pub dialog: Option<DialogKind>,
    /// The moment of the past that is shown; `None` is the present.
    pub playback: Option<PlaybackPosition>,
    /// Which events the Timeline view shows.
    pub timeline: EventFilter,
    pub form_panel: Option<FormPanel>,
    /// The view has drawn a form in the last frame, such as the field of a setting that is being changed.
    pub has_inline_form: bool,
    /// What is typed in the produce panel; kept while it is closed.
    pub produce: ProduceForm,
    /// What is typed in the consume panel; kept while it is closed.
    pub consume: ConsumeForm,
    /// The newest command sent from the consume panel, whose outcome it shows.
    pub consume_sent: Option<SentCommand>,
    /// What is chosen in the reset panel; kept while it is closed.
    pub reset: OffsetResetForm,
    /// What is entered in the dialog "Make requests fail"; kept while it is closed.
    pub injection_form: InjectionForm,
    /// The newest command sent from the produce panel, whose outcome it shows.
    pub produce_sent: Option<SentCommand>,
    /// The command the open dialog sent: it closes when that succeeds, and shows why it did not.
    pub dialog_sent: Option<SentCommand>,
    /// The demo scene that is being loaded or removed, and the command that does it.
    pub scene_sent: Option<(&'static DemoScene, SentCommand)>,
    /// The running lesson, and the one that waits to start.
    pub lessons: LessonController,
    /// The undo of the last operation.
    pub undo: Option<UndoOffer>,
    /// The reports of faults that have not been dismissed.
    pub fault_cards: FaultCards,
    /// Reassignments started in this window that have not completed.
    pub reassignments: Vec<TrackedReassignment>,
    /// Which keys have a colour of their own, and the one that is followed.
    pub key_palette: KeyPalette,
    pub record_colours: RecordColoursState,
    /// A topic created in this window. Its page opens with the first snapshot that contains it.
    pub topic_to_open: Option<String>,
    pub copies: CopyList,
    /// Imports and exports whose status lines were dismissed.
    pub dismissed_transfers: BTreeSet<u64>,
    pub record_browser: RecordBrowserState,
    /// Set by `/`: the view's filter field gets the keyboard focus in this frame.
    pub focus_filter: bool,
    /// The open palette stands in for a view's filter, so it offers nothing that changes the cluster.
    pub palette_only_finds: bool,
    /// The produce panel was just opened; its first field gets the keyboard focus when it is drawn.
    pub focus_produce: bool,
    /// Set by the keys that move the log lanes, or the selection in Flow sideways, for this frame.
    pub lane_move: Option<LaneMove>,
    /// Set by the arrow keys: the visible list moves its selection by this many rows in this frame.
    pub row_step: i32,
    /// Where the user last interacted, which decides which shortcuts may fire.
    pub shortcut_scope: ShortcutScope,
    /// The state of presenter mode.
    pub presenter: PresenterState,
    /// Keeps a double click from sending a command twice.
    pub duplicate_filter: DuplicateCommandFilter,
    /// The clusters that are open in this window, this one included.
    pub clusters: Vec<OpenCluster>,
    pub cluster_request: Option<ClusterListRequest>,
    pub preferences: UiPreferences,
}

impl UiState {
    /// The initial state of a window with these preferences.
    pub fn new(preferences: UiPreferences) -> UiState {
        UiState {
            view: preferences.view,
            preferences,
            ..UiState::default()
        }
    }

    /// Whether the window has lost the cluster that it was attached to.
    pub fn is_detached(&self) -> bool {
        (self.attachment.as_ref()).is_some_and(|status| status.detached.is_some())
    }

    /// Shows a moment of the past. Form panels close and keep their input.
    pub fn show_past(&mut self, position: PlaybackPosition) {
        self.close_panels();
        self.playback = Some(position);
    }

    /// Closes the form panel, which uncovers the inspector. Returns true if one was open.
    pub fn close_panels(&mut self) -> bool {
        self.form_panel.take().is_some()
    }

    /// Picks up awaited results from the snapshot. Call once per frame, before drawing.
    pub fn observe(&mut self, now: Time, snapshot: &ClusterSnapshot) {
        let undo = self.undo.take().filter(|undo| now < undo.expires_at);
        self.undo = reassignment::observe_tracked(&mut self.reassignments, now, snapshot).or(undo);
        self.undo = self.reset.observe(now, snapshot).or(self.undo.take());
        self.undo = self
            .undo
            .take()
            .filter(|undo| undo.is_still_valid(snapshot));
        let sent = [
            &mut self.produce_sent,
            &mut self.consume_sent,
            &mut self.dialog_sent,
        ];
        for sent in sent.into_iter().flatten() {
            sent.observe(snapshot);
        }
        self.observe_scene_command(now, snapshot);
        self.schemas.observe(snapshot);
        self.copies.observe(&self.clusters, snapshot);
        let has_transfer = |id: &u64| snapshot.transfers.iter().any(|one| one.id == *id);
        self.dismissed_transfers.retain(has_transfer);
        if let Some(topic) = &self.topic_to_open
            && snapshot.topic(topic).is_some()
        {
            let topic = topic.clone();
            self.open_topic(&topic);
        }
    }

    /// Discards this frame's unhandled key requests, which would otherwise act on another view later.
    pub fn clear_key_requests(&mut self) {
        self.focus_filter = false;
        self.lane_move = None;
        self.row_step = 0;
    }

    /// Whether something visible shows how long a transaction has been open.
    pub fn shows_transactions(&self) -> bool {
        let in_topic = matches!(self.tab(), Some(TopicTab::Log | TopicTab::Transactions));
        match self.view {
            _ if self.form_panel == Some(FormPanel::Produce) => true,
            _ if self.selection.is_transaction() => true,
            _ if matches!(self.selection, SelectedItem::Producer(_)) => true,
            ViewKey::Topics => in_topic,
            ViewKey::Clients => self.clients_tab == ClientsTab::Transactions,
            _ => false,
        }
    }

    /// Opens a form panel and directs the following keys to it, wherever the last click was.
    fn show_form(&mut self, panel: FormPanel) {
        self.form_panel = Some(panel);
        self.preferences.inspector_open = true;
        self.shortcut_scope = ShortcutScope::Form;
    }

    pub fn shows_form_panel(&self) -> bool {
        self.form_panel.is_some() && (self.preferences.inspector_open || self.presenter.is_on)
    }

    /// The saved view options of `topic`, or the defaults.
    pub fn topic_options(&self, topic: &str) -> TopicViewOptions {
        let saved = self.preferences.topics.get(topic).cloned();
        TopicViewOptions {
            tab: self.preferences.topic_tab,
            ..saved.unwrap_or_default()
        }
    }

    /// The tab of the open topic; `None` while no topic is open. A search of all topics counts as a Records tab.
    pub fn tab(&self) -> Option<TopicTab> {
        if self.record_browser.shows_all_topics {
            return Some(TopicTab::Records);
        }
        self.open_topic.as_ref().map(|_| self.preferences.topic_tab)
    }

    /// Saves the view options of `topic`, evicting another topic's if there are too many.
    pub fn set_topic_options(&mut self, topic: &str, mut choices: TopicViewOptions) {
        self.preferences.topic_tab = std::mem::take(&mut choices.tab);
        let kept = &mut self.preferences.topics;
        if choices == TopicViewOptions::default() {
            kept.remove(topic);
            return;
        }
        kept.insert(topic.to_owned(), choices);
        while kept.len() > MAX_SAVED_TOPICS {
            let Some(other) = kept.keys().find(|name| *name != topic).cloned() else {
                return;
            };
            kept.remove(&other);
        }
    }
}

pub fn cluster_key(snapshot: &ClusterSnapshot) -> &str {
    if snapshot.cluster_id.is_empty() {
        &snapshot.bootstrap
    } else {
        &snapshot.cluster_id
    }
}

impl UiState {
    /// The formats that were chosen for a topic in this window, or else those that the cluster uses.
    pub fn topic_formats(&self, snapshot: &ClusterSnapshot, topic: &str) -> TopicFormats {
        let mut saved = self.preferences.topic_formats.iter();
        let saved = saved.find(|one| one.topic == topic && one.cluster == cluster_key(snapshot));
        let formats = saved.map(|saved| &saved.formats);
        let formats = formats.or(snapshot.topic_formats.get(topic));
        formats.cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::Offset;
    use klar_query::key_colours::RecordKey;

    use super::*;

    #[test]
    fn escape_goes_up_one_level_at_a_time() {
        let mut state = UiState::default();
        state.open_topic("orders");
        state.select(SelectedItem::Record(
            "orders".into(),
            PartitionIndex(1),
            Offset(9),
        ));
        state.dialog = Some(DialogKind::Palette);
        state.key_palette.follow(RecordKey::from_bytes(b"car-17"));
        state.navigate_up();
        assert_eq!(state.key_palette.followed(), None);
        assert_eq!(state.dialog, Some(DialogKind::Palette));
        state.navigate_up();
        assert_eq!(state.dialog, None);
        state.navigate_up();
        assert_eq!(
            state.selection,
            SelectedItem::Partition("orders".into(), PartitionIndex(1))
        );
        state.navigate_up();
        assert_eq!(state.selection, SelectedItem::Topic("orders".into()));
        assert_eq!(state.open_topic.as_deref(), Some("orders"));
        state.navigate_up();
        assert_eq!(state.selection, SelectedItem::Nothing);
        assert_eq!(state.open_topic, None);
        state.navigate_up();
    }

    #[test]
    fn the_start_view_is_not_saved_as_a_preference() {
        let mut state = UiState::default();
        state.go_to(ViewKey::Groups);
        state.go_to(ViewKey::Start);
        assert_eq!(state.view, ViewKey::Start);
        assert_eq!(UiState::new(state.preferences).view, ViewKey::Groups);
    }

    #[test]
    fn escape_selects_the_broker_before_closing_its_page() {
        let mut state = UiState::default();
        state.open_broker(BrokerId(2));
        assert_eq!(state.view, ViewKey::Cluster);
        state.select(SelectedItem::Partition("orders".into(), PartitionIndex(1)));
        state.navigate_up();
        assert_eq!(state.selection, SelectedItem::Broker(BrokerId(2)));
        assert_eq!(state.open_broker, Some(BrokerId(2)));
        state.navigate_up();
        assert_eq!(state.open_broker, None);
        assert_eq!(state.selection, SelectedItem::Broker(BrokerId(2)));
    }

    #[test]
    fn opening_a_topic_keeps_what_is_selected_in_it() {
        let mut state = UiState::default();
        let record = SelectedItem::Record("orders".into(), PartitionIndex(1), Offset(9));
        state.select(record.clone());
        state.open_topic("orders");
        assert_eq!(state.selection, record);
        state.open_topic("clicks");
        assert_eq!(state.selection, SelectedItem::Topic("clicks".into()));
    }

    #[test]
    fn saved_topic_options_are_bounded_and_defaults_are_not_stored() {
        let mut state = UiState::default();
        state.set_topic_options("plain", TopicViewOptions::default());
        assert!(state.preferences.topics.is_empty());
        for n in 0..MAX_SAVED_TOPICS + 5 {
            let mut choices = TopicViewOptions::default();
            choices.records.partition = Some(1);
            state.set_topic_options(&format!("t{n}"), choices);
        }
        assert_eq!(state.preferences.topics.len(), MAX_SAVED_TOPICS);
        assert_eq!(state.topic_options("t1004").records.partition, Some(1));
    }
}
