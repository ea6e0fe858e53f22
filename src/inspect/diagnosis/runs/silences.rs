//! Notices that a running process has stopped sending requests, and decides whose timeouts the brokers hold.
//!
//! A JVM at a breakpoint looks like a sleeping one to the operating system, so only the connections are evidence.
//! Members are held by the silence of their whole process. A transaction is held by the silence of its own connections,
//! because a debugger such as debugpy does not stop the threads that send heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use klar_base::ids::Time;
use klar_model::{
    BrokerState, ClientLibrary, ClusterSnapshot, ConnectionEnd, ConnectionKey, ConnectionSnapshot,
    GroupMember, HeldTimeouts, MAX_PAUSE_WAIT_MS, MemberSession, PauseWait, Requester, RunId,
    RunSilence, RunState, TransactionSnapshot, TransactionState, WaitReason,
};

use super::tracker::crowded_brokers;

/// Kafka recommends at least this many heartbeats per session timeout.
const HEARTBEATS_PER_SESSION: i64 = 3;
/// A heartbeat that is this late counts as missed.
const HEARTBEAT_TOLERANCE_MS: i64 = 2_000;
/// A hold begins after this silence at the latest. That is longer than the usual heartbeat intervals, so the timeouts
/// of a program whose handler hangs still run.
const MAX_HOLD_DELAY_MS: i64 = 6_000;
const SAMPLES_PER_TIMEOUT: i64 = 6;
/// With a longer time between two samples, klar itself was not running.
const MAX_SAMPLE_GAP_US: u64 = 15_000_000;
/// A library's own thread sends these for a producer that the program does not use.
const BACKGROUND_APIS: &[&str] = &[
    "ApiVersions",
    "GetTelemetrySubscriptions",
    "Metadata",
    "PushTelemetry",
    "SaslAuthenticate",
    "SaslHandshake",
];

#[derive(Debug, Default)]
pub struct SilenceTracker {
    watched: BTreeMap<RunId, WatchedRun>,
    sampled_at: Time,
    /// The members whose sessions last longer because of a hold, and until when. A process may exit after its run's last
    /// connection has closed, so they are not kept with the run.
    held_until: BTreeMap<MemberSession, Time>,
}

#[derive(Debug, Default)]
pub struct SilenceSample {
    /// The silences that are long enough to be shown, and those that have just ended.
    pub silences: Vec<(RunId, RunSilence)>,
    pub held: HeldTimeouts,
    /// The members that were held, and that their program has given up for new ones. Their group would wait for them.
    pub replaced: Vec<MemberSession>,
    /// The next sample must come this soon for a hold to begin in time.
    pub max_interval_ms: Option<i64>,
}

#[derive(Debug, Default)]
struct WatchedRun {
    process: SilenceWatch,
    /// By transactional id.
    producers: BTreeMap<String, SilenceWatch>,
    /// The silence that the last sample has reported. A run shows one at a time.
    shown: Option<RunSilence>,
    /// The members whose sessions were held in its last pause, while their groups have them.
    held_members: Vec<MemberSession>,
}

/// Measures the silence of all connections of a process, or of those of one transactional producer.
#[derive(Debug, Default)]
struct SilenceWatch {
    requests: BTreeMap<ConnectionKey, u64>,
    /// When the last of its closed connections ended.
    last_end: Option<Time>,
    /// It begins at the last sample that showed a request, however short it is so far.
    silence: RunSilence,
    /// The shortest session timeout of its members.
    session_timeout_ms: Option<i64>,
    /// When a broker last had a request of it waiting.
    polled_at: Time,
    is_reported: bool,
    is_released: bool,
}

struct SampleContext<'a> {
    snapshot: &'a ClusterSnapshot,
    offer: PauseWait,
    is_klar_the_cause: bool,
}

