//! A DeleteRecords that waits for the other replicas, and its response.

use std::collections::BTreeMap;

use crate::partition_key::PartitionKey;
use crate::request::{Answer, Answered, Asked};
use klar_base::ids::Offset;
use klar_wire::ErrorCode;
use klar_wire::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};

/// Records that are deleted here, and whose deletion other replicas have not taken over yet.
#[derive(Debug)]
pub(crate) struct DeletionWait {
    pub asked: Asked,
    /// By topic and partition.
    pub done: BTreeMap<(String, i32), Done>,
    /// The partitions that wake it.
    pub waits_at: Vec<PartitionKey>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Done {
    /// Every replica's log starts here or later.
    Everywhere(Offset),
    /// Some log starts at `low`, and all have to start at `target`.
    Waiting {
        key: PartitionKey,
        target: Offset,
        low: Offset,
    },
    Failed(ErrorCode),
}

impl Done {
    pub(crate) fn waits_at(&self) -> Option<PartitionKey> {
        match self {
            Done::Waiting { key, .. } => Some(*key),
            Done::Everywhere(_) | Done::Failed(_) => None,
        }
    }
}

impl DeletionWait {
    /// The answer, as things stand: what is still waited for has taken too long.
    pub(crate) fn answer(self) -> Answered {
        let asked = &self.asked;
        let mut response = DeleteRecordsResponse::default();
        for ((name, partition_index), done) in self.done {
            let (low_watermark, error) = match done {
                Done::Everywhere(low) => (low.0, ErrorCode::None),
                Done::Waiting { low, .. } => (low.0, ErrorCode::RequestTimedOut),
                Done::Failed(error) => (-1, error),
            };
            let result = DeleteRecordsPartitionResult {
                partition_index,
                low_watermark,
                error_code: asked.code(error),
            };
            match response.topics.last_mut() {
                Some(topic) if topic.name == name => topic.partitions.push(result),
                _ => response.topics.push(DeleteRecordsTopicResult {
                    name,
                    partitions: vec![result],
                }),
            }
        }
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        Ok(Answer::Reply(parts))
    }
}
