//! Actions that jump to a moment of the last minutes, play on from there, and return to the present.

use egui::Key;
use klar_base::ids::Time;
use klar_inspect::Event;
use klar_inspect::failover::Failover;

use super::{Action, Keys, keyed};
use crate::scene::Scene;
use crate::state::{Dialog, Looking, SLOWDOWNS, ViewKey};

/// What leads to an event is shown from so long before it, milliseconds: at 1/50, five seconds.
const LEAD_MS: i64 = 100;
/// A second of what is watched again takes so many.
const AGAIN: u32 = SLOWDOWNS[SLOWDOWNS.len() - 1];

/// Shows a moment; the present, if it has not come yet.
pub fn look_at(scene: &mut Scene<'_>, at: Time) {
    let newest = scene.newest();
    if at >= newest.now && newest.runs {
        back_to_now(scene);
        return;
    }
    let slowdown = scene.state.looking.map_or(1, |looking| looking.slowdown);
    let looking = Looking::at(at);
    scene.state.look_back(Looking {
        slowdown,
        ..looking
    });
}

/// Shows the cluster as it was when an event was reported: the first picture that has the event.
pub fn look_at_event(scene: &mut Scene<'_>, event: &Event) {
    let told = scene.kept.told_at(event.number);
    look_at(scene, told.unwrap_or(event.time));
}

/// Plays everything that is kept, from its beginning.
pub fn play_all(scene: &mut Scene<'_>) {
    let Some((first, _)) = scene.kept.span() else {
        return;
    };
    scene.state.open_broker = None;
    scene.state.go_to(ViewKey::Cluster);
    scene.state.look_back(Looking {
        plays: true,
        ..Looking::at(first)
    });
}

/// Shows the present.
pub fn back_to_now(scene: &mut Scene<'_>) {
    if can_go_back(scene) {
        scene.state.looking = None;
    }
}

/// The past is shown, and there is a present.
pub fn can_go_back(scene: &Scene<'_>) -> bool {
    scene.present.is_some_and(|present| present.runs)
}

/// Whether the pictures from before this moment are kept.
pub fn can_watch_again(scene: &Scene<'_>, began: Time) -> bool {
    scene.kept.nth_at(began).is_some()
}

/// Plays what happened from just before this moment on, at 1/50.
pub fn watch_again(scene: &mut Scene<'_>, began: Time) {
    scene.state.open_broker = None;
    scene.state.go_to(ViewKey::Cluster);
    scene.state.look_back(Looking {
        at: began.plus_ms(-LEAD_MS),
        plays: true,
        slowdown: AGAIN,
    });
}

/// Has time in the past go on or stand still.
pub fn toggle(scene: &mut Scene<'_>) {
    if let Some(looking) = &mut scene.state.looking {
        looking.plays ^= true;
    }
}

/// Shows the picture before or after the one that is shown.
pub fn step(scene: &mut Scene<'_>, on: bool) {
    if let Some(at) = beside(scene, on) {
        look_at(scene, at);
    }
}

/// The moment of that picture.
pub fn beside(scene: &Scene<'_>, on: bool) -> Option<Time> {
    let Some(looking) = scene.state.looking else {
        let (_, last) = scene.kept.span()?;
        return Some(last).filter(|_| !on);
    };
    let shown = scene.kept.nth_at(looking.at)?;
    let next = if on {
        shown.checked_add(1)
    } else {
        shown.checked_sub(1)
    };
    Some(scene.kept.moment(next?)?.at)
}

fn last_failover(scene: &Scene<'_>) -> Option<Time> {
    let began = Failover::newest(scene.newest().picture)?.began();
    Some(began).filter(|began| can_watch_again(scene, *began))
}

fn turn(scene: &mut Scene<'_>, slower: bool) {
    let looking = &mut scene.state.looking;
    *looking = looking.map(|looking| looking.turned(slower));
}

fn plays(scene: &Scene<'_>) -> Option<bool> {
    Some(scene.state.looking?.plays)
}

const fn action(
    name: &'static str,
    keys: Keys,
    can: fn(&Scene<'_>) -> bool,
    run: fn(&mut Scene<'_>),
) -> Action {
    keyed("The last minutes", name, keys, can, run)
}

/// What can be done in every view. In the past these keys have this meaning and no other.
pub const ACTIONS: &[Action] = &[
    action(
        "Back to now",
        Keys::plain(Key::Escape),
        can_go_back,
        back_to_now,
    ),
    action(
        "Look back: the picture before",
        Keys::plain(Key::Comma),
        |scene| beside(scene, false).is_some(),
        |scene| step(scene, false),
    ),
    action(
        "The picture after",
        Keys::plain(Key::Period),
        |scene| scene.state.looking.is_some(),
        |scene| step(scene, true),
    ),
    action(
        "Play from here",
        Keys::plain(Key::Space),
        |scene| plays(scene) == Some(false),
        toggle,
    ),
    action(
        "Stop playing",
        Keys::plain(Key::Space),
        |scene| plays(scene) == Some(true),
        toggle,
    ),
    action(
        "Play slower",
        Keys::plain(Key::OpenBracket),
        |scene| scene.state.looking.is_some(),
        |scene| turn(scene, true),
    ),
    action(
        "Play faster",
        Keys::plain(Key::CloseBracket),
        |scene| scene.state.looking.is_some(),
        |scene| turn(scene, false),
    ),
    action(
        "Watch the last failover again at 1/50",
        Keys::plain(Key::V),
        |scene| last_failover(scene).is_some(),
        |scene| {
            if let Some(began) = last_failover(scene) {
                watch_again(scene, began);
            }
        },
    ),
    action(
        "Save the last minutes",
        Keys::shift(Key::S),
        |scene| !scene.kept.is_empty(),
        |scene| scene.state.dialog = Some(Dialog::SaveRecording),
    ),
];
