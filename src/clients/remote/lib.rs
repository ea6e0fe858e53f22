//! Polls any Kafka cluster for everything that the protocol reveals, within a request budget. *Pure.*
//!
//! A [`Survey`] is a client written as a state machine. It lists all names first, and requests details only for the
//! visible rows. It keeps one connection to each broker, with one request in flight. Every request it can send is an
//! entry in `probes`, and none of them writes.
//!
//! Its snapshots mark what the cluster has not reported. To show another fact, add an entry to `probes`. It does not use
//! the connection handling of klar's other clients, because that refreshes metadata on its own and would exceed the budget.
//!
//! Reading order: `probes` (what is requested), `schedule` and `budget` (when), `pool` (where), `model` (the result).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod budget;
mod connection;
mod failures;
mod model;
mod pool;
mod probes;
mod schedule;

use bytes::Bytes;
use klar_base::ids::{BrokerId, Time};
use klar_client::{BrokerAddress, ClientAction, ClientError, ClientMachine, LinkId};
use klar_model::{
    ClusterSnapshot, EventKind, FactKind, Failure, MissingFact, RemoteSnapshot, RemoteState,
    SnapshotFocus, VisibleRows,
};

use self::budget::RequestBudget;
pub use self::budget::{MAX_BYTES_PER_S, MAX_REQUESTS_PER_S};
use self::connection::{ProbeResponse, SurveyFrame};
use self::model::RemoteClusterModel;
use self::pool::SurveyConnectionPool;
use self::probes::{PROBES, ProbeDecoder, ProbeEncoder, ProbeSubject, ProbeTarget};
use self::schedule::{ProbeSchedule, ProbeSlot, reason_text};

/// How often the schedule is checked while no response arrives.
const TICK_MS: i64 = 50;

/// Keeps the snapshot of one cluster up to date.
pub struct Survey {
    pool: SurveyConnectionPool,
    budget: RequestBudget,
    schedule: ProbeSchedule,
    model: RemoteClusterModel,
    state: RemoteState,
    /// The snapshot is not being read, so no requests are sent.
    is_suspended: bool,
    last_step: Time,
    /// `RemoteClusterModel::changes` at the last call of `take_changed`.
    reported_changes: u64,
}

impl Survey {
    pub fn new(now: Time, bootstrap: Vec<BrokerAddress>) -> Survey {
        Survey {
            pool: SurveyConnectionPool::new(bootstrap),
            budget: RequestBudget::default(),
            schedule: ProbeSchedule::default(),
            model: RemoteClusterModel::default(),
            state: RemoteState::Connecting {
                since: now,
                trouble: None,
            },
            is_suspended: false,
            last_step: now,
            reported_changes: 0,
        }
    }

    /// Call when the window shows other lanes or another record.
    pub fn set_focus(&mut self, now: Time, focus: SnapshotFocus) {
        self.model.set_focus(now, focus);
    }

    /// Call when the window shows other rows.
    pub fn set_visible_rows(&mut self, now: Time, visible_rows: VisibleRows) {
        self.model.set_visible_rows(now, visible_rows);
    }

    /// Suspends polling while snapshots are not being read, or resumes it.
    pub fn set_suspended(&mut self, is_suspended: bool) {
        self.is_suspended = is_suspended;
    }

    /// Call after klar has changed the cluster. It repeats all requests as soon as the budget allows.
    pub fn refresh(&mut self) {
        let subjects = PROBES.iter().map(|probe| probe.subject);
        self.model.urgent.extend(subjects);
    }

    /// Call after klar has created or deleted a topic, so that it shows before all topics are listed again.
    pub fn expect_change(&mut self, now: Time, topic: &str) {
        self.model.expect_change(now, topic);
    }

    /// Call instead of `on_disconnected` when dialing failed for a known reason.
    pub fn on_dial_failed(&mut self, now: Time, link: LinkId, failure: Failure, is_final: bool) {
        self.pool.on_dial_failed(now, link, failure, is_final);
    }

    pub fn state(&self) -> &RemoteState {
        &self.state
    }

