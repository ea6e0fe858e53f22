//! Bytes of a file, piece by piece → records.

use std::collections::VecDeque;

use encoding_rs::{Encoding, X_USER_DEFINED};
use klar_inspect::FileReading;

use super::dumps;
use super::encoding::Decoding;
use super::json::{self, Values};
use super::lines::{self, Line, Lines};
use super::meaning::Meaning;
use super::rows::{Row, Rows, Step};
use super::sample::{Found, find_out};
use super::table::{Kind, Layout};
use super::{FileRecord, SAMPLE_BYTES, Wrong, excerpt};

/// Rows below the records that are kept until the file ends.
const MOST_BELOW: usize = 20;

/// Reads a file piece by piece, in memory that does not grow with it.
pub struct RecordReader {
    reading: FileReading,
    /// The first bytes, until they suffice to see where records begin.
    beginning: Vec<u8>,
    is_finished: bool,
    stream: Option<Stream>,
    failure: Option<Wrong>,
    has_failed: bool,
}

impl RecordReader {
    /// `reading` as [`super::sample`] gave it.
    pub fn new(reading: &FileReading) -> RecordReader {
        RecordReader {
            reading: reading.clone(),
            beginning: Vec::new(),
            is_finished: false,
            stream: None,
            failure: None,
            has_failed: false,
        }
    }

    /// Takes the next piece. Call [`RecordReader::next`] until `None` before the following one: pieces that are not read
    /// yet stay in memory.
    pub fn feed(&mut self, bytes: &[u8]) {
        let mut rest = bytes;
        if self.stream.is_none() && self.failure.is_none() && !self.has_failed {
            let room = SAMPLE_BYTES - self.beginning.len();
            let (first, after) = rest.split_at(rest.len().min(room));
            self.beginning.extend_from_slice(first);
            rest = after;
            if self.beginning.len() == SAMPLE_BYTES {
                self.open(false);
            }
        }
        if let Some(stream) = &mut self.stream {
            stream.feed(rest, false);
        }
    }

    /// No more comes.
    pub fn finish(&mut self) {
        if std::mem::replace(&mut self.is_finished, true) {
            return;
        }
        if self.stream.is_none() && self.failure.is_none() && !self.has_failed {
            self.open(true);
        }
        if let Some(stream) = &mut self.stream {
            stream.feed(&[], true);
        }
    }

    /// Reads what a sample has, which may be shorter than [`SAMPLE_BYTES`] although the file goes on.
    pub(super) fn of_sample(found: Found, beginning: &[u8], is_whole: bool) -> RecordReader {
        let mut reader = RecordReader::new(&found.reading);
        let mut stream = Stream::new(found.encoding, found.source);
        stream.feed(beginning, is_whole);
        (reader.stream, reader.is_finished) = (Some(stream), is_whole);
        reader
    }

    /// Reads a file whose format is not detected.
    pub(super) fn of_source(encoding: &'static Encoding, source: Source) -> RecordReader {
        RecordReader {
            stream: Some(Stream::new(encoding, source)),
            ..RecordReader::new(&FileReading::default())
        }
    }

    fn open(&mut self, is_whole: bool) {
        let beginning = std::mem::take(&mut self.beginning);
        match find_out("", &beginning, is_whole, &self.reading) {
            Ok(found) => {
                let mut stream = Stream::new(found.encoding, found.source);
                stream.feed(&beginning, false);
                self.stream = Some(stream);
            }
            Err(wrong) => self.failure = Some(wrong),
        }
    }

    /// The next record, or what cannot become one. `None`: feed more, or the file has ended.
    ///
    /// After something wrong the next records follow, unless [`RecordReader::has_failed`].
    #[expect(clippy::should_implement_trait, reason = "`None` is not the end")]
    pub fn next(&mut self) -> Option<Result<FileRecord, Wrong>> {
        if self.has_failed {
            return None;
        }
        if let Some(wrong) = self.failure.take() {
            self.has_failed = true;
            return Some(Err(wrong));
        }
        let stream = self.stream.as_mut()?;
        let next = stream.next();
        self.has_failed = stream.is_lost();
        if stream.keeps_bytes {
            return next.map(|record| record.map(dumps::with_original_bytes));
        }
        next
    }

    /// Whether it met something after which nothing can be read, such as a quote that is never closed.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// What it left out below the records, such as a row of totals, and what it took although it may be one: as sentences.
    pub fn left_out(&self) -> &[String] {
        match &self.stream {
            Some(stream) => stream.source.left_out(),
            None => &[],
        }
    }
}

struct Stream {
    decoding: Decoding,
    /// Whether the text stands for bytes one by one, which the records get back.
    keeps_bytes: bool,
    /// Text that is not read yet, from `at` on.
    text: String,
    at: usize,
    malformed: Option<Wrong>,
    is_malformed: bool,
    is_finished: bool,
    source: Source,
}

