//! Programs behind Docker Desktop, which all have one address and no process.

use super::runs::{of_program, tracked};
use super::*;
use crate::runs::{RunNames, RunTracker, recent_runs};

fn from_container(id: u64, began_s: i64) -> ConnectionSnapshot {
    let mut connection = of_program(id, (0, ""), began_s, None);
    connection.contact.dialed = "127.0.0.1:9092".into();
    connection.contact.facts.is_from_docker_desktop = true;
    connection
}

fn member(id: u64, began_s: i64, group: &str, member: &str) -> ConnectionSnapshot {
    let mut connection = from_container(id, began_s);
    connection.contact.activity.on_group_request(group);
    connection.contact.facts.sessions = vec![MemberSession {
        group: group.into(),
        member: member.into(),
    }];
    connection
}

fn fetcher(id: u64, began_s: i64) -> ConnectionSnapshot {
    let mut connection = from_container(id, began_s);
    connection.contact.activity.fetched = activity("orders");
    connection
}

fn crash(connection: &mut ConnectionSnapshot) {
    end(connection, ago(5), "");
    let facts = &mut connection.contact.facts;
    facts.abandoned_group_at = facts.sessions.pop().map(|_| ago(5));
}

fn states(snapshot: &ClusterSnapshot) -> Vec<RunState> {
    snapshot.runs.iter().map(|run| run.state).collect()
}

#[test]
fn a_crashed_container_is_disconnected_whichever_connections_were_taken_for_its_own() {
    for crashed in [[0, 2], [0, 3], [1, 2], [1, 3]] {
        let mut connections = vec![
            member(0, 60, "billing", "a"),
            member(1, 60, "shipping", "b"),
            fetcher(2, 59),
            fetcher(3, 59),
        ];
        let mut tracker = RunTracker::default();
        let snapshot = tracked(&mut tracker, connections.clone());
        assert_eq!(states(&snapshot), [RunState::Connected; 2]);
        let fetching_runs = [2, 3].map(|index| snapshot.connections[index].contact.run);
        assert_ne!(fetching_runs[0], fetching_runs[1]);

        for index in crashed {
            crash(&mut connections[index]);
        }
        let snapshot = tracked(&mut tracker, connections);
        let mut expected = [RunState::Connected; 2];
        expected[crashed[0]] = RunState::Disconnected;
        assert_eq!(states(&snapshot), expected, "{crashed:?}");
        assert_eq!(snapshot.runs[crashed[0]].totals.connections, 2);
    }
}

#[test]
fn two_members_of_one_group_are_two_runs_unless_one_is_a_former_member() {
    for (second_member, runs) in [("rdkafka-2", 2), ("former", 1)] {
        let mut snapshot = system("payments");
        let members = &mut group(&mut snapshot).members;
        members.push(GroupMember {
            id: "rdkafka-2".into(),
            ..members[0].clone()
        });
        snapshot.connections = vec![
            member(0, 60, "billing", "rdkafka-1"),
            member(1, 50, "billing", second_member),
        ];

        RunTracker::default().complete_snapshot(&mut snapshot, &|_| false);
        assert_eq!(snapshot.runs.len(), runs, "{second_member}");
    }
}

#[test]
fn a_connection_belongs_to_the_replica_whose_partition_it_fetches() {
    let mut snapshot = system("payments");
    let members = &mut group(&mut snapshot).members;
    members.push(GroupMember {
        id: "rdkafka-2".into(),
        assigned: Vec::new(),
        ..members[0].clone()
    });
    let mut fetching = fetcher(2, 40);
    fetching.contact.facts.fetches.push(PartitionFetches {
        topic: "payments".into(),
        partition: PartitionIndex(0),
        first: FirstFetch {
            at: ago(40),
            offset: Offset(0),
            log: Offset(0)..Offset(50),
            newest_age_ms: None,
        },
        latest: OffsetAt {
            at: ago(40),
            offset: Offset(0),
        },
        first_sent_at: None,
        last_sent: None,
    });
    snapshot.connections = vec![
        member(0, 60, "billing", "rdkafka-1"),
        member(1, 50, "billing", "rdkafka-2"),
        fetching,
    ];

    RunTracker::default().complete_snapshot(&mut snapshot, &|_| false);
    let runs = snapshot
        .connections
        .iter()
        .map(|connection| connection.contact.run.unwrap().0);
    assert_eq!(Vec::from_iter(runs), [1, 2, 1]);
}

#[test]
fn a_producer_is_in_a_consumers_run_only_if_they_have_an_address_of_their_own() {
    for (host, runs) in [("127.0.0.1", 2), ("172.17.0.5", 1)] {
        let mut connections = vec![member(0, 60, "billing", "a"), from_container(1, 50)];
        connections[1].contact.activity.produced = activity("payments");
        for connection in &mut connections {
            connection.peer = format!("{host}:{}", connection.id.0);
        }

        let snapshot = tracked(&mut RunTracker::default(), connections);
        assert_eq!(snapshot.runs.len(), runs, "{host}");
    }
}

#[test]
fn a_client_without_a_name_has_the_same_one_as_a_run_and_as_an_application() {
    let mut producer = from_container(0, 50);
    producer.contact.activity.produced = activity("payments");

    for (connection, name) in [
        (producer, "producer of payments"),
        (fetcher(0, 50), "consumer of orders"),
    ] {
        let snapshot = tracked(&mut RunTracker::default(), vec![connection]);
        let report = crate::health::HealthReport::of(&snapshot, NOW, DiagnosisScope::External);
        let applications = report.graph.applications.iter();
        let connected = applications.filter(|application| !application.connections.is_empty());
        let listed = Vec::from_iter(connected.map(|application| &application.name));
        assert_eq!(listed, [name]);

        let (names, run) = (RunNames::of(&snapshot), &snapshot.runs[0]);
        assert_eq!(names.name(run), name);
        let aliases = names.aliases(run);
        assert!(aliases.contains(&name.to_owned()) && aliases.contains(&run.name));
    }
}

#[test]
fn a_loopback_address_in_a_container_is_reported() {
    for (address, is_problem) in [
        ("127.0.0.1:9092", true),
        ("host.docker.internal:9092", false),
    ] {
        let mut connection = from_container(0, 9);
        connection.contact.asked[0].api = "Metadata".into();
        // kafka-python's first request names no topic.
        if !is_problem {
            connection.contact.facts.on_topic_requested("payments");
        }
        connection.contact.told = Some(Arc::new(AdvertisedBrokers {
            at: ago(9),
            addresses: vec![(BrokerId(1), address.into())],
        }));
        end(&mut connection, ago(8), "");
        let snapshot = tracked(&mut RunTracker::default(), vec![connection]);

        let line = recent_runs(&snapshot, NOW)[0].line();
        assert!(line.contains(address), "{line}");
        let mut problems = find_problems(&snapshot, NOW).into_iter();
        assert_eq!(
            problems.any(|problem| problem.fix.contains("the container itself")),
            is_problem
        );
    }
}
