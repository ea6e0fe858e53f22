//! The Log tab: every partition as a lane of records that can be zoomed, dragged and followed.
//!
//! This module turns pointer and key input into viewport moves, requests the visible records for the next snapshots,
//! and shows a tooltip for what is under the pointer. `klar_widgets::lane` decides what is drawn.

use std::collections::BTreeMap;
use std::sync::Arc;

use egui::{Rect, Response, Role, Sense, Ui, WidgetInfo, pos2};
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{FactKind, TopicSnapshot};
use klar_query::reported;
use klar_query::transactions::has_transactions;
use klar_widgets::input::click_guard;
use klar_widgets::lane::transactions::TransactionOverlay;
use klar_widgets::lane::viewport::{LaneAlignment, LaneViewport, ViewportBounds};
use klar_widgets::lane::{
    self, LaneDetail, LaneLayout, LaneMetrics, LaneRow, cards, flags, lost, paint,
};
use klar_widgets::theme::{size, space};
use klar_widgets::{button, placeholder, small, small_wrapped};

use super::{log_legend, log_tooltip, log_transactions};
use crate::context::ViewContext;
use crate::context::state::{LaneMove, NavigationTarget, SelectedItem};

const ZOOM_PER_SCROLL_POINT: f32 = 0.005;
const ZOOM_PER_KEY_PRESS: f32 = 1.4;
/// The share of the width that one arrow key press pans.
const PAN_PER_KEY_PRESS: f32 = 0.25;

/// The viewport over one topic's lanes.
pub struct LogTab {
    viewport: Option<LaneViewport>,
    scroll_y: f32,
    /// The selected record that has already been scrolled into view.
    revealed: Option<(PartitionIndex, Offset)>,
    /// Each partition's count of incoming records at the last measurement, for the heatmap.
    previous_records_in: BTreeMap<i32, u64>,
    heat: BTreeMap<i32, f32>,
    heat_measured_at: klar_base::ids::Time,
    /// Whether the topic was ever seen to have transactions. Their space then stays reserved, so that lanes do not jump
    /// as they come and go.
    has_transactions: bool,
}

impl Default for LogTab {
    fn default() -> Self {
        LogTab {
            viewport: None,
            scroll_y: 0.0,
            revealed: None,
            previous_records_in: BTreeMap::new(),
            heat: BTreeMap::new(),
            heat_measured_at: klar_base::ids::Time(0),
            has_transactions: false,
        }
    }
}

impl LogTab {
    /// The hint beside the tabs in three wordings, the longest first.
    pub fn hints(topic: &TopicSnapshot) -> [&'static str; 3] {
        match lane::detail(topic.partitions.len()) {
            LaneDetail::Heatmap => [
                "One square per partition; brighter means more writes",
                "One square per partition",
                "",
            ],
            _ => ["Drag to pan, scroll to zoom", "Scroll to zoom", ""],
        }
    }

    /// Whether the topic has transactions, so that what a consumer sees depends on its isolation level.
    pub fn has_transactions(&self) -> bool {
        self.has_transactions
    }