impl Stream {
    fn new(encoding: &'static Encoding, source: Source) -> Stream {
        Stream {
            decoding: Decoding::new(encoding),
            keeps_bytes: encoding == X_USER_DEFINED,
            text: String::new(),
            at: 0,
            malformed: None,
            is_malformed: false,
            is_finished: false,
            source,
        }
    }

    fn is_lost(&self) -> bool {
        self.source.is_lost() || (self.is_malformed && self.malformed.is_none())
    }

    fn feed(&mut self, bytes: &[u8], is_last: bool) {
        self.text.drain(..std::mem::take(&mut self.at));
        if self.is_malformed || self.source.is_lost() {
            return;
        }
        if let Err(wrong) = self.decoding.decode(bytes, is_last, &mut self.text) {
            (self.malformed, self.is_malformed) = (Some(wrong), true);
        }
        self.is_finished = is_last;
    }

    fn next(&mut self) -> Option<Result<FileRecord, Wrong>> {
        if let Source::Table(table) = &mut self.source
            && let Some(next) = table.next_waiting()
        {
            return Some(next);
        }
        loop {
            if self.at < self.text.len() {
                let (used, found) = self.source.read(&self.text[self.at..]);
                self.at += used;
                match found {
                    Some(found) => return Some(found),
                    None => continue,
                }
            }
            (self.at, self.text) = (0, String::new());
            if let Some(wrong) = self.malformed.take() {
                return Some(Err(wrong.at(self.source.line())));
            }
            return if self.is_finished && !self.is_malformed {
                self.source.finish()
            } else {
                None
            };
        }
    }
}

type Next = Option<Result<FileRecord, Wrong>>;

/// Text → records, by format.
pub enum Source {
    Table(Box<Table>),
    /// A value in each line.
    JsonLines(Lines, Meaning),
    /// Values whose lines break anywhere.
    Json(Values, Meaning),
    Lines(Lines),
    /// Each line is a value as it stands, even one that klar's export would have written for another value.
    VerbatimLines(Lines),
}

impl Source {
    fn read(&mut self, text: &str) -> (usize, Next) {
        match self {
            Source::Table(table) => table.read(text),
            Source::JsonLines(lines, meaning) => {
                let (used, line) = lines.read(text);
                (used, line.and_then(|line| of_json_line(line, meaning)))
            }
            Source::Json(values, meaning) => {
                let (used, value) = values.read(text);
                (used, value.map(|value| of_json(value?, meaning)))
            }
            Source::Lines(lines) => {
                let (used, line) = lines.read(text);
                (used, line.and_then(|line| of_line(line, lines::value_of)))
            }
            Source::VerbatimLines(lines) => {
                let (used, line) = lines.read(text);
                (
                    used,
                    line.and_then(|line| of_line(line, |text| Some(text.into_bytes()))),
                )
            }
        }
    }

    fn finish(&mut self) -> Next {
        match self {
            Source::Table(table) => table.finish(),
            Source::JsonLines(lines, meaning) => lines
                .finish()
                .and_then(|line| of_json_line(Ok(line), meaning)),
            Source::Json(values, meaning) => values.finish().map(|value| of_json(value?, meaning)),
            Source::Lines(lines) => lines
                .finish()
                .and_then(|line| of_line(Ok(line), lines::value_of)),
            Source::VerbatimLines(lines) => lines
                .finish()
                .and_then(|line| of_line(Ok(line), |text| Some(text.into_bytes()))),
        }
    }

    fn line(&self) -> u64 {
        match self {
            Source::Table(table) => table.rows.line(),
            Source::JsonLines(lines, _) | Source::Lines(lines) | Source::VerbatimLines(lines) => {
                lines.line()
            }
            Source::Json(values, _) => values.line(),
        }
    }

    fn is_lost(&self) -> bool {
        match self {
            Source::Table(table) => table.rows.is_lost(),
            Source::JsonLines(..) | Source::Lines(_) | Source::VerbatimLines(_) => false,
            Source::Json(values, _) => values.is_lost(),
        }
    }

    fn left_out(&self) -> &[String] {
        match self {
            Source::Table(table) => &table.left_out,
            _ => &[],
        }
    }
}

/// The rows of a table, from where its records begin.
pub struct Table {
    rows: Rows,
    separator: char,
    /// Rows that were read and not looked at yet.
    unseen: VecDeque<Row>,
    /// The first line whose quotes join lines that each look like a row.
    joined: Option<u64>,
    layout: Layout,
    meaning: Meaning,
    /// Rows that are no records if none follows them.
    below: VecDeque<Row>,
    /// How many of them turned out to be records.
    waiting: usize,
    left_out: Vec<String>,
}

impl Table {
    pub fn new(separator: u8, layout: Layout, meaning: Meaning) -> Table {
        Table {
            rows: Rows::new(separator),
            separator: char::from(separator),
            unseen: VecDeque::new(),
            joined: None,
            layout,
            meaning,
            below: VecDeque::new(),
            waiting: 0,
            left_out: Vec::new(),
        }
    }

