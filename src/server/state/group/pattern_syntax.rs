//! Translates RE2/J's syntax, in which Kafka's consumers write regular expressions, into that of the `regex` crates.
//!
//! The two differ where it is easy to miss: `[a&&b]`, `[[a]`, `a{,5}`, `\Q…\E`, `a**`. An expression that RE2/J accepts
//! is rewritten in the few forms that both read alike; one that it refuses is refused. The translation preserves only
//! whether a whole name matches, not lazy operators or captures.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::str::Chars;

/// The largest number of repetitions.
const MAX_REPEATS: u32 = 1000;
/// Names of `[:…:]`.
const POSIX: &[&str] = &[
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];
/// Names of `\p{…}` that are no scripts.
const CATEGORIES: &[&str] = &[
    "C", "Cc", "Cf", "Co", "Cs", "L", "Ll", "Lm", "Lo", "Lt", "Lu", "M", "Mc", "Me", "Mn", "N",
    "Nd", "Nl", "No", "P", "Pc", "Pd", "Pe", "Pf", "Pi", "Po", "Ps", "S", "Sc", "Sk", "Sm", "So",
    "Z", "Zl", "Zp", "Zs",
];
/// A class that matches no character.
const NOTHING: &str = r"[^\x{0}-\x{10FFFF}]";

/// The expression in the other syntax; `None` if RE2/J refuses it.
pub(super) fn translate(expression: &str) -> Option<String> {
    let mut translator = PatternTranslator {
        rest: expression.chars().peekable(),
        written: String::new(),
        flags: String::new(),
        previous: PreviousToken::Nothing,
        open_groups: 0,
        names: BTreeSet::new(),
    };
    while let Some(c) = translator.rest.next() {
        translator.take(c)?;
    }
    (translator.open_groups == 0).then_some(translator.written)
}

/// What a repetition would repeat.
#[derive(Debug, Clone, Copy, PartialEq)]
enum PreviousToken {
    Nothing,
    Something,
    /// A repetition, which cannot be repeated without brackets.
    Repeated,
}

struct PatternTranslator<'a> {
    rest: Peekable<Chars<'a>>,
    written: String,
    /// Flags that apply from the next atom on. They are held back because a repetition of the previous atom may follow.
    flags: String,
    previous: PreviousToken,
    /// Groups that are not closed yet.
    open_groups: usize,
    names: BTreeSet<String>,
}

