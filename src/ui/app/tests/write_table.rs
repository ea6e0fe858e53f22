//! Each of the window's ways of writing, in each kind of topic. `tests/clients` has the same table for `klar ctl`.

use egui_kittest::kittest::Queryable as _;
use klar_model::{Command, ProduceOne, RegistryCommand, SchemaSource, SchemaType};

use crate::context::state::DialogKind;
use crate::features::produce::form::BytesField;
use crate::features::produce::state::{ProducePanelState, produce_into};
use crate::tests::cluster_window::ClusterWindow;
use crate::tests::harness::{a_second_later, is_disabled, state, step_until};

const AVRO: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"string"}]}"#;
const PROTOBUF: &str =
    r#"syntax = "proto3"; message Item { string id = 1; } message Cart { string id = 2; }"#;
const JSON_SCHEMA: &str = r#"{"type":"object","properties":{"id":{"type":"string"}}}"#;
const ORDER: &str = r#"{"id":"c7"}"#;

/// A topic's name, its schema, a value as typed, and what Confluent's serializers write for it after the schema id.
type TopicKind = (
    &'static str,
    Option<(SchemaType, &'static str)>,
    &'static str,
    &'static [u8],
);

#[rustfmt::skip]
const KINDS: [TopicKind; 10] = [
    ("empty", Some((SchemaType::Avro, AVRO)), ORDER, b"\x04c7"),
    ("json", None, ORDER, ORDER.as_bytes()),
    ("avro", Some((SchemaType::Avro, AVRO)), ORDER, b"\x04c7"),
    ("protobuf", Some((SchemaType::Protobuf, PROTOBUF)), ORDER, b"\x02\x02\x12\x02c7"),
    ("json-schema", Some((SchemaType::Json, JSON_SCHEMA)), ORDER, ORDER.as_bytes()),
    ("header-id", Some((SchemaType::Avro, AVRO)), ORDER, b"\x04c7"),
    ("long-key", None, ORDER, ORDER.as_bytes()),
    ("string", Some((SchemaType::Avro, r#""string""#)), r#""word""#, b"\x08word"),
    ("long", Some((SchemaType::Avro, r#""long""#)), "21", b"\x2a"),
    ("bytes", Some((SchemaType::Avro, r#""bytes""#)), r#""cmF3""#, b"raw"),
];

/// Creates and fills the topic. Returns the right record for the key 7 and the kind's value.
fn fill(live: &ClusterWindow, (topic, schema, _, payload): TopicKind) -> ProduceOne {
    let mut record = ProduceOne {
        topic: topic.into(),
        value: Some(payload.into()),
        ..ProduceOne::default()
    };
    if let Some((schema_type, text)) = schema {
        let subject = format!("{topic}-value");
        let schema = SchemaSource {
            schema_type,
            text: text.into(),
            references: Vec::new(),
            ..SchemaSource::default()
        };
        let register = Command::Registry(RegistryCommand::Register { subject, schema });
        let id = live.cluster.run(register).unwrap().schema.unwrap().id;
        let marker = [&[0][..], &id.unwrap().to_be_bytes()].concat();
        if topic == "header-id" {
            record.headers = vec![("__value_schema_id".into(), Some(marker))];
        } else {
            record.value = Some([&marker[..], payload].concat());
        }
    }

    live.cluster.create_topic(topic, 1).unwrap();
    for number in 0..=7_i64 {
        record.key = Some(match topic {
            "long-key" => number.to_be_bytes().into(),
            _ => number.to_string().into(),
        });
        if topic != "empty" {
            live.cluster
                .run(Command::write_raw(record.clone()))
                .unwrap();
        }
    }
    record
}

/// `begin` opens a way of writing and returns its button. The user then takes each answer that is offered.
fn check_every_kind(
    mut live: ClusterWindow,
    is_made_up: bool,
    begin: impl Fn(&mut ClusterWindow, &str, &str) -> String,
) {
    live.cluster.start_registry().unwrap();
    let expected = KINDS.map(|kind| fill(&live, kind));
    live.wait_until("the topics", |now| now.topic("bytes").is_some());

    for ((topic, schema, typed, _), right) in KINDS.into_iter().zip(expected) {
        let old_count = live.cluster.records(topic).unwrap().len();
        let button = begin(&mut live, topic, typed);
        step_until(&mut live.window, topic, |window| {
            a_second_later(window);
            if live.cluster.records(topic).unwrap().len() > old_count {
                return true;
            }

            let answers = window.query_all_by_label_contains("Encode as ");
            let mut answers = answers.chain(window.query_all_by_label_contains("Encode like "));
            if let Some(answer) = answers.next() {
                answer.click();
            } else if window.query_by_label(&button).is_some() && !is_disabled(window, &button) {
                window.get_by_label(&button).click();
            }
            false
        });

        let written = live.cluster.records(topic).unwrap().remove(old_count);
        assert_eq!(written.headers, right.headers, "{topic}");
        if !is_made_up {
            assert_eq!(
                (written.key, written.value),
                (right.key, right.value),
                "{topic}"
            );
            continue;
        }

        // Of a made-up record, the framing is known: the schema id and the message, or the start of the object.
        let framing_len = match topic {
            "header-id" => 0,
            "protobuf" => 7,
            _ => schema.map_or(ORDER.find('c').unwrap(), |_| 5),
        };
        let value = written.value.unwrap();
        assert!(
            value.starts_with(&right.value.unwrap()[..framing_len]),
            "{topic}: {value:?}"
        );
        if topic == "long-key" {
            assert_eq!(written.key.unwrap().len(), 8);
        }
    }
    live.close();
}

#[test]
fn the_produce_panel() {
    check_every_kind(ClusterWindow::open(1), false, |live, topic, typed| {
        produce_into(state(&mut live.window), topic);
        let panel = state(&mut live.window)
            .features
            .get_mut::<ProducePanelState>();
        panel.form.key = BytesField::from_text("7");
        panel.form.value.set_text(typed);
        format!("Send to {topic}")
    });
}

#[test]
fn the_import_dialog() {
    let dir = tempfile::tempdir().unwrap();
    check_every_kind(ClusterWindow::running(1), false, |live, topic, typed| {
        let path = dir.path().join(format!("{topic}.jsonl"));
        std::fs::write(&path, format!(r#"{{"key":"7","value":{typed}}}"#)).unwrap();
        live.wait_for_window("no dialog", |window| state(window).dialog.is_none());
        state(&mut live.window).dialog =
            Some(DialogKind::ImportRecords(Some(path), Some(topic.into())));
        "Import".into()
    });
}

#[test]
fn the_record_that_overview_starts_from() {
    check_every_kind(ClusterWindow::open(1), true, |live, topic, _| {
        state(&mut live.window).close_panels();
        state(&mut live.window).open_overview(topic);
        a_second_later(&mut live.window);
        live.click("Write a record");
        format!("Send to {topic}")
    });
}

#[test]
fn a_producer_that_is_added_in_overview() {
    check_every_kind(ClusterWindow::open(1), true, |live, topic, _| {
        state(&mut live.window).open_overview(topic);
        a_second_later(&mut live.window);
        live.click("Add a producer");
        "Start the producer".into()
    });
}
