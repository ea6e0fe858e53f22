//! Reads a range of a topic's records, with klar's own consumer over the wire.
//!
//! It reads a piece of each partition ahead, and `merge` puts the records in order. A piece is decompressed a few batches at a
//! time, as its records are taken, because it may expand to thousands of times its size.

use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::{Offset, PartitionIndex, ProducerId, Time};
use klar_client::{
    CallError, Consumer, ConsumerConfig, ConsumerEvent, Fetched, OffsetQuery, Record, Start,
};
use klar_formats::FileRecord;
use klar_inspect::{BrowseQuery, ExportEnd, ExportPlan, Failure, Isolation};
use klar_wire::records::batches;

use super::merge::Merge;
use crate::browse::Filter;
use crate::link::Progress;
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
    consumer: Consumer,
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
struct Span {
    next: Offset,
    /// One past the last.
    end: Offset,
    /// Records that the last step decompressed.
    piece: usize,
    /// The partition's events that are not handled yet, oldest first.
    backlog: VecDeque<ConsumerEvent>,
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
        let config = ConsumerConfig::new(driver.links(CLIENT_ID));
        let mut consumer = Consumer::new(config).with_isolation(isolation);
        let spans = find_spans(&mut driver, &mut consumer, plan).await?;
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
            consumer: consumer.with_isolation(isolation),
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
        let now = self.driver.now();
        let start = Start::Offset(next);
        self.consumer.assign(now, &self.topic, partition, start);
        self.merge.expect(partition);
        self.of += length(next, end);
        let span = Span {
            next,
            end,
            piece: 0,
            backlog: VecDeque::new(),
            is_paused: false,
        };
        self.spans.insert(partition, span);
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
            while let Some(event) = self.consumer.poll_event() {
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
                self.driver.carry_out(&mut self.consumer);
                tokio::task::yield_now().await;
                return Ok(true);
            }
            self.driver.next_event(&mut self.consumer).await;
            if self.consumer.is_throttled(self.driver.now()) {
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

    fn take(&mut self, mut event: ConsumerEvent) -> Result<(), Failure> {
        let partition = match &mut event {
            ConsumerEvent::Records(fetched) => {
                self.drop_other_producers(fetched);
                fetched.partition
            }
            ConsumerEvent::Moved { partition, .. } => *partition,
            ConsumerEvent::Failed { error, .. } => return Err(error.to_failure()),
            ConsumerEvent::Offset { .. } => return Ok(()),
        };
        if let Some(span) = self.spans.get_mut(&partition) {
            span.backlog.push_back(event);
        }
        Ok(())
    }

    /// Handles each partition's events until enough of its records wait in the merge.
    fn handle_backlogs(&mut self) -> Result<(), Failure> {
        let behind = self
            .spans
            .iter()
            .filter(|(_, span)| !span.backlog.is_empty());
        let behind: Vec<PartitionIndex> = behind.map(|(partition, _)| *partition).collect();
        for partition in behind {
            while let Some(span) = self.spans.get_mut(&partition)
                && self.merge.waiting(partition) <= span.piece / 2
                && let Some(event) = span.backlog.pop_front()
            {
                self.handle(event)?;
            }
        }
        Ok(())
    }

    fn handle(&mut self, event: ConsumerEvent) -> Result<(), Failure> {
        let (partition, next) = match event {
            ConsumerEvent::Records(fetched) => (fetched.partition, self.keep(fetched)?),
            ConsumerEvent::Moved { partition, to, .. } => {
                if let Some(span) = self.spans.get(&partition) {
                    self.deleted += length(span.next, to.min(span.end));
                }
                (partition, to)
            }
            ConsumerEvent::Failed { .. } | ConsumerEvent::Offset { .. } => return Ok(()),
        };
        let Some(span) = self.spans.get_mut(&partition) else {
            return Ok(());
        };
        let next = next.min(span.end);
        self.passed += length(span.next, next);
        span.next = span.next.max(next);
        if span.next == span.end {
            self.spans.remove(&partition);
            self.consumer.unassign(&self.topic, partition);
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

    /// Keeps what is asked for of the next batches of a piece, and returns the offset after them. The rest of the piece
    /// goes back to the backlog.
    fn keep(&mut self, mut fetched: Fetched) -> Result<Offset, Failure> {
        let partition = fetched.partition;
        let Some(span) = self.spans.get_mut(&partition) else {
            return Ok(fetched.next);
        };
        let range = span.next..span.end;
        // A batch beyond the range is not opened, so one that cannot be read can be left out.
        fetched.next = fetched.next.min(range.end);
        let (mut found, mut unread) = (Vec::new(), fetched.from);
        let visited = fetched.visit_next(self.step_bytes, |record| {
            unread = record.offset + 1;
            if range.contains(&record.offset) && self.filter.matches(record) {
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
        span.piece = found.len();
        self.merge.add(partition, found);
        let reached = fetched.from;
        if reached < fetched.next {
            span.backlog.push_front(ConsumerEvent::Records(fetched));
        }
        Ok(reached)
    }

    /// Reads on where half of the last piece is used up, so that little waits here.
    fn steer(&mut self) {
        for (partition, span) in &mut self.spans {
            let is_full =
                self.merge.waiting(*partition) > span.piece / 2 || !span.backlog.is_empty();
            if is_full != span.is_paused {
                span.is_paused = is_full;
                self.consumer.pause(&self.topic, *partition, is_full);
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
    consumer: &mut Consumer,
    plan: &ExportPlan,
) -> Result<Spans, Failure> {
    let mut asked = BTreeMap::new();
    let mut spans = Spans::new();
    // One answer says whether there is such a topic, and by then its partitions are known.
    let first = plan.partition.unwrap_or(PartitionIndex(0));
    ask(driver.now(), consumer, plan, first, &mut asked);
    while !asked.is_empty() {
        while let Some(event) = consumer.poll_event() {
            let ConsumerEvent::Offset { query, answer, .. } = event else {
                continue;
            };
            let Some((partition, is_end)) = asked.remove(&query) else {
                continue;
            };
            let offset = answer.map_err(|error| no_offset(plan, partition, &error))?;
            let span = spans.entry(partition);
            let span = span.or_insert((Offset(0), Offset(i64::MAX)));
            if is_end {
                span.1 = span.1.min(offset)
            } else {
                span.0 = span.0.max(offset)
            }
        }
        let is_first = asked.is_empty() && spans.len() == 1 && plan.partition.is_none();
        if is_first {
            let topic = consumer.cluster().topics.get(&plan.topic);
            let count = topic.map_or(0, |topic| topic.partitions.len());
            for partition in (1..).take(count.saturating_sub(1)).map(PartitionIndex) {
                ask(driver.now(), consumer, plan, partition, &mut asked);
            }
            if asked.is_empty() {
                break;
            }
        }
        if !asked.is_empty() {
            driver.next_event(consumer).await;
        }
    }
    for (start, end) in spans.values_mut() {
        if let ExportEnd::Offset(from) = plan.from {
            *start = from.max(*start);
        }
        if let ExportEnd::Offset(until) = plan.until {
            *end = until.min(*end);
        }
    }
    Ok(spans)
}

/// Asks for both ends of a partition; whether an answer is about the second one is kept with its question.
fn ask(
    now: Time,
    consumer: &mut Consumer,
    plan: &ExportPlan,
    partition: PartitionIndex,
    asked: &mut BTreeMap<OffsetQuery, (PartitionIndex, bool)>,
) {
    let at = |end: ExportEnd, log: Start| match end {
        ExportEnd::TimeMs(ms) => Start::TimeMs(ms),
        ExportEnd::Log | ExportEnd::Offset(_) => log,
    };
    for (at, is_end) in [
        (at(plan.from, Start::Earliest), false),
        (at(plan.until, Start::Latest), true),
    ] {
        let query = consumer.ask_offset(now, &plan.topic, partition, at);
        asked.insert(query, (partition, is_end));
    }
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

fn file_record(partition: PartitionIndex, record: &Record<'_>) -> FileRecord {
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
