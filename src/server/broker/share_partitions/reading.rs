//! Reads the record batches that a share fetch acquires. Only their headers are parsed, and they are not copied.
//!
//! The log is read in steps sized for the records that the fetch still wants, because `max_bytes` is usually far larger.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::{Offset, ProducerId, Time};
use klar_model::Isolation;
use klar_protocol::ErrorCode;
use klar_protocol::records::{BatchHeader, batches};
use klar_state::share_partition::{AcquireLimits, RecordAcquisition, SharePartition};
use klar_storage::{Disk, Log, ReadError};

use super::partition::LeaderSharePartition;
use crate::parked::share::SharePartitionResult;
use crate::replicas::partition::HostedPartition;

const MIN_READ_BYTES: usize = 16 * 1024;
const MAX_READ_BYTES: usize = 1024 * 1024;
/// How many bytes of aborted or otherwise unwanted batches one fetch passes over before it responds.
const MAX_SKIPPED_BYTES: usize = 16 * 1024 * 1024;

/// What a fetch may still take from its remaining partitions.
#[derive(Debug)]
pub(super) struct ShareFetchBudget {
    limits: AcquireLimits,
    bytes: usize,
    skipped_bytes: usize,
    /// The first batch is delivered even if it is larger than `max_bytes`.
    has_records: bool,
}

impl ShareFetchBudget {
    pub fn new(limits: AcquireLimits, max_bytes: usize) -> ShareFetchBudget {
        ShareFetchBudget {
            limits,
            bytes: max_bytes,
            skipped_bytes: 0,
            has_records: false,
        }
    }

    pub fn is_spent(&self) -> bool {
        self.limits.max_records <= 0 || self.bytes == 0 || self.skipped_bytes >= MAX_SKIPPED_BYTES
    }
}

/// One fetch's pass over one log.
struct ShareLogReader<'a> {
    state: &'a mut SharePartition,
    acquisition: RecordAcquisition<'a>,
    budget: &'a mut ShareFetchBudget,
    bytes_per_record: &'a mut usize,
    /// The first offsets of the aborted transactions in the current step, by producer and marker offset.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
    result: SharePartitionResult,
}

impl LeaderSharePartition {
    /// Acquires records for a member, and returns them with their batches.
    pub fn acquire(
        &mut self,
        disk: &mut dyn Disk,
        partition: &mut HostedPartition,
        now: Time,
        member: &Arc<str>,
        budget: &mut ShareFetchBudget,
    ) -> SharePartitionResult {
        let below = self.readable_end(partition);
        let Some((state, log)) = self.state.as_mut().zip(partition.log.as_mut()) else {
            return SharePartitionResult::default();
        };
        state.skip_deleted(log.log_start());
        let mut reader = ShareLogReader {
            acquisition: state.begin_acquisition(now, member, budget.limits, &self.settings),
            state,
            budget,
            bytes_per_record: &mut self.bytes_per_record,
            aborted: BTreeMap::new(),
            result: SharePartitionResult::default(),
        };
        let hides_aborted = self.settings.isolation == Isolation::ReadCommitted;
        let outcome = reader.read(disk, log, below, hides_aborted);
        let (mut result, count) = (reader.result, reader.acquisition.count);
        result.acquired = reader.acquisition.acquired;
        budget.limits.max_records -= count;
        if count > 0 {
            self.activity.on_member_active(now, member, count);
        } else {
            // After acquired records, the next fetch reports the error.
            result.fetch_error = outcome.err().map(|error| match error {
                ReadError::Corrupt { .. } => partition.client_read_error(ErrorCode::CorruptMessage),
                ReadError::OutOfRange { .. } | ReadError::Storage(_) => {
                    ErrorCode::KafkaStorageError
                }
            });
        }
        result
    }

