//! DescribeQuorum (55): who leads the metadata quorum, and how far its members are.
//!
//! Only the leader knows: other brokers pass the question on to it. One that has just lost control answers
//! NOT_LEADER_OR_FOLLOWER with who it thinks leads. A request that names any other partition, too, is told of none.
//!
//! Differs from Apache Kafka: directory ids are zero; endpoints are those of registered brokers.

use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::{Offset, Time};
use klar_state::quorum::{METADATA_TOPIC, QuorumView, ReplicaView};
use klar_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node as QuorumNode, PartitionData,
    PartitionResult, ReplicaState, TopicData, TopicResult,
};
use klar_wire::{ErrorCode, Reader};

/// First version that tells where voters are.
const WITH_NODES: i16 = 2;
/// First version with sentences beside errors.
const WITH_MESSAGES: i16 = 2;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeQuorumRequest::decode(reader, asked.version)?;
    check_entries(request.topics.iter().map(|t| t.partitions.len() + 1).sum())?;
    let mut response = DescribeQuorumResponse::default();
    if asks_for_the_quorum(&request) {
        let view = broker.control.quorum_view(&broker.node, asked.now);
        let partition = describe_partition(&broker.node, asked, &view);
        response.topics.push(TopicResult {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![partition],
        });
        if asked.version >= WITH_NODES {
            response.nodes = quorum_nodes(&broker.node, &view);
        }
    } else {
        let topics = request.topics.into_iter();
        response.topics = topics.map(|topic| unknown(asked, topic)).collect();
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// Whether it names the one partition there is, and nothing else.
fn asks_for_the_quorum(request: &DescribeQuorumRequest) -> bool {
    let [topic] = request.topics.as_slice() else {
        return false;
    };
    let indexes = topic.partitions.iter().map(|one| one.partition_index);
    topic.topic_name == METADATA_TOPIC && indexes.eq([0])
}

/// A topic of a request that names anything else.
fn unknown(asked: &Asked, topic: TopicData) -> TopicResult {
    let partition = |one: &PartitionData| PartitionResult {
        partition_index: one.partition_index,
        error_code: asked.code(ErrorCode::UnknownTopicOrPartition),
        error_message: (asked.version >= WITH_MESSAGES)
            .then(|| "Only partition 0 of __cluster_metadata has a quorum.".to_owned()),
        ..PartitionResult::default()
    };
    TopicResult {
        partitions: topic.partitions.iter().map(partition).collect(),
        topic_name: topic.topic_name,
    }
}

fn describe_partition(node: &Node, asked: &Asked, view: &QuorumView) -> PartitionResult {
    let leads = view.leader == Some(node.config.id);
    let error = if leads {
        ErrorCode::None
    } else {
        ErrorCode::NotLeaderOrFollower
    };
    let mut result = PartitionResult {
        partition_index: 0,
        error_code: asked.code(error),
        leader_id: view.leader.map_or(-1, |leader| leader.0),
        leader_epoch: view.epoch.0,
        high_watermark: view.high_watermark.unwrap_or(Offset::NONE).0,
        ..PartitionResult::default()
    };
    if leads {
        let state = |replica: &ReplicaView| replica_state(asked.version, replica);
        result.current_voters = view.voters.iter().map(state).collect();
        result.observers = view.observers.iter().map(state).collect();
    }
    result
}

fn quorum_nodes(node: &Node, view: &QuorumView) -> Vec<QuorumNode> {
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

fn replica_state(version: i16, replica: &ReplicaView) -> ReplicaState {
    let ms = |time: Option<Time>| time.map_or(-1, Time::as_ms);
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
