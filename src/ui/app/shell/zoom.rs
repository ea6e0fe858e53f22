//! The window's zoom: what the user or presenter mode asks for, as far as the window has room for it.
//!
//! The layouts are made for [`size::WINDOW_MIN`] points or more, and never get fewer. So zooming in ends there, and a
//! window that is smaller, on a small screen or under a tiling window manager, is drawn below 100 %. The user's zoom is
//! kept, and returns when the window grows.

use egui::gui_zoom::kb_shortcuts::{ZOOM_IN, ZOOM_IN_SECONDARY, ZOOM_OUT, ZOOM_RESET};
use egui::{Context, Plugin, Pos2, RawInput, Rect, Vec2};
use klar_model::EventSeverity;
use klar_widgets::theme::size;

use crate::context::ViewContext;
use crate::context::state::notices::CornerNotice;

/// The range that the user can choose.
const MIN_ZOOM: f32 = 0.5;
const MAX_ZOOM: f32 = 5.0;
const STEPS_PER_UNIT: f32 = 10.0;
/// Every new zoom rasterises the fonts again, so the limit follows a resize in steps.
const LIMIT_STEPS_PER_UNIT: f32 = 20.0;
/// Sizes are rounded to pixels, so a window may lack this many points.
const ROUNDING: f32 = 0.5;

/// Sets the zoom before a frame begins. `Context::set_zoom_factor` would come one frame too late for a resize.
struct ZoomLimit {
    wanted: f32,
    /// The window's size in points at 100 %.
    window: Vec2,
}

impl Plugin for ZoomLimit {
    fn debug_name(&self) -> &'static str {
        "zoom limit"
    }

    fn input_hook(&mut self, ctx: &Context, input: &mut RawInput) {
        let before = ctx.zoom_factor();
        if let Some(screen) = input.screen_rect.filter(Rect::is_positive) {
            self.window = screen.size() * before;
        }

        let zoom = self.wanted.min(largest_zoom(self.window));
        if zoom != before {
            ctx.options_mut(|options| options.zoom_factor = zoom);
            input.screen_rect = Some(Rect::from_min_size(Pos2::ZERO, self.window / zoom));
        }
    }
}

fn largest_zoom(window: Vec2) -> f32 {
    let exact = (window / (Vec2::from(size::WINDOW_MIN) - Vec2::splat(ROUNDING))).min_elem();
    let steps = (exact * LIMIT_STEPS_PER_UNIT).floor();
    steps.max(1.0) / LIMIT_STEPS_PER_UNIT
}

/// The window's size in points at 100 %.
pub fn unzoomed_size(ctx: &Context) -> Vec2 {
    ctx.content_rect().size() * ctx.zoom_factor()
}

/// Asks for this zoom from the next frame on.
pub fn request(ctx: &Context, wanted: f32) {
    let window = unzoomed_size(ctx);
    let has_plugin = ctx.with_plugin(|limit: &mut ZoomLimit| limit.wanted = wanted);
    if has_plugin.is_none() {
        ctx.options_mut(|options| options.zoom_with_keyboard = false);
        ctx.add_plugin(ZoomLimit { wanted, window });
    }

    if wanted.min(largest_zoom(window)) != ctx.zoom_factor() {
        ctx.request_repaint();
    }
}

/// Whether this frame can be drawn. Only a window's first frame may be too small, because the limit is not yet in place.
pub fn prepare_frame(ctx: &Context, stored_zoom: f32) -> bool {
    if ctx.plugin_opt::<ZoomLimit>().is_some() {
        return true;
    }

    request(ctx, stored_zoom.clamp(MIN_ZOOM, MAX_ZOOM));
    ctx.zoom_factor() <= largest_zoom(unzoomed_size(ctx))
}

/// Handles the zoom keys, which also work in a dialog and in a text field, and applies the user's zoom.
pub fn follow_user(view: &mut ViewContext<'_>) {
    if view.state.presenter.is_on {
        return;
    }

    let ctx = view.ctx;
    let is_pressed = |keys| ctx.input_mut(|input| input.consume_shortcut(&keys));
    let shown = ctx.zoom_factor();
    let stepped = |steps: f32| ((shown * STEPS_PER_UNIT).round() + steps) / STEPS_PER_UNIT;
    let zoom = &mut view.state.preferences.zoom;

    if is_pressed(ZOOM_RESET) {
        *zoom = 1.0;
    } else if is_pressed(ZOOM_OUT) {
        *zoom = stepped(-1.0);
    } else if is_pressed(ZOOM_IN) || is_pressed(ZOOM_IN_SECONDARY) {
        let largest = largest_zoom(unzoomed_size(ctx));
        if shown < largest {
            *zoom = stepped(1.0);
        } else {
            view.notices.show(CornerNotice {
                severity: EventSeverity::Neutral,
                title: "The window is too small to zoom in further".into(),
                text: String::new(),
                since: view.wall,
            });
        }
    }

    *zoom = zoom.clamp(MIN_ZOOM, MAX_ZOOM);
    request(ctx, *zoom);
}
