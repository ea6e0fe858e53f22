//! The one parser of times that a user types: in the window, on the command line and in start files.
//!
//! Timestamps inside imported files follow other rules, such as a unit that is guessed from a number's size;
//! `klar-files` reads those.

use std::ops::RangeInclusive;

use jiff::civil::{Date, DateTime, Time as TimeOfDay};
use jiff::{Timestamp, Zoned};

use crate::ids::Time;
use crate::typed_amounts::{MILLISECOND_NS, parse_plain_duration_ns};

/// The error message for text that is not a time.
pub const INVALID_TIME: &str =
    "Not a valid time. Use now, 10m, 14:05, 2026-11-22 14:05 or ms since 1970.";

/// The years of a date that is not in ISO 8601 form. The limit keeps `26-11-22` from being read as a date in the first
/// century.
const LENIENT_YEARS: RangeInclusive<i16> = 1970..=9998;

/// Parses a time into milliseconds since the Unix epoch.
///
/// A time without an offset is in the time zone of `now`, and a time of day alone is on the date of `now`. A local time
/// that occurs twice means the earlier one, and one that the clock skips is moved forward by the length of the gap.
///
/// # Errors
/// Returns [`INVALID_TIME`] if the text is in none of the accepted forms.
pub fn parse_time(text: &str, now: &Zoned) -> Result<i64, &'static str> {
    let text = text.trim();
    if let Ok(ms) = text.parse() {
        return Ok(ms);
    }
    if let Some(age_ms) = parse_age_ms(text) {
        // Kafka gives negative timestamps other meanings, such as the log end.
        let ms = now.timestamp().as_millisecond().checked_sub(age_ms);
        return ms.filter(|ms| *ms >= 0).ok_or(INVALID_TIME);
    }
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Ok(timestamp.as_millisecond());
    }
    // klar writes times up to the end of the year 9999, a day later than jiff's timestamps reach.
    if let Some(time) = Time::from_iso(text) {
        return Ok(time.as_ms());
    }
    let local = text.parse().ok().or_else(|| lenient(text, now.date()));
    let timestamp = local.and_then(|local| now.time_zone().to_timestamp(local).ok());
    timestamp.map(Timestamp::as_millisecond).ok_or(INVALID_TIME)
}

/// How far a relative time such as `now`, `10m` or `10 min ago` lies in the past. `None` for any other text.
pub fn parse_age_ms(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_lowercase();
    if text == "now" {
        return Some(0);
    }

    // Both `+10m` and `14:05:00` are valid durations, but neither means one that has passed.
    if text.contains(['+', ':']) {
        return None;
    }
    let age_ns = parse_plain_duration_ns(text.strip_suffix(" ago").unwrap_or(&text))?;
    i64::try_from(age_ns / MILLISECOND_NS).ok()
}

/// Parses a date, a time of day or both, with or without leading zeros.
fn lenient(text: &str, today: Date) -> Option<DateTime> {
    let (date, time) = match text.split_once([' ', 'T']) {
        Some((date, time)) => (lenient_date(date)?, lenient_time_of_day(time.trim())?),
        None if text.contains(':') => (today, lenient_time_of_day(text)?),
        None => (lenient_date(text)?, TimeOfDay::midnight()),
    };
    Some(date.to_datetime(time))
}

fn lenient_date(text: &str) -> Option<Date> {
    let date = Date::strptime("%Y-%m-%d", text).ok();
    date.filter(|date| LENIENT_YEARS.contains(&date.year()))
}

fn lenient_time_of_day(text: &str) -> Option<TimeOfDay> {
    let text = text.replace(',', ".");
    let mut forms = ["%H:%M:%S%.f", "%H:%M"].into_iter();
    forms.find_map(|form| TimeOfDay::strptime(form, &text).ok())
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::*;

    #[test]
    fn every_accepted_form_has_its_value_and_other_text_is_refused() {
        // It is 00:37:05.413 on 22 November in Berlin, and still the day before in UTC.
        const NOW: i64 = 1_795_304_225_413;
        // This is 2026-01-31T12:00:00Z, or 13:00 in Berlin.
        const NOON: i64 = 1_769_860_800_000;
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = Timestamp::from_millisecond(NOW).unwrap().to_zoned(berlin);
        for (text, expected) in [
            // A whole number is milliseconds, even if it looks like a date.
            ("1769860800000", Some(NOON)),
            ("0", Some(0)),
            ("-1", Some(-1)),
            ("20260131", Some(20_260_131)),
            // An offset overrides the local time zone.
            ("2026-01-31T12:00:00Z", Some(NOON)),
            ("2026-01-31T12:00:00.250Z", Some(NOON + 250)),
            ("2026-01-31 12:00z", Some(NOON)),
            ("20260131T120000Z", Some(NOON)),
            ("2026-01-31T07:00:00-05:00", Some(NOON)),
            ("2026-01-31T21:00+09:00[Asia/Tokyo]", Some(NOON)),
            ("1969-12-31T23:59:59.999Z", Some(-1)),
            ("9999-12-31T23:59:59.999Z", Some(253_402_300_799_999)),
            // These are local dates and times.
            ("2026-01-31 13:00", Some(NOON)),
            ("2026-01-31T13", Some(NOON)),
            (" 2026-1-31  13:0 ", Some(NOON)),
            ("2026-11-22 00:37:05.413", Some(NOW)),
            ("2026-11-22T00:37:05,413", Some(NOW)),
            ("2026-01-31", Some(NOON - 13 * 3_600_000)),
            ("2026-1-31", Some(NOON - 13 * 3_600_000)),
            ("2000-02-29", Some(951_778_800_000)),
            ("1970-01-01", Some(-3_600_000)),
            ("1969-12-31", Some(-90_000_000)),
            // The clock skips the first of these (01:30Z) and shows the second twice (00:30Z).
            ("2026-03-29 02:30", Some(1_774_747_800_000)),
            ("2026-10-25 02:30", Some(1_792_888_200_000)),
            // A time of day is on the local date.
            ("00:37:05.413", Some(NOW)),
            ("00:37:05.4", Some(NOW - 13)),
            ("0:37:05,4", Some(NOW - 13)),
            ("00:37:05", Some(NOW - 413)),
            ("00:37", Some(NOW - 5_413)),
            // A duration lies in the past.
            (" Now ", Some(NOW)),
            ("10m", Some(NOW - 600_000)),
            ("10 min ago", Some(NOW - 600_000)),
            ("1h30m", Some(NOW - 5_400_000)),
            ("2 days ago", Some(NOW - 172_800_000)),
            // These are not times.
            ("+10m", None),
            ("-10m ago", None),
            ("10 ago", None),
            ("9999 weeks", None),
            ("1e30s", None),
            ("25:00:00", None),
            ("2001-02-29", None),
            ("26-11-22", None),
            ("24:00", None),
            ("12:60", None),
            ("12:00:00:00", None),
            ("9223372036854775808", None),
            ("noon", None),
            ("yesterday", None),
            ("", None),
        ] {
            let expected = expected.ok_or(INVALID_TIME);
            assert_eq!(parse_time(text, &now), expected, "{text}");
        }
    }
}
