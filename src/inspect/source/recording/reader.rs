//! Turns lines into snapshots, one snapshot at a time. It validates order, indexes and sizes, and its memory is bounded
//! whatever the lines contain.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, Read as _};
use std::sync::Arc;

use klar_base::ids::Time;
use klar_base::wall_clock::WallTime;
use klar_model::stories::MAX_STORY_FACTS;
use klar_model::{
    ActivityEntry, BrokerFiles, BrowseRow, ClusterEvent, ClusterSnapshot, CountSnapshot,
    FocusedRecordFields, GroupSnapshot, HealthMemory, MAX_ACTIVITY_ENTRIES, MAX_ENDED_PROBLEMS,
    MAX_LASTING_PROBLEMS, MAX_OUTPUT_LINES, MAX_RECENT_PARTITIONS, MAX_RUNS, MAX_TOPIC_EVENTS,
    MAX_TRAFFIC_ROWS, OWN_WINDOW, OutputLine, PREVIEWED_CELLS, RecordLane, RecordLookup,
    RegistrySnapshot, RequestDetail, SegmentDetail, ShareGroupSnapshot, SharePartitionSnapshot,
    TopicLabels, TopicSnapshot, TracedRequest, one_line,
};

use super::health::HealthMemoryDelta;
use super::lines::{
    DetailPart, MAX_LOADED_BYTES, MAX_MAGNITUDE, RecordingError, RecordingLine, StoredAppendix,
    StoredDetails, StoredSnapshot,
};
use super::traffic::only_findings;
use super::{
    BrokerSettingList, MAX_SAVED_PARTITIONS, MAX_SAVED_REQUEST_DETAILS, RecordedFrame,
    RecordingAppendix, SnapshotRecording, memory_size,
};

/// The longest line: enough for a topic with thousands of partitions, or a record of some MiB.
const MAX_LINE_BYTES: u64 = 64 * 1024 * 1024;
/// A stream also carries searches and whole records, so its lines and its memory may be this many times as large.
const STREAM_LIMIT_FACTOR: usize = 3;
/// The last moment a recording may show: the end of the year 9999.
const MAX_TIME: Time = Time(253_402_300_799_999_999);
/// The most topics in one snapshot. A cluster cannot have more partitions than this.
const MAX_TOPICS: usize = 100_000;
const MAX_GROUPS: usize = 100_000;
/// The most partitions of one share group.
const MAX_SHARE_PARTITIONS: usize = 100_000;
/// The most lanes in one snapshot. A window has room for a few dozen.
const MAX_LANES: usize = 4_096;
/// The most characters reported of a parse error, which may quote the whole line.
const MAX_ERROR_CHARS: usize = 200;
const MAX_SEARCH_ROWS: usize = 100_000;

/// What has been read so far.
#[derive(Default)]
pub struct RecordingLoader {
    /// Whether the lines are a stream, which may restart.
    is_stream: bool,
    lines_read: u64,
    details: DetailParts,
    pub recording: SnapshotRecording,
    settings: Vec<Arc<Vec<BrokerSettingList>>>,
    topics: Vec<Arc<TopicSnapshot>>,
    /// The newest version of each topic, whose configurations the next version usually shares.
    newest: BTreeMap<String, Arc<TopicSnapshot>>,
    groups: Vec<Arc<GroupSnapshot>>,
    share_partitions: Vec<Arc<SharePartitionSnapshot>>,
    share_groups: Vec<Arc<ShareGroupSnapshot>>,
    lanes: Vec<Arc<RecordLane>>,
    records: Vec<Arc<RecordLookup>>,
    segments: Vec<Arc<SegmentDetail>>,
    files: Vec<Arc<BrokerFiles>>,
    /// The memory of all parts, whether or not a snapshot refers to them.
    bytes: usize,
}

impl RecordingLoader {
    pub fn for_stream() -> RecordingLoader {
        RecordingLoader {
            is_stream: true,
            ..RecordingLoader::default()
        }
    }

    pub fn read_lines(&mut self, mut from: impl BufRead) -> Result<(), RecordingError> {
        while self.read_snapshot(&mut from)? {}
        Ok(())
    }

