//! Searches the records of one topic, or of all, with klar's own consumer over the Kafka protocol.
//!
//! The search tracks its progress, keeps a bounded number of rows, and can be paused, resumed or dropped at any record.
//! Each step processes a limited part of one fetched chunk, so that the cluster's event loop stays responsive. At a
//! record whose schema is not known yet, the search waits until its owner has looked the schema up.

mod matcher;
mod plan;
mod scan;
mod topic_queue;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{
    ClientConfig, ClientError, ClientMachine as _, Consumer, ConsumerConfig, FetchedRecords,
    OffsetSpec,
};
use klar_decode::{SchemaLookup, SchemaNeeded};
use klar_model::{
    BrowseFrom, BrowseQuery, BrowseRow, BrowseSnapshot, BrowseState, Failure, MAX_BROWSE_ROWS,
    TopicFormats,
};
use klar_protocol::records::BatchError;
use matcher::RecordMatcher;
pub use plan::SearchPlan;
use scan::PartitionScan;
pub use topic_queue::TopicQueue;

use crate::clients::range_reader::{RangeChunk, RangeEvent, RangeReader};
use crate::clients::registry_client::SchemaResult;

/// How long to wait for a topic that does not exist yet.
const TOPIC_TIMEOUT_MS: i64 = 3_000;
/// A step ends with the batch in which it has scanned this many bytes of records.
const STEP_BYTES: u64 = 256 * 1024;
/// A step also ends after checking records for this long, because a filter may be slow on each of them.
const STEP_TIME: Duration = Duration::from_millis(50);
/// A fetch beyond the end of a range is parked for this long, and delays the next request to that broker.
const BOUNDED_FETCH_WAIT_MS: i32 = 5;

/// A running or finished record search.
pub struct RecordBrowser {
    pub reader: RangeReader,
    query: BrowseQuery,
    matcher: RecordMatcher,
    formats: Arc<BTreeMap<String, TopicFormats>>,
    all_topics: Option<TopicQueue>,
    /// The topic that is being read, and since when.
    topic: String,
    started_at: Time,
    /// The rest of a chunk, for the next step.
    unscanned: Option<FetchedRecords>,
    needed_schema: Option<SchemaLookup>,
    /// The real time spent reading, up to `reading_since`.
    elapsed: Duration,
    reading_since: Option<Instant>,
    phase: BrowsePhase,
    scans: BTreeMap<PartitionIndex, PartitionScan>,
    rows: VecDeque<Arc<BrowseRow>>,
    /// Matches that are not shown yet, in order.
    held: VecDeque<Arc<BrowseRow>>,
    limit: usize,
    scanned: u64,
    bytes_scanned: u64,
    /// When to step again, because the consumer may have more events.
    next_step_at: Option<Time>,
}

#[derive(Debug, Clone, PartialEq)]
enum BrowsePhase {
    FindPartitions,
    FindBounds,
    Reading,
    Paused,
    LimitReached,
    Complete,
    Failed(Failure),
}

impl RecordBrowser {
    /// # Errors
    /// The filter has a syntax error.
    pub fn new(now: Time, plan: SearchPlan, links: ClientConfig) -> Result<RecordBrowser, Failure> {
        let mut config = ConsumerConfig::new(links);
        if plan.query.from != BrowseFrom::LiveTail || plan.all_topics.is_some() {
            config.max_wait_ms = BOUNDED_FETCH_WAIT_MS;
        }
        let mut browser = RecordBrowser {
            reader: RangeReader::new(Consumer::new(config)),
            matcher: RecordMatcher::new(&plan.query, plan.mode)?,
            limit: plan.query.limit.clamp(1, MAX_BROWSE_ROWS),
            topic: plan.query.topic.clone(),
            query: plan.query,
            formats: plan.formats,
            all_topics: plan.all_topics.map(|queue| *queue),
            started_at: now,
            unscanned: None,
            needed_schema: None,
            elapsed: Duration::ZERO,
            reading_since: Some(Instant::now()),
            phase: BrowsePhase::FindPartitions,
            scans: BTreeMap::new(),
            rows: VecDeque::new(),
            held: VecDeque::new(),
            scanned: 0,
            bytes_scanned: 0,
            next_step_at: None,
        };
        if browser.all_topics.is_some() {
            browser.finish_topic(now);
        } else {
            browser.begin_topic(now);
        }
        Ok(browser)
    }

