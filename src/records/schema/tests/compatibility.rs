//! The verdicts of `pairs.txt`, the wording of reasons, the levels, and the limits of a comparison.

use std::collections::BTreeSet;

use klar_model::SchemaType::{Avro, Json, Protobuf};
use klar_model::{CompatibilityLevel, SchemaType};
use klar_schema::{
    ErrorType, LabelledSchema, ParsedSchema, SchemaIncompatibility, check_compatibility,
    check_reader,
};
use serde_json::{Value, json};

use crate::limits::definition_chain;
use crate::{parse, parse_with};

pub fn check(
    level: CompatibilityLevel,
    old: &ParsedSchema,
    new: &ParsedSchema,
) -> Vec<SchemaIncompatibility> {
    let labelled = |label, schema| LabelledSchema { label, schema };
    check_compatibility(
        level,
        labelled("the new schema", new),
        &[labelled("version 1", old)],
    )
}

/// The names of the reasons, sorted and without repetitions.
pub fn error_types(reasons: &[SchemaIncompatibility]) -> String {
    let error_types = reasons.iter().flat_map(|reason| reason.error_types());
    let names: BTreeSet<_> = error_types.map(ErrorType::name).collect();
    Vec::from_iter(names).join(" ")
}

/// The reasons under the level FULL, each as `field: reason remedy`.
fn sentences(schema_type: SchemaType, old: &str, new: &str) -> Vec<String> {
    let [old, new] = [old, new].map(|text| parse(schema_type, text).unwrap());
    let reasons = check(CompatibilityLevel::Full, &old, &new).into_iter();
    reasons
        .map(|one| format!("{}: {} {}", one.field, one.reason, one.remedy))
        .collect()
}

