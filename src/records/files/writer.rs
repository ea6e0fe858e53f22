//! Writes records to a file so that they read back unchanged, or with the same meaning if they are decoded.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klar_base::ids::{Offset, Time};
use klar_decode::{PayloadFormat, RecordDecoder, RecordInput, SchemaNeeded};
use klar_model::{FileFormat, RecordFormat, RecordPart};
use klar_protocol::records::NO_TIMESTAMP;
use serde::Serialize;
use serde::de::IgnoredAny;

use super::field_columns::{FieldColumns, TableCell, needs_apostrophe};
use super::stored_as::DecodedJson;
use super::table_layout::SEPARATORS;
use super::time_columns::NO_TIMESTAMP_TEXT;
use super::{FileRecord, json, lines, names};

/// Excel reads a table as UTF-8 only if it begins with a byte-order mark.
const BYTE_ORDER_MARK: &str = "\u{feff}";
/// The years 0 to 9999, which [`Time::from_iso`] reads.
const ISO_YEARS_MS: RangeInclusive<i64> = -62_167_219_200_000..=253_402_300_799_999;
/// The columns of a decoded table, without those for fields.
const MAX_FIXED_COLUMNS: usize = 13;

/// A decoded table takes its columns from this many records, or from as many as have [`MAX_HELD_BYTES`].
const MAX_HELD_RECORDS: usize = 1_000;
const MAX_HELD_BYTES: usize = 4 * 1024 * 1024;

/// What is written for a key or value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DecodedPayload {
    /// The stored bytes: as text if they are, otherwise as base64.
    Stored,
    /// The stored bytes as base64.
    Bytes,
    /// Compact JSON in place of the stored bytes.
    Json(DecodedJson),
    /// The stored bytes as base64, and why they cannot be decoded.
    Undecodable(String),
}

impl DecodedPayload {
    /// Decodes a key or value for a file of this format.
    ///
    /// # Errors
    /// A schema must be provided first.
    pub fn new(
        decoder: &mut RecordDecoder,
        record: &RecordInput<'_>,
        part: RecordPart,
        file_format: FileFormat,
    ) -> Result<DecodedPayload, SchemaNeeded> {
        // Only keys and plain lines must be imported as the same bytes.
        let tests_encoding = part == RecordPart::Key || file_format == FileFormat::Lines;
        let exported = match decoder.export_json(record, part, tests_encoding)? {
            Ok(Some(exported)) => exported,
            Ok(None) => return Ok(DecodedPayload::Stored),
            Err(why) => return Ok(DecodedPayload::Undecodable(why)),
        };
        let format = match exported.format {
            PayloadFormat::Stored(RecordFormat::Text) => return Ok(DecodedPayload::Stored),
            PayloadFormat::Stored(RecordFormat::Bytes) => return Ok(DecodedPayload::Bytes),
            PayloadFormat::Stored(format) => format,
            // No name of a format says how to restore these, so an import must be given one.
            PayloadFormat::Converted(_) => RecordFormat::Bytes,
        };

        Ok(match String::from_utf8(exported.json) {
            Ok(json) => DecodedPayload::Json(DecodedJson {
                json,
                format,
                schema: exported.schema,
            }),
            Err(error) => DecodedPayload::Undecodable(error.to_string()),
        })
    }
}

/// Writes records in a format that [`super::RecordReader`] reads back as the same records, with JSON in place of a
/// decoded key or value. Plain lines have only values.
pub struct RecordWriter {
    format: FileFormat,
    separator: char,
    has_begun: bool,
    /// The columns of a decoded table for the fields of keys and of values.
    fields: Option<[FieldColumns; 2]>,
    /// The first records of a decoded table, until its columns are known.
    held: Vec<(FileRecord, Offset, [DecodedPayload; 2])>,
    held_bytes: usize,
    /// The fingerprint of the first decoded line's schema, if it has one. An import encodes all lines alike.
    line_schema: Option<Option<u32>>,
}

impl RecordWriter {
    pub fn new(format: FileFormat, separator: char) -> RecordWriter {
        RecordWriter {
            format,
            separator,
            has_begun: false,
            fields: None,
            held: Vec::new(),
            held_bytes: 0,
            line_schema: None,
        }
    }

