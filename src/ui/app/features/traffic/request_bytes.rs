//! The bytes of a traced request or its response as a hex dump, in which neighbouring fields differ in colour and the
//! field under the pointer is lit.

use std::ops::Range;

use egui::text::{LayoutJob, TextFormat};
use egui::{Id, Label, RichText, Role, Sense, Ui, WidgetInfo, vec2};
use klar_model::{FrameDetail, RequestDetail, one_line};
use klar_query::format;
use klar_query::record_text::{hex_bytes_per_row, hex_row, hex_row_count};
use klar_widgets::theme::records::TEXT_LINE;
use klar_widgets::theme::requests::HEX_LINES;
use klar_widgets::theme::{self, ColorTheme, size};
use klar_widgets::{self as widgets, ScrollingRows};

use super::query::requests::{FrameSide, field_at, has_children};
use super::state::FieldPointer;

pub fn draw(ui: &mut Ui, detail: &RequestDetail, pointer: &mut FieldPointer) {
    ui.scope(|ui| {
        ui.spacing_mut().interact_size.y = size::LINK_ROW;
        ui.horizontal(|ui| {
            for side in FrameSide::BOTH {
                let length = side.frame(detail).map(|frame| format::bytes(frame.length));
                let text = format!("{} {}", side.name(), length.as_deref().unwrap_or("–"));
                if widgets::small_choice(ui, pointer.side == side, &text).clicked() {
                    pointer.side = side;
                }
            }
        });
    });
    let absent = FrameDetail::default();
    let frame = pointer.side.frame(detail).unwrap_or(&absent);
    let in_tree = pointer
        .in_tree
        .take()
        .and_then(|index| frame.fields.get(index));
    let columns = ui.available_width() / theme::lane::MONO_CHAR;
    let bytes_per_row = hex_bytes_per_row(columns as usize);
    let count = hex_row_count(frame.bytes.len(), bytes_per_row);
    // The rows above the pointer are painted before it is found, so they light the field of the last frame.
    let id = Id::unique(("bytes of the selected request", pointer.side));
    let last_byte = ui.data(|data| data.get_temp::<Option<usize>>(id)).flatten();
    pointer.in_bytes = last_byte.and_then(|byte| field_at(&frame.fields, byte));
    let lit = in_tree.or(pointer.in_bytes.map(|index| &frame.fields[index]));
    let lit_range = lit.map_or(0..0, |field| field.range.clone());
    let rows = ScrollingRows {
        id,
        row_height: TEXT_LINE,
        count,
        // The height is the same for both frames, so that nothing below moves with the pointer.
        height: HEX_LINES as f32 * TEXT_LINE,
        reveal: in_tree.map(|field| field.range.start / bytes_per_row),
    };
    let mut byte = None;
    rows.show(ui, |ui, row| {
        byte = draw_row(ui, frame, row, bytes_per_row, &lit_range).or(byte);
    });
    if byte != last_byte {
        ui.data_mut(|data| data.insert_temp(id, byte));
        ui.request_repaint();
    }
    let caption = match lit {
        Some(field) => format!(
            "{} at {:04x} · {} {}",
            format::bytes(field.range.len() as u64),
            field.range.start,
            field.name,
            field.value
        ),
        None if frame.length == 0 => "There are no bytes.".to_owned(),
        None if (frame.bytes.len() as u64) < frame.length => {
            format!(
                "Only the first {} were kept.",
                format::bytes(frame.bytes.len() as u64)
            )
        }
        None => "Point at a byte to see its field.".to_owned(),
    };
    let caption = RichText::new(one_line(caption.trim_end())).font(theme::small());
    ui.add(Label::new(caption.color(ColorTheme::of(ui).muted)).truncate());
}

fn byte_format(
    theme: &ColorTheme,
    frame: &FrameDetail,
    byte: usize,
    lit: &Range<usize>,
) -> TextFormat {
    let leaf = field_at(&frame.fields, byte).filter(|index| !has_children(&frame.fields, *index));
    let color = match leaf {
        _ if lit.contains(&byte) => theme.text,
        Some(index) if frame.fields[index].is_error => theme.bad,
        Some(index) if index % 2 == 0 => theme.accent,
        Some(_) => theme.text,
        None => theme.muted,
    };
    let mut format = TextFormat::simple(theme::mono_small(), color);
    if lit.contains(&byte) {
        format.background = theme.highlight();
    }
    format
}

/// Draws one line of the dump, and returns the byte under the pointer.
fn draw_row(
    ui: &mut Ui,
    frame: &FrameDetail,
    row: usize,
    bytes_per_row: usize,
    lit: &Range<usize>,
) -> Option<usize> {
    let theme = ColorTheme::of(ui);
    let (line, start) = (
        hex_row(&frame.bytes, row, bytes_per_row),
        row * bytes_per_row,
    );
    let bytes = start..start + line.text.len();
    let formats: Vec<TextFormat> = bytes
        .clone()
        .map(|byte| byte_format(theme, frame, byte, lit))
        .collect();
    let plain = TextFormat::simple(theme::mono_small(), theme.muted);
    let mut job = LayoutJob::single_section(line.position.clone(), plain.clone());
    for (at, format) in formats.iter().enumerate() {
        let is_inside_lit =
            at > 0 && lit.contains(&(start + at - 1)) && lit.contains(&(start + at));
        job.append(
            " ",
            0.0,
            if is_inside_lit { format } else { &plain }.clone(),
        );
        job.append(&line.digits[3 * at..3 * at + 2], 0.0, format.clone());
    }
    job.append(
        &" ".repeat(3 * (bytes_per_row - formats.len()) + 1),
        0.0,
        plain,
    );
    for (at, format) in formats.into_iter().enumerate() {
        job.append(&line.text[at..=at], 0.0, format);
    }
    let galley = ui.painter().layout_job(job);
    let (rect, response) =
        ui.allocate_exact_size(vec2(ui.available_width(), TEXT_LINE), Sense::hover());
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, galley.text()));
    let corner = rect.left_center() - vec2(0.0, galley.size().y / 2.0);
    ui.painter().galley(corner, galley.clone(), theme.text);
    let x = response.hover_pos()?.x - rect.left();
    let glyphs = &galley.rows.first()?.glyphs;
    let column = glyphs.iter().position(|glyph| x < glyph.max_x())?;
    let column = column.checked_sub(line.position.len() + 1)?;
    let at = column.checked_sub(3 * bytes_per_row).unwrap_or(column / 3);
    Some(start + at).filter(|byte| bytes.contains(byte))
}
