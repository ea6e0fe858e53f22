//! What a reader has left out, and why. Exports and resends list it in this form; copies and searches keep the sentence.

use serde::{Deserialize, Serialize};

use crate::CommandSuccess;
use crate::amounts::pluralize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum OmissionReason {
    /// The requested number of records was reached.
    Limit,
    Deleted,
    /// A followed log became shorter.
    Truncated,
    Offline,
    OpenTransaction,
    Aborted,
    NoKey,
    /// A key is in several partitions, so it has no single latest record.
    SplitKey,
    Undecodable,
    FilterFailed,
    /// Nothing matches, and no record has a field that the filter reads.
    AbsentField,
    /// The timestamps of a partition do not rise with its offsets.
    TimestampOrder,
    /// A start file lacks the records that a group would read next.
    GroupPosition,
    /// A start file cannot describe it.
    NotInStartFile,
    /// A reason that a later version has added.
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReadOmission {
    pub reason: OmissionReason,
    /// `None` if that is unknown, or if it is not about records. A bound if the sentence says "up to" or "at least".
    pub records: Option<u64>,
    pub sentence: String,
}

impl ReadOmission {
    pub fn new(reason: OmissionReason, sentence: String) -> ReadOmission {
        ReadOmission {
            reason,
            records: None,
            sentence,
        }
    }

    /// `None` for no records. `sentence` gets their number in words, such as `2 records`.
    pub fn counted(
        reason: OmissionReason,
        records: u64,
        sentence: impl FnOnce(&str) -> String,
    ) -> Option<ReadOmission> {
        (records > 0).then(|| ReadOmission {
            reason,
            records: Some(records),
            sentence: sentence(&pluralize(records, "record")),
        })
    }

    /// `offsets` were in the range, but no longer in the log.
    pub fn deleted(offsets: u64) -> Option<ReadOmission> {
        ReadOmission::counted(OmissionReason::Deleted, offsets, |records| {
            format!("Left out up to {records} that the log no longer has.")
        })
    }

    /// `offsets` lie between the last stable offset and the high watermark.
    pub fn behind_open_transaction(offsets: u64) -> Option<ReadOmission> {
        ReadOmission::counted(OmissionReason::OpenTransaction, offsets, |records| {
            format!("A transaction is open, and holds back up to {records}.")
        })
    }

    pub fn aborted(records: u64) -> Option<ReadOmission> {
        ReadOmission::counted(OmissionReason::Aborted, records, |records| {
            format!("Left out {records} of aborted transactions.")
        })
    }

    pub fn without_key(records: u64) -> Option<ReadOmission> {
        ReadOmission::counted(OmissionReason::NoKey, records, |records| {
            format!("Left out {records} without a key.")
        })
    }
}

impl CommandSuccess {
    /// Lists the omissions, and appends their sentences for those who read only the text.
    pub fn with_omissions(mut self, left_out: Vec<ReadOmission>) -> CommandSuccess {
        for omission in &left_out {
            self.sentence += &format!(" {}", omission.sentence);
        }
        CommandSuccess { left_out, ..self }
    }
}
