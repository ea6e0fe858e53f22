//! The bottom of a form, which stays in sight while the fields above it scroll.
//!
//! `Tab` follows the order of drawing, so the footer is drawn after the fields, with the height that it had before.

use egui::style::ScrollAnimation;
use egui::{Id, Rect, Ui, UiBuilder};

use crate::input::click_guard;

pub struct FormFooter {
    name: &'static str,
    top: f32,
}

impl FormFooter {
    pub fn reserve(ui: &Ui, name: &'static str) -> FormFooter {
        let height = click_guard::footer_height(ui.ctx(), name);
        let top = ui.max_rect().bottom() - height;
        FormFooter { name, top }
    }

    /// The height that is left for what is drawn next.
    pub fn room_above(&self, ui: &Ui) -> f32 {
        (self.top - ui.cursor().top() - ui.spacing().item_spacing.y).max(0.0)
    }

    pub fn show(self, ui: &mut Ui, content: impl FnOnce(&mut Ui)) {
        // The content may need more height than it had.
        let corner = egui::pos2(ui.max_rect().left(), self.top);
        let room = Rect::from_min_size(corner, ui.max_rect().size());
        let builder = UiBuilder::new().scope_id(Id::unique(("form footer", self.name)));
        let mut inside = ui.new_child(builder.max_rect(room));
        content(&mut inside);

        let height = inside.min_rect().height().round();
        click_guard::relayout_if_footer_resized(ui.ctx(), self.name, height);
    }
}

/// Scrolls to a control of this `ui` when the keyboard reaches it. Call at the end of a scroll area's content.
pub fn scroll_to_focus(ui: &Ui) {
    let focused = ui.memory(|memory| memory.focused());
    if let Some(control) = focused.and_then(|id| ui.ctx().read_response(id))
        && control.gained_focus()
        && control.layer_id == ui.layer_id()
        && ui.min_rect().contains(control.rect.center())
        && !ui.input(|input| input.pointer.any_down() || input.pointer.any_click())
    {
        ui.scroll_to_rect_animation(control.rect, None, ScrollAnimation::none());
    }
}
