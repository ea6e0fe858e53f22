//! CreateTopics (19): makes topics; each is there, and every live broker knows it, when the answer leaves.
//!
//! If that takes longer than the request's timeout, the answer is REQUEST_TIMED_OUT, and the topics are there all the
//! same. Topics of one request are independent: one that is refused does not hold up another. A topic named twice is
//! refused, both times. With validate_only nothing is written.
//!
//! Differs from Apache Kafka: the answer waits for all live brokers, not for the controller's commit alone. The
//! cluster's limit of partitions is POLICY_VIOLATION.

use std::collections::{BTreeMap, BTreeSet};

use super::describe_configs::held_by_cluster;
use super::{check_in_time, say_late, spread_timeout_ms};
use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::request::{Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::BrokerId;
use klar_state::metadata::configs::TopicRow;
use klar_state::metadata::decide::{NewTopic, Refusal, create_topic};
use klar_state::metadata::{EffectiveConfig, Record};
use klar_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse,
};
use klar_wire::{ErrorCode, Reader};

/// An answer about one topic lists its configurations, so it counts for this many entries.
const WEIGHT: usize = 10;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = CreateTopicsRequest::decode(reader, asked.version)?;
    check_entries(request.topics.len().saturating_mul(WEIGHT))?;
    let mut times: BTreeMap<&str, u32> = BTreeMap::new();
    for topic in &request.topics {
        *times.entry(&topic.name).or_default() += 1;
    }
    let mut response = CreateTopicsResponse::default();
    let mut done: BTreeSet<&str> = BTreeSet::new();
    for topic in &request.topics {
        if !done.insert(&topic.name) {
            continue;
        }
        let result = if times[topic.name.as_str()] > 1 {
            let why = "Duplicate topic name.".to_owned();
            Err(Refusal::InvalidRequest(why).into())
        } else {
            check_in_time(request.timeout_ms)
                .and_then(|()| create_asked(broker, asked, topic, request.validate_only))
        };
        response.topics.push(match result {
            Ok(result) => result,
            Err(not_done) => {
                let (error, why) = code_of(&not_done);
                CreatableTopicResult {
                    name: topic.name.clone(),
                    error_code: asked.code(error),
                    error_message: Some(why),
                    topic_config_error_code: ErrorCode::None.code(),
                    configs: Some(Vec::new()),
                    ..CreatableTopicResult::default()
                }
            }
        });
    }
    let encode = |response: &_, writer: &mut _| {
        CreateTopicsResponse::encode(response, writer, asked.version)
    };
    let timeout_ms = spread_timeout_ms(request.timeout_ms, request.validate_only);
    asked.reply_once_spread(timeout_ms, response, encode, |response| {
        for topic in &mut response.topics {
            say_late(&mut topic.error_code, &mut topic.error_message);
        }
    })
}

fn create_asked(
    broker: &mut Broker,
    asked: &Asked,
    topic: &CreatableTopic,
    validate_only: bool,
) -> Result<CreatableTopicResult, NotDone> {
    let new = NewTopic {
        name: topic.name.clone(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|a| {
                (
                    a.partition_index,
                    a.broker_ids.iter().copied().map(BrokerId).collect(),
                )
            })
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|config| (config.name.clone(), config.value.clone()))
            .collect(),
    };
    let id = broker.node.fresh_topic_id();
    let records = create_topic(broker.control.facts(&broker.node), &new, id)?;
    let overrides = records.iter().filter_map(|record| match record {
        Record::Config { name, value, .. } => Some((name.clone(), value.clone()?)),
        _ => None,
    });
    let overrides = overrides.collect();
    let all = |_: &str| true;
    let configs = broker
        .node
        .settings
        .topic_configs(&broker.node.image, &overrides, all);
    // What the request sets is answered as the client wrote it; DescribeConfigs shows how it was read.
    let as_written = |row: &TopicRow| overrides.get(row.name).cloned();
    let configs = configs.into_iter().map(|(row, effective)| {
        let written = as_written(row);
        config(row, effective, written)
    });
    let mut factors = records.iter().filter_map(|record| match record {
        Record::Partition { partition, .. } => Some(partition.replicas.len()),
        _ => None,
    });
    let replication_factor = factors
        .next()
        .map_or(-1, |n| i16::try_from(n).unwrap_or(i16::MAX));
    let more = factors.count();
    let num_partitions = i32::try_from(more + 1).unwrap_or(i32::MAX);
    if !validate_only {
        let cause = broker.connections.who(asked);
        commit(broker, asked.now, &records, &cause)?;
    }
    Ok(CreatableTopicResult {
        name: new.name,
        topic_id: id,
        num_partitions,
        replication_factor,
        error_message: None,
        configs: Some(configs.collect()),
        ..CreatableTopicResult::default()
    })
}

fn config(
    row: &TopicRow,
    effective: EffectiveConfig,
    written: Option<String>,
) -> CreatableTopicConfigs {
    let effective = held_by_cluster(row.name, effective);
    CreatableTopicConfigs {
        name: row.name.to_owned(),
        value: written.or(effective.value),
        read_only: false,
        config_source: effective.source as i8,
        is_sensitive: false,
    }
}
