//! The Log tab: the whole log to one scale, or zoomed in to lanes of records.
//!
//! This module divides the space and decides which of the two is shown. A small topic opens on its records. Once it has
//! grown, the tab changes to the whole log, but not under the pointer, nor after the user has zoomed, panned or clicked.

use std::sync::Arc;

use egui::{Align, Layout, Rect, Sense, Ui, UiBuilder};
use klar_model::{CommandId, FactKind, TopicSnapshot};
use klar_query::any_group::AnyGroup;
use klar_query::reported;
use klar_widgets::lane::{self, LaneDetail};
use klar_widgets::theme::{self, ColorTheme, log as measure, size, space};
use klar_widgets::{button, button_if, elided_label, placeholder, small_wrapped};

use super::log_facts::{
    LogEndSamples, LogFacts, PartitionMembers, ShownGroup, TopicGroup, offsets_in_log,
};
use super::log_lanes::{LogLanes, set_accessibility_text};
use super::log_overview::{LogOverview, ZoomTarget};
use super::log_skew::PartitionSkew;
use super::{log_deliveries, log_events, log_legend, log_summary};
use crate::components::lag_chart;
use crate::context::ViewContext;
use crate::context::state::{DialogKind, NavigationTarget, SelectedItem};
use crate::features::topics::partitioning;
use crate::features::topics::state::{LaneMove, LogRequests};

/// A topic is small while no partition has more offsets than this.
const SMALL_LOG_OFFSETS: u64 = 64;
/// So many partitions get their rows before the legend and the cards get any room.
pub(super) const ROWS_BEFORE_LEGEND: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum LogZoom {
    /// Nothing has been drawn yet.
    #[default]
    Undecided,
    LanesWhileSmall,
    Lanes,
    WholeLog,
}

#[derive(Default)]
pub struct LogTab {
    zoom: LogZoom,
    lanes: LogLanes,
    group: ShownGroup,
    log_ends: LogEndSamples,
    /// The selection after the last frame. Any other was made elsewhere, and is brought into view.
    seen_selection: SelectedItem,
    /// The last send whose partition was brought into view.
    seen_send: Option<CommandId>,
}

impl LogTab {
    /// The hint beside the tabs in three wordings, the longest first.
    pub fn hints(&self, topic: &TopicSnapshot) -> [&'static str; 3] {
        match lane::detail(topic.partitions.len()) {
            _ if self.zoom == LogZoom::WholeLog => [""; 3],
            LaneDetail::Heatmap => [
                "One square per partition; brighter means more writes",
                "One square per partition",
                "",
            ],
            _ => ["Drag to pan, scroll to zoom", "Scroll to zoom", ""],
        }
    }

    /// Whether transactions are drawn, so that the diagram depends on the isolation level.
    pub fn shows_transactions(&self) -> bool {
        self.zoom != LogZoom::WholeLog && self.lanes.has_transactions
    }

