//! Runs the command of `--drive`, which calls the program and prints the ids that it accepted.

use std::time::Duration;

use klar_os::ProcessTree;

use crate::plan::CheckError;
use crate::program::{CapturedOutput, MAX_OUTPUT_BYTES, ProgramState, exit_status};
use crate::run::ScenarioRun;

/// A program that is not seen to listen on a port is called after this time.
const START_DELAY: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub struct DriveCommand {
    process: Option<ProcessTree>,
    next_start: Duration,
    pub stdout: CapturedOutput,
    pub stderr: CapturedOutput,
    pub is_done: bool,
}

/// Starts the command once the program listens, and again for as long as its calls do not reach the program.
pub fn poll_drive(run: &mut ScenarioRun<'_>) -> Result<(), CheckError> {
    let (now, drive) = (run.elapsed(), &mut run.drive);
    let Some(line) = run
        .context
        .plan
        .drive_command
        .as_ref()
        .filter(|_| !drive.is_done)
    else {
        return Ok(());
    };
    let Some(process) = &mut drive.process else {
        if now >= drive.next_start {
            drive.next_start = now + RETRY_INTERVAL;
            if now >= START_DELAY
                || matches!(&run.program.state, ProgramState::Running(tree) if tree.is_listening())
            {
                let command = run.environment.shell(line);
                drive.process = Some(drive.stdout.spawn(command, Some(&mut drive.stderr))?);
            }
        }
        return Ok(());
    };
    drive.stdout.collect();
    drive.stderr.collect();
    // The exit status says nothing, because calls are expected to fail during a fault.
    if exit_status(process)?.is_some() {
        drive.stdout.collect_rest();
        drive.stderr.collect_rest();
        (drive.process, drive.next_start) = (None, now + RETRY_INTERVAL);
        drive.is_done =
            !drive.stdout.text().trim().is_empty() || !run.tracker.sent_records.is_empty();
        run.tracker.last_activity = now;
    }
    if drive.stdout.is_truncated {
        return Err(CheckError::new(format!(
            "--drive printed more than {} MiB.",
            MAX_OUTPUT_BYTES >> 20
        )));
    }
    Ok(())
}
