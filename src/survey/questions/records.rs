//! Fetch: the cells of the lanes in view, and the selected record. Each offset is read once while it stays in view.
//!
//! Below the last stable offset a lane reads committed, because only that answer names the aborted transactions. No
//! fetch waits at the broker or opens a session there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{Offset, PartitionIndex};
use klar_client::{CallError, aborted};
use klar_inspect::{
    Isolation, LANE_CELLS, Lane, PICTURE_CELLS, PartitionSnapshot, RecordAnswer, RecordFocus,
    Reported, TransactionOutcome, TransactionSpan,
};
use klar_state::contents::{Window, record_in};
use klar_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};
use klar_wire::records::{BatchView, batches};
use klar_wire::{DecodeError, ErrorCode};

use super::{Asking, Read, Reading, Subject, Written, offset};
use crate::findings::{Findings, Place, some};

/// Bytes asked of one broker at once. Its first batch comes whole, however large.
const FETCH_BYTES: i32 = 512 * 1024;
/// Bytes asked for each cell that is missing, so that a short lane does not read far beyond its end.
const CELL_BYTES: i64 = 2 * 1024;
/// Bytes asked of one partition at least: Kafka's default `batch.size`, twice.
const PARTITION_BYTES: i64 = 32 * 1024;
/// Where a batch names its format. Formats 0 and 1 are from before Kafka 0.11, and klar does not read them.
const MAGIC_AT: usize = 16;
/// Bytes unpacked from one answer, after which no further batch is begun.
const UNPACKED_BYTES: usize = 32 * 1024 * 1024;

#[derive(Default)]
pub struct Records {
    lanes: BTreeMap<Place, Strip>,
    record: Option<(RecordFocus, Arc<RecordAnswer>)>,
    /// Why the selected offset is not in the log, as long as that is so.
    outside: Option<Arc<RecordAnswer>>,
    asked_record: Option<RecordFocus>,
    /// Counts fetches, to let lanes take turns.
    fetches: u64,
}

/// One lane.
#[derive(Default)]
struct Strip {
    window: Window,
    /// One past the last offset wanted.
    below: Offset,
    /// The offset that the last fetch asked for.
    asked: Option<Offset>,
    /// The last fetch that put it first or brought it something.
    served: u64,
    /// First offsets of the batches that were aborted, and of those read above the last stable offset.
    aborted: BTreeSet<Offset>,
    undecided: BTreeSet<Offset>,
}

impl Records {
    pub fn lanes(&mut self) -> Vec<Arc<Lane>> {
        let show = |((topic, partition), strip): (&Place, &mut Strip)| {
            let spans = strip.spans();
            strip.window.show(topic, *partition, spans)
        };
        self.lanes.iter_mut().map(show).collect()
    }

    pub fn record(&self) -> Option<Arc<RecordAnswer>> {
        let fetched = self.record.as_ref().map(|(_, answer)| answer);
        self.outside.as_ref().or(fetched).cloned()
    }

    /// Call when a topic is gone: another one may get its name.
    pub fn forget(&mut self, topic: &str) {
        self.lanes.retain(|(name, _), _| name != topic);
        self.record.take_if(|(focus, _)| focus.topic == topic);
    }
}

impl Strip {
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
        // A transaction has ended beyond the lane: only reading it again says how.
        let has_ended = |span: &TransactionSpan| {
            span.outcome == TransactionOutcome::Open
                && span
                    .batches
                    .iter()
                    .any(|(first, _)| *first < partition.last_stable)
        };
        if self.window.to() >= self.below && self.spans().iter().any(has_ended) {
            self.window = Window::default();
        }
        self.window.move_to(log, from, count);
        let held = self.window.batch_range().unwrap_or_default();
        self.aborted.retain(|first| held.contains(first));
        self.undecided.retain(|first| held.contains(first));
    }

    fn take(&mut self, answer: PartitionData, isolation: Isolation, unpackable: &mut usize) {
        let listed = aborted::in_order(answer.aborted_transactions.unwrap_or_default());
        let mut sieve = aborted::Sieve::new(&listed);
        let bytes = answer.records.unwrap_or_default().joined();
        for batch in whole_batches(&bytes) {
            let header = batch.header();
            let is_aborted = sieve.holds_back(header);
            if self.window.to() >= self.below || *unpackable == 0 {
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
            *unpackable = unpackable.saturating_sub(self.window.take_batch(&batch, self.below));
        }
    }
}

