//! DescribeUserScramCredentials (50) and AlterUserScramCredentials (51): users with a password.
//!
//! Differs from Apache Kafka: a salt has at most 1,024 bytes. A credential with an empty salted password is
//! stored, but nobody can log in with it.

use std::collections::BTreeMap;

use klar_auth::{ScramHash, ScramKeys};
use klar_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};
use klar_protocol::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::StoredScramCredential;
use klar_state::metadata::decide::{ControllerError, alter_scram};

use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::{change_error_code_and_message, metadata_error_code};
use crate::control_steps::controller::write_metadata_records;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle_describe_scram_credentials(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeUserScramCredentialsRequest::decode(reader, context.version)?;
    let requested = request.users.filter(|users| !users.is_empty());
    check_entry_count(requested.as_ref().map_or(0, Vec::len))?;
    let mut users: BTreeMap<String, Vec<CredentialInfo>> = BTreeMap::new();
    for (user, mechanism, iterations) in broker.node.image.clients().scram() {
        let credential = CredentialInfo {
            mechanism,
            iterations,
        };
        users.entry(user.to_owned()).or_default().push(credential);
    }
    let result = |user: String, credentials: Option<Vec<CredentialInfo>>, is_duplicate: bool| {
        let (error, message) = match (&credentials, is_duplicate) {
            (_, true) => (
                ErrorCode::DuplicateResource,
                Some(format!(
                    "Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
                )),
            ),
            (Some(_), _) => (ErrorCode::None, Some(String::new())),
            (None, _) => {
                let refusal = ControllerError::NoCredential("describe a user credential");
                (
                    metadata_error_code(&refusal),
                    Some(format!("{refusal}: {user}")),
                )
            }
        };
        DescribeUserScramCredentialsResult {
            user,
            error_code: context.error_code(error),
            error_message: message,
            credential_infos: credentials.filter(|_| !is_duplicate).unwrap_or_default(),
        }
    };
    let results = match requested {
        None => {
            let all = users.into_iter();
            all.map(|(user, credentials)| result(user, Some(credentials), false))
                .collect()
        }
        Some(requested) => {
            let mut counts: BTreeMap<String, u32> = BTreeMap::new();
            for user in requested {
                *counts.entry(user.name).or_default() += 1;
            }
            let requested = counts.into_iter();
            requested
                .map(|(user, counts)| {
                    let credentials = users.remove(&user);
                    result(user, credentials, counts > 1)
                })
                .collect()
        }
    };
    let response = DescribeUserScramCredentialsResponse {
        results,
        ..DescribeUserScramCredentialsResponse::default()
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn handle_alter_scram_credentials(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AlterUserScramCredentialsRequest::decode(reader, context.version)?;
    check_entry_count(request.deletions.len() + request.upsertions.len())?;
    let deletions = request.deletions.into_iter();
    let deletions = deletions.map(|one| (one.name, one.mechanism, None));
    let upsertions = request.upsertions.into_iter();
    let upsertions = upsertions.map(|one| {
        (
            one.name.clone(),
            one.mechanism,
            Some(stored_credential(&one)),
        )
    });
    // Each user gets one result, with the first error if there is any.
    let mut users: BTreeMap<String, Result<(), MetadataChangeError>> = BTreeMap::new();
    for (user, mechanism, credential) in deletions.chain(upsertions) {
        if users.get(&user).is_some_and(Result::is_err) {
            continue;
        }
        let outcome = alter_scram_credential(broker, context, &user, mechanism, credential);
        users.insert(user, outcome);
    }
    let results = users.into_iter().map(|(user, outcome)| {
        let (error, message) = match outcome.as_ref().map_err(change_error_code_and_message) {
            Ok(()) => (ErrorCode::None, None),
            Err((error, message)) => (error, Some(message)),
        };
        AlterUserScramCredentialsResult {
            user,
            error_code: context.error_code(error),
            error_message: message,
        }
    });
    let response = AlterUserScramCredentialsResponse {
        results: results.collect(),
        ..AlterUserScramCredentialsResponse::default()
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// Derives the keys that a server needs. The salted password itself would let its reader log in, so it is not kept.
fn stored_credential(upsertion: &ScramCredentialUpsertion) -> StoredScramCredential {
    let hash =
        ScramHash::from_code(upsertion.mechanism).filter(|_| !upsertion.salted_password.is_empty());
    let keys = hash.map(|hash| ScramKeys::derive(hash, &upsertion.salted_password));
    let (stored_key, server_key) = keys
        .map(|keys| (keys.stored_key, keys.server_key))
        .unwrap_or_default();
    StoredScramCredential {
        salt: upsertion.salt.to_vec(),
        stored_key,
        server_key,
        iterations: upsertion.iterations,
    }
}

fn alter_scram_credential(
    broker: &mut Broker,
    context: &RequestContext,
    user: &str,
    mechanism: i8,
    credential: Option<StoredScramCredential>,
) -> Result<(), MetadataChangeError> {
    let record = alter_scram(
        broker.control.decision_inputs(&broker.node),
        user,
        mechanism,
        credential,
    )?;
    let cause = broker.connections.describe_requester(context);
    write_metadata_records(broker, context.now, &[record], &cause)
}
