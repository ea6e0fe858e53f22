//! The second pass of a resend: it writes the checked records in rounds, and accounts for them if it is interrupted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use klar_base::ids::{Offset, PartitionIndex};
use klar_client::{ClientError, ProducerRecord, record_bytes};
use klar_files::FileRecord;
use klar_model::amounts::{count, pluralize};
use klar_model::{Compression, Failure, NamedPartition, ResendPreview, ResendSpans};
use klar_protocol::ErrorCode;
use tokio::time::timeout;

use super::CLIENT_ID;
use super::checking::{CheckedResend, ResendState, fingerprint};
use super::targets::REQUEST_TIMEOUT;
use crate::clients::{StampedBatchWriter, TopicRangeReader};
use crate::jobs::JobContext;
use crate::jobs::transfers::{PROGRESS_INTERVAL, ProgressReporter};
use crate::link::TransferProgress;

/// How long a cancelled resend waits for the responses to its last round.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// A round of small records takes far more memory than its size.
const MAX_ROUND_RECORDS: usize = 20_000;

#[derive(Default)]
struct ResendBatch {
    records: Vec<ProducerRecord>,
    /// Each record's source partition, and its index among that partition's checked records.
    sources: Vec<(PartitionIndex, usize)>,
    bytes: usize,
}

pub struct RecordResender<'a> {
    checked: CheckedResend<'a>,
    writer: StampedBatchWriter,
    round: BTreeMap<NamedPartition, ResendBatch>,
    round_bytes: usize,
    round_records: usize,
    in_flight: BTreeMap<NamedPartition, ResendBatch>,
    /// The number of acknowledged records in each target.
    written: BTreeMap<NamedPartition, u64>,
}

impl<'a> RecordResender<'a> {
    pub async fn new(
        context: &JobContext,
        mut checked: CheckedResend<'a>,
    ) -> Result<Self, Failure> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let is_retriable = |error: &ClientError| error.code().is_some_and(|code| code.retriable());
        let identity = loop {
            match checked.router.admin.init_producer_id().await {
                Err(error) if is_retriable(&error) && Instant::now() < deadline => {}
                result => break result.map_err(|error| error.to_failure())?,
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        };

        // Some services refuse compressed batches, so only a record that does not fit otherwise is compressed.
        let driver = context.driver().await?.in_cluster_time();
        Ok(RecordResender {
            checked,
            writer: StampedBatchWriter::new(driver, CLIENT_ID, identity, Some(Compression::None)),
            round: BTreeMap::new(),
            round_bytes: 0,
            round_records: 0,
            in_flight: BTreeMap::new(),
            written: BTreeMap::new(),
        })
    }

    /// If this fails or is dropped, [`RecordResender::stop`] reports how far it got.
    pub async fn run(
        &mut self,
        context: &JobContext,
        reporter: &mut ProgressReporter<'_>,
    ) -> Result<ResendPreview, Failure> {
        let (request, spans) = (self.checked.router.request, &self.checked.preview.spans);
        let range = (&*request.source.topic, spans.iter().copied().collect());
        let driver = context.driver().await?.in_cluster_time();
        let mut source = TopicRangeReader::new(driver, CLIENT_ID, range, request.isolation);

        // The index of each partition's next checked record.
        let mut positions = BTreeMap::<PartitionIndex, usize>::new();
        while source.wait(|_| reporter.update(self.progress())).await? {
            while let Some((offset, record)) = source.next() {
                let partition = record.partition.unwrap_or_default();
                let index = positions.entry(partition).or_default();
                let next = self.checked.records[&partition].get(*index);
                if next.is_some_and(|next| next.offset <= offset) {
                    self.add(*index, offset, record, reporter).await?;
                    *index += 1;
                }
            }
        }
        self.send_round(reporter).await?;

        for (partition, records) in &self.checked.records {
            if let Some(missing) = records.get(positions.remove(partition).unwrap_or(0)) {
                return Err(self.changed_failure(*partition, missing.offset));
            }
        }
        Ok(self.checked.preview.clone())
    }

    async fn add(
        &mut self,
        index: usize,
        offset: Offset,
        record: FileRecord,
        reporter: &mut ProgressReporter<'_>,
    ) -> Result<(), Failure> {
        let source = record.partition.unwrap_or_default();
        let routed = self.checked.router.route(offset, record).await;
        let expected = &self.checked.records[&source][index];
        let is_expected =
            |record: &_| (offset, fingerprint(record)) == (expected.offset, expected.fingerprint);
        let record = match routed {
            Ok((record, _)) if is_expected(&record) => record,
            _ => return Err(self.changed_failure(source, expected.offset)),
        };

        let target = (record.topic.clone(), record.partition.unwrap_or_default());
        let limit = self.checked.router.topics[&record.topic].limit;
        let bytes = record_bytes(&record);
        let filled = self.round.get(&target).map_or(0, |batch| batch.bytes);
        if limit.is_full(bytes, filled, self.round_bytes) || self.round_records == MAX_ROUND_RECORDS
        {
            self.send_round(reporter).await?;
        }

        self.round_bytes += bytes;
        self.round_records += 1;
        let batch = self.round.entry(target).or_default();
        batch.bytes += bytes;
        batch.sources.push((source, index));
        // With its old timestamp, retention could delete the record before it is read.
        let now = klar_runtime::wall_time();
        batch.records.push(record.with_default_timestamp(now));
        Ok(())
    }

