//! Agreement with Confluent's registry: which schemas it takes, which it counts as equal, and its verdicts.

use std::collections::BTreeSet;

use klar_model::CompatibilityLevel::{Backward, Forward};
use klar_model::SchemaType::{self, Avro, Json, Protobuf};
use klar_schema::{
    CompatibilityPolicy, ErrorType, LabelledSchema, ParsedSchema, SchemaModel, check_with_policy,
};
use serde_json::{Value, json};

use crate::compatibility::{check, error_types};
use crate::{assert_refused, parse, parse_with};

/// Each case of a file: its format, whether it is accepted, and its text.
fn cases(file: &str) -> Vec<(SchemaType, bool, &str)> {
    let cases = file.split("\n\n").skip(1).map(|case| {
        let (heading, text) = case.split_once('\n').unwrap();
        let words: Vec<&str> = heading.split(' ').collect();
        (
            serde_json::from_value(json!(words[0])).unwrap(),
            words[1] == "accepted",
            text,
        )
    });
    cases.collect()
}

fn record(fields: Value) -> String {
    json!({"type": "record", "name": "Parcel", "namespace": "depot", "fields": fields}).to_string()
}

#[test]
fn the_same_schemas_are_new_and_all_of_them_load() {
    let cases = cases(include_str!("confluent_schemas.txt"));
    assert_eq!(cases.len(), 17);
    for (schema_type, is_accepted, text) in cases {
        let schema = parse(schema_type, text).expect(text);
        assert_eq!(schema.check_new(true).is_ok(), is_accepted, "{text}");
        let stored = parse(schema_type, &schema.stored_text()).expect(text);
        assert_eq!(stored.canonical_form(false), schema.canonical_form(false));
        if let Some(descriptor) = schema.serialized_descriptor() {
            parse(schema_type, &descriptor).expect(text);
        }
    }
}

#[test]
fn the_verdicts_are_the_same() {
    let cases = cases(include_str!("confluent_verdicts.txt"));
    assert_eq!(cases.len(), 15);
    for (schema_type, is_accepted, text) in cases {
        let (old, new) = text.split_once('\n').unwrap();
        let [old, new] = [old, new].map(|one| parse(schema_type, one).expect(text));
        assert_eq!(
            check(Backward, &old, &new).is_empty(),
            is_accepted,
            "{text}"
        );
    }
}

#[test]
fn the_error_types_are_the_same_in_both_directions() {
    let mut untested: BTreeSet<_> = ErrorType::ALL.iter().map(|kind| kind.name()).collect();
    for line in include_str!("error_types.txt").lines().skip(3) {
        let columns: Vec<&str> = line.split(" | ").collect();
        let (format, names) = columns[0].split_once(' ').unwrap();
        let schema_type = serde_json::from_value(json!(format)).unwrap();
        let [writer, reader] = [1, 2].map(|at| parse(schema_type, columns[at]).expect(line));

        for reasons in [
            check(Backward, &writer, &reader),
            check(Forward, &reader, &writer),
        ] {
            assert_eq!(error_types(&reasons), names, "{line}");
        }
        untested.retain(|name| !names.split(' ').any(|tested| tested == *name));
    }

    // These two are klar's own, and `compatibility.rs` tests them.
    assert_eq!(
        Vec::from_iter(untested),
        ["COMPARISON_TOO_COMPLEX", "SCHEMA_TYPE_CHANGED"]
    );
}

#[test]
fn a_long_list_of_alternatives_is_compared() {
    let with = |gates: std::ops::Range<usize>, other: &str| {
        let gates = Value::from_iter(gates.map(|gate| json!({"const": format!("G{gate}")})));
        let properties =
            json!({"gate": {"oneOf": gates}, other: {"type": "string"}, "id": {"type": "string"}});
        let schema =
            json!({"type": "object", "properties": properties, "additionalProperties": false});
        parse(Json, &schema.to_string()).unwrap()
    };
    for length in [200, 5000] {
        let old = with(1..length, "id");
        assert_eq!(check(Backward, &old, &with(0..length, "note")), []);
        let reasons = check(Backward, &old, &with(2..length + 1, "note"));
        assert_eq!(reasons[0].field, "gate", "{reasons:?}");
    }
}

