//! Manages klar's own producers: single records, plans that send templated records at a rate, and transactions.
//!
//! Each plan has a separate client, so the broker sees what the user set up. A plan that cannot keep its rate falls
//! behind by at most [`MAX_BACKLOG_MS`], then sends as fast as records are acknowledged.

mod given;
mod held;
mod singles;
mod templates;
mod transactions;
mod worker;

use std::collections::{BTreeMap, VecDeque};

use given::to_producer_record;
pub use given::{prepare_given, typed_record};
use klar_base::ids::{KeyHash, Time};
use klar_base::wall_clock::WallOffset;
use klar_client::{BrokerAddress, ClientConfig, ClientMachine, ProducerConfig};
use klar_files::import::MAX_SENT_RECORD_BYTES;
use klar_files::{RecordPreparer, TimeWarnings};
use klar_model::{
    CommandId, CommandSuccess, EndTransaction, Failure, FailureKind, MAX_WAITING_SENDS,
    PartitionBy, ProduceOne, ProducerPlan, ProducerRequest, ProducerSettings, ProducerSnapshot,
    WaitingSend, WriteCounts, WriteOutcome, WriteRecords, WriteRequest, WriteTransaction, one_line,
    producer_client_id,
};
use singles::{SingleRecordProducer, UndeliveredRecord};
use worker::{ProducerWorker, not_sent_failure};

use super::as_user::ActingUser;
use super::connections::OwnClientId;
use super::connections::client_config;
use super::counting_writer::{CountingWriter, WritePath};
use crate::command_result::{CommandResult, unknown_request_failure};

/// How far a plan may fall behind its rate and still catch up.
pub const MAX_BACKLOG_MS: i64 = 500;
/// How many clients are kept for single records; there is one per combination of settings.
const MAX_SINGLE_CLIENTS: usize = 8;
const MAX_RUNNING_PRODUCERS: usize = 32;
/// How many finished producers remain in snapshots.
const MAX_FINISHED_SHOWN: usize = 16;
/// What a producer does to a topic, in the explanation of a denial.
pub(crate) const WRITE_TO: &str = "write to";

/// All of klar's own producers.
pub struct RunningProducers {
    bootstrap: Vec<BrokerAddress>,
    singles: VecDeque<SingleRecordProducer>,
    workers: BTreeMap<u64, ProducerWorker>,
    finished: VecDeque<ProducerSnapshot>,
    last_id: u64,
    /// Records get their timestamps from the wall clock.
    pub wall_offset: WallOffset,
    pub results: Vec<CommandResult>,
    closed_clients: Vec<OwnClientId>,
}

impl RunningProducers {
    pub fn new(bootstrap: Vec<BrokerAddress>) -> RunningProducers {
        RunningProducers {
            bootstrap,
            singles: VecDeque::new(),
            workers: BTreeMap::new(),
            finished: VecDeque::new(),
            last_id: 0,
            wall_offset: WallOffset::ZERO,
            results: Vec::new(),
            closed_clients: Vec::new(),
        }
    }

    /// Replaces the bootstrap brokers for new producers.
    pub fn set_bootstrap(&mut self, bootstrap: Vec<BrokerAddress>) {
        self.bootstrap = bootstrap;
    }

    /// Begins to send records, and returns the client that sends them.
    pub fn send(
        &mut self,
        now: Time,
        id: CommandId,
        request: WriteRequest,
        preparer: RecordPreparer,
    ) -> Option<OwnClientId> {
        let key_hash = preparer.hash();
        let client = match (request.records, request.transaction) {
            (WriteRecords::Given(mut records), None) => {
                assert_eq!(records.len(), 1, "routing refuses other counts");
                return self.produce(now, id, records.remove(0), request.user, &preparer);
            }
            (WriteRecords::Given(records), Some(transaction)) => {
                let create = |number, links| {
                    ProducerWorker::single_transaction(
                        now,
                        number,
                        id,
                        records,
                        &transaction,
                        links,
                    )
                };
                self.add(id, preparer, create).map(OwnClientId::Producer)
            }
            (WriteRecords::Stream(plan), None) => self.start(now, id, plan, preparer),
            (WriteRecords::Stream(plan), Some(transaction)) => {
                self.start_transactions(now, id, plan, &transaction, preparer)
            }
            (WriteRecords::File(_), _) => unreachable!("a file is routed to the transfers"),
        };
        if let Some(OwnClientId::Producer(number)) = client
            && let Some(worker) = self.workers.get_mut(&number)
        {
            worker.user = request.user;
            worker.machine.set_key_hash(key_hash);
            worker.machine.enable_fencing_check();
            if let Some(timeout_ms) = request.request_timeout_ms {
                worker.machine.set_request_timeout(timeout_ms);
            }
        }
        client
    }

