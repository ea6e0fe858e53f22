//! Tests the validation of listener settings: Apache Kafka 4.4's rules, and those that several brokers and klar's own
//! limits add.

use super::*;

fn config(settings: &[(&str, &str)]) -> ClusterConfig {
    let settings = settings.iter();
    ClusterConfig {
        port: 9092,
        settings: settings
            .map(|(n, v)| ((*n).to_owned(), (*v).to_owned()))
            .collect(),
        ..ClusterConfig::temporary()
    }
}

fn plan(settings: &[(&str, &str)]) -> Result<ListenerPlan, String> {
    let plan = ListenerPlan::new(&config(settings), None).map_err(|refused| refused.to_string())?;
    let one = plan.check_ports(&[BrokerId(1)]);
    one.map_err(|refused| refused.to_string())?;
    Ok(plan)
}

/// Formats each listener as `NAME ip:port host:port`, with a star for the inter-broker listener.
fn describe(plan: &ListenerPlan) -> String {
    let words = plan.listeners.iter().map(|listener| {
        let port = match listener.port {
            PortPreference::Exactly(port) => port.to_string(),
            PortPreference::LastOr(port) => format!("{port}+"),
            PortPreference::Above(at) => format!("above {at}"),
            PortPreference::Any => "any".to_owned(),
        };
        let told = listener.advertised.as_ref().map(|advertised| {
            let host = advertised.host.as_deref().unwrap_or("-");
            let port = advertised.first_port;
            format!(
                " {host}:{}",
                port.map_or("-".to_owned(), |port| port.to_string())
            )
        });
        let star = if listener.is_inter_broker { "*" } else { "" };
        let (name, ip) = (&listener.name, listener.ip);
        format!("{name}{star} {ip}:{port}{}", told.unwrap_or_default())
    });
    words.collect::<Vec<_>>().join(", ")
}

#[test]
fn without_settings_the_options_decide_the_listener() {
    assert_eq!(describe(&plan(&[]).unwrap()), "PLAINTEXT* 127.0.0.1:9092+");
}

