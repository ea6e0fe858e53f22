//! Bytes of a file ⇄ records: tables, JSON and plain lines, as people, spreadsheets and other systems save them.
//!
//! [`sample`] finds out from a file's beginning how it is written. [`RecordReader`] reads it piece by piece, in memory that
//! does not grow with the file. [`RecordWriter`] writes records that read back as the same. `docs/files.md` describes what
//! users see of it. There are no files, threads or clocks here.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod by_name;
mod columns;
mod dumps;
mod encoding;
mod fields;
mod json;
mod lines;
mod meaning;
mod names;
mod numbers;
mod options;
mod reader;
mod rows;
mod sample;
mod table;
mod times;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt;

pub use by_name::{PreparedReader, exact_record, reader_by_name};
pub use fields::FieldRules;
use klar_base::ids::PartitionIndex;
pub use meaning::{ALONE, UNKNOWN_KEY};
pub use names::BASE64;
pub use options::{ColumnOptions, FileForm, ReadOptions, file_form, separator};
pub use reader::RecordReader;
pub use sample::{Sample, sample};
pub use writer::RecordWriter;

/// Bytes of a file's beginning that [`sample`] needs; the whole file if it is shorter.
pub const SAMPLE_BYTES: usize = 256 * 1024;
/// Bytes of text that one record may have in a file: a row, a line or a JSON value.
pub const RECORD_BYTES: usize = 32 * 1024 * 1024;
/// Columns that a table may have.
pub const COLUMNS: usize = 16_384;

/// One record as a file has it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FileRecord {
    /// `None` is a null key.
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// `None` leaves the choice to the producer.
    pub partition: Option<PartitionIndex>,
    /// Milliseconds since the Unix epoch; `None` is the moment of writing.
    pub timestamp_ms: Option<i64>,
    /// Where it begins in the file, from 1.
    pub line: u64,
}

impl FileRecord {
    /// Bytes of its key, its value and its headers.
    pub fn bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + length(value));
        length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }

    /// The timestamp that retention counts from. Kafka's −1 means none: such a record is as old as its segment's file.
    pub fn dated_ms(&self) -> Option<i64> {
        self.timestamp_ms.filter(|ms| *ms >= 0)
    }
}

/// Something in a file that cannot become a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wrong {
    /// From 1; 0 if the whole file is meant.
    pub line: u64,
    pub column: Option<String>,
    /// The text in question, shortened; may be empty.
    pub found: String,
    /// Goes on after `found`, such as "is not a number".
    pub why: String,
    pub remedy: String,
}

impl Wrong {
    fn new(found: &str, why: impl Into<String>, remedy: impl Into<String>) -> Wrong {
        Wrong {
            line: 0,
            column: None,
            found: excerpt(found),
            why: why.into(),
            remedy: remedy.into(),
        }
    }

    fn at(mut self, line: u64) -> Wrong {
        self.line = line;
        self
    }

    fn in_column(mut self, name: &str) -> Wrong {
        self.column = Some(excerpt(name));
        self
    }
}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.line, &self.column) {
            (0, None) => {}
            (0, Some(column)) => write!(f, "column {column}: ")?,
            (line, None) => write!(f, "line {line}: ")?,
            (line, Some(column)) => write!(f, "line {line}, column {column}: ")?,
        }
        if !self.found.is_empty() {
            write!(f, "`{}` ", self.found)?;
        }
        f.write_str(&self.why)?;
        if self.remedy.is_empty() {
            Ok(())
        } else {
            write!(f, "; {}", self.remedy)
        }
    }
}

/// Characters of a file's text that a message repeats.
const EXCERPT_CHARS: usize = 60;

/// Text for a message: on one line, and not too long.
fn excerpt(text: &str) -> String {
    let mut shown = String::new();
    for (count, character) in text.chars().enumerate() {
        if count == EXCERPT_CHARS {
            shown.push('…');
            break;
        }
        if character.is_control() {
            shown.extend(character.escape_default())
        } else {
            shown.push(character)
        }
    }
    shown
}
