//! One connection to one address: it reconnects with backoff, and has at most one request in flight.

use std::collections::BTreeMap;

use bytes::Bytes;
use klar_base::ids::{BrokerId, Time};
use klar_client::{Action, Address, CallError, LinkId};
use klar_inspect::Failure;
use klar_wire::messages::api_versions::ApiVersionsResponse;
use klar_wire::request::RequestHeader;
use klar_wire::{ApiKey, Reader, Writer, apis, response};

use super::budget::backoff_ms;
use super::questions::{FIRST_METADATA, Written};
use super::schedule::Slot;
use super::troubles;

/// An answer that takes longer is reported as slow, milliseconds.
pub const SLOW_MS: i64 = 5_000;
/// Kafka's default of `request.timeout.ms`.
const TIMEOUT_MS: i64 = 30_000;
/// What brokers' logs and quotas know these connections by.
const CLIENT_ID: &str = "klar-window";
/// Every broker answers version 0, whose request has no body.
const VERSIONS: (ApiKey, i16) = (ApiKey::ApiVersions, 0);

pub struct Line {
    pub to: Address,
    /// `None` for a bootstrap address that no broker advertises.
    pub broker: Option<BrokerId>,
    /// `None` while it is closed.
    pub link: Option<LinkId>,
    pub phase: Phase,
    /// When the phase began; while it is closed, when it may be dialed.
    pub since: Time,
    /// It has answered a question at some time.
    pub has_answered: bool,
    /// Dialing again does not help.
    pub is_refused: bool,
    /// How often in a row it was refused.
    pub refusals: u32,
    trouble: Option<Failure>,
    failures: u32,
    versions: BTreeMap<i16, (i16, i16)>,
    correlation_id: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Closed,
    Dialing,
    /// Open, and waiting for the budget to allow ApiVersions.
    Open,
    Negotiating,
    Free,
    Asking(Slot, i16),
}

pub enum Heard {
    Versions,
    Answer(Answer),
}

pub struct Answer {
    pub slot: Slot,
    pub version: i16,
    /// Stands at the first byte of the body.
    pub reader: Reader,
}

impl Line {
    pub fn new(to: Address) -> Line {
        Line {
            to,
            broker: None,
            link: None,
            phase: Phase::Closed,
            since: Time::default(),
            has_answered: false,
            is_refused: false,
            trouble: None,
            failures: 0,
            refusals: 0,
            versions: BTreeMap::new(),
            correlation_id: 0,
        }
    }

    pub fn dial(&mut self, now: Time, link: LinkId) -> Action {
        (self.link, self.phase, self.since) = (Some(link), Phase::Dialing, now);
        Action::Connect {
            link,
            to: self.to.clone(),
        }
    }

    pub fn negotiate(&mut self, now: Time, link: LinkId) -> Action {
        (self.phase, self.since) = (Phase::Negotiating, now);
        Action::Send {
            link,
            parts: self.begin(VERSIONS).finish_frame(),
        }
    }

    /// The frame of a question, or `None` if there is nothing to ask about.
    pub fn ask(
        &mut self,
        now: Time,
        slot: Slot,
        write: impl FnOnce(&mut Writer, i16) -> Written,
    ) -> Result<Option<Vec<Bytes>>, CallError> {
        let question = slot.question();
        let shared = self.version(question.key, question.versions);
        // A missing API matters only if there is something to ask.
        let version = shared.unwrap_or(question.versions.1);
        let mut writer = self.begin((question.key, version));
        let Some(written) = write(&mut writer, version) else {
            return Ok(None);
        };
        shared.ok_or(CallError::Unsupported {
            api: question.key.name(),
        })?;
        written.map_err(|error| CallError::Malformed(error.to_string()))?;
        (self.phase, self.since) = (Phase::Asking(slot, version), now);
        Ok(Some(writer.finish_frame()))
    }