/// What Testcontainers' `KafkaContainer` sets.
#[test]
fn controller_listener_takes_no_port() {
    let plan = plan(&[
        (
            LISTENERS,
            "PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094",
        ),
        (ADVERTISED, "PLAINTEXT://localhost:32781,BROKER://1fa:9093"),
        (
            PROTOCOL_MAP,
            "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        (INTER_BROKER_LISTENER, "BROKER"),
        (CONTROLLER_LISTENERS, "CONTROLLER"),
    ]);
    let plan = plan.unwrap();
    assert_eq!(
        describe(&plan),
        "PLAINTEXT 0.0.0.0:9092 localhost:32781, BROKER* 0.0.0.0:9093 1fa:9093"
    );
    let three = [1, 2, 3].map(BrokerId);
    let refused = plan.check_ports(&three).unwrap_err().to_string();
    assert!(refused.contains("9092 to 9094 for PLAINTEXT"), "{refused}");
    assert!(refused.contains("--brokers 1"), "{refused}");
}

#[test]
fn advertised_port_fixes_the_bound_port() {
    let told = plan(&[(ADVERTISED, "PLAINTEXT://kafka:9092")]).unwrap();
    assert_eq!(describe(&told), "PLAINTEXT* 127.0.0.1:9092 kafka:9092");
    let any = plan(&[(ADVERTISED, "PLAINTEXT://kafka:0")]).unwrap();
    assert_eq!(describe(&any), "PLAINTEXT* 127.0.0.1:9092+ kafka:-");
}

#[test]
fn advertise_option_adds_an_external_listener() {
    let advertise = ExternalListener {
        host: "host.docker.internal".to_owned(),
        port: 19092,
    };
    let plan = ListenerPlan::new(&config(&[]), Some(&advertise)).unwrap();
    assert_eq!(
        describe(&plan),
        "PLAINTEXT* 127.0.0.1:9092+, EXTERNAL 0.0.0.0:19092 host.docker.internal:-"
    );
    assert!(!plan.is_beyond_loopback());
}

#[test]
fn the_advertised_name_decides_who_is_admitted() {
    use AdmittedPeers::{Everybody, LoopbackAndContainers, ThisMachine};

    for (bound, host, expected) in [
        ("0.0.0.0", "localhost", LoopbackAndContainers),
        ("[::]", "127.0.0.1", LoopbackAndContainers),
        ("0.0.0.0", "host.docker.internal", LoopbackAndContainers),
        ("0.0.0.0", "host.containers.internal", ThisMachine),
        ("192.0.2.1", "localhost", ThisMachine),
        ("0.0.0.0", "laptop.lan", Everybody),
        ("0.0.0.0", "", Everybody),
    ] {
        let [bound, advertised] = [bound, host].map(|host| format!("PLAINTEXT://{host}:9092"));
        let mut plan = plan(&[
            (LISTENERS, bound.as_str()),
            (ADVERTISED, advertised.as_str()),
        ])
        .unwrap();
        assert_eq!(plan.admitted_peers()[PLAINTEXT], expected, "{bound} {host}");

        plan.is_open_to_all = true;
        assert_eq!(plan.admitted_peers()[PLAINTEXT], Everybody);
    }
}

const MAP: (&str, &str) = (PROTOCOL_MAP, "A:PLAINTEXT,B:PLAINTEXT,S:SSL");

/// Invalid settings, and the expected error message.
const REFUSED: &[(&[(&str, &str)], &str)] = &[
    (
        &[(LISTENERS, "PLAINTEXT:9092")],
        "listeners=PLAINTEXT:9092: PLAINTEXT:9092 is not a valid listener; write it as NAME://HOST:PORT",
    ),
    (&[(LISTENERS, "PLAINTEXT://:99999")], "not a valid port"),
    (&[(LISTENERS, "PLAINTEXT://:-1")], "not a valid port"),
    (&[(LISTENERS, "PLAINTEXT://:+1")], "not a valid port"),
    (&[(LISTENERS, "://:1")], "is not a valid listener"),
    (&[(LISTENERS, "PLAINTEXT://a b:1")], "not a valid host name"),
    (&[(LISTENERS, "")], "names no listener"),
    (&[(LISTENERS, "PLAINTEXT://:1,,")], "remove the comma"),
    (
        &[(LISTENERS, "PLAINTEXT://:1,plaintext://:2")],
        "PLAINTEXT occurs twice",
    ),
    (
        &[
            (LISTENERS, "A://:1,B://:1"),
            MAP,
            (INTER_BROKER_LISTENER, "A"),
        ],
        "A and B both have port 1",
    ),
    (&[(LISTENERS, "SSL://:1")], "so it needs a keystore"),
    (
        &[(LISTENERS, "A://:1")],
        "add A:PLAINTEXT to listener.security.protocol.map",
    ),
    (
        &[(LISTENERS, "A://:1"), (PROTOCOL_MAP, "A:TLS")],
        "no security protocol TLS",
    ),
    (
        &[(LISTENERS, "A://:1"), (PROTOCOL_MAP, "A")],
        "A gives no protocol",
    ),
    (
        &[(LISTENERS, "A://:1,B://:2"), MAP],
        "PLAINTEXT does not exist; set it to one of A, B",
    ),
    (
        &[(LISTENERS, "A://:1"), MAP, (INTER_BROKER_LISTENER, "B")],
        "inter.broker.listener.name=B: the inter-broker listener B does not exist",
    ),
    (
        &[(LISTENERS, "C://:1"), (CONTROLLER_LISTENERS, "C")],
        "none for clients",
    ),
    (
        &[(ADVERTISED, "A://kafka:1")],
        "advertised.listeners=A://kafka:1: A is not a listener; the listeners are PLAINTEXT",
    ),
    (
        &[(LISTENERS, "kafka:1"), (ADVERTISED, "kafka:1")],
        "advertised.listeners=kafka:1: kafka:1 is not a valid listener; write it as",
    ),
    (
        &[(ADVERTISED, "PLAINTEXT://0.0.0.0:1")],
        "clients cannot connect to 0.0.0.0",
    ),
    (
        &[
            (LISTENERS, "A://:1,B://:2"),
            MAP,
            (INTER_BROKER_LISTENER, "A"),
            (ADVERTISED, "B://kafka:2"),
        ],
        "must also include the inter-broker listener, A",
    ),
    (
        &[
            (INTER_BROKER_LISTENER, "PLAINTEXT"),
            (INTER_BROKER_PROTOCOL, "PLAINTEXT"),
        ],
        "remove one of them",
    ),
];

#[test]
fn what_is_refused_names_the_setting_the_value_and_the_fix() {
    for (settings, expected) in REFUSED {
        let refused = plan(settings).expect_err(expected);
        assert!(refused.contains(expected), "{settings:?}: {refused}");
    }
}

#[test]
fn port_ranges_must_not_overlap() {
    let map = (PROTOCOL_MAP, "A:PLAINTEXT,B:PLAINTEXT");
    let between = (INTER_BROKER_LISTENER, "A");
    let three = [1, 2, 3].map(BrokerId);
    for (listeners, told, fits) in [
        ("A://:9092,B://:9095", "A://h:9092,B://h:9095", true),
        ("A://:9092,B://:9094", "A://h:9092,B://h:9095", false),
        ("A://:9092,B://:9095", "A://h:9092,B://h:9093", false),
        ("A://:9092,B://:9095", "A://h:9092,B://other:9093", true),
        ("A://:9092,B://:9095", "A://h:9092,B://h:9092", true),
        ("A://:0,B://:0", "A://h:0,B://h:0", true),
        ("A://:65534,B://:1", "A://h:1,B://h:9", false),
    ] {
        let plan = plan(&[(LISTENERS, listeners), (ADVERTISED, told), map, between]);
        let checked = plan.unwrap().check_ports(&three);
        assert_eq!(checked.is_ok(), fits, "{listeners} {told}: {checked:?}");
    }
}