    /// For decoded records. A table gets a column for each field of its first records.
    pub fn decoded(format: FileFormat, separator: char) -> RecordWriter {
        RecordWriter {
            fields: (format == FileFormat::Table).then(|| ["key", "value"].map(FieldColumns::new)),
            ..RecordWriter::new(format, separator)
        }
    }

    /// The format and separator that a file's name asks for.
    pub fn for_name(file_name: &str) -> (FileFormat, char) {
        match names::extension(file_name).as_str() {
            "csv" => (FileFormat::Table, ','),
            "tsv" | "tab" => (FileFormat::Table, '\t'),
            "json" => (FileFormat::JsonArray, ','),
            "jsonl" | "ndjson" => (FileFormat::JsonLines, ','),
            _ => (FileFormat::Lines, ','),
        }
    }

    pub fn format(&self) -> FileFormat {
        self.format
    }

    pub fn write(&mut self, record: &FileRecord, offset: Offset, to: &mut Vec<u8>) {
        self.put(record, offset, &[const { DecodedPayload::Stored }; 2], to);
    }

    /// Writes a record with its decoded key and value.
    pub fn write_decoded(
        &mut self,
        record: &FileRecord,
        offset: Offset,
        parts: &[DecodedPayload; 2],
        to: &mut Vec<u8>,
    ) {
        let Some(fields) = self.fields.as_mut().filter(|_| !self.has_begun) else {
            return self.put(record, offset, parts, to);
        };
        self.held_bytes += record.bytes();
        for (columns, part) in fields.iter_mut().zip(parts) {
            if let DecodedPayload::Json(DecodedJson { json, .. }) = part {
                columns.extend(json);
                self.held_bytes += json.len();
            }
        }
        self.held.push((record.clone(), offset, parts.clone()));
        if self.held.len() >= MAX_HELD_RECORDS || self.held_bytes >= MAX_HELD_BYTES {
            self.write_held(to);
        }
    }

    /// Checks that an import can restore the next value. Only plain lines have no place for how it was stored.
    ///
    /// # Errors
    /// A clause that says what the line would lose.
    pub fn check_exact(
        &mut self,
        record: &FileRecord,
        value: &DecodedPayload,
    ) -> Result<(), String> {
        let (FileFormat::Lines, DecodedPayload::Json(decoded), Some(bytes)) =
            (self.format, value, &record.value)
        else {
            return Ok(());
        };
        if !decoded.survives_as_line(bytes) {
            return Err(format!(
                "it cannot say how the value was stored ({})",
                decoded.format.label()
            ));
        }

        let schema = decoded.schema.as_ref().map(|schema| schema.fingerprint);
        if *self.line_schema.get_or_insert(schema) != schema {
            return Err("the value has another schema than those before it".into());
        }
        Ok(())
    }

    fn write_held(&mut self, to: &mut Vec<u8>) {
        for (record, offset, parts) in std::mem::take(&mut self.held) {
            self.put(&record, offset, &parts, to);
        }
    }

    fn put(
        &mut self,
        record: &FileRecord,
        offset: Offset,
        parts: &[DecodedPayload; 2],
        to: &mut Vec<u8>,
    ) {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        match self.format {
            FileFormat::Table => {
                if is_first {
                    self.write_header(to);
                }
                self.write_row(record, offset, parts, to);
            }
            FileFormat::JsonLines => {
                write_object(record, offset, parts, to);
                to.push(b'\n');
            }
            FileFormat::JsonArray => {
                append(to, [if is_first { "[\n" } else { ",\n" }]);
                write_object(record, offset, parts, to);
            }
            FileFormat::Lines => append(to, [&line(record.value.as_deref(), &parts[1]), "\n"]),
        }
    }

    /// Writes what ends the file.
    pub fn finish(&mut self, to: &mut Vec<u8>) {
        self.write_held(to);
        match self.format {
            FileFormat::Table if !self.has_begun => self.write_header(to),
            FileFormat::JsonArray if self.has_begun => to.extend_from_slice(b"\n]\n"),
            FileFormat::JsonArray => to.extend_from_slice(b"[]\n"),
            _ => {}
        }
    }

