//! The records of a topic in a start file: inline, as JSON lines, or as lines of plain text.

use std::io::{self, Read as _};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use serde_json::json;

use super::values::{Pairs, Payload, Setting};
use crate::ids::{PartitionIndex, Time, partition_for_key};
use crate::system::open_regular;

/// Bytes that the records files of one start file may have together.
pub const RECORDS_BYTES: u64 = 64 * 1024 * 1024;
/// Records one start file may have.
pub const RECORDS: usize = 1_000_000;

/// One record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordLine {
    /// `None` is a null key.
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// `None` until [`place`] has decided.
    pub partition: Option<PartitionIndex>,
    /// Milliseconds since the Unix epoch; `None` is the moment of writing.
    pub timestamp_ms: Option<i64>,
}

/// A record as it is written down.
#[derive(serde::Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct Written {
    key: Option<Payload>,
    value: Option<Payload>,
    headers: Pairs<Option<Payload>>,
    partition: Option<i32>,
    timestamp: Option<Setting>,
    /// Exported records say where they were, which decides nothing here.
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    /// Bytes that are no text.
    key_base64: Option<String>,
    value_base64: Option<String>,
    headers_base64: Vec<(String, Option<String>)>,
}

impl<'de> Deserialize<'de> for RecordLine {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RecordLine, D::Error> {
        struct Line;
        impl<'de> Visitor<'de> for Line {
            type Value = RecordLine;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a record's value, or a record such as { key = \"a\", value = \"b\" }")
            }
            fn visit_str<E>(self, text: &str) -> Result<RecordLine, E> {
                Ok(RecordLine::of_value(text.as_bytes()))
            }
            fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<RecordLine, A::Error> {
                let written = Written::deserialize(MapAccessDeserializer::new(fields))?;
                written.record().map_err(A::Error::custom)
            }
        }
        deserializer.deserialize_any(Line)
    }
}

impl Written {
    fn record(self) -> Result<RecordLine, String> {
        let key = either("key", self.key, self.key_base64)?;
        let value = either("value", self.value, self.value_base64)?;
        let text = |(name, value): (String, Option<Payload>)| {
            (name.into_bytes(), value.map(|Payload(bytes)| bytes))
        };
        let mut headers: Vec<_> = self.headers.0.into_iter().map(text).collect();
        for (name, value) in self.headers_base64 {
            let value = value.map(|value| decoded("headers", &value)).transpose()?;
            headers.push((decoded("headers", &name)?, value));
        }
        Ok(RecordLine {
            key,
            value,
            headers,
            partition: self.partition.map(PartitionIndex),
            timestamp_ms: self.timestamp.map(|when| moment(&when.0)).transpose()?,
        })
    }
}

fn either(
    name: &str,
    text: Option<Payload>,
    base64: Option<String>,
) -> Result<Option<Vec<u8>>, String> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(format!("both {name} and {name}_base64 are given")),
        (Some(Payload(bytes)), None) => Ok(Some(bytes)),
        (None, Some(base64)) => decoded(name, &base64).map(Some),
        (None, None) => Ok(None),
    }
}

fn decoded(name: &str, base64: &str) -> Result<Vec<u8>, String> {
    let decoded = BASE64.decode(base64);
    decoded.map_err(|error| format!("{name}_base64 is no base64: {error}"))
}

/// Milliseconds since the Unix epoch, from such a number or from `2026-01-31T12:00:00Z`.
pub fn moment(text: &str) -> Result<i64, String> {
    let number = text.parse().ok();
    let moment = number.or_else(|| Time::from_iso(text).map(Time::as_ms));
    moment.ok_or_else(|| {
        format!("{text} is no moment: write 2026-01-31T12:00:00Z, or milliseconds since 1970")
    })
}

impl RecordLine {
    fn of_value(value: &[u8]) -> RecordLine {
        RecordLine {
            value: Some(value.to_vec()),
            ..RecordLine::default()
        }
    }

    /// The record as one JSON line that reads back as the same.
    pub fn json(&self) -> String {
        let mut fields = serde_json::Map::new();
        let mut put = |name: &str, bytes: &Option<Vec<u8>>| {
            let Some(bytes) = bytes else { return };
            match std::str::from_utf8(bytes) {
                Ok(text) => fields.insert(name.to_owned(), json!(text)),
                Err(_) => fields.insert(format!("{name}_base64"), json!(BASE64.encode(bytes))),
            };
        };
        put("key", &self.key);
        put("value", &self.value);
        if !self.headers.is_empty() {
            let (name, headers) = self.headers_json();
            fields.insert(name.to_owned(), headers);
        }
        if let Some(partition) = self.partition {
            fields.insert("partition".to_owned(), json!(partition.0));
        }
        if let Some(ms) = self.timestamp_ms {
            fields.insert("timestamp".to_owned(), json!(ms));
        }
        serde_json::Value::Object(fields).to_string()
    }

    fn headers_json(&self) -> (&'static str, serde_json::Value) {
        let text = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(str::to_owned);
        let pair = |(name, value): &(Vec<u8>, Option<Vec<u8>>)| {
            let value = match value {
                Some(value) => Some(text(value)?),
                None => None,
            };
            Some((text(name)?, value))
        };
        let pairs: Option<Vec<(String, Option<String>)>> = self.headers.iter().map(pair).collect();
        match pairs {
            Some(pairs) => ("headers", json!(pairs)),
            None => {
                let encoded = self.headers.iter().map(|(name, value)| {
                    let value = value.as_ref().map(|value| BASE64.encode(value));
                    (BASE64.encode(name), value)
                });
                ("headers_base64", json!(encoded.collect::<Vec<_>>()))
            }
        }
    }
}

