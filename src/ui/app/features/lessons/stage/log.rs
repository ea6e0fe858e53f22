//! The stage's `log` layout: producers, the partitions with their records, and what each consumer received.
//!
//! With one partition, all rows share their columns, so a record stands directly above its copies in the inboxes.

use egui::{Align2, Color32, Rangef, Rect, Stroke, StrokeKind, Ui, vec2};
use klar_lessons::StageDetail;
use klar_model::{Isolation, PartitionSnapshot, TransactionOutcome};
use klar_query::format::{self, TimestampMs};
use klar_query::isolation::IsolationFilter;
use klar_widgets::input::focus_group::FocusGroup;
use klar_widgets::lane::paint::key_color;
use klar_widgets::marks::dashed_outline;
use klar_widgets::panels::{PanelEdge, draw_panel, draw_phrases, draw_text, take_top};
use klar_widgets::record_card::CardStyle;
use klar_widgets::theme::{self, radius, size, space};

use super::canvas::StageCanvas;
use super::record_row::{OffsetColumns, draw_bracket, draw_note, draw_offset};
use super::{assignment, consumers, flags, produce_requests, producers};
use crate::components::stage_parts::REQUESTED_BEFORE_END;
use crate::features::lessons::stage_measures;

const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// What a row of a partition shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowContent {
    Log,
    /// Every record that the log has had.
    History,
}

/// The measures that all rows of the layout share.
#[derive(Debug, Clone, Copy)]
pub struct RowLayout {
    pub columns: OffsetColumns,
    pub card_height: f32,
    /// With several partitions, names stand left of the records instead of above them.
    pub has_name_column: bool,
}

impl RowLayout {
    /// The height of a row's panel without its cards and the lines around them.
    pub fn frame_height(has_name_column: bool) -> f32 {
        2.0 * stage_measures::ROW_PADDING
            + if has_name_column {
                0.0
            } else {
                stage_measures::TITLE_LINE
            }
    }

    /// Splits a row's panel into the place of its name and the rest.
    pub fn split(&self, panel: Rect) -> (Rect, Rect) {
        let mut inside = panel.shrink2(vec2(space::M, stage_measures::ROW_PADDING));
        if self.has_name_column {
            inside.split_left_right_at_x(self.columns.span.min - space::S)
        } else {
            (take_top(&mut inside, stage_measures::TITLE_LINE), inside)
        }
    }

    /// Draws a row's name and status where [`RowLayout::split`] put them.
    pub fn draw_name(
        &self,
        ui: &Ui,
        canvas: &StageCanvas<'_>,
        mut place: Rect,
        name: &str,
        status: (&str, Color32),
    ) {
        let name = (name, theme::heading(), canvas.theme.text);
        let status = (status.0, theme::body(), status.1);
        if self.has_name_column {
            draw_phrases(ui, take_top(&mut place, stage_measures::TITLE_LINE), [name]);
            draw_phrases(
                ui,
                take_top(&mut place, stage_measures::NOTE_LINE),
                [status],
            );
        } else {
            draw_phrases(ui, place, [name, status]);
        }
    }
}

pub fn draw(ui: &mut Ui, canvas: &mut StageCanvas<'_>, mut area: Rect) {
    let column = canvas.shows(StageDetail::Partitioner).then(|| {
        let width = (area.width() * 0.22).clamp(
            stage_measures::COLUMN_WIDTH[0],
            stage_measures::COLUMN_WIDTH[1],
        );
        let column = area.with_max_x(area.left() + width);
        area.min.x += width * 1.25;
        column
    });
    if column.is_none() {
        producers::draw_strip(ui, canvas, &mut area, true);
    }
    if canvas.shows(StageDetail::ProduceRequests) {
        produce_requests::draw(ui, canvas, &mut area);
    }
    if canvas.shows(StageDetail::Assignment) {
        area.min.x += assignment::gutter_width(canvas);
    }
    let layout = fit_rows(canvas, area);
    let panels = draw_topic(ui, canvas, &mut area, layout);
    if let Some(column) = column {
        producers::draw_column(ui, canvas, column, &panels);
    }
    for group in canvas.groups() {
        let rows = consumers::draw_group(ui, canvas, &mut area, group, layout);
        if assignment::is_revealed(canvas) {
            assignment::draw_in_gutter(ui, canvas, group, &panels, &rows);
        }
    }
    if canvas.shows(StageDetail::RecordFields) {
        draw_record_fields(
            ui,
            canvas,
            take_top(&mut area, stage_measures::FIELDS_HEIGHT),
        );
    }
}

