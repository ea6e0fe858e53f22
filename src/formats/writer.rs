//! Writes records to a file so that they read back unchanged.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klar_base::ids::{Offset, Time};
use klar_inspect::FileFormat;

use super::{FileRecord, json, lines, names};

/// Excel reads a table as UTF-8 only if it begins with a byte-order mark.
const BYTE_ORDER_MARK: char = '\u{feff}';

const COLUMNS: [&str; 9] = [
    "partition",
    "offset",
    "timestamp",
    "key",
    "value",
    "headers",
    "key_base64",
    "value_base64",
    "headers_base64",
];

/// Writes records in a format that [`super::RecordReader`] reads back as the same records. Plain lines have only
/// values.
pub struct RecordWriter {
    format: FileFormat,
    separator: char,
    has_begun: bool,
}

impl RecordWriter {
    pub fn new(format: FileFormat, separator: char) -> RecordWriter {
        RecordWriter {
            format,
            separator,
            has_begun: false,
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

    pub fn write(&mut self, record: &FileRecord, offset: Offset, to: &mut Vec<u8>) {
        let text = match self.format {
            FileFormat::Table => self.row(record, offset),
            FileFormat::JsonLines => object(record, offset),
            FileFormat::JsonArray if self.has_begun => format!(",\n{}", object(record, offset)),
            FileFormat::JsonArray => format!("[\n{}", object(record, offset)),
            FileFormat::Lines => lines::encode_value(record.value.as_deref()),
        };
        if self.format == FileFormat::Table && !self.has_begun {
            self.write_header(to);
        }
        self.has_begun = true;
        to.extend_from_slice(text.as_bytes());
        if self.format != FileFormat::JsonArray {
            to.push(b'\n');
        }
    }

    /// Writes what ends the file.
    pub fn finish(&mut self, to: &mut Vec<u8>) {
        match self.format {
            FileFormat::Table if !self.has_begun => self.write_header(to),
            FileFormat::JsonArray if self.has_begun => to.extend_from_slice(b"\n]\n"),
            FileFormat::JsonArray => to.extend_from_slice(b"[]\n"),
            _ => {}
        }
    }

    fn write_header(&self, to: &mut Vec<u8>) {
        let names = COLUMNS.join(&self.separator.to_string());
        to.extend_from_slice(format!("{BYTE_ORDER_MARK}{names}\n").as_bytes());
    }

    fn row(&self, record: &FileRecord, offset: Offset) -> String {
        let (key, key_base64) = cell(record.key.as_deref());
        let (value, value_base64) = cell(record.value.as_deref());
        let (headers, headers_base64) = match headers(record) {
            None => (String::new(), String::new()),
            Some(("headers", written)) => (written, String::new()),
            Some((_, written)) => (String::new(), written),
        };
        let fields = [
            record.partition.map(|p| p.to_string()).unwrap_or_default(),
            offset.0.to_string(),
            record
                .timestamp_ms
                .map(format_timestamp)
                .unwrap_or_default(),
            key,
            value,
            headers,
            key_base64,
            value_base64,
            headers_base64,
        ];
        let fields = fields.map(|field| self.quoted(field));
        fields.join(&self.separator.to_string())
    }

    /// Quotes a field if it contains anything that a program opening the file might interpret.
    fn quoted(&self, field: String) -> String {
        let needs = |c: char| "\",;|\t\r\n".contains(c) || c == self.separator;
        let has_edge = |c: char| c.is_whitespace() || c.is_control();
        if field.contains(needs) || field.starts_with(has_edge) || field.ends_with(has_edge) {
            format!("\"{}\"", field.replace('"', "\"\""))
        } else {
            field
        }
    }
}

/// A key or value for a table: as text, or else as base64. An apostrophe marks empty text, and text that a spreadsheet
/// would run as a formula.
fn cell(bytes: Option<&[u8]>) -> (String, String) {
    let Some(bytes) = bytes else {
        return (String::new(), String::new());
    };
    let Ok(text) = std::str::from_utf8(bytes) else {
        return (String::new(), STANDARD.encode(bytes));
    };
    let mark = if needs_apostrophe(text) { "'" } else { "" };
    (format!("{mark}{text}"), String::new())
}

/// Whether a table has an apostrophe before this text.
pub fn needs_apostrophe(text: &str) -> bool {
    let is_blank = |c: char| c.is_whitespace() || c.is_control();
    let is_formula = |c: char| "=+-@＝＋－＠".contains(c);
    text.is_empty()
        || text.starts_with(['\'', '\t', '\r', '\n'])
        || text.trim_start_matches(is_blank).starts_with(is_formula)
}

/// Formats a timestamp as ISO 8601, or as a number if it is outside the calendar's range.
fn format_timestamp(ms: i64) -> String {
    let iso = Time::from_ms(ms).iso().to_string();
    if Time::from_iso(&iso) == Some(Time::from_ms(ms)) {
        iso
    } else {
        format!("ms {ms}")
    }
}

fn object(record: &FileRecord, offset: Offset) -> String {
    let mut members = Vec::new();
    if let Some(partition) = record.partition {
        members.push(format!("\"partition\":{partition}"));
    }
    members.push(format!("\"offset\":{}", offset.0));
    if let Some(ms) = record.timestamp_ms {
        members.push(format!(
            "\"timestamp\":{}",
            json::quoted(&format_timestamp(ms))
        ));
    }
    members.push(payload("key", record.key.as_deref()));
    members.push(payload("value", record.value.as_deref()));
    if let Some((name, headers)) = headers(record) {
        members.push(format!("\"{name}\":{headers}"));
    }
    format!("{{{}}}", members.join(","))
}

fn payload(name: &str, bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else {
        return format!("\"{name}\":null");
    };
    match std::str::from_utf8(bytes) {
        Ok(text) => format!("\"{name}\":{}", json::quoted(text)),
        Err(_) => format!("\"{name}_base64\":\"{}\"", STANDARD.encode(bytes)),
    }
}

/// All headers as JSON, and the name that says whether they are text.
fn headers(record: &FileRecord) -> Option<(&'static str, String)> {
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
    let list = |pairs: Vec<(String, String)>| {
        let pairs = pairs
            .iter()
            .map(|(name, value)| format!("[{name},{value}]"));
        format!("[{}]", pairs.collect::<Vec<_>>().join(","))
    };
    if let Some(pairs) = as_text.collect::<Option<Vec<_>>>() {
        let is_repeated = |at: usize| pairs[..at].iter().any(|(name, _)| *name == pairs[at].0);
        if (0..pairs.len()).any(is_repeated) {
            return Some(("headers", list(pairs)));
        }
        let members = pairs.iter().map(|(name, value)| format!("{name}:{value}"));
        let members = members.collect::<Vec<_>>().join(",");
        return Some(("headers", format!("{{{members}}}")));
    }
    let encoded = |bytes: &[u8]| format!("\"{}\"", STANDARD.encode(bytes));
    let pairs = record.headers.iter().map(|(name, value)| {
        let value = value.as_deref().map_or("null".to_owned(), encoded);
        (encoded(name), value)
    });
    Some(("headers_base64", list(pairs.collect())))
}
