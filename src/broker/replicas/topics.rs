//! Updates this broker's topics, their settings and their logs from the metadata that `controller` applied.
//!
//! A partition whose directory cannot be created exists all the same, because the decision stands; it reports why it
//! has no log.

use std::path::Path;
use std::sync::Arc;

use super::Replicas;
use super::partition::{Partition, Role, Topic, log_key};
use crate::node::Node;
use crate::partition_key::PartitionKey;
use klar_base::ids::{Offset, PartitionIndex, Time, TopicId};
use klar_inspect::{Durability, EventKind};
use klar_state::metadata::decide::is_internal;
use klar_state::metadata::{Resource, TopicSettings};
use klar_storage::{
    Compaction, Log, LogConfig, Opening, Recovered, StorageError, TimestampType, owner_of,
    set_aside,
};

/// Bytes a batch of an internal topic may have, whatever max.message.bytes says: what belongs together is one batch, and
/// coordinators limit what clients may have them write.
const MAX_STATE_BATCH_BYTES: u32 = 64 * 1024 * 1024;

/// What opening logs took.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub logs: u32,
    pub checked_bytes: u64,
    pub cut_bytes: u64,
}

impl Tally {
    pub fn add(&mut self, recovered: &Recovered) {
        self.logs += 1;
        self.checked_bytes += recovered.checked_bytes;
        self.cut_bytes += recovered.cut_bytes;
    }
}

impl Replicas {
    /// Reports a new topic, or one that got more partitions.
    pub(crate) fn note_growth(&mut self, node: &mut Node, id: TopicId, added: usize, cause: &str) {
        let Some(topic) = self.topics.get(&id) else {
            return;
        };
        let count = |n: usize| i32::try_from(n).unwrap_or(i32::MAX);
        let (topic, to) = (topic.name.to_string(), count(topic.partitions.len()));
        let (from, cause) = (to - count(added), cause.to_owned());
        node.note(if from <= 0 {
            EventKind::TopicCreated {
                topic,
                partitions: to,
                cause,
            }
        } else {
            EventKind::PartitionsAdded {
                topic,
                from,
                to,
                cause,
            }
        });
    }

    /// Makes this broker's side of a topic, without partitions.
    pub(crate) fn add_topic(&mut self, node: &Node, id: TopicId) {
        let Some(image) = node.image.topic(id) else {
            return;
        };
        let settings = node.settings.topic(&node.image, &image.configs);
        let topic = Topic {
            name: Arc::from(image.name.as_str()),
            id,
            log_config: self.shared_config(node, &image.name, &settings),
            settings,
            partitions: Vec::new(),
            shown: None,
        };
        self.topics.insert(id, topic);
        self.unshown.list = true;
    }

    /// Opens or makes a partition's log.
    pub(super) fn opened_partition(
        &mut self,
        node: &mut Node,
        now: Time,
        id: TopicId,
        index: PartitionIndex,
        opening: Option<Opening>,
    ) -> Option<(Partition, Option<Recovered>)> {
        let image = node.image.topic(id)?.partition(index)?;
        let leader_epoch = image.leader_epoch;
        let dir = node.partition_dir(id, index)?;
        let topic = self.topics.get(&id)?;
        let name = log_key(&topic.name, index, id);
        let config = Arc::clone(&topic.log_config);
        let again = opening.as_ref().map(Opening::again);
        let (partition, recovered) =
            match self.open_log(node, now, &dir, (id, &name), config, opening) {
                Ok((log, recovered)) => (Partition::new(log, leader_epoch), Some(recovered)),
                Err(error) => {
                    let (path, cause) = (dir.display().to_string(), error.to_string());
                    node.note(EventKind::StorageFailed {
                        path,
                        cause: cause.clone(),
                    });
                    (Partition::broken(cause, again, leader_epoch), None)
                }
            };
        Some((partition, recovered))
    }

