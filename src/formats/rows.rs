//! Splits text into table rows, chunk by chunk. Fields are divided by separators, and quoted if they contain separators
//! or line breaks.
//!
//! Spaces around a field are dropped unless they are quoted. A quote in the middle of a field is text, as is a pair of
//! quotes around only the first words of a field. Some programs escape quotes as `\"` instead of doubling them; that
//! form applies from the first place where it is unambiguous.

use std::iter;

use super::{MAX_COLUMNS, MAX_RECORD_BYTES, RecordFormatError};

/// One row, with its fields stored in a single string.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DelimitedRow {
    /// Where it begins, from 1.
    pub line: u64,
    text: String,
    ends: Vec<usize>,
}

impl DelimitedRow {
    pub fn width(&self) -> usize {
        self.ends.len()
    }

    /// A field; those that the row lacks are empty.
    pub fn field(&self, at: usize) -> &str {
        let Some(end) = self.ends.get(at) else {
            return "";
        };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.text[start..*end]
    }

    pub fn fields(&self) -> impl Iterator<Item = &str> {
        (0..self.width()).map(|at| self.field(at))
    }

    /// Splits this row into one row per line, if each line has all fields. The quotes that joined the lines may then be
    /// plain text, as in `"Unclosed` and `12"`.
    pub fn split_into_lines(&self, separator: char) -> Option<Vec<DelimitedRow>> {
        let width = self.width();
        if width < 2 || !self.text.contains('\n') {
            return None;
        }
        let begin = |line: u64| DelimitedRow {
            line,
            ..DelimitedRow::default()
        };
        let (mut rows, mut row) = (Vec::new(), begin(self.line));
        let is_whole = |row: &DelimitedRow| row.width() == width && !row.field(0).is_empty();
        for field in self.fields() {
            if !field.contains('\n') {
                row.push(field);
                continue;
            }
            let written = format!("\"{}\"", field.replace('"', "\"\""));
            for (number, line) in written.lines().enumerate() {
                if number > 0 {
                    let next = begin(row.line + 1);
                    rows.push(Some(std::mem::replace(&mut row, next)).filter(is_whole)?);
                }
                line.split(separator)
                    .take(width + 1)
                    .for_each(|part| row.push(part));
            }
        }
        rows.push(Some(row).filter(is_whole)?);
        Some(rows)
    }

    fn push(&mut self, field: &str) {
        self.text.push_str(field);
        self.ends.push(self.text.len());
    }

