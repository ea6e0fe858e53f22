//! The context of a request, its routing, and what a handler can make of it.
//!
//! Every module that handles or parks a request shares these types. They know nothing of the broker's state.

use std::cell::Cell;
use std::net::IpAddr;

use bytes::Bytes;

use crate::principal::KafkaPrincipal;
use klar_base::ids::{ConnectionId, Time};
use klar_wire::messages::envelope::EnvelopeResponse;
use klar_wire::request::RequestHeader;
use klar_wire::{ApiKey, DecodeError, EncodeError, ErrorCode, Writer, response};

/// Topics, partitions, resources or keys one request may name. Answers are many times larger than what asks
/// for them, so this bounds what a request can make us allocate.
const MAX_ENTRIES: usize = 100_000;

/// The only version of Envelope.
pub(crate) const ENVELOPE_VERSION: i16 = 0;
/// Milliseconds a request waits for its coordinator to be there.
const PATIENCE_MS: i64 = 1_000;

/// Refuses a request that names more than the limit.
///
/// # Errors
/// It does: its connection is to be closed.
pub(crate) fn check_entries(entries: usize) -> Result<(), NoAnswer> {
    if entries > MAX_ENTRIES {
        Err(NoAnswer::TooMany(entries))
    } else {
        Ok(())
    }
}

/// As [`check_entries`], for entries that name others: `lengths` is how many each names.
pub(crate) fn check_lists(lengths: impl IntoIterator<Item = usize>) -> Result<(), NoAnswer> {
    let entries = lengths.into_iter().fold(0, |sum: usize, length| {
        sum.saturating_add(length.saturating_add(1))
    });
    check_entries(entries)
}

/// Which broker answers an API: a column of the API table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApiRoute {
    /// The broker that receives the request.
    AnyBroker,
    /// Any broker, once it has caught up with the metadata after its start.
    CaughtUpBroker,
    /// Like `CaughtUpBroker`, and the request may also wait for a coordinator to exist.
    CoordinatorLookup,
    /// A group or transaction coordinator. The request may wait while one is elected or loads its state.
    Coordinator,
    /// The controller, to which other brokers forward the request. The response waits for the metadata log's commit.
    Controller,
    /// Like `Controller`, but the response describes the quorum itself and waits for no commit.
    QuorumLeader,
    /// Only brokers send the request, so ApiVersions does not advertise it.
    PeersOnly,
}

impl ApiRoute {
    /// Whether a broker that is not the controller forwards the request.
    pub fn is_forwarded(self) -> bool {
        matches!(self, ApiRoute::Controller | ApiRoute::QuorumLeader)
    }
}

/// What the controller remembers of the Envelope in which a request arrived.
#[derive(Debug, Clone)]
pub(crate) struct EnvelopeContext {
    /// The correlation id of the Envelope itself, which the forwarding broker chose.
    correlation_id: i32,
    /// The client id of the request inside.
    pub client_id: String,
}

/// One request on its way to an answer.
#[derive(Debug, Clone)]
pub(crate) struct Asked {
    pub now: Time,
    pub connection: ConnectionId,
    /// The listener that received the request, as an index into `BrokerConfig::listeners`.
    pub listener: usize,
    /// The client's principal, also if another broker forwarded the request.
    pub principal: KafkaPrincipal,
    /// The client's address, also if another broker forwarded the request.
    pub client_address: IpAddr,
    /// Set if another broker forwarded the request: `connection` is then that broker's.
    pub envelope: Option<Box<EnvelopeContext>>,
    pub api: ApiKey,
    pub route: ApiRoute,
    pub version: i16,
    pub correlation_id: i32,

    /// Deadline for waiting for its group's coordinator, or for this broker to join the cluster; `None` means answer now.
    pub patience: Cell<Option<Time>>,
    failed: Cell<bool>,
    /// The last error in its answer; none where the answer was made elsewhere.
    error: Cell<ErrorCode>,
    /// The request itself, if it may be passed on or answered later.
    pub body: Option<Bytes>,
}

