//! The transaction of one of klar's own producers: when it began, how earlier ones ended, and the buttons that end it.

use egui::{Role, Ui, WidgetInfo};
use klar_base::ids::Time;
use klar_model::{EndTransaction, ProducerSnapshot, TransactionalSnapshot};
use klar_query::format;
use klar_widgets as widgets;
use klar_widgets::theme::space;

use super::actions::{TRANSACTION_ENDINGS, end_transaction};
use crate::context::ViewContext;

/// How long the transaction has been open, such as `open for 8.2 s`.
pub fn age_text(now: Time, transactional: &TransactionalSnapshot) -> String {
    match transactional.began {
        Some(began) => format!("open for {}", format::elapsed(now, began)),
        None => "none open".to_owned(),
    }
}

/// How the earlier transactions ended, such as `12 committed, 1 aborted`.
pub fn outcomes_text(transactional: &TransactionalSnapshot) -> String {
    format!(
        "{} committed, {} aborted",
        format::count(transactional.committed),
        format::count(transactional.aborted)
    )
}

/// Draws the buttons that end the transaction. They stay in place from one transaction to the next.
pub fn draw_buttons(ui: &mut Ui, view: &mut ViewContext<'_>, producer: &ProducerSnapshot) {
    if producer.transactional.is_none() || !view.abilities.produce {
        return;
    }
    ui.spacing_mut().item_spacing.x = space::XS;
    for (how, word, why) in TRANSACTION_ENDINGS {
        let button = match how {
            EndTransaction::Crash => widgets::danger_button(ui, word),
            _ => widgets::button(ui, word),
        };
        let name = format!("{word} {}", producer.plan.name);
        button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
        if button.on_hover_text(why).clicked() {
            end_transaction(view, producer.id, how);
        }
    }
}
