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
/// The longest pseudonym, with its quotes.
const PSEUDONYM_BYTES: usize = 18;

/// Rules, prepared once for many records.
pub struct FieldRules {
    rules: Vec<PreparedFieldRule>,
}

struct PreparedFieldRule {
    field: RecordField,
    change: FieldChange,
    secret: hmac::Key,
    /// The paths that rules name in the same part. Such a field is left to its own rule, so that it changes only once.
    named_paths: Vec<String>,
    outcome: RuleOutcome,
}

/// What a rule found in one record. Where its path branches, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleOutcome {
    /// Nothing could hold the field, as in a tombstone or below a null.
    Empty,
    /// There is other content, which may be the field under another name.
    Missing,
    Matched,
}

/// The schema of JSON in Kafka Connect's envelope, which has the data under `payload`.
pub fn connect_schema(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?.trim();
    if !text.contains("\"payload\"") || json::check(text, 1).is_err() {
        return None;
    }

    json::member(text, "payload")?;
    json::member(text, "schema").filter(|schema| schema.starts_with('{') || *schema == "null")
}

impl FieldRules {
    /// Pseudonyms depend on `secret`; without it, guessing an original does not help.
    pub fn new(rules: &[FieldRule], secret: &[u8]) -> FieldRules {
        let path_beside = |rule: &FieldRule, other: &FieldRule| match (&rule.field, &other.field) {
            (RecordField::Key(_), RecordField::Key(path))
            | (RecordField::Value(_), RecordField::Value(path)) => Some(path.to_ascii_lowercase()),
            _ => None,
        };
        let prepare = |rule: &FieldRule| PreparedFieldRule {
            field: rule.field.clone(),
            change: rule.change.clone(),
            secret: hmac::Key::new(hmac::HMAC_SHA256, secret),
            named_paths: rules
                .iter()
                .filter_map(|other| path_beside(rule, other))
                .collect(),
            outcome: RuleOutcome::Empty,
        };
        FieldRules {
            rules: rules.iter().map(prepare).collect(),
        }
    }

    /// The record after all rules. `renamed` has, for each rule, the other paths of its field in this record.
    ///
    /// # Errors
    /// Which rule cannot be applied, and why.
    pub fn apply(
        &mut self,
        mut record: FileRecord,
        renamed: &[&[String]],
    ) -> Result<FileRecord, String> {
        for (index, rule) in self.rules.iter_mut().enumerate() {
            let renamed = renamed.get(index).copied().unwrap_or_default();
            rule.outcome = RuleOutcome::Empty;

            let applied = match rule.field.clone() {
                RecordField::Key(path) => rule.on_payload(&mut record.key, &path, renamed),
                RecordField::Value(path) => rule.on_payload(&mut record.value, &path, renamed),
                RecordField::Header(name) => {
                    rule.on_headers(&mut record, &name);
                    Ok(())
                }
            };
            applied.map_err(|why| format!("the rule for {} {why}", rule.field))?;
        }
        Ok(record)
    }

