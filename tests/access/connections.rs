//! Tests which servers klar accepts, and its error messages for the others.

use std::io::{self, Write as _};
use std::net::SocketAddr;

use klar::client::BrokerAddress;
use klar_connection::ClusterAccess;

use crate::mock::{Mock, SaslResponder, listen, only};
use crate::{assert_like, outcome, read};

const TLS: &str = "security.protocol=SSL ssl.ca.location=KEYS/ca.pem";
const PLAIN: &str = "security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=alice sasl.password=alice-secret";
const UNKNOWN: &str = "Certificate not trusted: …issued by \"…(final)";
const EXPIRED: &str = "Certificate expired: …2021-01-01…(final)";

/// Spaces separate the settings.
#[track_caller]
fn check(address: &str, settings: &str, expected: &str) {
    let text = format!("socket.connection.setup.timeout.ms=120000 {settings}");
    let access = read(address, &text.replace(' ', "\n")).unwrap();
    assert_like(&outcome(&access), expected);
}

#[test]
fn certificates_are_judged_as_kafkas_clients_judge_them() {
    const OTHER_CA: &str = "ssl.ca.location=KEYS/other-ca.pem";
    const ANY_HOST: &str = "ssl.endpoint.identification.algorithm=";
    #[rustfmt::skip]
    let cases = [
        ("broker.pem", "127.0.0.1", "", "in"),
        ("broker.pem", "localhost", "ssl.ca.location=KEYS/", "in"),
        ("broker.pem", "localhost", OTHER_CA, "…\"klar test CA\"…configured CA…(final)"),
        ("broker.pem", "localhost", "ssl.ca.location=", "…this system's…(final)"),
        ("broker-expired.pem", "localhost", "", EXPIRED),
        ("broker-expired.pem", "localhost", ANY_HOST, EXPIRED),
        ("broker-expired.pem", "localhost", "ssl.ca.location=KEYS/broker-expired.pem", EXPIRED),
        ("broker-expired.pem", "localhost", "enable.ssl.certificate.verification=false", "in"),
        // Its common name is localhost, which does not count beside a DNS name.
        ("broker-elsewhere.pem", "localhost", "", "…is valid for kafka.example only…(final)"),
        ("broker-elsewhere.pem", "localhost", ANY_HOST, "in"),
        ("broker-common-name.pem", "localhost", "", "in"),
        ("broker-common-name.pem", "127.0.0.1", "", "…is valid for localhost only…"),
        ("broker-v1.pem", "localhost", "", "in"),
        ("broker-v1.pem", "127.0.0.1", "", "Certificate for another host…"),
        ("broker-v1.pem", "localhost", OTHER_CA, UNKNOWN),
        ("broker-v1.pem", "localhost", "ssl.ca.location=KEYS/namesake-ca.pem", UNKNOWN),
        ("broker-v1.pem", "localhost", "ssl.ca.location=", "…this system's…(final)"),
        ("broker-v1-chain.pem", "localhost", MORE_CAS, "in"),
        ("broker-v1-chain.pem", "localhost", NAMESAKES, UNKNOWN),
        ("broker-v1-chain.pem", "localhost", "", UNKNOWN),
        ("broker.pem", "localhost", "ssl.ca.location=KEYS/namesake-ca.pem", UNKNOWN),
        ("broker.pem", "localhost", "ssl.ca.location=KEYS/broker.pem", "in"),
        ("broker-by-broker.pem", "localhost", "ssl.ca.location=KEYS/broker.pem", UNKNOWN),
        ("broker-self-signed.pem", "localhost", ANY_HOST, UNKNOWN),
        ("broker-self-signed.pem", "localhost", "ssl.ca.location=KEYS/broker-self-signed.pem", "in"),
    ];
    check_certificates(&cases);
}

const MORE_CAS: &str = "ssl.ca.location=KEYS/more-cas.pem";
/// These have the same names as those above, and other keys.
const NAMESAKES: &str = "ssl.ca.location=KEYS/more-namesake-cas.pem";

#[test]
fn ecdsa_is_verified_with_sha512_and_on_p521() {
    for certificate in [
        "broker-p256-sha512.pem",
        "broker-p384-sha512.pem",
        "broker-p521-sha512.pem",
        "broker-p521-sha256.pem",
    ] {
        check_certificates(&[
            (certificate, "localhost", MORE_CAS, "in"),
            (certificate, "localhost", NAMESAKES, UNKNOWN),
        ]);
    }
    let mut mock = Mock::tls("broker-p521.pem");
    mock.key = Some("broker-p521.key");
    check(&mock.start(), &format!("{TLS} {MORE_CAS}"), "in");
}

