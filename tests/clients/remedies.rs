//! Every remedy of the table works: the real client starts with it, and then writes or receives a record.
//!
//! A driver gets its cases as arguments of tab-separated words: the topic, a name that is also the group, and the settings.
//! The topic says what to start: a `producer`, or a member of the protocol `classic` or `consumer`. It prints each name that works.

use std::fs;
use std::process::Command;

use klar_libraries::{AdvisedClient, ClientSetting};
use klar_model::{ClientLibrary, GroupType};

use crate::broker::{ClusterUnderTest, scratch};
use crate::install;

/// A client that waits for ever is ended after this many seconds.
const TIME_LIMIT: &str = "600";

fn cases(library: ClientLibrary) -> Vec<Vec<String>> {
    use ClientSetting::*;
    let mut cases = Vec::new();
    for &setting in ClientSetting::ALL {
        let topics: &[&str] = match setting {
            Linger | AcksAll | Idempotence | DeliveryTimeout | Murmur2 | TransactionTimeout
            | TransactionalId => &["producer"],
            _ if library.has_consumer_protocol() => &["classic", "consumer"],
            _ => &["classic"],
        };
        for &topic in topics {
            let protocol = if topic == "consumer" {
                GroupType::Consumer
            } else {
                GroupType::Classic
            };
            let settings = AdvisedClient { library, protocol }.examples(setting);
            if !settings.is_empty() {
                cases.push(
                    [
                        vec![topic.to_owned(), format!("{topic}-{setting:?}")],
                        settings,
                    ]
                    .concat(),
                );
            }
        }
    }
    cases
}

/// The program that starts a Go library with each case.
fn go_program(library: ClientLibrary) -> String {
    let calls = cases(library).into_iter().map(|case| {
        let (names, settings) = (
            format!("{:?}, {:?}", case[0], case[1]),
            case[2..].join(", "),
        );
        match library {
            ClientLibrary::FranzGo => format!("franz({names}, {settings})\n"),
            ClientLibrary::Sarama => {
                let changes = case[2..].join("; config.");
                format!(
                    "startSarama({names}, func(config *sarama.Config) {{ config.{changes} }})\n"
                )
            }
            _ if case[0] == "producer" => {
                format!("kafkaGoWriter({names}, &kafka.Writer{{{settings}}})\n")
            }
            _ => format!("kafkaGoReader({names}, kafka.ReaderConfig{{{settings}}})\n"),
        }
    });

    let template = fs::read_to_string(install::drivers().join("remedies/driver.go")).unwrap();
    template.replace("// CASES", &calls.collect::<String>())
}

/// `package` is the installation that has the library.
fn driver(library: ClientLibrary, package: &str, bootstrap: &str) -> Command {
    let (home, drivers) = (install::home(package), install::drivers());
    let mut command = Command::new("timeout");
    command.arg(TIME_LIMIT).current_dir(&home);

    let python = |module| ["venv/bin/python", "-B", "driver.py", module].to_vec();
    let words = match library {
        ClientLibrary::Java => vec!["java", "-cp", "libs/*", "Driver.java"],
        ClientLibrary::Librdkafka => python("confluent_kafka"),
        ClientLibrary::KafkaPython => python("kafka"),
        ClientLibrary::Aiokafka => python("aiokafka"),
        ClientLibrary::KafkaJs => vec!["env", "NODE_PATH=node_modules", "node", "driver.js"],
        ClientLibrary::FranzGo | ClientLibrary::Sarama | ClientLibrary::KafkaGo => {
            let source = scratch().join(format!("remedies{library:?}.go"));
            fs::write(&source, go_program(library)).unwrap();
            command
                .args(["go", "run", "-mod=readonly"])
                .arg(source)
                .arg(bootstrap);
            command.current_dir(drivers.join("go"));
            return command;
        }
        ClientLibrary::Unknown => unreachable!(),
    };

    for word in words {
        let file = drivers.join("remedies").join(word);
        command.arg(if file.is_file() { file } else { word.into() });
    }
    command
        .arg(bootstrap)
        .args(cases(library).iter().map(|case| case.join("\t")));
    command
}

fn assert_remedies_work(library: ClientLibrary, package: &str) {
    let name = format!("remedies-{library:?}-{package}");
    let cluster = ClusterUnderTest::start(&name, 1, &["group.initial.rebalance.delay.ms=0"]);
    for topic in ["producer", "classic", "consumer"] {
        cluster.ctl_ok(&["topics", "create", topic, "--partitions", "1"]);
        cluster.ctl_ok(&["produce", topic, "--value", "first"]);
    }

    let output = driver(library, package, &cluster.bootstrap)
        .output()
        .unwrap();
    let [working, errors] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    for case in cases(library) {
        assert!(
            working.lines().any(|name| name == case[1]),
            "{case:?}: {errors}"
        );
    }

    // franz-go falls back to the classic protocol without a word.
    for group in cluster.snapshot()["groups"].as_array().unwrap() {
        if let Some((protocol, _)) = group["group"].as_str().unwrap().split_once('-') {
            assert_eq!(group["kind"], protocol, "{group}");
        }
    }
}

macro_rules! libraries {
    ($($test:ident: $library:ident $package:literal;)*) => {
        $(#[test]
        fn $test() {
            assert_remedies_work(ClientLibrary::$library, $package);
        })*
    };
}

libraries! {
    java: Java "java";
    librdkafka: Librdkafka "confluent";
    kafka_python_2: KafkaPython "kafka_python";
    kafka_python_3: KafkaPython "remedies-python";
    aiokafka: Aiokafka "remedies-python";
    franz: FranzGo "franz";
    sarama: Sarama "sarama";
    kafka_go: KafkaGo "kafka_go";
    kafkajs: KafkaJs "kafkajs";
}

#[test]
fn the_command_for_a_kip_848_session_sets_it() {
    let cluster = ClusterUnderTest::start("remedies-session", 1, &[]);
    let client = AdvisedClient {
        library: ClientLibrary::Java,
        protocol: GroupType::Consumer,
    };
    let remedy = client.setting(ClientSetting::SessionTimeout);
    let (_, command) = remedy
        .trim_end_matches(')')
        .split_once("kafka-configs.sh ")
        .unwrap();
    let alter = command
        .replace("ADDRESS", &cluster.bootstrap)
        .replace("=MS", "=50000");
    let describe = format!(
        "--bootstrap-server {} --describe --group GROUP",
        cluster.bootstrap
    );

    let [_, described] = [alter, describe].map(|arguments| {
        let mut tool = install::tool("org.apache.kafka.tools.ConfigCommand");
        let output = tool.args(arguments.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    });
    assert!(
        described.contains("consumer.session.timeout.ms=50000"),
        "{described}"
    );
}
