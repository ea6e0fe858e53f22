//! What a transactional producer asks coordinators, one request at a time: InitProducerId and EndTxn that of its
//! `transactional.id`, TxnOffsetCommit that of a group.

use std::collections::BTreeMap;

use klar_base::ids::{PartitionIndex, ProducerEpoch, ProducerId, Time};
use klar_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use klar_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use klar_wire::{ApiKey, EncodeError, ErrorCode, Writer};

use super::transactions::{GroupOffsets, TransactionEvent, TransactionPhase, Transactions};
use super::{Identity, Producer};
use crate::finding::{self, Coordinated};
use crate::links::{Answer, Lane, Ticket};
use crate::{Address, CallError};

/// First pause before a coordinator is asked again, milliseconds (`retry.backoff.ms`).
const FIRST_PAUSE_MS: i64 = 100;
/// Longest such pause, milliseconds (`retry.backoff.max.ms`).
const MAX_PAUSE_MS: i64 = 1_000;
/// Pause while the transaction before is still being ended, milliseconds.
pub(super) const CONCURRENT_PAUSE_MS: i64 = 20;

/// A request to a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Find(Coordinated),
    ProducerId,
    Offsets,
    End,
}

impl Request {
    /// The API with the versions that transaction version 2 uses, lowest and highest.
    fn api(self) -> (ApiKey, i16, i16) {
        match self {
            Request::Find(_) => (ApiKey::FindCoordinator, 1, i16::MAX),
            Request::ProducerId => (ApiKey::InitProducerId, 3, 5),
            // The last version that names topics, and the first that adds the group to the transaction.
            Request::Offsets => (ApiKey::TxnOffsetCommit, 5, 5),
            Request::End => (ApiKey::EndTxn, 5, 5),
        }
    }

    fn addressee(self) -> Coordinated {
        match self {
            Request::Find(what) => what,
            Request::ProducerId | Request::End => Coordinated::TransactionalId,
            Request::Offsets => Coordinated::Group,
        }
    }
}

/// The coordinators as far as they are known, and what is asked of them.
#[derive(Default)]
pub(super) struct Coordinators {
    /// Of the transactional id.
    own: Option<Address>,
    /// Of the group whose offsets were sent last.
    group: Option<(String, Address)>,
    asked: Option<(Ticket, Request)>,
    not_before: Option<Time>,
    failures: u32,
    trouble: String,
}

impl Coordinators {
    /// Whether an answer or a pause is waited for.
    pub fn is_busy(&self, now: Time) -> bool {
        self.asked.is_some() || self.not_before.is_some_and(|at| at > now)
    }

    pub fn not_before(&self) -> Option<Time> {
        self.not_before.filter(|_| self.asked.is_none())
    }

    pub fn trouble(&self) -> &str {
        &self.trouble
    }

    fn address(&self, what: Coordinated, name: &str) -> Option<Address> {
        match what {
            Coordinated::TransactionalId => self.own.clone(),
            Coordinated::Group => {
                let known = self.group.as_ref().filter(|(group, _)| group == name);
                known.map(|(_, address)| address.clone())
            }
        }
    }

    fn forget(&mut self, what: Coordinated) {
        match what {
            Coordinated::TransactionalId => self.own = None,
            Coordinated::Group => self.group = None,
        }
    }

    fn ask_again(&mut self, now: Time, why: &str) {
        let pause_ms = (FIRST_PAUSE_MS << self.failures.min(10)).min(MAX_PAUSE_MS);
        self.not_before = Some(now.plus_ms(pause_ms));
        self.failures = self.failures.saturating_add(1);
        why.clone_into(&mut self.trouble);
    }

    /// A coordinator did what it was asked.
    fn went_well(&mut self) {
        self.not_before = None;
        self.failures = 0;
        self.trouble.clear();
    }

    /// Whether an error may be over soon; then the request is made again.
    fn is_passing(&mut self, now: Time, what: Coordinated, error: ErrorCode) -> bool {
        match error {
            ErrorCode::ConcurrentTransactions => {
                self.not_before = Some(now.plus_ms(CONCURRENT_PAUSE_MS));
                error.name().clone_into(&mut self.trouble);
            }
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::RequestTimedOut => {
                self.forget(what);
                self.ask_again(now, error.name());
            }
            error if error.retriable() => self.ask_again(now, error.name()),
            _ => return false,
        }
        true
    }
}

