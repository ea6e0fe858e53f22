//! Actions that break and repair the selection.

use egui::Key;
use klar_base::ids::BrokerId;
use klar_inspect::Command;

use super::{Action, KeyEffect, Keys};
use crate::query::faults::{self, Offer, Verb};
use crate::query::undo::Undo;
use crate::scene::Scene;
use crate::state::{Dialog, Selection};

/// What the selection offers.
pub fn on_selection(scene: &Scene<'_>) -> Vec<Offer> {
    if !scene.abilities.break_things {
        return Vec::new();
    }
    let picture = scene.picture;
    match &scene.state.selection {
        Selection::Broker(id) => faults::on_broker(picture, *id),
        Selection::Link(a, b) => faults::on_link(picture, *a, *b),
        Selection::Partition(topic, index) => faults::on_partition(picture, topic, *index),
        _ => Vec::new(),
    }
}

/// What can be broken or mended of each broker and link, and of the selected partition: for the palette, which has
/// [`ACTIONS`] already.
pub fn everything(scene: &Scene<'_>) -> Vec<Offer> {
    if !scene.abilities.break_things {
        return Vec::new();
    }
    let picture = scene.picture;
    let ids: Vec<BrokerId> = picture.brokers.iter().map(|broker| broker.id).collect();
    let mut offers = Vec::new();
    if let Selection::Partition(..) = scene.state.selection {
        offers.extend(on_selection(scene));
    }
    offers.extend(ids.iter().flat_map(|id| faults::on_broker(picture, *id)));
    for (nth, a) in ids.iter().enumerate() {
        for b in &ids[nth + 1..] {
            let links = faults::on_link(picture, *a, *b).into_iter();
            offers.extend(links.filter(|offer| offer.verb != Verb::Heal));
        }
    }
    offers
}

/// Sends what an offer says. What leaves no fault behind is offered back for a while; what cannot be taken back is
/// asked for first.
pub fn perform(scene: &mut Scene<'_>, offer: &Offer) {
    if let Command::RemoveBroker { broker } = offer.command {
        scene.state.dialog = Some(Dialog::RemoveBroker(broker));
        return;
    }
    let undo = Undo::of_election(scene.picture, &offer.command, scene.wall);
    if scene.send(offer.command.clone()).is_some() {
        scene.state.undo = undo;
    }
}

fn offers(scene: &Scene<'_>, verb: Verb) -> Option<Offer> {
    let mut offers = on_selection(scene).into_iter();
    offers.find(|offer| offer.verb == verb)
}

fn run_first(scene: &mut Scene<'_>, verb: Verb) {
    if let Some(offer) = offers(scene, verb) {
        perform(scene, &offer);
    }
}

/// An action that takes the selection's first offer of a kind.
macro_rules! on_selected {
    ($name:literal, $keys:expr, $verb:expr) => {
        Action {
            name: $name,
            group: "Faults",
            keys: Some($keys),
            can: |scene| offers(scene, $verb).is_some(),
            run: |scene| run_first(scene, $verb),
        }
    };
}

/// Keys for what is selected.
pub const ACTIONS: &[Action] = &[
    on_selected!(
        "Kill this broker",
        Keys::plain(Key::K).on_view(),
        Verb::Kill
    ),
    on_selected!(
        "Stop this broker cleanly",
        Keys::shift(Key::K).on_view(),
        Verb::Stop
    ),
    on_selected!(
        "Restart this broker",
        Keys::plain(Key::R).on_view(),
        Verb::Restart
    ),
    on_selected!(
        "Remove this broker",
        Keys::shift(Key::R).on_view(),
        Verb::Remove
    ),
    on_selected!(
        "Pause this broker",
        Keys::plain(Key::Z).on_view(),
        Verb::Pause
    ),
    on_selected!(
        "Resume this broker",
        Keys::plain(Key::Z).on_view(),
        Verb::Resume
    ),
    on_selected!("Cut this link", Keys::plain(Key::X).on_view(), Verb::Cut),
    on_selected!(
        "Cut this link one way",
        Keys::shift(Key::X).on_view(),
        Verb::CutOneWay
    ),
    on_selected!(
        "Slow this link down",
        Keys::plain(Key::L).on_view(),
        Verb::Slow
    ),
    on_selected!(
        "Take this link's delay away",
        Keys::shift(Key::L).on_view(),
        Verb::Quicken
    ),
    on_selected!(
        "Heal this link",
        Keys::plain(Key::H).with_effect(KeyEffect::Changes),
        Verb::HealLink
    ),
    on_selected!(
        "Elect another leader",
        Keys::plain(Key::E).on_view(),
        Verb::Elect
    ),
    Action {
        name: "Heal all links",
        group: "Faults",
        keys: Some(Keys::shift(Key::H).with_effect(KeyEffect::Changes)),
        can: |scene| scene.abilities.break_things && faults::heal(scene.picture).is_some(),
        run: |scene| {
            scene.send(Command::HealLinks);
        },
    },
    Action {
        name: "Pull the plug",
        group: "Faults",
        keys: Some(Keys::shift(Key::U).on_view()),
        can: |scene| {
            scene.abilities.break_things && scene.picture.brokers.iter().any(faults::can_lose)
        },
        run: |scene| scene.state.dialog = Some(Dialog::PullPlug),
    },
    Action {
        name: "Add a broker",
        group: "Faults",
        keys: Some(Keys::shift(Key::A).on_view()),
        can: |scene| scene.abilities.break_things,
        run: |scene| {
            scene.send(Command::AddBroker);
        },
    },
];
