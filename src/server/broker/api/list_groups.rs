//! ListGroups (16): the groups that this broker coordinates, filtered by state (KIP-518) and type (KIP-848).
//!
//! While the broker is still loading groups, the request waits up to a second and then gets
//! COORDINATOR_LOAD_IN_PROGRESS, because an incomplete list would suggest that groups were deleted.
//!
//! Differs from Apache Kafka: in nothing.

use klar_protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use klar_protocol::{ErrorCode, WireReader};

use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ListGroupsRequest::decode(reader, context.version)?;
    check_entry_count(request.states_filter.len() + request.types_filter.len())?;
    if broker.groups.is_loading_groups() {
        if context.may_wait() {
            return Ok(Disposition::RetryLater);
        }
        let response = ListGroupsResponse {
            error_code: context.error_code(ErrorCode::CoordinatorLoadInProgress),
            ..ListGroupsResponse::default()
        };
        let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
        return Ok(Disposition::Reply(parts));
    }
    let passes = |filter: &[String], value: &str| {
        filter.is_empty()
            || filter
                .iter()
                .any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let mut groups = Vec::new();
    for (_, shard) in broker.groups.group_shards() {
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
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}
