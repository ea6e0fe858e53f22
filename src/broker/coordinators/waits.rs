//! Answers of coordinators that wait: for a rebalance, for what was written to be committed, or for there to be a
//! coordinator.

use std::collections::BTreeSet;

use klar_base::ids::{ConnectionId, LeaderEpoch, Offset, Time};
use klar_base::plants::{Plant, planted};
use klar_state::group::{Refusal, Reply};
use klar_wire::ApiKey;

use super::answers::{GroupAnswer, answer_to};
use super::loading::{Coordinator, leads};
use super::transaction_answers::TransactionAnswer;
use crate::Broker;
use crate::dispatch::{Answered, Asked};
use crate::parked::Waiting;
use crate::replicas::partition::{Partition, PartitionKey};

/// Who waits for a coordinator, or for what it wrote.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// Requests that wait for their coordinator.
    later: BTreeSet<ConnectionId>,
    /// Answers whose records are not committed yet.
    gated: BTreeSet<ConnectionId>,
    /// What the former wait for may be there now.
    pub retry: bool,
}

/// An answer on its way, of one coordinator or the other.
#[derive(Debug)]
pub(crate) enum Held {
    Group(GroupAnswer),
    Transaction(TransactionAnswer),
}

/// An answer that waits for a rebalance, or for what it reveals to be committed.
#[derive(Debug)]
pub(crate) struct GroupWait {
    pub asked: Asked,
    /// `None` while the group has not answered.
    pub answer: Option<Held>,
    pub gates: Vec<Gate>,
    /// How long it waits for them to open; `None` while the group has not answered.
    pub until: Option<Time>,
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
    fn fail(&mut self, place: usize, refusal: Refusal) {
        match self {
            Held::Group(answer) => answer.fail(place, refusal),
            Held::Transaction(answer) => answer.fail(place, refusal),
        }
    }

    fn send(&self, asked: &Asked) -> Answered {
        match self {
            Held::Group(answer) => answer.send(asked),
            Held::Transaction(answer) => answer.send(asked),
        }
    }
}

impl Broker {
    /// A group answers somebody who waited.
    pub(super) fn deliver(&mut self, now: Time, to: ConnectionId, reply: Reply, gate: Gate) {
        let Some(Waiting::Group(wait)) = self.parked.get(to) else {
            return;
        };
        if wait.answer.is_some() {
            return;
        }
        let Some(Waiting::Group(mut wait)) = self.parked.take(to) else {
            return;
        };
        let answer = answer_to(&wait.asked, reply);
        wait.answer = Some(answer.into());
        wait.gates = vec![gate];
        wait.until = Some(self.committed_by_then(now));
        self.send_or_gate(*wait);
    }

    pub(super) fn refuse_waiting(&mut self, to: ConnectionId, refusal: Refusal) {
        let Some(Waiting::Group(wait)) = self.parked.get(to) else {
            return;
        };
        let answer = match wait.asked.api {
            ApiKey::SyncGroup => Reply::Synced(Err(refusal)),
            _ => Reply::NotJoined(refusal, String::new()),
        };
        if wait.answer.is_some() {
            return;
        }
        if let Some(Waiting::Group(wait)) = self.parked.take(to) {
            let answer = answer_to(&wait.asked, answer);
            let answered = answer.send(&wait.asked);
            self.conclude(&wait.asked, answered);
        }
    }

    /// Has a request wait for its group.
    pub(crate) fn await_group(&mut self, asked: &Asked) {
        let wait = GroupWait {
            asked: asked.clone(),
            answer: None,
            gates: Vec::new(),
            until: None,
        };
        let waiting = Waiting::Group(Box::new(wait));
        self.parked.put(asked.connection, None, waiting);
    }

    /// Sends an answer once everything it reveals is committed.
    pub(crate) fn answer_once_committed(
        &mut self,
        asked: &Asked,
        answer: impl Into<Held>,
        gates: Vec<Gate>,
    ) {
        self.send_or_gate(GroupWait {
            asked: asked.clone(),
            answer: Some(answer.into()),
            gates,
            until: Some(self.committed_by_then(asked.now)),
        });
    }

