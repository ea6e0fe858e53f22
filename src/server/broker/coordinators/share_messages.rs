//! Converts the five APIs of the share coordinator (83 to 87) to and from one common form: a group, and an entry for each
//! partition. The sender and the handler both work with that form.

use std::collections::BTreeMap;

use klar_base::ids::{Offset, TopicId};
use klar_protocol::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use klar_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, WireReader, WireWriter};
use klar_state::share_state::{
    ShareStateBatch, ShareStateError, ShareStateRequest, StoredShareState, optional_offset,
};

use crate::partition_key::PartitionKey;

const INVALID_BATCH: &str = "A state batch has invalid offsets or an unknown state.";

/// Why a request about a share partition's stored state has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareStateFailure {
    pub error: ErrorCode,
    pub message: Option<String>,
}

/// The state that was read, or the default after a change.
pub(crate) type ShareStateOutcome = Result<StoredShareState, ShareStateFailure>;

/// The entries of a request, by topic as it lists them. An entry is an error if its fields make no sense.
pub(crate) type ShareRequestTopics = Vec<(TopicId, Vec<(i32, ShareRequestEntry)>)>;
pub(crate) type ShareRequestEntry = Result<ShareStateRequest, ShareStateFailure>;

impl From<ErrorCode> for ShareStateFailure {
    fn from(error: ErrorCode) -> ShareStateFailure {
        let message = Some(error.message().to_owned());
        ShareStateFailure { error, message }
    }
}

impl From<ShareStateError> for ShareStateFailure {
    fn from(error: ShareStateError) -> ShareStateFailure {
        match error {
            ShareStateError::Invalid(why) => ShareStateFailure {
                error: ErrorCode::InvalidRequest,
                message: Some(why.to_owned()),
            },
            ShareStateError::UnknownPartition => ErrorCode::UnknownTopicOrPartition.into(),
            ShareStateError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch.into(),
            ShareStateError::FencedStateEpoch => ErrorCode::FencedStateEpoch.into(),
        }
    }
}

pub(super) fn api_of_request(request: &ShareStateRequest) -> ApiKey {
    match request {
        ShareStateRequest::Initialize { .. } => ApiKey::InitializeShareGroupState,
        ShareStateRequest::Read { .. } => ApiKey::ReadShareGroupState,
        ShareStateRequest::Write(_) => ApiKey::WriteShareGroupState,
        ShareStateRequest::Delete => ApiKey::DeleteShareGroupState,
        ShareStateRequest::ReadSummary => ApiKey::ReadShareGroupStateSummary,
    }
}

fn wire_offset(offset: Option<Offset>) -> i64 {
    offset.unwrap_or(Offset::NONE).0
}

macro_rules! to_wire_batches {
    ($module:ident, $state:expr) => {{
        let batches = $state.batches.iter().map(|batch| $module::StateBatch {
            first_offset: batch.first.0,
            last_offset: batch.last.0,
            delivery_state: batch.state as i8,
            delivery_count: batch.delivery_count,
        });
        batches.collect()
    }};
}

macro_rules! from_wire_batches {
    ($partition:expr) => {{
        let batches = $partition.state_batches.iter().map(|b| {
            let (first, last) = (b.first_offset, b.last_offset);
            ShareStateBatch::from_wire(first, last, b.delivery_state, b.delivery_count)
        });
        let batches: Option<Vec<_>> = batches.collect();
        batches.ok_or_else(|| ShareStateFailure::from(ShareStateError::Invalid(INVALID_BATCH)))
    }};
}

/// Builds a message's list of topics from entries that are sorted by topic.
macro_rules! to_wire_topics {
    ($entries:expr, $module:ident::$topic:ident, $partition:expr) => {{
        let runs = $entries.chunk_by(|a, b| a.0.0 == b.0.0);
        let topics = runs.map(|run| $module::$topic {
            topic_id: run[0].0.0,
            partitions: (run.iter().map(|(key, entry)| (key.1, entry)))
                .filter_map($partition)
                .collect(),
        });
        topics.collect()
    }};
}

