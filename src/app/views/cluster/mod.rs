//! The cluster as one picture: its brokers, the replicas each holds, and the links between them.
//!
//! Guarantees: everything drawn is in the picture; a frame's cost depends on what fits the screen. The level of detail
//! depends on the room: lanes of records, then bars, then a heatmap, the same on every card.

use std::collections::BTreeMap;

use egui::{Align, Layout as Place, Rect, ScrollArea, Sense, Ui, UiBuilder, vec2};
use klar_base::ids::BrokerId;
use klar_inspect::{BrokerSnapshot, Command};

use super::View;
use super::topics::stepped;
use crate::format;
use crate::input::steady;
use crate::query::nothing::filtered;
use crate::query::replicas::ReplicaRole;
use crate::query::reported;
use crate::scene::Scene;
use crate::state::{Dialog, Selection, ViewKey};
use crate::theme::{self, Theme, cluster as measure, size, space};
use crate::widgets::{self, lane_paint};

mod broker_page;
mod card;
mod clients;
pub mod curve;
mod drag;
mod ends;
mod fault_bar;
mod fault_card;
mod groups;
mod head;
pub mod heatmap;
pub mod lanes;
mod layout;
mod legend;
mod lost;
mod marks;
mod metrics;
mod remote;
mod rows;
pub mod state_mark;
mod tiles;
pub mod wires;

use card::Card;
use ends::Cards;
use layout::{Detail, Layout, Sides};
use rows::Row;

/// Height of the legend below the picture.
const LEGEND: f32 = size::CONTROL;

/// The Cluster view.
#[derive(Default)]
pub struct Cluster {
    filter: String,
    page: broker_page::BrokerPage,
}

impl View for Cluster {
    fn key(&self) -> ViewKey {
        ViewKey::Cluster
    }

    fn name(&self) -> &'static str {
        "Cluster"
    }

    fn live(&self, scene: &Scene<'_>) -> String {
        format::count(scene.picture.brokers.len() as u64)
    }

    fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        match open_broker(scene) {
            Some(broker) => self.page.draw(ui, scene, &broker),
            None if scene.is_remote() => self.remote(ui, scene),
            None => self.picture(ui, scene),
        }
    }
}

/// The broker whose page is open, as long as it belongs to the cluster.
fn open_broker(scene: &mut Scene<'_>) -> Option<BrokerSnapshot> {
    let open = scene.state.open_broker?;
    let found = scene.picture.broker(open);
    if found.is_none() && scene.present.is_none() {
        scene.state.open_broker = None;
    }
    found.cloned()
}

impl Cluster {
    /// All brokers at once.
    fn picture(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        // An audience is shown the picture, not what can be done to it.
        if !scene.is_remote() {
            self.above(ui, scene);
        }
        ui.add_space(space::S);
        let stepped = step(scene);
        let picture = scene.picture.clone();
        let filter = self.filter.trim().to_lowercase();
        let internal = scene.state.remembered.internal_topics;
        let rows = rows::rows(&picture.topics, &filter, internal);
        let held = picture
            .brokers
            .iter()
            .map(|b| heatmap::by_topic(rows_of(&rows, b.id)));
        let held: Vec<Vec<usize>> = held.collect();
        let least = Layout::least_height(held.len()) + LEGEND;
        let (room, below) = split(ui, scene, &held, least);
        if room.height() >= least {
            self.diagram(ui, scene, &rows, &held, room);
        } else {
            // Banners have taken the room: the cards scroll rather than overlap.
            let mut ui = ui.new_child(UiBuilder::new().max_rect(room));
            let scrolled = ScrollArea::vertical().min_scrolled_height(0.0);
            scrolled.show(&mut ui, |ui| {
                let (_, room) = ui.allocate_space(vec2(ui.available_width(), least));
                let layout = self.diagram(ui, scene, &rows, &held, room);
                if let Some(nth) = stepped {
                    ui.scroll_to_rect(layout.cards[nth], None);
                }
            });
        }
        fault_card::draw(ui, scene, below);
        ui.allocate_rect(room.union(below), Sense::hover());
    }

