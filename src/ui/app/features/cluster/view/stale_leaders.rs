//! The lane of a replica that still acts as the leader after it was replaced, and the records that it drops when it
//! finds out.
//!
//! Such a lane shows the log as its own broker sees it. Its columns therefore do not line up with the other replicas'.

use std::collections::BTreeMap;
use std::time::Duration;

use egui::{Rect, Ui, pos2, vec2};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::{ClusterSnapshot, EventKind, PartitionSnapshot, RecordCount, RecordLane};
use klar_widgets::lane::LaneMetrics;
use klar_widgets::record_card::{CardStyle, RecordCard};
use klar_widgets::theme::{self, ColorTheme, cluster as measure, radius, space};

use super::lanes::{self, LaneShapes, ReplicaRowRects};
use super::rows::{ReplicaRow, STILL_LEADS};
use crate::context::ViewContext;

/// How long dropped records stay in view, in microseconds of cluster time.
const DROP_SHOWN_US: u64 = 15_000_000;
/// The most replicas whose hollow records are remembered.
const MAX_REMEMBERED_REPLICAS: usize = 256;
/// The most dropped records that a lane shows.
const MAX_DROPPED_CARDS: usize = 3;

/// The hollow records that were last drawn for each stale leader. No log has them once they are dropped.
#[derive(Debug, Clone, Default)]
struct HollowRecords(BTreeMap<ReplicaKey, Vec<RecordCard>>);

type ReplicaKey = (BrokerId, String, PartitionIndex);

fn key_of(row: &ReplicaRow<'_>) -> ReplicaKey {
    let topic = row.topic_name().to_owned();
    (row.replica.broker, topic, row.partition.index)
}

fn own_lane<'a>(snapshot: &'a ClusterSnapshot, row: &ReplicaRow<'_>) -> Option<&'a RecordLane> {
    let mut lanes = snapshot.stale_leader_lanes.iter();
    let (_, lane) = lanes.find(|(broker, lane)| {
        *broker == row.replica.broker
            && lane.partition == row.partition.index
            && lane.topic == row.topic_name()
    })?;
    Some(lane)
}

/// Says that a broker still thinks it leads on the lower edge of its card, which has room even if the lanes have none.
pub fn draw_tag(ui: &Ui, card: Rect) {
    let theme = ColorTheme::of(ui);
    let room = card.width() - 2.0 * space::M;
    let text = klar_widgets::elided(ui, STILL_LEADS, theme::small_heading(), theme.warning, room);
    let corner = (card.left_bottom() + vec2(space::M, -text.size().y / 2.0)).round();
    let ground = Rect::from_min_size(corner, text.size()).expand2(vec2(space::XS, 0.0));
    ui.painter().rect_filled(ground, radius::SMALL, theme.card);
    ui.painter().galley(corner, text, theme.warning);
}

/// Adds the replica's records and, if there is room, says that it still thinks it leads.
/// Those that no other replica has are hollow.
pub fn push_lane(
    ui: &Ui,
    view: &mut ViewContext<'_>,
    shapes: &mut LaneShapes,
    row: &ReplicaRow<'_>,
    mut parts: ReplicaRowRects,
    metrics: &LaneMetrics,
) {
    if parts.has_room_for_belief {
        let (font, color) = (theme::small_heading(), ColorTheme::of(ui).warning);
        let text = klar_widgets::elided(ui, STILL_LEADS, font, color, parts.cells.width());
        parts.draw_before_cells(ui, text);
    }

    let own = row.replica;
    let believed = PartitionSnapshot {
        index: row.partition.index,
        leader: Some(own.broker),
        replicas: vec![own.clone()],
        log_start: own.log_start,
        high_watermark: own.high_watermark,
        log_end: own.log_end,
        ..PartitionSnapshot::default()
    };
    let as_leader = ReplicaRow::new(row.topic, &believed, own);
    // A short log begins after the text.
    parts.axis = parts.cells.x_range();
    parts.hollow_from = Some(row.common_log_end());
    let (lane, before) = (own_lane(view.snapshot, row), shapes.records.len());
    lanes::push_cells(
        shapes,
        &as_leader,
        lane,
        &view.state.key_palette,
        &parts,
        metrics,
    );

    let drawn = shapes.records[before..].iter().map(|(card, _)| card);
    let hollow = drawn.filter(|card| card.style == CardStyle::Hollow);
    let HollowRecords(remembered) = view.state.features.get_mut::<HollowRecords>();
    remembered.insert(key_of(row), hollow.cloned().collect());
    if remembered.len() > MAX_REMEMBERED_REPLICAS {
        remembered.pop_first();
    }
}

/// Shows the records that a former stale leader has just dropped, struck out, left of its current ones. Returns whether
/// there are any.
pub fn draw_dropped(
    ui: &Ui,
    view: &ViewContext<'_>,
    row: &ReplicaRow<'_>,
    parts: &mut ReplicaRowRects,
) -> bool {
    let Some(count) = recently_dropped(view, row) else {
        return false;
    };
    if view.present.is_none() && !view.snapshot.pace.paused {
        view.ctx.request_repaint_after(Duration::from_secs(1));
    }

    let (font, color) = (theme::small_heading(), ColorTheme::of(ui).warning);
    let records = RecordCount::new(count.unsigned_abs(), !row.partition.may_have_transactions());
    let text = format!("dropped {}", records.figure());
    let text = klar_widgets::elided(ui, &text, font, color, parts.cells.width());
    let name = format!("{} on broker {}", row.name(), row.replica.broker);
    let sentence = format!("{name} dropped {records} that the new leader never had");
    let area = Rect::from_min_size(parts.cells.min, vec2(text.size().x, parts.cells.height()));
    let response = ui.interact(
        area,
        ui.scope_id().with(("dropped", name)),
        egui::Sense::hover(),
    );
    response.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Label, true, &sentence));
    response.on_hover_text(&sentence);
    parts.draw_before_cells(ui, text);

    let HollowRecords(remembered) = view.state.features.get::<HollowRecords>();
    let cards = remembered.get(&key_of(row)).map_or(&[][..], Vec::as_slice);
    let fitting = (parts.cells.width() / parts.cell_width).round() as usize;
    for card in cards
        .iter()
        .take(fitting.min(MAX_DROPPED_CARDS).min(count as usize))
    {
        let corner = pos2(parts.cells.left(), parts.cells.top());
        let place = Rect::from_min_size(corner, vec2(parts.cell_width, parts.cells.height()));
        let card = card.clone().with_style(CardStyle::StruckOut);
        card.paint(ui, place.shrink2(vec2(measure::RECORD_GAP / 2.0, 0.0)));
        parts.cells.min.x = place.right();
    }
    true
}

/// How many records the replica truncated after its broker was reconnected, if that was a moment ago.
fn recently_dropped(view: &ViewContext<'_>, row: &ReplicaRow<'_>) -> Option<i64> {
    let (broker, mut dropped) = (row.replica.broker, None);
    let events = view.snapshot.events.iter().rev();
    for event in events.take_while(|event| view.now.since_us(event.time) < DROP_SHOWN_US) {
        match &event.kind {
            EventKind::LogTruncated {
                topic,
                partition,
                from,
                to,
                ..
            } if event.broker == Some(broker)
                && topic == row.topic_name()
                && *partition == row.partition.index =>
            {
                dropped = Some(*from - *to);
            }
            EventKind::BrokersReconnected { brokers, .. } if brokers.contains(&broker) => {
                return dropped;
            }
            _ => {}
        }
    }
    None
}
