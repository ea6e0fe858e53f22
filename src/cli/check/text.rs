//! The lines that `klar check` prints: one for each scenario, the explanation of a failure, and a status line while it runs.

use std::cell::Cell;
use std::io::IsTerminal as _;
use std::path::Path;

use klar_check::{
    CheckProgress, CheckReport, CheckScenario, DeliveryGuarantee, ScenarioReport, ScenarioStatus,
    ViolationKind,
};
use klar_model::{one_line, shell_word};

use crate::cli::print::print_line;

const INDENT: &str = "      ";
const TITLE_WIDTH: usize = 35;
const LINE_WIDTH: usize = 110;
/// The options that a repeated scenario does without, each with whether it has a value.
const NOT_REPEATED: &[(&str, bool)] = &[
    ("--only", true),
    ("--also", true),
    ("--junit", true),
    ("--json", false),
];

pub struct ProgressPrinter {
    /// With `--json`, stdout is reserved for that.
    uses_stderr: bool,
    /// The length of the status line that is on the terminal.
    status_chars: Cell<usize>,
}

impl ProgressPrinter {
    pub fn new(uses_stderr: bool) -> ProgressPrinter {
        ProgressPrinter {
            uses_stderr,
            status_chars: Cell::new(0),
        }
    }

    pub fn print(&self, progress: CheckProgress<'_>) {
        match progress {
            CheckProgress::Running {
                title,
                elapsed,
                requests,
            } => {
                let seconds = elapsed.as_secs();
                self.show_status_line(&match requests {
                    0 => format!("…     {title:TITLE_WIDTH$}{seconds} s, no request yet"),
                    _ => format!("…     {title:TITLE_WIDTH$}{seconds} s, {requests} requests"),
                });
            }
            CheckProgress::Finished(report) => {
                self.clear_status_line();
                for line in scenario_lines(report) {
                    self.print_line(&line);
                }
            }
        }
    }

    pub fn print_summary(&self, report: &CheckReport) {
        self.print_line("");
        self.print_line(&format!("{} {}", summary(report), report.coverage_text()));
    }

    pub fn clear_status_line(&self) {
        self.show_status_line("");
    }

    /// A failure to print must not end the check, whose exit status still counts.
    fn print_line(&self, line: &str) {
        if self.uses_stderr {
            eprintln!("{line}");
        } else {
            // The status line must be erased first.
            klar_runtime::stderr_queue::flush();
            let _ = print_line(line);
        }
    }

    fn show_status_line(&self, line: &str) {
        if std::io::stderr().is_terminal() {
            let width = self.status_chars.replace(line.chars().count());
            eprint!("{line:width$}\r");
        }
    }
}

pub fn list_line(scenario: &CheckScenario) -> String {
    format!(
        "{:21}{}",
        scenario.name,
        scenario.description.replace('`', "")
    )
}

fn scenario_lines(report: &ScenarioReport) -> Vec<String> {
    let counts = match (report.input_records, report.output_records) {
        (Some(input), Some(output)) => format!("{input} in, {output} out"),
        (None, Some(output)) => format!("{output} out"),
        (_, None) => String::new(),
    };
    let note = report.note.as_deref().unwrap_or_default();
    let (word, result) = match report.status {
        ScenarioStatus::Passed => ("ok", counts),
        ScenarioStatus::Failed => ("FAIL", counts),
        ScenarioStatus::NotExercised => ("?", "not exercised".to_owned()),
        ScenarioStatus::NotApplicable => {
            return vec![format!("-     {:TITLE_WIDTH$}{note}", report.title)];
        }
    };
    let first = format!("{word:6}{:TITLE_WIDTH$}{result}", report.title);
    let details = wrapped(note).into_iter().chain(failure_lines(report));
    let details = details.map(|line| format!("{INDENT}{line}"));
    [first].into_iter().chain(details).collect()
}

