//! Other machines need a login for the brokers and the schema registry, unless the user asks for `--no-login`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Stdio;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use klar_connection::ClusterAccess;
use klar_testing::PortBlock;
use serde_json::{Value, json};

use crate::http_call::{exchange, status_and_body};
use crate::program::{Klar, command, fresh_dir};
use crate::tls::{KEYS, address, dial, tls_stream};

fn words(options: &str) -> Vec<String> {
    let line = format!("--ephemeral --brokers 1 {options}");
    line.split(' ')
        .map(|word| word.replace("KEYS", KEYS))
        .collect()
}

/// Starts klar, and returns what it has printed on stderr by then.
fn start(options: &str) -> (Klar, String) {
    let dir = fresh_dir();
    let log = dir.path().join("log");
    let mut serve = command();
    serve.arg("serve").args(words(options));
    let klar = Klar::from_command(serve.stderr(fs::File::create(&log).unwrap()));
    (klar, fs::read_to_string(log).unwrap())
}

/// The name, the bound address and the advertised host of each listener.
fn listeners(klar: &Klar) -> Value {
    let snapshot = klar.snapshot();
    let all = snapshot["listeners"].as_array().unwrap().iter();
    all.map(|one| json!([one["name"], one["host"], one["advertised_host"]]))
        .collect()
}

#[test]
fn only_listeners_with_a_login_are_beyond_loopback() {
    // The image starts klar with the same options.
    let open = "--port 0 --listen 0.0.0.0 --advertise kafka.test:0 --set advertised.listeners=PLAINTEXT://localhost:0";
    let (klar, log) = start(&format!("{open} --secure"));
    assert!(!log.contains("need no login"), "{log}");
    let expected = json!([
        ["PLAINTEXT", "127.0.0.1", null],
        ["SECURE", "0.0.0.0", "localhost"],
        ["SECURE_EXTERNAL", "0.0.0.0", "kafka.test"],
    ]);
    assert_eq!(listeners(&klar), expected);
    assert_eq!(
        dial(&klar.ready.bootstrap, "security.protocol=PLAINTEXT"),
        "in"
    );
    let file = klar.dir().join("secure/kcat.conf");
    for address in [1, 2].map(|listener| address(&klar, listener)) {
        for anonymous in [
            "security.protocol=PLAINTEXT",
            "enable.ssl.certificate.verification=false",
        ] {
            assert_ne!(dial(&address, anonymous), "in", "{anonymous}");
        }
        ClusterAccess::open(Some(&address), Some(&file))
            .unwrap()
            .check()
            .unwrap();
    }
    klar.ctl_ok(&["add-broker"]);
    assert_eq!(listeners(&klar), expected);
}

#[test]
fn the_secured_port_lies_100_above_that_of_advertise() {
    let start = |&PortBlock { first, .. }: &PortBlock| {
        let options = format!("--secure --port 0 --advertise kafka.test:{}", first - 100);
        let mut serve = command();
        serve
            .arg("serve")
            .args(words(&options))
            .stderr(Stdio::piped());
        Some((Klar::try_from_command(&mut serve)?, first))
    };
    // An unrelated program may listen within a block.
    let blocks = [(); 3].map(|()| PortBlock::claim());
    let (klar, port) = blocks.iter().find_map(start).expect("klar starts");
    assert_eq!(address(&klar, 2), format!("127.0.0.1:{port}"));
}

