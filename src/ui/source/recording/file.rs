//! The file format of a recording.
//!
//! ```text
//! "klar rec"  version, u32 LE  zstd frame with checksum: one JSON value a line
//! ```
//!
//! Each line is either a part, such as one version of a topic, or a snapshot that refers to its parts by index. Parts
//! that snapshots share are written once and shared again when read. A part comes before the first snapshot that uses
//! it. The reader validates order, indexes and sizes. A damaged file is shown up to the first damage.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _, Write};
use std::path::Path;
use std::sync::Arc;

use klar_base::ids::Time;
use klar_model::{
    BrokerFiles, ClusterEvent, ClusterSnapshot, GroupSnapshot, RecordLane, RecordLookup,
    SecuritySnapshot, SegmentDetail, ShareGroupSnapshot, SharePartitionSnapshot, TopicSnapshot,
    one_line,
};
use serde::{Deserialize, Serialize};

use super::security::RepeatedSecurityLists;
use super::traffic::only_findings;
use super::{BrokerSettingList, KEPT_BYTES, RecordedFrame, SnapshotRecording, memory_size};

/// What a recording begins with.
const MAGIC: &[u8; 8] = b"klar rec";
/// The format that is written. Earlier ones are read, too.
const VERSION: u32 = 1;
/// zstd's default level. Snapshots repeat each other, so a higher one gains little.
const LEVEL: i32 = 3;
/// The most that zstd may look back, as a power of two: more memory than that is not given to a file.
const WINDOW_LOG: u32 = 23;
/// The longest line: enough for a topic with thousands of partitions, or a record of some MiB.
const MAX_LINE_BYTES: u64 = 64 * 1024 * 1024;
/// The most memory that a loaded recording may use. One that klar wrote needs half of it.
const MAX_LOADED_BYTES: usize = 2 * KEPT_BYTES;
/// The last moment a recording may show: the end of the year 9999.
const MAX_TIME: Time = Time(253_402_300_799_999_999);
/// The largest absolute value of an offset or a time, so that sums and differences of a few cannot overflow.
const MAX_MAGNITUDE: u64 = i64::MAX.unsigned_abs() / 4;
/// The most topics in one snapshot. A cluster cannot have more partitions than this.
const MAX_TOPICS: usize = 100_000;
const MAX_GROUPS: usize = 100_000;
/// The most partitions of one share group.
const MAX_SHARE_PARTITIONS: usize = 100_000;
/// The most lanes in one snapshot. A window has room for a few dozen.
const MAX_LANES: usize = 4_096;
/// The most characters reported of a parse error, which may quote the whole line.
const MAX_ERROR_CHARS: usize = 200;

/// Why a file cannot be shown.
#[derive(Debug, thiserror::Error)]
pub enum RecordingError {
    #[error("{0}")]
    Unreadable(io::Error),
    #[error("it is not a klar recording")]
    Foreign,
    #[error("it was written by a newer klar (format {0}; this klar reads up to {VERSION})")]
    Newer(u32),
    #[error("it is truncated after {pictures} snapshots")]
    Cut { pictures: usize },
    #[error("it is damaged in line {line}, after {pictures} snapshots: {why}")]
    Damaged {
        line: u64,
        pictures: usize,
        why: String,
    },
    #[error(
        "after {pictures} snapshots it exceeds the memory limit of {} MiB for a recording",
        MAX_LOADED_BYTES / 1024 / 1024
    )]
    TooLarge { pictures: usize },
    #[error("it contains no snapshot")]
    Empty,
}

impl RecordingError {
    /// Whether the error leaves the data before it usable.
    fn is_damage(&self) -> bool {
        matches!(
            self,
            RecordingError::Cut { .. } | RecordingError::Damaged { .. }
        )
    }
}

