//! ISO 8601 formatting and parsing for [`Time`].

use std::fmt;

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime};

use super::Time;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

struct IsoTime(Time);

impl Time {
    /// This moment in UTC with milliseconds: `2024-02-29T12:34:56.789Z`. Beyond the year 9999 it is
    /// `ms 253402300800000`.
    pub fn iso(self) -> impl fmt::Display {
        IsoTime(self)
    }

    /// Reads what [`Time::iso`] writes; the fraction of the second may be left out.
    pub fn from_iso(text: &str) -> Option<Time> {
        let (date, clock) = text.strip_suffix('Z')?.split_once('T')?;
        let (clock, ms) = match clock.split_once('.') {
            Some((clock, fraction)) => (clock, parse_number(fraction, 3, 999)?),
            None => (clock, 0),
        };
        let [year, month, day] = parse_parts(date, '-', [(4, 9_999), (2, 12), (2, 31)])?;
        let [hour, minute, second] = parse_parts(clock, ':', [(2, 23), (2, 59), (2, 59)])?;
        let date = Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()?;
        let day_ms = date.duration_since(EPOCH.date()).as_secs() * 1_000;
        let seconds = (i64::from(hour) * 60 + i64::from(minute)) * 60 + i64::from(second);
        Some(Time::from_ms(day_ms + seconds * 1_000 + i64::from(ms)))
    }
}

/// Parses a number that has exactly `digits` digits and is at most `max`.
fn parse_number(text: &str, digits: usize, max: i16) -> Option<i16> {
    let plain = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.parse().ok().filter(|_| plain)?;
    (number <= max).then_some(number)
}

fn parse_parts(text: &str, separator: char, sizes: [(usize, i16); 3]) -> Option<[i16; 3]> {
    let mut parts = text.split(separator);
    let mut numbers = [0; 3];
    for (into, (digits, max)) in numbers.iter_mut().zip(sizes) {
        *into = parse_number(parts.next()?, digits, max)?;
    }
    parts.next().is_none().then_some(numbers)
}

impl fmt::Display for IsoTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.0.as_ms();
        match EPOCH.checked_add(SignedDuration::from_millis(ms)) {
            Ok(moment) => write!(f, "{moment:.3}Z"),
            Err(_) => write!(f, "ms {ms}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_leap_days_and_times_before_the_epoch() {
        for (ms, expected) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
            (1_709_210_096_789, "2024-02-29T12:34:56.789Z"),
            (4_107_542_399_000, "2100-02-28T23:59:59.000Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(Time::from_ms(ms).iso().to_string(), expected);
            assert_eq!(Time::from_iso(expected), Some(Time::from_ms(ms)));
        }
    }

    #[test]
    fn formats_an_out_of_range_time_as_a_number() {
        let beyond = Time::from_ms(253_402_300_800_000);
        assert_eq!(beyond.iso().to_string(), "ms 253402300800000");
    }

    #[test]
    fn rejects_invalid_times() {
        let read = |text| Time::from_iso(text).map(Time::as_ms);
        assert_eq!(read("1970-01-01T00:00:01Z"), Some(1_000));
        for text in [
            "2023-02-29T00:00:00Z",
            "2024-13-01T00:00:00Z",
            "2024-01-01T24:00:00Z",
            "2024-1-01T00:00:00Z",
            "2024-01-01T00:00:00",
            "2024-01-01",
            "",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