    /// Whether a group's offsets are being polled. Snapshots keep them for a while after that has stopped.
    pub fn has_current_offsets(&self, now: Time, group: &str) -> bool {
        const MAX_AGE_MS: i64 = 5_000;
        let group = self.model.groups.get(group);
        let received_at = group.and_then(|group| group.offsets_received_at);
        received_at.is_some_and(|at| now <= at.plus_ms(MAX_AGE_MS))
    }

    /// Returns true once after the snapshot has changed in more than the budget usage.
    pub fn take_changed(&mut self) -> bool {
        std::mem::replace(&mut self.reported_changes, self.model.changes) != self.model.changes
    }

    /// The changes noticed since the last call.
    pub fn take_events(&mut self) -> Vec<EventKind> {
        std::mem::take(&mut self.model.events)
    }

    /// Returns everything that is known. The caller adds the cluster's name, its lock state and klar's own clients.
    pub fn snapshot(&mut self, now: Time) -> (ClusterSnapshot, RemoteSnapshot) {
        let mut missing = self.schedule.missing_facts();
        missing.push(MissingFact {
            what: FactKind::Inside,
            why: "The Kafka protocol does not report connections, requests or segments".into(),
        });
        let remote = RemoteSnapshot {
            name: String::new(),
            marked: false,
            security: String::new(),
            state: self.state.clone(),
            unlocked_until: None,
            spent: self.budget.usage(now),
            absent: missing,
            brokers: self
                .model
                .remote_brokers(|id| self.pool.broker_error(now, id)),
            described: self.model.described_groups(),
            listed: self.model.listed_at,
        };
        let reason = |subject| self.schedule.error_for(subject).as_ref().map(reason_text);
        let security = &mut self.model.security;
        security.acls_error = reason(ProbeSubject::Acls);
        security.users_error = reason(ProbeSubject::Users);
        security.quotas_error = reason(ProbeSubject::Quotas);
        (self.model.snapshot(now), remote)
    }

    fn is_active(&self) -> bool {
        !self.is_suspended && !matches!(self.state, RemoteState::Refused(_))
    }

    fn step(&mut self, now: Time) {
        self.last_step = now;
        for slot in self.pool.take_lost(now) {
            self.schedule.on_lost(now, slot);
            self.model.urgent.insert(ProbeSubject::Placement);
        }
        self.update_state(now);
        self.model.expire_details(now);
        self.pool.maintain(now, &mut self.budget);
        while self.budget.allows(now) {
            for subject in std::mem::take(&mut self.model.urgent) {
                self.schedule.mark_urgent(subject);
            }
            let Some((slot, link)) = self.most_overdue(now) else {
                break;
            };
            self.send_probe(now, slot, link);
        }
    }

    /// Returns the most overdue probe among those whose connection is idle.
    fn most_overdue(&self, now: Time) -> Option<(ProbeSlot, LinkId)> {
        let mut free = Vec::new();
        let default_link = self.pool.idle_default(now);
        for (probe_index, probe) in PROBES.iter().enumerate() {
            let slot = |broker| ProbeSlot {
                probe_index,
                broker,
            };
            match probe.target {
                ProbeTarget::AnyBroker => free.extend(default_link.map(|link| (slot(None), link))),
                ProbeTarget::Controller => {
                    let is_controller =
                        |(id, _): &(BrokerId, _)| Some(*id) == self.model.controller;
                    free.extend(
                        self.pool
                            .idle_brokers()
                            .find(is_controller)
                            .map(|(_, link)| (slot(None), link)),
                    );
                }
                ProbeTarget::EveryBroker => free.extend(
                    self.pool
                        .idle_brokers()
                        .map(|(id, link)| (slot(Some(id)), link)),
                ),
            }
        }
        let due = free
            .into_iter()
            .filter(|(slot, _)| self.schedule.due(*slot) <= now);
        due.min_by_key(|(slot, _)| self.schedule.due(*slot))
    }