#[test]
fn the_registry_requires_a_login() {
    let (klar, _) = start("--secure --port 0 --advertise kafka.test:0 --registry 0");
    let url = klar.ready.registry.as_ref().unwrap();
    let address = url.strip_prefix("https://").unwrap();
    let request = |header: &str| {
        format!("GET /subjects HTTP/1.1\r\nHost: kafka.test\r\n{header}Connection: close\r\n\r\n")
    };
    let unencrypted = exchange(&format!("http://{address}"), &request(""));
    assert_eq!(status_and_body(&unencrypted).0, 400);
    let secure = klar.dir().join("secure");
    let password = fs::read_to_string(secure.join("password")).unwrap();
    let basic = |password: &str| {
        let login = BASE64_STANDARD.encode(format!("app:{password}"));
        format!("Authorization: Basic {login}\r\n")
    };
    for (header, status) in [
        (String::new(), 401),
        (basic("wrong"), 401),
        (basic(&password), 200),
    ] {
        let socket = TcpStream::connect(address).unwrap();
        let mut stream = tls_stream(socket, &secure.join("ca.pem"), rustls::DEFAULT_VERSIONS);
        stream.write_all(request(&header).as_bytes()).unwrap();
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        assert!(line.starts_with(&format!("HTTP/1.1 {status} ")), "{line}");
    }
}

#[test]
fn a_plain_registry_needs_no_login_and_stays_on_loopback() {
    let sasl = "--set=listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0 --set=sasl.enabled.mechanisms=SCRAM-SHA-256";
    for options in ["--secure --port 0 --advertise kafka.test:0", sasl] {
        let (klar, _) = start(&format!("{options} --registry 0 --plain-registry"));
        let url = klar.ready.registry.as_ref().unwrap();
        assert!(url.starts_with("http://127.0.0.1:"), "{url}");
        let request = "GET /subjects HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        assert_eq!(status_and_body(&exchange(url, request)).0, 200);

        // The sentence would name any address beyond loopback.
        klar.ctl_ok(&["registry", "off"]);
        let started = klar.ctl_ok(&["registry", "on", "0"]);
        assert!(
            started.contains("listens on http://127.0.0.1:"),
            "{started}"
        );
    }
}

#[test]
fn the_ready_line_has_the_address_of_each_listener() {
    let (klar, _) = start("--secure-only --port 0 --advertise host.docker.internal:0");
    let expected = json!({
        "PLAINTEXT": klar.ready.bootstrap,
        "SECURE": address(&klar, 1),
        "SECURE_EXTERNAL": address(&klar, 2).replace("127.0.0.1", "host.docker.internal"),
    });
    assert_eq!(json!(klar.ready.listeners), expected);
}

#[test]
fn a_configured_listener_without_a_login_stops_the_start() {
    let own = |protocol: &str, settings: &str| {
        let listeners = format!(
            "listeners=PLAINTEXT://127.0.0.1:0,OWN://0.0.0.0:0 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OWN:{protocol} \
             ssl.keystore.location=KEYS/client.p12 ssl.keystore.password=store-secret {settings}"
        );
        let set = listeners
            .split_whitespace()
            .map(|one| format!(" --set={one}"));
        format!("--secure{}", set.collect::<String>())
    };
    let tokens = "sasl.enabled.mechanisms=SCRAM-SHA-256,OAUTHBEARER";
    for (options, why) in [
        (own("PLAINTEXT", ""), "OWN on 0.0.0.0 requires no login"),
        (
            own("SSL", "ssl.client.auth=requested"),
            "OWN on 0.0.0.0 requires no login",
        ),
        (own("SASL_SSL", tokens), "OWN on 0.0.0.0 accepts unsecured"),
        (
            format!("--secure --port 0 --listen 0.0.0.0 --set=listener.name.secure.{tokens}"),
            "SECURE on 0.0.0.0 accepts unsecured",
        ),
        (
            "--secure --port 0 --advertise kafka.test:65500".to_owned(),
            "no port after 65535",
        ),
    ] {
        let output = command()
            .arg("serve")
            .args(words(&options))
            .output()
            .unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            !output.status.success() && error.contains("--secure: "),
            "{error}"
        );
        assert!(error.contains(why), "{error}");
    }
    for options in [
        own(
            "SSL",
            "ssl.client.auth=required ssl.truststore.location=KEYS/ca.pem",
        ),
        own("SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-256"),
    ] {
        assert_eq!(
            listeners(&start(&options).0)[1],
            json!(["OWN", "0.0.0.0", null])
        );
    }
}

