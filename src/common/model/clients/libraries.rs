//! The client libraries that klar recognises, and each setting that a remedy names as they spell it.

use crate::ConnectionSnapshot;

/// In the order of the table's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum ClientLibrary {
    Java,
    Librdkafka,
    KafkaPython,
    FranzGo,
    Sarama,
    KafkaJs,
    #[default]
    Unknown,
}

/// kafkajs does not name itself, but other current libraries send ApiVersions in version 0, or in 3 and later.
const KAFKAJS_API_VERSIONS: i16 = 2;

impl ClientLibrary {
    /// `software` is the name in the client's ApiVersions request (KIP-511), and `version` is that request's.
    pub fn recognise(software: &str, version: Option<i16>, client_id: &str) -> ClientLibrary {
        match software {
            "apache-kafka-java" => ClientLibrary::Java,
            "kafka-python" => ClientLibrary::KafkaPython,
            "kgo" => ClientLibrary::FranzGo,
            "sarama" => ClientLibrary::Sarama,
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

    /// The library's own spelling, or else Java's.
    pub fn setting(self, setting: ClientSetting) -> &'static str {
        self.own_spelling(setting).unwrap_or(setting.spellings()[0])
    }

    /// A sentence of the advice, which has no full stop, and the setting.
    pub fn remedy(self, advice: &str, setting: ClientSetting) -> String {
        match self.own_spelling(setting) {
            Some(own) => format!("{advice}: {own}."),
            None => format!("{advice} (in Java: {}).", self.setting(setting)),
        }
    }

    fn own_spelling(self, setting: ClientSetting) -> Option<&'static str> {
        let spelling = *setting.spellings().get(self as usize)?;
        (!spelling.is_empty()).then_some(spelling)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientSetting {
    BatchedCommits,
    Linger,
    Idempotence,
    Murmur2,
    InstanceId,
    ProcessingTime,
    FetchWait,
    MetadataAge,
    ReadFromStart,
    ReadUncommitted,
    GroupId,
    SessionTimeout,
    Assignor,
    TransactionTimeout,
    TransactionalId,
}

impl ClientSetting {
    /// By [`ClientLibrary`]; empty where a library has no such setting.
    #[rustfmt::skip]
    fn spellings(self) -> [&'static str; 6] {
        match self {
            Self::BatchedCommits => [
                "call commitSync() once after the records of each poll()",
                "enable.auto.offset.store=false, and store each offset after processing instead of committing it",
                "call commit() once after the records of each poll()",
                "kgo.AutoCommitMarks(), and MarkCommitRecords after processing",
                "call MarkMessage after processing, and Commit once for many messages",
                "leave autoCommit on, without autoCommitThreshold or commitOffsets()"],
            Self::Linger => [
                "linger.ms=10", "linger.ms=10", "linger_ms=10", "kgo.ProducerLinger(10*time.Millisecond)",
                "Producer.Flush.Frequency = 10*time.Millisecond", "pass many messages to one send()"],
            Self::Idempotence => [
                "enable.idempotence=true with acks=all", "enable.idempotence=true with acks=all",
                "enable_idempotence=True with acks='all'", "remove kgo.DisableIdempotentWrite()", "Producer.Idempotent = true",
                "idempotent: true"],
            Self::Murmur2 => [
                "leave partitioner.class unset", "partitioner=murmur2_random", "leave partitioner unset",
                "kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil))", "Producer.Partitioner = sarama.NewMurmur2Partitioner",
                "createPartitioner: Partitioners.DefaultPartitioner"],
            Self::InstanceId => [
                "group.instance.id", "group.instance.id", "group_instance_id", "kgo.InstanceID", "Consumer.Group.InstanceId",
                ""],
            Self::ProcessingTime => [
                "lower max.poll.records or raise max.poll.interval.ms", "raise max.poll.interval.ms",
                "lower max_poll_records or raise max_poll_interval_ms", "", "",
                "call heartbeat() while processing, or raise sessionTimeout"],
            Self::FetchWait => [
                "fetch.max.wait.ms=500 with fetch.min.bytes=1", "fetch.wait.max.ms=500 with fetch.min.bytes=1",
                "fetch_max_wait_ms=500 with fetch_min_bytes=1",
                "kgo.FetchMaxWait(500*time.Millisecond) with kgo.FetchMinBytes(1)",
                "Consumer.MaxWaitTime = 500*time.Millisecond", "maxWaitTimeInMs: 500 with minBytes: 1"],
            Self::MetadataAge => [
                "metadata.max.age.ms=300000", "topic.metadata.refresh.interval.ms=300000", "metadata_max_age_ms=300000",
                "kgo.MetadataMaxAge(5*time.Minute)", "Metadata.RefreshFrequency = 10*time.Minute", "metadataMaxAge: 300000"],
            Self::ReadFromStart => [
                "auto.offset.reset=earliest", "auto.offset.reset=earliest", "auto_offset_reset='earliest'",
                "kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())", "Consumer.Offsets.Initial = sarama.OffsetOldest",
                "fromBeginning: true in subscribe()"],
            Self::ReadUncommitted => [
                "isolation.level=read_uncommitted", "isolation.level=read_uncommitted", "isolation_level='read_uncommitted'",
                "kgo.FetchIsolationLevel(kgo.ReadUncommitted())", "Consumer.IsolationLevel = sarama.ReadUncommitted",
                "readUncommitted: true"],
            Self::GroupId => [
                "group.id", "group.id", "group_id", "kgo.ConsumerGroup", "the group of NewConsumerGroup", "groupId"],
            Self::SessionTimeout => [
                "session.timeout.ms", "session.timeout.ms", "session_timeout_ms", "kgo.SessionTimeout",
                "Consumer.Group.Session.Timeout", "sessionTimeout"],
            Self::Assignor => [
                "partition.assignment.strategy", "partition.assignment.strategy", "partition_assignment_strategy",
                "kgo.Balancers", "Consumer.Group.Rebalance.GroupStrategies", "partitionAssigners"],
            Self::TransactionTimeout => [
                "transaction.timeout.ms", "transaction.timeout.ms", "transaction_timeout_ms", "kgo.TransactionTimeout",
                "Producer.Transaction.Timeout", "transactionTimeout"],
            Self::TransactionalId => [
                "transactional.id", "transactional.id", "transactional_id", "kgo.TransactionalID", "Producer.Transaction.ID",
                "transactionalId"],
        }
    }
}
