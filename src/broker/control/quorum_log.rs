//! The quorum and its metadata log: does what the quorum asks for, and reports the log's state to it.
//!
//! Every call into the quorum goes through `with_quorum` in `control_steps`, which carries its actions out in order. Records that
//! are committed and synced here are applied (`controller`); no others reach the image. A quorum state that cannot be
//! written, or a leader that contradicts what was committed, ends this broker: it panics, which its driver treats as a
//! crash, because continuing could break a promise.
//!
//! A lone broker ([`Control::is_lone`]) promises nothing to others: a record is committed once it is written. A disk that
//! refuses writes stops its decisions, but it keeps serving.

use std::collections::BTreeSet;

use super::Control;
use crate::node::{Node, STOPS_ITSELF};
use crate::peers::Purpose;
use crate::request::{Answer, Answered, Asked};
use klar_base::ids::{BrokerId, LeaderEpoch, Offset, Time};
use klar_inspect::{Durability, EventKind};
use klar_replica::check_records;
use klar_state::quorum::{
    ElectionState, FetchVerdict, LogView, MAX_FETCH_BYTES, Quorum, QuorumRequest, QuorumView,
};
use klar_wire::RecordRanges;
use klar_wire::messages::fetch::FetchResponse;

/// The file that remembers epoch and vote.
pub(crate) const QUORUM_STATE_FILE: &str = "quorum-state";

impl Control {
    /// Whether metadata is committed before it is synced.
    pub(crate) fn unsynced_counts(&self, node: &Node) -> bool {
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
    pub(crate) fn log_changed(&mut self, node: &Node, now: Time) {
        let view = self.metadata_log.view(self.unsynced_counts(node));
        self.quorum.on_log_changed(now, &view);
        self.polls_due = true;
    }

    pub(crate) fn persist_quorum(&mut self, node: &mut Node, state: ElectionState) {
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

    pub(crate) fn tell_control(
        &mut self,
        node: &mut Node,
        epoch: LeaderEpoch,
        granting: &BTreeSet<BrokerId>,
    ) {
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
    pub(crate) fn give_up_control(&mut self, node: &Node, now: Time) {
        if node.decides_alone() {
            return;
        }
        let view = self.metadata_log.view(self.unsynced_counts(node));
        self.quorum.step_aside(now, &view);
    }

    pub(crate) fn append_fetched_metadata(
        &mut self,
        node: &mut Node,
        now: Time,
        response: &FetchResponse,
    ) {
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

    pub(crate) fn metadata_answer(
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
    pub(crate) fn committed_end(&self, node: &Node) -> Option<Offset> {
        if self.is_lone {
            return Some(self.metadata_log.log().log_end());
        }
        self.see_quorum(node, |quorum, log| {
            let committed = quorum.high_watermark()?;
            Some(committed.min(log.durable_end()))
        })
    }

    /// The metadata quorum as this broker sees it.
    pub(crate) fn quorum_view(&self, node: &Node, now: Time) -> QuorumView {
        self.see_quorum(node, |quorum, log| quorum.describe(now, log))
    }
}

impl Node {
    pub(crate) fn send_quorum(&mut self, now: Time, to: BrokerId, request: &QuorumRequest) {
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
    pub(crate) fn decides_alone(&self) -> bool {
        self.config.voters == [self.config.id]
    }

    pub(crate) fn note_metadata_trouble(&mut self, cause: String) {
        let path = super::metadata_log::DIR.to_owned();
        self.note(EventKind::StorageFailed { path, cause });
    }
}
