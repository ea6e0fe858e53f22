//! Reads the output of a run from its topic or its observer, and identifies records.

use std::ffi::OsStr;
use std::time::Instant;

use klar_cluster::TopicRecord;

use crate::baseline::RunOutput;
use crate::identity::{IdentifiedRecord, InputIndex, RecordIdentity, observed_records};
use crate::plan::{CheckError, OutputSource};
use crate::program::{CapturedOutput, MAX_OUTPUT_BYTES, exit_status, exit_text};
use crate::run::ScenarioRun;

/// How many lines of a failed command's stderr an error shows.
const SHOWN_ERROR_LINES: usize = 5;

/// A result that an error of the user's command can spoil without ending the check at once.
pub type ShellResult<T> = Result<Result<T, CheckError>, CheckError>;

/// Reads the output as it is now. The inner error is that of an observer which failed.
pub fn read_output(run: &mut ScenarioRun<'_>) -> ShellResult<RunOutput> {
    let plan = run.context.plan;
    let known = run.baseline.map(|baseline| baseline.output.identity);
    let known = known.or(plan
        .match_expression
        .as_ref()
        .map(|_| RecordIdentity::Expression));
    let topic = match &plan.output {
        OutputSource::Topic(topic) => topic,
        OutputSource::Observer(line) => {
            let identity = known.unwrap_or(RecordIdentity::Key);
            let inputs = index_input(run, identity)?;
            return Ok(observe(run, line)?.map(|printed| RunOutput {
                identity,
                records: observed_records(&printed, &inputs),
            }));
        }
    };
    run.refresh_snapshot()?;
    let stored = match run.snapshot.topic(topic) {
        Some(_) => run.call(|cluster| cluster.committed_records(topic))?,
        None => Vec::new(),
    };
    let identity = known.unwrap_or_else(|| RecordIdentity::for_output(&stored));
    let mut records = Vec::new();
    for (record, found) in stored.iter().zip(identify(run, identity, topic, &stored)?) {
        let (partition, offset) = (record.partition, record.offset);
        records.push(match found {
            Ok(found) => found,
            Err(why) if run.baseline.is_some() => IdentifiedRecord::new(format!("({why})"), record),
            Err(why) => {
                return Err(CheckError::new(format!(
                    "--match has no value for {topic}-{partition} offset {offset}: {why}"
                )));
            }
        });
    }
    Ok(Ok(RunOutput { identity, records }))
}

/// Identifies each record, or says why the expression has no value for it.
pub fn identify(
    run: &mut ScenarioRun<'_>,
    identity: RecordIdentity,
    topic: &str,
    records: &[TopicRecord],
) -> Result<Vec<Result<IdentifiedRecord, String>>, CheckError> {
    let Some(expression) = &run.context.plan.match_expression else {
        return Ok(records
            .iter()
            .map(|one| Ok(identity.identify(one)))
            .collect());
    };
    let ids = run.call(|cluster| cluster.evaluate_records(topic, expression, records))?;
    let ids = ids.into_iter().zip(records);
    Ok((ids.map(|(id, record)| Ok(IdentifiedRecord::new(id?, record)))).collect())
}

/// An input record for which the expression has no value belongs to no output.
pub fn index_input(
    run: &mut ScenarioRun<'_>,
    identity: RecordIdentity,
) -> Result<InputIndex, CheckError> {
    let Some(topic) = &run.context.plan.input else {
        return Ok(InputIndex::default());
    };
    let records = run.input.records.clone();
    let inputs = identify(run, identity, topic, &records)?;
    Ok(InputIndex::new(
        identity,
        inputs.into_iter().flatten().collect(),
    ))
}

pub fn observe(run: &mut ScenarioRun<'_>, line: &OsStr) -> ShellResult<String> {
    match run_shell(run, "--observe", line)? {
        Ok(printed) if printed.is_truncated => Err(CheckError::new(format!(
            "--observe printed more than {} MiB.",
            MAX_OUTPUT_BYTES >> 20
        ))),
        printed => Ok(printed.map(|printed| printed.text())),
    }
}

/// Runs the command of an option, and returns its stdout.
pub fn run_shell(
    run: &mut ScenarioRun<'_>,
    option: &str,
    line: &OsStr,
) -> ShellResult<CapturedOutput> {
    let (mut stdout, mut stderr) = (CapturedOutput::default(), CapturedOutput::default());
    let mut tree = stdout.spawn(run.environment.shell(line), Some(&mut stderr))?;
    let (began, timeout) = (Instant::now(), run.context.plan.timeout);
    let status = loop {
        if let Some(status) = exit_status(&mut tree)? {
            break status;
        }
        if began.elapsed() > timeout {
            return Err(CheckError::new(format!(
                "The command of {option} did not end within {} s.",
                timeout.as_secs_f64()
            )));
        }
        stdout.collect();
        stderr.collect();
        run.step()?;
    };
    stdout.collect_rest();
    stderr.collect_rest();
    if status.success() {
        return Ok(Ok(stdout));
    }
    Ok(Err(CheckError::CannotRun {
        message: format!("The command of {option} exited {}.", exit_text(status)),
        details: stderr.last_lines(SHOWN_ERROR_LINES),
    }))
}
