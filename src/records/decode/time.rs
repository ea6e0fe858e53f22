//! Dates, times and durations as text and as nanoseconds. The default zone is UTC.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use jiff::SignedDuration;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use klar_base::typed_amounts::parse_duration_ns;
use klar_base::typed_time::{PLAUSIBLE_MS, TimeAssumption, TimeParser, is_bare_number};

pub const MICROSECOND_NANOS: i64 = 1_000;
pub const MILLISECOND_NANOS: i64 = 1_000_000;
pub const SECOND_NANOS: i64 = 1_000_000_000;
pub const DAY_NANOS: i64 = 86_400 * SECOND_NANOS;
/// The years 1 to 9999, which RFC 3339, Protobuf and CEL can all express.
pub const CALENDAR_NANOS: RangeInclusive<i128> =
    -62_135_596_800_000_000_000..=253_402_300_799_999_999_999;

// A civil time, because jiff's instants end before 9999-12-31, which databases use for "never".
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeKind {
    Date,
    TimeOfDay,
    Instant,
    Local,
}

impl TimeKind {
    pub fn label(self) -> &'static str {
        match self {
            TimeKind::Date => "date",
            TimeKind::TimeOfDay => "time",
            TimeKind::Instant => "timestamp",
            TimeKind::Local => "local timestamp",
        }
    }
}

pub fn join_seconds(seconds: i64, nanos: i64) -> i128 {
    i128::from(seconds) * i128::from(SECOND_NANOS) + i128::from(nanos)
}

/// Whole seconds, and the nanoseconds after them.
pub fn split_seconds(nanos: i128) -> (i64, u32) {
    let second = i128::from(SECOND_NANOS);
    let seconds = nanos.div_euclid(second) as i64;
    (seconds, nanos.rem_euclid(second) as u32)
}

/// Appends nothing, or a point and three, six or nine digits.
fn push_fraction(text: &mut String, nanos: u32) {
    if nanos == 0 {
        return;
    }

    // Writing to a string cannot fail.
    let _ = if nanos.is_multiple_of(1_000_000) {
        write!(text, ".{:03}", nanos / 1_000_000)
    } else if nanos.is_multiple_of(1_000) {
        write!(text, ".{:06}", nanos / 1_000)
    } else {
        write!(text, ".{nanos:09}")
    };
}

/// Such as `2026-01-31T12:00:00.250`; `None` outside [`CALENDAR_NANOS`].
pub fn format_local(nanos: i128) -> Option<String> {
    if !CALENDAR_NANOS.contains(&nanos) {
        return None;
    }
    let (seconds, nanos) = split_seconds(nanos);
    let civil = EPOCH.checked_add(SignedDuration::from_secs(seconds)).ok()?;

    let mut text = String::with_capacity("2026-01-31T12:00:00.123456789Z".len());
    write!(text, "{civil}").ok()?;
    push_fraction(&mut text, nanos);
    Some(text)
}

pub fn format_instant(nanos: i128) -> String {
    format_local(nanos).map_or_else(|| nanos.to_string(), |local| local + "Z")
}

/// Parses RFC 3339. A missing time is midnight, and a missing offset is UTC.
pub fn parse_instant(text: &str) -> Option<i128> {
    parse_instant_in(text, None)
}

/// Like [`parse_instant`], where a missing offset is that of the zone.
pub fn parse_instant_in(text: &str, zone: Option<&TimeZone>) -> Option<i128> {
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset();
    if offset.is_none() && pieces.time_zone_annotation().is_some() {
        return None;
    }
    let civil = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    let offset = offset.or_else(|| offset_in(zone?, civil));
    let offset_seconds = offset.map_or(0, |offset| offset.seconds());
    let nanos = civil.duration_since(EPOCH).as_nanos() - join_seconds(offset_seconds.into(), 0);
    CALENDAR_NANOS.contains(&nanos).then_some(nanos)
}

/// Databases write the years 1 and 9999 for "always" and "never". A zone could shift such a time out of the calendar.
pub fn is_placeholder_year(year: i16) -> bool {
    matches!(year, 1 | 9999)
}

