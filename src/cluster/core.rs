//! The cluster's one loop: brokers' reports, requests of the window and `klar ctl`, klar's own clients, time.
//!
//! It owns everything the cluster knows. A step blocks at most until a thread has started, or has returned after its
//! last report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use klar_base::ids::{BrokerId, Time};
use klar_inspect::{ClusterSnapshot, Command, CommandId, EventKind, Failure, Focus};
use klar_runtime::{Clock, Ended, Told};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::admin::placing::Placing;
use super::admin::topics::TopicCommand;
use super::brokers::remains::Found;
use super::brokers::{BrokerCommand, Brokers, News};
use super::callers::Callers;
use super::commands::{ClientCommand, Commands};
use super::concluded::Concluded;
use super::link::{Reach, Reply, Request, going_down};
use super::picture::fuse::{Chronicle, Panels, fuse};
use super::picture::fuse_topics::FusedTopics;
use super::picture::show::Show;
use super::routing::{LocalCommand, RoutedCommand, route};
use super::signals;
use super::start_file::StartFiles;
use super::transfers::Transfers;
use super::wires::{Happened, Wires};
use super::{ClusterEnd, ClusterFacts};

/// Everything the cluster knows.
pub struct Core {
    facts: ClusterFacts,
    clock: Clock,
    /// When the loop took up what it works on.
    turn: Time,
    brokers: Brokers,
    fused: FusedTopics,
    /// What pictures contain.
    focus: Focus,
    chronicle: Chronicle,
    commands: Commands,
    show: Show,
    /// Who waits for a fresh picture.
    askers: Vec<Asker>,
    /// How many asked for one so far.
    looks: u64,
    callers: Callers,
    /// Why the brokers stop, once deletions that waited are done or this moment has come.
    stopping: Option<(String, Instant)>,
    /// The brokers were told to stop: the last one's end is the cluster's.
    stops: bool,
    /// Show crashed brokers instead of ending.
    stays_after_crash: bool,
    /// Brokers that are forgotten once their command has succeeded.
    removing: BTreeMap<CommandId, BrokerId>,
    start_files: StartFiles,
    transfers: Transfers,
    heeds_signals: bool,
    end: Option<ClusterEnd>,
}

/// One who waits for a fresh picture.
struct Asker {
    reply: oneshot::Sender<Arc<ClusterSnapshot>>,
    /// Pictures that answer an earlier look may be older than what the asker knows of.
    look: u64,
    /// Brokers whose pictures are on their way.
    awaits: BTreeSet<BrokerId>,
    /// Not longer than this.
    until: Instant,
}

/// The queues the loop reads.
pub struct Queues {
    pub reports: mpsc::Receiver<Told>,
    pub requests: mpsc::Receiver<Request>,
    pub events: mpsc::Receiver<Happened>,
    pub found: mpsc::Receiver<Found>,
}

/// How long stopping waits for deletions that are carried out early.
const DELETIONS_WAIT: Duration = Duration::from_secs(1);
/// How long a fresh picture waits for a broker that is busy.
const PICTURE_WAIT: Duration = Duration::from_secs(1);

impl Core {
    pub fn new(
        facts: ClusterFacts,
        brokers: Brokers,
        show: Show,
        events: mpsc::Sender<Happened>,
        next_command: Arc<AtomicU64>,
        errands: mpsc::Sender<Request>,
    ) -> Core {
        let clock = Clock::following(brokers.courses());
        let mut core = Core {
            facts,
            turn: clock.now(),
            clock,
            commands: Commands::new(brokers.addresses(), Wires::new(events, None)),
            brokers,
            fused: FusedTopics::default(),
            focus: Focus::default(),
            chronicle: Chronicle::default(),
            show,
            askers: Vec::new(),
            looks: 0,
            callers: Callers::new(next_command),
            stopping: None,
            stops: false,
            stays_after_crash: false,
            removing: BTreeMap::new(),
            start_files: StartFiles::new(errands.clone()),
            transfers: Transfers::new(errands),
            heeds_signals: false,
            end: None,
        };
        let running: Vec<BrokerId> = core.brokers.running().collect();
        for broker in running {
            core.on_ready(broker);
        }
        core
    }

    /// With a window, crashes are shown; without one, the last broker's crash ends the program.
    pub fn stay_after_crash(&mut self, stay: bool) {
        self.stays_after_crash = stay;
    }

