//! One of klar's own producers: it generates the records of its plan when they are due.

use std::collections::VecDeque;

use klar_base::ids::Time;
use klar_base::wall_clock::{WallOffset, WallTime};
use klar_client::{
    ClientConfig, ClientError, ClientMachine as _, ProducerConfig, ProducerRecord, RecordTemplate,
    SendError, TransactionPhase,
};
use klar_files::{FileRecord, RecordPreparer, TimeWarnings};
use klar_model::{
    Acks, CommandId, Failure, MAX_PRODUCER_RATE, PRODUCER_NAME_PREFIX, ProduceOne, ProducerPlan,
    ProducerSnapshot, WriteCounts, WriteTransaction,
};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use super::given::to_producer_record;
use super::templates::RecordTemplates;
use super::transactions::ProducerTransactions;
use super::{MAX_BACKLOG_MS, WRITE_TO};
use crate::clients::as_user::{ActingUser, explain_denial};
use crate::clients::counting_writer::{CountingWriter, WritePath, with_write_report};
use crate::command_result::CommandResult;

/// The minimum interval between steps that generate records.
const STEP_MS: i64 = 5;
/// The same for an unpaced plan whose producer has room. It only lets the other clients run.
const UNPACED_STEP_MS: i64 = 1;
const MAX_RECORDS_PER_STEP: u64 = 4_000;
/// The lowest rate, records per second.
const MIN_RATE: f64 = 0.1;
/// The maximum length of a given key or value that appears in snapshots.
const MAX_SHOWN_BYTES: usize = 1_024;
/// How long a closed producer waits for its transaction to end.
const CLOSE_TIMEOUT_MS: i64 = 60_000;

pub struct ProducerWorker {
    pub machine: CountingWriter,
    /// Set if the producer is transactional.
    pub transactions: Option<ProducerTransactions>,
    pub user: ActingUser,
    pub wall_offset: WallOffset,
    number: u64,
    plan: ProducerPlan,
    templates: RecordTemplates,
    preparer: RecordPreparer,
    /// Records to write instead of generating them from the templates.
    fixed_records: Option<VecDeque<ProducerRecord>>,
    random: SmallRng,
    /// When the record numbered `base` was due.
    began: Time,
    base: u64,
    /// The earliest time for the next step.
    next_step: Time,
    is_paused: bool,
    /// It waits while a record of its topic is held.
    pub is_held: bool,
    stopping: bool,
    /// When the producer was closed.
    closed: Option<Time>,
    /// The producer was dropped abruptly, as by `kill -9`.
    pub crashed: bool,
    /// The command that gave the records, and gets their counts.
    command: Option<CommandId>,
    sent: u64,
    /// The records that could not be encoded, or that the producer did not accept.
    unsendable: u64,
    last_error: Option<Failure>,
    latency_ms: f64,
}

impl ProducerWorker {
    /// Creates a running producer.
    ///
    /// # Errors
    /// The rate is out of range, a template is invalid, or the settings contradict each other.
    pub fn new(
        now: Time,
        number: u64,
        plan: ProducerPlan,
        links: ClientConfig,
    ) -> Result<ProducerWorker, Failure> {
        let path = if plan.is_unpaced() {
            WritePath::Unpaced
        } else {
            WritePath::Generated
        };
        ProducerWorker::with_writer(now, number, plan, links, path, None)
    }

    fn with_writer(
        now: Time,
        number: u64,
        plan: ProducerPlan,
        links: ClientConfig,
        path: WritePath,
        transaction: Option<(&str, i32)>,
    ) -> Result<ProducerWorker, Failure> {
        check_rate(plan.rate)?;
        let templates = RecordTemplates::parse(&plan)?;
        let seed = seed(now, number);
        let machine = ProducerConfig::new(links, &plan.settings).and_then(|config| {
            CountingWriter::new(path, ProducerConfig { seed, ..config }, transaction)
        });
        Ok(ProducerWorker {
            machine: machine.map_err(|error| error.to_failure())?,
            transactions: None,
            user: None,
            wall_offset: WallOffset::ZERO,
            number,
            plan,
            templates,
            preparer: RecordPreparer::raw(),
            fixed_records: None,
            random: SmallRng::seed_from_u64(seed),
            began: now,
            base: 0,
            next_step: now,
            is_paused: false,
            is_held: false,
            stopping: false,
            closed: None,
            crashed: false,
            command: None,
            sent: 0,
            unsendable: 0,
            last_error: None,
            latency_ms: 0.0,
        })
    }

