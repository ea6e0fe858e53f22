//! The client libraries that klar recognises. `klar-libraries` has the remedies that each of them understands.

use crate::ConnectionSnapshot;

/// In the order of the columns in the table of client settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum ClientLibrary {
    Java,
    Librdkafka,
    KafkaPython,
    Aiokafka,
    FranzGo,
    Sarama,
    KafkaGo,
    KafkaJs,
    #[default]
    Unknown,
}

/// kafkajs does not name itself, but other current libraries send ApiVersions in version 0, or in 3 and later.
const KAFKAJS_API_VERSIONS: i16 = 2;

impl ClientLibrary {
    pub const KNOWN: [ClientLibrary; 8] = [
        ClientLibrary::Java,
        ClientLibrary::Librdkafka,
        ClientLibrary::KafkaPython,
        ClientLibrary::Aiokafka,
        ClientLibrary::FranzGo,
        ClientLibrary::Sarama,
        ClientLibrary::KafkaGo,
        ClientLibrary::KafkaJs,
    ];

    /// `software` is the name in the client's ApiVersions request (KIP-511), and `version` is that request's.
    pub fn recognise(software: &str, version: Option<i16>, client_id: &str) -> ClientLibrary {
        match software {
            "apache-kafka-java" => ClientLibrary::Java,
            "kafka-python" => ClientLibrary::KafkaPython,
            "kgo" => ClientLibrary::FranzGo,
            "sarama" => ClientLibrary::Sarama,
            // These two name themselves only in their default client id.
            "" if client_id.starts_with("aiokafka-") => ClientLibrary::Aiokafka,
            "" if client_id.ends_with("segmentio/kafka-go)") => ClientLibrary::KafkaGo,
            "" if version == Some(KAFKAJS_API_VERSIONS) || client_id == "kafkajs" => {
                ClientLibrary::KafkaJs
            }
            _ if software.contains("rdkafka") || software.starts_with("confluent-kafka") => {
                ClientLibrary::Librdkafka
            }
            _ => ClientLibrary::Unknown,
        }
    }

    pub fn of(connection: &ConnectionSnapshot) -> ClientLibrary {
        let software = connection.software.split(' ').next().unwrap_or_default();
        let usage = connection
            .contact
            .asked
            .iter()
            .find(|usage| usage.api == "ApiVersions");
        ClientLibrary::recognise(
            software,
            usage.map(|usage| usage.version),
            &connection.client_id,
        )
    }

    /// A client may send ApiVersions on only one of its connections.
    pub fn of_any<'a>(
        connections: impl IntoIterator<Item = &'a ConnectionSnapshot>,
    ) -> ClientLibrary {
        connections
            .into_iter()
            .map(ClientLibrary::of)
            .min()
            .unwrap_or_default()
    }

    /// Whether it sends `max.poll.interval.ms` as its rebalance timeout. The others have no such limit, or may not have.
    pub fn has_poll_interval(self) -> bool {
        matches!(
            self,
            ClientLibrary::Java | ClientLibrary::Librdkafka | ClientLibrary::KafkaPython
        )
    }

    /// Whether it can join a group with the protocol of KIP-848.
    pub fn has_consumer_protocol(self) -> bool {
        matches!(
            self,
            ClientLibrary::Java | ClientLibrary::Librdkafka | ClientLibrary::FranzGo
        )
    }
}

/// The one row of the table of client settings that the doctor needs.
#[rustfmt::skip]
pub const SASL_LOGIN_SPELLINGS: [&str; ClientLibrary::KNOWN.len()] = [
    "`sasl.mechanism|=PLAIN`, with the user and password in sasl.jaas.config",
    "`sasl.mechanism|=PLAIN`, `sasl.username|=ann` and `sasl.password|=secret`",
    "`security_protocol|='PLAINTEXT'`, `sasl_mechanism|='PLAIN'`, `sasl_plain_username|='ann'` and `sasl_plain_password|='secret'`",
    "`security_protocol|='PLAINTEXT'`, `sasl_mechanism|='PLAIN'`, `sasl_plain_username|='ann'` and `sasl_plain_password|='secret'`",
    "`kgo.SASL|()`",
    "`Net.SASL.Enable| = false`, `Net.SASL.Mechanism| = \"PLAIN\"`, `Net.SASL.User| = \"ann\"` and `Net.SASL.Password| = \"secret\"`",
    "the SASLMechanism of a Reader's Dialer, or the SASL of a Writer's Transport", "the `sasl|: undefined` option",
];

/// A cell of that table as users see it, without backticks and example values.
pub fn visible_spelling(cell: &str) -> String {
    let parts = cell.split('`');
    parts.filter_map(|part| part.split('|').next()).collect()
}