/// Reads a records file: a JSON object in each line of a `.jsonl` file, a value in each line of any other. `room` is
/// how many bytes the start file's records may still have.
///
/// Why it cannot be read, with the line if one is wrong.
pub fn read(path: &Path, room: &mut u64) -> Result<Vec<RecordLine>, String> {
    let bytes = read_within(path, *room)?;
    *room -= bytes.len() as u64;
    let is_json = path
        .extension()
        .is_some_and(|e| e == "jsonl" || e == "ndjson");
    let mut records = Vec::new();
    for (number, line) in (1..).zip(bytes.split(|byte| *byte == b'\n')) {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.is_empty() {
            continue;
        }
        records.push(if is_json {
            serde_json::from_slice(line).map_err(|error| {
                let why = error.to_string();
                let why = why.split(" at line ").next().unwrap_or_default();
                format!(
                    "{}, line {number}: {}",
                    path.display(),
                    super::in_words(why)
                )
            })?
        } else {
            RecordLine::of_value(line)
        });
    }
    Ok(records)
}

fn read_within(path: &Path, room: u64) -> Result<Vec<u8>, String> {
    let read = || -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        open_regular(path)?.take(room + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let bytes = read().map_err(|error| format!("{}: {error}", path.display()))?;
    if bytes.len() as u64 > room {
        let limit = RECORDS_BYTES / 1024 / 1024;
        let path = path.display();
        return Err(format!(
            "{path}: the records of a start file may have {limit} MiB, and here are more"
        ));
    }
    Ok(bytes)
}

/// Gives each record its partition: the one it names, that of its key as Kafka's clients choose it, or by turns.
///
/// A record names a partition that does not exist.
pub fn place(records: &mut [RecordLine], partitions: i32) -> Result<(), String> {
    let mut turn = 0;
    for (number, record) in (1..).zip(records) {
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_for_key(key, partitions),
            (None, None) => {
                turn += 1;
                PartitionIndex((turn - 1) % partitions)
            }
        };
        if !(0..partitions).contains(&partition.0) {
            return Err(format!(
                "record {number} names partition {partition}, and the last one is {}",
                partitions - 1
            ));
        }
        record.partition = Some(partition);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(name: &str, text: &str) -> Result<Vec<RecordLine>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        let mut room = RECORDS_BYTES;
        read(&path, &mut room)
    }

    #[test]
    fn a_line_is_a_record_or_a_value() {
        let lines = "{\"offset\":7,\"key\":\"a\",\"value\":{\"qty\":2},\"headers\":{\"h\":null},\"timestamp\":5}\n\n\
                     {\"key\":\"a\",\"value\":null}\r\n\"plain\"\n";
        let records = read_text("r.jsonl", lines).unwrap();
        assert_eq!(records.len(), 3);
        assert_eq!(records[0].value.as_deref(), Some(&b"{\"qty\":2}"[..]));
        assert_eq!(records[0].headers, [(b"h".to_vec(), None)]);
        assert_eq!(records[0].timestamp_ms, Some(5));
        assert_eq!((&records[1].value, records[1].key.is_some()), (&None, true));
        assert_eq!(records[2].value.as_deref(), Some(&b"plain"[..]));
        let text = read_text("r.txt", "{\"key\":1}\nb\r\n").unwrap();
        assert_eq!(text[0].value.as_deref(), Some(&b"{\"key\":1}"[..]));
        assert_eq!(text[1].value.as_deref(), Some(&b"b"[..]));
    }

    #[test]
    fn what_is_wrong_is_named_with_its_line() {
        let error = read_text("r.jsonl", "{}\n{\"kye\":\"a\"}\n").unwrap_err();
        assert!(
            error.contains("r.jsonl, line 2: unknown key `kye`"),
            "{error}"
        );
        let error = read_text("r.jsonl", "{\"value_base64\":\"?\"}").unwrap_err();
        assert!(
            error.contains("line 1: value_base64 is no base64"),
            "{error}"
        );
        let error = read(Path::new("/nowhere/r.txt"), &mut 1).unwrap_err();
        assert!(error.starts_with("/nowhere/r.txt: "), "{error}");
    }

    #[test]
    fn a_record_written_down_reads_back_whatever_its_bytes() {
        let binary = RecordLine {
            key: Some(vec![0, 159]),
            value: Some(b"text \"quoted\"\n".to_vec()),
            headers: vec![(b"h".to_vec(), Some(vec![255])), (b"h".to_vec(), None)],
            partition: Some(PartitionIndex(2)),
            timestamp_ms: Some(1_709_210_096_789),
        };
        let twice = RecordLine {
            headers: vec![(b"h".to_vec(), Some(b"1".to_vec())), (b"h".to_vec(), None)],
            ..RecordLine::default()
        };
        for record in [binary, twice, RecordLine::default()] {
            let line = record.json();
            assert_eq!(serde_json::from_str::<RecordLine>(&line).unwrap(), record);
        }
    }

    #[test]
    fn every_record_gets_a_partition_and_keeps_the_one_it_names() {
        let mut records = vec![RecordLine::of_value(b"v"); 4];
        records[1].key = Some(b"abc".to_vec());
        records[2].partition = Some(PartitionIndex(9));
        place(&mut records, 10).unwrap();
        let placed: Vec<i32> = records.iter().map(|r| r.partition.unwrap().0).collect();
        assert_eq!(placed, [0, 7, 9, 1]);
        assert!(
            place(&mut records, 9)
                .unwrap_err()
                .contains("record 3 names partition 9")
        );
    }
}
