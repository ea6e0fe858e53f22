//! Where a row's cards and marks are, in points.

use egui::Rect;
use klar_base::ids::Offset;

use super::slots::LogSlots;
use crate::theme::space;

pub struct StripGeometry {
    pub slots: LogSlots,
    pub capacity: usize,
    pub cards: Rect,
    /// The distance from one card to the next.
    pub pitch: f32,
    pub has_bracket_line: bool,
    pub has_offset_line: bool,
    pub has_note_line: bool,
    /// Where the flags' labels begin, if they have room.
    pub flags_top: Option<f32>,
}

impl StripGeometry {
    /// `position` and `width` are measured in cards.
    pub fn slot_rect(&self, position: f32, width: f32) -> Rect {
        let left = (self.cards.left() + self.pitch * position).round();
        self.cards
            .with_min_x(left)
            .with_max_x(left + self.pitch * width - space::XS)
    }

    /// A pole stands in the gap before its record.
    pub fn pole_x(&self, offset: Offset) -> f32 {
        (self.cards.left() + self.pitch * self.slots.position_of(offset.0) - space::XS / 2.0)
            .round()
    }

    pub fn offset_at(&self, x: f32) -> Offset {
        let position = (x - self.cards.left() + space::XS / 2.0) / self.pitch;
        Offset(self.slots.offset_at(position))
    }
}