    /// Creates a transactional producer.
    ///
    /// # Errors
    /// Same as [`ProducerWorker::new`]; also if acks is not all or the `transactional.id` is missing.
    pub fn transactional(
        now: Time,
        number: u64,
        mut plan: ProducerPlan,
        transaction: &WriteTransaction,
        links: ClientConfig,
        path: WritePath,
    ) -> Result<ProducerWorker, Failure> {
        // As in Kafka, transactions require idempotence.
        plan.settings.idempotence = true;
        let config = Some((transaction.id.as_str(), transaction.timeout_ms));
        Ok(ProducerWorker {
            transactions: Some(ProducerTransactions::new(transaction)),
            ..ProducerWorker::with_writer(now, number, plan, links, path, config)?
        })
    }

    /// Creates a producer that writes these records in one transaction, which completes the command.
    ///
    /// # Errors
    /// Same as [`ProducerWorker::transactional`]; also if there are no records.
    pub fn single_transaction(
        now: Time,
        number: u64,
        id: CommandId,
        records: Vec<ProduceOne>,
        transaction: &WriteTransaction,
        links: ClientConfig,
    ) -> Result<ProducerWorker, Failure> {
        let Some(first) = records.first() else {
            return Err(not_sent_failure("a transaction needs at least one record"));
        };
        let plan = ProducerPlan {
            name: transaction.id.clone(),
            topic: first.topic.clone(),
            key: first.key.as_deref().and_then(as_template),
            value: first.value.as_deref().and_then(as_template),
            headers: Vec::new(),
            settings: first.settings.clone(),
            rate: MAX_PRODUCER_RATE,
            count: Some(records.len() as u64),
        };
        Ok(ProducerWorker {
            transactions: Some(ProducerTransactions::single(now, id, transaction)),
            fixed_records: Some(records.into_iter().map(to_producer_record).collect()),
            command: Some(id),
            ..ProducerWorker::transactional(
                now,
                number,
                plan,
                transaction,
                links,
                WritePath::Transaction,
            )?
        })
    }

    /// Makes the producer pass its records through this.
    ///
    /// # Errors
    /// One of the given records is refused, or a choice of a placeholder is.
    pub fn with_preparer(mut self, preparer: RecordPreparer) -> Result<ProducerWorker, Failure> {
        if let Some(given) = self.fixed_records.take() {
            let prepared = given.into_iter().map(|record| prepare(&preparer, record));
            self.fixed_records = Some(prepared.collect::<Result<_, _>>()?);
        } else {
            let now = self.wall_offset.wall_time(self.began).as_time();
            preparer.check_templates(&self.plan, now, &mut TimeWarnings::default())?;
        }
        Ok(ProducerWorker { preparer, ..self })
    }

    pub fn topic(&self) -> &str {
        &self.plan.topic
    }

    /// The number in a name such as `Producer 2`, or else the id.
    pub fn shown_number(&self) -> u64 {
        let number = self.plan.name.strip_prefix(PRODUCER_NAME_PREFIX);
        number
            .and_then(|number| number.parse().ok())
            .unwrap_or(self.number)
    }

    pub fn set_paused(&mut self, now: Time, is_paused: bool) {
        self.is_paused = is_paused;
        self.restart_pace(now);
    }

    pub fn set_rate(&mut self, now: Time, rate: f64) -> Result<(), Failure> {
        check_rate(rate)?;
        self.plan.rate = rate;
        self.restart_pace(now);
        Ok(())
    }

    pub fn set_acks(&mut self, acks: Acks, idempotence: bool) -> Result<(), Failure> {
        self.take_deliveries();
        let changed = self.machine.set_acks(acks, idempotence);
        changed.map_err(|error| error.to_failure())?;

        self.plan.settings.acks = acks;
        self.plan.settings.idempotence = idempotence;
        Ok(())
    }

    fn is_generating(&self) -> bool {
        !self.stopping && !self.is_paused && !self.is_held
    }