    /// Draws the tab into the rest of the space.
    pub fn draw(&mut self, ui: &mut Ui, view: &mut ViewContext<'_>, topic: &Arc<TopicSnapshot>) {
        view.mark_consuming_groups_visible(&topic.name);
        if draw_empty_state(ui, view, topic) {
            return;
        }

        let rect = ui.available_rect_before_wrap();
        let is_pointed_at = ui
            .ctx()
            .pointer_hover_pos()
            .is_some_and(|at| rect.contains(at));
        let (snapshot, health) = (view.snapshot, view.state.problems.health());
        let groups = TopicGroup::all(snapshot, &health, &topic.name);
        if let Some(name) = LogRequests::of(view.state).group.take() {
            (self.group.name, self.group.is_chosen_by_user) = (name, true);
            self.zoom = LogZoom::WholeLog;
        }
        let group = self.group.update(snapshot, &groups, !is_pointed_at);
        let deliveries = group.map_or(&[][..], |group| group.deliveries(snapshot, &topic.name));
        let facts = LogFacts {
            snapshot,
            topic,
            group,
            deliveries,
            members: PartitionMembers::of(group, &topic.name, deliveries),
            skew: PartitionSkew::of(topic),
            growth: self.log_ends.observe(view.now, topic),
            topic_rate: view.topic_rate(topic).0,
        };

        let (header, rest) = rect.split_top_bottom_at_y(rect.top() + measure::HEADER);
        let (body, footer) = rest.split_top_bottom_at_y(rect.bottom() - size::CONTROL);
        let body = body.with_max_y(body.bottom() - space::S);
        let (keys, can_try) = (&view.state.key_palette, partitioning::can_try(view, topic));
        if log_summary::draw_header(ui, header, &facts, &groups, &mut self.group, keys, can_try) {
            view.state.dialog = Some(DialogKind::AddPartitions(topic.name.clone()));
        }

        let zoom_before = self.zoom;
        let layout = Layout::right_to_left(Align::Center);
        let mut footer = ui.new_child(UiBuilder::new().max_rect(footer).layout(layout));
        self.choose_zoom(view, &facts, is_pointed_at);
        let requested = self
            .draw_zoom_buttons(&mut footer)
            .or(LogRequests::of(view.state).lane_move.take());
        let lane_move = requested.and_then(|requested| self.switch_zoom(requested));
        log_legend::draw_button(&mut footer, self.zoom == LogZoom::WholeLog);

        if self.zoom == LogZoom::WholeLog {
            self.draw_whole_log(ui, &mut footer, view, &facts, body);
        } else {
            let input = self
                .lanes
                .draw(ui, &mut footer, view, &facts, body, lane_move);
            if input.zooms_out_fully {
                self.zoom = LogZoom::WholeLog;
            } else if input.is_used {
                self.zoom = LogZoom::Lanes;
            }
        }

        ui.advance_cursor_after_rect(rect);
        self.seen_selection = view.state.location.selection.clone();
        if self.zoom != zoom_before {
            ui.ctx().request_repaint();
        }
    }

    /// Applies the topic's size, and what other views have asked for.
    fn choose_zoom(
        &mut self,
        view: &mut ViewContext<'_>,
        facts: &LogFacts<'_>,
        is_pointed_at: bool,
    ) {
        let topic = facts.topic;
        let has_cells = lane::detail(topic.partitions.len()) == LaneDetail::Cells;
        // Only the whole log says why records were skipped, and shows those that were deleted unread.
        let is_small = has_cells
            && !facts
                .deliveries
                .iter()
                .any(|known| log_deliveries::has_loss(known))
            && topic.partitions.iter().all(|partition| {
                offsets_in_log(partition).unwrap_or(0) <= SMALL_LOG_OFFSETS
                    && facts
                        .position(partition)
                        .is_none_or(|position| position.deleted_unread.is_zero())
            });
        self.zoom = match self.zoom {
            LogZoom::Undecided if is_small => LogZoom::LanesWhileSmall,
            LogZoom::Undecided => LogZoom::WholeLog,
            LogZoom::LanesWhileSmall if !is_small && !is_pointed_at => LogZoom::WholeLog,
            unchanged => unchanged,
        };

        if LogRequests::of(view.state)
            .topic_to_zoom_in
            .take()
            .is_some_and(|name| name == topic.name)
        {
            self.zoom = LogZoom::Lanes;
        }

        if let Some(sent) = &view.state.produce_sent
            && let Some(Ok(done)) = &sent.result
            && let Some((name, partition, _)) = &done.produced
            && *name == topic.name
            && self.seen_send.replace(sent.id) != Some(sent.id)
        {
            self.lanes.target = Some(ZoomTarget {
                partition: *partition,
                offset: None,
            });
        }

        let selection = &view.state.location.selection;
        if let SelectedItem::Record(name, partition, offset) = selection
            && *name == topic.name
            && *selection != self.seen_selection
        {
            self.zoom = LogZoom::Lanes;
            self.lanes.target = Some(ZoomTarget {
                partition: *partition,
                offset: Some(*offset),
            });
        }
    }

    /// Draws the buttons that have the same places at every zoom, from right to left.
    fn draw_zoom_buttons(&self, ui: &mut Ui) -> Option<LaneMove> {
        let is_zoomed_in = self.zoom != LogZoom::WholeLog;
        let zoom_out =
            |ui: &mut Ui, text| button_if(ui, is_zoomed_in, text, "The whole log is shown.");
        let buttons = [
            (button(ui, "+").on_hover_text("Zoom in"), LaneMove::ZoomIn),
            (
                zoom_out(ui, "−").on_hover_text("Zoom out"),
                LaneMove::ZoomOut,
            ),
            (
                zoom_out(ui, "Whole log").on_hover_text("Zoom to fit (A)"),
                LaneMove::Fit,
            ),
        ];
        buttons
            .into_iter()
            .find_map(|(button, lane_move)| button.clicked().then_some(lane_move))
    }

