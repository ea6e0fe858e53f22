//! The first step of every write: what the consumers of a topic expect of a record's key, value and headers.
//!
//! The answer comes from the user's choice, the registry and the topic's newest
//! records, in that order. `write_doubt.rs` has the second step.

use std::sync::Arc;

use klar_decode::{InputHeaders, RecordInput, TypedKeyEncoder, TypedValueEncoder, schema_marker};
use klar_model::{
    FormatChoice, KeyPlacement, RecordPart, RecordSubjects, ResolvedSchema, SubjectChoice,
};
use serde::de::IgnoredAny;

use super::expected_schema::PartSample;
use super::json_fields::JsonFieldTypes;
use super::subject_encoder::split_message;
use super::{ExpectedSchema, FileRecord, MAX_LEADING_RECORDS, json};

/// What the user has said about the encoding, with the schemas that it names. The default is nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatedEncoding {
    pub subjects: RecordSubjects,
    /// `Text` means "as typed, on purpose".
    pub key_format: Option<FormatChoice>,
    pub value_format: Option<FormatChoice>,
    /// The schemas of `subjects`, if the caller has looked them up. The sample has those of the topic itself.
    pub schemas: Vec<Arc<ResolvedSchema>>,
}

impl StatedEncoding {
    pub fn subject(&self, part: RecordPart) -> Option<&SubjectChoice> {
        match part {
            RecordPart::Key => self.subjects.key.as_ref(),
            RecordPart::Value => self.subjects.value.as_ref(),
        }
    }

    pub fn format(&self, part: RecordPart) -> Option<&FormatChoice> {
        match part {
            RecordPart::Key => self.key_format.as_ref(),
            RecordPart::Value => self.value_format.as_ref(),
        }
    }
}

/// What is expected of a key or a value.
#[derive(Debug, Clone, Default)]
pub enum PartExpectation {
    /// The topic is empty, mixed or unreadable, or the chosen subject's schema is not at hand.
    #[default]
    Unknown,
    Text,
    Json,
    /// Typed text must be encoded, as a long or as `gzip, JSON` for example. The error is a clause that says why klar cannot.
    Format(Result<String, String>),
    Schema(ExpectedSchema),
}

/// What a topic expects of a record. Making one parses schemas, so keep it while its inputs stay the same.
///
/// The default expects nothing, as for a topic that cannot be read.
#[derive(Debug, Clone, Default)]
pub struct TopicExpectation {
    pub key: PartExpectation,
    pub value: PartExpectation,
    /// The classes in Spring's `__TypeId__` header, if each of the newest values has that header.
    pub type_ids: Vec<String>,
    /// It is empty unless the values are JSON.
    pub(super) field_types: JsonFieldTypes,
    pub(super) choice: StatedEncoding,
    /// By [`RecordPart`].
    pub(super) subjects_in_records: [Vec<String>; 2],
    pub(super) sample: KeyPlacement,
    pub(super) topic_keys: Option<Arc<TypedKeyEncoder>>,
    pub(super) topic_values: Option<Arc<TypedValueEncoder>>,
}

impl TopicExpectation {
    /// A part that the sample lacks is unknown.
    pub fn of(choice: &StatedEncoding, sample: &KeyPlacement) -> TopicExpectation {
        let keys = sample.stored.as_deref();
        let values = sample.values.as_ref();
        let mut expectation = TopicExpectation {
            type_ids: values
                .map(|values| values.type_ids.clone())
                .unwrap_or_default(),
            choice: choice.clone(),
            sample: sample.clone(),
            topic_keys: keys.map(|keys| Arc::new(TypedKeyEncoder::new(keys))),
            topic_values: values.map(|values| Arc::new(TypedValueEncoder::new(Arc::clone(values)))),
            ..TopicExpectation::default()
        };

        let unsampled = |part| PartSample::new(part, &sample.topic);
        let keys = keys.map_or(unsampled(RecordPart::Key), PartSample::of_keys);
        let values = values.map_or(unsampled(RecordPart::Value), |values| {
            PartSample::of_values(values)
        });
        expectation.subjects_in_records =
            [&keys, &values].map(|sampled| match choice.subject(sampled.part) {
                Some(chosen) => sampled.subjects(&chosen.subject),
                None => sampled.subjects(&sampled.part.subject_of(&sample.topic)),
            });
        expectation.key = expectation.decide(&keys);
        expectation.value = expectation.decide(&values);
        if matches!(expectation.value, PartExpectation::Json) {
            expectation.field_types = JsonFieldTypes::of(values.payloads);
        }
        expectation
    }

