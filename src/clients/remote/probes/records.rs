//! Fetch: the cells of the visible lanes, and the selected record. Each offset is read once while it stays visible.
//!
//! Below the last stable offset a lane uses `read_committed`, because only that response lists the aborted
//! transactions. No fetch waits at the broker or opens a fetch session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex};
use klar_client::ClientError;
use klar_contents::{LaneContents, record_detail};
use klar_model::{
    DetailLevel, Isolation, LANE_CELLS, MAX_SNAPSHOT_CELLS, PartitionSnapshot, RecordAddress,
    RecordLane, RecordLookup, TransactionOutcome, TransactionSpan,
};
use klar_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use klar_protocol::records::{BatchView, aborted, batches};
use klar_protocol::{DecodeError, ErrorCode};

use super::{
    ProbeDecodeResult, ProbeDecoder, ProbeEncodeResult, ProbeEncoder, ProbeSubject, valid_offset,
};
use crate::model::{RemoteClusterModel, TopicPartitionKey, non_empty};

/// The maximum bytes per fetch from one broker. The first batch is returned whole, however large.
const FETCH_BYTES: i32 = 512 * 1024;
/// The bytes requested per missing cell, so that a short lane does not read far beyond its end.
const CELL_BYTES: i64 = 2 * 1024;
/// The minimum bytes requested per partition: twice Kafka's default `batch.size`.
const MIN_PARTITION_BYTES: i64 = 32 * 1024;
/// The position of the magic byte in a batch. Formats 0 and 1 predate Kafka 0.11, and klar does not read them.
const MAGIC_AT: usize = 16;
/// Once this many bytes of one response are decompressed, no further batch is started.
const DECOMPRESSION_BUDGET: usize = 32 * 1024 * 1024;

#[derive(Default)]
pub struct FetchedRecordCache {
    lanes: BTreeMap<TopicPartitionKey, LaneFetchState>,
    record: Option<(RecordAddress, Arc<RecordLookup>)>,
    /// Set while the selected offset is outside the log, with the reason.
    out_of_range: Option<Arc<RecordLookup>>,
    requested_record: Option<RecordAddress>,
    /// Counts fetches, to let lanes take turns.
    fetches: u64,
}

/// The fetch state of one lane.
#[derive(Default)]
struct LaneFetchState {
    window: LaneContents,
    /// One past the last offset wanted.
    below: Offset,
    /// The offset that the last fetch requested.
    requested_offset: Option<Offset>,
    /// The number of the last fetch that listed this lane first or returned records for it.
    last_served: u64,
    /// First offsets of the batches that were aborted, and of those read above the last stable offset.
    aborted: BTreeSet<Offset>,
    undecided: BTreeSet<Offset>,
}

impl FetchedRecordCache {
    pub fn lanes(&mut self) -> Vec<Arc<RecordLane>> {
        let show = |((topic, partition), lane): (&TopicPartitionKey, &mut LaneFetchState)| {
            let spans = lane.spans();
            lane.window.to_lane(topic, *partition, spans)
        };
        self.lanes.iter_mut().map(show).collect()
    }

    pub fn record(&self) -> Option<Arc<RecordLookup>> {
        let fetched = self.record.as_ref().map(|(_, response)| response);
        self.out_of_range.as_ref().or(fetched).cloned()
    }

    /// Call when a topic is deleted, because another one may reuse its name.
    pub fn forget(&mut self, topic: &str) {
        self.lanes.retain(|(name, _), _| name != topic);
        self.record.take_if(|(focus, _)| focus.topic == topic);
    }
}

impl LaneFetchState {
    fn spans(&self) -> Vec<TransactionSpan> {
        self.window.spans(|_, first| {
            if self.aborted.contains(&first) {
                TransactionOutcome::Aborted
            } else if self.undecided.contains(&first) {
                TransactionOutcome::Open
            } else {
                TransactionOutcome::Committed
            }
        })
    }

    fn move_to(&mut self, partition: &PartitionSnapshot, from: Offset, count: u32) {
        let log = partition.log_start..partition.high_watermark;
        self.below = (from.max(log.start) + i64::from(count)).min(log.end);
        // A transaction has ended beyond the lane; only fetching the lane again reveals its outcome.
        let has_ended = |span: &TransactionSpan| {
            span.outcome == TransactionOutcome::Open
                && span
                    .batches
                    .iter()
                    .any(|(first, _)| *first < partition.last_stable)
        };
        if self.window.to() >= self.below && self.spans().iter().any(has_ended) {
            self.window = LaneContents::default();
        }
        self.window.move_to(log, from, count);
        let held = self.window.batch_range().unwrap_or_default();
        self.aborted.retain(|first| held.contains(first));
        self.undecided.retain(|first| held.contains(first));
    }

