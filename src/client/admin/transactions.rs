//! The admin client for transactions: aborts the transaction of a `transactional.id`, or one that no coordinator knows any
//! more.
//!
//! It works on one request at a time, in steps. It looks up the target first, so that a wrong name changes nothing. Every
//! request ends in exactly one answer.

use std::collections::VecDeque;

use klar_base::ids::{Offset, PartitionIndex, ProducerId, Time};
use klar_wire::messages::describe_producers::{DescribeProducersResponse, ProducerState};
use klar_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use klar_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use klar_wire::{ApiKey, DecodeError, EncodeError, ErrorCode, Writer};

use super::{OperationId, PATIENCE_MS, UNKNOWN_TOPIC_PATIENCE_MS, requests::RETRY_PAUSE_MS};
use crate::admin_requests::describe_producers;
use crate::finding::{self, Coordinated};
use crate::links::{Answer, Lane, Links, Ticket};
use crate::machine::OverLinks;
use crate::{Address, CallError, LinksConfig};

/// The timeout that the transactional id gets with its new epoch, milliseconds: nobody writes with that.
const TIMEOUT_MS: i32 = 1;

/// One transaction to abort.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AbortRequest {
    /// The one of this `transactional.id`, by fencing its producer.
    OfId(String),
    /// The one that begins at this offset of a partition, by a marker in that partition alone.
    Hanging {
        topic: String,
        partition: PartitionIndex,
        first: Offset,
    },
}

/// What an aborted transaction was.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbortAnswer {
    pub producer_id: ProducerId,
    /// There was one to abort. If not, the producer is fenced all the same.
    pub was_open: bool,
}

/// An admin of transactions as a state machine.
pub struct TransactionAdmin {
    links: Links,
    tasks: VecDeque<Task>,
    asked: Option<Ticket>,
    not_before: Option<Time>,
    answers: VecDeque<(OperationId, Result<AbortAnswer, CallError>)>,
    next_number: u64,
    last_step: Time,
}

struct Task {
    id: OperationId,
    request: AbortRequest,
    step: Step,
    /// It was when the coordinator was asked first.
    was_open: bool,
    since: Time,
    last_error: String,
}

/// What is asked next.
#[derive(Debug, Clone, PartialEq)]
enum Step {
    /// Who coordinates the transactional id.
    Find,
    /// Whether the coordinator knows it.
    Describe(Address),
    /// Its next epoch.
    Fence(Address),
    /// The producers of the partition.
    Producers,
    /// A marker for this one.
    Marker(ProducerState),
}

impl Step {
    fn api(&self) -> ApiKey {
        match self {
            Step::Find => ApiKey::FindCoordinator,
            Step::Describe(_) => ApiKey::DescribeTransactions,
            Step::Fence(_) => ApiKey::InitProducerId,
            Step::Producers => ApiKey::DescribeProducers,
            Step::Marker(_) => ApiKey::WriteTxnMarkers,
        }
    }
}

/// What an answer leads to.
enum Next {
    Step(Step),
    /// Fences the producer of a transactional id, which has an open transaction or not.
    Fence(Address, bool),
    Done(ProducerId),
    Refused(i16, Option<String>),
}

impl TransactionAdmin {
    pub fn new(config: LinksConfig) -> TransactionAdmin {
        TransactionAdmin {
            links: Links::new(config),
            tasks: VecDeque::new(),
            asked: None,
            not_before: None,
            answers: VecDeque::new(),
            next_number: 0,
            last_step: Time(i64::MIN),
        }
    }

    /// Has a transaction aborted; the answer comes with [`poll_answer`](Self::poll_answer).
    pub fn request(&mut self, now: Time, request: AbortRequest) -> OperationId {
        let id = OperationId(self.number());
        let step = match &request {
            AbortRequest::OfId(_) => Step::Find,
            AbortRequest::Hanging { topic, .. } => {
                self.links.want_topic(now, topic);
                Step::Producers
            }
        };
        // A hanging one that is found is open.
        let was_open = matches!(request, AbortRequest::Hanging { .. });
        self.tasks.push_back(Task {
            id,
            request,
            step,
            was_open,
            since: now,
            last_error: String::new(),
        });
        id
    }

