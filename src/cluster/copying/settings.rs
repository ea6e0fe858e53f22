//! How a topic fits the target: its replicas and settings there, and what they would do to the records.
//!
//! The target itself decides which settings it takes, through CreateTopics with `validate_only`.

use klar_client::admin_requests::create_topic;
use klar_client::{Call, CallError, ConfigEntry};
use klar_inspect::amounts::counted;
use klar_inspect::{CopyPlan, Failure, Field, FieldChange, FieldRule, Isolation, TopicForecast};
use klar_wire::messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use klar_wire::messages::metadata::MetadataResponseTopic;
use klar_wire::{ApiKey, ErrorCode};

use super::Job;
use super::journal::Topic;
use super::session::{Session, Settings};
use super::slicing::offsets_in;
use crate::transfers::reading::length;

pub const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";
const MIN_ISR: &str = "min.insync.replicas";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
/// The values under which a topic takes old timestamps as they are.
const KEEPING_TIMESTAMPS: [(&str, &str); 3] = [
    (TIMESTAMP_TYPE, "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.difference.max.ms", "9223372036854775807"),
];
/// Kafka limits this by default, so it is lifted only for records that need it.
const KEEPING_FUTURE: (&str, &str) = ("message.timestamp.after.max.ms", "9223372036854775807");

pub fn number(settings: &Settings, name: &str) -> Option<i64> {
    settings.get(name)?.parse().ok()
}

pub fn is_compacted(settings: &Settings) -> bool {
    settings
        .get(CLEANUP_POLICY)
        .is_some_and(|policy| policy.contains("compact"))
}

fn replicas(topic: &MetadataResponseTopic) -> i16 {
    let first = topic.partitions.first();
    first.map_or(1, |partition| partition.replica_nodes.len() as i16)
}

/// The first rule that makes keys equal or null, or values null: compaction would then remove or refuse records.
pub fn rule_against_compaction(plan: &CopyPlan) -> Option<&FieldRule> {
    plan.rules.iter().find(|rule| match &rule.field {
        Field::Key(_) => rule.change != FieldChange::Pseudonym,
        Field::Value(path) => path.is_empty() && rule.change == FieldChange::Drop,
        Field::Header(_) => false,
    })
}

/// Checks a topic that the target has, and returns its settings. A copy never changes them.
pub async fn of_existing(
    job: &mut Job<'_>,
    topic: &mut Topic,
    target: &MetadataResponseTopic,
    obstacles: &mut Vec<String>,
) -> Result<Settings, Failure> {
    let in_force = job.target.settings(topic.to()).await?;
    let of_source = job.source.settings(topic.from()).await?;
    let held = offsets_in(&job.target.logs(topic.to()).await?);
    let place = format!("{} on {}", topic.to(), job.order.to.name);
    let (plan, forecast) = (&job.order.plan, &mut topic.forecast);
    forecast.replication_factor = replicas(target);
    let warnings = &mut forecast.warnings;
    match (held, plan.append) {
        (0, _) => {}
        (_, true) => warnings.push(format!(
            "It already has up to {}; the copy is appended.",
            counted(held, "record")
        )),
        (_, false) => obstacles.push(occupied(&place)),
    }
    let (has, needs) = (target.partitions.len() as u64, forecast.partitions);
    if has < needs {
        obstacles.push(format!(
            "{place} has {has} of {needs} partitions. Add partitions, or choose another name."
        ));
    } else if has > needs {
        warnings.push(format!(
            "It has {has} partitions on the target, so producers will place keys differently."
        ));
    }
    if in_force
        .get(TIMESTAMP_TYPE)
        .is_some_and(|kind| kind != "CreateTime")
    {
        obstacles.push(format!(
            "{place} would overwrite the timestamps. Set its {TIMESTAMP_TYPE} to CreateTime."
        ));
    }
    if !plan.settings.is_empty() || plan.replication_factor.is_some() {
        warnings.push("It keeps its settings and replicas; yours apply only to new topics.".into());
    }
    warnings.extend(differences(&of_source, &in_force));
    Ok(in_force)
}

fn occupied(place: &str) -> String {
    format!("{place} already has records. Choose another name, or append to it (--append).")
}

/// Differences in the settings that decide which records a topic keeps.
fn differences(source: &Settings, target: &Settings) -> Vec<String> {
    let differs = |name: &str| {
        let (was, is) = (source.get(name)?, target.get(name)?);
        (was != is).then(|| format!("{name} is {is} on the target and {was} on the source."))
    };
    let names = [
        CLEANUP_POLICY,
        RETENTION_MS,
        RETENTION_BYTES,
        MAX_MESSAGE_BYTES,
    ];
    names.into_iter().filter_map(differs).collect()
}

