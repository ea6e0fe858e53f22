//! Lines of a key, a separator and a value, as kcat's `-K` and the console producer's `key.separator` take them.
//!
//! They are imported as JSON lines, so a running klar needs no format of its own for them.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::IgnoredAny;

use super::writer::{format_timestamp, headers};
use super::{FileRecord, RecordFormatError, json};

pub const CHOOSE_SPLITTING: &str = "choose whether lines are split or kept whole";

/// One or more characters. The key ends where they first occur, unless it is a JSON object or array that contains them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySeparator(String);

impl FromStr for KeySeparator {
    type Err = String;

    fn from_str(text: &str) -> Result<KeySeparator, String> {
        if text.is_empty() || text.contains(['\n', '\r']) {
            return Err(r"write one or more characters of a line, such as :, \t or tab".into());
        }
        if text == "tab" {
            return Ok(KeySeparator("\t".into()));
        }
        Ok(KeySeparator(text.replace(r"\t", "\t")))
    }
}

impl KeySeparator {
    /// Moves the beginning of a record's value into its key.
    ///
    /// # Errors
    /// The value has no separator.
    pub fn split(&self, record: &mut FileRecord) -> Result<(), RecordFormatError> {
        let separator = self.0.as_bytes();
        let line = record.value.as_deref().unwrap_or_default();
        let after_json = json_key_len(line).filter(|len| line[*len..].starts_with(separator));
        let first = || {
            line.windows(separator.len())
                .position(|window| window == separator)
        };
        let Some(start) = after_json.or_else(first) else {
            let why = format!("has no key separator `{}`", super::excerpt(&self.0));
            let error = RecordFormatError::new(&String::from_utf8_lossy(line), why, "");
            return Err(error.at(record.line));
        };

        record.key = Some(line[..start].to_vec());
        if let Some(value) = &mut record.value {
            value.drain(..start + separator.len());
        }
        Ok(())
    }
}

/// Names what divides a line that looks like a key and a value: its only tab, or a tab or a colon before JSON.
pub fn apparent_separator(line: &str) -> Option<&'static str> {
    let is_key = |key: &str| !key.is_empty() && !key.contains([' ', '"', '{', '[']);
    let is_json = |value: &str| value.starts_with(['{', '[']) && json::check(value, 1).is_ok();
    if let Some((key, value)) = line.split_once('\t') {
        return (is_json(value) || (is_key(key) && !value.contains('\t'))).then_some("a tab");
    }
    let (key, value) = line.split_once(':')?;
    (is_key(key) && (is_json(value) || matches!(value, "" | "null"))).then_some("a colon")
}

/// The length of the JSON object or array that a line begins with.
fn json_key_len(line: &[u8]) -> Option<usize> {
    if !matches!(line.first(), Some(b'{' | b'[')) {
        return None;
    }
    let mut values = serde_json::Deserializer::from_slice(line).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    Some(values.byte_offset())
}

impl FileRecord {
    pub fn replace_empty_with_null(&mut self) {
        self.key.take_if(|key| key.is_empty());
        self.value.take_if(|value| value.is_empty());
    }
}

/// Writes records as lines of JSON, which an import reads back as the same records.
pub struct ImportLineWriter {
    has_keys: bool,
    shared_key: Option<Vec<u8>>,
    /// What follows the value in every line.
    ending: String,
    line: String,
}

impl ImportLineWriter {
    /// `has_keys` says whether any record may have a key. All get the timestamp and the headers of `shared`, and its key if
    /// it has one.
    pub fn new(has_keys: bool, shared: &FileRecord) -> ImportLineWriter {
        let mut ending = String::new();
        if let Some(ms) = shared.timestamp_ms {
            ending += &format!(",\"timestamp\":\"{}\"", format_timestamp(ms));
        }
        if let Some((name, headers)) = headers(shared) {
            ending += &format!(",\"{name}\":{headers}");
        }

        ImportLineWriter {
            has_keys,
            shared_key: shared.key.clone(),
            ending: ending + "}\n",
            line: String::new(),
        }
    }

    /// Only the key and the value of `record` count.
    pub fn write(&mut self, record: &FileRecord, to: &mut Vec<u8>) {
        let line = &mut self.line;
        line.clear();
        line.push('{');
        if self.has_keys {
            let key = self.shared_key.as_deref().or(record.key.as_deref());
            push_member(line, "key", key);
            line.push(',');
        }
        push_member(line, "value", record.value.as_deref());

        to.extend_from_slice(line.as_bytes());
        to.extend_from_slice(self.ending.as_bytes());
    }
}

fn push_member(line: &mut String, name: &str, bytes: Option<&[u8]>) {
    line.push('"');
    line.push_str(name);
    let Some(bytes) = bytes else {
        line.push_str("\":null");
        return;
    };

    if let Ok(text) = str::from_utf8(bytes) {
        line.push_str("\":");
        json::push_quoted(line, text);
    } else {
        line.push_str("_base64\":\"");
        STANDARD.encode_string(bytes, line);
        line.push('"');
    }
}

#[cfg(test)]
mod tests {
    use klar_model::{FileFormat, FileReadSettings};

    use super::*;
    use crate::{RecordReader, sample};

    /// An import of piped lines relies on this, and does not read them all first.
    #[test]
    fn any_first_line_shows_how_all_are_read() {
        assert_read_back(true, &FileRecord::default());

        let header = |value: &str| (b"a".to_vec(), Some(value.into()));
        let times = [
            -1,
            0,
            1_700_000_000_123,
            253_370_764_800_000,
            -99_999_999_999_999,
        ];
        for timestamp_ms in times.map(Some).into_iter().chain([None]) {
            let options = FileRecord {
                headers: vec![header("null"), header(""), header("{\"b\": 1}")],
                timestamp_ms,
                ..FileRecord::default()
            };
            assert_read_back(false, &options);
        }
    }

    /// All records have the headers and the timestamp of `options`.
    fn assert_read_back(has_keys: bool, options: &FileRecord) {
        let parts = [None, Some(b"text".to_vec()), Some(vec![0xff])];
        let keys = if has_keys { &parts[..] } else { &parts[..1] };
        let pairs = keys
            .iter()
            .flat_map(|key| parts.iter().map(move |value| (key, value)));
        let records = Vec::from_iter(pairs.zip(1..).map(|((key, value), line)| FileRecord {
            key: key.clone(),
            value: value.clone(),
            line,
            ..options.clone()
        }));
        let mut writer = ImportLineWriter::new(has_keys, options);
        let mut all = Vec::new();
        records
            .iter()
            .for_each(|record| writer.write(record, &mut all));
        let requested = FileReadSettings {
            format: Some(FileFormat::JsonLines),
            encoding: Some("utf-8".into()),
            ..FileReadSettings::default()
        };

        for first in &records {
            let mut beginning = Vec::new();
            writer.write(first, &mut beginning);
            let sampled = sample("", &beginning, false, &requested).unwrap();

            // The reader's own beginning has only lines like the first.
            let copies = crate::SAMPLE_BYTES / beginning.len() + 1;
            let mut reader = RecordReader::new(&sampled.reading);
            reader.feed(&beginning.repeat(copies));
            reader.feed(&all);
            reader.finish();

            let read = std::iter::from_fn(|| reader.next()).skip(copies);
            let read = read.map(Result::unwrap).map(|record| FileRecord {
                line: record.line - copies as u64,
                ..record
            });
            assert_eq!(Vec::from_iter(read), records, "{first:?}");
        }
    }
}
