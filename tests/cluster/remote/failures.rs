//! Tests clusters that are unexpected, slow or unreachable: each yields an error message and gets fewer requests.

use klar::ids::{BrokerId, Offset, PartitionIndex};
use klar_model::{DetailLevel, EventKind, RecordAddress, RemoteSnapshot, RemoteState};
use klar_protocol::ApiKey;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::harness::{BOOTSTRAP, Fault, SurveyHarness, groups, lanes, rows};
use super::mock::topic_name;

fn error_message(remote: &RemoteSnapshot) -> String {
    let (state, failure) = match &remote.state {
        RemoteState::Connecting {
            trouble: Some(failure),
            ..
        } => ("connecting", failure),
        RemoteState::Lost { why, .. } => ("lost", why),
        RemoteState::Refused(failure) => ("refused", failure),
        state => return format!("{state:?}"),
    };
    format!("{state} {}: {}", failure.name, failure.sentence())
}

#[test]
fn a_first_address_that_fails_is_explained_and_tried_ever_less_often() {
    for (fault, expected, dials) in [
        (
            Fault::Closed,
            "connecting CUT_OFF: The connection to 127.0.0.1:9 failed: connection refused.",
            7,
        ),
        (
            Fault::Silent,
            "connecting NO_ANSWER: 127.0.0.1:9 has not responded for more than 30 s.",
            2,
        ),
        (Fault::WantsLogin, "connecting CLOSED_BY_BROKER", 7),
        (Fault::WrongPassword, "refused WRONG_PASSWORD", 1),
    ] {
        let mut harness = SurveyHarness::new(1);
        harness.faults.insert(BOOTSTRAP, fault);
        let said = error_message(&harness.run(60_000).1);
        assert!(said.starts_with(expected), "{said}");
        assert_eq!(harness.dials, dials, "{said}");
        harness.faults.clear();
        let is_connected = harness.run(35_000).1.state == RemoteState::Connected;
        assert_eq!(is_connected, fault != Fault::WrongPassword, "{said}");
    }
}

#[test]
fn a_password_that_stops_working_is_not_tried_for_ever() {
    let mut harness = SurveyHarness::new(1);
    harness.run(2_000);
    harness.dials = 0;
    harness
        .faults
        .extend([1, 2, 3, BOOTSTRAP].map(|port| (port, Fault::WrongPassword)));
    assert!(error_message(&harness.run(600_000).1).starts_with("refused WRONG_PASSWORD"));
    assert!(harness.dials <= 8, "{}", harness.dials);
}

#[test]
fn a_controllers_port_is_refused() {
    let mut harness = SurveyHarness::new(1);
    harness.mock.versions.remove(&ApiKey::Metadata);
    assert!(error_message(&harness.run(1_000).1).starts_with("refused NOT_A_BROKER"));
}

#[test]
fn brokers_that_advertise_unreachable_addresses_are_named() {
    let mut harness = SurveyHarness::new(2);
    harness
        .faults
        .extend([1, 2, 3].map(|port| (port, Fault::Closed)));
    let (snapshot, remote) = harness.run(5_000);
    assert_eq!(
        snapshot.topics.len(),
        2,
        "the first address still lists them"
    );
    let sentence = remote.brokers[1].trouble.as_ref().unwrap().sentence();
    assert!(
        sentence.starts_with("Broker 2 advertises 127.0.0.1:2."),
        "{sentence}"
    );
    assert!(sentence.contains("advertised.listeners"));
}

#[test]
fn one_silent_broker_holds_up_no_other() {
    let mut harness = SurveyHarness::new(2);
    harness.run(2_000);
    harness.faults.insert(1, Fault::Silent);
    harness.mock.topics = 3;
    harness.set_visible_rows(rows(2..3));
    let (snapshot, remote) = harness.run(12_000);
    assert_eq!(remote.state, RemoteState::Connected);
    assert_eq!(
        remote.brokers[0].trouble.as_ref().unwrap().name,
        "NO_ANSWER"
    );
    for partition in &snapshot.topics[2].partitions {
        assert_eq!(
            partition.reported == DetailLevel::Placement,
            partition.leader == Some(BrokerId(1))
        );
    }
}

#[test]
fn dead_broker_stays_in_the_snapshot_and_causes_a_bounded_number_of_events() {
    let mut harness = SurveyHarness::new(100);
    harness.run(30_000);
    assert_eq!(harness.survey.take_events(), []);
    harness.faults.insert(2, Fault::Closed);
    harness.mock.brokers.remove(&2);
    let (snapshot, _) = harness.run(5_000);
    assert!(!snapshot.broker(BrokerId(2)).unwrap().is_in_use());
    assert!(
        snapshot
            .partitions()
            .all(|partition| partition.isr.len() == 2)
    );
    assert!(snapshot.group("a2").unwrap().orphaned);
    let events = harness.survey.take_events();
    assert!(events.len() < 60 && matches!(events[0], EventKind::BrokerFenced { .. }));
    let shrunk = events.iter().map(|event| match event {
        EventKind::IsrChanged { .. } => 1,
        EventKind::MorePartitionsChanged { count, .. } => *count,
        _ => 0,
    });
    assert_eq!(shrunk.sum::<u64>(), 1_000);
}

#[test]
fn unreachable_cluster_keeps_its_snapshot_and_only_the_same_one_may_return() {
    for (id, expected) in [("mock", "Connected"), ("other", "refused ANOTHER_CLUSTER")] {
        let mut harness = SurveyHarness::new(2);
        harness.run(2_000);
        harness
            .faults
            .extend([1, 2, 3, BOOTSTRAP].map(|port| (port, Fault::Closed)));
        let (snapshot, remote) = harness.run(15_000);
        assert!(
            error_message(&remote).starts_with("lost CUT_OFF"),
            "{}",
            error_message(&remote)
        );
        assert_eq!(snapshot.topics.len(), 2);
        harness.faults.clear();
        harness.mock.cluster_id = id.into();
        let remote = harness.run(30_000).1;
        assert!(
            error_message(&remote).starts_with(expected),
            "{}",
            error_message(&remote)
        );
    }
}

#[test]
fn garbled_responses_leave_a_consistent_snapshot() {
    for seed in 0..200 {
        let mut harness = SurveyHarness::new(2);
        let mut random = SmallRng::seed_from_u64(seed);
        harness.garble = Box::new(move |answer| {
            let mut bytes = answer.to_vec();
            if random.random_ratio(1, 2) {
                bytes[random.random_range(0..answer.len())] =
                    [0, 1, 0x7f, 0x80, 0xff][random.random_range(0..5)];
            }
            bytes.into()
        });
        let mut focus = lanes(980, 50);
        harness.set_visible_rows(groups(&["a1"]));
        focus.record = Some(RecordAddress {
            topic: topic_name(1),
            partition: PartitionIndex(0),
            offset: Offset(5),
        });
        harness.set_focus(focus);
        let (snapshot, _) = harness.run(8_000);
        for one in snapshot.partitions() {
            assert!(
                [one.log_start, one.last_stable, one.high_watermark].is_sorted(),
                "seed {seed}"
            );
        }
        assert!(
            snapshot.lanes.iter().all(|lane| lane.cells.len() <= 50),
            "seed {seed}"
        );
    }
}
