//! Drops, replaces or pseudonymises parts of records.
//!
//! Rules fail closed: if a field could be hidden in something that cannot be read, the record is refused. Errors never
//! quote a record. Untouched JSON keeps its order and its digits.

use std::collections::BTreeSet;

use klar_model::{FieldChange, FieldRule, RecordField};
use ring::hmac;

use super::{FileRecord, json};

/// How deep a path follows objects and arrays.
const MAX_DEPTH: usize = 64;
/// The smallest pseudonym of a whole number. Fifteen digits survive parsers that use floating point.
const FIRST_NUMBER: u64 = 100_000_000_000_000;

/// Rules, prepared once for many records.
pub struct FieldRules {
    rules: Vec<PreparedFieldRule>,
}

struct PreparedFieldRule {
    field: RecordField,
    change: FieldChange,
    secret: hmac::Key,
    has_matched: bool,
}

impl FieldRules {
    /// Pseudonyms depend on `secret`; without it, guessing an original does not help.
    pub fn new(rules: &[FieldRule], secret: &[u8]) -> FieldRules {
        let prepare = |rule: &FieldRule| PreparedFieldRule {
            field: rule.field.clone(),
            change: rule.change.clone(),
            secret: hmac::Key::new(hmac::HMAC_SHA256, secret),
            has_matched: false,
        };
        FieldRules {
            rules: rules.iter().map(prepare).collect(),
        }
    }

    /// The record after all rules.
    ///
    /// # Errors
    /// Which rule cannot be applied, and why.
    pub fn apply(&mut self, mut record: FileRecord) -> Result<FileRecord, String> {
        for rule in &mut self.rules {
            let applied = match rule.field.clone() {
                RecordField::Key(path) => rule.on_payload(&mut record.key, &path),
                RecordField::Value(path) => rule.on_payload(&mut record.value, &path),
                RecordField::Header(name) => {
                    rule.on_headers(&mut record, &name);
                    Ok(())
                }
            };
            applied.map_err(|why| format!("the rule for {} {why}", rule.field))?;
        }
        Ok(record)
    }

    /// Fields that no record has had so far; they may be misspelt.
    pub fn unmatched(&self) -> impl Iterator<Item = &RecordField> {
        let unmatched = self.rules.iter().filter(|rule| !rule.has_matched);
        unmatched.map(|rule| &rule.field)
    }
}

impl PreparedFieldRule {
    fn on_headers(&mut self, record: &mut FileRecord, name: &str) {
        record.headers.retain_mut(|(key, value)| {
            if name != "*" && !key.eq_ignore_ascii_case(name.as_bytes()) {
                return true;
            }
            self.on_bytes(value);
            self.change != FieldChange::Drop
        });
    }

    /// Null stays null, so tombstones stay tombstones.
    fn on_bytes(&mut self, bytes: &mut Option<Vec<u8>>) {
        self.has_matched = true;
        *bytes = bytes.take().and_then(|bytes| match &self.change {
            FieldChange::Drop => None,
            FieldChange::Replace(text) => Some(text.clone().into_bytes()),
            FieldChange::Pseudonym => Some(self.pseudonym(&bytes, false).into_bytes()),
        });
    }

    fn on_payload(
        &mut self,
        payload: &mut Option<Vec<u8>>,
        path: &str,
    ) -> Result<(), &'static str> {
        if path.is_empty() {
            self.on_bytes(payload);
        } else if let Some(bytes) = payload.as_mut().filter(|bytes| !bytes.is_empty()) {
            let text = str::from_utf8(bytes).ok();
            let text = text.filter(|text| json::check(text, 1).is_ok());
            let text = text.ok_or("needs JSON, and this is not JSON")?;
            let changed = self.on_json(text.trim(), &PathRemainders::from([(path, true)]), 0)?;
            *bytes = changed.unwrap_or_default().into_bytes();
        }
        Ok(())
    }

    /// The JSON with the fields at `paths` changed, each once; `None` if it is dropped itself.
    fn on_json(
        &mut self,
        text: &str,
        paths: &PathRemainders<'_>,
        depth: usize,
    ) -> Result<Option<String>, &'static str> {
        if paths.is_empty() {
            return Ok(Some(text.to_owned()));
        }
        if paths.iter().any(|(path, _)| path.is_empty()) {
            return Ok(self.on_field(text));
        }
        if depth > MAX_DEPTH {
            return Err("found JSON that is nested too deeply");
        }
        let mut kept = Vec::new();
        match text.as_bytes().first() {
            Some(b'{') => {
                for (name, value) in json::members(text) {
                    let value = self.on_json(value, &in_member(paths, &name), depth + 1)?;
                    kept.extend(value.map(|value| format!("{}:{value}", json::quoted(&name))));
                }
                Ok(Some(format!("{{{}}}", kept.join(","))))
            }
            Some(b'[') => {
                let paths = in_elements(paths);
                for element in json::parts(text) {
                    kept.extend(self.on_json(element, &paths, depth + 1)?);
                }
                Ok(Some(format!("[{}]", kept.join(","))))
            }
            // It may be JSON in a string, or the field's content in an older schema.
            Some(b'"') if paths.iter().any(|path| path.1) || json::unquote(text).contains('{') => {
                Err("found a string where its path expects an object")
            }
            _ => Ok(Some(text.to_owned())),
        }
    }

    /// Numbers stay numbers where they can, so that readers with a schema still work.
    fn on_field(&mut self, text: &str) -> Option<String> {
        self.has_matched = true;
        let is_number = text.starts_with(|c: char| c == '-' || c.is_ascii_digit());
        Some(match (&self.change, json::payload(text)) {
            (FieldChange::Drop, _) => return None,
            (_, None) => text.to_owned(),
            (FieldChange::Replace(new), _) => match json::check(new, 1) {
                Ok(()) if !text.starts_with('"') => new.clone(),
                _ => json::quoted(new),
            },
            (FieldChange::Pseudonym, Some(bytes)) if is_number => self.pseudonym(&bytes, true),
            (FieldChange::Pseudonym, Some(bytes)) => json::quoted(&self.pseudonym(&bytes, false)),
        })
    }

    /// Digits become digits, so the key `42` still matches the JSON number 42.
    fn pseudonym(&self, bytes: &[u8], is_number: bool) -> String {
        let tag = hmac::sign(&self.secret, bytes);
        let first = tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
        let number = u64::from_be_bytes(*first);
        if is_number || bytes.iter().all(u8::is_ascii_digit) {
            (FIRST_NUMBER + number % (9 * FIRST_NUMBER)).to_string()
        } else {
            format!("{number:016x}")
        }
    }
}

