//! The requests that each registry command makes.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_decode::SchemaLookup;
use klar_model::{
    CommandSuccess, Failure, MAX_SCHEMA_REFERENCES, RegistryCommand, ResolvedSchema, SchemaQuery,
};
use klar_registry::{FetchedReferences, RegistryClient, RegistryClientError};

use crate::clients::decoding::find_schema;
use crate::link::RegistryChange;

/// Runs a command. For a remote registry, it also reads again what the command has changed.
pub async fn run_command(
    client: Result<RegistryClient, Failure>,
    command: RegistryCommand,
    is_remote: bool,
) -> (Result<CommandSuccess, Failure>, Vec<RegistryChange>) {
    use RegistryCommand::*;
    let mut changes = Vec::new();
    let result = match (client, &command) {
        (client, FindSchema { query }) => {
            let lookup = SchemaLookup::without_subject(query.clone());
            let found = find_schema(client, &lookup, &mut FetchedReferences::default()).await;
            let found = found.map_err(Failure::from);
            found.map(|schema| success("Found the schema.".into(), Some(schema)))
        }
        (Err(failure), _) => Err(failure),
        (Ok(client), ConfirmAddress { .. } | Refresh) => {
            let listed = load_overview(&client, &mut changes).await;
            listed.map(|()| success(format!("Read the subjects of {}.", client.url()), None))
        }
        (Ok(client), LoadSubject { subject }) => {
            let loaded = load_subject(&client, subject, &mut changes).await;
            loaded.map(|()| success(format!("Read subject {subject}."), None))
        }
        (
            Ok(client),
            Register { .. } | SetCompatibility { .. } | Delete { .. } | Start { .. } | Stop,
        ) => {
            let written = write(&client, &command).await;
            changes.push(RegistryChange::Written);
            if is_remote && let Ok((_, subject)) = &written {
                // The write has succeeded, whether or not its result can be read back.
                let _ = load_overview(&client, &mut changes).await;
                if let Some(subject) = subject {
                    let _ = load_subject(&client, subject, &mut changes).await;
                }
            }
            written.map(|(success, _)| success)
        }
    };
    (result, changes)
}

/// Runs a command that changes the registry. Returns its result and the subject that it has changed.
async fn write<'a>(
    client: &RegistryClient,
    command: &'a RegistryCommand,
) -> Result<(CommandSuccess, Option<&'a str>), Failure> {
    match command {
        RegistryCommand::Register { subject, schema } => {
            let (id, version) = client.register(subject, schema).await?;
            let query = SchemaQuery::Subject {
                subject: subject.clone(),
                version: Some(version),
            };
            let registered = Arc::new(client.find(&query).await?);
            let sentence = format!("Registered version {version} of {subject} with id {id}.");
            Ok((success(sentence, Some(registered)), Some(subject)))
        }
        RegistryCommand::SetCompatibility { subject, level } => {
            client.set_compatibility(subject.as_deref(), *level).await?;
            let sentence = match (subject, level) {
                (Some(subject), Some(level)) => format!(
                    "The compatibility level of {subject} is now {}.",
                    level.name()
                ),
                (Some(subject), None) => {
                    format!("{subject} now has the default compatibility level.")
                }
                (None, level) => format!(
                    "The default compatibility level is now {}.",
                    level.unwrap_or_default().name()
                ),
            };
            Ok((success(sentence, None), subject.as_deref()))
        }
        RegistryCommand::Delete {
            subject,
            version,
            permanent,
        } => {
            client.delete(subject, *version, *permanent).await?;
            let sentence = match version {
                Some(version) => format!("Deleted version {version} of {subject}."),
                None => format!("Deleted subject {subject}."),
            };
            Ok((success(sentence, None), Some(subject)))
        }
        _ => unreachable!("only commands that write are passed here"),
    }
}

async fn load_overview(
    client: &RegistryClient,
    changes: &mut Vec<RegistryChange>,
) -> Result<(), Failure> {
    let overview = client.overview().await.map_err(Failure::from);
    let result = overview.as_ref().map(drop).map_err(Failure::clone);
    changes.push(RegistryChange::Listed(overview));
    result
}

/// Reads a subject, and the subjects that its versions refer to.
async fn load_subject(
    client: &RegistryClient,
    name: &str,
    changes: &mut Vec<RegistryChange>,
) -> Result<(), Failure> {
    let mut queue = vec![name.to_owned()];
    let mut seen = BTreeSet::from([name.to_owned()]);
    while let Some(next) = queue.pop() {
        let subject = match client.subject(&next).await {
            // The view reports a missing reference where it matters.
            Err(RegistryClientError::NotFound(_)) if next != name => continue,
            other => other?,
        };
        for reference in subject
            .versions
            .iter()
            .flat_map(|version| &version.schema.references)
        {
            if seen.len() <= MAX_SCHEMA_REFERENCES && seen.insert(reference.subject.clone()) {
                queue.push(reference.subject.clone());
            }
        }
        changes.push(RegistryChange::Loaded(subject));
    }
    Ok(())
}

fn success(sentence: String, schema: Option<Arc<ResolvedSchema>>) -> CommandSuccess {
    CommandSuccess {
        sentence,
        schema,
        ..CommandSuccess::default()
    }
}
