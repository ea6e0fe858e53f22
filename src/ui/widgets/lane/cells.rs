//! Lays out one partition as a row of cells, one record each, with its watermark, epochs, batches and segments.
//!
//! Only what lies between the edges of the lanes is added to the layout. A band replaces the cells where they would be
//! narrower than the metrics allow, or where the snapshot holds no records.

use egui::{Align2, Rect, pos2};
use klar_base::ids::Offset;
use klar_model::{CellKind, RecordCell, RecordLane, TransactionOutcome};
use klar_query::compaction;
use klar_query::format::signed;
use klar_query::isolation::{IsolationFilter, is_record};
use klar_query::key_colours::{KeyPalette, KeyShade};
use klar_query::replicas::{ReplicaDisplayRole, is_under_replicated, replication_factor};

use super::cards::{self, RecordStatus};
use super::flags::{self, CommitFlag, FlagPlacement};
use super::markers::{bracket, epochs, segments, watermark};
use super::parts::{LaneSections, RowPlacement};
use super::shapes::{ColorRole, LabelStyle, QuadStyle};
use super::{
    LaneCanvas, LaneLayout, LaneMetrics, LaneRow, anchor, gaps, groups, snap, transactions,
};

/// Maps the offsets of one row's partition to x coordinates.
pub struct OffsetScale<'a> {
    pub canvas: &'a LaneCanvas<'a>,
    anchor: i64,
    left: f32,
    /// The first visible offset; `end` is one past the last.
    pub first: i64,
    pub end: i64,
}

impl OffsetScale<'_> {
    /// Where an offset begins, on the pixel grid, not far outside the lanes.
    pub fn x(&self, offset: i64) -> f32 {
        let at = self
            .canvas
            .view
            .x_of(offset.clamp(self.first - 1, self.end + 1) - self.anchor);
        snap(self.left + at, self.canvas.metrics)
    }

    pub fn rect(&self, from: i64, to: i64, top: f32, bottom: f32) -> Rect {
        Rect::from_min_max(pos2(self.x(from), top), pos2(self.x(to), bottom))
    }
}

/// Lays out one row and returns where its parts are.
pub fn layout_row(
    layout: &mut LaneLayout,
    canvas: &LaneCanvas<'_>,
    row: &LaneRow<'_>,
    rect: Rect,
) -> RowPlacement {
    let anchor = anchor(canvas.view.align, row.partition);
    let (first, end) = canvas.view.visible(layout.lanes.width());
    let scale = OffsetScale {
        canvas,
        anchor,
        left: layout.lanes.left(),
        first: first.saturating_add(anchor),
        end: end.saturating_add(anchor),
    };
    let (replicas, metrics) = (row.partition.replicas.len(), canvas.metrics);
    let parts = match canvas.transactions {
        Some(overlay) => {
            LaneSections::with_transactions(rect, replicas, overlay.groups.len(), metrics)
        }
        None => LaneSections::new(rect, replicas, metrics),
    };
    labels(layout, canvas, row, rect, parts);
    records(layout, &scale, row, parts);
    let (mut barred, flags) = split_flags_by_bar(canvas, row, parts);
    let place = FlagPlacement {
        partition: row.partition.index,
        cells: parts.cells,
        cells_end: parts.cells_end,
        names: parts.placement().names_above,
        metrics,
    };
    let taken = flags::add_flags(layout, &flags, &place, |offset| scale.x(offset));
    // A bar ends at a record, which may be before the committed offset. It already has the group's name.
    barred.retain(|flag| flag.is_chosen || flag.is_moving);
    let unnamed = FlagPlacement {
        names: false,
        ..place
    };
    flags::add_flags(layout, &barred, &unnamed, |offset| scale.x(offset));
    epochs(layout, &scale, row, parts, &taken);
    // A log that is entirely off screen only gets a note that says so.
    let p = row.partition;
    let is_visible = p.log_end.0 > scale.first && p.log_start.0 < scale.end;
    if let Some(overlay) = canvas.transactions.filter(|_| is_visible) {
        transactions::add_transactions(layout, &scale, row, overlay, &parts);
        groups::add_group_bars(layout, &scale, row, overlay, &parts);
    }
    watermark(layout, &scale, row, parts);
    if parts.strips_fit {
        replica_strips(layout, &scale, row, rect, parts);
    }
    segments(layout, &scale, row, parts);
    selection(layout, &scale, row, parts);
    off_screen_note(layout, &scale, row, parts);
    parts.placement()
}

