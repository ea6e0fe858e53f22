//! The whole path on a real cluster: turning the registry on, registering schemas, and producing with one.

use super::*;
use crate::failover_story::LiveWindow;
use crate::harness::step_until;

#[track_caller]
pub fn wait_until(window: &mut Window, what: &str, holds: impl Fn(&Window) -> bool) {
    step_until(window, what, |window| holds(window));
    a_second_later(window);
}

#[track_caller]
pub fn wait_for(window: &mut Window, text: &str) {
    wait_until(window, text, |window| shows(window, text));
}

/// Replaces a field's text without waiting for the window to come to rest, which a live one never does.
fn retype(window: &mut Window, field: &str, text: &str) {
    window.get_by_label(field).focus();
    window.run_steps(2);
    window.key_press_modifiers(egui::Modifiers::COMMAND, Key::A);
    window.run_steps(2);
    window.event(egui::Event::Text(text.into()));
    a_second_later(window);
}

#[test]
fn a_user_turns_the_registry_on_evolves_a_schema_and_produces_with_it() {
    let mut live = LiveWindow::open(1);
    let window = &mut live.window;
    on_list(state(window));
    wait_for(window, "Turn on the registry");
    click(window, "Turn on the registry");
    wait_for(window, "No subjects yet");
    click(window, "New subject");
    retype(window, "Subject name", "orders-value");
    click(window, "Register");
    wait_for(window, "Avro · id 1");

    click(window, "New version");
    retype(window, "Schema text", &order(&[ID, CITY]));
    wait_for(window, "The new schema is not BACKWARD compatible.");
    assert!(is_disabled(window, "Register"));
    choose(window, "Compatibility level", "NONE");
    wait_for(window, "NONE requires no more.");
    click(window, "Register");
    wait_for(window, "Avro · id 2");

    state(window).produce_into("orders");
    wait_for(window, "Insert example value");
    click(window, "Insert example value");
    click(window, "Send record");
    wait_for(window, "Show orders-");
    window
        .get_by_label_contains("Show orders-")
        .click_accesskit();
    live.wait_until("the decoded record", |now| now.record_fields.is_some());
    let snapshot = live.source.latest();
    let value = snapshot
        .record_fields
        .as_ref()
        .unwrap()
        .record
        .value
        .clone();
    assert_eq!(value.unwrap().subject, Some(("orders-value".into(), 2)));
    live.close();
}