    fn write_header(&self, to: &mut Vec<u8>) {
        let mut columns = vec!["partition", "offset", "timestamp"];
        for (index, part) in ["key", "value"].into_iter().enumerate() {
            columns.push(part);
            let fields = self.fields.iter().flat_map(|fields| fields[index].names());
            columns.extend(fields.map(String::as_str));
        }
        columns.extend(["headers", "key_base64", "value_base64", "headers_base64"]);
        columns.extend(self.fields.iter().flat_map(|_| names::DECODING_ERRORS));
        columns.extend(self.fields.iter().flat_map(|_| names::STORED_AS));
        append(to, [BYTE_ORDER_MARK]);
        self.write_cells(&columns, to);
    }

    fn write_row(
        &mut self,
        record: &FileRecord,
        offset: Offset,
        parts: &[DecodedPayload; 2],
        to: &mut Vec<u8>,
    ) {
        let fields = self.fields.iter().flatten();
        let width: usize = fields.map(|columns| columns.names().len()).sum();
        let mut cells: Vec<TableCell<'_>> = Vec::with_capacity(MAX_FIXED_COLUMNS + width);
        cells.extend(
            [
                record.partition.map(|partition| partition.to_string()),
                Some(offset.0.to_string()),
                record.timestamp_ms.map(format_timestamp),
            ]
            .map(|text| TableCell::from(text.unwrap_or_default())),
        );

        let (key_base64, key_stored_as) = self.add_cells(
            &mut cells,
            RecordPart::Key,
            record.key.as_deref(),
            &parts[0],
        );
        let (value_base64, value_stored_as) = self.add_cells(
            &mut cells,
            RecordPart::Value,
            record.value.as_deref(),
            &parts[1],
        );
        let (headers, headers_base64) = match headers(record) {
            None => (String::new(), String::new()),
            Some(("headers", written)) => (written, String::new()),
            Some((_, written)) => (String::new(), written),
        };
        cells.extend([headers, key_base64, value_base64, headers_base64].map(TableCell::from));
        if self.fields.is_some() {
            cells.extend(parts.iter().map(|part| match part {
                DecodedPayload::Undecodable(why) => cell(Some(why.as_bytes())).0,
                _ => TableCell::default(),
            }));
            cells.extend([key_stored_as, value_stored_as].map(TableCell::from));
        }
        self.write_cells(&cells, to);
    }

    /// Adds the cell of the key or the value and those of its fields. Returns its cells for base64 and for how
    /// it was stored.
    fn add_cells<'a>(
        &mut self,
        cells: &mut Vec<TableCell<'a>>,
        part: RecordPart,
        bytes: Option<&'a [u8]>,
        payload: &'a DecodedPayload,
    ) -> (String, String) {
        let columns = self
            .fields
            .as_mut()
            .map(|fields| &mut fields[part as usize]);
        let width = columns.as_ref().map_or(0, |columns| columns.names().len());
        let first = cells.len();
        cells.resize(first + 1 + width, TableCell::default());

        let mut stored_as = None;
        let (whole, base64) = match payload {
            DecodedPayload::Stored => cell(bytes),
            DecodedPayload::Json(decoded) => {
                let fields = &mut cells[first + 1..];
                let joined = columns.and_then(|columns| columns.fill(&decoded.json, fields));
                let is_in_fields = joined.is_some();
                let text = joined.or_else(|| decoded.text());
                let text = text.as_deref().map(str::as_bytes);
                stored_as = decoded.stored_as(part, text, bytes.unwrap_or_default());

                let unsplit = if is_in_fields { None } else { text };
                let (whole, base64) = cell(unsplit);
                (whole.into_owned().into(), base64)
            }
            // An empty cell would read back as null.
            _ if bytes.is_none_or(<[u8]>::is_empty) => cell(bytes),
            _ => (
                TableCell::default(),
                STANDARD.encode(bytes.unwrap_or_default()),
            ),
        };
        cells[first] = whole;
        (base64, stored_as.unwrap_or_default())
    }

    fn write_cells(&self, cells: &[impl AsRef<str>], to: &mut Vec<u8>) {
        let mut buffer = [0; 4];
        let separator = &*self.separator.encode_utf8(&mut buffer);
        for (index, cell) in cells.iter().enumerate() {
            if index > 0 {
                append(to, [separator]);
            }
            match cell.as_ref() {
                "" => {}
                cell if self.needs_quotes(cell) => append_quoted(to, cell),
                cell => append(to, [cell]),
            }
        }
        to.push(b'\n');
    }

    /// Whether a cell contains anything that a program opening the file might interpret.
    fn needs_quotes(&self, cell: &str) -> bool {
        let is_special = |byte: u8| matches!(byte, b'"' | b'\r' | b'\n') || is_separator(byte);
        let is_edge = |c: char| c.is_whitespace() || c.is_control();
        let has_unusual_separator = !u8::try_from(self.separator).is_ok_and(is_separator);

        cell.bytes().any(is_special)
            || cell.starts_with(is_edge)
            || cell.ends_with(is_edge)
            || has_unusual_separator && cell.contains(self.separator)
    }
}

