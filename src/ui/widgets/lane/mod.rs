//! The layout of a topic's log lanes, as plain data: one [`LaneLayout`] per canvas.
//!
//! It chooses the level of detail (cells, bars past [`MAX_CELL_ROWS`] rows, a heatmap past [`MAX_BAR_ROWS`]), lays out
//! only the visible rows, and does hit testing. It shows only what the brokers reported: offsets whose records are not
//! in the snapshot become a plain band, not cells. It knows no colours (see `lane_paint`) and keeps no state between
//! frames.

mod bars;
pub mod cards;
pub mod cells;
pub mod flags;
mod gaps;
mod groups;
pub mod lost;
mod markers;
pub mod paint;
pub mod parts;
pub mod shapes;
pub mod transactions;
pub mod viewport;

use egui::{Align2, Pos2, Rangef, Rect, Vec2, pos2, vec2};
use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_model::{LANE_CELLS, LaneFocus, MAX_SNAPSHOT_CELLS, PartitionSnapshot, RecordLane};
use klar_query::format::{pluralize, signed};
use klar_query::key_colours::KeyPalette;
use klar_query::replicas::ReplicaDisplayRole;
use klar_query::reported;

use self::flags::{CommitFlag, LaneFlag};
use self::parts::RowPlacement;
use self::shapes::{ColorRole, LabelStyle, LaneLabel, LaneQuad, QuadStyle};
use self::transactions::TransactionOverlay;
use self::viewport::{LaneAlignment, LaneViewport, ViewportBounds, ticks};
use crate::record_card::RecordCard;

/// Rows drawn as cells at most; more are drawn as bars.
pub const MAX_CELL_ROWS: usize = 12;
/// Rows drawn as bars at most; more are drawn as a heatmap.
pub const MAX_BAR_ROWS: usize = 200;
/// Levels of the heatmap, the first meaning nothing.
pub const HEAT_LEVELS: u8 = 10;
/// The largest spread of log ends at which partitions are still aligned by offset.
const MAX_LOG_END_SPREAD: i64 = 80;
/// Requested ranges begin at multiples of this, so that small moves ask for nothing new.
const REQUEST_STEP: i64 = 64;

/// How much of each record a lane shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneDetail {
    Cells,
    Bars,
    Heatmap,
}

/// The detail that `rows` partitions are drawn in.
pub fn detail(rows: usize) -> LaneDetail {
    if rows <= MAX_CELL_ROWS {
        LaneDetail::Cells
    } else if rows <= MAX_BAR_ROWS {
        LaneDetail::Bars
    } else {
        LaneDetail::Heatmap
    }
}

/// Sizes in points; the theme has the values.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LaneMetrics {
    pub label_width: f32,
    pub axis_height: f32,
    pub tick_spacing: f32,
    pub end_margin: f32,
    pub row_min: f32,
    pub row_max: f32,
    pub cell: f32,
    pub cell_max: f32,
    pub cell_height: f32,
    /// Cells narrower than this are drawn as a band.
    pub cell_min: f32,
    /// Cells at least this wide have a gap between them and round corners.
    pub cell_round: f32,
    /// Cells at least this wide carry glyphs and batch brackets.
    pub cell_glyph: f32,
    pub bracket: f32,
    /// The height that stays free below the cells for a group's states.
    pub states: f32,
    /// Height of one replica's strip, and from one strip to the next.
    pub strip: f32,
    pub strip_pitch: f32,
    pub text_height: f32,
    /// Width of one character of a file name.
    pub mono_char: f32,
    pub bar_row: f32,
    pub bar_height: f32,
    /// The minimum side of a heatmap square.
    pub heat: f32,
    pub heat_max: f32,
    pub gap: f32,
    /// A line's width.
    pub line: f32,
    /// The size of a screen pixel in points. Edges are snapped to pixels.
    pub pixel: f32,
}

/// One partition and what is known of its records.
#[derive(Debug, Clone, Copy)]
pub struct LaneRow<'a> {
    pub partition: &'a PartitionSnapshot,
    pub lane: Option<&'a RecordLane>,
    /// The groups' committed offsets, in ascending order.
    pub flags: &'a [CommitFlag<'a>],
    /// The write rate relative to the busiest partition, from 0 to 1.
    pub heat: f32,
}

