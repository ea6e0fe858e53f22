//! The quorum and its metadata log: does what the quorum asks for, and reports the log's state to it.
//!
//! Every call into the quorum goes through [`Broker::with_quorum`], which carries its actions out in order. Records that
//! are committed and synced here are applied (`controller`); no others reach the image. A quorum state that cannot be
//! written, or a leader that contradicts what was committed, ends this broker: it panics, which its driver treats as a
//! crash, because continuing could break a promise.
//!
//! A lone broker ([`Control::is_lone`]) promises nothing to others: a record is committed once it is written. A disk that
//! refuses writes stops its decisions, but it keeps serving.

use std::collections::{BTreeSet, VecDeque};

use klar_base::ids::{BrokerId, ConnectionId, LeaderEpoch, Offset, Time};
use klar_inspect::{Durability, EventKind};
use klar_replica::check_records;
use klar_state::quorum::{
    Action, ElectionState, FetchAsked, FetchTold, FetchVerdict, FollowerStep, LogView,
    MAX_FETCH_BYTES, Quorum, QuorumLane, QuorumRequest,
};
use klar_storage::Note;
use klar_wire::messages::begin_quorum_epoch::BeginQuorumEpochResponse;
use klar_wire::messages::end_quorum_epoch::EndQuorumEpochResponse;
use klar_wire::messages::fetch::FetchResponse;
use klar_wire::messages::fetch_snapshot::FetchSnapshotResponse;
use klar_wire::messages::vote::VoteResponse;
use klar_wire::{ErrorCode, RecordRanges};

use super::Control;
use crate::dispatch::{Answer, Answered, Asked};
use crate::effect::{Effect, PeerLane};
use crate::node::Node;
use crate::parked::Waiting;
use crate::peers::{Purpose, Told};
use crate::replicas::event_of;
use crate::{Broker, STOPS_ITSELF};

/// The file that remembers epoch and vote.
pub(crate) const QUORUM_STATE_FILE: &str = "quorum-state";

/// A replica's fetch of the metadata log that waits for news.
#[derive(Debug)]
pub(crate) struct MetadataWait {
    asked: Asked,
    pub fetch: FetchAsked,
}

impl Control {
    /// Whether metadata is committed before it is synced.
    fn unsynced_counts(&self, node: &Node) -> bool {
        self.is_lone || node.config.durability == Durability::Memory
    }

    /// What the quorum says without being changed.
    pub(crate) fn see_quorum<T>(
        &self,
        node: &Node,
        look: impl FnOnce(&Quorum, &dyn LogView) -> T,
    ) -> T {
        let view = self.metadata_log.view(self.unsynced_counts(node));
        look(&self.quorum, &view)
    }

    /// Reports the log's state to the quorum. The caller carries out the quorum's actions.
    fn log_changed(&mut self, node: &Node, now: Time) {
        let view = self.metadata_log.view(self.unsynced_counts(node));
        self.quorum.on_log_changed(now, &view);
        self.polls_due = true;
    }

    fn persist_quorum(&mut self, node: &mut Node, state: ElectionState) {
        let bytes = state.encode();
        let written = node
            .dir
            .write_file(&mut *node.disk, QUORUM_STATE_FILE, &bytes);
        if written.is_err() && self.is_lone {
            // Nobody else counts on it. Whoever comes later does.
            self.unwritten_vote = Some(state);
        } else if let Err(error) = written {
            panic!("{STOPS_ITSELF}its vote cannot be written, so it could not be kept: {error}");
        }
    }

    fn tell_control(&mut self, node: &mut Node, epoch: LeaderEpoch, granting: &BTreeSet<BrokerId>) {
        if !self.is_controller() {
            return;
        }
        let (_, before) = self.controllers;
        let votes: Vec<String> = granting.iter().map(BrokerId::to_string).collect();
        let whose = match votes.len() {
            1 => "the vote of broker",
            _ => "the votes of brokers",
        };
        node.note(EventKind::ControllerChanged {
            from: before,
            epoch,
            cause: format!("it has {whose} {}", votes.join(", ")),
        });
    }

