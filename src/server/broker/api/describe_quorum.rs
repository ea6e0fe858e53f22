//! DescribeQuorum (55): the leader of the metadata quorum and the log positions of its members.
//!
//! Only the leader has this information, so other brokers forward the request. A broker that has just lost the
//! leadership responds with NOT_LEADER_OR_FOLLOWER and the leader that it knows. A request that also names any other
//! partition gets an error for all of them.
//!
//! Differs from Apache Kafka: directory ids are zero; endpoints are those of registered brokers.

use klar_base::METADATA_TOPIC;
use klar_base::ids::{Offset, Time};
use klar_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node as QuorumNode, PartitionData,
    PartitionResult, ReplicaState, TopicData, TopicResult,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::quorum::{QuorumReplicaView, QuorumView};

use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

const FIRST_VERSION_WITH_NODES: i16 = 2;
const FIRST_VERSION_WITH_ERROR_MESSAGES: i16 = 2;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeQuorumRequest::decode(reader, context.version)?;
    check_entry_count(request.topics.iter().map(|t| t.partitions.len() + 1).sum())?;
    let mut response = DescribeQuorumResponse::default();
    if is_for_metadata_partition(&request) {
        let view = broker.control.quorum_view(&broker.node, context.now);
        let partition = describe_quorum_partition(&broker.node, context, &view);
        response.topics.push(TopicResult {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![partition],
        });
        if context.version >= FIRST_VERSION_WITH_NODES {
            response.nodes = quorum_nodes(&broker.node, &view);
        }
    } else {
        let topics = request.topics.into_iter();
        response.topics = topics
            .map(|topic| unknown_topic_result(context, topic))
            .collect();
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// Whether the request names the metadata partition and nothing else.
fn is_for_metadata_partition(request: &DescribeQuorumRequest) -> bool {
    let [topic] = request.topics.as_slice() else {
        return false;
    };
    let indexes = topic
        .partitions
        .iter()
        .map(|requested| requested.partition_index);
    topic.topic_name == METADATA_TOPIC && indexes.eq([0])
}

/// The error result for a topic of a request that names any other partition.
fn unknown_topic_result(context: &RequestContext, topic: TopicData) -> TopicResult {
    let partition = |requested: &PartitionData| PartitionResult {
        partition_index: requested.partition_index,
        error_code: context.error_code(ErrorCode::UnknownTopicOrPartition),
        error_message: (context.version >= FIRST_VERSION_WITH_ERROR_MESSAGES)
            .then(|| "Only partition 0 of __cluster_metadata has a quorum.".to_owned()),
        ..PartitionResult::default()
    };
    TopicResult {
        partitions: topic.partitions.iter().map(partition).collect(),
        topic_name: topic.topic_name,
    }
}

fn describe_quorum_partition(
    node: &BrokerNode,
    context: &RequestContext,
    view: &QuorumView,
) -> PartitionResult {
    let leads = view.leader == Some(node.config.id);
    let error = if leads {
        ErrorCode::None
    } else {
        ErrorCode::NotLeaderOrFollower
    };
    let mut result = PartitionResult {
        partition_index: 0,
        error_code: context.error_code(error),
        leader_id: view.leader.map_or(-1, |leader| leader.0),
        leader_epoch: view.epoch.0,
        high_watermark: view.high_watermark.unwrap_or(Offset::NONE).0,
        ..PartitionResult::default()
    };
    if leads {
        let state = |replica: &QuorumReplicaView| replica_state(node, context.version, replica);
        result.current_voters = view.voters.iter().map(state).collect();
        result.observers = view.observers.iter().map(state).collect();
    }
    result
}

fn quorum_nodes(node: &BrokerNode, view: &QuorumView) -> Vec<QuorumNode> {
    let known = view.voters.iter().chain(&view.observers);
    let known = known.filter_map(|replica| node.image.broker(replica.id));
    let described = |broker: &klar_state::metadata::BrokerImage| QuorumNode {
        node_id: broker.id.0,
        listeners: broker
            .endpoints
            .iter()
            .map(|endpoint| Listener {
                name: endpoint.name.clone(),
                host: endpoint.host.clone(),
                port: endpoint.port,
            })
            .collect(),
    };
    known.map(described).collect()
}

fn replica_state(node: &BrokerNode, version: i16, replica: &QuorumReplicaView) -> ReplicaState {
    let ms = |time: Option<Time>| time.map_or(-1, |time| node.wall_time(time).as_ms());
    let mut state = ReplicaState {
        replica_id: replica.id.0,
        log_end_offset: replica.log_end.unwrap_or(Offset::NONE).0,
        ..ReplicaState::default()
    };
    if version >= 1 {
        state.last_fetch_timestamp = ms(replica.last_fetch);
        state.last_caught_up_timestamp = ms(replica.last_caught_up);
    }
    state
}
