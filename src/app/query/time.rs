//! Times as people type them.

use jiff::civil::{Date, Time};

use crate::format::{civil, from_civil};

/// First and last year of a date that is read.
const YEARS: std::ops::RangeInclusive<i16> = 1970..=9998;
/// Digits from which on a number is milliseconds since 1970, and not a year.
const LEAST_DIGITS: usize = 9;

/// Milliseconds since 1970 from a time of day (today's), a date, both, or the number itself.
pub fn parse_time(text: &str, now_ms: i64) -> Option<i64> {
    let text = text.trim();
    if text.len() >= LEAST_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok();
    }
    let (date, time) = match text.split_once([' ', 'T']) {
        Some((date, time)) => (parse_date(date)?, parse_time_of_day(time.trim())?),
        None if text.contains(':') => (civil(now_ms)?.date(), parse_time_of_day(text)?),
        None => (parse_date(text)?, Time::midnight()),
    };
    Some(from_civil(date.to_datetime(time)))
}

/// `2026-11-22`.
fn parse_date(text: &str) -> Option<Date> {
    let date = Date::strptime("%Y-%m-%d", text).ok();
    date.filter(|date| YEARS.contains(&date.year()))
}

/// `14:05`, `14:05:30` or `14:05:30.250`.
fn parse_time_of_day(text: &str) -> Option<Time> {
    let text = text.replace(',', ".");
    let forms = ["%H:%M:%S%.f", "%H:%M"].into_iter();
    forms
        .filter_map(|form| Time::strptime(form, &text).ok())
        .next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_every_form_the_window_writes() {
        let now = 1_795_307_825_413;
        for (text, expected) in [
            ("2026-11-22 00:37:05.413", Some(now)),
            ("2026-11-22T00:37:05.413", Some(now)),
            ("00:37:05.413", Some(now)),
            ("00:37:05", Some(now - 413)),
            ("00:37", Some(now - 5_413)),
            ("00:37:05.4", Some(now - 13)),
            ("1795307825413", Some(now)),
            ("1970-01-01", Some(0)),
            ("2000-02-29", Some(951_782_400_000)),
            ("2001-02-29", None),
            ("24:00", None),
            ("12:60", None),
            ("12:00:00:00", None),
            ("yesterday", None),
            ("", None),
        ] {
            assert_eq!(parse_time(text, now), expected, "{text}");
        }
    }
}