impl SilenceTracker {
    /// `offer` is `Waiting` if timeouts are to be held, and otherwise says why they are not.
    pub fn observe(&mut self, snapshot: &ClusterSnapshot, offer: PauseWait) -> SilenceSample {
        let now = snapshot.time;
        let gap_us = now.since_us(std::mem::replace(&mut self.sampled_at, now));
        let context = SampleContext {
            snapshot,
            offer,
            is_klar_the_cause: gap_us > MAX_SAMPLE_GAP_US || may_hold_up_clients(snapshot),
        };

        let mut sample = SilenceSample::default();
        let mut before = std::mem::take(&mut self.watched);
        for (id, connections) in open_connections_by_run(snapshot) {
            let mut run = before.remove(&id).unwrap_or_default();
            run.observe_producers(&context, &connections, &mut sample);
            run.observe_process(&context, id, &connections, &mut sample);

            let silence = run.reported_silence().cloned();
            run.show(id, silence, now, &mut sample);
            self.watched.insert(id, run);
        }
        for (id, mut disconnected) in before {
            disconnected.show(id, None, now, &mut sample);
        }

        self.held_until.retain(|_, until| now < *until);
        for session in &sample.held.members {
            if let Some(timeout_ms) = session_timeout_ms(snapshot, session) {
                self.held_until
                    .insert(session.clone(), now.plus_ms(timeout_ms));
            }
        }
        sample
    }

    /// Whether a hold has renewed this member's session within its last session timeout.
    pub fn was_held(&self, session: &MemberSession) -> bool {
        self.held_until.contains_key(session)
    }

    /// Ends the wait for the run's current silence. Returns false if it is not waited for.
    pub fn stop_waiting(&mut self, id: RunId) -> bool {
        let Some(run) = self.watched.get_mut(&id) else {
            return false;
        };
        let shown = run.shown.as_mut();
        let Some(shown) = shown.filter(|shown| shown.wait == PauseWait::Waiting) else {
            return false;
        };

        shown.wait = PauseWait::Ended;
        for watch in run.producers.values_mut().chain([&mut run.process]) {
            watch.is_released = true;
        }
        true
    }
}

impl WatchedRun {
    fn observe_producers(
        &mut self,
        context: &SampleContext<'_>,
        connections: &[&ConnectionSnapshot],
        sample: &mut SilenceSample,
    ) {
        let snapshot = context.snapshot;
        let mut by_id: BTreeMap<&String, Vec<&ConnectionSnapshot>> = BTreeMap::new();
        for &connection in connections {
            for id in &connection.contact.activity.transactional_ids {
                by_id.entry(id).or_default().push(connection);
            }
        }

        self.producers.retain(|id, _| by_id.contains_key(id));
        for (id, own) in by_id {
            let watch = self.producers.entry(id.clone()).or_default();
            let has_worked = watch.count_producer_requests(&own) || watch.has_committed(snapshot);
            watch.measure(context, &own, has_worked);
            watch.silence.is_producer_only = true;
            watch.add_transaction(snapshot, id);

            let is_open = watch.open_transaction(snapshot, id).is_some();
            if watch.decide(context, &own, is_open, sample) {
                sample.held.transactional_ids.push(id.clone());
            }
        }
    }

    /// Call after [`WatchedRun::observe_producers`].
    fn observe_process(
        &mut self,
        context: &SampleContext<'_>,
        id: RunId,
        connections: &[&ConnectionSnapshot],
        sample: &mut SilenceSample,
    ) {
        let snapshot = context.snapshot;
        let last_end = snapshot
            .run(id)
            .and_then(|run| run.totals.last_end.as_ref());
        let last_end = last_end.filter(|end| snapshot.time.since_us(end.at) <= MAX_SAMPLE_GAP_US);
        let has_sent = self.process.count_requests(connections, last_end);
        if has_sent {
            let replaced = self.take_replaced_members(snapshot, connections);
            sample.replaced.extend(replaced);
        }

        let watch = &mut self.process;
        watch.measure(context, connections, has_sent);
        watch.add_members(snapshot, connections);
        for id in self.producers.keys() {
            watch.add_transaction(snapshot, id);
        }

        // A group whose coordinator has failed may be missing for a moment.
        let may_be_member = |session: &MemberSession| {
            snapshot.group(&session.group).is_none()
                || session_timeout_ms(snapshot, session).is_some()
        };
        let has_timeouts = watch.silence.members.iter().any(may_be_member)
            || self.producers.values().any(SilenceWatch::is_waiting);
        if watch.decide(context, connections, has_timeouts, sample) {
            sample
                .held
                .members
                .extend_from_slice(&watch.silence.members);
            self.held_members.clone_from(&watch.silence.members);
        }
    }

    /// The silence of the whole process includes those of its producers. Among those, a wait must be visible.
    fn reported_silence(&self) -> Option<&RunSilence> {
        if self.process.is_reported {
            return Some(&self.process.silence);
        }
        let reported = self.producers.values().filter(|watch| watch.is_reported);
        let first = reported.min_by_key(|watch| (!watch.is_waiting(), watch.silence.since))?;
        Some(&first.silence)
    }

