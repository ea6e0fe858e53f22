//! A box above the view during `klar check` and in its recordings: the scenario, and then the verdict.

use egui::{Label, RichText, ScrollArea, Ui};
use klar_model::{CheckPhase, one_line};
use klar_widgets as widgets;
use klar_widgets::status_line::frame;
use klar_widgets::theme::{self, ColorTheme, space};

use crate::context::ViewContext;

/// The height, in points, beyond which the details scroll.
const DETAILS_HEIGHT: f32 = 72.0;

pub fn draw(ui: &mut Ui, view: &ViewContext<'_>) {
    let Some(status) = &view.snapshot.check else {
        return;
    };
    let theme = ColorTheme::of(ui);
    let color = match status.phase {
        CheckPhase::Running => theme.accent,
        CheckPhase::Passed => theme.ok,
        CheckPhase::Failed => theme.bad,
    };
    frame(ui, color).show(ui, |ui| {
        ui.set_width(ui.available_width());
        ui.spacing_mut().item_spacing.y = space::XS;
        let heading = RichText::new(one_line(&status.headline)).font(theme::heading());
        ui.add(Label::new(heading.color(color)).wrap());
        let area = ScrollArea::vertical().id_salt("check");
        area.max_height(DETAILS_HEIGHT)
            .show(ui, |ui| widgets::paragraph(ui, &one_line(&status.details)));
    });
    ui.add_space(space::S);
}
