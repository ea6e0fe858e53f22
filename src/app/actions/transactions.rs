//! Actions on the transactions of any producer.

use egui::Key;
use klar_base::ids::{Offset, PartitionIndex};

use super::{Action, Keys, keyed};
use crate::query::transactions::Open;
use crate::scene::Scene;
use crate::state::{BrowseStart, Dialog, Selection, TopicTab};

const GROUP: &str = "Clients";

pub const ACTIONS: &[Action] = &[
    keyed(
        GROUP,
        "Show all transactions",
        Keys::plain(Key::G),
        |_| true,
        |scene| scene.state.open_transactions(),
    ),
    keyed(
        GROUP,
        "Show this transaction's records",
        Keys::plain(Key::O),
        |scene| place(scene).is_some(),
        open_records,
    ),
    keyed(
        GROUP,
        "Abort this transaction",
        Keys::shift(Key::G).on_view(),
        can_abort,
        ask_to_abort,
    ),
];

/// Gives `take` the selected transaction, if it is open.
fn selected<T>(scene: &Scene<'_>, take: impl FnOnce(&Open<'_>) -> T) -> Option<T> {
    if !scene.state.selection.is_transaction() {
        return None;
    }
    let all = scene.open_transactions();
    let is_it = |one: &&Open<'_>| match &scene.state.selection {
        Selection::Stray(producer) => one.is_stray() && one.producer_id == *producer,
        Selection::Transaction(id) => !one.is_stray() && one.name() == *id,
        _ => false,
    };
    all.iter().find(is_it).map(take)
}

/// Whether the selected transaction is open and can be aborted.
pub fn can_abort(scene: &Scene<'_>) -> bool {
    scene.abilities.produce && is_abortable(scene)
}

/// Whether the selected transaction's state allows an abort.
pub fn is_abortable(scene: &Scene<'_>) -> bool {
    selected(scene, |one| one.can_abort()) == Some(true)
}

/// Opens the dialog that asks before the selected transaction is aborted.
pub fn ask_to_abort(scene: &mut Scene<'_>) {
    scene.state.dialog = match &scene.state.selection {
        Selection::Stray(producer) => Some(Dialog::AbortStray(*producer)),
        Selection::Transaction(id) => Some(Dialog::AbortTransaction(id.clone())),
        _ => None,
    };
}

/// Where the selected transaction began to write: in the open topic, if it wrote there.
pub fn place(scene: &Scene<'_>) -> Option<(String, PartitionIndex, Offset)> {
    let open = scene.state.open_topic.as_deref();
    selected(scene, |one| {
        let written = one.places.iter();
        let written = written.filter_map(|place| Some((place.topic, place.partition, place.open?)));
        let mut written = written.filter(|(topic, ..)| !topic.starts_with("__"));
        let first = written.clone().next();
        let here = written.find(|(topic, ..)| Some(*topic) == open);
        let (topic, partition, written) = here.or(first)?;
        Some((topic.to_owned(), partition, written.first))
    })?
}

/// Reads the records of the selected transaction from its first one on.
pub fn open_records(scene: &mut Scene<'_>) {
    let Some((topic, partition, first)) = place(scene) else {
        return;
    };
    let mut choices = scene.state.choices(&topic);
    choices.records.start = BrowseStart::Offset;
    choices.records.offset = first.to_string();
    choices.records.partition = Some(partition.0);
    scene.state.set_choices(&topic, choices);
    scene.state.open_tab(&topic, TopicTab::Records);
}
