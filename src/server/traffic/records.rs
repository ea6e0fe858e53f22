//! Summarises Produce and Fetch. Records are counted from batch headers, so nothing is decompressed.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use bytes::Bytes;
use klar_base::METADATA_TOPIC;
use klar_base::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use klar_inject::TopicNameLookup;
use klar_protocol::messages::fetch::{AbortedTransaction, FetchRequest, FetchResponse};
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use klar_protocol::records::aborted::{AbortedBatchFilter, sort_by_first_offset};
use klar_protocol::records::{BatchView, CompressionCodec, batches};
use klar_state::quorum::METADATA_TOPIC_ID;

use crate::row::RowBuilder;
use crate::stored::RecordsField;
use crate::text::shown_name;

/// The most batches of one Produce request that can be found again by offset or as a retry.
const MAX_PRODUCED_BATCHES: usize = 1_024;
/// How much of a record's key and value, or of each end of a compressed batch, goes into a fingerprint.
const FINGERPRINT_BYTES: usize = 1_024;

/// The batch that a Produce request has for one partition, and what became of it.
#[derive(Debug, Clone)]
pub(crate) struct TracedBatch {
    pub topic: String,
    pub partition: PartitionIndex,
    /// `None` without idempotence.
    pub sequence: Option<BatchSequence>,
    /// See [`fingerprint_of`].
    pub fingerprint: u64,
    pub records: u64,
    /// Where the response says that the records are.
    pub offsets: Option<Range<Offset>>,
    pub error_code: i16,
}

/// What a broker recognises a duplicate by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchSequence {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
}

impl TracedBatch {
    pub fn starts_like(&self, other: &TracedBatch) -> bool {
        self.fingerprint == other.fingerprint
            && self.partition == other.partition
            && self.topic == other.topic
    }
}

/// What a Produce request or a Fetch response holds beyond its row.
#[derive(Debug, Default)]
pub(crate) struct RecordContent {
    pub fields: Vec<RecordsField>,
    pub produced: Vec<TracedBatch>,
    /// Records of the metadata log, which hold every setting that was ever changed.
    pub secrets: Vec<Range<usize>>,
}

/// `request` must have been decoded from `frame`.
pub(crate) fn summarize_produce(
    row: &mut RowBuilder<'_>,
    (request, frame): (&ProduceRequest, &Bytes),
    response: Option<&ProduceResponse>,
    topic_names: TopicNameLookup<'_>,
) -> RecordContent {
    let mut results = BTreeMap::new();
    for topic in response.iter().flat_map(|response| &response.responses) {
        for result in &topic.partition_responses {
            row.add_error(result.error_code, true);
            results.insert((topic.name.as_str(), topic.topic_id, result.index), result);
        }
    }
    row.row.transactional_id = request.transactional_id.as_deref().map(shown_name);
    let mut content = RecordContent::default();
    let mut count = 0;
    for topic in &request.topic_data {
        let name = topic_name(&topic.name, topic.topic_id, topic_names);
        for data in &topic.partition_data {
            let records = data.records.as_deref().unwrap_or_default();
            let result = results.get(&(topic.name.as_str(), topic.topic_id, data.index));
            let error_code = result.map_or(0, |result| result.error_code);
            let record_count = content.add_field(frame, records).0;
            let base = result.map(|result| result.base_offset);
            let offsets = base
                .filter(|&base| base >= 0 && record_count > 0)
                .map(|base| Offset(base)..Offset(base.saturating_add_unsigned(record_count)));
            let partition = PartitionIndex(data.index);
            if let Ok(batch) = BatchView::first(records)
                && content.produced.len() < MAX_PRODUCED_BATCHES
            {
                content.produced.push(TracedBatch {
                    topic: shown_name(&name),
                    partition,
                    sequence: sequence_of(&batch),
                    fingerprint: fingerprint_of(&batch),
                    records: record_count,
                    offsets: offsets.clone(),
                    error_code,
                });
            }
            row.row.records += record_count;
            row.add_partition(&name, partition, offsets, error_code);
            count += 1;
        }
    }
    row.finish_partitions(count);
    content.produced.shrink_to_fit();
    content
}

