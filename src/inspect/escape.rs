//! Text that people and programs chose, such as names, keys and client ids, on its way to where some characters act.
//!
//! One function per destination: [`one_line`] for a name or value in a line of a terminal or the window,
//! [`plain_text`] for whole lines, [`plain_json`] for JSON on a terminal, [`shell_word`] for a command that is pasted,
//! [`file_name_part`] for the name of a file.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Characters of a text that go into a file's name. File systems take 255 bytes, and a topic's name alone may have 249.
const FILE_NAME_PART_CHARS: usize = 200;

/// Whether a character would vanish, move the cursor or others about, or break the layout.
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

/// The text with its hidden characters escaped, so that it stays one line and looks like what it is.
pub fn one_line(text: &str) -> Cow<'_, str> {
    escaped(text, is_hidden, |c, shown| shown.extend(c.escape_default()))
}

/// Text that is laid out in lines and columns, with its other hidden characters escaped.
pub fn plain_text(text: &str) -> Cow<'_, str> {
    let acts = |c: char| is_hidden(c) && !matches!(c, '\t' | '\n');
    escaped(text, acts, |c, shown| shown.extend(c.escape_default()))
}

/// JSON that means the same and holds no character a terminal acts on.
pub fn plain_json(json: &str) -> Cow<'_, str> {
    // What is below stands between values; within them it is escaped already.
    let is_text = |c: char| c >= '\u{7f}' && is_hidden(c);
    escaped(json, is_text, |c, shown| {
        let mut units = [0; 2];
        for unit in c.encode_utf16(&mut units) {
            let _ = write!(shown, "\\u{unit:04x}");
        }
    })
}

/// The text as a part of a file's name on any system: it names no other folder, drive or stream. Characters that Kafka
/// does not allow in a topic's name become `_`.
pub fn file_name_part(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let chars = text.chars().take(FILE_NAME_PART_CHARS);
    chars.map(|c| if is_plain(c) { c } else { '_' }).collect()
}

/// The text as one word of a command line that is pasted: of PowerShell on Windows, of a POSIX shell elsewhere.
pub fn shell_word(text: &str) -> String {
    if cfg!(windows) {
        powershell_word(text)
    } else {
        posix_word(text)
    }
}

/// The text as one word of PowerShell, as version 5.1 passes it to a program; the Command Prompt understands it, too, if
/// nothing in it acts. Hidden characters are made by their numbers, and NUL is left out, as in [`posix_word`].
fn powershell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || r"_-./\:+".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    let mut word = "\"".to_owned();
    // The program takes two backslashes for one where a quote follows.
    let mut backslashes = 0;
    for c in text.chars().filter(|c| *c != '\0') {
        match c {
            '"' => {
                word.extend(std::iter::repeat_n('\\', backslashes + 1));
                word.push_str("`\"");
            }
            '$' | '`' | '\u{201c}'..='\u{201e}' => word.extend(['`', c]),
            _ if is_hidden(c) => {
                let _ = write!(word, "$([char]::ConvertFromUtf32({}))", u32::from(c));
            }
            _ => word.push(c),
        }
        backslashes = if c == '\\' { backslashes + 1 } else { 0 };
    }
    word.extend(std::iter::repeat_n('\\', backslashes));
    word.push('"');
    word
}

/// The text as one word of a POSIX shell's command line. Terminals and line editors act on hidden characters while a
/// command is pasted, before the shell sees its quotes, so `printf` makes those. NUL is left out: no command can be
/// given one.
fn posix_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./:,@+".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    // A line's end within quotes ends nothing, and `$( )` would drop it.
    let is_made = |c: char| is_hidden(c) && c != '\n';
    let mut word = "'".to_owned();
    let mut making = false;
    for c in text.chars().filter(|c| *c != '\0') {
        match (making, is_made(c)) {
            (false, true) => word.push_str("'\"$(printf '"),
            (true, false) => word.push_str("')\"'"),
            _ => {}
        }
        making = is_made(c);
        match c {
            _ if making => {
                for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                    let _ = write!(word, "\\{byte:03o}");
                }
            }
            '\'' => word.push_str("'\\''"),
            _ => word.push(c),
        }
    }
    word.push_str(if making { "')\"" } else { "'" });
    word
}

fn escaped(
    text: &str,
    acts: impl Fn(char) -> bool,
    escape: impl Fn(char, &mut String),
) -> Cow<'_, str> {
    if !text.contains(&acts) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if acts(c) {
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

    /// Characters that act somewhere.
    const ACTING: &str =
        "'\"`$\\!;&|<>(){}*?~#%=- \t\r\n\u{1b}\u{3}\u{15}\u{7f}\u{9b}\u{202e}\u{2066}\u{feff}";

    /// Any text, with many of those in it.
    fn text() -> impl Strategy<Value = String> {
        let acting: Vec<char> = ACTING.chars().collect();
        let one = prop_oneof![any::<char>(), proptest::sample::select(acting)];
        proptest::collection::vec(one, 0..24).prop_map(|chars| chars.into_iter().collect())
    }

    fn said_by_a_shell(word: &str) -> Vec<u8> {
        let mut shell = std::process::Command::new("sh");
        let said = shell.args(["-c", &format!("printf %s {word}")]).output();
        said.unwrap().stdout
    }

    proptest! {
        #[test]
        fn a_line_shows_every_character_and_none_acts(text in text()) {
            let line = one_line(&text);
            prop_assert!(!line.contains(is_hidden), "{line:?}");
            prop_assert_eq!(one_line(&line), line.clone(), "escaping twice changes nothing");
            let layout = |c: char| matches!(c, '\t' | '\n');
            let pieces = text.split(layout).map(one_line).collect::<Vec<_>>();
            let plain = plain_text(&text);
            prop_assert_eq!(plain.split(layout).collect::<Vec<_>>(), pieces);
        }

        #[test]
        fn json_means_the_same_and_nothing_in_it_acts(text in text()) {
            let json = serde_json::to_string(&text).unwrap();
            let plain = plain_json(&json);
            prop_assert!(!plain.contains(is_hidden), "{plain:?}");
            prop_assert_eq!(serde_json::from_str::<String>(&plain).unwrap(), text);
        }

        #[test]
        fn a_file_with_a_text_in_its_name_is_made_in_its_folder(text in text(), times in 1..40usize) {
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
        fn a_shell_takes_a_word_for_the_very_text(text in text()) {
            let text = text.replace('\0', "");
            let word = posix_word(&text);
            let acts = |c: char| is_hidden(c) && c != '\n';
            prop_assert!(!word.contains(acts), "a terminal acts on {word:?}");
            prop_assert_eq!(said_by_a_shell(&word), text.into_bytes(), "{}", word);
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
    fn words_of_powershell_hold_what_acts_there() {
        let check = |text: &str, word: &str| assert_eq!(powershell_word(text), word);
        check(r"C:\Users\ada\klar", r"C:\Users\ada\klar");
        check("", r#""""#);
        check(r"C:\Ada L\", r#""C:\Ada L\\""#);
        check("1,2", r#""1,2""#);
        check("it's $5 `a`", r#""it's `$5 ``a``""#);
        check(r#"a\"b"#, r#""a\\\`"b""#);
        check("a\u{1b}b\0", r#""a$([char]::ConvertFromUtf32(27))b""#);
    }
}
