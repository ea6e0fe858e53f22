//! Record batches as values: what a Produce step writes, and what a Fetch brought.
//!
//! `[a, b]` is one batch of two records with these values. `{records: […], codec: zstd, …}` says more, also what
//! no honest producer would write; `[{records: …}, {records: …}]` is several batches.

use klar::ids::{ProducerEpoch, ProducerId};
use klar_protocol::records::{BatchBuilder, BatchHeader, CompressionCodec};
use serde_json::{Value, json};

/// The positions of the header fields that a test batch may falsify.
const PATCHES: &[(&str, usize, usize)] = &[
    ("base_offset", 0, 8),
    ("length", 8, 4),
    ("leader_epoch", 12, 4),
    ("magic", 16, 1),
    ("attributes", 21, 2),
    ("last_offset_delta", 23, 4),
    ("base_timestamp", 27, 8),
    ("max_timestamp", 35, 8),
    ("count", 57, 4),
];

/// The bytes of what a step describes.
pub fn encode(value: &Value) -> Vec<u8> {
    match value {
        Value::String(raw) => raw.clone().into_bytes(),
        Value::Array(all) if all.iter().any(|one| one.get("records").is_some()) => {
            all.iter().flat_map(batch).collect()
        }
        Value::Array(_) => batch(&json!({ "records": value })),
        one => batch(one),
    }
}

fn batch(value: &Value) -> Vec<u8> {
    let number =
        |name: &str, default: i64| value.get(name).and_then(Value::as_i64).unwrap_or(default);
    let mut builder = BatchBuilder::new();
    if let Some(codec) = value.get("codec").and_then(Value::as_str) {
        builder = builder
            .codec(CompressionCodec::parse(codec).unwrap_or_else(|| panic!("no codec {codec}")));
    }
    if value.get("producer_id").is_some() {
        let epoch = ProducerEpoch(number("producer_epoch", 0) as i16);
        let sequence = number("sequence", 0) as i32;
        builder = builder.producer(ProducerId(number("producer_id", 0)), epoch, sequence);
    }
    if value["transactional"] == true {
        builder = builder.transactional();
    }
    if value["control"] == true {
        builder = builder.control();
    }
    for record in value["records"].as_array().into_iter().flatten() {
        push(&mut builder, record);
    }
    let mut bytes = builder.build().expect("a small batch");
    for (name, at, length) in PATCHES {
        if value.get(*name).is_some() {
            let number = number(name, 0).to_be_bytes();
            bytes[*at..at + length].copy_from_slice(&number[8 - length..]);
        }
    }
    let crc = crc32c::crc32c(&bytes[BatchHeader::CRC_COVERS_FROM..]);
    let crc = if value["crc"] == "wrong" { !crc } else { crc };
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// A record is its value, or `{key, value, timestamp, headers, bytes}`; `bytes` is how long a value is made.
fn push(builder: &mut BatchBuilder, record: &Value) {
    let text = |value: &Value| match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone().into_bytes()),
        other => Some(other.to_string().into_bytes()),
    };
    let Some(fields) = record.as_object() else {
        return builder.push(
            crate::normalize::now_ms(),
            None,
            text(record).as_deref(),
            &[],
        );
    };
    let value = match record.get("bytes").and_then(Value::as_u64) {
        Some(length) => Some(vec![b'x'; length as usize]),
        None => text(&record["value"]),
    };
    let headers: Vec<(Vec<u8>, Option<Vec<u8>>)> = fields
        .get("headers")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.clone().into_bytes(), text(value)))
        .collect();
    let headers: Vec<_> = headers
        .iter()
        .map(|(name, value)| (&name[..], value.as_deref()))
        .collect();
    let timestamp = record["timestamp"]
        .as_i64()
        .unwrap_or(crate::normalize::now_ms());
    builder.push(
        timestamp,
        text(&record["key"]).as_deref(),
        value.as_deref(),
        &headers,
    );
}

/// The batches in these bytes, field by field. Empty ones are left out: Apache Kafka serves some after compaction, klar
/// none, and clients skip them.
pub fn read(bytes: &[u8]) -> Value {
    klar_protocol::records::batches(bytes)
        .filter(|found| {
            found
                .as_ref()
                .map_or(true, |view| view.header().record_count != 0)
        })
        .map(|found| {
            let view = match found {
                Ok(view) => view,
                Err(error) => return json!({ "unreadable": error.to_string() }),
            };
            let header = view.header();
            json!({
                "base_offset": header.base_offset.0,
                "leader_epoch": header.leader_epoch.0,
                "attributes": header.attributes,
                "last_offset_delta": header.last_offset_delta,
                "base_timestamp_ms": header.base_timestamp_ms,
                "max_timestamp_ms": header.max_timestamp_ms,
                "producer_id": header.producer_id.0,
                "producer_epoch": header.producer_epoch.0,
                "base_sequence": header.base_sequence,
                "crc_ok": view.crc_ok(),
                "records": records(&view),
            })
        })
        .collect()
}

fn records(view: &klar_protocol::records::BatchView<'_>) -> Vec<Value> {
    let text = |bytes: &[u8]| match bytes.len() {
        0..=200 => bytes.escape_ascii().to_string(),
        length => format!("{length} bytes, crc {}", crc32c::crc32c(bytes)),
    };
    let mut all = Vec::new();
    let mut source = match view.records(64 * 1024 * 1024) {
        Ok(source) => source,
        Err(error) => return vec![json!(error.to_string())],
    };
    loop {
        match source.next_record() {
            Ok(None) => return all,
            Ok(Some(record)) => all.push(json!({
                "offset": record.offset.0,
                "timestamp_ms": record.timestamp_ms,
                "key": record.key.map(text),
                "value": record.value.map(text),
                "headers": record.headers().map(|(key, value)| json!([text(key), value.map(text)])).collect::<Vec<_>>(),
            })),
            Err(error) => {
                all.push(json!(error.to_string()));
                return all;
            }
        }
    }
}