/// The flags of the groups that have a delivery bar, and those of the others.
fn split_flags_by_bar<'a>(
    canvas: &LaneCanvas<'_>,
    row: &LaneRow<'a>,
    parts: LaneSections,
) -> (Vec<CommitFlag<'a>>, Vec<CommitFlag<'a>>) {
    let readers = canvas
        .transactions
        .map_or(&[][..], |overlay| overlay.groups.as_slice());
    let has_bar = |flag: &CommitFlag<'_>| {
        let mut barred = readers.iter().take(parts.group_bar_count);
        barred.any(|reader| reader.group == flag.group)
    };
    row.flags.iter().cloned().partition(has_bar)
}

fn labels(
    layout: &mut LaneLayout,
    canvas: &LaneCanvas<'_>,
    row: &LaneRow<'_>,
    rect: Rect,
    parts: LaneSections,
) {
    let p = row.partition;
    let left = rect.left();
    let middle = (parts.cells + parts.cells_end) / 2.0;
    let m = canvas.metrics;
    layout.add_text(
        pos2(left, middle - m.text_height / 2.0),
        Align2::LEFT_CENTER,
        format!("P{}", p.index),
        LabelStyle::Name,
    );
    let leader = match p.leader {
        Some(broker) => format!("leader {broker}"),
        None => "no leader".to_owned(),
    };
    layout.add_text(
        pos2(left, middle + m.text_height / 2.0 + m.line),
        Align2::LEFT_CENTER,
        leader,
        if p.leader.is_some() {
            LabelStyle::Small
        } else {
            LabelStyle::Trouble
        },
    );
    // A problem is shown beside the name, because the replicas are below it.
    let problem = match (&p.trouble, is_under_replicated(p)) {
        (Some(_), _) => Some(("damaged".to_owned(), LabelStyle::Trouble)),
        (None, true) => {
            let in_sync = format!("ISR {}/{}", p.isr.len(), replication_factor(p));
            Some((in_sync, LabelStyle::Warning))
        }
        (None, false) => None,
    };
    if let Some((text, label_style)) = problem {
        let right = layout.lanes.left() - m.gap * 2.0;
        let at = pos2(right, middle - m.text_height / 2.0);
        layout.add_text(at, Align2::RIGHT_CENTER, text, label_style);
    }
}

/// Each replica as far as its log goes, in the order of the assignment.
fn replica_strips(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    rect: Rect,
    parts: LaneSections,
) {
    let (p, m) = (row.partition, scale.canvas.metrics);
    for (index, replica) in p.replicas.iter().enumerate() {
        let role = ReplicaDisplayRole::of(p, replica);
        let middle = parts.strips + m.strip_pitch * (index as f32 + 0.5);
        let top = snap(middle - m.strip / 2.0, m);
        layout.add_text(
            pos2(layout.lanes.left() - m.gap * 2.0, middle),
            Align2::RIGHT_CENTER,
            format!("broker {}", replica.broker),
            LabelStyle::Small,
        );
        let (start, end) = (replica.log_start.0, replica.log_end.0);
        let note = match role {
            ReplicaDisplayRole::Leader | ReplicaDisplayRole::InSync => None,
            _ if !p.reported.is_everything() => Some(role.label().to_owned()),
            _ if end < 0 => Some(format!("{}, log end not reported", role.label())),
            _ if replica.from_files => Some(format!("{}, {} on disk", role.label(), signed(end))),
            _ => Some(format!("{}, {}", role.label(), signed(end))),
        };
        let strip = scale.rect(start.max(0), end.max(0), top, top + m.strip);
        if end > start {
            layout.add_clipped(
                strip,
                ColorRole::Replica(role),
                QuadStyle::for_replica(role),
            );
        }
        let x = scale.x(end.max(0)).max(layout.lanes.left()) + m.gap * 2.0;
        if let Some(note) = note.filter(|_| x < rect.right()) {
            layout.add_text(
                pos2(x, middle),
                Align2::LEFT_CENTER,
                note,
                LabelStyle::Small,
            );
        }
    }
}

fn records(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    parts: LaneSections,
) {
    let p = row.partition;
    let m = scale.canvas.metrics;
    let log = (p.log_start.0.max(scale.first), p.log_end.0.min(scale.end));
    if log.0 >= log.1 {
        return;
    }
    let cells_fit = scale.canvas.view.cell_width() >= m.cell_min;
    let known = row.lane.filter(|_| cells_fit);
    let (from, to) = known.map_or((log.0, log.0), |lane| {
        (
            lane.from.0.clamp(log.0, log.1),
            lane.to.0.clamp(log.0, log.1),
        )
    });
    for (a, b) in [(log.0, from), (to, log.1)] {
        if a < b {
            band(layout, scale, row, (a, b), parts);
        }
    }
    if let Some(lane) = known {
        cells(layout, scale, row, lane, parts);
        if parts.batches_fit && scale.canvas.view.cell_width() >= m.cell_glyph {
            for &(first, end) in &lane.batches {
                let end = end.min(p.log_end);
                if end.0 > scale.first && first.0 < scale.end {
                    bracket(layout, scale, (first.0, end.0), parts.batches);
                }
            }
        }
    }
}

