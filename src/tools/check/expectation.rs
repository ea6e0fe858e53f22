//! Runs the program without faults, and makes sure that its output can serve as the expectation.

use std::collections::BTreeSet;
use std::time::Instant;

use crate::baseline::BaselineRun;
use crate::ending::RunEnding;
use crate::evidence::last_requests;
use crate::execution::{compare_output, execute, finish};
use crate::history::HistoryEntry;
use crate::identity::{RecordIdentity, short_id};
use crate::output::index_input;
use crate::plan::{CheckError, DeliveryGuarantee};
use crate::program::ProgramState;
use crate::report::{ScenarioReport, count_of};
use crate::run::{CheckContext, ScenarioRun};
use crate::scenarios::{CheckScenario, NO_FAULT};
use crate::supervisor::{SHOWN_OUTPUT_LINES, is_input_committed, stop_program};
use crate::verdict::{MisorderedPair, OutputDifference};
use crate::violations::list_text;

pub fn run_baseline(
    context: CheckContext<'_>,
) -> Result<(BaselineRun, ScenarioReport), CheckError> {
    let began = Instant::now();
    let (mut run, ending, _) = execute(context, &NO_FAULT, None)?;
    let output = match ending {
        RunEnding::Finished(output) if !output.records.is_empty() => output,
        ending => return Err(unusable_baseline(&mut run, &ending)?),
    };
    let (plan, tracker) = (context.plan, &run.tracker);
    let entries = || tracker.history.entries.iter();
    let topic = plan
        .output_topic()
        .and_then(|topic| run.snapshot.topic(topic));
    let partitions = topic.iter().flat_map(|topic| &topic.partitions);
    let baseline = BaselineRun {
        output,
        has_input: plan.input.is_some(),
        input_hash: run.input.hash(),
        sent_records: tracker.sent_records,
        committed_records: run.committed_records(),
        commits_all_input: plan.input.is_some() && is_input_committed(&run),
        exits: matches!(run.program.state, ProgramState::Stopped),
        joins_group: tracker.has_joined_group,
        share_groups: tracker.shares.groups.iter().cloned().collect(),
        uses_transactions: entries().any(HistoryEntry::is_transaction_commit),
        awaits_acks: entries()
            .filter_map(HistoryEntry::write)
            .any(|write| write.acks != 0),
        output_replicas: partitions.map(|one| one.replicas.len()).min().unwrap_or(0),
        is_order_checked: plan.is_ordered,
        allows_duplicates: plan.guarantee == DeliveryGuarantee::AtLeastOnce,
        may_commit_on_timer: !tracker.has_transactional_offsets
            && !tracker.history.has_prompt_commits(),
        longest_pause: tracker.history.longest_pause(),
        share_work_duration: tracker.history.share_work_duration(),
    };
    let mut report = compare_output(&mut run, &NO_FAULT, &baseline, &baseline.output)?;
    report.note = baseline_note(&mut run, &baseline)?;
    Ok((baseline, finish(run, report, began)?))
}

/// Explains why the run without faults gives nothing to compare with.
fn unusable_baseline(
    run: &mut ScenarioRun<'_>,
    ending: &RunEnding,
) -> Result<CheckError, CheckError> {
    let (plan, tracker) = (run.context.plan, &run.tracker);
    let mut details = run.program.output.last_lines(SHOWN_OUTPUT_LINES);
    let others = &tracker.other_topics;
    let message = if tracker.request_count == 0 {
        "The program never connected to klar. It must take its address from KAFKA_BOOTSTRAP_SERVERS or from {bootstrap} \
         in its arguments. If its address is fixed, give that port with --port. If it is slow to start, raise \
         --timeout."
            .to_owned()
    } else if let Some(topic) = plan
        .input
        .as_ref()
        .filter(|_| tracker.process.positions.is_empty() && tracker.shares.groups.is_empty())
    {
        details.extend(last_requests(run)?);
        format!("The program never fetched from {topic}.")
    } else if let Some(topic) = plan.input.as_ref().filter(|_| !tracker.process.has_read) {
        let advice = if tracker.shares.groups.is_empty() {
            "Set auto.offset.reset=earliest."
        } else {
            "Let its share group start at the earliest offset."
        };
        format!("The program started at the end of {topic}, and so read nothing. {advice}")
    } else if let Some(topic) = plan.output_topic().filter(|_| tracker.sent_records == 0) {
        match others.len() {
            0 => format!("The program wrote nothing to {topic} without any fault."),
            count => {
                let others = list_text(others.iter().cloned(), count);
                format!("The program wrote nothing to {topic}, but it wrote to {others}.")
            }
        }
    } else if matches!(ending, RunEnding::Stalled)
        && !tracker.shares.groups.is_empty()
        && !is_input_committed(run)
    {
        details.extend(last_requests(run)?);
        format!(
            "The program did not accept or reject all of its input within {} s without any fault. If it only needs more \
             time, raise --timeout.",
            plan.timeout.as_secs_f64()
        )
    } else if matches!(ending, RunEnding::Stalled) {
        details.extend(last_requests(run)?);
        format!(
            "The program did not finish within {} s without any fault. Its output must come to an end. If it only needs \
             more time, raise --timeout.",
            plan.timeout.as_secs_f64()
        )
    } else if let Some(topic) = plan.output_topic() {
        details.extend(last_requests(run)?);
        format!("None of the records that the program sent to {topic} was stored and committed.")
    } else {
        "--observe printed no ids after the run without faults.".to_owned()
    };
    Ok(CheckError::CannotRun { message, details })
}

