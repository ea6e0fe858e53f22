//! Fields that a filter must see as their producer meant them: unset fields, `Any`, and the decimals of Kafka Connect.

use klar_decode::{FilterVerdict, RecordEncoder, SchemaLookup, SchemaNeeded, node_json};
use klar_model::{FieldTreeLimit, RecordPart, SchemaQuery, SchemaType};

use crate::fixture::*;

pub fn codecs(schema_type: SchemaType, text: &str) -> (RecordEncoder, TestDecoder) {
    let (schema, mut decoder) = (schema(9, schema_type, text), TestDecoder::automatic());
    let encoder = RecordEncoder::new(&schema, None).unwrap();
    decoder.decoder.provide(value_lookup(9), Ok(schema.into()));
    (encoder, decoder)
}

#[track_caller]
pub fn assert_verdicts(
    decoder: &mut TestDecoder,
    payload: &[u8],
    matching: &[&str],
    others: &[&str],
) {
    for (filters, verdict) in [
        (matching, FilterVerdict::Match),
        (others, FilterVerdict::NoMatch),
    ] {
        for filter in filters {
            assert_eq!(
                decoder.verdict(filter, &record(payload)),
                verdict,
                "{filter}"
            );
        }
    }
}

#[test]
fn has_is_false_for_null_and_for_a_protobuf_default() {
    let mut decoder = TestDecoder::automatic();
    let json = ORDER.replace(r#""Grün""#, "null");
    for payload in [
        encoder(AVRO_ORDER).encode(json.as_bytes()).unwrap(),
        json.into(),
    ] {
        let matching = [
            "!has(value.coupon)",
            r#""coupon" in value"#,
            "value.coupon == null",
        ];
        assert_verdicts(&mut decoder, &payload, &matching, &["has(value.coupon)"]);
    }
    let json = br#"{"total":1,"serial":0,"codes":[0],"items":[{"count":1}],"gift":false}"#;
    let mut payload = encoder(PROTOBUF_ORDER).encode(json).unwrap();
    // This writes the default of `id`, as some producers do.
    payload.extend([8, 0]);
    let matching = [
        "!has(value.id) && !has(value.status) && !has(value.token) && !has(value.notes)",
        "has(value.total) && has(value.serial) && has(value.codes) && has(value.gift)",
        r#"value.id == 0 && value.status == "NEW""#,
        "value.items.all(i, !has(i.sku) && has(i.count))",
    ];
    assert_verdicts(&mut decoder, &payload, &matching, &["has(value.card)"]);
}

#[test]
fn four_loops_can_be_nested() {
    let filter = "value.a.exists(b, b.c.exists(d, d.e.exists(f, f.g.exists(h, h == 1))))";
    let json = br#"{"a":[{"c":[{"e":[{"g":[0,1]}]}]}]}"#;
    assert_verdicts(
        &mut TestDecoder::automatic(),
        json,
        &[filter],
        &[&filter.replace('1', "2")],
    );
}

#[test]
fn an_any_is_unpacked_if_its_type_is_known() {
    let text = r#"syntax = "proto3"; package shop; import "google/protobuf/any.proto";
        message Event { google.protobuf.Any detail = 1; } message Refund { int32 cents = 1; }"#;
    let (encoder, mut decoder) = codecs(SchemaType::Protobuf, text);
    for (packed, unpacked, filter) in [
        (
            r#"{"type_url":"t/shop.Refund","value":"CAU="}"#,
            r#"{"@type":"t/shop.Refund","cents":5}"#,
            r#"value.detail.cents == 5 && value.detail.type_url.endsWith("Refund")"#,
        ),
        (
            r#"{"type_url":"t/google.protobuf.Duration","value":"CAU="}"#,
            r#"{"@type":"t/google.protobuf.Duration","value":"5s"}"#,
            r#"value.detail.value == "5s" && has(value.detail["@type"])"#,
        ),
        (
            r#"{"type_url":"t/other.Refund","value":"CAU="}"#,
            r#"{"type_url":"t/other.Refund","value":"CAU="}"#,
            r#"value.detail.value == "CAU=""#,
        ),
    ] {
        let [packed, unpacked] = [packed, unpacked].map(|any| format!(r#"{{"detail":{any}}}"#));
        let payload = encoder.encode(packed.as_bytes()).unwrap();
        assert_eq!(decoder.value_json(&payload).unwrap(), unpacked);
        assert_eq!(encoder.encode(unpacked.as_bytes()).unwrap(), payload);
        assert_verdicts(&mut decoder, &payload, &[filter], &[]);
        let (input, mut json) = (record(&payload), Vec::new());
        let written =
            decoder.run(|one| one.write_json_for_rules(&input, RecordPart::Value, &mut json));
        assert_eq!(written.map(|_| json), Ok(packed.into_bytes()));
    }
    let error = encoder
        .encode(br#"{"detail":{"@type":"t/Lost"}}"#)
        .unwrap_err();
    assert!(error.message.contains("the URL of a message in the schema"));
}

#[test]
fn debeziums_decimal_is_a_number_in_avro_and_protobuf() {
    let avro = r#"{"type":"record","name":"Row","fields":[{"name":"total","type":["null",{"type":"record",
        "name":"VariableScaleDecimal","namespace":"io.debezium.data",
        "fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}]}]}"#;
    let protobuf = r#"syntax = "proto3"; message Row { VariableScaleDecimal total = 1;
        message VariableScaleDecimal { int32 scale = 1; bytes value = 2; } }"#;
    for (schema_type, text, bytes) in [
        (SchemaType::Avro, avro, &[2, 4, 4, 0x61, 0x9e][..]),
        (
            SchemaType::Protobuf,
            protobuf,
            &[0, 10, 6, 8, 2, 18, 2, 0x61, 0x9e],
        ),
    ] {
        let (encoder, mut decoder) = codecs(schema_type, text);
        let payload = encoder
            .encode(br#"{"total":{"scale":2,"value":"YZ4="}}"#)
            .unwrap();
        assert_eq!(payload[5..], *bytes);
        assert_eq!(decoder.value_json(&payload).unwrap(), r#"{"total":249.90}"#);
        assert_eq!(encoder.encode(br#"{"total":249.90}"#).unwrap(), payload);
        assert_verdicts(&mut decoder, &payload, &["value.total > 249.8"], &[]);
    }
}

#[test]
fn connects_decimals_in_json_are_numbers_except_in_an_export() {
    let row = r#"{"total":"YZ4=","rates":[{"scale":1,"value":"+w=="},null],"note":"YZ4="}"#;
    let envelope = format!(
        r#"{{"schema":{{"type":"struct","fields":[{},{}]}},"payload":{row}}}"#,
        r#"{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"total"}"#,
        r#"{"type":"array","items":{"type":"struct","name":"io.debezium.data.VariableScaleDecimal"},"field":"rates"}"#,
    );
    let json_schema = r#"{"type":"object","properties":{"payload":{"type":"object","properties":{
        "total":{"title":"org.apache.kafka.connect.data.Decimal","connect.parameters":{"scale":"2"}},
        "rates":{"items":{"oneOf":[{"type":"null"},{"title":"io.debezium.data.VariableScaleDecimal"}]}}}}}}"#;
    let (_, mut decoder) = codecs(SchemaType::Json, json_schema);
    for (marker, json) in [
        (&[][..], envelope),
        (&[0, 0, 0, 0, 9], format!(r#"{{"payload":{row}}}"#)),
    ] {
        let payload = [marker, json.as_bytes()].concat();
        assert_eq!(decoder.value_json(&payload).unwrap(), json);
        let tree = decoder
            .decode(&record(&payload), FieldTreeLimit::DETAIL)
            .fields
            .unwrap();
        let shown = node_json(&tree, 0, false);
        assert!(
            shown.ends_with(r#"{"total":249.90,"rates":[-0.5,null],"note":"YZ4="}}"#),
            "{shown}"
        );
        let matching = [
            "value.payload.total == 249.9 && value.payload.rates.exists(r, r < 0)",
            r#"value.payload.total == "YZ4=" && value.payload.rates[0].scale == 1"#,
            "249.90",
        ];
        assert_verdicts(
            &mut decoder,
            &payload,
            &matching,
            &["value.payload.note == 249.9"],
        );
    }
}

#[test]
fn the_same_id_is_looked_up_for_the_key_and_for_the_value() {
    let (encoder, mut decoder) = codecs(SchemaType::Avro, r#""int""#);
    let payload = encoder.encode(b"1").unwrap();
    let mut both = record(&payload);
    both.key = both.value;
    let lookup = SchemaLookup::in_topic(SchemaQuery::Id(9), "orders", RecordPart::Key);
    let needed = decoder.decoder.decode(&both, FieldTreeLimit::ROW).err();
    assert_eq!(needed, Some(SchemaNeeded(lookup)));
}
