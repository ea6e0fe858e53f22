//! Starts another klar beside this one, with a separate cluster that keeps nothing.
//!
//! It is a separate process, so its failures do not affect this one, and its window outlives this one.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use klar_inspect::Failure;
use klar_system::without_console;

/// Bytes read of what it said last.
const SAID_BYTES: i64 = 4 * 1024;

/// The others that were opened from this window.
pub struct OtherKlars {
    tell: Sender<Failure>,
    told: Receiver<Failure>,
}

impl Default for OtherKlars {
    fn default() -> OtherKlars {
        let (tell, told) = channel();
        OtherKlars { tell, told }
    }
}

impl OtherKlars {
    /// Opens one that begins with a lesson. [`OtherKlars::failure`] reports what goes wrong with it.
    pub fn open(&self, ctx: &egui::Context, lesson: &str) {
        let (tell, ctx) = (self.tell.clone(), ctx.clone());
        let watched = start(lesson).and_then(|(child, said)| {
            let tell = tell.clone();
            let watch = move || {
                if let Some(why) = ended(child, said) {
                    // A window that is closed wants to know nothing.
                    let _ = tell.send(failure(why));
                    ctx.request_repaint();
                }
            };
            let thread = std::thread::Builder::new().name("other klar".into());
            thread.spawn(watch).map(drop)
        });
        if let Err(error) = watched {
            let _ = tell.send(failure(error.to_string()));
        }
    }

    /// The next failure, once.
    pub fn failure(&self) -> Option<Failure> {
        self.told.try_recv().ok()
    }
}

fn failure(what: String) -> Failure {
    Failure {
        name: "The other klar ended".into(),
        what,
        what_to_do: "Start one yourself: klar --ephemeral --port 0".into(),
    }
}

/// Starts it, with a file for what it says on stderr. A pipe would break with this window.
fn start(lesson: &str) -> io::Result<(Child, File)> {
    let said = unnamed_file()?;
    let mut command = Command::new(std::env::current_exe()?);
    // Any free ports: those of this cluster are taken, and the ones behind them may be wanted.
    command.args(["--ephemeral", "--port", "0", "--lesson", lesson]);
    command.stdin(Stdio::null()).stdout(Stdio::null());
    let child = without_console(&mut command)
        .stderr(said.try_clone()?)
        .spawn()?;
    Ok((child, said))
}

/// Waits for its end; why, if it was no good one.
fn ended(mut child: Child, said: File) -> Option<String> {
    match child.wait() {
        Ok(status) if status.success() => None,
        Ok(status) => Some(last_line(said).unwrap_or_else(|| in_words(status))),
        Err(error) => Some(error.to_string()),
    }
}

fn in_words(status: ExitStatus) -> String {
    format!("it ended with {status}")
}

/// The last line it said.
fn last_line(mut said: File) -> Option<String> {
    let length = i64::try_from(said.metadata().ok()?.len()).ok()?;
    said.seek(SeekFrom::End(-length.min(SAID_BYTES))).ok()?;
    let mut bytes = Vec::new();
    said.read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let line = text.lines().rfind(|line| !line.trim().is_empty())?;
    Some(line.trim_start_matches("klar: ").to_owned())
}

/// A file that nobody finds and that goes with the last process that has it open.
fn unnamed_file() -> io::Result<File> {
    static OPENED: AtomicU32 = AtomicU32::new(0);
    let number = OPENED.fetch_add(1, Ordering::Relaxed);
    let name = format!("klar-{}-{number}.log", std::process::id());
    let path = std::env::temp_dir().join(name);
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(true)
        .open(&path)?;
    std::fs::remove_file(path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn what_was_said_last_is_told() {
        let mut said = unnamed_file().unwrap();
        assert_eq!(last_line(said.try_clone().unwrap()), None);
        write!(said, "klar: first\nklar: no display\n\n").unwrap();
        assert_eq!(last_line(said).as_deref(), Some("no display"));
    }
}
