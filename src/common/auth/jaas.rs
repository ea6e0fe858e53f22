//! JAAS configurations: the value of `sasl.jaas.config`, `module flag option=value …;`, and files with sections of such
//! entries. The module is only a name here; it is never loaded. Errors never quote the text, which holds passwords.

use std::collections::BTreeMap;
use std::fmt;

use zeroize::Zeroizing;

/// One login module with its options.
#[derive(Default)]
pub struct JaasConfig {
    pub module: String,
    options: BTreeMap<String, Zeroizing<String>>,
}

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

impl JaasConfig {
    /// Reads the value of `sasl.jaas.config`.
    ///
    /// # Errors
    /// What is wrong with its syntax.
    pub fn parse(text: &str) -> Result<JaasConfig, &'static str> {
        let mut rest = text;
        let config = parse_entry(&mut rest)?;
        skip_blanks(&mut rest);
        if rest.is_empty() {
            Ok(config)
        } else {
            Err("it takes one login module, so nothing may follow the semicolon")
        }
    }

    /// An option that is set and not empty.
    pub fn option(&self, name: &str) -> Option<&str> {
        let value = self.options.get(name)?.as_str();
        (!value.is_empty()).then_some(value)
    }

    /// The options whose names start with `prefix`, by the rest of their names.
    pub fn options_with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let options = self.options.iter();
        options.filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }
}

impl fmt::Debug for JaasConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JaasConfig").finish_non_exhaustive()
    }
}

/// The name of a class without its package, if it is one of Kafka's. Flink and Spark put a prefix before Kafka's packages.
pub fn kafka_class_name(class: &str) -> Option<&str> {
    let (package, name) = class.trim().rsplit_once('.')?;
    package.contains("org.apache.kafka.").then_some(name)
}

/// Reads a JAAS file, `name { entry … }; …`, into the entries of each section. An error names its line.
pub(crate) fn parse_jaas_file(text: &str) -> Result<BTreeMap<String, Vec<JaasConfig>>, String> {
    let mut rest = text.trim_start_matches('\u{feff}');
    parse_sections(&mut rest).map_err(|why| {
        let read = &text[..text.len() - rest.len()];
        format!("line {}: {why}", read.matches('\n').count() + 1)
    })
}

fn parse_sections(rest: &mut &str) -> Result<BTreeMap<String, Vec<JaasConfig>>, &'static str> {
    let mut sections = BTreeMap::new();
    loop {
        skip_blanks(rest);
        if rest.is_empty() {
            return Ok(sections);
        }
        let end = rest.find(|c: char| c.is_whitespace() || c == '{');
        let (name, after) = rest.split_at(end.unwrap_or(rest.len()));
        *rest = after;
        if !consume_char(rest, '{') {
            return Err("a section is written Name { … };");
        }
        let mut entries = Vec::new();
        while !consume_char(rest, '}') {
            if rest.is_empty() {
                return Err("a section must end with };");
            }
            entries.push(parse_entry(rest)?);
        }
        consume_char(rest, ';');
        if sections
            .insert(name.trim_matches('"').to_owned(), entries)
            .is_some()
        {
            return Err("two sections have the same name");
        }
    }
}

fn parse_entry(rest: &mut &str) -> Result<JaasConfig, &'static str> {
    let module = parse_word(rest)?;
    if !FLAGS.contains(&parse_word(rest)?.to_lowercase().as_str()) {
        return Err("the login module must be followed by `required`");
    }
    let mut options = BTreeMap::new();
    while !consume_char(rest, ';') {
        if rest.is_empty() || rest.starts_with('}') {
            return Err(
                "it must end with a semicolon. To continue on the next line, end the line with a backslash",
            );
        }
        let name = parse_word(rest)?;
        if !consume_char(rest, '=') {
            return Err(
                "options are written name=\"value\". A backslash continues a line only as its last character",
            );
        }
        options.insert(name, Zeroizing::new(parse_word(rest)?));
    }
    Ok(JaasConfig { module, options })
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
