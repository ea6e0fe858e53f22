//! A transactional producer's requests to coordinators, sent one at a time: InitProducerId and EndTxn to the
//! transaction coordinator, and TxnOffsetCommit to the group coordinator.

use std::collections::BTreeMap;

use klar_base::ids::{PartitionIndex, ProducerEpoch, ProducerId, Time};
use klar_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use klar_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use klar_protocol::{ApiKey, EncodeError, ErrorCode, WireWriter};

use super::transactions::{
    QueuedGroupOffsets, TransactionEvent, TransactionManager, TransactionPhase,
};
use super::{Producer, ProducerIdState};
use crate::connections::{ClientRequestId, ClientResponse, LinkChannel};
use crate::find_coordinator::{self, CoordinatorKeyType};
use crate::{BrokerAddress, ClientError};

/// The first wait before a retry, in milliseconds (`retry.backoff.ms`).
const INITIAL_BACKOFF_MS: i64 = 100;
/// The longest wait before a retry, in milliseconds (`retry.backoff.max.ms`).
const MAX_BACKOFF_MS: i64 = 1_000;
/// The wait while the previous transaction is still completing, in milliseconds.
pub(super) const CONCURRENT_TXN_BACKOFF_MS: i64 = 20;

/// A request to a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TxnCoordinatorRequest {
    FindCoordinator(CoordinatorKeyType),
    InitProducerId,
    TxnOffsetCommit,
    EndTxn,
}

impl TxnCoordinatorRequest {
    /// The API, with the lowest and highest version that transaction version 2 can use.
    fn api(self) -> (ApiKey, i16, i16) {
        match self {
            TxnCoordinatorRequest::FindCoordinator(_) => (ApiKey::FindCoordinator, 1, i16::MAX),
            TxnCoordinatorRequest::InitProducerId => (ApiKey::InitProducerId, 3, 5),
            // The last version that names topics, and the first that adds the group to the transaction.
            TxnCoordinatorRequest::TxnOffsetCommit => (ApiKey::TxnOffsetCommit, 5, 5),
            TxnCoordinatorRequest::EndTxn => (ApiKey::EndTxn, 5, 5),
        }
    }

    fn coordinator_type(self) -> CoordinatorKeyType {
        match self {
            TxnCoordinatorRequest::FindCoordinator(key_type) => key_type,
            TxnCoordinatorRequest::InitProducerId | TxnCoordinatorRequest::EndTxn => {
                CoordinatorKeyType::TransactionalId
            }
            TxnCoordinatorRequest::TxnOffsetCommit => CoordinatorKeyType::Group,
        }
    }
}

/// The known coordinator addresses, and the request in flight to one of them.
#[derive(Default)]
pub(super) struct ProducerCoordinators {
    /// The transaction coordinator.
    transaction: Option<BrokerAddress>,
    /// The coordinator of the group whose offsets were sent last.
    group: Option<(String, BrokerAddress)>,
    in_flight: Option<(ClientRequestId, TxnCoordinatorRequest)>,
    not_before: Option<Time>,
    failures: u32,
    last_error: String,
}

impl ProducerCoordinators {
    /// Whether a request is in flight or a backoff is running.
    pub fn is_busy(&self, now: Time) -> bool {
        self.in_flight.is_some() || self.not_before.is_some_and(|at| at > now)
    }

    pub fn not_before(&self) -> Option<Time> {
        self.not_before.filter(|_| self.in_flight.is_none())
    }

    pub fn last_error(&self) -> &str {
        &self.last_error
    }

    fn address(&self, key_type: CoordinatorKeyType, name: &str) -> Option<BrokerAddress> {
        match key_type {
            CoordinatorKeyType::TransactionalId => self.transaction.clone(),
            CoordinatorKeyType::Group => {
                let known = self.group.as_ref().filter(|(group, _)| group == name);
                known.map(|(_, address)| address.clone())
            }
        }
    }

    fn forget(&mut self, key_type: CoordinatorKeyType) {
        match key_type {
            CoordinatorKeyType::TransactionalId => self.transaction = None,
            CoordinatorKeyType::Group => self.group = None,
        }
    }

    fn schedule_retry(&mut self, now: Time, why: &str) {
        let backoff_ms = (INITIAL_BACKOFF_MS << self.failures.min(10)).min(MAX_BACKOFF_MS);
        self.not_before = Some(now.plus_ms(backoff_ms));
        self.failures = self.failures.saturating_add(1);
        why.clone_into(&mut self.last_error);
    }

