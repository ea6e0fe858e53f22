//! The syntax of client configuration files: Java's `.properties`, and kcat's `key=value` lines.
//!
//! They differ in the backslash: Java reads it as an escape, kcat as itself, except that it drops those before `:` and
//! `=`. A key that only librdkafka has is always read as kcat reads it. So are all others in a file that has such a key
//! and none that only Java has.

use klar_encoding::UnmarkedEncoding;

use super::SecretString;

const LIBRDKAFKA_KEYS: &[&str] = &[
    "metadata.broker.list",
    "sasl.mechanisms",
    "sasl.username",
    "sasl.password",
    "ssl.ca.",
    "ssl.certificate.",
    "ssl.key.location",
    "ssl.key.pem",
    "enable.ssl.certificate.verification",
];
const JAVA_KEYS: &[&str] = &[
    "sasl.jaas.config",
    "ssl.truststore.",
    "ssl.keystore.type",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
];
const BAD_ESCAPE: &str = "\\u needs four hexadecimal digits. Write a backslash as \\\\";

/// One key with its value, which is trimmed as Kafka's clients trim it.
#[derive(Debug)]
pub struct ConfigProperty {
    pub key: String,
    pub value: SecretString,
    /// Counted from 1.
    pub line: usize,
}

/// Parses a file's properties in order. An error is a line number and a message.
pub fn parse(bytes: &[u8]) -> Result<Vec<ConfigProperty>, (usize, &'static str)> {
    let text = klar_encoding::decode(bytes, UnmarkedEncoding::Utf8OrLatin1).map_err(|error| {
        (
            error.line,
            "this is not text in the encoding that the file's byte order mark names",
        )
    })?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let starts = |line: &str, keys: &[&str]| keys.iter().any(|key| line.starts_with(key));
    let has = |keys| text.lines().any(|line| starts(line.trim_start(), keys));
    let is_kcat = has(LIBRDKAFKA_KEYS) && !has(JAVA_KEYS);
    let mut lines = text.lines().map(str::trim_start).zip(1..);
    let mut properties = Vec::new();
    while let Some((first, line)) = lines.next() {
        if first.contains('\0') {
            return Err((line, "this is not a text file"));
        }
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let is_literal = is_kcat || starts(first, LIBRDKAFKA_KEYS);
        let mut whole = if is_literal {
            unescape_separators(first)
        } else {
            first.to_owned()
        };
        let mut last = first;
        while !is_literal && has_continuation(last) {
            whole.pop();
            last = lines.next().map_or("", |(next, _)| next);
            whole.push_str(last);
        }
        let read = |text: &str| {
            if is_literal {
                Ok(text.to_owned())
            } else {
                unescape(text).ok_or((line, BAD_ESCAPE))
            }
        };
        let (key, value) = split(&whole);
        let (key, value) = (read(key)?, SecretString::new(read(value)?.trim()));
        properties.push(ConfigProperty { key, value, line });
    }
    Ok(properties)
}

/// Reads text as the value of a Java property: joins continued lines and resolves escapes. Other line breaks stay.
///
/// # Errors
/// An escape is malformed. The message does not quote the text.
pub fn parse_property_value(text: &str) -> Result<String, &'static str> {
    let mut whole = String::new();
    let mut is_continued = false;
    for line in text.split_inclusive('\n') {
        let line = if is_continued {
            line.trim_start_matches([' ', '\t'])
        } else {
            line
        };
        let content = line.trim_end_matches(['\r', '\n']);
        is_continued = has_continuation(content);
        whole.push_str(if is_continued {
            &content[..content.len() - 1]
        } else {
            line
        });
    }
    unescape(&whole).ok_or(BAD_ESCAPE)
}

fn has_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// The key ends at the first `=`, `:` or space that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    for (at, c) in line.char_indices() {
        if !is_escaped && (c == '=' || c == ':' || c.is_whitespace()) {
            let rest = line[at..].trim_start();
            return (&line[..at], rest.strip_prefix(['=', ':']).unwrap_or(rest));
        }
        is_escaped = !is_escaped && c == '\\';
    }
    (line, "")
}

/// kcat drops every backslash before `:` and `=`, because Java writes those escaped.
fn unescape_separators(line: &str) -> String {
    let mut plain = String::with_capacity(line.len());
    for c in line.chars() {
        if c == ':' || c == '=' {
            plain.truncate(plain.trim_end_matches('\\').len());
        }
        plain.push(c);
    }
    plain
}

fn unescape(text: &str) -> Option<String> {
    // Two \u escapes may make one character.
    let mut units: Vec<u16> = Vec::new();
    let mut chars = text.chars();
    while let Some(mut c) = chars.next() {
        if c == '\\' {
            c = match chars.next() {
                Some('u') => {
                    let digit = |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)? as u16);
                    units.push((0..4).try_fold(0_u16, digit)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some(other) => other,
                None => break,
            };
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}
