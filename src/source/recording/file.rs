//! One file of a recording.
//!
//! ```text
//! "klar rec"  version, u32 LE  zstd frame with checksum: one JSON value a line
//! ```
//!
//! A line is a part, such as a topic at some moment, or a picture that names its parts by their numbers: parts that
//! pictures share are written once and shared again when they are read. A part comes before the first picture that has it.
//! Reading trusts nothing: not the order, not the numbers, not the size. A damaged file is shown up to the first damage.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _, Write};
use std::path::Path;
use std::sync::Arc;

use klar_base::ids::Time;
use klar_inspect::{
    BrokerFiles, ClusterSnapshot, Event, GroupSnapshot, Lane, RecordAnswer, SegmentDetail,
    TopicSnapshot, one_line,
};
use serde::{Deserialize, Serialize};

use super::{KEPT_BYTES, Moment, Recording, Settings, weight};

/// What a recording begins with.
const MAGIC: &[u8; 8] = b"klar rec";
/// The format that is written. Earlier ones are read, too.
const VERSION: u32 = 1;
/// zstd's usual level: pictures repeat each other, so a higher one gains little.
const LEVEL: i32 = 3;
/// The most that zstd may look back, as a power of two: more memory than that is not given to a file.
const WINDOW_LOG: u32 = 23;
/// Bytes of one line: a topic with thousands of partitions, or a record of some MiB.
const LINE_BYTES: u64 = 64 * 1024 * 1024;
/// Memory that a recording may take once it is read. One that klar has written takes half of it.
const READ_BYTES: usize = 2 * KEPT_BYTES;
/// The last moment a recording may show: the end of the year 9999.
const LAST: Time = Time(253_402_300_799_999_999);
/// The most that an offset or a time may be, and the least below 0: sums and differences of a few stay numbers.
const FURTHEST: u64 = i64::MAX.unsigned_abs() / 4;
/// Topics of one picture: a cluster has no more partitions.
const TOPICS: usize = 100_000;
/// Consumer groups of one picture.
const GROUPS: usize = 100_000;
/// Partitions whose records one picture shows: a window has room for some dozens.
const LANES: usize = 4_096;
/// Characters that are told of what is wrong in a line: it may quote all of it.
const WHY_CHARS: usize = 200;

/// Why a file cannot be shown.
#[derive(Debug, thiserror::Error)]
pub enum RecordingError {
    #[error("{0}")]
    Unreadable(io::Error),
    #[error("it is not a recording of klar")]
    Foreign,
    #[error(
        "a newer klar wrote it: its format has number {0}, and this klar reads up to {VERSION}"
    )]
    Newer(u32),
    #[error(
        "it ends too early, after {pictures} pictures: it was not written or copied to its end"
    )]
    Cut { pictures: usize },
    #[error("it is damaged in line {line}, after {pictures} pictures: {why}")]
    Damaged {
        line: u64,
        pictures: usize,
        why: String,
    },
    #[error(
        "after {pictures} pictures it takes more than the {} MiB of memory that a recording may take",
        READ_BYTES / 1024 / 1024
    )]
    TooLarge { pictures: usize },
    #[error("there is no picture in it")]
    Empty,
}

impl RecordingError {
    /// What comes before it is as it was written.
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
enum Line {
    Event(Arc<Event>),
    Settings(Arc<Vec<Settings>>),
    Topic(Arc<TopicSnapshot>),
    Group(Arc<GroupSnapshot>),
    Lane(Arc<Lane>),
    Record(Arc<RecordAnswer>),
    Segment(Arc<SegmentDetail>),
    Files(Arc<BrokerFiles>),
    Picture(Box<Picture>),
}

/// A picture whose parts are numbers: the place of each among the parts of its kind.
#[derive(Serialize, Deserialize)]
struct Picture {
    at: Time,
    seen: Time,
    unseen_before: bool,
    settings: usize,
    topics: Vec<usize>,
    groups: Vec<usize>,
    lanes: Vec<usize>,
    record: Option<usize>,
    segment: Option<usize>,
    files: Option<usize>,
    rest: ClusterSnapshot,
}

impl Recording {
    /// Writes everything that is kept.
    pub fn write(&self, to: impl Write) -> io::Result<()> {
        let mut to = to;
        to.write_all(MAGIC)?;
        to.write_all(&VERSION.to_le_bytes())?;
        let mut zstd = zstd::Encoder::new(to, LEVEL)?;
        zstd.include_checksum(true)?;
        let mut lines = Lines {
            to: io::BufWriter::new(zstd),
        };
        for event in &self.events {
            lines.write(&Line::Event(Arc::clone(event)))?;
        }
        let mut parts = Numbers::default();
        for moment in self.moments() {
            let picture = parts.picture(moment, &mut lines)?;
            lines.write(&Line::Picture(Box::new(picture)))?;
        }
        let zstd = lines
            .to
            .into_inner()
            .map_err(io::IntoInnerError::into_error)?;
        zstd.finish()?.flush()
    }

