//! The result of a check as JUnit XML, with one test case for each scenario.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use klar_check::{CheckError, ScenarioReport, ScenarioStatus};
use klar_model::one_line;
use klar_os::AtomicFile;

use super::text::failure_lines;

/// How every report begins.
const REPORT_START: &str =
    "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuite name=\"klar check\"";

/// Whether writing the report would replace something other than an earlier report.
fn would_overwrite(path: &Path) -> bool {
    let Ok(found) = path.metadata() else {
        return false;
    };
    if !found.is_file() || found.len() == 0 {
        return false;
    }

    let mut start = [0_u8; REPORT_START.len()];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_err() || !start.starts_with(REPORT_START.as_bytes())
}

/// Fails if the file is not klar's to replace.
pub fn check_replaceable(path: &Path) -> io::Result<()> {
    if would_overwrite(path) {
        return Err(io::Error::other(
            "it exists, and is not a report of klar check",
        ));
    }
    Ok(())
}

pub fn write(
    path: &Path,
    scenarios: &[ScenarioReport],
    error: Option<&CheckError>,
) -> io::Result<()> {
    // The program under test may have written the file since the check began.
    check_replaceable(path)?;

    std::fs::create_dir_all(path.parent().unwrap_or(path))?;
    let mut file = AtomicFile::create(path, true)?;
    file.write_all(document(scenarios, error).as_bytes())?;
    file.finish()
}

fn document(scenarios: &[ScenarioReport], error: Option<&CheckError>) -> String {
    let mut cases: Vec<String> = scenarios.iter().map(test_case).collect();
    if let Some(error) = error {
        let message = escaped(&error.to_string());
        cases.push(format!(
            "  <testcase classname=\"klar check\" name=\"check\"><error message=\"{message}\"/></testcase>\n"
        ));
    }
    let count = |status| scenarios.iter().filter(|one| one.status == status).count();
    let duration_ms: u64 = scenarios.iter().map(|one| one.duration_ms).sum();
    format!(
        "{REPORT_START} tests=\"{}\" failures=\"{}\" errors=\"{}\" skipped=\"{}\" time=\"{}\">\n{}</testsuite>\n",
        cases.len(),
        count(ScenarioStatus::Failed),
        u8::from(error.is_some()),
        count(ScenarioStatus::NotExercised) + count(ScenarioStatus::NotApplicable),
        seconds(duration_ms),
        cases.concat()
    )
}

fn test_case(report: &ScenarioReport) -> String {
    let note = escaped(report.note.as_deref().unwrap_or_default());
    let body = match report.status {
        ScenarioStatus::Passed if note.is_empty() => String::new(),
        ScenarioStatus::Passed => format!("<system-out>{note}</system-out>"),
        ScenarioStatus::NotExercised => format!("<skipped message=\"not exercised: {note}\"/>"),
        ScenarioStatus::NotApplicable => format!("<skipped message=\"{note}\"/>"),
        ScenarioStatus::Failed => {
            let summaries: Vec<_> = report
                .violations
                .iter()
                .map(|one| escaped(&one.summary))
                .collect();
            let lines: Vec<_> = failure_lines(report)
                .iter()
                .map(|line| escaped(line))
                .collect();
            format!(
                "<failure message=\"{}\">{}</failure>",
                summaries.join(" "),
                lines.join("\n")
            )
        }
    };
    let (name, time) = (report.name, seconds(report.duration_ms));
    format!(
        "  <testcase classname=\"klar check\" name=\"{name}\" time=\"{time}\">{body}</testcase>\n"
    )
}

fn seconds(duration_ms: u64) -> String {
    format!("{}.{:03}", duration_ms / 1_000, duration_ms % 1_000)
}

/// Text for an element or an attribute. XML cannot hold control characters or U+FFFE and U+FFFF in any form.
fn escaped(text: &str) -> String {
    let text = one_line(text).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_replaces_only_an_earlier_report() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("junit.xml");
        write(&path, &[], None).unwrap();
        write(&path, &[], None).unwrap();

        std::fs::write(&path, "notes").unwrap();
        assert!(write(&path, &[], None).is_err());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "notes");
    }

    #[test]
    fn an_error_is_a_test_case_whose_text_stays_text() {
        let xml = document(&[], Some(&CheckError::new("<a b=\"&\">\0\u{ffff}")));
        assert!(
            xml.contains("tests=\"1\" failures=\"0\" errors=\"1\""),
            "{xml}"
        );
        let message = "message=\"&lt;a b=&quot;&amp;&quot;&gt;\\u{0}";
        assert!(xml.contains(message) && !xml.contains('\u{ffff}'), "{xml}");
    }
}