/// One line of the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RecordingLine {
    Event(Arc<ClusterEvent>),
    Settings(Arc<Vec<BrokerSettingList>>),
    Topic(Arc<TopicSnapshot>),
    Group(Arc<GroupSnapshot>),
    SharePartition(Arc<SharePartitionSnapshot>),
    /// A share group without its partitions, and the indexes of those.
    ShareGroup(Box<ShareGroupSnapshot>, Vec<usize>),
    Lane(Arc<RecordLane>),
    Record(Arc<RecordLookup>),
    Segment(Arc<SegmentDetail>),
    Files(Arc<BrokerFiles>),
    Picture(Box<StoredSnapshot>),
}

/// A snapshot that refers to its shared parts by their index among the parts of the same kind.
#[derive(Serialize, Deserialize)]
struct StoredSnapshot {
    at: Time,
    seen: Time,
    unseen_before: bool,
    settings: usize,
    topics: Vec<usize>,
    groups: Vec<usize>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    share_groups: Vec<usize>,
    lanes: Vec<usize>,
    record: Option<usize>,
    segment: Option<usize>,
    files: Option<usize>,
    #[serde(default)]
    repeated_security: RepeatedSecurityLists,
    rest: ClusterSnapshot,
}

impl SnapshotRecording {
    /// Writes everything that is kept.
    pub fn write(&self, mut to: impl Write) -> io::Result<()> {
        self.write_to(&mut to)
    }

    /// This is not generic, so that the serializers of all snapshot types are compiled once instead of in each caller.
    fn write_to(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(MAGIC)?;
        to.write_all(&VERSION.to_le_bytes())?;
        let mut zstd = zstd::Encoder::new(to, LEVEL)?;
        zstd.include_checksum(true)?;
        let mut lines = RecordingLineWriter {
            to: io::BufWriter::new(zstd),
        };
        for event in &self.events {
            lines.write(&RecordingLine::Event(Arc::clone(event)))?;
        }
        let mut parts = PartIndex::default();
        for frame in self.frames() {
            let snapshot = parts.index_snapshot(frame, &mut lines)?;
            lines.write(&RecordingLine::Picture(Box::new(snapshot)))?;
        }
        let zstd = lines
            .to
            .into_inner()
            .map_err(io::IntoInnerError::into_error)?;
        zstd.finish()?.flush()
    }

    /// Reads a file that [`SnapshotRecording::write`] wrote. A damaged file is read up to the damage; see
    /// [`SnapshotRecording::damage`]. Memory use is bounded whatever the file contains.
    ///
    /// # Errors
    /// The error says what is wrong with the file and where.
    pub fn open(path: &Path) -> Result<SnapshotRecording, RecordingError> {
        let file = File::open(path).map_err(RecordingError::Unreadable)?;
        SnapshotRecording::read(BufReader::new(file))
    }

    /// Like [`SnapshotRecording::open`], from any reader.
    pub fn read(mut from: impl BufRead) -> Result<SnapshotRecording, RecordingError> {
        let mut head = [0; 12];
        let is_short = |error: io::Error| match error.kind() {
            io::ErrorKind::UnexpectedEof => RecordingError::Foreign,
            _ => RecordingError::Unreadable(error),
        };
        from.read_exact(&mut head).map_err(is_short)?;
        let Some(version) = head.strip_prefix(MAGIC) else {
            return Err(RecordingError::Foreign);
        };
        let version = version
            .iter()
            .rev()
            .fold(0, |all, byte| all << 8 | u32::from(*byte));
        if version > VERSION {
            return Err(RecordingError::Newer(version));
        }
        let zstd = zstd::Decoder::with_buffer(from).and_then(|mut zstd| {
            zstd.window_log_max(WINDOW_LOG)?;
            Ok(zstd)
        });
        let zstd = zstd.map_err(RecordingError::Unreadable)?;
        let mut loader = RecordingLoader::default();
        let read = loader.read_lines(BufReader::new(zstd));
        let mut recording = loader.recording;
        match read {
            Err(error) if recording.is_empty() || !error.is_damage() => return Err(error),
            Err(error) => recording.damage = Some(error.to_string()),
            Ok(()) if recording.is_empty() => return Err(RecordingError::Empty),
            Ok(()) => {}
        }
        Ok(recording)
    }
}

