//! Sends requests about stored share state to the share coordinators, including this broker's own. Kafka calls this the
//! persister.
//!
//! A caller submits a request for one share partition and gets a ticket, which completes exactly once. The requests of one
//! share partition are sent one at a time and in order, and the waiting requests of one group, API and coordinator travel
//! together. One such batch is in flight per coordinator, so the groups that share a coordinator take turns, oldest first.
//!
//! A request is repeated while its coordinator is missing, moving or loading, until its deadline. All five requests may be
//! repeated safely. A change that has failed may have been stored all the same.

use std::collections::{BTreeMap, VecDeque};

use klar_base::ids::{BrokerId, Time};
use klar_model::SHARE_STATE_TOPIC;
use klar_protocol::{ApiKey, ErrorCode, WireReader};
pub(crate) use klar_state::share_state::ShareStateRequest;
use klar_state::share_state::{SharePartitionKey, ShareStateBatch};

pub(crate) use super::share_messages::ShareStateFailure;
use super::share_messages::{
    ShareStateOutcome, api_of_request, decode_share_response, encode_share_request,
};
use crate::effect::PeerChannel;
use crate::node::BrokerNode;
use crate::peers::PeerRequestPurpose;

/// How long after its submission a request fails.
const DEADLINE_MS: i64 = 15_000;
const RETRY_BACKOFF_MS: i64 = 25;
const MAX_PARTITIONS_PER_REQUEST: usize = 500;
/// The limit on the memory of each owner's requests.
const MAX_QUEUED_BYTES: usize = 32 * 1024 * 1024;
/// The memory that a request takes besides its group id and its batches.
const REQUEST_OVERHEAD_BYTES: usize = 256;

/// Identifies a submitted request. Later requests have higher tickets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareStateTicket(u64);

/// The part of the broker that has submitted a request, and gets its completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShareStateOwner {
    PartitionLeader,
    GroupCoordinator,
}

#[derive(Debug)]
pub(crate) struct ShareStateCompletion {
    pub ticket: ShareStateTicket,
    pub key: SharePartitionKey,
    pub result: ShareStateOutcome,
}

/// The requests to share coordinators that have not completed, and the completions that nobody has taken yet.
#[derive(Debug, Default)]
pub(crate) struct SharePersister {
    queues: BTreeMap<SharePartitionKey, ShareRequestQueue>,
    /// The next two are indexed by owner.
    completions: [Vec<ShareStateCompletion>; 2],
    queued_bytes: [usize; 2],
    last_ticket: u64,
    /// Whether a request may have become ready since the queues were last looked at.
    has_changed: bool,
    /// When the next backoff or deadline passes.
    wakeup: Option<Time>,
    /// Before this time, the creation of `__share_group_state` is not requested again.
    pub next_topic_creation: Time,
}

/// The requests of one share partition. It is never empty.
#[derive(Debug)]
struct ShareRequestQueue {
    coordinator_key: String,
    requests: VecDeque<QueuedShareRequest>,
    /// Whether the first request has been sent.
    is_in_flight: bool,
    not_before: Time,
    last_error: ErrorCode,
}

#[derive(Debug)]
struct QueuedShareRequest {
    request: ShareStateRequest,
    owner: ShareStateOwner,
    ticket: ShareStateTicket,
    bytes: usize,
    deadline: Time,
}

/// The share partitions whose first requests go to one coordinator together.
struct ShareRequestBatch<'a> {
    oldest: ShareStateTicket,
    group: &'a str,
    api: ApiKey,
    entries: Vec<(&'a SharePartitionKey, &'a ShareStateRequest)>,
}

/// UNKNOWN_TOPIC_OR_PARTITION is among these, because the coordinator may not have learned of a new topic yet.
fn is_retriable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::UnknownTopicOrPartition
    )
}

impl SharePersister {
    /// Whether this owner may submit another request.
    pub fn has_capacity(&self, owner: ShareStateOwner) -> bool {
        self.queued_bytes[owner as usize] < MAX_QUEUED_BYTES
    }

    pub fn has_requests(&self) -> bool {
        !self.queues.is_empty()
    }

