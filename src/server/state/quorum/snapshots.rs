//! Metadata snapshots as the quorum sees them: who needs one, and how it is fetched (KIP-630).
//!
//! A snapshot holds everything below its end, all of it committed. If the leader's log starts after a replica's log
//! end, the leader names its newest snapshot instead of sending records. The replica fetches it in chunks, from the
//! same leader in the same epoch, and continues with the log from the snapshot's end. The owner handles the snapshot's
//! contents.

use klar_base::METADATA_TOPIC;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_base::plants::{PlantedBug, is_planted};
use klar_protocol::messages::fetch_snapshot::{
    self, FetchSnapshotRequest, FetchSnapshotResponse, LeaderIdAndEpoch, PartitionSnapshot,
    PartitionSnapshotResult, TopicSnapshot, TopicSnapshotResult,
};
use klar_protocol::{ErrorCode, RecordRanges};

use super::channels::SentQuorumRequest;
use super::follower::REFUSED_BACKOFF_MS;
use super::requests::{broker, broker_field, top_level_error};
use super::role::QuorumRole;
use super::{FollowerStep, LogView, QuorumChannel, QuorumFetchRequest, QuorumNode};

pub const MAX_SNAPSHOT_CHUNK_BYTES: i32 = 1024 * 1024;
/// Bytes a snapshot may have to be fetched: far more than any cluster's metadata take.
const MAX_SNAPSHOT_BYTES: u64 = 1024 * 1024 * 1024;

/// Names a snapshot: what is committed below `end`, of which the last record has `epoch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    pub end: Offset,
    pub epoch: LeaderEpoch,
}

/// A replica's request for a chunk of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotChunkRequest {
    pub replica: BrokerId,
    /// The replica's current epoch.
    pub leader_epoch: LeaderEpoch,
    pub id: SnapshotId,
    /// How many bytes it already has.
    pub position: u64,
}

/// The leader's decision on a FetchSnapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotFetchDecision {
    /// Send a chunk of the snapshot, if the owner has it.
    Read { leader_epoch: LeaderEpoch },
    /// Not served. Leader and epoch are what this broker knows.
    Refused {
        error: ErrorCode,
        leader: Option<BrokerId>,
        epoch: LeaderEpoch,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub struct SnapshotChunk {
    /// Bytes of the whole snapshot.
    pub size: u64,
    pub bytes: RecordRanges,
}

/// A leader's response to a FetchSnapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct SnapshotChunkResponse {
    pub error: ErrorCode,
    pub leader: Option<BrokerId>,
    pub epoch: LeaderEpoch,
    pub id: SnapshotId,
    /// Bytes of the whole snapshot.
    pub size: u64,
    pub position: u64,
    pub bytes: RecordRanges,
}

/// A snapshot that is being fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SnapshotFetchProgress {
    pub id: SnapshotId,
    /// Bytes received so far.
    pub position: u64,
    /// All bytes have arrived, and the owner is installing it.
    pub complete: bool,
}

impl SnapshotFetchProgress {
    pub fn new(id: SnapshotId) -> SnapshotFetchProgress {
        SnapshotFetchProgress {
            id,
            position: 0,
            complete: false,
        }
    }
}

