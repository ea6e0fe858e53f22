//! AddPartitionsToTxn (24): a transaction will write to these partitions.
//!
//! Clients ask it up to version 3. From version 4 on the leaders of partitions ask it, for several transactions at once
//! (KIP-890): to add a partition that a producer has begun to write to, or only to verify that it was added. What comes while
//! the transaction before is still being ended waits a moment.
//!
//! Differs from Apache Kafka: a transaction has at most 10,000 partitions.

use crate::coordinator_steps::transactions::on_transaction;
use crate::coordinator_steps::waits::answer_once_committed;
use crate::coordinators::transaction_answers::{TransactionAnswer, code_in};
use crate::coordinators::transactions::{BATCHED, Outcome};
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_base::ids::{PartitionIndex, ProducerEpoch, ProducerId};
use klar_state::metadata::Image;
use klar_state::metadata::decide::is_internal;
use klar_state::txn::{BUMPS_EPOCHS, Partitions, Producer};
use klar_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use klar_wire::{ErrorCode, Reader};

/// First version that knows PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 2;
/// First version that knows TRANSACTION_ABORTABLE.
const KNOWS_ABORTABLE: i16 = 5;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = AddPartitionsToTxnRequest::decode(reader, asked.version)?;
    let transactions = request.transactions.iter();
    let topics = transactions.flat_map(|transaction| &transaction.topics);
    let topics = topics.chain(&request.v3_and_below_topics);
    check_lists(topics.map(|topic| topic.partitions.len()))?;
    if asked.version >= BATCHED {
        add_for_brokers(broker, asked, &request.transactions)
    } else {
        add_for_client(broker, asked, &request)
    }
}

fn add_for_client(
    broker: &mut Broker,
    asked: &Asked,
    request: &AddPartitionsToTxnRequest,
) -> Answered {
    let topics = &request.v3_and_below_topics;
    if let Some(results) = refused(&broker.node.image, topics, true) {
        let response = AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results,
            ..AddPartitionsToTxnResponse::default()
        };
        answer_once_committed(
            broker,
            asked,
            TransactionAnswer::AddPartitions(response),
            vec![],
        );
        return Ok(Answer::Parked);
    }
    let id = &request.v3_and_below_transactional_id;
    let producer = Producer {
        id: ProducerId(request.v3_and_below_producer_id),
        epoch: ProducerEpoch(request.v3_and_below_producer_epoch),
    };
    let partitions = partitions_of(topics);
    let added = on_transaction(broker, asked, id, |shard, turn, caller| {
        shard.add(turn, caller, (id, producer), &partitions, 0)
    });
    let Some((added, gates)) = added else {
        return Ok(Answer::Later);
    };
    let code = code_in(asked.version, KNOWS_FENCED, &added);
    let response = AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: results(topics, |_, _| code),
        ..AddPartitionsToTxnResponse::default()
    };
    answer_once_committed(
        broker,
        asked,
        TransactionAnswer::AddPartitions(response),
        gates,
    );
    Ok(Answer::Parked)
}

fn add_for_brokers(
    broker: &mut Broker,
    asked: &Asked,
    transactions: &[AddPartitionsToTxnTransaction],
) -> Answered {
    let (mut response, mut all_gates) = (AddPartitionsToTxnResponse::default(), Vec::new());
    for (place, one) in transactions.iter().enumerate() {
        let topic_results = match refused(&broker.node.image, &one.topics, false) {
            Some(results) => results,
            None => {
                let judged = if one.verify_only {
                    verify_partitions(broker, asked, place, one)
                } else {
                    add_partitions(broker, asked, one)
                };
                let Some((results, gates)) = judged else {
                    return Ok(Answer::Later);
                };
                let gates = gates.into_iter();
                all_gates.extend(gates.map(|gate| gate.about(place)));
                results.unwrap_or_else(|error| results_of(asked, &one.topics, error))
            }
        };
        response
            .results_by_transaction
            .push(AddPartitionsToTxnResult {
                transactional_id: one.transactional_id.clone(),
                topic_results,
            });
    }
    answer_once_committed(
        broker,
        asked,
        TransactionAnswer::AddPartitions(response),
        all_gates,
    );
    Ok(Answer::Parked)
}

fn add_partitions(
    broker: &mut Broker,
    asked: &Asked,
    one: &AddPartitionsToTxnTransaction,
) -> Option<Outcome<Vec<AddPartitionsToTxnTopicResult>>> {
    let (id, partitions) = (&one.transactional_id, partitions_of(&one.topics));
    on_transaction(broker, asked, id, |shard, turn, caller| {
        let by = (id.as_str(), producer_of(one));
        shard.add(turn, caller, by, &partitions, BUMPS_EPOCHS)?;
        Ok(results(&one.topics, |_, _| 0))
    })
}

fn verify_partitions(
    broker: &Broker,
    asked: &Asked,
    place: usize,
    one: &AddPartitionsToTxnTransaction,
) -> Option<Outcome<Vec<AddPartitionsToTxnTopicResult>>> {
    let id = one.transactional_id.as_str();
    broker.transactions.read_transaction(
        &broker.node,
        &broker.replicas,
        asked,
        (id, place),
        |shard| {
            let open = shard.open_to(id, producer_of(one))?;
            Ok(results(&one.topics, |topic, index| {
                if open.writes_to(topic, index) {
                    0
                } else {
                    abortable(asked.version).code()
                }
            }))
        },
    )
}

fn producer_of(one: &AddPartitionsToTxnTransaction) -> Producer {
    Producer {
        id: ProducerId(one.producer_id),
        epoch: ProducerEpoch(one.producer_epoch),
    }
}

fn abortable(version: i16) -> ErrorCode {
    if version >= KNOWS_ABORTABLE {
        ErrorCode::TransactionAbortable
    } else {
        ErrorCode::InvalidTxnState
    }
}

fn partitions_of(topics: &[AddPartitionsToTxnTopic]) -> Partitions {
    let mut partitions = Partitions::new();
    for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let own = partitions.entry(topic.name.clone()).or_default();
        own.extend(&topic.partitions);
    }
    partitions
}

/// The answer if some of the partitions cannot be added: nothing is done for the others. Only brokers add internal ones.
fn refused(
    image: &Image,
    topics: &[AddPartitionsToTxnTopic],
    by_client: bool,
) -> Option<Vec<AddPartitionsToTxnTopicResult>> {
    let error = |name: &str, index: i32| {
        let topic = image.topic_named(name);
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
    let answered = || {
        // Only this answer of Kafka has each partition once, and no topic without partitions.
        let merged = partitions_of(topics).into_iter();
        let merged = merged.map(|(name, indexes)| AddPartitionsToTxnTopic {
            name,
            partitions: indexes.into_iter().collect(),
        });
        results(&merged.collect::<Vec<_>>(), |topic, index| {
            let error = error(topic, index);
            error.unwrap_or(ErrorCode::OperationNotAttempted).code()
        })
    };
    any.then(answered)
}

fn results_of(
    asked: &Asked,
    topics: &[AddPartitionsToTxnTopic],
    error: ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let code = code_in::<()>(asked.version, KNOWS_FENCED, &Err(error));
    results(topics, |_, _| code)
}

fn results(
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