    /// Gives control up, because nothing can be written here.
    pub(super) fn give_up_control(&mut self, node: &Node, now: Time) {
        if node.decides_alone() {
            return;
        }
        let view = self.metadata_log.view(self.unsynced_counts(node));
        self.quorum.step_aside(now, &view);
    }

    fn append_fetched_metadata(&mut self, node: &mut Node, now: Time, response: &FetchResponse) {
        let topic = response.responses.first();
        let partition = topic.and_then(|topic| topic.partitions.first());
        let records = partition.and_then(|partition| partition.records.as_ref());
        let Some(records) = records.map(RecordRanges::joined) else {
            return;
        };
        let epoch = self.quorum.epoch();
        let log = self.metadata_log.log_mut();
        let sound = check_records(&records, (&*log).into(), epoch);
        let appended = sound.map_err(|error| error.to_string()).and_then(|()| {
            log.append_as_follower(&mut *node.disk, now, &records, epoch)
                .map_err(|error| error.to_string())
        });
        if let Err(cause) = appended {
            node.note_metadata_trouble(cause);
        }
    }

    fn metadata_answer(
        &mut self,
        node: &mut Node,
        asked: &Asked,
        verdict: &FetchVerdict,
    ) -> Answered {
        let mut records = RecordRanges::default();
        let log = self.metadata_log.log_mut();
        let log_start = log.log_start();
        if let FetchVerdict::Read { from, below, .. } = *verdict
            && from < below
        {
            let most = usize::try_from(MAX_FETCH_BYTES).unwrap_or(0);
            match log.read(&mut *node.disk, from, below, most, true) {
                Ok(pieces) => records = RecordRanges::from(pieces),
                Err(error) => {
                    let why = format!("the metadata log cannot be read: {error}");
                    return Ok(Answer::Close(why));
                }
            }
        }
        let response = verdict.response(log_start, records);
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        Ok(Answer::Reply(parts))
    }

    /// The end of what is committed and durable here.
    pub(super) fn committed_end(&self, node: &Node) -> Option<Offset> {
        if self.is_lone {
            return Some(self.metadata_log.log().log_end());
        }
        self.see_quorum(node, |quorum, log| {
            let committed = quorum.high_watermark()?;
            Some(committed.min(log.durable_end()))
        })
    }
}

impl Node {
    fn send_quorum(&mut self, now: Time, to: BrokerId, request: &QuorumRequest) {
        let version = request.version();
        let purpose = match request {
            QuorumRequest::Vote(_) => Purpose::Vote,
            QuorumRequest::Begin(_) => Purpose::Begin,
            QuorumRequest::End(_) => Purpose::End,
            QuorumRequest::Fetch(_) => Purpose::Metadata,
            QuorumRequest::Snapshot(_) => Purpose::Snapshot,
        };
        self.ask(now, to, version, purpose, |writer| match request {
            QuorumRequest::Vote(body) => body.encode(writer, version),
            QuorumRequest::Begin(body) => body.encode(writer, version),
            QuorumRequest::End(body) => body.encode(writer, version),
            QuorumRequest::Fetch(body) => body.encode(writer, version),
            QuorumRequest::Snapshot(body) => body.encode(writer, version),
        });
    }

    /// Whether no other broker could be the controller.
    fn decides_alone(&self) -> bool {
        self.config.voters == [self.config.id]
    }

    pub(super) fn note_metadata_trouble(&mut self, cause: String) {
        let path = super::metadata_log::DIR.to_owned();
        self.note(EventKind::StorageFailed { path, cause });
    }
}

impl Broker {
    /// Calls into the quorum, then does what it wants done.
    pub(crate) fn with_quorum<T>(
        &mut self,
        now: Time,
        verb: impl FnOnce(&mut Quorum, &dyn LogView) -> T,
    ) -> T {
        let view = self
            .control
            .metadata_log
            .view(self.control.unsynced_counts(&self.node));
        let told = verb(&mut self.control.quorum, &view);
        self.carry_out_quorum(now);
        told
    }