#[test]
fn every_pair_has_its_verdict() {
    let pairs: Vec<&str> = include_str!("pairs.txt").split("\n\n").skip(1).collect();
    assert!(pairs.len() > 100);
    let mut wrong = Vec::new();
    for pair in pairs {
        let lines: Vec<&str> = pair.lines().collect();
        let words: Vec<&str> = lines[0].split(' ').collect();
        let schema_type = serde_json::from_value(json!(words[0])).unwrap();
        let [old, new] = [1, 2].map(|line| parse(schema_type, lines[line]).expect(pair));
        for level in [CompatibilityLevel::Backward, CompatibilityLevel::Forward] {
            let reasons = check(level, &old, &new);
            if reasons.is_empty() != ["FULL", level.name()].contains(&words[1]) {
                wrong.push(format!("{} under {}: {reasons:?}", lines[0], level.name()));
            }
            for SchemaIncompatibility { reason, remedy, .. } in reasons {
                let lower = reason.to_lowercase();
                assert!(
                    lower.contains("version 1") && lower.contains("the new schema"),
                    "{reason}"
                );
                assert!(
                    reason.ends_with('.') && remedy.ends_with('.'),
                    "{reason} {remedy}"
                );
            }
        }
        assert_eq!(check(CompatibilityLevel::Full, &new, &new), [], "{pair}");
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn reasons_name_every_field_and_advise_a_change_of_the_new_schema() {
    let order = |item: &str| {
        format!(
            r#"{{"type":"record","name":"Order","fields":[{{"name":"items","type":
            {{"type":"array","items":{{"type":"record","name":"Item","fields":[{item}]}}}}}}]}}"#
        )
    };
    let old = order(r#"{"name":"count","type":"long"},{"name":"sku","type":"string"}"#);
    let new = order(r#"{"name":"count","type":"int"},{"name":"price","type":"double"}"#);
    assert_eq!(
        sentences(Avro, &old, &new),
        [
            "items[].price: The new schema needs the field items[].price and has no default for it, but records of \
             version 1 lack it. Give it a default value.",
            "items[].count: The field items[].count is long in version 1, but the new schema reads only int. \
             Keep the type, or use a new field with a default value.",
            "items[].sku: Version 1 needs the field items[].sku and has no default for it, but records of the new \
             schema lack it. Keep the field. Only a field with a default value can be removed.",
        ]
    );
    let [old, new] =
        ["int32", "string"].map(|id| format!("message Order {{ optional {id} id = 1; }}"));
    assert_eq!(
        sentences(Protobuf, &old, &new)[0],
        "Order.id: The field Order.id (number 1) is int32 in version 1, but the new schema reads it as string. \
         Keep the type, or give the field a new number."
    );
    let [old, new] =
        [9, 5].map(|limit| json!({"properties": {"a": {"maxLength": limit}}}).to_string());
    assert_eq!(
        sentences(Json, &old, &new),
        [
            "a: The field a has maxLength 5 in the new schema, but maxLength 9 in version 1. \
          Do not add or tighten the restriction."
        ]
    );
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    let [int, long, double, string] = ["int", "long", "double", "string"]
        .map(|name| parse(Avro, &json!(name).to_string()).unwrap());
    let accepting = |earlier: &[&ParsedSchema], schema| {
        let earlier: Vec<_> = earlier
            .iter()
            .map(|schema| LabelledSchema {
                label: "old",
                schema,
            })
            .collect();
        let new = LabelledSchema {
            label: "new",
            schema,
        };
        let levels = CompatibilityLevel::ALL.into_iter();
        let levels = levels.filter(|level| check_compatibility(*level, new, &earlier).is_empty());
        levels
            .map(CompatibilityLevel::name)
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(
        accepting(&[&int, &long], &double),
        "NONE BACKWARD BACKWARD_TRANSITIVE"
    );
    assert_eq!(
        accepting(&[&double, &long], &int),
        "NONE FORWARD FORWARD_TRANSITIVE"
    );
    assert_eq!(
        accepting(&[&string, &int], &int),
        "NONE BACKWARD FORWARD FULL"
    );
    assert_eq!(accepting(&[], &int).split(' ').count(), 7);
    let other_format = parse(Json, "{}").unwrap();
    assert_eq!(accepting(&[&int], &other_format), "NONE");
    let reasons = check(CompatibilityLevel::Full, &int, &other_format);
    assert_eq!(error_types(&reasons), "SCHEMA_TYPE_CHANGED");
}

#[test]
fn a_change_inside_a_reference_is_found() {
    let avro = r#"{"type":"record","name":"Part","fields":[{"name":"a","type":"TYPE"}]}"#;
    let protobuf = "import 'Part'; message M { optional Part part = 1; }";
    for (schema_type, root, part, number, field) in [
        (Avro, r#"["null","Part"]"#, avro, "int", "a"),
        (
            Protobuf,
            protobuf,
            "message Part { optional TYPE a = 1; }",
            "int32",
            "Part.a",
        ),
        (
            Json,
            r#"{"$ref":"Part"}"#,
            r#"{"properties":{"a":{"type":"TYPE"}}}"#,
            "integer",
            "a",
        ),
    ] {
        let with =
            |name| parse_with(schema_type, root, &[("Part", part.replace("TYPE", name))]).unwrap();
        let [old, new] = [number, "string"].map(with);
        let labelled = |schema| LabelledSchema {
            label: "one",
            schema,
        };
        let reasons = check_reader(labelled(&new), labelled(&old));
        assert_eq!(
            reasons.iter().map(|one| &one.field).collect::<Vec<_>>(),
            [field]
        );
    }
}

#[test]
fn long_doubling_chains_are_compared_to_their_end() {
    let avro = |last: &str| {
        let record = |index: usize| {
            let inner = index
                .checked_sub(1)
                .map_or(last.to_owned(), |inner| format!("R{inner}"));
            let fields = ["a", "b"].map(|name| json!({"name": name, "type": inner}));
            json!({"type": "record", "name": format!("R{index}"), "fields": fields})
        };
        Value::from_iter((0..500).map(record)).to_string()
    };
    assert_eq!(sentences(Avro, &avro("int"), &avro("long")).len(), 2);
    let json = |last: &str| {
        let link = |next| json!({"properties": {"a": {"oneOf": [{"type": "null"}, next]}, "b": next}, "type": "object"});
        definition_chain(500, json!({"type": last}), link)
    };
    let reasons = sentences(Json, &json("integer"), &json("number"));
    assert!(
        reasons[0].starts_with('…') && reasons[0].contains("accepts only integer"),
        "{reasons:?}"
    );
}

#[test]
fn a_comparison_has_limits() {
    let fields = |kind: &str| {
        let fields = (1..200).map(|number| format!("optional {kind} f{number} = {number};"));
        format!("message M {{ {} }}", fields.collect::<String>())
    };
    assert_eq!(
        sentences(Protobuf, &fields("int32"), &fields("string")).len(),
        50
    );
    let choices = |last: &str| {
        let link = |next| json!({"anyOf": [{"items": next}, {"items": next, "minItems": 1}]});
        definition_chain(100, json!({"type": last}), link)
    };
    let [old, new] = ["integer", "string"].map(|last| parse(Json, &choices(last)).unwrap());
    let reasons = check(CompatibilityLevel::Full, &old, &new);
    assert!(
        reasons[0].reason.contains("too complex to compare"),
        "{reasons:?}"
    );
    assert_eq!(error_types(&reasons[..1]), "COMPARISON_TOO_COMPLEX");
}
