//! Produce within a transaction. Before anything is appended, the transaction's coordinator has to know the partitions.
//!
//! From version 12 on, the partition's leader adds them to the transaction (KIP-890). Older clients add them
//! themselves, and the leader verifies that with the coordinator. The request waits for the coordinator's response.
//!
//! Differs from Apache Kafka: a request also waits while the transaction's coordinator changes, instead of being
//! answered NOT_ENOUGH_REPLICAS at once.

use klar_base::ids::{ConnectionId, ProducerEpoch, ProducerId, Time};
use klar_protocol::messages::produce::ProduceRequest;
use klar_protocol::records::BatchHeader;
use klar_protocol::{ApiKey, ErrorCode};

use super::produce::{execute_produce, resolve_produce_topic};
use super::produce_error::ProduceError;
use crate::node::BrokerNode;
use crate::parked::ParkedRequest;
use crate::parked::produce::{ReceivedProduce, UnverifiedProduce};
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::responses::finish_request;
use crate::state::Broker;
use crate::txn_verification::{TxnClientSupport, TxnProducerInfo, VerifiedPartitions};

/// The transactional producer of a request, or `None` if the request is not transactional.
///
/// # Errors
/// The whole request is rejected.
pub(super) fn transactional_producer(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    request: &ProduceRequest,
    version: i16,
) -> Result<Option<TxnProducerInfo>, ProduceError> {
    let mut found: Option<(ProducerId, ProducerEpoch)> = None;
    let topics = request.topic_data.iter();
    for (topic, partition) in topics.flat_map(|t| t.partition_data.iter().map(move |p| (t, p))) {
        let Some(header) = transactional_header(partition.records.as_deref()) else {
            continue;
        };
        // A transactional batch needs a transactional id.
        if request.transactional_id.is_none() {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed.into());
        }
        // A partition that does not exist gets its own error, whoever writes to it.
        let id = resolve_produce_topic(node, replicas, version, topic);
        if !id.is_ok_and(|id| replicas.partition((id, partition.index)).is_some()) {
            continue;
        }
        let producer = (header.producer_id, header.producer_epoch);
        if header.has_producer() && *found.get_or_insert(producer) != producer {
            let why = "Transactional batches of one request have different producer ids or epochs.";
            return Err(ProduceError::with_message(
                ErrorCode::InvalidProducerIdMapping,
                why,
            ));
        }
    }
    let id = request.transactional_id.as_ref();
    Ok(id
        .zip(found)
        .map(|(id, (producer, epoch))| TxnProducerInfo {
            id: id.clone(),
            producer,
            epoch,
            support: TxnClientSupport::from_version(ApiKey::Produce, version),
        }))
}

/// The header of a partition's batch if it is transactional. A batch without a producer is rejected later.
fn transactional_header(records: Option<&[u8]>) -> Option<BatchHeader> {
    let header = BatchHeader::parse(records.unwrap_or_default()).ok()?;
    header.is_transactional().then_some(header)
}

/// Maps a verification error to the error that the producer gets.
fn verification_error(error: ErrorCode, version: i16) -> ProduceError {
    let leader_adds =
        TxnClientSupport::from_version(ApiKey::Produce, version) == TxnClientSupport::LeaderAdds;
    match error {
        ErrorCode::InvalidTxnState => {
            ProduceError::with_message(error, "The partition does not belong to the transaction.")
        }
        ErrorCode::ConcurrentTransactions if leader_adds => error.into(),
        ErrorCode::ConcurrentTransactions
        | ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => {
            // Older clients retry on this error without looking for another leader.
            let why = format!(
                "Could not verify the partition with the transaction coordinator: {}.",
                error.name()
            );
            ProduceError::with_message(ErrorCode::NotEnoughReplicas, why)
        }
        error => error.into(),
    }
}

/// Appends a transactional request once its partitions are verified.
pub(super) fn produce_in_transaction(
    broker: &mut Broker,
    context: &RequestContext,
    received: ReceivedProduce,
    txn_producer: TxnProducerInfo,
) -> HandlerResult {
    let partitions = transactional_partitions(
        &broker.node,
        &broker.replicas,
        context.version,
        &received.request,
    );
    let verified = broker.txn_verifications.verify_txn_writes(
        &broker.node,
        &mut broker.replicas,
        context,
        &txn_producer,
        &partitions,
    );
    let verified = verified.or_else(|| {
        broker
            .txn_verifications
            .reserve_verification_memory(context.connection, received.frame_bytes)
    });
    match verified {
        Some(verified) => execute_produce(broker, context, received, &verified),
        None => {
            let context = context.clone();
            let connection = context.connection;
            let wait = UnverifiedProduce {
                context,
                received,
                txn_producer,
            };
            let waiting = ParkedRequest::TxnVerification(Box::new(wait));
            broker.parked.park(connection, None, waiting);
            Ok(Disposition::Parked)
        }
    }
}

/// The partitions that get transactional batches, with their first sequences.
fn transactional_partitions(
    node: &BrokerNode,
    replicas: &ReplicaManager,
    version: i16,
    request: &ProduceRequest,
) -> Vec<(PartitionKey, i32)> {
    let mut written = Vec::new();
    for topic in &request.topic_data {
        let Ok(id) = resolve_produce_topic(node, replicas, version, topic) else {
            continue;
        };
        for partition in &topic.partition_data {
            if let Some(header) = transactional_header(partition.records.as_deref()) {
                written.push(((id, partition.index), header.base_sequence));
            }
        }
    }
    written
}

/// Resumes a produce request after the transaction coordinator has responded or timed out.
pub(crate) fn resume_verified_produce(broker: &mut Broker, now: Time, connection: ConnectionId) {
    let Some(ParkedRequest::TxnVerification(wait)) = broker.parked.unpark(connection) else {
        return;
    };
    let UnverifiedProduce {
        mut context,
        received,
        txn_producer,
    } = *wait;
    context.now = now;
    let result = produce_in_transaction(broker, &context, received, txn_producer);
    finish_request(broker, &context, result);
}

/// Checks that a transactional batch may be appended to this partition.
pub(super) fn check_partition_verified(
    context: &RequestContext,
    key: PartitionKey,
    verified: &VerifiedPartitions,
) -> Result<(), ProduceError> {
    let checked = verified.check(key);
    checked.map_err(|error| verification_error(error, context.version))
}
