//! The two compared clusters, klar and Apache Kafka, each in its own directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::acls::{CLIENT_WITHOUT_LOGIN, USER_CLIENT};
use crate::apache::{ApacheCluster, UNTIL_CLOSED};
use crate::normalize::Placeholders;
use crate::protocol;
use crate::sequence::SequenceRequest;

/// How long a response may take; the joins of several members wait for one another.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest the brokers of a cluster may take to know of each other.
const CLUSTER_FORMATION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for a response when none is expected.
const NO_RESPONSE_WAIT: Duration = Duration::from_millis(200);

/// The settings that both clusters get, so that only their implementations differ.
const SETTINGS: &[&str] = &[
    "group.initial.rebalance.delay.ms=0",
    "group.consumer.assignment.interval.ms=0",
    "group.share.assignment.interval.ms=0",
    "num.partitions=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    // Sequences wait for a transaction to time out, and for the cleaner.
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=200",
    "log.cleaner.backoff.ms=200",
    // Kafka's cleaner clears this buffer for each log, and the default is 128 MiB.
    "log.cleaner.dedupe.buffer.size=2097152",
    // Others wait for a share group's locks and members to time out.
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.session.timeout.ms=1000",
    "group.share.min.heartbeat.interval.ms=500",
];
/// JVM options that favour a quick start over speed.
const JAVA: &[&str] = &["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

/// How both clusters are set up.
#[derive(PartialEq)]
pub struct ClusterSetup {
    pub brokers: usize,
    /// Settings in addition to [`SETTINGS`].
    pub settings: &'static [&'static str],
}

/// One cluster and the connections to its brokers.
pub struct ComparedCluster {
    /// Where each broker listens, by its id.
    brokers: BTreeMap<i64, String>,
    /// Clients log in, and there is an authorizer.
    pub is_secured: bool,
    pub placeholders: Placeholders,
    connections: BTreeMap<String, ClientConnection>,
    log_dir: String,
    /// The ids of its internal topics, and what they are called.
    internal: Vec<(String, String)>,
    paused: BTreeSet<i64>,
    process: ClusterProcess,
}

enum ClusterProcess {
    Apache(ApacheCluster),
    Klar { child: Child, dir: PathBuf },
}

struct ClientConnection {
    stream: TcpStream,
    correlation: i32,
    /// The request that is awaiting its response.
    pending: Option<SequenceRequest>,
}

impl ComparedCluster {
    /// Apache Kafka's brokers.
    pub fn apache(dir: &Path, setup: &ClusterSetup) -> io::Result<ComparedCluster> {
        let (brokers, settings) = (setup.brokers, [SETTINGS, setup.settings].concat());
        let apache = ApacheCluster::start(dir, brokers, JAVA, &settings)?;
        let bootstrap = apache.bootstrap.clone();
        Ok(ComparedCluster::at(
            bootstrap,
            setup,
            ClusterProcess::Apache(apache),
        ))
    }

    /// klar's brokers, all in one process.
    pub fn klar(dir: &Path, setup: &ClusterSetup) -> io::Result<ComparedCluster> {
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
        Ok(ComparedCluster::at(
            bootstrap,
            setup,
            ClusterProcess::Klar { child, dir },
        ))
    }

