//! The partitions' rows, and the cards that fly into them from beside the field.

use egui::emath::easing;
use egui::{Rect, Role, ScrollArea, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2};
use klar_base::ids::PartitionIndex;
use klar_diagnosis::{AvailabilityCheck, PartitionAvailability};
use klar_model::{PartitionSnapshot, TopicSnapshot};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::record_card::{CardStyle, RecordCard};
use klar_widgets::theme::{self, ColorTheme, presenter as measure, radius, size, space};

use super::state::TypedRecord;
use crate::context::ViewContext;

const FLIGHT_S: f64 = 0.7;

/// Draws the written `records` in their partitions and the others in `outbox`, and scrolls to an `arrival`.
pub fn draw(
    ui: &mut Ui,
    view: &ViewContext<'_>,
    topic: &TopicSnapshot,
    records: &[&TypedRecord],
    outbox: Rect,
    arrival: Option<PartitionIndex>,
) {
    let records_in = |partition: Option<PartitionIndex>| {
        let mut found = records.to_vec();
        found.retain(|record| record.position().map(|(index, _)| index) == partition);
        found.sort_by_key(|record| record.position());
        found
    };
    for (record, rect) in place_cards(ui, &records_in(None), outbox) {
        draw_card(ui, topic, record, rect);
    }

    let (height, count) = (ui.available_height(), topic.partitions.len());
    let [least, most] = measure::PARTITION_PITCH;
    let pitch = (height / count.max(1) as f32).floor().clamp(least, most);
    let mut list = ScrollArea::vertical()
        .id_salt(&topic.name)
        .auto_shrink(false);
    if let Some(partition) = arrival {
        let centred = (partition.0 as f32 + 0.5) * pitch - height / 2.0;
        list = list.vertical_scroll_offset(centred.min(count as f32 * pitch - height).max(0.0));
    }

    let newest = records.last().and_then(|record| record.position());
    let now = ui.input(|input| input.time);
    let mut flying = Vec::new();
    ui.spacing_mut().item_spacing.y = space::XS;
    list.show_rows(ui, pitch - space::XS, count, |ui, visible| {
        let check = AvailabilityCheck::new(view.snapshot);
        for (partition, availability) in check
            .partitions(topic)
            .take(visible.end)
            .skip(visible.start)
        {
            let (_, row) = ui.allocate_space(vec2(ui.available_width(), pitch - space::XS));
            let is_newest = newest.is_some_and(|(index, _)| index == partition.index);
            let lane = draw_partition(ui, &topic.name, partition, availability, row, is_newest);

            for (record, rect) in place_cards(ui, &records_in(Some(partition.index)), lane) {
                let flown = record.arrived_at.map_or(1.0, |at| (now - at) / FLIGHT_S) as f32;
                if flown >= 1.0 || view.state.preferences.reduce_motion {
                    draw_card(ui, topic, record, rect);
                } else {
                    let start = outbox.with_max_x(outbox.left() + rect.width());
                    flying.push((
                        record,
                        start.lerp_towards(&rect, easing::cubic_in_out(flown)),
                    ));
                }
            }
        }
    });

    // The list would clip these.
    for (record, rect) in flying {
        draw_card(ui, topic, record, rect);
        ui.ctx().request_repaint();
    }
}

