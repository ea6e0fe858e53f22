//! The lessons in the Start view: a card for the suggested one, and the list of all of them.

use egui::{CornerRadius, Pos2, Rect, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2};

use super::{ROW_LAYOUT_MIN_WIDTH, draw_card_content, draw_emblem, emblem_size};
use crate::state::lessons::ALL_LESSONS;
use crate::theme::{self, ColorTheme, radius, size, space};
use crate::view_context::ViewContext;
use crate::{format, widgets};

const ROW_HEIGHT: f32 = 58.0;

/// Draws the card of the suggested lesson: the first, the next unseen one, or the one in progress.
pub fn draw_suggested(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let seen = &view.state.preferences.lessons_seen;
    let unseen = ALL_LESSONS
        .iter()
        .position(|lesson| !seen.contains(&lesson.name));
    let some_seen = ALL_LESSONS.iter().any(|lesson| seen.contains(&lesson.name));
    let in_progress = view.state.lessons.visible_index();
    let nth = in_progress.or(unseen).unwrap_or(0);
    let questions = format::pluralize(ALL_LESSONS.len() as u64, "question");
    let (description, button) = match (in_progress, unseen) {
        (Some(_), _) => ("is under way.".to_owned(), "Go back to it"),
        (None, None) => (
            "is the first. You have seen them all.".to_owned(),
            "Start again",
        ),
        (None, Some(_)) if some_seen => ("is next.".to_owned(), "Go on with it"),
        (None, Some(_)) => (String::new(), "Start with the first"),
    };
    let description = if description.is_empty() {
        format!("{questions}, a minute or two each, on this very cluster.")
    } else {
        format!("\u{201c}{}\u{201d} {description}", ALL_LESSONS[nth].name)
    };
    let around = ui.max_rect().expand(space::M);
    let edge = Stroke::new(size::LINE, ColorTheme::of(ui).accent);
    ui.painter().rect_stroke(
        around,
        CornerRadius::same(radius::CARD),
        edge,
        StrokeKind::Inside,
    );
    let mut is_clicked = false;
    draw_card_content(ui, "Show me", &description, |ui| {
        is_clicked = widgets::primary_button(ui, button).clicked();
    });
    if is_clicked {
        view.state.begin_lesson(nth);
    }
}

/// Draws all lessons, in two columns if there is space.
pub fn draw_list(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let room = ui.available_width();
    let columns = if room >= ROW_LAYOUT_MIN_WIDTH { 2 } else { 1 };
    let pitch = vec2((room + space::S) / columns as f32, ROW_HEIGHT + space::S).floor();
    let rows = ALL_LESSONS.len().div_ceil(columns) as f32;
    let all = vec2(room, rows * pitch.y - space::S);
    let (place, _) = ui.allocate_exact_size(all, Sense::hover());
    for nth in 0..ALL_LESSONS.len() {
        let at = vec2((nth % columns) as f32, (nth / columns) as f32);
        let corner: Pos2 = place.min + at * pitch;
        let rect = Rect::from_min_size(corner, pitch - vec2(space::S, space::S));
        if draw_row(ui, view, nth, rect) {
            view.state.begin_lesson(nth);
        }
    }
}

/// Draws one lesson. Returns true if it was clicked.
fn draw_row(ui: &Ui, view: &ViewContext<'_>, nth: usize, rect: Rect) -> bool {
    let theme = ColorTheme::of(ui);
    let lesson = &ALL_LESSONS[nth];
    let is_on = view.state.lessons.visible_index() == Some(nth);
    let is_seen = view.state.preferences.lessons_seen.contains(&lesson.name);
    let has_begun = view.state.lessons.active().is_some();
    let (note, color) = match (is_on, is_seen) {
        (true, _) if has_begun => ("under way".to_owned(), theme.accent),
        (true, _) => ("waits".to_owned(), theme.accent),
        (false, true) => ("seen".to_owned(), theme.ok),
        (false, false) => (format!("{} min", lesson.minutes), theme.muted),
    };
    let id = ui.scope_id().with(("lesson", nth));
    let response = ui.interact(rect, id, Sense::click());
    let name = format!("{}, {note}", lesson.name);
    response.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
    let (fill, edge) = match (is_on, response.hovered()) {
        (true, _) => (theme.card, theme.accent),
        (false, true) => (theme.hover, theme.faint),
        (false, false) => (theme.card, theme.line),
    };
    let round = CornerRadius::same(radius::CARD);
    let edge = Stroke::new(size::LINE, edge);
    let painter = ui.painter();
    painter.rect(rect, round, fill, edge, StrokeKind::Inside);
    widgets::focus_ring(ui, &response, rect);
    let middle = rect.center().y;
    let emblem = emblem_size();
    let left = rect.left() + space::M;
    draw_emblem(ui, pos2(left, middle - emblem.y / 2.0), nth);
    let note = painter.layout_no_wrap(note, theme::small(), color);
    let right = rect.right() - space::M - note.size().x;
    painter.galley(pos2(right, middle - note.size().y / 2.0), note, color);
    let left = left + emblem.x + space::L;
    let width = right - space::S - left;
    let heading = widgets::elided(ui, &lesson.name, theme::heading(), theme.text, width);
    painter.galley(pos2(left, middle - heading.size().y), heading, theme.text);
    let description = widgets::elided(ui, &lesson.says, theme::small(), theme.muted, width);
    let is_truncated = description.elided;
    painter.galley(pos2(left, middle + 2.0), description, theme.muted);
    let response = if is_truncated {
        response.on_hover_text(&lesson.says)
    } else {
        response
    };
    response.clicked()
}
