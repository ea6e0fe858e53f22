//! klar's own schema registry on real brokers: what it keeps through faults, and how it follows its topic.

use std::net::TcpListener;
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex};
use klar_cluster::{Cluster, ClusterConfig, ClusterError};
use klar_model::{ClusterSnapshot, Command, RegistryCommand, SCHEMAS_TOPIC};
use klar_testing::{eventually, wait_until};
use serde_json::{Value, json};

use crate::http_call::{call, fetch, record_named, register};
use crate::steady::steady_cluster;

fn subjects(snapshot: &ClusterSnapshot) -> Vec<&str> {
    let subjects = snapshot
        .registry
        .iter()
        .flat_map(|registry| &registry.subjects);
    subjects.map(|subject| subject.name.as_str()).collect()
}

/// Repeats a registration that ended in doubt, as clients do.
fn register_with_retries(url: &str, subject: &str) -> Value {
    let attempt = || {
        call(
            url,
            &format!("POST /subjects/{subject}/versions"),
            &record_named(subject),
        )
    };
    let (status, body) = eventually("the registration has a result", || {
        Some(attempt()).filter(|(status, _)| *status != 500)
    });
    assert_eq!(status, 200, "{body}");
    body["id"].clone()
}

fn alter_topic(cluster: &Cluster, name: &str, value: &str) -> Result<(), ClusterError> {
    let configs = vec![(name.to_owned(), Some(value.to_owned()))];
    let name = SCHEMAS_TOPIC.to_owned();
    cluster.run(Command::AlterTopic { name, configs }).map(drop)
}

#[test]
fn a_change_is_in_the_snapshot_before_its_response() -> Result<(), ClusterError> {
    let cluster = steady_cluster(3);
    let url = cluster.start_registry()?;
    assert_eq!(cluster.start_registry()?, url);
    register(&url, "a");
    let before = cluster.snapshot()?;
    register(&url, "b");
    let after = cluster.snapshot()?;
    assert_eq!(
        (subjects(&before), subjects(&after)),
        (vec!["a"], vec!["a", "b"])
    );
    let [old, new] = [&before, &after].map(|one| &one.registry.as_ref().unwrap().subjects[0]);
    assert!(Arc::ptr_eq(old, new));
    let topic = after.topic(SCHEMAS_TOPIC).unwrap();
    assert_eq!((topic.partitions.len(), topic.replication_factor), (1, 3));
    Ok(())
}

#[test]
fn concurrent_registrations_get_distinct_ids_while_each_leader_is_killed()
-> Result<(), ClusterError> {
    let cluster = Cluster::with_brokers(3)?;
    let url = &cluster.start_registry()?;
    for round in 0..3 {
        let leader = cluster.leader(SCHEMAS_TOPIC, 0)?;
        let mut ids: Vec<i64> = std::thread::scope(|scope| {
            let client =
                |n| scope.spawn(move || register_with_retries(url, &format!("s{round}_{n}")));
            let clients: Vec<_> = (0..4).map(client).collect();
            cluster.kill(leader).unwrap();
            let ids = clients.into_iter().map(|client| client.join().unwrap());
            ids.map(|id| id.as_i64().unwrap()).collect()
        });
        ids.sort_unstable();
        assert_eq!(ids, [1, 2, 3, 4].map(|id| id + 4 * round));
        cluster.restart(leader)?;
        cluster.wait_until_in_sync()?;
    }
    Ok(())
}

#[test]
fn reads_need_no_broker_and_no_time() -> Result<(), ClusterError> {
    let cluster = Cluster::with_brokers(1)?;
    let url = cluster.start_registry()?;
    cluster.run(Command::PauseTime)?;
    assert_eq!(register(&url, "orders"), 1);
    cluster.run(Command::ResumeTime)?;
    cluster.kill(1)?;
    assert_eq!(fetch(&url, "GET /subjects"), json!(["orders"]));
    assert_eq!(
        register(&url, "orders"),
        1,
        "it is known, so nothing is written"
    );
    cluster.restart(1)?;
    assert_eq!(register_with_retries(&url, "payments"), 2);
    Ok(())
}

