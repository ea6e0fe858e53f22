//! Moving the replicas and the leader of the selected partition.

use egui::Key;
use klar_base::ids::BrokerId;
use klar_inspect::{Command, PartitionSnapshot};

use super::faults::perform;
use super::{Action, Keys};
use crate::query::moves::{Watched, cancel, is_moving, target, watch};
use crate::scene::Scene;
use crate::state::Dialog;

/// Begins a move from the open dialog and watches for its end.
pub fn begin(scene: &mut Scene<'_>, topic: &str, partition: &PartitionSnapshot, then: &[BrokerId]) {
    scene.send_from_dialog(Command::MoveReplicas {
        topic: topic.to_owned(),
        partition: partition.index,
        brokers: then.to_vec(),
    });
    if let Some(sent) = &scene.state.dialog_sent {
        let begun = Watched::new(topic, partition, then, sent.id);
        watch(&mut scene.state.moves, begun);
    }
}

/// The partition that is selected or holds what is, if its replicas can be moved.
fn selected<'a>(scene: &'a Scene<'_>) -> Option<(&'a str, &'a PartitionSnapshot)> {
    let selection = &scene.state.selection;
    let (topic, index) = (selection.topic()?, selection.partition()?);
    let partition = scene.picture.partition(topic, index)?;
    scene.can_move().then_some((topic, partition))
}

/// Opens the dialog that moves the replicas of the selected partition.
pub fn open_reassign(scene: &mut Scene<'_>) {
    let dialog =
        selected(scene).map(|(topic, p)| Dialog::Reassign(topic.to_owned(), p.index, target(p)));
    scene.state.dialog = dialog.or(scene.state.dialog.take());
}

/// Opens the dialog that moves the leader of the selected partition.
pub fn open_move_leader(scene: &mut Scene<'_>) {
    let dialog = selected(scene).map(|(topic, p)| Dialog::MoveLeader(topic.to_owned(), p.index));
    scene.state.dialog = dialog.or(scene.state.dialog.take());
}

/// Keys for the selected partition.
pub const ACTIONS: &[Action] = &[
    Action {
        name: "Reassign this partition's replicas",
        group: "Replicas",
        keys: Some(Keys::plain(Key::M)),
        can: |scene| selected(scene).is_some(),
        run: open_reassign,
    },
    Action {
        name: "Move this partition's leader",
        group: "Replicas",
        keys: Some(Keys::shift(Key::M)),
        can: |scene| selected(scene).is_some_and(|(_, p)| p.replicas.len() > 1),
        run: open_move_leader,
    },
    Action {
        name: "Cancel this partition's move",
        group: "Replicas",
        keys: Some(Keys::plain(Key::X).on_view()),
        can: |scene| selected(scene).is_some_and(|(_, p)| is_moving(p)),
        run: |scene| {
            let offer = selected(scene).and_then(|(topic, p)| cancel(topic, p));
            if let Some(offer) = offer {
                perform(scene, &offer);
            }
        },
    },
];
