//! What each route responds, with Confluent's error codes.

use serde_json::{Value, json};

use crate::fixture::LoggedRegistry;
use crate::http_call::record_named;

impl LoggedRegistry {
    /// Returns the body, or only the code of an error.
    pub fn call(&mut self, request: &str, body: &Value) -> Value {
        let response = self.send(request, body.to_string().as_bytes());
        let body =
            serde_json::from_str(&response.body).unwrap_or_else(|_| Value::from(response.body));
        if response.status == 200 {
            return body;
        }
        assert!(body["message"].is_string());
        assert!(
            body["error_code"]
                .to_string()
                .starts_with(&response.status.to_string())
        );
        body["error_code"].clone()
    }

    /// Returns the id, or the code of an error.
    pub fn register(&mut self, subject: &str, body: &Value) -> Value {
        let response = self.call(&format!("POST /subjects/{subject}/versions"), body);
        response.get("id").unwrap_or(&response).clone()
    }

    /// Sends requests without bodies, in order.
    #[track_caller]
    pub fn expect(&mut self, rows: &[(&str, Value)]) {
        for (request, expected) in rows {
            assert_eq!(&self.call(request, &Value::Null), expected, "{request}");
        }
    }
}

/// An Avro record with this many fields that have defaults, so that all of them are compatible.
pub fn order(fields: usize) -> Value {
    let field = |n| json!({"name": format!("f{n}"), "type": "int", "default": 0});
    order_with((0..fields).map(field).collect())
}

fn order_with(fields: Value) -> Value {
    json!({"schema": json!({"type": "record", "name": "Order", "fields": fields}).to_string()})
}

pub fn with(mut body: Value, name: &str, value: Value) -> Value {
    body[name] = value;
    body
}