    /// Draws the tab into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, context: &mut ViewContext<'_>, topic: &Arc<TopicSnapshot>) {
        context.mark_consuming_groups_visible(&topic.name);
        if draw_empty_state(ui, context, topic) {
            return;
        }
        let rect = ui.available_rect_before_wrap();
        let footer = size::CONTROL + space::S;
        let canvas = Rect::from_min_max(rect.min, pos2(rect.right(), rect.bottom() - footer));
        let metrics = paint::metrics(ui.ctx().pixels_per_point());
        let (mut viewport, bounds) = self.sized_viewport(context, topic, canvas, &metrics);
        let response = ui.allocate_rect(canvas, Sense::click_and_drag());
        self.handle_keys(context, &mut viewport, bounds);
        self.scroll_to_selection(context, topic, &mut viewport, bounds);
        self.handle_pointer(ui, &response, &mut viewport, bounds, &metrics);
        viewport.constrain(bounds);
        let wanted = lane::records_to_request(
            &topic.name,
            topic.partitions.iter(),
            &viewport,
            bounds.width,
            &metrics,
        );
        context.focus.lanes.extend(wanted);
        self.has_transactions |= has_transactions(context.snapshot, topic);
        let snapshot = Arc::clone(context.snapshot);
        let shown = self
            .has_transactions
            .then(|| log_transactions::lane_transactions(context, &snapshot, &topic.name));
        let plan = self.paint(ui, context, topic, &viewport, canvas, shown.as_ref());
        self.scroll_y = self
            .scroll_y
            .clamp(0.0, (plan.content_height - plan.lanes.height()).max(0.0));
        set_accessibility_text(context, topic, &response, shown.as_ref());
        let hovered = response.hover_pos().and_then(|at| plan.hotspot_at(at));
        match (hovered, &shown) {
            (Some(extra), Some(shown)) if !response.dragged() => {
                log_transactions::handle_click_and_hover(context, topic, &response, extra, shown);
            }
            _ => handle_click_and_hover(ui, context, topic, &response, &viewport, &plan),
        }
        let footer = Rect::from_min_max(pos2(rect.left(), canvas.bottom()), rect.max);
        ui.scope_builder(egui::UiBuilder::new().max_rect(footer), |ui| {
            self.draw_footer(ui, context, topic, &mut viewport, bounds);
        });
        self.viewport = Some(viewport);
    }

    /// The last frame's viewport, with cells as wide as suits the number of records until the user zooms.
    fn sized_viewport(
        &self,
        context: &ViewContext<'_>,
        topic: &TopicSnapshot,
        canvas: Rect,
        metrics: &LaneMetrics,
    ) -> (LaneViewport, ViewportBounds) {
        let mut viewport = self.viewport.unwrap_or_else(|| {
            let mut viewport = LaneViewport::following(metrics.cell);
            viewport.align = chosen_align(context, topic);
            viewport
        });
        let known = topic.partitions.iter().filter(|p| reported::has_offsets(p));
        let bounds = lane::bounds(known, viewport.align, canvas.width(), metrics);
        let width = cards::fitting_cell_width(bounds);
        let is_new = self.viewport.is_none();
        if lane::detail(topic.partitions.len()) != LaneDetail::Cells {
            if is_new {
                viewport.fit(bounds);
            }
        } else if is_new || width == viewport.cell_width() || !was_just_clicked(context, canvas) {
            viewport.suggest_cell_width(width);
        }
        (viewport, bounds)
    }

    fn handle_keys(
        &mut self,
        context: &mut ViewContext<'_>,
        viewport: &mut LaneViewport,
        bounds: ViewportBounds,
    ) {
        let middle = bounds.width / 2.0;
        match context.state.lane_move.take() {
            None => {}
            Some(LaneMove::Follow) => viewport.follow = true,
            Some(LaneMove::Fit) => {
                viewport.follow = false;
                viewport.fit(bounds);
            }
            Some(LaneMove::ZoomIn) => viewport.zoom(ZOOM_PER_KEY_PRESS, middle, bounds),
            Some(LaneMove::ZoomOut) => viewport.zoom(1.0 / ZOOM_PER_KEY_PRESS, middle, bounds),
            Some(LaneMove::Earlier) => viewport.pan(bounds.width * PAN_PER_KEY_PRESS),
            Some(LaneMove::Later) => viewport.pan(-bounds.width * PAN_PER_KEY_PRESS),
        }
    }

    /// Scrolls to a record that was selected elsewhere, once.
    fn scroll_to_selection(
        &mut self,
        context: &ViewContext<'_>,
        topic: &TopicSnapshot,
        viewport: &mut LaneViewport,
        bounds: ViewportBounds,
    ) {
        let SelectedItem::Record(name, partition, offset) = &context.state.location.selection
        else {
            self.revealed = None;
            return;
        };
        if *name != topic.name || self.revealed == Some((*partition, *offset)) {
            return;
        }
        self.revealed = Some((*partition, *offset));
        let Some(p) = topic.partition(*partition) else {
            return;
        };
        // In the first frame the viewport has not been positioned yet.
        viewport.constrain(bounds);
        let position = offset.0 - lane::anchor(viewport.align, p);
        let x = viewport.x_of(position);
        if x < 0.0 || x > bounds.width {
            viewport.center_on(position, bounds);
        }
    }

    fn handle_pointer(
        &mut self,
        ui: &Ui,
        response: &Response,
        viewport: &mut LaneViewport,
        bounds: ViewportBounds,
        metrics: &LaneMetrics,
    ) {
        if response.dragged() {
            let moved = response.drag_delta();
            if moved.x != 0.0 {
                viewport.pan(moved.x);
            }
            self.scroll_y -= moved.y;
        }
        let Some(at) = response.hover_pos() else {
            return;
        };
        let (scroll, pinch) = ui.input(|input| (input.smooth_scroll_delta(), input.zoom_delta()));
        let x = at.x - response.rect.left() - metrics.label_width;
        if scroll.x != 0.0 {
            viewport.pan(scroll.x);
        }
        if x < 0.0 {
            // Over the labels the rows scroll; over the records the lanes zoom.
            self.scroll_y -= scroll.y;
        } else if scroll.y != 0.0 || pinch != 1.0 {
            viewport.zoom((scroll.y * ZOOM_PER_SCROLL_POINT).exp() * pinch, x, bounds);
        }
    }

    fn paint(
        &mut self,
        ui: &mut Ui,
        context: &ViewContext<'_>,
        topic: &TopicSnapshot,
        viewport: &LaneViewport,
        canvas: Rect,
        transactions: Option<&TransactionOverlay<'_>>,
    ) -> LaneLayout {
        let mut metrics = paint::metrics(ui.ctx().pixels_per_point());
        if cards::shows_cards(viewport) {
            metrics = cards::card_metrics(metrics, topic.partitions.len(), canvas.height());
        }
        if lane::detail(topic.partitions.len()) == LaneDetail::Heatmap {
            self.update_heat(context.now, topic);
        }
        let groups = &context.history.names().groups;
        let flags = flags::for_topic(context.snapshot, &topic.name, groups);
        let flags_of = |index: &PartitionIndex| flags.get(index).map_or(&[][..], Vec::as_slice);
        let rows: Vec<LaneRow<'_>> = topic
            .partitions
            .iter()
            .map(|partition| LaneRow {
                partition,
                lane: context.snapshot.lane(&topic.name, partition.index),
                flags: flags_of(&partition.index),
                heat: self.heat.get(&partition.index.0).copied().unwrap_or(0.0),
            })
            .collect();
        let selected = match &context.state.location.selection {
            SelectedItem::Record(name, partition, offset) if *name == topic.name => {
                Some((*partition, *offset))
            }
            _ => None,
        };
        let drawn = lane::LaneCanvas {
            rect: canvas,
            rows: &rows,
            view: viewport,
            scrolled: self.scroll_y,
            selected,
            keys: &context.state.key_palette,
            transactions,
            metrics: &metrics,
        };
        let mut plan = lane::layout(&drawn);
        let lost = context.state.fault_cards.lost_in_topic(&topic.name);
        lost::add_lost_records(&mut plan, &drawn, lost);
        paint::paint(ui, canvas, &plan, &metrics);
        plan
    }

    /// Measures, about once a second, how busy each partition is compared with the busiest.
    fn update_heat(&mut self, now: klar_base::ids::Time, topic: &TopicSnapshot) {
        const MEASURE_EVERY_US: u64 = 1_000_000;
        if !self.previous_records_in.is_empty()
            && now.since_us(self.heat_measured_at) < MEASURE_EVERY_US
        {
            return;
        }
        self.heat_measured_at = now;
        let first = self.previous_records_in.is_empty();
        let mut incoming = BTreeMap::new();
        for p in &topic.partitions {
            let before = self.previous_records_in.insert(p.index.0, p.records_in);
            // The first measurement has nothing to compare with, so it counts all records so far.
            let before = before.unwrap_or(if first { 0 } else { p.records_in });
            incoming.insert(p.index.0, p.records_in.saturating_sub(before));
        }
        let most = incoming.values().copied().max().unwrap_or(0).max(1) as f32;
        self.heat = incoming
            .into_iter()
            .map(|(index, records)| (index, records as f32 / most))
            .collect();
    }

    fn draw_footer(
        &mut self,
        ui: &mut Ui,
        context: &mut ViewContext<'_>,
        topic: &TopicSnapshot,
        viewport: &mut LaneViewport,
        bounds: ViewportBounds,
    ) {
        let detail = lane::detail(topic.partitions.len());
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let seen_by = context.state.topic_options(&topic.name).seen_by;
            let seen_by = self.has_transactions.then_some(seen_by);
            let has_cards = cards::shows_cards(viewport);
            let knows_logs = context.profile().knows_logs;
            let by_key = context.state.key_palette.colouring(&topic.name).is_by_key();
            ui.scope(|ui| {
                log_legend::draw(ui, detail, has_cards, topic, seen_by, knows_logs, by_key)
            });
            if detail == LaneDetail::Heatmap {
                return;
            }
            ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
                if button(ui, "+").on_hover_text("Zoom in").clicked() {
                    viewport.zoom(ZOOM_PER_KEY_PRESS, bounds.width / 2.0, bounds);
                }
                if button(ui, "−").on_hover_text("Zoom out").clicked() {
                    viewport.zoom(1.0 / ZOOM_PER_KEY_PRESS, bounds.width / 2.0, bounds);
                }
                if button(ui, "Fit").on_hover_text("Zoom to fit (A)").clicked() {
                    viewport.follow = false;
                    viewport.fit(bounds);
                }
                let mut ends = viewport.align == LaneAlignment::Ends;
                if ui
                    .checkbox(&mut ends, "Align ends")
                    .on_hover_text("Put the newest records of all partitions in one column")
                    .changed()
                {
                    viewport.align = if ends {
                        LaneAlignment::Ends
                    } else {
                        LaneAlignment::Offsets
                    };
                    viewport.follow = true;
                    let mut choices = context.state.topic_options(&topic.name);
                    choices.align = Some(viewport.align);
                    context.state.set_topic_options(&topic.name, choices);
                }
                ui.checkbox(&mut viewport.follow, "Follow end")
                    .on_hover_text("Keep the newest records in view (F)");
            });
        });
    }
}