/// What became of a request.
#[derive(Debug)]
pub(crate) enum Answer {
    Reply(Vec<Bytes>),
    /// A reply about new metadata. It waits up to `timeout_ms` for all live brokers to know it; after that `late` is
    /// sent.
    Spread {
        parts: Vec<Bytes>,
        late: Vec<Bytes>,
        timeout_ms: i32,
    },
    /// A reply that leaves once all metadata written so far is synced, whatever the durability.
    Synced(Vec<Bytes>),
    /// Done, and nothing is sent (acks=0).
    Silent,
    /// It waits in `parked`.
    Parked,
    /// It will be answered again once its group's coordinator may be available.
    Later,
    Close(String),
}

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoAnswer {
    #[error("a request that cannot be read: {0}")]
    Decode(#[from] DecodeError),
    #[error("an answer that cannot be written: {0}")]
    Encode(#[from] EncodeError),
    #[error("{0} entries in one request, more than {MAX_ENTRIES}")]
    TooMany(usize),
}

pub(crate) type Answered = Result<Answer, NoAnswer>;

impl Asked {
    /// The context of a request that has just arrived on a connection.
    pub fn new(
        now: Time,
        connection: ConnectionId,
        (listener, client_address): (usize, IpAddr),
        header: &RequestHeader,
        route: ApiRoute,
    ) -> Asked {
        Asked {
            now,
            connection,
            listener,
            principal: KafkaPrincipal::Anonymous,
            client_address,
            envelope: None,
            api: header.api_key,
            route,
            version: header.api_version,
            correlation_id: header.correlation_id,
            patience: Cell::new(Some(now.plus_ms(PATIENCE_MS))),
            failed: Cell::new(false),
            error: Cell::new(ErrorCode::None),
            body: None,
        }
    }

    /// The context of the request inside this Envelope.
    pub fn enveloped(
        &self,
        header: RequestHeader,
        route: ApiRoute,
        principal: KafkaPrincipal,
        client_address: IpAddr,
    ) -> Asked {
        let origin = (self.listener, client_address);
        let inner = Asked::new(self.now, self.connection, origin, &header, route);
        let envelope = EnvelopeContext {
            correlation_id: self.correlation_id,
            client_id: header.client_id.unwrap_or_default(),
        };
        Asked {
            principal,
            envelope: Some(Box::new(envelope)),
            ..inner
        }
    }

    /// An error's number on the wire, remembered for the counters.
    pub fn code(&self, error: ErrorCode) -> i16 {
        if error != ErrorCode::None {
            self.failed.set(true);
            self.error.set(error);
        }
        error.code()
    }

    /// Counts the request as failed.
    pub fn note_failed(&self) {
        self.failed.set(true);
    }

    /// The last error in the response if the request failed. A failure is returned only once.
    pub fn take_failure(&self) -> Option<ErrorCode> {
        self.failed.take().then(|| self.error.get())
    }

    /// Frames a response body. The response to a forwarded request goes into an Envelope response.
    pub fn reply(
        &self,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<Vec<Bytes>, NoAnswer> {
        let mut writer = Writer::new();
        response::encode_header(&mut writer, self.api, self.version, self.correlation_id);
        body(&mut writer)?;
        if let Some(envelope) = &self.envelope {
            let outer = EnvelopeResponse {
                response_data: Some(std::mem::take(&mut writer).finish_value()),
                error_code: ErrorCode::None.code(),
            };
            let correlation_id = envelope.correlation_id;
            response::encode_header(
                &mut writer,
                ApiKey::Envelope,
                ENVELOPE_VERSION,
                correlation_id,
            );
            outer.encode(&mut writer, ENVELOPE_VERSION)?;
        }
        Ok(writer.finish_frame())
    }

    /// Answers once every live broker knows of the change, or after `timeout_ms` with what `late` makes of the
    /// response; without a timeout, once the change is committed.
    pub fn reply_once_spread<R>(
        &self,
        timeout_ms: i32,
        mut response: R,
        encode: impl Fn(&R, &mut Writer) -> Result<(), EncodeError>,
        late: impl FnOnce(&mut R),
    ) -> Answered {
        let parts = self.reply(|writer| encode(&response, writer))?;
        if timeout_ms <= 0 {
            return Ok(Answer::Reply(parts));
        }
        late(&mut response);
        let late = self.reply(|writer| encode(&response, writer))?;
        Ok(Answer::Spread {
            parts,
            late,
            timeout_ms,
        })
    }
}
