//! Splits text into table rows, chunk by chunk. Fields are divided by separators, and quoted if they contain separators
//! or line breaks.
//!
//! A row has each unquoted field with and without the spaces around it. A quote in the middle of a field is text, as is a pair of
//! quotes around only the first words of a field. Some programs escape quotes as `\"` instead of doubling them; that
//! form applies from the first place where it is unambiguous. Between tabs, a quote that is not closed properly is text if
//! every line that it spans is a whole row.

use std::iter;

use super::{MAX_COLUMNS, MAX_RECORD_BYTES, RecordFormatError};

const NULL_WORD: &str = "NULL";

/// One row, with its fields stored in a single string.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DelimitedRow {
    /// Where it begins, from 1.
    pub line: u64,
    text: String,
    ends: Vec<usize>,
    /// The most fields of any earlier row that had one line.
    table_width: usize,
    /// The fields that span lines but are not quoted properly. They are stored as they were written.
    raw_fields: Vec<usize>,
    /// The fields that were written as `""`, in order.
    quoted_empty_fields: Vec<usize>,
    /// The fields that were written as `"NULL"`, in order.
    quoted_null_fields: Vec<usize>,
    /// The unquoted fields that have spaces around them, in order.
    spaced_fields: Vec<usize>,
    /// How many fields have spaces before their opening quote.
    spaced_quotes: usize,
    /// Whether a field has quotes although its text would be read alike without them.
    has_needless_quotes: bool,
}

impl DelimitedRow {
    pub fn width(&self) -> usize {
        self.ends.len()
    }

    pub fn text_bytes(&self) -> usize {
        self.text.len()
    }

    /// A field without the unquoted spaces around it. Those that the row lacks are empty.
    pub fn field(&self, at: usize) -> &str {
        self.spaced_field(at)
            .map_or_else(|| self.stored_field(at), without_spaces)
    }

    /// The field with its unquoted spaces, if it has some around it.
    pub fn spaced_field(&self, at: usize) -> Option<&str> {
        self.spaced_fields.binary_search(&at).ok()?;
        Some(self.stored_field(at))
    }

    /// Whether there are spaces for every separator, as in `id, name, qty`.
    pub fn is_padded(&self) -> bool {
        let spaced = self.spaced_fields.len() + self.spaced_quotes;
        spaced > 0 && spaced + 1 >= self.filled()
    }

    fn stored_field(&self, at: usize) -> &str {
        let Some(end) = self.ends.get(at) else {
            return "";
        };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.text[start..*end]
    }

    pub fn fields(&self) -> impl Iterator<Item = &str> {
        (0..self.width()).map(|at| self.field(at))
    }

    pub fn is_quoted_empty(&self, at: usize) -> bool {
        self.quoted_empty_fields.binary_search(&at).is_ok()
    }

    /// Whether the row has this field, and it has neither text nor quotes.
    pub fn is_bare_empty(&self, at: usize) -> bool {
        at < self.width() && self.field(at).is_empty() && !self.is_quoted_empty(at)
    }

    /// Whether the field is null as database tools export it. With quotes, it is text.
    pub fn is_bare_null(&self, at: usize) -> bool {
        self.field(at) == NULL_WORD && self.quoted_null_fields.binary_search(&at).is_err()
    }

    pub fn has_needless_quotes(&self) -> bool {
        self.has_needless_quotes
    }

    /// Whether the row is valid only as the rows of [`DelimitedRow::split_into_lines`].
    pub fn has_stray_quotes(&self) -> bool {
        !self.raw_fields.is_empty()
    }

    /// Splits this row into one row per line, if each line has all fields. The quotes that joined the lines may then be
    /// plain text, as in `"Unclosed` and `12"`.
    pub fn split_into_lines(&self, separator: char) -> Option<Vec<DelimitedRow>> {
        memchr::memchr(b'\n', self.text.as_bytes())?;

        // The joined row has another width than the table if its quotes are in different columns.
        let widths = [self.width(), self.table_width].into_iter();
        let mut widths = widths.filter(|width| *width >= self.table_width.max(2));
        widths.find_map(|width| self.lines_of_width(separator, width))
    }