/// What the user should know about the expectation.
fn baseline_note(
    run: &mut ScenarioRun<'_>,
    baseline: &BaselineRun,
) -> Result<Option<String>, CheckError> {
    let (records, mut notes) = (&baseline.output.records, Vec::new());
    let inputs = index_input(run, baseline.output.identity)?;
    if baseline.has_input
        && records
            .iter()
            .all(|record| inputs.input_of(record).is_none())
    {
        notes.push("klar cannot tell which input each output comes from, so it can explain fewer failures. --match links them.".into());
    } else if records.len() < run.input.records.len() {
        notes.push("There is less output than input. klar takes that as intended.".to_owned());
    }
    let difference = OutputDifference::new(records, records);
    if let Some((id, _)) = difference
        .expected
        .iter()
        .find(|(_, copies)| copies.len() > 1)
    {
        notes.push(format!(
            "{} occurs more than once, so a duplicate could hide a loss.",
            short_id(id)
        ));
    }
    if baseline.has_input && !baseline.commits_all_input {
        notes.push("The program did not commit all of its input.".to_owned());
    }
    if !baseline.has_input && (baseline.joins_group || run.tracker.shares.has_joined) {
        notes.push("The program also consumes. Name that topic with --input to check crashes and rebalances.".to_owned());
    }
    if baseline.is_order_checked {
        let mut keys = BTreeSet::new();
        let mut ordered = records
            .iter()
            .filter(|one| inputs.order_source(one).is_some());
        if ordered.all(|record| keys.insert(&record.key)) {
            return Err(CheckError::new(
                "--ordered has nothing to check. It needs several output records with the same key, whose input is \
                 known by that key or by --match.",
            ));
        }
    }
    Ok((!notes.is_empty()).then(|| notes.join(" ")))
}

/// Repeats the run without faults, so that output which varies by itself is not blamed on a fault. Returns the identity by
/// which the two outputs agree.
pub fn confirm_baseline(
    context: CheckContext<'_>,
    baseline: &BaselineRun,
) -> Result<RecordIdentity, CheckError> {
    let again = CheckScenario {
        title: "no fault, once more",
        ..NO_FAULT
    };
    // Values may differ here, so the run must not wait for the baseline's.
    let lenient = BaselineRun {
        allows_duplicates: true,
        ..baseline.clone()
    };
    let (mut run, ending, _) = execute(context, &again, Some(&lenient))?;
    stop_program(&mut run)?;
    let advice = if run.input.hash() == baseline.input_hash {
        "The program must produce the same ids each time. Choose a stable id with --match, or clear its own state with \
         --reset."
    } else {
        "The start file gives different input each time. Use fixed records, or choose an id with --match that is not random."
    };
    let differ = |example: String| {
        Err(CheckError::new(format!(
            "Two runs without faults differ: {example}. {advice}"
        )))
    };
    let RunEnding::Finished(output) = &ending else {
        return Err(CheckError::new(
            "A second run without faults did not finish. If the program only needs more time, raise --timeout.",
        ));
    };
    let [expected, actual] = lenient.comparable(output);
    let found = OutputDifference::new(&expected.records, &actual.records);
    let mut all = found
        .lost
        .iter()
        .chain(&found.duplicated)
        .chain(&found.unexpected);
    if let Some(record) = all.next() {
        let (name, (first, second)) = (short_id(&record.id), found.counts(&record.id));
        return differ(format!(
            "{name} occurs {} in the first and {} in the second",
            count_of(first, "time"),
            count_of(second, "time")
        ));
    }
    if baseline.is_order_checked {
        if actual.identity != output.identity {
            return Err(CheckError::new(
                "Keys repeat and values differ between runs, so --ordered needs an id from --match.",
            ));
        }
        // Where the input has the right order, a violation stands by itself.
        let inputs = index_input(&mut run, actual.identity)?;
        let mut pairs = found.misordered(&actual.records, &inputs).into_iter();
        let is_relative = |pair: &MisorderedPair<'_>| {
            inputs.input_of(pair.earlier).is_none()
                && pair.earlier.partition == pair.later.partition
        };
        if let Some(pair) = pairs.find(is_relative) {
            let (earlier, later) = (short_id(&pair.earlier.id), short_id(&pair.later.id));
            return differ(format!("{earlier} and {later} changed places"));
        }
    }
    Ok(actual.identity)
}