/// Decides how a topic is created, and returns the settings that will be in force.
pub async fn of_new(
    job: &mut Job<'_>,
    topic: &mut Topic,
    source: &MetadataResponseTopic,
    obstacles: &mut Vec<String>,
) -> Result<Settings, Failure> {
    let configs = job.source.configs(topic.from()).await?;
    let (plan, forecast) = (&job.order.plan, &mut topic.forecast);
    if configs.is_none() {
        let warning = "The source does not show its settings, so the target's defaults apply.";
        forecast.warnings.push(warning.into());
    }
    let configs = configs.unwrap_or_default();
    choose_replicas(job, forecast, replicas(source)).await?;
    let mut in_force = match validate(&mut job.target, forecast, &plan.settings).await? {
        Ok((_, defaults)) => defaults,
        Err(why) => {
            let (target, name) = (&job.order.to.name, &forecast.topic.to);
            obstacles.push(format!("{target} refuses to create {name}: {why}."));
            return Ok(Settings::new());
        }
    };
    let wanted = carried(plan, &configs, &in_force, forecast);
    forecast.settings = plan.settings.clone();
    add_accepted(&mut job.target, forecast, wanted).await?;
    in_force.extend(forecast.settings.clone());
    let unset = configs
        .into_iter()
        .filter(|one| !forecast.settings.contains_key(&one.name));
    let unset = unset
        .filter_map(|one| Some((one.name, one.value?)))
        .collect();
    forecast.warnings.extend(differences(&unset, &in_force));
    let is_ahead = has_future_records(&job.source, &forecast.topic.from, &in_force).await?;
    for (name, keeping) in KEEPING_TIMESTAMPS
        .into_iter()
        .chain(is_ahead.then_some(KEEPING_FUTURE))
    {
        if let Some(value) = in_force.get(name).filter(|value| *value != keeping) {
            let own = forecast.settings.insert(name.into(), keeping.into());
            topic.deferred.push((name.into(), own));
            forecast.warnings.push(format!(
                "{name}={value} takes effect after the copy, so records keep their timestamps."
            ));
        }
    }
    Ok(in_force)
}

async fn has_future_records(
    source: &Session,
    topic: &str,
    in_force: &Settings,
) -> Result<bool, Failure> {
    let limit = number(in_force, KEEPING_FUTURE.0);
    let Some(latest_ms) = limit.and_then(|ms| source.now().as_ms().checked_add(ms)) else {
        return Ok(false);
    };
    let later = source.spans(topic, [Some(latest_ms), None], Isolation::ReadCommitted);
    Ok(offsets_in(&later.await?) > 0)
}

/// The source's factor as far as the target has brokers. A laptop's single replica must not undercut production's default.
async fn choose_replicas(
    job: &mut Job<'_>,
    forecast: &mut TopicForecast,
    of_source: i16,
) -> Result<(), Failure> {
    if let Some(chosen) = job.order.plan.replication_factor {
        forecast.replication_factor = chosen;
        return Ok(());
    }
    forecast.replication_factor = -1;
    let default = validate(&mut job.target, forecast, &Settings::new()).await?;
    let default = default.map_or(1, |(factor, _)| factor);
    let brokers = job.target.brokers.len();
    let factor = of_source.min(brokers as i16).max(default);
    forecast.replication_factor = factor;
    if factor < of_source {
        let brokers = counted(brokers as u64, "broker");
        forecast.warnings.push(format!(
            "The source has {of_source} replicas, but the target has only {brokers}."
        ));
    }
    Ok(())
}

/// The topic's own settings, and those inherited ones without which records would be lost or refused.
fn carried(
    plan: &CopyPlan,
    configs: &[ConfigEntry],
    defaults: &Settings,
    forecast: &mut TopicForecast,
) -> Settings {
    let mut wanted = Settings::new();
    for config in configs {
        let (name, Some(value)) = (config.name.as_str(), &config.value) else {
            continue;
        };
        let is_needed = match name {
            CLEANUP_POLICY => defaults.get(name) != Some(value),
            MAX_MESSAGE_BYTES => number(defaults, name) < value.parse().ok(),
            _ => false,
        };
        if !config.is_default && name.ends_with(".throttled.replicas") {
            forecast.warnings.push(format!(
                "{name} is left out: it names brokers of the source."
            ));
        } else if !config.is_default || is_needed {
            wanted.insert(name.to_owned(), value.clone());
        }
    }
    let factor = forecast.replication_factor;
    let min_isr = number(&wanted, MIN_ISR).or(number(defaults, MIN_ISR));
    if min_isr.is_some_and(|min_isr| min_isr > factor.into())
        && !plan.settings.contains_key(MIN_ISR)
    {
        wanted.insert(MIN_ISR.into(), factor.to_string());
        forecast.warnings.push(format!(
            "{MIN_ISR} is lowered to {factor}, the number of replicas."
        ));
    }
    let compacts = is_compacted(&wanted) || is_compacted(defaults);
    if compacts
        && rule_against_compaction(plan).is_some()
        && !plan.settings.contains_key(CLEANUP_POLICY)
    {
        wanted.insert(CLEANUP_POLICY.into(), "delete".into());
        forecast
            .warnings
            .push("The copy is not compacted, because the rules remove keys or values.".into());
    }
    wanted.retain(|name, _| !plan.settings.contains_key(name));
    wanted
}

