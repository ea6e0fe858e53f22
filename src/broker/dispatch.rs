//! Routes a frame to the function that answers it.
//!
//! The header decides: a key or version that is not answered closes the connection, except that ApiVersions
//! in an unknown version is answered in version 0 (KIP-511). A body that does not decode closes, too.

use std::cell::Cell;
use std::net::IpAddr;

use bytes::Bytes;
use klar_base::ids::{ConnectionId, Time};
use klar_wire::messages::envelope::EnvelopeResponse;
use klar_wire::request::{RequestHeader, decode_header};
use klar_wire::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, Writer, response};

use super::Broker;
use super::api::{api_versions, row_of};
use super::coordinators::groups::PATIENCE_MS;
use super::itself;
use super::principal::KafkaPrincipal;

/// Topics, partitions, resources or keys one request may name. Answers are many times larger than what asks
/// for them, so this bounds what a request can make us allocate.
const MAX_ENTRIES: usize = 100_000;

/// Refuses a request that names more than the limit.
///
/// # Errors
/// It does: its connection is to be closed.
pub(super) fn check_entries(entries: usize) -> Result<(), NoAnswer> {
    if entries > MAX_ENTRIES {
        Err(NoAnswer::TooMany(entries))
    } else {
        Ok(())
    }
}

/// As [`check_entries`], for entries that name others: `lengths` is how many each names.
pub(super) fn check_lists(lengths: impl IntoIterator<Item = usize>) -> Result<(), NoAnswer> {
    let entries = lengths.into_iter().fold(0, |sum: usize, length| {
        sum.saturating_add(length.saturating_add(1))
    });
    check_entries(entries)
}

/// The only version of Envelope.
pub(super) const ENVELOPE_VERSION: i16 = 0;

/// Which broker answers an API: a column of the API table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ApiRoute {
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
pub(super) struct EnvelopeContext {
    /// The correlation id of the Envelope itself, which the forwarding broker chose.
    correlation_id: i32,
    /// The client id of the request inside.
    pub client_id: String,
}

/// One request on its way to an answer.
#[derive(Debug, Clone)]
pub(super) struct Asked {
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
pub(super) enum Answer {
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
pub(super) enum NoAnswer {
    #[error("a request that cannot be read: {0}")]
    Decode(#[from] DecodeError),
    #[error("an answer that cannot be written: {0}")]
    Encode(#[from] EncodeError),
    #[error("{0} entries in one request, more than {MAX_ENTRIES}")]
    TooMany(usize),
}

pub(super) type Answered = Result<Answer, NoAnswer>;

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

impl Broker {
    pub(super) fn dispatch(&mut self, now: Time, id: ConnectionId, frame: Bytes) {
        let key = frame.first_chunk::<2>().map(|key| i16::from_be_bytes(*key));
        let route = key
            .and_then(row_of)
            .map_or(ApiRoute::AnyBroker, |row| row.route);
        // The frame is kept only if the request may be passed on or answered later: records are changed in place where
        // nobody else holds the frame.
        let kept = self.control.may_wait(route).then(|| frame.clone());
        let mut reader = Reader::new(frame);
        let header = match decode_header(&mut reader) {
            Ok(header) => header,
            Err(error) => return self.close(now, id, format!("not a Kafka request: {error}")),
        };
        // What this broker asks itself comes over no connection.
        self.totals.requests += u64::from(itself::lane_of(id).is_none());
        let config = &self.node.config;
        let mut local = config.between_brokers().address;
        let mut peer = local;
        if let Some(connection) = self.connections.get_mut(id) {
            let (api, version) = (header.api_key, header.api_version);
            connection.on_request(now, api, version, header.client_id.as_deref());
            (local, peer) = (connection.facts.local, connection.facts.peer);
        }
        let origin = (config.listener_on(local.port()), peer.ip().to_canonical());
        let mut asked = Asked::new(now, id, origin, &header, route);
        asked.body = kept.map(|frame| frame.slice(reader.position()..));
        let answered = if header.version_known() {
            let forwarded = self.forward(&asked, &header);
            let answered = forwarded.unwrap_or_else(|| self.answer(&asked, &mut reader));
            self.or_later(&asked, answered)
        } else if asked.api == ApiKey::ApiVersions {
            api_versions::answer_unknown_version(self, &asked)
        } else {
            let (name, version) = (asked.api.name(), asked.version);
            Ok(Answer::Close(format!("{name} has no version {version}")))
        };
        self.conclude(&asked, answered);
    }

    fn answer(&mut self, asked: &Asked, reader: &mut Reader) -> Answered {
        if self.control.should_wait_to_join(asked) {
            return Ok(Answer::Later);
        }
        match row_of(asked.api as i16) {
            Some(row) => (row.answer)(self, asked, reader),
            None => {
                let why = format!("{} is not answered", asked.api.name());
                Ok(Answer::Close(why))
            }
        }
    }

    /// Keeps what is to be answered later.
    fn or_later(&mut self, asked: &Asked, answered: Answered) -> Answered {
        match answered {
            Ok(Answer::Later) if asked.body.is_some() => {
                self.keep_for_later(asked);
                Ok(Answer::Parked)
            }
            answered => answered,
        }
    }

    /// Answers a request that had to wait and that this broker can answer by now.
    pub(super) fn answer_here(&mut self, asked: &Asked) {
        let mut reader = Reader::new(asked.body.clone().unwrap_or_default());
        let flexible = klar_wire::apis::api(asked.api).is_flexible(asked.version);
        reader.set_flexible(flexible);
        let answered = self.answer(asked, &mut reader);
        let answered = self.or_later(asked, answered);
        self.conclude(asked, answered);
    }

    /// Carries an answer out and counts it.
    pub(super) fn conclude(&mut self, asked: &Asked, answered: Answered) {
        if asked.failed.take() {
            self.totals.errors += 1;
            if let Some(connection) = self.connections.get_mut(asked.connection) {
                connection.on_error(asked.api, asked.version, asked.error.get());
            }
        }
        let committed =
            std::mem::take(&mut self.committed) || self.control.judged_ahead(asked.route);
        match answered {
            Ok(Answer::Spread {
                parts,
                late,
                timeout_ms,
            }) if committed && !self.control.is_lone => {
                self.wait_for_spread(asked, parts, late, timeout_ms);
            }
            Ok(Answer::Spread { parts, .. }) => {
                self.committed = committed;
                self.conclude(asked, Ok(Answer::Reply(parts)));
            }
            Ok(Answer::Reply(parts)) if committed => {
                let synced = self.replicas.flushes.holds_acks();
                self.wait_for_commit(asked, parts, synced);
            }
            Ok(Answer::Synced(parts)) => {
                self.wait_for_commit(asked, parts, true);
            }
            Ok(Answer::Reply(parts)) => self.node.reply(asked.connection, parts),
            Ok(Answer::Silent) => {
                let to = asked.connection;
                self.node
                    .effects
                    .push(super::effect::Effect::NoReply { to });
            }
            Ok(Answer::Parked | Answer::Later) => {}
            Ok(Answer::Close(why)) => self.close(asked.now, asked.connection, why),
            Err(error) => {
                let why = format!("{}: {error}", asked.api.name());
                self.close(asked.now, asked.connection, why);
            }
        }
    }
}
