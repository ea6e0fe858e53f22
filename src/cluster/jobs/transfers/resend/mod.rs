//! Writes records of a topic to the origins in their dead-letter headers, or to one topic.
//!
//! `checking` reads the range once, has `targets` vet each record, and lists the offsets. `sending` reads them again and
//! writes them. So a bad record stops the job before the first write, and records that arrive meanwhile are never sent.

mod checking;
mod following;
mod sending;
mod targets;
mod warnings;

use std::sync::Arc;

use klar_base::word_lists::join_at_most;
use klar_model::amounts::pluralize;
use klar_model::{CommandSuccess, Failure, FailureKind, ResendPreview, ResendRequest, WriteCounts};

use self::checking::CheckedResend;
use self::sending::RecordResender;
use super::{CancelSignal, ProgressReporter};
use crate::clients::with_write_report;
use crate::jobs::JobContext;
use crate::link::{TransferResult, TransferUpdate};

const CLIENT_ID: &str = "klar-resend";
/// The most topics that the outcome's sentence names.
const MAX_NAMED_TARGETS: usize = 5;

pub async fn resend(
    context: &JobContext,
    request: &ResendRequest,
    reporter: &mut ProgressReporter<'_>,
    mut cancelled: CancelSignal,
) -> TransferResult {
    let mut resender = None;
    let work = async {
        let mut checked = CheckedResend::read(context, request, reporter).await?;
        checked.router.warnings.add_to(&mut checked.preview);
        if request.dry_run || checked.preview.records == 0 {
            return Ok(checked.preview);
        }
        if let Some(refusal) = checked.preview.refusal(&request.allowed) {
            return Err(refusal);
        }
        let resender = resender.insert(RecordResender::new(context, checked).await?);
        resender.run(context, reporter).await
    };
    let (failure, end): (_, fn(Failure) -> TransferResult) = tokio::select! {
        biased;
        _ = &mut cancelled => {
            let what = format!("the resend of {} was cancelled", request.source.topic);
            (Failure::new(FailureKind::Cancelled, what, ""), TransferResult::Cancelled)
        }
        result = work => match result {
            Ok(preview) => {
                let writes = resender.map(|resender| Box::new(resender.counts()));
                return TransferResult::Complete(CommandSuccess { writes, ..success(request, preview) });
            }
            Err(failure) => (failure, TransferResult::Failed),
        }
    };

    let (mut counts, mut advice) = (WriteCounts::default().with_uncounted_rest(), String::new());
    if let Some(resender) = &mut resender {
        let (rest, already_sent) = resender.stop(reporter).await;
        advice = resender.advice(&rest, &already_sent);
        counts = resender.counts();
        reporter
            .report(TransferUpdate::Unsent(rest, already_sent))
            .await;
    }
    let report = counts.sentence(None) + &advice;
    end(with_write_report(failure, report).with_writes(counts))
}

fn success(request: &ResendRequest, preview: ResendPreview) -> CommandSuccess {
    let (topic, records) = (&request.source.topic, pluralize(preview.records, "record"));
    let targets = join_at_most(&Vec::from_iter(preview.targets.keys()), MAX_NAMED_TARGETS);
    let mut sentences = vec![match preview.records {
        0 => format!("No records of {topic} to send."),
        _ if request.dry_run => format!("{records} of {topic} would be sent to {targets}."),
        _ => format!("{records} of {topic} sent to {targets}."),
    }];
    sentences.extend(preview.sentences());
    sentences.extend(
        preview
            .refusal(&request.allowed)
            .map(|refusal| format!("{}.", refusal.what_to_do)),
    );

    CommandSuccess {
        sentence: sentences.join(" "),
        resend: Some(Arc::new(preview)),
        ..CommandSuccess::default()
    }
}

fn refusal(what: String, what_to_do: &str) -> Failure {
    Failure::new("NOT_RESENT", what, what_to_do)
}
