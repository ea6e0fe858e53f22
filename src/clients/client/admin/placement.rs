//! Encodes and decodes the admin client's requests about replica placement and leader elections.

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use klar_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, TopicPartitions,
};
use klar_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use klar_protocol::messages::metadata::MetadataResponse;
use klar_protocol::messages::unregister_broker::{
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use klar_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, WireWriter};

use super::{AdminResponse, ResponseStatus};
use crate::admin_requests::metadata;
use crate::connections::ClientResponse;

/// Milliseconds the controller may take to respond.
const TIMEOUT_MS: i32 = super::OPERATION_TIMEOUT_MS as i32;
/// Kafka's number for a preferred election.
const PREFERRED: i8 = 0;
/// Kafka's number for an unclean election.
const UNCLEAN: i8 = 1;

/// An operation on replica placement or leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlacementRequest {
    /// Describes the partitions of one topic, or of all topics.
    Describe { topic: Option<String> },
    /// Reassigns a partition's replicas, the preferred leader first; `None` cancels a reassignment.
    Reassign {
        topic: String,
        partition: PartitionIndex,
        to: Option<Vec<BrokerId>>,
    },
    /// Lists the reassignments in progress.
    Moves,
    /// Elects the preferred replica or, if `unclean`, any live replica, which may lose records.
    Elect {
        topic: String,
        partition: PartitionIndex,
        unclean: bool,
    },
    /// Unregisters a broker permanently.
    Unregister { broker: BrokerId },
}

/// A partition's leader, replicas and ISR.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionPlacement {
    pub topic: String,
    pub partition: PartitionIndex,
    pub leader: Option<BrokerId>,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// Set only when listing reassignments.
    pub adding: Vec<BrokerId>,
    /// Set only when listing reassignments.
    pub removing: Vec<BrokerId>,
}

impl PlacementRequest {
    pub(super) fn api(&self) -> ApiKey {
        match self {
            PlacementRequest::Describe { .. } => ApiKey::Metadata,
            PlacementRequest::Reassign { .. } => ApiKey::AlterPartitionReassignments,
            PlacementRequest::Moves => ApiKey::ListPartitionReassignments,
            PlacementRequest::Elect { .. } => ApiKey::ElectLeaders,
            PlacementRequest::Unregister { .. } => ApiKey::UnregisterBroker,
        }
    }

    pub(super) fn encode(&self, writer: &mut WireWriter, version: i16) -> Result<(), EncodeError> {
        match self {
            PlacementRequest::Describe { topic } => {
                let topics = topic.as_deref().map(|name| [name]);
                metadata(topics.as_ref().map(|topics| &topics[..])).encode(writer, version)
            }
            PlacementRequest::Reassign {
                topic,
                partition,
                to,
            } => AlterPartitionReassignmentsRequest {
                timeout_ms: TIMEOUT_MS,
                topics: vec![ReassignableTopic {
                    name: topic.clone(),
                    partitions: vec![ReassignablePartition {
                        partition_index: partition.0,
                        replicas: to.as_ref().map(|to| to.iter().map(|id| id.0).collect()),
                    }],
                }],
                ..AlterPartitionReassignmentsRequest::default()
            }
            .encode(writer, version),
            PlacementRequest::Moves => ListPartitionReassignmentsRequest {
                timeout_ms: TIMEOUT_MS,
                topics: None,
            }
            .encode(writer, version),
            PlacementRequest::Elect {
                topic,
                partition,
                unclean,
            } => ElectLeadersRequest {
                election_type: if *unclean { UNCLEAN } else { PREFERRED },
                topic_partitions: Some(vec![TopicPartitions {
                    topic: topic.clone(),
                    partitions: vec![partition.0],
                }]),
                timeout_ms: TIMEOUT_MS,
            }
            .encode(writer, version),
            PlacementRequest::Unregister { broker } => UnregisterBrokerRequest {
                broker_id: broker.0,
            }
            .encode(writer, version),
        }
    }

    /// Decodes the status and the result to report on success. The status is `None` if the response lists no partition.
    pub(super) fn decode(
        &self,
        raw: ClientResponse,
    ) -> Result<(Option<ResponseStatus>, AdminResponse), DecodeError> {
        let version = raw.version;
        let reader = &mut { raw.reader };
        let good = (ErrorCode::None.code(), None);
        Ok(match self {
            PlacementRequest::Describe { .. } => {
                let response = MetadataResponse::decode(reader, version)?;
                let failed = response.topics.iter().find(|topic| topic.error_code != 0);
                let status = failed.map_or(good, |topic| (topic.error_code, None));
                (
                    Some(status),
                    AdminResponse::Placed(placements_from_metadata(response)),
                )
            }
            PlacementRequest::Reassign { .. } => {
                let response = AlterPartitionReassignmentsResponse::decode(reader, version)?;
                let top_level = (response.error_code, response.error_message);
                let mut all = response.responses.into_iter().flat_map(|t| t.partitions);
                let one = all.next().map(|p| (p.error_code, p.error_message));
                (overall_status(top_level, one), AdminResponse::Done)
            }
            PlacementRequest::Moves => {
                let response = ListPartitionReassignmentsResponse::decode(reader, version)?;
                let status = (response.error_code, response.error_message.clone());
                (
                    Some(status),
                    AdminResponse::Placed(placements_from_reassignments(response)),
                )
            }
            PlacementRequest::Elect { .. } => {
                let response = ElectLeadersResponse::decode(reader, version)?;
                let results = response.replica_election_results.into_iter();
                let mut all = results.flat_map(|topic| topic.partition_result);
                let one = all.next().map(|p| (p.error_code, p.error_message));
                (
                    overall_status((response.error_code, None), one),
                    AdminResponse::Done,
                )
            }
            PlacementRequest::Unregister { .. } => {
                let response = UnregisterBrokerResponse::decode(reader, version)?;
                let status = (response.error_code, response.error_message);
                (Some(status), AdminResponse::Done)
            }
        })
    }
}

/// The top-level error if there is one, or else the status of the single partition.
fn overall_status(
    top_level: ResponseStatus,
    one: Option<ResponseStatus>,
) -> Option<ResponseStatus> {
    match top_level.0 {
        0 => one,
        _ => Some(top_level),
    }
}

fn brokers(ids: Vec<i32>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}

fn placements_from_metadata(response: MetadataResponse) -> Vec<PartitionPlacement> {
    let mut all = Vec::new();
    for topic in response.topics {
        let name = topic.name.unwrap_or_default();
        for partition in topic.partitions {
            all.push(PartitionPlacement {
                topic: name.clone(),
                partition: PartitionIndex(partition.partition_index),
                leader: (partition.leader_id >= 0).then_some(BrokerId(partition.leader_id)),
                replicas: brokers(partition.replica_nodes),
                isr: brokers(partition.isr_nodes),
                ..PartitionPlacement::default()
            });
        }
    }
    all
}

fn placements_from_reassignments(
    response: ListPartitionReassignmentsResponse,
) -> Vec<PartitionPlacement> {
    let mut all = Vec::new();
    for topic in response.topics {
        for partition in topic.partitions {
            all.push(PartitionPlacement {
                topic: topic.name.clone(),
                partition: PartitionIndex(partition.partition_index),
                replicas: brokers(partition.replicas),
                adding: brokers(partition.adding_replicas),
                removing: brokers(partition.removing_replicas),
                ..PartitionPlacement::default()
            });
        }
    }
    all
}
