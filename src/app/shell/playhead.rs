//! The past on the timeline: the recorded range, the moment that is shown, and the playhead that moves it.

use egui::{Align2, CursorIcon, Painter, Rect, Response, Stroke, pos2, vec2};

use super::timeline::Axis;
use crate::actions::past::look_at;
use crate::format;
use crate::scene::Scene;
use crate::theme::{self, Theme, radius, size, space};
use crate::widgets;

/// Height of the stripe that says of which time pictures are kept.
const STRIPE: f32 = 3.0;

/// Follows a hand that drags along the timeline, or clicks where no event is while the past is shown.
pub fn follow(scene: &mut Scene<'_>, axis: &Axis, response: &Response, on_event: bool) {
    let clicked = response.clicked() && !on_event && scene.state.looking.is_some();
    if scene.kept.is_empty() || !(response.dragged() || clicked) {
        return;
    }
    if let Some(pointer) = response.interact_pointer_pos() {
        look_at(scene, axis.time(pointer.x));
    }
}

/// Draws what is kept while somebody may want it, and where the shown moment is.
pub fn draw(painter: &Painter, theme: &Theme, scene: &Scene<'_>, axis: &Axis, pointed: bool) {
    if !pointed && scene.state.looking.is_none() {
        return;
    }
    let top = axis.base - STRIPE / 2.0;
    for (from, to) in scene.kept.stretches() {
        let (from, to) = (axis.x(from).max(axis.rect.left()), axis.x(to));
        if to > from {
            let stripe = Rect::from_min_max(pos2(from, top), pos2(to, top + STRIPE));
            painter.rect_filled(stripe, 0.0, theme.past);
        }
    }
    let Some(looking) = scene.state.looking else {
        return;
    };
    let x = axis.x(looking.at).max(axis.rect.left()).round();
    let line = Stroke::new(size::LINE_STRONG, theme.past);
    painter.vline(x, axis.rect.top()..=axis.base, line);
    let text = format::time_of_day(looking.at.as_ms());
    let text = painter.layout_no_wrap(text, theme::mono_small(), theme.on_past);
    let room = text.size() + vec2(2.0 * space::XS, 2.0);
    // At the edges it stays in sight as a whole.
    let left = (x - room.x / 2.0).clamp(
        axis.rect.left(),
        (axis.rect.right() - room.x).max(axis.rect.left()),
    );
    let label = Rect::from_min_size(pos2(left, axis.rect.top()), room);
    painter.rect_filled(label, f32::from(radius::SMALL), theme.past);
    let at = Align2::CENTER_CENTER.anchor_size(label.center(), text.size());
    painter.galley(at.min, text, theme.on_past);
}

/// Says over an empty place which moment it is, and that it can be looked at.
pub fn hint(scene: &Scene<'_>, axis: &Axis, response: Response) {
    let pointer = response.hover_pos().filter(|_| !response.dragged());
    let time = pointer.map(|pointer| axis.time(pointer.x));
    let Some(time) = time.filter(|time| scene.kept.nth_at(*time).is_some()) else {
        return;
    };
    if time >= scene.newest().now {
        return;
    }
    response
        .on_hover_cursor(CursorIcon::ResizeHorizontal)
        .on_hover_ui_at_pointer(|ui| {
            widgets::small(ui, &format::date_time(time.as_ms()));
            ui.label("Drag to look at this moment again.");
        });
}
