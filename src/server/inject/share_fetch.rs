//! Fails partitions of a ShareFetch without disturbing its share session (KIP-932).
//!
//! A failed partition stays in the request. A client names a partition only once, so a session that missed it would never
//! deliver its records. Ending the session, as for a Fetch, would release the member's records.

use klar_protocol::ErrorCode;

use crate::error_spec::ErrorLevel;
use crate::message::{MessageStruct, MessageValue, RequestFrame};
use crate::split::{EntryPath, ErrorResponseBuilder, SplitRequest, take_failed_entries};

/// `errors` has an element for each partition of the request.
pub(crate) fn fail_share_partitions(
    request: &RequestFrame<'_>,
    mut body: MessageStruct,
    path: &EntryPath,
    level: ErrorLevel,
    errors: &[Option<ErrorCode>],
) -> Option<SplitRequest> {
    let (api, version) = (request.header.api_key, request.header.api_version);
    let (mut failed, _) = take_failed_entries(api, version, &mut body.clone(), path, errors);
    let failed_partitions = (partitions_mut(&mut body, "topics").zip(errors))
        .filter_map(|(partition, error)| Some((partition, (*error)?)));
    for ((partition, error), result) in
        failed_partitions.zip(partitions_mut(&mut failed, "responses"))
    {
        if level != ErrorLevel::Acquisition
            && let Some(batches) = partition.array_mut("acknowledgement_batches")
            && !batches.is_empty()
        {
            batches.clear();
            let code = MessageValue::Int(error.code().into());
            result.set("acknowledge_error_code", code);
        }
        if level == ErrorLevel::Acknowledgements {
            result.set("error_code", MessageValue::Int(0));
        }
    }
    if level != ErrorLevel::Acknowledgements {
        // The broker acquires from the whole session, and records that the client never gets would stay locked.
        for name in ["max_records", "max_wait_ms", "min_bytes"] {
            body.set(name, MessageValue::Int(0));
        }
    }
    let response = ErrorResponseBuilder::merging(request, path, failed);
    Some((Some(request.with_body(&body)?), response))
}

fn partitions_mut<'a>(
    message: &'a mut MessageStruct,
    topics: &'static str,
) -> impl Iterator<Item = &'a mut MessageStruct> {
    let topics = message.structs_mut(topics);
    topics.flat_map(|topic| topic.structs_mut("partitions"))
}
