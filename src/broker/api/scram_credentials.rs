//! DescribeUserScramCredentials (50) and AlterUserScramCredentials (51): users with a password.
//!
//! Differs from Apache Kafka: users are stored and described, but no password is, because there is no authentication.

use std::collections::BTreeMap;

use crate::control::controller::NotDone;
use crate::control::error_codes::{code_of, refusal_code};
use crate::control_steps::controller::commit;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::metadata::decide::{Refusal, alter_scram};
use klar_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
};
use klar_wire::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer_describe(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeUserScramCredentialsRequest::decode(reader, asked.version)?;
    let named = request.users.filter(|users| !users.is_empty());
    check_entries(named.as_ref().map_or(0, Vec::len))?;
    let mut users: BTreeMap<String, Vec<CredentialInfo>> = BTreeMap::new();
    for (user, mechanism, iterations) in broker.node.image.clients().scram() {
        let credential = CredentialInfo {
            mechanism,
            iterations,
        };
        users.entry(user.to_owned()).or_default().push(credential);
    }
    let result = |user: String, credentials: Option<Vec<CredentialInfo>>, twice: bool| {
        let (error, why) = match (&credentials, twice) {
            (_, true) => (
                ErrorCode::DuplicateResource,
                Some(format!(
                    "Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
                )),
            ),
            (Some(_), _) => (ErrorCode::None, Some(String::new())),
            (None, _) => {
                let refusal = Refusal::NoCredential("describe a user credential");
                (refusal_code(&refusal), Some(format!("{refusal}: {user}")))
            }
        };
        DescribeUserScramCredentialsResult {
            user,
            error_code: asked.code(error),
            error_message: why,
            credential_infos: credentials.filter(|_| !twice).unwrap_or_default(),
        }
    };
    let results = match named {
        None => {
            let all = users.into_iter();
            all.map(|(user, credentials)| result(user, Some(credentials), false))
                .collect()
        }
        Some(named) => {
            let mut times: BTreeMap<String, u32> = BTreeMap::new();
            for user in named {
                *times.entry(user.name).or_default() += 1;
            }
            let named = times.into_iter();
            named
                .map(|(user, times)| {
                    let credentials = users.remove(&user);
                    result(user, credentials, times > 1)
                })
                .collect()
        }
    };
    let response = DescribeUserScramCredentialsResponse {
        results,
        ..DescribeUserScramCredentialsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_alter(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = AlterUserScramCredentialsRequest::decode(reader, asked.version)?;
    check_entries(request.deletions.len() + request.upsertions.len())?;
    let deletions = request.deletions.into_iter();
    let deletions = deletions.map(|one| (one.name, one.mechanism, None));
    let upsertions = request.upsertions.into_iter();
    let upsertions = upsertions.map(|one| (one.name, one.mechanism, Some(one.iterations)));
    // Each user is answered once, with the first thing that went wrong.
    let mut users: BTreeMap<String, Result<(), NotDone>> = BTreeMap::new();
    for (user, mechanism, iterations) in deletions.chain(upsertions) {
        if users.get(&user).is_some_and(Result::is_err) {
            continue;
        }
        let done = alter_scram_asked(broker, asked, &user, mechanism, iterations);
        users.insert(user, done);
    }
    let results = users.into_iter().map(|(user, done)| {
        let (error, why) = match done.as_ref().map_err(code_of) {
            Ok(()) => (ErrorCode::None, None),
            Err((error, why)) => (error, Some(why)),
        };
        AlterUserScramCredentialsResult {
            user,
            error_code: asked.code(error),
            error_message: why,
        }
    });
    let response = AlterUserScramCredentialsResponse {
        results: results.collect(),
        ..AlterUserScramCredentialsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn alter_scram_asked(
    broker: &mut Broker,
    asked: &Asked,
    user: &str,
    mechanism: i8,
    iterations: Option<i32>,
) -> Result<(), NotDone> {
    let record = alter_scram(
        broker.control.facts(&broker.node),
        user,
        mechanism,
        iterations,
    )?;
    let cause = broker.connections.who(asked);
    commit(broker, asked.now, &[record], &cause)
}
