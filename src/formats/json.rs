//! Text → JSON values, piece by piece, and JSON values → their members and their bytes.
//!
//! Numbers keep their digits: a parser's floating point would change amounts of money and long ids.

use serde::de::IgnoredAny;

use super::{EXCERPT_CHARS, RECORD_BYTES, Wrong};

/// The text of one JSON value, and the line where it begins.
pub type Value = (u64, String);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Between,
    /// In a number, a word, or what is no JSON.
    Bare,
    /// In an object or an array.
    Inside,
    Text,
    Escaped,
    /// After the end of the array.
    Ended,
    /// After what makes the rest unreadable.
    Lost,
}

/// Splits text into its JSON values, wherever their lines break: those of one array, or those that follow one another.
pub struct Values {
    is_array: bool,
    has_begun: bool,
    place: Place,
    depth: usize,
    /// The part of a value that the last pieces had, and its line.
    open: String,
    begun: u64,
    line: u64,
    is_after_cr: bool,
}

impl Values {
    pub fn new(is_array: bool) -> Values {
        Values {
            is_array,
            has_begun: false,
            place: Place::Between,
            depth: 0,
            open: String::new(),
            begun: 1,
            line: 1,
            is_after_cr: false,
        }
    }

    /// The line that it has come to.
    pub fn line(&self) -> u64 {
        self.line
    }

    pub fn is_lost(&self) -> bool {
        self.place == Place::Lost
    }

    /// Reads on until a value ends, and says how many bytes it used.
    pub fn read(&mut self, text: &str) -> (usize, Option<Result<Value, Wrong>>) {
        // Where the value begins in this piece.
        let mut from = 0;
        for (at, byte) in text.bytes().enumerate() {
            self.count_line(byte);
            let is_space = byte.is_ascii_whitespace();
            let place = self.place;
            match place {
                Place::Between if is_space || byte == b',' => {}
                Place::Between if self.is_array && !self.has_begun && byte == b'[' => {
                    self.has_begun = true;
                }
                Place::Between if self.has_begun && byte == b']' => self.place = Place::Ended,
                Place::Between => {
                    (from, self.begun) = (at, self.line);
                    self.begin(byte);
                }
                Place::Bare if is_space || byte == b',' || (self.has_begun && byte == b']') => {
                    let value = self.end(&text[from..at]);
                    if byte == b']' && !self.is_lost() {
                        self.place = Place::Ended;
                    }
                    return (at + 1, Some(value));
                }
                Place::Inside | Place::Text if self.closes(byte) => {
                    return (at + 1, Some(self.end(&text[from..=at])));
                }
                Place::Text if byte == b'\n' || byte == b'\r' => {
                    let why = "a text that this line begins has no closing quote";
                    let wrong = Wrong::new("", why, "add it").at(self.line - 1);
                    return (text.len(), Some(Err(self.lose(wrong))));
                }
                Place::Escaped => self.place = Place::Text,
                Place::Ended if !is_space => {
                    let why = "stands after the end of the array";
                    let found = text[at..].chars().next().unwrap_or_default().to_string();
                    let wrong = Wrong::new(&found, why, "remove it").at(self.line);
                    return (text.len(), Some(Err(self.lose(wrong))));
                }
                Place::Lost => return (text.len(), None),
                Place::Bare | Place::Inside | Place::Text | Place::Ended => {}
            }
        }
        if !matches!(self.place, Place::Between | Place::Ended) {
            self.open.push_str(&text[from..]);
            if self.open.len() > RECORD_BYTES {
                let wrong = self.too_long();
                return (text.len(), Some(Err(wrong)));
            }
        }
        (text.len(), None)
    }

    fn count_line(&mut self, byte: u8) {
        let is_second_half = std::mem::replace(&mut self.is_after_cr, byte == b'\r');
        if byte == b'\r' || (byte == b'\n' && !is_second_half) {
            self.line += 1;
        }
    }

    fn begin(&mut self, byte: u8) {
        (self.place, self.depth) = match byte {
            b'{' | b'[' => (Place::Inside, 1),
            b'"' => (Place::Text, 0),
            _ => (Place::Bare, 0),
        };
    }

