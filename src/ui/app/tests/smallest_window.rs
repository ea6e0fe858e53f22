//! Every view and dialog works in the smallest window, which is a Full HD screen at 200 %.

use egui::{Context, Vec2};

use crate::harness::{Window, a_second_later, save_screenshot};
use crate::legibility;

pub const SMALLEST: Vec2 = Vec2::new(960.0, 540.0);

/// Describes how the open dialog reaches beyond the window, if it does.
pub fn dialog_overflow(ctx: &Context) -> Option<String> {
    let dialog = ctx.memory(|memory| memory.area_rect(memory.top_modal_layer()?.id))?;
    let window = ctx.content_rect();
    let fits = window.expand(1.0).contains_rect(dialog);
    (!fits).then(|| format!("the dialog takes {dialog:?} of {window:?}"))
}

/// Shrinks the window, and fails if its dialog no longer fits or a text is illegible.
pub fn check_when_smallest(window: &mut Window, view: &str) {
    window.set_size(SMALLEST);
    a_second_later(window);
    save_screenshot(window, view, false, SMALLEST);

    let mut faults = legibility::problems(window);
    faults.extend(dialog_overflow(&window.ctx));
    assert!(faults.is_empty(), "{view} in {SMALLEST:?}: {faults:#?}");
}
