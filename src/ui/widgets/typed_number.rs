//! Parses the numbers entered in a form.
//!
//! A form keeps a number as the text that was typed and parses it when it is used, so it has no earlier value to act on.

use std::ops::RangeInclusive;

const THOUSANDS_SEPARATORS: [char; 4] = [',', '_', ' ', '\''];

/// `None` unless each separator precedes three digits: `1,5` may mean one and a half, but never fifteen.
pub fn without_separators(text: &str) -> Option<String> {
    let text = text.trim();
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    let groups: Vec<&str> = whole.split(THOUSANDS_SEPARATORS).collect();
    let (first, rest) = groups.split_first()?;

    let is_grouped = !matches!(*first, "" | "0") && rest.iter().all(|group| group.len() == 3);
    (rest.is_empty() || is_grouped).then(|| groups.concat() + fraction)
}

/// Parses a whole number, which may have thousands separators. `field` names it in the error.
pub fn parse_number(field: &str, text: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    parse_within(field, text, range)
}

/// Like [`parse_number`], for any type of number.
pub fn parse_within<T>(field: &str, text: &str, range: RangeInclusive<T>) -> Result<T, String>
where
    T: std::str::FromStr + std::fmt::Display + PartialOrd,
{
    let (least, most) = (range.start(), range.end());
    without_separators(text)
        .and_then(|digits| digits.parse().ok())
        .filter(|number| range.contains(number))
        .ok_or_else(|| format!("{field}: {text:?} is not a number between {least} and {most}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_only_separates_thousands() {
        let parse = |text| parse_within("Rate", text, 0.0..=1e9).ok();
        assert_eq!(parse(" 1,042.5 "), Some(1_042.5));
        assert_eq!(parse("1_000_000"), Some(1e6));
        for text in ["1,5", "0,500", ",500", "1,", "0, 1", "1.000,5", "NaN", ""] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