    /// Follows a byte inside a value, and says whether the value ends with it.
    fn closes(&mut self, byte: u8) -> bool {
        match (self.place, byte) {
            (Place::Text, b'\\') => self.place = Place::Escaped,
            (Place::Text, b'"') if self.depth == 0 => return true,
            (Place::Text, b'"') => self.place = Place::Inside,
            (Place::Inside, b'"') => self.place = Place::Text,
            (Place::Inside, b'{' | b'[') => self.depth += 1,
            (Place::Inside, b'}' | b']') => {
                self.depth -= 1;
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }

    fn end(&mut self, part: &str) -> Result<Value, Wrong> {
        self.open.push_str(part);
        if self.open.len() > RECORD_BYTES {
            return Err(self.too_long());
        }
        self.place = Place::Between;
        Ok((self.begun, std::mem::take(&mut self.open)))
    }

    fn lose(&mut self, wrong: Wrong) -> Wrong {
        (self.place, self.open) = (Place::Lost, String::new());
        wrong
    }

    /// A value of that length mostly lacks a bracket: then the error names the place.
    fn too_long(&mut self) -> Wrong {
        let wrong = match serde_json::from_str::<IgnoredAny>(&self.open) {
            Err(error) if !error.is_eof() => in_words(&error, &self.open, self.begun),
            _ => {
                let why = format!("the value has more than {} MiB", RECORD_BYTES / 1024 / 1024);
                Wrong::new("", why, "look for a missing bracket").at(self.begun)
            }
        };
        self.lose(wrong)
    }

    /// The value that the end of the file ends.
    pub fn finish(&mut self) -> Option<Result<Value, Wrong>> {
        match self.place {
            Place::Bare => Some(self.end("")),
            Place::Inside | Place::Text | Place::Escaped => {
                let wrong = check(&self.open, self.begun).err()?;
                Some(Err(self.lose(wrong)))
            }
            Place::Between if self.has_begun => {
                let why = "the array is not closed: its last `]` is missing";
                let wrong = Wrong::new("", why, "see whether the file is complete").at(self.line);
                Some(Err(self.lose(wrong)))
            }
            Place::Between | Place::Ended | Place::Lost => None,
        }
    }
}

/// Whether a text that begins in this line is one JSON value.
pub fn check(text: &str, line: u64) -> Result<(), Wrong> {
    let checked = serde_json::from_str::<IgnoredAny>(text).map(|_| ());
    // Halves of surrogate pairs pass where nothing is built.
    let has_surrogates = text.contains("\\ud") || text.contains("\\uD");
    let checked = if has_surrogates {
        checked.and_then(|()| serde_json::from_str::<serde_json::Value>(text).map(|_| ()))
    } else {
        checked
    };
    checked.map_err(|error| in_words(&error, text, line))
}

/// Whether a text begins with an object or array that is valid to its end, or to where the text is cut.
pub fn begins_well(text: &str) -> bool {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let is_broken = values
        .next()
        .is_some_and(|first| first.is_err_and(|error| !error.is_eof()));
    text.trim_start().starts_with(['{', '[']) && !is_broken
}

fn in_words(error: &serde_json::Error, text: &str, line: u64) -> Wrong {
    let message = error.to_string();
    let message = message.split(" at line ").next().unwrap_or_default();
    let number = error.line().max(1);
    let on_line = text.lines().nth(number - 1).unwrap_or(text);
    let why = if error.is_eof() {
        "is not complete JSON: a bracket or quote is missing".to_owned()
    } else {
        format!("is not JSON: {message}, character {}", error.column())
    };
    // Of a long line, the part that the error is about.
    let start = on_line.floor_char_boundary(error.column().saturating_sub(EXCERPT_CHARS / 2));
    Wrong::new(on_line[start..].trim(), why, "correct it").at(line + number as u64 - 1)
}

/// Where the value ends that begins here. The text is valid JSON.
fn end_of(text: &[u8], start: usize) -> usize {
    let (mut depth, mut at) = (0_usize, start);
    while at < text.len() {
        match text[at] {
            b'"' => {
                at += 1;
                while at < text.len() && text[at] != b'"' {
                    at += 1 + usize::from(text[at] == b'\\');
                }
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth > 0 => depth -= 1,
            b'}' | b']' | b',' | b':' if depth == 0 => return at,
            byte if depth == 0 && byte.is_ascii_whitespace() => return at,
            _ => {}
        }
        at = (at + 1).min(text.len());
        let is_closed = matches!(text[at - 1], b'"' | b'}' | b']');
        if depth == 0 && is_closed {
            return at;
        }
    }
    text.len()
}

/// The values inside an array, or the names and values inside an object, in their order.
pub fn parts(text: &str) -> Vec<&str> {
    let bytes = text.as_bytes();
    let (mut at, mut parts) = (1, Vec::new());
    while at + 1 < bytes.len() {
        if bytes[at].is_ascii_whitespace() || bytes[at] == b',' || bytes[at] == b':' {
            at += 1;
            continue;
        }
        let end = end_of(bytes, at).max(at + 1);
        parts.push(&text[at..end]);
        at = end;
    }
    parts
}

/// The names of an object, each with the text of its value.
pub fn members(object: &str) -> Vec<(String, &str)> {
    let parts = parts(object);
    let pairs = parts.chunks_exact(2);
    pairs.map(|pair| (text_of(pair[0]), pair[1])).collect()
}

/// The value of an object's member; `None` also if the text is no object.
pub fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    let members = object.starts_with('{').then(|| members(object))?;
    let found = members.into_iter().find(|(found, _)| found == name);
    found.map(|(_, value)| value)
}

/// What a JSON text says.
pub fn text_of(quoted: &str) -> String {
    serde_json::from_str(quoted).unwrap_or_default()
}

/// The same JSON without spaces between its parts, its texts written in one way.
pub fn compact(json: &str) -> String {
    let bytes = json.as_bytes();
    let (mut at, mut compact) = (0, String::with_capacity(json.len()));
    while at < bytes.len() {
        let end = match bytes[at] {
            b'"' => end_of(bytes, at),
            _ => json.ceil_char_boundary(at + 1),
        };
        let part = &json[at..end];
        match bytes[at] {
            b'"' if part.contains('\\') => compact.push_str(&quoted(&text_of(part))),
            byte if byte.is_ascii_whitespace() => {}
            _ => compact.push_str(part),
        }
        at = end;
    }
    compact
}

/// Text as JSON writes it.
pub fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("text is always JSON")
}

/// What a value is as the key or the value of a record: text as it is, null as nothing, anything else as its JSON.
pub fn payload(json: &str) -> Option<Vec<u8>> {
    match json {
        "null" => None,
        _ if json.starts_with('"') => Some(text_of(json).into_bytes()),
        _ => Some(compact(json).into_bytes()),
    }
}
