//! A piece of a partition's log as it was fetched: whole batches, not yet decoded.

use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{Offset, PartitionIndex};
use klar_wire::records::{BatchError, MAX_DECOMPRESSED_BYTES, Record, batches};

use super::aborted::{Aborted, Sieve};

/// Batches of one partition. They may begin before the offset asked for.
#[derive(Debug, Clone, PartialEq)]
pub struct Fetched {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The offset asked for.
    pub from: Offset,
    /// The offset to go on from.
    pub next: Offset,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub batches: Bytes,
    /// The transactions whose records are not shown; none for who reads uncommitted records, too.
    pub(super) aborted: Arc<[Aborted]>,
}

/// What a visit saw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Visited {
    pub records: u64,
    /// Records of control batches, which are not shown to the visitor.
    pub control: u64,
}

impl Fetched {
    /// Takes the first `most` records off, control records included: what is taken, and how many records that are
    /// at most. What remains is empty when `from` has reached `next`.
    pub(crate) fn split_off_first(&mut self, most: usize) -> (Fetched, usize) {
        let (end, records) = self.end_of(most);
        let first = Fetched {
            next: end,
            ..self.clone()
        };
        self.from = end;
        (first, records)
    }

    /// The offset after the first `most` records, and how many there are up to it.
    fn end_of(&self, most: usize) -> (Offset, usize) {
        let span = usize::try_from(self.next - self.from).unwrap_or(0);
        if span <= most {
            return (self.next, span);
        }
        let (mut seen, mut end) = (0, None);
        let counted = self.visit_all(MAX_DECOMPRESSED_BYTES, u64::MAX, |record, _| {
            if seen < most {
                end = Some(record.offset + 1);
            }
            seen += 1;
        });
        match (counted, end) {
            (Ok(_), Some(end)) if seen > most => (end, most),
            _ => (self.next, seen.min(most)),
        }
    }

    /// Shows each record from the offset asked for on to `visit`. Control records are only counted, and who reads
    /// committed records is shown nothing of aborted transactions.
    /// A batch that expands to more than `limit` bytes is an error.
    ///
    /// # Errors
    /// Bytes that are no batches; the records before them have been visited.
    pub fn visit(
        &self,
        limit: usize,
        mut visit: impl FnMut(&Record<'_>),
    ) -> Result<Visited, BatchError> {
        let mut visited = Visited::default();
        self.visit_all(limit, u64::MAX, |record, control| {
            if control {
                visited.control += 1;
            } else {
                visited.records += 1;
                visit(record);
            }
        })?;
        Ok(visited)
    }

    /// As [`Fetched::visit`], but stops after the batch with which the records reach `enough_bytes`. `from` moves past
    /// what was visited, so the next call continues there.
    #[doc(hidden)]
    pub fn visit_next(
        &mut self,
        enough_bytes: u64,
        mut visit: impl FnMut(&Record<'_>),
    ) -> Result<(), BatchError> {
        self.from = self.visit_all(MAX_DECOMPRESSED_BYTES, enough_bytes, |record, control| {
            if !control {
                visit(record);
            }
        })?;
        Ok(())
    }

    /// Shows each record but aborted ones, and whether it is a control record. Returns the offset where it stopped.
    fn visit_all(
        &self,
        limit: usize,
        enough_bytes: u64,
        mut visit: impl FnMut(&Record<'_>, bool),
    ) -> Result<Offset, BatchError> {
        let mut bytes = 0;
        let mut aborted = Sieve::new(&self.aborted);
        for batch in batches(&self.batches) {
            let batch = match batch {
                Ok(batch) => batch,
                // Brokers may cut the last batch at the size asked for.
                Err(BatchError::Cut { .. }) => break,
                Err(error) => return Err(error),
            };
            if batch.header().base_offset >= self.next {
                break;
            }
            let is_held_back = aborted.holds_back(batch.header());
            if is_held_back || batch.header().last_offset() < self.from {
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
                if record.offset >= self.from {
                    visit(&record, control);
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
