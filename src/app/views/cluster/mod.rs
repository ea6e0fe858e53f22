//! The Cluster view: a diagram of the brokers, the replicas each holds, and the links between them.
//!
//! Guarantees: everything drawn comes from the snapshot, and the cost of a frame depends only on what fits on the
//! screen. The level of detail depends on the available space (lanes of records, then bars, then a heatmap) and is the
//! same on every card.

use std::collections::BTreeMap;

use egui::{Rect, ScrollArea, Sense, Ui, UiBuilder, vec2};
use klar_base::ids::BrokerId;
use klar_inspect::BrokerSnapshot;

use super::MainView;
use super::topics::step_index;
use crate::format;
use crate::input::click_guard;
use crate::query::empty_state::no_filter_match;
use crate::query::replicas::ReplicaDisplayRole;
use crate::query::reported;
use crate::state::{DialogKind, SelectedItem, ViewKey};
use crate::theme::{size, space};
use crate::view_context::ViewContext;
use crate::widgets::{self, lane_paint};

mod broker_page;
mod card;
mod card_header;
mod client_boxes;
mod clients;
pub mod curve;
mod drag;
mod fault_bar;
mod fault_card;
mod groups;
mod header;
pub mod heatmap;
pub mod lanes;
mod layout;
mod legend;
pub mod link_lines;
mod lost_records;
mod metrics;
mod remote;
mod rows;
pub mod state_icon;
mod tiles;

use card::BrokerCard;
use client_boxes::BrokerCards;
use layout::{CardsLayout, DiagramColumns, ReplicaDetailLevel};
use rows::ReplicaRow;

const LEGEND_HEIGHT: f32 = size::CONTROL;

#[derive(Default)]
pub struct ClusterOverview {
    filter: String,
    page: broker_page::BrokerPage,
}

impl MainView for ClusterOverview {
    fn key(&self) -> ViewKey {
        ViewKey::Cluster
    }

    fn name(&self) -> &'static str {
        "Cluster"
    }

    fn nav_count(&self, view: &ViewContext<'_>) -> String {
        format::count(view.snapshot.brokers.len() as u64)
    }

    fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        match open_broker(view) {
            Some(broker) => self.page.draw(ui, view, &broker),
            None if view.is_remote() => self.draw_remote(ui, view),
            None => self.draw_overview(ui, view),
        }
    }
}

/// The broker whose page is open, as long as it belongs to the cluster.
fn open_broker(view: &mut ViewContext<'_>) -> Option<BrokerSnapshot> {
    let open = view.state.open_broker?;
    let found = view.snapshot.broker(open);
    if found.is_none() && view.present.is_none() {
        view.state.open_broker = None;
    }
    found.cloned()
}

impl ClusterOverview {
    /// Draws the overview of all brokers.
    fn draw_overview(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        // Presenter mode shows the diagram without its controls.
        if !view.is_remote() {
            self.draw_header_and_metrics(ui, view);
        }
        ui.add_space(space::S);
        let stepped = step_selection(view);
        let snapshot = view.snapshot.clone();
        let filter = self.filter.trim().to_lowercase();
        let internal = view.state.preferences.internal_topics;
        let rows = rows::rows_by_broker(&snapshot.topics, &filter, internal);
        let replica_counts = snapshot
            .brokers
            .iter()
            .map(|b| heatmap::replica_counts_by_topic(rows_of_broker(&rows, b.id)));
        let replica_counts: Vec<Vec<usize>> = replica_counts.collect();
        let least = CardsLayout::min_height(replica_counts.len()) + LEGEND_HEIGHT;
        let (room, below) = split_off_fault_card(ui, view, &replica_counts, least);
        if room.height() >= least {
            self.draw_diagram(ui, view, &rows, &replica_counts, room);
        } else {
            // Banners leave too little space, so the cards scroll rather than overlap.
            let mut ui = ui.new_child(UiBuilder::new().max_rect(room));
            let scrolled = ScrollArea::vertical().min_scrolled_height(0.0);
            scrolled.show(&mut ui, |ui| {
                let (_, room) = ui.allocate_space(vec2(ui.available_width(), least));
                let layout = self.draw_diagram(ui, view, &rows, &replica_counts, room);
                if let Some(nth) = stepped {
                    ui.scroll_to_rect(layout.cards[nth], None);
                }
            });
        }
        fault_card::draw(ui, view, below);
        ui.allocate_rect(room.union(below), Sense::hover());
    }

