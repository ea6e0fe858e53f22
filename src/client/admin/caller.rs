//! Sends one request of any API to one broker, for questions that [`Admin`](super::Admin) does not have.
//!
//! A lost request is sent again, so it must be safe to repeat. The owner reads the answer and limits the wait.

use klar_base::ids::{BrokerId, Time};
use klar_wire::{ApiKey, EncodeError, Reader, Writer};

use crate::links::{Answer, Links, Ticket};
use crate::machine::OverLinks;
use crate::{CallError, LinksConfig};

type Encode = dyn Fn(&mut Writer, i16) -> Result<(), EncodeError>;

/// One request.
pub struct Call {
    /// `None` is the controller, or any broker.
    to: Option<BrokerId>,
    api: ApiKey,
    max_version: i16,
    encode: Box<Encode>,
}

impl Call {
    pub fn new(
        api: ApiKey,
        encode: impl Fn(&mut Writer, i16) -> Result<(), EncodeError> + 'static,
    ) -> Call {
        Call {
            to: None,
            api,
            max_version: i16::MAX,
            encode: Box::new(encode),
        }
    }

    pub fn to(mut self, broker: BrokerId) -> Call {
        self.to = Some(broker);
        self
    }

    pub fn up_to_version(mut self, version: i16) -> Call {
        self.max_version = version;
        self
    }
}

/// The body of an answer with its version.
type Reply = Result<(Reader, i16), CallError>;

/// A client with one request under way at a time.
pub struct Caller {
    links: Links,
    call: Option<Call>,
    ticket: Ticket,
    is_sent: bool,
    reply: Option<Reply>,
}

impl Caller {
    pub fn new(config: LinksConfig) -> Caller {
        Caller {
            links: Links::new(config),
            call: None,
            ticket: Ticket(0),
            is_sent: false,
            reply: None,
        }
    }

    /// Replaces the previous call; a late answer to that one is ignored.
    pub fn call(&mut self, call: Call) {
        self.call = Some(call);
        self.ticket.0 += 1;
        self.is_sent = false;
        self.reply = None;
    }

    pub fn poll_reply(&mut self) -> Option<Reply> {
        self.reply.take()
    }
}

impl OverLinks for Caller {
    fn links(&mut self) -> &mut Links {
        &mut self.links
    }

    fn take_answer(&mut self, _: Time, answer: Answer) {
        if answer.ticket == self.ticket {
            self.reply = Some(Ok((answer.reader, answer.version)));
        }
    }

    fn on_lost(&mut self, _: Time, ticket: Ticket, _: &str) {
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
            self.reply = Some(Err(CallError::Unsupported { api }));
            return;
        };
        let (api, ticket) = ((call.api, version), Some(self.ticket));
        if let Err(error) = self.links.send(now, link, api, ticket, &call.encode) {
            self.reply = Some(Err(CallError::Malformed(error.to_string())));
        }
    }

    fn next_step(&self) -> Option<Time> {
        self.links.next_wakeup()
    }
}
