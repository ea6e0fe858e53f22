//! JSON as text: schemas, and the records that other crates take apart. Properties keep their order and numbers their
//! digits; a `serde_json::Value` would lose both.
//!
//! serde_json parses, and finds where values end. `tokens` is written by hand, because serde_json has no tokenizer:
//! schemas may have comments, the editor colours unfinished text, and `RawValue` cannot change a value's whitespace.
//!
//! serde_json's feature `raw_value` stays off. With it, every `Value` in the program would read an object with the key
//! `$serde_json::private::RawValue` as the JSON in that string, which changes a record and evades the limits on depth.

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::SchemaError;
use crate::limits::MAX_JSON_DEPTH;

/// Splits JSON into strings, punctuation and other words, each with its offset.
pub fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let bytes = text.as_bytes();
    let is_punctuation = |byte: u8| b"{}[],:".contains(&byte);
    let mut at = 0;
    std::iter::from_fn(move || {
        while bytes.get(at)?.is_ascii_whitespace() {
            at += 1;
        }
        let start = at;
        at += 1;
        if bytes[start] == b'"' {
            while at < bytes.len() && bytes[at] != b'"' {
                at += 1 + usize::from(bytes[at] == b'\\');
            }
            at = (at + 1).min(bytes.len());
        } else if !is_punctuation(bytes[start]) {
            let ends =
                |byte: u8| is_punctuation(byte) || byte == b'"' || byte.is_ascii_whitespace();
            while at < bytes.len() && !ends(bytes[at]) {
                at += 1;
            }
        }
        Some((start, &text[start..at]))
    })
}

/// The values inside an array, or the names and values inside an object, in their order and with duplicates.
/// Where the text is cut or invalid, all the rest is the last part.
pub fn parts(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut rest = text.get(1..).unwrap_or_default();
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        if rest.is_empty() || rest.starts_with(['}', ']']) {
            return parts;
        }

        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        let end = match values.next() {
            Some(Ok(_)) => values.byte_offset(),
            _ => rest.len(),
        };
        let (part, after) = rest.split_at(end);
        parts.push(part);
        rest = after;
    }
}

/// The text with spaces for its `//` and `/* */` comments, which Java's Avro parser allows.
pub fn without_comments(text: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(start) = rest.find(['"', '/']) {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let comment = match rest.strip_prefix("/*") {
            // A comment without an end stays, and is reported as invalid JSON.
            Some(inside) => match inside.find("*/") {
                Some(end) => Some(end + 4),
                None => break,
            },
            None => (rest.starts_with("//")).then(|| rest.find('\n').unwrap_or(rest.len())),
        };
        let token = || tokens(rest).next().map_or(1, |(_, token)| token.len());
        let (piece, after) = rest.split_at(comment.unwrap_or_else(token));
        match comment {
            Some(_) => out.extend(piece.chars().map(|one| if one == '\n' { one } else { ' ' })),
            None => out.push_str(piece),
        }
        rest = after;
    }
    out + rest
}

pub fn parse(text: &str) -> Result<Value, SchemaError> {
    let mut depth = 0_usize;
    for (offset, token) in tokens(text) {
        match token {
            "{" | "[" => depth += 1,
            "}" | "]" => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MAX_JSON_DEPTH {
            let message = format!("the schema is nested more than {MAX_JSON_DEPTH} levels deep");
            return Err(SchemaError::new(message).at_offset(text, offset));
        }
    }
    serde_json::from_str(text).map_err(|error| {
        let message = error.to_string();
        let message = message.split(" at line ").next().unwrap_or_default();
        // serde_json counts the column in bytes.
        let lines_before = text
            .split_inclusive('\n')
            .take(error.line().saturating_sub(1));
        let offset = lines_before.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
        SchemaError::new(format!("invalid JSON: {message}")).at_offset(text, offset)
    })
}

/// Valid JSON without whitespace, and with one spelling for every string.
pub fn compact(text: &str) -> String {
    let mut compact = String::with_capacity(text.len());
    for (_, token) in tokens(text) {
        let has_escapes = token.contains('\\');
        match has_escapes.then(|| serde_json::from_str::<Value>(token)) {
            Some(Ok(string)) => compact.push_str(&string.to_string()),
            _ => compact.push_str(token),
        }
    }
    compact
}

/// Valid JSON with one member on each line. An array without objects or arrays in it stays on one line, if it is short.
pub fn pretty(text: &str) -> String {
    const MAX_INLINE_BYTES: usize = 60;
    let tokens: Vec<&str> = tokens(text).map(|(_, token)| token).collect();
    let fits_on_a_line = |rest: &[&str]| {
        let mut bytes = 0;
        let end = rest.iter().find(|token| {
            bytes += token.len();
            bytes > MAX_INLINE_BYTES || matches!(**token, "{" | "[" | "]")
        });
        end == Some(&"]")
    };
    let (mut out, mut depth, mut is_inline) = (String::new(), 0, false);
    let break_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.push_str(&"  ".repeat(depth));
    };
    for (index, &token) in tokens.iter().enumerate() {
        if matches!(token, "}" | "]") && !std::mem::take(&mut is_inline) {
            depth -= 1;
            break_line(&mut out, depth);
        }
        out.push_str(token);
        let rest = &tokens[index + 1..];
        match token {
            "{" if rest.first() == Some(&"}") => is_inline = true,
            "[" if fits_on_a_line(rest) => is_inline = true,
            "{" | "[" => {
                depth += 1;
                break_line(&mut out, depth);
            }
            "," if !is_inline => break_line(&mut out, depth),
            "," | ":" => out.push(' '),
            _ => {}
        }
    }
    out
}
