//! Terms about the schema registry.

use klar_model::{RecordPart, SCHEMAS_TOPIC, SubjectSnapshot, SubjectVersion};

use super::{ExampleContext, GlossaryEntry};
use crate::format;

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "schema",
        aliases: &["Avro", "Protobuf", "JSON Schema"],
        labels: &["Schema", "Schema type", "schema type"],
        definition: [
            "A description of the fields in a record's key or value, and of their types.",
            "Brokers store only bytes, so producers and consumers rely on a schema to agree on what the bytes mean.",
        ],
        example: |context| {
            let (subject, latest) = latest_version(context)?;
            let schema_type = latest.schema.schema_type.label();
            Some(format!("{} uses {schema_type}", subject.name))
        },
    },
    GlossaryEntry {
        term: "schema registry",
        aliases: &["schema.registry.url", "registry"],
        labels: &["Registry"],
        definition: [
            "An HTTP service beside the brokers that stores schemas and gives each one an id.",
            "It rejects a new version of a schema that violates the compatibility level.",
        ],
        example: |context| {
            let registry = context.snapshot.registry.as_ref()?;
            let subjects = format::pluralize(registry.subjects.len() as u64, "subject");
            Some(format!("klar sees {subjects} at {}", registry.url))
        },
    },
    GlossaryEntry {
        term: "subject",
        aliases: &["TopicNameStrategy", "schema version"],
        labels: &[
            "Subject",
            "subject",
            "Version",
            "Versions",
            "latest version",
        ],
        definition: [
            "The name under which a schema registry keeps the numbered versions of one schema.",
            "By default, serializers use the topic's name followed by -key or -value.",
        ],
        example: |context| {
            let (subject, latest) = latest_version(context)?;
            Some(format!("{} is at version {}", subject.name, latest.version))
        },
    },
    GlossaryEntry {
        term: "schema id",
        aliases: &["magic byte", "wire format"],
        labels: &["Schema id"],
        definition: [
            "The number that identifies a schema in the whole registry.",
            "A serializer puts it before each key or value, so that a consumer can fetch the schema that it was written with.",
        ],
        example: |context| {
            let (subject, latest) = latest_version(context)?;
            let (name, version, id) = (&subject.name, latest.version, latest.id);
            Some(format!("version {version} of {name} has id {id}"))
        },
    },
    GlossaryEntry {
        term: "compatibility level",
        aliases: &["BACKWARD", "FORWARD", "FULL_TRANSITIVE", "schema evolution"],
        labels: &["Compatibility", "compatibility"],
        definition: [
            "The rule that a new version of a subject must satisfy before the registry accepts it.",
            "Backward means that new consumers can read old records, forward that old consumers can read new ones, and full means both.",
        ],
        example: |context| {
            let (subject, _) = latest_version(context)?;
            let default = context.snapshot.registry.as_ref()?.compatibility;
            let level = subject.compatibility.unwrap_or(default);
            Some(format!("{} has the level {}", subject.name, level.name()))
        },
    },
    GlossaryEntry {
        term: "schema reference",
        aliases: &["$ref"],
        labels: &["References"],
        definition: [
            "A schema's use of a type that a version of another subject defines.",
            "A version cannot be deleted while another schema refers to it.",
        ],
        example: |context| {
            let (subject, latest) = latest_version(context)?;
            let used = &latest.schema.references.first()?.subject;
            Some(format!("{} refers to {used}", subject.name))
        },
    },
    GlossaryEntry {
        term: SCHEMAS_TOPIC,
        aliases: &["kafkastore.topic"],
        labels: &[],
        definition: [
            "The compacted topic in which a schema registry stores its subjects, versions and settings.",
            "The registry reads it when it starts, so deleting this topic loses every schema.",
        ],
        example: |context| {
            let partition = context.snapshot.topic(SCHEMAS_TOPIC)?.partitions.first()?;
            Some(format!("broker {} leads it", partition.leader?))
        },
    },
];

/// The latest version of the selected topic's value subject, or else of the first subject.
fn latest_version<'a>(
    context: &ExampleContext<'a>,
) -> Option<(&'a SubjectSnapshot, &'a SubjectVersion)> {
    let registry = context.snapshot.registry.as_ref()?;
    let own = context.topic.map(|name| RecordPart::Value.subject_of(name));
    let own = own.and_then(|name| registry.subject(&name));
    let subject = own.or(registry.subjects.first())?;
    Some((subject, subject.version(None)?))
}
