//! What an id means after a reset has replaced the log.

use serde_json::{Value, json};

use crate::fixture::LoggedRegistry;
use crate::routes::{list_of_orders, order, with};

impl LoggedRegistry {
    fn reset(&mut self) {
        self.check_replay();
        self.registry = self.registry.for_new_log();
        self.log.clear();
    }

    fn read(&mut self, target: &str) -> Value {
        self.call(&format!("GET {target}"), &Value::Null)
    }
}

#[test]
fn a_retired_id_resolves_without_a_subject_and_only_its_schema_gets_it_again() {
    let mut registry = LoggedRegistry::default();
    let first = registry.call("POST /subjects/a/versions", &order(0));
    registry.reset();
    registry.expect(&[
        ("GET /subjects?deleted=true", json!([])),
        ("GET /subjects/a/versions/1", json!(40401)),
        ("GET /schemas/ids/1/versions", json!([])),
    ]);

    assert_eq!(registry.register("a", &order(1)), 2);
    assert_eq!(
        registry.read("/schemas/ids/1?subject=a")["schema"],
        first["schema"]
    );
    assert_eq!(registry.call("POST /subjects/b/versions", &order(0)), first);

    // A permanent deletion lasts until the next reset.
    registry.expect(&[
        ("DELETE /subjects/b", json!([1])),
        ("DELETE /subjects/b?permanent=true", json!([1])),
        ("GET /schemas/ids/1", json!(40403)),
    ]);
    registry.reset();
    assert_eq!(registry.register("b", &order(0)), 1);
}

#[test]
fn a_retired_schema_keeps_the_contents_of_its_references() {
    let mut registry = LoggedRegistry::default();
    let [first, second, again] = [0, 1, 1].map(|fields| {
        registry.reset();
        registry.register("order", &order(fields));
        registry.call("POST /subjects/list/versions", &list_of_orders("order", 1))
    });
    assert!(first["id"] != second["id"] && first["guid"] != second["guid"]);
    assert_eq!(second, again);

    let retired = registry.read(&format!(
        "/schemas/guids/{}",
        first["guid"].as_str().unwrap()
    ));
    let subject = retired["references"][0]["subject"].as_str().unwrap();
    assert_eq!(
        registry.read(&format!("/subjects/{subject}/versions/1"))["id"],
        1
    );
    let resolved = registry.read("/schemas/ids/2/schema?format=resolved");
    assert_eq!(resolved["items"]["fields"], json!([]));
}

#[test]
fn an_import_cannot_give_a_retired_id_to_another_schema() {
    let mut registry = LoggedRegistry::default();
    for (fields, expected) in [(0, i32::MAX), (1, 42205), (0, i32::MAX)] {
        registry.call("PUT /mode", &json!({"mode": "IMPORT"}));
        let imported = with(order(fields), "id", json!(i32::MAX));
        assert_eq!(registry.register("a", &imported), expected);
        registry.reset();
    }
    assert_eq!(registry.register("a", &order(1)), 1);
}

#[test]
fn a_forgotten_id_is_not_assigned_again() {
    let mut registry = LoggedRegistry::default();
    let key = br#"{"keytype":"SCHEMA","subject":"a","version":1}"#;
    for id in 1..=10_001 {
        let value = format!(r#"{{"subject":"a","version":1,"id":{id},"schema":"\"int\""}}"#);
        registry.registry.apply(key, Some(value.as_bytes()));
    }
    registry.registry = registry.registry.for_new_log();

    assert_eq!(registry.read("/schemas/ids/1"), 40403);
    assert_eq!(registry.read("/schemas/ids/2/schema"), "int");
    assert_eq!(registry.register("a", &order(0)), 10_002);
}