    /// Stops generating records. Those already submitted are still delivered.
    pub fn stop(&mut self) {
        self.stopping = true;
        self.machine.flush();
    }

    /// Stops on request, and ends an open transaction.
    pub fn close(&mut self, now: Time) {
        self.stop();
        self.closed = Some(now);
        if let Some(transactions) = &mut self.transactions {
            transactions.close(now, &mut self.machine);
        }
    }

    pub fn is_finished(&self) -> bool {
        use TransactionPhase::{Over, Ready, Starting};
        let phase = self.machine.transaction_phase();
        let is_ended = phase.is_none_or(|phase| matches!(phase, Starting | Ready | Over));
        self.crashed || self.stopping && self.machine.is_idle() && is_ended
    }

    /// Handles deliveries and sends the records that are due. Returns whether the snapshot has changed.
    pub fn step(&mut self, now: Time) -> bool {
        let mut changed = self.take_deliveries();
        changed |= self.step_transactions(now);
        if self.is_generating() && now >= self.next_step {
            changed |= self.send_due(now);
        }
        changed
    }

    fn step_transactions(&mut self, now: Time) -> bool {
        let Some(transactions) = &mut self.transactions else {
            return false;
        };
        let changed = transactions.step(now, &mut self.machine, self.number);
        if let Some(error) = transactions.error() {
            self.last_error = Some(error.clone());
        }
        if self.machine.transaction_phase() == Some(TransactionPhase::Over) {
            self.stopping = true;
        }
        let is_late = |closed: Time| closed.plus_ms(CLOSE_TIMEOUT_MS) <= now;
        if self.closed.is_some_and(is_late) {
            self.crashed = true;
        }
        let is_written = self.stopping && self.machine.is_idle();
        if is_written
            && self
                .fixed_records
                .take_if(|given| given.is_empty())
                .is_some()
        {
            self.crashed = transactions.on_all_written(now, &mut self.machine, self.number);
            return true;
        }
        changed
    }

    pub fn next_wakeup(&self) -> Option<Time> {
        let made = self
            .is_generating()
            .then(|| self.next_step.max(self.due_time(self.sent)));
        let transactions = self
            .transactions
            .as_ref()
            .and_then(ProducerTransactions::next_wakeup);
        let machine = self.machine.next_wakeup();
        made.into_iter().chain(transactions).chain(machine).min()
    }

    pub fn snapshot(&self) -> ProducerSnapshot {
        let mut routes = self.machine.routes();
        if self.is_finished() {
            routes.partitions.clear();
        }

        ProducerSnapshot {
            subjects: self.preparer.subjects().cloned(),
            choice: self.preparer.choice().clone(),
            transactional: self
                .transactions
                .as_ref()
                .map(ProducerTransactions::snapshot),
            id: self.number,
            user: self.user.clone(),
            plan: self.plan.clone(),
            running: !self.is_finished(),
            is_paused: self.is_paused && !self.is_finished(),
            sent: self.sent,
            acked: self.machine.delivered(),
            failed: self.machine.failed() + self.unsendable,
            writes: Some(self.counts()),
            last_error: self
                .last_error
                .clone()
                .map(|failure| explain_denial(&self.user, WRITE_TO, failure)),
            producer_id: self.machine.producer_id(),
            latency_ms: self.latency_ms,
            routes,
        }
    }

    fn counts(&self) -> WriteCounts {
        let total = self.plan.count.unwrap_or(self.sent);
        if self.crashed {
            self.machine.final_counts(total)
        } else {
            self.machine.counts(total)
        }
    }

    /// The results of the commands that have waited for a transaction.
    pub fn take_results(&mut self) -> Vec<CommandResult> {
        let is_finished = self.is_finished();
        let Some(transactions) = &mut self.transactions else {
            return Vec::new();
        };
        if is_finished {
            transactions.cancel_command();
        }

        let results = std::mem::take(&mut transactions.results).into_iter();
        let explain = |CommandResult { id, result, .. }| {
            let result = result.map_err(|failure| explain_denial(&self.user, WRITE_TO, failure));
            if self.command != Some(id) {
                return CommandResult::new(id, result);
            }

            let counts = self.counts();
            let report = counts.failed_send_report(self.topic());
            let result = result.map_err(|failure| with_write_report(failure, report));
            CommandResult::new(id, result).with_writes(counts)
        };
        results.map(explain).collect()
    }

