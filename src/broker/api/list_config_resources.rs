//! ListConfigResources (74): what has configurations, by kind; in version 0 client metrics subscriptions only.
//!
//! Groups and subscriptions are listed once something is set for them, brokers and topics always.
//!
//! Differs from Apache Kafka: a broker has no loggers, so none is listed.

use super::configs::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::metadata::Resource;
use klar_wire::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use klar_wire::{ErrorCode, Reader};

/// A broker's loggers.
const LOGGERS: i8 = 8;
/// Every kind that can be asked for, in the order of the answer.
const KINDS: &[i8] = &[GROUP, CLIENT_METRICS, LOGGERS, BROKER, TOPIC];

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = ListConfigResourcesRequest::decode(reader, asked.version)?;
    check_entries(request.resource_types.len())?;
    let wanted = match (asked.version, request.resource_types.as_slice()) {
        (0, _) => &[CLIENT_METRICS][..],
        (_, []) => KINDS,
        (_, named) => named,
    };
    let mut response = ListConfigResourcesResponse::default();
    if wanted.iter().all(|kind| KINDS.contains(kind)) {
        let kinds = KINDS.iter().filter(|kind| wanted.contains(kind));
        let listed = kinds.flat_map(|kind| {
            let names = configurable(&broker.node, *kind).into_iter();
            names.map(move |resource_name| ConfigResource {
                resource_name,
                resource_type: *kind,
            })
        });
        response.config_resources = listed.collect();
    } else {
        response.error_code = asked.code(ErrorCode::UnsupportedVersion);
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

/// The names of all resources of one kind.
fn configurable(node: &Node, kind: i8) -> Vec<String> {
    let image = &node.image;
    let others = image.other_configs().filter_map(|(of, _)| match of {
        Resource::Group(name) if kind == GROUP => Some(name.clone()),
        Resource::ClientMetrics(name) if kind == CLIENT_METRICS => Some(name.clone()),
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
