//! Produces records to an embedded cluster and reads them back.

use std::fmt;

use klar_base::ids::{Offset, PartitionIndex};
use klar_inspect::{Acks, Command, ProduceOne, ProducerSettings};

use super::ClusterError;
use crate::{Cluster, start_file};

/// A record as stored in its topic.
#[derive(Clone, PartialEq, Eq)]
pub struct TopicRecord {
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// `None` is a null key.
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    /// A header name may occur more than once.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl TopicRecord {
    /// The key as text; empty if it is null.
    pub fn key_text(&self) -> String {
        text(self.key.as_deref())
    }

    /// The value as text; empty for a tombstone.
    pub fn value_text(&self) -> String {
        text(self.value.as_deref())
    }
}

/// Prints text instead of bytes, for assertion messages.
impl fmt::Debug for TopicRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |bytes: &Option<Vec<u8>>| bytes.as_deref().map(|bytes| text(Some(bytes)));
        let headers = self.headers.iter();
        let headers: Vec<_> = headers.map(|(n, v)| (text(Some(n)), shown(v))).collect();
        f.debug_struct("TopicRecord")
            .field("partition", &self.partition.0)
            .field("offset", &self.offset.0)
            .field("timestamp_ms", &self.timestamp_ms)
            .field("key", &shown(&self.key))
            .field("value", &shown(&self.value))
            .field("headers", &headers)
            .finish()
    }
}

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}

impl Cluster {
    /// Produces a record with klar's own idempotent producer. When this returns, all in-sync replicas have it. A
    /// missing topic is created if `auto.create.topics.enable` allows it.
    ///
    /// # Errors
    /// A broker rejects the record, or none acknowledges it in time; in that case it may still be written.
    pub fn produce(
        &self,
        topic: &str,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<(), ClusterError> {
        let record = ProduceOne {
            topic: topic.to_owned(),
            key: Some(key.as_ref().to_vec()),
            value: Some(value.as_ref().to_vec()),
            settings: ProducerSettings {
                acks: Acks::All,
                idempotence: true,
                ..ProducerSettings::default()
            },
            ..ProduceOne::default()
        };
        self.run_described(&format!("write to topic {topic}"), Command::Produce(record))
            .map(drop)
    }

    /// Returns all records of a topic that consumers can read now, ordered by partition and offset, up to 64 MiB.
    ///
    /// # Errors
    /// The topic does not exist or is too large, or a partition has no leader within the time limit.
    pub fn records(&self, topic: &str) -> Result<Vec<TopicRecord>, ClusterError> {
        let (requests, limit) = (self.link.requests(), self.time_limit);
        // The consumer needs its own runtime, and this thread may already belong to one.
        let read = std::thread::scope(|scope| {
            let reader = scope.spawn(|| start_file::read_topic(requests, topic, limit));
            reader.join()
        });
        let read = read.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let read =
            read.map_err(|failure| ClusterError::new(&format!("read topic {topic}"), failure))?;
        let records = read.into_iter().flat_map(|((_, partition), records)| {
            records
                .into_iter()
                .map(move |(offset, record)| TopicRecord {
                    partition,
                    offset,
                    timestamp_ms: record.timestamp_ms.unwrap_or(-1),
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                })
        });
        Ok(records.collect())
    }
}
