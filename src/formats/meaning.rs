//! The fields of a row, or the members of an object → a record, according to each column's role.

use std::mem;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klar_base::ids::PartitionIndex;
use klar_inspect::{Column, ColumnUse};

use super::dumps::DumpFormat;
use super::numbers::Numbers;
use super::times::Dates;
use super::{FileRecord, Wrong, json, names, writer};

/// Uses that one column at most can have; date and time of day may stand in two.
pub const ALONE: [ColumnUse; 3] = [ColumnUse::Key, ColumnUse::Value, ColumnUse::Partition];
/// The beginning of the error about a member that a start file's records do not have.
pub const UNKNOWN_KEY: &str = "unknown key";

/// The name of a header, and its value.
pub type Header = (Vec<u8>, Option<Vec<u8>>);

/// What stands in one column of one record.
#[derive(Debug, Clone, Copy)]
pub enum Cell<'a> {
    Text(&'a str),
    Json(&'a str),
}

impl Cell<'_> {
    /// As a key, a value or a header has it. An empty field is null, as a missing member is.
    fn bytes(self) -> Option<Vec<u8>> {
        match self {
            Cell::Text("") => None,
            Cell::Text(text) => Some(text.as_bytes().to_vec()),
            Cell::Json(json) => json::payload(json),
        }
    }

    fn text(self) -> String {
        String::from_utf8(self.bytes().unwrap_or_default()).unwrap_or_default()
    }

    fn json(self) -> String {
        match self {
            Cell::Text(text) => json::quoted(text),
            Cell::Json(json) => json::compact(json),
        }
    }
}

/// One column, ready to be read.
pub struct Part {
    pub name: String,
    is: ColumnUse,
    is_base64: bool,
    /// Whether the value has it as well, besides the key or the timestamp.
    stays: bool,
    /// Whether only klar named it. It then counts only where it holds something.
    is_unnamed: bool,
}

impl Part {
    fn new(name: &str, is: ColumnUse, has_value: bool) -> Part {
        let may_stay = match is {
            ColumnUse::Key => !names::is_only_key(name),
            ColumnUse::Timestamp => true,
            _ => false,
        };
        Part {
            name: name.to_owned(),
            is,
            is_base64: name.ends_with(names::BASE64) && is != ColumnUse::Member,
            stays: may_stay && !has_value,
            is_unnamed: false,
        }
    }
}

/// What all columns are.
pub struct Meaning {
    pub parts: Vec<Part>,
    /// Whether a column is the whole value. Otherwise the value is an object of the members.
    has_value: bool,
    dates: Dates,
    numbers: Numbers,
    /// Whether klar wrote the table, which marks text that a spreadsheet would not leave alone.
    is_export: bool,
    /// Whether objects are records with exactly klar's names, and can have no other members.
    is_exact: bool,
    /// The tool that wrote the file.
    pub dump: Option<DumpFormat>,
}

impl Meaning {
    /// `Err`: the columns contradict each other.
    pub fn new(columns: &[Column], dates: Dates, numbers: Numbers) -> Result<Meaning, Wrong> {
        let has_value = columns.iter().any(|c| c.is == ColumnUse::Value);
        for (at, column) in columns.iter().enumerate() {
            let is_base64 = |column: &Column| column.name.ends_with(names::BASE64);
            let is_same =
                |other: &&Column| other.is == column.is && is_base64(other) == is_base64(column);
            if ALONE.contains(&column.is)
                && let Some(other) = columns[..at].iter().find(is_same)
            {
                let why = format!("has the same use as column {}", other.name);
                return Err(Wrong::new("", why, "choose one of them").in_column(&column.name));
            }
            if has_value && matches!(column.is, ColumnUse::Member | ColumnUse::Number) {
                let why = "cannot be a member of the value: another column is the whole value";
                let remedy = "ignore one of them, or make both members";
                return Err(Wrong::new("", why, remedy).in_column(&column.name));
            }
        }
        let part = |column: &Column| Part::new(&column.name, column.is, has_value);
        Ok(Meaning {
            parts: columns.iter().map(part).collect(),
            has_value,
            dates,
            numbers,
            is_export: columns
                .iter()
                .any(|c| matches!(&*c.name, "key_base64" | "value_base64")),
            is_exact: false,
            dump: None,
        })
    }

    /// Records as start files describe them.
    pub fn exact() -> Meaning {
        let parts = [
            ("key", ColumnUse::Key),
            ("value", ColumnUse::Value),
            ("headers", ColumnUse::Header),
            ("partition", ColumnUse::Partition),
            ("timestamp", ColumnUse::Timestamp),
            ("offset", ColumnUse::Ignored),
            ("key_base64", ColumnUse::Key),
            ("value_base64", ColumnUse::Value),
            ("headers_base64", ColumnUse::Header),
        ];
        Meaning {
            parts: parts.map(|(name, is)| Part::new(name, is, true)).into(),
            has_value: true,
            dates: Dates {
                order: None,
                zone: jiff::tz::TimeZone::UTC,
                counts_ms: true,
            },
            numbers: Numbers {
                mark: None,
                has_points: true,
            },
            is_export: false,
            is_exact: true,
            dump: None,
        }
    }

