//! The partition leader's side of share groups (KIP-932): each group's records in the partitions that this broker leads.
//!
//! [`SharePartitionLeader`] loads a group's state from the share coordinator at the first fetch, stores its changes, and
//! drops it when the leadership ends. What waiting requests need to know goes into `updates` and `woken`, which
//! `api/share_wakeups` processes before the current input is finished.
//!
//! Nobody tells a leader that a group's offsets were reset or deleted. That needs an empty group, so the leader reads the
//! stored state again whenever a member begins to fetch a partition, and delivers nothing meanwhile.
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
use klar_inspect::SharePartitionSnapshot;
use klar_wire::ErrorCode;
use partition::{GroupPartitionKey, LedSharePartition, check_leadership};

use crate::coordinators::share_persister::{SharePersister, ShareStateOwner};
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
    partitions: BTreeMap<GroupPartitionKey, LedSharePartition>,
    /// The share partitions that have changed during this input.
    touched: BTreeSet<GroupPartitionKey>,
    timers: BTreeSet<(Time, GroupPartitionKey)>,
    /// The share partitions that may have records for their waiting fetches.
    pub woken: BTreeSet<GroupPartitionKey>,
    pub updates: Vec<ShareWaiterUpdate>,
    /// The parked requests to look at again.
    pub ready: BTreeSet<ConnectionId>,
    /// Whether leaderships or log start offsets may have changed.
    pub should_recheck: bool,
    /// The end of the metadata from which the groups' settings were taken.
    applied: Offset,
    last_arrival: u64,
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
        let due = self.timers.iter().take_while(|(at, _)| *at <= now);
        self.touched.extend(due.map(|(_, key)| key.clone()));
        loop {
            while let Some(key) = self.touched.pop_first() {
                self.update_partition(node, persister, now, key);
                has_changed = true;
            }
            self.send_dead_letters(node, replicas, now);
            if self.touched.is_empty() {
                return has_changed;
            }
        }
    }

    /// Whether [`Self::drive_share_partitions`] must run again within this input.
    pub fn has_touched_partitions(&self) -> bool {
        !self.touched.is_empty()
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
        let waiting = groups.filter(|(_, led)| !led.fetch_waiters.is_empty());
        self.woken.extend(waiting.map(|(key, _)| key.clone()));
    }

    pub fn postpone_share_locks(&mut self, by_us: u64) {
        for state in self.partitions.values_mut().flat_map(|led| &mut led.state) {
            state.postpone_locks(by_us);
        }
        let timed = self.timers.iter().map(|(_, key)| key.clone());
        self.touched.extend(timed);
    }

    /// The loaded share partitions by group, topic and partition. Those that did not change keep their allocation.
    pub fn snapshot_share_partitions(
        &mut self,
        node: &BrokerNode,
    ) -> Arc<Vec<Arc<SharePartitionSnapshot>>> {
        let build = || {
            let all = self.partitions.values_mut();
            let mut list: Vec<_> = all.filter_map(|led| led.snapshot(node.config.id)).collect();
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
        assert!(self.updates.is_empty() && self.ready.is_empty());
        for led in self.partitions.values() {
            led.state.iter().for_each(|state| state.check());
            assert!(led.fetch_waiters.values().all(|id| is_parked(*id)));
            assert!(led.acknowledge_waiters.iter().all(|(_, id)| is_parked(*id)));
        }
        let timed = self.partitions.values().filter(|led| led.timer.is_some());
        assert_eq!(timed.count(), self.timers.len());
    }

    fn update_partition(
        &mut self,
        node: &mut BrokerNode,
        persister: &mut SharePersister,
        now: Time,
        key: GroupPartitionKey,
    ) {
        let Some(led) = self.partitions.get_mut(&key) else {
            return;
        };
        if let Some(state) = &mut led.state {
            state.expire_locks(now, &led.settings);
        }
        led.report_ended_deliveries(node, &mut self.event_limiters, now);
        led.send_state_request(persister, now);
        self.dead_letters.enqueue_if_due(now, &key, led);
        let timer = led.next_timer();
        if timer != led.timer {
            if let Some(at) = std::mem::replace(&mut led.timer, timer) {
                self.timers.remove(&(at, key.clone()));
            }
            self.timers.extend(timer.map(|at| (at, key.clone())));
        }
        (led.cached_snapshot, self.snapshots) = (None, None);
        if !led.fetch_waiters.is_empty() {
            self.woken.insert(key);
        }
    }

    fn refresh_settings(&mut self, node: &BrokerNode) {
        let mut by_group = BTreeMap::new();
        for (key, led) in &mut self.partitions {
            let look_up = || Arc::new(node.settings.share_group(&node.image, &key.1));
            let settings = by_group.entry(&key.1).or_insert_with(look_up);
            if led.settings != *settings {
                led.settings = Arc::clone(settings);
                self.touched.insert(key.clone());
            }
        }
    }

    /// Follows leaderships and log start offsets, and drops what is idle. Returns whether anything was dropped.
    fn recheck(&mut self, replicas: &ReplicaManager, now: Time) -> bool {
        let mut dropped = Vec::new();
        for (key, led) in &mut self.partitions {
            let (epoch, log_start) = match check_leadership(replicas, key.0) {
                Ok((partition, log)) => (partition.leader_epoch, log.log_start()),
                Err(error) => {
                    dropped.push((key.clone(), error));
                    continue;
                }
            };
            // With the next epoch, no other broker can have led in between.
            if epoch == LeaderEpoch(led.leader_epoch.0.saturating_add(1)) {
                led.leader_epoch = epoch;
            }
            let is_kept = led.state.is_some() && now < led.last_used.plus_ms(IDLE_RETENTION_MS);
            let is_unused = !is_kept && led.is_idle();
            if epoch != led.leader_epoch || is_unused {
                dropped.push((key.clone(), ErrorCode::NotLeaderOrFollower));
            } else if let Some(state) = &mut led.state
                && state.skip_deleted(log_start)
            {
                self.touched.insert(key.clone());
            }
        }
        for (key, error) in &dropped {
            self.drop_partition(key, *error);
        }
        !dropped.is_empty()
    }

    /// Forgets a share partition with its locks, and fails the requests that wait for it.
    fn drop_partition(&mut self, key: &GroupPartitionKey, error: ErrorCode) {
        let Some(mut led) = self.partitions.remove(key) else {
            return;
        };
        if let Some(at) = led.timer {
            self.timers.remove(&(at, key.clone()));
        }
        self.dead_letters.forget(key);
        self.updates.extend(led.fail_acknowledgements(error));
        let fetches = led.fetch_waiters.into_values();
        let failed = fetches.map(|id| ShareWaiterUpdate::FetchFailed(id, key.0, error));
        self.updates.extend(failed);
        self.snapshots = None;
    }
}