    /// Reads up to the next snapshot, and adds it to the recording. Returns `false` at the end of the input.
    pub fn read_snapshot(&mut self, from: &mut dyn BufRead) -> Result<bool, RecordingError> {
        let factor = if self.is_stream {
            STREAM_LIMIT_FACTOR
        } else {
            1
        };
        let max_line_bytes = MAX_LINE_BYTES * factor as u64;

        let mut text = Vec::new();
        loop {
            self.lines_read += 1;
            let line = self.lines_read;
            text.clear();
            let snapshots = self.recording.len();
            let read = (&mut *from)
                .take(max_line_bytes)
                .read_until(b'\n', &mut text);
            let damaged = |why: String| RecordingError::Damaged {
                line,
                pictures: snapshots,
                why: one_line(&why).chars().take(MAX_ERROR_CHARS).collect(),
            };
            match read {
                Ok(0) => return Ok(false),
                Ok(_) if text.ends_with(b"\n") => {}
                Ok(read) if read as u64 == max_line_bytes => {
                    return Err(RecordingError::TooLarge {
                        pictures: snapshots,
                    });
                }
                Ok(_) => {
                    return Err(RecordingError::Cut {
                        pictures: snapshots,
                    });
                }
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    return Err(RecordingError::Cut {
                        pictures: snapshots,
                    });
                }
                Err(error) => return Err(damaged(error.to_string())),
            }
            let parsed = serde_json::from_slice(&text);
            let parsed = parsed.map_err(|error| damaged(error.to_string()))?;
            let is_snapshot = matches!(parsed, RecordingLine::Picture(_));
            self.add_line(parsed).map_err(damaged)?;
            // A part that snapshots have only alternately is measured each time, which is slow, so this limit also
            // bounds the time.
            if self.bytes.max(self.recording.bytes()) > MAX_LOADED_BYTES * factor {
                return Err(RecordingError::TooLarge {
                    pictures: snapshots,
                });
            }
            if is_snapshot {
                return Ok(true);
            }
        }
    }

    fn add_line(&mut self, line: RecordingLine) -> Result<(), String> {
        if memory_size::max_magnitude(&line) > MAX_MAGNITUDE {
            return Err("it has an invalid offset or time".to_owned());
        }
        self.bytes += match &line {
            // These are measured when they are added.
            RecordingLine::Topic(_) | RecordingLine::ShareGroup(..) | RecordingLine::Picture(_) => {
                0
            }
            RecordingLine::Restart => 0,
            RecordingLine::Appendix(appendix) => memory_size::of(&**appendix),
            RecordingLine::Detail(part) => memory_size::of(part),
            RecordingLine::Event(event) => memory_size::of(&**event),
            RecordingLine::Settings(settings) => memory_size::of(&**settings),
            RecordingLine::Group(group) => memory_size::of(&**group),
            RecordingLine::SharePartition(partition) => memory_size::of(&**partition),
            RecordingLine::Lane(lane) => memory_size::of(&**lane),
            RecordingLine::Record(record) => memory_size::of(&**record),
            RecordingLine::Segment(segment) => memory_size::of(&**segment),
            RecordingLine::Files(files) => memory_size::of(&**files),
        };
        match line {
            RecordingLine::Event(event) => return self.add_event(event),
            RecordingLine::Settings(settings) => self.settings.push(settings),
            RecordingLine::Topic(mut topic) => {
                // The window counts the registry's topic as internal, but a cluster that records itself does not.
                if topic.name == klar_model::SCHEMAS_TOPIC {
                    Arc::make_mut(&mut topic).internal = true;
                }
                self.add_topic(topic);
            }
            RecordingLine::Group(group) => self.groups.push(group),
            RecordingLine::SharePartition(partition) => self.share_partitions.push(partition),
            RecordingLine::ShareGroup(group, numbers) => {
                return self.add_share_group(*group, &numbers);
            }
            RecordingLine::Lane(lane) => self.lanes.push(lane),
            RecordingLine::Record(record) => self.records.push(record),
            RecordingLine::Segment(segment) => self.segments.push(segment),
            RecordingLine::Files(files) => self.files.push(files),
            RecordingLine::Detail(part) => {
                check_request(&part)?;
                self.details.add(part);
            }
            RecordingLine::Appendix(appendix) => return self.add_appendix(*appendix),
            RecordingLine::Restart if self.is_stream => *self = RecordingLoader::for_stream(),
            RecordingLine::Restart => return Err("only a stream can restart".to_owned()),
            RecordingLine::Picture(snapshot) => return self.add_snapshot(*snapshot),
        }
        Ok(())
    }

    fn add_appendix(&mut self, stored: StoredAppendix) -> Result<(), String> {
        if self.is_stream || self.recording.appendix != RecordingAppendix::default() {
            return Err("it has an unexpected appendix".to_owned());
        }
        let max_cells = PREVIEWED_CELLS as usize;
        let lanes = resolve_all(&self.lanes, &stored.lanes, MAX_SAVED_PARTITIONS, "lane")?;
        let is_valid = |lane: &Arc<RecordLane>| {
            let offsets = || lane.cells.iter().map(|cell| cell.offset);
            (0..=i64::from(PREVIEWED_CELLS)).contains(&(lane.to - lane.from))
                && offsets().is_sorted_by(|one, next| one < next)
                && offsets().all(|offset| (lane.from..lane.to).contains(&offset))
        };
        if !lanes.iter().all(is_valid) {
            return Err("a saved lane has invalid offsets".to_owned());
        }
        let mut only_traffic = ClusterSnapshot::default();
        self.details.restore(stored.details, &mut only_traffic)?;
        self.recording.appendix = RecordingAppendix {
            failed_test: stored.failed_test.map(|test| test.sanitized()),
            traffic: only_traffic.traffic.and_then(|all| all.view.clone()),
            request_details: resolve_all(
                &self.details.request_details,
                &stored.request_details,
                MAX_SAVED_REQUEST_DETAILS,
                "request",
            )?,
            records: resolve_all(
                &self.records,
                &stored.records,
                lanes.len() * max_cells,
                "record",
            )?,
            lanes,
        };
        Ok(())
    }

    fn add_event(&mut self, event: Arc<ClusterEvent>) -> Result<(), String> {
        let last = self.recording.events.back().map_or(0, |last| last.number);
        if event.number <= last {
            return Err(format!("event {} comes after event {last}", event.number));
        }
        if !is_valid_time(event.time) {
            return Err(format!("event {} has an invalid time", event.number));
        }
        self.recording.append_events(&[event]);
        Ok(())
    }

    fn add_topic(&mut self, mut topic: Arc<TopicSnapshot>) {
        let before = self.newest.get(&topic.name);
        if let Some(before) = before.filter(|before| before.configs == topic.configs) {
            Arc::make_mut(&mut topic).configs = Arc::clone(&before.configs);
        }
        self.bytes += memory_size::of_topic(&topic, before.map(AsRef::as_ref));
        self.newest.insert(topic.name.clone(), Arc::clone(&topic));
        self.topics.push(topic);
    }

    fn add_share_group(
        &mut self,
        mut group: ShareGroupSnapshot,
        numbers: &[usize],
    ) -> Result<(), String> {
        let known = &self.share_partitions;
        group.partitions = resolve_all(known, numbers, MAX_SHARE_PARTITIONS, "share partition")?;
        self.bytes += memory_size::of_share_group_alone(&group);
        self.share_groups.push(Arc::new(group));
        Ok(())
    }

    /// Gives a snapshot the parts that are stored as their difference from the snapshot before.
    fn apply_deltas(&mut self, snapshot: &mut StoredSnapshot) -> Result<(), String> {
        let empty = ClusterSnapshot::default();
        let before = self
            .recording
            .frames()
            .next_back()
            .map_or(&empty, |last| &last.snapshot);
        let rest = &mut snapshot.rest;
        rest.health_memory = Arc::clone(&before.health_memory);
        rest.runs = Arc::clone(&before.runs);
        rest.deliveries = Arc::clone(&before.deliveries);
        rest.topic_events.clone_from(&before.topic_events);
        rest.recent_records.clone_from(&before.recent_records);
        rest.story_facts.clone_from(&before.story_facts);

        if let Some(delta) = &snapshot.health {
            self.bytes += memory_size::of(delta);
            rest.health_memory = Arc::new(resolve_health(&before.health_memory, delta)?);
        }
        if let Some(delta) = &snapshot.runs {
            self.bytes += memory_size::of(delta);
            rest.runs = Arc::new(delta.apply(&before.runs, MAX_RUNS, "run")?);
        }
        if let Some(delta) = &snapshot.topic_events {
            self.bytes += memory_size::of(delta);
            rest.topic_events =
                delta.apply(&before.topic_events, MAX_TOPIC_EVENTS, "topic event")?;
        }
        if let Some(delta) = &snapshot.recent_records {
            self.bytes += memory_size::of(delta);
            let before = &before.recent_records;
            rest.recent_records = delta.apply(before, MAX_RECENT_PARTITIONS, "recent partition")?;
        }
        if let Some(delta) = &snapshot.story_facts {
            self.bytes += memory_size::of(delta);
            rest.story_facts = delta.apply(&before.story_facts, MAX_STORY_FACTS, "story event")?;
        }
        if let Some(delta) = snapshot.deliveries.take() {
            self.bytes += memory_size::of(&delta);
            rest.deliveries = Arc::new(delta.apply(&before.deliveries)?);
        }
        Ok(())
    }

    fn add_snapshot(&mut self, mut snapshot: StoredSnapshot) -> Result<(), String> {
        self.apply_deltas(&mut snapshot)?;

        let last = self.recording.frames().next_back();
        let after = last.map_or(Time(0), |last| last.at);
        let times = [snapshot.at, snapshot.seen, snapshot.rest.time];
        if snapshot.at <= after || !times.into_iter().all(is_valid_time) {
            return Err("a snapshot has an invalid time".to_owned());
        }
        let traffic_before = last.and_then(|last| last.snapshot.traffic.as_deref());
        let security_before = last.map(|last| Arc::clone(&last.snapshot.security));
        let security = snapshot.repeated_security.take_from(
            &security_before.unwrap_or_default(),
            &snapshot.rest.security,
        );

        let mut rest = ClusterSnapshot {
            security,
            topics: resolve_all(&self.topics, &snapshot.topics, MAX_TOPICS, "topic")?,
            groups: resolve_all(&self.groups, &snapshot.groups, MAX_GROUPS, "group")?,
            share_groups: resolve_all(
                &self.share_groups,
                &snapshot.share_groups,
                MAX_GROUPS,
                "share group",
            )?,
            lanes: resolve_all(&self.lanes, &snapshot.lanes, MAX_LANES, "lane")?,
            record: resolve_optional(&self.records, snapshot.record, "record")?,
            segment: resolve_optional(&self.segments, snapshot.segment, "segment")?,
            files: resolve_optional(&self.files, snapshot.files, "directory")?,
            // The recording stores events once, and the others as details.
            events: Vec::new(),
            browse: None,
            record_labels: Vec::new(),
            consumer_output: Vec::new(),
            registry: None,
            record_fields: None,
            traffic: only_findings(snapshot.rest.traffic.as_deref(), traffic_before),
            ..snapshot.rest
        };
        if let Some(details) = snapshot.details {
            self.bytes += memory_size::of(&details);
            self.details.restore(details, &mut rest)?;
        }
        let own_bytes = memory_size::of_own(&rest);
        self.bytes += own_bytes;
        self.recording.add(RecordedFrame {
            at: snapshot.at,
            seen: WallTime(snapshot.seen.0),
            unseen_before: snapshot.unseen_before,
            settings: resolve(&self.settings, snapshot.settings, "list of settings")?,
            snapshot: rest,
            own_bytes,
            topic_sizes: memory_size::TopicSizes::default(),
        });
        Ok(())
    }
}

