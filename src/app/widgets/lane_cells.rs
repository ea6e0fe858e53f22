//! One partition as a row of cells, one record each, with its watermark, epochs, batches and segments.
//!
//! Guarantees: only what lies between the edges of the lanes is put in the plan. Draws a band instead of
//! cells where they would be narrower than the metrics allow, or where the picture holds no records.

use egui::{Align2, Rect, pos2};
use klar_base::ids::Offset;
use klar_inspect::{Cell, CellKind, Lane, PartitionSnapshot, SegmentSnapshot, TransactionOutcome};

use super::lane::{Canvas, Face, Form, Ink, Metrics, Plan, Row, anchor, snap};
use super::lane_flags::{self, Flag, Place};
use super::lane_parts::{Parts, Placed};
use super::{lane_gaps, lane_readers, lane_spans};
use crate::format::signed;
use crate::query::cleaning;
use crate::query::isolation::{Kept, is_record};
use crate::query::keys::{RecordKeys, Shade};
use crate::query::replicas::{ReplicaRole, awaited, brokers, factor, is_thin};

/// Segment brackets closer together than this many points are not drawn one by one.
const SEGMENT_LEAST: f32 = 3.0;

/// One row being planned: maps offsets of its partition to points.
pub(super) struct Scale<'a> {
    pub canvas: &'a Canvas<'a>,
    anchor: i64,
    left: f32,
    /// The first offset in sight, and one past the last.
    pub first: i64,
    pub end: i64,
}

impl Scale<'_> {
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

/// Plans one row and says where its parts are.
pub(super) fn row(plan: &mut Plan, canvas: &Canvas<'_>, row: &Row<'_>, rect: Rect) -> Placed {
    let anchor = anchor(canvas.view.align, row.partition);
    let (first, end) = canvas.view.visible(plan.lanes.width());
    let scale = Scale {
        canvas,
        anchor,
        left: plan.lanes.left(),
        first: first.saturating_add(anchor),
        end: end.saturating_add(anchor),
    };
    let (replicas, m) = (row.partition.replicas.len(), canvas.metrics);
    let parts = match canvas.transactions {
        Some(shown) => Parts::with_transactions(rect, replicas, shown.readers.len(), m),
        None => Parts::of(rect, replicas, m),
    };
    labels(plan, canvas, row, rect, parts);
    records(plan, &scale, row, parts);
    let flags = without_bar(canvas, row, parts);
    let place = Place {
        cells: parts.cells,
        cells_end: parts.cells_end,
        names: parts.placed().names_above,
        high_watermark: row.partition.high_watermark,
        m,
    };
    let taken = lane_flags::plan(plan, &flags, &place, |offset| scale.x(offset));
    epochs(plan, &scale, row, parts, &taken);
    // Of a log out of sight only that is said.
    let p = row.partition;
    let is_in_sight = p.log_end.0 > scale.first && p.log_start.0 < scale.end;
    if let Some(shown) = canvas.transactions.filter(|_| is_in_sight) {
        lane_spans::plan(plan, &scale, row, shown, &parts);
        lane_readers::plan(plan, &scale, row, shown, &parts);
    }
    watermark(plan, &scale, row, parts);
    if parts.strips_fit {
        strips(plan, &scale, row, rect, parts);
    }
    segments(plan, &scale, row, parts);
    selection(plan, &scale, row, parts);
    out_of_sight(plan, &scale, row, parts);
    parts.placed()
}

/// The flags of groups that have no bar below the records: a bar says how far its group is, too.
fn without_bar<'a>(canvas: &Canvas<'_>, row: &Row<'a>, parts: Parts) -> Vec<Flag<'a>> {
    let readers = canvas
        .transactions
        .map_or(&[][..], |shown| shown.readers.as_slice());
    let has_bar = |flag: &Flag<'_>| {
        let mut barred = readers.iter().take(parts.readers_fit);
        barred.any(|reader| reader.group == flag.group)
    };
    let flags = row.flags.iter().copied();
    flags.filter(|flag| !has_bar(flag)).collect()
}