    /// Tries again to open the log of a partition that has none.
    pub(super) fn reopen_partition(&mut self, node: &mut Node, now: Time, key: PartitionKey) {
        let index = PartitionIndex(key.1);
        let (Some(dir), Some(topic)) = (node.partition_dir(key.0, index), self.topics.get(&key.0))
        else {
            return;
        };
        let elsewhere = |partition: &Partition| matches!(partition.role, Role::Elsewhere);
        if topic.partition(key.1).is_none_or(elsewhere) {
            return;
        }
        let (name, config) = (topic.name.to_string(), Arc::clone(&topic.log_config));
        let opening = topic.partition(key.1).and_then(|p| p.reopening.clone());
        let key_name = log_key(&name, index, key.0);
        let opened = self.open_log(node, now, &dir, (key.0, &key_name), config, opening);
        let Some(partition) = self.partition_mut(key) else {
            return;
        };
        match opened {
            Ok((log, recovered)) => {
                *partition = Partition {
                    counters: partition.counters,
                    watchers: std::mem::take(&mut partition.watchers),
                    ..Partition::new(log, partition.leader_epoch)
                };
                self.align_partition(node, now, key);
                let path = dir.display().to_string();
                node.note(EventKind::StorageHealed { path });
                self.note_recovery(node, &name, key, recovered);
                self.take_log_notes(node, now, key);
                self.flushes.note_dirty(now, key);
                self.news.leaders = true;
            }
            Err(error) => partition.trouble = Some(error.to_string()),
        }
    }

    /// Opens the log that checkpoints name so; without an `opening` it is a new one, and what else is in its directory
    /// is not its own. Nor are the records of a topic of the same name that was deleted while this broker was not there.
    fn open_log(
        &mut self,
        node: &mut Node,
        now: Time,
        dir: &Path,
        (topic, name): (TopicId, &str),
        config: Arc<LogConfig>,
        opening: Option<Opening>,
    ) -> Result<(Log, Recovered), StorageError> {
        self.deletions.check_free(dir)?;
        let owner = owner_of(&mut *node.disk, dir)?;
        let others = owner.filter(|owner| *owner != topic);
        if opening.is_none() || others.is_some() {
            let why = match others {
                Some(id) => format!("it held another topic of that name, {id}"),
                None => "it held files although its partition is new".to_owned(),
            };
            set_dir_aside(node, dir, &why)?;
        }
        let opening = opening.filter(|_| others.is_none());
        let new = Opening::Unclean {
            recovery_point: Offset::ZERO,
        };
        let crashed = !matches!(opening, None | Some(Opening::Clean(_)));
        let opening = opening.unwrap_or(new);
        let (mut log, recovered) = Log::open(&mut *node.disk, dir, config, now, opening)?;
        log.set_owner(topic, owner == Some(topic));
        // A replica that came back begins anew, and a log may have lost what was synced.
        let end = log.recovery_point();
        node.dir.lower_recovery_point(&mut *node.disk, name, end)?;
        if crashed && node.config.durability == Durability::Batch {
            // A crash leaves bytes that were written and never synced: they are below the high watermark now.
            log.sync_now(&mut *node.disk)?;
        }
        Ok((log, recovered))
    }

    /// Removes a topic, and reports that if there is a `cause`. `unsynced`: where the deletion ends in the metadata
    /// log, while a power loss may take it back.
    pub(crate) fn remove_topic(
        &mut self,
        node: &mut Node,
        (id, name): (TopicId, &str),
        cause: Option<&str>,
        unsynced: Option<Offset>,
    ) {
        let Some(topic) = self.topics.remove(&id) else {
            return;
        };
        self.unshown.list = true;
        self.news.leaders = true;
        for (index, partition) in (0..).zip(topic.partitions) {
            self.news.woken.extend(&partition.watchers);
            if matches!(partition.role, Role::Elsewhere) {
                continue;
            }
            self.deletions
                .delete_partition(node, id, name, index, partition, unsynced);
        }
        if let Some(cause) = cause {
            node.note(EventKind::TopicDeleted {
                topic: name.to_owned(),
                cause: cause.to_owned(),
            });
        }
    }

