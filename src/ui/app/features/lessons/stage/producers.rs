//! The producers on the stage: the lesson's own, the form with which the learner is one, and the partitioner.

use egui::{Align, Align2, Color32, Layout, Pos2, Rect, Stroke, Ui, UiBuilder, pos2, vec2};
use klar_base::ids::PartitionIndex;
use klar_lessons::{StageDetail, StageLayout, last_produce_error};
use klar_model::{Acks, ProducerSnapshot};
use klar_query::format;
use klar_query::key_colours::KeyShade;
use klar_query::requests::waiting_records;
use klar_widgets as widgets;
use klar_widgets::panels::{
    PanelEdge, draw_arrow, draw_connector, draw_panel, draw_phrases, draw_text, take_top,
};
use klar_widgets::record_card::{CardStyle, RecordCard};
use klar_widgets::theme::{self, size, space};

use super::canvas::StageCanvas;
use crate::features::lessons::stage_measures;
use crate::features::lessons::state::LessonInput;

/// The most producers in the strip; the newest are shown.
const MAX_PRODUCERS: usize = 3;

fn has_form(canvas: &StageCanvas<'_>) -> bool {
    canvas.run.step().form.is_some()
}

/// Draws the producers, or the form, in a strip that it takes off the top of the area, optionally with an arrow from each
/// to the panel below. Returns where a wire from the strip can begin, or `None` if there is no strip.
pub fn draw_strip(
    ui: &mut Ui,
    canvas: &mut StageCanvas<'_>,
    area: &mut Rect,
    has_arrows: bool,
) -> Option<Pos2> {
    if !has_form(canvas) && !canvas.shows(StageDetail::Producers) {
        return None;
    }
    let caption = take_top(area, stage_measures::CAPTION_LINE);
    let strip = take_top(area, stage_measures::PRODUCER_HEIGHT);
    let gap = take_top(area, space::S);
    let wire_start = strip.left_bottom() + vec2(space::M, 0.0);
    let draw_down = |ui: &Ui, x: f32, color: Color32| {
        if has_arrows {
            draw_arrow(
                ui,
                pos2(x, gap.top()),
                pos2(x, gap.bottom() + stage_measures::CAPTION_LINE),
                color,
            );
        }
    };
    if has_form(canvas) {
        canvas.draw_caption(ui, caption, "Producer", "you", "");
        draw_panel(ui, strip, PanelEdge::Highlighted);
        draw_form(ui, canvas, strip.shrink(space::M), true);
        draw_down(ui, strip.center().x, canvas.theme.accent);
        return Some(wire_start);
    }
    canvas.draw_caption(ui, caption, "Producer", "", "");
    let producers = canvas.run.producers(canvas.snapshot);
    // A single wire comes from a single producer.
    let most = if has_arrows { MAX_PRODUCERS } else { 1 };
    let shown = &producers[producers.len().saturating_sub(most)..];
    let width = (strip.width() + space::M) / shown.len().max(2) as f32;
    let place = |nth: usize| {
        Rect::from_min_size(
            strip.min + vec2(width * nth as f32, 0.0),
            vec2(width - space::M, strip.height()),
        )
    };
    if shown.is_empty() {
        draw_absent_producer(ui, canvas, place(0));
    }
    for (nth, producer) in shown.iter().enumerate() {
        let color = draw_producer(ui, canvas, producer, place(nth));
        draw_down(ui, place(nth).right() - space::XL, color);
    }
    Some(wire_start)
}

pub fn draw_absent_producer(ui: &Ui, canvas: &StageCanvas<'_>, rect: Rect) {
    draw_panel(ui, rect, PanelEdge::Inactive);
    // A `send` action writes its record without starting a producer that lasts.
    let has_sent = canvas.memory.answered_at.is_some() || canvas.run.step_index() > 0;
    let text = if has_sent { "done" } else { "not sending yet" };
    let style = (theme::body(), canvas.theme.muted);
    draw_text(
        ui,
        rect.center(),
        Align2::CENTER_CENTER,
        text,
        style,
        rect.width(),
    );
}

/// Draws a producer's name and what became of its records. Returns the colour of its arrow.
fn draw_producer(
    ui: &Ui,
    canvas: &StageCanvas<'_>,
    producer: &ProducerSnapshot,
    rect: Rect,
) -> Color32 {
    let theme = canvas.theme;
    let (status, color, edge) = producer_status(canvas, producer);
    draw_panel(ui, rect, edge);
    let mut inside = rect.shrink2(vec2(space::M, space::S));
    let title = take_top(&mut inside, (rect.height() - 2.0 * space::S) / 2.0);
    let acks = match producer.plan.settings.acks {
        _ if !canvas.shows(StageDetail::Acks) => "",
        Acks::None => "acks=0",
        Acks::Leader => "acks=1",
        Acks::All => "acks=all",
    };
    let name = (producer.plan.name.as_str(), theme::headline(), theme.text);
    draw_phrases(ui, title, [name, (acks, theme::stage_mono(), theme.text)]);
    draw_phrases(ui, inside, [(status.as_str(), theme::body(), color)]);
    if edge == PanelEdge::Dead || color == theme.bad {
        theme.bad
    } else {
        theme.faint
    }
}

