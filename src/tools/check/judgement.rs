//! Compares the output of a run with the expected one, and writes the scenario's report.

use crate::aggregation::{LastValueDifference, ValueChange, differing_last_values, value_text};
use crate::baseline::BaselineRun;
use crate::comparison::{ComparisonMethod, OutputPair, RunOutput};
use crate::history::HistoryEntry;
use crate::identity::short_id;
use crate::output::{index_input, sent_records};
use crate::plan::CheckError;
use crate::report::{GuaranteeViolation, ScenarioReport, ScenarioStatus, ViolationKind, count_of};
use crate::run::ScenarioRun;
use crate::scenarios::CheckScenario;
use crate::supervisor::is_input_committed;
use crate::violations::{MAX_LISTED_IDS, ViolationFinder, attempts_by_id, list_text};

pub fn compare_output(
    run: &mut ScenarioRun<'_>,
    scenario: &CheckScenario,
    baseline: &BaselineRun,
    output: &RunOutput,
) -> Result<ScenarioReport, CheckError> {
    let mut report = ScenarioReport::new(scenario, ScenarioStatus::Passed);
    let comparison = baseline.compare(output);
    for pair in &comparison.pairs {
        report.coverage.is_only_counted |= pair.is_only_counted();
        if pair.method == ComparisonMethod::LastValues {
            report.coverage.is_aggregated = true;
            compare_last_values(run, pair, baseline.allows_duplicates, &mut report);
        } else {
            report.violations.extend(compare_records(run, pair)?);
        }
    }
    if let [first, ..] = &comparison.rerouted[..] {
        let ids = comparison
            .rerouted
            .iter()
            .map(|record| short_id(&record.id));
        let ids = list_text(ids, comparison.rerouted.len());
        report.add_note(&format!("{ids} went to {} instead.", first.partition.topic));
    }
    let plan = run.context.plan;
    if run.fault.is_write_refused && !plan.may_kill_program() && run.program.process > 1 {
        // Stopping is a right response to the error, and this producer has not promised to resume.
        report.coverage.ignores_duplicates = true;
        report
            .violations
            .retain(|one| one.kind == ViolationKind::Lost);
        report.add_note(
            "The program stopped at the error and was started again, so only losses count.",
        );
    }
    // The malformed record may have an output, and so may a call that the program did not accept.
    if run.fault.poison.is_some() || output.required.is_some() {
        report
            .violations
            .retain(|one| one.kind != ViolationKind::Unexpected);
    }
    report.output_records = Some(output.count());
    if !report.violations.is_empty() {
        report.status = ScenarioStatus::Failed;
        add_loss_hints(run, &mut report);
    } else if baseline.commits_all_input
        && !baseline.is_settled_when_complete()
        && !is_input_committed(run)
    {
        report.add_note(
            "The program did not commit all of its input, and would read some of it again.",
        );
    }
    Ok(report)
}

fn compare_records(
    run: &mut ScenarioRun<'_>,
    pair: &OutputPair,
) -> Result<Vec<GuaranteeViolation>, CheckError> {
    let sent = sent_records(run, &pair.actual)?;
    let inputs = &index_input(run, pair.actual.identity)?;
    let history = &run.tracker.history;
    let finder = ViolationFinder {
        plan: run.context.plan,
        topic: pair.actual.topic.as_deref(),
        history,
        attempts: &attempts_by_id(history, sent),
        inputs,
        difference: pair.difference(),
        actual: &pair.actual.records,
    };
    Ok(finder.find())
}

/// At-least-once delivery lets input count twice, but only input that was read twice.
fn compare_last_values(
    run: &ScenarioRun<'_>,
    pair: &OutputPair,
    allows_duplicates: bool,
    report: &mut ScenarioReport,
) {
    let history = &run.tracker.history;
    let mut wrong = differing_last_values(&pair.expected.records, &pair.actual.records);
    // The history has no reads of an intermediate topic, such as a repartition topic of Kafka Streams.
    let has_stages = !run
        .tracker
        .other_inputs
        .is_disjoint(&run.tracker.other_outputs);
    let may_repeat = allows_duplicates && (has_stages || history.rewind_after(0).is_some());
    if may_repeat && let Some(first) = wrong.first() {
        let has = |change| wrong.iter().any(|one| one.change == change);
        if !has(ValueChange::Lower) {
            report.coverage.has_higher_values |= has(ValueChange::Higher);
            report.coverage.has_unexplained_values |= has(ValueChange::Unknown);
            let summary = last_value_text(first);
            report.add_note(&format!(
                "{summary}. At-least-once delivery lets input count twice."
            ));
        }
        wrong.retain(|one| one.change == ValueChange::Lower);
    }
    let Some(first) = wrong.first() else { return };
    let others = match wrong.len() - 1 {
        0 => String::new(),
        count => format!(", and is wrong for {}", count_of(count, "more key")),
    };
    let restart = history.entries.iter().find(|entry| entry.is_program_end());
    let (kind, fix) = match first.change {
        ValueChange::Lower => (
            ViolationKind::Lost,
            "Keep the state where it survives a restart, and commit input only once it is there.",
        ),
        ValueChange::Higher => (
            ViolationKind::Duplicated,
            "Update the state and the offsets together: in Kafka Streams, with exactly_once_v2.",
        ),
        ValueChange::Unknown => (
            ViolationKind::Unexpected,
            "If this output is not an aggregation, name an id with --match.",
        ),
    };
    report.violations.push(GuaranteeViolation {
        kind,
        count: wrong.len(),
        ids: wrong
            .iter()
            .take(MAX_LISTED_IDS)
            .map(|one| one.expected.key.clone())
            .collect(),
        summary: format!("{}{others}.", last_value_text(first)),
        cause: None,
        fix: (restart.is_some() || kind != ViolationKind::Lost).then(|| fix.to_owned()),
        requests: restart.map(HistoryEntry::to_string).into_iter().collect(),
    });
}

fn last_value_text(difference: &LastValueDifference<'_>) -> String {
    let expected = difference.expected;
    format!(
        "The last value of {} in {} is {} instead of {}",
        short_id(&expected.key),
        expected.partition.topic,
        difference
            .actual
            .map_or("missing".to_owned(), |actual| short_id(&value_text(actual))),
        short_id(&value_text(expected))
    )
}

/// Names the options for a program that has dealt with a failed write where klar does not look.
fn add_loss_hints(run: &ScenarioRun<'_>, report: &mut ScenarioReport) {
    if !report.has_violation(ViolationKind::Lost) || !run.tracker.history.has_failed_write() {
        return;
    }
    let plan = run.context.plan;
    if plan.has_expectation_per_run() {
        return;
    }
    if let Some(topic) = run.tracker.unchecked(&run.tracker.other_outputs).first() {
        report.add_note(&format!(
            "If {topic} is a dead-letter topic, add --output {topic}."
        ));
    } else if !plan.may_kill_program() && run.program.process == 1 {
        report
            .add_note("If the program reports failed writes to its caller, check it with --drive.");
    }
}
