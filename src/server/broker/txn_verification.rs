//! Verifies that a transaction may write to partitions that this broker leads (KIP-890).
//!
//! It may if it has already written there. Otherwise the broker asks the transaction's coordinator. For clients of
//! transaction version 2, that request adds the partition to the transaction. Older clients add it themselves, and the
//! response confirms that. Produce and TxnOffsetCommit use the same function, [`TxnVerifications::verify_txn_writes`],
//! and wait for the result.
//!
//! A request to the coordinator that fails with a retriable error is repeated for up to a second. If
//! the transaction ends meanwhile, the records sent for it must not begin the next one.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{BrokerId, ConnectionId, ProducerEpoch, ProducerId, Time};
use klar_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
};
use klar_protocol::{ApiKey, ErrorCode, WireReader};
use klar_state::txn::TRANSACTION_STATE_TOPIC;
use klar_storage::{FirstSequence, MarkerAppend};

use crate::effect::PeerChannel;
use crate::node::BrokerNode;
use crate::partition_key::PartitionKey;
use crate::peers::{PEER_REQUEST_TIMEOUT_MS, PeerRequestPurpose};
use crate::replicas::ReplicaManager;
use crate::replicas::roles::find_partition_mut;
use crate::request::RequestContext;

/// The AddPartitionsToTxn version that brokers send.
const VERSION: i16 = 5;
/// Milliseconds before a coordinator is asked again.
pub const RETRY_MS: i64 = 20;
/// The limit on transactions in one request.
const MAX_TXNS_PER_REQUEST: usize = 1_000;
/// The limit on the total size of waiting requests. A request that does not fit is rejected at once, and its client
/// retries.
pub const MAX_HELD_BYTES: usize = 128 * 1024 * 1024;

/// The transactional producer behind a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnProducerInfo {
    /// `transactional.id`.
    pub id: String,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub support: TxnClientSupport,
}

/// What a client's version of a request says about how it handles transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnClientSupport {
    /// The client adds partitions itself and does not know TRANSACTION_ABORTABLE.
    Legacy,
    /// The client adds partitions itself and knows TRANSACTION_ABORTABLE.
    Abortable,
    /// Transaction version 2: the leader adds the partition.
    LeaderAdds,
}

/// The verification result for each partition of a write.
#[derive(Debug, Default)]
pub struct VerifiedPartitions(BTreeMap<PartitionKey, VerificationVerdict>);

/// Whether a transaction may write to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerificationVerdict {
    Unknown,
    Allowed,
    Denied(ErrorCode),
}

/// The verifications that wait for a transaction coordinator, by connection.
#[derive(Debug, Default)]
pub struct TxnVerifications {
    pub by_connection: BTreeMap<ConnectionId, PendingVerification>,
    pub held_bytes: usize,
}

#[derive(Debug)]
pub struct PendingVerification {
    pub txn_producer: TxnProducerInfo,
    pub verdicts: BTreeMap<PartitionKey, VerificationVerdict>,
    pub phase: VerificationPhase,
    /// The error to return if the coordinator never responds.
    pub last_error: ErrorCode,
    /// No retry begins after this. A request that is under way is awaited, however slow the link to the coordinator is.
    pub deadline: Time,
    /// On a strict broker, until when CONCURRENT_TRANSACTIONS is retried. No other error is.
    pub strict_retry_deadline: Option<Time>,
    /// The size of the waiting request.
    pub held_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerificationPhase {
    /// The request is to be sent at this time.
    Due(Time),
    /// The request is to be sent once the coordinator has responded to earlier ones.
    Queued,
    InFlight,
    Done,
}

impl TxnClientSupport {
    /// Derives the support from the version of a Produce or TxnOffsetCommit request.
    pub fn from_version(api: ApiKey, version: i16) -> TxnClientSupport {
        let (abortable, leader_adds) = match api {
            ApiKey::Produce => (11, 12),
            _ => (4, 5),
        };
        match version {
            _ if version >= leader_adds => TxnClientSupport::LeaderAdds,
            _ if version >= abortable => TxnClientSupport::Abortable,
            _ => TxnClientSupport::Legacy,
        }
    }