impl PatternTranslator<'_> {
    fn take(&mut self, c: char) -> Option<()> {
        match c {
            '(' => self.open(),
            ')' => {
                self.open_groups = self.open_groups.checked_sub(1)?;
                self.flags.clear();
                self.written.push(')');
                self.previous = PreviousToken::Something;
                Some(())
            }
            '|' => {
                self.write("|");
                self.previous = PreviousToken::Nothing;
                Some(())
            }
            '[' => self.class(),
            '\\' => self.escape(),
            '.' | '^' | '$' => {
                self.write(c.encode_utf8(&mut [0; 4]));
                Some(())
            }
            '*' | '+' | '?' => self.repeat(c.encode_utf8(&mut [0; 4])),
            '{' => match self.counts() {
                Some((min, max)) => {
                    let is_range = max.is_none_or(|max| min <= max && max <= MAX_REPEATS);
                    if min > MAX_REPEATS || !is_range {
                        return None;
                    }
                    let max = max.map_or(String::new(), |max| max.to_string());
                    self.repeat(&format!("{{{min},{max}}}"))
                }
                None => {
                    self.literal('{');
                    Some(())
                }
            },
            c => {
                self.literal(c);
                Some(())
            }
        }
    }

    /// Writes something that can be repeated.
    fn write(&mut self, what: &str) {
        self.written.push_str(&std::mem::take(&mut self.flags));
        self.written.push_str(what);
        self.previous = PreviousToken::Something;
    }

    fn literal(&mut self, c: char) {
        self.write(&quoted(c));
    }

    fn repeat(&mut self, operator: &str) -> Option<()> {
        if self.previous != PreviousToken::Something {
            return None;
        }
        self.written.push_str(operator);
        // A lazy one.
        self.rest.next_if_eq(&'?');
        self.previous = PreviousToken::Repeated;
        Some(())
    }

    /// The counts behind a `{`; without them it is a character like any other.
    fn counts(&mut self) -> Option<(u32, Option<u32>)> {
        let mut ahead = self.rest.clone();
        let min = number(&mut ahead)?;
        let max = match ahead.next()? {
            '}' => Some(min),
            ',' if ahead.next_if_eq(&'}').is_some() => None,
            ',' => {
                let max = number(&mut ahead)?;
                ahead.next_if_eq(&'}')?;
                Some(max)
            }
            _ => return None,
        };
        self.rest = ahead;
        Some((min, max))
    }

    /// A group, or flags from here on.
    fn open(&mut self) -> Option<()> {
        if self.rest.next_if_eq(&'?').is_none() {
            return self.open_group("(?:");
        }
        let named = match self.rest.peek()? {
            'P' => {
                self.rest.next();
                self.rest.next_if_eq(&'<')?;
                true
            }
            _ => self.rest.next_if_eq(&'<').is_some(),
        };
        if named {
            let name = self.until('>')?;
            let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
            let is_new = !name.is_empty() && name.chars().all(is_name) && self.names.insert(name);
            return is_new.then_some(()).and_then(|()| self.open_group("(?:"));
        }
        self.flags()
    }

    fn open_group(&mut self, with: &str) -> Option<()> {
        self.write(with);
        self.open_groups += 1;
        self.previous = PreviousToken::Nothing;
        Some(())
    }

    fn flags(&mut self) -> Option<()> {
        let (mut on, mut off) = (BTreeSet::new(), BTreeSet::new());
        let (mut negative, mut named) = (false, false);
        let end = loop {
            match self.rest.next()? {
                flag @ ('i' | 'm' | 's' | 'U') => {
                    named = true;
                    let (to, from) = if negative {
                        (&mut off, &mut on)
                    } else {
                        (&mut on, &mut off)
                    };
                    from.remove(&flag);
                    to.insert(flag);
                }
                '-' if !negative => (negative, named) = (true, false),
                end @ (':' | ')') if named || !negative => break end,
                _ => return None,
            }
        };
        let mut flags: String = on.into_iter().collect();
        if !off.is_empty() {
            flags.push('-');
            flags.extend(off);
        }
        if end == ':' {
            return self.open_group(&format!("(?{flags}:"));
        }
        if !flags.is_empty() {
            self.flags = format!("{}(?{flags})", self.flags);
        }
        self.step_over();
        Some(())
    }

    /// A flag group or quote separates a repetition from the next one, which is then allowed.
    fn step_over(&mut self) {
        if self.previous == PreviousToken::Repeated {
            self.previous = PreviousToken::Something;
        }
    }

    /// What follows a backslash outside of a class.
    fn escape(&mut self) -> Option<()> {
        match self.rest.peek()? {
            'Q' => {
                self.rest.next();
                self.quote();
            }
            c @ ('A' | 'b' | 'B' | 'z') => {
                let what = format!("\\{c}");
                self.rest.next();
                self.write(&what);
            }
            _ => match self.class_escape()? {
                Some(class) => self.write(&class),
                None => {
                    let c = self.escaped()?;
                    self.literal(c);
                }
            },
        }
        Some(())
    }

    /// Text up to `\E`, or to the end.
    fn quote(&mut self) {
        self.step_over();
        while let Some(c) = self.rest.next() {
            if c == '\\' && self.rest.next_if_eq(&'E').is_some() {
                return;
            }
            self.literal(c);
        }
    }

    /// `\d` and the like, and `\p{…}`; nothing is taken if it is neither.
    fn class_escape(&mut self) -> Option<Option<String>> {
        let c = *self.rest.peek()?;
        match c {
            'd' | 'D' | 's' | 'S' | 'w' | 'W' => {
                self.rest.next();
                Some(Some(format!("\\{c}")))
            }
            'p' | 'P' => {
                self.rest.next();
                let mut name = match self.rest.next()? {
                    '{' => self.until('}')?,
                    letter => letter.to_string(),
                };
                let mut negative = c == 'P';
                if let Some(other) = name.strip_prefix('^') {
                    negative = !negative;
                    name = other.to_owned();
                }
                unicode_class(&name, negative).map(Some)
            }
            _ => Some(None),
        }
    }

    /// One character, without its backslash.
    fn escaped(&mut self) -> Option<char> {
        let octal = |c: &char| ('0'..='7').contains(c);
        let code = match self.rest.next()? {
            // A single digit would be a backreference.
            '1'..='7' if !self.rest.peek().is_some_and(octal) => return None,
            first @ '0'..='7' => {
                let mut code = first.to_digit(8)?;
                for _ in 0..2 {
                    if let Some(digit) = self.rest.next_if(octal) {
                        code = code * 8 + digit.to_digit(8)?;
                    }
                }
                code
            }
            'x' => {
                let digits = match self.rest.next()? {
                    '{' => self.until('}')?,
                    first => [first, self.rest.next()?].iter().collect(),
                };
                let hex = !digits.is_empty() && digits.chars().all(|c| c.is_ascii_hexdigit());
                let code = hex.then(|| u32::from_str_radix(&digits, 16).ok());
                code.flatten()
                    .filter(|code| *code <= u32::from(char::MAX))?
            }
            'a' => 7,
            'f' => 12,
            'n' => 10,
            'r' => 13,
            't' => 9,
            'v' => 11,
            c if c.is_ascii_alphanumeric() => return None,
            c => return Some(c),
        };
        // A surrogate, which no topic name contains.
        Some(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
    }

    fn until(&mut self, end: char) -> Option<String> {
        let mut text = String::new();
        loop {
            match self.rest.next()? {
                c if c == end => return Some(text),
                c => text.push(c),
            }
        }
    }

    /// `[…]`, in which only ranges, escapes and `[:…:]` mean something.
    fn class(&mut self) -> Option<()> {
        let mut class = "[".to_owned();
        if self.rest.next_if_eq(&'^').is_some() {
            class.push('^');
        }
        let mut first = true;
        while first || self.rest.next_if_eq(&']').is_none() {
            first = false;
            class.push_str(&self.class_item()?);
        }
        class.push(']');
        self.write(&class);
        Some(())
    }

    fn class_item(&mut self) -> Option<String> {
        if let Some(posix) = self.posix() {
            return posix;
        }
        let mut ahead = self.rest.clone();
        if ahead.next() == Some('\\') {
            let before = std::mem::replace(&mut self.rest, ahead);
            if let Some(class) = self.class_escape()? {
                return Some(class);
            }
            self.rest = before;
        }
        let from = self.class_char()?;
        let mut ahead = self.rest.clone();
        let is_range = ahead.next() == Some('-') && ahead.next().is_some_and(|c| c != ']');
        if !is_range {
            return Some(quoted(from));
        }
        self.rest.next();
        let to = self.class_char()?;
        (from <= to).then(|| format!("{}-{}", quoted(from), quoted(to)))
    }

    fn class_char(&mut self) -> Option<char> {
        match self.rest.next()? {
            '\\' => self.escaped(),
            c => Some(c),
        }
    }

    /// `[:name:]`; `None` if there is none here, `Some(None)` if it is unknown.
    fn posix(&mut self) -> Option<Option<String>> {
        let mut ahead = self.rest.clone();
        if (ahead.next(), ahead.next()) != (Some('['), Some(':')) {
            return None;
        }
        let text: String = self.rest.clone().collect();
        let (name, _) = text.strip_prefix("[:")?.split_once(":]")?;
        let known = POSIX.contains(&name.strip_prefix('^').unwrap_or(name));
        let class = format!("[:{name}:]");
        self.rest.nth(class.chars().count() - 1);
        Some(known.then_some(class))
    }
}

