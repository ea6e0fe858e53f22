//! The schema registry of a cluster with TLS or SASL: whom it lets in, and when it refuses to start.

use std::collections::BTreeMap;

use klar_cluster::{Cluster, ClusterConfig, ClusterError};
use klar_connection::{ConnectionProfile, Passwords};
use klar_model::{Command, Failure, RegistryCommand, SchemaSource, SecurityCommand, UserPassword};
use klar_registry::RegistryClient;
use serde_json::Value;

use crate::http_call::call;

const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/access/keys");
const PLAIN_USERS: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_ana=\"ana's:secret\";";

fn key_file(name: &str) -> String {
    format!("{KEYS}/{name}")
}

/// One broker with one listener, which has every setting that any of the protocols needs.
fn start(protocol: &str, mechanisms: &str, client_auth: &str) -> Cluster {
    start_with_rules(protocol, mechanisms, client_auth, "DEFAULT")
}

fn start_with_rules(protocol: &str, mechanisms: &str, client_auth: &str, rules: &str) -> Cluster {
    let text = |name| std::fs::read_to_string(key_file(name)).unwrap();
    let settings = [
        ("listeners", "L://127.0.0.1:0".to_owned()),
        ("listener.security.protocol.map", format!("L:{protocol}")),
        ("inter.broker.listener.name", "L".to_owned()),
        ("ssl.keystore.key", text("broker.key")),
        ("ssl.keystore.certificate.chain", text("broker.pem")),
        ("ssl.truststore.certificates", text("ca.pem")),
        ("listener.name.l.ssl.client.auth", client_auth.to_owned()),
        ("ssl.principal.mapping.rules", rules.to_owned()),
        ("sasl.enabled.mechanisms", mechanisms.to_owned()),
        (
            "listener.name.l.plain.sasl.jaas.config",
            PLAIN_USERS.to_owned(),
        ),
    ];
    let settings = settings
        .map(|(name, value)| (name.to_owned(), value))
        .into();
    Cluster::start(ClusterConfig {
        brokers: Some(1),
        settings,
        ..ClusterConfig::temporary()
    })
    .unwrap()
}

/// The subjects as a client with these settings sees them, or the name of its failure.
fn subjects(url: &str, settings: &[(&str, &str)]) -> String {
    let ca = key_file("ca.pem");
    let common = [
        ("schema.registry.url", url),
        ("schema.registry.ssl.ca.location", &ca),
    ];
    let settings = common
        .iter()
        .chain(settings)
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let profile = ConnectionProfile {
        connect: "127.0.0.1:1".into(),
        file: None,
        settings: BTreeMap::from_iter(settings),
    };
    let client = RegistryClient::new(profile.access(&Passwords::new()).unwrap().registry.unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    match runtime.block_on(client.overview()) {
        Ok((_, subjects)) => subjects.join(","),
        Err(error) => Failure::from(error).name,
    }
}

/// Starts the registry, and registers the subject `own` with klar's own client.
fn start_registry(cluster: &Cluster) -> Result<String, ClusterError> {
    let url = cluster.start_registry()?;
    let schema = SchemaSource {
        text: "\"int\"".into(),
        ..SchemaSource::default()
    };
    cluster.run(Command::Registry(RegistryCommand::Register {
        subject: "own".into(),
        schema,
    }))?;
    Ok(url)
}

#[test]
fn only_users_of_the_cluster_get_in() -> Result<(), ClusterError> {
    let cluster = start("SASL_SSL", "PLAIN,SCRAM-SHA-256", "none");
    let url = start_registry(&cluster)?;
    let password = UserPassword("bens-secret".into());
    cluster.run(Command::Security(Box::new(SecurityCommand::SetUser {
        name: "ben".into(),
        password,
    })))?;
    assert_eq!(subjects(&url, &[]), "REGISTRY_LOGIN_REQUIRED");
    for (user_info, expected) in [
        ("ana:ana's:secret", "own"),
        ("ben:bens-secret", "own"),
        ("ana:bens-secret", "REGISTRY_LOGIN_FAILED"),
        ("ben:bens-secret2", "REGISTRY_LOGIN_FAILED"),
        ("cleo:bens-secret", "REGISTRY_LOGIN_FAILED"),
        ("ana:", "REGISTRY_LOGIN_FAILED"),
        (":", "REGISTRY_LOGIN_FAILED"),
    ] {
        assert_eq!(
            subjects(&url, &[("basic.auth.user.info", user_info)]),
            expected,
            "{user_info}"
        );
    }
    let (status, body) = call(
        &url.replace("https:", "http:"),
        "GET /subjects",
        &Value::Null,
    );
    assert_eq!(status, 400);
    assert!(
        body["message"].as_str().unwrap().contains("only HTTPS"),
        "{body}"
    );
    let snapshot = format!("{:?}", cluster.snapshot()?);
    assert!(!snapshot.contains("s-secret") && !snapshot.contains("s:secret"));
    Ok(())
}

#[test]
fn without_passwords_the_registry_asks_for_what_the_listener_does() -> Result<(), ClusterError> {
    let (key, certificate) = (key_file("client.key"), key_file("client.pem"));
    let identity = [
        ("schema.registry.ssl.key.location", key.as_str()),
        ("schema.registry.ssl.certificate.location", &certificate),
    ];
    for (client_auth, without_certificate) in
        [("required", "REGISTRY_UNREACHABLE"), ("none", "own")]
    {
        let cluster = start("SSL", "PLAIN", client_auth);
        let url = start_registry(&cluster)?;
        assert_eq!(subjects(&url, &identity), "own");
        assert_eq!(subjects(&url, &[]), without_certificate);
    }
    let cluster = start_with_rules("SSL", "PLAIN", "required", "RULE:^CN=(.*),OU=Nobody$/$1/");
    assert_eq!(
        subjects(&start_registry(&cluster)?, &identity),
        "REGISTRY_UNREACHABLE"
    );
    Ok(())
}

#[test]
fn a_registry_that_would_bypass_the_login_does_not_start() {
    for (protocol, client_auth, why) in [
        ("SASL_PLAINTEXT", "none", "none has a certificate for HTTPS"),
        (
            "SASL_SSL",
            "required",
            "no listener accepts a password alone",
        ),
    ] {
        let error = start(protocol, "PLAIN", client_auth)
            .start_registry()
            .unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}
