//! The list of topics: name, partitions, records, live rates, size, newest record; sorted and filtered.
//!
//! Rows are ordered anew when [`OrderedFor`] says so; the numbers in the visible rows are always the newest picture's.

use std::cmp::Ordering;
use std::sync::Arc;

use egui::Ui;
use klar_base::ids::TopicId;
use klar_inspect::TopicSnapshot;

use crate::actions::transfers::can_import;
use crate::format;
use crate::query::nothing as reasons;
use crate::query::replicas::{Ills, summary};
use crate::query::reported;
use crate::scene::Scene;
use crate::state::{Dialog, Selection};
use crate::theme::{self, Theme, space};
use crate::views::ordering::OrderedFor;
use crate::widgets::{
    Cell, Column, DataTable, TableRows, button, empty, fitting_columns, muted, nothing,
    primary_button, search_field, small_wrapped, title, unless,
};

/// The last only where there are several brokers.
static COLUMNS: [Column; 8] = [
    Column::text("topic"),
    Column::number("partitions", 60.0),
    Column::number("records", 88.0),
    Column::number("records in", 64.0),
    Column::number("bytes in", 76.0),
    Column::number("size", 64.0),
    Column::number("newest record", 96.0),
    Column::fixed("replicas", 124.0),
];

/// A remote cluster reports neither bytes written nor the newest timestamp.
static REMOTE: [Column; 6] = [
    Column::text("topic"),
    Column::number("partitions", 60.0),
    Column::number("records", 116.0),
    Column::number("records in", 80.0),
    Column::number("size", 84.0),
    Column::fixed("replicas", 124.0),
];
/// The place of each of these in [`COLUMNS`].
const REMOTE_SORTS: [usize; 6] = [0, 1, 2, 3, 5, 7];
/// Topic names keep this width; a narrow view drops the last columns of [`REMOTE`] instead.
const NAME_LEAST: f32 = 150.0;

/// The columns worth showing.
fn columns(ui: &Ui, scene: &Scene<'_>) -> &'static [Column] {
    if scene.is_remote() {
        return fitting_columns(&REMOTE, ui.available_width() - NAME_LEAST);
    }
    if scene.picture.brokers.len() > 1 {
        &COLUMNS
    } else {
        &COLUMNS[..COLUMNS.len() - 1]
    }
}

/// Less room beside the other buttons has none for *Import records*, points.
const IMPORT_FROM: f32 = 400.0;

/// What the rows are sorted by: a column's number.
const BY_NAME: usize = 0;

/// The list and how it is sorted and filtered.
#[derive(Default)]
pub struct TopicList {
    filter: String,
    sort: usize,
    descending: bool,
    ordered: Vec<Row>,
    ordered_for: OrderedFor<Asked>,
}

/// One topic of the list: its place in the picture the list was made from, and its id, which tells whether it
/// is still there. A list of topics themselves would keep whole pictures alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Row {
    place: usize,
    id: TopicId,
}

impl Row {
    /// The topic in a picture that may be newer than the list; `None` if it was deleted since.
    fn of<'a>(&self, topics: &'a [Arc<TopicSnapshot>]) -> Option<&'a Arc<TopicSnapshot>> {
        let same = |topic: &&Arc<TopicSnapshot>| topic.id == self.id;
        topics
            .get(self.place)
            .filter(same)
            .or_else(|| topics.iter().find(same))
    }
}

/// What an ordering was made for.
#[derive(Clone, PartialEq)]
struct Asked {
    filter: String,
    sort: usize,
    descending: bool,
    internal: bool,
}

/// A topic's numbers over all its partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Sums {
    records: u64,
    bytes: u64,
    newest_ms: i64,
}

fn sums(topic: &TopicSnapshot) -> Sums {
    let mut sums = Sums {
        newest_ms: -1,
        ..Sums::default()
    };
    for p in &topic.partitions {
        sums.records += u64::try_from(p.log_end - p.log_start).unwrap_or(0);
        sums.bytes += p.bytes;
        sums.newest_ms = sums.newest_ms.max(p.max_timestamp_ms);
    }
    sums
}

