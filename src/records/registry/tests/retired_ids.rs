//! What ids and references mean after a reset has replaced the log.

use klar_connection::RegistryAccess;
use klar_model::SchemaQuery;
use klar_registry::{AllowedHosts, FetchedReferences, HttpLimits, RegistryClient};
use serde_json::{Value, json};

use crate::fixture::LoggedRegistry;
use crate::routes::{list_of_orders, order, with};
use crate::server::serve_registry;

fn order_list() -> Value {
    let text = r#"{"type":"record","name":"List","fields":[{"name":"first","type":"Order"}]}"#;
    with(list_of_orders("order", 1), "schema", json!(text))
}

fn map_of_lists() -> Value {
    let references = json!([{"name": "List", "subject": "list", "version": 1}]);
    json!({"schema": r#"{"type":"map","values":"List"}"#, "references": references})
}

impl LoggedRegistry {
    fn reset(&mut self) {
        self.check_replay();
        self.registry = self.registry.for_new_log();
        self.log.clear();
    }

    /// Registers `order`, `list` and `map`, each of which refers to the one before. Returns the last response.
    fn register_chain(&mut self, fields: usize) -> Value {
        self.register("order", &order(fields));
        self.register("list", &order_list());
        self.call("POST /subjects/map/versions", &map_of_lists())
    }

    fn read_reference(&mut self, schema: &Value) -> Value {
        let reference = &schema["references"][0];
        let subject = reference["subject"].as_str().unwrap();
        self.read(&format!(
            "/subjects/{subject}/versions/{}",
            reference["version"]
        ))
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
fn a_deserializer_is_not_sent_to_a_version_that_was_another_schema() {
    let mut registry = LoggedRegistry::default();
    for _ in 0..2 {
        assert_eq!(
            registry.register_chain(0)["references"],
            map_of_lists()["references"]
        );
        registry.reset();
    }
    // At first only the indirect reference is ambiguous.
    registry.register("order", &order(1));

    for (fields, order_id) in [(0, 1), (1, 4)] {
        registry.reset();
        registry.register("copy", &order(fields));
        let registered = registry.register_chain(fields);
        let by_id = registry.read(&format!("/schemas/ids/{}", registered["id"]));
        let by_guid = registry.read(&format!(
            "/schemas/guids/{}",
            registered["guid"].as_str().unwrap()
        ));
        let target = format!("/schemas/ids/{}?originalReferences=true", registered["id"]);
        assert_eq!(
            registry.read(&target)["references"],
            map_of_lists()["references"]
        );

        for map in [registered, by_id, by_guid] {
            let list = registry.read_reference(&map);
            let order = registry.read_reference(&list);
            assert!(list["subject"] != "list" && order["subject"] != "order");
            assert_eq!(order["id"], order_id);

            // What was read can be looked up, and the subject shows what was registered.
            let found = registry.call("POST /subjects/list", &list);
            assert_eq!(found["references"], order_list()["references"]);
        }
    }
}

#[test]
fn the_client_gets_the_registered_names_and_present_contents_of_references() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let (mut registry, mut fetched) = (LoggedRegistry::default(), FetchedReferences::default());
    for (fields, id, subject) in [(1, 3, None), (2, 6, None), (3, 9, Some("map"))] {
        registry.register_chain(fields);
        let next = LoggedRegistry {
            registry: registry.registry.for_new_log(),
            log: Vec::new(),
        };
        let (url, _stop) = serve_registry(registry, AllowedHosts::default(), HttpLimits::default());
        registry = next;

        let client = RegistryClient::new(RegistryAccess::from_url(&url).unwrap());
        let found =
            runtime.block_on(client.find_for_subject(&SchemaQuery::Id(id), subject, &mut fetched));
        let dependencies = found.unwrap().bundle.dependencies;
        let (_, order) = dependencies
            .iter()
            .find(|(reference, _)| reference.subject == "order")
            .unwrap();
        assert_eq!(order.text.matches("default").count(), fields);
    }
}

#[test]
fn registering_restores_the_references_that_a_reset_has_deleted() {
    let mut registry = LoggedRegistry::default();
    let first = registry.register_chain(0);
    for _ in 0..2 {
        registry.reset();
        assert_eq!(
            registry.register("new", &with(map_of_lists(), "schema", json!("{"))),
            42201
        );
        assert_eq!(registry.read("/subjects"), json!([]));

        assert_eq!(
            registry.call("POST /subjects/new/versions", &map_of_lists()),
            first
        );
        assert_eq!(registry.read("/subjects"), json!(["list", "new", "order"]));
    }
}

#[test]
fn a_reference_is_not_restored_if_it_changed_was_deleted_or_is_read_only() {
    let obstacles: [fn(&mut LoggedRegistry); 4] = [
        |registry| assert_eq!(registry.register("order", &order(1)), 4),
        |registry| {
            registry.register_chain(1);
            registry.reset();
        },
        |registry| {
            registry.register("order", &order(0));
            registry.expect(&[
                ("DELETE /subjects/order", json!([1])),
                ("DELETE /subjects/order?permanent=true", json!([1])),
            ]);
        },
        |registry| {
            registry.call("PUT /mode/order", &json!({"mode": "READONLY"}));
        },
    ];
    for (index, obstacle) in obstacles.iter().enumerate() {
        let mut registry = LoggedRegistry::default();
        registry.register_chain(0);
        registry.reset();
        obstacle(&mut registry);
        assert_eq!(registry.register("new", &map_of_lists()), 42201, "{index}");
    }
}

#[test]
fn a_version_is_not_restored_if_nothing_referred_to_it_or_its_subject_has_diverged() {
    let mut registry = LoggedRegistry::default();
    registry.register("order", &order(0));
    registry.register("order", &order(1));
    assert_eq!(registry.register("list", &list_of_orders("order", 2)), 3);
    registry.reset();
    assert_eq!(
        registry.register("list", &list_of_orders("order", 1)),
        42201
    );

    registry.register("order", &order(2));
    assert_eq!(
        registry.register("list", &list_of_orders("order", 2)),
        42201
    );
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