    /// Queues a request. If the queue is full, its ticket completes at once with COORDINATOR_NOT_AVAILABLE.
    pub fn submit(
        &mut self,
        now: Time,
        owner: ShareStateOwner,
        key: &SharePartitionKey,
        request: ShareStateRequest,
    ) -> ShareStateTicket {
        self.last_ticket += 1;
        let ticket = ShareStateTicket(self.last_ticket);
        if !self.has_capacity(owner) {
            self.completions[owner as usize].push(ShareStateCompletion {
                ticket,
                key: key.clone(),
                result: Err(ErrorCode::CoordinatorNotAvailable.into()),
            });
            return ticket;
        }
        let mut bytes = REQUEST_OVERHEAD_BYTES + 2 * key.group.len();
        if let ShareStateRequest::Write(write) = &request {
            bytes += write.batches.len() * size_of::<ShareStateBatch>();
        }
        self.queued_bytes[owner as usize] += bytes;
        let queue = self.queues.entry(key.clone());
        let queue = queue.or_insert_with(|| ShareRequestQueue {
            coordinator_key: key.coordinator_key(),
            requests: VecDeque::with_capacity(1),
            is_in_flight: false,
            not_before: now,
            last_error: ErrorCode::CoordinatorNotAvailable,
        });
        self.has_changed |= queue.requests.is_empty();
        queue.requests.push_back(QueuedShareRequest {
            request,
            owner,
            ticket,
            bytes,
            deadline: now.plus_ms(DEADLINE_MS),
        });
        ticket
    }

    /// Takes an owner's completions, oldest first.
    pub fn take_completions(&mut self, owner: ShareStateOwner) -> Vec<ShareStateCompletion> {
        std::mem::take(&mut self.completions[owner as usize])
    }

    pub fn next_persister_wakeup(&self) -> Option<Time> {
        if self.completions.iter().all(Vec::is_empty) {
            self.wakeup
        } else {
            Some(Time::default())
        }
    }

    /// Lets a request fail instead of being sent, or sent again. One that is in flight may still take effect.
    pub fn cancel(&mut self, now: Time, key: &SharePartitionKey, ticket: ShareStateTicket) {
        let requests = self
            .queues
            .get_mut(key)
            .into_iter()
            .flat_map(|queue| &mut queue.requests);
        for queued in requests.filter(|queued| queued.ticket == ticket) {
            queued.deadline = now;
            self.has_changed = true;
        }
    }

    /// Postpones the deadline of every request.
    pub fn postpone_persister_deadlines(&mut self, by_us: u64) {
        for queued in self.queues.values_mut().flat_map(|q| &mut q.requests) {
            queued.deadline = queued.deadline.plus_us(by_us);
        }
    }

    /// Fails the requests that are overdue, and sends a batch to each coordinator whose channel is free.
    pub fn send_ready_requests(&mut self, node: &mut BrokerNode, now: Time) {
        if !std::mem::take(&mut self.has_changed) && self.wakeup.is_none_or(|at| at > now) {
            return;
        }
        self.fail_expired_requests(node, now);
        let mut sent = Vec::new();
        for (to, batch) in self.ready_batches(node, now) {
            let entries = batch.entries.iter();
            let keys: Vec<_> = entries.clone().map(|(key, _)| (*key).clone()).collect();
            let entries = entries.map(|(key, request)| ((key.topic, key.partition), *request));
            let entries: Vec<_> = entries.collect();
            sent.extend(keys.iter().cloned());
            let (api, group) = (batch.api, batch.group.to_owned());
            let version = *klar_protocol::apis::api(api).versions().end();
            let purpose = PeerRequestPurpose::ShareState(api, keys);
            node.send_peer_request(now, to, version, purpose, |writer| {
                encode_share_request(writer, (api, version), group, &entries)
            });
        }
        for key in &sent {
            if let Some(queue) = self.queues.get_mut(key) {
                queue.is_in_flight = true;
            }
        }
        // A request that waits for its channel is looked at again when the response arrives.
        let waiting = self.queues.values().filter(|queue| !queue.is_in_flight);
        let wakeups = waiting.filter_map(|queue| {
            let deadline = queue.requests.front()?.deadline;
            let backoff = Some(queue.not_before).filter(|at| *at > now);
            Some(backoff.map_or(deadline, |at| at.min(deadline)))
        });
        self.wakeup = wakeups.min();
        self.has_changed = false;
    }