    /// Maps the coordinator's error code to one that this client understands.
    fn translate_error(self, code: i16) -> ErrorCode {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::ProducerFenced) => ErrorCode::InvalidProducerEpoch,
            Some(ErrorCode::TransactionAbortable) if self == TxnClientSupport::Legacy => {
                ErrorCode::InvalidTxnState
            }
            Some(error) => error,
            None => ErrorCode::UnknownServerError,
        }
    }
}

fn is_retriable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::ConcurrentTransactions
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NetworkException
    )
}

impl VerifiedPartitions {
    /// Checks that the transaction may write to a partition that this broker leads.
    ///
    /// # Errors
    /// Why it may not. If this broker became the leader only after the request arrived, the error is retriable.
    pub fn check(&self, key: PartitionKey) -> Result<(), ErrorCode> {
        match self.0.get(&key) {
            Some(VerificationVerdict::Allowed) => Ok(()),
            Some(VerificationVerdict::Denied(error)) => Err(*error),
            Some(VerificationVerdict::Unknown) | None => Err(ErrorCode::NotLeaderOrFollower),
        }
    }
}

impl PendingVerification {
    fn schedule_retry(&mut self, now: Time, last_error: ErrorCode) {
        let is_completing = last_error == ErrorCode::ConcurrentTransactions
            && self.txn_producer.support == TxnClientSupport::LeaderAdds;
        let gives_up = |deadline: Time| !is_completing || deadline <= now;
        if self.strict_retry_deadline.is_some_and(gives_up) {
            return self.deny_unverified(last_error);
        }

        self.last_error = last_error;
        self.phase = VerificationPhase::Due(now.plus_ms(RETRY_MS));
    }

    /// The partitions that the coordinator is asked about.
    fn unverified_partitions(&self) -> impl Iterator<Item = PartitionKey> {
        let verdicts = self.verdicts.iter();
        let unknown = verdicts.filter(|(_, verdict)| **verdict == VerificationVerdict::Unknown);
        unknown.map(|(key, _)| *key)
    }

    /// Ends the wait and denies every partition that is still unverified.
    fn deny_unverified(&mut self, error: ErrorCode) {
        for verdict in self.verdicts.values_mut() {
            if *verdict == VerificationVerdict::Unknown {
                *verdict = VerificationVerdict::Denied(error);
            }
        }
        self.phase = VerificationPhase::Done;
    }

    /// Applies the coordinator's error code for each partition.
    pub fn apply_error_codes(&mut self, now: Time, codes: &BTreeMap<PartitionKey, i16>) {
        let mut new_verdicts = Vec::new();
        for key in self.unverified_partitions() {
            new_verdicts.push((
                key,
                match codes.get(&key) {
                    Some(0) => VerificationVerdict::Allowed,
                    Some(code) => VerificationVerdict::Denied(
                        self.txn_producer.support.translate_error(*code),
                    ),
                    // The topic was deleted meanwhile.
                    None => VerificationVerdict::Denied(ErrorCode::UnknownTopicOrPartition),
                },
            ));
        }
        let retriable = new_verdicts.iter().find_map(|(_, verdict)| match verdict {
            VerificationVerdict::Denied(error) => Some(*error).filter(|error| is_retriable(*error)),
            _ => None,
        });
        if let Some(error) = retriable {
            return self.schedule_retry(now, error);
        }
        self.verdicts.extend(new_verdicts);
        self.phase = VerificationPhase::Done;
    }
}

