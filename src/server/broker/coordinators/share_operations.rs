//! The work that a group coordinator has begun at share coordinators: the initialization of share partitions, and the admin
//! requests that read, reset or delete start offsets.
//!
//! An admin request becomes an operation, which holds its response and counts its unfinished steps. It runs to its end even
//! if its client disconnects. `coordinator_steps/share_groups` begins and finishes the operations.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{Offset, Time};
use klar_protocol::ErrorCode;
use klar_protocol::messages::alter_share_group_offsets::AlterShareGroupOffsetsResponse;
use klar_protocol::messages::delete_groups::DeleteGroupsResponse;
use klar_protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponse;
use klar_protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponsePartition,
};
use klar_state::group::PartitionSet;
use klar_state::share_state::{SharePartitionKey, StoredShareState};

use super::end_offsets::EndOffsetLookups;
use super::share_persister::{
    SharePersister, ShareStateCompletion, ShareStateFailure, ShareStateOwner, ShareStateRequest,
    ShareStateTicket,
};
use super::waits::CommitBarrier;
use crate::request::RequestContext;

const OWNER: ShareStateOwner = ShareStateOwner::GroupCoordinator;
const MAX_OPERATIONS: usize = 256;
/// The limit on unfinished steps, which also bounds the lookups of end offsets.
const MAX_STEPS: usize = 100_000;

/// The indexes of a group, a topic and a partition in a response. Those that the response does not have are 0.
pub(crate) type ResponsePosition = (usize, usize, usize);

/// The response of an operation, which its steps fill in.
#[derive(Debug)]
pub(crate) enum ShareOperationResponse {
    DescribeOffsets(DescribeShareGroupOffsetsResponse),
    AlterOffsets(AlterShareGroupOffsetsResponse),
    DeleteOffsets(DeleteShareGroupOffsetsResponse),
    DeleteGroups(DeleteGroupsResponse),
}

/// An admin request that waits for share coordinators.
#[derive(Debug)]
pub(crate) struct ShareOperation {
    pub context: RequestContext,
    pub response: ShareOperationResponse,
    pub barriers: Vec<CommitBarrier>,
    /// The groups that it changes, each with its position in the response.
    pub changed_groups: BTreeMap<String, usize>,
    unfinished_steps: usize,
}

/// What an operation does with one share partition.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ShareStepKind {
    /// Reads the start offset, and then the end offset for the lag.
    Describe,
    /// Reads the state epoch, and then replaces the state with one of the next epoch.
    Reset(Option<Offset>),
    Delete,
}

#[derive(Debug, Clone, Copy)]
struct ShareOperationStep {
    operation: u64,
    position: ResponsePosition,
    /// `None` for the last request of a change, whose success needs no further work.
    kind: Option<ShareStepKind>,
}

#[derive(Debug, Default)]
pub(crate) struct ShareOperations {
    operations: BTreeMap<u64, ShareOperation>,
    last_id: u64,
    steps: BTreeMap<ShareStateTicket, ShareOperationStep>,
    pub end_offsets: EndOffsetLookups,
    /// The steps that wait for an end offset, by lookup, each with the state that it has read.
    lag_steps: BTreeMap<u64, (ShareOperationStep, StoredShareState)>,
    /// The share partitions that are being created or confirmed for members.
    initializations: BTreeMap<SharePartitionKey, ShareStateTicket>,
}

/// A request that creates a state if there is none, and never changes an existing one.
fn create_if_missing(start_offset: Option<Offset>) -> ShareStateRequest {
    ShareStateRequest::Initialize {
        state_epoch: 0,
        start_offset,
    }
}

impl ShareOperation {
    pub fn new(context: &RequestContext, response: ShareOperationResponse) -> ShareOperation {
        ShareOperation {
            context: context.clone(),
            response,
            barriers: Vec::new(),
            changed_groups: BTreeMap::new(),
            unfinished_steps: 0,
        }
    }

