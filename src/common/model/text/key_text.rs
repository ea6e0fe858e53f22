//! Writes a record's key so that different keys look different.
//!
//! An ordinary key is written as it is. One that could be taken for another key stands in quotes, with escapes.

use std::fmt::Write as _;

use super::escape::is_hidden;

/// It stands for each of several spaces in a row.
pub const VISIBLE_SPACE: char = '␣';

/// The key on one line. With `is_cut`, the text is only the key's beginning, and the result ends in `…`.
pub fn key_text(text: &str, is_cut: bool) -> String {
    let ellipsis = if is_cut { "…" } else { "" };
    if !needs_quotes(text, is_cut) {
        return format!("{text}{ellipsis}");
    }

    let mut shown = String::from('"');
    for (at, character) in text.char_indices() {
        let code = u32::from(character);
        match character {
            ' ' if text[..at].ends_with(' ') || text[at + 1..].starts_with(' ') => {
                shown.push(VISIBLE_SPACE);
            }
            '\\' | '\n' | '\r' | '\t' => shown.extend(character.escape_default()),
            _ if !needs_escape(character) => shown.push(character),
            _ if character.is_ascii() => _ = write!(shown, "\\x{code:02x}"),
            _ => _ = write!(shown, "\\u{{{code:04x}}}"),
        }
    }
    shown + if is_cut { ellipsis } else { "\"" }
}

/// Combining accents count, because the same letter exists as one character.
fn needs_escape(character: char) -> bool {
    is_hidden(character)
        || (character.is_whitespace() && character != ' ')
        || matches!(character, VISIBLE_SPACE | '\u{300}'..='\u{36f}')
}

fn needs_quotes(text: &str, is_cut: bool) -> bool {
    if text.contains(needs_escape) || text.contains("  ") || text.starts_with(' ') {
        return true;
    }
    if is_cut {
        return false;
    }

    // A key in quotes of its own must not look like the quoted form of another.
    let mut inner = text;
    while let Some(unquoted) = inner
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
    {
        inner = unquoted;
    }
    let is_hex = |digits: &str| digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    matches!(inner, "" | "null" | "no key")
        || inner.starts_with(' ')
        || inner.ends_with([' ', '…'])
        || inner.strip_prefix("0x").is_some_and(is_hex)
        || (inner != text && inner.contains('\\'))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn only_a_key_that_could_be_mistaken_is_quoted() {
        for (key, shown) in [
            ("customer-9", "customer-9"),
            (r#"{"id": 9}"#, r#"{"id": 9}"#),
            (r#""ada""#, r#""ada""#),
            (r"C:\new", r"C:\new"),
            (r#"{"id":9} "#, r#""{"id":9} ""#),
            ("a  b", "\"a␣␣b\""),
            ("a\r\n", r#""a\r\n""#),
            ("a\u{a0}b", r#""a\u{00a0}b""#),
            ("e\u{301}", r#""e\u{0301}""#),
            ("", r#""""#),
            ("null", r#""null""#),
            ("0xff", r#""0xff""#),
        ] {
            assert_eq!(key_text(key, false), shown);
        }
        assert_eq!(key_text("a b ", true), "a b …");
    }

    #[test]
    fn no_two_keys_have_the_same_text() {
        let parts = ["", " ", "\"", "\\", "n", "\n", "␣", "null"];
        let mut keys = vec![String::new()];
        for _ in 0..5 {
            let longer = |key: &String| parts.map(|part| format!("{key}{part}"));
            keys = keys.iter().flat_map(longer).collect();
        }

        let mut by_text = BTreeMap::new();
        for key in &keys {
            assert_eq!(*by_text.entry(key_text(key, false)).or_insert(key), key);
        }
    }
}
