//! The partition leader's side of share groups (KIP-932): each group's records in the partitions that this broker leads.
//!
//! [`SharePartitionLeader`] loads a group's state from the share coordinator at the first fetch, stores its changes, and
//! drops it when the leadership ends. What waiting requests need to know goes into `updates` and `partitions_to_wake`, which
//! `api/share_wakeups` processes before the current input is finished.
//!
//! Nobody tells a leader that a group's offsets were reset or deleted. That needs an empty group, so the leader reads the
//! stored state again whenever a member begins to fetch a partition, and delivers nothing to that member meanwhile.
//!
//! Reading order: `partition` (one group in one partition), `storing`, `requests`, `reading`, `dead_letters`, `activity`.

mod activity;
mod dead_letter_records;
mod dead_letters;
mod partition;
mod reading;
mod requests;
mod storing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use activity::ShareEventLimiters;
use dead_letters::DeadLetterSender;
use klar_base::ids::{ConnectionId, LeaderEpoch, Offset, Time};
use klar_model::SharePartitionSnapshot;
use klar_protocol::ErrorCode;
use klar_state::share_state::SharePartitionKey;
use partition::{GroupPartitionKey, LeaderSharePartition, check_leadership};

use crate::coordinators::share_persister::{SharePersister, ShareStateOwner, ShareStateTicket};
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::share_sessions::ShareSessionCache;

/// How long a share partition without members stays in memory, so that snapshots still show what happened in it.
const IDLE_RETENTION_MS: i64 = 600_000;

/// The share sessions and share partitions of a broker.
#[derive(Debug, Default)]
pub(crate) struct SharePartitionLeader {
    pub sessions: ShareSessionCache,
    partitions: BTreeMap<GroupPartitionKey, LeaderSharePartition>,
    /// The share partitions that have changed during this input.
    dirty_partitions: BTreeSet<GroupPartitionKey>,
    timers: BTreeSet<(Time, GroupPartitionKey)>,
    /// The share partitions that may have records for their waiting fetches.
    pub partitions_to_wake: BTreeSet<GroupPartitionKey>,
    pub updates: Vec<ShareWaiterUpdate>,
    /// The parked requests to look at again.
    pub requests_to_retry: BTreeSet<ConnectionId>,
    /// Whether leaderships or log start offsets may have changed.
    pub should_recheck: bool,
    /// The end of the metadata from which the groups' settings were taken.
    applied: Offset,
    last_arrival: u64,
    /// The requests of dropped share partitions. A late one could replace what the next leader has stored.
    requests_to_cancel: Vec<(SharePartitionKey, ShareStateTicket)>,
    dead_letters: DeadLetterSender,
    event_limiters: ShareEventLimiters,
    snapshots: Option<Arc<Vec<Arc<SharePartitionSnapshot>>>>,
}

/// Ends a parked request's wait in one partition.
#[derive(Debug)]
pub(crate) enum ShareWaiterUpdate {
    Acknowledged(ConnectionId, PartitionKey, Result<(), ErrorCode>),
    FetchFailed(ConnectionId, PartitionKey, ErrorCode),
}

impl SharePartitionLeader {
    /// Does the work that completed state requests, timers and changes have made due. Returns whether there was any.
    pub fn drive_share_partitions(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        persister: &mut SharePersister,
        (now, applied): (Time, Offset),
    ) -> bool {
        if std::mem::replace(&mut self.applied, applied) != applied {
            self.refresh_settings(node);
            self.should_recheck = true;
        }
        let mut has_changed =
            std::mem::take(&mut self.should_recheck) && self.recheck(replicas, now);
        for completion in persister.take_completions(ShareStateOwner::PartitionLeader) {
            self.on_state_completion(node, replicas, now, completion);
            has_changed = true;
        }
        for (key, ticket) in self.requests_to_cancel.drain(..) {
            persister.cancel(now, &key, ticket);
        }
        let due = self.timers.iter().take_while(|(at, _)| *at <= now);
        self.dirty_partitions
            .extend(due.map(|(_, key)| key.clone()));
        loop {
            while let Some(key) = self.dirty_partitions.pop_first() {
                self.update_partition(node, persister, now, key);
                has_changed = true;
            }
            self.send_dead_letters(node, replicas, now);
            if self.dirty_partitions.is_empty() {
                return has_changed;
            }
        }
    }

    /// Whether [`Self::drive_share_partitions`] must run again within this input.
    pub fn has_dirty_partitions(&self) -> bool {
        !self.dirty_partitions.is_empty()
    }

