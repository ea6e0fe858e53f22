//! The metadata of a schema: properties and tags that belong to a version, but not to its text. Two schemas with
//! different metadata are different schemas.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The most bytes of a new schema's metadata, as JSON.
pub const MAX_METADATA_BYTES: usize = 64 * 1024;
/// The property that repeats the number of its version. The registry keeps it up to date.
pub const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SchemaMetadata {
    #[serde(
        deserialize_with = "null_as_empty",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "texts", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(
        deserialize_with = "null_as_empty",
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    sensitive: BTreeSet<String>,
}

fn null_as_empty<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    input: D,
) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// A number or a boolean counts as its text.
fn texts<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let properties: BTreeMap<String, Value> = null_as_empty(input)?;
    let texts = properties.into_iter().map(|(name, value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(_) | Value::Bool(_) => Ok((name, value.to_string())),
        _ => Err(serde::de::Error::custom(format!(
            "the property {name} must be a string"
        ))),
    });
    texts.collect()
}

impl SchemaMetadata {
    pub fn is_empty(&self) -> bool {
        *self == SchemaMetadata::default()
    }

    pub fn json_bytes(&self) -> usize {
        if self.is_empty() {
            0
        } else {
            serde_json::json!(self).to_string().len()
        }
    }

    /// Adds the entries of `other`, which replace those of the same name.
    pub fn merge(&mut self, other: &SchemaMetadata) {
        self.tags.extend(other.tags.clone());
        self.properties.extend(other.properties.clone());
        self.sensitive.extend(other.sensitive.clone());
    }

    /// Whether a request with this metadata means a stored version. It need not name that version's number.
    pub fn selects(&self, stored: &SchemaMetadata, number: i32) -> bool {
        let is_compared = |(name, _): &(&String, &String)| *name != VERSION_PROPERTY;
        let [own, other] = [self, stored].map(|one| one.properties.iter().filter(is_compared));
        let wanted = self.properties.get(VERSION_PROPERTY);
        own.eq(other)
            && (&self.tags, &self.sensitive) == (&stored.tags, &stored.sensitive)
            && wanted.is_none_or(|wanted| {
                wanted
                    .parse()
                    .ok()
                    .is_none_or(|wanted: i32| wanted == number)
            })
    }
}
