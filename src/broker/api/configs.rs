//! AlterConfigs (33) and IncrementalAlterConfigs (44): change the configurations of topics and brokers.
//!
//! AlterConfigs replaces all of a resource's configurations, IncrementalAlterConfigs changes single ones
//! (KIP-339). A resource named twice is refused, both times. Changes are in force when the answer leaves.
//!
//! Differs from Apache Kafka: a broker has no loggers to change; some broker configurations that are read-only in Kafka
//! can be changed here, such as `group.consumer.session.timeout.ms`.

use std::collections::BTreeMap;

use crate::control::Control;
use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_base::ids::BrokerId;
use klar_state::metadata::decide::{
    ConfigChange, ConfigOp, Refusal, alter_configs, replace_configs,
};
use klar_state::metadata::{Record, Resource};
use klar_wire::messages::{alter_configs, incremental_alter_configs};
use klar_wire::{ErrorCode, Reader};

/// What a resource's configurations shall become.
enum Wish {
    Replace(Vec<(String, Option<String>)>),
    Change(Vec<ConfigChange>),
}

pub(super) fn answer_alter(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    use alter_configs::{AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse};
    let request = AlterConfigsRequest::decode(reader, asked.version)?;
    check_entries(request.resources.len())?;
    let named =
        |r: &alter_configs::AlterConfigsResource| (r.resource_type, r.resource_name.clone());
    let repeated = repeated(request.resources.iter().map(named));
    let mut response = AlterConfigsResponse::default();
    for resource in request.resources {
        let name = (resource.resource_type, resource.resource_name);
        let configs = resource.configs.into_iter().map(|c| (c.name, c.value));
        let wish = Ok(Wish::Replace(configs.collect()));
        let (error_code, error_message) =
            alter_asked(broker, asked, &name, &repeated, wish, request.validate_only);
        response.responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: name.0,
            resource_name: name.1,
        });
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_incremental(
    broker: &mut Broker,
    asked: &Asked,
    reader: &mut Reader,
) -> Answered {
    use incremental_alter_configs::{
        AlterConfigsResource, AlterConfigsResourceResponse, IncrementalAlterConfigsRequest,
        IncrementalAlterConfigsResponse,
    };
    let request = IncrementalAlterConfigsRequest::decode(reader, asked.version)?;
    check_entries(request.resources.len())?;
    let named = |r: &AlterConfigsResource| (r.resource_type, r.resource_name.clone());
    let repeated = repeated(request.resources.iter().map(named));
    // As in Kafka, an unknown operation fails every resource, unless its own is refused before its operations are read.
    let read = request.resources.iter().filter(|resource| {
        !repeated.contains_key(&named(resource))
            && resource_named(resource.resource_type, &resource.resource_name).is_ok()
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
        let wish = changes.map(Wish::Change);
        let (error_code, error_message) =
            alter_asked(broker, asked, &name, &repeated, wish, request.validate_only);
        response.responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: name.0,
            resource_name: name.1,
        });
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn config_op(number: i8) -> Result<ConfigOp, Refusal> {
    let all = [
        ConfigOp::Set,
        ConfigOp::Delete,
        ConfigOp::Append,
        ConfigOp::Subtract,
    ];
    let found = all.into_iter().find(|op| *op as i8 == number);
    found.ok_or_else(|| Refusal::InvalidRequest(format!("Unknown config operation {number}")))
}

/// Resources named more than once.
fn repeated(names: impl Iterator<Item = (i8, String)>) -> BTreeMap<(i8, String), u32> {
    let mut times = BTreeMap::new();
    for name in names {
        *times.entry(name).or_default() += 1;
    }
    times.retain(|_, times| *times > 1);
    times
}

fn alter_asked(
    broker: &mut Broker,
    asked: &Asked,
    resource: &(i8, String),
    repeated: &BTreeMap<(i8, String), u32>,
    wish: Result<Wish, Refusal>,
    validate_only: bool,
) -> (i16, Option<String>) {
    let done = if repeated.contains_key(resource) {
        let why = "Each resource must appear at most once.".to_owned();
        Err(Refusal::InvalidRequest(why).into())
    } else {
        wish.and_then(|wish| decide_configs(&broker.node, &broker.control, resource, &wish))
            .map_err(NotDone::from)
            .and_then(|records| {
                if validate_only {
                    Ok(())
                } else {
                    let cause = broker.connections.who(asked);
                    commit(broker, asked.now, &records, &cause)
                }
            })
    };
    match done {
        Ok(()) => (asked.code(ErrorCode::None), None),
        Err(not_done) => {
            let (error, why) = code_of(&not_done);
            (asked.code(error), Some(why))
        }
    }
}

fn decide_configs(
    node: &Node,
    control: &Control,
    (kind, name): &(i8, String),
    wish: &Wish,
) -> Result<Vec<Record>, Refusal> {
    let resource = resource_named(*kind, name)?;
    match wish {
        Wish::Replace(configs) => replace_configs(control.facts(node), &resource, configs),
        Wish::Change(changes) => alter_configs(control.facts(node), &resource, changes),
    }
}

/// The numbers of resources with configurations.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// The resource a request means. A broker's name is a number, or empty for all brokers.
fn resource_named(kind: i8, name: &str) -> Result<Resource, Refusal> {
    Ok(match kind {
        TOPIC => Resource::Topic(name.to_owned()),
        CLIENT_METRICS => Resource::ClientMetrics(name.to_owned()),
        GROUP => Resource::Group(name.to_owned()),
        BROKER if name.is_empty() => Resource::Broker(None),
        BROKER => match name.parse() {
            Ok(id) => Resource::Broker(Some(BrokerId(id))),
            Err(_) => {
                let why = format!("Node id must be an integer, but it is: {name}");
                return Err(Refusal::InvalidRequest(why));
            }
        },
        other => {
            let why = format!("Unsupported resource type: {other}");
            return Err(Refusal::InvalidRequest(why));
        }
    })
}
