//! Runs commands with klar's own clients: gives each command to its client, and drives the clients.
//!
//! Every command has at least one outcome. Clients are state machines: this gives them the time and the bytes of their
//! connections, and does what they ask for.

use std::net::SocketAddr;

use klar_base::ids::Time;
use klar_client::{AbortRequest, Address, LinkId, Machine};
use klar_inspect::{
    BrowseQuery, CommandId, ConsumerPlan, EndTransaction, Failure, IsolatedPlan, OneTransaction,
    ProduceOne, ProducerPlan, TransactionalPlan,
};
use tokio::sync::mpsc;

use super::admin::groups::{GroupCommand, Groups};
use super::admin::topics::{TopicCommand, Topics};
use super::admin::transactions::Transactions;
use super::browse::Browser;
use super::concluded::Concluded;
use super::consuming::Consuming;
use super::picture::fuse::Panels;
use super::producing::Producing;
use super::wires::{Client, Happened, WireEvent, Wires, links};

/// A command that one of klar's own Kafka clients runs.
pub enum ClientCommand {
    Topic(TopicCommand),
    Group(GroupCommand),
    Abort(AbortRequest),
    Producer(ProducerCommand),
    Consumer(ConsumerCommand),
    Browse(BrowseCommand),
}

/// The numbers are producer ids, as snapshots show them.
pub enum ProducerCommand {
    Produce(ProduceOne),
    ProduceTransaction(Box<OneTransaction>),
    Start(ProducerPlan),
    StartTransactional(Box<TransactionalPlan>),
    EndTransaction(u64, EndTransaction),
    Stop(u64),
}

/// A plan comes with its number of members. The other numbers are consumer ids, as snapshots show them.
pub enum ConsumerCommand {
    Start(ConsumerPlan, u32),
    StartIsolated(Box<IsolatedPlan>, u32),
    Pause(u64),
    Resume(u64),
    Crash(u64),
    Stop(u64),
}

pub enum BrowseCommand {
    Start(BrowseQuery),
    More,
    Pause,
    Stop,
}

impl ClientCommand {
    /// Whether the command only changes the state of a client, so that it can run while every broker is down.
    pub fn works_without_brokers(&self) -> bool {
        use ConsumerCommand::{Crash, Pause, Resume, Stop};
        matches!(
            self,
            ClientCommand::Consumer(Pause(_) | Resume(_) | Crash(_) | Stop(_))
                | ClientCommand::Producer(ProducerCommand::EndTransaction(
                    _,
                    EndTransaction::Crash
                ))
        )
    }
}

/// Everything that runs commands.
pub struct Commands {
    wires: Wires,
    /// Where the brokers listen.
    bootstrap: Vec<Address>,
    /// Made by the first topic command.
    topics: Option<Topics>,
    /// Made by the first command about groups.
    groups: Option<Groups>,
    /// Made by the first command that aborts a transaction of others.
    transactions: Option<Transactions>,
    producing: Producing,
    consuming: Consuming,
    browser: Option<Browser>,
    browses: u64,
    concluded: Vec<Concluded>,
    news: bool,
}

impl Commands {
    pub fn new(bootstrap: Vec<Address>, wires: Wires) -> Commands {
        Commands {
            wires,
            topics: None,
            groups: None,
            transactions: None,
            producing: Producing::new(bootstrap.clone()),
            consuming: Consuming::new(bootstrap.clone()),
            bootstrap,
            browser: None,
            browses: 0,
            concluded: Vec::new(),
            news: false,
        }
    }

    /// Brokers that clients begin with from now on.
    pub fn know_brokers(&mut self, bootstrap: Vec<Address>) {
        self.producing.know_brokers(bootstrap.clone());
        self.consuming.know_brokers(bootstrap.clone());
        if let Some(groups) = &mut self.groups {
            groups.admin.set_bootstrap(bootstrap.clone());
        }
        self.bootstrap = bootstrap;
    }

