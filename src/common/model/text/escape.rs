//! Escapes untrusted text, such as names, keys and client ids, for destinations where some characters have a special
//! meaning.
//!
//! There is one function per destination: [`one_line`] for a name or value within a line of a terminal or the window,
//! [`plain_text`] for whole lines, [`plain_json`] for JSON on a terminal, [`shell_word`] for a command to be pasted,
//! and [`file_name_part`] for a file name.

use std::borrow::Cow;
use std::fmt::Write as _;

use super::sequences::is_in_sequence;

/// The most characters of a text that go into a file name. File systems allow 255 bytes, and a topic name alone may
/// have 249.
const FILE_NAME_PART_CHARS: usize = 200;

/// Whether a character is invisible, moves the cursor, reorders text or breaks the layout.
pub fn is_hidden(c: char) -> bool {
    if c.is_ascii() {
        return c.is_ascii_control();
    }
    c.is_control()
        || matches!(c,
            '\u{00ad}' | '\u{034f}' | '\u{061c}' | '\u{115f}' | '\u{1160}' | '\u{180e}'
            | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
            | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff9}'..='\u{fffb}'
            | '\u{e000}'..='\u{f8ff}' | '\u{e0000}'..='\u{10ffff}')
}

/// Whether the character at this byte is hidden, and no part of an emoji or a word. Only such a character is escaped.
pub fn is_hidden_at(text: &str, at: usize) -> bool {
    let character = text[at..].chars().next();
    character.is_some_and(|c| is_hidden(c) && !is_in_sequence(text, at, c))
}

/// Whether [`one_line`] would escape anything.
pub fn has_hidden(text: &str) -> bool {
    text.match_indices(is_hidden)
        .any(|(at, _)| is_hidden_at(text, at))
}

/// Escapes hidden characters, so that the text stays on one line and shows what it really contains.
pub fn one_line(text: &str) -> Cow<'_, str> {
    escape_matching(text, is_hidden, |c, shown| shown.extend(c.escape_default()))
}

/// Escapes hidden characters except tabs and newlines.
pub fn plain_text(text: &str) -> Cow<'_, str> {
    let is_special = |c: char| is_hidden(c) && !matches!(c, '\t' | '\n');
    escape_matching(text, is_special, |c, shown| {
        shown.extend(c.escape_default())
    })
}

/// Returns equivalent JSON without any character that a terminal would interpret.
pub fn plain_json(json: &str) -> Cow<'_, str> {
    // ASCII control characters occur only between values; inside strings they are already escaped.
    let is_text = |c: char| c >= '\u{7f}' && is_hidden(c);
    escape_matching(json, is_text, |c, shown| {
        let mut units = [0; 2];
        for unit in c.encode_utf16(&mut units) {
            let _ = write!(shown, "\\u{unit:04x}");
        }
    })
}

/// Makes the text safe as part of a file name on any system: it cannot refer to another folder, drive or stream.
/// Characters that Kafka does not allow in a topic name become `_`.
pub fn file_name_part(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let chars = text.chars().take(FILE_NAME_PART_CHARS);
    chars.map(|c| if is_plain(c) { c } else { '_' }).collect()
}

/// Quotes the text as one word of a command line to be pasted: for PowerShell on Windows, for a POSIX shell elsewhere.
pub fn shell_word(text: &str) -> String {
    if cfg!(windows) {
        powershell_word(text)
    } else {
        posix_word(text)
    }
}

/// Quotes the text as one argument for PowerShell 7.3 or later. Earlier versions drop an empty argument, and do not
/// escape double quotes for the program. Hidden characters are built from their code points, and NUL is dropped, as in
/// [`posix_word`].
fn powershell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || r"_-./\:+".contains(c);
    // PowerShell takes such a word for one of its parameters, whose name ends at the dot or colon.
    let is_split = text.starts_with('-') && text.contains(['.', ':']);
    if !text.is_empty() && text.chars().all(is_plain) && !is_split {
        return text.to_owned();
    }

    let mut word = "\"".to_owned();
    for (at, c) in text.char_indices().filter(|(_, c)| *c != '\0') {
        match c {
            '"' | '$' | '`' | '\u{201c}'..='\u{201e}' => word.extend(['`', c]),
            _ if is_hidden_at(text, at) => {
                let _ = write!(word, "$([char]::ConvertFromUtf32({}))", u32::from(c));
            }
            _ => word.push(c),
        }
    }
    word.push('"');
    word
}

/// Quotes the text as one word for a POSIX shell. Terminals and line editors interpret hidden characters during a
/// paste, before the shell sees the quotes, so `printf` produces those. NUL is dropped, because an argument cannot
/// contain it.
fn posix_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./:,@+".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    let mut word = "'".to_owned();
    let mut in_printf = false;
    for (at, c) in text.char_indices().filter(|(_, c)| *c != '\0') {
        // A newline is harmless inside quotes, and `$( )` would strip it.
        let needs_printf = c != '\n' && is_hidden_at(text, at);
        match (in_printf, needs_printf) {
            (false, true) => word.push_str("'\"$(printf '"),
            (true, false) => word.push_str("')\"'"),
            _ => {}
        }
        in_printf = needs_printf;
        match c {
            _ if in_printf => {
                for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                    let _ = write!(word, "\\{byte:03o}");
                }
            }
            '\'' => word.push_str("'\\''"),
            _ => word.push(c),
        }
    }
    word.push_str(if in_printf { "')\"" } else { "'" });
    word
}

