//! What compose files for Kafka's images rely on: their variables, and the tools of their health checks and init
//! containers. The expected output is that of Apache Kafka 4.4's tools; `tests/clients/containers.rs` compares with
//! those.

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use crate::program::{Klar, command, eventually, fresh_dir};

pub const ONE_BROKER: [&str; 5] = ["--ephemeral", "--port", "0", "--brokers", "1"];

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

/// A command line whose first word is the name that klar is started under, and the directory that holds this name.
pub fn tool_command(line: &str) -> (Command, tempfile::TempDir) {
    let mut words = line.split(' ');
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = dir.path().join(words.next().unwrap());
    std::fs::hard_link(env!("CARGO_BIN_EXE_klar"), &program).unwrap();
    let mut command = Command::new(program);
    command.args(words);
    (command, dir)
}

fn tool(line: &str) -> Output {
    let (mut command, _dir) = tool_command(line);
    command.output().unwrap()
}

/// The exit code and stdout of `kafka-topics.sh`.
fn topics(klar: &Klar, options: &str) -> (i32, String) {
    let bootstrap = &klar.ready.bootstrap;
    let output = tool(&format!(
        "kafka-topics.sh --bootstrap-server {bootstrap} {options}"
    ));
    assert_eq!(text(&output.stderr), "");
    (output.status.code().unwrap(), text(&output.stdout).into())
}

/// Starts klar with these variables, stops it once it is ready, and returns its log.
fn log_of_start(dir: &Path, variables: &[(&str, &str)]) -> String {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut serve = command();
    let serve = serve.args(["serve", "--port", "0", "--brokers", "1", "--data-dir"]);
    let serve = serve.arg(dir).envs(variables.iter().copied());
    let serve = serve.env_remove("KLAR_LOG").stdout(Stdio::piped());
    let mut child = serve.stderr(log.reopen().unwrap()).spawn().unwrap();
    let ready = io::Read::read(child.stdout.as_mut().unwrap(), &mut [0]);
    child.kill().unwrap();
    child.wait().unwrap();
    let log = std::fs::read_to_string(log).unwrap();
    assert_eq!(ready.unwrap(), 1, "{log}");
    log
}

/// An address where nothing listens, for as long as the socket lives.
fn closed_port() -> (Option<tokio::net::TcpSocket>, SocketAddr) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let address = socket.local_addr().unwrap();

    // macOS does not refuse a connection to a bound port, but lets it time out.
    (cfg!(not(target_os = "macos")).then_some(socket), address)
}

#[test]
fn bitnamis_variables_describe_one_broker() {
    let klar = Klar::in_environment(
        &["--ephemeral"],
        &[
            ("KAFKA_CFG_NODE_ID", "0"),
            ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
            (
                "KAFKA_CFG_LISTENERS",
                "PLAINTEXT://127.0.0.1:0,CONTROLLER://:9093",
            ),
            ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:0"),
            ("KAFKA_CFG_NUM_PARTITIONS", "3"),
            ("KAFKA_KRAFT_CLUSTER_ID", "abcdefghijklmnopqrstuv"),
        ],
    );
    assert_eq!(klar.ready.cluster_id, "abcdefghijklmnopqrstuv");
    assert_eq!(topics(&klar, "--create --topic a").0, 0);
    assert!(topics(&klar, "--describe").1.contains("PartitionCount: 3"));
    let snapshot = klar.snapshot();
    assert_eq!(snapshot["listeners"][0]["advertised_host"], "localhost");
    assert_eq!(snapshot["brokers"].as_array().unwrap().len(), 1);
}

#[test]
fn only_the_first_broker_of_a_cluster_starts_and_each_prints_the_service_that_replaces_them() {
    let variables = |id| {
        [
            ("KAFKA_NODE_ID", id),
            ("KAFKA_PROCESS_ROLES", "broker,controller"),
            (
                "KAFKA_CONTROLLER_QUORUM_VOTERS",
                "1@localhost:1,2@localhost:2,3@localhost:3",
            ),
        ]
    };
    let first = log_of_start(fresh_dir().path(), &variables("1"));
    let mut serve = command();
    let serve = serve.arg("serve").args(ONE_BROKER).envs(variables("2"));
    let second = serve.output().unwrap();

    assert_eq!((second.status.code(), text(&second.stdout)), (Some(1), ""));
    for log in [&first, text(&second.stderr)] {
        assert!(
            log.contains("\n    command: [\"--brokers\", \"3\"]\n"),
            "{log}"
        );
        assert!(
            log.contains("KAFKA_CONTROLLER_QUORUM_VOTERS shows a cluster of 3"),
            "{log}"
        );
    }
}

