//! Encoding with a JSON Schema.

use klar_decode::RecordEncoder;
use klar_model::SchemaType;

use crate::fixture::*;

#[test]
fn json_is_checked_and_keeps_its_digits() {
    let encoder = encoder(JSON_ORDER);
    for (given, expected) in [
        (
            r#"{ "total": 1.10, "id": 9007199254740993 }"#,
            r#"{"total":1.10,"id":9007199254740993}"#,
        ),
        (
            r#"{"id":"100","total":"2.50","paid":"true","zip":"1234","customer":{"age":"7"}}"#,
            r#"{"id":100,"total":2.50,"paid":true,"zip":"1234","customer":{"age":7}}"#,
        ),
    ] {
        let payload = encoder.encode(given.as_bytes()).unwrap();
        assert_eq!(payload, [&[0, 0, 0, 0, 4], expected.as_bytes()].concat());
        assert_eq!(
            TestDecoder::automatic().value_json(&payload).unwrap(),
            expected
        );
    }
}

#[test]
fn json_that_does_not_fit_names_the_field() {
    let encoder = encoder(JSON_ORDER);
    for (json, expected) in [
        (r#"{"id":5,"total":1}"#, "field id: "),
        (
            r#"{"id":100,"total":1,"replaces":{"id":100,"total":"a"}}"#,
            "field replaces.total: ",
        ),
        (r#"{"id":100}"#, "field total: missing"),
        (
            r#"{"id":100,"total":1,"payd":true}"#,
            "field payd: not in the schema; did you mean paid?",
        ),
    ] {
        let message = encoder.encode(json.as_bytes()).unwrap_err().message;
        assert!(message.starts_with(expected), "{message}");
    }
}

#[test]
fn only_encoding_needs_a_valid_schema() {
    let invalid = schema(9, SchemaType::Json, r#"{"pattern":"("}"#);
    let error = RecordEncoder::new(&invalid, None).unwrap_err();
    assert!(error.starts_with("the schema is invalid"), "{error}");
    let mut decoder = TestDecoder::automatic();
    decoder.decoder.provide(value_lookup(9), Ok(invalid.into()));
    assert_eq!(decoder.value_json(b"\0\0\0\0\x09[1]").unwrap(), "[1]");
}
