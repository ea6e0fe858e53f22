//! The window fills in Spring's type header, and warns about records that consumers will not understand.

use klar_model::{Command, ProduceOne};

use crate::context::state::DialogKind;
use crate::features::produce::state::produce_into;
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{shows, state};
use crate::tests::key_placement::{run, stored_values};
use crate::tests::values::create_topic;

const NO_TYPE_ID: &str = "all have the header __TypeId__";
const NO_SCHEMA: &str = "the registry lacks the schema that the headers name";

/// Creates the topic with one record for each value of the header.
fn fill(live: &mut ClusterWindow, topic: &str, header: &str, values: &[&[u8]]) {
    run(live, [create_topic(topic, 1, 1, &[])]);
    let records = values.iter().map(|value| {
        Command::write_raw(ProduceOne {
            topic: topic.into(),
            value: Some(b"{}".to_vec()),
            headers: vec![(header.into(), Some(value.to_vec()))],
            ..ProduceOne::default()
        })
    });
    run(live, records);
}

#[test]
fn the_form_fills_in_an_agreed_type_id_until_it_is_removed() {
    let mut live = ClusterWindow::open(1);
    fill(&mut live, "orders", "__TypeId__", &[b"shop.Order"]);
    fill(
        &mut live,
        "mixed",
        "__TypeId__",
        &[b"shop.Paid", b"shop.Sent"],
    );

    produce_into(state(&mut live.window), "orders");
    live.wait_for_text("Start from an example");
    assert!(!shows(&live.window, NO_TYPE_ID));
    live.window.run_steps(3);
    live.click("Start from an example");
    live.wait_for_text("Sent with the header __TypeId__: shop.Order");
    live.window.run_steps(3);
    live.click("Send to orders");
    live.wait_for_text("Written to orders-0");

    assert_eq!(stored_values(&mut live, "orders").type_ids, ["shop.Order"]);

    live.click("Remove the header");
    live.wait_for_window("no header", |window| !shows(window, "Sent with the header"));

    produce_into(state(&mut live.window), "mixed");
    live.wait_for_text("the consumers of mixed may fail");
    live.window.run_steps(3);
    live.click("Start from an example");
    live.wait_for_text(&format!("mixed {NO_TYPE_ID}"));
    live.close();
}

#[test]
fn the_form_and_the_import_dialog_warn_about_plain_records() {
    let mut live = ClusterWindow::running(1);
    fill(
        &mut live,
        "spring",
        "__TypeId__",
        &[b"shop.Paid", b"shop.Sent"],
    );
    fill(&mut live, "avro", "__value_schema_id", &[&[0, 0, 0, 0, 1]]);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("orders.jsonl");
    std::fs::write(&path, r#"{"status":"PAID"}"#).unwrap();

    for (topic, warning) in [("spring", NO_TYPE_ID), ("avro", NO_SCHEMA)] {
        let dialog = DialogKind::ImportRecords(Some(path.clone()), Some(topic.into()));
        state(&mut live.window).dialog = Some(dialog);
        live.wait_for_text(warning);
        live.click("Cancel");
    }

    produce_into(state(&mut live.window), "avro");
    live.wait_for_text("Send as typed");
    live.close();
}

#[test]
fn a_value_among_possible_floats_waits_for_a_format() {
    let mut live = ClusterWindow::open(1);
    let float = Command::write_raw(ProduceOne {
        topic: "temperatures".into(),
        value: Some(20.1_f32.to_be_bytes().into()),
        ..ProduceOne::default()
    });
    run(&mut live, [create_topic("temperatures", 1, 1, &[])]);
    run(&mut live, [float]);

    produce_into(state(&mut live.window), "temperatures");
    live.wait_for_text("Send as typed");
    assert!(crate::tests::harness::is_disabled(
        &live.window,
        "Send to temperatures"
    ));
    live.close();
}
