//! Settings as Apache Kafka 4.4 has them: every name is accepted, described with its type and default, and rejected
//! with the same codes. The expected values come from Kafka's ConfigDefs and from a Kafka broker that got the same
//! requests.

use klar_model::Durability;
use klar_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse,
};
use klar_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use crate::rig::{TestBroker, ask};
use crate::strict::STRICT;

const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

const KAFKA_CONFIGS: &str = include_str!("kafka-4.4-configs.txt");

/// Defaults that differ from Kafka's, because klar's brokers are neighbours in one process. `metadata::configs` says
/// why for each.
const OTHER_DEFAULTS: &[&str] = &[
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "controller.quorum.election.backoff.max.ms",
    "controller.quorum.request.timeout.ms",
    "group.initial.rebalance.delay.ms",
    "max.connections",
];

/// What klar's own options decide, whatever `--set` says.
const DERIVED: &[(&str, &str)] = &[
    ("advertised.listeners", "PLAINTEXT://127.0.0.1:9092"),
    ("broker.id", "1"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("listeners", "PLAINTEXT://127.0.0.1:9092"),
    ("log.dirs", LOG_DIR),
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
];
const LOG_DIR: &str = if cfg!(windows) {
    r"/d\broker-1"
} else {
    "/d/broker-1"
};

struct KafkaConfigDef {
    name: &'static str,
    kind: i8,
    default: Option<&'static str>,
}

/// Kafka's configurations of `broker`, `topic` or `group`.
fn kafka_configs(of: &str) -> Vec<KafkaConfigDef> {
    let lines = KAFKA_CONFIGS.lines().filter(|line| !line.starts_with('#'));
    let known = lines.filter_map(|line| {
        let (whose, rest) = line.split_once(' ').unwrap();
        let (name, rest) = rest.split_once(' ').unwrap();
        let (kind, default) = rest.split_once(' ').unwrap();
        let kinds = [
            "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD",
        ];
        let kind = kinds.iter().position(|known| *known == kind).unwrap();
        (whose == of).then(|| KafkaConfigDef {
            name,
            kind: i8::try_from(kind + 1).unwrap(),
            default: (default != "-").then(|| default.trim_matches('"')),
        })
    });
    known.collect()
}

fn change(
    rig: &mut TestBroker,
    kind: i8,
    of: &str,
    op: i8,
    name: &str,
    value: &str,
) -> (i16, String) {
    let connection = rig.connect();
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: kind,
            resource_name: of.to_owned(),
            configs: vec![AlterableConfig {
                name: name.to_owned(),
                config_operation: op,
                value: Some(value.to_owned()),
            }],
        }],
        ..IncrementalAlterConfigsRequest::default()
    };
    let answer = ask!(
        rig,
        connection,
        IncrementalAlterConfigs,
        1,
        request,
        IncrementalAlterConfigsResponse
    );
    let answer = answer.responses.into_iter().next().unwrap();
    (answer.error_code, answer.error_message.unwrap_or_default())
}

pub fn set(rig: &mut TestBroker, kind: i8, of: &str, name: &str, value: &str) -> i16 {
    change(rig, kind, of, SET, name, value).0
}

fn describe(rig: &mut TestBroker, kind: i8, of: &str) -> Vec<DescribeConfigsResourceResult> {
    let connection = rig.connect();
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: kind,
            resource_name: of.to_owned(),
            configuration_keys: None,
        }],
        include_synonyms: true,
        include_documentation: true,
    };
    let answer = ask!(
        rig,
        connection,
        DescribeConfigs,
        4,
        request,
        DescribeConfigsResponse
    );
    let result = answer.results.into_iter().next().unwrap();
    assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    result.configs
}

/// One configuration as `value source [name=value source …]`.
fn describe_one(rig: &mut TestBroker, kind: i8, of: &str, name: &str) -> String {
    let configs = describe(rig, kind, of);
    let Some(config) = configs.iter().find(|config| config.name == name) else {
        return "none".to_owned();
    };
    let shown = |value: &Option<String>| value.clone().unwrap_or("null".to_owned());
    let synonyms = config.synonyms.iter();
    let synonyms = synonyms.map(|s| format!(" {}={} {}", s.name, shown(&s.value), s.source));
    let synonyms: String = synonyms.collect();
    format!(
        "{} {}{synonyms}",
        shown(&config.value),
        config.config_source
    )
}

