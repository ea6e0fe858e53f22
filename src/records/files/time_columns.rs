//! Times in the columns of a file. [`TimeParser`] reads each of them; this module adds what only a whole column can
//! show, such as the date order and spreadsheet serial numbers, and words the notes and errors.

use std::borrow::Cow;
use std::ops::Range;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use klar_base::typed_time::{
    PLAUSIBLE_MS, ParsedTime, TimeAssumption, TimeComponents, TimeParseError, TimeParser,
    is_bare_number,
};
use klar_model::{CellHabit, DateConvention};
use klar_protocol::records::NO_TIMESTAMP;

use super::{ReadSetting, RecordFormatError, excerpt};

const USE_ISO_HINT: &str = "write it as 2026-01-31T12:00:00Z";

/// What Kafka's console consumer prints for [`NO_TIMESTAMP`].
pub const NO_TIMESTAMP_TEXT: &str = "NO_TIMESTAMP";

/// Seconds since 1970 have more digits before their decimals.
const MAX_AMOUNT_BYTES: usize = 9;
const SERIAL_DIGITS: usize = 5;
const MAX_DATE_BYTES: usize = 96;

/// Day 0 of most workbooks in Excel, LibreOffice and Google Sheets.
const SERIAL_EPOCH_1900: DateTime = DateTime::constant(1899, 12, 30, 0, 0, 0, 0);
/// Day 0 of the others. A file that is saved from a workbook does not say which it has.
const SERIAL_EPOCH_1904: DateTime = DateTime::constant(1904, 1, 1, 0, 0, 0, 0);
/// The serial numbers of the years 1954 to 2119. As milliseconds, they would be the first minutes of 1970.
const SERIAL_DAYS: Range<f64> = 20_000.0..80_000.0;
/// The serial number of 2000-01-01. As Avro's days since 1970, it would be a day in 2070.
const FIRST_RECENT_SERIAL: f64 = 36_526.0;
/// A serial number with fewer decimals is not exact to the millisecond.
const MIN_SERIAL_DECIMALS_FOR_MS: usize = 8;

/// What a bare number in a time column means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NumericTimes {
    /// Its size decides the unit. One that may be a spreadsheet's serial number is an error.
    BySize,
    /// A spreadsheet's count of days.
    Serials,
    /// Milliseconds, as in start files and the dumps of Kafka tools.
    Milliseconds,
}

/// Parses the times of one file.
#[derive(Debug, Clone)]
pub struct DateParser {
    pub order: Option<DateConvention>,
    pub zone: TimeZone,
    pub numbers: NumericTimes,
}

impl DateParser {
    /// The parser of the records in start files.
    pub const EXACT: DateParser = DateParser {
        order: None,
        zone: TimeZone::UTC,
        numbers: NumericTimes::Milliseconds,
    };

