//! Metadata: which topics exist and where their replicas are. Differences between two answers become events.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_base::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use klar_client::admin_requests::metadata;
use klar_inspect::{
    EventKind, PartitionSnapshot, ReplicaSnapshot, ReplicaState, TopicSnapshot, is_hidden, one_line,
};
use klar_wire::ErrorCode;
use klar_wire::messages::metadata::{
    MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};

use super::brokers::MAX_BROKERS;
use super::offsets::{derive_replicas, forget_offsets};
use super::{Asking, Read, Reading, Subject, Written, broker_ids};
use crate::findings::Findings;
use crate::troubles;

/// Replicas that a picture holds: a million partitions with three each.
const MAX_REPLICAS: usize = 3_000_000;
/// Events from one answer. Further changes of partitions are counted.
const MAX_EVENTS: usize = 50;
/// The protocol reports states, not their causes.
const CAUSE: &str = "seen in the cluster's metadata";

pub fn ask_all(_: &mut Findings, asking: Asking<'_>) -> Written {
    Some(metadata(None).encode(asking.writer, asking.version))
}

/// Without any topic in view the answer still lists the brokers.
pub fn ask_followed(found: &mut Findings, asking: Asking<'_>) -> Written {
    found.listed?;
    let names: BTreeSet<&String> = found.followed.iter().chain(found.expected.keys()).collect();
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    Some(metadata(Some(&names)).encode(asking.writer, asking.version))
}

pub fn read_all(found: &mut Findings, reading: &mut Reading) -> Read {
    let mut answer = MetadataResponse::decode(&mut reading.reader, reading.version)?;
    if !found.take_metadata(&mut answer, reading) {
        return Ok(());
    }
    let names: BTreeSet<&String> = answer
        .topics
        .iter()
        .filter_map(|topic| topic.name.as_ref())
        .collect();
    let gone = found.topics.keys().filter(|name| !names.contains(name));
    for name in gone.cloned().collect::<Vec<_>>() {
        found.remove_topic(&name);
    }
    found.keep_offline_brokers();
    found.listed = Some(reading.now);
    Ok(())
}

pub fn read_followed(found: &mut Findings, reading: &mut Reading) -> Read {
    let mut answer = MetadataResponse::decode(&mut reading.reader, reading.version)?;
    let before = found.changes;
    found.take_metadata(&mut answer, reading);
    if found.changes != before {
        // What happened to these topics has probably happened to others.
        found.hurried.insert(Subject::Topics);
    }
    Ok(())
}

impl Findings {
    /// False if the answer cannot be used.
    fn take_metadata(&mut self, answer: &mut MetadataResponse, reading: &mut Reading) -> bool {
        reading.throttle_ms = answer.throttle_time_ms;
        // A broker that is starting knows no brokers yet, and no topics either.
        let is_starting = answer.brokers.is_empty();
        let code = if is_starting {
            ErrorCode::LeaderNotAvailable.code()
        } else {
            answer.error_code
        };
        if reading.fails(code) || !self.admit(answer) {
            return false;
        }
        let before = self.changes;
        self.controller = Some(BrokerId(answer.controller_id)).filter(|id| id.0 >= 0);
        self.take_brokers(&answer.brokers);
        let listed: BTreeSet<i32> = answer.brokers.iter().map(|broker| broker.node_id).collect();
        let topics = answer.topics.iter_mut();
        let count: u64 = topics.map(|topic| self.take_topic(topic, &listed)).sum();
        if count > 0 {
            self.events.push(EventKind::MorePartitionsChanged {
                count,
                cause: CAUSE.into(),
            });
        }
        if self.changes != before {
            self.hurried.extend([Subject::Ends, Subject::Moves]);
            self.follow(reading.now);
            self.move_lanes();
        }
        true
    }

