//! DescribeCluster (60): the cluster's id, controller and brokers (KIP-700).
//!
//! Brokers are described with the addresses that Metadata returns to the same client.
//!
//! Differs from Apache Kafka: only broker endpoints can be described.

use klar_protocol::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};
use klar_protocol::{ErrorCode, WireReader};

use super::metadata::advertised_endpoints;
use super::{AUTHORIZED_OPERATIONS_OMITTED, CLUSTER_OPERATIONS};
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::state::Broker;

const ENDPOINT_TYPE_BROKER: i8 = 1;
const ENDPOINT_TYPE_CONTROLLER: i8 = 2;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeClusterRequest::decode(reader, context.version)?;
    let error = match request.endpoint_type {
        ENDPOINT_TYPE_BROKER => ErrorCode::None,
        ENDPOINT_TYPE_CONTROLLER => ErrorCode::MismatchedEndpointType,
        _ => ErrorCode::UnsupportedEndpointType,
    };
    let mut response = DescribeClusterResponse {
        error_code: context.error_code(error),
        cluster_authorized_operations: AUTHORIZED_OPERATIONS_OMITTED,
        ..DescribeClusterResponse::default()
    };
    if error == ErrorCode::None {
        response.cluster_id = broker.node.config.cluster_id.clone();
        response.controller_id = broker
            .control
            .controller_for_clients(&broker.node)
            .map_or(-1, |id| id.0);
        let brokers = advertised_endpoints(&broker.node, &broker.connections, context).into_iter();
        response.brokers = brokers
            .filter(|broker| request.include_fenced_brokers || !broker.fenced)
            .map(|broker| DescribeClusterBroker {
                broker_id: broker.id.0,
                host: broker.host,
                port: broker.port,
                rack: broker.rack,
                is_fenced: broker.fenced,
            })
            .collect();
        if request.include_cluster_authorized_operations {
            response.cluster_authorized_operations = CLUSTER_OPERATIONS;
        }
    } else {
        response.error_message = Some("Only broker endpoints can be described here.".to_owned());
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}
