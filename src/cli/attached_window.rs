//! Opens the window on a klar in another process.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use klar_app::{WindowOpenError, WindowOptions};
use klar_copy::REMOTE_BACKEND;
use klar_model::shell_word;
use klar_source::SnapshotSource as _;
use klar_source::attached::AttachedSource;

use super::options::GlobalOptions;
use super::stream::is_running_on;

/// How long the window waits for the first snapshot before it opens without one.
const FIRST_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

/// The data directory, if a klar is running on it and the options ask for nothing that only a new cluster could have.
pub fn directory_to_attach(options: &GlobalOptions) -> Option<PathBuf> {
    let needs_start = options.ephemeral
        || options.secure
        || options.secure_only
        || options.brokers.is_some()
        || options.port.is_some_and(|port| port != 0)
        || !options.listen.is_loopback()
        || options.advertise.is_some()
        || options.racks.is_some()
        || options.registry.is_some()
        || options.start.is_some()
        || !options.settings.is_empty();
    let dir = options.directory().ok();
    dir.filter(|dir| !needs_start && is_running_on(dir))
}

pub fn attach_to(dir: &Path, saved: Option<&Path>) -> Result<(), String> {
    attach_with(dir, WindowOptions::for_this_user(saved))
}

/// A local cluster is reached like any other, with this program as the relay.
pub fn attach_with(dir: &Path, mut window: WindowOptions) -> Result<(), String> {
    let program = std::env::current_exe();
    let program = program.map_err(|error| format!("cannot find klar's own program: {error}"))?;
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let mut relay = Command::new(program);
    relay.args(["ctl", "stream", "--data-dir"]).arg(&dir);
    klar_os::without_console(&mut relay);
    let target = dir.display().to_string();
    window.data_dir = Some(dir);
    show(relay, &target, window)
}

pub fn attach_through(
    program: &OsString,
    arguments: &[OsString],
    saved: Option<&Path>,
) -> Result<(), String> {
    let mut relay = klar_os::program_command(program);
    relay.args(arguments);
    let words = std::iter::once(program).chain(arguments);
    let words: Vec<String> = words
        .map(|word| shell_word(&word.to_string_lossy()).to_string())
        .collect();
    show(relay, &words.join(" "), WindowOptions::for_this_user(saved))
}

/// Returns when the window is closed. Fails if the first attempt to attach did, which the window shows too.
fn show(relay: Command, target: &str, window: WindowOptions) -> Result<(), String> {
    if !klar_app::desktop::run::has_display() {
        return Err(format!(
            "{}, and attaching needs a window.",
            WindowOpenError::NoDisplay
        ));
    }
    let source = AttachedSource::start(relay, target, window.data_dir.is_some());
    let (updated, updates) = mpsc::sync_channel(1);
    source.on_news(Box::new(move || updated.try_send(()).unwrap_or_default()));
    let status = source.status_reader();
    while status().received_at.is_none()
        && status().detached.is_none()
        && updates.recv_timeout(FIRST_SNAPSHOT_TIMEOUT).is_ok()
    {}
    klar_app::run(Box::new(source), REMOTE_BACKEND, window).map_err(|error| error.to_string())?;

    // The attempt can fail after the window has opened, as when ssh asks for a password.
    let last = status();
    let failure = last.detached.filter(|_| last.received_at.is_none());
    failure.map_or(Ok(()), |reason| {
        Err(format!("{}: {}", reason.title, reason.details))
    })
}
