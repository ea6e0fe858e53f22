//! The routes that read subjects and their versions. A subject is soft-deleted when all its versions are.

use std::collections::BTreeSet;

use serde_json::json;

use super::context::{RouteContext, RouteResult, subject_not_found};
use crate::rest::{RestError, RestResponse};
use crate::state::StoredVersion;

pub fn list(context: &mut RouteContext<'_>) -> RouteResult {
    let (prefix, is_listed) = (context.subject_prefix(), context.deletion_filter());
    let subjects = context.state.subjects.iter().filter(|(name, versions)| {
        name.starts_with(&prefix) && is_listed(versions.values().all(|version| version.deleted))
    });
    Ok(json!(context.page(subjects.map(|(name, _)| name))?).into())
}

pub fn list_versions(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, subject, is_listed) = (context.state, context.subject(), context.deletion_filter());
    if state.versions(subject, is_listed(true)).next().is_none() {
        return Err(subject_not_found(subject));
    }
    let versions = state.versions(subject, true);
    let versions = versions.filter(|(_, version)| is_listed(version.deleted));
    Ok(json!(context.page(versions.map(|(number, _)| number))?).into())
}

/// `latest` is a soft-deleted version only if the subject has no other.
fn find_version(context: &RouteContext<'_>) -> Result<(i32, StoredVersion), RestError> {
    match context.find_version(false) {
        Err(_) if context.flag("deleted") => context.find_version(true),
        found => found,
    }
}

pub fn version(context: &mut RouteContext<'_>) -> RouteResult {
    let version = find_version(context)?;
    Ok(context.version_json(context.subject(), version)?.into())
}

pub fn version_text(context: &mut RouteContext<'_>) -> RouteResult {
    let (_, version) = find_version(context)?;
    context.schema_text(version.id).map(RestResponse::ok)
}

/// The newest version whose metadata has all the properties in the query.
pub fn latest_with_metadata(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, subject) = (context.state, context.subject());
    let wanted: Vec<_> = context
        .query_parameters("key")
        .zip(context.query_parameters("value"))
        .collect();
    let mut versions = state
        .versions(subject, context.flag("deleted"))
        .rev()
        .peekable();
    versions.peek().ok_or_else(|| subject_not_found(subject))?;
    let found = versions.find(|(_, version)| {
        let metadata = &state.schemas[&version.id].metadata;
        !metadata.is_empty()
            && wanted
                .iter()
                .all(|(key, value)| metadata.properties.get(key) == Some(value))
    });
    let Some(found) = found else {
        let message = format!("Subject '{subject}' has no version with this metadata.");
        return Err(RestError::new(RestError::SCHEMA_NOT_FOUND, message));
    };
    Ok(context.version_json(subject, found)?.into())
}

pub fn referenced_by(context: &mut RouteContext<'_>) -> RouteResult {
    let (number, _) = find_version(context)?;
    let (state, subject) = (context.state, context.subject());
    let referrers = state.all_versions().filter(|(.., version)| {
        let mut references = state.schemas[&version.id].source.references.iter();
        !version.deleted && references.any(|one| one.subject == subject && one.version == number)
    });
    let ids: BTreeSet<i32> = referrers.map(|(.., version)| version.id).collect();
    Ok(json!(context.page(ids)?).into())
}