    /// Reads what [`Recording::write`] wrote, of a damaged file what comes before: see [`Recording::damage`].
    ///
    /// # Errors
    /// Says what is wrong with the file and where. It takes no more memory than a recording may, whatever is in it.
    pub fn open(path: &Path) -> Result<Recording, RecordingError> {
        let file = File::open(path).map_err(RecordingError::Unreadable)?;
        Recording::read(BufReader::new(file))
    }

    /// The same from anywhere.
    pub fn read(mut from: impl BufRead) -> Result<Recording, RecordingError> {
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
        let mut reading = Reading::default();
        let read = reading.all(BufReader::new(zstd));
        let mut recording = reading.recording;
        match read {
            Err(error) if recording.is_empty() || !error.is_damage() => return Err(error),
            Err(error) => recording.damage = Some(error.to_string()),
            Ok(()) if recording.is_empty() => return Err(RecordingError::Empty),
            Ok(()) => {}
        }
        Ok(recording)
    }
}

struct Lines<W: Write> {
    to: W,
}

impl<W: Write> Lines<W> {
    fn write(&mut self, line: &Line) -> io::Result<()> {
        serde_json::to_writer(&mut self.to, line)?;
        self.to.write_all(b"\n")
    }
}

/// The numbers of the parts that are written, by where they are in memory: all of them stay there meanwhile.
#[derive(Default)]
struct Numbers {
    numbers: HashMap<usize, usize>,
    /// How many there are of each kind.
    counts: HashMap<&'static str, usize>,
}

impl Numbers {
    /// A part's number; the first time, the part is written.
    fn of<T, W: Write>(
        &mut self,
        part: &Arc<T>,
        line: fn(Arc<T>) -> Line,
        lines: &mut Lines<W>,
    ) -> io::Result<usize> {
        let place = Arc::as_ptr(part).addr();
        if let Some(number) = self.numbers.get(&place) {
            return Ok(*number);
        }
        let count = self.counts.entry(std::any::type_name::<T>()).or_default();
        let number = *count;
        *count += 1;
        self.numbers.insert(place, number);
        lines.write(&line(Arc::clone(part)))?;
        Ok(number)
    }

    fn all<T, W: Write>(
        &mut self,
        parts: &[Arc<T>],
        line: fn(Arc<T>) -> Line,
        lines: &mut Lines<W>,
    ) -> io::Result<Vec<usize>> {
        let numbers = parts.iter().map(|part| self.of(part, line, lines));
        numbers.collect()
    }

    fn one<T, W: Write>(
        &mut self,
        part: &Option<Arc<T>>,
        line: fn(Arc<T>) -> Line,
        lines: &mut Lines<W>,
    ) -> io::Result<Option<usize>> {
        let part = part.as_ref();
        part.map(|part| self.of(part, line, lines)).transpose()
    }

    fn picture<W: Write>(&mut self, moment: &Moment, lines: &mut Lines<W>) -> io::Result<Picture> {
        let picture = &moment.picture;
        Ok(Picture {
            at: moment.at,
            seen: moment.seen,
            unseen_before: moment.unseen_before,
            settings: self.of(&moment.settings, Line::Settings, lines)?,
            topics: self.all(&picture.topics, Line::Topic, lines)?,
            groups: self.all(&picture.groups, Line::Group, lines)?,
            lanes: self.all(&picture.lanes, Line::Lane, lines)?,
            record: self.one(&picture.record, Line::Record, lines)?,
            segment: self.one(&picture.segment, Line::Segment, lines)?,
            files: self.one(&picture.files, Line::Files, lines)?,
            rest: ClusterSnapshot {
                topics: Vec::new(),
                groups: Vec::new(),
                lanes: Vec::new(),
                record: None,
                segment: None,
                files: None,
                ..picture.clone()
            },
        })
    }
}

/// What has been read so far.
#[derive(Default)]
struct Reading {
    recording: Recording,
    settings: Vec<Arc<Vec<Settings>>>,
    topics: Vec<Arc<TopicSnapshot>>,
    /// The newest of each name: most of its configurations are those of the one before.
    newest: BTreeMap<String, Arc<TopicSnapshot>>,
    groups: Vec<Arc<GroupSnapshot>>,
    lanes: Vec<Arc<Lane>>,
    records: Vec<Arc<RecordAnswer>>,
    segments: Vec<Arc<SegmentDetail>>,
    files: Vec<Arc<BrokerFiles>>,
    /// Memory of all that, whether or not a picture has it.
    bytes: usize,
}

impl Reading {
    fn all(&mut self, mut from: impl BufRead) -> Result<(), RecordingError> {
        let mut text = Vec::new();
        for line in 1.. {
            text.clear();
            let pictures = self.recording.len();
            let read = from.by_ref().take(LINE_BYTES).read_until(b'\n', &mut text);
            let damaged = |why: String| RecordingError::Damaged {
                line,
                pictures,
                why: one_line(&why).chars().take(WHY_CHARS).collect(),
            };
            match read {
                Ok(0) => break,
                Ok(_) if text.ends_with(b"\n") => {}
                Ok(read) if read as u64 == LINE_BYTES => {
                    return Err(RecordingError::TooLarge { pictures });
                }
                Ok(_) => return Err(RecordingError::Cut { pictures }),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    return Err(RecordingError::Cut { pictures });
                }
                Err(error) => return Err(damaged(error.to_string())),
            }
            let parsed = serde_json::from_slice(&text);
            let parsed = parsed.map_err(|error| damaged(error.to_string()))?;
            self.take(parsed).map_err(damaged)?;
            // A part that pictures take turns to have is weighed each time, and that takes time.
            if self.bytes.max(self.recording.bytes()) > READ_BYTES {
                return Err(RecordingError::TooLarge { pictures });
            }
        }
        Ok(())
    }

