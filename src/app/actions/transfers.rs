//! Actions that start, end and show imports and exports of records.

use egui::Key;
use klar_inspect::{Command, TransferSnapshot, TransferState, TransferWay};

use super::{Action, Keys, keyed};
use crate::query::transfers::shown;
use crate::scene::Scene;
use crate::state::{BrowseStart, Dialog, TopicTab};

const GROUP: &str = "Files of records";

pub const ACTIONS: &[Action] = &[
    keyed(
        GROUP,
        "Import records from a file",
        Keys::command(Key::I),
        can_import,
        |scene| {
            let topic = topic(scene).filter(|name| may_be_written(scene, name));
            scene.state.dialog = Some(Dialog::ImportRecords(None, topic));
        },
    ),
    keyed(
        GROUP,
        "Export records to a file",
        Keys::command(Key::E),
        |scene| can_export(scene) && topic(scene).is_some(),
        |scene| scene.state.dialog = topic(scene).map(|name| Dialog::ExportRecords(name, None)),
    ),
    Action {
        name: "Cancel the import or export",
        group: GROUP,
        keys: None,
        can: |scene| newest(scene, is_running).is_some(),
        run: |scene| {
            if let Some(transfer) = newest(scene, is_running) {
                cancel(scene, &transfer);
            }
        },
    },
    Action {
        name: "Look at the imported records",
        group: GROUP,
        keys: None,
        can: |scene| newest(scene, is_imported).is_some(),
        run: |scene| {
            if let Some(transfer) = newest(scene, is_imported) {
                look_at(scene, &transfer);
            }
        },
    },
    Action {
        name: "Close the outcomes of imports and exports",
        group: GROUP,
        keys: None,
        can: |scene| newest(scene, |one| !is_running(one)).is_some(),
        run: |scene| {
            let ended = scene.picture.transfers.iter();
            let ended = ended.filter(|one| !is_running(one)).map(|one| one.id);
            scene.state.closed_transfers.extend(ended);
        },
    },
];

/// Why no file can be imported now.
pub fn cannot_import(scene: &Scene<'_>) -> Option<&'static str> {
    match scene.present {
        Some(present) if present.runs => {
            Some("Nothing can be written to the past. Go back to now: Esc.")
        }
        Some(_) => Some("Nothing can be written to a recording."),
        None if scene.state.presenting.is_on => Some("End the presentation first: F5."),
        None if scene.locked().is_some() => scene.locked(),
        None if !scene.abilities.produce => Some("Nothing can be written to this cluster."),
        None => None,
    }
}

pub fn can_import(scene: &Scene<'_>) -> bool {
    cannot_import(scene).is_none()
}

/// An export reads the logs of running brokers, and its dialog is nothing for an audience.
pub fn can_export(scene: &Scene<'_>) -> bool {
    // An export only reads.
    scene.locked().is_some() && !scene.state.presenting.is_on || can_import(scene)
}

/// The topic that is open or selected.
pub fn topic(scene: &Scene<'_>) -> Option<String> {
    let state = &scene.state;
    let name = state.open_topic.as_deref().or(state.selection.topic())?;
    scene.topic(name).map(|topic| topic.name.clone())
}

fn may_be_written(scene: &Scene<'_>, name: &str) -> bool {
    scene.topic(name).is_some_and(|topic| !topic.internal)
}

fn is_running(transfer: &TransferSnapshot) -> bool {
    transfer.state == TransferState::Running
}

fn is_imported(transfer: &TransferSnapshot) -> bool {
    transfer.way == TransferWay::Import && transfer.state == TransferState::Complete
}

/// The newest of those with a line that are so. Nothing in the past, where nothing can be done about it.
fn newest(scene: &Scene<'_>, is: fn(&TransferSnapshot) -> bool) -> Option<TransferSnapshot> {
    let shown = shown(&scene.picture.transfers, &scene.state.closed_transfers);
    let mut lines = shown.lines.into_iter().rev();
    let found = lines.find(|one| is(one));
    found.filter(|_| scene.present.is_none()).cloned()
}

pub fn cancel(scene: &mut Scene<'_>, transfer: &TransferSnapshot) {
    scene.send(Command::CancelTransfer { id: transfer.id });
}

/// Opens the topic on its newest records, and closes the line that led there.
pub fn look_at(scene: &mut Scene<'_>, transfer: &TransferSnapshot) {
    let topic = &transfer.topic;
    let mut choices = scene.state.choices(topic);
    choices.tab = TopicTab::Records;
    choices.records.start = BrowseStart::Newest;
    choices.records.partition = None;
    scene.state.set_choices(topic, choices);
    scene.state.open_topic(topic);
    scene.state.search_anew = true;
    scene.state.closed_transfers.insert(transfer.id);
}

/// Copies where the records were written to.
pub fn copy_path(scene: &mut Scene<'_>, transfer: &TransferSnapshot) {
    scene.copy(transfer.file.clone(), "Path copied");
}
