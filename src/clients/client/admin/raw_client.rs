//! Sends a single request of any API to one broker, for operations that [`AdminClient`](super::AdminClient) lacks.
//!
//! A lost request is resent, so it must be safe to repeat. The caller decodes the response and enforces the timeout.

use klar_base::ids::{BrokerId, Time};
use klar_protocol::{ApiKey, EncodeError, WireReader, WireWriter};

use crate::connections::{ClientRequestId, ClientResponse, ConnectionPool};
use crate::machine::PooledClient;
use crate::{ClientConfig, ClientError};

type EncodeFn = dyn Fn(&mut WireWriter, i16) -> Result<(), EncodeError>;

/// A request of any API, with the function that encodes it.
pub struct RawRequest {
    /// `None` is the controller, or any broker.
    to: Option<BrokerId>,
    api: ApiKey,
    max_version: i16,
    encode: Box<EncodeFn>,
}

impl RawRequest {
    pub fn new(
        api: ApiKey,
        encode: impl Fn(&mut WireWriter, i16) -> Result<(), EncodeError> + 'static,
    ) -> RawRequest {
        RawRequest {
            to: None,
            api,
            max_version: i16::MAX,
            encode: Box::new(encode),
        }
    }

    pub fn to(mut self, broker: BrokerId) -> RawRequest {
        self.to = Some(broker);
        self
    }

    pub fn up_to_version(mut self, version: i16) -> RawRequest {
        self.max_version = version;
        self
    }
}

/// The body of a response, with its version.
type RawResponse = Result<(WireReader, i16), ClientError>;

/// A client with one request in flight at a time.
pub struct RawClient {
    links: ConnectionPool,
    call: Option<RawRequest>,
    ticket: ClientRequestId,
    is_sent: bool,
    reply: Option<RawResponse>,
}

impl RawClient {
    pub fn new(config: ClientConfig) -> RawClient {
        RawClient {
            links: ConnectionPool::new(config),
            call: None,
            ticket: ClientRequestId(0),
            is_sent: false,
            reply: None,
        }
    }

    /// Replaces the previous request. A late response to that one is ignored.
    pub fn call(&mut self, call: RawRequest) {
        self.call = Some(call);
        self.ticket.0 += 1;
        self.is_sent = false;
        self.reply = None;
    }

    pub fn poll_reply(&mut self) -> Option<RawResponse> {
        self.reply.take()
    }
}

impl PooledClient for RawClient {
    fn links(&mut self) -> &mut ConnectionPool {
        &mut self.links
    }

    fn on_response(&mut self, _: Time, response: ClientResponse) {
        if response.request_id == self.ticket {
            self.reply = Some(Ok((response.reader, response.version)));
        }
    }

    fn on_lost(&mut self, _: Time, ticket: ClientRequestId, _: &str) {
        self.is_sent &= ticket != self.ticket;
    }

    fn step(&mut self, now: Time) {
        let Some(call) = self.call.as_ref().filter(|_| !self.is_sent) else {
            return;
        };
        let link = match call.to {
            Some(broker) => self.links.link_to(now, broker),
            None => self.links.any_link(now),
        };
        let Some(link) = link else {
            return;
        };
        self.is_sent = true;
        let Some(version) = self.links.version(link, call.api, call.max_version) else {
            let api = call.api.name();
            self.reply = Some(Err(ClientError::Unsupported { api }));
            return;
        };
        let (api, ticket) = ((call.api, version), Some(self.ticket));
        if let Err(error) = self.links.send(now, link, api, ticket, &call.encode) {
            self.reply = Some(Err(ClientError::Malformed(error.to_string())));
        }
    }

    fn next_step(&self) -> Option<Time> {
        self.links.next_wakeup()
    }
}
