//! The routes that take a schema: registering it, looking it up, and testing its compatibility.

use serde_json::json;

use super::context::{RouteContext, RouteResult, subject_not_found};
use super::submitted::{SubmittedSchema, invalid, retired_references};
use crate::metadata::{MAX_METADATA_BYTES, SchemaMetadata, VERSION_PROPERTY};
use crate::parse_cache::ParseCache;
use crate::records::{RegistryMode, RegistryRecord};
use crate::rest::RestError;
use crate::state::{StoredSchema, StoredVersion, check_subject_name};

fn not_permitted(message: impl std::fmt::Display) -> RestError {
    RestError::new(RestError::NOT_PERMITTED, message)
}

pub fn look_up(context: &mut RouteContext<'_>) -> RouteResult {
    let (subject, with_deleted) = (context.subject(), context.flag("deleted"));
    if context
        .state
        .versions(subject, with_deleted)
        .next()
        .is_none()
    {
        return Err(subject_not_found(subject));
    }
    let schema = SubmittedSchema::read(context)?;
    let mut found = schema.find_in_subject(context, false);
    if found.is_none() && with_deleted {
        found = schema.find_in_subject(context, true);
    }
    let Some(found) = found else {
        let message = format!("Subject '{subject}' has no version with this schema.");
        return Err(RestError::new(RestError::SCHEMA_NOT_FOUND, message));
    };
    Ok(context.version_json(subject, found)?.into())
}

pub fn register(context: &mut RouteContext<'_>) -> RouteResult {
    check_subject_name(context.subject()).map_err(|why| {
        RestError::new(
            RestError::INVALID_SUBJECT,
            format!("Invalid subject: {why}."),
        )
    })?;
    let retired = retired_references(context)?;
    if retired.is_empty() {
        return find_or_add_version(context);
    }

    // A client registers a referenced schema only once, so it does not notice that a reset has deleted it.
    let (mut draft, mut records) = (context.state.clone(), Vec::new());
    for (subject, number) in &retired {
        // A version that stays missing fails the request below.
        context
            .history
            .restore(&mut draft, &mut records, (subject, *number), 0);
    }

    let mut restored = RouteContext {
        state: &draft,
        cache: &mut ParseCache::default(),
        records,
        ..*context
    };
    let response = find_or_add_version(&mut restored)?;
    context.records = restored.records;
    Ok(response)
}

fn find_or_add_version(context: &mut RouteContext<'_>) -> RouteResult {
    let schema = SubmittedSchema::read(context)?;
    let (number, id, mut response) = match schema.find_registered(context) {
        Some((number, StoredVersion { id, .. })) => (number, id, context.schema_json(id)?),
        None => add_version(context, &schema)?,
    };
    (response["id"], response["version"]) = (id.into(), number.into());

    let stored = context.state.schemas.get(&id);
    let source = stored.map_or(&schema.source, |stored| &stored.source);
    context.replace_ambiguous_references(&mut response, source);
    Ok(response.into())
}

/// Returns the new version's number, its id and its schema.
fn add_version(
    context: &mut RouteContext<'_>,
    schema: &SubmittedSchema,
) -> Result<(i32, i32, serde_json::Value), RestError> {
    let (state, subject) = (context.state, context.subject());
    context.check_writable()?;
    let last = state.versions(subject, true).next_back();
    let next = last.map_or(Some(1), |(number, _)| number.checked_add(1));
    let number = schema.version.or(next);
    let number = number.ok_or_else(|| not_permitted("The subject has no version numbers left."))?;
    let mut metadata = schema.completed_metadata(context);
    if metadata.json_bytes() > MAX_METADATA_BYTES {
        return Err(invalid(format!(
            "its metadata has more than {} KiB",
            MAX_METADATA_BYTES / 1024
        )));
    }
    let id = match state.effective_mode(Some(subject)) {
        RegistryMode::Import => imported_id(context, schema, &metadata, number)?,
        _ if schema.id.is_some() || Some(number) != next => {
            let message = "Only a subject in IMPORT mode takes a schema with an id or a version.";
            return Err(not_permitted(message));
        }
        _ => {
            if let Some(property) = metadata.properties.get_mut(VERSION_PROPERTY) {
                *property = number.to_string();
            }
            assigned_id(context, schema, &metadata)?
        }
    };
    // An id keeps its text and its GUID, however the schema is written later.
    let mut new = StoredSchema::new(schema.source.clone(), metadata, None);
    new.guid = context.history.guid_for(state, id, &new);
    let (stored, response) = match state.schemas.get(&id) {
        Some(stored) => (stored, context.schema_json(id)?),
        None => (&new, context.new_schema_json(&new, &schema.parsed)?),
    };
    state.check_limits(subject, stored).map_err(|why| {
        let remedy = "Permanently delete versions that you no longer need.";
        not_permitted(format!("Limit reached: {why}. {remedy}"))
    })?;
    if state.version(subject, number).is_some() {
        // Compaction will drop the replaced record, and with it perhaps the only mention of the highest id.
        context.records.push(RegistryRecord::MaxId(state.max_id));
    }
    context
        .records
        .push(stored.to_value(subject, number, id).into_record());
    // The new version takes the place of soft-deleted ones with its id. It is stored first, so the id always resolves.
    for (earlier, version) in state.versions(subject, true) {
        let is_replaced = version.deleted && version.id == id && earlier < number;
        if is_replaced && !state.is_referenced(subject, earlier) {
            context
                .records
                .push(RegistryRecord::Schema(subject.to_owned(), earlier, None));
        }
    }
    Ok((number, id, response))
}