#[test]
fn topics_of_the_variable_exist_when_klar_is_ready_and_keep_their_records() {
    let dir = fresh_dir();
    let path = dir.path().to_str().unwrap();
    let arguments = ["--port", "0", "--brokers", "1", "--data-dir", path];
    let variables = [("KAFKA_CREATE_TOPICS", "orders:2:1,users:1:3:compact")];
    let mut klar = Klar::in_environment(&arguments, &variables);
    let described = topics(&klar, "--describe").1;
    for part in [
        "PartitionCount: 2\tReplicationFactor: 1\tConfigs: min",
        "PartitionCount: 1\tReplicationFactor: 1\tConfigs: cleanup.policy=compact",
    ] {
        assert!(described.contains(part), "{described}");
    }
    klar.ctl_ok(&["produce", "orders", "--value", "kept"]);
    klar.terminate();
    let klar = Klar::in_environment(&arguments, &variables);
    let consumed = klar.ctl_ok(&["consume", "orders"]);
    assert!(consumed.contains("kept"), "{consumed}");
}

#[test]
fn a_new_directory_takes_the_cluster_id_and_an_old_one_keeps_its_own() {
    let dir = fresh_dir();
    log_of_start(dir.path(), &[("CLUSTER_ID", "MkU3OEVBNTcwNTJENDM2Qk")]);
    let log = log_of_start(dir.path(), &[("CLUSTER_ID", "other")]);
    assert!(log.contains("CLUSTER_ID has no effect"), "{log}");
    assert_eq!(
        Klar::on(dir.path()).ready.cluster_id,
        "MkU3OEVBNTcwNTJENDM2Qk"
    );
}

#[test]
fn the_authorizer_of_kafka_3_is_replaced_with_a_warning() {
    let variables = [
        (
            "KAFKA_AUTHORIZER_CLASS_NAME",
            "kafka.security.authorizer.AclAuthorizer",
        ),
        ("KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND", "true"),
    ];
    let log = log_of_start(fresh_dir().path(), &variables);
    assert!(
        log.contains("KAFKA_AUTHORIZER_CLASS_NAME: Kafka 4.0 removed"),
        "{log}"
    );
    let snapshot = Klar::in_environment(&ONE_BROKER, &variables).snapshot();
    assert_eq!(
        snapshot["security"]["authorizer"]["allows_everyone_if_no_acl"],
        true
    );
}

#[test]
fn the_log_names_every_variable_without_effect_and_no_value() {
    let ignored = [
        ("KAFKA_HEAP_OPTS", "a-secret", "not broker configurations"),
        (
            "KAFKA_CFG_ZOOKEEPER_CONNECT",
            "a-secret",
            "not broker configurations",
        ),
        (
            "KAFKA_SSL_KEYMANAGER_ALGORITHM",
            "a-secret",
            "tunes Java's TLS",
        ),
        ("KAFKA_LOG_DIRS", "/a-secret", "uses --data-dir instead"),
        (
            "KAFKA_LISTENERS",
            "PLAINTEXT://a-secret:1",
            "the command line",
        ),
        ("KAFKA_CFG_NUM_PARTITIONS", "2", "another variable"),
        ("KAFKA_LOG_RETENTION_MS", "", "are empty"),
    ];
    let mut variables = ignored.map(|(name, value, _)| (name, value)).to_vec();
    variables.push(("KAFKA_NUM_PARTITIONS", "3"));
    variables.push(("KAFKA_SSL_KEY_PASSWORD", "a-secret"));
    let log = log_of_start(fresh_dir().path(), &variables);
    for (name, _, why) in ignored {
        let lines: Vec<&str> = log.lines().filter(|line| line.contains(name)).collect();
        assert!(
            matches!(lines[..], [line] if line.contains(why)),
            "{name}: {log}"
        );
    }
    assert!(log.contains("environment: KAFKA_NUM_PARTITIONS"), "{log}");
    assert!(log.contains("ssl.key.password has no effect"), "{log}");
    assert!(!log.contains("a-secret"), "{log}");
}

