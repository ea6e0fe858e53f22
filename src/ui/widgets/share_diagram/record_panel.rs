//! The diagram's row of records: each with its state above it, and its offset and lock below.

use egui::{Align, Align2, Color32, Pos2, Rangef, Rect, Stroke, Ui, pos2, vec2};
use klar_base::ids::{Offset, PartitionIndex};
use klar_model::{ArchiveCause, PREVIEWED_CELLS, ShareReturnCause};
use klar_query::format;
use klar_query::share_groups::{RecordLock, RecordPhase, ShareGroupRecord};

use super::{DiagramFrame, ShareDiagramClick, paint_text, take_line};
use crate::record_card::CardStyle;
use crate::theme::{self, ColorTheme, radius, share, size, space};

/// The panel's margins, its four lines of text and the locks' bars.
pub(super) const HEIGHT_AROUND_CARDS: f32 =
    2.0 * space::S + 4.0 * share::LINE + share::LOCK_BAR + space::XS;

/// Cards are as wide as this many columns allow.
const PREFERRED_COLUMNS: f32 = 10.0;
const MAX_COLUMNS: i64 = 16;
/// While the row follows the start offset, this many records before it stay in view.
const COLUMNS_BEFORE_START: i64 = 2;
/// Requested ranges begin at multiples of this, so that most moves need no new request.
const REQUEST_STEP: i64 = 16;

/// The records in view.
pub(super) struct VisibleRecords<'a> {
    pub panel: Rect,
    pub records: Vec<ShareGroupRecord<'a>>,
    pub pitch: f32,
    first: Offset,
    columns: i64,
}

impl<'a> VisibleRecords<'a> {
    fn new(frame: &DiagramFrame<'a>, panel: Rect, log: (Offset, Offset)) -> VisibleRecords<'a> {
        let (log_start, end) = log;
        let width = panel.width() - 2.0 * space::M + share::RECORD_GAP;
        let [least, most] = share::RECORD_PITCH;
        let wanted = (width / PREFERRED_COLUMNS).clamp(least, most);
        let columns = ((width / wanted + 0.01) as i64).clamp(1, MAX_COLUMNS);
        let start = frame.state.and_then(|state| state.start_offset);
        let before_start = COLUMNS_BEFORE_START.min(columns / 4);
        let followed = start.map_or(end, |start| start + -before_start);
        let first = frame.position.first_offset.unwrap_or(followed);
        let first = first.min(end + -columns).max(log_start);
        let offsets = first.0..end.0.min(first.0.saturating_add(columns));
        let records = offsets.map(|offset| ShareGroupRecord::at(frame.state, Offset(offset)));
        VisibleRecords {
            panel,
            records: records.collect(),
            pitch: (width / columns as f32).floor(),
            first,
            columns,
        }
    }

    fn end(&self) -> Offset {
        self.first + self.records.len() as i64
    }

    /// The extent of an offset's card.
    fn column(&self, offset: Offset) -> Rangef {
        let left = self.panel.left() + space::M + (offset - self.first) as f32 * self.pitch;
        Rangef::new(left, left + self.pitch - share::RECORD_GAP)
    }

    /// Where the line from a record leaves the panel.
    pub fn line_start(&self, offset: Offset) -> Pos2 {
        pos2(self.column(offset).center(), self.panel.bottom())
    }

    /// The records in view and those just before them, which label recent dead letters.
    pub fn range_to_request(&self, partition: PartitionIndex) -> (PartitionIndex, Offset, u32) {
        let before = i64::from(PREVIEWED_CELLS) - MAX_COLUMNS - REQUEST_STEP;
        let from = (self.first.0 - before).max(0) / REQUEST_STEP * REQUEST_STEP;
        (partition, Offset(from), PREVIEWED_CELLS)
    }
}

pub(super) fn draw<'a>(ui: &Ui, frame: &mut DiagramFrame<'a>, panel: Rect) -> VisibleRecords<'a> {
    let diagram = frame.diagram;
    let log = diagram.snapshot.partition(diagram.topic, diagram.partition);
    let log = log.map_or((Offset::ZERO, Offset::ZERO), |log| {
        (log.log_start, log.high_watermark)
    });
    let row = VisibleRecords::new(frame, panel, log);
    frame.paint_panel(ui, panel, frame.theme.line);
    let mut inside = panel.shrink2(vec2(space::M, space::S));
    let top_line = take_line(&mut inside, share::LINE);
    let free = draw_links(ui, frame, &row, top_line, log);
    if row.records.is_empty() {
        let place = format!("{}-{}", diagram.topic, diagram.partition);
        let texts = [format!("{place} has no records."), "No records.".to_owned()];
        frame.note(ui, panel, Align::Center, &texts);
        return row;
    }
    draw_start_offset(ui, frame, &row, free);
    for record in &row.records {
        let column = Rect::from_x_y_ranges(row.column(record.offset), inside.y_range());
        draw_record(ui, frame, record, column);
    }
    row
}

