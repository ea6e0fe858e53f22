//! The diagram of a share group in one partition: the records in flight, the members that hold them, and the
//! dead-letter topic.
//!
//! It draws the records and members that fit, and says how many it leaves out. Its cost does not depend on the number of
//! locks. It keeps only where the user has moved to; by default, it follows the start offset.

mod dead_letters;
mod member_cards;
mod record_panel;

use egui::epaint::CubicBezierShape;
use egui::{
    Align, Color32, FontId, Id, Pos2, Rect, Response, Role, Sense, Shape, Stroke, StrokeKind, Ui,
    WidgetInfo, lerp, pos2, vec2,
};
use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_model::{ClusterSnapshot, LaneFocus, ShareGroupSettings, SharePartitionSnapshot};
use klar_query::key_colours::{KeyPalette, KeyShade};
use klar_query::share_groups::{ShareMemberRow, share_members};

use crate::record_card::{CardStyle, RecordCard};
use crate::theme::{self, ColorTheme, radius, share, size, space};
use crate::{first_that_fits, focus_ring};

/// What the diagram shows.
pub struct ShareDiagram<'a> {
    pub snapshot: &'a ClusterSnapshot,
    pub group: &'a str,
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub keys: &'a KeyPalette,
    pub now: Time,
    /// Names for klar's own consumers, by their id. Other members show their client id.
    pub consumer_names: &'a [(u64, String)],
    pub selected_record: Option<Offset>,
    /// A member id.
    pub selected_member: Option<&'a str>,
    /// The height that stays free at the bottom of each member's card, for the caller's buttons.
    pub controls_height: f32,
    /// Whether a silent member's card says what becomes of its record, and the dead-letter topic is drawn before a
    /// record has reached it. A lesson that asks about these turns it off.
    pub predicts_outcomes: bool,
}

/// What was drawn and clicked in one frame.
pub struct ShareDiagramOutput {
    /// The part of the area that was used.
    pub rect: Rect,
    /// The records that later snapshots must contain for the labels.
    pub lanes: Vec<LaneFocus>,
    pub clicked: Option<ShareDiagramClick>,
    /// From left to right.
    pub members: Vec<ShareMemberCard>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareDiagramClick {
    Record {
        topic: String,
        partition: PartitionIndex,
        offset: Offset,
    },
    /// A member, by its id.
    Member(String),
}

/// The card of a member that was drawn.
pub struct ShareMemberCard {
    pub member: String,
    pub name: String,
    /// The id of klar's own consumer behind it.
    pub consumer: Option<u64>,
    /// The free strip of [`ShareDiagram::controls_height`].
    pub controls: Rect,
}

/// Where the user has moved to.
#[derive(Debug, Clone, Default)]
struct DiagramPosition {
    /// `None` follows the start offset.
    first_offset: Option<Offset>,
    first_member: usize,
    /// The selected member that was last moved into view.
    revealed_member: Option<String>,
}

/// What the parts of the diagram share during one frame.
struct DiagramFrame<'a> {
    diagram: &'a ShareDiagram<'a>,
    id: Id,
    theme: &'static ColorTheme,
    state: Option<&'a SharePartitionSnapshot>,
    settings: Option<&'a ShareGroupSettings>,
    members: &'a [ShareMemberRow<'a>],
    position: DiagramPosition,
    clicked: Option<ShareDiagramClick>,
    /// Something was drawn that changes with time alone.
    has_countdown: bool,
}

