//! Records that a topic cannot take, found one by one, as the `record_errors` of Produce name them (KIP-467).

use std::fmt;

use thiserror::Error;

use super::latest::NO_TIMESTAMP;
use super::{BatchHeader, CheckBudget, ProducedRules, RecordSummary, Refusal};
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
pub struct Faults {
    /// The first ones by their positions in the batch, as many as the request's budget allows.
    pub named: Vec<(i32, RecordFault)>,
    /// How many there are.
    pub count: u32,
    untimely: bool,
}

impl Faults {
    pub(super) fn add(&mut self, index: i32, fault: RecordFault, budget: &mut CheckBudget) {
        self.count += 1;
        self.untimely |= fault != RecordFault::KeyMissing;
        if budget.named_records > 0 {
            budget.named_records -= 1;
            self.named.push((index, fault));
        }
    }

    /// A wrong timestamp is what the client hears of, whatever else is wrong.
    pub(super) fn code(&self) -> ErrorCode {
        if self.untimely {
            ErrorCode::InvalidTimestamp
        } else {
            ErrorCode::InvalidRecord
        }
    }

    pub(super) fn refused(self) -> Result<(), Refusal> {
        match self.count {
            0 => Ok(()),
            _ => Err(Refusal::Records(self)),
        }
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = if self.count == 1 { "record" } else { "records" };
        write!(f, "{} {records} of the batch cannot be taken", self.count)?;
        match self.named.first() {
            Some((index, fault)) => write!(f, "; record {index}: {fault}"),
            None => Ok(()),
        }
    }
}

impl ProducedRules {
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
            self.untimely(record.timestamp_ms)
        }
    }

    fn untimely(&self, timestamp_ms: i64) -> Option<RecordFault> {
        let (earliest_ms, latest_ms) = self.timestamps_ms?;
        let fits =
            timestamp_ms == NO_TIMESTAMP || (earliest_ms..=latest_ms).contains(&timestamp_ms);
        (!fits).then_some(RecordFault::Timestamp {
            timestamp_ms,
            earliest_ms,
            latest_ms,
        })
    }

    /// The latest timestamp of records that stay packed, by what their header says.
    pub(super) fn believe(
        &self,
        header: &BatchHeader,
        budget: &mut CheckBudget,
    ) -> Result<i64, Refusal> {
        let mut faults = Faults::default();
        let told = [header.base_timestamp_ms, header.max_timestamp_ms];
        let fault = if header.is_log_append_time() {
            Some(RecordFault::LogAppendTime)
        } else {
            told.into_iter().find_map(|ms| self.untimely(ms))
        };
        if let Some(fault) = fault {
            faults.add(0, fault, budget);
        }
        faults.refused().map(|()| header.max_timestamp_ms)
    }
}
