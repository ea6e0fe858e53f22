//! The transaction of one of klar's own producers: when it began, how earlier ones ended, and the buttons that end it.

use egui::{Role, Ui, WidgetInfo};
use klar_base::ids::Time;
use klar_inspect::{EndTransaction, ProducerSnapshot, TransactionalSnapshot};

use crate::actions::producers::{ENDS, end};
use crate::format;
use crate::scene::Scene;
use crate::theme::space;
use crate::widgets;

/// Since when a transaction is open: `open for 8.2 s`.
pub fn age(now: Time, transactional: &TransactionalSnapshot) -> String {
    match transactional.began {
        Some(began) => format!("open for {}", format::elapsed(now, began)),
        None => "none open".to_owned(),
    }
}

/// How those before it ended: `12 committed, 1 aborted`.
pub fn ended(transactional: &TransactionalSnapshot) -> String {
    format!(
        "{} committed, {} aborted",
        format::count(transactional.committed),
        format::count(transactional.aborted)
    )
}

/// Ways to end the transaction, for a line of buttons. They stay where they are from one transaction to the next.
pub fn buttons(ui: &mut Ui, scene: &mut Scene<'_>, producer: &ProducerSnapshot) {
    if producer.transactional.is_none() || !scene.abilities.produce {
        return;
    }
    ui.spacing_mut().item_spacing.x = space::XS;
    for (how, word, why) in ENDS {
        let button = match how {
            EndTransaction::Crash => widgets::danger_button(ui, word),
            _ => widgets::button(ui, word),
        };
        let name = format!("{word} {}", producer.plan.name);
        button.widget_info(|| WidgetInfo::labeled(Role::Button, true, &name));
        if button.on_hover_text(why).clicked() {
            end(scene, producer.id, how);
        }
    }
}