    fn produce(
        &mut self,
        now: Time,
        id: CommandId,
        mut one: ProduceOne,
        user: ActingUser,
        preparer: &RecordPreparer,
    ) -> Option<OwnClientId> {
        let undelivered = UndeliveredRecord {
            command: id,
            topic: one.topic.clone(),
            fingerprint: one.fingerprint(),
        };
        let not_written = WriteCounts::of(WriteOutcome::NotWritten, 1);
        let key_hash = preparer.hash();
        let encoded = prepare_given(preparer, &mut one, &mut TimeWarnings::default());
        let index = match encoded.and_then(|()| self.single_for(&one.settings, key_hash, user)) {
            Ok(index) => index,
            Err(failure) => {
                let result = CommandResult::failed(id, failure);
                self.results.push(result.with_writes(not_written));
                return None;
            }
        };
        let single = &mut self.singles[index];
        let record =
            to_producer_record(one).with_default_timestamp(self.wall_offset.wall_time(now));
        single.machine.set_key_hash(key_hash);
        single.machine.enable_fencing_check();
        single.machine.invalidate_metadata(&record.topic);
        match single.machine.send(now, record) {
            Ok(sent) => {
                single.waiting.insert(sent, undelivered);
            }
            Err(error) => {
                let failure = not_sent_failure(&error.to_string());
                self.results
                    .push(undelivered.failed(failure, None, not_written));
            }
        }
        Some(OwnClientId::Single(single.number))
    }

    /// Starts a plan; returns its client.
    fn start(
        &mut self,
        now: Time,
        id: CommandId,
        plan: ProducerPlan,
        preparer: RecordPreparer,
    ) -> Option<OwnClientId> {
        let number = self.add(id, preparer, |number, links| {
            ProducerWorker::new(now, number, plan, links)
        })?;
        let worker = &self.workers[&number];
        let shown = worker.shown_number();
        let sentence = format!("Producer {shown} is sending to {}.", worker.topic());
        self.report_started(id, number, sentence);
        Some(OwnClientId::Producer(number))
    }

    /// Starts a plan that writes in transactions; returns its client.
    fn start_transactions(
        &mut self,
        now: Time,
        id: CommandId,
        plan: ProducerPlan,
        transaction: &WriteTransaction,
        preparer: RecordPreparer,
    ) -> Option<OwnClientId> {
        let create = |number, links| {
            ProducerWorker::transactional(
                now,
                number,
                plan,
                transaction,
                links,
                WritePath::Generated,
            )
        };
        let number = self.add(id, preparer, create)?;
        let topic = self.workers[&number].topic();
        let sentence = format!(
            "Producer {number} is sending to {topic} with transactional id {}.",
            one_line(&transaction.id)
        );
        self.report_started(id, number, sentence);
        Some(OwnClientId::Producer(number))
    }

    /// Adds a worker unless the limit is reached. A failure fails the command.
    fn add(
        &mut self,
        id: CommandId,
        preparer: RecordPreparer,
        create: impl FnOnce(u64, ClientConfig) -> Result<ProducerWorker, Failure>,
    ) -> Option<u64> {
        if self.workers.len() >= MAX_RUNNING_PRODUCERS {
            let failure = Failure::new(
                "TOO_MANY_PRODUCERS",
                format!("{MAX_RUNNING_PRODUCERS} producers are already running"),
                "Stop one first.",
            );
            self.results.push(CommandResult::failed(id, failure));
            return None;
        }
        let number = self.next_id();
        let links = client_config(&self.bootstrap, &producer_client_id(number));
        let worker = create(number, links).and_then(|mut worker| {
            worker.wall_offset = self.wall_offset;
            worker.with_preparer(preparer)
        });
        match worker {
            Ok(plan) => {
                self.workers.insert(number, plan);
                Some(number)
            }
            Err(failure) => {
                self.results.push(CommandResult::failed(id, failure));
                None
            }
        }
    }

    fn report_started(&mut self, id: CommandId, number: u64, sentence: String) {
        let done = CommandSuccess {
            sentence,
            producer: Some(number),
            ..CommandSuccess::default()
        };
        let result = Ok(done);
        self.results.push(CommandResult::new(id, result));
    }

