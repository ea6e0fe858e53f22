//! klar as a client of Apache Kafka: it logs in with every mechanism, and every misconfiguration gets the right error
//! message.

use std::fs;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use klar_connection::{ClusterAccess, dial_error};

use crate::apache::ApacheCluster;

const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/access/keys");
const DENIED: &str = "SASL_AUTHENTICATION_FAILED (58)";

/// The listener, what differs from a configuration that fits it, and the outcome.
#[rustfmt::skip]
const CASES: &[(&str, &str, &str)] = &[
    ("PLAINTEXT", "", "in"),
    ("SASL_PLAINTEXT", "", "in"),
    ("SASL_SSL", "", "in"),
    ("SASL_SSL", "ssl.enabled.protocols=TLSv1.2", "in"),
    ("SASL_SSL", "sasl.mechanism=PLAIN", "in"),
    ("SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", "in"),
    ("SASL_SSL", "sasl.mechanism=OAUTHBEARER sasl.oauthbearer.token.endpoint.url=file:valid sasl.oauthbearer.extensions=pool=a", "in"),
    ("SSL", "ssl.keystore.location=KEYS/client.jks ssl.key.password=key-secret", "in"),
    ("SSL", "ssl.certificate.location=KEYS/client-v1.pem ssl.key.location=KEYS/client.key", "in"),
    ("SASL_SSL", "sasl.password=guess", DENIED),
    ("SASL_SSL", "sasl.username=nobody", DENIED),
    ("SASL_SSL", "sasl.password=guess sasl.mechanism=PLAIN", DENIED),
    ("SASL_SSL", "sasl.mechanism=OAUTHBEARER sasl.oauthbearer.token.endpoint.url=file:expired", DENIED),
    ("SASL_SSL", "ssl.ca.location=KEYS/other-ca.pem", "Certificate not trusted"),
    ("SASL_SSL", "security.protocol=SSL", "Login required"),
    ("SASL_SSL", "security.protocol=PLAINTEXT", "TLS required"),
    ("SASL_PLAINTEXT", "security.protocol=PLAINTEXT", "Login required"),
    ("SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "UNSUPPORTED_SASL_MECHANISM (33)"),
    ("PLAINTEXT", "security.protocol=SASL_PLAINTEXT", "No login on this port"),
    ("PLAINTEXT", "security.protocol=SSL", "Connection closed"),
    ("SSL", "", "Client certificate required"),
    ("SSL", "ssl.enabled.protocols=TLSv1.2", "Client certificate required"),
    ("SSL", "ssl.keystore.location=KEYS/client-ec.p12 ssl.keystore.password=store-secret", "Client certificate rejected"),
];

fn outcome(address: &str, file: &Path) -> String {
    let Err(error) = ClusterAccess::open(Some(address), Some(file))
        .unwrap()
        .check()
    else {
        return "in".into();
    };
    println!("{error}");
    dial_error(&error).unwrap().failure.name.clone()
}

#[test]
fn klar_logs_in_to_apache_kafka_or_says_why_not() {
    let home = tempfile::tempdir().unwrap();
    let mut apache = ApacheCluster::start_secure(&home.path().join("kafka")).unwrap();
    for (name, expires) in [("valid", 4_000_000_000_u64), ("expired", 1_000_000_000)] {
        let claims = BASE64.encode(format!(r#"{{"sub":"alice","iat":1,"exp":{expires}}}"#));
        let token = format!("{}.{claims}.\n", BASE64.encode(r#"{"alg":"none"}"#));
        fs::write(home.path().join(name), token).unwrap();
    }
    let file = home.path().join("kcat.conf");
    for (listener, differs, expected) in CASES {
        let lines = format!(
            "security.protocol={listener} ssl.ca.location=KEYS/ca.pem sasl.mechanism=SCRAM-SHA-512 \
             sasl.username=alice sasl.password=alice-secret socket.connection.setup.timeout.ms=120000 {differs}"
        );
        fs::write(&file, lines.replace(' ', "\n").replace("KEYS", KEYS)).unwrap();
        let found = outcome(&apache.address(1, listener), &file);
        assert_eq!(found, *expected, "{listener} with {differs}");
    }
    apache.kill(3);
    let [second, third] = [2, 3].map(|node| apache.address(node, "SASL_SSL"));
    let login = fs::read_to_string(apache.client_properties()).unwrap();
    let file = home.path().join("client.properties");
    fs::write(&file, login + "socket.connection.setup.timeout.ms=120000").unwrap();
    assert_eq!(outcome(&third, &file), "Connection refused");
    assert_eq!(outcome(&format!("{third},{second}"), &file), "in");
}
