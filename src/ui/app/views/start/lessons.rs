//! The course in the Start view: a card for the next lesson, and all lessons by chapter with the user's progress.

use std::sync::Arc;

use egui::{Align2, Rect, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2};
use klar_lessons::Lesson;

use super::{ROW_LAYOUT_MIN_WIDTH, draw_card_content, section_heading};
use crate::state::lessons::ALL_LESSONS;
use crate::theme::{self, ColorTheme, radius, size, space};
use crate::view_context::ViewContext;
use crate::widgets;

const ROW_HEIGHT: f32 = 52.0;
/// The radius of the circle that shows whether a lesson is completed.
const CHECK_RADIUS: f32 = 9.0;

/// Draws the card that starts the first lesson that is not completed.
pub fn draw_suggested(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let is_completed = |lesson: &&Arc<Lesson>| view.state.preferences.has_completed(lesson);
    let (done, all) = (
        ALL_LESSONS.iter().filter(is_completed).count(),
        ALL_LESSONS.len(),
    );
    let next = ALL_LESSONS.iter().find(|lesson| !is_completed(lesson));
    let (description, button) = match next {
        None => (
            format!("You have completed all {all} experiments."),
            "Start again",
        ),
        Some(_) if done == 0 => (
            format!("{all} short experiments on this cluster. No prior knowledge needed."),
            "Start",
        ),
        Some(next) => (
            format!("{done} of {all} done. Next: {}", next.title),
            "Continue",
        ),
    };
    let edge = Stroke::new(size::LINE, ColorTheme::of(ui).accent);
    ui.painter().rect_stroke(
        ui.max_rect().expand(space::M),
        radius::CARD,
        edge,
        StrokeKind::Inside,
    );
    let mut is_clicked = false;
    draw_card_content(ui, "Learn Kafka", &description, |ui| {
        is_clicked = widgets::primary_button(ui, button).clicked();
    });
    if is_clicked {
        view.state.begin_lesson(next.unwrap_or(&ALL_LESSONS[0]));
    }
}

/// Draws each chapter with its lessons, in two columns if there is space.
pub fn draw_chapters(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let width = ui.available_width();
    let columns = if width >= ROW_LAYOUT_MIN_WIDTH { 2 } else { 1 };
    let pitch = vec2((width + space::S) / columns as f32, ROW_HEIGHT + space::S).floor();
    for chapter in ALL_LESSONS.chunk_by(|a, b| a.chapter == b.chapter) {
        let done = chapter
            .iter()
            .filter(|one| view.state.preferences.has_completed(one))
            .count();
        section_heading(
            ui,
            &chapter[0].chapter,
            &format!("{done} of {} done", chapter.len()),
        );
        let rows = chapter.len().div_ceil(columns) as f32;
        let (place, _) =
            ui.allocate_exact_size(vec2(width, rows * pitch.y - space::S), Sense::hover());
        for (nth, lesson) in chapter.iter().enumerate() {
            let corner = place.min + vec2((nth % columns) as f32, (nth / columns) as f32) * pitch;
            let rect = Rect::from_min_size(corner, pitch - vec2(space::S, space::S));
            if draw_row(
                ui,
                lesson,
                view.state.preferences.has_completed(lesson),
                rect,
            ) {
                view.state.begin_lesson(lesson);
            }
        }
    }
}

/// Draws one lesson. Returns true if it was clicked.
fn draw_row(ui: &Ui, lesson: &Lesson, is_completed: bool, rect: Rect) -> bool {
    let theme = ColorTheme::of(ui);
    let response = ui.interact(rect, ui.scope_id().with(&lesson.title), Sense::click());
    let name = format!(
        "{}, {}",
        lesson.title,
        if is_completed { "done" } else { "not done" }
    );
    response.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
    let (fill, edge) = if response.hovered() {
        (theme.hover, theme.faint)
    } else {
        (theme.card, theme.line)
    };
    let painter = ui.painter();
    painter.rect(
        rect,
        radius::CARD,
        fill,
        Stroke::new(size::LINE, edge),
        StrokeKind::Inside,
    );
    widgets::focus_ring(ui, &response, rect);
    let middle = rect.center().y;
    let check = pos2(rect.left() + space::M + CHECK_RADIUS, middle);
    if is_completed {
        painter.circle_filled(check, CHECK_RADIUS, theme.ok);
        painter.text(
            check,
            Align2::CENTER_CENTER,
            "✓",
            theme::small_heading(),
            theme.on_record(theme.ok),
        );
    } else {
        painter.circle_stroke(check, CHECK_RADIUS, Stroke::new(size::LINE, theme.faint));
    }
    let left = check.x + CHECK_RADIUS + space::M;
    let width = rect.right() - space::S - left;
    let title = widgets::elided(ui, &lesson.title, theme::heading(), theme.text, width);
    let summary = widgets::elided(ui, &lesson.summary, theme::small(), theme.muted, width);
    let is_cut = title.elided || summary.elided;
    painter.galley(pos2(left, middle - title.size().y), title, theme.text);
    painter.galley(pos2(left, middle + space::XS / 2.0), summary, theme.muted);
    if is_cut {
        return response
            .on_hover_text(format!("{}\n{}", lesson.title, lesson.summary))
            .clicked();
    }
    response.clicked()
}
