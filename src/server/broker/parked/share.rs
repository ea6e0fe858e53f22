//! A ShareFetch or ShareAcknowledge request that waits for records, or for its acknowledgements to be stored.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_protocol::{ErrorCode, RecordRanges};
use klar_state::share_partition::{AcquireLimits, AcquiredRange};

use crate::partition_key::PartitionKey;
use crate::request::RequestContext;
use crate::share_sessions::ShareMemberKey;

/// How long an acknowledgement waits for the share coordinator: as long as the persister tries, and less than a client does.
const ACKNOWLEDGE_TIMEOUT_MS: i64 = 15_000;

/// A share request, with what is known of its response. It is complete when it neither fetches nor has unstored
/// acknowledgements.
#[derive(Debug)]
pub(crate) struct DelayedShareRequest {
    pub context: RequestContext,
    pub member: ShareMemberKey,
    pub lock_duration_ms: i32,
    /// An error for the whole request, which is held back until `deadline` so that the client does not retry at once.
    pub rejection: Option<ErrorCode>,
    pub results: BTreeMap<PartitionKey, SharePartitionResult>,
    /// The version of each partition's state that must be stored before the acknowledgements are confirmed.
    pub unstored: BTreeMap<PartitionKey, u64>,
    /// When the request stops waiting for the share coordinator.
    pub deadline: Time,
    pub fetch: Option<PendingShareFetch>,
    /// The partitions that wake the fetch.
    pub watched: Vec<PartitionKey>,
    /// Its place in the queue of each partition. Records go to the fetch that has waited longest.
    pub arrival: u64,
}

/// The part of a ShareFetch that has not acquired anything yet.
#[derive(Debug)]
pub(crate) struct PendingShareFetch {
    pub session_id: u64,
    pub client_id: String,
    /// In the order in which they are read, without those that have failed.
    pub partitions: Vec<PartitionKey>,
    pub limits: AcquireLimits,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub deadline: Time,
    /// Whether a tick has found the deadline passed. Before that, even a fetch without a wait lets a state be loaded.
    pub has_expired: bool,
}

/// What a response says about one partition.
#[derive(Debug, Default)]
pub(crate) struct SharePartitionResult {
    pub fetch_error: Option<ErrorCode>,
    pub acknowledge_error: Option<(ErrorCode, Option<String>)>,
    pub records: RecordRanges,
    /// The records in `records`, whether they are acquired or not.
    pub record_count: u64,
    pub acquired: Vec<AcquiredRange>,
}

impl DelayedShareRequest {
    pub fn new(
        context: &RequestContext,
        member: ShareMemberKey,
        lock_duration_ms: i32,
        arrival: u64,
    ) -> DelayedShareRequest {
        DelayedShareRequest {
            context: context.clone(),
            member,
            lock_duration_ms,
            rejection: None,
            results: BTreeMap::new(),
            unstored: BTreeMap::new(),
            deadline: context.now.plus_ms(ACKNOWLEDGE_TIMEOUT_MS),
            fetch: None,
            watched: Vec::new(),
            arrival,
        }
    }

    pub fn result_mut(&mut self, key: PartitionKey) -> &mut SharePartitionResult {
        self.results.entry(key).or_default()
    }

    /// Ends the fetch in the partitions for which `decide` returns an error.
    pub fn fail_fetches(&mut self, mut decide: impl FnMut(PartitionKey) -> Option<ErrorCode>) {
        if let Some(fetch) = &mut self.fetch {
            fetch.partitions.retain(|key| {
                let error = decide(*key);
                if error.is_some() {
                    self.results.entry(*key).or_default().fetch_error = error;
                }
                error.is_none()
            });
        }
    }

    /// The next time at which it stops waiting for something; `None` if it is complete.
    pub fn next_deadline(&self) -> Option<Time> {
        let waits = self.rejection.is_some() || !self.unstored.is_empty();
        let fetch = self.fetch.as_ref().map(|fetch| fetch.deadline);
        fetch
            .into_iter()
            .chain(waits.then_some(self.deadline))
            .min()
    }
}