/// A repeated time is the earlier one, and a skipped time moves forward.
fn offset_in(zone: &TimeZone, civil: DateTime) -> Option<Offset> {
    if is_placeholder_year(civil.year()) {
        return None;
    }
    Some(match zone.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => offset,
        AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
    })
}

/// The date and time as they are written, whatever their offset.
pub fn parse_civil(text: &str) -> Option<DateTime> {
    let pieces = Pieces::parse(text).ok()?;
    Some(pieces.date().to_datetime(pieces.time().unwrap_or_default()))
}

/// Whether a text that [`parse_instant`] accepts is also RFC 3339, which has seconds and an offset with minutes.
pub fn is_rfc_3339(text: &str) -> bool {
    let Some((civil, rest)) = text.as_bytes().split_first_chunk::<19>() else {
        return false;
    };
    let has_separators = [civil[4], civil[7], civil[10], civil[13], civil[16]] == *b"--T::";
    has_separators
        && !rest.starts_with(b",")
        && matches!(rest, [.., b'Z'] | [.., b'+' | b'-', _, _, b':', _, _])
}

/// Parses a time in a filter, which keeps the nanoseconds of RFC 3339. A filter has no clock, and cannot explain what
/// it assumed, so it refuses relative times, years of two digits and numbers that are unlikely times.
pub fn parse_filter_time(text: &str) -> Option<i128> {
    parse_instant(text).or_else(|| {
        let time = TimeParser::in_zone(TimeZone::UTC).parse(text).ok()?;
        let is_doubtful = time.assumption == Some(TimeAssumption::TwoDigitYear)
            || (is_bare_number(text.trim()) && !PLAUSIBLE_MS.contains(&time.ms));
        let nanos = i128::from(time.ms) * i128::from(MILLISECOND_NANOS);
        (!is_doubtful && CALENDAR_NANOS.contains(&nanos)).then_some(nanos)
    })
}

pub fn parse_time_of_day(text: &str) -> Option<i128> {
    let time: Time = text.parse().ok()?;
    Some(time.duration_since(Time::midnight()).as_nanos())
}

/// Avro's libraries cut a fraction of a second to fit their unit. A date with a time of day is a mistake, though.
pub fn is_fraction_of_second(unit_nanos: i64) -> bool {
    unit_nanos < SECOND_NANOS
}

/// A written time without the digits that are finer than the unit; `None` if that loses nothing.
pub fn cut_fraction(text: &str, unit_nanos: i64) -> Option<String> {
    let (whole, rest) = text.split_once(['.', ','])?;
    let (digits, zone) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    let places = (SECOND_NANOS / unit_nanos).checked_ilog10()?;
    let (kept, finer) = digits.split_at_checked(places as usize)?;

    let loses_digits = finer.bytes().any(|digit| digit != b'0');
    loses_digits.then(|| format!("{whole}.{kept}{zone}"))
}

/// Protobuf's JSON form of a duration, such as `1.500s`.
pub fn format_duration(nanos: i128) -> String {
    let (seconds, fraction_nanos) = split_seconds(nanos.abs());
    let sign = if nanos < 0 { "-" } else { "" };
    let mut text = format!("{sign}{seconds}");
    push_fraction(&mut text, fraction_nanos);
    text + "s"
}

/// Parses durations such as `1.5s` and `1h30m`, whose seconds fit into 64 bits.
pub fn parse_duration(text: &str) -> Option<i128> {
    parse_duration_ns(text).filter(|nanos| i64::try_from(nanos / i128::from(SECOND_NANOS)).is_ok())
}

/// A date or time without a zone; `None` if no calendar or clock has it.
pub fn format_time(kind: TimeKind, count: i64, unit_nanos: i64) -> Option<String> {
    const DATE_LEN: usize = "2026-01-31".len();
    let nanos = i128::from(count) * i128::from(unit_nanos);
    let is_within_day = (0..DAY_NANOS.into()).contains(&nanos);
    let local = format_local(nanos)?;
    match kind {
        TimeKind::Date => Some(local[..DATE_LEN].to_owned()),
        TimeKind::TimeOfDay => is_within_day.then(|| local[DATE_LEN + 1..].to_owned()),
        TimeKind::Instant | TimeKind::Local => Some(local),
    }
}
