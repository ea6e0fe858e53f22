//! The consumers on the stage: each with its state and an inbox of the records that it received.

use egui::{Align2, Color32, Rangef, Rect, Ui, pos2};
use klar_base::ids::{Offset, PartitionIndex};
use klar_lessons::{ButtonPlace, StageDetail, is_same_record};
use klar_model::{
    CellKind, ConsumedRecord, ConsumerSnapshot, ConsumerState, Isolation, PartitionSnapshot,
};
use klar_query::format;
use klar_query::isolation::IsolationFilter;
use klar_widgets::panels::{PanelEdge, draw_arrow, draw_panel, draw_text, take_top};
use klar_widgets::record_card::{CardStyle, RecordCard};
use klar_widgets::theme::{self, space};

use super::assignment;
use super::canvas::StageCanvas;
use super::log::RowLayout;
use super::record_row::{OffsetColumns, draw_note};
use crate::features::lessons::stage_measures;

/// The most consumers of one group that have a row; the newest are shown.
const MAX_CONSUMERS: usize = 4;
/// The height of a group's caption, with the space above it.
pub const CAPTION_HEIGHT: f32 = stage_measures::CAPTION_LINE + space::XS;

/// One of a lesson's consumers, with the name that it has on the stage.
#[derive(Clone)]
pub struct StageConsumer<'a> {
    pub consumer: &'a ConsumerSnapshot,
    pub name: String,
    /// Its place among the group's consumers, in the order in which they started.
    pub number: usize,
}

/// A group's newest consumers, named A, B and so on in the order in which they started.
pub fn of_group<'a>(canvas: &StageCanvas<'a>, group: &str) -> Vec<StageConsumer<'a>> {
    let all = canvas.run.consumers(canvas.snapshot, group);
    let hidden = all.len().saturating_sub(MAX_CONSUMERS);
    let named = all.into_iter().zip(('A'..='Z').cycle()).enumerate();
    let named = named.map(|(number, (consumer, letter))| StageConsumer {
        consumer,
        name: format!("Consumer {letter}"),
        number,
    });
    named.skip(hidden).collect()
}

impl StageConsumer<'_> {
    pub fn reads(&self, partition: PartitionIndex) -> bool {
        let mut assigned = self.consumer.partitions.iter();
        self.consumer.state.is_alive() && assigned.any(|one| one.partition == partition)
    }

    /// Its partitions where the lesson is about them, and otherwise how much it has received.
    fn activity(&self, canvas: &StageCanvas<'_>) -> String {
        if !assignment::is_revealed(canvas) {
            return format!("received {}", format::count(self.consumer.records));
        }
        let assigned = self.consumer.partitions.iter();
        let indexes: Vec<String> = assigned.map(|one| one.partition.to_string()).collect();
        let plural = if indexes.len() == 1 { "" } else { "s" };
        format!("reads partition{plural} {}", indexes.join(", "))
    }

    /// Its state in a few words, their colour, and the edge of its panel.
    pub fn status(&self, canvas: &StageCanvas<'_>) -> (String, Color32, PanelEdge) {
        let (consumer, theme) = (self.consumer, canvas.theme);
        let is_member = consumer
            .member
            .as_ref()
            .is_some_and(|member| member.state == "stable");
        let (status, color, edge) = match consumer.state {
            ConsumerState::Crashed | ConsumerState::Failed => {
                ("crashed", theme.bad, PanelEdge::Dead)
            }
            ConsumerState::Stopping | ConsumerState::Stopped => {
                ("stopped", theme.muted, PanelEdge::Inactive)
            }
            ConsumerState::Paused => ("paused", theme.warning, PanelEdge::Inactive),
            ConsumerState::Running if !consumer.partitions.is_empty() => {
                ("", theme.muted, PanelEdge::Plain)
            }
            ConsumerState::Running if is_member => ("idle", theme.warning, PanelEdge::Inactive),
            ConsumerState::Running => ("joining", theme.muted, PanelEdge::Inactive),
        };
        (status.to_owned(), color, edge)
    }

    /// Draws the task's button for it, if it is running and the task has one.
    pub fn draw_button(&self, ui: &mut Ui, canvas: &mut StageCanvas<'_>, right_center: egui::Pos2) {
        if self.consumer.state == ConsumerState::Running {
            let id = self.consumer.id.cast_signed();
            canvas.draw_button(ui, right_center, ButtonPlace::Consumer, id, &self.name);
        }
    }

    /// Draws the records that it received, oldest first and as many of the newest as fit.
    pub fn draw_inbox(
        &self,
        ui: &Ui,
        canvas: &mut StageCanvas<'_>,
        columns: OffsetColumns,
        cards: Rangef,
    ) {
        let received = &self.consumer.newest;
        let columns = columns.ending_at(received.len() as i64);
        for (column, record) in (0..).zip(received.iter().rev()) {
            if columns.offsets().contains(&column) {
                self.draw_received(ui, canvas, record, columns.card(column, cards));
            }
        }
    }

    fn draw_received(
        &self,
        ui: &Ui,
        canvas: &mut StageCanvas<'_>,
        record: &ConsumedRecord,
        rect: Rect,
    ) {
        let card = RecordCard::of_consumed(record, canvas.keys);
        let group = self.consumer.plan.group().unwrap_or_default();
        let place = format!(
            "{} of {group} received partition {}",
            self.name, record.partition
        );
        canvas.draw_record(ui, rect, &card, (record.partition, record.offset), &place);
    }
}

