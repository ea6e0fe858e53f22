//! The cards on the stage of a lesson about schemas: the fields of a schema, and of a record as written or as read.

use klar_base::ids::Offset;
use klar_decode::{node_json, read_with_schema};
use klar_model::{
    ConsumedRecord, FieldTree, FieldValue, ResolvedSchema, SchemaBundle, SchemaSource,
    SubjectSnapshot, SubjectVersion,
};
use serde_json::Value;

/// The most fields on a card.
pub const MAX_FIELDS: usize = 3;

#[derive(Debug, Default)]
pub struct FieldCard {
    pub title: String,
    pub fields: Vec<FieldLine>,
    /// Why there are no fields.
    pub error: String,
    pub is_failure: bool,
    /// The whole card in a sentence, for screen readers.
    pub description: String,
}

#[derive(Debug)]
pub struct FieldLine {
    pub name: String,
    pub value: String,
    /// The value is a schema's default.
    pub is_default: bool,
    /// Only the previous version has the field.
    pub is_removed: bool,
}

/// Builds cards with the versions of the lesson's subject.
pub struct SchemaStageCards<'a> {
    subject: &'a SubjectSnapshot,
}

impl<'a> SchemaStageCards<'a> {
    pub fn new(subject: &'a SubjectSnapshot) -> SchemaStageCards<'a> {
        SchemaStageCards { subject }
    }

    pub fn versions(&self) -> impl Iterator<Item = FieldCard> {
        self.subject.versions.iter().map(|one| {
            let card = schema_card(format!("version {}", one.version), &one.schema);
            self.with_removed_fields(card, one.version, "removed")
        })
    }

    /// A schema that the registry refused as the next version.
    pub fn refused(&self, schema: &SchemaSource) -> FieldCard {
        let version = self
            .subject
            .versions
            .last()
            .map_or(1, |last| last.version + 1);
        let card = schema_card(format!("version {version}: refused"), schema);
        FieldCard {
            is_failure: true,
            ..self.with_removed_fields(card, version, "removed")
        }
    }

    /// Adds the fields that only the version before this one has, in their old places, as far as the card has space.
    fn with_removed_fields(&self, mut card: FieldCard, version: i32, note: &str) -> FieldCard {
        let previous = self
            .subject
            .versions
            .iter()
            .rfind(|one| one.version < version);
        let declared = previous
            .into_iter()
            .flat_map(|one| declared_fields(&one.schema));
        for (nth, field) in declared.enumerate() {
            let name = field["name"].as_str().unwrap_or_default();
            if card.fields.len() < MAX_FIELDS && card.fields.iter().all(|one| one.name != name) {
                card.description = format!("{}, {name} {note}", card.description);
                let line = FieldLine {
                    name: name.to_owned(),
                    value: note.to_owned(),
                    is_default: false,
                    is_removed: true,
                };
                card.fields.insert(nth.min(card.fields.len()), line);
            }
        }
        card
    }

    /// A record with the fields that it was written with.
    pub fn written(&self, offset: Offset, payload: &[u8]) -> FieldCard {
        let writer = self.writer_of(payload);
        let title = match writer {
            Ok(writer) => format!("written with version {}", writer.version),
            Err(_) => format!("offset {offset}"),
        };
        let version = writer.as_ref().ok().map(|writer| writer.version);
        let fields = writer.and_then(|writer| read_fields(writer, writer, payload));
        let subjects = [
            format!("Offset {offset} has"),
            format!("Offset {offset} cannot be read"),
        ];
        let card = FieldCard {
            title,
            ..record_card(fields, subjects)
        };
        match version.filter(|_| !card.is_failure) {
            Some(version) => self.with_removed_fields(card, version, "missing"),
            None => card,
        }
    }

    /// What a consumer with this version gets from a record.
    pub fn read(&self, group: &str, version: i32, record: &ConsumedRecord) -> FieldCard {
        let (offset, payload) = (record.offset, record.value.as_deref().unwrap_or_default());
        let reader = self
            .subject
            .version(Some(version))
            .ok_or(format!("version {version} does not exist"));
        let fields =
            reader.and_then(|reader| read_fields(reader, self.writer_of(payload)?, payload));
        record_card(
            fields,
            [
                format!("{group} read offset {offset} as"),
                format!("{group} cannot read offset {offset}"),
            ],
        )
    }

    fn writer_of(&self, payload: &[u8]) -> Result<&'a SubjectVersion, String> {
        let has_id = |version: &&SubjectVersion| match payload {
            [0, id @ ..] => id.starts_with(&version.id.to_be_bytes()),
            _ => false,
        };
        let found = self.subject.versions.iter().find(has_id);
        found.ok_or_else(|| "it has no known schema".to_owned())
    }
}

/// The fields of an Avro record schema, each with its type, or else its default.
fn schema_card(title: String, schema: &SchemaSource) -> FieldCard {
    let line = |field: Value| {
        let text = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        let default = field
            .get("default")
            .map(|value| format!("default {}", text(value)));
        FieldLine {
            name: text(&field["name"]),
            is_default: default.is_some(),
            is_removed: false,
            value: default.unwrap_or_else(|| text(&field["type"])),
        }
    };
    let fields: Vec<FieldLine> = declared_fields(schema).into_iter().map(line).collect();
    FieldCard {
        description: format!("{title}: {}", list_fields(&fields)),
        title,
        fields,
        ..FieldCard::default()
    }
}

fn declared_fields(schema: &SchemaSource) -> Vec<Value> {
    let parsed: Value = serde_json::from_str(&schema.text).unwrap_or_default();
    parsed["fields"].as_array().cloned().unwrap_or_default()
}

fn read_fields(
    reader: &SubjectVersion,
    writer: &SubjectVersion,
    payload: &[u8],
) -> Result<Vec<FieldLine>, String> {
    let resolved = |version: &SubjectVersion| ResolvedSchema {
        id: Some(version.id),
        bundle: SchemaBundle {
            root: version.schema.clone(),
            dependencies: Vec::new(),
        },
        ..ResolvedSchema::default()
    };
    let tree = read_with_schema(&resolved(reader), &resolved(writer), payload)?;
    let written = declared_fields(&writer.schema);
    let line = |index: usize| {
        let name = tree.nodes[index].name.to_string();
        let is_default = !written.iter().any(|field| field["name"] == name);
        let prefix = if is_default { "default " } else { "" };
        FieldLine {
            name,
            value: format!("{prefix}{}", value_text(&tree, index)),
            is_default,
            is_removed: false,
        }
    };
    Ok(tree.children(0).map(line).collect())
}

fn value_text(tree: &FieldTree, index: usize) -> String {
    match &tree.nodes[index].value {
        FieldValue::Text(text) | FieldValue::Symbol(text) => text.clone(),
        _ => node_json(tree, index, false),
    }
}

/// The descriptions are the beginnings of the sentences for success and for failure.
fn record_card(
    fields: Result<Vec<FieldLine>, String>,
    [success, failure]: [String; 2],
) -> FieldCard {
    match fields {
        Ok(fields) => FieldCard {
            description: format!("{success} {}", list_fields(&fields)),
            fields,
            ..FieldCard::default()
        },
        Err(why) => FieldCard {
            description: format!("{failure}: {why}"),
            error: format!("Error: {why}"),
            is_failure: true,
            ..FieldCard::default()
        },
    }
}

fn list_fields(fields: &[FieldLine]) -> String {
    let pairs: Vec<String> = fields
        .iter()
        .map(|field| format!("{} {}", field.name, field.value))
        .collect();
    pairs.join(", ")
}
