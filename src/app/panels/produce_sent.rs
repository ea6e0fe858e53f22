//! The footer of the produce panel: its buttons, their outcomes, and the running producers.

use std::sync::Arc;

use egui::{Color32, Label, RichText, Ui};
use klar_inspect::{Command, Done, Failure, ProducerSnapshot};

use super::open_transaction;
use crate::forms::produce::{Mode, ProduceForm, fill_in};
use crate::forms::sent::Sent;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{self, Theme};
use crate::{format, widgets};

/// Height the running producers have before they scroll, points.
const RUNNING: f32 = 104.0;

/// Draws how the newest send ended, and the buttons below it: they stand at the panel's foot, so nothing moves them.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, form: &mut ProduceForm) {
    running(ui, scene);
    last_outcome(ui, scene);
    buttons(ui, scene, form);
}

fn buttons(ui: &mut Ui, scene: &mut Scene<'_>, form: &mut ProduceForm) {
    let filled = filled(scene, form);
    let refusal = scene
        .locked()
        .map(str::to_owned)
        .or(form.check().err())
        .or(filled.clone().err());
    if let Some(refusal) = &refusal {
        let color: Color32 = Theme::of(ui).warning;
        ui.add(Label::new(RichText::new(refusal).color(color)).wrap());
    }
    ui.horizontal_wrapped(|ui| {
        let text = match form.mode {
            Mode::Once => "Send record",
            Mode::AtRate => "Start producing",
        };
        if widgets::primary_button_if(ui, refusal.is_none(), text).clicked()
            && let Ok(mut command) = form.command()
        {
            if let Command::Produce(record) = &mut command {
                fill_in(record, filled.unwrap_or_default());
                form.last = Some(Arc::new(record.clone()));
                form.sent += 1;
            }
            send(scene, command);
        }
        let again = widgets::button_if(
            ui,
            form.last.is_some() && scene.locked().is_none(),
            "Send again",
            scene.locked().unwrap_or("Nothing was sent from here yet"),
        );
        if again
            .on_hover_text("Sends the last record once more, as it was")
            .clicked()
            && let Some(last) = form.last.clone()
        {
            send(scene, Command::Produce(last.as_ref().clone()));
        }
        if widgets::button(ui, "Close").clicked() {
            scene.state.form_panel = None;
        }
    });
}

/// The texts of one record with their placeholders filled in, where they have some.
fn filled(scene: &Scene<'_>, form: &ProduceForm) -> Result<Vec<Option<String>>, String> {
    // Each text has its own dice: two cities in one record are not the same one.
    let seeds = (scene.now.0.cast_unsigned() ^ form.sent.rotate_right(16))..;
    let texts = form.templates().into_iter().zip(seeds);
    texts
        .map(|(text, seed)| {
            klar_source::filled(text.unwrap_or_default(), form.sent, scene.now, seed)
        })
        .collect()
}

/// Says what becomes of placeholders, where there are some.
pub fn placeholders(ui: &mut Ui, scene: &Scene<'_>, form: &mut ProduceForm) {
    let before = std::mem::take(&mut form.as_typed);
    let some = filled(scene, form).is_ok_and(|filled| filled.iter().any(Option::is_some));
    form.as_typed = before;
    if form.mode == Mode::Once && (some || form.as_typed) {
        ui.checkbox(&mut form.as_typed, "Send {placeholders} as typed");
    }
}

fn send(scene: &mut Scene<'_>, command: Command) {
    scene.state.produce_sent = scene.send_quietly(command).map(Sent::new);
    if scene.state.produce_sent.is_none() && !scene.is_asking() {
        scene.notices.queue_is_full();
    }
}

/// How the newest send from here ended, and a way to the record.
fn last_outcome(ui: &mut Ui, scene: &mut Scene<'_>) {
    let Some(sent) = scene.state.produce_sent.clone() else {
        return;
    };
    match sent.result {
        None => {
            widgets::muted(ui, "Sending…");
        }
        Some(Ok(done)) => {
            widgets::paragraph(ui, &said(scene, &done));
            if let Some((topic, partition, offset)) = done.produced
                && widgets::link(ui, &format!("Show {topic}-{partition} @ {offset}")).clicked()
            {
                scene.state.open_topic(&topic);
                scene
                    .state
                    .select(Selection::Record(topic, partition, offset));
            }
        }
        Some(Err(failure)) => failed(ui, scene, &failure),
    }
}

/// The outcome's sentence, as long as it is true: a producer that was started may have ended.
fn said(scene: &Scene<'_>, done: &Done) -> String {
    let Some(id) = done.producer else {
        return done.sentence.clone();
    };
    match scene.picture.producer(id) {
        Some(producer) if producer.running => done.sentence.clone(),
        Some(producer) => format!("Producer {id} has ended: {}.", delivered(producer)),
        None => format!("Producer {id} has ended."),
    }
}

fn failed(ui: &mut Ui, scene: &Scene<'_>, failure: &Failure) {
    let color = Theme::of(ui).bad;
    let name = RichText::new(&failure.name).font(theme::heading());
    ui.add(Label::new(name.color(color)).wrap());
    widgets::paragraph(ui, &scene.with_data_dir(&failure.sentence()));
}

/// What became of a producer's records: `1,042 acked`, `1,042 acked, 3 failed`.
fn delivered(producer: &ProducerSnapshot) -> String {
    let acked = format!("{} acked", format::count(producer.acked));
    match producer.failed {
        0 => acked,
        failed => format!("{acked}, {} failed", format::count(failed)),
    }
}

/// The producers that run now, each with what went wrong. They stay in sight, as what stops them has to.
fn running(ui: &mut Ui, scene: &mut Scene<'_>) {
    let picture = scene.picture.clone();
    let mut running = picture.producers.iter().filter(|p| p.running).peekable();
    if running.peek().is_none() {
        return;
    }
    widgets::heading(ui, "Running");
    let list = egui::ScrollArea::vertical().id_salt("running producers");
    list.max_height(RUNNING).show(ui, |ui| {
        for producer in running {
            one_running(ui, scene, producer);
        }
    });
    widgets::divider(ui);
}

fn one_running(ui: &mut Ui, scene: &mut Scene<'_>, producer: &ProducerSnapshot) {
    ui.horizontal(|ui| {
        ui.vertical(|ui| {
            ui.spacing_mut().item_spacing.y = 0.0;
            if widgets::link(ui, &producer.plan.name).clicked() {
                scene.state.select(Selection::Producer(producer.id));
            }
            widgets::small(ui, &delivered(producer));
        });
        ui.with_layout(egui::Layout::right_to_left(egui::Align::Center), |ui| {
            let stop = widgets::button(ui, "Stop");
            let label = format!("Stop {}", producer.plan.name);
            stop.widget_info(|| egui::WidgetInfo::labeled(egui::Role::Button, true, &label));
            if stop.clicked() {
                scene.send(Command::StopProducer { id: producer.id });
            }
        });
    });
    if let Some(transactional) = &producer.transactional {
        let age = open_transaction::age(scene.now, transactional);
        let ended = open_transaction::ended(transactional);
        let line = format!("{} · {ended}", format::capitalized(&age));
        widgets::small(ui, &line);
        ui.horizontal_wrapped(|ui| open_transaction::buttons(ui, scene, producer));
    }
    if producer.failed > 0
        && let Some(error) = &producer.last_error
    {
        failed(ui, scene, error);
    }
}
