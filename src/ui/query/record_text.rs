//! Formats a record's bytes as lines for display: escaped, wrapped and split into styled spans.
//!
//! No line is longer than requested or than [`MAX_RUN_BYTES`], whatever the record holds. Control, invisible and
//! direction-changing characters and bytes that are not UTF-8 become escapes.

use std::fmt::Write as _;
use std::ops::Range;

use klar_model::is_hidden;

/// The longest run of record text that is laid out at once; longer ones freeze the layout.
pub const MAX_RUN_BYTES: usize = 16 * 1024;
/// Bytes of a record shown at first, and added each time more is asked for.
pub const PAGE_BYTES: usize = 256 * 1024;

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

/// Styled text, wrapped into lines.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WrappedText {
    text: String,
    lines: Vec<Range<usize>>,
    /// The byte offset at which each style starts.
    styles: Vec<(usize, SyntaxStyle)>,
}

impl WrappedText {
    pub fn len(&self) -> usize {
        self.lines.len()
    }

    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// One line, as spans of one style each.
    pub fn line(&self, index: usize) -> impl Iterator<Item = (&str, SyntaxStyle)> {
        let range = self.lines.get(index).cloned().unwrap_or_default();
        let first = self
            .styles
            .partition_point(|(start, _)| *start <= range.start);
        (first.saturating_sub(1)..self.styles.len())
            .map_while(move |at| {
                let (start, tone) = self.styles[at];
                let end = self
                    .styles
                    .get(at + 1)
                    .map_or(self.text.len(), |next| next.0);
                let (start, end) = (start.max(range.start), end.min(range.end));
                (start < range.end).then(|| (&self.text[start..end.max(start)], tone))
            })
            .filter(|(text, _)| !text.is_empty())
    }
}

/// Builds a [`WrappedText`], wrapping at a number of characters.
#[derive(Debug)]
pub struct WrappedTextWriter {
    output: WrappedText,
    columns: usize,
    line_start: usize,
    column: usize,
    indent: usize,
}

impl WrappedTextWriter {
    /// Lines hold at most `columns` characters.
    pub fn new(columns: usize) -> WrappedTextWriter {
        WrappedTextWriter {
            output: WrappedText::default(),
            // An escape of eight characters must fit, and four bytes a character stay within a run.
            columns: columns.clamp(12, MAX_RUN_BYTES / 4),
            line_start: 0,
            column: 0,
            indent: 0,
        }
    }

    /// Ends the line; the next one, and what it wraps into, begins `indent` characters in.
    pub fn end_line(&mut self, indent: usize) {
        self.break_line();
        self.indent = indent.min(self.columns / 2);
        self.start_line();
    }

    fn break_line(&mut self) {
        self.output
            .lines
            .push(self.line_start..self.output.text.len());
        self.line_start = self.output.text.len();
        self.column = 0;
    }

    fn start_line(&mut self) {
        if self.indent > 0 {
            self.set_style(SyntaxStyle::Plain);
            self.output
                .text
                .extend(std::iter::repeat_n(' ', self.indent));
            self.column = self.indent;
        }
    }

    fn set_style(&mut self, tone: SyntaxStyle) {
        if self.output.styles.last().is_none_or(|last| last.1 != tone) {
            self.output.styles.push((self.output.text.len(), tone));
        }
    }

    /// Adds characters that need no escaping; they stay together if a line can hold them.
    pub fn push_word(&mut self, word: &str, tone: SyntaxStyle) {
        let length = word.chars().count();
        if self.column + length > self.columns && self.column > self.indent {
            self.break_line();
            self.start_line();
        }
        self.set_style(tone);
        self.output.text.push_str(word);
        self.column += length;
    }

    /// Adds any text, escaping what cannot be shown.
    pub fn push_text(&mut self, text: &str, tone: SyntaxStyle, style: EscapeStyle) {
        let mut plain = 0;
        for (at, c) in text.char_indices() {
            if self.column >= self.columns {
                self.output.text.push_str(&text[plain..at]);
                plain = at;
                self.break_line();
                self.start_line();
                self.set_style(tone);
            }
            if is_hidden(c) {
                self.output.text.push_str(&text[plain..at]);
                plain = at + c.len_utf8();
                self.push_word(&escape(c, style), SyntaxStyle::Escape);
                self.set_style(tone);
            } else {
                if at == plain {
                    self.set_style(tone);
                }
                self.column += 1;
            }
        }
        self.output.text.push_str(&text[plain..]);
    }

    /// Adds bytes that may not be UTF-8.
    pub fn push_bytes(&mut self, bytes: &[u8], tone: SyntaxStyle, style: EscapeStyle) {
        for chunk in bytes.utf8_chunks() {
            self.push_text(chunk.valid(), tone, style);
            for byte in chunk.invalid() {
                self.push_word(&format!("\\x{byte:02x}"), SyntaxStyle::Escape);
            }
        }
    }

    pub fn finish(mut self) -> WrappedText {
        if self.line_start < self.output.text.len() || self.output.lines.is_empty() {
            self.break_line();
        }
        self.output
    }
}

