//! Produce within a transaction: before anything is appended, the transaction's coordinator has to know the partitions.
//!
//! From version 12 on the partition's leader has them added to the transaction (KIP-890); clients of older versions have
//! done that themselves, and the coordinator is asked whether they have. The request waits for the answer up to a second.
//!
//! Differs from Apache Kafka: a request also waits while the transaction's coordinator changes, instead of being answered
//! NOT_ENOUGH_REPLICAS at once.

use super::produce::{produce, produced_topic};
use super::produce_refused::Refused;
use crate::joining::{ClientKnows, Joined, Transactional};
use crate::node::Node;
use crate::parked::Waiting;
use crate::parked::produce::{JoinWait, Sent};
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::request::{Answer, Answered, Asked};
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, ProducerEpoch, ProducerId, Time};
use klar_wire::messages::produce::ProduceRequest;
use klar_wire::records::BatchHeader;
use klar_wire::{ApiKey, ErrorCode};

/// The transaction a request writes in; `None` if it writes in none.
///
/// # Errors
/// The whole request is refused.
pub(super) fn transaction_of(
    node: &Node,
    replicas: &Replicas,
    request: &ProduceRequest,
    version: i16,
) -> Result<Option<Transactional>, Refused> {
    let mut found: Option<(ProducerId, ProducerEpoch)> = None;
    let topics = request.topic_data.iter();
    for (topic, partition) in topics.flat_map(|t| t.partition_data.iter().map(move |p| (t, p))) {
        let Some(header) = transactional(partition.records.as_deref()) else {
            continue;
        };
        // Only a transactional id could allow it.
        if request.transactional_id.is_none() {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed.into());
        }
        // A partition that does not exist gets its own error, whoever writes to it.
        let id = produced_topic(node, replicas, version, topic);
        if !id.is_ok_and(|id| replicas.partition((id, partition.index)).is_some()) {
            continue;
        }
        let producer = (header.producer_id, header.producer_epoch);
        if header.has_producer() && *found.get_or_insert(producer) != producer {
            let why = "Transactional batches of one request have different producer ids or epochs.";
            return Err(Refused::because(ErrorCode::InvalidProducerIdMapping, why));
        }
    }
    let id = request.transactional_id.as_ref();
    Ok(id.zip(found).map(|(id, (producer, epoch))| Transactional {
        id: id.clone(),
        producer,
        epoch,
        client: ClientKnows::of(ApiKey::Produce, version),
    }))
}

/// The header of a partition's batch, if that belongs to a transaction. One without a producer is refused later.
fn transactional(records: Option<&[u8]>) -> Option<BatchHeader> {
    let header = BatchHeader::parse(records.unwrap_or_default()).ok()?;
    header.is_transactional().then_some(header)
}

/// What the client hears of a partition that its transaction may not write to.
fn not_joined(error: ErrorCode, version: i16) -> Refused {
    let adds = ClientKnows::of(ApiKey::Produce, version) == ClientKnows::LeaderAdds;
    match error {
        ErrorCode::InvalidTxnState => {
            Refused::because(error, "The partition does not belong to the transaction.")
        }
        ErrorCode::ConcurrentTransactions if adds => error.into(),
        ErrorCode::ConcurrentTransactions
        | ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => {
            // Older clients retry this one, and look for no other leader.
            let why = format!(
                "The transaction's coordinator could not be asked about the partition: {}.",
                error.name()
            );
            Refused::because(ErrorCode::NotEnoughReplicas, why)
        }
        error => error.into(),
    }
}

/// Appends what a transaction's producer sent once the transaction may write there.
pub(super) fn produce_in_transaction(
    broker: &mut Broker,
    asked: &Asked,
    sent: Sent,
    who: Transactional,
) -> Answered {
    let partitions =
        written_in_transaction(&broker.node, &broker.replicas, asked.version, &sent.request);
    let joined =
        broker
            .joining
            .may_join(&broker.node, &mut broker.replicas, asked, &who, &partitions);
    let joined = joined.or_else(|| broker.joining.hold(asked.connection, sent.frame_bytes));
    match joined {
        Some(joined) => produce(broker, asked, sent, &joined),
        None => {
            let asked = asked.clone();
            let connection = asked.connection;
            let wait = JoinWait { asked, sent, who };
            let waiting = Waiting::Joining(Box::new(wait));
            broker.parked.put(connection, None, waiting);
            Ok(Answer::Parked)
        }
    }
}

/// The partitions that get transactional batches, with their first sequences.
fn written_in_transaction(
    node: &Node,
    replicas: &Replicas,
    version: i16,
    request: &ProduceRequest,
) -> Vec<(PartitionKey, i32)> {
    let mut written = Vec::new();
    for topic in &request.topic_data {
        let Ok(id) = produced_topic(node, replicas, version, topic) else {
            continue;
        };
        for partition in &topic.partition_data {
            if let Some(header) = transactional(partition.records.as_deref()) {
                written.push(((id, partition.index), header.base_sequence));
            }
        }
    }
    written
}

/// The transaction's coordinator has answered, or took too long.
pub(crate) fn retry_joined(broker: &mut Broker, now: Time, connection: ConnectionId) {
    let Some(Waiting::Joining(wait)) = broker.parked.take(connection) else {
        return;
    };
    let JoinWait {
        mut asked,
        sent,
        who,
    } = *wait;
    asked.now = now;
    let answered = produce_in_transaction(broker, &asked, sent, who);
    conclude(broker, &asked, answered);
}

/// Whether a batch may be appended that belongs to a transaction.
pub(super) fn check_joined(
    asked: &Asked,
    key: PartitionKey,
    joined: &Joined,
) -> Result<(), Refused> {
    let checked = joined.check(key);
    checked.map_err(|error| not_joined(error, asked.version))
}
