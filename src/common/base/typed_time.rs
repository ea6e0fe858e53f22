//! The one parser of points in time: for options, the window's fields, filters, start files and imported files.
//!
//! Text that has two meanings is an error, or its result carries a [`TimeAssumption`] that the caller shows to the user.

mod components;
mod implausible;
#[cfg(test)]
mod tests;

use std::ops::Range;

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Timestamp, Zoned};

pub use self::components::TimeComponents;
use self::components::{WrittenZone, is_compact_date};
pub use self::implausible::ImplausibleTime;
use crate::ids::Time;
use crate::typed_amounts::{MILLISECOND_NS, parse_plain_duration_ns};

/// The error message for text that is not a time.
pub const INVALID_TIME: &str =
    "Not a valid time. Use now, -10m, 14:05, 2026-11-22 14:05 or a number since 1970.";

const SMALL_NUMBER: &str =
    "Not a valid time. Use 09:00, -10m or 2026-11-22, or ms 900 for a time in 1970.";
const FUTURE_CLOCK_TIME: &str =
    "That time is still to come today. Write yesterday or today before it.";

/// The years 1980 to 2099. A number outside them is more likely a year, a duration or a count than a time.
pub const PLAUSIBLE_MS: Range<i64> = 315_532_800_000..4_102_444_800_000;

/// The smallest numbers that are read in each unit. As seconds, milliseconds and nanoseconds they are a day in 1973.
const MIN_EPOCH_SECONDS: u64 = 100_000_000;
const MIN_EPOCH_MS: u64 = 100_000_000_000;
/// The end of the year 9999 is a common way to write "never", so it is still milliseconds.
const MIN_EPOCH_US: u64 = 253_402_300_800_000;
const MIN_EPOCH_NS: u64 = 100_000_000_000_000_000;

/// A duration of more than 30 years, such as `1769857200s`, was probably meant to count from 1970.
const MAX_USUAL_AGE_MS: i64 = 30 * 365 * 86_400_000;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Abbreviations with one usual meaning, and their offsets in hours. `BST`, `CST` and `IST` each have several.
const ZONE_ABBREVIATIONS: &[(i8, &[&str])] = &[
    (-8, &["pst"]),
    (-7, &["pdt", "mst"]),
    (-6, &["mdt"]),
    (-5, &["est"]),
    (-4, &["edt"]),
    (0, &["wet"]),
    (1, &["cet", "west"]),
    (2, &["cest", "eet"]),
    (3, &["eest", "msk"]),
    (8, &["hkt", "sgt"]),
    (9, &["jst", "kst"]),
    (10, &["aest"]),
    (11, &["aedt"]),
    (12, &["nzst"]),
    (13, &["nzdt"]),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeParseError {
    NotATime,
    IncompleteDate,
    NoSuchDate,
    AmbiguousOrder,
    UnknownZone,
}

impl TimeParseError {
    /// The message for a time that the user typed.
    pub fn message(self) -> &'static str {
        match self {
            Self::NotATime => INVALID_TIME,
            Self::IncompleteDate => "The date is incomplete. Write it as 2026-11-22 14:05.",
            Self::NoSuchDate => "That day or time of day does not exist.",
            Self::AmbiguousOrder => "The day or the month could be first. Write it as 2026-11-22.",
            Self::UnknownZone => {
                "The time zone is unknown or ambiguous. Use UTC, +01:00 or Europe/Berlin."
            }
        }
    }
}

/// What the parser decided where the text alone does not say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeAssumption {
    /// A number that is too small for any other unit, and so is a time around 1 January 1970.
    SmallNumber,
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
    /// A number such as `20260131` or `20260131120000`.
    CompactDate,
    StartOfDay,
    TwoDigitYear,
    ZoneOffset,
    /// The clock skips this time when daylight saving time begins.
    SkippedTime,
    /// The clock shows this time twice when daylight saving time ends.
    RepeatedTime,
    /// `1M` is a month in Grafana and Elasticsearch.
    Minutes,
    LongAge,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParsedTime {
    /// Milliseconds since the Unix epoch.
    pub ms: i64,
    /// Whether the same text would mean another time later.
    pub is_relative: bool,
    pub assumption: Option<TimeAssumption>,
}

