//! Splits text into JSON values in chunks, and extracts members and bytes from them.
//!
//! Numbers keep their digits: a parser's floating point would change amounts of money and long ids.
//!
//! `JsonSplitter` is written by hand, because serde_json cannot resume in the next chunk. A file is never read whole,
//! each record has its line and a limit on its size, and an import can go on after an invalid one.

use std::borrow::Cow;

pub use klar_schema::{compact_json as compact, json_parts as parts};
use serde::de::IgnoredAny;

use super::{EXCERPT_CHARS, MAX_RECORD_BYTES, RecordFormatError};

/// What Python and PostgreSQL write for numbers that JSON lacks.
pub const NON_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// JSON that is nested more deeply is left to serde_json, which takes longer but needs no stack.
const MAX_QUICK_DEPTH: usize = 64;

/// A name of an object, with the text of its value.
pub type JsonMember<'a> = (Cow<'a, str>, &'a str);

/// The text of one JSON value, and the line where it begins.
pub type RawJsonValue = (u64, String);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JsonScanState {
    Between,
    /// In a number, a keyword or invalid JSON.
    Bare,
    /// In an object or an array.
    Inside,
    InString,
    Escaped,
    /// After the end of the array.
    Ended,
    /// After an error that makes the rest unreadable.
    Failed,
}

/// Splits text into JSON values, regardless of line breaks: either the elements of one array, or a sequence of values.
pub struct JsonSplitter {
    is_array: bool,
    has_begun: bool,
    state: JsonScanState,
    depth: usize,
    /// The part of the current value from earlier chunks.
    partial: String,
    start_line: u64,
    line: u64,
    is_after_cr: bool,
}

impl JsonSplitter {
    pub fn new(is_array: bool) -> JsonSplitter {
        JsonSplitter {
            is_array,
            has_begun: false,
            state: JsonScanState::Between,
            depth: 0,
            partial: String::new(),
            start_line: 1,
            line: 1,
            is_after_cr: false,
        }
    }

    /// The current line number.
    pub fn line(&self) -> u64 {
        self.line
    }

    pub fn has_failed(&self) -> bool {
        self.state == JsonScanState::Failed
    }

    /// Reads until a value ends. Returns the bytes consumed and the value, if complete.
    pub fn read(&mut self, text: &str) -> (usize, Option<Result<RawJsonValue, RecordFormatError>>) {
        // Where the value begins in this chunk.
        let mut from = 0;
        for (at, byte) in text.bytes().enumerate() {
            self.count_line(byte);
            let is_space = byte.is_ascii_whitespace();
            let state = self.state;
            match state {
                JsonScanState::Between if is_space || byte == b',' => {}
                JsonScanState::Between if self.is_array && !self.has_begun && byte == b'[' => {
                    self.has_begun = true;
                }
                JsonScanState::Between if self.has_begun && byte == b']' => {
                    self.state = JsonScanState::Ended
                }
                JsonScanState::Between => {
                    (from, self.start_line) = (at, self.line);
                    self.begin(byte);
                }
                JsonScanState::Bare
                    if is_space || byte == b',' || (self.has_begun && byte == b']') =>
                {
                    let value = self.end(&text[from..at]);
                    if byte == b']' && !self.has_failed() {
                        self.state = JsonScanState::Ended;
                    }
                    return (at + 1, Some(value));
                }
                JsonScanState::Inside | JsonScanState::InString if self.closes(byte) => {
                    return (at + 1, Some(self.end(&text[from..=at])));
                }
                JsonScanState::InString if byte == b'\n' || byte == b'\r' => {
                    let why = "a string on this line has no closing quote";
                    let failure = RecordFormatError::new("", why, "add it").at(self.line - 1);
                    return (text.len(), Some(Err(self.fail(failure))));
                }
                JsonScanState::Escaped => self.state = JsonScanState::InString,
                JsonScanState::Ended if !is_space => {
                    let why = "comes after the end of the array";
                    let found = text[at..].chars().next().unwrap_or_default().to_string();
                    let failure = RecordFormatError::new(&found, why, "remove it").at(self.line);
                    return (text.len(), Some(Err(self.fail(failure))));
                }
                JsonScanState::Failed => return (text.len(), None),
                JsonScanState::Bare
                | JsonScanState::Inside
                | JsonScanState::InString
                | JsonScanState::Ended => {}
            }
        }
        if !matches!(self.state, JsonScanState::Between | JsonScanState::Ended) {
            self.partial.push_str(&text[from..]);
            if self.partial.len() > MAX_RECORD_BYTES {
                let failure = self.too_long();
                return (text.len(), Some(Err(failure)));
            }
        }
        (text.len(), None)
    }

