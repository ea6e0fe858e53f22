//! Actions on one of klar's own share consumers. `components::consumer_operations` pauses, crashes and removes it.

use klar_model::{AcknowledgeType, Command, ShareBehaviour, ShareCommand, ShareConsumerSnapshot};
use klar_query::consumers::share_consumer;

use super::state::ConsumePanelState;
use crate::components::own_consumer::{set_behaviour, takes_commands};
use crate::context::ViewContext;
use crate::context::action::{UiAction, without_shortcut};
use crate::context::state::SelectedItem;

pub const ACTIONS: &[UiAction] = &[
    without_shortcut(
        "Clients",
        "Accept this consumer's record",
        holds_record,
        |view| acknowledge_selected(view, AcknowledgeType::Accept),
    ),
    without_shortcut(
        "Clients",
        "Release this consumer's record",
        holds_record,
        |view| acknowledge_selected(view, AcknowledgeType::Release),
    ),
    without_shortcut(
        "Clients",
        "Reject this consumer's record",
        holds_record,
        |view| acknowledge_selected(view, AcknowledgeType::Reject),
    ),
    without_shortcut(
        "Clients",
        "Make this consumer hang",
        |view| controllable(view).is_some_and(|own| own.plan.behaviour != ShareBehaviour::Hang),
        toggle_hang_of_selected,
    ),
    without_shortcut(
        "Clients",
        "Send this consumer back to work",
        |view| controllable(view).is_some_and(|own| own.plan.behaviour == ShareBehaviour::Hang),
        toggle_hang_of_selected,
    ),
];

/// The selected share consumer, whether selected directly or as a member of its group.
pub fn selected<'a>(view: &ViewContext<'a>) -> Option<&'a ShareConsumerSnapshot> {
    match &view.state.location.selection {
        SelectedItem::Consumer(id) => share_consumer(view.snapshot, *id),
        SelectedItem::Member(group, member) => view.snapshot.own_share_member(group, member),
        _ => None,
    }
}

fn controllable<'a>(view: &ViewContext<'a>) -> Option<&'a ShareConsumerSnapshot> {
    selected(view).filter(|own| view.abilities.produce && takes_commands(own))
}

fn holds_record(view: &ViewContext<'_>) -> bool {
    controllable(view).is_some_and(|own| own.held_count > 0)
}

fn acknowledge_selected(view: &mut ViewContext<'_>, how: AcknowledgeType) {
    if let Some(own) = selected(view) {
        view.send(acknowledge_command(own.id, how));
    }
}

pub fn acknowledge_command(id: u64, how: AcknowledgeType) -> Command {
    Command::share(ShareCommand::Acknowledge { id, how })
}

fn toggle_hang_of_selected(view: &mut ViewContext<'_>) {
    if let Some(own) = selected(view) {
        toggle_hang(view, own);
    }
}

/// Makes a consumer hang, or lets it continue with what it did before.
pub fn toggle_hang(view: &mut ViewContext<'_>, own: &ShareConsumerSnapshot) {
    let before = &mut view
        .state
        .features
        .get_mut::<ConsumePanelState>()
        .behaviour_before_hang;
    before.retain(|id, _| share_consumer(view.snapshot, *id).is_some());
    let behaviour = match own.plan.behaviour {
        ShareBehaviour::Hang => before.get(&own.id).copied().unwrap_or_default(),
        working => {
            before.insert(own.id, working);
            ShareBehaviour::Hang
        }
    };
    set_behaviour(view, own.id, behaviour);
}
