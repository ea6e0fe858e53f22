//! AlterPartition (56): a partition leader asks the controller to change the ISR.
//!
//! The response is sent once the change is committed. The partitions of one request are independent.
//!
//! Differs from Apache Kafka: nothing known.

use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use klar_protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, PartitionData, PartitionResult, TopicResult,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{ProposedIsr, alter_partition};
use klar_state::metadata::{LeaderRecovery, PartitionImage};

use super::brokers::check_controller_request;
use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::{change_error_code_and_message, metadata_error_code};
use crate::control_steps::controller::write_metadata_records;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

/// First version with the members' broker epochs (KIP-903).
const FIRST_VERSION_WITH_BROKER_EPOCHS: i16 = 3;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AlterPartitionRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.topics.iter().map(|t| t.partitions.len()))?;
    let mut response = AlterPartitionResponse::default();
    let from = BrokerId(request.broker_id);
    let epoch = BrokerEpoch(request.broker_epoch);
    match check_controller_request(&broker.node, &broker.control, from, epoch) {
        Err(error) => response.error_code = context.error_code(metadata_error_code(&error)),
        Ok(()) => {
            for topic in request.topics {
                let topic_id = topic.topic_id;
                let results = topic.partitions.into_iter();
                let results =
                    results.map(|p| alter_partition_result(broker, context, from, topic_id, p));
                response.topics.push(TopicResult {
                    topic_id,
                    partitions: results.collect(),
                });
            }
        }
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn alter_partition_result(
    broker: &mut Broker,
    context: &RequestContext,
    from: BrokerId,
    topic: TopicId,
    partition: PartitionData,
) -> PartitionResult {
    let isr = match context.version {
        ..FIRST_VERSION_WITH_BROKER_EPOCHS => {
            let members = partition.new_isr.iter();
            members
                .map(|id| (BrokerId(*id), BrokerEpoch::NONE))
                .collect()
        }
        _ => {
            let members = partition.new_isr_with_epochs.iter();
            members
                .map(|m| (BrokerId(m.broker_id), BrokerEpoch(m.broker_epoch)))
                .collect()
        }
    };
    let new = ProposedIsr {
        topic,
        index: PartitionIndex(partition.partition_index),
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        partition_epoch: partition.partition_epoch,
        isr,
        recovery: match partition.leader_recovery_state {
            1 => LeaderRecovery::Recovering,
            _ => LeaderRecovery::Recovered,
        },
    };
    let failed = |error: ErrorCode| PartitionResult {
        partition_index: partition.partition_index,
        error_code: context.error_code(error),
        ..PartitionResult::default()
    };
    match commit_isr_change(broker, context, from, &new) {
        Ok((_, true)) => failed(ErrorCode::NewLeaderElected),
        Ok((after, false)) => PartitionResult {
            partition_index: partition.partition_index,
            error_code: 0,
            leader_id: after.leader.map_or(-1, |leader| leader.0),
            leader_epoch: after.leader_epoch.0,
            isr: after.isr.iter().map(|id| id.0).collect(),
            leader_recovery_state: after.recovery as i8,
            partition_epoch: after.partition_epoch,
        },
        Err(change_error) => failed(change_error_code_and_message(&change_error).0),
    }
}

fn commit_isr_change(
    broker: &mut Broker,
    context: &RequestContext,
    from: BrokerId,
    new: &ProposedIsr,
) -> Result<(PartitionImage, bool), MetadataChangeError> {
    let altered = alter_partition(broker.control.decision_inputs(&broker.node), from, new)?;
    if !altered.records.is_empty() {
        let cause = format!("requested by its leader, broker {from}");
        write_metadata_records(broker, context.now, &altered.records, &cause)?;
    }
    Ok((altered.partition, altered.new_leader))
}