fn labels(plan: &mut Plan, canvas: &Canvas<'_>, row: &Row<'_>, rect: Rect, parts: Parts) {
    let p = row.partition;
    let left = rect.left();
    let middle = (parts.cells + parts.cells_end) / 2.0;
    let m = canvas.metrics;
    plan.text(
        pos2(left, middle - m.text_height / 2.0),
        Align2::LEFT_CENTER,
        format!("P{}", p.index),
        Face::Name,
    );
    let leader = match p.leader {
        Some(broker) => format!("leader {broker}"),
        None => "no leader".to_owned(),
    };
    plan.text(
        pos2(left, middle + m.text_height / 2.0 + m.line),
        Align2::LEFT_CENTER,
        leader,
        if p.leader.is_some() {
            Face::Small
        } else {
            Face::Trouble
        },
    );
    // What is wrong stands beside the name: below it are the replicas.
    let wrong = match (&p.trouble, is_thin(p)) {
        (Some(_), _) => Some(("damaged".to_owned(), Face::Trouble)),
        (None, true) => {
            let in_sync = format!("ISR {}/{}", p.isr.len(), factor(p));
            Some((in_sync, Face::Warning))
        }
        (None, false) => None,
    };
    if let Some((text, face)) = wrong {
        let right = plan.lanes.left() - m.gap * 2.0;
        let at = pos2(right, middle - m.text_height / 2.0);
        plan.text(at, Align2::RIGHT_CENTER, text, face);
    }
}

/// Each replica as far as its log goes, in the order of the assignment.
fn strips(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, rect: Rect, parts: Parts) {
    let (p, m) = (row.partition, scale.canvas.metrics);
    for (index, replica) in p.replicas.iter().enumerate() {
        let role = ReplicaRole::of(p, replica);
        let middle = parts.strips + m.strip_pitch * (index as f32 + 0.5);
        let top = snap(middle - m.strip / 2.0, m);
        plan.text(
            pos2(plan.lanes.left() - m.gap * 2.0, middle),
            Align2::RIGHT_CENTER,
            format!("broker {}", replica.broker),
            Face::Small,
        );
        let (start, end) = (replica.log_start.0, replica.log_end.0);
        let note = match role {
            ReplicaRole::Leader | ReplicaRole::InSync => None,
            _ if !p.reported.is_everything() => Some(role.word().to_owned()),
            _ if end < 0 => Some(format!("{}: it has not told of its log", role.word())),
            _ if replica.from_files => {
                Some(format!("{}, {} in its files", role.word(), signed(end)))
            }
            _ => Some(format!("{}, {}", role.word(), signed(end))),
        };
        let strip = scale.rect(start.max(0), end.max(0), top, top + m.strip);
        if end > start {
            plan.in_lanes(strip, Ink::Replica(role), Form::of_replica(role));
        }
        let x = scale.x(end.max(0)).max(plan.lanes.left()) + m.gap * 2.0;
        if let Some(note) = note.filter(|_| x < rect.right()) {
            plan.text(pos2(x, middle), Align2::LEFT_CENTER, note, Face::Small);
        }
    }
}

fn records(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, parts: Parts) {
    let p = row.partition;
    let m = scale.canvas.metrics;
    let log = (p.log_start.0.max(scale.first), p.log_end.0.min(scale.end));
    if log.0 >= log.1 {
        return;
    }
    let cells_fit = scale.canvas.view.cell() >= m.cell_least;
    let known = row.lane.filter(|_| cells_fit);
    let (from, to) = known.map_or((log.0, log.0), |lane| {
        (
            lane.from.0.clamp(log.0, log.1),
            lane.to.0.clamp(log.0, log.1),
        )
    });
    for (a, b) in [(log.0, from), (to, log.1)] {
        if a < b {
            band(plan, scale, row, (a, b), parts);
        }
    }
    if let Some(lane) = known {
        cells(plan, scale, row, lane, parts);
        if parts.batches_fit && scale.canvas.view.cell() >= m.cell_glyph {
            for &(first, end) in &lane.batches {
                let end = end.min(p.log_end);
                if end.0 > scale.first && first.0 < scale.end {
                    bracket(plan, scale, (first.0, end.0), parts.batches);
                }
            }
        }
    }
}

