//! Presenter mode: the view, large enough for the back of a room, between a status line with the cluster's health and
//! the timeline. A lesson's text appears beside it. Key presses and clicks are shown to the audience.
//!
//! The whole window is zoomed until it is [`ZOOMED_HEIGHT`] points high. Its smallest letters then are a seventieth of
//! the screen's height, as `src/app/tests/presenter.rs` checks: eight minutes of arc from six screen heights away,
//! where the last row of a room sits.

use std::time::Duration;

use egui::{
    Align, Align2, Area, Context, CornerRadius, Frame, Id, Label, LayerId, Layout, Margin, Order,
    Panel, RichText, Sense, Stroke, Ui, ViewportCommand, vec2,
};

use super::{draw_central_area, draw_side_panel, replay_bar, timeline, topbar};
use crate::query::time_control;
use crate::theme::{self, ColorTheme, radius, size, space};
use crate::view_context::ViewContext;
use crate::views::MainView;
use crate::widgets;

/// Height of the enlarged window, points.
const ZOOMED_HEIGHT: f32 = 560.0;
const STATUS_LINE_HEIGHT: f32 = 34.0;
pub const TIMELINE_HEIGHT: f32 = 92.0;
/// The radius of a click's ring when it appears and when it fades, in points.
const CLICK_RING_RADII: [f32; 2] = [8.0, 24.0];

/// The window's state before presenter mode, to be restored afterwards.
#[derive(Debug, Clone, Copy)]
struct SavedWindowState {
    zoom: f32,
    is_fullscreen: bool,
}

/// Zooms the window to full screen in presenter mode, and restores it afterwards.
fn sync_window_state(ctx: &Context, is_on: bool) {
    let id = Id::unique("before presenting");
    let before = ctx.data(|kept| kept.get_temp::<SavedWindowState>(id));
    match (is_on, before) {
        (false, None) => {}
        (true, Some(_)) => enlarge(ctx),
        (true, None) => {
            let is_fullscreen = ctx.input(|input| input.viewport().fullscreen) == Some(true);
            let zoom = ctx.zoom_factor();
            ctx.data_mut(|kept| {
                kept.insert_temp(
                    id,
                    SavedWindowState {
                        zoom,
                        is_fullscreen,
                    },
                )
            });
            ctx.send_viewport_cmd(ViewportCommand::Fullscreen(true));
            enlarge(ctx);
        }
        (false, Some(before)) => {
            ctx.data_mut(|kept| kept.remove::<SavedWindowState>(id));
            ctx.send_viewport_cmd(ViewportCommand::Fullscreen(before.is_fullscreen));
            ctx.set_zoom_factor(before.zoom);
        }
    }
}

fn enlarge(ctx: &Context) {
    let height = ctx.content_rect().height() * ctx.zoom_factor();
    let zoom = (height / ZOOMED_HEIGHT).max(1.0);
    if (zoom - ctx.zoom_factor()).abs() > 0.01 {
        ctx.set_zoom_factor(zoom);
    }
}

/// Draws the whole window except for dialogs and notices. Returns false if presenter mode is off.
pub fn draw(ui: &mut Ui, views: &mut [Box<dyn MainView>], view: &mut ViewContext<'_>) -> bool {
    let is_on = view.state.presenter.is_on;
    sync_window_state(ui.ctx(), is_on);
    if !is_on {
        return false;
    }
    let theme = ColorTheme::of(ui);
    let panel = |x: f32, y: f32| {
        let margin = Margin::symmetric(x as i8, y as i8);
        Frame::new().fill(theme.panel).inner_margin(margin)
    };
    let band = replay_bar::height(view);
    Panel::top("presenter line")
        .exact_size(STATUS_LINE_HEIGHT + band)
        .frame(panel(space::M, 0.0))
        .show(ui, |ui| {
            replay_bar::draw_below(ui, view, STATUS_LINE_HEIGHT, |ui, view| {
                draw_status_line(ui, view)
            })
        });
    Panel::bottom("presenter timeline")
        .exact_size(TIMELINE_HEIGHT)
        .frame(panel(space::M, space::XS))
        .show(ui, |ui| timeline::draw_strip(ui, view));
    let (has_form, mut form) = (view.state.form_panel.is_some(), None);
    if has_form || view.state.shows_lesson() {
        let drawn = Panel::right("presenter lesson")
            .exact_size(size::INSPECTOR)
            .resizable(false)
            .frame(panel(space::M, space::S))
            .show(ui, |ui| draw_side_panel(ui, view));
        form = has_form.then_some(drawn.response.rect);
    }
    let room = vec2(space::M, space::S);
    draw_central_area(ui, views, view, room, form, |_, _| {});
    true
}