    pub fn set_unnamed(&mut self, at: usize) {
        self.parts[at].is_unnamed = true;
    }

    pub fn draft(&self, line: u64) -> Draft<'_> {
        Draft {
            meaning: self,
            record: FileRecord {
                line,
                ..FileRecord::default()
            },
            members: String::new(),
            moment: String::new(),
        }
    }

    /// A member that the file's beginning did not have.
    fn unexpected(&self, name: &str, cell: Cell<'_>) -> Result<Part, Wrong> {
        if self.is_exact {
            let why = format!("{UNKNOWN_KEY} `{}`", super::excerpt(name));
            let remedy = "a record has key, value, headers, partition and timestamp";
            return Err(Wrong::new("", why, remedy));
        }
        let is = match (self.has_value, self.dump) {
            (false, _) => Some(ColumnUse::Member),
            (true, Some(_)) => Some(DumpFormat::column(name).is),
            // No note has reported this member as ignored, so it is an error.
            (true, None) => names::of_name(name).filter(|is| *is != ColumnUse::Ignored),
        };
        let Some(is) = is else {
            let remedy = "correct its name, or choose what each member becomes";
            let wrong = Wrong::new(&cell.text(), "is in no part of a record", remedy);
            return Err(wrong.in_column(name));
        };
        Ok(Part::new(name, is, self.has_value))
    }
}

/// A record under way.
pub struct Draft<'a> {
    meaning: &'a Meaning,
    record: FileRecord,
    members: String,
    /// Date and time of day may stand in two columns.
    moment: String,
}

