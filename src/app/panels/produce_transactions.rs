//! The transaction options of the produce panel: one checkbox, and the other fields once it is ticked.

use egui::{ComboBox, Role, Ui, WidgetInfo};

use crate::forms::transactions::{ABORTS, Ends, TransactionsForm};
use crate::theme::{size, space};
use crate::widgets;

/// Draws the fields, the last of the panel: what appears moves nothing.
pub fn draw(ui: &mut Ui, form: &mut TransactionsForm) {
    widgets::facts(ui, |facts| {
        facts.field("Transactions", |ui| {
            ui.checkbox(&mut form.on, "all or nothing").on_hover_text(
                "Readers of committed records get all records of a transaction, or none",
            );
        });
        if !form.on {
            return;
        }
        facts.field("Transactional id", |ui| {
            let width = ui.available_width();
            widgets::text_field(ui, &mut form.id, "Transactional id", width).on_hover_text(
                "transactional.id: a producer that starts with the same one aborts what this one left open. \
                 If it is empty, the producer's name is used.",
            );
        });
        facts.field("Timeout", |ui| {
            milliseconds(ui, &mut form.timeout, "Transaction timeout in milliseconds")
                .on_hover_text(
                    "transaction.timeout.ms: the coordinator aborts a transaction that is open for longer",
                );
        });
        facts.field("Each ends", |ui| {
            let all = [(Ends::ByItself, "by itself"), (Ends::ByHand, "by hand")];
            widgets::choices(ui, &mut form.ends, &all);
        });
        if form.ends == Ends::ByItself {
            facts.field("Lasts", |ui| {
                milliseconds(ui, &mut form.lasts, "Milliseconds a transaction lasts");
            });
            facts.field("Aborted", |ui| aborts(ui, &mut form.aborts_one_in));
        }
    });
    if form.on {
        widgets::small_wrapped(ui, comes_to(form));
    }
}

/// What becomes of the transactions as they are set.
fn comes_to(form: &TransactionsForm) -> &'static str {
    match form.ends {
        _ if form.outlasts_timeout() => {
            "The timeout comes first: the coordinator aborts every transaction."
        }
        Ends::ByItself => "Readers of committed records get them once their transaction commits.",
        Ends::ByHand => {
            "Commit or abort it below, crash the producer, or leave it open until its timeout."
        }
    }
}

fn milliseconds(ui: &mut Ui, text: &mut String, label: &str) -> egui::Response {
    let shown = ui.horizontal(|ui| {
        let width = size::COLUMN_LEAST - 2.0 * space::S;
        let field = widgets::text_field(ui, text, label, width);
        widgets::muted(ui, "ms");
        field
    });
    shown.inner
}

fn aborts(ui: &mut Ui, one_in: &mut u32) {
    let shown = ABORTS.iter().find(|(aborted, _)| aborted == one_in);
    ComboBox::from_id_salt("aborted transactions")
        .selected_text(shown.map_or("", |(_, text)| text))
        .show_ui(ui, |ui| {
            for (aborted, text) in ABORTS {
                ui.selectable_value(one_in, aborted, text);
            }
        })
        .response
        .widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, "Aborted transactions"));
}
