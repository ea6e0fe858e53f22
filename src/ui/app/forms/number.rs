//! Parses whole numbers entered in a form.

use std::ops::RangeInclusive;

/// Parses a number, which may have thousands separators. `field` names it in the error.
pub fn parse_number(field: &str, text: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    let typed = text.trim().replace([',', '_'], "");
    let (least, most) = (range.start(), range.end());
    let found = typed.parse().ok().filter(|number| range.contains(number));
    found.ok_or_else(|| format!("{field}: {text:?} is not a number between {least} and {most}"))
}
