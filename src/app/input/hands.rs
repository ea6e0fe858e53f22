//! What the user used last, which decides which shortcuts may act.
//!
//! When a text field loses focus, its letters must not become commands. So letters do nothing while a form was used last,
//! and keys that break or delete something act only after a click or an arrow key in the view.

use egui::{Context, Order, Pos2, Rect};

/// What was used last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Hands {
    /// The view in the middle, by a click or an arrow key: every shortcut acts, unless a panel is open.
    OnView,
    /// A form, such as the produce panel: only `Esc` and keys with Ctrl act.
    InForm,
    /// Anything else: what breaks or deletes something does not act.
    #[default]
    Elsewhere,
}

/// Where the view and the form were drawn in this frame.
pub struct Places {
    pub view: Rect,
    pub form: Option<Rect>,
}

impl Places {
    /// Follows a press of the pointer, or the text field that has the keyboard. Once a frame, after it is drawn.
    pub fn follow(&self, ctx: &Context, before: Hands) -> Hands {
        let pressed = ctx.input(|input| {
            let pointer = &input.pointer;
            pointer.any_pressed().then(|| pointer.interact_pos())
        });
        let hands = match pressed.flatten() {
            Some(at) if is_covered(ctx, at) => Hands::Elsewhere,
            Some(at) => self.at(at),
            // The form was closed.
            None if before == Hands::InForm && self.form.is_none() => Hands::Elsewhere,
            None => before,
        };
        let field = ctx.memory(|memory| memory.focused());
        let field = field.filter(|_| ctx.text_edit_focused());
        let field = field.and_then(|id| ctx.read_response(id));
        match field.map(|field| self.at(field.rect.center())) {
            // The filter above a view is a text field as any other.
            Some(Hands::OnView) => Hands::Elsewhere,
            Some(typing) => typing,
            None => hands,
        }
    }

    fn at(&self, at: Pos2) -> Hands {
        if self.form.is_some_and(|form| form.contains(at)) {
            Hands::InForm
        } else if self.view.contains(at) {
            Hands::OnView
        } else {
            Hands::Elsewhere
        }
    }
}

/// A dialog, a menu or a notice lies there.
fn is_covered(ctx: &Context, at: Pos2) -> bool {
    let layer = ctx.layer_id_at(at);
    layer.is_some_and(|layer| layer.order != Order::Background)
}

#[cfg(test)]
mod tests {
    use egui::pos2;

    use super::*;

    #[test]
    fn a_form_and_a_view_are_told_apart_by_where_they_lie() {
        let mut places = Places {
            view: Rect::from_min_max(pos2(100.0, 50.0), pos2(700.0, 600.0)),
            form: Some(Rect::from_min_max(pos2(700.0, 50.0), pos2(1000.0, 600.0))),
        };
        assert_eq!(places.at(pos2(300.0, 300.0)), Hands::OnView);
        assert_eq!(places.at(pos2(800.0, 300.0)), Hands::InForm);
        assert_eq!(places.at(pos2(50.0, 300.0)), Hands::Elsewhere);
        places.form = None;
        assert_eq!(places.at(pos2(800.0, 300.0)), Hands::Elsewhere);
    }
}