    fn add_batches(
        &mut self,
        response: PartitionData,
        isolation: Isolation,
        decompression_budget: &mut usize,
    ) {
        let listed =
            aborted::sort_by_first_offset(response.aborted_transactions.unwrap_or_default());
        let mut aborted_filter = aborted::AbortedBatchFilter::new(&listed);
        let bytes = response.records.unwrap_or_default().joined();
        for batch in whole_batches(&bytes) {
            let header = batch.header();
            let is_aborted = aborted_filter.is_aborted(header);
            if self.window.to() >= self.below || *decompression_budget == 0 {
                break;
            }
            if header.next_offset() <= self.window.to() {
                continue;
            }
            if is_aborted {
                self.aborted.insert(header.base_offset);
            } else if isolation == Isolation::ReadUncommitted {
                self.undecided.insert(header.base_offset);
            }
            *decompression_budget =
                decompression_budget.saturating_sub(self.window.add_batch(&batch, self.below));
        }
    }
}

impl RemoteClusterModel {
    /// Adjusts the lanes and the selected record to the view and to the log bounds. Call it when either has changed.
    pub fn update_lanes(&mut self) {
        let mut before = std::mem::take(&mut self.records.lanes);
        let mut cells = MAX_SNAPSHOT_CELLS;
        let mut lacks_cells = false;
        for lanes in &self.focus.lanes {
            for (index, from, count) in &lanes.ranges {
                let partition = self.partition(&lanes.topic, *index);
                let Some(partition) =
                    partition.filter(|partition| partition.reported > DetailLevel::Placement)
                else {
                    continue;
                };
                let key = (lanes.topic.clone(), *index);
                let mut lane = before.remove(&key).unwrap_or_default();
                lane.move_to(partition, *from, (*count).min(LANE_CELLS).min(cells));
                cells -= u32::try_from(lane.below - lane.window.from()).unwrap_or(0);
                lacks_cells |= lane.window.to() < lane.below;
                self.records.lanes.insert(key, lane);
            }
        }
        let wanted = self.focus.record.as_ref();
        let outside = wanted.and_then(|focus| {
            let partition = self.partition(&focus.topic, focus.partition);
            let partition =
                partition.filter(|partition| partition.reported > DetailLevel::Placement)?;
            focus.out_of_range(partition.log_start..partition.high_watermark)
        });
        self.records.out_of_range = outside.map(Arc::new);
        self.records
            .record
            .take_if(|(focus, _)| Some(&*focus) != wanted);
        if lacks_cells || wanted.is_some() && self.records.record().is_none() {
            self.urgent.insert(ProbeSubject::Records);
        }
    }
}

pub fn request_stable(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    request_lanes(model, encoder, Isolation::ReadCommitted)
}

pub fn request_unstable(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    request_lanes(model, encoder, Isolation::ReadUncommitted)
}

fn request_lanes(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
    isolation: Isolation,
) -> ProbeEncodeResult {
    let is_wanted = |((topic, index), lane): &(&TopicPartitionKey, &mut LaneFetchState)| {
        let partition = model
            .topics
            .get(topic)
            .and_then(|topic| topic.partition(*index));
        let next = lane.window.to();
        next < lane.below
            && partition.is_some_and(|partition| {
                partition.leader == Some(encoder.broker)
                    && (next < partition.last_stable) == (isolation == Isolation::ReadCommitted)
            })
    };
    let mut wanted = non_empty(model.records.lanes.iter_mut().filter(is_wanted))?;
    // Only the first partition is sure to get a batch that exceeds the limits.
    wanted.sort_by_key(|(_, lane)| lane.last_served);
    model.records.fetches += 1;
    wanted[0].1.last_served = model.records.fetches;
    let share = i64::from(FETCH_BYTES) / wanted.len() as i64;
    let topics = wanted.into_iter().map(|((topic, index), lane)| {
        let next = lane.window.to();
        lane.requested_offset = Some(next);
        let bytes = ((lane.below - next) * CELL_BYTES)
            .min(share)
            .max(MIN_PARTITION_BYTES);
        fetch_topic(topic, *index, next, bytes as i32)
    });
    encode_fetch(topics.collect(), isolation, encoder)
}

pub fn handle_stable(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    handle_lanes(model, decoder, Isolation::ReadCommitted)
}

pub fn handle_unstable(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    handle_lanes(model, decoder, Isolation::ReadUncommitted)
}

