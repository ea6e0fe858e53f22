//! Explains a duplicate of a program that uses transactions.

use super::CheckFix::{self, InWords, Joined};
use super::{RecordDiagnosis, RecordHistory, WriteAttempt, diagnosis};
use crate::history::{GroupMetadata, HistoryEntry, HistoryEvent, TransactionEnd};

const FIX_END_FIRST: CheckFix = InWords(
    "Do not leave a transaction open during a rebalance: finish the polled records and end it before the partitions \
     are revoked.",
);
const FIX_SEND_METADATA: CheckFix = InWords(
    "Pass the consumer's group metadata with the offsets, and abort if they are refused. End an open transaction \
     before the partitions are revoked.",
);
const FIX_WITHOUT_METADATA: CheckFix = Joined(&[
    FIX_END_FIRST,
    InWords(
        "This client's request has no field for the member, so only a transactional id for each input partition fences \
         an instance that misses the rebalance.",
    ),
]);

fn is_rebalance(entry: &HistoryEntry) -> bool {
    matches!(
        entry.event,
        HistoryEvent::Rejoin(_)
            | HistoryEvent::MemberJoined
            | HistoryEvent::MemberEvicted
            | HistoryEvent::ProgramPaused
    )
}

impl RecordHistory<'_> {
    /// The TxnOffsetCommit request that put the record's input into the transaction of this write.
    fn commit_in_transaction(&self, write: usize) -> Option<usize> {
        let mut requests = self.history.transaction_requests(write).into_iter();
        requests.find(|index| self.is_covered_by(self.entry(*index)))
    }

    /// The partition was assigned anew between the record's fetch and the end of its transaction.
    pub(super) fn open_during_rebalance(
        &self,
        first: &WriteAttempt<'_>,
        second: &WriteAttempt<'_>,
    ) -> Option<RecordDiagnosis> {
        // An instance that was paused can write after its successor.
        let process = |index: usize| self.entry(index).process;
        let stale = std::cmp::min_by_key(first.index, second.index, |index| process(*index));
        let TransactionEnd::Committed(end) = self.history.transaction_end(stale)? else {
            return None;
        };
        let commit = self.commit_in_transaction(stale)?;

        let mut reads: Vec<usize> = self.reads().filter(|read| *read < second.index).collect();
        let again = reads.pop()?;
        let read =
            *(reads.iter()).rfind(|read| **read < stale && process(**read) == process(stale))?;
        let rebalances = (read..again).filter(|index| is_rebalance(self.entry(*index)));
        let rebalances: Vec<usize> = rebalances.collect();
        if *rebalances.last()? > end {
            return None;
        }

        let mut cause = format!(
            "The group rebalanced before the transaction of {} had ended, so its input was read again, and both \
             transactions were committed.",
            self.name
        );
        let metadata = self.entry(commit).commit()?.metadata;
        if metadata != GroupMetadata::Sent {
            cause +=
                " TxnOffsetCommit named no group member, so the coordinator could not refuse it.";
        }
        let fix = match metadata {
            GroupMetadata::Sent => FIX_END_FIRST,
            GroupMetadata::Omitted => FIX_SEND_METADATA,
            GroupMetadata::Unsupported => FIX_WITHOUT_METADATA,
        };
        let evidence = [first.index, second.index, again];
        diagnosis(cause, fix, evidence.into_iter().chain(rebalances))
    }

    /// Why the input of a write in a transaction was not committed with it, as a sentence, and the fix for that.
    pub(super) fn missing_offsets(&self, write: usize) -> Option<(&'static str, CheckFix)> {
        let has = |in_transaction: bool| {
            let mut commits = self.history.entries.iter().filter_map(HistoryEntry::commit);
            commits.any(|commit| commit.transactional_id.is_some() == in_transaction)
        };
        if self.commit_in_transaction(write).is_some() {
            None
        } else if has(false) {
            Some((
                "Its offsets are committed outside the transaction.",
                InWords(
                    "Send the offsets to the transaction instead of committing them with the consumer.",
                ),
            ))
        } else {
            (self.input.is_some() || !has(true)).then_some((
                "Its transaction did not include its offset.",
                InWords("Send to each transaction the offsets that follow its last input records."),
            ))
        }
    }
}
