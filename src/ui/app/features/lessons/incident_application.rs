//! The side panel's page for an application of an incident: its settings, its buttons and its output.

use egui::{Align, Label, Layout, RichText, Ui, vec2};
use klar_lessons::{ApplicationKind, ApplicationSetting, LessonRun, OutputKind, OutputLine};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::drop_down::drop_down;
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::incident::IncidentState;
use super::incident_measures::{CHOICE_WIDTH, FIXED_SETTING_HEIGHT};
use super::state::LessonController;
use crate::context::ViewContext;

/// A setting with a longer choice gets the rest of its row.
const SHORT_CHOICE_BYTES: usize = 8;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, run: &LessonRun, index: usize) {
    let (application, state) = (
        &run.lesson().applications[index],
        run.application_state(index),
    );
    widgets::paragraph(ui, &run.text(&application.about));

    ui.add_enabled_ui(view.present.is_none(), |ui| {
        ui.spacing_mut().item_spacing.y = space::XS / 2.0;
        for (nth, setting) in application.settings.iter().enumerate() {
            let chosen = draw_setting(ui, setting, state.chosen[nth]);
            if chosen != state.chosen[nth]
                && let Some(run) = view.state.features.get_mut::<LessonController>().run_mut()
            {
                run.choose_setting(index, nth, chosen);
            }
        }
    });
    ui.horizontal(|ui| draw_buttons(ui, view, run, index));

    widgets::heading(ui, "Output, newest first");
    if view.present.is_some() {
        widgets::small_wrapped(ui, "Return to the present to see it.");
    } else if state.output.is_empty() {
        widgets::small_wrapped(ui, "It has not run yet.");
    } else {
        draw_output(ui, &state.output);
    }
}

/// Draws one row, and returns the index of its choice.
fn draw_setting(ui: &mut Ui, setting: &ApplicationSetting, mut chosen: usize) -> usize {
    let is_fixed = setting.choices.len() == 1;
    let height = if is_fixed {
        FIXED_SETTING_HEIGHT
    } else {
        size::CONTROL
    };
    let (theme, current) = (ColorTheme::of(ui), &setting.choices[chosen].label);

    let row = vec2(ui.available_width(), height);
    ui.allocate_ui_with_layout(row, Layout::left_to_right(Align::Center), |ui| {
        widgets::small(ui, setting.label);
        if is_fixed {
            ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
                widgets::elided_label(ui, current, theme::body(), theme.text);
            });
            return;
        }

        let width = ui.available_width().min(CHOICE_WIDTH);
        let has_long_choice = setting
            .choices
            .iter()
            .any(|choice| choice.label.len() > SHORT_CHOICE_BYTES);
        if !has_long_choice {
            ui.add_space(ui.available_width() - width);
        }
        drop_down(ui, setting.label, current, ui.available_width(), |ui| {
            for (nth, choice) in setting.choices.iter().enumerate() {
                let note = if nth == setting.initial {
                    " (original)"
                } else {
                    ""
                };
                let label = format!("{}{note}", choice.label);
                if ui.selectable_value(&mut chosen, nth, label).clicked() {
                    ui.close();
                }
            }
        });
    });
    chosen
}

fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, run: &LessonRun, index: usize) {
    let (application, state) = (
        &run.lesson().applications[index],
        run.application_state(index),
    );
    let consumers = run.application_consumers(index, view.snapshot);
    let producer = run.application_producer(index, view.snapshot);
    let is_running = consumers.iter().any(|consumer| consumer.state.is_alive())
        || producer.is_some_and(|producer| producer.running);
    let is_ready = view.present.is_none() && run.can_control_applications();

    // Stop comes first, so that it stays in place when the other label changes.
    let stops = application.kind == ApplicationKind::Consumer
        && widgets::button_if(
            ui,
            is_ready && is_running,
            "Stop",
            "It cannot be stopped at the moment",
        )
        .clicked();
    let start = if is_running { "Restart" } else { "Start" };
    let starts = widgets::primary_button_if(ui, is_ready, start).clicked();
    if state.chosen != state.applied {
        widgets::elided_label(
            ui,
            "Not applied yet",
            theme::body(),
            ColorTheme::of(ui).warning,
        );
    }

    if !stops && !starts {
        return;
    }
    let Some(run) = view.state.features.get_mut::<LessonController>().run_mut() else {
        return;
    };
    let change = if stops {
        run.stop_application(index);
        "Stop"
    } else {
        run.restart_application(index);
        start
    };
    view.state.features.get_mut::<IncidentState>().last_change =
        Some(format!("{change} `{}`", application.name));
}

fn draw_output(ui: &mut Ui, lines: &[OutputLine]) {
    let theme = ColorTheme::of(ui);
    ui.spacing_mut().item_spacing.y = space::XS;

    for line in lines.iter().rev() {
        let color = match line.kind {
            OutputKind::Status => theme.muted,
            OutputKind::Record => theme.text,
            OutputKind::Error => theme.bad,
        };
        let label = Label::new(
            RichText::new(&line.text)
                .font(theme::mono_small())
                .color(color),
        );

        // Records keep arriving, and would move the other lines if their heights differed.
        let label = if line.kind == OutputKind::Record {
            label.truncate()
        } else {
            label.wrap()
        };
        ui.add(label.selectable(true))
            .on_hover_text(format::time_of_day(line.time));
    }
}
