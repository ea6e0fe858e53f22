//! The diagram's card of the dead-letter topic (KIP-1191), and the lines from the records that went there.

use egui::{Align, Rect, Role, Sense, Ui, WidgetInfo};
use klar_inspect::{ArchivedRecord, DeadLetterStatus};

use super::member_cards::card_inside;
use super::record_panel::VisibleRecords;
use super::{DiagramFrame, ShareDiagramClick, line_end, paint_line, paint_text, take_line};
use crate::format;
use crate::query::share_groups::RecordPhase;
use crate::theme::{self, share, space};
use crate::widgets::record_card::CardStyle;

/// The group's dead-letter topic, if it has one.
pub(super) fn topic<'a>(frame: &DiagramFrame<'a>) -> Option<&'a str> {
    frame.settings?.dead_letter_topic.as_deref()
}

pub(super) fn draw(
    ui: &Ui,
    frame: &mut DiagramFrame<'_>,
    rect: Rect,
    topic: &str,
    row: &VisibleRecords<'_>,
) {
    let theme = frame.theme;
    let archived = frame.state.map_or(&[][..], |state| &state.archived);
    let is_written = |one: &&ArchivedRecord| matches!(&one.dead_letter, DeadLetterStatus::Written { topic: to, .. } if to == topic);
    let written: Vec<&ArchivedRecord> = archived.iter().filter(is_written).collect();
    for record in &row.records {
        let has_arrived = matches!(record.phase, RecordPhase::Archived(_))
            && written.iter().any(|one| one.offset == record.offset);
        if has_arrived || record.phase == RecordPhase::Archiving {
            let from = row.line_start(record.offset);
            paint_line(ui, from, line_end(from, row.panel, rect), theme.bad, true);
        }
    }
    let newest = archived.last().map(|one| &one.dead_letter);
    let has_failed = matches!(newest, Some(DeadLetterStatus::Failed { .. }));
    let edge = if has_failed { theme.bad } else { theme.line };
    frame.paint_panel(ui, rect, edge);
    let count = frame.state.map_or(0, |state| state.counts.dead_lettered);
    let count = format::pluralize(count, "dead letter");
    let response = ui.interact(rect, frame.id.with("dead letters"), Sense::hover());
    let name = format!("Dead-letter topic {topic}: {count}");
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &name));
    let mut inside = card_inside(rect);
    let height = ((inside.height() - frame.diagram.controls_height) / 3.0).floor();
    // While the card is empty, its second line says what it is.
    let long_title = (!written.is_empty()).then(|| format!("Dead letters: {topic}"));
    let title = Vec::from_iter(long_title.into_iter().chain([topic.to_owned()]));
    let style = (theme::heading(), theme.text);
    paint_text(
        ui,
        take_line(&mut inside, height),
        Align::Min,
        &title,
        style,
    );
    let (texts, color) = match newest {
        Some(DeadLetterStatus::Failed { cause, .. }) => {
            response.on_hover_text(format::capitalized(cause));
            (["cannot be written to", "write failed"], theme.bad)
        }
        _ if written.is_empty() => (["dead-letter topic", "dead letters"], theme.muted),
        _ => {
            response.on_hover_text(name);
            let line = take_line(&mut inside, 2.0 * height);
            return draw_letters(ui, frame, line.with_min_y(line.top() + space::XS), &written);
        }
    };
    let (line, style) = (take_line(&mut inside, height), (theme::body(), color));
    paint_text(ui, line, Align::Min, &texts.map(str::to_owned), style);
}

/// Draws the newest dead letters that fit, each labelled like the record that it stands for.
fn draw_letters(ui: &Ui, frame: &mut DiagramFrame<'_>, line: Rect, written: &[&ArchivedRecord]) {
    let width = line.width() + space::XS;
    let slots = ((width / (share::DEAD_LETTER_WIDTH + space::XS)) as usize).max(1);
    let pitch = (width / slots as f32).floor();
    let newest = &written[written.len().saturating_sub(slots)..];
    for (nth, record) in newest.iter().enumerate() {
        let DeadLetterStatus::Written {
            topic,
            partition,
            offset,
        } = &record.dead_letter
        else {
            continue;
        };
        let left = line.left() + nth as f32 * pitch;
        let rect = Rect::from_x_y_ranges(left..=left + pitch - space::XS, line.y_range());
        let number = format::signed(record.offset.0);
        let mut card = frame.diagram.card(record.offset);
        card.value.clear();
        if card.key.is_empty() {
            card.key = format!("@ {number}");
        }
        card.with_style(CardStyle::Solid).paint(ui, rect);
        let cause = record.cause.map_or("archived", |cause| cause.description());
        let name = format!("Dead letter for offset {number}: {cause}");
        let id = frame.id.with(("dead letter", partition, offset));
        let response = frame.interact(ui, rect, id, &name, false);
        if response.on_hover_text(name).clicked() {
            frame.clicked = Some(ShareDiagramClick::Record {
                topic: topic.clone(),
                partition: *partition,
                offset: *offset,
            });
        }
    }
}
