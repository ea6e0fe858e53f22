//! Clusters that are wrong, slow or cut off: each gets a sentence, and fewer requests.

use klar::ids::{BrokerId, Offset, PartitionIndex};
use klar::inspect::{EventKind, RecordFocus, RemoteSnapshot, RemoteState, Reported};
use klar_wire::ApiKey;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::mock::topic_name;
use super::stage::{BOOTSTRAP, Fault, Stage, groups, lanes, rows};

fn said(remote: &RemoteSnapshot) -> String {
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
            "connecting NO_ANSWER: 127.0.0.1:9 has not answered for more than 30 s.",
            2,
        ),
        (Fault::WantsLogin, "connecting CLOSED_BY_BROKER", 7),
        (Fault::WrongPassword, "refused WRONG_PASSWORD", 1),
    ] {
        let mut stage = Stage::new(1);
        stage.faults.insert(BOOTSTRAP, fault);
        let said = said(&stage.run(60_000).1);
        assert!(said.starts_with(expected), "{said}");
        assert_eq!(stage.dials, dials, "{said}");
        stage.faults.clear();
        let is_connected = stage.run(35_000).1.state == RemoteState::Connected;
        assert_eq!(is_connected, fault != Fault::WrongPassword, "{said}");
    }
}

#[test]
fn a_password_that_stops_working_is_not_tried_for_ever() {
    let mut stage = Stage::new(1);
    stage.run(2_000);
    stage.dials = 0;
    stage
        .faults
        .extend([1, 2, 3, BOOTSTRAP].map(|port| (port, Fault::WrongPassword)));
    assert!(said(&stage.run(600_000).1).starts_with("refused WRONG_PASSWORD"));
    assert!(stage.dials <= 8, "{}", stage.dials);
}

#[test]
fn a_controllers_port_is_refused() {
    let mut stage = Stage::new(1);
    stage.mock.versions.remove(&ApiKey::Metadata);
    assert!(said(&stage.run(1_000).1).starts_with("refused NOT_A_BROKER"));
}

#[test]
fn brokers_that_advertise_unreachable_addresses_are_named() {
    let mut stage = Stage::new(2);
    stage
        .faults
        .extend([1, 2, 3].map(|port| (port, Fault::Closed)));
    let (picture, remote) = stage.run(5_000);
    assert_eq!(
        picture.topics.len(),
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
    let mut stage = Stage::new(2);
    stage.run(2_000);
    stage.faults.insert(1, Fault::Silent);
    stage.mock.topics = 3;
    stage.list(rows(2..3));
    let (picture, remote) = stage.run(12_000);
    assert_eq!(remote.state, RemoteState::Connected);
    assert_eq!(
        remote.brokers[0].trouble.as_ref().unwrap().name,
        "NO_ANSWER"
    );
    for partition in &picture.topics[2].partitions {
        assert_eq!(
            partition.reported == Reported::Placement,
            partition.leader == Some(BrokerId(1))
        );
    }
}

#[test]
fn a_dead_broker_stays_in_the_picture_and_makes_a_bounded_number_of_events() {
    let mut stage = Stage::new(100);
    stage.run(30_000);
    assert_eq!(stage.survey.take_events(), []);
    stage.faults.insert(2, Fault::Closed);
    stage.mock.brokers.remove(&2);
    let (picture, _) = stage.run(5_000);
    assert!(!picture.broker(BrokerId(2)).unwrap().is_in_use());
    assert!(
        picture
            .partitions()
            .all(|partition| partition.isr.len() == 2)
    );
    assert!(picture.group("a2").unwrap().orphaned);
    let events = stage.survey.take_events();
    assert!(events.len() < 60 && matches!(events[0], EventKind::BrokerFenced { .. }));
    let shrunk = events.iter().map(|event| match event {
        EventKind::IsrChanged { .. } => 1,
        EventKind::MorePartitionsChanged { count, .. } => *count,
        _ => 0,
    });
    assert_eq!(shrunk.sum::<u64>(), 1_000);
}

#[test]
fn a_cluster_that_is_cut_off_keeps_its_picture_and_only_the_same_one_may_return() {
    for (id, expected) in [("mock", "Connected"), ("other", "refused ANOTHER_CLUSTER")] {
        let mut stage = Stage::new(2);
        stage.run(2_000);
        stage
            .faults
            .extend([1, 2, 3, BOOTSTRAP].map(|port| (port, Fault::Closed)));
        let (picture, remote) = stage.run(15_000);
        assert!(
            said(&remote).starts_with("lost CUT_OFF"),
            "{}",
            said(&remote)
        );
        assert_eq!(picture.topics.len(), 2);
        stage.faults.clear();
        stage.mock.cluster_id = id.into();
        let remote = stage.run(30_000).1;
        assert!(said(&remote).starts_with(expected), "{}", said(&remote));
    }
}

#[test]
fn garbled_answers_leave_a_consistent_picture() {
    for seed in 0..200 {
        let mut stage = Stage::new(2);
        let mut random = SmallRng::seed_from_u64(seed);
        stage.garble = Box::new(move |answer| {
            let mut bytes = answer.to_vec();
            if random.random_ratio(1, 2) {
                bytes[random.random_range(0..answer.len())] =
                    [0, 1, 0x7f, 0x80, 0xff][random.random_range(0..5)];
            }
            bytes.into()
        });
        let mut focus = lanes(980, 50);
        stage.list(groups(&["a1"]));
        focus.record = Some(RecordFocus {
            topic: topic_name(1),
            partition: PartitionIndex(0),
            offset: Offset(5),
        });
        stage.look_at(focus);
        let (picture, _) = stage.run(8_000);
        for one in picture.partitions() {
            assert!(
                [one.log_start, one.last_stable, one.high_watermark].is_sorted(),
                "seed {seed}"
            );
        }
        assert!(
            picture.lanes.iter().all(|lane| lane.cells.len() <= 50),
            "seed {seed}"
        );
    }
}
