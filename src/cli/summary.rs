//! `klar ctl summary`: what clients have done since the last reset. A wait that times out prints the same.

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use klar_diagnosis::summary::{SummaryLine, summarize};
use klar_model::ClusterSnapshot;
use klar_model::amounts::pluralize;

use super::control::{CtlError, fetch_snapshot};
use super::print::{is_json, print_as_json, print_line};
use super::status::faults;

/// The most lines of one kind in the text. The JSON has all.
const MAX_LINES_PER_KIND: usize = 6;
const MAX_REFUSAL_LINES: usize = 20;
/// A wait may have timed out because klar does not respond.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

pub fn print(snapshot: &ClusterSnapshot) -> Result<(), CtlError> {
    let lines = all_lines(snapshot);
    if is_json() {
        return lines.iter().try_for_each(print_as_json);
    }
    shortened(&lines)
        .iter()
        .try_for_each(|line| print_line(line))
}

/// Adds the summary to the error of a wait that has timed out.
pub fn explain_timeout(dir: &Path, error: CtlError) -> CtlError {
    if !matches!(&error, CtlError::Failed(failure) if failure.name == "TIMEOUT") {
        return error;
    }

    let ((sender, snapshots), dir) = (mpsc::channel(), dir.to_owned());
    std::thread::spawn(move || sender.send(fetch_snapshot(&dir)).is_ok());
    match snapshots.recv_timeout(SNAPSHOT_TIMEOUT) {
        Ok(Ok(snapshot)) => {
            CtlError::WithSummary(Box::new(error), shortened(&all_lines(&snapshot)))
        }
        _ => error,
    }
}

fn all_lines(snapshot: &ClusterSnapshot) -> Vec<SummaryLine> {
    let mut lines = summarize(snapshot);
    let faults = faults::list(snapshot);
    lines.extend(
        faults
            .iter()
            .map(|fault| SummaryLine::new(fault.kind, &fault.text)),
    );

    // A delay or a withheld response leaves no other trace.
    for ended in snapshot.injections.iter().filter(|rule| !rule.is_armed) {
        let hits = pluralize(ended.hits, "hit");
        let text = format!(
            "Rule {}: {} (ended after {hits})",
            ended.id,
            ended.rule.description()
        );
        lines.push(SummaryLine::new("injection", &text));
    }
    lines
}

fn shortened(lines: &[SummaryLine]) -> Vec<String> {
    let mut texts = Vec::new();
    for section in lines.chunk_by(|line, next| line.kind == next.kind) {
        let limit = match section[0].kind {
            "refusal" => MAX_REFUSAL_LINES,
            _ => MAX_LINES_PER_KIND,
        };
        texts.extend(section.iter().take(limit).map(|line| line.text.clone()));
        if let more @ 1.. = section.len().saturating_sub(limit) {
            texts.push(format!(
                "… and {more} more, which `klar ctl summary --json` lists."
            ));
        }
    }
    texts
}
