//! The partitions a broker hosts, with their counters.
//!
//! The high watermark is what the in-sync replicas have (`replica`), with durability `batch` only what they have synced:
//! records that a consumer has seen must not vanish (H5).

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::cleaning::Cleaned;
use crate::partition_key::PartitionKey;
use klar_base::ids::{ConnectionId, LeaderEpoch, Offset, TopicId};
use klar_base::plants::{Plant, planted};
use klar_inspect::TopicSnapshot;
use klar_replica::{Follower, Leader};
use klar_state::metadata::TopicSettings;
use klar_storage::{Log, LogConfig, Opening};

/// The metadata log, where a partition is expected. No topic has this id.
pub(crate) const METADATA_LOG: PartitionKey = (TopicId::ZERO, 0);

/// What checkpoints call a log. With the topic's id, so that a topic made again under an old name is not
/// held against the old one's recovery points.
pub(super) fn log_key(topic: &str, index: impl std::fmt::Display, id: TopicId) -> String {
    format!("{topic}-{index}@{id}")
}

/// One topic this broker has partitions of.
#[derive(Debug)]
pub(crate) struct Topic {
    pub name: Arc<str>,
    pub id: TopicId,
    pub settings: TopicSettings,
    pub log_config: Arc<LogConfig>,
    /// By index, without gaps; those that other brokers host have no log.
    pub partitions: Vec<Partition>,
    /// As the last picture showed it.
    pub shown: Option<Arc<TopicSnapshot>>,
}

/// What a broker is to a partition.
#[derive(Debug)]
pub(crate) enum Role {
    Leader(Box<Leader>),
    /// Its leader by what metadata says, without a log that could be opened.
    Offline,
    Follower(Box<Follower>),
    /// A replica while nobody leads.
    Idle,
    /// Other brokers host it.
    Elsewhere,
}

impl Role {
    /// The leader epoch it was taken up in.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        match self {
            Role::Leader(leader) => Some(leader.leader_epoch()),
            Role::Follower(follower) => Some(follower.leader_epoch()),
            Role::Offline | Role::Idle | Role::Elsewhere => None,
        }
    }

    /// Whether clients are in the right place here.
    pub fn leads(&self) -> bool {
        match self {
            Role::Leader(leader) => leader.leads(),
            Role::Offline => true,
            Role::Follower(_) | Role::Idle | Role::Elsewhere => false,
        }
    }
}

/// One partition of a topic this broker knows.
#[derive(Debug)]
pub(crate) struct Partition {
    /// `None` when it could not be opened: `trouble` says why, `reopening` how to try again.
    pub log: Option<Log>,
    /// Without a log: what is known of the one on disk; `None` if none of the topic's was made yet.
    pub reopening: Option<Opening>,
    pub role: Role,
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    /// The last stable offset as readers that wait for it know it.
    pub told_stable: Offset,
    /// Bytes appended above the high watermark: they wait for a sync.
    pub held_back_bytes: usize,
    pub counters: Counters,
    pub cleaned: Cleaned,
    pub trouble: Option<String>,
    /// Long polls that wait for records here.
    pub watchers: BTreeSet<ConnectionId>,
    /// Produces and deletions that wait for replicas to follow what they did here.
    pub ack_waiters: BTreeSet<ConnectionId>,
}

/// What went through a partition since the broker started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    pub records_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl Topic {
    /// The partition with this index.
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// The partition with this index, to be changed. What a picture shows of it counts only once the topic is
    /// touched (`Shown::touch`).
    pub fn partition_mut(&mut self, index: i32) -> Option<&mut Partition> {
        self.partitions.get_mut(usize::try_from(index).ok()?)
    }
}

impl Partition {
    /// A replica that has no part yet: what is committed of its log the leader will say, or its followers.
    pub fn new(log: Log, leader_epoch: LeaderEpoch) -> Partition {
        Partition {
            high_watermark: log.log_start(),
            told_stable: log.log_start(),
            log: Some(log),
            reopening: None,
            role: Role::Idle,
            leader_epoch,
            held_back_bytes: 0,
            counters: Counters::default(),
            cleaned: Cleaned::default(),
            trouble: None,
            watchers: BTreeSet::new(),
            ack_waiters: BTreeSet::new(),
        }
    }

