//! Says which records would add nothing to a topic's sample, so that their sender need not take another.
//!
//! It knows only topics with text keys, and values that are all text or all JSON. Such a record is written as it is.
//! A later sample could differ only by having lost older records.

use std::sync::Arc;

use klar_model::{HashVerdict, KeyPlacement, SampleCoverage, SchemaEvidence};

use super::expectation::is_json;
use super::json_fields::JsonFieldTypes;
use super::key_routing;

const UUID_CHARS: usize = 36;

/// The sample of a topic whose records have no schema, no encoding, and no header that a deserializer needs.
#[derive(Debug)]
pub struct PlainSample {
    sample: Arc<KeyPlacement>,
    has_keys: bool,
    /// `None` if the values are text.
    field_types: Option<JsonFieldTypes>,
}

impl PlainSample {
    /// `None` for any other topic, and unless the sample is whole and has values.
    pub fn of(sample: &Arc<KeyPlacement>) -> Option<PlainSample> {
        let keys = sample.stored.as_deref()?;
        let values = sample.values.as_deref()?;

        let has_schema = keys.has_schema_headers
            || values.has_schema_headers
            || keys.evidence != SchemaEvidence::default()
            || values.evidence != SchemaEvidence::default();
        if sample.coverage == SampleCoverage::Interrupted
            || has_schema
            || values.has_oversized_binary
            || values.values.is_empty()
            || !values.type_ids.is_empty()
            || !keys.keys.iter().all(|key| is_plain_key(key))
        {
            return None;
        }

        let field_types = if values.values.iter().all(|value| is_json_container(value)) {
            Some(JsonFieldTypes::of(&values.values))
        } else if values.values.iter().all(|value| is_plain_text(value)) {
            None
        } else {
            return None;
        };
        Some(PlainSample {
            sample: Arc::clone(sample),
            has_keys: !keys.keys.is_empty(),
            field_types,
        })
    }

    pub fn sample(&self) -> &Arc<KeyPlacement> {
        &self.sample
    }

    /// Whether a record with this key and value, and without headers, only confirms what the sample shows.
    pub fn is_confirmed_by(&self, key: &[u8], value: &[u8]) -> bool {
        self.is_confirmed_by_key(key) && self.is_confirmed_by_value(value)
    }

    fn is_confirmed_by_key(&self, key: &[u8]) -> bool {
        // A sample leaves empty keys out.
        if key.is_empty() {
            return key_routing::usable_hash(&self.sample).is_some();
        }
        if !self.has_keys || !is_plain_key(key) {
            return false;
        }

        // Until the hash is decided, each new key is evidence.
        let is_decided = matches!(
            self.sample.verdict,
            HashVerdict::Decided { .. } | HashVerdict::OnePartition
        );
        is_decided || key_routing::partitions_of(&self.sample, key).len() == 1
    }

    fn is_confirmed_by_value(&self, value: &[u8]) -> bool {
        match &self.field_types {
            Some(known) => {
                is_json_container(value) && known.includes(&JsonFieldTypes::of(&[value.to_vec()]))
            }
            None => is_plain_text(value),
        }
    }
}

/// The first character rules out JSON's containers and strings, and a byte-order mark.
fn is_plain_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| {
        text.starts_with(char::is_alphanumeric) && !text.contains(char::is_control)
    })
}

/// A typed UUID gets the spelling of a stored one, so each new one matters.
fn is_plain_key(key: &[u8]) -> bool {
    is_plain_text(key) && key.len() != UUID_CHARS
}

fn is_json_container(bytes: &[u8]) -> bool {
    matches!(bytes.first(), Some(b'{' | b'[')) && str::from_utf8(bytes).is_ok() && is_json(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use klar_base::ids::PartitionIndex;
    use klar_model::{StoredKeys, StoredValues};

    use super::*;
    use crate::key_routing::SampledKey;

    fn sample_of(partitions: i32, key: &[u8], value: &[u8]) -> Option<PlainSample> {
        let keys = BTreeSet::from_iter(SampledKey::new(key, PartitionIndex(0)));
        PlainSample::of(&Arc::new(KeyPlacement {
            stored: Some(Arc::new(StoredKeys {
                keys: vec![key.to_vec()],
                ..StoredKeys::default()
            })),
            values: Some(Arc::new(StoredValues {
                values: vec![value.to_vec()],
                ..StoredValues::default()
            })),
            ..key_routing::infer("t", partitions, &keys, SampleCoverage::Everything)
        }))
    }

    #[test]
    fn only_a_record_like_the_sampled_ones_confirms_them() {
        for (partitions, sampled, key, value, is_confirmed) in [
            (1, "paid", "b", "open", true),
            (1, "paid", "b", "{}", false),
            (1, "paid", "{}", "open", false),
            (1, "paid", "b", "a\0", false),
            (6, "paid", "a", "open", true),
            (6, "paid", "b", "open", false),
            (1, r#"{"n":1,"m":2}"#, "a", r#"{"n":7}"#, true),
            (1, r#"{"n":1}"#, "a", r#"{"n":"7"}"#, false),
            (1, r#"{"n":1}"#, "a", r#"{"m":7}"#, false),
            (1, r#"{"n":1}"#, "a", "7", false),
        ] {
            let sample = sample_of(partitions, b"a", sampled.as_bytes()).unwrap();
            let found = sample.is_confirmed_by(key.as_bytes(), value.as_bytes());
            assert_eq!(found, is_confirmed, "{key} and {value} after {sampled}");
        }
    }

    #[test]
    fn a_topic_with_encoded_keys_or_values_is_not_plain() {
        assert!(sample_of(1, &7_i64.to_be_bytes(), b"paid").is_none());
        assert!(sample_of(1, b"a", b"Troms\xf8").is_none());
    }
}