    fn take(&mut self, line: Line) -> Result<(), String> {
        if weight::furthest(&line) > FURTHEST {
            return Err("it has an offset or a time that cannot be".to_owned());
        }
        self.bytes += match &line {
            // They are weighed where they are taken.
            Line::Topic(_) | Line::Picture(_) => 0,
            Line::Event(event) => weight::of(&**event),
            Line::Settings(settings) => weight::of(&**settings),
            Line::Group(group) => weight::of(&**group),
            Line::Lane(lane) => weight::of(&**lane),
            Line::Record(record) => weight::of(&**record),
            Line::Segment(segment) => weight::of(&**segment),
            Line::Files(files) => weight::of(&**files),
        };
        match line {
            Line::Event(event) => return self.take_event(event),
            Line::Settings(settings) => self.settings.push(settings),
            Line::Topic(topic) => self.take_topic(topic),
            Line::Group(group) => self.groups.push(group),
            Line::Lane(lane) => self.lanes.push(lane),
            Line::Record(record) => self.records.push(record),
            Line::Segment(segment) => self.segments.push(segment),
            Line::Files(files) => self.files.push(files),
            Line::Picture(picture) => return self.take_picture(*picture),
        }
        Ok(())
    }

    fn take_event(&mut self, event: Arc<Event>) -> Result<(), String> {
        let last = self.recording.events.back().map_or(0, |last| last.number);
        if event.number <= last {
            return Err(format!("event {} comes after event {last}", event.number));
        }
        if !is_time(event.time) {
            return Err(format!("event {} has a time that cannot be", event.number));
        }
        self.recording.take_events(&[event]);
        Ok(())
    }

    fn take_topic(&mut self, mut topic: Arc<TopicSnapshot>) {
        let before = self.newest.get(&topic.name);
        if let Some(before) = before.filter(|before| before.configs == topic.configs) {
            Arc::make_mut(&mut topic).configs = Arc::clone(&before.configs);
        }
        self.bytes += weight::of_topic(&topic, before.map(AsRef::as_ref));
        self.newest.insert(topic.name.clone(), Arc::clone(&topic));
        self.topics.push(topic);
    }

    fn take_picture(&mut self, picture: Picture) -> Result<(), String> {
        let last = self.recording.moments().next_back();
        let after = last.map_or(Time(0), |last| last.at);
        let times = [picture.at, picture.seen, picture.rest.time];
        if picture.at <= after || !times.into_iter().all(is_time) {
            return Err("a picture has a time that cannot be".to_owned());
        }
        let rest = ClusterSnapshot {
            topics: all(&self.topics, &picture.topics, TOPICS, "topic")?,
            groups: all(&self.groups, &picture.groups, GROUPS, "group")?,
            lanes: all(&self.lanes, &picture.lanes, LANES, "lane")?,
            record: one(&self.records, picture.record, "record")?,
            segment: one(&self.segments, picture.segment, "segment")?,
            files: one(&self.files, picture.files, "directory")?,
            // The recording has them once, and no searches.
            events: Vec::new(),
            browse: None,
            ..picture.rest
        };
        let own_bytes = weight::of_own(&rest);
        self.bytes += own_bytes;
        self.recording.add(Moment {
            at: picture.at,
            seen: picture.seen,
            unseen_before: picture.unseen_before,
            settings: get(&self.settings, picture.settings, "list of settings")?,
            picture: rest,
            own_bytes,
        });
        Ok(())
    }
}

fn is_time(time: Time) -> bool {
    (Time(0)..=LAST).contains(&time)
}

fn get<T>(parts: &[Arc<T>], number: usize, what: &str) -> Result<Arc<T>, String> {
    let part = parts.get(number).cloned();
    part.ok_or_else(|| format!("a picture has {what} {number}, which is not there"))
}

/// So many parts at most, and each once: a picture is weighed part by part.
fn all<T>(
    parts: &[Arc<T>],
    numbers: &[usize],
    most: usize,
    what: &str,
) -> Result<Vec<Arc<T>>, String> {
    let count = numbers.len();
    if count > most {
        return Err(format!("a picture has {count} {what}s, more than {most}"));
    }
    let mut known = BTreeSet::new();
    if let Some(twice) = numbers.iter().find(|number| !known.insert(**number)) {
        return Err(format!("a picture has {what} {twice} twice"));
    }
    let all = numbers.iter().map(|number| get(parts, *number, what));
    all.collect()
}

fn one<T>(parts: &[Arc<T>], number: Option<usize>, what: &str) -> Result<Option<Arc<T>>, String> {
    number.map(|number| get(parts, number, what)).transpose()
}
