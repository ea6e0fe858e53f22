//! Metadata snapshots. A broker writes one when enough was committed, fetches one if the controller's log starts too late,
//! and installs it as a whole.
//!
//! A broker writes a snapshot of its image, syncs it beside everything else, and only then deletes the log before the
//! previous one. A fetched snapshot is checked, written and synced before the log is emptied for it; a broker that dies
//! in between finishes that at its next start (`metadata_snapshots`).

use bytes::BytesMut;

use super::Control;
use crate::node::Node;
use klar_base::ids::Time;
use klar_inspect::EventKind;
use klar_state::metadata::{BrokerSettings, Image};
use klar_state::quorum::{SnapshotAsked, SnapshotId, SnapshotPiece};
use klar_wire::ErrorCode;

/// How much is committed, or how much time passes, between two snapshots.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pace {
    pub bytes: u64,
    /// `None`: time makes none.
    interval_ms: Option<i64>,
}

impl Pace {
    pub fn new(settings: &BrokerSettings) -> Pace {
        let number = |name| settings.number(&Image::default(), name);
        let bytes = number("metadata.log.max.record.bytes.between.snapshots");
        let interval_ms = number("metadata.log.max.snapshot.interval.ms");
        Pace {
            bytes: u64::try_from(bytes).unwrap_or(u64::MAX),
            interval_ms: Some(interval_ms).filter(|ms| *ms > 0),
        }
    }
}

/// What has come of a snapshot.
#[derive(Debug)]
pub(crate) struct Pieces {
    pub id: SnapshotId,
    pub bytes: BytesMut,
}

impl Control {
    /// When time makes the next snapshot, unless enough is committed before.
    pub(crate) fn snapshot_due(&self) -> Option<Time> {
        let snapshots = &self.metadata_log.snapshots;
        let stale_since = snapshots
            .stale_since
            .filter(|_| snapshots.syncing.is_none())?;
        Some(stale_since.plus_ms(self.snapshot_pace.interval_ms?))
    }

    /// What fails is tried again after as many bytes or as long again.
    pub(crate) fn give_snapshot_up(&mut self, node: &mut Node, now: Time, why: String) {
        self.metadata_log.snapshots.stale_since.get_or_insert(now);
        node.note_metadata_trouble(why);
    }

    /// A piece of a snapshot for another broker. One that is damaged is not passed on: the next is made at once, and
    /// asked for.
    pub(crate) fn snapshot_piece(
        &mut self,
        node: &mut Node,
        asked: &SnapshotAsked,
        most: usize,
    ) -> Result<SnapshotPiece, ErrorCode> {
        let log = &mut self.metadata_log;
        if asked.position == 0
            && log.has_snapshot(asked.id)
            && let Some(why) = log.damage(&mut *node.disk, asked.id)
        {
            log.snapshots.spoiled = true;
            node.note_snapshot_damaged(asked.id, why);
            return Err(ErrorCode::SnapshotNotFound);
        }
        log.read_piece(&mut *node.disk, asked, most)
    }
}

impl Node {
    pub(crate) fn note_snapshot_damaged(&mut self, id: SnapshotId, cause: String) {
        let offset = id.end;
        self.note(EventKind::SnapshotDamaged { offset, cause });
    }
}
