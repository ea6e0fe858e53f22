//! The Log tab: every partition as a lane of records that can be zoomed, dragged and followed.
//!
//! Turns pointer and keys into moves of the viewport, asks pictures for the records in sight, and says
//! in a tooltip what lies under the pointer. What is drawn is decided in `widgets::lane`.

use std::collections::BTreeMap;
use std::sync::Arc;

use egui::{Rect, Response, Role, Sense, Ui, WidgetInfo, pos2};
use klar_base::ids::{Offset, PartitionIndex};
use klar_inspect::{Fact, TopicSnapshot};

use super::{log_legend, log_tooltip, log_transactions};
use crate::format;
use crate::query::reported;
use crate::query::transactions::has_some;
use crate::scene::Scene;
use crate::state::{LaneMove, Selection};
use crate::theme::{Theme, size, space};
use crate::widgets::lane::{self, Detail, Metrics, Plan, Row};
use crate::widgets::lane_spans::Transactions;
use crate::widgets::lane_view::{Align, Bounds, Viewport};
use crate::widgets::{button, empty, lane_flags, lane_lost, small};
use crate::widgets::{lane_paint, small_wrapped};

/// How much one point of scrolling zooms.
const ZOOM_A_POINT: f32 = 0.005;
/// How much one press of a zoom key zooms.
const ZOOM_A_PRESS: f32 = 1.4;
/// Share of the width one press of an arrow moves.
const PAN_A_PRESS: f32 = 0.25;

/// The viewport over one topic's lanes.
pub struct LogTab {
    view: Option<Viewport>,
    scrolled: f32,
    /// Offsets in sight in the last frame, and the width they had.
    seen: Option<(i64, i64)>,
    /// Bring the selected record into sight once.
    revealed: Option<(PartitionIndex, Offset)>,
    /// What came in before, per partition, for the heatmap.
    counted: BTreeMap<i32, u64>,
    heat: BTreeMap<i32, f32>,
    heat_since: klar_base::ids::Time,
    /// The topic has transactions. Once seen, their place is kept: lanes must not jump as they come and go.
    has_transactions: bool,
}

impl Default for LogTab {
    fn default() -> Self {
        LogTab {
            view: None,
            scrolled: 0.0,
            seen: None,
            revealed: None,
            counted: BTreeMap::new(),
            heat: BTreeMap::new(),
            heat_since: klar_base::ids::Time(0),
            has_transactions: false,
        }
    }
}

impl LogTab {
    /// What is in sight of what there is, and how to move: the line beside the tabs, at length and shorter.
    pub fn hint(&self, topic: &TopicSnapshot) -> [String; 3] {
        let detail = lane::detail(topic.partitions.len());
        if detail == Detail::Heatmap {
            let squares = "one square a partition".to_owned();
            let brighter = format!("{squares}, brighter where more comes in");
            return [brighter, squares, String::new()];
        }
        let known = || topic.partitions.iter().filter(|p| reported::has_offsets(p));
        let first = known().map(|p| p.log_start.0).min();
        let end = known().map(|p| p.log_end.0).max();
        let moves = "drag to pan, scroll to zoom, F follow end";
        match (self.seen, first, end, self.view) {
            (Some((from, to)), Some(first), Some(end), Some(view))
                if view.align == Align::Offsets =>
            {
                let shown = format!(
                    "offset {} – {} of {} – {}",
                    format::signed(from.max(0)),
                    format::signed(to),
                    format::signed(first),
                    format::signed(end),
                );
                [format!("{shown} · {moves}"), shown, String::new()]
            }
            _ => [moves.to_owned(), "F follow end".to_owned(), String::new()],
        }
    }

    /// Whether what readers are given differs.
    pub fn has_transactions(&self) -> bool {
        self.has_transactions
    }

