//! The palette's entries for the consume panel and klar's own consumers. `components::consumer_operations` pauses,
//! crashes and stops them.

use klar_model::{
    AcknowledgeType, Command, ConsumerSnapshot, ReadFrom, ShareBehaviour, ShareCommand,
    ShareConsumerSnapshot,
};
use klar_query::consumers::AnyConsumer;

use super::query::share_consumer;
use super::state::ConsumePanelState;
use super::{running, seek};
use crate::components::consumer_operations;
use crate::components::own_consumer::{set_behaviour, takes_commands};
use crate::context::ViewContext;
use crate::context::action::{UiAction, without_shortcut};
use crate::context::state::SelectedItem;

pub const ACTIONS: &[UiAction] = &[
    without_shortcut(
        "Clients",
        "Show the next consumer's output",
        |view| view.present.is_none() && next_consumer(view).is_some(),
        |view| {
            if let Some(id) = next_consumer(view) {
                view.state.consume_panel.show_consumer(id);
            }
        },
    ),
    without_shortcut(
        "Clients",
        "Close the consume panel",
        |view| view.state.shows_consume_panel(),
        |view| view.state.consume_panel.close(),
    ),
    without_shortcut(
        "Clients",
        "Inspect this consumer",
        |view| view.state.shows_consume_panel() && view.state.consume_panel.consumer.is_some(),
        |view| {
            if let Some(id) = view.state.consume_panel.consumer {
                view.state.select(SelectedItem::Consumer(id));
            }
        },
    ),
    without_shortcut(
        "Clients",
        "Add a member like this consumer",
        |view| {
            view.abilities.produce
                && consumer_operations::selected_or_shown(view)
                    .is_some_and(|own| own.group().is_some())
        },
        |view| {
            if let Some(own) = consumer_operations::selected_or_shown(view) {
                running::add_member(view, own);
            }
        },
    ),
    without_shortcut(
        "Clients",
        "Commit this consumer's offsets",
        |view| seekable(view).is_some_and(|own| own.plan.group().is_some()),
        |view| run_on_seekable(view, running::commit),
    ),
    without_shortcut(
        "Clients",
        "Seek this consumer to the beginning",
        can_seek,
        |view| {
            run_on_seekable(view, |view, id| {
                seek::seek(view, id, None, ReadFrom::Earliest)
            })
        },
    ),
    without_shortcut(
        "Clients",
        "Seek this consumer to the end",
        can_seek,
        |view| {
            run_on_seekable(view, |view, id| {
                seek::seek(view, id, None, ReadFrom::Latest)
            })
        },
    ),
    without_shortcut(
        "Clients",
        "Seek this consumer to an offset",
        can_seek,
        |view| run_on_seekable(view, |view, id| seek::open_form(view, id, false)),
    ),
    without_shortcut(
        "Clients",
        "Seek this consumer to a time",
        can_seek,
        |view| run_on_seekable(view, |view, id| seek::open_form(view, id, true)),
    ),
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

/// The running consumer after the one in the panel, or else the first.
fn next_consumer(view: &ViewContext<'_>) -> Option<u64> {
    let shown = view.state.consume_panel.consumer;
    let alive = AnyConsumer::all(view.snapshot).filter(|own| own.state().is_alive());
    alive
        .map(AnyConsumer::id)
        .min_by_key(|id| (Some(*id) <= shown, *id))
}

fn seekable<'a>(view: &ViewContext<'a>) -> Option<&'a ConsumerSnapshot> {
    match consumer_operations::selected_or_shown(view)? {
        AnyConsumer::Regular(own) if view.abilities.produce && running::can_commit_or_seek(own) => {
            Some(own)
        }
        _ => None,
    }
}

fn can_seek(view: &ViewContext<'_>) -> bool {
    seekable(view).is_some()
}

fn run_on_seekable(view: &mut ViewContext<'_>, action: fn(&mut ViewContext<'_>, u64)) {
    if let Some(own) = seekable(view) {
        action(view, own.id);
    }
}

fn selected<'a>(view: &ViewContext<'a>) -> Option<&'a ShareConsumerSnapshot> {
    match consumer_operations::selected_or_shown(view)? {
        AnyConsumer::Share(own) => Some(own),
        AnyConsumer::Regular(_) => None,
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
