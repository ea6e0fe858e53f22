//! Parses stored schemas when a request needs them, and remembers the results within a limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_model::{SchemaBundle, SchemaReference, SchemaSource, SchemaType};
use klar_schema::ParsedSchema;

use crate::rest::RestError;
use crate::state::RegistryState;

/// The most bytes of text, references included, whose parsed form is kept.
const MAX_CACHED_BYTES: usize = 4 * 1024 * 1024;
const MAX_CACHED_SCHEMAS: usize = 1_000;

/// Equal for equal schemas: the digest of a canonical form.
pub type SchemaFingerprint = [u8; 16];

/// Parsed schemas by id. The cache is cleared when an id or a version loses its schema.
#[derive(Debug, Default)]
pub struct ParseCache {
    parsed: BTreeMap<i32, Arc<ParsedSchema>>,
    parsed_bytes: usize,
    /// By id and whether normalized. They are small, so there may be two for every stored schema.
    fingerprints: BTreeMap<(i32, bool), SchemaFingerprint>,
}

pub fn fingerprint(schema: &ParsedSchema, normalize: bool) -> SchemaFingerprint {
    md5::compute(schema.canonical_form(normalize)).0
}

pub fn invalid_schema(schema_type: SchemaType, why: impl std::fmt::Display) -> RestError {
    let kind = schema_type.label().trim_end_matches(" Schema");
    RestError::new(
        RestError::INVALID_SCHEMA,
        format!("Invalid {kind} schema: {why}"),
    )
}

/// Parses a schema. Returns it with the size of its text and of those that it refers to.
///
/// References to soft-deleted versions resolve, because records that were written with them must stay readable.
pub fn parse(
    state: &RegistryState,
    source: SchemaSource,
) -> Result<(ParsedSchema, usize), RestError> {
    let schema_type = source.schema_type;
    let invalid = |why: String| invalid_schema(schema_type, why);
    let lookup = |reference: &SchemaReference| {
        let version = state.version(&reference.subject, reference.version)?;
        Some(state.schemas[&version.id].source.clone())
    };
    let bundle = SchemaBundle::collect(source, lookup).map_err(|why| invalid(why.to_string()))?;
    let parsed = ParsedSchema::parse(&bundle).map_err(|why| invalid(why.to_string()))?;
    let dependencies = bundle.dependencies.iter().map(|(_, one)| one.text.len());
    Ok((parsed, bundle.root.text.len() + dependencies.sum::<usize>()))
}

impl ParseCache {
    /// The stored schema with this id. It can be invalid if another registry stored it, or its references are gone.
    pub fn parsed(
        &mut self,
        state: &RegistryState,
        id: i32,
    ) -> Result<Arc<ParsedSchema>, RestError> {
        if let Some(parsed) = self.parsed.get(&id) {
            return Ok(Arc::clone(parsed));
        }
        let (parsed, bytes) = parse(state, state.schemas[&id].source.clone())?;
        if self.parsed_bytes + bytes > MAX_CACHED_BYTES || self.parsed.len() == MAX_CACHED_SCHEMAS {
            self.parsed.clear();
            self.parsed_bytes = 0;
        }
        let parsed = Arc::new(parsed);
        if bytes <= MAX_CACHED_BYTES {
            self.parsed_bytes += bytes;
            self.parsed.insert(id, Arc::clone(&parsed));
        }
        Ok(parsed)
    }

    pub fn fingerprint(
        &mut self,
        state: &RegistryState,
        id: i32,
        normalize: bool,
    ) -> Option<SchemaFingerprint> {
        if let Some(known) = self.fingerprints.get(&(id, normalize)) {
            return Some(*known);
        }
        let computed = fingerprint(&*self.parsed(state, id).ok()?, normalize);
        self.fingerprints.insert((id, normalize), computed);
        Some(computed)
    }
}
