//! DescribeConfigs (32): the configurations of topics, brokers, groups and client metrics subscriptions, with where each
//! value comes from.
//!
//! Differs from Apache Kafka: a broker has no loggers to describe; the documentation of a configuration says so if klar
//! accepts it without effect.

use std::collections::BTreeSet;

use super::configs::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use crate::control::error_codes::refusal_code;
use crate::node::Node;
use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_state::metadata::configs::{BROKER_ROWS, BrokerRow, Change, ConfigType, broker_row};
use klar_state::metadata::decide::{Refusal, check_topic_name};
use klar_state::metadata::group_configs::{GROUP_ROWS, METRICS_ROWS};
use klar_state::metadata::ignored_configs::{IGNORED_ROWS, is_internal};
use klar_state::metadata::{ConfigSource, EffectiveConfig, Resource, Step};
use klar_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
};
use klar_wire::{ErrorCode, Reader};

/// An answer about one resource lists its configurations, so it counts for this many entries.
const WEIGHT: usize = 10;
/// The same for a broker: each may be asked for again and again.
const BROKER_WEIGHT: usize = BROKER_ROWS.len() + IGNORED_ROWS.len();
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const METRICS_DOC: &str = "klar collects no metrics of clients.";

/// The type of a configuration that is in no table.
const UNKNOWN_TYPE: i8 = 0;

