//! Avro and JSON schemas: references, texts, errors and validation.

use apache_avro::Schema;
use klar_model::PathStep;
use klar_model::SchemaType::{Avro, Json, Protobuf};
use klar_schema::{ParsedSchema, SchemaModel, pretty_text};
use serde_json::json;

use crate::{assert_refused, parse, parse_with, source};

#[test]
fn a_parsed_schema_can_be_shared_between_threads() {
    let schema: Box<dyn Send + Sync> = Box::new(parse(Avro, "\"int\"").unwrap());
    std::thread::spawn(move || drop(schema)).join().unwrap();
}

#[test]
fn avro_types_come_from_references_with_their_defaults_and_aliases() {
    let address = r#"{"type":"record","name":"Address","namespace":"shop","aliases":["Place"],"fields":[
        {"name":"kind","type":["null",{"type":"enum","name":"Kind","symbols":["HOME"]}],"default":null}]}"#;
    let order = r#"{"type":"record","name":"shop.Order","fields":[
        {"name":"to","type":"Address"},{"name":"kind","type":"Kind"},{"name":"note","type":"string","default":null}]}"#;
    assert_refused(parse(Avro, order), "unknown type shop.Address");
    let references = [("shop.Address", address), ("again", address)];
    let schema = parse_with(Avro, order, &references).unwrap();
    let SchemaModel::Avro(avro) = schema.model() else {
        panic!()
    };
    let mut names: Vec<String> = avro.names.keys().map(ToString::to_string).collect();
    names.sort();
    assert_eq!(names, ["shop.Address", "shop.Kind", "shop.Order"]);
    let Schema::Record(root) = &avro.root else {
        panic!()
    };
    let Schema::Record(address) = avro.definition(&root.fields[0].schema) else {
        panic!()
    };
    assert_eq!(
        address.aliases.as_ref().unwrap()[0].fullname(None),
        "shop.Place"
    );
    assert_eq!(address.fields[0].default, Some(json!(null)));
    assert!(address.attributes.is_empty() && address.fields[0].custom_attributes.is_empty());
    parse_with(Avro, r#"["null","shop.Address"]"#, &references).unwrap();
}