    /// Draws the cards, what stands beside them and the legend into `room`.
    fn diagram(
        &mut self,
        ui: &mut Ui,
        scene: &mut Scene<'_>,
        rows: &BTreeMap<BrokerId, Vec<Row<'_>>>,
        held: &[Vec<usize>],
        room: Rect,
    ) -> Layout {
        let picture = scene.picture.clone();
        let (sides, foot) = parts(scene, room);
        let area = sides.brokers;
        let layout = Layout::new(area, held);
        let logs = rows.values().flatten().map(heatmap::log_bytes);
        let largest = logs.max().unwrap_or(0);
        let metrics = lane_paint::metrics(ui.ctx().pixels_per_point());
        let passed_ms = scene.now.since_us(picture.time) / 1_000;
        let counts = wires::Counts::beside(&layout.cards);
        Cards::new(&layout, rows, &counts).surround(ui, scene, &sides);
        if !scene.is_remote() {
            wires::draw(ui, scene, &layout, sides.have_groups(), &counts);
        }
        for (broker, rect) in picture.brokers.iter().zip(&layout.cards) {
            let card = Card {
                broker,
                rows: rows_of(rows, broker.id),
                rect: *rect,
                fit: &layout.fit,
                largest,
                metrics: &metrics,
                passed_ms,
            };
            card.draw(ui, scene);
        }
        marks::draw(ui, scene, rows, &layout);
        drag::draw(ui, scene, &layout);
        look_at(scene, rows, &layout);
        if rows.is_empty() {
            let below = area.with_min_y(layout.gutter.bottom());
            ui.scope_builder(UiBuilder::new().max_rect(below), |ui| {
                self.nothing_held(ui, scene);
            });
        }
        let several = picture.brokers.len() > 1;
        let mut shown = rows.values().flatten();
        let moving = shown.any(|row| row.role == ReplicaRole::Adding);
        let legend = legend::Legend {
            detail: layout.fit.detail,
            is_remote: scene.is_remote(),
            several,
            moving,
            largest,
            full: rows.values().any(|rows| rows.len() > layout.fit.room),
        };
        legend.draw(ui, foot);
        layout
    }

    /// The title and the metrics of klar's own cluster.
    fn above(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let presents = scene.state.presenting.is_on;
        if !presents {
            self.head(ui, scene, "Filter by topic");
        }
        steady::height(ui, "above the cluster", |ui| {
            ui.scope(|ui| {
                ui.spacing_mut().item_spacing.y = space::XS;
                if !presents {
                    metrics::draw(ui, scene);
                }
            });
        });
    }
}

fn rows_of<'a, 'b>(rows: &'a BTreeMap<BrokerId, Vec<Row<'b>>>, id: BrokerId) -> &'a [Row<'b>] {
    rows.get(&id).map_or(&[], Vec::as_slice)
}

/// The sides of the picture, and the room of its legend.
fn parts(scene: &Scene<'_>, room: Rect) -> (Sides, Rect) {
    let (area, foot) = room.split_top_bottom_at_y(room.bottom() - LEGEND);
    (ends::sides(scene.picture, area), foot)
}

/// The room of the picture, and below it that of a fault's card, which costs the picture neither detail nor its `least` height.
fn split(ui: &Ui, scene: &Scene<'_>, held: &[Vec<usize>], least: f32) -> (Rect, Rect) {
    let detail = |room: Rect| {
        let (sides, _) = parts(scene, room);
        std::mem::discriminant(&Layout::new(sides.brokers, held).fit.detail)
    };
    let whole = ui.available_rect_before_wrap();
    let fits = |less: Rect| less.height() >= least && detail(less) == detail(whole);
    fault_card::split(ui, scene, whole, fits)
}

/// Moves the selection through the brokers as the arrow keys asked. Returns the place of the broker it moved to.
fn step(scene: &mut Scene<'_>) -> Option<usize> {
    let by = std::mem::take(&mut scene.state.row_step);
    let brokers = &scene.picture.brokers;
    if by == 0 || brokers.is_empty() {
        return None;
    }
    let selected = match scene.state.selection {
        Selection::Broker(id) => brokers.iter().position(|broker| broker.id == id),
        _ => None,
    };
    let next = stepped(selected, by, brokers.len());
    scene.state.select(Selection::Broker(brokers[next].id));
    Some(next)
}

