//! What the user has selected, opened, typed and chosen, shared by all views.
//!
//! Views change it through the scene.

mod clusters;
mod copies;
mod fault_cards;
pub mod lessons;
mod looking;
pub mod notices;
mod presenting;
mod remembered;
mod selection;
mod traces;

use std::collections::BTreeSet;
use std::path::PathBuf;

use klar_base::ids::{BrokerId, PartitionIndex, ProducerId, Time};
use klar_inspect::{
    BrowseQuery, ClusterSnapshot, Command, CommandId, EventFilter, GroupSnapshot, ProduceOne,
};

pub use self::clusters::{ClusterWish, OpenCluster};
pub use self::copies::{Copies, CopyLine, CopyStart, MAX_COPIES};
pub use self::fault_cards::FaultCards;
use self::lessons::Lessons;
pub use self::looking::{Looking, SLOWDOWNS};
pub use self::presenting::Presenting;
pub use self::remembered::*;
pub use self::selection::Selection;
pub use self::traces::Traces;
use super::forms::consume::ConsumeForm;
use super::forms::produce::{Mode, ProduceForm};
pub use super::forms::records::{BrowseStart, RecordsChoices};
use super::forms::reset::{How, ResetForm};
use super::forms::sent::Sent;
use super::input::hands::Hands;
use super::input::steady::Doubles;
use super::query::keys::RecordKeys;
use super::query::moves::{self, Watched};
use super::query::scenes::StartScene;
use super::query::undo;
pub use super::query::undo::Undo;

/// Something shown over the views.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dialog {
    /// Search over topics, brokers and every action.
    Palette,
    /// All shortcuts.
    Shortcuts,
    /// Bootstrap string and client snippets.
    Connect,
    /// The list of clusters or one of its forms. The window draws it above this cluster's views.
    Clusters,
    /// What this term of Kafka's means.
    Word(&'static str),
    /// A new topic's name, partitions and settings.
    CreateTopic,
    /// More partitions for this topic.
    AddPartitions(String),
    /// Whether to delete every record of this topic.
    EmptyTopic(String),
    /// Whether to delete at once what this topic's retention has given up.
    ApplyRetention(String),
    /// Whether to remove at once what the cleaner would remove of this topic.
    CompactNow(String),
    /// This topic's configuration.
    TopicSettings(String),
    /// Where this partition's replicas shall be, beginning with these brokers.
    Reassign(String, PartitionIndex, Vec<BrokerId>),
    /// Who shall lead this partition.
    MoveLeader(String, PartitionIndex),
    /// This file's records, to be written to this topic; either may be chosen there.
    ImportRecords(Option<PathBuf>, Option<String>),
    /// A file for this topic's records, or for what this search finds.
    ExportRecords(String, Option<Box<BrowseQuery>>),
    /// A copy between two clusters.
    Copy(CopyStart),
    /// A file for the events that the timeline shows.
    ExportEvents,
    /// A file for the pictures of the last minutes.
    SaveRecording,
    /// A start file to apply.
    OpenStartFile,
    /// A start file to write.
    SaveStartFile,
    /// Whether everything that is not synced shall be lost.
    PullPlug,
    /// Whether this broker shall leave the cluster.
    RemoveBroker(BrokerId),
    /// Whether this group shall be deleted with its offsets.
    DeleteGroup(String),
    /// Asks for a name before [`UiState::held`] goes to the remote cluster with this bootstrap string.
    Destroy(String),
    /// Asks for how long a remote cluster may be changed.
    Unlock,
    /// Whether what this group committed for a partition shall be forgotten.
    DeleteOffset(String, String, PartitionIndex),
    /// Whether the transaction of this transactional id shall be aborted.
    AbortTransaction(String),
    /// Whether what this producer left open, and no coordinator knows, shall be aborted.
    AbortStray(ProducerId),
}

/// A form that takes the inspector's place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormPanel {
    Produce,
    Consume,
    /// Resets a group's offsets.
    Reset,
}

/// A way to move the log lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneMove {
    Follow,
    Fit,
    ZoomIn,
    ZoomOut,
    Earlier,
    Later,
}

/// The tabs of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BrokerTab {
    #[default]
    Replicas,
    Settings,
    Connections,
    Files,
}

/// The tabs of a remote cluster's Cluster view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterTab {
    Map,
    Brokers,
    Unhealthy,
    Quorum,
    Moves,
}

/// The tabs of the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClientsTab {
    #[default]
    Connections,
    Transactions,
    Doctor,
}