/// The remainders of a path under each interpretation of its `*`, each with whether that interpretation rejects plain
/// text.
type PathRemainders<'a> = BTreeSet<(&'a str, bool)>;

/// A `*` stands for a whole name with dots, or for one part of it.
fn in_member<'a>(paths: &PathRemainders<'a>, name: &str) -> PathRemainders<'a> {
    let mut rests = PathRemainders::new();
    for &(path, is_strict) in paths {
        let readings = [path.strip_prefix("*."), below(path, name)];
        rests.extend(readings.into_iter().flatten().map(|rest| (rest, is_strict)));
    }
    rests
}

/// A `*` stands for the elements, or for their members. The second reading passes every text member, so it is not
/// strict.
fn in_elements<'a>(paths: &PathRemainders<'a>) -> PathRemainders<'a> {
    let mut rests = PathRemainders::new();
    for &(path, is_strict) in paths {
        let rest = below(path, "*");
        rests.insert((path, is_strict && rest.is_none()));
        rests.extend(rest.map(|rest| (rest, is_strict)));
    }
    rests
}

/// The rest of `path` below the member `name`, if the path leads there. A name with dots counts as nested members.
fn below<'a>(mut path: &'a str, name: &str) -> Option<&'a str> {
    for part in name.split('.') {
        let (step, rest) = path.split_once('.').unwrap_or((path, ""));
        if !(step.is_empty() || step == "*" || step.eq_ignore_ascii_case(part)) {
            return None;
        }
        path = rest;
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(field: &str, change: FieldChange, value: &str) -> Result<String, String> {
        let field = field.parse().unwrap();
        let record = FileRecord {
            value: Some(value.into()),
            ..FileRecord::default()
        };
        let record = FieldRules::new(&[FieldRule { field, change }], b"k").apply(record)?;
        Ok(String::from_utf8(record.value.unwrap()).unwrap())
    }

    #[test]
    fn a_field_is_dropped_however_it_is_written() {
        for (field, value, expected) in [
            ("value.a", r#" {"z": 1.10, "a": 2} "#, r#"{"z":1.10}"#),
            ("value.a", r#"{"a":1,"A":2,"\u0061":3}"#, "{}"),
            ("value.a", r#"{"a.b":1,"ab":2}"#, r#"{"ab":2}"#),
            ("value.a.b", r#"{"a.b":1,"a":null}"#, r#"{"a":null}"#),
            ("value.a.b", r#"{"a":[[{"b":1}]]}"#, r#"{"a":[[{}]]}"#),
            ("value.a.*.b", r#"{"a":[{"b":1}]}"#, r#"{"a":[{}]}"#),
            ("value.*.b", r#"[{"x":{"b":1}}]"#, r#"[{"x":{}}]"#),
            ("value.*.b", r#"[{"b":1,"c":"d"}]"#, r#"[{"c":"d"}]"#),
            ("value.*.b", r#"{"x.b":1}"#, "{}"),
            ("value.*.b", r#"{"x.y":{"b":1}}"#, r#"{"x.y":{}}"#),
        ] {
            assert_eq!(changed(field, FieldChange::Drop, value).unwrap(), expected);
        }
    }

    #[test]
    fn a_record_that_could_hide_the_field_is_refused_without_being_quoted() {
        let deep = format!("{}{}", "[".repeat(100), "]".repeat(100));
        for value in ["alice", r#"{"a":"{\"b\":\"alice\"}"}"#, "{} alice", &deep] {
            let error = changed("value.a.b", FieldChange::Drop, value).unwrap_err();
            assert!(error.contains("value.a.b") && !error.contains("alice"));
        }
    }

    #[test]
    fn replacements_and_pseudonyms_keep_the_type() {
        let value = r#"[42,"42",null]"#;
        let zero = changed("value.*", FieldChange::Replace("0".into()), value);
        assert_eq!(zero.unwrap(), r#"[0,"0",null]"#);
        let whole = changed("value", FieldChange::Pseudonym, "42").unwrap();
        let fields = changed("value.*", FieldChange::Pseudonym, value).unwrap();
        assert_eq!(fields, format!(r#"[{whole},"{whole}",null]"#));
        assert_eq!(whole.len(), 15);
    }
}