    pub fn next_share_wakeup(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Wakes the groups that wait for a partition whose high watermark has moved.
    pub fn on_new_records(&mut self, partition: PartitionKey) {
        if self.partitions.is_empty() {
            return;
        }
        let groups = self.partitions.range((partition, Arc::default())..);
        let groups = groups.take_while(|(key, _)| key.0 == partition);
        let waiting = groups.filter(|(_, share)| !share.fetch_waiters.is_empty());
        self.partitions_to_wake
            .extend(waiting.map(|(key, _)| key.clone()));
    }

    pub fn postpone_share_locks(&mut self, by_us: u64) {
        for state in self
            .partitions
            .values_mut()
            .flat_map(|share| &mut share.state)
        {
            state.postpone_locks(by_us);
        }
        let timed = self.timers.iter().map(|(_, key)| key.clone());
        self.dirty_partitions.extend(timed);
    }

    /// The loaded share partitions by group, topic and partition. Those that did not change keep their allocation.
    pub fn snapshot_share_partitions(
        &mut self,
        node: &BrokerNode,
    ) -> Arc<Vec<Arc<SharePartitionSnapshot>>> {
        let build = || {
            let all = self.partitions.values_mut();
            let mut list: Vec<_> = all
                .filter_map(|share| share.snapshot(node.config.id))
                .collect();
            list.sort_by(|a, b| {
                (&a.group, &a.topic, a.partition).cmp(&(&b.group, &b.topic, b.partition))
            });
            Arc::new(list)
        };
        Arc::clone(self.snapshots.get_or_insert_with(build))
    }

    /// Asserts the invariants. `is_parked` says whether a connection has a parked request.
    pub fn check_share_invariants(&self, is_parked: impl Fn(ConnectionId) -> bool) {
        self.sessions.check_share_session_invariants();
        assert!(self.updates.is_empty() && self.requests_to_retry.is_empty());
        for share in self.partitions.values() {
            share.state.iter().for_each(|state| state.check());
            assert!(share.fetch_waiters.values().all(|id| is_parked(*id)));
            assert!(
                share
                    .acknowledge_waiters
                    .iter()
                    .all(|(_, id)| is_parked(*id))
            );
        }
        let timed = self
            .partitions
            .values()
            .filter(|share| share.timer.is_some());
        assert_eq!(timed.count(), self.timers.len());
    }

    fn update_partition(
        &mut self,
        node: &mut BrokerNode,
        persister: &mut SharePersister,
        now: Time,
        key: GroupPartitionKey,
    ) {
        let Some(share) = self.partitions.get_mut(&key) else {
            return;
        };
        if let Some(state) = &mut share.state {
            state.expire_locks(now, &share.settings);
        }
        share.report_ended_deliveries(node, &mut self.event_limiters, now);
        share.send_state_request(persister, now);
        self.dead_letters.enqueue_if_due(now, &key, share);
        let timer = share.next_timer();
        if timer != share.timer {
            if let Some(at) = std::mem::replace(&mut share.timer, timer) {
                self.timers.remove(&(at, key.clone()));
            }
            self.timers.extend(timer.map(|at| (at, key.clone())));
        }
        (share.cached_snapshot, self.snapshots) = (None, None);
        if !share.fetch_waiters.is_empty() {
            self.partitions_to_wake.insert(key);
        }
    }

    fn refresh_settings(&mut self, node: &BrokerNode) {
        let mut by_group = BTreeMap::new();
        for (key, share) in &mut self.partitions {
            let look_up = || Arc::new(node.settings.share_group(&node.image, &key.1));
            let settings = by_group.entry(&key.1).or_insert_with(look_up);
            if share.settings != *settings {
                share.settings = Arc::clone(settings);
                self.dirty_partitions.insert(key.clone());
            }
        }
    }

    /// Follows leaderships and log start offsets, and drops what is idle. Returns whether anything was dropped.
    fn recheck(&mut self, replicas: &ReplicaManager, now: Time) -> bool {
        let mut dropped = Vec::new();
        for (key, share) in &mut self.partitions {
            let (epoch, log_start) = match check_leadership(replicas, key.0) {
                Ok((partition, log)) => (partition.leader_epoch, log.log_start()),
                Err(error) => {
                    dropped.push((key.clone(), error));
                    continue;
                }
            };
            // With the next epoch, no other broker can have led in between.
            if epoch == LeaderEpoch(share.leader_epoch.0.saturating_add(1)) {
                share.leader_epoch = epoch;
            }
            let is_kept = share.state.is_some() && now < share.last_used.plus_ms(IDLE_RETENTION_MS);
            let is_unused = !is_kept && share.is_idle();
            if epoch != share.leader_epoch || is_unused {
                dropped.push((key.clone(), ErrorCode::NotLeaderOrFollower));
            } else if let Some(state) = &mut share.state
                && state.skip_deleted(log_start)
            {
                self.dirty_partitions.insert(key.clone());
            }
        }
        for (key, error) in &dropped {
            self.drop_partition(key, *error);
        }
        !dropped.is_empty()
    }

    /// Forgets a share partition with its locks, and fails the requests that wait for it.
    fn drop_partition(&mut self, key: &GroupPartitionKey, error: ErrorCode) {
        let Some(mut share) = self.partitions.remove(key) else {
            return;
        };
        if let Some(at) = share.timer {
            self.timers.remove(&(at, key.clone()));
        }
        self.dead_letters.forget(key);
        let request = share
            .state_request
            .map(|(ticket, _)| (share.stored_key(), ticket));
        self.requests_to_cancel.extend(request);
        self.updates.extend(share.fail_acknowledgements(error));
        let fetches = share.fetch_waiters.into_values();
        let failed = fetches.map(|id| ShareWaiterUpdate::FetchFailed(id, key.0, error));
        self.updates.extend(failed);
        self.snapshots = None;
    }
}
