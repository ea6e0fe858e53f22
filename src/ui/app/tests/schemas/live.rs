//! The whole path on a real cluster: turning the registry on, registering schemas, and producing with one.

use super::*;
use crate::features::produce::state::produce_into;
use crate::tests::cluster_window::ClusterWindow;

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
    let mut live = ClusterWindow::open(1);
    let window = &mut live.window;
    on_list(state(window));
    settle_on_text(window, "Turn on the registry");
    click(window, "Turn on the registry");
    settle_on_text(window, "No subjects yet");
    click(window, "New subject");
    retype(window, "Subject name", "orders-value");
    click(window, "Register");
    settle_on_text(window, "Avro · id 1");

    click(window, "New version");
    retype(window, "Schema text", &order(&[ID, CITY]));
    settle_on_text(window, "The new schema is not BACKWARD compatible.");
    assert!(is_disabled(window, "Register"));
    choose(window, "Compatibility level", "NONE");
    settle_on_text(window, "NONE requires no more.");
    click(window, "Register");
    settle_on_text(window, "Avro · id 2");

    produce_into(state(window), "orders");
    settle_on_text(window, "Insert example value");
    click(window, "Insert example value");
    click(window, "Send to orders");
    settle_on_text(window, "Show orders-");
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
