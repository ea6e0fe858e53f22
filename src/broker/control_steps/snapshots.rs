//! Writes, syncs, fetches and installs metadata snapshots, in the order that `control/snapshots` describes.

use std::path::PathBuf;

use bytes::BytesMut;

use super::apply::{apply_committed, carry_out};
use super::quorum_log::{on_metadata_log_changed, take_metadata_notes, with_quorum};
use crate::control::consequences::Consequences;
use crate::control::snapshot_file;
use crate::control::snapshots::Pieces;
use crate::effect::Effect;
use crate::node::STOPS_ITSELF;
use crate::state::Broker;
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_inspect::{Durability, EventKind};
use klar_state::metadata::{Image, Resource};
use klar_state::quorum::{FollowerStep, SnapshotId, SnapshotTold};
use klar_wire::messages::fetch_snapshot::FetchSnapshotResponse;

/// Makes a snapshot if it is time. Call at the end of every verb.
pub(crate) fn snapshot_if_due(broker: &mut Broker, now: Time) {
    let snapshots = &broker.control.metadata_log.snapshots;
    let much = snapshots.bytes_since >= broker.control.snapshot_pace.bytes;
    let late = broker.control.snapshot_due().is_some_and(|due| due <= now);
    if !(much || late || snapshots.spoiled) || snapshots.syncing.is_some() {
        return;
    }
    if broker.control.snapshot.is_some() {
        // The image is not what the log says yet.
        return;
    }
    let end = broker.control.applied;
    let epoch = broker.control.metadata_log.epoch_in_front_of(end);
    if epoch != LeaderEpoch::NONE {
        make_snapshot(broker, now, SnapshotId { end, epoch });
    }
}

fn make_snapshot(broker: &mut Broker, now: Time, id: SnapshotId) {
    broker.control.metadata_log.snapshots.begin();
    let written =
        broker
            .control
            .metadata_log
            .write_snapshot(&mut *broker.node.disk, id, &broker.node.image);
    match written {
        Ok((files, bytes)) => {
            let offset = id.end;
            broker
                .node
                .note(EventKind::SnapshotWritten { offset, bytes });
            sync_snapshot(broker, now, id, files);
        }
        Err(error) => broker
            .control
            .give_snapshot_up(&mut broker.node, now, error.to_string()),
    }
}

fn sync_snapshot(broker: &mut Broker, now: Time, id: SnapshotId, files: Vec<PathBuf>) {
    if broker.node.config.durability == Durability::Memory {
        return keep_snapshot(broker, now, id);
    }
    let token = broker.replicas.flushes.next_token();
    broker.control.metadata_log.snapshots.syncing = Some((token, id));
    broker.node.effects.push(Effect::Flush { token, files });
}

/// A sync is over; it may have been a snapshot's.
pub(crate) fn on_snapshot_synced(
    broker: &mut Broker,
    now: Time,
    token: u64,
    result: &Result<(), String>,
) {
    let syncing = &mut broker.control.metadata_log.snapshots.syncing;
    let Some((_, id)) = syncing.take_if(|(of, _)| *of == token) else {
        return;
    };
    match result {
        Ok(()) => keep_snapshot(broker, now, id),
        Err(cause) => {
            // What a failed sync left behind reads well until the cache forgets it.
            let removed = broker
                .control
                .metadata_log
                .discard(&mut *broker.node.disk, id);
            let stays = removed.err();
            let stays = stays.map_or(String::new(), |error| format!(", and it stays: {error}"));
            let name = snapshot_file::file_name(id);
            broker.control.give_snapshot_up(
                &mut broker.node,
                now,
                format!("{name} could not be synced: {cause}{stays}"),
            );
        }
    }
}

fn keep_snapshot(broker: &mut Broker, now: Time, id: SnapshotId) {
    let kept = broker
        .control
        .metadata_log
        .keep_snapshot(&mut *broker.node.disk, now, id);
    if let Err(error) = kept {
        broker.node.note_metadata_trouble(error.to_string());
    }
    take_metadata_notes(broker, now);
    on_metadata_log_changed(broker, now);
}