    /// `zone` is a name such as `Europe/Berlin`.
    pub fn new(
        order: Option<DateConvention>,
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
            numbers: NumericTimes::BySize,
        })
    }

    /// Milliseconds since the Unix epoch.
    pub fn parse(&self, text: &str) -> Result<i64, RecordFormatError> {
        self.read(text).map(|time| time.ms)
    }

    /// Like [`DateParser::parse`], for the timestamp of a record, which may have none.
    pub fn parse_record_timestamp(&self, text: &str) -> Result<i64, RecordFormatError> {
        if text.trim() == NO_TIMESTAMP_TEXT {
            return Ok(NO_TIMESTAMP);
        }
        self.parse(text)
    }

    fn read(&self, text: &str) -> Result<ParsedTime, RecordFormatError> {
        let text = text.trim();
        let written = match self.numbers {
            NumericTimes::Milliseconds if let Ok(ms) = text.parse() => {
                return Ok(ParsedTime {
                    ms,
                    is_relative: false,
                    assumption: None,
                });
            }
            NumericTimes::Serials => self
                .serial_as_date(text)?
                .map_or(Cow::Borrowed(text), Cow::Owned),
            NumericTimes::BySize if is_serial(text) => {
                let why = "is not a time, but may be a spreadsheet date serial number";
                let remedy = "format the column as a date there, and save the file again";
                return Err(RecordFormatError::new(text, why, remedy));
            }
            _ => Cow::Borrowed(text),
        };

        let parser = TimeParser {
            is_day_first: match self.order {
                Some(DateConvention::DayFirst) => Some(true),
                Some(DateConvention::MonthFirst) => Some(false),
                Some(DateConvention::Since1900 | DateConvention::Since1904) | None => None,
            },
            ..TimeParser::in_zone(self.zone.clone())
        };
        parser.parse(&written).map_err(|why| error_for(text, why))
    }

    /// The local date and time, if the text is a serial number. The time of day may follow it, from a separate column.
    ///
    /// # Errors
    /// The user has not said from when the days count.
    pub fn serial_as_date(&self, text: &str) -> Result<Option<String>, RecordFormatError> {
        let (serial, clock) = text.split_once(' ').unwrap_or((text, ""));
        let Some(days) = serial_days(serial) else {
            return Ok(None);
        };
        let epoch = match self.order {
            Some(DateConvention::Since1900) => SERIAL_EPOCH_1900,
            Some(DateConvention::Since1904) => SERIAL_EPOCH_1904,
            Some(DateConvention::DayFirst | DateConvention::MonthFirst) | None => {
                let why = "counts a spreadsheet's days, usually since 1900 but in some workbooks since 1904";
                let error = RecordFormatError::new(text, why, "choose since-1900 or since-1904");
                return Err(error.settled_by(ReadSetting::DateOrder));
            }
        };

        let decimals = serial.split(['.', ',']).nth(1).map_or(0, str::len);
        let step_ms: f64 = match decimals {
            0..MIN_SERIAL_DECIMALS_FOR_MS => 1_000.0,
            _ => 1.0,
        };
        let ms = (days * 86_400_000.0 / step_ms).round() * step_ms;
        let local = epoch.saturating_add(SignedDuration::from_millis(ms as i64));
        Ok(Some(match clock {
            "" => local.to_string(),
            clock => format!("{} {clock}", local.date()),
        }))
    }

    /// Whether the text is a number that is more likely something else than a time, such as `2019` or an order number
    /// such as `202401311200`.
    pub fn is_implausible(&self, text: &str) -> bool {
        // Every cell of a file comes here, unless its column has shown such a number.
        if text.as_bytes().first().is_some_and(u8::is_ascii_alphabetic) || is_plausible_ms(text) {
            return false;
        }

        let text = text.trim();
        // An amount with decimals is no time at all, and wording that error for each cell of a file would be slow.
        let is_amount =
            !text.ends_with('.') && text.bytes().take(MAX_AMOUNT_BYTES).any(|byte| byte == b'.');
        is_bare_number(text)
            && (!is_amount || self.numbers == NumericTimes::Serials)
            && self.read(text).is_ok_and(|time| match time.assumption {
                Some(TimeAssumption::CompactDate) => text.len() > "20260131".len(),
                _ => !PLAUSIBLE_MS.contains(&time.ms),
            })
    }

    /// Whether the text is a plausible time in either date order.
    pub fn is_plausible(&self, text: &str) -> bool {
        if is_plausible_ms(text) {
            return true;
        }

        let reads = |order| {
            let order = Some(order);
            let dates = DateParser {
                order,
                ..self.clone()
            };
            dates.parse_record_timestamp(text).is_ok()
        };
        !self.is_implausible(text)
            && (reads(DateConvention::DayFirst) || reads(DateConvention::MonthFirst))
    }

    /// Whether the text is a time that needs no assumption.
    pub fn is_exact(&self, text: &str) -> bool {
        self.read(text).is_ok_and(|time| time.assumption.is_none())
    }

    /// A sentence for each kind of assumption that reading these texts needs, with its first example.
    pub fn assumption_notes(&self, texts: &[String]) -> Vec<String> {
        let mut explained = Vec::new();
        let note = |text: &String| {
            let time = self.read(text).ok()?;
            if explained.contains(&time.assumption) {
                return None;
            }

            explained.push(time.assumption);
            let explanation = time.explanation(&self.zone)?;
            Some(format!("`{}` is read as {explanation}", excerpt(text)))
        };
        texts.iter().filter_map(note).collect()
    }

    /// A sentence about the zone in which this text is read, unless it has its own.
    pub fn zone_note(&self, text: &str) -> Option<String> {
        let is_local = match self.numbers {
            NumericTimes::Serials => true,
            _ => components(text).is_some_and(|written| written.has_year() && !written.has_zone()),
        };
        is_local.then(|| match self.zone.iana_name() {
            None | Some("UTC") => "Times without a zone are read as UTC.".to_owned(),
            Some(name) => format!(
                "Times without a zone are read in {name}; where its clock changes, a repeated time \
                 is the earlier one and a skipped time moves forward."
            ),
        })
    }
}