#[test]
fn a_write_that_was_stored_but_not_acknowledged_keeps_its_id() -> Result<(), ClusterError> {
    let cluster = steady_cluster(3);
    let url = cluster.start_registry()?;
    register(&url, "first");
    let log_end = |snapshot: &ClusterSnapshot| {
        snapshot
            .partition(SCHEMAS_TOPIC, PartitionIndex(0))
            .map_or(Offset::NONE, |p| p.log_end)
    };
    let before = log_end(&*cluster.snapshot()?);
    cluster.run(Command::FreezeReplication)?;
    let lost = std::thread::spawn(move || {
        // The registry is stopped under this request, so it gets no response.
        let body = record_named("second").to_string();
        let length = body.len();
        let head = format!(
            "POST /subjects/second/versions HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: {length}"
        );
        crate::http_call::exchange(&url, &format!("{head}\r\nConnection: close\r\n\r\n{body}"))
    });
    cluster.wait_until("the leader has the record", |now| log_end(now) > before)?;
    cluster.run(Command::Registry(RegistryCommand::Stop))?;
    lost.join().unwrap();
    let url = cluster.start_registry()?;
    let third = std::thread::spawn(move || register_with_retries(&url, "third"));
    cluster.run(Command::ThawReplication)?;
    assert_eq!(third.join().unwrap(), 3);
    assert_eq!(
        subjects(&*cluster.snapshot()?),
        ["first", "second", "third"]
    );
    Ok(())
}

#[test]
fn ids_stay_used_after_deletion_compaction_and_a_power_cut() -> Result<(), ClusterError> {
    let cluster = Cluster::start(ClusterConfig::temporary())?;
    let url = cluster.start_registry()?;
    assert_eq!((register(&url, "kept"), register(&url, "gone")), (1, 2));
    fetch(&url, "DELETE /subjects/gone");
    fetch(&url, "DELETE /subjects/gone?permanent=true");
    cluster.run(Command::CompactNow {
        name: Some(SCHEMAS_TOPIC.into()),
    })?;
    let records = cluster.records(SCHEMAS_TOPIC)?;
    assert!(
        !records
            .iter()
            .any(|record| record.value_text().contains("\"id\":2"))
    );
    cluster.run(Command::Registry(RegistryCommand::Stop))?;
    let url = cluster.start_registry()?;
    assert_eq!(register(&url, "next"), 3);
    // Most likely the brokers have not synced that schema yet.
    cluster.run(Command::PullPlug)?;
    assert_eq!(register_with_retries(&url, "last"), 4);
    assert_eq!(
        fetch(&url, "GET /subjects"),
        json!(["kept", "last", "next"])
    );
    Ok(())
}

#[test]
fn the_registry_follows_its_topic() -> Result<(), ClusterError> {
    let cluster = Cluster::with_brokers(1)?;
    let url = cluster.start_registry()?;
    let key = r#"{"keytype":"SCHEMA","subject":"copied","version":1,"magic":1}"#;
    let value = r#"{"subject":"copied","version":1,"id":40,"schema":"\"int\"","deleted":false}"#;
    cluster.produce(SCHEMAS_TOPIC, key, value)?;
    cluster.wait_until("it is loaded", |now| subjects(now) == ["copied"])?;
    assert_eq!(register(&url, "a"), 41);

    alter_topic(&cluster, "cleanup.policy", "compact,delete")?;
    cluster.run(Command::EmptyTopic {
        name: SCHEMAS_TOPIC.into(),
    })?;
    cluster.wait_until("it is emptied", |now| subjects(now).is_empty())?;
    cluster.run(Command::Registry(RegistryCommand::Stop))?;
    let error = cluster.start_registry().unwrap_err().to_string();
    assert!(error.contains("cleanup.policy=compact"), "{error}");
    alter_topic(&cluster, "cleanup.policy", "compact")?;
    let url = cluster.start_registry()?;
    assert_eq!(register(&url, "b"), 42);

    cluster.delete_topic(SCHEMAS_TOPIC)?;
    cluster.wait_until("it is deleted", |now| subjects(now).is_empty())?;
    assert_eq!(register(&url, "c"), 1);

    cluster.reset()?;
    assert_eq!(fetch(&url, "GET /subjects?deleted=true"), json!([]));
    assert_eq!(register(&url, "d"), 2);

    // The ids also outlive a reset while the registry is off.
    cluster.run(Command::Registry(RegistryCommand::Stop))?;
    cluster.reset()?;
    let url = cluster.start_registry()?;
    let query = klar_model::SchemaQuery::Id(2);
    let found = cluster.run(Command::Registry(RegistryCommand::FindSchema { query }))?;
    assert!(found.schema.unwrap().bundle.root.text.contains(r#""d""#));
    assert_eq!(["e", "d", "b"].map(|name| register(&url, name)), [3, 2, 42]);
    Ok(())
}

fn open_kept(dir: &std::path::Path) -> Result<Cluster, ClusterError> {
    Ok(Cluster::start(ClusterConfig {
        data_dir: Some(dir.into()),
        brokers: Some(1),
        settings: klar_testing::steady_settings(),
        ..ClusterConfig::temporary()
    })?)
}

#[test]
fn a_retired_id_keeps_its_schema_after_a_restart() -> Result<(), ClusterError> {
    for is_on_at_reset in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let cluster = open_kept(dir.path())?;
        let url = cluster.start_registry()?;
        assert_eq!(register(&url, "payment"), 1);
        let payment = fetch(&url, "GET /schemas/ids/1/schema");
        if !is_on_at_reset {
            cluster.run(Command::Registry(RegistryCommand::Stop))?;
        }
        cluster.reset()?;
        drop(cluster);

        let cluster = open_kept(dir.path())?;
        let url = cluster.start_registry()?;
        assert_eq!(register_with_retries(&url, "refund"), 2);
        assert_eq!(fetch(&url, "GET /schemas/ids/1/schema"), payment);
        assert_eq!(register_with_retries(&url, "payment"), 1);
    }
    Ok(())
}

#[test]
fn no_id_is_retired_or_assigned_while_the_history_cannot_be_stored() -> Result<(), ClusterError> {
    for is_on_at_reset in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let cluster = open_kept(dir.path())?;
        let url = cluster.start_registry()?;
        let file = dir.path().join("schema-history.json");
        std::fs::remove_file(&file).unwrap();
        std::fs::create_dir(&file).unwrap();
        assert_eq!(register(&url, "payment"), 1);
        if !is_on_at_reset {
            cluster.run(Command::Registry(RegistryCommand::Stop))?;
        }

        let error = cluster.reset().unwrap_err().to_string();
        assert!(error.contains("schema-history.json"), "{error}");
        assert!(cluster.snapshot()?.topic(SCHEMAS_TOPIC).is_some());
        if is_on_at_reset {
            let (status, body) = call(&url, "POST /subjects/a/versions", &record_named("a"));
            assert_eq!(status, 500, "{body}");
        }

        std::fs::remove_dir(&file).unwrap();
        cluster.reset()?;
        drop(cluster);

        let cluster = open_kept(dir.path())?;
        let url = cluster.start_registry()?;
        assert_eq!(register_with_retries(&url, "refund"), 2);
    }
    Ok(())
}