    /// Reports this silence, after the end of the one that it replaces.
    fn show(
        &mut self,
        id: RunId,
        silence: Option<RunSilence>,
        now: Time,
        sample: &mut SilenceSample,
    ) {
        let since = silence.as_ref().map(|silence| silence.since);
        if let Some(mut ended) = self.shown.take_if(|shown| Some(shown.since) != since) {
            ended.until = Some(now);
            sample.silences.push((id, ended));
        }

        sample
            .silences
            .extend(silence.clone().map(|silence| (id, silence)));
        self.shown = silence;
    }

    /// A client that has given up its session may join again on a new connection, where no broker can recognize it.
    fn take_replaced_members(
        &mut self,
        snapshot: &ClusterSnapshot,
        connections: &[&ConnectionSnapshot],
    ) -> Vec<MemberSession> {
        let sessions = connections.iter();
        let sessions = Vec::from_iter(sessions.flat_map(|open| &open.contact.facts.sessions));

        let held = std::mem::take(&mut self.held_members);
        let mut replaced = Vec::new();
        for former in &held {
            let Some(member) = member_of(snapshot, former) else {
                continue;
            };
            let is_successor = |session: &&MemberSession| {
                session.group == former.group
                    && !held.contains(session)
                    && member_of(snapshot, session)
                        .is_some_and(|new| new.client_id == member.client_id)
            };
            if !sessions.contains(&former) && sessions.iter().any(is_successor) {
                replaced.push(former.clone());
            } else {
                self.held_members.push(former.clone());
            }
        }
        replaced
    }
}

impl SilenceWatch {
    fn is_waiting(&self) -> bool {
        self.silence.wait == PauseWait::Waiting
    }

    /// Begins the silence anew if it has ended, or is not the client's doing.
    fn measure(
        &mut self,
        context: &SampleContext<'_>,
        connections: &[&ConnectionSnapshot],
        has_sent: bool,
    ) {
        let now = context.snapshot.time;
        let waits = Vec::from_iter(awaited_responses(context.snapshot, connections));
        let is_excused =
            context.is_klar_the_cause || waits.iter().any(|wait| *wait != WaitReason::Records);
        if has_sent || is_excused && !self.is_reported {
            self.silence = RunSilence {
                since: now,
                ..RunSilence::default()
            };
            self.session_timeout_ms = None;
            self.is_released = false;
            self.is_reported = false;
        }

        // A long poll may outlast a session, so it puts off only the report.
        if !waits.is_empty() {
            self.polled_at = now;
        }
    }

    /// Decides whether the silence is waited for and reported. Returns whether its timeouts are to be held now.
    fn decide(
        &mut self,
        context: &SampleContext<'_>,
        connections: &[&ConnectionSnapshot],
        has_timeouts: bool,
        sample: &mut SilenceSample,
    ) -> bool {
        let snapshot = context.snapshot;
        let is_over =
            self.is_released || !has_timeouts || self.has_lasted(snapshot, MAX_PAUSE_WAIT_MS);
        self.silence.wait = if context.offer == PauseWait::Waiting && is_over {
            PauseWait::Ended
        } else {
            context.offer
        };

        let library = ClientLibrary::of_any(connections.iter().copied());
        self.is_reported |= self.is_report_due(snapshot, library);

        let timeout_ms = self.shortest_timeout_ms(snapshot);
        let interval_ms = timeout_ms.map(|ms| ms / SAMPLES_PER_TIMEOUT);
        sample.max_interval_ms = sample.max_interval_ms.into_iter().chain(interval_ms).min();

        let is_held = self.is_waiting() && self.is_hold_due(snapshot);
        if is_held {
            let held = connections.iter().map(|open| (open.broker, open.id));
            sample.held.connections.extend(held);
        }
        is_held
    }

    /// Returns whether the program has used the producer since the last sample. A refresh of its metadata must not end
    /// the silence, or the wait would have no limit.
    fn count_producer_requests(&mut self, connections: &[&ConnectionSnapshot]) -> bool {
        let counts = connections.iter().map(|open| {
            let usages = open.contact.asked.iter();
            let by_program = usages.filter(|usage| !BACKGROUND_APIS.contains(&&*usage.api));
            (open.key(), by_program.map(|usage| usage.requests).sum())
        });
        let before = std::mem::replace(&mut self.requests, counts.collect());

        let has_grown = |(key, count): (_, &u64)| *count > before.get(key).copied().unwrap_or(0);
        before.is_empty() || self.requests.iter().any(has_grown)
    }