    fn lines_of_width(&self, separator: char, width: usize) -> Option<Vec<DelimitedRow>> {
        let begin = |line: u64| DelimitedRow {
            line,
            ..DelimitedRow::default()
        };
        let (mut rows, mut row) = (Vec::new(), begin(self.line));
        let is_whole = |row: &DelimitedRow| row.width() == width && !row.field(0).is_empty();
        for (at, field) in self.fields().enumerate() {
            if !field.contains('\n') {
                row.push(field);
                continue;
            }
            let written = if self.raw_fields.contains(&at) {
                field.to_owned()
            } else {
                format!("{}\"", with_opening_quote(field))
            };
            let mut empty_lines = 0;
            for (number, line) in written.lines().enumerate() {
                // An empty line is no row. The first line is never empty, because it has the quote.
                if line.is_empty() {
                    empty_lines += 1;
                    continue;
                }
                if number > 0 {
                    let next = begin(row.line + 1 + std::mem::take(&mut empty_lines));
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

fn without_spaces(field: &str) -> &str {
    field
        .trim_start_matches([' ', '\t'])
        .trim_end_matches([' ', '\t', '\u{a0}'])
}

/// A quoted field as it was written, up to its closing quote.
fn with_opening_quote(field: &str) -> String {
    format!("\"{}", field.replace('"', "\"\""))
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
    /// The error of a row with stray quotes, in case its lines are not whole rows.
    stray_quote_error: Option<RecordFormatError>,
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
            stray_quote_error: None,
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
            let run = self.take_run(&text[at..]);
            if run > 0 {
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

    /// Adds the text up to the next byte with a special meaning to the field. Returns the bytes consumed.
    fn take_run(&mut self, text: &str) -> usize {
        let bytes = text.as_bytes();
        let mut at = 0;
        loop {
            let run = self.plain_run_length(&bytes[at..]);
            if run > 0 {
                self.append(&text[at..at + run]);
                at += run;
            }

            // A field with JSON has a doubled quote every few bytes.
            let may_be_doubled = self.state == RowScanState::Quoted && !self.has_backslashes;
            if !may_be_doubled || !bytes[at..].starts_with(b"\"\"") {
                return at;
            }
            self.needs_quotes = true;
            self.row.text.push('"');
            at += 2;
        }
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
        if self.state == RowScanState::Quoted && !self.needs_quotes {
            self.needs_quotes = text.as_bytes().contains(&self.separator);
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
            RowScanState::Quote if self.spans_lines_between_tabs() => {
                self.keep_field_as_written(self.text_after_quote());
                self.row.text.push('"');
                self.row.text.extend(iter::repeat_n(' ', self.spaces));
            }
            _ => {}
        }
    }

    /// Many programs that write tabs never quote, so such a field may be several rows.
    fn spans_lines_between_tabs(&self) -> bool {
        self.separator == b'\t' && self.row.text[self.start..].contains('\n')
    }

    fn keep_field_as_written(&mut self, error: RecordFormatError) {
        let field = self.row.text.split_off(self.start);
        self.row.text += &with_opening_quote(&field);
        self.row.raw_fields.push(self.row.width());
        self.stray_quote_error.get_or_insert(error);
        self.state = RowScanState::Plain;
    }

    fn text_after_quote(&self) -> RecordFormatError {
        let error = RecordFormatError::new(
            &self.row.text[self.start..],
            "has text after its closing quote",
            "add the missing quote, or double any quotes inside the text",
        );
        error.at(self.opened)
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
                return is_line_end.then(|| self.end_row());
            }
            RowScanState::Quote if byte == b'"' && self.spaces == 0 => {
                self.needs_quotes = true;
                self.row.text.push('"');
                self.state = RowScanState::Quoted;
            }
            RowScanState::Quote if self.is_space(byte) => self.spaces += 1,
            RowScanState::Quote => return Some(self.skip(self.text_after_quote(), false)),
            RowScanState::Before if byte == b'"' => {
                self.row.spaced_quotes += usize::from(self.row.text.len() > self.start);
                self.row.text.truncate(self.start);
                self.state = RowScanState::Quoted;
                self.opened = self.line;
                self.needs_quotes = false;
                self.spaces = 0;
            }
            // Only a space comes here.
            RowScanState::Before => self.row.text.push(char::from(byte)),
            RowScanState::Plain => {}
        }
        None
    }

    fn end_field(&mut self) {
        if matches!(self.state, RowScanState::Before | RowScanState::Plain) {
            let field = &self.row.text[self.start..];
            if without_spaces(field).len() < field.len() {
                self.row.spaced_fields.push(self.row.ends.len());
            }
        }

        if self.state == RowScanState::Quote {
            let field = &self.row.text[self.start..];
            if field.is_empty() {
                self.row.quoted_empty_fields.push(self.row.ends.len());
            } else if field == NULL_WORD {
                self.row.quoted_null_fields.push(self.row.ends.len());
            } else if !self.needs_quotes && field.trim() == field {
                self.row.has_needless_quotes = true;
            }
        }

        self.start = self.row.text.len();
        self.row.ends.push(self.start);
        self.state = RowScanState::Before;
    }

    fn end_row(&mut self) -> RowReadResult {
        let error = self.stray_quote_error.take();
        let row = self.next_row();
        if self.line <= row.line + 1 {
            self.row.table_width = row.table_width.max(row.width());
        }
        match error {
            Some(error) if row.split_into_lines('\t').is_none() => RowReadResult::Invalid(error),
            _ => RowReadResult::Row(row),
        }
    }

    fn next_row(&mut self) -> DelimitedRow {
        self.start = 0;
        self.stray_quote_error = None;
        self.state = RowScanState::Before;
        // Rows are mostly alike, so the next one rarely has to grow.
        let next = DelimitedRow {
            line: self.line,
            text: String::with_capacity(self.row.text.len() + self.row.text.len() / 4),
            ends: Vec::with_capacity(self.row.ends.len()),
            table_width: self.row.table_width,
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
                let result = if self.spans_lines_between_tabs() {
                    self.keep_field_as_written(error);
                    self.end_field();
                    self.end_row()
                } else {
                    self.next_row();
                    RowReadResult::Invalid(error)
                };
                if matches!(result, RowReadResult::Invalid(_)) {
                    self.state = RowScanState::Failed;
                }
                result
            }
            RowScanState::Skipped | RowScanState::Failed => RowReadResult::NeedsInput,
            RowScanState::Before if self.row.ends.is_empty() => RowReadResult::NeedsInput,
            RowScanState::Before | RowScanState::Plain | RowScanState::Quote => {
                self.end_field();
                self.end_row()
            }
        }
    }
}
