//! Filters a batch for the cleaner: it removes records and leaves everything else unchanged.
//!
//! Offsets, leader epoch, producer and sequence never change, so readers, followers and idempotent producers find what
//! they know (KIP-98). A batch that holds tombstones or a marker gets the time after which they may be removed: the
//! delete horizon, in place of the base timestamp (KIP-534). Where whole batches are removed, a filler covers their
//! offsets.

use bytes::{Bytes, BytesMut};
use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::max_timestamp::NO_TIMESTAMP;
use super::{BatchError, BatchHeader, BatchView, RecordSummary};

/// The result of filtering a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilterResult {
    /// Records that stay.
    pub records: i32,
    /// The rewritten batch; `None` if its bytes are unchanged or no record is retained.
    pub batch: Option<Vec<u8>>,
}

/// The delete horizon to set on a batch that has tombstones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeleteHorizon {
    /// Tombstones that get a delete horizon now may go after this moment.
    pub at_ms: i64,
    /// The batch gets one in any case: it is the marker of a transaction that has no other batch left.
    pub always: bool,
}

/// Retains the records for which `keep` returns true.
///
/// # Errors
/// The records cannot be read, expand to more than `max_decompressed`, or cannot be compressed again.
pub fn filter_batch(
    batch: &BatchView<'_>,
    horizon: DeleteHorizon,
    max_decompressed: usize,
    mut keep: impl FnMut(&RecordSummary<'_>) -> bool,
) -> Result<FilterResult, BatchError> {
    let header = batch.header();
    let mut retained = Vec::new();
    let mut tombstones = false;
    let mut records = batch.records(max_decompressed)?;
    while let Some(record) = records.next_summary()? {
        let kept = keep(&record);
        tombstones |= kept && record.value_bytes.is_none();
        retained.push(kept);
    }
    let kept = retained.iter().filter(|retained| **retained).count();
    let expires = (horizon.always || tombstones) && !header.has_delete_horizon();
    let records = i32::try_from(kept).map_err(|_| BatchError::TooLargeToWrite)?;
    let batch = match kept {
        0 => None,
        _ if kept == retained.len() && !expires => None,
        _ => {
            let horizon_ms = expires.then_some(horizon.at_ms);
            Some(rewrite(batch, horizon_ms, max_decompressed, &retained)?)
        }
    };
    Ok(FilterResult { records, batch })
}

/// The batch with those of its records that stay, in its own codec.
fn rewrite(
    batch: &BatchView<'_>,
    horizon_ms: Option<i64>,
    max_decompressed: usize,
    retained: &[bool],
) -> Result<Vec<u8>, BatchError> {
    let mut header = *batch.header();
    if let Some(horizon_ms) = horizon_ms {
        header.attributes |= BatchHeader::DELETE_HORIZON;
        header.base_timestamp_ms = horizon_ms;
    }
    let mut plain = Vec::new();
    let mut latest_ms = NO_TIMESTAMP;
    header.record_count = 0;
    let mut records = batch.records(max_decompressed)?;
    for retained in retained {
        if !retained {
            records.next_summary()?;
        } else if let Some(record) = records.next_record()? {
            record.encode(&header, &mut plain);
            latest_ms = latest_ms.max(record.timestamp_ms);
            header.record_count += 1;
        }
    }
    header.max_timestamp_ms = latest_ms;
    let mut out = vec![0; BatchHeader::BYTES];
    let compressed = header.codec()?.compress(&plain, &mut out);
    compressed.map_err(|_| BatchError::TooLargeToWrite)?;
    let length = i32::try_from(out.len() - BatchHeader::LENGTH_COUNTS_FROM);
    header.length = length.map_err(|_| BatchError::TooLargeToWrite)?;
    header.seal(&mut out);
    Ok(out)
}

/// The batch without its records. Its producer, epoch and sequence stay for those who learn them from the log.
pub fn without_records(header: &BatchHeader) -> Vec<u8> {
    let kinds = BatchHeader::TRANSACTIONAL | BatchHeader::CONTROL;
    header_only_batch(BatchHeader {
        attributes: header.attributes & kinds,
        ..*header
    })
}

/// A batch without records or producer, for the offsets from `first` to before `end`: their records are gone, and
/// offsets still follow each other.
///
/// Panics if they are none or more than a segment spans.
pub fn filler_batch(first: Offset, end: Offset, epoch: LeaderEpoch) -> Vec<u8> {
    let delta = i32::try_from(end - first - 1).expect("a segment spans fewer offsets");
    assert!(delta >= 0, "a filler covers offsets");
    header_only_batch(BatchHeader {
        base_offset: first,
        length: 0,
        leader_epoch: epoch,
        crc: 0,
        attributes: 0,
        last_offset_delta: delta,
        base_timestamp_ms: NO_TIMESTAMP,
        max_timestamp_ms: NO_TIMESTAMP,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: -1,
        record_count: 0,
    })
}

/// The whole batch of a header that has no records behind it.
fn header_only_batch(header: BatchHeader) -> Vec<u8> {
    let header = BatchHeader {
        length: (BatchHeader::BYTES - BatchHeader::LENGTH_COUNTS_FROM) as i32,
        base_timestamp_ms: NO_TIMESTAMP,
        record_count: 0,
        ..header
    };
    let mut out = vec![0; BatchHeader::BYTES];
    header.seal(&mut out);
    out
}

/// If the first batch is a filler that covers `at`, shortens it to begin there. A follower's log that is less compacted
/// may end at that offset.
pub fn begin_filler_at(records: Bytes, at: Offset) -> Bytes {
    let Ok(header) = BatchHeader::parse(&records) else {
        return records;
    };
    let covers = header.base_offset < at && at < header.next_offset();
    if !header.is_filler() || !covers || records.len() < header.total_bytes() {
        return records;
    }
    let shorter = filler_batch(at, header.next_offset(), header.leader_epoch);
    let mut records = records
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    records[..shorter.len()].copy_from_slice(&shorter);
    records.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, CompressionCodec, OwnedRecord, batches};

    const LATER: DeleteHorizon = DeleteHorizon {
        at_ms: 90_000,
        always: false,
    };

    /// Keys a, b, c and so on; every third record is a tombstone.
    fn batch(codec: CompressionCodec, count: u8) -> Vec<u8> {
        let mut builder = BatchBuilder::new()
            .codec(codec)
            .base(Offset(100), LeaderEpoch(4))
            .producer(ProducerId(7), ProducerEpoch(2), 30);
        for n in 0..count {
            let value = (n % 3 != 2).then_some(&b"a value"[..]);
            let headers = [(&b"h"[..], Some(&b"v"[..])), (&b"h"[..], None)];
            builder.push(1_000 + i64::from(n), Some(&[b'a' + n]), value, &headers);
        }
        builder.build().unwrap()
    }

    fn records(batch: &[u8]) -> Vec<OwnedRecord> {
        let view = batches(batch).next().unwrap().unwrap();
        assert!(view.crc_ok());
        let mut records = view.records(1 << 20).unwrap();
        let mut found = Vec::new();
        while let Some(record) = records.next_record().unwrap() {
            found.push(record.to_owned());
        }
        found
    }

    fn filter(batch: &[u8], horizon: DeleteHorizon, keys: &[u8]) -> FilterResult {
        let view = BatchView::first(batch).unwrap();
        filter_batch(&view, horizon, 1 << 20, |record| {
            keys.contains(&record.key.unwrap()[0])
        })
        .unwrap()
    }

    #[test]
    fn retained_records_keep_their_contents_and_offsets() {
        for codec in CompressionCodec::ALL {
            let before = batch(codec, 6);
            let left = filter(&before, LATER, b"ae");
            assert_eq!(left.records, 2);
            let after = left.batch.unwrap();
            let all = records(&before);
            assert_eq!(records(&after), [all[0].clone(), all[4].clone()], "{codec}");
            let (old, new) = (BatchHeader::parse(&before), BatchHeader::parse(&after));
            let (old, new) = (old.unwrap(), new.unwrap());
            assert_eq!(
                (new.last_offset(), new.max_timestamp_ms),
                (Offset(105), 1_004)
            );
            assert_eq!(new.codec(), Ok(codec));
            assert_eq!(new.last_sequence(), old.last_sequence());
            let of = |header: BatchHeader| (header.producer_id, header.producer_epoch);
            assert_eq!(of(new), of(old));
            assert_eq!(new.leader_epoch, old.leader_epoch);
        }
    }

    #[test]
    fn a_tombstone_gets_its_delete_horizon_once() {
        let first = filter(&batch(CompressionCodec::None, 3), LATER, b"abc")
            .batch
            .unwrap();
        let header = BatchHeader::parse(&first).unwrap();
        assert!(header.has_delete_horizon());
        assert_eq!(header.base_timestamp_ms, LATER.at_ms);
        assert_eq!(records(&first), records(&batch(CompressionCodec::None, 3)));
        let even_later = DeleteHorizon {
            at_ms: 99_999,
            always: true,
        };
        assert_eq!(filter(&first, even_later, b"abc").batch, None);
        let fewer = filter(&first, even_later, b"c").batch.unwrap();
        let header = BatchHeader::parse(&fewer).unwrap();
        assert_eq!(header.base_timestamp_ms, LATER.at_ms);
        assert_eq!(records(&fewer)[0].timestamp_ms, 1_002);
    }

    #[test]
    fn a_batch_that_stays_or_goes_whole_is_not_written_anew() {
        let whole = filter(&batch(CompressionCodec::Lz4, 2), LATER, b"ab");
        assert_eq!((whole.records, whole.batch), (2, None));
        let gone = filter(&batch(CompressionCodec::Lz4, 2), LATER, b"");
        assert_eq!((gone.records, gone.batch), (0, None));
    }

    #[test]
    fn an_empty_batch_covers_its_offsets() {
        let header = BatchHeader::parse(&batch(CompressionCodec::Zstd, 5)).unwrap();
        let empty = without_records(&header);
        let left = BatchHeader::parse(&empty).unwrap();
        assert_eq!(records(&empty), []);
        assert!(!left.is_filler());
        assert_eq!(left.last_sequence(), header.last_sequence());
        assert_eq!(left.next_offset(), header.next_offset());
        let filler = filler_batch(Offset(3), Offset(9), LeaderEpoch(1));
        let covers = BatchHeader::parse(&filler).unwrap();
        assert_eq!(records(&filler), []);
        assert!(covers.is_filler());
        assert_eq!(
            (covers.base_offset, covers.next_offset()),
            (Offset(3), Offset(9))
        );
    }

    #[test]
    fn a_filler_begins_where_a_log_ends_and_nothing_else_does() {
        let next = batch(CompressionCodec::None, 1);
        let fill = filler_batch(Offset(90), Offset(100), LeaderEpoch(4));
        let both = Bytes::from([&fill[..], &next[..]].concat());
        let cut = begin_filler_at(both.clone(), Offset(95));
        let shorter = filler_batch(Offset(95), Offset(100), LeaderEpoch(4));
        assert_eq!(cut, [&shorter[..], &next[..]].concat());
        for at in [80, 90, 100, 101] {
            assert_eq!(begin_filler_at(both.clone(), Offset(at)), both);
        }
        let records = Bytes::from(batch(CompressionCodec::None, 5));
        assert_eq!(begin_filler_at(records.clone(), Offset(102)), records);
        let torn = both.slice(..20);
        assert_eq!(begin_filler_at(torn.clone(), Offset(95)), torn);
    }
}