    /// The schema that the search is waiting for.
    pub fn needed_schema(&self) -> Option<&SchemaLookup> {
        self.needed_schema.as_ref()
    }

    pub fn provide_schema(&mut self, schema: SchemaResult) {
        if let Some(lookup) = self.needed_schema.take() {
            self.matcher.provide(lookup, schema);
        }
    }

    /// Makes the following records use these formats, and the registry's current schemas. Returns the query if the
    /// search should begin again, because it may have a different result now.
    pub fn renew_decoder(
        &mut self,
        formats: &Arc<BTreeMap<String, TopicFormats>>,
    ) -> Option<BrowseQuery> {
        let has_other_formats = formats.get(&self.topic) != self.formats.get(&self.topic);
        self.formats = Arc::clone(formats);
        self.reset_decoder();
        // A live tail would lose its rows, which is too much for a schema that may still be missing.
        let may_find_more =
            self.matcher.has_missed_schemas() && self.query.from != BrowseFrom::LiveTail;
        let is_outdated = self.matcher.is_decoding() && (has_other_formats || may_find_more);
        (is_outdated && self.all_topics.is_none()).then(|| self.query.clone())
    }

    fn reset_decoder(&mut self) {
        let formats = self.formats.get(&self.topic).cloned().unwrap_or_default();
        self.matcher
            .set_topic(&self.topic, formats, self.all_topics.is_some());
    }

    /// Where reading begins. A search of all topics reads each one forward.
    fn start(&self) -> BrowseFrom {
        match self.query.from {
            BrowseFrom::TimeMs(_) => self.query.from,
            _ if self.all_topics.is_some() => BrowseFrom::Earliest,
            from => from,
        }
    }

    fn begin_topic(&mut self, now: Time) {
        self.reader.consumer.watch_topic(now, &self.topic);
        self.reset_decoder();
        self.scans.clear();
        self.started_at = now;
        self.phase = BrowsePhase::FindPartitions;
        self.next_step_at = Some(now);
    }

    /// Moves on to the next topic, or ends the search.
    fn finish_topic(&mut self, now: Time) {
        let offsets = self.topic_offsets();
        let Some(next) = self
            .all_topics
            .as_mut()
            .and_then(|queue| queue.advance(offsets))
        else {
            let failure = self.all_topics.as_ref().and_then(TopicQueue::failure);
            return self.halt(failure.map_or(BrowsePhase::Complete, BrowsePhase::Failed));
        };
        self.stop_reading();
        self.reader.consumer.unwatch_topic(&self.topic);
        self.topic = next;
        self.begin_topic(now);
    }

    fn topic_offsets(&self) -> u64 {
        let total: i64 = self.scans.values().map(PartitionScan::total_offsets).sum();
        u64::try_from(total).unwrap_or(0)
    }

    /// Continues after a pause or after the row limit was reached.
    pub fn resume(&mut self, now: Time) {
        match self.phase {
            BrowsePhase::LimitReached => {
                let step = self.query.limit.clamp(1, MAX_BROWSE_ROWS);
                if self.limit + step > MAX_BROWSE_ROWS {
                    self.rows.clear();
                    self.limit = 0;
                }
                self.limit += step;
            }
            BrowsePhase::Paused => {}
            _ => return,
        }
        self.reading_since = Some(Instant::now());
        if self.scans.is_empty() {
            return self.begin_topic(now);
        }
        self.phase = BrowsePhase::Reading;
        self.show_held();
        if self.phase == BrowsePhase::Reading {
            self.assign(now);
            self.on_progress(now);
        }
    }

    /// Stops reading until [`RecordBrowser::resume`].
    pub fn pause(&mut self) {
        match self.phase {
            BrowsePhase::FindPartitions | BrowsePhase::FindBounds => self.scans.clear(),
            BrowsePhase::Reading => {}
            _ => return,
        }
        self.halt(BrowsePhase::Paused);
    }

