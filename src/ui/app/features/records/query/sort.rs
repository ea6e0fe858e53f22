//! Sorts the rows of a search by a column.
//!
//! Numbers are compared by their digits. Rows without a value come last in both directions, and equal rows keep the
//! search's order.

use std::cmp::Ordering;
use std::sync::Arc;

use klar_decode::compare_numbers;
use klar_model::{BrowseRow, FieldTree, FieldValue, RecordPart};
use klar_protocol::records::NO_TIMESTAMP;
use klar_query::dead_letters::failure_text;

use crate::components::record_table::envelope::{event_header, shown_field};
use crate::context::record_search::{RecordColumn, RecordSort};

/// Objects are compared by this many of their first fields.
const MAX_COMPARED_NODES: usize = 32;

impl RecordSort {
    /// Clicks on a heading sort upwards, then downwards, and then restore the search's order.
    pub fn after_click(before: Option<&RecordSort>, column: &RecordColumn) -> Option<RecordSort> {
        let is_descending = match before.filter(|sort| sort.column == *column) {
            Some(sort) if sort.is_descending => return None,
            same_column => same_column.is_some(),
        };
        Some(RecordSort {
            column: column.clone(),
            is_descending,
        })
    }

    pub fn sorted(&self, rows: &[Arc<BrowseRow>]) -> Vec<Arc<BrowseRow>> {
        let mut keyed: Vec<_> = rows
            .iter()
            .map(|row| (sort_key(row, &self.column), row))
            .collect();
        keyed.sort_by(|(left, _), (right, _)| match (left, right) {
            (Some(left), Some(right)) if self.is_descending => right.compare(left),
            (Some(left), Some(right)) => left.compare(right),
            _ => left.is_none().cmp(&right.is_none()),
        });
        keyed.into_iter().map(|(_, row)| Arc::clone(row)).collect()
    }
}

/// Values of different kinds are in the order of the variants.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey<'a> {
    Number(&'a str),
    Pair(i64, i64),
    Text(&'a [u8]),
    Fields(Vec<SortKey<'a>>),
}

impl SortKey<'_> {
    fn compare(&self, other: &Self) -> Ordering {
        match (self, other) {
            (SortKey::Number(left), SortKey::Number(right)) => compare_numbers(left, right),
            (SortKey::Text(left), SortKey::Text(right)) => {
                let lower = u8::to_ascii_lowercase;
                left.iter()
                    .map(lower)
                    .cmp(right.iter().map(lower))
                    .then(left.cmp(right))
            }
            (SortKey::Fields(left), SortKey::Fields(right)) => {
                let mut orders = left
                    .iter()
                    .zip(right)
                    .map(|(left, right)| left.compare(right));
                orders
                    .find(|order| order.is_ne())
                    .unwrap_or(left.len().cmp(&right.len()))
            }
            _ => self.cmp(other),
        }
    }
}

fn sort_key<'a>(row: &'a BrowseRow, column: &RecordColumn) -> Option<SortKey<'a>> {
    Some(match column {
        RecordColumn::Time if row.timestamp_ms == NO_TIMESTAMP => return None,
        RecordColumn::Time => SortKey::Pair(row.timestamp_ms, row.offset.0),
        RecordColumn::Offset => SortKey::Pair(row.partition.0.into(), row.offset.0),
        RecordColumn::FailedWith => text_key(failure_text(row)?),
        RecordColumn::Header(name) => text_key(event_header(row, name)?),
        RecordColumn::Field(path) => match (shown_field(row, path), path.part) {
            (Some((tree, index)), _) => field_key(tree, index)?,
            (None, _) if !path.steps.is_empty() => return None,
            (None, RecordPart::Key) => SortKey::Text(row.key.as_deref()?),
            (None, RecordPart::Value) => SortKey::Text(row.value.as_deref()?),
        },
        RecordColumn::Schema => {
            let value = row.decoded.as_ref()?.value.as_ref()?;
            match &value.subject {
                Some((name, version)) => {
                    SortKey::Fields(vec![text_key(name), SortKey::Pair((*version).into(), 0)])
                }
                None => SortKey::Pair(value.schema_id?.into(), 0),
            }
        }
        RecordColumn::Headers => SortKey::Pair(row.headers.into(), 0),
        RecordColumn::Size => SortKey::Pair((row.key_len + row.value_len) as i64, 0),
    })
}

fn field_key(tree: &FieldTree, index: usize) -> Option<SortKey<'_>> {
    match &tree.nodes[index].value {
        // The table shows only the length of an inner list.
        FieldValue::List { len } if index > 0 => Some(SortKey::Pair((*len).into(), 0)),
        FieldValue::List { .. } | FieldValue::Object { .. } => {
            let nodes = tree.nodes[index..tree.end_of(index)]
                .iter()
                .take(MAX_COMPARED_NODES);
            Some(SortKey::Fields(
                nodes.filter_map(|node| scalar_key(&node.value)).collect(),
            ))
        }
        value => scalar_key(value),
    }
}

fn scalar_key(value: &FieldValue) -> Option<SortKey<'_>> {
    Some(match value {
        FieldValue::Null | FieldValue::List { .. } | FieldValue::Object { .. } => return None,
        FieldValue::Bool(value) => SortKey::Pair((*value).into(), 0),
        FieldValue::Number(digits) => SortKey::Number(digits),
        FieldValue::Text(text) | FieldValue::Symbol(text) => text_key(text),
        FieldValue::Bytes(bytes) => SortKey::Text(bytes),
        FieldValue::Timestamp { seconds, nanos } => SortKey::Pair(*seconds, (*nanos).into()),
    })
}

/// Keys, long ids and amounts are often numbers written as text.
fn text_key(text: &str) -> SortKey<'_> {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if text
        .strip_prefix('-')
        .unwrap_or(text)
        .splitn(2, '.')
        .all(is_digits)
    {
        SortKey::Number(text)
    } else {
        SortKey::Text(text.as_bytes())
    }
}
