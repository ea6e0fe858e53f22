//! Fetches that wait: what wakes them, and how they are read again.
//!
//! Readers of everything are woken by bytes. Readers of committed records wait for the last stable offset, which stays
//! where it is while a transaction is open and then passes many records at once: what they can read is counted anew
//! whenever it moves.
//!
//! Differs from Apache Kafka: nothing known.

use std::collections::BTreeSet;

use super::fetch::{Part, fetched, read_all};
use super::fetch_bytes::counted_bytes;
use crate::parked::fetch::Replica;
use crate::parked::{Parked, Waiting};
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::roles::partition_of;
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, Time};

/// Has followers that wait for a partition answered, because its log start moved.
pub(super) fn wake_followers(replicas: &mut Replicas, parked: &mut Parked, key: PartitionKey) {
    let topic = replicas.topics.get(&key.0);
    let Some(partition) = topic.and_then(|topic| topic.partition(key.1)) else {
        return;
    };
    for connection in &partition.watchers {
        let wait = parked.fetch_mut(*connection);
        if wait.is_some_and(|wait| wait.is_replicas()) {
            replicas.news.woken.insert(*connection);
        }
    }
}

/// Counts what partitions have more of for the fetches that wait, and wakes those that have enough.
pub(crate) fn wake_fetches(broker: &mut Broker, now: Time) {
    let mut counted_anew = BTreeSet::new();
    let news = &mut broker.replicas.news;
    for grown in news.grown.drain(..) {
        let Some(partition) = partition_of(&mut broker.replicas.topics, grown.key) else {
            continue;
        };
        let more_stable = !grown.by_followers && partition.has_stable_news();
        for connection in &partition.watchers {
            let Some(wait) = broker.parked.fetch_mut(*connection) else {
                continue;
            };
            if wait.is_replicas() != grown.by_followers {
                continue;
            }
            if wait.reads_committed() {
                if more_stable {
                    counted_anew.insert(*connection);
                }
            } else if wait.has_enough_with(grown.bytes) {
                news.woken.insert(*connection);
            }
        }
    }
    for connection in counted_anew {
        count_anew(broker, now, connection);
    }
}

/// Answers a fetch if there is enough for it by now.
fn count_anew(broker: &mut Broker, now: Time, id: ConnectionId) {
    let deadline = broker.parked.deadline_of(id);
    let Some(Waiting::Fetch(mut wait)) = broker.parked.take(id) else {
        return;
    };
    wait.asked.now = now;
    let (parts, bytes) = read_all(
        &mut broker.node,
        &mut broker.replicas,
        now,
        &wait.wanted,
        wait.limits,
        None,
    );
    let enough = bytes >= wait.limits.min_bytes
        || parts.iter().any(Part::must_tell)
        || counted_bytes(&broker.node, &broker.replicas, &wait.wanted, &parts)
            >= wait.limits.min_bytes;
    if !enough {
        return broker.parked.put(id, deadline, Waiting::Fetch(wait));
    }
    broker.replicas.stop_watching(id, &wait.watched);
    let answered = fetched(broker, &wait.asked, wait.context, &wait.wanted, parts);
    conclude(broker, &wait.asked, answered);
}

/// Reads again for a long poll that was woken, and answers it.
pub(crate) fn retry_fetch(broker: &mut Broker, now: Time, id: ConnectionId) {
    if broker.parked.fetch_mut(id).is_none() {
        return;
    }
    let Some(Waiting::Fetch(mut wait)) = broker.parked.take(id) else {
        return;
    };
    broker.replicas.stop_watching(id, &wait.watched);
    wait.asked.now = now;
    let replica = wait.replica.map(|replica| Replica {
        counts: false,
        ..replica
    });
    let (parts, _) = read_all(
        &mut broker.node,
        &mut broker.replicas,
        now,
        &wait.wanted,
        wait.limits,
        replica,
    );
    let answered = fetched(broker, &wait.asked, wait.context, &wait.wanted, parts);
    conclude(broker, &wait.asked, answered);
}
