//! A schema registry's settings, and requests to mock registries with TLS and basic authentication.

use std::io::{self, BufRead as _, BufReader, Read, Write};

use klar_connection::{ConnectionProfile, PasswordKind, Passwords, RegistryAccess, SecretString};
use klar_registry::RegistryClient;
use rustls::StreamOwned;

use crate::mock::{Mock, listen};
use crate::{assert_like, read};

/// Serves the subject `orders` below `/sr` to `alice:a:b@-secret`.
fn serve(stream: impl Read + Write) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head)? > 0 {}
    let (status, body) = match head.split(' ').nth(1) {
        Some("/moved/subjects") => ("307 Temporary Redirect\r\nLocation: /sr/subjects", ""),
        _ if !head.contains("Basic YWxpY2U6YTpiQC1zZWNyZXQ=") => ("401 Unauthorized", ""),
        Some("/sr/subjects") => ("200 OK", r#"["orders"]"#),
        Some("/sr/config") => ("200 OK", r#"{"compatibilityLevel":"FULL"}"#),
        _ => ("404 Not Found", "<html>"),
    };
    // The connection closes after one response, so the client's second request has to connect again.
    write!(
        stream.get_mut(),
        "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    stream.get_mut().flush()
}

fn overview(access: Option<RegistryAccess>) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let text = match runtime.block_on(RegistryClient::new(access.unwrap()).overview()) {
        Ok((level, subjects)) => format!("{} {subjects:?}", level.name()),
        Err(error) => error.to_string(),
    };
    assert!(!text.contains("-secret"), "{text}");
    text
}

const FOUND: &str = r#"FULL ["orders"]"#;

#[test]
fn a_registry_is_called_with_the_configured_login_and_truststore() {
    let plain = listen(|socket| serve(socket));
    let tls = listen(|socket| {
        serve(StreamOwned::new(
            Mock::default().session("broker.pem"),
            socket,
        ))
    });
    let login = "basic.auth.user.info=alice:a:b@-secret";
    for (settings, expected) in [
        (format!("http://{plain}/sr/\n{login}"), FOUND),
        (
            format!("http://{plain}/sr,http://other\nschema.registry.{login}"),
            FOUND,
        ),
        (format!("http://alice:a%3Ab%40-secret@{plain}/sr"), FOUND),
        (
            format!(
                "https://{tls}/sr\n{login}\nschema.registry.ssl.truststore.location=KEYS/ca.pem"
            ),
            FOUND,
        ),
        (
            format!("https://{tls}/sr\n{login}\nssl.truststore.location=KEYS/ca.pem"),
            "the certificate of https://…/sr was issued by …",
        ),
        (
            format!("http://{plain}/sr"),
            "the schema registry at http://…/sr requires a login",
        ),
        (
            format!("http://{plain}/sr\n{login}2"),
            "the schema registry at http://…/sr rejected the login",
        ),
        (
            format!("http://{plain}\n{login}"),
            "http://… did not respond like a schema registry (HTTP 404 Not Found)",
        ),
        (
            format!("http://{plain}/moved\n{login}"),
            "… did not respond like a schema registry (HTTP 307 …)",
        ),
    ] {
        let access = read("localhost:9092", &format!("schema.registry.url={settings}")).unwrap();
        assert_like(&overview(access.registry), expected);
    }
}

#[test]
fn a_user_without_a_password_gets_the_one_that_was_typed() {
    let url = format!("http://{}/sr", listen(|socket| serve(socket)));
    let settings = [
        ("schema.registry.url", url.as_str()),
        ("basic.auth.user.info", "alice"),
    ];
    let profile = ConnectionProfile {
        connect: "localhost:9092".into(),
        settings: settings
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..ConnectionProfile::default()
    };
    let error = profile.access(&Passwords::new()).unwrap_err();
    assert_eq!(error.missing_password, Some(PasswordKind::Registry));
    let passwords = Passwords::from([(PasswordKind::Registry, SecretString::new("a:b@-secret"))]);
    assert_eq!(
        overview(profile.access(&passwords).unwrap().registry),
        FOUND
    );
}

#[test]
fn an_invalid_address_in_a_file_is_a_warning_that_shows_no_password() {
    for url in [
        "localhost:8081",
        "ftp://host",
        "ftp://alice:a-secret,b@host",
        "http://",
        "http://a b",
        "http://host/a?b",
        "http://alice:a/b-secret@host",
    ] {
        let access = read("localhost:9092", &format!("schema.registry.url={url}")).unwrap();
        assert!(access.registry.is_none(), "{url}");
        let warning = access.ignored().join(" ");
        assert!(!warning.contains("-secret"), "{warning}");
        assert_like(
            &warning,
            "…line 1: schema.registry.url: … is not the address of a registry… klar connects without the schema registry.",
        );
    }
}