    /// Resets the backoff after a successful request.
    fn reset_backoff(&mut self) {
        self.not_before = None;
        self.failures = 0;
        self.last_error.clear();
    }

    /// Schedules a retry if the error is transient. Returns whether it was.
    fn retry_if_transient(
        &mut self,
        now: Time,
        key_type: CoordinatorKeyType,
        error: ErrorCode,
    ) -> bool {
        match error {
            ErrorCode::ConcurrentTransactions => {
                self.not_before = Some(now.plus_ms(CONCURRENT_TXN_BACKOFF_MS));
                error.name().clone_into(&mut self.last_error);
            }
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::RequestTimedOut => {
                self.forget(key_type);
                self.schedule_retry(now, error.name());
            }
            error if error.retriable() => self.schedule_retry(now, error.name()),
            _ => return false,
        }
        true
    }
}

impl TransactionManager {
    /// The transactional id or group id whose coordinator gets the request.
    fn coordinator_key(&self, key_type: CoordinatorKeyType) -> String {
        match key_type {
            CoordinatorKeyType::TransactionalId => self.id.clone(),
            CoordinatorKeyType::Group => {
                let first = self.offsets.front();
                first.map_or_else(String::new, |offsets| offsets.group.group_id.clone())
            }
        }
    }

    fn encode_request(
        &self,
        request: TxnCoordinatorRequest,
        (id, epoch): (ProducerId, ProducerEpoch),
        writer: &mut WireWriter,
        version: i16,
    ) -> Result<(), EncodeError> {
        match request {
            TxnCoordinatorRequest::FindCoordinator(key_type) => {
                find_coordinator::build_request(key_type, &self.coordinator_key(key_type), version)
                    .encode(writer, version)
            }
            TxnCoordinatorRequest::InitProducerId => InitProducerIdRequest {
                transactional_id: Some(self.id.clone()),
                transaction_timeout_ms: self.timeout_ms,
                ..InitProducerIdRequest::default()
            }
            .encode(writer, version),
            TxnCoordinatorRequest::EndTxn => EndTxnRequest {
                transactional_id: self.id.clone(),
                producer_id: id.0,
                producer_epoch: epoch.0,
                committed: self.phase == TransactionPhase::Committing,
            }
            .encode(writer, version),
            TxnCoordinatorRequest::TxnOffsetCommit => {
                let Some(first) = self.offsets.front() else {
                    return Ok(());
                };
                TxnOffsetCommitRequest {
                    transactional_id: self.id.clone(),
                    producer_id: id.0,
                    producer_epoch: epoch.0,
                    ..first.request()
                }
                .encode(writer, version)
            }
        }
    }
}

impl QueuedGroupOffsets {
    fn request(&self) -> TxnOffsetCommitRequest {
        let mut topics: Vec<TxnOffsetCommitRequestTopic> = Vec::new();
        for ((name, partition), offset) in &self.offsets {
            if topics.last().is_none_or(|last| last.name != *name) {
                topics.push(TxnOffsetCommitRequestTopic {
                    name: name.clone(),
                    ..TxnOffsetCommitRequestTopic::default()
                });
            }
            let topic = topics.last_mut().expect("one was pushed");
            topic.partitions.push(TxnOffsetCommitRequestPartition {
                partition_index: partition.0,
                committed_offset: offset.0,
                committed_metadata: Some(String::new()),
                ..TxnOffsetCommitRequestPartition::default()
            });
        }
        TxnOffsetCommitRequest {
            group_id: self.group.group_id.clone(),
            generation_id: self.group.generation,
            member_id: self.group.member_id.clone(),
            group_instance_id: self.group.instance_id.clone(),
            topics,
            ..TxnOffsetCommitRequest::default()
        }
    }
}

impl Producer {
    /// Sends a request to its coordinator, or FindCoordinator if the coordinator is unknown.
    pub(super) fn send_to_coordinator(&mut self, now: Time, request: TxnCoordinatorRequest) {
        let key_type = request.coordinator_type();
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let coordinators = &mut transactions.coordinators;
        let name = match key_type {
            CoordinatorKeyType::TransactionalId => String::new(),
            CoordinatorKeyType::Group => transactions.offsets[0].group.group_id.clone(),
        };
        match coordinators.address(key_type, &name) {
            None => {
                if let Some(link) = self.links.bootstrap_link(now) {
                    self.transmit(now, link, TxnCoordinatorRequest::FindCoordinator(key_type));
                }
            }
            Some(address) => match self.links.link_at(now, &address, LinkChannel::Main) {
                Some(link) => self.transmit(now, link, request),
                None if self.links.is_unreachable(now, &address, LinkChannel::Main) => {
                    coordinators.forget(key_type);
                    coordinators.schedule_retry(now, "no connection to the coordinator");
                }
                None => {}
            },
        }
    }