impl TxnVerifications {
    /// Ends the verifications that are overdue and sends those that are due. Returns the connections that have a
    /// result.
    pub fn drive(&mut self, node: &mut BrokerNode, now: Time) -> Vec<ConnectionId> {
        if self.by_connection.is_empty() {
            return Vec::new();
        }
        for pending in self.by_connection.values_mut() {
            if pending.deadline <= now && matches!(pending.phase, VerificationPhase::Due(_)) {
                pending.deny_unverified(pending.last_error);
            }
        }
        self.send_verification_requests(node, now);
        let all_pending = self.by_connection.iter();
        let done = all_pending.filter(|(_, pending)| pending.phase == VerificationPhase::Done);
        done.map(|(id, _)| *id).collect()
    }

    /// Drops a connection's verification.
    pub fn cancel_verification(&mut self, id: ConnectionId) {
        let _result = self.finish_verification(id);
    }

    /// Ends a connection's wait and denies every partition that is still unverified.
    pub fn finish_verification(&mut self, id: ConnectionId) -> Option<VerifiedPartitions> {
        let mut pending = self.by_connection.remove(&id)?;
        self.held_bytes -= pending.held_bytes;
        pending.deny_unverified(pending.last_error);
        Some(VerifiedPartitions(pending.verdicts))
    }

    /// Accounts for the memory of a waiting request. If it does not fit, the wait ends and its result is returned.
    pub fn reserve_verification_memory(
        &mut self,
        id: ConnectionId,
        bytes: usize,
    ) -> Option<VerifiedPartitions> {
        if self.held_bytes.saturating_add(bytes) > MAX_HELD_BYTES {
            return self.finish_verification(id);
        }
        let pending = self.by_connection.get_mut(&id)?;
        self.held_bytes += bytes;
        pending.held_bytes += bytes;
        None
    }

    /// When a coordinator is to be asked again, or a request times out.
    pub fn next_verification_wakeup(&self) -> Option<Time> {
        let all_pending = self.by_connection.values();
        let wakeups = all_pending.filter_map(|pending| match pending.phase {
            VerificationPhase::Due(at) => Some(at.min(pending.deadline)),
            VerificationPhase::Queued | VerificationPhase::InFlight | VerificationPhase::Done => {
                None
            }
        });
        wakeups.min()
    }

    /// Postpones the deadline of every verification.
    pub fn postpone_verification_deadlines(&mut self, by_us: u64) {
        for pending in self.by_connection.values_mut() {
            pending.deadline = pending.deadline.plus_us(by_us);
        }
    }

    /// Denies the pending writes of a transaction whose marker was just appended to a partition.
    pub fn deny_writes_after_marker(&mut self, key: PartitionKey, marker: &MarkerAppend) {
        for pending in self.by_connection.values_mut() {
            // With one epoch per transaction, a marker with the same epoch belongs to the previous transaction.
            let epoch_per_txn = pending.txn_producer.support == TxnClientSupport::LeaderAdds;
            let ended = pending.txn_producer.producer == marker.producer
                && !(epoch_per_txn && pending.txn_producer.epoch == marker.epoch);
            let error = if pending.txn_producer.epoch < marker.epoch {
                ErrorCode::InvalidProducerEpoch
            } else {
                ErrorCode::InvalidTxnState
            };
            if let Some(verdict) = pending.verdicts.get_mut(&key).filter(|_| ended) {
                *verdict = VerificationVerdict::Denied(error);
            }
        }
    }

