//! Storage of a remote cluster: its log directories, and its topics by size.

use std::cmp::Reverse;

use egui::{Ui, vec2};
use klar_model::{ClusterSnapshot, FactKind, TopicSnapshot};
use klar_query::empty_state::no_filter_match;
use klar_query::format;
use klar_query::reported::{self, at_least, or_dash};
use klar_widgets::theme::space;
use klar_widgets::{self as widgets, DataTable, TableCell, TableColumn};

use crate::components::item_menu;
use crate::components::log_directories::draw_directories;
use crate::components::sort_throttle::SortThrottle;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

const TOPIC_COLUMNS: &[TableColumn] = &[
    TableColumn::text("topic"),
    TableColumn::number("partitions", 64.0).hide_order(1),
    TableColumn::number("leaders only", 92.0),
    TableColumn::number("all replicas", 92.0),
    TableColumn::number("share of logs", 140.0).hide_order(1),
];
/// The directories take at most this share of the view's height.
const DIRS_SHARE: f32 = 0.4;

/// The Storage view of a remote cluster. It keeps the topics that match the filter, largest first, as their size and
/// their index in the snapshot.
#[derive(Default)]
pub struct RemoteStorageView {
    ordered: Vec<(Option<u64>, usize)>,
    sort_throttle: SortThrottle<(String, bool)>,
}

/// The size of all logs; with `≥` while brokers are missing.
pub fn total_size_text(snapshot: &ClusterSnapshot) -> Option<String> {
    let sizes = || {
        snapshot
            .brokers
            .iter()
            .map(|one| reported::log_bytes(snapshot, one))
    };
    let sum = sizes().flatten().reduce(u64::saturating_add)?;
    Some(at_least(
        sizes().all(|size| size.is_some()),
        format::bytes(sum),
    ))
}

impl RemoteStorageView {
    /// Draws both tables. Returns true if the filter should be cleared.
    pub fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, filter: &str) -> bool {
        view.mark_visible(|sight| sight.sizes = true);
        let snapshot = view.snapshot;
        let Some(total) = total_size_text(snapshot) else {
            return widgets::placeholder(
                ui,
                &reported::missing_reason(snapshot, FactKind::LogSizes),
                None,
            );
        };
        let brokers = snapshot
            .brokers
            .iter()
            .filter(|one| reported::log_bytes(snapshot, one).is_some());
        let brokers = brokers.filter_map(|one| reported::remote_broker(snapshot, one.id));
        let (some, all) = (brokers.clone().count(), snapshot.brokers.len());
        widgets::paragraph(
            ui,
            &format!(
                "{total} of logs, reported by {some} of {}.",
                format::pluralize(all as u64, "broker")
            ),
        );
        let dirs: Vec<_> = brokers
            .flat_map(|one| one.log_dirs.iter().map(|dir| (one.id, dir)))
            .collect();
        let room = vec2(ui.available_width(), ui.available_height() * DIRS_SHARE);
        ui.allocate_ui(room, |ui| draw_directories(ui, view, &dirs));
        ui.add_space(space::M);
        self.reorder(ui, view, filter);
        if self.ordered.is_empty() {
            return match filter.trim() {
                "" => widgets::placeholder(ui, &reported::no_topics(snapshot), None),
                _ => widgets::empty_state(ui, &no_filter_match("topic", filter, "its name"), true),
            };
        }
        self.draw_topics(ui, view);
        false
    }

    fn reorder(&mut self, ui: &Ui, view: &ViewContext<'_>, filter: &str) {
        let (wanted, internal) = (
            filter.trim().to_lowercase(),
            view.state.preferences.internal_topics,
        );
        if !self
            .sort_throttle
            .is_due(ui, view, (wanted.clone(), internal), false)
        {
            return;
        }
        let all = view
            .partition_stats()
            .topic_stats()
            .iter()
            .zip(&view.snapshot.topics)
            .enumerate();
        let shown = all.filter(|(_, (tally, topic))| {
            (internal || !tally.internal)
                && (wanted.is_empty() || topic.name.to_lowercase().contains(&wanted))
        });
        self.ordered = shown
            .map(|(place, (tally, _))| (tally.bytes, place))
            .collect();
        self.ordered.sort_by_key(|(bytes, _)| Reverse(*bytes));
    }

    fn draw_topics(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let topics = &view.snapshot.topics;
        let topic = |index: usize| topics.get(self.ordered[index].1);
        let selected = view.state.location.selection.topic();
        let selected = selected.and_then(|name| {
            topics
                .binary_search_by(|one| one.name.as_str().cmp(name))
                .ok()
        });
        let current = self
            .ordered
            .iter()
            .position(|(_, place)| Some(*place) == selected);
        let all = view
            .partition_stats()
            .topic_stats()
            .iter()
            .filter_map(|tally| tally.bytes)
            .fold(0, u64::saturating_add);
        let keyed = DataTable::plain(TOPIC_COLUMNS).show_as_list(
            ui,
            "topics by size",
            self.ordered.len(),
            current,
            |index| {
                topic(index).map_or_else(Vec::new, |topic| {
                    topic_cells(topic, self.ordered[index].0, all)
                })
            },
        );
        let right_clicked = if keyed.opens_menu {
            keyed.moved.and_then(topic)
        } else {
            None
        };
        let item = right_clicked.map(|topic| SelectedItem::Topic(topic.name.clone()));
        item_menu::draw(ui, view, "topics by size", item);

        match keyed.chosen(current).and_then(topic) {
            Some(topic) if keyed.opened => view.state.open_topic(&topic.name),
            Some(topic) => view.state.select(SelectedItem::Topic(topic.name.clone())),
            None => {}
        }
    }
}

fn topic_cells(topic: &TopicSnapshot, bytes: Option<u64>, all: u64) -> Vec<TableCell> {
    let is_complete = topic
        .partitions
        .iter()
        .flat_map(|p| &p.replicas)
        .all(|one| one.size.is_some());
    let share = |bytes: u64| format!("{:.1} %", bytes as f64 * 100.0 / all.max(1) as f64);
    vec![
        TableCell::text(&topic.name),
        TableCell::mono(format::count(topic.partitions.len() as u64)),
        TableCell::mono(or_dash(reported::size(topic))),
        TableCell::mono(or_dash(
            bytes.map(|bytes| at_least(is_complete, format::bytes(bytes))),
        )),
        TableCell::mono(or_dash(bytes.map(share))),
    ]
}
