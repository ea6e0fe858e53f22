//! A row's records with their offsets, and the marks on them.

use egui::{Align2, Rangef, Rect, Role, Sense, Stroke, Ui, WidgetInfo, pos2, vec2};
use klar_base::ids::Offset;
use klar_query::format;
use klar_query::key_colours::KeyShade;

use super::DiagramPass;
use super::flags::{self, MovingFlag};
use super::geometry::StripGeometry;
use super::scene::{
    PartitionRow, RowId, SceneBracket, SceneCard, SceneFlagKind, SceneItem, SceneStyle, TopicScene,
};
use super::slots::{LogSlot, LogSlots, MIN_SLOTS, SlotRequest};
use crate::marks;
use crate::panels::draw_text;
use crate::record_card::{CardStyle, RecordCard, paint_outline};
use crate::theme::{self, ColorTheme, cluster, overview as measure, size, space};

/// The most cards in a row. A scene needs the cards of this many offsets before a log's end.
pub const MAX_SLOTS: usize = 32;

/// What the widest key and the widest offset need. All rows have cards of the same width.
#[derive(Debug, Clone, Copy)]
pub struct CardWidths {
    key: f32,
    offset: f32,
}

impl CardWidths {
    pub fn of(scene: &TopicScene) -> CardWidths {
        let cards = scene.rows.iter().flat_map(|row| row.cards.values());
        let records = cards
            .filter_map(|slot| slot.card.as_ref())
            .filter(|card| !is_marker(card));
        let key_chars = records.map(|card| card.key.chars().count()).max();

        let ends = scene
            .rows
            .iter()
            .filter_map(|row| Some(row.log.as_ref()?.end));
        let offset_chars = format::signed(ends.max().unwrap_or(0)).len();
        CardWidths {
            key: key_chars.unwrap_or(0) as f32 * cluster::RECORD_CHAR + space::S,
            offset: offset_chars as f32 * cluster::RECORD_CHAR + space::XS,
        }
    }
}

fn is_marker(card: &RecordCard) -> bool {
    matches!(card.style, CardStyle::Marker(_))
}

pub fn draw(
    ui: &Ui,
    pass: &mut DiagramPass<'_>,
    row: &PartitionRow,
    area: Rect,
    widths: CardWidths,
    moving: Option<MovingFlag>,
) {
    let partition = row.id.partition();
    let Some(log) = row.log.clone().filter(|log| log.end > 0 || row.shows_next) else {
        let text = if row.log.is_some() {
            "No records yet"
        } else {
            "Its offsets are unknown"
        };
        let style = (theme::small(), ColorTheme::of(ui).muted);
        draw_text(
            ui,
            area.left_center(),
            Align2::LEFT_CENTER,
            text,
            style,
            area.width(),
        );
        pass.output.visible.push((partition, Offset(0)));
        return;
    };

    let mut strip = lay_out(&pass.scene.style, area, widths);
    strip.slots = match moving.as_ref().and_then(|moving| moving.slots.clone()) {
        Some(gripped) => gripped,
        None => choose_slots(row, log.clone(), moving.as_ref(), strip.capacity),
    };
    pass.output
        .visible
        .push((partition, Offset(strip.slots.first)));

    for (position, slot) in strip.slots.placed() {
        let rect = strip.slot_rect(position, slot.width());
        match slot {
            LogSlot::Start(start) => {
                // A bare number would read as a record's offset.
                let start = format::signed(*start);
                let shorter = [format!("from {start}"), "start".to_owned()];
                draw_slot_text(ui, rect, ["starts at", &start], &shorter);
            }
            LogSlot::Fold(fold) => {
                let count = format::signed(fold.end - fold.start);
                draw_slot_text(ui, rect, [&count, "more"], std::slice::from_ref(&count));
            }
            LogSlot::Record(offset) | LogSlot::Marker(offset) => {
                draw_card(ui, pass, row, Offset(*offset), rect, &strip)
            }
        }
    }
    if row.shows_next {
        let next = strip.slot_rect(strip.slots.width(), 1.0);
        marks::paint_missing_slot(ui, next, false);
        let style = (theme::small(), ColorTheme::of(ui).muted);
        draw_text(
            ui,
            next.center(),
            Align2::CENTER_CENTER,
            "next",
            style,
            next.width(),
        );
    }

    for bracket in row.brackets.iter().filter(|_| strip.has_bracket_line) {
        draw_bracket(ui, bracket, &strip);
    }
    draw_marks(ui, row, log.end, &strip);
    flags::draw(ui, pass, row, &strip, moving);
}

