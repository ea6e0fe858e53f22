//! A banner below the view, with buttons that repair what it reports.

use egui::{Color32, CornerRadius, Frame, Label, Margin, RichText, Role, Stroke, Ui, WidgetInfo};
use klar_query::faults::ClusterOperation;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, radius, size, space};

use super::cluster_operations::perform;
use crate::context::ViewContext;

/// The most undo buttons in one banner; the broker cards offer the others.
pub const MAX_UNDO_BUTTONS: usize = 3;

/// Draws one banner with the longest of `variants` that fits, and its undo buttons. If none fits, the shortest wraps
/// below the title. Returns true if it has a "show" link and that was clicked.
pub fn draw_banner(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    color: Color32,
    title: &str,
    variants: &[String],
    undo_actions: &[ClusterOperation],
    has_show_link: bool,
) -> bool {
    let theme = ColorTheme::of(ui);
    let undo_actions = if view.abilities.break_things {
        undo_actions
    } else {
        &[]
    };
    let frame = Frame::new()
        .fill(theme.card)
        .stroke(Stroke::new(size::LINE, color))
        .corner_radius(CornerRadius::same(radius::CONTROL))
        .inner_margin(Margin::symmetric(space::M as i8, space::XS as i8));
    let mut wrapped = None;
    let buttons = |ui: &mut Ui| {
        let show = has_show_link.then(|| widgets::link(ui, "Show"));
        if let Some(show) = &show {
            let name = format!("Show {}", title.replacen('B', "b", 1));
            show.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
        }
        let fit = undo_buttons_that_fit(ui, title, undo_actions);
        for offer in undo_actions.iter().take(fit).rev() {
            let button = widgets::button(ui, &offer.label);
            let name = format!("Undo: {}", offer.label);
            button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
            if button.clicked() {
                perform(view, offer);
            }
        }
        let left_to_right = egui::Layout::left_to_right(egui::Align::Center);
        ui.with_layout(left_to_right, |ui| {
            let heading = RichText::new(title).font(theme::heading());
            ui.add(Label::new(heading.color(color)));
            let Some(detail) = variants.first().map(String::as_str) else {
                return;
            };
            let room = ui.available_width() - space::S;
            let line = widgets::first_that_fits(ui, variants, theme::body(), theme.text, room);
            if line.elided {
                wrapped = variants.last();
                return;
            }
            let is_truncated = line.text() != detail;
            let shown = ui.add(Label::new(line));
            shown.widget_info(|| WidgetInfo::labeled(Role::Label, true, detail));
            if is_truncated {
                shown.on_hover_text(detail);
            }
        });
        show.is_some_and(|show| show.clicked())
    };
    let right_to_left = egui::Layout::right_to_left(egui::Align::Center);
    let mut frame = frame.begin(ui);
    let inside = &mut frame.content_ui;
    let room = egui::vec2(inside.available_width(), size::CONTROL);
    let is_shown = inside
        .allocate_ui_with_layout(room, right_to_left, buttons)
        .inner;
    if let Some((shortest, detail)) = wrapped.zip(variants.first()) {
        let shown = widgets::colored_paragraph(inside, shortest, theme.text);
        shown.widget_info(|| WidgetInfo::labeled(Role::Label, true, detail));
        if shortest != detail {
            shown.on_hover_text(detail);
        }
        inside.add_space(space::XS);
    }
    frame.end(ui);
    is_shown
}

/// How many undo buttons fit beside a title; always at least one.
fn undo_buttons_that_fit(ui: &Ui, title: &str, undo_actions: &[ClusterOperation]) -> usize {
    let width = |text: &str, font| {
        let laid = ui
            .painter()
            .layout_no_wrap(text.to_owned(), font, ColorTheme::of(ui).text);
        laid.size().x + ui.spacing().item_spacing.x
    };
    let mut room = ui.available_width() - width(title, theme::heading()) - space::L;
    let fit = undo_actions
        .iter()
        .take(MAX_UNDO_BUTTONS)
        .take_while(|offer| {
            room -= width(&offer.label, theme::body()) + 2.0 * ui.spacing().button_padding.x;
            room >= 0.0
        });
    fit.count().max(1)
}
