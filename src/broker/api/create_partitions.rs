//! CreatePartitions (37): lets topics grow; every live broker knows the new partitions when the answer leaves.
//!
//! Where that takes longer than the request's timeout, topics that have grown are answered with REQUEST_TIMED_OUT.
//!
//! Differs from Apache Kafka: the answer waits for all live brokers, not for the controller's commit alone.

use std::collections::BTreeMap;

use super::{check_in_time, say_late, spread_timeout_ms};
use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::request::{Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::BrokerId;
use klar_state::metadata::decide::{MorePartitions, Refusal, add_partitions};
use klar_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
    CreatePartitionsTopicResult,
};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = CreatePartitionsRequest::decode(reader, asked.version)?;
    check_entries(request.topics.len())?;
    let mut times: BTreeMap<&str, u32> = BTreeMap::new();
    for topic in &request.topics {
        *times.entry(&topic.name).or_default() += 1;
    }
    let mut response = CreatePartitionsResponse::default();
    for topic in &request.topics {
        let result = match times.remove(topic.name.as_str()) {
            // Said once already.
            None => continue,
            Some(1) => check_in_time(request.timeout_ms)
                .and_then(|()| grow_asked(broker, asked, topic, request.validate_only)),
            Some(_) => Err(Refusal::InvalidRequest("Duplicate topic name.".to_owned()).into()),
        };
        let (error, why) = match result {
            Ok(()) => (ErrorCode::None, None),
            Err(not_done) => {
                let (error, why) = code_of(&not_done);
                (error, Some(why))
            }
        };
        response.results.push(CreatePartitionsTopicResult {
            name: topic.name.clone(),
            error_code: asked.code(error),
            error_message: why,
        });
    }
    let encode = |response: &_, writer: &mut _| {
        CreatePartitionsResponse::encode(response, writer, asked.version)
    };
    let timeout_ms = spread_timeout_ms(request.timeout_ms, request.validate_only);
    asked.reply_once_spread(timeout_ms, response, encode, |response| {
        for topic in &mut response.results {
            say_late(&mut topic.error_code, &mut topic.error_message);
        }
    })
}

fn grow_asked(
    broker: &mut Broker,
    asked: &Asked,
    topic: &CreatePartitionsTopic,
    validate_only: bool,
) -> Result<(), NotDone> {
    let replicas = |brokers: &[i32]| brokers.iter().copied().map(BrokerId).collect();
    let more = MorePartitions {
        topic: topic.name.clone(),
        total: topic.count,
        assignments: topic
            .assignments
            .as_ref()
            .map(|all| all.iter().map(|a| replicas(&a.broker_ids)).collect()),
    };
    let records = add_partitions(broker.control.facts(&broker.node), &more)?;
    if !validate_only {
        let cause = broker.connections.who(asked);
        commit(broker, asked.now, &records, &cause)?;
    }
    Ok(())
}