    /// Processes the consumer's events. Returns whether the snapshot has changed. Call it around each poll of the
    /// consumer.
    pub fn step(&mut self, now: Time) -> bool {
        self.next_step_at = None;
        match self.phase {
            BrowsePhase::FindPartitions => self.find_partitions(now),
            BrowsePhase::FindBounds | BrowsePhase::Reading => self.process_events(now),
            _ => false,
        }
    }

    pub fn next_wakeup(&self) -> Option<Time> {
        let timeout = (self.phase == BrowsePhase::FindPartitions)
            .then(|| self.started_at.plus_ms(TOPIC_TIMEOUT_MS));
        let machine = self.reader.consumer.next_wakeup();
        [timeout, machine, self.next_step_at]
            .into_iter()
            .flatten()
            .min()
    }

    pub fn snapshot(&self) -> Arc<BrowseSnapshot> {
        let other_offsets = self
            .all_topics
            .as_ref()
            .map_or(0, TopicQueue::other_offsets);
        let elapsed = self.elapsed
            + self
                .reading_since
                .map_or(Duration::ZERO, |since| since.elapsed());
        Arc::new(BrowseSnapshot {
            query: self.query.clone(),
            rows: self.rows.iter().cloned().collect(),
            scanned: self.scanned,
            of: self
                .topic_offsets()
                .saturating_add(other_offsets)
                .max(self.scanned),
            bytes_scanned: self.bytes_scanned,
            state: match &self.phase {
                BrowsePhase::FindPartitions | BrowsePhase::FindBounds | BrowsePhase::Reading => {
                    BrowseState::Running
                }
                BrowsePhase::Paused => BrowseState::Paused,
                BrowsePhase::LimitReached => BrowseState::LimitReached,
                BrowsePhase::Complete => BrowseState::Complete,
                BrowsePhase::Failed(failure) => BrowseState::Failed(failure.clone()),
            },
            elapsed_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
            undecodable: self.matcher.undecodable,
            filter_error: self.matcher.filter_error.clone(),
        })
    }

