//! Metadata snapshots. A broker writes one when enough was committed, fetches one if the controller's log starts too
//! late, and installs it as a whole.
//!
//! A broker writes a snapshot of its image, syncs it in the background, and only then deletes the log before the
//! previous one. A fetched snapshot is checked, written and synced before the log is emptied; a broker that crashes in
//! between finishes that at its next start (`metadata_snapshots`).

use bytes::BytesMut;
use klar_base::ids::Time;
use klar_model::EventKind;
use klar_protocol::ErrorCode;
use klar_state::metadata::{BrokerSettings, MetadataImage};
use klar_state::quorum::{SnapshotChunk, SnapshotChunkRequest, SnapshotId};

use super::ControlPlane;
use crate::node::BrokerNode;

/// How much is committed, or how much time passes, between two snapshots.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SnapshotPolicy {
    pub max_bytes_between: u64,
    /// `None` disables time-based snapshots.
    interval_ms: Option<i64>,
}

impl SnapshotPolicy {
    pub fn new(settings: &BrokerSettings) -> SnapshotPolicy {
        let number = |name| settings.number(&MetadataImage::default(), name);
        let bytes = number("metadata.log.max.record.bytes.between.snapshots");
        let interval_ms = number("metadata.log.max.snapshot.interval.ms");
        SnapshotPolicy {
            max_bytes_between: u64::try_from(bytes).unwrap_or(u64::MAX),
            interval_ms: Some(interval_ms).filter(|ms| *ms > 0),
        }
    }
}

/// The part of a snapshot that has been fetched so far.
#[derive(Debug)]
pub(crate) struct SnapshotDownload {
    pub id: SnapshotId,
    pub bytes: BytesMut,
}

impl ControlPlane {
    /// When the next time-based snapshot is due.
    pub(crate) fn next_metadata_snapshot_at(&self) -> Option<Time> {
        let snapshots = &self.metadata_log.snapshots;
        let stale_since = snapshots
            .stale_since
            .filter(|_| snapshots.syncing.is_none())?;
        Some(stale_since.plus_ms(self.snapshot_policy.interval_ms?))
    }

    /// Reports a failed snapshot. It is retried after another full interval of bytes or time.
    pub(crate) fn on_metadata_snapshot_failed(
        &mut self,
        node: &mut BrokerNode,
        now: Time,
        why: String,
    ) {
        self.metadata_log.snapshots.stale_since.get_or_insert(now);
        node.report_metadata_failure(why);
    }

    /// Reads a chunk of a snapshot for another broker. A damaged snapshot is not served; a new one is written at once,
    /// and the other broker then asks for that.
    pub(crate) fn serve_snapshot_chunk(
        &mut self,
        node: &mut BrokerNode,
        request: &SnapshotChunkRequest,
        max_bytes: usize,
    ) -> Result<SnapshotChunk, ErrorCode> {
        let log = &mut self.metadata_log;
        if request.position == 0
            && log.has_snapshot(request.id)
            && let Some(why) = log.find_snapshot_damage(&mut *node.disk, request.id)
        {
            log.snapshots.newest_is_damaged = true;
            node.report_snapshot_damaged(request.id, why);
            return Err(ErrorCode::SnapshotNotFound);
        }
        log.read_snapshot_chunk(&mut *node.disk, request, max_bytes)
    }
}

impl BrokerNode {
    pub(crate) fn report_snapshot_damaged(&mut self, id: SnapshotId, cause: String) {
        let offset = id.end;
        self.emit_event(EventKind::SnapshotDamaged { offset, cause });
    }
}
