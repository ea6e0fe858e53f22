//! The clusters that are asked: klar's program and Apache Kafka's brokers, each in its own directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::alike::Names;
use crate::apache::{Apache, UNTIL_CLOSED};
use crate::protocol;
use crate::sequence::Request;

/// Longest an answer may take; joins of several members wait for one another.
const PATIENCE: Duration = Duration::from_secs(10);
/// Longest the brokers of a cluster may take to know of each other.
const MEET_WITHIN: Duration = Duration::from_secs(60);
/// How long an answer is waited for where none is due.
const NONE_IS_DUE: Duration = Duration::from_millis(200);

/// Settings both get, so that they differ in nothing but themselves.
const SETTINGS: &[&str] = &[
    "group.initial.rebalance.delay.ms=0",
    "group.consumer.assignment.interval.ms=0",
    "num.partitions=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    // Sequences wait for a transaction to time out, and for the cleaner.
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=200",
    "log.cleaner.backoff.ms=200",
];
/// Has Java start soon rather than run fast.
const JAVA: &[&str] = &["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

/// How both clusters are set up.
#[derive(PartialEq)]
pub struct Setup {
    pub brokers: usize,
    /// In addition to [`SETTINGS`].
    pub settings: &'static [&'static str],
}

/// One cluster and the connections to its brokers.
pub struct Server {
    /// Where each broker listens, by its id.
    brokers: BTreeMap<i64, String>,
    pub names: Names,
    connections: BTreeMap<String, Connection>,
    log_dir: String,
    /// The ids of its internal topics, and what they are called: Apache Kafka has more of them.
    internal: Vec<(String, String)>,
    paused: BTreeSet<i64>,
    process: Process,
}

enum Process {
    Apache(Apache),
    Klar { child: Child, dir: PathBuf },
}

struct Connection {
    stream: TcpStream,
    correlation: i32,
    /// What was asked and not answered yet.
    asked: Option<Request>,
}

impl Server {
    /// Apache Kafka's brokers.
    pub fn apache(dir: &Path, setup: &Setup) -> io::Result<Server> {
        let (brokers, settings) = (setup.brokers, [SETTINGS, setup.settings].concat());
        let apache = Apache::start(dir, brokers, JAVA, &settings)?;
        let bootstrap = apache.bootstrap.clone();
        Ok(Server::at(bootstrap, brokers, Process::Apache(apache)))
    }

    /// klar's brokers, all in one process.
    pub fn klar(dir: &Path, setup: &Setup) -> io::Result<Server> {
        let (brokers, settings) = (setup.brokers, [SETTINGS, setup.settings].concat());
        let mut child = Command::new("bash")
            .args(["-c", UNTIL_CLOSED])
            .arg(klar_program())
            .args([
                "serve",
                "--port",
                "0",
                "--brokers",
                &brokers.to_string(),
                "--data-dir",
            ])
            .arg(dir)
            .args(settings.iter().flat_map(|setting| ["--set", setting]))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let mut line = String::new();
        let stdout = child.stdout.take().expect("it is piped");
        BufReader::new(stdout).read_line(&mut line)?;
        let ready: Value = serde_json::from_str(&line)?;
        let bootstrap = ready["bootstrap"].as_str().unwrap_or_default();
        // The other brokers are found through the first one.
        let bootstrap = bootstrap.split(',').next().unwrap_or_default().to_owned();
        let dir = dir.to_owned();
        Ok(Server::at(bootstrap, brokers, Process::Klar { child, dir }))
    }

