//! A broker's startup configuration, and the facts that it is given about connections.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use klar_base::ids::BrokerId;
use klar_inspect::Durability;
use klar_state::metadata::configs::BadValue;
use klar_storage::StorageError;

/// What a broker is started with.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    pub id: BrokerId,
    /// Who votes for the controller, this broker or not; the same for all brokers.
    pub voters: Vec<BrokerId>,
    /// The same for all brokers of a cluster, kept by whoever starts them.
    pub cluster_id: String,
    /// At least one, and exactly one of them between brokers.
    pub listeners: Vec<Listener>,
    /// The data directory; the broker keeps its logs in `broker-N` below it.
    pub data_dir: PathBuf,
    pub durability: Durability,
    /// Broker configurations by Kafka's names (`--set`), later ones winning.
    pub settings: Vec<(String, String)>,
}

impl BrokerConfig {
    /// The listener that other brokers and klar's own clients use.
    pub fn between_brokers(&self) -> &Listener {
        let mut listeners = self.listeners.iter();
        let found = listeners.find(|listener| listener.between_brokers);
        found.expect("whoever starts a broker gives it such a listener")
    }

    /// The index of the listener that a client came in through, by the port it reached.
    pub(crate) fn listener_on(&self, port: u16) -> usize {
        let listeners = || self.listeners.iter();
        let found = listeners().position(|listener| listener.address.port() == port);
        let found = found.or_else(|| listeners().position(|listener| listener.between_brokers));
        found.expect("whoever starts a broker gives it a listener between brokers")
    }
}

/// One listener of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    /// Its name in Kafka's settings, such as `PLAINTEXT`.
    pub name: String,
    /// The address it is bound to, with its real port.
    pub address: SocketAddr,
    /// Where its clients are sent; `None` is where each of them came in.
    pub advertised: Option<Advertised>,
    /// Other brokers and klar's own clients use it.
    pub between_brokers: bool,
}

/// Where the clients of a listener are sent. It is the same for all brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advertised {
    /// `None` is the host that the client reached.
    pub host: Option<String>,
    /// The port of broker 1; each further broker has the next one. `None` is the port that is open.
    pub first_port: Option<u16>,
}

impl Listener {
    /// The only listener of a broker whose clients come back to where they came in.
    pub fn plaintext(address: SocketAddr) -> Listener {
        Listener {
            name: "PLAINTEXT".to_owned(),
            address,
            advertised: None,
            between_brokers: true,
        }
    }

    /// What `advertised.listeners` says of it for this broker; `None` if that depends on the client.
    pub fn advertised_address(&self, broker: BrokerId) -> Option<String> {
        let advertised = self.advertised.as_ref();
        let host = advertised.and_then(|advertised| advertised.host.clone());
        let ip = self.address.ip();
        let host = host.or_else(|| (!ip.is_unspecified()).then(|| ip.to_string()))?;
        let port = advertised.and_then(|advertised| advertised.port_of(broker));
        Some(address(&host, port.unwrap_or(self.address.port())))
    }
}

impl Advertised {
    /// The port that clients are told for a broker; `None` is the one that is open.
    pub fn port_of(&self, broker: BrokerId) -> Option<u16> {
        let port = i32::from(self.first_port?) + broker.0 - 1;
        u16::try_from(port).ok()
    }
}

/// `host:port`, with brackets around an IPv6 address.
pub(super) fn address(host: &str, port: impl std::fmt::Display) -> String {
    match host.parse() {
        Ok(IpAddr::V6(ip)) => format!("[{ip}]:{port}"),
        _ => format!("{host}:{port}"),
    }
}

/// What the listener knows about a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionFacts {
    pub peer: SocketAddr,
    /// The address the client connected to: its port tells the listener.
    pub local: SocketAddr,
    /// One of klar's own panels.
    pub own: bool,
}

/// Why a broker does not start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("--set {0}")]
    Settings(#[from] BadValue),
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Written by a newer klar, or damaged: left untouched.
    #[error("the metadata log in {path} cannot be read at offset {offset}: {why}")]
    Metadata {
        path: PathBuf,
        offset: i64,
        why: String,
    },
}
