//! Reads records for a list: it loads those in view, and scans ranges for those that match the filter.
//!
//! A partition does one of the two at a time, and loading comes first. One that fails is tried again later, and holds up no other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use klar_base::ids::{Offset, Time};
use klar_base::word_lists::join_at_most;
use klar_client::{ClientConfig, ClientMachine as _, Consumer, ConsumerConfig, FetchedRecords};
use klar_decode::{RecordDecoder, RecordInput, SchemaLookup, SchemaNeeded};
use klar_model::amounts::pluralize;
use klar_model::{
    ActivityContent, BrowseQuery, ClusterSnapshot, Failure, NamedPartition, TopicFormats,
};
use klar_protocol::records::batches;

use crate::clients::browse::{RecordMatcher, STEP_BYTES, STEP_TIME};
use crate::clients::range_reader::{RangeChunk, RangeEvent, RangeReader};
use crate::clients::registry_client::{SchemaResult, TopicKeys};
use crate::clients::span_length;

const MAX_PARTITION_FETCH_BYTES: i32 = 256 * 1024;
/// The ranges end below the high watermark, so a fetch has nothing to wait for.
const FETCH_WAIT_MS: i32 = 5;
const READ_TIMEOUT_MS: i64 = 10_000;
const RETRY_AFTER_MS: i64 = 3_000;
const MAX_PARALLEL_SCANS: usize = 32;
/// Scans wait while the list has not taken this many matches.
const MAX_UNTAKEN_MATCHES: usize = 50_000;
const MAX_QUEUED_SCANS_PER_PARTITION: usize = 64;
const MAX_DECODERS: usize = 256;
const MAX_NAMED_PARTITIONS: usize = 3;
/// Of a larger record, only the beginning is printed.
const MAX_WHOLE_RECORD_BYTES: usize = 1024 * 1024;

