//! AddPartitionsToTxn (24): announces that a transaction will write to these partitions.
//!
//! Clients send it up to version 3. From version 4 on, partition leaders send it, for several transactions at once
//! (KIP-890), either to add a partition that a producer has begun to write to, or only to verify that it was added. A
//! request that arrives while the previous transaction is still completing waits briefly.
//!
//! Differs from Apache Kafka: a transaction has at most 10,000 partitions.

use klar_base::ids::{PartitionIndex, ProducerEpoch, ProducerId};
use klar_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::MetadataImage;
use klar_state::metadata::decide::is_internal;
use klar_state::txn::{EPOCH_BUMP_VERSION, TxnPartitions, TxnProducer};

use crate::coordinator_steps::transactions::update_txn_shard;
use crate::coordinator_steps::waits::respond_once_committed;
use crate::coordinators::transactions::{FIRST_BATCHED_VERSION, TxnOutcome};
use crate::coordinators::txn_responses::{TxnResponse, txn_result_code};
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

const FIRST_VERSION_WITH_PRODUCER_FENCED: i16 = 2;
const FIRST_VERSION_WITH_TRANSACTION_ABORTABLE: i16 = 5;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = AddPartitionsToTxnRequest::decode(reader, context.version)?;
    let transactions = request.transactions.iter();
    let topics = transactions.flat_map(|transaction| &transaction.topics);
    let topics = topics.chain(&request.v3_and_below_topics);
    check_nested_entry_count(topics.map(|topic| topic.partitions.len()))?;
    if context.version >= FIRST_BATCHED_VERSION {
        add_txn_partitions_for_broker(broker, context, &request.transactions)
    } else {
        add_txn_partitions_for_client(broker, context, &request)
    }
}

fn add_txn_partitions_for_client(
    broker: &mut Broker,
    context: &RequestContext,
    request: &AddPartitionsToTxnRequest,
) -> HandlerResult {
    let topics = &request.v3_and_below_topics;
    if let Some(results) = reject_invalid_partitions(&broker.node.image, topics, true) {
        let response = AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results,
            ..AddPartitionsToTxnResponse::default()
        };
        respond_once_committed(
            broker,
            context,
            TxnResponse::AddPartitions(response),
            vec![],
        );
        return Ok(Disposition::Parked);
    }
    let id = &request.v3_and_below_transactional_id;
    let producer = TxnProducer {
        id: ProducerId(request.v3_and_below_producer_id),
        epoch: ProducerEpoch(request.v3_and_below_producer_epoch),
    };
    let partitions = partitions_of(topics);
    let added = update_txn_shard(broker, context, id, |shard, turn, caller| {
        shard.add_partitions(turn, caller, (id, producer), &partitions, 0)
    });
    let Some((added, barriers)) = added else {
        return Ok(Disposition::RetryLater);
    };
    let code = txn_result_code(context.version, FIRST_VERSION_WITH_PRODUCER_FENCED, &added);
    let response = AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: topic_results(topics, |_, _| code),
        ..AddPartitionsToTxnResponse::default()
    };
    respond_once_committed(
        broker,
        context,
        TxnResponse::AddPartitions(response),
        barriers,
    );
    Ok(Disposition::Parked)
}

fn add_txn_partitions_for_broker(
    broker: &mut Broker,
    context: &RequestContext,
    transactions: &[AddPartitionsToTxnTransaction],
) -> HandlerResult {
    let (mut response, mut all_barriers) = (AddPartitionsToTxnResponse::default(), Vec::new());
    for (position, transaction) in transactions.iter().enumerate() {
        let results_by_topic =
            match reject_invalid_partitions(&broker.node.image, &transaction.topics, false) {
                Some(results) => results,
                None => {
                    let outcome = if transaction.verify_only {
                        verify_txn_partitions(broker, context, position, transaction)
                    } else {
                        add_txn_partitions(broker, context, transaction)
                    };
                    let Some((results, barriers)) = outcome else {
                        return Ok(Disposition::RetryLater);
                    };
                    let barriers = barriers.into_iter();
                    all_barriers.extend(barriers.map(|barrier| barrier.with_position(position)));
                    results
                        .unwrap_or_else(|error| error_results(context, &transaction.topics, error))
                }
            };
        response
            .results_by_transaction
            .push(AddPartitionsToTxnResult {
                transactional_id: transaction.transactional_id.clone(),
                topic_results: results_by_topic,
            });
    }
    respond_once_committed(
        broker,
        context,
        TxnResponse::AddPartitions(response),
        all_barriers,
    );
    Ok(Disposition::Parked)
}

