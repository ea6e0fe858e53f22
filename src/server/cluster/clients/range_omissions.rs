//! Resolves a range to offsets, and finds the records that were asked for but lie outside these offsets.

use klar_base::ids::Offset;
use klar_model::amounts::count;
use klar_model::{ExportEnd, ExportPlan, Failure, Isolation, OmissionReason, ReadOmission};

use super::driver::ClientDriver;
use super::topic_reader::{PartitionSpans, TopicRangeReader, find_spans, span_length};

/// The most offsets after the end of a time range that are searched for records of that time.
const MAX_CHECKED_OFFSETS: u64 = 50_000;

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
                let is_cut = pairs.any(|(span, log)| log.0 > Offset::ZERO && span.0 <= log.0);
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
        let pairs = spans.iter().zip(logs.values());
        let rest: PartitionSpans = pairs
            .map(|((partition, span), log)| (*partition, (span.0.max(span.1), log.1)))
            .collect();
        let offsets: u64 = rest.values().map(|span| span_length(span.0, span.1)).sum();

        // A damaged batch outside the range must not fail the read.
        if offsets <= MAX_CHECKED_OFFSETS
            && let Ok(late) = self.count_in_time_range(rest, until_ms).await
        {
            return ReadOmission::counted(OmissionReason::TimestampOrder, late, |records| {
                format!(
                    "Left out up to {records} of that time range, because a partition's range ends at its first later record."
                )
            });
        }

        let sentence = format!(
            "A partition's range ends at its first later record. The {} offsets after that were not searched for earlier timestamps.",
            count(offsets)
        );
        Some(ReadOmission::new(OmissionReason::TimestampOrder, sentence))
    }

    async fn count_in_time_range(
        &self,
        spans: PartitionSpans,
        until_ms: i64,
    ) -> Result<u64, Failure> {
        let times = match self.plan.from {
            ExportEnd::TimeMs(from_ms) => from_ms..until_ms,
            ExportEnd::Log | ExportEnd::Offset(_) => i64::MIN..until_ms,
        };
        let (driver, range) = ((self.new_driver)().await?, (&*self.plan.topic, spans));
        let mut source = TopicRangeReader::new(driver, self.client_id, range, self.isolation);

        let mut found = 0;
        while source.wait(|_| {}).await? {
            while let Some((_, record)) = source.next() {
                found += u64::from(record.timestamp_ms.is_some_and(|ms| times.contains(&ms)));
            }
        }
        Ok(found)
    }
}
