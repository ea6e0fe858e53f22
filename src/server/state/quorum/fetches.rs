//! Fetch requests and responses of the metadata log, as the quorum sees them.
//!
//! On the wire it is the ordinary Fetch, version 17 or newer, of the metadata topic's id with a replica's state. The
//! owner handles the records, and the quorum learns only whether there are any. A replica whose log ends before the
//! leader's log start gets a snapshot id instead (`snapshots`).

use klar_base::ids::{BrokerId, LeaderEpoch, Offset};
use klar_protocol::messages::fetch::{
    EpochEndOffset, FetchPartition, FetchRequest, FetchResponse, FetchTopic,
    FetchableTopicResponse, LeaderIdAndEpoch, PartitionData, ReplicaState, SnapshotId as WireId,
};
use klar_protocol::{ErrorCode, RecordRanges};

use super::SnapshotId;
use super::requests::{METADATA_TOPIC_ID, broker, broker_field, top_level_error};

/// Bytes of metadata a follower takes at once.
pub const MAX_FETCH_BYTES: i32 = 8 * 1024 * 1024;

/// A replica's Fetch of the metadata log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuorumFetchRequest {
    pub replica: BrokerId,
    /// The replica's current epoch.
    pub leader_epoch: LeaderEpoch,
    /// The end of its log, all of it durable.
    pub fetch_offset: Offset,
    /// The epoch of its last record; [`LeaderEpoch::NONE`] of an empty log.
    pub last_fetched_epoch: LeaderEpoch,
    /// Its high watermark; `None` if it does not report one.
    pub high_watermark: Option<Offset>,
}

/// The leader's decision on a Fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumFetchDecision {
    /// Records at `from` and up to `below`, as many as fit.
    Read {
        from: Offset,
        below: Offset,
        high_watermark: Option<Offset>,
        /// There are records, or a higher high watermark than the replica's. Otherwise the response may be delayed
        /// until there are or the replica's wait is over; then call [`super::QuorumNode::evaluate_fetch`] again.
        has_updates: bool,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
    },
    /// The replica's log diverges from the leader's, where `epoch` ends at `end`.
    Diverging {
        epoch: LeaderEpoch,
        end: Offset,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
    },
    /// The replica needs records that were deleted, so it must fetch this snapshot.
    Snapshot {
        id: SnapshotId,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
    },
    /// Not served. Leader and epoch are what this broker knows.
    Refused {
        error: ErrorCode,
        leader: Option<BrokerId>,
        epoch: LeaderEpoch,
    },
}

/// A leader's response to a Fetch, without the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuorumFetchResponse {
    pub error: ErrorCode,
    pub leader: Option<BrokerId>,
    pub epoch: LeaderEpoch,
    pub diverging: Option<(LeaderEpoch, Offset)>,
    pub snapshot: Option<SnapshotId>,
    pub high_watermark: Option<Offset>,
    pub has_records: bool,
}

/// What the owner of a follower must do with a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerStep {
    /// Append the response's records, then call [`super::QuorumNode::on_log_changed`], even on failure. The owner
    /// checks that they begin at its log end.
    Append,
    /// Truncate the log here, then call [`super::QuorumNode::on_log_changed`].
    Truncate(Offset),
    /// The leader asks to truncate committed records, so durable data was lost somewhere. The owner reports this and
    /// stops the broker.
    TruncatesCommitted {
        truncate_at: Offset,
        high_watermark: Offset,
    },
    /// Store the response's bytes at `position` of this snapshot. If it is then `complete`, validate it, replace the
    /// log and the applied state with it, and call [`super::QuorumNode::on_log_changed`], even on failure.
    StoreSnapshotChunk {
        id: SnapshotId,
        position: u64,
        complete: bool,
    },
    Nothing,
}

impl QuorumFetchRequest {
    /// Reads a Fetch of the metadata log; `None` if it is another kind of Fetch.
    pub fn from_request(request: &FetchRequest) -> Option<QuorumFetchRequest> {
        let [topic] = request.topics.as_slice() else {
            return None;
        };
        let [partition] = topic.partitions.as_slice() else {
            return None;
        };
        let replica = broker(request.replica_state.replica_id)?;
        if topic.topic_id != METADATA_TOPIC_ID || partition.partition != 0 {
            return None;
        }
        // The default, `i64::MAX`, means that the replica does not report its high watermark.
        let reported = partition.high_watermark < i64::MAX;
        Some(QuorumFetchRequest {
            replica,
            leader_epoch: LeaderEpoch(partition.current_leader_epoch),
            fetch_offset: Offset(partition.fetch_offset),
            last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
            high_watermark: reported.then_some(Offset(partition.high_watermark)),
        })
    }