impl Cluster {
    fn head(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, hint: &str) {
        ui.horizontal(|ui| {
            widgets::title(ui, "Cluster");
            ui.add_space(space::S);
            let [least, most] = measure::FILTER;
            let width = (ui.available_width() / 5.0).clamp(least, most);
            let field = widgets::search_field(ui, &mut self.filter, hint, width);
            if std::mem::take(&mut scene.state.focus_filter) {
                field.request_focus();
            }
            let (topics, partitions) = (scene.census().topics, scene.census().partitions);
            let words = format!(
                "{} · {}",
                format::counted(topics as u64, "topic"),
                format::counted(partitions as u64, "partition")
            );
            ui.with_layout(Place::right_to_left(Align::Center), |ui| {
                if scene.abilities.break_things {
                    if widgets::button(ui, "Add a broker").clicked() {
                        scene.send(Command::AddBroker);
                    }
                    if widgets::button(ui, "Pull the plug").clicked() {
                        scene.state.dialog = Some(Dialog::PullPlug);
                    }
                }
                keys_and(ui, scene, &words);
            });
        });
    }
}

/// The legend of keys, and beside it `words` as long as enough keys can be named.
fn keys_and(ui: &mut Ui, scene: &mut Scene<'_>, words: &str) {
    let theme = Theme::of(ui);
    let painter = ui.painter();
    let words = painter.layout_no_wrap(words.to_owned(), theme::small(), theme.muted);
    let (room, wanted) = (ui.available_width(), words.size().x + space::M);
    let has_keys = scene
        .picture
        .lanes
        .iter()
        .any(|lane| !lane.cells.is_empty());
    let both = room >= wanted + if has_keys { measure::LEGEND } else { 0.0 };
    if has_keys {
        let room = room - if both { wanted } else { 0.0 };
        widgets::key_legend(ui, &mut scene.state.record_keys, room);
    }
    if both {
        ui.with_layout(Place::left_to_right(Align::Center), |ui| {
            ui.add(egui::Label::new(words));
        });
    }
}

impl Cluster {
    /// No broker holds anything to be shown.
    fn nothing_held(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        if !self.filter.trim().is_empty() {
            let reason = filtered("topic", &self.filter, "its name");
            if widgets::nothing(ui, &reason, true) {
                self.filter.clear();
            }
            return;
        }
        let can = scene.abilities.change_topics.then_some("Create topic");
        if widgets::empty(ui, &reported::no_topics(scene.picture), can) {
            scene.state.dialog = Some(Dialog::CreateTopic);
        }
    }
}

/// Asks the next pictures for the records that are drawn.
fn look_at(scene: &mut Scene<'_>, rows: &BTreeMap<BrokerId, Vec<Row<'_>>>, layout: &Layout) {
    if scene.is_remote() {
        let names = rows
            .values()
            .flat_map(|rows| rows.chunk_by(|a, b| a.topic == b.topic));
        match layout.fit.detail {
            // A heatmap shows sizes and no offsets.
            Detail::Heatmap(_) => scene.sight(|sight| sight.sizes = true),
            _ => names.for_each(|rows| scene.sight_topic(rows[0].topic)),
        }
    }
    if layout.fit.detail != Detail::Cells {
        return;
    }
    let Some(card) = layout.cards.first() else {
        return;
    };
    let count = (card.width() / crate::theme::lane::CELL) as i64;
    let mut topics: BTreeMap<&str, BTreeMap<_, _>> = BTreeMap::new();
    for row in rows.values().flatten() {
        let partitions = topics.entry(row.topic).or_default();
        partitions
            .entry(row.partition.index)
            .or_insert((row.partition, row.furthest()));
    }
    let wanted = topics
        .into_iter()
        .map(|(topic, partitions)| lanes::wanted(topic, partitions.into_values(), count));
    scene.focus.lanes.extend(wanted);
}
