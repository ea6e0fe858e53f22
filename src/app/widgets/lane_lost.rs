//! Records that are gone as a red gap in their lane, with their offsets.
//!
//! Where the log ends before them, the gap stands in their place. Offsets that were written anew since have it upon
//! their new records. What is out of sight is named at the edge.

use egui::{Align2, Rect, pos2};
use klar_base::ids::Offset;
use klar_inspect::faults::Lost;

use super::lane::{Canvas, Face, Form, Ink, Metrics, Plan, snap};

/// Width of a character on the gap's flag, in those of file names: it is semibold.
const CHAR: f32 = 1.02;

/// Adds the gaps of a topic to the plan of its lanes.
pub fn plan<'a>(plan: &mut Plan, canvas: &Canvas<'_>, lost: impl Iterator<Item = &'a Lost>) {
    for lost in lost {
        gap(plan, canvas, lost);
    }
}

fn gap(plan: &mut Plan, canvas: &Canvas<'_>, lost: &Lost) {
    let m = canvas.metrics;
    let mut rows = canvas.rows.iter();
    let row = rows.find(|row| row.partition.index == lost.partition);
    let (Some(row), Some((placed, anchor))) = (row, plan.place(lost.partition)) else {
        return;
    };
    let (first, end) = canvas.view.visible(plan.lanes.width());
    let left = plan.lanes.left();
    let x = |offset: Offset| {
        let at = (offset.0 - anchor).clamp(first - 1, end + 1);
        snap(left + canvas.view.x_of(at), m)
    };
    let (top, bottom) = (placed.cells, placed.cells_end);
    let log_end = row.partition.log_end;
    let within = |from, to, bottom| Rect::from_min_max(pos2(x(from), top), pos2(x(to), bottom));
    if lost.below > log_end {
        let gone = within(lost.from.max(log_end), lost.below, bottom);
        plan.in_lanes(gone, Ink::Lost, Form::Hatched);
    }
    if lost.from < log_end {
        let anew = within(lost.from, lost.below.min(log_end), top + m.gap);
        plan.in_lanes(anew, Ink::Lost, Form::Filled);
    }
    if plan.shows_cells() {
        let words = match (x(lost.below) <= left, x(lost.from) >= plan.lanes.right()) {
            (true, _) => format!("\u{2190} {}", lost.words()),
            (_, true) => format!("{} \u{2192}", lost.words()),
            _ => lost.words(),
        };
        // Names of groups and epochs stand above the cells, too.
        let inside = top + m.gap + m.line;
        let line = if placed.names_above {
            top - m.text_height - m.line * 2.0
        } else {
            inside
        };
        flag(plan, words, pos2(x(lost.from), line), inside, m);
    }
}

/// The offsets on a red cloth, as near to where they were as the others in the line let it.
fn flag(plan: &mut Plan, words: String, at: egui::Pos2, inside: f32, m: &Metrics) {
    let lanes = plan.lanes.x_range();
    let wide = |text: &str| text.chars().count() as f32 * m.mono_char * CHAR + 2.0 * m.gap;
    let width = wide(&words);
    let last = (lanes.max - width).max(lanes.min);
    let mut left = at.x.clamp(lanes.min, last);
    let line = at.y..=at.y + m.text_height + m.line * 2.0;
    let mut taken: Vec<(f32, f32)> = plan
        .texts
        .iter()
        .filter(|text| text.align.x() == egui::Align::LEFT && line.contains(&text.at.y))
        .map(|text| (text.at.x - m.gap, text.at.x + wide(&text.text)))
        .collect();
    taken.sort_by(|a, b| a.0.total_cmp(&b.0));
    for (from, to) in taken {
        if from < left + width && to > left {
            left = to + m.gap;
        }
    }
    // Where the others leave no room, it covers the oldest records in sight.
    let (left, top) = if left <= last {
        (left, at.y)
    } else {
        (lanes.min, inside)
    };
    let cloth = Rect::from_min_max(pos2(left, top), pos2(left + width, top + m.text_height));
    plan.in_lanes(cloth, Ink::Lost, Form::Round);
    let inner = pos2(left + m.gap, cloth.center().y);
    plan.text(inner, Align2::LEFT_CENTER, words, Face::Glyph);
}

#[cfg(test)]
mod tests {
    use klar_base::ids::PartitionIndex;
    use klar_inspect::PartitionSnapshot;

    use super::*;
    use crate::query::keys::RecordKeys;
    use crate::widgets::lane::{self, Row};
    use crate::widgets::lane_paint::metrics;
    use crate::widgets::lane_view::{Align, Viewport};

    /// The forms and words of a gap in a log that ends there.
    fn drawn(log_end: i64, from: i64, below: i64) -> (Vec<Form>, String) {
        let partition = PartitionSnapshot {
            log_end: Offset(log_end),
            high_watermark: Offset(log_end),
            ..PartitionSnapshot::default()
        };
        let m = metrics(1.0);
        let mut view = Viewport::following(m.cell);
        let all = std::iter::once(&partition);
        view.settle(lane::bounds(all, Align::Offsets, 900.0, &m));
        let rows = [Row {
            partition: &partition,
            lane: None,
            flags: &[],
            heat: 0.0,
        }];
        let canvas = Canvas {
            rect: Rect::from_min_max(pos2(0.0, 0.0), pos2(900.0, 200.0)),
            rows: &rows,
            view: &view,
            scrolled: 0.0,
            selected: None,
            keys: &RecordKeys::default(),
            transactions: None,
            metrics: &m,
        };
        let mut plan = lane::plan(&canvas);
        let lost = Lost {
            topic: "orders".into(),
            partition: PartitionIndex(0),
            from: Offset(from),
            below: Offset(below),
        };
        super::plan(&mut plan, &canvas, std::iter::once(&lost));
        let quads = plan.quads.iter().filter(|quad| quad.ink == Ink::Lost);
        let last = plan.texts.last().map(|text| text.text.clone());
        (
            quads.map(|quad| quad.form).collect(),
            last.unwrap_or_default(),
        )
    }

    #[test]
    fn a_gap_stands_where_the_records_were_and_keeps_its_offsets_in_sight() {
        use Form::{Filled, Hatched, Round};
        for (log_end, from, below, forms, words) in [
            (
                1_000,
                1_000,
                1_047,
                &[Hatched, Round][..],
                "1,000 to 1,046 lost",
            ),
            (1_000, 960, 980, &[Filled, Round], "960 to 979 lost"),
            (
                1_000,
                990,
                1_010,
                &[Hatched, Filled, Round],
                "990 to 1,009 lost",
            ),
            (9_000, 1, 3, &[Round], "\u{2190} 1 to 2 lost"),
        ] {
            let (found, said) = drawn(log_end, from, below);
            assert_eq!((found.as_slice(), said.as_str()), (forms, words));
        }
    }
}