    /// From now on the broker on this port is told here which connections are klar's own.
    pub fn know_own(&mut self, port: u16, own: mpsc::Sender<SocketAddr>) {
        self.wires.know_own(port, own);
    }

    /// Starts a command.
    pub fn run(&mut self, now: Time, id: CommandId, command: ClientCommand) {
        self.news = true;
        match command {
            ClientCommand::Topic(command) => {
                let links = links(&self.bootstrap, "klar-admin");
                let topics = self.topics.get_or_insert_with(|| Topics::new(links));
                self.concluded.extend(topics.run(now, id, command));
                self.pump(now, Client::Admin);
            }
            ClientCommand::Group(command) => {
                let links = links(&self.bootstrap, "klar-groups");
                let groups = self.groups.get_or_insert_with(|| Groups::new(links));
                let client = groups.run(now, id, command);
                self.pump(now, client);
            }
            ClientCommand::Abort(request) => {
                let links = links(&self.bootstrap, "klar-admin");
                let transactions = self
                    .transactions
                    .get_or_insert_with(|| Transactions::new(links));
                transactions.run(now, id, request);
                self.pump(now, Client::Transactions);
            }
            ClientCommand::Producer(command) => self.run_on_producers(now, id, command),
            ClientCommand::Consumer(command) => self.run_on_consumers(now, id, command),
            ClientCommand::Browse(command) => self.run_on_browser(now, id, command),
        }
    }

    fn run_on_browser(&mut self, now: Time, id: CommandId, command: BrowseCommand) {
        match command {
            BrowseCommand::Start(query) => self.browse(now, id, query),
            BrowseCommand::More => self.steer_browser(now, id, "Reading on.", Browser::more),
            BrowseCommand::Pause => self.steer_browser(now, id, "Paused.", |browser, _| {
                browser.pause();
            }),
            BrowseCommand::Stop => {
                self.drop_browser();
                self.browser = None;
                self.concluded.push(Concluded::done(id, "Stopped reading."));
            }
        }
    }

    fn run_on_producers(&mut self, now: Time, id: CommandId, command: ProducerCommand) {
        use ProducerCommand as C;
        let producing = &mut self.producing;
        let started = match command {
            C::Produce(record) => producing.produce(now, id, record),
            C::ProduceTransaction(one) => producing.produce_transaction(now, id, *one),
            C::Start(plan) => producing.start(now, id, plan),
            C::StartTransactional(plan) => producing.start_transactions(now, id, *plan),
            C::EndTransaction(producer, how) => producing.end_transaction(now, id, producer, how),
            C::Stop(producer) => producing.stop(now, id, producer),
        };
        self.pump_started(now, started);
    }

    fn run_on_consumers(&mut self, now: Time, id: CommandId, command: ConsumerCommand) {
        use ConsumerCommand as C;
        let consuming = &mut self.consuming;
        let clients: Vec<Client> = match command {
            C::Start(plan, members) => consuming.start(now, id, plan, members),
            C::StartIsolated(plan, members) => consuming.start_isolated(now, id, &plan, members),
            C::Pause(consumer) => Vec::from_iter(consuming.pause(now, id, consumer)),
            C::Resume(consumer) => Vec::from_iter(consuming.resume(now, id, consumer)),
            C::Crash(consumer) => Vec::from_iter(consuming.crash(now, id, consumer)),
            C::Stop(consumer) => Vec::from_iter(consuming.stop(now, id, consumer)),
        };
        self.concluded.append(&mut self.consuming.concluded);
        for client in clients {
            self.pump(now, client);
        }
    }

    fn browse(&mut self, now: Time, id: CommandId, query: BrowseQuery) {
        self.drop_browser();
        self.browses += 1;
        let sentence = format!("Reading topic {}.", query.topic);
        let links = links(&self.bootstrap, "klar-browse");
        self.browser = Some(Browser::new(now, query, links));
        self.concluded.push(Concluded::done(id, sentence));
        self.pump(now, Client::Browse(self.browses));
    }

