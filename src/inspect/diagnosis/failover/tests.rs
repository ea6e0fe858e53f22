use std::sync::Arc;

use klar_base::ids::{BrokerEpoch, LeaderEpoch};
use klar_model::{BrokerSnapshot, RegistrationSnapshot, TopicSnapshot};

use super::*;

const DEAD: BrokerId = BrokerId(2);

fn cause() -> String {
    "requested by the user".into()
}

fn killed() -> EventKind {
    EventKind::BrokerKilled { cause: cause() }
}

fn paused() -> EventKind {
    EventKind::BrokerPaused { cause: cause() }
}

fn unheard(lost_ms: Option<i64>, waited_ms: u64) -> EventKind {
    EventKind::BrokerUnheard {
        subject: DEAD,
        lost: lost_ms.map(Time::from_ms),
        waited_ms,
        timeout_ms: 700,
    }
}

fn fenced() -> EventKind {
    EventKind::BrokerFenced {
        subject: DEAD,
        cause: cause(),
    }
}

fn unfenced() -> EventKind {
    EventKind::BrokerUnfenced {
        subject: DEAD,
        cause: cause(),
    }
}

fn elected(partition: i32, to: Option<i32>) -> EventKind {
    EventKind::LeaderElected {
        topic: "orders".into(),
        partition: PartitionIndex(partition),
        from: Some(DEAD),
        to: to.map(BrokerId),
        epoch: LeaderEpoch(5),
        unclean: false,
        cause: cause(),
    }
}

fn acked(partition: i32) -> EventKind {
    EventKind::FirstProduceAcked {
        topic: "orders".into(),
        partition: PartitionIndex(partition),
        epoch: LeaderEpoch(5),
        after: Some(DEAD),
        record_timestamp_ms: None,
    }
}

/// A snapshot with these events, each given as time in milliseconds, reporting broker and kind.
fn snapshot_with(events: Vec<(i64, i32, EventKind)>) -> ClusterSnapshot {
    let event = |(at, (ms, broker, kind)): (usize, (i64, i32, EventKind))| {
        Arc::new(ClusterEvent {
            number: at as u64 + 1,
            time: Time::from_ms(ms),
            broker: Some(BrokerId(broker)),
            kind,
        })
    };
    let broker = |id| BrokerSnapshot {
        settings: vec![
            (SESSION_TIMEOUT_KEY.into(), "700".into(), true),
            (
                "controller.quorum.fetch.timeout.ms".into(),
                "400".into(),
                true,
            ),
        ],
        ..BrokerSnapshot::running(BrokerId(id))
    };
    ClusterSnapshot {
        brokers: (1..=3).map(broker).collect(),
        events: events.into_iter().enumerate().map(event).collect(),
        ..ClusterSnapshot::default()
    }
}

/// The steps as `detected +1 +1 [setting]`: milliseconds since the beginning and since the step before.
fn format_steps(failover: &Failover) -> Vec<String> {
    let ms = |us: Option<u64>| us.map_or("–".to_owned(), |us| format!("+{}", us / 1_000));
    let step = |step: &FailoverStep| {
        let governs = step
            .governs
            .as_ref()
            .map(|by| format!(" [{}]", by.describe()));
        format!(
            "{} {} {}{}",
            step.stage.label(),
            ms(step.since_began_us),
            ms(step.since_last_us),
            governs.unwrap_or_default()
        )
    };
    failover.steps.iter().map(step).collect()
}

fn complete_failover() -> Vec<(i64, i32, EventKind)> {
    vec![
        (1_000, 2, killed()),
        (1_235, 1, unheard(Some(1_001), 234)),
        (1_240, 1, fenced()),
        (1_241, 1, elected(0, Some(3))),
        (1_241, 1, elected(1, Some(1))),
        (1_300, 3, acked(0)),
        (1_500, 1, acked(1)),
    ]
}

