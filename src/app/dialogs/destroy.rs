//! Shows the state before and after a destructive command on a remote cluster, and asks for the name.

use egui::{Key, Label, RichText, ScrollArea, Ui};
use klar_inspect::{Command, one_line};

use super::{failure, is_waiting, unlock};
use crate::query::loss::{Loss, Named};
use crate::scene::Scene;
use crate::state::Dialog;
use crate::theme::{self, Theme, size, space};
use crate::widgets::{self, Cell, Column, DataTable};

const COLUMNS: &[Column] = &[
    Column::text("what"),
    Column::text("before"),
    Column::text("after"),
];
/// More rows scroll.
const ROWS_SHOWN: f32 = 7.5;

/// The typed name; empty whenever the dialog opens.
#[derive(Debug, Default)]
pub struct Destroy {
    typed: String,
    was_focused: bool,
}

/// Replaces a dialog that only asks "are you sure?" with this one, so that the user is asked once.
pub fn take_over(scene: &mut Scene<'_>) {
    if !scene.is_remote() || scene.present.is_some() {
        return;
    }
    let command = match scene.state.dialog.clone() {
        Some(Dialog::EmptyTopic(name)) => Command::EmptyTopic { name },
        Some(Dialog::DeleteGroup(group)) => Command::DeleteGroup { group },
        Some(Dialog::DeleteOffset(group, topic, index)) => Command::DeleteOffsets {
            group,
            partitions: vec![(topic, index)],
        },
        Some(Dialog::AbortTransaction(transactional_id)) => {
            Command::AbortTransaction { transactional_id }
        }
        _ => return,
    };
    scene.send(command);
}

impl Destroy {
    pub fn draw(&mut self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let Some(loss) = scene.loss() else {
            // The command has worked, or newer facts show that it destroys nothing.
            let is_due = scene.is_asking() && scene.state.dialog_sent.is_none();
            scene.state.dialog = None;
            if let Some(harmless) = scene.state.held.pop().filter(|_| is_due) {
                scene.send(harmless);
            }
            return;
        };
        match loss.of {
            Named::Topic => scene.sight_topic(&loss.name),
            Named::Group => scene.sight_group(&loss.name),
            Named::Transaction => scene.sight(|sight| sight.transactions = true),
            Named::Cluster => {}
        }
        widgets::title(ui, &format!("{}?", loss.verb));
        unlock::which_cluster(ui, scene);
        widgets::paragraph(ui, loss.warning);
        changes(ui, &loss);
        widgets::divider(ui);
        let entered = self.field(ui, &loss);
        let why_not = scene
            .locked()
            .or(is_waiting(scene).then_some("Waiting for the cluster."))
            .or((self.typed != one_line(&loss.name)).then_some("Type the name first."));
        ui.add_space(space::S);
        ui.horizontal(|ui| {
            let button = widgets::unless(ui, why_not, widgets::danger_button, loss.verb);
            if why_not.is_none() && (button.clicked() || entered) {
                scene.release(&self.typed);
            }
            // A command that was sent cannot be cancelled.
            if widgets::button(ui, if is_waiting(scene) { "Close" } else { "Cancel" }).clicked() {
                scene.state.dialog = None;
            }
            if let Some(why) = why_not {
                widgets::small(ui, why);
            }
        });
        failure(ui, scene);
    }

    /// Draws the name and its field; true when Enter was pressed in it.
    fn field(&mut self, ui: &mut Ui, loss: &Loss) -> bool {
        let what = match loss.of {
            Named::Topic => "topic's name",
            Named::Group => "group's name",
            Named::Transaction => "transactional id",
            Named::Cluster => "cluster's name",
        };
        ui.horizontal_wrapped(|ui| {
            widgets::muted(ui, &format!("To confirm, type the {what}:"));
            let name = RichText::new(one_line(&loss.name)).font(theme::mono());
            ui.add(Label::new(name.color(Theme::of(ui).text)).wrap());
        });
        let field =
            widgets::text_field(ui, &mut self.typed, "Name to confirm", ui.available_width());
        self.was_focused |= field.has_focus();
        if !self.was_focused {
            field.request_focus();
        }
        field.lost_focus() && ui.input(|input| input.key_pressed(Key::Enter))
    }
}

fn changes(ui: &mut Ui, loss: &Loss) {
    let bad = Theme::of(ui).bad;
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing.y = 0.0;
        DataTable::plain(COLUMNS).header(ui);
        let height = size::ROW * ROWS_SHOWN.min(loss.rows.len() as f32);
        let area = ScrollArea::vertical()
            .max_height(height)
            .min_scrolled_height(height);
        area.show_rows(ui, size::ROW, loss.rows.len(), |ui, visible| {
            for [what, before, after] in &loss.rows[visible] {
                let cells = [
                    Cell::text(what),
                    Cell::mono(before),
                    Cell::mono(after).color(bad),
                ];
                let said = format!("{what}: before {before}, after {after}");
                DataTable::plain(COLUMNS).row(ui, &cells, false, &said);
            }
        });
    });
}
