//! When refused requests become a problem and end, and the state that they leave a producer in.

use super::*;
use crate::flow::FlowDirection;
use crate::health::{HealthReport, HealthState};

/// A producer of `payments` that was refused and acknowledged so many seconds ago.
fn producer(kind: RefusalKind, refused: &[i64], written: &[i64]) -> ClusterSnapshot {
    let mut snapshot = system("payments");
    snapshot.groups.clear();
    snapshot.connections[0].client_id = "uploader".into();

    let activity = &mut snapshot.connections[0].contact.activity;
    activity.groups.clear();
    for seconds in written {
        activity.on_produced(ago(*seconds), &"payments".into(), 1, ProducerId::NONE);
    }
    for seconds in refused {
        activity.on_refused(RequestRefusal {
            api: "Produce".into(),
            topic: Some("payments".into()),
            error: "MESSAGE_TOO_LARGE".into(),
            kind,
            ..RequestRefusal::at(ago(*seconds))
        });
    }
    snapshot
}

type RefusalCase = (
    &'static str,
    RefusalKind,
    &'static [i64],
    &'static [i64],
    HealthState,
);

#[test]
fn a_producer_is_blocked_while_its_refusals_last() {
    use HealthState::{Blocked, Idle, Unknown, Working};
    use RefusalKind::{Final, Retriable, Transitional};
    #[rustfmt::skip]
    let cases: [RefusalCase; 8] = [
        ("refused once", Final, &[100], &[], Blocked),
        ("long ago", Final, &[301], &[400], Idle),
        ("corrected", Final, &[12, 10, 8], &[1], Working),
        ("every tenth", Final, &[19, 9], &[1], Blocked),
        ("first retries", Retriable, &[3, 2, 1], &[4], Unknown),
        ("endless retries", Retriable, &[7, 4, 1], &[8], Blocked),
        ("two failovers", Transitional, &[30, 29, 3, 2], &[1], Working),
        ("no failover ends it", Transitional, &[25, 17, 9, 1], &[], Blocked),
    ];
    for (case, kind, refused, written, state) in cases {
        let snapshot = producer(kind, refused, written);
        let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);

        assert_eq!(health.progress[0].state, state, "{case}");
        assert_eq!(
            health.problems.len(),
            usize::from(state == Blocked),
            "{case}"
        );
        assert_eq!(
            health.client_verdicts(&snapshot, NOW)[0].state == Blocked,
            state == Blocked,
            "{case}"
        );
    }
}

#[test]
fn an_own_consumer_that_stopped_at_a_denial_is_blocked_until_it_is_allowed() {
    let mut snapshot = ClusterSnapshot {
        topics: vec![topic("payments", 2)],
        ..ClusterSnapshot::default()
    };
    let reads = ConsumerMode::Standalone {
        topic: "payments".into(),
        partition: None,
        from: ReadFrom::Earliest,
    };
    snapshot.consumers.push(stopped_consumer(reads));
    deny_reading(&mut snapshot, "job");

    let scope = DiagnosisScope::ExternalAndOwnConsumers;
    let health = HealthReport::of(&snapshot, NOW, scope);
    assert_eq!(health.progress[0].state, HealthState::Blocked);
    assert_eq!(health.problems[0].links, [ProblemLink::Denials]);
    assert_healthy(&snapshot);

    Arc::make_mut(&mut snapshot.security).authorizer = None;
    assert_eq!(
        HealthReport::of(&snapshot, NOW, scope).progress[0].state,
        HealthState::Idle
    );
}

#[test]
fn a_refusal_survives_the_reconnects_of_acks_0_and_names_its_rule() {
    let mut snapshot = producer(RefusalKind::Final, &[2], &[]);
    let before = only(&snapshot);
    assert!(before.fix.contains("max.message.bytes"), "{before:?}");

    snapshot.gone = std::mem::take(&mut snapshot.connections);
    end(
        &mut snapshot.gone[0],
        ago(2),
        "a produce with acks=0 failed",
    );
    assert_eq!(only(&snapshot).id, before.id);

    snapshot.connections = producer(RefusalKind::Final, &[1], &[]).connections;
    snapshot.connections[0].id = ConnectionId(2);
    snapshot.connections[0].contact.activity.refusals[0].injected_by = Some(4);
    let text = "2 Produce requests for payments got MESSAGE_TOO_LARGE, which rule 4 injected.";
    assert_eq!(only(&snapshot).text, text);
}