    /// Draws the tab into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>, topic: &Arc<TopicSnapshot>) {
        scene.sight_readers(&topic.name);
        if nothing_to_draw(ui, scene, topic) {
            return;
        }
        let rect = ui.available_rect_before_wrap();
        let footer = size::CONTROL + space::S;
        let canvas = Rect::from_min_max(rect.min, pos2(rect.right(), rect.bottom() - footer));
        let metrics = lane_paint::metrics(ui.ctx().pixels_per_point());
        let mut view = self.view.unwrap_or_else(|| {
            let mut view = Viewport::following(metrics.cell);
            view.align = chosen_align(scene, topic);
            view
        });
        let bounds = lane::bounds(
            topic.partitions.iter().filter(|p| reported::has_offsets(p)),
            view.align,
            canvas.width(),
            &metrics,
        );
        if self.view.is_none() && lane::detail(topic.partitions.len()) != Detail::Cells {
            view.fit(bounds);
        }
        let response = ui.allocate_rect(canvas, Sense::click_and_drag());
        self.keys(scene, &mut view, bounds);
        self.reveal(scene, topic, &mut view, bounds);
        self.pointer(ui, &response, &mut view, bounds, &metrics);
        view.settle(bounds);
        self.seen = Some({
            let (from, to) = view.visible(bounds.width);
            (from, to.min(bounds.end.max(from)))
        });
        let wanted = lane::wanted(
            &topic.name,
            topic.partitions.iter(),
            &view,
            bounds.width,
            &metrics,
        );
        scene.focus.lanes.extend(wanted);
        self.has_transactions |= has_some(scene.picture, topic);
        let picture = Arc::clone(scene.picture);
        let shown = self
            .has_transactions
            .then(|| log_transactions::shown(scene, &picture, &topic.name));
        let plan = self.paint(ui, scene, topic, &view, canvas, shown.as_ref());
        self.scrolled = self
            .scrolled
            .clamp(0.0, (plan.content_height - plan.lanes.height()).max(0.0));
        describe(scene, topic, &response, shown.as_ref());
        let pointed = response.hover_pos().and_then(|at| plan.extra(at));
        match (pointed, &shown) {
            (Some(extra), Some(shown)) if !response.dragged() => {
                log_transactions::answer(scene, topic, &response, extra, shown);
            }
            _ => answer(ui, scene, topic, &response, &view, &plan),
        }
        let footer = Rect::from_min_max(pos2(rect.left(), canvas.bottom()), rect.max);
        ui.scope_builder(egui::UiBuilder::new().max_rect(footer), |ui| {
            self.footer(ui, scene, topic, &mut view, bounds);
        });
        self.view = Some(view);
    }

    fn keys(&mut self, scene: &mut Scene<'_>, view: &mut Viewport, bounds: Bounds) {
        let middle = bounds.width / 2.0;
        match scene.state.lane_move.take() {
            None => {}
            Some(LaneMove::Follow) => view.follow = true,
            Some(LaneMove::Fit) => {
                view.follow = false;
                view.fit(bounds);
            }
            Some(LaneMove::ZoomIn) => view.zoom(ZOOM_A_PRESS, middle, bounds),
            Some(LaneMove::ZoomOut) => view.zoom(1.0 / ZOOM_A_PRESS, middle, bounds),
            Some(LaneMove::Earlier) => view.pan(bounds.width * PAN_A_PRESS),
            Some(LaneMove::Later) => view.pan(-bounds.width * PAN_A_PRESS),
        }
    }

    /// Brings a record that was selected elsewhere into sight, once.
    fn reveal(
        &mut self,
        scene: &Scene<'_>,
        topic: &TopicSnapshot,
        view: &mut Viewport,
        bounds: Bounds,
    ) {
        let Selection::Record(name, partition, offset) = &scene.state.selection else {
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
        // In the first frame the viewport has not been put anywhere yet.
        view.settle(bounds);
        let position = offset.0 - lane::anchor(view.align, p);
        let x = view.x_of(position);
        if x < 0.0 || x > bounds.width {
            view.show(position, bounds);
        }
    }

    fn pointer(
        &mut self,
        ui: &Ui,
        response: &Response,
        view: &mut Viewport,
        bounds: Bounds,
        metrics: &Metrics,
    ) {
        if response.dragged() {
            let moved = response.drag_delta();
            if moved.x != 0.0 {
                view.pan(moved.x);
            }
            self.scrolled -= moved.y;
        }
        let Some(at) = response.hover_pos() else {
            return;
        };
        let (scroll, pinch) = ui.input(|input| (input.smooth_scroll_delta(), input.zoom_delta()));
        let x = at.x - response.rect.left() - metrics.label_width;
        if scroll.x != 0.0 {
            view.pan(scroll.x);
        }
        if x < 0.0 {
            // Over the labels the rows scroll; over the records the lanes zoom.
            self.scrolled -= scroll.y;
        } else if scroll.y != 0.0 || pinch != 1.0 {
            view.zoom((scroll.y * ZOOM_A_POINT).exp() * pinch, x, bounds);
        }
    }

    fn paint(
        &mut self,
        ui: &Ui,
        scene: &Scene<'_>,
        topic: &TopicSnapshot,
        view: &Viewport,
        canvas: Rect,
        transactions: Option<&Transactions<'_>>,
    ) -> Plan {
        let theme = Theme::of(ui);
        let metrics = &lane_paint::metrics(ui.ctx().pixels_per_point());
        if lane::detail(topic.partitions.len()) == Detail::Heatmap {
            self.warm(scene.now, topic);
        }
        let flags = lane_flags::of_topic(&scene.picture.groups, &topic.name);
        let flags_of = |index: &PartitionIndex| flags.get(index).map_or(&[][..], Vec::as_slice);
        let rows: Vec<Row<'_>> = topic
            .partitions
            .iter()
            .map(|partition| Row {
                partition,
                lane: scene.picture.lane(&topic.name, partition.index),
                flags: flags_of(&partition.index),
                heat: self.heat.get(&partition.index.0).copied().unwrap_or(0.0),
            })
            .collect();
        let selected = match &scene.state.selection {
            Selection::Record(name, partition, offset) if *name == topic.name => {
                Some((*partition, *offset))
            }
            _ => None,
        };
        let drawn = lane::Canvas {
            rect: canvas,
            rows: &rows,
            view,
            scrolled: self.scrolled,
            selected,
            keys: &scene.state.record_keys,
            transactions,
            metrics,
        };
        let mut plan = lane::plan(&drawn);
        let lost = scene.state.fault_cards.lost_of(&topic.name);
        lane_lost::plan(&mut plan, &drawn, lost);
        lane_paint::paint(&ui.painter().with_clip_rect(canvas), &plan, metrics, theme);
        plan
    }

    /// How busy each partition is compared with the busiest, measured about once a second.
    fn warm(&mut self, now: klar_base::ids::Time, topic: &TopicSnapshot) {
        const MEASURE_EVERY_US: u64 = 1_000_000;
        if !self.counted.is_empty() && now.since_us(self.heat_since) < MEASURE_EVERY_US {
            return;
        }
        self.heat_since = now;
        let first = self.counted.is_empty();
        let mut came = BTreeMap::new();
        for p in &topic.partitions {
            let before = self.counted.insert(p.index.0, p.records_in);
            // The first time there is nothing to compare with: what is in the log counts.
            let before = before.unwrap_or(if first { 0 } else { p.records_in });
            came.insert(p.index.0, p.records_in.saturating_sub(before));
        }
        let most = came.values().copied().max().unwrap_or(0).max(1) as f32;
        self.heat = came
            .into_iter()
            .map(|(index, records)| (index, records as f32 / most))
            .collect();
    }

    fn footer(
        &mut self,
        ui: &mut Ui,
        scene: &mut Scene<'_>,
        topic: &TopicSnapshot,
        view: &mut Viewport,
        bounds: Bounds,
    ) {
        let detail = lane::detail(topic.partitions.len());
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let seen_by = scene.state.choices(&topic.name).seen_by;
            let seen_by = self.has_transactions.then_some(seen_by);
            ui.scope(|ui| log_legend::draw(ui, detail, topic, seen_by, scene.is_remote()));
            if detail == Detail::Heatmap {
                return;
            }
            ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
                if button(ui, "+").on_hover_text("Zoom in").clicked() {
                    view.zoom(ZOOM_A_PRESS, bounds.width / 2.0, bounds);
                }
                if button(ui, "−").on_hover_text("Zoom out").clicked() {
                    view.zoom(1.0 / ZOOM_A_PRESS, bounds.width / 2.0, bounds);
                }
                if button(ui, "Fit")
                    .on_hover_text("Show whole logs (A)")
                    .clicked()
                {
                    view.follow = false;
                    view.fit(bounds);
                }
                let mut ends = view.align == Align::Ends;
                if ui
                    .checkbox(&mut ends, "Align ends")
                    .on_hover_text("Put the newest records of all partitions in one column")
                    .changed()
                {
                    view.align = if ends { Align::Ends } else { Align::Offsets };
                    view.follow = true;
                    let mut choices = scene.state.choices(&topic.name);
                    choices.align = Some(view.align);
                    scene.state.set_choices(&topic.name, choices);
                }
                ui.checkbox(&mut view.follow, "Follow end")
                    .on_hover_text("Keep the newest records in sight (F)");
            });
        });
    }
}

