//! What share requests do to share partitions: acknowledging, fetching, waiting, and the end of a session.

use std::sync::Arc;

use klar_base::ids::{ConnectionId, Time};
use klar_protocol::{ErrorCode, RecordRanges};
use klar_state::share_partition::{AcknowledgementRun, SharePartition};

use super::SharePartitionLeader;
use super::partition::{GroupPartitionKey, LeaderSharePartition, check_leadership};
use super::reading::ShareFetchBudget;
use crate::node::BrokerNode;
use crate::parked::share::{DelayedShareRequest, PendingShareFetch};
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::roles::find_partition_mut;
use crate::share_sessions::ShareMemberKey;

/// The most share partitions that a broker keeps in memory.
const MAX_SHARE_PARTITIONS: usize = 100_000;

fn group_key(member: &ShareMemberKey, partition: PartitionKey) -> GroupPartitionKey {
    (partition, Arc::clone(&member.group))
}

impl SharePartitionLeader {
    /// The place of a new request in the order of arrival.
    pub fn next_arrival(&mut self) -> u64 {
        self.last_arrival += 1;
        self.last_arrival
    }

    /// Applies the acknowledgements of one partition, and makes the request wait until they are stored.
    ///
    /// # Errors
    /// None of them took effect.
    pub fn acknowledge(
        &mut self,
        replicas: &ReplicaManager,
        request: &mut DelayedShareRequest,
        partition: PartitionKey,
        ranges: &[AcknowledgementRun],
    ) -> Result<(), (ErrorCode, Option<String>)> {
        let (_, log) = check_leadership(replicas, partition).map_err(|error| (error, None))?;
        let (key, now) = (group_key(&request.member, partition), request.context.now);
        let share = self.partitions.get_mut(&key);
        let share = share.ok_or((ErrorCode::UnknownTopicOrPartition, None))?;
        let state = share
            .state
            .as_mut()
            .ok_or((ErrorCode::InvalidRecordState, None))?;
        self.dirty_partitions.insert(key);
        state.skip_deleted(log.log_start());
        let version = state.acknowledge(now, &request.member.id, ranges, &share.settings);
        let version = version.map_err(|error| (error.code(), Some(error.to_string())))?;
        if version > state.stored_version() {
            let waiter = (version, request.context.connection);
            share.acknowledge_waiters.insert(waiter);
            request.unstored.insert(partition, version);
        }
        share.activity.on_member_active(now, &request.member.id, 0);
        Ok(())
    }

    /// Notes that a member no longer fetches these partitions. It keeps its locks unless `releases` is set.
    pub fn leave_partitions(
        &mut self,
        now: Time,
        member: &ShareMemberKey,
        partitions: &[PartitionKey],
        releases: bool,
    ) {
        for partition in partitions {
            let key = group_key(member, *partition);
            let Some(share) = self.partitions.get_mut(&key) else {
                continue;
            };
            if let Some(state) = share.state.as_mut().filter(|_| releases) {
                state.release_member(&member.id, &share.settings);
            }
            share.activity.leave(&member.id);
            share.last_used = now;
            self.dirty_partitions.insert(key);
        }
    }

    /// Ends a member's session and releases its records.
    pub fn close_session(&mut self, now: Time, member: &ShareMemberKey) {
        let partitions = self.sessions.remove(member);
        self.leave_partitions(now, member, &partitions, true);
    }

    /// Ends the sessions of a closed connection.
    pub fn close_sessions_on(&mut self, now: Time, connection: ConnectionId) {
        self.requests_to_retry.remove(&connection);
        for member in self.sessions.members_on(connection) {
            self.close_session(now, &member);
        }
    }

    /// The fetches that wait for a share partition, the oldest first.
    pub fn fetch_waiters(&self, key: &GroupPartitionKey) -> Vec<ConnectionId> {
        let waiters = self
            .partitions
            .get(key)
            .map(|share| share.fetch_waiters.values());
        waiters.into_iter().flatten().copied().collect()
    }

    /// Whether a fetch could acquire something in a share partition.
    pub fn has_records(&self, replicas: &ReplicaManager, key: &GroupPartitionKey) -> bool {
        let both = self.partitions.get(key).zip(replicas.partition(key.0));
        both.is_some_and(|(share, partition)| share.first_deliverable(partition).is_some())
    }