/// Whether the records must keep their places, because the user may be about to click one again.
fn was_just_clicked(view: &ViewContext<'_>, canvas: Rect) -> bool {
    let pointer = view.ctx.input(|input| input.pointer.latest_pos());
    pointer.is_some_and(|at| canvas.contains(at)) && click_guard::is_guarding(view.ctx)
}

fn set_accessibility_text(
    view: &ViewContext<'_>,
    topic: &TopicSnapshot,
    response: &Response,
    shown: Option<&TransactionOverlay<'_>>,
) {
    response.widget_info(|| {
        let mut text = lane::describe(&topic.name, &topic.partitions);
        let groups = &view.history.names().groups;
        for (index, flags) in flags::for_topic(view.snapshot, &topic.name, groups)
            .iter()
            .take(lane::MAX_CELL_ROWS)
        {
            let summary = flags::describe(flags);
            text.push_str(&format!(" Partition {index}: {summary}."));
        }
        for lost in view.state.fault_cards.lost_in_topic(&topic.name) {
            text.push_str(&format!(
                " Partition {}: {}.",
                lost.partition,
                lost.describe()
            ));
        }
        if let Some(shown) = shown {
            text.push_str(&log_transactions::describe(topic, shown));
        }
        WidgetInfo::labeled(Role::Image, true, text)
    });
}