/// The number of rows that a group needs. One without consumers has an empty row.
pub fn row_count(canvas: &StageCanvas<'_>, group: &str) -> usize {
    canvas
        .run
        .consumers(canvas.snapshot, group)
        .len()
        .clamp(1, MAX_CONSUMERS)
}

/// The height of a consumer's row without its cards, with the space below it.
pub fn row_frame_height(canvas: &StageCanvas<'_>, has_name_column: bool) -> f32 {
    let has_notes = !has_name_column
        && (canvas.shows(StageDetail::CommittedOffsets) || canvas.shows(StageDetail::Sum));
    RowLayout::frame_height(has_name_column)
        + space::XS
        + if has_notes {
            stage_measures::NOTE_LINE
        } else {
            0.0
        }
}

fn draw_group_caption(ui: &Ui, canvas: &StageCanvas<'_>, caption: Rect, group: &str) {
    let line = caption
        .with_min_y(caption.top() + space::XS)
        .with_max_x(caption.right() - 2.0 * space::XL);
    let note = canvas
        .run
        .lesson()
        .stage
        .notes
        .get(group)
        .map_or("", String::as_str);
    // A lesson about the fields of a record comes before groups are introduced.
    let kind = if canvas.shows(StageDetail::RecordFields) {
        "Consumer"
    } else {
        "Consumer group"
    };
    canvas.draw_caption(ui, line, kind, group, note);
    if canvas.groups().len() == 1 && canvas.partitions().len() == 1 {
        let x = caption.right() - space::XL;
        draw_arrow(
            ui,
            pos2(x, caption.top() - space::XS),
            pos2(x, caption.bottom()),
            canvas.theme.faint,
        );
    }
}

/// Draws a group's caption and its consumers from the top of the area, and returns each consumer's panel.
pub fn draw_group(
    ui: &mut Ui,
    canvas: &mut StageCanvas<'_>,
    area: &mut Rect,
    group: &str,
    layout: RowLayout,
) -> Vec<Rect> {
    let theme = canvas.theme;
    draw_group_caption(ui, canvas, take_top(area, CAPTION_HEIGHT), group);
    let height = row_frame_height(canvas, layout.has_name_column) - space::XS + layout.card_height;
    let consumers = of_group(canvas, group);
    if consumers.is_empty() {
        let panel = take_top(area, height);
        take_top(area, space::XS);
        draw_panel(ui, panel, PanelEdge::Inactive);
        draw_text(
            ui,
            panel.center(),
            Align2::CENTER_CENTER,
            "no consumer yet",
            (theme::body(), theme.muted),
            panel.width(),
        );
    }
    let mut panels = Vec::new();
    for (nth, one) in consumers.iter().enumerate() {
        let panel = take_top(area, height);
        panels.push(panel);
        take_top(area, space::XS);
        let (mut status, color, edge) = one.status(canvas);
        draw_panel(ui, panel, edge);
        let (name, mut body) = layout.split(panel);
        let cards = take_top(&mut body, layout.card_height).y_range();
        if let [partition] = canvas.partitions() {
            let inbox = AlignedInbox {
                consumers: &consumers,
                nth,
                partition,
                columns: layout.columns,
                cards,
            };
            inbox.draw(ui, canvas);
            draw_sum(ui, canvas, one.consumer, name);
        } else {
            one.draw_inbox(ui, canvas, layout.columns, cards);
        }
        if status.is_empty() {
            status = one.activity(canvas);
        }
        layout.draw_name(ui, canvas, name, &one.name, (&status, color));
        one.draw_button(
            ui,
            canvas,
            pos2(panel.right() - space::S, panel.top() + space::L),
        );
    }
    panels
}

/// Draws the sum of the values that a consumer received, at the right of its title.
fn draw_sum(ui: &Ui, canvas: &StageCanvas<'_>, consumer: &ConsumerSnapshot, title: Rect) {
    if !canvas.shows(StageDetail::Sum) {
        return;
    }
    let number = |record: &ConsumedRecord| {
        std::str::from_utf8(record.value.as_deref()?)
            .ok()?
            .parse::<i64>()
            .ok()
    };
    let sum = consumer
        .newest
        .iter()
        .filter_map(number)
        .fold(0, i64::saturating_add);
    let (verdict, color) = match sum {
        0 => ("balanced", canvas.theme.ok),
        _ => ("does not add up", canvas.theme.warning),
    };
    let text = format!("sum {}: {verdict}", format::signed(sum));
    draw_text(
        ui,
        title.right_center(),
        Align2::RIGHT_CENTER,
        &text,
        (theme::heading(), color),
        title.width() / 2.0,
    );
}

