//! The client libraries that klar recognises, and the remedies that each of them understands.

mod settings;

pub use self::settings::ClientSetting;
use crate::{ConnectionSnapshot, GroupType};

/// In the order of the table's columns.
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

    pub fn with(self, protocol: GroupType) -> AdvisedClient {
        AdvisedClient {
            library: self,
            protocol,
        }
    }

    /// [`AdvisedClient::setting`] for a setting that does not depend on the group protocol.
    pub fn setting(self, setting: ClientSetting) -> String {
        self.with(GroupType::Classic).setting(setting)
    }

    /// [`AdvisedClient::remedy`] for a setting that does not depend on the group protocol.
    pub fn remedy(self, advice: &str, setting: ClientSetting) -> String {
        self.with(GroupType::Classic).remedy(advice, setting)
    }
}

/// What a remedy depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdvisedClient {
    pub library: ClientLibrary,
    pub protocol: GroupType,
}

impl AdvisedClient {
    /// The client of these connections. A request that was refused shows its protocol too.
    pub fn of<'a>(connections: impl IntoIterator<Item = &'a ConnectionSnapshot>) -> AdvisedClient {
        let mut protocol = GroupType::Classic;
        let library = ClientLibrary::of_any(connections.into_iter().inspect(|connection| {
            let mut asked = connection.contact.asked.iter();
            if asked.any(|usage| usage.api == "ConsumerGroupHeartbeat") {
                protocol = GroupType::Consumer;
            }
        }));
        library.with(protocol)
    }

    /// The library's own spelling, or Java's if the library is unknown.
    pub fn setting(self, setting: ClientSetting) -> String {
        let parts = setting.spelling(self.library, self.protocol).split('`');
        parts.filter_map(|part| part.split('|').next()).collect()
    }

    /// A sentence of the advice, which has no full stop, and the setting.
    pub fn remedy(self, advice: &str, setting: ClientSetting) -> String {
        let spelling = self.setting(setting);
        let is_on_broker =
            (setting, self.protocol) == (ClientSetting::SessionTimeout, GroupType::Consumer);
        if self.library == ClientLibrary::Unknown && !is_on_broker {
            return format!("{advice} (in Java: {spelling}).");
        }
        format!("{advice}: {spelling}.")
    }

    /// Each setting that the remedy names, with a value, as code with which the client can be started.
    pub fn examples(self, setting: ClientSetting) -> Vec<String> {
        let parts = setting.spelling(self.library, self.protocol).split('`');
        let code = parts.skip(1).step_by(2);
        code.map(|code| code.replace('|', "")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::ClientLibrary::*;
    use super::ClientSetting::*;
    use super::*;

    #[test]
    fn a_remedy_depends_on_the_library_and_the_group_protocol() {
        let (classic, consumer) = (GroupType::Classic, GroupType::Consumer);
        let kafka_go = "app@host (github.com/segmentio/kafka-go)";
        let recognised = |client_id| ClientLibrary::recognise("", Some(0), client_id);
        #[rustfmt::skip]
        let cases = [
            (Librdkafka, classic, SessionTimeout, "Do: session.timeout.ms."),
            (Librdkafka, consumer, SessionTimeout, "Do: the group's consumer.session.timeout.ms, "),
            (Unknown, consumer, SessionTimeout, "Do: the group's consumer.session.timeout.ms, "),
            (Java, consumer, Assignor, "Do: group.remote.assignor=uniform."),
            (recognised("billing"), classic, GroupId, "Do (in Java: group.id)."),
            (recognised(kafka_go), classic, NewPartitions, "Do: WatchPartitionChanges: true."),
            (recognised("aiokafka-0.15.0"), classic, SessionTimeout, "Do: session_timeout_ms."),
        ];
        for (library, protocol, setting, start) in cases {
            let remedy = library.with(protocol).remedy("Do", setting);
            assert!(remedy.starts_with(start), "{remedy}");
        }
    }
}
