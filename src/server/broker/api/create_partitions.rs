//! CreatePartitions (37): adds partitions to topics. Every live broker knows the new partitions when the response is
//! sent.
//!
//! If that takes longer than the request's timeout, the topics that were changed get REQUEST_TIMED_OUT.
//!
//! Differs from Apache Kafka: the response waits for all live brokers, not for the controller's commit alone.

use std::collections::BTreeMap;

use klar_base::ids::BrokerId;
use klar_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
    CreatePartitionsTopicResult,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{ControllerError, PartitionIncrease, add_partitions};

use super::{check_timeout_positive, mark_propagation_timeout, propagation_timeout_ms};
use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::request::{HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = CreatePartitionsRequest::decode(reader, context.version)?;
    check_entry_count(request.topics.len())?;
    let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
    for topic in &request.topics {
        *counts.entry(&topic.name).or_default() += 1;
    }
    let mut response = CreatePartitionsResponse::default();
    for topic in &request.topics {
        let result = match counts.remove(topic.name.as_str()) {
            // This duplicate already has its result.
            None => continue,
            Some(1) => check_timeout_positive(request.timeout_ms).and_then(|()| {
                create_topic_partitions(broker, context, topic, request.validate_only)
            }),
            Some(_) => {
                Err(ControllerError::InvalidRequest("Duplicate topic name.".to_owned()).into())
            }
        };
        let (error, message) = match result {
            Ok(()) => (ErrorCode::None, None),
            Err(change_error) => {
                let (error, message) = change_error_code_and_message(&change_error);
                (error, Some(message))
            }
        };
        response.results.push(CreatePartitionsTopicResult {
            name: topic.name.clone(),
            error_code: context.error_code(error),
            error_message: message,
        });
    }
    let encode = |response: &_, writer: &mut _| {
        CreatePartitionsResponse::encode(response, writer, context.version)
    };
    let timeout_ms = propagation_timeout_ms(request.timeout_ms, request.validate_only);
    context.reply_after_propagation(timeout_ms, response, encode, |response| {
        for topic in &mut response.results {
            mark_propagation_timeout(&mut topic.error_code, &mut topic.error_message);
        }
    })
}

fn create_topic_partitions(
    broker: &mut Broker,
    context: &RequestContext,
    topic: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<(), MetadataChangeError> {
    let replicas = |brokers: &[i32]| brokers.iter().copied().map(BrokerId).collect();
    let more = PartitionIncrease {
        topic: topic.name.clone(),
        total: topic.count,
        assignments: topic
            .assignments
            .as_ref()
            .map(|all| all.iter().map(|a| replicas(&a.broker_ids)).collect()),
    };
    let records = add_partitions(broker.control.decision_inputs(&broker.node), &more)?;
    if !validate_only {
        let cause = broker.connections.describe_requester(context);
        write_metadata_records(broker, context.now, &records, &cause)?;
    }
    Ok(())
}
