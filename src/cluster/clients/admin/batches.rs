//! Placement commands that concern many partitions: the preferred leader election and a batch of reassignments.
//!
//! They send one request per partition, one after the other, and stop at the first error.

use std::collections::VecDeque;

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_client::{ClientError, PartitionPlacement, PlacementRequest};
use klar_model::amounts::pluralize;
use klar_model::{Failure, NamedPartition};
use klar_protocol::ErrorCode;
use klar_state::metadata::decide::is_internal;

/// What a batch does after a response.
pub enum BatchProgress {
    Continue(PartitionBatch),
    Done(String),
    Failed(Failure),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BatchKind {
    PreferredElections,
    Reassignments,
}

/// A batch with a request in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionBatch {
    current: PartitionRequest,
    rest: BatchQueue,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct PartitionRequest {
    partition: NamedPartition,
    /// Internal partitions are left out of the counts that users read.
    is_internal: bool,
    request: PlacementRequest,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct BatchQueue {
    kind: BatchKind,
    waiting: VecDeque<PartitionRequest>,
    succeeded: u64,
    /// The number of elections whose preferred leader was down or out of sync.
    skipped: u64,
    has_changed_internal: bool,
}

impl PartitionBatch {
    /// Elects the preferred leader of each partition that has another leader, in the users' topics first.
    pub fn elect_preferred(partitions: Vec<PartitionPlacement>) -> BatchProgress {
        let all = partitions.into_iter();
        let imbalanced = all.filter(|one| one.leader != one.replicas.first().copied());
        let election = |one: PartitionPlacement| PartitionRequest {
            is_internal: is_internal(&one.topic),
            partition: (one.topic.clone(), one.partition),
            request: PlacementRequest::Elect {
                topic: one.topic,
                partition: one.partition,
                unclean: false,
            },
        };
        let mut elections: Vec<PartitionRequest> = imbalanced.map(election).collect();
        elections.sort_by_key(|one| one.is_internal);
        BatchQueue::new(BatchKind::PreferredElections, elections.into()).next()
    }

    pub fn reassign(assignments: Vec<(String, PartitionIndex, Vec<BrokerId>)>) -> BatchProgress {
        let requests =
            assignments
                .into_iter()
                .map(|(topic, partition, brokers)| PartitionRequest {
                    is_internal: false,
                    partition: (topic.clone(), partition),
                    request: PlacementRequest::Reassign {
                        topic,
                        partition,
                        to: Some(brokers),
                    },
                });
        BatchQueue::new(BatchKind::Reassignments, requests.collect()).next()
    }

    pub fn request(&self) -> PlacementRequest {
        self.current.request.clone()
    }

    pub fn on_response(self, error: Option<&ClientError>) -> BatchProgress {
        let PartitionBatch { current, mut rest } = self;
        let counted = u64::from(!current.is_internal);
        let Some(error) = error else {
            rest.succeeded += counted;
            rest.has_changed_internal |= current.is_internal;
            return rest.next();
        };
        let code = match error {
            ClientError::Broker { code, .. } => ErrorCode::from_code(*code),
            _ => None,
        };
        match code {
            Some(ErrorCode::ElectionNotNeeded) => {}
            Some(ErrorCode::PreferredLeaderNotAvailable) => rest.skipped += counted,
            _ => {
                let mut failure = error.to_failure();
                let (topic, index) = current.partition;
                let changed = pluralize(rest.succeeded, "partition");
                failure.what = format!(
                    "stopped at {topic}-{index}, after {changed}: {}",
                    failure.what
                );
                return BatchProgress::Failed(failure);
            }
        }
        rest.next()
    }
}

impl BatchQueue {
    fn new(kind: BatchKind, waiting: VecDeque<PartitionRequest>) -> BatchQueue {
        BatchQueue {
            kind,
            waiting,
            succeeded: 0,
            skipped: 0,
            has_changed_internal: false,
        }
    }

    fn next(mut self) -> BatchProgress {
        match self.waiting.pop_front() {
            Some(current) => BatchProgress::Continue(PartitionBatch {
                current,
                rest: self,
            }),
            None => BatchProgress::Done(self.summary()),
        }
    }

    fn summary(&self) -> String {
        let succeeded = pluralize(self.succeeded, "partition");
        if self.kind == BatchKind::Reassignments {
            return format!("Started reassigning {succeeded}.");
        }
        let elected = format!("Elected the preferred leader of {succeeded}.");
        let skipped = format!(
            "Skipped {} whose preferred leader is down or out of sync.",
            pluralize(self.skipped, "partition")
        );
        match (self.succeeded, self.skipped) {
            (0, 0) if self.has_changed_internal => {
                "Elected the preferred leaders of internal partitions.".to_owned()
            }
            (0, 0) => "Every partition already has its preferred leader.".to_owned(),
            (0, _) => skipped,
            (_, 0) => elected,
            _ => format!("{elected} {skipped}"),
        }
    }
}
