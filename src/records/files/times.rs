//! Dates and times as people, spreadsheets and programs write them.

use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};
use klar_base::ids::Time;
use klar_model::DateOrder;

use super::RecordFormatError;

const USE_ISO_HINT: &str = "write it as 2026-01-31T12:00:00Z";
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];
/// Numbers below this one, which as seconds since 1970 is a day in 1973, are milliseconds.
const MIN_EPOCH_SECONDS: u64 = 100_000_000;
/// The years 1980 to 2099, in milliseconds since 1970. A number outside them is more likely a year, a duration or a
/// date such as 202401311200 than a time since 1970.
const PLAUSIBLE_MS: std::ops::Range<i64> = 315_532_800_000..4_102_444_800_000;
/// Longer text is not parsed as a time.
const MAX_TIME_BYTES: usize = 64;

/// Parses dates and times, with settings that resolve ambiguous ones.
#[derive(Debug, Clone)]
pub struct DateParser {
    pub order: Option<DateOrder>,
    pub zone: TimeZone,
    /// Whole numbers are milliseconds, as Kafka has them. Otherwise their size decides the unit.
    pub counts_ms: bool,
}

/// The components of a date and time, as written.
#[derive(Debug, Clone, Default, PartialEq)]
struct ParsedDateTime {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// The first two numbers of 01/02/2024: either can be the month.
    ambiguous_pair: Option<(i8, i8)>,
    /// Hour, minute, second, nanosecond.
    time_of_day: Option<(i8, i8, i8, i32)>,
    is_afternoon: Option<bool>,
    offset: Option<Offset>,
}

impl DateParser {
    /// `zone` is a name such as `Europe/Berlin`.
    pub fn new(
        order: Option<DateOrder>,
        zone: Option<&str>,
    ) -> Result<DateParser, RecordFormatError> {
        let zone = match zone {
            None | Some("UTC") => TimeZone::UTC,
            Some(name) => TimeZone::get(name).map_err(|_| {
                let remedy = "use a name such as Europe/Berlin or UTC";
                RecordFormatError::new(name, "is not a time zone", remedy)
            })?,
        };
        Ok(DateParser {
            order,
            zone,
            counts_ms: false,
        })
    }

    /// Milliseconds since the Unix epoch.
    pub fn parse(&self, text: &str) -> Result<i64, RecordFormatError> {
        let text = text.trim();
        if let Some(time) = Time::from_iso(text) {
            return Ok(time.as_ms());
        }
        let ms = text.strip_prefix("ms ").or(self.counts_ms.then_some(text));
        if let Some(ms) = ms.and_then(|ms| ms.parse().ok()) {
            return Ok(ms);
        }
        if is_number(text) {
            return since_epoch(text);
        }
        let Some(parsed) = parse_components(text) else {
            return Err(RecordFormatError::new(text, "is not a time", USE_ISO_HINT));
        };
        self.to_timestamp_ms(text, &parsed)
    }

    /// Whether the text is a number that would become an implausible time, such as `2019` as a time in 1970.
    pub fn is_implausible(&self, text: &str) -> bool {
        is_number(text.trim()) && self.parse(text).is_ok_and(|ms| !PLAUSIBLE_MS.contains(&ms))
    }

    /// Whether the text is a plausible time in either date order.
    pub fn is_plausible(&self, text: &str) -> bool {
        if self.is_implausible(text) {
            return false;
        }
        let orders = [DateOrder::DayFirst, DateOrder::MonthFirst].map(|order| DateParser {
            order: Some(order),
            ..self.clone()
        });
        orders.iter().any(|dates| dates.parse(text).is_ok())
    }