/// The text alternative.
fn describe(
    scene: &Scene<'_>,
    topic: &TopicSnapshot,
    response: &Response,
    shown: Option<&Transactions<'_>>,
) {
    response.widget_info(|| {
        let mut text = lane::describe(&topic.name, &topic.partitions);
        for (index, flags) in lane_flags::of_topic(&scene.picture.groups, &topic.name)
            .iter()
            .take(lane::CELL_ROWS)
        {
            let words = lane_flags::describe(flags);
            text.push_str(&format!(" Partition {index}: {words}."));
        }
        for lost in scene.state.fault_cards.lost_of(&topic.name) {
            text.push_str(&format!(" Partition {}: {}.", lost.partition, lost.words()));
        }
        if let Some(shown) = shown {
            text.push_str(&log_transactions::describe(topic, shown));
        }
        WidgetInfo::labeled(Role::Image, true, text)
    });
}

/// What a click selects, and what is said of what the pointer is over.
fn answer(
    ui: &Ui,
    scene: &mut Scene<'_>,
    topic: &TopicSnapshot,
    response: &Response,
    view: &Viewport,
    plan: &Plan,
) {
    let Some(hit) = response.hover_pos().and_then(|at| plan.hit(view, at)) else {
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
            Some(offset) => Selection::Record(name, partition.index, offset),
            None => Selection::Partition(name, partition.index),
        };
        scene.state.select(selection);
    }
    if record.is_some() {
        ui.ctx().set_cursor_icon(egui::CursorIcon::PointingHand);
    }
    if response.dragged() {
        return;
    }
    let lane = scene.picture.lane(&topic.name, partition.index);
    let mut lost = scene.state.fault_cards.lost_of(&topic.name);
    let lost = lost.find(|lost| {
        let range = lost.from..lost.below;
        lost.partition == partition.index && hit.offset.is_some_and(|at| range.contains(&at))
    });
    response.clone().on_hover_ui_at_pointer(|ui| {
        log_tooltip::draw(ui, topic, partition, lane, hit, record);
        if let Some(lost) = lost {
            small(ui, &format!("Older records were here: {}.", lost.words()));
        }
    });
}

