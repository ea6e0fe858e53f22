//! Reads records from a file's bytes, chunk by chunk.

use std::collections::VecDeque;

use encoding_rs::{Encoding, X_USER_DEFINED};
use klar_model::{ColumnUse, FileReadSettings};

use super::csv_rows::{DelimitedRow, RowReadResult, RowSplitter};
use super::dumps;
use super::encoding::StreamDecoder;
use super::json::{self, JsonSplitter, RawJsonValue};
use super::lines::{self, LineSplitter, NumberedLine, PLACEHOLDER_LINE};
use super::mapping::ColumnMapping;
use super::sample::DetectedFormat;
use super::scan::FileScan;
use super::table_layout::{DelimitedRowKind, TableLayout};
use super::{FileInput, FileRecord, RecordFormatError, SAMPLE_BYTES, SchemaFieldNames, excerpt};

/// The most possible footer rows that are held back until the file ends.
const MAX_FOOTER_ROWS: usize = 20;

/// Reads a file in chunks, with memory that does not grow with its size.
pub struct RecordReader {
    settings: FileReadSettings,
    /// The first bytes, until they suffice to see where records begin.
    beginning: Vec<u8>,
    is_finished: bool,
    stream: Option<DecodedRecordStream>,
    failure: Option<RecordFormatError>,
    has_failed: bool,
}

impl RecordReader {
    /// Creates a reader with the settings that [`FileInput::sample`] returned.
    pub fn new(reading: &FileReadSettings) -> RecordReader {
        RecordReader {
            settings: reading.clone(),
            beginning: Vec::new(),
            is_finished: false,
            stream: None,
            failure: None,
            has_failed: false,
        }
    }

    /// Adds the next chunk. Call [`RecordReader::next`] until it returns `None` before adding another, because unread
    /// chunks stay in memory.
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

    /// Marks the end of the file.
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

    /// Reads a sample, which may be shorter than [`SAMPLE_BYTES`] even if the file continues.
    pub(super) fn from_sample(
        detected: DetectedFormat,
        beginning: &[u8],
        is_whole: bool,
    ) -> RecordReader {
        let mut reader = RecordReader::new(&FileReadSettings::default());
        let mut stream = DecodedRecordStream::new(detected.encoding, detected.parser);
        stream.feed(beginning, is_whole);
        (reader.stream, reader.is_finished) = (Some(stream), is_whole);
        reader
    }

    /// Reads a file with a given parser, without detection.
    pub(super) fn with_parser(encoding: &'static Encoding, parser: RecordParser) -> RecordReader {
        RecordReader {
            stream: Some(DecodedRecordStream::new(encoding, parser)),
            ..RecordReader::new(&FileReadSettings::default())
        }
    }

    fn open(&mut self, is_whole: bool) {
        let beginning = std::mem::take(&mut self.beginning);
        let schema = SchemaFieldNames::default();
        let input = FileInput::from_beginning("", &beginning, is_whole);
        match FileScan::new(input, &self.settings, &schema).and_then(|scan| scan.detect(&schema)) {
            Ok(detected) => {
                let mut stream = DecodedRecordStream::new(detected.encoding, detected.parser);
                stream.feed(&beginning, false);
                self.stream = Some(stream);
            }
            Err(error) => self.failure = Some(error),
        }
    }

    /// The next record or error. `None` means that more input is needed or the file has ended.
    ///
    /// Reading continues after an error, unless [`RecordReader::has_failed`] returns true.
    #[expect(clippy::should_implement_trait, reason = "`None` is not the end")]
    pub fn next(&mut self) -> Option<Result<FileRecord, RecordFormatError>> {
        if self.has_failed {
            return None;
        }
        if let Some(error) = self.failure.take() {
            self.has_failed = true;
            return Some(Err(error));
        }
        let stream = self.stream.as_mut()?;
        let next = stream.next();
        self.has_failed = stream.has_failed();
        if stream.keeps_bytes {
            return next.map(|record| record.map(dumps::with_original_bytes));
        }
        next
    }

    /// Whether an error has made the rest unreadable, such as a quote that is never closed.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// How many records have been left out so far with a [`PLACEHOLDER_LINE`].
    pub(super) fn placeholders(&self) -> u64 {
        match self.stream.as_ref().map(|stream| &stream.parser) {
            Some(RecordParser::JsonLines(lines, _)) => lines.placeholders,
            _ => 0,
        }
    }

