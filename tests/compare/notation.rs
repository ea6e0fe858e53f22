//! How values are written in sequence files: JSON whose keys and plain words need no quotes, and whose
//! commas may be left out.

use serde_json::{Map, Number, Value};

/// Characters that end a word without quotes.
const MARKS: &str = "{}[],:\"";

/// Reads one value and nothing after it.
pub fn parse(text: &str) -> Result<Value, String> {
    let mut rest = text;
    let value = value(&mut rest)?;
    match rest.trim() {
        "" => Ok(value),
        more => Err(format!("unexpected: {more}")),
    }
}

/// Writes a value on one line so that [`parse`] reads it again.
pub fn print(value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            let fields: Vec<String> = fields
                .iter()
                .map(|(name, value)| format!("{}: {}", text(name), print(value)))
                .collect();
            format!("{{{}}}", fields.join(", "))
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(print).collect();
            format!("[{}]", items.join(", "))
        }
        Value::String(words) => text(words),
        other => other.to_string(),
    }
}

fn text(words: &str) -> String {
    let plain = !words.is_empty()
        && !words.contains(|c: char| c.is_whitespace() || MARKS.contains(c) || c.is_control())
        && word(words) == Value::String(words.to_owned());
    if plain {
        words.to_owned()
    } else {
        Value::String(words.to_owned()).to_string()
    }
}

fn value(rest: &mut &str) -> Result<Value, String> {
    *rest = rest.trim_start();
    match rest.chars().next() {
        None => Err("a value is missing".to_owned()),
        Some('{') => object(rest),
        Some('[') => array(rest),
        Some('"') => quoted(rest).map(Value::String),
        Some(_) => plain(rest).map(word),
    }
}

fn object(rest: &mut &str) -> Result<Value, String> {
    let mut fields = Map::new();
    *rest = &rest[1..];
    while !closes(rest, '}')? {
        let name = if rest.starts_with('"') {
            quoted(rest)?
        } else {
            plain(rest)?.to_owned()
        };
        *rest = rest.trim_start();
        *rest = rest
            .strip_prefix(':')
            .ok_or_else(|| format!("expected `:` after {name}"))?;
        fields.insert(name, value(rest)?);
    }
    Ok(Value::Object(fields))
}

fn array(rest: &mut &str) -> Result<Value, String> {
    let mut items = Vec::new();
    *rest = &rest[1..];
    while !closes(rest, ']')? {
        items.push(value(rest)?);
    }
    Ok(Value::Array(items))
}

/// Skips blanks and commas; whether the closing mark came, which is skipped, too.
fn closes(rest: &mut &str, mark: char) -> Result<bool, String> {
    *rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
    if rest.is_empty() {
        return Err(format!("`{mark}` is missing"));
    }
    let closed = rest.strip_prefix(mark);
    *rest = closed.unwrap_or(rest);
    Ok(closed.is_some())
}

fn quoted(rest: &mut &str) -> Result<String, String> {
    let mut stream = serde_json::Deserializer::from_str(rest).into_iter::<String>();
    let text = stream
        .next()
        .ok_or("a text is missing")?
        .map_err(|error| error.to_string())?;
    let end = stream.byte_offset();
    *rest = &rest[end..];
    Ok(text)
}

fn plain<'a>(rest: &mut &'a str) -> Result<&'a str, String> {
    let end = rest
        .find(|c: char| c.is_whitespace() || MARKS.contains(c))
        .unwrap_or(rest.len());
    if end == 0 {
        return Err(format!("unexpected: {rest}"));
    }
    let (word, after) = rest.split_at(end);
    *rest = after;
    Ok(word)
}

fn word(word: &str) -> Value {
    match word {
        "null" => Value::Null,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        _ => match (word.parse::<i64>(), word.parse::<f64>()) {
            (Ok(number), _) => Value::Number(number.into()),
            (_, Ok(number)) if word.starts_with(|c: char| c == '-' || c.is_ascii_digit()) => {
                Number::from_f64(number).map_or(Value::String(word.to_owned()), Value::Number)
            }
            _ => Value::String(word.to_owned()),
        },
    }
}
