//! What a broker checks before it appends a client's batch, and what it writes into one.
//!
//! Every batch costs its header, a CRC-32C and a walk over its records, which finds wrong lengths, counts and offset
//! deltas, missing keys, and the max timestamp, which some producers write wrong in the header. Compressed records are
//! unpacked for it, up to a limit per request. Beyond the limit they are not unpacked if the topic needs no keys: the broker
//! trusts their header, and readers find any errors inside, because they check too.

use klar_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use thiserror::Error;

use super::faults::Faults;
use super::latest::NO_TIMESTAMP;
use super::{
    BatchError, BatchHeader, BatchView, Codec, MAX_DECOMPRESSED_BYTES, RecordSummary, Records,
};
use crate::ErrorCode;

/// What a topic demands of batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducedRules {
    /// `max.message.bytes`, header included.
    pub max_batch_bytes: usize,
    /// The topic is compacted: each record needs a key.
    pub keys_required: bool,
    /// The earliest and the latest timestamp that records may have, if they have one; `None` where brokers stamp them.
    pub timestamps_ms: Option<(i64, i64)>,
}

/// Faulty records that the refusals of one request name.
const MAX_NAMED_RECORDS: usize = 100;

/// Bytes the compressed batches of one request may expand to while they are checked: what can be unpacked without
/// other clients noticing. Where keys must be checked, the limit is [`MAX_DECOMPRESSED_BYTES`].
const MAX_UNPACKED_BYTES: usize = 32 * 1024 * 1024;

/// What a batch that does not unpack is charged beyond the records it gave: its decoder may have made this
/// much before it failed.
pub(super) const FAILED_BATCH_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of the smallest record: seven fields of one byte, key and value null.
const MIN_RECORD_BYTES: usize = 7;

/// What checking the batches of one request may still cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckBudget {
    /// What the compressed batches have expanded to so far.
    unpacked_bytes: usize,
    /// Uncompressed bytes that may still get another codec.
    pub(super) repack_bytes: usize,
    pub(super) named_records: usize,
}

impl Default for CheckBudget {
    fn default() -> CheckBudget {
        CheckBudget {
            unpacked_bytes: 0,
            repack_bytes: super::repack::MAX_REPACKED_BYTES,
            named_records: MAX_NAMED_RECORDS,
        }
    }
}

/// Why a produced batch is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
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
    UnpacksTooMuch,
    /// Some of them, for `record_errors`.
    #[error("{0}")]
    Records(Faults),
}

impl Refusal {
    /// What the client is told.
    pub fn code(&self) -> ErrorCode {
        match self {
            Refusal::Corrupt(BatchError::Crc | BatchError::Length(_) | BatchError::Magic(_)) => {
                ErrorCode::CorruptMessage
            }
            // Its producer made it so: CORRUPT_MESSAGE would have it sent again until it times out.
            Refusal::Invalid(_) | Refusal::Corrupt(_) => ErrorCode::InvalidRecord,
            Refusal::Records(faults) => faults.code(),
            Refusal::TooLarge { .. } | Refusal::UnpacksTooMuch => ErrorCode::MessageTooLarge,
            Refusal::UnknownCodec(_) => ErrorCode::UnsupportedCompressionType,
        }
    }
}

/// Checks a batch that comes alone, as [`validate_within`] does.
pub fn validate_produced(records: &[u8], rules: &ProducedRules) -> Result<BatchHeader, Refusal> {
    validate_within(records, rules, &mut CheckBudget::default())
}