    /// Fails the unsent requests that are overdue or whose topic is deleted, and delays those without a coordinator.
    fn fail_expired_requests(&mut self, node: &BrokerNode, now: Time) {
        let mut failed = Vec::new();
        for (key, queue) in self.queues.iter_mut().filter(|(_, q)| !q.is_in_flight) {
            if node.image.topic(key.topic).is_none() {
                let error = ErrorCode::UnknownTopicOrPartition;
                failed.push((key.clone(), queue.requests.len(), error));
                continue;
            }
            let overdue = queue.requests.iter().take_while(|q| q.deadline <= now);
            if let count @ 1.. = overdue.count() {
                failed.push((key.clone(), count, queue.last_error));
            }
            let coordinator = node.coordinator_for_key(SHARE_STATE_TOPIC, &queue.coordinator_key);
            if coordinator.is_none() && queue.not_before <= now {
                queue.not_before = now.plus_ms(RETRY_BACKOFF_MS);
            }
        }
        for (key, count, error) in failed {
            for _ in 0..count {
                self.complete_first(&key, Err(error.into()));
            }
        }
    }

    /// For each coordinator whose channel is free: its oldest request, with the others of the same group and API.
    fn ready_batches(
        &self,
        node: &BrokerNode,
        now: Time,
    ) -> BTreeMap<BrokerId, ShareRequestBatch<'_>> {
        let ready = self.queues.iter().filter_map(|(key, queue)| {
            let is_ready = !queue.is_in_flight && queue.not_before <= now;
            let first = queue.requests.front().filter(|_| is_ready)?;
            let to = node.coordinator_for_key(SHARE_STATE_TOPIC, &queue.coordinator_key)?;
            let is_free = node.peers.is_channel_free(to, PeerChannel::ShareState);
            is_free.then_some((to, key, first))
        });
        let ready: Vec<_> = ready.collect();
        let mut batches: BTreeMap<BrokerId, ShareRequestBatch> = BTreeMap::new();
        for (to, key, first) in &ready {
            let oldest = first.ticket;
            if batches.get(to).is_none_or(|batch| oldest < batch.oldest) {
                let batch = ShareRequestBatch {
                    oldest,
                    group: &key.group,
                    api: api_of_request(&first.request),
                    entries: Vec::new(),
                };
                batches.insert(*to, batch);
            }
        }
        for (to, key, first) in ready {
            if let Some(batch) = batches.get_mut(&to)
                && (batch.group, batch.api) == (&*key.group, api_of_request(&first.request))
                && (batch.entries.len() < MAX_PARTITIONS_PER_REQUEST
                    || first.ticket == batch.oldest)
            {
                batch.entries.push((key, &first.request));
            }
        }
        batches
    }

    fn complete_first(&mut self, key: &SharePartitionKey, result: ShareStateOutcome) {
        let Some(queue) = self.queues.get_mut(key) else {
            return;
        };
        let first = queue.requests.pop_front();
        queue.is_in_flight = false;
        if queue.requests.is_empty() {
            self.queues.remove(key);
        }
        let Some(first) = first else {
            return;
        };
        self.queued_bytes[first.owner as usize] -= first.bytes;
        self.completions[first.owner as usize].push(ShareStateCompletion {
            ticket: first.ticket,
            key: key.clone(),
            result,
        });
    }

    fn retry_first(&mut self, now: Time, key: &SharePartitionKey, error: ErrorCode) {
        if let Some(queue) = self.queues.get_mut(key) {
            queue.is_in_flight = false;
            queue.not_before = now.plus_ms(RETRY_BACKOFF_MS);
            queue.last_error = error;
        }
    }

    /// Handles a coordinator's response to the first requests of these share partitions.
    pub fn on_share_state_response(
        &mut self,
        now: Time,
        (api, version): (ApiKey, i16),
        keys: &[SharePartitionKey],
        mut body: WireReader,
    ) {
        let mut outcomes = decode_share_response(&mut body, (api, version)).unwrap_or_default();
        for key in keys {
            match outcomes.remove(&(key.topic, key.partition)) {
                Some(Err(failure)) if is_retriable(failure.error) => {
                    self.retry_first(now, key, failure.error);
                }
                Some(outcome) => self.complete_first(key, outcome),
                None => self.complete_first(key, Err(ErrorCode::UnknownServerError.into())),
            }
        }
        self.has_changed = true;
    }

    /// Schedules a retry after a coordinator did not respond.
    pub fn on_share_state_request_failed(&mut self, now: Time, keys: &[SharePartitionKey]) {
        for key in keys {
            self.retry_first(now, key, ErrorCode::CoordinatorNotAvailable);
        }
        self.has_changed = true;
    }
}