#[derive(Default)]
struct DetailParts {
    requests: Vec<Arc<TracedRequest>>,
    request_details: Vec<Arc<RequestDetail>>,
    search_rows: Vec<Arc<BrowseRow>>,
    labels: Vec<Arc<TopicLabels>>,
    activity_entries: Vec<Arc<ActivityEntry>>,
    output_lines: Vec<Arc<OutputLine>>,
    registries: Vec<Arc<RegistrySnapshot>>,
    record_fields: Vec<Arc<FocusedRecordFields>>,
    counts: Vec<Arc<CountSnapshot>>,
}

impl DetailParts {
    fn add(&mut self, part: DetailPart) {
        match part {
            DetailPart::Request(request) => self.requests.push(request),
            DetailPart::RequestDetail(detail) => self.request_details.push(detail),
            DetailPart::SearchRow(row) => self.search_rows.push(row),
            DetailPart::Labels(labels) => self.labels.push(labels),
            DetailPart::ActivityEntry(entry) => self.activity_entries.push(entry),
            DetailPart::OutputLine(line) => self.output_lines.push(line),
            DetailPart::Registry(registry) => self.registries.push(registry),
            DetailPart::RecordFields(fields) => self.record_fields.push(fields),
            DetailPart::Count(count) => self.counts.push(count),
        }
    }

