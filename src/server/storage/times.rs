//! Finds offsets by timestamp, for ListOffsets.
//!
//! Compressed batches are decoded record by record, in a small window; one that does not decompress counts as if its
//! first record had the batch's max timestamp. In a segment that is known to have wrong header timestamps, the records
//! of every batch are read.

use klar_base::ids::{LeaderEpoch, Offset};
use klar_protocol::records::{BatchView, CompressionCodec, batches};

use super::disk::Disk;
use super::error::ReadError;
use super::log::Log;
use super::offset_index::HeaderTimestamps;
use super::segment_age::MAX_TIMESTAMP_SCAN_BYTES;

/// Bytes read at once while looking for a time.
const READ_CHUNK_BYTES: usize = 1024 * 1024;
/// How many bytes the lookup in one partition may decompress.
const MAX_DECOMPRESS_BYTES: usize = 8 * 1024 * 1024;
/// How many bytes one request may decompress in all its partitions.
const MAX_REQUEST_DECOMPRESS_BYTES: usize = 128 * 1024 * 1024;
/// How many bytes one request may scan because of overstated headers, or to find the max timestamp.
const MAX_SCAN_BYTES: usize = 64 * 1024 * 1024;

/// A record found by its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampAndOffset {
    pub offset: Offset,
    pub timestamp_ms: i64,
    pub leader_epoch: LeaderEpoch,
}

/// The work that one request may still spend on timestamp lookups. Once it is used up, a batch's header is trusted and
/// its first offset is the result: headers come from clients, and a lookup must not take long.
#[derive(Debug)]
pub struct TimestampSearchBudget {
    decompress_bytes: usize,
    /// What further partitions of the request may decompress.
    reserve_bytes: usize,
    scan_bytes: usize,
    verify_bytes: u64,
}

impl Default for TimestampSearchBudget {
    fn default() -> Self {
        TimestampSearchBudget {
            decompress_bytes: MAX_DECOMPRESS_BYTES,
            reserve_bytes: MAX_REQUEST_DECOMPRESS_BYTES - MAX_DECOMPRESS_BYTES,
            scan_bytes: MAX_SCAN_BYTES,
            verify_bytes: MAX_TIMESTAMP_SCAN_BYTES,
        }
    }
}

impl TimestampSearchBudget {
    /// Call before each partition of a request, so that its result does not depend on the partitions before it.
    pub fn begin_partition(&mut self) {
        let refill = self
            .reserve_bytes
            .min(MAX_DECOMPRESS_BYTES - self.decompress_bytes);
        self.decompress_bytes += refill;
        self.reserve_bytes -= refill;
    }
}

