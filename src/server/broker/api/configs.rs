//! AlterConfigs (33) and IncrementalAlterConfigs (44): change the configurations of topics and brokers.
//!
//! AlterConfigs replaces all of a resource's configurations; IncrementalAlterConfigs changes single ones (KIP-339). If
//! a resource appears twice, both entries are rejected. Changes are in force when the response is sent.
//!
//! Differs from Apache Kafka: a broker has no loggers to change; some broker configurations that are read-only in Kafka
//! can be changed here, such as `group.consumer.session.timeout.ms`.

use std::collections::BTreeMap;

use klar_base::ids::BrokerId;
use klar_protocol::messages::{alter_configs, incremental_alter_configs};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{
    ConfigChange, ConfigOp, ControllerError, alter_configs, replace_configs,
};
use klar_state::metadata::{ConfigResourceId, MetadataRecord};

use crate::control::ControlPlane;
use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

/// The requested update of one resource's configurations.
enum ConfigUpdate {
    Replace(Vec<(String, Option<String>)>),
    Incremental(Vec<ConfigChange>),
}

pub(super) fn handle_alter_configs(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    use alter_configs::{AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse};
    let request = AlterConfigsRequest::decode(reader, context.version)?;
    check_entry_count(request.resources.len())?;
    let named =
        |r: &alter_configs::AlterConfigsResource| (r.resource_type, r.resource_name.clone());
    let duplicates = duplicate_resources(request.resources.iter().map(named));
    let mut response = AlterConfigsResponse::default();
    for resource in request.resources {
        let name = (resource.resource_type, resource.resource_name);
        let configs = resource.configs.into_iter().map(|c| (c.name, c.value));
        let update = Ok(ConfigUpdate::Replace(configs.collect()));
        let (error_code, error_message) = alter_resource_configs(
            broker,
            context,
            &name,
            &duplicates,
            update,
            request.validate_only,
        );
        response.responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: name.0,
            resource_name: name.1,
        });
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn handle_incremental_alter_configs(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    use incremental_alter_configs::{
        AlterConfigsResource, AlterConfigsResourceResponse, IncrementalAlterConfigsRequest,
        IncrementalAlterConfigsResponse,
    };
    let request = IncrementalAlterConfigsRequest::decode(reader, context.version)?;
    check_entry_count(request.resources.len())?;
    let named = |r: &AlterConfigsResource| (r.resource_type, r.resource_name.clone());
    let duplicates = duplicate_resources(request.resources.iter().map(named));
    // As in Kafka, an unknown operation fails every resource, unless its own is refused before its operations are read.
    let read = request.resources.iter().filter(|resource| {
        !duplicates.contains_key(&named(resource))
            && parse_resource(resource.resource_type, &resource.resource_name).is_ok()
    });
    let mut operations = read.flat_map(|resource| &resource.configs);
    let known = operations.try_for_each(|config| config_op(config.config_operation).map(drop));
    let mut response = IncrementalAlterConfigsResponse::default();
    for resource in request.resources {
        let name = (resource.resource_type, resource.resource_name);
        let changes = resource.configs.into_iter().map(|config| {
            Ok(ConfigChange {
                op: config_op(config.config_operation)?,
                name: config.name,
                value: config.value,
            })
        });
        let changes = known.clone().and_then(|()| changes.collect());
        let update = changes.map(ConfigUpdate::Incremental);
        let (error_code, error_message) = alter_resource_configs(
            broker,
            context,
            &name,
            &duplicates,
            update,
            request.validate_only,
        );
        response.responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: name.0,
            resource_name: name.1,
        });
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn config_op(number: i8) -> Result<ConfigOp, ControllerError> {
    let all = [
        ConfigOp::Set,
        ConfigOp::Delete,
        ConfigOp::Append,
        ConfigOp::Subtract,
    ];
    let found = all.into_iter().find(|op| *op as i8 == number);
    found.ok_or_else(|| {
        ControllerError::InvalidRequest(format!("Unknown config operation {number}"))
    })
}

/// The resources that appear more than once, with their counts.
fn duplicate_resources(names: impl Iterator<Item = (i8, String)>) -> BTreeMap<(i8, String), u32> {
    let mut counts = BTreeMap::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    counts.retain(|_, counts| *counts > 1);
    counts
}

fn alter_resource_configs(
    broker: &mut Broker,
    context: &RequestContext,
    resource: &(i8, String),
    duplicates: &BTreeMap<(i8, String), u32>,
    update: Result<ConfigUpdate, ControllerError>,
    validate_only: bool,
) -> (i16, Option<String>) {
    let result = if duplicates.contains_key(resource) {
        let message = "Each resource must appear at most once.".to_owned();
        Err(ControllerError::InvalidRequest(message).into())
    } else {
        update
            .and_then(|update| {
                config_update_records(&broker.node, &broker.control, resource, &update)
            })
            .map_err(MetadataChangeError::from)
            .and_then(|records| {
                if validate_only {
                    Ok(())
                } else {
                    let cause = broker.connections.describe_requester(context);
                    write_metadata_records(broker, context.now, &records, &cause)
                }
            })
    };
    match result {
        Ok(()) => (context.error_code(ErrorCode::None), None),
        Err(change_error) => {
            let (error, message) = change_error_code_and_message(&change_error);
            (context.error_code(error), Some(message))
        }
    }
}

fn config_update_records(
    node: &BrokerNode,
    control: &ControlPlane,
    (kind, name): &(i8, String),
    update: &ConfigUpdate,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let resource = parse_resource(*kind, name)?;
    match update {
        ConfigUpdate::Replace(configs) => {
            replace_configs(control.decision_inputs(node), &resource, configs)
        }
        ConfigUpdate::Incremental(changes) => {
            alter_configs(control.decision_inputs(node), &resource, changes)
        }
    }
}

/// The protocol's ids of the resource types that have configurations.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// Parses the resource of a request. A broker's name is its id, or empty for all brokers.
fn parse_resource(kind: i8, name: &str) -> Result<ConfigResourceId, ControllerError> {
    Ok(match kind {
        TOPIC => ConfigResourceId::Topic(name.to_owned()),
        CLIENT_METRICS => ConfigResourceId::ClientMetrics(name.to_owned()),
        GROUP => ConfigResourceId::Group(name.to_owned()),
        BROKER if name.is_empty() => ConfigResourceId::Broker(None),
        BROKER => match name.parse() {
            Ok(id) => ConfigResourceId::Broker(Some(BrokerId(id))),
            Err(_) => {
                let message = format!("Node id must be an integer, but it is: {name}");
                return Err(ControllerError::InvalidRequest(message));
            }
        },
        other => {
            let message = format!("Unsupported resource type: {other}");
            return Err(ControllerError::InvalidRequest(message));
        }
    })
}
