//! Listeners with TLS: stores, client certificates, large records, and what a failed handshake or start reports.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klar_connection::{ClusterAccess, certificate_subject, dial_error};
use klar_protocol::ApiKey;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::version::{TLS12, TLS13};
use rustls::{
    AlertDescription, ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    SupportedProtocolVersion,
};
use serde_json::{Value, json};

use crate::client::Client;
use crate::program::{Klar, command, eventually, fresh_dir};

pub const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/access/keys");
const ONE_BROKER: [&str; 3] = ["--ephemeral", "--brokers", "1"];
/// A certificate for localhost and 127.0.0.1. A value with `@` is the content of that file.
const BROKER_KEY: &str = "ssl.keystore.key=@broker.key ssl.keystore.certificate.chain=@broker.pem";

/// The options that set `name=value` words, with a prefix before each name.
fn set_options(prefix: &str, words: &str) -> Vec<String> {
    let option = |word: &str| match word.split_once("=@") {
        Some((name, file)) => {
            let text = std::fs::read_to_string(format!("{KEYS}/{file}")).unwrap();
            format!("--set={prefix}{name}={text}")
        }
        None => format!("--set={prefix}{}", word.replace("KEYS", KEYS)),
    };
    words.split_whitespace().map(option).collect()
}

/// Starts a broker with one SSL listener for each of `own`, which holds the settings of only that listener.
fn start(shared: &str, own: &[&str]) -> Klar {
    let each = |suffix: &str| {
        let all: Vec<String> = (0..own.len()).map(|at| format!("L{at}{suffix}")).collect();
        all.join(",")
    };
    let (listeners, map) = (each("://127.0.0.1:0"), each(":SSL"));
    let mut options = set_options(
        "",
        &format!(
            "listeners={listeners} listener.security.protocol.map={map} inter.broker.listener.name=L0 {shared}"
        ),
    );
    for (at, words) in own.iter().enumerate() {
        options.extend(set_options(&format!("listener.name.l{at}."), words));
    }
    let options = options.iter().map(String::as_str);
    Klar::with(&options.chain(ONE_BROKER).collect::<Vec<_>>())
}

pub fn address(klar: &Klar, listener: usize) -> String {
    let port = &klar.snapshot()["listeners"][listener]["ports"][0]["opened"];
    format!("127.0.0.1:{port}")
}

/// Connects with klar's own client. Returns `in`, or the name of the failure.
pub fn dial(address: &str, words: &str) -> String {
    let dir = fresh_dir();
    let file = dir.path().join("client.conf");
    let words = format!("security.protocol=SSL socket.connection.setup.timeout.ms=120000 {words}");
    let keys = KEYS.replace('\\', "/");
    std::fs::write(&file, words.replace(' ', "\n").replace("KEYS", &keys)).unwrap();
    match ClusterAccess::open(Some(address), Some(&file))
        .unwrap()
        .check()
    {
        Ok(()) => "in".to_owned(),
        Err(error) => dial_error(&error).unwrap().failure.name.clone(),
    }
}

/// Waits until the doctor has a connection whose field `key` is `wanted`.
pub fn expect_connection(klar: &Klar, key: &str, wanted: &Value) {
    fn has(value: &Value, key: &str, wanted: &Value) -> bool {
        match value {
            Value::Object(fields) if fields.get(key) == Some(wanted) => true,
            Value::Object(fields) => fields.values().any(|one| has(one, key, wanted)),
            Value::Array(all) => all.iter().any(|one| has(one, key, wanted)),
            _ => false,
        }
    }
    eventually(&format!("{key} is {wanted}"), || {
        has(&klar.snapshot(), key, wanted).then_some(())
    });
}

fn tls_client<S: Read + Write>(socket: S) -> Client<StreamOwned<ClientConnection, S>> {
    let ca = Path::new(KEYS).join("ca.pem");
    Client {
        stream: tls_stream(socket, &ca, rustls::DEFAULT_VERSIONS),
    }
}

