//! Per-record validation errors, as reported in the `record_errors` of a Produce response (KIP-467).

use std::fmt;

use thiserror::Error;

use super::max_timestamp::NO_TIMESTAMP;
use super::{BatchHeader, BatchValidationError, RecordSummary, ValidationBudget, ValidationRules};
use crate::ErrorCode;

/// Why a topic cannot take one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum RecordFault {
    #[error("a compacted topic cannot accept a record without a key")]
    KeyMissing,
    #[error("only brokers may set the timestamp type LogAppendTime")]
    LogAppendTime,
    #[error("timestamp {timestamp_ms} is not between {earliest_ms} and {latest_ms}")]
    Timestamp {
        timestamp_ms: i64,
        earliest_ms: i64,
        latest_ms: i64,
    },
}

/// The faulty records of one batch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordFaults {
    /// The first ones by their positions in the batch, as many as the request's budget allows.
    pub reported: Vec<(i32, RecordFault)>,
    /// How many there are.
    pub count: u32,
    has_timestamp_fault: bool,
}

impl RecordFaults {
    pub(super) fn add(&mut self, index: i32, fault: RecordFault, budget: &mut ValidationBudget) {
        self.count += 1;
        self.has_timestamp_fault |= fault != RecordFault::KeyMissing;
        if budget.reportable_records > 0 {
            budget.reportable_records -= 1;
            self.reported.push((index, fault));
        }
    }

    /// An invalid timestamp takes precedence over other faults.
    pub(super) fn code(&self) -> ErrorCode {
        if self.has_timestamp_fault {
            ErrorCode::InvalidTimestamp
        } else {
            ErrorCode::InvalidRecord
        }
    }

    pub(super) fn into_result(self) -> Result<(), BatchValidationError> {
        match self.count {
            0 => Ok(()),
            _ => Err(BatchValidationError::Records(self)),
        }
    }
}

impl fmt::Display for RecordFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = if self.count == 1 { "record" } else { "records" };
        write!(
            f,
            "{} {records} of the batch cannot be accepted",
            self.count
        )?;
        match self.reported.first() {
            Some((index, fault)) => write!(f, "; record {index}: {fault}"),
            None => Ok(()),
        }
    }
}

impl ValidationRules {
    #[inline]
    pub(super) fn fault_of(
        &self,
        header: &BatchHeader,
        record: &RecordSummary<'_>,
    ) -> Option<RecordFault> {
        if self.keys_required && record.key.is_none() {
            return Some(RecordFault::KeyMissing);
        }
        if header.is_log_append_time() {
            Some(RecordFault::LogAppendTime)
        } else {
            self.timestamp_fault(record.timestamp_ms)
        }
    }

    fn timestamp_fault(&self, timestamp_ms: i64) -> Option<RecordFault> {
        let (earliest_ms, latest_ms) = self.timestamps_ms?;
        let fits =
            timestamp_ms == NO_TIMESTAMP || (earliest_ms..=latest_ms).contains(&timestamp_ms);
        (!fits).then_some(RecordFault::Timestamp {
            timestamp_ms,
            earliest_ms,
            latest_ms,
        })
    }

    /// Validates the header's timestamps of a batch that is not decompressed, and returns its max timestamp.
    pub(super) fn check_header_timestamps(
        &self,
        header: &BatchHeader,
        budget: &mut ValidationBudget,
    ) -> Result<i64, BatchValidationError> {
        let mut faults = RecordFaults::default();
        let timestamps = [header.base_timestamp_ms, header.max_timestamp_ms];
        let fault = if header.is_log_append_time() {
            Some(RecordFault::LogAppendTime)
        } else {
            timestamps
                .into_iter()
                .find_map(|ms| self.timestamp_fault(ms))
        };
        if let Some(fault) = fault {
            faults.add(0, fault, budget);
        }
        faults.into_result().map(|()| header.max_timestamp_ms)
    }
}