#[test]
fn a_bad_value_is_reported_under_the_name_of_its_variable() {
    for (variable, value, why) in [
        ("KAFKA_NUM_PARTITIONS", "many", "Not a number"),
        (
            "KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE",
            "yes",
            "true or false",
        ),
        (
            "KAFKA_CFG_LISTENERS",
            "A://127.0.0.1:0",
            "no security protocol",
        ),
        (
            "KAFKA_PRINCIPAL_BUILDER_CLASS",
            "my.Builder",
            "cannot load Java classes",
        ),
        (
            "KAFKA_ADVERTISED_LISTENERS",
            "kafka:9092",
            "is not a valid listener",
        ),
        ("KAFKA_ADVERTISED_HOST_NAME", "a b", "not a valid host name"),
        ("KAFKA_CREATE_TOPICS", "a:many:1", "NAME:PARTITIONS"),
        ("KAFKA_CREATE_TOPICS", "a:1:1:squeeze", "cleanup.policy"),
        ("CLUSTER_ID", "a\nb", "one line"),
    ] {
        let mut serve = command();
        // `--port` would override the variables about listeners.
        let is_listener = variable.contains("LISTENERS") || variable.contains("HOST");
        let arguments = &ONE_BROKER[..if is_listener { 1 } else { 5 }];
        let serve = serve.arg("serve").args(arguments).env(variable, value);
        let output = serve.output().unwrap();
        let error = text(&output.stderr).lines().last().unwrap();
        assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), ""));
        assert!(error.starts_with(&format!("klar: {variable}: ")), "{error}");
        assert!(error.contains(why) && !error.contains("--set"), "{error}");
    }
    // A value that an option overrides is not read.
    let arguments = [&ONE_BROKER[..], &["--set", "num.partitions=2"]].concat();
    Klar::in_environment(&arguments, &[("KAFKA_NUM_PARTITIONS", "many")]);
}

#[test]
fn a_setting_that_would_not_keep_the_records_stops_the_start() {
    let home = fresh_dir();
    let volume = home.path().join("volume");
    let refusal = |options: &[&str], variable: Option<&str>| {
        let mut serve = command();
        serve.args(["serve", "--port", "0", "--exit-on-stdin-close"]);
        serve.env("HOME", home.path()).env_remove("XDG_DATA_HOME");
        serve.envs(variable.map(|name| (name, &volume)));
        let output = serve.args(options).output().unwrap();
        assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), ""));
        text(&output.stderr).lines().last().unwrap().to_owned()
    };

    for variable in ["KAFKA_LOG_DIRS", "KAFKA_CFG_LOG_DIR"] {
        let error = refusal(&[], Some(variable));
        assert!(error.starts_with(&format!("klar: {variable}: ")), "{error}");
        assert!(error.contains("--data-dir"), "{error}");
    }
    for (setting, advice) in [
        ("log.dirs=volume", "--data-dir"),
        ("retention.ms=-1", "did you mean log.retention.ms?"),
        ("authorizer.class=a", "did you mean authorizer.class.name?"),
    ] {
        let error = refusal(&["--set", setting], None);
        assert!(error.contains(advice), "{error}");
    }
}

