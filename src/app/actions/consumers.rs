//! Actions on one of klar's own consumers.

use klar_inspect::{Command, ConsumerSnapshot};

use super::Action;
use crate::query::consumers::{Act, acts, start};
use crate::query::undo::{self, Undo};
use crate::scene::Scene;
use crate::state::Selection;

/// Does it. Who crashes or leaves can be followed by another one with the same plan.
pub fn perform(scene: &mut Scene<'_>, consumer: &ConsumerSnapshot, act: Act) {
    let id = consumer.id;
    let again = start(consumer.plan.clone(), consumer.isolation, 1);
    let (command, ends) = match act {
        Act::Pause => (Command::PauseConsumer { id }, None),
        Act::Resume => (Command::ResumeConsumer { id }, None),
        Act::Crash => (Command::CrashConsumer { id }, Some("crashed")),
        Act::Remove => (Command::StopConsumer { id }, Some("leaves")),
        Act::Again => (again.clone(), None),
    };
    if scene.send(command).is_some()
        && let Some(ends) = ends
    {
        scene.state.undo = Some(Undo {
            what: format!("Consumer {id} {ends}; undo starts another"),
            command: again,
            until: scene.wall.plus_ms(undo::CONSUMER_MS),
            moved: Vec::new(),
        });
    }
}

/// The selected consumer: itself, or as a member of its group.
pub fn selected(scene: &Scene<'_>) -> Option<ConsumerSnapshot> {
    let picture = scene.picture;
    let found = match &scene.state.selection {
        Selection::Consumer(id) => picture.consumer(*id),
        Selection::Member(group, member) => picture.own_member(group, member),
        _ => None,
    };
    found.cloned()
}

/// Something to do to the selected consumer.
pub const fn act(
    name: &'static str,
    can: fn(&Scene<'_>) -> bool,
    run: fn(&mut Scene<'_>),
) -> Action {
    Action {
        name,
        group: "Clients",
        keys: None,
        can,
        run,
    }
}

pub fn has_act(scene: &Scene<'_>, act: Act) -> bool {
    let one = selected(scene);
    scene.abilities.produce && one.is_some_and(|one| acts(one.state).contains(&act))
}

pub fn do_act(scene: &mut Scene<'_>, act: Act) {
    if let Some(consumer) = selected(scene) {
        perform(scene, &consumer, act);
    }
}
