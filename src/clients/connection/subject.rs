//! The subject of a certificate as text, from which a client's principal is derived.

use super::certificate::ParsedX509;
use super::der::{DerReader, MalformedDer, SET};

/// The attribute types that RFC 2253 names. All others are written as numbers, with their values in hexadecimal.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
/// A principal must fit into a string of the protocol when a request is forwarded.
const MAX_SUBJECT_BYTES: usize = 4_096;
const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const T61_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const GENERAL_STRING: u8 = 0x1b;
const BMP_STRING: u8 = 0x1e;

/// The subject of a certificate in DER, as Java's `X500Principal::getName` writes it (RFC 2253).
pub fn certificate_subject(der: &[u8]) -> Option<String> {
    let subject = format_name(ParsedX509::parse(der).ok()?.subject).ok();
    subject.filter(|subject| subject.len() <= MAX_SUBJECT_BYTES)
}

fn format_name(name: &[u8]) -> Result<String, MalformedDer> {
    let mut reader = DerReader(name);
    let mut parts = Vec::new();
    while !reader.is_empty() {
        let mut set = reader.enter(SET)?;
        let mut attributes = Vec::new();
        while !set.is_empty() {
            let (id, value) = set.sequence_with_oid()?;
            attributes.push(format_attribute(&dotted(id)?, value)?);
        }
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Ok(parts.join(","))
}

fn format_attribute(id: &str, mut value: DerReader) -> Result<String, MalformedDer> {
    let hex: String = value.0.iter().map(|byte| format!("{byte:02x}")).collect();
    let Some((_, keyword)) = KEYWORDS.iter().find(|(known, _)| *known == id) else {
        return Ok(format!("{id}=#{hex}"));
    };
    // Invalid text is not repaired, because two subjects would then share a principal.
    let text = match value.read_any()? {
        (UTF8_STRING | PRINTABLE_STRING | IA5_STRING | GENERAL_STRING, bytes) => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        (T61_STRING, bytes) => Some(encoding_rs::mem::decode_latin1(bytes).into_owned()),
        (BMP_STRING, bytes) => encoding_rs::UTF_16BE
            .decode_without_bom_handling_and_without_replacement(bytes)
            .map(String::from),
        _ => None,
    };
    Ok(match text {
        Some(text) => format!("{keyword}={}", escape(&text)),
        None => format!("{keyword}=#{hex}"),
    })
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let start = text.len() - text.trim_start_matches(BLANKS).len();
    let inside = start..text.trim_end_matches(BLANKS).len();
    let escaped = text.char_indices().map(|(at, c)| match c {
        '\0' => "\\00".to_owned(),
        _ if ",=+<>#;\"\\".contains(c) || !inside.contains(&at) => format!("\\{c}"),
        _ => c.to_string(),
    });
    escaped.collect()
}

/// An object identifier as numbers with dots.
fn dotted(id: &[u8]) -> Result<String, MalformedDer> {
    let mut numbers = Vec::new();
    for digits in id.split_inclusive(|byte| byte & 0x80 == 0) {
        let add = |sum: u128, byte: &u8| Some(sum.checked_mul(128)? + u128::from(byte & 0x7f));
        let number = digits.iter().try_fold(0, add).ok_or(MalformedDer)?;
        if numbers.is_empty() {
            // The first two numbers are encoded as one.
            let first = (number / 40).min(2);
            numbers.extend([first, number - first * 40]);
        } else {
            numbers.push(number);
        }
    }
    let numbers: Vec<String> = numbers.iter().map(u128::to_string).collect();
    Ok(numbers.join("."))
}