#[test]
fn a_producer_that_waits_for_offline_partitions_is_blocked() {
    let mut snapshot = producer(RefusalKind::Final, &[], &[]);
    let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
    assert_eq!(
        health.client_verdicts(&snapshot, NOW)[0].label,
        "no records yet"
    );

    // This name is a program's, not an admin client's.
    snapshot.connections[0].client_id = "admin-portal".into();
    snapshot.connections[0]
        .contact
        .activity
        .on_leaderless_topic("payments");
    Arc::make_mut(&mut snapshot.topics[0]).partitions[0].leader = None;
    let health = HealthReport::of(&snapshot, ago(-20), DiagnosisScope::External);
    assert_eq!(health.progress[0].state, HealthState::Blocked);
    assert_eq!(
        health.progress[0].steps[1].problem.as_deref(),
        Some("offline-partitions/cluster")
    );
}

#[test]
fn a_consumer_that_exits_after_a_refused_join_is_blocked() {
    let mut snapshot = system("payments");
    snapshot.groups.clear();
    snapshot.connections.clear();
    snapshot.gone = vec![connection(1), connection(2)];
    end(&mut snapshot.gone[0], ago(1), "");
    end(&mut snapshot.gone[1], ago(1), "");

    let lookup = &mut snapshot.gone[0].contact.activity;
    lookup.looked_up_groups = std::mem::take(&mut lookup.groups);
    snapshot.gone[1]
        .contact
        .activity
        .on_refused(RequestRefusal {
            api: "JoinGroup".into(),
            ..RequestRefusal::at(ago(2))
        });

    let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
    let states = health
        .of_application("group:billing")
        .map(|entry| entry.state);
    assert_eq!(states.min(), Some(HealthState::Blocked));
}

#[test]
fn a_fenced_producer_has_one_problem_whichever_requests_fail() {
    let mut snapshot = producer(RefusalKind::Final, &[2], &[]);
    snapshot.connections[0].contact.activity.refusals[0].error = "INVALID_PRODUCER_EPOCH".into();
    let before = only(&snapshot);

    let activity = &mut snapshot.connections[0].contact.activity;
    activity.on_refused(RequestRefusal {
        api: "EndTxn".into(),
        error: "PRODUCER_FENCED".into(),
        ..RequestRefusal::at(ago(1))
    });
    let after = only(&snapshot);
    assert_eq!((after.id, after.subject), (before.id, before.subject));
}

fn silent_client(advertised: &str) -> ClusterSnapshot {
    let mut snapshot = producer(RefusalKind::Final, &[], &[]);
    let history = &mut snapshot.connections[0].contact;
    history.asked[0].api = "Metadata".into();
    (history.dialed, history.isolation) = ("127.0.0.1:9092".into(), None);
    history.told = Some(Arc::new(AdvertisedBrokers {
        at: ago(60),
        addresses: vec![(BrokerId(1), advertised.into())],
    }));
    snapshot
}

#[test]
fn unreachable_brokers_are_a_guess_unless_the_client_wants_to_consume() {
    for (group, label) in [
        (None, "may be cut off"),
        (Some("billing"), "can't reach brokers"),
    ] {
        let mut snapshot = silent_client("kafka:9092");
        let activity = &mut snapshot.connections[0].contact.activity;
        activity.looked_up_groups.extend(group.map(str::to_owned));

        let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
        assert_eq!(health.progress[0].label, label);
        assert_eq!(health.client_verdicts(&snapshot, NOW)[0].label, label);
        let text = only(&snapshot).text;
        assert_eq!(text.contains("nothing to send"), group.is_none());
    }
}

#[test]
fn only_a_warning_that_blocks_a_step_is_shown_as_an_error() {
    use ProblemSeverity::{Error, Warning};
    let mut snapshot = silent_client("kafka:9092");
    with_findings(&mut snapshot, vec![finding("throttled", "payments")]);

    let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
    let shown = health.problems_by_effect();
    assert_eq!(shown[0].kind, UNREACHABLE_BROKERS);
    assert_eq!([shown[0].severity, shown[1].severity], [Error, Warning]);
    assert_eq!(health.problem(&shown[0].id).unwrap().severity, Warning);
}

#[test]
fn a_silent_client_that_was_given_the_address_it_dialed_may_be_idle() {
    for (advertised, state) in [
        ("127.0.0.1:9092", HealthState::Unknown),
        ("kafka:9092", HealthState::Blocked),
    ] {
        let snapshot = silent_client(advertised);
        let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
        assert_eq!(health.client_verdicts(&snapshot, NOW)[0].state, state);
        assert_eq!(health.problems.is_empty(), state == HealthState::Unknown);
    }
}

#[test]
fn metadata_alone_shows_no_direction() {
    for (api, direction) in [
        ("Metadata", None),
        ("InitProducerId", Some(FlowDirection::Write)),
    ] {
        let mut snapshot = producer(RefusalKind::Final, &[], &[]);
        let history = &mut snapshot.connections[0].contact;
        (history.asked[0].api, history.isolation) = (api.into(), None);
        history.activity.missing_topics = vec!["orders".into()];

        let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
        assert_eq!(
            health.direction_of(&health.graph, &health.graph.edges[0]),
            direction
        );
    }
}
