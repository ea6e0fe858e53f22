//! The writer through which every record goes that klar writes for a user. It owns the producer, and decides for each
//! record whether it is written, not written or of unknown outcome.
//!
//! A record is unknown from its first attempt until a response settles it. A refusal does not settle a record whose
//! earlier attempt had no clear response, and nothing settles one that was sent with acks=0. In a transaction, the
//! commit or abort decides.

use std::borrow::Borrow;
use std::ops::Deref;

use klar_base::ids::{KeyHash, Offset, PartitionIndex, Time};
use klar_client::{
    AttemptControl, ClientError, ClientMachine, CompressionCodec, DeliveryReport,
    InvalidTransactionState, Producer, ProducerConfig, ProducerRecord, SendError, SendId,
    SequenceStamp, TransactionEvent, TransactionPhase,
};
use klar_model::{Acks, Failure, WriteCounts, WriteOutcome};

/// The ways in which klar writes for a user. The test of writes under faults has rows for each of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritePath {
    /// One record for each command.
    SingleRecord,
    /// Given records in one transaction.
    Transaction,
    /// Records from templates, at a rate.
    Generated,
    /// A number of records from templates, without a rate or a transaction.
    Unpaced,
    /// The records of a file, or piped lines.
    Import,
    Resend,
    Copy,
    StartFile,
}

impl WritePath {
    /// Given records create a missing topic, as they do with Kafka's console producer.
    fn creates_topics(self) -> bool {
        match self {
            WritePath::SingleRecord
            | WritePath::Transaction
            | WritePath::Unpaced
            | WritePath::Import => true,
            WritePath::Generated | WritePath::Resend | WritePath::Copy | WritePath::StartFile => {
                false
            }
        }
    }
}

/// A batch's delivery report, and what it means for its records.
pub struct CountedDelivery {
    pub report: DeliveryReport,
    pub outcome: WriteOutcome,
    pub counts: WriteCounts,
}

/// A producer that counts outcomes. It dereferences to the producer only for reading, so no report can be taken uncounted.
pub struct CountingWriter {
    producer: Producer,
    acks: Acks,
    /// Whether every attempt of the unsettled batches was idempotent.
    is_idempotent: bool,
    /// The records whose outcome is final. `not_written` is derived from the caller's total instead.
    settled: WriteCounts,
    /// The acknowledged records of the current transaction.
    uncommitted: u64,
    /// The records whose delivery reports were good and bad, whatever became of their transactions.
    delivered: u64,
    failed: u64,
}

impl CountingWriter {
    /// `transaction` is the transactional id with the timeout in milliseconds.
    ///
    /// # Errors
    /// The settings do not allow transactions.
    pub fn new(
        path: WritePath,
        mut config: ProducerConfig,
        transaction: Option<(&str, i32)>,
    ) -> Result<CountingWriter, ClientError> {
        config.links.create_topics = path.creates_topics();
        Ok(CountingWriter {
            acks: config.acks,
            is_idempotent: config.idempotence,
            producer: match transaction {
                Some((id, timeout_ms)) => Producer::transactional(config, id, timeout_ms)?,
                None => Producer::new(config),
            },
            settled: WriteCounts::default(),
            uncommitted: 0,
            delivered: 0,
            failed: 0,
        })
    }

    /// Changes the settings of the next requests. Take all delivery reports first.
    ///
    /// # Errors
    /// The settings contradict each other, or do not allow its transactions.
    pub fn set_acks(&mut self, acks: Acks, idempotence: bool) -> Result<(), ClientError> {
        self.producer.set_acks(acks, idempotence)?;
        self.acks = acks;
        self.is_idempotent &= idempotence;
        Ok(())
    }

    /// Takes the next delivery report, and counts its records.
    pub fn poll_delivery(&mut self) -> Option<CountedDelivery> {
        if !self.is_idempotent && self.producer.is_idempotent() {
            self.is_idempotent = self.producer.unsettled_batches().next().is_none();
        }

        let (report, unknown_attempts) = self.producer.poll_delivery_with_uncertainty()?;
        let records = report.records.len() as u64;
        let is_delivered = report.outcome.is_ok();
        let is_transactional = self.producer.transaction_phase().is_some();
        // A request that was in flight when acks became 0 is still acknowledged.
        let is_unacknowledged = self.acks == Acks::None
            && matches!(report.outcome, Ok(offset) if offset == Offset::NONE);
        let outcome = match report.outcome {
            Ok(_) if is_transactional || is_unacknowledged => WriteOutcome::Unknown,
            Ok(_) => WriteOutcome::Written,
            // A transaction with a failed record cannot commit.
            Err(_) if is_transactional || unknown_attempts == 0 => WriteOutcome::NotWritten,
            Err(_) => WriteOutcome::Unknown,
        };

        let mut counts =
            self.batch_counts(outcome, records, unknown_attempts + u32::from(is_delivered));
        if !is_delivered {
            self.failed += records;
        } else {
            self.delivered += records;
            counts.unacknowledged = if is_unacknowledged { records } else { 0 };
        }
        if is_delivered && is_transactional {
            self.uncommitted += records;
        } else {
            self.settled += counts;
        }
        Some(CountedDelivery {
            report,
            outcome,
            counts,
        })
    }

