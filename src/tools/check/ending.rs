//! Decides when a run is over: its input is committed and its output is quiet, or its time is up.
//!
//! A complete output ends a run after a short pause. While records are missing, the run waits much longer before it calls
//! them lost, because a slow program must not raise a false alarm.

use std::time::Duration;

use klar_base::ids::{Offset, PartitionIndex};

use crate::baseline::RunOutput;
use crate::output::read_output;
use crate::plan::CheckError;
use crate::program::ProgramState;
use crate::run::ScenarioRun;
use crate::supervisor::{committed_offset, is_input_committed, share_partition, supervise};

/// A complete output is final after this pause, if the program has shown that it is done.
const DONE_QUIET: Duration = Duration::from_millis(300);
/// Without such a sign, a complete output is final after this pause.
const COMPLETE_QUIET: Duration = Duration::from_secs(1);
/// A program that has committed its input is taken to write nothing more after this pause.
const COMMITTED_QUIET: Duration = Duration::from_secs(4);
/// Without a commit, or with a retry due, the pause must outlast Kafka's default intervals for automatic commits (5 s) and
/// reconnects (10 s).
pub const LONG_QUIET: Duration = Duration::from_secs(12);
/// Work on other topics prolongs a pause at most to this, because it may never end.
const MAX_QUIET: Duration = Duration::from_secs(30);
/// A pause counts only if it is this many times as long as any between the program's writes.
const PAUSE_FACTOR: u32 = 3;
const READ_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub enum RunEnding {
    Finished(RunOutput),
    /// The timeout was reached.
    Stalled,
}

/// How far the program has come with its work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WorkStage {
    Working,
    /// It has read all its input and is expected to commit it, or it is a producer that is expected to exit.
    Finishing,
    /// It gives no sign of having finished: it is a producer that keeps running, it never commits, or it has skipped the
    /// input.
    Idle,
    Committed,
    Exited,
}

/// What the end of a run depends on, besides its output.
#[derive(Debug, Clone, Copy)]
struct RunActivity {
    stage: WorkStage,
    is_baseline: bool,
    /// The time since the program last worked on its input or output, and since it last worked on any topic.
    quiet: Duration,
    quiet_on_all_topics: Duration,
    longest_pause: Duration,
    may_retry: bool,
    has_worked_since_commit: bool,
}

impl RunActivity {
    fn of(run: &ScenarioRun<'_>) -> RunActivity {
        let (tracker, now) = (&run.tracker, run.elapsed());
        let last_on_any_topic = tracker.last_activity.max(tracker.last_other_activity);
        RunActivity {
            stage: work_stage(run),
            is_baseline: run.baseline.is_none(),
            quiet: now.saturating_sub(tracker.last_activity),
            quiet_on_all_topics: now.saturating_sub(last_on_any_topic),
            longest_pause: run.baseline.map_or(Duration::ZERO, |one| one.longest_pause),
            may_retry: tracker.process.may_retry(),
            has_worked_since_commit: tracker.process.has_worked_since_commit,
        }
    }

    /// Whether the run is over, if its output has all expected records or if it does not.
    fn is_over(&self, is_complete: bool) -> bool {
        let has_paused =
            |pause: Duration| self.quiet >= pause.max(self.longest_pause * PAUSE_FACTOR);
        let has_stopped = |pause: Duration| {
            has_paused(pause) && (self.quiet_on_all_topics >= pause || self.quiet >= MAX_QUIET)
        };
        match self.stage {
            WorkStage::Working => false,
            WorkStage::Exited => self.quiet >= DONE_QUIET,
            WorkStage::Finishing => is_complete && has_stopped(LONG_QUIET),
            // A retry that is still due may bring a missing record, or a duplicate.
            _ if self.may_retry => has_stopped(LONG_QUIET),
            WorkStage::Committed if !is_complete => has_stopped(COMMITTED_QUIET),
            WorkStage::Idle if !is_complete => has_stopped(LONG_QUIET),
            WorkStage::Committed if !self.has_worked_since_commit => {
                self.quiet
                    >= if self.is_baseline {
                        COMPLETE_QUIET
                    } else {
                        DONE_QUIET
                    }
            }
            WorkStage::Committed | WorkStage::Idle => has_paused(COMPLETE_QUIET),
        }
    }

