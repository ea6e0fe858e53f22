//! Dates and times as people, spreadsheets and programs write them.

use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone};
use klar_base::ids::Time;
use klar_inspect::DateOrder;

use super::Wrong;

const AS_ISO: &str = "write it as 2026-01-31T12:00:00Z";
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
const LEAST_SECONDS: u64 = 100_000_000;
/// The years 1980 to 2099, in milliseconds since 1970. A number outside them is more likely a year, a duration or a date such
/// as 202401311200 than a time since 1970.
const PLAUSIBLE_MS: std::ops::Range<i64> = 315_532_800_000..4_102_444_800_000;
/// Longer text is no moment.
const MOST_BYTES: usize = 64;

/// How moments that leave something open are meant.
#[derive(Debug, Clone)]
pub struct Dates {
    pub order: Option<DateOrder>,
    pub zone: TimeZone,
    /// Whole numbers are milliseconds, as Kafka has them. Otherwise their size decides the unit.
    pub counts_ms: bool,
}

/// A moment as it is written.
#[derive(Debug, Clone, Default, PartialEq)]
struct Written {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// The first two numbers of 01/02/2024: either can be the month.
    open: Option<(i8, i8)>,
    /// Hour, minute, second, nanosecond.
    clock: Option<(i8, i8, i8, i32)>,
    is_afternoon: Option<bool>,
    offset: Option<Offset>,
}

impl Dates {
    /// `zone` is a name such as `Europe/Berlin`.
    pub fn new(order: Option<DateOrder>, zone: Option<&str>) -> Result<Dates, Wrong> {
        let zone = match zone {
            None | Some("UTC") => TimeZone::UTC,
            Some(name) => TimeZone::get(name).map_err(|_| {
                let remedy = "use a name such as Europe/Berlin or UTC";
                Wrong::new(name, "is not a time zone", remedy)
            })?,
        };
        Ok(Dates {
            order,
            zone,
            counts_ms: false,
        })
    }

    /// Milliseconds since the Unix epoch.
    pub fn parse(&self, text: &str) -> Result<i64, Wrong> {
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
        let Some(written) = read(text) else {
            return Err(Wrong::new(text, "is not a time", AS_ISO));
        };
        self.moment(text, &written)
    }

    /// Whether text is a number that would become a time which nobody means, such as `2019` in 1970.
    pub fn is_implausible(&self, text: &str) -> bool {
        is_number(text.trim()) && self.parse(text).is_ok_and(|ms| !PLAUSIBLE_MS.contains(&ms))
    }

    /// Whether text is a plausible moment in one of the two orders.
    pub fn can_be(&self, text: &str) -> bool {
        if self.is_implausible(text) {
            return false;
        }
        let orders = [DateOrder::DayFirst, DateOrder::MonthFirst].map(|order| Dates {
            order: Some(order),
            ..self.clone()
        });
        orders.iter().any(|dates| dates.parse(text).is_ok())
    }

