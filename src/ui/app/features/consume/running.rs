//! The buttons that act on one of klar's own consumers, and the consume panel's footer.

use egui::{Align, Layout, Ui};
use klar_diagnosis::deliveries::LagSum;
use klar_model::{
    Command, ConsumerOutput, ConsumerRequest, ConsumerSnapshot, ConsumerState, Isolation,
};
use klar_query::added_clients::member_like;
use klar_query::consumers::{AnyConsumer, ConsumerAction, assignment_text, available_actions};
use klar_query::empty_state::no_records_consumed;
use klar_query::format;
use klar_query::transactions::uses_transactions;
use klar_widgets as widgets;
use klar_widgets::status_line::with_accessible_name;
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::query::{committed_lag, membership_text};
use super::{seek, share_consumers, state};
use crate::components::consumer_operations::perform;
use crate::components::remedies;
use crate::context::ViewContext;
use crate::context::state::SelectedItem;

/// Adds the consume panel's buttons to a line. *Crash* is in the inspector.
pub fn add_panel_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, consumer: AnyConsumer<'_>) {
    ui.spacing_mut().item_spacing.x = space::XS;
    ui.spacing_mut().interact_size.y = size::CONTROL;
    match consumer {
        AnyConsumer::Share(own) => {
            share_consumers::add_record_buttons(ui, view, own);
            share_consumers::add_consumer_buttons(ui, view, own);
        }
        AnyConsumer::Regular(own) if can_commit_or_seek(own) => {
            let toggle = match own.state {
                ConsumerState::Paused => ConsumerAction::Resume,
                _ => ConsumerAction::Pause,
            };
            add_button(ui, view, consumer, toggle);
            if own.plan.group().is_some() {
                let name = format!("Commit consumer {}", consumer.number());
                let button = with_accessible_name(widgets::button(ui, "Commit"), &name);
                if button
                    .on_hover_text("Commits what it has processed.")
                    .clicked()
                {
                    commit(view, own.id);
                }
            }
            seek::draw_menu(ui, view, own.id);
            add_button(ui, view, consumer, ConsumerAction::Stop);
        }
        AnyConsumer::Regular(_) => add_buttons(ui, view, consumer),
    }

    if consumer.group().is_some() && consumer.state().is_alive() {
        let name = format!("Add a member like consumer {}", consumer.number());
        let button = with_accessible_name(widgets::button(ui, "Add a member"), &name);
        if button
            .on_hover_text("Starts another consumer in this group, with the same settings.")
            .clicked()
        {
            add_member(view, consumer);
        }
    }
}

pub fn can_commit_or_seek(consumer: &ConsumerSnapshot) -> bool {
    matches!(
        consumer.state,
        ConsumerState::Running | ConsumerState::Paused
    )
}

pub fn commit(view: &mut ViewContext<'_>, id: u64) {
    view.send(Command::Consumer(ConsumerRequest::Commit { id }));
}

pub fn add_member(view: &mut ViewContext<'_>, consumer: AnyConsumer<'_>) {
    state::start(view, member_like(consumer, None));
}

pub fn draw_footer(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    consumer: AnyConsumer<'_>,
    output: Option<&ConsumerOutput>,
) {
    ui.spacing_mut().interact_size.y = size::LINK_ROW;
    let (counts, mut details) = match consumer {
        AnyConsumer::Share(own) => share_consumers::footer_texts(view, own),
        AnyConsumer::Regular(own) => {
            draw_idle_reason(ui, view, own);
            // A remote cluster reports the offsets of visible topics only.
            own.partitions
                .iter()
                .for_each(|owned| view.mark_topic_visible(&owned.topic));
            let mut details = membership_text(view.snapshot, view.now, own);
            if own.state.is_alive() {
                details = format!("{details} · {}", assignment_text(own));
            }
            // A consumer is not told which records were aborted, so its lines cannot mark them.
            if own.isolation == Isolation::ReadUncommitted && uses_transactions(view.snapshot) {
                details = format!("read_uncommitted includes aborted records · {details}");
            }
            (counts_text(view, own, output), details)
        }
    };
    if let Some(left_out @ 1..) = output.map(|output| output.left_out) {
        details = format!(
            "{} left out · {details}",
            format::pluralize(left_out, "earlier line")
        );
    }

    let colors = ColorTheme::of(ui);
    ui.horizontal(|ui| {
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            let name = format!("Inspect consumer {}", consumer.number());
            if with_accessible_name(widgets::small_link(ui, "Inspect"), &name).clicked() {
                view.state.select(SelectedItem::Consumer(consumer.id()));
            }
            ui.with_layout(Layout::left_to_right(Align::Center), |ui| {
                widgets::elided_label(ui, &counts, theme::small(), colors.text);
                if ui.available_width() >= size::COLUMN_MIN {
                    widgets::elided_label(ui, &details, theme::small(), colors.muted);
                }
            });
        });
    });
}

/// `187 read · 184 committed · lag 3`. The counts come first, because "committed 184" is an offset elsewhere.
fn counts_text(
    view: &ViewContext<'_>,
    consumer: &ConsumerSnapshot,
    output: Option<&ConsumerOutput>,
) -> String {
    let mut parts = vec![format!("{} read", format::count(consumer.records))];
    if let Some(output) = output.filter(|_| consumer.plan.group().is_some()) {
        parts.push(format!(
            "{} committed",
            format::count(output.committed_records)
        ));
    }
    if consumer.state == ConsumerState::Crashed && consumer.in_hand > 0 {
        parts.push(format!("{} unprocessed", format::count(consumer.in_hand)));
    }
    let lag = committed_lag(consumer, view.snapshot).filter(|_| consumer.state.is_alive());
    parts.extend(lag.map(LagSum::labelled));
    parts.join(" · ")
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

/// Adds the buttons that pause, crash, stop or restart a consumer to a line.
pub fn add_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, consumer: AnyConsumer<'_>) {
    for action in available_actions(consumer.state()) {
        // A share consumer has *Hang* in this line, which looks the same to its group as a pause.
        if !matches!(
            (action, consumer),
            (ConsumerAction::Pause, AnyConsumer::Share(_))
        ) {
            add_button(ui, view, consumer, *action);
        }
    }
}

fn add_button(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    consumer: AnyConsumer<'_>,
    action: ConsumerAction,
) {
    let button = match action {
        ConsumerAction::Crash => widgets::danger_button(ui, action.label()),
        _ => widgets::button(ui, action.label()),
    };
    let name = format!("{} consumer {}", action.label(), consumer.number());
    if with_accessible_name(button, &name)
        .on_hover_text(consumer.tooltip(action))
        .clicked()
    {
        match action {
            ConsumerAction::StartAgain => state::start(view, consumer.restart_command()),
            _ => perform(view, consumer, action),
        }
    }
}
