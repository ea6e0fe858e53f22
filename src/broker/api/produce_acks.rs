//! Produces with acks=all: they wait for the in-sync replicas.
//!
//! Each partition a produce waits at knows it and wakes it when the high watermark moves or another leads. What was
//! appended stays appended whatever the answer: NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_LEADER_OR_FOLLOWER,
//! KAFKA_STORAGE_ERROR and REQUEST_TIMED_OUT say that the outcome is not known here.
//!
//! Differs from Apache Kafka: with durability `batch` a replica counts only with what it has synced.

use klar_base::ids::{ConnectionId, LeaderEpoch, Offset};
use klar_replica::Acked;
use klar_storage::Log;
use klar_wire::ErrorCode;
use klar_wire::messages::produce::ProduceResponse;

use super::super::Broker;
use super::super::dispatch::{Answer, Answered, Asked};
use super::super::parked::Waiting;
use super::super::replicas::partition::{PartitionKey, Role};
use super::super::replicas::roles::partition_of;
use super::produce::ProduceWait;

impl Broker {
    /// Answers a produce when its replicas have it, or has it wait for them.
    pub(super) fn wait_for_replicas(&mut self, mut wait: ProduceWait) -> Answered {
        self.settle_acks(&mut wait);
        if wait.pending.is_empty() {
            return self.finish_produce(&wait.asked, wait.acks, &wait.response);
        }
        let connection = wait.asked.connection;
        for key in &wait.waits_at {
            if let Some(partition) = partition_of(&mut self.replicas.topics, *key) {
                partition.ack_waiters.insert(connection);
            }
        }
        let deadline = wait.deadline;
        let waiting = Waiting::Produce(Box::new(wait));
        self.parked.put(connection, deadline, waiting);
        Ok(Answer::Parked)
    }

    /// Takes out of what is pending what is decided by now.
    fn settle_acks(&self, wait: &mut ProduceWait) {
        for one in std::mem::take(&mut wait.pending) {
            match self.replicated(one.key, one.leader_epoch, one.next) {
                Some(Ok(())) => {}
                Some(Err(error)) => wait.fail(one.place, error),
                None => wait.pending.push(one),
            }
        }
    }

    /// What became of records that end at `next` and that this broker appended in a leader epoch: all in-sync replicas
    /// have them, or that will not be known here; `None` while they are waited for.
    pub(super) fn replicated(
        &self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        next: Offset,
    ) -> Option<Result<(), ErrorCode>> {
        let partition = self.replicas.partition(key);
        let acked = match partition.map(|partition| &partition.role) {
            Some(Role::Leader(leader)) if leader.leader_epoch() == leader_epoch => {
                leader.acked(next)
            }
            _ => return Some(Err(ErrorCode::NotLeaderOrFollower)),
        };
        let log = partition.and_then(|partition| partition.log.as_ref());
        match acked {
            Acked::Yes => Some(Ok(())),
            // They wait for a sync that failed: nothing says whether they survive.
            Acked::Waiting if log.is_some_and(|log| is_lost(log, next)) => {
                Some(Err(ErrorCode::KafkaStorageError))
            }
            Acked::Waiting => None,
            Acked::TooFew => Some(Err(ErrorCode::NotEnoughReplicasAfterAppend)),
        }
    }

    /// Looks again at a produce that waits for replicas.
    pub(crate) fn retry_produce(&mut self, connection: ConnectionId) {
        let waits = self.parked.produce(connection);
        if waits.is_none_or(|wait| wait.pending.is_empty()) {
            return;
        }
        let Some(Waiting::Produce(mut wait)) = self.parked.take(connection) else {
            return;
        };
        self.settle_acks(&mut wait);
        if wait.pending.is_empty() {
            self.stop_waiting_for_acks(connection, &wait);
            let answered = self.finish_produce(&wait.asked, wait.acks, &wait.response);
            return self.conclude(&wait.asked, answered);
        }
        let deadline = wait.deadline;
        let waiting = Waiting::Produce(wait);
        self.parked.put(connection, deadline, waiting);
    }

    /// Answers a produce that waited for replicas as long as it may.
    pub(crate) fn time_produce_out(&mut self, connection: ConnectionId) {
        let Some(Waiting::Produce(mut wait)) = self.parked.take(connection) else {
            return;
        };
        self.settle_acks(&mut wait);
        for one in std::mem::take(&mut wait.pending) {
            wait.fail(one.place, ErrorCode::RequestTimedOut);
        }
        self.stop_waiting_for_acks(connection, &wait);
        let answered = self.finish_produce(&wait.asked, wait.acks, &wait.response);
        self.conclude(&wait.asked, answered);
    }

    /// Undoes what has partitions wake a produce.
    pub(crate) fn stop_waiting_for_acks(&mut self, connection: ConnectionId, wait: &ProduceWait) {
        for key in &wait.waits_at {
            if let Some(partition) = partition_of(&mut self.replicas.topics, *key) {
                partition.ack_waiters.remove(&connection);
            }
        }
    }
}

/// Whether it will never be known that everything below an offset is synced.
fn is_lost(log: &Log, end: Offset) -> bool {
    log.sync_failed() && log.recovery_point() < end
}

impl ProduceWait {
    /// An answer that waits, for nothing in particular yet.
    pub(super) fn new(asked: &Asked, acks: i16, response: ProduceResponse) -> ProduceWait {
        ProduceWait {
            asked: asked.clone(),
            acks,
            response,
            pending: Vec::new(),
            deadline: None,
            waits_at: Vec::new(),
        }
    }

    fn fail(&mut self, (topic, partition): (usize, usize), error: ErrorCode) {
        let answer = &mut self.response.responses[topic].partition_responses[partition];
        answer.error_code = self.asked.code(error);
        answer.base_offset = -1;
    }
}
