//! Which records a member gets: locks, waiting, the start offset, retention, compaction and transactions.

use std::sync::Arc;

use klar_base::ids::{Offset, ProducerEpoch, ProducerId};
use klar_model::{ArchiveCause, DeadLetterStatus, EventKind, ShareRecordState};
use klar_protocol::ErrorCode;
use klar_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use klar_protocol::messages::produce::ProduceRequest;
use klar_protocol::messages::share_fetch::ShareFetchRequest;
use klar_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use klar_protocol::records::BatchBuilder;

use super::{
    ACCEPT, GAP, LOCK_MS, ONE, REJECT, RELEASE, RENEW, ShareCluster, delivered, partitions,
};
use crate::rig::{ask, produce_request, values};

#[test]
fn members_get_different_records_and_only_the_batches_that_hold_them() {
    let mut shares = ShareCluster::standalone();
    (0..4).for_each(|_| shares.produce(0, 2));
    let (mut a, mut b) = (shares.member("a"), shares.member("b"));
    let request = ShareFetchRequest {
        max_records: 3,
        share_acquire_mode: 1,
        ..shares.request(&mut a, &[])
    };
    assert_eq!(delivered(&shares.send(&a, &request)), [(0, 2, 1)]);
    let request = ShareFetchRequest {
        max_bytes: 1,
        ..shares.request(&mut b, &[])
    };
    assert_eq!(delivered(&shares.send(&b, &request)), [(3, 3, 1)]);
    assert_eq!(
        shares.acknowledge(&mut b, &[(2, 3, ACCEPT)]),
        ErrorCode::InvalidRecordState
    );
    let acknowledged = [(0, 0, RELEASE), (1, 1, REJECT), (2, 2, ACCEPT)];
    assert_eq!(shares.acknowledge(&mut a, &acknowledged), ErrorCode::None);
    let request = ShareFetchRequest {
        max_records: 2,
        ..shares.request(&mut b, &[])
    };
    let response = shares.send(&b, &request);
    assert_eq!(delivered(&response), [(0, 0, 2), (4, 5, 1)]);
    let sent = values(&partitions(&response)[0].records.joined());
    assert_eq!(
        sent.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(),
        [0, 1, 4, 5]
    );

    let snapshot = shares.snapshot(&a);
    assert_eq!(
        (snapshot.start_offset, snapshot.completed_count),
        (Some(Offset(0)), 2)
    );
    let counts = snapshot.counts;
    assert_eq!(
        (
            counts.acquired,
            counts.accepted,
            counts.released,
            counts.rejected
        ),
        (7, 1, 1, 1)
    );
    let locked: Vec<_> = snapshot
        .members
        .iter()
        .map(|one| (&*one.member, one.locked_count))
        .collect();
    assert_eq!(locked, [("a", 0), ("b", 4)]);
    let cause = Some(ArchiveCause::Rejected);
    assert_eq!(
        snapshot.range_at(Offset(1)).unwrap().state,
        ShareRecordState::Archived { cause }
    );
    assert_eq!(
        snapshot.archived[0].dead_letter,
        DeadLetterStatus::NotConfigured
    );
    assert_eq!(shares.cluster.snapshot(ONE).totals.records_out, 7);
}

#[test]
fn an_idle_group_leaves_the_snapshot_as_it_is_and_is_dropped_long_after_its_last_member() {
    let mut shares = ShareCluster::standalone();
    let mut a = shares.member("a");
    shares.fetch(&mut a, &[]);
    let before = shares.cluster.snapshot(ONE).share_partitions;
    (0..5).for_each(|_| assert_eq!(shares.fetch(&mut a, &[]), []));
    assert!(Arc::ptr_eq(
        &before,
        &shares.cluster.snapshot(ONE).share_partitions
    ));
    shares.disconnect(&a);
    assert_eq!(shares.snapshot(&a).members, []);
    shares.cluster.pass_ms(602_000);
    assert!(shares.cluster.snapshot(ONE).share_partitions.is_empty());
}