    /// Whether the program has ended its work, although the wait for a slow program was cut short. The baseline must also
    /// accept one that never commits the rest of its input.
    fn is_over_at_timeout(mut self) -> bool {
        self.longest_pause = Duration::ZERO;
        self.is_over(self.is_baseline && self.stage == WorkStage::Finishing)
    }
}

#[derive(Debug, Default)]
pub struct EndDetector {
    next_read: Duration,
    /// How many records the output had when it was last read.
    output_count: usize,
    has_waited_for_locks: bool,
}

impl EndDetector {
    /// Makes one step of the run, and returns its ending if it is over. All brokers must be running.
    pub fn poll(&mut self, run: &mut ScenarioRun<'_>) -> Result<Option<RunEnding>, CheckError> {
        run.step()?;
        supervise(run)?;
        let (mut activity, last_activity) = (RunActivity::of(run), run.tracker.last_activity);
        if run.elapsed() > run.deadline && !self.has_waited_for_locks && has_locked_input(run) {
            // A record whose acknowledgement failed returns only when its lock expires, which is not the program's delay.
            self.has_waited_for_locks = true;
            run.deadline += run.context.plan.timeout;
        }
        if run.elapsed() > run.deadline {
            let is_over = activity.is_over_at_timeout() && !is_output_open(run);
            return Ok(Some(if is_over {
                RunEnding::Finished(read_output(run)??)
            } else {
                RunEnding::Stalled
            }));
        }
        if !activity.is_over(true) || run.elapsed() < self.next_read || is_output_open(run) {
            return Ok(None);
        }
        let output = read_output(run)?;
        self.next_read = run.elapsed() + READ_INTERVAL;
        let count = output.as_ref().map_or(0, |output| output.records.len());
        let is_observed = run.context.plan.output_topic().is_none();
        if std::mem::replace(&mut self.output_count, count) != count && is_observed {
            run.tracker.last_activity = run.elapsed();
        }
        if run.tracker.last_activity != last_activity {
            return Ok(None);
        }
        let is_complete = match run.baseline {
            Some(baseline) => output.as_ref().is_ok_and(|one| baseline.is_complete(one)),
            None => {
                activity.longest_pause = run.tracker.history.longest_pause();
                // A program that has committed a part of its input may only be waiting with the rest.
                let is_done = match activity.stage {
                    WorkStage::Finishing => run.tracker.requested_offsets.is_empty(),
                    stage => stage == WorkStage::Committed,
                };
                is_done && count >= run.input.records.len()
            }
        };
        let is_over = activity.is_over(is_complete);
        is_over.then(|| output.map(RunEnding::Finished)).transpose()
    }
}

fn work_stage(run: &ScenarioRun<'_>) -> WorkStage {
    match run.program.state {
        ProgramState::Stopped => return WorkStage::Exited,
        ProgramState::Exited(..) => return WorkStage::Working,
        ProgramState::Running(_) => {}
    }
    let process = &run.tracker.process;
    if run.context.plan.input.is_none() {
        return match (process.has_written(), run.baseline) {
            (false, _) => WorkStage::Working,
            (true, Some(baseline)) if baseline.exits => WorkStage::Finishing,
            (true, _) => WorkStage::Idle,
        };
    }
    // A share group delivers every record again until it is accepted or archived.
    let uses_share_group = (run.baseline).is_some_and(|one| !one.share_groups.is_empty());
    if uses_share_group || !process.share_groups.is_empty() {
        return if is_input_committed(run) {
            WorkStage::Committed
        } else {
            WorkStage::Working
        };
    }
    // A process that has not fetched yet may still read everything again.
    if process.is_evicted || process.positions.is_empty() {
        return WorkStage::Working;
    }
    let is_read = |(partition, end): (&PartitionIndex, &Offset)| {
        let mut groups = process.groups.iter();
        match process.positions.get(partition) {
            Some(position) => position >= end,
            None => groups.any(|group| committed_offset(run, group, *partition) >= Some(*end)),
        }
    };
    if is_input_committed(run) {
        WorkStage::Committed
    } else if !run.input.ends.iter().all(is_read) {
        WorkStage::Working
    } else if process.has_read
        && run
            .baseline
            .is_none_or(|baseline| baseline.commits_all_input)
    {
        WorkStage::Finishing
    } else {
        WorkStage::Idle
    }
}

