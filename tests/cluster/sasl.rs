//! SASL on sockets: what a failed login and a bare token leave behind, and how klar's own client renews its sessions.

use std::cell::Cell;
use std::io::{Read as _, Write as _};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64_URL;
use klar_connection::ClusterAccess;
use klar_protocol::ApiKey;
use klar_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use klar_protocol::messages::sasl_authenticate::{
    SaslAuthenticateRequest, SaslAuthenticateResponse,
};
use klar_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use klar_protocol::messages::{alter_configs, alter_user_scram_credentials as scram};
use serde_json::{Value, json};

use crate::client::Client;
use crate::program::{Klar, eventually, fresh_dir};
use crate::remote::watcher::Watcher;
use crate::tls::{address, expect_connection};

const JAAS_CONFIG: &str = "listener.name.login.plain.sasl.jaas.config";
const BROKER_RESOURCE: i8 = 4;
const SASL_AUTHENTICATION_FAILED: i16 = 58;

fn start(setting: &str) -> Klar {
    let users = r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="pencil-7";"#;
    Klar::with(&[
        "--ephemeral",
        "--brokers=1",
        "--record",
        "--set=listeners=LOGIN://127.0.0.1:0",
        "--set=listener.security.protocol.map=LOGIN:SASL_PLAINTEXT",
        "--set=inter.broker.listener.name=LOGIN",
        "--set=sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
        &format!("--set={JAAS_CONFIG}={users}"),
        &format!("--set={setting}"),
    ])
}

fn after_handshake(klar: &Klar, version: i16) -> Client {
    let mut client = Client::connect(&address(klar, 0)).unwrap();
    let request = SaslHandshakeRequest {
        mechanism: "PLAIN".to_owned(),
    };
    let response = client.call(ApiKey::SaslHandshake, version, |writer| {
        request.encode(writer, version).unwrap()
    });
    response.unwrap();
    client
}

#[test]
fn a_wrong_password_gets_its_error_and_then_the_close_while_time_is_paused() {
    let klar = start("connection.failed.authentication.delay.ms=20");
    klar.ctl_ok(&["time", "pause"]);
    let mut client = after_handshake(&klar, 1);
    let request = SaslAuthenticateRequest {
        auth_bytes: "\0alice\0pen".into(),
    };
    let response = client.call(ApiKey::SaslAuthenticate, 2, |writer| {
        request.encode(writer, 2).unwrap()
    });
    let response = SaslAuthenticateResponse::decode(&mut response.unwrap(), 2).unwrap();
    assert_eq!(response.error_code, SASL_AUTHENTICATION_FAILED);
    assert_eq!(client.stream.read(&mut [0]).unwrap(), 0);
}

/// Invariant A2.
#[test]
fn a_bare_token_is_not_traced_and_a_jaas_setting_is_not_described() {
    let klar = start("connections.max.reauth.ms=0");
    let mut client = after_handshake(&klar, 0);
    client
        .stream
        .write_all(b"\0\0\0\x0f\0alice\0pencil-7")
        .unwrap();
    let mut reply = [1; 4];
    client.stream.read_exact(&mut reply).unwrap();
    assert_eq!(reply, [0; 4]);
    expect_connection(&klar, "principal", &json!("User:alice"));

    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: "1".to_owned(),
            configuration_keys: Some(vec![JAAS_CONFIG.to_owned()]),
        }],
        include_synonyms: true,
        ..DescribeConfigsRequest::default()
    };
    let response = client.call(ApiKey::DescribeConfigs, 4, |writer| {
        request.encode(writer, 4).unwrap()
    });
    let response = DescribeConfigsResponse::decode(&mut response.unwrap(), 4).unwrap();
    assert!(response.results[0].configs[0].is_sensitive);

    let traced = eventually("the last request is traced", || {
        Some(klar.ctl_ok(&["traffic"])).filter(|traced| traced.contains("DescribeConfigs"))
    });
    assert_eq!(
        klar.ctl_ok(&["traffic", "--json"]).lines().count(),
        2,
        "{traced}"
    );
    let shown = format!(
        "{response:?} {} {}",
        klar.snapshot(),
        klar.ctl_ok(&["export"])
    );
    assert!(!shown.contains("pencil"));
}

