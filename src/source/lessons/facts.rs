//! What a lesson has found out, and texts with it filled in.

use std::collections::BTreeMap;
use std::fmt;

use klar_inspect::amounts::count;

/// Something found in a picture.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    Number(i64),
    Text(String),
}

impl fmt::Display for Fact {
    /// Numbers with thousands separators.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = match self {
            Fact::Text(text) => return f.write_str(text),
            Fact::Number(number) => *number,
        };
        if number < 0 {
            f.write_str("\u{2212}")?;
        }
        f.write_str(&count(number.unsigned_abs()))
    }
}

/// What was found, by the names that the lesson gives it.
#[derive(Debug, Clone, Default)]
pub struct Facts(BTreeMap<String, Fact>);

impl Facts {
    pub fn set(&mut self, name: &str, fact: Fact) {
        self.0.insert(name.to_owned(), fact);
    }

    /// The text with what was found in place of `{name}`. Other braces stay.
    pub fn fill(&self, text: &str) -> String {
        let mut filled = text.to_owned();
        for (name, fact) in &self.0 {
            let place = format!("{{{name}}}");
            if filled.contains(&place) {
                filled = filled.replace(&place, &fact.to_string());
            }
        }
        filled
    }

    /// A command's or a start file's value with what was found in place of `"{name}"`; numbers stay numbers.
    pub fn fill_value(&self, value: &toml::Value) -> toml::Value {
        match value {
            toml::Value::String(text) => {
                let name = text
                    .strip_prefix('{')
                    .and_then(|text| text.strip_suffix('}'));
                match name.and_then(|name| self.0.get(name)) {
                    Some(Fact::Number(number)) => toml::Value::Integer(*number),
                    _ => toml::Value::String(self.fill(text)),
                }
            }
            toml::Value::Array(values) => {
                toml::Value::Array(values.iter().map(|value| self.fill_value(value)).collect())
            }
            toml::Value::Table(table) => toml::Value::Table(self.fill_table(table)),
            other => other.clone(),
        }
    }

    fn fill_table(&self, table: &toml::Table) -> toml::Table {
        let entries = table.iter();
        entries
            .map(|(key, value)| (key.clone(), self.fill_value(value)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_and_commands_get_what_was_found() {
        let mut facts = Facts::default();
        facts.set("b", Fact::Number(2));
        facts.set("ms", Fact::Number(1_234_567));
        facts.set("who", Fact::Text("alerts-1".into()));
        assert_eq!(
            facts.fill("Broker {b}, {ms} ms, {who}, {int 1 9}"),
            "Broker 2, 1,234,567 ms, alerts-1, {int 1 9}"
        );
        let command: toml::Value = toml::from_str("broker = '{b}'\nname = 'x {b}'").unwrap();
        let filled = facts.fill_value(&command);
        assert_eq!(filled["broker"].as_integer(), Some(2));
        assert_eq!(filled["name"].as_str(), Some("x 2"));
    }
}
