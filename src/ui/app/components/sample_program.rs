//! A sample program, and how to install its client library.

use egui::{CornerRadius, Frame, Label, Margin, RichText, ScrollArea, Ui};
use klar_query::snippets::SNIPPETS;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, radius, space};

const CODE_MIN_HEIGHT: f32 = 120.0;

/// Says how to get the client with this name.
pub fn draw_install_hint(ui: &mut Ui, client: &str) {
    let install = SNIPPETS[snippet_index(client)].install;
    ui.horizontal(|ui| {
        widgets::muted(ui, "Install");
        ui.add(Label::new(RichText::new(install).font(theme::mono())).selectable(true));
    });
}

/// Draws a program, which scrolls if it needs more than `height`.
pub fn draw_code(ui: &mut Ui, program: &str, height: f32) {
    let theme = ColorTheme::of(ui);
    Frame::new()
        .fill(theme.window)
        .stroke(theme.hairline())
        .corner_radius(CornerRadius::same(radius::CONTROL))
        .inner_margin(Margin::same(space::M as i8))
        .show(ui, |ui| {
            // Every language gets the same height, so that the buttons stay in place and inside the window.
            let height = height.max(CODE_MIN_HEIGHT);
            ScrollArea::vertical()
                .max_height(height)
                .min_scrolled_height(height)
                .auto_shrink([false, false])
                .show(ui, |ui| {
                    ui.add(
                        Label::new(RichText::new(program).font(theme::mono()).color(theme.text))
                            .wrap()
                            .selectable(true),
                    );
                });
        });
}

pub fn snippet_index(name: &str) -> usize {
    SNIPPETS
        .iter()
        .position(|snippet| snippet.name == name)
        .unwrap_or(0)
}
