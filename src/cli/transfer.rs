//! Runs an import or export in the running klar, and shows its progress on a terminal. Ctrl-C cancels it.

use std::io::{IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use klar_inspect::amounts::counted;
use klar_inspect::{Command, TransferSnapshot, TransferState};

use super::control::{CtlError, carry_out, snapshot};
use super::interrupt;
use super::print::print_line;

/// Between two looks whether somebody pressed Ctrl-C.
const LOOKED_EVERY: Duration = Duration::from_millis(50);
/// Between two lines on the terminal.
pub const SHOWN_EVERY: Duration = Duration::from_millis(500);

/// Runs the command to its end and prints what came of it.
pub fn run(dir: &Path, command: Command) -> Result<(), CtlError> {
    let interrupted = interrupt::listen().map_err(CtlError::Silent)?;
    let earlier = snapshot(dir)?.transfers;
    let before = earlier.iter().map(|one| one.id).max().unwrap_or(0);
    let (sender, ended) = mpsc::channel();
    let (asked, other) = (command.clone(), dir.to_owned());
    std::thread::spawn(move || {
        // Somebody waits for it until it is there.
        let _ = sender.send(carry_out(&other, asked));
    });
    let is_terminal = std::io::stderr().is_terminal();
    let (mut shown, mut is_cancelled) = (Instant::now(), false);
    let outcome = loop {
        match ended.recv_timeout(LOOKED_EVERY) {
            Ok(outcome) => break outcome,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(CtlError::Usage(
                    "nobody waits for the answer any more".into(),
                ));
            }
        }
        let cancels = interrupted.load(Ordering::Relaxed) && !is_cancelled;
        let shows = is_terminal && shown.elapsed() >= SHOWN_EVERY;
        if !cancels && !shows {
            continue;
        }
        shown = Instant::now();
        // While klar stops it shows nothing more; what became of the transfer comes all the same.
        let now = snapshot(dir).unwrap_or_default().transfers;
        let Some(transfer) = find(&now, &command, before) else {
            continue;
        };
        if cancels {
            // It may have ended meanwhile.
            let _ = carry_out(dir, Command::CancelTransfer { id: transfer.id });
            is_cancelled = true;
        }
        if shows {
            show_progress(transfer.done, transfer.of, transfer.records);
        }
    };
    clear_progress();
    print_line(&outcome?.sentence)
}

/// The transfer that this command began: the first one after those before it.
fn find(
    transfers: &[TransferSnapshot],
    command: &Command,
    before: u64,
) -> Option<TransferSnapshot> {
    let (topic, file) = match command {
        Command::ImportRecords(plan) => (&plan.topic, &plan.file),
        Command::ImportTransaction { plan, .. } => (&plan.topic, &plan.file),
        Command::ExportRecords(plan) => (&plan.topic, &plan.file),
        Command::ExportIsolated { plan, .. } => (&plan.topic, &plan.file),
        _ => return None,
    };
    let file = file.display().to_string();
    let is_ours = |one: &&TransferSnapshot| {
        let is_running = one.state == TransferState::Running;
        is_running && one.id > before && one.topic == *topic && one.file == file
    };
    transfers.iter().find(is_ours).cloned()
}

/// Overwrites the terminal's current line.
pub fn show_progress(done: u64, of: u64, records: u64) {
    let percent = done.min(of) * 100 / of.max(1);
    eprint!("\r{percent} %, {}\u{1b}[K", counted(records, "record"));
    let _ = std::io::stderr().flush();
}

pub fn clear_progress() {
    if std::io::stderr().is_terminal() {
        eprint!("\r\u{1b}[K");
    }
}