    fn count_line(&mut self, byte: u8) {
        let is_second_half = std::mem::replace(&mut self.is_after_cr, byte == b'\r');
        if byte == b'\r' || (byte == b'\n' && !is_second_half) {
            self.line += 1;
        }
    }

    fn begin(&mut self, byte: u8) {
        (self.state, self.depth) = match byte {
            b'{' | b'[' => (JsonScanState::Inside, 1),
            b'"' => (JsonScanState::InString, 0),
            _ => (JsonScanState::Bare, 0),
        };
    }

    /// Follows a byte inside a value, and says whether the value ends with it.
    fn closes(&mut self, byte: u8) -> bool {
        match (self.state, byte) {
            (JsonScanState::InString, b'\\') => self.state = JsonScanState::Escaped,
            (JsonScanState::InString, b'"') if self.depth == 0 => return true,
            (JsonScanState::InString, b'"') => self.state = JsonScanState::Inside,
            (JsonScanState::Inside, b'"') => self.state = JsonScanState::InString,
            (JsonScanState::Inside, b'{' | b'[') => self.depth += 1,
            (JsonScanState::Inside, b'}' | b']') => {
                self.depth -= 1;
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }

    fn end(&mut self, part: &str) -> Result<RawJsonValue, RecordFormatError> {
        self.partial.push_str(part);
        if self.partial.len() > MAX_RECORD_BYTES {
            return Err(self.too_long());
        }
        self.state = JsonScanState::Between;
        Ok((self.start_line, std::mem::take(&mut self.partial)))
    }

    fn fail(&mut self, failure: RecordFormatError) -> RecordFormatError {
        (self.state, self.partial) = (JsonScanState::Failed, String::new());
        failure
    }

    /// Such a long value usually lacks a bracket. If so, the error gives the location.
    fn too_long(&mut self) -> RecordFormatError {
        let failure = match serde_json::from_str::<IgnoredAny>(&self.partial) {
            Err(error) if !error.is_eof() => {
                to_format_error(&error, &self.partial, self.start_line)
            }
            _ => {
                let why = format!(
                    "the value is larger than {} MiB",
                    MAX_RECORD_BYTES / 1024 / 1024
                );
                RecordFormatError::new("", why, "look for a missing bracket").at(self.start_line)
            }
        };
        self.fail(failure)
    }

    /// Returns the last value at the end of the file.
    pub fn finish(&mut self) -> Option<Result<RawJsonValue, RecordFormatError>> {
        match self.state {
            JsonScanState::Bare => Some(self.end("")),
            JsonScanState::Inside | JsonScanState::InString | JsonScanState::Escaped => {
                let failure = check(&self.partial, self.start_line).err()?;
                Some(Err(self.fail(failure)))
            }
            JsonScanState::Between if self.has_begun => {
                let why = "the array is not closed: its last `]` is missing";
                let failure = RecordFormatError::new("", why, "check that the file is complete")
                    .at(self.line);
                Some(Err(self.fail(failure)))
            }
            JsonScanState::Between | JsonScanState::Ended | JsonScanState::Failed => None,
        }
    }
}

/// Checks that the text is one JSON value. `line` is where it begins, for errors.
pub fn check(text: &str, line: u64) -> Result<(), RecordFormatError> {
    // The other checks accept unpaired surrogates, so such text is parsed fully.
    let has_surrogates = may_have_surrogates(text);
    if !has_surrogates && is_plainly_valid(text.as_bytes()) {
        return Ok(());
    }

    let mut checked = serde_json::from_str::<IgnoredAny>(text).map(drop);
    if has_surrogates {
        checked = checked.and_then(|()| serde_json::from_str::<serde_json::Value>(text).map(drop));
    }
    checked.map_err(|error| to_format_error(&error, text, line))
}

fn may_have_surrogates(text: &str) -> bool {
    memchr::memchr(b'\\', text.as_bytes()).is_some()
        && (text.contains("\\ud") || text.contains("\\uD"))
}

/// A quick test that most valid JSON passes, and no other.
pub fn is_plainly_valid(bytes: &[u8]) -> bool {
    klar_decode::json_value_end(bytes, 0, MAX_QUICK_DEPTH) == Some(bytes.len())
}

/// Like [`check`], and returns the members if the value is an object. Most objects are read only once for both.
pub fn checked_members(
    text: &str,
    line: u64,
) -> Result<Option<Vec<JsonMember<'_>>>, RecordFormatError> {
    if !may_have_surrogates(text)
        && let Some(members) = split_plain_object(text)
    {
        return Ok(Some(members));
    }

    check(text, line)?;
    let text = text.trim();
    Ok(text.starts_with('{').then(|| borrowed_members(text)))
}

/// The members, if there are any and [`is_plainly_valid`] would accept the object.
fn split_plain_object(text: &str) -> Option<Vec<JsonMember<'_>>> {
    const USUAL_MEMBERS: usize = 24;