    /// Commits or aborts a producer's open transaction, or crashes the producer.
    pub fn end_transaction(
        &mut self,
        now: Time,
        id: CommandId,
        producer: u64,
        how: EndTransaction,
    ) -> Option<OwnClientId> {
        let plan = self.require_running(id, producer)?;
        let Some(transactions) = &mut plan.transactions else {
            if how == EndTransaction::Crash {
                plan.crashed = true;
                let sentence = format!("Producer {producer} has crashed.");
                self.results.push(CommandResult::done(id, sentence));
                return Some(OwnClientId::Producer(producer));
            }
            let failure = Failure::new(
                "NOT_TRANSACTIONAL",
                format!("producer {producer} is not transactional"),
                "Start one with a transactional.id.",
            );
            self.results.push(CommandResult::failed(id, failure));
            return None;
        };
        if how == EndTransaction::Crash {
            let result = Ok(transactions.crash_result(producer));
            plan.crashed = true;
            self.results.push(CommandResult::new(id, result));
        } else if let Err(failure) = transactions.end(now, &mut plan.machine, id, how) {
            self.results.push(CommandResult::failed(id, failure));
        }
        Some(OwnClientId::Producer(producer))
    }

    /// Returns a running producer, or fails the command.
    fn require_running(&mut self, id: CommandId, producer: u64) -> Option<&mut ProducerWorker> {
        if !self.workers.contains_key(&producer) {
            let failure = Failure::new(
                FailureKind::NoSuchProducer,
                format!("producer {producer} is not running"),
                "It may have already stopped.",
            );
            self.results.push(CommandResult::failed(id, failure));
        }
        self.workers.get_mut(&producer)
    }

    /// Stops a producer. Records already submitted are still delivered.
    pub fn stop(&mut self, now: Time, id: CommandId, producer: u64) -> Option<OwnClientId> {
        let worker = self.require_running(id, producer)?;
        worker.close(now);
        let sentence = format!("Stopping producer {}.", worker.shown_number());
        self.results.push(CommandResult::done(id, sentence));
        Some(OwnClientId::Producer(producer))
    }

    pub fn run_request(
        &mut self,
        now: Time,
        id: CommandId,
        request: ProducerRequest,
    ) -> Option<OwnClientId> {
        use ProducerRequest::{Pause, Resume, SetAcks, SetRate};
        let (producer, result) = match request {
            Pause { id: producer } | Resume { id: producer } => {
                let worker = self.require_running(id, producer)?;
                worker.set_paused(now, matches!(request, Pause { .. }));
                (producer, Ok(()))
            }
            SetRate { id: producer, rate } => {
                let worker = self.require_running(id, producer)?;
                (producer, worker.set_rate(now, rate))
            }
            SetAcks {
                id: producer,
                acks,
                idempotence,
            } => {
                let worker = self.require_running(id, producer)?;
                (producer, worker.set_acks(acks, idempotence))
            }
            unknown => {
                let failure = unknown_request_failure(&unknown);
                self.results.push(CommandResult::failed(id, failure));
                return None;
            }
        };

        self.results.push(match result {
            Ok(()) => CommandResult::done(id, "Changed the producer.".to_owned()),
            Err(failure) => CommandResult::failed(id, failure),
        });
        Some(OwnClientId::Producer(producer))
    }

    /// Cancels a single record. If it no longer waits, its own command has the result already.
    pub fn cancel(&mut self, now: Time, id: CommandId, fingerprint: u32) -> Option<OwnClientId> {
        let mut singles = self.singles.iter_mut();
        let cancelled =
            singles.find_map(|single| Some((single.number, single.cancel(now, fingerprint)?)));
        let Some((number, cancelled)) = cancelled else {
            let result = CommandResult::done(id, "The record no longer waits.");
            self.results.push(result);
            return None;
        };

        self.results.push(cancelled);
        self.results.push(CommandResult::done(id, "Cancelled."));
        Some(OwnClientId::Single(number))
    }

    pub fn waiting_sends(&self) -> Vec<WaitingSend> {
        let listed = self.singles.iter().flat_map(|single| &single.listed);
        listed.take(MAX_WAITING_SENDS).cloned().collect()
    }

    pub fn stop_all(&mut self, now: Time) {
        for plan in self.workers.values_mut() {
            plan.close(now);
        }
    }

    pub fn any_running(&self) -> bool {
        !self.workers.is_empty()
    }

    pub fn user(&self, client: OwnClientId) -> Option<&str> {
        match client {
            OwnClientId::Single(number) => self
                .singles
                .iter()
                .find(|single| single.number == number)?
                .user
                .as_deref(),
            OwnClientId::Producer(number) => self.workers.get(&number)?.user.as_deref(),
            _ => None,
        }
    }

