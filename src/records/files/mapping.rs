//! Builds a record from the fields of a row or the members of an object, according to each column's role.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klar_base::ids::PartitionIndex;
use klar_model::{ColumnUse, ImportColumn};
use klar_schema::CellType;

use super::cell_meanings::QuoteMeanings;
use super::dumps::{self, DumpFormat};
use super::field_columns::{self, NestedField, scalar_type};
use super::field_content::FieldContent;
pub use super::json_headers::parse_headers;
use super::numbers::NumberFormat;
use super::time_columns::DateParser;
use super::{CellMeaning, FileRecord, RecordFormatError, json, names};

/// The roles that at most one column can have. A timestamp may be split into date and time columns.
pub const SINGLE_COLUMN_USES: [ColumnUse; 3] =
    [ColumnUse::Key, ColumnUse::Value, ColumnUse::Partition];

/// The name of a header, and its value.
pub type RawHeader = (Vec<u8>, Option<Vec<u8>>);

/// One column with its resolved role.
pub struct MappedColumn {
    pub name: String,
    pub role: ColumnUse,
    is_base64: bool,
    has_all_headers: bool,
    /// Whether a key or timestamp column is also kept as a member of the value.
    also_in_value: bool,
    /// Whether klar generated its name. Such a column counts only where it is not empty.
    is_unnamed: bool,
    /// In a decoded table, the field of the key or value that the column holds; otherwise empty.
    field_path: Vec<String>,
}

impl MappedColumn {
    fn new(name: &str, role: ColumnUse, has_value: bool) -> MappedColumn {
        let may_be_in_value = match role {
            ColumnUse::Key => !names::is_only_key(name),
            ColumnUse::Timestamp => true,
            _ => false,
        };
        MappedColumn {
            name: name.to_owned(),
            role,
            is_base64: name.ends_with(names::BASE64_SUFFIX) && role != ColumnUse::Member,
            has_all_headers: role == ColumnUse::Header && names::has_all_headers(name),
            also_in_value: may_be_in_value && !has_value,
            is_unnamed: false,
            field_path: Vec::new(),
        }
    }
}

/// The roles of all columns, and the formats of their dates and numbers.
pub struct ColumnMapping {
    pub columns: Vec<MappedColumn>,
    positions: BTreeMap<String, usize>,
    /// Whether some column is a member of the value.
    has_members: bool,
    /// Whether the columns say where each record was stored.
    is_dump: bool,
    /// Whether a column is the whole value. Otherwise the value is an object of the members.
    has_value: bool,
    dates: DateParser,
    numbers: NumberFormat,
    /// Whether klar exported the table. Exports prefix an apostrophe to text that a spreadsheet would alter.
    is_export: bool,
    /// Whether objects are records with exactly klar's names, and can have no other members.
    is_exact: bool,
    /// Whether the value is the text of the whole JSON object.
    pub keeps_objects: bool,
    /// The tool that wrote the file.
    pub dump: Option<DumpFormat>,
    pub(super) quote_meanings: QuoteMeanings,
}