/// The tabs of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupTab {
    #[default]
    Assignment,
    Offsets,
    Rebalances,
}

/// Everything the views share.
#[derive(Debug, Clone, Default)]
pub struct UiState {
    pub view: ViewKey,
    pub selection: Selection,
    /// The topic whose page is open in the Topics view; `None` is the list.
    pub open_topic: Option<String>,
    /// The broker whose page is open in the Cluster view; `None` is the picture of all.
    pub open_broker: Option<BrokerId>,
    pub broker_tab: BrokerTab,
    /// Of a remote cluster; `None` until its size or the user has chosen one.
    pub cluster_tab: Option<ClusterTab>,
    /// Destructive commands that wait for [`Dialog::Destroy`].
    pub held: Vec<Command>,
    pub clients_tab: ClientsTab,
    /// The group whose page is open in the Groups view; `None` is the list.
    pub open_group: Option<String>,
    pub group_tab: GroupTab,
    pub dialog: Option<Dialog>,
    /// The moment of the past that is shown; `None` is the present.
    pub looking: Option<Looking>,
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
    pub consume_sent: Option<Sent>,
    /// What is chosen in the reset panel; kept while it is closed.
    pub reset: ResetForm,
    /// The newest command sent from the produce panel, whose outcome it shows.
    pub produce_sent: Option<Sent>,
    /// The command the open dialog sent: it closes when that succeeds, and shows why it did not.
    pub dialog_sent: Option<Sent>,
    /// The scene that is being filled in or removed, and the command that does it.
    pub scene_sent: Option<(&'static StartScene, Sent)>,
    /// The lesson under way, which takes the inspector's place.
    pub lessons: Lessons,
    /// What was done last and can be taken back.
    pub undo: Option<Undo>,
    /// What faults did, until it is dismissed.
    pub fault_cards: FaultCards,
    /// Moves of replicas begun here that have not ended.
    pub moves: Vec<Watched>,
    /// Which keys have a colour of their own, and the one that is followed.
    pub record_keys: RecordKeys,
    /// A topic that was created here: its page opens in the first picture that has it.
    pub opening: Option<String>,
    pub copies: Copies,
    /// Imports and exports whose lines were closed.
    pub closed_transfers: BTreeSet<u64>,
    /// The Records tab searches again, whatever it has found before.
    pub search_anew: bool,
    /// Set by `/`: the view's filter field takes the keyboard in this frame.
    pub focus_filter: bool,
    /// The produce panel was opened, and its first field takes the keyboard when it is drawn.
    pub focus_produce: bool,
    /// Set by the keys that move the log lanes, for this frame.
    pub lane_move: Option<LaneMove>,
    /// Set by the arrow keys: the list in sight moves its selection by so many rows in this frame.
    pub row_step: i32,
    /// What was used last: which shortcuts may act.
    pub hands: Hands,
    /// Somebody presents: what the audience is shown beside the picture.
    pub presenting: Presenting,
    /// The newest change that was asked for: a double click asks for it once.
    pub doubles: Doubles,
    /// The clusters that are open in this window, this one included.
    pub clusters: Vec<OpenCluster>,
    pub cluster_wish: Option<ClusterWish>,
    pub remembered: Remembered,
}

impl UiState {
    /// The state of a window that opens with these choices.
    pub fn new(remembered: Remembered) -> UiState {
        UiState {
            view: remembered.view,
            remembered,
            ..UiState::default()
        }
    }

    /// Shows a view.
    pub fn go_to(&mut self, view: ViewKey) {
        self.view = view;
        if view != ViewKey::Start {
            self.remembered.view = view;
        }
    }

    /// Waits for the end of a command that fills a scene in or removes it.
    pub fn await_scene(&mut self, scene: &'static StartScene, command: CommandId) {
        self.scene_sent = Some((scene, Sent::new(command)));
    }

    /// Selects something without leaving the view. The inspector shows it: the produce panel gives way
    /// and keeps what is typed.
    pub fn select(&mut self, selection: Selection) {
        self.selection = selection;
        self.close_panels();
    }

    /// Shows a moment of the past. Panels that change something give way and keep what is typed.
    pub fn look_back(&mut self, looking: Looking) {
        self.close_panels();
        self.looking = Some(looking);
    }

    /// The inspector has its place back; true if a panel had it.
    fn close_panels(&mut self) -> bool {
        self.form_panel.take().is_some()
    }

