//! Whether a transaction may write to partitions that this broker leads (KIP-890).
//!
//! It may if it has already written there. Otherwise the broker asks the transaction's coordinator. For clients of
//! transaction version 2, that request adds the partition to the transaction. Older clients add it themselves, and the
//! answer confirms that. Produce and TxnOffsetCommit use the same function, [`Joining::may_join`]. Their requests wait for
//! the answer.
//!
//! A request to the coordinator that fails with a retriable error is repeated until the client's request has waited long
//! enough. If the transaction ends meanwhile, the records sent for it must not begin the next one.

use std::collections::{BTreeMap, BTreeSet};

use crate::effect::PeerLane;
use crate::node::Node;
use crate::partition_key::PartitionKey;
use crate::peers::Purpose;
use crate::replicas::Replicas;
use crate::replicas::roles::partition_of;
use crate::request::Asked;
use klar_base::ids::{BrokerId, ConnectionId, ProducerEpoch, ProducerId, Time};
use klar_state::txn::STATE_TOPIC;
use klar_storage::{FirstSequence, Marker};
use klar_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
};
use klar_wire::{ApiKey, ErrorCode, Reader};

/// The version brokers ask in.
const VERSION: i16 = 5;
/// Milliseconds before a coordinator is asked again.
const RETRY_MS: i64 = 20;
/// Transactions that one question is about.
const ASKED_AT_ONCE: usize = 1_000;
/// Bytes of requests that wait for coordinators. One that does not fit is refused at once, and its client tries again.
const HELD_BYTES: usize = 128 * 1024 * 1024;

/// Who writes in which transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Transactional {
    /// `transactional.id`.
    pub id: String,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub client: ClientKnows,
}

/// What a client's version of a request says about how it handles transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientKnows {
    /// It adds partitions itself and does not know TRANSACTION_ABORTABLE.
    Nothing,
    /// It adds partitions itself.
    Abortable,
    /// Transaction version 2: the leader adds the partition.
    LeaderAdds,
}

/// Which partitions a transaction may write to.
#[derive(Debug, Default)]
pub(super) struct Joined(BTreeMap<PartitionKey, Verdict>);

/// Whether a transaction may write to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Unknown,
    May,
    MayNot(ErrorCode),
}

/// Requests that wait for a transaction's coordinator.
#[derive(Debug, Default)]
pub(super) struct Joining {
    by_connection: BTreeMap<ConnectionId, Join>,
    held_bytes: usize,
}

#[derive(Debug)]
struct Join {
    who: Transactional,
    verdicts: BTreeMap<PartitionKey, Verdict>,
    stage: Stage,
    /// Why it has not been answered, in case that it never is.
    trouble: ErrorCode,
    until: Time,
    /// Of the request that waits.
    held_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// To be asked at this moment.
    Due(Time),
    /// To be asked once its coordinator has answered others.
    Queued,
    Asked,
    Answered,
}

impl ClientKnows {
    /// By the version of a Produce or a TxnOffsetCommit.
    pub fn of(api: ApiKey, version: i16) -> ClientKnows {
        let (abortable, leader_adds) = match api {
            ApiKey::Produce => (11, 12),
            _ => (4, 5),
        };
        match version {
            _ if version >= leader_adds => ClientKnows::LeaderAdds,
            _ if version >= abortable => ClientKnows::Abortable,
            _ => ClientKnows::Nothing,
        }
    }

    /// The coordinator's word as this client understands it.
    fn understood(self, code: i16) -> ErrorCode {
        match ErrorCode::from_code(code) {
            Some(ErrorCode::ProducerFenced) => ErrorCode::InvalidProducerEpoch,
            Some(ErrorCode::TransactionAbortable) if self == ClientKnows::Nothing => {
                ErrorCode::InvalidTxnState
            }
            Some(error) => error,
            None => ErrorCode::UnknownServerError,
        }
    }
}

/// Whether the coordinator may say something else soon.
fn passes(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::ConcurrentTransactions
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NetworkException
    )
}

impl Joined {
    /// Whether the transaction may write to a partition that this broker leads.
    ///
    /// # Errors
    /// Why not. A partition that this broker leads only since the request came is to be tried again.
    pub fn check(&self, key: PartitionKey) -> Result<(), ErrorCode> {
        match self.0.get(&key) {
            Some(Verdict::May) => Ok(()),
            Some(Verdict::MayNot(error)) => Err(*error),
            Some(Verdict::Unknown) | None => Err(ErrorCode::NotLeaderOrFollower),
        }
    }
}

impl Join {
    fn try_again(&mut self, now: Time, trouble: ErrorCode) {
        self.trouble = trouble;
        self.stage = Stage::Due(now.plus_ms(RETRY_MS));
    }