    let mut rest = text.strip_prefix('{')?;
    let mut members = Vec::with_capacity(USUAL_MEMBERS);
    loop {
        let (name, after) = split_value(rest)?;
        let (value, after) = split_value(after.strip_prefix(':')?)?;
        if !name.starts_with('"') {
            return None;
        }

        members.push((unquoted(name), value));
        if after == "}" {
            return Some(members);
        }
        rest = after.strip_prefix(',')?;
    }
}

/// The first value, and the text from the next token on.
#[inline(always)]
fn split_value(text: &str) -> Option<(&str, &str)> {
    let end = klar_decode::json_value_end(text.as_bytes(), 0, MAX_QUICK_DEPTH)?;
    let (value, rest) = text.split_at(end);
    let spaces = rest.bytes().take_while(|byte| *byte == b' ').count();
    Some((value.trim_ascii_start(), &rest[spaces..]))
}

/// Whether a text begins with an object or array that is valid to its end, or to where the text is cut.
pub fn starts_with_valid_json(text: &str) -> bool {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let is_broken = values
        .next()
        .is_some_and(|first| first.is_err_and(|error| !error.is_eof()));
    text.trim_start().starts_with(['{', '[']) && !is_broken
}

fn to_format_error(error: &serde_json::Error, text: &str, line: u64) -> RecordFormatError {
    let message = error.to_string();
    let message = message.split(" at line ").next().unwrap_or_default();
    let number = error.line().max(1);
    let on_line = text.lines().nth(number - 1).unwrap_or(text);
    let why = if error.is_eof() {
        "is not complete JSON: a bracket or quote is missing".to_owned()
    } else {
        format!("is not JSON: {message}, character {}", error.column())
    };
    // Quote only the part of a long line around the error.
    let start = on_line.floor_char_boundary(error.column().saturating_sub(EXCERPT_CHARS / 2));
    RecordFormatError::new(on_line[start..].trim(), why, "correct it").at(line + number as u64 - 1)
}

/// The names of an object, each with the text of its value.
pub fn members(object: &str) -> Vec<(String, &str)> {
    let members = borrowed_members(object).into_iter();
    Vec::from_iter(members.map(|(name, value)| (name.into_owned(), value)))
}

/// Like [`members`], but only a name with escapes is copied.
pub fn borrowed_members(object: &str) -> Vec<JsonMember<'_>> {
    split_plain_object(object).unwrap_or_else(|| {
        let parts = parts(object);
        let pairs = parts.as_chunks().0.iter();
        Vec::from_iter(pairs.map(|&[name, value]| (unquoted(name), value)))
    })
}

/// The texts of an array's elements, as [`parts`] finds them. This is quicker for most arrays.
pub fn array_elements(array: &str) -> Vec<&str> {
    split_plain_array(array).unwrap_or_else(|| parts(array))
}

fn split_plain_array(text: &str) -> Option<Vec<&str>> {
    let mut rest = text.strip_prefix('[')?;
    let mut elements = Vec::new();
    loop {
        let (element, after) = split_value(rest)?;
        elements.push(element);
        if after == "]" {
            return Some(elements);
        }
        rest = after.strip_prefix(',')?;
    }
}

/// The value of an object's member; `None` also if the text is no object.
pub fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    let members = object.starts_with('{').then(|| borrowed_members(object))?;
    let found = members.into_iter().find(|(found, _)| found == name);
    found.map(|(_, value)| value)
}

/// The beginning of a text that JSON has between its quotes as it is, and the rest.
#[inline(always)]
fn split_unescaped(text: &str) -> (&str, &str) {
    text.split_at(klar_decode::json_unescaped_end(text.as_bytes(), 0))
}

/// Like [`unquote`], but only a string with escapes is copied.
pub fn unquoted(quoted: &str) -> Cow<'_, str> {
    simply_unquoted(quoted)
        .unwrap_or_else(|| Cow::Owned(serde_json::from_str(quoted).unwrap_or_default()))
}

/// The text of a string that escapes only quotes and backslashes, as JSON inside a string does.
fn simply_unquoted(quoted: &str) -> Option<Cow<'_, str>> {
    let inside = quoted.strip_prefix('"')?.strip_suffix('"')?;
    let (mut plain, mut rest) = split_unescaped(inside);
    if rest.is_empty() {
        return Some(Cow::Borrowed(plain));
    }

    let mut text = String::with_capacity(inside.len());
    loop {
        text.push_str(plain);
        match rest.as_bytes() {
            [] => return Some(Cow::Owned(text)),
            [b'\\', b'"', ..] => text.push('"'),
            [b'\\', b'\\', ..] => text.push('\\'),
            _ => return None,
        }
        (plain, rest) = split_unescaped(&rest[2..]);
    }
}