/// Encodes the entries of `api`, which are sorted by topic.
pub(super) fn encode_share_request(
    writer: &mut WireWriter,
    (api, version): (ApiKey, i16),
    group_id: String,
    entries: &[(PartitionKey, &ShareStateRequest)],
) -> Result<(), EncodeError> {
    macro_rules! encode {
        ($module:ident::$request:ident, $topic:ident, $pattern:pat => { $($fields:tt)* }) => {{
            let topics = to_wire_topics!(entries, $module::$topic, |(partition, request)| {
                let $pattern = *request else { return None };
                Some($module::PartitionData { partition, $($fields)* })
            });
            $module::$request { group_id, topics }.encode(writer, version)
        }};
    }
    match api {
        ApiKey::InitializeShareGroupState => encode!(
            initialize::InitializeShareGroupStateRequest, InitializeStateData,
            ShareStateRequest::Initialize { state_epoch, start_offset } => {
                state_epoch: *state_epoch,
                start_offset: wire_offset(*start_offset),
            }
        ),
        ApiKey::ReadShareGroupState => encode!(
            read::ReadShareGroupStateRequest, ReadStateData,
            ShareStateRequest::Read { leader_epoch } => { leader_epoch: *leader_epoch }
        ),
        ApiKey::WriteShareGroupState => encode!(
            write::WriteShareGroupStateRequest, WriteStateData,
            ShareStateRequest::Write(state) => {
                state_epoch: state.state_epoch,
                leader_epoch: state.leader_epoch,
                start_offset: wire_offset(state.start_offset),
                delivery_complete_count: state.delivery_complete_count,
                state_batches: to_wire_batches!(write, state),
            }
        ),
        ApiKey::DeleteShareGroupState => encode!(
            delete::DeleteShareGroupStateRequest, DeleteStateData,
            ShareStateRequest::Delete => {}
        ),
        _ => encode!(
            summary::ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
            ShareStateRequest::ReadSummary => { leader_epoch: 0 }
        ),
    }
}

/// Decodes a request of one of the five APIs into its group and its entries.
pub(crate) fn decode_share_request(
    reader: &mut WireReader,
    (api, version): (ApiKey, i16),
) -> Result<(String, ShareRequestTopics), DecodeError> {
    macro_rules! decode {
        ($request:ty, $partition:ident => $entry:expr) => {{
            let request = <$request>::decode(reader, version)?;
            let topics = request.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                let entries = partitions.map(|$partition| ($partition.partition, $entry));
                (topic.topic_id, entries.collect())
            });
            let topics = topics.collect();
            (request.group_id, topics)
        }};
    }
    Ok(match api {
        ApiKey::InitializeShareGroupState => decode!(
            initialize::InitializeShareGroupStateRequest,
            data => Ok(ShareStateRequest::Initialize {
                state_epoch: data.state_epoch,
                start_offset: optional_offset(data.start_offset),
            })
        ),
        ApiKey::ReadShareGroupState => decode!(
            read::ReadShareGroupStateRequest,
            data => Ok(ShareStateRequest::Read { leader_epoch: data.leader_epoch })
        ),
        ApiKey::WriteShareGroupState => decode!(
            write::WriteShareGroupStateRequest,
            data => from_wire_batches!(data).map(|batches| ShareStateRequest::Write(StoredShareState {
                state_epoch: data.state_epoch,
                leader_epoch: data.leader_epoch,
                start_offset: optional_offset(data.start_offset),
                delivery_complete_count: data.delivery_complete_count,
                batches,
            }))
        ),
        ApiKey::DeleteShareGroupState => decode!(
            delete::DeleteShareGroupStateRequest,
            data => Ok(ShareStateRequest::Delete)
        ),
        _ => decode!(
            summary::ReadShareGroupStateSummaryRequest,
            data => Ok(ShareStateRequest::ReadSummary)
        ),
    })
}

