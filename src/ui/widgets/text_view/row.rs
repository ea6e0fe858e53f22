//! One row of the text view as glyphs, with the position of each of its characters.

use std::ops::Range;
use std::sync::Arc;

use egui::{Color32, Galley, Painter, Pos2, Rangef, Rect, Ui, vec2};

use crate::bidi;
use crate::field_row::syntax_color;
use crate::text_document::{TextDocument, TextLayout};
use crate::theme::{self, ColorTheme};

pub(super) const ROW_HEIGHT: f32 = theme::records::TREE_ROW;

/// Positions count from the row's left end.
#[derive(Default)]
pub(super) struct ShapedRow {
    /// What the row shows, in reading order.
    pub text: String,
    pub width: f32,
    /// The end of a wrapped row is the start of the next one, so the caret stops before it.
    pub last_caret_offset: usize,
    runs: Vec<(f32, Arc<Galley>, Color32)>,
    cells: Vec<CharacterCell>,
}

/// A character, an escape or the summary of a fold. In right-to-left text, it ends to the left of its start.
struct CharacterCell {
    bytes: Range<usize>,
    start_x: f32,
    end_x: f32,
}

impl ShapedRow {
    pub fn new(ui: &Ui, document: &TextDocument, layout: &TextLayout, index: usize) -> ShapedRow {
        let end = layout.rows()[index].end;
        let wraps = layout.row_at(end) != index;
        let mut row = ShapedRow {
            last_caret_offset: if wraps {
                document.next_char(end, false)
            } else {
                end
            },
            ..ShapedRow::default()
        };

        for span in layout.spans(document, index) {
            let (bytes, color) = (span.bytes, syntax_color(ColorTheme::of(ui), span.style));
            let text = span
                .substitute
                .as_deref()
                .unwrap_or(&document.text()[bytes.clone()]);
            row.text.push_str(text);

            if span.substitute.is_some() {
                let start_x = row.width;
                let end_x = start_x + row.push_run(ui, text, color).size().x;
                row.cells.push(CharacterCell {
                    bytes,
                    start_x,
                    end_x,
                });
            } else if bidi::has_right_to_left(text) {
                for (run, is_reversed) in bidi::visual_runs(text) {
                    row.push_text(ui, bytes.start + run.start, &text[run], color, is_reversed);
                }
            } else {
                row.push_text(ui, bytes.start, text, color, false);
            }
        }
        row
    }

    fn push_run(&mut self, ui: &Ui, text: &str, color: Color32) -> Arc<Galley> {
        let galley = ui
            .painter()
            .layout_no_wrap(text.to_owned(), theme::mono(), color);
        let galley = bidi::in_display_order(galley);
        self.runs.push((self.width, galley.clone(), color));
        self.width += galley.size().x;
        galley
    }

    fn push_text(&mut self, ui: &Ui, offset: usize, text: &str, color: Color32, is_reversed: bool) {
        let left = self.width;
        let galley = self.push_run(ui, text, color);
        let (right, count) = (self.width, text.chars().count());
        let x_of = |index: usize| {
            // Right-to-left glyphs do not map to characters one by one, so the characters share the width evenly.
            if is_reversed {
                return right - (right - left) * index as f32 / count as f32;
            }
            let glyph = galley.rows.first().and_then(|row| row.glyphs.get(index));
            glyph.map_or(right, |glyph| left + glyph.pos.x)
        };

        for (index, (at, letter)) in text.char_indices().enumerate() {
            self.cells.push(CharacterCell {
                bytes: offset + at..offset + at + letter.len_utf8(),
                start_x: x_of(index),
                end_x: x_of(index + 1),
            });
        }
    }

    /// The places between characters. Where two of them coincide, the start of a character comes first.
    fn boundaries(&self) -> impl Iterator<Item = (usize, f32)> {
        let starts = self
            .cells
            .iter()
            .map(|cell| (cell.bytes.start, cell.start_x));
        starts.chain(self.cells.iter().map(|cell| (cell.bytes.end, cell.end_x)))
    }

    pub fn x_of(&self, offset: usize) -> f32 {
        let boundary = self.boundaries().find(|(at, _)| *at == offset);
        boundary.map_or(self.width, |(_, x)| x)
    }

    pub fn offset_at(&self, x: f32) -> usize {
        let nearest = self
            .boundaries()
            .min_by_key(|(_, place)| (place - x).abs() as u32);
        nearest.map_or(self.last_caret_offset, |(offset, _)| offset)
    }

    /// Fills the background of those of these bytes that are in this row.
    pub fn highlight(&self, painter: &Painter, place: Rect, bytes: &Range<usize>, color: Color32) {
        let mut parts: Vec<Rangef> = Vec::new();
        for cell in &self.cells {
            if cell.bytes.start.max(bytes.start) >= cell.bytes.end.min(bytes.end) {
                continue;
            }
            let x =
                Rangef::new(place.left() + cell.start_x, place.left() + cell.end_x).as_positive();
            match parts.last_mut() {
                Some(part) if part.intersects(x) => {
                    *part = Rangef::new(part.min.min(x.min), part.max.max(x.max))
                }
                _ => parts.push(x),
            }
        }
        for part in parts {
            painter.rect_filled(Rect::from_x_y_ranges(part, place.y_range()), 0, color);
        }
    }

    pub fn paint(&self, painter: &Painter, left_centre: Pos2) {
        for (x, galley, color) in &self.runs {
            painter.galley(
                left_centre + vec2(*x, -galley.size().y / 2.0),
                galley.clone(),
                *color,
            );
        }
    }
}
