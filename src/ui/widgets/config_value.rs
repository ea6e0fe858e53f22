//! A setting's value as the user enters it: with a unit, as `forever`, or as one of its choices.
//!
//! Ranges are not checked here, because they differ between the versions of Kafka that a remote cluster may run.

use klar_base::typed_amounts::{
    AmountUnit, MILLISECOND_NS, parse_plain_duration_ns, sum_of_amounts,
};
use klar_model::configs::{ConfigConstraint, ConfigType, topic_config_def};
use klar_query::format;
use klar_query::share_groups::setting_choices;

/// The units in which klar shows milliseconds.
const TIME_UNITS: &[AmountUnit] = &[
    (1, &["ms"]),
    (1_000, &["s"]),
    (60_000, &["min"]),
    (3_600_000, &["h"]),
    (86_400_000, &["d"]),
];
/// The first spelling of each is the one that klar shows.
const SIZE_UNITS: &[AmountUnit] = &[
    (1, &["B", "byte", "bytes"]),
    (1 << 10, &["KiB", "K"]),
    (1 << 20, &["MiB", "M"]),
    (1 << 30, &["GiB", "G"]),
    (1 << 40, &["TiB", "T"]),
    (1_000, &["kB"]),
    (1_000_000, &["MB"]),
    (1_000_000_000, &["GB"]),
    (1_000_000_000_000, &["TB"]),
];
/// klar shows values only in this many units of each table: no decimal sizes.
const SHOWN_UNITS: usize = 5;

const NO_LIMIT_WORDS: [&str; 3] = ["forever", "unlimited", "infinite"];

fn units(name: &str) -> &'static [AmountUnit] {
    match name.rsplit('.').next() {
        Some("ms") => TIME_UNITS,
        Some("bytes") => SIZE_UNITS,
        _ => &[],
    }
}

/// The value that removes this setting's limit, and the word for it.
fn no_limit(name: &str) -> Option<(i64, &'static str)> {
    match name {
        "retention.ms" | "local.retention.ms" => Some((-1, "forever")),
        "retention.bytes" | "local.retention.bytes" => Some((-1, "unlimited")),
        "flush.messages"
        | "flush.ms"
        | "max.compaction.lag.ms"
        | "message.timestamp.after.max.ms"
        | "message.timestamp.before.max.ms" => Some((i64::MAX, "unlimited")),
        _ => None,
    }
}

/// The word for a value that means "no limit".
pub fn no_limit_word(name: &str, value: &str) -> Option<&'static str> {
    let (number, word) = no_limit(name)?;
    (value.parse() == Ok(number)).then_some(word)
}

/// A value in readable units, or the word for "no limit". `None` if it reads well as it is.
pub fn readable_value(name: &str, value: &str) -> Option<String> {
    let word = no_limit_word(name, value).map(str::to_owned);
    word.or_else(|| format::humanized_config_value(name, value))
}

/// The values that a setting can have; empty if it takes a number or free text.
pub fn config_choices(name: &str) -> Vec<String> {
    let owned = |all: &[&str]| -> Vec<String> { all.iter().map(|one| (*one).to_owned()).collect() };
    let Some(config) = topic_config_def(name) else {
        return owned(setting_choices(name));
    };
    match (config.kind, config.allowed) {
        (ConfigType::Boolean, _) => owned(&["true", "false"]),
        (_, ConfigConstraint::OneOf(all)) => owned(all),
        (_, ConfigConstraint::Subset(all)) => [owned(all), vec![all.join(",")]].concat(),
        _ => Vec::new(),
    }
}

/// Examples of what can be entered for a setting that takes units.
pub fn unit_examples(name: &str) -> Option<String> {
    let examples = match name.rsplit('.').next()? {
        "ms" => "500 ms, 1h, 7 days",
        "bytes" => "512 KiB, 2 GiB",
        _ => return None,
    };
    Some(match no_limit(name) {
        Some((_, word)) => format!("{examples}, {word}"),
        None => examples.to_owned(),
    })
}

/// A value as it is offered for editing: in the largest unit that keeps it exact.
pub fn editable_text(name: &str, value: &str) -> String {
    let in_unit = || {
        let number = value.parse::<u64>().ok().filter(|number| *number > 0)?;
        let mut larger = units(name).iter().take(SHOWN_UNITS).skip(1).rev();
        let (size, spellings) = larger.find(|(size, _)| number.is_multiple_of(*size))?;
        Some(format!("{} {}", number / size, spellings.first()?))
    };
    let word = no_limit_word(name, value).map(str::to_owned);
    word.or_else(in_unit).unwrap_or_else(|| value.to_owned())
}

/// The value to send to the broker for what was entered.
pub fn value_to_send(name: &str, typed: &str) -> Result<String, String> {
    let typed = typed.trim();
    let mut words = NO_LIMIT_WORDS.iter();
    if let Some((number, _)) = no_limit(name)
        && words.any(|word| word.eq_ignore_ascii_case(typed))
    {
        return Ok(number.to_string());
    }
    let Some(examples) = unit_examples(name).filter(|_| typed.parse::<i64>().is_err()) else {
        return Ok(typed.to_owned());
    };
    let total = if name.ends_with(".ms") {
        // Less than a millisecond must not become 0.
        let ns = parse_plain_duration_ns(typed).filter(|ns| !(1..MILLISECOND_NS).contains(ns));
        ns.map(|ns| ns / MILLISECOND_NS)
    } else {
        sum_of_amounts(typed, units(name))
    };
    match total.and_then(|total| i64::try_from(total).ok()) {
        Some(total) => Ok(total.to_string()),
        None => Err(format!(
            "{name} takes a whole number, or a value such as {examples}."
        )),
    }
}