/// Everything one canvas draws, in order.
#[derive(Debug, Clone, PartialEq)]
pub struct LaneLayout {
    pub quads: Vec<LaneQuad>,
    pub texts: Vec<LaneLabel>,
    /// The records whose cells are wide enough for a label.
    pub cards: Vec<(Rect, RecordCard)>,
    /// The x coordinate and the height of each visible high watermark.
    pub watermarks: Vec<(f32, Rangef)>,
    /// The caller paints these last, because it also handles their input.
    pub flags: Vec<LaneFlag>,
    /// Where the records are: right of the labels, below the axis.
    pub lanes: Rect,
    rows: Vec<RowBox>,
    hotspots: Vec<(Rect, PartitionIndex, LaneHotspot)>,
    /// The spans that labels already occupy: left, right and the top of their line.
    pub(super) occupied_text_spans: Vec<(f32, f32, f32)>,
    /// Height all rows take together, visible or not.
    pub content_height: f32,
    detail: LaneDetail,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct RowBox {
    partition: PartitionIndex,
    anchor: i64,
    rect: Rect,
    placed: RowPlacement,
}

/// Something in a row, other than a record, that reacts to the pointer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneHotspot {
    /// A transaction, by its producer and its first visible offset.
    Transaction(ProducerId, Offset),
    /// A group's delivery bar, by its index in [`TransactionOverlay::groups`].
    GroupBar(usize),
    LastStableOffset,
}

/// What lies under a point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneHit {
    pub partition: PartitionIndex,
    /// The offset there; `None` over a label or in a heatmap.
    pub offset: Option<Offset>,
    /// True on the brackets of the segments.
    pub segment: bool,
}

/// The input for laying out one canvas in one frame.
#[derive(Debug, Clone, Copy)]
pub struct LaneCanvas<'a> {
    pub rect: Rect,
    pub rows: &'a [LaneRow<'a>],
    pub view: &'a LaneViewport,
    /// Points the rows are scrolled up by.
    pub scrolled: f32,
    pub selected: Option<(PartitionIndex, Offset)>,
    pub keys: &'a KeyPalette,
    /// `None` unless the topic has transactions.
    pub transactions: Option<&'a TransactionOverlay<'a>>,
    pub metrics: &'a LaneMetrics,
}

/// Position that a row's offsets are counted from.
pub fn anchor(align: LaneAlignment, partition: &PartitionSnapshot) -> i64 {
    match align {
        LaneAlignment::Offsets => 0,
        LaneAlignment::Ends => partition.log_end.0,
    }
}

/// The default alignment: by log end if the offsets lie so far apart that aligning by offset would leave most rows off
/// screen.
pub fn default_align(partitions: &[PartitionSnapshot]) -> LaneAlignment {
    let ends = || partitions.iter().map(|p| p.log_end.0);
    let apart = match (ends().min(), ends().max()) {
        (Some(least), Some(most)) => most.saturating_sub(least),
        _ => 0,
    };
    if apart > MAX_LOG_END_SPREAD {
        LaneAlignment::Ends
    } else {
        LaneAlignment::Offsets
    }
}

/// How far a viewport over these partitions may go.
pub fn bounds<'a>(
    partitions: impl Iterator<Item = &'a PartitionSnapshot>,
    align: LaneAlignment,
    canvas_width: f32,
    metrics: &LaneMetrics,
) -> ViewportBounds {
    let mut ends: Option<(i64, i64)> = None;
    for partition in partitions {
        let anchor = anchor(align, partition);
        let first = partition.log_start.0.saturating_sub(anchor);
        let end = partition.log_end.0.saturating_sub(anchor);
        let (low, high) = ends.unwrap_or((first, end));
        ends = Some((low.min(first), high.max(end)));
    }
    let (first, end) = ends.unwrap_or((0, 0));
    ViewportBounds {
        first,
        end,
        width: (canvas_width - metrics.label_width).max(1.0),
        end_margin: metrics.end_margin,
        cell_max: metrics.cell_max,
    }
}

