//! The top bar's count of problems. A click opens the list below it.

use egui::{Button, Frame, Popup, PopupCloseBehavior, ScrollArea, Stroke, Ui, vec2};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::measures;
use crate::components::problem_cards::{draw_list, severity_color};
use crate::context::ViewContext;

/// A healthy system has no count, except as the anchor of the open list.
fn is_shown(view: &ViewContext<'_>) -> bool {
    view.problems().iter().any(|problem| problem.is_counted())
        || view.state.shows_problems() && Popup::is_id_open(view.ctx, view.problems_popup())
}

/// The width to leave for the count, in points.
pub fn width(view: &ViewContext<'_>) -> f32 {
    if is_shown(view) {
        measures::COUNT_WIDTH
    } else {
        0.0
    }
}

/// Draws the count with its noun if that fits into `room`, and otherwise only the number.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, room: f32) {
    if !is_shown(view) {
        return;
    }
    let (theme, problems) = (ColorTheme::of(ui), view.problems());
    let count = problems.iter().filter(|one| one.is_counted()).count() as u64;
    let color = problems
        .first()
        .map_or(theme.muted, |worst| severity_color(theme, worst.severity));
    let name = format::pluralize(count, "problem");
    let width = (room - 2.0 * ui.spacing().button_padding.x).max(size::CONTROL);
    let text = widgets::first_that_fits(
        ui,
        &[name.clone(), count.to_string()],
        theme::body(),
        color,
        width,
    );
    let button = Button::new(text)
        .fill(theme.card)
        .stroke(Stroke::new(size::LINE, color));
    let button = ui
        .add(button.min_size(vec2(size::CONTROL, size::CONTROL)))
        .accessible_name(&name);
    let max_height = ui.ctx().content_rect().height() - measures::LIST_SURROUNDINGS;
    Popup::from_toggle_button_response(&button)
        .id(view.problems_popup())
        .gap(space::XS)
        .close_behavior(PopupCloseBehavior::CloseOnClickOutside)
        .show(|ui| {
            ui.set_width(measures::LIST_WIDTH);
            ui.set_max_height(max_height);
            let list = ScrollArea::vertical().max_height(max_height);
            list.show(ui, |ui| {
                Frame::new()
                    .inner_margin(space::S)
                    .show(ui, |ui| draw_list(ui, view))
            });
        });
}
