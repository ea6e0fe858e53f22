//! Tests the share consumer's sessions, deliveries, acknowledgements and membership.

use klar_base::ids::{LeaderEpoch, Offset};
use klar_model::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use klar_protocol::messages::share_fetch::AcquiredRecords;
use klar_protocol::records::{BatchBuilder, BatchError, ControlType};
use klar_protocol::{ApiKey, ErrorCode};

use crate::share::acquired::{DeliveryBudget, read_acquired};
use crate::tests::{ClientRig, FIRST_PORT, MockCluster, client_config, fill};
use crate::*;

/// A consumer of the topic "jobs", and the events that it has reported.
struct ShareRig {
    rig: ClientRig,
    consumer: ShareConsumer,
    events: Vec<ShareEvent>,
}

impl ShareRig {
    /// Each broker leads one partition with this many records.
    fn new(brokers: u16, records: i64, mode: ShareAcquireMode, max_poll_records: u32) -> ShareRig {
        let mut cluster = MockCluster::new(brokers, "jobs", brokers.into());
        fill(&mut cluster, "jobs", brokers.into(), records);
        let mut config = ShareConsumerConfig::new(client_config(), "workers", "m", &["jobs"]);
        config.acquire_mode = mode;
        config.max_poll_records = max_poll_records;
        ShareRig {
            rig: ClientRig::new(cluster),
            consumer: ShareConsumer::new(config).unwrap(),
            events: Vec::new(),
        }
    }

    fn one_broker(records: i64) -> ShareRig {
        ShareRig::new(1, records, ShareAcquireMode::BatchOptimized, 500)
    }

    fn next_event(&mut self) -> ShareEvent {
        self.rig.run(&mut self.consumer, ShareConsumer::poll_event)
    }

    /// Fetches, and keeps the events that come before the records.
    fn fetch(&mut self) -> Vec<ShareDelivery> {
        self.consumer.fetch();
        loop {
            match self.next_event() {
                ShareEvent::Records(records) => {
                    return records.into_iter().map(|one| one.delivery).collect();
                }
                other => self.events.push(other),
            }
        }
    }