    /// The next answer.
    pub fn poll_answer(&mut self) -> Option<(OperationId, Result<AbortAnswer, CallError>)> {
        self.answers.pop_front()
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn finish(&mut self, answer: Result<AbortAnswer, CallError>) {
        let Some(task) = self.tasks.pop_front() else {
            return;
        };
        if let AbortRequest::Hanging { topic, .. } = &task.request {
            let mut others = self.tasks.iter().map(|other| &other.request);
            let is_about = |other: &AbortRequest| match other {
                AbortRequest::Hanging { topic: other, .. } => other == topic,
                AbortRequest::OfId(_) => false,
            };
            if !others.any(is_about) {
                self.links.forget_topic(topic);
            }
        }
        self.asked = None;
        self.not_before = None;
        self.answers.push_back((task.id, answer));
    }

    /// Begins the request anew after a pause: coordinators and leaders may have changed.
    fn try_again(&mut self, now: Time, why: &str) {
        self.asked = None;
        self.not_before = Some(now.plus_ms(RETRY_PAUSE_MS));
        self.links.refresh_soon(now);
        if let Some(task) = self.tasks.front_mut() {
            why.clone_into(&mut task.last_error);
            task.step = match (&task.step, &task.request) {
                (Step::Fence(_), _) => return,
                (_, AbortRequest::OfId(_)) => Step::Find,
                (_, AbortRequest::Hanging { .. }) => Step::Producers,
            };
        }
    }

    /// Ends the first request if it has waited too long; whether it did.
    fn give_up(&mut self, now: Time) -> bool {
        let Some(task) = self.tasks.front() else {
            return false;
        };
        let waited_ms = (now.since_us(task.since) / 1000) as i64;
        let missing = self.missing(&task.request);
        if waited_ms >= PATIENCE_MS {
            let error = CallError::timed_out(waited_ms, &task.last_error);
            self.finish(Err(error));
        } else if let Some(error) = missing.filter(|_| waited_ms >= UNKNOWN_TOPIC_PATIENCE_MS) {
            self.finish(Err(error));
        } else {
            return false;
        }
        true
    }

    /// Why the partition that a request is about cannot be found, by the newest Metadata answer.
    fn missing(&self, request: &AbortRequest) -> Option<CallError> {
        let AbortRequest::Hanging {
            topic, partition, ..
        } = request
        else {
            return None;
        };
        let cluster = &self.links.cluster;
        match cluster.topics.get(topic)?.error {
            0 if cluster.partition(topic, *partition).is_some() => None,
            0 => {
                let why = format!("topic {topic} has no partition {partition}");
                let code = ErrorCode::UnknownTopicOrPartition.code();
                Some(CallError::broker(code, Some(why)))
            }
            code => Some(CallError::broker(code, None)),
        }
    }

    /// Sends what the first request needs now, if there is a link for it.
    fn send(&mut self, now: Time) {
        let Some(task) = self.tasks.front() else {
            return;
        };
        let link = match (&task.step, &task.request) {
            (Step::Describe(at) | Step::Fence(at), _) => {
                let link = self.links.link_at(now, at, Lane::Main);
                if link.is_none() && self.links.is_unreachable(now, at, Lane::Main) {
                    return self.look_elsewhere(now);
                }
                link
            }
            (
                _,
                AbortRequest::Hanging {
                    topic, partition, ..
                },
            ) => match self.links.cluster.leader(topic, *partition) {
                Some(leader) => self.links.link_to(now, leader),
                None => return self.links.refresh_soon(now),
            },
            _ => self.links.bootstrap_link(now),
        };
        let Some(link) = link else {
            return;
        };
        let key = task.step.api();
        let Some(version) = self.links.version(link, key, i16::MAX) else {
            return self.finish(Err(CallError::Unsupported { api: key.name() }));
        };
        self.next_number += 1;
        let ticket = Ticket(self.next_number);
        let write = |writer: &mut Writer, version| task.write(writer, version);
        let sent = self
            .links
            .send(now, link, (key, version), Some(ticket), write);
        match sent {
            Ok(()) => self.asked = Some(ticket),
            Err(error) => self.finish(Err(CallError::Malformed(error.to_string()))),
        }
    }

    /// The coordinator is not there any more.
    fn look_elsewhere(&mut self, now: Time) {
        self.try_again(now, "no connection to the coordinator");
        // A hanging transaction has no coordinator to look for: `try_again` has sent it back to the partition's leader.
        if let Some(task) = self.tasks.front_mut()
            && matches!(task.request, AbortRequest::OfId(_))
        {
            task.step = Step::Find;
        }
    }

    fn on_next(&mut self, now: Time, next: Next) {
        match next {
            Next::Step(step) => {
                if let Some(task) = self.tasks.front_mut() {
                    task.step = step;
                }
            }
            Next::Fence(at, is_open) => {
                if let Some(task) = self.tasks.front_mut() {
                    task.step = Step::Fence(at);
                    task.was_open |= is_open;
                }
            }
            Next::Done(producer_id) => {
                let was_open = self.tasks.front().is_some_and(|task| task.was_open);
                self.finish(Ok(AbortAnswer {
                    producer_id,
                    was_open,
                }));
            }
            Next::Refused(code, message) => {
                let error = ErrorCode::answered(code);
                let moved = matches!(
                    error,
                    ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable
                );
                if moved {
                    self.look_elsewhere(now);
                } else if error.retriable() {
                    self.try_again(now, error.name());
                } else {
                    self.finish(Err(CallError::broker(code, message)));
                }
            }
        }
    }
}

impl Task {
    fn write(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        match (&self.step, &self.request) {
            (Step::Find, AbortRequest::OfId(id)) => {
                finding::question(Coordinated::TransactionalId, id, version).encode(writer, version)
            }
            (Step::Describe(_), AbortRequest::OfId(id)) => DescribeTransactionsRequest {
                transactional_ids: vec![id.clone()],
            }
            .encode(writer, version),
            (Step::Fence(_), AbortRequest::OfId(id)) => InitProducerIdRequest {
                transactional_id: Some(id.clone()),
                transaction_timeout_ms: TIMEOUT_MS,
                ..InitProducerIdRequest::default()
            }
            .encode(writer, version),
            (
                Step::Producers,
                AbortRequest::Hanging {
                    topic, partition, ..
                },
            ) => {
                describe_producers(vec![(topic.clone(), vec![partition.0])]).encode(writer, version)
            }
            (
                Step::Marker(producer),
                AbortRequest::Hanging {
                    topic, partition, ..
                },
            ) => WriteTxnMarkersRequest {
                markers: vec![WritableTxnMarker {
                    producer_id: producer.producer_id,
                    producer_epoch: i16::try_from(producer.producer_epoch).unwrap_or(i16::MAX),
                    transaction_result: false,
                    topics: vec![WritableTxnMarkerTopic {
                        name: topic.clone(),
                        partition_indexes: vec![partition.0],
                    }],
                    // No coordinator wrote to the partition yet: 0 is older than none.
                    coordinator_epoch: producer.coordinator_epoch.max(0),
                    ..WritableTxnMarker::default()
                }],
            }
            .encode(writer, version),
            _ => unreachable!("each request has its own steps"),
        }
    }

