//! A cluster of brokers on threads: starts, stops, kills and pauses them, runs commands, and merges their snapshots.
//!
//! One thread owns all state here (`event_loop`). It takes the brokers' reports and the commands of the window and `klar ctl`,
//! runs klar's own clients over TCP, and publishes snapshots. It holds no lock and no broker's memory; a broker's crash is a
//! report like any other. Work that reads files or blocks runs on a separate thread (`jobs`), and reaches the cluster as any user
//! does.
//!
//! There is no back door into a broker's state. Commands change it only through Kafka requests, and a broker dies, pauses or loses
//! a link as a separate process would. Brokers know only each other's addresses and what they exchange over their own
//! connections. Slowing time affects the brokers and klar's own clients; other clients keep real time.
//!
//! The same data directory brings back the same brokers with the same voters. A start is complete when all brokers see each other
//! as live and the preferred leaders lead, or after five seconds. Dropping a [`Cluster`] ends its brokers, and it handles no
//! signals unless its program asks for that.
//!
//! With durability `memory`, a broker's files outlive its thread, including its vote, so it restarts with everything that it had
//! promised. Only the end of the program or a simulated power loss discards them, and then for all voters alike. A power loss
//! truncates files to their synced length after the last broker has ended, and reports the loss that it measures on them.
//!
//! Reading order: `start`, `event_loop`, `routing`, `brokers`, `snapshot`, `clients`. The rest builds on those: `jobs` (applies
//! start files, imports and exports), `registry_host` (runs the schema registry), `traffic` and `injections` (traced requests, and
//! the rules that make them fail), `client_processes` (who has opened a connection),
//! `remote` (clusters that klar does not run) and `embedded` (the blocking API for tests).

mod blocking;
mod brokers;
mod cleanup_change;
mod client_processes;
pub mod clients;
mod command_result;
pub mod control;
pub mod deletion_preview;
pub mod discovery;
mod embedded;
mod entropy;
mod event_loop;
mod injections;
mod intended;
mod jobs;
mod link;
mod listeners;
mod partitioning;
mod registry_host;
mod remembered_settings;
mod remote;
mod routing;
mod signals;
mod snapshot;
pub mod sources;
mod start;
mod stream;
mod traffic;
mod waiters;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

pub use client_processes::processes_of;
pub use embedded::{ClusterError, InjectionHandle, TIME_LIMIT, TopicRecord};
#[doc(inline)]
pub use klar_base::MAX_BROKERS;
use klar_base::ids::BrokerId;
use klar_model::{Durability, EventKind};
pub use link::ClusterLink;
use link::ClusterRequest;
pub use link::stopping_failure;
pub use listeners::SETTINGS as LISTENER_SETTINGS;
pub use signals::ShutdownSignals;
pub use start::{KeptRecords, StartError};

/// The configuration of a cluster to start.
#[derive(Clone)]
pub struct ClusterConfig {
    /// Where data is stored. With `None`, all data is discarded when the cluster stops.
    pub data_dir: Option<PathBuf>,
    /// An address beyond loopback needs a listener with a login, or the environment variable `KLAR_NO_LOGIN=true`.
    pub listen: IpAddr,
    /// The first broker's port; further brokers take the ports after it. 0 means any free port. If the port is in use,
    /// the next free one is taken.
    pub port: u16,
    /// The number of brokers. `None` means as many as the data directory was used with; there are never fewer than
    /// that.
    pub brokers: Option<u32>,
    /// The default is `Batch`, which survives a power cut.
    pub durability: Durability,
    /// Broker configs under Kafka's names. Listeners configured here take precedence over `listen` and `port`.
    pub settings: Vec<(String, String)>,
    /// Keeps the cluster up and shows crashed brokers, instead of stopping when the last broker has crashed.
    pub stay_after_crash: bool,
}

impl ClusterConfig {
    /// Like [`ClusterConfig::default`], but acknowledgements do not wait for the disk, because nobody opens a temporary
    /// directory again after a power cut.
    pub fn temporary() -> ClusterConfig {
        ClusterConfig {
            durability: Durability::Os,
            ..ClusterConfig::default()
        }
    }
}