#[test]
fn every_broker_configuration_of_kafka_is_accepted_and_described() {
    let known = kafka_configs("broker");
    assert_eq!(known.len(), 382);
    let values = known.iter().map(|known| {
        let value = known.default.unwrap_or(match known.name {
            "process.roles" => "broker",
            "replica.selector.class" => "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            _ => "1",
        });
        (known.name, value)
    });
    let values: Vec<_> = values.collect();
    let mut taken = TestBroker::with(Durability::Os, &values);
    assert!(describe(&mut taken, BROKER, "1").len() >= known.len());
    let described = describe(&mut TestBroker::new(), BROKER, "1");
    for KafkaConfigDef {
        name,
        kind,
        default,
    } in known
    {
        let Some(config) = described.iter().find(|config| config.name == name) else {
            let configs = describe(&mut taken, BROKER, "1");
            assert!(configs.iter().any(|config| config.name == name), "{name}");
            continue;
        };
        assert_eq!(config.config_type, kind, "{name}");
        assert!(!config.documentation.as_ref().unwrap().is_empty(), "{name}");
        let decided = DERIVED.iter().find(|(decided, _)| *decided == name);
        let right = decided.map(|(_, value)| *value).or(default);
        let differs = OTHER_DEFAULTS.contains(&name);
        assert_eq!(
            config.value.as_deref() == right,
            !differs,
            "{name}: {config:?}"
        );
    }
}

#[test]
fn a_strict_broker_has_kafkas_defaults_unless_a_setting_is_given() {
    let usual = describe(&mut TestBroker::new(), BROKER, "1");
    let mut strict = TestBroker::with(Durability::Os, &[STRICT]);
    let mut changed = describe(&mut strict, BROKER, "1");
    changed.retain(|config| config.name != STRICT.0 && !usual.contains(config));
    let changed = changed
        .iter()
        .map(|c| (c.name.as_str(), c.value.as_deref(), c.config_source));

    // The limit on connections is no convenience.
    let mut restored = kafka_configs("broker");
    restored
        .retain(|known| OTHER_DEFAULTS.contains(&known.name) && known.name != "max.connections");
    let restored = restored.iter().map(|known| (known.name, known.default, 5));
    assert_eq!(Vec::from_iter(changed), Vec::from_iter(restored));
    assert_eq!(set(&mut strict, BROKER, "", STRICT.0, "false"), 42);

    let delay = "group.initial.rebalance.delay.ms";
    let mut given = TestBroker::with(Durability::Os, &[(delay, "0"), STRICT]);
    let described = describe_one(&mut given, BROKER, "1", delay);
    assert_eq!(described, format!("0 4 {delay}=0 4 {delay}=3000 5"));
}

#[test]
fn the_intervals_that_a_strict_broker_keeps_are_not_reported_as_ignored() {
    for name in [
        "group.consumer.assignment.interval.ms",
        "group.share.assignment.interval.ms",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    ] {
        assert_eq!(klar_broker::ignored_with_reasons([name], false).len(), 1);
        assert_eq!(klar_broker::ignored_with_reasons([name], true), []);
    }
    let unread = ["group.share.assignor.offload.enable"];
    assert_eq!(klar_broker::ignored_with_reasons(unread, true).len(), 1);
}

#[test]
fn every_topic_configuration_of_kafka_is_accepted_and_described() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[("remote.storage.enable", "false")]);
    for KafkaConfigDef {
        name,
        kind,
        default,
    } in kafka_configs("topic")
    {
        let default = match default {
            Some(default) => {
                let described = describe(&mut rig, TOPIC, "t");
                let config = described.iter().find(|config| config.name == name);
                let config = config.unwrap_or_else(|| panic!("{name}"));
                assert_eq!(config.value.as_deref(), Some(default), "{name}");
                assert_eq!(config.config_type, kind, "{name}");
                default
            }
            None => "1048576",
        };
        assert_eq!(set(&mut rig, TOPIC, "t", name, default), 0, "{name}");
        let set = format!("{default} 1 {name}={default} 1");
        assert!(
            describe_one(&mut rig, TOPIC, "t", name).starts_with(&set),
            "{name}"
        );
    }
}

