//! Splits text into lines in chunks, and converts between lines and record values.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::expectation::has_only_printable_ascii;
use super::{MAX_RECORD_BYTES, RecordFormatError, json};

/// The control character Data Link Escape, which no other program writes. It marks a line that holds its value as JSON,
/// because the value is not a single line of text.
const JSON_LINE_MARKER: char = '\u{10}';

/// Among JSON lines, this stands for a record that was left out, so that later records keep their positions. It is a form
/// feed, which everything else takes for an empty line.
pub const PLACEHOLDER_LINE: &str = "\u{c}";

/// The text of one line, and its number.
pub type NumberedLine<'a> = (u64, Cow<'a, str>);

/// Splits at LF and CR LF, or at CR where a file has only those.
pub struct LineSplitter {
    end: u8,
    /// The part of the current line from earlier chunks.
    partial: String,
    line: u64,
    is_skipped: bool,
    /// How many lines so far were a [`PLACEHOLDER_LINE`]. The parser of JSON lines counts them.
    pub placeholders: u64,
}

impl LineSplitter {
    /// `beginning` shows how lines end.
    pub fn new(beginning: &str) -> LineSplitter {
        let has_only_cr = !beginning.contains('\n') && beginning.contains('\r');
        LineSplitter {
            end: if has_only_cr { b'\r' } else { b'\n' },
            partial: String::new(),
            line: 1,
            is_skipped: false,
            placeholders: 0,
        }
    }

    /// The current line number.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Reads until a line ends. Returns the bytes consumed and the line, if complete.
    pub fn read<'a>(
        &mut self,
        text: &'a str,
    ) -> (usize, Option<Result<NumberedLine<'a>, RecordFormatError>>) {
        let end = memchr::memchr(self.end, text.as_bytes());
        let part = &text[..end.unwrap_or(text.len())];
        let used = end.map_or(text.len(), |end| end + 1);
        let number = self.line;

        // Only a line that spans chunks is copied.
        let is_whole = end.is_some() && self.partial.is_empty() && !self.is_skipped;
        if is_whole && part.len() <= MAX_RECORD_BYTES {
            self.line += 1;
            let line = part.strip_suffix('\r').unwrap_or(part);
            return (used, Some(Ok((number, line.into()))));
        }

        if !self.is_skipped {
            self.partial.push_str(part);
        }
        if self.partial.len() > MAX_RECORD_BYTES {
            (self.partial, self.is_skipped) = (String::new(), true);
            let why = format!(
                "the line is longer than {} MiB",
                MAX_RECORD_BYTES / 1024 / 1024
            );
            let error = RecordFormatError::new("", why, "choose another format").at(number);
            if end.is_some() {
                self.next();
            }
            return (used, Some(Err(error)));
        }
        if end.is_none() {
            return (used, None);
        }
        let (line, is_skipped) = self.next();
        (used, (!is_skipped).then_some(Ok((number, line.into()))))
    }

    fn next(&mut self) -> (String, bool) {
        self.line += 1;
        let mut line = std::mem::take(&mut self.partial);
        if line.ends_with('\r') {
            line.pop();
        }
        (line, std::mem::take(&mut self.is_skipped))
    }

    /// The last line, if it has no line ending.
    pub fn finish(&mut self) -> Option<NumberedLine<'static>> {
        let number = self.line;
        let (line, _) = self.next();
        (!line.is_empty()).then_some((number, line.into()))
    }
}

/// Encodes a value as one line. Anything but a single line of text is written as JSON after [`JSON_LINE_MARKER`].
pub fn encode_value(value: Option<&[u8]>) -> String {
    let Some(bytes) = value else {
        return format!("{JSON_LINE_MARKER}null");
    };
    let Ok(text) = std::str::from_utf8(bytes) else {
        return encode_bytes(bytes, None);
    };
    let has_control =
        !has_only_printable_ascii(bytes) && text.chars().any(|c| c.is_control() && c != '\t');
    if has_control || text.trim().is_empty() || text.starts_with('\u{feff}') {
        format!("{JSON_LINE_MARKER}{}", json::quoted(text))
    } else {
        text.to_owned()
    }
}

/// Encodes a value as base64 on one line, with the reason why it could not be decoded.
pub fn encode_bytes(bytes: &[u8], error: Option<&str>) -> String {
    let error = error.map(|why| format!(",\"error\":{}", json::quoted(why)));
    let (base64, error) = (STANDARD.encode(bytes), error.unwrap_or_default());
    format!("{JSON_LINE_MARKER}{{\"base64\":\"{base64}\"{error}}}")
}

/// The value that a line holds.
pub fn decode_value(line: String) -> Option<Vec<u8>> {
    let json = line.strip_prefix(JSON_LINE_MARKER);
    let Some(json) = json.filter(|json| json::check(json, 0).is_ok()) else {
        return Some(line.into_bytes());
    };
    if !json.starts_with('{') {
        return json::payload(json);
    }
    let members = json::members(json);
    let base64 = members.iter().find(|(name, _)| name == "base64");
    let bytes = base64.and_then(|(_, text)| STANDARD.decode(json::unquote(text)).ok());
    bytes.or_else(|| Some(line.clone().into_bytes()))
}
