//! Several listeners over real sockets: clients of each work through it alone, whatever happens to the brokers.

use std::net::TcpListener;
use std::process::Stdio;

use klar_protocol::ApiKey;
use klar_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use klar_protocol::messages::produce::ProduceResponse;
use klar_testing::PortBlock;

use crate::client::{Client, produce_request, serving_leader};
use crate::program::{Klar, LONGER_SESSION, command, eventually};

/// What each client writes.
const RECORDS: usize = 40;
const EPHEMERAL: [&str; 3] = ["--ephemeral", "--durability", "memory"];

/// The metadata from the broker at an address; `None` if the broker stops meanwhile.
fn metadata(at: &str) -> Option<MetadataResponse> {
    let request = MetadataRequest {
        topics: None,
        ..MetadataRequest::default()
    };
    let mut client = Client::connect(at).ok()?;
    let answer = client.call(ApiKey::Metadata, 12, |writer| {
        request.encode(writer, 12).unwrap();
    });
    Some(MetadataResponse::decode(&mut answer.ok()?, 12).unwrap())
}

/// The broker addresses that are advertised to a client connected at `at`.
fn advertised(at: &str) -> Vec<String> {
    let brokers = metadata(at).expect("it answers").brokers.into_iter();
    brokers.map(|b| format!("{}:{}", b.host, b.port)).collect()
}

/// The open ports of a listener, by broker.
pub fn ports(klar: &Klar, listener: usize) -> Vec<u64> {
    let shown = klar.snapshot()["listeners"][listener]["ports"].clone();
    let ports = shown.as_array().unwrap().iter();
    ports.map(|port| port["opened"].as_u64().unwrap()).collect()
}

/// Produces a record to the current leader, found through any broker that responds.
fn write(addresses: &[String], value: &[u8]) {
    eventually("an acknowledged record", || {
        let answer = addresses.iter().find_map(|at| metadata(at))?;
        let mut topics = answer.topics.iter();
        let topic = topics.find(|topic| topic.name.as_deref() == Some("orders"))?;
        let leader = topic.partitions.first()?.leader_id;
        let leader = answer.brokers.iter().find(|b| b.node_id == leader)?;
        let leader = format!("{}:{}", leader.host, leader.port);
        assert!(
            addresses.contains(&leader),
            "{leader} is none of {addresses:?}"
        );
        let request = produce_request("orders", value);
        let answer = Client::connect(&leader)
            .ok()?
            .call(ApiKey::Produce, 9, |w| {
                request.encode(w, 9).unwrap();
            });
        let answer = ProduceResponse::decode(&mut answer.ok()?, 9).unwrap();
        (answer.responses[0].partition_responses[0].error_code == 0).then_some(())
    });
}

/// Asserts that every record written under this name is present at least once.
fn assert_written(at: &str, name: &str) {
    let read = eventually("a leader", || {
        let leader = Client::connect(at).unwrap().try_leader("orders")?;
        Client::connect(&leader).ok()?.try_read_all("orders")
    });
    for n in 0..RECORDS {
        let value = format!("{name} {n}").into_bytes();
        assert!(read.iter().any(|(_, there)| *there == value), "{name} {n}");
    }
}

#[test]
fn two_clients_use_two_listeners_while_a_broker_dies_returns_and_another_joins() {
    let klar = Klar::with(
        &[
            &EPHEMERAL[..],
            &["--brokers", "3", "--set", "default.replication.factor=3"],
            &[
                "--set",
                "listeners=PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.1:0",
            ],
            &[
                "--set",
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT",
            ],
            &[
                "--set",
                "advertised.listeners=PLAINTEXT://127.0.0.1:0,OTHER://localhost:0",
            ],
            &[LONGER_SESSION],
        ]
        .concat(),
    );
    let at = |host: &str, listener| -> Vec<String> {
        let ports = ports(&klar, listener).into_iter();
        ports.map(|port| format!("{host}:{port}")).collect()
    };
    let (first, second) = (at("127.0.0.1", 0), at("localhost", 1));
    assert_eq!(advertised(&first[1]), first);
    assert_eq!(advertised(&second[2]), second);
    Client::connect(&first[0])
        .unwrap()
        .auto_create_topic("orders");

    // Each client knows the addresses of its own listener alone.
    let through = |addresses: Vec<String>, name: &'static str| {
        std::thread::spawn(move || {
            for n in 0..RECORDS {
                write(&addresses, format!("{name} {n}").as_bytes());
            }
        })
    };
    let clients = [
        through(first.clone(), "one"),
        through(second.clone(), "other"),
    ];
    let leader = serving_leader(&first[0], "orders");
    let leader = first.iter().position(|at| *at == leader).unwrap();
    let broker = (leader + 1).to_string();
    klar.ctl_ok(&["kill", &broker]);
    for client in clients {
        client.join().unwrap();
    }
    let alive = (leader + 1) % 3;
    eventually("the dead broker is left out", || {
        (advertised(&second[alive]).len() == 2).then_some(())
    });
    assert!(!advertised(&second[alive]).contains(&second[leader]));

    klar.ctl_ok(&["restart", &broker]);
    klar.ctl_ok(&["add-broker"]);
    let (first, second) = (at("127.0.0.1", 0), at("localhost", 1));
    assert_eq!(first.len(), 4);
    for (all, listener) in [(&first, "the first"), (&second, "the second")] {
        eventually(listener, || (advertised(&all[3]) == *all).then_some(()));
    }
    for name in ["one", "other"] {
        assert_written(&second[alive], name);
    }
}

