//! The records of a topic's ranges as one filtered sequence, for exports and copies.
//!
//! It reads a piece of each partition ahead, and `merge` puts the records in order. A piece is decompressed a few batches at a
//! time, as its records are taken, because it may expand to thousands of times its size.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use klar_base::ids::{Offset, PartitionIndex, ProducerId};
use klar_client::{CallError, Consumer, ConsumerConfig, Fetched, Record, Start};
use klar_formats::FileRecord;
use klar_inspect::{BrowseQuery, ExportEnd, ExportPlan, Failure, Isolation};
use klar_wire::records::batches;

use super::merge::Merge;
use crate::browse::Filter;
use crate::link::Progress;
use crate::range_reader::{RangeChunk, RangeEvent, RangeReader};
use crate::way::{Driver, Way};

const CLIENT_ID: &str = "klar-export";
/// Bytes of records that are read ahead, all partitions together, as brokers store them.
const AHEAD_BYTES: usize = 4 * 1024 * 1024;
/// Of one partition, at least and at most so many.
const PIECE_BYTES: (usize, usize) = (64 * 1024, 1024 * 1024);
/// The records that are decompressed in one step have at most this many times the size of a piece, and one batch more.
const STEP_EXPANSION: u64 = 8;
/// A partition that sends nothing for so long cannot be read, milliseconds.
const PATIENCE_MS: i64 = 60_000;

/// Records of a topic on their way here.
pub struct Source {
    driver: Driver,
    reader: RangeReader,
    filter: Filter,
    topic: String,
    spans: BTreeMap<PartitionIndex, Span>,
    producer: Option<ProducerId>,
    producers_spans: Spans,
    merge: Merge,
    /// Bytes of one partition's records that are decompressed in one step.
    step_bytes: u64,
    /// Offsets that were passed, of how many, and how many of them were deleted before they could be read.
    passed: u64,
    of: u64,
    deleted: u64,
}

/// What is read of a partition.
#[derive(Default)]
struct Span {
    /// Records that the last step decompressed.
    piece: usize,
    /// The partition's chunks that are not handled yet, oldest first.
    backlog: VecDeque<RangeChunk>,
    is_paused: bool,
}

impl Source {
    /// Finds the range.
    pub async fn open(
        way: &Way,
        plan: &ExportPlan,
        isolation: Isolation,
    ) -> Result<Source, Failure> {
        let mut driver = way.driver().await?.in_cluster_time();
        let spans = find_spans(&mut driver, CLIENT_ID, plan, isolation).await?;
        let filter = Filter::new(&BrowseQuery {
            filter: plan.filter.clone(),
            in_key: plan.in_key,
            in_value: plan.in_value,
            in_headers: plan.in_headers,
            ..BrowseQuery::default()
        });
        let range = (plan.topic.as_str(), spans);
        Ok(Source::over(driver, CLIENT_ID, range, filter, isolation))
    }

    /// Reads offsets that are already known.
    pub fn over(
        driver: Driver,
        client_id: &str,
        (topic, spans): (&str, Spans),
        filter: Filter,
        isolation: Isolation,
    ) -> Source {
        let share = AHEAD_BYTES / spans.len().max(1);
        let share = share.clamp(PIECE_BYTES.0, PIECE_BYTES.1);
        let consumer = Consumer::new(ConsumerConfig {
            partition_max_bytes: i32::try_from(share).unwrap_or(i32::MAX),
            ..ConsumerConfig::new(driver.links(client_id))
        });
        let mut source = Source {
            reader: RangeReader::new(consumer.with_isolation(isolation)),
            filter,
            topic: topic.to_owned(),
            producer: None,
            producers_spans: Spans::new(),
            spans: BTreeMap::new(),
            merge: Merge::default(),
            step_bytes: share as u64 * STEP_EXPANSION,
            passed: 0,
            of: 0,
            deleted: 0,
            driver,
        };
        for (partition, (next, end)) in spans {
            if next < end {
                source.begin(partition, next, end);
            }
        }
        source
    }

    /// Leaves out the batches of all other producers.
    pub fn of_producer(mut self, producer: ProducerId) -> Source {
        self.producer = Some(producer);
        self
    }

    /// The offsets that this producer's batches have covered so far, records removed by compaction included.
    pub fn producers_span(&self, partition: PartitionIndex) -> Option<(Offset, Offset)> {
        self.producers_spans.get(&partition).copied()
    }

    fn begin(&mut self, partition: PartitionIndex, next: Offset, end: Offset) {
        let place = (self.topic.clone(), partition);
        self.reader.read(self.driver.now(), place, next..end);
        self.merge.expect(partition);
        self.of += length(next, end);
        self.spans.insert(partition, Span::default());
    }