/// A consumer's inbox in which each record stands below its place in the only partition.
struct AlignedInbox<'a, 'b> {
    /// The group's consumers; this inbox belongs to the `nth`.
    consumers: &'b [StageConsumer<'a>],
    nth: usize,
    partition: &'a PartitionSnapshot,
    columns: OffsetColumns,
    cards: Rangef,
}

impl AlignedInbox<'_, '_> {
    fn draw(&self, ui: &Ui, canvas: &mut StageCanvas<'_>) {
        let (own, theme) = (&self.consumers[self.nth], canvas.theme);
        let has_notes = canvas.shows(StageDetail::CommittedOffsets);
        for offset in self.columns.offsets_below(self.partition.log_end) {
            let rect = self.columns.card(offset.0, self.cards);
            let Some(record) = own
                .consumer
                .newest
                .iter()
                .find(|record| record.offset == offset)
            else {
                self.draw_missing(ui, canvas, offset, rect);
                continue;
            };
            own.draw_received(ui, canvas, record, rect);
            let earlier = self.consumers[..self.nth].iter();
            let mut received = earlier.flat_map(|one| one.consumer.newest.iter());
            if has_notes && received.any(|other| is_same_record(record, other)) {
                draw_note(ui, rect, "again", theme.warning);
            }
            let seen = canvas.memory.record(self.partition.index, offset);
            let has_waited = own.consumer.isolation == Isolation::ReadCommitted
                && seen.is_some_and(|seen| seen.was_held_back);
            if has_waited && canvas.shows(StageDetail::Sum) {
                let is_wide = rect.width() >= stage_measures::BUTTON_WIDTH;
                draw_note(
                    ui,
                    rect,
                    if is_wide {
                        "waited for commit"
                    } else {
                        "waited"
                    },
                    theme.text,
                );
            }
        }
        if let Some(last) = own
            .consumer
            .newest
            .first()
            .filter(|last| last.offset.0 < self.columns.offsets().start)
        {
            let at = pos2(self.columns.span.min, self.cards.center());
            let text = format!("← last received offset {}", last.offset);
            draw_text(
                ui,
                at,
                Align2::LEFT_CENTER,
                &text,
                (theme::body(), theme.muted),
                self.columns.span.span(),
            );
        }
    }

    /// Says why the consumer does not have a record, where the lesson is about that.
    fn draw_missing(&self, ui: &Ui, canvas: &StageCanvas<'_>, offset: Offset, rect: Rect) {
        let (consumer, theme, index) = (
            self.consumers[self.nth].consumer,
            canvas.theme,
            self.partition.index,
        );
        let lane = canvas.snapshot.lane(&canvas.topic.name, index);
        let Some(record) = canvas.memory.record(index, offset) else {
            return;
        };
        let is_record =
            |cell: &klar_model::RecordCell| cell.offset == offset && cell.kind == CellKind::Record;
        if consumer.isolation == Isolation::ReadCommitted
            && offset < self.partition.high_watermark
            && lane.is_some_and(|lane| lane.cells.iter().any(is_record))
        {
            let filter = IsolationFilter::new(self.partition, lane, Isolation::ReadCommitted);
            if filter.hides(offset) {
                let text = if filter.is_aborted(offset) {
                    "skipped"
                } else {
                    "held back"
                };
                draw_text(
                    ui,
                    rect.center(),
                    Align2::CENTER_CENTER,
                    text,
                    (theme::small(), theme.muted),
                    rect.width() + stage_measures::CARD_GAP,
                );
            }
            return;
        }
        let Some(position) = consumer.newest.first().map(|last| last.offset + 1) else {
            return;
        };
        if !canvas.shows(StageDetail::Positions) || offset < position {
            return;
        }
        let group = consumer
            .plan
            .group()
            .and_then(|group| canvas.snapshot.group(group));
        let committed = group.and_then(|group| group.offset(&canvas.topic.name, index));
        let mut received = self
            .consumers
            .iter()
            .flat_map(|one| one.consumer.newest.iter());
        let is_skipped = committed.is_some_and(|one| offset < one.committed)
            && !received.any(|one| one.offset == offset);
        let (style, note, color) = match consumer.state {
            ConsumerState::Crashed if is_skipped => (CardStyle::Lost, "skipped", theme.bad),
            ConsumerState::Running if offset - position < consumer.in_hand.cast_signed() => {
                (CardStyle::Hollow, "to do", theme.muted)
            }
            _ => return,
        };
        canvas.card(record).with_style(style).paint(ui, rect);
        draw_note(ui, rect, note, color);
    }
}