/// `response` must have been decoded from its frame. Within a fetch session (KIP-227), the request and the response each
/// name only the partitions that have changed.
pub(crate) fn summarize_fetch(
    row: &mut RowBuilder<'_>,
    request: Option<&FetchRequest>,
    response: Option<(&FetchResponse, &Bytes)>,
    topic_names: TopicNameLookup<'_>,
) -> RecordContent {
    let mut content = RecordContent::default();
    let mut partitions = BTreeSet::new();
    if let Some((response, frame)) = response {
        row.add_error(response.error_code, false);
        for topic in &response.responses {
            let name = topic_name(&topic.topic, topic.topic_id, topic_names);
            for data in &topic.partitions {
                // Decoding gives a partition's records as one slice of the frame.
                let pieces = data.records.iter().flat_map(|records| records.pieces());
                let records = pieces.map(Bytes::as_ref).next().unwrap_or_default();
                let (record_count, offsets) = content.add_field(frame, records);
                if name == METADATA_TOPIC && !records.is_empty() {
                    content.secrets.push(range_in(frame, records));
                }
                let aborted = data.aborted_transactions.as_deref().unwrap_or_default();
                row.row.records += record_count - aborted_record_count(records, aborted);
                let partition = PartitionIndex(data.partition_index);
                row.add_partition(&name, partition, offsets, data.error_code);
                partitions.insert((topic.topic.as_str(), topic.topic_id, partition));
            }
        }
    }
    let mut requested_topics = Vec::new();
    for topic in request.iter().flat_map(|request| &request.topics) {
        let name = topic_name(&topic.topic, topic.topic_id, topic_names);
        for data in &topic.partitions {
            let partition = PartitionIndex(data.partition);
            if partitions.insert((topic.topic.as_str(), topic.topic_id, partition)) {
                row.add_partition(&name, partition, None, 0);
            }
        }
        requested_topics.push(name);
    }
    row.finish_partitions(partitions.len());
    for topic in &requested_topics {
        row.add_topic(topic);
    }
    content
}

/// The records that the consumer drops. Only a `read_committed` consumer gets the list of aborted transactions.
fn aborted_record_count(records: &[u8], aborted: &[AbortedTransaction]) -> u64 {
    if aborted.is_empty() {
        return 0;
    }

    let aborted = sort_by_first_offset(aborted.to_vec());
    let mut filter = AbortedBatchFilter::new(&aborted);
    let dropped = batches(records).map_while(Result::ok);
    let dropped = dropped.filter(|batch| filter.is_aborted(batch.header()));
    dropped
        .map(|batch| u64::try_from(batch.header().record_count).unwrap_or(0))
        .sum()
}

impl RecordContent {
    /// Returns the number of records, without transaction markers, and the offsets that the batches cover.
    pub fn add_field(&mut self, frame: &Bytes, records: &[u8]) -> (u64, Option<Range<Offset>>) {
        if records.is_empty() {
            return (0, None);
        }
        let mut field = RecordsField {
            range: range_in(frame, records),
            batches: 0,
            records: 0,
        };
        let mut offsets: Option<Range<Offset>> = None;
        for batch in batches(records).map_while(Result::ok) {
            let header = batch.header();
            field.batches += 1;
            if !header.is_control() {
                field.records += u64::try_from(header.record_count).unwrap_or(0);
            }
            let start = offsets.map_or(header.base_offset, |offsets| offsets.start);
            offsets = Some(start..header.next_offset());
        }
        let record_count = field.records;
        self.fields.push(field);
        (record_count, offsets)
    }
}

/// Where a slice of the frame is.
fn range_in(frame: &Bytes, slice: &[u8]) -> Range<usize> {
    let start = slice.as_ptr().addr() - frame.as_ptr().addr();
    start..start + slice.len()
}

/// The name of a topic that a request gives by name or, in newer versions, by id. An unknown id stands for itself.
pub(crate) fn topic_name(name: &str, id: TopicId, topic_names: TopicNameLookup<'_>) -> String {
    match id {
        TopicId::ZERO => name.to_owned(),
        METADATA_TOPIC_ID => METADATA_TOPIC.to_owned(),
        id => topic_names(id).unwrap_or_else(|| id.to_string()),
    }
}

fn sequence_of(batch: &BatchView<'_>) -> Option<BatchSequence> {
    let header = batch.header();
    header.has_producer().then_some(BatchSequence {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
    })
}

/// What a retry of a batch is recognised by. A new producer id or epoch does not change it.
///
/// It covers only the first record, because librdkafka adds newer records to a batch that it retries. A compressed batch is
/// not expanded for this, so its retry must have the same bytes.
pub(crate) fn fingerprint_of(batch: &BatchView<'_>) -> u64 {
    fn start(bytes: &[u8]) -> &[u8] {
        &bytes[..bytes.len().min(FINGERPRINT_BYTES)]
    }
    let (header, body) = (batch.header(), batch.body());
    let mut hasher = DefaultHasher::new();
    header.base_timestamp_ms.hash(&mut hasher);
    if matches!(header.codec(), Ok(CompressionCodec::None))
        && let Ok(mut records) = batch.records(0)
        && let Ok(Some(first)) = records.next_record()
    {
        (first.key.map(start), first.value.map(start), first.bytes).hash(&mut hasher);
    } else {
        let end = &body[body.len().saturating_sub(FINGERPRINT_BYTES)..];
        (body.len(), start(body), end).hash(&mut hasher);
    }
    hasher.finish()
}