/// As Testcontainers starts Apache Kafka's image, on ports of this machine.
#[test]
fn variables_of_kafkas_image_describe_one_broker() {
    let klar = Klar::in_environment(
        &EPHEMERAL,
        &[
            (
                "KAFKA_LISTENERS",
                "PLAINTEXT://127.0.0.1:0,BROKER://127.0.0.1:0,CONTROLLER://:9094",
            ),
            (
                "KAFKA_ADVERTISED_LISTENERS",
                "PLAINTEXT://localhost:32781,BROKER://127.0.0.1:0",
            ),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            ("KAFKA_PROCESS_ROLES", "broker,controller"),
            ("KAFKA_NODE_ID", "1"),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9094"),
            ("KAFKA_NUM_PARTITIONS", "3"),
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
        ],
    );
    let plaintext = format!("127.0.0.1:{}", ports(&klar, 0)[0]);
    assert_eq!(advertised(&plaintext), ["localhost:32781"]);
    let broker = format!("127.0.0.1:{}", ports(&klar, 1)[0]);
    assert_eq!(advertised(&broker), [broker.as_str()]);
    assert_eq!(klar.ready.bootstrap, broker);
    // klar's own clients work, though nothing listens at the advertised port.
    klar.ctl_ok(&["produce", "orders", "--value", "v"]);
    let snapshot = klar.snapshot();
    assert_eq!(snapshot["brokers"].as_array().unwrap().len(), 1);
    let partitions = snapshot["topics"][0]["partitions"].as_array().unwrap();
    assert_eq!(partitions.len(), 3);
}

#[test]
fn command_line_overrides_the_environment() {
    let variables = [
        ("KAFKA_LISTENERS", "PLAINTEXT://:1"),
        ("KAFKA_NUM_PARTITIONS", "3"),
    ];
    let arguments = ["--port", "0", "--set", "num.partitions=2"];
    let klar = Klar::in_environment(&[&EPHEMERAL[..], &arguments].concat(), &variables);
    let settings = klar.snapshot()["brokers"][0]["settings"].clone();
    let mut settings = settings.as_array().unwrap().iter();
    assert!(settings.any(|one| one[0] == "num.partitions" && one[1] == "2"));
}

/// The error message of a failed start.
fn start_error(arguments: &[&str]) -> String {
    let mut serve = command();
    let serve = serve.arg("serve").args(EPHEMERAL).args(arguments);
    let output = serve.output().unwrap();
    assert!(!output.status.success(), "{arguments:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn external_listener_advertises_its_host_and_fails_if_its_port_is_taken() {
    let taken = TcpListener::bind("0.0.0.0:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let advertise = format!("host.docker.internal:{port}");
    let said = start_error(&["--port", "0", "--brokers", "1", "--advertise", &advertise]);
    assert!(
        said.contains("listener EXTERNAL of broker 1 cannot bind"),
        "{said}"
    );

    let advertise = ["--port", "0", "--advertise", "host.docker.internal:0"];
    let klar = Klar::with(&[&EPHEMERAL[..], &advertise].concat());
    let ports = ports(&klar, 1);
    let first = format!("127.0.0.1:{}", ports[0]);
    let expected = ports
        .iter()
        .map(|port| format!("host.docker.internal:{port}"));
    assert_eq!(advertised(&first), expected.collect::<Vec<_>>());
    let bootstrap: Vec<&str> = klar.ready.bootstrap.split(',').collect();
    assert_eq!(advertised(bootstrap[0]), bootstrap);
    assert_eq!(klar.snapshot()["listens_beyond_loopback"], false);
}

#[test]
fn broker_is_not_added_if_its_ports_would_overlap() {
    let start = |&PortBlock { first, .. }: &PortBlock| {
        let second = first + 1;
        let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{first},A://127.0.0.1:{second}");
        let map = "listener.security.protocol.map=A:PLAINTEXT,PLAINTEXT:PLAINTEXT";
        let mut serve = command();
        serve.arg("serve").args(EPHEMERAL).stderr(Stdio::piped());
        Klar::try_from_command(serve.args(["--brokers", "1", "--set", &listeners, "--set", map]))
    };
    // An unrelated program may listen within a block.
    let blocks = [(); 3].map(|()| PortBlock::claim());
    let klar = blocks.iter().find_map(start).expect("klar starts");
    let output = klar.ctl(&["add-broker"]);
    assert!(!output.status.success());
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("leave 2 ports for each"), "{said}");
}

#[test]
fn overlapping_port_ranges_are_rejected_with_advice() {
    let said = start_error(&["--set", "listeners=PLAINTEXT://:9092,SSL://:9093"]);
    assert!(said.contains("so it needs a keystore"), "{said}");
    let map = "listener.security.protocol.map=A:PLAINTEXT,PLAINTEXT:PLAINTEXT";
    let listeners = "listeners=PLAINTEXT://127.0.0.1:9092,A://127.0.0.1:9093";
    let said = start_error(&["--brokers", "3", "--set", listeners, "--set", map]);
    assert!(said.contains("leave 3 ports for each"), "{said}");
}
