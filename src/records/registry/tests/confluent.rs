//! References, metadata and settings, as the clients of Confluent's registry use them.

use std::net::SocketAddr;

use klar_registry::{RestRequest, SchemaRegistry, schema_use};
use serde_json::{Value, json};

use crate::fixture::LoggedRegistry;
use crate::routes::{list_of_orders, order, with};

fn typed(name: &str) -> Value {
    json!({"schema": json!(name).to_string()})
}

fn with_properties(body: Value, properties: Value) -> Value {
    with(
        body,
        "metadata",
        json!({"properties": properties, "tags": null}),
    )
}

#[test]
fn a_schema_with_its_references_inlined_is_the_same_version() {
    let mut registry = LoggedRegistry::default();
    let part = json!({"type": "record", "name": "Box", "fields": [{"name": "kg", "type": "int"}]});
    let parcel = |part| json!({"type": "record", "name": "Parcel", "fields": [{"name": "box", "type": part}]});
    let body = |schema: &Value| json!({"schema": schema.to_string()});
    registry.register("box", &body(&part));
    let references = json!([{"name": "Box", "subject": "box", "version": "1"}]);
    let referring = with(body(&parcel(json!("Box"))), "references", references);
    let first = registry.call("POST /subjects/parcel/versions", &referring);
    assert_eq!(
        (&first["schemaType"], &first["schema"]),
        (&json!("AVRO"), &referring["schema"])
    );
    let inlined = parcel(part);
    assert_eq!(
        registry.call("POST /subjects/parcel", &body(&inlined))["version"],
        1
    );
    assert_eq!(
        registry.call("POST /subjects/parcel/versions", &body(&inlined)),
        first
    );
    // An id has one text, so another subject does not share it.
    assert_eq!(registry.register("other", &body(&inlined)), 3);
    registry.expect(&[(
        "GET /subjects/parcel/versions/1/schema?format=resolved",
        inlined,
    )]);
}

#[test]
fn a_bad_default_is_refused_only_in_a_new_schema() {
    let mut registry = LoggedRegistry::default();
    let fields = json!([{"name": "note", "type": "string", "default": null}]);
    let bad =
        json!({"schema": json!({"type": "record", "name": "Order", "fields": fields}).to_string()});
    assert_eq!(registry.register("a", &bad), 42201);
    assert_eq!(
        registry.call("POST /compatibility/subjects/a/versions", &bad),
        42201
    );
    registry.call("PUT /config", &json!({"validateNewSchemas": false}));
    assert_eq!(registry.register("a", &bad), 1);
    assert_eq!(
        registry.call("PUT /config", &json!({"validateNewSchemas": null})),
        json!({})
    );
    assert_eq!(registry.register("a", &bad), 1);
    assert_eq!(registry.call("POST /subjects/a", &bad)["id"], 1);
    assert_eq!(registry.register("b", &bad), 42201);
    assert_eq!(registry.register("a", &order(0)), 2);
    let verdict = registry.call(
        "POST /compatibility/subjects/a/versions/1?verbose=true",
        &json!({"schema": "{"}),
    );
    assert_eq!(verdict["is_compatible"], false);
    assert!(
        verdict["messages"][0]
            .as_str()
            .unwrap()
            .contains("invalid JSON")
    );
}

