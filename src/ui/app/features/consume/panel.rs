//! The consume panel: starts group members or standalone consumers that klar runs itself.

use egui::{
    Color32, ComboBox, Frame, Label, Panel, Response, RichText, Role, ScrollArea, Ui, WidgetInfo,
    vec2,
};
use klar_model::{AutoOffsetReset, ClassicAssignor, Isolation};
use klar_query::any_group::AnyGroup;
use klar_query::consumers::{AnyConsumer, isolation_description};
use klar_query::format;
use klar_query::time::field_hint;
use klar_widgets as widgets;
use klar_widgets::drop_down::combo;
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::form::{CommitChoice, ConsumeForm, ConsumeFrom, ConsumePanelPage, ConsumerKind};
use super::state::ConsumePanelState;
use super::{running, settings, share_consumers};
use crate::context::ViewContext;
use crate::context::sent_command::SentCommand;

const LABEL_WIDTH: f32 = 84.0;
/// The most names in the drop-downs beside the fields; others can be typed.
const MAX_OFFERED_NAMES: usize = 200;

/// Draws the panel in the inspector's place.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    // The form is taken out while it is drawn, so that the rest of the context can still be borrowed.
    let mut form = std::mem::take(&mut view.state.features.get_mut::<ConsumePanelState>().form);
    Panel::bottom("consume buttons")
        .frame(Frame::new())
        .show_separator_line(false)
        .show(ui, |ui| {
            widgets::divider(ui);
            draw_last_result(ui, view);
            draw_buttons(ui, view, &mut form);
        });
    draw_header(ui, view, &mut form);
    ScrollArea::vertical()
        .id_salt(("consume", form.page == ConsumePanelPage::New))
        .auto_shrink([false, false])
        .show(ui, |ui| {
            let width = ui.available_width() - space::M;
            ui.set_width(width);
            let before = form.clone();
            match form.page {
                ConsumePanelPage::New => draw_form(ui, view, &mut form),
                ConsumePanelPage::Running => {
                    if running::draw(ui, view) {
                        form.page = ConsumePanelPage::New;
                    }
                }
            }
            let ended = |sent: &SentCommand| !sent.is_pending();
            // The form has changed since it was sent, so the result no longer applies.
            if form != before
                && view
                    .state
                    .features
                    .get::<ConsumePanelState>()
                    .sent
                    .as_ref()
                    .is_some_and(ended)
            {
                view.state.features.get_mut::<ConsumePanelState>().sent = None;
            }
        });
    view.state.features.get_mut::<ConsumePanelState>().form = form;
}

fn draw_header(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ConsumeForm) {
    widgets::header(ui, "Consume", "klar's own consumers");
    let all = AnyConsumer::all(view.snapshot);
    let alive = all.filter(|consumer| consumer.state().is_alive()).count();
    let running = format!("Running ({})", format::count(alive as u64));
    let has_consumers = AnyConsumer::all(view.snapshot).next().is_some();
    let pages = [
        (ConsumePanelPage::New, "New".to_owned(), true),
        (ConsumePanelPage::Running, running, has_consumers),
    ];
    // The scope keeps the ids of the fields below when the tabs appear.
    ui.scope(|ui| {
        if has_consumers || form.page == ConsumePanelPage::Running {
            widgets::tabs_with_content(ui, &mut form.page, &pages);
            ui.add_space(space::S);
        }
    });
}

fn draw_form(ui: &mut Ui, view: &mut ViewContext<'_>, form: &mut ConsumeForm) {
    form.suggest_topic(view.snapshot);
    let kinds = [
        (ConsumerKind::Group, "In a group"),
        (ConsumerKind::Share, "Share group"),
        (ConsumerKind::Standalone, "Standalone"),
    ];
    ui.scope(|ui| {
        // The three fit on one line only with less padding.
        ui.spacing_mut().item_spacing.x = space::XS;
        ui.spacing_mut().button_padding.x = space::S - size::LINE_STRONG;
        widgets::choices(ui, &mut form.kind, &kinds);
    });
    match form.kind {
        ConsumerKind::Share => {
            group_field(ui, view, form);
            widgets::heading(ui, "Topics");
            topic_names_field(ui, view, form);
            widgets::divider(ui);
            labeled_row(ui, "Members", |ui| members_field(ui, form));

            share_consumers::draw_start_note(ui, view, form);
        }
        ConsumerKind::Group => {
            group_field(ui, view, form);
            topics_field(ui, view, form);
            widgets::divider(ui);
            labeled_row(ui, "Members", |ui| members_field(ui, form));
        }
        ConsumerKind::Standalone => {
            topic_field(ui, view, form);
            widgets::divider(ui);
            labeled_row(ui, "Partition", |ui| partition_field(ui, form));
            start_position_fields(ui, form, view.wall_time().as_ms());
            hint(ui, "Reads without a group and commits no offsets.");
        }
    }
    settings::draw(ui, view, form);
}

