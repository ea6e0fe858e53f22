//! Encodes the JSON keys and values of records with the schemas of subjects. Producers, imports and start files share
//! it. Its caller runs the commands that look the schemas up.

use std::sync::Arc;

use klar_decode::{EncodeError, RecordEncoder, schema_id_header};
use klar_model::{
    Command, CommandSuccess, Failure, FileReadSettings, RecordPart, RecordSubjects,
    RegistryCommand, ResolvedSchema, SchemaQuery, SchemaType, SubjectChoice,
};
use klar_schema::{ParsedSchema, SchemaColumn};

use super::mapping::RawHeader;
use super::typed_table::TypedTable;
use super::{FileRecord, RecordFormatError};

/// The encoders for keys and values. The default leaves both as they are.
#[derive(Debug, Clone, Default)]
pub struct RecordEncoders {
    encoders: Vec<Arc<SubjectEncoder>>,
    /// What was asked for; `None` if nothing is encoded.
    subjects: Option<Arc<RecordSubjects>>,
}

/// Encodes keys or values with one version of a subject.
#[derive(Debug)]
pub struct SubjectEncoder {
    part: RecordPart,
    /// Such as `orders-value version 2`.
    label: String,
    schema_type: SchemaType,
    columns: Vec<SchemaColumn>,
    pub encoder: RecordEncoder,
}

fn choices(subjects: &RecordSubjects) -> impl Iterator<Item = (RecordPart, &SubjectChoice)> {
    let parts = [
        (RecordPart::Key, &subjects.key),
        (RecordPart::Value, &subjects.value),
    ];
    parts
        .into_iter()
        .filter_map(|(part, choice)| Some((part, choice.as_ref()?)))
}

impl RecordEncoders {
    /// The commands whose results [`RecordEncoders::new`] needs.
    pub fn lookups(subjects: &RecordSubjects) -> Vec<Command> {
        let lookup = |(_, choice): (_, &SubjectChoice)| {
            let query = SchemaQuery::Subject {
                subject: choice.subject.clone(),
                version: choice.version,
            };
            Command::Registry(RegistryCommand::FindSchema { query })
        };
        choices(subjects).map(lookup).collect()
    }

    /// # Errors
    /// A lookup has failed, or its schema cannot be used.
    pub fn new(
        subjects: &RecordSubjects,
        results: Vec<Result<CommandSuccess, Failure>>,
    ) -> Result<RecordEncoders, Failure> {
        let mut encoders = Vec::new();
        for ((part, choice), result) in choices(subjects).zip(results) {
            let encoder = result.and_then(|found| {
                let schema = found.schema.ok_or(found.sentence);
                let encoder = schema.and_then(|schema| SubjectEncoder::new(part, choice, &schema));
                encoder.map_err(|why| Failure {
                    name: "UNUSABLE_SCHEMA".into(),
                    what: format!("subject {}: {why}", choice.subject),
                    what_to_do: "Choose another subject, version or message".into(),
                })
            });
            encoders.push(Arc::new(encoder.map_err(|failure| Failure {
                what: format!("cannot encode the {}: {}", part.name(), failure.what),
                ..failure
            })?));
        }
        Ok(RecordEncoders {
            subjects: (!encoders.is_empty()).then(|| Arc::new(subjects.clone())),
            encoders,
        })
    }

    pub fn subjects(&self) -> Option<&RecordSubjects> {
        self.subjects.as_deref()
    }

    /// Encodes a record's key and value. Null stays null.
    ///
    /// # Errors
    /// The key or the value does not fit its schema.
    pub fn encode(
        &self,
        key: &mut Option<Vec<u8>>,
        value: &mut Option<Vec<u8>>,
        headers: &mut Vec<RawHeader>,
    ) -> Result<(), Failure> {
        for encoder in &self.encoders {
            let header = schema_id_header(encoder.part);
            let bytes = match encoder.part {
                RecordPart::Key => &mut *key,
                RecordPart::Value => &mut *value,
            };
            if let Some(bytes) = bytes {
                *bytes = encoder.encode(bytes).map_err(|error| Failure {
                    name: SCHEMA_MISMATCH.into(),
                    what: format!(
                        "the {} does not fit {}: {error}",
                        encoder.part.name(),
                        encoder.label
                    ),
                    what_to_do: "Correct it, or choose another subject or version".into(),
                })?;
                // An exported record may have this header, which deserializers would prefer to the id in the payload.
                headers.retain(|(name, _)| name != header.as_bytes());
            }
        }
        Ok(())
    }

