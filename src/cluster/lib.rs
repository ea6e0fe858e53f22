//! A cluster of brokers on threads: starts, stops, kills and pauses them, runs commands, joins their pictures.
//!
//! One thread owns everything here (`core`). It takes the brokers' reports and what the window or `klar ctl` asks for, runs
//! klar's own clients over TCP, and publishes pictures to its readers. It holds no lock and no broker's memory; a broker
//! that crashes is a report like any other.
//!
//! Reading order: `start`, `core`, `routing`, `brokers`, `picture`, `commands` with klar's own clients.

mod admin;
mod blocking;
mod brokers;
mod browse;
mod callers;
mod chance;
mod commands;
mod concluded;
mod consuming;
pub mod control;
#[doc(hidden)]
pub mod copying;
mod core;
mod embedded;
mod ephemeral;
mod link;
mod listeners;
mod picture;
mod producing;
mod range_reader;
mod remote;
mod routing;
mod signals;
#[doc(hidden)]
pub mod sources;
mod start;
mod start_file;
mod transfers;
mod way;
mod wires;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

#[doc(hidden)]
pub use admin::connection::{AdminConnection, CallTimeout};
pub use embedded::{ClusterError, TIME_LIMIT, TopicRecord};
use klar_inspect::Durability;
pub use link::ClusterLink;
use link::Request;
#[doc(hidden)]
pub use link::going_down;
#[doc(hidden)]
pub use listeners::SETTINGS as LISTENER_SETTINGS;
#[doc(hidden)]
pub use signals::Signals;
pub use start::StartError;
#[doc(hidden)]
pub use start_file::StartFile;
#[doc(hidden)]
pub use transfers::{FileCheck, OpenFile, TopicLimits};

/// Brokers one cluster may have.
pub const MAX_BROKERS: u32 = 10;

/// What to start.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// `None` keeps nothing beyond the cluster's end.
    pub data_dir: Option<PathBuf>,
    pub listen: IpAddr,
    /// 0 is any free port; otherwise the next free one is taken. Further brokers take the ports behind it.
    pub port: u16,
    /// How many brokers; `None` is as many as the directory belongs to. Never fewer than that.
    pub brokers: Option<u32>,
    pub durability: Durability,
    /// Broker configurations by Kafka's names. Listeners that they name outweigh `listen` and `port`.
    pub settings: Vec<(String, String)>,
    /// Keep showing brokers that crashed, instead of ending when the last one did.
    pub stay_after_crash: bool,
}

impl Default for ClusterConfig {
    /// Three brokers on free ports of 127.0.0.1 that keep nothing beyond their end.
    fn default() -> ClusterConfig {
        ClusterConfig {
            data_dir: None,
            listen: Ipv4Addr::LOCALHOST.into(),
            port: 0,
            brokers: None,
            durability: Durability::default(),
            settings: Vec::new(),
            stay_after_crash: false,
        }
    }
}

/// One more listener, open on all addresses of this machine, for clients in containers or on other machines.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub struct Advertise {
    /// The host those clients are told.
    pub host: String,
    /// The port of broker 1, open and told; broker n has the one n − 1 above.
    pub port: u16,
}

/// What the command line adds to a [`ClusterConfig`].
#[derive(Debug, Clone, Default)]
#[doc(hidden)]
pub struct StartExtras {
    pub advertise: Option<Advertise>,
    /// A variable and its value, which a new directory takes as its cluster id.
    pub cluster_id: Option<(String, String)>,
    /// The variable or file that a setting comes from, for messages about that setting.
    pub origins: BTreeMap<String, String>,
}

impl StartExtras {
    /// A message about a setting, after the setting's origin.
    fn with_origin(&self, setting: &str, message: impl std::fmt::Display) -> String {
        match self.origins.get(setting) {
            Some(origin) => format!("{origin}: {message}"),
            None => message.to_string(),
        }
    }
}