    /// Runs until the cluster has ended.
    pub async fn run(mut self, mut queues: Queues) -> ClusterEnd {
        self.begin_turn();
        self.introduce_own_clients();
        self.take_notes();
        loop {
            let due = self.next_due();
            let timer = tokio::time::sleep_until(due.unwrap_or_else(Instant::now));
            tokio::select! {
                Some(told) = queues.reports.recv() => {
                    self.begin_turn();
                    self.on_told(told);
                }
                Some(request) = queues.requests.recv() => {
                    self.begin_turn();
                    self.on_request(request);
                }
                Some(event) = queues.events.recv() => {
                    self.begin_turn();
                    self.commands.on_event(self.turn, event);
                }
                Some(found) = queues.found.recv() => {
                    self.begin_turn();
                    if self.brokers.on_found(found) {
                        self.show.news();
                    }
                }
                () = timer, if due.is_some() => {
                    self.begin_turn();
                    self.commands.on_time(self.turn);
                }
            }
            self.introduce_own_clients();
            self.take_notes();
            self.conclude_commands();
            self.stop_if_due();
            self.answer_askers();
            self.publish_if_due();
            if let Some(end) = self.end.take() {
                return end;
            }
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let wakeup = self.commands.next_wakeup();
        let wakeup = wakeup.and_then(|time| self.clock.instant_of(time));
        let wakeup = wakeup.map(Instant::from_std);
        let stop = self.stopping.as_ref().map(|(_, at)| *at);
        let asked = self.askers.iter().map(|asker| asker.until).min();
        let dues = [wakeup, self.show.due(), stop, asked];
        dues.into_iter().flatten().min()
    }

    /// Keeps what a broker noted.
    pub fn note(&mut self, broker: Option<BrokerId>, time: Time, kind: EventKind) {
        self.chronicle.note(broker, time, kind);
        self.show.news();
    }

    fn on_told(&mut self, told: Told) {
        match self.brokers.on_told(told) {
            News::Nothing => return,
            News::Ready(broker) => self.on_ready(broker),
            News::Joined | News::Held => {}
            News::Note(broker, time, kind) => self.note(Some(broker), time, kind),
            News::Picture(broker, look) => self.has_shown(broker, look),
            News::Murmur(broker, look) => {
                self.has_shown(broker, look);
                self.show.murmur();
                if self.show.is_looked_at() {
                    self.brokers.look_at(broker, None, None);
                }
                return;
            }
            News::Same(broker) => {
                self.show.has_answered(broker);
                return;
            }
            News::Ended(broker, ended) => {
                self.has_shown(broker, u64::MAX);
                self.on_ended(&ended);
            }
        }
        self.show.news();
    }

    fn on_ready(&mut self, broker: BrokerId) {
        self.commands.know_brokers(self.brokers.addresses());
        self.brokers.look_at(broker, Some(&self.focus), None);
    }

    /// Has klar's own clients announce their connections to brokers that have just started.
    fn introduce_own_clients(&mut self) {
        for broker in self.brokers.take_launched() {
            if let Some((port, own)) = self.brokers.own(broker) {
                self.commands.know_own(port, own);
            }
        }
    }

    fn on_ended(&mut self, ended: &Ended) {
        if self.brokers.any_alive() {
            return;
        }
        if self.stops {
            self.end = Some(ClusterEnd::Stopped);
            return;
        }
        if let Ended::Crashed { message } | Ended::Failed { message } = ended
            && !self.stays_after_crash
        {
            let message = message.clone();
            self.end = Some(ClusterEnd::Crashed { message });
        }
    }

    fn on_request(&mut self, request: Request) {
        match request {
            Request::Command(id, command) => self.run_command(id, command),
            Request::Run(command, reply) => self.run_for(command, reply, false),
            Request::Step(command, reply) => self.run_for(command, reply, true),
            Request::Focus(focus) => {
                self.brokers.look(Some(&focus), None);
                self.show.count(focus.counters);
                self.focus = focus;
                // What dead brokers left is shown by none that lives.
                self.show.news();
            }
            // klar's own brokers report everything.
            Request::Sight(_) => {}
            Request::Look => {
                self.show.look(self.brokers.running());
                self.brokers.look(None, None);
            }
            Request::Files(broker, reply) => {
                // An asker that hung up needs no answer.
                let _ = reply.send(self.brokers.files(broker));
            }
            Request::OnNews(wake) => self.show.on_news(wake),
            Request::Reach(reply) => {
                let running = self.brokers.running();
                // An asker that hung up needs no answer.
                let _ = reply.send(Reach {
                    addresses: self.brokers.addresses(),
                    own: running.filter_map(|id| self.brokers.own(id)).collect(),
                    courses: self.brokers.courses(),
                    access: None,
                });
            }
            Request::ErrandEnded(id, mut ended) => {
                if self.is_stopping() && ended.result.is_err() {
                    // Whatever it ran into.
                    ended.result = Err(going_down());
                }
                for concluded in self.start_files.on_ended(id, ended) {
                    self.conclude(concluded);
                }
            }
            Request::Read(plan, text, reply) => {
                let id = self.callers.expect_end(reply, true);
                self.run_transfer(id, |transfers, now| transfers.tell(now, id, plan, text));
            }
            Request::Transfer(id, news) => {
                if let Some(concluded) = self.transfers.on_news(id, news) {
                    self.conclude(concluded);
                }
                self.show.news();
            }
            Request::Snapshot(reply) => {
                self.looks += 1;
                self.brokers.look(None, Some(self.looks));
                self.askers.push(Asker {
                    reply,
                    look: self.looks,
                    awaits: self.brokers.running().collect(),
                    until: Instant::now() + PICTURE_WAIT,
                });
            }
            // After a stop has begun it ends without them, and a program that goes on keeps its signals.
            Request::HeedSignals { requests, .. } => {
                if !self.is_stopping() && !std::mem::replace(&mut self.heeds_signals, true) {
                    signals::heed(requests);
                }
            }
            Request::Stop { cause } => self.stop(cause),
        }
    }

    fn run_command(&mut self, id: CommandId, command: Command) {
        match route(command) {
            RoutedCommand::Client(command) => self.run_on_clients(id, command),
            RoutedCommand::Transfer(command) => {
                self.run_transfer(id, |transfers, now| transfers.run(now, id, command));
            }
            RoutedCommand::Unlock { .. } => self.conclude(Concluded::failed(id, never_locked())),
            RoutedCommand::Local(command) => self.run_local(id, command),
        }
    }

    fn run_local(&mut self, id: CommandId, command: LocalCommand) {
        match command {
            // A broker that is being removed must not start: its directory is set aside when the controller agrees.
            LocalCommand::Broker(BrokerCommand::Restart(broker))
                if self.removing.values().any(|leaving| *leaving == broker) =>
            {
                self.conclude(Concluded::failed(id, is_removed(broker)));
            }
            LocalCommand::Broker(command) => self.brokers.run(id, command),
            LocalCommand::RemoveBroker(broker) => self.remove_broker(id, broker),
            LocalCommand::Pace(command) => self.brokers.run_pace(id, command),
            LocalCommand::ApplyRetention { topic } => self.brokers.apply_retention(id, topic),
            LocalCommand::CompactNow { topic } => self.brokers.compact_now(id, topic),
            LocalCommand::StartFile(command) => {
                for refused in self.start_files.run(id, command) {
                    self.conclude(refused);
                }
            }
            LocalCommand::Stop => {
                self.conclude(Concluded::done(id, "klar stops."));
                self.stop("asked to stop".to_owned());
            }
        }
    }

    fn run_on_clients(&mut self, id: CommandId, command: ClientCommand) {
        if self.brokers.any_alive() || command.works_without_brokers() {
            self.commands.run(self.clock.now(), id, command);
        } else {
            self.conclude(Concluded::failed(id, nobody_there()));
        }
    }

    fn run_transfer(
        &mut self,
        id: CommandId,
        run: impl FnOnce(&mut Transfers, Time) -> Option<Concluded>,
    ) {
        let concluded = if self.is_stopping() {
            Some(Concluded::failed(id, going_down()))
        } else if !self.brokers.any_alive() {
            Some(Concluded::failed(id, nobody_there()))
        } else {
            run(&mut self.transfers, self.turn)
        };
        if let Some(concluded) = concluded {
            self.conclude(concluded);
        }
        self.show.news();
    }

    fn remove_broker(&mut self, id: CommandId, broker: BrokerId) {
        if let Err(failure) = self.brokers.check_removable(broker) {
            return self.conclude(Concluded::failed(id, failure));
        }
        self.removing.insert(id, broker);
        let unregister = TopicCommand::Place(Placing::LookForReplicas(broker));
        self.run_on_clients(id, ClientCommand::Topic(unregister));
    }

    fn begin_turn(&mut self) {
        self.turn = self.clock.now();
    }

    /// Keeps what the cluster itself saw happen to brokers. What it did to them is told with when it began to: others
    /// may notice before it is done.
    fn take_notes(&mut self) {
        let now = self.turn;
        for (broker, kind) in self.brokers.take_notes() {
            match broker {
                Some(broker) => tracing::info!("broker {broker}: {}", kind.sentence()),
                None => tracing::info!("cluster: {}", kind.sentence()),
            }
            self.note(broker, now, kind);
        }
    }

    fn conclude_commands(&mut self) {
        if self.commands.take_news() {
            self.show.news();
        }
        let about_brokers = self.brokers.take_concluded();
        for concluded in about_brokers
            .into_iter()
            .chain(self.commands.take_concluded())
        {
            self.conclude(concluded);
        }
    }

    fn conclude(&mut self, concluded: Concluded) {
        if let Some(broker) = self.removing.remove(&concluded.id)
            && concluded.result.is_ok()
        {
            self.brokers.forget(broker);
            self.commands.know_brokers(self.brokers.addresses());
        }
        if let Some(outcome) = self.callers.conclude(concluded) {
            self.chronicle.conclude(outcome);
        }
        self.show.news();
    }

    fn run_for(&mut self, command: Command, reply: Reply, is_step: bool) {
        let id = self.callers.expect_end(reply, is_step);
        self.run_command(id, command);
    }

    /// Stops all brokers; the loop ends with the last one's report. Without any it ends here.
    fn stop(&mut self, cause: String) {
        if !self.brokers.any_alive() {
            self.end = Some(ClusterEnd::Stopped);
        } else if !self.is_stopping() {
            self.commands.finish(self.clock.now());
            self.transfers.cancel_all();
            self.stopping = Some((cause, Instant::now() + DELETIONS_WAIT));
        }
    }

    fn is_stopping(&self) -> bool {
        self.stopping.is_some() || self.stops
    }

    fn stop_if_due(&mut self) {
        let is_busy = self.commands.is_finishing() || self.transfers.any_run();
        let due = |at: &Instant| !is_busy || *at <= Instant::now();
        if self.stopping.as_ref().is_some_and(|(_, at)| due(at))
            && let Some((cause, _)) = self.stopping.take()
        {
            self.stops = true;
            if !self.brokers.stop_all(&cause) {
                self.end = Some(ClusterEnd::Stopped);
            }
        }
    }

    /// Who looked up to then need not wait for this broker's picture any more.
    fn has_shown(&mut self, broker: BrokerId, look: u64) {
        self.show.has_answered(broker);
        for asker in self.askers.iter_mut().filter(|asker| asker.look <= look) {
            asker.awaits.remove(&broker);
        }
    }

    fn answer_askers(&mut self) {
        let now = Instant::now();
        let is_due = |asker: &Asker| asker.awaits.is_empty() || asker.until <= now;
        if !self.askers.iter().any(is_due) {
            return;
        }
        let snapshot = Arc::new(self.fuse());
        for asker in self.askers.extract_if(.., |asker| is_due(asker)) {
            // An asker that hung up needs no answer.
            let _ = asker.reply.send(Arc::clone(&snapshot));
        }
    }

    fn publish_if_due(&mut self) {
        if self.show.due().is_some_and(|due| due <= Instant::now()) {
            let snapshot = Arc::new(self.fuse());
            self.show.publish(snapshot);
        }
    }

    fn fuse(&mut self) -> ClusterSnapshot {
        fuse(
            &self.facts,
            self.clock.now(),
            &self.brokers.seen(),
            &self.focus,
            &mut self.fused,
            &self.chronicle,
            Panels {
                links: self.brokers.links(),
                listeners: self.brokers.listeners(),
                pace: self.brokers.pace(),
                made: self.start_files.made(),
                transfers: self.transfers.pictures(),
                ..self.commands.panels()
            },
        )
    }
}

fn is_removed(broker: BrokerId) -> Failure {
    Failure {
        name: "BROKER_IS_REMOVED".into(),
        what: format!("broker {broker} is being removed"),
        what_to_do: "Start a new one: `klar ctl add-broker`.".into(),
    }
}

fn never_locked() -> Failure {
    Failure {
        name: "NOT_LOCKED".into(),
        what: "klar's own cluster is never locked".into(),
        what_to_do: "Only clusters of other brokers are.".into(),
    }
}

fn nobody_there() -> Failure {
    Failure {
        name: "BROKER_NOT_RUNNING".into(),
        what: "no broker runs, so nobody answers".into(),
        what_to_do: "Their records are on disk: start them again with `klar ctl restart`, or stop klar and start it again."
            .into(),
    }
}
