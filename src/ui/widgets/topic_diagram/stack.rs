//! A column of cards that share its height evenly, and scroll if they would get too low.

use std::ops::Range;

use egui::{Id, Rangef, Rect, ScrollArea, Ui, UiBuilder};

use crate::theme::{size, space};

/// Where a column's cards are, measured from its top.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct StackLayout {
    count: usize,
    pitch: f32,
    card_height: f32,
}

impl StackLayout {
    /// `limits` are the least and the greatest distance from one card to the next that decides a card's height.
    pub fn new(height: f32, count: usize, [least, most]: [f32; 2]) -> StackLayout {
        let pitch = (height / count.max(1) as f32).floor().max(least);
        let gap = (pitch / space::L)
            .clamp(size::LINE_STRONG, space::M)
            .floor();
        StackLayout {
            count,
            pitch,
            card_height: pitch.min(most) - gap,
        }
    }

    pub fn height(&self) -> f32 {
        self.pitch * self.count as f32
    }

    pub fn span(&self, index: usize) -> Rangef {
        let top = self.pitch * index as f32 + (self.pitch - self.card_height) / 2.0;
        Rangef::new(top, top + self.card_height)
    }

    /// The cards that lie in this part of the column.
    pub fn within(&self, y: Rangef) -> Range<usize> {
        let end = ((y.max / self.pitch).ceil() as usize).min(self.count);
        ((y.min / self.pitch) as usize).min(end)..end
    }
}

/// The part of a column that is in view.
pub struct StackView {
    column: Rect,
    /// Where the column's top is after scrolling.
    top: f32,
    /// Measured from that top.
    pub visible: Rangef,
}

impl StackView {
    pub fn place(&self, span: Rangef) -> Rect {
        let top = (self.top + span.min).round();
        Rect::from_x_y_ranges(self.column.x_range(), top..=top + span.span().round())
    }

    /// Whether a wire can end at a card.
    pub fn shows_middle_of(&self, card: Rect) -> bool {
        self.column.contains(card.center())
    }
}

pub fn show(
    ui: &mut Ui,
    id: Id,
    column: Rect,
    height: f32,
    draw: impl FnOnce(&mut Ui, &StackView),
) {
    if height <= 0.0 || !column.is_positive() {
        return;
    }

    let ui = &mut ui.new_child(UiBuilder::new().max_rect(column).scope_id(id));
    let list = ScrollArea::vertical()
        .auto_shrink(false)
        .min_scrolled_height(0.0);
    list.show_viewport(ui, |ui, viewport| {
        ui.set_height(height);
        let view = StackView {
            column,
            top: ui.max_rect().top(),
            visible: viewport.y_range(),
        };
        draw(ui, &view);
    });
}
