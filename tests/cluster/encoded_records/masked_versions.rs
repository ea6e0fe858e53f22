//! Tests the rules of a copy on topics with several schema versions.

use super::copies::{printed, try_copy};
use super::*;

/// Registers the next version of a topic's values, and writes one record with it.
fn write_version(klar: &RegistryKlar, topic: &str, (kind, text): (&str, String), value: &str) {
    klar.register(&format!("{topic}-value"), kind, &text);
    klar.ok(&["produce", topic, "--value-subject", "--value", value]);
}

fn protobuf(fields: &str) -> (&'static str, String) {
    (
        "PROTOBUF",
        format!("syntax = 'proto3'; message User {{ {fields} }}"),
    )
}

#[test]
fn rules_follow_protobuf_numbers_through_lists_and_maps() {
    let klar = RegistryKlar::start();
    for (list, map, field) in [("to", "by", "mail"), ("all", "named", "email")] {
        let fields =
            format!("string {field} = 1; repeated User {list} = 2; map<string, User> {map} = 3;");
        let value = json!({field: "ada@", list: [{field: "ada@"}], map: {"k": {field: "ada@"}}});
        write_version(&klar, "u", protobuf(&fields), &value.to_string());
    }

    for (target, rules) in [
        (
            "a",
            "--pseudonym value.email --drop value.all.email --replace value.named.k.email=x",
        ),
        (
            "b",
            "--drop value.mail --drop value.email --drop value.to.*.mail --drop value.by.*.mail",
        ),
    ] {
        let line = format!("u={target} {rules}");
        let said = printed(try_copy(&klar, &klar, &Vec::from_iter(line.split(' '))));
        assert_has(
            &said,
            &["value.email (also named value.mail)", "2 of 2 records"],
        );
        let arrived = json!(klar.decoded_values(target)).to_string();
        assert!(
            !arrived.contains('@') && !said.contains("warning"),
            "{arrived} {said}"
        );
    }
}

#[test]
fn rules_follow_a_chain_of_avro_aliases_in_keys_to_a_version_without_records() {
    let klar = RegistryKlar::start();
    for (name, alias) in [("address", "a"), ("mail", "address"), ("email", "mail")] {
        let field = json!({"name": name, "aliases": [alias], "type": "string"});
        let schema = json!({"type": "record", "name": "User", "fields": [field]});
        klar.register("u-key", "AVRO", &schema.to_string());
    }
    klar.produce_bytes("u", b"\0\0\0\0\x01\x08ada@", b"v", &[]);

    let said = printed(try_copy(
        &klar,
        &klar,
        &["u=a", "--replace", "key.email=x", "--json"],
    ));
    let report: Value = serde_json::from_str(said.lines().last().unwrap()).unwrap();
    let expected = json!({"topic": "u", "field": "key.email", "other_names": ["key.address"], "records": 1, "matched": 1, "missing": 0});
    assert_eq!(report["rules"], json!([expected]));
    assert_eq!(
        klar.stored("a", "key"),
        [Some(b"\0\0\0\0\x01\x02x".to_vec())]
    );
}

#[test]
fn a_version_without_the_field_stops_the_plan_but_an_unset_field_does_not() {
    let klar = RegistryKlar::start();
    for (topic, fields, value) in [
        ("u", "optional string email = 1;", r#"{"email": "ada@"}"#),
        ("u", "optional string email = 1; int32 id = 2;", "{}"),
        ("v", "string mail = 3;", r#"{"mail": "ada@"}"#),
    ] {
        write_version(&klar, topic, protobuf(fields), value);
    }
    let copy = |more: &[&str]| {
        try_copy(
            &klar,
            &klar,
            &[&["u=a", "--drop", "value.email"], more].concat(),
        )
    };
    assert_has(&printed(copy(&["--dry-run"])), &["matched in 1 of 2"]);
    assert_has(&error_of(&copy(&["v=b"])), &["version 1 of v-value"]);

    write_version(
        &klar,
        "u",
        protobuf("string mail = 3;"),
        r#"{"mail": "ada@"}"#,
    );
    assert_has(
        &error_of(&copy(&[])),
        &["User of version 3 of u-value", "--allow-unmatched"],
    );
    assert!(!klar.has_topic("a"));
    assert_has(
        &printed(copy(&["--allow-unmatched"])),
        &["warning: No value.email", "matched in 1 of 3"],
    );
}
