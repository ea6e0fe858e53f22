//! What a failed run leaves behind: its last requests, its recording and the program's output.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klar_base::wall_clock::WallTime;
use klar_model::{CheckPhase, CheckStatus, Command, TrafficCommand, TrafficFilter};
use klar_os::AtomicFile;
use klar_source::recording::{SnapshotRecorder, SnapshotRecording};
use klar_traffic::{result_text, subject_text};

use crate::plan::CheckError;
use crate::report::ScenarioReport;
use crate::run::ScenarioRun;

/// How many entries of the history, and how many requests, show what a stalled program was doing.
const LAST_REQUESTS: usize = 5;

/// The program's last work, and then its last requests of any kind, one line each.
pub fn last_requests(run: &mut ScenarioRun<'_>) -> Result<Vec<String>, CheckError> {
    let read = Command::Traffic(TrafficCommand::Read {
        filter: TrafficFilter::default(),
        after: None,
        limit: LAST_REQUESTS,
        selected: None,
    });
    let page = run.call(|cluster| Ok(cluster.link.run(read).ok().and_then(|read| read.traffic)))?;
    let requests = page.iter().flat_map(|page| &page.requests);
    let lines = requests.map(|request| {
        let (subject, result) = (subject_text(request), result_text(request));
        let what = format!("{} {subject}", request.api);
        format!(
            "  recent  {} to broker {}: {result}",
            what.trim_end(),
            request.broker
        )
    });
    let entries = &run.tracker.history.entries;
    let last_work = &entries[entries.len().saturating_sub(LAST_REQUESTS)..];
    Ok(last_work
        .iter()
        .map(ToString::to_string)
        .chain(lines)
        .collect())
}

/// Writes the recording and the program's output, and names them in the report.
pub fn save_evidence(
    run: &mut ScenarioRun<'_>,
    report: &mut ScenarioReport,
) -> Result<(), CheckError> {
    run.refresh_snapshot()?;
    run.record_snapshot(true);
    let first = run.recorder.recording().frame(0);
    let began = WallTime(first.map_or(0, |first| first.seen.0));
    let requests = run.call(|cluster| Ok(cluster.link.requests_for_recording(began)))?;
    let directory = &run.context.plan.report_dir;
    let (mut recording, output) = (
        with_verdict(run.recorder.recording(), report),
        run.program.output.to_vec(),
    );
    recording.set_appendix(requests);
    let [recording_path, log_path] = evidence_paths(directory, report.name);
    report.recording = Some(write_file(recording_path, |file| recording.write(file))?);
    report.log = Some(write_file(log_path, |file| file.write_all(&output))?);
    Ok(())
}

fn evidence_paths(directory: &Path, scenario: &str) -> [PathBuf; 2] {
    ["klar", "log"].map(|extension| directory.join(scenario).with_extension(extension))
}

/// Removes what an earlier failure of this scenario has left, so that nobody takes it for current.
pub fn remove_evidence(directory: &Path, scenario: &str) {
    let [recording, log] = evidence_paths(directory, scenario);
    // Without a recording beside it, the log is not klar's.
    if std::fs::remove_file(recording).is_ok() {
        let _ = std::fs::remove_file(log);
    }
}

/// The recording with the verdict in each snapshot, and without the events of earlier runs.
fn with_verdict(recording: &SnapshotRecording, report: &ScenarioReport) -> SnapshotRecording {
    let status = Arc::new(CheckStatus {
        phase: CheckPhase::Failed,
        headline: format!("Check failed: {}", report.title),
        details: report.explanation(),
    });
    let earlier = recording.snapshot(0).map_or(0, |first| first.event_number);
    let mut recorder = SnapshotRecorder::default();
    for (index, frame) in recording.frames().enumerate() {
        if let Some(mut snapshot) = recording.snapshot(index) {
            let changed = Arc::make_mut(&mut snapshot);
            changed.events.retain(|event| event.number > earlier);
            changed.check = Some(Arc::clone(&status));
            recorder.observe(frame.seen, 0, &snapshot, index + 1 == recording.len());
        }
    }
    recorder.recording().clone()
}

fn write_file(
    path: PathBuf,
    write: impl FnOnce(&mut AtomicFile) -> io::Result<()>,
) -> Result<PathBuf, CheckError> {
    let attempt = || {
        std::fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))?;
        let mut file = AtomicFile::create(&path, true)?;
        write(&mut file)?;
        file.finish()
    };
    match attempt() {
        Ok(()) => Ok(path),
        Err(error) => Err(CheckError::new(format!(
            "Cannot write {}: {error}. Choose another directory with --report-dir.",
            path.display()
        ))),
    }
}
