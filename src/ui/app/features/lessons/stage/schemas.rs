//! The stage of a lesson about schemas: the registry's versions, the records as they were written, and what each group
//! gets from the bytes that it received when it reads them with its own version.

use std::sync::Arc;

use egui::{Align2, Color32, Rect, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2};
use klar_widgets::marks::dashed_outline;
use klar_widgets::panels::{PanelEdge, draw_panel, draw_text, take_top};
use klar_widgets::theme::{self, radius, size, space};

use super::canvas::StageCanvas;
use crate::features::lessons::schema_stage::{FieldCard, FieldLine, MAX_FIELDS, SchemaStageCards};
use crate::features::lessons::stage_measures;

/// The most cards in a row; the newest are shown.
const COLUMNS: usize = 4;

pub fn draw(ui: &Ui, canvas: &StageCanvas<'_>, mut area: Rect) {
    let lesson = canvas.run.lesson();
    let Some(registry) = &canvas.snapshot.registry else {
        return;
    };
    let Some(subject) = registry.subject(&lesson.subject()).map(Arc::as_ref) else {
        return;
    };
    let cards = SchemaStageCards::new(subject);
    let groups = canvas.groups();
    // The height leaves space for a second group, so that nothing moves when it starts.
    let lines = 2 * (MAX_FIELDS + 1) + groups.len().max(2) * MAX_FIELDS;
    let frames = (2 + groups.len().max(2)) as f32 * (stage_measures::CAPTION_LINE + 3.0 * space::S);
    let line_height = ((area.height() - frames) / lines as f32).min(stage_measures::CAPTION_LINE);
    let mut rows = CardRows {
        ui,
        canvas,
        area: &mut area,
        line_height,
    };

    let level = subject.compatibility.unwrap_or(registry.compatibility);
    let refused = canvas
        .run
        .refused_schema()
        .map(|schema| cards.refused(schema));
    let versions = cards.versions().chain(refused).collect();
    rows.draw(
        [
            "Schema registry",
            "",
            &format!("compatibility {}", level.name()),
        ],
        versions,
        true,
    );

    let lane = canvas
        .partitions()
        .first()
        .and_then(|first| canvas.snapshot.lane(&canvas.topic.name, first.index));
    let written = lane
        .iter()
        .flat_map(|lane| lane.cells.iter().zip(&lane.previews));
    let hidden = written.clone().count().saturating_sub(COLUMNS);
    let written = written
        .skip(hidden)
        .map(|(cell, preview)| cards.written(cell.offset, &preview.value));
    rows.draw(["Topic", &canvas.topic.name, ""], written.collect(), true);

    for group in groups {
        let version = lesson
            .stage
            .reader_versions
            .get(group)
            .copied()
            .unwrap_or(1);
        let consumers = canvas.run.consumers(canvas.snapshot, group);
        let received = consumers
            .last()
            .into_iter()
            .flat_map(|consumer| consumer.newest.iter().take(COLUMNS).rev());
        let read = received.map(|record| cards.read(group, version, record));
        rows.draw(
            ["Consumer", group, &format!("reads with version {version}")],
            read.collect(),
            false,
        );
    }
}

/// Draws rows of cards from the top of an area.
struct CardRows<'a, 'b> {
    ui: &'a Ui,
    canvas: &'a StageCanvas<'b>,
    area: &'a mut Rect,
    line_height: f32,
}

impl CardRows<'_, '_> {
    fn draw(&mut self, [kind, name, note]: [&str; 3], cards: Vec<FieldCard>, has_titles: bool) {
        let caption = take_top(self.area, stage_measures::CAPTION_LINE);
        self.canvas.draw_caption(self.ui, caption, kind, name, note);
        let lines = MAX_FIELDS + usize::from(has_titles);
        let row = take_top(self.area, lines as f32 * self.line_height + 2.0 * space::S);
        take_top(self.area, space::S);
        let pitch = (row.width() + stage_measures::CARD_GAP) / COLUMNS as f32;
        for (column, card) in cards[cards.len().saturating_sub(COLUMNS)..]
            .iter()
            .enumerate()
        {
            let left = row.left() + column as f32 * pitch;
            self.draw_card(
                row.with_min_x(left)
                    .with_max_x(left + pitch - stage_measures::CARD_GAP),
                card,
            );
        }
    }

    fn draw_card(&self, rect: Rect, card: &FieldCard) {
        let (ui, theme) = (self.ui, self.canvas.theme);
        if card.is_failure {
            dashed_outline(ui, rect, theme.bad);
        } else {
            draw_panel(ui, rect, PanelEdge::Plain);
        }
        let response = ui.interact(rect, ui.scope_id().with(&card.description), Sense::hover());
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &card.description));
        let mut inside = rect.shrink(space::S);
        if !card.title.is_empty() {
            let color = if card.is_failure {
                theme.bad
            } else {
                theme.text
            };
            let line = take_top(&mut inside, self.line_height);
            draw_text(
                ui,
                line.left_center(),
                Align2::LEFT_CENTER,
                &card.title,
                (theme::heading(), color),
                line.width(),
            );
        }
        if !card.error.is_empty() {
            let galley =
                ui.painter()
                    .layout(card.error.clone(), theme::body(), theme.bad, inside.width());
            ui.painter()
                .with_clip_rect(inside)
                .galley(inside.min, galley, theme.bad);
        }
        for field in card.fields.iter().take(MAX_FIELDS) {
            self.draw_field(take_top(&mut inside, self.line_height), field);
        }
    }

    fn draw_field(&self, line: Rect, field: &FieldLine) {
        let theme = self.canvas.theme;
        let draw = |left: f32, text: &str, color: Color32| {
            let at = pos2(left, line.center().y);
            draw_text(
                self.ui,
                at,
                Align2::LEFT_CENTER,
                text,
                (theme::mono(), color),
                line.right() - left,
            )
        };
        let name = draw(line.left(), &field.name, theme.muted);
        let color = if field.is_removed {
            let stroke = Stroke::new(size::LINE, theme.bad);
            self.ui
                .painter()
                .hline(name.x_range(), name.center().y, stroke);
            let around = line.expand2(egui::vec2(space::XS, 0.0));
            self.ui
                .painter()
                .rect_stroke(around, radius::CONTROL, stroke, StrokeKind::Inside);
            theme.bad
        } else if field.is_default {
            theme.accent
        } else {
            theme.text
        };
        let left = (name.right() + space::S).max(line.left() + line.width() * 0.3);
        let value = draw(left, &field.value, color);
        if field.is_default {
            let stroke = Stroke::new(size::LINE, theme.accent);
            self.ui.painter().rect_stroke(
                value.expand2(egui::vec2(space::XS, 0.0)),
                radius::CONTROL,
                stroke,
                StrokeKind::Outside,
            );
        }
    }
}