/// Topics whose names contain `filter`, any case, in the order they are in.
fn filtered(topics: &[Arc<TopicSnapshot>], filter: &str, internal: bool) -> Vec<Row> {
    let filter = filter.trim().to_lowercase();
    let wanted = |topic: &TopicSnapshot| {
        (internal || !topic.internal)
            && (filter.is_empty() || topic.name.to_lowercase().contains(&filter))
    };
    (0..)
        .zip(topics)
        .filter(|(_, topic)| wanted(topic))
        .map(|(place, topic)| Row {
            place,
            id: topic.id,
        })
        .collect()
}

/// Orders rows by a column of their topics. `rate` gives records and bytes a second.
fn order(
    rows: &mut [Row],
    topics: &[Arc<TopicSnapshot>],
    sort: usize,
    descending: bool,
    rate: impl Fn(&Arc<TopicSnapshot>) -> (f64, f64),
) {
    if sort != BY_NAME {
        rows.sort_by_cached_key(|row| {
            let topic = &topics[row.place];
            let key = match sort {
                1 => topic.partitions.len() as f64,
                2 => sums(topic).records as f64,
                3 => rate(topic).0,
                4 => rate(topic).1,
                5 => sums(topic).bytes as f64,
                6 => sums(topic).newest_ms as f64,
                _ => badness(topic),
            };
            Key(key)
        });
    }
    if descending {
        rows.reverse();
    }
}

/// How much is wrong with a topic's replicas: without a leader is worse than any number that is under-replicated.
fn badness(topic: &TopicSnapshot) -> f64 {
    let ills = Ills::of(topic.partitions.iter());
    ills.leaderless as f64 * 1e6 + ills.thin as f64
}

