//! A broker's startup configuration, and the information that it gets about new connections.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use klar_auth::ListenerSecurity;
use klar_base::ids::BrokerId;
use klar_model::Durability;
use klar_model::configs::InvalidConfigValue;
use klar_storage::StorageError;

/// A broker's startup configuration.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    pub id: BrokerId,
    /// The voters of the metadata quorum, which need not include this broker. The list is the same for all brokers.
    pub voters: Vec<BrokerId>,
    /// The same for all brokers of a cluster, kept by whoever starts them.
    pub cluster_id: String,
    /// At least one listener, exactly one of which is the inter-broker listener.
    pub listeners: Vec<BrokerListener>,
    /// The data directory; the broker keeps its logs in `broker-N` below it.
    pub data_dir: PathBuf,
    pub durability: Durability,
    /// Broker configurations by Kafka's names (`--set`), later ones winning.
    pub settings: Vec<(String, String)>,
}

impl BrokerConfig {
    /// The listener that other brokers and klar's own clients use.
    pub fn inter_broker_listener(&self) -> &BrokerListener {
        let mut listeners = self.listeners.iter();
        let found = listeners.find(|listener| listener.is_inter_broker);
        found.expect("every broker has an inter-broker listener")
    }

    /// Returns the index of the listener that has this local address. Listeners on different addresses may get the same
    /// free port.
    pub fn listener_for(&self, local: SocketAddr) -> usize {
        let listeners = || self.listeners.iter();
        let ip = local.ip().to_canonical();
        let on_port = listeners()
            .enumerate()
            .filter(|(_, listener)| listener.address.port() == local.port());
        let found = on_port.min_by_key(|(_, listener)| {
            let bound = listener.address.ip();
            // A listener on one loopback address is also bound to the other.
            (
                bound != ip,
                !bound.is_unspecified() && bound.is_loopback() != ip.is_loopback(),
            )
        });
        let found = found.map(|(index, _)| index);
        let found = found.or_else(|| listeners().position(|listener| listener.is_inter_broker));
        found.expect("whoever starts a broker gives it a listener between brokers")
    }
}

/// One listener of a broker.
#[derive(Debug, Clone)]
pub struct BrokerListener {
    /// Its name in Kafka's settings, such as `PLAINTEXT`.
    pub name: String,
    /// The address it is bound to, with its real port.
    pub address: SocketAddr,
    /// The address advertised to its clients. `None` means the address that each client connected to.
    pub advertised: Option<AdvertisedListener>,
    /// Whether other brokers and klar's own clients use this listener.
    pub is_inter_broker: bool,
    pub security: Arc<ListenerSecurity>,
}

/// The address advertised to the clients of a listener. It is the same for all brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedListener {
    /// `None` means the host that the client connected to.
    pub host: Option<String>,
    /// The port of broker 1; each further broker has the next one. `None` means the bound port.
    pub first_port: Option<u16>,
}

impl BrokerListener {
    /// A broker's only listener, which advertises the address that each client connected to.
    pub fn plaintext(address: SocketAddr) -> BrokerListener {
        BrokerListener {
            name: "PLAINTEXT".to_owned(),
            address,
            advertised: None,
            is_inter_broker: true,
            security: Arc::default(),
        }
    }

    /// This listener's `advertised.listeners` value for a broker; `None` if it depends on the client.
    pub fn advertised_address(&self, broker: BrokerId) -> Option<String> {
        let advertised = self.advertised.as_ref();
        let host = advertised.and_then(|advertised| advertised.host.clone());
        let ip = self.address.ip();
        let host = host.or_else(|| (!ip.is_unspecified()).then(|| ip.to_string()))?;
        let port = advertised.and_then(|advertised| advertised.port_for(broker));
        Some(format_address(&host, port.unwrap_or(self.address.port())))
    }
}

impl AdvertisedListener {
    /// The port advertised for a broker; `None` means the bound port.
    pub fn port_for(&self, broker: BrokerId) -> Option<u16> {
        let port = i32::from(self.first_port?) + broker.0 - 1;
        u16::try_from(port).ok()
    }
}

/// `host:port`, with brackets around an IPv6 address.
pub(super) fn format_address(host: &str, port: impl std::fmt::Display) -> String {
    match host.parse() {
        Ok(IpAddr::V6(ip)) => format!("[{ip}]:{port}"),
        _ => format!("{host}:{port}"),
    }
}

/// What the listener knows about a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionInfo {
    pub peer: SocketAddr,
    /// The address that the client connected to. Its port identifies the listener.
    pub local: SocketAddr,
}

/// What the transport has proved about the other end of a connection. Nothing in a request can change it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectionIdentity {
    /// A TLS client, with the subject of its verified certificate in the form of RFC 2253.
    Certificate { subject: String },
    /// Another broker of this cluster. It needs no login, and may do everything.
    Broker,
    /// One of klar's own clients. It needs no login, and may do everything unless it acts as a user.
    OwnClient { user: Option<String> },
}

/// Why a broker does not start.
#[derive(Debug, thiserror::Error)]
pub enum BrokerOpenError {
    #[error("--set {0}")]
    Settings(#[from] InvalidConfigValue),
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// No other broker has a copy that could replace the log. It is left untouched.
    #[error(
        "the metadata log in {path} cannot be read at offset {offset}: {why}. No other broker has a complete copy, so \
         restore the data directory from a backup. To accept the loss of the metadata from that offset on, delete \
         clean-stop and recovery-point-offset-checkpoint beside the log's folder"
    )]
    DamagedMetadata {
        path: PathBuf,
        offset: i64,
        why: String,
    },
    /// As `DamagedMetadata`, for a log whose oldest records are missing. The rest means nothing without them.
    #[error(
        "the metadata log in {path} cannot be read at offset {offset}: {why}. No other broker has a complete copy, so \
         restore the data directory from a backup, or move it away to start an empty cluster"
    )]
    NoMetadataSnapshot {
        path: PathBuf,
        offset: i64,
        why: String,
    },
    /// The log was written by a newer klar. It is left untouched.
    #[error("the metadata log in {path} cannot be read at offset {offset}: {why}")]
    Metadata {
        path: PathBuf,
        offset: i64,
        why: String,
    },
}