/// Encodes the response of one of the five APIs from results that are sorted by topic.
pub(super) fn encode_share_response(
    writer: &mut WireWriter,
    (api, version): (ApiKey, i16),
    results: &[(PartitionKey, ShareStateOutcome)],
) -> Result<(), EncodeError> {
    let nothing = StoredShareState {
        start_offset: Some(Offset::ZERO),
        delivery_complete_count: -1,
        ..StoredShareState::default()
    };
    macro_rules! encode {
        ($module:ident::$response:ident, $topic:ident, $state:pat => { $($fields:tt)* }) => {{
            let results = to_wire_topics!(results, $module::$topic, |(partition, outcome)| {
                let failure = outcome.as_ref().err();
                let $state = outcome.as_ref().unwrap_or(&nothing);
                Some($module::PartitionResult {
                    partition,
                    error_code: failure.map_or(0, |failure| failure.error.code()),
                    error_message: failure.and_then(|failure| failure.message.clone()),
                    $($fields)*
                })
            });
            $module::$response { results }.encode(writer, version)
        }};
    }
    match api {
        ApiKey::InitializeShareGroupState => encode!(
            initialize::InitializeShareGroupStateResponse, InitializeStateResult, _ => {}
        ),
        ApiKey::ReadShareGroupState => encode!(
            read::ReadShareGroupStateResponse, ReadStateResult, state => {
                state_epoch: state.state_epoch,
                start_offset: wire_offset(state.start_offset),
                state_batches: to_wire_batches!(read, state),
            }
        ),
        ApiKey::WriteShareGroupState => encode!(
            write::WriteShareGroupStateResponse, WriteStateResult, _ => {}
        ),
        ApiKey::DeleteShareGroupState => encode!(
            delete::DeleteShareGroupStateResponse, DeleteStateResult, _ => {}
        ),
        _ => encode!(
            summary::ReadShareGroupStateSummaryResponse, ReadStateSummaryResult, state => {
                state_epoch: state.state_epoch,
                leader_epoch: state.leader_epoch,
                start_offset: wire_offset(state.start_offset),
                delivery_complete_count: state.delivery_complete_count,
            }
        ),
    }
}

/// Decodes the response of one of the five APIs.
pub(super) fn decode_share_response(
    reader: &mut WireReader,
    (api, version): (ApiKey, i16),
) -> Result<BTreeMap<PartitionKey, ShareStateOutcome>, DecodeError> {
    let mut outcomes = BTreeMap::new();
    macro_rules! decode {
        ($response:ty, $result:ident => $state:expr) => {
            for topic in <$response>::decode(reader, version)?.results {
                for $result in topic.partitions {
                    let outcome = match ErrorCode::from_code_or_unknown($result.error_code) {
                        ErrorCode::None => $state,
                        error => Err(ShareStateFailure {
                            error,
                            message: $result.error_message,
                        }),
                    };
                    outcomes.insert((topic.topic_id, $result.partition), outcome);
                }
            }
        };
    }
    let done = || Ok(StoredShareState::default());
    match api {
        ApiKey::InitializeShareGroupState => {
            decode!(initialize::InitializeShareGroupStateResponse, result => done());
        }
        ApiKey::ReadShareGroupState => decode!(
            read::ReadShareGroupStateResponse,
            result => from_wire_batches!(result).map(|batches| StoredShareState {
                state_epoch: result.state_epoch,
                // The response has neither of these two.
                leader_epoch: -1,
                delivery_complete_count: -1,
                start_offset: optional_offset(result.start_offset),
                batches,
            })
        ),
        ApiKey::WriteShareGroupState => {
            decode!(write::WriteShareGroupStateResponse, result => done());
        }
        ApiKey::DeleteShareGroupState => {
            decode!(delete::DeleteShareGroupStateResponse, result => done());
        }
        _ => decode!(
            summary::ReadShareGroupStateSummaryResponse,
            result => Ok(StoredShareState {
                state_epoch: result.state_epoch,
                leader_epoch: result.leader_epoch,
                start_offset: optional_offset(result.start_offset),
                delivery_complete_count: result.delivery_complete_count,
                batches: Vec::new(),
            })
        ),
    }
    Ok(outcomes)
}