    fn read(&self, mut answer: Answer) -> Result<Next, DecodeError> {
        let version = answer.version;
        let reader = &mut answer.reader;
        let silent = Next::Refused(ErrorCode::UnknownServerError.code(), None);
        Ok(match (&self.step, &self.request) {
            (Step::Find, AbortRequest::OfId(id)) => match finding::read(&mut answer, id) {
                Some(Ok((_, at))) => Next::Step(Step::Describe(at)),
                Some(Err((code, message))) => Next::Refused(code, message),
                None => silent,
            },
            (Step::Describe(at), _) => {
                let response = DescribeTransactionsResponse::decode(reader, version)?;
                let Some(found) = response.transaction_states.into_iter().next() else {
                    return Ok(silent);
                };
                let is_idle = ["Empty", "CompleteCommit", "CompleteAbort"];
                match found.error_code {
                    0 => {
                        let is_open = !is_idle.contains(&found.transaction_state.as_str());
                        Next::Fence(at.clone(), is_open)
                    }
                    code => Next::Refused(code, None),
                }
            }
            (Step::Fence(_), _) => {
                let response = InitProducerIdResponse::decode(reader, version)?;
                match response.error_code {
                    0 => Next::Done(ProducerId(response.producer_id)),
                    code => Next::Refused(code, None),
                }
            }
            (Step::Producers, AbortRequest::Hanging { first, .. }) => {
                let response = DescribeProducersResponse::decode(reader, version)?;
                let mut all = response.topics.into_iter().flat_map(|t| t.partitions);
                let Some(partition) = all.next() else {
                    return Ok(silent);
                };
                let mut producers = partition.active_producers.into_iter();
                let begins = |one: &ProducerState| one.current_txn_start_offset == first.0;
                match (partition.error_code, producers.find(begins)) {
                    (0, Some(producer)) => Next::Step(Step::Marker(producer)),
                    (0, None) => {
                        let why = format!("no open transaction begins at offset {first}");
                        Next::Refused(ErrorCode::InvalidTxnState.code(), Some(why))
                    }
                    (code, _) => Next::Refused(code, partition.error_message),
                }
            }
            (Step::Marker(producer), _) => {
                let response = WriteTxnMarkersResponse::decode(reader, version)?;
                let topics = response.markers.into_iter().flat_map(|m| m.topics);
                match topics.flat_map(|t| t.partitions).next() {
                    Some(partition) if partition.error_code == 0 => {
                        Next::Done(ProducerId(producer.producer_id))
                    }
                    Some(partition) => Next::Refused(partition.error_code, None),
                    None => silent,
                }
            }
            _ => silent,
        })
    }
}

impl OverLinks for TransactionAdmin {
    fn links(&mut self) -> &mut Links {
        &mut self.links
    }

