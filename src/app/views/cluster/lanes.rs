//! One replica as shapes: its badge, its records as cells or a bar. Plain data for `lane_paint`.
//!
//! Guarantees: role and commit state are recognizable without colour. A cell is drawn only for a record the replica
//! provably has; any further records are a band.

use std::sync::Arc;

use egui::{Rect, pos2, vec2};
use klar_base::ids::Offset;
use klar_inspect::{GroupSnapshot, LaneFocus, PartitionSnapshot, RecordLane};

use super::rows::ReplicaRow;
use crate::query::key_colours::KeyPalette;
use crate::query::replicas::ReplicaDisplayRole;
use crate::theme::{cluster as measure, lane as lane_measure, size, space};
use crate::widgets::lane::{ColorRole, LaneMetrics, LaneQuad, QuadStyle};
use crate::widgets::lane_cells::{cell_color_role, cell_style};

/// The most groups whose committed offsets are marked with flags.
const MAX_FLAGGED_GROUPS: usize = 12;
/// The size of a flag, without its pole.
const FLAG_SIZE: egui::Vec2 = vec2(5.0, 3.0);
/// A gap takes at most this part of a lane: one third.
const MAX_GAP_DIVISOR: i64 = 3;
/// Records are requested only for replicas at most this many offsets behind the furthest one.
const MAX_REQUESTED_LAG: i64 = 1_024;
/// Requested ranges begin at multiples of this, so that a few new records ask for nothing new.
const REQUEST_STEP: i64 = 64;

/// The parts of one row that shows cells, left to right.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaRowRects {
    pub badge: Rect,
    pub name: Rect,
    pub cells: Rect,
    /// Empty where the card is too narrow for notes.
    pub note: Rect,
    pub number: Rect,
}

impl ReplicaRowRects {
    pub fn new(row: Rect, notes: bool) -> ReplicaRowRects {
        let middle = row.center().y;
        let badge = vec2(measure::BADGE[0], measure::BADGE[1].min(row.height() - 2.0));
        let badge = Rect::from_center_size(pos2(row.left() + badge.x / 2.0, middle), badge);
        let badge = round(badge);
        let name_left = badge.right() + space::S;
        let number_left = row.right() - measure::NUMBER;
        let note_left = number_left - if notes { measure::NOTE } else { 0.0 };
        let cells_left = name_left + measure::NAME;
        let tall = (row.height() - space::XS)
            .min(lane_measure::CELL_HEIGHT - space::S)
            .floor();
        let top = (middle - tall / 2.0).round();
        // Whole cells only: the newest one ends at the right edge.
        let count = ((note_left - space::S - cells_left) / lane_measure::CELL)
            .floor()
            .max(0.0);
        let right = (note_left - space::S).round();
        let left = right - count * lane_measure::CELL;
        let across =
            |from: f32, to: f32| Rect::from_min_max(pos2(from, row.top()), pos2(to, row.bottom()));
        ReplicaRowRects {
            badge,
            name: across(name_left, cells_left - space::XS),
            cells: Rect::from_min_max(pos2(left, top), pos2(right, top + tall)),
            note: across(note_left.min(number_left), number_left),
            number: across(number_left, row.right()),
        }
    }

    /// The number of records that fit.
    pub fn cell_count(&self) -> i64 {
        (self.cells.width() / lane_measure::CELL).round() as i64
    }
}

fn round(rect: Rect) -> Rect {
    Rect::from_min_max(rect.min.round(), rect.max.round())
}

/// The records the lanes of a topic need: the newest `count` of each replica and what comes next. Replicas far behind
/// the furthest are shown without contents.
pub fn lane_request<'a>(
    topic: &str,
    partitions: impl Iterator<Item = (&'a PartitionSnapshot, i64)>,
    count: i64,
) -> LaneFocus {
    let ranges = partitions.map(|(p, furthest)| {
        let ends = p.replicas.iter().map(|replica| replica.log_end.0);
        let least = ends
            .filter(|end| *end >= furthest - MAX_REQUESTED_LAG)
            .min();
        let from = least.unwrap_or(furthest).min(furthest) - count;
        let from = from.div_euclid(REQUEST_STEP) * REQUEST_STEP;
        let from = from.max(p.log_start.0).max(0);
        let upto = furthest + REQUEST_STEP;
        (
            p.index,
            Offset(from),
            u32::try_from(upto - from).unwrap_or(0),
        )
    });
    LaneFocus {
        topic: topic.to_owned(),
        ranges: ranges.collect(),
    }
}

