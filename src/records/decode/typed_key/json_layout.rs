//! The spacing and field order of a JSON key, apart from its values.

use std::collections::BTreeMap;
use std::ops::Range;

use klar_schema::json_parts;

/// The field names and list positions that lead to a value.
type ValuePath = Vec<String>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct JsonLayout {
    /// For each value, the text before it, its path and its kind.
    slots: Vec<(String, ValuePath, Option<u8>)>,
    end: String,
}

impl JsonLayout {
    /// `None` if the text is not JSON.
    pub fn of(json: &str) -> Option<JsonLayout> {
        let (mut slots, mut at) = (Vec::new(), 0);
        for (path, span) in value_spans(json)? {
            let before = json[at..span.start].to_owned();
            at = span.end;
            slots.push((before, path, kind_of(&json[span])));
        }
        let end = json[at..].to_owned();
        Some(JsonLayout { slots, end })
    }

    /// Writes the values of other JSON in this layout. `None` if it has other fields, or values of other kinds.
    pub fn fill(&self, json: &str) -> Option<String> {
        let values = values_by_path(json).filter(|values| values.len() == self.slots.len())?;
        let mut filled = String::new();
        for (before, path, kind) in &self.slots {
            let value = values.get(path)?;
            if kind.zip(kind_of(value)).is_some_and(|(a, b)| a != b) {
                return None;
            }
            filled.extend([before.as_str(), value.as_str()]);
        }
        Some(filled + &self.end)
    }
}

/// The values with only the escapes that JSON requires. `None` if the text is not JSON or repeats a field.
pub fn values_by_path(json: &str) -> Option<BTreeMap<ValuePath, String>> {
    let mut values = BTreeMap::new();
    for (path, span) in value_spans(json)? {
        if values.insert(path, respell(&json[span])).is_some() {
            return None;
        }
    }
    Some(values)
}

fn respell(token: &str) -> String {
    let text = serde_json::from_str::<String>(token);
    text.map_or_else(|_| token.to_owned(), |text| quote(&text))
}

pub fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// A byte that stands for the value's type; `None` for null, which fits every type.
fn kind_of(value: &str) -> Option<u8> {
    match value.bytes().next()? {
        b'n' => None,
        b't' | b'f' => Some(b't'),
        first @ (b'"' | b'{' | b'[') => Some(first),
        _ => Some(b'0'),
    }
}

/// Where the scalars and the empty objects and lists are.
fn value_spans(json: &str) -> Option<Vec<(ValuePath, Range<usize>)>> {
    // This also limits the depth.
    serde_json::from_str::<serde_json::Value>(json).ok()?;

    let mut spans = Vec::new();
    add_spans(json, json.trim_ascii(), &mut ValuePath::new(), &mut spans);
    Some(spans)
}

/// Adds the spans of `value`, which is a slice of `json`.
fn add_spans(
    json: &str,
    value: &str,
    path: &mut ValuePath,
    spans: &mut Vec<(ValuePath, Range<usize>)>,
) {
    // A field's name keeps its quotes, so it differs from every position.
    let children: Vec<(String, &str)> = if value.starts_with('{') {
        let parts = json_parts(value);
        let fields = parts.as_chunks().0.iter();
        fields
            .map(|&[name, child]| (respell(name), child))
            .collect()
    } else if value.starts_with('[') {
        let items = json_parts(value).into_iter().enumerate();
        items
            .map(|(position, child)| (position.to_string(), child))
            .collect()
    } else {
        Vec::new()
    };

    if children.is_empty() {
        let start = value.as_ptr().addr() - json.as_ptr().addr();
        spans.push((path.clone(), start..start + value.len()));
    }
    for (step, child) in children {
        path.push(step);
        add_spans(json, child, path, spans);
        path.pop();
    }
}