/// A connection to `localhost` that trusts this CA and has no certificate of its own.
pub fn tls_stream<S: Read + Write>(
    socket: S,
    ca: &Path,
    versions: &[&'static SupportedProtocolVersion],
) -> StreamOwned<ClientConnection, S> {
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(ca).unwrap())
        .unwrap();
    #[allow(deprecated, reason = "klar has no other provider")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(versions);
    let config = config
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connection = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap());
    StreamOwned::new(connection.unwrap(), socket)
}

#[test]
fn every_kind_of_keystore_serves_tls() {
    let stores = [
        (BROKER_KEY, json!(["localhost", "127.0.0.1"])),
        (
            "ssl.keystore.key=@broker.key ssl.keystore.certificate.chain=@broker-v1.pem",
            json!(["localhost"]),
        ),
        (
            "ssl.keystore.key=@client-aes.key ssl.keystore.certificate.chain=@client.pem",
            json!(["alice"]),
        ),
        ("ssl.keystore.location=KEYS/client.jks", json!(["alice"])),
        (
            "ssl.keystore.location=KEYS/client-java.p12 ssl.key.password=",
            json!(["alice"]),
        ),
        (
            "ssl.keystore.location=KEYS/client-ec.p12 ssl.key.password= ssl.keystore.type=PKCS12",
            json!(["bob"]),
        ),
    ];
    let shared = "ssl.keystore.password=store-secret ssl.key.password=key-secret";
    let klar = start(shared, &stores.each_ref().map(|(words, _)| *words));
    let snapshot = klar.snapshot();
    for (at, (words, names)) in stores.iter().enumerate() {
        let security = &snapshot["listeners"][at]["security"];
        assert_eq!(
            (&security["protocol"], &security["certificate_names"]),
            (&json!("SSL"), names)
        );
        // Most of these certificates are not for this host. The handshake's signature is verified nevertheless.
        let outcome = dial(
            &address(&klar, at),
            "enable.ssl.certificate.verification=false",
        );
        assert_eq!(outcome, "in", "{words}");
    }
    let shown = snapshot.to_string() + &klar.ctl_ok(&["export"]);
    for secret in ["store-secret", "key-secret", "PRIVATE KEY"] {
        assert!(!shown.contains(secret), "{secret}");
    }
}

#[test]
fn a_listener_advertises_its_host_name_if_the_certificate_lacks_the_address() {
    let words = format!(
        "listeners=BOTH://localhost:0,NAME://localhost:0 listener.security.protocol.map=BOTH:SSL,NAME:SSL \
         inter.broker.listener.name=BOTH {BROKER_KEY} listener.name.name.ssl.keystore.key=@broker.key \
         listener.name.name.ssl.keystore.certificate.chain=@broker-v1.pem"
    );
    let options = set_options("", &words);
    let options = options.iter().map(String::as_str);
    let klar = Klar::with(&options.chain(ONE_BROKER).collect::<Vec<_>>());

    let snapshot = klar.snapshot();
    assert_eq!(snapshot["listeners"][0]["advertised_host"], Value::Null);
    assert_eq!(snapshot["listeners"][1]["advertised_host"], "localhost");
}

fn start_with_client_certificates() -> Klar {
    start(
        &format!("{BROKER_KEY} ssl.truststore.password=store-secret ssl.client.auth=required"),
        &[
            "ssl.truststore.location=KEYS/trust.jks ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U",
            "ssl.truststore.location=KEYS/trust.p12 ssl.client.auth=requested",
            "ssl.truststore.certificates=@ca.pem ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            "ssl.client.auth=none ssl.enabled.protocols=TLSv1.3",
            "ssl.client.auth=none ssl.keystore.certificate.chain=@broker-elsewhere.pem",
        ],
    )
}

