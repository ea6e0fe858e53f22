//! The values that simulated producers write. Each identifies itself, so a consumer can verify what it received.

use klar_protocol::records::{OwnedRecord, RecordView};

/// Bytes of a value's own number at its front.
const NUMBER_BYTES: usize = 8;

/// The value with this number, `bytes` long (never shorter than its number).
pub(crate) fn value(number: u64, bytes: usize) -> Vec<u8> {
    let mut value = Vec::with_capacity(bytes.max(NUMBER_BYTES));
    value.extend_from_slice(&number.to_be_bytes());
    value.extend((NUMBER_BYTES..bytes).map(|at| filler(number, at)));
    value
}

/// The number of a record read, and whether its bytes are the ones written. A tombstone has them in a header.
pub(crate) fn decode_record(record: &RecordView<'_>) -> Option<(u64, bool)> {
    let headers = || record.headers().find_map(|(_, value)| value);
    record.value.or_else(headers).and_then(decode_value)
}

/// The number of a record that owns its bytes, unless they are damaged.
pub(crate) fn decode_owned_record(record: &OwnedRecord) -> Option<u64> {
    let headers = || record.headers.iter().find_map(|(_, value)| value.as_ref());
    let (number, is_intact) = decode_value(record.value.as_ref().or_else(headers)?)?;
    is_intact.then_some(number)
}

/// The number of a value read, and whether its bytes are the ones written.
pub(crate) fn decode_value(value: &[u8]) -> Option<(u64, bool)> {
    let number = u64::from_be_bytes(*value.first_chunk::<NUMBER_BYTES>()?);
    let rest = value.iter().enumerate().skip(NUMBER_BYTES);
    let mut wrong = rest.filter(|(at, byte)| **byte != filler(number, *at));
    Some((number, wrong.next().is_none()))
}

fn filler(number: u64, at: usize) -> u8 {
    (number as u8).wrapping_mul(31).wrapping_add(at as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_names_itself_and_shows_damage() {
        let mut bytes = value(77, 20);
        assert_eq!(decode_value(&bytes), Some((77, true)));
        bytes[15] ^= 1;
        assert_eq!(decode_value(&bytes), Some((77, false)));
        assert_eq!(decode_value(&value(3, 0)), Some((3, true)));
        assert_eq!(decode_value(b"short"), None);
    }
}