    /// Notes about footer rows that were left out, such as totals, and about rows that were kept although they look
    /// like one.
    pub fn left_out(&self) -> &[String] {
        match &self.stream {
            Some(stream) => stream.parser.left_out(),
            None => &[],
        }
    }
}

struct DecodedRecordStream {
    decoder: StreamDecoder,
    /// Whether each character stands for one byte, which is restored in the records.
    keeps_bytes: bool,
    /// Text that is not read yet, from `at` on.
    text: String,
    at: usize,
    malformed: Option<RecordFormatError>,
    is_malformed: bool,
    is_finished: bool,
    parser: RecordParser,
}

impl DecodedRecordStream {
    fn new(encoding: &'static Encoding, parser: RecordParser) -> DecodedRecordStream {
        DecodedRecordStream {
            decoder: StreamDecoder::new(encoding),
            keeps_bytes: encoding == X_USER_DEFINED,
            text: String::new(),
            at: 0,
            malformed: None,
            is_malformed: false,
            is_finished: false,
            parser,
        }
    }

    fn has_failed(&self) -> bool {
        self.parser.has_failed() || (self.is_malformed && self.malformed.is_none())
    }

    fn feed(&mut self, bytes: &[u8], is_last: bool) {
        self.text.drain(..std::mem::take(&mut self.at));
        if self.is_malformed || self.parser.has_failed() {
            return;
        }
        if let Err(error) = self.decoder.decode(bytes, is_last, &mut self.text) {
            (self.malformed, self.is_malformed) = (Some(error), true);
        }
        self.is_finished = is_last;
    }

    fn next(&mut self) -> Option<Result<FileRecord, RecordFormatError>> {
        if let RecordParser::Table(table) = &mut self.parser
            && let Some(next) = table.next_waiting()
        {
            return Some(next);
        }
        loop {
            if self.at < self.text.len() {
                let (used, detected) = self.parser.read(&self.text[self.at..]);
                self.at += used;
                match detected {
                    Some(detected) => return Some(detected),
                    None => continue,
                }
            }
            (self.at, self.text) = (0, String::new());
            if let Some(error) = self.malformed.take() {
                return Some(Err(error.at(self.parser.line())));
            }
            return if self.is_finished && !self.is_malformed {
                self.parser.finish()
            } else {
                None
            };
        }
    }
}

type NextRecord = Option<Result<FileRecord, RecordFormatError>>;

/// Parses text into records, with one variant per format.
pub enum RecordParser {
    Table(Box<TableParser>),
    /// A value in each line.
    JsonLines(LineSplitter, ColumnMapping),
    /// JSON values that may span lines.
    Json(JsonSplitter, ColumnMapping),
    Lines(LineSplitter),
    /// Each line is taken literally, even if it starts with the marker of klar's exports.
    VerbatimLines(LineSplitter),
}

impl RecordParser {
    fn read(&mut self, text: &str) -> (usize, NextRecord) {
        match self {
            RecordParser::Table(table) => table.read(text),
            RecordParser::JsonLines(lines, mapping) => {
                let (used, line) = lines.read(text);
                if matches!(&line, Some(Ok((_, text))) if &**text == PLACEHOLDER_LINE) {
                    lines.placeholders += 1;
                }
                (
                    used,
                    line.and_then(|line| record_from_json_line(line, mapping)),
                )
            }
            RecordParser::Json(values, mapping) => {
                let (used, value) = values.read(text);
                (used, value.map(|value| record_from_value(value?, mapping)))
            }
            RecordParser::Lines(lines) => {
                let (used, line) = lines.read(text);
                (
                    used,
                    line.and_then(|line| record_from_line(line, lines::decode_value)),
                )
            }
            RecordParser::VerbatimLines(lines) => {
                let (used, line) = lines.read(text);
                (
                    used,
                    line.and_then(|line| record_from_line(line, |text| Some(text.into_bytes()))),
                )
            }
        }
    }

    fn finish(&mut self) -> NextRecord {
        match self {
            RecordParser::Table(table) => table.finish(),
            RecordParser::JsonLines(lines, mapping) => lines
                .finish()
                .and_then(|line| record_from_json_line(Ok(line), mapping)),
            RecordParser::Json(values, mapping) => values
                .finish()
                .map(|value| record_from_value(value?, mapping)),
            RecordParser::Lines(lines) => lines
                .finish()
                .and_then(|line| record_from_line(Ok(line), lines::decode_value)),
            RecordParser::VerbatimLines(lines) => lines
                .finish()
                .and_then(|line| record_from_line(Ok(line), |text| Some(text.into_bytes()))),
        }
    }