/// Decodes a JSON string.
pub fn unquote(quoted: &str) -> String {
    unquoted(quoted).into_owned()
}

/// Encodes text as a JSON string.
pub fn quoted(text: &str) -> String {
    let mut json = String::with_capacity(text.len() + 2);
    push_quoted(&mut json, text);
    json
}

pub fn push_quoted(json: &mut String, mut text: &str) {
    json.push('"');
    loop {
        let (plain, rest) = split_unescaped(text);
        json.push_str(plain);
        match rest.as_bytes().first() {
            None => return json.push('"'),
            Some(b'"') => json.push_str("\\\""),
            Some(b'\\') => json.push_str("\\\\"),
            // Control characters are rare. serde_json writes the rest, with the closing quote.
            Some(_) => {
                let quoted = serde_json::to_string(rest).expect("text is always JSON");
                return json.push_str(&quoted[1..]);
            }
        }
        text = &rest[1..];
    }
}

/// Like [`compact`], but only JSON that may change is copied.
pub fn compacted(json: &str) -> Cow<'_, str> {
    if is_compact(json.as_bytes()) {
        return Cow::Borrowed(json);
    }
    Cow::Owned(compact(json))
}

/// Whether JSON has no space between its tokens, and only escapes that [`compact`] keeps.
fn is_compact(json: &[u8]) -> bool {
    let mut at = 0;
    let mut is_in_string = false;
    loop {
        if is_in_string {
            at = klar_decode::json_unescaped_end(json, at);
        }
        match &json[at..] {
            [] => return !is_in_string,
            [b'"', ..] => is_in_string = !is_in_string,
            [b'\\', b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't', ..] if is_in_string => at += 1,
            [b'\\' | 0..=b' ', ..] => return false,
            _ => {}
        }
        at += 1;
    }
}

/// Converts a JSON value to a record's key or value: a string becomes its text, null becomes `None`, and anything else
/// stays JSON.
pub fn payload(json: &str) -> Option<Vec<u8>> {
    payload_text(json).map(|text| text.into_owned().into_bytes())
}

/// [`payload`] as text.
pub fn payload_text(json: &str) -> Option<Cow<'_, str>> {
    if json == "null" {
        None
    } else if json.starts_with('"') {
        Some(unquoted(json))
    } else {
        Some(compacted(json))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NAMES: &[&str] = &[
        "\"a\"",
        " \"é b\" ",
        "\"\\u0061\"",
        "\"\\ud800\"",
        "1",
        "\"a",
    ];
    const VALUES: &[&str] = &[
        "1.50",
        "\t-0 ",
        "01",
        "1x",
        "null",
        "nul",
        "\"a b\"",
        "\"\\/\"",
        "\"\t\"",
        "[1, {}]",
        "[1,]",
        "{\"b\": 2}\n",
        "2\u{c}",
        "\"\\uD83D\\uDE00\"",
        "\"\\ude00\"",
        "",
    ];

    proptest! {
        #[test]
        fn strings_are_quoted_as_serde_json_does(text in r#"[a é"\\/\n\x01\x7f]{0,24}"#) {
            let json = quoted(&text);
            prop_assert_eq!(&json, &serde_json::to_string(&text).unwrap());
            prop_assert_eq!(&unquote(&json), &text);
            prop_assert_eq!(compacted(&json), compact(&json));
        }

        #[test]
        fn the_shortcuts_agree_with_serde_json(
            pairs in proptest::collection::vec(
                (proptest::sample::select(NAMES), proptest::sample::select(VALUES)),
                0..4,
            ),
            end in proptest::sample::select(&["}", "} ", "", "}}", ",}"][..]),
        ) {
            let written = Vec::from_iter(pairs.iter().map(|(name, value)| format!("{name}:{value}")));
            let text = format!("{{{}{end}", written.join(","));
            let is_valid = serde_json::from_str::<serde_json::Value>(&text).is_ok();
            prop_assert_eq!(check(&text, 1).is_ok(), is_valid);

            let found = checked_members(&text, 1).ok().flatten();
            prop_assert_eq!(found.is_some(), is_valid);
            for ((name, value), expected) in found.unwrap_or_default().into_iter().zip(pairs) {
                prop_assert_eq!(name, serde_json::from_str::<String>(expected.0).unwrap());
                prop_assert_eq!(value, expected.1.trim());
                prop_assert_eq!(compacted(value), compact(value));
            }
        }
    }
}