    /// What each rule found in the last record.
    pub fn outcomes(&self) -> Vec<RuleOutcome> {
        self.rules.iter().map(|rule| rule.outcome).collect()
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
        self.outcome = RuleOutcome::Matched;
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
        renamed: &[String],
    ) -> Result<(), &'static str> {
        if path.is_empty() {
            self.on_bytes(payload);
        } else if let Some(bytes) = payload.as_mut().filter(|bytes| !bytes.is_empty()) {
            let text = str::from_utf8(bytes).ok();
            let text = text.filter(|text| json::check(text, 1).is_ok());
            let text = text.ok_or("needs JSON, and this is not JSON")?;
            *bytes = self.on_document(text.trim(), path, renamed)?.into_bytes();
        }
        Ok(())
    }

    fn on_document(
        &mut self,
        text: &str,
        path: &str,
        renamed: &[String],
    ) -> Result<String, &'static str> {
        let is_wrapped = below(path, "payload").is_none() || path.starts_with('*');
        let in_envelope = (is_wrapped && connect_schema(text.as_bytes()).is_some())
            .then(|| format!("payload.{path}"));
        let others = renamed.iter().chain(&in_envelope);
        let (taken, others): (Vec<_>, Vec<_>) =
            others.partition(|other| self.named_paths.contains(&other.to_ascii_lowercase()));

        // A leading `*` may stand for `payload` itself, so its second reading is not strict.
        let mut paths = PathRemainders::from([(path, true)]);
        paths.extend(
            others
                .iter()
                .map(|other| (other.as_str(), !path.starts_with('*'))),
        );
        let mut changed = String::with_capacity(text.len() + PSEUDONYM_BYTES);
        self.on_json(text, &paths, 0, &mut changed)?;

        if !taken.is_empty() && self.outcome == RuleOutcome::Missing {
            self.outcome = RuleOutcome::Empty;
        }
        Ok(changed)
    }

    /// The field goes unnamed, because a `*` often stands for the keys of a map, which are data.
    fn unexpected_string(&self) -> &'static str {
        if self.field.to_string().contains("*.") {
            "found a string where its path expects an object; a * stands for every field there, so name the objects instead"
        } else {
            "found a string where its path expects an object"
        }
    }

    fn note_missing(&mut self, is_missing: bool) {
        if is_missing {
            self.outcome = self.outcome.max(RuleOutcome::Missing);
        }
    }

    /// Appends the JSON to `out` with the fields at `paths` changed, each once. Returns `false` if it is dropped itself.
    fn on_json(
        &mut self,
        text: &str,
        paths: &PathRemainders<'_>,
        depth: usize,
        out: &mut String,
    ) -> Result<bool, &'static str> {
        if paths.is_empty() {
            out.push_str(text);
            return Ok(true);
        }
        if paths.iter().any(|(path, _)| path.is_empty()) {
            let changed = self.on_field(text);
            out.push_str(changed.as_deref().unwrap_or_default());
            return Ok(changed.is_some());
        }
        if depth > MAX_DEPTH {
            return Err("found JSON that is nested too deeply");
        }

        match text.as_bytes().first() {
            Some(b'{') => self.on_object(text, paths, depth, out)?,
            Some(b'[') => self.on_array(text, paths, depth, out)?,
            // It may be JSON in a string, or the field's content in an older schema.
            Some(b'"') if paths.iter().any(|path| path.1) || json::unquoted(text).contains('{') => {
                return Err(self.unexpected_string());
            }
            _ => {
                self.note_missing(text != "null");
                out.push_str(text);
            }
        }
        Ok(true)
    }

    fn on_object(
        &mut self,
        text: &str,
        paths: &PathRemainders<'_>,
        depth: usize,
        out: &mut String,
    ) -> Result<(), &'static str> {
        out.push('{');
        let start = out.len();
        let mut leads_on = false;
        for (name, value) in json::borrowed_members(text) {
            let rests = in_member(paths, &name);
            leads_on |= !rests.is_empty();

            let before = out.len();
            if before > start {
                out.push(',');
            }
            json::push_quoted(out, &name);
            out.push(':');
            if !self.on_json(value, &rests, depth + 1, out)? {
                out.truncate(before);
            }
        }

        self.note_missing(!leads_on && out.len() > start);
        out.push('}');
        Ok(())
    }

    fn on_array(
        &mut self,
        text: &str,
        paths: &PathRemainders<'_>,
        depth: usize,
        out: &mut String,
    ) -> Result<(), &'static str> {
        let paths = in_elements(paths);
        out.push('[');
        let start = out.len();
        for element in json::array_elements(text) {
            let before = out.len();
            if before > start {
                out.push(',');
            }
            if !self.on_json(element, &paths, depth + 1, out)? {
                out.truncate(before);
            }
        }

        out.push(']');
        Ok(())
    }

    /// Numbers stay numbers where they can, so that readers with a schema still work.
    fn on_field(&mut self, text: &str) -> Option<String> {
        self.outcome = RuleOutcome::Matched;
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
        let record = FieldRules::new(&[FieldRule { field, change }], b"k").apply(record, &[])?;
        Ok(String::from_utf8(record.value.unwrap()).unwrap())
    }

    #[test]
    fn a_field_is_dropped_however_it_is_written() {
        for (field, value, expected) in [
            ("value.a", r#" {"z": 1.10, "a": 2} "#, r#"{"z":1.10}"#),
            ("value.a", r#"{"a":1,"A":2,"\u0061":3}"#, "{}"),
            (
                "value.a",
                r#"{"x":1,"a":2,"y":[ 3 ]}"#,
                r#"{"x":1,"y":[ 3 ]}"#,
            ),
            ("value.a.*", r#"{"a":[1, "b" ,{}]}"#, r#"{"a":[]}"#),
            ("value.a", "[ {\"a\":1}\n, 2 ,[]]", "[{},2,[]]"),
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
    fn a_wildcard_that_meets_a_string_is_explained_without_the_name() {
        let value = r#"{"after":{"b":1},"alice":"c"}"#;
        let error = changed("value.*.b", FieldChange::Drop, value).unwrap_err();
        assert!(error.ends_with("name the objects instead") && !error.contains("alice"));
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
