//! klar's own consumers as the consume panel lists them: each one's state, last records and actions.

use egui::{Align, Layout, Role, Ui, WidgetInfo};
use klar_model::ConsumerSnapshot;
use klar_query::consumers::{
    AnyConsumer, ConsumerAction, assignment_text, available_actions, membership_text, stats_text,
};
use klar_query::empty_state::no_records_consumed;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, space};

use super::share_consumers;
use crate::components::consumer_operations::perform;
use crate::components::own_consumer::{draw_records, state_badge};
use crate::components::remedies;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

const RECORDS_PER_CONSUMER: usize = 2;

/// Draws all consumers, the running ones first. Returns true if there is none and the user wants to start one.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) -> bool {
    let (alive, ended): (Vec<_>, Vec<_>) =
        AnyConsumer::all(view.snapshot).partition(|one| one.state().is_alive());
    if alive.is_empty() && ended.is_empty() {
        widgets::paragraph(ui, "None of klar's own consumers are running.");
        return widgets::link(ui, "Start one").clicked();
    }
    for consumer in alive.into_iter().chain(ended.into_iter().rev()) {
        widgets::card(ui, |ui| {
            ui.set_width(ui.available_width());
            ui.spacing_mut().item_spacing.y = space::XS / 2.0;
            // Text lines are only as high as their text; buttons keep their own height.
            ui.spacing_mut().interact_size.y = 0.0;
            match consumer {
                AnyConsumer::Regular(consumer) => draw_card(ui, view, consumer),
                AnyConsumer::Share(consumer) => share_consumers::draw_card(ui, view, consumer),
            }
        });
    }
    false
}

fn draw_card(ui: &mut Ui, view: &mut ViewContext<'_>, consumer: &ConsumerSnapshot) {
    ui.horizontal(|ui| {
        if widgets::link(ui, &format!("Consumer {}", consumer.id)).clicked() {
            view.state.select(SelectedItem::Consumer(consumer.id));
        }
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            state_badge(ui, consumer.state);
        });
    });
    let lines = [
        membership_text(view.snapshot, view.now, consumer),
        assignment_text(consumer),
        stats_text(view.snapshot, view.consumer_rate(consumer), consumer),
    ];
    let width = ui.available_width();
    for (line, mono) in lines.into_iter().zip([false, false, true]) {
        let theme = ColorTheme::of(ui);
        let (font, ink) = if mono {
            (theme::mono_small(), theme.text)
        } else {
            (theme::small(), theme.muted)
        };
        let galley = widgets::elided(ui, &line, font, ink, width);
        let is_truncated = galley.elided;
        let shown = ui.add(egui::Label::new(galley));
        shown.widget_info(|| WidgetInfo::labeled(Role::Label, true, &line));
        if is_truncated {
            shown.on_hover_text(line);
        }
    }
    if consumer.state.is_alive() {
        let newest = &consumer.newest[..consumer.newest.len().min(RECORDS_PER_CONSUMER)];
        draw_records(ui, view, newest);
        draw_idle_reason(ui, view, consumer);
    }
    if let Some(error) = &consumer.last_error {
        widgets::small_wrapped(ui, &format!("{}: {}", error.name, error.sentence()));
    }
    draw_buttons(ui, view, consumer);
}

/// If a consumer has read nothing, explains why and offers a remedy.
pub fn draw_idle_reason(ui: &mut Ui, view: &mut ViewContext<'_>, consumer: &ConsumerSnapshot) {
    let reason = no_records_consumed(view.snapshot, consumer);
    let Some(reason) = reason.filter(|_| !view.state.lesson.hides_diagnosis) else {
        return;
    };
    let can = remedies::is_available(view, &reason.remedy);
    if widgets::compact_empty_state(ui, &reason, can) && !remedies::apply(view, &reason.remedy) {
        remedies::read_from_the_start(view, consumer);
    }
}

/// Draws the buttons that act on a consumer.
pub fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, consumer: &ConsumerSnapshot) {
    ui.add_space(space::XS);
    ui.horizontal_wrapped(|ui| {
        ui.spacing_mut().item_spacing.x = space::XS;
        add_buttons(ui, view, AnyConsumer::Regular(consumer));
    });
}

/// Adds the buttons that pause, crash, remove or restart a consumer to a line.
pub fn add_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, consumer: AnyConsumer<'_>) {
    for act in available_actions(consumer.state()) {
        let button = match (act, consumer) {
            // A share consumer hangs instead, which looks the same to its group.
            (ConsumerAction::Pause, AnyConsumer::Share(_)) => continue,
            (ConsumerAction::Crash, _) => widgets::danger_button(ui, act.label()),
            _ => widgets::button(ui, act.label()),
        };
        let name = format!("{} consumer {}", act.label(), consumer.id());
        button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
        if button.on_hover_text(consumer.tooltip(*act)).clicked() {
            perform(view, consumer, *act);
        }
    }
}
