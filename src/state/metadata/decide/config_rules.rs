//! Which configurations a resource may have, and which values.

use std::collections::BTreeMap;

use klar_base::ids::BrokerId;

use super::{Facts, Refusal};
use crate::metadata::Resource;
use crate::metadata::configs::{
    Allowed, BadValue, Change, ConfigType, broker_row, check_value, topic_row,
};
use crate::metadata::group_configs::{Behind, GROUP_ROWS, GroupRow, METRICS_ROWS, group_row};

/// Names one resource may have set: a broker takes any, as Kafka's does.
const MAX_NAMES: usize = 1_000;
/// Groups and client metrics subscriptions that may have configurations.
const MAX_RESOURCES: usize = 20_000;
/// Bounds in milliseconds of a client metrics subscription's interval.
const METRICS_INTERVAL_MS: std::ops::RangeInclusive<i32> = 100..=3_600_000;

/// Configurations of which one broker must not have a value: the controller and every leader must see the same.
pub(super) const ELECTION_RULES: &[&str] =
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

/// Type and limits of a configuration that may be changed. `None`: any text, of a name only the user knows.
pub(super) type Changeable = Option<(ConfigType, Allowed)>;

/// Finds what a configuration may be set to.
pub(super) fn changeable(resource: &Resource, name: &str) -> Result<Changeable, Refusal> {
    let known = |found: Option<(ConfigType, Allowed)>, unknown: Refusal| match found {
        Some(found) => Ok(Some(found)),
        None => Err(unknown),
    };
    match resource {
        Resource::Topic(_) => known(
            topic_row(name).map(|row| (row.kind, row.allowed)),
            Refusal::InvalidConfig(format!("Unknown topic config name: {name}")),
        ),
        Resource::Group(_) => known(
            group_row(name).map(|row| (row.kind, row.allowed)),
            Refusal::InvalidConfig(format!("Unknown group config name: {name}")),
        ),
        Resource::ClientMetrics(_) => known(
            METRICS_ROWS
                .iter()
                .find(|(known, ..)| *known == name)
                .map(|(_, kind, _)| (*kind, Allowed::Any)),
            Refusal::InvalidRequest(format!("Unknown client metrics configuration: {name}")),
        ),
        Resource::Broker(broker) => changeable_on_broker(*broker, name),
    }
}

fn changeable_on_broker(broker: Option<BrokerId>, name: &str) -> Result<Changeable, Refusal> {
    if PER_LISTENER.contains(&name) {
        return Err(Refusal::InvalidRequest(format!(
            "These security configs can be dynamically updated only per-listener using the listener prefix: [{name}]"
        )));
    }
    match broker_row(name) {
        Some(row) if row.change == Change::AtStart => Err(Refusal::InvalidRequest(format!(
            "Cannot update these configs dynamically: [{name}]"
        ))),
        Some(row) if row.change == Change::OneBroker && broker.is_none() => {
            Err(Refusal::InvalidRequest(format!(
                "Cannot update these configs at default cluster level, broker id must be specified: [{name}]"
            )))
        }
        // One broker's own value would let leaders and controller disagree (KIP-966).
        Some(_) if broker.is_some() && ELECTION_RULES.contains(&name) => {
            Err(Refusal::InvalidConfig(format!(
                "Broker-level {name} cannot be altered while ELR is enabled."
            )))
        }
        row => Ok(row.map(|row| (row.kind, row.allowed))),
    }
}

/// Refuses a value with the code Kafka has for the resource.
pub(super) fn check_one(
    resource: &Resource,
    name: &str,
    changeable: Changeable,
    value: &str,
) -> Result<(), Refusal> {
    let Some((kind, allowed)) = changeable else {
        return Ok(());
    };
    let refuse = |bad: BadValue| match resource {
        Resource::Broker(_) | Resource::ClientMetrics(_) => {
            Refusal::InvalidRequest(bad.to_string())
        }
        _ => Refusal::InvalidConfig(bad.to_string()),
    };
    check_value(name, kind, allowed, value).map_err(refuse)
}