/// Draws the links to the records that are out of view, and returns the part of the line between them.
fn draw_links(
    ui: &Ui,
    frame: &mut DiagramFrame<'_>,
    row: &VisibleRecords<'_>,
    line: Rect,
    (log_start, end): (Offset, Offset),
) -> Rect {
    let mut free = line;
    let step = (row.columns - 1).max(1);
    let share_of_line = line.width() * 0.3;
    if row.first > log_start {
        let earlier = format::signed(row.first - log_start);
        let texts = [format!("‹ {earlier} earlier"), "‹ earlier".to_owned()];
        let place = line.with_max_x(line.left() + share_of_line);
        let link = frame.link(ui, place, Align::Min, &texts, "Earlier records");
        free.min.x = link.rect.right() + space::S;
        if link.clicked() {
            frame.position.first_offset = Some((row.first + -step).max(log_start));
        }
    }
    if row.end() < end {
        let later = format::signed(end - row.end());
        let mut texts = vec![format!("{later} later ›"), "later ›".to_owned()];
        if let locked @ 1.. = locked_from(frame, row.end()) {
            let locked = format::signed(locked);
            texts.insert(0, format!("{later} later, {locked} locked ›"));
        }
        let place = line.with_min_x(line.right() - share_of_line);
        let link = frame.link(ui, place, Align::Max, &texts, "Later records");
        free.max.x = link.rect.left() - space::S;
        if link.clicked() {
            frame.position.first_offset = Some(row.first + step);
        }
    }
    free
}

/// How many records are locked from an offset on; 0 if the snapshot leaves out records before it.
fn locked_from(frame: &DiagramFrame<'_>, from: Offset) -> i64 {
    let state = frame.state;
    let Some(state) = state.filter(|state| state.truncated_from.is_none_or(|cut| from <= cut))
    else {
        return 0;
    };
    let before = state.ranges.iter().take_while(|range| range.first < from);
    let locked = before.filter(|range| RecordLock::of(&range.state).is_some());
    let counts = locked.map(|range| (range.last + 1).min(from) - range.first);
    i64::from(state.locked_count) - counts.sum::<i64>()
}

/// Draws a pole in front of the start offset's card, with its label in `line`. Once the user has moved the row, the
/// label leads back.
fn draw_start_offset(ui: &Ui, frame: &mut DiagramFrame<'_>, row: &VisibleRecords<'_>, line: Rect) {
    let Some(start) = frame.state.and_then(|state| state.start_offset) else {
        return;
    };
    let number = format::signed(start.0);
    let texts = [format!("start offset {number}"), format!("start {number}")];
    let (mut place, mut align) = (line, Align::Center);
    if (row.first..=row.end()).contains(&start) {
        let x = row.column(start).min - share::RECORD_GAP / 2.0;
        let is_in_line = line.x_range().contains(x);
        let top = if is_in_line {
            line.top() + space::XS
        } else {
            line.bottom()
        };
        let stroke = Stroke::new(size::LINE_STRONG, frame.theme.watermark);
        ui.painter()
            .vline(x, top..=row.panel.bottom() - space::S, stroke);
        (place, align) = if x < line.center().x {
            let left = (x + space::S).max(line.left());
            (line.with_min_x(left), Align::Min)
        } else {
            let right = (x - space::S).min(line.right());
            (line.with_max_x(right), Align::Max)
        };
    }
    if frame.position.first_offset.is_none() {
        frame.note(ui, place, align, &texts);
        return;
    }
    let texts = [format!("back to {}", texts[0]), "back to start".to_owned()];
    let link = frame.link(ui, place, align, &texts, "Back to the start offset");
    if link.clicked() {
        frame.position.first_offset = None;
    }
}

fn draw_record(ui: &Ui, frame: &mut DiagramFrame<'_>, record: &ShareGroupRecord<'_>, column: Rect) {
    let (diagram, theme) = (frame.diagram, frame.theme);
    let wide = |line: Rect| line.expand2(vec2(share::RECORD_GAP / 2.0 - size::LINE, 0.0));
    let mut rest = column;
    let state_line = take_line(&mut rest, share::LINE);
    let card_height = rest.height() - 2.0 * share::LINE - share::LOCK_BAR;
    let rect = take_line(&mut rest, card_height);
    let rect = rect.with_min_y(rect.top() + space::XS);
    let offset_line = take_line(&mut rest, share::LINE);
    let (color, style) = phase_look(record.phase, theme);
    let label = match record.phase {
        RecordPhase::Accepted => format!("✓ {}", record.phase.label()),
        phase => phase.label().to_owned(),
    };
    let font = theme::small();
    paint_text(ui, wide(state_line), Align::Center, &[label], (font, color));
    let mut card = diagram.card(record.offset);
    if rect.height() < share::VALUE_MIN_HEIGHT {
        card.value.clear();
    }
    let name = describe(frame, record, &card.key);
    card.with_style(style).paint(ui, rect);
    let number = [format::signed(record.offset.0), short_offset(record.offset)];
    let style = (theme::mono_small(), theme.muted);
    paint_text(ui, wide(offset_line), Align::Center, &number, style);
    if let Some(lock) = record.lock {
        draw_lock(ui, frame, lock, rest);
    }
    let is_selected = diagram.selected_record == Some(record.offset);
    let id = frame.id.with(record.offset);
    let response = frame.interact(ui, rect, radius::CONTROL, id, &name, is_selected);
    if record.has_notable_count() {
        paint_delivery_count(ui, rect, record.delivery_count);
    }
    if response.clicked() {
        frame.clicked = Some(ShareDiagramClick::Record {
            topic: diagram.topic.to_owned(),
            partition: diagram.partition,
            offset: record.offset,
        });
    }
    let explanation = record.phase.explanation();
    response.on_hover_text(format!("{}.\n{explanation}", format::capitalized(&name)));
}