#[test]
fn equal_avro_schemas_have_one_canonical_form() {
    let form = |text: &str| parse(Avro, text).unwrap().canonical_form(false);
    let short = r#"{"type":"record","name":"A","namespace":"n","fields":[
        {"name":"a","type":"int"},{"name":"next","type":["null","A"]}]}"#;
    let long = r#"{"name":"n.A","fields":[{"type":{"type":"int"},"name":"a"},
        {"name":"next","type":["null","n.A"]}],"type":"record"}"#;
    assert_eq!(form(short), form(long));
    assert_ne!(
        form(short),
        form(&short.replace(r#""int""#, r#""int","default":1"#))
    );
    assert_ne!(
        form(short),
        form(&short.replace(r#""int""#, r#""int","doc":"x""#))
    );
}

#[test]
fn json_keeps_its_order_and_digits() {
    let text =
        "{ \"type\": \"object\",\n \"properties\": {\"z\": {\"maximum\": 1.10}, \"\\u0061\": {}},
        \"required\": [\"z\", \"a\"], \"default\": 123456789012345678901234567890 }";
    let schema = parse(Json, text).unwrap();
    let stored = r#"{"type":"object","properties":{"z":{"maximum":1.10},"a":{}},"required":["z","a"],"default":123456789012345678901234567890}"#;
    assert_eq!(schema.stored_text(), stored);
    let pretty = "{\n  \"type\": \"object\",\n  \"properties\": {\n    \"z\": {\n      \"maximum\": 1.10\n    },\n    \
        \"a\": {}\n  },\n  \"required\": [\"z\", \"a\"],\n  \"default\": 123456789012345678901234567890\n}";
    assert_eq!(pretty_text(&source(Json, stored)), pretty);
    assert_eq!(pretty_text(&source(Json, "{\"a\": ]")), "{\"a\": ]");
    let [one, other] = [
        r#"{"type":"string","title":"t"}"#,
        r#"{"title":"t","type":"string"}"#,
    ]
    .map(|text| parse(Json, text).unwrap());
    assert_ne!(one.canonical_form(false), other.canonical_form(false));
    assert_eq!(one.canonical_form(true), other.canonical_form(true));
}

#[test]
fn errors_say_what_and_where() {
    let twice = r#"{"type":"record","name":"R","fields":[{"name":"a","type":{"type":"fixed","name":"F","size":1}},
        {"name":"b","type":{"type":"fixed","name":"F","size":2}}]}"#;
    for (schema_type, text, expected) in [
        (Avro, " ", "the schema is empty"),
        (
            Avro,
            "{\n\"é\" 1}",
            "line 2, column 5: invalid JSON: expected `:`",
        ),
        (Avro, "\"strng\"", "unknown type strng"),
        (Avro, "\"__klar_bundle\"", "unknown type"),
        (Avro, twice, "the type F has two different definitions"),
        (Json, "7", "7 is not of type"),
        (
            Json,
            r#"{"properties":{"a":{"type":"strng"}}}"#,
            "#/properties/a/type cannot be \"strng\"",
        ),
        (Json, r#"{"pattern":"("}"#, "regex"),
        (
            Json,
            r#"{"$ref":"other.json"}"#,
            "the $ref \"other.json\" names neither",
        ),
        (
            Protobuf,
            "syntax = \"proto3\";\nmessage A { int32 a 1; }",
            "line 2, column 21: expected '='",
        ),
        (
            Protobuf,
            "syntax = \"proto3\";\nmessage A { B b = 1; }",
            "line 2, column 13: name 'B' is not defined",
        ),
        (
            Protobuf,
            "import \"b.proto\";",
            "the import b.proto is not among",
        ),
        (Protobuf, "edition = \"2023\";", "not editions"),
        (Protobuf, "hello", "neither a .proto file nor a descriptor"),
    ] {
        assert_refused(parse(schema_type, text), expected);
    }
    assert_refused(
        parse_with(Json, "{}", &[("b", "{")]),
        "in b: line 1, column 1: invalid JSON",
    );
}

fn violation(schema: &ParsedSchema, value: serde_json::Value) -> Option<(Vec<PathStep>, String)> {
    let SchemaModel::Json(schema) = schema.model() else {
        panic!()
    };
    schema
        .validate(&value)
        .err()
        .map(|found| (found.path, found.message))
}

#[test]
fn a_violation_names_its_field() {
    let item = r##"{"properties":{"0":{"$ref":"#/definitions/count"}},"definitions":{"count":{"type":"integer"}}}"##;
    let order = r#"{"properties":{"items":{"items":{"$ref":"item.json"}}},"required":["items"]}"#;
    let schema = parse_with(Json, order, &[("item.json", item)]).unwrap();
    assert_eq!(violation(&schema, json!({"items": [{"0": 1}]})), None);
    let path = vec![
        PathStep::Field("items".into()),
        PathStep::Index(0),
        PathStep::Field("0".into()),
    ];
    let expected = (path, "\"x\" is not of type \"integer\"".to_owned());
    assert_eq!(
        violation(&schema, json!({"items": [{"0": "x"}]})),
        Some(expected)
    );
    let missing = (Vec::new(), "\"items\" is a required property".to_owned());
    assert_eq!(violation(&schema, json!({})), Some(missing));
}

#[test]
fn a_ref_finds_names_ids_anchors_and_pointers() {
    let types = r#"{"$id":"https://shop.example/v1/types.json","$defs":{
        "a b/c":{"$anchor":"count","type":"integer"},"inner":{"$id":"inner.json","type":"integer"}}}"#;
    for reference in [
        "types#/$defs/a%20b~1c",
        "./types.json#count",
        "https://shop.example/v1/types.json#/$defs/inner",
        "inner.json",
    ] {
        let draft = "https://json-schema.org/draft/2020-12/schema";
        let root = json!({"$schema": draft, "$id": "https://shop.example/v1/order.json", "$ref": reference});
        let schema = parse_with(Json, &root.to_string(), &[("types", types)]).unwrap();
        assert!(violation(&schema, json!(1)).is_none() && violation(&schema, json!("1")).is_some());
        let SchemaModel::Json(json) = schema.model() else {
            panic!()
        };
        let (target, document) = json.resolve(&json.root, reference).unwrap();
        assert_eq!(target["type"], "integer");
        assert!(document.get("$defs").is_some());
    }
}