impl Transactions {
    /// The name whose coordinator a request goes to.
    fn addressee(&self, what: Coordinated) -> String {
        match what {
            Coordinated::TransactionalId => self.id.clone(),
            Coordinated::Group => {
                let first = self.offsets.front();
                first.map_or_else(String::new, |offsets| offsets.group.group_id.clone())
            }
        }
    }

    fn write(
        &self,
        request: Request,
        (id, epoch): (ProducerId, ProducerEpoch),
        writer: &mut Writer,
        version: i16,
    ) -> Result<(), EncodeError> {
        match request {
            Request::Find(what) => {
                finding::question(what, &self.addressee(what), version).encode(writer, version)
            }
            Request::ProducerId => InitProducerIdRequest {
                transactional_id: Some(self.id.clone()),
                transaction_timeout_ms: self.timeout_ms,
                ..InitProducerIdRequest::default()
            }
            .encode(writer, version),
            Request::End => EndTxnRequest {
                transactional_id: self.id.clone(),
                producer_id: id.0,
                producer_epoch: epoch.0,
                committed: self.phase == TransactionPhase::Committing,
            }
            .encode(writer, version),
            Request::Offsets => {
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

impl GroupOffsets {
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
    /// Sends a request to its coordinator, or first the question who that is.
    pub(super) fn ask_coordinator(&mut self, now: Time, request: Request) {
        let what = request.addressee();
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let coordinators = &mut transactions.coordinators;
        let name = match what {
            Coordinated::TransactionalId => String::new(),
            Coordinated::Group => transactions.offsets[0].group.group_id.clone(),
        };
        match coordinators.address(what, &name) {
            None => {
                if let Some(link) = self.links.bootstrap_link(now) {
                    self.transmit(now, link, Request::Find(what));
                }
            }
            Some(address) => match self.links.link_at(now, &address, Lane::Main) {
                Some(link) => self.transmit(now, link, request),
                None if self.links.is_unreachable(now, &address, Lane::Main) => {
                    coordinators.forget(what);
                    coordinators.ask_again(now, "no connection to the coordinator");
                }
                None => {}
            },
        }
    }

    fn transmit(&mut self, now: Time, link: crate::LinkId, request: Request) {
        let (key, lowest, highest) = request.api();
        let version = self.links.version(link, key, highest);
        let Some(version) = version.filter(|version| *version >= lowest) else {
            return self.end_for_good(CallError::Unsupported { api: key.name() });
        };
        let ticket = self.ticket();
        let identity = match self.identity {
            Identity::Known(id, epoch) => (id, epoch),
            _ => (ProducerId::NONE, ProducerEpoch::NONE),
        };
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let write =
            |writer: &mut Writer, version| transactions.write(request, identity, writer, version);
        match self
            .links
            .send(now, link, (key, version), Some(ticket), write)
        {
            Ok(()) => {
                transactions.coordinators.asked = Some((ticket, request));
                transactions.started |= request == Request::Offsets;
            }
            Err(error) => self.end_for_good(CallError::Malformed(error.to_string())),
        }
    }

    /// What was asked with this ticket, if a coordinator was.
    fn take_asked(&mut self, ticket: Ticket) -> Option<Request> {
        let asked = &mut self.transactions.as_mut()?.coordinators.asked;
        let asked = asked.take_if(|(asked, _)| *asked == ticket);
        asked.map(|(_, request)| request)
    }

    /// Takes a coordinator's answer in; gives back any other.
    pub(super) fn take_coordinators(&mut self, now: Time, answer: Answer) -> Option<Answer> {
        match self.take_asked(answer.ticket) {
            Some(Request::Find(what)) => self.on_coordinator(now, what, answer),
            Some(Request::ProducerId) => self.on_producer_id(now, answer),
            Some(Request::Offsets) => self.on_offsets(now, answer),
            Some(Request::End) => self.on_end(now, answer),
            None => return Some(answer),
        }
        None
    }

    /// Takes in that a coordinator will not answer. False if none was asked with this ticket.
    pub(super) fn lose_coordinators(&mut self, now: Time, ticket: Ticket, why: &str) -> bool {
        let Some(request) = self.take_asked(ticket) else {
            return false;
        };
        if let Some(transactions) = &mut self.transactions {
            transactions.ambiguous |= request == Request::End;
            transactions.coordinators.forget(request.addressee());
            transactions.coordinators.ask_again(now, why);
        }
        true
    }

    fn on_coordinator(&mut self, now: Time, what: Coordinated, mut answer: Answer) {
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let name = transactions.addressee(what);
        if name.is_empty() {
            // The transaction failed meanwhile, and sends no offsets any more.
            return;
        }
        let coordinators = &mut transactions.coordinators;
        match finding::read(&mut answer, &name) {
            Some(Ok((_, address))) => match what {
                Coordinated::TransactionalId => coordinators.own = Some(address),
                Coordinated::Group => coordinators.group = Some((name, address)),
            },
            None => coordinators.ask_again(now, "an unreadable answer"),
            Some(Err((code, message))) => {
                if !coordinators.is_passing(now, what, ErrorCode::answered(code)) {
                    let error = CallError::broker(code, message);
                    match what {
                        Coordinated::TransactionalId => self.end_for_good(error),
                        Coordinated::Group => self.fail_transaction(&error),
                    }
                }
            }
        }
    }

    fn on_producer_id(&mut self, now: Time, mut answer: Answer) {
        let decoded = InitProducerIdResponse::decode(&mut answer.reader, answer.version);
        let identity = decoded.map(|a| (a.error_code, a.producer_id, a.producer_epoch));
        if self.take_identity(now, identity.ok())
            && let Some(transactions) = &mut self.transactions
        {
            transactions.phase = TransactionPhase::Ready;
            transactions.events.push_back(TransactionEvent::Ready);
        }
    }

    fn on_end(&mut self, now: Time, mut answer: Answer) {
        let decoded = EndTxnResponse::decode(&mut answer.reader, answer.version);
        let identity = decoded.map(|a| (a.error_code, a.producer_id, a.producer_epoch));
        if self.take_identity(now, identity.ok()) {
            self.transaction_ended();
        }
    }

    /// Takes over the producer id and the epoch of an answer. False if it has none, which is dealt with.
    fn take_identity(&mut self, now: Time, answer: Option<(i16, i64, i16)>) -> bool {
        let Some(transactions) = &mut self.transactions else {
            return false;
        };
        let coordinators = &mut transactions.coordinators;
        let Some((code, id, epoch)) = answer else {
            transactions.ambiguous = true;
            coordinators.ask_again(now, "an unreadable answer");
            return false;
        };
        let error = ErrorCode::answered(code);
        match error {
            ErrorCode::None if id >= 0 && epoch >= 0 => {
                coordinators.went_well();
                transactions.ambiguous = false;
                self.know_identity(ProducerId(id), ProducerEpoch(epoch));
                return true;
            }
            ErrorCode::None => {
                transactions.ambiguous = true;
                let why = "the coordinator gave no producer id".to_owned();
                self.end_for_good(CallError::Malformed(why));
            }
            // It may have been written and not answered for.
            error if coordinators.is_passing(now, Coordinated::TransactionalId, error) => {
                transactions.ambiguous |= error != ErrorCode::ConcurrentTransactions;
            }
            ErrorCode::TransactionAbortable
                if transactions.phase == TransactionPhase::Committing =>
            {
                transactions.ambiguous = false;
                self.fail_transaction(&CallError::broker(code, None));
            }
            // Coordinators that do not know the newer error name the older one.
            ErrorCode::InvalidProducerEpoch => {
                let fenced = ErrorCode::ProducerFenced.code();
                self.end_for_good(CallError::broker(fenced, None));
            }
            _ => self.end_for_good(CallError::broker(code, None)),
        }
        false
    }

    fn on_offsets(&mut self, now: Time, mut answer: Answer) {
        let Some(transactions) = &mut self.transactions else {
            return;
        };
        let coordinators = &mut transactions.coordinators;
        // Without any the transaction failed meanwhile.
        let Some(first) = transactions.offsets.front_mut() else {
            return;
        };
        let decoded = TxnOffsetCommitResponse::decode(&mut answer.reader, answer.version);
        let Ok(response) = decoded else {
            return coordinators.ask_again(now, "an unreadable answer");
        };
        let mut codes = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let index = PartitionIndex(partition.partition_index);
                codes.insert((topic.name.clone(), index), partition.error_code);
            }
        }
        first
            .offsets
            .retain(|place, _| codes.get(place) != Some(&0));
        let Some(place) = first.offsets.keys().next() else {
            transactions.offsets.pop_front();
            return coordinators.went_well();
        };
        match codes.get(place) {
            None => coordinators.ask_again(now, "the coordinator did not answer for a partition"),
            Some(code) => {
                let error = ErrorCode::answered(*code);
                if !coordinators.is_passing(now, Coordinated::Group, error) {
                    self.fail_transaction(&CallError::broker(*code, None));
                }
            }
        }
    }

    /// Nothing more is taken from this producer.
    fn end_for_good(&mut self, error: CallError) {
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
