//! Configuration files and key stores: the ways to write them, and the ways to get them wrong.

use std::fs;

use klar_connection::{ConnectionProfile, PasswordKind, Passwords, SecretString, parse_addresses};

use crate::mock::{Mock, only};
use crate::{KEYS, assert_like, outcome, read, read_bytes};

const JAVA: &str = r##"# A comment does not continue \
  security.protocol : sasl_plaintext
! The last one counts.
sasl.mechanism=GSSAPI
sasl\.mechanism	PLAIN
sasl.jaas.config = org.apache.kafka.common.security.plain.PlainLoginModule REQUIRED \
    /* who */ username=\u0061lice \
    password="ä\\\\n \\"#;\\75-secret" ;
"##;
const KCAT: &str = r##"security.protocol=sasl_plaintext
client.id=ends\
sasl.mechanisms=PLAIN
sasl.username=alice
sasl.password=ä\n "#;=-secret
"##;

#[test]
fn both_dialects_give_the_same_password_however_they_are_saved() {
    let mock = Mock::sasl("PLAIN", |said| only("\0alice\0ä\\n \"#;=-secret", said)).start();
    for text in [JAVA, KCAT] {
        let marked = format!("\u{feff}{text}");
        let saved: [Vec<u8>; 6] = [
            text.trim_end().into(),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            text.chars().map(|latin1| latin1 as u8).collect(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.into(),
        ];
        for bytes in saved {
            let access = read_bytes(&mock, &bytes, &Passwords::new()).unwrap();
            assert_eq!(access.security(), "SASL_PLAINTEXT, PLAIN as alice");
            assert_eq!(outcome(&access), "in");
        }
    }
}

/// `kcat -F FILE -X dump` shows the same values.
#[test]
fn kcat_drops_backslashes_before_colons_and_equals_signs() {
    let mock = Mock::sasl("PLAIN", |said| only("\0a:b\0c=d:e\\\\f-secret", said)).start();
    let servers = mock.replace(':', "\\:");
    for key in ["bootstrap.servers", "metadata.broker.list"] {
        let text = format!(
            "{key}={servers}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\n{}\n{}",
            r"sasl.username=a\:b", r"sasl.password=c\=d\\:e\\f-secret"
        );
        assert_eq!(outcome(&read("", &text).unwrap()), "in");
    }
}

#[test]
fn pem_text_may_be_inline() {
    let mut mock = Mock::tls("broker.pem");
    mock.wants_certificate = true;
    let java = [
        "truststore.certificates",
        "keystore.certificate.chain",
        "keystore.key",
    ];
    let kcat = ["ca.pem", "certificate.pem", "key.pem"];
    for (keys, line_break) in [(java, " \\\n  "), (java, "\\n"), (kcat, "\\n")] {
        let mut text = "security.protocol=SSL\nssl.key.password=key-secret\n".to_owned();
        for (key, file) in keys.iter().zip(["ca.pem", "client.pem", "client-aes.key"]) {
            let pem = fs::read_to_string(format!("{KEYS}/{file}")).unwrap();
            text += &format!("ssl.{key}={}\n", pem.trim().replace('\n', line_break));
        }
        let access = read(&mock.start(), &text).unwrap();
        assert_eq!(access.security(), "SSL, certificate of alice");
        assert_eq!(outcome(&access), "in");
    }
}

#[test]
fn a_mistake_is_named_with_its_line() {
    #[rustfmt::skip]
    let cases = [
        ("security.protocol=TLS", "\"TLS\" is not one of PLAINTEXT, SSL"),
        ("security.protocol=SSL\\\nssl.key.password=key-secret", "is not one of"),
        ("security.protocol=\"SSL\"", "Quotation marks count"),
        ("bootstrap.servers=kafka:1 # staging", "its own line"),
        ("bootstrap.servers=kafka:port", "is not HOST:PORT"),
        ("bootstrap.servers=alice:a-secret@kafka:1", "without a user"),
        ("ssl.keystore.location=C:\\users\\me", "Write a backslash as"),
        ("\0\0", "not a text file"),
        ("sasl.mechanism=GSSAPI", "Kerberos"),
        ("sasl.jaas.config=a.B required password=\"a-secret\"", "semicolon"),
        ("sasl.jaas.config=a.B required password=\"a-secret;", "not closed"),
        ("sasl.jaas.config=a.B required password=“a-secret”;", "typographic"),
        ("sasl.jaas.config=a.B password=\"a-secret\";", "`required`"),
        ("sasl.jaas.config=com.example.IamLoginModule required;", "cannot load"),
        ("sasl.login.callback.handler.class=com.example.Login", "cannot load"),
        ("ssl.engine.factory.class=com.example.Engine", "cannot load"),
        ("ssl.key.password=${env:KEY}\nconfig.providers=env", "config provider"),
        ("sasl.oauthbearer.token.endpoint.url=https://login.invalid\nsasl.mechanism=OAUTHBEARER", "does not fetch tokens"),
        ("ssl.crl.location=list.pem", "revocation"),
        ("ssl.enabled.protocols=TLSv1.1", "TLSv1.2 or TLSv1.3"),
        ("ssl.truststore.location=gone.jks", "cannot read \"gone.jks\""),
        ("ssl.truststore.location=client.properties", "not in the format"),
        ("ssl.truststore.location=KEYS/client.key", "no certificate"),
        ("ssl.truststore.password=a-secret\nssl.truststore.location=KEYS/trust.p12", "does not open"),
        ("ssl.keystore.location=KEYS/trust.jks", "without a private key"),
        ("ssl.key.location=KEYS/client.key\nssl.certificate.location=KEYS/ca.pem", "does not belong"),
    ];
    let fine = "bootstrap.servers=kafka:1\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.location=KEYS/ca.pem";
    for (line, why) in cases {
        let error = read("", &format!("{fine}\n{line}")).unwrap_err();
        assert_like(
            &error.sentence,
            &format!("…client.properties, line 5: …{why}…"),
        );
        assert_eq!(error.missing_password, None);
    }
}

#[test]
fn ignored_keys_are_reported() {
    let text = "acks=all\ninterceptor.classes=a.B\nsasl.password=a-secret";
    let said = read("kafka", text).unwrap().ignored().join(" ");
    assert_like(&said, "…line 2…cannot load…line 3…PLAINTEXT.");
}

#[test]
fn missing_passwords_are_asked_for_one_by_one() {
    let text = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=alice\n\
         ssl.truststore.location={KEYS}/trust.p12\nssl.keystore.location={KEYS}/client.jks"
    );
    let mut given = Passwords::new();
    for (wanted, typed) in [
        (PasswordKind::Truststore, "wrong-secret"),
        (PasswordKind::Truststore, "store-secret"),
        (PasswordKind::Key, "wrong-secret"),
        (PasswordKind::Key, "key-secret"),
        (PasswordKind::Sasl, "alice-secret"),
    ] {
        let error = read_bytes("kafka", text.as_bytes(), &given).unwrap_err();
        assert_eq!(error.missing_password, Some(wanted), "{error}");
        given.insert(wanted, SecretString::new(typed));
    }
    read_bytes("kafka", text.as_bytes(), &given).unwrap();
}