#[test]
fn the_lenient_policy_ignores_whether_an_object_is_closed() {
    let object = |properties: Value, is_open: bool, required: &[&str]| {
        let schema = json!({"properties": properties, "additionalProperties": is_open, "required": required});
        parse(Json, &schema.to_string()).unwrap()
    };
    let (text, number) = (json!({"type": "string"}), json!({"type": "number"}));
    let old = object(json!({"a": text}), true, &[]);
    for (new, is_accepted) in [
        (object(json!({"a": text, "b": text}), true, &[]), true),
        (object(json!({}), false, &[]), true),
        (object(json!({"a": text, "b": text}), true, &["b"]), false),
        (object(json!({"a": number}), true, &[]), false),
    ] {
        assert_ne!(check(Backward, &old, &new), []);
        let [old, new] = [&old, &new].map(|schema| LabelledSchema {
            label: "one",
            schema,
        });
        let reasons = check_with_policy(Backward, CompatibilityPolicy::Lenient, new, &[old]);
        assert_eq!(reasons.is_empty(), is_accepted, "{reasons:?}");
    }
}

#[test]
fn a_referenced_message_may_move_to_another_package() {
    let with = |package: &str, kind: &str| {
        let root = format!(
            "syntax = 'proto3'; import 'box.proto'; message Parcel {{ {package}.Box box = 1; }}"
        );
        let part =
            format!("syntax = 'proto3'; package {package}; message Box {{ {kind} kg = 1; }}");
        parse_with(Protobuf, &root, &[("box.proto", part)]).unwrap()
    };
    let old = with("north", "int32");
    assert_eq!(check(Backward, &old, &with("south", "int32")), []);
    let reasons = check(Backward, &old, &with("south", "string"));
    assert_eq!(reasons[0].field, "Box.kg");
    assert_eq!(
        error_types(&reasons),
        "FIELD_NAMED_TYPE_CHANGED FIELD_SCALAR_KIND_CHANGED"
    );
}

#[test]
fn avro_defaults_are_checked_as_in_java() {
    let inner = json!({"type": "record", "name": "Box", "fields": [
        {"name": "a", "type": "int"}, {"name": "b", "type": "int", "default": 0}]});
    for (kind, good, bad) in [
        (json!("int"), json!(-1), json!(3_000_000_000_u32)),
        (json!("long"), json!(3_000_000_000_u32), json!(1.5)),
        (json!("double"), json!("NaN"), json!("heavy")),
        (json!("boolean"), json!(true), json!("true")),
        (json!(["null", "string"]), json!("x"), json!(1)),
        (
            json!({"type": "int", "logicalType": "date"}),
            json!(0),
            json!("2020-01-01"),
        ),
        (
            json!({"type": "array", "items": "int"}),
            json!([1]),
            json!([null]),
        ),
        (
            json!({"type": "map", "values": "int"}),
            json!({"a": 1}),
            json!([]),
        ),
        (inner, json!({"a": 1}), json!({"b": 1})),
    ] {
        let with = |default| {
            parse(
                Avro,
                &record(json!([{"name": "f", "type": kind, "default": default}])),
            )
            .unwrap()
        };
        with(good).check_new(true).unwrap();
        let bad = with(bad);
        bad.check_new(false).unwrap();
        let error = bad.check_new(true).unwrap_err().message;
        assert!(
            error.contains("of the field depot.Parcel.f does not fit"),
            "{error}"
        );
    }
}

