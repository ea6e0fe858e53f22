//! A client's connection, which facts refer to for longer than it is open.

use std::sync::{Arc, OnceLock};

use klar_base::ids::{BrokerId, ConnectionId, Time};
use klar_broker::delivery_facts::ReportedClient;
use klar_model::{ClientProcess, DeliveryClient, GroupMember};

#[derive(Debug)]
pub struct ClientConnection {
    /// `None` for a member that is known only from its group's snapshot.
    pub origin: Option<(BrokerId, ConnectionId, ReportedClient)>,
    unidentified: Arc<DeliveryClient>,
    /// The client with its process, which is found a little later.
    identified: OnceLock<Arc<DeliveryClient>>,
    closed: OnceLock<Time>,
    is_loopback: bool,
}

impl PartialEq for ClientConnection {
    fn eq(&self, other: &ClientConnection) -> bool {
        std::ptr::eq(self, other)
    }
}

impl ClientConnection {
    pub fn new(broker: BrokerId, id: ConnectionId, client: ReportedClient) -> ClientConnection {
        let host = client.peer.ip().to_canonical().to_string();
        let mut connection =
            ClientConnection::without_origin(&client.client_id, &host, client.is_own);
        connection.origin = Some((broker, id, client));
        connection
    }

    pub fn of_member(member: &GroupMember) -> ClientConnection {
        let host = member.host.trim_start_matches('/');
        ClientConnection::without_origin(&member.client_id, host, false)
    }

    fn without_origin(client_id: &str, host: &str, is_own: bool) -> ClientConnection {
        let address = host.parse::<std::net::IpAddr>();
        ClientConnection {
            origin: None,
            unidentified: Arc::new(DeliveryClient {
                client_id: client_id.to_owned(),
                host: host.to_owned(),
                process: None,
                is_own,
            }),
            identified: OnceLock::new(),
            closed: OnceLock::new(),
            is_loopback: address.is_ok_and(|address| address.is_loopback()),
        }
    }

    pub fn client(&self) -> &Arc<DeliveryClient> {
        self.identified.get().unwrap_or(&self.unidentified)
    }

    pub fn client_id(&self) -> &str {
        &self.unidentified.client_id
    }

    pub fn broker(&self) -> Option<BrokerId> {
        self.origin.as_ref().map(|(broker, ..)| *broker)
    }

    pub fn identify(&self, process: Arc<ClientProcess>) {
        self.identified.get_or_init(|| {
            Arc::new(DeliveryClient {
                process: Some(process),
                ..DeliveryClient::clone(&self.unidentified)
            })
        });
    }

    pub fn close(&self, time: Time) {
        self.closed.get_or_init(|| time);
    }

    pub fn closed(&self) -> Option<Time> {
        self.closed.get().copied()
    }

    pub fn was_open_at(&self, time: Time) -> bool {
        self.closed().is_none_or(|closed| closed >= time)
    }

    /// Whether nothing rules out that one consumer has opened both.
    pub fn may_be_same_client(&self, other: &ClientConnection) -> bool {
        let (this, that) = (self.client(), other.client());
        this.client_id == that.client_id
            && match (&this.process, &that.process) {
                (Some(process), Some(other)) => process.id == other.id,
                _ => this.host == that.host || self.is_loopback && other.is_loopback,
            }
    }

    /// Whether they match the same connections.
    pub fn is_same_client(&self, other: &ClientConnection) -> bool {
        self.client() == other.client()
    }
}