fn handle_lanes(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
    isolation: Isolation,
) -> ProbeDecodeResult {
    let mut decompression_budget = DECOMPRESSION_BUDGET;
    let before = model.changes;
    for (key, response) in decode_fetch(model, decoder)? {
        let Some(lane) = model.records.lanes.get_mut(&key) else {
            continue;
        };
        let next = lane.window.to();
        // The view may have moved back since, and the offsets in between would look empty.
        if response.error_code == 0
            && lane
                .requested_offset
                .take()
                .is_some_and(|requested| requested <= next)
        {
            lane.add_batches(response, isolation, &mut decompression_budget);
        }
        if lane.window.to() != next {
            lane.last_served = model.records.fetches;
            model.changes += 1;
        }
    }
    if model.changes != before {
        model.update_lanes();
    }
    Ok(())
}

pub fn request_record(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let focus = model
        .focus
        .record
        .as_ref()
        .filter(|_| model.records.record().is_none())?;
    let partition = model.partition(&focus.topic, focus.partition)?;
    if partition.leader != Some(encoder.broker) || partition.reported == DetailLevel::Placement {
        return None;
    }
    model.records.requested_record = Some(focus.clone());
    // One byte is enough: the first batch always comes whole (KIP-74).
    let topic = fetch_topic(&focus.topic, focus.partition, focus.offset, 1);
    encode_fetch(vec![topic], Isolation::ReadUncommitted, encoder)
}

pub fn handle_record(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let Some(((topic, index), response)) = decode_fetch(model, decoder)?.pop() else {
        return Ok(());
    };
    let requested = model
        .records
        .requested_record
        .take_if(|requested| requested.topic == topic && requested.partition == index);
    let Some(focus) = requested.filter(|requested| Some(requested) == model.focus.record.as_ref())
    else {
        return Ok(());
    };
    let partitions = model
        .topics
        .get(&topic)
        .map_or(1, |topic| topic.partitions.len() as i32);
    let bytes = response.records.unwrap_or_default().joined();
    let batch = whole_batches(&bytes).find(|batch| batch.header().next_offset() > focus.offset);
    let record = match (response.error_code, batch) {
        (0, Some(batch)) if batch.header().base_offset > focus.offset => {
            focus.absent("Its batch was compacted away.")
        }
        (0, Some(batch)) => record_detail(&batch, &focus, partitions),
        // A throttling broker responds without records.
        (0, None) if bytes.is_empty() => return Ok(()),
        (0, None) => focus.absent("Its batch is damaged."),
        (code, _) if ErrorCode::from_code_or_unknown(code).retriable() => return Ok(()),
        (code, _) => {
            let error = ClientError::broker(code, None);
            focus.absent(format!("{}: {error}", error.name()))
        }
    };
    model.records.record = Some((focus, Arc::new(record)));
    model.changes += 1;
    Ok(())
}

fn fetch_topic(topic: &str, index: PartitionIndex, from: Offset, bytes: i32) -> FetchTopic {
    let partition = FetchPartition {
        partition: index.0,
        fetch_offset: from.0,
        partition_max_bytes: bytes,
        ..FetchPartition::default()
    };
    FetchTopic {
        topic: topic.to_owned(),
        partitions: vec![partition],
        ..FetchTopic::default()
    }
}

fn encode_fetch(
    topics: Vec<FetchTopic>,
    isolation: Isolation,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let request = FetchRequest {
        max_bytes: FETCH_BYTES,
        isolation_level: i8::from(isolation == Isolation::ReadCommitted),
        topics,
        ..FetchRequest::default()
    };
    Some(request.encode(encoder.writer, encoder.version))
}

/// Decodes a Fetch response into its partitions, and records their errors.
fn decode_fetch(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> Result<Vec<(TopicPartitionKey, PartitionData)>, DecodeError> {
    let response = FetchResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    decoder.record_error(response.error_code);
    let mut all = Vec::new();
    for topic in response
        .responses
        .into_iter()
        .filter(|topic| model.topics.contains_key(&topic.topic))
    {
        for mut one in topic.partitions {
            let first = one
                .records
                .as_ref()
                .and_then(|records| records.pieces().first());
            if first.is_some_and(|bytes| matches!(bytes.get(MAGIC_AT), Some(0 | 1))) {
                one.error_code = ErrorCode::UnsupportedForMessageFormat.code();
            }
            if one.error_code == ErrorCode::OffsetOutOfRange.code() {
                // Retention has advanced the log start since it was last polled.
                model.urgent.insert(ProbeSubject::LogStarts);
            } else {
                decoder.record_item_code(one.error_code);
                all.push((
                    (topic.topic.clone(), PartitionIndex(one.partition_index)),
                    one,
                ));
            }
        }
    }
    Ok(all)
}

/// Returns the complete batches; a response may end in the middle of one.
fn whole_batches(bytes: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    let whole = batches(bytes).map_while(Result::ok);
    whole.take_while(|batch| valid_offset(batch.header().base_offset.0).is_some())
}