/// Resources a request may name. One of another type makes all of it fail.
const DESCRIBED: &[i8] = &[TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

/// What a request wants to know of each configuration.
#[derive(Clone, Copy)]
struct Detail {
    synonyms: bool,
    documentation: bool,
}

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeConfigsRequest::decode(reader, asked.version)?;
    let weights = request
        .resources
        .iter()
        .map(|resource| match resource.resource_type {
            BROKER => BROKER_WEIGHT,
            _ => WEIGHT,
        });
    check_entries(weights.sum())?;
    let detail = Detail {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let known = |resource: &&DescribeConfigsResource| DESCRIBED.contains(&resource.resource_type);
    let unknown = request.resources.iter().find(|resource| !known(resource));
    let unknown = unknown.map(|resource| unsupported(resource.resource_type));
    let results = request.resources.into_iter().map(|resource| {
        let configs = match &unknown {
            Some(refusal) => Err(refusal.clone()),
            None => describe_resource(&broker.node, &resource, detail),
        };
        let (error, why) = match &configs {
            Ok(_) => (ErrorCode::None, String::new()),
            Err(refusal) => (refusal_code(refusal), refusal.to_string()),
        };
        DescribeConfigsResult {
            error_code: asked.code(error),
            error_message: Some(why),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs: configs.unwrap_or_default(),
        }
    });
    let response = DescribeConfigsResponse {
        results: results.collect(),
        ..DescribeConfigsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn unsupported(resource_type: i8) -> Refusal {
    Refusal::InvalidRequest(format!("Unsupported resource type: {resource_type}"))
}

fn describe_resource(
    node: &Node,
    resource: &DescribeConfigsResource,
    detail: Detail,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    let keys = resource.configuration_keys.as_deref().unwrap_or_default();
    let wanted = |name: &str| keys.is_empty() || keys.iter().any(|key| key == name);
    match resource.resource_type {
        GROUP | CLIENT_METRICS if resource.resource_name.is_empty() => {
            let why = "The name of a group or of a client metrics subscription must not be empty.";
            Err(Refusal::InvalidRequest(why.to_owned()))
        }
        TOPIC => describe_topic(node, &resource.resource_name, wanted, detail),
        BROKER => describe_broker(node, &resource.resource_name, wanted, detail),
        GROUP => Ok(describe_group(
            node,
            &resource.resource_name,
            wanted,
            detail,
        )),
        CLIENT_METRICS => Ok(describe_metrics(
            node,
            &resource.resource_name,
            wanted,
            detail,
        )),
        other => Err(unsupported(other)),
    }
}

fn describe_topic(
    node: &Node,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    detail: Detail,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    check_topic_name(name)?;
    let topic = node.image.topic_named(name).ok_or(Refusal::UnknownTopic)?;
    let configs = node
        .settings
        .topic_configs(&node.image, &topic.configs, wanted);
    let results = configs.into_iter().map(|(row, config)| {
        let config = held_by_cluster(row.name, config);
        described(row.name, row.kind, row.doc, config, detail)
    });
    Ok(results.collect())
}

fn describe_group(
    node: &Node,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    detail: Detail,
) -> Vec<DescribeConfigsResourceResult> {
    let rows = GROUP_ROWS.iter().filter(|row| wanted(row.name));
    let results = rows.filter_map(|row| {
        let config = node.settings.group_config(&node.image, name, row);
        let behind = row.synonym();
        let own = config.source == ConfigSource::Group;
        let shown = own || !behind.is_some_and(|behind| is_internal(behind.name));
        shown.then(|| described(row.name, row.kind, row.doc(), config, detail))
    });
    results.collect()
}

fn describe_metrics(
    node: &Node,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    detail: Detail,
) -> Vec<DescribeConfigsResourceResult> {
    let resource = Resource::ClientMetrics(name.to_owned());
    let own = node.image.configs_of(&resource);
    let rows = METRICS_ROWS.iter().filter(|(name, ..)| wanted(name));
    let results = rows.map(|(name, kind, default)| {
        let value = own.and_then(|own| own.get(*name));
        let source = match value {
            Some(_) => ConfigSource::ClientMetrics,
            None => ConfigSource::Default,
        };
        let step = |value: &String| Step {
            name,
            value: value.clone(),
            source,
        };
        let config = EffectiveConfig {
            value: Some(value.map_or(*default, String::as_str).to_owned()),
            source,
            steps: value.map(step).into_iter().collect(),
        };
        described(name, *kind, METRICS_DOC, config, detail)
    });
    results.collect()
}

fn describe_broker(
    node: &Node,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    detail: Detail,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    let all_brokers = name.is_empty();
    if !all_brokers && name.parse() != Ok(node.config.id.0) {
        return Err(Refusal::InvalidRequest(format!(
            "Unexpected broker id, expected {} or empty string, but received {name}",
            node.config.id
        )));
    }
    let rows = BROKER_ROWS.iter().chain(IGNORED_ROWS);
    let rows = rows.filter(|row| wanted(row.name));
    let known = rows.filter_map(|row| describe_known(node, row, all_brokers, detail));
    let custom = custom_names(node, all_brokers);
    let custom = custom.into_iter().filter(|name| wanted(name));
    let custom = custom.map(|name| describe_custom(node, name, all_brokers, detail));
    Ok(known.chain(custom).collect())
}

fn describe_known(
    node: &Node,
    row: &'static BrokerRow,
    all_brokers: bool,
    detail: Detail,
) -> Option<DescribeConfigsResourceResult> {
    let config = node.settings.broker_config(&node.image, row);
    let mut config = held_by_cluster(row.name, config);
    if all_brokers {
        // Only what was set for all brokers while they ran.
        config
            .steps
            .retain(|step| step.source == ConfigSource::DynamicCluster);
        let step = config.steps.first().cloned()?;
        config.value = Some(step.value);
        config.source = step.source;
    }
    if is_internal(row.name) && config.source == ConfigSource::Default {
        return None;
    }
    let mut result = described(row.name, row.kind, row.doc, config, detail);
    result.read_only = row.change == Change::AtStart;
    Some(result)
}

/// Names that only the user knows.
fn custom_names(node: &Node, all_brokers: bool) -> BTreeSet<&str> {
    let one = (!all_brokers).then_some(node.config.id);
    let levels = [one, None].map(|level| node.image.broker_configs(level));
    let names = levels.into_iter().flatten().flat_map(|set| set.keys());
    let names = names.map(String::as_str);
    let names = names.filter(|name| broker_row(name).is_none());
    let started = node.settings.custom_names().filter(|_| !all_brokers);
    names.chain(started).collect()
}

/// Nobody can say whether such a value is a secret, so none is shown.
fn describe_custom(
    node: &Node,
    name: &str,
    all_brokers: bool,
    detail: Detail,
) -> DescribeConfigsResourceResult {
    let is_set = |level| {
        let set = node.image.broker_configs(level);
        set.is_some_and(|set| set.contains_key(name))
    };
    let started = node.settings.custom_names().any(|known| known == name);
    let levels = [
        (
            ConfigSource::DynamicBroker,
            !all_brokers && is_set(Some(node.config.id)),
        ),
        (ConfigSource::DynamicCluster, is_set(None)),
        (ConfigSource::Static, !all_brokers && started),
    ];
    let set = levels.into_iter().filter(|(_, is_set)| *is_set);
    let sources: Vec<ConfigSource> = set.map(|(source, _)| source).collect();
    let synonyms = sources.iter().filter(|_| detail.synonyms);
    DescribeConfigsResourceResult {
        name: name.to_owned(),
        value: None,
        read_only: true,
        config_source: sources.first().copied().unwrap_or(ConfigSource::Default) as i8,
        is_sensitive: true,
        synonyms: synonyms
            .map(|source| DescribeConfigsSynonym {
                name: name.to_owned(),
                value: None,
                source: *source as i8,
            })
            .collect(),
        config_type: UNKNOWN_TYPE,
        documentation: None,
    }
}

/// Eligible leader replicas need one min.insync.replicas in the whole cluster (KIP-966), so Kafka keeps a value there
/// from the start. Here it is the one that all brokers were started with.
pub(super) fn held_by_cluster(name: &str, mut config: EffectiveConfig) -> EffectiveConfig {
    let source = ConfigSource::DynamicCluster;
    let weaker = |step: &Step| matches!(step.source, ConfigSource::Static | ConfigSource::Default);
    let is_set = config.steps.iter().any(|step| step.source == source);
    if name == MIN_INSYNC_REPLICAS
        && !is_set
        && let Some(at) = config.steps.iter().position(weaker)
    {
        let value = config.steps[at].clone();
        config.steps.insert(at, Step { source, ..value });
        config.source = config.steps[0].source;
    }
    config
}

fn described(
    name: &str,
    kind: ConfigType,
    doc: &str,
    config: EffectiveConfig,
    detail: Detail,
) -> DescribeConfigsResourceResult {
    let is_secret = kind == ConfigType::Password;
    let shown = |value: Option<String>| value.filter(|_| !is_secret);
    let synonyms = config.steps.into_iter().filter(|_| detail.synonyms);
    DescribeConfigsResourceResult {
        name: name.to_owned(),
        value: shown(config.value),
        read_only: false,
        config_source: config.source as i8,
        is_sensitive: is_secret,
        synonyms: synonyms
            .map(|step| DescribeConfigsSynonym {
                name: step.name.to_owned(),
                value: shown(Some(step.value)),
                source: step.source as i8,
            })
            .collect(),
        config_type: kind as i8,
        documentation: detail.documentation.then(|| doc.to_owned()),
    }
}