fn error_for(text: &str, error: TimeParseError) -> RecordFormatError {
    let (why, remedy) = match error {
        TimeParseError::NotATime => ("is not a time", USE_ISO_HINT),
        TimeParseError::IncompleteDate => ("is not a complete date", USE_ISO_HINT),
        TimeParseError::NoSuchDate => ("names a day or time that does not exist", USE_ISO_HINT),
        TimeParseError::AmbiguousOrder => (
            "can be read with the day first or with the month first",
            "choose the date order",
        ),
        TimeParseError::UnknownZone => (
            "has an unknown or ambiguous time zone",
            "choose the file's time zone, or write an offset such as +01:00",
        ),
    };
    let setting = match error {
        TimeParseError::AmbiguousOrder => Some(ReadSetting::DateOrder),
        TimeParseError::UnknownZone => Some(ReadSetting::TimeZone),
        _ => None,
    };
    RecordFormatError {
        setting,
        ..RecordFormatError::new(text, why, remedy)
    }
}

/// Whether text is the usual count of milliseconds since 1970. No compact date and no serial number has as many digits.
fn is_plausible_ms(text: &str) -> bool {
    text.len() == "1769860800000".len()
        && !text.starts_with('+')
        && text
            .parse::<i64>()
            .is_ok_and(|ms| PLAUSIBLE_MS.contains(&ms))
}

fn components(text: &str) -> Option<TimeComponents> {
    TimeComponents::parse(text.trim()).ok()
}

fn serial_days(text: &str) -> Option<f64> {
    // Most numbers have too few or too many digits before their decimals.
    let digits = text.trim_start_matches(['+', '0']).bytes();
    if digits.take_while(u8::is_ascii_digit).count() != SERIAL_DIGITS {
        return None;
    }

    let days = is_bare_number(text).then(|| text.replace(',', ".").parse::<f64>().ok())?;
    days.filter(|days| SERIAL_DAYS.contains(days))
}

/// Whether text may be a date as a spreadsheet stores it, such as `46053` or `46053.5`.
pub fn is_serial(text: &str) -> bool {
    serial_days(text.trim()).is_some()
}

/// Whether text is a spreadsheet's date rather than a count of days since 1970.
pub fn is_recent_serial(text: &str) -> bool {
    serial_days(text.trim()).is_some_and(|days| days >= FIRST_RECENT_SERIAL)
}

/// What a date such as 23/12/2026 shows about the order of day and month.
pub fn habit_of(text: &str) -> Option<CellHabit> {
    // Every cell of a file comes here, and few are worth parsing.
    let is_mark = |byte: &u8| matches!(byte, b'/' | b'-' | b'.');
    let has_two_marks = || text.as_bytes().iter().filter(|byte| is_mark(byte)).count() >= 2;
    let begins_with_pair = |word: &str| {
        let word = word.as_bytes();
        word.iter().take(3).any(is_mark)
            && word.iter().filter(|byte| is_mark(byte)).nth(1).is_some()
    };
    if text.len() > MAX_DATE_BYTES || !has_two_marks() || !text.split(' ').any(begins_with_pair) {
        return None;
    }

    match components(text)?.ambiguous_pair? {
        (13.., _) => Some(CellHabit::DayFirst),
        (_, 13..) => Some(CellHabit::MonthFirst),
        (first, second) => (first != second).then_some(CellHabit::AmbiguousDate),
    }
}

/// Detects whether day or month comes first in dates such as 23/12/2026, from the dates of a column. Returns `None` if
/// there are no such dates.
///
/// Fails if the dates are ambiguous or contradict each other. The error's line is the date's index among them.
pub fn find_order<'a>(
    texts: impl Iterator<Item = &'a str>,
) -> Result<Option<DateConvention>, RecordFormatError> {
    let (mut found, mut open) = (None, None);
    for (at, text) in (0..).zip(texts) {
        let Some((first, second)) = components(text).and_then(|written| written.ambiguous_pair)
        else {
            continue;
        };
        let order = match (first > 12, second > 12) {
            (true, _) => DateConvention::DayFirst,
            (_, true) => DateConvention::MonthFirst,
            _ => {
                let ambiguous = || error_for(text, TimeParseError::AmbiguousOrder).at(at);
                open = open.or((first != second).then(ambiguous));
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
    let is_whole_day = serial_days(text.trim()).is_some_and(|days| days.fract() == 0.0);
    is_whole_day
        || components(text).is_some_and(|written| written.has_year() && !written.has_time_of_day())
}

/// Whether text is a time such as `2026-01-31T12:00:00Z`, or the same with an offset.
pub fn is_instant(text: &str) -> bool {
    let may_be = text.len() > "2026-01-31T12:00:00".len() && text.as_bytes()[4] == b'-';
    may_be && text.parse::<Timestamp>().is_ok()
}

pub fn has_zone(text: &str) -> bool {
    components(text).is_some_and(|written| written.has_zone())
}

/// Whether text is a time of day without a date.
pub fn is_time_only(text: &str) -> bool {
    components(text).is_some_and(|written| !written.has_year() && written.has_time_of_day())
}