/// The last digits of an offset that is too long for its column.
fn short_offset(offset: Offset) -> String {
    let (thousands, ones) = (offset.0 / 1_000 % 1_000, offset.0 % 1_000);
    format!("…{thousands:03},{ones:03}")
}

/// The colour of a phase's label, and the style of its card.
fn phase_look(phase: RecordPhase, theme: &ColorTheme) -> (Color32, CardStyle) {
    match phase {
        RecordPhase::Available(Some(ShareReturnCause::LockExpired)) => {
            (theme.warning, CardStyle::Solid)
        }
        RecordPhase::Available(Some(_)) => (theme.text, CardStyle::Solid),
        RecordPhase::NotRead | RecordPhase::Unlisted | RecordPhase::Available(None) => {
            (theme.muted, CardStyle::Solid)
        }
        RecordPhase::Acquired => (theme.accent, CardStyle::Solid),
        RecordPhase::Accepted => (theme.ok, CardStyle::Faded),
        RecordPhase::BeforeStart => (theme.muted, CardStyle::Faded),
        RecordPhase::Archived(Some(ArchiveCause::Deleted | ArchiveCause::Gap)) => {
            (theme.muted, CardStyle::Hollow)
        }
        RecordPhase::Archiving | RecordPhase::Archived(_) => (theme.bad, CardStyle::Hollow),
    }
}

/// A record in words: `offset 45: mail-45, acquired by worker 2, delivery 2, lock 4 s`.
fn describe(frame: &DiagramFrame<'_>, record: &ShareGroupRecord<'_>, label: &str) -> String {
    let mut phrases = Vec::from_iter((!label.is_empty()).then(|| label.to_owned()));
    phrases.push(match record.lock {
        Some(lock) => format!("acquired by {}", frame.member_name(lock.member)),
        None => record.phase.label().to_owned(),
    });
    if record.delivery_count > 0 {
        phrases.push(format!("delivery {}", record.delivery_count));
    }
    let left = record
        .lock
        .map(|lock| lock.time_left_text(frame.diagram.now));
    phrases.extend(left.map(|left| format!("lock {left}")));
    let offset = format::signed(record.offset.0);
    format!("offset {offset}: {}", phrases.join(", "))
}

/// The colour of a lock's bar and of the line to its member.
pub(super) fn lock_color(frame: &DiagramFrame<'_>, lock: RecordLock<'_>) -> Color32 {
    if lock.is_expiring(frame.diagram.now) {
        frame.theme.warning
    } else {
        frame.theme.accent
    }
}

fn draw_lock(ui: &Ui, frame: &mut DiagramFrame<'_>, lock: RecordLock<'_>, mut area: Rect) {
    let (theme, now) = (frame.theme, frame.diagram.now);
    frame.has_countdown |= now < lock.expires_at;
    let bar = take_line(&mut area, share::LOCK_BAR);
    let color = lock_color(frame, lock);
    ui.painter().rect_filled(bar, radius::SMALL, theme.line);
    let left = bar.with_max_x(bar.left() + bar.width() * lock.fraction_left(now));
    ui.painter().rect_filled(left, radius::SMALL, color);
    let time = lock.time_left_text(now);
    let ink = if lock.is_expiring(now) {
        color
    } else {
        theme.muted
    };
    let texts = [format!("lock {time}"), time];
    paint_text(ui, area, Align::Center, &texts, (theme::mono_small(), ink));
}

/// Paints the delivery count in a circle on a card's corner.
fn paint_delivery_count(ui: &Ui, card: Rect, count: i16) {
    let theme = ColorTheme::of(ui);
    let center = card.right_top() + vec2(-space::XS, space::XS);
    let stroke = Stroke::new(size::LINE, theme.warning);
    let painter = ui.painter();
    painter.circle(center, share::COUNT_RADIUS, theme.window, stroke);
    let (text, font) = (format!("{count}×"), theme::mono_small());
    painter.text(center, Align2::CENTER_CENTER, text, font, theme.warning);
}