#[test]
fn a_certificate_that_says_ca_true_passes_every_other_check() {
    #[rustfmt::skip]
    check_certificates(&[
        ("broker-ca.pem", "localhost", MORE_CAS, "in"),
        ("broker-ca-chain.pem", "127.0.0.1", MORE_CAS, "in"),
        ("broker-ca.pem", "localhost", "", UNKNOWN),
        ("broker-ca.pem", "localhost", NAMESAKES, UNKNOWN),
        ("broker-ca-chain.pem", "localhost", NAMESAKES, UNKNOWN),
        ("broker-ca.pem", "localhost", "ssl.ca.location=", "…says CA:TRUE, which klar accepts only with…"),
        ("broker-ca-expired.pem", "localhost", MORE_CAS, EXPIRED),
        ("broker-ca-elsewhere.pem", "localhost", MORE_CAS, "…is valid for kafka.example only…(final)"),
        ("broker-ca-only.pem", "localhost", MORE_CAS, "…key usage does not allow it to serve TLS…(final)"),
        ("broker-ca-constrained.pem", "localhost", MORE_CAS, "…a name that its CA may not certify…(final)"),
        ("broker-ca-by-leaf.pem", "localhost", MORE_CAS, "…a certificate that is not a CA…(final)"),
    ]);
}

#[test]
fn a_certificate_that_cannot_be_verified_is_explained_in_a_sentence() {
    for (certificate, why) in [
        ("broker-sha1.pem", "a signature with SHA-1"),
        ("broker-v1-sha1.pem", "a signature with SHA-1"),
        ("broker-rsa1024.pem", "an RSA key of 1024 bits"),
        ("broker-for-clients.pem", "lacks serverAuth"),
        ("broker-critical.pem", "a critical extension"),
    ] {
        let expected = format!("Certificate not usable: The certificate of…{why}…(final)");
        check_certificates(&[(certificate, "localhost", MORE_CAS, &expected)]);
    }
}

#[test]
fn an_alert_is_named_in_words_or_by_its_number() {
    let cases: [(&[u8], &str); 3] = [
        (b"\x15\x03\x03\0\x02\x02\x28", "…or key type. The broker…"),
        (b"\x15\x03\x03\0\x02\x02\x50", "…an internal error. See…"),
        (b"\x15\x03\x03\0\x02\x02\x2f", "…sent TLS alert 47. See…"),
    ];
    for (alert, expected) in cases {
        check(
            &listen(move |socket| socket.write_all(alert)),
            TLS,
            expected,
        );
    }
}