fn is_separator(byte: u8) -> bool {
    SEPARATORS.into_iter().any(|separator| separator == byte)
}

fn append<const N: usize>(to: &mut Vec<u8>, pieces: [&str; N]) {
    for piece in pieces {
        to.extend_from_slice(piece.as_bytes());
    }
}

/// Appends a cell between quotes, with its own quotes doubled.
fn append_quoted(to: &mut Vec<u8>, cell: &str) {
    // JSON has a quote every few bytes, so searching for them is slow. The cell is written over a run of quotes instead,
    // of which one is skipped wherever it is needed.
    let mut end = to.len() + 1;
    to.resize(end + 2 * cell.len() + 1, b'"');
    let room = to.as_mut_slice();
    for byte in cell.bytes() {
        room[end] = byte;
        end += 1 + usize::from(byte == b'"');
    }
    to.truncate(end + 1);
}

fn append_json(to: &mut Vec<u8>, value: &(impl Serialize + ?Sized)) {
    serde_json::to_writer(to, value).expect("text and integers are always JSON");
}

/// Whether a line is a record in the JSON formats of [`RecordWriter`], or the header of its tables.
pub fn is_export_line(line: &[u8]) -> bool {
    let columns = line.split(|byte| b",;\t".contains(byte));
    if columns
        .take(3)
        .eq(["partition", "offset", "timestamp"].map(str::as_bytes))
    {
        return true;
    }

    let line = line.strip_suffix(b",").unwrap_or(line).trim_ascii_start();
    line.starts_with(b"{\"partition\":")
        && serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(line).is_ok_and(|members| {
            let has = |name: &str| members.contains_key(name);
            has("offset")
                && (has("key") || has("key_base64"))
                && (has("value") || has("value_base64"))
        })
}

/// A key or value for a table: as text, or else as base64. An apostrophe marks empty text, and text that a spreadsheet
/// would run as a formula.
fn cell(bytes: Option<&[u8]>) -> (TableCell<'_>, String) {
    let Some(bytes) = bytes else {
        return Default::default();
    };
    match str::from_utf8(bytes) {
        Ok(text) if needs_apostrophe(text) => (format!("'{text}").into(), String::new()),
        Ok(text) => (text.into(), String::new()),
        Err(_) => (TableCell::default(), STANDARD.encode(bytes)),
    }
}

fn line(value: Option<&[u8]>, part: &DecodedPayload) -> String {
    match (part, value) {
        (DecodedPayload::Json(decoded), _) => decoded.line(value.unwrap_or_default()),
        (DecodedPayload::Bytes, Some(bytes)) => lines::encode_bytes(bytes, None),
        (DecodedPayload::Undecodable(why), Some(bytes)) => lines::encode_bytes(bytes, Some(why)),
        _ => lines::encode_value(value),
    }
}