/// A stretch of log whose records are not shown one by one: full to the watermark, hatched beyond.
fn band(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    (from, to): (i64, i64),
    parts: LaneSections,
) {
    let hw = row.partition.high_watermark.0.clamp(from, to);
    let inset = scale.canvas.metrics.gap;
    let (top, bottom) = (parts.cells + inset, parts.cells_end - inset);
    if from < hw {
        layout.add_clipped(
            scale.rect(from, hw, top, bottom),
            ColorRole::Band,
            QuadStyle::Filled,
        );
    }
    if hw < to {
        layout.add_clipped(
            scale.rect(hw, to, top, bottom),
            ColorRole::Waiting,
            QuadStyle::Hatched,
        );
    }
}

fn cells(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    lane: &RecordLane,
    parts: LaneSections,
) {
    let m = scale.canvas.metrics;
    let log_end = row.partition.log_end.0.min(scale.end);
    for (from, to) in gaps::find(lane, scale.first, log_end) {
        let top = snap((parts.cells + parts.cells_end) / 2.0, m);
        let line = scale.rect(from, to, top, top + m.line);
        layout.add_clipped(line, ColorRole::Bracket, QuadStyle::Filled);
    }
    let reader = scale.canvas.transactions;
    let reader = reader.and_then(|overlay| overlay.seen_by.isolation());
    let filter = reader.map(|level| IsolationFilter::new(row.partition, Some(lane), level));
    let obsolete = compaction::obsolete_offsets(row.partition, lane, Offset(scale.first));
    let start = lane
        .cells
        .partition_point(|cell| cell.offset.0 < scale.first);
    for cell in &lane.cells[start..] {
        if cell.offset.0 >= scale.end || cell.offset >= row.partition.log_end {
            break;
        }
        let rect = scale.rect(
            cell.offset.0,
            cell.offset.0 + 1,
            parts.cells,
            parts.cells_end,
        );
        let hides = |filter: &IsolationFilter| filter.hides(cell.offset);
        let status = RecordStatus {
            is_committed: cell.offset < row.partition.high_watermark,
            is_hidden: is_record(cell.kind) && filter.as_ref().is_some_and(hides),
            is_obsolete: obsolete.binary_search(&cell.offset).is_ok(),
        };
        if cards::shows_cards(scale.canvas.view) {
            let card = cards::card(lane, cell, scale.canvas.keys, status);
            cards::add_card(layout, rect, card, m);
        } else {
            small_cell(layout, scale.canvas, lane, cell, rect, status);
        }
    }
}

/// Lays out a record whose cell is too narrow for a label.
fn small_cell(
    layout: &mut LaneLayout,
    canvas: &LaneCanvas<'_>,
    lane: &RecordLane,
    cell: &RecordCell,
    mut rect: Rect,
    status: RecordStatus,
) {
    let (m, width) = (canvas.metrics, canvas.view.cell_width());
    if width >= m.cell_round {
        rect.max.x -= m.line;
    }
    if status.is_obsolete {
        rect = obsolete_rect(rect, m);
    }
    let style = cell_style(cell.kind, width, m);
    let color_role = cell_color_role(canvas.keys, lane, cell, status.is_committed);
    if status.is_hidden {
        return hidden_cell(layout, rect, color_role, style, m);
    }
    layout.add_clipped(rect, color_role, style);
    let is_visible = layout.lanes.x_range().contains(rect.center().x);
    if cell.kind == CellKind::OtherControl
        && is_visible
        && width >= m.cell_glyph
        && canvas.keys.followed().is_none()
    {
        layout.add_text(
            rect.center(),
            Align2::CENTER_CENTER,
            "·".into(),
            LabelStyle::Glyph,
        );
    }
}

/// The rectangle of a record that the cleaner will remove: the lower half of its cell.
pub fn obsolete_rect(cell: Rect, m: &LaneMetrics) -> Rect {
    cell.with_min_y(snap(cell.center().y, m))
}

