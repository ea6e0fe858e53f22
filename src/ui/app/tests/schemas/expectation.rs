//! The produce panel follows what a topic expects, and holds back a doubtful record, on a real broker.

use super::*;
use crate::features::produce::state::{ProducePanelState, produce_into};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::key_placement::{run, stored_values};
use crate::tests::values::create_topic;

const SHOP: &str = "syntax = \"proto3\"; message Item { string id = 1; } message Cart { string id = 1; int32 size = 2; }";
/// Schema 1, and the indexes of its second message.
const CART: &[u8] = &[0, 0, 0, 0, 1, 2, 2];
/// `{"id": "a"}`.
const BODY: &[u8] = &[10, 1, b'a'];

/// Opens the panel on `shop`, which has this record if it has a value.
fn open_shop(schema: Option<&str>, mut record: ProduceOne) -> ClusterWindow {
    let mut live = ClusterWindow::open(1);
    run(&mut live, [create_topic("shop", 1, 1, &[])]);
    if let Some(text) = schema {
        let schema = SchemaSource {
            schema_type: SchemaType::Protobuf,
            text: text.into(),
            references: Vec::new(),
            ..SchemaSource::default()
        };
        let subject = "shop-value".to_owned();
        let start = RegistryCommand::Start { port: Some(0) };
        for command in [start, RegistryCommand::Register { subject, schema }] {
            run(&mut live, [Command::Registry(command)]);
        }
    }
    if record.value.is_some() {
        record.topic = "shop".into();
        run(&mut live, [Command::write_raw(record)]);
    }

    produce_into(state(&mut live.window), "shop");
    live
}

fn with_value(value: &[u8]) -> ProduceOne {
    ProduceOne {
        value: Some(value.to_vec()),
        ..ProduceOne::default()
    }
}

fn type_value(live: &mut ClusterWindow, text: &str) {
    let features = &mut state(&mut live.window).features;
    let panel = features.get_mut::<ProducePanelState>();
    panel.form.value.set_text(text);
}

fn click_when_shown(live: &mut ClusterWindow, button: &str) {
    live.wait_for_text(button);
    live.wait_for_window(button, |window| !is_disabled(window, button));
    live.click(button);
}

/// Sends the form's record, and returns the topic's values.
fn send(mut live: ClusterWindow, button: &str) -> Arc<StoredValues> {
    click_when_shown(&mut live, button);
    live.wait_for_text("Written to shop-0");

    let stored = stored_values(&mut live, "shop");
    live.close();
    stored
}

#[test]
fn a_new_record_gets_the_topics_message_and_place_of_the_id() {
    let cart = [CART, BODY].concat();
    let mut live = open_shop(Some(SHOP), with_value(&cart));
    type_value(&mut live, r#"{"id": "a"}"#);
    assert_eq!(send(live, "Send to shop").values, [&cart[..]; 2]);

    let mut record = with_value(BODY);
    record.headers = vec![("__value_schema_id".into(), Some(CART.to_vec()))];
    let mut live = open_shop(Some(SHOP), record);
    type_value(&mut live, r#"{"id": "a"}"#);
    let stored = send(live, "Send to shop");
    assert_eq!(stored.evidence.header_framed, [&cart[..]; 2]);
}

#[test]
fn the_form_asks_for_the_message_only_if_several_fit() {
    let mut live = open_shop(Some(SHOP), ProduceOne::default());
    type_value(&mut live, r#"{"size": 1}"#);
    live.wait_for_text("sent encoded with its schema");
    assert!(!shows(&live.window, "Send as typed"));

    type_value(&mut live, r#"{"id": "a"}"#);
    live.wait_for_text("Encode as Item");
    assert!(is_disabled(&live.window, "Send to shop"));
    click_when_shown(&mut live, "Encode as Cart");
    assert_eq!(send(live, "Send to shop").values, [[CART, BODY].concat()]);
}

#[test]
fn a_word_among_json_is_sent_only_on_purpose() {
    let mut live = open_shop(None, with_value(b"{}"));
    live.wait_for_text("The value is empty but not null");
    let window = &mut live.window;
    window.key_press_modifiers(egui::Modifiers::COMMAND, Key::Enter);
    click_when_shown(&mut live, "Start from an example");
    live.wait_for_text("2 B, sent as shown");

    type_value(&mut live, "hello");
    live.wait_for_text("The values of shop are JSON");
    assert_eq!(send(live, "Send as typed").values, [&b"hello"[..], b"{}"]);
}
