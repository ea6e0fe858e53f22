//! Random sequences of requests.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use crate::fixture::LoggedRegistry;
use crate::http_call::record_named;
use crate::routes::{list_of_orders, order, with};

fn schema() -> impl Strategy<Value = Value> {
    let proto = "syntax = \"proto3\"; message A { int32 a = 1; }";
    let schema = prop_oneof![
        4 => (0..4_usize).prop_map(order),
        2 => (select(vec!["a", "b"]), 1..3).prop_map(|(subject, version)| list_of_orders(subject, version)),
        1 => select(vec![
            record_named("Other"),
            json!({"schemaType": "JSON", "schema": "{}"}),
            json!({"schemaType": "PROTOBUF", "schema": proto}),
            json!({"schema": "{"}),
        ]),
    ];
    (schema, prop::option::weighted(0.2, (1..9, 0..5))).prop_map(|(schema, given)| match given {
        Some((id, version)) => with(with(schema, "id", json!(id)), "version", json!(version)),
        None => schema,
    })
}

/// A request with its body.
fn request() -> impl Strategy<Value = (String, Value)> {
    let level = select(vec!["NONE", "FORWARD", "FULL_TRANSITIVE"])
        .prop_map(|one| json!({"compatibility": one}));
    let mode = select(vec!["READWRITE", "READONLY", "IMPORT"]).prop_map(|one| json!({"mode": one}));
    let tests = vec![
        "POST /subjects/{S}",
        "POST /compatibility/subjects/{S}/versions/{V}",
    ];
    let deletions = vec!["DELETE /subjects/{S}", "DELETE /subjects/{S}/versions/{V}"];
    let others = vec![
        "DELETE /config/{S}",
        "DELETE /mode/{S}",
        "GET /schemas",
        "GET /schemas/ids/{V}/versions",
        "GET /subjects/{S}/versions/{V}",
        "GET /subjects/{S}/versions/{V}/referencedby",
    ];
    let route = prop_oneof![
        6 => (Just("POST /subjects/{S}/versions"), schema()),
        6 => (select(deletions), Just(Value::Null)),
        1 => (select(tests), schema()),
        1 => (select(vec!["PUT /config", "PUT /config/{S}"]), level),
        1 => (Just("PUT /mode/{S}"), mode),
        2 => (select(others), Just(Value::Null)),
    ];
    let query = select(vec![
        "",
        "permanent=true",
        "deleted=true&force=true",
        "normalize=true&format=serialized",
    ]);
    let parts = (
        select(vec!["a", "b", "c"]),
        select(vec!["1", "2", "3", "latest"]),
        query,
    );
    (route, parts).prop_map(|((route, body), (subject, version, query))| {
        let path = route.replace("{S}", subject).replace("{V}", version);
        (format!("{path}?{query}"), body)
    })
}

fn runner(cases: u32) -> TestRunner {
    TestRunner::new(ProptestConfig::with_cases(cases))
}

#[test]
fn replaying_gives_the_same_state_and_no_id_is_assigned_twice() {
    let requests = prop::collection::vec(request(), 1..80);
    let result = runner(100).run(&requests, |requests| {
        let mut registry = LoggedRegistry::default();
        let mut guids = BTreeMap::new();
        for (request, body) in requests {
            let written = registry.log.len();
            let response = registry.call(&request, &body);
            if !request.starts_with("POST") || registry.log.len() == written {
                continue;
            }
            let earlier = guids.insert(response["id"].as_i64(), response["guid"].clone());
            let is_imported = body.get("id").is_some();
            prop_assert!(is_imported || earlier.is_none_or(|guid| guid == response["guid"]));
            let written = registry.log.len();
            prop_assert_eq!(registry.call(&request, &body), response);
            prop_assert_eq!(registry.log.len(), written);
        }
        registry.check_replay();
        Ok(())
    });
    result.unwrap();
}

#[test]
fn any_target_and_body_get_a_response_in_json() {
    let word =
        "subjects|versions|schemas|ids|config|mode|latest|-?[0-9]{1,11}|%[0-9a-fz]{0,2}|\\PC{0,3}";
    let target = prop::string::string_regex(&format!(
        "(GET|POST|PUT|DELETE) (/({word})){{0,5}}(\\?(limit|offset|deleted)=({word}))?"
    ))
    .unwrap();
    let result = runner(500).run(&(target, any::<Vec<u8>>()), |(target, body)| {
        let response = LoggedRegistry::default().send(&target, &body);
        prop_assert!(response.status < 500);
        prop_assert!(serde_json::from_str::<Value>(&response.body).is_ok());
        Ok(())
    });
    result.unwrap();
}