#[test]
fn s4_an_expired_lock_wakes_another_member_until_the_delivery_limit() {
    let mut shares = ShareCluster::standalone();
    shares.configure_group("share.delivery.count.limit", "2");
    shares.produce(0, 2);
    let (mut a, mut b) = (shares.member("a"), shares.member("b"));
    shares.fetch(&mut a, &[]);
    shares.long_poll(&mut b, &[]);
    shares.cluster.pass_ms(LOCK_MS - 1);
    let renewal = ShareFetchRequest {
        is_renew_ack: true,
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: 0,
        max_records: 0,
        ..shares.request(&mut a, &[(1, 1, RENEW)])
    };
    assert_eq!(delivered(&shares.send(&a, &renewal)), []);
    assert_eq!(delivered(&shares.receive(&b)), [(0, 0, 2)]);
    assert_eq!(
        shares.acknowledge(&mut a, &[(0, 0, ACCEPT)]),
        ErrorCode::InvalidRecordState
    );
    assert_eq!(
        shares.acknowledge(&mut a, &[(1, 1, ACCEPT)]),
        ErrorCode::None
    );
    shares.cluster.pass_ms(LOCK_MS + 1);
    assert_eq!(shares.fetch(&mut b, &[]), []);
    assert_eq!(shares.snapshot(&b).start_offset, Some(Offset(2)));
    let events = shares.events().filter_map(|event| match event {
        EventKind::ShareLocksExpired {
            client_id, count, ..
        } => Some((client_id.as_str(), *count)),
        EventKind::ShareRecordsArchived { cause, count, .. } => Some((cause.description(), *count)),
        _ => None,
    });
    assert_eq!(
        events.collect::<Vec<_>>(),
        [("test", 1), ("test", 1), ("delivery limit reached", 1)]
    );
}

#[test]
fn waiting_members_are_served_in_turn_when_records_arrive_or_locks_become_free() {
    let mut shares = ShareCluster::standalone();
    shares.configure_group("share.partition.max.record.locks", "100");
    let mut members = ["a", "b", "c"].map(|id| shares.member(id));
    members
        .iter_mut()
        .for_each(|member| shares.long_poll(member, &[]));
    (0..6).for_each(|_| shares.produce(0, 100));
    for turn in 0..6 {
        let (member, first) = (&mut members[turn % 3], turn as i64 * 100);
        assert_eq!(delivered(&shares.receive(member)), [(first, first + 99, 1)]);
        shares.long_poll(member, &[(first, first + 99, ACCEPT)]);
    }
}

#[test]
fn a_fetch_locks_nothing_before_it_has_min_bytes_or_its_time_is_up() {
    let mut shares = ShareCluster::standalone();
    let mut a = shares.member("a");
    for (more, expected) in [(100, (0, 100, 1)), (1, (101, 102, 1))] {
        let request = ShareFetchRequest {
            min_bytes: 500,
            max_wait_ms: 10_000,
            ..shares.request(&mut a, &[])
        };
        shares.post(&a, &request);
        shares.produce(0, 1);
        assert!(!shares.cluster.has_response(a.client));
        shares.produce(0, more);
        assert_eq!(shares.cluster.has_response(a.client), more == 100);
        assert_eq!(delivered(&shares.receive(&a)), [expected]);
    }
}

#[test]
fn the_start_offset_follows_the_reset_strategy_and_survives_a_restart() {
    for (strategy, first) in [
        ("earliest", 0),
        ("by_duration:PT5S", 1),
        ("by_duration:PT0S", 2),
        ("latest", 2),
    ] {
        let mut shares = ShareCluster::standalone();
        shares.initialize(2, -1);
        shares.configure_group("share.auto.offset.reset", strategy);
        shares.produce(0, 1);
        shares.cluster.pass_ms(10_000);
        shares.produce(0, 1);
        let mut a = shares.member("a");
        shares.fetch(&mut a, &[]);
        assert!(shares.snapshot(&a).has_chosen_start, "{strategy}");
        shares.produce(0, 1);
        shares.cluster.kill(ONE);
        shares.cluster.start(ONE);
        let mut b = shares.member("b");
        assert_eq!(shares.fetch(&mut b, &[]), [(first, 2, 1)], "{strategy}");
        assert!(!shares.snapshot(&b).has_chosen_start, "{strategy}");
    }
}

#[test]
fn deleting_records_frees_their_locks_for_a_waiting_member() {
    for by_retention in [false, true] {
        let configs = [("retention.ms", "5000"), ("segment.ms", "1000")];
        let mut shares = ShareCluster::new(1, &[], &configs);
        shares.configure_group("share.partition.max.record.locks", "100");
        shares.produce(0, 100);
        shares.cluster.pass_ms(6_000);
        shares.produce(0, 1);
        let (mut a, mut b) = (shares.member("a"), shares.member("b"));
        assert_eq!(shares.fetch(&mut a, &[]), [(0, 99, 1)]);
        shares.long_poll(&mut b, &[]);
        if by_retention {
            shares.cluster.with(ONE, |broker, now| {
                assert!(broker.apply_retention_now(now, Some("t")) > Some(0))
            });
        } else {
            let request = DeleteRecordsRequest {
                topics: vec![DeleteRecordsTopic {
                    name: "t".to_owned(),
                    partitions: vec![DeleteRecordsPartition {
                        partition_index: 0,
                        offset: 100,
                    }],
                }],
                timeout_ms: 5_000,
            };
            ask!(
                shares.cluster,
                a.client,
                DeleteRecords,
                2,
                request,
                DeleteRecordsResponse
            );
        }
        assert_eq!(delivered(&shares.receive(&b)), [(100, 100, 1)]);
        assert_eq!(
            shares.acknowledge(&mut a, &[(0, 99, RELEASE)]),
            ErrorCode::None
        );
        assert_eq!(shares.fetch(&mut a, &[]), []);
    }
}