    fn outcome(&mut self) -> AcknowledgeOutcome {
        match self.next_event() {
            ShareEvent::Acknowledged { outcome, .. } => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn acknowledge(
        &mut self,
        delivery: &ShareDelivery,
        how: AcknowledgeType,
    ) -> AcknowledgeOutcome {
        assert!(self.consumer.acknowledge(delivery, how));
        self.outcome()
    }

    /// Lets time pass.
    fn wait(&mut self, ms: i64) {
        let end = self.rig.now.plus_ms(ms);
        while self.rig.now < end {
            self.rig.execute_all(&mut self.consumer);
            self.rig.now = self.consumer.next_wakeup().unwrap_or(end).min(end);
        }
    }

    fn script(&mut self, api: ApiKey, errors: &[ErrorCode]) {
        self.rig
            .cluster
            .group
            .errors
            .insert(api, errors.iter().copied().collect());
    }
}

fn offsets_and_counts(deliveries: &[ShareDelivery]) -> Vec<(i64, i16)> {
    deliveries
        .iter()
        .map(|one| (one.offset.0, one.delivery_count))
        .collect()
}

#[test]
fn it_fetches_only_when_asked_and_delivers_only_acquired_offsets() {
    let mut test = ShareRig::new(1, 5, ShareAcquireMode::RecordLimit, 2);
    test.wait(12_000);
    assert_eq!(test.consumer.state(), MemberState::Stable);
    assert_eq!(
        test.rig.cluster.share.heartbeats,
        [(0, true), (7, false), (7, false)]
    );
    assert_eq!(test.rig.cluster.share.requests, []);
    assert_eq!(offsets_and_counts(&test.fetch()), [(0, 1), (1, 1)]);
    test.wait(12_000);
    assert!(!test.consumer.is_fetching());
    assert_eq!(offsets_and_counts(&test.fetch()), [(2, 1), (3, 1)]);
    // The second fetch is short, because an acknowledgement may have to wait for it.
    assert_eq!(
        test.rig.cluster.share.requests,
        [(1, 0, Some(500)), (1, 1, Some(50))]
    );
}

#[test]
fn acknowledgements_are_merged_and_ride_on_a_fetch_that_does_not_wait() {
    let mut test = ShareRig::one_broker(4);
    let held = test.fetch();
    for (index, how) in [(3, Reject), (1, Accept), (0, Accept), (2, Release)] {
        assert!(test.consumer.acknowledge(&held[index], how));
    }
    assert!(!test.consumer.acknowledge(&held[0], Reject));
    assert_eq!(offsets_and_counts(&test.fetch()), [(2, 2)]);
    let share = &test.rig.cluster.share;
    assert_eq!(
        share.acknowledged,
        [(0, 0, 1, 1), (0, 2, 2, 2), (0, 3, 3, 3)]
    );
    assert_eq!(share.requests[1..], [(1, 1, Some(0))]);
    let is_confirmed = |event: &&ShareEvent| {
        matches!(
            event,
            ShareEvent::Acknowledged {
                outcome: AcknowledgeOutcome::Confirmed,
                ..
            }
        )
    };
    assert_eq!(test.events.iter().filter(is_confirmed).count(), 4);
}

#[test]
fn a_renewed_record_stays_held_and_is_named_once_per_request() {
    let mut test = ShareRig::one_broker(1);
    let held = test.fetch();
    assert_eq!(
        test.acknowledge(&held[0], Renew),
        AcknowledgeOutcome::Confirmed
    );
    assert!(test.consumer.acknowledge(&held[0], Renew));
    assert!(!test.consumer.acknowledge(&held[0], Renew));
    assert_eq!(
        test.acknowledge(&held[0], Accept),
        AcknowledgeOutcome::Confirmed
    );
    assert_eq!(test.outcome(), AcknowledgeOutcome::Confirmed);
    let share = &test.rig.cluster.share;
    assert_eq!(
        share.acknowledged,
        [(0, 0, 0, 4), (0, 0, 0, 4), (0, 0, 0, 1)]
    );
    assert_eq!(
        share.requests[1..],
        [(1, 1, None), (1, 2, None), (1, 3, None)]
    );
}

#[test]
fn an_outcome_is_unknown_if_the_broker_may_have_stored_it() {
    let mut test = ShareRig::one_broker(4);
    let held = test.fetch();
    let errors = [
        ErrorCode::InvalidRecordState,
        ErrorCode::NotLeaderOrFollower,
    ];
    test.rig.cluster.share.acknowledge_errors = errors.into();
    assert!(matches!(
        test.acknowledge(&held[0], Accept),
        AcknowledgeOutcome::Refused(_)
    ));
    assert!(matches!(
        test.acknowledge(&held[1], Accept),
        AcknowledgeOutcome::Unknown(_)
    ));
    test.rig
        .cluster
        .drop_responses
        .push_back(ApiKey::ShareAcknowledge);
    assert!(matches!(
        test.acknowledge(&held[2], Accept),
        AcknowledgeOutcome::Unknown(_)
    ));
    assert!(
        matches!(test.next_event(), ShareEvent::Lost { deliveries, .. } if deliveries == held[3..])
    );
    assert!(!test.consumer.acknowledge(&held[3], Accept));
}

#[test]
fn a_session_that_the_broker_lost_is_opened_again() {
    let mut test = ShareRig::one_broker(1);
    let held = test.fetch();
    test.rig.cluster.share.sessions.clear();
    test.rig.cluster.share.locks.clear();
    assert!(matches!(
        test.acknowledge(&held[0], Accept),
        AcknowledgeOutcome::Refused(_)
    ));
    test.script(ApiKey::ShareFetch, &[ErrorCode::ShareSessionLimitReached]);
    assert_eq!(offsets_and_counts(&test.fetch()), [(0, 2)]);
    assert!(matches!(test.events[..], [ShareEvent::Retrying { .. }]));
    let epochs = test
        .rig
        .cluster
        .share
        .requests
        .iter()
        .map(|request| request.1);
    assert_eq!(epochs.collect::<Vec<_>>(), [0, 1, 0, 0]);
}

#[test]
fn an_idle_connection_that_ends_loses_the_held_records() {
    let mut test = ShareRig::one_broker(2);
    let held = test.fetch();
    for link in std::mem::take(&mut test.rig.links).into_keys() {
        test.consumer
            .on_disconnected(test.rig.now, link, "connection reset");
    }
    assert!(test.consumer.acknowledge(&held[0], Accept));
    assert!(matches!(test.outcome(), AcknowledgeOutcome::Refused(_)));
    assert!(
        matches!(test.next_event(), ShareEvent::Lost { deliveries, .. } if deliveries == held[1..])
    );
    assert_eq!(test.rig.cluster.share.acknowledged, []);
}

#[test]
fn a_second_delivery_ends_the_first() {
    let mut test = ShareRig::one_broker(1);
    let first = test.fetch();
    test.rig.cluster.share.locks.clear();
    let second = test.fetch();
    assert!(
        matches!(&test.events[..], [ShareEvent::Lost { deliveries, .. }] if *deliveries == first)
    );
    assert!(!test.consumer.acknowledge(&first[0], Accept));
    assert_eq!(
        test.acknowledge(&second[0], Accept),
        AcknowledgeOutcome::Confirmed
    );
}

#[test]
fn a_record_limit_holds_across_leaders_and_all_get_their_turn() {
    let mut test = ShareRig::new(3, 3, ShareAcquireMode::RecordLimit, 1);
    let mut partitions = Vec::new();
    for fetches in 1..=6 {
        partitions.push(test.fetch()[0].partition.0);
        test.wait(1_000);
        assert_eq!(test.rig.cluster.share.locks.len(), fetches);
    }
    // The second fetch skips the leaders to which there is no connection yet.
    assert_eq!(partitions, [0, 0, 1, 2, 0, 1]);
}

#[test]
fn it_follows_a_new_leader_and_closes_the_session_with_the_old_one() {
    let mut test = ShareRig::new(2, 1, ShareAcquireMode::RecordLimit, 1);
    for _ in 0..2 {
        let held = test.fetch();
        test.acknowledge(&held[0], Accept);
    }
    test.rig.cluster.only_leader = Some(2);
    fill(&mut test.rig.cluster, "jobs", 1, 1);
    let held = test.fetch();
    assert_eq!((held[0].partition.0, held[0].leader.0), (0, 2));
    assert_eq!(
        test.rig.cluster.share.sessions.keys().collect::<Vec<_>>(),
        [&2]
    );
    assert_eq!(test.events, []);
}

#[test]
fn it_finds_a_moved_coordinator_and_joins_again_when_fenced() {
    let mut test = ShareRig::new(2, 1, ShareAcquireMode::RecordLimit, 1);
    let held = test.fetch();
    test.rig.cluster.group.broker = 2;
    test.wait(6_000);
    test.script(ApiKey::ShareGroupHeartbeat, &[ErrorCode::UnknownMemberId]);
    test.wait(5_000);
    let expected = [(0, true), (7, false), (7, true), (7, false), (0, true)];
    assert_eq!(test.rig.cluster.share.heartbeats, expected);
    assert_eq!(test.consumer.assignment().len(), 2);
    assert_eq!(
        test.acknowledge(&held[0], Accept),
        AcknowledgeOutcome::Confirmed
    );
}

#[test]
fn closing_acknowledges_closes_the_session_and_leaves() {
    let mut test = ShareRig::one_broker(2);
    let held = test.fetch();
    test.consumer.acknowledge(&held[0], Accept);
    test.consumer.close(test.rig.now);
    assert_eq!(test.outcome(), AcknowledgeOutcome::Confirmed);
    assert_eq!(test.next_event(), ShareEvent::Closed);
    let share = &test.rig.cluster.share;
    assert_eq!(share.requests[1..], [(1, -1, None)]);
    assert_eq!(share.heartbeats.last(), Some(&(-1, false)));
    assert!(share.locks.is_empty());
    assert_eq!(test.consumer.next_wakeup(), None);
}

#[test]
fn closing_ends_even_if_the_cluster_is_down() {
    let mut test = ShareRig::one_broker(1);
    test.wait(1_000);
    test.rig.cluster.dead.insert(FIRST_PORT);
    test.rig.links.clear();
    test.consumer.close(test.rig.now);
    assert_eq!(test.next_event(), ShareEvent::Closed);
}

#[test]
fn a_broker_without_share_groups_is_a_clear_failure() {
    for is_advertised in [false, true] {
        let mut test = ShareRig::one_broker(1);
        if is_advertised {
            test.script(
                ApiKey::ShareGroupHeartbeat,
                &[ErrorCode::UnsupportedVersion],
            );
        } else {
            test.rig
                .cluster
                .missing_apis
                .insert(ApiKey::ShareGroupHeartbeat);
        }
        let ShareEvent::Failed { error } = test.next_event() else {
            panic!("it fails");
        };
        assert!(error.to_string().contains("no share groups"), "{error}");
        assert_eq!(test.consumer.state(), MemberState::Failed);
    }
}

#[test]
fn a_missing_topic_is_reported() {
    let mut test = ShareRig::one_broker(1);
    let config = ShareConsumerConfig::new(client_config(), "workers", "m", &["jbos"]);
    test.consumer = ShareConsumer::new(config).unwrap();
    let ShareEvent::Retrying { error } = test.next_event() else {
        panic!("it keeps trying");
    };
    assert_eq!(error.to_string(), "jbos: There is no such topic.");
}

/// Two records from this offset on.
fn batch_at(offset: i64) -> Vec<u8> {
    let mut batch = BatchBuilder::new().base(Offset(offset), LeaderEpoch(0));
    batch.push(0, None, Some(b"a"), &[]);
    batch.push(0, None, Some(b"b"), &[]);
    batch.build().unwrap()
}

#[test]
fn it_acknowledges_markers_and_removed_records_as_gaps() {
    let mut test = ShareRig::one_broker(1);
    let mut marker = BatchBuilder::new()
        .base(Offset(1), LeaderEpoch(0))
        .control();
    marker.push(0, Some(&ControlType::Commit.key()), Some(&[0; 6]), &[]);
    let log = &mut test.rig.cluster.topics.get_mut("jobs").unwrap()[0];
    log.extend([marker.build().unwrap(), batch_at(4)]);
    assert_eq!(offsets_and_counts(&test.fetch()), [(0, 1), (4, 1), (5, 1)]);
    assert_eq!(test.rig.cluster.share.acknowledged, [(0, 1, 3, 0)]);
    assert_eq!(test.consumer.poll_event(), None);
}

#[test]
fn what_cannot_be_read_is_never_taken_for_a_gap() {
    let ranges = [AcquiredRecords {
        first_offset: 1,
        last_offset: 9,
        delivery_count: 1,
    }];
    let whole = [batch_at(0), batch_at(4)].concat();
    let mut corrupt = whole.clone();
    *corrupt.last_mut().unwrap() ^= 1;
    // The bytes, the room for records, the first unread offset and the error.
    let cases = [
        (&whole[..], 9, 6, None),
        (&whole[..], 2, 5, None),
        (&whole[..whole.len() - 1], 9, 2, None),
        (&corrupt[..], 9, 2, Some(BatchError::Crc)),
        (&[][..], 9, 1, None),
    ];
    for (bytes, records, first_unread, error) in cases {
        let mut budget = DeliveryBudget {
            value_prefix_bytes: None,
            records,
            bytes: 1_000,
        };
        let contents = read_acquired(bytes, &ranges, &mut budget);
        assert_eq!(contents.unread, [(Offset(first_unread), Offset(9))]);
        assert_eq!(contents.gaps.is_empty(), first_unread < 4);
        assert_eq!(contents.error, error);
    }
}