/// The rows of the topic: one for each partition, preceded by its history if the lesson shows that.
fn topic_rows<'a>(canvas: &StageCanvas<'a>) -> Vec<(&'a PartitionSnapshot, RowContent)> {
    let has_history = canvas.shows(StageDetail::RemovedRecords);
    let contents = [RowContent::History, RowContent::Log].into_iter();
    let contents = contents.filter(move |content| has_history || *content == RowContent::Log);
    let rows = |partition| contents.clone().map(move |content| (partition, content));
    canvas.partitions().iter().flat_map(rows).collect()
}

/// Chooses the largest cards with which all rows fit.
fn fit_rows(canvas: &StageCanvas<'_>, area: Rect) -> RowLayout {
    let has_name_column = canvas.partitions().len() > 1;
    let rows = topic_rows(canvas);
    let groups = canvas.groups();
    let inboxes: usize = groups
        .iter()
        .map(|group| consumers::row_count(canvas, group))
        .sum();
    let around = |(partition, _): &(&PartitionSnapshot, RowContent)| {
        let (above, below) = lines_around(canvas, partition);
        RowLayout::frame_height(has_name_column) + above + below + space::S
    };
    let mut fixed = stage_measures::CAPTION_LINE + rows.iter().map(around).sum::<f32>();
    fixed += groups.len() as f32 * consumers::CAPTION_HEIGHT;
    fixed += inboxes as f32 * consumers::row_frame_height(canvas, has_name_column);
    if canvas.shows(StageDetail::RecordFields) {
        fixed += stage_measures::FIELDS_HEIGHT;
    }
    let card_height = (area.height() - fixed) / (rows.len() + inboxes).max(1) as f32;
    let names = if has_name_column && canvas.shows(StageDetail::Assignment) {
        stage_measures::WIDE_NAME_WIDTH
    } else if has_name_column {
        stage_measures::NAME_WIDTH
    } else {
        0.0
    };
    let span = Rangef::new(area.left() + space::M + names, area.right() - space::M);
    let ends = canvas
        .partitions()
        .iter()
        .map(|partition| partition.log_end.0);
    RowLayout {
        columns: OffsetColumns::new(span, ends.max().unwrap_or(0)),
        card_height: card_height
            .clamp(stage_measures::CARD_MIN_HEIGHT, stage_measures::CARD_MAX[1])
            .floor(),
        has_name_column,
    }
}

/// The heights that a partition's row needs above and below its cards.
fn lines_around(canvas: &StageCanvas<'_>, partition: &PartitionSnapshot) -> (f32, f32) {
    let has_segments = canvas.shows(StageDetail::Segments);
    let lane = canvas.snapshot.lane(&canvas.topic.name, partition.index);
    let has_brackets = has_segments || lane.is_some_and(|lane| !lane.transactions.is_empty());
    let has_second_note = has_segments
        || canvas.shows(StageDetail::RemovedRecords)
        || canvas.shows(StageDetail::ProduceRequests);
    let notes = stage_measures::NOTE_LINE * if has_second_note { 2.0 } else { 1.0 };
    let flags = flags::height(canvas, partition);
    (
        if has_brackets {
            stage_measures::BRACKET_LINE
        } else {
            0.0
        },
        notes + flags,
    )
}

/// Draws the topic's rows from the top of the area, and returns each partition's panel.
fn draw_topic(
    ui: &Ui,
    canvas: &mut StageCanvas<'_>,
    area: &mut Rect,
    layout: RowLayout,
) -> Vec<Rect> {
    let caption = take_top(area, stage_measures::CAPTION_LINE);
    canvas.draw_caption(
        ui,
        caption,
        "Topic",
        &canvas.topic.name,
        &topic_note(canvas),
    );
    let chosen =
        producers::chosen_partition(canvas).filter(|_| canvas.shows(StageDetail::Partitioner));
    let mut panels = Vec::new();
    for (partition, content) in topic_rows(canvas) {
        let (above, below) = lines_around(canvas, partition);
        let height =
            RowLayout::frame_height(layout.has_name_column) + above + layout.card_height + below;
        let panel = take_top(area, height);
        take_top(area, space::S);
        let edge = match content {
            RowContent::History => PanelEdge::Inactive,
            RowContent::Log if chosen == Some(partition.index) => PanelEdge::Highlighted,
            RowContent::Log => PanelEdge::Plain,
        };
        draw_panel(ui, panel, edge);
        let (name, mut body) = layout.split(panel);
        let columns = layout.columns.ending_at(partition.log_end.0);
        take_top(&mut body, above);
        let cards = take_top(&mut body, layout.card_height).y_range();
        let tab_stop = FocusGroup::begin(ui);
        draw_records(ui, canvas, partition, content, &columns, cards);
        tab_stop.end(ui);
        let (title, status) = row_title(canvas, partition, content);
        layout.draw_name(ui, canvas, name, &title, (&status, canvas.theme.muted));
        draw_brackets(ui, canvas, partition, content, &columns, cards.min);
        if content == RowContent::Log {
            flags::draw(ui, canvas, partition, &columns, cards.min, body);
            panels.push(panel);
        }
    }
    panels
}