    /// Which of these partitions a transaction may write to; `None` while its coordinator has not responded. The
    /// request then has to wait in `parked`, as `ParkedRequest::TxnVerification` or for a retry, and calls this again
    /// when it is woken.
    ///
    /// Each partition comes with the first sequence that is to be written, or −1 for none.
    pub(crate) fn verify_txn_writes(
        &mut self,
        node: &BrokerNode,
        replicas: &mut ReplicaManager,
        context: &RequestContext,
        txn_producer: &TxnProducerInfo,
        partitions: &[(PartitionKey, i32)],
    ) -> Option<VerifiedPartitions> {
        let connection = context.connection;
        if let Some(pending) = self.by_connection.get(&connection) {
            let waits =
                pending.phase != VerificationPhase::Done && context.wait_deadline.get().is_some();
            return if waits {
                None
            } else {
                self.finish_verification(connection)
            };
        }
        let verifies = node.config_flag("transaction.partition.verification.enable");
        let adds = txn_producer.support == TxnClientSupport::LeaderAdds;
        let mut verdicts = BTreeMap::new();
        for (key, sequence) in partitions {
            let partition = find_partition_mut(&mut replicas.topics, *key);
            let partition = partition.filter(|partition| partition.role.is_leader());
            // If there is no log or another broker leads, the append reports that itself.
            let Some(log) = partition.and_then(|partition| partition.log.as_mut()) else {
                continue;
            };
            let known = log.producers().get(txn_producer.producer);
            let verdict = if known.is_some_and(|known| txn_producer.epoch < known.epoch) {
                VerificationVerdict::Denied(ErrorCode::InvalidProducerEpoch)
            } else if log.has_open_transaction(txn_producer.producer, txn_producer.epoch)
                || !(adds || verifies)
            {
                VerificationVerdict::Allowed
            } else {
                let first = FirstSequence {
                    epoch: txn_producer.epoch,
                    sequence: *sequence,
                    epoch_per_transaction: adds,
                };
                log.expect_first_sequence(txn_producer.producer, first);
                VerificationVerdict::Unknown
            };
            verdicts.insert(*key, verdict);
        }
        if !verdicts
            .values()
            .any(|verdict| *verdict == VerificationVerdict::Unknown)
        {
            return Some(VerifiedPartitions(verdicts));
        }
        let pending = PendingVerification {
            txn_producer: txn_producer.clone(),
            verdicts,
            phase: VerificationPhase::Due(context.now),
            last_error: ErrorCode::CoordinatorNotAvailable,
            deadline: context.wait_deadline.get().unwrap_or(context.now),
            strict_retry_deadline: context.is_strict.then(|| {
                context
                    .now
                    .plus_ms(node.config_number("add.partitions.to.txn.retry.backoff.max.ms"))
            }),
            held_bytes: 0,
        };
        self.by_connection.insert(connection, pending);

        // A request that is parked for a retry must outlast the verification.
        context
            .wait_deadline
            .update(|deadline| Some(deadline?.plus_ms(PEER_REQUEST_TIMEOUT_MS)));
        None
    }

    /// Sends the due verifications to each coordinator that has no request in flight.
    fn send_verification_requests(&mut self, node: &mut BrokerNode, now: Time) {
        let due = |pending: &PendingVerification| match pending.phase {
            VerificationPhase::Due(at) => at <= now,
            VerificationPhase::Queued => true,
            VerificationPhase::InFlight | VerificationPhase::Done => false,
        };
        let all_pending = self.by_connection.iter();
        let all_pending = all_pending.filter(|(_, pending)| due(pending));
        let all_pending: Vec<(ConnectionId, Option<BrokerId>)> = all_pending
            .map(|(id, pending)| {
                (
                    *id,
                    node.coordinator_for_key(TRANSACTION_STATE_TOPIC, &pending.txn_producer.id),
                )
            })
            .collect();
        let mut requests: BTreeMap<BrokerId, Vec<ConnectionId>> = BTreeMap::new();
        let mut seen_ids = BTreeSet::new();
        for (connection, to) in all_pending {
            let Some(pending) = self.by_connection.get_mut(&connection) else {
                continue;
            };
            let Some(to) = to else {
                pending.schedule_retry(now, ErrorCode::CoordinatorNotAvailable);
                continue;
            };
            pending.phase = VerificationPhase::Queued;
            if !node.peers.is_channel_free(to, PeerChannel::TxnVerification) {
                continue;
            }
            let batch = requests.entry(to).or_default();
            // The response is keyed by transactional id, so each id may appear only once.
            if batch.len() < MAX_TXNS_PER_REQUEST
                && seen_ids.insert(pending.txn_producer.id.clone())
            {
                pending.phase = VerificationPhase::InFlight;
                batch.push(connection);
            }
        }
        requests.retain(|_, connections| !connections.is_empty());
        for (to, connections) in requests {
            let all_pending = connections
                .iter()
                .filter_map(|id| self.by_connection.get(id));
            let transactions = all_pending
                .map(|pending| verification_request_entry(node, pending))
                .collect();
            let request = AddPartitionsToTxnRequest {
                transactions,
                ..AddPartitionsToTxnRequest::default()
            };
            let purpose = PeerRequestPurpose::TxnVerification(connections);
            node.send_peer_request(now, to, VERSION, purpose, |writer| {
                request.encode(writer, VERSION)
            });
        }
    }