struct RecordingLineWriter<'a> {
    to: io::BufWriter<zstd::Encoder<'static, &'a mut dyn Write>>,
}

impl RecordingLineWriter<'_> {
    fn write(&mut self, line: &RecordingLine) -> io::Result<()> {
        self.to.write_all(&serde_json::to_vec(line)?)?;
        self.to.write_all(b"\n")
    }
}

/// The indexes of the parts written so far, keyed by address. All parts stay alive during the write.
#[derive(Default)]
struct PartIndex {
    numbers: HashMap<usize, usize>,
    /// How many there are of each kind.
    counts: HashMap<&'static str, usize>,
    security_before: Arc<SecuritySnapshot>,
}

impl PartIndex {
    /// Returns a part's index, and writes the part the first time.
    fn index_of<T>(
        &mut self,
        part: &Arc<T>,
        line: impl FnOnce(Arc<T>) -> RecordingLine,
        lines: &mut RecordingLineWriter<'_>,
    ) -> io::Result<usize> {
        let address = Arc::as_ptr(part).addr();
        if let Some(number) = self.numbers.get(&address) {
            return Ok(*number);
        }
        let count = self.counts.entry(std::any::type_name::<T>()).or_default();
        let number = *count;
        *count += 1;
        self.numbers.insert(address, number);
        lines.write(&line(Arc::clone(part)))?;
        Ok(number)
    }

    fn index_all<T>(
        &mut self,
        parts: &[Arc<T>],
        line: fn(Arc<T>) -> RecordingLine,
        lines: &mut RecordingLineWriter<'_>,
    ) -> io::Result<Vec<usize>> {
        let numbers = parts.iter().map(|part| self.index_of(part, line, lines));
        numbers.collect()
    }

    fn index_optional<T>(
        &mut self,
        part: &Option<Arc<T>>,
        line: fn(Arc<T>) -> RecordingLine,
        lines: &mut RecordingLineWriter<'_>,
    ) -> io::Result<Option<usize>> {
        let part = part.as_ref();
        part.map(|part| self.index_of(part, line, lines))
            .transpose()
    }

    fn index_share_group(
        &mut self,
        group: &Arc<ShareGroupSnapshot>,
        lines: &mut RecordingLineWriter<'_>,
    ) -> io::Result<usize> {
        let partitions = self.index_all(&group.partitions, RecordingLine::SharePartition, lines)?;
        let line = |group: Arc<ShareGroupSnapshot>| {
            let mut alone = Box::new(ShareGroupSnapshot::clone(&group));
            alone.partitions.clear();
            RecordingLine::ShareGroup(alone, partitions)
        };
        self.index_of(group, line, lines)
    }

    fn index_snapshot(
        &mut self,
        frame: &RecordedFrame,
        lines: &mut RecordingLineWriter<'_>,
    ) -> io::Result<StoredSnapshot> {
        let snapshot = &frame.snapshot;
        let before = std::mem::replace(&mut self.security_before, Arc::clone(&snapshot.security));
        let repeated_security = RepeatedSecurityLists::between(&snapshot.security, &before);
        let share_groups = snapshot.share_groups.iter();
        let share_groups = share_groups.map(|group| self.index_share_group(group, lines));
        Ok(StoredSnapshot {
            share_groups: share_groups.collect::<io::Result<_>>()?,
            repeated_security,
            at: frame.at,
            seen: frame.seen,
            unseen_before: frame.unseen_before,
            settings: self.index_of(&frame.settings, RecordingLine::Settings, lines)?,
            topics: self.index_all(&snapshot.topics, RecordingLine::Topic, lines)?,
            groups: self.index_all(&snapshot.groups, RecordingLine::Group, lines)?,
            lanes: self.index_all(&snapshot.lanes, RecordingLine::Lane, lines)?,
            record: self.index_optional(&snapshot.record, RecordingLine::Record, lines)?,
            segment: self.index_optional(&snapshot.segment, RecordingLine::Segment, lines)?,
            files: self.index_optional(&snapshot.files, RecordingLine::Files, lines)?,
            rest: ClusterSnapshot {
                topics: Vec::new(),
                groups: Vec::new(),
                share_groups: Vec::new(),
                lanes: Vec::new(),
                record: None,
                segment: None,
                files: None,
                // The format has no shared parts for these two, and they are too large to repeat in every snapshot.
                registry: None,
                record_fields: None,
                traffic: only_findings(snapshot.traffic.as_deref(), None),
                security: repeated_security.leave_out(&snapshot.security),
                ..snapshot.clone()
            },
        })
    }
}

