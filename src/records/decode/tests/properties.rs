//! Properties of generated and mutated inputs. The seed is fixed; the fuzz targets look further.

use klar_decode::{FilterVerdict, equality_filter};
use klar_model::{FieldPath, FieldTreeLimit, FormatChoice, RecordPart};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use crate::fixture::*;
use crate::{avro, filters, protobuf};

pub fn for_each<S: Strategy>(cases: usize, strategy: S, mut check: impl FnMut(S::Value)) {
    let mut runner = TestRunner::default();
    for _ in 0..cases {
        check(strategy.new_tree(&mut runner).unwrap().current());
    }
}

fn payloads() -> Vec<Vec<u8>> {
    let samples = [
        (AVRO_ORDER, ORDER),
        (AVRO_TYPES, avro::TYPES),
        (PROTOBUF_ORDER, protobuf::MESSAGE),
        (JSON_ORDER, r#"{"id":100,"total":1.5}"#),
    ];
    let framed = samples.map(|(id, json)| encoder(id).encode(json.as_bytes()).unwrap());
    let bare = [ORDER.into(), framed[2][6..].to_vec()];
    [&framed[..], &bare].concat()
}

/// One of the inputs with up to three bytes replaced, inserted or removed.
fn mutated(
    inputs: Vec<Vec<u8>>,
    byte: impl Strategy<Value = u8>,
) -> impl Strategy<Value = Vec<u8>> {
    let edits = prop::collection::vec((any::<Index>(), byte, 0..5), 1..4);
    (select(inputs), edits).prop_map(|(mut input, edits)| {
        for (index, byte, kind) in edits {
            let at = index.index(input.len() + 1);
            let removed = at..(at + usize::from(kind != 0)).min(input.len());
            input.splice(removed, (kind != 1).then_some(byte));
        }
        input
    })
}

#[test]
fn mutated_payloads_decode_or_say_why() {
    let (mut check, mut inputs) = (PayloadCheck::default(), payloads());
    inputs.extend([avro::TYPES.into(), protobuf::MESSAGE.into()]);
    for_each(1_500, mutated(inputs, any::<u8>()), |payload| {
        check.run(&payload)
    });
}

#[test]
fn the_json_reader_agrees_with_serde_json() {
    let mut decoder = TestDecoder::new("orders", FormatChoice::Json);
    let byte = select(b"{}[]\",:\\u0-+.1 \n\x01n".to_vec());
    for_each(2_000, mutated(vec![ORDER.into()], byte), |payload| {
        let ours = decoder.value_json(&payload).ok();
        let ours = ours.map(|json| serde_json::from_str::<serde_json::Value>(&json).unwrap());
        assert_eq!(ours, serde_json::from_slice(&payload).ok());
    });
}

#[test]
fn mutated_filters_run_or_have_an_error() {
    let mut decoder = TestDecoder::automatic();
    let filters = filters::MATCHING
        .iter()
        .map(|one| Vec::from(*one))
        .collect();
    let byte = prop_oneof![32..127_u8, select(b"()[].,'\"\\\n09-\xc3".to_vec())];
    for_each(400, mutated(filters, byte), |text| {
        decoder.check_filter(&String::from_utf8_lossy(&text));
    });
}

#[test]
fn generated_values_survive_encoding_and_decoding() {
    let (mut decoder, avro, protobuf) = (
        TestDecoder::automatic(),
        encoder(AVRO_ORDER),
        encoder(PROTOBUF_ORDER),
    );
    let values = (
        any::<i64>(),
        -9_999_999..9_999_999,
        0..100,
        any::<f64>(),
        any::<String>(),
    );
    for_each(300, values, |(id, whole, cents, double, text)| {
        let text = serde_json::to_string(&text).unwrap();
        let order = ORDER
            .replace("9007199254740993", &id.to_string())
            .replace(":249.90", &format!(":{whole}.{cents:02}"))
            .replace("\"Oslo\"", &text);
        let message = protobuf::MESSAGE
            .replace("-9007199254740993", &id.to_string())
            .replace(":249.9", &format!(":{double:?}"))
            .replace("\"five\"", &text);
        for (encoder, json) in [(&avro, order), (&protobuf, message)] {
            let payload = encoder.encode(json.as_bytes()).unwrap();
            assert_eq!(decoder.value_json(&payload), Ok(json));
        }
    });
}

#[test]
fn the_filter_for_a_value_matches_its_record() {
    let mut decoder = TestDecoder::automatic();
    let mut check = |payload: &[u8]| {
        let record = record(payload);
        let tree = decoder
            .decode(&record, FieldTreeLimit::DETAIL)
            .fields
            .unwrap();
        for (index, node) in tree.nodes.iter().enumerate() {
            let (part, steps) = (RecordPart::Value, tree.steps_to(index));
            if let Some(filter) = equality_filter(&FieldPath { part, steps }, &node.value) {
                assert_eq!(
                    decoder.verdict(&filter, &record),
                    FilterVerdict::Match,
                    "{filter}"
                );
            }
        }
    };
    payloads().iter().for_each(|payload| check(payload));
    check(
        br#"{"as":1,"package":2,"if":{"in":3,"null":4},"":-0.0,"r":1E+400,"b":[["\u0000\b\f\/"]]}"#,
    );
    check(&format!("{}1{}", r#"{"a":["#.repeat(50), "]}".repeat(50)).into_bytes());
    for_each(
        100,
        ("(?s).{0,8}", "(?s).{0,8}", any::<f64>()),
        |(name, text, number)| {
            check(
                serde_json::json!({ name: [text, number] })
                    .to_string()
                    .as_bytes(),
            );
        },
    );
}
