//! An import in one transaction: a `read_committed` consumer sees all of the file or nothing.

use klar_client::{CallError, TransactionEvent, TransactionPhase};
use klar_inspect::amounts::counted;
use klar_inspect::{Done, Failure, one_line};

use super::{Import, Over, name_of};
use crate::link::TransferEnd;

/// The transaction that an import is written in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InTransaction {
    pub transactional_id: String,
    pub timeout_ms: i32,
}

/// How it ended.
pub(super) enum WholeEnd {
    Committed,
    Aborted,
    Over {
        error: CallError,
        may_be_committed: bool,
    },
}

impl Import {
    /// Whether records may be handed over; begins the transaction once that is possible.
    pub(super) fn takes_records(&mut self) -> bool {
        while let Some(event) = self.producer.poll_transaction() {
            match event {
                TransactionEvent::Ready => {}
                TransactionEvent::Committed => self.whole = Some(WholeEnd::Committed),
                TransactionEvent::Aborted => self.whole = Some(WholeEnd::Aborted),
                TransactionEvent::Failed(error) => {
                    // The tally has it, too, unless it is about the transaction alone.
                    self.transaction_error.get_or_insert(error);
                    self.producer.abandon();
                    self.end(Over::Refused);
                }
                TransactionEvent::Over {
                    error,
                    may_be_committed,
                } => {
                    self.whole = Some(WholeEnd::Over {
                        error,
                        may_be_committed,
                    });
                    self.end(Over::Refused);
                }
            }
        }
        let may_commit = matches!(self.over, None | Some(Over::Whole(_)));
        if self.whole.is_none() && may_commit {
            // Not yet, or no more: the phase says which.
            let _ = self.producer.begin();
        }
        let phase = self.producer.transaction_phase();
        phase.is_none_or(|phase| phase == TransactionPhase::Open)
    }

    /// Ends the transaction once everything is delivered. True when nothing is left to do.
    pub(super) fn is_settled(&mut self) -> bool {
        let Some(phase) = self.producer.transaction_phase() else {
            return true;
        };
        let is_whole = matches!(self.over, Some(Over::Whole(_))) && self.tally.refused().is_none();
        // One that is under way already is left to end.
        let _ = match phase {
            TransactionPhase::Open if is_whole => self.producer.commit(),
            TransactionPhase::Open | TransactionPhase::Failed => self.producer.abort(),
            _ => Ok(()),
        };
        let never_began = matches!(phase, TransactionPhase::Starting | TransactionPhase::Ready);
        self.whole.is_some() || never_began && !is_whole
    }

    /// The outcome of an import in one transaction.
    pub(super) fn conclude_whole(self, transaction: &InTransaction) -> TransferEnd {
        let file = name_of(&self.plan.file);
        let written = counted(self.tally.written(), "record");
        match (self.over.as_ref(), &self.whole) {
            (Some(Over::Whole(notes)), Some(WholeEnd::Committed)) => {
                let done = self.done(notes);
                let id = one_line(&transaction.transactional_id);
                let sentence = format!("{} Committed in one transaction of {id}.", done.sentence);
                return TransferEnd::Complete(Done { sentence, ..done });
            }
            (Some(Over::Cancelled), _) => {
                let what = format!("the import of {file} was cancelled after {written}");
                return super::cancelled_failure(what, self.nothing_committed());
            }
            _ => {}
        }
        let refused = self.tally.refused();
        let refused = refused.filter(|refused| refused.error != CallError::Aborted);
        let refused = refused.map(|refused| {
            let failure = refused.error.to_failure();
            Failure {
                what: format!("{file}, line {}: {}", refused.line, failure.what),
                ..failure
            }
        });
        let of_transaction = match &self.whole {
            Some(WholeEnd::Over { error, .. }) => Some(error),
            _ => self.transaction_error.as_ref(),
        };
        let nothing = self.nothing_committed();
        let failure = match self.over {
            Some(Over::Failed(failure)) => failure,
            _ => refused
                .or(of_transaction.map(CallError::to_failure))
                .unwrap_or_else(|| Failure {
                    name: "NOT_IMPORTED".into(),
                    what: format!("the import of {file} was cancelled while it was committed"),
                    what_to_do: String::new(),
                }),
        };
        TransferEnd::Failed(Failure {
            what: format!("{}. {nothing}", failure.what.trim_end_matches('.')),
            ..failure
        })
    }

    fn nothing_committed(&self) -> String {
        let is_unknown = match &self.whole {
            Some(WholeEnd::Over {
                may_be_committed, ..
            }) => *may_be_committed,
            Some(_) => false,
            None => self.producer.transaction_phase() == Some(TransactionPhase::Committing),
        };
        if is_unknown {
            "Nobody said whether the file is committed".to_owned()
        } else {
            "Nothing of the file is committed".to_owned()
        }
    }
}
