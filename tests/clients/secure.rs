//! Every client over SASL_SSL and with a client certificate while a broker is killed, and Kafka's own tools with the files
//! of `klar --secure`.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::broker::{self, BROKERS, ClusterUnderTest};
use crate::driver::DriverProcess;
use crate::install;

const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/access/keys");
/// Each client, with a mode of its producer that waits for all replicas.
const CLIENTS: [(&str, &str); 8] = [
    ("kcat", "idempotent"),
    ("confluent", "idempotent"),
    ("kafka_python", "idempotent"),
    ("java", "idempotent"),
    ("franz", "idempotent"),
    ("sarama", "idempotent"),
    ("kafka_go", "acks-all"),
    ("kafkajs", "default"),
];
/// The records that each client has acknowledged before the kill, and again after it.
const RECORDS: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(300);

pub fn bootstrap(klar: &ClusterUnderTest) -> String {
    let ports = klar.snapshot()["listeners"][1]["ports"].clone();
    let ports = ports.as_array().unwrap().iter();
    let addresses = ports.map(|port| format!("127.0.0.1:{}", port["opened"]));
    addresses.collect::<Vec<_>>().join(",")
}

/// One client that writes numbered records to a topic of its name, and reads them back.
struct SecuredClient<'a> {
    name: &'a str,
    bootstrap: &'a str,
    driver: DriverProcess,
    sent: usize,
    acked: BTreeSet<String>,
    deadline: Instant,
}

impl SecuredClient<'_> {
    /// Sends records until `count` more are acknowledged. A client may report an error while a leader changes.
    fn send(&mut self, count: usize) {
        let wanted = self.acked.len() + count;
        while self.acked.len() < wanted {
            self.sent += 1;
            let value = self.sent.to_string();
            let response = self
                .driver
                .execute(&format!("send\t{value}"))
                .expect(self.name);
            if response == "ok" {
                self.acked
                    .insert(value.bytes().map(|byte| format!("{byte:02x}")).collect());
            }
            assert!(Instant::now() < self.deadline, "{}: {response}", self.name);
        }
    }

    /// Reads the topic until it has seen every acknowledged record.
    fn read_back(&mut self) {
        let (name, bootstrap) = (self.name, self.bootstrap);
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("read");
        let command = format!(
            "read\t{bootstrap}\t{name}\t0\tearliest\t0\t{}",
            file.display()
        );
        loop {
            let response = self.driver.execute(&command).expect(name);
            let text = fs::read_to_string(&file).unwrap_or_default();
            let read: BTreeSet<&str> = text
                .lines()
                .filter_map(|line| line.split('\t').nth(4))
                .collect();
            if response == "ok" && self.acked.iter().all(|value| read.contains(value.as_str())) {
                return;
            }
            assert!(
                Instant::now() < self.deadline,
                "{name}: {response}: {read:?}"
            );
        }
    }
}

/// All clients write and read at once. Broker 2 leads all their partitions when it is killed.
fn every_client_survives_a_kill(klar: &ClusterUnderTest, login: &Path) {
    let bootstrap = &bootstrap(klar);
    for (name, _) in CLIENTS {
        install::home(name);
        klar.ctl_ok(&[
            "topics",
            "create",
            name,
            "--partitions",
            "1",
            "--replication-factor",
            "3",
        ]);
        // This fails if broker 2 leads already.
        klar.ctl(&["elect", &format!("{name}-0"), "2"]);
    }
    let (ready, is_killed) = (AtomicUsize::new(0), AtomicBool::new(false));
    let deadline = Instant::now() + TIMEOUT;
    let run = |name: &str, mode: &str| {
        let mut command = install::driver(name);
        command
            .env("KLAR_TEST_LOGIN", login)
            .env("KCAT_CONFIG", login.join("kcat.conf"));
        let mut driver = DriverProcess::from_command(name, &mut command);
        let opened = driver.execute(&format!("open\t{bootstrap}\t{name}\t{mode}"));
        assert_eq!(opened.as_deref(), Some("ok"), "{name}");
        let mut client = SecuredClient {
            name,
            bootstrap,
            driver,
            sent: 0,
            acked: BTreeSet::new(),
            deadline,
        };
        client.send(RECORDS);
        client.read_back();
        ready.fetch_add(1, Ordering::SeqCst);
        while !is_killed.load(Ordering::SeqCst) {
            client.send(1);
            client.read_back();
        }
        client.send(RECORDS);
        client.read_back();
        println!(
            "{name}: {} sent, {} acknowledged and read back",
            client.sent,
            client.acked.len()
        );
    };
    std::thread::scope(|scope| {
        let run = &run;
        let threads = CLIENTS.map(|(name, mode)| scope.spawn(move || run(name, mode)));
        let has_failed = || threads.iter().any(|thread| thread.is_finished());
        while ready.load(Ordering::SeqCst) < CLIENTS.len() && !has_failed() {
            std::thread::sleep(Duration::from_millis(100));
        }
        let snapshot = klar.snapshot();
        klar.ctl_ok(&["kill", "2"]);
        is_killed.store(true, Ordering::SeqCst);
        let mut topics = snapshot["topics"].as_array().unwrap().iter();
        assert!(
            topics.all(|topic| topic["name"] == "__consumer_offsets"
                || topic["partitions"][0]["leader"] == 2)
        );
    });
}