/// The setting or the count that the lesson is about.
fn topic_note(canvas: &StageCanvas<'_>) -> String {
    let (topic, shown) = (canvas.topic, canvas.partitions().len());
    let retention = topic
        .config("retention.ms")
        .and_then(|config| config.value.parse::<i64>().ok());
    let added = canvas
        .memory
        .first_partition_count
        .filter(|before| *before < shown);
    match (retention, added) {
        _ if topic.partitions.len() > shown => {
            format!("the first {shown} of {} partitions", topic.partitions.len())
        }
        (_, Some(before)) => {
            let before = format::pluralize(before as u64, "partition");
            format!("had {before}, now {shown}")
        }
        (Some(ms), _) if canvas.shows(StageDetail::Segments) => match u64::try_from(ms) {
            Ok(ms) if ms < DAY_MS as u64 => format!("retention: {}", format::duration_ms(ms)),
            Ok(ms) => format!(
                "retention: {}",
                format::pluralize(ms / DAY_MS as u64, "day")
            ),
            Err(_) => "retention: unlimited".to_owned(),
        },
        _ => String::new(),
    }
}

fn row_title(
    canvas: &StageCanvas<'_>,
    partition: &PartitionSnapshot,
    content: RowContent,
) -> (String, String) {
    if !canvas.shows(StageDetail::RemovedRecords) {
        let title = match canvas.partitions().len() {
            1 => "Log".to_owned(),
            _ => format!("Partition {}", partition.index),
        };
        return (title, String::new());
    }
    let (title, count) = match content {
        RowContent::History => ("Everything written", partition.log_end.0.unsigned_abs()),
        RowContent::Log => (
            "In the log now",
            canvas.memory.record_count(partition.index) as u64,
        ),
    };
    // The stage has not seen all records of a longer log.
    let is_counted = partition.log_end.0 <= REQUESTED_BEFORE_END;
    let count = is_counted.then(|| format::pluralize(count, "record"));
    (title.to_owned(), count.unwrap_or_default())
}

/// Draws a row's cards with their offsets.
fn draw_records(
    ui: &Ui,
    canvas: &mut StageCanvas<'_>,
    partition: &PartitionSnapshot,
    content: RowContent,
    columns: &OffsetColumns,
    cards: Rangef,
) {
    let (memory, index) = (canvas.memory, partition.index);
    let lane = canvas.snapshot.lane(&canvas.topic.name, index);
    let filter = IsolationFilter::new(partition, lane, Isolation::ReadCommitted);
    let attempts = produce_requests::attempts(canvas);
    for offset in columns.offsets_below(partition.log_end) {
        draw_offset(ui, columns, offset, cards);
        let removed = memory
            .removed_record(index, offset)
            .filter(|_| content == RowContent::History);
        let Some(record) = memory.record(index, offset).or(removed) else {
            continue;
        };
        let (rect, mut card) = (columns.card(offset.0, cards), canvas.card(record));
        if record.gone_in_step.is_some() {
            card = card.with_style(CardStyle::StruckOut);
        } else if offset < partition.high_watermark && filter.hides(offset) {
            card = card.with_style(CardStyle::Hollow);
        }
        let place = match content {
            RowContent::History => format!("Written to partition {index}"),
            RowContent::Log => format!("Partition {index}"),
        };
        canvas.draw_record(ui, rect, &card, (index, offset), &place);
        let below = rect.translate(vec2(0.0, stage_measures::NOTE_LINE));
        if canvas.shows(StageDetail::Segments) {
            draw_note(
                ui,
                below,
                &age_text(
                    canvas
                        .snapshot
                        .pace
                        .wall_offset()
                        .wall_time(canvas.now)
                        .as_ms()
                        - record.timestamp_ms,
                ),
                canvas.theme.text,
            );
        } else if canvas.shows(StageDetail::RemovedRecords) && card.style == CardStyle::Tombstone {
            draw_note(
                ui,
                below.expand2(vec2(space::XS, 0.0)),
                "tombstone",
                canvas.theme.text,
            );
        } else if index.0 == 0 && attempts.iter().any(|one| one.has_duplicated(offset)) {
            draw_note(ui, below, "duplicate", canvas.theme.bad);
        }
    }
    // The first lesson asks where the next record goes.
    let has_next = content == RowContent::Log && !canvas.awaits_first_guess();
    if has_next && columns.offsets().contains(&partition.log_end.0) {
        let next = columns.card(partition.log_end.0, cards);
        dashed_outline(ui, next, canvas.theme.line);
        draw_text(
            ui,
            next.center(),
            Align2::CENTER_CENTER,
            "next",
            (theme::small(), canvas.theme.muted),
            next.width(),
        );
    }
}

