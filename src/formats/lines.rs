//! Text → lines, piece by piece, and the values of records as lines.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{RECORD_BYTES, Wrong, json};

/// Begins a line that holds a value as JSON, because the value is not one line of text: the control character whose name
/// is Data Link Escape. No other program writes it.
const NOT_PLAIN: char = '\u{10}';

/// The text of one line, and its number.
pub type Line = (u64, String);

/// Splits at LF and CR LF, or at CR where a file has only those.
pub struct Lines {
    end: u8,
    /// The part of a line that the last pieces had.
    open: String,
    line: u64,
    is_skipped: bool,
}

impl Lines {
    /// `beginning` shows how lines end.
    pub fn new(beginning: &str) -> Lines {
        let has_only_cr = !beginning.contains('\n') && beginning.contains('\r');
        Lines {
            end: if has_only_cr { b'\r' } else { b'\n' },
            open: String::new(),
            line: 1,
            is_skipped: false,
        }
    }

    /// The line that it has come to.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Reads on until a line ends: how many bytes it used, and the line with its number.
    pub fn read(&mut self, text: &str) -> (usize, Option<Result<Line, Wrong>>) {
        let end = text.bytes().position(|byte| byte == self.end);
        let part = &text[..end.unwrap_or(text.len())];
        let used = end.map_or(text.len(), |end| end + 1);
        if !self.is_skipped {
            self.open.push_str(part);
        }
        let number = self.line;
        if self.open.len() > RECORD_BYTES {
            (self.open, self.is_skipped) = (String::new(), true);
            let why = format!("the line has more than {} MiB", RECORD_BYTES / 1024 / 1024);
            let wrong = Wrong::new("", why, "choose another format").at(number);
            if end.is_some() {
                self.next();
            }
            return (used, Some(Err(wrong)));
        }
        if end.is_none() {
            return (used, None);
        }
        let (line, is_skipped) = self.next();
        (used, (!is_skipped).then_some(Ok((number, line))))
    }

    fn next(&mut self) -> (String, bool) {
        self.line += 1;
        let mut line = std::mem::take(&mut self.open);
        if line.ends_with('\r') {
            line.pop();
        }
        (line, std::mem::take(&mut self.is_skipped))
    }

    /// The last line, if it has no end.
    pub fn finish(&mut self) -> Option<Line> {
        let number = self.line;
        let (line, _) = self.next();
        (!line.is_empty()).then_some((number, line))
    }
}

/// A value as one line; as JSON after [`NOT_PLAIN`] if it is more or less than that.
pub fn written(value: Option<&[u8]>) -> String {
    let Some(bytes) = value else {
        return format!("{NOT_PLAIN}null");
    };
    let Ok(text) = std::str::from_utf8(bytes) else {
        return format!("{NOT_PLAIN}{{\"base64\":\"{}\"}}", STANDARD.encode(bytes));
    };
    let has_control = text.chars().any(|c| c.is_control() && c != '\t');
    if has_control || text.trim().is_empty() || text.starts_with('\u{feff}') {
        format!("{NOT_PLAIN}{}", json::quoted(text))
    } else {
        text.to_owned()
    }
}

/// The value that a line holds.
pub fn value_of(line: String) -> Option<Vec<u8>> {
    let json = line.strip_prefix(NOT_PLAIN);
    let Some(json) = json.filter(|json| json::check(json, 0).is_ok()) else {
        return Some(line.into_bytes());
    };
    if !json.starts_with('{') {
        return json::payload(json);
    }
    let members = json::members(json);
    let base64 = members.iter().find(|(name, _)| name == "base64");
    let bytes = base64.and_then(|(_, text)| STANDARD.decode(json::text_of(text)).ok());
    bytes.or_else(|| Some(line.clone().into_bytes()))
}