/// A character that means itself, in a class and outside of one.
fn quoted(c: char) -> String {
    if c.is_ascii_alphanumeric() {
        c.to_string()
    } else {
        format!("\\x{{{:X}}}", u32::from(c))
    }
}

/// A count without leading zeros.
fn number(from: &mut Peekable<Chars>) -> Option<u32> {
    let first = from.next_if(char::is_ascii_digit)?;
    let mut number = first.to_digit(10)?;
    while let Some(digit) = from.next_if(char::is_ascii_digit) {
        if first == '0' {
            return None;
        }
        number = number
            .saturating_mul(10)
            .saturating_add(digit.to_digit(10)?);
    }
    Some(number)
}

/// The characters of a category or script by its exact name.
fn unicode_class(name: &str, negative: bool) -> Option<String> {
    let letter = if negative { 'P' } else { 'p' };
    if name == "Any" {
        let all = if negative {
            NOTHING
        } else {
            r"[\x{0}-\x{10FFFF}]"
        };
        return Some(all.to_owned());
    }
    if name == "Cs" {
        // Surrogates.
        return unicode_class("Any", !negative);
    }
    if CATEGORIES.contains(&name) {
        return Some(format!("\\{letter}{{gc={name}}}"));
    }
    // The `regex` crates match script names loosely, so check the exact spelling here.
    let mut capital = true;
    let exact = name.chars().all(|c| {
        let fits = if capital {
            c.is_ascii_uppercase()
        } else {
            c.is_ascii_lowercase() || c == '_'
        };
        capital = c == '_';
        fits
    });
    exact.then(|| format!("\\{letter}{{sc={name}}}"))
}