    /// Builds the request. The leader delays it for at most `max_wait_ms` while there is nothing new.
    pub(super) fn to_request(self, cluster_id: &str, max_wait_ms: i64) -> FetchRequest {
        FetchRequest {
            cluster_id: Some(cluster_id.to_owned()),
            replica_state: ReplicaState {
                replica_id: self.replica.0,
                replica_epoch: -1,
            },
            max_wait_ms: i32::try_from(max_wait_ms).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: MAX_FETCH_BYTES,
            topics: vec![FetchTopic {
                topic_id: METADATA_TOPIC_ID,
                partitions: vec![FetchPartition {
                    partition: 0,
                    current_leader_epoch: self.leader_epoch.0,
                    fetch_offset: self.fetch_offset.0,
                    last_fetched_epoch: self.last_fetched_epoch.0,
                    partition_max_bytes: MAX_FETCH_BYTES,
                    // −1 means that the follower knows of no committed record, so any high watermark is new to it.
                    high_watermark: self.high_watermark.map_or(-1, |offset| offset.0),
                    ..FetchPartition::default()
                }],
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        }
    }
}

impl QuorumFetchDecision {
    /// Builds the response with the records that were read. `log_start` is that of the local log.
    pub fn to_response(&self, log_start: Offset, records: RecordRanges) -> FetchResponse {
        let mut partition = PartitionData {
            high_watermark: Offset::NONE.0,
            log_start_offset: log_start.0,
            records: Some(records),
            ..PartitionData::default()
        };
        let current = match *self {
            QuorumFetchDecision::Read {
                high_watermark,
                leader,
                leader_epoch,
                ..
            } => {
                partition.high_watermark = high_watermark.unwrap_or(Offset::NONE).0;
                (Some(leader), leader_epoch)
            }
            QuorumFetchDecision::Diverging {
                epoch,
                end,
                leader,
                leader_epoch,
            } => {
                partition.diverging_epoch = EpochEndOffset {
                    epoch: epoch.0,
                    end_offset: end.0,
                };
                (Some(leader), leader_epoch)
            }
            QuorumFetchDecision::Snapshot {
                id,
                leader,
                leader_epoch,
            } => {
                partition.snapshot_id = WireId {
                    end_offset: id.end.0,
                    epoch: id.epoch.0,
                };
                (Some(leader), leader_epoch)
            }
            QuorumFetchDecision::Refused {
                error,
                leader,
                epoch,
            } => {
                partition.error_code = error.code();
                (leader, epoch)
            }
        };
        partition.current_leader = LeaderIdAndEpoch {
            leader_id: broker_field(current.0),
            leader_epoch: current.1.0,
        };
        FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic_id: METADATA_TOPIC_ID,
                partitions: vec![partition],
                ..FetchableTopicResponse::default()
            }],
            ..FetchResponse::default()
        }
    }
}

impl QuorumFetchResponse {
    /// Reads a response to a Fetch of the metadata log.
    pub fn from_response(response: &FetchResponse) -> QuorumFetchResponse {
        let topic = response.responses.first();
        let partition = topic.and_then(|topic| topic.partitions.first());
        let Some(partition) = partition.filter(|_| response.error_code == 0) else {
            let error = top_level_error(response.error_code);
            return QuorumFetchResponse::from_error(error);
        };
        let diverging = &partition.diverging_epoch;
        let diverges = diverging.end_offset >= 0;
        let id = &partition.snapshot_id;
        let id = SnapshotId {
            end: Offset(id.end_offset),
            epoch: LeaderEpoch(id.epoch),
        };
        QuorumFetchResponse {
            error: ErrorCode::from_code_or_unknown(partition.error_code),
            leader: broker(partition.current_leader.leader_id),
            epoch: LeaderEpoch(partition.current_leader.leader_epoch),
            diverging: diverges
                .then_some((LeaderEpoch(diverging.epoch), Offset(diverging.end_offset))),
            snapshot: (id.end >= Offset::ZERO && id.epoch.0 >= 0).then_some(id),
            high_watermark: (partition.high_watermark >= 0)
                .then_some(Offset(partition.high_watermark)),
            has_records: partition.records.as_ref().is_some_and(|r| !r.is_empty()),
        }
    }

    /// A response with only an error; also used for one that could not be decoded.
    pub fn from_error(error: ErrorCode) -> QuorumFetchResponse {
        QuorumFetchResponse {
            error,
            leader: None,
            epoch: LeaderEpoch::NONE,
            diverging: None,
            snapshot: None,
            high_watermark: None,
            has_records: false,
        }
    }
}
