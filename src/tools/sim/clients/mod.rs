//! The clients of a run: klar's own client state machines, each with a workload.

pub(crate) mod admin_workload;
pub(crate) mod consumer;
pub(crate) mod member;
pub(crate) mod payload;
pub(crate) mod process;
pub(crate) mod producer;
pub(crate) mod share_consumer;
pub(crate) mod transformer;
pub(crate) mod txn_producer;

use std::collections::BTreeMap;

use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_base::wall_clock::WallTime;
use klar_client::{BrokerAddress, ClientConfig, ClientMachine, LinkId};
use rand::RngExt as _;
use rand::rngs::SmallRng;

use self::admin_workload::AdminWorkload;
use self::consumer::SimConsumer;
use self::member::SimGroupMember;
use self::producer::SimProducer;
use self::share_consumer::SimShareConsumer;
use self::txn_producer::SimTxnProducer;
use crate::history::ClientHistory;
use crate::report::SimCounters;
use crate::rng::stream;
use crate::schedule::SimSchedule;
use crate::world::START;

/// A broker's port is this plus its id.
const FIRST_PORT: i32 = 9091;
/// Where all brokers listen.
const HOST: &str = "127.0.0.1";

/// One simulated client and its connections.
pub(crate) struct SimClient {
    pub role: SimWorkload,
    /// Its open connections.
    pub links: BTreeMap<LinkId, ConnectionId>,
    pub wake: Option<Time>,
    /// Until then it neither runs nor gets its responses.
    pub paused_until: Option<Time>,
}

/// The workload that a client runs.
pub(crate) enum SimWorkload {
    Producer(Box<SimProducer>),
    Consumer(Box<SimConsumer>),
    Member(Box<SimGroupMember>),
    TxnProducer(Box<SimTxnProducer>),
    ShareConsumer(Box<SimShareConsumer>),
    Admin(Box<AdminWorkload>),
}

/// The current time, and the history and counters in which a client records its results.
pub(crate) struct WorkloadContext<'a> {
    pub now: Time,
    pub wall_time: WallTime,
    pub history: &'a mut ClientHistory,
    pub counters: &'a mut SimCounters,
}

impl SimWorkload {
    /// The schedule's clients are numbered producers first, then consumers, group members, transactional producers and
    /// share consumers.
    pub fn new(
        schedule: &SimSchedule,
        number: usize,
        name: u32,
        rng: &mut SmallRng,
        history: &mut ClientHistory,
    ) -> SimWorkload {
        let (brokers, until) = (schedule.brokers, START.plus_ms(schedule.length_ms));
        if let Some(plan) = schedule.writers.get(number) {
            let rng = stream(rng.random(), u64::from(name));
            let mut producer = SimProducer::new(plan, name, brokers, rng, until);
            producer.quiet_periods.clone_from(&schedule.quiet_periods);
            return SimWorkload::Producer(Box::new(producer));
        }

        let number = number - schedule.writers.len();
        if let Some(plan) = schedule.readers.get(number) {
            return SimWorkload::Consumer(Box::new(SimConsumer::new(plan, name, brokers, false)));
        }

        let number = number - schedule.readers.len();
        let members = schedule.members.len();
        if number < members {
            return SimWorkload::Member(Box::new(SimGroupMember::new(schedule, number, name)));
        }
        let Some(plan) = schedule.transactors.get(number - members) else {
            let number = number - members - schedule.transactors.len();
            let consumer = SimShareConsumer::new(schedule, number, name, until);
            return SimWorkload::ShareConsumer(Box::new(consumer));
        };
        let transactions = &mut history.transactions;
        transactions.fence(plan.id, name);
        transactions.groups.extend(plan.transforms);
        transactions.source = schedule.topics.first().map(|topic| topic.name.clone());
        SimWorkload::TxnProducer(Box::new(SimTxnProducer::new(schedule, plan, name, until)))
    }

    /// Stops consuming before the final read. A record acknowledged only by its leader may become readable after
    /// the offset that the final consumer takes for the end.
    pub fn stop_consuming(&mut self) {
        match self {
            SimWorkload::Consumer(reader) => reader.drop_all(),
            SimWorkload::Member(member) => member.retire(),
            SimWorkload::ShareConsumer(member) => member.retire(),
            // They have nothing left to read.
            SimWorkload::TxnProducer(_) | SimWorkload::Producer(_) | SimWorkload::Admin(_) => {}
        }
    }
}

impl SimClient {
    pub fn new(role: SimWorkload) -> SimClient {
        SimClient {
            role,
            links: BTreeMap::new(),
            wake: None,
            paused_until: None,
        }
    }

    pub fn machine(&mut self) -> &mut dyn ClientMachine {
        match &mut self.role {
            SimWorkload::Producer(producer) => &mut producer.producer,
            SimWorkload::Consumer(consumer) => &mut consumer.consumer,
            SimWorkload::Member(member) => &mut member.consumer,
            SimWorkload::TxnProducer(txn_producer) => &mut txn_producer.process,
            SimWorkload::ShareConsumer(member) => &mut member.consumer,
            SimWorkload::Admin(admin) => admin.admin(),
        }
    }

    /// Does the work that is due and records the results. Returns whether there was any.
    pub fn work(&mut self, context: &mut WorkloadContext<'_>) -> bool {
        match &mut self.role {
            SimWorkload::Producer(producer) => producer.work(context),
            SimWorkload::Consumer(consumer) => consumer.work(context),
            SimWorkload::Member(member) => member.work(context),
            SimWorkload::TxnProducer(txn_producer) => txn_producer.work(context),
            SimWorkload::ShareConsumer(member) => member.work(context),
            SimWorkload::Admin(admin) => admin.work(context),
        }
    }

    /// When it wants to do something next.
    pub fn next_wakeup(&mut self) -> Option<Time> {
        let due = match &self.role {
            SimWorkload::Producer(producer) => producer.due(),
            SimWorkload::Consumer(consumer) => consumer.due(),
            SimWorkload::Member(member) => member.due(),
            SimWorkload::TxnProducer(txn_producer) => txn_producer.due(),
            SimWorkload::ShareConsumer(member) => member.due(),
            SimWorkload::Admin(admin) => admin.due(),
        };
        due.into_iter().chain(self.machine().next_wakeup()).min()
    }

    /// Records that the client, if it is a share consumer, may have missed a response.
    pub fn note_interruption(&self, now: Time, history: &mut ClientHistory) {
        if let SimWorkload::ShareConsumer(consumer) = &self.role {
            let interruption = (consumer.group(), now);
            history.shares.interruptions.push(interruption);
        }
    }
}

/// The client configuration for this cluster.
pub(crate) fn client_config(
    brokers: u32,
    client_id: &str,
    request_timeout_ms: i64,
) -> ClientConfig {
    ClientConfig {
        bootstrap: (1..=brokers.cast_signed())
            .map(|id| address(BrokerId(id)))
            .collect(),
        client_id: client_id.to_owned(),
        request_timeout_ms,
        create_topics: false,
    }
}

/// The port a broker listens on.
pub(crate) fn port(broker: BrokerId) -> u16 {
    u16::try_from(FIRST_PORT + broker.0).expect("brokers are few")
}

/// The broker that listens on a port.
pub(crate) fn broker_at(to: &BrokerAddress) -> BrokerId {
    BrokerId(i32::from(to.port) - FIRST_PORT)
}

fn address(broker: BrokerId) -> BrokerAddress {
    BrokerAddress {
        host: HOST.to_owned(),
        port: port(broker),
    }
}