/// The shape of a replica's badge; its letter is written upon it.
pub fn badge(role: ReplicaDisplayRole, rect: Rect) -> LaneQuad {
    LaneQuad {
        rect,
        color_role: ColorRole::Replica(role),
        style: QuadStyle::for_replica(role),
    }
}

/// The letter shown in a replica's badge.
pub fn badge_letter(role: ReplicaDisplayRole) -> &'static str {
    match role {
        ReplicaDisplayRole::Leader => "L",
        ReplicaDisplayRole::InSync | ReplicaDisplayRole::OutOfSync => "F",
        ReplicaDisplayRole::Adding => "+",
        ReplicaDisplayRole::Offline => "\u{2013}",
        ReplicaDisplayRole::Failed => "!",
        ReplicaDisplayRole::Unknown => "?",
    }
}

/// Maps a replica's offsets to positions in its lane. The newest record of any replica ends at the right edge. What
/// this replica lacks is a gap there, limited to a part of the lane so that its own newest records stay visible.
struct ReplicaLaneScale<'a> {
    parts: &'a ReplicaRowRects,
    first: i64,
    end: i64,
    /// The width of the gap in points.
    gap: f32,
}

impl<'a> ReplicaLaneScale<'a> {
    fn new(row: &ReplicaRow<'_>, parts: &'a ReplicaRowRects) -> ReplicaLaneScale<'a> {
        let end = row.log_end().0.max(0);
        let gap = (row.max_log_end() - end)
            .min(parts.cell_count() / MAX_GAP_DIVISOR)
            .max(0);
        let records = (parts.cell_count() - gap).max(0);
        ReplicaLaneScale {
            parts,
            first: (end - records).max(row.replica.log_start.0).max(0).min(end),
            end,
            gap: gap as f32 * lane_measure::CELL,
        }
    }

    fn x(&self, offset: i64) -> f32 {
        let before_end = (self.end - offset.clamp(self.first, self.end)) as f32;
        self.parts.cells.right() - self.gap - before_end * lane_measure::CELL
    }

    fn rect(&self, from: i64, to: i64) -> Rect {
        let cells = self.parts.cells;
        Rect::from_min_max(
            pos2(self.x(from), cells.top()),
            pos2(self.x(to), cells.bottom()),
        )
    }
}

/// Adds a replica's newest records, as far as they are known, and the gap to the furthest replica.
pub fn push_cells(
    quads: &mut Vec<LaneQuad>,
    row: &ReplicaRow<'_>,
    lane: Option<&RecordLane>,
    keys: &KeyPalette,
    parts: &ReplicaRowRects,
    metrics: &LaneMetrics,
) {
    let scale = ReplicaLaneScale::new(row, parts);
    let known = lane.map_or((scale.first, scale.first), |lane| {
        let upto = lane.to.0.min(row.common_log_end()).min(scale.end);
        let from = lane.from.0.clamp(scale.first, upto.max(scale.first));
        (from, upto.max(from))
    });
    for (from, to) in [(scale.first, known.0), (known.1, scale.end)] {
        if from < to {
            let rect = scale.rect(from, to).shrink2(vec2(0.0, space::XS));
            quads.push(LaneQuad {
                rect,
                color_role: ColorRole::Band,
                style: QuadStyle::Filled,
            });
        }
    }
    let hw = row.high_watermark();
    let cells = lane.map_or(&[][..], |lane| &lane.cells);
    for cell in cells
        .iter()
        .filter(|cell| (known.0..known.1).contains(&cell.offset.0))
    {
        let mut rect = scale.rect(cell.offset.0, cell.offset.0 + 1);
        rect.max.x -= size::LINE;
        let style = cell_style(cell.kind, lane_measure::CELL, metrics);
        quads.push(LaneQuad {
            rect,
            color_role: cell_color_role(keys, cell, cell.offset < hw),
            style,
        });
    }
    if scale.gap > 0.0 && row.log_end() >= Offset::ZERO {
        let left = parts.cells.right() - scale.gap;
        let gap = Rect::from_min_max(pos2(left, parts.cells.top()), parts.cells.max);
        let rect = gap.shrink2(vec2(size::LINE, space::XS));
        quads.push(LaneQuad {
            rect,
            color_role: ColorRole::Replica(row.role),
            style: QuadStyle::Dashed,
        });
    }
    push_high_watermark(quads, &scale, hw.0);
}

