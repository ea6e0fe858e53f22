//! Transactions above a lane: a bracket from the first record to the marker, with a name where there is room. Below it,
//! what the last stable offset waits for.
//!
//! Those that overlap lie above each other; where there are more than lines, the rest share the last one. What one
//! transaction wrote is drawn strong, what others wrote in between is not.

use egui::{Align2, Rangef, Rect, pos2};
use klar_base::ids::{Offset, ProducerId, Time};
use klar_inspect::{PartitionSnapshot, TransactionOutcome};

use super::lane::{Extra, Face, Form, Ink, Metrics, Plan, Quad, Row};
use super::lane_cells::Scale;
use super::lane_parts::Parts;
pub use super::lane_parts::READERS;
use crate::format;
use crate::query::isolation::{Reader, SeenBy};
use crate::query::transactions::{Producers, SETTLED_US, holder, is_settled, outcome_word};

/// Names of transactions in one row at most.
const NAMED: usize = 24;
/// Width of a character of small text, in those of file names.
pub(super) const CHAR: f32 = 0.84;
/// Fewer characters name nobody.
const SHORTEST: f32 = 4.0;
/// Narrower brackets have no ends turned down, in line widths.
const TURNED: f32 = 6.0;
/// A dash of a bracket that is open, and the gap behind it, in line widths.
const DASH: f32 = 4.0;

/// What lanes show of transactions.
#[derive(Debug, Clone)]
pub struct Transactions<'a> {
    pub producers: Producers<'a>,
    pub now: Time,
    pub seen_by: SeenBy,
    /// The groups whose records are shown below the lanes.
    pub readers: Vec<Reader<'a>>,
    /// The producer whose transaction is selected.
    pub chosen: Option<ProducerId>,
}

/// One transaction as far as it is in sight.
#[derive(Debug, Clone, Copy)]
struct Span<'a> {
    from: i64,
    to: i64,
    producer: ProducerId,
    outcome: TransactionOutcome,
    /// What it wrote itself; empty where only its beginning is known.
    batches: &'a [(Offset, Offset)],
    /// How many lie below it.
    level: usize,
}

/// Plans a row's transactions.
pub(super) fn plan(
    plan: &mut Plan,
    scale: &Scale<'_>,
    row: &Row<'_>,
    shown: &Transactions<'_>,
    parts: &Parts,
) {
    let mut spans = in_sight(scale, row);
    stack(&mut spans, parts.levels);
    for span in &spans {
        draw(plan, scale, row, span, shown, parts);
    }
    if parts.above_fits {
        names(plan, scale, row, &spans, shown, parts);
    }
    stable(plan, scale, row.partition, shown, parts);
}