    /// EndTxn may arrive on a connection that has not named the transactional id.
    fn has_committed(&self, snapshot: &ClusterSnapshot) -> bool {
        snapshot.transactions.iter().any(|known| {
            known.state == TransactionState::CompleteCommit
                && self.silence.transactional_ids.contains(&known.id)
        })
    }

    /// Returns whether it has sent a request or closed a connection since the last sample.
    fn count_requests(
        &mut self,
        connections: &[&ConnectionSnapshot],
        last_end: Option<&ConnectionEnd>,
    ) -> bool {
        let counts = connections.iter().map(|open| (open.key(), open.requests));
        let before = std::mem::replace(&mut self.requests, counts.collect());
        let end_before = std::mem::replace(&mut self.last_end, last_end.map(|end| end.at));

        // A process that has closed its consumer, and keeps an idle producer, owes no heartbeat.
        let has_lost_one = end_before != self.last_end
            || before.keys().any(|key| !self.requests.contains_key(key));
        has_lost_one && last_end.is_some_and(ConnectionEnd::is_by_client)
            || (self.requests.iter()).any(|(key, requests)| before.get(key) != Some(requests))
    }

    /// A member stays listed after its timeout, because the silence goes on.
    fn add_members(&mut self, snapshot: &ClusterSnapshot, connections: &[&ConnectionSnapshot]) {
        for history in connections.iter().map(|open| &open.contact) {
            for session in &history.facts.sessions {
                if let Some(timeout_ms) = session_timeout_ms(snapshot, session)
                    && !self.silence.members.contains(session)
                {
                    self.silence.members.push(session.clone());
                    let shortest_ms = self.session_timeout_ms.get_or_insert(timeout_ms);
                    *shortest_ms = timeout_ms.min(*shortest_ms);
                }
            }
        }
    }

    fn add_transaction(&mut self, snapshot: &ClusterSnapshot, id: &String) {
        if self.open_transaction(snapshot, id).is_some()
            && !self.silence.transactional_ids.contains(id)
        {
            self.silence.transactional_ids.push(id.clone());
        }
    }

    /// A transaction that has begun during the silence is that of a successor with the same id.
    fn open_transaction<'a>(
        &self,
        snapshot: &'a ClusterSnapshot,
        id: &str,
    ) -> Option<&'a TransactionSnapshot> {
        let transaction = snapshot.transactions.iter().find(|known| known.id == id)?;
        let is_own = transaction.state == TransactionState::Ongoing
            && transaction.began <= Some(self.silence.since);
        is_own.then_some(&**transaction)
    }

    fn open_transactions<'a>(
        &self,
        snapshot: &'a ClusterSnapshot,
    ) -> impl Iterator<Item = &'a TransactionSnapshot> {
        let ids = self.silence.transactional_ids.iter();
        ids.filter_map(|id| self.open_transaction(snapshot, id))
    }

    fn has_lasted(&self, snapshot: &ClusterSnapshot, ms: i64) -> bool {
        snapshot.time >= self.silence.since.plus_ms(ms)
    }

    fn shortest_timeout_ms(&self, snapshot: &ClusterSnapshot) -> Option<i64> {
        let transactions = self.open_transactions(snapshot);
        let timeouts_ms = transactions.map(|transaction| i64::from(transaction.timeout_ms));
        timeouts_ms.chain(self.session_timeout_ms).min()
    }

    /// A hold begins before the report, because a short session would expire first. It does a working program no harm.
    fn is_hold_due(&self, snapshot: &ClusterSnapshot) -> bool {
        let shortest_ms = self.shortest_timeout_ms(snapshot);
        let delay_ms = shortest_ms.map_or(i64::MAX, |ms| ms / HEARTBEATS_PER_SESSION);

        // A transaction's timeout counts from its start, so it may be nearly over when the silence begins.
        let is_nearly_over = self.open_transactions(snapshot).any(|open| {
            let timeout_ms = i64::from(open.timeout_ms);
            let margin_ms = timeout_ms / SAMPLES_PER_TIMEOUT + HEARTBEAT_TOLERANCE_MS;
            open.began
                .map(|began| began.plus_ms(timeout_ms - margin_ms))
                <= Some(snapshot.time)
        });
        self.has_lasted(snapshot, delay_ms.min(MAX_HOLD_DELAY_MS))
            || is_nearly_over && snapshot.time > self.silence.since
    }

    fn is_report_due(&self, snapshot: &ClusterSnapshot, library: ClientLibrary) -> bool {
        let has_missed_heartbeat = self.session_timeout_ms.is_some_and(|timeout_ms| {
            // Without such a thread, a working handler may take nearly a whole session.
            let usual_ms = if library.has_heartbeat_thread() {
                timeout_ms / HEARTBEATS_PER_SESSION + HEARTBEAT_TOLERANCE_MS
            } else {
                timeout_ms
            };
            snapshot.time >= self.silence.since.max(self.polled_at).plus_ms(usual_ms)
        });

        // A working producer may be silent for as long as its transaction may be open.
        let has_reached_timeout = |id: &String| match self.open_transaction(snapshot, id) {
            Some(open) => {
                let deadline = open
                    .began
                    .map(|began| began.plus_ms(open.timeout_ms.into()));
                deadline <= Some(snapshot.time)
            }
            None => {
                transaction_timeout_in(snapshot, id, self.silence.since..=snapshot.time).is_some()
            }
        };
        has_missed_heartbeat
            || self.has_lasted(snapshot, MAX_HOLD_DELAY_MS)
                && self
                    .silence
                    .transactional_ids
                    .iter()
                    .any(has_reached_timeout)
    }
}