fn producer_status(
    canvas: &StageCanvas<'_>,
    producer: &ProducerSnapshot,
) -> (String, Color32, PanelEdge) {
    let (theme, waiting) = (canvas.theme, waiting_records(producer));
    let sent = format::pluralize(producer.sent, "record");
    if let Some(transactions) = &producer.transactional {
        let ended = transactions.committed + transactions.aborted;
        return match transactions.began {
            _ if !producer.running && ended == 0 => {
                (format!("crashed after {sent}"), theme.bad, PanelEdge::Dead)
            }
            Some(_) => (
                format!("{sent}, not committed"),
                theme.warning,
                PanelEdge::Plain,
            ),
            None if transactions.committed > 0 => {
                (format!("committed {sent}"), theme.ok, PanelEdge::Plain)
            }
            None if transactions.aborted > 0 => {
                (format!("aborted {sent}"), theme.bad, PanelEdge::Plain)
            }
            None => ("starting".to_owned(), theme.muted, PanelEdge::Plain),
        };
    }
    let error = last_produce_error(canvas.snapshot, producer);
    let acked = format::count(producer.acked);
    // With a healthy leader, a record waits for a few milliseconds only; showing that would flicker.
    let is_stuck = waiting > 1 || waiting > 0 && producer.acked == 0;
    let (status, color) = match error.filter(|_| waiting > 0 || producer.failed > 0) {
        Some(error) => (format!("rejected: {error}"), theme.bad),
        None if is_stuck => (
            format!("{waiting} waiting, {acked} acknowledged"),
            theme.warning,
        ),
        None if canvas.run.lesson().stage.layout == StageLayout::Replicas => {
            // The log may also hold records from before this producer started.
            let records = format::pluralize(producer.acked, "new record");
            (format!("{records} acknowledged"), theme.ok)
        }
        None => (format!("sent {sent}"), theme.muted),
    };
    (status, color, PanelEdge::Plain)
}

/// The record of the newest producer, if the leader rejects it for a lack of in-sync replicas.
pub fn rejected_record(canvas: &StageCanvas<'_>) -> Option<RecordCard> {
    let producer = canvas.run.producers(canvas.snapshot).pop()?;
    let is_rejected = producer.acked < producer.sent
        && last_produce_error(canvas.snapshot, producer) == Some("NOT_ENOUGH_REPLICAS");
    // No broker has the record, so its text is known only if the plan has no placeholders.
    let literal = |template: &Option<String>| template.clone().filter(|text| !text.contains('{'));
    is_rejected.then(|| RecordCard {
        key: literal(&producer.plan.key).unwrap_or_else(|| "record".to_owned()),
        value: literal(&producer.plan.value).unwrap_or_default(),
        shade: KeyShade::Null,
        style: CardStyle::Lost,
    })
}

/// Draws the fields for a record's key and value, in a row or in a column.
fn draw_form(ui: &mut Ui, canvas: &mut StageCanvas<'_>, rect: Rect, is_row: bool) {
    let layout = if is_row {
        Layout::left_to_right(Align::Center)
    } else {
        Layout::top_down(Align::Min)
    };
    let mut ui = ui.new_child(
        UiBuilder::new()
            .id_salt("form")
            .max_rect(rect)
            .layout(layout),
    );
    let width = if is_row {
        (rect.width() / 4.0).min(size::FIELD_TIME)
    } else {
        rect.width()
    };
    if !is_row {
        ui.spacing_mut().item_spacing.y = space::XS;
    }
    let mut wants_to_send = false;
    for (name, text) in [
        ("Key", &mut canvas.form.key),
        ("Value", &mut canvas.form.value),
    ] {
        widgets::muted(&mut ui, name);
        let field = widgets::text_field(&mut ui, text, &format!("{name} of your record"), width);
        if widgets::is_entered(&field) {
            wants_to_send = true;
            field.request_focus();
        }
    }
    ui.add_space(space::XS);
    let can_send = canvas.run.can_send(&canvas.form);
    wants_to_send |= widgets::primary_button_if(&mut ui, can_send, "Send").clicked();
    if wants_to_send {
        canvas.input = Some(LessonInput::SendRecord);
    }
}