    /// Waits until [`Source::next`] has a record; false when there are no more.
    pub async fn wait(&mut self) -> Result<bool, Failure> {
        self.wait_showing(|_| {}).await
    }

    /// As [`Source::wait`]; meanwhile `show` gets the number of offsets passed.
    pub async fn wait_showing(&mut self, show: impl Fn(u64)) -> Result<bool, Failure> {
        // Whoever takes the records may have taken a while, as `klar ctl consume | less` does.
        let mut heard = self.driver.now();
        loop {
            while let Some(event) = self.reader.poll() {
                heard = self.driver.now();
                self.take(event)?;
            }
            self.handle_backlogs()?;
            show(self.passed);
            self.steer();
            if self.merge.is_over() {
                return Ok(false);
            }
            if self.merge.is_ready() {
                // The next pieces are asked for while these records are written.
                self.driver.carry_out(&mut self.reader.consumer);
                tokio::task::yield_now().await;
                return Ok(true);
            }
            self.driver.next_event(&mut self.reader.consumer).await;
            if self.reader.consumer.is_throttled(self.driver.now()) {
                heard = self.driver.now();
            }
            let silent_ms = self.driver.now().since_us(heard) / 1000;
            if silent_ms > PATIENCE_MS.unsigned_abs() {
                return Err(self.silent());
            }
        }
    }

    /// The next record with its offset; `None` asks for [`Source::wait`].
    pub fn next(&mut self) -> Option<(Offset, FileRecord)> {
        self.merge.next()
    }

    pub fn progress(&self, records: u64) -> Progress {
        Progress {
            records,
            done: self.passed,
            of: self.of,
        }
    }

    /// Records that were deleted before they could be read.
    pub fn deleted(&self) -> u64 {
        self.deleted
    }

    fn take(&mut self, event: RangeEvent) -> Result<(), Failure> {
        let mut chunk = match event {
            RangeEvent::Chunk(chunk) => chunk,
            RangeEvent::Failed(_, error) => return Err(error.to_failure()),
            RangeEvent::Found(..) => return Ok(()),
        };
        if let Some(fetched) = &mut chunk.records {
            self.drop_other_producers(fetched);
        }
        if let Some(span) = self.spans.get_mut(&chunk.place.1) {
            span.backlog.push_back(chunk);
        }
        Ok(())
    }

    /// Handles each partition's chunks until enough of its records wait in the merge.
    fn handle_backlogs(&mut self) -> Result<(), Failure> {
        let behind = self
            .spans
            .iter()
            .filter(|(_, span)| !span.backlog.is_empty());
        let behind: Vec<PartitionIndex> = behind.map(|(partition, _)| *partition).collect();
        for partition in behind {
            while let Some(span) = self.spans.get_mut(&partition)
                && self.merge.waiting(partition) <= span.piece / 2
                && let Some(chunk) = span.backlog.pop_front()
            {
                self.handle(chunk)?;
            }
        }
        Ok(())
    }

    /// Handles the first batches of a chunk. The rest goes back to the backlog.
    fn handle(&mut self, mut chunk: RangeChunk) -> Result<(), Failure> {
        let (partition, Range { start, end }) = (chunk.place.1, chunk.offsets.clone());
        let reached = match &mut chunk.records {
            Some(fetched) => self.keep(fetched)?,
            None => {
                self.deleted += length(start, end);
                end
            }
        };
        self.passed += length(start, reached);
        if reached < end {
            chunk.offsets.start = reached;
            self.spans
                .entry(partition)
                .or_default()
                .backlog
                .push_front(chunk);
        } else if chunk.is_last {
            self.spans.remove(&partition);
            self.merge.finish(partition);
        }
        Ok(())
    }

    fn drop_other_producers(&mut self, fetched: &mut Fetched) {
        let Some(producer) = self.producer else {
            return;
        };
        let mut own = Vec::new();
        // The consumer has checked that only a cut last batch can fail here.
        for batch in batches(&fetched.batches).map_while(Result::ok) {
            let header = batch.header();
            let (base, end) = (header.base_offset, header.next_offset());
            if header.producer_id == producer && end > fetched.from {
                own.extend_from_slice(batch.bytes());
                let span = self.producers_spans.entry(fetched.partition);
                span.or_insert((base, end)).1 = end;
            }
        }
        fetched.batches = own.into();
    }

