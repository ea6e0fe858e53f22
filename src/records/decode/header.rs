//! Decodes one header's value, whatever the record's other headers hold.
//!
//! Bytes do not say that they are a number, so only known names are read as one.

use std::fmt;

use klar_libraries::binary_header_number;

/// Text may have a few control characters, because an exception's message can quote a binary payload.
const MIN_BYTES_PER_CONTROL: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeaderValue<'a> {
    Null,
    /// Text with its line breaks.
    Text(&'a str),
    /// A number that is stored in binary.
    Number(i64),
    Bytes(&'a [u8]),
}

impl<'a> HeaderValue<'a> {
    pub fn decode(name: &[u8], value: Option<&'a [u8]>) -> HeaderValue<'a> {
        let Some(bytes) = value else {
            return HeaderValue::Null;
        };
        if let Some(number) = binary_header_number(name, bytes) {
            return HeaderValue::Number(number);
        }

        let is_control = |byte: &&u8| byte.is_ascii_control() && !b"\t\n\r".contains(byte);
        let controls = bytes.iter().filter(is_control).count();
        match str::from_utf8(bytes) {
            Ok(text) if controls <= bytes.len() / MIN_BYTES_PER_CONTROL => HeaderValue::Text(text),
            _ => HeaderValue::Bytes(bytes),
        }
    }
}

/// Bytes are written as `0x00ff`, which filters accept.
impl fmt::Display for HeaderValue<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HeaderValue::Null => out.write_str("null"),
            HeaderValue::Text(text) => out.write_str(text),
            HeaderValue::Number(number) => write!(out, "{number}"),
            HeaderValue::Bytes(bytes) => {
                out.write_str("0x")?;
                bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
            }
        }
    }
}