#[test]
fn a_kill_is_followed_to_the_first_acknowledged_produce() {
    let failover =
        Failover::of_broker(&snapshot_with(complete_failover()), DEAD).expect("it was killed");
    assert_eq!(failover.cause, FailoverCause::Killed);
    assert!(!failover.is_back);
    assert_eq!(
        format_steps(&failover),
        [
            "began +0 +0",
            "detected +1 +1",
            "fenced +240 +239 [a third of broker.session.timeout.ms = 700]",
            "elected +241 +1",
            "first produce acked +300 +59 [the client's retry.backoff.ms]",
        ]
    );
    let elected = failover.step(FailoverStage::Elected).expect("there is one");
    assert_eq!(
        elected.what,
        "broker 3 leads orders-0 with epoch 5, and 1 more"
    );
    assert_eq!(elected.event, Some(4));
}

#[test]
fn one_partition_has_its_own_times() {
    let snapshot = snapshot_with(complete_failover());
    let of = |index| Failover::of_partition(&snapshot, "orders", PartitionIndex(index));
    let second = of(1).expect("it was led by the dead one");
    assert_eq!(
        format_steps(&second)[4],
        "first produce acked +500 +259 [the client's retry.backoff.ms]"
    );
    let elected = &second
        .step(FailoverStage::Elected)
        .expect("there is one")
        .what;
    assert_eq!(elected, "broker 1 leads orders-1 with epoch 5");
    assert_eq!(of(2), None, "it never changed its leader");
}

#[test]
fn a_silent_broker_is_detected_when_its_session_is_over() {
    let events = vec![
        (1_000, 2, paused()),
        (1_700, 1, unheard(None, 700)),
        (1_702, 1, fenced()),
    ];
    let failover = Failover::of_broker(&snapshot_with(events), DEAD).expect("it was paused");
    assert_eq!(
        format_steps(&failover),
        [
            "began +0 +0",
            "detected +700 +700 [broker.session.timeout.ms = 700]",
            "fenced +702 +2",
            "elected – –",
        ]
    );
    let elected = failover.step(FailoverStage::Elected).expect("there is one");
    assert_eq!(elected.what, "it led no partition");
}

#[test]
fn what_has_not_happened_yet_is_missing_and_last() {
    let mut events = complete_failover();
    events.truncate(1);
    let failover = Failover::of_broker(&snapshot_with(events), DEAD).expect("it was killed");
    let missing = [
        "detected – –",
        "fenced – –",
        "elected – –",
        "first produce acked – –",
    ];
    assert_eq!(format_steps(&failover)[1..], missing);
    let alone = vec![
        (1_000, 2, killed()),
        (1_240, 1, fenced()),
        (1_241, 1, elected(0, None)),
    ];
    let failover = Failover::of_broker(&snapshot_with(alone), DEAD).expect("it was killed");
    let elected = failover.step(FailoverStage::Elected).expect("there is one");
    assert_eq!(
        (elected.time, elected.what.as_str()),
        (None, "orders-0 has no other replica in sync")
    );
}

#[test]
fn controller_failure_adds_an_election_step() {
    let mut events = complete_failover();
    let changed = EventKind::ControllerChanged {
        from: Some(DEAD),
        epoch: LeaderEpoch(9),
        cause: cause(),
    };
    events[0].2 = paused();
    events.insert(1, (1_420, 1, changed));
    events[2].2 = unheard(Some(1_430), 0);
    let failover = Failover::of_broker(&snapshot_with(events), DEAD).expect("it was paused");
    let controller = failover
        .step(FailoverStage::ControllerElected)
        .expect("there is one");
    assert_eq!(controller.what, "broker 1 became the controller");
    let governs = controller.governs.as_ref().map(GoverningSetting::describe);
    assert_eq!(
        governs.as_deref(),
        Some("controller.quorum.fetch.timeout.ms = 400")
    );
}