    fn read(&mut self, text: &str) -> (usize, Next) {
        let (used, step) = self.rows.read(text);
        (used, self.take(step))
    }

    fn finish(&mut self) -> Next {
        let step = self.rows.finish();
        let next = self.take(step);
        if next.is_none() {
            for row in self.below.drain(..) {
                let text = row.fields().find(|field| !field.is_empty());
                let text = excerpt(text.unwrap_or_default());
                let note = format!(
                    "Line {} is below the records and is left out: `{text}`.",
                    row.line
                );
                self.left_out.push(note);
            }
            if let Some(line) = self.layout.total.take() {
                let note = "reads like totals, but becomes a record.";
                self.left_out.push(format!("Line {line} {note}"));
            }
            if let Some((count, line)) = self.layout.repeated_headers.take() {
                let note = format!("Line {line} repeats the column names and is left out");
                self.left_out.push(match count {
                    1 => format!("{note}."),
                    _ => format!("{note}; {count} lines do."),
                });
            }
            if let Some(line) = self.joined.take() {
                let note = match self.separator {
                    '\t' => {
                        "is read as text, because each line up to the next quote is a whole row"
                    }
                    _ => {
                        "joins lines into one record, although each of them looks like a whole row"
                    }
                };
                self.left_out
                    .push(format!("A quote in line {line} {note}."));
            }
        }
        next
    }

    fn take(&mut self, step: Step) -> Next {
        let row = match step {
            Step::More => return None,
            Step::Wrong(wrong) => return Some(Err(wrong)),
            Step::Row(row) => row,
        };
        let lines = (!self.layout.is_export).then(|| row.split_into_lines(self.separator));
        let Some(lines) = lines.flatten() else {
            return self.take_row(row);
        };
        self.joined.get_or_insert(row.line);
        // Many programs that write tabs never quote. With other separators, quotes mean what RFC 4180 says.
        if self.separator != '\t' {
            return self.take_row(row);
        }
        self.unseen.extend(lines);
        self.next_waiting()
    }

    fn take_row(&mut self, row: Row) -> Next {
        match self.layout.take(&row) {
            Kind::Nothing => None,
            Kind::Below if self.below.len() < MOST_BELOW => {
                self.below.push_back(row);
                None
            }
            Kind::Record if self.below.is_empty() => Some(self.record(&row)),
            Kind::Record | Kind::Below => {
                // What stood between records is one, too.
                self.below.push_back(row);
                self.waiting = self.below.len();
                self.next_waiting()
            }
        }
    }

    /// The next of the rows that turned out to be records.
    fn next_waiting(&mut self) -> Next {
        while self.waiting == 0 {
            let row = self.unseen.pop_front()?;
            if let Some(next) = self.take_row(row) {
                return Some(next);
            }
        }
        self.waiting -= 1;
        let row = self.below.pop_front()?;
        Some(self.record(&row))
    }

    fn record(&self, row: &Row) -> Result<FileRecord, Wrong> {
        let width = self.meaning.parts.len();
        let mut more = row.fields().skip(width);
        if let Some(more) = more.find(|field| !field.is_empty()) {
            let why = format!(
                "is a field too many: the row has {}, and there are {width} columns",
                row.width()
            );
            let remedy = "put fields that hold the separator in quotes";
            return Err(Wrong::new(more, why, remedy).at(row.line));
        }
        let mut draft = self.meaning.draft(row.line);
        for at in 0..width {
            draft
                .field(at, row.field(at))
                .map_err(|wrong| wrong.at(row.line))?;
        }
        draft.finish()
    }
}

fn of_json_line(line: Result<Line, Wrong>, meaning: &Meaning) -> Next {
    match line {
        Err(wrong) => Some(Err(wrong)),
        Ok((_, line)) if line.trim().is_empty() => None,
        // Lines cut out of an array keep their commas.
        Ok((number, line)) => {
            let line = line.trim_end().trim_end_matches(',').to_owned();
            Some(of_json((number, line), meaning))
        }
    }
}

pub fn of_json((line, text): (u64, String), meaning: &Meaning) -> Result<FileRecord, Wrong> {
    json::check(&text, line)?;
    let text = text.trim();
    let mut draft = meaning.draft(line);
    if text.starts_with('{') {
        let members = json::members(text);
        for (at, (name, value)) in members.iter().enumerate() {
            let member = draft.member(at, name, value);
            member.map_err(|wrong| wrong.at(line))?;
        }
        draft.end_object(members.is_empty());
    } else {
        draft.value(text)
    }
    draft.finish()
}

fn of_line(line: Result<Line, Wrong>, value_of: impl Fn(String) -> Option<Vec<u8>>) -> Next {
    let (line, text) = match line {
        Ok(line) => line,
        Err(wrong) => return Some(Err(wrong)),
    };
    if text.is_empty() {
        return None;
    }
    Some(Ok(FileRecord {
        value: value_of(text),
        line,
        ..FileRecord::default()
    }))
}