/// Draws a label and its control on one line.
pub fn labeled_row(ui: &mut Ui, label: &str, value: impl FnOnce(&mut Ui)) {
    ui.horizontal(|ui| {
        let cell = vec2(LABEL_WIDTH, size::CONTROL);
        widgets::term_cell(ui, label, theme::body(), ColorTheme::of(ui).muted, cell);
        value(ui);
    });
}

/// Draws a note below a control that explains its effect.
pub fn hint(ui: &mut Ui, text: &str) {
    widgets::small_wrapped(ui, text);
}

/// Draws a text field with a drop-down of names beside it. Returns the name that was chosen.
fn field_with_suggestions(
    ui: &mut Ui,
    text: &mut String,
    label: &str,
    list: &str,
    names: Vec<String>,
) -> Option<String> {
    let mut chosen = None;
    ui.horizontal(|ui| {
        let width = ui.available_width() - 2.0 * size::CONTROL;
        widgets::text_field(ui, text, label, width);
        ComboBox::from_id_salt(list)
            .selected_text("")
            .width(size::CONTROL)
            .height(size::MENU)
            .show_ui(ui, |ui| {
                for name in names {
                    if ui.selectable_label(false, &name).clicked() {
                        chosen = Some(name);
                    }
                }
            })
            .response
            .widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, list));
    });
    chosen
}

fn group_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ConsumeForm) {
    widgets::heading(ui, "Group");
    let wants_share = form.kind == ConsumerKind::Share;
    let groups = AnyGroup::all(view.snapshot);
    let groups = groups.filter(|group| matches!(group, AnyGroup::Share(_)) == wants_share);
    let groups = groups.take(MAX_OFFERED_NAMES);
    let groups = groups.map(|group| group.name().to_owned()).collect();
    if let Some(name) =
        field_with_suggestions(ui, &mut form.group, "Group id", "Choose a group", groups)
        && let Some(group) = AnyGroup::find(view.snapshot, &name)
    {
        form.prefill_for_group(group);
    }
    let known = AnyGroup::find(view.snapshot, form.group.trim());
    if let Some(group) = known {
        let members = group.member_count() as u64;
        let text = format!(
            "It has {}. What klar's member reads counts as read for the whole group.",
            format::pluralize(members, "member")
        );
        widgets::small_wrapped(ui, &text);
    }
}

fn topic_names(view: &ViewContext<'_>) -> Vec<String> {
    let topics = view.snapshot.topics.iter();
    let topics = topics
        .filter(|topic| !topic.internal)
        .take(MAX_OFFERED_NAMES);
    topics.map(|topic| topic.name.clone()).collect()
}

fn topics_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ConsumeForm) {
    ui.horizontal(|ui| {
        widgets::heading(ui, if form.by_pattern { "Pattern" } else { "Topics" });
        ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
            let (text, other) = if form.by_pattern {
                ("By name", false)
            } else {
                ("By pattern", true)
            };
            if widgets::link(ui, text).clicked() {
                form.by_pattern = other;
            }
        });
    });
    if form.by_pattern {
        let width = ui.available_width();
        widgets::text_field(ui, &mut form.pattern, "Topic name pattern", width)
            .on_hover_text("A regular expression that must match the whole topic name");
        return;
    }
    topic_names_field(ui, view, form);
}

fn topic_names_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ConsumeForm) {
    let names = topic_names(view);
    if let Some(name) = field_with_suggestions(ui, &mut form.topics, "Topics", "Add a topic", names)
    {
        form.add_topic(&name);
    }
    let missing = form.topic_names().into_iter();
    let missing: Vec<String> = missing.filter(|name| view.topic(name).is_none()).collect();
    if !missing.is_empty() {
        let text = format!(
            "Not created yet: {}. Consuming starts once it exists.",
            missing.join(", ")
        );
        widgets::small_wrapped(ui, &text);
    }
}

