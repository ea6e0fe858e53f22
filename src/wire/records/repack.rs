//! Gives a batch another codec, as a leader does for topics whose `compression.type` is not `producer`.
//!
//! The uncompressed bytes of the records stay the same; codec, length and CRC change.

use std::io::Read;

use bytes::Bytes;

use super::codec::OVER_LIMIT;
use super::validate::{FAILED_BATCH_BYTES, walk};
use super::{BatchError, BatchHeader, BatchView, CheckBudget, Codec, Records, Refusal};

/// Bytes of uncompressed records that one request may have packed anew: what other clients hardly notice.
pub(super) const MAX_REPACKED_BYTES: usize = 32 * 1024 * 1024;

/// How a topic's batches are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packing {
    pub codec: Codec,
    /// The codec's own; `None` is its default.
    pub level: Option<i32>,
}

/// A produced batch that was checked, packed as `packing` says. One that has that codec stays as it is, and so does
/// one that would unpack to more than is left of the request's budget.
///
/// # Errors
/// Records that do not unpack or do not count.
pub fn repacked(
    batch: Bytes,
    packing: Packing,
    budget: &mut CheckBudget,
) -> Result<Bytes, Refusal> {
    let view = BatchView::first(&batch).map_err(Refusal::Corrupt)?;
    let mut header = *view.header();
    let codec = header.codec().map_err(Refusal::Corrupt)?;
    if codec == packing.codec {
        return Ok(batch);
    }
    let Some(plain) = unpacked(codec, view.body(), budget)? else {
        return Ok(batch);
    };
    if codec != Codec::None {
        let unpacked = BatchHeader {
            attributes: header.attributes & !BatchHeader::CODEC,
            ..header
        };
        let mut records = Records::new(unpacked, &plain, plain.len()).map_err(Refusal::Corrupt)?;
        walk(&mut records, |_, _| ()).map_err(Refusal::Corrupt)?;
    }
    let mut out = vec![0; BatchHeader::BYTES];
    let unwritable = |_| Refusal::Corrupt(BatchError::TooLargeToWrite);
    packing
        .codec
        .pack_at(packing.level, &plain, &mut out)
        .map_err(unwritable)?;
    let length = out.len() - BatchHeader::LENGTH_COUNTS_FROM;
    header.length =
        i32::try_from(length).map_err(|_| Refusal::Corrupt(BatchError::TooLargeToWrite))?;
    header.attributes = header.attributes & !BatchHeader::CODEC | packing.codec.bits();
    header.seal(&mut out);
    Ok(out.into())
}

/// The records uncompressed; `None` if they are more than the budget has left.
fn unpacked(
    codec: Codec,
    body: &[u8],
    budget: &mut CheckBudget,
) -> Result<Option<Vec<u8>>, Refusal> {
    let limit = budget.repack_bytes;
    if limit == 0 {
        return Ok(None);
    }
    let mut plain = Vec::new();
    let unpacker = codec.unpack(body, limit);
    let read = unpacker.and_then(|packed| packed.take(limit as u64 + 1).read_to_end(&mut plain));
    let failed = if read.is_err() { FAILED_BATCH_BYTES } else { 0 };
    budget.repack_bytes = limit.saturating_sub(plain.len().saturating_add(failed));
    match read {
        Ok(_) => Ok((plain.len() <= limit).then_some(plain)),
        Err(error) if error.kind() == OVER_LIMIT => Ok(None),
        Err(_) => Err(Refusal::Corrupt(BatchError::Unpack(codec))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, batches};

    fn batch(codec: Codec, count: usize) -> Bytes {
        let mut builder = BatchBuilder::new().codec(codec);
        for n in 0..count {
            let ms = i64::try_from(n).expect("small");
            builder.push(ms, Some(b"key"), Some(&[7; 100]), &[(b"h", None)]);
        }
        builder.build().expect("small").into()
    }

    fn records(batch: &[u8]) -> Vec<super::super::OwnedRecord> {
        let view = batches(batch).next().expect("one").expect("whole");
        assert!(view.crc_ok());
        let mut records = view.records(1 << 20).expect("readable");
        let mut found = Vec::new();
        while let Some(record) = records.next_record().expect("readable") {
            found.push(record.to_owned());
        }
        found
    }

    #[test]
    fn every_codec_becomes_every_other_and_the_records_stay() {
        for from in Codec::ALL {
            let produced = batch(from, 20);
            for codec in Codec::ALL {
                for level in [None, Some(1), Some(9)] {
                    let packing = Packing { codec, level };
                    let stored = repacked(produced.clone(), packing, &mut CheckBudget::default());
                    let stored = stored.expect("sound");
                    let header = BatchHeader::parse(&stored).expect("a header");
                    assert_eq!(header.codec(), Ok(codec));
                    assert_eq!(header.total_bytes(), stored.len());
                    assert_eq!(records(&stored), records(&produced), "{from} to {codec}");
                    assert_eq!(from == codec, stored == produced);
                }
            }
        }
    }

    #[test]
    fn batches_that_do_not_unpack_use_the_budget_up() {
        let codec = Codec::Lz4;
        let packing = Packing { codec, level: None };
        let mut cut = batch(Codec::Gzip, 20).to_vec();
        cut.truncate(cut.len() - 10);
        let mut header = BatchHeader::parse(&cut).expect("a header");
        header.length -= 10;
        header.seal(&mut cut);
        let cut = Bytes::from(cut);
        let mut budget = CheckBudget::default();
        let most = MAX_REPACKED_BYTES / FAILED_BATCH_BYTES;
        for _ in 0..most {
            assert!(repacked(cut.clone(), packing, &mut budget).is_err());
        }
        assert_eq!(repacked(cut.clone(), packing, &mut budget), Ok(cut));
    }

    #[test]
    fn what_would_unpack_to_more_than_the_budget_stays_as_it_came() {
        let packing = Packing {
            codec: Codec::Lz4,
            level: None,
        };
        let mut budget = CheckBudget::default();
        budget.repack_bytes = 3_000;
        for (count, is_repacked) in [(20, true), (20, false), (1, false)] {
            let produced = batch(Codec::Gzip, count);
            let stored = repacked(produced.clone(), packing, &mut budget).expect("sound");
            assert_eq!(stored != produced, is_repacked);
        }
    }
}
