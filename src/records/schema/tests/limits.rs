//! Schemas at and beyond the limits. Each is accepted or refused on a test thread's stack of 2 MiB, and none takes
//! exponential time.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klar_model::SchemaType::{Avro, Json, Protobuf};
use klar_schema::SchemaModel;
use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, FileOptions};
use serde_json::{Value, json};

use crate::{assert_refused, parse, parse_with};

pub fn nested(open: &str, inner: &str, close: &str, depth: usize) -> String {
    format!("{}{inner}{}", open.repeat(depth), close.repeat(depth))
}

/// A JSON schema of `length` definitions, each made from a `$ref` to the next.
pub fn definition_chain(length: usize, last: Value, link: impl Fn(Value) -> Value) -> String {
    let reference = |index| json!({"$ref": format!("#/definitions/d{index}")});
    let mut schema = reference(0);
    for index in 0..length {
        schema["definitions"][format!("d{index}")] = link(reference(index + 1));
    }
    schema["definitions"][format!("d{length}")] = last;
    schema.to_string()
}

#[test]
fn the_deepest_schemas_fit_the_stack() {
    let draft = |text: String| {
        text.replacen(
            '{',
            r#"{"$schema":"https://json-schema.org/draft/2020-12/schema","#,
            1,
        )
    };
    let arrays = |depth| nested(r#"{"type":"array","items":"#, "\"int\"", "}", depth);
    let items = |depth| nested(r#"{"items":"#, "true", "}", depth);
    let messages = |depth| nested("message M {", "", "}", depth);
    for (schema_type, deepest, too_deep) in [
        (Avro, arrays(96), arrays(97)),
        (Json, items(96), items(97)),
        (Json, draft(items(96)), "[".repeat(100_000)),
        (Protobuf, messages(30), messages(31)),
    ] {
        let schema = parse(schema_type, &deepest).unwrap();
        assert!(!schema.canonical_form(true).is_empty());
        assert_refused(parse(schema_type, &too_deep), "levels deep");
    }
    let option = format!("option (a){} = 1;", ".b".repeat(1000));
    assert_refused(parse(Protobuf, &option), "levels deep");
    let option = format!("option (a) = {{ {} }};", "b < '>' ".repeat(1000));
    assert_refused(parse(Protobuf, &option), "levels deep");
    assert_refused(parse(Json, &" ".repeat(600_000)), "larger than 512 KiB");
    let pattern = json!({"pattern": nested("(", "a", ")", 10_000)});
    assert_refused(parse(Json, &pattern.to_string()), "((((");
}

#[test]
fn long_tokens_fit_the_stack() {
    let long = |text: &str| text.repeat(40_000);
    let text = format!(
        "/*{}*/ {} //{}\n{} option java_package = '{}'; message M {{ optional int32 {} = 1; }}",
        long("*a"),
        long(" "),
        long("é"),
        long("\n"),
        long("a\\n"),
        long("a"),
    );
    parse(Protobuf, &text).unwrap();
    let package = |length| format!("option java_package = '{}';", "é".repeat(length));
    parse(Protobuf, &package(1024)).unwrap();
    assert_refused(parse(Protobuf, &package(1025)), "string is too long");
    assert_refused(
        parse(Protobuf, &format!("package {};", long("a"))),
        "longer than 512",
    );
    let fixed = json!({"type": "fixed", "size": 1, "name": "F", "namespace": long("a")});
    assert_refused(parse(Avro, &fixed.to_string()), "longer than 512");
}

#[test]
fn avro_defaults_are_not_expanded() {
    let record = |index: usize| {
        let inner = index
            .checked_sub(1)
            .map_or("int".to_owned(), |inner| format!("R{inner}"));
        let fields = ["a", "b"].map(|name| json!({"name": name, "type": inner, "default": {}}));
        json!({"type": "record", "name": format!("R{index}"), "fields": fields})
    };
    parse(Avro, &Value::from_iter((0..1000).map(record)).to_string()).unwrap();
}

#[test]
fn avro_definitions_are_not_copied_without_limit() {
    let inner = json!({"type": "int", "attribute": vec![0; 50_000]});
    let record = |inner, index| json!({"type": "record", "name": format!("R{index}"), "fields": [{"name": "a", "type": inner}]});
    let schema = (0..30).fold(inner, record);
    assert_refused(parse(Avro, &schema.to_string()), "too many deeply nested");
}

#[test]
fn json_references_cannot_loop_or_double() {
    assert_refused(parse(Json, r##"{"$ref":"#"}"##), "form a cycle");
    assert_refused(
        parse(
            Json,
            r##"{"properties":{"a":{"not":{"$ref":"#/properties/a"}}}}"##,
        ),
        "form a cycle",
    );
    assert_refused(
        parse(Json, &definition_chain(2000, json!({}), |next| next)),
        "a chain of more than 32",
    );
    let doubling = definition_chain(14, json!({}), |next| json!({"allOf": [next, next]}));
    assert_refused(parse(Json, &doubling), "subschemas describe one value");
}

#[test]
fn long_chains_through_properties_fit_the_stack() {
    let shallow = definition_chain(
        2000,
        json!({}),
        |next| json!({"properties": {"a": next, "b": next}}),
    );
    parse(Json, &shallow).unwrap();
    let deep = definition_chain(40, json!({}), |next| {
        (0..90).fold(next, |inner, _| json!({"items": inner}))
    });
    parse(Json, &deep).unwrap();
}

#[test]
fn validation_is_bounded_for_recursive_schemas() {
    let validate = |schema: &str, depth| {
        let schema = parse(Json, schema).unwrap();
        let SchemaModel::Json(schema) = schema.model() else {
            panic!()
        };
        let value = (0..depth).fold(json!(1), |inner, _| json!([inner]));
        schema.validate(&value).unwrap_err().message
    };
    let list = r##"{"type":"array","items":{"$ref":"#"}}"##;
    assert!(validate(list, 127).contains("not of type"));
    let choice = r##"{"oneOf":[{"type":"null"},{"type":"array","items":{"$ref":"#"}}]}"##;
    assert!(validate(choice, 84).contains("oneOf"));
    let doubling = r##"{"items":{"$ref":"#"},"contains":{"$ref":"#"}}"##;
    assert!(validate(doubling, 60).contains("too deeply nested"));
}

#[test]
fn imports_may_form_a_long_chain_but_not_double() {
    let files = |imports: fn(usize) -> String| -> Vec<_> {
        let file = |index| {
            (
                format!("f{index}"),
                format!("{} message M{index} {{}}", imports(index)),
            )
        };
        (0..128).map(file).collect()
    };
    let chain = files(|index| {
        (index.saturating_sub(1)..index)
            .map(|one| format!("import 'f{one}';"))
            .collect()
    });
    parse_with(Protobuf, "import 'f127';", &chain).unwrap();
    let all = files(|index| {
        (0..index)
            .map(|one| format!("import public 'f{one}';"))
            .collect()
    });
    assert_refused(
        parse_with(Protobuf, "import 'f127';", &all),
        "public imports",
    );
}

#[test]
fn malformed_protobuf_is_refused_before_the_library_panics() {
    assert_refused(
        parse(Protobuf, "message E { option map_entry = true; }"),
        "map entry E",
    );
    assert_refused(
        parse(Protobuf, "message E { reserved 1 to 5, 3; }"),
        "number 3 twice",
    );
    let message = |name: &str, nested_type| DescriptorProto {
        name: Some(name.to_owned()),
        nested_type,
        ..DescriptorProto::default()
    };
    let deep = |depth| (0..depth).fold(Vec::new(), |inner, _| vec![message("M", inner)]);
    let uninterpreted = FileOptions {
        uninterpreted_option: vec![Default::default()],
        ..FileOptions::default()
    };
    for (syntax, message_type, options, expected) in [
        ("editions", deep(1), None, "not editions"),
        ("proto3", deep(99), None, "levels deep"),
        ("proto3", deep(200), None, "neither"),
        ("proto3", deep(1), Some(uninterpreted), "uninterpreted"),
        (
            "proto3",
            vec![message("A {} message B", Vec::new())],
            None,
            "not that of a valid",
        ),
    ] {
        let file = FileDescriptorProto {
            syntax: Some(syntax.to_owned()),
            message_type,
            options,
            ..FileDescriptorProto::default()
        };
        assert_refused(
            parse(Protobuf, &STANDARD.encode(file.encode_to_vec())),
            expected,
        );
    }
}

/// The parser goes on after an error. It must not then see more open messages than the check before it.
#[test]
fn syntax_errors_hide_no_nesting() {
    for broken in [
        "x }",
        "option }",
        "option a = }",
        "int32 a = 1 [ } ];",
        "oneof }",
        "enum }",
        "extend }",
        "reserved }",
        "map< } >",
        "'\\x' }",
        "'\\\n }",
        "'\0' }",
        "/* /* */ } */",
        "// \r }\n",
    ] {
        let text = format!("message M {{ {broken} ").repeat(1000);
        assert!(parse(Protobuf, &text).is_err(), "{broken}");
    }
}