/// The transactions of a lane, by where they begin. Where the picture has no records, only those that are open.
fn in_sight<'a>(scale: &Scale<'_>, row: &Row<'a>) -> Vec<Span<'a>> {
    let has_cells = scale.canvas.view.cell() >= scale.canvas.metrics.cell_least;
    let lane = row.lane.filter(|_| has_cells);
    let known = lane.into_iter().flat_map(|lane| &lane.transactions);
    let mut spans: Vec<Span<'a>> = known
        .filter_map(|one| {
            let ((from, _), (_, last)) = (one.batches.first()?, one.batches.last()?);
            Some(Span {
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
        let is_it = |span: &Span<'_>| {
            span.producer == open.producer_id && span.outcome == TransactionOutcome::Open
        };
        !spans.iter().any(is_it)
    });
    let unknown: Vec<Span<'a>> = unknown
        .map(|open| Span {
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

/// Gives each the lowest line that is free there.
fn stack(spans: &mut [Span<'_>], levels: usize) {
    let mut ends = vec![i64::MIN; levels.max(1)];
    for span in spans {
        let free = ends.iter().position(|end| *end <= span.from);
        span.level = free.unwrap_or(ends.len() - 1);
        ends[span.level] = ends[span.level].max(span.to);
    }
}

/// Where the line of a bracket is.
fn top(parts: &Parts, level: usize, m: &Metrics) -> f32 {
    parts.cells - m.line - m.bracket * (level + 1) as f32
}

fn draw(
    plan: &mut Plan,
    scale: &Scale<'_>,
    row: &Row<'_>,
    span: &Span<'_>,
    shown: &Transactions<'_>,
    parts: &Parts,
) {
    let m = scale.canvas.metrics;
    let top = top(parts, span.level, m);
    let ends = Rangef::new(scale.x(span.from), scale.x(span.to) - m.line);
    let lanes = plan.lanes.x_range();
    let seen = Rangef::new(ends.min.max(lanes.min), ends.max.min(lanes.max));
    if seen.max <= seen.min {
        return;
    }
    let whole = Rect::from_x_y_ranges(seen, top..=parts.cells);
    if shown.chosen == Some(span.producer) {
        let ground = whole.with_max_y(parts.cells_end + m.line * 2.0);
        plan.quads.insert(
            0,
            Quad {
                rect: ground.expand(m.line),
                ink: Ink::Chosen,
                form: Form::Filled,
            },
        );
    }
    let own = runs(span);
    let quads = match &own[..] {
        [_, _, ..] => mixed(scale, &own, ends, top, span.outcome),
        _ => bracket(ends, top, span.outcome, m),
    };
    for quad in quads {
        plan.in_lanes(quad.rect, quad.ink, quad.form);
    }
    let extra = Extra::Transaction(span.producer, Offset(span.from));
    plan.add_extra(whole, row.partition.index, extra);
}

/// What a transaction wrote without others in between.
fn runs(span: &Span<'_>) -> Vec<(i64, i64)> {
    let mut runs: Vec<(i64, i64)> = Vec::new();
    for (from, to) in span.batches {
        match runs.last_mut() {
            Some((_, end)) if *end == from.0 => *end = to.0,
            _ => runs.push((from.0, to.0)),
        }
    }
    runs
}

/// The bracket of a transaction between whose records others wrote: theirs lie below a quiet line.
fn mixed(
    scale: &Scale<'_>,
    own: &[(i64, i64)],
    ends: Rangef,
    top: f32,
    outcome: TransactionOutcome,
) -> Vec<Quad> {
    let m = scale.canvas.metrics;
    let mut quads = vec![Quad {
        rect: Rect::from_x_y_ranges(ends, top..=top + m.line),
        ink: Ink::Bracket,
        form: Form::Filled,
    }];
    for (from, to) in own {
        let run = Rangef::new(scale.x(*from), scale.x(*to) - m.line);
        quads.extend(bracket(run, top, outcome, m));
    }
    quads
}

/// The bracket of a transaction. Its shape alone says whether it is committed, aborted or open.
pub fn bracket(ends: Rangef, top: f32, outcome: TransactionOutcome, m: &Metrics) -> Vec<Quad> {
    let ink = Ink::Outcome(outcome);
    let part = |from: f32, to: f32, height: f32| Quad {
        rect: Rect::from_min_max(pos2(from, top), pos2(to, top + height)),
        ink,
        form: Form::Filled,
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
    if ends.max - ends.min >= m.line * TURNED {
        quads.push(part(ends.min, ends.min + m.line, m.bracket));
        quads.push(part(ends.max - m.line, ends.max, m.bracket));
    }
    quads
}

/// Names those that have room: the open ones first, then the aborted.
fn names(
    plan: &mut Plan,
    scale: &Scale<'_>,
    row: &Row<'_>,
    spans: &[Span<'_>],
    shown: &Transactions<'_>,
    parts: &Parts,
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
        let left = scale.x(span.from).max(plan.lanes.left());
        let mut after = spans[at + 1..].iter();
        let next = after.find(|other| other.from >= span.to);
        let right = next.map_or(plan.lanes.right(), |next| scale.x(next.from) - m.gap);
        if taken.len() == NAMED || right - left < SHORTEST * m.mono_char {
            continue;
        }
        let name = shown.producers.name(span.producer);
        let ways = [
            format!("{name} {}", stands(row.partition, span, shown)),
            name,
        ];
        let place = |text: &String| {
            let wide = text.chars().count() as f32 * m.mono_char * CHAR;
            let place = Rangef::new(left, left + wide);
            let free =
                |other: &Rangef| other.max + m.gap < place.min || place.max + m.gap < other.min;
            (place.max <= right && taken.iter().all(free)).then_some(place)
        };
        let found = ways.iter().find_map(|way| Some((way.clone(), place(way)?)));
        let Some((text, place)) = found else {
            continue;
        };
        let below =
            |other: &&Span<'_>| scale.x(other.from) < place.max && scale.x(other.to) > place.min;
        let highest = spans.iter().filter(below).map(|other| other.level).max();
        let line = top(parts, highest.unwrap_or(0), m) - m.line;
        plan.text(
            pos2(left, line),
            Align2::LEFT_BOTTOM,
            text,
            Face::Outcome(span.outcome),
        );
        let words = Rect::from_x_y_ranges(place, line - m.text_height..=line);
        let extra = Extra::Transaction(span.producer, Offset(span.from));
        plan.add_extra(words, row.partition.index, extra);
        taken.push(place);
    }
}

/// `committed`, `aborted`, or `open 8.2 s`.
fn stands(partition: &PartitionSnapshot, span: &Span<'_>, shown: &Transactions<'_>) -> String {
    let word = outcome_word(span.outcome);
    if span.outcome != TransactionOutcome::Open {
        return word.to_owned();
    }
    let known = shown.producers.get(span.producer);
    let mut open = partition.open_transactions.iter();
    let open = open.find(|open| open.producer_id == span.producer);
    let since = known
        .and_then(|known| known.began)
        .or(open.map(|open| open.last_written));
    match since {
        Some(since) if shown.now.since_us(since) >= SETTLED_US => {
            format!("{word} {}", format::elapsed(shown.now, since))
        }
        _ => word.to_owned(),
    }
}

/// How far readers of committed records get, and who keeps them there.
fn stable(
    plan: &mut Plan,
    scale: &Scale<'_>,
    p: &PartitionSnapshot,
    shown: &Transactions<'_>,
    parts: &Parts,
) {
    let m = scale.canvas.metrics;
    let at = p.last_stable.0;
    if p.last_stable >= p.high_watermark || at >= scale.end {
        return;
    }
    let open = Ink::Outcome(TransactionOutcome::Open);
    let ends = if parts.line_fits {
        parts.line + m.text_height
    } else {
        parts.cells_end + m.gap
    };
    let before = at < scale.first;
    let x = scale.x(at).max(plan.lanes.left());
    if !before {
        let pole = Rect::from_min_max(
            pos2(x - m.line, parts.cells - m.gap),
            pos2(x + m.line, ends),
        );
        plan.in_lanes(pole, open, Form::Filled);
        plan.add_extra(pole.expand2(egui::vec2(m.gap, 0.0)), p.index, Extra::Stable);
    }
    let holder = holder(p).filter(|open| is_settled(&shown.producers, open, shown.now));
    let (Some(holder), true) = (holder, parts.line_fits) else {
        return;
    };
    let waits = format!("waits for {}", shown.producers.name(holder.producer_id));
    let arrow = if before {
        format!("\u{2190} {} ", format::signed(at))
    } else {
        String::new()
    };
    let ways = [
        format!("{arrow}last stable offset: {waits}"),
        format!("{arrow}{waits}"),
    ];
    let wide = |text: &String| text.chars().count() as f32 * m.mono_char * CHAR;
    let (left, right) = (x + m.gap, plan.lanes.right());
    let fits = ways.iter().find(|text| left + wide(text) <= right);
    let (text, left) = match fits {
        Some(text) => (text, left),
        None => (&ways[0], x - m.gap - wide(&ways[0])),
    };
    let words = Rect::from_min_size(
        pos2(left, parts.line + m.line),
        egui::vec2(wide(text), m.text_height),
    );
    let face = Face::Outcome(TransactionOutcome::Open);
    let (align, corner) = match fits {
        Some(_) => (Align2::LEFT_TOP, words.left_top()),
        None => (Align2::RIGHT_TOP, words.right_top()),
    };
    plan.text(corner, align, text.clone(), face);
    plan.taken
        .push((words.left() - m.gap, words.right(), parts.line));
    plan.add_extra(words, p.index, Extra::Stable);
}