impl Draft<'_> {
    pub fn field(&mut self, at: usize, text: &str) -> Result<(), Wrong> {
        let part = &self.meaning.parts[at];
        if part.is_unnamed && text.is_empty() {
            Ok(())
        } else {
            self.put(part, Cell::Text(text))
        }
    }

    /// `at` is where the last object had such a member.
    pub fn member(&mut self, at: usize, name: &str, json: &str) -> Result<(), Wrong> {
        let parts = &self.meaning.parts;
        let expected = parts.get(at).filter(|part| part.name == name);
        let found = expected.or_else(|| parts.iter().find(|part| part.name == name));
        match found {
            Some(part) => self.put(part, Cell::Json(json)),
            None => {
                let part = self.meaning.unexpected(name, Cell::Json(json))?;
                self.put(&part, Cell::Json(json))
            }
        }
    }

    /// Ends an object. One without members for the value is the value `{}`: only a missing value column makes a tombstone.
    pub fn end_object(&mut self, is_empty: bool) {
        let mut parts = self.meaning.parts.iter();
        let has_members =
            parts.any(|part| matches!(part.is, ColumnUse::Member | ColumnUse::Number));
        if self.members.is_empty() && (has_members || (is_empty && !self.meaning.is_exact)) {
            self.record.value = Some(b"{}".to_vec());
        }
    }

    /// A value that is no object.
    pub fn value(&mut self, json: &str) {
        self.record.value = json::payload(json);
    }

    fn put(&mut self, part: &Part, cell: Cell<'_>) -> Result<(), Wrong> {
        let put = match part.is {
            ColumnUse::Ignored => Ok(()),
            ColumnUse::Member => {
                self.add_member(&part.name, &cell.json());
                Ok(())
            }
            ColumnUse::Number => self.number(part, cell),
            ColumnUse::Key | ColumnUse::Value => self.payload(part, cell),
            ColumnUse::Timestamp => {
                let text = cell.text();
                if !self.moment.is_empty() && !text.is_empty() {
                    self.moment.push(' ');
                }
                self.moment.push_str(&text);
                Ok(())
            }
            ColumnUse::Partition => self.partition(&cell.text()),
            ColumnUse::Header => self.header(part, cell),
        };
        put.map_err(|wrong| match wrong.column {
            None => wrong.in_column(&part.name),
            Some(_) => wrong,
        })?;
        if part.stays {
            self.add_member(&part.name, &cell.json());
        }
        Ok(())
    }

    fn add_member(&mut self, name: &str, json: &str) {
        if !self.members.is_empty() {
            self.members.push(',');
        }
        self.members.push_str(&json::quoted(name));
        self.members.push(':');
        self.members.push_str(json);
    }

    fn number(&mut self, part: &Part, cell: Cell<'_>) -> Result<(), Wrong> {
        let json = match cell {
            Cell::Text("") | Cell::Json("null") => "null".to_owned(),
            Cell::Json(json) if json.starts_with(|c: char| c == '-' || c.is_ascii_digit()) => {
                json.to_owned()
            }
            cell => self.meaning.numbers.parse(&cell.text())?,
        };
        self.add_member(&part.name, &json);
        Ok(())
    }

    fn payload(&mut self, part: &Part, cell: Cell<'_>) -> Result<(), Wrong> {
        let bytes = match (part.is_base64, cell) {
            (false, Cell::Json(json)) if let Some(dump) = self.meaning.dump => {
                dump.payload(json)?
            }
            (true, cell) => cell.bytes().map(|text| decoded(&text)).transpose()?,
            (false, Cell::Text(text)) if self.meaning.is_export => {
                let unmarked = text.strip_prefix('\'');
                let unmarked = unmarked.filter(|text| writer::needs_apostrophe(text));
                unmarked.map(Vec::from).or_else(|| cell.bytes())
            }
            (false, cell) => cell.bytes(),
        };
        let into = match part.is {
            ColumnUse::Key => &mut self.record.key,
            _ => &mut self.record.value,
        };
        if bytes.is_some() && into.is_some() {
            let why = "is given although the record has one already";
            return Err(Wrong::new(&cell.text(), why, "remove one of them"));
        }
        if bytes.is_some() {
            *into = bytes;
        }
        Ok(())
    }

    fn partition(&mut self, text: &str) -> Result<(), Wrong> {
        if text.is_empty() {
            return Ok(());
        }
        let number = text.parse().ok().filter(|number| *number >= 0);
        let Some(number) = number else {
            let remedy = "write its number, or leave the column out";
            return Err(Wrong::new(text, "is not a partition", remedy));
        };
        self.record.partition = Some(PartitionIndex(number));
        Ok(())
    }

    fn header(&mut self, part: &Part, cell: Cell<'_>) -> Result<(), Wrong> {
        if names::has_all_headers(&part.name) {
            return self.all_headers(part, cell);
        }
        let value = if part.is_base64 {
            cell.bytes().map(|text| decoded(&text)).transpose()?
        } else {
            cell.bytes()
        };
        let name = part.name.trim_end_matches(names::BASE64);
        if value.is_some() || matches!(cell, Cell::Json(_)) {
            self.record.headers.push((name.as_bytes().to_vec(), value));
        }
        Ok(())
    }

    fn all_headers(&mut self, part: &Part, cell: Cell<'_>) -> Result<(), Wrong> {
        let written = match cell {
            Cell::Text("") | Cell::Json("null") => return Ok(()),
            Cell::Text(text) => text.to_owned(),
            Cell::Json(json) if json.starts_with('"') => json::text_of(json),
            Cell::Json(json) => json.to_owned(),
        };
        let headers = match self.meaning.dump {
            _ if json::check(&written, 0).is_err() => None,
            Some(dump) => dump.headers(written.trim())?,
            None => headers_of(written.trim()),
        };
        let Some(headers) = headers else {
            let remedy = "write them as {\"name\":\"value\"}";
            return Err(Wrong::new(&written, "is not a list of headers", remedy));
        };
        for (name, value) in headers {
            self.record.headers.push(if part.is_base64 {
                (decoded(&name)?, value.map(|v| decoded(&v)).transpose()?)
            } else {
                (name, value)
            });
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<FileRecord, Wrong> {
        let line = self.record.line;
        if !self.moment.is_empty() {
            let mut parts = self.meaning.parts.iter();
            let column = parts.rfind(|part| part.is == ColumnUse::Timestamp);
            let name = column.map_or("timestamp", |part| &part.name);
            let moment = self.meaning.dates.parse(&self.moment);
            self.record.timestamp_ms = Some(moment.map_err(|w| w.in_column(name).at(line))?);
        }
        if !self.members.is_empty() {
            let members = mem::take(&mut self.members);
            self.record.value = Some(format!("{{{members}}}").into_bytes());
        }
        Ok(self.record)
    }
}

/// Headers from `{"trace":"7f"}`, or from a list of `["trace","7f"]` or of `{"key":"trace","value":"7f"}`.
pub fn headers_of(json: &str) -> Option<Vec<Header>> {
    let of_element = |element: &str| {
        let parts = element
            .starts_with(['[', '{'])
            .then(|| json::parts(element))?;
        let (name, value) = match (&element[..1], &parts[..]) {
            ("[", [name, value]) => (*name, *value),
            ("{", [_, _, _, _]) => (
                json::member(element, "key")?,
                json::member(element, "value")?,
            ),
            _ => return None,
        };
        name.starts_with('"')
            .then(|| (json::text_of(name).into_bytes(), json::payload(value)))
    };
    let of_member = |(name, value): (String, &str)| (name.into_bytes(), json::payload(value));
    match json.get(..1)? {
        "{" => Some(json::members(json).into_iter().map(of_member).collect()),
        "[" => json::parts(json).into_iter().map(of_element).collect(),
        _ => None,
    }
}

pub fn decoded(base64: &[u8]) -> Result<Vec<u8>, Wrong> {
    let decoded = STANDARD.decode(base64.trim_ascii());
    decoded.map_err(|_| {
        let text = String::from_utf8_lossy(base64);
        Wrong::new(&text, "is not base64", "correct it")
    })
}