    pub fn on_frame(&mut self, frame: Bytes) -> Result<Heard, Failure> {
        let mut reader = Reader::new(frame);
        let (key, version) = match self.phase {
            Phase::Asking(slot, version) => (slot.question().key, version),
            Phase::Negotiating => VERSIONS,
            _ => return Err(troubles::out_of_order(&self.to)),
        };
        if response::decode_header(&mut reader, key, version) != Ok(self.correlation_id) {
            return Err(troubles::out_of_order(&self.to));
        }
        let Phase::Asking(slot, _) = std::mem::replace(&mut self.phase, Phase::Free) else {
            return self.take_versions(reader);
        };
        (self.has_answered, self.is_refused) = (true, false);
        (self.failures, self.refusals, self.trouble) = (0, 0, None);
        Ok(Heard::Answer(Answer {
            slot,
            version,
            reader,
        }))
    }

    fn take_versions(&mut self, mut reader: Reader) -> Result<Heard, Failure> {
        let answer = ApiVersionsResponse::decode(&mut reader, VERSIONS.1);
        let answer = answer.map_err(|error| troubles::not_kafka(&self.to, &error.to_string()))?;
        let apis = answer.api_keys.iter();
        self.versions = apis
            .map(|api| (api.api_key, (api.min_version, api.max_version)))
            .collect();
        self.is_refused = self
            .version(ApiKey::Metadata, (FIRST_METADATA, i16::MAX))
            .is_none();
        if self.is_refused {
            return Err(troubles::no_broker(&self.to));
        }
        Ok(Heard::Versions)
    }

    /// What the end of its connection means. Brokers close idle connections and expired logins, so once means nothing.
    pub fn explain(&self, why: &str) -> Option<Failure> {
        match self.phase {
            _ if self.has_answered && self.failures == 0 => None,
            Phase::Open | Phase::Negotiating if !self.has_answered => {
                Some(troubles::not_kafka(&self.to, why))
            }
            Phase::Asking(..) if !self.has_answered => {
                Some(troubles::closed_after_versions(&self.to))
            }
            _ => Some(troubles::cut_off(&self.to, why)),
        }
    }

    /// Closes it until its pause is over. Returns the question that stays unanswered.
    pub fn fail(&mut self, now: Time, trouble: Option<Failure>) -> Option<Slot> {
        self.failures = if self.is_refused {
            u32::MAX
        } else {
            self.failures.saturating_add(1)
        };
        self.refusals += u32::from(self.is_refused);
        self.since = now.plus_ms(backoff_ms(self.failures));
        (self.link, self.trouble) = (None, trouble);
        match std::mem::replace(&mut self.phase, Phase::Closed) {
            Phase::Asking(slot, _) => Some(slot),
            _ => None,
        }
    }

    /// Why it is of no use at the moment.
    pub fn trouble(&self, now: Time) -> Option<Failure> {
        self.trouble.clone().or_else(|| self.late(now, SLOW_MS))
    }

    pub fn timed_out(&self, now: Time) -> Option<Failure> {
        self.late(now, TIMEOUT_MS)
    }

    /// It is connected, and not slow.
    pub fn is_usable(&self, now: Time) -> bool {
        matches!(self.phase, Phase::Free | Phase::Asking(..)) && self.late(now, SLOW_MS).is_none()
    }

    fn late(&self, now: Time, limit_ms: i64) -> Option<Failure> {
        let waits = matches!(
            self.phase,
            Phase::Dialing | Phase::Negotiating | Phase::Asking(..)
        );
        (waits && self.since.plus_ms(limit_ms) <= now).then(|| troubles::slow(&self.to, limit_ms))
    }

    /// The highest of these versions that both sides speak.
    fn version(&self, key: ApiKey, (lowest, highest): (i16, i16)) -> Option<i16> {
        let (min, max) = *self.versions.get(&(key as i16))?;
        let version = max.min(highest).min(apis::api(key).max);
        (version >= min.max(lowest)).then_some(version)
    }

    fn begin(&mut self, (api_key, api_version): (ApiKey, i16)) -> Writer {
        self.correlation_id = self.correlation_id.wrapping_add(1) & i32::MAX;
        let header = RequestHeader {
            api_key,
            api_version,
            correlation_id: self.correlation_id,
            client_id: Some(CLIENT_ID.to_owned()),
        };
        let mut writer = Writer::new();
        header.encode(&mut writer).expect("the client id is short");
        writer
    }
}