    fn transmit(&mut self, now: Time, link: crate::LinkId, request: TxnCoordinatorRequest) {
        let (key, lowest, highest) = request.api();
        let version = self.links.version(link, key, highest);
        let Some(version) = version.filter(|version| *version >= lowest) else {
            return self.fail_fatally(ClientError::Unsupported { api: key.name() });
        };
        let request_id = self.next_request_id();
        let identity = match self.id_state {
            ProducerIdState::Known(id, epoch) => (id, epoch),
            _ => (ProducerId::NONE, ProducerEpoch::NONE),
        };
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let write = |writer: &mut WireWriter, version| {
            transactions.encode_request(request, identity, writer, version)
        };
        match self
            .links
            .send(now, link, (key, version), Some(request_id), write)
        {
            Ok(()) => {
                transactions.coordinators.in_flight = Some((request_id, request));
                transactions.started |= request == TxnCoordinatorRequest::TxnOffsetCommit;
            }
            Err(error) => self.fail_fatally(ClientError::Malformed(error.to_string())),
        }
    }

    /// Takes the in-flight coordinator request if it has this id.
    fn take_in_flight(&mut self, request_id: ClientRequestId) -> Option<TxnCoordinatorRequest> {
        let in_flight = &mut self.transactions.as_mut()?.coordinators.in_flight;
        let in_flight = in_flight.take_if(|(in_flight, _)| *in_flight == request_id);
        in_flight.map(|(_, request)| request)
    }

    /// Handles a coordinator's response. Any other response is returned to the caller.
    pub(super) fn on_coordinator_response(
        &mut self,
        now: Time,
        reply: ClientResponse,
    ) -> Option<ClientResponse> {
        match self.take_in_flight(reply.request_id) {
            Some(TxnCoordinatorRequest::FindCoordinator(key_type)) => {
                self.on_coordinator(now, key_type, reply)
            }
            Some(TxnCoordinatorRequest::InitProducerId) => self.on_producer_id(now, reply),
            Some(TxnCoordinatorRequest::TxnOffsetCommit) => self.on_offsets(now, reply),
            Some(TxnCoordinatorRequest::EndTxn) => self.on_end(now, reply),
            None => return Some(reply),
        }
        None
    }

    /// Handles a lost coordinator request. Returns false if the id belongs to another request.
    pub(super) fn on_coordinator_request_lost(
        &mut self,
        now: Time,
        request_id: ClientRequestId,
        why: &str,
    ) -> bool {
        let Some(request) = self.take_in_flight(request_id) else {
            return false;
        };
        if let Some(transactions) = &mut self.transactions {
            transactions.ambiguous |= request == TxnCoordinatorRequest::EndTxn;
            transactions.coordinators.forget(request.coordinator_type());
            transactions.coordinators.schedule_retry(now, why);
        }
        true
    }

    fn on_coordinator(
        &mut self,
        now: Time,
        key_type: CoordinatorKeyType,
        mut reply: ClientResponse,
    ) {
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let name = transactions.coordinator_key(key_type);
        if name.is_empty() {
            // The transaction has failed in the meantime and sends no more offsets.
            return;
        }
        let coordinators = &mut transactions.coordinators;
        match find_coordinator::parse_response(&mut reply, &name) {
            Some(Ok((_, address))) => match key_type {
                CoordinatorKeyType::TransactionalId => coordinators.transaction = Some(address),
                CoordinatorKeyType::Group => coordinators.group = Some((name, address)),
            },
            None => coordinators.schedule_retry(now, "a malformed response"),
            Some(Err((code, message))) => {
                if !coordinators.retry_if_transient(
                    now,
                    key_type,
                    ErrorCode::from_code_or_unknown(code),
                ) {
                    let error = ClientError::broker(code, message);
                    match key_type {
                        CoordinatorKeyType::TransactionalId => self.fail_fatally(error),
                        CoordinatorKeyType::Group => self.fail_transaction(&error),
                    }
                }
            }
        }
    }

