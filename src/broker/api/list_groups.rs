//! ListGroups (16): the groups this broker coordinates, filtered by state (KIP-518) and type (KIP-848).
//!
//! While the broker still reads some of its groups the request waits a second, then it is COORDINATOR_LOAD_IN_PROGRESS: a
//! list that lacks groups would say that they are gone.
//!
//! Differs from Apache Kafka: in nothing.

use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ListGroupsRequest::decode(reader, asked.version)?;
    check_entries(request.states_filter.len() + request.types_filter.len())?;
    if broker.groups.is_loading() {
        if asked.patience.get().is_some() {
            return Ok(Answer::Later);
        }
        let response = ListGroupsResponse {
            error_code: asked.code(ErrorCode::CoordinatorLoadInProgress),
            ..ListGroupsResponse::default()
        };
        let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
        return Ok(Answer::Reply(parts));
    }
    let passes = |filter: &[String], value: &str| {
        filter.is_empty()
            || filter
                .iter()
                .any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let mut groups = Vec::new();
    for (_, shard) in broker.groups.shards() {
        for group in shard.list() {
            let wanted = passes(&request.states_filter, group.state)
                && passes(&request.types_filter, group.kind);
            if wanted {
                groups.push(ListedGroup {
                    group_id: group.group,
                    protocol_type: group.protocol_type,
                    group_state: group.state.to_owned(),
                    group_type: group.kind.to_owned(),
                });
            }
        }
    }
    let response = ListGroupsResponse {
        groups,
        ..ListGroupsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}
