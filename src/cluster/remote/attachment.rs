//! The loop of one remote cluster: requests of the window, answers of the brokers, time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klar_base::ids::Time;
use klar_client::Machine as _;
use klar_inspect::{ClusterSnapshot, Command, CommandId, Failure, RemoteState};
use klar_runtime::Clock;
use klar_survey::Survey;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::Remote;
use super::lock::{Effect, Lock, effect, only_local};
use crate::callers::Callers;
use crate::commands::{Commands, tell};
use crate::concluded::Concluded;
use crate::link::{Reach, Request, going_down};
use crate::picture::fuse::Chronicle;
use crate::picture::show::Show;
use crate::routing::{RoutedCommand, route};
use crate::transfers::Transfers;
use crate::wires::{Client, EVENTS_QUEUED, Happened, WireEvent, Wires};

/// The survey rests once a picture has been unread for so long, milliseconds.
const UNREAD_MS: i64 = 5_000;
/// How long closing waits for consumers to leave their groups and for transfers to end, milliseconds.
const CLOSING_MS: i64 = 2_000;
/// The controller acknowledges a change before every broker knows it, so the survey looks again after this, milliseconds.
const SETTLING_MS: i64 = 700;
/// The longest the loop sleeps.
const LOOK: Duration = Duration::from_secs(1);

pub struct Attachment {
    remote: Remote,
    clock: Clock,
    survey: Survey,
    /// The survey's connections.
    wires: Wires,
    commands: Commands,
    transfers: Transfers,
    callers: Callers,
    chronicle: Chronicle,
    show: Show,
    lock: Lock,
    /// Commands under way.
    running: BTreeMap<CommandId, Effect>,
    settled: Option<Time>,
    /// When somebody last wanted a picture.
    watched: Time,
    /// Deadline for closing.
    closing: Option<Time>,
}

impl Attachment {
    /// Also returns the queue of what happens on its connections.
    pub fn new(
        remote: Remote,
        survey: Survey,
        mut show: Show,
        callers: Callers,
        transfers: Transfers,
    ) -> (Attachment, mpsc::Receiver<Happened>) {
        let (events, happened) = mpsc::channel(EVENTS_QUEUED);
        let wires = Wires::new(events, Some(remote.access.clone()));
        let clock = Clock::new();
        // What was spent is shown once a second.
        show.count(true);
        let attachment = Attachment {
            commands: Commands::new(remote.access.servers.clone(), wires.alike()),
            wires,
            watched: clock.now(),
            remote,
            clock,
            survey,
            transfers,
            callers,
            chronicle: Chronicle::default(),
            show,
            lock: Lock::default(),
            running: BTreeMap::new(),
            settled: None,
            closing: None,
        };
        (attachment, happened)
    }

