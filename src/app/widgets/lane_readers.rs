//! What the groups that read a topic were given of a lane: a bar below each record they got, and how many that were.
//!
//! A gap in the bar is a record that was kept from them, or one they have not come to yet; between records that were
//! aborted and passed over, only the edge of the bar is drawn.

use egui::{Align2, Rect, pos2};
use klar_base::ids::Offset;
use klar_inspect::{Isolation, Lane, TransactionOutcome};

use super::lane::{Extra, Face, Form, Ink, Plan, Row};
use super::lane_cells::Scale;
use super::lane_parts::{Parts, reader_height};
use super::lane_spans::{CHAR, Transactions};
use crate::format;
use crate::query::isolation::{Given, Kept, Reader, is_record};

/// Plans a line of text and a bar for each group that has room.
pub(super) fn plan(
    plan: &mut Plan,
    scale: &Scale<'_>,
    row: &Row<'_>,
    shown: &Transactions<'_>,
    parts: &Parts,
) {
    let m = scale.canvas.metrics;
    for (nth, reader) in shown.readers.iter().enumerate().take(parts.readers_fit) {
        let top = parts.readers + reader_height(m) * nth as f32;
        let Some(committed) = reader.committed.get(&row.partition.index) else {
            continue;
        };
        let left = plan.lanes.left();
        let name = says(reader);
        let wide = name.chars().count() as f32 * m.mono_char * CHAR;
        plan.text(pos2(left, top), Align2::LEFT_TOP, name, Face::Small);
        let bar = top + m.text_height + m.line;
        given(plan, scale, row, reader, *committed, bar);
        let whole = Rect::from_min_max(
            pos2(left, bar - m.gap),
            pos2(plan.lanes.right(), bar + m.strip),
        );
        let words = Rect::from_min_max(pos2(left, top), pos2(left + wide, bar));
        for rect in [whole, words] {
            plan.add_extra(rect, row.partition.index, Extra::Reader(nth));
        }
    }
}

/// `given to group ledger`; where nobody can say what it wants to be given, only how far it is.
fn says(reader: &Reader<'_>) -> String {
    match reader.level {
        Some(_) => format!("given to group {}", reader.group),
        None => format!("passed by group {}", reader.group),
    }
}

fn given(
    plan: &mut Plan,
    scale: &Scale<'_>,
    row: &Row<'_>,
    reader: &Reader<'_>,
    committed: Offset,
    top: f32,
) {
    let (p, m) = (row.partition, scale.canvas.metrics);
    let bottom = top + m.strip - m.line * 2.0;
    let done = Ink::Outcome(TransactionOutcome::Committed);
    let has_cells = scale.canvas.view.cell() >= m.cell_least;
    let Some(lane) = row.lane.filter(|_| has_cells) else {
        let read = scale.rect(p.log_start.0, committed.0, top, bottom);
        plan.in_lanes(read, done, Form::Filled);
        return;
    };
    let level = reader.level.unwrap_or(Isolation::ReadUncommitted);
    let kept = Kept::from(p, Some(lane), level);
    for (from, to, is_given) in runs(lane, scale, committed, &kept) {
        let mut run = scale.rect(from, to, top, bottom);
        run.max.x -= m.line;
        if is_given {
            plan.in_lanes(run, done, Form::Filled)
        } else {
            plan.in_lanes(run, Ink::Bracket, Form::Outline)
        }
    }
    let sight = Offset(scale.first.max(p.log_start.0))..Offset(scale.end.min(p.log_end.0));
    let given = Given::of(lane, sight, committed, &kept);
    let count = format!(
        "{} of {}",
        format::count(given.given),
        format::count(given.all())
    );
    let x = scale.x(p.log_end.0) + m.gap * 2.0;
    if x + count.chars().count() as f32 * m.mono_char <= plan.lanes.right() {
        let at = pos2(x, (top + bottom) / 2.0);
        plan.text(at, Align2::LEFT_CENTER, count, Face::Mono);
    }
}

/// Stretches of records below what was committed, given or kept from the reader, as far as they are in sight.
fn runs(lane: &Lane, scale: &Scale<'_>, committed: Offset, kept: &Kept) -> Vec<(i64, i64, bool)> {
    let start = lane
        .cells
        .partition_point(|cell| cell.offset.0 < scale.first);
    let mut runs: Vec<(i64, i64, bool)> = Vec::new();
    for cell in &lane.cells[start..] {
        let at = cell.offset.0;
        if at >= scale.end || cell.offset >= committed {
            break;
        }
        if !is_record(cell.kind) {
            continue;
        }
        let is_given = !kept.has(cell.offset);
        match runs.last_mut() {
            Some((_, to, before)) if *to == at && *before == is_given => *to = at + 1,
            _ => runs.push((at, at + 1, is_given)),
        }
    }
    runs
}
