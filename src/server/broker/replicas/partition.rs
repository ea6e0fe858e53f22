//! The partitions a broker hosts, with their counters.
//!
//! The high watermark is what the in-sync replicas have (`replica`), with durability `batch` only what they have
//! synced: records that a consumer has seen must not vanish (H5).

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{ConnectionId, LeaderEpoch, Offset, TopicId};
use klar_base::plants::{PlantedBug, is_planted};
use klar_model::{LeaderAppends, TopicSnapshot};
use klar_protocol::ErrorCode;
use klar_replica::{PartitionFollower, PartitionLeader};
use klar_state::metadata::TopicSettings;
use klar_storage::{Log, LogConfig, LogOpenMode};

use super::cleaning::PartitionCleaningStats;
use super::unconfirmed_markers::UnconfirmedMarkers;
use crate::partition_key::PartitionKey;

/// The key that stands for the metadata log where a partition is expected. No topic has this id.
pub(crate) const METADATA_LOG: PartitionKey = (TopicId::ZERO, 0);

/// A log's name in checkpoints. It includes the topic id, so that a topic recreated under an old name is not checked
/// against the old one's recovery points.
pub(super) fn checkpoint_log_name(
    topic: &str,
    index: impl std::fmt::Display,
    id: TopicId,
) -> String {
    format!("{topic}-{index}@{id}")
}

/// One topic this broker has partitions of.
#[derive(Debug)]
pub(crate) struct HostedTopic {
    pub name: Arc<str>,
    pub id: TopicId,
    pub settings: TopicSettings,
    pub log_config: Arc<LogConfig>,
    /// By index, without gaps; those that other brokers host have no log.
    pub partitions: Vec<HostedPartition>,
    /// The topic's last snapshot.
    pub cached_snapshot: Option<Arc<TopicSnapshot>>,
}

/// This broker's role for a partition.
#[derive(Debug)]
pub enum PartitionRole {
    Leader(Box<PartitionLeader>),
    /// The leader according to the metadata, but its log could not be opened.
    Offline,
    Follower(Box<PartitionFollower>),
    /// A replica of a partition without a leader.
    Idle,
    /// This broker has no replica of the partition.
    NotHosted,
}

impl PartitionRole {
    /// The leader epoch in which the role was assumed.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        match self {
            PartitionRole::Leader(leader) => Some(leader.leader_epoch()),
            PartitionRole::Follower(follower) => Some(follower.leader_epoch()),
            PartitionRole::Offline | PartitionRole::Idle | PartitionRole::NotHosted => None,
        }
    }

    /// Whether this broker is the leader that clients should talk to.
    pub fn is_leader(&self) -> bool {
        match self {
            PartitionRole::Leader(leader) => leader.is_active(),
            PartitionRole::Offline => true,
            PartitionRole::Follower(_) | PartitionRole::Idle | PartitionRole::NotHosted => false,
        }
    }
}

/// One partition of a topic this broker knows.
#[derive(Debug)]
pub struct HostedPartition {
    /// `None` if it could not be opened; `open_error` then says why, and `reopening` how to try again.
    pub log: Option<Log>,
    /// While there is no log: what is known of the one on disk, or `None` if it was never created.
    pub reopening: Option<LogOpenMode>,
    /// Whether the log had lost its end when it was opened, and has not been in the ISR since.
    pub is_cut: bool,
    /// Whether the metadata has counted it as complete since the partition last had a leader.
    pub was_complete: bool,
    pub role: PartitionRole,
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    /// The last stable offset that waiting fetches were last notified of.
    pub notified_last_stable: Offset,
    /// Bytes appended above the high watermark: they wait for a sync.
    pub held_back_bytes: usize,
    pub counters: PartitionCounters,
    /// It outlives the role, because only the next leader's log shows which of these records are lost.
    pub leader_appends: Option<LeaderAppends>,
    pub dead_letters: DeadLetterProbe,
    pub cleaning_stats: PartitionCleaningStats,
    pub open_error: Option<String>,
    /// The delayed fetches that wait for records here.
    pub watchers: BTreeSet<ConnectionId>,
    /// The delayed produce and DeleteRecords requests that wait for this partition's replicas.
    pub ack_waiters: BTreeSet<ConnectionId>,
    pub unconfirmed_markers: UnconfirmedMarkers,
}

/// The result of the last search for dead letters, and the partition's state at that time.
#[derive(Debug, Default)]
pub(crate) struct DeadLetterProbe {
    pub log_end: Offset,
    pub records_in: u64,
    pub sample: Option<Arc<klar_model::DeadLetterSample>>,
}

/// A partition's traffic since the broker started, without replication: the cluster adds up all brokers' counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PartitionCounters {
    pub records_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl HostedTopic {
    pub fn partition(&self, index: i32) -> Option<&HostedPartition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// Mutable access to a partition. Snapshots show a change only once the topic is marked
    /// (`SnapshotChanges::mark_topic_changed`).
    pub fn partition_mut(&mut self, index: i32) -> Option<&mut HostedPartition> {
        self.partitions.get_mut(usize::try_from(index).ok()?)
    }
}

