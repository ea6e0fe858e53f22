//! klar as a process that is killed, not stopped.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use klar_testing::ServerProcess;

pub struct Server {
    process: ServerProcess,
    bootstrap: Option<String>,
}

impl Server {
    pub fn start(dir: &Path) -> Server {
        let child = Command::new(env!("CARGO_BIN_EXE_klar"))
            .args(["serve", "--port", "0", "--brokers", "1", "--data-dir"])
            .arg(dir)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        Server {
            process: ServerProcess::new(child),
            bootstrap: None,
        }
    }

    /// Waits until clients can connect; the address.
    pub fn ready(&mut self) -> String {
        if let Some(bootstrap) = &self.bootstrap {
            return bootstrap.clone();
        }
        let mut line = String::new();
        BufReader::new(self.process.child.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let ready: serde_json::Value =
            serde_json::from_str(&line).expect("klar starts and prints its ready line");
        let bootstrap = ready["bootstrap"].as_str().unwrap().to_string();
        self.bootstrap = Some(bootstrap.clone());
        bootstrap
    }

    /// SIGKILL.
    pub fn kill(mut self) {
        self.process.child.kill().unwrap();
        self.process.child.wait().unwrap();
    }
}