#[test]
fn the_newest_failure_counts_until_the_broker_is_back_and_after() {
    let cut = |to| EventKind::LinkCut {
        to: BrokerId(to),
        cause: cause(),
    };
    let resumed = || EventKind::BrokerResumed { cause: cause() };
    let registered = || EventKind::BrokerRegistered {
        subject: DEAD,
        epoch: BrokerEpoch(30),
        cause: cause(),
    };
    for (events, expected) in [
        (Vec::new(), None),
        (vec![(1, 2, cut(1))], None),
        (
            vec![(1, 2, cut(1)), (9, 1, fenced())],
            Some((1, FailoverCause::Cut, false)),
        ),
        (vec![(1, 2, paused()), (3, 2, resumed())], None),
        (
            vec![(1, 2, paused()), (3, 2, killed())],
            Some((3, FailoverCause::Killed, false)),
        ),
        (
            vec![(1, 2, paused()), (2, 1, fenced()), (3, 2, killed())],
            Some((1, FailoverCause::Paused, false)),
        ),
        (
            vec![
                (1, 2, killed()),
                (2, 1, fenced()),
                (3, 1, registered()),
                (4, 1, unfenced()),
            ],
            Some((1, FailoverCause::Killed, true)),
        ),
        (
            vec![(1, 2, killed()), (4, 1, unfenced()), (7, 2, killed())],
            Some((7, FailoverCause::Killed, false)),
        ),
        (
            vec![(1, 2, killed()), (4, 1, unfenced()), (7, 2, cut(3))],
            Some((1, FailoverCause::Killed, true)),
        ),
    ] {
        let snapshot = snapshot_with(events);
        let found = Failover::of_broker(&snapshot, DEAD);
        let found = found.map(|one| (one.began().as_ms(), one.cause, one.is_back));
        assert_eq!(found, expected, "{:?}", snapshot.events);
    }
}

/// A broker that was killed and runs again, as the snapshot shows it.
fn with_restarted_broker(mut snapshot: ClusterSnapshot, started_ms: i64) -> ClusterSnapshot {
    snapshot.brokers[1].started = Time::from_ms(started_ms);
    snapshot.brokers[1].registration = Some(RegistrationSnapshot {
        broker: DEAD,
        epoch: BrokerEpoch(30),
        fenced: false,
        in_controlled_shutdown: false,
    });
    snapshot
}

/// A quick restart or a power loss used to leave a line that said "fenced –" forever.
#[test]
fn restart_before_detection_is_not_a_failover() {
    let once = vec![(1_000, 2, killed())];
    assert_eq!(
        Failover::newest(&with_restarted_broker(snapshot_with(once.clone()), 1_100)),
        None
    );
    let missed = Failover::newest(&with_restarted_broker(snapshot_with(once), 900))
        .expect("it has not started since");
    assert!(!missed.is_back);
    let mut fenced_meanwhile = complete_failover();
    fenced_meanwhile.truncate(4);
    let failover = Failover::newest(&with_restarted_broker(
        snapshot_with(fenced_meanwhile),
        2_000,
    ))
    .expect("it was felt");
    assert!(failover.is_back);
    assert_eq!(
        format_steps(&failover).len(),
        4,
        "what has not come does not come any more"
    );
}

#[test]
fn users_partitions_are_named_before_internal_ones() {
    let offsets = |partition| EventKind::LeaderElected {
        topic: "__consumer_offsets".into(),
        partition: PartitionIndex(partition),
        from: Some(DEAD),
        to: Some(BrokerId(1)),
        epoch: LeaderEpoch(2),
        unclean: false,
        cause: cause(),
    };
    let mut events = complete_failover();
    events.insert(3, (1_240, 1, offsets(4)));
    events.insert(3, (1_240, 1, offsets(3)));
    let mut snapshot = snapshot_with(events);
    snapshot.topics = vec![Arc::new(TopicSnapshot {
        name: "__consumer_offsets".into(),
        internal: true,
        ..TopicSnapshot::default()
    })];
    let failover = Failover::of_broker(&snapshot, DEAD).expect("it was killed");
    let elected = &failover
        .step(FailoverStage::Elected)
        .expect("there is one")
        .what;
    let expected = "broker 3 leads orders-0 with epoch 5, and 1 more, and 2 internal";
    assert_eq!(elected, expected);
}