    /// The partitions that the coordinator is asked about.
    fn unknown(&self) -> impl Iterator<Item = PartitionKey> {
        let verdicts = self.verdicts.iter();
        let unknown = verdicts.filter(|(_, verdict)| **verdict == Verdict::Unknown);
        unknown.map(|(key, _)| *key)
    }

    /// Ends the wait: what is not known by now is refused.
    fn refuse(&mut self, error: ErrorCode) {
        for verdict in self.verdicts.values_mut() {
            if *verdict == Verdict::Unknown {
                *verdict = Verdict::MayNot(error);
            }
        }
        self.stage = Stage::Answered;
    }

    /// Takes in what the coordinator said of each partition.
    fn take_codes(&mut self, now: Time, codes: &BTreeMap<PartitionKey, i16>) {
        let mut told = Vec::new();
        for key in self.unknown() {
            told.push((
                key,
                match codes.get(&key) {
                    Some(0) => Verdict::May,
                    Some(code) => Verdict::MayNot(self.who.client.understood(*code)),
                    // The topic was deleted meanwhile.
                    None => Verdict::MayNot(ErrorCode::UnknownTopicOrPartition),
                },
            ));
        }
        let passing = told.iter().find_map(|(_, verdict)| match verdict {
            Verdict::MayNot(error) => Some(*error).filter(|error| passes(*error)),
            _ => None,
        });
        if let Some(error) = passing {
            return self.try_again(now, error);
        }
        self.verdicts.extend(told);
        self.stage = Stage::Answered;
    }
}

impl Joining {
    /// Ends the verifications that are overdue and sends those that are due. Returns the connections that have a result.
    pub fn drive(&mut self, node: &mut Node, now: Time) -> Vec<ConnectionId> {
        if self.by_connection.is_empty() {
            return Vec::new();
        }
        for join in self.by_connection.values_mut() {
            if join.until <= now && join.stage != Stage::Answered {
                join.refuse(join.trouble);
            }
        }
        self.ask_to_join(node, now);
        let joins = self.by_connection.iter();
        let answered = joins.filter(|(_, join)| join.stage == Stage::Answered);
        answered.map(|(id, _)| *id).collect()
    }

    /// A connection is gone, and so is what it asked.
    pub fn forget_connection(&mut self, id: ConnectionId) {
        let _told = self.end(id);
    }

    /// Ends a connection's wait: what is not known by now is refused.
    pub(crate) fn end(&mut self, id: ConnectionId) -> Option<Joined> {
        let mut join = self.by_connection.remove(&id)?;
        self.held_bytes -= join.held_bytes;
        join.refuse(join.trouble);
        Some(Joined(join.verdicts))
    }

    /// Counts what a connection's request keeps in memory while it waits. If there is no room for it, its wait is over.
    pub fn hold(&mut self, id: ConnectionId, bytes: usize) -> Option<Joined> {
        if self.held_bytes.saturating_add(bytes) > HELD_BYTES {
            return self.end(id);
        }
        let join = self.by_connection.get_mut(&id)?;
        self.held_bytes += bytes;
        join.held_bytes += bytes;
        None
    }

    /// When a coordinator is to be asked again, or a request has waited long enough.
    pub fn next_wakeup(&self) -> Option<Time> {
        let joins = self.by_connection.values();
        let wakeups = joins.filter_map(|join| match join.stage {
            Stage::Due(at) => Some(at.min(join.until)),
            Stage::Queued | Stage::Asked => Some(join.until),
            Stage::Answered => None,
        });
        wakeups.min()
    }

    /// Lets every request wait so much longer for its coordinator.
    pub fn postpone_deadlines(&mut self, by_us: u64) {
        for join in self.by_connection.values_mut() {
            join.until = join.until.plus_us(by_us);
        }
    }

    /// A transaction was marked as ended in a partition.
    pub fn on_marker(&mut self, key: PartitionKey, marker: &Marker) {
        for join in self.by_connection.values_mut() {
            // With an epoch for each transaction, a marker of the same one ended the transaction before.
            let of_last = join.who.client == ClientKnows::LeaderAdds;
            let ended = join.who.producer == marker.producer
                && !(of_last && join.who.epoch == marker.epoch);
            let error = if join.who.epoch < marker.epoch {
                ErrorCode::InvalidProducerEpoch
            } else {
                ErrorCode::InvalidTxnState
            };
            if let Some(verdict) = join.verdicts.get_mut(&key).filter(|_| ended) {
                *verdict = Verdict::MayNot(error);
            }
        }
    }