#[test]
fn an_avro_type_is_the_same_wherever_it_is_defined() {
    // This type has no namespace, and is used from inside one.
    let size =
        json!({"type": "enum", "name": "Size", "namespace": "", "symbols": ["S"], "doc": "a // b"});
    let with =
        |a: &Value, b: &Value| record(json!([{"name": "a", "type": a}, {"name": "b", "type": b}]));
    let (name, references) = (json!("Size"), [("Size", size.to_string())]);
    let referring = parse_with(Avro, &with(&name, &name), &references).unwrap();
    let inlined = referring.resolved_text().unwrap();
    assert!(inlined.contains("a // b"), "{inlined}");
    for text in [inlined, with(&size, &name), with(&json!(".Size"), &size)] {
        assert_eq!(
            parse(Avro, &text).unwrap().canonical_form(false),
            referring.canonical_form(false),
            "{text}"
        );
    }
    let other = parse(Avro, &with(&size, &name).replace("\"S\"", "\"L\"")).unwrap();
    assert_ne!(other.canonical_form(false), referring.canonical_form(false));
    assert_refused(parse(Avro, "\"int\" /* no end"), "invalid JSON");
}

#[test]
fn a_long_chain_of_types_is_not_inlined() {
    let link = |index: usize| {
        let fields = json!([{"name": "a", "type": ["null", format!("R{}", (index + 1) % 1000)]}]);
        json!({"type": "record", "name": format!("R{index}"), "fields": fields})
    };
    let schema = parse(Avro, &Value::from_iter((0..1000).map(link)).to_string()).unwrap();
    assert!(schema.canonical_form(false).contains("R999"));
    assert!(
        schema
            .resolved_text()
            .unwrap_err()
            .message
            .contains("levels deep")
    );
}

#[test]
fn patterns_have_the_meaning_that_java_gives_them() {
    for (pattern, good, bad) in [
        (r"^[\w-.]+$", "a-b.c", "a,b"),
        (r"(?i)\Aab\Z", "AB", "abc"),
        (r"^\Qa.b\E\h(?>c)++]$", "a.b c]", "axb c]"),
    ] {
        let schema = parse(Json, &json!({"pattern": pattern}).to_string()).unwrap();
        let SchemaModel::Json(schema) = schema.model() else {
            panic!()
        };
        assert!(
            schema.validate(&json!(good)).is_ok() && schema.validate(&json!(bad)).is_err(),
            "{pattern}"
        );
    }
}

#[test]
fn a_definition_is_checked_only_if_it_is_used() {
    let definitions =
        json!({"a": {"type": ["null", "null"]}, "b": {"$ref": "none.json"}, "c": {"title": 5}});
    let checked = |name: &str| {
        let schema = json!({"$ref": name, "definitions": definitions});
        parse(Json, &schema.to_string()).and_then(|schema| schema.check_new(true).map(|()| schema))
    };
    checked("#/$defs/a").unwrap();
    assert_refused(checked("#/definitions/b"), "none.json");
    assert_refused(checked("#/definitions/c"), "#/definitions/c/title");
}

#[test]
fn what_the_library_cannot_link_still_tells_schemas_apart() {
    let form = |text: &str| -> String {
        let schema: ParsedSchema = parse(Protobuf, text).unwrap();
        schema.canonical_form(false)
    };
    let secret = "syntax = 'proto3'; message Parcel { string owner = 1 [(depot.secret) = true]; }";
    assert_ne!(form(secret), form(&secret.replace("true", "false")));
    assert_eq!(form(secret), form(&secret.replace(' ', "  ")));
    assert_refused(
        parse(Protobuf, &secret.replace("string", "Owner")),
        "'Owner' is not defined",
    );
    let similar = form("syntax = 'proto3'; message Parcel { int32 bayId = 1; int32 bay_id = 2; }");
    assert!(
        similar.contains("proto3") && similar.contains("  int32 bay_id = 2"),
        "{similar}"
    );
    let shadowed =
        "syntax = 'proto3'; package io.confluent.depot; import 'confluent/type/decimal.proto';
        message Parcel { confluent.type.Decimal fee = 1; }";
    assert!(form(shadowed).contains(" .confluent.type.Decimal fee"));
}
