//! A DeleteRecords request that waits for the other replicas, and its response.

use std::collections::BTreeMap;

use klar_base::ids::Offset;
use klar_protocol::ErrorCode;
use klar_protocol::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};

use crate::partition_key::PartitionKey;
use crate::request::{Disposition, HandlerResult, RequestContext};

/// A DeleteRecords request that is done locally and waits for the other replicas.
#[derive(Debug)]
pub(crate) struct DelayedDeleteRecords {
    pub context: RequestContext,
    /// The status of each partition, by topic name and index.
    pub statuses: BTreeMap<(String, i32), DeleteRecordsStatus>,
    /// The partitions that wake this request.
    pub watched: Vec<PartitionKey>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum DeleteRecordsStatus {
    /// Every replica's log starts here or later.
    Complete(Offset),
    /// The lowest log start of any replica is `low`; all have to reach `target`.
    Waiting {
        key: PartitionKey,
        target: Offset,
        low: Offset,
    },
    Failed(ErrorCode),
}

impl DeleteRecordsStatus {
    pub(crate) fn watched(&self) -> Option<PartitionKey> {
        match self {
            DeleteRecordsStatus::Waiting { key, .. } => Some(*key),
            DeleteRecordsStatus::Complete(_) | DeleteRecordsStatus::Failed(_) => None,
        }
    }
}

impl DelayedDeleteRecords {
    /// Builds the response from the current state. Partitions that are still pending get REQUEST_TIMED_OUT.
    pub(crate) fn into_response(self) -> HandlerResult {
        let context = &self.context;
        let mut response = DeleteRecordsResponse::default();
        for ((name, partition_index), done) in self.statuses {
            let (low_watermark, error) = match done {
                DeleteRecordsStatus::Complete(low) => (low.0, ErrorCode::None),
                DeleteRecordsStatus::Waiting { low, .. } => (low.0, ErrorCode::RequestTimedOut),
                DeleteRecordsStatus::Failed(error) => (-1, error),
            };
            let result = DeleteRecordsPartitionResult {
                partition_index,
                low_watermark,
                error_code: context.error_code(error),
            };
            match response.topics.last_mut() {
                Some(topic) if topic.name == name => topic.partitions.push(result),
                _ => response.topics.push(DeleteRecordsTopicResult {
                    name,
                    partitions: vec![result],
                }),
            }
        }
        let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
        Ok(Disposition::Reply(parts))
    }
}