    /// Handles a coordinator's response for the verifications of these connections.
    pub(crate) fn on_verification_response(
        &mut self,
        node: &BrokerNode,
        now: Time,
        connections: &[ConnectionId],
        version: i16,
        mut body: WireReader,
    ) {
        let response = AddPartitionsToTxnResponse::decode(&mut body, version);
        let Ok(response) = response else {
            return self.on_verification_request_failed(now, connections);
        };
        let results = response.results_by_transaction.into_iter();
        let results: BTreeMap<_, _> = results
            .map(|result| (result.transactional_id, result.topic_results))
            .collect();
        for connection in connections {
            let Some(pending) = self.by_connection.get_mut(connection) else {
                continue;
            };
            if pending.phase != VerificationPhase::InFlight {
                continue;
            }
            let client = pending.txn_producer.support;
            if response.error_code != 0 {
                match client.translate_error(response.error_code) {
                    error if is_retriable(error) => pending.schedule_retry(now, error),
                    // Clients would not expect an error about this broker's own request.
                    ErrorCode::ClusterAuthorizationFailed => {
                        pending.deny_unverified(ErrorCode::InvalidTxnState);
                    }
                    error => pending.deny_unverified(error),
                }
                continue;
            }
            let topics = results.get(&pending.txn_producer.id).into_iter().flatten();
            let mut codes = BTreeMap::new();
            for topic in topics {
                let id = node.image.topic_by_name(&topic.name).map(|topic| topic.id);
                for partition in &topic.results_by_partition {
                    if let Some(id) = id {
                        let key = (id, partition.partition_index);
                        codes.insert(key, partition.partition_error_code);
                    }
                }
            }
            pending.apply_error_codes(now, &codes);
        }
    }

    /// Schedules a retry after a coordinator did not respond.
    pub(crate) fn on_verification_request_failed(
        &mut self,
        now: Time,
        connections: &[ConnectionId],
    ) {
        for connection in connections {
            if let Some(pending) = self.by_connection.get_mut(connection)
                && pending.phase == VerificationPhase::InFlight
            {
                pending.schedule_retry(now, ErrorCode::NetworkException);
            }
        }
    }
}

fn verification_request_entry(
    node: &BrokerNode,
    pending: &PendingVerification,
) -> AddPartitionsToTxnTransaction {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (id, index) in pending.unverified_partitions() {
        if let Some(topic) = node.image.topic(id) {
            topics.entry(&topic.name).or_default().push(index);
        }
    }
    let topics = topics.into_iter();
    let topics = topics.map(|(name, partitions)| AddPartitionsToTxnTopic {
        name: name.to_owned(),
        partitions,
    });
    AddPartitionsToTxnTransaction {
        transactional_id: pending.txn_producer.id.clone(),
        producer_id: pending.txn_producer.producer.0,
        producer_epoch: pending.txn_producer.epoch.0,
        verify_only: pending.txn_producer.support != TxnClientSupport::LeaderAdds,
        topics: topics.collect(),
    }
}