    fn on_producer_id(&mut self, now: Time, mut reply: ClientResponse) {
        let decoded = InitProducerIdResponse::decode(&mut reply.reader, reply.version);
        let identity = decoded.map(|a| (a.error_code, a.producer_id, a.producer_epoch));
        if self.adopt_producer_id(now, identity.ok())
            && let Some(transactions) = &mut self.transactions
        {
            transactions.phase = TransactionPhase::Ready;
            transactions.events.push_back(TransactionEvent::Ready);
        }
    }

    fn on_end(&mut self, now: Time, mut reply: ClientResponse) {
        let decoded = EndTxnResponse::decode(&mut reply.reader, reply.version);
        let identity = decoded.map(|a| (a.error_code, a.producer_id, a.producer_epoch));
        if self.adopt_producer_id(now, identity.ok()) {
            self.complete_transaction();
        }
    }

    /// Adopts the producer id and epoch from a response. If there are none, handles the error and returns false.
    fn adopt_producer_id(&mut self, now: Time, reply: Option<(i16, i64, i16)>) -> bool {
        let Some(transactions) = &mut self.transactions else {
            return false;
        };
        let coordinators = &mut transactions.coordinators;
        let Some((code, id, epoch)) = reply else {
            transactions.ambiguous = true;
            coordinators.schedule_retry(now, "a malformed response");
            return false;
        };
        let error = ErrorCode::from_code_or_unknown(code);
        match error {
            ErrorCode::None if id >= 0 && epoch >= 0 => {
                coordinators.reset_backoff();
                transactions.ambiguous = false;
                self.set_producer_id(ProducerId(id), ProducerEpoch(epoch));
                return true;
            }
            ErrorCode::None => {
                transactions.ambiguous = true;
                let why = "the coordinator returned no producer id".to_owned();
                self.fail_fatally(ClientError::Malformed(why));
            }
            // The request may have taken effect despite the error.
            error
                if coordinators.retry_if_transient(
                    now,
                    CoordinatorKeyType::TransactionalId,
                    error,
                ) =>
            {
                transactions.ambiguous |= error != ErrorCode::ConcurrentTransactions;
            }
            ErrorCode::TransactionAbortable
                if transactions.phase == TransactionPhase::Committing =>
            {
                transactions.ambiguous = false;
                self.fail_transaction(&ClientError::broker(code, None));
            }
            // Older coordinators report PRODUCER_FENCED with this error.
            ErrorCode::InvalidProducerEpoch => {
                let fenced = ErrorCode::ProducerFenced.code();
                self.fail_fatally(ClientError::broker(fenced, None));
            }
            _ => self.fail_fatally(ClientError::broker(code, None)),
        }
        false
    }

    fn on_offsets(&mut self, now: Time, mut reply: ClientResponse) {
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let coordinators = &mut transactions.coordinators;
        // If no offsets are queued, the transaction has failed in the meantime.
        let Some(first) = transactions.offsets.front_mut() else {
            return;
        };
        let decoded = TxnOffsetCommitResponse::decode(&mut reply.reader, reply.version);
        let Ok(response) = decoded else {
            return coordinators.schedule_retry(now, "a malformed response");
        };
        let mut codes = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let index = PartitionIndex(partition.partition_index);
                codes.insert((topic.name.clone(), index), partition.error_code);
            }
        }
        first.offsets.retain(|key, _| codes.get(key) != Some(&0));
        let Some(key) = first.offsets.keys().next() else {
            transactions.offsets.pop_front();
            return coordinators.reset_backoff();
        };
        match codes.get(key) {
            None => {
                coordinators.schedule_retry(now, "the coordinator's response omits a partition")
            }
            Some(code) => {
                let error = ErrorCode::from_code_or_unknown(*code);
                if !coordinators.retry_if_transient(now, CoordinatorKeyType::Group, error) {
                    self.fail_transaction(&ClientError::broker(*code, None));
                }
            }
        }
    }

    /// Puts the producer into its final error state.
    fn fail_fatally(&mut self, error: ClientError) {
        if let Some(transactions) = &mut self.transactions {
            let committing = transactions.phase == TransactionPhase::Committing;
            transactions.phase = TransactionPhase::Over;
            transactions.offsets.clear();
            transactions.events.push_back(TransactionEvent::Over {
                error,
                may_be_committed: committing && transactions.ambiguous,
            });
        }
    }
}