    fn at(bootstrap: String, setup: &ClusterSetup, process: ClusterProcess) -> ComparedCluster {
        let brokers = setup.brokers;
        let mut server = ComparedCluster {
            brokers: BTreeMap::from([(1, bootstrap)]),
            is_secured: setup
                .settings
                .iter()
                .any(|setting| setting.starts_with("authorizer.")),
            placeholders: Placeholders::new(""),
            connections: BTreeMap::new(),
            log_dir: String::new(),
            internal: Vec::new(),
            paused: BTreeSet::new(),
            process,
        };
        let dirs = server.raw_request("DescribeLogDirs {topics: null}");
        server.log_dir = dirs["results"][0]["log_dir"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let begun = Instant::now();
        while server.brokers.len() < brokers {
            assert!(
                begun.elapsed() < CLUSTER_FORMATION_TIMEOUT,
                "only the brokers {:?} of {brokers} have met",
                server.brokers
            );
            let cluster = server.raw_request("DescribeCluster");
            for broker in cluster["brokers"].as_array().into_iter().flatten() {
                let id = broker["broker_id"].as_i64().unwrap_or_default();
                let address = format!("127.0.0.1:{}", broker["port"]);
                server.brokers.insert(id, address);
            }
        }
        server.reset();
        server
    }

    /// Starts a new sequence by dropping all connections and placeholders.
    pub fn reset(&mut self) {
        self.connections.clear();
        self.placeholders = Placeholders::new(&self.log_dir);
        self.placeholders.add_known(&self.internal);
    }

    /// Gives the ids of internal topics fixed placeholders, so that they do not affect the numbering of other ids.
    pub fn learn_internal_topics(&mut self) {
        let told = self.raw_request("Metadata {topics: null}");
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

    /// Sends a request outside any sequence, without placeholders.
    pub fn raw_request(&mut self, request: &str) -> Value {
        let request = crate::sequence::request(request);
        self.call("judge", &request)
    }

    /// Like [`Self::raw_request`], to a given broker.
    pub fn raw_request_to(&mut self, broker: i64, request: &str) -> Value {
        let request = crate::sequence::request(request);
        self.call(&format!("judge{broker}"), &request)
    }

    pub fn close(&mut self, client: &str) {
        self.connections.remove(client);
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

    /// Sends a request and waits for the response.
    pub fn call(&mut self, client: &str, request: &SequenceRequest) -> Value {
        let sent = self.send(client, request);
        self.response_after(client, sent)
    }

    /// Waits for the response to a request that was `sent`.
    pub fn response_after(&mut self, client: &str, sent: io::Result<()>) -> Value {
        match sent {
            Ok(()) => self.receive(client),
            Err(_) => json!({ "connection": "closed" }),
        }
    }

    pub fn send(&mut self, client: &str, request: &SequenceRequest) -> io::Result<()> {
        if !self.connections.contains_key(client) {
            // `b3` asks broker 3.
            let asked = client.trim_start_matches(|c: char| !c.is_ascii_digit());
            let broker = asked.parse().unwrap_or(1);
            let address = self.brokers.get(&broker).ok_or(io::ErrorKind::NotFound)?;
            let stream = TcpStream::connect(address)?;
            stream.set_nodelay(true)?;
            let connection = ClientConnection {
                stream,
                correlation: 0,
                pending: None,
            };
            self.connections.insert(client.to_owned(), connection);
            if self.is_secured && client != CLIENT_WITHOUT_LOGIN {
                self.log_in(client);
            }
        }
        let body = self.placeholders.fill_in(&request.body);
        let connection = self.connections.get_mut(client).expect("it is there");
        connection.correlation += 1;
        let frame = protocol::request(
            request.api,
            request.version,
            connection.correlation,
            client,
            &body,
        );
        connection.pending = Some(request.clone());
        connection.stream.write_all(&frame)
    }

    fn log_in(&mut self, client: &str) {
        let user = if client == USER_CLIENT { "u" } else { "admin" };
        let token = json!(format!("\0{user}\0secret"));
        for request in [
            "SaslHandshake {mechanism: PLAIN}".to_owned(),
            format!("SaslAuthenticate {{auth_bytes: {token}}}"),
        ] {
            let response = self.call(client, &crate::sequence::request(&request));
            assert_eq!(response["error_code"], 0, "{request}: {response}");
        }
    }

    /// Waits for the response to this client's last request.
    pub fn receive(&mut self, client: &str) -> Value {
        let connection = self.connections.get_mut(client);
        let Some((connection, request)) =
            connection.and_then(|c| c.pending.take().map(|asked| (c, asked)))
        else {
            return json!({ "connection": "nothing was asked" });
        };
        let none_is_due = request.api.name == "Produce" && request.body["acks"] == 0;
        let timeout = if none_is_due {
            NO_RESPONSE_WAIT
        } else {
            RESPONSE_TIMEOUT
        };
        match connection.read(timeout) {
            Ok(frame) => protocol::decode_response(request.api, request.version, frame),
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

impl ClientConnection {
    fn read(&mut self, timeout: Duration) -> io::Result<Vec<u8>> {
        self.stream.set_read_timeout(Some(timeout))?;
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

impl ClusterProcess {
    /// Runs a `ctl` command on klar's broker, or sends a signal to the process of Apache Kafka's.
    fn signal(&self, broker: i64, command: &str, signal: &str) {
        let done = match self {
            ClusterProcess::Apache(apache) => {
                let mut pids = (1..).zip(apache.pids());
                let (_, pid) = pids.find(|(id, _)| *id == broker).expect("a broker's id");
                let kill = format!("kill -{signal} {pid}");
                Command::new("bash").args(["-c", &kill]).output()
            }
            ClusterProcess::Klar { dir, .. } => Command::new(klar_program())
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

impl Drop for ClusterProcess {
    fn drop(&mut self) {
        if let ClusterProcess::Klar { child, .. } = self {
            drop(child.stdin.take());
            let _ = child.wait();
        }
    }
}
