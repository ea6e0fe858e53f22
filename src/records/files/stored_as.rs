//! The columns `key_stored_as` and `value_stored_as`, with which an import turns decoded text back into its bytes.
//!
//! An export encodes each text again. Where that gives other bytes, the column has the stored ones, with a checksum of
//! the text so that an edit is never ignored. `docs/reference/files.md` has the syntax.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klar_decode::{SchemaOrigin, TypedValueEncoder, encode_fixed_width, leading_schema_id};
use klar_model::{FormatChoice, RecordFormat};
use klar_schema::json_tokens;
use ring::digest::{SHA256, digest};

use super::{excerpt, json};

/// The member in which a plain line names its Protobuf message.
pub const MESSAGE_MEMBER: &str = "@type";

const FIXED_WIDTH_FORMATS: [(&str, RecordFormat); 6] = [
    ("short", RecordFormat::Short),
    ("integer", RecordFormat::Integer),
    ("long", RecordFormat::Long),
    ("float", RecordFormat::Float),
    ("double", RecordFormat::Double),
    ("uuid", RecordFormat::Uuid),
];

/// A key or value as compact JSON, and what it was decoded from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecodedJson {
    pub json: String,
    pub format: RecordFormat,
    pub schema: Option<SchemaOrigin>,
    /// Whether an edit must be Latin-1, which stored ASCII does not show.
    pub is_latin1: bool,
}

impl DecodedJson {
    /// The column's content. `text` is what an import reads in place of `bytes`. `None` if they are equal.
    pub fn stored_as(&self, text: Option<&[u8]>, bytes: &[u8]) -> Option<String> {
        let original = || format!("check={} bytes={}", checksum(text), STANDARD.encode(bytes));
        if let Some(schema) = &self.schema {
            let mut words = vec![format!("registry schema={:08x}", schema.fingerprint)];
            words.extend(schema.id.map(|id| format!("id={id}")));
            words.extend(schema.message.iter().map(|name| format!("message={name}")));
            if !(schema.is_reproducible && text.is_some_and(|text| self.is_meant_by(text))) {
                words.push(format!("start={} {}", schema.start, original()));
            }
            return Some(words.join(" "));
        }
        if self.is_latin1 {
            return Some(format!("binary text=latin-1 {}", original()));
        }
        if text == Some(bytes) {
            return None;
        }

        let gives_bytes = |name| {
            text.is_some_and(|text| {
                StoredAs(name)
                    .encode(text)
                    .is_ok_and(|encoded| encoded == bytes)
            })
        };
        let fixed = FIXED_WIDTH_FORMATS
            .iter()
            .find(|(_, format)| *format == self.format);
        let name = match (fixed, self.format) {
            (Some((name, _)), _) => *name,
            (_, RecordFormat::Json) if gives_bytes("spaced-json") => {
                return Some("spaced-json".into());
            }
            (_, RecordFormat::Json) => "json",
            _ => "binary",
        };
        Some(if gives_bytes(name) {
            name.to_owned()
        } else {
            format!("{name} {}", original())
        })
    }

    /// Whether an encoder takes the text for this JSON. A table may reorder fields, and a string loses its quotes.
    fn is_meant_by(&self, text: &[u8]) -> bool {
        if !self.json.starts_with('"') {
            return text == self.json.as_bytes();
        }
        let text = String::from_utf8_lossy(text);
        !text.trim_start().starts_with(['{', '[', '"', '\0']) && json::check(&text, 0).is_err()
    }

    /// The JSON for a plain line, which has no column to name a Protobuf message in.
    pub fn line(&self, bytes: &[u8]) -> String {
        if let Some(stored) = self.stored_line(bytes) {
            return stored.to_owned();
        }

        let schema = self
            .schema
            .as_ref()
            .filter(|schema| !schema.is_default_message);
        match schema
            .and_then(|schema| schema.message.as_ref())
            .zip(self.json.strip_prefix('{'))
        {
            Some((name, "}")) => format!("{{\"{MESSAGE_MEMBER}\":\"{name}\"}}"),
            Some((name, rest)) => format!("{{\"{MESSAGE_MEMBER}\":\"{name}\",{rest}"),
            None => self.json.clone(),
        }
    }

    /// The stored text, if it is one line that differs from the JSON only in spelling, such as spaces or escapes.
    fn stored_line<'a>(&self, bytes: &'a [u8]) -> Option<&'a str> {
        let text = str::from_utf8(bytes).ok()?;
        let parse = |text| serde_json::from_str::<serde_json::Value>(text).ok();
        let is_same = text == self.json
            || self.format == RecordFormat::Uuid && text == self.json.trim_matches('"')
            || self.format == RecordFormat::Json
                && !text.contains(char::is_control)
                && parse(text)? == parse(&self.json)?;
        is_same.then_some(text)
    }

    /// Whether an import of [`DecodedJson::line`] gives these bytes, with their schema if they have one.
    pub fn survives_as_line(&self, bytes: &[u8]) -> bool {
        match &self.schema {
            Some(schema) => schema.is_reproducible,
            None => self.format == RecordFormat::Text || self.stored_line(bytes).is_some(),
        }
    }
}