fn topic_field(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ConsumeForm) {
    widgets::heading(ui, "Topic");
    let names = topic_names(view);
    if let Some(name) =
        field_with_suggestions(ui, &mut form.topic, "Topic", "Choose a topic", names)
    {
        form.topic = name;
    }
    if !form.topic.is_empty() && view.topic(form.topic.trim()).is_none() {
        widgets::small(ui, "Not created yet. Consuming starts once it exists.");
    }
}

pub(super) fn protocol_fields(ui: &mut Ui, form: &mut ConsumeForm) {
    labeled_row(ui, "Protocol", |ui| {
        let all = [(false, "classic"), (true, "consumer (KIP-848)")];
        combo(ui, "Protocol", &mut form.uses_consumer_protocol, &all);
    });
    labeled_row(ui, "Assignor", |ui| {
        if form.uses_consumer_protocol {
            let all = [
                ("", "coordinator's choice"),
                ("uniform", "uniform"),
                ("range", "range"),
            ];
            combo(ui, "Remote assignor", &mut form.remote_assignor, &all);
        } else {
            let all = ClassicAssignor::ALL.map(|one| (one, one.name()));
            combo(ui, "Assignor", &mut form.assignor, &all);
        }
    });
    if form.uses_consumer_protocol {
        hint(
            ui,
            "The coordinator assigns the partitions and sets the session timeout.",
        );
        return;
    }
    labeled_row(ui, "Session", |ui| {
        number_field(
            ui,
            &mut form.session_timeout,
            "Session timeout in milliseconds",
            "ms",
        )
        .on_hover_text("session.timeout.ms");
    });
    let text = "A crashed member is removed after this long. Kafka's default is 45,000.";
    hint(ui, text);
}

/// A field for a number, and its unit.
pub fn number_field(ui: &mut Ui, text: &mut String, label: &str, unit: &str) -> Response {
    let field = widgets::number_input(ui, text, label);
    widgets::muted(ui, unit);
    field
}

pub(super) fn offset_reset_field(ui: &mut Ui, form: &mut ConsumeForm) {
    labeled_row(ui, "Start", |ui| {
        let all = [
            (AutoOffsetReset::Earliest, "earliest"),
            (AutoOffsetReset::Latest, "latest"),
        ];
        combo(
            ui,
            "Start position without a committed offset",
            &mut form.reset,
            &all,
        );
    });
    hint(ui, "Applies where the group has no committed offset.");
}

pub(super) fn isolation_field(ui: &mut Ui, form: &mut ConsumeForm) {
    let all = [Isolation::ReadUncommitted, Isolation::ReadCommitted].map(|one| (one, one.name()));
    labeled_row(ui, "Isolation", |ui| {
        combo(ui, "Isolation level", &mut form.isolation, &all);
    });
    hint(ui, isolation_description(form.isolation));
}

pub(super) fn commit_fields(ui: &mut Ui, form: &mut ConsumeForm) {
    let all = [
        (CommitChoice::After, "after processing"),
        (CommitChoice::Before, "before processing"),
        (CommitChoice::Interval, "at an interval"),
        (CommitChoice::Never, "never"),
    ];
    labeled_row(ui, "Commit", |ui| {
        combo(ui, "Commit", &mut form.commit, &all)
    });
    if form.commit == CommitChoice::Interval {
        labeled_row(ui, "Every", |ui| {
            number_field(
                ui,
                &mut form.commit_interval,
                "Commit interval in milliseconds",
                "ms",
            )
            .on_hover_text("auto.commit.interval.ms");
        });
    }
    hint(
        ui,
        match form.commit {
            CommitChoice::After => "At least once: records may be redelivered after a crash.",
            CommitChoice::Before => "At most once: records may be lost in a crash.",
            CommitChoice::Interval => "At least once, like Kafka's auto-commit.",
            CommitChoice::Never => "Everything is redelivered after a crash or a rebalance.",
        },
    );
}

pub(super) fn max_poll_field(ui: &mut Ui, form: &mut ConsumeForm) {
    labeled_row(ui, "Poll", |ui| {
        number_field(
            ui,
            &mut form.max_poll_records,
            "Records per poll",
            "records",
        )
        .on_hover_text("max.poll.records");
    });
    hint(
        ui,
        "Each poll is committed as a whole, and a rebalance waits for it. Kafka's default is 500.",
    );
}

pub(super) fn rate_field(ui: &mut Ui, form: &mut ConsumeForm) {
    labeled_row(ui, "Rate", |ui| {
        widgets::number_input(ui, &mut form.rate, "Records processed per second")
            .on_hover_text("0 means no limit");
        let unit = match form.records_per_s() {
            Ok(0.0) => "no limit",
            _ => "records/s",
        };
        widgets::muted(ui, unit);
    });
}