/// Invariant A2.
#[test]
fn a_recording_has_the_requests_that_carried_secrets_but_not_the_secrets() {
    let (klar, dir) = (start("connections.max.reauth.ms=0"), fresh_dir());
    let mut client = after_handshake(&klar, 1);
    let login = SaslAuthenticateRequest {
        auth_bytes: "\0alice\0pencil-7".into(),
    };
    let user = scram::AlterUserScramCredentialsRequest {
        upsertions: vec![scram::ScramCredentialUpsertion {
            name: "bob".into(),
            mechanism: 1,
            iterations: 4_096,
            salt: "pencil-salt".into(),
            salted_password: "pencil-8".repeat(4).into(),
        }],
        ..Default::default()
    };
    let setting = alter_configs::AlterConfigsRequest {
        resources: vec![alter_configs::AlterConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: "1".into(),
            configs: vec![alter_configs::AlterableConfig {
                name: "ssl.key.password".into(),
                value: Some("pencil-9".into()),
            }],
        }],
        validate_only: false,
    };
    let responses = [
        client.call(ApiKey::SaslAuthenticate, 2, |to| {
            login.encode(to, 2).unwrap()
        }),
        client.call(ApiKey::AlterUserScramCredentials, 0, |to| {
            user.encode(to, 0).unwrap()
        }),
        client.call(ApiKey::AlterConfigs, 2, |to| setting.encode(to, 2).unwrap()),
    ];
    assert!(responses.iter().all(Result::is_ok));
    let file = dir.path().join("saved.klar");
    eventually("all four requests are saved", || {
        let saved = klar.ctl_ok(&["recording", "save", "--replace", file.to_str().unwrap()]);
        saved.contains(" 4 requests").then_some(())
    });
    let lines = zstd::decode_all(&std::fs::read(file).unwrap()[12..]).unwrap();
    let lines = String::from_utf8(lines).unwrap();
    assert_eq!(lines.matches(r#"{"request_detail":"#).count(), 4);
    assert!(lines.contains(r#""bob""#));
    // The secrets' common start as text, as bytes, in hex and in Base64.
    for secret in [
        "pencil",
        "112,101,110,99,105,108",
        "70656e63696c",
        "70 65 6e 63",
        "cGVuY2ls",
    ] {
        assert!(!lines.contains(secret), "{secret}");
    }
}

/// The most logins that one connection in a snapshot has made.
fn most_logins(value: &Value) -> u64 {
    match value {
        Value::Object(fields) if value["api"] == "SaslAuthenticate" => {
            fields.get("requests").and_then(Value::as_u64)
        }
        Value::Object(fields) => fields.values().map(most_logins).max(),
        Value::Array(all) => all.iter().map(most_logins).max(),
        _ => None,
    }
    .unwrap_or(0)
}

#[test]
fn klars_client_renews_its_session_on_the_same_connection_with_the_newest_token() {
    let (klar, dir) = (start("connections.max.reauth.ms=500"), fresh_dir());
    let (token, config) = (dir.path().join("token"), dir.path().join("client.conf"));
    let write_token = |user: &str| {
        let parts = [json!({"alg": "none"}), json!({"sub": user, "exp": 1e11})];
        let [header, claims] = parts.map(|part| BASE64_URL.encode(part.to_string()));
        std::fs::write(dir.path().join("next"), format!("{header}.{claims}.")).unwrap();
        std::fs::rename(dir.path().join("next"), &token).unwrap();
    };
    write_token("alice");
    let url = format!("file:{}", token.display()).replace('\\', "/");
    let settings = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsocket.connection.setup.timeout.ms=120000";
    std::fs::write(
        &config,
        format!("{settings}\nsasl.oauthbearer.token.endpoint.url={url}"),
    )
    .unwrap();
    // A survey sends requests only while its snapshots are read, which `until` does.
    let survey =
        Watcher::open(ClusterAccess::open(Some(&address(&klar, 0)), Some(&config)).unwrap());

    // The client closes a connection on which a response is missing or out of order, so none was.
    survey.until("one connection has logged in three times", |_| {
        most_logins(&klar.snapshot()) >= 3
    });
    // A connection that opens just after a change has the new user already, so the token keeps changing.
    let changes = Cell::new(0);
    survey.until("a renewal has read the file again", |_| {
        write_token(&format!("user-{}", changes.replace(changes.get() + 1)));
        klar.snapshot()
            .to_string()
            .contains("Cannot change principals")
    });
}