    fn carry_out_quorum(&mut self, now: Time) {
        let mut actions = VecDeque::from(self.control.quorum.actions());
        while let Some(action) = actions.pop_front() {
            match action {
                Action::Persist(state) => self.control.persist_quorum(&mut self.node, state),
                Action::Send { to, request } => self.node.send_quorum(now, to, &request),
                Action::Hangup { to, lane } => {
                    let lane = peer_lane(lane);
                    self.node.peers.forget(to, lane);
                    self.node.effects.push(Effect::Hangup { to, lane });
                }
                Action::LeaderChanged { leader } => self.on_controller_changed(now, leader),
                Action::BecameLeader { epoch, granting } => {
                    self.begin_controller_epoch(now, epoch, &granting);
                    self.control.log_changed(&self.node, now);
                    actions.extend(self.control.quorum.actions());
                }
                Action::HighWatermark(_) => self.apply_committed(now),
            }
        }
    }

    /// The metadata log grew, was cut or was synced.
    pub(super) fn on_metadata_log_changed(&mut self, now: Time) {
        self.control.log_changed(&self.node, now);
        self.carry_out_quorum(now);
    }

    /// Appends the record that opens this broker's epoch as controller.
    fn begin_controller_epoch(
        &mut self,
        now: Time,
        epoch: LeaderEpoch,
        granting: &BTreeSet<BrokerId>,
    ) {
        let (me, voters) = (self.node.config.id, self.node.config.voters.clone());
        let appended = self.control.metadata_log.append_leader_change(
            &mut *self.node.disk,
            now,
            epoch,
            me,
            &voters,
            granting,
        );
        self.take_metadata_notes(now);
        if appended.is_err() && !self.node.decides_alone() {
            // Nothing can be decided on this disk: somebody else must.
            return self.control.give_up_control(&self.node, now);
        }
        self.control.take_up_control(&mut self.node, now);
        if self.control.is_lone {
            self.register_alone(now)
        } else {
            self.control.tell_control(&mut self.node, epoch, granting)
        }
    }

    /// The connection of a quorum lane was lost, or its answer made no sense.
    pub(crate) fn on_quorum_lost(&mut self, now: Time, peer: BrokerId, lane: QuorumLane) {
        self.with_quorum(now, |quorum, log| quorum.on_peer_lost(now, log, peer, lane));
    }

    /// The answer to a request of the quorum.
    pub(crate) fn on_quorum_answer(&mut self, now: Time, from: BrokerId, told: Told) {
        let Told {
            purpose,
            version,
            mut body,
        } = told;
        let read = match purpose {
            Purpose::Vote => VoteResponse::decode(&mut body, version).map(|told| {
                self.with_quorum(now, |quorum, log| {
                    quorum.on_vote_response(now, log, from, &told);
                });
            }),
            Purpose::Begin => BeginQuorumEpochResponse::decode(&mut body, version).map(|told| {
                self.with_quorum(now, |quorum, log| {
                    quorum.on_begin_response(now, log, from, &told);
                });
            }),
            Purpose::End => EndQuorumEpochResponse::decode(&mut body, version).map(|told| {
                self.with_quorum(now, |quorum, log| {
                    quorum.on_end_response(now, log, from, &told);
                });
            }),
            Purpose::Snapshot => FetchSnapshotResponse::decode(&mut body, version)
                .map(|told| self.take_snapshot_piece(now, from, &told)),
            _ => FetchResponse::decode(&mut body, version)
                .map(|told| self.take_fetched_metadata(now, from, &told)),
        };
        if read.is_err() {
            let lane = match purpose {
                Purpose::Metadata | Purpose::Snapshot => QuorumLane::Fetch,
                _ => QuorumLane::Election,
            };
            let to = from;
            self.node.effects.push(Effect::Hangup {
                to,
                lane: peer_lane(lane),
            });
            self.on_quorum_lost(now, from, lane);
        }
    }

