//! Builds and parses the protocol messages of elections.
//!
//! Each names exactly one partition, `__cluster_metadata-0`; anything else is INVALID_REQUEST. Directory ids are zero:
//! a broker has one directory and voters are identified by id alone.

use klar_base::METADATA_TOPIC;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use klar_protocol::messages::begin_quorum_epoch::{self, BeginQuorumEpochRequest};
use klar_protocol::messages::end_quorum_epoch::{self, EndQuorumEpochRequest};
use klar_protocol::messages::vote::{self, VoteRequest, VoteResponse};
use klar_protocol::{ErrorCode, messages};

/// The metadata topic's id, the same in every cluster.
pub const METADATA_TOPIC_ID: TopicId = TopicId([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

/// What protocol fields for "no broker" hold.
const NO_BROKER: i32 = -1;

/// A request for a vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VoteSolicitation {
    pub candidate: BrokerId,
    pub epoch: LeaderEpoch,
    pub last_epoch: LeaderEpoch,
    pub end: Offset,
    pub pre_vote: bool,
}

/// The contents of a BeginQuorumEpoch or EndQuorumEpoch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EpochAnnouncement {
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
    /// The preferred successors, best first. Only in EndQuorumEpoch.
    pub successors: Vec<BrokerId>,
}

/// The fields that every election response carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ElectionResponse {
    pub error: ErrorCode,
    pub leader: Option<BrokerId>,
    pub epoch: LeaderEpoch,
    pub granted: bool,
}

impl ElectionResponse {
    /// A response with only a top-level error.
    fn from_error(code: i16) -> ElectionResponse {
        ElectionResponse {
            error: ErrorCode::from_code_or_unknown(code),
            leader: None,
            epoch: LeaderEpoch::NONE,
            granted: false,
        }
    }
}

/// The error of a response without data on the metadata log: its top-level error, or else UNKNOWN_TOPIC_OR_PARTITION.
pub(super) fn top_level_error(code: i16) -> ErrorCode {
    match ErrorCode::from_code_or_unknown(code) {
        ErrorCode::None => ErrorCode::UnknownTopicOrPartition,
        other => other,
    }
}

/// Parses a broker id field, where a negative value is none.
pub(super) fn broker(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}

/// Encodes an optional broker id.
pub(super) fn broker_field(broker: Option<BrokerId>) -> i32 {
    broker.map_or(NO_BROKER, |broker| broker.0)
}

/// Whether an epoch is valid. The maximum is not, because it has no successor.
fn is_valid_epoch(epoch: i32) -> bool {
    (0..i32::MAX).contains(&epoch)
}

/// Builds a Vote request.
pub(super) fn vote_request(
    cluster_id: &str,
    to: BrokerId,
    ballot: VoteSolicitation,
) -> VoteRequest {
    VoteRequest {
        cluster_id: Some(cluster_id.to_owned()),
        voter_id: to.0,
        topics: vec![vote::TopicData {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![vote::PartitionData {
                partition_index: 0,
                replica_epoch: ballot.epoch.0,
                replica_id: ballot.candidate.0,
                replica_directory_id: TopicId::ZERO,
                voter_directory_id: TopicId::ZERO,
                last_offset_epoch: ballot.last_epoch.0,
                last_offset: ballot.end.0,
                pre_vote: ballot.pre_vote,
            }],
        }],
    }
}

