//! Times in the window's text fields.

use klar_base::typed_time::{self, INVALID_TIME};

use crate::format::in_local_zone;

/// The fewest digits that a field takes as milliseconds since 1970.
const MIN_TIMESTAMP_DIGITS: usize = 9;

/// Parses a field with [`typed_time::parse_time`], in the window's time zone.
///
/// Fields are parsed at every keystroke, so a short number is an unfinished `14:05` or `2026-11-22`. Taking it as a
/// time in 1970 would offer to reset a group to the start of its log.
pub fn parse_time(text: &str, now_ms: i64) -> Result<i64, &'static str> {
    let text = text.trim();
    let number = text.parse::<i64>();
    if number.is_ok_and(|ms| ms < 0 || text.len() < MIN_TIMESTAMP_DIGITS) {
        return Err(INVALID_TIME);
    }
    typed_time::parse_time(text, &in_local_zone(now_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_takes_what_the_window_writes_but_no_unfinished_time() {
        let now = 1_795_307_825_413;
        for text in ["2026-11-22 00:37:05.413", "00:37:05.413", "1795307825413"] {
            assert_eq!(parse_time(text, now), Ok(now), "{text}");
        }
        for text in ["14", "2026", "20261122", "-1"] {
            assert_eq!(parse_time(text, now), Err(INVALID_TIME), "{text}");
        }
    }
}
