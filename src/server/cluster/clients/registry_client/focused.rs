//! Decodes the record that the window has selected, once for as long as it stays selected.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_decode::{RecordDecoder, RecordInput, SchemaLookup, SchemaNeeded};
use klar_model::{
    BrowseSnapshot, CellKind, ClusterSnapshot, DETAIL_BYTES, DecodedPart, DecodedRecord,
    FieldTreeLimit, FocusedRecordFields, RecordDetail, RecordFormat, RecordLane, RecordLookup,
    TopicFormats,
};

use super::SchemaResult;

#[derive(Default)]
pub struct FocusedRecordDecoder {
    /// The record that was last decoded, and the result.
    decoded: Option<(Arc<RecordLookup>, Arc<FocusedRecordFields>)>,
    is_stale: bool,
    /// The decoder of the last record's topic, which has already parsed that topic's schemas.
    decoder: Option<(String, RecordDecoder)>,
}

impl FocusedRecordDecoder {
    /// Makes the next call decode the record again.
    pub fn invalidate(&mut self) {
        self.is_stale = true;
        self.decoder = None;
    }

    /// Returns `None` while the record's schema is being looked up.
    pub fn decode(
        &mut self,
        lookup: Option<&Arc<RecordLookup>>,
        formats: &BTreeMap<String, TopicFormats>,
        snapshot: &ClusterSnapshot,
        look_up: impl FnMut(&SchemaLookup) -> Option<SchemaResult>,
    ) -> Option<Arc<FocusedRecordFields>> {
        self.decoded.take_if(|(known, _)| Some(&*known) != lookup);
        let RecordLookup::Found(record) = &**lookup? else {
            return None;
        };
        if !matches!(record.kind, CellKind::Record | CellKind::Tombstone) {
            return None;
        }
        // Outdated fields stay visible until their replacement is ready, so the inspector does not flicker.
        if (self.decoded.is_none() || self.is_stale)
            && let Some(decoded) = self.decode_record(record, formats, snapshot, look_up)
        {
            let fields = FocusedRecordFields {
                topic: record.topic.clone(),
                partition: record.partition,
                offset: record.offset,
                record: decoded,
            };
            self.decoded = Some((Arc::clone(lookup?), Arc::new(fields)));
            self.is_stale = false;
        }
        self.decoded.as_ref().map(|(_, fields)| Arc::clone(fields))
    }

    fn decode_record(
        &mut self,
        record: &RecordDetail,
        formats: &BTreeMap<String, TopicFormats>,
        snapshot: &ClusterSnapshot,
        mut look_up: impl FnMut(&SchemaLookup) -> Option<SchemaResult>,
    ) -> Option<DecodedRecord> {
        let known = self
            .decoder
            .take()
            .filter(|(topic, _)| *topic == record.topic);
        let (topic, mut decoder) = known.unwrap_or_else(|| {
            let formats = formats.get(&record.topic).cloned().unwrap_or_default();
            (
                record.topic.clone(),
                RecordDecoder::new(&record.topic, formats),
            )
        });
        let browse = snapshot.browse.as_deref();
        match browse.and_then(|browse| listed_key_format(browse, record)) {
            None => {
                decoder.forget_keys();
                for key in lane_keys(&snapshot.lanes, &record.topic) {
                    decoder.sample_key(Some(key));
                }
            }
            listed => decoder.assume_key_format(listed),
        }

        let mut has_every_schema = true;
        let mut decoded = loop {
            match decoder.decode(&RecordInput::from_detail(record), FieldTreeLimit::DETAIL) {
                Ok(decoded) => break decoded,
                Err(SchemaNeeded(needed)) => {
                    let schema = look_up(&needed)?;
                    has_every_schema &= schema.is_ok();
                    decoder.provide(needed, schema);
                }
            }
        };
        // A decoder remembers a failed lookup, which may succeed for the next record.
        self.decoder = has_every_schema.then_some((topic, decoder));
        for (part, len) in [
            (&mut decoded.key, record.key_len),
            (&mut decoded.value, record.value_len),
        ] {
            if let Some(part) = part.as_mut().filter(|_| len > DETAIL_BYTES as u64) {
                mark_as_cut(part);
            }
        }
        Some(decoded)
    }
}

/// The format that a search has guessed for this key, or else for the topic's other keys of its length.
fn listed_key_format(browse: &BrowseSnapshot, record: &RecordDetail) -> Option<RecordFormat> {
    let mut alike = browse.rows.iter().filter(|row| {
        row.topic.as_deref().unwrap_or(&browse.query.topic) == record.topic
            && row.key_len == record.key_len
    });
    let row = alike
        .clone()
        .find(|row| row.key == record.key)
        .or_else(|| alike.next())?;
    Some(row.decoded.as_ref()?.key.as_ref()?.format)
}

/// The keys that a topic's lanes hold in full.
fn lane_keys<'a>(lanes: &'a [Arc<RecordLane>], topic: &str) -> Vec<&'a [u8]> {
    lanes
        .iter()
        .filter(|lane| lane.topic == topic)
        .flat_map(|lane| &lane.keys)
        .filter(|key| key.start.len() == key.len as usize)
        .map(|key| key.start.as_slice())
        .collect()
}

/// A snapshot has only the beginning of a very large key or value.
fn mark_as_cut(part: &mut DecodedPart) {
    match &mut part.fields {
        Ok(tree) => tree.truncated = true,
        Err(_) if part.format == RecordFormat::Registry(None) => {}
        Err(why) => *why = format!("the window shows only the first {} MiB", DETAIL_BYTES >> 20),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_whole_keys_of_the_same_topic_are_sampled() {
        let lanes = [("t", 1, 1), ("t", 2, 40), ("u", 3, 1)].map(|(topic, byte, len)| {
            let lane = json!({
                "topic": topic, "partition": 0, "from": 0, "to": 1, "cells": [], "batches": [],
                "keys": [{"hash": 0, "start": [byte], "len": len}],
            });
            Arc::new(serde_json::from_value::<RecordLane>(lane).unwrap())
        });
        assert_eq!(lane_keys(&lanes, "t").concat(), [1_u8]);
    }
}
