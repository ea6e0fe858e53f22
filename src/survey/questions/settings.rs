//! DescribeConfigs: the settings of the followed topics, and of brokers while a view shows them.

use std::collections::BTreeSet;
use std::sync::Arc;

use klar_client::admin_requests::{
    BROKER_RESOURCE, DEFAULT_CONFIG, SET_FOR_TOPIC, TOPIC_RESOURCE, describe_configs,
};
use klar_inspect::{ConfigValue, SIGHT_ROWS, intern, one_line};
use klar_state::metadata::configs::topic_row;
use klar_wire::DecodeError;
use klar_wire::messages::describe_configs::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
};

use super::{Asking, Read, Reading, Written};
use crate::findings::{Findings, some, update};

pub fn ask_topics(found: &mut Findings, asking: Asking<'_>) -> Written {
    let in_view = found
        .sight
        .topics
        .iter()
        .filter(|name| found.followed.contains(*name));
    let names: BTreeSet<&String> = in_view
        .chain(found.followed.iter().take(SIGHT_ROWS))
        .collect();
    ask(TOPIC_RESOURCE, some(names.into_iter().cloned())?, asking)
}

pub fn ask_broker(found: &mut Findings, asking: Asking<'_>) -> Written {
    let name = found.sight.settings.then(|| asking.broker.to_string())?;
    ask(BROKER_RESOURCE, vec![name], asking)
}

fn ask(resource_type: i8, names: Vec<String>, asking: Asking<'_>) -> Written {
    let request = describe_configs(resource_type, names);
    Some(request.encode(asking.writer, asking.version))
}

pub fn read_topics(found: &mut Findings, reading: &mut Reading) -> Read {
    let show = |config: &DescribeConfigsResourceResult| {
        let row = topic_row(&config.name);
        Some(ConfigValue {
            name: row
                .map(|row| row.name)
                .or_else(|| intern(&one_line(&config.name)))?,
            value: value(config),
            set: config.config_source == SET_FOR_TOPIC,
            doc: row.map_or("", |row| row.doc),
        })
    };
    for result in results(reading)? {
        let configs: Vec<ConfigValue> = result.configs.iter().filter_map(show).collect();
        if let Some(topic) = found.topics.get_mut(&result.resource_name)
            && *topic.configs != configs
        {
            Arc::make_mut(topic).configs = Arc::new(configs);
            found.changes += 1;
        }
    }
    Ok(())
}

pub fn read_broker(found: &mut Findings, reading: &mut Reading) -> Read {
    let show = |config: &DescribeConfigsResourceResult| {
        (
            one_line(&config.name).into(),
            value(config),
            config.config_source == DEFAULT_CONFIG,
        )
    };
    if let Some(result) = results(reading)?.pop()
        && let Some(broker) = found.brokers.get_mut(&reading.broker)
    {
        update(
            &mut broker.shown.settings,
            result.configs.iter().map(show).collect(),
            &mut found.changes,
        );
    }
    Ok(())
}

/// The resources that were described, each with its settings by name.
fn results(reading: &mut Reading) -> Result<Vec<DescribeConfigsResult>, DecodeError> {
    let mut answer = DescribeConfigsResponse::decode(&mut reading.reader, reading.version)?;
    reading.throttle_ms = answer.throttle_time_ms;
    answer
        .results
        .retain(|result| reading.accepts(result.error_code));
    for result in &mut answer.results {
        result.configs.sort_by(|a, b| a.name.cmp(&b.name));
    }
    Ok(answer.results)
}

/// A secret stays out of pictures even if the broker sends it.
fn value(config: &DescribeConfigsResourceResult) -> String {
    if config.is_sensitive {
        return "[hidden]".to_owned();
    }
    one_line(config.value.as_deref().unwrap_or_default()).into()
}
