//! A request from which a broker's authorizer removes what the client may not do.
//!
//! The failures have the same shape as injected ones. The caller handles what remains of the request, and merges the
//! failures into its response.

use bytes::Bytes;
use klar_protocol::{ApiKey, EncodeError, ErrorCode, WireReader, WireWriter};

use crate::error_spec::ErrorLevel;
use crate::error_table::api_errors;
use crate::message::{MessageStruct, MessageValue};
use crate::resources::EntryScope;
use crate::split::{
    EntryPath, MessageEntry, blank_response, merge_entries, message_entries, set_error,
    take_failed_entries,
};

/// The APIs for which Kafka repeats a top-level error in every entry.
const REPEATS_TOP_LEVEL_ERROR: [ApiKey; 3] = [
    ApiKey::ElectLeaders,
    ApiKey::AlterPartitionReassignments,
    ApiKey::DescribeUserScramCredentials,
];

/// The body of a request, and the results of the entries that were taken out of it.
#[derive(Debug)]
pub struct PartialRequest {
    api: ApiKey,
    version: i16,
    pub body: MessageStruct,
    /// Whether anything is left for the handler.
    pub has_rest: bool,
    pub failures: Vec<FailedEntries>,
}

/// A response that holds only failures.
#[derive(Debug)]
pub struct FailedEntries {
    api: ApiKey,
    /// The arrays that lead to the failed entries; none if the whole request has failed.
    arrays: Vec<&'static str>,
    response: MessageStruct,
}

impl PartialRequest {
    /// Returns `None` if the body is malformed or too large.
    pub fn decode(api: ApiKey, version: i16, body: &WireReader) -> Option<PartialRequest> {
        let schema = klar_protocol::apis::api(api).request;
        Some(PartialRequest {
            api,
            version,
            body: MessageStruct::decode(body.clone(), schema, version)?,
            has_rest: true,
            failures: Vec::new(),
        })
    }

    /// What the request names outside its arrays.
    pub fn scope(&self) -> EntryScope<'_> {
        EntryScope::new(self.api).within_struct(&self.body)
    }

    fn path(&self, level: ErrorLevel) -> EntryPath {
        let path = api_errors(self.api).map(|row| row.entry_path(level, self.version));
        path.unwrap_or_default()
    }

    /// The entries that can have an error of this level. A request without any is its own only entry.
    pub fn entries(&self, level: ErrorLevel) -> Vec<MessageEntry<'_>> {
        message_entries(self.api, &self.body, &self.path(level).request)
    }

    /// Takes out the entries that have an error in `errors`, which is in the order of [`PartialRequest::entries`].
    pub fn fail_entries(&mut self, level: ErrorLevel, errors: &[Option<ErrorCode>]) {
        if errors.iter().all(Option::is_none) {
            return;
        }
        let path = self.path(level);
        let (mut response, has_rest) =
            take_failed_entries(self.api, self.version, &mut self.body, &path, errors);
        set_error_messages(self.api, &mut response);
        self.has_rest = has_rest;
        self.failures.push(FailedEntries {
            api: self.api,
            arrays: path.response_arrays(),
            response,
        });
    }

    /// Fails the whole request: at the top level if the response has an error code there, or else in every entry.
    pub fn fail_whole(&mut self, error: ErrorCode) {
        let level = if REPEATS_TOP_LEVEL_ERROR.contains(&self.api) {
            ErrorLevel::Entry
        } else {
            ErrorLevel::Top
        };
        let errors = vec![Some(error); self.entries(level).len()];
        let path = self.path(level);
        let (mut response, _) =
            take_failed_entries(self.api, self.version, &mut self.body, &path, &errors);
        set_error(self.api, &mut response, error);
        set_error_messages(self.api, &mut response);
        self.has_rest = false;
        self.failures.push(FailedEntries {
            api: self.api,
            arrays: Vec::new(),
            response,
        });
    }

    /// The body without the failed entries.
    ///
    /// # Errors
    /// The caller has put a value into the body that does not fit its field.
    pub fn encode_rest(&self) -> Result<Bytes, EncodeError> {
        let mut writer = WireWriter::new();
        let schema = klar_protocol::apis::api(self.api).request;
        self.body.encode(&mut writer, schema, self.version)?;
        Ok(writer.finish_value())
    }

    /// The response to a request of which nothing is left, before its failures are merged into it.
    pub fn empty_response(&self) -> MessageStruct {
        blank_response(self.api, self.version)
    }
}

impl FailedEntries {
    pub fn merge_into(&self, response: &mut MessageStruct) {
        if self.arrays.is_empty() {
            response.clone_from(&self.response);
        } else {
            merge_entries(self.api, response, self.response.clone(), &self.arrays);
        }
    }
}

/// Adds a message to each error, except where Kafka sends none with a denial.
fn set_error_messages(api: ApiKey, result: &mut MessageStruct) {
    let code = result
        .int("error_code")
        .and_then(|code| i16::try_from(code).ok());
    let message = match (api, code.and_then(ErrorCode::from_code)) {
        (_, None | Some(ErrorCode::None | ErrorCode::OperationNotAttempted))
        | (
            ApiKey::ConsumerGroupDescribe | ApiKey::ShareGroupDescribe,
            Some(ErrorCode::GroupAuthorizationFailed),
        )
        | (
            ApiKey::Produce
            | ApiKey::CreatePartitions
            | ApiKey::DescribeGroups
            | ApiKey::ConsumerGroupHeartbeat
            | ApiKey::ShareGroupHeartbeat,
            _,
        ) => None,
        (ApiKey::CreateTopics, _) => Some("Authorization failed."),
        (_, Some(error)) => Some(error.message()),
    };
    if let Some(message) = message {
        result.set("error_message", MessageValue::Text(message.to_owned()));
    }
    for (_, value) in &mut result.fields {
        for inner in value.structs_mut() {
            set_error_messages(api, inner);
        }
    }
}
