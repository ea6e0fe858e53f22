//! The one parser of durations that a user types: in the window, in filters, on the command line and in start files.
//!
//! Every number needs a unit; callers decide what a bare number means, and which range they allow. Kafka's own settings have
//! Kafka's syntax, which `klar-state` reads.

use jiff::SignedDuration;

/// A unit's size, and its spellings. Their case does not matter.
pub type AmountUnit = (u64, &'static [&'static str]);

pub const MILLISECOND_NS: i128 = 1_000_000;

const TIME_UNITS_NS: &[AmountUnit] = &[
    (1_000, &["us", "µs"]),
    (1_000_000, &["ms", "millis", "millisecond", "milliseconds"]),
    (1_000_000_000, &["s", "sec", "second", "seconds"]),
    (60_000_000_000, &["min", "m", "mins", "minute", "minutes"]),
    (3_600_000_000_000, &["h", "hour", "hours"]),
    (86_400_000_000_000, &["d", "day", "days"]),
    (604_800_000_000_000, &["w", "week", "weeks"]),
];

/// Parses a duration such as `1.5s`, `1h30m`, `7 days`, `1e3ms`, `-5m` or `PT1H`.
pub fn parse_duration_ns(text: &str) -> Option<i128> {
    let text = text.trim();
    match text.parse::<SignedDuration>() {
        Ok(duration) => Some(duration.as_nanos()),
        Err(_) => sum_of_amounts(text, TIME_UNITS_NS).or_else(|| floating_point_ns(text)),
    }
}

/// Like [`parse_duration_ns`], but never negative, and without a decimal comma: `1,000 ms` would be one millisecond.
pub fn parse_plain_duration_ns(text: &str) -> Option<i128> {
    parse_duration_ns(text).filter(|ns| *ns >= 0 && !text.contains(','))
}

/// Adds up amounts such as `1h 30min` or `1.5 GiB`. `None` if the text is malformed or the sum exceeds 128 bits.
pub fn sum_of_amounts(text: &str, units: &[AmountUnit]) -> Option<i128> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut total) = (text, 0_i128);
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
        let scale = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let scaled = digits.checked_mul(unit_size(unit, units)?.into())?;
        // `0.1 GiB` is not a whole number of bytes, so it is rounded down, but never to zero.
        if scaled > 0 && scaled < scale {
            return None;
        }
        total = total.checked_add(scaled / scale)?;
        if after.is_empty() {
            return Some(total);
        }
        rest = after;
    }
}

/// One duration in any of Rust's notations for a float. It is rounded up, so never to zero, and it saturates.
fn floating_point_ns(text: &str) -> Option<i128> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let size = unit_size(&text[number.len()..], TIME_UNITS_NS)?;
    let number = number.parse().ok().filter(|n: &f64| n.is_finite())?;
    Some((number * size as f64).ceil() as i128)
}

fn unit_size(name: &str, units: &[AmountUnit]) -> Option<u64> {
    let is_unit = |spelling: &&str| spelling.eq_ignore_ascii_case(name.trim());
    let found = units.iter().find(|(_, all)| all.iter().any(is_unit));
    found.map(|(size, _)| *size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_has_its_value() {
        for (text, us, is_plain) in [
            ("250µs", 250, true),
            ("+5ms", 5_000, true),
            (".5s", 500_000, true),
            ("5.s", 5_000_000, true),
            ("1e3ms", 1_000_000, true),
            (" 1h30m ", 5_400_000_000, true),
            ("PT1M", 60_000_000, true),
            ("1 Day 12 h", 129_600_000_000, true),
            ("1,5s", 1_500_000, false),
            ("-1s", -1_000_000, false),
        ] {
            assert_eq!(parse_duration_ns(text), Some(us * 1_000), "{text}");
            assert_eq!(parse_plain_duration_ns(text).is_some(), is_plain, "{text}");
        }
        for text in ["", "5", "s", "1h 30", "1.2.3h", "1 month", "infs", "1e999s"] {
            assert_eq!(parse_duration_ns(text), None, "{text}");
        }
    }
}