    /// Draws the broker cards, the clients beside them and the legend into `room`.
    fn draw_diagram(
        &mut self,
        ui: &mut Ui,
        view: &mut ViewContext<'_>,
        rows: &BTreeMap<BrokerId, Vec<ReplicaRow<'_>>>,
        replica_counts: &[Vec<usize>],
        room: Rect,
    ) -> CardsLayout {
        let snapshot = view.snapshot.clone();
        let (sides, legend_area) = split_off_legend(view, room);
        let area = sides.brokers;
        let layout = CardsLayout::new(area, replica_counts);
        let logs = rows.values().flatten().map(heatmap::log_bytes);
        let largest_log_bytes = logs.max().unwrap_or(0);
        let metrics = lane_paint::metrics(ui.ctx().pixels_per_point());
        let elapsed_ms = view.now.since_us(snapshot.time) / 1_000;
        let counts = link_lines::OccupiedAreas::new(&layout.cards);
        BrokerCards::new(&layout, rows, &counts).draw_clients(ui, view, &sides);
        if !view.is_remote() {
            link_lines::draw(ui, view, &layout, sides.has_groups(), &counts);
        }
        for (broker, rect) in snapshot.brokers.iter().zip(&layout.cards) {
            let card = BrokerCard {
                broker,
                rows: rows_of_broker(rows, broker.id),
                rect: *rect,
                replica_layout: &layout.fit,
                largest_log_bytes,
                metrics: &metrics,
                elapsed_ms,
            };
            card.draw(ui, view);
        }
        drag::draw(ui, view, &layout);
        request_visible_data(view, rows, &layout);
        if rows.is_empty() {
            let below = area.with_min_y(layout.gutter.bottom());
            ui.scope_builder(UiBuilder::new().max_rect(below), |ui| {
                self.draw_empty_state(ui, view);
            });
        }
        let has_multiple_brokers = snapshot.brokers.len() > 1;
        let mut shown = rows.values().flatten();
        let has_reassignment = shown.any(|row| row.role == ReplicaDisplayRole::Adding);
        let legend = legend::DiagramLegend {
            detail: layout.fit.detail,
            is_remote: view.is_remote(),
            has_multiple_brokers,
            has_reassignment,
            largest_log_bytes,
            has_overflow: rows.values().any(|rows| rows.len() > layout.fit.capacity),
        };
        legend.draw(ui, legend_area);
        layout
    }

    /// Draws the title and the metrics of klar's own cluster.
    fn draw_header_and_metrics(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let is_presenting = view.state.presenter.is_on;
        if !is_presenting {
            self.draw_header(ui, view, "Filter by topic");
        }
        click_guard::with_stable_height(ui, "above the cluster", |ui| {
            ui.scope(|ui| {
                ui.spacing_mut().item_spacing.y = space::XS;
                if !is_presenting {
                    metrics::draw(ui, view);
                }
            });
        });
    }
}

fn rows_of_broker<'a, 'b>(
    rows: &'a BTreeMap<BrokerId, Vec<ReplicaRow<'b>>>,
    id: BrokerId,
) -> &'a [ReplicaRow<'b>] {
    rows.get(&id).map_or(&[], Vec::as_slice)
}

/// Splits the area into the diagram's columns and the legend.
fn split_off_legend(view: &ViewContext<'_>, room: Rect) -> (DiagramColumns, Rect) {
    let (area, legend_area) = room.split_top_bottom_at_y(room.bottom() - LEGEND_HEIGHT);
    (
        client_boxes::diagram_columns(view.snapshot, area),
        legend_area,
    )
}

/// Splits the available space into the diagram and, below it, the fault card. The card never reduces the diagram's
/// level of detail or shrinks it below the height `least`.
fn split_off_fault_card(
    ui: &Ui,
    view: &ViewContext<'_>,
    replica_counts: &[Vec<usize>],
    least: f32,
) -> (Rect, Rect) {
    let detail = |room: Rect| {
        let (sides, _) = split_off_legend(view, room);
        std::mem::discriminant(&CardsLayout::new(sides.brokers, replica_counts).fit.detail)
    };
    let whole = ui.available_rect_before_wrap();
    let fits = |less: Rect| less.height() >= least && detail(less) == detail(whole);
    fault_card::split(ui, view, whole, fits)
}

/// Moves the selection through the brokers after an arrow key press. Returns the index of the newly selected broker.
fn step_selection(view: &mut ViewContext<'_>) -> Option<usize> {
    let by = std::mem::take(&mut view.state.row_step);
    let brokers = &view.snapshot.brokers;
    if by == 0 || brokers.is_empty() {
        return None;
    }
    let selected = match view.state.selection {
        SelectedItem::Broker(id) => brokers.iter().position(|broker| broker.id == id),
        _ => None,
    };
    let next = step_index(selected, by, brokers.len());
    view.state.select(SelectedItem::Broker(brokers[next].id));
    Some(next)
}

impl ClusterOverview {
    /// Draws the empty state for when no broker has a replica to show.
    fn draw_empty_state(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        if !self.filter.trim().is_empty() {
            let reason = no_filter_match("topic", &self.filter, "its name");
            if widgets::empty_state(ui, &reason, true) {
                self.filter.clear();
            }
            return;
        }
        let can = view.abilities.change_topics.then_some("Create topic");
        if widgets::placeholder(ui, &reported::no_topics(view.snapshot), can) {
            view.state.dialog = Some(DialogKind::CreateTopic);
        }
    }
}

/// Requests the records that are drawn, so that the next snapshots contain them.
fn request_visible_data(
    view: &mut ViewContext<'_>,
    rows: &BTreeMap<BrokerId, Vec<ReplicaRow<'_>>>,
    layout: &CardsLayout,
) {
    if view.is_remote() {
        let names = rows
            .values()
            .flat_map(|rows| rows.chunk_by(|a, b| a.topic == b.topic));
        match layout.fit.detail {
            // A heatmap shows sizes and no offsets.
            ReplicaDetailLevel::Heatmap(_) => view.mark_visible(|sight| sight.sizes = true),
            _ => names.for_each(|rows| view.mark_topic_visible(rows[0].topic)),
        }
    }
    if layout.fit.detail != ReplicaDetailLevel::Cells {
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
            .or_insert((row.partition, row.max_log_end()));
    }
    let wanted = topics
        .into_iter()
        .map(|(topic, partitions)| lanes::lane_request(topic, partitions.into_values(), count));
    view.focus.lanes.extend(wanted);
}
