//! Finds things in the field tree of any API by the names of its fields.

use std::ops::Range;

use bytes::Bytes;
use klar_base::ids::PartitionIndex;
use klar_inject::{TopicNameLookup, is_partition_field};
use klar_protocol::fields::{DecodedField, DecodedValue, FrameDirection, describe};
use klar_protocol::{DecodeError, WireReader};

use crate::frame::MessageFormat;

/// The longest start of a frame that is tried if the whole has too many fields.
const MAX_PARTIAL_TREE_BYTES: usize = 64 * 1024;

/// The fields of a frame, or of its start.
#[derive(Debug, Default)]
pub(crate) struct FrameTree {
    /// `header` and `body`, as far as they could be read.
    pub nodes: Vec<DecodedField>,
    /// Why the frame is malformed.
    pub problem: Option<DecodeError>,
    /// Whether the frame has too many fields, so that the tree covers only its start.
    pub is_partial: bool,
}

impl FrameTree {
    pub fn new(format: MessageFormat, direction: FrameDirection, frame: &Bytes) -> FrameTree {
        let mut tree = describe(format.api, format.version, direction, frame);
        let (problem, is_partial) = (tree.problem, tree.truncated);
        // A tree that runs out of nodes loses whole arrays, while one that runs out of bytes keeps all that it has read.
        let mut length = (frame.len() / 2).min(MAX_PARTIAL_TREE_BYTES);
        while tree.truncated {
            let start = frame.slice(..length);
            tree = describe(format.api, format.version, direction, &start);
            length /= 2;
        }
        FrameTree {
            nodes: tree.nodes,
            problem,
            is_partial,
        }
    }

    pub fn body(&self) -> Option<&DecodedField> {
        self.nodes.get(1)
    }

    /// Visits the body and every struct in it, parents first.
    pub fn for_each_struct<'a>(
        &'a self,
        topic_names: TopicNameLookup<'_>,
        visit: &mut dyn FnMut(FieldScope<'_>, &'a DecodedField),
    ) {
        if let Some(body) = self.body() {
            visit_structs(body, FieldScope::default(), topic_names, visit);
        }
    }
}

/// The topic and the partition that a struct, or one of its parents, names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FieldScope<'a> {
    pub topic: Option<&'a str>,
    pub partition: Option<PartitionIndex>,
}

fn visit_structs<'a>(
    node: &'a DecodedField,
    outer: FieldScope<'_>,
    topic_names: TopicNameLookup<'_>,
    visit: &mut dyn FnMut(FieldScope<'_>, &'a DecodedField),
) {
    let is_struct = node.value == DecodedValue::Struct;
    let topic = is_struct.then(|| topic_of(node, topic_names)).flatten();
    let scope = FieldScope {
        topic: topic.as_deref().or(outer.topic),
        partition: partition_of(node).or(outer.partition),
    };
    if is_struct {
        visit(scope, node);
    }
    for child in &node.children {
        if !child.children.is_empty() {
            visit_structs(child, scope, topic_names, visit);
        }
    }
}

/// The topic that a struct names, by name or by id.
pub(crate) fn topic_of(node: &DecodedField, topic_names: TopicNameLookup<'_>) -> Option<String> {
    node.children.iter().find_map(|child| match &child.value {
        DecodedValue::Text(name) if child.entity == "topicName" => Some(name.clone()),
        DecodedValue::Uuid(id) if child.name == "topic_id" && id.0 != [0; 16] => {
            Some(topic_names(*id).unwrap_or_else(|| id.to_string()))
        }
        _ => None,
    })
}

pub(crate) fn partition_of(node: &DecodedField) -> Option<PartitionIndex> {
    node.children.iter().find_map(|child| match child.value {
        // An array of partitions names no single one.
        DecodedValue::Int(index) if child.index.is_none() && is_partition_field(child.name) => {
            i32::try_from(index).ok().map(PartitionIndex)
        }
        _ => None,
    })
}

pub(crate) fn child<'a>(node: &'a DecodedField, name: &str) -> Option<&'a DecodedField> {
    node.children.iter().find(|child| child.name == name)
}

pub(crate) fn int(node: &DecodedField, name: &str) -> Option<i64> {
    match child(node, name)?.value {
        DecodedValue::Int(number) => Some(number),
        _ => None,
    }
}

pub(crate) fn text<'a>(node: &'a DecodedField, name: &str) -> Option<&'a str> {
    match &child(node, name)?.value {
        DecodedValue::Text(text) => Some(text),
        _ => None,
    }
}

pub(crate) fn is_true(node: &DecodedField, name: &str) -> bool {
    child(node, name).is_some_and(|child| child.value == DecodedValue::Bool(true))
}

/// The code in an error field, unless it is NONE.
pub(crate) fn error_code(field: &DecodedField) -> Option<i16> {
    match field.value {
        DecodedValue::Int(code) if code != 0 && field.name.ends_with("error_code") => {
            i16::try_from(code).ok()
        }
        _ => None,
    }
}

/// Where the content of a string or bytes field is, without its length.
pub(crate) fn content_range(
    field: &DecodedField,
    frame: &Bytes,
    is_flexible: bool,
) -> Range<usize> {
    let Range { start, end } = field.range;
    let length = match &field.value {
        DecodedValue::Text(text) => text.len(),
        DecodedValue::Null => 0,
        _ => {
            let mut reader = WireReader::new(frame.slice(start..end));
            reader.set_flexible(is_flexible);
            reader.bytes().map_or(end - start, |content| content.len())
        }
    };
    end - length..end
}
