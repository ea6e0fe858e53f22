//! DescribeConfigs (32): the configurations of topics, brokers, groups and client metrics subscriptions, with where
//! each value comes from.
//!
//! Differs from Apache Kafka: a broker has no loggers to describe; the documentation of a configuration says so if klar
//! accepts it without effect.

use std::collections::BTreeSet;

use klar_model::configs::ignored::{IGNORED_CONFIGS, is_internal};
use klar_model::configs::{
    BROKER_CONFIGS, BrokerConfigDef, ConfigType, ConfigUpdateMode, broker_config_def,
};
use klar_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{ControllerError, check_topic_name};
use klar_state::metadata::group_configs::{CLIENT_METRICS_CONFIGS, GROUP_CONFIGS};
use klar_state::metadata::{ConfigResourceId, ConfigSource, ConfigSynonym, EffectiveConfig};

use super::configs::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use crate::control::error_codes::metadata_error_code;
use crate::node::BrokerNode;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

/// A resource's result lists its configurations, so it counts as this many entries towards the request limit.
const ENTRIES_PER_RESOURCE: usize = 10;
/// The entries that a broker resource counts as, because a request may name it repeatedly.
const ENTRIES_PER_BROKER: usize = BROKER_CONFIGS.len() + IGNORED_CONFIGS.len();
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const METRICS_DOC: &str = "klar does not collect client metrics.";

/// The type of a configuration that is in no table.
const UNKNOWN_TYPE: i8 = 0;