    fn line(&self) -> u64 {
        match self {
            RecordParser::Table(table) => table.rows.line(),
            RecordParser::JsonLines(lines, _)
            | RecordParser::Lines(lines)
            | RecordParser::VerbatimLines(lines) => lines.line(),
            RecordParser::Json(values, _) => values.line(),
        }
    }

    fn has_failed(&self) -> bool {
        match self {
            RecordParser::Table(table) => table.rows.has_failed(),
            RecordParser::JsonLines(..)
            | RecordParser::Lines(_)
            | RecordParser::VerbatimLines(_) => false,
            RecordParser::Json(values, _) => values.has_failed(),
        }
    }

    fn left_out(&self) -> &[String] {
        match self {
            RecordParser::Table(table) => &table.left_out,
            _ => &[],
        }
    }
}

/// Turns the rows of a table into records.
pub struct TableParser {
    rows: RowSplitter,
    separator: char,
    /// Rows that were read and not looked at yet.
    unseen: VecDeque<DelimitedRow>,
    /// The first line whose quotes join lines that each look like a row.
    joined: Option<u64>,
    /// The first line with a quoted field that has line breaks and tabs, and so may be short rows.
    doubtful: Option<u64>,
    layout: TableLayout,
    mapping: ColumnMapping,
    /// Whether spaces around fields only lay out the table. The header row decides, or else the first record.
    is_padded: Option<bool>,
    /// What the names of the columns and the punctuation add to a value.
    name_bytes: usize,
    /// Rows that are a footer unless more records follow.
    footer_rows: VecDeque<DelimitedRow>,
    /// How many of them turned out to be records.
    waiting: usize,
    left_out: Vec<String>,
}