    /// Takes what happened on a connection.
    pub fn on_event(&mut self, now: Time, happened: Happened) {
        if !self.wires.is_open(&happened) {
            return;
        }
        let (client, link, event) = happened;
        if let Some(machine) = self.machine(client) {
            tell(machine, now, link, event);
        }
        self.pump(now, client);
    }

    /// Does what is due.
    pub fn on_time(&mut self, now: Time) {
        if let Some(topics) = &mut self.topics {
            self.news |= topics.on_time(now);
        }
        let due = self.consuming.due(now);
        for client in self.clients().into_iter().chain(due) {
            self.pump(now, client);
        }
    }

    /// When to call [`Commands::on_time`] next.
    pub fn next_wakeup(&self) -> Option<Time> {
        let topics = self.topics.as_ref().map(|topics| {
            let machine = topics.admin.next_wakeup();
            machine.into_iter().chain(topics.next_due()).min()
        });
        let browser = self.browser.as_ref().map(Browser::next_wakeup);
        let groups = self.groups.as_ref().map(Groups::next_wakeup);
        let transactions = self.transactions.as_ref();
        let transactions = transactions.map(|transactions| transactions.admin.next_wakeup());
        let producing = Some(self.producing.next_wakeup());
        let consuming = Some(self.consuming.next_wakeup());
        let all = [topics, groups, transactions, browser, producing, consuming];
        all.into_iter().flatten().flatten().min()
    }

    /// Sends off the deletions that wait and has members leave their groups, because the program ends.
    pub fn finish(&mut self, now: Time) {
        for client in self.consuming.stop_all(now) {
            self.pump(now, client);
        }
        if let Some(topics) = &mut self.topics {
            topics.delete_all_now(now);
            self.pump(now, Client::Admin);
        }
    }

    /// Stops all producers and consumers. Records that were handed over are still delivered, and members leave.
    pub fn stop_writers(&mut self, now: Time) {
        self.producing.stop_all(now);
        let consumers = self.consuming.stop_all(now);
        for client in self.producing.clients().into_iter().chain(consumers) {
            self.pump(now, client);
        }
    }

    /// True while a producer runs, or is still ending its transaction.
    pub fn is_producing(&self) -> bool {
        self.producing.any_run()
    }

    /// True while the admin still works, or a member is about to leave.
    pub fn is_finishing(&self) -> bool {
        self.consuming.is_leaving() || self.topics.as_ref().is_some_and(Topics::is_busy)
    }

