//! A whole check: the run without faults, then each scenario that applies.

use std::sync::atomic::AtomicBool;

use klar_cluster::Cluster;

use crate::baseline::BaselineRun;
use crate::coverage::CheckCoverage;
use crate::execution::run_scenario;
use crate::expectation::{confirm_baseline, describe_comparison, run_baseline};
use crate::identity::RecordIdentity;
use crate::plan::{CheckError, CheckPlan, CheckProgress};
use crate::report::{CheckReport, ScenarioReport, ScenarioStatus, ViolationKind};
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
    // A program that loses records without any fault would fail every scenario for that reason.
    let is_usable = !report.has_violation(ViolationKind::Lost);
    let mut needs_confirmation = is_usable && !plan.has_expectation_per_run();
    // Only a second run shows whether values can identify records.
    let mut identities = baseline.outputs.iter().map(|one| one.output.identity);
    if needs_confirmation && identities.any(|one| one == RecordIdentity::KeyAndValue) {
        confirm_baseline(context, &mut baseline)?;
        needs_confirmation = false;
    }
    if is_usable {
        describe_comparison(&baseline, &mut report);
    }
    on_progress(CheckProgress::Finished(&report));
    let mut scenarios = vec![report];
    for scenario in SCENARIOS
        .iter()
        .filter(|one| is_usable && one.is_chosen(plan))
    {
        let report = match skipped_report(scenario, plan, &baseline) {
            Some(report) => report,
            None => run_scenario(context, scenario, &baseline)?,
        };
        if report.status == ScenarioStatus::Failed && std::mem::take(&mut needs_confirmation) {
            confirm_baseline(context, &mut baseline)?;
        }
        on_progress(CheckProgress::Finished(&report));
        scenarios.push(report);
    }
    let coverage = CheckCoverage {
        plan,
        baseline: &baseline,
        reports: &scenarios,
    };
    let missing_evidence = coverage.missing_evidence();
    let report = CheckReport {
        passed: scenarios
            .iter()
            .all(|one| one.status != ScenarioStatus::Failed),
        guarantee: plan.guarantee,
        ordered: plan.is_ordered,
        checked: coverage.checked(),
        not_checked: coverage.not_checked(),
        scenarios,
    };
    match missing_evidence.filter(|_| report.passed) {
        Some(reason) => Err(CheckError::CannotRun {
            message: format!("No verdict. {reason}"),
            details: vec![report.coverage_text()],
        }),
        None => Ok(report),
    }
}

/// The report of a scenario that cannot run with this program.
fn skipped_report(
    scenario: &CheckScenario,
    plan: &CheckPlan,
    baseline: &BaselineRun,
) -> Option<ScenarioReport> {
    let (need, reason) = scenario.unmet_need(plan, baseline)?;
    let (status, note) = if need.is_commit() && baseline.joins_group && !plan.inputs.is_empty() {
        let note = "The program joined a group, but committed nothing. If it commits rarely, shorten its interval.";
        (ScenarioStatus::NotExercised, note.to_owned())
    } else {
        (
            ScenarioStatus::NotApplicable,
            format!("does not apply: {reason}"),
        )
    };
    Some(ScenarioReport {
        note: Some(note),
        ..ScenarioReport::new(scenario, status)
    })
}
