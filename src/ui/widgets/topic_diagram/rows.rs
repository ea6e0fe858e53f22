//! The partitions' rows: each with its replicas, what is notable about it and the group's lag, around its records.

use egui::{Align, Id, Layout, Rect, Role, Sense, Ui, Vec2, WidgetInfo, vec2};
use klar_query::replicas::ReplicaDisplayRole;

use super::DiagramPass;
use super::scene::{PartitionRow, RowId, SceneItem, SceneText};
use super::stack::{self, StackLayout};
use super::strip::{self, CardWidths};
use crate::card_controls::{control_line, fitted_label};
use crate::input::focus_group::FocusGroup;
use crate::marks;
use crate::panels::take_top;
use crate::theme::{self, ColorTheme, overview as measure, size, space};

/// A low row has room for this many replicas, and its leader is always among them.
const MAX_REPLICAS_IN_LOW_ROW: usize = 5;

pub fn draw(ui: &mut Ui, pass: &mut DiagramPass<'_>, column: Rect) {
    let scene = pass.scene;
    let count = scene.rows_before + scene.rows.len() + scene.rows_after;
    let layout = StackLayout::new(column.height(), count, scene.style.row_pitch);
    let widths = CardWidths::of(scene);

    // Its row takes the move back, so it ends if that row is no longer drawn.
    let mut moving = pass.state.moving_flag.take();
    let id = ui.scope_id().with("partitions");
    stack::show(ui, id, column, layout.height(), |ui, view| {
        if let Some(index) = pass.state.row_to_reveal.take() {
            ui.scroll_to_rect(view.place(layout.span(index)), None);
        }

        let visible = layout.within(view.visible);
        pass.state.visible_rows = Some(visible.clone());
        for index in visible {
            let built = index.checked_sub(scene.rows_before);
            let Some(row) = built.and_then(|index| scene.rows.get(index)) else {
                // The next scene has it.
                ui.ctx().request_repaint();
                continue;
            };

            let rect = view.place(layout.span(index));
            let tab_stop = FocusGroup::begin(ui);
            let records = draw_row(ui, pass, row, rect);
            let moving = moving.take_if(|moving| moving.row == row.id);
            strip::draw(ui, pass, row, records, widths, moving);
            tab_stop.end(ui);

            if let RowId::Log(partition) = row.id
                && view.shows_middle_of(rect)
            {
                pass.rows.insert(partition, rect);
            }
        }
    });
}

/// Draws everything but the records, and returns the space for those.
fn draw_row(ui: &mut Ui, pass: &mut DiagramPass<'_>, row: &PartitionRow, rect: Rect) -> Rect {
    let id = ui.scope_id().with(row.id);
    let description = format!(
        "{}: {}; {}",
        row.title,
        row.lag.longest(),
        row.note.longest()
    );
    let item = SceneItem::Partition(row.id.partition());
    pass.draw_panel(ui, id, (rect, row.edge), item, &description);

    let spare = rect.height() - measure::TALL_PARTITION;
    let padding = (spare / space::S)
        .clamp(size::LINE_STRONG, space::M)
        .floor();
    let mut records = rect.shrink2(vec2(space::S + size::LINE_STRONG, padding));
    let is_wide = rect.width() >= measure::MIN_WIDTH_FOR_NOTE;
    if spare < 0.0 {
        return draw_ends_of_low_row(ui, id, row, records, is_wide);
    }

    let head = take_top(&mut records, measure::PARTITION_HEAD);
    let mut head = control_line(ui, id.with("head"), head, Align::Max);
    draw_text(&mut head, &row.lag, theme::heading());
    head.with_layout(Layout::left_to_right(Align::Center), |ui| {
        crate::heading(ui, &row.title);
        ui.add_space(space::XS);
        if !row.replicas.is_empty() {
            if is_wide {
                crate::small(ui, "on brokers");
            }
            let room = ui.available_width() / (measure::REPLICA + space::XS);
            draw_replicas(ui, row, room as usize);
            ui.add_space(space::XS);
        }
        draw_text(ui, &row.note, theme::body());
    });
    records
}

fn draw_text(line: &mut Ui, text: &SceneText, font: egui::FontId) {
    let color = text.tone.color(ColorTheme::of(line));
    fitted_label(line, &text.wordings, font, color);
}

/// Draws the number and the replicas left of the records, and the note and the lag right of them. Returns what remains.
fn draw_ends_of_low_row(
    ui: &mut Ui,
    id: Id,
    row: &PartitionRow,
    mut records: Rect,
    is_wide: bool,
) -> Rect {
    let mut number = control_line(ui, id.with("number"), records, Align::Min);
    let ink = ColorTheme::of(ui).text;
    fitted_label(
        &mut number,
        &[row.id.partition().to_string()],
        theme::heading(),
        ink,
    );
    records.min.x = number
        .cursor()
        .left()
        .max(records.left() + measure::PARTITION_NUMBER);

    let room = if is_wide { MAX_REPLICAS_IN_LOW_ROW } else { 1 };
    let replicas = room.min(row.replicas.len());
    draw_replicas(
        &mut control_line(ui, id.with("replicas"), records, Align::Min),
        row,
        replicas,
    );
    records.min.x += replicas as f32 * (measure::REPLICA + space::XS) + space::XS;

    let mut draw_at_right = |name: &str, width: f32, text: &SceneText| {
        let rect = records.with_min_x(records.right() - width);
        records.max.x = rect.left();
        draw_text(
            &mut control_line(ui, id.with(name), rect, Align::Max),
            text,
            theme::small(),
        );
    };
    draw_at_right("lag", measure::PARTITION_LAG, &row.lag);
    if is_wide {
        draw_at_right("note", measure::PARTITION_NOTE, &row.note);
    }
    records
}

/// Draws a square with its broker's number for at most `room` replicas.
fn draw_replicas(line: &mut Ui, row: &PartitionRow, room: usize) {
    let mut replicas = Vec::from_iter(&row.replicas);
    replicas.sort_by_key(|replica| replica.role != ReplicaDisplayRole::Leader);
    replicas.truncate(room.max(1));
    replicas.sort_by_key(|replica| replica.broker);

    for replica in replicas {
        let (rect, response) =
            line.allocate_exact_size(Vec2::splat(measure::REPLICA), Sense::hover());
        marks::paint_replica(line, rect, replica.role, &replica.broker.to_string());

        let name = format!(
            "{} on broker {}: {}",
            row.title,
            replica.broker,
            replica.role.label()
        );
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &name));
        response.on_hover_text(name);
    }
}