/// Draws a row with the partition's name and, if it fits, its leader or its problem. Returns the space for records.
fn draw_partition(
    ui: &Ui,
    topic: &str,
    partition: &PartitionSnapshot,
    availability: PartitionAvailability,
    row: Rect,
    is_newest: bool,
) -> Rect {
    let (theme, painter) = (ColorTheme::of(ui), ui.painter());
    let edge = if is_newest {
        Stroke::new(size::LINE_STRONG, theme.accent)
    } else {
        theme.hairline()
    };
    painter.rect(row, radius::CONTROL, theme.card, edge, StrokeKind::Inside);

    let (leader, color) = match (partition.leader, availability) {
        (None, _) => ("no leader".to_owned(), theme.bad),
        (Some(id), PartitionAvailability::Available) => {
            (format!("leader: broker {id}"), theme.muted)
        }
        (Some(id), PartitionAvailability::Offline) => {
            (format!("leader: broker {id} (down)"), theme.bad)
        }
        (_, PartitionAvailability::UnderMinIsr) => {
            ("too few in-sync replicas".to_owned(), theme.bad)
        }
        _ => ("writes are blocked".to_owned(), theme.bad),
    };
    let name = format!("{topic}-{}", partition.index);
    let response = ui.interact(row, ui.scope_id().with(&name), Sense::hover());
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, format!("{name}, {leader}")));

    let width = measure::PARTITION_NAME - 2.0 * space::M;
    let names = [name, format!("Partition {}", partition.index)];
    let name = widgets::first_that_fits(ui, &names, theme::title(), theme.text, width);
    let leader = widgets::elided(ui, &leader, theme::body(), color, width);
    let both = name.size().y + leader.size().y;
    let has_room = both <= row.height();
    let height = if has_room { both } else { name.size().y };
    let corner = pos2(row.left() + space::M, row.center().y - height / 2.0).round();
    if has_room {
        painter.galley(corner + vec2(0.0, name.size().y), leader, color);
    }
    painter.galley(corner, name, theme.text);

    row.shrink((row.height() / 7.0).floor())
        .with_min_x(row.left() + measure::PARTITION_NAME)
}

/// Places the last of `records` that fit into `lane`, from left to right, after the number of those that do not.
fn place_cards<'a>(
    ui: &Ui,
    records: &[&'a TypedRecord],
    lane: Rect,
) -> Vec<(&'a TypedRecord, Rect)> {
    let muted = ColorTheme::of(ui).muted;
    let layout = |text, font| ui.painter().layout_no_wrap(text, font, muted);
    let width = |record: &TypedRecord| {
        let key = layout(record.label(), theme::headline()).size().x;
        let caption = layout(caption(record), theme::mono_small()).size().x;
        let [least, most] = measure::RECORD_WIDTH;
        (key.max(caption) + space::M).ceil().clamp(least, most)
    };

    let mut room = lane.width() - theme::cluster::NUMBER;
    let fitting = records.iter().rev().take_while(|record| {
        room -= width(record) + space::XS;
        room >= 0.0
    });
    let hidden = records.len() - fitting.count();

    let mut left = lane.left();
    if hidden > 0 {
        let count = layout(format!("+{hidden}"), theme::headline());
        ui.painter().galley(
            pos2(left, lane.center().y - count.size().y / 2.0),
            count,
            muted,
        );
        left += theme::cluster::NUMBER;
    }
    Vec::from_iter(records[hidden..].iter().map(|record| {
        let rect = Rect::from_x_y_ranges(left..=left + width(record), lane.y_range());
        left = rect.right() + space::XS;
        (*record, rect)
    }))
}

fn caption(record: &TypedRecord) -> String {
    match record.position() {
        Some((_, offset)) => format!("offset {}", format::signed(offset.0)),
        None if record.sent.failure().is_some() => "failed".to_owned(),
        None => "waiting".to_owned(),
    }
}

fn draw_card(ui: &Ui, topic: &TopicSnapshot, record: &TypedRecord, rect: Rect) {
    let is_deleted = |index: PartitionIndex, offset| {
        let partition = topic.partitions.get(index.0 as usize);
        partition.is_some_and(|partition| partition.log_start > offset)
    };
    let style = match record.position() {
        Some((index, offset)) if is_deleted(index, offset) => CardStyle::StruckOut,
        Some(_) => CardStyle::Solid,
        None if record.sent.failure().is_some() => CardStyle::Lost,
        None => CardStyle::Faded,
    };
    let card = RecordCard {
        key: record.label(),
        value: caption(record),
        shade: record.shade,
        style,
    };
    card.paint(ui, rect);

    let response = ui.interact(rect, ui.scope_id().with(record.sent.id.0), Sense::hover());
    response.widget_info(|| {
        WidgetInfo::labeled(Role::Label, true, format!("{}: {}", card.key, card.value))
    });
    response.on_hover_text(record.outcome(&topic.name));
}
