//! AddOffsetsToTxn (25): announces that a transaction will commit offsets of a group.
//!
//! The transaction coordinator adds the group's partition of `__consumer_offsets`, as AddPartitionsToTxn would.
//!
//! Differs from Apache Kafka: in nothing.

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_protocol::messages::add_offsets_to_txn::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::group::partition_for_group;
use klar_state::txn::{TxnPartitions, TxnProducer};

use crate::coordinator_steps::internal_topics::ensure_internal_topic;
use crate::coordinator_steps::transactions::update_txn_shard;
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::lookup::GROUPS_INTERNAL_TOPIC;
use crate::coordinators::txn_responses::{TxnResponse, txn_result_code};
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::state::Broker;

const FIRST_VERSION_WITH_PRODUCER_FENCED: i16 = 2;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AddOffsetsToTxnRequest::decode(reader, context.version)?;
    // A producer may be the first to need a group's coordinator.
    ensure_internal_topic(broker, context.now, Some(context), &GROUPS_INTERNAL_TOPIC);
    let (id, group) = (&request.transactional_id, &request.group_id);
    let topic = broker.node.image.topic_by_name(GROUPS_INTERNAL_TOPIC.name);
    let added = match topic.map(|topic| topic.partitions.len()) {
        None if context.may_wait() => None,
        None => Some((Err(ErrorCode::CoordinatorNotAvailable), vec![])),
        Some(count) => {
            let index = partition_for_group(group, i32::try_from(count).unwrap_or(i32::MAX));
            let partitions =
                TxnPartitions::from([(GROUPS_INTERNAL_TOPIC.name.to_owned(), [index].into())]);
            let producer = TxnProducer {
                id: ProducerId(request.producer_id),
                epoch: ProducerEpoch(request.producer_epoch),
            };
            update_txn_shard(broker, context, id, |shard, turn, caller| {
                shard.add_partitions(turn, caller, (id, producer), &partitions, 0)
            })
        }
    };
    let Some((added, barriers)) = added else {
        return Ok(Disposition::RetryLater);
    };
    let response = AddOffsetsToTxnResponse {
        error_code: txn_result_code(context.version, FIRST_VERSION_WITH_PRODUCER_FENCED, &added),
        ..AddOffsetsToTxnResponse::default()
    };
    respond_once_committed(broker, context, TxnResponse::AddOffsets(response), barriers);
    Ok(Disposition::Parked)
}
