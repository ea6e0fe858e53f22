//! DescribeConfigs: the settings of the followed topics, and of brokers while a view shows them.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_client::admin_requests::{
    BROKER_RESOURCE, DEFAULT_CONFIG, SOURCE_TOPIC, TOPIC_RESOURCE, describe_configs,
};
use klar_model::configs::topic_config_def;
use klar_model::{ConfigValue, MAX_VISIBLE_ROWS, intern, one_line};
use klar_protocol::DecodeError;
use klar_protocol::messages::describe_configs::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
};

use super::{ProbeDecodeResult, ProbeDecoder, ProbeEncodeResult, ProbeEncoder};
use crate::model::{RemoteClusterModel, non_empty, update};

pub fn request_topics(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let in_view = model
        .visible_rows
        .topics
        .iter()
        .filter(|name| model.followed.contains(*name));
    let names: BTreeSet<&String> = in_view
        .chain(model.followed.iter().take(MAX_VISIBLE_ROWS))
        .collect();
    request_configs(
        TOPIC_RESOURCE,
        non_empty(names.into_iter().cloned())?,
        encoder,
    )
}

pub fn request_broker(
    model: &mut RemoteClusterModel,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let name = model
        .visible_rows
        .settings
        .then(|| encoder.broker.to_string())?;
    request_configs(BROKER_RESOURCE, vec![name], encoder)
}

pub(super) fn request_configs(
    resource_type: i8,
    names: Vec<String>,
    encoder: ProbeEncoder<'_>,
) -> ProbeEncodeResult {
    let request = describe_configs(resource_type, names);
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn handle_topics(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let convert = |config: &DescribeConfigsResourceResult| {
        let row = topic_config_def(&config.name);
        Some(ConfigValue {
            name: row
                .map(|row| row.name)
                .or_else(|| intern(&one_line(&config.name)))?,
            value: display_value(config),
            set: config.config_source == SOURCE_TOPIC,
            doc: row.map_or("", |row| row.doc),
        })
    };
    for result in decode_results(decoder)? {
        let configs: Vec<ConfigValue> = result.configs.iter().filter_map(convert).collect();
        if let Some(topic) = model.topics.get_mut(&result.resource_name)
            && *topic.configs != configs
        {
            Arc::make_mut(topic).configs = Arc::new(configs);
            model.changes += 1;
        }
    }
    Ok(())
}

pub fn handle_broker(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let convert = |config: &DescribeConfigsResourceResult| {
        (
            one_line(&config.name).into(),
            display_value(config),
            config.config_source == DEFAULT_CONFIG,
        )
    };
    if let Some(result) = decode_results(decoder)?.pop()
        && let Some(broker) = model.brokers.get_mut(&decoder.broker)
    {
        update(
            &mut broker.snapshot.settings,
            result.configs.iter().map(convert).collect(),
            &mut model.changes,
        );
    }
    Ok(())
}

/// Decodes the described resources, each with its configs sorted by name.
pub(super) fn decode_results(
    decoder: &mut ProbeDecoder,
) -> Result<Vec<DescribeConfigsResult>, DecodeError> {
    let mut response = DescribeConfigsResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    response
        .results
        .retain(|result| decoder.record_item_code(result.error_code));
    for result in &mut response.results {
        result.configs.sort_by(|a, b| a.name.cmp(&b.name));
    }
    Ok(response.results)
}

/// A sensitive value stays out of snapshots even if the broker sends it.
pub(super) fn display_value(config: &DescribeConfigsResourceResult) -> String {
    if config.is_sensitive {
        return "[hidden]".to_owned();
    }
    one_line(config.value.as_deref().unwrap_or_default()).into()
}