#[test]
fn client_certificates_are_verified_and_each_failed_handshake_is_explained() {
    let klar = start_with_client_certificates();
    let alice = "ssl.certificate.location=KEYS/client.pem ssl.key.location=KEYS/client.key";
    let version_1 = alice.replace("client.pem", "client-v1.pem");
    let bob = "ssl.keystore.location=KEYS/client-ec.p12 ssl.keystore.password=store-secret";
    let expired =
        "ssl.certificate.location=KEYS/broker-expired.pem ssl.key.location=KEYS/broker.key";
    let rejected = |why: &str| json!({"failure": "client_certificate_rejected", "why": why});
    let rejecting = |alert: &str| json!({"failure": "certificate_rejected", "alert": alert, "server_name": null});
    let unknown_ca = "it was issued by \"bob\", which is not among the configured CA certificates";
    #[rustfmt::skip]
    let cases = [
        (0, alice, Value::Null),
        (0, &version_1, Value::Null),
        (1, "", Value::Null),
        (2, &version_1, Value::Null),
        (0, "", json!({"failure": "client_certificate_missing"})),
        (1, bob, rejected(unknown_ca)),
        (0, expired, rejected("it expired at 2021-01-01T00:00:00Z")),
        (3, "security.protocol=PLAINTEXT", json!({"failure": "plaintext_on_tls_port"})),
        (4, "", rejecting("CertificateUnknown")),
    ];
    for (listener, words, failure) in cases {
        let outcome = dial(
            &address(&klar, listener),
            &format!("ssl.ca.location=KEYS/ca.pem {words}"),
        );
        assert_eq!(
            outcome == "in",
            failure.is_null(),
            "{listener} {words}: {outcome}"
        );
        if !failure.is_null() {
            expect_connection(&klar, "login_failure", &failure);
        }
    }
    expect_connection(&klar, "principal", &json!("User:CN=alice"));
    expect_connection(&klar, "principal", &json!("User:ALICE"));
    let version_1_2 = "ssl.ca.location=KEYS/ca.pem ssl.enabled.protocols=TLSv1.2";
    assert_ne!(dial(&address(&klar, 3), version_1_2), "in");
    expect_connection(&klar, "failure", &json!("tls_failed"));
}

#[test]
fn a_client_certificate_of_version_1_may_come_from_an_intermediate_ca() {
    let klar = start(
        &format!("{BROKER_KEY} ssl.client.auth=required"),
        &[
            "ssl.truststore.location=KEYS/more-cas.pem",
            "ssl.truststore.location=KEYS/more-namesake-cas.pem",
        ],
    );
    for version in ["TLSv1.2", "TLSv1.3"] {
        let client = format!(
            "ssl.ca.location=KEYS/ca.pem ssl.enabled.protocols={version} \
             ssl.certificate.location=KEYS/broker-v1-chain.pem ssl.key.location=KEYS/broker.key"
        );
        assert_eq!(dial(&address(&klar, 0), &client), "in");
        assert_ne!(dial(&address(&klar, 1), &client), "in");
    }
    expect_connection(&klar, "principal", &json!("User:CN=localhost"));
    expect_connection(&klar, "failure", &json!("client_certificate_rejected"));
}

#[test]
fn a_client_without_a_certificate_gets_an_alert_that_its_version_of_tls_has() {
    let klar = start(
        BROKER_KEY,
        &["ssl.client.auth=required ssl.truststore.location=KEYS/ca.pem"],
    );
    for (version, alert) in [
        (&TLS12, AlertDescription::BadCertificate),
        (&TLS13, AlertDescription::CertificateRequired),
    ] {
        let socket = TcpStream::connect(&klar.ready.bootstrap).unwrap();
        let mut stream = tls_stream(socket, &Path::new(KEYS).join("ca.pem"), &[version]);
        let error = stream.read(&mut [0]).unwrap_err();
        let cause = error.get_ref().and_then(|inner| inner.downcast_ref());
        assert_eq!(cause, Some(&rustls::Error::AlertReceived(alert)), "{error}");
    }
}

