//! The result of an import that has failed after it began to write.

use klar_files::import::AlreadySent;
use klar_model::amounts::pluralize;
use klar_model::{FailedWrites, Failure};

use super::reading::FILE_CHANGED;
use super::{ImportStopReason, RunningImport};
use crate::clients::counting_writer::with_write_report;
use crate::link::TransferResult;

impl RunningImport {
    /// The counts, and how to resume. It adds the records that are delivered to `writes`.
    pub(super) fn write_report(&self, writes: &mut FailedWrites) -> String {
        let mut sent = self.passed_over.clone();
        sent.extend(self.tally.delivered().map(|span| (None, span)));
        writes.already_sent = sent.store();

        let again = match sent.as_prefix() {
            Some(0) => "again".to_owned(),
            // A continuation only has to replace the value of its option.
            Some(skip) if self.plan.already_sent.is_empty() => {
                format!(
                    "without its first {} (--skip {skip})",
                    pluralize(skip, "record")
                )
            }
            _ => format!(
                "without the records already sent ({})",
                AlreadySent::option(&writes.already_sent)
            ),
        };

        // In the changed file, other records may have the positions of the delivered ones.
        let file = match &self.stop_reason {
            Some(ImportStopReason::Failed(failure))
                if failure.name == FILE_CHANGED && sent.as_prefix() != Some(0) =>
            {
                "the file as it was before the change,"
            }
            _ => "the file",
        };
        format!(
            "{} To resume: import {file} {again}{}",
            writes.counts.sentence(Some(&self.plan.topic)),
            writes.counts.repeats_clause()
        )
    }
}

/// The report takes the place of the remedy, which then follows the reason, in the failure and in its line alike.
pub(super) fn failed_result(mut failure: Failure, report: String) -> TransferResult {
    if let Some(mut line) = failure.line.take() {
        line.reason = failure
            .reworded(&line.reason, &failure.what_to_do)
            .sentence();
        failure.line = Some(line);
    }

    TransferResult::Failed(with_write_report(failure, report))
}