    fn send_probe(&mut self, now: Time, slot: ProbeSlot, link: LinkId) {
        let probe = slot.probe();
        let model = &mut self.model;
        let sent = self.pool.send(now, link, slot, |writer, version| {
            let broker = slot.broker();
            (probe.encode)(
                model,
                ProbeEncoder {
                    now,
                    broker,
                    version,
                    writer,
                },
            )
        });
        match sent {
            Ok(true) => {
                self.budget.count_request(now);
                self.schedule.on_sent(now, slot);
            }
            Ok(false) => self.schedule.on_skipped(now, slot),
            Err(error) => {
                let is_unsupported = matches!(error, ClientError::Unsupported { .. });
                self.model.has_no_quorum |= is_unsupported && probe.subject == ProbeSubject::Quorum;
                self.schedule.on_unsupported(now, slot, &error);
            }
        }
    }

    fn handle_response(&mut self, now: Time, response: ProbeResponse, bytes: usize) {
        let slot = response.slot;
        let before = self.model.changes;
        let mut context = ProbeDecoder::new(now, slot.broker(), response.version, response.reader);
        let read = (slot.probe().handle)(&mut self.model, &mut context);
        self.budget.throttle(now, context.throttle_ms);
        if context.is_metadata_stale {
            self.model.urgent.insert(ProbeSubject::Placement);
        }
        let unreadable = read
            .err()
            .map(|error| ClientError::Malformed(error.to_string()));
        match unreadable.or(context.overall_error()) {
            Some(error) => self.schedule.on_error(now, slot, bytes, &error),
            None => {
                let changed = self.model.changes != before;
                let every_ms = (slot.probe().interval_ms)(&self.model.visible_rows);
                self.schedule
                    .on_response(now, slot, bytes, every_ms, changed);
            }
        }
        if slot.probe().fact == Some(FactKind::Topics) {
            let addresses = self.model.addresses();
            self.schedule
                .retain_brokers(|id| addresses.contains_key(&id));
            self.pool.set_brokers(&addresses);
        }
    }

    fn update_state(&mut self, now: Time) {
        let trouble = self.pool.current_error(now);
        let has_names = self.model.listed_at.is_some();
        let refusal = self.pool.fatal_error(now, has_names);
        let state = match (
            self.model.fatal_error.clone().or(refusal),
            &self.state,
            trouble,
        ) {
            (Some(refusal), ..) => RemoteState::Refused(refusal),
            (_, RemoteState::Connecting { since, .. }, trouble) if !has_names => {
                let trouble = trouble.or_else(|| self.schedule.error_for(ProbeSubject::Topics));
                RemoteState::Connecting {
                    since: *since,
                    trouble,
                }
            }
            (_, RemoteState::Lost { since, .. }, Some(why)) => {
                RemoteState::Lost { since: *since, why }
            }
            (_, _, Some(why)) => RemoteState::Lost { since: now, why },
            (_, _, None) => RemoteState::Connected,
        };
        if state == self.state {
            return;
        }
        match (&self.state, &state) {
            (_, RemoteState::Refused(_)) => {
                self.pool.close_all();
                self.budget.stop();
            }
            (RemoteState::Lost { .. }, RemoteState::Connected) => self.refresh(),
            _ => {}
        }
        self.state = state;
        self.model.changes += 1;
    }
}

impl ClientMachine for Survey {
    fn on_connected(&mut self, _: Time, link: LinkId) {
        self.pool.on_connected(link);
    }

    fn on_frame(&mut self, now: Time, link: LinkId, frame: Bytes) {
        let bytes = frame.len();
        self.budget.count_response(now, bytes);
        match self.pool.on_frame(now, link, frame) {
            Some(SurveyFrame::Response(response)) => self.handle_response(now, response, bytes),
            // A different cluster may be at this address by now.
            Some(SurveyFrame::ApiVersions) => self.model.urgent.extend([ProbeSubject::Placement]),
            None => {}
        }
    }

    fn on_disconnected(&mut self, now: Time, link: LinkId, why: &str) {
        self.pool.on_disconnected(now, link, why);
        self.model.urgent.insert(ProbeSubject::Placement);
    }

    fn poll_action(&mut self, now: Time) -> Option<ClientAction> {
        if self.pool.actions.is_empty() && self.is_active() {
            self.step(now);
        }
        self.pool.actions.pop_front()
    }

    fn next_wakeup(&self) -> Option<Time> {
        self.is_active().then(|| self.last_step.plus_ms(TICK_MS))
    }
}
