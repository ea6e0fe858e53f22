//! Numbers as people and spreadsheets write them → JSON numbers with the same digits.

use super::Wrong;

/// What the numbers of a file show about how they are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Numbers {
    /// The mark before decimals, where some number can only be read in one way.
    pub mark: Option<char>,
    /// Whether 1.234 has decimals as long as nothing speaks against it: files with commas between their fields come from
    /// places that write so.
    pub has_points: bool,
}

enum Decimals {
    None,
    /// They begin after this byte.
    After(usize),
    /// Three digits after the only mark: `1.234` is one thousand or a little more than one.
    Open(usize),
}

fn decimals(digits: &str) -> Decimals {
    let marks: Vec<(usize, char)> = digits
        .char_indices()
        .filter(|(_, c)| *c == ',' || *c == '.')
        .collect();
    let Some((at, last)) = marks.last().copied() else {
        return Decimals::None;
    };
    if marks.len() > 1 {
        // The last mark differs from those between thousands, or it is one of them.
        return if marks[0].1 == last {
            Decimals::None
        } else {
            Decimals::After(at)
        };
    }
    let (before, after) = (&digits[..at], &digits[at + 1..]);
    let is_open = after.len() == 3 && (1..4).contains(&before.len()) && !before.starts_with('0');
    if is_open {
        Decimals::Open(at)
    } else {
        Decimals::After(at)
    }
}

/// The mark before decimals that a number shows beyond doubt.
pub fn mark_of(text: &str) -> Option<char> {
    let digits = text.trim().trim_start_matches(['-', '+', '\u{2212}']);
    match decimals(digits) {
        Decimals::After(at) => digits[at..].chars().next(),
        Decimals::None | Decimals::Open(_) => None,
    }
}

impl Numbers {
    /// The number as JSON has it.
    pub fn parse(self, text: &str) -> Result<String, Wrong> {
        let wrong = || {
            let remedy = "keep the column as text, or correct the field";
            Wrong::new(text, "is not a number", remedy)
        };
        let trimmed = text.trim().replace('\u{2212}', "-");
        let (sign, digits) = match trimmed.strip_prefix('-') {
            Some(digits) => ("-", digits),
            None => ("", trimmed.strip_prefix('+').unwrap_or(&trimmed)),
        };
        let (digits, exponent) = match digits.split_once(['e', 'E']) {
            Some((digits, exponent)) => (digits, Some(exponent)),
            None => (digits, None),
        };
        let split = match (decimals(digits), self.mark) {
            (Decimals::None, _) => None,
            (Decimals::After(at), _) => Some(at),
            (Decimals::Open(at), Some(mark)) => digits[at..].starts_with(mark).then_some(at),
            (Decimals::Open(at), None) if self.has_points && digits[at..].starts_with('.') => {
                Some(at)
            }
            (Decimals::Open(_), None) => {
                let why = "can be read as thousands or as decimals";
                let remedy = "write it without thousands marks, or keep the column as text";
                return Err(Wrong::new(text, why, remedy));
            }
        };
        let (whole, fraction) = match split {
            Some(at) => (&digits[..at], &digits[at + 1..]),
            None => (digits, ""),
        };
        let whole = joined(whole).ok_or_else(wrong)?;
        let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_plain(fraction) || (whole.is_empty() && fraction.is_empty()) {
            return Err(wrong());
        }
        let whole = whole.trim_start_matches('0');
        let mut json = format!("{sign}{}", if whole.is_empty() { "0" } else { whole });
        if !fraction.is_empty() {
            json = format!("{json}.{fraction}");
        }
        if let Some(exponent) = exponent {
            let power = exponent.trim_start_matches(['+', '-']);
            if power.is_empty() || !is_plain(power) || exponent.len() > power.len() + 1 {
                return Err(wrong());
            }
            json = format!("{json}e{exponent}");
        }
        Ok(json)
    }
}

/// The digits before decimals, without the marks between thousands: `1,234,567`, `1.234`, `1 234`, `1'234`.
fn joined(whole: &str) -> Option<String> {
    let is_mark = |c: char| ",.' \u{a0}\u{202f}\u{2019}".contains(c);
    let marks: Vec<char> = whole.chars().filter(|c| is_mark(*c)).collect();
    let groups: Vec<&str> = whole.split(is_mark).collect();
    let is_plain = groups
        .iter()
        .all(|group| group.bytes().all(|b| b.is_ascii_digit()));
    let is_grouped = (1..4).contains(&groups[0].len())
        && groups[1..].iter().all(|group| group.len() == 3)
        && marks.windows(2).all(|pair| pair[0] == pair[1]);
    (is_plain && (marks.is_empty() || is_grouped)).then(|| groups.concat())
}