    fn decide(&self, sample: &PartSample<'_>) -> PartExpectation {
        match self.choice.format(sample.part) {
            None | Some(FormatChoice::Auto | FormatChoice::Registry) => {}
            Some(FormatChoice::Text) => return PartExpectation::Text,
            Some(FormatChoice::Json) => return PartExpectation::Json,
            Some(format) => {
                let name = format.option_name().unwrap_or("the schema file");
                return PartExpectation::Format(Ok(name.to_owned()));
            }
        }

        if let Some(subject) = self.choice.subject(sample.part) {
            let schema = self.find_schema(sample, subject);
            let expected =
                schema.and_then(|schema| sample.with_schema(schema, Some(subject.clone())));
            return expected.map_or(PartExpectation::Unknown, PartExpectation::Schema);
        }
        match (sample.expected_schema(), self.typed_format(sample)) {
            (Some(schema), None) => PartExpectation::Schema(schema),
            (Some(schema), Some(_)) if schema.is_in_records => PartExpectation::Schema(schema),
            (_, Some(format)) => PartExpectation::Format(format),
            (None, None) => plain_expectation(sample.payloads),
        }
    }

    fn find_schema<'a>(
        &'a self,
        sample: &PartSample<'a>,
        wanted: &SubjectChoice,
    ) -> Option<&'a Arc<ResolvedSchema>> {
        let sampled = sample
            .schemas
            .iter()
            .filter_map(|(_, schema)| schema.as_ref().ok());
        let mut schemas = self
            .choice
            .schemas
            .iter()
            .chain(sample.latest)
            .chain(sampled);
        schemas.find(|schema| {
            schema.versions.iter().any(|(subject, version)| {
                **subject == wanted.subject
                    && wanted.version.is_none_or(|wanted| wanted == *version)
            })
        })
    }

    /// The format of keys or values that are not plain text.
    fn typed_format(&self, sample: &PartSample<'_>) -> Option<Result<String, String>> {
        if sample.is_in_header {
            let why = "the registry lacks the schema that the headers name";
            return Some(Err(why.to_owned()));
        }

        match sample.part {
            RecordPart::Value => {
                let values = self
                    .topic_values
                    .as_ref()
                    .filter(|values| values.is_needed())?;
                Some(values.label().map(str::to_owned).map_err(str::to_owned))
            }
            RecordPart::Key => {
                let keys = self.topic_keys.as_ref()?;
                let stored = sample.payloads.first().filter(|key| !is_text(key))?;
                let typed = unquoted(keys.read_back(&FormatChoice::Auto, stored)?)?;
                Some(Ok(keys.automatic_format(typed.as_bytes())?.to_owned()))
            }
        }
    }

    /// The types of the values' fields, also if those are stored in a format such as `gzip, JSON`.
    pub(super) fn decoded_field_types(&self) -> JsonFieldTypes {
        let (PartExpectation::Format(Ok(_)), Some(encoder), Some(stored)) =
            (&self.value, &self.topic_values, &self.sample.values)
        else {
            return self.field_types.clone();
        };
        let decoded = stored
            .values
            .iter()
            .filter_map(|value| encoder.read_back(value));
        JsonFieldTypes::of(&Vec::from_iter(decoded))
    }

    pub fn topic(&self) -> &str {
        &self.sample.topic
    }

    pub fn part(&self, part: RecordPart) -> &PartExpectation {
        match part {
            RecordPart::Key => &self.key,
            RecordPart::Value => &self.value,
        }
    }

    pub fn schema(&self, part: RecordPart) -> Option<&ExpectedSchema> {
        match self.part(part) {
            PartExpectation::Schema(schema) => Some(schema),
            _ => None,
        }
    }

    /// The class that all of the newest records name.
    pub fn agreed_type_id(&self) -> Option<&str> {
        match self.type_ids.as_slice() {
            [class] => Some(class),
            _ => None,
        }
    }

    /// The subjects that the user has chosen, each with the Protobuf message that the topic and the leading typed
    /// records show. Every write with a subject sends these, because a subject alone means the schema's first message.
    pub fn chosen_subjects(&self, typed: &[FileRecord]) -> RecordSubjects {
        let complete = |part| {
            let mut subject = self.choice.subject(part)?.clone();
            if subject.message.is_none() {
                subject.message = self.message_for(part, typed);
            }
            Some(subject)
        };
        RecordSubjects {
            key: complete(RecordPart::Key),
            value: complete(RecordPart::Value),
        }
    }

    /// `None` is the schema's first message.
    pub(super) fn message_for(&self, part: RecordPart, typed: &[FileRecord]) -> Option<String> {
        let schema = self.schema(part)?;
        let typed = &typed[..typed.len().min(MAX_LEADING_RECORDS)];
        let first = schema.encoder.encoder.messages().into_iter().next()?;
        if typed.iter().any(|record| record.names_message(part)) {
            return None;
        }

        // A single wrong line must not change the message of the others.
        let texts = Vec::from_iter(typed.iter().filter_map(|record| record.payload(part)));
        let fitting = |name: &String| texts.iter().filter(|text| schema.fits(name, text)).count();
        let best = schema
            .messages
            .iter()
            .rev()
            .max_by_key(|name| fitting(name))?;

        // The first message may be meant if it is as possible as the best one, or if nothing else fits.
        let may_be_first = if schema.messages.contains(&first) {
            fitting(&first) == fitting(best)
        } else {
            fitting(best) == 0 && fitting(&first) > 0
        };
        (!may_be_first).then(|| best.clone())
    }

    /// Text to start from: the newest value (or any key) as a user would type it, or else the schema's example.
    pub fn example(&self, part: RecordPart) -> Option<String> {
        if let Some(schema) = self.schema(part) {
            let newest = schema.newest.clone().and_then(unquoted);
            return newest.or_else(|| Some(schema.encoder.encoder.example()));
        }

        let stored = match part {
            RecordPart::Key => self.sample.stored.as_ref()?.keys.first()?,
            RecordPart::Value => self.sample.values.as_ref()?.values.first()?,
        };
        match (self.part(part), part) {
            (PartExpectation::Format(_), RecordPart::Key) => unquoted(
                self.topic_keys
                    .as_ref()?
                    .read_back(&FormatChoice::Auto, stored)?,
            ),
            (PartExpectation::Format(_), RecordPart::Value) => {
                unquoted(self.topic_values.as_ref()?.read_back(stored)?)
            }
            _ => String::from_utf8(stored.clone()).ok(),
        }
    }
}