    /// Prepares to encode the records of a file, of which `sample` has the first.
    pub fn for_file(&self, reading: &FileReadSettings, sample: &[FileRecord]) -> FileEncoder {
        FileEncoder::new(self.encoders.clone(), reading, sample)
    }
}

/// The name of the failure for a record that does not fit its schema.
pub const SCHEMA_MISMATCH: &str = "SCHEMA_MISMATCH";

/// Encodes the records of one file. The default leaves them as they are.
#[derive(Clone, Default)]
pub struct FileEncoder {
    encoders: RecordEncoders,
    table: Option<Arc<TypedTable>>,
}

impl FileEncoder {
    /// `sample` has the file's first records.
    pub fn new(
        encoders: Vec<Arc<SubjectEncoder>>,
        reading: &FileReadSettings,
        sample: &[FileRecord],
    ) -> FileEncoder {
        let value = encoders
            .iter()
            .find(|encoder| encoder.part == RecordPart::Value);
        let table = value.and_then(|value| TypedTable::new(reading, &value.columns, sample));
        FileEncoder {
            table: table.map(Arc::new),
            encoders: RecordEncoders {
                encoders,
                subjects: None,
            },
        }
    }

    /// # Errors
    /// The record does not fit. The error names its line and the field.
    pub fn encode(&self, record: &mut FileRecord) -> Result<(), RecordFormatError> {
        if let Some(table) = &self.table {
            table.convert(record)?;
        }
        let (key, value, headers) = (&mut record.key, &mut record.value, &mut record.headers);
        let encoded = self.encoders.encode(key, value, headers);
        let remedy = match self.table {
            Some(_) => "correct it, or ignore a column that the schema lacks",
            None => "correct it",
        };
        encoded.map_err(|failure| RecordFormatError::new("", failure.what, remedy).at(record.line))
    }
}

impl SubjectEncoder {
    /// # Errors
    /// The schema is invalid, or has no such message.
    pub fn new(
        part: RecordPart,
        choice: &SubjectChoice,
        schema: &ResolvedSchema,
    ) -> Result<SubjectEncoder, String> {
        let message = choice.message.as_deref();
        let parsed = ParsedSchema::parse(&schema.bundle).map_err(|error| error.to_string())?;
        let own = schema
            .versions
            .iter()
            .filter(|one| *one.0 == *choice.subject);
        let version = choice.version.or(own.map(|one| one.1).max());
        let version = version.map(|version| format!(" version {version}"));
        Ok(SubjectEncoder {
            part,
            label: format!("{}{}", choice.subject, version.unwrap_or_default()),
            schema_type: schema.bundle.root.schema_type,
            columns: parsed.columns(message),
            encoder: RecordEncoder::new(schema, message)?,
        })
    }

    /// Users and files give a string without its quotes, so text that does not fit as JSON is tried as a string.
    ///
    /// # Errors
    /// The text fits in neither way.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, EncodeError> {
        self.encoder.encode(text).or_else(|error| {
            // A JSON Schema without a `type` accepts every string, and so would accept a wrong object in quotes.
            let is_object = matches!(text.trim_ascii_start().first(), Some(b'{' | b'['));
            let may_be_string =
                !is_object || (self.schema_type == SchemaType::Avro && error.path.is_empty());
            let text = str::from_utf8(text).ok().filter(|_| may_be_string);
            let quoted = text.and_then(|text| serde_json::to_vec(text).ok());
            quoted
                .and_then(|quoted| self.encoder.encode(&quoted).ok())
                .ok_or(error)
        })
    }
}

/// Makes a command that sends records encode them, if there is a subject to encode with. Without one, the command
/// stays one that an earlier klar knows.
pub fn with_encoding(subjects: RecordSubjects, records: Command) -> Command {
    if subjects == RecordSubjects::default() {
        return records;
    }
    let records = Box::new(records);
    Command::Encode { subjects, records }
}

/// Parses `NAME` or `NAME:VERSION`. A subject's name may have colons of its own, as with contexts.
///
/// # Errors
/// The name is empty, or the version is below 1.
pub fn parse_subject(text: &str, message: Option<String>) -> Result<SubjectChoice, String> {
    let (subject, version) = match text.rsplit_once(':') {
        Some((subject, "latest")) => (subject, None),
        Some((subject, number)) if let Ok(version) = number.parse() => (subject, Some(version)),
        _ => (text, None),
    };
    if subject.is_empty() || version.is_some_and(|version: i32| version < 1) {
        return Err(format!(
            "`{text}` is not a subject; write NAME or NAME:VERSION, with a version from 1"
        ));
    }
    Ok(SubjectChoice {
        subject: subject.to_owned(),
        version,
        message,
    })
}