    fn at(bootstrap: String, brokers: usize, process: Process) -> Server {
        let mut server = Server {
            brokers: BTreeMap::from([(1, bootstrap)]),
            names: Names::new(""),
            connections: BTreeMap::new(),
            log_dir: String::new(),
            internal: Vec::new(),
            paused: BTreeSet::new(),
            process,
        };
        let dirs = server.plain("DescribeLogDirs {topics: null}");
        server.log_dir = dirs["results"][0]["log_dir"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let begun = Instant::now();
        while server.brokers.len() < brokers {
            assert!(
                begun.elapsed() < MEET_WITHIN,
                "only the brokers {:?} of {brokers} have met",
                server.brokers
            );
            let cluster = server.plain("DescribeCluster");
            for broker in cluster["brokers"].as_array().into_iter().flatten() {
                let id = broker["broker_id"].as_i64().unwrap_or_default();
                let address = format!("127.0.0.1:{}", broker["port"]);
                server.brokers.insert(id, address);
            }
        }
        server.forget();
        server
    }

    /// Begins a sequence: no connection and no name is left.
    pub fn forget(&mut self) {
        self.connections.clear();
        self.names = Names::new(&self.log_dir);
        self.names.know(&self.internal);
    }

    /// Has the ids of internal topics count for nothing where others are numbered.
    pub fn learn_internal_topics(&mut self) {
        let told = self.plain("Metadata {topics: null}");
        let topics = told["topics"].as_array().into_iter().flatten();
        let internal = topics.filter(|topic| topic["is_internal"] == true);
        let text = |field: &Value| field.as_str().unwrap_or_default().to_owned();
        self.internal = internal
            .map(|topic| {
                (
                    text(&topic["topic_id"]),
                    format!("id#{}", text(&topic["name"])),
                )
            })
            .collect();
    }

    /// Asks something that is no part of a sequence; ids are the server's own.
    pub fn plain(&mut self, request: &str) -> Value {
        let request = crate::sequence::request(request);
        self.ask("judge", &request)
    }

    /// The same to one of its brokers.
    pub fn plain_at(&mut self, broker: i64, request: &str) -> Value {
        let request = crate::sequence::request(request);
        self.ask(&format!("judge{broker}"), &request)
    }

    pub fn pause(&mut self, broker: i64) {
        self.process.signal(broker, "pause", "STOP");
        self.paused.insert(broker);
    }

    pub fn resume(&mut self, broker: i64) {
        self.process.signal(broker, "resume", "CONT");
        self.paused.remove(&broker);
    }

    pub fn resume_all(&mut self) {
        while let Some(broker) = self.paused.first() {
            self.resume(*broker);
        }
    }

    /// The brokers' ids.
    pub fn ids(&self) -> Vec<i64> {
        self.brokers.keys().copied().collect()
    }

    /// Sends a request and waits for the answer.
    pub fn ask(&mut self, client: &str, request: &Request) -> Value {
        let sent = self.send(client, request);
        self.answer(client, sent)
    }

    /// Waits for the answer to a request that was `sent`.
    pub fn answer(&mut self, client: &str, sent: io::Result<()>) -> Value {
        match sent {
            Ok(()) => self.take(client),
            Err(_) => json!({ "connection": "closed" }),
        }
    }

    pub fn send(&mut self, client: &str, request: &Request) -> io::Result<()> {
        if !self.connections.contains_key(client) {
            // `b3` asks broker 3.
            let asked = client.trim_start_matches(|c: char| !c.is_ascii_digit());
            let broker = asked.parse().unwrap_or(1);
            let address = self.brokers.get(&broker).ok_or(io::ErrorKind::NotFound)?;
            let stream = TcpStream::connect(address)?;
            stream.set_nodelay(true)?;
            let connection = Connection {
                stream,
                correlation: 0,
                asked: None,
            };
            self.connections.insert(client.to_owned(), connection);
        }
        let body = self.names.fill_in(&request.body);
        let connection = self.connections.get_mut(client).expect("it is there");
        connection.correlation += 1;
        let frame = protocol::request(
            request.api,
            request.version,
            connection.correlation,
            client,
            &body,
        );
        connection.asked = Some(request.clone());
        connection.stream.write_all(&frame)
    }

    /// Waits for the answer to what this client sent last.
    pub fn take(&mut self, client: &str) -> Value {
        let connection = self.connections.get_mut(client);
        let Some((connection, request)) =
            connection.and_then(|c| c.asked.take().map(|asked| (c, asked)))
        else {
            return json!({ "connection": "nothing was asked" });
        };
        let none_is_due = request.api.name == "Produce" && request.body["acks"] == 0;
        let patience = if none_is_due { NONE_IS_DUE } else { PATIENCE };
        match connection.read(patience) {
            Ok(frame) => protocol::answer(request.api, request.version, frame),
            Err(error) => {
                let quiet =
                    [io::ErrorKind::WouldBlock, io::ErrorKind::TimedOut].contains(&error.kind());
                if !(quiet && none_is_due) {
                    self.connections.remove(client);
                }
                json!({ "connection": if quiet { "silent" } else { "closed" } })
            }
        }
    }
}

impl Connection {
    fn read(&mut self, patience: Duration) -> io::Result<Vec<u8>> {
        self.stream.set_read_timeout(Some(patience))?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        let mut frame = Vec::new();
        (&mut self.stream)
            .take(length as u64)
            .read_to_end(&mut frame)?;
        if frame.len() == length {
            Ok(frame)
        } else {
            Err(io::ErrorKind::UnexpectedEof.into())
        }
    }
}

impl Process {
    /// Runs a `ctl` command on klar's broker, or sends a signal to the process of Apache Kafka's.
    fn signal(&self, broker: i64, command: &str, signal: &str) {
        let done = match self {
            Process::Apache(apache) => {
                let mut pids = (1..).zip(apache.pids());
                let (_, pid) = pids.find(|(id, _)| *id == broker).expect("a broker's id");
                let kill = format!("kill -{signal} {pid}");
                Command::new("bash").args(["-c", &kill]).output()
            }
            Process::Klar { dir, .. } => Command::new(klar_program())
                .args(["ctl", command, &broker.to_string(), "--data-dir"])
                .arg(dir)
                .output(),
        };
        let done = done.unwrap();
        assert!(done.status.success(), "{command} {broker}: {done:?}");
    }
}

fn klar_program() -> OsString {
    std::env::var_os("KLAR_BIN").unwrap_or_else(|| env!("CARGO_BIN_EXE_klar").into())
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Process::Klar { child, .. } = self {
            drop(child.stdin.take());
            let _ = child.wait();
        }
    }
}