    /// Ends the survey if the answer is from another cluster, or too large.
    fn admit(&mut self, answer: &MetadataResponse) -> bool {
        let id = one_line(answer.cluster_id.as_deref().unwrap_or_default());
        let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        let replicas = partitions
            .map(|partition| partition.replica_nodes.len().max(1))
            .sum();
        if self.listed.is_some() && self.cluster_id != id {
            self.refusal = Some(troubles::another_cluster(&self.cluster_id, &id));
        } else if answer.brokers.len() > MAX_BROKERS {
            self.refusal = Some(troubles::too_large(
                "brokers",
                answer.brokers.len(),
                MAX_BROKERS,
            ));
        } else if replicas > MAX_REPLICAS {
            self.refusal = Some(troubles::too_large("replicas", replicas, MAX_REPLICAS));
        } else {
            self.cluster_id = id.into();
        }
        self.refusal.is_none()
    }

    /// Returns how many partitions changed without room for their events.
    fn take_topic(&mut self, topic: &mut MetadataResponseTopic, listed: &BTreeSet<i32>) -> u64 {
        // Kafka allows no such names, and views draw topics' names as they are.
        let Some(name) = topic.name.clone().filter(|name| !name.contains(is_hidden)) else {
            return 0;
        };
        if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            self.remove_topic(&name);
        }
        if topic.error_code != 0 || topic.partitions.is_empty() {
            return 0;
        }
        topic
            .partitions
            .sort_by_key(|partition| partition.partition_index);
        let known = self.make_room(&name, topic);
        let mut unreported = 0;
        for (at, reported) in topic.partitions.iter().enumerate() {
            let shown = self.topics.get_mut(&name).expect("it was just added");
            let before = &shown.partitions[at];
            // The broker that answered lags behind the one that answered before.
            let is_older =
                topic.topic_id != TopicId::ZERO && reported.leader_epoch < before.leader_epoch.0;
            if is_older
                || reported.partition_index != before.index.0
                || is_placed(before, reported, listed)
            {
                continue;
            }
            let after = placed(before, reported, listed);
            if at < known && self.events.len() < MAX_EVENTS {
                self.events.extend(events(&name, before, &after));
            } else if at < known {
                unreported += 1;
            }
            let shown = Arc::make_mut(shown);
            shown.partitions[at] = after;
            shown.replication_factor = replication_factor(shown);
            self.changes += 1;
        }
        unreported
    }

    /// Adds the topic or the partitions that it lacks. Returns how many partitions were known.
    fn make_room(&mut self, name: &str, topic: &MetadataResponseTopic) -> usize {
        let count = topic.partitions.len();
        let is_another = |known: &Arc<TopicSnapshot>| {
            known.id != topic.topic_id
                || known.id == TopicId::ZERO && known.partitions.len() > count
        };
        if self.topics.get(name).is_some_and(is_another) {
            self.remove_topic(name);
        }
        let known = self
            .topics
            .get(name)
            .map_or(0, |known| known.partitions.len());
        if known >= count {
            return known;
        }
        let shown = Arc::make_mut(self.topics.entry(name.to_owned()).or_default());
        (shown.name, shown.id, shown.internal) =
            (name.to_owned(), topic.topic_id, topic.is_internal);
        let (from, to) = (known as i32, count as i32);
        shown.partitions.extend((from..to).map(unplaced));
        let (topic, cause) = (name.to_owned(), CAUSE.to_owned());
        self.note(match from {
            0 => EventKind::TopicCreated {
                topic,
                partitions: to,
                cause,
            },
            _ => EventKind::PartitionsAdded {
                topic,
                from,
                to,
                cause,
            },
        });
        known
    }

    fn remove_topic(&mut self, name: &str) {
        if self.topics.remove(name).is_some() {
            self.details.remove(name);
            self.followed.remove(name);
            self.records.forget(name);
            self.note(EventKind::TopicDeleted {
                topic: name.to_owned(),
                cause: CAUSE.into(),
            });
        }
    }

    /// Counts a change. The first list of topics is no event.
    pub(super) fn note(&mut self, event: EventKind) {
        self.changes += 1;
        if self.listed.is_some() && self.events.len() < MAX_EVENTS {
            self.events.push(event);
        }
    }
}