/// Draws only the outline of a record that is hidden from the consumer.
fn hidden_cell(
    layout: &mut LaneLayout,
    rect: Rect,
    color_role: ColorRole,
    style: QuadStyle,
    m: &LaneMetrics,
) {
    let color_role = match color_role {
        ColorRole::Key { shade, .. } => ColorRole::Hidden(shade),
        other => other,
    };
    if rect.width() >= m.cell_round - m.line {
        let style = match style {
            QuadStyle::Struck => QuadStyle::Struck,
            _ => QuadStyle::Outline,
        };
        return layout.add_clipped(rect, color_role, style);
    }
    // In a narrow cell the side edges would fill it, so only top and bottom are drawn.
    for top in [rect.top(), rect.bottom() - m.line] {
        let edge = Rect::from_x_y_ranges(rect.x_range(), top..=top + m.line);
        layout.add_clipped(edge, color_role, QuadStyle::Filled);
    }
}

/// What a marker says of its transaction.
fn outcome(kind: CellKind) -> Option<TransactionOutcome> {
    match kind {
        CellKind::Commit => Some(TransactionOutcome::Committed),
        CellKind::Abort => Some(TransactionOutcome::Aborted),
        _ => None,
    }
}

/// The colour role of a record's cell.
pub fn cell_color_role(
    keys: &KeyPalette,
    lane: &RecordLane,
    cell: &RecordCell,
    committed: bool,
) -> ColorRole {
    let is_control = !matches!(cell.kind, CellKind::Record | CellKind::Tombstone);
    // A marker belongs to no key, so it is dimmed while a key is followed.
    let shade = if is_control {
        keys.shade(None)
    } else {
        keys.shade_of(&lane.topic, (lane.partition, cell.offset), cell.key_hash)
    };
    match (shade, outcome(cell.kind)) {
        (KeyShade::Null, Some(outcome)) => ColorRole::Marker { outcome, committed },
        (KeyShade::Null, None) if is_control => ColorRole::Control { committed },
        (shade, _) => ColorRole::Key { shade, committed },
    }
}

/// The style of a record's cell of this width.
pub fn cell_style(kind: CellKind, width: f32, m: &LaneMetrics) -> QuadStyle {
    match kind {
        CellKind::Tombstone if width >= m.cell_glyph => QuadStyle::Struck,
        CellKind::Tombstone => QuadStyle::Outline,
        CellKind::Commit | CellKind::Abort => QuadStyle::Tick,
        _ if width >= m.cell_round => QuadStyle::Round,
        _ => QuadStyle::Filled,
    }
}

fn selection(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    parts: LaneSections,
) {
    let m = scale.canvas.metrics;
    let Some((partition, offset)) = scale.canvas.selected else {
        return;
    };
    let p = row.partition;
    let in_log = (p.log_start..p.log_end).contains(&offset);
    let is_visible = offset.0 >= scale.first && offset.0 < scale.end;
    if partition != p.index || !in_log || !is_visible {
        return;
    }
    let mut ring = scale.rect(offset.0, offset.0 + 1, parts.cells, parts.cells_end);
    ring.max.x = ring.max.x.max(ring.min.x + m.cell_min);
    layout.add_clipped(
        ring.expand2(egui::vec2(m.line, m.gap)),
        ColorRole::Selected,
        QuadStyle::Outline,
    );
}

/// Says where the log is when none of it is visible.
fn off_screen_note(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    parts: LaneSections,
) {
    let p = row.partition;
    let middle = (parts.cells + parts.cells_end) / 2.0;
    let gap = scale.canvas.metrics.gap;
    let (lanes, ended, begins) = (
        layout.lanes,
        p.log_end.0 <= scale.first,
        p.log_start.0 >= scale.end,
    );
    if p.log_start == p.log_end {
        let text = match p.log_end.0 {
            ..0 => "offsets not reported".to_owned(),
            0 => "no records yet".to_owned(),
            end => format!("no records left below {}", signed(end)),
        };
        let at = pos2(lanes.left() + gap * 2.0, middle);
        layout.add_text(at, Align2::LEFT_CENTER, text, LabelStyle::Small);
    } else if ended {
        let at = pos2(lanes.left() + gap * 2.0, middle);
        let text = format!("← log ends at {}", signed(p.log_end.0));
        layout.add_text(at, Align2::LEFT_CENTER, text, LabelStyle::Small);
    } else if begins {
        let at = pos2(lanes.right() - gap * 2.0, middle);
        let text = format!("log starts at {} →", signed(p.log_start.0));
        layout.add_text(at, Align2::RIGHT_CENTER, text, LabelStyle::Small);
    }
}
