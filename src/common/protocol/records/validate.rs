//! Validation of a client's batch before it is appended, and the header fields that a broker sets.
//!
//! Every batch gets a header check, a CRC-32C and a pass over its records, which finds wrong lengths, counts and offset
//! deltas, missing keys, and the max timestamp, which some producers write wrong in the header. Compressed records are
//! decompressed for it, up to a limit per request. Beyond the limit, if the topic needs no keys, the broker trusts the
//! header; consumers check too and find any errors inside.

use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use thiserror::Error;

use super::faults::RecordFaults;
use super::max_timestamp::NO_TIMESTAMP;
use super::{
    BatchError, BatchHeader, BatchRecordReader, BatchView, CompressionCodec,
    MAX_DECOMPRESSED_BYTES, RecordSummary,
};
use crate::ErrorCode;

/// What a topic demands of batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ValidationRules {
    /// `max.message.bytes`, header included.
    pub max_batch_bytes: usize,
    /// The topic is compacted: each record needs a key.
    pub keys_required: bool,
    /// The earliest and the latest timestamp that records may have, if they have one; `None` where brokers stamp them.
    pub timestamps_ms: Option<(i64, i64)>,
}

/// How many invalid records the response to one request lists.
const MAX_REPORTED_RECORDS: usize = 100;

/// Bytes the compressed batches of one request may expand to while they are checked: what can be unpacked without
/// other clients noticing. Where keys must be checked, the limit is [`MAX_DECOMPRESSED_BYTES`].
const MAX_VALIDATED_BYTES: usize = 32 * 1024 * 1024;

/// The extra charge for a batch that fails to decompress: its decoder may have produced this much before it failed.
pub(super) const FAILED_BATCH_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of the smallest record: seven fields of one byte, key and value null.
const MIN_RECORD_BYTES: usize = 7;

/// What checking the batches of one request may still cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValidationBudget {
    /// What the compressed batches have expanded to so far.
    decompressed_bytes: usize,
    /// Uncompressed bytes that may still get another codec.
    pub(super) recompress_bytes: usize,
    pub(super) reportable_records: usize,
}

impl Default for ValidationBudget {
    fn default() -> ValidationBudget {
        ValidationBudget {
            decompressed_bytes: 0,
            recompress_bytes: super::recompress::MAX_RECOMPRESSED_BYTES,
            reportable_records: MAX_REPORTED_RECORDS,
        }
    }
}

/// Why a produced batch is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BatchValidationError {
    #[error("{0}")]
    Invalid(&'static str),
    #[error("{0}")]
    Corrupt(BatchError),
    #[error("the batch has {bytes} bytes, more than max.message.bytes = {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error("compression type {0} does not exist")]
    UnknownCodec(i16),
    #[error(
        "the compressed batches of the request expand to more than {MAX_DECOMPRESSED_BYTES} bytes, the limit for compacted topics"
    )]
    DecompressionLimit,
    /// Invalid records, for `record_errors`.
    #[error("{0}")]
    Records(RecordFaults),
}

impl BatchValidationError {
    /// The error code for the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            BatchValidationError::Corrupt(
                BatchError::Crc | BatchError::Length(_) | BatchError::Magic(_),
            ) => ErrorCode::CorruptMessage,
            // The producer built it that way: with CORRUPT_MESSAGE it would retry until it times out.
            BatchValidationError::Invalid(_) | BatchValidationError::Corrupt(_) => {
                ErrorCode::InvalidRecord
            }
            BatchValidationError::Records(faults) => faults.code(),
            BatchValidationError::TooLarge { .. } | BatchValidationError::DecompressionLimit => {
                ErrorCode::MessageTooLarge
            }
            BatchValidationError::UnknownCodec(_) => ErrorCode::UnsupportedCompressionType,
        }
    }
}

/// Like [`validate_with_budget`], with a fresh budget.
pub fn validate_produced(
    records: &[u8],
    rules: &ValidationRules,
) -> Result<BatchHeader, BatchValidationError> {
    validate_with_budget(records, rules, &mut ValidationBudget::default())
}

