//! What an experiment points at: a ring around a broker's card or a group's box, or around a partition's row on its
//! leader's card with a line to its current state.

use std::collections::BTreeMap;

use egui::{CornerRadius, Rect, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2};
use klar_base::ids::BrokerId;
use klar_inspect::{ClusterSnapshot, EventKind, PartitionSnapshot, TopicSnapshot};
use klar_source::lessons::Phase;

use super::ends::id_of;
use super::layout::{Detail, Layout, card_body};
use super::rows::Row;
use crate::format;
use crate::query::replicas::{is_up, min_in_sync};
use crate::scene::Scene;
use crate::state::Selection;
use crate::state::lessons::Course;
use crate::theme::{self, Theme, radius, size, space};

/// The widest that words beside a ring become before they wrap, and the least room worth them.
const WORDS: f32 = 132.0;
const WORDS_LEAST: f32 = 48.0;

/// Draws rings around what the step under way points at.
pub fn draw(ui: &Ui, scene: &Scene<'_>, rows: &BTreeMap<BrokerId, Vec<Row<'_>>>, layout: &Layout) {
    let Some(course) = scene.state.lessons.course() else {
        return;
    };
    let picture = scene.picture;
    let card = |id: BrokerId| {
        let place = picture.brokers.iter().position(|broker| broker.id == id)?;
        layout.cards.get(place).copied()
    };
    let mut said = Vec::new();
    for mark in course.marks() {
        match &mark {
            Selection::Broker(id) => {
                if let Some(card) = card(*id) {
                    ring(ui, card.expand(space::XS / 2.0), radius::CARD);
                }
            }
            Selection::Partition(name, index) => {
                let topic = picture.topic(name);
                let found = topic.and_then(|topic| Some((topic, topic.partition(*index)?)));
                let Some((topic, partition)) = found else {
                    continue;
                };
                // Where nobody leads, its first replica stands for it.
                let first = partition.replicas.first().map(|replica| replica.broker);
                let on = partition.leader.or(first);
                let Some((on, card)) = on.and_then(|id| Some((id, card(id)?))) else {
                    continue;
                };
                let held = rows.get(&on).map_or(&[][..], Vec::as_slice);
                let Some(row) = place(layout, card, held, partition, name) else {
                    continue;
                };
                ring(ui, row, radius::CONTROL);
                let words = words(picture, course, topic, partition);
                say(ui, layout, card, row, &words, &mut said);
            }
            Selection::Group(name) => {
                // It has a box where there is room.
                let id = id_of(ui, &format!("Group {name}"));
                if let Some(shown) = ui.ctx().read_response(id) {
                    ring(ui, shown.rect.expand(space::XS / 2.0), radius::CARD);
                }
            }
            _ => {}
        }
    }
}

/// Where a partition's row stands on a card. Tiles are too small to be ringed, so the card is.
fn place(
    layout: &Layout,
    card: Rect,
    held: &[Row<'_>],
    partition: &PartitionSnapshot,
    topic: &str,
) -> Option<Rect> {
    let is_it = |row: &Row<'_>| row.topic == topic && row.partition.index == partition.index;
    let nth = held.iter().position(is_it)?;
    Some(match layout.fit.detail {
        Detail::Heatmap(_) => card,
        Detail::Cells | Detail::Bars => {
            let row = layout.fit.place(card_body(card), held.len(), nth);
            row.expand2(vec2(space::XS, 0.0))
        }
    })
}

fn ring(ui: &Ui, rect: Rect, corner: u8) {
    let stroke = Stroke::new(size::LINE_STRONG, Theme::of(ui).accent);
    let corner = CornerRadius::same(corner);
    ui.painter()
        .rect_stroke(rect, corner, stroke, StrokeKind::Middle);
}

/// Writes right of the card what is true of the ringed row, where there is room beside what was `said` before.
fn say(ui: &Ui, layout: &Layout, card: Rect, row: Rect, words: &str, said: &mut Vec<Rect>) {
    let theme = Theme::of(ui);
    // Links run there; behind it stands somebody else.
    let end = layout.gutter.right();
    let left = card.right() + space::M;
    let room = (end - left - space::XS).min(WORDS);
    if room < WORDS_LEAST {
        return;
    }
    let painter = ui.painter();
    let galley = painter.layout(words.to_owned(), theme::small_heading(), theme.accent, room);
    let corner = pos2(left + space::XS, row.center().y - galley.size().y / 2.0);
    let ground = Rect::from_min_size(corner, galley.size()).expand(space::XS);
    if said.iter().any(|other| other.intersects(ground)) {
        return;
    }
    said.push(ground);
    let stroke = Stroke::new(size::LINE_STRONG, theme.accent);
    painter.hline(row.right()..=ground.left(), row.center().y, stroke);
    // Wires run below the words.
    painter.rect_filled(ground, CornerRadius::same(radius::SMALL), theme.window);
    painter.galley(corner, galley, theme.accent);
    let id = ui.scope_id().with(("marked", words));
    let response = ui.interact(ground, id, Sense::hover());
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, words));
}

/// What is true of a partition now, as far as the step's acts changed it.
fn words(
    picture: &ClusterSnapshot,
    course: &Course,
    topic: &TopicSnapshot,
    partition: &PartitionSnapshot,
) -> String {
    let name = format!("{}-{}", topic.name, partition.index);
    let leader = partition.leader.and_then(|id| picture.broker(id));
    if !leader.is_some_and(|leader| is_up(&leader.state)) {
        return format!("nobody leads {name}");
    }
    let acted = course.acted.unwrap_or(picture.event_number);
    let since = picture.events.iter().rev();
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
    } else if partition.isr.len() < min_in_sync(topic) {
        format!("{name} refuses writes")
    } else if course.shown == Phase::Answered {
        let records = u64::try_from(partition.high_watermark - partition.log_start);
        let records = format::counted(records.unwrap_or(0), "record");
        format!("{records} in {name}")
    } else {
        format!("leads {name}")
    }
}