    fn find_partitions(&mut self, now: Time) -> bool {
        let Some(topic) = self.reader.consumer.cluster().topics.get(&self.topic) else {
            return self.fail_if_timed_out(now, None);
        };
        if topic.error != 0 || topic.partitions.is_empty() {
            let error = ClientError::broker(topic.error, None);
            return self.fail_if_timed_out(now, Some(error));
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let partitions: Vec<PartitionIndex> = match self.query.partition {
            Some(one) => vec![one],
            None => (0..count).map(PartitionIndex).collect(),
        };
        self.phase = BrowsePhase::FindBounds;
        let start = match self.start() {
            BrowseFrom::Newest | BrowseFrom::Earliest | BrowseFrom::Offset(_) => {
                OffsetSpec::Earliest
            }
            BrowseFrom::TimeMs(ms) => OffsetSpec::TimeMs(ms),
            BrowseFrom::LiveTail => OffsetSpec::Latest,
        };
        for partition in partitions {
            let place = (self.topic.clone(), partition);
            self.reader.look_up(now, place, start..OffsetSpec::Latest);
        }
        true
    }

    fn fail_if_timed_out(&mut self, now: Time, error: Option<ClientError>) -> bool {
        if now < self.started_at.plus_ms(TOPIC_TIMEOUT_MS) {
            return false;
        }
        let error = error.unwrap_or_else(|| ClientError::TimedOut {
            waited_ms: TOPIC_TIMEOUT_MS,
            last: "the broker did not describe the topic".into(),
        });
        self.fail(now, error.to_failure());
        true
    }

    /// Processes events up to and including the next chunk of records.
    fn process_events(&mut self, now: Time) -> bool {
        if self.needed_schema.is_some() {
            return false;
        }
        if let Some(fetched) = self.unscanned.take() {
            self.scan_records(now, fetched);
            self.next_step_at = Some(now);
            return true;
        }
        let mut changed = false;
        while let Some(event) = self.reader.poll() {
            changed = true;
            match event {
                RangeEvent::Found(partition, offsets) => self.add_scan(now, partition, offsets),
                RangeEvent::Chunk(RangeChunk {
                    records: Some(fetched),
                    ..
                }) => {
                    self.bytes_scanned += fetched.batches.len() as u64;
                    self.scan_records(now, fetched);
                    self.next_step_at = Some(now);
                    return true;
                }
                RangeEvent::Chunk(deleted) => {
                    if let Some(scan) = self.scans.get_mut(&deleted.topic_partition.1) {
                        scan.advance(deleted.offsets.end);
                    }
                    self.on_progress(now);
                }
                RangeEvent::Failed(_, error) => self.fail(now, error.to_failure()),
            }
        }
        changed
    }

    /// Reading begins once every partition has its scan.
    fn add_scan(
        &mut self,
        now: Time,
        partition: PartitionIndex,
        Range { start, end }: Range<Offset>,
    ) {
        let scan = match self.start() {
            BrowseFrom::Newest => PartitionScan::backward(start, end),
            BrowseFrom::Offset(offset) => PartitionScan::forward(offset.max(start), end),
            BrowseFrom::LiveTail => PartitionScan::tail(start),
            BrowseFrom::Earliest | BrowseFrom::TimeMs(_) => PartitionScan::forward(start, end),
        };
        self.scans.insert(partition, scan);
        if self.reader.is_idle() && self.phase == BrowsePhase::FindBounds {
            self.phase = BrowsePhase::Reading;
            self.next_windows();
            self.assign(now);
            self.complete_if_done(now);
        }
    }

    /// Assigns every unfinished partition at the position of its scan.
    fn assign(&mut self, now: Time) {
        for (partition, scan) in &self.scans {
            let place = (self.topic.clone(), *partition);
            self.reader.read(now, place, scan.next..scan.until);
        }
    }

    /// Scans the beginning of a chunk, and keeps the rest for the next step.
    fn scan_records(&mut self, now: Time, mut fetched: FetchedRecords) {
        if self.matcher.is_due_to_retry_lookups() {
            self.reset_decoder();
        }
        let (partition, from) = (fetched.partition, fetched.from);
        let is_forward = !matches!(self.start(), BrowseFrom::Newest | BrowseFrom::LiveTail);
        let Some(scan) = self.scans.get_mut(&partition) else {
            return;
        };
        scan.on_high_watermark(fetched.high_watermark);
        let free_rows = self.limit.saturating_sub(self.rows.len());
        let (mut found, mut stopped_at) = (Vec::new(), None);
        let (begun, mut deadline, mut is_full) = (Instant::now(), None, false);
        let visited = fetched.visit_next(STEP_BYTES, |record| {
            if stopped_at.is_some() {
                return;
            }
            // A forward search stops after its last row and later resumes right after it.
            is_full = is_forward && found.len() == free_rows;
            // A step that resumes inside a large batch has to decompress it again, and gets as much time for records.
            let time = Instant::now();
            if is_full || time > *deadline.get_or_insert_with(|| time + STEP_TIME.max(time - begun))
            {
                stopped_at = Some(record.offset);
                return;
            }
            match self.matcher.check(partition, record) {
                Ok(row) => {
                    found.extend(row);
                    self.scanned += 1;
                    scan.record_timestamp(record.timestamp_ms);
                }
                Err(SchemaNeeded(lookup)) => {
                    (stopped_at, self.needed_schema) = (Some(record.offset), Some(lookup))
                }
            }
        });
        fetched.from = stopped_at.unwrap_or(fetched.from);
        scan.advance(fetched.from);
        self.add_rows(found);
        if let (Err(error), None) = (visited, stopped_at) {
            return self.fail(now, unreadable_batch_failure(partition, from, error));
        }
        if is_full {
            return self.halt(BrowsePhase::LimitReached);
        }
        if fetched.from < fetched.next {
            self.unscanned = Some(fetched);
        } else {
            self.on_progress(now);
        }
    }

    /// Begins the next windows, or completes the search, when every partition is at the end of its window.
    fn on_progress(&mut self, now: Time) {
        if self.scans.values().all(PartitionScan::is_at_end) {
            self.show_held();
            if self.phase == BrowsePhase::Reading && self.next_windows() {
                self.assign(now);
            }
        }
        self.complete_if_done(now);
    }

    /// Starts the next window in the partitions whose older records may come next; initially that is all of them. A
    /// partition that already holds a screenful of older rows waits, which bounds the number of held rows.
    fn next_windows(&mut self) -> bool {
        let bound = self.newest_unread_ms();
        let mut started = false;
        for (partition, scan) in &mut self.scans {
            let in_partition = |row: &&Arc<BrowseRow>| row.partition == *partition;
            let enough = self.held.iter().filter(in_partition).count() >= self.query.limit;
            if !enough || scan.oldest_ms() >= bound {
                started |= scan.next_window();
            }
        }
        started
    }

    /// The latest timestamp that an unread record can have, assuming that timestamps increase within a partition.
    fn newest_unread_ms(&self) -> i64 {
        let unread = self.scans.values().filter(|scan| !scan.is_complete());
        unread
            .map(PartitionScan::oldest_ms)
            .max()
            .unwrap_or(i64::MIN)
    }

    fn complete_if_done(&mut self, now: Time) {
        if self.phase == BrowsePhase::Reading && self.scans.values().all(PartitionScan::is_complete)
        {
            self.show_held();
            if self.phase == BrowsePhase::Reading {
                self.finish_topic(now);
            }
        }
    }

    fn add_rows(&mut self, found: Vec<Arc<BrowseRow>>) {
        match self.start() {
            // These rows are shown once no partition can have newer ones.
            BrowseFrom::Newest => self.held.extend(found),
            BrowseFrom::LiveTail => {
                for row in found {
                    self.rows.push_front(row);
                }
                self.rows.truncate(MAX_BROWSE_ROWS);
            }
            _ if self.all_topics.is_some() && !found.is_empty() => {
                self.rows.extend(found);
                self.rows
                    .make_contiguous()
                    .sort_by_key(|row| row.timestamp_ms);
            }
            _ => self.rows.extend(found),
        }
    }

    /// Shows held rows, newest first, as far as the limit allows and no partition may have newer ones.
    fn show_held(&mut self) {
        let bound = self.newest_unread_ms();
        let newest_first = |row: &Arc<BrowseRow>| {
            let (time, offset) = (row.timestamp_ms, row.offset);
            (std::cmp::Reverse((time, offset)), row.partition)
        };
        self.held.make_contiguous().sort_by_key(newest_first);
        while let Some(row) = self.held.pop_front_if(|row| row.timestamp_ms >= bound) {
            if self.rows.len() == self.limit {
                self.held.push_front(row);
                return self.halt(BrowsePhase::LimitReached);
            }
            self.rows.push_back(row);
        }
    }

    /// A search of all topics goes on with the next one.
    fn fail(&mut self, now: Time, failure: Failure) {
        if let Some(queue) = &mut self.all_topics {
            queue.record_failure(&self.topic, failure);
            return self.finish_topic(now);
        }
        self.halt(BrowsePhase::Failed(failure));
        self.reader.consumer.unwatch_topic(&self.topic);
    }

    /// Enters `phase` and stops fetching.
    fn halt(&mut self, phase: BrowsePhase) {
        self.phase = phase;
        self.stop_reading();
        self.elapsed += self
            .reading_since
            .take()
            .map_or(Duration::ZERO, |since| since.elapsed());
    }

    fn stop_reading(&mut self) {
        self.reader.stop();
        (self.unscanned, self.needed_schema) = (None, None);
    }
}

fn unreadable_batch_failure(partition: PartitionIndex, from: Offset, why: BatchError) -> Failure {
    Failure {
        name: why.failure_name().into(),
        what: format!("cannot read partition {partition} from offset {from}: {why}"),
        what_to_do: "Check the segment in the Segments tab, or read from a later offset.".into(),
    }
}
