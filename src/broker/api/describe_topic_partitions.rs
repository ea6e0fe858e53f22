//! DescribeTopicPartitions (75): topics page by page, with a cursor to go on (KIP-966).
//!
//! Differs from Apache Kafka: an empty topic name is refused by itself; there it makes the whole request fail with
//! UNKNOWN_SERVER_ERROR.

use super::TOPIC_OPERATIONS;
use super::metadata::offline_replicas;
use crate::control::error_codes::refusal_code;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::BrokerId;
use klar_state::metadata::TopicImage;
use klar_state::metadata::decide::{check_topic_name, is_internal};
use klar_wire::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic, TopicRequest,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeTopicPartitionsRequest::decode(reader, asked.version)?;
    check_entries(request.topics.len())?;
    let most = broker.node.number("max.request.partition.size.limit");
    let limit = i64::from(request.response_partition_limit).clamp(1, most.max(1));
    let limit = usize::try_from(limit).unwrap_or(1);
    let (from, first) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.as_str(), cursor.partition_index),
        None => ("", 0),
    };
    let mut named = request.topics.iter().map(|topic| topic.name.as_str());
    let unnamed =
        request.cursor.is_some() && !request.topics.is_empty() && !named.any(|name| name == from);
    let first = usize::try_from(first).ok().filter(|_| !unnamed);
    let Some(first) = first else {
        return refuse_cursor(asked, request);
    };
    let mut page = Page {
        node: &broker.node,
        asked,
        limit,
        response: DescribeTopicPartitionsResponse::default(),
    };
    let skip = |name: &str| if name == from { first } else { 0 };
    if request.topics.is_empty() {
        for topic in broker.node.image.topics_from(from) {
            if !page.add(&topic.name, Some(topic), skip(&topic.name)) {
                break;
            }
        }
    } else {
        let mut names: Vec<&str> = request.topics.iter().map(|t| t.name.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        for name in names.into_iter().filter(|name| *name >= from) {
            if !page.add(name, broker.node.image.topic_named(name), skip(name)) {
                break;
            }
        }
    }
    let parts = asked.reply(|writer| page.response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// No topic is described when the cursor has a negative partition, or a topic that the request does not name.
fn refuse_cursor(asked: &Asked, request: DescribeTopicPartitionsRequest) -> Answered {
    let refused = |topic: TopicRequest| DescribeTopicPartitionsResponseTopic {
        error_code: asked.code(ErrorCode::InvalidRequest),
        name: Some(topic.name),
        ..DescribeTopicPartitionsResponseTopic::default()
    };
    let response = DescribeTopicPartitionsResponse {
        topics: request.topics.into_iter().map(refused).collect(),
        ..DescribeTopicPartitionsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// An answer that is filling up.
struct Page<'a> {
    node: &'a Node,
    asked: &'a Asked,
    /// Partitions it still takes.
    limit: usize,
    response: DescribeTopicPartitionsResponse,
}

impl Page<'_> {
    /// Adds a topic from its partition `first` on; false when the page is full.
    fn add(&mut self, name: &str, topic: Option<&TopicImage>, first: usize) -> bool {
        if self.limit == 0 {
            self.response.next_cursor = Some(Cursor {
                topic_name: name.to_owned(),
                partition_index: i32::try_from(first).unwrap_or(i32::MAX),
            });
            return false;
        }
        let mut answer = DescribeTopicPartitionsResponseTopic {
            name: Some(name.to_owned()),
            is_internal: is_internal(name),
            topic_authorized_operations: TOPIC_OPERATIONS,
            ..DescribeTopicPartitionsResponseTopic::default()
        };
        let Some(topic) = topic else {
            let refused = check_topic_name(name).err();
            let error = refused.map_or(ErrorCode::UnknownTopicOrPartition, |r| refusal_code(&r));
            answer.error_code = self.asked.code(error);
            self.response.topics.push(answer);
            return true;
        };
        let rest = topic
            .partitions
            .iter()
            .enumerate()
            .skip(first)
            .take(self.limit);
        answer.partitions = rest
            .map(
                |(index, partition)| DescribeTopicPartitionsResponsePartition {
                    partition_index: i32::try_from(index).unwrap_or(i32::MAX),
                    leader_id: partition.leader.map_or(-1, |leader| leader.0),
                    leader_epoch: partition.leader_epoch.0,
                    replica_nodes: numbers(&partition.replicas),
                    isr_nodes: numbers(&partition.isr),
                    eligible_leader_replicas: Some(numbers(&partition.elr)),
                    last_known_elr: Some(numbers(&partition.last_known_elr)),
                    offline_replicas: offline_replicas(self.node, partition),
                    ..DescribeTopicPartitionsResponsePartition::default()
                },
            )
            .collect();
        answer.topic_id = topic.id;
        self.limit -= answer.partitions.len();
        let next = first.saturating_add(answer.partitions.len());
        let unfinished = next < topic.partitions.len();
        if unfinished {
            self.response.next_cursor = Some(Cursor {
                topic_name: name.to_owned(),
                partition_index: i32::try_from(next).unwrap_or(i32::MAX),
            });
        }
        self.response.topics.push(answer);
        !unfinished
    }
}

fn numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}
