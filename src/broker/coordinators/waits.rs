//! Answers of coordinators that wait: for a rebalance, for what was written to be committed, or for there to be a
//! coordinator.

use std::collections::BTreeSet;

use super::answers::GroupAnswer;
use super::loading::{Coordinator, leads};
use super::transaction_answers::TransactionAnswer;
use crate::partition_key::PartitionKey;
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use crate::request::{Answered, Asked};
use klar_base::ids::{ConnectionId, LeaderEpoch, Offset};
use klar_state::group::Refusal;

/// Who waits for a coordinator, or for what it wrote.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// Requests that wait for their coordinator.
    pub later: BTreeSet<ConnectionId>,
    /// Answers whose records are not committed yet.
    pub gated: BTreeSet<ConnectionId>,
    /// What the former wait for may be there now.
    pub retry: bool,
}

/// An answer on its way, of one coordinator or the other.
#[derive(Debug)]
pub(crate) enum Held {
    Group(GroupAnswer),
    Transaction(TransactionAnswer),
}

/// What must be committed before an answer leaves.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Gate {
    /// Of the internal topic that has the records.
    pub partition: PartitionKey,
    pub epoch: LeaderEpoch,
    pub end: Offset,
    /// Which part of the answer it is about.
    pub place: usize,
}

impl Waits {
    /// A connection is gone, and so is whatever waited on it.
    pub fn forget_connection(&mut self, id: ConnectionId) {
        self.later.remove(&id);
        self.gated.remove(&id);
    }
}

impl Gate {
    /// For an answer that reveals what a coordinator has now.
    pub fn of<S>(coordinator: &Coordinator<S>, place: usize) -> Gate {
        Gate {
            partition: coordinator.key,
            epoch: coordinator.epoch,
            end: coordinator.applied,
            place,
        }
    }

    /// The same for another part of the answer.
    pub fn about(self, place: usize) -> Gate {
        Gate { place, ..self }
    }
}

impl From<GroupAnswer> for Held {
    fn from(answer: GroupAnswer) -> Held {
        Held::Group(answer)
    }
}

impl From<TransactionAnswer> for Held {
    fn from(answer: TransactionAnswer) -> Held {
        Held::Transaction(answer)
    }
}

impl Held {
    /// Turns a part of the answer into an error, because its change is not known to be committed.
    pub fn fail(&mut self, place: usize, refusal: Refusal) {
        match self {
            Held::Group(answer) => answer.fail(place, refusal),
            Held::Transaction(answer) => answer.fail(place, refusal),
        }
    }

    pub fn send(&self, asked: &Asked) -> Answered {
        match self {
            Held::Group(answer) => answer.send(asked),
            Held::Transaction(answer) => answer.send(asked),
        }
    }
}

/// The partition a gate is about, while this broker leads it in the same epoch.
pub(crate) fn behind<'a>(replicas: &'a Replicas, gate: &Gate) -> Option<&'a Partition> {
    let held = leads(replicas, gate.partition, gate.epoch);
    replicas.partition(gate.partition).filter(|_| held)
}

pub(crate) fn is_open(replicas: &Replicas, gate: &Gate) -> bool {
    let partition = behind(replicas, gate);
    partition.is_none_or(|partition| partition.high_watermark >= gate.end)
}