    /// The bytes from the first deliverable record on, counted up to `limit`. An error counts in full, so that it is reported.
    /// Only what was appended since the last count is read.
    pub fn deliverable_bytes(
        &mut self,
        disk: &mut dyn Disk,
        partition: &mut HostedPartition,
        limit: usize,
    ) -> usize {
        let (from, below) = (
            self.first_deliverable(partition),
            self.readable_end(partition),
        );
        let Some((from, log)) = from.zip(partition.log.as_mut()) else {
            return 0;
        };
        let (counted, bytes) = &mut self.counted;
        if counted.start != from {
            (*counted, *bytes) = (from..from, 0);
        }
        while *bytes < limit && counted.end < below {
            let step = (limit - *bytes).min(MAX_READ_BYTES);
            let Ok(pieces) = log.read(disk, counted.end, below, step, true) else {
                return limit;
            };
            let Some(last) = pieces
                .last()
                .and_then(|piece| batches(piece).flatten().last())
            else {
                break;
            };
            counted.end = last.header().next_offset();
            *bytes += pieces.iter().map(Bytes::len).sum::<usize>();
        }
        limit.min(*bytes)
    }
}

impl ShareLogReader<'_> {
    fn read(
        &mut self,
        disk: &mut dyn Disk,
        log: &mut Log,
        below: Offset,
        hides_aborted: bool,
    ) -> Result<(), ReadError> {
        while let Some(from) = self.next_offset().filter(|from| *from < below) {
            let records = usize::try_from(self.acquisition.remaining()).unwrap_or(0);
            let bytes = records.saturating_mul(*self.bytes_per_record);
            let bytes = bytes.min(self.budget.bytes).min(MAX_READ_BYTES) + MIN_READ_BYTES;
            let pieces = log.read(disk, from, below, bytes, true)?;
            if pieces.is_empty() {
                break;
            }
            if hides_aborted {
                let aborted = log.aborted_transactions_for(disk, from, &pieces);
                let aborted = aborted.map_err(ReadError::Storage)?.into_iter();
                let entries =
                    aborted.map(|one| ((one.producer, one.marker_offset), one.first_offset));
                self.aborted = entries.collect();
            }
            for piece in &pieces {
                self.acquire_from_piece(piece);
            }
        }
        Ok(())
    }

    fn next_offset(&self) -> Option<Offset> {
        let next = self.state.next_offset(&self.acquisition);
        next.filter(|_| !self.budget.is_spent())
    }

    /// Neighbouring batches that are delivered stay one slice.
    fn acquire_from_piece(&mut self, piece: &Bytes) {
        let mut run: Range<usize> = 0..0;
        for batch in batches(piece).flatten() {
            let Some(next) = self.next_offset() else {
                break;
            };
            let end = run.end + batch.bytes().len();
            if self.acquire_batch(batch.header(), next) {
                run.end = end;
            } else {
                self.budget.skipped_bytes += batch.bytes().len();
                self.result.records.push(piece.slice(run));
                run = end..end;
            }
        }
        self.result.records.push(piece.slice(run));
    }

    /// Returns whether the batch is delivered. `next` is the offset that the fetch wants.
    fn acquire_batch(&mut self, header: &BatchHeader, next: Offset) -> bool {
        let (end, bytes) = (header.next_offset(), header.total_bytes());
        if end <= next {
            return false;
        }
        if header.record_count <= 0 || self.is_aborted(header) {
            self.state.skip_gap(end);
            return false;
        }
        if next < header.base_offset {
            self.state.skip_gap(header.base_offset);
        }
        if bytes > self.budget.bytes && self.budget.has_records {
            self.budget.bytes = 0;
            return false;
        }
        if !self.state.acquire(&mut self.acquisition, end) {
            return false;
        }
        let records = header.record_count.unsigned_abs();
        *self.bytes_per_record = bytes.div_ceil(records as usize);
        self.budget.bytes = self.budget.bytes.saturating_sub(bytes);
        self.budget.has_records = true;
        self.result.record_count += u64::from(records);
        true
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        let (producer, offset) = (header.producer_id, header.base_offset);
        header.is_transactional()
            && !header.is_control()
            && (self.aborted.range((producer, offset)..).next())
                .is_some_and(|((aborted, _), first)| *aborted == producer && *first <= offset)
    }
}