/// Adds a small flag on a pole for each committed offset among a leader's cells.
pub fn push_flags(
    quads: &mut Vec<LaneQuad>,
    row: &ReplicaRow<'_>,
    groups: &[Arc<GroupSnapshot>],
    parts: &ReplicaRowRects,
) {
    if row.role != ReplicaDisplayRole::Leader {
        return;
    }
    let scale = ReplicaLaneScale::new(row, parts);
    let cells = parts.cells;
    let committed = groups.iter().take(MAX_FLAGGED_GROUPS);
    let committed = committed.filter_map(|group| group.offset(row.topic, row.partition.index));
    for offset in committed.map(|offset| offset.committed) {
        if offset.0 < scale.first || offset.0 > scale.end {
            continue;
        }
        let x = scale.x(offset.0);
        let color_role = ColorRole::Flag {
            behind: offset < row.high_watermark(),
        };
        let top = cells.top() - FLAG_SIZE.y;
        let pole = Rect::from_min_max(pos2(x, top), pos2(x + size::LINE, cells.bottom()));
        let cloth = Rect::from_min_size(pos2(x, top), FLAG_SIZE);
        quads.extend([pole, cloth].map(|rect| LaneQuad {
            rect,
            color_role,
            style: QuadStyle::Filled,
        }));
    }
}

fn push_high_watermark(quads: &mut Vec<LaneQuad>, scale: &ReplicaLaneScale<'_>, hw: i64) {
    if hw <= 0 || hw < scale.first {
        return;
    }
    let (middle, cells) = (scale.x(hw), scale.parts.cells);
    let tick = Rect::from_min_max(
        pos2(middle - size::LINE, cells.top() - 2.0),
        pos2(middle + size::LINE, cells.bottom() + 2.0),
    );
    quads.push(LaneQuad {
        rect: tick,
        color_role: ColorRole::Watermark,
        style: QuadStyle::Filled,
    });
}

/// Adds a replica's badge and bar. The bar is filled up to the high watermark and hatched up to the log end, on the
/// scale of the furthest replica.
pub fn push_bar(quads: &mut Vec<LaneQuad>, row: &ReplicaRow<'_>, mark: Rect, rect: Rect) {
    quads.push(badge(row.role, mark));
    let first = row.partition.log_start.0.max(0);
    let scale = (row.max_log_end() - first).max(1) as f32;
    let x = |offset: i64| {
        let share = (offset - first).max(0) as f32 / scale;
        (rect.left() + rect.width() * share.min(1.0)).round()
    };
    let (hw, end) = (row.high_watermark().0, row.log_end().0);
    let committed = hw.clamp(first, end.max(first));
    let stretch = |from: i64, to: i64| Rect::from_x_y_ranges(x(from)..=x(to), rect.y_range());
    if committed > first {
        quads.push(LaneQuad {
            rect: stretch(first, committed),
            color_role: ColorRole::Band,
            style: QuadStyle::Filled,
        });
    }
    if end > committed {
        quads.push(LaneQuad {
            rect: stretch(committed, end),
            color_role: ColorRole::Waiting,
            style: QuadStyle::Hatched,
        });
    }
    if row.max_log_end() > end && row.role != ReplicaDisplayRole::Leader {
        let rect = stretch(end.max(first), row.max_log_end());
        quads.push(LaneQuad {
            rect,
            color_role: ColorRole::Replica(row.role),
            style: QuadStyle::Dashed,
        });
    }
}