#[test]
fn every_client_logs_in_over_sasl_ssl_and_loses_nothing() {
    let klar = ClusterUnderTest::start_with_options("secure-sasl", BROKERS, &[], &["--secure"]);
    every_client_survives_a_kill(&klar, &klar.logs.join("secure"));
}

#[test]
fn every_client_shows_a_certificate_and_loses_nothing() {
    let login = broker::scratch().join("secure-login");
    fs::create_dir_all(&login).unwrap();
    let key = |name: &str| fs::read_to_string(format!("{KEYS}/{name}")).unwrap();
    let librdkafka = format!(
        "security.protocol=SSL\nssl.ca.location={KEYS}/ca.pem\n\
         ssl.certificate.location={KEYS}/client.pem\nssl.key.location={KEYS}/client.key\n"
    );
    let java = format!(
        "security.protocol=SSL\nssl.truststore.location={KEYS}/trust.jks\nssl.keystore.location={KEYS}/client.jks\n\
         ssl.keystore.password=store-secret\nssl.key.password=key-secret\n"
    );
    let copies = ["ca.pem", "client.pem", "client.key"].map(|name| (name, key(name)));
    let written = [
        ("kcat.conf", librdkafka.clone()),
        ("librdkafka.properties", librdkafka),
        ("client.properties", java),
    ];
    for (name, text) in copies.into_iter().chain(written) {
        fs::write(login.join(name), text).unwrap();
    }
    let klar = ClusterUnderTest::start(
        "secure-certificate",
        BROKERS,
        &[
            "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
            "ssl.client.auth=required",
            &format!("ssl.truststore.location={KEYS}/ca.pem"),
            &format!("ssl.keystore.key={}", key("broker.key")),
            &format!("ssl.keystore.certificate.chain={}", key("broker.pem")),
        ],
    );
    every_client_survives_a_kill(&klar, &login);
}

/// Runs a program with this input. Returns whether it succeeded, and all that it printed.
fn run_program(command: &mut Command, input: &str) -> (bool, String) {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let output = child.wait_with_output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&printed).into_owned(),
    )
}

fn kcat(config: &Path, arguments: &str, input: &str) -> (bool, String) {
    install::home("kcat");
    run_program(
        Command::new("kcat")
            .arg("-F")
            .arg(config)
            .args(arguments.split(' ')),
        input,
    )
}

#[test]
fn kcat_works_with_the_generated_file() {
    let klar = ClusterUnderTest::start_with_options("secure-kcat", 1, &[], &["--secure"]);
    let config = klar.logs.join("secure/kcat.conf");
    let (is_sent, printed) = kcat(&config, "-P -t orders", "bike-17\n");
    assert!(is_sent, "{printed}");
    let (_, printed) = kcat(&config, "-C -e -t orders", "");
    assert!(printed.contains("bike-17"), "{printed}");
}

#[test]
fn kafkas_tools_manage_users_acls_and_quotas_with_the_generated_file() {
    let klar = ClusterUnderTest::start_with_options("secure-tools", 1, &[], &["--secure"]);
    let (bootstrap, files) = (bootstrap(&klar), klar.logs.join("secure"));
    let tool = |class: &str, arguments: &str, input: &str| {
        let mut command = install::tool(class);
        command
            .args(["--bootstrap-server", &bootstrap, "--command-config"])
            .arg(files.join("client.properties"));
        let (is_done, printed) = run_program(command.args(arguments.split(' ')), input);
        assert!(is_done, "{class} {arguments}: {printed}");
        printed
    };
    let configs = |arguments: &str| {
        tool(
            "org.apache.kafka.tools.ConfigCommand",
            &format!("--entity-type users --entity-name bob {arguments}"),
            "",
        )
    };
    let acls = |arguments: &str| tool("org.apache.kafka.tools.AclCommand", arguments, "");
    tool(
        "org.apache.kafka.tools.ConsoleProducer",
        "--topic orders",
        "bike-17\n",
    );
    let read = "--topic orders --from-beginning --max-messages 1";
    assert!(tool("org.apache.kafka.tools.consumer.ConsoleConsumer", read, "").contains("bike-17"));

    configs("--alter --add-config SCRAM-SHA-512=[password=bob-secret]");
    configs("--alter --add-config producer_byte_rate=100000");
    let described = configs("--describe");
    assert!(
        described.contains("SCRAM-SHA-512=iterations=4096")
            && described.contains("producer_byte_rate=100000"),
        "{described}"
    );
    let password = fs::read_to_string(files.join("password")).unwrap();
    let text = fs::read_to_string(files.join("kcat.conf")).unwrap();
    let bob = broker::scratch().join("secure-bob.conf");
    fs::write(
        &bob,
        text.replace("username=app", "username=bob")
            .replace(&password, "bob-secret"),
    )
    .unwrap();

    acls("--add --allow-principal User:bob --producer --topic orders");
    assert!(acls("--list --topic orders").contains("principal=User:bob, host=*, operation=WRITE"));
    let (is_sent, printed) = kcat(&bob, "-P -t orders", "x\n");
    assert!(is_sent, "{printed}");
    let (_, printed) = kcat(&files.join("kcat.conf"), "-P -t orders", "x\n");
    assert!(printed.contains("Topic authorization failed"), "{printed}");
    acls("--remove --force --allow-principal User:bob --producer --topic orders");
    assert!(!acls("--list").contains("User:bob"));
}
