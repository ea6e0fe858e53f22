//! Three brokers behind TLS and SASL, with the certificates of `tests/access/keys` and the user alice (alice-secret).

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{ApacheCluster, ExtraSetup};

const CA: &str = include_str!("../access/keys/ca.pem");
const CERTIFICATE: &str = include_str!("../access/keys/broker.pem");
const KEY: &str = include_str!("../access/keys/broker.key");

const OPTIONS: &[&str] = &["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
const EXTRAS: ExtraSetup = ExtraSetup {
    listeners: &["SASL_SSL", "SASL_PLAINTEXT", "SSL"],
    format: &[
        "--add-scram",
        "SCRAM-SHA-256=[name=alice,password=alice-secret]",
        "--add-scram",
        "SCRAM-SHA-512=[name=alice,password=alice-secret]",
    ],
};
/// OAUTHBEARER takes unsigned tokens, as Kafka does by default.
const SETTINGS: &str = r#"
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,SASL_PLAINTEXT:SASL_PLAINTEXT
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=8388608
ssl.truststore.type=PEM
listener.name.ssl.ssl.client.auth=required
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-secret";
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";
listener.name.sasl_plaintext.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
"#;
const CLIENT: &str = r#"
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="alice-secret";
ssl.truststore.type=PEM
"#;

fn inline(setting: &str, pem: &str) -> String {
    format!("{setting}={}", pem.replace('\n', " "))
}

/// The settings that give a broker its certificate.
pub fn tls_settings() -> [String; 3] {
    [
        "ssl.keystore.type=PEM".to_owned(),
        inline("ssl.keystore.certificate.chain", CERTIFICATE),
        inline("ssl.keystore.key", KEY),
    ]
}

impl ApacheCluster {
    /// Starts one broker with an SSL listener beside the plaintext one.
    pub fn start_with_tls(dir: &Path, options: &[&str]) -> io::Result<ApacheCluster> {
        let extras = ExtraSetup {
            listeners: &["SSL"],
            format: &[],
        };
        let map = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL";
        ApacheCluster::start_with(dir, 1, options, &[map, &tls_settings().join("\n")], &extras)
    }

    /// Starts them with a listener for each security protocol. `bootstrap` is the first broker's SASL_SSL listener,
    /// which has every mechanism. SASL_PLAINTEXT has SCRAM-SHA-512 only, and SSL requires a client certificate.
    pub fn start_secure(dir: &Path) -> io::Result<ApacheCluster> {
        let trust = inline("ssl.truststore.certificates", CA);
        let settings = [SETTINGS, &trust, &tls_settings().join("\n")];
        let mut apache = ApacheCluster::start_with(dir, 3, OPTIONS, &settings, &EXTRAS)?;
        apache.bootstrap = apache.address(1, "SASL_SSL");
        let client = format!("bootstrap.servers={}{CLIENT}{trust}\n", apache.bootstrap);
        fs::write(apache.client_properties(), client)?;
        Ok(apache)
    }

    /// A file with which klar and Kafka's tools log in at `bootstrap`.
    pub fn client_properties(&self) -> PathBuf {
        self.dir.join("client.properties")
    }

    /// Where a broker, counted from 1, listens with this security protocol.
    pub fn address(&self, node: usize, protocol: &str) -> String {
        let mut all = self.listeners.iter().filter(|(name, _)| *name == protocol);
        let (_, port) = all.nth(node - 1).expect("the test names a listener");
        format!("127.0.0.1:{port}")
    }

    /// Kills a broker with SIGKILL. Broker 1 is the only controller, so the cluster survives only the others' deaths.
    pub fn kill(&mut self, node: usize) {
        let child = &mut self.children[node - 1];
        drop(child.stdin.take());
        let _ = child.wait();
    }
}