    /// Changes between the whole log and the lanes. Returns the move if it is one within the lanes instead.
    fn switch_zoom(&mut self, requested: LaneMove) -> Option<LaneMove> {
        match (self.zoom, requested) {
            (_, LaneMove::Fit) => self.zoom = LogZoom::WholeLog,
            (LogZoom::WholeLog, LaneMove::ZoomIn | LaneMove::Follow) => self.zoom = LogZoom::Lanes,
            _ => return Some(requested),
        }
        None
    }

    /// Draws the bars, and below them what the group did, and its lag over time if there is room.
    fn draw_whole_log(
        &mut self,
        ui: &mut Ui,
        footer: &mut Ui,
        view: &mut ViewContext<'_>,
        facts: &LogFacts<'_>,
        mut rect: Rect,
    ) {
        let (topic, theme) = (facts.topic, ColorTheme::of(ui));
        rect = draw_lag_chart(ui, view, facts, rect);
        if !facts.deliveries.is_empty() {
            // In a low view, as above the consume panel, the bars come first.
            let rows = topic.partitions.len().min(ROWS_BEFORE_LEGEND) as f32;
            let bars = measure::COLUMN_TITLES + rows * measure::ROW_MIN + measure::LEGEND_LINE;
            if rect.height() >= bars + log_events::max_height(facts) {
                rect = log_events::draw(ui, view, facts, rect);
            }
            if rect.height() >= bars {
                rect = log_deliveries::draw_legend(ui, rect, facts, false);
            }
        }

        let response = ui.interact(rect, ui.scope_id().with("whole log"), Sense::hover());
        set_accessibility_text(view, topic, &response, None);
        let reveal = match &view.state.location.selection {
            seen if *seen == self.seen_selection => None,
            SelectedItem::Partition(name, index) if *name == topic.name => {
                usize::try_from(index.0).ok()
            }
            _ => None,
        };

        // Zooming in always begins at the default width of cells.
        self.lanes = LogLanes::default();
        let overview = LogOverview::new(facts, rect);
        self.lanes.target = overview.draw(ui, view, reveal);
        if self.lanes.target.is_some() {
            self.zoom = LogZoom::Lanes;
        }

        let gesture = if overview.scrolls {
            "Double-click"
        } else {
            "Scroll"
        };
        let hint = match lane::detail(topic.partitions.len()) {
            LaneDetail::Cells => format!("{gesture} to zoom in on single records."),
            LaneDetail::Bars => format!("{gesture} to zoom in on offsets."),
            LaneDetail::Heatmap => format!("{gesture} for a heatmap of all partitions."),
        };
        footer.with_layout(Layout::left_to_right(Align::Center), |ui| {
            elided_label(ui, &hint, theme::small(), theme.muted);
        });
    }
}

/// Draws the group's lag over time at the bottom of `rect` if there is room, and returns the space above it.
fn draw_lag_chart(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    facts: &LogFacts<'_>,
    rect: Rect,
) -> Rect {
    let events = if facts.deliveries.is_empty() {
        0.0
    } else {
        measure::LEGEND_LINE + log_events::max_height(facts)
    };
    let room = rect.height() - events - measure::COLUMN_TITLES - space::M;
    let spare = |row: f32| room - row * facts.topic.partitions.len() as f32;
    let group = match facts.group.map(|shown| shown.group) {
        Some(AnyGroup::Consumer(group))
            if spare(measure::ROW_WITH_FLAG) >= lag_chart::MIN_HEIGHT =>
        {
            group
        }
        _ => return rect,
    };

    let height = spare(measure::ROW_MAX).max(lag_chart::MIN_HEIGHT);
    let chart = rect.with_min_y(rect.bottom() - height);
    let above = rect.with_max_y(chart.top() - space::M);
    ui.painter().hline(
        rect.x_range(),
        above.bottom(),
        ColorTheme::of(ui).hairline(),
    );

    view.mark_group_visible(&group.group);
    let mut ui = ui.new_child(UiBuilder::new().max_rect(chart));
    lag_chart::draw(
        &mut ui,
        view,
        group,
        Some(&facts.topic.name),
        height.min(measure::CHART_MAX),
    );
    above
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