#[test]
fn throttles_of_a_reassignment_are_kept_and_checked() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let replicas = "leader.replication.throttled.replicas";
    for (value, code) in [
        ("0:1,0:2", 0),
        ("*", 0),
        ("", 0),
        ("none", 40),
        ("*,1:2", 40),
    ] {
        assert_eq!(set(&mut rig, TOPIC, "t", replicas, value), code, "{value}");
    }
    for name in [
        "leader.replication.throttled.rate",
        "follower.replication.throttled.rate",
        "replica.alter.log.dirs.io.max.bytes.per.second",
    ] {
        assert_eq!(set(&mut rig, BROKER, "1", name, "1000"), 0);
        assert_eq!(
            describe_one(&mut rig, BROKER, "1", name),
            format!("1000 2 {name}=1000 2 {name}=9223372036854775807 5")
        );
        assert_eq!(change(&mut rig, BROKER, "1", DELETE, name, "").0, 0);
    }
}

#[test]
fn a_topic_has_no_remote_storage_and_no_contradictions() {
    let mut rig = TestBroker::new();
    rig.create("t", 1, &[]);
    let (code, why) = change(&mut rig, TOPIC, "t", SET, "remote.storage.enable", "true");
    assert_eq!(code, 40);
    assert!(why.starts_with("Tiered Storage functionality is disabled in the broker."));
    assert_eq!(set(&mut rig, TOPIC, "t", "min.compaction.lag.ms", "100"), 0);
    assert_eq!(set(&mut rig, TOPIC, "t", "max.compaction.lag.ms", "50"), 40);
    assert_eq!(set(&mut rig, TOPIC, "t", "compression.gzip.level", "0"), 40);
    assert_eq!(set(&mut rig, TOPIC, "", "retention.ms", "5"), 42);
}

#[test]
fn a_group_has_configurations_within_the_brokers_bounds() {
    let mut rig = TestBroker::new();
    for KafkaConfigDef { name, kind, .. } in kafka_configs("group") {
        let behind = describe(&mut rig, GROUP, "g");
        let Some(config) = behind.into_iter().find(|config| config.name == name) else {
            continue;
        };
        assert_eq!(config.config_type, kind, "{name}");
        let value = config.value.unwrap();
        assert_eq!(set(&mut rig, GROUP, "other", name, &value), 0, "{name}");
    }
    let session = "consumer.session.timeout.ms";
    let default = "group.consumer.session.timeout.ms=45000 5";
    assert_eq!(
        describe_one(&mut rig, GROUP, "g", session),
        format!("45000 5 {default}")
    );
    for (value, why) in [
        (
            "1",
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
        ),
        (
            "100000",
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
        ),
        (
            "x",
            "Invalid value x for configuration consumer.session.timeout.ms: Not a number of type INT",
        ),
    ] {
        let refused = change(&mut rig, GROUP, "g", SET, session, value);
        assert_eq!(refused, (40, why.to_owned()));
    }
    assert_eq!(set(&mut rig, GROUP, "g", session, "50000"), 0);
    assert_eq!(set(&mut rig, GROUP, "g", "no.such", "1"), 40);
    assert_eq!(set(&mut rig, GROUP, "", session, "50000"), 42);
    let mut rig = rig.restart(false);
    let own = format!("50000 8 {session}=50000 8 {default}");
    assert_eq!(describe_one(&mut rig, GROUP, "g", session), own);
}

#[test]
fn brokers_store_custom_configurations_and_hide_their_values() {
    let mut rig = TestBroker::new();
    assert_eq!(set(&mut rig, BROKER, "1", "my.password", "secret"), 0);
    assert_eq!(set(&mut rig, BROKER, "", "my.password", "secret"), 0);
    let shown = "null 2 my.password=null 2 my.password=null 3";
    assert_eq!(describe_one(&mut rig, BROKER, "1", "my.password"), shown);
    assert_eq!(
        describe_one(&mut rig, BROKER, "", "my.password"),
        "null 3 my.password=null 3"
    );
    let configs = describe(&mut rig, BROKER, "1");
    let own = configs.iter().find(|config| config.name == "my.password");
    assert!(own.is_some_and(|own| own.is_sensitive && own.read_only && own.config_type == 0));
    assert_eq!(
        change(&mut rig, BROKER, "1", APPEND, "my.password", "x").0,
        40
    );
    assert_eq!(
        change(&mut rig, BROKER, "1", DELETE, "my.password", "").0,
        0
    );
    let left = describe(&mut rig, BROKER, "");
    let left: Vec<&str> = left.iter().map(|config| &*config.name).collect();
    assert_eq!(left, ["min.insync.replicas", "my.password"]);
}