/// Gives the lines around the cards their room, in the order of their importance, and the cards the rest.
fn lay_out(style: &SceneStyle, area: Rect, widths: CardWidths) -> StripGeometry {
    let [lowest, _] = measure::RECORD_HEIGHT;
    let mut spare = area.height() - lowest;
    let mut reserve = |height: f32| {
        spare -= height;
        if spare >= 0.0 { height } else { 0.0 }
    };
    let offsets = reserve(measure::OFFSET_LINE);
    let flags = reserve(style.flag_lines as f32 * measure::FLAG_LINE);
    let brackets = reserve(f32::from(style.has_brackets) * measure::BRACKET_LINE);
    let notes = reserve(f32::from(style.has_card_notes) * measure::NOTE_LINE);
    let around = offsets + flags + brackets + notes;
    let height = (area.height() - around).min(style.max_card_height);
    let top = (area.center().y - (height + around) / 2.0 + brackets).round();

    let [narrowest, widest] = measure::RECORD_WIDTH;
    let width = if offsets > 0.0 {
        let width = widths.key.max(height * cluster::RECORD_ASPECT);
        width.clamp(narrowest, widest).max(widths.offset)
    } else {
        // The offset stands on the card.
        (widths.offset + widths.key.min(narrowest)).max(narrowest)
    };
    let fitting = |width: f32| ((area.width() + space::XS) / (width + space::XS)) as usize;
    let wanted = style.min_slots.min(fitting(measure::NARROW_RECORD));
    let capacity = fitting(width).max(wanted).clamp(MIN_SLOTS, MAX_SLOTS);

    StripGeometry {
        slots: LogSlots::default(),
        capacity,
        cards: area.with_min_y(top).with_max_y(top + height),
        pitch: ((area.width() + space::XS) / capacity as f32)
            .floor()
            .max(space::S),
        has_bracket_line: brackets > 0.0,
        has_offset_line: offsets > 0.0,
        has_note_line: notes > 0.0,
        flags_top: (flags > 0.0).then_some(top + height + offsets + notes),
    }
}

fn choose_slots(
    row: &PartitionRow,
    log: std::ops::Range<i64>,
    moving: Option<&MovingFlag>,
    capacity: usize,
) -> LogSlots {
    let chosen = row
        .flags
        .iter()
        .filter(|flag| matches!(flag.kind, SceneFlagKind::Committed { .. }));
    let oldest_flag = chosen.map(|flag| flag.offset).min();
    let request = SlotRequest {
        known_end: row.known_end.unwrap_or(log.end),
        log,
        flag: moving
            .map(|moving| moving.state.target)
            .or(oldest_flag)
            .map(|offset| offset.0),
        is_marker: &|offset| {
            let card = row
                .cards
                .get(&Offset(offset))
                .and_then(|slot| slot.card.as_ref());
            card.is_some_and(is_marker)
        },
    };
    LogSlots::new(&request, capacity - usize::from(row.shows_next))
}

fn draw_card(
    ui: &Ui,
    pass: &mut DiagramPass<'_>,
    row: &PartitionRow,
    offset: Offset,
    rect: Rect,
    strip: &StripGeometry,
) {
    let theme = ColorTheme::of(ui);
    let blank = SceneCard::of(RecordCard {
        key: String::new(),
        value: String::new(),
        shade: KeyShade::Null,
        style: CardStyle::Faded,
    });
    let slot = row.cards.get(&offset).unwrap_or(&blank);
    let number = format::signed(offset.0);
    let is_thin = slot.card.as_ref().is_some_and(is_marker);
    if !is_thin {
        draw_lines_below(ui, slot, &number, rect, strip);
    }
    let Some(mut card) = slot.card.clone() else {
        return;
    };

    if row.high_watermark.is_some_and(|mark| offset >= mark) {
        card = card.with_style(CardStyle::Faded);
    }
    if !strip.has_offset_line {
        card.key = crate::bidi::join_fields(&[&number, &card.key]);
    }

    let item = SceneItem::Record(row.id.partition(), offset);
    let is_selected = pass.scene.selected.as_ref() == Some(&item);
    let name = || {
        let place = match row.id {
            RowId::Log(partition) => format!("Partition {partition}"),
            RowId::History(partition) => format!("Written to partition {partition}"),
        };
        format!("{place}, offset {offset}: {} {}", card.key, card.value)
    };
    let response = card.show(
        ui,
        ui.scope_id().with((row.id, offset)),
        rect,
        is_selected,
        name,
    );
    if response.clicked() {
        pass.output.clicked = Some(item);
    }
    if is_thin {
        response.on_hover_text(format!("{} marker at offset {number}", card.key));
    }
    if let Some(tone) = slot.outline {
        paint_outline(ui, rect, tone.color(theme));
    }
}