#[test]
fn metadata_makes_a_version_and_is_inherited() {
    let mut registry = LoggedRegistry::default();
    let owned = |owner: &str| with_properties(order(0), json!({"o": owner}));
    assert_eq!(
        ["a", "b", "a"].map(|owner| registry.register("s", &owned(owner))),
        [1, 2, 1]
    );
    assert_eq!(registry.register("s", &order(0)), 2);
    assert_eq!(registry.register("s", &order(1)), 3);
    assert_eq!(
        registry.register("s", &with_properties(json!({}), json!({"n": 7}))),
        4
    );
    for (query, version) in [
        ("key=o&value=a", 1),
        ("key=o&value=b", 3),
        ("key=n&value=7", 4),
    ] {
        let found = registry.call(&format!("GET /subjects/s/metadata?{query}"), &Value::Null);
        assert_eq!(found["version"], version, "{query}");
    }
    registry.expect(&[
        (
            "GET /subjects/s/metadata?key=o&value=b&key=n&value=7",
            json!(40403),
        ),
        ("GET /subjects/t/metadata?key=o&value=a", json!(40401)),
        ("DELETE /subjects/s/versions/1", json!(1)),
    ]);
    let deleted = registry.call("GET /schemas/ids/1?subject=s", &Value::Null);
    assert_eq!(
        (&deleted["metadata"], &deleted["deleted"]),
        (&json!({"properties": {"o": "a"}}), &json!(true))
    );
    assert_eq!(registry.register("s", &owned(&"x".repeat(70_000))), 42201);
    let numbered = with_properties(order(0), json!({"confluent:version": "1"}));
    assert_eq!(registry.register("n", &numbered), 5);
    let next = registry.call("POST /subjects/n/versions", &order(1));
    assert_eq!(next["metadata"]["properties"]["confluent:version"], "2");
    assert_eq!(registry.call("POST /subjects/n/versions", &order(1)), next);
    registry.check_replay();
}

#[test]
fn every_setting_has_its_effect() {
    let mut registry = LoggedRegistry::default();
    let open = |name: &str| {
        let schema = json!({"type": "object", "properties": {name: {"type": "string"}}});
        json!({"schemaType": "JSON", "schema": schema.to_string()})
    };
    registry.register("json", &open("a"));
    assert_eq!(registry.register("json", &open("b")), 40901);
    registry.call("PUT /config", &json!({"compatibilityPolicy": "LENIENT"}));
    assert_eq!(registry.register("json", &open("b")), 2);

    registry.call("PUT /config/group", &json!({"compatibilityGroup": "major"}));
    let major = |name, major: i32| with_properties(typed(name), json!({"major": major}));
    assert_eq!(registry.register("group", &major("int", 1)), 3);
    assert_eq!(registry.register("group", &major("string", 2)), 4);
    assert_eq!(registry.register("group", &major("string", 1)), 40901);
    assert_eq!(registry.register("group", &major("long", 1)), 5);
    let snapshot = registry.registry.state().snapshot(&Default::default());
    let rules = &snapshot.subject("group").unwrap().rules;
    assert!(rules.is_lenient && !rules.allows_invalid_defaults);
    assert_eq!(rules.ignored_versions, [2]);

    let config = json!({
        "defaultMetadata": {"properties": {"a": "default", "b": "default"}},
        "overrideMetadata": {"properties": {"c": "override"}},
    });
    assert_eq!(registry.call("PUT /config/layers", &config), config);
    let own = with_properties(typed("int"), json!({"b": "own", "c": "own"}));
    let registered = registry.call("POST /subjects/layers/versions", &own);
    assert_eq!(
        registered["metadata"]["properties"],
        json!({"a": "default", "b": "own", "c": "override"})
    );
    assert_eq!(
        registry.call("POST /subjects/layers/versions", &own),
        registered
    );

    registry.call("PUT /config/short", &json!({"alias": "group"}));
    registry.expect(&[("GET /subjects/short/versions", json!([1, 2, 3]))]);
    registry.check_replay();
}

#[test]
fn a_setting_without_an_effect_is_refused() {
    let mut registry = LoggedRegistry::default();
    let rules = json!({"domainRules": [{"name": "heavy"}]});
    for (config, code) in [
        (json!({"defaultRuleSet": rules}), 42210),
        (json!({"validateFields": true}), 422),
        (json!({"compatibilty": "NONE"}), 422),
        (json!({"compatibilityPolicy": "LOOSE"}), 422),
        (json!({"alias": "a"}), 422),
        (json!({"compatibilityGroup": "x".repeat(5000)}), 422),
        (json!({"normalize": []}), 400),
    ] {
        assert_eq!(registry.call("PUT /config", &config), code, "{config}");
    }
    assert_eq!(
        registry.register("a", &with(order(0), "ruleSet", rules)),
        42210
    );
    assert_eq!(
        registry.register("a", &with(order(0), "propagateSchemaTags", json!(true))),
        42201
    );
    let unused =
        json!({"validateFields": false, "overrideRuleSet": {"domainRules": []}, "alias": null});
    assert_eq!(registry.call("PUT /config", &unused), json!({}));
    assert_eq!(registry.log, []);
}