#[test]
fn broker_configurations_are_refused_with_kafkas_codes() {
    let mut rig = TestBroker::new();
    for (broker, name, value, code, why) in [
        (
            "1",
            "num.partitions",
            "2",
            42,
            "Cannot update these configs dynamically: [num.partitions]",
        ),
        (
            "1",
            "log.retention.ms",
            "x",
            42,
            "Invalid value x for configuration log.retention.ms: Not a number of type LONG",
        ),
        (
            "",
            "min.insync.replicas",
            "0",
            42,
            "Invalid value 0 for configuration min.insync.replicas: Value must be at least 1",
        ),
        (
            "1",
            "min.insync.replicas",
            "2",
            40,
            "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
        ),
        (
            "1",
            "ssl.keystore.password",
            "x",
            42,
            "These security configs can be dynamically updated only per-listener using the listener prefix: [ssl.keystore.password]",
        ),
        (
            "",
            "ssl.client.auth",
            "none",
            42,
            "Cannot update these configs at default cluster level, broker id must be specified: [ssl.client.auth]",
        ),
    ] {
        let refused = change(&mut rig, BROKER, broker, SET, name, value);
        assert_eq!(refused, (code, why.to_owned()), "{name}");
    }
    assert_eq!(
        change(&mut rig, BROKER, "1", DELETE, "num.partitions", "").0,
        0
    );
}

#[test]
fn only_sasl_settings_without_effect_change_while_the_broker_runs() {
    let mut rig = TestBroker::new();
    let relogin = "sasl.kerberos.min.time.before.relogin";
    for (broker, name, value, code) in [
        ("1", relogin, "58000", 0),
        ("1", relogin, "soon", 42),
        ("", relogin, "58000", 42),
        ("1", "sasl.login.refresh.window.factor", "0.7", 0),
        (
            "1",
            "listener.name.plaintext.sasl.kerberos.service.name",
            "kafka",
            0,
        ),
        ("1", "sasl.enabled.mechanisms", "PLAIN", 42),
        (
            "1",
            "listener.name.plaintext.plain.sasl.login.class",
            "My",
            42,
        ),
    ] {
        assert_eq!(set(&mut rig, BROKER, broker, name, value), code, "{name}");
    }
    assert_eq!(
        describe_one(&mut rig, BROKER, "1", relogin),
        format!("58000 2 {relogin}=58000 2 {relogin}=60000 5")
    );
}

#[test]
fn synonyms_are_those_kafka_lists() {
    let started = [("log.retention.hours", "1"), ("log.retention.minutes", "2")];
    let mut rig = TestBroker::with(Durability::Os, &started);
    rig.create("t", 1, &[]);
    assert_eq!(
        describe_one(&mut rig, TOPIC, "t", "retention.ms"),
        "120000 5"
    );
    assert_eq!(
        describe_one(&mut rig, BROKER, "1", "log.retention.ms"),
        "null 5"
    );
    let weaker = "log.retention.minutes=2 4 log.retention.hours=1 4 log.retention.hours=168 5";
    assert_eq!(
        describe_one(&mut rig, BROKER, "1", "log.retention.minutes"),
        format!("2 4 {weaker}")
    );
    assert_eq!(set(&mut rig, BROKER, "1", "log.retention.ms", "5000"), 0);
    let all = format!("5000 2 log.retention.ms=5000 2 {weaker}");
    assert_eq!(describe_one(&mut rig, TOPIC, "t", "retention.ms"), all);
    assert_eq!(describe_one(&mut rig, BROKER, "1", "log.retention.ms"), all);
}

#[test]
fn client_metrics_subscriptions_are_kept() {
    let mut rig = TestBroker::new();
    assert_eq!(set(&mut rig, CLIENT_METRICS, "m", "interval.ms", "50"), 42);
    assert_eq!(set(&mut rig, CLIENT_METRICS, "m", "match", "x=1"), 40);
    assert_eq!(set(&mut rig, CLIENT_METRICS, "m", "no.such", "1"), 42);
    assert_eq!(
        describe_one(&mut rig, CLIENT_METRICS, "m", "interval.ms"),
        "300000 5"
    );
    assert_eq!(set(&mut rig, CLIENT_METRICS, "m", "interval.ms", "5000"), 0);
    let own = "5000 7 interval.ms=5000 7";
    assert_eq!(
        describe_one(&mut rig, CLIENT_METRICS, "m", "interval.ms"),
        own
    );
}