#[test]
fn a_client_that_does_not_know_the_ca_is_reported_with_its_alert() {
    let key = "ssl.keystore.key=@broker.key ssl.keystore.certificate.chain=@broker-p384-sha512.pem";
    let klar = start(key, &[""]);
    let mut client = tls_client(TcpStream::connect(&klar.ready.bootstrap).unwrap());
    assert!(client.call(ApiKey::ApiVersions, 0, |_| {}).is_err());
    let failure = json!({"failure": "certificate_rejected", "alert": "UnknownCA", "server_name": "localhost"});
    expect_connection(&klar, "login_failure", &failure);
}

/// Pauses after every MiB that it reads, so that the broker finds its socket full.
struct SlowSocket {
    socket: TcpStream,
    bytes_since_pause: usize,
}

impl Read for SlowSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes_since_pause > 1 << 20 {
            self.bytes_since_pause = 0;
            std::thread::sleep(Duration::from_millis(20));
        }
        let read = self.socket.read(buffer)?;
        self.bytes_since_pause += read;
        Ok(read)
    }
}

impl Write for SlowSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn large_records_reach_a_slow_consumer_and_ctl_needs_no_certificate() {
    let klar = start(&format!("{BROKER_KEY} message.max.bytes=16000000"), &[""]);
    klar.ctl_ok(&["topics", "create", "t"]);
    klar.ctl_ok(&["produce", "t", "--value", "first"]);
    assert!(klar.ctl_ok(&["consume", "t"]).contains("first"));
    let socket = Client::connect(&klar.ready.bootstrap).unwrap().stream;
    let mut client = tls_client(SlowSocket {
        socket,
        bytes_since_pause: 0,
    });
    // The sizes lie around those of a TLS record, the broker's buffers and the socket's.
    let sizes = [1, 16_384, 65_536, 600_000, 7_000_000];
    let values = sizes.map(|size: usize| (0..size).map(|at| (at % 251) as u8).collect::<Vec<u8>>());
    for value in &values {
        client.produce("t", value).unwrap();
    }
    let read = client.read_all("t").into_iter().map(|(_, value)| value);
    assert!(read.skip(1).eq(values));
}

#[test]
fn a_subject_is_written_as_java_writes_it() {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    for (kind, value) in [
        (DnType::CountryName, "DE"),
        (DnType::OrganizationName, "Müller, Sons + Co"),
        (DnType::OrganizationalUnitName, " a=b #1 "),
        (
            DnType::from_oid(&[0, 9, 2342, 19_200_300, 100, 1, 25]),
            "example",
        ),
        (DnType::CommonName, "x\\\"<;>"),
        (DnType::from_oid(&[1, 2, 840, 113_549, 1, 9, 1]), "a@b"),
    ] {
        params.distinguished_name.push(kind, value);
    }
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    assert_eq!(
        certificate_subject(certificate.der()).unwrap(),
        r#"1.2.840.113549.1.9.1=#0c03614062,CN=x\\\"\<\;\>,DC=example,OU=\ a\=b \#1\ ,O=Müller\, Sons \+ Co,C=DE"#
    );
}

