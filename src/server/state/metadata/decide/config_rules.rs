//! Which configurations a resource may have, and which values.

use std::collections::BTreeMap;

use klar_base::ids::BrokerId;
use klar_model::configs::ignored::why_ignored;
use klar_model::configs::{
    ConfigConstraint, ConfigType, ConfigUpdateMode, InvalidConfigValue, broker_config_def,
    check_value, topic_config_def,
};

use super::{ControllerError, DecisionContext};
use crate::metadata::ConfigResourceId;
use crate::metadata::group_configs::{
    CLIENT_METRICS_CONFIGS, GROUP_CONFIGS, GroupConfigDef, GroupConfigFallback, group_config_def,
};
use crate::metadata::security_configs::{is_security_config, prefixed_config_def};

/// How many configurations one resource may have. A broker accepts any name, as Kafka's does.
const MAX_NAMES: usize = 1_000;
/// Groups and client metrics subscriptions that may have configurations.
const MAX_RESOURCES: usize = 20_000;
/// Bounds in milliseconds of a client metrics subscription's interval.
const METRICS_INTERVAL_MS: std::ops::RangeInclusive<i32> = 100..=3_600_000;

/// Configurations that cannot be set for a single broker, because the controller and every leader must agree on them.
pub(super) const ELECTION_CONFIGS: &[&str] =
    &["min.insync.replicas", "unclean.leader.election.enable"];

/// Security settings Kafka's brokers change for one listener only.
const PER_LISTENER: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The type and limits of a dynamic configuration. `None` is a custom name, which takes any value.
pub(super) type ValueRules = Option<(ConfigType, ConfigConstraint)>;

/// Finds what a configuration may be set to.
pub(super) fn value_rules(
    resource: &ConfigResourceId,
    name: &str,
) -> Result<ValueRules, ControllerError> {
    let known =
        |found: Option<(ConfigType, ConfigConstraint)>, unknown: ControllerError| match found {
            Some(found) => Ok(Some(found)),
            None => Err(unknown),
        };
    match resource {
        ConfigResourceId::Topic(_) => known(
            topic_config_def(name).map(|row| (row.kind, row.allowed)),
            ControllerError::InvalidConfig(format!("Unknown topic config name: {name}")),
        ),
        ConfigResourceId::Group(_) => known(
            group_config_def(name).map(|row| (row.kind, row.allowed)),
            ControllerError::InvalidConfig(format!("Unknown group config name: {name}")),
        ),
        ConfigResourceId::ClientMetrics(_) => known(
            CLIENT_METRICS_CONFIGS
                .iter()
                .find(|(known, ..)| *known == name)
                .map(|(_, kind, _)| (*kind, ConfigConstraint::Any)),
            ControllerError::InvalidRequest(format!(
                "Unknown client metrics configuration: {name}"
            )),
        ),
        ConfigResourceId::Broker(broker) => broker_value_rules(*broker, name),
    }
}

fn broker_value_rules(broker: Option<BrokerId>, name: &str) -> Result<ValueRules, ControllerError> {
    if PER_LISTENER.contains(&name) {
        return Err(ControllerError::InvalidRequest(format!(
            "These security configs can be dynamically updated only per-listener using the listener prefix: [{name}]"
        )));
    }
    // These are about Kerberos and a broker's own login, so a change of them promises nothing.
    let inert = prefixed_config_def(name).filter(|row| {
        row.name.starts_with("sasl.")
            && row.update_mode != ConfigUpdateMode::ReadOnly
            && why_ignored(row.name).is_some()
    });
    match inert.or_else(|| broker_config_def(name)) {
        Some(row) if row.update_mode == ConfigUpdateMode::ReadOnly => {
            Err(ControllerError::InvalidRequest(format!(
                "Cannot update these configs dynamically: [{name}]"
            )))
        }
        Some(row) if row.update_mode == ConfigUpdateMode::PerBroker && broker.is_none() => {
            Err(ControllerError::InvalidRequest(format!(
                "Cannot update these configs at default cluster level, broker id must be specified: [{name}]"
            )))
        }
        // Kafka reloads these. Accepting them would promise a protection that does not begin.
        _ if is_security_config(name) && inert.is_none() => {
            Err(ControllerError::InvalidRequest(format!(
                "Cannot update these configs dynamically: [{name}]. klar reads them only when it starts."
            )))
        }
        // One broker's own value would let leaders and controller disagree (KIP-966).
        Some(_) if broker.is_some() && ELECTION_CONFIGS.contains(&name) => {
            Err(ControllerError::InvalidConfig(format!(
                "Broker-level {name} cannot be altered while ELR is enabled."
            )))
        }
        row => Ok(row.map(|row| (row.kind, row.allowed))),
    }
}

/// Refuses a value with the code Kafka has for the resource.
pub(super) fn check_config(
    resource: &ConfigResourceId,
    name: &str,
    rules: ValueRules,
    value: &str,
) -> Result<(), ControllerError> {
    let Some((kind, allowed)) = rules else {
        return Ok(());
    };
    let refuse = |bad: InvalidConfigValue| match resource {
        ConfigResourceId::Broker(_) | ConfigResourceId::ClientMetrics(_) => {
            ControllerError::InvalidRequest(bad.to_string())
        }
        _ => ControllerError::InvalidConfig(bad.to_string()),
    };
    check_value(name, kind, allowed, value).map_err(refuse)
}

