//! Formats a record's bytes for display: as a line of text, or as a hex dump.
//!
//! Control, invisible and direction-changing characters become escapes.

use std::fmt::Write as _;

use klar_model::{escape_character, is_hidden_at, utf8_prefix, without_split_sequence};
pub use klar_model::{hex_preview, key_preview};

/// The syntax style of a span of text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SyntaxStyle {
    #[default]
    Plain,
    /// The name in a JSON object.
    Name,
    String,
    Number,
    /// `true`, `false`, or the constant of an enum.
    Keyword,
    Punctuation,
    /// An escape that stands for an unprintable character.
    Escape,
}

/// A one-line preview of at most `limit` characters: escaped text, or hex digits if it is not text. `total_len` is the
/// length of the complete value; a truncated preview ends in `…`.
pub fn preview(bytes: &[u8], total_len: u64, limit: usize) -> String {
    let Some(text) = utf8_prefix(bytes, total_len) else {
        return hex_preview(bytes, total_len, limit);
    };
    let is_partial = (bytes.len() as u64) < total_len;
    let text = if is_partial {
        without_split_sequence(text)
    } else {
        text
    };

    let mut line = String::new();
    let mut length = 0;
    for (at, c) in text.char_indices() {
        if length >= limit {
            return format!("{}…", without_split_sequence(&line));
        }
        if is_hidden_at(text, at) {
            let escaped = escape_character(c);
            length += escaped.len();
            line.push_str(&escaped);
        } else {
            length += 1;
            line.push(c);
        }
    }
    if is_partial {
        line.push('…');
    }
    line
}

/// One row of a hex dump.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HexDumpRow {
    pub position: String,
    pub digits: String,
    pub text: String,
}

/// The number of bytes per row of a hex dump that is `columns` characters wide.
pub fn hex_bytes_per_row(columns: usize) -> usize {
    // A row has the position, two gaps, and per byte three characters of hex and one of text.
    match columns {
        0..=36 => 4,
        37..=70 => 8,
        _ => 16,
    }
}

/// The number of rows in a hex dump of `length` bytes.
pub fn hex_row_count(length: usize, bytes_per_row: usize) -> usize {
    length.div_ceil(bytes_per_row)
}

/// One row of a hex dump; short rows are padded so that columns stay in line.
pub fn hex_row(bytes: &[u8], row: usize, bytes_per_row: usize) -> HexDumpRow {
    let start = (row * bytes_per_row).min(bytes.len());
    let here = &bytes[start..(start + bytes_per_row).min(bytes.len())];
    let wide = if bytes.len() > 0x1_0000 { 6 } else { 4 };
    let mut digits = String::with_capacity(bytes_per_row * 3);
    let mut text = String::with_capacity(bytes_per_row);
    for at in 0..bytes_per_row {
        match here.get(at) {
            Some(byte) => {
                let _ = write!(digits, "{byte:02x} ");
                text.push(if byte.is_ascii_graphic() || *byte == b' ' {
                    char::from(*byte)
                } else {
                    '.'
                });
            }
            None => digits.push_str("   "),
        }
    }
    digits.pop();
    HexDumpRow {
        position: format!("{start:0wide$x}"),
        digits,
        text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previews_are_one_line() {
        for (bytes, total_len, expected) in [
            (&b"bike-17"[..], 7, "bike-17"),
            (b"bike-17", 900, "bike-17…"),
            (b"0123456789abc", 13, "0123456789…"),
            ("❤\u{fe0f}".as_bytes(), 6, "❤\u{fe0f}"),
            ("a\u{fe0f}".as_bytes(), 4, r"a\u{fe0f}"),
            ("👩\u{200d}".as_bytes(), 11, "👩…"),
            ("01234567👩\u{200d}💻".as_bytes(), 19, "01234567👩…"),
            (b"a\nb", 3, "a\\nb"),
            (b"\xff\x00\x01", 3, "0xff0001"),
            (b"\xff\x00\x01\x02\x03\x04", 6, "0xff000102…"),
            (b"a\xc3", 900, "a…"),
            (b"a\xc3", 2, "0x61c3"),
        ] {
            assert_eq!(preview(bytes, total_len, 10), expected, "{bytes:?}");
        }
    }

    #[test]
    fn hex_rows_stay_in_line() {
        let row = hex_row(b"{\"order\":1}\n", 1, 8);
        assert_eq!(
            row,
            HexDumpRow {
                position: "0008".into(),
                digits: "3a 31 7d 0a            ".into(),
                text: ":1}.".into()
            }
        );
        assert_eq!(hex_row_count(12, 8), 2);
        assert_eq!(hex_row_count(0, 8), 0);
        assert_eq!(hex_row(&[0; 0x2_0000], 1, 16).position, "000010");
    }
}