/// Formats a timestamp as ISO 8601, or as a number if its year does not have four digits.
pub(crate) fn format_timestamp(ms: i64) -> String {
    if ms == NO_TIMESTAMP {
        NO_TIMESTAMP_TEXT.to_owned()
    } else if ISO_YEARS_MS.contains(&ms) {
        Time::from_ms(ms).iso().to_string()
    } else {
        format!("ms {ms}")
    }
}

fn write_object(
    record: &FileRecord,
    offset: Offset,
    parts: &[DecodedPayload; 2],
    to: &mut Vec<u8>,
) {
    to.push(b'{');
    if let Some(partition) = record.partition {
        append(to, ["\"partition\":"]);
        append_json(to, &partition.0);
        to.push(b',');
    }
    append(to, ["\"offset\":"]);
    append_json(to, &offset.0);
    if let Some(ms) = record.timestamp_ms {
        append(to, [",\"timestamp\":\"", &format_timestamp(ms), "\""]);
    }

    write_payload(RecordPart::Key, record.key.as_deref(), &parts[0], to);
    write_payload(RecordPart::Value, record.value.as_deref(), &parts[1], to);
    if let Some((name, headers)) = headers(record) {
        append(to, [",\"", name, "\":", &headers]);
    }
    to.push(b'}');
}

fn write_payload(
    part: RecordPart,
    bytes: Option<&[u8]>,
    decoded: &DecodedPayload,
    to: &mut Vec<u8>,
) {
    let name = part.name();
    append(to, [",\"", name]);
    let Some(bytes) = bytes else {
        return append(to, ["\":null"]);
    };

    match decoded {
        DecodedPayload::Json(decoded) => {
            append(to, ["\":", &decoded.json]);
            let text = decoded.text();
            if let Some(how) = decoded.stored_as(part, text.as_deref().map(str::as_bytes), bytes) {
                append(to, [",\"", name, "_stored_as\":\"", &how, "\""]);
            }
        }
        DecodedPayload::Stored if let Ok(text) = str::from_utf8(bytes) => {
            append(to, ["\":"]);
            append_json(to, text);
        }
        _ => append(to, ["_base64\":\"", &STANDARD.encode(bytes), "\""]),
    }
    if let DecodedPayload::Undecodable(why) = decoded {
        append(to, [",\"", name, "_error\":"]);
        append_json(to, why);
    }
}

/// All headers as JSON, and the name that says whether they are text.
pub(crate) fn headers(record: &FileRecord) -> Option<(&'static str, String)> {
    if record.headers.is_empty() {
        return None;
    }
    let text = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(json::quoted);
    let pair = |name: Option<String>, value: Option<Option<String>>| {
        Some((name?, value?.unwrap_or_else(|| "null".to_owned())))
    };
    let as_text = record.headers.iter().map(|(name, value)| {
        let value = match value {
            Some(value) => text(value).map(Some),
            None => Some(None),
        };
        pair(text(name), value)
    });
    if let Some(pairs) = as_text.collect::<Option<Vec<_>>>() {
        return Some(("headers", object_or_list(&pairs)));
    }
    let encoded = |bytes: &[u8]| format!("\"{}\"", STANDARD.encode(bytes));
    let pairs = record.headers.iter().map(|(name, value)| {
        let value = value.as_deref().map_or("null".to_owned(), encoded);
        (encoded(name), value)
    });
    Some(("headers_base64", pair_list(&Vec::from_iter(pairs))))
}

/// Joins names and values that are JSON already: as an object, or as a list if a name is repeated.
fn object_or_list(pairs: &[(String, String)]) -> String {
    let is_repeated = |at: usize| pairs[..at].iter().any(|(name, _)| *name == pairs[at].0);
    if (0..pairs.len()).any(is_repeated) {
        return pair_list(pairs);
    }

    let members = pairs.iter().map(|(name, value)| format!("{name}:{value}"));
    format!("{{{}}}", Vec::from_iter(members).join(","))
}

fn pair_list(pairs: &[(String, String)]) -> String {
    let pairs = pairs
        .iter()
        .map(|(name, value)| format!("[{name},{value}]"));
    format!("[{}]", Vec::from_iter(pairs).join(","))
}
