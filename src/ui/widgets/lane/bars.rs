//! Lane layout for many partitions: one bar each (filled to the high watermark, hatched to the log end), and past
//! `MAX_BAR_ROWS` one square each, brighter with a higher write rate. Shows no record contents.

use egui::{Align2, Rangef, Rect, pos2};
use klar_model::TransactionOutcome;
use klar_query::replicas::{ReplicaDisplayRole, is_under_replicated, replication_factor};
use klar_query::reported;

use super::flags::{self, FlagPlacement};
use super::parts::RowPlacement;
use super::shapes::{ColorRole, LabelStyle, QuadStyle};
use super::{HEAT_LEVELS, HeatGrid, LaneCanvas, LaneLayout, LaneMetrics, LaneRow, anchor, snap};

/// Lays out one bar. Bars have no segment brackets, so their position is reported as below the row.
pub fn layout_row(
    layout: &mut LaneLayout,
    canvas: &LaneCanvas<'_>,
    row: &LaneRow<'_>,
    rect: Rect,
) -> RowPlacement {
    let (p, m) = (row.partition, canvas.metrics);
    let anchor = anchor(canvas.view.align, p);
    let (first, end) = canvas.view.visible(layout.lanes.width());
    let left = layout.lanes.left();
    let x = |offset: i64| {
        let at = (offset - anchor).clamp(first - 1, end + 1);
        snap(left + canvas.view.x_of(at), m)
    };
    let top = snap(rect.center().y - m.bar_height / 2.0, m);
    let stretch = |from: i64, to: i64| {
        Rect::from_min_max(pos2(x(from), top), pos2(x(to), top + m.bar_height))
    };
    layout.add_text(
        pos2(rect.left(), rect.center().y),
        Align2::LEFT_CENTER,
        format!("P{}", p.index),
        LabelStyle::Small,
    );
    let hw = p.high_watermark.0;
    layout.add_clipped(
        stretch(p.log_start.0, hw),
        ColorRole::Band,
        QuadStyle::Filled,
    );
    layout.add_clipped(
        stretch(hw, p.log_end.0),
        ColorRole::Waiting,
        QuadStyle::Hatched,
    );
    if p.log_end.0 > 0 && layout.lanes.x_range().contains(x(hw)) {
        let height = Rangef::new(top - m.gap, top + m.bar_height + m.line);
        layout.watermarks.push((x(hw), height));
    }
    if p.last_stable < p.high_watermark {
        unstable_range(layout, stretch(p.last_stable.0, hw), m);
    }
    let place = FlagPlacement {
        partition: p.index,
        cells: top,
        cells_end: top + m.bar_height,
        names: false,
        metrics: m,
    };
    flags::add_flags(layout, row.flags, &place, x);
    if let Some((_, offset)) = canvas.selected.filter(|(index, _)| *index == p.index) {
        let cell = stretch(offset.0, offset.0 + 1).expand2(egui::vec2(m.line, m.line));
        layout.add_clipped(cell, ColorRole::Selected, QuadStyle::Outline);
    }
    let numbers_at = x(p.log_end.0) + m.gap * 3.0;
    let number = reported::or_dash(reported::number(p.log_end.0));
    if (left..layout.lanes.right() - number.len() as f32 * m.mono_char).contains(&numbers_at) {
        layout.add_text(
            pos2(numbers_at, rect.center().y),
            Align2::LEFT_CENTER,
            number,
            LabelStyle::Mono,
        );
    }

    if let Some((text, label_style)) = problem_label(p) {
        let at = pos2(layout.lanes.left() - m.gap * 2.0, rect.center().y);
        layout.add_text(at, Align2::RIGHT_CENTER, text, label_style);
    }
    bar_placement(top, m.bar_height, rect)
}

/// The label of a partition that has no leader or too few replicas in sync.
fn problem_label(p: &klar_model::PartitionSnapshot) -> Option<(String, LabelStyle)> {
    match (p.leader, is_under_replicated(p)) {
        (None, _) => Some(("no leader".to_owned(), LabelStyle::Trouble)),
        (Some(_), true) => {
            let in_sync = format!("ISR {}/{}", p.isr.len(), replication_factor(p));
            Some((in_sync, LabelStyle::Warning))
        }
        (Some(_), false) => None,
    }
}

/// Marks the range above the last stable offset, in the lower half of a bar.
fn unstable_range(layout: &mut LaneLayout, bar: Rect, m: &LaneMetrics) {
    let waits = bar.with_min_y(bar.top() + m.bar_height / 2.0);
    let color_role = ColorRole::Outcome(TransactionOutcome::Open);
    layout.add_clipped(waits, color_role, QuadStyle::Filled);
}

fn bar_placement(top: f32, height: f32, row: Rect) -> RowPlacement {
    RowPlacement {
        cells: top,
        cells_end: top + height,
        names_above: false,
        segments: row.bottom(),
    }
}

/// Lays out the visible squares.
pub fn heatmap(layout: &mut LaneLayout, canvas: &LaneCanvas<'_>) {
    let m = canvas.metrics;
    let room = canvas.rect.size() - egui::vec2(m.gap * 2.0, 0.0);
    let grid = HeatGrid::new(canvas.rows.len(), room, m);
    layout.content_height = grid.height(canvas.rows.len());
    for (index, row) in canvas.rows.iter().enumerate() {
        let corner = canvas.rect.min + grid.at(index) - egui::vec2(0.0, canvas.scrolled);
        let square = Rect::from_min_size(corner, egui::Vec2::splat(grid.side));
        if !square.intersects(canvas.rect) {
            continue;
        }
        let color_role = match row.partition.leader {
            Some(_) => ColorRole::Heat(level(row.heat)),
            None => ColorRole::Cut,
        };
        layout.add_quad(square, color_role, QuadStyle::Round);
        if row.partition.leader.is_some() && is_under_replicated(row.partition) {
            layout.add_quad(
                square,
                ColorRole::Replica(ReplicaDisplayRole::OutOfSync),
                QuadStyle::Dashed,
            );
        }
        if canvas
            .selected
            .is_some_and(|(partition, _)| partition == row.partition.index)
        {
            layout.add_quad(
                square.expand(m.line),
                ColorRole::Selected,
                QuadStyle::Outline,
            );
        }
        let placed = bar_placement(square.top(), grid.side, square);
        layout.add_row(row, canvas.view.align, square, placed);
    }
}

/// The heat level for a fraction of the busiest partition's rate; 0 only if there is no traffic at all.
fn level(share: f32) -> u8 {
    if share <= 0.0 {
        return 0;
    }
    let top = HEAT_LEVELS - 1;
    ((share * f32::from(top)).ceil() as u8).clamp(1, top)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nothing_is_level_zero() {
        for (share, expected) in [(0.0, 0), (0.000_1, 1), (0.5, 5), (1.0, 9), (7.0, 9)] {
            assert_eq!(level(share), expected, "{share}");
        }
    }
}