fn age_text(age_ms: i64) -> String {
    // Rounding keeps a record that was dated back by whole days from reading one day short.
    match (age_ms + DAY_MS / 2) / DAY_MS {
        ..=0 => "today".to_owned(),
        days => format!("{} old", format::pluralize(days as u64, "day")),
    }
}

/// Draws the segments or the transactions above a row's cards.
fn draw_brackets(
    ui: &Ui,
    canvas: &StageCanvas<'_>,
    partition: &PartitionSnapshot,
    content: RowContent,
    columns: &OffsetColumns,
    top: f32,
) {
    let (theme, memory, index) = (canvas.theme, canvas.memory, partition.index);
    if canvas.shows(StageDetail::Segments) {
        let seen = |offset| {
            Some((
                offset,
                memory
                    .record(index, offset)
                    .or(memory.removed_record(index, offset))?,
            ))
        };
        let records: Vec<_> = columns
            .offsets_below(partition.log_end)
            .filter_map(seen)
            .collect();
        for (segment, number) in records.chunk_by(|a, b| a.1.segment == b.1.segment).zip(1..) {
            let offsets = segment[0].0.0..segment[segment.len() - 1].0.0 + 1;
            let is_deleted = offsets.end <= partition.log_start.0;
            let (label, color) = match (is_deleted, content) {
                (true, RowContent::Log) => continue,
                (true, RowContent::History)
                    if segment[0].1.gone_in_step == Some(canvas.run.step_index()) =>
                {
                    (format!("segment {number}: just deleted"), theme.bad)
                }
                (true, RowContent::History) => {
                    (format!("segment {number}: deleted earlier"), theme.muted)
                }
                (false, _) => (format!("segment {number}"), theme.muted),
            };
            if let Some(extent) = columns.extent(offsets) {
                draw_bracket(ui, extent, top, (&label, color), extent.max);
            }
        }
        return;
    }
    let lane = canvas.snapshot.lane(&canvas.topic.name, index);
    for transaction in lane.iter().flat_map(|lane| &lane.transactions) {
        let (Some((first, _)), Some((_, end))) =
            (transaction.batches.first(), transaction.batches.last())
        else {
            continue;
        };
        let end = transaction.marker.map_or(end.0, |marker| marker.0 + 1);
        let label = match transaction.outcome {
            TransactionOutcome::Open => "still open",
            TransactionOutcome::Committed => "committed",
            TransactionOutcome::Aborted => "aborted",
        };
        if let Some(extent) = columns.extent(first.0..end) {
            draw_bracket(
                ui,
                extent,
                top,
                (label, theme.outcome(transaction.outcome)),
                extent.max,
            );
        }
    }
}

/// Draws the newest record with the names of its fields.
fn draw_record_fields(ui: &Ui, canvas: &StageCanvas<'_>, mut place: Rect) {
    let Some((_, offset, record)) = canvas.memory.newest_record() else {
        return;
    };
    let theme = canvas.theme;
    take_top(&mut place, space::L);
    canvas.draw_caption(
        ui,
        take_top(&mut place, stage_measures::CAPTION_LINE),
        "Inside the newest record",
        "",
        "",
    );
    let color = key_color(canvas.card(record).shade, theme);
    ui.painter().rect_stroke(
        place,
        radius::CARD,
        Stroke::new(size::LINE_STRONG, color),
        StrokeKind::Inside,
    );
    let inside = place.shrink2(vec2(space::M, space::S));
    let fields = [
        ("key", record.card.key.clone()),
        ("value", record.card.value.clone()),
        (
            "timestamp",
            format::time_of_day(TimestampMs(record.timestamp_ms)),
        ),
        ("offset", offset.to_string()),
    ];
    let width = inside.width() / fields.len() as f32;
    for (nth, (name, value)) in fields.iter().enumerate() {
        let left = inside.left() + width * nth as f32;
        let mut cell = Rect::from_x_y_ranges(left..=left + width - space::S, inside.y_range());
        draw_phrases(
            ui,
            take_top(&mut cell, stage_measures::NOTE_LINE),
            [(*name, theme::body(), theme.muted)],
        );
        draw_phrases(
            ui,
            cell,
            [(value.as_str(), theme::stage_mono(), theme.text)],
        );
    }
}
