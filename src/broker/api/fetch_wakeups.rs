//! Fetches that wait: what wakes them, and how they are read again.
//!
//! Readers of everything are woken by bytes. Readers of committed records wait for the last stable offset, which stays
//! where it is while a transaction is open and then passes many records at once: what they can read is counted anew
//! whenever it moves.
//!
//! Differs from Apache Kafka: nothing known.

use std::collections::BTreeSet;

use klar_base::ids::{ConnectionId, Time};

use super::super::Broker;
use super::super::parked::Waiting;
use super::super::replicas::partition::PartitionKey;
use super::super::replicas::roles::partition_of;
use super::fetch::Part;
use super::replica_fetch::Replica;

impl Broker {
    /// Has followers that wait for a partition answered, because its log start moved.
    pub(super) fn wake_followers(&mut self, key: PartitionKey) {
        let topic = self.replicas.topics.get(&key.0);
        let Some(partition) = topic.and_then(|topic| topic.partition(key.1)) else {
            return;
        };
        for connection in &partition.watchers {
            let wait = self.parked.fetch_mut(*connection);
            if wait.is_some_and(|wait| wait.is_replicas()) {
                self.replicas.news.woken.insert(*connection);
            }
        }
    }

    /// Counts what partitions have more of for the fetches that wait, and wakes those that have enough.
    pub(crate) fn wake_fetches(&mut self, now: Time) {
        let mut counted_anew = BTreeSet::new();
        let news = &mut self.replicas.news;
        for grown in news.grown.drain(..) {
            let Some(partition) = partition_of(&mut self.replicas.topics, grown.key) else {
                continue;
            };
            let more_stable = !grown.by_followers && partition.has_stable_news();
            for connection in &partition.watchers {
                let Some(wait) = self.parked.fetch_mut(*connection) else {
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
            self.count_anew(now, connection);
        }
    }

    /// Answers a fetch if there is enough for it by now.
    fn count_anew(&mut self, now: Time, id: ConnectionId) {
        let deadline = self.parked.deadline_of(id);
        let Some(Waiting::Fetch(mut wait)) = self.parked.take(id) else {
            return;
        };
        wait.asked.now = now;
        let (parts, bytes) = self.read_all(now, &wait.wanted, wait.limits, None);
        let enough = bytes >= wait.limits.min_bytes
            || parts.iter().any(Part::must_tell)
            || self.counted_bytes(&wait.wanted, &parts) >= wait.limits.min_bytes;
        if !enough {
            return self.parked.put(id, deadline, Waiting::Fetch(wait));
        }
        self.stop_watching(id, &wait.watched);
        let answered = self.fetched(&wait.asked, wait.context, &wait.wanted, parts);
        self.conclude(&wait.asked, answered);
    }

    /// Reads again for a long poll that was woken, and answers it.
    pub(crate) fn retry_fetch(&mut self, now: Time, id: ConnectionId) {
        if self.parked.fetch_mut(id).is_none() {
            return;
        }
        let Some(Waiting::Fetch(mut wait)) = self.parked.take(id) else {
            return;
        };
        self.stop_watching(id, &wait.watched);
        wait.asked.now = now;
        let replica = wait.replica.map(|replica| Replica {
            counts: false,
            ..replica
        });
        let (parts, _) = self.read_all(now, &wait.wanted, wait.limits, replica);
        let answered = self.fetched(&wait.asked, wait.context, &wait.wanted, parts);
        self.conclude(&wait.asked, answered);
    }
}