    pub fn machine(&mut self, client: OwnClientId) -> Option<&mut dyn ClientMachine> {
        match client {
            OwnClientId::Single(number) => self
                .singles
                .iter_mut()
                .find(|single| single.number == number)
                .map(|single| single.machine.as_machine() as &mut dyn ClientMachine),
            OwnClientId::Producer(number) => self
                .workers
                .get_mut(&number)
                .map(|plan| plan.machine.as_machine() as &mut dyn ClientMachine),
            _ => None,
        }
    }

    /// Handles deliveries and sends the records that are due. Returns whether the snapshot has changed.
    pub fn step(&mut self, now: Time, client: OwnClientId) -> bool {
        match client {
            OwnClientId::Single(number) => self.step_single(number),
            OwnClientId::Producer(number) => self.step_worker(now, number),
            _ => false,
        }
    }

    pub fn next_wakeup(&self) -> Option<Time> {
        let singles = self
            .singles
            .iter()
            .map(|single| single.machine.next_wakeup());
        let plans = self.workers.values().map(ProducerWorker::next_wakeup);
        singles.chain(plans).flatten().min()
    }

    pub fn clients(&self) -> Vec<OwnClientId> {
        let singles = self
            .singles
            .iter()
            .map(|single| OwnClientId::Single(single.number));
        let plans = self
            .workers
            .keys()
            .map(|number| OwnClientId::Producer(*number));
        singles.chain(plans).collect()
    }

    /// Returns the clients that were removed since the last call.
    pub fn take_closed_clients(&mut self) -> Vec<OwnClientId> {
        std::mem::take(&mut self.closed_clients)
    }

    /// Returns the running and the most recently finished producers, ordered by id.
    pub fn snapshots(&self) -> Vec<ProducerSnapshot> {
        let running = self.workers.values().map(ProducerWorker::snapshot);
        let mut all: Vec<_> = self.finished.iter().cloned().chain(running).collect();
        all.sort_by_key(|producer| producer.id);
        all
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns the index of the client for these settings and this user, creating it if necessary.
    fn single_for(
        &mut self,
        settings: &ProducerSettings,
        key_hash: KeyHash,
        user: ActingUser,
    ) -> Result<usize, Failure> {
        // The partition is chosen per record, so it does not distinguish clients.
        let settings = ProducerSettings {
            partition: PartitionBy::Automatic,
            ..settings.clone()
        };
        if let Some(index) = self
            .singles
            .iter()
            .position(|s| s.settings == settings && s.key_hash == key_hash && s.user == user)
        {
            return Ok(index);
        }
        if self.singles.len() >= MAX_SINGLE_CLIENTS
            && let Some(idle) = self.singles.iter().position(|s| s.waiting.is_empty())
            && let Some(single) = self.singles.remove(idle)
        {
            self.closed_clients.push(OwnClientId::Single(single.number));
        }
        let number = self.next_id();
        let links = client_config(&self.bootstrap, klar_model::SINGLE_RECORD_CLIENT_ID);
        let machine = ProducerConfig::new(links, &settings).and_then(|config| {
            let config = ProducerConfig {
                linger_ms: 0,
                // Each record has its own batch, so that it can be cancelled alone.
                batch_bytes: 0,
                max_request_bytes: MAX_SENT_RECORD_BYTES,
                seed: number,
                ..config
            };
            CountingWriter::new(WritePath::SingleRecord, config, None)
        });
        self.singles.push_back(SingleRecordProducer {
            number,
            settings,
            key_hash,
            user,
            machine: machine.map_err(|error| error.to_failure())?,
            waiting: BTreeMap::new(),
            listed: Vec::new(),
        });
        Ok(self.singles.len() - 1)
    }

    fn step_single(&mut self, number: u64) -> bool {
        let mut singles = self.singles.iter();
        let Some(index) = singles.position(|single| single.number == number) else {
            return false;
        };

        let has_changed = self.singles[index].step(&mut self.results);
        if has_changed && self.singles[index].is_idle_without_id() {
            self.singles.remove(index);
            self.closed_clients.push(OwnClientId::Single(number));
        }
        has_changed
    }

    fn step_worker(&mut self, now: Time, number: u64) -> bool {
        let Some(plan) = self.workers.get_mut(&number) else {
            return false;
        };
        plan.wall_offset = self.wall_offset;
        let changed = plan.step(now);
        self.results.extend(plan.take_results());
        if plan.is_finished() {
            if self.finished.len() == MAX_FINISHED_SHOWN {
                self.finished.pop_front();
            }
            self.finished.push_back(plan.snapshot());
            self.workers.remove(&number);
            self.closed_clients.push(OwnClientId::Producer(number));
            return true;
        }
        changed
    }
}