/// The content of such a column: a format, and then `name=value` pairs.
#[derive(Clone, Copy)]
pub struct StoredAs<'a>(pub &'a str);

impl<'a> StoredAs<'a> {
    pub fn get(self, name: &str) -> Option<&'a str> {
        self.0
            .split(' ')
            .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    /// The stored bytes, if the column has them.
    pub fn bytes(self) -> Result<Option<Vec<u8>>, String> {
        let bytes = self.get("bytes").map(|base64| STANDARD.decode(base64));
        bytes
            .transpose()
            .map_err(|_| "its stored bytes are not base64".to_owned())
    }

    pub fn is_unedited(self, text: Option<&[u8]>) -> bool {
        self.get("check")
            .is_some_and(|check| check == checksum(text))
    }

    /// The stored bytes, if the column has them and the text is as it was exported.
    pub fn original(self, text: Option<&[u8]>) -> Result<Option<Vec<u8>>, String> {
        if !self.is_unedited(text) {
            return Ok(None);
        }
        self.bytes()
    }

    /// The id of the schema that it was stored with.
    pub fn schema_id(self) -> Option<i32> {
        match self.get("id") {
            Some(id) => id.parse().ok(),
            None => leading_schema_id(&self.bytes().ok()??),
        }
    }

    /// The bytes for a key or value that is imported without a subject.
    pub fn restore(self, text: Option<&[u8]>) -> Result<Option<Vec<u8>>, String> {
        match self.original(text)? {
            None => text.map(|text| self.encode(text)).transpose(),
            original => Ok(original),
        }
    }

    fn encode(self, text: &[u8]) -> Result<Vec<u8>, String> {
        let name = self.0.split(' ').next().unwrap_or_default();
        let string = String::from_utf8_lossy(text);
        let is_json = || json::check(&string, 0).is_ok();
        if let Some((_, format)) = FIXED_WIDTH_FORMATS.iter().find(|(known, _)| *known == name) {
            let json = if is_json() {
                string.to_string()
            } else {
                json::quoted(&string)
            };
            return encode_fixed_width(*format, json.as_bytes()).map_err(|error| error.message);
        }

        match name {
            "spaced-json" if is_json() => Ok(with_spaces(&json::compact(&string))),
            "json" if is_json() => match self.bytes()? {
                Some(stored) => restore_non_finite(&string, &String::from_utf8_lossy(&stored)),
                None => Ok(text.to_vec()),
            },
            "json" | "spaced-json" => Ok(text.to_vec()),
            "registry" => Err("it was stored with a schema".into()),
            "binary" => {
                let original = self.bytes()?;
                let format = match self.get("text") {
                    None => FormatChoice::Auto,
                    Some("latin-1") => FormatChoice::Latin1,
                    Some(other) => {
                        return Err(format!("`{}` is not a text encoding", excerpt(other)));
                    }
                };
                let encoder = original
                    .and_then(|original| TypedValueEncoder::like(original, format))
                    .ok_or("it was edited, and its bytes do not show their format or schema")?;
                encoder.encode(text).map_err(|error| error.message)
            }
            _ => Err(format!("`{}` is not a format", excerpt(name))),
        }
    }
}

/// An export is valid JSON, so it has quoted each NaN and infinity of the `stored` text. This removes those quotes.
fn restore_non_finite(edited: &str, stored: &str) -> Result<Vec<u8>, String> {
    let stored: Vec<&str> = json_tokens(stored).map(|(_, token)| token).collect();
    let mut quoted_words = Vec::new();
    for word in json::NON_FINITE
        .into_iter()
        .filter(|word| stored.contains(word))
    {
        let quoted = json::quoted(word);
        if stored.contains(&quoted.as_str()) {
            return Err(format!(
                "it was edited, and has {word} both as a number and as text"
            ));
        }
        quoted_words.push(quoted);
    }

    let mut restored = String::with_capacity(edited.len());
    let mut copied = 0;
    for (at, token) in json_tokens(edited) {
        if quoted_words.iter().any(|quoted| quoted == token) {
            restored.extend([&edited[copied..at], token.trim_matches('"')]);
            copied = at + token.len();
        }
    }
    restored.push_str(&edited[copied..]);
    Ok(restored.into_bytes())
}

fn checksum(text: Option<&[u8]>) -> String {
    let Some(text) = text else {
        return "null".into();
    };
    let hash = digest(&SHA256, text);
    let first = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    format!("{:016x}", u64::from_be_bytes(*first))
}

/// Puts a space after each comma and colon, as Python's `json.dumps` does.
fn with_spaces(compact: &str) -> Vec<u8> {
    let (mut spaced, mut in_string, mut is_escaped) = (Vec::new(), false, false);
    for byte in compact.bytes() {
        spaced.push(byte);
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b',' | b':' if !in_string => spaced.push(b' '),
            _ => {}
        }
    }
    spaced
}
