//! The scenarios that kill, stop or pause the program.

use std::time::Duration;

use super::script::{REACTION_TIME, ScenarioScript, ScriptStop};
use crate::history::HistoryEvent;
use crate::output::{is_output_complete, read_output};
use crate::program::ProgramState;
use crate::run::{RequestBreakpoint, ScenarioRun};
use crate::supervisor::{
    confirm_exit, evict_members, is_input_committed, kill_program, start_program,
};

/// The default `auto.commit.interval.ms`.
pub(super) const AUTO_COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// Output is held this much longer than an automatic commit should need to overtake it.
const HOLD_MARGIN: Duration = Duration::from_secs(2);
/// A first commit that comes this long after the input may be that of a timer.
pub(super) const MIN_TIMER_DELAY: Duration = Duration::from_millis(500);
/// Input is released this long before the timer. A program that finishes within that time gets the shorter one next.
const TIMER_LEAD: Duration = Duration::from_millis(250);
const SHORT_TIMER_LEAD: Duration = Duration::from_millis(30);
/// How long a write stays unacknowledged for a program that may not wait for it.
const SHORT_HOLD: Duration = Duration::from_secs(1);
/// How long a program gets to exit after SIGTERM, as with `docker stop`.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// How long a zombie runs. Its next heartbeat is due within this time.
const ZOMBIE_TIME: Duration = Duration::from_secs(4);
/// A consumer that is running sends two heartbeats within this time, by default.
const TWO_HEARTBEATS: Duration = Duration::from_secs(11);
const ONLY_LAUNCHER_STOPPED: &str = "SIGTERM ended only the launcher: the program kept running.";
const ONLY_LAUNCHER_PAUSED: &str =
    "Only the launcher was paused: the program kept sending requests.";
const TOO_FAST: &str =
    "The program had finished its work before klar could kill it. Give it more input.";

impl ScenarioScript<'_, '_> {
    /// Waits until the program is in the middle of its work, and holds back the rest: a write, or else its further input.
    pub(super) fn hold_during_work(&mut self, write: RequestBreakpoint) -> Result<(), ScriptStop> {
        if !self.run.context.plan.is_observed() {
            return self.hold(write).map(drop);
        }
        self.wait_for(|run| run.tracker.process.has_read.then_some(()))?;
        self.run.set_breakpoint(RequestBreakpoint::ReadResponse);
        let (read, began) = (self.run.tracker.history.read_records(), self.run.elapsed());
        loop {
            let stored = read_output(self.run)?.map_or(0, |output| output.count());
            let is_late = self.run.elapsed() > began + SHORT_HOLD;
            if stored > 0 && (is_late || RequestBreakpoint::is_due(stored, read)) {
                return Ok(());
            }
            if is_late {
                // The program may be waiting for a whole batch.
                self.run.release();
            }
            self.poll()?;
        }
    }

    /// Kills the program and starts it again. Returns whether its output was complete.
    pub(super) fn crash(&mut self) -> Result<bool, ScriptStop> {
        let commits = self.has(|baseline| baseline.committed_records > 0);
        let run = &mut *self.run;
        let held = run
            .first_held()
            .map(|(_, index)| &run.tracker.history.entries[index]);
        let is_writing = held.is_some_and(|entry| entry.write().is_some());
        kill_program(run)?;
        let is_complete = !is_writing && is_output_complete(run)?;
        run.fault.was_killed_during_work = !is_complete || commits && !is_input_committed(run);
        start_program(run)?;
        Ok(is_complete)
    }
}

pub(super) fn crash_before_output(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::Write)?;
    // Automatic commits may be on beside manual ones, and then the run without faults does not show them.
    let consumer = script
        .run
        .baseline
        .filter(|baseline| baseline.input_records > 0);
    let limit = consumer.map_or(SHORT_HOLD, |one| {
        one.commit_after_read.max(AUTO_COMMIT_INTERVAL) + HOLD_MARGIN
    });
    script.run.step_until(limit, |run| {
        is_input_committed(run) || !run.program.is_running()
    })?;
    script.crash().map(drop)
}

pub(super) fn crash_during_work(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold_during_work(RequestBreakpoint::WriteResponse)?;
    script.crash()?;
    let fault = &mut script.run.fault;
    fault.not_exercised_reason = (!fault.was_killed_during_work).then_some(TOO_FAST);
    Ok(())
}

pub(super) fn crash_before_commit(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(if script.has(|baseline| baseline.committed_records > 0) {
        RequestBreakpoint::Commit
    } else {
        RequestBreakpoint::WriteResponse
    })?;
    script.crash().map(drop)
}

pub(super) fn crash_after_commit(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::CommitResponse)?;
    script.crash().map(drop)
}

