//! Draws lost records as a red, dashed slot in their lane, labelled with their offsets.
//!
//! If the log ends before them, the gap is drawn in their place. If their offsets have been reused, it is drawn on top
//! of the new records. A gap that is off screen is labelled at the edge.

use egui::{Align2, Rect, pos2};
use klar_base::ids::Offset;
use klar_diagnosis::faults::LostRange;

use super::shapes::{ColorRole, LabelStyle, QuadStyle};
use super::{LaneCanvas, LaneLayout, LaneMetrics, snap};

/// The width of a semibold character on the gap's label, relative to the fixed-width font.
const CHAR_WIDTH_RATIO: f32 = 1.02;

/// Adds a topic's lost records to the layout of its lanes.
pub fn add_lost_records<'a>(
    layout: &mut LaneLayout,
    canvas: &LaneCanvas<'_>,
    lost: impl Iterator<Item = &'a LostRange>,
) {
    for lost in lost {
        gap(layout, canvas, lost);
    }
}

fn gap(layout: &mut LaneLayout, canvas: &LaneCanvas<'_>, lost: &LostRange) {
    let m = canvas.metrics;
    let mut rows = canvas.rows.iter();
    let row = rows.find(|row| row.partition.index == lost.partition);
    let (Some(row), Some((placed, anchor))) = (row, layout.row_placement(lost.partition)) else {
        return;
    };
    let (first, end) = canvas.view.visible(layout.lanes.width());
    let left = layout.lanes.left();
    let x = |offset: Offset| {
        let at = (offset.0 - anchor).clamp(first - 1, end + 1);
        snap(left + canvas.view.x_of(at), m)
    };
    let (top, bottom) = (placed.cells, placed.cells_end);
    let log_end = row.partition.log_end;
    let within = |from, to, bottom| Rect::from_min_max(pos2(x(from), top), pos2(x(to), bottom));
    if lost.below > log_end {
        let lost_rect = within(lost.from.max(log_end), lost.below, bottom);
        layout.add_clipped(lost_rect, ColorRole::Lost, QuadStyle::Dashed);
    }
    if lost.from < log_end {
        let reused_rect = within(lost.from, lost.below.min(log_end), top + m.gap);
        layout.add_clipped(reused_rect, ColorRole::Lost, QuadStyle::Filled);
    }
    if layout.shows_cells() {
        let words = match (x(lost.below) <= left, x(lost.from) >= layout.lanes.right()) {
            (true, _) => format!("\u{2190} {}", lost.describe()),
            (_, true) => format!("{} \u{2192}", lost.describe()),
            _ => lost.describe(),
        };
        // Group names and epoch labels are also drawn above the cells.
        let inside = top + m.gap + m.line;
        let line = if placed.names_above {
            top - m.text_height - m.line * 2.0
        } else {
            inside
        };
        flag(layout, words, pos2(x(lost.from), line), inside, m);
    }
}

/// Draws the offsets on a red label, as close to their position as the other labels in that line allow.
fn flag(layout: &mut LaneLayout, words: String, at: egui::Pos2, inside: f32, m: &LaneMetrics) {
    let lanes = layout.lanes.x_range();
    let text_width =
        |text: &str| text.chars().count() as f32 * m.mono_char * CHAR_WIDTH_RATIO + 2.0 * m.gap;
    let width = text_width(&words);
    let last = (lanes.max - width).max(lanes.min);
    let mut left = at.x.clamp(lanes.min, last);
    let line = at.y..=at.y + m.text_height + m.line * 2.0;
    let mut taken: Vec<(f32, f32)> = layout
        .texts
        .iter()
        .filter(|text| text.align.x() == egui::Align::LEFT && line.contains(&text.at.y))
        .map(|text| (text.at.x - m.gap, text.at.x + text_width(&text.text)))
        .collect();
    let labels = layout.flags.iter().filter_map(|flag| flag.label.as_ref());
    let in_line = labels.filter(|label| line.contains(&label.room.center().y));
    taken.extend(in_line.map(|label| (label.room.left(), label.room.right())));
    taken.sort_by(|a, b| a.0.total_cmp(&b.0));
    for (from, to) in taken {
        if from < left + width && to > left {
            left = to + m.gap;
        }
    }
    // If the other labels leave no space, it covers the oldest visible records.
    let (left, top) = if left <= last {
        (left, at.y)
    } else {
        (lanes.min, inside)
    };
    let label_rect = Rect::from_min_max(pos2(left, top), pos2(left + width, top + m.text_height));
    layout.add_clipped(label_rect, ColorRole::Lost, QuadStyle::Round);
    let inner = pos2(left + m.gap, label_rect.center().y);
    layout.add_text(inner, Align2::LEFT_CENTER, words, LabelStyle::Glyph);
}

#[cfg(test)]
mod tests {
    use crate::lane::paint::metrics;
    use crate::lane::viewport::{LaneAlignment, LaneViewport};
    use crate::lane::{self, LaneRow};
    use klar_base::ids::PartitionIndex;
    use klar_model::PartitionSnapshot;
    use klar_query::key_colours::KeyPalette;

    use super::*;

    /// The forms and words of a gap in a log that ends there.
    fn drawn(log_end: i64, from: i64, below: i64) -> (Vec<QuadStyle>, String) {
        let partition = PartitionSnapshot {
            log_end: Offset(log_end),
            high_watermark: Offset(log_end),
            ..PartitionSnapshot::default()
        };
        let m = metrics(1.0);
        let mut view = LaneViewport::following(m.cell);
        let all = std::iter::once(&partition);
        view.constrain(lane::bounds(all, LaneAlignment::Offsets, 900.0, &m));
        let rows = [LaneRow {
            partition: &partition,
            lane: None,
            flags: &[],
            heat: 0.0,
        }];
        let canvas = LaneCanvas {
            rect: Rect::from_min_max(pos2(0.0, 0.0), pos2(900.0, 200.0)),
            rows: &rows,
            view: &view,
            scrolled: 0.0,
            selected: None,
            keys: &KeyPalette::default(),
            transactions: None,
            metrics: &m,
        };
        let mut layout = lane::layout(&canvas);
        let lost = LostRange {
            topic: "orders".into(),
            partition: PartitionIndex(0),
            from: Offset(from),
            below: Offset(below),
        };
        super::add_lost_records(&mut layout, &canvas, std::iter::once(&lost));
        let quads = layout
            .quads
            .iter()
            .filter(|quad| quad.color_role == ColorRole::Lost);
        let last = layout.texts.last().map(|text| text.text.clone());
        (
            quads.map(|quad| quad.style).collect(),
            last.unwrap_or_default(),
        )
    }

    #[test]
    fn a_gap_marks_the_lost_records_and_its_label_stays_visible() {
        use QuadStyle::{Dashed, Filled, Round};
        for (log_end, from, below, forms, words) in [
            (
                1_000,
                1_000,
                1_047,
                &[Dashed, Round][..],
                "1,000 to 1,046 lost",
            ),
            (1_000, 960, 980, &[Filled, Round], "960 to 979 lost"),
            (
                1_000,
                990,
                1_010,
                &[Dashed, Filled, Round],
                "990 to 1,009 lost",
            ),
            (9_000, 1, 3, &[Round], "\u{2190} 1 to 2 lost"),
        ] {
            let (found, said) = drawn(log_end, from, below);
            assert_eq!((found.as_slice(), said.as_str()), (forms, words));
        }
    }
}