/// What has been read so far.
#[derive(Default)]
struct RecordingLoader {
    recording: SnapshotRecording,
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
    fn read_lines(&mut self, mut from: impl BufRead) -> Result<(), RecordingError> {
        let mut text = Vec::new();
        for line in 1.. {
            text.clear();
            let snapshots = self.recording.len();
            let read = from
                .by_ref()
                .take(MAX_LINE_BYTES)
                .read_until(b'\n', &mut text);
            let damaged = |why: String| RecordingError::Damaged {
                line,
                pictures: snapshots,
                why: one_line(&why).chars().take(MAX_ERROR_CHARS).collect(),
            };
            match read {
                Ok(0) => break,
                Ok(_) if text.ends_with(b"\n") => {}
                Ok(read) if read as u64 == MAX_LINE_BYTES => {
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
            self.add_line(parsed).map_err(damaged)?;
            // A part that snapshots have only alternately is measured each time, which is slow, so this limit also
            // bounds the time.
            if self.bytes.max(self.recording.bytes()) > MAX_LOADED_BYTES {
                return Err(RecordingError::TooLarge {
                    pictures: snapshots,
                });
            }
        }
        Ok(())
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
            RecordingLine::Topic(topic) => self.add_topic(topic),
            RecordingLine::Group(group) => self.groups.push(group),
            RecordingLine::SharePartition(partition) => self.share_partitions.push(partition),
            RecordingLine::ShareGroup(group, numbers) => {
                return self.add_share_group(*group, &numbers);
            }
            RecordingLine::Lane(lane) => self.lanes.push(lane),
            RecordingLine::Record(record) => self.records.push(record),
            RecordingLine::Segment(segment) => self.segments.push(segment),
            RecordingLine::Files(files) => self.files.push(files),
            RecordingLine::Picture(snapshot) => return self.add_snapshot(*snapshot),
        }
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

    fn add_snapshot(&mut self, snapshot: StoredSnapshot) -> Result<(), String> {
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
        let rest = ClusterSnapshot {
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
            // The recording stores events once, and no search results.
            events: Vec::new(),
            browse: None,
            record_labels: Vec::new(),
            registry: None,
            record_fields: None,
            traffic: only_findings(snapshot.rest.traffic.as_deref(), traffic_before),
            ..snapshot.rest
        };
        let own_bytes = memory_size::of_own(&rest);
        self.bytes += own_bytes;
        self.recording.add(RecordedFrame {
            at: snapshot.at,
            seen: snapshot.seen,
            unseen_before: snapshot.unseen_before,
            settings: resolve(&self.settings, snapshot.settings, "list of settings")?,
            snapshot: rest,
            own_bytes,
        });
        Ok(())
    }
}

fn is_valid_time(time: Time) -> bool {
    (Time(0)..=MAX_TIME).contains(&time)
}

fn resolve<T>(parts: &[Arc<T>], number: usize, what: &str) -> Result<Arc<T>, String> {
    let part = parts.get(number).cloned();
    part.ok_or_else(|| format!("a snapshot has {what} {number}, which does not exist"))
}

/// Resolves at most `max` indexes and rejects duplicates, because a snapshot is measured part by part.
fn resolve_all<T>(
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

fn resolve_optional<T>(
    parts: &[Arc<T>],
    number: Option<usize>,
    what: &str,
) -> Result<Option<Arc<T>>, String> {
    number
        .map(|number| resolve(parts, number, what))
        .transpose()
}