impl ColumnMapping {
    /// Fails if the columns' roles contradict each other.
    pub fn new(
        columns: &[ImportColumn],
        dates: DateParser,
        numbers: NumberFormat,
    ) -> Result<ColumnMapping, RecordFormatError> {
        let has_value = columns.iter().any(|c| c.is == ColumnUse::Value);
        let has_fields = names::is_decoded_table(columns.iter().map(|c| c.name.as_str()));
        let field_path = |column: &ImportColumn| match column.is {
            ColumnUse::Key | ColumnUse::Value if has_fields => {
                field_columns::field_path(&column.name)
            }
            _ => Vec::new(),
        };
        let is_whole = |column: &ImportColumn| {
            field_path(column).is_empty() && names::stored_as_role(&column.name).is_none()
        };
        for (at, column) in columns.iter().enumerate() {
            let is_base64 = |column: &ImportColumn| column.name.ends_with(names::BASE64_SUFFIX);
            let is_same = |other: &&ImportColumn| {
                other.is == column.is && is_base64(other) == is_base64(column) && is_whole(other)
            };
            if SINGLE_COLUMN_USES.contains(&column.is)
                && is_whole(column)
                && let Some(other) = columns[..at].iter().find(is_same)
            {
                let why = format!("is mapped to the same field as column {}", other.name);
                return Err(
                    RecordFormatError::new("", why, "choose one of them").in_column(&column.name)
                );
            }
            if has_value && matches!(column.is, ColumnUse::Member | ColumnUse::Number) {
                let why = "cannot be a field of the value: another column is the whole value";
                let remedy = "ignore one of them, or make both fields of the value";
                return Err(RecordFormatError::new("", why, remedy).in_column(&column.name));
            }
        }
        let part = |column: &ImportColumn| MappedColumn {
            field_path: field_path(column),
            ..MappedColumn::new(&column.name, column.is, has_value)
        };
        let all_names = Vec::from_iter(columns.iter().map(|column| column.name.clone()));
        let is_member = |c: &ImportColumn| matches!(c.is, ColumnUse::Member | ColumnUse::Number);
        Ok(ColumnMapping {
            columns: columns.iter().map(part).collect(),
            has_members: columns.iter().any(is_member),
            is_dump: names::is_dump(&all_names),
            positions: all_names.into_iter().zip(0..).collect(),
            has_value,
            dates,
            numbers,
            is_export: columns
                .iter()
                .any(|c| matches!(&*c.name, "key_base64" | "value_base64")),
            is_exact: false,
            keeps_objects: false,
            dump: None,
            quote_meanings: QuoteMeanings::default(),
        })
    }

    /// The mapping for records in start files.
    pub fn exact() -> ColumnMapping {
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
        let columns = parts.map(|(name, is)| ImportColumn {
            name: name.to_owned(),
            is,
        });
        let mapping = ColumnMapping::new(&columns, DateParser::EXACT, NumberFormat::default());
        ColumnMapping {
            is_export: false,
            is_exact: true,
            ..mapping.expect("these roles do not contradict each other")
        }
    }

    pub fn set_unnamed(&mut self, at: usize) {
        self.columns[at].is_unnamed = true;
    }

    /// `value_bytes` is about the size of a value that has all members.
    pub fn builder(&self, line: u64, value_bytes: usize) -> FileRecordBuilder<'_> {
        FileRecordBuilder {
            mapping: self,
            record: FileRecord {
                line,
                ..FileRecord::default()
            },
            members: String::with_capacity(if self.has_value { 0 } else { value_bytes }),
            fields: Default::default(),
            timestamp_text: String::new(),
        }
    }

    /// Refuses a record whose details say that the dump lacks some of its bytes.
    fn check_ignored(&self, name: &str, cell: FieldContent<'_>) -> Result<(), RecordFormatError> {
        if name == "truncated" && self.has_value && cell.text() == "true" && self.is_dump {
            let why = "the tool that saved the record has truncated its value";
            let remedy = "save it without truncation, or make this column a header";
            return Err(RecordFormatError::new("", why, remedy));
        }
        self.dump.map_or(Ok(()), |dump| dump.check_ignored(name))
    }

    /// Maps a member that has no column.
    fn map_other_member(
        &self,
        name: &str,
        cell: FieldContent<'_>,
    ) -> Result<MappedColumn, RecordFormatError> {
        if self.has_value && names::is_explanation(name) {
            return Ok(MappedColumn::new(name, ColumnUse::Ignored, true));
        }
        if let Some(role) = names::stored_as_role(name).filter(|_| self.has_value) {
            return Ok(MappedColumn::new(name, role, true));
        }
        if self.is_exact {
            let why = format!("unknown key `{}`", super::excerpt(name));
            let remedy = "a record has key, value, headers, partition and timestamp";
            return Err(RecordFormatError {
                is_unknown_key: true,
                ..RecordFormatError::new("", why, remedy)
            });
        }
        let is = match (self.has_value, self.dump) {
            (false, _) => Some(ColumnUse::Member),
            (true, Some(_)) => Some(DumpFormat::column(name).is),
            (true, None) if names::describes_record(name) && self.is_dump => {
                Some(ColumnUse::Ignored)
            }
            // No note has reported this member as ignored, so it is an error.
            (true, None) => names::role_for_name(name).filter(|is| *is != ColumnUse::Ignored),
        };
        let Some(is) = is else {
            let remedy = "correct its name, or choose how each field is mapped";
            let error = RecordFormatError::new(
                &cell.text(),
                "is not mapped to any part of a record",
                remedy,
            );
            return Err(error.in_column(name));
        };
        Ok(MappedColumn::new(name, is, self.has_value))
    }
}