/// The cause with which a coordinator has aborted a transaction of this id, if that is the id's last event in this time.
pub(crate) fn transaction_timeout_in<'a>(
    snapshot: &'a ClusterSnapshot,
    id: &str,
    time: RangeInclusive<Time>,
) -> Option<&'a str> {
    use klar_model::EventKind::{ProducerFenced, TransactionAborted};

    let events = snapshot.events.iter().rev();
    let events = events.skip_while(|event| event.time > *time.end());
    let mut recent = events.take_while(|event| event.time >= *time.start());
    recent.find_map(|event| match &event.kind {
        TransactionAborted {
            transactional_id,
            cause,
            ..
        } if transactional_id == id => Some(Some(&**cause)),
        ProducerFenced {
            transactional_id, ..
        } if transactional_id == id => Some(None),
        _ => None,
    })?
}

/// `None` if the group has no such member.
pub(crate) fn session_timeout_ms(
    snapshot: &ClusterSnapshot,
    session: &MemberSession,
) -> Option<i64> {
    Some(member_of(snapshot, session)?.session_timeout_ms.into())
}

fn member_of<'a>(
    snapshot: &'a ClusterSnapshot,
    session: &MemberSession,
) -> Option<&'a GroupMember> {
    let mut members = snapshot.group(&session.group)?.members.iter();
    members.find(|member| member.id == session.member)
}

/// Only the runs with a known process, because nothing else shows that a program is still there.
fn open_connections_by_run(
    snapshot: &ClusterSnapshot,
) -> BTreeMap<RunId, Vec<&ConnectionSnapshot>> {
    let mut by_run: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for connection in &snapshot.connections {
        if let Some(run) = snapshot.run_of(connection)
            && run.process.is_some()
            && run.state == RunState::Connected
        {
            by_run.entry(run.id).or_default().push(connection);
        }
    }
    by_run
}

/// Whether requests may be on their way without showing in the snapshot.
fn may_hold_up_clients(snapshot: &ClusterSnapshot) -> bool {
    let mut states = snapshot.brokers.iter().map(|broker| &broker.state);
    states.any(|state| *state == BrokerState::Paused)
        || snapshot.injections.iter().any(|rule| rule.is_armed)
        || !crowded_brokers(snapshot).is_empty()
}

fn awaited_responses(
    snapshot: &ClusterSnapshot,
    connections: &[&ConnectionSnapshot],
) -> impl Iterator<Item = WaitReason> {
    let own = BTreeSet::from_iter(connections.iter().map(|open| (open.broker, open.id)));
    let requests = snapshot
        .in_flight
        .iter()
        .filter(move |request| match request.from {
            Requester::Client(id) => own.contains(&(request.to, id)),
            Requester::Broker(_) => false,
        });
    requests.map(|request| request.waits_for)
}