/// A number to sort by.
struct Key(f64);

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl TopicList {
    /// Draws the list into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        self.reorder(ui, scene);
        self.head(ui, scene);
        if scene.picture.topics.iter().all(|topic| topic.internal)
            && !scene.state.remembered.internal_topics
        {
            let can = scene.abilities.change_topics.then_some("Create topic");
            if empty(ui, &reported::no_topics(scene.picture), can) {
                scene.state.dialog = Some(Dialog::CreateTopic);
            }
            return;
        }
        match self.sorted_by(scene) {
            2 | 3 if scene.is_remote() => {
                small_wrapped(
                    ui,
                    "klar reads offsets only for topics in view. The others come last, by name.",
                );
            }
            5 => scene.sight(|sight| sight.sizes = true),
            _ => {}
        }
        let table = DataTable::ruled(columns(ui, scene));
        if let Some(column) = table.sortable_header(ui, self.sort, self.descending) {
            // Names read best from A, numbers from the largest.
            self.descending = if self.sort == column {
                !self.descending
            } else {
                column != BY_NAME
            };
            self.sort = column;
        }
        if self.ordered.is_empty() {
            self.nothing(ui, scene);
            return;
        }
        self.rows(ui, scene);
    }

    /// The place in [`COLUMNS`] of the column to sort by.
    fn sorted_by(&self, scene: &Scene<'_>) -> usize {
        if scene.is_remote() {
            REMOTE_SORTS.get(self.sort).copied().unwrap_or(BY_NAME)
        } else {
            self.sort
        }
    }

    /// No topic has this in its name, or only such that are not shown.
    fn nothing(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let hidden = filtered(&scene.picture.topics, &self.filter, true).len() as u64;
        if hidden > 0 {
            let hidden = format::counted(hidden, "internal topic");
            let sentence = format!("Only {hidden} match, and they are not shown.");
            if empty(ui, &sentence, Some("Show internal topics")) {
                scene.state.remembered.internal_topics = true;
            }
        } else if nothing(
            ui,
            &reasons::filtered("topic", &self.filter, "its name"),
            true,
        ) {
            self.filter.clear();
        }
    }

    fn head(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        ui.horizontal(|ui| {
            title(ui, "Topics");
            ui.add_space(space::S);
            let shown = self.ordered.len() as u64;
            let internal = scene.state.remembered.internal_topics;
            let all = if internal {
                scene.picture.topics.len() as u64
            } else {
                scene.census().topics as u64
            };
            let count = if shown == all {
                format::counted(all, "topic")
            } else {
                format!(
                    "{} of {}",
                    format::count(shown),
                    format::counted(all, "topic")
                )
            };
            muted(ui, &count);
            ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
                if scene.shows_changes()
                    && unless(ui, scene.locked(), primary_button, "Create topic").clicked()
                {
                    scene.state.dialog = Some(Dialog::CreateTopic);
                }
                let has_room = ui.available_width() >= IMPORT_FROM;
                if has_room && can_import(scene) && button(ui, "Import records").clicked() {
                    scene.state.dialog = Some(Dialog::ImportRecords(None, None));
                }
                let internal = &mut scene.state.remembered.internal_topics;
                ui.checkbox(internal, "Internal topics");
                let width = (ui.available_width() - space::L).clamp(0.0, theme::size::FILTER);
                let field = search_field(ui, &mut self.filter, "Filter topics", width);
                if std::mem::take(&mut scene.state.focus_filter) {
                    field.request_focus();
                }
            });
        });
        ui.add_space(space::S);
    }

    fn rows(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let theme = Theme::of(ui);
        let mut selected = scene
            .state
            .selection
            .topic()
            .and_then(|name| scene.picture.topic(name))
            .and_then(|topic| self.ordered.iter().position(|row| row.id == topic.id));
        let step = std::mem::take(&mut scene.state.row_step);
        if step != 0 {
            let next = super::page::stepped(selected, step, self.ordered.len());
            selected = Some(next);
            if let Some(topic) = self.ordered[next].of(&scene.picture.topics) {
                scene.state.select(Selection::Topic(topic.name.clone()));
            }
        }
        let rows = TableRows {
            count: self.ordered.len(),
            selected,
            reveal: step != 0,
            pushed: 0,
        };
        let table = DataTable::ruled(columns(ui, scene));
        let clicked = table.scrolling_rows(ui, "topics", &rows, |index| {
            let Some(topic) = self.ordered[index].of(&scene.picture.topics) else {
                return vec![Cell::text("(deleted)").color(theme.muted)];
            };
            scene.sight_topic(&topic.name);
            row(scene, theme, topic)
        });
        if let Some(index) = clicked
            && let Some(topic) = self.ordered[index].of(&scene.picture.topics)
        {
            scene.state.open_topic(&topic.name);
        }
    }

    fn reorder(&mut self, ui: &Ui, scene: &Scene<'_>) {
        let asked = Asked {
            filter: self.filter.clone(),
            sort: self.sorted_by(scene),
            descending: self.descending,
            internal: scene.state.remembered.internal_topics,
        };
        let dance = self.sort != BY_NAME;
        if !self.ordered_for.is_due(ui, scene, asked.clone(), dance) {
            return;
        }
        let topics = &scene.picture.topics;
        let mut rows = filtered(topics, &asked.filter, asked.internal);
        order(&mut rows, topics, asked.sort, asked.descending, |topic| {
            scene.topic_rate(topic)
        });
        if scene.is_remote() && matches!(asked.sort, 2 | 3 | 5) {
            let tallies = scene.census().tallies();
            let is_known = |row: &Row| {
                tallies.get(row.place).is_some_and(|tally| {
                    if asked.sort == 5 {
                        tally.bytes.is_some()
                    } else {
                        tally.has_offsets
                    }
                })
            };
            rows.sort_by_key(|row| (!is_known(row)).then_some(row.place));
        }
        self.ordered = rows;
    }
}