impl ShareDiagram<'_> {
    pub fn min_height(&self) -> f32 {
        self.part_heights(0.0).iter().sum()
    }

    pub fn max_height(&self) -> f32 {
        self.part_heights(1.0).iter().sum()
    }

    /// The heights of the records' panel, the lines, the members' cards and the note below them. `growth` is 0 for the
    /// smallest diagram and 1 for the largest.
    fn part_heights(&self, growth: f32) -> [f32; 4] {
        let grown = |[least, most]: [f32; 2]| lerp(least..=most, growth).floor();
        [
            grown(share::RECORD_HEIGHT) + record_panel::HEIGHT_AROUND_CARDS,
            grown(share::LINES_HEIGHT),
            grown(share::MEMBER_HEIGHT) + self.controls_height,
            share::LINE + space::XS,
        ]
    }

    /// Draws the diagram from the top of `area`, without allocating space in `ui`.
    pub fn show(&self, ui: &mut Ui, area: Rect) -> ShareDiagramOutput {
        let (least, most) = (self.min_height(), self.max_height());
        let growth = ((area.height() - least) / (most - least)).clamp(0.0, 1.0);
        let mut rest = area;
        let [panel, _, mut cards, note] = self
            .part_heights(growth)
            .map(|height| take_line(&mut rest, height));
        let group = self.snapshot.share_group(self.group);
        let state = group.and_then(|group| group.partition(self.topic, self.partition));
        let place = Some((self.topic, self.partition));
        let members = share_members(self.snapshot, self.group, place, self.consumer_names);
        let id = Id::unique(("share diagram", self.group, place));
        let mut frame = DiagramFrame {
            diagram: self,
            id,
            theme: ColorTheme::of(ui),
            state: state.map(AsRef::as_ref),
            settings: group.and_then(|group| group.settings.as_ref()),
            members: &members,
            position: ui.data(|data| data.get_temp(id)).unwrap_or_default(),
            clicked: None,
            has_countdown: false,
        };
        let row = record_panel::draw(ui, &mut frame, panel);
        let dead_letter_topic = dead_letters::topic(&frame);
        let (width, slots) = card_slots(area.width(), members.len(), dead_letter_topic.is_some());
        if let Some(topic) = dead_letter_topic {
            let card = cards.with_min_x(cards.right() - width);
            cards.max.x = card.left() - space::S;
            dead_letters::draw(ui, &mut frame, card, topic, &row);
        }
        let members = member_cards::draw(ui, &mut frame, [cards, note], (width, slots), &row);
        ui.data_mut(|data| {
            data.insert_temp(id, frame.position);
            if frame.has_countdown {
                data.insert_temp(countdown_id(), true);
            }
        });
        ShareDiagramOutput {
            rect: panel.union(note),
            lanes: vec![LaneFocus {
                topic: self.topic.to_owned(),
                ranges: vec![row.range_to_request(self.partition)],
            }],
            clicked: frame.clicked,
            members,
        }
    }

    /// A record's card, labelled with its key, or with its value if it has no key. The label is empty until a snapshot
    /// has the record.
    fn card(&self, offset: Offset) -> RecordCard {
        let in_lane = || {
            let lane = self.snapshot.lane(self.topic, self.partition)?;
            let index = lane.cells.binary_search_by_key(&offset, |cell| cell.offset);
            let cell = &lane.cells[index.ok()?];
            Some((RecordCard::of_cell(lane, cell, self.keys), cell.key_hash))
        };
        let in_consumer = || {
            let consumers = self.snapshot.share_consumers.iter();
            let mut held = consumers.flat_map(|own| own.held.iter().map(|held| &held.record));
            let record = held.find(|record| {
                (record.offset, record.partition) == (offset, self.partition)
                    && record.topic == self.topic
            })?;
            Some((RecordCard::of_consumed(record, self.keys), record.key_hash))
        };
        let Some((mut card, key_hash)) = in_lane().or_else(in_consumer) else {
            return RecordCard {
                key: String::new(),
                value: String::new(),
                shade: KeyShade::Other,
                style: CardStyle::Solid,
            };
        };
        if key_hash.is_none() && !card.value.is_empty() {
            card.key = std::mem::take(&mut card.value);
        }
        card
    }
}

/// Whether a diagram was drawn since the last call that changes with time alone, so that it needs another frame.
pub fn take_countdown(ctx: &egui::Context) -> bool {
    let taken = ctx.data_mut(|data| data.remove_temp::<bool>(countdown_id()));
    taken.is_some()
}

fn countdown_id() -> Id {
    Id::unique("share diagram countdown")
}

/// The width of each card below the records, and how many members get one.
fn card_slots(width: f32, members: usize, has_dead_letters: bool) -> (f32, usize) {
    let [least, most] = share::MEMBER_WIDTH;
    let others = usize::from(has_dead_letters);
    let fitting = ((width + space::S) / (least + space::S)) as usize;
    let slots = members.min(fitting.saturating_sub(others)).max(1);
    let each = (width + space::S) / (slots + others) as f32 - space::S;
    (each.min(most).floor(), slots)
}