    /// Lets a request's fetch acquire records. The fetch ends if it got any or may wait no longer; otherwise it joins the
    /// queues of its partitions.
    pub fn try_fetch(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        request: &mut DelayedShareRequest,
    ) {
        let (now, member) = (request.context.now, request.member.clone());
        let Some(fetch) = &mut request.fetch else {
            return;
        };
        let session = self.sessions.get_mut(&member);
        let Some(session) = session.filter(|session| session.id == fetch.session_id) else {
            return self.end_fetch(replicas, request);
        };
        // A request on another connection may have changed the session.
        fetch
            .partitions
            .retain(|partition| session.partitions.contains_key(partition));
        let client_id = fetch.client_id.clone();
        request.fail_fetches(|partition| {
            let joined = self.join_partition(node, replicas, now, (&member, &client_id), partition);
            joined.err()
        });
        let Some(fetch) = &request.fetch else {
            return;
        };
        let is_loading = |partition: &PartitionKey| {
            let share = self.partitions.get(&group_key(&member, *partition));
            share.is_some_and(|share| !share.can_deliver_to(&member.id))
        };
        let is_due = fetch.has_expired
            || (fetch.deadline <= now || fetch.min_bytes == 0)
                && !fetch.partitions.iter().any(is_loading);
        let has_result = (is_due || self.has_min_bytes(node, replicas, &member, fetch))
            && self.acquire_records(node, replicas, request);
        let fetch = request.fetch.as_ref();
        if is_due || has_result || fetch.is_none_or(|fetch| fetch.partitions.is_empty()) {
            self.end_fetch(replicas, request);
        } else {
            self.watch_partitions(replicas, request);
        }
    }

    /// Removes a request's acknowledgements from the queues of its partitions, and returns those partitions.
    pub fn stop_waiting_for_writes(
        &mut self,
        request: &mut DelayedShareRequest,
    ) -> Vec<PartitionKey> {
        let unstored = std::mem::take(&mut request.unstored);
        for (partition, version) in &unstored {
            if let Some(share) = self
                .partitions
                .get_mut(&group_key(&request.member, *partition))
            {
                let waiter = (*version, request.context.connection);
                share.acknowledge_waiters.remove(&waiter);
            }
        }
        unstored.into_keys().collect()
    }

    /// Ends a request's fetch, and adds the partitions that its session has yet to report to the response.
    pub fn end_fetch(&mut self, replicas: &mut ReplicaManager, request: &mut DelayedShareRequest) {
        let watched = std::mem::take(&mut request.watched);
        replicas.unwatch_fetch_partitions(request.context.connection, &watched);
        for partition in watched {
            if let Some(share) = self
                .partitions
                .get_mut(&group_key(&request.member, partition))
            {
                share.fetch_waiters.remove(&request.arrival);
            }
        }
        let session = self.sessions.get_mut(&request.member);
        let Some((fetch, session)) = request.fetch.take().zip(session) else {
            return;
        };
        if session.id != fetch.session_id {
            return;
        }
        for (partition, known) in &mut session.partitions {
            let error = request
                .results
                .get(partition)
                .and_then(|result| result.fetch_error);
            if error != Some(ErrorCode::UnknownTopicId) {
                known.has_existed = true;
            } else if known.has_existed {
                // Kafka's session remembers the name of a deleted topic, and so reports the name as unknown.
                request.result_mut(*partition).fetch_error =
                    Some(ErrorCode::UnknownTopicOrPartition);
            }
            if !std::mem::replace(&mut known.is_reported, error.is_none()) {
                request.result_mut(*partition);
            }
        }
        let has_delivered = |partition: &&PartitionKey| {
            let result = request.results.get(partition);
            result.is_some_and(|result| !result.acquired.is_empty())
        };
        if let Some(partition) = fetch.partitions.iter().find(has_delivered) {
            session.last_delivered = Some(*partition);
        }
    }

