//! The import dialog follows what a topic expects, on a real broker.

use super::*;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::key_placement::{run, stored_values};
use crate::tests::values::create_topic;

const SHOP: &str = "syntax = \"proto3\"; message Item { string unit = 1; int32 value = 2; } message Cart { string unit = 1; int32 value = 2; }";
/// Schema 1 with the indexes of its second message, and `{"unit": "a", "value": 3}`.
const CART: &[u8] = &[0, 0, 0, 0, 1, 2, 2];
const BODY: &[u8] = &[10, 1, b'a', 16, 3];

fn import_into(live: &mut ClusterWindow, topic: &str, answer: Option<&str>) -> Vec<Vec<u8>> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("carts.csv");
    std::fs::write(&path, "unit,value\na,3\n").unwrap();
    state(&mut live.window).dialog =
        Some(DialogKind::ImportRecords(Some(path), Some(topic.into())));
    live.wait_for_text(r#""value":"#);
    if let Some(answer) = answer {
        live.wait_for_text("Answer the warning above.");
        assert!(is_disabled(&live.window, "Import"));
        live.click(answer);
    }

    live.wait_for_window("Import", |window| !is_disabled(window, "Import"));
    live.click("Import");
    live.wait_until("the import", |now| {
        let mut transfers = now.transfers.iter();
        transfers.any(|one| one.topic == topic && one.state == TransferState::Complete)
    });

    let stored = stored_values(live, topic);
    if topic == "headers" {
        stored.evidence.header_framed.clone()
    } else {
        stored.values.clone()
    }
}

#[test]
fn an_import_offers_the_other_subjects_of_its_topic() {
    let mut live = ClusterWindow::running(1);
    live.cluster.start_registry().unwrap();
    run(&mut live, [create_topic("events", 1, 1, &[])]);
    for (id, name) in [(1, "placed"), (2, "cancelled")] {
        let field = format!(r#"{{"name":"{name}","type":"int"}}"#);
        let schema = SchemaSource {
            schema_type: SchemaType::Avro,
            text: format!(r#"{{"type":"record","name":"{name}","fields":[{field}]}}"#).into(),
            references: Vec::new(),
            ..SchemaSource::default()
        };
        let subject = name.to_owned();
        run(
            &mut live,
            [Command::Registry(RegistryCommand::Register {
                subject,
                schema,
            })],
        );
        let record = ProduceOne {
            topic: "events".into(),
            value: Some(vec![0, 0, 0, 0, id, 2]),
            ..ProduceOne::default()
        };
        run(&mut live, [Command::write_raw(record)]);
    }

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.jsonl");
    std::fs::write(&path, r#"{"placed":7}"#).unwrap();
    state(&mut live.window).dialog =
        Some(DialogKind::ImportRecords(Some(path), Some("events".into())));
    live.wait_for_text("have the subjects cancelled and placed");
    live.wait_for_text("does not fit cancelled");
    live.click("Use placed");
    live.wait_for_window("Import", |window| !is_disabled(window, "Import"));
    live.close();
}

#[test]
fn an_import_follows_the_topics_message_or_asks_for_it() {
    let mut live = ClusterWindow::running(1);
    let schema = SchemaSource {
        schema_type: SchemaType::Protobuf,
        text: SHOP.into(),
        references: Vec::new(),
        ..SchemaSource::default()
    };
    let subject = "empty-value".to_owned();
    let start = RegistryCommand::Start { port: Some(0) };
    for command in [start, RegistryCommand::Register { subject, schema }] {
        run(&mut live, [Command::Registry(command)]);
    }

    let cart = [CART, BODY].concat();
    let in_payload = ProduceOne {
        topic: "carts".into(),
        value: Some(cart.clone()),
        ..ProduceOne::default()
    };
    let in_header = ProduceOne {
        topic: "headers".into(),
        value: Some(BODY.to_vec()),
        headers: vec![("__value_schema_id".into(), Some(CART.to_vec()))],
        ..ProduceOne::default()
    };
    run(
        &mut live,
        ["empty", "carts", "headers"].map(|name| create_topic(name, 1, 1, &[])),
    );
    run(&mut live, [in_payload, in_header].map(Command::write_raw));

    let asked = import_into(&mut live, "empty", Some("Encode as Cart"));
    assert_eq!(asked, [&cart[..]]);
    assert_eq!(import_into(&mut live, "carts", None), [&cart[..]; 2]);
    let followed = import_into(&mut live, "headers", None);
    assert_eq!(followed, [&cart[..]; 2]);
    live.close();
}

#[test]
fn an_import_writes_numbers_where_the_topic_has_them() {
    let mut live = ClusterWindow::running(1);
    let cart = br#"{"unit":"a","value":3}"#;
    let first = ProduceOne {
        topic: "carts".into(),
        value: Some(cart.to_vec()),
        ..ProduceOne::default()
    };
    run(&mut live, [create_topic("carts", 1, 1, &[])]);
    run(&mut live, [Command::write_raw(first)]);

    let values = import_into(&mut live, "carts", None);
    assert_eq!(values, [&cart[..]; 2]);
    live.close();
}

#[test]
fn a_doubt_about_a_late_record_holds_back_the_whole_import() {
    let mut live = ClusterWindow::running(1);
    let first = ProduceOne {
        topic: "carts".into(),
        value: Some(b"{}".to_vec()),
        ..ProduceOne::default()
    };
    run(&mut live, [create_topic("carts", 1, 1, &[])]);
    run(&mut live, [Command::write_raw(first)]);

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("carts.tsv");
    let rows = format!("key\tvalue\n{}b\tword\n", "a\t[1]\n".repeat(500));
    std::fs::write(&path, rows).unwrap();
    state(&mut live.window).dialog =
        Some(DialogKind::ImportRecords(Some(path), Some("carts".into())));
    live.wait_for_text("Line 2: key a");
    live.wait_for_window("Import", |window| !is_disabled(window, "Import"));
    live.click("Import");

    live.wait_for_text("The values of carts are JSON");
    assert_eq!(live.cluster.records("carts").unwrap().len(), 1);
    live.window.run_steps(3);
    live.click("Keep as it is");
    live.wait_for_window("Import", |window| !is_disabled(window, "Import"));
    live.window.run_steps(3);
    live.click("Import");
    crate::tests::harness::step_until(&mut live.window, "the records", |_| {
        live.cluster.records("carts").unwrap().len() == 502
    });
    live.close();
}
