//! A Produce request that waits for the disk, for replicas or for its transaction's coordinator.

use klar_base::ids::{LeaderEpoch, Offset, ProducerId, Time};
use klar_protocol::ErrorCode;
use klar_protocol::messages::produce::{ProduceRequest, ProduceResponse};

use crate::partition_key::PartitionKey;
use crate::request::{HandlerResult, RequestContext};
use crate::txn_verification::TxnProducerInfo;

/// A produce request whose records are in the log and whose response waits for the sync or for replicas.
#[derive(Debug)]
pub(crate) struct DelayedProduce {
    pub context: RequestContext,
    pub acks: i16,
    pub is_transactional: bool,
    pub response: ProduceResponse,
    /// The appends that are not replicated or synced yet.
    pub pending: Vec<PendingAck>,
    /// When the request stops waiting for replicas.
    pub deadline: Option<Time>,
    /// The partitions that wake this request.
    pub watched: Vec<PartitionKey>,
}

impl DelayedProduce {
    /// A delayed request without pending acks or a deadline yet.
    pub(crate) fn new(
        context: &RequestContext,
        acks: i16,
        response: ProduceResponse,
    ) -> DelayedProduce {
        DelayedProduce {
            context: context.clone(),
            acks,
            is_transactional: false,
            response,
            pending: Vec::new(),
            deadline: None,
            watched: Vec::new(),
        }
    }

    pub(crate) fn fail(&mut self, (topic, partition): (usize, usize), error: ErrorCode) {
        let answer = &mut self.response.responses[topic].partition_responses[partition];
        answer.error_code = self.context.error_code(error);
        answer.base_offset = -1;
    }
}

/// A produce request that was handled while an earlier one of its connection waited.
#[derive(Debug)]
pub(crate) enum PipelinedProduce {
    /// It has appended records. It begins to watch their partitions when its turn comes.
    Appended(Box<DelayedProduce>),
    /// It has appended nothing, and only its result must wait.
    Completed(Box<RequestContext>, HandlerResult),
}

/// An append that is not acknowledged yet. With acks=all, all in-sync replicas must have it first.
#[derive(Debug)]
pub(crate) struct PendingAck {
    pub key: PartitionKey,
    pub leader_epoch: LeaderEpoch,
    pub end_offset: Offset,
    /// Whether this broker must have synced it first.
    pub needs_sync: bool,
    pub producer: ProducerId,
    pub records: u64,
    /// The indexes of its topic and partition in the response.
    pub position: (usize, usize),
}

/// A decoded produce request, and the length of the frame that its records point into.
#[derive(Debug)]
pub(crate) struct ReceivedProduce {
    pub request: ProduceRequest,
    pub frame_bytes: usize,
}

/// A produce request that waits until its partitions are verified to belong to its transaction.
#[derive(Debug)]
pub(crate) struct UnverifiedProduce {
    pub context: RequestContext,
    pub received: ReceivedProduce,
    pub txn_producer: TxnProducerInfo,
}
