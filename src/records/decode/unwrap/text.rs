//! Text that is not UTF-8.
//!
//! `encoding_rs` decodes it, but cannot write UTF-16. The guess is written by hand, because a payload is short and more often
//! binary than text, which `chardetng` never answers. docs/reference/decoding.md has the rule.

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::primitive::as_plain_text;
use crate::sink::{FieldError, FieldResult};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TextEncoding {
    Utf16 {
        is_big_endian: bool,
        has_mark: bool,
    },
    /// As in browsers, this includes the signs that Windows-1252 adds, such as `€`.
    Latin1,
}

impl TextEncoding {
    pub fn label(self) -> &'static str {
        match self {
            TextEncoding::Utf16 { .. } => "UTF-16",
            TextEncoding::Latin1 => "Latin-1",
        }
    }

    pub fn has_mark(self) -> bool {
        matches!(self, TextEncoding::Utf16 { has_mark: true, .. })
    }

    /// The kind of UTF-16 that a payload has, if it is UTF-16 at all. An empty one gets Java's.
    pub fn utf16_like(payload: &[u8]) -> TextEncoding {
        let zeros = |first| {
            payload
                .iter()
                .skip(first)
                .step_by(2)
                .filter(|byte| **byte == 0)
                .count()
        };
        let (is_big_endian, has_mark) = match Encoding::for_bom(payload) {
            None if payload.is_empty() => (true, true),
            Some((marked, _)) if marked == UTF_16BE => (true, true),
            Some((marked, _)) if marked == UTF_16LE => (false, true),
            _ => (zeros(0) > zeros(1), false),
        };
        TextEncoding::Utf16 {
            is_big_endian,
            has_mark,
        }
    }

    /// The encoding in which a payload that is not plain text looks like text.
    pub fn suggested_by(payload: &[u8]) -> Option<TextEncoding> {
        // Nearly all bytes are valid in both encodings, so without a mark the text must be mostly ASCII.
        let is_plausible = |encoding: &TextEncoding| {
            encoding.plain_text(payload).is_some_and(|text| {
                let ascii = text.bytes().filter(u8::is_ascii).count();
                encoding.has_mark() || ascii >= 3 && ascii * 3 >= text.chars().count() * 2
            })
        };
        let latin1 = is_legacy_text(payload).then_some(TextEncoding::Latin1);
        std::iter::once(TextEncoding::utf16_like(payload))
            .chain(latin1)
            .find(is_plausible)
    }

    pub fn plain_text(self, payload: &[u8]) -> Option<String> {
        let text = self.decode(payload).ok()?;
        as_plain_text(text.as_bytes()).is_some().then_some(text)
    }

    pub fn decode(self, payload: &[u8]) -> FieldResult<String> {
        let encoding = match self {
            TextEncoding::Utf16 {
                is_big_endian: true,
                ..
            } => UTF_16BE,
            TextEncoding::Utf16 { .. } => UTF_16LE,
            TextEncoding::Latin1 => WINDOWS_1252,
        };
        match encoding.decode_with_bom_removal(payload) {
            (text, false) => Ok(text.into_owned()),
            (_, true) => Err(FieldError::new(format!("invalid {}", self.label()))),
        }
    }

    pub fn encode(self, text: &str) -> FieldResult<Vec<u8>> {
        if let TextEncoding::Utf16 {
            is_big_endian,
            has_mark,
        } = self
        {
            let units = has_mark
                .then_some(0xfeff)
                .into_iter()
                .chain(text.encode_utf16());
            let to_bytes = if is_big_endian {
                u16::to_be_bytes
            } else {
                u16::to_le_bytes
            };
            return Ok(units.flat_map(to_bytes).collect());
        }

        let is_unmappable =
            |character: &char| WINDOWS_1252.encode(character.encode_utf8(&mut [0; 4])).2;
        match text
            .chars()
            .filter(|character| !character.is_ascii())
            .find(is_unmappable)
        {
            Some(character) => Err(FieldError::new(format!("Latin-1 has no {character:?}"))),
            None => Ok(WINDOWS_1252.encode(text).0.into_owned()),
        }
    }
}

/// Whether the bytes are not UTF-8, not even cut off or damaged, and avoid the rare signs of Windows-1252.
fn is_legacy_text(payload: &[u8]) -> bool {
    let is_rare = |byte: &u8| matches!(byte, 0x7f | 0x81..=0x83 | 0x86..=0x90 | 0x98 | 0x9d | 0xff);
    !payload.is_ascii()
        && payload.utf8_chunks().all(|chunk| chunk.valid().is_ascii())
        && !payload.iter().any(is_rare)
}
