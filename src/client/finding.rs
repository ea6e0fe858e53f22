//! FindCoordinator: the request for the coordinator of a group or a transactional id, and its answer.

use klar_base::ids::BrokerId;
use klar_wire::ErrorCode;
use klar_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::Address;
use super::links::Answer;

/// First version of FindCoordinator that asks for several at once.
const FIRST_BATCHED: i16 = 4;

/// What is coordinated; its number is Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coordinated {
    Group = 0,
    TransactionalId = 1,
}

/// Why there is no coordinator: error code and message.
pub(super) type Refusal = (i16, Option<String>);

/// The question in a version.
pub(super) fn question(what: Coordinated, name: &str, version: i16) -> FindCoordinatorRequest {
    let name = name.to_owned();
    let mut request = FindCoordinatorRequest {
        key_type: what as i8,
        ..FindCoordinatorRequest::default()
    };
    if version >= FIRST_BATCHED {
        request.coordinator_keys.push(name)
    } else {
        request.key = name
    }
    request
}

/// Where the coordinator is; `None` if the answer cannot be read or says nothing about this name.
pub(super) fn read(
    answer: &mut Answer,
    name: &str,
) -> Option<Result<(BrokerId, Address), Refusal>> {
    let response = FindCoordinatorResponse::decode(&mut answer.reader, answer.version).ok()?;
    let (code, message, id, host, port) = if answer.version >= FIRST_BATCHED {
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
    Some(Ok((BrokerId(id), Address { host, port })))
}