#[test]
fn a_store_that_is_cut_short_is_not_blamed_on_the_password() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = [
        ("security.protocol", "SSL"),
        ("ssl.truststore.location", file.path().to_str().unwrap()),
    ];
    let profile = ConnectionProfile {
        connect: "kafka".into(),
        file: None,
        settings: settings
            .map(|(key, value)| (key.into(), value.into()))
            .into(),
    };
    for name in ["client.jks", "client.p12", "client.pem"] {
        let whole = fs::read(format!("{KEYS}/{name}")).unwrap();
        for length in (0..whole.len() - 20).step_by(23) {
            fs::write(&file, &whole[..length]).unwrap();
            let error = profile.access(&Passwords::new()).unwrap_err();
            assert_like(&error.sentence, "…is incomplete…");
        }
    }
}

#[test]
fn addresses_are_read_as_clients_write_them() {
    let found = parse_addresses("a:1, SASL_SSL://b_c.d:2,,[::1]:3 e,[::2]").unwrap();
    let found: Vec<_> = found.iter().map(ToString::to_string).collect();
    assert_eq!(found, ["a:1", "b_c.d:2", "[::1]:3", "e:9092", "[::2]:9092"]);
    for wrong in [
        ",", "9092", ":1", "a:", "a:0", "a:65536", "a:1;b:2", "\"a:1\"",
    ] {
        assert!(parse_addresses(wrong).is_err(), "{wrong}");
    }
}