impl ParsedTime {
    fn fixed(ms: i64, assumption: Option<TimeAssumption>) -> ParsedTime {
        ParsedTime {
            ms,
            is_relative: false,
            assumption,
        }
    }

    /// What was assumed, as the words after "read as": `seconds since 1970: 2026-01-31 12:00:00 +01:00.`
    pub fn explanation(&self, zone: &TimeZone) -> Option<String> {
        use TimeAssumption as Assumed;

        let use_offset = " To choose, add an offset such as +01:00.";
        let (reading, advice) = match self.assumption? {
            Assumed::SmallNumber if !matches!(self.ms, -1 | 0) => (
                "milliseconds since 1970",
                " For a year or a duration, write 2026-01-01 or 10m.",
            ),
            Assumed::SmallNumber | Assumed::Milliseconds => ("milliseconds since 1970", ""),
            Assumed::Seconds => ("seconds since 1970", ""),
            Assumed::Microseconds => ("microseconds since 1970", ""),
            Assumed::Nanoseconds => ("nanoseconds since 1970", ""),
            Assumed::CompactDate => ("a date", ""),
            Assumed::StartOfDay => ("the start of that day", ""),
            Assumed::TwoDigitYear => ("a date that ends with its year", ""),
            Assumed::ZoneOffset => ("a time with a zone", ""),
            Assumed::SkippedTime => ("a later time, because the clock skips it", use_offset),
            Assumed::RepeatedTime => ("the first of two such times on that day", use_offset),
            Assumed::Minutes => ("minutes, not months", ""),
            Assumed::LongAge => ("a duration", " For a time since 1970, leave out the unit."),
        };

        Some(format!("{reading}: {}.{advice}", self.date_in(zone)))
    }

    /// Like [`ParsedTime::explanation`] for a time that was typed as `text`, which may have left the zone open.
    pub fn typed_explanation(&self, text: &str, zone: &TimeZone) -> Option<String> {
        self.explanation(zone).or_else(|| {
            let name = zone.iana_name().unwrap_or("the local zone");
            lacks_zone(text).then(|| format!("a time in {name}: {}.", self.date_in(zone)))
        })
    }

    fn date_in(&self, zone: &TimeZone) -> String {
        match Timestamp::from_millisecond(self.ms) {
            Ok(moment) => {
                let local = moment.to_zoned(zone.clone());
                let date = local.strftime("%Y-%m-%d %H:%M:%S%.f %:z").to_string();
                date.replace("+00:00", "UTC")
            }
            Err(_) => Time::from_ms(self.ms).iso().to_string(),
        }
    }
}

/// Parses times, with the facts that their text leaves out.
#[derive(Debug, Clone)]
pub struct TimeParser {
    /// The zone of a time that names none.
    pub zone: TimeZone,
    /// The order in `01/02/2026`. Without it, such a date is an error.
    pub is_day_first: Option<bool>,
    /// Without it, `10m`, `yesterday` and `14:05` are errors.
    pub now: Option<Timestamp>,
}

/// Parses a time that a user typed at the moment `now`, and in its time zone.
///
/// # Errors
/// Returns the message for the user.
pub fn parse_time(text: &str, now: &Zoned) -> Result<ParsedTime, &'static str> {
    let parser = TimeParser {
        now: Some(now.timestamp()),
        ..TimeParser::in_zone(now.time_zone().clone())
    };
    parser.parse(text).map_err(TimeParseError::message)
}