impl std::fmt::Debug for ClusterConfig {
    /// Prints only the names of the settings, because a value may be a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<&String> = self.settings.iter().map(|(name, _)| name).collect();
        f.debug_struct("ClusterConfig")
            .field("data_dir", &self.data_dir)
            .field("listen", &self.listen)
            .field("port", &self.port)
            .field("brokers", &self.brokers)
            .field("durability", &self.durability)
            .field("settings", &names)
            .field("stay_after_crash", &self.stay_after_crash)
            .finish()
    }
}

impl Default for ClusterConfig {
    /// Three brokers on free ports of 127.0.0.1, whose data is discarded when they stop.
    fn default() -> ClusterConfig {
        ClusterConfig {
            data_dir: None,
            listen: Ipv4Addr::LOCALHOST.into(),
            port: 0,
            brokers: None,
            durability: Durability::Batch,
            settings: Vec::new(),
            stay_after_crash: false,
        }
    }
}

/// One more listener, open on all addresses of this machine, for clients in containers or on other machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalListener {
    /// The host name advertised to those clients.
    pub host: String,
    /// The port that broker 1 binds and advertises; broker n uses this port plus n − 1.
    pub port: u16,
}

/// What the command line adds to a [`ClusterConfig`].
#[derive(Debug, Clone, Default)]
pub struct StartExtras {
    pub advertise: Option<ExternalListener>,
    /// `--secure`.
    pub is_secure: bool,
    /// `--no-login`.
    pub has_no_login: bool,
    /// `--allow-deletion`.
    pub allows_deletion: bool,
    /// `--plain-registry`.
    pub has_plain_registry: bool,
    /// The name and value of an environment variable that gives a new data directory its cluster id.
    pub cluster_id: Option<(String, String)>,
    /// The variable or file that a setting comes from, for messages about that setting.
    pub origins: BTreeMap<String, String>,
    /// Whether a start file will set the authorizer once the brokers run.
    pub start_file_has_authorizer: bool,
    /// Keeps the cluster out of [`discovery::running_clusters`], so that only `--data-dir` reaches it.
    pub is_unlisted: bool,
    /// The cluster only counts records that new settings would delete, so its settings are neither remembered nor reported.
    pub is_trial: bool,
    /// What a trial has recovered before this start.
    pub recovery_events: Vec<(Option<BrokerId>, EventKind)>,
}

impl StartExtras {
    /// Prefixes a message about a setting with the setting's origin.
    fn with_origin(&self, setting: &str, message: impl std::fmt::Display) -> String {
        match self.origins.get(setting) {
            Some(origin) => format!("{origin}: {message}"),
            None => message.to_string(),
        }
    }
}

/// The properties of a cluster that do not change while it runs.
#[derive(Debug, Clone)]
pub struct ClusterFacts {
    pub cluster_id: String,
    /// The bootstrap servers for clients on this machine: every broker the cluster started with.
    pub bootstrap: String,
    /// Where the first broker listens.
    pub listen: SocketAddr,
    pub beyond_loopback: bool,
    /// Where the lock and the control socket are.
    pub dir: PathBuf,
    /// The directory where records remain after the cluster stops, if any.
    pub kept_dir: Option<String>,
    pub durability: Durability,
}

/// Why a cluster stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterEnd {
    Stopped,
    /// No broker is left.
    Crashed {
        message: String,
    },
}

/// A running cluster. Dropping it stops its brokers and, if the cluster is ephemeral, deletes its directory.
///
/// See [`ClusterConfig::default`] and [`Cluster::with_brokers`] for the defaults that a test gets. Every method that
/// changes something blocks until the change is done, for at most [`TIME_LIMIT`], and may also be called from an
/// asynchronous test.
#[derive(Debug)]
pub struct Cluster {
    pub facts: ClusterFacts,
    /// The non-blocking handle for commands and snapshots, which the window uses.
    pub link: ClusterLink,
    thread: ClusterThread,
    time_limit: Duration,
    samples: embedded::WriteSampleCache,
}

/// The cluster's thread. Dropping it stops the brokers.
#[derive(Debug)]
struct ClusterThread {
    link: ClusterLink,
    /// Whether the process exits when the cluster has stopped.
    exit_on_stop: Arc<AtomicBool>,
    /// `None` once the thread has been joined.
    thread: Option<JoinHandle<ClusterEnd>>,
}