    fn restore(&self, stored: StoredDetails, to: &mut ClusterSnapshot) -> Result<(), String> {
        to.record_labels = resolve_all(&self.labels, &stored.labels, MAX_LANES, "label list")?;
        to.registry = resolve_optional(&self.registries, stored.registry, "registry")?;
        to.count = resolve_optional(&self.counts, stored.count, "count")?;
        to.record_fields =
            resolve_optional(&self.record_fields, stored.record_fields, "decoded record")?;
        if let Some((query, mut page)) = stored.traffic {
            page.requests = resolve_all(
                &self.requests,
                &stored.requests,
                MAX_TRAFFIC_ROWS,
                "request",
            )?;
            page.selected =
                resolve_optional(&self.request_details, stored.selected_request, "request")?;
            Arc::make_mut(to.traffic.get_or_insert_default()).view = Some((query, Arc::new(page)));
        }
        if let Some(mut search) = stored.search {
            let rows = &stored.search_rows;
            search.rows = resolve_all(&self.search_rows, rows, MAX_SEARCH_ROWS, "search result")?;
            to.browse = Some(Arc::new(search));
        }
        for (slot, mut search, rows) in stored.side_searches {
            search.rows = resolve_all(&self.search_rows, &rows, MAX_SEARCH_ROWS, "search result")?;
            to.side_searches.insert(slot, Arc::new(search));
        }
        if let Some((mut list, entries)) = stored.activity {
            let known = &self.activity_entries;
            list.entries = resolve_all(known, &entries, MAX_ACTIVITY_ENTRIES, "activity entry")?;
            to.activity.insert(OWN_WINDOW, Arc::new(list));
        }
        for (mut output, lines) in stored.consumer_output {
            output.lines =
                resolve_all(&self.output_lines, &lines, MAX_OUTPUT_LINES, "output line")?;
            to.consumer_output.push(Arc::new(output));
        }
        Ok(())
    }
}