/// klar cannot hold back what a program stores elsewhere, so it delays the input until the timer is about to fire.
pub(super) fn crash_at_auto_commit(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold(RequestBreakpoint::ReadResponse)?;
    let run = &mut *script.run;
    let (now, started) = (
        run.elapsed(),
        run.tracker.first_coordinator_request.unwrap_or_default(),
    );
    let timer = run
        .baseline
        .filter(|baseline| baseline.commit_after_read > MIN_TIMER_DELAY);
    // librdkafka starts the timer with the consumer, and other clients when they get their partitions.
    let due = match (timer, run.tracker.process.librdkafka_software.is_some()) {
        (Some(baseline), true) => started + baseline.commit_after_start,
        (Some(baseline), false) => now + baseline.commit_after_read,
        (None, true) => started + AUTO_COMMIT_INTERVAL,
        (None, false) => now + AUTO_COMMIT_INTERVAL,
    };
    let lead = if run.fault.is_second_attempt {
        SHORT_TIMER_LEAD
    } else {
        TIMER_LEAD
    };
    run.step_until(due.saturating_sub(now + lead), |_| false)?;
    run.release();
    if timer.is_none() {
        // The program's manual commits pass until the timer is due.
        run.step_until(lead - SHORT_TIMER_LEAD, |_| false)?;
    }
    run.tracker.last_activity = run.elapsed();
    run.set_breakpoint(RequestBreakpoint::AnyCommitResponse);
    script.wait_for(|run| (run.first_held().is_some() || is_input_committed(run)).then_some(()))?;
    let is_timer = timer.is_some() && script.run.elapsed() < due + TIMER_LEAD;
    script.run.fault.not_exercised_reason = (script.crash()? && is_timer).then_some(TOO_FAST);
    Ok(())
}

pub(super) fn stop_gracefully(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold_during_work(RequestBreakpoint::Write)?;
    let run = &mut *script.run;
    run.log_fault(
        "Sent SIGTERM to the program.",
        HistoryEvent::ProgramTerminated,
    );
    if let ProgramState::Running(tree) = &mut run.program.state {
        tree.terminate();
    }
    let has_exited = |run: &ScenarioRun<'_>| !run.program.is_running();
    run.step_until(SHORT_HOLD, has_exited)?;
    if !has_exited(run) {
        run.release();
        run.step_until(GRACE_PERIOD, has_exited)?;
    }
    if has_exited(run) {
        // A last commit may still be on its way.
        run.step_until(REACTION_TIME, |_| false)?;
        if !confirm_exit(run)? {
            run.fault.not_exercised_reason = Some(ONLY_LAUNCHER_STOPPED);
            kill_program(run)?;
        }
    } else {
        run.fault.note = Some(format!(
            "The program did not exit within {} s, and was killed.",
            GRACE_PERIOD.as_secs()
        ));
        kill_program(run)?;
    }
    Ok(start_program(run)?)
}

pub(super) fn wake_zombie(script: &mut ScenarioScript<'_, '_>) -> Result<(), ScriptStop> {
    script.hold_during_work(RequestBreakpoint::Write)?;
    let run = &mut *script.run;
    let Some(mut zombie) = run.program.pause() else {
        run.fault.not_exercised_reason = Some(TOO_FAST);
        run.release();
        return Ok(());
    };
    run.log_fault("Paused the program.", HistoryEvent::ProgramPaused);
    // Requests that it had already sent join the held ones.
    run.step_until(REACTION_TIME, |_| false)?;
    let polls = run.connections.poll_counts();
    let is_awake = |run: &ScenarioRun<'_>| {
        run.connections
            .has_polled_since(&polls, &run.snapshot.connections)
    };
    // Without --kill, the kill at the end shows whether signals reach the program.
    if run.context.plan.kill_command.is_some() {
        run.step_until(TWO_HEARTBEATS, is_awake)?;
    }
    if is_awake(run) {
        run.fault.not_exercised_reason = Some(ONLY_LAUNCHER_PAUSED);
        run.program.resume(zombie);
        run.release();
        return Ok(());
    }

    run.remove_breakpoint();
    evict_members(run)?;
    start_program(run)?;
    run.step_until(run.context.plan.timeout / 2, |run| {
        is_input_committed(run) || !run.program.is_running()
    })?;
    if is_awake(run) {
        run.fault.not_exercised_reason = Some(ONLY_LAUNCHER_PAUSED);
    } else if !run.tracker.process.has_read {
        run.fault.not_exercised_reason = Some(
            "The second instance read nothing. The first may hold a port, a directory or a transaction that blocks it.",
        );
    }

    run.log_fault("Resumed the paused program.", HistoryEvent::ProgramResumed);
    zombie.process.resume();
    run.release();
    let end = run.elapsed() + ZOMBIE_TIME;
    while run.elapsed() < end {
        zombie.collect_output(&mut run.program.output);
        run.step()?;
    }
    // The requests of two instances cannot be told apart, so a third one finishes the run.
    drop(zombie);
    kill_program(run)?;
    Ok(start_program(run)?)
}
