//! Sees through the common ways to put a value into another field: Base64, hex, percent signs, backslashes and unsalted hashes.
//!
//! It cannot find salted or keyed hashes, or encrypted values: without the secret, they look random.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use percent_encoding::percent_decode;
use ring::digest::{self, Algorithm, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA384, SHA512};

/// Eight bytes in Base64. Less than that occurs by chance.
const MIN_ENCODED_BYTES: usize = 11;
const MD5_BYTES: usize = 16;
const UNICODE_ESCAPE_BYTES: usize = "u00eb".len();

/// The bytes that the text, or a word in it, may stand for.
pub fn decodings(text: &[u8]) -> Vec<Vec<u8>> {
    // Most texts have no long word in any of the alphabets, which one pass shows.
    let mut found = Vec::new();
    for run in long_words(text, b"+/-_") {
        let hex_words = long_words(run, b"").map(|word| word.strip_prefix(b"0x").unwrap_or(word));
        found.extend(hex_words.filter_map(|word| hex::decode(word).ok()));
        found.extend(
            long_words(run, b"+/").filter_map(|word| BASE64_STANDARD_NO_PAD.decode(word).ok()),
        );
        found.extend(
            long_words(run, b"-_").filter_map(|word| BASE64_URL_SAFE_NO_PAD.decode(word).ok()),
        );
    }

    if text.contains(&b'%') {
        found.push(percent_decode(text).collect());
    }
    // A form writes a space as a plus sign.
    if text.contains(&b'+') {
        let spaced = text
            .iter()
            .map(|&byte| if byte == b'+' { b' ' } else { byte });
        found.push(percent_decode(&Vec::from_iter(spaced)).collect());
    }
    if text.contains(&b'\\') {
        found.push(without_escapes(text));
    }
    found
}

/// Resolves the escapes of JSON anywhere in a text. JSON inside JSON doubles its backslashes, so a run counts as one.
fn without_escapes(text: &[u8]) -> Vec<u8> {
    let mut parts = text.split(|byte| *byte == b'\\');
    let mut plain = parts.next().unwrap_or_default().to_vec();

    // One character may take two escapes.
    let mut units = Vec::new();
    for part in parts.filter(|part| !part.is_empty()) {
        let mut rest = part;
        if let Some(unit) = utf16_unit(part) {
            units.push(unit);
            rest = &part[UNICODE_ESCAPE_BYTES..];
        }
        if !rest.is_empty() {
            plain.extend(String::from_utf16_lossy(&std::mem::take(&mut units)).bytes());
            plain.extend(rest);
        }
    }

    plain.extend(String::from_utf16_lossy(&units).bytes());
    plain
}

/// The number in an escape such as `u00eb`, which follows a backslash.
fn utf16_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.get(..UNICODE_ESCAPE_BYTES)?.strip_prefix(b"u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

/// The words of letters, digits and these signs that are long enough to be an encoding.
fn long_words<'a, const N: usize>(
    text: &'a [u8],
    signs: &'a [u8; N],
) -> impl Iterator<Item = &'a [u8]> {
    let words = text.split(move |byte| !byte.is_ascii_alphanumeric() && !signs.contains(byte));
    words.filter(|word| word.len() >= MIN_ENCODED_BYTES)
}

pub fn is_hash_length(bytes: usize) -> bool {
    bytes == MD5_BYTES || sha_of_length(bytes).is_some()
}

/// The hash of this many bytes, by MD5, SHA-1 or SHA-2. Returns `None` if none of them has that length.
pub fn hash_of_length(value: &[u8], bytes: usize) -> Option<Vec<u8>> {
    if bytes == MD5_BYTES {
        return Some(md5::compute(value).0.to_vec());
    }
    Some(
        digest::digest(sha_of_length(bytes)?, value)
            .as_ref()
            .to_vec(),
    )
}

fn sha_of_length(bytes: usize) -> Option<&'static Algorithm> {
    let mut algorithms = [&SHA1_FOR_LEGACY_USE_ONLY, &SHA256, &SHA384, &SHA512].into_iter();
    algorithms.find(|algorithm| algorithm.output_len() == bytes)
}