    fn described_partition(
        &mut self,
        (group, topic, partition): ResponsePosition,
    ) -> Option<&mut DescribeShareGroupOffsetsResponsePartition> {
        let ShareOperationResponse::DescribeOffsets(response) = &mut self.response else {
            return None;
        };
        let topic = response.groups.get_mut(group)?.topics.get_mut(topic)?;
        topic.partitions.get_mut(partition)
    }

    fn fail(&mut self, (group, topic, partition): ResponsePosition, failure: ShareStateFailure) {
        let (code, message) = match &mut self.response {
            ShareOperationResponse::DescribeOffsets(response) => {
                let result = &mut response.groups[group].topics[topic].partitions[partition];
                (&mut result.error_code, &mut result.error_message)
            }
            ShareOperationResponse::AlterOffsets(response) => {
                let result = &mut response.responses[topic].partitions[partition];
                (&mut result.error_code, &mut result.error_message)
            }
            ShareOperationResponse::DeleteOffsets(response) => {
                let result = &mut response.responses[topic];
                (&mut result.error_code, &mut result.error_message)
            }
            ShareOperationResponse::DeleteGroups(response) => {
                let result = &mut response.results[group];
                (&mut result.error_code, &mut result.error_message)
            }
        };
        // A client would take NOT_COORDINATOR to be about the group coordinator.
        let failure = match failure.error {
            ErrorCode::NotCoordinator => ErrorCode::CoordinatorNotAvailable.into(),
            _ => failure,
        };
        (*code, *message) = (failure.error.code(), failure.message);
    }
}

impl ShareOperations {
    /// Whether an operation is changing this group's state. A second one has to wait, because both could choose the same
    /// state epoch.
    pub fn is_changing(&self, group: &str) -> bool {
        let mut operations = self.operations.values();
        operations.any(|operation| operation.changed_groups.contains_key(group))
    }

    /// Begins an operation. Steps for which there is no room fail at once.
    pub fn begin(
        &mut self,
        persister: &mut SharePersister,
        mut operation: ShareOperation,
        steps: impl Iterator<Item = (ResponsePosition, SharePartitionKey, ShareStepKind)>,
    ) {
        self.last_id += 1;
        let now = operation.context.now;
        for (position, key, kind) in steps {
            let has_room = self.operations.len() < MAX_OPERATIONS
                && self.steps.len() + self.lag_steps.len() < MAX_STEPS
                && persister.has_capacity(OWNER);
            if !has_room {
                operation.fail(position, ErrorCode::CoordinatorNotAvailable.into());
                continue;
            }
            let (request, kind) = match kind {
                ShareStepKind::Describe => (ShareStateRequest::ReadSummary, Some(kind)),
                ShareStepKind::Reset(_) => {
                    // A new state gets an epoch that fences the leaders of a deleted one. The summary then reveals it.
                    persister.submit(now, OWNER, &key, create_if_missing(None));
                    (ShareStateRequest::ReadSummary, Some(kind))
                }
                ShareStepKind::Delete => (ShareStateRequest::Delete, None),
            };
            let step = ShareOperationStep {
                operation: self.last_id,
                position,
                kind,
            };
            let ticket = persister.submit(now, OWNER, &key, request);
            self.steps.insert(ticket, step);
            operation.unfinished_steps += 1;
        }
        self.operations.insert(self.last_id, operation);
    }

    /// Creates a share partition's state unless it exists, or that is already under way.
    pub fn initialize(
        &mut self,
        persister: &mut SharePersister,
        now: Time,
        key: SharePartitionKey,
        start_offset: Option<Offset>,
    ) {
        if !self.initializations.contains_key(&key) && persister.has_capacity(OWNER) {
            let ticket = persister.submit(now, OWNER, &key, create_if_missing(start_offset));
            self.initializations.insert(key, ticket);
        }
    }