    fn take_deliveries(&mut self) -> bool {
        let mut any = false;
        while let Some(delivery) = self.machine.poll_delivery() {
            any = true;
            if let Some(transactions) = &mut self.transactions {
                transactions.on_delivery(&delivery.report);
            }
            match delivery.report.outcome {
                Ok(_) => self.latency_ms = delivery.report.latency_us as f64 / 1_000.0,
                // The abort was intended, so it is not reported as an error.
                Err(ClientError::Aborted) => {}
                Err(error) => self.last_error = Some(error.to_failure()),
            }
        }
        any
    }

    fn send_due(&mut self, now: Time) -> bool {
        self.next_step = now.plus_ms(STEP_MS);
        let due = self.due_count(now).saturating_sub(self.sent);
        let mut made = 0;
        while made < due.min(MAX_RECORDS_PER_STEP) && !self.stopping {
            if !self.send_one(now) {
                break;
            }
            made += 1;
            if self.plan.count == Some(self.sent) {
                self.stop();
                if let Some(transactions) = &mut self.transactions {
                    transactions.on_all_sent(now, &mut self.machine);
                }
            }
        }
        if made == MAX_RECORDS_PER_STEP && self.plan.is_unpaced() {
            self.next_step = now.plus_ms(UNPACED_STEP_MS);
        }
        self.limit_backlog(now);
        made > 0
    }

    /// Submits one record. Returns false if the producer cannot accept it now.
    fn send_one(&mut self, now: Time) -> bool {
        if let Some(transactions) = &mut self.transactions
            && !transactions.prepare_send(now, &mut self.machine)
        {
            return false;
        }
        if self.fixed_records.is_some() && !self.machine.has_room() {
            return false;
        }
        let given = self.fixed_records.as_mut().and_then(VecDeque::pop_front);
        let wall_time = self.wall_offset.wall_time(now);
        let record = given.map_or_else(|| self.make_record(wall_time), Ok);
        let record = record.map(|record| record.with_default_timestamp(wall_time));
        let failure = match record.map(|record| self.machine.send(now, record)) {
            Ok(Ok(_)) => None,
            Ok(Err(SendError::BufferFull)) => return false,
            Ok(Err(error)) => Some(not_sent_failure(&error.to_string())),
            Err(mismatch) => Some(mismatch),
        };
        self.sent += 1;
        if let Some(failure) = failure {
            // Given records are committed together or not at all.
            if let (Some(transactions), Some(_)) = (&mut self.transactions, self.command) {
                transactions.fail(now, &mut self.machine, failure.clone());
                self.stopping = true;
            }
            self.unsendable += 1;
            self.last_error = Some(failure);
        }
        true
    }

    fn make_record(&mut self, now: WallTime) -> Result<ProducerRecord, Failure> {
        let random = &mut self.random;
        let record = self
            .templates
            .record(&self.plan, random, self.sent, now.as_time());
        prepare(&self.preparer, record)
    }

    /// How many records are due by `now`. The first is due immediately.
    fn due_count(&self, now: Time) -> u64 {
        if self.plan.is_unpaced() {
            return self.sent + MAX_RECORDS_PER_STEP;
        }

        let seconds = now.since_us(self.began) as f64 / 1e6;
        self.base + (seconds * self.plan.rate) as u64 + 1
    }

    /// When the record with this number is due.
    fn due_time(&self, number: u64) -> Time {
        if self.plan.is_unpaced() {
            return self.began;
        }

        let seconds = number.saturating_sub(self.base) as f64 / self.plan.rate;
        // Rounded up: a wakeup just before the moment would find nothing due.
        Time(self.began.0 + (seconds * 1e6).ceil() as i64)
    }

    fn limit_backlog(&mut self, now: Time) {
        let allowed = self.plan.rate * MAX_BACKLOG_MS as f64 / 1e3;
        let backlog = self.due_count(now).saturating_sub(self.sent);
        if backlog as f64 > allowed.max(1.0) {
            self.restart_pace(now);
        }
    }

    pub fn restart_pace(&mut self, now: Time) {
        self.began = now;
        self.base = self.sent;
    }
}