/// Draws a card's offset and its note.
fn draw_lines_below(ui: &Ui, slot: &SceneCard, number: &str, card: Rect, strip: &StripGeometry) {
    let theme = ColorTheme::of(ui);
    let offsets_bottom = card.center_bottom() + vec2(0.0, measure::OFFSET_LINE);
    if strip.has_offset_line {
        let ink = slot.outline.unwrap_or_default().color(theme);
        let galley = crate::elided(ui, number, theme::mono_small(), ink, card.width());
        let place = Align2::CENTER_BOTTOM
            .anchor_size(offsets_bottom + vec2(0.0, size::LINE), galley.size());
        ui.painter().galley(place.min.round(), galley, ink);
    }

    if strip.has_note_line && !slot.note.wordings.is_empty() {
        let (font, ink) = (theme::small(), slot.note.tone.color(theme));
        let fitting =
            crate::first_that_fits(ui, &slot.note.wordings, font.clone(), ink, strip.pitch);
        draw_text(
            ui,
            offsets_bottom,
            Align2::CENTER_TOP,
            fitting.text(),
            (font, ink),
            strip.pitch,
        );
    }
}

/// Draws the fetched bar, and the high watermark if some record is beyond it.
fn draw_marks(ui: &Ui, row: &PartitionRow, log_end: i64, strip: &StripGeometry) {
    let name_mark = |kind: &str, rect: Rect, name: String| {
        let response = ui.interact(rect, ui.scope_id().with((row.id, kind)), Sense::hover());
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &name));
        response.on_hover_text(name);
    };

    if let Some(fetched) = row.fetched.as_ref().filter(|fetched| !fetched.is_empty()) {
        let x = Rangef::new(strip.pole_x(fetched.start), strip.pole_x(fetched.end))
            .shrink(space::XS / 2.0);
        let top = strip.cards.bottom() + size::LINE;
        marks::paint_fetched_bar(ui, x, top);
        let position = format::signed(fetched.end.0);
        let name = format!("Fetched and not committed, up to position {position}");
        name_mark(
            "fetched",
            Rect::from_x_y_ranges(x, top..=top + space::S),
            name,
        );
    }

    if let Some(mark) = row.high_watermark.filter(|mark| mark.0 < log_end) {
        let (x, y) = (strip.pole_x(mark), strip.cards.y_range());
        marks::paint_high_watermark(ui, x, y);
        let name = format!(
            "High watermark {}: consumers read no further",
            format::signed(mark.0)
        );
        name_mark(
            "watermark",
            Rect::from_x_y_ranges(x..=x, y).expand(size::LINE_STRONG),
            name,
        );
    }
}

fn draw_bracket(ui: &Ui, bracket: &SceneBracket, strip: &StripGeometry) {
    let left = strip.pole_x(Offset(bracket.offsets.start)) + space::XS / 2.0;
    let right = strip.pole_x(Offset(bracket.offsets.end)) - space::XS / 2.0;
    if left >= right {
        return;
    }

    let ink = bracket.label.tone.color(ColorTheme::of(ui));
    let tips = strip.cards.top() - space::XS / 2.0;
    let y = tips - space::XS;
    let points = vec![
        pos2(left, tips),
        pos2(left, y),
        pos2(right, y),
        pos2(right, tips),
    ];
    ui.painter()
        .line(points, Stroke::new(size::LINE_STRONG, ink));

    let (font, width) = (theme::small_heading(), right - left);
    let label = crate::first_that_fits(ui, &bracket.label.wordings, font.clone(), ink, width);
    draw_text(
        ui,
        pos2(left, y - size::LINE_STRONG),
        Align2::LEFT_BOTTOM,
        label.text(),
        (font, ink),
        width,
    );
}

/// Draws two words in a slot, on one line or two. If neither fits, it takes the first of `shorter` that does.
fn draw_slot_text(ui: &Ui, rect: Rect, words: [&str; 2], shorter: &[String]) {
    let style = (theme::small(), ColorTheme::of(ui).muted);
    let mut variants = vec![words.join(" ")];
    variants.extend_from_slice(shorter);
    let line = crate::first_that_fits(ui, &variants, style.0.clone(), style.1, rect.width());
    if line.text() == variants[0] || rect.height() < 2.0 * measure::NOTE_LINE {
        draw_text(
            ui,
            rect.center(),
            Align2::CENTER_CENTER,
            line.text(),
            style,
            rect.width(),
        );
        return;
    }

    for (word, align) in words
        .into_iter()
        .zip([Align2::CENTER_BOTTOM, Align2::CENTER_TOP])
    {
        draw_text(ui, rect.center(), align, word, style.clone(), rect.width());
    }
}