    /// A partition whose log cannot be opened.
    pub fn broken(
        trouble: String,
        reopening: Option<Opening>,
        leader_epoch: LeaderEpoch,
    ) -> Partition {
        Partition {
            log: None,
            reopening,
            role: Role::Idle,
            leader_epoch,
            high_watermark: Offset::ZERO,
            told_stable: Offset::ZERO,
            held_back_bytes: 0,
            counters: Counters::default(),
            cleaned: Cleaned::default(),
            trouble: Some(trouble),
            watchers: BTreeSet::new(),
            ack_waiters: BTreeSet::new(),
        }
    }

    /// A partition other brokers host.
    pub fn elsewhere(leader_epoch: LeaderEpoch) -> Partition {
        Partition {
            role: Role::Elsewhere,
            trouble: None,
            ..Partition::broken(String::new(), None, leader_epoch)
        }
    }

    /// Up to where committed records can be read: every transaction below has ended.
    pub fn last_stable(&self) -> Offset {
        let stable = |log: &Log| {
            if planted(Plant::ReadsUnstable) {
                self.high_watermark
            } else {
                log.last_stable(self.high_watermark)
            }
        };
        self.log.as_ref().map_or(self.high_watermark, stable)
    }

    /// Has a fetch wait for more records.
    pub fn watch(&mut self, connection: ConnectionId) {
        // The last stable offset may have gone back while another broker led. Reaching the old one again is news then.
        self.told_stable = self.told_stable.min(self.last_stable());
        self.watchers.insert(connection);
    }

    /// Whether the last stable offset has moved since this was last asked.
    pub fn has_stable_news(&mut self) -> bool {
        let stable = self.last_stable();
        std::mem::replace(&mut self.told_stable, stable) != stable
    }

    /// The largest epoch not after `epoch` that left records, and where it ended; of the leader's own, its log end
    /// (KIP-101). `None` without a log and of an epoch that has not begun. The log's epochs begin with their first
    /// records, so what came after the newest of them and before the leader's own ended where the log does.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let log = self.log.as_ref()?;
        let end = log.log_end();
        match epoch.cmp(&self.leader_epoch) {
            Ordering::Greater => None,
            Ordering::Equal => Some((epoch, end)),
            Ordering::Less => log.end_of_epoch(epoch).or_else(|| {
                let latest = Some(log.epochs().latest()).filter(|e| *e > LeaderEpoch::NONE);
                Some((latest.unwrap_or(epoch), end))
            }),
        }
    }

    /// Everything below is synced, as far as that is known.
    pub fn recovery_point(&self) -> Option<Offset> {
        match &self.log {
            Some(log) => Some(log.recovery_point()),
            None => self.reopening.as_ref()?.recovery_point(),
        }
    }

    /// What must hold at any moment (D5).
    pub fn check(&self) {
        let Some(log) = &self.log else {
            let elsewhere = matches!(self.role, Role::Elsewhere);
            assert!(
                elsewhere || self.trouble.is_some(),
                "a partition without a log says why"
            );
            return;
        };
        log.check();
        assert!(log.log_start() <= self.high_watermark);
        assert!(self.high_watermark <= log.log_end());
        assert!(self.last_stable() <= self.high_watermark);
        if let Role::Leader(leader) = &self.role {
            leader.check();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_last_stable_offset_that_went_back_is_news_when_it_returns() {
        let mut partition = Partition::elsewhere(LeaderEpoch(0));
        partition.high_watermark = Offset(5);
        assert!(partition.has_stable_news());
        partition.high_watermark = Offset(3);
        partition.watch(ConnectionId(1));
        assert!(!partition.has_stable_news());
        partition.high_watermark = Offset(5);
        assert!(partition.has_stable_news());
    }
}