impl Findings {
    /// Fits lanes and record to the view and to the logs' ends. Call it when either has changed.
    pub fn move_lanes(&mut self) {
        let mut before = std::mem::take(&mut self.records.lanes);
        let mut cells = PICTURE_CELLS;
        let mut lacks_cells = false;
        for lanes in &self.focus.lanes {
            for (index, from, count) in &lanes.ranges {
                let partition = self.partition(&lanes.topic, *index);
                let Some(partition) =
                    partition.filter(|partition| partition.reported > Reported::Placement)
                else {
                    continue;
                };
                let place = (lanes.topic.clone(), *index);
                let mut strip = before.remove(&place).unwrap_or_default();
                strip.move_to(partition, *from, (*count).min(LANE_CELLS).min(cells));
                cells -= u32::try_from(strip.below - strip.window.from()).unwrap_or(0);
                lacks_cells |= strip.window.to() < strip.below;
                self.records.lanes.insert(place, strip);
            }
        }
        let wanted = self.focus.record.as_ref();
        let outside = wanted.and_then(|focus| {
            let partition = self.partition(&focus.topic, focus.partition);
            let partition =
                partition.filter(|partition| partition.reported > Reported::Placement)?;
            focus.outside(partition.log_start..partition.high_watermark)
        });
        self.records.outside = outside.map(Arc::new);
        self.records
            .record
            .take_if(|(focus, _)| Some(&*focus) != wanted);
        if lacks_cells || wanted.is_some() && self.records.record().is_none() {
            self.hurried.insert(Subject::Records);
        }
    }
}

pub fn ask_stable(found: &mut Findings, asking: Asking<'_>) -> Written {
    ask_lanes(found, asking, Isolation::ReadCommitted)
}

pub fn ask_unstable(found: &mut Findings, asking: Asking<'_>) -> Written {
    ask_lanes(found, asking, Isolation::ReadUncommitted)
}

fn ask_lanes(found: &mut Findings, asking: Asking<'_>, isolation: Isolation) -> Written {
    let is_wanted = |((topic, index), strip): &(&Place, &mut Strip)| {
        let partition = found
            .topics
            .get(topic)
            .and_then(|topic| topic.partition(*index));
        let next = strip.window.to();
        next < strip.below
            && partition.is_some_and(|partition| {
                partition.leader == Some(asking.broker)
                    && (next < partition.last_stable) == (isolation == Isolation::ReadCommitted)
            })
    };
    let mut wanted = some(found.records.lanes.iter_mut().filter(is_wanted))?;
    // Only the first partition is sure to get a batch that exceeds the limits.
    wanted.sort_by_key(|(_, strip)| strip.served);
    found.records.fetches += 1;
    wanted[0].1.served = found.records.fetches;
    let share = i64::from(FETCH_BYTES) / wanted.len() as i64;
    let topics = wanted.into_iter().map(|((topic, index), strip)| {
        let next = strip.window.to();
        strip.asked = Some(next);
        let bytes = ((strip.below - next) * CELL_BYTES)
            .min(share)
            .max(PARTITION_BYTES);
        fetch_of(topic, *index, next, bytes as i32)
    });
    fetch(topics.collect(), isolation, asking)
}

pub fn read_stable(found: &mut Findings, reading: &mut Reading) -> Read {
    read_lanes(found, reading, Isolation::ReadCommitted)
}

pub fn read_unstable(found: &mut Findings, reading: &mut Reading) -> Read {
    read_lanes(found, reading, Isolation::ReadUncommitted)
}

