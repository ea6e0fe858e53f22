//! Draws transactions above a lane: a bracket from the first record to the marker, with a name if it fits. Below the
//! lane, it shows what the last stable offset waits for.
//!
//! Overlapping brackets are stacked; if there are more than levels, the rest share the last one. A transaction's own
//! records are drawn bold, and those that others wrote in between are not.

use egui::{Align2, Rangef, Rect, pos2};
use klar_base::ids::{Offset, ProducerId, Time};
use klar_model::{PartitionSnapshot, TransactionOutcome};
use klar_query::format;
use klar_query::isolation::{ConsumingGroup, LogPerspective};
use klar_query::transactions::{
    MIN_NOTABLE_AGE_US, TransactionsByProducer, blocking_transaction, is_notable, outcome_label,
};

use super::cells::OffsetScale;
use super::parts::LaneSections;
use super::shapes::{ColorRole, LabelStyle, LaneQuad, QuadStyle};
use super::{LaneHotspot, LaneLayout, LaneMetrics, LaneRow};

/// The maximum number of labelled transactions in one row.
const MAX_LABELS: usize = 24;
/// The width of a character of small text, relative to the fixed-width font.
pub const SMALL_CHAR_WIDTH_RATIO: f32 = 0.84;
/// No label is drawn if fewer characters fit.
const MIN_LABEL_CHARS: f32 = 4.0;
/// Narrower brackets have no end ticks. In line widths.
const MIN_WIDTH_FOR_END_TICKS: f32 = 6.0;
/// The length of a dash, and of a gap, in an open transaction's bracket. In line widths.
const DASH: f32 = 4.0;

/// What lanes show of transactions.
#[derive(Debug, Clone)]
pub struct TransactionOverlay<'a> {
    pub producers: TransactionsByProducer<'a>,
    pub now: Time,
    pub seen_by: LogPerspective,
    /// The groups that get a delivery bar below the lanes.
    pub groups: Vec<ConsumingGroup<'a>>,
    /// The producer whose transaction is selected.
    pub selected: Option<ProducerId>,
}

/// The visible part of one transaction.
#[derive(Debug, Clone, Copy)]
struct TransactionBracket<'a> {
    from: i64,
    to: i64,
    producer: ProducerId,
    outcome: TransactionOutcome,
    /// Its own batches; empty if only its first offset is known.
    batches: &'a [(Offset, Offset)],
    /// Its stacking level; 0 is the lowest.
    level: usize,
}

/// Lays out a row's transactions.
pub fn add_transactions(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    overlay: &TransactionOverlay<'_>,
    parts: &LaneSections,
) {
    let mut spans = visible_brackets(scale, row);
    stack(&mut spans, parts.levels);
    for span in &spans {
        draw(layout, scale, row, span, overlay, parts);
    }
    if parts.above_fits {
        add_labels(layout, scale, row, &spans, overlay, parts);
    }
    add_last_stable_offset(layout, scale, row.partition, overlay, parts);
}

/// A lane's visible transactions, ordered by first offset. If the snapshot has no records, only the open ones are
/// known.
fn visible_brackets<'a>(scale: &OffsetScale<'_>, row: &LaneRow<'a>) -> Vec<TransactionBracket<'a>> {
    let has_cells = scale.canvas.view.cell_width() >= scale.canvas.metrics.cell_min;
    let lane = row.lane.filter(|_| has_cells);
    let known = lane.into_iter().flat_map(|lane| &lane.transactions);
    let mut spans: Vec<TransactionBracket<'a>> = known
        .filter_map(|one| {
            let ((from, _), (_, last)) = (one.batches.first()?, one.batches.last()?);
            Some(TransactionBracket {
                from: from.0,
                to: one.marker.unwrap_or(*last).max(*last).0,
                producer: one.producer_id,
                outcome: one.outcome,
                batches: &one.batches,
                level: 0,
            })
        })
        .collect();
    let open = row.partition.open_transactions.iter();
    let unknown = open.filter(|open| {
        let is_it = |span: &TransactionBracket<'_>| {
            span.producer == open.producer_id && span.outcome == TransactionOutcome::Open
        };
        !spans.iter().any(is_it)
    });
    let unknown: Vec<TransactionBracket<'a>> = unknown
        .map(|open| TransactionBracket {
            from: open.first.0,
            to: row.partition.log_end.0,
            producer: open.producer_id,
            outcome: TransactionOutcome::Open,
            batches: &[],
            level: 0,
        })
        .collect();
    spans.extend(unknown);
    spans.retain(|span| span.to > scale.first && span.from < scale.end);
    spans.sort_by_key(|span| (span.from, span.to));
    spans
}

