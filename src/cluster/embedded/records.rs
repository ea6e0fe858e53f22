//! Produces records to an embedded cluster, reads them back, and evaluates expressions over them.

use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use klar_base::ids::{Offset, PartitionIndex};
use klar_client::failure_name;
use klar_decode::{InputHeaders, RecordExpression, RecordInput};
use klar_model::{
    Acks, ClusterSnapshot, Failure, Isolation, NamedPartition, ProduceOne, ProducerSettings,
    TransactionSnapshot, TransactionState,
};
use klar_protocol::ErrorCode;
use klar_state::txn::TRANSACTION_STATE_TOPIC;
use tokio::task::coop::consume_budget;

use super::ClusterError;
use crate::Cluster;
use crate::clients::decoding::{SchemaFinder, TopicDecoder};
use crate::jobs::JobContext;
use crate::jobs::following::has_leaders;
use crate::jobs::start_files::{OffsetSpan, read_spans, readable_spans, require_stable};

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

    fn as_input(&self) -> RecordInput<'_> {
        RecordInput {
            partition: self.partition,
            offset: self.offset,
            timestamp_ms: self.timestamp_ms,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: InputHeaders::Listed(&self.headers),
        }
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

/// Whether a transaction has ended for its producer, but its markers may not have reached the topic yet.
fn awaits_markers(transaction: &TransactionSnapshot, topic: &str) -> bool {
    let (state, listed) = (transaction.state, &transaction.partitions);
    let is_list_cut = listed.len() < transaction.partition_count as usize;
    matches!(
        state,
        TransactionState::PrepareCommit | TransactionState::PrepareAbort
    ) && (is_list_cut || listed.iter().any(|(name, _)| name == topic))
}

