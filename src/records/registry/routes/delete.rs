//! Deletes subjects and versions: first softly, which keeps their ids readable, and then permanently.

use serde_json::json;

use super::context::{RouteContext, RouteResult, subject_not_found};
use crate::records::{RegistryRecord, SchemaValue};
use crate::rest::RestError;

pub fn subject(context: &mut RouteContext<'_>) -> RouteResult {
    let (state, subject) = (context.state, context.subject());
    let numbers = |with_deleted| -> Vec<i32> {
        let versions = state.versions(subject, with_deleted);
        versions.map(|(number, _)| number).collect()
    };
    let (all, live) = (numbers(true), numbers(false));
    let last = *all.last().ok_or_else(|| subject_not_found(subject))?;
    context.check_writable()?;
    let is_permanent = context.flag("permanent");
    let codes = (
        RestError::SUBJECT_SOFT_DELETED,
        RestError::SUBJECT_NOT_SOFT_DELETED,
    );
    check_order(
        &format!("Subject '{subject}'"),
        live.is_empty(),
        is_permanent,
        codes,
    )?;
    check_unreferenced(
        context,
        if is_permanent { &all } else { &live },
        is_permanent,
    )?;
    if is_permanent {
        remove_versions(context, &all);
    }
    let covered = (!is_permanent).then_some(last);
    context
        .records
        .push(RegistryRecord::DeleteSubject(subject.to_owned(), covered));
    Ok(json!(if is_permanent { all } else { live }).into())
}

pub fn version(context: &mut RouteContext<'_>) -> RouteResult {
    let (subject, is_permanent) = (context.subject(), context.flag("permanent"));
    let with_deleted = is_permanent || context.version_number()?.is_some();
    let (number, version) = context.find_version(with_deleted)?;
    context.check_writable()?;
    let what = format!("Version {number} of subject '{subject}'");
    let codes = (
        RestError::VERSION_SOFT_DELETED,
        RestError::VERSION_NOT_SOFT_DELETED,
    );
    check_order(&what, version.deleted, is_permanent, codes)?;
    check_unreferenced(context, &[number], is_permanent)?;
    if is_permanent {
        remove_versions(context, &[number]);
    } else {
        let stored = &context.state.schemas[&version.id];
        let value = SchemaValue {
            deleted: true,
            ..stored.to_value(subject, number, version.id)
        };
        context.records.push(value.into_record());
    }
    Ok(json!(number).into())
}

fn check_order(
    what: &str,
    is_soft_deleted: bool,
    is_permanent: bool,
    (already, not_yet): (u32, u32),
) -> Result<(), RestError> {
    let (code, why) = match (is_soft_deleted, is_permanent) {
        (true, false) => (
            already,
            "is already soft-deleted. Add permanent=true to remove it",
        ),
        (false, true) => (
            not_yet,
            "must be soft-deleted before it is deleted permanently",
        ),
        _ => return Ok(()),
    };
    Err(RestError::new(code, format!("{what} {why}.")))
}

/// Checks that only the versions to delete refer to them. A soft-deleted version still resolves its references, so it
/// prevents a permanent deletion.
fn check_unreferenced(
    context: &RouteContext<'_>,
    numbers: &[i32],
    is_permanent: bool,
) -> Result<(), RestError> {
    let (state, subject) = (context.state, context.subject());
    let is_to_delete =
        |name: &str, number| name == subject && numbers.binary_search(&number).is_ok();
    for (name, number, version) in state.all_versions() {
        let mut references = state.schemas[&version.id].source.references.iter();
        if (is_permanent || !version.deleted)
            && !is_to_delete(name, number)
            && let Some(used) = references.find(|one| is_to_delete(&one.subject, one.version))
        {
            let kind = if version.deleted {
                "soft-deleted version"
            } else {
                "version"
            };
            let message = format!(
                "Version {} of subject '{subject}' cannot be deleted: {kind} {number} of subject '{name}' refers to it.",
                used.version
            );
            return Err(RestError::new(RestError::STILL_REFERENCED, message));
        }
    }
    Ok(())
}

/// A subject's config and mode go with its last version, as in Confluent's registry 8.3.
fn remove_versions(context: &mut RouteContext<'_>, numbers: &[i32]) {
    let (state, subject) = (context.state, context.subject());
    if state.versions(subject, true).count() == numbers.len() {
        let scope = Some(subject.to_owned());
        if state.configs.contains_key(&scope) {
            context
                .records
                .push(RegistryRecord::Config(scope.clone(), None));
        }
        if state.modes.contains_key(&scope) {
            context.records.push(RegistryRecord::Mode(scope, None));
        }
    }

    // Compaction will drop these versions' records, and with them perhaps the only mention of the highest id.
    context
        .records
        .push(RegistryRecord::MaxId(context.state.max_id));
    let tombstone = |number: &i32| RegistryRecord::Schema(subject.to_owned(), *number, None);
    context.records.extend(numbers.iter().map(tombstone));
}