    /// The number of non-empty fields.
    pub fn filled(&self) -> usize {
        self.fields().filter(|field| !field.is_empty()).count()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowScanState {
    /// Before the first character of a field.
    Before,
    Plain,
    Quoted,
    /// After a quote inside quotes: their end, or the first half of a doubled quote.
    Quote,
    /// In the rest of a line that cannot be read.
    Skipped,
    /// After an error that makes the rest of the file unreadable.
    Failed,
}

/// The result of [`RowSplitter::read`].
pub enum RowReadResult {
    /// All text is used, and more is needed.
    NeedsInput,
    Row(DelimitedRow),
    Invalid(RecordFormatError),
}

pub struct RowSplitter {
    separator: u8,
    state: RowScanState,
    row: DelimitedRow,
    line: u64,
    /// CR LF is one line ending, even if a chunk ends between the two.
    is_after_cr: bool,
    /// Where the field begins in the row's text.
    start: usize,
    /// The line of the last opening quote.
    opened: u64,
    /// The spaces between a closing quote and what follows.
    spaces: usize,
    /// Whether the quoted text contains something that requires quotes.
    needs_quotes: bool,
    /// Whether a backslash before a quote makes it text.
    has_backslashes: bool,
}

impl RowSplitter {
    pub fn new(separator: u8) -> RowSplitter {
        RowSplitter {
            separator,
            state: RowScanState::Before,
            row: DelimitedRow {
                line: 1,
                ..DelimitedRow::default()
            },
            line: 1,
            is_after_cr: false,
            start: 0,
            opened: 0,
            spaces: 0,
            needs_quotes: false,
            has_backslashes: false,
        }
    }

    /// The current line number.
    pub fn line(&self) -> u64 {
        self.line
    }

    pub fn has_failed(&self) -> bool {
        self.state == RowScanState::Failed
    }

    /// Reads until a row ends. Returns the bytes consumed and the result.
    pub fn read(&mut self, text: &str) -> (usize, RowReadResult) {
        let bytes = text.as_bytes();
        let mut at = 0;
        while at < bytes.len() {
            let byte = bytes[at];
            let is_after_cr = std::mem::take(&mut self.is_after_cr);
            if byte == b'\n' && is_after_cr {
                at += 1;
                if self.state == RowScanState::Quoted {
                    self.row.text.push('\n');
                }
                continue;
            }
            let is_line_end = byte == b'\n' || byte == b'\r';
            if is_line_end {
                self.line += 1;
                self.is_after_cr = byte == b'\r';
            }
            self.begin_plain(byte, is_line_end);
            let run = self.plain_run_length(&bytes[at..]);
            if run > 0 {
                self.append(&text[at..at + run]);
                at += run;
            } else {
                at += 1;
                while !text.is_char_boundary(at) {
                    at += 1;
                }
                if let Some(step) = self.on_special_byte(byte, is_line_end) {
                    return (at, step);
                }
            }
            if self.row.text.len() > MAX_RECORD_BYTES {
                return (at, self.too_long());
            }
        }
        (at, RowReadResult::NeedsInput)
    }

    /// The number of following bytes that have no special meaning in this state.
    fn plain_run_length(&self, bytes: &[u8]) -> usize {
        let separator = self.separator;
        let is_end = |byte: &u8| *byte == b'\n' || *byte == b'\r';
        let end = match self.state {
            RowScanState::Before | RowScanState::Quote => Some(0),
            RowScanState::Plain => bytes.iter().position(|b| *b == separator || is_end(b)),
            RowScanState::Quoted => bytes.iter().position(|b| *b == b'"' || is_end(b)),
            RowScanState::Skipped => bytes.iter().position(is_end),
            RowScanState::Failed => None,
        };
        end.unwrap_or(bytes.len())
    }

    fn append(&mut self, text: &str) {
        if matches!(self.state, RowScanState::Skipped | RowScanState::Failed) {
            return;
        }
        if self.state == RowScanState::Quoted && text.as_bytes().contains(&self.separator) {
            self.needs_quotes = true;
        }
        self.row.text.push_str(text);
    }

    /// Switches to unquoted text at the start of a field or after its quotes.
    fn begin_plain(&mut self, byte: u8, is_line_end: bool) {
        if is_line_end || byte == self.separator || byte == b'"' || self.is_space(byte) {
            return;
        }
        match self.state {
            RowScanState::Before => self.state = RowScanState::Plain,
            RowScanState::Quote if self.row.text[self.start..].ends_with('\\') => {
                self.has_backslashes = true;
                self.add_quote();
                self.row.text.extend(iter::repeat_n(' ', self.spaces));
            }
            // `"Ann" & Co` is text with quotes in it.
            RowScanState::Quote if !self.needs_quotes => {
                self.row.text.insert(self.start, '"');
                self.row.text.push('"');
                self.row.text.extend(iter::repeat_n(' ', self.spaces));
                self.state = RowScanState::Plain;
            }
            _ => {}
        }
    }

    /// Adds a backslash-escaped quote.
    fn add_quote(&mut self) {
        self.row.text.pop();
        self.row.text.push('"');
        (self.state, self.needs_quotes) = (RowScanState::Quoted, true);
    }

    /// Whether the field ends with an unescaped backslash.
    fn ends_with_backslash(&self) -> bool {
        let field = self.row.text[self.start..].bytes().rev();
        self.has_backslashes && field.take_while(|byte| *byte == b'\\').count() % 2 == 1
    }

    fn is_space(&self, byte: u8) -> bool {
        (byte == b' ' || byte == b'\t') && byte != self.separator
    }

    /// Handles one byte with a special meaning.
    fn on_special_byte(&mut self, byte: u8, is_line_end: bool) -> Option<RowReadResult> {
        match self.state {
            RowScanState::Quoted if byte == b'"' && self.ends_with_backslash() => self.add_quote(),
            RowScanState::Quoted if byte == b'"' => {
                (self.state, self.spaces) = (RowScanState::Quote, 0)
            }
            RowScanState::Quoted => {
                self.needs_quotes = true;
                self.row.text.push(char::from(byte));
            }
            RowScanState::Skipped => {
                self.next_row();
            }
            RowScanState::Failed => {}
            _ if byte == self.separator || is_line_end => {
                self.end_field();
                if self.row.width() > MAX_COLUMNS {
                    let why = format!("the row has more than {MAX_COLUMNS} fields");
                    let error = RecordFormatError::new("", why, "choose another separator")
                        .at(self.row.line);
                    return Some(self.skip(error, is_line_end));
                }
                return is_line_end.then(|| RowReadResult::Row(self.next_row()));
            }
            RowScanState::Quote if byte == b'"' && self.spaces == 0 => {
                self.needs_quotes = true;
                self.row.text.push('"');
                self.state = RowScanState::Quoted;
            }
            RowScanState::Quote if self.is_space(byte) => self.spaces += 1,
            RowScanState::Quote => {
                let found = &self.row.text[self.start..];
                let error = RecordFormatError::new(
                    found,
                    "has text after its closing quote",
                    "add the missing quote, or double any quotes inside the text",
                );
                let error = error.at(self.opened);
                return Some(self.skip(error, false));
            }
            RowScanState::Before if byte == b'"' => {
                self.state = RowScanState::Quoted;
                self.opened = self.line;
                self.needs_quotes = false;
                self.spaces = 0;
            }
            RowScanState::Before | RowScanState::Plain => {}
        }
        None
    }

    fn end_field(&mut self) {
        if self.state == RowScanState::Plain {
            let field = &self.row.text[self.start..];
            let kept = field.trim_end_matches([' ', '\t', '\u{a0}']).len();
            self.row.text.truncate(self.start + kept);
        }
        self.start = self.row.text.len();
        self.row.ends.push(self.start);
        self.state = RowScanState::Before;
    }

    fn next_row(&mut self) -> DelimitedRow {
        self.start = 0;
        self.state = RowScanState::Before;
        let next = DelimitedRow {
            line: self.line,
            ..DelimitedRow::default()
        };
        std::mem::replace(&mut self.row, next)
    }

    /// Leaves out the rest of a line that cannot be read.
    fn skip(&mut self, error: RecordFormatError, is_line_end: bool) -> RowReadResult {
        self.next_row();
        if !is_line_end {
            self.state = RowScanState::Skipped;
        }
        RowReadResult::Invalid(error)
    }

    fn too_long(&mut self) -> RowReadResult {
        let limit = MAX_RECORD_BYTES / 1024 / 1024;
        if self.state != RowScanState::Quoted {
            let why = format!("the row is longer than {limit} MiB");
            let error = RecordFormatError::new("", why, "choose another format").at(self.row.line);
            return self.skip(error, false);
        }
        let error = self.unclosed(&format!("is not closed within {limit} MiB"));
        self.next_row();
        self.state = RowScanState::Failed;
        RowReadResult::Invalid(error)
    }

    fn unclosed(&self, what: &str) -> RecordFormatError {
        let found = format!("\"{}", &self.row.text[self.start..]);
        let why = format!("begins with a quote that {what}");
        RecordFormatError::new(&found, why, "close it, or double it inside a quoted field")
            .at(self.opened)
    }

    /// The last row, if the text does not end with a line end.
    pub fn finish(&mut self) -> RowReadResult {
        match self.state {
            RowScanState::Quoted => {
                let error = self.unclosed("is never closed");
                self.next_row();
                self.state = RowScanState::Failed;
                RowReadResult::Invalid(error)
            }
            RowScanState::Skipped | RowScanState::Failed => RowReadResult::NeedsInput,
            RowScanState::Before if self.row.ends.is_empty() => RowReadResult::NeedsInput,
            RowScanState::Before | RowScanState::Plain | RowScanState::Quote => {
                self.end_field();
                RowReadResult::Row(self.next_row())
            }
        }
    }
}
