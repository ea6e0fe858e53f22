//! Parses JSON schemas, and validates values with `jsonschema`. A schema without a known `$schema` is draft 7, as in
//! Confluent's registry.

pub mod compatibility;
mod keywords;
mod linking;
mod patterns;
mod references;

use std::sync::OnceLock;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, PatternOptions, ValidationError, Validator};
use klar_model::{PathStep, SchemaBundle};
use serde_json::Value;

use crate::limits::{MAX_MESSAGE_CHARS, MAX_PATTERN_BYTES};
use crate::{SchemaError, json_text, shortened};
use linking::LinkedSchema;
use references::JsonReferences;

#[derive(Debug)]
pub struct JsonSchema {
    pub root: Value,
    draft: Draft,
    references: JsonReferences,
    linked: LinkedSchema,
    validator: Validator,
    /// Only templates need it, so it is built on first use.
    format_validator: OnceLock<Option<Validator>>,
}

/// The first place at which a JSON value does not fit its schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JsonViolation {
    pub path: Vec<PathStep>,
    pub message: String,
}

impl JsonSchema {
    pub(crate) fn parse(bundle: &SchemaBundle) -> Result<JsonSchema, SchemaError> {
        let root = json_text::parse(&bundle.root.text)?;
        let references = JsonReferences::new(&root, bundle)?;
        let draft = match Draft::Draft7.detect(&root) {
            Draft::Unknown => Draft::Draft7,
            known => known,
        };
        // Up to draft 7, Confluent's registry reads a definition only if a `$ref` names it.
        let linked = LinkedSchema::new(&root, &references, is_modern(draft))?;
        check_against_draft(&linked.targets()[0], "#", draft)?;
        let validator = build_validator(&linked, draft, false)?;
        Ok(JsonSchema {
            root,
            draft,
            references,
            linked,
            validator,
            format_validator: OnceLock::new(),
        })
    }

    pub(crate) fn check_new(&self) -> Result<(), SchemaError> {
        check_targets(&self.linked, self.draft)
    }

    /// Checks a value against the schema. The keyword `format` is not checked.
    ///
    /// # Errors
    /// The value does not fit, or checking it would take too long.
    pub fn validate(&self, value: &Value) -> Result<(), JsonViolation> {
        if !self.linked.can_validate(value) {
            return Err(JsonViolation {
                path: Vec::new(),
                message: "the value is too large or too deeply nested to check against this schema"
                    .into(),
            });
        }
        let result = self.validator.validate(value);
        result.map_err(|error| violation(&error, value))
    }

    /// Checks the keyword `format` in a value that [`JsonSchema::validate`] has accepted.
    ///
    /// # Errors
    /// A string does not have its format.
    pub fn validate_formats(&self, value: &Value) -> Result<(), JsonViolation> {
        let build = || build_validator(&self.linked, self.draft, true).ok();
        let Some(validator) = self.format_validator.get_or_init(build) else {
            return Ok(());
        };
        let result = validator.validate(value);
        result.map_err(|error| violation(&error, value))
    }

    /// The subschema that a `$ref` names, and then the document that contains it. `document` is the one that has the
    /// `$ref`: [`JsonSchema::root`], or one that this method returned.
    pub fn resolve<'a>(
        &'a self,
        document: &'a Value,
        reference: &str,
    ) -> Option<(&'a Value, &'a Value)> {
        self.references.resolve(&self.root, document, reference)
    }
}

fn build_validator(
    linked: &LinkedSchema,
    draft: Draft,
    checks_formats: bool,
) -> Result<Validator, SchemaError> {
    // The library knows `uuid` only from draft 2019-09 on, but schemas of draft 7 use it too.
    let is_uuid = |text: &str| text.len() == 36 && apache_avro::Uuid::try_parse(text).is_ok();
    jsonschema::options()
        .offline()
        .with_draft(draft)
        .with_pattern_options(PatternOptions::fancy_regex().size_limit(MAX_PATTERN_BYTES))
        .with_format("uuid", is_uuid)
        .should_validate_formats(checks_formats)
        .build(&linked.shallow_document())
        .map_err(|error| {
            let located = check_targets(linked, draft).err();
            located.unwrap_or_else(|| SchemaError::new(error.to_string()))
        })
}

fn is_modern(draft: Draft) -> bool {
    matches!(draft, Draft::Draft201909 | Draft::Draft202012)
}

/// Checks the parts of the root document that a `$ref` names. A reference has been checked against its own draft.
fn check_targets(linked: &LinkedSchema, draft: Draft) -> Result<(), SchemaError> {
    let mut targets = linked.local_targets();
    targets.try_for_each(|(name, target)| check_against_draft(target, name, draft))
}

/// Removes what a draft's own schema forbids and Confluent's registry accepts. Patterns are checked when they are compiled.
fn relax(schema: &mut Value) {
    let Some(object) = schema.as_object_mut() else {
        return;
    };
    object.retain(|keyword, value| match (keyword.as_str(), value) {
        ("examples" | "$comment" | "deprecated" | "contentMediaType" | "contentEncoding", _)
        | ("pattern", Value::String(_)) => false,
        ("required" | "enum" | "type", Value::Array(list)) => {
            list.sort_by_cached_key(Value::to_string);
            list.dedup();
            !list.is_empty() || keyword == "type"
        }
        ("items" | "allOf", Value::Array(list)) => !list.is_empty(),
        _ => true,
    });
    keywords::subschemas_mut(schema).into_iter().for_each(relax);
}

/// `name` is the `$ref` that leads to the schema.
fn check_against_draft(schema: &Value, name: &str, draft: Draft) -> Result<(), SchemaError> {
    let mut relaxed = schema.clone();
    relax(&mut relaxed);
    let schema = &relaxed;
    let result = match draft {
        Draft::Draft4 => jsonschema::draft4::meta::validate(schema),
        Draft::Draft6 => jsonschema::draft6::meta::validate(schema),
        Draft::Draft201909 => jsonschema::draft201909::meta::validate(schema),
        Draft::Draft202012 => jsonschema::draft202012::meta::validate(schema),
        _ => jsonschema::draft7::meta::validate(schema),
    };
    result.map_err(|error| {
        let (place, value) = (error.instance_path(), error.instance());
        SchemaError::new(match error.kind() {
            // The library's sentence would mention the `anyOf` of the draft's own schema.
            ValidationErrorKind::AnyOf { .. } => format!("{name}{place} cannot be {value}"),
            _ if place.is_empty() => error.to_string(),
            _ => format!("{name}{place}: {error}"),
        })
    })
}

fn violation(error: &ValidationError<'_>, mut value: &Value) -> JsonViolation {
    let mut path = Vec::new();
    // Only the value shows whether a step such as `0` is an index or a name.
    for step in error.instance_path().as_str().split('/').skip(1) {
        let name = step.replace("~1", "/").replace("~0", "~");
        match name.parse::<u32>() {
            Ok(index) if value.is_array() => {
                value = &value[index as usize];
                path.push(PathStep::Index(index));
            }
            _ => {
                value = &value[&name];
                path.push(PathStep::Field(name));
            }
        }
    }
    let is_long = value.to_string().len() > 60;
    let message = if is_long {
        error.masked_with("the value").to_string()
    } else {
        error.to_string()
    };
    JsonViolation {
        path,
        message: shortened(&message, MAX_MESSAGE_CHARS),
    }
}
