//! A whole check: the run without faults, then each scenario that applies.

use std::sync::atomic::AtomicBool;

use klar_cluster::Cluster;

use crate::ending::LONG_QUIET;
use crate::execution::{COUNTED_BY_KEY, run_scenario};
use crate::expectation::{confirm_baseline, run_baseline};
use crate::identity::RecordIdentity;
use crate::plan::{CheckError, CheckPlan, CheckProgress};
use crate::report::{CheckReport, ScenarioReport, ScenarioStatus};
use crate::run::CheckContext;
use crate::scenarios::{CheckScenario, SCENARIOS};

/// Checks a program on a cluster that nothing else uses, and that it resets for each run. When this returns, every process
/// that it started has ended.
///
/// # Errors
/// The check could not reach a verdict. The cluster may then be stopped, or left with a fault.
pub fn run_check(
    cluster: &Cluster,
    plan: &CheckPlan,
    interrupted: &AtomicBool,
    on_progress: &dyn Fn(CheckProgress<'_>),
) -> Result<CheckReport, CheckError> {
    let context = CheckContext {
        cluster,
        plan,
        interrupted,
        on_progress,
    };
    let (mut baseline, mut report) = run_baseline(context)?;
    // Only a second run shows whether values can identify records.
    let mut is_baseline_confirmed = baseline.output.identity == RecordIdentity::KeyAndValue;
    if is_baseline_confirmed && confirm_baseline(context, &baseline)? == RecordIdentity::Key {
        baseline.output = baseline.output.by_key();
        let notes = report
            .note
            .iter()
            .map(String::as_str)
            .chain([COUNTED_BY_KEY]);
        report.note = Some(notes.collect::<Vec<_>>().join(" "));
    }
    on_progress(CheckProgress::Finished(&report));
    let mut scenarios = vec![report];
    let is_chosen = |one: &&CheckScenario| {
        plan.only.is_empty() || plan.only.iter().any(|name| name == one.name)
    };
    for scenario in SCENARIOS.iter().filter(is_chosen) {
        let report = match scenario.unmet_need(&baseline) {
            Some(_)
                if baseline.joins_group
                    && baseline.committed_records == 0
                    && scenario.needs_commit() =>
            {
                ScenarioReport {
                    note: Some(format!(
                        "The program joined a group, but committed nothing within {} s. If it commits rarely, \
                         shorten its interval.",
                        LONG_QUIET.as_secs()
                    )),
                    ..ScenarioReport::new(scenario, ScenarioStatus::NotExercised)
                }
            }
            Some(reason) => ScenarioReport {
                note: Some(format!("does not apply: {reason}")),
                ..ScenarioReport::new(scenario, ScenarioStatus::NotApplicable)
            },
            None => run_scenario(context, scenario, &baseline)?,
        };
        if report.status == ScenarioStatus::Failed && !is_baseline_confirmed {
            confirm_baseline(context, &baseline)?;
            is_baseline_confirmed = true;
        }
        on_progress(CheckProgress::Finished(&report));
        scenarios.push(report);
    }
    Ok(CheckReport {
        passed: scenarios
            .iter()
            .all(|one| one.status != ScenarioStatus::Failed),
        guarantee: plan.guarantee,
        ordered: plan.is_ordered,
        scenarios,
    })
}