    /// Takes what is awaited from the picture. Once a frame, before it is drawn.
    pub fn see(&mut self, now: Time, picture: &ClusterSnapshot) {
        let undo = self.undo.take().filter(|undo| now < undo.until);
        self.undo = moves::see(&mut self.moves, now, picture).or(undo);
        self.undo = self.reset.see(now, picture).or(self.undo.take());
        self.undo = self.undo.take().filter(|undo| undo.still_holds(picture));
        let sent = [
            &mut self.produce_sent,
            &mut self.consume_sent,
            &mut self.dialog_sent,
        ];
        for sent in sent.into_iter().flatten() {
            sent.see(picture);
        }
        self.see_scene(now, picture);
        self.copies.see(&self.clusters, picture);
        let has_transfer = |id: &u64| picture.transfers.iter().any(|one| one.id == *id);
        self.closed_transfers.retain(has_transfer);
        if let Some(topic) = &self.opening
            && picture.topic(topic).is_some()
        {
            let topic = topic.clone();
            self.open_topic(&topic);
        }
    }

    /// What was filled in is looked at, and can be taken back there.
    fn see_scene(&mut self, now: Time, picture: &ClusterSnapshot) {
        let Some((scene, sent)) = &mut self.scene_sent else {
            return;
        };
        sent.see(picture);
        if sent.is_waiting() && !sent.is_missed(picture) {
            return;
        }
        let is_filled_in = sent.failure().is_none() && scene.is_there(picture);
        let undo = is_filled_in.then(|| Undo {
            what: format!("{} filled in", scene.name),
            command: scene.remove(),
            until: now.plus_ms(undo::SCENE_MS),
            moved: Vec::new(),
        });
        self.scene_sent = None;
        if undo.is_some() {
            self.undo = undo;
            self.leave_start();
        }
    }

    /// Shows the cluster to somebody who has just put something into it from the Start view.
    pub fn leave_start(&mut self) {
        if self.view == ViewKey::Start {
            self.open_broker = None;
            self.go_to(ViewKey::Cluster);
        }
    }

    /// Keys that nothing in sight took are over with their frame: later they would act elsewhere.
    pub fn forget_keys(&mut self) {
        self.focus_filter = false;
        self.lane_move = None;
        self.row_step = 0;
    }

    /// Opens a topic's page and selects the topic, or keeps what is selected inside it.
    pub fn open_topic(&mut self, topic: &str) {
        self.go_to(ViewKey::Topics);
        self.opening = None;
        self.open_topic = Some(topic.to_owned());
        if self.selection.topic() != Some(topic) {
            self.selection = Selection::Topic(topic.to_owned());
        }
    }

    /// Opens a broker's page and selects the broker.
    pub fn open_broker(&mut self, broker: BrokerId) {
        self.go_to(ViewKey::Cluster);
        self.open_broker = Some(broker);
        self.select(Selection::Broker(broker));
    }

    /// Opens a group's page and selects the group, or keeps what is selected inside it.
    pub fn open_group(&mut self, group: &str) {
        self.go_to(ViewKey::Groups);
        self.open_group = Some(group.to_owned());
        if self.selection.group() != Some(group) {
            self.select(Selection::Group(group.to_owned()));
        }
    }

    /// Shows the transactions of the whole cluster.
    pub fn open_transactions(&mut self) {
        self.go_to(ViewKey::Clients);
        self.clients_tab = ClientsTab::Transactions;
    }

    /// Opens a tab of a topic's page and keeps what is selected, wherever that is.
    pub fn open_tab(&mut self, topic: &str, tab: TopicTab) {
        let selection = self.selection.clone();
        self.open_topic(topic);
        self.selection = selection;
        let mut choices = self.choices(topic);
        choices.tab = tab;
        self.set_choices(topic, choices);
    }

    /// Whether something in sight says how long a transaction is open.
    pub fn shows_transactions(&self) -> bool {
        let in_topic = matches!(self.tab(), Some(TopicTab::Log | TopicTab::Transactions));
        match self.view {
            _ if self.form_panel == Some(FormPanel::Produce) => true,
            _ if self.selection.is_transaction() => true,
            _ if matches!(self.selection, Selection::Producer(_)) => true,
            ViewKey::Topics => in_topic,
            ViewKey::Clients => self.clients_tab == ClientsTab::Transactions,
            _ => false,
        }
    }