/// As `kafka-topics` has it: the replicas of the first partition, without those that a reassignment adds.
pub(super) fn replication_factor(topic: &TopicSnapshot) -> i16 {
    let count = topic.partitions.first().map_or(0, |first| {
        first.replicas.len().saturating_sub(first.adding.len())
    });
    i16::try_from(count).unwrap_or(i16::MAX)
}

fn unplaced(index: i32) -> PartitionSnapshot {
    let mut partition = PartitionSnapshot {
        index: PartitionIndex(index),
        leader_epoch: LeaderEpoch::NONE,
        partition_epoch: -1,
        max_timestamp_ms: -1,
        ..PartitionSnapshot::default()
    };
    forget_offsets(&mut partition);
    partition
}

fn state_of(
    replica: i32,
    reported: &MetadataResponsePartition,
    listed: &BTreeSet<i32>,
) -> ReplicaState {
    if !listed.contains(&replica) {
        ReplicaState::Offline
    } else if reported.offline_replicas.contains(&replica) {
        ReplicaState::Failed
    } else if replica == reported.leader_id {
        ReplicaState::Leader
    } else {
        ReplicaState::Follower
    }
}

/// Whether the answer says nothing new. It allocates nothing, because that holds for nearly every partition.
fn is_placed(
    known: &PartitionSnapshot,
    reported: &MetadataResponsePartition,
    listed: &BTreeSet<i32>,
) -> bool {
    let replicas = reported
        .replica_nodes
        .iter()
        .map(|id| (*id, state_of(*id, reported, listed)));
    known.leader.map_or(-1, |id| id.0) == reported.leader_id.max(-1)
        && known.leader_epoch.0 == reported.leader_epoch
        && known.isr.iter().map(|id| &id.0).eq(&reported.isr_nodes)
        && known
            .replicas
            .iter()
            .map(|replica| (replica.broker.0, replica.state))
            .eq(replicas)
}

fn placed(
    known: &PartitionSnapshot,
    reported: &MetadataResponsePartition,
    listed: &BTreeSet<i32>,
) -> PartitionSnapshot {
    let replica = |id: &i32| ReplicaSnapshot {
        size: known
            .replica(BrokerId(*id))
            .and_then(|replica| replica.size),
        in_sync: reported.isr_nodes.contains(id),
        in_maximal_isr: reported.isr_nodes.contains(id),
        state: state_of(*id, reported, listed),
        ..ReplicaSnapshot::unknown(BrokerId(*id))
    };
    let mut partition = PartitionSnapshot {
        leader: Some(BrokerId(reported.leader_id)).filter(|id| id.0 >= 0),
        leader_epoch: LeaderEpoch(reported.leader_epoch),
        replicas: reported.replica_nodes.iter().map(replica).collect(),
        isr: broker_ids(&reported.isr_nodes),
        ..known.clone()
    };
    derive_replicas(&mut partition);
    partition
}

fn events(
    topic: &str,
    before: &PartitionSnapshot,
    after: &PartitionSnapshot,
) -> impl Iterator<Item = EventKind> {
    let elected = (before.leader != after.leader).then(|| EventKind::LeaderElected {
        topic: topic.to_owned(),
        partition: after.index,
        from: before.leader,
        to: after.leader,
        epoch: after.leader_epoch,
        unclean: false,
        cause: CAUSE.into(),
    });
    let is_same = BTreeSet::from_iter(&before.isr) == BTreeSet::from_iter(&after.isr);
    let changed = (!is_same).then(|| EventKind::IsrChanged {
        topic: topic.to_owned(),
        partition: after.index,
        from: before.isr.clone(),
        to: after.isr.clone(),
        cause: CAUSE.into(),
    });
    elected.into_iter().chain(changed)
}
