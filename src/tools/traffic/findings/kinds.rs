//! The table of findings: their names, titles and fixes, with each setting as the client libraries spell it.

/// The library that a client named in its ApiVersions request (KIP-511).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum ClientLibrary {
    Java,
    Librdkafka,
    KafkaPython,
    FranzGo,
    Sarama,
    #[default]
    Unknown,
}

impl ClientLibrary {
    pub fn from_software_name(name: &str) -> ClientLibrary {
        match name {
            "apache-kafka-java" => ClientLibrary::Java,
            "kafka-python" => ClientLibrary::KafkaPython,
            "kgo" => ClientLibrary::FranzGo,
            "sarama" => ClientLibrary::Sarama,
            _ if name.contains("rdkafka") || name.starts_with("confluent-kafka") => {
                ClientLibrary::Librdkafka
            }
            _ => ClientLibrary::Unknown,
        }
    }

    /// Whether it sends `max.poll.interval.ms` as its rebalance timeout. The others have no such limit, or may not have.
    pub fn has_poll_interval(self) -> bool {
        matches!(
            self,
            ClientLibrary::Java | ClientLibrary::Librdkafka | ClientLibrary::KafkaPython
        )
    }
}

/// A row of the table.
#[derive(Debug)]
pub(super) struct FindingKind {
    pub name: &'static str,
    pub title: &'static str,
    /// The fix without its final full stop. The setting follows after a colon.
    advice: &'static str,
    /// For Java, librdkafka, kafka-python, franz-go and sarama, as far as they have one.
    settings: &'static [&'static str],
}

impl FindingKind {
    pub fn fix(&self, library: ClientLibrary) -> String {
        let advice = self.advice;
        match (self.settings.get(library as usize), self.settings.first()) {
            (Some(setting), _) => format!("{advice}: {setting}."),
            (None, Some(java)) => format!("{advice} (in Java: {java})."),
            (None, None) => format!("{advice}."),
        }
    }
}

pub(super) const COMMIT_PER_RECORD: FindingKind = FindingKind {
    name: "commit-per-record",
    title: "A commit for every record",
    // A timer that commits whatever was handed to the program loses the records that it had not finished at a crash.
    advice: "Commit once for many records, and only after they are processed",
    settings: &[
        "call commitSync() once after the records of each poll()",
        "enable.auto.offset.store=false, and store each offset after processing instead of committing it",
        "call commit() once after the records of each poll()",
        "kgo.AutoCommitMarks(), and MarkCommitRecords after processing",
        "call MarkMessage after processing, and Commit once for many messages",
    ],
};

pub(super) const PRODUCER_PER_RECORD: FindingKind = FindingKind {
    name: "producer-per-record",
    title: "A new producer for every record",
    advice: "Create one producer when the application starts, and use it for all records",
    settings: &[],
};

pub(super) const TINY_BATCHES: FindingKind = FindingKind {
    name: "tiny-batches",
    title: "Tiny batches",
    advice: "Do not flush or wait after each record, and give batches time to fill",
    settings: &[
        "linger.ms=10",
        "linger.ms=10",
        "linger_ms=10",
        "kgo.ProducerLinger(10*time.Millisecond)",
        "Producer.Flush.Frequency = 10*time.Millisecond",
    ],
};

pub(super) const RETRY_WITHOUT_IDEMPOTENCE: FindingKind = FindingKind {
    name: "retry-without-idempotence",
    title: "Retries without idempotence",
    advice: "Turn on idempotence, so that the broker recognises a retry",
    settings: &[
        "enable.idempotence=true with acks=all",
        "enable.idempotence=true with acks=all",
        "enable_idempotence=True with acks='all'",
        "remove kgo.DisableIdempotentWrite()",
        "Producer.Idempotent = true",
    ],
};

pub(super) const PARTITIONER_MISMATCH: FindingKind = FindingKind {
    name: "partitioner-mismatch",
    title: "One key in different partitions",
    advice: "Give all producers of the topic the same partitioner, usually murmur2",
    settings: &[
        "leave partitioner.class unset",
        "partitioner=murmur2_random",
        "leave partitioner unset",
        "kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil))",
        "Producer.Partitioner = sarama.NewMurmur2Partitioner",
    ],
};

pub(super) const REBALANCE_LOOP: FindingKind = FindingKind {
    name: "rebalance-loop",
    title: "A rebalance loop",
    advice: "Keep each consumer open, subscribe once and keep polling. If members must restart, give each a fixed id",
    settings: &[
        "group.instance.id",
        "group.instance.id",
        "group_instance_id",
        "kgo.InstanceID",
        "Consumer.Group.InstanceId",
    ],
};

pub(super) const SLOW_PROCESSING: FindingKind = FindingKind {
    name: "slow-processing",
    title: "Processing nears max.poll.interval.ms",
    advice: "Do less work between two polls, or allow more time",
    settings: &[
        "lower max.poll.records or raise max.poll.interval.ms",
        "raise max.poll.interval.ms",
        "lower max_poll_records or raise max_poll_interval_ms",
    ],
};

pub(super) const TIGHT_POLLING: FindingKind = FindingKind {
    name: "tight-polling",
    title: "Tight polling",
    advice: "Let the broker wait for records; it still responds as soon as one arrives",
    settings: &[
        "fetch.max.wait.ms=500 with fetch.min.bytes=1",
        "fetch.wait.max.ms=500 with fetch.min.bytes=1",
        "fetch_max_wait_ms=500 with fetch_min_bytes=1",
        "kgo.FetchMaxWait(500*time.Millisecond) with kgo.FetchMinBytes(1)",
        "Consumer.MaxWaitTime = 500*time.Millisecond",
    ],
};

pub(super) const METADATA_STORM: FindingKind = FindingKind {
    name: "metadata-storm",
    title: "A metadata storm",
    advice: "Do not list or describe topics in a loop, and let the client keep its metadata",
    settings: &[
        "metadata.max.age.ms=300000",
        "topic.metadata.refresh.interval.ms=300000",
        "metadata_max_age_ms=300000",
        "kgo.MetadataMaxAge(5*time.Minute)",
        "Metadata.RefreshFrequency = 10*time.Minute",
    ],
};

pub(super) const MISSING_TOPIC: FindingKind = FindingKind {
    name: "missing-topic",
    title: "A missing topic",
    advice: "Create it, or correct the name. A topic is auto-created only if auto.create.topics.enable is true and the \
             client allows it",
    settings: &[],
};

pub(super) const THROTTLED_CLIENT: FindingKind = FindingKind {
    name: "throttled",
    title: "Throttled by a quota",
    advice: "Send or read less, or raise the quota of this user or client id",
    settings: &[],
};

#[cfg(test)]
mod tests {
    use super::ClientLibrary::*;
    use super::*;

    #[test]
    fn the_fix_for_a_commit_per_record_commits_only_processed_records() {
        for library in [Java, Librdkafka, KafkaPython, FranzGo, Sarama, Unknown] {
            let fix = COMMIT_PER_RECORD.fix(library);
            assert!(fix.contains("only after they are processed"), "{fix}");
            assert!(!fix.to_lowercase().contains("true"), "{fix}");
        }
    }
}