    /// Opens the panel that moves a group's offsets, with what was chosen for it last.
    pub fn open_reset(&mut self, group: &str) {
        if self.reset.group != group {
            self.reset = ResetForm::of(group);
        }
        self.show_form(FormPanel::Reset);
    }

    /// Opens the same panel with everything moved to the beginning.
    pub fn open_reset_to_start(&mut self, group: &str) {
        self.open_reset(group);
        self.reset.how = How::Earliest;
    }

    /// Opens the produce panel on the topic that is open or selected, with what is typed in it.
    pub fn open_produce_panel(&mut self) {
        let topic = self.open_topic.as_deref().or(self.selection.topic());
        match topic.map(str::to_owned) {
            Some(topic) => self.produce_into(&topic),
            None => self.show_produce_panel(),
        }
    }

    /// Opens the produce panel on this topic, with what is typed in it.
    pub fn produce_into(&mut self, topic: &str) {
        topic.clone_into(&mut self.produce.topic);
        self.show_produce_panel();
    }

    /// Opens the produce panel for a stream of records in transactions.
    pub fn write_in_transactions(&mut self, topic: Option<&str>) {
        match topic {
            Some(topic) => self.produce_into(topic),
            None => self.open_produce_panel(),
        }
        self.produce.mode = Mode::AtRate;
        self.produce.transactions.on = true;
    }

    fn show_produce_panel(&mut self) {
        self.show_form(FormPanel::Produce);
        self.focus_produce = true;
    }

    /// What is typed next is meant for the form, wherever the last click was.
    fn show_form(&mut self, panel: FormPanel) {
        self.form_panel = Some(panel);
        self.remembered.inspector_open = true;
        self.hands = Hands::InForm;
    }

    pub fn shows_form_panel(&self) -> bool {
        self.form_panel.is_some() && (self.remembered.inspector_open || self.presenting.is_on)
    }

    /// Opens the produce panel filled with this record.
    pub fn open_produce(&mut self, record: ProduceOne) {
        self.produce.fill(record);
        self.produce_sent = None;
        self.show_produce_panel();
    }

    /// Opens the consume panel with what is typed in it, or with what is open: a group to join, a topic to read.
    pub fn open_consume_panel(&mut self, picture: &ClusterSnapshot) {
        let group = self.open_group.as_deref().or(self.selection.group());
        let group = group.filter(|_| self.view == ViewKey::Groups);
        let topic = self.open_topic.as_deref().or(self.selection.topic());
        if let Some(group) = group.and_then(|group| picture.group(group)) {
            self.consume.join(group);
        } else if let Some(topic) = topic.map(str::to_owned) {
            self.consume.read(&topic);
        }
        self.show_consume_panel();
    }

    /// Opens the consume panel on this topic.
    pub fn consume_from(&mut self, topic: &str) {
        self.consume.read(topic);
        self.show_consume_panel();
    }

    /// Opens the consume panel for one more member of this group.
    pub fn add_member(&mut self, group: &GroupSnapshot) {
        self.consume.join(group);
        self.show_consume_panel();
    }

    fn show_consume_panel(&mut self) {
        self.show_form(FormPanel::Consume);
        self.consume_sent = None;
    }

    /// Begins to present, or ends it. The pictures are what an audience came for: other views stay a key away.
    pub fn turn_presenting(&mut self) {
        self.presenting.is_on ^= true;
        if self.presenting.is_on {
            self.close_panels();
            self.presenting.answer = 0;
            if self.lessons.nth().is_some() {
                self.show_lesson();
            } else if self.view == ViewKey::Start {
                self.go_to(ViewKey::Cluster);
            }
        }
    }

    /// `Esc`: follows no key any more, else closes the dialog or the produce panel, ends a presentation or goes up one
    /// level.
    pub fn up(&mut self) {
        if self.record_keys.unfollow() {
            return;
        }
        if self.dialog.take().is_some() | self.close_panels() {
            return;
        }
        if std::mem::take(&mut self.presenting.is_on) {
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
            self.selection = Selection::Topic(topic.clone());
            return;
        }
        match self.selection.up() {
            Selection::Nothing if self.open_topic.is_some() && self.view == ViewKey::Topics => {
                self.open_topic = None;
                self.selection = Selection::Nothing;
            }
            above => self.selection = above,
        }
    }

    /// From what is selected on a broker's page to the broker, from there to the picture of all, where it stays selected.
    fn leave_broker(&mut self, broker: BrokerId) {
        if self.selection == Selection::Broker(broker) {
            self.open_broker = None
        } else {
            self.selection = Selection::Broker(broker)
        }
    }

