//! Unreliable replicas: their log is damaged below the synced offset, or a sync failed.
//!
//! The broker asks the controller to take the replica out of ISR and ELR (AssignReplicasToDirs with the lost directory),
//! and fetches nothing for the partition meanwhile. It waits until the metadata shows that, with another leader and a
//! leader epoch that began since: from then on no leader counts its earlier fetches. It then sets a damaged copy aside and
//! fetches everything again. After a failed sync it truncates the log to what was synced and fetches the rest, because an
//! operating system may show dropped pages as written. If no other replica is in sync, the controller changes nothing: the
//! replica keeps leading, answers CORRUPT_MESSAGE for damaged offsets and serves the rest.

use super::Replicas;
use super::partition::{Role, log_key};
use super::roles::partition_of;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::peers::Purpose;
use klar_base::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionIndex, Time, TopicId};
use klar_base::plants::{Plant, planted};
use klar_inspect::EventKind;
use klar_storage::{Log, Opening, Unsound, set_damaged_aside};
use klar_wire::messages::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, DirectoryData, PartitionData, TopicData,
};

/// The id that stands for a log directory that is lost, by Kafka's convention.
pub(crate) const LOST_DIRECTORY: TopicId =
    TopicId([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
const VERSION: i16 = 0;
/// Milliseconds before the controller is asked again: at first, and at most.
const RETRY_MS: (i64, i64) = (500, 10_000);
/// Milliseconds between giving up the same replica twice: a disk that stays broken must not cost the others a leader
/// epoch a second.
const PAUSE_MS: i64 = 10_000;
/// Replicas reported in one request.
const MOST_AT_ONCE: usize = 1_000;

/// A replica that is not to be relied on.
#[derive(Debug)]
pub(crate) struct Lost {
    /// The leader epoch it was found in, once metadata knows this incarnation: in later epochs nothing was fetched for
    /// it, by this incarnation or the one before.
    found_in: Option<LeaderEpoch>,
    /// The controller is to count it out from this moment on.
    due: Time,
    /// Somebody else could take over.
    others: bool,
    /// The controller was asked and has not answered.
    asked: bool,
    /// The pause before it is asked once more, milliseconds.
    wait_ms: i64,
}

/// Reports lost replicas to a controller on another broker.
pub(crate) fn send_assign_replicas(
    node: &mut Node,
    now: Time,
    controller: BrokerId,
    epoch: BrokerEpoch,
    keys: Vec<PartitionKey>,
) {
    let request = AssignReplicasToDirsRequest {
        broker_id: node.config.id.0,
        broker_epoch: epoch.0,
        directories: vec![DirectoryData {
            id: LOST_DIRECTORY,
            topics: by_topic(&keys),
        }],
    };
    node.ask(now, controller, VERSION, Purpose::Lost(keys), |writer| {
        request.encode(writer, VERSION)
    });
}

impl Replicas {
    /// The lost replicas that are due to be reported to the controller. They count as reported from now on.
    pub(crate) fn take_due_lost(&mut self, now: Time) -> Vec<PartitionKey> {
        let due = self.lost.iter_mut();
        let due = due.filter(|(_, lost)| lost.wants_out() && lost.due <= now);
        let keys = due.take(MOST_AT_ONCE).map(|(key, lost)| {
            lost.asked = true;
            *key
        });
        keys.collect()
    }

    /// A log turned out not to be sound, or might.
    pub(crate) fn suspect(&mut self, now: Time, key: PartitionKey) {
        let partition = partition_of(&mut self.topics, key);
        let log = partition.and_then(|partition| partition.log.as_ref());
        if log.and_then(|log| log.unsound()).is_none() || planted(Plant::KeepsDamaged) {
            return;
        }
        let before = self.renewed.get(&key);
        let due = before.map_or(now, |at| now.max(at.plus_ms(PAUSE_MS)));
        self.lost.entry(key).or_insert(Lost {
            found_in: None,
            due,
            others: false,
            asked: false,
            wait_ms: RETRY_MS.0,
        });
        self.touched.insert(key);
    }

    /// Metadata may know this incarnation by now.
    pub(crate) fn touch_lost(&mut self) {
        self.touched.extend(self.lost.keys());
    }

    /// Continues to recover a replica that is not sound. Returns whether records may be fetched for it.
    pub(super) fn look_after_soundness(
        &mut self,
        node: &mut Node,
        now: Time,
        key: PartitionKey,
    ) -> bool {
        let me = node.config.id;
        let Some(lost) = self.lost.get_mut(&key) else {
            return true;
        };
        let log = partition_of(&mut self.topics, key).and_then(|p| p.log.as_ref());
        if log.and_then(|log| log.unsound()).is_none() {
            // Its records moved away, or what was damaged is deleted by now.
            self.lost.remove(&key);
            return true;
        }
        let image = node.image.topic(key.0);
        let Some(image) = image.and_then(|t| t.partition(PartitionIndex(key.1))) else {
            return false;
        };
        let known = node.image.broker(me).map(|broker| broker.epoch);
        if known.is_none() || known != node.epoch {
            return false;
        }
        let found_in = *lost.found_in.get_or_insert(image.leader_epoch);
        lost.others = image.isr.iter().any(|member| *member != me);
        let counted = image.isr.contains(&me) || image.elr.contains(&me);
        let given_up = !counted && image.leader_epoch > found_in;
        let led = image.leader.is_some_and(|leader| leader != me);
        if led && given_up {
            self.renew(node, now, key);
            return true;
        }
        false
    }

    /// Gives a replica up that nobody counts, and begins it anew.
    fn renew(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let index = PartitionIndex(key.1);
        let Some(dir) = node.partition_dir(key.0, index) else {
            return;
        };
        let Some(partition) = partition_of(&mut self.topics, key) else {
            return;
        };
        let Some(log) = partition.log.take() else {
            return;
        };
        partition.role = Role::Idle;
        self.lost.remove(&key);
        self.renewed.insert(key, now);
        self.flushes.disown(key);
        let cause = log.trouble().unwrap_or_default();
        let kept = match log.unsound() {
            Some(Unsound::SyncFailed) => self.keep_synced(node, key, &log),
            _ => None,
        };
        drop(log);
        let name = format!("{}-{index}", key.0);
        let aside = match kept {
            Some(_) => Ok(None),
            None => set_damaged_aside(&mut *node.disk, &dir, &name),
        };
        match aside {
            Ok(aside) => {
                let topic = self.topics.get(&key.0).map(|topic| topic.name.to_string());
                node.note(EventKind::ReplicaRenewed {
                    topic: topic.unwrap_or_default(),
                    partition: index,
                    aside: aside.map(|path| path.display().to_string()),
                    cause,
                });
            }
            Err(error) => {
                let (path, cause) = (dir.display().to_string(), error.to_string());
                node.note(EventKind::StorageFailed { path, cause });
            }
        }
        // What could not be moved is set aside here, or tried again later.
        self.put_replica(node, now, key, kept);
        self.align_partition(node, now, key);
    }

    /// How to open a log again of which a sync failed; `None` where no checkpoint can be kept from promising more.
    fn keep_synced(&mut self, node: &mut Node, key: PartitionKey, log: &Log) -> Option<Opening> {
        let recovery_point = log.recovery_point();
        let name = log_key(&self.topics.get(&key.0)?.name, key.1, key.0);
        let end = log.whole_segments_end(recovery_point);
        let lowered = node.dir.lower_recovery_point(&mut *node.disk, &name, end);
        lowered.ok()?;
        Some(Opening::SyncFailed { recovery_point })
    }

    /// The controller has answered, or never will. The metadata shows the outcome.
    pub(crate) fn on_lost_told(&mut self, now: Time, keys: &[PartitionKey]) {
        for key in keys {
            if let Some(lost) = self.lost.get_mut(key) {
                lost.asked = false;
                lost.due = now.plus_ms(lost.wait_ms);
                lost.wait_ms = RETRY_MS.1.min(2 * lost.wait_ms);
            }
        }
    }

    /// When to report lost replicas to the controller.
    pub(crate) fn lost_replicas_due(&self, node: &Node) -> Option<Time> {
        node.epoch?;
        let lost = self.lost.values().filter(|lost| lost.wants_out());
        lost.map(|lost| lost.due).min()
    }
}

impl Lost {
    /// Whether the controller is to be asked once it is due.
    fn wants_out(&self) -> bool {
        self.others && !self.asked && self.found_in.is_some()
    }
}

fn by_topic(keys: &[PartitionKey]) -> Vec<TopicData> {
    let mut topics: Vec<TopicData> = Vec::new();
    for (topic_id, partition_index) in keys.iter().copied() {
        if topics.last().is_none_or(|topic| topic.topic_id != topic_id) {
            let partitions = Vec::new();
            topics.push(TopicData {
                topic_id,
                partitions,
            });
        }
        let topic = topics.last_mut().expect("there is one by now");
        topic.partitions.push(PartitionData { partition_index });
    }
    topics
}
