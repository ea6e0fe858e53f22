//! One event of the timeline.

use egui::Ui;

use super::{gone, header};
use crate::actions::past::{can_watch_again, watch_again};
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::space;
use crate::{format, widgets};

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, number: u64) {
    // The timeline names events also of the time after a moment that is looked at.
    let newest = scene.newest().picture;
    let found = newest
        .events
        .binary_search_by_key(&number, |event| event.number)
        .ok();
    let Some(event) = found.map(|index| &newest.events[index]) else {
        gone(
            ui,
            &format!("Event {number}"),
            "event",
            "This event is too old: it was forgotten.",
        );
        return;
    };
    header(ui, &format!("Event {}", format::count(number)), "event");
    widgets::facts(ui, |facts| {
        let when = format::moment(scene.now, event.time.as_ms());
        if scene.is_remote() {
            facts.mono("When", &format!("≈ {when}"));
            return facts.text("Source", "klar noticed it by comparing two answers");
        }
        facts.mono("When", &when);
        facts.text("Told by", &event.reporter());
    });
    widgets::divider(ui);
    widgets::paragraph(ui, &event.kind.sentence());
    ui.add_space(space::S);
    let can = !scene.is_remote() && can_watch_again(scene, event.time);
    if can && widgets::button(ui, "Watch again at 1/50").clicked() {
        watch_again(scene, event.time);
    }
    let about = Selection::of_event(newest, event);
    let Some(place) = about.subject() else {
        return;
    };
    if widgets::button(ui, &format!("Select {place}")).clicked() {
        scene.state.select(about);
    }
}
