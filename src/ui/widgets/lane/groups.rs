//! Shows which records of a lane each consuming group received: a bar below those records, and their count.
//!
//! A gap in the bar is a record that was hidden from the group, or one it has not reached yet. Aborted records that it
//! skipped get only an outline.

use egui::{Align2, Rect, pos2};
use klar_base::ids::Offset;
use klar_model::{Isolation, RecordLane, TransactionOutcome};
use klar_query::format;
use klar_query::isolation::{ConsumingGroup, DeliveryCounts, IsolationFilter, is_record};

use super::cells::OffsetScale;
use super::parts::{LaneSections, group_bar_height};
use super::shapes::{ColorRole, LabelStyle, QuadStyle};
use super::transactions::{SMALL_CHAR_WIDTH_RATIO, TransactionOverlay};
use super::{LaneHotspot, LaneLayout, LaneRow};

/// Lays out a label and a bar for each group that fits.
pub fn add_group_bars(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    overlay: &TransactionOverlay<'_>,
    parts: &LaneSections,
) {
    let m = scale.canvas.metrics;
    for (nth, reader) in overlay
        .groups
        .iter()
        .enumerate()
        .take(parts.group_bar_count)
    {
        let top = parts.group_bars + group_bar_height(m) * nth as f32;
        let Some(committed) = reader.committed.get(&row.partition.index) else {
            continue;
        };
        let left = layout.lanes.left();
        let name = label(reader);
        let text_width = name.chars().count() as f32 * m.mono_char * SMALL_CHAR_WIDTH_RATIO;
        layout.add_text(pos2(left, top), Align2::LEFT_TOP, name, LabelStyle::Small);
        let bar = top + m.text_height + m.line;
        delivery_bar(layout, scale, row, reader, *committed, bar);
        let whole = Rect::from_min_max(
            pos2(left, bar - m.gap),
            pos2(layout.lanes.right(), bar + m.strip),
        );
        let words = Rect::from_min_max(pos2(left, top), pos2(left + text_width, bar));
        for rect in [whole, words] {
            layout.add_hotspot(rect, row.partition.index, LaneHotspot::GroupBar(nth));
        }
    }
}

/// `received by group ledger`, or `offset of group ledger` if the group's isolation level is unknown.
fn label(reader: &ConsumingGroup<'_>) -> String {
    match reader.level {
        Some(_) => format!("received by group {}", reader.group),
        None => format!("offset of group {}", reader.group),
    }
}

fn delivery_bar(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    reader: &ConsumingGroup<'_>,
    committed: Offset,
    top: f32,
) {
    let (p, m) = (row.partition, scale.canvas.metrics);
    let bottom = top + m.strip - m.line * 2.0;
    let done = ColorRole::Outcome(TransactionOutcome::Committed);
    let has_cells = scale.canvas.view.cell_width() >= m.cell_min;
    let Some(lane) = row.lane.filter(|_| has_cells) else {
        let read = scale.rect(p.log_start.0, committed.0, top, bottom);
        layout.add_clipped(read, done, QuadStyle::Filled);
        return;
    };
    let level = reader.level.unwrap_or(Isolation::ReadUncommitted);
    let filter = IsolationFilter::new(p, Some(lane), level);
    for (from, to, is_delivered) in runs(lane, scale, committed, &filter) {
        let mut run = scale.rect(from, to, top, bottom);
        run.max.x -= m.line;
        if is_delivered {
            layout.add_clipped(run, done, QuadStyle::Filled)
        } else {
            layout.add_clipped(run, ColorRole::Bracket, QuadStyle::Outline)
        }
    }
    let visible_range = Offset(scale.first.max(p.log_start.0))..Offset(scale.end.min(p.log_end.0));
    let counts = DeliveryCounts::count(lane, visible_range, committed, &filter);
    let count = format!(
        "{} of {}",
        format::count(counts.delivered),
        format::count(counts.total())
    );
    let x = scale.x(p.log_end.0) + m.gap * 2.0;
    if x + count.chars().count() as f32 * m.mono_char <= layout.lanes.right() {
        let at = pos2(x, (top + bottom) / 2.0);
        layout.add_text(at, Align2::LEFT_CENTER, count, LabelStyle::Mono);
    }
}

/// The visible runs of records below the committed offset, each with whether it was delivered.
fn runs(
    lane: &RecordLane,
    scale: &OffsetScale<'_>,
    committed: Offset,
    filter: &IsolationFilter,
) -> Vec<(i64, i64, bool)> {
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
        let is_delivered = !filter.hides(cell.offset);
        match runs.last_mut() {
            Some((_, to, before)) if *to == at && *before == is_delivered => *to = at + 1,
            _ => runs.push((at, at + 1, is_delivered)),
        }
    }
    runs
}
