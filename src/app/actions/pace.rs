//! Pause, slow motion and step.

use egui::Key;
use klar_inspect::Command;

use super::{Action, KeyEffect, Keys, keyed};
use crate::query::pace::{SLOWDOWNS, nearest};
use crate::scene::Scene;

fn slow_to(scene: &mut Scene<'_>, nth: usize) {
    if let Some(times) = SLOWDOWNS.get(nth) {
        scene.send(Command::SlowTime { times: *times });
    }
}

/// Has time stand still or go on.
pub fn toggle_pause(scene: &mut Scene<'_>) {
    scene.send(if scene.picture.pace.paused {
        Command::ResumeTime
    } else {
        Command::PauseTime
    });
}

fn is_slowed(scene: &Scene<'_>) -> bool {
    scene.abilities.turn_time && scene.picture.pace.slowdown > 1
}

const FREEZE_KEYS: Keys = Keys::shift(Key::F).with_effect(KeyEffect::Changes);

const fn pace_key(key: Key) -> Keys {
    Keys::plain(key).with_effect(KeyEffect::Paces)
}

const fn action(
    name: &'static str,
    keys: Keys,
    can: fn(&Scene<'_>) -> bool,
    run: fn(&mut Scene<'_>),
) -> Action {
    keyed("Time", name, keys, can, run)
}

/// What can be asked of time, in every view.
pub const ACTIONS: &[Action] = &[
    action(
        "Pause time",
        pace_key(Key::Space),
        |scene| scene.abilities.turn_time && !scene.picture.pace.paused,
        toggle_pause,
    ),
    action(
        "Let time go on",
        pace_key(Key::Space),
        |scene| scene.abilities.turn_time && scene.picture.pace.paused,
        toggle_pause,
    ),
    action(
        "Step one message between brokers",
        pace_key(Key::Period),
        |scene| {
            let pace = &scene.picture.pace;
            scene.abilities.turn_time && (pace.paused || pace.replication_frozen)
        },
        |scene| {
            scene.send(Command::Step);
        },
    ),
    action(
        "Slower",
        pace_key(Key::OpenBracket),
        |scene| {
            scene.abilities.turn_time
                && scene.picture.pace.slowdown < SLOWDOWNS[SLOWDOWNS.len() - 1]
        },
        |scene| slow_to(scene, nearest(scene.picture.pace.slowdown) + 1),
    ),
    action("Faster", pace_key(Key::CloseBracket), is_slowed, |scene| {
        slow_to(
            scene,
            nearest(scene.picture.pace.slowdown).saturating_sub(1),
        )
    }),
    action(
        "Full speed",
        pace_key(Key::CloseCurlyBracket),
        is_slowed,
        |scene| slow_to(scene, 0),
    ),
    action(
        "Freeze replication",
        FREEZE_KEYS,
        |scene| scene.abilities.turn_time && !scene.picture.pace.replication_frozen,
        |scene| {
            scene.send(Command::FreezeReplication);
        },
    ),
    action(
        "Thaw replication",
        FREEZE_KEYS,
        |scene| scene.abilities.turn_time && scene.picture.pace.replication_frozen,
        |scene| {
            scene.send(Command::ThawReplication);
        },
    ),
];