    fn to_timestamp_ms(
        &self,
        text: &str,
        parsed: &ParsedDateTime,
    ) -> Result<i64, RecordFormatError> {
        let no_date = || {
            RecordFormatError::new(
                text,
                "names a day or time that does not exist",
                USE_ISO_HINT,
            )
        };
        let (month, day) = match (parsed.ambiguous_pair, self.order) {
            (None, _) => (parsed.month, parsed.day),
            (Some((day, month)), Some(DateOrder::DayFirst)) => (Some(month), Some(day)),
            (Some((month, day)), Some(DateOrder::MonthFirst)) => (Some(month), Some(day)),
            (Some((first, second)), None) if first == second => (Some(first), Some(second)),
            (Some((day, month)), None) if day > 12 => (Some(month), Some(day)),
            (Some((month, day)), None) if day > 12 => (Some(month), Some(day)),
            (Some(_), None) => return Err(ambiguous(text)),
        };
        let (Some(year), Some(month), Some(day)) = (parsed.year, month, day) else {
            return Err(RecordFormatError::new(
                text,
                "is not a complete date",
                USE_ISO_HINT,
            ));
        };
        let (mut hour, minute, second, nanos) = parsed.time_of_day.unwrap_or_default();
        if let Some(is_afternoon) = parsed.is_afternoon {
            if !(1..=12).contains(&hour) {
                return Err(no_date());
            }
            hour = hour % 12 + if is_afternoon { 12 } else { 0 };
        }
        let local = DateTime::new(year, month, day, hour, minute, second, nanos);
        let moment = local.and_then(|local| match parsed.offset {
            Some(offset) => offset.to_timestamp(local),
            None => self.zone.to_timestamp(local),
        });
        moment.map(|m| m.as_millisecond()).map_err(|_| no_date())
    }
}

/// Whether text is a number, and not a date such as `20261223`.
fn is_number(text: &str) -> bool {
    let number = text.strip_prefix('-').unwrap_or(text);
    number.starts_with(|c: char| c.is_ascii_digit())
        && number.chars().all(|c| c.is_ascii_digit() || c == '.')
        && number.matches('.').count() < 2
        && compact_date(text).is_none()
}

fn ambiguous(text: &str) -> RecordFormatError {
    let why = "can be read with the day first or with the month first";
    RecordFormatError::new(text, why, "choose the date order")
}

/// Detects whether day or month comes first in dates such as 23/12/2026, from all dates of a sample. Returns `None` if
/// there are no such dates.
///
/// Fails if the dates are ambiguous or contradict each other. The error's line is the date's index among them.
pub fn find_order<'a>(
    texts: impl Iterator<Item = &'a str>,
) -> Result<Option<DateOrder>, RecordFormatError> {
    let (mut found, mut open) = (None, None);
    for (at, text) in (0..).zip(texts) {
        let Some((first, second)) =
            parse_components(text.trim()).and_then(|parsed| parsed.ambiguous_pair)
        else {
            continue;
        };
        let order = match (first > 12, second > 12) {
            (true, _) => DateOrder::DayFirst,
            (_, true) => DateOrder::MonthFirst,
            _ => {
                open = open.or((first != second).then(|| ambiguous(text).at(at)));
                continue;
            }
        };
        if found.is_some_and(|found| found != order) {
            let why = "orders day and month differently from the earlier rows";
            return Err(RecordFormatError::new(text, why, USE_ISO_HINT).at(at));
        }
        found = Some(order);
    }
    match (found, open) {
        (None, Some(open)) => Err(open),
        (found, _) => Ok(found),
    }
}

/// Whether text is a date without a time of day.
pub fn is_date_only(text: &str) -> bool {
    let parsed = parse_components(text.trim());
    parsed.is_some_and(|parsed| parsed.year.is_some() && parsed.time_of_day.is_none())
}

/// Whether text is a time of day without a date.
pub fn is_time_only(text: &str) -> bool {
    let parsed = parse_components(text.trim());
    parsed.is_some_and(|parsed| parsed.year.is_none() && parsed.time_of_day.is_some())
}

/// Seconds, milliseconds, microseconds or nanoseconds since 1970: their number of digits tells them apart.
fn since_epoch(text: &str) -> Result<i64, RecordFormatError> {
    let no_time = || RecordFormatError::new(text, "is not a time", USE_ISO_HINT);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let number: i64 = whole.parse().map_err(|_| no_time())?;
    match number.unsigned_abs() {
        20_000..80_000 => {
            let why = "is not a time, but may be a spreadsheet date serial number";
            let remedy = "format the column as a date there, and save the file again";
            Err(RecordFormatError::new(text, why, remedy))
        }
        0..MIN_EPOCH_SECONDS if fraction.is_empty() => Ok(number),
        0..MIN_EPOCH_SECONDS => Err(no_time()),
        MIN_EPOCH_SECONDS..100_000_000_000 => {
            let ms: i64 = format!("{fraction:0<3}")[..3].parse().unwrap_or_default();
            Ok(number * 1000 + if number < 0 { -ms } else { ms })
        }
        100_000_000_000..100_000_000_000_000 => Ok(number),
        100_000_000_000_000..100_000_000_000_000_000 => Ok(number.div_euclid(1000)),
        _ => Ok(number.div_euclid(1_000_000)),
    }
}

