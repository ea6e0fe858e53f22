//! The stage's `assignment` layout: the partitions on the left, each joined to the consumer on the right that reads it.
//! The `log` layout can show the same with arrows left of its rows.

use egui::{Align2, Rangef, Rect, Stroke, Ui, pos2, vec2};
use klar_lessons::StageDetail;
use klar_widgets::panels::{
    PanelEdge, draw_arrow, draw_connector, draw_panel, draw_phrases, draw_text, take_top,
};
use klar_widgets::theme::{self, size, space};

use super::canvas::StageCanvas;
use super::consumers::{self, StageConsumer};
use super::record_row::OffsetColumns;
use crate::features::lessons::stage_measures;

/// The share of the stage's width that each of the two columns takes.
const COLUMN_SHARE: f32 = 0.41;
/// Space is left for this many consumers, so that none moves when another joins.
const MIN_ROWS: usize = 4;

pub fn draw(ui: &mut Ui, canvas: &mut StageCanvas<'_>, area: Rect) {
    let theme = canvas.theme;
    let width = area.width() * COLUMN_SHARE;
    let mut left = area.with_max_x(area.left() + width);
    let mut right = area.with_min_x(area.right() - width);
    let group = canvas.groups().first().copied().unwrap_or_default();
    canvas.draw_caption(
        ui,
        take_top(&mut left, stage_measures::CAPTION_LINE),
        "Topic",
        &canvas.topic.name,
        "",
    );
    canvas.draw_caption(
        ui,
        take_top(&mut right, stage_measures::CAPTION_LINE),
        "Consumer group",
        group,
        "",
    );
    let consumers = consumers::of_group(canvas, group);
    let rows = canvas.partitions().len().max(MIN_ROWS) as f32;
    let tallest = stage_measures::CARD_MAX[1] + stage_measures::TITLE_LINE + 2.0 * space::M;
    let height = (left.height() / rows - space::M).min(tallest);
    let mut inputs = Vec::new();
    for consumer in &consumers {
        let panel = take_top(&mut right, height);
        take_top(&mut right, space::M);
        draw_consumer(ui, canvas, consumer, panel);
        inputs.push(panel.left_center());
    }
    for partition in canvas.partitions() {
        let panel = take_top(&mut left, height);
        take_top(&mut left, space::M);
        draw_panel(ui, panel, PanelEdge::Plain);
        let (title, columns, cards) = split(panel);
        let name = format!("Partition {}", partition.index);
        draw_phrases(ui, title, [(name.as_str(), theme::heading(), theme.text)]);
        let columns = columns.ending_at(partition.log_end.0);
        for offset in columns.offsets_below(partition.log_end) {
            if let Some(record) = canvas.memory.record(partition.index, offset) {
                let card = canvas.card(record);
                canvas.draw_record(
                    ui,
                    columns.card(offset.0, cards),
                    &card,
                    (partition.index, offset),
                    &name,
                );
            }
        }
        if let Some(owner) = consumers.iter().position(|one| one.reads(partition.index)) {
            let stroke = Stroke::new(size::LINE_STRONG, theme.accent);
            draw_connector(ui, panel.right_center(), inputs[owner], stroke);
        }
    }
}

/// Whether the `log` layout shows who reads which partition.
pub fn is_revealed(canvas: &StageCanvas<'_>) -> bool {
    canvas.shows(StageDetail::Assignment) && !canvas.awaits_first_guess()
}

pub fn gutter_width(canvas: &StageCanvas<'_>) -> f32 {
    canvas.partitions().len() as f32 * space::L + space::M
}

/// Draws an arrow from each partition's panel down to the row of the group's consumer that reads it.
pub fn draw_in_gutter(
    ui: &Ui,
    canvas: &StageCanvas<'_>,
    group: &str,
    panels: &[Rect],
    rows: &[Rect],
) {
    let consumers = consumers::of_group(canvas, group);
    for (nth, (partition, panel)) in canvas.partitions().iter().zip(panels).enumerate() {
        let mut readers = consumers.iter().zip(rows);
        let Some((_, row)) = readers.find(|(one, _)| one.reads(partition.index)) else {
            continue;
        };
        // Neighbouring arrows differ in colour, so that they can be followed where they cross.
        let color = [canvas.theme.accent, canvas.theme.text][nth % 2];
        let x = panel.left() - gutter_width(canvas) + space::XS + nth as f32 * space::L;
        let y = row.bottom() - row.height() * (nth + 1) as f32 / (panels.len() + 1) as f32;
        let points = vec![panel.left_center(), pos2(x, panel.center().y), pos2(x, y)];
        ui.painter()
            .line(points, Stroke::new(size::LINE_STRONG, color));
        ui.painter()
            .circle_filled(panel.left_center(), space::XS, color);
        draw_arrow(ui, pos2(x, y), pos2(row.left(), y), color);
    }
}

/// Splits a panel into its title line and the places of its cards.
fn split(panel: Rect) -> (Rect, OffsetColumns, Rangef) {
    let mut inside = panel.shrink2(vec2(space::M, space::S));
    let title = take_top(&mut inside, size::CONTROL);
    (
        title,
        OffsetColumns::new(inside.x_range(), 0),
        inside.y_range(),
    )
}

fn draw_consumer(ui: &mut Ui, canvas: &mut StageCanvas<'_>, one: &StageConsumer<'_>, panel: Rect) {
    let theme = canvas.theme;
    let (status, color, edge) = one.status(canvas);
    draw_panel(ui, panel, edge);
    let (title, columns, cards) = split(panel);
    draw_phrases(
        ui,
        title,
        [(one.name.as_str(), theme::heading(), theme.text)],
    );
    if status.is_empty() {
        one.draw_inbox(ui, canvas, columns, cards);
    } else {
        let status = if status == "idle" {
            "idle: no partition"
        } else {
            &status
        };
        let at = pos2(panel.center().x, cards.center());
        draw_text(
            ui,
            at,
            Align2::CENTER_CENTER,
            status,
            (theme::headline(), color),
            title.width(),
        );
    }
    one.draw_button(
        ui,
        canvas,
        title.right_center() - vec2(0.0, space::XS / 2.0),
    );
}