    /// True once after something changed that pictures show.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.news)
    }

    /// Commands that ended since the last call.
    pub fn take_concluded(&mut self) -> Vec<Concluded> {
        std::mem::take(&mut self.concluded)
    }

    /// What pictures show of the clients.
    pub fn panels(&self) -> Panels {
        Panels {
            browse: self.browser.as_ref().map(Browser::picture),
            producers: self.producing.pictures(),
            consumers: self.consuming.pictures(),
            deleting: self.topics.as_ref().map_or_else(Vec::new, Topics::deleting),
            ..Panels::default()
        }
    }

    fn clients(&self) -> Vec<Client> {
        let mut clients = self.producing.clients();
        if self.topics.is_some() {
            clients.push(Client::Admin);
        }
        if self.groups.is_some() {
            clients.extend([Client::Groups, Client::Offsets]);
        }
        if self.transactions.is_some() {
            clients.push(Client::Transactions);
        }
        if self.browser.is_some() {
            clients.push(Client::Browse(self.browses));
        }
        clients
    }

    fn machine(&mut self, client: Client) -> Option<&mut dyn Machine> {
        match client {
            Client::Admin => self
                .topics
                .as_mut()
                .map(|t| &mut t.admin as &mut dyn Machine),
            Client::Groups => self
                .groups
                .as_mut()
                .map(|g| &mut g.admin as &mut dyn Machine),
            Client::Offsets => self
                .groups
                .as_mut()
                .map(|g| &mut g.finder as &mut dyn Machine),
            Client::Transactions => self
                .transactions
                .as_mut()
                .map(|t| &mut t.admin as &mut dyn Machine),
            Client::Browse(number) if number == self.browses => self
                .browser
                .as_mut()
                .map(|b| &mut b.reader.consumer as &mut dyn Machine),
            Client::Browse(_) | Client::Survey => None,
            Client::Single(_) | Client::Producer(_) => self.producing.machine(client),
            Client::Consumer(number) => self.consuming.machine(number),
        }
    }

    /// Lets a client do everything it can do now.
    fn pump(&mut self, now: Time, client: Client) {
        self.step(now, client);
        self.carry_out(now, client);
        self.step(now, client);
        if let Client::Consumer(_) = client {
            // What was taken just now lets more be fetched and committed.
            self.carry_out(now, client);
        }
        let unsent = self.topics.as_mut().is_some_and(Topics::take_unsent);
        if unsent && client == Client::Admin {
            return self.pump(now, client);
        }
        let gone = self.producing.take_gone();
        for gone in gone.into_iter().chain(self.consuming.take_gone()) {
            self.wires.forget(gone);
        }
    }

    /// Does everything a client wants done.
    fn carry_out(&mut self, now: Time, client: Client) {
        loop {
            let Some(machine) = self.machine(client) else {
                return self.wires.forget(client);
            };
            let Some(action) = machine.poll_action(now) else {
                return;
            };
            self.wires.carry_out(client, action);
        }
    }

    /// What a client's machine has come to, taken to whoever asked for it.
    fn step(&mut self, now: Time, client: Client) {
        match client {
            Client::Admin => {
                let Some(topics) = &mut self.topics else {
                    return;
                };
                while let Some(concluded) = topics.poll_concluded(now) {
                    self.concluded.push(concluded);
                    self.news = true;
                }
            }
            Client::Groups | Client::Offsets => {
                let ended = self.groups.as_mut().and_then(Groups::take_concluded);
                if let Some(ended) = ended {
                    self.concluded.extend(ended);
                    self.news = true;
                }
            }
            Client::Transactions => {
                let transactions = self.transactions.as_mut();
                let ended = transactions.and_then(Transactions::poll_concluded);
                self.news |= ended.is_some();
                self.concluded.extend(ended);
            }
            Client::Browse(_) => {
                if let Some(browser) = &mut self.browser {
                    self.news |= browser.step(now);
                }
            }
            Client::Single(_) | Client::Producer(_) => {
                self.news |= self.producing.step(now, client);
                self.concluded.append(&mut self.producing.concluded);
            }
            Client::Consumer(number) => self.news |= self.consuming.step(now, number),
            Client::Survey => {}
        }
    }

    fn pump_started(&mut self, now: Time, started: Option<Client>) {
        self.concluded.append(&mut self.producing.concluded);
        if let Some(client) = started {
            self.pump(now, client);
        }
    }

    fn steer_browser(
        &mut self,
        now: Time,
        id: CommandId,
        sentence: &str,
        steer: impl FnOnce(&mut Browser, Time),
    ) {
        match &mut self.browser {
            Some(browser) => {
                steer(browser, now);
                self.concluded.push(Concluded::done(id, sentence));
                self.pump(now, Client::Browse(self.browses));
            }
            None => {
                let failure = Failure {
                    name: "NOT_READING".into(),
                    what: "no topic is being read".into(),
                    what_to_do: "Open a topic's records first.".into(),
                };
                self.concluded.push(Concluded::failed(id, failure));
            }
        }
    }

    fn drop_browser(&mut self) {
        self.wires.forget(Client::Browse(self.browses));
    }
}

/// Has a client know what happened on one of its connections.
pub fn tell(machine: &mut dyn Machine, now: Time, link: LinkId, event: WireEvent) {
    match event {
        WireEvent::Connected => machine.on_connected(now, link),
        WireEvent::Frame(frame) => machine.on_frame(now, link, frame),
        WireEvent::Disconnected { why, .. } => machine.on_disconnected(now, link, &why),
    }
}
