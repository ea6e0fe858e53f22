//! A fetched chunk of a partition's log: whole batches, not yet decoded.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{Offset, PartitionIndex};
use klar_protocol::records::aborted::{AbortedBatchFilter, FetchedAbortedTxn};
use klar_protocol::records::{BatchError, MAX_DECOMPRESSED_BYTES, RecordView, batches};

/// Fetched batches of one partition. They may begin before the requested offset.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchedRecords {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The requested offset.
    pub from: Offset,
    /// The offset to continue from.
    pub next: Offset,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub batches: Bytes,
    /// The aborted transactions to filter out; empty with read_uncommitted.
    pub(super) aborted: Arc<[FetchedAbortedTxn]>,
}

/// How many records [`FetchedRecords::visit`] saw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VisitCounts {
    pub records: u64,
    /// Records of control batches, which are not shown to the visitor.
    pub control: u64,
}

impl FetchedRecords {
    /// Splits off the first `max` records, counting control records. Returns them with an upper bound of their number.
    /// The remainder is empty when `from` has reached `next`.
    pub fn split_off_first(&mut self, max: usize) -> (FetchedRecords, usize) {
        let (end, records) = self.end_of(max);
        let first = FetchedRecords {
            next: end,
            ..self.clone()
        };
        self.from = end;
        (first, records)
    }

    /// The offset after the first `max` records, and the number of records before it.
    fn end_of(&self, max: usize) -> (Offset, usize) {
        let span = usize::try_from(self.next - self.from).unwrap_or(0);
        if span <= max {
            return (self.next, span);
        }
        let (mut seen, mut end) = (0, None);
        let counted = self.visit_all(MAX_DECOMPRESSED_BYTES, u64::MAX, |record, _| {
            if seen < max {
                end = Some(record.offset + 1);
            }
            seen += 1;
            seen <= max
        });
        match (counted, end) {
            (Ok(_), Some(end)) if seen > max => (end, max),
            _ => (self.next, seen.min(max)),
        }
    }

    /// Calls `visit` for each record from the requested offset on. Control records are only counted, and with
    /// read_committed the records of aborted transactions are skipped.
    ///
    /// # Errors
    /// A batch is malformed or decompresses to more than `limit` bytes. The records before it have been visited.
    pub fn visit(
        &self,
        limit: usize,
        mut visit: impl FnMut(&RecordView<'_>),
    ) -> Result<VisitCounts, BatchError> {
        let mut visited = VisitCounts::default();
        self.visit_all(limit, u64::MAX, |record, control| {
            if control {
                visited.control += 1;
            } else {
                visited.records += 1;
                visit(record);
            }
            true
        })?;
        Ok(visited)
    }

    /// As [`FetchedRecords::visit`], but stops after the batch with which the records reach `enough_bytes`. `from`
    /// moves past what was visited, so the next call continues there.
    pub fn visit_next(
        &mut self,
        enough_bytes: u64,
        mut visit: impl FnMut(&RecordView<'_>),
    ) -> Result<(), BatchError> {
        self.visit_while(enough_bytes, |record| {
            visit(record);
            true
        })
    }

    /// As [`FetchedRecords::visit_next`], but also stops before the first record for which `take` returns false.
    pub fn visit_while(
        &mut self,
        enough_bytes: u64,
        mut take: impl FnMut(&RecordView<'_>) -> bool,
    ) -> Result<(), BatchError> {
        self.from = self.visit_all(MAX_DECOMPRESSED_BYTES, enough_bytes, |record, control| {
            control || take(record)
        })?;
        Ok(())
    }

    /// As [`FetchedRecords::visit_next`], for the records that read_committed skips.
    pub fn visit_next_aborted(
        &mut self,
        enough_bytes: u64,
        mut visit: impl FnMut(&RecordView<'_>),
    ) -> Result<(), BatchError> {
        self.from =
            self.visit_batches(true, MAX_DECOMPRESSED_BYTES, enough_bytes, |record, _| {
                visit(record);
                true
            })?;
        Ok(())
    }

    pub fn has_transactions(&self) -> bool {
        let mut whole = batches(&self.batches).map_while(Result::ok);
        whole.any(|batch| batch.header().is_transactional())
    }

    /// The records that read_committed skips, in the batches that end among these offsets.
    pub fn aborted_records(&self, offsets: Range<Offset>) -> u64 {
        if self.aborted.is_empty() {
            return 0;
        }

        let (mut aborted, mut records) = (AbortedBatchFilter::new(&self.aborted), 0);
        for batch in batches(&self.batches).map_while(Result::ok) {
            let header = batch.header();
            if aborted.is_aborted(header) && offsets.contains(&header.last_offset()) {
                records += u64::try_from(header.record_count).unwrap_or(0);
            }
        }
        records
    }

    /// Visits the records that are not aborted, with a flag for control records, until `visit` returns false. Returns
    /// the offset where it stopped.
    fn visit_all(
        &self,
        limit: usize,
        enough_bytes: u64,
        visit: impl FnMut(&RecordView<'_>, bool) -> bool,
    ) -> Result<Offset, BatchError> {
        self.visit_batches(false, limit, enough_bytes, visit)
    }

    fn visit_batches(
        &self,
        wants_aborted: bool,
        limit: usize,
        enough_bytes: u64,
        mut visit: impl FnMut(&RecordView<'_>, bool) -> bool,
    ) -> Result<Offset, BatchError> {
        let mut bytes = 0;
        let mut aborted = AbortedBatchFilter::new(&self.aborted);
        for batch in batches(&self.batches) {
            let batch = match batch {
                Ok(batch) => batch,
                // Brokers may truncate the last batch at the requested size.
                Err(BatchError::Cut { .. }) => break,
                Err(error) => return Err(error),
            };
            if batch.header().base_offset >= self.next {
                break;
            }
            let is_aborted = aborted.is_aborted(batch.header());
            if is_aborted != wants_aborted || batch.header().last_offset() < self.from {
                continue;
            }
            if !batch.crc_ok() {
                return Err(BatchError::Crc);
            }
            let control = batch.header().is_control();
            let mut records = batch.records(limit)?;
            while let Some(record) = records.next_record()? {
                if record.offset >= self.next {
                    return Ok(self.next);
                }
                if record.offset >= self.from && !visit(&record, control) {
                    return Ok(record.offset);
                }
            }
            bytes += records.uncompressed_bytes(batch.body().len());
            if bytes >= enough_bytes {
                return Ok(batch.header().last_offset().min(self.next + -1) + 1);
            }
        }
        Ok(self.next)
    }
}
