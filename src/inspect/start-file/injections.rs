//! The `[[injection]]` tables of a start file. Their keys are the options of `klar ctl inject`, with underscores.

use klar_base::ids::{BrokerId, PartitionIndex};
use klar_base::typed_amounts::{MILLISECOND_NS, parse_duration_ns};
use klar_inject::resolve_rule;
use klar_model::{
    ClusterSnapshot, InjectedFault, InjectionRule, InjectionSchedule, RequestSelector,
};
use serde::Deserialize;
use toml::Spanned;

use super::format::StartFileError;
use super::values::{OneOrMany, SettingValue};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawInjection {
    error: Option<String>,
    delay: Option<Spanned<SettingValue>>,
    #[serde(default)]
    disconnect: bool,
    #[serde(default)]
    drop_response: bool,
    #[serde(default)]
    no_response: bool,
    preset: Option<String>,
    api: Option<Spanned<OneOrMany>>,
    client: Option<String>,
    topic: Option<String>,
    partition: Option<PartitionIndex>,
    group: Option<String>,
    transactional_id: Option<String>,
    broker: Option<BrokerId>,
    times: Option<u64>,
    nth: Option<u64>,
    probability: Option<f64>,
    #[serde(rename = "for")]
    duration: Option<Spanned<SettingValue>>,
}

/// Parses a duration with its unit, such as `30s` or `1h30m`, as filters do.
///
/// # Errors
/// The text is not a duration of at least a millisecond.
pub fn parse_duration_ms(text: &str) -> Result<u64, &'static str> {
    let ms = parse_duration_ns(text).and_then(|ns| u64::try_from(ns / MILLISECOND_NS).ok());
    ms.filter(|ms| *ms > 0)
        .ok_or("write a duration above 0 with its unit, such as 500ms, 30s, 5m or 2h")
}

/// Parses a number of milliseconds, or a duration with its unit.
///
/// # Errors
/// The text is neither.
pub fn parse_delay_ms(text: &str) -> Result<u64, &'static str> {
    let ms = text.trim().parse().or_else(|_| parse_duration_ms(text));
    ms.map_err(|_| "write whole milliseconds, or a duration such as 2s")
}

fn parse_key(
    key: &str,
    value: Option<Spanned<SettingValue>>,
    parse: fn(&str) -> Result<u64, &'static str>,
) -> Result<Option<u64>, StartFileError> {
    let parsed = value.map(|value| {
        let text = &value.get_ref().0;
        parse(text).map_err(|why| StartFileError {
            span: value.span(),
            message: format!("{key} cannot be {text}: {why}"),
        })
    });
    parsed.transpose()
}

/// An empty list is refused, because a rule without APIs selects all of them.
fn api_names(api: &Spanned<OneOrMany>) -> Result<Vec<String>, StartFileError> {
    match api.get_ref().as_slice() {
        [] => Err(StartFileError {
            span: api.span(),
            message: "api is an empty list: leave it out to select every API".into(),
        }),
        names => Ok(names.to_vec()),
    }
}

/// Checks a table as the cluster would, and returns its rule as it is written.
pub(super) fn validate(table: Spanned<RawInjection>) -> Result<InjectionRule, StartFileError> {
    let span = table.span();
    let raw = table.into_inner();
    let faults = [
        raw.error.map(InjectedFault::Error),
        parse_key("delay", raw.delay, parse_delay_ms)?.map(InjectedFault::DelayMs),
        raw.disconnect.then_some(InjectedFault::Disconnect),
        raw.drop_response.then_some(InjectedFault::DropResponse),
        raw.no_response.then_some(InjectedFault::NoResponse),
        raw.preset.map(InjectedFault::Preset),
    ];
    let mut faults = faults.into_iter().flatten();
    let (Some(fault), None) = (faults.next(), faults.next()) else {
        let message = "an injection needs exactly one of error, delay, disconnect, drop_response, no_response and preset".into();
        return Err(StartFileError { span, message });
    };
    let mut rule = InjectionRule::new(fault);
    rule.selector = RequestSelector {
        apis: raw.api.map_or(Ok(Vec::new()), |api| api_names(&api))?,
        client: raw.client,
        topic: raw.topic,
        partition: raw.partition,
        group: raw.group,
        transactional_id: raw.transactional_id,
        broker: raw.broker,
    };
    rule.schedule = InjectionSchedule {
        times: raw.times,
        nth: raw.nth,
        probability: raw.probability,
        duration_ms: parse_key("for", raw.duration, parse_duration_ms)?,
    };
    match resolve_rule(&rule) {
        Ok(_) => Ok(rule),
        Err(failure) => {
            let message = failure.sentence().trim_end_matches('.').to_owned();
            Err(StartFileError { span, message })
        }
    }
}

/// The rules that the cluster lacks. One that has ended still counts, so that applying a file again changes nothing.
pub fn missing_rules<'a>(
    wanted: &'a [InjectionRule],
    snapshot: &ClusterSnapshot,
) -> Vec<&'a InjectionRule> {
    let mut existing: Vec<_> = snapshot.injections.iter().map(|one| &one.rule).collect();
    let is_missing = |rule: &&InjectionRule| {
        let resolved = resolve_rule(rule).ok();
        let position = existing
            .iter()
            .position(|one| Some(*one) == resolved.as_ref());
        // A file may have the same rule twice, so each existing rule stands for only one table.
        position.map(|at| existing.swap_remove(at)).is_none()
    };
    wanted.iter().filter(is_missing).collect()
}

/// The armed rules as a start file has them, with presets by their names.
pub fn armed_rules(snapshot: &ClusterSnapshot) -> Vec<InjectionRule> {
    let armed = snapshot.injections.iter().filter(|one| one.is_armed);
    let rules = armed.map(|injection| {
        let mut rule = injection.rule.clone();
        if let Some(name) = &injection.preset {
            rule.fault = InjectedFault::Preset(name.clone());
        }
        rule
    });
    rules.collect()
}
