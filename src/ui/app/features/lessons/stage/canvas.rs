//! What every layout of the stage reads in one frame, what the learner did in it, and the shapes that layouts share.

use egui::epaint::CubicBezierShape;
use egui::{
    Align2, Color32, FontId, Pos2, Rect, Role, Sense, Shape, Stroke, StrokeKind, Ui, UiBuilder,
    Vec2, WidgetInfo, pos2, vec2,
};
use klar_base::ids::{BrokerId, Offset, PartitionIndex, Time};
use klar_lessons::{ButtonPlace, LessonRecord, LessonRun, StageDetail};
use klar_model::{ClusterSnapshot, PartitionSnapshot, TopicSnapshot};
use klar_query::key_colours::KeyPalette;
use klar_query::replicas::is_up;
use klar_widgets::record_card::{RecordCard, dashed_outline};
use klar_widgets::theme::{self, ColorTheme, radius, size, space};
use klar_widgets::{self as widgets, elided};

use crate::context::state::SelectedItem;
use crate::features::lessons::stage_measures;
use crate::features::lessons::stage_memory::{MAX_STAGE_PARTITIONS, SeenRecord, StageMemory};
use crate::features::lessons::state::LessonInput;

/// The most groups on a stage.
const MAX_GROUPS: usize = 3;

pub struct StageCanvas<'a> {
    pub theme: &'static ColorTheme,
    pub snapshot: &'a ClusterSnapshot,
    pub topic: &'a TopicSnapshot,
    pub run: &'a LessonRun,
    pub memory: &'a StageMemory,
    pub keys: &'a KeyPalette,
    pub selection: &'a SelectedItem,
    pub now: Time,
    /// What is typed in the task's form.
    pub form: LessonRecord,
    pub clicked_record: Option<(PartitionIndex, Offset)>,
    pub input: Option<LessonInput>,
}

/// The edge of a panel on the stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PanelEdge {
    Plain,
    Highlighted,
    /// Something that has stopped or is idle.
    Inactive,
    /// Something that crashed or was killed.
    Dead,
}

impl<'a> StageCanvas<'a> {
    pub fn shows(&self, detail: StageDetail) -> bool {
        self.run.lesson().stage.shows(detail) || self.run.step().show.contains(&detail)
    }

    /// Whether the lesson's first question is still open, so that the stage must not show its answer.
    pub fn awaits_first_guess(&self) -> bool {
        self.run.step_index() == 0 && !self.run.step().is_task() && self.run.guessed().is_none()
    }

    /// A broker that led the first partition in this step and is down now.
    pub fn dead_leader(&self) -> Option<BrokerId> {
        let is_down = |id: &BrokerId| {
            self.snapshot
                .broker(*id)
                .is_some_and(|one| !is_up(&one.state))
        };
        self.memory.leaders.iter().copied().find(is_down)
    }

    pub fn partitions(&self) -> &'a [PartitionSnapshot] {
        let all = &self.topic.partitions;
        &all[..all.len().min(MAX_STAGE_PARTITIONS)]
    }

    /// The groups on the stage: those that the step names, or else the lesson's in the order of their first consumers.
    pub fn groups(&self) -> Vec<&'a str> {
        let (run, snapshot) = (self.run, self.snapshot);
        if let Some(groups) = &run.step().groups {
            return groups.iter().take(MAX_GROUPS).map(String::as_str).collect();
        }
        let names = run.lesson().names.iter().map(String::as_str);
        let mut groups: Vec<&str> = names
            .filter(|name| snapshot.group(name).is_some() || snapshot.share_group(name).is_some())
            .collect();
        groups.sort_by_key(|group| {
            run.consumers(snapshot, group)
                .first()
                .map_or(u64::MAX, |one| one.id)
        });
        groups.truncate(MAX_GROUPS);
        groups
    }

    /// A remembered record's card, in its key's current colour.
    pub fn card(&self, record: &SeenRecord) -> RecordCard {
        RecordCard {
            shade: self.keys.shade(record.key_hash),
            ..record.card.clone()
        }
    }

    /// Draws a record that opens when it is clicked. `place` tells apart the cards of one record for screen readers.
    pub fn draw_record(
        &mut self,
        ui: &Ui,
        rect: Rect,
        card: &RecordCard,
        at: (PartitionIndex, Offset),
        place: &str,
    ) {
        card.paint(ui, rect);
        let response = ui.interact(
            rect,
            ui.scope_id().with(("record", place, at)),
            Sense::click(),
        );
        let (key, value) = (&card.key, &card.value);
        let name = || format!("{place}, offset {}: {key} {value}", at.1);
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, name()));
        let is_selected = matches!(self.selection, SelectedItem::Record(topic, partition, offset)
            if *topic == self.topic.name && (*partition, *offset) == at);
        if is_selected || response.hovered() {
            let color = if is_selected {
                self.theme.accent
            } else {
                self.theme.muted
            };
            let stroke = Stroke::new(size::LINE_STRONG, color);
            ui.painter()
                .rect_stroke(rect, radius::CONTROL, stroke, StrokeKind::Outside);
        }
        widgets::focus_ring(ui, &response, rect);
        if response.clicked() {
            self.clicked_record = Some(at);
        }
    }

    /// Draws the task's button for a consumer or a broker, if it has one, right-aligned at a point.
    pub fn draw_button(
        &mut self,
        ui: &mut Ui,
        right_center: Pos2,
        place: ButtonPlace,
        id: i64,
        subject: &str,
    ) {
        let mut buttons = self.run.step().buttons.iter().enumerate();
        let found = buttons.find(|(_, button)| button.on == place && self.run.is_hands_on());
        let Some((nth, button)) = found else {
            return;
        };
        let rect = Align2::RIGHT_CENTER.anchor_size(
            right_center,
            vec2(stage_measures::BUTTON_WIDTH, size::CONTROL),
        );
        let label = self.run.text(&button.label);
        let layout = egui::Layout::right_to_left(egui::Align::Center);
        let mut inside = ui.new_child(
            UiBuilder::new()
                .id_salt(subject)
                .max_rect(rect)
                .layout(layout),
        );
        let response = widgets::primary_button_if(&mut inside, self.run.can_press(nth), &label);
        if response
            .accessible_name(format!("{label} {subject}"))
            .clicked()
        {
            self.input = Some(LessonInput::Press(nth, Some(id)));
        }
    }

    pub fn draw_panel(&self, ui: &Ui, rect: Rect, edge: PanelEdge) {
        let theme = self.theme;
        let line = match edge {
            PanelEdge::Plain => theme.line,
            PanelEdge::Highlighted => theme.accent,
            PanelEdge::Inactive => return dashed_outline(ui, rect, theme.faint),
            PanelEdge::Dead => return dashed_outline(ui, rect, theme.bad),
        };
        let stroke = Stroke::new(size::LINE, line);
        ui.painter()
            .rect(rect, radius::CARD, theme.card, stroke, StrokeKind::Inside);
    }

    /// Draws the caption above a panel, such as "Topic cars", with a note after it.
    pub fn draw_caption(&self, ui: &Ui, line: Rect, kind: &str, name: &str, note: &str) {
        let theme = self.theme;
        let parts = [
            (kind, theme::body(), theme.muted),
            (name, theme::headline(), theme.text),
            (note, theme::body(), theme.muted),
        ];
        draw_phrases(ui, line, parts);
    }
}

