//! The max timestamp of a batch's records.
//!
//! The header has it, but some producers write it wrong: retention would then delete recent records, and a search by
//! time would miss them. As in Apache Kafka the records decide, and a leader corrects the header before it appends the
//! batch. No key and no value is read for it.

use bytes::{Bytes, BytesMut};

use super::varint::{take_varint, take_varlong};
use super::{BatchError, BatchHeader, BatchView, CompressionCodec};

/// The timestamp of a record that has none.
pub const NO_TIMESTAMP: i64 = -1;

/// Skips one uncompressed record and returns its timestamp delta.
#[inline]
fn skip_record(rest: &mut &[u8]) -> Result<i64, BatchError> {
    let length = usize::try_from(take_varint(rest)?).map_err(|_| BatchError::RecordLength)?;
    let (body, left) = rest.split_at_checked(length).ok_or(BatchError::RecordCut)?;
    *rest = left;
    let (_attributes, mut body) = body.split_first().ok_or(BatchError::RecordCut)?;
    take_varlong(&mut body)
}

impl BatchView<'_> {
    /// The max timestamp of the records, or −1 if none has one. Returns `None` if they cannot be read within
    /// `decompression_budget`.
    pub fn latest_timestamp(&self, decompression_budget: &mut usize) -> Option<i64> {
        let header = self.header();
        match header.codec() {
            _ if header.is_log_append_time() => Some(header.max_timestamp_ms),
            // Its records were compacted away.
            _ if header.record_count == 0 => Some(header.max_timestamp_ms),
            Ok(CompressionCodec::None) => latest_uncompressed(header, self.body()).ok(),
            Ok(_) => self.latest_compressed(decompression_budget),
            Err(_) => None,
        }
    }

    fn latest_compressed(&self, decompression_budget: &mut usize) -> Option<i64> {
        // A failed decompression may have used the whole budget.
        let allowed = std::mem::take(decompression_budget);
        let mut records = self.records(allowed).ok().filter(|_| allowed > 0)?;
        let mut latest = NO_TIMESTAMP;
        while let Some(record) = records.next_summary().ok()? {
            latest = latest.max(record.timestamp_ms);
        }
        let used = usize::try_from(records.uncompressed_bytes(0)).unwrap_or(allowed);
        *decompression_budget = allowed.saturating_sub(used);
        Some(latest)
    }
}

fn latest_uncompressed(header: &BatchHeader, body: &[u8]) -> Result<i64, BatchError> {
    let mut rest = body;
    let mut latest = NO_TIMESTAMP;
    for _ in 0..header.record_count {
        let timestamp_delta = skip_record(&mut rest)?;
        latest = latest.max(header.base_timestamp_ms.wrapping_add(timestamp_delta));
    }
    Ok(latest)
}

/// Sets the header's max timestamp, recomputing the CRC if it changes.
///
/// Panics if `batch` is not a whole batch.
pub fn with_latest_timestamp(batch: Bytes, latest_ms: i64) -> Bytes {
    let mut header = BatchHeader::parse(&batch).expect("the caller checked the batch");
    if header.max_timestamp_ms == latest_ms {
        return batch;
    }
    header.max_timestamp_ms = latest_ms;
    let mut batch = batch
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    header.seal(&mut batch);
    batch.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::BatchBuilder;

    /// A batch of records with these timestamps, whose header says `header_ms`.
    fn batch(codec: CompressionCodec, times: &[i64], header_ms: i64) -> Bytes {
        let mut builder = BatchBuilder::new().codec(codec);
        for ms in times {
            builder.push(*ms, None, Some(&[7; 100]), &[]);
        }
        with_latest_timestamp(builder.build().unwrap().into(), header_ms)
    }

    #[test]
    fn the_max_timestamp_comes_from_the_records_not_the_header() {
        for codec in CompressionCodec::ALL {
            for (times, latest) in [
                (&[5, 900, 70][..], 900),
                (&[-1, 3], 3),
                (&[-1, -1], -1),
                (&[0], 0),
            ] {
                for header_ms in [-1, 1, 1 << 40] {
                    let batch = batch(codec, times, header_ms);
                    let view = BatchView::first(&batch).unwrap();
                    assert_eq!(view.header().max_timestamp_ms, header_ms);
                    assert!(view.crc_ok());
                    let mut budget = 10_000;
                    assert_eq!(view.latest_timestamp(&mut budget), Some(latest), "{codec}");
                    assert_eq!(budget < 10_000, codec != CompressionCodec::None);
                }
            }
        }
    }

    #[test]
    fn no_more_is_unpacked_than_is_allowed() {
        let batch = batch(CompressionCodec::Zstd, &[1; 100], 1);
        let view = BatchView::first(&batch).unwrap();
        let mut budget = 5_000;
        assert_eq!(view.latest_timestamp(&mut budget), None);
        assert_eq!(budget, 0);
    }
}