impl Log {
    /// The first record below `below` that is as late as `timestamp_ms` or later.
    pub fn offset_for_time(
        &mut self,
        disk: &mut dyn Disk,
        timestamp_ms: i64,
        below: Offset,
        budget: &mut TimestampSearchBudget,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        for n in 0..self.segments.len() {
            if self.segments[n].summary.end <= self.log_start {
                continue;
            }
            self.verify_timestamps(disk, n, &mut budget.verify_bytes)?;
            let summary = self.segments[n].summary;
            if summary.max_timestamp_ms < timestamp_ms {
                continue;
            }
            let from = self.with_segment(n, |segment, context| {
                segment.timestamp_search_start(disk, context, timestamp_ms)
            })?;
            let late = |timestamp: i64| timestamp >= timestamp_ms;
            let range = (from.max(self.log_start), below.min(summary.end));
            let found = TimeSearch { log: self, disk }.first_record(range, late, budget)?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The first record with the largest timestamp between log start and `below` (KIP-734).
    pub fn offset_of_max_timestamp(
        &mut self,
        disk: &mut dyn Disk,
        below: Offset,
        budget: &mut TimestampSearchBudget,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        for n in 0..self.segments.len() {
            self.verify_timestamps(disk, n, &mut budget.verify_bytes)?;
        }
        // Per segment its largest timestamp and where to look for it; `None` until that is found out.
        let mut candidates = Vec::new();
        for (n, segment) in self.segments.iter().enumerate() {
            let summary = segment.summary;
            if summary.end > self.log_start && summary.base < below && summary.max_timestamp_ms >= 0
            {
                let readable = (self.log_start..below).contains(&summary.max_timestamp_at);
                let at = readable.then_some(summary.max_timestamp_at);
                candidates.push((summary.max_timestamp_ms, n, at, false));
            }
        }
        let latest_first = |n: &usize, all: &[(i64, usize, Option<Offset>, bool)]| {
            let (timestamp, segment, ..) = all[*n];
            (timestamp, usize::MAX - segment)
        };
        let mut search = TimeSearch { log: self, disk };
        while let Some(best) = (0..candidates.len()).max_by_key(|n| latest_first(n, &candidates)) {
            let (timestamp_ms, n, at, walked) = candidates.swap_remove(best);
            let end = below.min(search.log.segments[n].summary.end);
            if let Some(at) = at {
                let is_max = |timestamp: i64| timestamp == timestamp_ms;
                let found = search.first_record((at, end), is_max, budget)?;
                if found.is_some() {
                    return Ok(found);
                }
            }
            // The record with the segment's max timestamp is deleted or not readable yet, so find the max of the rest.
            if !walked && let Some((timestamp, at)) = search.max_of_rest(n, end, budget)? {
                candidates.push((timestamp, n, Some(at), true));
            }
        }
        Ok(None)
    }
}

/// Searches a log's batches for timestamps, from the positions that the indexes give.
struct TimeSearch<'a> {
    log: &'a mut Log,
    disk: &'a mut dyn Disk,
}

impl TimeSearch<'_> {
    /// The largest timestamp between log start and `end` in a segment, and the batch or record that has it.
    fn max_of_rest(
        &mut self,
        n: usize,
        end: Offset,
        budget: &mut TimestampSearchBudget,
    ) -> Result<Option<(i64, Offset)>, ReadError> {
        let start = self.log.log_start;
        let mut best: Option<(i64, Offset)> = None;
        let summary = self.log.segments[n].summary;
        let from = summary.base.max(start);
        let trust_headers = summary.header_timestamps != HeaderTimestamps::Wrong;
        self.scan_batches((from, end), |batch| {
            let header = batch.header();
            if header.record_count == 0 {
                // Its records were compacted away.
                return false;
            }
            let whole = (header.max_timestamp_ms, header.base_offset.max(start));
            let found = if header.base_offset < start || !trust_headers {
                max_from(batch, start, budget).unwrap_or(whole)
            } else {
                whole
            };
            if best.is_none_or(|(timestamp, _)| timestamp < found.0) {
                best = Some(found);
            }
            budget.scan_bytes = budget.scan_bytes.saturating_sub(batch.bytes().len());
            budget.scan_bytes == 0
        })?;
        Ok(best)
    }

    /// Finds the first record in the range whose timestamp satisfies `wanted`.
    fn first_record(
        &mut self,
        range: (Offset, Offset),
        wanted: impl Fn(i64) -> bool,
        budget: &mut TimestampSearchBudget,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        let log_start = self.log.log_start;
        let summary = self.log.segments[self.log.segments.segment_index_for(range.0)].summary;
        let trust_headers = summary.header_timestamps != HeaderTimestamps::Wrong;
        let mut found = None;
        // The first batch whose header promised a record it does not have.
        let mut promised = None;
        self.scan_batches(range, |batch| {
            // No record is later than its batch.
            let promises = wanted(batch.header().max_timestamp_ms);
            if promises || !trust_headers {
                found = record_in(batch, log_start, &wanted, budget);
            }
            if promises {
                promised = promised.or(Some(from_header(batch, log_start)));
            }
            if promised.is_some() && found.is_none() {
                budget.scan_bytes = budget.scan_bytes.saturating_sub(batch.bytes().len());
                if budget.scan_bytes == 0 {
                    found = promised;
                }
            }
            found.is_some()
        })?;
        Ok(found)
    }