/// How an unprintable character is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EscapeStyle {
    /// `\u{202e}`
    Braces,
    /// `\u202e`, as in JSON.
    Json,
}

fn escape(c: char, style: EscapeStyle) -> String {
    let code = u32::from(c);
    match (c, style) {
        ('\n', _) => "\\n".to_owned(),
        ('\r', _) => "\\r".to_owned(),
        ('\t', _) => "\\t".to_owned(),
        (_, EscapeStyle::Braces) if code < 0x80 => format!("\\x{code:02x}"),
        (_, EscapeStyle::Json) if code < 0x1_0000 => format!("\\u{code:04x}"),
        _ => format!("\\u{{{code:04x}}}"),
    }
}

/// Bytes as lines of text; line feeds break lines.
pub fn format_text(bytes: &[u8], columns: usize) -> WrappedText {
    let mut writer = WrappedTextWriter::new(columns);
    let mut lines = bytes.split(|byte| *byte == b'\n').peekable();
    while let Some(line) = lines.next() {
        let ended = lines.peek().is_some();
        // A line feed after a carriage return is one line break, not an escape and a break.
        let line = line.strip_suffix(b"\r").filter(|_| ended).unwrap_or(line);
        writer.push_bytes(line, SyntaxStyle::Plain, EscapeStyle::Braces);
        if ended {
            writer.end_line(0);
        }
    }
    writer.finish()
}

/// A one-line preview of at most `limit` characters: escaped text, or hex digits if it is not text. `total_len` is the
/// length of the complete value; a truncated preview ends in `…`.
pub fn preview(bytes: &[u8], total_len: u64, limit: usize) -> String {
    let (text, cut_char) = match std::str::from_utf8(bytes) {
        Ok(text) => (text, false),
        Err(error) if error.error_len().is_none() && (bytes.len() as u64) < total_len => {
            let valid = &bytes[..error.valid_up_to()];
            (std::str::from_utf8(valid).unwrap_or(""), true)
        }
        Err(_) => return hex_preview(bytes, total_len, limit),
    };
    let mut line = String::new();
    let mut length = 0;
    for c in text.chars() {
        if length >= limit {
            line.push('…');
            return line;
        }
        if is_hidden(c) {
            let escaped = escape(c, EscapeStyle::Braces);
            length += escaped.len();
            line.push_str(&escaped);
        } else {
            length += 1;
            line.push(c);
        }
    }
    if cut_char || (bytes.len() as u64) < total_len {
        line.push('…');
    }
    line
}

/// Like [`preview`], but always in hex digits.
pub fn hex_preview(bytes: &[u8], total_len: u64, limit: usize) -> String {
    let shown = bytes.len().min(limit.saturating_sub(2) / 2);
    let mut line = String::from("0x");
    for byte in &bytes[..shown] {
        let _ = write!(line, "{byte:02x}");
    }
    if (shown as u64) < total_len {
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

    fn lines(sheet: &WrappedText) -> Vec<String> {
        (0..sheet.len())
            .map(|index| sheet.line(index).map(|(text, _)| text).collect())
            .collect()
    }

    #[test]
    fn text_is_wrapped_and_escaped() {
        for (bytes, expected) in [
            (&b""[..], vec![""]),
            (b"one\ntwo", vec!["one", "two"]),
            (b"one\r\ntwo\r", vec!["one", "two\\r"]),
            (b"12345678901234567", vec!["123456789012", "34567"]),
            (b"a\tb\x07c", vec!["a\\tb\\x07c"]),
            (b"a\xff\xfeb", vec!["a\\xff\\xfeb"]),
            ("ab\u{202e}cd".as_bytes(), vec!["ab\\u{202e}cd"]),
            ("äöüß".as_bytes(), vec!["äöüß"]),
            (b"12345678\xff\xff", vec!["12345678\\xff", "\\xff"]),
        ] {
            assert_eq!(lines(&format_text(bytes, 12)), expected, "{bytes:?}");
        }
    }

    #[test]
    fn escapes_have_their_own_style() {
        let sheet = format_text("ab\u{202e}cd".as_bytes(), 40);
        let spans: Vec<_> = sheet.line(0).collect();
        assert_eq!(
            spans,
            [
                ("ab", SyntaxStyle::Plain),
                ("\\u{202e}", SyntaxStyle::Escape),
                ("cd", SyntaxStyle::Plain)
            ]
        );
    }

    #[test]
    fn no_line_is_longer_than_a_run_even_without_a_break() {
        let long = "ä".repeat(1024 * 1024);
        let sheet = format_text(long.as_bytes(), usize::MAX);
        assert!(sheet.len() > 1);
        for index in 0..sheet.len() {
            let bytes: usize = sheet.line(index).map(|(text, _)| text.len()).sum();
            assert!(bytes <= MAX_RUN_BYTES);
        }
        assert_eq!(lines(&sheet).concat(), long);
    }

    #[test]
    fn previews_are_one_line() {
        for (bytes, total_len, expected) in [
            (&b"bike-17"[..], 7, "bike-17"),
            (b"bike-17", 900, "bike-17…"),
            (b"0123456789abc", 13, "0123456789…"),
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
