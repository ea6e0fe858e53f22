//! Reports a run that did not end within its timeout.

use std::time::Duration;

use klar_model::TransactionState;
use klar_protocol::ApiKey;

use crate::baseline::BaselineRun;
use crate::diagnosis::{CheckFix, diagnose_skip, unexplained_stall};
use crate::evidence::last_requests;
use crate::history::{HistoryEntry, HistoryEvent, RunHistory};
use crate::identity::short_id;
use crate::judgement::compare_output;
use crate::output::read_output;
use crate::plan::CheckError;
use crate::report::{GuaranteeViolation, ScenarioReport, ScenarioStatus, ViolationKind, count_of};
use crate::run::ScenarioRun;
use crate::scenarios::CheckScenario;
use crate::supervisor::is_input_committed;
use crate::violations::{MAX_LISTED_IDS, list_text};

/// A program that is still busy at the timeout is in a loop, and not just slow, if it was restarted or has fetched a
/// malformed record this often, or has sent its output this many times over.
const LOOP_RESTARTS: usize = 4;
const LOOP_FACTOR: usize = 10;
/// A restart may take this many times as long as the run's first start, before its silence counts as a stall.
const START_FACTOR: u32 = 2;

/// A program that is only slow gets no verdict.
pub fn report_stall(
    run: &mut ScenarioRun<'_>,
    scenario: &CheckScenario,
    baseline: &BaselineRun,
) -> Result<ScenarioReport, CheckError> {
    let mut summary = describe_stall(run, scenario, baseline)?;
    let requests = last_requests(run)?;
    let mut report = ScenarioReport::new(scenario, ScenarioStatus::Failed);
    let (mut count, mut ids) = (0, Vec::new());
    if let Ok(output) = read_output(run)? {
        report = compare_output(run, scenario, baseline, &output)?;
        // A record that is missing now may only be late, so it is not called lost.
        for missing in report
            .violations
            .extract_if(.., |one| one.kind == ViolationKind::Lost)
        {
            count += missing.count;
            ids.extend(missing.ids);
        }
        ids.truncate(MAX_LISTED_IDS);
        if count > 0 {
            let names = list_text(ids.iter().map(|id| short_id(id)), count);
            summary += &format!(" The output still lacks {names}.");
        }
    }
    let history = &run.tracker.history;
    let known = stall_cause(run);
    let is_explained = known.is_some();
    let (cause, fix) = known.unwrap_or_else(|| unexplained_stall(history));
    let stall = GuaranteeViolation {
        kind: ViolationKind::Stalled,
        count,
        ids,
        summary,
        cause,
        is_explained,
        fix: fix.text(history),
        requests,
    };
    report.violations.insert(0, stall);
    (report.status, report.note) = (ScenarioStatus::Failed, None);
    Ok(report)
}

/// Says in what way the program is stuck. It is an error if it may only be slow.
fn describe_stall(
    run: &mut ScenarioRun<'_>,
    scenario: &CheckScenario,
    baseline: &BaselineRun,
) -> Result<String, CheckError> {
    let timeout = run.context.plan.timeout;
    let quiet = run.elapsed().saturating_sub(run.tracker.last_activity);
    let restarts = run.program.process as usize - 1;
    let [sent, expected] = [&run.tracker.sent_records, &baseline.sent_records]
        .map(|counts| counts.values().sum::<usize>());
    let is_looping =
        restarts.max(run.poison_deliveries()) >= LOOP_RESTARTS || sent > expected * LOOP_FACTOR;
    let is_starting = may_still_be_starting(&run.tracker.history, run.program.process, quiet);

    let mut summary = if quiet >= timeout / 2 && !is_starting {
        let seconds = quiet.as_secs();
        format!(
            "The program stopped making progress: it read, wrote and committed nothing in the last {seconds} s."
        )
    } else if is_looping {
        format!(
            "The program kept repeating its work for {} s.",
            timeout.as_secs_f64()
        )
    } else {
        let state = if is_starting {
            "it starts slowly, and may still have been starting again"
        } else {
            "it was still working"
        };
        return Err(CheckError::CannotRun {
            message: format!(
                "The program did not finish {} within {} s, but {state}. Raise --timeout.",
                scenario.name,
                timeout.as_secs_f64()
            ),
            details: last_requests(run)?,
        });
    };

    if restarts > 0 {
        summary += &format!(" It was restarted {}.", count_of(restarts, "time"));
    }
    let mut transactions = run.snapshot.transactions.iter();
    if let Some(open) = transactions.find(|one| one.state == TransactionState::Ongoing) {
        summary += &format!(" Its transaction {} is still open.", short_id(&open.id));
    }
    Ok(summary)
}

/// Whether a process has not begun its work, and has not been silent much longer than the run's first one needed to begin.
fn may_still_be_starting(history: &RunHistory, process: u32, quiet: Duration) -> bool {
    let is_work = |entry: &&HistoryEntry| entry.read().is_some() || entry.write().is_some();
    let mut work = history.entries.iter().filter(is_work);

    let first = work.clone().next();
    first.is_some_and(|first| quiet < first.at * START_FACTOR)
        && work.all(|entry| entry.process != process)
}

/// The cause of a stall and its fix, if the requests show them.
fn stall_cause(run: &ScenarioRun<'_>) -> Option<(String, CheckFix)> {
    let (process, history) = (&run.tracker.process, &run.tracker.history);
    if let Some((partition, offset)) = run
        .fault
        .poison
        .as_ref()
        .filter(|_| !is_input_committed(run))
    {
        return Some((
            format!("The input has a malformed record at {partition} offset {offset}."),
            CheckFix::InWords(
                "Catch errors of deserialization, and skip such a record or send it to a dead-letter topic.",
            ),
        ));
    }
    if let Some(skip) = diagnose_skip(history, None) {
        return Some((skip.cause, skip.fix));
    }
    let has_lost_broker = history
        .entries
        .iter()
        .any(|entry| matches!(entry.event, HistoryEvent::BrokerKilled(_)));
    let software = process.librdkafka_software.as_ref()?;
    (has_lost_broker && process.last_transaction_request == Some(ApiKey::AddOffsetsToTxn)).then(|| {
        let cause = format!(
            "After AddOffsetsToTxn, {software} never sent TxnOffsetCommit. That fits a defect of librdkafka 2.16 (its issue \
             5511): send_offsets_to_transaction can hang after a broker restart, on Apache Kafka too."
        );
        (cause, CheckFix::InWords("Let the program exit if that call takes too long."))
    })
}

#[cfg(test)]
mod tests {
    use klar_base::ids::Offset;

    use super::*;
    use crate::history::RequestOutcome;
    use crate::partitions::NamedPartition;

    #[test]
    fn a_restart_that_is_as_slow_as_the_first_start_is_no_stall() {
        let read = HistoryEntry {
            at: Duration::from_secs(48),
            process: 1,
            event: HistoryEvent::Read {
                partition: NamedPartition::new("orders", 0),
                offsets: Offset(0)..Offset(1),
                delivery_count: None,
            },
            outcome: RequestOutcome::Succeeded,
            rule: None,
        };
        let history = RunHistory {
            entries: vec![read],
            ..RunHistory::default()
        };
        let is_starting = |process, seconds| {
            may_still_be_starting(&history, process, Duration::from_secs(seconds))
        };

        assert!(is_starting(2, 60));
        assert!(!is_starting(2, 100));
        assert!(!is_starting(1, 60));
    }
}