/// Takes a strip of this height off the top of an area.
pub fn take_top(area: &mut Rect, height: f32) -> Rect {
    let strip = area.with_max_y(area.top() + height);
    area.min.y += height;
    strip
}

/// Draws one line of text, cut to a width, and names it for screen readers. Returns where it is.
pub fn draw_text(
    ui: &Ui,
    at: Pos2,
    align: Align2,
    text: &str,
    style: (FontId, Color32),
    width: f32,
) -> Rect {
    let (font, color) = style;
    let galley = elided(ui, text, font, color, width);
    let rect = align.anchor_size(at, galley.size());
    ui.painter().galley(rect.min.round(), galley, color);
    if !text.is_empty() {
        let id = ui.scope_id().with((text, at.x as i32, at.y as i32));
        let response = ui.interact(rect, id, Sense::hover());
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, text));
    }
    rect
}

/// Draws texts one after the other from the left of a line, as far as they fit.
pub fn draw_phrases<'a>(
    ui: &Ui,
    line: Rect,
    phrases: impl IntoIterator<Item = (&'a str, FontId, Color32)>,
) {
    let mut left = line.left();
    for (text, font, color) in phrases.into_iter().filter(|(text, ..)| !text.is_empty()) {
        if line.right() - left < space::XL {
            return;
        }
        let at = pos2(left, line.center().y);
        left = draw_text(
            ui,
            at,
            Align2::LEFT_CENTER,
            text,
            (font, color),
            line.right() - left,
        )
        .right()
            + space::S;
    }
}

/// Draws a straight arrow.
pub fn draw_arrow(ui: &Ui, from: Pos2, to: Pos2, color: Color32) {
    let direction = (to - from).normalized();
    let stroke = Stroke::new(size::LINE_STRONG, color);
    ui.painter()
        .line_segment([from, to - direction * stage_measures::ARROW_HEAD], stroke);
    draw_arrow_head(ui, to, direction, color);
}

/// Draws a curved arrow from left to right.
pub fn draw_wire(ui: &Ui, from: Pos2, to: Pos2, stroke: Stroke) {
    let end = to - vec2(stage_measures::ARROW_HEAD, 0.0);
    let bend = vec2((end.x - from.x) / 2.0, 0.0);
    let points = [from, from + bend, end - bend, end];
    ui.painter().add(CubicBezierShape::from_points_stroke(
        points,
        false,
        Color32::TRANSPARENT,
        stroke,
    ));
    draw_arrow_head(ui, to, Vec2::RIGHT, stroke.color);
}

fn draw_arrow_head(ui: &Ui, tip: Pos2, direction: Vec2, color: Color32) {
    let base = tip - direction * stage_measures::ARROW_HEAD;
    let side = direction.rot90() * stage_measures::ARROW_HEAD * 0.6;
    ui.painter().add(Shape::convex_polygon(
        vec![tip, base + side, base - side],
        color,
        Stroke::NONE,
    ));
}
