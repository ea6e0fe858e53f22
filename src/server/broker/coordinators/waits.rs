//! Delayed coordinator requests. They wait for a rebalance, for their records to be committed, or for a coordinator to
//! become available.

use std::collections::BTreeSet;

use klar_base::ids::{ConnectionId, LeaderEpoch, Offset};
use klar_state::group::GroupError;

use super::group_responses::GroupResponse;
use super::loading::{CoordinatorPartition, leads_in_epoch};
use super::share_responses::ShareCoordinatorResponse;
use super::txn_responses::TxnResponse;
use crate::partition_key::PartitionKey;
use crate::replicas::ReplicaManager;
use crate::replicas::partition::HostedPartition;
use crate::request::{HandlerResult, RequestContext};

/// The connections that wait for a coordinator or for its records.
#[derive(Debug, Default)]
pub(crate) struct CoordinatorWaits {
    pub awaiting_coordinator: BTreeSet<ConnectionId>,
    /// Responses whose records are not committed yet.
    pub awaiting_commit: BTreeSet<ConnectionId>,
    /// Whether a coordinator or a leader may have become available, so that the waiting requests should be retried.
    pub should_retry: bool,
}

/// A response of a coordinator that has not been sent yet.
#[derive(Debug)]
pub(crate) enum CoordinatorResponse {
    Group(GroupResponse),
    Transaction(TxnResponse),
    Share(ShareCoordinatorResponse),
}

/// An offset that must be committed before a response is sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitBarrier {
    /// The partition of the internal topic that has the records.
    pub partition: PartitionKey,
    pub epoch: LeaderEpoch,
    pub end: Offset,
    /// The index of the response entry that depends on it.
    pub position: usize,
}

impl CoordinatorWaits {
    /// Removes a closed connection's waits.
    pub fn remove_coordinator_waiter(&mut self, id: ConnectionId) {
        self.awaiting_coordinator.remove(&id);
        self.awaiting_commit.remove(&id);
    }
}

impl CommitBarrier {
    /// The barrier for a response that reveals a coordinator's current state.
    pub fn at_current_state<S>(
        coordinator: &CoordinatorPartition<S>,
        position: usize,
    ) -> CommitBarrier {
        CommitBarrier {
            partition: coordinator.key,
            epoch: coordinator.epoch,
            end: coordinator.applied,
            position,
        }
    }

    /// The same barrier for another entry of the response.
    pub fn with_position(self, position: usize) -> CommitBarrier {
        CommitBarrier { position, ..self }
    }
}

impl From<GroupResponse> for CoordinatorResponse {
    fn from(response: GroupResponse) -> CoordinatorResponse {
        CoordinatorResponse::Group(response)
    }
}

impl From<TxnResponse> for CoordinatorResponse {
    fn from(response: TxnResponse) -> CoordinatorResponse {
        CoordinatorResponse::Transaction(response)
    }
}

impl From<ShareCoordinatorResponse> for CoordinatorResponse {
    fn from(response: ShareCoordinatorResponse) -> CoordinatorResponse {
        CoordinatorResponse::Share(response)
    }
}

impl CoordinatorResponse {
    /// Turns one entry of the response into an error, because its change is not known to be committed.
    pub fn fail(&mut self, position: usize, error: GroupError) {
        match self {
            CoordinatorResponse::Group(response) => {
                response.fail_unbatched_response(position, error)
            }
            CoordinatorResponse::Transaction(response) => response.fail(position, error),
            CoordinatorResponse::Share(response) => response.fail(position, error, ""),
        }
    }

    pub fn to_reply(&self, context: &RequestContext) -> HandlerResult {
        match self {
            CoordinatorResponse::Group(response) => response.to_reply(context),
            CoordinatorResponse::Transaction(response) => response.to_reply(context),
            CoordinatorResponse::Share(response) => response.to_reply(context),
        }
    }
}

/// A barrier's partition, while this broker leads it in the same epoch.
pub(crate) fn barrier_partition<'a>(
    replicas: &'a ReplicaManager,
    barrier: &CommitBarrier,
) -> Option<&'a HostedPartition> {
    let still_leads = leads_in_epoch(replicas, barrier.partition, barrier.epoch);
    replicas
        .partition(barrier.partition)
        .filter(|_| still_leads)
}

pub(crate) fn is_barrier_resolved(replicas: &ReplicaManager, barrier: &CommitBarrier) -> bool {
    let partition = barrier_partition(replicas, barrier);
    partition.is_none_or(|partition| partition.high_watermark >= barrier.end)
}
