//! What a power loss undoes: a metadata change that was not synced, and everything that followed from it.

use klar_model::{Durability, SnapshotFocus};
use klar_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use crate::rig::{TestBroker, ask};

const SEEDS: u64 = 40;

/// Records that are synced; what comes next is not.
fn synced(configs: &[(&str, &str)], values: &[&str]) -> TestBroker {
    let mut rig = TestBroker::new();
    rig.create("t", 1, configs);
    for value in values {
        rig.produce("t", 0, &[value]);
        rig.pass_ms(1_500);
    }
    rig.auto_flush = false;
    rig
}

fn lose_power(rig: TestBroker, seed: u64) -> TestBroker {
    rig.disk.lose_power(seed);
    rig.restart(false)
}

fn holds_directory(rig: &TestBroker) -> bool {
    let paths = rig.disk.paths();
    paths.iter().any(|path| path.starts_with("/d/broker-1/t-0"))
}

/// Found by `klar sim`: a later start led in an earlier epoch than the log had.
#[test]
fn the_leader_epoch_of_a_start_survives_a_power_loss() {
    let epoch = |rig: &mut TestBroker| {
        let snapshot = rig
            .broker
            .build_snapshot(rig.now, &SnapshotFocus::default());
        snapshot.topics[0].partitions[0].leader_epoch
    };
    for seed in 0..SEEDS {
        let mut rig = synced(&[], &["a"]).restart(false);
        let before = epoch(&mut rig);
        assert!(epoch(&mut lose_power(rig, seed)) > before, "seed {seed}");
    }
}

#[test]
fn a_restarted_broker_syncs_records_without_a_further_metadata_change() {
    let mut rig = TestBroker::with(Durability::Batch, &[]);
    rig.create("t", 1, &[]);
    rig.produce("t", 0, &["a"]);
    let mut rig = rig.restart(false);
    assert_eq!(rig.produce("t", 0, &["b"]), (0, 1));
}

/// Found by `klar sim`: the topic came back without its records, and others took their offsets.
#[test]
fn a_topic_whose_deletion_is_lost_comes_back_with_its_records() {
    let mut back = 0;
    for seed in 0..SEEDS {
        let mut rig = synced(&[], &["a", "b"]);
        rig.delete("t");
        let mut rig = lose_power(rig, seed);
        match rig.fetch("t", 0, 0) {
            (3, _) => assert!(!holds_directory(&rig), "seed {seed}"),
            found => {
                back += 1;
                let all = vec![(0, "a".to_owned()), (1, "b".to_owned())];
                assert_eq!(found, (0, all), "seed {seed}");
            }
        }
    }
    assert!((1..SEEDS).contains(&back), "{back} of {SEEDS} came back");
}

#[test]
fn a_topic_recreated_before_the_deletion_is_synced_is_empty() {
    for seed in 0..SEEDS {
        let mut rig = synced(&[], &["a"]);
        rig.delete("t");
        rig.create("t", 1, &[]);
        assert_eq!(rig.fetch("t", 0, 0), (0, vec![]));
        let mut rig = lose_power(rig, seed);
        let (_, records) = rig.fetch("t", 0, 0);
        assert_eq!(records, [], "seed {seed}");
    }
}

#[test]
fn the_directory_of_a_deleted_topic_goes_with_the_sync_or_the_stop() {
    let mut rig = synced(&[], &["a"]);
    rig.delete("t");
    assert!(holds_directory(&rig));
    rig.flush(Ok(()));
    assert!(!holds_directory(&rig));

    for clean in [true, false] {
        let mut rig = synced(&[], &["a"]);
        rig.delete("t");
        let rig = rig.restart(clean);
        assert!(!holds_directory(&rig), "clean stop: {clean}");
    }

    let mut rig = TestBroker::with(Durability::Memory, &[]);
    rig.create("t", 1, &[]);
    rig.delete("t");
    assert!(!holds_directory(&rig), "nothing is ever synced");
}

#[test]
fn retention_deletes_nothing_by_a_setting_that_may_be_lost() {
    let mut rig = synced(&[("segment.ms", "1000")], &["a", "b", "c"]);
    let connection = rig.connect();
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 2,
            resource_name: "t".to_owned(),
            configs: vec![AlterableConfig {
                name: "retention.ms".to_owned(),
                value: Some("1".to_owned()),
                ..AlterableConfig::default()
            }],
        }],
        ..IncrementalAlterConfigsRequest::default()
    };
    let answer = ask!(
        rig,
        connection,
        IncrementalAlterConfigs,
        1,
        request,
        IncrementalAlterConfigsResponse
    );
    assert_eq!(answer.responses[0].error_code, 0);
    rig.pass_ms(30_000);
    assert_eq!(rig.fetch("t", 0, 0).1.len(), 3);
    rig.flush(Ok(()));
    rig.pass_ms(30_000);
    assert_eq!(rig.fetch("t", 0, 0).0, 1, "OFFSET_OUT_OF_RANGE");
}
