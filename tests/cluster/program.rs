//! Runs klar in its own process, which is ended on drop.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::mpsc;

use klar_cluster::control::socket_path;
use klar_os::{LocalClient, connect};
pub use klar_testing::eventually;
use klar_testing::{ServerProcess, TIMEOUT};
use serde::Deserialize;
use tempfile::TempDir;

/// A session timeout for a test that kills brokers. A killed one is still fenced after a second, and a late one is not.
pub const LONGER_SESSION: &str = "--set=broker.session.timeout.ms=3000";

/// The line that says clients can connect.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReadyLine {
    pub ready: bool,
    pub bootstrap: String,
    pub cluster_id: String,
    pub data_dir: String,
    pub pid: u32,
    pub registry: Option<String>,
    /// Earlier releases do not print it.
    #[serde(default)]
    pub listeners: std::collections::BTreeMap<String, String>,
}

pub struct Klar {
    process: ServerProcess,
    pub ready: ReadyLine,
    /// Everything that came on stdout after the ready line, once it has ended.
    rest: mpsc::Receiver<String>,
}

pub fn fresh_dir() -> TempDir {
    tempfile::Builder::new()
        .prefix("klar-test-")
        .tempdir()
        .unwrap()
}

impl Klar {
    /// Starts three brokers on free ports, with [`LONGER_SESSION`] and these options.
    pub fn with_three_brokers(options: &[&str]) -> Klar {
        Klar::with(&[&["--port", "0", "--brokers", "3", LONGER_SESSION], options].concat())
    }

    /// Starts `klar serve` on a directory and a free port: the directory's brokers, or one in a new directory.
    pub fn on(dir: &Path) -> Klar {
        let dir = dir.to_str().unwrap();
        Klar::with(&["--port", "0", "--brokers", "1", "--data-dir", dir])
    }

    /// Starts `klar serve` with these arguments and waits for its ready line.
    pub fn with(arguments: &[&str]) -> Klar {
        Klar::in_environment(arguments, &[])
    }

    /// As [`Klar::with`], with these variables.
    pub fn in_environment(arguments: &[&str], variables: &[(&str, &str)]) -> Klar {
        let mut serve = command();
        serve
            .arg("serve")
            .args(arguments)
            .envs(variables.iter().copied());
        Klar::from_command(serve.stderr(Stdio::piped()))
    }

    /// Starts a command that runs `klar serve`, and waits for its ready line.
    pub fn from_command(serve: &mut Command) -> Klar {
        Klar::try_from_command(serve).expect("klar ended before it was ready")
    }

    /// As [`Klar::from_command`]; `None` if klar ends without a ready line.
    pub fn try_from_command(serve: &mut Command) -> Option<Klar> {
        let mut process = ServerProcess::new(serve.stdout(Stdio::piped()).spawn().unwrap());
        let mut stdout = BufReader::new(process.child.stdout.take().unwrap());
        let (lines, first) = mpsc::channel();
        let (ends, rest) = mpsc::channel();
        std::thread::spawn(move || {
            let mut line = String::new();
            stdout.read_line(&mut line).unwrap();
            lines.send(line).unwrap();
            let mut more = String::new();
            stdout.read_to_string(&mut more).unwrap();
            let _ = ends.send(more);
        });
        let line = first.recv_timeout(TIMEOUT).expect("a ready line");
        if line.is_empty() {
            return None;
        }
        let ready = serde_json::from_str(&line).unwrap_or_else(|e| panic!("{line:?}: {e}"));
        Some(Klar {
            process,
            ready,
            rest,
        })
    }

    /// Stops klar as `kill PID` does, and waits. On Windows only a console or `klar ctl` can request that.
    pub fn terminate(&mut self) -> ExitStatus {
        if cfg!(windows) {
            drop(self.ctl_ok(&["stop"]))
        } else {
            self.signal("-TERM")
        }
        self.wait()
    }

    /// Kills the process, which it cannot prevent.
    pub fn kill(mut self) {
        self.process.child.kill().unwrap();
        self.process.child.wait().unwrap();
    }

    pub fn signal(&self, signal: &str) {
        let pid = self.process.child.id().to_string();
        let sent = Command::new("kill").args([signal, &pid]).status().unwrap();
        assert!(sent.success());
    }

    pub fn wait(&mut self) -> ExitStatus {
        eventually("klar ends", || self.process.child.try_wait().unwrap())
    }

    /// What stdout held besides the ready line. Call after the end.
    pub fn more_output(&self) -> String {
        self.rest.recv_timeout(TIMEOUT).unwrap()
    }

    pub fn dir(&self) -> PathBuf {
        PathBuf::from(&self.ready.data_dir)
    }

    /// Connects to the socket of `klar ctl`.
    pub fn connect_control(&self) -> LocalClient {
        connect(&socket_path(&self.dir())).unwrap()
    }

    /// Runs `klar ctl` against it.
    pub fn ctl(&self, arguments: &[&str]) -> Output {
        let dir = &self.ready.data_dir;
        let named = ["ctl", "--data-dir", dir];
        command().args(named).args(arguments).output().unwrap()
    }

    /// Runs `klar ctl`, which must succeed, and returns what it printed.
    pub fn ctl_ok(&self, arguments: &[&str]) -> String {
        let output = self.ctl(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {error}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn snapshot(&self) -> serde_json::Value {
        serde_json::from_str(&self.ctl_ok(&["snapshot"])).unwrap()
    }
}

pub fn command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_klar"));
    // A window would open on a machine with a display.
    command.env_remove("DISPLAY").env_remove("WAYLAND_DISPLAY");
    command
}

pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// [`Klar::ctl_ok`] for arguments without spaces.
pub fn ctl(klar: &Klar, line: &str) -> String {
    klar.ctl_ok(&words(line))
}
