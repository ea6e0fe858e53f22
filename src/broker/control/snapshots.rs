//! Metadata snapshots. A broker writes one when enough was committed, fetches one if the controller's log starts too late,
//! and installs it as a whole.
//!
//! A broker writes a snapshot of its image, syncs it beside everything else, and only then deletes the log before the
//! previous one. A fetched snapshot is checked, written and synced before the log is emptied for it; a broker that dies
//! in between finishes that at its next start (`metadata_snapshots`).

use std::path::PathBuf;

use bytes::BytesMut;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_inspect::{Durability, EventKind};
use klar_state::metadata::{BrokerSettings, Image, Resource};
use klar_state::quorum::{FollowerStep, SnapshotAsked, SnapshotId, SnapshotPiece, SnapshotTold};
use klar_wire::ErrorCode;
use klar_wire::messages::fetch_snapshot::FetchSnapshotResponse;

use super::Control;
use super::consequences::Consequences;
use super::snapshot_file;
use crate::effect::Effect;
use crate::node::Node;
use crate::{Broker, STOPS_ITSELF};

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
    id: SnapshotId,
    bytes: BytesMut,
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
    fn give_snapshot_up(&mut self, node: &mut Node, now: Time, why: String) {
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

impl Broker {
    /// Makes a snapshot if it is time. Call at the end of every verb.
    pub(crate) fn snapshot_if_due(&mut self, now: Time) {
        let snapshots = &self.control.metadata_log.snapshots;
        let much = snapshots.bytes_since >= self.control.snapshot_pace.bytes;
        let late = self.control.snapshot_due().is_some_and(|due| due <= now);
        if !(much || late || snapshots.spoiled) || snapshots.syncing.is_some() {
            return;
        }
        if self.control.snapshot.is_some() {
            // The image is not what the log says yet.
            return;
        }
        let end = self.control.applied;
        let epoch = self.control.metadata_log.epoch_in_front_of(end);
        if epoch != LeaderEpoch::NONE {
            self.make_snapshot(now, SnapshotId { end, epoch });
        }
    }

    fn make_snapshot(&mut self, now: Time, id: SnapshotId) {
        self.control.metadata_log.snapshots.begin();
        let written =
            self.control
                .metadata_log
                .write_snapshot(&mut *self.node.disk, id, &self.node.image);
        match written {
            Ok((files, bytes)) => {
                let offset = id.end;
                self.node.note(EventKind::SnapshotWritten { offset, bytes });
                self.sync_snapshot(now, id, files);
            }
            Err(error) => self
                .control
                .give_snapshot_up(&mut self.node, now, error.to_string()),
        }
    }

    fn sync_snapshot(&mut self, now: Time, id: SnapshotId, files: Vec<PathBuf>) {
        if self.node.config.durability == Durability::Memory {
            return self.keep_snapshot(now, id);
        }
        let token = self.replicas.flushes.next_token();
        self.control.metadata_log.snapshots.syncing = Some((token, id));
        self.node.effects.push(Effect::Flush { token, files });
    }

    /// A sync is over; it may have been a snapshot's.
    pub(crate) fn on_snapshot_synced(
        &mut self,
        now: Time,
        token: u64,
        result: &Result<(), String>,
    ) {
        let syncing = &mut self.control.metadata_log.snapshots.syncing;
        let Some((_, id)) = syncing.take_if(|(of, _)| *of == token) else {
            return;
        };
        match result {
            Ok(()) => self.keep_snapshot(now, id),
            Err(cause) => {
                // What a failed sync left behind reads well until the cache forgets it.
                let removed = self.control.metadata_log.discard(&mut *self.node.disk, id);
                let stays = removed.err();
                let stays = stays.map_or(String::new(), |error| format!(", and it stays: {error}"));
                let name = snapshot_file::file_name(id);
                self.control.give_snapshot_up(
                    &mut self.node,
                    now,
                    format!("{name} could not be synced: {cause}{stays}"),
                );
            }
        }
    }

    fn keep_snapshot(&mut self, now: Time, id: SnapshotId) {
        let kept = self
            .control
            .metadata_log
            .keep_snapshot(&mut *self.node.disk, now, id);
        if let Err(error) = kept {
            self.node.note_metadata_trouble(error.to_string());
        }
        self.take_metadata_notes(now);
        self.on_metadata_log_changed(now);
    }

    /// The controller's answer to a FetchSnapshot.
    pub(super) fn take_snapshot_piece(
        &mut self,
        now: Time,
        from: BrokerId,
        response: &FetchSnapshotResponse,
    ) {
        let told = SnapshotTold::from_response(response);
        let step = self.with_quorum(now, |quorum, log| {
            quorum.on_snapshot_response(now, log, from, &told)
        });
        let FollowerStep::Keep {
            id,
            position,
            whole,
        } = step
        else {
            return;
        };
        if position == 0 {
            let bytes = BytesMut::new();
            self.control.pieces = Some(Pieces { id, bytes });
        }
        let Some(pieces) = self.control.pieces.as_mut() else {
            return;
        };
        for piece in told.bytes.pieces() {
            pieces.bytes.extend_from_slice(piece);
        }
        if whole {
            self.restore(now, from);
            self.take_metadata_notes(now);
            self.on_metadata_log_changed(now);
            self.apply_committed(now);
        }
    }

    /// Replaces the log and the image with a snapshot that was fetched.
    fn restore(&mut self, now: Time, from: BrokerId) {
        let Some(Pieces { id, bytes }) = self.control.pieces.take() else {
            return;
        };
        let image = match snapshot_file::decode(id, &bytes) {
            Ok(image) => image,
            Err(error) => {
                let cause = format!("as broker {from} sent it, {error}");
                return self.node.note_snapshot_damaged(id, cause);
            }
        };
        let placed = self.control.metadata_log.put_in_place(
            &mut *self.node.disk,
            &mut self.node.dir,
            id,
            &bytes,
        );
        if let Err(error) = placed {
            return self.node.note_metadata_trouble(error.to_string());
        }
        if let Err(error) = self
            .control
            .metadata_log
            .go_on_from(&mut *self.node.disk, id)
        {
            panic!("{STOPS_ITSELF}its metadata log could not be emptied for a snapshot: {error}");
        }
        self.node.note(EventKind::SnapshotFetched {
            offset: id.end,
            bytes: bytes.len() as u64,
            from,
        });
        self.control.applied = id.end;
        self.control.snapshot = None;
        self.control.polls_due = true;
        self.take_image(now, image);
    }

    /// Applies the snapshot the log begins with, and everything committed behind it, as one step.
    pub(super) fn apply_snapshot(&mut self, now: Time, end: Offset) {
        let Some((id, mut image)) = self.control.snapshot.take() else {
            return;
        };
        let synced = self.control.synced_metadata(&self.node);
        let unsynced = &mut self.replicas.flushes.unsynced_metadata;
        let log = &mut self.control.metadata_log;
        let read = log.replay(&mut *self.node.disk, id.end, end, |offset, record| {
            if offset >= synced {
                unsynced.note(offset, record);
            }
            image.apply(record);
        });
        log.forget_recalled();
        match read {
            Ok(bytes) => self.control.metadata_log.snapshots.note_applied(now, bytes),
            Err((offset, error)) => {
                panic!("{STOPS_ITSELF}committed metadata cannot be read at {offset}: {error}")
            }
        }
        self.control.applied = end;
        self.take_image(now, image);
    }

    /// Takes another image over, as if everything between the two had been applied at once.
    fn take_image(&mut self, now: Time, image: Image) {
        let before = std::mem::replace(&mut self.node.image, image);
        let mut todo = Consequences::default();
        let gone = |id| self.node.image.topic(id).is_none();
        for topic in before.topics_by_name().filter(|topic| gone(topic.id)) {
            // The broker that decided it has reported it.
            todo.removed.push((topic.id, topic.name.clone(), None));
        }
        todo.topics = self
            .node
            .image
            .topics_by_name()
            .map(|topic| topic.id)
            .collect();
        for (topic, index, partition) in self.node.image.partitions() {
            let was = before.topic(topic.id);
            let was = was.and_then(|topic| topic.partition(index));
            if was != Some(partition) {
                todo.partitions.insert((topic.id, index.0));
            }
        }
        // A broker's settings concern every topic.
        todo.settings.insert(Resource::Broker(None));
        todo.brokers = true;
        self.carry_out(now, todo);
    }
}