pub fn list_of_orders(subject: &str, version: i32) -> Value {
    let references = json!([{"name": "Order", "subject": subject, "version": version}]);
    json!({"schema": r#"{"type":"array","items":"Order"}"#, "references": references})
}

#[test]
fn the_routes_are_also_below_the_prefix_of_apicurio() {
    let mut registry = LoggedRegistry::default();
    registry.call("POST /apis/ccompat/v7/subjects/a/versions", &order(0));
    let longest = "GET /apis/ccompat/v7/contexts/:.:/subjects/a/versions/1/referencedby";
    registry.expect(&[
        ("GET /subjects", json!(["a"])),
        (longest, json!([])),
        (&format!("{longest}/more"), json!(404)),
    ]);
}

#[test]
fn equal_schemas_share_an_id_and_a_guid() {
    let mut registry = LoggedRegistry::default();
    let first = registry.call("POST /subjects/a/versions?normalize=False", &order(0));
    assert_eq!((&first["id"], &first["version"]), (&json!(1), &json!(1)));
    let text = order(0)["schema"].as_str().unwrap().to_owned();
    let spaced = json!({"schema": text.replace(',', " ,\n"), "id": -1, "version": 0, "metadata": {}, "ruleSet": null});
    assert_eq!(registry.call("POST /subjects/a/versions", &spaced), first);
    assert_eq!(registry.log.len(), 1);
    assert_eq!(registry.register("a", &order(1)), 2);
    assert_eq!(registry.register("b%2Fc", &spaced), 1);
    let guid = first["guid"].as_str().unwrap();
    let schema = json!({"guid": guid, "schemaType": "AVRO", "schema": text});
    let version = json!({"guid": guid, "schemaType": "AVRO", "schema": text, "subject": "a", "version": 1, "id": 1, "deleted": false});
    let by_id = |subject| json!({"guid": guid, "schemaType": "AVRO", "schema": text, "subject": subject, "version": 1, "deleted": false});
    assert_eq!(registry.call("POST /subjects/a", &spaced), version);
    assert_eq!(registry.call("POST /subjects/a", &order(2)), 40403);
    assert_eq!(registry.call("POST /subjects/z", &order(0)), 40401);
    registry.expect(&[
        (
            "GET /schemas/ids/1?subject=other&fetchMaxId=false",
            by_id("a"),
        ),
        ("GET /schemas/ids/1?subject=b%2Fc", by_id("b/c")),
        (
            "GET /schemas/ids/1?fetchMaxId=true",
            with(by_id("a"), "maxId", json!(2)),
        ),
        (&format!("GET /schemas/guids/{guid}"), schema),
        (
            &format!("GET /schemas/guids/{guid}/ids"),
            json!([{"context": ".", "id": 1}]),
        ),
        (
            "GET /schemas/ids/1/schema",
            serde_json::from_str(&text).unwrap(),
        ),
        (
            "GET /subjects/a/versions/1/schema",
            serde_json::from_str(&text).unwrap(),
        ),
        ("GET /schemas/ids/1/subjects", json!(["a", "b/c"])),
        (
            "GET /schemas/ids/1/versions?offset=1",
            json!([{"subject": "b/c", "version": 1}]),
        ),
        ("GET //subjects/:.:a/versions/1/", version.clone()),
        ("GET /schemas?limit=1", json!([version])),
        (
            "GET /subjects?subjectPrefix=:*:&limit=-1",
            json!(["a", "b/c"]),
        ),
        ("GET /subjects?subjectPrefix=b%2F", json!(["b/c"])),
        ("GET /subjects/a/versions", json!([1, 2])),
    ]);
    let latest = registry.call("GET /schemas?latestOnly=true&subjectPrefix=a", &Value::Null);
    assert_eq!(
        latest,
        json!([registry.call("GET /subjects/a/versions/latest", &Value::Null)])
    );
    assert_eq!(latest[0]["version"], 2);
}

#[test]
fn mistakes_have_their_codes() {
    let mut registry = LoggedRegistry::default();
    registry.register("a", &order(0));
    registry.expect(&[
        ("GET /", json!({})),
        ("GET /contexts", json!(["."])),
        ("GET /schemas/types", json!(["AVRO", "PROTOBUF", "JSON"])),
        ("GET /associations/resources/-/orders", json!(404)),
        ("PUT /subjects", json!(405)),
        ("GET /subjects?limit=some", json!(400)),
        ("GET /subjects/%ff/versions", json!(400)),
        ("GET /subjects/b/versions", json!(40401)),
        ("GET /subjects/b/versions/1", json!(40401)),
        ("GET /subjects/a/versions/2", json!(40402)),
        ("GET /subjects/a/versions/0", json!(42202)),
        ("GET /schemas/ids/2", json!(40403)),
        ("GET /schemas/guids/none", json!(40403)),
        ("POST /subjects/a/versions", json!(400)),
    ]);
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    let many = Value::from(vec![
        json!({"name": "Order", "subject": "a", "version": 1});
        129
    ]);
    for (subject, body, code) in [
        ("a", json!({}), 42201),
        ("a", json!({"schema": "{"}), 42201),
        ("a", json!({"schema": deep}), 42201),
        ("a", json!({"schema": " ".repeat(600_000)}), 42209),
        ("a", with(order(1), "schemaType", json!("XML")), 42201),
        ("a", with(order(1), "references", many), 42201),
        ("a", with(order(1), "id", json!(7)), 42205),
        ("a", with(order(1), "version", json!(7)), 42205),
        ("b", list_of_orders("a", 2), 42201),
        ("a%0Ab", order(0), 42208),
        (":.other:a", order(0), 42208),
        (&"a".repeat(1_025), order(0), 42208),
    ] {
        assert_eq!(registry.register(subject, &body), code, "{subject}");
    }
    let nested = format!(r#"{{"schema": "\"int\"", "unknown": {deep}}}"#);
    assert_eq!(
        registry
            .send("POST /subjects/c/versions", nested.as_bytes())
            .status,
        200
    );
}

#[test]
fn a_descriptor_equals_its_text() {
    let mut registry = LoggedRegistry::default();
    let text = "syntax = \"proto3\";\n// An order.\nmessage Order { int32 id = 1; }";
    assert_eq!(
        registry.register("a", &json!({"schemaType": "PROTOBUF", "schema": text})),
        1
    );
    let serialized = registry.call("GET /schemas/ids/1?format=serialized", &Value::Null);
    assert!(!serialized["schema"].as_str().unwrap().contains(' '));
    assert_eq!(registry.call("POST /subjects/a", &serialized)["id"], 1);
    assert_eq!(registry.register("b", &serialized), 1);
    let stored = registry.call("GET /subjects/b/versions/1/schema", &Value::Null);
    assert!(stored.as_str().unwrap().contains("message Order"));
}

#[test]
fn normalizing_ignores_the_order_of_members() {
    let mut registry = LoggedRegistry::default();
    let [one, other] = [
        r#"{"type":"string","title":"a"}"#,
        r#"{"title":"a","type":"string"}"#,
    ]
    .map(|text| json!({"schemaType": "JSON", "schema": text}));
    registry.register("a", &one);
    assert_eq!(
        registry.call("POST /subjects/a?normalize=True", &other)["id"],
        1
    );
    assert_eq!(
        registry.call("PUT /config", &json!({"normalize": true})),
        json!({"normalize": true})
    );
    assert_eq!(registry.register("b", &other), 1);
}

#[test]
fn deletion_is_soft_first_and_never_frees_an_id() {
    let mut registry = LoggedRegistry::default();
    (0..3).for_each(|fields| drop(registry.register("a", &order(fields))));
    registry.call("PUT /config/a", &json!({"compatibility": "FULL"}));
    registry.expect(&[
        ("DELETE /subjects/a/versions/3?permanent=true", json!(40407)),
        ("DELETE /subjects/a/versions/latest", json!(3)),
        ("DELETE /subjects/a/versions/3", json!(40406)),
        ("GET /subjects/a/versions/3", json!(40402)),
        ("GET /subjects/a/versions", json!([1, 2])),
        ("GET /subjects/a/versions?deleted=true", json!([1, 2, 3])),
        ("GET /subjects/a/versions?deletedOnly=true", json!([3])),
        ("GET /schemas/ids/3/versions", json!([])),
        ("GET /schemas/ids/3/subjects?deleted=true", json!(["a"])),
    ]);
    assert_eq!(
        registry.call("GET /subjects/a/versions/3?deleted=true", &Value::Null)["deleted"],
        true
    );
    assert_eq!(registry.call("POST /subjects/a", &order(2)), 40403);
    assert_eq!(
        registry.call("POST /subjects/a?deleted=true", &order(2))["version"],
        3
    );
    let again = registry.call("POST /subjects/a/versions", &order(2));
    assert_eq!((&again["id"], &again["version"]), (&json!(3), &json!(4)));
    registry.expect(&[
        ("GET /subjects/a/versions?deleted=true", json!([1, 2, 4])),
        ("DELETE /subjects/a/versions/2", json!(2)),
        ("DELETE /subjects/a/versions/2?permanent=true", json!(2)),
        ("DELETE /subjects/a?permanent=true", json!(40405)),
        ("DELETE /subjects/a", json!([1, 4])),
        ("DELETE /subjects/a", json!(40404)),
        ("GET /config/a", json!({"compatibilityLevel": "FULL"})),
        ("GET /subjects", json!([])),
        ("GET /subjects?deleted=true", json!(["a"])),
        ("GET /subjects/a/versions/latest", json!(40401)),
        ("DELETE /subjects/a?permanent=true", json!([1, 4])),
        ("DELETE /subjects/a?permanent=true", json!(40401)),
        ("GET /schemas/ids/1", json!(40403)),
    ]);
    registry.check_replay();
    assert_eq!(registry.register("a", &order(0)), 4);
}

#[test]
fn config_and_mode_stay_until_the_last_version_is_deleted_permanently() {
    for last in ["a", "a/versions/2"] {
        let mut registry = LoggedRegistry::default();
        registry.register("a", &order(0));
        registry.register("a", &order(1));
        registry.call("PUT /config/a", &json!({"compatibility": "FULL"}));
        registry.call("PUT /mode/a", &json!({"mode": "READWRITE"}));

        registry.expect(&[
            ("DELETE /subjects/a", json!([1, 2])),
            ("DELETE /subjects/a/versions/1?permanent=true", json!(1)),
            ("GET /config/a", json!({"compatibilityLevel": "FULL"})),
            ("GET /mode/a", json!({"mode": "READWRITE"})),
        ]);
        registry.check_replay();

        registry.call(
            &format!("DELETE /subjects/{last}?permanent=true"),
            &Value::Null,
        );
        registry.expect(&[
            ("GET /config/a", json!(40408)),
            ("GET /mode/a", json!(40409)),
        ]);
        registry.check_replay();
    }
}

#[test]
fn a_referenced_version_stays() {
    let mut registry = LoggedRegistry::default();
    registry.register("order", &order(0));
    assert_eq!(registry.register("list", &list_of_orders("order", -1)), 2);
    registry.register("order", &order(1));
    assert_eq!(registry.register("list", &list_of_orders("order", 1)), 2);
    assert_eq!(registry.register("list", &list_of_orders("order", 2)), 4);
    let references = &list_of_orders("order", 1)["references"];
    assert_eq!(
        &registry.call("GET /schemas/ids/2", &Value::Null)["references"],
        references
    );
    registry.expect(&[
        ("GET /subjects/order/versions/1/referencedby", json!([2])),
        ("DELETE /subjects/order/versions/1", json!(42206)),
        ("DELETE /subjects/list/versions/1", json!(1)),
        ("GET /subjects/order/versions/1/referencedby", json!([])),
        ("DELETE /subjects/order/versions/1", json!(1)),
        ("DELETE /subjects/order", json!(42206)),
    ]);
    assert_eq!(
        registry.register("other", &list_of_orders("order", 1)),
        42201
    );
}

#[test]
fn a_soft_deleted_referrer_prevents_a_permanent_deletion() {
    let mut registry = LoggedRegistry::default();
    registry.register("order", &order(0));
    registry.register("list", &list_of_orders("order", 1));
    registry.expect(&[
        ("DELETE /subjects/list", json!([1])),
        ("DELETE /subjects/order", json!([1])),
        ("DELETE /subjects/order?permanent=true", json!(42206)),
        (
            "DELETE /subjects/order/versions/1?permanent=true",
            json!(42206),
        ),
        ("DELETE /subjects/list?permanent=true", json!([1])),
        ("DELETE /subjects/order?permanent=true", json!([1])),
    ]);
}

#[test]
fn a_verdict_lists_up_to_fifty_sentences() {
    let mut registry = LoggedRegistry::default();
    registry.register("a", &order(0));
    let fields = (0..60).map(|n| json!({"name": format!("f{n}"), "type": "int"}));
    let test = "POST /compatibility/subjects/a/versions?verbose=true";
    let verdict = registry.call(test, &order_with(fields.collect()));
    let messages = verdict["messages"].as_array().unwrap();
    assert_eq!(messages.len(), 50);
    let first = messages[0].as_str().unwrap();
    assert!(
        first.contains("The new schema needs the field f0 "),
        "{first}"
    );
}

#[test]
fn the_level_decides_which_versions_are_checked() {
    let mut registry = LoggedRegistry::default();
    let required = order_with(json!([{"name": "f0", "type": "int"}]));
    let test = "POST /compatibility/subjects/a/versions";
    assert_eq!(
        registry.call(&format!("{test}/latest"), &required),
        json!({"is_compatible": true})
    );
    assert_eq!(registry.call(&format!("{test}/1"), &required), 40401);
    registry.register("a", &order(0));
    let refused = registry.send("POST /subjects/a/versions", required.to_string().as_bytes());
    assert!(
        refused.status == 409 && refused.body.contains("f0"),
        "{refused:?}"
    );
    registry.register("a", &order(1));
    assert_eq!(
        registry.call(test, &required),
        json!({"is_compatible": true})
    );
    let verdict = registry.call(&format!("{test}/1?verbose=true"), &required);
    assert_eq!(verdict["is_compatible"], false);
    assert!(
        verdict["messages"][0]
            .as_str()
            .unwrap()
            .contains("version 1"),
        "{verdict}"
    );
    let level = json!({"compatibility": "BACKWARD_TRANSITIVE"});
    assert_eq!(registry.call("PUT /config", &level), level);
    assert_eq!(registry.register("a", &required), 40901);
    registry.call("PUT /config/a", &json!({"compatibility": "none"}));
    assert_eq!(registry.register("a", &required), 3);
    assert_eq!(
        registry.call("PUT /config", &json!({"compatibility": "SOME"})),
        42203
    );
    let named = |level: &str| json!({"compatibilityLevel": level});
    registry.expect(&[
        ("GET /config/a", named("NONE")),
        ("GET /config/b", json!(40408)),
        (
            "GET /config/b?defaultToGlobal=true",
            named("BACKWARD_TRANSITIVE"),
        ),
        ("DELETE /config/a", named("NONE")),
        ("DELETE /config/a", json!(40401)),
        ("DELETE /config", named("BACKWARD_TRANSITIVE")),
        ("GET /config", named("BACKWARD")),
    ]);
}

#[test]
fn modes_forbid_changes_or_take_ids() {
    let mut registry = LoggedRegistry::default();
    let mode = |name: &str| json!({"mode": name});
    registry.register("a", &order(0));
    assert_eq!(registry.call("PUT /mode", &mode("SOME")), 42204);
    assert_eq!(registry.call("PUT /mode", &mode("IMPORT")), 42205);
    assert_eq!(
        registry.call("PUT /mode", &mode("readonly")),
        mode("READONLY")
    );
    assert_eq!(registry.register("a", &order(0)), 1);
    assert_eq!(registry.register("a", &order(1)), 42205);
    assert_eq!(
        registry.call("PUT /config", &json!({"compatibility": "NONE"})),
        42205
    );
    assert_eq!(
        registry.call("PUT /mode/b", &mode("IMPORT")),
        mode("IMPORT")
    );
    let imported = |name, id, version| {
        with(
            with(record_named(name), "id", json!(id)),
            "version",
            json!(version),
        )
    };
    assert_eq!(registry.register("b", &record_named("B")), 42205);
    assert_eq!(registry.register("b", &imported("B", 1, 5)), 42205);
    assert_eq!(registry.register("b", &imported("B", 50, 5)), 50);
    assert_eq!(registry.register("b", &imported("B", 50, 5)), 50);
    assert_eq!(registry.register("b", &imported("C", 50, 5)), 42205);
    assert_eq!(registry.register("b", &imported("C", 40, 2)), 40);
    registry.call("PUT /mode", &mode("READONLY_OVERRIDE"));
    assert_eq!(registry.register("b", &imported("D", 60, 6)), 42205);
    registry.expect(&[
        ("GET /subjects/b/versions", json!([2, 5])),
        ("DELETE /subjects/a", json!(42205)),
        ("GET /mode/a", json!(40409)),
        ("DELETE /mode", mode("READONLY_OVERRIDE")),
        ("GET /mode/a?defaultToGlobal=true", mode("READWRITE")),
        ("GET /mode/b", mode("IMPORT")),
    ]);
    assert_eq!(registry.register("a", &order(1)), 51);
    assert_eq!(
        registry.register("b", &imported("D", i32::MAX, 6)),
        i32::MAX
    );
    assert_eq!(registry.register("a", &order(2)), 42205);
    assert_eq!(
        registry.call("PUT /mode?force=true", &mode("IMPORT")),
        mode("IMPORT")
    );
}