    fn take_answer(&mut self, now: Time, answer: Answer) {
        if self
            .asked
            .take_if(|asked| *asked == answer.ticket)
            .is_none()
        {
            return;
        }
        let Some(task) = self.tasks.front() else {
            return;
        };
        match task.read(answer) {
            Ok(next) => self.on_next(now, next),
            Err(error) => self.finish(Err(CallError::Malformed(error.to_string()))),
        }
    }

    fn on_lost(&mut self, now: Time, ticket: Ticket, why: &str) {
        if self.asked.take_if(|asked| *asked == ticket).is_some() {
            self.try_again(now, why);
        }
    }

    fn step(&mut self, now: Time) {
        self.last_step = now;
        while self.give_up(now) {}
        let pausing = self.not_before.is_some_and(|at| at > now);
        if self.asked.is_none() && !pausing {
            self.send(now);
        }
    }

    fn next_step(&self) -> Option<Time> {
        let times = self.tasks.front().into_iter().flat_map(|task| {
            [
                task.since.plus_ms(UNKNOWN_TOPIC_PATIENCE_MS),
                task.since.plus_ms(PATIENCE_MS),
            ]
        });
        // What was due at the last step was done then, or waits for something else in this list.
        times
            .chain(self.not_before)
            .filter(|at| *at > self.last_step)
            .chain(self.links.next_wakeup())
            .min()
    }
}