#[test]
fn the_frozen_history_is_read_and_a_damaged_one_keeps_the_registry_off() -> Result<(), ClusterError>
{
    let frozen = include_str!("../../../tests/released/schema-history-1/schema-history.json");
    let dir = tempfile::tempdir().unwrap();
    let cluster = open_kept(dir.path())?;
    let file = dir.path().join("schema-history.json");

    std::fs::write(&file, &frozen[..frozen.len() / 2]).unwrap();
    let error = cluster.start_registry().unwrap_err().to_string();
    assert!(error.contains("schema-history.json"), "{error}");

    std::fs::write(&file, frozen).unwrap();
    let url = cluster.start_registry()?;
    assert_eq!(fetch(&url, "GET /schemas/ids/1")["schema"], r#""int""#);
    assert_eq!(fetch(&url, "GET /schemas/ids/2")["schema"], r#""long""#);
    assert_eq!(register_with_retries(&url, "new"), 4);
    Ok(())
}

#[test]
fn a_topic_that_would_lose_schemas_is_refused() -> Result<(), ClusterError> {
    let cluster = Cluster::with_brokers(1)?;
    cluster.create_topic(SCHEMAS_TOPIC, 1)?;
    let error = cluster.start_registry().unwrap_err().to_string();
    assert!(error.contains("cleanup.policy=compact"), "{error}");
    assert!(cluster.snapshot()?.registry.is_none());
    alter_topic(&cluster, "cleanup.policy", "compact")?;
    assert_eq!(register(&cluster.start_registry()?, "a"), 1);
    Ok(())
}

#[test]
fn a_taken_port_is_an_error_that_leaves_the_cluster_running() -> Result<(), ClusterError> {
    let cluster = Cluster::with_brokers(1)?;
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = Some(other.local_addr().unwrap().port());
    let refused = cluster.run(Command::Registry(RegistryCommand::Start { port }));
    assert_eq!(refused.unwrap_err().name(), "REGISTRY_PORT");
    assert_eq!(register(&cluster.start_registry()?, "a"), 1);
    Ok(())
}

#[test]
fn an_idle_registry_causes_no_snapshots() -> Result<(), ClusterError> {
    let cluster = Cluster::with_brokers(1)?;
    register(&cluster.start_registry()?, "a");
    // The restarted broker must learn that the registry's connections are klar's own.
    cluster.restart(1)?;
    wait_until("no snapshot is published", || {
        let before = cluster.link.latest();
        // The registry polls its topic twice in this time.
        std::thread::sleep(std::time::Duration::from_millis(1_200));
        Arc::ptr_eq(&before, &cluster.link.latest())
    });
    Ok(())
}
