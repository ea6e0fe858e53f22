//! The popup card that explains a glossary term, shown beside the label that the user hovers over or has clicked.

use egui::{
    Context, Frame, Margin, Popup, PopupCloseBehavior, RectAlign, Response, SetOpenCommand, Tooltip,
};
use klar_widgets::glossary_card;
use klar_widgets::glossary_label::{self, GlossaryCardRequest};
use klar_widgets::theme::{size, space};

use crate::context::ViewContext;

/// Draws the card. Call after everything else is drawn.
pub fn draw_glossary_popup(ctx: &Context, view: &mut ViewContext<'_>) {
    let here = view
        .state
        .location
        .selection
        .example_context(view.snapshot, view.now);
    if let Some(request) = glossary_label::take_hovered(ctx)
        && let Some(label) = ctx.read_response(request.label)
    {
        let mut card = Tooltip::for_enabled(&label);
        card.popup = position_beside(card.popup, &label);
        card.show(|ui| glossary_card(ui, request.entry, &here));
    }
    let Some(request) = glossary_label::take_opened(ctx) else {
        return;
    };
    // The label disappears when something else is selected.
    let Some(label) = ctx.read_response(request.label) else {
        return;
    };
    let toggle = request.is_new.then_some(SetOpenCommand::Toggle);
    let card = Popup::from_response(&label)
        .open_memory(toggle)
        .close_behavior(PopupCloseBehavior::CloseOnClickOutside);
    let card = position_beside(card, &label);
    let id = card.get_id();
    card.show(|ui| glossary_card(ui, request.entry, &here));
    if Popup::is_id_open(ctx, id) {
        let is_new = false;
        glossary_label::keep_open(ctx, GlossaryCardRequest { is_new, ..request });
    }
}

/// Places the card below a label, or to its left at the window's right edge, where it would otherwise cover the facts
/// below.
fn position_beside<'a>(card: Popup<'a>, label: &Response) -> Popup<'a> {
    let ctx = &label.ctx;
    let right = ctx.content_rect().right();
    let align = if label.rect.left() + size::GLOSSARY_CARD > right {
        RectAlign::LEFT_START
    } else {
        RectAlign::BOTTOM_START
    };
    let frame = Frame::popup(&ctx.global_style()).inner_margin(Margin::same(space::M as i8));
    card.align(align).gap(space::S).frame(frame)
}