/// Assigns each bracket the lowest free level.
fn stack(spans: &mut [TransactionBracket<'_>], levels: usize) {
    let mut ends = vec![i64::MIN; levels.max(1)];
    for span in spans {
        let free = ends.iter().position(|end| *end <= span.from);
        span.level = free.unwrap_or(ends.len() - 1);
        ends[span.level] = ends[span.level].max(span.to);
    }
}

/// The y coordinate of a bracket on this level.
fn top(parts: &LaneSections, level: usize, m: &LaneMetrics) -> f32 {
    parts.cells - m.line - m.bracket * (level + 1) as f32
}

fn draw(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    span: &TransactionBracket<'_>,
    overlay: &TransactionOverlay<'_>,
    parts: &LaneSections,
) {
    let m = scale.canvas.metrics;
    let top = top(parts, span.level, m);
    let ends = Rangef::new(scale.x(span.from), scale.x(span.to) - m.line);
    let lanes = layout.lanes.x_range();
    let seen = Rangef::new(ends.min.max(lanes.min), ends.max.min(lanes.max));
    if seen.max <= seen.min {
        return;
    }
    let whole = Rect::from_x_y_ranges(seen, top..=parts.cells);
    if overlay.selected == Some(span.producer) {
        let background = whole.with_max_y(parts.cells_end + m.line * 2.0);
        layout.quads.insert(
            0,
            LaneQuad {
                rect: background.expand(m.line),
                color_role: ColorRole::SelectedBackground,
                style: QuadStyle::Filled,
            },
        );
    }
    let own = runs(span);
    let quads = match &own[..] {
        [_, _, ..] => interleaved_bracket(scale, &own, ends, top, span.outcome),
        _ => bracket(ends, top, span.outcome, m),
    };
    for quad in quads {
        layout.add_clipped(quad.rect, quad.color_role, quad.style);
    }
    let hotspot = LaneHotspot::Transaction(span.producer, Offset(span.from));
    layout.add_hotspot(whole, row.partition.index, hotspot);
}

/// The contiguous offset ranges that a transaction wrote.
fn runs(span: &TransactionBracket<'_>) -> Vec<(i64, i64)> {
    let mut runs: Vec<(i64, i64)> = Vec::new();
    for (from, to) in span.batches {
        match runs.last_mut() {
            Some((_, end)) if *end == from.0 => *end = to.0,
            _ => runs.push((from.0, to.0)),
        }
    }
    runs
}

/// The bracket of a transaction that is interleaved with other records, which get only a faint line.
fn interleaved_bracket(
    scale: &OffsetScale<'_>,
    own: &[(i64, i64)],
    ends: Rangef,
    top: f32,
    outcome: TransactionOutcome,
) -> Vec<LaneQuad> {
    let m = scale.canvas.metrics;
    let mut quads = vec![LaneQuad {
        rect: Rect::from_x_y_ranges(ends, top..=top + m.line),
        color_role: ColorRole::Bracket,
        style: QuadStyle::Filled,
    }];
    for (from, to) in own {
        let run = Rangef::new(scale.x(*from), scale.x(*to) - m.line);
        quads.extend(bracket(run, top, outcome, m));
    }
    quads
}

/// The bracket of a transaction. Its shape alone says whether it is committed, aborted or open.
pub fn bracket(
    ends: Rangef,
    top: f32,
    outcome: TransactionOutcome,
    m: &LaneMetrics,
) -> Vec<LaneQuad> {
    let color_role = ColorRole::Outcome(outcome);
    let part = |from: f32, to: f32, height: f32| LaneQuad {
        rect: Rect::from_min_max(pos2(from, top), pos2(to, top + height)),
        color_role,
        style: QuadStyle::Filled,
    };
    let strong = match outcome {
        TransactionOutcome::Aborted => m.line,
        _ => m.line * 2.0,
    };
    let mut quads = Vec::new();
    if outcome == TransactionOutcome::Open {
        let dash = m.line * DASH;
        let mut x = ends.min;
        while x < ends.max {
            quads.push(part(x, (x + dash).min(ends.max), strong));
            x += dash * 2.0;
        }
    } else {
        quads.push(part(ends.min, ends.max.max(ends.min + m.line), strong));
    }
    if ends.max - ends.min >= m.line * MIN_WIDTH_FOR_END_TICKS {
        quads.push(part(ends.min, ends.min + m.line, m.bracket));
        quads.push(part(ends.max - m.line, ends.max, m.bracket));
    }
    quads
}

/// Labels the transactions that have space: open ones first, then aborted ones.
fn add_labels(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    row: &LaneRow<'_>,
    spans: &[TransactionBracket<'_>],
    overlay: &TransactionOverlay<'_>,
    parts: &LaneSections,
) {
    let m = scale.canvas.metrics;
    let rank = |outcome| match outcome {
        TransactionOutcome::Open => 0,
        TransactionOutcome::Aborted => 1,
        TransactionOutcome::Committed => 2,
    };
    let mut order: Vec<usize> = (0..spans.len()).collect();
    order.sort_by_key(|at| (rank(spans[*at].outcome), spans.len() - at));
    let mut taken: Vec<Rangef> = Vec::new();
    for at in order {
        let span = &spans[at];
        let left = scale.x(span.from).max(layout.lanes.left());
        let mut after = spans[at + 1..].iter();
        let next = after.find(|other| other.from >= span.to);
        let right = next.map_or(layout.lanes.right(), |next| scale.x(next.from) - m.gap);
        if taken.len() == MAX_LABELS || right - left < MIN_LABEL_CHARS * m.mono_char {
            continue;
        }
        let name = overlay.producers.name(span.producer);
        let candidates = [
            format!("{name} {}", status_text(row.partition, span, overlay)),
            name,
        ];
        let place = |text: &String| {
            let text_width = text.chars().count() as f32 * m.mono_char * SMALL_CHAR_WIDTH_RATIO;
            let place = Rangef::new(left, left + text_width);
            let free =
                |other: &Rangef| other.max + m.gap < place.min || place.max + m.gap < other.min;
            (place.max <= right && taken.iter().all(free)).then_some(place)
        };
        let found = candidates
            .iter()
            .find_map(|candidate| Some((candidate.clone(), place(candidate)?)));
        let Some((text, place)) = found else {
            continue;
        };
        let below = |other: &&TransactionBracket<'_>| {
            scale.x(other.from) < place.max && scale.x(other.to) > place.min
        };
        let highest = spans.iter().filter(below).map(|other| other.level).max();
        let line = top(parts, highest.unwrap_or(0), m) - m.line;
        layout.add_text(
            pos2(left, line),
            Align2::LEFT_BOTTOM,
            text,
            LabelStyle::Outcome(span.outcome),
        );
        let words = Rect::from_x_y_ranges(place, line - m.text_height..=line);
        let hotspot = LaneHotspot::Transaction(span.producer, Offset(span.from));
        layout.add_hotspot(words, row.partition.index, hotspot);
        taken.push(place);
    }
}

/// `committed`, `aborted`, or `open 8.2 s`.
fn status_text(
    partition: &PartitionSnapshot,
    span: &TransactionBracket<'_>,
    overlay: &TransactionOverlay<'_>,
) -> String {
    let word = outcome_label(span.outcome);
    if span.outcome != TransactionOutcome::Open {
        return word.to_owned();
    }
    let mut open = partition.open_transactions.iter();
    let open = open.find(|open| open.producer_id == span.producer);
    match overlay.producers.open_since(span.producer, open) {
        Some(since) if overlay.now.since_us(since) >= MIN_NOTABLE_AGE_US => {
            format!("{word} {}", format::elapsed(overlay.now, since))
        }
        _ => word.to_owned(),
    }
}

/// Marks the last stable offset and names the transaction that holds it back.
fn add_last_stable_offset(
    layout: &mut LaneLayout,
    scale: &OffsetScale<'_>,
    p: &PartitionSnapshot,
    overlay: &TransactionOverlay<'_>,
    parts: &LaneSections,
) {
    let m = scale.canvas.metrics;
    let at = p.last_stable.0;
    if p.last_stable >= p.high_watermark || at >= scale.end {
        return;
    }
    let open = ColorRole::Outcome(TransactionOutcome::Open);
    let ends = if parts.line_fits {
        parts.line + m.text_height
    } else {
        parts.cells_end + m.gap
    };
    let before = at < scale.first;
    let x = scale.x(at).max(layout.lanes.left());
    if !before {
        let pole = Rect::from_min_max(
            pos2(x - m.line, parts.cells - m.gap),
            pos2(x + m.line, ends),
        );
        layout.add_clipped(pole, open, QuadStyle::Filled);
        layout.add_hotspot(
            pole.expand2(egui::vec2(m.gap, 0.0)),
            p.index,
            LaneHotspot::LastStableOffset,
        );
    }
    let holder =
        blocking_transaction(p).filter(|open| is_notable(&overlay.producers, open, overlay.now));
    let (Some(holder), true) = (holder, parts.line_fits) else {
        return;
    };
    let waits = format!("waits for {}", overlay.producers.name(holder.producer_id));
    let arrow = if before {
        format!("\u{2190} {} ", format::signed(at))
    } else {
        String::new()
    };
    let candidates = [
        format!("{arrow}last stable offset: {waits}"),
        format!("{arrow}{waits}"),
    ];
    let text_width =
        |text: &String| text.chars().count() as f32 * m.mono_char * SMALL_CHAR_WIDTH_RATIO;
    let (left, right) = (x + m.gap, layout.lanes.right());
    let fits = candidates
        .iter()
        .find(|text| left + text_width(text) <= right);
    let (text, left) = match fits {
        Some(text) => (text, left),
        None => (&candidates[0], x - m.gap - text_width(&candidates[0])),
    };
    let words = Rect::from_min_size(
        pos2(left, parts.line + m.line),
        egui::vec2(text_width(text), m.text_height),
    );
    let label_style = LabelStyle::Outcome(TransactionOutcome::Open);
    let (align, corner) = match fits {
        Some(_) => (Align2::LEFT_TOP, words.left_top()),
        None => (Align2::RIGHT_TOP, words.right_top()),
    };
    layout.add_text(corner, align, text.clone(), label_style);
    layout
        .occupied_text_spans
        .push((words.left() - m.gap, words.right(), parts.line));
    layout.add_hotspot(words, p.index, LaneHotspot::LastStableOffset);
}
