//! The card that floats above the window.

use egui::{CornerRadius, Frame, Margin};

use crate::theme::{ColorTheme, radius, size, space};

pub fn frame(theme: &ColorTheme, edge: egui::Color32) -> Frame {
    Frame::new()
        .fill(theme.card)
        .stroke(egui::Stroke::new(size::LINE, edge))
        .corner_radius(CornerRadius::same(radius::CARD))
        .inner_margin(Margin::symmetric(space::M as i8, space::S as i8))
}
