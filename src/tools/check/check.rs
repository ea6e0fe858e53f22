//! A whole check: the run without faults, then each scenario that applies.

use std::sync::atomic::AtomicBool;

use klar_cluster::Cluster;

use crate::baseline::BaselineRun;
use crate::coverage::CheckCoverage;
use crate::execution::run_scenario;
use crate::expectation::{confirm_baseline, describe_comparison, run_baseline};
use crate::identity::RecordIdentity;
use crate::intermediate::DiscoveredTopics;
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
        discovered: &DiscoveredTopics::default(),
        interrupted,
        on_progress,
    };
    let (discovered, mut baseline, first) = run_baseline(context)?;
    let context = CheckContext {
        discovered: &discovered,
        ..context
    };

    let scenarios = run_scenarios(context, &mut baseline, first)?;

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
        caveat: coverage.caveat(),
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

/// Returns the reports of all runs, beginning with `first`.
fn run_scenarios(
    context: CheckContext<'_>,
    baseline: &mut BaselineRun,
    mut first: ScenarioReport,
) -> Result<Vec<ScenarioReport>, CheckError> {
    let plan = context.plan;
    let has_failed = |report: &ScenarioReport| report.status == ScenarioStatus::Failed;
    // A program that loses records without any fault would fail every scenario for that reason.
    let is_usable = !first.has_violation(ViolationKind::Lost);
    let mut needs_confirmation = is_usable && !plan.has_expectation_per_run();

    // Only a second run shows whether values can identify records.
    let mut identities = baseline
        .outputs
        .iter()
        .map(|expected| expected.output.identity);
    if needs_confirmation && identities.any(|identity| identity == RecordIdentity::KeyAndValue) {
        needs_confirmation = false;
        match confirm_baseline(context, baseline) {
            Err(error) if has_failed(&first) => end_early(&mut first, error)?,
            result => result?,
        }
    }
    if is_usable {
        describe_comparison(baseline, &mut first);
        note_obstacle(plan, baseline, &mut first);
    }
    (context.on_progress)(CheckProgress::Finished(&first));

    let mut reports = vec![first];
    for scenario in SCENARIOS
        .iter()
        .filter(|scenario| is_usable && scenario.is_chosen(plan))
    {
        if reports.iter().any(|report| report.coverage.has_ended_check) {
            break;
        }

        let skipped = skipped_report(scenario, plan, baseline);
        let mut result = skipped.map_or_else(|| run_scenario(context, scenario, baseline), Ok);
        if result.as_ref().is_ok_and(has_failed) && std::mem::take(&mut needs_confirmation) {
            result = confirm_baseline(context, baseline).and(result);
        }

        let report = match result {
            Err(error) if reports.iter().any(has_failed) => {
                let mut report = ScenarioReport::new(scenario, ScenarioStatus::NotExercised);
                end_early(&mut report, error)?;
                report
            }
            result => result?,
        };
        (context.on_progress)(CheckProgress::Finished(&report));
        reports.push(report);
    }
    Ok(reports)
}

/// An error does not undo a proven failure. It still ends the check, because it may have stopped the cluster.
fn end_early(report: &mut ScenarioReport, error: CheckError) -> Result<(), CheckError> {
    let CheckError::CannotRun { message, details } = error else {
        return Err(error);
    };

    report.add_note("The check ends here.");
    for line in [message].into_iter().chain(details) {
        report.add_note(line.trim());
    }
    report.coverage.has_ended_check = true;
    Ok(())
}

/// Saves the user from waiting for a pass that cannot come. The check goes on, because it may still prove a failure.
fn note_obstacle(plan: &CheckPlan, baseline: &BaselineRun, first: &mut ScenarioReport) {
    let coverage = CheckCoverage {
        plan,
        baseline,
        reports: std::slice::from_ref(first),
    };
    if let Some(obstacle) = coverage.obstacle() {
        first.add_note(&format!(
            "No pass is possible, so further runs can only find failures. {obstacle}"
        ));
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