impl Cluster {
    /// Produces a record with klar's own idempotent producer. When this returns, all in-sync replicas have it. A
    /// missing topic is created if `auto.create.topics.enable` allows it. Text is encoded and placed like the topic's
    /// other records, as by `klar ctl produce`.
    ///
    /// # Errors
    /// The record does not suit the topic. Or a broker rejects it, or none acknowledges it in time; in that case it may still be written.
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
        self.write_sampled(record)
    }

    /// Like [`Cluster::records`], with the records of aborted and open transactions.
    ///
    /// # Errors
    /// As [`Cluster::stable_records`].
    pub fn uncommitted_records(&self, topic: &str) -> Result<Vec<TopicRecord>, ClusterError> {
        let (deadline, isolation) = (self.deadline(), Isolation::ReadUncommitted);
        let spans = self.find_spans(deadline, topic, isolation)?;
        self.read_spans(deadline, topic, spans, isolation)
    }

    /// Returns the committed records of a topic, ordered by partition and offset, up to 64 MiB.
    ///
    /// # Errors
    /// As [`Cluster::stable_records`], or a transaction stays open (`OPEN_TRANSACTION`).
    pub fn records(&self, topic: &str) -> Result<Vec<TopicRecord>, ClusterError> {
        let (deadline, isolation) = (self.deadline(), Isolation::ReadCommitted);
        // After a restart, markers can take longer than the wait for an open transaction.
        self.find_stable_spans(deadline, topic)?;

        let remedy = "call stable_records or uncommitted_records";
        let require = async |context: &JobContext| require_stable(context, topic, remedy).await;
        self.run_job(deadline, &format!("read topic {topic}"), require)?;

        let spans = self.find_spans(deadline, topic, isolation)?;
        self.read_spans(deadline, topic, spans, isolation)
    }

    /// Like [`Cluster::records`], but a partition ends where its first open transaction begins, as for a
    /// `read_committed` consumer.
    ///
    /// # Errors
    /// The topic does not exist or is too large, a partition has no leader within the time limit, or records are
    /// deleted during the read (`RECORDS_DELETED`).
    pub fn stable_records(&self, topic: &str) -> Result<Vec<TopicRecord>, ClusterError> {
        let deadline = self.deadline();
        let spans = self.find_stable_spans(deadline, topic)?;
        self.read_spans(deadline, topic, spans, Isolation::ReadCommitted)
    }

    fn find_stable_spans(
        &self,
        deadline: Option<Instant>,
        topic: &str,
    ) -> Result<Vec<(NamedPartition, OffsetSpan)>, ClusterError> {
        let isolation = Isolation::ReadCommitted;
        // This lookup comes first, because only its success shows that restarted brokers have replayed the metadata.
        let mut spans = self.find_spans(deadline, topic, isolation)?;
        let snapshot = self.wait_for_leaders(deadline, topic)?;
        let is_whole = |((_, index), (_, end)): &(NamedPartition, OffsetSpan)| {
            let partition = snapshot.partition(topic, *index);
            partition.is_some_and(|partition| partition.high_watermark == *end)
        };
        if !spans.iter().all(is_whole) {
            self.wait_for_markers(deadline, topic)?;
            spans = self.find_spans(deadline, topic, isolation)?;
        }
        Ok(spans)
    }

    /// Decodes records as a search of `topic` would, and returns the expression's value for each, or why it has none.
    /// Neither the records nor the topic need to exist in the cluster.
    ///
    /// # Errors
    /// The schema registry is on, but does not respond.
    pub fn evaluate_records(
        &self,
        topic: &str,
        expression: &RecordExpression,
        records: &[TopicRecord],
    ) -> Result<Vec<Result<String, String>>, ClusterError> {
        let evaluate = async |context: &JobContext| {
            let formats = context.snapshot().await?.topic_formats.get(topic).cloned();
            let finder = SchemaFinder::for_cluster(context.requests.clone());
            let mut decoder = TopicDecoder::new(topic, formats.unwrap_or_default(), finder);
            for record in records {
                let input = record.as_input();
                decoder.sample().add(input.key, input.value);
            }

            let mut values = Vec::with_capacity(records.len());
            for record in records.iter().map(TopicRecord::as_input) {
                values.push(
                    decoder
                        .call(|one| one.evaluate(expression, &record))
                        .await?,
                );
                // The time limit can only end a job that yields.
                consume_budget().await;
            }
            Ok(values)
        };
        let action = format!("decode the records of topic {topic}");
        self.run_job(self.deadline(), &action, evaluate)
    }

    /// A coordinator acknowledges a commit before it writes the markers that make the records readable. This waits for
    /// the transactions that have ended by now, and not for later ones, of which there may always be some.
    fn wait_for_markers(&self, deadline: Option<Instant>, topic: &str) -> Result<(), ClusterError> {
        let are_loaded = |snapshot: &ClusterSnapshot| {
            let mut loading = snapshot.loading.iter();
            has_leaders(snapshot, TRANSACTION_STATE_TOPIC)
                && !loading.any(|load| load.topic == TRANSACTION_STATE_TOPIC)
        };
        let what =
            format!("the coordinators have written their transaction markers to topic {topic}");
        let mut awaited: Option<Vec<_>> = None;
        let are_written = |snapshot: &ClusterSnapshot| {
            if !are_loaded(snapshot) {
                return false;
            }
            let ending = snapshot
                .transactions
                .iter()
                .filter(|one| awaits_markers(one, topic));
            let ending: Vec<_> = ending.map(|one| (one.id.clone(), one.began)).collect();
            let awaited = awaited.get_or_insert_with(|| ending.clone());
            !awaited.iter().any(|one| ending.contains(one))
        };
        self.wait_with_deadline(deadline, &what, are_written)
            .map(drop)
    }

    fn wait_for_leaders(
        &self,
        deadline: Option<Instant>,
        topic: &str,
    ) -> Result<Arc<ClusterSnapshot>, ClusterError> {
        let what = format!("topic {topic} has its leaders");
        self.wait_with_deadline(deadline, &what, |snapshot| has_leaders(snapshot, topic))
    }

    fn find_spans(
        &self,
        deadline: Option<Instant>,
        topic: &str,
        isolation: Isolation,
    ) -> Result<Vec<(NamedPartition, OffsetSpan)>, ClusterError> {
        let action = format!("read topic {topic}");
        if self
            .wait_for_leaders(deadline, topic)?
            .topic(topic)
            .is_none()
        {
            let failure = Failure::new(
                failure_name(ErrorCode::UnknownTopicOrPartition),
                "there is no such topic",
                "Create it first",
            );
            return Err(ClusterError::new(&action, failure));
        }
        let find = async |context: &JobContext| readable_spans(context, topic, isolation).await;
        self.run_job(deadline, &action, find)
    }

    fn read_spans(
        &self,
        deadline: Option<Instant>,
        topic: &str,
        spans: Vec<(NamedPartition, OffsetSpan)>,
        isolation: Isolation,
    ) -> Result<Vec<TopicRecord>, ClusterError> {
        let read = async |context: &JobContext| {
            read_spans(context.driver().await?, spans, isolation).await
        };
        let read = self.run_job(deadline, &format!("read topic {topic}"), read)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_fails_if_its_records_are_deleted_after_their_offsets_were_found() {
        let cluster = Cluster::with_brokers(1).unwrap();
        cluster.create_topic("t", 1).unwrap();
        for value in ["a", "b"] {
            cluster.produce("t", "k", value).unwrap();
        }
        let deadline = cluster.deadline();
        let spans = cluster.find_stable_spans(deadline, "t").unwrap();

        let empty = klar_model::Command::EmptyTopic { name: "t".into() };
        cluster.run(empty).unwrap();
        let read = cluster.read_spans(deadline, "t", spans, Isolation::ReadCommitted);

        let error = read.unwrap_err();
        assert_eq!(error.name(), "RECORDS_DELETED");
        assert!(error.to_string().contains("up to 2 records"), "{error}");
    }
}