/// The records to request for a viewport, with a margin on both sides. While following, the range goes past the end, so
/// that new records are already in the next snapshot. `None` when no record is drawn.
pub fn records_to_request<'a>(
    topic: &str,
    partitions: impl ExactSizeIterator<Item = &'a PartitionSnapshot>,
    view: &LaneViewport,
    width: f32,
    metrics: &LaneMetrics,
) -> Option<LaneFocus> {
    let rows = partitions.len();
    if rows == 0 || detail(rows) != LaneDetail::Cells || view.cell_width() < metrics.cell_min {
        return None;
    }
    let most = i64::from(LANE_CELLS.min(MAX_SNAPSHOT_CELLS / rows as u32));
    let (first, end) = view.visible(width);
    let spare = (end - first) / 2;
    let ranges = partitions.filter_map(|partition| {
        let anchor = anchor(view.align, partition);
        if cards::shows_cards(view) {
            let (first, end) = (first.saturating_add(anchor), end.saturating_add(anchor));
            let (from, count) = cards::range_to_request(first, end);
            let from = Offset(from).max(partition.log_start);
            return Some((partition.index, from, count.min(most) as u32));
        }
        let from = (first - spare).saturating_add(anchor);
        let from = (from.div_euclid(REQUEST_STEP) * REQUEST_STEP).max(partition.log_start.0);
        if from >= partition.log_end.0 && !view.follow {
            return None;
        }
        let seen = (end - first + 2 * spare + REQUEST_STEP).min(most);
        let count = if view.follow { most } else { seen };
        Some((partition.index, Offset(from), count as u32))
    });
    Some(LaneFocus {
        topic: topic.to_owned(),
        ranges: ranges.collect(),
    })
}

/// Lays out one canvas.
pub fn layout(canvas: &LaneCanvas<'_>) -> LaneLayout {
    let metrics = canvas.metrics;
    // A canvas that is smaller than its labels has empty lanes, not inverted ones.
    let corner = canvas.rect.min + vec2(metrics.label_width, metrics.axis_height);
    let lanes = Rect::from_min_max(corner, canvas.rect.max.max(corner));
    let detail = detail(canvas.rows.len());
    let mut plan = LaneLayout {
        quads: Vec::new(),
        texts: Vec::new(),
        cards: Vec::new(),
        watermarks: Vec::new(),
        flags: Vec::new(),
        lanes,
        rows: Vec::new(),
        hotspots: Vec::new(),
        occupied_text_spans: Vec::new(),
        content_height: 0.0,
        detail,
    };
    if detail == LaneDetail::Heatmap {
        plan.lanes = Rect::from_min_max(canvas.rect.min, canvas.rect.max.max(canvas.rect.min));
        bars::heatmap(&mut plan, canvas);
        plan.scroll_mark(canvas);
        return plan;
    }
    plan.axis(canvas);
    let height = row_height(canvas.rows.len(), lanes.height(), detail, metrics);
    plan.content_height = height * canvas.rows.len() as f32;
    for (index, row) in canvas.rows.iter().enumerate() {
        let top = lanes.top() + height * index as f32 - canvas.scrolled;
        if top + height < lanes.top() || top > lanes.bottom() {
            continue;
        }
        let rect = Rect::from_min_size(
            pos2(canvas.rect.left(), top),
            vec2(canvas.rect.width(), height),
        );
        let placed = match detail {
            LaneDetail::Cells => cells::layout_row(&mut plan, canvas, row, rect),
            LaneDetail::Bars | LaneDetail::Heatmap => {
                bars::layout_row(&mut plan, canvas, row, rect)
            }
        };
        plan.add_row(row, canvas.view.align, rect, placed);
    }
    plan.scroll_mark(canvas);
    plan
}

/// The height of one row: as much as fits, within the limits.
fn row_height(rows: usize, available: f32, detail: LaneDetail, metrics: &LaneMetrics) -> f32 {
    match detail {
        LaneDetail::Cells => {
            (available / rows.max(1) as f32).clamp(metrics.row_min, metrics.row_max)
        }
        LaneDetail::Bars => {
            (available / rows.max(1) as f32).clamp(metrics.bar_row, metrics.bar_row * 2.0)
        }
        LaneDetail::Heatmap => metrics.heat,
    }
}