/// Checks everything a resource would have set, as a whole.
pub(super) fn check_all(
    facts: Facts,
    resource: &Resource,
    wanted: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    if wanted.len() > MAX_NAMES {
        return Err(Refusal::Policy(format!(
            "One resource may have {MAX_NAMES} configurations."
        )));
    }
    match resource {
        Resource::Topic(_) => check_topic(wanted),
        Resource::Broker(_) => Ok(()),
        Resource::Group(_) | Resource::ClientMetrics(_) => {
            let others = facts.image.other_configs().count();
            if facts.image.configs_of(resource).is_none() && others >= MAX_RESOURCES {
                return Err(Refusal::Policy(format!(
                    "{MAX_RESOURCES} groups and client metrics subscriptions have configurations already."
                )));
            }
            match resource {
                Resource::Group(_) => check_group(facts, wanted),
                _ => check_metrics(wanted),
            }
        }
    }
}

/// Checks the configurations a topic overrides against each other, and against what klar has.
pub(super) fn check_topic(wanted: &BTreeMap<String, String>) -> Result<(), Refusal> {
    let is_true = |value: &String| value.trim().eq_ignore_ascii_case("true");
    if wanted.get("remote.storage.enable").is_some_and(is_true) {
        return Err(Refusal::InvalidConfig(
            "Tiered Storage functionality is disabled in the broker. \
             Topic cannot be configured with remote log storage."
                .to_owned(),
        ));
    }
    let number = |name: &str| wanted.get(name)?.trim().parse::<i64>().ok();
    let lags = number("min.compaction.lag.ms").zip(number("max.compaction.lag.ms"));
    match lags {
        Some((min, max)) if min > max => Err(Refusal::InvalidConfig(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        ))),
        _ => Ok(()),
    }
}

/// Holds a group's configurations between the bounds its brokers have.
fn check_group(facts: Facts, wanted: &BTreeMap<String, String>) -> Result<(), Refusal> {
    for row in GROUP_ROWS {
        let Some(value) = wanted.get(row.name) else {
            continue;
        };
        if let Some(why) = out_of_bounds(facts, row, value) {
            return Err(Refusal::InvalidConfig(format!("{} {why}", row.name)));
        }
    }
    Ok(())
}

fn out_of_bounds(facts: Facts, row: &GroupRow, value: &str) -> Option<String> {
    let bound = |name: &str| facts.settings.number(facts.image, name);
    let (low, high) = row.bounds();
    let number = || value.trim().parse().unwrap_or(0);
    match (low, high, row.stands_for) {
        (Some(low), Some(high), _) => {
            let (low, high) = (bound(low.name), bound(high.name));
            let within = (low..=high).contains(&number());
            (!within).then(|| format!("must be in the range {low} to {high} inclusive."))
        }
        (_, Some(high), _) => {
            let high = bound(high.name);
            (number() > high).then(|| format!("must be less than or equal to {high}"))
        }
        (_, _, Behind::FirstOf(list)) => {
            let known = facts.settings.text(facts.image, list).unwrap_or_default();
            (!known.split(',').any(|one| one.trim() == value)).then(|| {
                format!(
                    "'{value}' is not a registered task assignor. Registered assignors are: [{known}]."
                )
            })
        }
        _ => None,
    }
}

fn check_metrics(wanted: &BTreeMap<String, String>) -> Result<(), Refusal> {
    const SELECTORS: &[&str] = &[
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    ];
    if let Some(value) = wanted.get("interval.ms")
        && !value
            .trim()
            .parse()
            .is_ok_and(|ms| METRICS_INTERVAL_MS.contains(&ms))
    {
        return Err(Refusal::InvalidRequest(format!(
            "Invalid value {value} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        )));
    }
    let matches = wanted.get("match").map(String::as_str).unwrap_or_default();
    let is_pattern = |pattern: &&str| {
        let selector = pattern.split_once('=').map(|(selector, _)| selector.trim());
        selector.is_some_and(|selector| SELECTORS.contains(&selector))
    };
    let mut patterns = crate::metadata::configs::list_elements(matches);
    match patterns.find(|pattern| !is_pattern(pattern)) {
        Some(bad) => Err(Refusal::InvalidConfig(format!(
            "Illegal client matching pattern: {bad}"
        ))),
        None => Ok(()),
    }
}
