//! `klar --secure`, and the container images' variables for secured listeners.

use std::fs;
use std::path::{Path, PathBuf};

use klar_connection::ClusterAccess;
use klar_protocol::messages::produce::ProduceResponse;
use klar_protocol::request::RequestHeader;
use klar_protocol::{ApiKey, WireWriter};
use serde_json::{Value, json};

use crate::client::{Client, produce_request};
use crate::listeners::ports;
use crate::program::{Klar, command, fresh_dir};
use crate::tls::{KEYS, address, dial, expect_connection};

fn log_in(file: &Path) {
    ClusterAccess::open(None, Some(file))
        .unwrap()
        .check()
        .unwrap();
}

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join("secure").join(name)).unwrap()
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let files = |path: PathBuf| {
        if path.is_dir() {
            files_below(&path)
        } else {
            vec![path]
        }
    };
    entries
        .flat_map(files)
        .filter(|path| path.is_file())
        .collect()
}

#[test]
fn the_generated_files_log_in_and_survive_a_restart_with_another_host() {
    let dir = fresh_dir();
    let (dir, secure) = (dir.path(), dir.path().join("secure"));
    let options = [
        "--secure",
        "--port",
        "0",
        "--brokers",
        "1",
        "--data-dir",
        dir.to_str().unwrap(),
    ];
    let mut klar = Klar::with(&options);
    for name in ["client.properties", "librdkafka.properties", "kcat.conf"] {
        log_in(&secure.join(name));
    }
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let mode = |path: &PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&secure), 0o700);
        assert_eq!(mode(&secure.with_file_name("broker-1")), 0o700);
        assert!(files_below(&secure).iter().map(mode).eq([0o600; 6]));
    }
    let snapshot = klar.snapshot();
    let security = &snapshot["listeners"][1]["security"];
    assert_eq!(security["mechanisms"].as_array().unwrap().len(), 3);
    assert!(Path::new(security["client_files"]["kcat_config"].as_str().unwrap()).is_file());
    assert_eq!(
        snapshot["security"]["authorizer"]["allows_everyone_if_no_acl"],
        true
    );
    klar.ctl_ok(&["add-broker"]);
    assert_eq!(ports(&klar, 1).len(), 2);
    let before = ["ca.pem", "password"].map(|name| read(dir, name));
    klar.terminate();

    let mut klar = Klar::with(
        &[
            &options[..],
            &["--set", "advertised.listeners=PLAINTEXT://kafka.test:0"],
        ]
        .concat(),
    );
    assert_eq!(["ca.pem", "password"].map(|name| read(dir, name)), before);
    let names = klar.snapshot()["listeners"][1]["security"]["certificate_names"].clone();
    assert_eq!(
        names,
        json!([
            "host.docker.internal",
            "kafka.test",
            "localhost",
            "127.0.0.1",
            "::1"
        ])
    );
    assert!(read(dir, "kcat.conf").contains("bootstrap.servers=kafka.test:"));
    klar.terminate();

    fs::copy(
        format!("{KEYS}/broker-ca-expired.pem"),
        secure.join("ca.pem"),
    )
    .unwrap();
    fs::copy(format!("{KEYS}/broker.key"), secure.join("ca.key")).unwrap();
    let _klar = Klar::with(&options);
    log_in(&secure.join("client.properties"));
    assert_eq!(read(dir, "password"), before[1]);
}

/// Invariant A2.
#[test]
fn the_password_is_nowhere_but_in_the_generated_files() {
    let (dir, outside) = (fresh_dir(), fresh_dir());
    let log = outside.path().join("log");
    let place = ["--data-dir", dir.path().to_str().unwrap()];
    let mut serve = command();
    serve
        .args(["serve", "--secure", "--port", "0", "--brokers", "1"])
        .args(place)
        .env("KLAR_LOG", "trace");
    let mut klar = Klar::from_command(serve.stderr(fs::File::create(&log).unwrap()));
    let password = read(dir.path(), "password");
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        for (suffix, is_right) in [("", true), ("x", false)] {
            let text = read(dir.path(), "kcat.conf").replace("SCRAM-SHA-512", mechanism);
            let file = outside.path().join("client.conf");
            fs::write(
                &file,
                text.replace(&password, &format!("{password}{suffix}")),
            )
            .unwrap();
            let outcome = ClusterAccess::open(None, Some(&file)).unwrap().check();
            assert_eq!(outcome.is_ok(), is_right, "{mechanism}: {outcome:?}");
        }
    }
    expect_connection(&klar, "principal", &json!("User:app"));
    // A recording consists of snapshots.
    let mut shown = ["snapshot", "events", "doctor", "findings", "export"]
        .map(|name| klar.ctl_ok(&[name]))
        .concat();
    let requests = klar.ctl_ok(&["traffic", "--json", "--api", "SaslAuthenticate"]);
    assert_ne!(requests, "");
    for request in requests.lines() {
        let id = serde_json::from_str::<Value>(request).unwrap()["id"].to_string();
        shown += &klar.ctl_ok(&["traffic", &id, "--json"]);
    }
    klar.terminate();
    let log = fs::read_to_string(log).unwrap();
    assert!(log.contains("try it: kcat -F "));
    let stored = files_below(dir.path())
        .into_iter()
        .filter(|path| !path.starts_with(dir.path().join("secure")));
    let stored = stored.map(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned());
    let hex: String = password.bytes().map(|byte| format!("{byte:02x}")).collect();
    for text in stored.chain([shown, requests, log, klar.more_output()]) {
        assert!(!text.contains(&password) && !text.contains(&hex) && !text.contains("PRIVATE KEY"));
    }
}