/// The batch of one partition of a Produce request, which must be one alone and of the only format. What it holds is
/// not looked at.
pub fn only_batch(records: &[u8]) -> Result<BatchView<'_>, Refusal> {
    if records.is_empty() {
        return Err(Refusal::Invalid("a partition without a record batch"));
    }
    let batch = BatchView::first(records).map_err(|error| match error {
        BatchError::Magic(0 | 1) => Refusal::Invalid("only record format 2 is accepted"),
        error => Refusal::Corrupt(error),
    })?;
    let rest = &records[batch.bytes().len()..];
    if BatchView::first(rest).is_ok() {
        return Err(Refusal::Invalid(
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
pub fn validate_within(
    records: &[u8],
    rules: &ProducedRules,
    budget: &mut CheckBudget,
) -> Result<BatchHeader, Refusal> {
    let batch = only_batch(records)?;
    let rest = &records[batch.bytes().len()..];
    if records.len() > rules.max_batch_bytes {
        return Err(Refusal::TooLarge {
            bytes: records.len(),
            limit: rules.max_batch_bytes,
        });
    }
    if !batch.crc_ok() {
        return Err(Refusal::Corrupt(BatchError::Crc));
    }
    if !rest.is_empty() {
        return Err(Refusal::Invalid(
            "bytes are left over after the record batch",
        ));
    }
    let mut header = *batch.header();
    check_header(&header)?;
    match header.codec() {
        Ok(Codec::None) => {}
        Ok(codec) => check_packed(codec, &header, batch.body())?,
        Err(_) => return Err(Refusal::UnknownCodec(header.attributes & 0x7)),
    }
    header.max_timestamp_ms = check_records(&batch, rules, budget)?;
    Ok(header)
}

fn check_header(header: &BatchHeader) -> Result<(), Refusal> {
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
    Err(Refusal::Invalid(wrong))
}

/// Walks over the records, whose offset deltas must count up, and returns the latest timestamp.
pub(super) fn walk(
    records: &mut Records<'_>,
    mut look: impl FnMut(i32, &RecordSummary<'_>),
) -> Result<i64, BatchError> {
    let mut latest_ms = NO_TIMESTAMP;
    let mut index = 0;
    records.try_for_each(|record| {
        if record.offset.0 != i64::from(index) {
            return Err(BatchError::OffsetDelta);
        }
        latest_ms = latest_ms.max(record.timestamp_ms);
        look(index, record);
        index += 1;
        Ok(())
    })?;
    Ok(latest_ms)
}

/// What compressed records show while they stay closed: how they begin, and how many there can be at most.
fn check_packed(codec: Codec, header: &BatchHeader, body: &[u8]) -> Result<(), Refusal> {
    let unpacked = codec
        .most_unpacked(body)
        .ok_or(Refusal::Corrupt(BatchError::Unpack(codec)))?;
    let count = usize::try_from(header.record_count).unwrap_or(usize::MAX);
    if count > unpacked / MIN_RECORD_BYTES {
        Err(Refusal::Invalid(
            "more records than its compressed bytes can hold",
        ))
    } else {
        Ok(())
    }
}

/// Looks at every record, unpacking them if they are packed, and returns the latest timestamp. Where unpacking would
/// cost too much, and no keys are required, the header's word is returned.
fn check_records(
    batch: &BatchView<'_>,
    rules: &ProducedRules,
    budget: &mut CheckBudget,
) -> Result<i64, Refusal> {
    let (header, body) = (batch.header(), batch.body().len());
    let packed = header.codec() != Ok(Codec::None);
    let limit = if rules.keys_required {
        MAX_DECOMPRESSED_BYTES
    } else {
        MAX_UNPACKED_BYTES
    };
    let limit = limit.saturating_sub(budget.unpacked_bytes);
    let mut records = match batch.records(limit) {
        _ if packed && limit == 0 => {
            return if rules.keys_required {
                Err(Refusal::UnpacksTooMuch)
            } else {
                rules.believe(header, budget)
            };
        }
        Ok(records) => records,
        Err(error) => return Err(budget.failed(error, 0)),
    };
    let mut faults = Faults::default();
    let walked = walk(&mut records, |index, record| {
        if let Some(fault) = rules.fault_of(header, record) {
            faults.add(index, fault, budget);
        }
    });
    let error = match walked {
        Ok(latest_ms) => {
            if packed {
                budget.charge(records.uncompressed_bytes(body));
            }
            return faults.refused().map(|()| latest_ms);
        }
        Err(error) if !packed => return Err(Refusal::Corrupt(error)),
        Err(error) => error,
    };
    let refusal = budget.failed(error, records.uncompressed_bytes(body));
    if !error.is_over_limit() || rules.keys_required {
        return Err(refusal);
    }
    faults.refused()?;
    rules.believe(header, budget)
}

impl CheckBudget {
    fn charge(&mut self, bytes: u64) {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.unpacked_bytes = self.unpacked_bytes.saturating_add(bytes);
    }

    /// The refusal of a batch that went wrong after `bytes` of records.
    fn failed(&mut self, error: BatchError, bytes: u64) -> Refusal {
        self.charge(bytes.saturating_add(FAILED_BATCH_BYTES as u64));
        if error.is_over_limit() {
            Refusal::UnpacksTooMuch
        } else {
            Refusal::Corrupt(error)
        }
    }
}

/// Gives the batch at the front of `batch` its place in the log. The CRC does not cover these fields.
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
