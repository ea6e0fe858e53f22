//! When refused requests become a problem and end, and the state that they leave a producer in.

use super::*;
use crate::flow::FlowDirection;
use crate::health::{HealthReport, HealthState};
use crate::runs::RunTracker;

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
        ("no failover ends it", Transitional, &[33, 25, 17, 9, 1], &[], Blocked),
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
fn an_own_consumer_that_stopped_at_a_denial_stays_red_until_it_is_allowed() {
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
    assert_eq!(health.progress[0].state, HealthState::Stopped);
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
    let rule = InjectionRule::error("MESSAGE_TOO_LARGE");
    snapshot.injections = vec![InjectionSnapshot::new(4, rule, ago(9))];
    let text = "2 Produce requests for payments got MESSAGE_TOO_LARGE, which rule 4 injected.";
    assert_eq!(only(&snapshot).text, text);
    snapshot.injections.clear();
    assert_healthy(&snapshot);
}

#[test]
fn a_refusal_ends_when_its_setting_is_changed() {
    for (key, problems) in [("retention.ms", 1), ("max.message.bytes", 0)] {
        let mut snapshot = producer(RefusalKind::Final, &[100], &[]);
        let mut event = created("payments", "");
        Arc::make_mut(&mut event).kind = EventKind::ConfigChanged {
            topic: "payments".into(),
            key: key.into(),
            from: "1".into(),
            to: "2".into(),
            cause: String::new(),
        };
        snapshot.events = vec![event];
        assert_eq!(ids(&snapshot).len(), problems, "{key}");
    }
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
fn a_consumer_that_exits_after_a_refused_join_is_stopped() {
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
    assert_eq!(states.min(), Some(HealthState::Stopped));
}

/// A connection of KafkaJS, which looks up its group and joins it on the same one.
fn join_attempt(
    id: u64,
    program: &str,
    seconds: i64,
    refused_api: Option<&str>,
) -> ConnectionSnapshot {
    let ended = refused_api.map(|_| seconds);
    let mut attempt = runs::of_program(id, (1, program), seconds + 1, ended);
    attempt.client_id = "invoicer".into();

    let activity = &mut attempt.contact.activity;
    activity.on_group_lookup("billing");
    if let Some(api) = refused_api {
        activity.on_group_request("billing");
        activity.on_refused(RequestRefusal {
            api: api.into(),
            error: "INVALID_SESSION_TIMEOUT".into(),
            kind: RefusalKind::Final,
            ..RequestRefusal::at(ago(seconds))
        });
    }
    attempt
}

/// If the id changed, the problem's old id would be held as a second card.
#[test]
fn refused_joins_keep_one_id_during_an_attempt_and_without_a_process() {
    for program in ["invoicer.js", ""] {
        for (api, is_refused, count) in [
            ("JoinGroup", true, 3),
            ("JoinGroup", false, 2),
            ("ConsumerGroupHeartbeat", true, 3),
            ("ConsumerGroupHeartbeat", false, 2),
        ] {
            let attempts = vec![
                join_attempt(1, "invoicer.js", 11, Some(api)),
                join_attempt(2, program, 6, Some(api)),
                join_attempt(3, program, 1, is_refused.then_some(api)),
            ];
            let mut snapshot = runs::tracked(&mut RunTracker::default(), attempts);
            snapshot.groups.clear();

            let problem = only(&snapshot);
            let id = "refused-request/group:billing//INVALID_SESSION_TIMEOUT";
            assert_eq!(problem.id, id, "{program:?}, {api}, {is_refused}");
            let requests = format!("{count} {api}");
            assert!(problem.text.starts_with(&requests), "{}", problem.text);
        }
    }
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

#[test]
fn a_fenced_member_has_one_problem_for_its_heartbeats_and_its_commits() {
    let mut snapshot = system("payments");
    for (api, topic) in [("Heartbeat", None), ("OffsetCommit", Some("payments"))] {
        let activity = &mut snapshot.connections[0].contact.activity;
        activity.on_refused(RequestRefusal {
            api: api.into(),
            topic: topic.map(Into::into),
            error: "FENCED_INSTANCE_ID".into(),
            kind: RefusalKind::Final,
            ..RequestRefusal::at(ago(1))
        });
    }

    assert_eq!(only(&snapshot).kind, "refused-request");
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
fn unreachable_brokers_are_certain_only_for_a_client_that_wants_to_consume() {
    use HealthState::{Blocked, Unknown, Waiting};
    use ProblemSeverity::{Error, Warning};
    let (dialed, other, billing) = ("127.0.0.1:9092", "kafka:9092", Some("billing"));
    #[rustfmt::skip]
    let cases = [
        ("an idle producer", dialed, None, true, Unknown, None),
        ("a tool that is run often", dialed, None, false, Unknown, None),
        ("a producer or a tool", other, None, true, Waiting, Some(Warning)),
        ("a health check", other, None, false, Waiting, Some(Warning)),
        ("a tool for groups", dialed, billing, false, Waiting, Some(Warning)),
        ("port forwarding", dialed, billing, true, Blocked, Some(Error)),
        ("a wrong address", other, billing, false, Blocked, Some(Error)),
    ];
    for (case, advertised, group, stays, state, severity) in cases {
        let mut snapshot = silent_client(advertised);
        let activity = &mut snapshot.connections[0].contact.activity;
        activity.looked_up_groups.extend(group.map(str::to_owned));
        if !stays {
            let mut closed = snapshot.connections.remove(0);
            end(&mut closed, ago(1), "");
            let copy = |id| ConnectionSnapshot {
                id: ConnectionId(id),
                ..closed.clone()
            };
            snapshot.gone = (1..=3).map(copy).collect();
        }

        let health = HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
        let worst = health.problems.first().map(|problem| problem.severity);
        let verdict = &health.client_verdicts(&snapshot, NOW)[0];
        assert_eq!((verdict.state, worst), (state, severity), "{case}");
        if stays {
            let entry = crate::health::worst(health.progress.iter()).unwrap();
            assert_eq!(
                (entry.state, &entry.label),
                (state, &verdict.label),
                "{case}"
            );
        }
    }
}

#[test]
fn a_missing_topic_is_an_error_only_for_a_producer() {
    for (api, severity) in [
        ("ApiVersions", ProblemSeverity::Warning),
        ("InitProducerId", ProblemSeverity::Error),
    ] {
        let mut snapshot = producer(RefusalKind::Final, &[], &[]);
        snapshot.connections[0].contact.asked[0].api = api.into();
        asks_for(&mut snapshot.connections[0], "refunds", 3);
        assert_eq!(only(&snapshot).severity, severity);
    }
}

#[test]
fn kafka_streams_waits_for_a_missing_input_but_not_for_a_topic_that_it_creates() {
    for (topic, is_listed) in [("refunds", true), ("counts-words-repartition", false)] {
        let mut snapshot = producer(RefusalKind::Final, &[], &[]);
        snapshot.connections[0].client_id = "counts-1-StreamThread-1-consumer".into();
        snapshot.connections[0].contact.asked[0].api = "ApiVersions".into();
        asks_for(&mut snapshot.connections[0], topic, 3);

        let problems = HealthReport::of(&snapshot, NOW, DiagnosisScope::External).problems;
        let has_warning = problems
            .iter()
            .any(|problem| problem.kind == "missing-topic");
        assert_eq!(has_warning, is_listed, "{problems:?}");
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

#[test]
fn a_refusal_ends_a_minute_after_its_program() {
    let mut snapshot = producer(RefusalKind::Final, &[0], &[]);
    let mut connection = snapshot.connections.remove(0);
    end(&mut connection, NOW, "");
    snapshot.gone.push(connection);

    let mut monitor = crate::health::HealthMonitor::default();
    for second in 1..=70 {
        snapshot.time = NOW.plus_ms(1_000 * second);
        monitor.observe(&mut snapshot);
        let problems = find_problems(&snapshot, snapshot.time);
        assert_eq!(problems.len(), usize::from(second < 60), "after {second} s");
    }
}