fn has_locked_input(run: &ScenarioRun<'_>) -> bool {
    run.tracker.process.share_groups.iter().any(|group| {
        let partitions = run.input.ends.keys();
        let mut partitions = partitions.filter_map(|index| share_partition(run, group, *index));
        partitions.any(|one| one.locked_count > 0)
    })
}

/// Whether a request is in flight, or the output has records that a `read_committed` consumer cannot read yet.
fn is_output_open(run: &ScenarioRun<'_>) -> bool {
    let topic = run.context.plan.output_topic();
    let topic = topic.and_then(|topic| run.snapshot.topic(topic));
    let mut partitions = topic.iter().flat_map(|topic| &topic.partitions);
    run.tracker.is_busy() || partitions.any(|one| one.last_stable < one.log_end)
}

#[cfg(test)]
mod tests {
    use super::WorkStage::{Committed, Exited, Finishing, Idle, Working};
    use super::*;

    /// How many milliseconds of quiet end the run; `None` if only its timeout does.
    fn quiet_ms(stage: WorkStage, is_complete: bool, change: fn(&mut RunActivity)) -> Option<u64> {
        (0..=60_000).step_by(100).find(|ms| {
            let quiet = Duration::from_millis(*ms);
            let mut activity = RunActivity {
                stage,
                is_baseline: false,
                quiet,
                quiet_on_all_topics: quiet,
                longest_pause: Duration::ZERO,
                may_retry: false,
                has_worked_since_commit: false,
            };
            change(&mut activity);
            activity.is_over(is_complete)
        })
    }

    #[test]
    fn missing_records_are_waited_for() {
        for (stage, complete, incomplete) in [
            (Working, None, None),
            (Finishing, Some(12_000), None),
            (Idle, Some(1_000), Some(12_000)),
            (Committed, Some(300), Some(4_000)),
            (Exited, Some(300), Some(300)),
        ] {
            let found = [true, false].map(|is_complete| quiet_ms(stage, is_complete, |_| {}));
            assert_eq!(found, [complete, incomplete], "{stage:?}");
        }
    }

    #[test]
    fn a_run_waits_for_duplicates_that_may_still_come() {
        assert_eq!(
            quiet_ms(Committed, true, |one| one.may_retry = true),
            Some(12_000)
        );
        assert_eq!(
            quiet_ms(Committed, true, |one| one.has_worked_since_commit = true),
            Some(1_000)
        );
        assert_eq!(
            quiet_ms(Idle, true, |one| one.longest_pause = Duration::from_secs(2)),
            Some(6_000)
        );
    }

    #[test]
    fn work_on_other_topics_delays_only_a_loss_and_not_for_ever() {
        let keep_busy = |one: &mut RunActivity| one.quiet_on_all_topics = Duration::ZERO;
        assert_eq!(quiet_ms(Committed, true, keep_busy), Some(300));
        assert_eq!(quiet_ms(Committed, false, keep_busy), Some(30_000));
    }

    #[test]
    fn only_the_baseline_accepts_uncommitted_input_at_the_timeout() {
        let slow = RunActivity {
            stage: Finishing,
            is_baseline: true,
            quiet: LONG_QUIET,
            quiet_on_all_topics: LONG_QUIET,
            longest_pause: LONG_QUIET,
            may_retry: false,
            has_worked_since_commit: false,
        };
        assert!(!slow.is_over(false) && slow.is_over_at_timeout());
        let later = RunActivity {
            is_baseline: false,
            ..slow
        };
        assert!(!later.is_over_at_timeout());
        assert!(
            RunActivity {
                stage: Committed,
                ..later
            }
            .is_over_at_timeout()
        );
    }
}
