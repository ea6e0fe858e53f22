//! Vote (52), BeginQuorumEpoch (53), EndQuorumEpoch (54), FetchSnapshot (59): between the members of the metadata
//! quorum.
//!
//! The quorum answers; a vote is written down and synced before its answer leaves.
//!
//! Differs from Apache Kafka: endpoints are never told, voters know each other's addresses; a piece of a snapshot has
//! at most 1 MiB.

use crate::control_steps::quorum_log::with_quorum;
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_state::quorum::{MAX_SNAPSHOT_PIECE_BYTES, SnapshotAsked, SnapshotVerdict};
use klar_wire::messages::begin_quorum_epoch::BeginQuorumEpochRequest;
use klar_wire::messages::end_quorum_epoch::EndQuorumEpochRequest;
use klar_wire::messages::fetch_snapshot::{FetchSnapshotRequest, FetchSnapshotResponse};
use klar_wire::messages::vote::VoteRequest;
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer_vote(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = VoteRequest::decode(reader, asked.version)?;
    let now = asked.now;
    let response = with_quorum(broker, now, |quorum, log| {
        quorum.on_vote(now, log, &request)
    });
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_begin(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = BeginQuorumEpochRequest::decode(reader, asked.version)?;
    let now = asked.now;
    let response = with_quorum(broker, now, |quorum, log| {
        quorum.on_begin_quorum_epoch(now, log, &request)
    });
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_end(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = EndQuorumEpochRequest::decode(reader, asked.version)?;
    let now = asked.now;
    let response = with_quorum(broker, now, |quorum, log| {
        quorum.on_end_quorum_epoch(now, log, &request)
    });
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_fetch_snapshot(
    broker: &mut Broker,
    asked: &Asked,
    reader: &mut Reader,
) -> Answered {
    let request = FetchSnapshotRequest::decode(reader, asked.version)?;
    let response = match SnapshotAsked::from_request(&request) {
        Err(error) => FetchSnapshotResponse {
            error_code: asked.code(error),
            ..FetchSnapshotResponse::default()
        },
        Ok(wanted) => {
            let (now, cluster_id) = (asked.now, request.cluster_id.as_deref());
            let verdict = with_quorum(broker, now, |quorum, log| {
                quorum.on_fetch_snapshot(now, log, cluster_id, &wanted)
            });
            let most = request.max_bytes.clamp(1, MAX_SNAPSHOT_PIECE_BYTES);
            let most = usize::try_from(most).unwrap_or(1);
            let piece = match verdict {
                SnapshotVerdict::Read { .. } => {
                    broker
                        .control
                        .snapshot_piece(&mut broker.node, &wanted, most)
                }
                SnapshotVerdict::Refused { error, .. } => Err(error),
            };
            asked.code(piece.as_ref().err().copied().unwrap_or(ErrorCode::None));
            wanted.response(broker.node.config.id, verdict, piece)
        }
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}