/// Draws the producer and below it the partitioner, with a wire to the left edge of each partition's panel.
pub fn draw_column(
    ui: &mut Ui,
    canvas: &mut StageCanvas<'_>,
    mut column: Rect,
    partitions: &[Rect],
) {
    let theme = canvas.theme;
    let caption = take_top(&mut column, stage_measures::CAPTION_LINE);
    canvas.draw_caption(
        ui,
        caption,
        "Producer",
        if has_form(canvas) { "you" } else { "" },
        "",
    );
    if has_form(canvas) {
        let panel = take_top(&mut column, stage_measures::FORM_HEIGHT);
        draw_panel(ui, panel, PanelEdge::Highlighted);
        draw_form(ui, canvas, panel.shrink(space::M), false);
    } else {
        let panel = take_top(&mut column, stage_measures::PRODUCER_HEIGHT);
        match canvas.run.producers(canvas.snapshot).last() {
            Some(producer) => _ = draw_producer(ui, canvas, producer, panel),
            None => draw_absent_producer(ui, canvas, panel),
        }
    }
    let gap = take_top(&mut column, stage_measures::CAPTION_LINE + space::L);
    let x = gap.right() - space::XL;
    draw_arrow(ui, pos2(x, gap.top()), pos2(x, gap.bottom()), theme.faint);
    canvas.draw_caption(
        ui,
        gap.with_min_y(gap.top() + space::L),
        "Partitioner",
        "",
        "",
    );
    let (lines, chosen) = partitioner_lines(canvas);
    let panel = take_top(
        &mut column,
        lines.len() as f32 * stage_measures::TITLE_LINE + 2.0 * space::S,
    );
    draw_panel(ui, panel, PanelEdge::Plain);
    let mut inside = panel.shrink2(vec2(space::M, space::S));
    for (text, color) in &lines {
        let line = take_top(&mut inside, stage_measures::TITLE_LINE);
        draw_phrases(ui, line, [(text.as_str(), theme::stage_mono(), *color)]);
    }
    for (index, partition) in (0..).zip(partitions) {
        let stroke = if chosen == Some(PartitionIndex(index)) {
            Stroke::new(size::LINE_STRONG, theme.accent)
        } else {
            Stroke::new(size::LINE, theme.faint)
        };
        draw_connector(ui, panel.right_center(), partition.left_center(), stroke);
    }
}

/// The partition of the newest record, once the lesson has written one. Before that it would give the answer away.
pub fn chosen_partition(canvas: &StageCanvas<'_>) -> Option<PartitionIndex> {
    let has_written = canvas.run.step_index() > 0
        || canvas
            .run
            .producers(canvas.snapshot)
            .iter()
            .any(|one| one.acked > 0)
        || canvas.memory.answered_at.is_some();
    let (partition, ..) = canvas.memory.newest_record().filter(|_| has_written)?;
    Some(partition)
}

/// The calculation that chose the newest record's partition, and that partition.
fn partitioner_lines(canvas: &StageCanvas<'_>) -> (Vec<(String, Color32)>, Option<PartitionIndex>) {
    let theme = canvas.theme;
    let chosen = chosen_partition(canvas);
    let Some((partition, _, record)) = canvas.memory.newest_record().filter(|_| chosen.is_some())
    else {
        return (
            vec![
                ("picks the".to_owned(), theme.muted),
                ("partition".to_owned(), theme.muted),
            ],
            None,
        );
    };
    let Some(hash) = record.key_hash.map(|hash| u64::from(hash & 0x7fff_ffff)) else {
        let lines = [
            ("no key, no hash:".to_owned(), theme.text),
            ("any partition,".to_owned(), theme.text),
            (format!("this time: {partition}"), theme.accent),
        ];
        return (lines.into(), chosen);
    };
    let count = canvas.topic.partitions.len();
    let before = canvas.memory.first_partition_count.unwrap_or(count);
    let texts = hash_lines(
        &record.card.key,
        hash,
        [before as u64, count as u64],
        partition,
    );
    let last = texts.len() - 1;
    let color = |nth: usize| match nth {
        0 => theme.text,
        _ if nth == last => theme.accent,
        _ => theme.muted,
    };
    let lines = texts.into_iter().zip((0..).map(color)).collect();
    (lines, chosen)
}

/// Java's calculation for a key, with the topic's first and current partition counts. It is shown only if it leads to
/// the record's partition: kcat hashes differently by default, and any producer may name a partition.
fn hash_lines(
    key: &str,
    hash: u64,
    [before, now]: [u64; 2],
    partition: PartitionIndex,
) -> Vec<String> {
    let leads_there = |count: u64| Ok(hash % count.max(1)) == u64::try_from(partition.0);
    let modulo = |count: u64| format!("mod {count} = {}", hash % count.max(1));
    let mut lines = vec![format!("hash({key})"), format!("= {}", format::count(hash))];
    if leads_there(now) && before < now {
        lines.push(format!("was: {}", modulo(before)));
        lines.push(format!("now: {}", modulo(now)));
    } else if leads_there(now) {
        lines.push(modulo(now));
    } else if leads_there(before) {
        lines.push(format!("was: {}", modulo(before)));
    } else {
        lines = [key, "its client has", "another rule:"]
            .map(str::to_owned)
            .into();
        lines.push(format!("partition {partition}"));
    }
    lines
}
