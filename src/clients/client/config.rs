//! How a client reaches its cluster: bootstrap addresses and timeouts.

use std::fmt;
use std::net::SocketAddr;

/// Where a broker listens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokerAddress {
    pub host: String,
    pub port: u16,
}

impl fmt::Display for BrokerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BrokerAddress { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

impl From<SocketAddr> for BrokerAddress {
    fn from(address: SocketAddr) -> BrokerAddress {
        BrokerAddress {
            host: address.ip().to_string(),
            port: address.port(),
        }
    }
}

/// The connection settings that all clients share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientConfig {
    /// Addresses to begin with; at least one.
    pub bootstrap: Vec<BrokerAddress>,
    pub client_id: String,
    /// The request timeout in milliseconds.
    pub request_timeout_ms: i64,
    /// Whether the broker may auto-create requested topics that do not exist.
    pub create_topics: bool,
}

impl ClientConfig {
    /// A client of the broker at `host:port` with Kafka's defaults, creating no topics.
    pub fn new(host: &str, port: u16, client_id: &str) -> ClientConfig {
        ClientConfig {
            bootstrap: vec![BrokerAddress {
                host: host.to_owned(),
                port,
            }],
            client_id: client_id.to_owned(),
            request_timeout_ms: 30_000,
            create_topics: false,
        }
    }
}