/// Like [`parse_time`], for a time that selects records or moves a group.
///
/// # Errors
/// It also refuses what would silently select everything or nothing: `0900`, and `23:50` just after midnight.
pub fn parse_position(text: &str, now: &Zoned) -> Result<ParsedTime, &'static str> {
    let time = parse_time(text, now)?;
    let text = text.trim();

    let is_negative_number = time.ms < 0 && is_bare_number(text);
    if is_negative_number || time.assumption == Some(TimeAssumption::SmallNumber) {
        return Err(SMALL_NUMBER);
    }

    let lacks_day = TimeComponents::parse(text).is_ok_and(|written| written.lacks_day());
    if time.is_relative && lacks_day && time.ms > now.timestamp().as_millisecond() {
        return Err(FUTURE_CLOCK_TIME);
    }
    Ok(time)
}

/// Whether text is a bare number, with or without a sign and a fraction.
pub fn is_bare_number(text: &str) -> bool {
    let unsigned = match text.as_bytes() {
        [b'-' | b'+', rest @ ..] => rest,
        all => all,
    };
    let digits = unsigned
        .iter()
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    match &unsigned[digits..] {
        [] => digits > 0,
        [b'.' | b',', fraction @ ..] => digits > 0 && fraction.iter().all(u8::is_ascii_digit),
        _ => false,
    }
}

/// Whether text is a date or a time of day whose meaning depends on a zone that it does not name.
pub fn lacks_zone(text: &str) -> bool {
    let text = text.trim();
    !is_bare_number(text) && TimeComponents::parse(text).is_ok_and(|written| !written.has_zone())
}

impl TimeParser {
    pub fn in_zone(zone: TimeZone) -> TimeParser {
        TimeParser {
            zone,
            is_day_first: None,
            now: None,
        }
    }

    /// # Errors
    /// The text is in none of the accepted forms, or has several meanings.
    pub fn parse(&self, text: &str) -> Result<ParsedTime, TimeParseError> {
        let text = text.trim();
        // `Time::iso` writes this form for a time that has no date.
        if let Some(Ok(ms)) = text.strip_prefix("ms ").map(str::parse) {
            return Ok(ParsedTime::fixed(ms, None));
        }

        if is_compact_date(text) {
            let (date, clock) = text.split_at(8);
            let written = TimeComponents::parse(&format!("{date} {clock:0<6}"))?;
            let ms = self.resolve(&written)?.ms;
            return Ok(ParsedTime::fixed(ms, Some(TimeAssumption::CompactDate)));
        }
        if is_bare_number(text) {
            return since_epoch(text).ok_or(TimeParseError::NotATime);
        }

        match self.now.and_then(|now| relative_to(now, text)) {
            Some(time) => Ok(time),
            None => self.resolve(&TimeComponents::parse(text)?),
        }
    }

    fn resolve(&self, written: &TimeComponents) -> Result<ParsedTime, TimeParseError> {
        let zone = match &written.zone {
            Some(WrittenZone::Known(zone)) => zone,
            Some(WrittenZone::Abbreviation(_)) | None => &self.zone,
        };
        let today = self.now.map(|now| zone.to_datetime(now).date());
        let local = written.to_local(today, self.is_day_first)?;

        let (offset, of_zone) = match &written.zone {
            Some(WrittenZone::Abbreviation(name)) => abbreviated_offset(name, zone, local)?,
            _ => match zone.to_ambiguous_timestamp(local).offset() {
                AmbiguousOffset::Unambiguous { offset } => (offset, None),
                AmbiguousOffset::Gap { before, .. } => (before, Some(TimeAssumption::SkippedTime)),
                AmbiguousOffset::Fold { before, .. } => {
                    (before, Some(TimeAssumption::RepeatedTime))
                }
            },
        };

        // klar writes times up to the end of the year 9999, a day later than jiff's timestamps reach.
        let ns = local.duration_since(EPOCH).as_nanos();
        let ms = (ns - i128::from(offset.seconds()) * 1_000 * MILLISECOND_NS) / MILLISECOND_NS;
        Ok(ParsedTime {
            ms: i64::try_from(ms).map_err(|_| TimeParseError::NoSuchDate)?,
            is_relative: !written.has_year(),
            assumption: of_zone.or(written.assumption()),
        })
    }
}

