//! Checks, indents and minifies JSON text.
//!
//! Only the whitespace between tokens changes, so numbers, escapes, key order and duplicate keys stay as written.

use std::fmt;
use std::ops::Range;

use klar_decode::json_tokens;
use klar_model::PathStep;
use serde::de::IgnoredAny;

pub const INDENT: &str = "  ";
/// Indentation grows with the square of the depth, so a small text could otherwise fill the memory.
const MAX_INDENTED_DEPTH: usize = 256;
const MAX_INDENTED_BYTES: usize = 128 << 20;

/// An error at a place in a text. Lines and columns count from 1, and columns count characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextError {
    pub line: usize,
    pub column: usize,
    pub message: String,
}

impl TextError {
    pub fn at(text: &str, offset: usize, message: &str) -> TextError {
        let before = &text[..text.floor_char_boundary(offset)];
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        TextError {
            line: before.matches('\n').count() + 1,
            column: before[line_start..].chars().count() + 1,
            message: message.to_owned(),
        }
    }
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (line, column) = (self.line, self.column);
        write!(f, "Line {line}, column {column}: {}", self.message)
    }
}

pub fn check(text: &str) -> Result<(), TextError> {
    let Err(error) = serde_json::from_str::<IgnoredAny>(text) else {
        return Ok(());
    };
    if error.is_eof() {
        return Err(TextError::at(text, text.len(), "the JSON is incomplete"));
    }

    // serde_json counts the column in bytes.
    let lines = text.split_inclusive('\n').map(str::len);
    let line_start: usize = lines.take(error.line().saturating_sub(1)).sum();
    let offset = text.floor_char_boundary((line_start + error.column()).saturating_sub(1));
    let message = error.to_string();
    let message = message.split(" at line ").next().unwrap_or_default();

    Err(match text[..offset].trim_end().strip_suffix(',') {
        _ if message.starts_with("control character") => TextError::at(
            text,
            offset,
            "unclosed string or unescaped control character",
        ),
        Some(before) if text[offset..].starts_with(['}', ']']) => {
            TextError::at(text, before.len(), "trailing comma")
        }
        _ => TextError::at(text, offset, message),
    })
}

pub fn minify(text: &str) -> Result<String, TextError> {
    check(text)?;
    Ok(json_tokens(text).map(|(_, token)| token).collect())
}

/// Puts every field and every item on a line of its own.
pub fn indent(text: &str) -> Result<String, TextError> {
    check(text)?;

    let (mut out, mut depth, mut previous) = (String::with_capacity(text.len()), 0, "");
    for (offset, token) in json_tokens(text) {
        let (is_first, closes) = (matches!(previous, "{" | "["), matches!(token, "}" | "]"));
        depth = depth + usize::from(is_first) - usize::from(closes);
        if depth > MAX_INDENTED_DEPTH || out.len() > MAX_INDENTED_BYTES {
            return Err(TextError::at(
                text,
                offset,
                "too deep or too large to indent",
            ));
        }

        if is_first != closes || previous == "," {
            out.push('\n');
            out.extend(std::iter::repeat_n(INDENT, depth));
        } else if previous == ":" {
            out.push(' ');
        }
        out.push_str(token);
        previous = token;
    }
    Ok(out)
}

/// The field name that a string token stands for.
pub(crate) fn field_name(token: &str) -> String {
    serde_json::from_str(token).unwrap_or_else(|_| token.trim_matches('"').to_owned())
}

/// The bytes of the value that `steps` lead to. Of an object or a list, this is the opening bracket.
pub fn range_of_path(text: &str, steps: &[PathStep]) -> Option<Range<usize>> {
    let mut tokens = json_tokens(text);
    let mut value = tokens.next()?;

    for step in steps {
        let bracket = value.1;
        for position in 0.. {
            value = tokens
                .next()
                .filter(|(_, token)| !matches!(*token, "}" | "]"))?;
            let is_wanted = match (step, bracket) {
                (PathStep::Index(index), "[") => *index == position,
                (PathStep::Field(name), "{") => {
                    let key = std::mem::replace(&mut value, tokens.nth(1)?);
                    field_name(key.1) == *name
                }
                _ => return None,
            };
            if is_wanted {
                break;
            }

            let (mut token, mut depth) = (value.1, 0_usize);
            while depth > 0 || token != "," {
                depth += usize::from(matches!(token, "{" | "["));
                depth = depth.checked_sub(usize::from(matches!(token, "}" | "]")))?;
                token = tokens.next()?.1;
            }
        }
    }
    Some(value.0..value.0 + value.1.len())
}
