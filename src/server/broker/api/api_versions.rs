//! ApiVersions (18): the APIs and versions that this broker supports, and the cluster's features.
//!
//! The response header is always version 0, because a client reads it before it knows the broker's versions (KIP-511).
//! An unknown version gets a version 0 response with UNSUPPORTED_VERSION and the versions of ApiVersions itself.
//!
//! Differs from Apache Kafka: `streams.version` is 0, because klar has no streams groups.

use klar_protocol::apis::{self, ApiSpec};
use klar_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use klar_protocol::{ErrorCode, WireReader};

use super::supported_apis;
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::state::Broker;

const FIRST_VERSION_WITH_CLIENT_SOFTWARE: i16 = 3;
/// The node id sent by a client that does not expect a particular broker.
const NO_NODE: i32 = -1;

pub(crate) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ApiVersionsRequest::decode(reader, context.version)?;
    let mut response = build_response(broker, context.version);
    let cluster = request.cluster_id.as_ref();
    let is_expected_broker = cluster
        .is_none_or(|cluster| *cluster == broker.node.config.cluster_id)
        && (request.node_id == NO_NODE || request.node_id == broker.node.config.id.0);
    if !is_expected_broker {
        // The client's metadata is stale: it expected another broker or cluster at this address (KIP-1242).
        response = ApiVersionsResponse {
            error_code: context.error_code(ErrorCode::RebootstrapRequired),
            ..ApiVersionsResponse::default()
        };
    } else if context.version >= FIRST_VERSION_WITH_CLIENT_SOFTWARE {
        let (name, version) = (
            &request.client_software_name,
            &request.client_software_version,
        );
        if !is_valid_software_name(name) || !is_valid_software_name(version) {
            response = ApiVersionsResponse {
                error_code: context.error_code(ErrorCode::InvalidRequest),
                ..ApiVersionsResponse::default()
            };
        } else if let Some(connection) = broker.connections.get_mut(context.connection) {
            connection.set_software(name, version);
        }
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(crate) fn handle_unsupported_version(
    broker: &mut Broker,
    context: &RequestContext,
) -> HandlerResult {
    let response = build_response(broker, context.version);
    let version = apis::api_versions_response_version(context.version);
    let parts = context.encode_response(|writer| response.encode(writer, version))?;
    Ok(Disposition::Reply(parts))
}

fn build_response(broker: &Broker, version: i16) -> ApiVersionsResponse {
    let is_supported = |api: &ApiSpec| supported_apis().any(|key| key == api.key);
    let epoch = broker.control.metadata_log.log().log_end().0;
    apis::api_versions(version, is_supported, epoch)
}

/// Kafka's rule: letters, digits, dots and dashes, not at either end.
fn is_valid_software_name(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    name.chars().all(inner) && edge(name.chars().next()) && edge(name.chars().next_back())
}