#[test]
fn a_registry_beyond_loopback_is_named_with_its_address_and_its_login() {
    for (option, login) in [(" --no-login", "without"), (" --secure", "with")] {
        let (klar, _) = start(&format!("--port 0 --listen 0.0.0.0 --registry 0{option}"));
        let url = klar.ready.registry.clone().unwrap();
        let address = format!("0.0.0.0:{}", url.rsplit(':').next().unwrap());
        let started = klar.ctl_ok(&["registry", "on"]);
        assert!(
            started.contains(&format!("on {address}, {login} a login")),
            "{started}"
        );
    }
}

/// The error message of a start that must fail.
fn refusal(options: &str, variables: &[(&str, &str)]) -> String {
    let mut serve = command();
    serve.arg("serve").args(words(options));
    let output = serve.envs(variables.iter().copied()).output().unwrap();
    assert!(!output.status.success(), "{options}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn an_option_does_not_replace_a_secured_listener_with_a_plaintext_one() {
    for variable in [
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_LISTENERS", "SSL://127.0.0.1:0"),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
            "PLAINTEXT:SASL_PLAINTEXT",
        ),
    ] {
        for option in [
            "--port 0",
            "--listen ::1",
            "--set advertised.listeners=PLAINTEXT://localhost:0",
        ] {
            let error = refusal(option, &[variable]);
            let expected = format!("klar: {}: --port, --listen or", variable.0);
            assert!(error.contains(&expected), "{option}: {error}");
        }
    }
}

#[test]
fn other_machines_get_in_without_a_login_only_if_the_user_asks_for_it() {
    let tokens = "--set=listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://0.0.0.0:0 --set=sasl.enabled.mechanisms=OAUTHBEARER";
    for (options, remedy) in [
        ("--port 0 --listen 0.0.0.0", "add --secure"),
        ("--port 0 --advertise kafka.test:0", "add --secure"),
        ("--set=listeners=PLAINTEXT://:0", "give it SASL"),
        (tokens, "require signed tokens"),
    ] {
        let error = refusal(options, &[]);
        assert!(
            error.contains(remedy) && error.contains("add --no-login"),
            "{error}"
        );

        let (_klar, log) = start(&format!("{options} --no-login"));
        assert!(log.contains("Clients need no login."), "{log}");
    }
}

#[test]
fn the_images_variable_opens_a_listener_for_localhost_but_does_not_undo_secure() {
    let advertised = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:0");
    let in_image = [advertised, ("KLAR_NO_LOGIN", "true")];
    let options = ["--ephemeral", "--brokers", "1", "--registry", "0"];
    for (variables, is_open) in [(&in_image[..1], false), (&in_image[..], true)] {
        let klar = Klar::in_environment(&options, variables);
        assert_eq!(klar.snapshot()["listens_beyond_loopback"], is_open);
        let started = klar.ctl_ok(&["registry", "on"]);
        assert_eq!(started.contains("without a login"), is_open, "{started}");
    }

    let error = refusal("--secure", &in_image);
    assert!(
        error.contains("PLAINTEXT on 0.0.0.0 requires no login"),
        "{error}"
    );
}

#[test]
#[ignore = "needs Linux with user namespaces, and ip"]
fn a_name_of_this_machine_admits_its_containers_and_no_other_machine() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/exposure.sh");
    for (option, other_machine) in [(None, "closed"), (Some("--no-login"), "served")] {
        let output = std::process::Command::new("unshare")
            .args(["--map-root-user", "--net", "bash", script])
            .arg(env!("CARGO_BIN_EXE_klar"))
            .args(option)
            .output()
            .unwrap();
        let expected = format!("docker0 served served\neth0 {other_machine} {other_machine}\n");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            expected,
            "{output:?}"
        );
    }
}