fn escape_matching(
    text: &str,
    is_special: impl Fn(char) -> bool,
    escape: impl Fn(char, &mut String),
) -> Cow<'_, str> {
    if !text.contains(&is_special) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for (at, c) in text.char_indices() {
        if is_special(c) && !is_in_sequence(text, at, c) {
            escape(c, &mut shown)
        } else {
            shown.push(c)
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Characters that are special in at least one destination.
    const SPECIAL_CHARS: &str =
        "'\"`$\\!;&|<>(){}*?~#%=- \t\r\n\u{1b}\u{3}\u{15}\u{7f}\u{9b}\u{202e}\u{2066}\u{feff}";

    /// Arbitrary text with many special characters.
    fn text() -> impl Strategy<Value = String> {
        let acting: Vec<char> = SPECIAL_CHARS.chars().collect();
        let one = prop_oneof![any::<char>(), proptest::sample::select(acting)];
        proptest::collection::vec(one, 0..24).prop_map(|chars| chars.into_iter().collect())
    }

    fn echo_through_shell(word: &str) -> Vec<u8> {
        let mut shell = std::process::Command::new("sh");
        let said = shell.args(["-c", &format!("printf %s {word}")]).output();
        said.unwrap().stdout
    }

    proptest! {
        #[test]
        fn one_line_escapes_every_hidden_character(text in text()) {
            let line = one_line(&text);
            prop_assert!(!has_hidden(&line), "{line:?}");
            prop_assert_eq!(one_line(&line), line.clone(), "escaping twice changes nothing");
            let layout = |c: char| matches!(c, '\t' | '\n');
            let pieces = text.split(layout).map(one_line).collect::<Vec<_>>();
            let plain = plain_text(&text);
            prop_assert_eq!(plain.split(layout).collect::<Vec<_>>(), pieces);
        }

        #[test]
        fn plain_json_is_equivalent_and_has_no_hidden_characters(text in text()) {
            let json = serde_json::to_string(&text).unwrap();
            let plain = plain_json(&json);
            prop_assert!(!has_hidden(&plain), "{plain:?}");
            prop_assert_eq!(serde_json::from_str::<String>(&plain).unwrap(), text);
        }

        #[test]
        fn file_name_part_cannot_escape_its_folder(text in text(), times in 1..40usize) {
            let folder = tempfile::tempdir().unwrap();
            let part = file_name_part(&format!("/../{text}").repeat(times));
            let name = format!("klar-{part}-2026-11-21-221705.jsonl");
            std::fs::write(folder.path().join(&name), "").unwrap();
            let made = std::fs::read_dir(folder.path()).unwrap().next().unwrap().unwrap();
            prop_assert_eq!(made.file_name(), name.as_str());
            prop_assert!(!name.contains(is_hidden) && !name.contains(['\\', ':']), "{name:?}");
        }

        #[cfg_attr(windows, ignore = "it has no sh")]
        #[test]
        fn shell_word_round_trips_through_a_shell(text in text()) {
            let text = text.replace('\0', "");
            let word = posix_word(&text);
            prop_assert!(!word.split('\n').any(has_hidden), "a terminal acts on {word:?}");
            prop_assert_eq!(echo_through_shell(&word), text.into_bytes(), "{}", word);
        }
    }

    #[test]
    fn a_topics_name_stays_as_it_is_in_a_file_name() {
        assert_eq!(file_name_part("shop.orders_v2-eu"), "shop.orders_v2-eu");
        assert_eq!(file_name_part("../a b\\c:d"), ".._a_b_c_d");
    }

    #[test]
    fn words_are_quoted_only_where_they_must_be() {
        let check = |text: &str, word: &str| assert_eq!(posix_word(text), word);
        check("billing-2.eu", "billing-2.eu");
        check("", "''");
        check("two words", "'two words'");
        check("it's; $(reboot)", r"'it'\''s; $(reboot)'");
        check("a\u{3}b", r#"'a'"$(printf '\003')"'b'"#);
    }

    #[test]
    #[cfg(unix)]
    #[ignore = "needs pwsh 7.3 or later"]
    fn powershell_word_round_trips_through_powershell() {
        let alphabet = "a1-.:,+@#$`'\"\\/ ;&|<>(){}[]*~%=\n\u{1b}\u{2013}\u{2019}\u{201d}";
        let mut texts = vec![String::new()];
        for first in alphabet.chars() {
            texts.push(first.to_string());
            for second in alphabet.chars() {
                texts.extend([format!("{first}{second}"), format!("{first}a{second}b")]);
            }
        }

        let mut script = r"env printf '%s\0'".to_owned();
        for word in texts.iter().map(|text| powershell_word(text)) {
            write!(script, " {word} --name={word}").unwrap();
        }
        let mut pwsh = std::process::Command::new("pwsh");
        pwsh.args(["-NoProfile", "-Command", &script]);
        let output = pwsh.output().unwrap();
        assert!(output.status.success(), "{output:?}");

        let printed = String::from_utf8(output.stdout).unwrap();
        let mut received = printed.split('\0');
        for text in texts {
            assert_eq!(received.next().unwrap(), text);
            assert_eq!(received.next().unwrap(), format!("--name={text}"));
        }
    }

    #[test]
    fn powershell_word_escapes_special_characters() {
        let check = |text: &str, word: &str| assert_eq!(powershell_word(text), word);
        check(r"C:\Users\ada\klar", r"C:\Users\ada\klar");
        check("", r#""""#);
        check(r"C:\Ada L\", r#""C:\Ada L\""#);
        check("-5", "-5");
        check("-eu.billing", r#""-eu.billing""#);
        check("-K:", r#""-K:""#);
        check("1,2", r#""1,2""#);
        check("it's $5 `a`", r#""it's `$5 ``a``""#);
        check(r#"a\"b"#, r#""a\`"b""#);
        check("a\u{1b}b\0", r#""a$([char]::ConvertFromUtf32(27))b""#);
    }
}
