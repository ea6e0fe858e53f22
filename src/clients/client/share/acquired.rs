//! Picks the acquired records out of the batches of a ShareFetch response.
//!
//! A response has whole batches, of which only the listed ranges are locked to the consumer. An acquired offset without
//! a record, such as a transaction marker or a record that compaction removed, is a gap.

use klar_base::ids::Offset;
use klar_protocol::messages::share_fetch::AcquiredRecords;
use klar_protocol::records::{
    BatchError, MAX_DECOMPRESSED_BYTES, OwnedRecord, RecordView, batches,
};

/// How many records and bytes one response may still add.
pub(super) struct DeliveryBudget {
    pub records: usize,
    pub bytes: usize,
    /// If set, a record is copied without its headers, and with at most this much of its value.
    pub value_prefix_bytes: Option<usize>,
}

/// What one partition of a response has for the consumer. Ranges are inclusive.
#[derive(Debug, Default, PartialEq)]
pub(super) struct AcquiredContents {
    /// Each with its delivery count.
    pub records: Vec<(OwnedRecord, i16)>,
    pub gaps: Vec<(Offset, Offset)>,
    /// Offsets that may have records which were not read. They must be released: reporting them as gaps would lose them.
    pub unread: Vec<(Offset, Offset)>,
    pub error: Option<BatchError>,
}

/// Whether the ranges ascend without overlapping, and leave room to add 1 to any offset.
pub(super) fn are_ranges_valid(ranges: &[AcquiredRecords]) -> bool {
    let is_valid = |range: &AcquiredRecords| {
        (0..=range.last_offset).contains(&range.first_offset) && range.last_offset < i64::MAX
    };
    let ascend = |pair: &[AcquiredRecords]| pair[0].last_offset < pair[1].first_offset;
    ranges.iter().all(is_valid) && ranges.windows(2).all(ascend)
}

/// The range that contains an offset.
pub(super) fn range_of(ranges: &[AcquiredRecords], offset: Offset) -> Option<&AcquiredRecords> {
    let index = ranges.partition_point(|range| range.last_offset < offset.0);
    let range = ranges.get(index)?;
    (range.first_offset <= offset.0).then_some(range)
}

/// Sorts every offset of these valid ranges into records, gaps and unread offsets.
pub(super) fn read_acquired(
    bytes: &[u8],
    ranges: &[AcquiredRecords],
    budget: &mut DeliveryBudget,
) -> AcquiredContents {
    let mut contents = AcquiredContents::default();
    let mut read_to = Offset::ZERO;
    let read = copy_records(bytes, ranges, budget, &mut contents.records, &mut read_to);
    contents.error = read.err();
    let offsets = contents.records.iter().map(|(record, _)| record.offset);
    let mut offsets = offsets.peekable();
    for range in ranges {
        let (mut next, last) = (Offset(range.first_offset), Offset(range.last_offset));
        while let Some(offset) = offsets.next_if(|offset| *offset <= last) {
            if next < offset {
                contents.gaps.push((next, offset + -1));
            }
            next = offset + 1;
        }
        let first_unread = read_to.clamp(next, last + 1);
        if next < first_unread {
            contents.gaps.push((next, first_unread + -1));
        }
        if first_unread <= last {
            contents.unread.push((first_unread, last));
        }
    }
    contents
}

/// Returns a copy and its size.
fn copy_record(record: &RecordView<'_>, value_prefix_bytes: Option<usize>) -> (OwnedRecord, usize) {
    let is_longer = |bytes: &usize| record.value.is_some_and(|value| value.len() > *bytes);
    let Some(prefix_bytes) = value_prefix_bytes.filter(is_longer) else {
        return (record.to_owned(), record.bytes);
    };

    let prefix = |value: &[u8]| value[..value.len().min(prefix_bytes)].to_vec();
    let copy = OwnedRecord {
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
        key: record.key.map(<[u8]>::to_vec),
        value: record.value.map(prefix),
        headers: Vec::new(),
    };
    (copy, record.key.map_or(0, <[u8]>::len) + prefix_bytes)
}

/// Copies the acquired records in ascending order. No acquired offset below `read_to` has any other record.
fn copy_records(
    bytes: &[u8],
    ranges: &[AcquiredRecords],
    budget: &mut DeliveryBudget,
    into: &mut Vec<(OwnedRecord, i16)>,
    read_to: &mut Offset,
) -> Result<(), BatchError> {
    for batch in batches(bytes) {
        let batch = match batch {
            // Brokers may truncate the last batch at the requested size.
            Err(BatchError::Cut { .. }) => break,
            batch => batch?,
        };
        let header = batch.header();
        let next = ranges.partition_point(|range| range.last_offset < header.base_offset.0);
        let next = ranges.get(next);
        let is_acquired = next.is_some_and(|range| range.first_offset <= header.last_offset().0);
        if is_acquired && !batch.crc_ok() {
            return Err(BatchError::Crc);
        }
        if is_acquired && !header.is_control() {
            let mut records = batch.records(MAX_DECOMPRESSED_BYTES)?;
            while let Some(record) = records.next_record()? {
                let range = range_of(ranges, record.offset);
                let Some(range) = range.filter(|_| record.offset >= *read_to) else {
                    continue;
                };
                if budget.records == 0 || budget.bytes == 0 {
                    return Ok(());
                }
                budget.records -= 1;
                let (copy, bytes) = copy_record(&record, budget.value_prefix_bytes);
                budget.bytes = budget.bytes.saturating_sub(bytes);
                into.push((copy, range.delivery_count));
                *read_to = record.offset + 1;
            }
        }
        *read_to = header.next_offset().max(*read_to);
    }
    Ok(())
}
