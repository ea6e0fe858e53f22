//! Text → the rows of a table, piece by piece: fields between separators, in quotes where they hold separators or line
//! breaks.
//!
//! Spaces around a field do not belong to it unless quotes hold them. A quote in the middle of a field is text, as is a
//! pair of quotes around only the first words of a field. Some programs write quotes inside quotes as `\"`, not twice: this
//! form applies from the first place where it is unambiguous.

use std::iter;

use super::{COLUMNS, RECORD_BYTES, Wrong};

/// One row: its fields in one text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Row {
    /// Where it begins, from 1.
    pub line: u64,
    text: String,
    ends: Vec<usize>,
}

impl Row {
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

    /// The lines of this row as rows of their own, if each of them has all its fields: then the quotes that join the lines
    /// may be text, as in `"Unclosed` and `12"`.
    pub fn split_into_lines(&self, separator: char) -> Option<Vec<Row>> {
        let width = self.width();
        if width < 2 || !self.text.contains('\n') {
            return None;
        }
        let begin = |line: u64| Row {
            line,
            ..Row::default()
        };
        let (mut rows, mut row) = (Vec::new(), begin(self.line));
        let is_whole = |row: &Row| row.width() == width && !row.field(0).is_empty();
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

    /// How many fields hold something.
    pub fn filled(&self) -> usize {
        self.fields().filter(|field| !field.is_empty()).count()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Before the first character of a field.
    Before,
    Plain,
    Quoted,
    /// After a quote inside quotes: their end, or the first half of a doubled quote.
    Quote,
    /// In the rest of a line that cannot be read.
    Skipped,
    /// After what makes the rest of the file unreadable.
    Lost,
}

/// What [`Rows::read`] came to.
pub enum Step {
    /// All text is used, and more is needed.
    More,
    Row(Row),
    Wrong(Wrong),
}

pub struct Rows {
    separator: u8,
    place: Place,
    row: Row,
    line: u64,
    /// CR LF is one line end, also when a piece ends between the two.
    is_after_cr: bool,
    /// Where the field begins in the row's text.
    start: usize,
    /// The line of the last opening quote.
    opened: u64,
    /// Between a closing quote and what follows.
    spaces: usize,
    /// Whether the quotes hold what only quotes can hold.
    needs_quotes: bool,
    /// Whether a backslash before a quote makes it text.
    has_backslashes: bool,
}

impl Rows {
    pub fn new(separator: u8) -> Rows {
        Rows {
            separator,
            place: Place::Before,
            row: Row {
                line: 1,
                ..Row::default()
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

    /// The line that it has come to.
    pub fn line(&self) -> u64 {
        self.line
    }

    pub fn is_lost(&self) -> bool {
        self.place == Place::Lost
    }

    /// Reads on until a row ends, and says how many bytes it used.
    pub fn read(&mut self, text: &str) -> (usize, Step) {
        let bytes = text.as_bytes();
        let mut at = 0;
        while at < bytes.len() {
            let byte = bytes[at];
            let is_after_cr = std::mem::take(&mut self.is_after_cr);
            if byte == b'\n' && is_after_cr {
                at += 1;
                if self.place == Place::Quoted {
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
            let run = self.run(&bytes[at..]);
            if run > 0 {
                self.take(&text[at..at + run]);
                at += run;
            } else {
                at += 1;
                while !text.is_char_boundary(at) {
                    at += 1;
                }
                if let Some(step) = self.mark(byte, is_line_end) {
                    return (at, step);
                }
            }
            if self.row.text.len() > RECORD_BYTES {
                return (at, self.too_long());
            }
        }
        (at, Step::More)
    }

    /// How many of the next bytes need no decision.
    fn run(&self, bytes: &[u8]) -> usize {
        let separator = self.separator;
        let is_end = |byte: &u8| *byte == b'\n' || *byte == b'\r';
        let end = match self.place {
            Place::Before | Place::Quote => Some(0),
            Place::Plain => bytes.iter().position(|b| *b == separator || is_end(b)),
            Place::Quoted => bytes.iter().position(|b| *b == b'"' || is_end(b)),
            Place::Skipped => bytes.iter().position(is_end),
            Place::Lost => None,
        };
        end.unwrap_or(bytes.len())
    }

    fn take(&mut self, text: &str) {
        if matches!(self.place, Place::Skipped | Place::Lost) {
            return;
        }
        if self.place == Place::Quoted && text.as_bytes().contains(&self.separator) {
            self.needs_quotes = true;
        }
        self.row.text.push_str(text);
    }

    /// Leaves the beginning of a field, or its quotes, for text that goes on without quotes.
    fn begin_plain(&mut self, byte: u8, is_line_end: bool) {
        if is_line_end || byte == self.separator || byte == b'"' || self.is_space(byte) {
            return;
        }
        match self.place {
            Place::Before => self.place = Place::Plain,
            Place::Quote if self.row.text[self.start..].ends_with('\\') => {
                self.has_backslashes = true;
                self.add_quote();
                self.row.text.extend(iter::repeat_n(' ', self.spaces));
            }
            // `"Ann" & Co` is text with quotes in it.
            Place::Quote if !self.needs_quotes => {
                self.row.text.insert(self.start, '"');
                self.row.text.push('"');
                self.row.text.extend(iter::repeat_n(' ', self.spaces));
                self.place = Place::Plain;
            }
            _ => {}
        }
    }

    /// Takes a quote that a backslash makes text.
    fn add_quote(&mut self) {
        self.row.text.pop();
        self.row.text.push('"');
        (self.place, self.needs_quotes) = (Place::Quoted, true);
    }

    /// Whether the field ends with a backslash that has not one before it for itself.
    fn ends_with_backslash(&self) -> bool {
        let field = self.row.text[self.start..].bytes().rev();
        self.has_backslashes && field.take_while(|byte| *byte == b'\\').count() % 2 == 1
    }

    fn is_space(&self, byte: u8) -> bool {
        (byte == b' ' || byte == b'\t') && byte != self.separator
    }

    /// Takes one byte that decides something.
    fn mark(&mut self, byte: u8, is_line_end: bool) -> Option<Step> {
        match self.place {
            Place::Quoted if byte == b'"' && self.ends_with_backslash() => self.add_quote(),
            Place::Quoted if byte == b'"' => (self.place, self.spaces) = (Place::Quote, 0),
            Place::Quoted => {
                self.needs_quotes = true;
                self.row.text.push(char::from(byte));
            }
            Place::Skipped => {
                self.next_row();
            }
            Place::Lost => {}
            _ if byte == self.separator || is_line_end => {
                self.end_field();
                if self.row.width() > COLUMNS {
                    let why = format!("the row has more than {COLUMNS} fields");
                    let wrong = Wrong::new("", why, "choose another separator").at(self.row.line);
                    return Some(self.skip(wrong, is_line_end));
                }
                return is_line_end.then(|| Step::Row(self.next_row()));
            }
            Place::Quote if byte == b'"' && self.spaces == 0 => {
                self.needs_quotes = true;
                self.row.text.push('"');
                self.place = Place::Quoted;
            }
            Place::Quote if self.is_space(byte) => self.spaces += 1,
            Place::Quote => {
                let found = &self.row.text[self.start..];
                let wrong = Wrong::new(
                    found,
                    "is in quotes, and text follows them",
                    "close the quote that is missing, or write quotes that belong to the text twice",
                );
                let wrong = wrong.at(self.opened);
                return Some(self.skip(wrong, false));
            }
            Place::Before if byte == b'"' => {
                self.place = Place::Quoted;
                self.opened = self.line;
                self.needs_quotes = false;
                self.spaces = 0;
            }
            Place::Before | Place::Plain => {}
        }
        None
    }

    fn end_field(&mut self) {
        if self.place == Place::Plain {
            let field = &self.row.text[self.start..];
            let kept = field.trim_end_matches([' ', '\t', '\u{a0}']).len();
            self.row.text.truncate(self.start + kept);
        }
        self.start = self.row.text.len();
        self.row.ends.push(self.start);
        self.place = Place::Before;
    }

    fn next_row(&mut self) -> Row {
        self.start = 0;
        self.place = Place::Before;
        let next = Row {
            line: self.line,
            ..Row::default()
        };
        std::mem::replace(&mut self.row, next)
    }

    /// Leaves out the rest of a line that cannot be read.
    fn skip(&mut self, wrong: Wrong, is_line_end: bool) -> Step {
        self.next_row();
        if !is_line_end {
            self.place = Place::Skipped;
        }
        Step::Wrong(wrong)
    }

    fn too_long(&mut self) -> Step {
        let limit = RECORD_BYTES / 1024 / 1024;
        if self.place != Place::Quoted {
            let why = format!("the row has more than {limit} MiB");
            let wrong = Wrong::new("", why, "choose another format").at(self.row.line);
            return self.skip(wrong, false);
        }
        let wrong = self.unclosed(&format!("is not closed within {limit} MiB"));
        self.next_row();
        self.place = Place::Lost;
        Step::Wrong(wrong)
    }

    fn unclosed(&self, what: &str) -> Wrong {
        let found = format!("\"{}", &self.row.text[self.start..]);
        let why = format!("begins with a quote that {what}");
        Wrong::new(&found, why, "close it, or write it twice inside quotes").at(self.opened)
    }

    /// The last row, if the text does not end with a line end.
    pub fn finish(&mut self) -> Step {
        match self.place {
            Place::Quoted => {
                let wrong = self.unclosed("is never closed");
                self.next_row();
                self.place = Place::Lost;
                Step::Wrong(wrong)
            }
            Place::Skipped | Place::Lost => Step::More,
            Place::Before if self.row.ends.is_empty() => Step::More,
            Place::Before | Place::Plain | Place::Quote => {
                self.end_field();
                Step::Row(self.next_row())
            }
        }
    }
}