fn parse_components(text: &str) -> Option<ParsedDateTime> {
    if text.len() > MAX_TIME_BYTES || !text.contains(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let mut parsed = ParsedDateTime::default();
    // `2026-12-23T14:05+01:00[Europe/Berlin]`: the offset suffices.
    let (text, zone) = match text
        .strip_suffix(']')
        .and_then(|text| text.rsplit_once('['))
    {
        Some((text, _)) => (text, true),
        None => (text, false),
    };
    for word in words(text) {
        parsed.add_word(&word)?;
    }
    let is_enough = parsed.year.is_some() || parsed.time_of_day.is_some();
    (is_enough && (!zone || parsed.offset.is_some())).then_some(parsed)
}

/// Splits a date and time into lower-case words. A `T` between digits also separates words.
fn words(text: &str) -> Vec<String> {
    let characters: Vec<char> = text.to_lowercase().chars().collect();
    let mut words = vec![String::new()];
    for (at, character) in characters.iter().enumerate() {
        let is_digit = |at: Option<usize>| {
            let character = at.and_then(|at| characters.get(at));
            character.is_some_and(char::is_ascii_digit)
        };
        let (after_digit, before_digit) = (is_digit(at.checked_sub(1)), is_digit(Some(at + 1)));
        match character {
            c if c.is_whitespace() => words.push(String::new()),
            't' if after_digit && before_digit => words.push(String::new()),
            ',' if !before_digit => words.push(String::new()),
            '\u{2212}' => words.last_mut().into_iter().for_each(|word| word.push('-')),
            c => words.last_mut().into_iter().for_each(|word| word.push(*c)),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

fn digits<T: std::str::FromStr>(text: &str, max_len: usize) -> Option<T> {
    let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    (is_plain && text.len() <= max_len).then(|| text.parse().ok())?
}

fn lookup_name(word: &str, names: &[&str]) -> Option<i8> {
    let word = word.trim_end_matches('.');
    let found = names
        .iter()
        .position(|name| word.len() > 2 && name.starts_with(word));
    found
        .or((word == "sept").then_some(8))
        .map(|at| at as i8 + 1)
}

/// `20261223`
fn compact_date(text: &str) -> Option<(i16, i8, i8)> {
    if text.len() != 8 || !text.is_ascii() {
        return None;
    }
    let (year, month, day) = (
        digits(&text[..4], 4)?,
        digits(&text[4..6], 2)?,
        digits(&text[6..], 2)?,
    );
    let is_date =
        (1900..2100).contains(&year) && (1..13).contains(&month) && (1..32).contains(&day);
    is_date.then_some((year, month, day))
}

impl ParsedDateTime {
    fn add_word(&mut self, word: &str) -> Option<()> {
        let has_date = self.year.is_some();
        if word.starts_with(['+', '-']) {
            return self.take_offset(word);
        }
        // As web servers log it: `23/Dec/2026:14:05:06`.
        if let Some((date, clock)) = word.split_once(':').filter(|(date, _)| date.contains('/')) {
            self.take_date(date)?;
            return self.take_clock(clock);
        }
        if word.contains(':') {
            return self.take_clock(word);
        }
        match word {
            "z" | "utc" | "gmt" => return self.take_offset("+00"),
            "am" | "a.m." => return self.take_meridiem(false),
            "pm" | "p.m." => return self.take_meridiem(true),
            _ => {}
        }
        if lookup_name(word, &WEEKDAYS).is_some() {
            return Some(());
        }
        if let Some(month) = lookup_name(word, &MONTHS) {
            return self.month.replace(month).is_none().then_some(());
        }
        if let Some((year, month, day)) = compact_date(word).filter(|_| !has_date) {
            (self.year, self.month, self.day) = (Some(year), Some(month), Some(day));
            return Some(());
        }
        // `20261223T140506Z`
        if let Some(clock) = word.strip_suffix('z').filter(|_| has_date) {
            self.add_word(clock)?;
            return self.take_offset("+00");
        }
        let number = word.trim_end_matches(['s', 't', 'n', 'd', 'r', 'h', '.']);
        match number.len() {
            // `20261223T140506`
            4 | 6 if has_date && self.time_of_day.is_none() => {
                let number = format!("{number:0<6}");
                let parts = [&number[..2], &number[2..4], &number[4..]].map(|part| digits(part, 2));
                let [Some(hour), Some(minute), Some(second)] = parts else {
                    return None;
                };
                self.time_of_day = Some((hour, minute, second, 0));
            }
            4 if number == word => self.year = Some(digits(word, 4)?),
            1 | 2 if self.day.is_none() => self.day = Some(digits(number, 2)?),
            _ => return self.take_date(word),
        }
        Some(())
    }

    fn take_meridiem(&mut self, is_afternoon: bool) -> Option<()> {
        self.time_of_day?;
        self.is_afternoon
            .replace(is_afternoon)
            .is_none()
            .then_some(())
    }

    fn take_offset(&mut self, word: &str) -> Option<()> {
        self.time_of_day?;
        let number = word[1..].replace(':', "");
        let (hours, minutes) = match number.len() {
            2 => (digits::<i32>(&number, 2)?, 0),
            4 => (digits(&number[..2], 2)?, digits(&number[2..], 2)?),
            _ => return None,
        };
        let seconds = (hours * 60 + minutes) * 60;
        let seconds = if word.starts_with('-') {
            -seconds
        } else {
            seconds
        };
        let offset = Offset::from_seconds(seconds).ok()?;
        self.offset.replace(offset).is_none().then_some(())
    }

    /// `14:05`, `14:05:06.789+01:00`, `2:05pm`
    fn take_clock(&mut self, word: &str) -> Option<()> {
        let is_clock = |c: char| c.is_ascii_digit() || c == ':' || c == '.' || c == ',';
        let end = word.find(|c| !is_clock(c)).unwrap_or(word.len());
        let (clock, rest) = word.split_at(end);
        let mut parts = clock.split(':');
        let (hour, minute) = (digits(parts.next()?, 2)?, digits(parts.next()?, 2)?);
        let (mut second, mut nanos) = (0, 0);
        if let Some(seconds) = parts.next() {
            let (whole, fraction) = seconds.split_once(['.', ',']).unwrap_or((seconds, "0"));
            second = digits(whole, 2)?;
            nanos = digits(&format!("{fraction:0<9}"), 9)?;
        }
        if parts.next().is_some()
            || self
                .time_of_day
                .replace((hour, minute, second, nanos))
                .is_some()
        {
            return None;
        }
        match rest {
            "" => Some(()),
            "am" => self.take_meridiem(false),
            "pm" => self.take_meridiem(true),
            "z" => self.take_offset("+00"),
            rest => self
                .take_offset(rest)
                .filter(|()| rest.starts_with(['+', '-'])),
        }
    }

    /// `2026-12-23`, `23.12.2026`, `12/23/2026`, `23-Dec-26`
    fn take_date(&mut self, word: &str) -> Option<()> {
        let separator = word.chars().find(|c| "-/.".contains(*c))?;
        let parts: Vec<&str> = word.split(separator).collect();
        let [first, second, third] = parts.try_into().ok()?;
        if self.year.is_some() || self.day.is_some() || self.month.is_some() {
            return None;
        }
        if first.len() == 4 {
            self.year = Some(digits(first, 4)?);
            self.month = Some(lookup_name(second, &MONTHS).or_else(|| digits(second, 2))?);
            self.day = Some(digits(third, 2)?);
            return Some(());
        }
        let short = |year: i16| year + if year < 69 { 2000 } else { 1900 };
        let month = lookup_name(second, &MONTHS);
        self.year = Some(match third.len() {
            4 => digits(third, 4)?,
            // 23-12-26 may begin with the year.
            2 if month.is_some() || separator != '-' => short(digits(third, 2)?),
            _ => return None,
        });
        match (month, separator) {
            (Some(_), _) => (self.month, self.day) = (month, Some(digits(first, 2)?)),
            // Where dates have points, the day comes first.
            (None, '.') => {
                (self.month, self.day) = (Some(digits(second, 2)?), Some(digits(first, 2)?))
            }
            _ => self.ambiguous_pair = Some((digits(first, 2)?, digits(second, 2)?)),
        }
        Some(())
    }
}
