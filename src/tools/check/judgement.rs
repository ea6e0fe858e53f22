//! Compares the output of a run with the expected one, and writes the scenario's report.

use std::collections::BTreeSet;

use crate::aggregation::{LastValueDifference, ValueChange, differing_last_values, value_text};
use crate::baseline::BaselineRun;
use crate::comparison::{ComparisonMethod, OutputComparison, OutputPair, RunOutput, TopicOutput};
use crate::diagnosis::diagnose_last_value;
use crate::identity::{IdentifiedRecord, short_id};
use crate::output::{SentRecord, index_input, sent_records};
use crate::plan::CheckError;
use crate::report::{GuaranteeViolation, ScenarioReport, ScenarioStatus, ViolationKind, count_of};
use crate::run::ScenarioRun;
use crate::scenarios::CheckScenario;
use crate::supervisor::is_input_committed;
use crate::violations::{
    MAX_LISTED_IDS, ViolationFinder, acknowledged_writes, attempts_by_id, list_text,
};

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
    } else {
        note_additional_ids(run, &comparison, &mut report)?;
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

/// A run with more ids than the first shows that the expectation is incomplete, so that a loss could go unnoticed.
fn note_additional_ids(
    run: &mut ScenarioRun<'_>,
    comparison: &OutputComparison,
    report: &mut ScenarioReport,
) -> Result<(), CheckError> {
    let expected = || {
        comparison
            .pairs
            .iter()
            .flat_map(|pair| &pair.expected.records)
    };

    for pair in comparison
        .pairs
        .iter()
        .filter(|pair| pair.method != ComparisonMethod::LastValues)
    {
        let (difference, identity) = (pair.difference(), pair.actual.identity);
        if difference.actual.len() <= difference.expected.len() {
            continue;
        }

        // A dead letter repeats an id of another output, and a topic for alerts is written only after a fault.
        let known = BTreeSet::from_iter(expected().map(|record| identity.id_of(record)));
        let inputs = index_input(run, identity)?;
        let has_input = |record: &IdentifiedRecord| inputs.input_of(record).is_some();
        let mut added = difference.unexpected.clone();
        added.retain(|record| {
            !known.contains(&record.id) && (has_input(record) || !difference.expected.is_empty())
        });
        if added.is_empty() {
            continue;
        }

        // The only output of an input record does not violate exactly-once delivery.
        let input_id = |record: &IdentifiedRecord| inputs.input_of(record).map(|input| &input.id);
        let processed = BTreeSet::from_iter(expected().filter_map(input_id));
        if difference
            .unexpected
            .iter()
            .all(|record| input_id(record).is_some_and(|id| !processed.contains(id)))
        {
            report.violations.retain(|violation| {
                violation.kind != ViolationKind::Unexpected || !violation.ids.contains(&added[0].id)
            });
        }

        let ids = list_text(added.iter().map(|record| short_id(&record.id)), added.len());
        report.add_note(&format!("The run without faults lacked {ids}."));
        report.coverage.has_more_ids = true;
    }
    Ok(())
}

/// The writes to an output. A lost record that never came so far has its writes to intermediate topics instead.
fn sent_on_any_stage(
    run: &mut ScenarioRun<'_>,
    pair: &OutputPair,
) -> Result<Vec<SentRecord>, CheckError> {
    let mut sent = sent_records(run, &pair.actual)?;
    let mut unsent =
        BTreeSet::from_iter(pair.difference().lost.into_iter().map(|record| &record.id));
    for attempt in &sent {
        unsent.remove(&attempt.record.id);
    }

    for topic in &run.context.discovered.intermediate {
        let stage = TopicOutput {
            topic: Some(topic.clone()),
            identity: pair.actual.identity,
            records: Vec::new(),
        };
        let attempts = sent_records(run, &stage)?.into_iter();
        sent.extend(attempts.filter(|attempt| unsent.contains(&attempt.record.id)));
    }

    sent.sort_by_key(|attempt| attempt.entry);
    Ok(sent)
}

fn compare_records(
    run: &mut ScenarioRun<'_>,
    pair: &OutputPair,
) -> Result<Vec<GuaranteeViolation>, CheckError> {
    let sent = sent_on_any_stage(run, pair)?;
    let inputs = &index_input(run, pair.actual.identity)?;
    let history = &run.tracker.history;
    let (attempts, difference) = (&attempts_by_id(history, sent), pair.difference());
    // Only the diagnosis of a loss reads them.
    let acknowledged = match difference.lost[..] {
        [] => Default::default(),
        _ => acknowledged_writes(history, attempts, inputs, &pair.expected.records),
    };
    let finder = ViolationFinder {
        plan: run.context.plan,
        topic: pair.actual.topic.as_deref(),
        history,
        attempts,
        acknowledged,
        inputs,
        difference,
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
    let has_stages = !run.context.discovered.intermediate.is_empty()
        || !run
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
    let kind = match first.change {
        ValueChange::Lower => ViolationKind::Lost,
        ValueChange::Higher => ViolationKind::Duplicated,
        ValueChange::Unknown => ViolationKind::Unexpected,
    };
    let diagnosis = diagnose_last_value(history, first.change);
    report.violations.push(GuaranteeViolation {
        kind,
        count: wrong.len(),
        ids: wrong
            .iter()
            .take(MAX_LISTED_IDS)
            .map(|one| one.expected.key.clone())
            .collect(),
        summary: format!("{}{others}.", last_value_text(first)),
        cause: diagnosis.cause,
        is_explained: first.change != ValueChange::Unknown,
        fix: diagnosis.fix.text(history),
        requests: history.timeline(&diagnosis.evidence),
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
    if let Some(topic) = run.tracker.unchecked_outputs().first() {
        report.add_note(&format!(
            "If {topic} is a dead-letter or retry topic, add --output {topic}."
        ));
    } else if !plan.may_kill_program() && run.program.process == 1 {
        report
            .add_note("If the program reports failed writes to its caller, check it with --drive.");
    }
}