fn row(scene: &Scene<'_>, theme: &Theme, topic: &Arc<TopicSnapshot>) -> Vec<Cell> {
    let name = if scene.is_deleting(&topic.name) {
        Cell::text(format!("{} (deleting)", topic.name)).color(theme.muted)
    } else if topic.internal {
        Cell::text(&topic.name).color(theme.muted)
    } else {
        Cell::text(&topic.name)
    };
    let mut cells = vec![
        name.takes_files(&topic.name),
        Cell::mono(format::count(topic.partitions.len() as u64)),
    ];
    cells.extend(numbers(scene, theme, topic));
    if scene.picture.brokers.len() != 1 || scene.is_remote() {
        let (words, grave) = summary(topic);
        cells.push(Cell::text(words).color(match grave {
            Some(true) => theme.bad,
            Some(false) => theme.warning,
            None => theme.muted,
        }));
    }
    cells
}

/// Returns the cells for records, rates and size.
fn numbers(scene: &Scene<'_>, theme: &Theme, topic: &Arc<TopicSnapshot>) -> Vec<Cell> {
    let number = |has_value: bool, text: String| {
        Cell::mono(text).color(if has_value { theme.text } else { theme.muted })
    };
    if scene.is_remote() {
        let texts = [
            reported::records(topic),
            scene.written(topic),
            reported::size(topic),
        ];
        return texts
            .map(|text| number(text.is_some(), reported::or_dash(text)))
            .into();
    }
    let sums = sums(topic);
    let (records, bytes) = scene.topic_rate(topic);
    vec![
        Cell::mono(format::count(sums.records)),
        number(records > 0.0, format::rate(records)),
        number(bytes > 0.0, format::byte_rate(bytes)),
        Cell::mono(format::bytes(sums.bytes)),
        Cell::mono(format::short_moment(scene.now, sums.newest_ms)).color(theme.muted),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    fn topic(name: &str) -> Arc<TopicSnapshot> {
        Arc::new(TopicSnapshot {
            name: name.into(),
            id: TopicId([name.as_bytes()[0]; 16]),
            internal: name.starts_with("__"),
            replication_factor: 1,
            configs: Default::default(),
            partitions: Vec::new(),
        })
    }

    fn names<'a>(rows: &[Row], topics: &'a [Arc<TopicSnapshot>]) -> Vec<&'a str> {
        let named = |row: &Row| row.of(topics).map(|topic| topic.name.as_str());
        rows.iter().filter_map(named).collect()
    }

    #[test]
    fn filters_any_case_and_hides_internal_topics() {
        let all = [topic("Orders"), topic("__state"), topic("payments")];
        for (filter, internal, expected) in [
            ("", false, vec!["Orders", "payments"]),
            ("", true, vec!["Orders", "__state", "payments"]),
            ("ORD ", false, vec!["Orders"]),
            ("state", false, vec![]),
        ] {
            let kept = filtered(&all, filter, internal);
            assert_eq!(names(&kept, &all), expected, "{filter}");
        }
    }

    #[test]
    fn sorts_by_any_column_and_keeps_names_in_order_among_equals() {
        let all = vec![topic("a"), topic("b"), topic("c")];
        let rate = |topic: &Arc<TopicSnapshot>| match topic.name.as_str() {
            "b" => (5.0, 1.0),
            _ => (0.0, 9.0),
        };
        for (sort, descending, expected) in [
            (BY_NAME, true, ["c", "b", "a"]),
            (3, false, ["a", "c", "b"]),
            (4, false, ["b", "a", "c"]),
        ] {
            let mut rows = filtered(&all, "", false);
            order(&mut rows, &all, sort, descending, rate);
            assert_eq!(names(&rows, &all), expected, "{sort}");
        }
    }

    #[test]
    fn a_row_finds_its_topic_in_a_later_picture() {
        let rows = filtered(&[topic("a"), topic("b"), topic("c")], "", false);
        let later = [topic("b"), topic("c")];
        assert_eq!(names(&rows, &later), ["b", "c"]);
    }
}
