//! Actions that reassign the replicas or move the leader of the selected partition, or of all partitions.

use egui::Key;
use klar_base::ids::BrokerId;
use klar_diagnosis::ReplicationPlan;
use klar_model::{ClusterSnapshot, Command, PartitionSnapshot};
use klar_query::reassignment::{
    TrackedReassignment, cancel, is_reassigning, target_replicas, track,
};
use klar_query::single_replicas;

use super::fault_actions::perform;
use crate::context::ViewContext;
use crate::context::shortcut::{KeyEffect, KeyShortcut};
use crate::context::state::DialogKind;
use crate::shell::actions::UiAction;

/// Starts a reassignment from the open dialog and tracks it until it completes.
pub fn start_reassignment(
    view: &mut ViewContext<'_>,
    topic: &str,
    partition: &PartitionSnapshot,
    new_replicas: &[BrokerId],
) {
    view.send_from_dialog(Command::MoveReplicas {
        topic: topic.to_owned(),
        partition: partition.index,
        brokers: new_replicas.to_vec(),
    });
    if let Some(sent) = &view.state.dialog_sent {
        let begun = TrackedReassignment::new(topic, partition, new_replicas, sent.id);
        track(&mut view.state.reassignments, begun);
    }
}

/// The partition that is selected or contains the selection, if its replicas can be reassigned.
fn selected<'a>(view: &'a ViewContext<'_>) -> Option<(&'a str, &'a PartitionSnapshot)> {
    let selection = &view.state.selection;
    let (topic, index) = (selection.topic()?, selection.partition()?);
    let partition = view.snapshot.partition(topic, index)?;
    view.can_reassign().then_some((topic, partition))
}

/// Opens the dialog that moves the replicas of the selected partition.
pub fn open_reassign(view: &mut ViewContext<'_>) {
    let dialog = selected(view)
        .map(|(topic, p)| DialogKind::Reassign(topic.to_owned(), p.index, target_replicas(p)));
    view.state.dialog = dialog.or(view.state.dialog.take());
}

/// Opens the dialog that moves the leader of the selected partition.
pub fn open_move_leader(view: &mut ViewContext<'_>) {
    let dialog = selected(view).map(|(topic, p)| DialogKind::MoveLeader(topic.to_owned(), p.index));
    view.state.dialog = dialog.or(view.state.dialog.take());
}

pub const REBALANCE_LEADERS: &str = "Rebalance leaders";
pub const SPREAD_REPLICAS: &str = "Spread replicas";

/// Whether replicas and leaders of klar's own cluster can be balanced.
pub fn can_balance(view: &ViewContext<'_>) -> bool {
    view.abilities.break_things && view.snapshot.brokers.len() > 1
}

pub fn rebalance_leaders(view: &mut ViewContext<'_>) {
    view.send(Command::RebalanceLeaders);
}

pub fn open_spread_replicas(view: &mut ViewContext<'_>) {
    view.state.dialog = Some(DialogKind::SpreadReplicas);
}

/// Whether there are partitions with only one replica, and other brokers to copy them to.
pub fn can_replicate(view: &ViewContext<'_>) -> bool {
    let mut topics = single_replicas::topics(view.partition_stats());
    can_balance(view) && topics.next().is_some()
}

pub fn replicate_label(snapshot: &ClusterSnapshot) -> &'static str {
    match ReplicationPlan::replication_factor(snapshot) {
        2 => "Replicate to two brokers",
        _ => "Replicate to three brokers",
    }
}

pub fn open_replicate_topics(view: &mut ViewContext<'_>) {
    view.state.dialog = Some(DialogKind::ReplicateTopics);
}

pub const ACTIONS: &[UiAction] = &[
    UiAction {
        name: REBALANCE_LEADERS,
        group: "Replicas",
        shortcut: None,
        is_enabled: can_balance,
        run: rebalance_leaders,
    },
    UiAction {
        name: SPREAD_REPLICAS,
        group: "Replicas",
        shortcut: None,
        is_enabled: can_balance,
        run: open_spread_replicas,
    },
    UiAction {
        name: "Replicate topics that have one replica",
        group: "Replicas",
        shortcut: None,
        is_enabled: can_replicate,
        run: open_replicate_topics,
    },
    UiAction {
        name: "Reassign this partition's replicas",
        group: "Replicas",
        shortcut: Some(KeyShortcut::plain(Key::M).with_effect(KeyEffect::Reversible)),
        is_enabled: |view| selected(view).is_some(),
        run: open_reassign,
    },
    UiAction {
        name: "Move this partition's leader",
        group: "Replicas",
        shortcut: Some(KeyShortcut::shift(Key::M).with_effect(KeyEffect::Reversible)),
        is_enabled: |view| selected(view).is_some_and(|(_, p)| p.replicas.len() > 1),
        run: open_move_leader,
    },
    UiAction {
        name: "Cancel this partition's move",
        group: "Replicas",
        shortcut: Some(KeyShortcut::plain(Key::X).destructive()),
        is_enabled: |view| selected(view).is_some_and(|(_, p)| is_reassigning(p)),
        run: |view| {
            let offer = selected(view).and_then(|(topic, p)| cancel(topic, p));
            if let Some(offer) = offer {
                perform(view, &offer);
            }
        },
    },
];