fn has_id(
    context: &mut RouteContext<'_>,
    schema: &SubmittedSchema,
    metadata: &SchemaMetadata,
    id: i32,
) -> bool {
    context.state.schemas[&id].metadata == *metadata && schema.equals(context, id, false)
}

/// The id for a schema that must be valid and compatible: that of an equal schema in any subject, its retired
/// one, or a new one.
fn assigned_id(
    context: &mut RouteContext<'_>,
    schema: &SubmittedSchema,
    metadata: &SchemaMetadata,
) -> Result<i32, RestError> {
    let (state, subject) = (context.state, context.subject());
    schema.check_new()?;
    let reasons = schema.incompatibilities(context, metadata, state.versions(subject, false).rev());
    if !reasons.is_empty() {
        let level = state.level(Some(subject)).name();
        let message = |reasons: Vec<String>| {
            let reasons = reasons.join(" ");
            format!(
                "The schema is incompatible with an earlier version of subject '{subject}' ({level}). {reasons}"
            )
        };
        let named = message(schema.messages(&reasons));
        let plain = message(reasons.into_iter().map(|reason| reason.sentences).collect());
        return Err(RestError::new(RestError::INCOMPATIBLE, plain).for_applications(named));
    }
    let mut ids = state.schemas.keys().copied();
    let id = ids.find(|id| has_id(context, schema, metadata, *id));
    let id = id.or_else(|| {
        context
            .history
            .retired_ids(state, &schema.source, metadata)
            .first()
            .copied()
    });
    let id = id.or_else(|| context.history.unused_id(state));
    id.ok_or_else(|| not_permitted("The registry has no ids left."))
}

/// The id that came with an imported schema, unless it belongs to another one. The schema may replace a version, but not
/// one that a schema refers to, because that would change how the records of that schema are read.
fn imported_id(
    context: &mut RouteContext<'_>,
    schema: &SubmittedSchema,
    metadata: &SchemaMetadata,
    number: i32,
) -> Result<i32, RestError> {
    let (state, subject) = (context.state, context.subject());
    let mut references = schema.source.references.iter();
    let is_referenced = state.version(subject, number).is_some()
        && (state.is_referenced(subject, number)
            || references.any(|one| one.subject == subject && one.version == number));
    let retired_ids = context.history.retired_ids(state, &schema.source, metadata);
    let message = match schema.id {
        None => format!("Subject '{subject}' is in IMPORT mode, so the schema needs an id."),
        Some(id) if state.schemas.contains_key(&id) && !has_id(context, schema, metadata, id) => {
            format!("Id {id} belongs to another schema.")
        }
        Some(id) if context.history.is_retired(id) && !retired_ids.contains(&id) => format!(
            "Id {id} belonged to another schema before a reset, and clients may have cached it. Use another id, or restart klar."
        ),
        Some(_) if is_referenced => {
            let message = format!(
                "Version {number} of subject '{subject}' cannot be replaced: a schema refers to it."
            );
            return Err(RestError::new(RestError::STILL_REFERENCED, message));
        }
        Some(id) => return Ok(id),
    };
    Err(not_permitted(message))
}

pub fn test_against_subject(context: &mut RouteContext<'_>) -> RouteResult {
    let earlier = context.state.versions(context.subject(), false).rev();
    verdict(context, earlier)
}

pub fn test_against_version(context: &mut RouteContext<'_>) -> RouteResult {
    let earlier = match (context.find_version(false), context.version_number()?) {
        // Build tools test against `latest` before a subject's first version exists.
        (Err(_), None) => None,
        (found, _) => Some(found?),
    };
    verdict(context, earlier.into_iter())
}

fn verdict(
    context: &mut RouteContext<'_>,
    earlier: impl Iterator<Item = (i32, StoredVersion)>,
) -> RouteResult {
    let is_verbose = context.flag("verbose");
    let schema =
        SubmittedSchema::read(context).and_then(|schema| schema.check_new().map(|()| schema));
    let reasons = match schema {
        Ok(schema) => {
            let metadata = schema.metadata.clone().unwrap_or_default();
            schema.messages(&schema.incompatibilities(context, &metadata, earlier))
        }
        Err(error) if is_verbose && error.code() == RestError::INVALID_SCHEMA => {
            vec![error.message().to_owned()]
        }
        Err(error) => return Err(error),
    };
    let mut verdict = json!({"is_compatible": reasons.is_empty()});
    if is_verbose {
        verdict["messages"] = json!(reasons);
    }
    Ok(verdict.into())
}
