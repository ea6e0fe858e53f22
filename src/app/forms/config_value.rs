//! A setting's value as the user enters it: with a unit, as `forever`, or as one of its choices.
//!
//! Ranges are not checked here, because they differ between the versions of Kafka that a remote cluster may run.

use klar_state::metadata::configs::{ConfigConstraint, ConfigType, topic_config_def};

use crate::query::share_groups::setting_choices;

/// A unit's size in milliseconds or bytes, and its spellings. The first spelling is the one that klar shows.
type ConfigUnit = (u64, &'static [&'static str]);

const TIME_UNITS: &[ConfigUnit] = &[
    (1, &["ms", "millis", "millisecond", "milliseconds"]),
    (1_000, &["s", "sec", "second", "seconds"]),
    (60_000, &["min", "m", "mins", "minute", "minutes"]),
    (3_600_000, &["h", "hour", "hours"]),
    (86_400_000, &["d", "day", "days"]),
    (604_800_000, &["w", "week", "weeks"]),
];
const SIZE_UNITS: &[ConfigUnit] = &[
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
/// klar shows values only in this many units of each table: no weeks, and no decimal sizes.
const SHOWN_UNITS: usize = 5;

const NO_LIMIT_WORDS: [&str; 3] = ["forever", "unlimited", "infinite"];

fn units(name: &str) -> &'static [ConfigUnit] {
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
    match sum_of_amounts(typed, units(name)) {
        Some(total) => Ok(total.to_string()),
        None => Err(format!(
            "{name} takes a whole number, or a value such as {examples}."
        )),
    }
}

/// Adds up amounts such as `1h 30min` or `1.5 GiB`. `None` if the text is malformed or the sum exceeds 64 bits.
fn sum_of_amounts(text: &str, units: &[ConfigUnit]) -> Option<i64> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut total) = (text, 0_i64);
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let is_unit = |spelling: &&str| spelling.eq_ignore_ascii_case(unit.trim());
        let (size, _) = units.iter().find(|(_, all)| all.iter().any(is_unit))?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
        let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let scaled = digits.checked_mul(u128::from(*size))?;
        // `0.1 GiB` is not a whole number of bytes, so it is rounded down, but never to zero.
        if scaled > 0 && scaled < scale {
            return None;
        }
        total = total.checked_add(i64::try_from(scaled / scale).ok()?)?;
        if after.is_empty() {
            return Some(total);
        }
        rest = after;
    }
}