    /// Takes the next transaction event. Take all delivery reports first.
    pub fn poll_transaction(&mut self) -> Option<TransactionEvent> {
        let event = self.producer.poll_transaction()?;
        let outcome = match event {
            TransactionEvent::Ready | TransactionEvent::Failed(_) => return Some(event),
            TransactionEvent::Committed => WriteOutcome::Written,
            TransactionEvent::Over {
                may_be_committed: true,
                ..
            } => WriteOutcome::Unknown,
            TransactionEvent::Aborted | TransactionEvent::Over { .. } => WriteOutcome::NotWritten,
        };
        self.settled += WriteCounts::of(outcome, std::mem::take(&mut self.uncommitted));
        Some(event)
    }

    /// Cancels a record with the rest of its batch. Returns their counts, and the partition that may have them.
    pub fn cancel(
        &mut self,
        now: Time,
        id: SendId,
    ) -> Option<(WriteCounts, Option<PartitionIndex>)> {
        let cancelled = self.producer.cancel(now, id)?;
        let outcome = match cancelled.unknown_attempts {
            0 => WriteOutcome::NotWritten,
            _ => WriteOutcome::Unknown,
        };
        let records = cancelled.records.len() as u64;
        let counts = self.batch_counts(outcome, records, cancelled.unknown_attempts);
        self.settled += counts;
        Some((counts, cancelled.uncertain_partition))
    }

    /// The counts at this moment, of the `total` records that the caller is to write.
    pub fn counts(&self, total: u64) -> WriteCounts {
        use TransactionPhase::{Aborting, Failed, Over};
        let is_lost = matches!(self.transaction_phase(), Some(Failed | Aborting | Over));
        self.count(total, !is_lost)
    }

    /// The counts if the writer is dropped at this moment, so that nobody commits its open transaction.
    pub fn final_counts(&self, total: u64) -> WriteCounts {
        match self.transaction_phase() {
            Some(TransactionPhase::Open) => self.count(total, false),
            _ => self.counts(total),
        }
    }

    /// The records that were acknowledged, or sent with acks=0.
    pub fn delivered(&self) -> u64 {
        self.delivered
    }

    /// The records whose delivery has failed. Some may be in the log.
    pub fn failed(&self) -> u64 {
        self.failed
    }

    fn count(&self, total: u64, includes_unsettled: bool) -> WriteCounts {
        let mut counts = self.settled;
        if includes_unsettled {
            counts.unknown += self.uncommitted;
            for (records, attempts) in self.producer.unsettled_batches() {
                counts += self.batch_counts(WriteOutcome::Unknown, records as u64, attempts);
            }
        }

        counts.not_written = total.saturating_sub(counts.written + counts.unknown);
        counts
    }

    /// `attempts` are those that may have stored the batch. With idempotence, at most one of them has.
    fn batch_counts(&self, outcome: WriteOutcome, records: u64, attempts: u32) -> WriteCounts {
        let mut counts = WriteCounts::of(outcome, records);
        if !self.is_idempotent {
            counts.repeated_sends = records * u64::from(attempts.saturating_sub(1));
        }
        counts
    }
}

impl Deref for CountingWriter {
    type Target = Producer;

    fn deref(&self) -> &Producer {
        &self.producer
    }
}

/// These methods of the producer yield no outcomes.
impl CountingWriter {
    pub fn as_machine(&mut self) -> &mut (impl ClientMachine + use<>) {
        &mut self.producer
    }

    pub fn send(
        &mut self,
        now: Time,
        record: impl Borrow<ProducerRecord>,
    ) -> Result<SendId, SendError> {
        self.producer.send(now, record)
    }

    pub fn send_stamped(
        &mut self,
        now: Time,
        target: (&str, PartitionIndex),
        stamp: SequenceStamp,
        codec: CompressionCodec,
        records: &[ProducerRecord],
    ) {
        self.producer
            .send_stamped(now, target, stamp, codec, records);
    }

    pub fn control_attempts(&mut self, now: Time, control: AttemptControl) {
        self.producer.control_attempts(now, control);
    }

    pub fn flush(&mut self) {
        self.producer.flush();
    }

    pub fn abandon(&mut self) {
        self.producer.abandon();
    }

    pub fn begin(&mut self) -> Result<(), InvalidTransactionState> {
        self.producer.begin()
    }

    pub fn commit(&mut self) -> Result<(), InvalidTransactionState> {
        self.producer.commit()
    }

    pub fn abort(&mut self) -> Result<(), InvalidTransactionState> {
        self.producer.abort()
    }

    pub fn invalidate_metadata(&mut self, topic: &str) {
        self.producer.invalidate_metadata(topic);
    }

    pub fn set_key_hash(&mut self, hash: KeyHash) {
        self.producer.set_key_hash(hash);
    }

    pub fn set_request_timeout(&mut self, timeout_ms: i64) {
        self.producer.set_request_timeout(timeout_ms);
    }

    pub fn enable_fencing_check(&mut self) {
        self.producer.enable_fencing_check();
    }
}

/// Adds the counts and the advice for resuming to a failure. They take the place of `what_to_do`, whose remedy moves to
/// the cause, so that a caller that writes in several commands can replace them with its own.
pub fn with_write_report(failure: Failure, report: String) -> Failure {
    Failure {
        what: failure.sentence(),
        what_to_do: report,
        ..failure
    }
}
