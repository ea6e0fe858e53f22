//! What every handler has: the request's parameters and body, the state, and the look-ups that several routes share.

use klar_model::{SchemaSource, SchemaType};
use klar_schema::ParsedSchema;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::history::{ORIGINAL_REFERENCES_FLAG, SchemaHistory};
use crate::parse_cache::{ParseCache, invalid_schema};
use crate::records::{RegistryMode, RegistryRecord};
use crate::rest::{RestError, RestResponse};
use crate::state::{RegistryState, StoredSchema, StoredVersion};

pub type RouteResult = Result<RestResponse, RestError>;

pub struct RouteContext<'a> {
    pub state: &'a RegistryState,
    pub history: &'a SchemaHistory,
    /// `state` is that of the history, in which only retired ids resolve.
    pub reads_history: bool,
    pub cache: &'a mut ParseCache,
    pub cluster_id: &'a str,
    /// The values of the route's `*` segments.
    pub parameters: &'a [String],
    pub query: &'a str,
    pub body: &'a [u8],
    /// The records to store. They are dropped if the handler fails.
    pub records: Vec<RegistryRecord>,
}

/// Removes the prefixes by which clients name the default context, or all contexts.
pub fn without_context(subject: &str) -> &str {
    let bare = subject.strip_prefix(":.:").or(subject.strip_prefix(":*:"));
    bare.unwrap_or(subject)
}

pub fn subject_not_found(subject: &str) -> RestError {
    let message = format!("Subject '{subject}' not found.");
    RestError::new(RestError::SUBJECT_NOT_FOUND, message)
}

/// Whether a member of a request asks for anything. Clients send `null`, `false` or empty lists for what they do not use.
pub fn has_content(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => members.values().any(has_content),
        Value::Bool(true) | Value::Number(_) => true,
    }
}

pub fn no_data_rules(member: &str) -> RestError {
    let message = format!("klar has no data rules. Remove {member} from the request.");
    RestError::new(RestError::INVALID_RULE_SET, message)
}

fn schema_members(stored: &StoredSchema, text: String) -> Value {
    let mut schema =
        json!({"guid": stored.guid, "schemaType": stored.source.schema_type, "schema": text});
    if !stored.source.references.is_empty() {
        schema["references"] = json!(stored.source.references);
    }
    if !stored.metadata.is_empty() {
        schema["metadata"] = json!(stored.metadata);
    }
    schema
}

/// The other text of a schema: Protobuf's descriptor, or Avro's text with its references inlined.
fn formatted_text(parsed: &ParsedSchema) -> Result<String, RestError> {
    let text = parsed
        .serialized_descriptor()
        .map_or_else(|| parsed.resolved_text(), Ok);
    text.map_err(|why| invalid_schema(parsed.schema_type(), why))
}