#[test]
fn protection_that_cannot_be_provided_stops_the_start_and_no_secret_is_quoted() {
    let jks = "ssl.keystore.location=KEYS/client.jks ssl.keystore.password=store-secret";
    #[rustfmt::skip]
    let cases = [
        ("", "", "ssl.keystore.location: the listener SSL uses TLS, so it needs a keystore"),
        ("", "ssl.keystore.location=KEYS/none", "ssl.keystore.location: cannot read"),
        ("", "ssl.keystore.location=KEYS/ca.pem", "holds no private key"),
        ("", "ssl.keystore.location=@broker.key", "this is a file name"),
        (jks, "listener.name.ssl.ssl.keystore.password=a-secret", "listener.name.ssl.ssl.keystore.password: it does not open"),
        (jks, "", "ssl.key.password: it is needed"),
        (jks, "ssl.keystore.type=PKCS11", "klar reads JKS, PKCS12 and PEM"),
        (BROKER_KEY, "ssl.keystore.key=@client.key", "does not belong to the certificate"),
        (BROKER_KEY, "ssl.enabled.protocols=TLSv1.1", "klar needs TLSv1.2 or TLSv1.3"),
        (BROKER_KEY, "ssl.cipher.suites=TLS_RSA_WITH_RC4_128_MD5", "TLS_AES_256_GCM_SHA384"),
        (BROKER_KEY, "listener.name.ssl.ssl.client.auth=yes", "ssl.client.auth"),
        (BROKER_KEY, "listener.name.ssl.principal.builder.class=My", "cannot load Java classes"),
        (BROKER_KEY, "create.topic.policy.class.name=My", "cannot load Java classes"),
        (BROKER_KEY, "max.connections.per.ip.overrides=a:5,b:0", "does not limit connections by address"),
        (BROKER_KEY, "delegation.token.secret.key=a-secret", "no delegation tokens"),
        (BROKER_KEY, "ssl.key.password=${file:/a-secret:key}", "no config providers"),
    ];
    for (store, words, expected) in cases {
        let only = "listeners=SSL://127.0.0.1:0 security.inter.broker.protocol=SSL";
        let options = set_options("", &format!("{only} {store} {words}"));
        let output = command()
            .arg("serve")
            .args(ONE_BROKER)
            .args(options)
            .output()
            .unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            !output.status.success() && error.contains(expected),
            "{words}: {error}"
        );
        assert!(
            !error.contains("-secret") && !error.contains("BEGIN"),
            "{error}"
        );
    }
}

#[test]
fn security_settings_cannot_change_while_klar_runs() {
    let klar = start(BROKER_KEY, &[""]);
    for name in [
        "listener.name.l0.ssl.keystore.password",
        "listener.name.l0.plain.sasl.jaas.config",
    ] {
        let configs = vec![(name.to_owned(), Some("a-secret".to_owned()))];
        let change = serde_json::to_string(&klar::inspect::Command::AlterBrokers { configs });
        let error = String::from_utf8(klar.ctl(&["run", &change.unwrap()]).stderr).unwrap();
        assert!(error.contains("only when it starts"), "{error}");
        assert!(!(error + &klar.snapshot().to_string()).contains("a-secret"));
    }
}

#[test]
fn a_start_files_keystore_is_beside_it_or_else_in_the_working_directory() {
    let dir = fresh_dir();
    let (project, tests) = (dir.path(), dir.path().join("tests"));
    std::fs::create_dir(&tests).unwrap();
    std::fs::copy(format!("{KEYS}/client.p12"), tests.join("keys.p12")).unwrap();
    let serve = |location: &str| {
        let text = format!(
            "[settings]\nlisteners = 'PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0'\n\
             'ssl.keystore.password' = 'store-secret'\n'ssl.keystore.location' = '{location}'"
        );
        std::fs::write(tests.join("tls.toml"), text).unwrap();
        let mut serve = command();
        serve.args(["serve", "--start=tests/tls.toml"]);
        serve.args(ONE_BROKER).current_dir(project);
        serve
    };

    for location in ["keys.p12", "tests/keys.p12"] {
        let klar = Klar::from_command(&mut serve(location));
        assert_eq!(klar.ready.listeners["SSL"], address(&klar, 1));

        // The setting cannot change while klar runs, so it must count as applied.
        let respelled = tests.join("../tests/tls.toml");
        klar.ctl_ok(&["apply", respelled.to_str().unwrap()]);
        klar.ctl_ok(&["reset", "--yes"]);
    }

    let error = String::from_utf8(serve("none.p12").output().unwrap().stderr).unwrap();
    let tried = klar_os::absolute(&tests).unwrap().join("none.p12");
    let expected = format!("cannot read {}", tried.display());
    assert!(error.contains(&expected), "{error}");
}
