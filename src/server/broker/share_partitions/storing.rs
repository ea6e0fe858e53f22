//! Reads and writes a share partition's state at the share coordinator.
//!
//! One request is in flight per share partition, and the next write carries everything that changed meanwhile. A request
//! that fails with a retriable error is repeated. Any other failure drops the share partition, and the next fetch loads it
//! again.

use std::sync::Arc;

use klar_base::ids::{Offset, Time};
use klar_model::configs::parse_reset_duration_ms;
use klar_protocol::ErrorCode;
use klar_state::share_partition::{SharePartition, ShareWriteToken};
use klar_state::share_state::StoredShareState;
use klar_storage::TimestampSearchBudget;

use super::dead_letters::DeadLetterPhase;
use super::partition::{GroupPartitionKey, LeaderSharePartition};
use super::{SharePartitionLeader, ShareWaiterUpdate};
use crate::coordinators::share_persister::{
    SharePersister, ShareStateCompletion, ShareStateOwner, ShareStateRequest,
};
use crate::node::BrokerNode;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::{HostedPartition, PartitionRole};
use crate::replicas::roles::find_partition_mut;

const STATE_RETRY_MS: i64 = 100;

/// The error that clients get for a failure of the share coordinator; `None` if the request should be repeated.
fn client_error(error: ErrorCode) -> Option<ErrorCode> {
    match error {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            Some(ErrorCode::NotLeaderOrFollower)
        }
        ErrorCode::GroupIdNotFound => Some(error),
        _ if error.retriable() => None,
        _ => Some(ErrorCode::UnknownServerError),
    }
}

impl LeaderSharePartition {
    pub fn send_state_request(&mut self, persister: &mut SharePersister, now: Time) {
        self.retry_at = self.retry_at.filter(|at| *at > now);
        if self.state_request.is_some() || self.retry_at.is_some() {
            return;
        }
        let leader_epoch = self.leader_epoch.0;
        let may_write = self.is_writes_turn || !self.must_read;
        let state = self.state.as_ref().filter(|_| may_write);
        let write = state.and_then(|state| state.next_write(leader_epoch));
        let (request, token) = if let Some((token, state)) = write {
            let request = if token.replaces_state {
                ShareStateRequest::Initialize {
                    state_epoch: state.state_epoch,
                    start_offset: state.start_offset,
                }
            } else {
                ShareStateRequest::Write(state)
            };
            (request, Some(token))
        } else if std::mem::take(&mut self.must_read) {
            self.last_sent_read += 1;
            (ShareStateRequest::Read { leader_epoch }, None)
        } else {
            return;
        };
        let ticket = persister.submit(
            now,
            ShareStateOwner::PartitionLeader,
            &self.stored_key(),
            request,
        );
        self.state_request = Some((ticket, token));
    }

    /// Confirms the acknowledgements that a write has stored (S2).
    fn on_written(&mut self, token: ShareWriteToken, updates: &mut Vec<ShareWaiterUpdate>) {
        let key = self.partition;
        let Some(state) = &mut self.state else {
            return;
        };
        state.on_stored(token);
        // Initializing has cleared the stored leader epoch, and reading sets it again.
        self.must_read |= token.replaces_state;
        while let Some(&(version, id)) = self.acknowledge_waiters.first()
            && version <= state.stored_version()
        {
            self.acknowledge_waiters.pop_first();
            updates.push(ShareWaiterUpdate::Acknowledged(id, key, Ok(())));
        }
    }

    /// Replaces the state with the stored one. Returns false if the log cannot tell the start offset yet.
    fn load(
        &mut self,
        node: &mut BrokerNode,
        partition: &mut HostedPartition,
        now: Time,
        stored: &StoredShareState,
    ) -> bool {
        let strategy = &self.settings.auto_offset_reset;
        let start = stored.start_offset;
        let start = start.or_else(|| initial_start_offset(node, partition, now, strategy));
        self.state = start.zip(partition.log.as_ref()).map(|(start, log)| {
            let mut state = SharePartition::load(stored, start, log.log_end());
            state.skip_deleted(log.log_start());
            state
        });
        (self.dead_letter_phase, self.dead_letter_failures) = (DeadLetterPhase::Idle, 0);
        self.restart_activity(now, stored.start_offset.is_none());
        self.state.is_some()
    }
}

/// Applies `share.auto.offset.reset`. `None` if the offset is not known yet.
fn initial_start_offset(
    node: &mut BrokerNode,
    partition: &mut HostedPartition,
    now: Time,
    strategy: &str,
) -> Option<Offset> {
    let log = partition.log.as_mut()?;
    if strategy == "earliest" {
        return Some(log.log_start());
    }
    let end = partition.high_watermark;
    if let Some(duration_ms) = parse_reset_duration_ms(strategy) {
        let since_ms = node
            .wall_time(now)
            .as_ms()
            .saturating_sub(duration_ms)
            .max(0);
        let budget = &mut TimestampSearchBudget::default();
        let found = log.offset_for_time(&mut *node.disk, since_ms, end, budget);
        if let Some(found) = found.ok()? {
            return Some(found.offset);
        }
    }
    // A new leader's high watermark may lag behind its predecessor's (H4).
    matches!(&partition.role, PartitionRole::Leader(leader) if leader.is_latest_offset_available())
        .then_some(end)
}

impl SharePartitionLeader {
    pub(super) fn on_state_completion(
        &mut self,
        node: &mut BrokerNode,
        replicas: &mut ReplicaManager,
        now: Time,
        completion: ShareStateCompletion,
    ) {
        let ShareStateCompletion {
            ticket,
            key,
            result,
        } = completion;
        let key: GroupPartitionKey = ((key.topic, key.partition), Arc::from(key.group));
        let Some(share) = self.partitions.get_mut(&key) else {
            return;
        };
        let Some((_, token)) = share.state_request.take_if(|(sent, _)| *sent == ticket) else {
            return;
        };
        share.is_writes_turn = result.is_ok() && token.is_none();
        if share.is_writes_turn {
            share.last_successful_read = share.last_sent_read;
        }
        let must_retry = match (result, token) {
            (Ok(_), Some(token)) => {
                share.on_written(token, &mut self.updates);
                false
            }
            (Ok(stored), None)
                if share
                    .state
                    .as_ref()
                    .is_some_and(|s| s.matches_stored_state(&stored)) =>
            {
                false
            }
            (Ok(stored), None) => {
                let failed = share.fail_acknowledgements(ErrorCode::NotLeaderOrFollower);
                self.updates.extend(failed);
                self.dead_letters.forget(&key);
                let partition = find_partition_mut(&mut replicas.topics, key.0);
                !partition.is_some_and(|partition| share.load(node, partition, now, &stored))
            }
            (Err(failure), _) => match client_error(failure.error) {
                Some(error) => return self.drop_partition(&key, error),
                None => true,
            },
        };
        if must_retry {
            share.must_read |= token.is_none();
            share.retry_at = Some(now.plus_ms(STATE_RETRY_MS));
        }
        self.dirty_partitions.insert(key);
    }
}