    /// Does what the controller's answer calls for.
    fn take_fetched_metadata(&mut self, now: Time, from: BrokerId, response: &FetchResponse) {
        let told = FetchTold::from_response(response);
        let step = self.with_quorum(now, |quorum, log| {
            quorum.on_fetch_response(now, log, from, &told)
        });
        match step {
            FollowerStep::Nothing | FollowerStep::Keep { .. } => return,
            FollowerStep::Append => {
                self.control
                    .append_fetched_metadata(&mut self.node, now, response)
            }
            FollowerStep::Truncate(at) => {
                let log_end = self.control.metadata_log.log().log_end();
                let name = super::metadata_log::DIR;
                let log = self.control.metadata_log.log_mut();
                let end = log.whole_segments_end(at);
                let lowered = self
                    .node
                    .dir
                    .lower_recovery_point(&mut *self.node.disk, name, end);
                let cut = lowered.and_then(|()| log.truncate_to(&mut *self.node.disk, now, at));
                // The log's end tells the quorum that it was not done.
                match cut {
                    Ok(_) => self.node.note(EventKind::LogTruncated {
                        topic: super::metadata_log::NAME.to_owned(),
                        partition: klar_base::ids::PartitionIndex(0),
                        from: log_end,
                        to: at,
                        below_high_watermark: None,
                        cause: format!("controller {from} has other records from there on"),
                    }),
                    Err(error) => self.node.note_metadata_trouble(error.to_string()),
                }
            }
            FollowerStep::Contradicted {
                cut_at,
                high_watermark,
            } => panic!(
                "controller {from} has no metadata beyond offset {cut_at}, but everything below {high_watermark} is committed: somebody lost what was durable"
            ),
        }
        self.take_metadata_notes(now);
        self.on_metadata_log_changed(now);
        // A cut may leave the log as durable as it was, and then no sync ends.
        self.apply_committed(now);
    }

    /// Turns what the metadata log noticed into events.
    pub(crate) fn take_metadata_notes(&mut self, now: Time) {
        for note in self.control.metadata_log.log_mut().take_notes() {
            if matches!(note, Note::Rolled { .. }) {
                self.replicas.flushes.hurry(now);
            }
            self.node.note(event_of(super::metadata_log::NAME, 0, note));
        }
    }

    /// Answers a replica's Fetch of the metadata log, or has it wait for news.
    pub(crate) fn answer_metadata_fetch(
        &mut self,
        asked: &Asked,
        cluster_id: Option<&str>,
        max_wait_ms: i32,
        fetch: FetchAsked,
    ) -> Answered {
        if cluster_id.is_some_and(|id| id != self.node.config.cluster_id) {
            let response = FetchResponse {
                error_code: asked.code(ErrorCode::InconsistentClusterId),
                ..FetchResponse::default()
            };
            let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
            return Ok(Answer::Reply(parts));
        }
        let now = asked.now;
        if let Err(why) = self.take_company(now) {
            return Ok(Answer::Close(why));
        }
        let verdict = self.with_quorum(now, |quorum, log| quorum.on_fetch(now, log, &fetch));
        if max_wait_ms <= 0 || !may_wait(&verdict) {
            return self
                .control
                .metadata_answer(&mut self.node, asked, &verdict);
        }
        let wait = MetadataWait {
            asked: asked.clone(),
            fetch,
        };
        let deadline = now.plus_ms(i64::from(max_wait_ms));
        let waiting = Waiting::Metadata(Box::new(wait));
        self.parked.put(asked.connection, Some(deadline), waiting);
        self.control.polls.insert(asked.connection);
        Ok(Answer::Parked)
    }

    /// Looks again at the fetches that wait for news. Call at the end of every verb.
    pub(crate) fn judge_metadata_polls(&mut self) {
        if !std::mem::take(&mut self.control.polls_due) {
            return;
        }
        let polls: Vec<ConnectionId> = self.control.polls.iter().copied().collect();
        for connection in polls {
            let wait = self.parked.metadata(connection);
            let Some(fetch) = wait.map(|wait| wait.fetch) else {
                continue;
            };
            let verdict = self
                .control
                .see_quorum(&self.node, |quorum, log| quorum.judge_fetch(log, &fetch));
            if !may_wait(&verdict) {
                self.end_metadata_poll(connection);
            }
        }
    }

    /// Answers a fetch that waited, as things are now.
    pub(crate) fn end_metadata_poll(&mut self, connection: ConnectionId) {
        let Some(Waiting::Metadata(wait)) = self.parked.take(connection) else {
            return;
        };
        self.control.polls.remove(&connection);
        let verdict = self.control.see_quorum(&self.node, |quorum, log| {
            quorum.judge_fetch(log, &wait.fetch)
        });
        let answered = self
            .control
            .metadata_answer(&mut self.node, &wait.asked, &verdict);
        self.conclude(&wait.asked, answered);
    }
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
