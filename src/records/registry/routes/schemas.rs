//! The routes below `/schemas`. An id resolves for as long as any version has it, even a soft-deleted one,
//! and while it is retired.

use serde_json::{Value, json};

use super::context::{RouteContext, RouteResult, without_context};
use crate::rest::{RestError, RestResponse};

/// The most bytes of schemas in one listing. Every connection may hold a response.
const MAX_LISTED_BYTES: usize = 8 * 1024 * 1024;

pub fn list(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, prefix, is_listed) = (
        context.state,
        context.subject_prefix(),
        context.deletion_filter(),
    );
    let is_latest_only = context.flag("latestOnly");
    let subjects = state
        .subjects
        .keys()
        .filter(|name| name.starts_with(&prefix));
    let versions = subjects.flat_map(|name| {
        let versions = state.versions(name, true);
        let mut versions: Vec<_> = versions.filter(|(_, one)| is_listed(one.deleted)).collect();
        if is_latest_only {
            versions.drain(..versions.len().saturating_sub(1));
        }
        versions.into_iter().map(move |version| (name, version))
    });
    let versions = context.page(versions)?;
    let too_large = || {
        let mib = MAX_LISTED_BYTES / 1024 / 1024;
        let message = format!("These schemas have more than {mib} MiB. Use offset and limit.");
        RestError::new(RestError::BAD_REQUEST, message)
    };
    let (mut listed, mut bytes) = (Vec::new(), 0);
    for (name, version) in versions {
        let schema = context.version_json(name, version)?;
        bytes += schema["schema"].as_str().map_or(0, str::len)
            + state.schemas[&version.1.id].metadata.json_bytes();
        if bytes > MAX_LISTED_BYTES {
            return Err(too_large());
        }
        listed.push(schema);
    }
    Ok(Value::from(listed).into())
}

fn not_found(context: &RouteContext<'_>) -> RestError {
    let message = format!("Schema {} not found.", context.parameters[0]);
    RestError::new(RestError::SCHEMA_NOT_FOUND, message)
}

/// The history also has the ids that the present log has deleted permanently.
fn resolves(context: &RouteContext<'_>, id: i32) -> bool {
    context.state.schemas.contains_key(&id)
        && (!context.reads_history || context.history.is_retired(id))
}

fn find_id(context: &RouteContext<'_>) -> Result<i32, RestError> {
    let id = context.parameters[0].parse().ok();
    let id = id.filter(|id| resolves(context, *id));
    id.ok_or_else(|| not_found(context))
}

/// The ids of a GUID; at least one. An import can give one schema several.
fn find_guid(context: &RouteContext<'_>) -> Result<Vec<i32>, RestError> {
    let (guid, schemas) = (&context.parameters[0], context.state.schemas.iter());
    let found = schemas
        .filter(|(id, schema)| schema.guid.eq_ignore_ascii_case(guid) && resolves(context, **id));
    let ids: Vec<i32> = found.map(|(id, _)| *id).collect();
    if ids.is_empty() {
        return Err(not_found(context));
    }
    Ok(ids)
}

pub fn by_id(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, id) = (context.state, find_id(context)?);
    let mut schema = context.schema_json(id)?;
    context.replace_ambiguous_references(&mut schema, &state.schemas[&id].source);

    // The response names one version with this id, preferably a live one of the subject in the query.
    let wanted = context.query_parameter("subject").unwrap_or_default();
    let wanted = without_context(&wanted);
    let wanted = state.alias_target(wanted).unwrap_or(wanted);
    let uses = state.schemas[&id]
        .uses
        .iter()
        .filter_map(|(subject, number)| {
            Some((subject, *number, state.version(subject, *number)?.deleted))
        });
    let best = uses
        .min_by_key(|(subject, number, deleted)| (*subject != wanted, *deleted, *subject, -number));
    if let Some((subject, number, deleted)) = best {
        schema["subject"] = subject.as_str().into();
        schema["version"] = number.into();
        schema["deleted"] = deleted.into();
    }
    if context.flag("fetchMaxId") {
        schema["maxId"] = context.state.max_id.into();
    }
    Ok(schema.into())
}

pub fn text_by_id(context: &mut RouteContext<'_>) -> RouteResult {
    context.schema_text(find_id(context)?).map(RestResponse::ok)
}

pub fn by_guid(context: &mut RouteContext<'_>) -> RouteResult {
    let id = find_guid(context)?[0];
    let mut schema = context.schema_json(id)?;
    context.replace_ambiguous_references(&mut schema, &context.state.schemas[&id].source);
    Ok(schema.into())
}

pub fn ids_of_guid(context: &mut RouteContext<'_>) -> RouteResult {
    let ids = find_guid(context)?.into_iter();
    let ids = ids.map(|id| json!({"context": ".", "id": id}));
    Ok(ids.collect::<Value>().into())
}

/// The subjects and versions that have the id in the path.
fn uses<'a>(context: &RouteContext<'a>) -> Result<Vec<&'a (String, i32)>, RestError> {
    let (state, is_listed) = (context.state, context.deletion_filter());
    let uses = state.schemas[&find_id(context)?].uses.iter();
    let is_listed = |(subject, number): &&(String, i32)| {
        let version = state.version(subject, *number);
        version.is_some_and(|version| is_listed(version.deleted))
    };
    Ok(uses.filter(is_listed).collect())
}

pub fn subjects_of_id(context: &mut RouteContext<'_>) -> RouteResult {
    let mut subjects: Vec<&String> = uses(context)?.iter().map(|(name, _)| name).collect();
    subjects.dedup();
    Ok(json!(context.page(subjects)?).into())
}

pub fn versions_of_id(context: &mut RouteContext<'_>) -> RouteResult {
    let uses = context.page(uses(context)?)?.into_iter();
    let uses = uses.map(|(subject, version)| json!({"subject": subject, "version": version}));
    Ok(uses.collect::<Value>().into())
}