/// Draws the cluster's health and the speed of its time.
fn draw_status_line(ui: &mut Ui, view: &ViewContext<'_>) {
    let theme = ColorTheme::of(ui);
    let (color, words, _) = topbar::health(view, theme);
    let pace = &view.snapshot.pace;
    let speed = if pace.paused {
        "time stands still".to_owned()
    } else {
        format!("speed {}", time_control::speed_label(pace.slowdown))
    };
    let ink = if pace.is_real() {
        theme.muted
    } else {
        theme.warning
    };
    ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
        let side = vec2(2.0 * size::DOT, 2.0 * size::DOT);
        let (dot, _) = ui.allocate_exact_size(side, Sense::hover());
        ui.painter().circle_filled(dot.center(), size::DOT, color);
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            let speed = RichText::new(speed).font(theme::heading());
            ui.add(Label::new(speed.color(ink)));
            ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                let room = ui.available_width() - space::S;
                let health = widgets::elided(ui, &words, theme::heading(), theme.text, room);
                ui.add(Label::new(health));
            });
        });
    });
}

/// Shows the audience the pressed keys in the lower left corner, and a ring at each click. That corner covers only the
/// oldest part of the timeline.
pub fn draw_keys_and_clicks(ctx: &Context, view: &mut ViewContext<'_>) {
    let presenting = &mut view.state.presenter;
    if !presenting.is_on {
        return;
    }
    let (now, clicked) = ctx.input(|input| {
        let pointer = &input.pointer;
        let clicked = pointer.any_pressed().then(|| pointer.interact_pos());
        (input.time, clicked.flatten())
    });
    if let Some(at) = clicked {
        presenting.show_click(at, now);
    }
    presenting.expire(now);
    let theme = ColorTheme::for_mode(view.is_dark);
    let layer = LayerId::new(Order::Tooltip, Id::unique("clicks"));
    let mut is_animating = false;
    for (at, part) in presenting.clicked(now) {
        let radius = if view.state.preferences.reduce_motion {
            CLICK_RING_RADII[1]
        } else {
            CLICK_RING_RADII[0] + (CLICK_RING_RADII[1] - CLICK_RING_RADII[0]) * part
        };
        let ink = theme.accent.gamma_multiply(1.0 - part * 0.7);
        let stroke = Stroke::new(size::LINE_STRONG + 1.0, ink);
        ctx.layer_painter(layer).circle_stroke(at, radius, stroke);
        is_animating = true;
    }
    if is_animating {
        ctx.request_repaint();
    }
    let Some(seconds) = presenting.next_expiry_in(now) else {
        return;
    };
    ctx.request_repaint_after(Duration::from_secs_f64(seconds));
    Area::new(Id::unique("pressed keys"))
        .order(Order::Tooltip)
        .interactable(false)
        .anchor(Align2::LEFT_BOTTOM, vec2(space::M, -space::M))
        .show(ctx, |ui| {
            ui.spacing_mut().item_spacing.y = space::XS;
            for key in presenting.pressed() {
                draw_pressed_key(ui, &key.keys, &key.description);
            }
        });
}

/// Draws a key and its action, such as `K  kill broker 2`.
fn draw_pressed_key(ui: &mut Ui, keys: &str, does: &str) {
    let theme = ColorTheme::of(ui);
    let card = Frame::new()
        .fill(theme.card)
        .stroke(theme.hairline())
        .corner_radius(CornerRadius::same(radius::CONTROL))
        .inner_margin(Margin::symmetric(space::S as i8, space::XS as i8));
    card.show(ui, |ui| {
        ui.horizontal(|ui| {
            ui.spacing_mut().interact_size.y = 0.0;
            ui.spacing_mut().item_spacing.x = space::XS;
            for key in keys.split(' ') {
                widgets::key_cap(ui, key, theme::heading());
            }
            if !does.is_empty() {
                ui.add_space(space::XS);
                let does = RichText::new(does).font(theme::heading());
                ui.add(Label::new(does.color(theme.text)).extend());
            }
        });
    });
}
