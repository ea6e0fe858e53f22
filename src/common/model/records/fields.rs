//! The fields of a decoded key or value, as a tree, and paths into it.
//!
//! A tree is stored flat, parents before their children. Nothing here recurses, so no record can overflow the stack,
//! and a snapshot's JSON is equally deep for every record.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A decoded key or value. The first node is the root.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FieldTree {
    pub nodes: Vec<FieldNode>,
    /// Whether nodes, or the end of a long text, were left out to stay within a size limit.
    pub truncated: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldNode {
    /// Empty for the root and for the elements of a list.
    pub name: Arc<str>,
    /// The type in the schema's terms, such as `string`, `int64` or `decimal(9,2)`.
    pub type_name: Arc<str>,
    pub value: FieldValue,
    /// How many of the following nodes are inside this one.
    pub descendants: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FieldValue {
    Null,
    Bool(bool),
    /// The exact digits of an integer, a decimal or a floating-point number.
    Number(String),
    Text(String),
    /// The name of an enum's constant.
    Symbol(String),
    Bytes(Vec<u8>),
    /// An instant since the Unix epoch. `nanos` is below one second and counts forwards.
    Timestamp {
        seconds: i64,
        nanos: u32,
    },
    /// A record, a message or a map. `len` also counts the fields that a truncated tree lacks.
    Object {
        len: u32,
    },
    List {
        len: u32,
    },
}

impl FieldTree {
    /// The index of the payload, if this is the envelope of Kafka Connect's `JsonConverter`.
    pub fn connect_payload(&self) -> Option<usize> {
        if self.nodes.first()?.value != (FieldValue::Object { len: 2 }) {
            return None;
        }
        let mut members = self.children(0);
        let (schema, payload) = members.next().zip(members.next())?;
        let is_envelope =
            &*self.nodes[schema].name == "schema" && &*self.nodes[payload].name == "payload";
        is_envelope.then_some(payload)
    }

    /// The indexes of the nodes directly inside the node at `parent`.
    pub fn children(&self, parent: usize) -> impl Iterator<Item = usize> + '_ {
        let end = self.end_of(parent);
        let within = move |index: usize| (index < end).then_some(index);
        std::iter::successors(within(parent + 1), move |child| within(self.end_of(*child)))
    }

    /// One past the index of the last node inside the node at `index`.
    pub fn end_of(&self, index: usize) -> usize {
        let inside = self.nodes.get(index).map_or(0, |node| node.descendants);
        (index + 1 + inside as usize).min(self.nodes.len())
    }

    /// The index of the node that `steps` lead to from the root.
    pub fn find(&self, steps: &[PathStep]) -> Option<usize> {
        self.nodes.first()?;
        steps.iter().try_fold(0, |parent, step| {
            let mut children = self.children(parent);
            match (step, &self.nodes[parent].value) {
                (PathStep::Field(name), FieldValue::Object { .. }) => {
                    children.find(|child| *self.nodes[*child].name == **name)
                }
                (PathStep::Index(index), FieldValue::List { .. }) => children.nth(*index as usize),
                _ => None,
            }
        })
    }

    /// The steps from the root to the node at `index`.
    pub fn steps_to(&self, index: usize) -> Vec<PathStep> {
        let (mut steps, mut parent) = (Vec::new(), 0);
        while parent != index {
            let mut children = (0..).zip(self.children(parent));
            let Some((position, child)) = children.find(|(_, child)| index < self.end_of(*child))
            else {
                break;
            };
            steps.push(match self.nodes[parent].value {
                FieldValue::List { .. } => PathStep::Index(position),
                _ => PathStep::Field(self.nodes[child].name.to_string()),
            });
            parent = child;
        }
        steps
    }
}

/// The key or the value of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordPart {
    Key,
    Value,
}

impl RecordPart {
    pub fn name(self) -> &'static str {
        match self {
            RecordPart::Key => "key",
            RecordPart::Value => "value",
        }
    }

    /// The subject that serializers use by default for this part of a topic's records.
    pub fn subject_of(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub enum PathStep {
    Field(String),
    Index(u32),
}

/// The place of a field in a record. It is displayed as a filter expression: `value.items[0]["unit price"]`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FieldPath {
    pub part: RecordPart,
    pub steps: Vec<PathStep>,
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.part.name())?;
        self.steps.iter().try_for_each(|step| match step {
            PathStep::Index(index) => write!(f, "[{index}]"),
            PathStep::Field(name) if is_identifier(name) => write!(f, ".{name}"),
            PathStep::Field(name) => {
                f.write_char('[')?;
                f.write_str(&serde_json::to_string(name).map_err(|_| fmt::Error)?)?;
                f.write_char(']')
            }
        })
    }
}

/// Whether CEL accepts the name after a dot.
fn is_identifier(name: &str) -> bool {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(is_word)
        && !matches!(name, "in" | "true" | "false" | "null")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `{"id": null, "items": [{"unit price": null}, null], "in": null}`
    fn tree() -> FieldTree {
        let node = |name: &str, value, descendants| FieldNode {
            name: name.into(),
            type_name: "".into(),
            value,
            descendants,
        };
        let nodes = vec![
            node("", FieldValue::Object { len: 3 }, 6),
            node("id", FieldValue::Null, 0),
            node("items", FieldValue::List { len: 2 }, 3),
            node("", FieldValue::Object { len: 1 }, 1),
            node("unit price", FieldValue::Null, 0),
            node("", FieldValue::Null, 0),
            node("in", FieldValue::Null, 0),
        ];
        FieldTree {
            nodes,
            truncated: false,
        }
    }

    #[test]
    fn every_node_has_a_path_that_leads_back_to_it() {
        let tree = tree();
        let paths = [
            "value",
            "value.id",
            "value.items",
            "value.items[0]",
            r#"value.items[0]["unit price"]"#,
            "value.items[1]",
            r#"value["in"]"#,
        ];
        for (index, expected) in paths.into_iter().enumerate() {
            let (part, steps) = (RecordPart::Value, tree.steps_to(index));
            assert_eq!(tree.find(&steps), Some(index));
            assert_eq!(FieldPath { part, steps }.to_string(), expected);
        }
    }

    #[test]
    fn a_path_to_a_missing_field_finds_nothing() {
        assert_eq!(tree().find(&[PathStep::Field("total".into())]), None);
        assert_eq!(tree().find(&[PathStep::Index(0)]), None);
        assert_eq!(FieldTree::default().find(&[]), None);
    }
}