/// The offset that an abbreviation stands for. What the user's own zone is called at that time comes first.
fn abbreviated_offset(
    name: &str,
    own_zone: &TimeZone,
    local: DateTime,
) -> Result<(Offset, Option<TimeAssumption>), TimeParseError> {
    let candidates = own_zone.to_ambiguous_timestamp(local);
    let moments = [candidates.earlier(), candidates.later()];
    let own = moments.into_iter().flatten().find_map(|moment| {
        let info = own_zone.to_offset_info(moment);
        let is_named = info.abbreviation().eq_ignore_ascii_case(name);
        is_named.then(|| info.offset())
    });

    let mut usual = ZONE_ABBREVIATIONS.iter();
    let usual = usual.find(|(_, names)| names.contains(&name));
    let offset = own.or(usual.map(|(hours, _)| Offset::constant(*hours)));
    let offset = offset.ok_or(TimeParseError::UnknownZone)?;
    Ok((offset, Some(TimeAssumption::ZoneOffset)))
}

/// Seconds, milliseconds, microseconds or nanoseconds since 1970, which their size tells apart.
fn since_epoch(text: &str) -> Option<ParsedTime> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let number: i64 = whole.parse().ok()?;

    let (ms, unit) = match number.unsigned_abs() {
        0..MIN_EPOCH_SECONDS if fraction.is_empty() => (number, TimeAssumption::SmallNumber),
        0..MIN_EPOCH_SECONDS => return None,
        MIN_EPOCH_SECONDS..MIN_EPOCH_MS => {
            let ms: i64 = format!("{fraction:0<3}")[..3].parse().ok()?;
            let ms = number * 1_000 + ms * number.signum();
            (ms, TimeAssumption::Seconds)
        }
        MIN_EPOCH_MS..MIN_EPOCH_US => (number, TimeAssumption::Milliseconds),
        MIN_EPOCH_US..MIN_EPOCH_NS => (number.div_euclid(1_000), TimeAssumption::Microseconds),
        _ => (number.div_euclid(1_000_000), TimeAssumption::Nanoseconds),
    };
    Some(ParsedTime::fixed(ms, Some(unit)))
}

/// Parses `now`, `10m`, `10 min ago`, `-10m`, `now-1h` and `now+1h`.
fn relative_to(now: Timestamp, text: &str) -> Option<ParsedTime> {
    let lower = text.to_lowercase().replace('\u{2212}', "-");
    let (sign, duration) = match lower.strip_prefix("now").map(str::trim_start) {
        Some("") => (0, "0s"),
        Some(rest) if rest.starts_with('+') => (1, &rest[1..]),
        Some(rest) => (-1, rest.strip_prefix('-')?),
        None => {
            let unsigned = lower.strip_prefix('-').or(lower.strip_suffix(" ago"));
            (-1, unsigned.unwrap_or(&lower))
        }
    };

    // Both `+10m` and `14:05:00` are valid durations, but neither means one that has passed.
    if duration.contains(['+', ':']) {
        return None;
    }
    let duration_ms = i64::try_from(parse_plain_duration_ns(duration)? / MILLISECOND_NS).ok()?;
    let ms = now.as_millisecond().checked_add(sign * duration_ms)?;

    let mut units = text.split(|c: char| !c.is_alphabetic());
    let assumption = if duration_ms > MAX_USUAL_AGE_MS {
        Some(TimeAssumption::LongAge)
    } else {
        let is_capital = units.any(|unit| unit == "M") && !text.contains("PT");
        is_capital.then_some(TimeAssumption::Minutes)
    };
    // Kafka gives negative timestamps other meanings, such as the log end.
    (ms >= 0).then_some(ParsedTime {
        ms,
        is_relative: true,
        assumption,
    })
}
