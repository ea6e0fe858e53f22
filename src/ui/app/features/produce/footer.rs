//! The footer of the produce panel: its buttons, their outcomes, and the running producers.

use egui::{Color32, Label, RichText, Ui};
use klar_files::with_encoding;
use klar_model::{Command, CommandSuccess, Failure, ProducerSnapshot, one_line};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme};

use super::form::{ProduceForm, ProduceMode, apply_expanded_templates};
use super::{open_transaction, schema_fields};
use crate::context::ViewContext;
use crate::context::sent_command::SentCommand;
use crate::context::state::SelectedItem;

/// The height, in points, beyond which the list of running producers scrolls.
const RUNNING_LIST_HEIGHT: f32 = 104.0;

/// Draws the result of the last send, and the buttons below it. They are at the bottom of the panel, so nothing moves
/// them.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, form: &mut ProduceForm) {
    draw_running_producers(ui, view);
    draw_last_result(ui, view);
    draw_buttons(ui, view, form);
}

fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, form: &mut ProduceForm) {
    let filled = expand_placeholders(view, form);
    let partitions = view
        .topic(&form.topic)
        .map_or(0, |topic| topic.partitions.len() as i32);
    let blocker = view
        .read_only_reason()
        .map(str::to_owned)
        .or(form.check().err())
        .or(form.partition(partitions).err())
        .or(filled.clone().err())
        .or_else(|| schema_fields::check(view, form).err());
    if let Some(blocker) = &blocker {
        let color: Color32 = ColorTheme::of(ui).warning;
        ui.add(Label::new(RichText::new(one_line(blocker)).color(color)).wrap());
    }
    ui.horizontal_wrapped(|ui| {
        if widgets::primary_name_button_if(ui, blocker.is_none(), &send_label(form)).clicked()
            && let Ok(mut command) = form.command()
        {
            if let Command::Produce(record) = &mut command {
                apply_expanded_templates(record, filled.unwrap_or_default());
            }
            let command = with_encoding(form.record_subjects(), command);
            if form.mode == ProduceMode::Once {
                form.sent_count += 1;
            }
            send(view, command);
        }
        if widgets::button(ui, "Close").clicked() {
            view.state.form_panel = None;
        }
    });
}

fn send_label(form: &ProduceForm) -> String {
    let verb = match form.mode {
        ProduceMode::Once => "Send",
        ProduceMode::AtRate => "Start sending",
    };
    match form.topic.as_str() {
        "" => verb.to_owned(),
        topic => format!("{verb} to {}", one_line(topic)),
    }
}

/// The texts of one record with their placeholders filled in, where they have some.
fn expand_placeholders(
    view: &ViewContext<'_>,
    form: &ProduceForm,
) -> Result<Vec<Option<String>>, String> {
    // Each text has its own seed, so that two city placeholders in one record get different cities.
    let seeds = (view.now.0.cast_unsigned() ^ form.sent_count.rotate_right(16))..;
    let texts = form.templates().into_iter().zip(seeds);
    texts
        .map(|(text, seed)| {
            klar_source::expand_template(
                text.unwrap_or_default(),
                form.sent_count,
                view.wall_time().as_time(),
                seed,
            )
        })
        .collect()
}

/// If the record has placeholders, offers to send them unexpanded.
pub fn draw_placeholder_option(ui: &mut Ui, view: &ViewContext<'_>, form: &mut ProduceForm) {
    let before = std::mem::take(&mut form.literal_placeholders);
    let some =
        expand_placeholders(view, form).is_ok_and(|filled| filled.iter().any(Option::is_some));
    form.literal_placeholders = before;
    if form.mode == ProduceMode::Once && (some || form.literal_placeholders) {
        ui.checkbox(
            &mut form.literal_placeholders,
            "Send {placeholders} as typed",
        );
    }
}