impl HostedPartition {
    /// A replica without a role yet. Its high watermark comes later, from the leader or from its followers.
    pub fn new(log: Log, leader_epoch: LeaderEpoch) -> HostedPartition {
        HostedPartition {
            high_watermark: log.log_start(),
            notified_last_stable: log.log_start(),
            log: Some(log),
            reopening: None,
            is_cut: false,
            was_complete: false,
            role: PartitionRole::Idle,
            leader_epoch,
            held_back_bytes: 0,
            counters: PartitionCounters::default(),
            leader_appends: None,
            dead_letters: DeadLetterProbe::default(),
            cleaning_stats: PartitionCleaningStats::default(),
            open_error: None,
            watchers: BTreeSet::new(),
            ack_waiters: BTreeSet::new(),
            unconfirmed_markers: UnconfirmedMarkers::default(),
        }
    }

    /// The error for a client whose read has failed.
    ///
    /// Consumers give up at CORRUPT_MESSAGE. If another replica can take over, they get an error after which they retry.
    pub fn client_read_error(&self, error: ErrorCode) -> ErrorCode {
        let is_only_replica_in_sync =
            matches!(&self.role, PartitionRole::Leader(leader) if leader.isr().count() == 1);
        if error == ErrorCode::CorruptMessage && !is_only_replica_in_sync {
            return ErrorCode::KafkaStorageError;
        }
        error
    }

    /// A partition whose log cannot be opened.
    pub fn without_log(
        open_error: String,
        reopening: Option<LogOpenMode>,
        leader_epoch: LeaderEpoch,
    ) -> HostedPartition {
        HostedPartition {
            log: None,
            reopening,
            is_cut: false,
            was_complete: false,
            role: PartitionRole::Idle,
            leader_epoch,
            high_watermark: Offset::ZERO,
            notified_last_stable: Offset::ZERO,
            held_back_bytes: 0,
            counters: PartitionCounters::default(),
            leader_appends: None,
            dead_letters: DeadLetterProbe::default(),
            cleaning_stats: PartitionCleaningStats::default(),
            open_error: Some(open_error),
            watchers: BTreeSet::new(),
            ack_waiters: BTreeSet::new(),
            unconfirmed_markers: UnconfirmedMarkers::default(),
        }
    }

    /// A partition other brokers host.
    pub fn not_hosted(leader_epoch: LeaderEpoch) -> HostedPartition {
        HostedPartition {
            role: PartitionRole::NotHosted,
            open_error: None,
            ..HostedPartition::without_log(String::new(), None, leader_epoch)
        }
    }

    /// Notes a batch that counts as written before any follower has it.
    pub(crate) fn note_weak_acks(&mut self, batch: Range<Offset>) {
        if let Some(appends) = &mut self.leader_appends {
            appends.note_weak_acks(batch);
        }
    }

    /// Up to where committed records can be read: every transaction below has ended.
    pub fn last_stable(&self) -> Offset {
        let stable = |log: &Log| {
            if is_planted(PlantedBug::ReadsUnstable) {
                self.high_watermark
            } else {
                log.last_stable(self.high_watermark)
            }
        };
        self.log.as_ref().map_or(self.high_watermark, stable)
    }

    /// Registers a delayed fetch.
    pub fn add_watcher(&mut self, connection: ConnectionId) {
        // The last stable offset may have gone back while another broker led. Reaching the old one again must then wake
        // fetches.
        self.notified_last_stable = self.notified_last_stable.min(self.last_stable());
        self.watchers.insert(connection);
    }

    /// Whether the last stable offset has moved since the last call.
    pub fn take_last_stable_change(&mut self) -> bool {
        let stable = self.last_stable();
        std::mem::replace(&mut self.notified_last_stable, stable) != stable
    }

    /// The largest epoch not after `epoch` that has records, and its end offset; for the current leader epoch, the log
    /// end (KIP-101). `None` without a log or for a future epoch. The log's epochs begin with their first records, so
    /// an epoch between the newest of them and the current one ends at the log end.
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

    /// The offset below which everything is known to be synced.
    pub fn recovery_point(&self) -> Option<Offset> {
        match &self.log {
            Some(log) => Some(log.recovery_point()),
            None => self.reopening.as_ref()?.recovery_point(),
        }
    }

    /// Asserts the partition's invariants (D5).
    pub fn check_partition_invariants(&self) {
        let Some(log) = &self.log else {
            let elsewhere = matches!(self.role, PartitionRole::NotHosted);
            assert!(
                elsewhere || self.open_error.is_some(),
                "a hosted partition without a log has an open error"
            );
            return;
        };
        log.check_invariants();
        assert!(log.log_start() <= self.high_watermark);
        assert!(self.high_watermark <= log.log_end());
        assert!(self.last_stable() <= self.high_watermark);
        if let PartitionRole::Leader(leader) = &self.role {
            leader.check();
        }
    }
}