    /// Removes from a response the records whose locks ended while it waited for its acknowledgements to be stored (S1).
    pub fn remove_lost_records(&self, request: &mut DelayedShareRequest) {
        let (now, member) = (request.context.now, &request.member);
        for (partition, result) in &mut request.results {
            let share = self.partitions.get(&group_key(member, *partition));
            let state = share.and_then(|share| share.state.as_ref());
            result.acquired.retain(|range| {
                state.is_some_and(|state| state.is_held_by(now, &member.id, range.offsets.clone()))
            });
            if result.acquired.is_empty() {
                result.records = RecordRanges::default();
            }
        }
    }

    /// Makes sure that a share partition exists and knows the member.
    fn join_partition(
        &mut self,
        node: &BrokerNode,
        replicas: &ReplicaManager,
        now: Time,
        (member, client_id): (&ShareMemberKey, &str),
        partition: PartitionKey,
    ) -> Result<(), ErrorCode> {
        let leader_epoch = check_leadership(replicas, partition)?.0.leader_epoch;
        let key = group_key(member, partition);
        if !self.partitions.contains_key(&key) {
            if self.partitions.len() >= MAX_SHARE_PARTITIONS {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let topic = Arc::clone(&replicas.topics[&partition.0].name);
            let share = LeaderSharePartition::new(node, now, &key, topic, leader_epoch);
            self.partitions.insert(key.clone(), share);
        }
        if let Some(share) = self.partitions.get_mut(&key)
            && share
                .activity
                .join(now, &member.id, client_id, share.last_sent_read + 1)
        {
            share.must_read = true;
            self.dirty_partitions.insert(key);
        }
        Ok(())
    }

    fn has_min_bytes(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        member: &ShareMemberKey,
        fetch: &PendingShareFetch,
    ) -> bool {
        let mut missing = fetch.min_bytes;
        missing <= 1
            || fetch.partitions.iter().any(|key| {
                let share = self.partitions.get_mut(&group_key(member, *key));
                if let Some((share, partition)) =
                    share.zip(find_partition_mut(&mut replicas.topics, *key))
                {
                    missing -= share.deliverable_bytes(&mut *node.disk, partition, missing);
                }
                missing == 0
            })
    }

    /// Returns whether the fetch should get its response now.
    fn acquire_records(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        request: &mut DelayedShareRequest,
    ) -> bool {
        let Some(fetch) = &request.fetch else {
            return true;
        };
        let (now, mut has_result) = (request.context.now, false);
        let mut budget = ShareFetchBudget::new(fetch.limits, fetch.max_bytes);
        for partition_key in &fetch.partitions {
            if budget.is_spent() {
                break;
            }
            let key = group_key(&request.member, *partition_key);
            let partition = find_partition_mut(&mut replicas.topics, *partition_key);
            let Some((share, partition)) = self.partitions.get_mut(&key).zip(partition) else {
                continue;
            };
            if share.first_deliverable(partition).is_none()
                || !share.can_deliver_to(&request.member.id)
            {
                continue;
            }
            let version = share.state.as_ref().map(SharePartition::version);
            let read = share.acquire(
                &mut *node.disk,
                partition,
                now,
                &request.member.id,
                &mut budget,
            );
            if !read.acquired.is_empty()
                || version != share.state.as_ref().map(SharePartition::version)
            {
                self.dirty_partitions.insert(key);
            }
            if read.fetch_error.is_some() || !read.acquired.is_empty() {
                has_result = true;
                let result = request.results.entry(*partition_key).or_default();
                let acknowledge_error = result.acknowledge_error.take();
                *result = read;
                result.acknowledge_error = acknowledge_error;
            }
        }
        has_result || budget.is_spent()
    }

    fn watch_partitions(
        &mut self,
        replicas: &mut ReplicaManager,
        request: &mut DelayedShareRequest,
    ) {
        // Partitions only ever leave a fetch, and one that is dropped fails it.
        let Some(fetch) = request
            .fetch
            .as_ref()
            .filter(|_| request.watched.is_empty())
        else {
            return;
        };
        let connection = request.context.connection;
        for key in &fetch.partitions {
            let share = self.partitions.get_mut(&group_key(&request.member, *key));
            if let Some((share, partition)) =
                share.zip(find_partition_mut(&mut replicas.topics, *key))
            {
                share.fetch_waiters.insert(request.arrival, connection);
                partition.add_watcher(connection);
                request.watched.push(*key);
            }
        }
    }
}