    async fn send_round(&mut self, reporter: &mut ProgressReporter<'_>) -> Result<(), Failure> {
        (self.round_bytes, self.round_records) = (0, 0);
        for (target, batch) in std::mem::take(&mut self.round) {
            let limit = self.checked.router.topics[&target.0].limit;
            let written = self.written.get(&target).copied().unwrap_or(0);
            self.writer
                .send((&target.0, target.1), limit, written, &batch.records);
            self.set_state(&batch, ResendState::Unacknowledged);
            self.in_flight.insert(target, batch);
        }
        self.await_round(reporter).await
    }

    /// Waits for every batch, also after one has failed, so that as few as possible are in doubt.
    async fn await_round(&mut self, reporter: &mut ProgressReporter<'_>) -> Result<(), Failure> {
        let mut result = Ok(());
        while !self.in_flight.is_empty() {
            reporter.update(self.progress());
            let delivery = timeout(PROGRESS_INTERVAL, self.writer.next_delivery());
            let Ok(delivery) = delivery.await else {
                continue;
            };

            let target = (delivery.topic, delivery.partition.unwrap_or_default());
            let batch = self.in_flight.remove(&target).unwrap_or_default();
            let Err(error) = delivery.outcome else {
                self.set_state(&batch, ResendState::Sent);
                *self.written.entry(target).or_default() += batch.records.len() as u64;
                continue;
            };

            // A broker that fails unexpectedly may have appended the batch first.
            let is_refused = error
                .code()
                .is_some_and(|code| code != ErrorCode::UnknownServerError);
            if is_refused && !self.writer.has_uncertain_failure() {
                self.set_state(&batch, ResendState::Unsent);
            }
            result = result.and(Err(Failure {
                what: format!("writing to {}-{}: {error}", target.0, target.1),
                ..error.to_failure()
            }));
        }

        reporter.update(self.progress());
        result
    }

    fn set_state(&mut self, batch: &ResendBatch, state: ResendState) {
        for (partition, index) in &batch.sources {
            self.checked.records.entry(*partition).or_default()[*index].state = state;
        }
    }

    fn progress(&self) -> TransferProgress {
        let records = self.written.values().sum();
        TransferProgress {
            records,
            done: records,
            total: self.checked.preview.records,
        }
    }

    fn changed_failure(&self, partition: PartitionIndex, offset: Offset) -> Failure {
        let topic = &self.checked.router.request.source.topic;
        let what = format!(
            "{topic}-{partition}, offset {offset} was deleted or replaced after it was checked"
        );
        Failure::new("RECORDS_CHANGED", what, "")
    }

    /// Returns what was sent and how to continue, with the offsets that remain. `None` if nothing can have been written.
    pub async fn stop(
        &mut self,
        reporter: &mut ProgressReporter<'_>,
    ) -> Option<(String, ResendSpans)> {
        // The records' states have the outcome.
        let _ = timeout(DRAIN_TIMEOUT, self.await_round(reporter)).await;

        let (mut rest, mut uncertain, mut repeated) = (ResendSpans::new(), 0, 0);
        for (partition, (_, end)) in &self.checked.preview.spans {
            let records = self.checked.records[partition].iter();
            let mut remaining = records
                .skip_while(|record| record.state == ResendState::Sent)
                .peekable();
            rest.extend(
                remaining
                    .peek()
                    .map(|next| (*partition, (next.offset, *end))),
            );
            for record in remaining {
                uncertain += u64::from(record.state == ResendState::Unacknowledged);
                repeated += u64::from(record.state == ResendState::Sent);
            }
        }

        let TransferProgress { records, total, .. } = self.progress();
        let mut text = format!("Sent {} of {}", count(records), pluralize(total, "record"));
        if uncertain > 0 {
            text += &format!("; {} more may have been written", count(uncertain));
        }
        if !rest.is_empty() {
            let span =
                |(partition, (from, until)): &(_, (_, _))| format!("{partition}:{from}-{until}");
            let offsets = Vec::from_iter(rest.iter().map(span)).join(",");
            text += &format!(". Repeat the resend with --offsets {offsets}");
            // These offsets may enclose older records, which the original number would include now.
            if self.checked.router.request.last.is_some() {
                text += &format!(" and --last {}", total - records + repeated);
            }
            text += " to send the rest";
        }
        if uncertain + repeated > 0 {
            let twice = pluralize(uncertain + repeated, "record");
            text += &format!(", which writes up to {twice} a second time");
        }
        (records + uncertain > 0).then_some((text, rest))
    }
}