/// The explanation of a failure, and how to look into it. It is empty for any other result.
pub fn failure_lines(report: &ScenarioReport) -> Vec<String> {
    let mut lines = Vec::new();
    for violation in &report.violations {
        lines.extend(wrapped(&violation.text()));
        lines.extend(
            violation
                .requests
                .iter()
                .map(|line| format!("  {}", one_line(line))),
        );
    }
    if let Some((recording, log)) = report.recording.as_ref().zip(report.log.as_ref()) {
        let word = |path: &Path| shell_word(&path.to_string_lossy());
        let arguments = std::env::args_os().skip(1);
        let arguments = arguments.map(|word| word.to_string_lossy().into_owned());
        lines.push(format!(
            "repeat: {}",
            repeat_command(arguments, report.name)
        ));
        lines.push(format!("watch:  klar --replay {}", word(recording)));
        lines.push(format!("output: {}", word(log)));
    }
    lines
}

/// The command line with these arguments, changed to run one scenario.
fn repeat_command(mut arguments: impl Iterator<Item = String>, scenario: &str) -> String {
    let mut words = vec!["klar".to_owned()];
    while let Some(word) = arguments.next().filter(|word| word != "--") {
        let (option, has_inline_value) = word
            .split_once('=')
            .map_or((&*word, false), |(option, _)| (option, true));
        match NOT_REPEATED.iter().find(|(name, _)| *name == option) {
            Some((_, true)) if !has_inline_value => drop(arguments.next()),
            Some(_) => {}
            None => words.push(word),
        }
    }
    words.extend(["--only", scenario, "--"].map(str::to_owned));
    let words = words.into_iter().chain(arguments);
    words
        .map(|word| shell_word(&word))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Breaks a paragraph into lines, with its control characters escaped.
fn wrapped(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in one_line(text).split(' ').filter(|_| !text.is_empty()) {
        let fits =
            |line: &String| INDENT.len() + line.chars().count() + word.chars().count() < LINE_WIDTH;
        match lines.last_mut().filter(|line| fits(line)) {
            Some(line) => *line += &format!(" {word}"),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}

pub fn summary(report: &CheckReport) -> String {
    let count = |status| {
        report
            .scenarios
            .iter()
            .filter(|one| one.status == status)
            .count()
    };
    let (passed, failed) = (count(ScenarioStatus::Passed), count(ScenarioStatus::Failed));
    let guarantee = match report.guarantee {
        DeliveryGuarantee::AtLeastOnce => "At-least-once",
        DeliveryGuarantee::ExactlyOnce => "Exactly-once",
    };
    let order = if report.ordered { " in order" } else { "" };
    let runs = if passed + failed == 1 { "run" } else { "runs" };
    let total = passed + failed;
    let violations = || report.scenarios.iter().flat_map(|one| &one.violations);
    if failed == 0 && passed == 1 {
        "The program ran without faults. No guarantee was checked.".into()
    } else if failed == 0 {
        let caveat = report
            .caveat
            .map_or(String::new(), |caveat| format!(" {caveat}"));
        format!("{guarantee} delivery{order} held in {passed} {runs}.{caveat}")
    } else if violations().all(|one| one.kind == ViolationKind::Stalled) {
        let cause = violations()
            .find(|one| one.is_explained)
            .map(|one| &one.cause);
        let cause = cause.map_or(String::new(), |cause| format!(" {}", one_line(cause)));
        format!("The program stalled in {failed} of {total} {runs}.{cause}")
    } else {
        format!("{guarantee} delivery{order} failed in {failed} of {total} {runs}.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn the_repeated_command_changes_only_klars_own_options() {
        let line =
            "check --only=a --json --output t --only b --junit r.xml -- run --only --json $HOME";
        assert_eq!(
            repeat_command(line.split(' ').map(str::to_owned), "rebalance"),
            "klar check --output t --only rebalance -- run --only --json '$HOME'"
        );
    }

    #[test]
    fn a_paragraph_is_wrapped_and_cannot_control_the_terminal() {
        let lines = wrapped(&format!("{}\u{1b}[2J\n", "word ".repeat(30)));
        assert_eq!(lines.len(), 2);
        assert!(lines[1].ends_with("word \\u{1b}[2J\\n"), "{lines:?}");
        assert!(wrapped("").is_empty());
    }
}
