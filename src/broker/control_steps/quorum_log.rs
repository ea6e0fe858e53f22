//! Drives the metadata quorum and carries out its actions; serves and receives fetches of the metadata log.
//!
//! Every call that changes the quorum goes through [`with_quorum`], which carries its actions out in order.

use std::collections::{BTreeSet, VecDeque};

use super::apply::apply_committed;
use super::controller::on_controller_changed;
use super::registration::{register_alone, take_company};
use super::snapshots::take_snapshot_piece;
use crate::effect::{Effect, PeerLane};
use crate::parked::{MetadataWait, Waiting};
use crate::peers::{Purpose, Told};
use crate::replicas::event_of;
use crate::request::{Answer, Answered, Asked};
use crate::responses::conclude;
use crate::state::Broker;
use klar_base::ids::{BrokerId, ConnectionId, LeaderEpoch, Time};
use klar_inspect::EventKind;
use klar_state::quorum::{
    Action, FetchAsked, FetchTold, FetchVerdict, FollowerStep, LogView, Quorum, QuorumLane,
};
use klar_storage::Note;
use klar_wire::ErrorCode;
use klar_wire::messages::begin_quorum_epoch::BeginQuorumEpochResponse;
use klar_wire::messages::end_quorum_epoch::EndQuorumEpochResponse;
use klar_wire::messages::fetch::FetchResponse;
use klar_wire::messages::fetch_snapshot::FetchSnapshotResponse;
use klar_wire::messages::vote::VoteResponse;

/// Calls into the quorum, then does what it wants done.
pub(crate) fn with_quorum<T>(
    broker: &mut Broker,
    now: Time,
    verb: impl FnOnce(&mut Quorum, &dyn LogView) -> T,
) -> T {
    let view = broker
        .control
        .metadata_log
        .view(broker.control.unsynced_counts(&broker.node));
    let told = verb(&mut broker.control.quorum, &view);
    carry_out_quorum(broker, now);
    told
}

fn carry_out_quorum(broker: &mut Broker, now: Time) {
    let mut actions = VecDeque::from(broker.control.quorum.actions());
    while let Some(action) = actions.pop_front() {
        match action {
            Action::Persist(state) => broker.control.persist_quorum(&mut broker.node, state),
            Action::Send { to, request } => broker.node.send_quorum(now, to, &request),
            Action::Hangup { to, lane } => {
                let lane = peer_lane(lane);
                broker.node.peers.forget(to, lane);
                broker.node.effects.push(Effect::Hangup { to, lane });
            }
            Action::LeaderChanged { leader } => on_controller_changed(broker, now, leader),
            Action::BecameLeader { epoch, granting } => {
                begin_controller_epoch(broker, now, epoch, &granting);
                broker.control.log_changed(&broker.node, now);
                actions.extend(broker.control.quorum.actions());
            }
            Action::HighWatermark(_) => apply_committed(broker, now),
        }
    }
}

/// The metadata log grew, was cut or was synced.
pub(super) fn on_metadata_log_changed(broker: &mut Broker, now: Time) {
    broker.control.log_changed(&broker.node, now);
    carry_out_quorum(broker, now);
}

/// Appends the record that opens this broker's epoch as controller.
fn begin_controller_epoch(
    broker: &mut Broker,
    now: Time,
    epoch: LeaderEpoch,
    granting: &BTreeSet<BrokerId>,
) {
    let (me, voters) = (broker.node.config.id, broker.node.config.voters.clone());
    let appended = broker.control.metadata_log.append_leader_change(
        &mut *broker.node.disk,
        now,
        epoch,
        me,
        &voters,
        granting,
    );
    take_metadata_notes(broker, now);
    if appended.is_err() && !broker.node.decides_alone() {
        // Nothing can be decided on this disk: somebody else must.
        return broker.control.give_up_control(&broker.node, now);
    }
    broker.control.take_up_control(&mut broker.node, now);
    if broker.control.is_lone {
        register_alone(broker, now)
    } else {
        broker
            .control
            .tell_control(&mut broker.node, epoch, granting)
    }
}

/// The connection of a quorum lane was lost, or its answer made no sense.
pub(crate) fn on_quorum_lost(broker: &mut Broker, now: Time, peer: BrokerId, lane: QuorumLane) {
    with_quorum(broker, now, |quorum, log| {
        quorum.on_peer_lost(now, log, peer, lane)
    });
}

/// The answer to a request of the quorum.
pub(crate) fn on_quorum_answer(broker: &mut Broker, now: Time, from: BrokerId, told: Told) {
    let Told {
        purpose,
        version,
        mut body,
    } = told;
    let read = match purpose {
        Purpose::Vote => VoteResponse::decode(&mut body, version).map(|told| {
            with_quorum(broker, now, |quorum, log| {
                quorum.on_vote_response(now, log, from, &told);
            });
        }),
        Purpose::Begin => BeginQuorumEpochResponse::decode(&mut body, version).map(|told| {
            with_quorum(broker, now, |quorum, log| {
                quorum.on_begin_response(now, log, from, &told);
            });
        }),
        Purpose::End => EndQuorumEpochResponse::decode(&mut body, version).map(|told| {
            with_quorum(broker, now, |quorum, log| {
                quorum.on_end_response(now, log, from, &told);
            });
        }),
        Purpose::Snapshot => FetchSnapshotResponse::decode(&mut body, version)
            .map(|told| take_snapshot_piece(broker, now, from, &told)),
        _ => FetchResponse::decode(&mut body, version)
            .map(|told| take_fetched_metadata(broker, now, from, &told)),
    };
    if read.is_err() {
        let lane = match purpose {
            Purpose::Metadata | Purpose::Snapshot => QuorumLane::Fetch,
            _ => QuorumLane::Election,
        };
        let to = from;
        broker.node.effects.push(Effect::Hangup {
            to,
            lane: peer_lane(lane),
        });
        on_quorum_lost(broker, now, from, lane);
    }
}