/// A stretch of log whose records are not shown one by one: full to the watermark, hatched beyond.
fn band(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, (from, to): (i64, i64), parts: Parts) {
    let hw = row.partition.high_watermark.0.clamp(from, to);
    let inset = scale.canvas.metrics.gap;
    let (top, bottom) = (parts.cells + inset, parts.cells_end - inset);
    if from < hw {
        plan.in_lanes(scale.rect(from, hw, top, bottom), Ink::Band, Form::Filled);
    }
    if hw < to {
        plan.in_lanes(scale.rect(hw, to, top, bottom), Ink::Waiting, Form::Hatched);
    }
}

fn cells(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, lane: &Lane, parts: Parts) {
    let m = scale.canvas.metrics;
    let width = scale.canvas.view.cell();
    let round = width >= m.cell_round;
    let gap = if round { m.line } else { 0.0 };
    let log_end = row.partition.log_end.0.min(scale.end);
    for (from, to) in lane_gaps::of(lane, scale.first, log_end) {
        let top = snap((parts.cells + parts.cells_end) / 2.0, m);
        let line = scale.rect(from, to, top, top + m.line);
        plan.in_lanes(line, Ink::Bracket, Form::Filled);
    }
    let reader = scale.canvas.transactions;
    let reader = reader.and_then(|shown| shown.seen_by.isolation());
    let kept = reader.map(|level| Kept::from(row.partition, Some(lane), level));
    let obsolete = cleaning::obsolete(row.partition, lane, Offset(scale.first));
    let start = lane
        .cells
        .partition_point(|cell| cell.offset.0 < scale.first);
    for cell in &lane.cells[start..] {
        if cell.offset.0 >= scale.end || cell.offset >= row.partition.log_end {
            break;
        }
        let committed = cell.offset < row.partition.high_watermark;
        let mut rect = scale.rect(
            cell.offset.0,
            cell.offset.0 + 1,
            parts.cells,
            parts.cells_end,
        );
        rect.max.x -= gap;
        if obsolete.binary_search(&cell.offset).is_ok() {
            rect = sunken(rect, m);
        }
        let form = cell_form(cell.kind, width, m);
        let ink = cell_ink(scale.canvas.keys, cell, committed);
        let is_kept = kept.as_ref().is_some_and(|kept| kept.has(cell.offset));
        if is_kept && is_record(cell.kind) {
            hollow(plan, rect, ink, form, m);
            continue;
        }
        plan.in_lanes(rect, ink, form);
        let in_sight = plan.lanes.x_range().contains(rect.center().x);
        if let Some(letter) = letter(cell.kind)
            && in_sight
            && width >= m.cell_glyph
            && scale.canvas.keys.followed().is_none()
        {
            let face = outcome(cell.kind).map_or(Face::Glyph, Face::Marker);
            plan.text(rect.center(), Align2::CENTER_CENTER, letter.into(), face);
        }
    }
}

/// The place of a record that the cleaner will remove: the lower half of its cell.
pub(super) fn sunken(cell: Rect, m: &Metrics) -> Rect {
    cell.with_min_y(snap(cell.center().y, m))
}

