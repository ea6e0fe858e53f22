//! Runs a day with a comparison after each step, and shrinks one that has a difference.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use klar_testing::holds_within;
use proptest::strategy::ValueTree;

use crate::comparison::{FigureComparison, FigureTally};
use crate::day::DeveloperDay;
use crate::steps::{DayStep, day_of};
use crate::{captions, ctl, window};

/// How long klar may take to show the truth before a test fails.
const LONG_TIMEOUT: Duration = Duration::from_secs(30);
/// The same where a mistake costs little: while shrinking, and in a survey.
const SHORT_TIMEOUT: Duration = Duration::from_millis(1_500);
const MAX_SHRINK_TIME: Duration = Duration::from_secs(90);

#[derive(Debug, Clone, Copy)]
pub enum RunMode<'a> {
    /// Stops at the first difference whose kind contains this text.
    Test(&'a str),
    /// The same with the short timeout.
    Shrink(&'a str),
    /// Goes on after a difference.
    Survey,
}

#[derive(Debug, Clone)]
pub struct FigureDifference {
    pub kind: String,
    pub example: String,
    /// The steps up to the one that showed it.
    pub steps: Vec<DayStep>,
}

#[derive(Debug, Default)]
pub struct DayReport {
    /// The first of each kind.
    pub differences: Vec<FigureDifference>,
    pub tallies: BTreeMap<String, FigureTally>,
}

struct DayRun<'a> {
    mode: RunMode<'a>,
    taken: Vec<DayStep>,
    report: DayReport,
}

/// The day ends early because of a difference.
struct DayStopped;

impl DayRun<'_> {
    /// Looks at klar until it agrees with the model, because snapshots follow the brokers with a delay.
    fn compare(&mut self, look: impl Fn(&mut FigureComparison)) -> Result<(), DayStopped> {
        let (timeout, wanted) = match self.mode {
            RunMode::Test(wanted) => (LONG_TIMEOUT, wanted),
            RunMode::Shrink(wanted) => (SHORT_TIMEOUT, wanted),
            RunMode::Survey => (SHORT_TIMEOUT, ""),
        };
        let known = BTreeSet::from_iter(self.report.differences.iter().map(|known| &known.kind));

        let mut found = FigureComparison::default();
        let agrees = holds_within(timeout, || {
            found = FigureComparison::default();
            look(&mut found);
            found
                .differences
                .retain(|kind, _| kind.contains(wanted) && !known.contains(kind));
            if !found.differences.is_empty() {
                std::thread::sleep(Duration::from_millis(20));
            }
            found.differences.is_empty()
        });

        for (figure, tally) in found.tallies {
            self.report.tallies.entry(figure).or_default().add(tally);
        }
        for (kind, example) in found.differences {
            self.add_difference(kind, example);
        }
        if agrees || matches!(self.mode, RunMode::Survey) {
            Ok(())
        } else {
            Err(DayStopped)
        }
    }

    fn add_difference(&mut self, kind: String, example: String) {
        let steps = self.taken.clone();
        self.report.differences.push(FigureDifference {
            kind,
            example,
            steps,
        });
    }

    fn take_steps(&mut self, steps: &[DayStep]) -> Result<(), DayStopped> {
        let mut day = DeveloperDay::begin();
        for (turn, &step) in steps.iter().enumerate() {
            self.taken.push(step);
            let before = captions::BeforeStep::of(&day);
            if let DayStep::Reset(group, target) = step {
                self.compare(|found| window::compare_reset_preview(&day, group, target, found))?;
                day.stop_consumer(group);
                day.model.caught_up = None;
                self.compare(|found| window::compare_views(&day, found))?;
                self.compare(|found| ctl::compare_reset_preview(&day, group, target, found))?;
            }
            day.take(step);

            self.compare(|found| window::compare_views(&day, found))?;
            self.compare(|found| captions::compare(&day, &before, step, found))?;
            self.compare(|found| window::compare_timelines(&day, turn, found))?;
            if step == DayStep::RestartKlar {
                self.compare(|found| ctl::compare_activity(&day, found))?;
            }

            // A process costs more than all the rest of a step, so the commands take turns until the last step.
            let is_last = turn + 1 == steps.len();
            for (index, command) in ctl::COMMANDS.iter().enumerate() {
                if is_last || index == turn % ctl::COMMANDS.len() {
                    self.compare(|found| command(&day, found))?;
                }
            }
        }
        Ok(())
    }
}

pub fn run_day(steps: &[DayStep], mode: RunMode<'_>) -> DayReport {
    let mut run = DayRun {
        mode,
        taken: Vec::new(),
        report: DayReport::default(),
    };
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run.take_steps(steps))) {
        let message = panic.downcast_ref::<String>().cloned();
        run.add_difference("a step has failed".to_owned(), message.unwrap_or_default());
    }
    run.report
}

/// Looks for fewer and simpler steps that show the same kind of difference.
pub fn shrink(seed: u64, original: &FigureDifference) -> FigureDifference {
    let same_kind = |steps: &[DayStep], mode| {
        let mut differences = run_day(steps, mode).differences.into_iter();
        differences.find(|difference| difference.kind == original.kind)
    };

    let deadline = Instant::now() + MAX_SHRINK_TIME;
    let mut day = day_of(seed);
    let mut shortest = original.clone();
    let mut has_candidate = day.simplify();
    while has_candidate && Instant::now() < deadline {
        let steps = day.current();
        if steps.starts_with(&shortest.steps) {
            has_candidate = day.simplify();
        } else if let Some(shorter) = same_kind(&steps, RunMode::Shrink(&original.kind)) {
            shortest = shorter;
            has_candidate = day.simplify();
        } else {
            has_candidate = day.complicate();
        }
    }

    // On a busy machine, the short timeout may have taken a late snapshot for a difference.
    same_kind(&shortest.steps, RunMode::Test(&original.kind)).unwrap_or_else(|| original.clone())
}
