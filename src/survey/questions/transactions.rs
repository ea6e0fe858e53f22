//! DescribeProducers, ListTransactions and DescribeTransactions (KIP-664): what holds readers back, and who wrote it.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::{PartitionIndex, ProducerEpoch, ProducerId, Time};
use klar_client::admin_requests::describe_producers;
use klar_inspect::{
    OPEN_TRANSACTIONS, OpenTransaction, PartitionSnapshot, TRANSACTION_PARTITIONS,
    TRANSACTIONS_SHOWN, TransactionSnapshot, TransactionState, one_line,
};
use klar_wire::ErrorCode;
use klar_wire::messages::describe_producers::{DescribeProducersResponse, ProducerState};
use klar_wire::messages::describe_transactions::{
    self, DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use klar_wire::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};

use super::{Asking, Read, Reading, Subject, Written, offset};
use crate::findings::{Findings, some, update};

fn is_held_back(partition: &PartitionSnapshot) -> bool {
    partition.last_stable < partition.high_watermark
}

/// Coordinators are asked while transactions are in view, or one holds back a followed partition.
fn are_wanted(found: &Findings) -> bool {
    found.sight.transactions
        || found
            .followed_where(|_, partition| is_held_back(partition))
            .is_some()
}

pub fn ask_producers(found: &mut Findings, asking: Asking<'_>) -> Written {
    let topics = found.followed_where(|_, partition| {
        partition.leader == Some(asking.broker) && is_held_back(partition)
    })?;
    let request = describe_producers(topics);
    Some(request.encode(asking.writer, asking.version))
}

pub fn read_producers(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = DescribeProducersResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    for topic in &answer.topics {
        for one in topic
            .partitions
            .iter()
            .filter(|one| reading.accepts(one.error_code))
        {
            let mut open: Vec<_> = one
                .active_producers
                .iter()
                .filter_map(open_transaction)
                .collect();
            open.sort_by_key(|open| open.first);
            open.truncate(OPEN_TRANSACTIONS);
            found.edit(
                &topic.name,
                PartitionIndex(one.partition_index),
                |partition| {
                    open.retain(|open| open.first < partition.high_watermark);
                    partition.producers = one.active_producers.len() as u32;
                    partition.open_transactions = open;
                },
            );
        }
    }
    Ok(())
}

fn open_transaction(producer: &ProducerState) -> Option<OpenTransaction> {
    Some(OpenTransaction {
        producer_id: ProducerId(producer.producer_id),
        producer_epoch: ProducerEpoch(i16::try_from(producer.producer_epoch).ok()?),
        first: offset(producer.current_txn_start_offset)?,
        last_written: Time::from_ms(producer.last_timestamp),
    })
}

pub fn ask_list(found: &mut Findings, asking: Asking<'_>) -> Written {
    are_wanted(found)
        .then(|| ListTransactionsRequest::default().encode(asking.writer, asking.version))
}

pub fn read_list(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = ListTransactionsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    if reading.accepts(answer.error_code)
        && let Some(broker) = found.brokers.get_mut(&reading.broker)
    {
        let is_over = |name: &str| !state(name).is_some_and(TransactionState::is_under_way);
        let listed = answer.transaction_states.into_iter();
        let mut listed: Vec<_> = listed
            .map(|one| (is_over(&one.transaction_state), one.transactional_id))
            .collect();
        listed.sort();
        let ids = listed
            .into_iter()
            .take(TRANSACTIONS_SHOWN)
            .map(|(_, id)| id);
        update(
            &mut broker.transactional_ids,
            ids.collect(),
            &mut found.changes,
        );
        found.hurried.insert(Subject::TransactionDetails);
    }
    Ok(())
}

pub fn ask_details(found: &mut Findings, asking: Asking<'_>) -> Written {
    let are_wanted = are_wanted(found);
    let broker = found.brokers.get_mut(&asking.broker)?;
    let Some(transactional_ids) = some(
        broker
            .transactional_ids
            .iter()
            .filter(|_| are_wanted)
            .cloned(),
    ) else {
        // Transactions that nobody asks about would seem to stay open.
        update(
            &mut broker.transactions,
            BTreeMap::new(),
            &mut found.changes,
        );
        return None;
    };
    Some(DescribeTransactionsRequest { transactional_ids }.encode(asking.writer, asking.version))
}

pub fn read_details(found: &mut Findings, reading: &mut Reading) -> Read {
    let answer = DescribeTransactionsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    let Some(broker) = found.brokers.get_mut(&reading.broker) else {
        return Ok(());
    };
    let mut described = BTreeMap::new();
    for one in answer.transaction_states.iter().take(TRANSACTIONS_SHOWN) {
        let has_expired = one.error_code == ErrorCode::TransactionalIdNotFound.code();
        if !has_expired
            && reading.accepts(one.error_code)
            && let Some(mut shown) = show(reading, one)
        {
            let before = broker.transactions.get(&shown.id);
            let same =
                before.filter(|before| (before.state, before.began) == (shown.state, shown.began));
            shown.since = same.map_or(shown.since, |same| same.since);
            described.insert(shown.id.clone(), Arc::new(shown));
        }
    }
    update(&mut broker.transactions, described, &mut found.changes);
    Ok(())
}

fn show(
    reading: &Reading,
    one: &describe_transactions::TransactionState,
) -> Option<TransactionSnapshot> {
    let state = state(&one.transaction_state)?;
    let places = one.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| (&topic.topic, PartitionIndex(*index)))
    });
    let mut places: Vec<_> = places.collect();
    places.sort();
    let shown = places.iter().take(TRANSACTION_PARTITIONS);
    let has_begun = state.is_under_way() && one.transaction_start_time_ms >= 0;
    Some(TransactionSnapshot {
        id: one.transactional_id.clone(),
        coordinator: reading.broker,
        producer_id: ProducerId(one.producer_id),
        producer_epoch: ProducerEpoch(one.producer_epoch),
        client_id: String::new(),
        state,
        since: reading.now,
        began: has_begun.then(|| Time::from_ms(one.transaction_start_time_ms)),
        timeout_ms: one.transaction_timeout_ms,
        partitions: shown
            .map(|(topic, index)| (one_line(topic).into(), *index))
            .collect(),
        partition_count: places.len() as u32,
    })
}

fn state(name: &str) -> Option<TransactionState> {
    TransactionState::ALL
        .into_iter()
        .find(|state| state.name() == name)
}