/// Checks that a partition's data in a Produce request is a single batch of format 2, without looking at its records.
pub fn single_batch(records: &[u8]) -> Result<BatchView<'_>, BatchValidationError> {
    if records.is_empty() {
        return Err(BatchValidationError::Invalid(
            "a partition without a record batch",
        ));
    }
    let batch = BatchView::first(records).map_err(|error| match error {
        BatchError::Magic(0 | 1) => {
            BatchValidationError::Invalid("only record format 2 is accepted")
        }
        error => BatchValidationError::Corrupt(error),
    })?;
    let rest = &records[batch.bytes().len()..];
    if BatchView::first(rest).is_ok() {
        return Err(BatchValidationError::Invalid(
            "more than one record batch for a partition",
        ));
    }
    Ok(batch)
}

/// Checks the records of one partition of a Produce request: exactly one batch that may be appended. All
/// partitions of a request share one budget.
///
/// Returns the header with the latest timestamp that the records have; what the producer wrote there is corrected by
/// [`with_latest_timestamp`](super::with_latest_timestamp).
pub fn validate_with_budget(
    records: &[u8],
    rules: &ValidationRules,
    budget: &mut ValidationBudget,
) -> Result<BatchHeader, BatchValidationError> {
    let batch = single_batch(records)?;
    let rest = &records[batch.bytes().len()..];
    if records.len() > rules.max_batch_bytes {
        return Err(BatchValidationError::TooLarge {
            bytes: records.len(),
            limit: rules.max_batch_bytes,
        });
    }
    if !batch.crc_ok() {
        return Err(BatchValidationError::Corrupt(BatchError::Crc));
    }
    if !rest.is_empty() {
        return Err(BatchValidationError::Invalid(
            "bytes are left over after the record batch",
        ));
    }
    let mut header = *batch.header();
    check_header(&header)?;
    match header.codec() {
        Ok(CompressionCodec::None) => {}
        Ok(codec) => check_compressed(codec, &header, batch.body())?,
        Err(_) => return Err(BatchValidationError::UnknownCodec(header.attributes & 0x7)),
    }
    header.max_timestamp_ms = check_records(&batch, rules, budget)?;
    Ok(header)
}

fn check_header(header: &BatchHeader) -> Result<(), BatchValidationError> {
    let wrong = if header.base_offset != Offset::ZERO {
        "a produced batch begins at offset 0"
    } else if header.record_count <= 0 {
        "a batch without records"
    } else if header.last_offset_delta != header.record_count - 1 {
        "the last offset delta does not match the count of records"
    } else if header.is_control() {
        "clients may not write control records"
    } else if header.has_delete_horizon() {
        "clients may not write a delete horizon"
    } else if header.has_producer() && (header.base_sequence < 0 || header.producer_epoch.0 < 0) {
        "a producer id without a sequence or an epoch"
    } else if header.is_transactional() && !header.has_producer() {
        "a transactional batch without a producer id"
    } else {
        return Ok(());
    };
    Err(BatchValidationError::Invalid(wrong))
}