/// Users type a string without its quotes.
fn unquoted(json: Vec<u8>) -> Option<String> {
    serde_json::from_slice(&json)
        .ok()
        .or_else(|| String::from_utf8(json).ok())
}

pub(super) fn is_text(bytes: &[u8]) -> bool {
    let is_printable = |character: char| !character.is_control() || character.is_whitespace();
    // In UTF-8, the control characters from U+0080 on begin with 0xC2.
    let may_be_control = |byte: &u8| u8::from(matches!(byte, 0..b' ' | 0x7f | 0xc2));
    let has_no_control = || {
        bytes
            .iter()
            .fold(0, |found, byte| found | may_be_control(byte))
            == 0
    };
    has_only_printable_ascii(bytes)
        || str::from_utf8(bytes)
            .is_ok_and(|text| has_no_control() || text.chars().all(is_printable))
}

/// Without an early end, the compiler tests many bytes at once.
pub(super) fn has_only_printable_ascii(bytes: &[u8]) -> bool {
    let outside = |byte: &u8| u8::from(!matches!(byte, b' '..=b'~'));
    bytes.iter().fold(0, |found, byte| found | outside(byte)) == 0
}

pub(super) fn is_json(bytes: &[u8]) -> bool {
    json::is_plainly_valid(bytes) || serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

/// A few strays may be earlier mistakes.
pub(super) fn is_nearly_all(passing: usize, total: usize) -> bool {
    passing > 0 && passing * 5 >= total * 4
}

/// Numbers and `true` are JSON too, but do not show that a consumer parses it.
fn plain_expectation(payloads: &[Vec<u8>]) -> PartExpectation {
    let is_container = |bytes: &[u8]| {
        matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'[')) && is_json(bytes)
    };
    let nearly_all = |test: &dyn Fn(&[u8]) -> bool| {
        let passing = payloads.iter().filter(|bytes| test(bytes)).count();
        is_nearly_all(passing, payloads.len())
    };

    if nearly_all(&is_container) {
        PartExpectation::Json
    } else if nearly_all(&is_text) {
        PartExpectation::Text
    } else {
        PartExpectation::Unknown
    }
}

impl FileRecord {
    pub(super) fn payload(&self, part: RecordPart) -> Option<&[u8]> {
        match part {
            RecordPart::Key => self.key.as_deref(),
            RecordPart::Value => self.value.as_deref(),
        }
    }

    /// A key or value, preceded by its schema id if that is in a header, and whether it is.
    pub(super) fn framed(&self, part: RecordPart) -> Option<(Vec<u8>, bool)> {
        let payload = self.payload(part)?;
        let record = RecordInput {
            headers: InputHeaders::Listed(&self.headers),
            ..RecordInput::with_only(part, payload)
        };
        let position = schema_marker(&record, part).and_then(|marker| marker.header);
        let header = position.and_then(|position| self.headers[position].1.as_deref());
        Some((
            [header.unwrap_or_default(), payload].concat(),
            header.is_some(),
        ))
    }

    /// Whether a typed key or value says itself which Protobuf message it is, as that of an export does.
    pub(super) fn names_message(&self, part: RecordPart) -> bool {
        self.stored_as[part as usize].is_some()
            || self.payload(part).and_then(split_message).is_some()
    }
}
