//! Explains a wrong last value of an aggregation. The requests do not show which input it consists of.

use super::CheckFix::{self, InWords};
use super::{RecordDiagnosis, interruption_text};
use crate::aggregation::ValueChange;
use crate::history::{HistoryEntry, RunHistory};

pub fn diagnose_last_value(history: &RunHistory, change: ValueChange) -> RecordDiagnosis {
    let mut entries = history.from(0);
    let interruption = entries.find_map(|(index, entry)| Some((index, interruption_text(entry)?)));
    let rewind = history.rewind_after(0);
    let mut commits = history.entries.iter().filter_map(HistoryEntry::commit);
    let has_transactions = commits.any(|commit| commit.transactional_id.is_some());

    let (cause, fix) = match (change, &interruption) {
        (ValueChange::Lower, Some((_, interruption))) => (
            format!("{interruption}, and the value lacks some of the input."),
            InWords(if history.entries.iter().any(HistoryEntry::is_program_end) {
                "Keep the state where it survives a restart, and commit input only once it is there."
            } else {
                "Keep the state with its partition, and restore it when partitions are assigned."
            }),
        ),
        (ValueChange::Lower, None) => (
            "The value lacks some of the input, although the program was not interrupted.".to_owned(),
            InWords("Look in the program's output for a failed write or a skipped record."),
        ),
        (ValueChange::Higher, _) => (
            match rewind {
                Some(_) => "Some input was read again, and the value counts it twice.".to_owned(),
                None => "The value is too high, although no input was read again.".to_owned(),
            },
            if has_transactions {
                InWords("A transaction does not undo the program's own state. After an abort or a restart, restore it from what was committed.")
            } else {
                CheckFix::UseTransactions("Update the state and commit the offsets in one transaction")
            },
        ),
        (ValueChange::Unknown, _) => (
            "The values are not numbers that only grow, so klar cannot tell whether input is missing or counts twice.".to_owned(),
            InWords("If this output is not an aggregation, name an id with --match."),
        ),
    };

    let interruption = interruption.map(|(index, _)| index);
    let before = &history.entries[..interruption.or(rewind).unwrap_or(0)];
    let commit = before.iter().rposition(|entry| entry.commit().is_some());
    RecordDiagnosis {
        cause,
        fix,
        evidence: [commit, interruption, rewind]
            .into_iter()
            .flatten()
            .collect(),
    }
}