    /// Calls `should_stop` with each batch of the range until it returns true. Damage is skipped.
    fn scan_batches(
        &mut self,
        (from, below): (Offset, Offset),
        mut should_stop: impl FnMut(&BatchView<'_>) -> bool,
    ) -> Result<(), ReadError> {
        let mut at = from;
        while at < below {
            let pieces = match self.log.read(self.disk, at, below, READ_CHUNK_BYTES, true) {
                Ok(pieces) => pieces,
                Err(ReadError::Corrupt { below, .. }) => {
                    at = below;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let before = at;
            for batch in pieces.iter().flat_map(|piece| batches(piece)).flatten() {
                if should_stop(&batch) {
                    return Ok(());
                }
                at = batch.header().next_offset();
            }
            if at == before {
                break;
            }
        }
        Ok(())
    }
}

/// What a batch's header says of its latest record.
fn from_header(batch: &BatchView<'_>, log_start: Offset) -> TimestampAndOffset {
    let header = batch.header();
    TimestampAndOffset {
        offset: header.base_offset.max(log_start),
        timestamp_ms: header.max_timestamp_ms,
        leader_epoch: header.leader_epoch,
    }
}

/// The first record whose timestamp satisfies `wanted`. If the records cannot be read, the header is trusted.
fn record_in(
    batch: &BatchView<'_>,
    log_start: Offset,
    wanted: impl Fn(i64) -> bool,
    budget: &mut TimestampSearchBudget,
) -> Option<TimestampAndOffset> {
    let promised = from_header(batch, log_start);
    if batch.header().is_log_append_time() {
        return Some(promised);
    }
    let mut found = None;
    let read = each_record(batch, log_start, budget, |offset, timestamp_ms| {
        if found.is_none() && wanted(timestamp_ms) {
            found = Some(TimestampAndOffset {
                offset,
                timestamp_ms,
                ..promised
            });
        }
        found.is_some()
    });
    if read {
        found
    } else {
        Some(promised).filter(|promised| wanted(promised.timestamp_ms))
    }
}

/// The max timestamp among a batch's records from `start` on, and its offset; `None` if they cannot be read within the
/// budget.
fn max_from(
    batch: &BatchView<'_>,
    start: Offset,
    budget: &mut TimestampSearchBudget,
) -> Option<(i64, Offset)> {
    let mut best: Option<(i64, Offset)> = None;
    let read = each_record(batch, start, budget, |offset, timestamp_ms| {
        if best.is_none_or(|(timestamp, _)| timestamp < timestamp_ms) {
            best = Some((timestamp_ms, offset));
        }
        false
    });
    best.filter(|_| read)
}

/// Calls `should_stop` with the offset and timestamp of each record from `start` on until it returns true. Returns
/// false if the batch could not be read within the budget.
fn each_record(
    batch: &BatchView<'_>,
    start: Offset,
    budget: &mut TimestampSearchBudget,
    mut should_stop: impl FnMut(Offset, i64) -> bool,
) -> bool {
    let body = batch.body().len();
    // Uncompressed records cost no more than reading their batch has, and so take nothing from the budget.
    let mut own_bytes = body.max(MAX_DECOMPRESS_BYTES);
    let bytes_left = match batch.header().codec() {
        Ok(CompressionCodec::None) => &mut own_bytes,
        _ => &mut budget.decompress_bytes,
    };

    // A failed decompression may have used the whole budget.
    let allowed = std::mem::take(bytes_left);
    let Some(mut records) = batch.records(allowed).ok().filter(|_| allowed > 0) else {
        return false;
    };
    loop {
        match records.next_record() {
            Ok(Some(record)) if record.offset < start => {}
            Ok(Some(record)) if should_stop(record.offset, record.timestamp_ms) => break,
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(_) => return false,
        }
    }
    let used = usize::try_from(records.uncompressed_bytes(body)).unwrap_or(usize::MAX);
    *bytes_left = allowed.saturating_sub(used);
    true
}
