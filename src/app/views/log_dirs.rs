//! Storage of a remote cluster: its log directories, and its topics by size.

use std::cmp::Reverse;

use egui::{Ui, vec2};
use klar_base::ids::BrokerId;
use klar_inspect::{ClusterSnapshot, Fact, LogDir, TopicSnapshot};

use super::ordering::OrderedFor;
use crate::format;
use crate::query::nothing::filtered;
use crate::query::reported::{self, at_least, or_dash};
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{Theme, size, space};
use crate::widgets::{self, Cell, Column, DataTable};

const DIRS: &[Column] = &[
    Column::fixed("broker", 48.0),
    Column::text("log directory"),
    Column::number("replicas", 60.0).goes(1),
    Column::number("logs", 76.0),
    Column::number("volume", 76.0).goes(2),
    Column::number("free", 140.0),
];
const TOPICS: &[Column] = &[
    Column::text("topic"),
    Column::number("partitions", 64.0).goes(1),
    Column::number("leaders only", 92.0),
    Column::number("all replicas", 92.0),
    Column::number("share of logs", 140.0).goes(1),
];
/// The directories take at most this share of the view's height.
const DIRS_SHARE: f32 = 0.4;
/// A volume with less than this share free is marked.
const NEARLY_FULL: f64 = 0.15;

/// The topics that match the filter, the largest first: size, and place in the picture.
#[derive(Default)]
pub struct LogDirs {
    ordered: Vec<(Option<u64>, usize)>,
    ordered_for: OrderedFor<(String, bool)>,
}

/// The size of all logs; with `≥` while brokers are missing.
pub fn total(picture: &ClusterSnapshot) -> Option<String> {
    let sizes = || {
        picture
            .brokers
            .iter()
            .map(|one| reported::log_bytes(picture, one))
    };
    let sum = sizes().flatten().reduce(u64::saturating_add)?;
    Some(at_least(
        sizes().all(|size| size.is_some()),
        format::bytes(sum),
    ))
}

impl LogDirs {
    /// Draws both tables; true when the filter is to be cleared.
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, filter: &str) -> bool {
        scene.sight(|sight| sight.sizes = true);
        let picture = scene.picture;
        let Some(total) = total(picture) else {
            return widgets::empty(ui, &reported::missing(picture, Fact::LogSizes), None);
        };
        let brokers = picture
            .brokers
            .iter()
            .filter(|one| reported::log_bytes(picture, one).is_some());
        let brokers = brokers.filter_map(|one| reported::remote_broker(picture, one.id));
        let (some, all) = (brokers.clone().count(), picture.brokers.len());
        widgets::paragraph(
            ui,
            &format!(
                "{total} of logs, reported by {some} of {}.",
                format::counted(all as u64, "broker")
            ),
        );
        let dirs: Vec<_> = brokers
            .flat_map(|one| one.log_dirs.iter().map(|dir| (one.id, dir)))
            .collect();
        let room = vec2(ui.available_width(), ui.available_height() * DIRS_SHARE);
        ui.allocate_ui(room, |ui| directories(ui, scene, &dirs));
        ui.add_space(space::M);
        self.reorder(ui, scene, filter);
        if self.ordered.is_empty() {
            return match filter.trim() {
                "" => widgets::empty(ui, &reported::no_topics(picture), None),
                _ => widgets::nothing(ui, &filtered("topic", filter, "its name"), true),
            };
        }
        self.topics(ui, scene);
        false
    }

    fn reorder(&mut self, ui: &Ui, scene: &Scene<'_>, filter: &str) {
        let (wanted, internal) = (
            filter.trim().to_lowercase(),
            scene.state.remembered.internal_topics,
        );
        if !self
            .ordered_for
            .is_due(ui, scene, (wanted.clone(), internal), false)
        {
            return;
        }
        let all = scene
            .census()
            .tallies()
            .iter()
            .zip(&scene.picture.topics)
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

    fn topics(&self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let topics = &scene.picture.topics;
        let topic = |index: usize| topics.get(self.ordered[index].1);
        let selected = scene.state.selection.topic();
        let selected = selected.and_then(|name| {
            topics
                .binary_search_by(|one| one.name.as_str().cmp(name))
                .ok()
        });
        let current = self
            .ordered
            .iter()
            .position(|(_, place)| Some(*place) == selected);
        let all = scene
            .census()
            .tallies()
            .iter()
            .filter_map(|tally| tally.bytes)
            .fold(0, u64::saturating_add);
        let keyed = DataTable::plain(TOPICS).show_as_list(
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
        match keyed.chosen(current).and_then(topic) {
            Some(topic) if keyed.opened => scene.state.open_topic(&topic.name),
            Some(topic) => scene.state.select(Selection::Topic(topic.name.clone())),
            None => {}
        }
    }
}

fn topic_cells(topic: &TopicSnapshot, bytes: Option<u64>, all: u64) -> Vec<Cell> {
    let is_whole = topic
        .partitions
        .iter()
        .flat_map(|p| &p.replicas)
        .all(|one| one.size.is_some());
    let share = |bytes: u64| format!("{:.1} %", bytes as f64 * 100.0 / all.max(1) as f64);
    vec![
        Cell::text(&topic.name),
        Cell::mono(format::count(topic.partitions.len() as u64)),
        Cell::mono(or_dash(reported::size(topic))),
        Cell::mono(or_dash(
            bytes.map(|bytes| at_least(is_whole, format::bytes(bytes))),
        )),
        Cell::mono(or_dash(bytes.map(share))),
    ]
}

/// Draws a table of log directories, no higher than its rows.
pub fn directories(ui: &mut Ui, scene: &mut Scene<'_>, dirs: &[(BrokerId, &LogDir)]) {
    ui.spacing_mut().item_spacing.y = 0.0;
    DataTable::plain(DIRS).header(ui);
    let area = egui::ScrollArea::vertical().id_salt("log directories");
    area.show_rows(ui, size::ROW, dirs.len(), |ui, visible| {
        for (broker, dir) in &dirs[visible] {
            let cells = dir_cells(*broker, dir, Theme::of(ui));
            if DataTable::plain(DIRS)
                .row(ui, &cells, false, &widgets::spoken(DIRS, &cells))
                .clicked()
            {
                scene.state.select(Selection::Broker(*broker));
            }
        }
    });
}

fn dir_cells(broker: BrokerId, dir: &LogDir, theme: &Theme) -> [Cell; 6] {
    let free = match (&dir.error, dir.usable_bytes.zip(dir.total_bytes)) {
        (Some(error), _) => Cell::text(format!("offline: {error}")).color(theme.bad),
        (None, Some((free, all))) => {
            let share = free as f64 / all.max(1) as f64;
            let ink = if share < NEARLY_FULL {
                theme.warning
            } else {
                theme.text
            };
            Cell::mono(format!("{} · {:.0} %", format::bytes(free), share * 100.0)).color(ink)
        }
        (None, None) => Cell::mono(reported::DASH),
    };
    let online = |text: String| Cell::mono(or_dash(dir.error.is_none().then_some(text)));
    [
        Cell::mono(broker.to_string()),
        Cell::mono(&dir.path),
        online(format::count(dir.replicas)),
        online(format::bytes(dir.bytes)),
        Cell::mono(or_dash(dir.total_bytes.map(format::bytes))),
        free,
    ]
}