/// A record that is being built.
pub struct FileRecordBuilder<'a> {
    mapping: &'a ColumnMapping,
    record: FileRecord,
    /// The object so far, without its last brace.
    members: String,
    /// The fields of the key and of the value in a decoded table.
    fields: [Vec<NestedField<'a>>; 2],
    /// Date and time of day may stand in two columns.
    timestamp_text: String,
}

impl FileRecordBuilder<'_> {
    pub fn field(&mut self, at: usize, text: &str) -> Result<(), RecordFormatError> {
        let part = &self.mapping.columns[at];
        let is_field = !part.field_path.is_empty();
        if (part.is_unnamed || is_field) && text.is_empty() {
            Ok(())
        } else if is_field {
            let fields = &mut self.fields[usize::from(part.role == ColumnUse::Value)];
            let json = field_columns::from_cell(text);
            fields.push((&part.field_path, json));
            Ok(())
        } else {
            self.put(part, FieldContent::Text(text))
        }
    }

    /// Adds an empty field whose meaning is known. Exports and dumps have their own ways to tell null from empty.
    pub fn empty_field(
        &mut self,
        at: usize,
        meaning: CellMeaning,
    ) -> Result<(), RecordFormatError> {
        let part = &self.mapping.columns[at];
        if self.mapping.is_export || self.mapping.dump.is_some() || part.is_unnamed {
            return self.field(at, "");
        }

        if !self.mapping.has_value {
            let name = part.name.as_str().into();
            self.record.cell_meanings.push((name, meaning));
        }
        let is_bytes = match part.role {
            ColumnUse::Key | ColumnUse::Value => true,
            ColumnUse::Header => !part.has_all_headers,
            _ => false,
        };
        if is_bytes && !part.is_base64 && meaning == CellMeaning::EmptyString {
            return self.put(part, FieldContent::Json("\"\""));
        }
        self.field(at, "")
    }

    /// Notes that a field's text means null if its schema allows that.
    pub fn note_null(&mut self, at: usize) {
        let name = self.mapping.columns[at].name.as_str();
        if !self.mapping.is_export && !self.mapping.has_value {
            self.record
                .cell_meanings
                .push((name.into(), CellMeaning::Null));
        }
    }

    /// Adds a member of an object. `at` is its expected position, to avoid a search.
    pub fn member(&mut self, at: usize, name: &str, json: &str) -> Result<(), RecordFormatError> {
        let parts = &self.mapping.columns;
        let expected = parts.get(at).filter(|part| part.name == name);
        let found = expected.or_else(|| Some(&parts[*self.mapping.positions.get(name)?]));
        match found {
            Some(part) => self.put(part, FieldContent::Json(json)),
            None => {
                let part = self
                    .mapping
                    .map_other_member(name, FieldContent::Json(json))?;
                self.put(&part, FieldContent::Json(json))
            }
        }
    }

    /// Ends an object. One without members for the value is the value `{}`: only a missing value column makes a
    /// tombstone.
    pub fn end_object(&mut self, json: &str, is_empty: bool) {
        if self.mapping.keeps_objects {
            self.members.clear();
            self.record.taken_key = None;
            self.record.value = Some(json.into());
            return;
        }

        let has_members = self.mapping.has_members;
        if self.members.is_empty() && (has_members || (is_empty && !self.mapping.is_exact)) {
            self.record.value = Some(b"{}".to_vec());
        }
    }

    /// Sets the value from JSON that is not an object.
    pub fn value(&mut self, json: &str) {
        self.record.value = json::payload(json);
    }

    fn put(
        &mut self,
        part: &MappedColumn,
        cell: FieldContent<'_>,
    ) -> Result<(), RecordFormatError> {
        let put = match part.role {
            ColumnUse::Ignored | ColumnUse::Header
                if self.mapping.has_value && dumps::marks_withheld(&part.name, cell.written()) =>
            {
                let why = "the tool that saved the record has withheld its key or value";
                Err(RecordFormatError::new(
                    "",
                    why,
                    "dump the topic with kcat -J",
                ))
            }
            ColumnUse::Ignored => self.mapping.check_ignored(&part.name, cell),
            ColumnUse::Member => {
                self.add_member(&part.name, cell);
                Ok(())
            }
            ColumnUse::Number => self.number(part, cell),
            role if names::stored_as_role(&part.name) == Some(role) => {
                let text = Some(cell.text()).filter(|text| !text.is_empty());
                self.record.stored_as[usize::from(role == ColumnUse::Value)] = text.map(Box::from);
                Ok(())
            }
            ColumnUse::Key | ColumnUse::Value => self.payload(part, cell),
            ColumnUse::Timestamp => {
                let text = cell.text();
                if !self.timestamp_text.is_empty() && !text.is_empty() {
                    self.timestamp_text.push(' ');
                }
                self.timestamp_text.push_str(&text);
                Ok(())
            }
            ColumnUse::Partition => self.partition(&cell.text()),
            ColumnUse::Header => self.header(part, cell),
        };
        put.map_err(|error| match error.column {
            None => error.in_column(&part.name),
            Some(_) => error,
        })?;
        if part.also_in_value {
            self.add_member(&part.name, cell);
        } else if part.role == ColumnUse::Key && !part.is_base64 && !self.mapping.has_value {
            self.record.taken_key = Some(cell.json().into());
        }
        Ok(())
    }

    fn add_member(&mut self, name: &str, cell: FieldContent<'_>) {
        let object = &mut self.members;
        object.push(if object.is_empty() { '{' } else { ',' });
        json::push_quoted(object, name);
        object.push(':');
        cell.push_json(object);
    }

    fn number(
        &mut self,
        part: &MappedColumn,
        cell: FieldContent<'_>,
    ) -> Result<(), RecordFormatError> {
        let text = cell.text();
        let json = match cell {
            FieldContent::Text("") | FieldContent::Json("null") => "null".into(),
            FieldContent::Json(json) if scalar_type(json) == Some(CellType::Number) => json.into(),
            _ => self.mapping.numbers.parse(&text)?,
        };
        self.add_member(&part.name, FieldContent::Json(&json));
        Ok(())
    }

    fn payload(
        &mut self,
        part: &MappedColumn,
        cell: FieldContent<'_>,
    ) -> Result<(), RecordFormatError> {
        let bytes = match (part.is_base64, cell) {
            (false, FieldContent::Json(json)) if let Some(dump) = self.mapping.dump => {
                dump.payload(json)?
            }
            (true, cell) => cell.bytes().map(|text| decode_base64(&text)).transpose()?,
            (false, FieldContent::Text(text)) if self.mapping.is_export => {
                let unmarked = text.strip_prefix('\'');
                let unmarked = unmarked.filter(|text| field_columns::needs_apostrophe(text));
                unmarked.map(Vec::from).or_else(|| cell.bytes())
            }
            (false, cell) => cell.bytes(),
        };
        let into = match part.role {
            ColumnUse::Key => &mut self.record.key,
            _ => &mut self.record.value,
        };
        if bytes.is_some() && into.is_some() {
            let why = "sets a field that the record already has";
            return Err(RecordFormatError::new(
                &cell.text(),
                why,
                "remove one of them",
            ));
        }
        if bytes.is_some() {
            *into = bytes;
        }
        Ok(())
    }

    fn partition(&mut self, text: &str) -> Result<(), RecordFormatError> {
        if text.is_empty() {
            return Ok(());
        }
        let number = text.parse().ok().filter(|number| *number >= 0);
        let Some(number) = number else {
            let remedy = "write its number, or leave the column out";
            return Err(RecordFormatError::new(text, "is not a partition", remedy));
        };
        self.record.partition = Some(PartitionIndex(number));
        Ok(())
    }

    fn header(
        &mut self,
        part: &MappedColumn,
        cell: FieldContent<'_>,
    ) -> Result<(), RecordFormatError> {
        if part.has_all_headers {
            return self.all_headers(part, cell);
        }
        let value = if part.is_base64 {
            cell.bytes().map(|text| decode_base64(&text)).transpose()?
        } else {
            cell.bytes()
        };
        let name = part.name.trim_end_matches(names::BASE64_SUFFIX);
        if value.is_some() || matches!(cell, FieldContent::Json(_)) {
            self.record.headers.push((name.as_bytes().to_vec(), value));
        }
        Ok(())
    }

    fn all_headers(
        &mut self,
        part: &MappedColumn,
        cell: FieldContent<'_>,
    ) -> Result<(), RecordFormatError> {
        let written = match cell {
            FieldContent::Text("") | FieldContent::Json("null") => return Ok(()),
            FieldContent::Text(text) => text.to_owned(),
            FieldContent::Json(json) if json.starts_with('"') => json::unquote(json),
            FieldContent::Json(json) => json.to_owned(),
        };
        let headers = match self.mapping.dump {
            _ if json::check(&written, 0).is_err() => None,
            Some(dump) => dump.headers(written.trim())?,
            None => parse_headers(written.trim()),
        };
        let Some(headers) = headers else {
            let remedy = "write them as {\"name\":\"value\"}";
            return Err(RecordFormatError::new(
                &written,
                "is not a list of headers",
                remedy,
            ));
        };
        for (name, value) in headers {
            self.record.headers.push(if part.is_base64 {
                (
                    decode_base64(&name)?,
                    value.map(|v| decode_base64(&v)).transpose()?,
                )
            } else {
                (name, value)
            });
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<FileRecord, RecordFormatError> {
        let line = self.record.line;
        if !self.timestamp_text.is_empty() {
            let mut parts = self.mapping.columns.iter();
            let column = parts.rfind(|part| part.role == ColumnUse::Timestamp);
            let name = column.map_or("timestamp", |part| &part.name);
            let moment = self
                .mapping
                .dates
                .parse_record_timestamp(&self.timestamp_text);
            self.record.timestamp_ms = Some(moment.map_err(|w| w.in_column(name).at(line))?);
        }
        if !self.members.is_empty() {
            self.members.push('}');
            self.record.value = Some(self.members.into_bytes());
        }
        let parts = [
            ("key", &mut self.record.key),
            ("value", &mut self.record.value),
        ];
        for ((name, part), fields) in parts.into_iter().zip(self.fields) {
            if fields.is_empty() {
                continue;
            }
            let json = field_columns::nest(fields).map_err(|error| error.at(line))?;
            if part.replace(json.into_bytes()).is_some() {
                let why = "is filled, and so are the columns of its fields";
                let error = RecordFormatError::new("", why, "empty one of them");
                return Err(error.in_column(name).at(line));
            }
        }
        Ok(self.record)
    }
}

pub fn decode_base64(base64: &[u8]) -> Result<Vec<u8>, RecordFormatError> {
    let decoded = STANDARD.decode(base64.trim_ascii());
    decoded.map_err(|_| {
        let text = String::from_utf8_lossy(base64);
        RecordFormatError::new(&text, "is not base64", "correct it")
    })
}