fn members_field(ui: &mut Ui, form: &mut ConsumeForm) {
    widgets::number_input(ui, &mut form.members, "Members to start");
}

pub(super) fn instance_id_field(ui: &mut Ui, form: &mut ConsumeForm) {
    labeled_row(ui, "Static name", |ui| {
        let width = ui.available_width() - space::S;
        widgets::text_field(ui, &mut form.instance_id, "Static name", width).on_hover_text(
        "group.instance.id: a static member can rejoin within the session timeout without a rebalance. Leave empty \
         for a dynamic member.",
    );
    });
}

fn partition_field(ui: &mut Ui, form: &mut ConsumeForm) {
    number_field(ui, &mut form.partition, "Partition number", "empty: all");
}

fn start_position_fields(ui: &mut Ui, form: &mut ConsumeForm, now_ms: i64) {
    let all = [
        (ConsumeFrom::Earliest, "earliest"),
        (ConsumeFrom::Latest, "latest"),
        (ConsumeFrom::Offset, "an offset"),
        (ConsumeFrom::Time, "a time"),
    ];
    labeled_row(ui, "Start", |ui| combo(ui, "Start", &mut form.from, &all));
    let (label, name, text) = match form.from {
        ConsumeFrom::Offset => ("Offset", "Start offset", &mut form.offset),
        ConsumeFrom::Time => ("Time", "Start time", &mut form.time),
        ConsumeFrom::Earliest | ConsumeFrom::Latest => return,
    };
    labeled_row(ui, label, |ui| {
        let width = ui.available_width() - space::S;
        widgets::text_field(ui, text, name, width);
    });
    if form.from == ConsumeFrom::Time
        && let Some(reading) = field_hint(&form.time, now_ms)
    {
        hint(ui, &reading);
    }
}

fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, form: &mut ConsumeForm) {
    let command = match view.read_only_reason() {
        Some(why) => Err(why.to_owned()),
        None => form.command(view.wall_time(), view.snapshot),
    };
    if form.page == ConsumePanelPage::New
        && let Err(error) = &command
    {
        let color: Color32 = ColorTheme::of(ui).warning;
        ui.add(Label::new(RichText::new(error).color(color)).wrap());
    }
    ui.horizontal_wrapped(|ui| {
        if form.page == ConsumePanelPage::New {
            let text = match (form.kind, form.member_count()) {
                (ConsumerKind::Standalone, _) => "Start consuming".to_owned(),
                (_, Ok(1) | Err(_)) => "Start a member".to_owned(),
                (_, Ok(several)) => format!("Start {several} members"),
            };
            if widgets::primary_button_if(ui, command.is_ok(), &text).clicked()
                && let Ok(command) = command
            {
                view.state.features.get_mut::<ConsumePanelState>().sent =
                    view.send_quietly(command).map(SentCommand::new);
                match view.state.features.get::<ConsumePanelState>().sent {
                    Some(_) => form.page = ConsumePanelPage::Running,
                    None if view.is_awaiting_confirmation() => {}
                    None => view.notices.notify_queue_full(),
                }
            }
        }
        if widgets::button(ui, "Close").clicked() {
            view.state.form_panel = None;
        }
    });
}

/// Shows the result of the last start from this panel.
fn draw_last_result(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let sent = view.state.features.get::<ConsumePanelState>().sent.clone();
    match sent.map(|sent| sent.result) {
        None => {}
        Some(None) => _ = widgets::muted(ui, "Starting…"),
        // Show the confirmation only while all the started consumers are still alive.
        Some(Some(Ok(done))) => {
            let alive = |id: &u64| {
                let mut consumers = AnyConsumer::all(view.snapshot);
                consumers.any(|one| one.id() == *id && one.state().is_alive())
            };
            if done.consumers.iter().all(alive) {
                // The outcome's sentence says that they are joining, which is true only for a moment.
                let started = format::pluralize(done.consumers.len() as u64, "consumer");
                widgets::paragraph(ui, &format!("Started {started}."));
            }
        }
        Some(Some(Err(failure))) => {
            let color = ColorTheme::of(ui).bad;
            let name = RichText::new(&failure.name).font(theme::heading());
            ui.add(Label::new(name.color(color)).wrap());
            widgets::paragraph(ui, &view.with_data_dir(&failure.sentence()));
        }
    }
}