/// Which ports the brokers bind at startup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortChoice {
    Configured,
    /// The ports saved in the data directory, if there are any.
    LastUsed,
    /// Any free ports. The data directory keeps its saved ports for the next start.
    Temporary,
}

impl Cluster {
    /// Starts the cluster and returns when clients can connect.
    ///
    /// # Errors
    /// The data directory is in use or cannot be opened, no port can be bound, or the settings would delete records or
    /// offsets that the directory's last run would have kept.
    pub fn start(config: ClusterConfig) -> Result<Cluster, StartError> {
        Cluster::start_with(config, PortChoice::Configured, &StartExtras::default())
            .inspect(|cluster| cluster.link.finish_startup())
    }

    /// Like [`Cluster::start`], even if the settings delete what the directory's last run would have kept.
    pub fn start_allowing_deletion(config: ClusterConfig) -> Result<Cluster, StartError> {
        let extras = StartExtras {
            allows_deletion: true,
            ..StartExtras::default()
        };
        Cluster::start_with(config, PortChoice::Configured, &extras)
            .inspect(|cluster| cluster.link.finish_startup())
    }

    /// Like [`Cluster::start`], with the options that only the command line offers.
    pub fn start_with(
        config: ClusterConfig,
        ports: PortChoice,
        extras: &StartExtras,
    ) -> Result<Cluster, StartError> {
        let mut extras = extras.clone();
        if !extras.allows_deletion {
            extras.recovery_events = cleanup_change::refuse_deletion(&config)?;
        }
        start::start(config, ports, &extras)
    }

    /// Makes the process exit when the cluster has stopped, whatever its main thread is doing.
    pub fn exit_when_stopped(&self) {
        self.thread.exit_on_stop.store(true, Ordering::Release);
    }

    /// Undoes [`Cluster::exit_when_stopped`], so that the caller chooses the exit code.
    pub fn return_when_stopped(&self) {
        self.thread.exit_on_stop.store(false, Ordering::Release);
    }

    /// Makes SIGTERM, SIGHUP and Ctrl-C stop the cluster cleanly; a second signal ends the process at once. Until this
    /// or [`Cluster::wait`] is called, signals have their default effect. A SIGHUP that is ignored stays ignored.
    pub fn stop_on_signals(&self) {
        let requests = self.link.requests();
        let make_request = |ack| ClusterRequest::HandleSignals { requests, ack };
        blocking::wait(self.link.call(make_request));
    }

    /// Blocks until the cluster stops because of a signal, a stop command or a crash of the last broker.
    pub fn wait(mut self) -> ClusterEnd {
        self.stop_on_signals();
        self.thread.join()
    }
}

impl ClusterThread {
    fn new(
        link: ClusterLink,
        exit_on_stop: Arc<AtomicBool>,
        thread: JoinHandle<ClusterEnd>,
    ) -> ClusterThread {
        ClusterThread {
            link,
            exit_on_stop,
            thread: Some(thread),
        }
    }

    fn join(&mut self) -> ClusterEnd {
        let ended = self.thread.take().map(JoinHandle::join);
        ended
            .and_then(Result::ok)
            .unwrap_or_else(|| ClusterEnd::Crashed {
                message: "the cluster's own thread panicked".into(),
            })
    }
}

impl Drop for ClusterThread {
    fn drop(&mut self) {
        if self.thread.is_some() {
            let cause = "its handle was dropped".to_owned();
            // This fails only if the cluster has already stopped.
            let _ = blocking::wait(self.link.requests().send(ClusterRequest::Stop { cause }));
            self.join();
        }
    }
}

#[cfg(test)]
impl ClusterFacts {
    /// Made-up facts for tests.
    fn example() -> ClusterFacts {
        ClusterFacts {
            cluster_id: "example".into(),
            bootstrap: "127.0.0.1:9092".into(),
            listen: SocketAddr::from(([127, 0, 0, 1], 9092)),
            beyond_loopback: false,
            dir: PathBuf::from("/nowhere"),
            kept_dir: None,
            durability: Durability::Os,
        }
    }
}