fn send(view: &mut ViewContext<'_>, command: Command) {
    view.state.produce_sent = view.send_quietly(command).map(SentCommand::new);
    if view.state.produce_sent.is_none() && !view.is_awaiting_confirmation() {
        view.notices.notify_queue_full();
    }
}

/// Shows the result of the last send from this panel, with a link to the record.
fn draw_last_result(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let Some(sent) = view.state.produce_sent.clone() else {
        return;
    };
    match sent.result {
        None => {
            widgets::muted(ui, "Sending…");
        }
        Some(Ok(done)) => {
            widgets::paragraph(ui, &result_text(view, &done));
            if let Some((topic, partition, offset)) = done.produced
                && widgets::name_link(ui, &format!("Show {topic}-{partition} @ {offset}")).clicked()
            {
                view.state.open_topic(&topic);
                view.state
                    .select(SelectedItem::Record(topic, partition, offset));
            }
        }
        Some(Err(failure)) => draw_failure(ui, view, &failure),
    }
}

/// The result's sentence, or a note that the producer it started has ended since.
fn result_text(view: &ViewContext<'_>, done: &CommandSuccess) -> String {
    let Some(id) = done.producer else {
        return done.sentence.clone();
    };
    match view.snapshot.producer(id) {
        Some(producer) if producer.running => done.sentence.clone(),
        Some(producer) => format!("Producer {id} stopped: {}.", delivery_summary(producer)),
        None => format!("Producer {id} stopped."),
    }
}

fn draw_failure(ui: &mut Ui, view: &ViewContext<'_>, failure: &Failure) {
    let color = ColorTheme::of(ui).bad;
    let name = RichText::new(&failure.name).font(theme::heading());
    ui.add(Label::new(name.color(color)).wrap());
    widgets::paragraph(ui, &view.with_data_dir(&failure.sentence()));
}

/// What became of a producer's records: `1,042 acked`, `1,042 acked, 3 failed`.
fn delivery_summary(producer: &ProducerSnapshot) -> String {
    let acked = format!("{} acked", format::count(producer.acked));
    match producer.failed {
        0 => acked,
        failed => format!("{acked}, {} failed", format::count(failed)),
    }
}

/// Draws the running producers with their errors. They are in the footer so that their Stop buttons stay visible.
fn draw_running_producers(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let snapshot = view.snapshot.clone();
    let mut running = snapshot.producers.iter().filter(|p| p.running).peekable();
    if running.peek().is_none() {
        return;
    }
    widgets::heading(ui, "Running");
    let list = egui::ScrollArea::vertical().id_salt("running producers");
    list.max_height(RUNNING_LIST_HEIGHT).show(ui, |ui| {
        for producer in running {
            draw_running_producer(ui, view, producer);
        }
    });
    widgets::divider(ui);
}

fn draw_running_producer(ui: &mut Ui, view: &mut ViewContext<'_>, producer: &ProducerSnapshot) {
    ui.horizontal(|ui| {
        ui.vertical(|ui| {
            ui.spacing_mut().item_spacing.y = 0.0;
            if widgets::link(ui, &producer.plan.name).clicked() {
                view.state.select(SelectedItem::Producer(producer.id));
            }
            widgets::small(ui, &delivery_summary(producer));
        });
        ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
            let stop = widgets::button(ui, "Stop");
            let label = format!("Stop {}", producer.plan.name);
            stop.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Button, true, &label));
            if stop.clicked() {
                view.send(Command::StopProducer { id: producer.id });
            }
        });
    });
    if let Some(transactional) = &producer.transactional {
        let age = open_transaction::age_text(view.now, transactional);
        let ended = open_transaction::outcomes_text(transactional);
        let line = format!("{} · {ended}", format::capitalized(&age));
        widgets::small(ui, &line);
        ui.horizontal_wrapped(|ui| open_transaction::draw_buttons(ui, view, producer));
    }
    if producer.failed > 0
        && let Some(error) = &producer.last_error
    {
        draw_failure(ui, view, error);
    }
}