#[test]
fn records_that_compaction_has_removed_are_passed_over() {
    let mut shares = ShareCluster::new(1, &[], &[("cleanup.policy", "compact")]);
    let mut a = shares.member("a");
    for (offset, key) in (0..).zip(["x", "y", "x", "x", "x"]) {
        let mut batch = BatchBuilder::new();
        batch.push(
            shares.cluster.now.as_ms(),
            Some(key.as_bytes()),
            Some(b"job"),
            &[],
        );
        shares.send_produce(&produce_request(
            "t",
            0,
            Some(batch.build().unwrap().into()),
            -1,
        ));
        if offset == 1 {
            assert_eq!(shares.fetch(&mut a, &[]), [(0, 1, 1)]);
            assert_eq!(
                shares.acknowledge(&mut a, &[(0, 1, RELEASE)]),
                ErrorCode::None
            );
        }
    }
    shares.cluster.with(ONE, |broker, now| {
        assert!(broker.request_compaction(now, Some("t")).is_ok())
    });
    shares.cluster.pass_ms(1_000);
    assert_eq!(shares.fetch(&mut a, &[]), [(1, 1, 2), (4, 4, 1)]);
    assert_eq!(
        shares.acknowledge(&mut a, &[(1, 1, ACCEPT), (4, 4, ACCEPT)]),
        ErrorCode::None
    );
    assert_eq!(shares.snapshot(&a).start_offset, Some(Offset(5)));
}

#[test]
fn read_committed_waits_for_the_markers_and_leaves_out_aborted_batches() {
    for isolation in ["read_committed", "read_uncommitted"] {
        let mut shares = ShareCluster::new(
            1,
            &[("transaction.partition.verification.enable", "false")],
            &[],
        );
        shares.configure_group("share.isolation.level", isolation);
        let mut a = shares.member("a");
        for producer in [1, 2] {
            let batch = BatchBuilder::new().transactional();
            let mut batch = batch.producer(ProducerId(producer), ProducerEpoch(0), 0);
            batch.push(shares.cluster.now.as_ms(), None, Some(b"job"), &[]);
            let request = produce_request("t", 0, Some(batch.build().unwrap().into()), -1);
            shares.send_produce(&ProduceRequest {
                transactional_id: Some("tx".to_owned()),
                ..request
            });
        }
        shares.long_poll(&mut a, &[]);
        if isolation == "read_uncommitted" {
            assert_eq!(delivered(&shares.receive(&a)), [(0, 1, 1)]);
            continue;
        }
        let client = shares.cluster.connect(ONE);
        for (producer_id, transaction_result) in [(2, true), (1, false)] {
            assert!(!shares.cluster.has_response(a.client));
            let topics = vec![WritableTxnMarkerTopic {
                name: "t".to_owned(),
                partition_indexes: vec![0],
            }];
            let marker = WritableTxnMarker {
                producer_id,
                transaction_result,
                topics,
                ..Default::default()
            };
            let request = WriteTxnMarkersRequest {
                markers: vec![marker],
            };
            ask!(
                shares.cluster,
                client,
                WriteTxnMarkers,
                1,
                request,
                WriteTxnMarkersResponse
            );
        }
        assert_eq!(delivered(&shares.receive(&a)), [(1, 3, 1)]);
        assert_eq!(
            shares.acknowledge(&mut a, &[(1, 1, ACCEPT), (2, 3, GAP)]),
            ErrorCode::None
        );
        assert_eq!(shares.snapshot(&a).start_offset, Some(Offset(4)));
    }
}

#[test]
fn a_start_by_duration_counts_back_from_the_wall_clock() {
    for offset_ms in crate::wall_clock::OFFSETS_MS {
        let mut shares = ShareCluster::standalone();
        shares.initialize(2, -1);
        shares.configure_group("share.auto.offset.reset", "by_duration:PT5S");
        for passed_ms in [0, 10_000] {
            shares.cluster.set_wall_offset_ms(offset_ms + passed_ms);
            let topic = shares
                .cluster
                .snapshot(ONE)
                .topics
                .iter()
                .find(|topic| !topic.internal)
                .unwrap()
                .name
                .clone();
            assert_eq!(shares.cluster.produce(ONE, &topic, &["v"]).0, 0);
        }
        let mut a = shares.member("a");
        assert_eq!(shares.fetch(&mut a, &[]), [(1, 1, 1)], "{offset_ms}");
    }
}
