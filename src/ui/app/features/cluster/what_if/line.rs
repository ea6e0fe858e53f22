//! The line that says what to watch, with *Put it back*. It takes the legend's place, so a question moves nothing.

use egui::{
    Align, Button, CornerRadius, Layout, Rect, RichText, Role, Sense, Stroke, StrokeKind, Ui,
    UiBuilder, WidgetInfo, pos2, vec2,
};
use klar_widgets::theme::{self, ColorTheme, radius, size, space};

use super::actions::{ABANDON, PUT_BACK, change, state};
use super::state::WhatIfState;
use crate::context::ViewContext;

/// Whether the line is drawn below the cluster diagram.
pub fn is_shown(view: &ViewContext<'_>) -> bool {
    state(view).is_active() && view.present.is_none() && !view.state.presenter.is_exporting
}

fn sentence(view: &ViewContext<'_>) -> String {
    let what_if = state(view);
    let Some(run) = what_if.run() else {
        let obstacle = what_if.obstacle();
        return obstacle
            .map_or("Getting ready.", |obstacle| &obstacle.sentence)
            .to_owned();
    };

    match run.failure() {
        Some(failure) => failure.to_owned(),
        None if view.snapshot.pace.paused && run.progress().is_some() => {
            "Time is paused. This goes on when you resume it.".to_owned()
        }
        None => run.sentence().to_owned(),
    }
}

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, area: Rect) {
    let theme = ColorTheme::of(ui);
    let area = area.with_max_y(area.bottom() - size::LINE_STRONG);
    let background = ui.painter().add(egui::Shape::Noop);

    // This is read before the buttons change it.
    let (sentence, run) = (sentence(view), state(view).run());
    let progress = run.and_then(|run| run.progress());
    let has_failed = run.is_some_and(|run| run.failure().is_some());

    let row = UiBuilder::new()
        .max_rect(area)
        .layout(Layout::right_to_left(Align::Center));
    let mut row = ui.new_child(row);
    draw_buttons(&mut row, view, area.height().min(size::CONTROL));
    let width = row.cursor().right() - area.left() - 2.0 * space::S;

    // The largest font that fits. In a narrow window, the line grows upwards rather than cutting the sentence.
    let layout = |font| {
        ui.painter()
            .layout(sentence.clone(), font, theme.text, width)
    };
    let galley = Some(layout(theme::heading())).filter(|galley| galley.rows.len() == 1);
    let galley = galley
        .or_else(|| Some(layout(theme::body())).filter(|galley| galley.size().y <= area.height()));
    let galley = galley.unwrap_or_else(|| layout(theme::small()));
    let whole = area.with_min_y(area.top().min(area.bottom() - galley.size().y));

    let edge = Stroke::new(
        size::LINE,
        if has_failed { theme.bad } else { theme.accent },
    );
    let corner = CornerRadius::same(radius::CONTROL);
    let card = egui::epaint::RectShape::new(whole, corner, theme.card, edge, StrokeKind::Inside);
    ui.painter().set(background, card);
    if let Some(share) = progress {
        draw_progress(ui, whole, share);
    }

    let at = pos2(
        whole.left() + space::S,
        whole.center().y - galley.size().y / 2.0,
    );
    let text = Rect::from_min_size(at.round(), galley.size());
    let label = ui.interact(text, ui.scope_id().with("what to watch"), Sense::hover());
    label.widget_info(|| WidgetInfo::labeled(Role::Label, true, &sentence));
    ui.painter().galley(text.min, galley, theme.text);
}

/// Draws the progress along the line's lower edge.
fn draw_progress(ui: &Ui, line: Rect, share: f32) {
    let track = line.shrink2(vec2(space::S, 0.0));
    let track = track.with_min_y(track.bottom() - size::DOT + size::LINE);
    let done = track.with_max_x(track.left() + track.width() * share);
    ui.painter()
        .rect_filled(done, 0.0, ColorTheme::of(ui).accent);

    let bar = ui.interact(
        track,
        ui.scope_id().with("question's progress"),
        Sense::hover(),
    );
    bar.widget_info(|| {
        WidgetInfo::labeled(
            Role::ProgressIndicator,
            true,
            format!("{:.0} % done", share * 100.0),
        )
    });
}

/// Draws the buttons from right to left.
fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, height: f32) {
    let theme = ColorTheme::of(ui);
    ui.spacing_mut().interact_size.y = 0.0;
    ui.spacing_mut().button_padding.y = 0.0;
    ui.spacing_mut().item_spacing.x = space::XS;
    ui.add_space((ui.available_height() - height) / 2.0);
    let primary = |label: &str| {
        let button = Button::new(RichText::new(label).color(theme.on_primary));
        button
            .fill(theme.primary)
            .stroke(Stroke::NONE)
            .min_size(vec2(0.0, height))
    };

    if state(view).can_put_back() {
        if ui.add(primary(PUT_BACK)).clicked() {
            change(view, WhatIfState::put_back);
        } else if state(view).is_putting_back()
            && ui
                .add(Button::new(ABANDON).min_size(vec2(0.0, height)))
                .clicked()
        {
            change(view, WhatIfState::abandon);
        }
    } else if let Some(obstacle) = state(view).obstacle().cloned() {
        if let Some(offer) = &obstacle.offer
            && ui.add(primary(offer)).clicked()
        {
            change(view, WhatIfState::accept_offer);
        }
        if ui
            .add(Button::new("Cancel").min_size(vec2(0.0, height)))
            .clicked()
        {
            change(view, WhatIfState::put_back);
        }
    }
}