/// Reads a Vote request.
pub(super) fn parse_vote_request(request: &VoteRequest) -> Result<VoteSolicitation, ErrorCode> {
    let [topic] = request.topics.as_slice() else {
        return Err(ErrorCode::InvalidRequest);
    };
    let [partition] = topic.partitions.as_slice() else {
        return Err(ErrorCode::InvalidRequest);
    };
    let possible = is_metadata(&topic.topic_name, partition.partition_index)
        && is_valid_epoch(partition.replica_epoch)
        && partition.last_offset >= 0
        && partition.last_offset_epoch >= LeaderEpoch::NONE.0
        && partition.last_offset_epoch <= partition.replica_epoch;
    if !possible {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(VoteSolicitation {
        candidate: BrokerId(partition.replica_id),
        epoch: LeaderEpoch(partition.replica_epoch),
        last_epoch: LeaderEpoch(partition.last_offset_epoch),
        end: Offset(partition.last_offset),
        pre_vote: partition.pre_vote,
    })
}

fn is_metadata(topic: &str, partition: i32) -> bool {
    topic == METADATA_TOPIC && partition == 0
}

pub(super) fn vote_response(response: &ElectionResponse) -> VoteResponse {
    VoteResponse {
        error_code: 0,
        topics: vec![vote::TopicResult {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![vote::PartitionResult {
                partition_index: 0,
                error_code: response.error.code(),
                leader_id: broker_field(response.leader),
                leader_epoch: response.epoch.0,
                vote_granted: response.granted,
            }],
        }],
        node_endpoints: Vec::new(),
    }
}

pub(super) fn parse_vote_response(response: &VoteResponse) -> ElectionResponse {
    let partition = response.topics.first().and_then(|t| t.partitions.first());
    match partition {
        Some(partition) if response.error_code == 0 => ElectionResponse {
            error: ErrorCode::from_code_or_unknown(partition.error_code),
            leader: broker(partition.leader_id),
            epoch: LeaderEpoch(partition.leader_epoch),
            granted: partition.vote_granted && partition.error_code == 0,
        },
        _ => ElectionResponse::from_error(response.error_code),
    }
}

/// Builds a BeginQuorumEpoch request.
pub(super) fn begin_epoch_request(
    cluster_id: &str,
    to: BrokerId,
    leader: BrokerId,
    epoch: LeaderEpoch,
) -> BeginQuorumEpochRequest {
    BeginQuorumEpochRequest {
        cluster_id: Some(cluster_id.to_owned()),
        voter_id: to.0,
        topics: vec![begin_quorum_epoch::TopicData {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![begin_quorum_epoch::PartitionData {
                partition_index: 0,
                voter_directory_id: TopicId::ZERO,
                leader_id: leader.0,
                leader_epoch: epoch.0,
            }],
        }],
        leader_endpoints: Vec::new(),
    }
}

/// Builds an EndQuorumEpoch request.
pub(super) fn end_epoch_request(
    cluster_id: &str,
    leader: BrokerId,
    epoch: LeaderEpoch,
    successors: &[BrokerId],
) -> EndQuorumEpochRequest {
    let candidate = |id: &BrokerId| end_quorum_epoch::ReplicaInfo {
        candidate_id: id.0,
        candidate_directory_id: TopicId::ZERO,
    };
    EndQuorumEpochRequest {
        cluster_id: Some(cluster_id.to_owned()),
        topics: vec![end_quorum_epoch::TopicData {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![end_quorum_epoch::PartitionData {
                partition_index: 0,
                leader_id: leader.0,
                leader_epoch: epoch.0,
                preferred_successors: Vec::new(),
                preferred_candidates: successors.iter().map(candidate).collect(),
            }],
        }],
        leader_endpoints: Vec::new(),
    }
}

/// Reads a BeginQuorumEpoch request.
pub(super) fn parse_begin_epoch_request(
    request: &BeginQuorumEpochRequest,
) -> Result<EpochAnnouncement, ErrorCode> {
    let [topic] = request.topics.as_slice() else {
        return Err(ErrorCode::InvalidRequest);
    };
    let [partition] = topic.partitions.as_slice() else {
        return Err(ErrorCode::InvalidRequest);
    };
    let known = is_metadata(&topic.topic_name, partition.partition_index);
    if !known || !is_valid_epoch(partition.leader_epoch) {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(EpochAnnouncement {
        leader: BrokerId(partition.leader_id),
        epoch: LeaderEpoch(partition.leader_epoch),
        successors: Vec::new(),
    })
}

/// Reads an EndQuorumEpoch request. Version 0 names successors by number alone.
pub(super) fn parse_end_epoch_request(
    request: &EndQuorumEpochRequest,
) -> Result<EpochAnnouncement, ErrorCode> {
    let [topic] = request.topics.as_slice() else {
        return Err(ErrorCode::InvalidRequest);
    };
    let [partition] = topic.partitions.as_slice() else {
        return Err(ErrorCode::InvalidRequest);
    };
    let known = is_metadata(&topic.topic_name, partition.partition_index);
    if !known || !is_valid_epoch(partition.leader_epoch) {
        return Err(ErrorCode::InvalidRequest);
    }
    let candidates = partition.preferred_candidates.iter();
    let successors = if partition.preferred_candidates.is_empty() {
        partition.preferred_successors.clone()
    } else {
        candidates.map(|candidate| candidate.candidate_id).collect()
    };
    Ok(EpochAnnouncement {
        leader: BrokerId(partition.leader_id),
        epoch: LeaderEpoch(partition.leader_epoch),
        successors: successors.into_iter().map(BrokerId).collect(),
    })
}

/// The responses to BeginQuorumEpoch and EndQuorumEpoch have the same fields but different types.
macro_rules! epoch_response {
    ($module:ident, $response:ident, $build:ident, $read:ident) => {
        /// Builds the response.
        pub(super) fn $build(response: &ElectionResponse) -> messages::$module::$response {
            use messages::$module::{PartitionResult, TopicResult, $response};
            $response {
                error_code: 0,
                topics: vec![TopicResult {
                    topic_name: METADATA_TOPIC.to_owned(),
                    partitions: vec![PartitionResult {
                        partition_index: 0,
                        error_code: response.error.code(),
                        leader_id: broker_field(response.leader),
                        leader_epoch: response.epoch.0,
                    }],
                }],
                node_endpoints: Vec::new(),
            }
        }

        /// Parses the response.
        pub(super) fn $read(response: &messages::$module::$response) -> ElectionResponse {
            let partition = response.topics.first().and_then(|t| t.partitions.first());
            match partition {
                Some(partition) if response.error_code == 0 => ElectionResponse {
                    error: ErrorCode::from_code_or_unknown(partition.error_code),
                    leader: broker(partition.leader_id),
                    epoch: LeaderEpoch(partition.leader_epoch),
                    granted: false,
                },
                _ => ElectionResponse::from_error(response.error_code),
            }
        }
    };
}
epoch_response!(
    begin_quorum_epoch,
    BeginQuorumEpochResponse,
    begin_epoch_response,
    parse_begin_epoch_response
);
epoch_response!(
    end_quorum_epoch,
    EndQuorumEpochResponse,
    end_epoch_response,
    parse_end_epoch_response
);
