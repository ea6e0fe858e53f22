//! Tests `klar ctl flow` with a client that is scripted here, and with klar's own clients.

use klar_protocol::ApiKey;
use klar_protocol::messages::find_coordinator::FindCoordinatorRequest;
use klar_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use serde_json::{Value, json};

use crate::client::{Client, serving_leader};
use crate::program::{Klar, eventually, fresh_dir};

/// Waits until the graph satisfies a condition.
fn graph_where(klar: &Klar, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    eventually(what, || {
        let graph = serde_json::from_str(&klar.ctl_ok(&["flow", "--json"])).unwrap();
        holds(&graph).then_some(graph)
    })
}

/// The application, direction, topic and records of each edge.
fn edges(graph: &Value) -> Value {
    let edges = graph["edges"].as_array().unwrap().iter();
    edges
        .map(|edge| {
            json!([
                edge["application"],
                edge["direction"],
                edge["topic"],
                edge["records"]
            ])
        })
        .collect()
}

#[test]
fn the_connections_of_a_client_are_one_application_that_stays_after_it_ends() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    klar.ctl_ok(&["topics", "create", "orders", "--partitions", "1"]);
    let leader = serving_leader(&klar.ready.bootstrap, "orders");
    let [mut producer, mut consumer] = [(); 2].map(|()| Client::connect(&leader).unwrap());
    for value in [b"a", b"b", b"c"] {
        producer.produce("orders", value).unwrap();
    }
    assert_eq!(consumer.read_all("orders").len(), 3);
    let id = "client:cluster-test";
    let expected = json!([[id, "read", "orders", 3], [id, "write", "orders", 3]]);
    graph_where(&klar, "both edges", |graph| edges(graph) == expected);
    graph_where(&klar, "the process is found", |graph| {
        let ids = graph["applications"][0]["process_ids"].as_array().unwrap();
        ids.contains(&json!(std::process::id()))
    });
    let text = klar.ctl_ok(&["flow"]);
    assert!(text.starts_with("application\tcluster-test\t"), "{text}");
    assert!(text.contains("\n  writes\torders\t"), "{text}");
    assert!(
        text.contains("topic\torders\t1 partition · 3 records"),
        "{text}"
    );
    let mermaid = klar.ctl_ok(&["flow", "--mermaid"]);
    assert!(
        mermaid.contains("  t0[\"orders<br>1 partition · 3 records\"]"),
        "{mermaid}"
    );
    assert!(mermaid.contains("  a0 -->|\""), "{mermaid}");
    drop((producer, consumer));
    let graph = graph_where(&klar, "it has stopped", |graph| {
        graph["applications"][0]["stopped"] == true
    });
    assert_eq!(edges(&graph), expected);
    assert!(!klar.ctl(&["flow", "--json", "--mermaid"]).status.success());
}

#[test]
fn a_consumer_that_waits_for_a_missing_topic_is_named_after_its_group() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    let mut client = Client::connect(&klar.ready.bootstrap).unwrap();
    let request = FindCoordinatorRequest {
        key: "mailer".into(),
        ..FindCoordinatorRequest::default()
    };
    client
        .call(ApiKey::FindCoordinator, 2, |writer| {
            request.encode(writer, 2).unwrap()
        })
        .unwrap();
    let metadata = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some("payment".into()),
            ..Default::default()
        }]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    client
        .call(ApiKey::Metadata, 12, |writer| {
            metadata.encode(writer, 12).unwrap()
        })
        .unwrap();
    let expected = json!([["group:mailer", "read", "payment", null]]);
    let graph = graph_where(&klar, "the edge", |graph| edges(graph) == expected);
    assert_eq!(graph["topics"][0]["exists"], false);

    let graph = graph_where(&klar, "it is waiting", |graph| {
        graph["edges"][0]["state"] == "waiting"
    });
    assert_eq!(graph["applications"][0]["state"], "waiting");
    assert!(graph["applications"][0]["symptom"].is_string());
}

#[test]
fn the_connected_cars_have_a_hot_and_a_cold_path() {
    let dir = fresh_dir();
    let klar = Klar::on(dir.path());
    let scene = dir.path().join("cars.toml");
    std::fs::write(
        &scene,
        include_str!("../../src/ui/query/assets/scenes/connected-cars.toml"),
    )
    .unwrap();
    klar.ctl_ok(&["apply", scene.to_str().unwrap()]);
    let expected = json!([
        ["fleet east", 1],
        ["fleet west", 1],
        ["storage", 1],
        ["warnings", 2]
    ]);
    let graph = graph_where(&klar, "records pass every edge", |graph| {
        let applications = graph["applications"].as_array().unwrap().iter();
        let mut edges = graph["edges"].as_array().unwrap().iter();
        applications
            .map(|one| json!([one["name"], one["instances"]]))
            .collect::<Value>()
            == expected
            && edges.len() == 4
            && edges.all(|edge| edge["rate"].as_f64() > Some(0.0))
    });
    for (index, direction) in ["write", "write", "read", "read"].into_iter().enumerate() {
        assert_eq!(graph["applications"][index]["own"], true);
        assert_eq!(graph["edges"][index]["direction"], direction);
        assert_eq!(graph["edges"][index]["topic"], "positions");
    }
}
