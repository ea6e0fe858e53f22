//! A Produce that waits for the disk, for replicas or for its transaction's coordinator.

use crate::joining::Transactional;
use crate::partition_key::PartitionKey;
use crate::request::Asked;
use klar_base::ids::{LeaderEpoch, Offset, Time};
use klar_wire::ErrorCode;
use klar_wire::messages::produce::{ProduceRequest, ProduceResponse};

/// A produce whose records are in the log and whose answer waits for the sync or for replicas.
#[derive(Debug)]
pub(crate) struct ProduceWait {
    pub asked: Asked,
    pub acks: i16,
    pub response: ProduceResponse,
    /// What replicas do not have yet.
    pub pending: Vec<Pending>,
    /// When it stops waiting for replicas.
    pub deadline: Option<Time>,
    /// The partitions that wake it.
    pub waits_at: Vec<PartitionKey>,
}

impl ProduceWait {
    /// An answer that waits, for nothing in particular yet.
    pub(crate) fn new(asked: &Asked, acks: i16, response: ProduceResponse) -> ProduceWait {
        ProduceWait {
            asked: asked.clone(),
            acks,
            response,
            pending: Vec::new(),
            deadline: None,
            waits_at: Vec::new(),
        }
    }

    pub(crate) fn fail(&mut self, (topic, partition): (usize, usize), error: ErrorCode) {
        let answer = &mut self.response.responses[topic].partition_responses[partition];
        answer.error_code = self.asked.code(error);
        answer.base_offset = -1;
    }
}

/// Records that all in-sync replicas must have.
#[derive(Debug)]
pub(crate) struct Pending {
    pub key: PartitionKey,
    pub leader_epoch: LeaderEpoch,
    /// Where they end.
    pub next: Offset,
    /// Their topic and partition in the answer.
    pub place: (usize, usize),
}

/// A request, and how long the frame was that its records lie in.
#[derive(Debug)]
pub(crate) struct Sent {
    pub request: ProduceRequest,
    pub frame_bytes: usize,
}

/// A produce that waits until its partitions belong to its transaction.
#[derive(Debug)]
pub(crate) struct JoinWait {
    pub asked: Asked,
    pub sent: Sent,
    pub who: Transactional,
}