fn add_txn_partitions(
    broker: &mut Broker,
    context: &RequestContext,
    transaction: &AddPartitionsToTxnTransaction,
) -> Option<TxnOutcome<Vec<AddPartitionsToTxnTopicResult>>> {
    let (id, partitions) = (
        &transaction.transactional_id,
        partitions_of(&transaction.topics),
    );
    update_txn_shard(broker, context, id, |shard, turn, caller| {
        let by = (id.as_str(), producer_of(transaction));
        shard.add_partitions(turn, caller, by, &partitions, EPOCH_BUMP_VERSION)?;
        Ok(topic_results(&transaction.topics, |_, _| 0))
    })
}

fn verify_txn_partitions(
    broker: &Broker,
    context: &RequestContext,
    position: usize,
    transaction: &AddPartitionsToTxnTransaction,
) -> Option<TxnOutcome<Vec<AddPartitionsToTxnTopicResult>>> {
    let id = transaction.transactional_id.as_str();
    broker.transactions.read_txn_shard(
        &broker.node,
        &broker.replicas,
        context,
        (id, position),
        |shard| {
            let open = shard.validate_producer(id, producer_of(transaction))?;
            Ok(topic_results(&transaction.topics, |topic, index| {
                if open.writes_to(topic, index) {
                    0
                } else {
                    abortable_error_code(context.version).code()
                }
            }))
        },
    )
}

fn producer_of(transaction: &AddPartitionsToTxnTransaction) -> TxnProducer {
    TxnProducer {
        id: ProducerId(transaction.producer_id),
        epoch: ProducerEpoch(transaction.producer_epoch),
    }
}

fn abortable_error_code(version: i16) -> ErrorCode {
    if version >= FIRST_VERSION_WITH_TRANSACTION_ABORTABLE {
        ErrorCode::TransactionAbortable
    } else {
        ErrorCode::InvalidTxnState
    }
}

fn partitions_of(topics: &[AddPartitionsToTxnTopic]) -> TxnPartitions {
    let mut partitions = TxnPartitions::new();
    for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let own = partitions.entry(topic.name.clone()).or_default();
        own.extend(&topic.partitions);
    }
    partitions
}

/// The results if some of the partitions cannot be added; the others are then not attempted. Only brokers may add
/// partitions of internal topics.
fn reject_invalid_partitions(
    image: &MetadataImage,
    topics: &[AddPartitionsToTxnTopic],
    by_client: bool,
) -> Option<Vec<AddPartitionsToTxnTopicResult>> {
    let error = |name: &str, index: i32| {
        let topic = image.topic_by_name(name);
        let exists = topic.is_some_and(|topic| topic.partition(PartitionIndex(index)).is_some());
        if by_client && is_internal(name) {
            Some(ErrorCode::TopicAuthorizationFailed)
        } else {
            (!exists).then_some(ErrorCode::UnknownTopicOrPartition)
        }
    };
    let any = topics.iter().any(|topic| {
        let mut indexes = topic.partitions.iter();
        indexes.any(|index| error(&topic.name, *index).is_some())
    });
    let build_results = || {
        // This is the only case in which Kafka lists each partition once and omits topics without partitions.
        let merged = partitions_of(topics).into_iter();
        let merged = merged.map(|(name, indexes)| AddPartitionsToTxnTopic {
            name,
            partitions: indexes.into_iter().collect(),
        });
        topic_results(&merged.collect::<Vec<_>>(), |topic, index| {
            let error = error(topic, index);
            error.unwrap_or(ErrorCode::OperationNotAttempted).code()
        })
    };
    any.then(build_results)
}

fn error_results(
    context: &RequestContext,
    topics: &[AddPartitionsToTxnTopic],
    error: ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let code = txn_result_code::<()>(
        context.version,
        FIRST_VERSION_WITH_PRODUCER_FENCED,
        &Err(error),
    );
    topic_results(topics, |_, _| code)
}

fn topic_results(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(&str, i32) -> i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = topics.iter().map(|topic| {
        let indexes = topic.partitions.iter();
        let results = indexes.map(|index| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: code(&topic.name, *index),
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: results.collect(),
        }
    });
    topics.collect()
}
