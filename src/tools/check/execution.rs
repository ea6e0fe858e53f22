//! Runs one scenario from the reset to its report.

use std::time::Instant;

use klar_cluster::TopicRecord;
use klar_model::TransactionState;

use crate::baseline::{BaselineRun, RunOutput};
use crate::ending::{EndDetector, RunEnding};
use crate::evidence::{last_requests, remove_evidence, save_evidence};
use crate::history::HistoryEntry;
use crate::identity::short_id;
use crate::output::{identify, index_input, read_output};
use crate::plan::CheckError;
use crate::program::RunEnvironment;
use crate::report::{GuaranteeViolation, ScenarioReport, ScenarioStatus, ViolationKind, count_of};
use crate::run::{CheckContext, ScenarioRun};
use crate::scenarios::{CheckScenario, ScenarioScript, ScriptStop};
use crate::supervisor::{is_input_committed, start_run, stop_program};
use crate::verdict::OutputDifference;
use crate::violations::{ViolationFinder, attempts_by_id, list_text};

/// A program that is still busy at the timeout is in a loop, and not just slow, if it was restarted this often or has sent
/// its output this many times over.
const LOOP_RESTARTS: usize = 4;
const LOOP_FACTOR: usize = 10;

pub const COUNTED_BY_KEY: &str = "Keys repeat and values differ between runs, so records were only counted by key. \
                              --match is more exact.";

/// Runs the program through a scenario to its end. Also returns whether the fault struck.
pub fn execute<'a>(
    context: CheckContext<'a>,
    scenario: &'a CheckScenario,
    baseline: Option<&'a BaselineRun>,
) -> Result<(ScenarioRun<'a>, RunEnding, bool), CheckError> {
    let directory = context.cluster.facts.dir.join("program");
    let emptied = match std::fs::remove_dir_all(&directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => std::fs::create_dir(&directory),
    };
    let failure =
        |error| CheckError::new(format!("Cannot empty {}: {error}.", directory.display()));
    emptied.map_err(failure)?;
    let environment = RunEnvironment {
        bootstrap: context.cluster.bootstrap().to_owned(),
        registry_url: None,
        directory,
    };
    let mut run = ScenarioRun::new(context, scenario.title, baseline, environment);
    start_run(&mut run)?;
    let mut script = ScenarioScript {
        run: &mut run,
        end: EndDetector::default(),
    };
    let (ending, has_struck) = match (scenario.script)(&mut script) {
        Err(ScriptStop::Error(error)) => return Err(error),
        Err(ScriptStop::RunEnded(ending)) => (ending, false),
        Ok(()) => {
            // The outage was not the program's pause, and a restart may take as long as the first start.
            let now = script.run.elapsed();
            script.run.tracker.last_activity = now;
            script.run.deadline = now + context.plan.timeout;
            loop {
                if let Some(ending) = script.end.poll(script.run)? {
                    break (ending, true);
                }
            }
        }
    };
    Ok((run, ending, has_struck))
}

pub fn run_scenario(
    context: CheckContext<'_>,
    scenario: &CheckScenario,
    baseline: &BaselineRun,
) -> Result<ScenarioReport, CheckError> {
    let began = Instant::now();
    let (mut run, ending, has_struck) = execute(context, scenario, Some(baseline))?;
    let mut report = match &ending {
        RunEnding::Finished(output) => compare_output(&mut run, scenario, baseline, output)?,
        RunEnding::Stalled => report_stall(&mut run, scenario, baseline)?,
    };
    if !has_struck {
        report.note = Some("The run ended before the fault struck.".into());
        if report.status == ScenarioStatus::Passed {
            report.status = ScenarioStatus::NotExercised;
        }
    }
    if report.status == ScenarioStatus::Failed && run.tracker.history.has_skipped_first_batch() {
        let note = "The broker accepted a producer's second batch after it had rejected the first, as Kafka 4.4 does \
                    (KAFKA-15591). No program can prevent that loss. Run the scenario again.";
        report = ScenarioReport {
            note: Some(note.into()),
            ..ScenarioReport::new(scenario, ScenarioStatus::NotExercised)
        };
    }
    finish(run, report, began)
}

