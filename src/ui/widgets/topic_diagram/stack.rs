//! A column of cards that share its height evenly, and scroll if they would get too low.

use std::ops::Range;

use egui::{Id, Rangef, Rect, ScrollArea, Ui, UiBuilder};

use super::motion::DiagramMotion;
use crate::theme::{size, space};

/// Among many cards, a tall one still gets this share of the column, and the others scroll.
const MIN_TALL_SHARE: f32 = 0.75;

/// Where a column's cards are, measured from its top.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct StackLayout {
    count: usize,
    pitch: f32,
    most: f32,
    /// The index of one card that is taller than the others, and its pitch.
    tall: Option<(usize, f32)>,
}

impl StackLayout {
    /// The distance from one card to the next is at least `least`. Beyond `most`, only the gaps grow.
    pub fn new(height: f32, count: usize, [least, most]: [f32; 2]) -> StackLayout {
        let pitch = (height / count.max(1) as f32).floor().max(least);
        StackLayout {
            count,
            pitch,
            most,
            tall: None,
        }
    }

    /// Like [`Self::new`], with one card that gets the height that it wants, or most of the column.
    pub fn with_tall(
        height: f32,
        count: usize,
        [least, most]: [f32; 2],
        index: usize,
        wanted: f32,
    ) -> StackLayout {
        assert!(index < count);
        let others = count - 1;
        let spare = (height - others as f32 * least).max(height * MIN_TALL_SHARE);
        let tall = wanted.min(spare).max(least).floor();
        StackLayout {
            count,
            tall: Some((index, tall)),
            ..StackLayout::new(height - tall, others, [least, most])
        }
    }

    /// Where the room of a card begins.
    fn top(&self, index: usize) -> f32 {
        let tall_before = self.tall.filter(|(tall, _)| *tall < index);
        self.pitch * index as f32 + tall_before.map_or(0.0, |(_, pitch)| pitch - self.pitch)
    }

    pub fn height(&self) -> f32 {
        self.top(self.count)
    }

    pub fn span(&self, index: usize) -> Rangef {
        let room = Rangef::new(self.top(index), self.top(index + 1));
        let gap = (self.pitch / space::L)
            .clamp(size::LINE_STRONG, space::M)
            .floor();
        let is_tall = self.tall.is_some_and(|(tall, _)| tall == index);
        let excess = if is_tall {
            0.0
        } else {
            (self.pitch - self.most).max(0.0)
        };
        room.shrink((gap + excess) / 2.0)
    }

    /// The cards that lie in this part of the column.
    pub fn within(&self, y: Rangef) -> Range<usize> {
        // The tall card shifts those after it, by less than its own height.
        let shift = self.tall.map_or(0.0, |(_, pitch)| pitch);
        let from = ((y.min - shift) / self.pitch) as usize;
        let first = (from..self.count)
            .find(|index| self.top(index + 1) > y.min)
            .unwrap_or(self.count);
        let end = (first..self.count)
            .find(|index| self.top(*index) >= y.max)
            .unwrap_or(self.count);
        first..end
    }
}

/// Where a card is on its way to `span`.
pub fn glide_span(motion: &mut DiagramMotion, id: Id, span: Rangef) -> Rangef {
    let top = motion.glide_length(id.with("top"), span.min);
    let height = motion.glide_length(id.with("height"), span.span());
    Rangef::new(top, top + height)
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