fn prepare(preparer: &RecordPreparer, sent: ProducerRecord) -> Result<ProducerRecord, Failure> {
    let mut record = FileRecord {
        key: sent.key,
        value: sent.value,
        headers: sent.headers,
        partition: sent.partition,
        timestamp_ms: sent.timestamp_ms,
        ..FileRecord::default()
    };
    preparer.prepare(&mut record, &mut TimeWarnings::default())?;
    Ok(ProducerRecord {
        key: record.key,
        value: record.value,
        headers: record.headers,
        partition: record.partition,
        ..sent
    })
}

pub fn not_sent_failure(why: &str) -> Failure {
    Failure::new(
        "NOT_SENT",
        why.to_owned(),
        "Send a smaller record, or wait until earlier ones are acknowledged.",
    )
}

fn check_rate(rate: f64) -> Result<(), Failure> {
    if !(MIN_RATE..=MAX_PRODUCER_RATE).contains(&rate) {
        return Err(Failure::new(
            "RATE_OUT_OF_RANGE",
            format!("{rate} records per second"),
            format!("Choose between {MIN_RATE} and {MAX_PRODUCER_RATE}."),
        ));
    }
    Ok(())
}

/// Returns a given key or value as a template for display, if it is short text.
fn as_template(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    let is_shown = text.len() <= MAX_SHOWN_BYTES && RecordTemplate::parse(text).is_ok();
    is_shown.then(|| text.to_owned())
}

/// Derives a different random seed for each producer.
fn seed(now: Time, number: u64) -> u64 {
    number ^ now.0.unsigned_abs()
}

#[cfg(test)]
mod tests {
    use klar_model::ProducerSettings;

    use super::*;

    fn plan(rate: f64, count: Option<u64>) -> Result<ProducerWorker, Failure> {
        let plan = ProducerPlan {
            name: "test".into(),
            topic: "t".into(),
            key: Some("{n}".into()),
            value: None,
            headers: Vec::new(),
            settings: ProducerSettings::default(),
            rate,
            count,
        };
        ProducerWorker::new(Time(0), 1, plan, ClientConfig::new("127.0.0.1", 1, "test"))
    }

    #[test]
    fn records_are_made_at_the_rate() {
        let mut plan = plan(100.0, None).unwrap();
        for ms in 0..1_000 {
            plan.step(Time::from_ms(ms));
        }
        assert_eq!(plan.sent, 100);
    }

    #[test]
    fn a_slow_plan_sleeps_until_its_next_record() {
        let mut plan = plan(0.5, None).unwrap();
        plan.step(Time(0));
        assert_eq!(plan.sent, 1);
        assert_eq!(plan.due_time(plan.sent), Time::from_ms(2_000));
        plan.step(Time::from_ms(2_000));
        assert_eq!(plan.sent, 2);
    }

    #[test]
    fn producer_stops_at_its_count_and_a_stall_causes_no_burst() {
        let mut counted = plan(1_000.0, Some(3)).unwrap();
        counted.step(Time::from_ms(100));
        assert_eq!((counted.sent, counted.stopping), (3, true));
        let mut stalled = plan(10_000.0, None).unwrap();
        stalled.step(Time::from_ms(60_000));
        assert_eq!(stalled.sent, MAX_RECORDS_PER_STEP);
        stalled.step(Time::from_ms(60_005));
        assert!(stalled.sent < MAX_RECORDS_PER_STEP + 100);
    }

    #[test]
    fn an_unpaced_count_is_not_held_to_the_highest_rate() {
        let mut unpaced = plan(MAX_PRODUCER_RATE, Some(10_000)).unwrap();
        let mut endless = plan(MAX_PRODUCER_RATE, None).unwrap();
        for ms in 0..3 {
            unpaced.step(Time::from_ms(ms));
            endless.step(Time::from_ms(ms));
        }
        assert_eq!((unpaced.sent, unpaced.stopping), (10_000, true));
        assert_eq!(endless.sent, 1);
    }

    #[test]
    fn impossible_plans_are_refused() {
        assert_eq!(plan(0.0, None).err().unwrap().name, "RATE_OUT_OF_RANGE");
        assert_eq!(
            plan(f64::NAN, None).err().unwrap().name,
            "RATE_OUT_OF_RANGE"
        );
    }
}
