//! Decodes one header's value, whatever the record's other headers hold.
//!
//! Bytes do not say that they are a number, so only known names are read as one. Kafka Connect, Kafka Streams and
//! SmallRye's retry topics write their numbers as text, and need no entry.

use std::fmt;
use std::ops::{Range, RangeInclusive};

const INT: RangeInclusive<usize> = 4..=4;
const LONG: RangeInclusive<usize> = 8..=8;
/// Java's `BigInteger` writes as few bytes as it can.
const BIG_INTEGER: RangeInclusive<usize> = 1..=8;

/// The headers that hold a signed big-endian number, with its length in bytes.
const NUMBER_HEADERS: &[(&str, RangeInclusive<usize>)] = &[
    // Spring Kafka
    ("kafka_dlt-original-partition", INT),
    ("kafka_dlt-original-offset", LONG),
    ("kafka_dlt-original-timestamp", LONG),
    ("kafka_original-partition", INT),
    ("kafka_original-offset", LONG),
    ("kafka_original-timestamp", LONG),
    ("kafka_deliveryAttempt", INT),
    ("kafka_replyPartition", INT),
    // Newer versions write the attempts as an int.
    ("retry_topic-attempts", BIG_INTEGER),
    ("retry_topic-backoff-timestamp", BIG_INTEGER),
    ("retry_topic-original-timestamp", BIG_INTEGER),
    // Spring Cloud Stream
    ("x-original-partition", INT),
    ("x-original-offset", LONG),
    ("x-original-timestamp", LONG),
];

/// Offsets, counts and timestamps are in this range. Anything else has another encoding, such as little-endian.
const PLAUSIBLE_NUMBERS: Range<i64> = -1..1 << 48;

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
        if let Some(number) = binary_number(name, bytes) {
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

pub fn binary_number(name: &[u8], bytes: &[u8]) -> Option<i64> {
    let mut known = NUMBER_HEADERS.iter();
    let (_, lengths) = known.find(|(known, _)| known.as_bytes() == name)?;
    // Other producers use the same names for digits.
    if !lengths.contains(&bytes.len()) || bytes.iter().all(u8::is_ascii_graphic) {
        return None;
    }

    let mut extended = [if bytes[0] < 0x80 { 0 } else { 0xff }; 8];
    extended[8 - bytes.len()..].copy_from_slice(bytes);
    Some(i64::from_be_bytes(extended)).filter(|number| PLAUSIBLE_NUMBERS.contains(number))
}