/// Walks over the records, whose offset deltas must count up, and returns the latest timestamp.
pub(super) fn visit_records(
    records: &mut BatchRecordReader<'_>,
    mut visit: impl FnMut(i32, &RecordSummary<'_>),
) -> Result<i64, BatchError> {
    let mut latest_ms = NO_TIMESTAMP;
    let mut index = 0;
    records.try_for_each(|record| {
        if record.offset.0 != i64::from(index) {
            return Err(BatchError::OffsetDelta);
        }
        latest_ms = latest_ms.max(record.timestamp_ms);
        visit(index, record);
        index += 1;
        Ok(())
    })?;
    Ok(latest_ms)
}

/// Checks compressed records without decompressing them: their magic bytes and the most records they can hold.
fn check_compressed(
    codec: CompressionCodec,
    header: &BatchHeader,
    body: &[u8],
) -> Result<(), BatchValidationError> {
    let max_size = codec
        .max_decompressed_size(body)
        .ok_or(BatchValidationError::Corrupt(BatchError::Unpack(codec)))?;
    let count = usize::try_from(header.record_count).unwrap_or(usize::MAX);
    if count > max_size / MIN_RECORD_BYTES {
        Err(BatchValidationError::Invalid(
            "more records than its compressed bytes can hold",
        ))
    } else {
        Ok(())
    }
}

/// Validates every record and returns the max timestamp. If decompression would exceed the budget and no keys are
/// required, returns the header's value.
fn check_records(
    batch: &BatchView<'_>,
    rules: &ValidationRules,
    budget: &mut ValidationBudget,
) -> Result<i64, BatchValidationError> {
    let (header, body) = (batch.header(), batch.body().len());
    let compressed = header.codec() != Ok(CompressionCodec::None);
    let limit = if rules.keys_required {
        MAX_DECOMPRESSED_BYTES
    } else {
        MAX_VALIDATED_BYTES
    };
    let limit = limit.saturating_sub(budget.decompressed_bytes);
    let mut records = match batch.records(limit) {
        _ if compressed && limit == 0 => {
            return if rules.keys_required {
                Err(BatchValidationError::DecompressionLimit)
            } else {
                rules.check_header_timestamps(header, budget)
            };
        }
        Ok(records) => records,
        Err(error) => return Err(budget.charge_failure(error, 0)),
    };
    let mut faults = RecordFaults::default();
    let walked = visit_records(&mut records, |index, record| {
        if let Some(fault) = rules.fault_of(header, record) {
            faults.add(index, fault, budget);
        }
    });
    let error = match walked {
        Ok(latest_ms) => {
            if compressed {
                budget.charge(records.uncompressed_bytes(body));
            }
            return faults.into_result().map(|()| latest_ms);
        }
        Err(error) if !compressed => return Err(BatchValidationError::Corrupt(error)),
        Err(error) => error,
    };
    let rejection = budget.charge_failure(error, records.uncompressed_bytes(body));
    if !error.is_over_limit() || rules.keys_required {
        return Err(rejection);
    }
    faults.into_result()?;
    rules.check_header_timestamps(header, budget)
}

impl ValidationBudget {
    fn charge(&mut self, bytes: u64) {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.decompressed_bytes = self.decompressed_bytes.saturating_add(bytes);
    }

    /// Charges for a batch that failed after `bytes` of records, and returns its error.
    fn charge_failure(&mut self, error: BatchError, bytes: u64) -> BatchValidationError {
        self.charge(bytes.saturating_add(FAILED_BATCH_BYTES as u64));
        if error.is_over_limit() {
            BatchValidationError::DecompressionLimit
        } else {
            BatchValidationError::Corrupt(error)
        }
    }
}

/// Sets the base offset and leader epoch of the first batch. The CRC does not cover these fields.
///
/// Panics if `batch` is shorter than a header.
pub fn set_base(batch: &mut [u8], offset: Offset, epoch: LeaderEpoch) {
    batch[0..8].copy_from_slice(&offset.0.to_be_bytes());
    batch[12..16].copy_from_slice(&epoch.0.to_be_bytes());
}

/// Stamps all records of the batch with the broker's clock and computes the CRC anew.
///
/// Panics if `batch` is not a whole batch.
pub fn set_log_append_time(batch: &mut [u8], now_ms: i64) {
    let mut header = BatchHeader::parse(batch).expect("the caller checked the batch");
    header.attributes |= BatchHeader::LOG_APPEND_TIME;
    header.max_timestamp_ms = now_ms;
    header.seal(batch);
}

/// Gives the batch another producer, for a producer that had to ask for a new id, and computes the CRC anew.
///
/// Panics if `batch` is not a whole batch.
pub fn set_producer(batch: &mut [u8], id: ProducerId, epoch: ProducerEpoch, base_sequence: i32) {
    let mut header = BatchHeader::parse(batch).expect("the caller made the batch");
    header.producer_id = id;
    header.producer_epoch = epoch;
    header.base_sequence = base_sequence;
    header.seal(batch);
}
