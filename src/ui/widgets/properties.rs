//! A property list: labels on the left, explained if they are glossary terms, and selectable, wrapping values on the
//! right.

use egui::{Color32, FontId, Label, Response, RichText, Ui, Vec2, pos2, vec2};
use klar_query::format;

use crate::theme::{self, ColorTheme, size, space};

/// Adds rows to a property list.
pub struct PropertyList<'a> {
    ui: &'a mut Ui,
    internal_ids: Vec<(&'static str, String)>,
    has_fields: bool,
}

/// Draws a property list.
pub fn property_list(ui: &mut Ui, rows: impl FnOnce(&mut PropertyList<'_>)) {
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = space::XS;
        let mut list = PropertyList {
            ui,
            internal_ids: Vec::new(),
            has_fields: false,
        };
        rows(&mut list);
        list.draw_internal_ids();
    });
}

impl PropertyList<'_> {
    /// A value in the fixed-width font, for numbers, offsets, ids and bytes.
    pub fn mono(&mut self, label: &str, value: &str) {
        let color = ColorTheme::of(self.ui).text;
        self.row(label, value, theme::mono(), color);
    }

    /// A generated id that is rarely needed. It is folded away at the end of the list.
    pub fn internal_id(&mut self, label: &'static str, value: &str) {
        self.internal_ids.push((label, value.to_owned()));
    }

    fn draw_internal_ids(self) {
        if self.internal_ids.is_empty() {
            return;
        }
        crate::fold(self.ui, crate::INTERNAL_IDS, false, |ui| {
            property_list(ui, |facts| {
                for (label, value) in &self.internal_ids {
                    facts.mono(label, value);
                }
            });
        });
    }

    /// A value in words.
    pub fn text(&mut self, label: &str, value: &str) {
        let color = ColorTheme::of(self.ui).text;
        self.row(label, value, theme::body(), color);
    }

    /// A fixed-width value in a health colour.
    pub fn coloured(&mut self, label: &str, value: &str, color: Color32) {
        self.row(label, value, theme::mono(), color);
    }

    /// Words on one line, cut with an ellipsis where they do not fit.
    pub fn one_line(&mut self, label: &str, value: &str) {
        self.custom(label, |ui| elided_line(ui, value, value, theme::body()));
    }

    /// A path on one line, shortened from the start if necessary.
    pub fn path(&mut self, label: &str, value: &str) {
        self.custom(label, |ui| {
            let advance = theme::font::MONO * theme::font::MONO_ADVANCE;
            let chars = (ui.available_width() / advance) as usize;
            elided_line(ui, &format::path_end(value, chars), value, theme::mono());
        });
    }

    /// Text drawn by the caller.
    pub fn custom(&mut self, label: &str, value: impl FnOnce(&mut Ui)) {
        let line = self.ui.fonts_mut(|fonts| fonts.row_height(&theme::body()));
        self.pair(label, line, value);
    }

    /// Controls drawn by the caller: the label is level with the text in the first of them.
    pub fn field(&mut self, label: &str, value: impl FnOnce(&mut Ui)) {
        self.has_fields = true;
        self.pair(label, size::CONTROL, value);
    }

    fn pair(&mut self, label: &str, height: f32, value: impl FnOnce(&mut Ui)) {
        self.ui.horizontal_top(|ui| {
            let cell = vec2(size::FACT_LABEL, height);
            if self.has_fields {
                crate::field_label(ui, label, cell);
            } else {
                crate::term_cell(ui, label, theme::body(), ColorTheme::of(ui).muted, cell);
            }
            ui.vertical(value);
        });
    }

    fn row(&mut self, label: &str, value: &str, font: FontId, color: Color32) {
        if crate::is_folded(self.ui.ctx(), label) {
            return;
        }
        self.custom(label, |ui| {
            crate::bidi::wrapped_label(ui, RichText::new(value).font(font).color(color));
        });
    }
}

/// Draws `text` on one line, with the complete `value` as its tooltip if it is shortened.
fn elided_line(ui: &mut Ui, text: &str, value: &str, font: FontId) {
    let color = ColorTheme::of(ui).text;
    let galley = crate::elided(ui, text, font, color, ui.available_width());
    let cut = galley.elided || text != value;
    let shown = ui.add(Label::new(galley));
    shown.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Label, true, value));
    if cut {
        shown.on_hover_text(value);
    }
}

/// A name of one line in a cell of fixed size, cut with an ellipsis where it does not fit.
pub fn name_cell(ui: &mut Ui, name: &str, font: FontId, ink: Color32, cell: Vec2) -> Response {
    let galley = crate::elided(ui, name, font, ink, cell.x);
    let (rect, response) = ui.allocate_exact_size(cell, egui::Sense::hover());
    let at = pos2(rect.left(), rect.center().y - galley.size().y / 2.0);
    ui.painter().galley(at, galley, ink);
    response.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Label, true, name));
    response
}