/// A record that the reader is not given: only its edge is drawn.
fn hollow(plan: &mut Plan, rect: Rect, ink: Ink, form: Form, m: &Metrics) {
    let ink = match ink {
        Ink::Key { shade, .. } => Ink::Kept(shade),
        other => other,
    };
    if rect.width() >= m.cell_round - m.line {
        let form = match form {
            Form::Struck => Form::Struck,
            _ => Form::Outline,
        };
        return plan.in_lanes(rect, ink, form);
    }
    // Edges beside each other would fill it.
    for top in [rect.top(), rect.bottom() - m.line] {
        let edge = Rect::from_x_y_ranges(rect.x_range(), top..=top + m.line);
        plan.in_lanes(edge, ink, Form::Filled);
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

/// The ink of a record's cell.
pub fn cell_ink(keys: &RecordKeys, cell: &Cell, committed: bool) -> Ink {
    let is_control = !matches!(cell.kind, CellKind::Record | CellKind::Tombstone);
    // A marker belongs to no key, and steps back where one is followed.
    let hash = cell.key_hash.filter(|_| !is_control);
    match (keys.shade(hash), outcome(cell.kind)) {
        (Shade::Null, Some(outcome)) => Ink::Marker { outcome, committed },
        (Shade::Null, None) if is_control => Ink::Control { committed },
        (shade, _) => Ink::Key { shade, committed },
    }
}

/// The form of a record's cell of this width.
pub fn cell_form(kind: CellKind, width: f32, m: &Metrics) -> Form {
    match kind {
        CellKind::Tombstone if width >= m.cell_glyph => Form::Struck,
        CellKind::Tombstone => Form::Outline,
        CellKind::Commit | CellKind::Abort if width >= m.cell_glyph => Form::Outline,
        _ if width >= m.cell_round => Form::Round,
        _ => Form::Filled,
    }
}

/// What is written on a control record.
fn letter(kind: CellKind) -> Option<&'static str> {
    match kind {
        CellKind::Record | CellKind::Tombstone => None,
        CellKind::Commit => Some("C"),
        CellKind::Abort => Some("A"),
        CellKind::OtherControl => Some("·"),
    }
}

/// A line under a range with both its ends turned up; ends outside the lanes are left open.
fn bracket(plan: &mut Plan, scale: &Scale<'_>, (from, to): (i64, i64), top: f32) {
    let m = scale.canvas.metrics;
    let left = scale.x(from);
    let right = scale.x(to) - m.line * 2.0;
    if right - left < m.line {
        return;
    }
    let bottom = top + m.bracket;
    let line = Rect::from_min_max(pos2(left, bottom - m.line), pos2(right, bottom));
    plan.in_lanes(line, Ink::Bracket, Form::Filled);
    for (x, drawn) in [
        (left, from >= scale.first),
        (right - m.line, to <= scale.end),
    ] {
        if drawn {
            let end = Rect::from_min_max(pos2(x, top), pos2(x + m.line, bottom - m.line));
            plan.in_lanes(end, Ink::Bracket, Form::Filled);
        }
    }
}

fn epochs(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, parts: Parts, taken: &[Rect]) {
    let m = scale.canvas.metrics;
    for &(epoch, offset) in &row.partition.epochs {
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
        plan.in_lanes(edge, Ink::Epoch, Form::Filled);
        // Who reads is worth more than when somebody began to lead.
        let is_free = || taken.iter().all(|flag| !flag.x_range().contains(x));
        if parts.placed().names_above && is_free() {
            plan.text(
                pos2(x, parts.epochs),
                Align2::LEFT_BOTTOM,
                format!("epoch {epoch}"),
                Face::Small,
            );
        }
    }
}

fn watermark(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, parts: Parts) {
    let p = row.partition;
    let m = scale.canvas.metrics;
    let hw = p.high_watermark.0;
    if p.log_end.0 > 0 && hw >= scale.first && hw <= scale.end {
        let x = scale.x(hw) - m.line;
        let tick = Rect::from_min_max(
            pos2(x, parts.cells - m.gap),
            pos2(x + m.line * 2.0, parts.cells_end + m.gap),
        );
        plan.in_lanes(tick, Ink::Watermark, Form::Filled);
    }
    let waiting = p.log_end - p.high_watermark;
    let x = scale.x(p.log_end.0) + m.gap * 2.0;
    if waiting > 0 && p.log_end.0 <= scale.end && plan.lanes.x_range().contains(x) {
        let whole = waiting_for(p, waiting);
        // Small letters are no wider than those of file names.
        let fits = x + whole.chars().count() as f32 * m.mono_char <= plan.lanes.right();
        let text = if fits {
            whole
        } else {
            format!("{} waiting", signed(waiting))
        };
        plan.text(
            pos2(x, (parts.cells + parts.cells_end) / 2.0),
            Align2::LEFT_CENTER,
            text,
            Face::Small,
        );
    }
}

/// What the records above the high watermark wait for.
fn waiting_for(p: &PartitionSnapshot, waiting: i64) -> String {
    match awaited(p) {
        ids if ids.is_empty() => format!("{} not committed yet", signed(waiting)),
        ids => format!("{} waiting for {}", signed(waiting), brokers(&ids)),
    }
}

fn segments(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, parts: Parts) {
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
        if right - drawn_to < SEGMENT_LEAST {
            continue;
        }
        drawn_to = right;
        if parts.segments_fit {
            bracket(plan, scale, (from, to), parts.segments);
        }
        if parts.line_fits {
            segment_name(plan, scale, segment, parts);
        }
    }
}