/// Takes a strip of this height off the top of an area.
fn take_line(area: &mut Rect, height: f32) -> Rect {
    let line = area.with_max_y(area.top() + height);
    area.min.y += height;
    line
}

/// Paints the first of several texts that fits into a line, and returns where it is.
fn paint_text(
    ui: &Ui,
    line: Rect,
    align: Align,
    texts: &[String],
    (font, color): (FontId, Color32),
) -> Rect {
    let galley = first_that_fits(ui, texts, font, color, line.width());
    let rect = egui::Align2([align, Align::Center]).align_size_within_rect(galley.size(), line);
    ui.painter().galley(rect.min.round(), galley, color);
    rect
}

/// Draws a curve from the records' panel down to a card.
fn paint_line(ui: &Ui, from: Pos2, to: Pos2, color: Color32, is_dashed: bool) {
    let bend = vec2(0.0, (to.y - from.y) * 0.6);
    let points = [from, from + bend, to - bend, to];
    let stroke = Stroke::new(size::LINE_STRONG, color);
    let curve = CubicBezierShape::from_points_stroke(points, false, Color32::TRANSPARENT, stroke);
    if is_dashed {
        let (path, dash) = (curve.flatten(Some(0.5)), theme::lane::DASH);
        ui.painter()
            .extend(Shape::dashed_line(&path, stroke, dash, dash));
    } else {
        ui.painter().add(curve);
    }
}

/// Where the line from a record reaches a card. Lines keep their order along the card's edge, so that they do not cross.
fn line_end(from: Pos2, panel: Rect, card: Rect) -> Pos2 {
    let fraction = (from.x - panel.left()) / panel.width().max(1.0);
    let x = lerp(card.x_range(), lerp(0.3..=0.7, fraction));
    pos2(x, card.top())
}

impl DiagramFrame<'_> {
    fn paint_panel(&self, ui: &Ui, rect: Rect, edge: Color32) {
        let (fill, stroke) = (self.theme.card, Stroke::new(size::LINE, edge));
        ui.painter()
            .rect(rect, radius::CARD, fill, stroke, StrokeKind::Inside);
    }

    /// Makes a card clickable, and outlines it while it is selected or under the pointer.
    fn interact(
        &self,
        ui: &Ui,
        rect: Rect,
        corner: u8,
        id: Id,
        name: &str,
        is_selected: bool,
    ) -> Response {
        let response = ui.interact(rect, id, Sense::click());
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, name));
        if is_selected || response.hovered() {
            let theme = self.theme;
            let color = if is_selected {
                theme.accent
            } else {
                theme.muted
            };
            let stroke = Stroke::new(size::LINE_STRONG, color);
            ui.painter()
                .rect_stroke(rect, corner, stroke, StrokeKind::Inside);
        }
        focus_ring(ui, &response, rect);
        response.on_hover_cursor(egui::CursorIcon::PointingHand)
    }

    /// Draws a link that moves the diagram. Its name stays the same while its text counts, so that it can be clicked
    /// several times in a row.
    fn link(&self, ui: &Ui, line: Rect, align: Align, texts: &[String], name: &str) -> Response {
        let rect = paint_text(ui, line, align, texts, (theme::small(), self.theme.accent));
        let rect = Rect::from_x_y_ranges(rect.x_range(), line.y_range());
        let rect = rect.expand2(vec2(space::XS, 0.0));
        let response = ui.interact(rect, self.id.with(name), Sense::click());
        response.widget_info(|| WidgetInfo::labeled(Role::Link, true, name));
        focus_ring(ui, &response, rect);
        response.on_hover_cursor(egui::CursorIcon::PointingHand)
    }

    /// Paints a note, and names it for screen readers.
    fn note(&self, ui: &Ui, line: Rect, align: Align, texts: &[String]) -> Rect {
        let rect = paint_text(ui, line, align, texts, (theme::small(), self.theme.muted));
        let name = texts.first().map_or("", String::as_str);
        let response = ui.interact(rect, self.id.with(name), Sense::hover());
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, name));
        rect
    }

    fn member_name<'n>(&'n self, id: &'n str) -> &'n str {
        let member = self.members.iter().find(|member| member.id == id);
        member.map_or(id, |member| &member.name)
    }
}