/// Consecutive records that match, and their common timestamp.
pub type MatchedRange = (Range<Offset>, i64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadPurpose {
    Load,
    Scan,
}

#[derive(Default)]
struct PartitionWork {
    wanted: BTreeSet<Offset>,
    unscanned: VecDeque<Range<Offset>>,
    /// The offsets below this are scanned only because the user has asked for earlier records.
    search_end: Offset,
    reading: Option<ReadPurpose>,
    /// When the read times out, or else when a failed one is tried again.
    due: Option<Time>,
    failure: Option<String>,
}

pub struct ActivityReads {
    pub reader: RangeReader,
    pub matcher: RecordMatcher,
    /// The matcher has the decoder of the current topic, and the others wait here.
    decoders: BTreeMap<String, RecordDecoder>,
    pub formats: Arc<BTreeMap<String, TopicFormats>>,
    loads_whole_records: bool,
    work: BTreeMap<NamedPartition, PartitionWork>,
    /// The rest of a chunk, for the next step.
    unfinished: Option<RangeChunk>,
    pub needed_schema: Option<SchemaLookup>,
    next_step_at: Option<Time>,
    pub loaded: BTreeMap<NamedPartition, BTreeMap<Offset, ActivityContent>>,
    matches: BTreeMap<NamedPartition, Vec<MatchedRange>>,
    match_count: usize,
    first_damage: Option<String>,
    /// The topics in which a transactional batch was read.
    pub transactional_topics: BTreeSet<String>,
}

impl ActivityReads {
    /// # Errors
    /// The filter has a syntax error.
    pub fn new(
        links: ClientConfig,
        filter: &str,
        loads_whole_records: bool,
    ) -> Result<ActivityReads, Failure> {
        let query = BrowseQuery {
            filter: filter.to_owned(),
            in_key: true,
            in_value: true,
            in_headers: true,
            ..BrowseQuery::default()
        };
        let config = ConsumerConfig {
            max_wait_ms: FETCH_WAIT_MS,
            partition_max_bytes: MAX_PARTITION_FETCH_BYTES,
            ..ConsumerConfig::new(links)
        };

        Ok(ActivityReads {
            reader: RangeReader::new(Consumer::new(config)),
            matcher: RecordMatcher::new(&query)?,
            decoders: BTreeMap::new(),
            formats: Arc::default(),
            loads_whole_records,
            work: BTreeMap::new(),
            unfinished: None,
            needed_schema: None,
            next_step_at: None,
            loaded: BTreeMap::new(),
            matches: BTreeMap::new(),
            match_count: 0,
            first_damage: None,
            transactional_topics: BTreeSet::new(),
        })
    }

    pub fn load(&mut self, partition: NamedPartition, offset: Offset) {
        self.work
            .entry(partition)
            .or_default()
            .wanted
            .insert(offset);
    }

    /// Forgets what was wanted of partitions that cannot be read, since other entries may be in view by now.
    pub fn forget_failed_loads(&mut self) {
        let failed = self.work.values_mut().filter(|work| work.failure.is_some());
        failed.for_each(|work| work.wanted.clear());
    }

    pub fn can_scan(&self, partition: &NamedPartition) -> bool {
        self.work
            .get(partition)
            .is_none_or(|work| work.unscanned.len() < MAX_QUEUED_SCANS_PER_PARTITION)
    }

    /// `joins_last` also scans the offsets between the last range and this one.
    pub fn scan(&mut self, partition: &NamedPartition, offsets: Range<Offset>, joins_last: bool) {
        let unscanned = &mut self.work.entry(partition.clone()).or_default().unscanned;
        match unscanned.back_mut() {
            Some(last) if joins_last || last.end == offsets.start => last.end = offsets.end,
            _ => unscanned.push_back(offsets),
        }
    }

    pub fn set_search_end(&mut self, partition: NamedPartition, end: Offset) {
        self.work.entry(partition).or_default().search_end = end;
    }

    /// Ends the scans of earlier records. Returns how many offsets they had left.
    pub fn cancel_search(&mut self) -> u64 {
        for partition in Vec::from_iter(self.work.keys().cloned()) {
            self.stop(&partition);
        }

        let mut omitted = 0_u64;
        for work in self.work.values_mut() {
            work.unscanned.retain_mut(|offsets| {
                let start = work.search_end.min(offsets.end).max(offsets.start);
                omitted = omitted.saturating_add(span_length(offsets.start, start));
                offsets.start = start;
                !offsets.is_empty()
            });
        }
        omitted
    }

    pub fn take_matches(&mut self) -> BTreeMap<NamedPartition, Vec<MatchedRange>> {
        self.match_count = 0;
        std::mem::take(&mut self.matches)
    }

    /// Ends the work on a partition's offsets from this one on, because they no longer hold the same records.
    pub fn truncate(&mut self, partition: &NamedPartition, from: Offset) {
        self.stop(partition);
        self.loaded.remove(partition);

        let cut = |offsets: &mut Range<Offset>| {
            offsets.end = offsets.end.min(from);
            !offsets.is_empty()
        };
        if let Some(matches) = self.matches.get_mut(partition) {
            matches.retain_mut(|(offsets, _)| cut(offsets));
        }
        if let Some(work) = self.work.get_mut(partition) {
            work.wanted.retain(|offset| *offset < from);
            work.unscanned.retain_mut(cut);
        }
    }

    pub fn renew_decoders(&mut self) {
        self.decoders.clear();
        self.matcher.set_topic("", TopicFormats::default(), false);
        self.needed_schema = None;
    }

    pub fn provide_schema(&mut self, schema: SchemaResult) {
        if let Some(lookup) = self.needed_schema.take() {
            self.matcher.provide(lookup, schema);
        }
    }

    fn available_work(&self) -> impl Iterator<Item = &PartitionWork> {
        self.work.values().filter(|work| work.failure.is_none())
    }

    pub fn is_loading(&self) -> bool {
        self.available_work().any(|work| !work.wanted.is_empty())
    }

    /// Whether nothing is being read, waits for another attempt, or has yet to be taken.
    pub fn is_idle(&self) -> bool {
        self.work.is_empty() && self.match_count == 0
    }

    pub fn has_failed(&self, partition: &NamedPartition) -> bool {
        self.work
            .get(partition)
            .is_some_and(|work| work.failure.is_some())
    }

    /// The offsets whose matches the list does not have yet.
    pub fn unscanned(&self) -> u64 {
        let ranges = self.available_work().flat_map(|work| &work.unscanned);
        ranges
            .map(|offsets| span_length(offsets.start, offsets.end))
            .fold(self.match_count as u64, u64::saturating_add)
    }

    pub fn warnings(&self) -> Vec<String> {
        let failed = self.work.iter().filter_map(|((topic, index), work)| {
            Some((format!("{topic}-{index}"), work.failure.as_ref()?))
        });
        let (names, reasons): (Vec<_>, Vec<_>) = failed.unzip();
        let undecodable = self.matcher.undecodable;

        let sentences = [
            reasons.first().map(|why| {
                format!(
                    "Cannot read {} at the moment: {why}.",
                    join_at_most(&names, MAX_NAMED_PARTITIONS)
                )
            }),
            self.first_damage.clone(),
            (undecodable > 0).then(|| {
                format!(
                    "The filter could not check {} that cannot be decoded.",
                    pluralize(undecodable, "record")
                )
            }),
            self.matcher.filter_error.as_ref().map(|why| {
                format!(
                    "The filter fails on some records: {}.",
                    why.trim_end_matches('.')
                )
            }),
        ];
        sentences.into_iter().flatten().collect()
    }

    /// Call after adding work.
    pub fn follow(&mut self, now: Time, snapshot: &ClusterSnapshot, keys: &mut TopicKeys) {
        self.formats = Arc::clone(&snapshot.topic_formats);
        if self.matcher.is_due_to_retry_lookups() {
            self.renew_decoders();
        }

        for partition in Vec::from_iter(self.work.keys().cloned()) {
            if snapshot
                .partition(&partition.0, partition.1)
                .is_none_or(|log| log.leader.is_none())
            {
                self.fail(now, &partition, "there is no leader".into());
            } else if self.needed_schema.is_none() && !self.work[&partition].wanted.is_empty() {
                // A few keys say too little about their format, and the inspector must agree with the row.
                self.switch_topic(&partition.0);
                keys.sample(&partition.0)
                    .share_with(self.matcher.decoder.sample());
            }
        }
        self.start_reads(now);
    }

    pub fn next_wakeup(&self) -> Option<Time> {
        let times = [self.reader.consumer.next_wakeup(), self.next_step_at];
        times.into_iter().flatten().min()
    }

    /// Processes a part of the next chunk. Returns whether the list has something to take.
    pub fn step(&mut self, now: Time) -> bool {
        if self.needed_schema.is_some() {
            self.next_step_at = None;
            return false;
        }

        match self
            .unfinished
            .take()
            .map(RangeEvent::Chunk)
            .or_else(|| self.reader.poll())
        {
            Some(RangeEvent::Chunk(chunk)) => self.on_chunk(now, chunk),
            Some(RangeEvent::Failed(partition, error)) => {
                self.fail(now, &partition, error.to_failure().what)
            }
            Some(RangeEvent::Found(..)) | None => {
                let late = self
                    .work
                    .iter()
                    .find(|(_, work)| work.reading.is_some() && work.due <= Some(now));
                let Some(partition) = late.map(|(partition, _)| partition.clone()) else {
                    self.start_reads(now);
                    return false;
                };
                self.fail(now, &partition, "the leader does not respond".into());
            }
        }
        self.next_step_at = Some(now);
        true
    }

    fn start_reads(&mut self, now: Time) {
        self.work.retain(|_, work| {
            work.reading.is_some() || !work.wanted.is_empty() || !work.unscanned.is_empty()
        });
        let mut scans = self
            .work
            .values()
            .filter(|work| work.reading == Some(ReadPurpose::Scan))
            .count();
        let mut has_started = false;

        for (partition, work) in &mut self.work {
            if work.reading.is_some() || work.due > Some(now) {
                continue;
            }
            work.due = None;

            let may_scan = scans < MAX_PARALLEL_SCANS && self.match_count < MAX_UNTAKEN_MATCHES;
            let (purpose, offsets) = match (
                work.wanted.first().zip(work.wanted.last()),
                work.unscanned.front(),
            ) {
                (Some((first, last)), _) => (ReadPurpose::Load, *first..*last + 1),
                (None, Some(offsets)) if may_scan => (ReadPurpose::Scan, offsets.clone()),
                (None, _) => continue,
            };
            self.reader.read(now, partition.clone(), offsets);
            (work.reading, work.due) = (Some(purpose), Some(now.plus_ms(READ_TIMEOUT_MS)));
            scans += usize::from(purpose == ReadPurpose::Scan);
            has_started = true;
        }

        let is_busy = has_started || self.unfinished.is_some();
        self.next_step_at =
            is_busy
                .then_some(now)
                .or(self.work.values().filter_map(|work| work.due).min());
    }

    fn stop(&mut self, partition: &NamedPartition) {
        self.reader.stop_partition(partition);
        self.unfinished
            .take_if(|chunk| chunk.topic_partition == *partition);
        if let Some(work) = self.work.get_mut(partition) {
            (work.reading, work.due) = (None, None);
        }
    }

    fn fail(&mut self, now: Time, partition: &NamedPartition, why: String) {
        self.stop(partition);
        if let Some(work) = self.work.get_mut(partition) {
            work.failure = Some(why.trim_end_matches('.').to_owned());
            work.due = Some(now.plus_ms(RETRY_AFTER_MS));
        }
    }

    fn switch_topic(&mut self, topic: &str) {
        if self.matcher.topic == topic {
            return;
        }
        let new =
            || RecordDecoder::new(topic, self.formats.get(topic).cloned().unwrap_or_default());
        let decoder = self.decoders.remove(topic).unwrap_or_else(new);

        if self.decoders.len() == MAX_DECODERS {
            self.decoders.pop_first();
        }
        let before = std::mem::replace(&mut self.matcher.topic, topic.to_owned());
        self.decoders.insert(
            before,
            std::mem::replace(&mut self.matcher.decoder, decoder),
        );
    }

    fn on_chunk(&mut self, now: Time, mut chunk: RangeChunk) {
        let partition = chunk.topic_partition.clone();
        let Some(mut work) = self.work.remove(&partition) else {
            return;
        };
        (work.failure, work.due) = (None, Some(now.plus_ms(READ_TIMEOUT_MS)));

        let mut done = chunk.offsets.clone();
        if let Some(fetched) = &mut chunk.records {
            if batches(&fetched.batches)
                .map_while(Result::ok)
                .any(|batch| batch.header().is_transactional())
            {
                self.transactional_topics.insert(partition.0.clone());
            }
            self.visit(&partition, &mut work, fetched);
            done.end = fetched.from.min(done.end);
        }
        chunk.offsets.start = done.end;

        let is_scan = work.reading == Some(ReadPurpose::Scan);
        if !is_scan {
            let missing = work
                .wanted
                .extract_if(done, |_| true)
                .map(|offset| (offset, ActivityContent::Missing));
            self.loaded
                .entry(partition.clone())
                .or_default()
                .extend(missing);
        } else if let Some(offsets) = work.unscanned.front_mut() {
            offsets.start = done.end;
            work.unscanned.retain(|offsets| !offsets.is_empty());
        }

        // A load starts again at its next record, which may be far ahead.
        let is_full = is_scan && self.match_count >= MAX_UNTAKEN_MATCHES;
        let goes_on = is_scan && !chunk.is_last && work.wanted.is_empty();
        self.work.insert(partition.clone(), work);
        if is_full || chunk.offsets.is_empty() && !goes_on {
            self.stop(&partition);
        } else if !chunk.offsets.is_empty() {
            self.unfinished = Some(chunk);
        }
    }

    fn visit(
        &mut self,
        partition: &NamedPartition,
        work: &mut PartitionWork,
        fetched: &mut FetchedRecords,
    ) {
        self.switch_topic(&partition.0);
        self.matcher.add_to_sample(fetched);
        let matches = self.matches.entry(partition.clone()).or_default();
        let loaded = self.loaded.entry(partition.clone()).or_default();

        let mut check = |record: &RecordInput<'_>| -> Result<(), SchemaNeeded> {
            let RecordInput {
                offset,
                timestamp_ms,
                ..
            } = *record;
            if work.reading == Some(ReadPurpose::Scan) {
                match (self.matcher.is_match(record)?, matches.last_mut()) {
                    (false, _) => {}
                    (true, Some((last, last_ms)))
                        if (last.end, *last_ms) == (offset, timestamp_ms) =>
                    {
                        last.end = offset + 1
                    }
                    (true, _) => {
                        matches.push((offset..offset + 1, timestamp_ms));
                        self.match_count += 1;
                    }
                }
            } else if work.wanted.contains(&offset) {
                let mut whole_bytes = self.loads_whole_records.then_some(MAX_WHOLE_RECORD_BYTES);
                let row = self.matcher.make_row(record, whole_bytes.as_mut())?;
                loaded.insert(offset, ActivityContent::Record(row));
                work.wanted.remove(&offset);
            }
            Ok(())
        };

        let mut deadline = None;
        let visited = fetched.visit_while(STEP_BYTES, |record| {
            let time = Instant::now();
            if time > *deadline.get_or_insert(time + STEP_TIME) {
                return false;
            }
            self.needed_schema = check(&RecordInput::from_view(partition.1, record))
                .err()
                .map(|needed| needed.0);
            self.needed_schema.is_none()
        });

        if let Err(error) = visited {
            let (topic, index) = partition;
            let offsets = klar_diagnosis::deliveries::offsets_text(&(fetched.from..fetched.next));
            self.first_damage.get_or_insert(format!(
                "Cannot read {offsets} of {topic}-{index}: {error}."
            ));
            fetched.from = fetched.next;
        }
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::PartitionIndex;

    use super::*;
    use crate::clients::connections::client_config;

    #[test]
    fn a_cancelled_search_still_scans_the_recent_records() {
        let mut reads = ActivityReads::new(client_config(&[], "test"), "needle", false).unwrap();
        let partition = ("orders".to_owned(), PartitionIndex(0));
        reads.scan(&partition, Offset(10)..Offset(100), false);
        reads.set_search_end(partition, Offset(70));

        assert_eq!((reads.cancel_search(), reads.unscanned()), (60, 30));
    }
}
