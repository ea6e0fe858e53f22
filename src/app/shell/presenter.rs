//! Presenter mode: the view, large enough for the last row, between a line that says how healthy the cluster is and the
//! timeline. An experiment's text appears beside it. Keys and clicks are shown to the audience.
//!
//! The whole window is enlarged until it is [`HEIGHT`] points high. Its smallest letters then are a seventieth of the
//! screen's height, as `tests/window/presenter.rs` checks: eight minutes of arc from six screen heights away, where the
//! last row of a room sits.

use std::time::Duration;

use egui::{
    Align, Align2, Area, Context, CornerRadius, Frame, Id, Label, LayerId, Layout, Margin, Order,
    Panel, RichText, Sense, Stroke, Ui, ViewportCommand, vec2,
};

use super::{beside, middle, past, timeline, topbar};
use crate::query::pace;
use crate::scene::Scene;
use crate::theme::{self, Theme, radius, size, space};
use crate::views::View;
use crate::widgets;

/// Height of the enlarged window, points.
const HEIGHT: f32 = 560.0;
/// Heights of the line above and of the timeline, points.
const LINE: f32 = 34.0;
pub const TIMELINE: f32 = 92.0;
/// Radius of a click's ring when it appears and when it goes, points.
const RING: [f32; 2] = [8.0, 24.0];

/// How the window was before.
#[derive(Debug, Clone, Copy)]
struct Before {
    zoom: f32,
    is_full: bool,
}

/// Enlarges the window while somebody presents, and has it as it was afterwards.
fn follow(ctx: &Context, is_on: bool) {
    let id = Id::unique("before presenting");
    let before = ctx.data(|kept| kept.get_temp::<Before>(id));
    match (is_on, before) {
        (false, None) => {}
        (true, Some(_)) => enlarge(ctx),
        (true, None) => {
            let is_full = ctx.input(|input| input.viewport().fullscreen) == Some(true);
            let zoom = ctx.zoom_factor();
            ctx.data_mut(|kept| kept.insert_temp(id, Before { zoom, is_full }));
            ctx.send_viewport_cmd(ViewportCommand::Fullscreen(true));
            enlarge(ctx);
        }
        (false, Some(before)) => {
            ctx.data_mut(|kept| kept.remove::<Before>(id));
            ctx.send_viewport_cmd(ViewportCommand::Fullscreen(before.is_full));
            ctx.set_zoom_factor(before.zoom);
        }
    }
}

fn enlarge(ctx: &Context) {
    let height = ctx.content_rect().height() * ctx.zoom_factor();
    let zoom = (height / HEIGHT).max(1.0);
    if (zoom - ctx.zoom_factor()).abs() > 0.01 {
        ctx.set_zoom_factor(zoom);
    }
}

/// Draws the whole window but for dialogs and notices; false while nobody presents.
pub fn draw(ui: &mut Ui, views: &mut [Box<dyn View>], scene: &mut Scene<'_>) -> bool {
    let is_on = scene.state.presenting.is_on;
    follow(ui.ctx(), is_on);
    if !is_on {
        return false;
    }
    let theme = Theme::of(ui);
    let panel = |x: f32, y: f32| {
        let margin = Margin::symmetric(x as i8, y as i8);
        Frame::new().fill(theme.panel).inner_margin(margin)
    };
    let band = past::height(scene);
    Panel::top("presenter line")
        .exact_size(LINE + band)
        .frame(panel(space::M, 0.0))
        .show(ui, |ui| {
            past::below(ui, scene, LINE, |ui, scene| line(ui, scene))
        });
    Panel::bottom("presenter timeline")
        .exact_size(TIMELINE)
        .frame(panel(space::M, space::XS))
        .show(ui, |ui| timeline::strip(ui, scene));
    let (has_form, mut form) = (scene.state.form_panel.is_some(), None);
    if has_form || scene.state.shows_lesson() {
        let drawn = Panel::right("presenter lesson")
            .exact_size(size::INSPECTOR)
            .resizable(false)
            .frame(panel(space::M, space::S))
            .show(ui, |ui| beside(ui, scene));
        form = has_form.then_some(drawn.response.rect);
    }
    let room = vec2(space::M, space::S);
    middle(ui, views, scene, room, form, |_, _| {});
    true
}

/// How the cluster is, and how fast its time passes.
fn line(ui: &mut Ui, scene: &Scene<'_>) {
    let theme = Theme::of(ui);
    let (color, words, _) = topbar::health(scene, theme);
    let pace = &scene.picture.pace;
    let speed = if pace.paused {
        "time stands still".to_owned()
    } else {
        format!("speed {}", pace::speed(pace.slowdown))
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

/// Shows the audience the keys that were pressed, in the lower left corner, and a ring at each click. That corner has the
/// oldest of the timeline, which is missed least.
pub fn keys_and_clicks(ctx: &Context, scene: &mut Scene<'_>) {
    let presenting = &mut scene.state.presenting;
    if !presenting.is_on {
        return;
    }
    let (now, clicked) = ctx.input(|input| {
        let pointer = &input.pointer;
        let clicked = pointer.any_pressed().then(|| pointer.interact_pos());
        (input.time, clicked.flatten())
    });
    if let Some(at) = clicked {
        presenting.click(at, now);
    }
    presenting.forget(now);
    let theme = Theme::for_mode(scene.dark);
    let layer = LayerId::new(Order::Tooltip, Id::unique("clicks"));
    let mut moves = false;
    for (at, part) in presenting.clicked(now) {
        let radius = if scene.state.remembered.reduce_motion {
            RING[1]
        } else {
            RING[0] + (RING[1] - RING[0]) * part
        };
        let ink = theme.accent.gamma_multiply(1.0 - part * 0.7);
        let stroke = Stroke::new(size::LINE_STRONG + 1.0, ink);
        ctx.layer_painter(layer).circle_stroke(at, radius, stroke);
        moves = true;
    }
    if moves {
        ctx.request_repaint();
    }
    let Some(seconds) = presenting.changes_in(now) else {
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
                pressed(ui, &key.keys, &key.does);
            }
        });
}

/// `K  kill broker 2`.
fn pressed(ui: &mut Ui, keys: &str, does: &str) {
    let theme = Theme::of(ui);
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
