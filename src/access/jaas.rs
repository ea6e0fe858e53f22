//! The value of `sasl.jaas.config`: `module flag option=value …;`. The module is only a name here; it is never loaded.

use std::collections::BTreeMap;

use super::SecretString;

/// One login module with its options.
#[derive(Debug, Default)]
pub struct JaasConfig {
    pub module: String,
    pub options: BTreeMap<String, SecretString>,
}

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

impl JaasConfig {
    /// Errors never quote the text, which holds a password.
    pub fn parse(text: &str) -> Result<JaasConfig, &'static str> {
        let mut rest = text;
        let module = parse_word(&mut rest)?;
        if !FLAGS.contains(&parse_word(&mut rest)?.to_lowercase().as_str()) {
            return Err("the login module must be followed by `required`");
        }
        let mut options = BTreeMap::new();
        while !consume_char(&mut rest, ';') {
            if rest.is_empty() {
                return Err(
                    "it must end with a semicolon. To continue on the next line, end the line with a backslash",
                );
            }
            let name = parse_word(&mut rest)?;
            if !consume_char(&mut rest, '=') {
                return Err(
                    "options are written name=\"value\". A backslash continues a line only as its last character",
                );
            }
            options.insert(name, SecretString::new(parse_word(&mut rest)?));
        }
        skip_blanks(&mut rest);
        if rest.is_empty() {
            Ok(JaasConfig { module, options })
        } else {
            Err("a client has one login module, so nothing may follow the semicolon")
        }
    }

    /// An option that is set and not empty.
    pub fn option(&self, name: &str) -> Option<&str> {
        let value = self.options.get(name)?.expose();
        (!value.is_empty()).then_some(value)
    }
}

/// Skips spaces and comments.
fn skip_blanks(rest: &mut &str) {
    loop {
        *rest = rest.trim_start();
        let end = match rest.get(..2) {
            Some("//") => "\n",
            Some("/*") => "*/",
            _ => return,
        };
        *rest = rest[2..].split_once(end).map_or("", |(_, after)| after);
    }
}

fn consume_char(rest: &mut &str, sign: char) -> bool {
    skip_blanks(rest);
    let after = rest.strip_prefix(sign);
    *rest = after.unwrap_or(rest);
    after.is_some()
}

/// A bare word or a quoted string.
fn parse_word(rest: &mut &str) -> Result<String, &'static str> {
    if let Some(quote) = ['"', '\'']
        .into_iter()
        .find(|quote| consume_char(rest, *quote))
    {
        return parse_quoted(rest, quote).ok_or("a quotation mark is not closed");
    }
    if rest.starts_with(['“', '”', '„', '‘', '’']) {
        return Err("it has typographic quotation marks. Replace them with straight ones");
    }
    let end = rest.find(|c: char| c.is_whitespace() || c == '=' || c == ';');
    let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
    *rest = after;
    Ok(word.to_owned())
}

/// The rest of a string, with the escapes of Java's `StreamTokenizer`.
fn parse_quoted(rest: &mut &str, quote: char) -> Option<String> {
    let mut text = String::new();
    let mut chars = rest.chars();
    loop {
        let c = match chars.next()? {
            c if c == quote => break,
            '\\' => parse_escape(&mut chars)?,
            c => c,
        };
        text.push(c);
    }
    *rest = chars.as_str();
    Some(text)
}

fn parse_escape(chars: &mut std::str::Chars) -> Option<char> {
    let first = chars.next()?;
    let Some(mut code) = first.to_digit(8) else {
        // These letters stand for the control characters from 7 on, in this order.
        let control = "abtnvfr".find(first);
        return Some(control.map_or(first, |nth| char::from(7 + nth as u8)));
    };
    for _ in 0..if code < 4 { 2 } else { 1 } {
        if let Some(digit) = chars.clone().next()?.to_digit(8) {
            code = code * 8 + digit;
            chars.next();
        }
    }
    char::from_u32(code)
}