#[test]
fn a_client_id_of_klar_gives_an_application_no_rights() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let klar = Klar::with(&[
        "--ephemeral",
        "--port",
        "0",
        "--brokers",
        "1",
        "--set",
        authorizer,
    ]);
    klar.ctl_ok(&["topics", "create", "t"]);
    for client_id in ["broker-1", "klar-admin"] {
        let header = RequestHeader {
            api_key: ApiKey::Produce,
            api_version: 9,
            correlation_id: 7,
            client_id: Some(client_id.to_owned()),
        };
        let mut writer = WireWriter::new();
        header.encode(&mut writer).unwrap();
        produce_request("t", b"x").encode(&mut writer, 9).unwrap();
        let mut client = Client::connect(&klar.ready.bootstrap).unwrap();
        let response = client.exchange(ApiKey::Produce, 9, &writer.finish_frame().concat());
        let response = ProduceResponse::decode(&mut response.unwrap(), 9).unwrap();
        // TOPIC_AUTHORIZATION_FAILED.
        assert_eq!(response.responses[0].partition_responses[0].error_code, 29);
    }
    expect_connection(&klar, "principal", &json!("User:ANONYMOUS"));
}

const SECURED: [(&str, &str); 3] = [
    ("KAFKA_LISTENERS", "SASL_SSL://127.0.0.1:0"),
    ("KAFKA_SECURITY_INTER_BROKER_PROTOCOL", "SASL_SSL"),
    ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
];

#[test]
fn the_variables_of_apaches_image_secure_a_listener() {
    let dir = fresh_dir();
    let file = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let jaas = r#"KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="bob-secret"; };"#;
    // An absolute path replaces /etc/kafka/secrets.
    let variables = [
        (
            "KAFKA_SSL_KEYSTORE_FILENAME",
            &*format!("{KEYS}/client.jks"),
        ),
        (
            "KAFKA_SSL_KEYSTORE_CREDENTIALS",
            &*file("store", "store-secret\n"),
        ),
        ("KAFKA_SSL_KEY_CREDENTIALS", &*file("key", "key-secret\n")),
        (
            "KAFKA_SSL_TRUSTSTORE_FILENAME",
            &*format!("{KEYS}/trust.jks"),
        ),
        (
            "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
            &*file("trust", "store-secret"),
        ),
        ("KAFKA_LISTENER_NAME_SASL__SSL_SSL_CLIENT_AUTH", "required"),
        (
            "KAFKA_OPTS",
            &*format!(
                "-Xmx1g -Djava.security.auth.login.config={}",
                file("jaas", jaas)
            ),
        ),
    ];
    let klar = Klar::in_environment(
        &["--ephemeral", "--brokers", "1"],
        &[&SECURED[..], &variables].concat(),
    );
    let login = "security.protocol=SASL_SSL enable.ssl.certificate.verification=false sasl.mechanism=PLAIN \
                 sasl.username=bob sasl.password=bob-secret";
    assert_eq!(
        dial(&address(&klar, 0), login),
        "Client certificate required"
    );
    let both = format!(
        "{login} ssl.certificate.location=KEYS/client.pem ssl.key.location=KEYS/client.key"
    );
    assert_eq!(dial(&address(&klar, 0), &both), "in");
    expect_connection(&klar, "principal", &json!("User:bob"));
}

#[test]
fn a_variable_whose_protection_would_be_lost_stops_the_start() {
    for (variable, value, option, why) in [
        (
            "KAFKA_TLS_CLIENT_AUTH",
            "required",
            "--brokers=1",
            "does not understand",
        ),
        (
            "KAFKA_CLIENT_PASSWORDS",
            "a-secret",
            "--brokers=1",
            "one password for each user",
        ),
        (
            "KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH",
            "required",
            "--brokers=1",
            "as `__`",
        ),
        (
            "KAFKA_SSL_KEY_CREDENTIALS",
            "a-secret",
            "--brokers=1",
            "cannot read that file",
        ),
        (
            "KAFKA_OPTS",
            "-Djavax.net.ssl.trustStore=a-secret",
            "--brokers=1",
            "no JVM",
        ),
    ] {
        let mut serve = command();
        serve
            .args(["serve", "--ephemeral", option])
            .envs(SECURED)
            .env(variable, value);
        let output = serve.output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            error.contains(&format!("klar: {variable}: ")) && error.contains(why),
            "{error}"
        );
        assert!(
            !output.status.success() && !error.contains("a-secret"),
            "{error}"
        );
    }
}
