//! One share group in one partition that this broker leads: its state, and the requests that wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use klar_base::ids::{ConnectionId, LeaderEpoch, Offset, Time};
use klar_model::{Isolation, ShareGroupSettings, SharePartitionSnapshot};
use klar_protocol::ErrorCode;
use klar_state::share_partition::{SharePartition, ShareWriteToken};
use klar_state::share_state::SharePartitionKey;
use klar_storage::Log;

use super::ShareWaiterUpdate;
use super::activity::SharePartitionActivity;
use super::dead_letters::DeadLetterPhase;
use crate::coordinators::share_persister::ShareStateTicket;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::HostedPartition;

/// A partition and a group. The groups of one partition are neighbours in a map.
pub(crate) type GroupPartitionKey = (PartitionKey, Arc<str>);

#[derive(Debug)]
pub(super) struct LeaderSharePartition {
    pub group: Arc<str>,
    pub partition: PartitionKey,
    pub topic: Arc<str>,
    pub leader_epoch: LeaderEpoch,
    pub settings: Arc<ShareGroupSettings>,
    /// `None` until it is loaded.
    pub state: Option<SharePartition>,
    /// Whether the stored state must be read, for the first time or for a member that has joined.
    pub must_read: bool,
    /// Reads are numbered from 1. A member gets records once a read that was sent after it joined has succeeded.
    pub last_sent_read: u64,
    pub last_successful_read: u64,
    /// Whether a read succeeded last. A write then goes first, so that joining members cannot hold up acknowledgements.
    pub is_writes_turn: bool,
    /// The request to the share coordinator; it has a token if it writes.
    pub state_request: Option<(ShareStateTicket, Option<ShareWriteToken>)>,
    /// After a failure, the earliest time for the next request to the share coordinator.
    pub retry_at: Option<Time>,
    /// By arrival.
    pub fetch_waiters: BTreeMap<u64, ConnectionId>,
    /// With the version that each needs stored.
    pub acknowledge_waiters: BTreeSet<(u64, ConnectionId)>,
    pub dead_letter_phase: DeadLetterPhase,
    pub dead_letter_failures: u32,
    /// Its entry in `SharePartitionLeader::timers`.
    pub timer: Option<Time>,
    pub last_used: Time,
    /// An estimate from the last batch, by which reads are sized.
    pub bytes_per_record: usize,
    /// The offsets that were last counted towards a `min_bytes`, and their bytes.
    pub counted: (Range<Offset>, usize),
    pub activity: SharePartitionActivity,
    pub cached_snapshot: Option<Arc<SharePartitionSnapshot>>,
}

/// A partition and its log, if this broker leads it.
pub(super) fn check_leadership(
    replicas: &ReplicaManager,
    key: PartitionKey,
) -> Result<(&HostedPartition, &Log), ErrorCode> {
    let topic = replicas
        .topics
        .get(&key.0)
        .ok_or(ErrorCode::UnknownTopicId)?;
    let partition = topic.partition(key.1);
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !partition.role.is_leader() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let log = partition.log.as_ref().ok_or(ErrorCode::KafkaStorageError)?;
    Ok((partition, log))
}

impl LeaderSharePartition {
    pub fn new(
        node: &BrokerNode,
        now: Time,
        (partition, group): &GroupPartitionKey,
        topic: Arc<str>,
        leader_epoch: LeaderEpoch,
    ) -> LeaderSharePartition {
        LeaderSharePartition {
            group: Arc::clone(group),
            partition: *partition,
            topic,
            leader_epoch,
            settings: Arc::new(node.settings.share_group(&node.image, group)),
            state: None,
            must_read: true,
            last_sent_read: 0,
            last_successful_read: 0,
            is_writes_turn: false,
            state_request: None,
            retry_at: None,
            fetch_waiters: BTreeMap::new(),
            acknowledge_waiters: BTreeSet::new(),
            dead_letter_phase: DeadLetterPhase::Idle,
            dead_letter_failures: 0,
            timer: None,
            last_used: now,
            bytes_per_record: 0,
            counted: Default::default(),
            activity: SharePartitionActivity::default(),
            cached_snapshot: None,
        }
    }

    pub fn stored_key(&self) -> SharePartitionKey {
        SharePartitionKey {
            group: self.group.to_string(),
            topic: self.partition.0,
            partition: self.partition.1,
        }
    }

    /// Whether the state is loaded, and is known not to have been reset before this member joined.
    pub fn can_deliver_to(&self, member: &str) -> bool {
        let required_read = self.activity.required_read(member);
        self.state.as_ref().is_some_and(SharePartition::can_deliver)
            && required_read.is_some_and(|read| read <= self.last_successful_read)
    }

    /// The offset up to which the group's isolation level lets it read.
    pub fn readable_end(&self, partition: &HostedPartition) -> Offset {
        if self.settings.isolation == Isolation::ReadCommitted {
            partition.last_stable()
        } else {
            partition.high_watermark
        }
    }

    /// The offset of the first record that a fetch could acquire now.
    pub fn first_deliverable(&self, partition: &HostedPartition) -> Option<Offset> {
        let state = self.state.as_ref().filter(|state| state.can_deliver())?;
        let first = state.first_available(&self.settings)?;
        (first < self.readable_end(partition)).then_some(first)
    }

    /// Whether dropping it would lose nothing but statistics.
    pub fn is_idle(&self) -> bool {
        !self.activity.has_sessions()
            && self.fetch_waiters.is_empty()
            && self.state.as_ref().is_none_or(SharePartition::is_idle)
    }

    pub fn next_timer(&self) -> Option<Time> {
        let lock = self
            .state
            .as_ref()
            .and_then(SharePartition::next_lock_expiry);
        let dead_letter = match self.dead_letter_phase {
            DeadLetterPhase::Backoff(until) => Some(until),
            DeadLetterPhase::Idle | DeadLetterPhase::Sending => None,
        };
        [lock, dead_letter, self.retry_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Ends the wait of all acknowledgements that are not stored yet.
    pub fn fail_acknowledgements(&mut self, error: ErrorCode) -> Vec<ShareWaiterUpdate> {
        let (key, waiters) = (
            self.partition,
            std::mem::take(&mut self.acknowledge_waiters),
        );
        let fail = |(_, id)| ShareWaiterUpdate::Acknowledged(id, key, Err(error));
        waiters.into_iter().map(fail).collect()
    }
}