/// Does what the controller's answer calls for.
fn take_fetched_metadata(broker: &mut Broker, now: Time, from: BrokerId, response: &FetchResponse) {
    let told = FetchTold::from_response(response);
    let step = with_quorum(broker, now, |quorum, log| {
        quorum.on_fetch_response(now, log, from, &told)
    });
    match step {
        FollowerStep::Nothing | FollowerStep::Keep { .. } => return,
        FollowerStep::Append => {
            broker
                .control
                .append_fetched_metadata(&mut broker.node, now, response)
        }
        FollowerStep::Truncate(at) => {
            let log_end = broker.control.metadata_log.log().log_end();
            let name = crate::control::metadata_log::DIR;
            let log = broker.control.metadata_log.log_mut();
            let end = log.whole_segments_end(at);
            let lowered = broker
                .node
                .dir
                .lower_recovery_point(&mut *broker.node.disk, name, end);
            let cut = lowered.and_then(|()| log.truncate_to(&mut *broker.node.disk, now, at));
            // The log's end tells the quorum that it was not done.
            match cut {
                Ok(_) => broker.node.note(EventKind::LogTruncated {
                    topic: crate::control::metadata_log::NAME.to_owned(),
                    partition: klar_base::ids::PartitionIndex(0),
                    from: log_end,
                    to: at,
                    below_high_watermark: None,
                    cause: format!("controller {from} has other records from there on"),
                }),
                Err(error) => broker.node.note_metadata_trouble(error.to_string()),
            }
        }
        FollowerStep::Contradicted {
            cut_at,
            high_watermark,
        } => panic!(
            "controller {from} has no metadata beyond offset {cut_at}, but everything below {high_watermark} is committed: somebody lost what was durable"
        ),
    }
    take_metadata_notes(broker, now);
    on_metadata_log_changed(broker, now);
    // A cut may leave the log as durable as it was, and then no sync ends.
    apply_committed(broker, now);
}

/// Turns what the metadata log noticed into events.
pub(crate) fn take_metadata_notes(broker: &mut Broker, now: Time) {
    for note in broker.control.metadata_log.log_mut().take_notes() {
        if matches!(note, Note::Rolled { .. }) {
            broker.replicas.flushes.hurry(now);
        }
        broker
            .node
            .note(event_of(crate::control::metadata_log::NAME, 0, note));
    }
}

/// Answers a replica's Fetch of the metadata log, or has it wait for news.
pub(crate) fn answer_metadata_fetch(
    broker: &mut Broker,
    asked: &Asked,
    cluster_id: Option<&str>,
    max_wait_ms: i32,
    fetch: FetchAsked,
) -> Answered {
    if cluster_id.is_some_and(|id| id != broker.node.config.cluster_id) {
        let response = FetchResponse {
            error_code: asked.code(ErrorCode::InconsistentClusterId),
            ..FetchResponse::default()
        };
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        return Ok(Answer::Reply(parts));
    }
    let now = asked.now;
    if let Err(why) = take_company(broker, now) {
        return Ok(Answer::Close(why));
    }
    let verdict = with_quorum(broker, now, |quorum, log| quorum.on_fetch(now, log, &fetch));
    if max_wait_ms <= 0 || !may_wait(&verdict) {
        return broker
            .control
            .metadata_answer(&mut broker.node, asked, &verdict);
    }
    let wait = MetadataWait {
        asked: asked.clone(),
        fetch,
    };
    let deadline = now.plus_ms(i64::from(max_wait_ms));
    let waiting = Waiting::Metadata(Box::new(wait));
    broker.parked.put(asked.connection, Some(deadline), waiting);
    broker.control.polls.insert(asked.connection);
    Ok(Answer::Parked)
}

/// Looks again at the fetches that wait for news. Call at the end of every verb.
pub(crate) fn judge_metadata_polls(broker: &mut Broker) {
    if !std::mem::take(&mut broker.control.polls_due) {
        return;
    }
    let polls: Vec<ConnectionId> = broker.control.polls.iter().copied().collect();
    for connection in polls {
        let wait = broker.parked.metadata(connection);
        let Some(fetch) = wait.map(|wait| wait.fetch) else {
            continue;
        };
        let verdict = broker
            .control
            .see_quorum(&broker.node, |quorum, log| quorum.judge_fetch(log, &fetch));
        if !may_wait(&verdict) {
            end_metadata_poll(broker, connection);
        }
    }
}

/// Answers a fetch that waited, as things are now.
pub(crate) fn end_metadata_poll(broker: &mut Broker, connection: ConnectionId) {
    let Some(Waiting::Metadata(wait)) = broker.parked.take(connection) else {
        return;
    };
    broker.control.polls.remove(&connection);
    let verdict = broker.control.see_quorum(&broker.node, |quorum, log| {
        quorum.judge_fetch(log, &wait.fetch)
    });
    let answered = broker
        .control
        .metadata_answer(&mut broker.node, &wait.asked, &verdict);
    conclude(broker, &wait.asked, answered);
}

fn peer_lane(lane: QuorumLane) -> PeerLane {
    match lane {
        QuorumLane::Election => PeerLane::Quorum,
        QuorumLane::Fetch => PeerLane::Metadata,
    }
}

/// Whether a fetch may be held back with this verdict.
fn may_wait(verdict: &FetchVerdict) -> bool {
    matches!(verdict, FetchVerdict::Read { news: false, .. })
}