    /// Deadline for committing what an answer reveals.
    fn committed_by_then(&self, now: Time) -> Time {
        let settings = &self.node.settings;
        now.plus_ms(settings.number(&self.node.image, "offsets.commit.timeout.ms"))
    }

    fn send_or_gate(&mut self, mut wait: GroupWait) {
        self.open_gates(&mut wait);
        let connection = wait.asked.connection;
        if wait.gates.is_empty() {
            if let Some(answer) = wait.answer {
                let answered = answer.send(&wait.asked);
                self.conclude(&wait.asked, answered);
            }
            return;
        }
        self.waits.gated.insert(connection);
        let until = wait.until;
        let waiting = Waiting::Group(Box::new(wait));
        self.parked.put(connection, until, waiting);
    }

    /// Removes the gates that are open. What another broker coordinates by now fails with NOT_COORDINATOR.
    fn open_gates(&self, wait: &mut GroupWait) {
        let GroupWait { answer, gates, .. } = wait;
        gates.retain(|gate| match (self.behind(gate), answer.as_mut()) {
            (Some(_), _) if planted(Plant::TellsUncommitted) => false,
            (Some(partition), _) => partition.high_watermark < gate.end,
            (None, Some(answer)) => {
                answer.fail(gate.place, Refusal::NotCoordinator);
                false
            }
            (None, None) => false,
        });
    }

    /// The partition a gate is about, while this broker leads it in the same epoch.
    fn behind(&self, gate: &Gate) -> Option<&Partition> {
        let held = leads(&self.replicas, gate.partition, gate.epoch);
        self.replicas.partition(gate.partition).filter(|_| held)
    }

    /// Sends the answers whose records are committed by now.
    pub(super) fn answer_gated(&mut self) {
        let gated: Vec<ConnectionId> = self.waits.gated.iter().copied().collect();
        for connection in gated {
            let open = match self.parked.get(connection) {
                Some(Waiting::Group(wait)) => wait.gates.iter().any(|gate| self.is_open(gate)),
                _ => true,
            };
            if !open {
                continue;
            }
            self.waits.gated.remove(&connection);
            if let Some(Waiting::Group(wait)) = self.parked.take(connection) {
                self.send_or_gate(*wait);
            }
        }
    }

    fn is_open(&self, gate: &Gate) -> bool {
        let partition = self.behind(gate);
        partition.is_none_or(|partition| partition.high_watermark >= gate.end)
    }

    /// An answer has waited for its records as long as it may: nobody knows whether they will be committed.
    pub(crate) fn time_group_out(&mut self, now: Time, connection: ConnectionId) {
        self.waits.gated.remove(&connection);
        let Some(Waiting::Group(mut wait)) = self.parked.take(connection) else {
            return;
        };
        self.open_gates(&mut wait);
        if let Some(mut answer) = wait.answer {
            for gate in &wait.gates {
                answer.fail(gate.place, Refusal::NotAvailable);
            }
            wait.asked.now = now;
            let answered = answer.send(&wait.asked);
            self.conclude(&wait.asked, answered);
        }
    }

    /// Keeps a request until its coordinator is there.
    pub(crate) fn keep_for_later(&mut self, asked: &Asked) {
        self.waits.later.insert(asked.connection);
        let deadline = asked.patience.get();
        let waiting = Waiting::Later(Box::new(asked.clone()));
        self.parked.put(asked.connection, deadline, waiting);
    }

    /// Answers the requests that waited for their coordinator, if it may be there now. Returns whether there were any.
    pub(super) fn answer_all_later(&mut self, now: Time) -> bool {
        if !std::mem::take(&mut self.waits.retry) || self.waits.later.is_empty() {
            return false;
        }
        let later: Vec<ConnectionId> = self.waits.later.iter().copied().collect();
        for connection in later {
            self.answer_later(now, connection, true);
        }
        true
    }

    /// Answers a request that waited for its coordinator. Without patience it gets an answer now, whatever the state.
    pub(crate) fn answer_later(&mut self, now: Time, connection: ConnectionId, patient: bool) {
        self.waits.later.remove(&connection);
        if let Some(Waiting::Later(mut asked)) = self.parked.take(connection) {
            asked.now = now;
            if !patient {
                asked.patience.set(None);
            }
            self.answer_here(&asked);
        }
    }
}
