//! Values that a start file may write in more than one way.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Unexpected, Visitor};
use toml::de::DeValue;

/// The TOML parser represents a date as a table with this key.
const TOML_DATE: &str = "$__toml_private_datetime";

/// A string, number, date or boolean, converted to text: `"min.insync.replicas" = 2`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettingValue(pub String);

impl<'de> Deserialize<'de> for SettingValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SettingValue, D::Error> {
        struct SettingVisitor;
        impl<'de> Visitor<'de> for SettingVisitor {
            type Value = SettingValue;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text, a number, true or false")
            }
            fn visit_bool<E>(self, flag: bool) -> Result<SettingValue, E> {
                Ok(SettingValue(flag.to_string()))
            }
            fn visit_i64<E>(self, number: i64) -> Result<SettingValue, E> {
                Ok(SettingValue(number.to_string()))
            }
            fn visit_u64<E>(self, number: u64) -> Result<SettingValue, E> {
                Ok(SettingValue(number.to_string()))
            }
            fn visit_f64<E>(self, number: f64) -> Result<SettingValue, E> {
                Ok(SettingValue(number.to_string()))
            }
            fn visit_str<E>(self, text: &str) -> Result<SettingValue, E> {
                Ok(SettingValue(text.to_owned()))
            }
            fn visit_map<A: MapAccess<'de>>(
                self,
                mut entries: A,
            ) -> Result<SettingValue, A::Error> {
                match entries.next_key::<String>()? {
                    Some(key) if key == TOML_DATE => entries.next_value().map(SettingValue),
                    _ => Err(A::Error::invalid_type(Unexpected::Map, &self)),
                }
            }
        }
        deserializer.deserialize_any(SettingVisitor)
    }
}

/// A name, or a list of names.
#[derive(serde::Deserialize)]
#[serde(untagged, expecting = "write a name, or a list of names")]
pub enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl OneOrMany {
    pub fn as_slice(&self) -> &[String] {
        match self {
            OneOrMany::One(name) => std::slice::from_ref(name),
            OneOrMany::Many(names) => names,
        }
    }
}

/// A TOML value as JSON. Keys keep their order and numbers their digits; a date becomes text.
pub fn to_json(value: &DeValue<'_>) -> Result<String, String> {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let no_json = |number: &dyn fmt::Display| {
        format!("{number} is not a valid JSON number: put it in quotes")
    };
    Ok(match value {
        DeValue::String(text) => quoted(text),
        DeValue::Boolean(flag) => flag.to_string(),
        DeValue::Datetime(date) => quoted(&date.to_string()),
        DeValue::Integer(number) if number.radix() == 10 => {
            number.as_str().trim_start_matches('+').to_owned()
        }
        DeValue::Integer(number) => {
            let parsed = u128::from_str_radix(number.as_str(), number.radix());
            parsed.map_err(|_| no_json(number))?.to_string()
        }
        DeValue::Float(number) if number.as_str().ends_with(['f', 'n']) => {
            return Err(no_json(number));
        }
        DeValue::Float(number) => number.as_str().trim_start_matches('+').to_owned(),
        DeValue::Array(elements) => {
            let elements = elements.iter().map(|element| to_json(element.get_ref()));
            format!("[{}]", elements.collect::<Result<Vec<_>, _>>()?.join(","))
        }
        DeValue::Table(entries) => {
            let mut members = Vec::new();
            for (key, value) in entries {
                members.push(format!(
                    "{}:{}",
                    quoted(key.get_ref()),
                    to_json(value.get_ref())?
                ));
            }
            format!("{{{}}}", members.join(","))
        }
    })
}

/// Ordered name-value pairs: `{ a = "1" }`, or `[["a", "1"], ["a", "2"]]` if a name occurs twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderedPairs<T>(pub Vec<(String, T)>);

impl<T> Default for OrderedPairs<T> {
    fn default() -> OrderedPairs<T> {
        OrderedPairs(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OrderedPairs<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<OrderedPairs<T>, D::Error> {
        struct PairsVisitor<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for PairsVisitor<T> {
            type Value = OrderedPairs<T>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("names with their values, or a list of such pairs")
            }
            fn visit_seq<A: SeqAccess<'de>>(
                self,
                mut elements: A,
            ) -> Result<OrderedPairs<T>, A::Error> {
                let mut pairs = Vec::new();
                while let Some(pair) = elements.next_element()? {
                    pairs.push(pair);
                }
                Ok(OrderedPairs(pairs))
            }
            fn visit_map<A: MapAccess<'de>>(
                self,
                mut entries: A,
            ) -> Result<OrderedPairs<T>, A::Error> {
                let mut pairs = Vec::new();
                while let Some(pair) = entries.next_entry()? {
                    pairs.push(pair);
                }
                Ok(OrderedPairs(pairs))
            }
        }
        deserializer.deserialize_any(PairsVisitor(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn toml_becomes_json_with_the_same_digits() {
        let json = |written| to_json(DeValue::parse(written).unwrap().get_ref());
        for (written, expected) in [
            (r#"'plain "text"'"#, r#""plain \"text\"""#),
            ("[1.10, +1_000, 0xff, -2E+3]", "[1.10,1000,255,-2E+3]"),
            ("12345678901234567890123", "12345678901234567890123"),
            (
                "{ z = true, a = 2026-01-31 }",
                r#"{"z":true,"a":"2026-01-31"}"#,
            ),
        ] {
            assert_eq!(json(written).unwrap(), expected);
        }
        for written in ["nan", "-inf"] {
            assert!(json(written).unwrap_err().contains("in quotes"));
        }
    }

    #[test]
    fn pairs_keep_their_order_and_names_that_come_twice() {
        let expected = [("b".to_owned(), 1), ("a".to_owned(), 2)];
        for written in [r#"{"b":1,"a":2}"#, r#"[["b",1],["a",2]]"#] {
            let OrderedPairs(pairs): OrderedPairs<i32> = serde_json::from_str(written).unwrap();
            assert_eq!(pairs, expected);
        }
    }
}