#[test]
fn kafka_topics_prints_and_exits_as_kafkas_does() {
    let klar = Klar::with(&ONE_BROKER);
    let error = |why: &str| (1, format!("Error while executing topic command : {why}\n"));
    let printed = |text: &str| (0, text.to_owned());
    let create = "--create --if-not-exists --topic b --partitions 2 --replication-factor=1 \
                  --config retention.ms=1000 --config cleanup.policy=compact,delete";
    for (options, expected) in [
        ("--list", printed("\n")),
        ("--describe", printed("")),
        (create, printed("Created topic b.\n")),
        (create, printed("")),
        ("--create --topic b", error("Topic 'b' already exists.")),
        ("--create --topic ab", printed("Created topic ab.\n")),
        ("--list", printed("ab\nb\n")),
        ("--list --topic b,c", printed("b\n")),
        ("--list --topic a.*", printed("ab\n")),
        (
            "--describe --topic c",
            error("Topic 'c' does not exist as expected"),
        ),
        ("--describe --topic c --if-exists", printed("")),
        (
            "--create --topic c --partitions 0",
            error("The partitions must be greater than 0"),
        ),
        (
            "--create --if-not-exists --topic c --config x=1",
            error("Unknown topic config name: x"),
        ),
    ] {
        assert_eq!(topics(&klar, options), expected, "{options}");
    }
    let snapshot = klar.snapshot();
    let mut all = snapshot["topics"].as_array().unwrap().iter();
    let id = all.find(|topic| topic["name"] == "b").unwrap()["id"].as_str();
    let partition = |index| {
        format!(
            "\tTopic: b\tPartition: {index}\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n"
        )
    };
    let expected = format!(
        "Topic: b\tTopicId: {}\tPartitionCount: 2\tReplicationFactor: 1\t\
         Configs: cleanup.policy=compact,delete,min.insync.replicas=1,retention.ms=1000\n{}{}",
        id.unwrap(),
        partition(0),
        partition(1)
    );
    assert_eq!(topics(&klar, "--describe --topic b"), printed(&expected));
}

#[test]
fn describe_joins_the_pages_of_a_topic() {
    let page = ["--set", "max.request.partition.size.limit=2"];
    let klar = Klar::with(&[&ONE_BROKER[..], &page].concat());
    assert_eq!(topics(&klar, "--create --topic a --partitions 5").0, 0);
    let described = topics(&klar, "--describe").1;
    assert!(described.contains("PartitionCount: 5"), "{described}");
    assert_eq!(described.lines().count(), 6);
}

#[test]
fn kafka_topics_waits_for_a_broker_that_is_starting() {
    let klar = Klar::with(&ONE_BROKER);
    let target = klar.ready.bootstrap.clone();
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = proxy.local_addr().unwrap();
    // It closes the first five connections, and forwards the others.
    std::thread::spawn(move || {
        for client in proxy.incoming().flatten().skip(5) {
            let broker = TcpStream::connect(&target).unwrap();
            let back = (broker.try_clone().unwrap(), client.try_clone().unwrap());
            for (mut from, mut to) in [(client, broker), back] {
                std::thread::spawn(move || io::copy(&mut from, &mut to));
            }
        }
    });
    let output = tool(&format!(
        "kafka-topics --bootstrap-server {address} --create --topic a"
    ));
    assert_eq!(text(&output.stdout), "Created topic a.\n");
}

#[test]
fn health_checks_succeed_with_enough_brokers_and_fail_without() {
    let klar = Klar::with(&["--ephemeral", "--port", "0", "--brokers", "2"]);
    let open = klar.ready.bootstrap.split(',').next().unwrap();
    let (_socket, closed) = closed_port();
    let closed = closed.to_string();
    let versions = "kafka-broker-api-versions.sh --bootstrap-server";
    for (line, code, error) in [
        (format!("cub kafka-ready -b {open} 2 60"), 0, ""),
        (format!("cub kafka-ready 1 60 -b {closed},{open}"), 0, ""),
        (format!("cub kafka-ready -b {open} 3 1"), 1, "cub: "),
        (
            format!("cub kafka-ready -b {closed} 1 1"),
            1,
            "Timed out after 1 s",
        ),
        (format!("{versions} {closed}"), 1, "Nothing is listening on"),
        (
            format!("kafka-consumer-groups --bootstrap-server {closed} --list --timeout 200"),
            1,
            "",
        ),
        (format!("nc -z {}", open.replace(':', " ")), 0, ""),
        (
            format!("nc -vz -w 60 {}", open.replace(':', " ")),
            0,
            "succeeded",
        ),
        (format!("nc -z {}", closed.replace(':', " ")), 1, ""),
        (format!("nc -zv {}", closed.replace(':', " ")), 1, "failed"),
    ] {
        let output = tool(&line);
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        assert!(said.contains(error), "{line}: {said}");
        assert_eq!(said.is_empty(), error.is_empty(), "{line}: {said}");
    }
    let printed = eventually("both brokers are listed", || {
        let printed = String::from_utf8(tool(&format!("{versions}={open}")).stdout).unwrap();
        (printed.matches("\n)\n").count() == 2).then_some(printed)
    });
    let head = format!("{open} (id: 1 rack: null isFenced: false) -> (\n\tProduce(0): 0 to ");
    assert!(printed.contains(&head), "{printed}");
    assert!(
        printed.contains("\tOffsetDelete(47): 0 [usable: 0],\n"),
        "{printed}"
    );
}