    /// Runs until `closed` ends.
    pub async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<Happened>,
        mut closed: oneshot::Receiver<()>,
    ) {
        while self.step(self.clock.now()) {
            tokio::select! {
                Some(request) = requests.recv() => self.on_request(self.clock.now(), request),
                Some(event) = events.recv() => self.on_event(self.clock.now(), event),
                _ = &mut closed, if self.closing.is_none() => self.close(self.clock.now()),
                () = tokio::time::sleep_until(self.next_due()) => self.commands.on_time(self.clock.now()),
            }
        }
    }

    /// Does what is due; false once it is closed.
    fn step(&mut self, now: Time) -> bool {
        for concluded in self.commands.take_concluded() {
            self.conclude(now, concluded);
        }
        self.step_survey(now);
        if let RemoteState::Refused(failure) = self.survey.state().clone() {
            self.abandon_commands(now, &failure);
        }
        if self.check_is_open().is_err() {
            self.lock.open_until = self.lock.open_until.map(|_| now);
        }
        let has_shut = self.lock.falls_shut(now);
        if has_shut {
            self.commands.stop_writers(now);
            self.transfers.cancel_imports();
            self.show.news();
        }
        if self.commands.take_news() {
            self.show.news();
        }
        // Copies read the lock of a cluster that nobody looks at from its last picture.
        if has_shut || self.show.due().is_some_and(|due| due <= Instant::now()) {
            let picture = self.picture(now);
            self.show.publish(picture);
        }
        let is_busy = self.commands.is_finishing()
            || self.commands.is_producing()
            || self.transfers.any_run();
        self.closing
            .is_none_or(|deadline| is_busy && now < deadline)
    }

    /// Another cluster may answer at these addresses, so not even the requests under way are retried.
    fn abandon_commands(&mut self, now: Time, failure: &Failure) {
        self.commands = Commands::new(self.remote.access.servers.clone(), self.wires.alike());
        self.transfers.cancel_all();
        while let Some((id, _)) = self.running.pop_first() {
            self.conclude(now, Concluded::failed(id, failure.clone()));
        }
    }

    fn step_survey(&mut self, now: Time) {
        if self.show.is_looked_at() {
            self.watched = now;
        }
        // While klar may write, it has to notice if another cluster answers.
        self.survey
            .rest(self.lock.open_until.is_none() && self.watched.plus_ms(UNREAD_MS) <= now);
        if self.settled.take_if(|at| *at <= now).is_some() {
            self.survey.refresh();
        }
        while let Some(action) = self.survey.poll_action(now) {
            self.wires.carry_out(Client::Survey, action);
        }
        for event in self.survey.take_events() {
            self.chronicle.note(None, now, event);
        }
        if self.survey.take_news() {
            self.show.news();
        } else if self.survey.next_wakeup().is_some() {
            self.show.murmur();
        }
    }

    fn next_due(&self) -> Instant {
        let wakeups = [self.survey.next_wakeup(), self.commands.next_wakeup()];
        let wakeups = wakeups
            .into_iter()
            .filter_map(|time| self.clock.instant_of(time?));
        let dues = wakeups.map(Instant::from_std).chain(self.show.due());
        dues.fold(Instant::now() + LOOK, Instant::min)
    }

    fn on_event(&mut self, now: Time, happened: Happened) {
        if happened.0 != Client::Survey {
            return self.commands.on_event(now, happened);
        }
        if !self.wires.is_open(&happened) {
            return;
        }
        match happened {
            (
                _,
                link,
                WireEvent::Disconnected {
                    trouble: Some(trouble),
                    ..
                },
            ) => {
                self.survey
                    .on_refused(now, link, trouble.failure, trouble.is_final);
            }
            (_, link, event) => tell(&mut self.survey, now, link, event),
        }
    }

    /// An asker that has hung up needs no answer, so failed replies are dropped.
    fn on_request(&mut self, now: Time, request: Request) {
        let is_step = matches!(request, Request::Step(..));
        match request {
            Request::Command(id, command) => self.run_command(now, id, command),
            Request::Run(command, reply) | Request::Step(command, reply) => {
                let id = self.callers.expect_end(reply, is_step);
                self.run_command(now, id, command);
            }
            Request::Focus(focus) => {
                self.survey.set_focus(now, focus);
                self.show.news();
            }
            Request::Sight(sight) => self.survey.set_sight(now, sight),
            Request::Look => self.show.look(std::iter::empty()),
            Request::OnNews(wake) => self.show.on_news(wake),
            Request::Reach(reply) => drop(reply.send(Reach::of(self.remote.access.clone()))),
            Request::Snapshot(reply) => drop(reply.send(self.picture(now))),
            Request::Transfer(id, news) => {
                if let Some(concluded) = self.transfers.on_news(id, news) {
                    self.conclude(now, concluded);
                }
                self.show.news();
            }
            Request::Stop { .. } => self.close(now),
            // These come from start files, `klar ctl` and signals, which belong to klar's own cluster.
            Request::Files(_, reply) => drop(reply.send(Err(only_local()))),
            Request::Read(.., reply) => drop(reply.send(Err(only_local()))),
            Request::ErrandEnded(..) | Request::HeedSignals { .. } => {}
        }
    }

    fn run_command(&mut self, now: Time, id: CommandId, mut command: Command) {
        let effect = effect(&command);
        if let Err(failure) = self.check_is_open().and(self.lock.check(now, effect)) {
            return self.conclude(now, Concluded::failed(id, failure));
        }
        self.running.insert(id, effect);
        if let Command::CreateTopic { name, .. } | Command::DeleteTopic { name, .. } = &command {
            self.survey.expect_change(now, name);
        }
        if let Command::DeleteTopic { now: at_once, .. } = &mut command {
            // A deletion that waited could outlast the unlocked time.
            *at_once = true;
        }
        let concluded = match route(command) {
            RoutedCommand::Client(command) => {
                self.commands.run(now, id, command);
                None
            }
            RoutedCommand::Transfer(command) => self.transfers.run(now, id, command),
            RoutedCommand::Unlock { minutes } => Some(match self.lock.turn(now, minutes) {
                Ok(sentence) => Concluded::done(id, sentence),
                Err(failure) => Concluded::failed(id, failure),
            }),
            RoutedCommand::Local(_) => Some(Concluded::failed(id, only_local())),
        };
        if let Some(concluded) = concluded {
            self.conclude(now, concluded);
        }
        self.show.news();
    }

    fn check_is_open(&self) -> Result<(), Failure> {
        match self.survey.state() {
            RemoteState::Refused(failure) => Err(failure.clone()),
            _ if self.closing.is_some() => Err(going_down()),
            _ => Ok(()),
        }
    }

    fn conclude(&mut self, now: Time, concluded: Concluded) {
        if self.running.remove(&concluded.id) == Some(Effect::Writes) {
            self.survey.refresh();
            self.settled = Some(now.plus_ms(SETTLING_MS));
        }
        if let Some(outcome) = self.callers.conclude(concluded) {
            self.chronicle.conclude(outcome);
        }
        self.show.news();
    }

    fn close(&mut self, now: Time) {
        self.closing.get_or_insert(now.plus_ms(CLOSING_MS));
        self.transfers.cancel_all();
    }

    fn picture(&mut self, now: Time) -> Arc<ClusterSnapshot> {
        let panels = self.commands.panels();
        Arc::new(ClusterSnapshot {
            event_number: self.chronicle.newest,
            events: self.chronicle.events.iter().cloned().collect(),
            outcomes: self.chronicle.outcomes.iter().cloned().collect(),
            browse: panels.browse,
            producers: panels.producers,
            consumers: panels.consumers,
            transfers: self.transfers.pictures(),
            ..super::picture(&self.remote, &mut self.survey, now, self.lock.open_until)
        })
    }
}
