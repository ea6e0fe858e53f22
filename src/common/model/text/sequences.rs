//! Recognizes the invisible characters that belong to ordinary text: in emoji (Unicode Technical Standard #51), in
//! Persian and Indic words, and in Japanese names.
//!
//! Each is accepted only once, and only beside a character that it changes. So no run of them can carry a hidden text.

use unicode_properties::UnicodeEmoji as _;

const NON_JOINER: char = '\u{200c}';
const JOINER: char = '\u{200d}';
const TEXT_STYLE: char = '\u{fe0e}';
const EMOJI_STYLE: char = '\u{fe0f}';
const KEYCAP: char = '\u{20e3}';

const BLACK_FLAG: &str = "\u{1f3f4}";
/// What follows [`BLACK_FLAG`] for England, Scotland and Wales. Any other tags are invisible letters.
const FLAG_TAGS: [&str; 3] = [
    "\u{e0067}\u{e0062}\u{e0065}\u{e006e}\u{e0067}\u{e007f}",
    "\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}",
    "\u{e0067}\u{e0062}\u{e0077}\u{e006c}\u{e0073}\u{e007f}",
];
const TAG_BYTES: usize = 4;

/// Whether the invisible `character` at the byte `at` is part of an emoji or a word.
pub(super) fn is_in_sequence(text: &str, at: usize, character: char) -> bool {
    let before = &text[..at];
    let after = &text[at + character.len_utf8()..];

    match character {
        JOINER if ends_with_emoji(before) => after.starts_with(is_emoji),
        JOINER | NON_JOINER => {
            before.ends_with(is_virama)
                || before.ends_with(is_joining_letter) && after.starts_with(is_joining_letter)
        }
        EMOJI_STYLE if before.ends_with(is_keycap_base) => after.starts_with(KEYCAP),
        TEXT_STYLE | EMOJI_STYLE => before.ends_with(is_emoji),
        '\u{e0020}'..='\u{e007f}' => FLAG_TAGS.iter().any(|tags| {
            (0..tags.len()).step_by(TAG_BYTES).any(|split| {
                text[at..].starts_with(&tags[split..])
                    && before_tags(before, &tags[..split]).is_some()
            })
        }),
        '\u{e0100}'..='\u{e011f}' => before.ends_with(is_ideograph),
        _ => false,
    }
}

/// The beginning of a longer text, without the invisible rest of a sequence that the cut has split. That rest would
/// be shown as escapes.
pub fn without_split_sequence(start: &str) -> &str {
    if let Some(before) = start.strip_suffix([JOINER, NON_JOINER])
        && (ends_with_emoji(before) || before.ends_with(is_joining_letter))
    {
        return before;
    }
    if let Some(before) = start.strip_suffix(EMOJI_STYLE)
        && before.ends_with(is_keycap_base)
    {
        return before;
    }

    let flag = FLAG_TAGS.iter().find_map(|tags| {
        let mut splits = (TAG_BYTES..tags.len()).step_by(TAG_BYTES);
        splits.find_map(|split| before_tags(start, &tags[..split]))
    });
    flag.unwrap_or(start)
}

/// The text up to its last black flag, if exactly these tags follow that.
fn before_tags<'a>(text: &'a str, tags: &str) -> Option<&'a str> {
    text.strip_suffix(tags)
        .filter(|rest| rest.ends_with(BLACK_FLAG))
}

/// Unicode also counts digits, `#` and `*`, because of the keycaps.
fn is_emoji(character: char) -> bool {
    !character.is_ascii() && character.is_emoji_char()
}

fn ends_with_emoji(text: &str) -> bool {
    text.strip_suffix(EMOJI_STYLE)
        .unwrap_or(text)
        .ends_with(is_emoji)
}

fn is_keycap_base(character: char) -> bool {
    matches!(character, '0'..='9' | '#' | '*')
}

/// A letter or mark of Arabic, Syriac, or the scripts from Devanagari to Sinhala.
fn is_joining_letter(character: char) -> bool {
    matches!(character, '\u{620}'..='\u{77f}' | '\u{900}'..='\u{dff}')
        && (character.is_alphabetic() || is_virama(character))
}

/// The sign that removes an Indic consonant's vowel. It has the same place in each block except Sinhala's.
fn is_virama(character: char) -> bool {
    match character {
        '\u{900}'..='\u{d7f}' => u32::from(character) % 0x80 == 0x4d,
        _ => character == '\u{dca}',
    }
}

fn is_ideograph(character: char) -> bool {
    matches!(character, '\u{3400}'..='\u{4dbf}' | '\u{4e00}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{323af}')
}

#[cfg(test)]
mod tests {
    use crate::{key_preview, key_text, one_line, plain_json, plain_text, shell_word};

    const ORDINARY: [&str; 11] = [
        "❤\u{fe0f}",
        "☺\u{fe0e}",
        "👨\u{200d}👩\u{200d}👧",
        "👩🏽\u{200d}💻",
        "🏳\u{fe0f}\u{200d}🌈",
        "1\u{fe0f}\u{20e3}",
        "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}",
        "می\u{200c}خواهم",
        "ශ්\u{200d}රී",
        "അവന്\u{200d}",
        "葛\u{e0100}飾",
    ];

    #[test]
    fn ordinary_text_gets_no_escapes_even_where_it_is_cut() {
        for text in ORDINARY {
            for shown in [one_line(text), plain_text(text), plain_json(text)] {
                assert_eq!(shown, text);
            }
            assert_eq!(key_text(text, false), text);
            assert!(shell_word(text).contains(text), "{text:?}");

            for end in 1..=text.len() {
                let (bytes, len) = (text.as_bytes(), text.len() as u64);
                for cut in [
                    key_preview(bytes, len, end),
                    key_preview(&bytes[..end], len, 99),
                ] {
                    assert!(!one_line(&cut).contains(['\\', '"']), "{cut:?}");
                }
            }
        }
    }

    #[test]
    fn the_same_characters_are_escaped_anywhere_else() {
        for (text, shown) in [
            ("ad\u{200d}min", r"ad\u{200d}min"),
            ("ad\u{200c}min", r"ad\u{200c}min"),
            ("1\u{200d}2", r"1\u{200d}2"),
            ("a\u{fe0f}", r"a\u{fe0f}"),
            ("1\u{fe0f}", r"1\u{fe0f}"),
            ("a\u{e0100}", r"a\u{e0100}"),
            ("👍\u{200d}", r"👍\u{200d}"),
            ("👍\u{200b}👍", r"👍\u{200b}👍"),
            ("👍\u{200d}\u{200d}👍", r"👍\u{200d}\u{200d}👍"),
            ("👍\u{fe01}", r"👍\u{fe01}"),
            ("❤\u{fe0f}\u{fe0f}", "❤\u{fe0f}\\u{fe0f}"),
            ("葛\u{e0100}\u{e0101}", "葛\u{e0100}\\u{e0101}"),
            (
                "🏴\u{e0067}\u{e0062}\u{e007f}",
                r"🏴\u{e0067}\u{e0062}\u{e007f}",
            ),
            ("ب\u{200c}\u{200c}ب", r"ب\u{200c}\u{200c}ب"),
            ("ب\u{202e}ب", r"ب\u{202e}ب"),
        ] {
            assert_eq!(one_line(text), shown);
            assert_eq!(key_text(text, false), format!("\"{shown}\""));
        }
    }
}
