//! The format of `_schemas`: what klar writes, and what it makes of other programs' records.

use serde_json::{Value, json};

use crate::fixture::LoggedRegistry;
use crate::routes::order;

fn load(registry: &mut LoggedRegistry, subject: &str, version: i32, id: i32, schema: &str) {
    let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1});
    let value = json!({"subject": subject, "version": version, "id": id, "schema": schema});
    let (key, value) = (key.to_string(), value.to_string());
    registry
        .registry
        .apply(key.as_bytes(), Some(value.as_bytes()));
}

/// These bytes are released: they are in users' topics, and compaction compares the keys.
#[test]
fn the_written_records_keep_their_bytes() {
    let mut registry = LoggedRegistry::default();
    registry.call("PUT /config", &json!({"compatibility": "FULL"}));
    registry.call("PUT /mode/b", &json!({"mode": "IMPORT"}));
    let guid =
        registry.call("POST /subjects/a/versions", &json!({"schema": "\"int\""}))["guid"].clone();
    registry.call("DELETE /subjects/a", &Value::Null);
    registry.call("DELETE /subjects/a?permanent=true", &Value::Null);
    let lines = registry.log.iter().map(|record| {
        let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or(b"tombstone"));
        format!("\n{} {value}", String::from_utf8_lossy(&record.key))
    });
    let expected = r#"
{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
{"keytype":"MODE","subject":"b","magic":0} {"mode":"IMPORT"}
{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"subject":"a","version":1,"id":1,"guid":GUID,"schema":"\"int\"","deleted":false}
{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":1}
{"keytype":"NOOP","subject":"klar:max-id","magic":0} {"maxId":1}
{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} tombstone
{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} tombstone"#;
    assert_eq!(
        lines.collect::<String>(),
        expected.replace("GUID", &guid.to_string())
    );
}

#[test]
fn metadata_and_settings_keep_their_bytes() {
    let mut registry = LoggedRegistry::default();
    let config = json!({"compatibilityPolicy": "lenient", "compatibilityGroup": "g", "validateNewSchemas": false,
        "alias": "b", "defaultMetadata": {"sensitive": ["o"]}, "overrideMetadata": {"tags": {"f": ["PII"]}}});
    registry.call("PUT /config/c", &config);
    let body = json!({"schema": "\"int\"", "metadata": {"properties": {"o": "a"}}});
    let guid = registry.call("POST /subjects/a/versions", &body)["guid"].to_string();
    let values = registry.log.iter().map(|record| {
        let value = String::from_utf8_lossy(record.value.as_deref().unwrap());
        value.replace(&guid, "GUID")
    });
    let expected = [
        r#"{"compatibilityPolicy":"LENIENT","compatibilityGroup":"g","validateNewSchemas":false,"alias":"b","defaultMetadata":{"sensitive":["o"]},"overrideMetadata":{"tags":{"f":["PII"]}}}"#,
        r#"{"subject":"a","version":1,"id":1,"guid":GUID,"metadata":{"properties":{"o":"a"}},"schema":"\"int\"","deleted":false}"#,
    ];
    assert_eq!(values.collect::<Vec<_>>(), expected);
}

#[test]
fn records_of_another_registry_load_and_unknown_ones_are_skipped() {
    let mut registry = LoggedRegistry::default();
    load(&mut registry, "a", 1, 7, "\"int\"");
    load(&mut registry, "b", 1, 8, "not a schema");
    load(&mut registry, "c", 1, 9, "\"long\"");
    load(&mut registry, ":.other:a", 1, 7, "\"string\"");
    let records = r#"{"keytype":"NOOP","magic":0} null
        {"keytype":"CONTEXT","tenant":"default","context":".other","magic":0} {}
        {"keytype":"CONFIG","subject":"a","magic":0} {"compatibilityLevel":"NONE","aliasForDeks":"x","defaultMetadata":7}
        {"magic":0,"keytype":"DELETE_SUBJECT","subject":"c"} {"subject":"c","version":1}
        {"keytype":"CLEAR_SUBJECT","subject":"c","magic":0} {"subject":"c"}
        {"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"broken"
        {"keytype":"SCHEMA","subject":"d","version":1,"magic":1} {"subject":"d","version":1,"id":3,"schemaType":"JSON","references":[],"schema":"{}","metadata":{},"ts":1,"deleted":true}
        text text"#;
    for (key, value) in records
        .lines()
        .filter_map(|line| line.trim().split_once(' '))
    {
        registry
            .registry
            .apply(key.as_bytes(), Some(value.as_bytes()));
    }
    registry.registry.state().check();
    registry.expect(&[
        ("GET /subjects?deleted=true", json!(["a", "b", "d"])),
        ("GET /subjects", json!(["a", "b"])),
        ("GET /schemas/ids/7/schema", json!("int")),
        ("GET /schemas/ids/8/schema", json!("not a schema")),
        ("GET /config/a", json!({"compatibilityLevel": "NONE"})),
    ]);
    assert_eq!(registry.register("e", &json!({"schema": " \"int\" "})), 7);
    assert_eq!(registry.register("b", &order(0)), 40901);
    assert_eq!(registry.register("a", &order(0)), 10);
}

#[test]
fn a_replaced_schema_is_not_served_from_the_cache() {
    let mut registry = LoggedRegistry::default();
    let test = |registry: &mut LoggedRegistry| {
        let int = json!({"schema": "\"int\""});
        registry.call("POST /compatibility/subjects/a/versions/1", &int)["is_compatible"].clone()
    };
    load(&mut registry, "a", 1, 1, "\"int\"");
    assert_eq!(test(&mut registry), true);
    load(&mut registry, "b", 1, 1, "\"string\"");
    assert_eq!(test(&mut registry), false);
}

#[test]
fn limits_hold_for_requests_and_for_loaded_records() {
    let refusal = |registry: &mut LoggedRegistry, subject: &str, schema: &str| {
        registry.call("PUT /config", &json!({"compatibility": "NONE"}));
        let body = json!({"schema": schema}).to_string();
        let response = registry.send(
            &format!("POST /subjects/{subject}/versions"),
            body.as_bytes(),
        );
        registry.registry.state().check();
        assert_eq!(response.status, 422);
        response.body
    };
    let mut registry = LoggedRegistry::default();
    (1..=1_001).for_each(|version| load(&mut registry, "a", version, 1, "\"int\""));
    assert_eq!(
        registry.call("GET /subjects/a/versions/latest", &Value::Null)["version"],
        1_000
    );
    assert!(refusal(&mut registry, "a", "\"long\"").contains("at most 1000 versions"));
    (1..10_000).for_each(|n| load(&mut registry, &format!("s{n}"), 1, 1, "\"int\""));
    assert!(refusal(&mut registry, "b", "\"long\"").contains("at most 10000 subjects"));

    let mut registry = LoggedRegistry::default();
    let large = "x".repeat(500_000);
    // The records name their GUID, because hashing 32 MiB takes seconds in a debug build.
    let guid = "00000000-0000-0000-0000-000000000000";
    for version in 1..=67 {
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"a","version":{version}}}"#);
        let value = format!(
            r#"{{"subject":"a","version":{version},"id":1,"guid":"{guid}","schemaType":"JSON","schema":"{large}"}}"#
        );
        registry
            .registry
            .apply(key.as_bytes(), Some(value.as_bytes()));
    }
    let documented = json!({"type": "fixed", "name": "A", "size": 1, "doc": large[..50_000]});
    assert!(refusal(&mut registry, "b", &documented.to_string()).contains("at most 32 MiB"));
    registry.expect(&[("GET /schemas", json!(400))]);
}