    fn moment(&self, text: &str, written: &Written) -> Result<i64, Wrong> {
        let no_date = || Wrong::new(text, "names a day or time that does not exist", AS_ISO);
        let (month, day) = match (written.open, self.order) {
            (None, _) => (written.month, written.day),
            (Some((day, month)), Some(DateOrder::DayFirst)) => (Some(month), Some(day)),
            (Some((month, day)), Some(DateOrder::MonthFirst)) => (Some(month), Some(day)),
            (Some((first, second)), None) if first == second => (Some(first), Some(second)),
            (Some((day, month)), None) if day > 12 => (Some(month), Some(day)),
            (Some((month, day)), None) if day > 12 => (Some(month), Some(day)),
            (Some(_), None) => return Err(ambiguous(text)),
        };
        let (Some(year), Some(month), Some(day)) = (written.year, month, day) else {
            return Err(Wrong::new(text, "is not a whole date", AS_ISO));
        };
        let (mut hour, minute, second, nanos) = written.clock.unwrap_or_default();
        if let Some(is_afternoon) = written.is_afternoon {
            if !(1..=12).contains(&hour) {
                return Err(no_date());
            }
            hour = hour % 12 + if is_afternoon { 12 } else { 0 };
        }
        let local = DateTime::new(year, month, day, hour, minute, second, nanos);
        let moment = local.and_then(|local| match written.offset {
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

fn ambiguous(text: &str) -> Wrong {
    let why = "can be read with the day first or with the month first";
    Wrong::new(text, why, "choose the date order")
}

/// Which comes first in dates such as 23/12/2026, from all dates of a sample; `None` if there are no such dates.
///
/// `Err`: they leave it open, or contradict each other. It has the date's position among them as its line.
pub fn find_order<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Option<DateOrder>, Wrong> {
    let (mut found, mut open) = (None, None);
    for (at, text) in (0..).zip(texts) {
        let Some((first, second)) = read(text.trim()).and_then(|written| written.open) else {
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
            let why = "has another order of day and month than the rows before";
            return Err(Wrong::new(text, why, AS_ISO).at(at));
        }
        found = Some(order);
    }
    match (found, open) {
        (None, Some(open)) => Err(open),
        (found, _) => Ok(found),
    }
}

/// Whether text is a date without a time of day.
pub fn is_day(text: &str) -> bool {
    let written = read(text.trim());
    written.is_some_and(|written| written.year.is_some() && written.clock.is_none())
}

/// Whether text is a time of day without a date.
pub fn is_clock(text: &str) -> bool {
    let written = read(text.trim());
    written.is_some_and(|written| written.year.is_none() && written.clock.is_some())
}

/// Seconds, milliseconds, microseconds or nanoseconds since 1970: their number of digits tells them apart.
fn since_epoch(text: &str) -> Result<i64, Wrong> {
    let no_time = || Wrong::new(text, "is not a time", AS_ISO);
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let number: i64 = whole.parse().map_err(|_| no_time())?;
    match number.unsigned_abs() {
        20_000..80_000 => {
            let why = "is not a time, but may be the number of a day in a spreadsheet";
            let remedy = "format the column as a date there, and save the file again";
            Err(Wrong::new(text, why, remedy))
        }
        0..LEAST_SECONDS if fraction.is_empty() => Ok(number),
        0..LEAST_SECONDS => Err(no_time()),
        LEAST_SECONDS..100_000_000_000 => {
            let ms: i64 = format!("{fraction:0<3}")[..3].parse().unwrap_or_default();
            Ok(number * 1000 + if number < 0 { -ms } else { ms })
        }
        100_000_000_000..100_000_000_000_000 => Ok(number),
        100_000_000_000_000..100_000_000_000_000_000 => Ok(number.div_euclid(1000)),
        _ => Ok(number.div_euclid(1_000_000)),
    }
}

fn read(text: &str) -> Option<Written> {
    if text.len() > MOST_BYTES || !text.contains(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let mut written = Written::default();
    // `2026-12-23T14:05+01:00[Europe/Berlin]`: the offset suffices.
    let (text, zone) = match text
        .strip_suffix(']')
        .and_then(|text| text.rsplit_once('['))
    {
        Some((text, _)) => (text, true),
        None => (text, false),
    };
    for word in words(text) {
        written.take(&word)?;
    }
    let is_enough = written.year.is_some() || written.clock.is_some();
    (is_enough && (!zone || written.offset.is_some())).then_some(written)
}

/// The words of a moment in small letters; the T between date and time parts two.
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

fn digits<T: std::str::FromStr>(text: &str, most: usize) -> Option<T> {
    let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    (is_plain && text.len() <= most).then(|| text.parse().ok())?
}

fn named(word: &str, names: &[&str]) -> Option<i8> {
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

impl Written {
    fn take(&mut self, word: &str) -> Option<()> {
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
            "am" | "a.m." => return self.take_half(false),
            "pm" | "p.m." => return self.take_half(true),
            _ => {}
        }
        if named(word, &WEEKDAYS).is_some() {
            return Some(());
        }
        if let Some(month) = named(word, &MONTHS) {
            return self.month.replace(month).is_none().then_some(());
        }
        if let Some((year, month, day)) = compact_date(word).filter(|_| !has_date) {
            (self.year, self.month, self.day) = (Some(year), Some(month), Some(day));
            return Some(());
        }
        // `20261223T140506Z`
        if let Some(clock) = word.strip_suffix('z').filter(|_| has_date) {
            self.take(clock)?;
            return self.take_offset("+00");
        }
        let number = word.trim_end_matches(['s', 't', 'n', 'd', 'r', 'h', '.']);
        match number.len() {
            // `20261223T140506`
            4 | 6 if has_date && self.clock.is_none() => {
                let number = format!("{number:0<6}");
                let parts = [&number[..2], &number[2..4], &number[4..]].map(|part| digits(part, 2));
                let [Some(hour), Some(minute), Some(second)] = parts else {
                    return None;
                };
                self.clock = Some((hour, minute, second, 0));
            }
            4 if number == word => self.year = Some(digits(word, 4)?),
            1 | 2 if self.day.is_none() => self.day = Some(digits(number, 2)?),
            _ => return self.take_date(word),
        }
        Some(())
    }

    fn take_half(&mut self, is_afternoon: bool) -> Option<()> {
        self.clock?;
        self.is_afternoon
            .replace(is_afternoon)
            .is_none()
            .then_some(())
    }

    fn take_offset(&mut self, word: &str) -> Option<()> {
        self.clock?;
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
        if parts.next().is_some() || self.clock.replace((hour, minute, second, nanos)).is_some() {
            return None;
        }
        match rest {
            "" => Some(()),
            "am" => self.take_half(false),
            "pm" => self.take_half(true),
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
            self.month = Some(named(second, &MONTHS).or_else(|| digits(second, 2))?);
            self.day = Some(digits(third, 2)?);
            return Some(());
        }
        let short = |year: i16| year + if year < 69 { 2000 } else { 1900 };
        let month = named(second, &MONTHS);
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
            _ => self.open = Some((digits(first, 2)?, digits(second, 2)?)),
        }
        Some(())
    }
}