    /// Passes the matching records of the next batches to the merge, and returns the offset after those batches.
    fn keep(&mut self, fetched: &mut Fetched) -> Result<Offset, Failure> {
        let partition = fetched.partition;
        let (mut found, mut unread) = (Vec::new(), fetched.from);
        let visited = fetched.visit_next(self.step_bytes, |record| {
            unread = record.offset + 1;
            if self.filter.matches(record) {
                found.push((record.offset, file_record(partition, record)));
            }
        });
        visited.map_err(|error| Failure {
            name: error.failure_name().into(),
            what: format!(
                "records of {}-{partition} from offset {} on cannot be read: {error}",
                self.topic, unread
            ),
            what_to_do: "Leave them out: export what is before them, then what is after them"
                .into(),
        })?;
        self.spans.entry(partition).or_default().piece = found.len();
        self.merge.add(partition, found);
        Ok(fetched.from)
    }

    /// Reads on where half of the last piece is used up, so that little waits here.
    fn steer(&mut self) {
        for (partition, span) in &mut self.spans {
            let is_full =
                self.merge.waiting(*partition) > span.piece / 2 || !span.backlog.is_empty();
            if is_full != span.is_paused {
                span.is_paused = is_full;
                self.reader.consumer.pause(&self.topic, *partition, is_full);
            }
        }
    }

    fn silent(&self) -> Failure {
        let awaited = self.merge.awaited().map(|partition| partition.to_string());
        let awaited = awaited.collect::<Vec<_>>().join(", ");
        Failure {
            name: "TIMED_OUT".into(),
            what: format!(
                "nothing came of {}, partition {awaited}, for {} s",
                self.topic,
                PATIENCE_MS / 1000
            ),
            what_to_do: "See whether the partition has a leader, and try again".into(),
        }
    }
}

pub type Spans = BTreeMap<PartitionIndex, (Offset, Offset)>;

/// The first offset and the one after the last, of each partition.
pub async fn find_spans(
    driver: &mut Driver,
    client_id: &str,
    plan: &ExportPlan,
    isolation: Isolation,
) -> Result<Spans, Failure> {
    let consumer = Consumer::new(ConsumerConfig::new(driver.links(client_id)));
    let mut reader = RangeReader::new(consumer.with_isolation(isolation));
    let position = |end: ExportEnd, log: Start| match end {
        ExportEnd::TimeMs(ms) => Start::TimeMs(ms),
        ExportEnd::Log | ExportEnd::Offset(_) => log,
    };
    let positions = position(plan.from, Start::Earliest)..position(plan.until, Start::Latest);
    let look_up = |reader: &mut RangeReader, now, partition| {
        reader.look_up(now, (plan.topic.clone(), partition), positions.clone());
    };
    // One answer says whether there is such a topic, and by then its partitions are known.
    look_up(
        &mut reader,
        driver.now(),
        plan.partition.unwrap_or_default(),
    );
    let mut spans = Spans::new();
    while !reader.is_idle() {
        let (partition, mut offsets) = match reader.next_event(driver).await {
            RangeEvent::Found(partition, offsets) => (partition, offsets),
            RangeEvent::Failed(partition, error) => return Err(no_offset(plan, partition, &error)),
            RangeEvent::Chunk(_) => continue,
        };
        if spans.is_empty() && plan.partition.is_none() {
            let topic = reader.consumer.cluster().topics.get(&plan.topic);
            let count = topic.map_or(0, |topic| topic.partitions.len());
            for other in (0..).take(count).skip(1) {
                look_up(&mut reader, driver.now(), PartitionIndex(other));
            }
        }
        if let ExportEnd::Offset(from) = plan.from {
            offsets.start = from.max(offsets.start);
        }
        if let ExportEnd::Offset(until) = plan.until {
            offsets.end = until.min(offsets.end);
        }
        spans.insert(partition, (offsets.start.max(Offset::ZERO), offsets.end));
    }
    Ok(spans)
}

fn no_offset(plan: &ExportPlan, partition: PartitionIndex, error: &CallError) -> Failure {
    let failure = error.to_failure();
    let place = match plan.partition {
        Some(_) => format!("{}-{partition}", plan.topic),
        None => format!("topic {}", plan.topic),
    };
    Failure {
        what: format!("{place}: {}", failure.what),
        ..failure
    }
}

pub fn length(from: Offset, to: Offset) -> u64 {
    u64::try_from(to - from).unwrap_or(0)
}

pub fn file_record(partition: PartitionIndex, record: &Record<'_>) -> FileRecord {
    let owned = record.to_owned();
    FileRecord {
        key: owned.key,
        value: owned.value,
        headers: owned.headers,
        partition: Some(partition),
        timestamp_ms: Some(owned.timestamp_ms),
        line: 0,
    }
}
