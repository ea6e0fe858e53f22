//! Starts a second klar with its own ephemeral cluster.
//!
//! It is a separate process, so its failures do not affect this one, and its window outlives this one.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use klar_model::Failure;
use klar_os::without_console;

/// How many bytes are read from the end of the child's stderr.
const STDERR_TAIL_BYTES: i64 = 4 * 1024;

/// The klar processes that were started from this window.
pub struct ChildInstances {
    failure_sender: Sender<Failure>,
    failure_receiver: Receiver<Failure>,
}

impl Default for ChildInstances {
    fn default() -> ChildInstances {
        let (failure_sender, failure_receiver) = channel();
        ChildInstances {
            failure_sender,
            failure_receiver,
        }
    }
}

impl ChildInstances {
    /// Starts a klar that begins with a lesson. [`ChildInstances::next_failure`] reports what goes wrong with it.
    pub fn open(&self, ctx: &egui::Context, lesson: &std::ffi::OsStr) {
        let (failure_sender, ctx) = (self.failure_sender.clone(), ctx.clone());
        let watched = spawn_child(lesson).and_then(|(child, stderr_file)| {
            let failure_sender = failure_sender.clone();
            let watch = move || {
                if let Some(why) = wait_for_failure(child, stderr_file) {
                    // The window may have closed in the meantime.
                    let _ = failure_sender.send(failure(why));
                    ctx.request_repaint();
                }
            };
            let thread = std::thread::Builder::new().name("other klar".into());
            thread.spawn(watch).map(drop)
        });
        if let Err(error) = watched {
            let _ = failure_sender.send(failure(error.to_string()));
        }
    }

    /// Takes the next failure, if there is one.
    pub fn next_failure(&self) -> Option<Failure> {
        self.failure_receiver.try_recv().ok()
    }
}

fn failure(what: String) -> Failure {
    Failure {
        name: "The other klar exited".into(),
        what,
        what_to_do: "Start one yourself: klar --ephemeral --port 0".into(),
    }
}

/// Starts the process with its stderr in a file. A pipe would break when this window closes.
fn spawn_child(lesson: &std::ffi::OsStr) -> io::Result<(Child, File)> {
    let stderr_file = unnamed_file()?;
    let mut command = Command::new(std::env::current_exe()?);
    // Use any free ports: this cluster's are taken, and it may need the following ones.
    command
        .args(["--ephemeral", "--port", "0", "--lesson"])
        .arg(lesson);
    // This window reports the child's failure, so the child must not open a message box too.
    command.env_remove("KLAR_FROM_BUNDLE");
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let child = without_console(&mut command)
        .stderr(stderr_file.try_clone()?)
        .spawn()?;
    Ok((child, stderr_file))
}

/// Waits for the child to exit. Returns the reason if it failed.
fn wait_for_failure(mut child: Child, stderr_file: File) -> Option<String> {
    match child.wait() {
        Ok(status) if status.success() => None,
        Ok(status) => Some(last_line(stderr_file).unwrap_or_else(|| describe_exit(status))),
        Err(error) => Some(error.to_string()),
    }
}

fn describe_exit(status: ExitStatus) -> String {
    format!("it exited with {status}")
}

/// The last non-empty line of the child's stderr.
fn last_line(mut stderr_file: File) -> Option<String> {
    let length = i64::try_from(stderr_file.metadata().ok()?.len()).ok()?;
    stderr_file
        .seek(SeekFrom::End(-length.min(STDERR_TAIL_BYTES)))
        .ok()?;
    let mut bytes = Vec::new();
    stderr_file.read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let line = text.lines().rfind(|line| !line.trim().is_empty())?;
    Some(line.trim_start_matches("klar: ").to_owned())
}

/// An unlinked temporary file, which disappears with the last process that has it open.
fn unnamed_file() -> io::Result<File> {
    static OPENED: AtomicU32 = AtomicU32::new(0);
    let number = OPENED.fetch_add(1, Ordering::Relaxed);
    let name = format!("klar-{}-{number}.log", std::process::id());
    let path = std::env::temp_dir().join(name);
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(true)
        .open(&path)
        .map_err(klar_os::with_path(&path))?;
    std::fs::remove_file(&path).map_err(klar_os::with_path(&path))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn the_last_line_of_stderr_is_reported() {
        let mut stderr_file = unnamed_file().unwrap();
        assert_eq!(last_line(stderr_file.try_clone().unwrap()), None);
        write!(stderr_file, "klar: first\nklar: no display\n\n").unwrap();
        assert_eq!(last_line(stderr_file).as_deref(), Some("no display"));
    }
}