/// The file's name under its bracket, shortened until it fits, or not at all.
fn segment_name(plan: &mut Plan, scale: &Scale<'_>, segment: &SegmentSnapshot, parts: Parts) {
    let m = scale.canvas.metrics;
    let left = scale.x(segment.base_offset.0).max(plan.lanes.left()) + m.gap;
    let right = if segment.active {
        plan.lanes.right()
    } else {
        scale.x(segment.end_offset.0).min(plan.lanes.right())
    };
    let state = if segment.active { " active" } else { "" };
    let whole = format!("{:020}.log{state}", segment.base_offset.0);
    let short = format!("{}.log{state}", segment.base_offset.0);
    for name in [whole, short] {
        let ends = left + name.len() as f32 * m.mono_char;
        if ends <= right && plan.is_free(left, ends, parts.line) {
            plan.text(
                pos2(left, parts.line + m.line),
                Align2::LEFT_TOP,
                name,
                Face::Mono,
            );
            return;
        }
    }
}

fn selection(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, parts: Parts) {
    let m = scale.canvas.metrics;
    let Some((partition, offset)) = scale.canvas.selected else {
        return;
    };
    let p = row.partition;
    let in_log = (p.log_start..p.log_end).contains(&offset);
    let in_sight = offset.0 >= scale.first && offset.0 < scale.end;
    if partition != p.index || !in_log || !in_sight {
        return;
    }
    let mut ring = scale.rect(offset.0, offset.0 + 1, parts.cells, parts.cells_end);
    ring.max.x = ring.max.x.max(ring.min.x + m.cell_least);
    plan.in_lanes(
        ring.expand2(egui::vec2(m.line, m.gap)),
        Ink::Selected,
        Form::Outline,
    );
}

/// Says where the log is when none of it is in sight.
fn out_of_sight(plan: &mut Plan, scale: &Scale<'_>, row: &Row<'_>, parts: Parts) {
    let p = row.partition;
    let middle = (parts.cells + parts.cells_end) / 2.0;
    let gap = scale.canvas.metrics.gap;
    let (lanes, ended, begins) = (
        plan.lanes,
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
        plan.text(at, Align2::LEFT_CENTER, text, Face::Small);
    } else if ended {
        let at = pos2(lanes.left() + gap * 2.0, middle);
        let text = format!("← log ends at {}", signed(p.log_end.0));
        plan.text(at, Align2::LEFT_CENTER, text, Face::Small);
    } else if begins {
        let at = pos2(lanes.right() - gap * 2.0, middle);
        let text = format!("log starts at {} →", signed(p.log_start.0));
        plan.text(at, Align2::RIGHT_CENTER, text, Face::Small);
    }
}
