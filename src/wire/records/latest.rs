//! The max timestamp of a batch's records.
//!
//! The header has it, but some producers write it wrong: retention would then delete recent records, and a search by time
//! would miss them. As in Apache Kafka the records decide, and a leader corrects the header before it appends the batch. No
//! key and no value is read for it.

use bytes::{Bytes, BytesMut};

use super::varint::{take_varint, take_varlong};
use super::{BatchError, BatchHeader, BatchView, Codec};

/// Instead of a timestamp: the record has none.
pub(super) const NO_TIMESTAMP: i64 = -1;

/// Moves past one uncompressed record; its timestamp, counted from the batch's first.
#[inline]
fn step_over(rest: &mut &[u8]) -> Result<i64, BatchError> {
    let length = usize::try_from(take_varint(rest)?).map_err(|_| BatchError::RecordLength)?;
    let (body, left) = rest.split_at_checked(length).ok_or(BatchError::RecordCut)?;
    *rest = left;
    let (_attributes, mut body) = body.split_first().ok_or(BatchError::RecordCut)?;
    take_varlong(&mut body)
}

impl BatchView<'_> {
    /// The latest timestamp among the records, −1 if none has one; `None` if they cannot be read, or not without
    /// unpacking more than is left of `unpack_bytes`.
    pub fn latest_timestamp(&self, unpack_bytes: &mut usize) -> Option<i64> {
        let header = self.header();
        match header.codec() {
            _ if header.is_log_append_time() => Some(header.max_timestamp_ms),
            // Its records were compacted away.
            _ if header.record_count == 0 => Some(header.max_timestamp_ms),
            Ok(Codec::None) => latest_plain(header, self.body()).ok(),
            Ok(_) => self.latest_packed(unpack_bytes),
            Err(_) => None,
        }
    }

    fn latest_packed(&self, unpack_bytes: &mut usize) -> Option<i64> {
        // What does not unpack may have cost all that it was allowed to.
        let allowed = std::mem::take(unpack_bytes);
        let mut records = self.records(allowed).ok().filter(|_| allowed > 0)?;
        let mut latest = NO_TIMESTAMP;
        while let Some(record) = records.next_summary().ok()? {
            latest = latest.max(record.timestamp_ms);
        }
        let used = usize::try_from(records.uncompressed_bytes(0)).unwrap_or(allowed);
        *unpack_bytes = allowed.saturating_sub(used);
        Some(latest)
    }
}

fn latest_plain(header: &BatchHeader, body: &[u8]) -> Result<i64, BatchError> {
    let mut rest = body;
    let mut latest = NO_TIMESTAMP;
    for _ in 0..header.record_count {
        let timestamp_delta = step_over(&mut rest)?;
        latest = latest.max(header.base_timestamp_ms.wrapping_add(timestamp_delta));
    }
    Ok(latest)
}

/// The batch with the latest timestamp of its records in the header, and the CRC computed anew if another stood there.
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
    fn batch(codec: Codec, times: &[i64], header_ms: i64) -> Bytes {
        let mut builder = BatchBuilder::new().codec(codec);
        for ms in times {
            builder.push(*ms, None, Some(&[7; 100]), &[]);
        }
        with_latest_timestamp(builder.build().unwrap().into(), header_ms)
    }

    #[test]
    fn the_records_say_how_late_the_latest_is_whatever_the_header_says() {
        for codec in Codec::ALL {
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
                    assert_eq!(budget < 10_000, codec != Codec::None);
                }
            }
        }
    }

    #[test]
    fn no_more_is_unpacked_than_is_allowed() {
        let batch = batch(Codec::Zstd, &[1; 100], 1);
        let view = BatchView::first(&batch).unwrap();
        let mut budget = 5_000;
        assert_eq!(view.latest_timestamp(&mut budget), None);
        assert_eq!(budget, 0);
    }
}