impl TableParser {
    pub fn new(separator: u8, layout: TableLayout, mapping: ColumnMapping) -> TableParser {
        let names = mapping.columns.iter().map(|column| column.name.len());
        TableParser {
            name_bytes: names.map(|bytes| bytes + r#""":"","#.len()).sum::<usize>() + 1,
            rows: RowSplitter::new(separator),
            separator: char::from(separator),
            unseen: VecDeque::new(),
            joined: None,
            doubtful: None,
            is_padded: layout.header.as_ref().map(DelimitedRow::is_padded),
            layout,
            mapping,
            footer_rows: VecDeque::new(),
            waiting: 0,
            left_out: Vec::new(),
        }
    }

    fn read(&mut self, text: &str) -> (usize, NextRecord) {
        let (used, step) = self.rows.read(text);
        (used, self.take(step))
    }

    fn finish(&mut self) -> NextRecord {
        let step = self.rows.finish();
        let next = self.take(step);
        if next.is_none() {
            for row in self.footer_rows.drain(..) {
                let text = row.fields().find(|field| !field.is_empty());
                let text = excerpt(text.unwrap_or_default());
                let note = format!(
                    "Line {} comes after the records and is skipped: `{text}`.",
                    row.line
                );
                self.left_out.push(note);
            }
            if let Some(line) = self.layout.total.take() {
                let note = "looks like a totals row, but is imported as a record.";
                self.left_out.push(format!("Line {line} {note}"));
            }
            if let Some((count, line)) = self.layout.repeated_headers.take() {
                let note = format!("Line {line} repeats the column names and is skipped");
                self.left_out.push(match count {
                    1 => format!("{note}."),
                    _ => format!("{note} ({count} such lines)."),
                });
            }
            if let Some(line) = self.doubtful.take() {
                let note =
                    "joins lines with tabs into one field, because some of them are not whole rows";
                self.left_out
                    .push(format!("A quote in line {line} {note}."));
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

    fn take(&mut self, step: RowReadResult) -> NextRecord {
        let row = match step {
            RowReadResult::NeedsInput => return None,
            RowReadResult::Invalid(error) => return Some(Err(error)),
            RowReadResult::Row(row) => row,
        };
        let may_split = !self.layout.is_export || row.has_stray_quotes();
        let lines = may_split.then(|| row.split_into_lines(self.separator));
        let Some(lines) = lines.flatten() else {
            let has_rows = |field: &str| field.contains('\n') && field.contains('\t');
            if may_split && self.separator == '\t' && row.fields().any(has_rows) {
                self.doubtful.get_or_insert(row.line);
            }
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

    fn take_row(&mut self, row: DelimitedRow) -> NextRecord {
        match self.layout.classify(&row) {
            DelimitedRowKind::Ignored => None,
            DelimitedRowKind::Footer if self.footer_rows.len() < MAX_FOOTER_ROWS => {
                self.footer_rows.push_back(row);
                None
            }
            DelimitedRowKind::Record if self.footer_rows.is_empty() => {
                self.is_padded.get_or_insert_with(|| row.is_padded());
                Some(self.record(&row))
            }
            DelimitedRowKind::Record | DelimitedRowKind::Footer => {
                // Rows between records are records too.
                self.footer_rows.push_back(row);
                self.waiting = self.footer_rows.len();
                self.next_waiting()
            }
        }
    }

    /// The next of the rows that turned out to be records.
    fn next_waiting(&mut self) -> NextRecord {
        while self.waiting == 0 {
            let row = self.unseen.pop_front()?;
            if let Some(next) = self.take_row(row) {
                return Some(next);
            }
        }
        self.waiting -= 1;
        let row = self.footer_rows.pop_front()?;
        Some(self.record(&row))
    }

    fn record(&self, row: &DelimitedRow) -> Result<FileRecord, RecordFormatError> {
        let width = self.mapping.columns.len();
        let mut more = row.fields().skip(width);
        if let Some(more) = more.find(|field| !field.is_empty()) {
            let why = format!(
                "is an extra field: the row has {}, but there are {width} columns",
                row.width()
            );
            let remedy = "quote fields that contain the separator";
            return Err(RecordFormatError::new(more, why, remedy).at(row.line));
        }
        let mut builder = self
            .mapping
            .builder(row.line, row.text_bytes() + self.name_bytes);
        for at in 0..width {
            if let Some(text) = self.spaced_text(row, at) {
                builder
                    .field(at, text)
                    .map_err(|error| error.at(row.line))?;
                continue;
            }

            if row.is_bare_null(at) {
                builder.note_null(at);
            }
            let added = match self.mapping.quote_meanings.in_cell(row, at) {
                Some(meaning) => builder.empty_field(at, meaning),
                None => builder.field(at, row.field(at)),
            };
            added.map_err(|error| error.at(row.line))?;
        }
        builder.finish()
    }

    /// Programs write the spaces of a text without quotes (RFC 4180). Around a number or a time, they mean nothing.
    fn spaced_text<'a>(&self, row: &'a DelimitedRow, at: usize) -> Option<&'a str> {
        let is_text = matches!(
            self.mapping.columns[at].role,
            ColumnUse::Key | ColumnUse::Value | ColumnUse::Member | ColumnUse::Header
        );
        if !is_text || self.is_padded != Some(false) {
            return None;
        }
        row.spaced_field(at)
    }
}

fn record_from_json_line(
    line: Result<NumberedLine<'_>, RecordFormatError>,
    mapping: &ColumnMapping,
) -> NextRecord {
    match line {
        Err(error) => Some(Err(error)),
        Ok((_, line)) if line.trim().is_empty() => None,
        // Lines cut out of an array keep their commas.
        Ok((number, line)) => {
            let line = line.trim_end().trim_end_matches(',');
            Some(record_from_json(number, line, mapping))
        }
    }
}

fn record_from_value(
    (line, text): RawJsonValue,
    mapping: &ColumnMapping,
) -> Result<FileRecord, RecordFormatError> {
    record_from_json(line, &text, mapping)
}

pub fn record_from_json(
    line: u64,
    text: &str,
    mapping: &ColumnMapping,
) -> Result<FileRecord, RecordFormatError> {
    let members = json::checked_members(text, line)?;
    let text = text.trim();
    let mut builder = mapping.builder(line, text.len());
    if let Some(members) = members {
        for (at, (name, value)) in members.iter().enumerate() {
            let member = builder.member(at, name, value);
            member.map_err(|error| error.at(line))?;
        }
        builder.end_object(text, members.is_empty());
    } else {
        builder.value(text)
    }
    builder.finish()
}

fn record_from_line(
    line: Result<NumberedLine<'_>, RecordFormatError>,
    value_of: impl Fn(String) -> Option<Vec<u8>>,
) -> NextRecord {
    let (line, text) = match line {
        Ok(line) => line,
        Err(error) => return Some(Err(error)),
    };
    if text.is_empty() {
        return None;
    }
    Some(Ok(FileRecord {
        value: value_of(text.into_owned()),
        line,
        ..FileRecord::default()
    }))
}