    /// Continues the work whose requests have completed. Returns, by group, the partitions whose state now exists.
    pub fn process_completions(
        &mut self,
        persister: &mut SharePersister,
        now: Time,
    ) -> BTreeMap<String, PartitionSet> {
        let mut initialized: BTreeMap<String, PartitionSet> = BTreeMap::new();
        for completion in persister.take_completions(OWNER) {
            if let Some(step) = self.steps.remove(&completion.ticket) {
                self.continue_step(persister, now, step, completion);
                continue;
            }
            let key = completion.key;
            if self.initializations.get(&key) != Some(&completion.ticket) {
                continue;
            }
            self.initializations.remove(&key);
            let error = completion.result.err().map(|failure| failure.error);
            // A deletion may be queued behind this request. In that case, and after a failure, a heartbeat tries again.
            if matches!(error, None | Some(ErrorCode::FencedStateEpoch))
                && !self.is_changing(&key.group)
            {
                let partitions = initialized.entry(key.group).or_default();
                partitions.insert(key.topic, key.partition);
            }
        }
        initialized
    }

    fn continue_step(
        &mut self,
        persister: &mut SharePersister,
        now: Time,
        step: ShareOperationStep,
        ShareStateCompletion { key, result, .. }: ShareStateCompletion,
    ) {
        let Some(operation) = self.operations.get_mut(&step.operation) else {
            return;
        };
        match (step.kind, result) {
            (_, Err(failure)) => operation.fail(step.position, failure),
            (Some(ShareStepKind::Reset(start_offset)), Ok(state)) => {
                let request = ShareStateRequest::Initialize {
                    state_epoch: state.state_epoch.saturating_add(1),
                    start_offset,
                };
                let ticket = persister.submit(now, OWNER, &key, request);
                let last = ShareOperationStep { kind: None, ..step };
                self.steps.insert(ticket, last);
                return;
            }
            (Some(ShareStepKind::Describe), Ok(state)) => {
                if let Some(partition) = operation.described_partition(step.position) {
                    partition.start_offset = state.start_offset.unwrap_or(Offset::NONE).0;
                    partition.leader_epoch = state.leader_epoch;
                }
                if state.start_offset.is_some() && state.delivery_complete_count >= 0 {
                    self.last_id += 1;
                    let lookup = (self.last_id, (key.topic, key.partition));
                    self.end_offsets.queued.push(lookup);
                    self.lag_steps.insert(self.last_id, (step, state));
                    return;
                }
            }
            (Some(ShareStepKind::Delete) | None, Ok(_)) => {}
        }
        operation.unfinished_steps -= 1;
    }

    /// Computes the lags whose end offsets have arrived, and takes the operations that have no steps left.
    pub fn take_finished(&mut self) -> Vec<ShareOperation> {
        // This runs after every input.
        if self.operations.is_empty() && self.end_offsets.results.is_empty() {
            return Vec::new();
        }

        for (lookup, result) in std::mem::take(&mut self.end_offsets.results) {
            let Some((step, state)) = self.lag_steps.remove(&lookup) else {
                continue;
            };
            let Some(operation) = self.operations.get_mut(&step.operation) else {
                continue;
            };
            operation.unfinished_steps -= 1;
            match (result, operation.described_partition(step.position)) {
                (Ok(end), Some(partition)) => {
                    let unread = end.0.saturating_sub(partition.start_offset);
                    partition.lag = unread.saturating_sub(state.delivery_complete_count.into());
                }
                (Ok(_), None) => {}
                (Err(error), _) => operation.fail(step.position, error.into()),
            }
        }
        let finished = self
            .operations
            .iter()
            .filter(|(_, o)| o.unfinished_steps == 0);
        let finished: BTreeSet<u64> = finished.map(|(id, _)| *id).collect();
        let finished = finished.iter().filter_map(|id| self.operations.remove(id));
        finished.collect()
    }
}
