//! Lays out what marks the structure of a log around a row of cells: leader epochs, the high watermark and segments.

use egui::{Align2, Rangef, Rect, pos2};
use klar_model::{PartitionSnapshot, SegmentSnapshot};
use klar_query::format::signed;
use klar_query::replicas::{brokers_text, lagging_isr_followers};

use super::cells::OffsetScale;
use super::parts::LaneSections;
use super::shapes::{ColorRole, LabelStyle, QuadStyle};
use super::{LaneLayout, LaneRow};

/// Segment brackets closer together than this many points are not drawn one by one.
const MIN_SEGMENT_WIDTH: f32 = 3.0;

/// A line under a range with both its ends turned up; ends outside the lanes are left open.
pub fn bracket(layout: &mut LaneLayout, scale: &OffsetScale<'_>, (from, to): (i64, i64), top: f32) {
    let m = scale.canvas.metrics;
    let left = scale.x(from);
    let right = scale.x(to) - m.line * 2.0;
    if right - left < m.line {
        return;
    }
    let bottom = top + m.bracket;
    let line = Rect::from_min_max(pos2(left, bottom - m.line), pos2(right, bottom));
    layout.add_clipped(line, ColorRole::Bracket, QuadStyle::Filled);
    for (x, drawn) in [
        (left, from >= scale.first),
        (right - m.line, to <= scale.end),
    ] {
        if drawn {
            let end = Rect::from_min_max(pos2(x, top), pos2(x + m.line, bottom - m.line));
            layout.add_clipped(end, ColorRole::Bracket, QuadStyle::Filled);
        }
    }
}

pub fn epochs(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    parts: LaneSections,
    taken: &[Rect],
) {
    let m = scale.canvas.metrics;
    let mut free_until = layout.lanes.right();
    for &(epoch, offset) in row.partition.epochs.iter().rev() {
        // An epoch that began with the log changed nothing that could be seen.
        let began_inside = offset > row.partition.log_start;
        if !began_inside || offset.0 < scale.first || offset.0 >= scale.end {
            continue;
        }
        let x = scale.x(offset.0) - m.line;
        let edge = Rect::from_min_max(
            pos2(x, parts.cells - m.gap),
            pos2(x + m.line, parts.cells_end + m.gap),
        );
        layout.add_clipped(edge, ColorRole::Epoch, QuadStyle::Filled);

        // The groups' flags and later epochs have priority. The fixed-width font is at least as wide as the label's.
        let fits = |text: &String| {
            let right = x + text.len() as f32 * m.mono_char;
            right <= free_until
                && (taken.iter()).all(|flag| right <= flag.left() || flag.right() < x)
        };
        let texts = [format!("epoch {epoch}"), format!("e{epoch}")];
        if parts.placement().names_above
            && let Some(text) = texts.into_iter().find(fits)
        {
            let at = pos2(x, parts.epochs);
            layout.add_text(at, Align2::LEFT_BOTTOM, text, LabelStyle::Small);
            free_until = x - m.gap;
        }
    }
}

pub fn watermark(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    parts: LaneSections,
) {
    let p = row.partition;
    let m = scale.canvas.metrics;
    let hw = p.high_watermark.0;
    if p.log_end.0 > 0 && layout.lanes.x_range().contains(scale.x(hw)) {
        let height = Rangef::new(parts.cells - m.line, parts.cells_end + m.gap);
        layout.watermarks.push((scale.x(hw), height));
    }

    let waiting = p.log_end - p.high_watermark;
    let x = scale.x(p.log_end.0) + m.gap * 2.0;
    if waiting > 0 && p.log_end.0 <= scale.end && layout.lanes.x_range().contains(x) {
        let texts = [
            waiting_for(p, waiting),
            format!("{} waiting", signed(waiting)),
        ];
        // Estimate the width with the fixed-width font, which is at least as wide.
        let fits =
            |text: &String| x + text.chars().count() as f32 * m.mono_char <= layout.lanes.right();
        let Some(text) = texts.into_iter().find(fits) else {
            return;
        };
        layout.add_text(
            pos2(x, (parts.cells + parts.cells_end) / 2.0),
            Align2::LEFT_CENTER,
            text,
            LabelStyle::Small,
        );
    }
}

/// What the records above the high watermark wait for.
fn waiting_for(p: &PartitionSnapshot, waiting: i64) -> String {
    match lagging_isr_followers(p) {
        ids if ids.is_empty() => format!("{} not replicated yet", signed(waiting)),
        ids => format!("{} waiting for {}", signed(waiting), brokers_text(&ids)),
    }
}

pub fn segments(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    parts: LaneSections,
) {
    let all = &row.partition.segments;
    let start = all.partition_point(|segment| segment.end_offset.0 <= scale.first);
    let mut drawn_to = f32::NEG_INFINITY;
    for segment in &all[start..] {
        if segment.base_offset.0 >= scale.end {
            break;
        }
        let (from, to) = (segment.base_offset.0, segment.end_offset.0);
        let right = scale.x(to);
        // Thousands of segments may share a pixel: one bracket stands for them.
        if right - drawn_to < MIN_SEGMENT_WIDTH {
            continue;
        }
        drawn_to = right;
        if parts.segments_fit {
            bracket(layout, scale, (from, to), parts.segments);
        }
        // Names only serve to tell segments apart.
        if parts.line_fits && all.len() > 1 {
            segment_name(layout, scale, segment, parts);
        }
    }
}

/// The file's name under its bracket, shortened until it fits, or not at all.
fn segment_name(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    segment: &SegmentSnapshot,
    parts: LaneSections,
) {
    let m = scale.canvas.metrics;
    let left = scale.x(segment.base_offset.0).max(layout.lanes.left()) + m.gap;
    let right = if segment.active {
        layout.lanes.right()
    } else {
        scale.x(segment.end_offset.0).min(layout.lanes.right())
    };
    let state = if segment.active { " active" } else { "" };
    let whole = format!("{:020}.log{state}", segment.base_offset.0);
    let short = format!("{}.log{state}", segment.base_offset.0);
    for name in [whole, short] {
        let ends = left + name.len() as f32 * m.mono_char;
        if ends <= right && layout.is_free(left, ends, parts.line) {
            layout.add_text(
                pos2(left, parts.line + m.line),
                Align2::LEFT_TOP,
                name,
                LabelStyle::Mono,
            );
            return;
        }
    }
}
