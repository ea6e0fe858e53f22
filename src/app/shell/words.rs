//! The card of a term that the user hovers over or has clicked, beside its label.

use egui::{
    Context, Frame, Margin, Popup, PopupCloseBehavior, RectAlign, Response, SetOpenCommand, Tooltip,
};

use crate::scene::Scene;
use crate::theme::{size, space};
use crate::widgets::term::{self, Asked};
use crate::widgets::word_card;

/// Draws it once everything else is drawn.
pub fn words(ctx: &Context, scene: &mut Scene<'_>) {
    let here = scene.state.selection.here(scene.picture, scene.now);
    if let Some(asked) = term::take_pointed_at(ctx)
        && let Some(label) = ctx.read_response(asked.label)
    {
        let mut card = Tooltip::for_enabled(&label);
        card.popup = beside(card.popup, &label);
        card.show(|ui| word_card(ui, asked.word, &here));
    }
    let Some(asked) = term::take_opened(ctx) else {
        return;
    };
    // Its label is gone when something else was selected.
    let Some(label) = ctx.read_response(asked.label) else {
        return;
    };
    let toggle = asked.is_new.then_some(SetOpenCommand::Toggle);
    let card = Popup::from_response(&label)
        .open_memory(toggle)
        .close_behavior(PopupCloseBehavior::CloseOnClickOutside);
    let card = beside(card, &label);
    let id = card.get_id();
    card.show(|ui| word_card(ui, asked.word, &here));
    if Popup::is_id_open(ctx, id) {
        let is_new = false;
        term::keep_open(ctx, Asked { is_new, ..asked });
    }
}

/// Below a label, or to the left of one at the right edge: there it would cover the facts below.
fn beside<'a>(card: Popup<'a>, label: &Response) -> Popup<'a> {
    let ctx = &label.ctx;
    let right = ctx.content_rect().right();
    let align = if label.rect.left() + size::WORD > right {
        RectAlign::LEFT_START
    } else {
        RectAlign::BOTTOM_START
    };
    let frame = Frame::popup(&ctx.global_style()).inner_margin(Margin::same(space::M as i8));
    card.align(align).gap(space::S).frame(frame)
}