/// Each case has a certificate, the host to dial, more settings, and the outcome.
fn check_certificates(cases: &[(&'static str, &str, &str, &str)]) {
    for (certificate, host, settings, expected) in cases {
        let address = Mock::tls(certificate).start().replace("127.0.0.1", host);
        for version in ["TLSv1.2", "TLSv1.3"] {
            println!("{certificate} at {host} with {settings} and {version}");
            let settings = format!("{TLS} {settings} ssl.enabled.protocols={version}");
            check(&address, &settings, expected);
        }
    }
}

#[test]
fn a_server_must_have_the_key_of_its_certificate() {
    for (certificate, trust) in [
        ("broker.pem", ""),
        ("broker-v1.pem", ""),
        ("broker-ca.pem", MORE_CAS),
    ] {
        let mut mock = Mock::tls(certificate);
        mock.key = Some("namesake.key");
        let address = mock.start().replace("127.0.0.1", "localhost");
        for version in ["TLSv1.2", "TLSv1.3"] {
            let settings = format!("{TLS} {trust} ssl.enabled.protocols={version}");
            let expected = "TLS handshake failed…does not belong to the key…(final)";
            check(&address, &settings, expected);
        }
    }
}

#[test]
fn every_kind_of_store_authenticates_a_client() {
    let mut mock = Mock::tls("broker.pem");
    mock.wants_certificate = true;
    let address = mock.start();
    let base = format!("{TLS} ssl.keystore.password=store-secret ssl.key.password=key-secret");
    let with = |store: &str| format!("{base} ssl.keystore.location=KEYS/client{store}");
    for store in [".p12", "-legacy.p12", "-java.p12", ".jks"] {
        check(&address, &with(store), "in");
    }
    for key in ["", "-aes", "-3des", "-traditional"] {
        let pem = "ssl.certificate.location=KEYS/client.pem ssl.key.location=KEYS/client";
        check(&address, &format!("{base} {pem}{key}.key"), "in");
    }
    for trust in ["jks", "p12 ssl.truststore.password=store-secret"] {
        let trust = format!(" ssl.ca.location= ssl.truststore.location=KEYS/trust.{trust}");
        check(&address, &(with(".jks") + &trust), "in");
    }
    check(&address, TLS, "Client certificate required…(final)");
    let rejected = "Client certificate rejected…of bob…(final)";
    check(&address, &with("-ec.p12"), rejected);
}

#[test]
fn a_protocol_that_does_not_fit_names_the_one_that_does() {
    let (open, tls) = (Mock::default().start(), Mock::tls("broker.pem").start());
    let sasl = Mock::sasl("PLAIN", |said| only("\0alice\0alice-secret", said)).start();
    check(&open, "", "in");
    check(&open, TLS, "…as a port without TLS does…to PLAINTEXT…");
    check(&open, PLAIN, "No login…to PLAINTEXT…(final)");
    check(&tls, PLAIN, "TLS required…to SASL_SSL. (final)");
    check(&sasl, "", "Login required…PLAIN…to SASL_PLAINTEXT…(final)");
    check(&sasl, PLAIN, "in");
    let scram = format!("{PLAIN} sasl.mechanism=SCRAM-SHA-256");
    check(&sasl, &scram, "UNSUPPORTED_SASL…offers only PLAIN…(final)");
    let wrong = format!("{PLAIN} sasl.password=other-secret");
    check(&sasl, &wrong, "…login of alice: Invalid username…(final)");
}

#[test]
fn server_that_is_not_a_broker_is_identified() {
    let cases: [(&[u8], &str, &str); 6] = [
        (b"HTTP/1.1 400 Bad Request\r\n", "", "…replied with HTTP…"),
        (b"HTTP/1.1 400 Bad Request\r\n", TLS, "No TLS on this port…"),
        (b"\x7f\xff\xff\xff", "", "…an oversized frame…"),
        (b"\0\0\0\x04\0\0\0\x09", "", "…to another request…"),
        (b"\0\0\0\x0a\0\0\0\x01\0\0\x7f\0\0\0", "", "…malformed…"),
        (b"\0\0\0\x20\0", "", "Connection closed…"),
    ];
    for (reply, settings, expected) in cases {
        let address = listen(move |socket| socket.write_all(reply));
        check(&address, settings, expected);
    }
    let silent = listen(|socket| io::copy(socket, &mut io::sink()).map(drop));
    let hasty = "socket.connection.setup.timeout.ms=50";
    check(&silent, hasty, "Timed out…within 0.05 s…");
}

#[test]
fn an_address_that_leads_nowhere_is_named_and_the_next_one_tried() {
    // The port is bound, so that no other process gets it, but nothing listens.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let address = closed.local_addr().unwrap().to_string();
    // macOS does not refuse a connection to a bound port, but lets it time out.
    let _closed = cfg!(not(target_os = "macos")).then_some(closed);

    check(
        &address,
        "",
        "Connection refused: Nothing is listening on…is running.",
    );
    check(&format!("{address},{}", Mock::default().start()), "", "in");
    // A name with a zero byte fails before any resolver is asked.
    let host = "no\0where".to_owned();
    let access = ClusterAccess::plain(vec![BrokerAddress { host, port: 1 }]);
    assert_like(&outcome(&access), "Unknown host…VPN.");
}

#[test]
fn server_message_is_truncated_escaped_and_free_of_the_password() {
    let echo = Mock::sasl("PLAIN", |said| Err(said.into())).start();
    check(&echo, PLAIN, "…rejected the login of alice. Check…");
    let long = Mock::sasl("PLAIN", |_| Err("\x1b[2J and\n".repeat(3_000))).start();
    let said = outcome(&read(&long, &PLAIN.replace(' ', "\n")).unwrap());
    assert!(said.len() < 1_000 && !said.contains(['\x1b', '\n']));
}

#[test]
fn scram_trusts_no_server_that_cannot_prove_itself() {
    fn reply(said: &str, iterations: u32) -> Result<String, String> {
        Ok(match said.strip_prefix("n,,n=a=3Db=2Cc,r=") {
            Some(nonce) => format!("r={nonce}more,s=c2FsdA==,i={iterations}"),
            None => "v=AAAA".into(),
        })
    }
    let cases: [(SaslResponder, &str); 5] = [
        (|said| reply(said, 4_096), "did not prove"),
        (|said| reply(said, 1), "1 iterations"),
        (|said| reply(said, u32::MAX), "4294967295 iterations"),
        (|_| Ok("r=mine,s=c2FsdA==,i=4096".into()), "nonce"),
        (|_| Ok(String::new()), "malformed"),
    ];
    let settings = format!("{PLAIN} sasl.mechanism=SCRAM-SHA-512 sasl.username=a=b,c");
    for (judge, why) in cases {
        let address = Mock::sasl("SCRAM-SHA-512", judge).start();
        check(
            &address,
            &settings,
            &format!("Broker not trusted…{why}…(final)"),
        );
    }
}

#[test]
fn the_token_is_read_for_each_connection() {
    let mock = Mock::sasl("OAUTHBEARER", |said| match said {
        "n,,\x01auth=Bearer new-secret\x01pool=a\x01\x01" => Ok(String::new()),
        "\x01" => Err(String::new()),
        _ => Ok(r#"{"status":"invalid_token"}"#.into()),
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "old-secret").unwrap();
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file://{}\n\
         sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required extension_pool='a';",
        file.path().display()
    );
    let access = read(&mock.start(), &text).unwrap();
    for (token, expected) in [
        ("old-secret", "…rejected the token…invalid_token…(final)"),
        ("new-secret\r\n", "in"),
        ("old-secret", "…rejected the token…token file."),
        ("{\"token\": \"new-secret\"}", "No token…nothing else…file."),
    ] {
        std::fs::write(&file, token).unwrap();
        assert_like(&outcome(&access), expected);
    }
}
