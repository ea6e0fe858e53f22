//! Gives each record the id by which it is compared, and finds the input record that an output belongs to.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, PartitionIndex};
use klar_cluster::TopicRecord;

/// The longest id that a sentence shows, in characters.
const MAX_SHOWN_CHARS: usize = 60;
const NULL_KEY: &str = "(null key)";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentifiedRecord {
    pub id: String,
    pub key: String,
    /// For an id that the observer printed, this is 0 and `offset` is its line.
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// What identifies a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordIdentity {
    Key,
    /// For output whose keys repeat, where a duplicate of one record could otherwise hide the loss of another.
    KeyAndValue,
    /// The value of `--match`.
    Expression,
}

impl RecordIdentity {
    /// Chooses between the key alone and the key with the value.
    pub fn for_output(records: &[TopicRecord]) -> RecordIdentity {
        let mut keys = BTreeSet::new();
        let is_new = |record: &TopicRecord| record.key.is_some() && keys.insert(record.key.clone());
        if records.iter().all(is_new) {
            RecordIdentity::Key
        } else {
            RecordIdentity::KeyAndValue
        }
    }

    /// Identifies a record by its own bytes.
    pub fn identify(self, record: &TopicRecord) -> IdentifiedRecord {
        let value = || record.value.as_deref().map_or("null".into(), bytes_text);
        let id = match (self, record.key.as_deref().map(bytes_text)) {
            (RecordIdentity::KeyAndValue, Some(key)) => format!("{key} = {}", value()),
            (RecordIdentity::KeyAndValue, None) => value(),
            (_, key) => key.unwrap_or_else(|| NULL_KEY.into()),
        };
        IdentifiedRecord::new(id, record)
    }
}

impl IdentifiedRecord {
    pub fn new(id: String, record: &TopicRecord) -> IdentifiedRecord {
        IdentifiedRecord {
            id,
            key: record.key.as_deref().map_or(NULL_KEY.into(), bytes_text),
            partition: record.partition,
            offset: record.offset,
        }
    }
}

/// Text as it is, and other bytes with escapes, so that different bytes stay different.
fn bytes_text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}

/// An id as a sentence shows it: in backticks, unless it reads as a name.
pub fn short_id(id: &str) -> String {
    let is_name = id.starts_with(char::is_alphabetic) && !id.contains(char::is_whitespace);
    let id = klar_schema::shortened(id, MAX_SHOWN_CHARS);
    if is_name { id } else { format!("`{id}`") }
}

/// Finds the input record of an output. An id or a key that several input records have finds none.
#[derive(Debug, Default)]
pub struct InputIndex {
    by_id: BTreeMap<String, Option<IdentifiedRecord>>,
    by_key: BTreeMap<String, Option<IdentifiedRecord>>,
    partition_by_key: BTreeMap<String, Option<PartitionIndex>>,
    partitions: BTreeSet<PartitionIndex>,
}

/// What fixes the order of an output record among those with its key and its `partition`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OrderSource {
    /// The input partition that it comes from; `None` if there is no choice.
    pub partition: Option<PartitionIndex>,
    /// The offset of its input. Without one, the baseline has the right order.
    pub offset: Option<Offset>,
}

impl InputIndex {
    pub fn new(identity: RecordIdentity, inputs: Vec<IdentifiedRecord>) -> InputIndex {
        let mut index = InputIndex::default();
        for input in inputs {
            index.partitions.insert(input.partition);
            let partition = index.partition_by_key.entry(input.key.clone());
            (partition.or_insert(Some(input.partition))).take_if(|first| *first != input.partition);
            if identity == RecordIdentity::KeyAndValue && input.key != NULL_KEY {
                let by_key = index.by_key.entry(input.key.clone());
                (by_key.and_modify(|found| *found = None)).or_insert(Some(input.clone()));
            }
            let by_id = index.by_id.entry(input.id.clone());
            (by_id.and_modify(|found| *found = None)).or_insert(Some(input));
        }
        index
    }

    /// `None` if the record has no order: it has no key, or it may come from any of several input partitions.
    pub fn order_source(&self, output: &IdentifiedRecord) -> Option<OrderSource> {
        let (partition, offset) = match self.input_of(output) {
            _ if output.key == NULL_KEY => return None,
            Some(input) => (Some(input.partition), Some(input.offset)),
            None if self.partitions.len() <= 1 => (None, None),
            None => (Some((*self.partition_by_key.get(&output.key)?)?), None),
        };
        Some(OrderSource { partition, offset })
    }

    pub fn input_of(&self, output: &IdentifiedRecord) -> Option<&IdentifiedRecord> {
        let found = self.by_id.get(&output.id);
        found.or_else(|| self.by_key.get(&output.key))?.as_ref()
    }
}

/// The ids that an observer printed. Each takes the key of its input record, within which it is ordered.
pub fn observed_records(printed: &str, inputs: &InputIndex) -> Vec<IdentifiedRecord> {
    let lines = printed
        .trim_start_matches('\u{feff}')
        .lines()
        .map(str::trim);
    let lines = (1..).zip(lines).filter(|(_, line)| !line.is_empty());
    let record = |(number, id): (i64, &str)| {
        let input = inputs.by_id.get(id).and_then(Option::as_ref);
        IdentifiedRecord {
            id: id.to_owned(),
            key: input.map_or(id, |input| &input.key).to_owned(),
            partition: PartitionIndex(0),
            offset: Offset(number),
        }
    };
    lines.map(record).collect()
}