impl<'a> RouteContext<'a> {
    /// The subject in the path. `None` is the registry as a whole.
    pub fn scope(&self) -> Option<&'a str> {
        let subject = without_context(self.parameters.first()?);
        Some(subject).filter(|subject| !subject.is_empty())
    }

    pub fn subject(&self) -> &'a str {
        self.scope().unwrap_or_default()
    }

    /// The version in the path. `None` is the latest.
    pub fn version_number(&self) -> Result<Option<i32>, RestError> {
        let text = &self.parameters[1];
        match text.parse() {
            Ok(number @ 1..) => Ok(Some(number)),
            Ok(-1) => Ok(None),
            _ if text.eq_ignore_ascii_case("latest") => Ok(None),
            _ => {
                let message = format!("'{text}' is not a version. Use a number from 1, or latest.");
                Err(RestError::new(RestError::INVALID_VERSION, message))
            }
        }
    }

    /// The version that the path names, with its number.
    pub fn find_version(&self, with_deleted: bool) -> Result<(i32, StoredVersion), RestError> {
        let (subject, wanted) = (self.subject(), self.version_number()?);
        let mut newest_first = self.state.versions(subject, with_deleted).rev().peekable();
        let latest = *newest_first
            .peek()
            .ok_or_else(|| subject_not_found(subject))?;
        let Some(wanted) = wanted else {
            return Ok(latest);
        };
        let found = newest_first.find(|(number, _)| *number == wanted);
        found.ok_or_else(|| {
            let message = format!("Version {wanted} of subject '{subject}' not found.");
            RestError::new(RestError::VERSION_NOT_FOUND, message)
        })
    }

    /// A query parameter, unless it is absent or empty.
    pub fn query_parameter(&self, name: &str) -> Option<String> {
        self.query_parameters(name).find(|value| !value.is_empty())
    }

    /// The values of a parameter that may be repeated.
    pub fn query_parameters(&self, name: &str) -> impl Iterator<Item = String> {
        let pairs = self
            .query
            .split('&')
            .filter_map(|pair| pair.split_once('='));
        pairs
            .filter(move |(key, _)| *key == name)
            .map(|(_, value)| {
                let value = value.replace('+', " ");
                percent_decode_str(&value).decode_utf8_lossy().into_owned()
            })
    }

    /// Python's clients write `True`.
    pub fn flag(&self, name: &str) -> bool {
        let value = self.query_parameter(name);
        value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Whether a listing includes an entry that is, or is not, soft-deleted.
    pub fn deletion_filter(&self) -> impl Fn(bool) -> bool + use<> {
        let (only, also) = (self.flag("deletedOnly"), self.flag("deleted"));
        move |is_deleted| if is_deleted { only || also } else { !only }
    }

    pub fn subject_prefix(&self) -> String {
        without_context(&self.query_parameter("subjectPrefix").unwrap_or_default()).to_owned()
    }

    /// The part of a listing that `offset` and `limit` select. A negative limit is none.
    pub fn page<T>(&self, all: impl IntoIterator<Item = T>) -> Result<Vec<T>, RestError> {
        let count = |name: &str| match self.query_parameter(name).map(|text| text.parse::<i64>()) {
            None => Ok(None),
            Some(Ok(count)) => Ok(usize::try_from(count).ok()),
            Some(Err(_)) => {
                let message = format!("The parameter {name} must be a whole number.");
                Err(RestError::new(RestError::BAD_REQUEST, message))
            }
        };
        let rest = all.into_iter().skip(count("offset")?.unwrap_or(0));
        Ok(rest.take(count("limit")?.unwrap_or(usize::MAX)).collect())
    }

    /// Parses the body. Unknown members are skipped, without recursion.
    pub fn json_body<T: Deserialize<'a>>(&self) -> Result<T, RestError> {
        let invalid = |why: &dyn std::fmt::Display| {
            RestError::new(
                RestError::BAD_REQUEST,
                format!("Invalid request body: {why}."),
            )
        };
        // Serde would also fill a struct from an array.
        if !self.body.trim_ascii_start().starts_with(b"{") {
            return Err(invalid(&"it must be a JSON object"));
        }
        serde_json::from_slice(self.body).map_err(|error| invalid(&error))
    }

    pub fn check_writable(&self) -> Result<(), RestError> {
        match self.state.effective_mode(self.scope()) {
            RegistryMode::ReadWrite | RegistryMode::Import => Ok(()),
            RegistryMode::ReadOnly | RegistryMode::ReadOnlyOverride => {
                let message = match self.scope() {
                    Some(subject) => format!("Subject '{subject}' is in read-only mode."),
                    None => "The registry is in read-only mode.".to_owned(),
                };
                Err(RestError::new(RestError::NOT_PERMITTED, message))
            }
        }
    }

    /// Whether the parameter `format` asks for another text than the stored one.
    fn wants_formatted(&self, stored: &StoredSchema) -> bool {
        match (
            self.query_parameter("format").as_deref(),
            stored.source.schema_type,
        ) {
            (Some("serialized"), SchemaType::Protobuf) => true,
            (Some("resolved"), SchemaType::Avro) => !stored.source.references.is_empty(),
            _ => false,
        }
    }

    /// A stored schema's text, in the format that the request asks for.
    pub fn schema_text(&mut self, id: i32) -> Result<String, RestError> {
        let stored = &self.state.schemas[&id];
        if self.wants_formatted(stored) {
            return formatted_text(&*self.cache.parsed(self.state, id)?);
        }
        Ok(stored.source.text.to_string())
    }

    pub fn schema_json(&mut self, id: i32) -> Result<Value, RestError> {
        let text = self.schema_text(id)?;
        Ok(schema_members(&self.state.schemas[&id], text))
    }

    /// Prepares a response that clients cache by id and decode records with.
    pub fn replace_ambiguous_references(&self, response: &mut Value, source: &SchemaSource) {
        if !self.flag(ORIGINAL_REFERENCES_FLAG)
            && let Some(references) = self.history.unambiguous_references(self.state, source)
        {
            response["references"] = json!(references);
        }
    }

    /// Like [`RouteContext::schema_json`], for a schema that is about to be stored.
    pub fn new_schema_json(
        &self,
        new: &StoredSchema,
        parsed: &ParsedSchema,
    ) -> Result<Value, RestError> {
        let formatted = self.wants_formatted(new).then(|| formatted_text(parsed));
        let text = formatted
            .transpose()?
            .unwrap_or_else(|| parsed.stored_text());
        Ok(schema_members(new, text))
    }

    pub fn version_json(
        &mut self,
        subject: &str,
        (number, version): (i32, StoredVersion),
    ) -> Result<Value, RestError> {
        let mut schema = self.schema_json(version.id)?;
        schema["subject"] = subject.into();
        schema["version"] = number.into();
        schema["id"] = version.id.into();
        schema["deleted"] = version.deleted.into();
        Ok(schema)
    }
}