impl LaneLayout {
    fn axis(&mut self, canvas: &LaneCanvas<'_>) {
        let metrics = canvas.metrics;
        let has_cards = self.shows_cells() && cards::shows_cards(canvas.view);
        let (first, end) = canvas.view.visible(self.lanes.width());
        let label_chars = signed(first).len().max(signed(end).len());
        // Every card has its offset above it, if the numbers are short enough.
        let apart = if has_cards {
            (label_chars + 2) as f32 * metrics.mono_char
        } else {
            metrics.tick_spacing
        };
        for position in ticks(canvas.view, self.lanes.width(), apart) {
            let half_cell = canvas.view.cell_width() / 2.0;
            let x = snap(
                self.lanes.left() + canvas.view.x_of(position) + half_cell,
                metrics,
            );
            if !self.lanes.x_range().contains(x) {
                continue;
            }
            let label = axis_label(canvas.view.align, position);
            let half_label = label.chars().count() as f32 * metrics.mono_char / 2.0;
            // A label cut at the edge could be misread: 98,4 is not 98,410.
            if x + half_label <= self.lanes.right() {
                let at = pos2(x, canvas.rect.top());
                self.add_text(at, Align2::CENTER_TOP, label, LabelStyle::Mono);
            }
            if has_cards {
                continue;
            }
            let line = Rect::from_min_max(
                pos2(x, self.lanes.top()),
                pos2(x + metrics.line, self.lanes.bottom()),
            );
            self.add_quad(line, ColorRole::Grid, QuadStyle::Filled);
        }
    }

    /// Draws a scroll indicator at the right edge if not all rows are visible.
    fn scroll_mark(&mut self, canvas: &LaneCanvas<'_>) {
        let (available, metrics) = (self.lanes.height(), canvas.metrics);
        if self.content_height <= available {
            return;
        }
        let share = available / self.content_height;
        let top = self.lanes.top() + canvas.scrolled * share;
        let right = self.lanes.right();
        let mark = Rect::from_min_max(
            pos2(right - metrics.gap, top),
            pos2(right, top + available * share),
        );
        self.add_quad(mark, ColorRole::Bracket, QuadStyle::Round);
    }

    pub(super) fn add_row(
        &mut self,
        row: &LaneRow<'_>,
        align: LaneAlignment,
        rect: Rect,
        placed: RowPlacement,
    ) {
        self.rows.push(RowBox {
            partition: row.partition.index,
            anchor: anchor(align, row.partition),
            rect,
            placed,
        });
    }

    /// Where the records of a partition are, and what its offsets are counted from.
    pub fn row_placement(&self, partition: PartitionIndex) -> Option<(RowPlacement, i64)> {
        let row = self.rows.iter().find(|row| row.partition == partition)?;
        Some((row.placed, row.anchor))
    }

    /// Each visible row's partition and area, and the y coordinate of the middle of its records.
    pub fn visible_rows(&self) -> impl Iterator<Item = (PartitionIndex, Rect, f32)> {
        self.rows.iter().map(|row| {
            let middle = (row.placed.cells + row.placed.cells_end) / 2.0;
            (row.partition, row.rect, middle)
        })
    }

    /// Makes an area of a partition's row react to the pointer.
    pub(super) fn add_hotspot(
        &mut self,
        rect: Rect,
        partition: PartitionIndex,
        hotspot: LaneHotspot,
    ) {
        self.hotspots.push((rect, partition, hotspot));
    }

    /// The hotspot under a point.
    pub fn hotspot_at(&self, at: Pos2) -> Option<(PartitionIndex, LaneHotspot)> {
        let found = self.hotspots.iter().rfind(|(rect, ..)| rect.contains(at));
        found.map(|(_, partition, hotspot)| (*partition, *hotspot))
    }

    /// Whether no label occupies this span of a line.
    pub(super) fn is_free(&self, from: f32, to: f32, line: f32) -> bool {
        let mut taken = self.occupied_text_spans.iter();
        !taken.any(|(left, right, top)| *top == line && *left < to && *right > from)
    }

    /// Each record has a cell of its own.
    pub fn shows_cells(&self) -> bool {
        self.detail == LaneDetail::Cells
    }

    pub(super) fn add_quad(&mut self, rect: Rect, color_role: ColorRole, quad_style: QuadStyle) {
        self.quads.push(LaneQuad {
            rect,
            color_role,
            style: quad_style,
        });
    }

    /// Adds a rectangle, clipped to the lanes.
    pub(super) fn add_clipped(&mut self, rect: Rect, color_role: ColorRole, quad_style: QuadStyle) {
        let seen = rect.intersect(Rect::from_x_y_ranges(self.lanes.x_range(), rect.y_range()));
        if seen.width() > 0.0 {
            self.add_quad(seen, color_role, quad_style);
        }
    }