#[test]
fn the_default_context_and_the_cluster_have_routes() {
    let mut registry = LoggedRegistry {
        registry: SchemaRegistry::new("abc").emptied(),
        log: Vec::new(),
    };
    registry.register("a", &order(0));
    registry.expect(&[
        ("GET /contexts/:.:/subjects/a/versions", json!([1])),
        (
            "GET /contexts/%3A.%3A/subjects/a/versions/1/referencedby",
            json!([]),
        ),
        ("GET /contexts/.other/subjects/a/versions", json!(404)),
    ]);
    let ids = registry.call("GET /v1/metadata/id", &Value::Null);
    assert_eq!(ids["scope"]["clusters"]["kafka-cluster"], "abc");
}

#[test]
fn a_version_is_replaced_unless_a_schema_refers_to_it() {
    let mut registry = LoggedRegistry::default();
    for subject in ["free", "used"] {
        registry.register(subject, &order(0));
    }
    registry.register("list", &list_of_orders("used", 1));
    registry.expect(&[("DELETE /subjects/list", json!([1]))]);
    for (subject, versions) in [("free", json!([2])), ("used", json!([1, 2]))] {
        registry.expect(&[(&format!("DELETE /subjects/{subject}/versions/1"), json!(1))]);
        assert_eq!(registry.register(subject, &order(0)), 1);
        registry.expect(&[(
            &format!("GET /subjects/{subject}/versions?deleted=true"),
            versions,
        )]);
    }
    registry.call("PUT /mode?force=true", &json!({"mode": "IMPORT"}));
    let imported = |name, id: i32| with(with(typed(name), "id", json!(id)), "version", json!(1));
    assert_eq!(registry.register("used", &imported("int", 9)), 42206);
    assert_eq!(registry.register("new", &imported("int", 9)), 9);
    assert_eq!(registry.register("new", &imported("long", 8)), 8);
    registry.expect(&[("GET /subjects/new/versions/1/schema", json!("long"))]);
    registry.check_replay();
}

#[test]
fn applications_get_error_types_and_klar_gets_plain_sentences() {
    for (schema_type, old, new, start) in [
        (
            "AVRO",
            r#""long""#,
            r#""int""#,
            "{errorType:'TYPE_MISMATCH', description:'The value is long",
        ),
        (
            "PROTOBUF",
            "message A {}",
            "message B {}",
            r#"{errorType:"MESSAGE_REMOVED", description:"Version 1 has"#,
        ),
        (
            "JSON",
            r#"{"type":"number"}"#,
            r#"{"type":"integer"}"#,
            r#"{errorType:"TYPE_NARROWED", description:"The value is"#,
        ),
    ] {
        let mut registry = LoggedRegistry::default();
        let [old, new] = [old, new].map(|text| json!({"schemaType": schema_type, "schema": text}));
        assert_eq!(registry.register("a", &old), 1);

        let verdict = registry.call("POST /compatibility/subjects/a/versions?verbose=true", &new);
        let named = verdict["messages"][0].as_str().unwrap();
        assert!(named.starts_with(start), "{named}");

        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let [application, own] = [Some((address, address)), None].map(|application| {
            let request = RestRequest {
                method: "POST".to_owned(),
                target: "/subjects/a/versions".to_owned(),
                body: new.to_string().into(),
                application,
            };
            let response = registry.registry.decide(&request).response;
            let error: Value = serde_json::from_str(&response.body).unwrap();
            let shown = schema_use(&request, &response).unwrap().refusal.explanation;
            (error["message"].as_str().unwrap().to_owned(), shown)
        });
        let ((message, shown_as_problem), (plain, _)) = (application, own);
        assert!(message.ends_with(named), "{message}");
        assert!(!plain.contains("errorType"), "{plain}");
        assert_eq!(shown_as_problem, plain);
    }
}
