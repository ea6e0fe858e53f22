//! Tests the templates that are made from values and schemas, and their check.

use klar_base::ids::Time;
use klar_model::{RecordPart, ResolvedSchema, SchemaType};

use crate::{
    SubjectEncoder, base64_key_template, check_template_text, key_template, parse_subject,
    value_template,
};

const NOW: Time = Time(1_790_000_000_000_000);
const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID"]}},
    {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}}]}"#;
const JSON: &str = r#"{"type": "object", "properties": {
    "at": {"type": "string", "format": "date-time"},
    "code": {"type": "string", "pattern": "^X[0-9]{3}$"},
    "name": {"type": "string", "maxLength": 12},
    "size": {"type": "integer", "minimum": 3, "maximum": 200}}}"#;

fn subject(schema_type: SchemaType, text: &str) -> SubjectEncoder {
    let mut schema = ResolvedSchema {
        id: Some(1),
        versions: Vec::new(),
        bundle: Default::default(),
    };
    (schema.bundle.root.schema_type, schema.bundle.root.text) = (schema_type, text.into());
    SubjectEncoder::new(
        RecordPart::Value,
        &parse_subject("s", None).unwrap(),
        &schema,
    )
    .unwrap()
}

#[test]
fn a_typed_value_varies_by_its_content_and_names() {
    for (typed, template) in [
        (
            r#"{"id": 7, "shopId": "s-23"}"#,
            r#"{"id": {int 1001 999999 cycle}, "shopId": "s-{int 10 99}"}"#,
        ),
        (
            r#"{"total": 250.90, "paid": true}"#,
            r#"{"total": {float 1 500 2}, "paid": {pick true|false}}"#,
        ),
        (
            r#"[{"city": "Oslo"}, "2026-01-15"]"#,
            r#"[{"city": "{city}"}, "{past 365d date}"]"#,
        ),
        (
            r#"{"state": "PAID", "note": null}"#,
            r#"{"state": "PAID", "note": null}"#,
        ),
        (r#"{"a": {n}, "b": 2}"#, r#"{"a": {n}, "b": 2}"#),
        (r#"{"broken": 1"#, r#"{"broken": 1"#),
        ("hello", "hello {n}"),
    ] {
        assert_eq!(value_template(typed, None, NOW), template);
    }
}

#[test]
fn an_example_varies_as_far_as_its_schema_allows() {
    let compact = |encoder: SubjectEncoder| -> String {
        value_template("", Some(&encoder), NOW)
            .lines()
            .map(str::trim)
            .collect()
    };
    assert_eq!(
        compact(subject(SchemaType::Avro, AVRO)),
        r#"{"status": "{pick NEW|PAID}","total": {float 1 99.99 2}}"#
    );
    // Some names are too long, so that field keeps its example.
    assert_eq!(
        compact(subject(SchemaType::Json, JSON)),
        r#"{"at": "{past 1h}","code": "X{int 100 999}","name": "Ada Berg","size": {int 3 200}}"#
    );
}

#[test]
fn the_check_names_the_field_and_the_choice() {
    let (avro, json) = (
        subject(SchemaType::Avro, AVRO),
        subject(SchemaType::Json, JSON),
    );
    for (encoder, template, field, choice) in [
        (
            &avro,
            r#"{"status": "{pick NEW|PIAD|PAID}", "total": {int 1 9}}"#,
            "status",
            "PIAD",
        ),
        (
            &avro,
            r#"{"status": "NEW", "total": {float 1 9}}"#,
            "total",
            "1.001",
        ),
        (
            &avro,
            r#"{"status": "NEW", "total": {float 1 100 2}}"#,
            "total",
            "100.00",
        ),
        (&json, r#"{"size": {int 2 200}}"#, "size", "`2`"),
        (&json, r#"{"size": {int 3 201}}"#, "size", "201"),
        (&json, r#"{"code": "X{int 100 1000}"}"#, "code", "1000"),
        (&json, r#"{"code": "X10{n}"}"#, "code", "`10`"),
    ] {
        let why = check_template_text(template, Some(encoder), Some(11), NOW).unwrap_err();
        assert!(
            why.contains(&format!("field {field}")) && why.contains(choice),
            "{template}: {why}"
        );
    }
    assert_eq!(
        check_template_text(r#"{"code": "X10{n}"}"#, Some(&json), Some(10), NOW),
        Ok(())
    );
}

#[test]
fn only_what_placeholders_reach_is_held_against_them() {
    let json = subject(SchemaType::Json, JSON);
    let template = value_template(r#"{"at": "noon", "size": 5}"#, Some(&json), NOW);
    assert_eq!(template, r#"{"at": "noon", "size": {int 3 200}}"#);

    let counting = r#"{"size": {int 3 999 cycle}}"#;
    assert_eq!(
        check_template_text(counting, Some(&json), Some(50), NOW),
        Ok(())
    );
}

#[test]
fn a_producer_is_not_refused_for_a_format_or_an_endless_counter() {
    let json = subject(SchemaType::Json, JSON);
    let check = |template| check_template_text(template, Some(&json), None, NOW);
    assert_eq!(check(r#"{"at": "{past 1d date}"}"#), Ok(()));
    assert_eq!(check(r#"{"code": "X10{n}"}"#), Ok(()));
    assert!(check(r#"{"size": {n}}"#).is_err());
    assert!(check(r#"{"size": {int 3 999 cycle}}"#).is_err());
}

#[test]
fn an_example_leaves_out_what_would_make_it_invalid() {
    let proto = r#"syntax = "proto3"; import "google/protobuf/any.proto";
        message Event { bool a = 1; google.protobuf.Any b = 2; }"#;
    let json = r#"{"properties": {"a": {"type": "boolean"}, "b": {"type": "boolean"}},
        "oneOf": [{"required": ["a"]}, {"required": ["b"]}]}"#;
    for encoder in [
        subject(SchemaType::Protobuf, proto),
        subject(SchemaType::Json, json),
    ] {
        let template = value_template("", Some(&encoder), NOW);
        let compact: String = template.lines().map(str::trim).collect();
        assert_eq!(compact, r#"{"a": {pick true|false}}"#);
    }
}

#[test]
fn an_integer_time_has_the_unit_of_its_type_or_name() {
    let schema = r#"{"type": "record", "name": "shop.Row", "fields": [
        {"name": "seen", "type": {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}},
        {"name": "born", "type": {"type": "int", "connect.name": "io.debezium.time.Date"}},
        {"name": "ts_ms", "type": "long"}, {"name": "wait_ms", "type": "long"}]}"#;
    let template = value_template("", Some(&subject(SchemaType::Avro, schema)), NOW);
    for field in [
        r#""seen": "{past 1h local}","#,
        r#""born": "{past 365d date}","#,
        r#""ts_ms": {past 1h ms},"#,
        r#""wait_ms": {int 1 100}"#,
    ] {
        assert!(template.contains(field), "{template}");
    }
}

#[test]
fn keys_count_in_a_field_that_their_schema_leaves_free() {
    let key = |typed, count, encoder| key_template(typed, count, encoder, NOW);
    assert_eq!(key("", 5, None).unwrap(), "key-{int 1 5 cycle}");
    assert_eq!(key("c-23", 50, None).unwrap(), "c-{int 1 50 cycle}");

    let code = subject(
        SchemaType::Json,
        r#"{"type": "string", "pattern": "^X[0-9]{3}$"}"#,
    );
    assert_eq!(
        key("", 50, Some(&code)).unwrap(),
        r#""X{int 100 149 cycle}""#
    );
    assert!(key("", 901, Some(&code)).is_err());
}

#[test]
fn binary_keys_count_in_the_last_whole_characters_of_their_base64() {
    for (typed, count, expected) in [
        ("/w==", 1, Some("/w==")),
        ("/w==", 9, Some("{int 1 9 cycle}w==")),
        ("/w==", 10, None),
        ("//8", 90, Some("{int 10 99 cycle}8")),
        ("////", 91, Some("/{int 100 190 cycle}")),
        (
            "fJ5meXQlQN6US+B/wfkK5w==",
            u32::MAX,
            Some("fJ5meXQlQN6{int 1000000000 5294967294 cycle}w=="),
        ),
        ("clé", 2, None),
    ] {
        assert_eq!(base64_key_template(typed, count).ok().as_deref(), expected);
    }
}
