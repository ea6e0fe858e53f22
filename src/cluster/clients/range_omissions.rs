//! Resolves a range to offsets, and finds the records that were asked for but lie outside these offsets.

use std::ops::Range;
use std::time::Duration;

use klar_base::ids::Offset;
use klar_client::{Consumer, ConsumerConfig};
use klar_model::{ExportEnd, ExportPlan, Failure, Isolation, OmissionReason, ReadOmission};

use super::driver::ClientDriver;
use super::range_reader::{RangeEvent, RangeReader};
use super::topic_reader::{PartitionSpans, find_spans, span_length};

/// The most offsets of a partition that are searched for records of a time range, after its end.
const MAX_CHECKED_OFFSETS: i64 = 1_000;
/// That search ends with the chunk that reaches this size, all partitions together.
const MAX_CHECKED_BYTES: u64 = 16 << 20;
/// It also ends if its partitions cannot be read.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks up offsets in the topic or the partition of a plan.
pub struct RangeLookups<'a, D> {
    /// A driver serves one client, and every lookup has its own.
    pub new_driver: D,
    pub client_id: &'a str,
    pub plan: &'a ExportPlan,
    pub isolation: Isolation,
}

impl<D: AsyncFn() -> Result<ClientDriver, Failure>> RangeLookups<'_, D> {
    pub async fn spans(
        &self,
        [from, until]: [ExportEnd; 2],
        isolation: Isolation,
    ) -> Result<PartitionSpans, Failure> {
        let plan = ExportPlan {
            from,
            until,
            ..self.plan.clone()
        };
        let mut driver = (self.new_driver)().await?;
        find_spans(&mut driver, self.client_id, &plan, isolation).await
    }

    /// The offsets of the plan's range, and what they leave out of it.
    pub async fn resolve(&self) -> Result<(PartitionSpans, Vec<ReadOmission>), Failure> {
        let (range, mut left_out) = ([self.plan.from, self.plan.until], Vec::new());

        // High watermarks first: a last stable offset that is still below them proves an open transaction.
        let mut spans = self.spans(range, Isolation::ReadUncommitted).await?;
        if self.isolation == Isolation::ReadCommitted {
            let committed = self.spans(range, self.isolation).await?;
            let pairs = spans.values().zip(committed.values());
            let held_back = pairs.map(|(all, stable)| span_length(stable.1.max(all.0), all.1));
            left_out.extend(ReadOmission::behind_open_transaction(held_back.sum()));
            spans = committed;
        }

        if !matches!(
            range,
            [ExportEnd::Log, ExportEnd::Log | ExportEnd::Offset(_)]
        ) {
            let logs = self.spans([ExportEnd::Log; 2], self.isolation).await?;
            left_out.extend(self.deleted_start(&spans, &logs));
            left_out.extend(self.late_records(&spans, &logs).await);
        }
        Ok((spans, left_out))
    }

    /// Reports a range that begins before the log does.
    fn deleted_start(&self, spans: &PartitionSpans, logs: &PartitionSpans) -> Option<ReadOmission> {
        match self.plan.from {
            ExportEnd::Log => None,
            ExportEnd::Offset(from) => {
                let pairs = spans.values().zip(logs.values());
                let from = from.max(Offset::ZERO);
                let deleted = pairs.map(|(span, log)| span_length(from, log.0.min(span.1)));
                ReadOmission::deleted(deleted.sum())
            }
            ExportEnd::TimeMs(_) => {
                let mut pairs = spans.values().zip(logs.values());
                // In an empty log, the lookup finds the log start for every time.
                let is_cut = pairs
                    .any(|(span, log)| Offset::ZERO < log.0 && log.0 < log.1 && span.0 <= log.0);
                let sentence = "Records at the start of that time range may have been deleted.";
                is_cut.then(|| ReadOmission::new(OmissionReason::Deleted, sentence.into()))
            }
        }
    }

    /// A partition's range ends at its first record of the end time. No index finds earlier times after that.
    async fn late_records(
        &self,
        spans: &PartitionSpans,
        logs: &PartitionSpans,
    ) -> Option<ReadOmission> {
        let ExportEnd::TimeMs(until_ms) = self.plan.until else {
            return None;
        };
        let times = match self.plan.from {
            ExportEnd::TimeMs(from_ms) => from_ms..until_ms,
            ExportEnd::Log | ExportEnd::Offset(_) => i64::MIN..until_ms,
        };

        let mut driver = (self.new_driver)().await.ok()?;
        let consumer = Consumer::new(ConsumerConfig::new(driver.client_config(self.client_id)));
        let mut reader = RangeReader::new(consumer.with_isolation(self.isolation));
        for ((partition, span), log) in spans.iter().zip(logs.values()) {
            let start = span.0.max(span.1);
            let end = Offset(start.0.saturating_add(MAX_CHECKED_OFFSETS)).min(log.1);
            reader.read(
                driver.now(),
                (self.plan.topic.clone(), *partition),
                start..end,
            );
        }

        let mut found = 0;
        let search = count_in_time_range(&mut reader, &mut driver, times, &mut found);
        _ = tokio::time::timeout(CHECK_TIMEOUT, search).await;
        ReadOmission::counted(OmissionReason::TimestampOrder, found, |records| {
            format!(
                "Left out at least {records} of that time range, because a partition's range ends at its first later record."
            )
        })
    }
}

/// Stops at the first error, because a damaged batch outside the range must not fail the read.
async fn count_in_time_range(
    reader: &mut RangeReader,
    driver: &mut ClientDriver,
    times: Range<i64>,
    found: &mut u64,
) {
    let mut bytes = 0;
    while bytes < MAX_CHECKED_BYTES
        && !reader.is_idle()
        && let RangeEvent::Chunk(chunk) = reader.next_event(driver).await
    {
        let Some(mut fetched) = chunk.records else {
            continue;
        };

        let mut decoded = 0;
        let visited = fetched.visit_next(MAX_CHECKED_BYTES - bytes, |record| {
            decoded += record.bytes as u64;
            *found += u64::from(record.timestamp_ms >= 0 && times.contains(&record.timestamp_ms));
        });
        if visited.is_err() {
            return;
        }
        bytes += decoded.max(fetched.batches.len() as u64);
    }
}