/// What stays the same while a cluster runs.
#[derive(Debug, Clone)]
pub struct ClusterFacts {
    pub cluster_id: String,
    /// What clients on this machine connect to: every broker the cluster started with.
    pub bootstrap: String,
    /// Where the first broker listens.
    pub listen: SocketAddr,
    pub beyond_loopback: bool,
    /// Where the lock and the control socket are.
    pub dir: PathBuf,
    /// The directory records are kept in beyond the cluster's end, if any.
    pub kept_dir: Option<String>,
    pub durability: Durability,
}

/// How a cluster ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterEnd {
    Stopped,
    /// No broker is left.
    Crashed {
        message: String,
    },
}

/// A running cluster. When it is dropped, its brokers end, and an ephemeral one's directory is gone.
///
/// [`ClusterConfig::default`] and [`Cluster::with_brokers`] say what a test gets. Every method that changes something waits
/// until that is done, for at most [`TIME_LIMIT`], and works on the thread of an asynchronous test, too.
#[derive(Debug)]
pub struct Cluster {
    pub facts: ClusterFacts,
    /// What the window uses: commands and pictures without waiting.
    pub link: ClusterLink,
    running: Running,
    time_limit: Duration,
}

/// The thread of a cluster. Dropping it ends the brokers.
#[derive(Debug)]
struct Running {
    link: ClusterLink,
    /// End the whole program when the cluster has ended.
    exit: Arc<AtomicBool>,
    /// `None` once it was waited for.
    thread: Option<JoinHandle<ClusterEnd>>,
}

/// Which ports a start takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum PortChoice {
    Configured,
    /// Those that the directory had, if it had any.
    Last,
    /// Any free ones. The directory keeps its last ports for the next start.
    Temporary,
}

impl Cluster {
    /// Starts everything and returns when clients can connect.
    ///
    /// # Errors
    /// The directory is in use or cannot be opened, or no port can.
    pub fn start(config: ClusterConfig) -> Result<Cluster, StartError> {
        start::start(config, PortChoice::Configured, &StartExtras::default())
    }

    /// As [`Cluster::start`], but brokers listen where they did when the directory was last used, as far as those
    /// ports are free; the wished port counts for a directory that was not.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub fn start_again(config: ClusterConfig) -> Result<Cluster, StartError> {
        start::start(config, PortChoice::Last, &StartExtras::default())
    }

    /// As one of the two above, with what only the command line can ask for.
    #[doc(hidden)]
    pub fn start_with(
        config: ClusterConfig,
        ports: PortChoice,
        extras: &StartExtras,
    ) -> Result<Cluster, StartError> {
        start::start(config, ports, extras)
    }

    /// From now on the program exits when the cluster has ended, whatever its main thread does.
    pub fn exit_when_stopped(&self) {
        self.running.exit.store(true, Ordering::Release);
    }

    /// Takes [`Cluster::exit_when_stopped`] back, so that the caller chooses the exit code.
    #[doc(hidden)]
    pub fn return_when_stopped(&self) {
        self.running.exit.store(false, Ordering::Release);
    }

    /// From now on SIGTERM, SIGHUP and Ctrl-C stop the cluster cleanly; a second one ends the program at once. Without
    /// this, and until [`Cluster::wait`], signals do what they do to any program.
    pub fn stop_on_signals(&self) {
        let requests = self.link.requests();
        let heed = |heard| Request::HeedSignals { requests, heard };
        blocking::wait(self.link.ask(heed));
    }

    /// Waits for the end: a signal, a command to stop, or a crash of the last broker.
    pub fn wait(mut self) -> ClusterEnd {
        self.stop_on_signals();
        self.running.join()
    }
}

impl Running {
    fn new(link: ClusterLink, exit: Arc<AtomicBool>, thread: JoinHandle<ClusterEnd>) -> Running {
        Running {
            link,
            exit,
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

impl Drop for Running {
    fn drop(&mut self) {
        if self.thread.is_some() {
            let cause = "the program has dropped it".to_owned();
            // A cluster that has ended needs no stop.
            let _ = blocking::wait(self.link.requests().send(Request::Stop { cause }));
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