/// The controller's answer to a FetchSnapshot.
pub(super) fn take_snapshot_piece(
    broker: &mut Broker,
    now: Time,
    from: BrokerId,
    response: &FetchSnapshotResponse,
) {
    let told = SnapshotTold::from_response(response);
    let step = with_quorum(broker, now, |quorum, log| {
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
        broker.control.pieces = Some(Pieces { id, bytes });
    }
    let Some(pieces) = broker.control.pieces.as_mut() else {
        return;
    };
    for piece in told.bytes.pieces() {
        pieces.bytes.extend_from_slice(piece);
    }
    if whole {
        restore(broker, now, from);
        take_metadata_notes(broker, now);
        on_metadata_log_changed(broker, now);
        apply_committed(broker, now);
    }
}

/// Replaces the log and the image with a snapshot that was fetched.
fn restore(broker: &mut Broker, now: Time, from: BrokerId) {
    let Some(Pieces { id, bytes }) = broker.control.pieces.take() else {
        return;
    };
    let image = match snapshot_file::decode(id, &bytes) {
        Ok(image) => image,
        Err(error) => {
            let cause = format!("as broker {from} sent it, {error}");
            return broker.node.note_snapshot_damaged(id, cause);
        }
    };
    let placed = broker.control.metadata_log.put_in_place(
        &mut *broker.node.disk,
        &mut broker.node.dir,
        id,
        &bytes,
    );
    if let Err(error) = placed {
        return broker.node.note_metadata_trouble(error.to_string());
    }
    if let Err(error) = broker
        .control
        .metadata_log
        .go_on_from(&mut *broker.node.disk, id)
    {
        panic!("{STOPS_ITSELF}its metadata log could not be emptied for a snapshot: {error}");
    }
    broker.node.note(EventKind::SnapshotFetched {
        offset: id.end,
        bytes: bytes.len() as u64,
        from,
    });
    broker.control.applied = id.end;
    broker.control.snapshot = None;
    broker.control.polls_due = true;
    take_image(broker, now, image);
}

/// Applies the snapshot the log begins with, and everything committed behind it, as one step.
pub(super) fn apply_snapshot(broker: &mut Broker, now: Time, end: Offset) {
    let Some((id, mut image)) = broker.control.snapshot.take() else {
        return;
    };
    let synced = broker.control.synced_metadata(&broker.node);
    let unsynced = &mut broker.replicas.flushes.unsynced_metadata;
    let log = &mut broker.control.metadata_log;
    let read = log.replay(&mut *broker.node.disk, id.end, end, |offset, record| {
        if offset >= synced {
            unsynced.note(offset, record);
        }
        image.apply(record);
    });
    log.forget_recalled();
    match read {
        Ok(bytes) => broker
            .control
            .metadata_log
            .snapshots
            .note_applied(now, bytes),
        Err((offset, error)) => {
            panic!("{STOPS_ITSELF}committed metadata cannot be read at {offset}: {error}")
        }
    }
    broker.control.applied = end;
    take_image(broker, now, image);
}

/// Takes another image over, as if everything between the two had been applied at once.
fn take_image(broker: &mut Broker, now: Time, image: Image) {
    let before = std::mem::replace(&mut broker.node.image, image);
    let mut todo = Consequences::default();
    let gone = |id| broker.node.image.topic(id).is_none();
    for topic in before.topics_by_name().filter(|topic| gone(topic.id)) {
        // The broker that decided it has reported it.
        todo.removed.push((topic.id, topic.name.clone(), None));
    }
    todo.topics = broker
        .node
        .image
        .topics_by_name()
        .map(|topic| topic.id)
        .collect();
    for (topic, index, partition) in broker.node.image.partitions() {
        let was = before.topic(topic.id);
        let was = was.and_then(|topic| topic.partition(index));
        if was != Some(partition) {
            todo.partitions.insert((topic.id, index.0));
        }
    }
    // A broker's settings concern every topic.
    todo.settings.insert(Resource::Broker(None));
    todo.brokers = true;
    carry_out(broker, now, todo);
}