impl SnapshotChunkRequest {
    /// Parses a FetchSnapshot of the metadata log.
    ///
    /// # Errors
    /// The error code for any other request.
    pub fn from_request(request: &FetchSnapshotRequest) -> Result<SnapshotChunkRequest, ErrorCode> {
        let [topic] = request.topics.as_slice() else {
            return Err(ErrorCode::InvalidRequest);
        };
        let [partition] = topic.partitions.as_slice() else {
            return Err(ErrorCode::InvalidRequest);
        };
        if topic.name != METADATA_TOPIC || partition.partition != 0 {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let position = u64::try_from(partition.position);
        Ok(SnapshotChunkRequest {
            replica: broker(request.replica_id).ok_or(ErrorCode::InvalidRequest)?,
            leader_epoch: LeaderEpoch(partition.current_leader_epoch),
            id: SnapshotId::from(&partition.snapshot_id),
            position: position.map_err(|_| ErrorCode::PositionOutOfRange)?,
        })
    }

    pub(super) fn to_request(self, cluster_id: &str) -> FetchSnapshotRequest {
        FetchSnapshotRequest {
            cluster_id: Some(cluster_id.to_owned()),
            replica_id: self.replica.0,
            max_bytes: MAX_SNAPSHOT_CHUNK_BYTES,
            topics: vec![TopicSnapshot {
                name: METADATA_TOPIC.to_owned(),
                partitions: vec![PartitionSnapshot {
                    partition: 0,
                    current_leader_epoch: self.leader_epoch.0,
                    snapshot_id: self.id.into(),
                    position: signed(self.position),
                    ..PartitionSnapshot::default()
                }],
            }],
        }
    }

    /// Builds the response with a chunk or an error.
    pub fn to_response(
        &self,
        me: BrokerId,
        decision: SnapshotFetchDecision,
        chunk: Result<SnapshotChunk, ErrorCode>,
    ) -> FetchSnapshotResponse {
        let (leader, epoch, chunk) = match decision {
            SnapshotFetchDecision::Read { leader_epoch } => (Some(me), leader_epoch, chunk),
            SnapshotFetchDecision::Refused {
                error,
                leader,
                epoch,
            } => (leader, epoch, Err(error)),
        };
        let mut partition = PartitionSnapshotResult {
            snapshot_id: self.id.into(),
            current_leader: LeaderIdAndEpoch {
                leader_id: broker_field(leader),
                leader_epoch: epoch.0,
            },
            position: signed(self.position),
            ..PartitionSnapshotResult::default()
        };
        match chunk {
            Ok(chunk) => {
                partition.size = signed(chunk.size);
                partition.unaligned_records = chunk.bytes;
            }
            Err(error) => partition.error_code = error.code(),
        }
        FetchSnapshotResponse {
            topics: vec![TopicSnapshotResult {
                name: METADATA_TOPIC.to_owned(),
                partitions: vec![partition],
            }],
            ..FetchSnapshotResponse::default()
        }
    }
}

impl SnapshotChunkResponse {
    /// Reads a response to a FetchSnapshot of the metadata log.
    pub fn from_response(response: &FetchSnapshotResponse) -> SnapshotChunkResponse {
        let topic = response.topics.first();
        let partition = topic.and_then(|topic| topic.partitions.first());
        let Some(partition) = partition.filter(|_| response.error_code == 0) else {
            let error = top_level_error(response.error_code);
            return SnapshotChunkResponse {
                error,
                leader: None,
                epoch: LeaderEpoch::NONE,
                id: SnapshotId::from(&fetch_snapshot::SnapshotId::default()),
                size: 0,
                position: 0,
                bytes: RecordRanges::default(),
            };
        };
        SnapshotChunkResponse {
            error: ErrorCode::from_code_or_unknown(partition.error_code),
            leader: broker(partition.current_leader.leader_id),
            epoch: LeaderEpoch(partition.current_leader.leader_epoch),
            id: SnapshotId::from(&partition.snapshot_id),
            size: u64::try_from(partition.size).unwrap_or(0),
            position: u64::try_from(partition.position).unwrap_or(u64::MAX),
            bytes: partition.unaligned_records.clone(),
        }
    }
}

impl From<&fetch_snapshot::SnapshotId> for SnapshotId {
    fn from(id: &fetch_snapshot::SnapshotId) -> SnapshotId {
        SnapshotId {
            end: Offset(id.end_offset),
            epoch: LeaderEpoch(id.epoch),
        }
    }
}

impl From<SnapshotId> for fetch_snapshot::SnapshotId {
    fn from(id: SnapshotId) -> fetch_snapshot::SnapshotId {
        fetch_snapshot::SnapshotId {
            end_offset: id.end.0,
            epoch: id.epoch.0,
        }
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

impl QuorumNode {
    /// Evaluates a replica's FetchSnapshot. It counts as contact, like any fetch.
    pub fn on_fetch_snapshot(
        &mut self,
        now: Time,
        log: &dyn LogView,
        cluster_id: Option<&str>,
        requested: &SnapshotChunkRequest,
    ) -> SnapshotFetchDecision {
        let other_cluster = cluster_id.is_some_and(|id| id != self.config.cluster_id);
        let refused = if other_cluster {
            Some(ErrorCode::InconsistentClusterId)
        } else {
            self.fetch_error(requested.replica, requested.leader_epoch)
        };
        let decision = match refused {
            None => {
                self.record_progress(now, log.end(), requested.replica, None, None);
                let leader_epoch = self.epoch;
                SnapshotFetchDecision::Read { leader_epoch }
            }
            Some(error) => SnapshotFetchDecision::Refused {
                error,
                leader: self.leader(),
                epoch: self.epoch,
            },
        };
        self.poll(now, log);
        decision
    }

    /// The snapshot that a replica needs, because the records it lacks were deleted.
    pub(super) fn required_snapshot(
        &self,
        log: &dyn LogView,
        requested: &QuorumFetchRequest,
    ) -> Option<SnapshotId> {
        let (start, before) = (log.start(), log.epoch_before_start());
        let diverges_at_start =
            requested.fetch_offset == start && requested.last_fetched_epoch != before;
        let diverges = requested.last_fetched_epoch < before || diverges_at_start;
        let diverges = diverges && !is_planted(PlantedBug::OverlooksMetadataDivergence);
        let lacks = start > Offset::ZERO && (requested.fetch_offset < start || diverges);
        lacks.then(|| log.snapshot()).flatten()
    }

    /// Handles a FetchSnapshot response. The owner must execute the returned step before anything else.
    pub fn on_snapshot_response(
        &mut self,
        now: Time,
        log: &dyn LogView,
        from: BrokerId,
        response: &SnapshotChunkResponse,
    ) -> FollowerStep {
        let step = match self.channels.on_response(from, QuorumChannel::Fetch) {
            Some(SentQuorumRequest::Snapshot { epoch, download }) => {
                let follows = self.leader() == Some(from) && epoch == self.epoch;
                if follows && response.error == ErrorCode::None {
                    self.handle_chunk(now, log, download, response)
                } else {
                    self.forget_download();
                    self.handle_fetch_error(
                        now,
                        from,
                        response.error,
                        response.epoch,
                        response.leader,
                    );
                    FollowerStep::Nothing
                }
            }
            _ => FollowerStep::Nothing,
        };
        self.poll(now, log);
        step
    }

    /// Handles a chunk of the snapshot being fetched. An unexpected one aborts the download, and the next Fetch starts
    /// over.
    fn handle_chunk(
        &mut self,
        now: Time,
        log: &dyn LogView,
        requested: SnapshotFetchProgress,
        response: &SnapshotChunkResponse,
    ) -> FollowerStep {
        let wait_ms = self.config.fetch_timeout_ms + self.random_backoff_ms();
        let QuorumRole::Follower(follower) = &mut self.role else {
            return FollowerStep::Nothing;
        };
        follower.on_leader_response(now, wait_ms);
        if follower.download != Some(requested) {
            return FollowerStep::Nothing;
        }
        let reached = requested
            .position
            .saturating_add(response.bytes.len() as u64);
        let fits = response.id == requested.id
            && response.position == requested.position
            && !response.bytes.is_empty()
            && reached <= response.size
            && response.size <= MAX_SNAPSHOT_BYTES;
        if !fits {
            follower.download = None;
            let (leader, channel) = (follower.leader, QuorumChannel::Fetch);
            self.channels
                .back_off(now, leader, channel, REFUSED_BACKOFF_MS);
            return FollowerStep::Nothing;
        }
        let complete = reached == response.size;
        follower.download = Some(SnapshotFetchProgress {
            position: reached,
            complete,
            ..requested
        });
        if complete {
            follower.pending_step = Some(log.end());
        }
        FollowerStep::StoreSnapshotChunk {
            id: requested.id,
            position: requested.position,
            complete,
        }
    }

    fn forget_download(&mut self) {
        if let QuorumRole::Follower(follower) = &mut self.role {
            follower.download = None;
        }
    }
}