    /// Which of these partitions a transaction may write to; `None` while its coordinator is asked. Then the request has to
    /// wait in `parked`, as `Waiting::Joining` or to be answered later, and calls this again when it is woken.
    ///
    /// With each partition comes the first sequence that is to be written, −1 for none.
    pub(crate) fn may_join(
        &mut self,
        node: &Node,
        replicas: &mut Replicas,
        asked: &Asked,
        who: &Transactional,
        partitions: &[(PartitionKey, i32)],
    ) -> Option<Joined> {
        let connection = asked.connection;
        if let Some(join) = self.by_connection.get(&connection) {
            let waits = join.stage != Stage::Answered && asked.patience.get().is_some();
            return if waits { None } else { self.end(connection) };
        }
        let verifies = node.flag("transaction.partition.verification.enable");
        let adds = who.client == ClientKnows::LeaderAdds;
        let mut verdicts = BTreeMap::new();
        for (key, sequence) in partitions {
            let partition = partition_of(&mut replicas.topics, *key);
            let partition = partition.filter(|partition| partition.role.leads());
            // Without a log, or elsewhere, the write itself finds out.
            let Some(log) = partition.and_then(|partition| partition.log.as_mut()) else {
                continue;
            };
            let known = log.producers().get(who.producer);
            let verdict = if known.is_some_and(|known| who.epoch < known.epoch) {
                Verdict::MayNot(ErrorCode::InvalidProducerEpoch)
            } else if log.has_open_transaction(who.producer, who.epoch) || !(adds || verifies) {
                Verdict::May
            } else {
                let first = FirstSequence {
                    epoch: who.epoch,
                    sequence: *sequence,
                    epoch_per_transaction: adds,
                };
                log.expect(who.producer, first);
                Verdict::Unknown
            };
            verdicts.insert(*key, verdict);
        }
        if !verdicts
            .values()
            .any(|verdict| *verdict == Verdict::Unknown)
        {
            return Some(Joined(verdicts));
        }
        let join = Join {
            who: who.clone(),
            verdicts,
            stage: Stage::Due(asked.now),
            trouble: ErrorCode::CoordinatorNotAvailable,
            until: asked.patience.get().unwrap_or(asked.now),
            held_bytes: 0,
        };
        self.by_connection.insert(connection, join);
        None
    }

    /// Sends each coordinator that is not being asked what is due.
    fn ask_to_join(&mut self, node: &mut Node, now: Time) {
        let due = |join: &Join| match join.stage {
            Stage::Due(at) => at <= now,
            Stage::Queued => true,
            Stage::Asked | Stage::Answered => false,
        };
        let joins = self.by_connection.iter();
        let joins = joins.filter(|(_, join)| due(join));
        let joins: Vec<(ConnectionId, Option<BrokerId>)> = joins
            .map(|(id, join)| (*id, node.coordinator_of(STATE_TOPIC, &join.who.id)))
            .collect();
        let mut questions: BTreeMap<BrokerId, Vec<ConnectionId>> = BTreeMap::new();
        let mut named = BTreeSet::new();
        for (connection, to) in joins {
            let Some(join) = self.by_connection.get_mut(&connection) else {
                continue;
            };
            let Some(to) = to else {
                join.try_again(now, ErrorCode::CoordinatorNotAvailable);
                continue;
            };
            join.stage = Stage::Queued;
            if !node.peers.is_free(to, PeerLane::Joining) {
                continue;
            }
            let question = questions.entry(to).or_default();
            // An answer names transactions, so each comes once.
            if question.len() < ASKED_AT_ONCE && named.insert(join.who.id.clone()) {
                join.stage = Stage::Asked;
                question.push(connection);
            }
        }
        questions.retain(|_, connections| !connections.is_empty());
        for (to, connections) in questions {
            let joins = connections
                .iter()
                .filter_map(|id| self.by_connection.get(id));
            let transactions = joins.map(|join| transaction_of(node, join)).collect();
            let request = AddPartitionsToTxnRequest {
                transactions,
                ..AddPartitionsToTxnRequest::default()
            };
            let purpose = Purpose::Join(connections);
            node.ask(now, to, VERSION, purpose, |writer| {
                request.encode(writer, VERSION)
            });
        }
    }

