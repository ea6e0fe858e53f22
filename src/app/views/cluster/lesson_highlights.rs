//! Highlights what a lesson points at: a ring around a broker's card or a group's box, or around a partition's row on
//! its leader's card, with a caption about its current state.

use std::collections::BTreeMap;

use egui::{CornerRadius, Rect, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2};
use klar_base::ids::BrokerId;
use klar_inspect::{ClusterSnapshot, EventKind, PartitionSnapshot, TopicSnapshot};
use klar_source::lessons::LessonPhase;

use super::client_boxes::box_id;
use super::layout::{CardsLayout, ReplicaDetailLevel, card_body};
use super::rows::ReplicaRow;
use crate::format;
use crate::query::replicas::{is_up, min_isr};
use crate::state::SelectedItem;
use crate::state::lessons::ActiveLesson;
use crate::theme::{self, ColorTheme, radius, size, space};
use crate::view_context::ViewContext;

/// The width at which a caption wraps, and the width below which it is left out.
const CAPTION_MAX_WIDTH: f32 = 132.0;
const CAPTION_MIN_WIDTH: f32 = 48.0;

/// Draws rings around what the current lesson step points at.
pub fn draw(
    ui: &Ui,
    view: &ViewContext<'_>,
    rows: &BTreeMap<BrokerId, Vec<ReplicaRow<'_>>>,
    layout: &CardsLayout,
) {
    let Some(progress) = view.state.lessons.active() else {
        return;
    };
    let snapshot = view.snapshot;
    let card = |id: BrokerId| {
        let place = snapshot.brokers.iter().position(|broker| broker.id == id)?;
        layout.cards.get(place).copied()
    };
    let mut occupied = Vec::new();
    for mark in progress.highlights() {
        match &mark {
            SelectedItem::Broker(id) => {
                if let Some(card) = card(*id) {
                    draw_ring(ui, card.expand(space::XS / 2.0), radius::CARD);
                }
            }
            SelectedItem::Partition(name, index) => {
                let topic = snapshot.topic(name);
                let found = topic.and_then(|topic| Some((topic, topic.partition(*index)?)));
                let Some((topic, partition)) = found else {
                    continue;
                };
                // A leaderless partition is represented by its first replica.
                let first = partition.replicas.first().map(|replica| replica.broker);
                let on = partition.leader.or(first);
                let Some((on, card)) = on.and_then(|id| Some((id, card(id)?))) else {
                    continue;
                };
                let broker_rows = rows.get(&on).map_or(&[][..], Vec::as_slice);
                let Some(row) = partition_rect(layout, card, broker_rows, partition, name) else {
                    continue;
                };
                draw_ring(ui, row, radius::CONTROL);
                let caption = caption_text(snapshot, progress, topic, partition);
                draw_caption(ui, layout, card, row, &caption, &mut occupied);
            }
            SelectedItem::Group(name) => {
                // A group has a box only if there is space for it.
                let id = box_id(ui, &format!("Group {name}"));
                if let Some(shown) = ui.ctx().read_response(id) {
                    draw_ring(ui, shown.rect.expand(space::XS / 2.0), radius::CARD);
                }
            }
            _ => {}
        }
    }
}

/// The rectangle of a partition's row on a card. Tiles are too small for a ring, so a heatmap returns the whole card.
fn partition_rect(
    layout: &CardsLayout,
    card: Rect,
    broker_rows: &[ReplicaRow<'_>],
    partition: &PartitionSnapshot,
    topic: &str,
) -> Option<Rect> {
    let is_it = |row: &ReplicaRow<'_>| row.topic == topic && row.partition.index == partition.index;
    let nth = broker_rows.iter().position(is_it)?;
    Some(match layout.fit.detail {
        ReplicaDetailLevel::Heatmap(_) => card,
        ReplicaDetailLevel::Cells | ReplicaDetailLevel::Bars => {
            let row = layout.fit.row_rect(card_body(card), broker_rows.len(), nth);
            row.expand2(vec2(space::XS, 0.0))
        }
    })
}

fn draw_ring(ui: &Ui, rect: Rect, corner: u8) {
    let stroke = Stroke::new(size::LINE_STRONG, ColorTheme::of(ui).accent);
    let corner = CornerRadius::same(corner);
    ui.painter()
        .rect_stroke(rect, corner, stroke, StrokeKind::Middle);
}

/// Draws the caption of a ringed row right of the card, unless it would overlap one of the `occupied` rectangles.
fn draw_caption(
    ui: &Ui,
    layout: &CardsLayout,
    card: Rect,
    row: Rect,
    caption: &str,
    occupied: &mut Vec<Rect>,
) {
    let theme = ColorTheme::of(ui);
    // The caption may use the gutter of the links; the group boxes begin after it.
    let end = layout.gutter.right();
    let left = card.right() + space::M;
    let room = (end - left - space::XS).min(CAPTION_MAX_WIDTH);
    if room < CAPTION_MIN_WIDTH {
        return;
    }
    let painter = ui.painter();
    let galley = painter.layout(
        caption.to_owned(),
        theme::small_heading(),
        theme.accent,
        room,
    );
    let corner = pos2(left + space::XS, row.center().y - galley.size().y / 2.0);
    let background = Rect::from_min_size(corner, galley.size()).expand(space::XS);
    if occupied.iter().any(|other| other.intersects(background)) {
        return;
    }
    occupied.push(background);
    let stroke = Stroke::new(size::LINE_STRONG, theme.accent);
    painter.hline(row.right()..=background.left(), row.center().y, stroke);
    // The caption covers the lines beneath it.
    painter.rect_filled(background, CornerRadius::same(radius::SMALL), theme.window);
    painter.galley(corner, galley, theme.accent);
    let id = ui.scope_id().with(("marked", caption));
    let response = ui.interact(background, id, Sense::hover());
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, caption));
}

/// Describes the partition's current state, as far as the step's actions changed it.
fn caption_text(
    snapshot: &ClusterSnapshot,
    progress: &ActiveLesson,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
) -> String {
    let name = format!("{}-{}", topic.name, partition.index);
    let leader = partition.leader.and_then(|id| snapshot.broker(id));
    if !leader.is_some_and(|leader| is_up(&leader.state)) {
        return format!("nobody leads {name}");
    }
    let acted = progress
        .event_at_action_start
        .unwrap_or(snapshot.event_number);
    let since = snapshot.events.iter().rev();
    let mut since = since.take_while(|event| event.number > acted);
    let is_new = since.any(|event| match &event.kind {
        EventKind::LeaderElected {
            topic: of,
            partition: index,
            from: Some(_),
            to,
            ..
        } => *of == topic.name && *index == partition.index && *to == partition.leader,
        _ => false,
    });
    if is_new {
        format!("leads {name} now")
    } else if partition.isr.len() < min_isr(topic) {
        format!("{name} refuses writes")
    } else if progress.shown_phase == LessonPhase::Answered {
        let records = u64::try_from(partition.high_watermark - partition.log_start);
        let records = format::pluralize(records.unwrap_or(0), "record");
        format!("{records} in {name}")
    } else {
        format!("leads {name}")
    }
}
