//! Builds FindCoordinator requests for a group or a transactional id, and decodes the responses.

use klar_base::ids::BrokerId;
use klar_wire::ErrorCode;
use klar_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::BrokerAddress;
use super::connections::ClientResponse;

/// The first version of FindCoordinator that takes several keys.
const FIRST_BATCHED_VERSION: i16 = 4;

/// The kind of coordinator to find. The values are Kafka's key types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CoordinatorKeyType {
    Group = 0,
    TransactionalId = 1,
}

/// Why there is no coordinator: error code and message.
pub(super) type FindCoordinatorError = (i16, Option<String>);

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
