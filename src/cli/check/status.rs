//! What `klar check --window` shows above the view.

use klar_check::{CheckError, CheckReport, ScenarioReport, ScenarioStatus};
use klar_model::{CheckPhase, CheckStatus};

use super::text::summary;

pub fn running(title: &str, finished: &[ScenarioReport]) -> CheckStatus {
    let count = |status| finished.iter().filter(|one| one.status == status).count();
    let (passed, failed) = (count(ScenarioStatus::Passed), count(ScenarioStatus::Failed));
    CheckStatus {
        phase: CheckPhase::Running,
        headline: format!("Checking: {title}"),
        details: format!(
            "{passed} passed and {failed} failed so far. Any change that you make here affects the result."
        ),
    }
}

pub fn ended(result: &Result<CheckReport, CheckError>) -> CheckStatus {
    let report = match result {
        Ok(report) => report,
        Err(error) => {
            return CheckStatus {
                phase: CheckPhase::Failed,
                headline: "The check has no verdict".into(),
                details: error.to_string(),
            };
        }
    };
    let mut scenarios = report.scenarios.iter();
    let (phase, details) = match scenarios.find(|one| one.status == ScenarioStatus::Failed) {
        Some(first) => (
            CheckPhase::Failed,
            format!("First failure, {}: {}", first.title, first.explanation()),
        ),
        None => (
            CheckPhase::Passed,
            format!("{} Close the window to end klar.", report.coverage_text()),
        ),
    };
    CheckStatus {
        phase,
        headline: summary(report),
        details,
    }
}
