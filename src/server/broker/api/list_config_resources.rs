//! ListConfigResources (74): lists the resources that have configurations, by type. Version 0 lists only client metrics
//! subscriptions.
//!
//! Groups and subscriptions are listed once a configuration is set for them; brokers and topics always are.
//!
//! Differs from Apache Kafka: a broker has no loggers, so none is listed.

use klar_protocol::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::ConfigResourceId;

use super::configs::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

const BROKER_LOGGER: i8 = 8;
/// All supported resource types, in the order of the response.
const RESOURCE_TYPES: &[i8] = &[GROUP, CLIENT_METRICS, BROKER_LOGGER, BROKER, TOPIC];

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = ListConfigResourcesRequest::decode(reader, context.version)?;
    check_entry_count(request.resource_types.len())?;
    let wanted = match (context.version, request.resource_types.as_slice()) {
        (0, _) => &[CLIENT_METRICS][..],
        (_, []) => RESOURCE_TYPES,
        (_, named) => named,
    };
    let mut response = ListConfigResourcesResponse::default();
    if wanted.iter().all(|kind| RESOURCE_TYPES.contains(kind)) {
        let kinds = RESOURCE_TYPES.iter().filter(|kind| wanted.contains(kind));
        let listed = kinds.flat_map(|kind| {
            let names = config_resource_names(&broker.node, *kind).into_iter();
            names.map(move |resource_name| ConfigResource {
                resource_name,
                resource_type: *kind,
            })
        });
        response.config_resources = listed.collect();
    } else {
        response.error_code = context.error_code(ErrorCode::UnsupportedVersion);
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

/// The names of all resources of one kind.
fn config_resource_names(node: &BrokerNode, kind: i8) -> Vec<String> {
    let image = &node.image;
    let others = image
        .other_configs()
        .filter_map(|(resource, _)| match resource {
            ConfigResourceId::Group(name) if kind == GROUP => Some(name.clone()),
            ConfigResourceId::ClientMetrics(name) if kind == CLIENT_METRICS => Some(name.clone()),
            _ => None,
        });
    match kind {
        TOPIC => image.topics_by_name().map(|t| t.name.clone()).collect(),
        BROKER => {
            let live = image.brokers().filter(|broker| broker.is_live());
            live.map(|broker| broker.id.to_string()).collect()
        }
        _ => others.collect(),
    }
}