pub fn finish(
    mut run: ScenarioRun<'_>,
    mut report: ScenarioReport,
    began: Instant,
) -> Result<ScenarioReport, CheckError> {
    report.input_records = run
        .context
        .plan
        .input
        .as_ref()
        .map(|_| run.input.records.len());
    if report.status == ScenarioStatus::Failed {
        save_evidence(&mut run, &mut report)?;
    } else {
        remove_evidence(&run.context.plan.report_dir, report.name);
    }
    stop_program(&mut run)?;
    report.duration_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    Ok(report)
}

/// Compares the output of a run with the expected one.
pub fn compare_output(
    run: &mut ScenarioRun<'_>,
    scenario: &CheckScenario,
    baseline: &BaselineRun,
    output: &RunOutput,
) -> Result<ScenarioReport, CheckError> {
    let (plan, mut report) = (
        run.context.plan,
        ScenarioReport::new(scenario, ScenarioStatus::Passed),
    );
    let [expected, actual] = baseline.comparable(output);
    if actual.identity != output.identity {
        report.note = Some(COUNTED_BY_KEY.into());
    }
    // Identifying steps the run, which may add to its history.
    let history = run.tracker.history.clone();
    let writes = history.entries.iter().filter_map(HistoryEntry::write);
    let sent: Vec<TopicRecord> = writes.flat_map(|write| write.records.clone()).collect();
    let ids = identify(
        run,
        actual.identity,
        plan.output_topic().unwrap_or_default(),
        &sent,
    )?;
    let ids = ids.into_iter().map(|found| Some(found.ok()?.id)).collect();
    let finder = ViolationFinder {
        plan,
        history: &history,
        attempts: &attempts_by_id(&history, ids),
        inputs: &index_input(run, actual.identity)?,
        difference: OutputDifference::new(&expected.records, &actual.records),
        actual: &actual.records,
    };
    report.violations = finder.find();
    report.output_records = Some(output.records.len());
    if !report.violations.is_empty() {
        report.status = ScenarioStatus::Failed;
    } else if baseline.commits_all_input && !is_input_committed(run) {
        report.note = Some(
            "The program did not commit all of its input, and would read some of it again.".into(),
        );
    }
    Ok(report)
}

/// A program that is only slow gets no verdict.
fn report_stall(
    run: &mut ScenarioRun<'_>,
    scenario: &CheckScenario,
    baseline: &BaselineRun,
) -> Result<ScenarioReport, CheckError> {
    let timeout = run.context.plan.timeout;
    let quiet = run.elapsed().saturating_sub(run.tracker.last_activity);
    let restarts = run.program.process as usize - 1;
    let is_looping =
        restarts >= LOOP_RESTARTS || run.tracker.sent_records > baseline.sent_records * LOOP_FACTOR;
    let mut summary = if quiet >= timeout / 2 {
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
        return Err(CheckError::CannotRun {
            message: format!(
                "The program did not finish {} within {} s, but it was still working. Raise --timeout.",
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
    let requests = last_requests(run)?;
    let mut report = ScenarioReport::new(scenario, ScenarioStatus::Failed);
    let (mut count, mut ids) = (0, Vec::new());
    if let Ok(output) = read_output(run)? {
        report = compare_output(run, scenario, baseline, &output)?;
        // A record that is missing now may only be late, so it is not called lost.
        if let Some(missing) = report
            .violations
            .extract_if(.., |one| one.kind == ViolationKind::Lost)
            .next()
        {
            (count, ids) = (missing.count, missing.ids);
            let names = list_text(ids.iter().map(|id| short_id(id)), count);
            summary += &format!(" The output still lacks {names}.");
        }
    }
    let stall = GuaranteeViolation {
        kind: ViolationKind::Stalled,
        count,
        ids,
        summary,
        cause: None,
        fix: None,
        requests,
    };
    report.violations.insert(0, stall);
    (report.status, report.note) = (ScenarioStatus::Failed, None);
    Ok(report)
}
