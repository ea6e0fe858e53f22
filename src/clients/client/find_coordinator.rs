//! Builds FindCoordinator requests for a group or a transactional id, and decodes the responses.
//! [`CoordinatorDiscovery`] keeps track of the coordinator for a member of any kind of group.

use klar_base::ids::{BrokerId, Time};
use klar_protocol::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use klar_protocol::{ApiKey, ErrorCode, WireWriter};

use super::connections::{ClientRequestId, ClientResponse, ConnectionPool};
use super::{BrokerAddress, ClientError};

/// The first version of FindCoordinator that takes several keys.
const FIRST_BATCHED_VERSION: i16 = 4;
/// The first wait before a retry, in milliseconds (`retry.backoff.ms`).
const INITIAL_BACKOFF_MS: i64 = 100;
/// The longest wait before a retry, in milliseconds (`retry.backoff.max.ms`).
const MAX_BACKOFF_MS: i64 = 1_000;

/// The kind of coordinator to find. The values are Kafka's key types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CoordinatorKeyType {
    Group = 0,
    TransactionalId = 1,
}

/// Why there is no coordinator: error code and message.
pub(super) type FindCoordinatorError = (i16, Option<String>);

#[derive(Default)]
pub(super) struct CoordinatorDiscovery {
    pub known: Option<(BrokerId, BrokerAddress)>,
    pub not_before: Option<Time>,
    /// The lookups since a coordinator last responded.
    pub failures: u32,
    in_flight: bool,
}

impl CoordinatorDiscovery {
    /// Sends FindCoordinator if the coordinator is unknown and a lookup is due, and returns whether it did. An error is
    /// permanent.
    pub fn look_up(
        &mut self,
        now: Time,
        links: &mut ConnectionPool,
        group: &str,
        request_id: ClientRequestId,
    ) -> Result<bool, ClientError> {
        let backing_off = self.not_before.is_some_and(|at| at > now);
        if self.known.is_some() || self.in_flight || backing_off {
            return Ok(false);
        }
        let Some(link) = links.bootstrap_link(now) else {
            return Ok(false);
        };
        let key = ApiKey::FindCoordinator;
        let version = links.version(link, key, i16::MAX);
        let version = version.ok_or(ClientError::Unsupported { api: key.name() })?;
        let request = build_request(CoordinatorKeyType::Group, group, version);
        let write = |writer: &mut WireWriter, version| request.encode(writer, version);
        let sent = links.send(now, link, (key, version), Some(request_id), write);
        sent.map_err(|error| ClientError::Malformed(error.to_string()))?;
        self.in_flight = true;
        Ok(true)
    }

    /// Handles the response, and returns the coordinator if it names one. An error is permanent.
    pub fn on_response(
        &mut self,
        now: Time,
        group: &str,
        mut response: ClientResponse,
    ) -> Result<Option<BrokerId>, ClientError> {
        self.in_flight = false;
        match parse_response(&mut response, group) {
            Some(Ok((broker, address))) => {
                self.known = Some((broker, address));
                return Ok(Some(broker));
            }
            Some(Err((code, message)))
                if !ErrorCode::from_code(code).is_some_and(ErrorCode::retriable) =>
            {
                return Err(ClientError::broker(code, message));
            }
            _ => self.retry_discovery(now),
        }
        Ok(None)
    }

    /// Looks the coordinator up again after a backoff. Returns whether it was known.
    pub fn forget(&mut self, now: Time) -> bool {
        let was_known = self.known.take().is_some();
        if was_known {
            self.retry_discovery(now);
        }
        was_known
    }

    pub fn retry_discovery(&mut self, now: Time) {
        self.in_flight = false;
        self.not_before = Some(now.plus_ms(backoff_ms(self.failures)));
        self.failures = self.failures.saturating_add(1);
    }
}

/// A group member's exponential backoff after this many consecutive failures.
pub(super) fn backoff_ms(failures: u32) -> i64 {
    (INITIAL_BACKOFF_MS << failures.min(10)).min(MAX_BACKOFF_MS)
}

/// Builds the request for this version.
pub(super) fn build_request(
    kind: CoordinatorKeyType,
    name: &str,
    version: i16,
) -> FindCoordinatorRequest {
    let name = name.to_owned();
    let mut request = FindCoordinatorRequest {
        key_type: kind as i8,
        ..FindCoordinatorRequest::default()
    };
    if version >= FIRST_BATCHED_VERSION {
        request.coordinator_keys.push(name)
    } else {
        request.key = name
    }
    request
}

/// The coordinator's id and address; `None` if the response is malformed or does not mention `name`.
pub(super) fn parse_response(
    answer: &mut ClientResponse,
    name: &str,
) -> Option<Result<(BrokerId, BrokerAddress), FindCoordinatorError>> {
    let response = FindCoordinatorResponse::decode(&mut answer.reader, answer.version).ok()?;
    let (code, message, id, host, port) = if answer.version >= FIRST_BATCHED_VERSION {
        let mut all = response.coordinators.into_iter();
        let one = all.find(|one| one.key == name)?;
        (
            one.error_code,
            one.error_message,
            one.node_id,
            one.host,
            one.port,
        )
    } else {
        (
            response.error_code,
            response.error_message,
            response.node_id,
            response.host,
            response.port,
        )
    };
    if code != ErrorCode::None.code() {
        return Some(Err((code, message)));
    }
    let port = u16::try_from(port).ok()?;
    Some(Ok((BrokerId(id), BrokerAddress { host, port })))
}