/// What lanes line up at: as chosen for this topic, else what shows most.
fn chosen_align(scene: &Scene<'_>, topic: &TopicSnapshot) -> Align {
    let chosen = scene.state.choices(&topic.name).align;
    chosen.unwrap_or_else(|| lane::natural_align(&topic.partitions))
}

/// Says why a topic has no lanes, if it has none.
fn nothing_to_draw(ui: &mut Ui, scene: &mut Scene<'_>, topic: &TopicSnapshot) -> bool {
    let partitions = || topic.partitions.iter();
    // Lost records are drawn even where the log is empty.
    let has_lost = scene
        .state
        .fault_cards
        .lost_of(&topic.name)
        .next()
        .is_some();
    if let Some(why) = reported::absent(scene.picture, Fact::Records) {
        small_wrapped(ui, &why);
    }
    if has_lost || partitions().any(|p| p.log_end.0 > 0) {
        return false;
    }
    if partitions().all(reported::has_offsets) {
        let can = scene.abilities.produce.then_some("Write a record");
        let sentence = "No records yet: each appears here as it lands on disk.";
        if empty(ui, sentence, can) {
            scene.state.produce_into(&topic.name);
        }
    } else if partitions().any(|p| p.leader.is_none()) {
        empty(
            ui,
            "Partitions of this topic have no leader, so their records cannot be read.",
            None,
        );
    } else {
        empty(ui, &reported::missing(scene.picture, Fact::Offsets), None);
    }
    true
}