/// Checks everything a resource would have set, as a whole.
pub(super) fn check_config_set(
    context: DecisionContext,
    resource: &ConfigResourceId,
    configs: &BTreeMap<String, String>,
) -> Result<(), ControllerError> {
    if configs.len() > MAX_NAMES {
        return Err(ControllerError::PolicyViolation(format!(
            "One resource may have {MAX_NAMES} configurations."
        )));
    }
    match resource {
        ConfigResourceId::Topic(_) => check_topic(configs),
        ConfigResourceId::Broker(_) => Ok(()),
        ConfigResourceId::Group(_) | ConfigResourceId::ClientMetrics(_) => {
            let others = context.image.other_configs().count();
            if context.image.configs_of(resource).is_none() && others >= MAX_RESOURCES {
                return Err(ControllerError::PolicyViolation(format!(
                    "{MAX_RESOURCES} groups and client metrics subscriptions already have configurations."
                )));
            }
            match resource {
                ConfigResourceId::Group(_) => check_group(context, configs),
                _ => check_metrics(configs),
            }
        }
    }
}

/// Checks the configurations a topic overrides against each other, and against what klar has.
pub(super) fn check_topic(configs: &BTreeMap<String, String>) -> Result<(), ControllerError> {
    let is_true = |value: &String| value.trim().eq_ignore_ascii_case("true");
    if configs.get("remote.storage.enable").is_some_and(is_true) {
        return Err(ControllerError::InvalidConfig(
            "Tiered Storage functionality is disabled in the broker. \
             Topic cannot be configured with remote log storage."
                .to_owned(),
        ));
    }
    let number = |name: &str| configs.get(name)?.trim().parse::<i64>().ok();
    let lags = number("min.compaction.lag.ms").zip(number("max.compaction.lag.ms"));
    match lags {
        Some((min, max)) if min > max => Err(ControllerError::InvalidConfig(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        ))),
        _ => Ok(()),
    }
}

/// Checks a group's configurations against the brokers' bounds.
fn check_group(
    context: DecisionContext,
    configs: &BTreeMap<String, String>,
) -> Result<(), ControllerError> {
    for row in GROUP_CONFIGS {
        let Some(value) = configs.get(row.name) else {
            continue;
        };
        if let Some(why) = out_of_bounds(context, row, value) {
            return Err(ControllerError::InvalidConfig(format!(
                "{} {why}",
                row.name
            )));
        }
    }
    let own = |name: &str| configs.get(name)?.trim().parse::<i64>().ok();
    let (session, heartbeat) = ("share.session.timeout.ms", "share.heartbeat.interval.ms");
    let effective = |name: &str| {
        own(name).unwrap_or_else(|| {
            context
                .settings
                .number(context.image, &format!("group.{name}"))
        })
    };
    if own(session).or(own(heartbeat)).is_some() && effective(session) <= effective(heartbeat) {
        return Err(ControllerError::InvalidConfig(format!(
            "{session} must be greater than {heartbeat}"
        )));
    }
    let name = "errors.deadletterqueue.topic.name";
    match configs.get(name) {
        Some(topic) if topic.trim().starts_with("__") => Err(ControllerError::InvalidConfig(
            format!("{name}: DLQ topic name must not start with '__'"),
        )),
        _ => Ok(()),
    }
}

fn out_of_bounds(context: DecisionContext, row: &GroupConfigDef, value: &str) -> Option<String> {
    let bound = |name: &str| context.settings.number(context.image, name);
    let (low, high) = row.bounds();
    let number = || value.trim().parse().unwrap_or(0);
    match (low, high, row.fallback) {
        (Some(low), Some(high), _) => {
            let (low, high) = (bound(low.name), bound(high.name));
            let within = (low..=high).contains(&number());
            (!within).then(|| format!("must be in the range {low} to {high} inclusive."))
        }
        (_, Some(high), _) => {
            let high = bound(high.name);
            (number() > high).then(|| format!("must be less than or equal to {high}"))
        }
        (_, _, GroupConfigFallback::FirstOf(list)) => {
            let known = context
                .settings
                .text(context.image, list)
                .unwrap_or_default();
            (!known.split(',').any(|one| one.trim() == value)).then(|| {
                format!(
                    "'{value}' is not a registered task assignor. Registered assignors are: [{known}]."
                )
            })
        }
        _ => None,
    }
}

fn check_metrics(configs: &BTreeMap<String, String>) -> Result<(), ControllerError> {
    const SELECTORS: &[&str] = &[
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    ];
    if let Some(value) = configs.get("interval.ms")
        && !value
            .trim()
            .parse()
            .is_ok_and(|ms| METRICS_INTERVAL_MS.contains(&ms))
    {
        return Err(ControllerError::InvalidRequest(format!(
            "Invalid value {value} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        )));
    }
    let matches = configs.get("match").map(String::as_str).unwrap_or_default();
    let is_pattern = |pattern: &&str| {
        let selector = pattern.split_once('=').map(|(selector, _)| selector.trim());
        selector.is_some_and(|selector| SELECTORS.contains(&selector))
    };
    let mut patterns = klar_model::configs::list_elements(matches);
    match patterns.find(|pattern| !is_pattern(pattern)) {
        Some(bad) => Err(ControllerError::InvalidConfig(format!(
            "Illegal client matching pattern: {bad}"
        ))),
        None => Ok(()),
    }
}
