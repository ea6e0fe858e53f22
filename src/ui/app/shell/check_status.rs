//! A box below the view during `klar check` and in its recordings: the scenario, and then the verdict. In a failed
//! test's recording, it has the test's name and message.

use egui::{Color32, RichText, ScrollArea, Ui};
use klar_model::{CheckPhase, one_line};
use klar_source::recording::FailedTest;
use klar_widgets as widgets;
use klar_widgets::bidi::wrapped_label;
use klar_widgets::status_line::frame;
use klar_widgets::theme::{self, ColorTheme, space};

use crate::context::ViewContext;

/// The height, in points, beyond which the details scroll.
const DETAILS_HEIGHT: f32 = 120.0;

pub fn draw(ui: &mut Ui, view: &ViewContext<'_>) {
    if let Some(test) = &view.recording.appendix().failed_test {
        return draw_failed_test(ui, test);
    }

    let Some(status) = &view.snapshot.check else {
        return;
    };
    let theme = ColorTheme::of(ui);
    let color = match status.phase {
        CheckPhase::Running => theme.accent,
        CheckPhase::Passed => theme.ok,
        CheckPhase::Failed => theme.bad,
    };
    draw_box(ui, color, &one_line(&status.headline), |ui| {
        widgets::paragraph(ui, &one_line(&status.details));
    });
}

fn draw_failed_test(ui: &mut Ui, test: &FailedTest) {
    let headline = match test.title.as_str() {
        "" if test.message.is_empty() => return,
        "" => "Test failed".to_owned(),
        title => format!("Test failed: {title}"),
    };

    let color = ColorTheme::of(ui).bad;
    draw_box(ui, color, &headline, |ui| {
        if !test.message.is_empty() {
            // Assertions align their differences in columns.
            wrapped_label(ui, RichText::new(&test.message).font(theme::mono_small()));
        }
    });
}

fn draw_box(ui: &mut Ui, color: Color32, headline: &str, details: impl FnOnce(&mut Ui)) {
    frame(ui, color).show(ui, |ui| {
        ui.set_width(ui.available_width());
        ui.spacing_mut().item_spacing.y = space::XS;
        wrapped_label(
            ui,
            RichText::new(headline).font(theme::heading()).color(color),
        );
        let area = ScrollArea::vertical()
            .id_salt("check")
            .auto_shrink([false, true]);
        area.max_height(DETAILS_HEIGHT).show(ui, details);
    });
    ui.add_space(space::S);
}