fn read_lanes(found: &mut Findings, reading: &mut Reading, isolation: Isolation) -> Read {
    let mut unpackable = UNPACKED_BYTES;
    let before = found.changes;
    for (place, answer) in fetched(found, reading)? {
        let Some(strip) = found.records.lanes.get_mut(&place) else {
            continue;
        };
        let next = strip.window.to();
        // The view may have moved back since, and the offsets in between would look empty.
        if answer.error_code == 0 && strip.asked.take().is_some_and(|asked| asked <= next) {
            strip.take(answer, isolation, &mut unpackable);
        }
        if strip.window.to() != next {
            strip.served = found.records.fetches;
            found.changes += 1;
        }
    }
    if found.changes != before {
        found.move_lanes();
    }
    Ok(())
}

pub fn ask_record(found: &mut Findings, asking: Asking<'_>) -> Written {
    let focus = found
        .focus
        .record
        .as_ref()
        .filter(|_| found.records.record().is_none())?;
    let partition = found.partition(&focus.topic, focus.partition)?;
    if partition.leader != Some(asking.broker) || partition.reported == Reported::Placement {
        return None;
    }
    found.records.asked_record = Some(focus.clone());
    // One byte is enough: the first batch always comes whole (KIP-74).
    let topic = fetch_of(&focus.topic, focus.partition, focus.offset, 1);
    fetch(vec![topic], Isolation::ReadUncommitted, asking)
}

pub fn read_record(found: &mut Findings, reading: &mut Reading) -> Read {
    let Some(((topic, index), answer)) = fetched(found, reading)?.pop() else {
        return Ok(());
    };
    let asked = found
        .records
        .asked_record
        .take_if(|asked| asked.topic == topic && asked.partition == index);
    let Some(focus) = asked.filter(|asked| Some(asked) == found.focus.record.as_ref()) else {
        return Ok(());
    };
    let partitions = found
        .topics
        .get(&topic)
        .map_or(1, |topic| topic.partitions.len() as i32);
    let bytes = answer.records.unwrap_or_default().joined();
    let batch = whole_batches(&bytes).find(|batch| batch.header().next_offset() > focus.offset);
    let record = match (answer.error_code, batch) {
        (0, Some(batch)) if batch.header().base_offset > focus.offset => {
            focus.absent("Its batch was compacted away.")
        }
        (0, Some(batch)) => record_in(&batch, &focus, partitions),
        // A broker that throttles answers without records.
        (0, None) if bytes.is_empty() => return Ok(()),
        (0, None) => focus.absent("Its batch is damaged."),
        (code, _) if ErrorCode::answered(code).retriable() => return Ok(()),
        (code, _) => {
            let error = CallError::broker(code, None);
            focus.absent(format!("{}: {error}", error.name()))
        }
    };
    found.records.record = Some((focus, Arc::new(record)));
    found.changes += 1;
    Ok(())
}

fn fetch_of(topic: &str, index: PartitionIndex, from: Offset, bytes: i32) -> FetchTopic {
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

fn fetch(topics: Vec<FetchTopic>, isolation: Isolation, asking: Asking<'_>) -> Written {
    let request = FetchRequest {
        max_bytes: FETCH_BYTES,
        isolation_level: i8::from(isolation == Isolation::ReadCommitted),
        topics,
        ..FetchRequest::default()
    };
    Some(request.encode(asking.writer, asking.version))
}

/// The partitions of an answer, with their errors noted.
fn fetched(
    found: &mut Findings,
    reading: &mut Reading,
) -> Result<Vec<(Place, PartitionData)>, DecodeError> {
    let answer = FetchResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    reading.fails(answer.error_code);
    let mut all = Vec::new();
    for topic in answer
        .responses
        .into_iter()
        .filter(|topic| found.topics.contains_key(&topic.topic))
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
                // Retention was faster than the last look at the log's start.
                found.hurried.insert(Subject::Starts);
            } else {
                reading.accepts(one.error_code);
                all.push((
                    (topic.topic.clone(), PartitionIndex(one.partition_index)),
                    one,
                ));
            }
        }
    }
    Ok(all)
}

/// An answer may end in the middle of a batch.
fn whole_batches(bytes: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    let whole = batches(bytes).map_while(Result::ok);
    whole.take_while(|batch| offset(batch.header().base_offset.0).is_some())
}
