//! One long-lived driver process per client, controlled by a line protocol. A driver handles one command at a time.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::broker::{self, ClusterUnderTest};
use crate::install;
use crate::records::ReadBack;

/// Longer than any deadline inside a driver: past it the driver hangs.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

static DRIVERS: Mutex<BTreeMap<String, Arc<ClientDriver>>> = Mutex::new(BTreeMap::new());
static FILES: AtomicUsize = AtomicUsize::new(0);

pub struct ClientDriver {
    client: String,
    process: Mutex<DriverProcess>,
}

/// A driver for one caller, who sees its errors. It ends when it is dropped.
pub struct DriverProcess {
    child: Child,
    commands: ChildStdin,
    responses: Receiver<String>,
}

impl ClientDriver {
    /// The driver of this client, installed and started when it is first asked for.
    pub fn for_client(client: &str) -> Arc<ClientDriver> {
        let mut drivers = DRIVERS.lock().unwrap_or_else(PoisonError::into_inner);
        let start = || ClientDriver {
            client: client.to_string(),
            process: Mutex::new(DriverProcess::start(client)),
        };
        drivers
            .entry(client.to_string())
            .or_insert_with(|| Arc::new(start()))
            .clone()
    }

    pub fn create(&self, broker: &ClusterUnderTest, topic: &str, partitions: usize) {
        self.execute(&format!(
            "create\t{}\t{topic}\t{partitions}\t{}",
            broker.bootstrap,
            broker::shared_broker_count()
        ));
    }

    pub fn produce(
        &self,
        broker: &ClusterUnderTest,
        topic: &str,
        codec: &str,
        idempotent: bool,
        file: &Path,
    ) {
        let idempotent = u8::from(idempotent);
        let file = file.display();
        self.execute(&format!(
            "produce\t{}\t{topic}\t{codec}\t{idempotent}\t{file}",
            broker.bootstrap
        ));
    }

    /// Reads `partitions` (`0,1,2`) from `start` (`earliest`, an offset, `@` and a time in ms) to the end or
    /// to `limit` records (0: no limit).
    pub fn read(
        &self,
        broker: &ClusterUnderTest,
        topic: &str,
        partitions: &str,
        start: &str,
        limit: usize,
    ) -> ReadBack {
        let bootstrap = &broker.bootstrap;
        let command = format!("read\t{bootstrap}\t{topic}\t{partitions}\t{start}\t{limit}");
        ReadBack::parse(&self.client, &self.execute_into_file(topic, &command))
    }

    /// Runs one admin client case in the driver, which checks the responses.
    pub fn admin(&self, broker: &ClusterUnderTest, topic: &str, case: &str) {
        self.execute(&format!("admin\t{}\t{topic}\t{case}", broker.bootstrap));
    }

    /// Reads a whole topic of numbered records and returns its content as runs; see the README.
    pub fn runs(&self, broker: &ClusterUnderTest, topic: &str, partitions: &str) -> String {
        let bootstrap = &broker.bootstrap;
        self.execute_into_file(topic, &format!("runs\t{bootstrap}\t{topic}\t{partitions}"))
    }

    /// What a command that ends with the name of a file writes into it.
    fn execute_into_file(&self, topic: &str, command: &str) -> String {
        let number = FILES.fetch_add(1, Ordering::Relaxed);
        let path = broker::scratch().join(format!("{topic}.{}.{number}.read", self.client));
        self.execute(&format!("{command}\t{}", path.display()));
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        text
    }

    fn execute(&self, command: &str) {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        let answer = process.execute(command);
        if answer.as_deref() != Some("ok") {
            // One failure must not affect the next command, so start again with a fresh process.
            if answer.is_none() {
                *process = DriverProcess::start(&self.client);
            }
            drop(process);
            let answer = answer.unwrap_or_else(|| "no answer: it ended or hangs".to_string());
            panic!(
                "{}: {}\n  to: {}",
                self.client,
                answer,
                command.replace('\t', " ")
            );
        }
    }
}

/// Passes each line that a child writes to the callback, until the child exits or the callback returns false. A line
/// cut off by a kill is dropped.
pub fn forward_lines(child: &mut Child, on_line: impl Fn(String) -> bool + Send + 'static) {
    let mut stdout = BufReader::new(child.stdout.take().expect("a pipe"));
    std::thread::spawn(move || {
        loop {
            let mut line = String::new();
            let whole = stdout.read_line(&mut line).is_ok() && line.ends_with('\n');
            if !whole || !on_line(line.trim_end_matches(['\r', '\n']).to_owned()) {
                return;
            }
        }
    });
}

impl DriverProcess {
    pub fn start(client: &str) -> Self {
        DriverProcess::from_command(client, &mut install::driver(client))
    }

    pub fn from_command(client: &str, command: &mut Command) -> Self {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .unwrap_or_else(|error| panic!("the driver of {client} does not start: {error}"));
        let commands = child.stdin.take().unwrap();
        let (sender, responses) = channel();
        forward_lines(&mut child, move |line| {
            // Anything else on stdout is chatter of a client library.
            let responses = line == "ok" || line.starts_with("error ");
            !responses || sender.send(line).is_ok()
        });
        Self {
            child,
            commands,
            responses,
        }
    }

    /// Returns `ok` or `error …`, or nothing if the driver ended or hangs.
    pub fn execute(&mut self, command: &str) -> Option<String> {
        let sent = writeln!(self.commands, "{command}").and_then(|()| self.commands.flush());
        let answer = sent
            .ok()
            .and_then(|()| self.responses.recv_timeout(RESPONSE_TIMEOUT).ok());
        if answer.is_none() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
        answer
    }
}

impl Drop for DriverProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