/// Selects what was clicked, and shows a tooltip for what is under the pointer.
fn handle_click_and_hover(
    ui: &Ui,
    context: &mut ViewContext<'_>,
    topic: &TopicSnapshot,
    response: &Response,
    viewport: &LaneViewport,
    plan: &LaneLayout,
) {
    let Some(hit) = response.hover_pos().and_then(|at| plan.hit(viewport, at)) else {
        return;
    };
    let Some(partition) = topic.partition(hit.partition) else {
        return;
    };
    let record = hit
        .offset
        .filter(|offset| (partition.log_start..partition.log_end).contains(offset));
    if response.clicked() {
        let name = topic.name.clone();
        let selection = match record {
            Some(offset) => SelectedItem::Record(name, partition.index, offset),
            None => SelectedItem::Partition(name, partition.index),
        };
        context.state.select(selection);
    }
    if record.is_some() {
        ui.ctx().set_cursor_icon(egui::CursorIcon::PointingHand);
    }
    if response.dragged() {
        return;
    }
    let lane = context.snapshot.lane(&topic.name, partition.index);
    let mut lost = context.state.fault_cards.lost_in_topic(&topic.name);
    let lost = lost.find(|lost| {
        let range = lost.from..lost.below;
        lost.partition == partition.index && hit.offset.is_some_and(|at| range.contains(&at))
    });
    response.clone().on_hover_ui_at_pointer(|ui| {
        let keys = &context.state.key_palette;
        log_tooltip::draw(ui, topic, partition, lane, hit, record, keys);
        if let Some(lost) = lost {
            small(
                ui,
                &format!(
                    "These offsets previously held other records: {}.",
                    lost.describe()
                ),
            );
        }
    });
}

/// How the lanes are aligned: as the user chose for this topic, or else in the way that shows the most.
fn chosen_align(view: &ViewContext<'_>, topic: &TopicSnapshot) -> LaneAlignment {
    let chosen = view.state.topic_options(&topic.name).align;
    chosen.unwrap_or_else(|| lane::default_align(&topic.partitions))
}

/// Explains why a topic has no lanes, and returns true if it has none.
fn draw_empty_state(ui: &mut Ui, view: &mut ViewContext<'_>, topic: &TopicSnapshot) -> bool {
    let partitions = || topic.partitions.iter();
    // Lost records are drawn even where the log is empty.
    let has_lost = view
        .state
        .fault_cards
        .lost_in_topic(&topic.name)
        .next()
        .is_some();
    if let Some(why) = reported::withheld_reason(view.snapshot, FactKind::Records) {
        small_wrapped(ui, &why);
    }
    if has_lost || partitions().any(|p| p.log_end.0 > 0) {
        return false;
    }
    if partitions().all(reported::has_offsets) {
        let can = view.abilities.produce.then_some("Produce a record");
        let sentence = "No records yet. They appear here as they are written.";
        if placeholder(ui, sentence, can) {
            view.state
                .navigate(NavigationTarget::ProduceInto(topic.name.clone()));
        }
    } else if partitions().any(|p| p.leader.is_none()) {
        placeholder(
            ui,
            "Partitions of this topic have no leader, so their records cannot be read.",
            None,
        );
    } else {
        placeholder(
            ui,
            &reported::missing_reason(view.snapshot, FactKind::Offsets),
            None,
        );
    }
    true
}
