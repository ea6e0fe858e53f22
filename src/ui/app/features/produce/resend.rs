//! What the produce form remembers of a record that is sent again.
//!
//! Clients hash keys differently, and a topic may have grown since. Partitioning the key anew could therefore put it
//! into a second partition, where neither ordering nor compaction relates it to its earlier records.

use klar_base::ids::{PartitionIndex, Time};
use klar_model::RecordSubjects;

use super::form::{BytesField, FieldEncoding, ProduceForm, ProduceMode};

/// The record that the form was filled from.
#[derive(Debug, Clone, PartialEq)]
pub struct OriginalRecord {
    pub topic: String,
    pub partition: Option<PartitionIndex>,
    pub key: BytesField,
    pub subjects: RecordSubjects,
}

impl OriginalRecord {
    /// The record's partition, while the form sends the same key to the same topic.
    pub fn partition_for(&self, form: &ProduceForm) -> Option<PartitionIndex> {
        let key = form.key.as_key();
        let is_stream = form.mode == ProduceMode::AtRate;
        let expands = is_stream || !form.literal_placeholders;
        let varies = expands && key.template_text().is_some_and(has_placeholders);
        let is_spread = is_stream && key.encoding == FieldEncoding::Null;

        let is_same = form.topic == self.topic
            && form.record_subjects().key == self.subjects.key
            && self.has_key(&key);
        self.partition.filter(|_| is_same && !varies && !is_spread)
    }

    /// The same key may be written in hex, or as differently spaced JSON for a schema.
    fn has_key(&self, key: &BytesField) -> bool {
        if key.oversized().is_some() || self.key.oversized().is_some() {
            return key.oversized() == self.key.oversized();
        }

        let json = |field: &BytesField| serde_json::from_str::<serde_json::Value>(&field.text).ok();
        match self.subjects.key.as_ref().and_then(|_| json(&self.key)) {
            Some(original) => json(key) == Some(original),
            None => key.bytes("Key") == self.key.bytes("Key"),
        }
    }
}

/// Whether expanding this text as a template would change or refuse it.
pub fn has_placeholders(text: &str) -> bool {
    klar_source::expand_template(text, 0, Time(0), 0) != Ok(None)
}