    /// From what is selected on a group's page to the group, from there to the list, where it stays selected.
    fn leave_group(&mut self, group: String) {
        let itself = Selection::Group(group);
        if self.selection == itself {
            self.open_group = None
        } else {
            self.selection = itself
        }
    }

    /// What was chosen for `topic`; remembered once changed.
    pub fn choices(&self, topic: &str) -> TopicChoices {
        self.remembered
            .topics
            .get(topic)
            .cloned()
            .unwrap_or_default()
    }

    /// The tab of the open topic; `None` while no topic is open.
    pub fn tab(&self) -> Option<TopicTab> {
        let topic = self.open_topic.as_deref()?;
        let choices = self.remembered.topics.get(topic);
        Some(choices.map_or_else(TopicTab::default, |choices| choices.tab))
    }

    /// Remembers choices for `topic`, forgetting another topic's when there are too many.
    pub fn set_choices(&mut self, topic: &str, choices: TopicChoices) {
        let kept = &mut self.remembered.topics;
        if choices == TopicChoices::default() {
            kept.remove(topic);
            return;
        }
        kept.insert(topic.to_owned(), choices);
        while kept.len() > REMEMBERED_TOPICS {
            let Some(other) = kept.keys().find(|name| *name != topic).cloned() else {
                return;
            };
            kept.remove(&other);
        }
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::Offset;

    use super::*;
    use crate::query::keys::RecordKey;

    #[test]
    fn escape_goes_up_one_level_at_a_time() {
        let mut state = UiState::default();
        state.open_topic("orders");
        state.select(Selection::Record(
            "orders".into(),
            PartitionIndex(1),
            Offset(9),
        ));
        state.dialog = Some(Dialog::Palette);
        state.record_keys.follow(RecordKey::of(b"car-17"));
        state.up();
        assert_eq!(state.record_keys.followed(), None);
        assert_eq!(state.dialog, Some(Dialog::Palette));
        state.up();
        assert_eq!(state.dialog, None);
        state.up();
        assert_eq!(
            state.selection,
            Selection::Partition("orders".into(), PartitionIndex(1))
        );
        state.up();
        assert_eq!(state.selection, Selection::Topic("orders".into()));
        assert_eq!(state.open_topic.as_deref(), Some("orders"));
        state.up();
        assert_eq!(state.selection, Selection::Nothing);
        assert_eq!(state.open_topic, None);
        state.up();
    }

    #[test]
    fn start_is_shown_but_another_window_does_not_begin_with_it() {
        let mut state = UiState::default();
        state.go_to(ViewKey::Groups);
        state.go_to(ViewKey::Start);
        assert_eq!(state.view, ViewKey::Start);
        assert_eq!(UiState::new(state.remembered).view, ViewKey::Groups);
    }

    #[test]
    fn escape_leaves_a_broker_by_way_of_the_broker() {
        let mut state = UiState::default();
        state.open_broker(BrokerId(2));
        assert_eq!(state.view, ViewKey::Cluster);
        state.select(Selection::Partition("orders".into(), PartitionIndex(1)));
        state.up();
        assert_eq!(state.selection, Selection::Broker(BrokerId(2)));
        assert_eq!(state.open_broker, Some(BrokerId(2)));
        state.up();
        assert_eq!(state.open_broker, None);
        assert_eq!(state.selection, Selection::Broker(BrokerId(2)));
    }

    #[test]
    fn opening_a_topic_keeps_what_is_selected_in_it() {
        let mut state = UiState::default();
        let record = Selection::Record("orders".into(), PartitionIndex(1), Offset(9));
        state.select(record.clone());
        state.open_topic("orders");
        assert_eq!(state.selection, record);
        state.open_topic("clicks");
        assert_eq!(state.selection, Selection::Topic("clicks".into()));
    }

    #[test]
    fn remembered_choices_have_a_limit_and_defaults_cost_nothing() {
        let mut state = UiState::default();
        state.set_choices("plain", TopicChoices::default());
        assert!(state.remembered.topics.is_empty());
        for n in 0..REMEMBERED_TOPICS + 5 {
            let choices = TopicChoices {
                tab: TopicTab::Records,
                ..TopicChoices::default()
            };
            state.set_choices(&format!("t{n}"), choices);
        }
        assert_eq!(state.remembered.topics.len(), REMEMBERED_TOPICS);
        assert_eq!(state.choices("t1004").tab, TopicTab::Records);
    }
}