/// Rejects the numbers of a request that the window could not add up or use as positions.
fn check_request(part: &DetailPart) -> Result<(), String> {
    let (request, frames) = match part {
        DetailPart::Request(request) => (request, [None, None]),
        DetailPart::RequestDetail(one) => {
            (&one.summary, [Some(&one.request), one.response.as_ref()])
        }
        _ => return Ok(()),
    };
    let stages = &request.stages;
    let amounts = [
        stages.read_us,
        stages.delay_us,
        stages.handle_us,
        stages.wait_us,
        stages.write_us,
        request.request_bytes,
        request.response_bytes,
    ];
    let mut fields = frames.into_iter().flatten().flat_map(|frame| &frame.fields);
    let is_valid = is_valid_time(request.time.as_time())
        && amounts
            .iter()
            .all(|amount| *amount <= MAX_TIME.0.unsigned_abs())
        && fields.all(|field| field.range.start <= field.range.end && field.depth < u8::MAX);
    let id = request.id.0;
    is_valid
        .then_some(())
        .ok_or_else(|| format!("request {id} has an invalid time, size or field"))
}

fn is_valid_time(time: Time) -> bool {
    (Time(0)..=MAX_TIME).contains(&time)
}

fn resolve<T>(parts: &[Arc<T>], number: usize, what: &str) -> Result<Arc<T>, String> {
    let part = parts.get(number).cloned();
    part.ok_or_else(|| format!("a snapshot has {what} {number}, which does not exist"))
}

/// Resolves at most `max` indexes and rejects duplicates, because a snapshot is measured part by part.
pub(super) fn resolve_all<T>(
    parts: &[Arc<T>],
    numbers: &[usize],
    max: usize,
    what: &str,
) -> Result<Vec<Arc<T>>, String> {
    let count = numbers.len();
    if count > max {
        return Err(format!("a snapshot has {count} {what}s, more than {max}"));
    }
    let mut known = BTreeSet::new();
    if let Some(twice) = numbers.iter().find(|number| !known.insert(**number)) {
        return Err(format!("a snapshot has {what} {twice} twice"));
    }
    let all = numbers.iter().map(|number| resolve(parts, *number, what));
    all.collect()
}

fn resolve_health(old: &HealthMemory, delta: &HealthMemoryDelta) -> Result<HealthMemory, String> {
    let what = "health item";
    Ok(HealthMemory {
        groups: delta.groups.apply(&old.groups, MAX_GROUPS, what)?,
        lasting: delta
            .lasting
            .apply(&old.lasting, MAX_LASTING_PROBLEMS, what)?,
        ended: delta.ended.apply(&old.ended, MAX_ENDED_PROBLEMS, what)?,
    })
}

fn resolve_optional<T>(
    parts: &[Arc<T>],
    number: Option<usize>,
    what: &str,
) -> Result<Option<Arc<T>>, String> {
    number
        .map(|number| resolve(parts, number, what))
        .transpose()
}
