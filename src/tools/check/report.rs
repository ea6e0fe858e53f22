//! The result of a check. Its JSON form is what `klar check --json` prints.

use std::path::PathBuf;

use serde::Serialize;

use crate::coverage::RunCoverage;
use crate::plan::DeliveryGuarantee;
use crate::scenarios::CheckScenario;

#[derive(Debug, Clone, Serialize)]
pub struct CheckReport {
    /// Whether no scenario failed.
    pub passed: bool,
    pub guarantee: DeliveryGuarantee,
    pub ordered: bool,
    /// Such as `30 records from orders to invoices`.
    pub checked: String,
    /// Such as `order (--ordered)`.
    pub not_checked: Vec<String>,
    pub scenarios: Vec<ScenarioReport>,
    /// What a pass must say besides the guarantee, as whole sentences.
    #[serde(skip)]
    pub caveat: Option<&'static str>,
}

impl CheckReport {
    /// What was and was not checked, as one line.
    pub fn coverage_text(&self) -> String {
        let mut text = format!("Checked: {}.", self.checked);
        if !self.not_checked.is_empty() {
            text += &format!(" Not checked: {}.", self.not_checked.join("; "));
        }
        klar_model::one_line(&text).to_string()
    }
}

#[derive(Debug, Clone, Serialize)]
pub struct ScenarioReport {
    pub name: &'static str,
    pub title: &'static str,
    pub status: ScenarioStatus,
    /// `None` for a producer, and for a scenario that did not run.
    pub input_records: Option<usize>,
    pub output_records: Option<usize>,
    pub duration_ms: u64,
    /// Why the scenario did not apply or was not exercised, or what limits its result.
    pub note: Option<String>,
    pub violations: Vec<GuaranteeViolation>,
    pub recording: Option<PathBuf>,
    /// The file with the program's output.
    pub log: Option<PathBuf>,
    #[serde(skip)]
    pub(crate) coverage: RunCoverage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ScenarioStatus {
    Passed,
    Failed,
    /// The fault never struck, or the run shows nothing about the program.
    NotExercised,
    /// The program makes none of the requests that the scenario needs.
    NotApplicable,
}

/// All records of one run that went wrong in the same way. The texts describe the first of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GuaranteeViolation {
    pub kind: ViolationKind,
    pub count: usize,
    /// The ids of the first hundred records.
    pub ids: Vec<String>,
    pub summary: String,
    /// If the requests show no cause, this says what they do show, and the fix says what to look at.
    pub cause: String,
    pub fix: String,
    /// Whether the requests fit a known cause.
    #[serde(skip)]
    pub is_explained: bool,
    /// The requests and faults that show the cause, one line each.
    pub requests: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ViolationKind {
    Lost,
    Duplicated,
    Reordered,
    /// The run without faults did not produce this record.
    Unexpected,
    /// The run did not end within its timeout.
    Stalled,
}

impl ScenarioReport {
    /// All its violations as one paragraph.
    pub fn explanation(&self) -> String {
        let texts: Vec<String> = self
            .violations
            .iter()
            .map(GuaranteeViolation::text)
            .collect();
        texts.join(" ")
    }

    pub(crate) fn has_violation(&self, kind: ViolationKind) -> bool {
        self.violations.iter().any(|one| one.kind == kind)
    }

    pub(crate) fn add_note(&mut self, sentence: &str) {
        self.note = Some(match self.note.take() {
            Some(note) => format!("{note} {sentence}"),
            None => sentence.to_owned(),
        });
    }

    pub(crate) fn new(scenario: &CheckScenario, status: ScenarioStatus) -> ScenarioReport {
        ScenarioReport {
            name: scenario.name,
            title: scenario.title,
            status,
            input_records: None,
            output_records: None,
            duration_ms: 0,
            note: None,
            violations: Vec::new(),
            recording: None,
            log: None,
            coverage: RunCoverage::default(),
        }
    }
}

impl GuaranteeViolation {
    /// The summary, the cause and the fix as one paragraph.
    pub fn text(&self) -> String {
        format!("{} {} {}", self.summary, self.cause, self.fix)
    }
}

/// `1 record` or `2 records`.
pub(crate) fn count_of(count: usize, noun: &str) -> String {
    klar_model::amounts::pluralize(count as u64, noun)
}