    /// Puts changed configurations in force.
    pub(crate) fn apply_settings(&mut self, node: &Node, now: Time, resource: &Resource) {
        let ids: Vec<TopicId> = match resource {
            Resource::Topic(name) => node
                .image
                .topic_named(name)
                .map(|t| t.id)
                .into_iter()
                .collect(),
            Resource::Broker(_) => self.topics.keys().copied().collect(),
            Resource::Group(_) | Resource::ClientMetrics(_) => Vec::new(),
        };
        let mut moved = Vec::new();
        for id in ids {
            let Some(image) = node.image.topic(id) else {
                continue;
            };
            let settings = node.settings.topic(&node.image, &image.configs);
            let config = self.shared_config(node, &image.name, &settings);
            let Some(topic) = self.topics.get_mut(&id) else {
                continue;
            };
            let min_insync = settings.min_insync_replicas as usize;
            for (index, partition) in (0..).zip(&mut topic.partitions) {
                if let Some(log) = &mut partition.log {
                    log.set_config(Arc::clone(&config));
                }
                if let Role::Leader(leader) = &mut partition.role
                    && leader.set_min_insync(now, min_insync)
                {
                    moved.push((id, index));
                }
            }
            topic.settings = settings;
            topic.log_config = config;
            topic.shown = None;
        }
        for key in moved {
            self.take_leaders_high_watermark(key);
        }
        self.unshown.list = true;
        self.news.leaders = true;
    }

    /// A log configuration for these settings, the same allocation for topics that agree.
    fn shared_config(&self, node: &Node, name: &str, settings: &TopicSettings) -> Arc<LogConfig> {
        if is_internal(name) {
            return Arc::new(LogConfig {
                max_message_bytes: MAX_STATE_BATCH_BYTES,
                ..self.log_config(node, settings)
            });
        }
        let agrees = |topic: &&Topic| topic.settings == *settings && !is_internal(&topic.name);
        // Most topics use the defaults, so one of the first usually agrees.
        match self.topics.values().take(16).find(agrees) {
            Some(topic) => Arc::clone(&topic.log_config),
            None => Arc::new(self.log_config(node, settings)),
        }
    }

    fn log_config(&self, node: &Node, settings: &TopicSettings) -> LogConfig {
        let expiration = node.number("producer.id.expiration.ms");
        let unlimited = (-1, -1);
        let (retention_ms, retention_bytes) = if settings.delete {
            (
                settings.retention_ms.unwrap_or(-1),
                settings
                    .retention_bytes
                    .map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
            )
        } else {
            unlimited
        };
        LogConfig {
            segment_bytes: settings.segment_bytes,
            segment_index_bytes: settings.segment_index_bytes,
            segment_ms: if settings.compact {
                // What waits in the active segment cannot be cleaned.
                settings.segment_ms.min(settings.max_compaction_lag_ms)
            } else {
                settings.segment_ms
            },
            index_interval_bytes: settings.index_interval_bytes,
            max_message_bytes: settings.max_message_bytes,
            timestamp_type: if settings.log_append_time {
                TimestampType::LogAppendTime
            } else {
                TimestampType::CreateTime
            },
            retention_ms,
            retention_bytes,
            compaction: settings.compact.then_some(Compaction {
                min_dirty_ratio: settings.min_cleanable_dirty_ratio,
                min_lag_ms: settings.min_compaction_lag_ms,
                max_lag_ms: settings.max_compaction_lag_ms,
                delete_retention_ms: settings.delete_retention_ms,
            }),
            producer_expiration_ms: expiration,
            tail_budget: self.tail_budget.clone(),
            ..LogConfig::default()
        }
    }

    /// Reports a log that had to be cut when it was opened.
    pub(super) fn note_recovery(
        &mut self,
        node: &mut Node,
        name: &str,
        key: (TopicId, i32),
        recovered: Recovered,
    ) {
        let log_end = self
            .partition(key)
            .and_then(|p| p.log.as_ref())
            .map(|log| log.log_end());
        if recovered.cut_bytes > 0 {
            node.note(EventKind::LogRecovered {
                topic: name.to_owned(),
                partition: PartitionIndex(key.1),
                log_end: log_end.unwrap_or_default(),
                cut_bytes: recovered.cut_bytes,
                cause: recovered.cut_cause,
            });
        }
    }
}

fn set_dir_aside(node: &mut Node, dir: &Path, why: &str) -> Result<(), StorageError> {
    if let Some(aside) = set_aside(&mut *node.disk, dir)? {
        let cause = format!("{why}; set aside as {}", aside.display());
        let path = dir.display().to_string();
        node.note(EventKind::StorageFailed { path, cause });
    }
    Ok(())
}