    /// A coordinator answered for the transactions of these connections.
    pub(crate) fn on_join_answer(
        &mut self,
        node: &Node,
        now: Time,
        connections: &[ConnectionId],
        version: i16,
        mut body: Reader,
    ) {
        let answer = AddPartitionsToTxnResponse::decode(&mut body, version);
        let Ok(answer) = answer else {
            return self.on_join_lost(now, connections);
        };
        let results = answer.results_by_transaction.into_iter();
        let results: BTreeMap<_, _> = results
            .map(|result| (result.transactional_id, result.topic_results))
            .collect();
        for connection in connections {
            let Some(join) = self.by_connection.get_mut(connection) else {
                continue;
            };
            if join.stage != Stage::Asked {
                continue;
            }
            let client = join.who.client;
            if answer.error_code != 0 {
                match client.understood(answer.error_code) {
                    error if passes(error) => join.try_again(now, error),
                    // Clients do not know that this broker asked.
                    ErrorCode::ClusterAuthorizationFailed => {
                        join.refuse(ErrorCode::InvalidTxnState);
                    }
                    error => join.refuse(error),
                }
                continue;
            }
            let topics = results.get(&join.who.id).into_iter().flatten();
            let mut codes = BTreeMap::new();
            for topic in topics {
                let id = node.image.topic_named(&topic.name).map(|topic| topic.id);
                for partition in &topic.results_by_partition {
                    if let Some(id) = id {
                        let key = (id, partition.partition_index);
                        codes.insert(key, partition.partition_error_code);
                    }
                }
            }
            join.take_codes(now, &codes);
        }
    }

    /// A coordinator did not answer.
    pub(crate) fn on_join_lost(&mut self, now: Time, connections: &[ConnectionId]) {
        for connection in connections {
            if let Some(join) = self.by_connection.get_mut(connection)
                && join.stage == Stage::Asked
            {
                join.try_again(now, ErrorCode::NetworkException);
            }
        }
    }
}

fn transaction_of(node: &Node, join: &Join) -> AddPartitionsToTxnTransaction {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (id, index) in join.unknown() {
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
        transactional_id: join.who.id.clone(),
        producer_id: join.who.producer.0,
        producer_epoch: join.who.epoch.0,
        verify_only: join.who.client != ClientKnows::LeaderAdds,
        topics: topics.collect(),
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{LeaderEpoch, TopicId};
    use klar_wire::records::EndMarker;

    use super::*;

    fn join(verdict: Verdict) -> Join {
        let who = Transactional {
            id: "tx".to_owned(),
            producer: ProducerId(1),
            epoch: ProducerEpoch(3),
            client: ClientKnows::LeaderAdds,
        };
        Join {
            who,
            verdicts: BTreeMap::from([((TopicId::ZERO, 0), verdict)]),
            stage: Stage::Due(Time(0)),
            trouble: ErrorCode::CoordinatorNotAvailable,
            until: Time(9),
            held_bytes: 0,
        }
    }

    #[test]
    fn requests_that_wait_take_no_more_than_their_share_of_memory() {
        let mut joining = Joining::default();
        let (first, second) = (ConnectionId(1), ConnectionId(2));
        for id in [first, second] {
            joining.by_connection.insert(id, join(Verdict::Unknown));
        }
        assert!(joining.hold(first, HELD_BYTES).is_none());
        let refused = joining.hold(second, 1).expect("there is no room");
        let refused = refused.check((TopicId::ZERO, 0));
        assert_eq!(refused, Err(ErrorCode::CoordinatorNotAvailable));
        joining.forget_connection(first);
        assert_eq!((joining.held_bytes, joining.by_connection.len()), (0, 0));
    }

    #[test]
    fn only_the_end_of_its_own_transaction_keeps_a_batch_out() {
        let marker = |epoch| Marker {
            producer: ProducerId(1),
            epoch: ProducerEpoch(epoch),
            end: EndMarker {
                committed: true,
                coordinator_epoch: LeaderEpoch(0),
            },
            transaction_version: 2,
        };
        let key = (TopicId::ZERO, 0);
        // With transaction version 2 a marker has the epoch after that of its transaction.
        for (epoch, client, stays) in [
            (3, ClientKnows::LeaderAdds, true),
            (4, ClientKnows::LeaderAdds, false),
            (3, ClientKnows::Abortable, false),
        ] {
            let mut joining = Joining::default();
            let mut join = join(Verdict::May);
            join.who.client = client;
            joining.by_connection.insert(ConnectionId(1), join);
            joining.on_marker(key, &marker(epoch));
            let joined = joining.end(ConnectionId(1)).expect("it is there");
            assert_eq!(joined.check(key).is_ok(), stays, "{epoch} {client:?}");
        }
    }

    #[test]
    fn what_passes_is_asked_again_and_the_rest_is_final() {
        let key = (TopicId::ZERO, 0);
        let concurrent = ErrorCode::ConcurrentTransactions.code();
        let fenced = ErrorCode::ProducerFenced.code();
        let mut join = join(Verdict::Unknown);
        join.take_codes(Time(0), &BTreeMap::from([(key, concurrent)]));
        assert_eq!(join.stage, Stage::Due(Time(0).plus_ms(RETRY_MS)));
        join.take_codes(Time(0), &BTreeMap::from([(key, fenced)]));
        assert_eq!(join.stage, Stage::Answered);
        let refused = Verdict::MayNot(ErrorCode::InvalidProducerEpoch);
        assert_eq!(join.verdicts[&key], refused);
    }
}
