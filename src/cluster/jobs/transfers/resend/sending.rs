//! The second pass of a resend: it writes the checked records in rounds, and accounts for them if it is interrupted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use klar_base::ids::{Offset, PartitionIndex, Time};
use klar_client::{ClientError, ProducerRecord, record_bytes};
use klar_files::FileRecord;
use klar_files::import::AlreadySent;
use klar_model::{
    Compression, Failure, NamedPartition, ResendPreview, ResendSpans, WriteCounts, WriteOutcome,
};
use tokio::time::timeout;

use super::CLIENT_ID;
use super::checking::{CheckedRecord, CheckedResend, fingerprint};
use super::targets::REQUEST_TIMEOUT;
use crate::clients::{StampedBatchWriter, TopicRangeReader, WritePath};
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
            writer: StampedBatchWriter::new(
                driver,
                (WritePath::Resend, CLIENT_ID),
                identity,
                Some(Compression::None),
            ),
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

        // For each partition, the index of the first checked record that this pass has not dealt with.
        let mut positions = BTreeMap::<PartitionIndex, usize>::new();
        while source.wait(|_| reporter.update(self.progress())).await? {
            while let Some((offset, record)) = source.next() {
                let partition = record.partition.unwrap_or_default();
                let index = positions.entry(partition).or_default();
                let records = &self.checked.records[&partition];
                *index = next_unwritten(records, *index);

                if records
                    .get(*index)
                    .is_some_and(|next| next.offset <= offset)
                {
                    self.add(*index, offset, record, reporter).await?;
                    *index += 1;
                }
            }
        }
        self.send_round(reporter).await?;

        for (partition, records) in &self.checked.records {
            let position = positions.remove(partition).unwrap_or(0);
            if let Some(missing) = records.get(next_unwritten(records, position)) {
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
            let codecs = &self.checked.router.source_codecs;
            self.writer.send(
                (&target.0, target.1),
                limit,
                codecs,
                written,
                &batch.records,
            );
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

            let report = delivery.report;
            let target = (report.topic, report.partition.unwrap_or_default());
            let batch = self.in_flight.remove(&target).unwrap_or_default();
            if delivery.outcome == WriteOutcome::Written {
                self.mark_written(&batch);
                *self.written.entry(target.clone()).or_default() += delivery.counts.written;
            }

            let Err(error) = report.outcome else {
                continue;
            };
            result = result.and(Err(Failure {
                what: format!("writing to {}-{}: {error}", target.0, target.1),
                ..error.to_failure()
            }));
        }

        reporter.update(self.progress());
        result
    }

    fn mark_written(&mut self, batch: &ResendBatch) {
        for (partition, index) in &batch.sources {
            self.checked.records.entry(*partition).or_default()[*index].is_written = true;
        }
    }

    pub fn counts(&self) -> WriteCounts {
        self.writer.counts(self.checked.preview.records)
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

    /// Waits briefly for the last round. Returns the offsets that remain, and those among them to pass over. Both are
    /// empty if the resend can be repeated as it is.
    pub async fn stop(&mut self, reporter: &mut ProgressReporter<'_>) -> (ResendSpans, String) {
        // The writer has the outcome.
        let _ = timeout(DRAIN_TIMEOUT, self.await_round(reporter)).await;

        let mut rest = ResendSpans::new();
        let mut already_sent = Vec::new();
        let counts = self.counts();
        if counts.written + counts.unknown + self.checked.preview.already_sent == 0 {
            return (rest, String::new());
        }

        // Among fewer offsets, `--last` would reach records that were too old for it.
        let passes_over_unselected = self.checked.router.request.last.is_some();

        for (partition, (_, end)) in &self.checked.preview.spans {
            let records = &self.checked.records[partition];
            let records = &records[next_unwritten(records, 0)..];
            rest.extend(
                records
                    .first()
                    .map(|next| (*partition, (next.offset, *end))),
            );

            // One target may have acknowledged records behind those that another has not.
            // Each run is an unwritten record with the written ones that follow it.
            let mut runs = records.chunk_by(|_, next| next.is_written).peekable();
            while let Some(run) = runs.next() {
                if run.len() > 1 || passes_over_unselected {
                    let from = run[0].offset + 1;
                    let until = runs.peek().map_or(*end, |next| next[0].offset);
                    let span = from.0.cast_unsigned()..until.0.cast_unsigned();
                    already_sent.push((Some(*partition), span));
                }
            }
        }
        (rest, AlreadySent::from_iter(already_sent).store())
    }

    /// The options that continue the resend, for the offsets from [`RecordResender::stop`].
    pub fn advice(&self, rest: &ResendSpans, already_sent: &str) -> String {
        if rest.is_empty() {
            return String::new();
        }

        let offsets = spans_text(rest);
        let mut advice = format!(" Send the rest (repeat the resend with --offsets {offsets}");
        if !already_sent.is_empty() {
            advice += &format!(" {}", AlreadySent::option(already_sent));
        }

        // A relative time would select other records by then.
        let times = self.checked.router.request.source.times();
        for (option, ms) in [("from", times.from_ms), ("until", times.until_ms)] {
            if let Some(ms) = ms {
                advice += &format!(" --{option}-time {}", Time::from_ms(ms).iso());
            }
        }

        advice + ")" + &self.counts().repeats_clause()
    }
}

/// The first index from `from` on whose record is not written. The written ones need not be in the source any more.
fn next_unwritten(records: &[CheckedRecord], from: usize) -> usize {
    let written = records[from..]
        .iter()
        .take_while(|record| record.is_written);
    from + written.count()
}

fn spans_text(spans: &ResendSpans) -> String {
    let texts = spans
        .iter()
        .map(|(partition, (from, until))| format!("{partition}:{from}-{until}"));
    Vec::from_iter(texts).join(",")
}
