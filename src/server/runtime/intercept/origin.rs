//! Tells applications, klar's own clients and other brokers apart.
//!
//! The connection's proven identity decides. A client id only tells one kind of klar's own clients from another.

use std::cell::OnceCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use klar_base::ids::ConnectionId;
use klar_broker::ConnectionIdentity;
use klar_model::{ClientProcess, RequestOrigin};
use klar_protocol::WireReader;
use klar_protocol::request::decode_header;

/// The client ids with which klar administers its cluster and shows its records. Its other clients, which produce, consume,
/// import and export, act for the user.
pub mod administration_client_ids {
    pub const ADMIN: &str = "klar-admin";
    pub const BROWSE: &str = "klar-browse";
    pub const GROUPS: &str = "klar-groups";
    pub const SCHEMA_REGISTRY: &str = "klar-schema-registry";
    pub const START_FILE: &str = "klar-start-file";
    pub(super) const ALL: [&str; 5] = [ADMIN, BROWSE, GROUPS, SCHEMA_REGISTRY, START_FILE];
}

/// The client on one connection.
#[derive(Debug)]
pub struct ConnectedClient {
    pub connection: ConnectionId,
    pub address: SocketAddr,
    /// It is final after the first request.
    pub origin: RequestOrigin,
    /// How many requests it has sent.
    pub requests: u64,
    /// Usually set before the first request is served. The task that awaits a late lookup shares it.
    pub process: Rc<OnceCell<Arc<ClientProcess>>>,
}

impl ConnectedClient {
    pub fn new(connection: ConnectionId, address: SocketAddr) -> ConnectedClient {
        ConnectedClient {
            connection,
            address,
            origin: RequestOrigin::Application,
            requests: 0,
            process: Rc::default(),
        }
    }

    pub fn on_identified(&mut self, identity: &ConnectionIdentity) {
        self.origin = match identity {
            ConnectionIdentity::Certificate { .. } => RequestOrigin::Application,
            ConnectionIdentity::Broker => RequestOrigin::Broker,
            ConnectionIdentity::OwnClient { .. } => RequestOrigin::OwnClient,
        };
    }

    pub fn on_request(&mut self, frame: &Bytes) {
        self.requests += 1;
        if self.requests == 1 && self.origin == RequestOrigin::OwnClient && is_administration(frame)
        {
            self.origin = RequestOrigin::Administration;
        }
    }
}

fn is_administration(first_frame: &Bytes) -> bool {
    let header = decode_header(&mut WireReader::new(first_frame.clone()));
    let client_id = header.ok().and_then(|header| header.client_id);
    client_id.is_some_and(|id| administration_client_ids::ALL.contains(&id.as_str()))
}
