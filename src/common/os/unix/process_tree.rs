//! A child process that ends together with everything that it has started.

use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};

/// Descendants inherit this variable, which identifies those that leave the process group.
const MARKER_VARIABLE: &str = "KLAR_PROCESS_TREE";
/// How long to wait for killed descendants to disappear.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);
const KILL_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A child process and its descendants. Dropping it kills them all, as `kill -9` does.
///
/// Outside Linux, a descendant that starts its own process group is not found.
#[derive(Debug)]
pub struct ProcessTree {
    child: Child,
    marker: String,
    /// Set once the child has been reaped, after which its id may belong to another process.
    status: Option<ExitStatus>,
}

impl ProcessTree {
    /// Starts the command in its own process group, so Ctrl-C in the terminal does not reach it.
    pub fn spawn(mut command: Command) -> io::Result<ProcessTree> {
        static STARTED: AtomicU64 = AtomicU64::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let marker = format!("{}-{}-{number}", std::process::id(), since_epoch.as_nanos());
        command.env(MARKER_VARIABLE, &marker).process_group(0);
        Ok(ProcessTree {
            child: command.spawn()?,
            marker,
            status: None,
        })
    }

    /// The child's exit status, if it has exited. Its descendants are then killed.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        // The child is not reaped yet, so that its id still names its group.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        if self.status.is_none() && waitid(WaitId::Pid(self.pid()), options)?.is_some() {
            self.kill()?;
        }
        Ok(self.status)
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// A signal fails only if its target has already ended.
    fn kill(&mut self) -> io::Result<()> {
        let _ = kill_process_group(self.pid(), Signal::KILL);
        // The child may have left its group.
        let _ = kill_process(self.pid(), Signal::KILL);
        self.status = Some(self.child.wait()?);
        let deadline = Instant::now() + KILL_TIMEOUT;
        while self.kill_marked_processes() > 0 && Instant::now() < deadline {
            std::thread::sleep(KILL_POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns how many it found. Without `/proc`, that is none.
    fn kill_marked_processes(&self) -> usize {
        let wanted = format!("{MARKER_VARIABLE}={}", self.marker);
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let marked = entries.filter_map(|entry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let environment = std::fs::read(entry.path().join("environ")).ok()?;
            let mut variables = environment.split(|byte| *byte == 0);
            variables.any(|one| one == wanted.as_bytes()).then_some(pid)
        });
        marked
            .filter(|pid| kill_process(*pid, Signal::KILL).is_ok())
            .count()
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if self.status.is_none() {
            // Waiting fails only if there is no child left.
            let _ = self.kill();
        }
    }
}

/// A command that runs the program which a user's shell finds under this name.
pub fn program_command(name: &OsStr) -> Command {
    Command::new(name)
}

/// A command that runs this line in the system's shell.
pub fn shell_command(line: &OsStr) -> Command {
    let mut command = Command::new("sh");
    command.arg("-c").arg(line);
    command
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _};

    use super::*;

    /// Runs a script whose processes all hold one pipe open, and returns once it has printed a line.
    fn start(script: &str) -> (ProcessTree, BufReader<io::PipeReader>) {
        let (reader, writer) = io::pipe().unwrap();
        let mut command = shell_command(script.as_ref());
        command.stdout(writer);
        let tree = ProcessTree::spawn(command).unwrap();
        let mut reader = BufReader::new(reader);
        reader.read_line(&mut String::new()).unwrap();
        (tree, reader)
    }

    /// Returns what is printed until the last process has closed the pipe.
    fn rest(mut reader: BufReader<io::PipeReader>) -> String {
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        text
    }

    #[test]
    fn dropping_kills_grandchildren() {
        let (tree, reader) = start("(echo started; sleep 60; echo survived) & wait");
        drop(tree);
        assert_eq!(rest(reader), "");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_descendant_in_its_own_session_is_killed() {
        let (tree, reader) = start("setsid sh -c 'echo started; sleep 60; echo survived' & wait");
        drop(tree);
        assert_eq!(rest(reader), "");
    }

    #[test]
    fn an_exit_is_reported_and_ends_the_descendants() {
        let (mut tree, reader) = start("(sleep 60; echo survived) & echo started; exit 3");
        while tree.try_wait().unwrap().is_none() {
            std::thread::sleep(KILL_POLL_INTERVAL);
        }
        assert_eq!(tree.try_wait().unwrap().unwrap().code(), Some(3));
        assert_eq!(rest(reader), "");
    }
}