/// The supported resource types. Any other type fails the whole request.
const SUPPORTED_RESOURCE_TYPES: &[i8] = &[TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

/// The optional parts that the response includes for each configuration.
#[derive(Clone, Copy)]
struct DescribeConfigsOptions {
    synonyms: bool,
    documentation: bool,
}

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeConfigsRequest::decode(reader, context.version)?;
    let weights = request
        .resources
        .iter()
        .map(|resource| match resource.resource_type {
            BROKER => ENTRIES_PER_BROKER,
            _ => ENTRIES_PER_RESOURCE,
        });
    check_entry_count(weights.sum())?;
    let options = DescribeConfigsOptions {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let known = |resource: &&DescribeConfigsResource| {
        SUPPORTED_RESOURCE_TYPES.contains(&resource.resource_type)
    };
    let unknown = request.resources.iter().find(|resource| !known(resource));
    let unknown = unknown.map(|resource| unsupported_resource_type(resource.resource_type));
    let results = request.resources.into_iter().map(|resource| {
        let configs = match &unknown {
            Some(refusal) => Err(refusal.clone()),
            None => describe_resource_configs(&broker.node, &resource, options),
        };
        let (error, why) = match &configs {
            Ok(_) => (ErrorCode::None, String::new()),
            Err(refusal) => (metadata_error_code(refusal), refusal.to_string()),
        };
        DescribeConfigsResult {
            error_code: context.error_code(error),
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
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn unsupported_resource_type(resource_type: i8) -> ControllerError {
    ControllerError::InvalidRequest(format!("Unsupported resource type: {resource_type}"))
}

fn describe_resource_configs(
    node: &BrokerNode,
    resource: &DescribeConfigsResource,
    options: DescribeConfigsOptions,
) -> Result<Vec<DescribeConfigsResourceResult>, ControllerError> {
    let keys = resource.configuration_keys.as_deref().unwrap_or_default();
    let wanted = |name: &str| keys.is_empty() || keys.iter().any(|key| key == name);
    match resource.resource_type {
        GROUP | CLIENT_METRICS if resource.resource_name.is_empty() => {
            let why = "The name of a group or of a client metrics subscription must not be empty.";
            Err(ControllerError::InvalidRequest(why.to_owned()))
        }
        TOPIC => describe_topic_configs(node, &resource.resource_name, wanted, options),
        BROKER => describe_broker_configs(node, &resource.resource_name, wanted, options),
        GROUP => Ok(describe_group_configs(
            node,
            &resource.resource_name,
            wanted,
            options,
        )),
        CLIENT_METRICS => Ok(describe_client_metrics_configs(
            node,
            &resource.resource_name,
            wanted,
            options,
        )),
        other => Err(unsupported_resource_type(other)),
    }
}

fn describe_topic_configs(
    node: &BrokerNode,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    options: DescribeConfigsOptions,
) -> Result<Vec<DescribeConfigsResourceResult>, ControllerError> {
    check_topic_name(name)?;
    let topic = node
        .image
        .topic_by_name(name)
        .ok_or(ControllerError::UnknownTopic)?;
    let configs = node
        .settings
        .topic_configs(&node.image, &topic.configs, wanted);
    let results = configs.into_iter().map(|(row, config)| {
        let config = with_cluster_min_isr(row.name, config);
        config_result(row.name, row.kind, row.doc, config, options)
    });
    Ok(results.collect())
}

fn describe_group_configs(
    node: &BrokerNode,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    options: DescribeConfigsOptions,
) -> Vec<DescribeConfigsResourceResult> {
    let rows = GROUP_CONFIGS.iter().filter(|row| wanted(row.name));
    let results = rows.filter_map(|row| {
        let config = node.settings.group_config(&node.image, name, row);
        let synonym = row.synonym();
        let own = config.source == ConfigSource::Group;
        let shown = own || !synonym.is_some_and(|synonym| is_internal(synonym.name));
        shown.then(|| config_result(row.name, row.kind, row.doc(), config, options))
    });
    results.collect()
}

fn describe_client_metrics_configs(
    node: &BrokerNode,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    options: DescribeConfigsOptions,
) -> Vec<DescribeConfigsResourceResult> {
    let resource = ConfigResourceId::ClientMetrics(name.to_owned());
    let own = node.image.configs_of(&resource);
    let rows = CLIENT_METRICS_CONFIGS
        .iter()
        .filter(|(name, ..)| wanted(name));
    let results = rows.map(|(name, kind, default)| {
        let value = own.and_then(|own| own.get(*name));
        let source = match value {
            Some(_) => ConfigSource::ClientMetrics,
            None => ConfigSource::Default,
        };
        let step = |value: &String| ConfigSynonym {
            name,
            value: value.clone(),
            source,
        };
        let config = EffectiveConfig {
            value: Some(value.map_or(*default, String::as_str).to_owned()),
            source,
            synonyms: value.map(step).into_iter().collect(),
        };
        config_result(name, *kind, METRICS_DOC, config, options)
    });
    results.collect()
}

fn describe_broker_configs(
    node: &BrokerNode,
    name: &str,
    wanted: impl Fn(&str) -> bool,
    options: DescribeConfigsOptions,
) -> Result<Vec<DescribeConfigsResourceResult>, ControllerError> {
    let all_brokers = name.is_empty();
    if !all_brokers && name.parse() != Ok(node.config.id.0) {
        return Err(ControllerError::InvalidRequest(format!(
            "Unexpected broker id, expected {} or empty string, but received {name}",
            node.config.id
        )));
    }
    let rows = BROKER_CONFIGS.iter().chain(IGNORED_CONFIGS);
    let rows = rows.filter(|row| wanted(row.name));
    let known =
        rows.filter_map(|row| describe_known_broker_config(node, row, all_brokers, options));
    let custom = custom_broker_config_names(node, all_brokers);
    let custom = custom.into_iter().filter(|name| wanted(name));
    let custom = custom.map(|name| describe_custom_broker_config(node, name, all_brokers, options));
    Ok(known.chain(custom).collect())
}

fn describe_known_broker_config(
    node: &BrokerNode,
    row: &'static BrokerConfigDef,
    all_brokers: bool,
    options: DescribeConfigsOptions,
) -> Option<DescribeConfigsResourceResult> {
    let config = node.settings.broker_config(&node.image, row);
    let mut config = with_cluster_min_isr(row.name, config);
    if all_brokers {
        // Only dynamic cluster-wide defaults are listed.
        config
            .synonyms
            .retain(|step| step.source == ConfigSource::DynamicCluster);
        let step = config.synonyms.first().cloned()?;
        config.value = Some(step.value);
        config.source = step.source;
    }
    if is_internal(row.name) && config.source == ConfigSource::Default {
        return None;
    }
    let mut result = config_result(row.name, row.kind, row.doc, config, options);
    result.read_only = row.update_mode == ConfigUpdateMode::ReadOnly;
    Some(result)
}

/// The names of configurations that the user has set and that klar does not know.
fn custom_broker_config_names(node: &BrokerNode, all_brokers: bool) -> BTreeSet<&str> {
    let one = (!all_brokers).then_some(node.config.id);
    let levels = [one, None].map(|level| node.image.broker_configs(level));
    let names = levels.into_iter().flatten().flat_map(|set| set.keys());
    let names = names.map(String::as_str);
    let names = names.filter(|name| broker_config_def(name).is_none());
    let started = node.settings.custom_names().filter(|_| !all_brokers);
    names.chain(started).collect()
}

/// The value of an unknown configuration could be a secret, so it is never returned.
fn describe_custom_broker_config(
    node: &BrokerNode,
    name: &str,
    all_brokers: bool,
    options: DescribeConfigsOptions,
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
    let synonyms = sources.iter().filter(|_| options.synonyms);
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
pub(super) fn with_cluster_min_isr(name: &str, mut config: EffectiveConfig) -> EffectiveConfig {
    let source = ConfigSource::DynamicCluster;
    let weaker =
        |step: &ConfigSynonym| matches!(step.source, ConfigSource::Static | ConfigSource::Default);
    let is_set = config.synonyms.iter().any(|step| step.source == source);
    if name == MIN_INSYNC_REPLICAS
        && !is_set
        && let Some(at) = config.synonyms.iter().position(weaker)
    {
        let value = config.synonyms[at].clone();
        config
            .synonyms
            .insert(at, ConfigSynonym { source, ..value });
        config.source = config.synonyms[0].source;
    }
    config
}

fn config_result(
    name: &str,
    kind: ConfigType,
    doc: &str,
    config: EffectiveConfig,
    options: DescribeConfigsOptions,
) -> DescribeConfigsResourceResult {
    let is_secret = kind == ConfigType::Password;
    let shown = |value: Option<String>| value.filter(|_| !is_secret);
    let synonyms = config.synonyms.into_iter().filter(|_| options.synonyms);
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
        documentation: options.documentation.then(|| doc.to_owned()),
    }
}
