//! One of klar's own producers.

use egui::Ui;
use klar_inspect::Command;

use super::{gone, header};
use crate::panels::open_transaction;
use crate::scene::Scene;
use crate::theme::Theme;
use crate::{format, widgets};

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, id: u64) {
    let picture = scene.picture.clone();
    let Some(producer) = picture.producer(id) else {
        gone(
            ui,
            &format!("Producer {id}"),
            "producer",
            "This producer has ended.",
        );
        return;
    };
    header(ui, &producer.plan.name, "producer");
    let theme = Theme::of(ui);
    widgets::facts(ui, |facts| {
        facts.text("Topic", &producer.plan.topic);
        facts.mono("Rate", &format::rate(producer.plan.rate));
        facts.mono("Sent", &format::count(producer.sent));
        facts.mono("Acked", &format::count(producer.acked));
        if producer.failed > 0 {
            facts.coloured("Failed", &format::count(producer.failed), theme.bad);
        }
        facts.mono("Producer id", &producer.producer_id.to_string());
        if let Some(transactional) = &producer.transactional {
            facts.mono("Transactional id", &transactional.id);
            if producer.running {
                let age = open_transaction::age(scene.now, transactional);
                facts.text("Transaction", &age);
            }
            let transactions = |ended| format::counted(ended, "transaction");
            facts.text("Committed", &transactions(transactional.committed));
            facts.text("Aborted", &transactions(transactional.aborted));
        }
        facts.mono("Send to ack", &format!("{:.1} ms", producer.latency_ms));
    });
    if let Some(error) = &producer.last_error {
        widgets::divider(ui);
        widgets::heading(ui, &error.name);
        widgets::paragraph(ui, &error.sentence());
    }
}

/// Whether there is anything to stop.
pub fn runs(scene: &Scene<'_>, id: u64) -> bool {
    let mut producers = scene.picture.producers.iter();
    producers.any(|producer| producer.id == id && producer.running)
}

/// What can be done to one that runs.
pub fn actions(ui: &mut Ui, scene: &mut Scene<'_>, id: u64) {
    ui.horizontal_wrapped(|ui| {
        if let Some(producer) = scene.picture.clone().producer(id) {
            open_transaction::buttons(ui, scene, producer);
        }
        if widgets::button(ui, "Stop").clicked() {
            scene.send(Command::StopProducer { id });
        }
    });
}
