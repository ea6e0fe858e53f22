//! The experiments as the Start view offers them: the one to begin with, and all of them in a list.

use egui::{CornerRadius, Pos2, Rect, Role, Sense, Stroke, StrokeKind, Ui, WidgetInfo, pos2, vec2};

use super::{ROW_FROM, card, draw_emblem, emblem_size};
use crate::scene::Scene;
use crate::state::lessons::ALL;
use crate::theme::{self, Theme, radius, size, space};
use crate::{format, widgets};

/// Height of a lesson's row.
const ROW: f32 = 58.0;

/// The card to begin with: the first lesson, the next one, or the one under way.
pub fn first(ui: &mut Ui, scene: &mut Scene<'_>) {
    let seen = &scene.state.remembered.lessons_seen;
    let unseen = ALL.iter().position(|lesson| !seen.contains(&lesson.name));
    let some_seen = ALL.iter().any(|lesson| seen.contains(&lesson.name));
    let under_way = scene.state.lessons.nth();
    let nth = under_way.or(unseen).unwrap_or(0);
    let questions = format::counted(ALL.len() as u64, "question");
    let (says, button) = match (under_way, unseen) {
        (Some(_), _) => ("is under way.".to_owned(), "Go back to it"),
        (None, None) => (
            "is the first. You have seen them all.".to_owned(),
            "Start again",
        ),
        (None, Some(_)) if some_seen => ("is next.".to_owned(), "Go on with it"),
        (None, Some(_)) => (String::new(), "Start with the first"),
    };
    let says = if says.is_empty() {
        format!("{questions}, a minute or two each, on this very cluster.")
    } else {
        format!("\u{201c}{}\u{201d} {says}", ALL[nth].name)
    };
    let around = ui.max_rect().expand(space::M);
    let edge = Stroke::new(size::LINE, Theme::of(ui).accent);
    ui.painter().rect_stroke(
        around,
        CornerRadius::same(radius::CARD),
        edge,
        StrokeKind::Inside,
    );
    let mut is_begun = false;
    card(ui, "Show me", &says, |ui| {
        is_begun = widgets::primary_button(ui, button).clicked();
    });
    if is_begun {
        scene.state.begin_lesson(nth);
    }
}

/// All of them, in two columns where there is room.
pub fn list(ui: &mut Ui, scene: &mut Scene<'_>) {
    let room = ui.available_width();
    let columns = if room >= ROW_FROM { 2 } else { 1 };
    let pitch = vec2((room + space::S) / columns as f32, ROW + space::S).floor();
    let rows = ALL.len().div_ceil(columns) as f32;
    let all = vec2(room, rows * pitch.y - space::S);
    let (place, _) = ui.allocate_exact_size(all, Sense::hover());
    for nth in 0..ALL.len() {
        let at = vec2((nth % columns) as f32, (nth / columns) as f32);
        let corner: Pos2 = place.min + at * pitch;
        let rect = Rect::from_min_size(corner, pitch - vec2(space::S, space::S));
        if row(ui, scene, nth, rect) {
            scene.state.begin_lesson(nth);
        }
    }
}

/// One lesson; true when it was clicked.
fn row(ui: &Ui, scene: &Scene<'_>, nth: usize, rect: Rect) -> bool {
    let theme = Theme::of(ui);
    let lesson = &ALL[nth];
    let is_on = scene.state.lessons.nth() == Some(nth);
    let is_seen = scene.state.remembered.lessons_seen.contains(&lesson.name);
    let has_begun = scene.state.lessons.course().is_some();
    let (note, ink) = match (is_on, is_seen) {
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
    let note = painter.layout_no_wrap(note, theme::small(), ink);
    let right = rect.right() - space::M - note.size().x;
    painter.galley(pos2(right, middle - note.size().y / 2.0), note, ink);
    let left = left + emblem.x + space::L;
    let width = right - space::S - left;
    let heading = widgets::elided(ui, &lesson.name, theme::heading(), theme.text, width);
    painter.galley(pos2(left, middle - heading.size().y), heading, theme.text);
    let says = widgets::elided(ui, &lesson.says, theme::small(), theme.muted, width);
    let is_cut = says.elided;
    painter.galley(pos2(left, middle + 2.0), says, theme.muted);
    let response = if is_cut {
        response.on_hover_text(&lesson.says)
    } else {
        response
    };
    response.clicked()
}