    pub(super) fn add_text(
        &mut self,
        at: Pos2,
        align: Align2,
        text: String,
        label_style: LabelStyle,
    ) {
        self.texts.push(LaneLabel {
            at,
            align,
            text,
            style: label_style,
        });
    }

    /// What lies under `at`; `None` outside every row.
    pub fn hit(&self, view: &LaneViewport, at: Pos2) -> Option<LaneHit> {
        let row = self.rows.iter().find(|row| row.rect.contains(at))?;
        let over_records = self.detail != LaneDetail::Heatmap && at.x >= self.lanes.left();
        Some(LaneHit {
            partition: row.partition,
            offset: over_records.then(|| {
                Offset(
                    view.at_x(at.x - self.lanes.left())
                        .saturating_add(row.anchor),
                )
            }),
            segment: over_records && at.y >= row.placed.segments,
        })
    }
}

/// An axis label: an offset, or how far before the log end.
fn axis_label(align: LaneAlignment, position: i64) -> String {
    match (align, position) {
        (LaneAlignment::Ends, 0) => "end".to_owned(),
        _ => signed(position),
    }
}

/// A coordinate put on the pixel grid.
pub(super) fn snap(at: f32, metrics: &LaneMetrics) -> f32 {
    (at / metrics.pixel).round() * metrics.pixel
}

/// The lanes' accessible description.
pub fn describe(topic: &str, partitions: &[PartitionSnapshot]) -> String {
    use std::fmt::Write as _;
    let count = pluralize(partitions.len() as u64, "partition");
    let mut text = format!("Log lanes of {topic}, {count}.");
    for p in partitions.iter().take(MAX_CELL_ROWS) {
        if !p.reported.is_everything() {
            let _ = write!(
                text,
                " Partition {}: {}.",
                p.index,
                reported::offsets_text(p)
            );
            describe_replicas(&mut text, p);
            continue;
        }
        let _ = write!(
            text,
            " Partition {}: offsets {} to {}, high watermark {}, {}.",
            p.index,
            signed(p.log_start.0),
            signed(p.log_end.0),
            signed(p.high_watermark.0),
            pluralize(p.segments.len() as u64, "segment")
        );
        describe_replicas(&mut text, p);
    }
    text
}

fn describe_replicas(text: &mut String, p: &PartitionSnapshot) {
    use std::fmt::Write as _;
    if p.replicas.len() < 2 {
        return;
    }
    let replicas = p.replicas.iter().map(|replica| {
        let role = ReplicaDisplayRole::of(p, replica).label();
        if let Some(end) = reported::log_end(p, replica.log_end) {
            format!("broker {} {role} to {end}", replica.broker)
        } else {
            format!("broker {} {role}", replica.broker)
        }
    });
    let replicas: Vec<String> = replicas.collect();
    let _ = write!(text, " Replicas: {}.", replicas.join(", "));
}

/// How a heatmap's squares are laid out.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct HeatGrid {
    columns: usize,
    pub side: f32,
    pitch: f32,
}

impl HeatGrid {
    /// The largest squares, within the limits, of which `count` fit into `available`.
    pub fn new(count: usize, available: Vec2, metrics: &LaneMetrics) -> HeatGrid {
        // The root of a negative area would be NaN, with which the loop never ends.
        let area = (available.x * available.y).max(0.0);
        let fitting = (area / count.max(1) as f32).sqrt().floor();
        let mut pitch = fitting.clamp(metrics.heat, metrics.heat_max) + metrics.gap;
        loop {
            let columns = ((available.x / pitch) as usize).max(1);
            let fits = count.div_ceil(columns) as f32 * pitch <= available.y;
            if fits || pitch <= metrics.heat + metrics.gap {
                return HeatGrid {
                    columns,
                    side: pitch - metrics.gap,
                    pitch,
                };
            }
            pitch -= 1.0;
        }
    }

    /// The height all squares take.
    pub fn height(&self, count: usize) -> f32 {
        count.div_ceil(self.columns) as f32 * self.pitch
    }

    /// A square's corner.
    pub fn at(&self, index: usize) -> Vec2 {
        vec2(
            (index % self.columns) as f32 * self.pitch,
            (index / self.columns) as f32 * self.pitch,
        )
    }
}

#[cfg(test)]
mod tests;