#[test]
fn any_other_option_is_refused_by_its_name() {
    let (_socket, closed) = closed_port();
    let topics = format!("kafka-topics --bootstrap-server {closed}");
    let producer = format!("kafka-console-producer --bootstrap-server {closed} --topic a");
    let consumer = format!("kafka-console-consumer --bootstrap-server {closed} --topic a");
    let groups = format!("kafka-consumer-groups --bootstrap-server {closed} --group g");
    let port = closed.port();
    for (line, code, named) in [
        (
            format!("{topics} --describe --at-min-isr-partitions"),
            1,
            "--at-min-isr-partitions",
        ),
        (format!("{topics} --list --describe"), 1, "--describe"),
        (format!("{topics} --list --partitions 1"), 1, "--partitions"),
        (format!("{topics} --create"), 1, "--topic"),
        (
            format!("kafka-topics.sh --list --zookeeper {closed}"),
            1,
            "--zookeeper",
        ),
        ("kafka-broker-api-versions --all".into(), 1, "--all"),
        (
            format!("{producer} --line-reader my.Reader"),
            1,
            "--line-reader",
        ),
        (format!("{consumer} -zookeeper {closed}"), 1, "--zookeeper"),
        (
            format!("{consumer} --formatter my.Formatter"),
            1,
            "my.Formatter",
        ),
        (format!("{consumer} --offset 1"), 1, "--partition"),
        (
            format!("{groups} --reset-offsets --topic a"),
            1,
            "--to-earliest",
        ),
        (format!("{groups} --delete --topic a"), 1, "--topic"),
        ("kafka-cluster unregister".into(), 1, "unregister"),
        (format!("cub zk-ready {closed} 1"), 2, "zk-ready"),
        (format!("cub kafka-ready -z {closed} 1 1"), 2, "-z"),
        (format!("nc -zu 127.0.0.1 {port}"), 1, "-u"),
    ] {
        assert_refused(&line, code, named);
    }
}

#[test]
fn an_incomplete_or_malformed_option_is_refused_with_what_it_needs() {
    let (_socket, closed) = closed_port();
    let groups = "consumer-groups --group g";
    for (name, options, named) in [
        (groups, "--delete-offsets", "--topic"),
        (groups, "--delete-offsets --topic a --dry-run", "--dry-run"),
        (
            groups,
            "--reset-offsets --topic a --by-duration P1M",
            "PnDTnHnMnS",
        ),
        (
            groups,
            "--reset-offsets --topic a --by-duration 1h",
            "PnDTnHnMnS",
        ),
        (
            "topics",
            "--create --topic a --replica-assignment 1:1",
            "twice",
        ),
        ("configs", "--describe --entity-type users", "users"),
        ("configs", "--alter --topic a", "--add-config"),
        (
            "configs",
            "--alter --entity-type topics --add-config a=1",
            "--entity-name",
        ),
        (
            "configs",
            "--alter --topic a --add-config a=[1,2",
            "KEY=[A,B]",
        ),
        ("get-offsets", "--topic-partitions a:x", "TOPIC:1-3"),
    ] {
        let line = format!("kafka-{name} --bootstrap-server {closed} {options}");
        assert_refused(&line, 1, named);
    }
}

fn assert_refused(line: &str, code: i32, named: &str) {
    let output = tool(line);
    let errors = text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{line}: {errors}");
    assert!(
        errors.contains(named) && errors.contains("This is klar's"),
        "{errors}"
    );
}
