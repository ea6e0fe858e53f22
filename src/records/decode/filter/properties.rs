//! The values of an expression's variables, including a record's size, the schema of its value and a dead letter's failure.
//!
//! These three begin with `record.`, so they hide no field, and `schema.registry.url` remains a search for text.

use std::sync::Arc;

use klar_libraries::DeadLetter;
use klar_model::RecordPart;
use klar_protocol::records::NO_TIMESTAMP;

use super::FilterVerdict;
use super::compile::RecordVariable;
use super::evaluate::RecordVariables;
use super::value::{EvaluationError, EvaluationResult, FilterValue, LocatedValue};
use crate::part::{ReadMethod, RecognizedPart};
use crate::{RecordInput, time};

pub const RECORD_PROPERTIES: [(&str, RecordProperty); 7] = [
    ("record.size", RecordProperty::Size),
    ("record.schema.id", RecordProperty::SchemaId),
    ("record.schema.name", RecordProperty::SchemaName),
    ("record.schema.subject", RecordProperty::Subject),
    ("record.schema.version", RecordProperty::Version),
    ("record.failedWith", RecordProperty::FailedWith),
    ("record.origin", RecordProperty::Origin),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordProperty {
    /// The bytes of the key and the value, as in the Size column.
    Size,
    SchemaId,
    SchemaName,
    Subject,
    Version,
    /// A dead letter's exception, as in the column "failed with".
    FailedWith,
    /// The topic that a dead letter's headers name.
    Origin,
}

/// The schema of one record's value.
#[derive(Default)]
pub struct ValueSchema {
    id: Option<i32>,
    name: Option<String>,
    subject: Option<(Arc<str>, i32)>,
    /// The value cannot be read, so it may have a property that is not known.
    is_undecodable: bool,
}

impl ValueSchema {
    pub fn of(value: &RecognizedPart<'_>, own_subject: &str) -> ValueSchema {
        let name = match &value.method {
            ReadMethod::Schema { codec, start } => codec.type_name_of(value.payload(), *start),
            _ => None,
        };
        ValueSchema {
            id: value.schema_id,
            name: name.map(str::to_owned),
            subject: value.subject(own_subject),
            is_undecodable: matches!(value.method, ReadMethod::Undecodable(..)),
        }
    }
}

impl RecordProperty {
    pub fn is_of_schema(self) -> bool {
        !matches!(self, Self::Size | Self::FailedWith | Self::Origin)
    }

    pub fn read<'a>(
        self,
        record: &RecordInput<'_>,
        schema: &'a ValueSchema,
    ) -> EvaluationResult<FilterValue<'a>> {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let text = |text: &'a str| FilterValue::Text(text.into());
        let subject = schema.subject.as_ref();

        let value = match self {
            Self::Size => Some(FilterValue::number(len(record.key) + len(record.value))),
            Self::SchemaId => schema.id.map(FilterValue::number),
            Self::SchemaName => schema.name.as_deref().map(text),
            Self::Subject => subject.map(|(name, _)| text(name)),
            Self::Version => subject.map(|(_, version)| FilterValue::number(version)),
            Self::FailedWith => DeadLetter::parse(record.headers.iter())
                .map(|letter| letter.summary().failed_with)
                .filter(|failure| !failure.is_empty())
                .map(|failure| FilterValue::Text(failure.into())),
            Self::Origin => DeadLetter::parse(record.headers.iter())
                .and_then(|letter| letter.topic)
                .map(|topic| FilterValue::Text(topic.to_owned().into())),
        };
        value.ok_or(if self.is_of_schema() && schema.is_undecodable {
            EvaluationError::Undecodable(RecordPart::Value)
        } else {
            EvaluationError::Missing
        })
    }
}

impl<'a> RecordVariables<'a> {
    pub fn read(&'a self, variable: RecordVariable) -> EvaluationResult<LocatedValue<'a>> {
        let record = self.record;
        Ok(LocatedValue::computed(match variable {
            RecordVariable::Part(part) => {
                let root = self.parts[part as usize].as_ref();
                let root = root.map_err(|_| EvaluationError::Undecodable(part))?;
                return Ok(LocatedValue::stored(*root));
            }
            RecordVariable::Headers => FilterValue::Stored(self.headers),
            RecordVariable::Property(property) => property.read(record, &self.schema)?,
            RecordVariable::Search(index) => match &self.searches[index] {
                FilterVerdict::Undecodable => {
                    return Err(EvaluationError::Undecodable(RecordPart::Value));
                }
                verdict => FilterValue::Bool(*verdict == FilterVerdict::Match),
            },
            RecordVariable::Partition => FilterValue::number(record.partition.0),
            RecordVariable::Offset => FilterValue::number(record.offset.0),
            RecordVariable::Timestamp if record.timestamp_ms == NO_TIMESTAMP => {
                return Err(EvaluationError::Missing);
            }
            RecordVariable::Timestamp => FilterValue::Timestamp(
                i128::from(record.timestamp_ms) * i128::from(time::MILLISECOND_NANOS),
            ),
        }))
    }
}