/// Adds the wanted settings to the forecast: all at once, or else those that the target takes one by one.
async fn add_accepted(
    target: &mut Session,
    forecast: &mut TopicForecast,
    wanted: Settings,
) -> Result<(), Failure> {
    let mut all = forecast.settings.clone();
    all.extend(wanted.clone());
    if wanted.is_empty() || validate(target, forecast, &all).await?.is_ok() {
        forecast.settings = all;
        return Ok(());
    }
    for (name, value) in wanted {
        forecast.settings.insert(name.clone(), value.clone());
        if let Err(why) = validate(target, forecast, &forecast.settings).await? {
            forecast.settings.remove(&name);
            forecast.warnings.push(format!(
                "{name}={value} is left out. The target says: {why}."
            ));
        }
    }
    Ok(())
}

/// The replication factor and settings that the topic would have, or why the target refuses it.
async fn validate(
    target: &mut Session,
    forecast: &TopicForecast,
    settings: &Settings,
) -> Result<Result<(i16, Settings), String>, Failure> {
    let (partitions, replicas) = (forecast.partitions as i32, forecast.replication_factor);
    let request = CreateTopicsRequest {
        validate_only: true,
        ..create_topic(&forecast.topic.to, partitions, replicas, settings.clone())
    };
    let ask = async |target: &mut Session| {
        let request = request.clone();
        let call = Call::new(ApiKey::CreateTopics, move |w, v| request.encode(w, v));
        let topic = target
            .connection
            .call(call, CreateTopicsResponse::decode)
            .await?
            .topics
            .pop();
        let topic =
            topic.ok_or_else(|| CallError::Malformed("the answer names no topic".into()))?;
        let error = CallError::broker(topic.error_code, topic.error_message);
        let configs = topic.configs.into_iter().flatten();
        let configs = configs.filter_map(|one| Some((one.name, one.value?)));
        match ErrorCode::from_code(topic.error_code) {
            Some(ErrorCode::None) => Ok(Ok((topic.replication_factor, configs.collect()))),
            Some(code) if code.retriable() => Err(error),
            _ => Ok(Err(error.to_string().trim_end_matches('.').to_owned())),
        }
    };
    target.insist(&forecast.topic.to, ask).await
}

/// Records keep their timestamps, so the target's retention may delete them as they arrive.
pub async fn warn_of_retention(
    job: &Job<'_>,
    topic: &mut Topic,
    in_force: &Settings,
) -> Result<(), Failure> {
    let policy = in_force.get(CLEANUP_POLICY);
    if topic.forecast.records == 0 || policy.is_some_and(|policy| !policy.contains("delete")) {
        return Ok(());
    }
    let limit = |name| number(in_force, name).filter(|limit| *limit >= 0);
    if let Some(retention_ms) = limit(RETENTION_MS) {
        let times = [
            Some(job.source.now().as_ms().saturating_sub(retention_ms)),
            None,
        ];
        let kept = job
            .source
            .spans(topic.from(), times, Isolation::ReadCommitted)
            .await?;
        let lanes = topic.lanes.values().zip(kept.values());
        let old = lanes.map(|(lane, kept)| length(lane.span.0, kept.0.min(lane.span.1)));
        let old = old.sum::<u64>().min(topic.forecast.records);
        if old > 0 {
            topic.forecast.warnings.push(format!(
                "The target may delete up to {} on arrival, as older than {RETENTION_MS}={retention_ms}. \
                 With {RETENTION_MS}=-1 it keeps them.",
                counted(old, "record")
            ));
        }
    }
    let forecast = &mut topic.forecast;
    let each = forecast.bytes.unwrap_or(0) / forecast.partitions.max(1);
    if let Some(most) = limit(RETENTION_BYTES).filter(|most| each > most.unsigned_abs()) {
        forecast.warnings.push(format!(
            "The partitions are larger than {RETENTION_BYTES}={most}, so the target may delete their oldest records."
        ));
    }
    Ok(())
}
