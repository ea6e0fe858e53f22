//! Gives a batch another codec, as a leader does for topics whose `compression.type` is not `producer`.
//!
//! The uncompressed bytes of the records stay the same; codec, length and CRC change.

use std::io::Read;

use bytes::Bytes;

use super::codec::OVER_LIMIT;
use super::validate::{FAILED_BATCH_BYTES, visit_records};
use super::{
    BatchError, BatchHeader, BatchRecordReader, BatchValidationError, BatchView, CompressionCodec,
    ValidationBudget,
};

/// How many uncompressed bytes one request may recompress, so that other clients hardly notice.
pub(super) const MAX_RECOMPRESSED_BYTES: usize = 32 * 1024 * 1024;

/// How a topic's batches are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetCompression {
    pub codec: CompressionCodec,
    /// The codec's compression level; `None` is its default.
    pub level: Option<i32>,
}

/// Recompresses a validated batch with the `target` codec. The batch is returned unchanged if it already has that
/// codec, or if it would exceed the request's remaining budget.
///
/// # Errors
/// The records do not decompress, or their count or offsets are wrong.
pub fn recompress_batch(
    batch: Bytes,
    target: TargetCompression,
    budget: &mut ValidationBudget,
) -> Result<Bytes, BatchValidationError> {
    let view = BatchView::first(&batch).map_err(BatchValidationError::Corrupt)?;
    let mut header = *view.header();
    let codec = header.codec().map_err(BatchValidationError::Corrupt)?;
    if codec == target.codec {
        return Ok(batch);
    }
    let Some(plain) = decompress_within_budget(codec, view.body(), budget)? else {
        return Ok(batch);
    };
    if codec != CompressionCodec::None {
        let unpacked = BatchHeader {
            attributes: header.attributes & !BatchHeader::CODEC,
            ..header
        };
        let mut records = BatchRecordReader::new(unpacked, &plain, plain.len())
            .map_err(BatchValidationError::Corrupt)?;
        visit_records(&mut records, |_, _| ()).map_err(BatchValidationError::Corrupt)?;
    }
    let mut out = vec![0; BatchHeader::BYTES];
    let unwritable = |_| BatchValidationError::Corrupt(BatchError::TooLargeToWrite);
    target
        .codec
        .compress_with_level(target.level, &plain, &mut out)
        .map_err(unwritable)?;
    let length = out.len() - BatchHeader::LENGTH_COUNTS_FROM;
    header.length = i32::try_from(length)
        .map_err(|_| BatchValidationError::Corrupt(BatchError::TooLargeToWrite))?;
    header.attributes = header.attributes & !BatchHeader::CODEC | target.codec.bits();
    header.seal(&mut out);
    Ok(out.into())
}

/// The records uncompressed; `None` if they are more than the budget has left.
fn decompress_within_budget(
    codec: CompressionCodec,
    body: &[u8],
    budget: &mut ValidationBudget,
) -> Result<Option<Vec<u8>>, BatchValidationError> {
    let limit = budget.recompress_bytes;
    if limit == 0 {
        return Ok(None);
    }
    let mut plain = Vec::new();
    let decoder = codec.decompress(body, limit);
    let read = decoder.and_then(|packed| packed.take(limit as u64 + 1).read_to_end(&mut plain));
    let failed = if read.is_err() { FAILED_BATCH_BYTES } else { 0 };
    budget.recompress_bytes = limit.saturating_sub(plain.len().saturating_add(failed));
    match read {
        Ok(_) => Ok((plain.len() <= limit).then_some(plain)),
        Err(error) if error.kind() == OVER_LIMIT => Ok(None),
        Err(_) => Err(BatchValidationError::Corrupt(BatchError::Unpack(codec))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, batches};

    fn batch(codec: CompressionCodec, count: usize) -> Bytes {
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
        for from in CompressionCodec::ALL {
            let produced = batch(from, 20);
            for codec in CompressionCodec::ALL {
                for level in [None, Some(1), Some(9)] {
                    let target = TargetCompression { codec, level };
                    let stored = recompress_batch(
                        produced.clone(),
                        target,
                        &mut ValidationBudget::default(),
                    );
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
        let codec = CompressionCodec::Lz4;
        let target = TargetCompression { codec, level: None };
        let mut cut = batch(CompressionCodec::Gzip, 20).to_vec();
        cut.truncate(cut.len() - 10);
        let mut header = BatchHeader::parse(&cut).expect("a header");
        header.length -= 10;
        header.seal(&mut cut);
        let cut = Bytes::from(cut);
        let mut budget = ValidationBudget::default();
        let most = MAX_RECOMPRESSED_BYTES / FAILED_BATCH_BYTES;
        for _ in 0..most {
            assert!(recompress_batch(cut.clone(), target, &mut budget).is_err());
        }
        assert_eq!(recompress_batch(cut.clone(), target, &mut budget), Ok(cut));
    }

    #[test]
    fn a_batch_over_the_budget_is_not_recompressed() {
        let target = TargetCompression {
            codec: CompressionCodec::Lz4,
            level: None,
        };
        let mut budget = ValidationBudget::default();
        budget.recompress_bytes = 3_000;
        for (count, is_repacked) in [(20, true), (20, false), (1, false)] {
            let produced = batch(CompressionCodec::Gzip, count);
            let stored = recompress_batch(produced.clone(), target, &mut budget).expect("sound");
            assert_eq!(stored != produced, is_repacked);
        }
    }
}
